/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A mark starts with the line that release 0.2.0 wrote, which is valid without the list of ranges behind it. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/checked.h"
#include "common/crc.h"
#include "common/mem.h"
#include "snapshot/chain/copy/disk_copy.h"

#define LINE_BYTES 96u
#define LINE_START "clone source="
#define SUM_START "copied version=1 stamp=%08x sum="
#define MAX_MARK_BYTES (256 * MIB)

static uint32_t add_numbers(uint32_t crc, uint64_t a, uint64_t b)
{
	const uint64_t numbers[] = { a, b };

	return crc32c(crc, numbers, sizeof(numbers));
}

/* Includes the known damage: a range that was copied as zeroes must still be listed when the copy ends. */
static uint32_t fingerprint(struct snap_disk *d, const struct snap_clone_params *p)
{
	uint32_t crc = add_numbers(p->format, p->raw, p->image_format != NULL);

	for (unsigned i = 0; i < d->n; i++) {
		const struct link *l = d->link[i];

		for (size_t k = 0; k < l->n; k++) {
			struct snap_file *f = l->ext[k]->file;
			struct snap_stamp stamp;

			if (f && f->ops->stamp && !f->ops->stamp(f, false, &stamp, NULL))
				crc = add_numbers(crc, stamp.size, stamp.mtime_ns / 1000000000);
		}
		for (size_t k = 0; k < l->damage.n; k++)
			crc = add_numbers(crc, l->damage.v[k].sector, l->damage.v[k].n);
	}
	return crc;
}

/* Unlike the fingerprint, this may change while the data does not.  The times of a block device say nothing. */
static uint32_t exact_stamp(const struct snap_disk *d, const struct snap_clone_params *p)
{
	uint32_t crc = p->device_stamp;

	for (unsigned i = 0; i < d->n; i++) {
		for (size_t k = 0; k < d->link[i]->n; k++) {
			struct snap_file *f = d->link[i]->ext[k]->file;
			struct snap_stamp stamp;

			if (!f)
				continue;
			if (!f->ops->stamp || f->ops->stamp(f, false, &stamp, NULL) || !stamp.size)
				return 0;
			crc = crc32c(crc, &stamp, sizeof(stamp));
		}
	}
	return crc;
}

static void parse_sum(struct disk_resume *k, const char *text)
{
	char start[LINE_BYTES];
	const int len = snprintf(start, sizeof(start), SUM_START, k->stamp);
	const char *line = strstr(text, start);

	k->has_sum = line && k->stamp;
	if (k->has_sum)
		k->sum = strtoull(line + len, NULL, 16);
}

static size_t start_line(const struct disk_resume *k, char line[LINE_BYTES])
{
	return (size_t)snprintf(line, LINE_BYTES, LINE_START "%08x bytes=%" PRIu64 " done=", k->cid, k->bytes);
}

static int other_source(struct err *err)
{
	return err_set(err, ERR_REFUSED,
		       "cannot resume: the interrupted copy has another source, or the source has changed");
}

static int parse(struct disk_resume *k, const char *text, size_t len, struct err *err)
{
	char line[LINE_BYTES];
	const size_t start = start_line(k, line);
	uint32_t source;
	uint64_t done;

	if (strncmp(text, line, start) != 0)
		return other_source(err);
	if (len > LINE_BYTES) {
		/* After a torn list, the source cannot be identified, so the copy starts again. */
		if (!ranges_decode(text + LINE_BYTES, &k->remaining, &source))
			return 0;
		k->continues = !k->remaining.n || k->remaining.v[0].off || k->remaining.v[0].end < k->bytes;
		parse_sum(k, text + LINE_BYTES);
		return k->continues && source != k->fingerprint ? other_source(err) : 0;
	}
	done = strtoull(text + start, NULL, 10);
	k->continues = done != 0;
	return done > k->bytes ? other_source(err) : ranges_add(&k->remaining, done, k->bytes, err);
}

int disk_resume_load(struct disk_resume *k, struct snap_disk *d, const struct snap_clone_params *p,
		     struct snap_file *mark, struct err *err)
{
	MEM_AUTO char *text = NULL;
	uint64_t size;
	size_t len;
	int r = sf_size(mark, &size, err);

	*k = (struct disk_resume){ .mark = mark,
				   .cid = disk_top(d)->desc.cid,
				   .fingerprint = fingerprint(d, p),
				   .stamp = exact_stamp(d, p),
				   .bytes = snap_disk_bytes(d) };
	if (r || !size)
		return r;
	r = sf_read_text(mark, min_u64(size, MAX_MARK_BYTES), &text, &len, err);
	if (r || strncmp(text, LINE_START, strlen(LINE_START)) != 0)
		return r;
	return parse(k, text, len, err);
}

int disk_resume_save(const struct disk_resume *k, const struct ranges *remaining, struct err *err)
{
	const struct ranges all = { .v = &(struct ranges_item){ 0, k->bytes }, .n = 1 };
	const struct ranges *set = remaining ?: &all;
	MEM_AUTO char *list = ranges_encode(set, k->fingerprint);
	const size_t len = list ? strlen(list) : 0, size = LINE_BYTES + len + LINE_BYTES;
	MEM_AUTO char *text = mem_zalloc(size);
	size_t start;
	int r;

	if (!list || !text)
		return err_set(err, ERR_NOMEM, "state of the copy");
	start = start_line(k, text);
	snprintf(text + start, LINE_BYTES - start, "%" PRIu64 "\n",
		 min_u64(set->n ? set->v[0].off : k->bytes, k->bytes));
	memcpy(text + LINE_BYTES, list, len + 1);
	if (k->has_sum)
		snprintf(text + LINE_BYTES + len, LINE_BYTES, SUM_START "%016" PRIx64 "\n", k->stamp, k->sum);
	r = sf_write(k->mark, text, size, 0, err);
	return r ? r : sf_flush(k->mark, err);
}

int disk_resume_reset(struct disk_resume *k, struct err *err)
{
	k->continues = false;
	k->disproved = false;
	k->sum = 0;
	return disk_resume_save(k, NULL, err);
}

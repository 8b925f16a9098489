/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A piece of an exported disk: an index of areas with their checksums, and then their data without the holes. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "common/copy/ranges.h"
#include "snapshot/export/export.h"

#define LINE_BYTES 128u
#define FIRST_READ 65536u
#define MAX_INDEX (256 * MIB)
#define MAX_KEPT_PARTS 256u

static int add_part(struct export_piece *p, const struct export_part *part, struct err *err)
{
	if (!p->n || is_pow2(p->n)) {
		struct export_part *more = mem_realloc(p->part, (p->n ? 2 * p->n : 1) * sizeof(*more));

		if (!more)
			return err_set(err, ERR_NOMEM, "export");
		p->part = more;
	}
	p->part[p->n++] = *part;
	return 0;
}

static void drop_index(struct export_piece *p)
{
	mem_free(p->part);
	mem_free(p->index);
	p->part = NULL;
	p->index = NULL;
	p->n = 0;
}

void export_piece_free(struct export_piece *p)
{
	area_hash_drop(&p->hash);
	drop_index(p);
	*p = (struct export_piece){ 0 };
}

/* Returns @r.  The next backup after a damaged one is a full one. */
static int note_damage(const struct export_source *source, int r)
{
	if (r == -EUCLEAN)
		backup_note_damage(source->repo, source->id, "an export has found damage");
	return r;
}

/* ---- creation ---- */

static int open_source(struct export_source *source, struct err *err)
{
	struct snap_disk *chain = NULL;

	if (source->disk)
		return 0;
	if (source->newest && open_source(source->newest, NULL) == 0)
		chain = source->newest->disk;
	return disk_open_within(chain, source->repo->s, source->path, SNAP_OPEN_SEQUENTIAL, &source->disk, err);
}

/* Brings source->run to @off.  A filesystem searches to the next hole however little is asked, so ask for much. */
static int map_source(struct export_source *source, uint64_t off, uint64_t end, struct err *err)
{
	int r;

	if (off >= source->run.off && off < source->run.off + source->run.len)
		return 0;
	r = open_source(source, err);
	if (r)
		return r;
	if (snap_disk_nlinks(source->disk) == 1)
		end = max_u64(end, snap_disk_bytes(source->disk));
	return snap_disk_map(source->disk, off, end - off, &source->run, err);
}

static int add_area(struct export_piece *p, struct export_source *source, const struct area *area, struct err *err)
{
	const uint64_t end = area->off + area->len;

	for (uint64_t at = area->off; at < end;) {
		struct export_part part = { .range = { .off = at, .additive = area->additive }, .source = source };
		int r = map_source(source, at, end, err);

		if (r)
			return note_damage(source, r);
		part.zero = source->run.kind != SNAP_K_DATA;
		part.range.len = min_u64(end, source->run.off + source->run.len) - at;
		if (at > area->off && p->part[p->n - 1].zero == part.zero)
			p->part[p->n - 1].range.len += part.range.len;
		else
			r = add_part(p, &part, err);
		if (r)
			return r;
		at += part.range.len;
	}
	memcpy(p->part[p->n - 1].range.sum, area->sum, SHA256_TEXT);
	return 0;
}

static int select_in_unit(const struct export_selection *from, const struct areas *found, struct export_piece *p,
			  uint64_t *bytes, struct err *err)
{
	RANGES_AUTO struct ranges covered = { 0 };
	struct ranges_item hidden;
	int r = 0;

	for (size_t k = 0; k < from->n; k++) {
		for (size_t i = 0; i < found[k].n && !r; i++) {
			const struct area *a = &found[k].v[i];

			if (a->off < from->start || area_end(a) > from->end)
				return err_set(err, ERR_CORRUPT, "the manifest of backup %u has an invalid area",
					       from->sources[k].id);
			if (ranges_find(&covered, a->off, area_end(a), &hidden) && hidden.off <= a->off &&
			    hidden.end >= area_end(a))
				continue;
			*bytes += area_is_zero(a) ? 0 : a->len;
			r = ranges_add(&covered, a->off, area_end(a), err);
			if (!r && p)
				r = add_area(p, &from->sources[k], a, err);
		}
	}
	return r;
}

/* Adds the areas to @p unless that is NULL, and their lengths to *@bytes. */
static int select_areas(const struct export_selection *from, struct export_piece *p, uint64_t *bytes, struct err *err)
{
	struct area_list *lists[SNAP_MAX_LINKS];
	struct areas found[SNAP_MAX_LINKS] = { 0 };
	int r = 0;

	for (size_t k = 0; k < from->n; k++)
		lists[k] = &from->sources[k].areas;
	for (uint64_t at = from->start; at < from->end && !r;) {
		r = note_damage(from->sources, area_lists_next_unit(lists, from->n, &at, from->end, found, err));
		if (!r)
			r = select_in_unit(from, found, p, bytes, err);
	}
	for (size_t k = 0; k < from->n; k++)
		areas_free(&found[k]);
	return r;
}

int export_selection_bytes(const struct export_selection *from, uint64_t *bytes, struct err *err)
{
	*bytes = 0;
	return select_areas(from, NULL, bytes, err);
}

static char letter_of(const struct export_part *part)
{
	return (part->range.additive ? "dz" : "DZ")[part->zero];
}

static int make_index(struct export_piece *p, struct export_ref *ref, struct err *err)
{
	uint64_t unused = 0;
	const int r = select_areas(&p->from, p, &unused, err);
	char *end;

	if (r || !p->n)
		return r;
	p->index = mem_calloc(p->n + 1, LINE_BYTES);
	if (!p->index)
		return err_set(err, ERR_NOMEM, "export");
	ref->bytes = 0;
	end = stpcpy(p->index, EXPORT_PIECE_HEADER);
	for (const struct export_part *part = p->part; part < p->part + p->n; part++) {
		const struct area *range = &part->range;

		end += snprintf(end, LINE_BYTES, "%c %" PRIu64 " %" PRIu64 " %s\n", letter_of(part), range->off,
				range->len, *range->sum ? range->sum : "+");
		ref->bytes += part->zero ? 0 : range->len;
	}
	end = stpcpy(end, "\n");
	p->index_bytes = (size_t)(end - p->index);
	ref->bytes += p->index_bytes;
	return sha256_of(p->index, p->index_bytes, ref->sum, err);
}

int export_piece_create(struct export_piece *p, const struct export_selection *from, struct err *err)
{
	int r;

	p->from = *from;
	r = make_index(p, &p->ref, err);
	if (p->n > MAX_KEPT_PARTS)
		drop_index(p);
	return r;
}

/* ---- reading from the backup ---- */

/* The data is already on its way, so the export fails even if the backup is intact. */
static int refuse_mismatch(const struct export_piece *p, const struct export_part *last, struct err *err)
{
	struct area area = last->range;
	bool intact;

	for (const struct export_part *part = last; part > p->part && !*part[-1].range.sum; part--) {
		area.off -= part[-1].range.len;
		area.len += part[-1].range.len;
	}
	if (!area_verify(&area, last->source->disk, NULL, &intact, NULL) && intact)
		return backup_refuse_unsteady(last->source->path, err);
	return err_set(err, ERR_CORRUPT, "%s has a checksum mismatch before byte %" PRIu64, last->source->path,
		       area_end(&area));
}

/* Goes on to the next part that has data left, and verifies the areas that end on the way. */
static int advance(struct export_piece *p, struct err *err)
{
	for (; p->current < p->n; p->current++) {
		const struct export_part *part = &p->part[p->current];
		char sum[SHA256_TEXT];
		int r;

		if (part->zero)
			area_hash_add_zeroes(&p->hash, part->range.len);
		else if (p->done < part->range.len)
			break;
		p->done = 0;
		if (!*part->range.sum)
			continue;
		r = area_hash_end(&p->hash, sum, err);
		if (!r && strcasecmp(sum, part->range.sum) != 0)
			r = refuse_mismatch(p, part, err);
		if (r)
			return note_damage(part->source, r);
		if (p->current + 1 < p->n)
			area_hash_begin(&p->hash, &part[1].range);
	}
	return 0;
}

/* Shortens *@len to what one request can read. */
static int read_data(struct export_piece *p, uint8_t *buf, size_t *len, struct err *err)
{
	const struct export_part *part = &p->part[p->current];
	const uint64_t off = part->range.off + p->done;
	const size_t skip = off % VMDK_SECTOR;
	uint8_t sector[VMDK_SECTOR] = { 0 };
	int r;

	if (skip || *len < VMDK_SECTOR) {
		*len = (size_t)min_u64(*len, VMDK_SECTOR - skip);
		r = snap_disk_read(part->source->disk, sector, VMDK_SECTOR, off - skip, err);
		memcpy(buf, sector + skip, *len);
	} else {
		*len = (size_t)min_u64(round_down(*len, VMDK_SECTOR), part->range.len - p->done);
		r = snap_disk_read(part->source->disk, buf, *len, off, err);
	}
	if (r)
		return note_damage(part->source, r);
	area_hash_add(&p->hash, buf, *len);
	p->done += *len;
	return 0;
}

static int begin_reading(struct export_piece *p, struct err *err)
{
	struct export_ref again = p->ref;
	const int r = p->index ? 0 : make_index(p, &again, err);

	if (r)
		return r;
	if (!p->n || strcmp(again.sum, p->ref.sum) != 0)
		return err_set(err, ERR_IO, "the holes of %s have changed during the export; try again",
			       p->from.sources->path);
	area_hash_begin(&p->hash, &p->part->range);
	return 0;
}

int export_piece_read(struct export_piece *p, uint8_t *buf, size_t len, struct err *err)
{
	int r = p->position ? 0 : begin_reading(p, err);

	for (size_t at = 0, n; at < len && !r; at += n) {
		n = len - at;
		if (p->position < p->index_bytes) {
			n = (size_t)min_u64(n, p->index_bytes - p->position);
			memcpy(buf + at, p->index + p->position, n);
		} else {
			r = read_data(p, buf + at, &n, err);
		}
		p->position += n;
		if (!r)
			r = advance(p, err);
	}
	if (p->position == p->ref.bytes)
		drop_index(p);
	return r;
}

/* ---- reading a stored piece ---- */

static int read_index(struct export_piece *p, struct snap_file *file, uint64_t file_bytes, struct err *err)
{
	for (uint64_t size = FIRST_READ; size <= MAX_INDEX; size *= 4) {
		MEM_AUTO char *text = NULL;
		size_t len;
		const int r = sf_read_text(file, min_u64(size, file_bytes), &text, &len, err);
		char *end;

		if (r)
			return r;
		end = strstr(text, "\n\n");
		if (!end)
			continue;
		end[2] = '\0';
		p->index_bytes = strlen(text);
		p->index = mem_strdup(text);
		return p->index ? 0 : err_set(err, ERR_NOMEM, "import");
	}
	return err_set(err, ERR_CORRUPT, "the index has no end");
}

static int parse_part(struct export_piece *p, const char *line, struct err *err)
{
	struct export_part part = { .zero = *line == 'Z' || *line == 'z',
				    .range.additive = *line == 'd' || *line == 'z' };
	struct area *range = &part.range;

	if (sscanf(line, "%*1[DZdz] %" SCNu64 " %" SCNu64 " %64[0-9a-fA-F]", &range->off, &range->len, range->sum) <
		    2 ||
	    !range->len || (range->off | range->len) % VMDK_SECTOR)
		return err_set(err, ERR_CORRUPT, "part %zu of the index is not valid", p->n);
	return add_part(p, &part, err);
}

int export_piece_load(struct export_piece *p, struct snap_file *file, const struct export_ref *ref, struct err *err)
{
	char sum[SHA256_TEXT], *rest;
	int r = read_index(p, file, ref->bytes, err);

	if (!r)
		r = sha256_of(p->index, p->index_bytes, sum, err);
	if (r)
		return r;
	if (strcmp(sum, ref->sum) != 0 || strncmp(p->index, EXPORT_PIECE_HEADER, strlen(EXPORT_PIECE_HEADER)) != 0)
		return err_set(err, ERR_CORRUPT, "the index has a checksum mismatch");
	rest = p->index + strlen(EXPORT_PIECE_HEADER);
	while (!r && *rest != '\n')
		r = parse_part(p, strsep(&rest, "\n"), err);
	if (!r && (!p->n || !*p->part[p->n - 1].range.sum))
		r = err_set(err, ERR_CORRUPT, "the index does not end with a checksum");
	if (!r)
		area_hash_begin(&p->hash, &p->part->range);
	p->position = p->index_bytes;
	return r;
}

int export_piece_take(struct export_piece *p, struct snap_file *file, uint8_t *buf, size_t len, struct err *err)
{
	const int r = sf_read_padded(file, buf, len, p->position, err);

	p->position += len;
	if (!r)
		area_hash_add(&p->hash, buf, len);
	return r;
}

int export_piece_end_part(struct export_piece *p, struct err *err)
{
	const struct area *range = &p->part[p->current++].range;
	char sum[SHA256_TEXT];
	int r;

	if (!*range->sum)
		return 0;
	r = area_hash_end(&p->hash, sum, err);
	if (p->current < p->n)
		area_hash_begin(&p->hash, &p->part[p->current].range);
	if (!r && strcasecmp(sum, range->sum) != 0)
		r = err_set(err, ERR_CORRUPT, "checksum mismatch before byte %" PRIu64 " of the disk", area_end(range));
	return r;
}

int export_piece_verify(struct export_piece *p, struct snap_file *file, struct err *err)
{
	MEM_AUTO uint8_t *buffer = mem_buffer(AREA_BLOCK, MIB);
	int r = buffer ? 0 : err_set(err, ERR_NOMEM, "import");

	while (p->current < p->n && !r) {
		const struct export_part *part = &p->part[p->current];

		if (part->zero)
			area_hash_add_zeroes(&p->hash, part->range.len);
		for (uint64_t at = 0; !part->zero && at < part->range.len && !r; at += MIB)
			r = export_piece_take(p, file, buffer, (size_t)min_u64(part->range.len - at, MIB), err);
		if (!r)
			r = export_piece_end_part(p, err);
	}
	return r;
}

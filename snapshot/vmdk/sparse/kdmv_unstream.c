/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Reads a streamOptimized disk from front to back, as it arrives from the network. */
#include <string.h>

#include "common/checked.h"
#include "common/mem.h"
#include "snapshot/vmdk/sparse/kdmv.h"
#include "snapshot/vmdk/sparse/sparse.h"

#define MAX_GRAIN_SECTORS 2048u
#define MARKER_BYTES 12u

struct reader {
	const struct snap_stream_params *p;
	struct err *err;
	uint64_t at, bytes;
	size_t grain_bytes;
	uint8_t *packed, *grain;
	uint64_t last_grain; /* the highest sector that tables before the grains name */
	bool ended, has_footer;
};

static int cut_short(struct reader *s)
{
	return err_set(s->err, ERR_CORRUPT, "the disk image ends early, after %llu bytes; export it again",
		       (unsigned long long)s->at);
}

/* With @may_end, the input can end here instead. */
static int take(struct reader *s, void *buf, size_t len, bool may_end)
{
	for (size_t done = 0; done < len;) {
		const ssize_t n = s->p->read(s->p->ctx, (char *)buf + done, len - done, s->err);

		s->ended = !n;
		if (n <= 0)
			return n ? (int)n : may_end && !done ? 0 : cut_short(s);
		done += (size_t)n;
		s->at += (size_t)n;
	}
	return 0;
}

static int read_header(struct reader *s, struct kdmv_hdr *h)
{
	const uint32_t needed = KDMV_PACKED | KDMV_MARKERS;
	const int r = take(s, h, sizeof(*h), false);

	if (r)
		return r;
	if (memcmp(h->magic, "KDMV", 4) != 0 || (le32_get(h->flags) & needed) != needed)
		return err_set(s->err, ERR_UNSUPPORTED,
			       "the disk image is not a streamOptimized VMDK; convert it with 'vdisk convert'");
	if (!le64_get(h->grain) || le64_get(h->grain) > MAX_GRAIN_SECTORS || !le64_get(h->sectors) ||
	    le64_get(h->sectors) > SNAP_MAX_BYTES / VMDK_SECTOR)
		return err_set(s->err, ERR_CORRUPT, "the disk image has an invalid header");
	s->bytes = le64_get(h->sectors) * VMDK_SECTOR;
	s->grain_bytes = (size_t)le64_get(h->grain) * VMDK_SECTOR;
	return 0;
}

/* QEMU puts the tables here and writes no footer, so only they can show that grains are missing. */
static int read_front(struct reader *s, const struct kdmv_hdr *h)
{
	uint8_t sector[VMDK_SECTOR + 1] = { 0 };
	int r = 0;

	for (uint64_t n = 1; n < le64_get(h->overhead) && !r; n++) {
		const bool is_text = n - le64_get(h->desc_off) < le64_get(h->desc_size);
		const char *parent;

		r = take(s, sector, VMDK_SECTOR, false);
		parent = is_text ? strstr((char *)sector, "parentCID=") : NULL;
		if (!r && parent && strncasecmp(parent, "parentCID=ffffffff", strnlen(parent, 18)) != 0)
			r = err_set(s->err, ERR_UNSUPPORTED, "the disk image is a delta disk; export the whole disk");
		for (size_t i = 0; !is_text && le64_get(h->dir_off) != KDMV_AT_END && i < VMDK_SECTOR; i += 4) {
			le32 entry;

			memcpy(&entry, sector + i, sizeof(entry));
			s->last_grain = max_u64(s->last_grain, le32_get(entry));
		}
	}
	return r;
}

static int read_grain(struct reader *s, uint64_t sector, size_t len)
{
	const uint64_t offset = sector * VMDK_SECTOR;
	int r;

	if (len > 2 * s->grain_bytes || sector >= s->bytes / VMDK_SECTOR || offset % s->grain_bytes)
		return err_set(s->err, ERR_CORRUPT, "the disk image has an invalid grain at byte %llu",
			       (unsigned long long)s->at);
	r = take(s, s->packed, len, false);
	if (!r)
		r = kdmv_unpack(s->packed, len, s->grain, s->grain_bytes, s->err);
	if (!r && !sparse_is_zero(s->grain, s->grain_bytes))
		r = s->p->write(s->p->ctx, s->grain, min_u64(s->grain_bytes, s->bytes - offset), offset, s->err);
	if (r)
		return r;
	return take(s, s->packed, round_up(s->at, VMDK_SECTOR) - s->at, true);
}

static int read_item(struct reader *s)
{
	uint8_t sector[VMDK_SECTOR];
	struct kdmv_marker m;
	int r = take(s, sector, MARKER_BYTES, true);

	if (r || s->ended)
		return r;
	memcpy(&m, sector, MARKER_BYTES);
	if (le32_get(m.size))
		return read_grain(s, le64_get(m.val), le32_get(m.size));
	r = take(s, sector + MARKER_BYTES, VMDK_SECTOR - MARKER_BYTES, false);
	memcpy(&m, sector, sizeof(m));
	s->has_footer |= le32_get(m.type) == KDMV_FOOTER;
	for (uint64_t n = 0; n < le64_get(m.val) && !r; n++)
		r = take(s, sector, VMDK_SECTOR, false);
	s->ended |= le32_get(m.type) == KDMV_EOS;
	return r;
}

int snap_stream_unpack(const struct snap_stream_params *p, struct err *err)
{
	struct reader s = { .p = p, .err = err };
	MEM_AUTO uint8_t *buffer = NULL;
	struct kdmv_hdr h;
	int r = read_header(&s, &h);

	if (!r)
		r = read_front(&s, &h);
	if (!r)
		r = p->begin(p->ctx, s.bytes, err);
	if (r)
		return r;
	s.grain = buffer = mem_alloc(3 * s.grain_bytes);
	if (!buffer)
		return err_set(err, ERR_NOMEM, "disk image");
	s.packed = buffer + s.grain_bytes;
	while (!r && !s.ended)
		r = read_item(&s);
	if (!r && (le64_get(h.dir_off) == KDMV_AT_END ? !s.has_footer : s.at <= s.last_grain * VMDK_SECTOR))
		r = cut_short(&s);
	return r;
}

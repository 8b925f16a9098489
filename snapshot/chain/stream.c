/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * streamOptimized disks, written from the front to the back: what an OVA carries.  Source: format/vmdk.md 7.
 */
#include <stdio.h>
#include <string.h>

#include "common/checked.h"
#include "common/mem.h"
#include "snapshot/vmdk/sparse/kdmv.h"
#include "snapshot/chain/manage.h"

#define GRAIN_BYTES ((size_t)KDMV_GRAIN * VMDK_SECTOR)
#define TABLE_BYTES (KDMV_PER_TABLE * 4u)
#define PACK_ROOM (GRAIN_BYTES * 2)
#define STREAM_LIMIT ((uint64_t)VMDK_SECTOR << 32)

struct stream {
	snap_stream_sink *sink;
	void *ctx;
	uint64_t at;                    /* bytes written */
	uint8_t *grain, *packed;
	uint8_t *dir;
	uint8_t table[TABLE_BYTES];
	bool used;                      /* the table has entries */
	uint64_t sectors, ntables;
	struct snap_run run;            /* of the source, at the current grain */
};

static int put(struct stream *st, const void *buf, size_t len, struct err *err)
{
	int r = range_ok(st->at, len, STREAM_LIMIT) ? st->sink(st->ctx, buf, len, st->at, err) :
		err_set(err, ERR_TOO_BIG, "a streamOptimized disk is limited to 2 TiB");

	st->at += len;
	return r;
}

static int put_marker(struct stream *st, uint64_t val, enum kdmv_marker_type type, struct err *err)
{
	uint8_t sector[VMDK_SECTOR] = { 0 };
	struct kdmv_marker m = { .val = le64_of(val), .type = le32_of(type) };

	memcpy(sector, &m, sizeof(m));
	return put(st, sector, sizeof(sector), err);
}

static int put_grain(struct stream *st, uint64_t g, struct err *err)
{
	struct kdmv_marker m = { .val = le64_of(g * KDMV_GRAIN) };
	size_t len = PACK_ROOM - 12, all;
	int r = kdmv_pack(st->grain, GRAIN_BYTES, st->packed + 12, &len, err);

	if (r)
		return r;
	le32_put(st->table + g % KDMV_PER_TABLE * 4, (uint32_t)(st->at / VMDK_SECTOR));
	st->used = true;
	m.size = le32_of((uint32_t)len);
	memcpy(st->packed, &m, 12);
	all = (size_t)round_up(len + 12, VMDK_SECTOR);
	memset(st->packed + 12 + len, 0, all - len - 12);
	return put(st, st->packed, all, err);
}

static int put_table(struct stream *st, uint64_t t, struct err *err)
{
	int r = 0;

	if (st->used) {
		r = put_marker(st, TABLE_BYTES / VMDK_SECTOR, KDMV_GT, err);
		le32_put(st->dir + t * 4, (uint32_t)(st->at / VMDK_SECTOR));
		if (!r)
			r = put(st, st->table, TABLE_BYTES, err);
	}
	memset(st->table, 0, sizeof(st->table));
	st->used = false;
	return r;
}

/* Sectors [first, first+n) of a grain; false in *any: nothing but zeroes. */
static int read_grain(struct snap_disk *d, struct stream *st, uint64_t first, uint64_t n, bool *any,
		      struct err *err)
{
	struct snap_run *run = &st->run;
	int r = 0;

	*any = false;
	if (first * VMDK_SECTOR >= run->off + run->len)
		r = snap_disk_map(d, first * VMDK_SECTOR, (st->sectors - first) * VMDK_SECTOR, run, err);
	if (r || (run->kind != SNAP_K_DATA && run->off + run->len >= (first + n) * VMDK_SECTOR))
		return r;
	memset(st->grain, 0, GRAIN_BYTES);
	r = snap_disk_read(d, st->grain, (size_t)(n * VMDK_SECTOR), first * VMDK_SECTOR, err);
	*any = !is_zero(st->grain, GRAIN_BYTES);
	return r;
}

static int put_grains(struct snap_disk *d, struct stream *st, const struct progress *progress,
		      struct err *err)
{
	uint64_t grains = div_up(st->sectors, KDMV_GRAIN);
	bool any;
	int r = 0;

	for (uint64_t g = 0; g < grains && !r; g++) {
		uint64_t first = g * KDMV_GRAIN, n = min_u64(KDMV_GRAIN, st->sectors - first);

		r = read_grain(d, st, first, n, &any, err);
		if (!r && any)
			r = put_grain(st, g, err);
		if (!r && (g % KDMV_PER_TABLE == KDMV_PER_TABLE - 1 || g + 1 == grains)) {
			r = put_table(st, g / KDMV_PER_TABLE, err);
			if (!r && !progress_report(progress, "pack", (first + n) * VMDK_SECTOR,
						   st->sectors * VMDK_SECTOR, "bytes"))
				r = err_set(err, ERR_INTERRUPTED, "stopped");
		}
	}
	return r;
}

static int put_all(struct snap_disk *d, struct stream *st, const char *desc,
		   const struct progress *progress, struct err *err)
{
	uint64_t dir_sectors = div_up(st->ntables * 4, VMDK_SECTOR), dir_at;
	struct kdmv_hdr h;
	int r;

	kdmv_hdr_init(&h, st->sectors);
	h.version = le32_of(3);
	h.flags = le32_of(KDMV_NEWLINES | KDMV_PACKED | KDMV_MARKERS);
	h.desc_off = le64_of(1);
	h.desc_size = le64_of(KDMV_DESC_SECTORS);
	h.dir_off = le64_of(KDMV_AT_END);
	h.overhead = le64_of(KDMV_GRAIN);
	h.packing = le16_of(1);
	memset(st->grain, 0, GRAIN_BYTES);
	memcpy(st->grain, &h, sizeof(h));
	snprintf((char *)st->grain + VMDK_SECTOR, KDMV_DESC_SECTORS * VMDK_SECTOR, "%s", desc);
	r = put(st, st->grain, GRAIN_BYTES, err);
	if (!r)
		r = put_grains(d, st, progress, err);
	if (!r)
		r = put_marker(st, dir_sectors, KDMV_GD, err);
	dir_at = st->at / VMDK_SECTOR;
	if (!r)
		r = put(st, st->dir, (size_t)dir_sectors * VMDK_SECTOR, err);
	if (!r)
		r = put_marker(st, 1, KDMV_FOOTER, err);
	h.dir_off = le64_of(dir_at);
	if (!r)
		r = put(st, &h, sizeof(h), err);
	return r ? r : put_marker(st, 0, KDMV_EOS, err);
}

static int describe(const struct snap_disk *d, const char *name, const char *adapter, char **text, struct err *err)
{
	struct vmdk_extent x = { .type = VMDK_X_SPARSE, .sectors = d->sectors, .file = (char *)(uintptr_t)name };
	uint8_t random[32];
	const struct vmdk_desc_new n = { .type = VMDK_T_STREAM, .ext = &x, .next = 1, .adapter = adapter, .random = random };
	struct vmdk_desc desc;
	int r = snap_random(random, sizeof(random), err) ?: vmdk_desc_make(&n, &desc, err);

	if (r)
		return r;
	r = vmdk_desc_text(&desc, text, NULL, err);
	vmdk_desc_fini(&desc);
	return r;
}

int snap_stream_pack(struct snap_disk *d, const char *name, const char *adapter, snap_stream_sink *sink, void *ctx,
		     const struct progress *progress, struct err *err)
{
	struct stream st = { .sink = sink, .ctx = ctx, .sectors = d->sectors };
	MEM_AUTO char *desc = NULL;
	int r;

	st.ntables = div_up(st.sectors, (uint64_t)KDMV_GRAIN * KDMV_PER_TABLE);
	st.grain = mem_alloc(GRAIN_BYTES);
	st.packed = mem_alloc(PACK_ROOM);
	st.dir = mem_calloc((size_t)round_up(st.ntables * 4, VMDK_SECTOR), 1);
	r = st.grain && st.packed && st.dir ? describe(d, name, adapter, &desc, err) : err_set(err, ERR_NOMEM, "%s", name);
	if (!r)
		r = put_all(d, &st, desc, progress, err);
	mem_free(st.grain);
	mem_free(st.packed);
	mem_free(st.dir);
	return r;
}

static int write_to_file(void *file, const void *buf, size_t len, uint64_t off, struct err *err)
{
	return sf_write(file, buf, len, off, err);
}

int stream_write(struct snap_disk *d, struct snap_store *to, const char *path, const char *name, const char *adapter,
		 const struct progress *progress, struct err *err)
{
	struct snap_file *f;
	int r = sf_open(to, path, SNAP_WRITE | SNAP_CREATE, &f, err);

	if (r)
		return r;
	r = snap_stream_pack(d, name, adapter, write_to_file, f, progress, err) ?: sf_flush(f, err);
	sf_close(f);
	if (r)
		(void)to->ops->unlink(to, path, NULL);
	return r ?: ss_sync_dir_of(to, path, err);
}

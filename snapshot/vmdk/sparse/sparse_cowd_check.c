/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * COWD hands out sectors in order, so each one below the header's free sector belongs to a table or a grain.  The
 * exceptions are a few zero sectors that align a write, and sectors that a crash or a failed write has leaked.
 * Those are filled with a pattern before the free sector moves past them.
 */
#include <string.h>

#include "common/checked.h"
#include "common/mem.h"
#include "snapshot/vmdk/sparse/sparse_check.h"
#include "snapshot/vmdk/sparse/sparse_cowd.h"

#define STEP 128u /* sectors */

static void fill_unused(uint8_t *buf, unsigned sectors)
{
	static const char pattern[16] = "Lunette unused\n";

	for (size_t at = 0; at < (size_t)sectors * VMDK_SECTOR; at += sizeof(pattern))
		memcpy(buf + at, pattern, sizeof(pattern));
}

/* A run of unreferenced sectors without the pattern. */
struct run {
	uint64_t off, n;
	bool has_data;
};

static void end_run(struct sparse_scan *k, struct run *run)
{
	/* Other writers, and earlier releases after a failed write, may leave any number of zero sectors. */
	if (run->has_data || (run->n >= SPARSE_ALIGN && run->off >= k->s->strict_from))
		sparse_scan_orphan(k, run->off, run->n * VMDK_SECTOR);
	*run = (struct run){ 0 };
}

static int check_gap(struct sparse_scan *k, uint64_t off, uint64_t sectors, uint8_t *buf, struct err *err)
{
	uint8_t unused[VMDK_SECTOR];
	struct run run = { 0 };
	int r = 0;

	fill_unused(unused, 1);
	for (uint64_t i = 0; i < sectors && !r; i++, off += VMDK_SECTOR) {
		const uint8_t *sector = buf + i % STEP * VMDK_SECTOR;

		if (i % STEP == 0)
			r = sf_read_padded(k->s->e.file, buf, (size_t)min_u64(STEP, sectors - i) * VMDK_SECTOR, off,
					   err);
		if (r || memcmp(sector, unused, VMDK_SECTOR) == 0) {
			end_run(k, &run);
			continue;
		}
		run.off = run.n++ ? run.off : off;
		run.has_data = run.has_data || !sparse_is_zero(sector, VMDK_SECTOR);
	}
	end_run(k, &run);
	return r;
}

int cowd_compare(struct sparse_scan *k, struct err *err)
{
	const uint64_t sure = (k->sure - k->base) / VMDK_SECTOR;
	MEM_AUTO uint8_t *buf = mem_alloc((size_t)STEP * VMDK_SECTOR);
	int r = buf ? 0 : err_set(err, ERR_NOMEM, "%s: check", k->c->file);

	for (uint64_t u = 0, n; !r && (n = sparse_scan_gap(k, &u, sure)); u += n)
		r = check_gap(k, k->base + u * VMDK_SECTOR, n, buf, err);
	if (r || k->s->e.write || k->s->leaky)
		return r;
	/* A writer that trusts the header would overwrite these. */
	for (uint64_t u = sure; u < k->units && !r; u++)
		if (sparse_bit(k->used, u))
			r = sparse_scan_suspect(k, u, err);
	if (r)
		return r;
	return sparse_scan_blame(k, "the data is stored beyond the free sector in the header", err);
}

static int mark_gaps(struct sparse_scan *k, struct err *err)
{
	const uint64_t end = (k->s->free - k->base) / VMDK_SECTOR;
	MEM_AUTO uint8_t *buf = mem_alloc((size_t)STEP * VMDK_SECTOR);
	int r = 0;

	if (!buf)
		return err_set(err, ERR_NOMEM, "%s", k->c->file);
	fill_unused(buf, STEP);
	for (uint64_t u = (k->sure - k->base) / VMDK_SECTOR, n; !r && (n = sparse_scan_gap(k, &u, end)); u += n)
		for (uint64_t i = 0; i < n && !r; i += STEP)
			r = sf_write(k->s->e.file, buf, (size_t)min_u64(STEP, n - i) * VMDK_SECTOR,
				     k->base + (u + i) * VMDK_SECTOR, err);
	return r;
}

int cowd_sweep(struct sparse *s, struct err *err)
{
	struct damage_list found = { 0 };
	const struct ext_check c = { .list = &found, .file = s->fmt->name };
	struct sparse_scan k;
	uint64_t size = 0;
	int r = sparse_scan_tables(&k, s, &c, err);

	/* The unreferenced sectors of a damaged file may be data that can still be recovered. */
	if (!r && found.n)
		r = err_set(err, ERR_CORRUPT, "COWD: %s", found.v->why);
	if (!r)
		r = mark_gaps(&k, err);
	if (!r)
		r = sf_size(s->e.file, &size, err);
	/* Later padding must read as zeroes. */
	if (!r && size > s->free)
		r = s->e.file->ops->allocate(s->e.file, SNAP_ALLOC_PUNCH, s->free, size - s->free, NULL, err);
	sparse_scan_fini(&k);
	mem_free(found.v);
	return r;
}

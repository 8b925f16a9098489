/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Checks the tables of a sparse extent: every entry must be valid, and no place may be used twice. */
#include "snapshot/vmdk/sparse/sparse_check.h"

#include <string.h>

#include "common/checked.h"
#include "common/mem.h"

/* Called for @n grains from @grain on, which are stored in @bytes at @place, or whose table is. */
typedef int visitor(struct sparse_scan *k, uint64_t grain, uint64_t n, uint64_t place, uint64_t bytes, const char *why,
		    struct err *err);

void sparse_scan_lock(const struct sparse_scan *k)
{
	if (k->c->mtx)
		pthread_mutex_lock(k->c->mtx);
}

void sparse_scan_unlock(const struct sparse_scan *k)
{
	if (k->c->mtx)
		pthread_mutex_unlock(k->c->mtx);
}

static struct damage grains(const struct sparse *s, uint64_t grain, uint64_t n, enum snap_loss loss, const char *why)
{
	const uint64_t sector = grain * s->e.grain;

	return (struct damage){
		.sector = sector, .n = min_u64(n * s->e.grain, s->e.sectors - sector), .loss = loss, .why = why
	};
}

int sparse_scan_report(const struct sparse_scan *k, uint64_t grain, uint64_t n, enum snap_loss loss, const char *why,
		       struct err *err)
{
	return damage_report(k->c, grains(k->s, grain, n, loss, why), err);
}

static int report_unreadable(struct sparse_scan *k, uint64_t grain, uint64_t n, enum snap_loss loss, const char *why,
			     struct err *err)
{
	struct damage d = grains(k->s, grain, n, loss, why);

	d.unreadable = true;
	k->unreadable += d.n;
	return damage_report(k->c, d, err);
}

int sparse_scan_suspect(struct sparse_scan *k, uint64_t unit, struct err *err)
{
	if (!k->suspect)
		k->suspect = mem_calloc((size_t)(k->units / 8 + 1), 1);
	if (!k->suspect)
		return err_set(err, ERR_NOMEM, "%s: check", k->c->file);
	k->suspect[unit / 8] |= (uint8_t)(1u << unit % 8);
	return 0;
}

/* The units of [place, place + bytes).  A disk in use may have grown beyond the bitmaps. */
static uint64_t units_of(const struct sparse_scan *k, uint64_t place, uint64_t bytes, uint64_t *end)
{
	*end = place < k->base ? 0 : min_u64(((place - k->base + bytes - 1) >> k->shift) + 1, k->units);
	return place < k->base ? 0 : (place - k->base) >> k->shift;
}

static int claim(struct sparse_scan *k, uint64_t grain, uint64_t n, uint64_t place, uint64_t bytes, const char *why,
		 struct err *err)
{
	uint64_t end;
	int r = 0;

	(void)grain;
	(void)n;
	(void)why;
	for (uint64_t u = units_of(k, place, bytes, &end); u < end && !r; u++) {
		if (u % 8 == 0 && u + 8 <= end && !k->used[u / 8]) {
			k->used[u / 8] = 0xff;
			u += 7;
		} else if (sparse_bit(k->used, u)) {
			r = sparse_scan_suspect(k, u, err);
		} else {
			k->used[u / 8] |= (uint8_t)(1u << u % 8);
		}
	}
	return r;
}

static int blame(struct sparse_scan *k, uint64_t grain, uint64_t n, uint64_t place, uint64_t bytes, const char *why,
		 struct err *err)
{
	const uint64_t gb = sparse_grain_bytes(k->s);
	const bool is_run = bytes == n * gb;
	uint64_t end;
	int r = 0;

	for (uint64_t u = units_of(k, place, bytes, &end); u < end && !r; u++) {
		if (!sparse_bit(k->suspect, u))
			continue;
		if (!is_run)
			return sparse_scan_report(k, grain, n, SNAP_LOSS_UNVERIFIED, why, err);
		r = sparse_scan_report(k, grain + (k->base + (u << k->shift) - place) / gb, 1, SNAP_LOSS_UNVERIFIED,
				       why, err);
	}
	return r;
}

struct entry {
	enum ext_kind kind;
	uint64_t place;
};

/* False if an entry is invalid.  Damage comes in sectors, so its neighbors are then not believed either. */
static bool decode_sector(const struct sparse *s, const uint8_t *raw, struct entry *e, unsigned n)
{
	for (unsigned i = 0; i < n; i++) {
		if (s->fmt->get(s, raw + (size_t)i * s->fmt->entry_bytes, &e[i].kind, &e[i].place, NULL))
			return false;
		if ((e[i].kind == EXT_DATA || e[i].kind == EXT_PACKED) &&
		    (e[i].place < s->data_lo || e[i].place >= max_u64(s->place_limit, s->file_limit)))
			return false;
	}
	return true;
}

static bool is_in_file(const struct sparse *s, uint64_t grain, const struct entry *e)
{
	const uint64_t bytes = min_u64(s->e.grain, s->e.sectors - grain * s->e.grain) * VMDK_SECTOR;

	return e->place + (e->kind == EXT_DATA ? bytes : 1) <= s->file_limit;
}

/* One sector of a table, with the entries of @n grains.  Only the first pass reports invalid ones. */
static int walk_sector(struct sparse_scan *k, const uint8_t *raw, uint64_t grain, unsigned n, visitor *visit,
		       const char *why, struct err *err)
{
	const uint64_t gb = sparse_grain_bytes(k->s);
	const bool first = visit == claim;
	struct entry e[VMDK_SECTOR / 4];
	int r = 0;

	if (sparse_is_zero(raw, VMDK_SECTOR))
		return 0;
	if (!decode_sector(k->s, raw, e, n))
		return first ? report_unreadable(k, grain, n, SNAP_LOSS_STALE, "invalid grain table entries", err) : 0;
	for (unsigned i = 0, run; i < n && !r; i += run) {
		run = 1;
		if (e[i].kind != EXT_DATA && e[i].kind != EXT_PACKED)
			continue;
		if (!is_in_file(k->s, grain + i, &e[i])) {
			if (first)
				r = report_unreadable(k, grain + i, 1, SNAP_LOSS_ZEROED,
						      "the data is beyond the end of the file", err);
			continue;
		}
		while (e[i].kind == EXT_DATA && i + run < n && e[i + run].kind == EXT_DATA &&
		       e[i + run].place == e[i].place + run * gb && e[i + run].place + gb <= k->s->file_limit)
			run++;
		r = visit(k, grain + i, run, e[i].place, e[i].kind == EXT_DATA ? run * gb : 1, why, err);
	}
	return r;
}

static int walk_table(struct sparse_scan *k, uint64_t t, visitor *visit, const char *why, struct err *err)
{
	struct sparse *s = k->s;
	const unsigned per_sector = VMDK_SECTOR / s->fmt->entry_bytes;
	const uint64_t first = t * s->per_table, n = min_u64(s->per_table, div_up(s->e.sectors, s->e.grain) - first);
	const uint8_t *raw;
	int r = s->lost_tables && sparse_bit(s->lost_tables, t) ? -EUCLEAN : sparse_table(s, t, &raw, err);

	if (copier_is_bad_data(r))
		return visit != claim
			       ? 0
			       : report_unreadable(k, first, n, SNAP_LOSS_STALE, "the grain table is unreadable", err);
	if (r || !raw)
		return r;
	if (s->dir_off)
		r = visit(k, first, n, s->table_off[t], sparse_table_bytes(s), why, err);
	for (uint64_t i = 0; i < n && !r; i += per_sector)
		r = walk_sector(k, raw + i * s->fmt->entry_bytes, first + i, (unsigned)min_u64(per_sector, n - i),
				visit, why, err);
	return r;
}

static int walk(struct sparse_scan *k, visitor *visit, const char *why, struct err *err)
{
	bool more = true;
	int r = 0;

	for (uint64_t t = 0; more && !r; t++) {
		sparse_scan_lock(k);
		more = t < k->s->tables_end;
		if (more)
			r = walk_table(k, t, visit, why, err);
		sparse_scan_unlock(k);
		if (!r && t % 1024 == 1023 && !progress_report(k->c->progress, "check", t, k->s->ntables, "tables"))
			r = err_set(err, ERR_INTERRUPTED, "stopped");
	}
	return r;
}

int sparse_scan_blame(struct sparse_scan *k, const char *why, struct err *err)
{
	const int r = k->suspect ? walk(k, blame, why, err) : 0;

	mem_free(k->suspect);
	k->suspect = NULL;
	return r;
}

int sparse_scan_tables(struct sparse_scan *k, struct sparse *s, const struct ext_check *c, struct err *err)
{
	int r;

	*k = (struct sparse_scan){ .s = s, .c = c, .base = s->data_lo };
	k->shift = (unsigned)__builtin_ctzll(s->fmt->slots ? sparse_grain_bytes(s) : VMDK_SECTOR);
	sparse_scan_lock(k);
	k->sure = s->sure;
	k->units = s->file_limit > k->base ? div_up(s->file_limit - k->base, (uint64_t)1 << k->shift) : 0;
	sparse_scan_unlock(k);
	k->used = mem_calloc((size_t)(k->units / 8 + 1), 1);
	if (!k->used)
		return err_set(err, ERR_NOMEM, "%s: check", c->file);
	r = walk(k, claim, NULL, err);
	if (r)
		return r;
	return sparse_scan_blame(k, "a place in the file is used twice", err);
}

void sparse_scan_fini(struct sparse_scan *k)
{
	mem_free(k->used);
	mem_free(k->suspect);
}

uint64_t sparse_scan_gap(const struct sparse_scan *k, uint64_t *unit, uint64_t end)
{
	uint64_t u = *unit;

	end = min_u64(end, k->units);
	while (u < end && sparse_bit(k->used, u))
		u += u % 8 == 0 && k->used[u / 8] == 0xff ? 8 : 1;
	*unit = u;
	while (u < end && !sparse_bit(k->used, u))
		u++;
	return u - *unit;
}

void sparse_scan_orphan(struct sparse_scan *k, uint64_t off, uint64_t len)
{
	k->orphan_lo = k->orphan_bytes ? min_u64(k->orphan_lo, off) : off;
	k->orphan_hi = max_u64(k->orphan_hi, off + len);
	k->orphan_bytes += len;
}

/* Orphans can belong wherever the extent has no entry: reports the span from the first such sector to the last. */
static int report_orphans(struct sparse_scan *k, struct err *err)
{
	struct ext *e = &k->s->e;
	struct damage d = { .loss = SNAP_LOSS_STALE,
			    .why = "data is allocated, but no grain table refers to it",
			    .file_off = k->orphan_lo,
			    .file_len = k->orphan_hi - k->orphan_lo };
	struct ext_run run;

	/* Unreadable entries have been reported exactly.  They leave their grains, tables and padding behind. */
	if (!k->orphan_bytes || (k->unreadable && k->orphan_bytes / VMDK_SECTOR <= k->unreadable * 2 + 64))
		return 0;
	for (uint64_t at = 0; at < e->sectors; at += run.n) {
		sparse_scan_lock(k);
		if (e->ops->find(e, at, e->sectors - at, &run, NULL))
			run = (struct ext_run){ .kind = EXT_ABSENT, .n = min_u64(e->grain, e->sectors - at) };
		sparse_scan_unlock(k);
		if (run.kind != EXT_ABSENT)
			continue;
		d.sector = d.n ? d.sector : at;
		d.n = at + run.n - d.sector;
	}
	/* If every sector has an entry, nothing is missing. */
	return d.n ? damage_report(k->c, d, err) : 0;
}

int sparse_check(struct ext *e, const struct ext_check *c, struct err *err)
{
	struct sparse *s = (struct sparse *)e;
	struct sparse_scan k;
	int r = sparse_scan_tables(&k, s, c, err);

	if (!r)
		r = s->fmt->compare(&k, err);
	if (!r)
		r = report_orphans(&k, err);
	if (!r && s->assumed)
		r = sparse_scan_report(&k, 0, div_up(e->sectors, e->grain), SNAP_LOSS_UNVERIFIED,
				       "the header is lost, so the usual layout was assumed", err);
	sparse_scan_fini(&k);
	return r;
}

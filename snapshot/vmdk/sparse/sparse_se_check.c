/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Compares the tables of a seSparse extent with its free bitmap, back map and table count.  The maps are written
 * before the tables, so a crash can leave slots that no entry names.  Those are released before the allocation
 * record moves past them.
 */
#include <string.h>

#include "common/checked.h"
#include "common/le.h"
#include "common/mem.h"
#include "snapshot/vmdk/sparse/sparse_check.h"
#include "snapshot/vmdk/sparse/sparse_se.h"

#define WINDOW 8192u /* slots */
#define PER_SECTOR (VMDK_SECTOR / 8)
#define NO_TABLE UINT64_MAX

/* Both maps for some slots, and the directory index of each table number. */
struct maps {
	uint8_t bits[WINDOW / 8], back[WINDOW * 8];
	uint64_t first, n;
	bool has_index; /* an earlier slot has a complete back reference */
	uint64_t index_of[];
};

static struct maps *maps_new(const struct sparse *s)
{
	struct maps *m = mem_zalloc(sizeof(*m) + (size_t)s->ntables * sizeof(m->index_of[0]));

	if (!m)
		return NULL;
	memset(m->index_of, 0xff, (size_t)s->ntables * sizeof(m->index_of[0]));
	for (uint64_t i = 0; i < s->tables_end; i++)
		if (s->table_off[i])
			m->index_of[(s->table_off[i] - s->priv[SE_TABLES_OFF]) / SE_TABLE_BYTES] = i;
	m->has_index = se_of(s)->by_esxi || s->strict_from == s->data_lo;
	return m;
}

static int maps_read(const struct sparse *s, struct maps *m, uint64_t first, uint64_t end, struct err *err)
{
	const struct se_maps *at = &se_of(s)->maps;
	int r;

	m->first = first;
	m->n = min_u64(WINDOW, end - first);
	r = sf_read_padded(s->e.file, m->bits, (size_t)round_up(div_up(m->n, 8), 8), at->bitmap_off + first / 8, err);
	if (r)
		return r;
	return sf_read_padded(s->e.file, m->back, (size_t)m->n * 8, at->back_off + first * 8, err);
}

static bool has_index(uint64_t back)
{
	return back >> 60 == 1;
}

static uint64_t table_in(uint64_t back)
{
	return back & 0xFFFFFFFFFFFFull;
}

/* Entry @k of the table at directory index @i; 0 without a table.  *alone: its whole sector is zero. */
static int entry_at(struct sparse *s, uint64_t i, unsigned k, uint64_t *entry, bool *alone, struct err *err)
{
	const uint8_t *raw = NULL;
	const int r = i < s->ntables ? sparse_table(s, i, &raw, err) : 0;

	*entry = !r && raw ? le64_at(raw + (size_t)k * 8) : 0;
	*alone = r || !raw || sparse_is_zero(raw + (size_t)(k / PER_SECTOR) * VMDK_SECTOR, VMDK_SECTOR);
	return r;
}

static int report_missing(struct sparse_scan *k, uint64_t i, unsigned index, uint64_t n, struct err *err)
{
	const uint64_t grain = i * SE_PER_TABLE + index;

	if (grain >= k->s->priv[SE_SLOTS])
		return 0;
	return sparse_scan_report(k, grain, n, SNAP_LOSS_STALE, SPARSE_NO_ENTRY, err);
}

/* A slot with only zeroes may have been allocated just before a crash, and must not hide the parent's data. */
static int restore_missing(struct sparse_scan *k, uint64_t i, unsigned index, uint64_t place, struct err *err)
{
	const uint64_t grain = i * SE_PER_TABLE + index;
	uint8_t data[SE_GRAIN_BYTES];
	int r;

	if (grain >= k->s->priv[SE_SLOTS] || sf_read(k->s->e.file, data, sizeof(data), place, NULL) ||
	    mem_is_zero(data, sizeof(data)))
		return report_missing(k, i, index, 1, err);
	r = sparse_restore_add(k->s, grain, place, err);
	if (r)
		return r;
	return sparse_scan_report(k, grain, 1, SNAP_LOSS_UNVERIFIED,
				  "lost grain table entries were taken from the back map", err);
}

/* @slot is in use, but holds the data of no entry. */
static int check_unreferenced(struct sparse_scan *k, const struct maps *m, uint64_t slot, uint64_t back,
			      struct err *err)
{
	struct sparse *s = k->s;
	const uint64_t table = table_in(back), place = se_slot_place(s, slot);
	const unsigned index = back >> 48 & 0xFFF;
	uint64_t entry, other = 3ull << 60, i;
	bool alone, other_alone;
	int r;

	if (table >= s->ntables || (!has_index(back) && (m->has_index || back != table)))
		return 0;
	i = m->index_of[table];
	if (i == NO_TABLE) {
		sparse_scan_orphan(k, place, SE_GRAIN_BYTES);
		return 0;
	}
	if (!has_index(back)) {
		/* The first release wrote only the table number. */
		for (unsigned at = 0; at < SE_PER_TABLE; at++) {
			r = entry_at(s, i, at, &entry, &alone, err);
			if (r || (entry >> 60 == 1 && se_slot_of(entry) == slot))
				return r;
		}
		return report_missing(k, i, 0, SE_PER_TABLE, err);
	}
	r = entry_at(s, i, index, &entry, &alone, err);
	/* The only known ESXi file has one table, so its number could also be a directory index. */
	if (!r && se_of(s)->by_esxi && i != table)
		r = entry_at(s, table, index, &other, &other_alone, err);
	if (r || (entry && entry >> 60 != 3) || (other && other >> 60 != 3))
		return r;
	/* Earlier releases did not release leaked slots, so only a zeroed sector counts there. */
	if (!entry && alone && other && s->salvage)
		r = restore_missing(k, i, index, place, err);
	else if (!entry && (alone || place >= s->strict_from))
		r = report_missing(k, i, index, 1, err);
	return r || other ? r : report_missing(k, table, index, 1, err);
}

/*
 * Zeroes in both maps are what a writer leaves that knows only the tables, and the first release wrote bare table
 * numbers.  The bitmap is compared in whole words, because the ESXi sample does not show the order of its bits.
 */
static bool contradicts_use(const struct sparse *s, const struct maps *m, uint64_t i, uint64_t back)
{
	return has_index(back) ? !le64_at(m->bits + i / 64 * 8) : back >= s->ntables;
}

static int check_window(struct sparse_scan *k, struct maps *m, struct err *err)
{
	int r = 0;

	for (uint64_t i = 0; i < m->n && !r; i++) {
		const uint64_t slot = m->first + i, back = le64_at(m->back + i * 8);

		if (slot < k->units && sparse_bit(k->used, slot)) {
			if (contradicts_use(k->s, m, i, back))
				r = sparse_scan_suspect(k, slot, err);
			m->has_index = m->has_index || has_index(back);
		} else if (sparse_bit(m->bits, i)) {
			r = check_unreferenced(k, m, slot, back, err);
			r = copier_is_bad_data(r) ? 0 : r; /* an unreadable table has been reported */
		}
	}
	return r;
}

static int check_slots(struct sparse_scan *k, struct maps *m, struct err *err)
{
	const uint64_t end = min_u64((k->sure - k->base) / SE_GRAIN_BYTES, k->s->priv[SE_SLOTS]);
	int r = 0;

	for (uint64_t first = 0; first < end && !r; first += WINDOW) {
		sparse_scan_lock(k);
		r = maps_read(k->s, m, first, end, err);
		if (!r && k->s->sure >= k->sure) /* else leaked slots are being reused */
			r = check_window(k, m, err);
		sparse_scan_unlock(k);
	}
	if (r)
		return r;
	return sparse_scan_blame(k, "the free bitmap or back map contradicts the grain table", err);
}

/* Calls @found for each table that has been handed out and has entries, but is not in the directory. */
static int each_orphan_table(struct sparse *s, const struct maps *m, void *ctx,
			     int (*found)(void *ctx, uint64_t off, uint8_t *raw, struct err *err), struct err *err)
{
	const uint64_t end = min_u64(max_u64(se_of(s)->tables_used, s->priv[SE_FREE_TABLE]), s->ntables);
	MEM_AUTO uint8_t *raw = mem_alloc(SE_TABLE_BYTES);
	int r = raw ? 0 : err_set(err, ERR_NOMEM, "seSparse: tables");

	for (uint64_t t = 0; t < end && !r; t++) {
		const uint64_t off = s->priv[SE_TABLES_OFF] + t * SE_TABLE_BYTES;

		if (m->index_of[t] != NO_TABLE)
			continue;
		r = sf_read_padded(s->e.file, raw, SE_TABLE_BYTES, off, err);
		if (!r && !sparse_is_zero(raw, SE_TABLE_BYTES))
			r = found(ctx, off, raw, err);
	}
	return r;
}

static int note_table(void *ctx, uint64_t off, uint8_t *raw, struct err *err)
{
	(void)raw;
	(void)err;
	sparse_scan_orphan(ctx, off, SE_TABLE_BYTES);
	return 0;
}

static int check_table_count(struct sparse_scan *k, const struct maps *m, struct err *err)
{
	const struct sparse *s = k->s;

	if (s->leaky)
		return 0;
	/* The tables and the maps can be lost together with the directory. */
	if (se_of(s)->tables_used && !s->tables_end && k->units)
		sparse_scan_orphan(k, k->base, k->units * SE_GRAIN_BYTES);
	return each_orphan_table(k->s, m, k, note_table, err);
}

int se_compare(struct sparse_scan *k, struct err *err)
{
	MEM_AUTO struct maps *m = NULL;
	int r;

	if (!se_of(k->s)->maps.back_off)
		return 0;
	sparse_scan_lock(k);
	m = maps_new(k->s);
	r = m ? check_table_count(k, m, err) : err_set(err, ERR_NOMEM, "%s: check", k->c->file);
	sparse_scan_unlock(k);
	if (!r && m)
		r = check_slots(k, m, err);
	sparse_restore_apply(k->s);
	return r;
}

/* ---- sweep ---- */

static int release_window(struct sparse *s, struct maps *m, uint64_t from, bool *any, struct err *err)
{
	const struct se_maps *at = &se_of(s)->maps;
	bool changed = false, alone;
	uint64_t entry;
	int r = 0;

	for (uint64_t i = from > m->first ? from - m->first : 0; i < m->n && !r; i++) {
		const uint64_t back = le64_at(m->back + i * 8);

		*any = *any || back || sparse_bit(m->bits, i);
		if (!has_index(back) || table_in(back) >= s->ntables)
			continue;
		r = entry_at(s, m->index_of[table_in(back)], back >> 48 & 0xFFF, &entry, &alone, err);
		if (r || entry)
			continue;
		m->bits[i / 8] &= (uint8_t)~(1u << i % 8);
		le64_put(m->back + i * 8, 0);
		changed = true;
	}
	if (r || !changed)
		return r;
	r = sf_write(s->e.file, m->bits, (size_t)div_up(m->n, 8), at->bitmap_off + m->first / 8, err);
	if (r)
		return r;
	return sf_write(s->e.file, m->back, (size_t)m->n * 8, at->back_off + m->first * 8, err);
}

/* A table with older slots did not leak: its directory entry is damaged. */
static int clear_table(void *ctx, uint64_t off, uint8_t *raw, struct err *err)
{
	struct sparse *s = ctx;

	for (unsigned k = 0; k < SE_PER_TABLE; k++) {
		const uint64_t entry = le64_at(raw + (size_t)k * 8);

		if (entry >> 60 == 3 && se_slot_place(s, se_slot_of(entry)) < s->sure)
			return 0;
	}
	memset(raw, 0, SE_TABLE_BYTES);
	return sf_write(s->e.file, raw, SE_TABLE_BYTES, off, err);
}

int se_sweep(struct sparse *s, struct err *err)
{
	const uint64_t from = (s->sure - s->data_lo) / SE_GRAIN_BYTES;
	MEM_AUTO struct maps *m = maps_new(s);
	bool any = true;
	int r = m ? se_maps_write(&se_of(s)->maps, s->e.file, err) : err_set(err, ERR_NOMEM, "seSparse: slots in use");

	se_maps_forget(&se_of(s)->maps);
	/* After a power failure the maps can be ahead of the file's length. */
	for (uint64_t first = round_down(from, WINDOW);
	     m && !r && first < s->priv[SE_SLOTS] && (any || se_slot_place(s, first) < s->free); first += WINDOW) {
		any = first < from;
		r = maps_read(s, m, first, s->priv[SE_SLOTS], err);
		if (!r)
			r = release_window(s, m, from, &any, err);
	}
	return r || !m ? r : each_orphan_table(s, m, s, clear_table, err);
}

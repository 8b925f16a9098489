/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "snapshot/vmdk/sparse/sparse.h"

#include <stdlib.h>
#include <string.h>

#include "common/checked.h"
#include "common/le.h"
#include "common/mem.h"

#define PIECES 130u
#define DIR_GAP_SECTORS 15u             /* unchanged ones that are rewritten to save a command */
#define TABLES_AHEAD_BYTES (8 * MIB)
#define GAP_TABLES 1024u                /* that are looked for behind each other, each time */

static struct sparse *sp(struct ext *e)
{
	return (struct sparse *)e;
}

bool sparse_is_zero(const void *p, size_t n)
{
	const uint8_t *b = p;

	return !n || (!b[0] && memcmp(b, b + 1, n - 1) == 0);
}

static uint64_t table_of(const struct sparse *s, uint64_t grain)
{
	return grain / s->per_table;
}

static uint8_t *entry_of(const struct sparse *s, uint64_t grain)
{
	return sparse_cache_find(&s->cache, table_of(s, grain))->raw +
	       (size_t)(grain % s->per_table) * s->fmt->entry_bytes;
}

/* ---- tables in memory ---- */

/* For an index that the directory does not have.  An earlier attempt may have left the table in memory. */
static struct sparse_table *new_table(struct sparse *s, uint64_t i)
{
	struct sparse_table *t = sparse_cache_find(&s->cache, i);

	if (t)
		return t;
	t = sparse_table_create(i, sparse_table_bytes(s));
	if (!t)
		return NULL;
	memset(t->raw, 0, sparse_table_bytes(s));
	sparse_cache_add(&s->cache, t);
	return t;
}

int sparse_set_in_memory(struct sparse *s, uint64_t grain, uint64_t place, struct err *err)
{
	const uint64_t i = table_of(s, grain);
	struct sparse_table *t = new_table(s, i);

	if (!t)
		return err_set(err, ERR_NOMEM, "grain table");
	t->is_new = true;       /* so it stays in memory */
	s->table_off[i] = 1;
	s->tables_end = max_u64(s->tables_end, i + 1);
	s->fmt->set(s, entry_of(s, grain), place);
	return 0;
}

static int decode_entry(const struct sparse *s, uint64_t grain, const uint8_t *entry, enum ext_kind *kind,
			uint64_t *place, struct err *err)
{
	/* All of it that belongs to the disk is in the file. */
	uint64_t need = min_u64(s->e.grain, s->e.sectors - grain * s->e.grain) * VMDK_SECTOR;
	int r = s->fmt->get(s, entry, kind, place, err);

	if (!r && (*kind == EXT_DATA || *kind == EXT_PACKED) &&
	    (*place < s->data_lo || !range_ok(*place, *kind == EXT_DATA ? need : 1, s->file_limit)))
		r = err_set(err, ERR_CORRUPT, "points to byte %llu, expected all of it in %llu to %llu",
			    (unsigned long long)*place, (unsigned long long)s->data_lo,
			    (unsigned long long)s->file_limit);
	if (r)
		err_wrap(err, "%s: entry of grain %llu", s->fmt->name, (unsigned long long)grain);
	return r;
}

static int decode(const struct sparse *s, uint64_t grain, enum ext_kind *kind, uint64_t *place,
		  struct err *err)
{
	return decode_entry(s, grain, entry_of(s, grain), kind, place, err);
}

static int decode_value(const struct sparse *s, uint64_t grain, uint64_t value, struct ext_run *run, struct err *err)
{
	uint8_t entry[8];

	le64_put(entry, value);
	return decode_entry(s, grain, entry, &run->kind, &run->place, err);
}

/* Decodes grain @g, and as many before @end as its run in @view shows to continue it.  *@run counts grains. */
static int decode_span(const struct sparse *s, const struct sparse_view *view, uint64_t g, uint64_t end,
		       struct ext_run *run, struct err *err)
{
	const struct run_span span = sparse_view_at(s, view, (uint32_t)(g % s->per_table), (uint32_t)(end - g));
	const uint64_t more = min_u64(span.n, end - g) - 1;
	const int r = decode_value(s, g, span.first, run, err);
	struct ext_run last;

	run->n = 1;
	if (r || !more || run->kind == EXT_PACKED || decode_value(s, g + more, span.first + more * span.step, &last, NULL))
		return r;
	if (last.kind == run->kind && (last.kind != EXT_DATA || last.place == run->place + more * sparse_grain_bytes(s)))
		run->n += more;
	return 0;
}

/* The run that begins with grain @g and ends at @end, in the same table, or before.  *@run counts grains. */
static int find_in_table(struct sparse *s, uint64_t g, uint64_t end, struct ext_run *run, struct err *err)
{
	struct sparse_view view;
	struct ext_run next;
	int r = sparse_view_open(s, table_of(s, g), &view, err);

	if (!r)
		r = decode_span(s, &view, g, end, run, err);
	while (!r && g + run->n < end && run->kind != EXT_PACKED) {
		r = decode_span(s, &view, g + run->n, end, &next, err);
		if (r || next.kind != run->kind ||
		    (next.kind == EXT_DATA && next.place != run->place + run->n * sparse_grain_bytes(s)))
			break;
		run->n += next.n;
	}
	run_list_release(&view.runs);
	return r;
}

static int sparse_find(struct ext *e, uint64_t sector, uint64_t max, struct ext_run *run,
		       struct err *err)
{
	struct sparse *s = sp(e);
	uint64_t g = sector / e->grain, in = sector % e->grain;
	uint64_t last = (g / s->per_table + 1) * s->per_table;  /* one table at a time, if there is one */
	int r;

	max = min_u64(max, e->sectors - sector);
	if (!s->table_off[table_of(s, g)]) {
		/* nor, perhaps, are those that follow */
		if (last >= s->tables_end * s->per_table)
			last = s->ntables * s->per_table;
		for (unsigned i = 0; i < GAP_TABLES && last * e->grain < sector + max &&
				     !s->table_off[table_of(s, last)]; i++)
			last += s->per_table;
		*run = (struct ext_run){ EXT_ABSENT, min_u64(max, last * e->grain - sector), 0 };
		return 0;
	}
	r = find_in_table(s, g, min_u64(last, div_up(sector + max_u64(max, 1), e->grain)), run, err);
	if (r)
		return r;
	run->n = min_u64(run->n * e->grain - in, max);
	if (run->kind == EXT_DATA)
		run->place += in * VMDK_SECTOR;
	return 0;
}

/* ---- writing ---- */

static int begin(struct sparse *s, struct err *err)
{
	int r = 0;

	if (!s->e.write)
		return err_set(err, ERR_READ_ONLY, "%s: open for reading", s->fmt->name);
	if (!s->writing && s->fmt->begin_write)
		r = s->fmt->begin_write(s, err);
	s->writing = s->writing || !r;
	s->dirty = s->dirty || !r;
	return r;
}

static bool must_flush(const struct sparse *s)
{
	return s->dirty_bytes > (s->e.sequential ? SPARSE_DIRTY_SEQUENTIAL : SPARSE_DIRTY_MAX);
}

/* From now on @t is to be written. */
static int mark_changed(struct sparse *s, struct sparse_table *t, struct err *err)
{
	if (s->nchanged == s->changed_cap) {
		size_t cap = s->changed_cap ? s->changed_cap * 2 : 64;
		struct sparse_table **p = mem_realloc(s->changed, cap * sizeof(struct sparse_table *));

		if (!p)
			return err_set(err, ERR_NOMEM, "grain tables");
		s->changed = p;
		s->changed_cap = cap;
	}
	run_cache_set(&s->compact, t->index, NULL);
	s->changed[s->nchanged++] = t;
	s->dirty_bytes += sparse_table_bytes(s);
	return 0;
}

/* Gives the holes of a range their space. */
static int fill_holes(struct sparse *s, uint64_t off, uint64_t len, struct err *err)
{
	struct snap_file *f = s->e.file;
	int r = 0;

	for (uint64_t run = 0; !r && len; off += run, len -= run) {
		enum snap_range kind;

		r = f->ops->map(f, off, len, &kind, &run, err);
		if (!r && kind == SNAP_HOLE)
			r = sf_write_many(f, &(struct snap_piece){ NULL, (size_t)run, off }, 1, err);
	}
	return r;
}

/* Each allocation costs a round trip and a commit, so one for the table at @off also serves those that will follow. */
static void fill_ahead(struct sparse *s, uint64_t off)
{
	const uint64_t in_use = off - min_u64(off, s->dir_off), left = s->data_lo - min_u64(s->data_lo, off);
	const uint64_t bytes = min_u64(round_down(min_u64(in_use / 2, TABLES_AHEAD_BYTES), MIB), left);
	enum snap_range kind;
	uint64_t run;

	if (bytes && !s->e.file->ops->map(s->e.file, off, bytes, &kind, &run, NULL) && kind == SNAP_HOLE)
		(void)fill_holes(s, off, run, NULL);
}

/* A guest's write must fail for lack of space before it becomes readable, and not later in its commit.  Tables that lie
 * between the grains get their space with those. */
static int place_table(struct sparse *s, uint64_t i, uint64_t *off, struct err *err)
{
	const uint64_t entry = s->dir_off + i * s->fmt->entry_bytes;
	uint64_t priv[ARRAY_LEN(s->priv)];
	int r;

	memcpy(priv, s->priv, sizeof(priv));
	r = s->fmt->take_table(s, off, err);
	if (r || !s->e.yield || !s->fmt->slots || !s->e.file->ops->map)
		return r;
	fill_ahead(s, *off);
	r = fill_holes(s, *off, sparse_table_bytes(s), err);
	if (!r)
		r = fill_holes(s, round_down(entry, VMDK_SECTOR), VMDK_SECTOR, err);
	if (r)
		memcpy(s->priv, priv, sizeof(priv));
	return r;
}

/* The table of @grain, made if there is none. */
static int table_for_write(struct sparse *s, uint64_t grain, struct err *err)
{
	uint64_t i = table_of(s, grain), off;
	struct sparse_table *t;
	int r = sparse_load(s, i, &t, err);

	if (!r && t && t->hi <= t->lo)
		r = mark_changed(s, t, err);
	if (!r && t && t->hi <= t->lo) {
		t->lo = (uint32_t)(grain % s->per_table);
		t->hi = t->lo + 1;
	}
	if (r || t)
		return r;
	t = new_table(s, i);
	if (!t)
		return err_set(err, ERR_NOMEM, "grain table");
	r = mark_changed(s, t, err);
	if (!r) {
		r = place_table(s, i, &off, err);
		if (r) {
			s->nchanged--;
			s->dirty_bytes -= sparse_table_bytes(s);
		}
	}
	if (r)
		return r;
	s->table_off[i] = off;
	s->tables_end = max_u64(s->tables_end, i + 1);
	t->is_new = true;
	t->lo = 0;
	t->hi = s->per_table;
	return 0;
}

/* An entry has changed, of a table that table_for_write() gave. */
static void touch(struct sparse *s, uint64_t grain)
{
	struct sparse_table *t = sparse_cache_find(&s->cache, table_of(s, grain));
	uint32_t at = (uint32_t)(grain % s->per_table);

	t->lo = (uint32_t)min_u64(t->lo, at);
	t->hi = (uint32_t)max_u64(t->hi, at + 1u);
}

static int sparse_flush(struct ext *e, struct err *err);

/* The writes for the grains from @grain of @piece on, in their order. */
struct batch {
	const struct ext_piece *piece;
	uint64_t grain;
	struct snap_piece write[PIECES + SPARSE_MAP_PIECES];
	unsigned n;
	uint64_t free;                  /* of the file, after the last grain that has its entry */
};

static uint64_t end_grain(const struct sparse *s, const struct ext_piece *p)
{
	return (p->sector + p->n) / s->e.grain;
}

/* Only what has been written is pointed to. */
static int write_batch(struct sparse *s, struct batch *b, struct err *err)
{
	uint64_t gb = sparse_grain_bytes(s);
	int r;

	ext_io_begin(&s->e);
	if (s->e.yield && s->fmt->write_grains)
		r = s->fmt->write_grains(s, b->write, b->n, err);
	else
		r = sf_write_many(s->e.file, b->write, b->n, err);
	ext_io_end(&s->e);
	for (const struct snap_piece *w = b->write; w < b->write + b->n && !r; w++) {
		for (uint64_t at = 0; at < w->len; at += gb) {
			if (b->grain == end_grain(s, b->piece))
				b->grain = (++b->piece)->sector / s->e.grain;
			s->fmt->set(s, entry_of(s, b->grain), w->off + at);
			touch(s, b->grain++);
		}
	}
	if (!r)
		b->free = s->free;
	b->n = 0;
	return r;
}

/* Tables first: grains lie behind each other then. */
static int tables_for_write(struct sparse *s, const struct ext_piece *p, unsigned n, struct err *err)
{
	int r = 0;

	for (unsigned i = 0; i < n; i++)
		for (uint64_t g = p[i].sector / s->e.grain; g < end_grain(s, &p[i]) && !r;
		     g = (table_of(s, g) + 1) * s->per_table)
			r = table_for_write(s, g, err);
	return r;
}

/* What a machine writes as whole blocks of 4 KiB lies so in the file, too, where grains are smaller. */
static void align(struct sparse *s, const struct ext_piece *p)
{
	if (s->e.grain < SPARSE_ALIGN && p->n >= SPARSE_ALIGN)
		s->free += (p->sector * VMDK_SECTOR - s->free) % (SPARSE_ALIGN * VMDK_SECTOR);
}

/* Finds a place for grain @g of @p.  Neighbours in memory and in the file become one write. */
static int add_grain(struct sparse *s, struct batch *b, const struct ext_piece *p, uint64_t g, struct err *err)
{
	const uint64_t gb = sparse_grain_bytes(s), first = p->sector / s->e.grain;
	struct snap_piece *last = b->n ? &b->write[b->n - 1] : NULL;
	const uint8_t *data = p->data ? p->data + (g - first) * gb : NULL;
	enum ext_kind kind;
	uint64_t place;
	int r = decode(s, g, &kind, &place, err);

	if (!r && kind != EXT_DATA && g == first)
		align(s, p);
	if (!r && kind != EXT_DATA)
		r = s->fmt->take(s, g, entry_of(s, g), &place, err);
	if (r)
		return r;
	if (last && last->off + last->len == place && (last->buf ? (const uint8_t *)last->buf + last->len : NULL) == data)
		last->len += (size_t)gb;
	else
		b->write[b->n++] = (struct snap_piece){ data, (size_t)gb, place };
	return b->n == PIECES ? write_batch(s, b, err) : 0;
}

/* Places first, then the data in few writes, then the entries.  Tables stay in memory meanwhile: they have changed. */
static int put_grains(struct sparse *s, const struct ext_piece *p, unsigned n, struct err *err)
{
	struct batch b = { .piece = p, .grain = p->sector / s->e.grain };
	int r = tables_for_write(s, p, n, err);

	s->settled = b.free = s->free;
	for (const struct ext_piece *end = p + n; p < end; p++)
		for (uint64_t g = p->sector / s->e.grain; g < end_grain(s, p) && !r; g++)
			r = add_grain(s, &b, p, g, err);
	if (!r)
		r = write_batch(s, &b, err);
	/* A guest repeats the write until there is space, and must not leak these places each time. */
	if (r == -ENOSPC && !s->reusing) {
		s->free = b.free;
		if (s->fmt->untake)
			s->fmt->untake(s);
	}
	return r;
}

static int sparse_put(struct ext *e, const struct ext_piece *p, unsigned n, struct err *err)
{
	struct sparse *s = sp(e);
	int r = begin(s, err);

	for (unsigned i = 0; i < n && !r; i++)
		if ((p[i].sector | p[i].n) % e->grain)
			return err_set(err, ERR_INVALID, "%s: part of a new grain", s->fmt->name);
	if (!r)
		r = put_grains(s, p, n, err);
	s->leaky = s->leaky || (r && s->writing);
	return !r && must_flush(s) ? sparse_flush(e, err) : r;
}

static int change(struct ext *e, uint64_t sector, uint64_t n, bool zero, struct err *err)
{
	struct sparse *s = sp(e);
	uint64_t g = sector / e->grain, end = div_up(sector + n, e->grain), place;
	struct sparse_table *t;
	enum ext_kind kind;
	int r = begin(s, err);

	for (; g < end && !r; g++) {
		r = sparse_load(s, table_of(s, g), &t, err);
		if (!zero && !r && !t) {
			g = min_u64(end, (table_of(s, g) + 1) * s->per_table) - 1;
			continue;
		}
		if (!r)
			r = table_for_write(s, g, err);
		if (!r)
			r = decode(s, g, &kind, &place, err);
		if (r || kind == (zero ? EXT_ZERO : EXT_ABSENT))
			continue;
		if (!zero)
			memset(entry_of(s, g), 0, s->fmt->entry_bytes);
		else if (!s->fmt->set_zero(s, entry_of(s, g)))
			return err_set(err, ERR_UNSUPPORTED, "%s has no entries for zeroes",
				       s->fmt->name);
		touch(s, g);
		if (must_flush(s))
			r = sparse_flush(e, err);
	}
	return r;
}

static bool has_zero_entries(const struct sparse *s)
{
	uint8_t probe[8] = { 0 };

	return s->fmt->set_zero && s->fmt->set_zero(s, probe);
}

bool sparse_zero_is_free(struct ext *e, uint64_t sector, bool has_parent, uint64_t *n)
{
	const struct sparse *s = sp(e);
	const uint64_t span = (uint64_t)s->per_table * e->grain;

	if (has_parent && !has_zero_entries(s))
		return false;
	*n = min_u64(*n, span - sector % span);
	return s->table_off[sector / span] != 0;
}

static int sparse_zero(struct ext *e, uint64_t sector, uint64_t n, struct err *err)
{
	if (!has_zero_entries(sp(e)))
		return err_set(err, ERR_UNSUPPORTED, "%s has no entries for zeroes",
			       sp(e)->fmt->name);
	return change(e, sector, n, true, err);
}

static int sparse_forget(struct ext *e, uint64_t sector, uint64_t n, struct err *err)
{
	return change(e, sector, n, false, err);
}

/* ---- flush ---- */

/* What has changed of @t, for its place in the file at @off. */
static struct snap_piece changed_part(const struct sparse *s, const struct sparse_table *t, uint64_t off)
{
	uint64_t lo = round_down((uint64_t)t->lo * s->fmt->entry_bytes, VMDK_SECTOR);
	uint64_t hi = min_u64(round_up((uint64_t)t->hi * s->fmt->entry_bytes, VMDK_SECTOR), sparse_table_bytes(s));

	return (struct snap_piece){ t->raw + lo, (size_t)(hi - lo), off + lo };
}

/* The changed tables that the directory does not have yet, or the others.  @p has room for two pieces of each. */
static unsigned list_tables(const struct sparse *s, bool new, struct snap_piece *p)
{
	unsigned n = 0;

	for (size_t k = 0; k < s->nchanged; k++) {
		const struct sparse_table *t = s->changed[k];
		const uint64_t i = t->index;

		if (t->is_new != new)
			continue;
		p[n++] = changed_part(s, t, s->table_off[i]);
		if (s->table2_off && s->table2_off[i])
			p[n++] = changed_part(s, t, s->table2_off[i]);
	}
	return n;
}

/* They are neighbours in the file, so a copy makes them one write. */
static int write_new_tables(struct sparse *s, struct snap_piece *p, struct err *err)
{
	const unsigned tables = list_tables(s, true, p);
	const size_t bytes = sparse_table_bytes(s);
	MEM_AUTO uint8_t *copy = tables ? mem_buffer(4096, tables * bytes) : NULL;
	unsigned n = 0;

	if (tables && !copy)
		return err_set(err, ERR_NOMEM, "grain tables");
	for (unsigned i = 0; i < tables; i++) {
		memcpy(copy + i * bytes, p[i].buf, bytes);
		if (n && p[n - 1].off + p[n - 1].len == p[i].off)
			p[n - 1].len += bytes;
		else
			p[n++] = (struct snap_piece){ copy + i * bytes, bytes, p[i].off };
	}
	return sf_write_many(s->e.file, p, n, err);
}

static int by_number(const void *left, const void *right)
{
	const struct sparse_table *const *a = left, *const *b = right;

	return ((*a)->index > (*b)->index) - ((*a)->index < (*b)->index);
}

static void encode_dir_sector(const struct sparse *s, const uint64_t *offs, uint64_t first, uint8_t *sector)
{
	const unsigned eb = s->fmt->entry_bytes;

	memset(sector, 0, VMDK_SECTOR);
	for (uint64_t k = 0; k < VMDK_SECTOR / eb && first + k < s->ntables; k++)
		if (offs[first + k])
			s->fmt->dir_set(s, sector + k * eb, offs[first + k]);
}

/* The sectors of the directory that have entries of new tables.  They are built at @sector. */
static unsigned list_dir(struct sparse *s, uint64_t dir_off, const uint64_t *offs, uint8_t *sector, struct snap_piece *p)
{
	unsigned eb = s->fmt->entry_bytes, per = VMDK_SECTOR / eb, n = 0;
	uint64_t end = 0;

	qsort(s->changed, s->nchanged, sizeof(*s->changed), by_number);
	for (size_t c = 0; c < s->nchanged; c++) {
		uint64_t first = round_down(s->changed[c]->index, per);

		if (!s->changed[c]->is_new || first < end)
			continue;
		if (!n || first - end > DIR_GAP_SECTORS * per) {
			p[n++] = (struct snap_piece){ sector, 0, dir_off + first * eb };
			end = first;
		}
		for (; end <= first; end += per, sector += VMDK_SECTOR) {
			encode_dir_sector(s, offs, end, sector);
			p[n - 1].len += VMDK_SECTOR;
		}
	}
	return n;
}

/* What has changed in memory, after all that it points to. */
static int write_changes(struct sparse *s, struct err *err)
{
	const size_t dir_bytes = s->nchanged * (1 + DIR_GAP_SECTORS) * VMDK_SECTOR;
	MEM_AUTO uint8_t *dir = mem_buffer(SPARSE_TABLE_ALIGN, 2 * dir_bytes);
	MEM_AUTO struct snap_piece *p = mem_calloc(2 * s->nchanged, sizeof(*p));
	unsigned n;
	int r = 0;

	if (!dir || !p)
		return err_set(err, ERR_NOMEM, "grain tables");
	if (s->fmt->write_maps)
		r = s->fmt->write_maps(s, err);
	if (!r)
		r = write_new_tables(s, p, err);
	if (!r)
		r = sf_flush(s->e.file, err);
	if (r)
		return r;
	n = list_tables(s, false, p);
	n += list_dir(s, s->dir_off, s->table_off, dir, p + n);
	if (s->dir2_off && s->table2_off)
		n += list_dir(s, s->dir2_off, s->table2_off, dir + dir_bytes, p + n);
	return sf_write_many(s->e.file, p, n, err);
}

/* Only once they are durable: after a failed flush they must be written again. */
static void forget_changes(struct sparse *s)
{
	for (size_t k = 0; k < s->nchanged; k++) {
		struct sparse_table *t = s->changed[k];

		t->lo = t->hi = 0;
		t->is_new = false;
	}
	s->nchanged = 0;
	s->dirty_bytes = 0;
	sparse_trim(s);
}

static int sparse_commit(struct ext *e, struct err *err)
{
	struct sparse *s = sp(e);
	int r;

	if (!s->dirty_bytes)
		return 0;
	ext_io_begin(e);
	r = write_changes(s, err);
	if (!r)
		r = sf_commit(e->file, err);
	ext_io_end(e);
	if (!r)
		forget_changes(s);
	return r;
}

/* All entries are durable.  A failure here loses nothing: the record stays behind, as after a crash. */
static void advance_sure(struct sparse *s)
{
	if (s->leaky)
		s->leaky = s->fmt->sweep(s, NULL) || sf_flush(s->e.file, NULL);
	if (s->leaky || s->sure == s->free || s->reusing)
		return;
	s->sure = s->free;
	if (s->fmt->write_sure)
		(void)s->fmt->write_sure(s, NULL);
}

static int sparse_flush(struct ext *e, struct err *err)
{
	struct sparse *s = sp(e);
	int r = 0;

	if (s->dirty_bytes) {
		ext_io_begin(e);
		r = write_changes(s, err);
		ext_io_end(e);
	}
	if (!r && s->dirty && s->fmt->write_header)
		r = s->fmt->write_header(s, err);
	if (!r)
		r = ext_flush_file(e, err);
	if (!r && s->dirty_bytes)
		forget_changes(s);
	if (!r && s->dirty)
		advance_sure(s);
	s->dirty = s->dirty && r;
	return r;
}

static int sparse_close(struct ext *e, struct err *err)
{
	struct sparse *s = sp(e);
	int r = e->write ? sparse_flush(e, err) : 0;    /* also what was written in place */

	if (!r && s->writing && !s->leaky && s->fmt->end_write) {
		r = s->fmt->end_write(s, err);
		if (!r)
			r = sf_flush(e->file, err);
	}
	sf_close(e->file);
	sparse_fini(s);
	return r;
}

static int sparse_unpack(struct ext *e, uint64_t sector, uint64_t place, void *grain,
			 struct err *err)
{
	if (!sp(e)->fmt->unpack)
		return err_set(err, ERR_CORRUPT, "%s: compressed grain", sp(e)->fmt->name);
	return sp(e)->fmt->unpack(e, sector, place, grain, err);
}

const struct ext_ops sparse_ops = {
	.find = sparse_find, .put = sparse_put, .zero = sparse_zero, .forget = sparse_forget,
	.unpack = sparse_unpack, 
	.flush = sparse_flush, .commit = sparse_commit, .check = sparse_check, .close = sparse_close,
};

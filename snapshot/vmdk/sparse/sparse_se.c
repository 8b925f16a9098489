/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * seSparse.  Its journal isn't known to anybody outside of VMware; ours stays empty, since the order of our writes
 * needs none.  A file that waits for its journal isn't opened.  Source: format/vmdk.md 5.
 */
#include <string.h>

#include "common/checked.h"
#include "common/crc.h"
#include "common/le.h"
#include "common/log.h"
#include "common/mem.h"
#include "snapshot/vmdk/sparse/sparse_se.h"

#define SE_MAGIC 0x00000000CAFEBABEull
#define SE_VOLATILE_MAGIC 0x00000000CAFECAFEull
#define SE_VERSION 0x0000000200000001ull
#define SE_ALIGN 2048u                  /* sectors: regions */
#define SE_GROW (1u << 20)               /* a file block */
#define SE_DIR_TAG 0x10000000u
#define SE_SLOT_MAX ((uint64_t)1 << 60)

#define SE_JOURNAL_MAGIC 0x00000000DEAFC0DEull  /* of ESXi 7.0.3; what follows it isn't known */
#define SE_UNKNOWN 0x200u               /* of ESXi 8.0 U3, which reads as that of 7.0.3, which has 0 */

struct se_region { le64 off, size; };   /* sectors */
struct se_const_hdr {
	le64 magic, version, capacity, grain, table_sectors, flags, unknown, reserved[3];
	struct se_region volatile_hdr, journal_hdr, journal, dir, tables, bitmap, back_map, grains;
	uint8_t pad[304];
};
_Static_assert(sizeof(struct se_const_hdr) == VMDK_SECTOR, "se_const_hdr");
struct se_volatile_hdr {
	le64 magic, free_table, next_txn, replay;
	uint8_t pad[480];
};
_Static_assert(sizeof(struct se_volatile_hdr) == VMDK_SECTOR, "se_volatile_hdr");

/* Lunette's allocation record, in the unused sector after the journal header.  See format/disks.md. */
#define SE_RECORD_SECTOR 4u
struct se_record {
	uint8_t magic[8];
	le32 version;                   /* 1 */
	le32 open;                      /* slots from `sure` on may have leaked */
	le64 sure, strict_from;         /* bytes of the file */
	uint8_t pad[476];
	le32 crc;
};
_Static_assert(sizeof(struct se_record) == VMDK_SECTOR, "se_record");
static const uint8_t record_magic[8] = { 'L', 'n', 't', 'S', 'E', 'R', '\n', 0x1a };

static uint64_t slot_bits(uint64_t slot)
{
	return (slot & 0xFFF) << 48 | slot >> 12;
}

static int get(const struct sparse *s, const uint8_t *e, enum ext_kind *kind, uint64_t *place,
	       struct err *err)
{
	static const enum ext_kind kinds[] = { EXT_ABSENT, EXT_ZERO, EXT_ZERO, EXT_DATA };
	uint64_t v = le64_at(e);

	if (v >> 60 > 3 || (v >> 60 == 0 && v))
		return err_set(err, ERR_CORRUPT, "%016llx", (unsigned long long)v);
	*kind = kinds[v >> 60];
	*place = 0;
	if (*kind != EXT_DATA)
		return 0;
	if (se_slot_of(v) > max_u64(s->place_limit, s->file_limit) / SE_GRAIN_BYTES)
		return err_set(err, ERR_CORRUPT, "slot %llu lies beyond the end",
			       (unsigned long long)se_slot_of(v));
	*place = se_slot_place(s, se_slot_of(v));
	return 0;
}

static void set(const struct sparse *s, uint8_t *e, uint64_t place)
{
	le64_put(e, 3ull << 60 | slot_bits((place - s->priv[SE_GRAINS_OFF]) / SE_GRAIN_BYTES));
}

/* What had data stays the owner of its slot, so that there are slots enough for all grains. */
static bool set_zero(const struct sparse *s, uint8_t *e)
{
	uint64_t v = le64_at(e);

	(void)s;
	le64_put(e, v >> 60 == 3 ? 1ull << 60 | (v & ~(15ull << 60)) : 2ull << 60);
	return true;
}

/* Slots that entries own, in a bitmap. */
static int find_owners(struct sparse *s, uint8_t *bits, struct err *err)
{
	for (uint64_t i = 0; i < s->tables_end; i++) {
		const uint8_t *raw;
		int r;

		if (!s->table_off[i])
			continue;
		r = sparse_table(s, i, &raw, err);
		if (r)
			return r;
		for (unsigned k = 0; k < SE_PER_TABLE; k++) {
			uint64_t v = le64_at(raw + k * 8), slot = se_slot_of(v);

			if ((v >> 60 == 1 || v >> 60 == 3) && slot < s->priv[SE_SLOTS])
				bits[slot / 8] |= (uint8_t)(1u << slot % 8);
		}
	}
	return 0;
}

static int put_record(struct sparse *s, bool open, struct err *err)
{
	struct se_record rec = { .version = le32_of(1), .open = le32_of(open), .sure = le64_of(s->sure) };

	if (!se_of(s)->has_room)
		return 0;
	s->strict_from = min_u64(s->strict_from, s->free);
	rec.strict_from = le64_of(s->strict_from);
	memcpy(rec.magic, record_magic, sizeof(rec.magic));
	rec.crc = le32_of(crc32c(0, &rec, offsetof(struct se_record, crc)));
	return sf_write(s->e.file, &rec, sizeof(rec), (uint64_t)SE_RECORD_SECTOR * VMDK_SECTOR, err);
}

static int write_sure(struct sparse *s, struct err *err)
{
	return put_record(s, true, err);
}

static int begin_write(struct sparse *s, struct err *err)
{
	return put_record(s, true, err) ?: sf_flush(s->e.file, err);
}

static int end_write(struct sparse *s, struct err *err)
{
	const int r = se_of(s)->padded_bytes > s->free ? sf_truncate(s->e.file, s->free, err) : 0;

	return r ? r : put_record(s, false, err);
}

/* All slots have been handed out; some may have been lost by power cuts. */
static int take_lost(struct sparse *s, uint64_t *place, struct err *err)
{
	uint8_t *bits = se_of(s)->owned;
	int r;

	if (!s->reusing) {
		s->sure = s->data_lo;
		r = begin_write(s, err);
		if (r)
			return r;
		s->reusing = true;
	}
	if (!bits) {
		bits = mem_calloc((size_t)s->priv[SE_SLOTS] / 8 + 1, 1);
		if (!bits)
			return err_set(err, ERR_NOMEM, "seSparse: free slots");
		se_of(s)->owned = bits;
		r = find_owners(s, bits, err);
		if (r)
			return r;
	}
	for (; s->priv[SE_HOLE_HAND] < s->priv[SE_SLOTS]; s->priv[SE_HOLE_HAND]++) {
		uint64_t slot = s->priv[SE_HOLE_HAND];

		if (!(bits[slot / 8] & 1u << slot % 8)) {
			s->priv[SE_HOLE_HAND]++;
			*place = se_slot_place(s, slot);
			return 0;
		}
	}
	return err_set(err, ERR_NO_SPACE, "seSparse: no slot is free");
}

static uint64_t table_number(const struct sparse *s, uint64_t grain)
{
	return (s->table_off[grain / SE_PER_TABLE] - s->priv[SE_TABLES_OFF]) / SE_TABLE_BYTES;
}

/* An entry without data names a slot.  Is that still its own?  ESX may have given it to another grain, of another
 * table or of this one. */
static int still_owns(struct sparse *s, uint64_t grain, const uint8_t *e, bool *yes, struct err *err)
{
	uint64_t slot = se_slot_of(le64_at(e));
	const uint8_t *raw = e - grain % SE_PER_TABLE * 8;

	*yes = false;
	if (slot >= s->priv[SE_SLOTS] || se_slot_place(s, slot) + SE_GRAIN_BYTES > s->settled)
		return 0;
	for (unsigned k = 0; k < SE_PER_TABLE; k++) {
		uint64_t v = le64_at(raw + k * 8);

		if ((v >> 60 == 1 || v >> 60 == 3) && se_slot_of(v) == slot && raw + k * 8 != e)
			return 0;
	}
	return se_maps_agree(&se_of(s)->maps, s->e.file, slot, table_number(s, grain), grain % SE_PER_TABLE, yes, err);
}

static int take(struct sparse *s, uint64_t grain, const uint8_t *e, uint64_t *place, struct err *err)
{
	uint64_t limit = se_slot_place(s, s->priv[SE_SLOTS]);
	bool own = false;
	int r = le64_at(e) >> 60 == 1 ? still_owns(s, grain, e, &own, err) : 0;

	if (own)
		*place = se_slot_place(s, se_slot_of(le64_at(e)));
	if (r || own)
		return r;
	r = s->free + SE_GRAIN_BYTES <= limit ?
	    sparse_take_at_end(s, SE_GRAIN_BYTES, limit, place, err) : take_lost(s, place, err);
	return r ? r : se_maps_note(&se_of(s)->maps, (*place - s->priv[SE_GRAINS_OFF]) / SE_GRAIN_BYTES,
				    table_number(s, grain), grain % SE_PER_TABLE, err);
}

static void untake(struct sparse *s)
{
	struct se_maps *m = &se_of(s)->maps;

	while (m->n && se_slot_place(s, m->new[m->n - 1].slot) >= s->free)
		m->n--;
}

static int write_maps(struct sparse *s, struct err *err)
{
	return se_maps_write(&se_of(s)->maps, s->e.file, err);
}

/* A new length costs a commit of the filesystem, so an open file grows by whole blocks. */
static int write_grains(struct sparse *s, struct snap_piece *p, unsigned n, struct err *err)
{
	const uint64_t bytes = min_u64(round_up(s->free, SE_GROW), s->place_limit);

	if (bytes > s->free && bytes > se_of(s)->padded_bytes) {
		const int r = sf_truncate(s->e.file, bytes, err);

		if (r)
			return r;
		se_of(s)->padded_bytes = bytes;
	}
	return se_maps_write_with(&se_of(s)->maps, s->e.file, p, n, err);
}

/* Numbers of tables that the directory has, in a bitmap. */
static int find_tables(struct sparse *s, struct err *err)
{
	uint8_t *bits = mem_calloc((size_t)s->ntables / 8 + 1, 1);

	if (!bits)
		return err_set(err, ERR_NOMEM, "seSparse: tables");
	for (uint64_t i = 0; i < s->tables_end; i++) {
		uint64_t t = s->table_off[i] ? (s->table_off[i] - s->priv[SE_TABLES_OFF]) / SE_TABLE_BYTES : 0;

		if (s->table_off[i])
			bits[t / 8] |= (uint8_t)(1u << t % 8);
	}
	se_of(s)->tables = bits;
	return 0;
}

/* The next one that nothing points to; a power cut may have lost some that were handed out. */
static int take_table(struct sparse *s, uint64_t *off, struct err *err)
{
	const uint8_t *bits = se_of(s)->tables;
	uint64_t t = s->priv[SE_FREE_TABLE];

	while (t < s->ntables && bits[t / 8] & 1u << t % 8)
		t++;
	if (t >= s->ntables)
		return err_set(err, ERR_CORRUPT, "seSparse: no grain table is left of %llu",
			       (unsigned long long)s->ntables);
	s->priv[SE_FREE_TABLE] = t + 1;
	*off = s->priv[SE_TABLES_OFF] + t * SE_TABLE_BYTES;
	return 0;
}

static void dir_set(const struct sparse *s, uint8_t *e, uint64_t off)
{
	le64_put(e, (uint64_t)SE_DIR_TAG << 32 |
		 (off - s->priv[SE_TABLES_OFF]) / (SE_TABLE_SECTORS * VMDK_SECTOR));
}

static int dir_get(const struct sparse *s, const uint8_t *e, uint64_t *off, struct err *err)
{
	uint64_t v = le64_at(e);

	*off = 0;
	if (!v)
		return 0;
	if (v >> 32 != SE_DIR_TAG || (uint32_t)v >= s->ntables)
		return err_set(err, ERR_CORRUPT, "%016llx, with %llu tables", (unsigned long long)v,
			       (unsigned long long)s->ntables);
	*off = s->priv[SE_TABLES_OFF] + (uint32_t)v * (uint64_t)SE_TABLE_SECTORS * VMDK_SECTOR;
	return 0;
}

static int write_header(struct sparse *s, struct err *err)
{
	struct se_volatile_hdr h;
	int r;

	memcpy(&h, se_of(s)->volatile_header, sizeof(h));
	if (le64_get(h.free_table) >= s->priv[SE_FREE_TABLE])
		return 0;
	h.free_table = le64_of(s->priv[SE_FREE_TABLE]);
	r = sf_write(s->e.file, &h, sizeof(h), VMDK_SECTOR, err);
	if (!r)
		memcpy(se_of(s)->volatile_header, &h, sizeof(h));
	return r;
}

static void fini(struct sparse *s)
{
	struct se *se = se_of(s);

	if (!se)
		return;
	se_maps_fini(&se->maps);
	mem_free(se->owned);
	mem_free(se->tables);
	mem_free(se);
}

static const struct sparse_fmt se = {
	.name = "seSparse", .entry_bytes = 8, .get = get, .set = set, .set_zero = set_zero,
	.take = take, .untake = untake, .take_table = take_table, .dir_set = dir_set, .dir_get = dir_get,
	.write_grains = write_grains, .write_maps = write_maps, .write_header = write_header, .fini = fini, .slots = true,
	.begin_write = begin_write, .write_sure = write_sure, .end_write = end_write, .sweep = se_sweep, .compare = se_compare,
};

/* ---- headers ---- */

static int check_region(const struct se_region *r, const char *name, uint64_t least, struct err *err)
{
	uint64_t off = le64_get(r->off), size = le64_get(r->size);

	if (off > VMDK_MAX_SECTORS * 2 || size > VMDK_MAX_SECTORS * 2 || size < least)
		return err_set(err, ERR_CORRUPT, "seSparse header: %s of %llu sectors at %llu, "
			       "expected at least %llu", name, (unsigned long long)size,
			       (unsigned long long)off, (unsigned long long)least);
	return 0;
}

static int check_header(const struct se_const_hdr *h, const struct se_volatile_hdr *v,
			const struct vmdk_extent *x, struct err *err)
{
	uint64_t tables = div_up(x->sectors, SE_PER_TABLE * SE_GRAIN);
	int r;

	if (le64_get(h->magic) != SE_MAGIC || le64_get(v->magic) != SE_VOLATILE_MAGIC)
		return err_set(err, ERR_BAD_MAGIC, "seSparse header: magic %016llx and %016llx",
			       (unsigned long long)le64_get(h->magic),
			       (unsigned long long)le64_get(v->magic));
	if (le64_get(h->version) != SE_VERSION || le64_get(h->grain) != SE_GRAIN ||
	    le64_get(h->table_sectors) != SE_TABLE_SECTORS || le64_get(h->flags) ||
	    (le64_get(h->unknown) && le64_get(h->unknown) != SE_UNKNOWN) ||
	    !sparse_is_zero(h->reserved, sizeof(h->reserved)) || le64_get(h->volatile_hdr.off) != 1)
		return err_set(err, ERR_UNSUPPORTED, "seSparse header: version %016llx, grain %llu, "
			       "table %llu, flags %llx, then %llx",
			       (unsigned long long)le64_get(h->version),
			       (unsigned long long)le64_get(h->grain),
			       (unsigned long long)le64_get(h->table_sectors),
			       (unsigned long long)le64_get(h->flags),
			       (unsigned long long)le64_get(h->unknown));
	if (le64_get(h->capacity) != x->sectors)
		return err_set(err, ERR_CORRUPT, "seSparse header: %llu sectors, the descriptor says "
			       "%llu", (unsigned long long)le64_get(h->capacity),
			       (unsigned long long)x->sectors);
	r = check_region(&h->dir, "grain directory", div_up(tables * 8, VMDK_SECTOR), err);
	if (!r)
		r = check_region(&h->tables, "grain tables", tables * SE_TABLE_SECTORS, err);
	return r ? r : check_region(&h->grains, "grains", 0, err);
}

/* What we write to lies behind each other, in front of the grains. */
static int check_maps(const struct se_const_hdr *h, uint64_t grains, struct err *err)
{
	int r = check_region(&h->bitmap, "free bitmap", div_up(div_up(grains, 8), VMDK_SECTOR), err);

	if (!r)
		r = check_region(&h->back_map, "back map", div_up(grains * 8, VMDK_SECTOR), err);
	if (!r && (le64_get(h->tables.off) + le64_get(h->tables.size) > le64_get(h->bitmap.off) ||
		   le64_get(h->bitmap.off) + le64_get(h->bitmap.size) > le64_get(h->back_map.off) ||
		   le64_get(h->back_map.off) + le64_get(h->back_map.size) > le64_get(h->grains.off)))
		r = err_set(err, ERR_CORRUPT, "seSparse header: grain tables at %llu, free bitmap at %llu, back "
			    "map at %llu and grains at %llu overlap", (unsigned long long)le64_get(h->tables.off),
			    (unsigned long long)le64_get(h->bitmap.off),
			    (unsigned long long)le64_get(h->back_map.off),
			    (unsigned long long)le64_get(h->grains.off));
	return r;
}

/* Finds out how far the maps can be compared with the tables. */
static int read_record(struct sparse *s, const struct se_const_hdr *h, const struct se_volatile_hdr *v, struct err *err)
{
	struct se *p = se_of(s);
	struct se_record rec;
	int r = sf_read_padded(s->e.file, &rec, sizeof(rec), (uint64_t)SE_RECORD_SECTOR * VMDK_SECTOR, err);

	memcpy(p->volatile_header, v, sizeof(*v));
	p->by_esxi = le64_get(v->next_txn) != 0;
	p->tables_used = le64_get(v->free_table);
	p->has_room = le64_get(h->journal_hdr.off) + le64_get(h->journal_hdr.size) <= SE_RECORD_SECTOR &&
		      le64_get(h->journal.off) > SE_RECORD_SECTOR && le64_get(h->dir.off) > SE_RECORD_SECTOR;
	s->free = s->data_lo + (s->file_limit > s->data_lo ? round_up(s->file_limit - s->data_lo, SE_GRAIN_BYTES) : 0);
	s->sure = s->free;
	s->strict_from = p->by_esxi ? s->data_lo : UINT64_MAX;
	if (!r && memcmp(rec.magic, record_magic, sizeof(rec.magic)) == 0 && le32_get(rec.version) == 1 &&
	    le32_get(rec.crc) == crc32c(0, &rec, offsetof(struct se_record, crc))) {
		s->leaky = le32_get(rec.open);
		s->sure = s->leaky ? max_u64(min_u64(le64_get(rec.sure), s->free), s->data_lo) : s->free;
		s->strict_from = le64_get(rec.strict_from);
	}
	if (!check_maps(h, s->priv[SE_SLOTS], NULL)) {
		p->maps.bitmap_off = le64_get(h->bitmap.off) * VMDK_SECTOR;
		p->maps.back_off = le64_get(h->back_map.off) * VMDK_SECTOR;
	}
	return s->salvage && copier_is_bad_data(r) ? 0 : r;
}

/* If the next slot is in use, the file may be truncated: new grains would then take the places of the lost ones. */
static int check_next_slot(struct sparse *s, struct err *err)
{
	const uint64_t slot = (s->file_limit - s->data_lo) / SE_GRAIN_BYTES;
	uint8_t bits = 0;
	uint64_t end;
	int r = slot < s->priv[SE_SLOTS] ? sf_read(s->e.file, &bits, 1, se_of(s)->maps.bitmap_off + slot / 8, err) : 0;

	return r || !(bits >> slot % 8) ? r : sparse_find_end(s, &end, err);
}

static int open_write(struct sparse *s, const struct se_const_hdr *h, struct err *err)
{
	int r = check_maps(h, s->priv[SE_SLOTS], err);

	if (!r && s->file_limit < s->data_lo)
		r = err_set(err, ERR_TRUNCATED, "seSparse: grains begin at %llu, the file has %llu bytes",
			    (unsigned long long)s->data_lo, (unsigned long long)s->file_limit);
	if (!r)
		r = check_next_slot(s, err);
	if (!r)
		r = find_tables(s, err);
	s->file_limit = max_u64(s->file_limit, s->free);
	return r;
}

static struct se_region region(uint64_t *at, uint64_t sectors)
{
	struct se_region r = { le64_of(*at), le64_of(round_up(sectors, SE_ALIGN)) };

	*at += round_up(sectors, SE_ALIGN);
	return r;
}

static void header_init(struct se_const_hdr *h, struct se_volatile_hdr *v, uint64_t sectors)
{
	uint64_t tables = div_up(sectors, SE_PER_TABLE * SE_GRAIN), at = SE_ALIGN;
	uint64_t grains = div_up(sectors, SE_GRAIN);

	memset(h, 0, sizeof(*h));
	h->magic = le64_of(SE_MAGIC);
	h->version = le64_of(SE_VERSION);
	h->capacity = le64_of(sectors);
	h->grain = le64_of(SE_GRAIN);
	h->table_sectors = le64_of(SE_TABLE_SECTORS);
	h->volatile_hdr = (struct se_region){ le64_of(1), le64_of(1) };
	h->journal_hdr = (struct se_region){ le64_of(2), le64_of(2) };
	h->journal = region(&at, SE_ALIGN);
	h->dir = region(&at, div_up(tables * 8, VMDK_SECTOR));
	h->tables = region(&at, tables * SE_TABLE_SECTORS);
	h->bitmap = region(&at, div_up(div_up(grains, 8), VMDK_SECTOR));
	h->back_map = region(&at, div_up(grains * 8, VMDK_SECTOR));
	h->grains = (struct se_region){ le64_of(at), le64_of(grains * SE_GRAIN) };
	*v = (struct se_volatile_hdr){ .magic = le64_of(SE_VOLATILE_MAGIC) };
}

static int read_headers(struct snap_file *file, struct se_const_hdr *h, struct se_volatile_hdr *v, struct err *err)
{
	struct { struct se_const_hdr c; struct se_volatile_hdr v; } both;
	const int r = sf_read(file, &both, sizeof(both), 0, err);

	_Static_assert(sizeof(both.c) == VMDK_SECTOR, "the volatile header is the second sector");
	if (r)
		return r;
	*h = both.c;
	*v = both.v;
	return 0;
}

int ext_se_open(struct snap_file *file, const struct vmdk_extent *x, unsigned flags, struct ext **e,
		struct err *err)
{
	const bool write = flags & EXT_WRITE, unclean = flags & (EXT_UNCLEAN | EXT_SALVAGE);
	struct se_const_hdr h = { .pad = { 0 } };
	struct se_volatile_hdr v = { .pad = { 0 } };
	struct sparse *s;
	bool assumed;
	int r = read_headers(file, &h, &v, err);

	if (!r)
		r = check_header(&h, &v, x, err);
	assumed = flags & EXT_SALVAGE && copier_is_bad_data(r) &&
		  (le64_get(h.magic) != SE_MAGIC || le64_get(v.magic) != SE_VOLATILE_MAGIC);
	if (assumed) {
		header_init(&h, &v, x->sectors);
		r = 0;
	}
	if (r)
		return r;
	if (le64_get(v.replay) && (write || !unclean))
		return err_set(err, ERR_UNSUPPORTED, "the seSparse journal has to be replayed: the VM is running on ESXi, or its host "
			       "crashed. Power the VM off cleanly there, or accept the loss of its newest writes with "
			       "'vdisk convert --allow-unclean' or 'vdisk check --repair --allow-unclean'");
	if (le64_get(v.replay))
		log_warn("vmdk", "%s: ignoring the seSparse journal; the newest writes may be missing", x->file);
	s = mem_zalloc(sizeof(*s));
	if (!s)
		return err_set(err, ERR_NOMEM, "extent");
	s->e = (struct ext){ .ops = &sparse_ops, .file = file, .sectors = x->sectors,
			     .grain = SE_GRAIN, .write = write, .unclean = le64_get(v.replay) != 0 };
	s->fmt = &se;
	s->per_table = SE_PER_TABLE;
	s->ntables = div_up(x->sectors, SE_PER_TABLE * SE_GRAIN);
	s->dir_off = le64_get(h.dir.off) * VMDK_SECTOR;
	s->priv[SE_TABLES_OFF] = le64_get(h.tables.off) * VMDK_SECTOR;
	s->priv[SE_GRAINS_OFF] = s->data_lo = le64_get(h.grains.off) * VMDK_SECTOR;
	s->priv[SE_SLOTS] = div_up(x->sectors, SE_GRAIN);
	s->place_limit = se_slot_place(s, s->priv[SE_SLOTS]);
	s->salvage = flags & EXT_SALVAGE;
	s->assumed = assumed;
	s->priv_ptr = mem_zalloc(sizeof(struct se));
	r = s->priv_ptr ? sparse_init(s, err) : err_set(err, ERR_NOMEM, "extent");
	if (!r)
		r = read_record(s, &h, &v, err);
	if (!r && write)
		r = open_write(s, &h, err);
	if (r) {
		sparse_fini(s);
		return r;
	}
	*e = &s->e;
	return 0;
}

int ext_se_make(struct snap_file *file, uint64_t sectors, struct err *err)
{
	struct { struct se_const_hdr c; struct se_volatile_hdr v; le64 journal[64]; } h;
	int r;

	if (!sectors || sectors > VMDK_MAX_SECTORS)
		return err_set(err, ERR_TOO_BIG, "a seSparse extent can't hold %llu sectors",
			       (unsigned long long)sectors);
	memset(&h, 0, sizeof(h));
	header_init(&h.c, &h.v, sectors);
	h.journal[0] = le64_of(SE_JOURNAL_MAGIC);
	r = sf_truncate(file, le64_get(h.c.grains.off) * VMDK_SECTOR, err);
	return r ? r : sf_write(file, &h, sizeof(h), 0, err);
}

int ext_se_discard_journal(struct snap_file *file, struct err *err)
{
	const le64 clean = le64_of(0);
	const int r = sf_write(file, &clean, sizeof(clean), VMDK_SECTOR + offsetof(struct se_volatile_hdr, replay), err);

	return r ? r : sf_flush(file, err);
}

int ext_se_capacity(struct snap_file *file, uint64_t *sectors, struct err *err)
{
	struct se_const_hdr h;
	int r = sf_read(file, &h, sizeof(h), 0, err);

	if (r)
		return r;
	*sectors = le64_get(h.capacity);
	return le64_get(h.magic) != SE_MAGIC ? err_set(err, ERR_BAD_MAGIC, "no seSparse header") : 0;
}

/* Do the regions follow each other within the file? */
static bool is_in_order(const struct se_const_hdr *h, uint64_t file_sectors)
{
	const struct se_region *const regions[] = { &h->volatile_hdr, &h->journal_hdr, &h->journal, &h->dir, &h->tables, &h->bitmap, &h->back_map };
	uint64_t end = 1;

	for (size_t i = 0; i < ARRAY_LEN(regions); i++) {
		if (le64_get(regions[i]->off) < end || le64_get(regions[i]->off) > file_sectors || le64_get(regions[i]->size) > file_sectors)
			return false;
		end = le64_get(regions[i]->off) + le64_get(regions[i]->size);
	}
	return end <= le64_get(h->grains.off) && le64_get(h->grains.off) <= file_sectors;
}

static struct snap_span unused_part(const struct se_region *region, uint64_t used_bytes)
{
	const uint64_t off = le64_get(region->off) * VMDK_SECTOR, size = le64_get(region->size) * VMDK_SECTOR;

	return (struct snap_span){ off + min_u64(round_up(used_bytes, SE_GRAIN_BYTES), size), off + size };
}

int snap_sesparse_gaps(snap_reader *read, void *ctx, uint64_t file_bytes, struct snap_span gaps[2], struct err *err)
{
	const uint64_t max_dir_bytes = 64u << 20;
	MEM_AUTO uint8_t *dir = NULL;
	struct se_volatile_hdr v;
	struct se_const_hdr h;
	uint64_t dir_bytes, tables;
	int r = file_bytes < sizeof(h) ? 0 : read(ctx, &h, sizeof(h), 0, err);

	gaps[0] = gaps[1] = (struct snap_span){ 0, 0 };
	if (r || file_bytes < sizeof(h) || le64_get(h.magic) != SE_MAGIC || le64_get(h.version) != SE_VERSION || le64_get(h.grain) != SE_GRAIN ||
	    le64_get(h.table_sectors) != SE_TABLE_SECTORS || !is_in_order(&h, file_bytes / VMDK_SECTOR))
		return r;
	dir_bytes = le64_get(h.dir.size) * VMDK_SECTOR;
	if (!dir_bytes || dir_bytes > max_dir_bytes || !(dir = mem_alloc((size_t)dir_bytes)))
		return 0;
	r = read(ctx, &v, sizeof(v), le64_get(h.volatile_hdr.off) * VMDK_SECTOR, err) ?: read(ctx, dir, (size_t)dir_bytes, le64_get(h.dir.off) * VMDK_SECTOR, err);
	if (r || le64_get(v.magic) != SE_VOLATILE_MAGIC || le64_get(v.replay))
		return r;
	tables = min_u64(le64_get(v.free_table), UINT32_MAX);
	for (uint64_t at = 0; at < dir_bytes; at += 8)
		if (le64_at(dir + at))
			tables = max_u64(tables, (le64_at(dir + at) & UINT32_MAX) + 1);
	gaps[0] = unused_part(&h.tables, tables * SE_TABLE_BYTES);
	gaps[1] = unused_part(&h.back_map, div_up(file_bytes - le64_get(h.grains.off) * VMDK_SECTOR, SE_GRAIN_BYTES) * 8);
	return 0;
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Sparse extents: a directory of tables of grains.  COWD, seSparse and KDMV are this, and differ in how an
 * entry is written, where a table goes and what the header keeps: struct sparse_fmt.
 *
 * Tables are changed in memory and written by commit() and flush(), in the order that a power cut at any write
 * leaves what was there at the last flush or later, never something else:
 *
 *	grains (at once), new tables  |  flush  |  other tables, directory entries  |  header  |  flush
 *
 * After that the file records how far all places have their entries (`sure`), so that a check can tell a lost entry from
 * a place that a crash has leaked.  commit() ends in front of the header, which may lag behind in a file that is open.
 *
 * A grain is never given to another place while the file is open, so that who located data can read it
 * without a lock.
 */
#ifndef LUNETTE_SNAPSHOT_SPARSE_H
#define LUNETTE_SNAPSHOT_SPARSE_H

#include "snapshot/vmdk/ext.h"
#include "snapshot/vmdk/run_cache.h"
#include "snapshot/vmdk/sparse/sparse_cache.h"

#define SPARSE_DIRTY_MAX ((uint64_t)32 << 20)   /* bytes of changed tables; then they are written */
/* The same with ext.sequential. */
#define SPARSE_DIRTY_SEQUENTIAL ((uint64_t)4 << 20)

#define SPARSE_MAP_PIECES 2u
#define SPARSE_ALIGN 8u                         /* sectors: what devices write as a whole */

struct sparse;
struct sparse_scan;
struct sparse_fmt {
	const char *name;
	unsigned entry_bytes;           /* of tables and directory */
	bool slots;                     /* grains lie at multiples of their size from data_lo, and tables in front of it */
	/* Entry @e of a table: kind, and place of its data.  What it says is checked by the caller. */
	int (*get)(const struct sparse *s, const uint8_t *e, enum ext_kind *kind, uint64_t *place,
		   struct err *err);
	/* @place of a grain to its entry. */
	void (*set)(const struct sparse *s, uint8_t *e, uint64_t place);
	/* Reads as zeroes.  False: there is no such entry. */
	bool (*set_zero)(const struct sparse *s, uint8_t *e);
	/* A place to write @grain to, whose entry is @e; advances s->free unless it reuses.  -ENOSPC. */
	int (*take)(struct sparse *s, uint64_t grain, const uint8_t *e, uint64_t *place, struct err *err);
	/* The places from s->free on were taken, but stay unused.  May be NULL. */
	void (*untake)(struct sparse *s);
	/* A place for a new table. */
	int (*take_table)(struct sparse *s, uint64_t *off, struct err *err);
	/* Directory entry of a table at @off, and the other way round. */
	void (*dir_set)(const struct sparse *s, uint8_t *e, uint64_t off);
	int (*dir_get)(const struct sparse *s, const uint8_t *e, uint64_t *off, struct err *err);
	/* Header before the first change, what else knows places before the tables are written, header with every
	 * flush after changes, and when all is well at the end.  Any may be NULL. */
	int (*begin_write)(struct sparse *s, struct err *err);
	int (*write_maps)(struct sparse *s, struct err *err);
	int (*write_header)(struct sparse *s, struct err *err);
	int (*end_write)(struct sparse *s, struct err *err);
	/* sf_write_many() of grains, with whatever makes their commit cheaper.  @p has room for SPARSE_MAP_PIECES more.
	 * May be NULL. */
	int (*write_grains)(struct sparse *s, struct snap_piece *p, unsigned n, struct err *err);
	/* Record s->sure, after a flush.  May be NULL. */
	int (*write_sure)(struct sparse *s, struct err *err);
	/* All tables are written: clean up the places from s->sure on that no entry names. */
	int (*sweep)(struct sparse *s, struct err *err);
	/* Compare the tables with the format's redundant metadata. */
	int (*compare)(struct sparse_scan *k, struct err *err);
	int (*unpack)(struct ext *e, uint64_t sector, uint64_t place, void *grain, struct err *err);
	void (*fini)(struct sparse *s);
};

struct sparse {
	struct ext e;
	const struct sparse_fmt *fmt;
	uint32_t per_table;             /* entries */
	uint64_t ntables;
	uint64_t tables_end;            /* from there on the directory has none */
	uint64_t dir_off;               /* bytes of the file */
	uint64_t dir2_off;              /* KDMV: redundant directory; 0: none */
	uint64_t *table_off;            /* bytes of the file; 0: none */
	uint64_t *table2_off;           /* redundant ones; NULL: none */
	struct sparse_cache cache;      /* expanded tables */
	struct run_owner compact;
	uint64_t ahead_from;            /* the table after the last that was read */
	unsigned ahead;                 /* how many were read in order before it */
	uint64_t data_lo;               /* grains lie in [data_lo, free) */
	uint64_t free;                  /* bytes of the file: next to hand out */
	uint64_t settled;               /* what was handed out in front of it has its entry */
	uint64_t file_limit;            /* no grain or table may end beyond */
	uint64_t place_limit;           /* an entry beyond it is invalid, and not a sign of a truncated file */
	uint64_t sure;                  /* every place handed out in front of it has a durable entry, or was swept */
	uint64_t strict_from;           /* in front of it, a writer that does not sweep may have leaked places */
	uint8_t *lost_tables;           /* salvage: a bit for each invalid directory entry; NULL */
	uint64_t dirty_bytes;
	struct sparse_table **changed;  /* tables that are to be written */
	size_t nchanged, changed_cap;
	bool writing;                   /* begin_write() has been done */
	bool dirty;                     /* something since the last flush */
	bool leaky;                     /* after a crash or a failed write, until sweep() */
	bool reusing;                   /* leaked places are handed out again, so `sure` stays at data_lo */
	bool salvage;
	bool assumed;                   /* salvage: the header is lost, and the usual layout is assumed */
	struct sparse_restored { uint64_t grain, place; } *restored;    /* salvage: lost entries; sorted once applied */
	size_t nrestored, napplied;
	uint64_t priv[8];               /* the format's */
	void *priv_ptr;
};

extern const struct ext_ops sparse_ops;

int sparse_check(struct ext *e, const struct ext_check *c, struct err *err);
/* Table @i expanded, valid until another is loaded unless it is changed; *out NULL: there is none. */
int sparse_load(struct sparse *s, uint64_t i, struct sparse_table **out, struct err *err);
/* Compacts the unchanged tables that exceed the limits. */
void sparse_trim(struct sparse *s);
/* A table in either form.  run_list_release(&view.runs), also after a failure. */
struct sparse_view {
	const uint8_t *raw;
	struct run_list *runs;
};
/* The directory must have table @i. */
int sparse_view_open(struct sparse *s, uint64_t i, struct sparse_view *view, struct err *err);
/* The run from @entry on.  It may be cut after @max entries, which the table must have. */
struct run_span sparse_view_at(const struct sparse *s, const struct sparse_view *view, uint32_t entry, uint32_t max);
/* The entries of table @i, valid until another table is loaded; *raw NULL: there is none. */
int sparse_table(struct sparse *s, uint64_t i, const uint8_t **raw, struct err *err);
/* Salvage: notes an entry that is lost.  It appears in the tables after sparse_restore_apply(). */
int sparse_restore_add(struct sparse *s, uint64_t grain, uint64_t place, struct err *err);
void sparse_restore_apply(struct sparse *s);
/* Puts those entries into @table, which has just been read. */
void sparse_restore_table(struct sparse *s, struct sparse_table *table);
/* A table that is being read without the disk's mutex. */
struct sparse_fetch {
	struct sparse *s;
	uint64_t table, off;
	uint32_t loads;
	struct run_list *runs;
};
/* False: @e, of any type, need not read a table for @sector. */
bool sparse_fetch_begin(struct ext *e, uint64_t sector, struct sparse_fetch *fetch);
/* Needs no mutex.  A failure leaves the table for the lookup to read. */
void sparse_fetch_read(struct sparse_fetch *fetch);
/* Caches the table, unless it may have been loaded in between, and changed. */
void sparse_fetch_end(struct sparse_fetch *fetch);
/* For a file without a directory (dir_off 0), which is only read. */
int sparse_set_in_memory(struct sparse *s, uint64_t grain, uint64_t place, struct err *err);
/* Whether grains from @sector on can become zeroes without new space.  Shortens *@n to the sectors for which that holds. */
bool sparse_zero_is_free(struct ext *e, uint64_t sector, bool has_parent, uint64_t *n);
bool sparse_is_zero(const void *p, size_t n);
/* Fills what follows from e.sectors, e.grain, per_table, dir_off and fmt; reads the directory. */
int sparse_init(struct sparse *s, struct err *err);
void sparse_fini(struct sparse *s);             /* frees @s, too */
/* Highest end of any table or grain that is pointed to. */
int sparse_find_end(struct sparse *s, uint64_t *end, struct err *err);
/* Next grain at s->free; @limit: the format's last byte. */
int sparse_take_at_end(struct sparse *s, uint64_t bytes, uint64_t limit, uint64_t *place,
		       struct err *err);
static inline uint64_t sparse_grain_bytes(const struct sparse *s)
{
	return (uint64_t)s->e.grain * VMDK_SECTOR;
}
static inline size_t sparse_table_bytes(const struct sparse *s)
{
	return (size_t)s->per_table * s->fmt->entry_bytes;
}

#endif

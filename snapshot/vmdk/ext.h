/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * An extent: one file of a link, whatever its format.  Sectors count from the extent's beginning.
 *
 * Nothing here locks: who calls find(), put(), zero() and flush() holds the disk's mutex; data that
 * find() has located is read and written without it.
 */
#ifndef LUNETTE_SNAPSHOT_EXT_H
#define LUNETTE_SNAPSHOT_EXT_H

#include <pthread.h>

#include "snapshot/vmdk/damage.h"
#include "snapshot/vmdk/desc.h"
#include "snapshot/store/store.h"

enum ext_kind {
	EXT_ABSENT,                     /* ask the parent */
	EXT_ZERO,
	EXT_DATA,                       /* in the file at `place`, as it is */
	EXT_PACKED,                     /* only unpack() reads it; `place` names it */
};
struct ext_run {
	enum ext_kind kind;
	uint64_t n;                     /* sectors */
	uint64_t place;                 /* bytes of the file; DATA: contiguous for all of n */
};

/* Sectors [sector, sector+n), and their data; NULL: zeroes. */
struct ext_piece { uint64_t sector, n; const uint8_t *data; };

struct ext;
struct ext_ops {
	/* What is at @sector, and how far, at most @max. */
	int (*find)(struct ext *e, uint64_t sector, uint64_t max, struct ext_run *run,
		    struct err *err);
	/* Whole grains at @n places that don't overlap; the last grain may reach beyond the end.  NULL: it has no grains. */
	int (*put)(struct ext *e, const struct ext_piece *p, unsigned n, struct err *err);
	/* The same with zeroes: nothing of a parent shows through.  -EOPNOTSUPP: not without data. */
	int (*zero)(struct ext *e, uint64_t sector, uint64_t n, struct err *err);
	/* Whole grains read as absent.  NULL: can't. */
	int (*forget)(struct ext *e, uint64_t sector, uint64_t n, struct err *err);
	/* Sectors of the one grain at @place that begins at @sector. */
	int (*unpack)(struct ext *e, uint64_t sector, uint64_t place, void *grain, struct err *err);
	/* Everything so far durable, data before what points to it. */
	int (*flush)(struct ext *e, struct err *err);
	/* Everything so far survives this process; a power cut may lose some, but leaves no pointer to what it has lost.
	 * NULL: flush(). */
	int (*commit)(struct ext *e, struct err *err);
	/* Compare all metadata, and add what is damaged to c->list.  NULL: there is none. */
	int (*check)(struct ext *e, const struct ext_check *c, struct err *err);
	/* Flushes when written to.  Frees @e and closes the file in any case. */
	int (*close)(struct ext *e, struct err *err);
};

struct ext {
	bool unclean;                   /* its journal is pending */
	const struct ext_ops *ops;
	struct snap_file *file;
	uint64_t sectors;
	uint64_t file_bytes;            /* of a flat one, when it was opened */
	uint32_t grain;                 /* sectors */
	bool flat;
	bool write;
	bool sequential;                /* SNAP_OPEN_SEQUENTIAL */
	/* Of a guest's disk: its mutex, which the operations that change it release during I/O.  The caller keeps other
	 * changes out. */
	pthread_mutex_t *yield;
	char *path;
};

static inline void ext_io_begin(struct ext *e)
{
	if (e->yield)
		pthread_mutex_unlock(e->yield);
}

static inline void ext_io_end(struct ext *e)
{
	if (e->yield)
		pthread_mutex_lock(e->yield);
}

static inline int ext_flush_file(struct ext *e, struct err *err)
{
	int r;

	ext_io_begin(e);
	r = sf_flush(e->file, err);
	ext_io_end(e);
	return r;
}

enum ext_flags {
	EXT_WRITE = 1u << 0,
	EXT_UNCLEAN = 1u << 1,          /* read seSparse although its journal is pending */
	EXT_SALVAGE = 1u << 2,          /* open what is damaged; check() then reports it */
};
/* Open the file of an extent.  @file is taken over on success only. */
int ext_flat_open(struct snap_file *file, const struct vmdk_extent *x, unsigned flags, struct ext **e,
		  struct err *err);
int ext_zero_open(const struct vmdk_extent *x, struct ext **e, struct err *err);
int ext_cowd_open(struct snap_file *file, const struct vmdk_extent *x, unsigned flags, struct ext **e,
		  struct err *err);
int ext_se_open(struct snap_file *file, const struct vmdk_extent *x, unsigned flags, struct ext **e,
		struct err *err);
/* Also streamOptimized ones, to read. */
int ext_kdmv_open(struct snap_file *file, const struct vmdk_extent *x, unsigned flags, struct ext **e,
		  struct err *err);

/* The disk capacity recorded in the header of a delta file. */
int ext_cowd_capacity(struct snap_file *file, uint64_t *sectors, struct err *err);
/* Clears the flag of a pending journal.  Durable on return. */
int ext_se_discard_journal(struct snap_file *file, struct err *err);
int ext_se_capacity(struct snap_file *file, uint64_t *sectors, struct err *err);

/* Write an empty one to an empty file.  Not flushed. */
int ext_cowd_make(struct snap_file *file, uint64_t sectors, struct err *err);
int ext_se_make(struct snap_file *file, uint64_t sectors, struct err *err);
/* @desc: text to embed; NULL: none. */
int ext_kdmv_make(struct snap_file *file, uint64_t sectors, const char *desc, struct err *err);

/* The embedded descriptor of a KDMV file; mem_free(*text).  -ENOENT: it has none; -EUCLEAN (BAD_MAGIC):
 * it isn't one. */
int kdmv_read_desc(struct snap_file *file, char **text, size_t *len, struct err *err);
/* Put another one in its place. */
int kdmv_write_desc(struct snap_file *file, const char *text, size_t len, struct err *err);

#endif

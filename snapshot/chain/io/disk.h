/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Links and chains in memory.
 *
 * Locks: `swap` is held for reading by every request and for writing while links come and go; `mtx` inside
 * it protects tables and the map; contents are read, and written where they have a place, without it.
 * `commit_mtx` lies between the two, and admits one thread at a time to change or commit the top link's allocation.
 * `flush_mtx` is taken before all of them.
 */
#ifndef LUNETTE_SNAPSHOT_DISK_H
#define LUNETTE_SNAPSHOT_DISK_H

#include <pthread.h>
#include <stdatomic.h>

#include "snapshot/vmdk/desc.h"
#include "snapshot/vmdk/ext.h"
#include "snapshot/vmdk/run_cache.h"

struct ctk;

struct link {
	struct snap_store *store;
	char *path;
	struct vmdk_desc desc;
	bool embedded;                  /* the descriptor lies in the extent */
	bool write;
	bool look;                      /* LINK_LOOK */
	bool unclean;                   /* LINK_UNCLEAN */
	bool salvage;                   /* LINK_SALVAGE */
	bool renewed;                   /* it has a new content id since it was opened */
	struct ext **ext;
	uint64_t *start;                /* first sector of each, and the end */
	size_t n;
	struct ctk *ctk;                /* NULL: changes aren't tracked */
	uint32_t salt;                  /* without ctk, if has_salt: ctk_salt() */
	bool has_salt;
	uint64_t visible;               /* sectors, if a delta disk above is smaller; else 0 */
	struct damage_list damage;      /* salvage: all that was found; protected by the disk's turn_mtx */
	struct damage_list skipped;     /* salvage: the ranges that link_find() must not look up */
};

enum link_flags {
	LINK_WRITE = 1u << 0, LINK_NO_EXTENTS = 1u << 1,
	LINK_LOOK = 1u << 2,            /* only to see what is where, also while others write to it */
	LINK_UNCLEAN = 1u << 3,         /* SNAP_OPEN_UNCLEAN */
	LINK_SALVAGE = 1u << 4,         /* SNAP_OPEN_SALVAGE */
};
int link_open(struct snap_store *s, const char *path, unsigned flags, struct link **l,
	      struct err *err);
/* Fail if the disk has I/O filters or other metadata that a write would leave stale. */
int link_check_writable(const struct link *l, struct err *err);
/* -EBUSY if a reader or writer has the data of the link at @path open; -EROFS, -EACCES.  Writes nothing. */
int link_check_unused(struct snap_store *s, const char *path, struct err *err);
int link_close(struct link *l, struct err *err);
/* Only its files, also on failure: it has no extents any more. */
int link_shut(struct link *l, struct err *err);
int link_flush(struct link *l, struct err *err);
/* As snap_disk_commit(). */
int link_commit(struct link *l, struct err *err);
/* The extent that has @sector. */
struct ext *link_ext(const struct link *l, uint64_t sector, uint64_t *start);
int link_find(struct link *l, uint64_t sector, uint64_t max, struct ext_run *run, struct err *err);
bool link_is_flat(const struct link *l);
bool link_is_buffered(const struct link *l);    /* it is a file of this host, as in another datastore's mount */
/* Smallest unit that an extent begins, ends and is mapped in, in sectors: a power of two. */
uint32_t link_unit(const struct link *l);
/* Put the changed descriptor in the place of the old one; durable. */
int link_write_desc(struct link *l, struct err *err);
/* Contents are about to change: a new content id, once. */
int link_renew(struct link *l, struct err *err);
/* The descriptor of @path only.  vmdk_desc_fini(). */
int desc_load(struct snap_store *s, const char *path, struct vmdk_desc *d, bool *embedded,
	      struct err *err);
/* Replace the text of the descriptor at @path; durable. */
int desc_store(struct snap_store *s, const char *path, const struct vmdk_desc *d, bool embedded,
	       struct err *err);

/* ---- which link has what ---- */

#define MAP_REGION 4096u                /* sectors that are looked up together */
#define MAP_BYTES_SEQUENTIAL ((uint64_t)1 << 20)

struct map {
	uint32_t unit;                  /* sectors of an entry, which is kind:2 link:8 place in sectors:54 */
	struct run_owner regions;
};

struct hit {
	enum ext_kind kind;             /* ABSENT: nowhere */
	unsigned link;
	uint64_t n;                     /* sectors */
	uint64_t place;                 /* bytes */
};

struct snap_disk {
	bool returns_read_errors;       /* SNAP_OPEN_READ_ERRORS, or a salvage before its last pass */
	struct snap_store *store;
	struct link *link[SNAP_MAX_LINKS];      /* base first */
	unsigned n;
	struct link *prepared;          /* the child of snap_live_prepare(), until it is pushed or forgotten */
	_Atomic uint64_t sectors;       /* changed with swap */
	bool write, alone;
	bool quiet;                     /* what is written is a copy: no new content id, no marks */
	bool sequential;                /* SNAP_OPEN_SEQUENTIAL */
	bool view;                      /* of links that are another disk's, as is mtx */
	bool uncached;                  /* a view whose top is being written, so that no map of it stays right */
	pthread_rwlock_t swap;
	pthread_mutex_t *mtx, mtx_own;
	struct snap_job *job;           /* protected by swap */
	int broken;                     /* protected by swap: why nothing works any more; -ENOTCONN: a link is shut */
	_Atomic unsigned epoch;         /* changed with swap: snap_disk_epoch() */
	_Atomic uint64_t changes;       /* of what says where data is */
	_Atomic uint64_t committed;     /* so many of them are on disk */
	_Atomic uint64_t cached;        /* completed changes that only a flush makes durable */
	_Atomic uint64_t flushed;       /* so many of them have had one */
	const struct snap_watch *watch; /* protected by swap */
	_Atomic bool loose;             /* a place was asked for in a file that isn't kept */
	pthread_mutex_t commit_mtx, flush_mtx, keep_mtx;
	const struct snap_piece *claim; /* protected by mtx: the ranges that are being allocated */
	unsigned nclaims;
	pthread_mutex_t turn_mtx;       /* protects begun and ended, taken last */
	pthread_cond_t turn;
	uint64_t begun, ended;          /* requests that change contents */
	_Atomic uint64_t lookups;       /* in tables of links */
	struct map map;
	pthread_mutex_t packed_mtx;     /* protects the last unpacked grain */
	uint8_t *packed;
	struct ext *packed_ext;
	uint64_t packed_sector;
};

static inline struct link *disk_top(const struct snap_disk *d)
{
	return d->link[d->n - 1];
}

#define KEY_UNCLEAN_PARENT "ddb.lunette.uncleanParent"
bool link_is_unclean(const struct link *l);
#define SNAP_OPEN_PART 0x100u           /* also one that isn't whole: fold_spoil() */
#define SNAP_OPEN_LOOK 0x200u           /* LINK_LOOK */
/* To read the link at @path and those below it, @n together, by themselves: where they have nothing there are zeroes. */
int disk_open_upper(struct snap_store *s, const char *path, unsigned n, struct snap_disk **d, struct err *err);

/* Is link @i where a linked clone begins, another disk than what is below it?  See is_clone(). */
bool disk_is_clone(const struct snap_disk *d, unsigned i);

/* As map_find(), if that needs no table to be read; else false. */
bool map_peek(struct snap_disk *d, uint64_t sector, uint64_t max, struct hit *hit);
void map_init(struct snap_disk *d);             /* for the links that it has now; forgets all */
void map_fini(struct snap_disk *d);
/* Under mtx. */
int map_find(struct snap_disk *d, uint64_t sector, uint64_t max, struct hit *hit, struct err *err);
/* The same for who goes through all of a disk: makes no map of what nobody reads, and finds long gaps at once. */
int map_walk(struct snap_disk *d, uint64_t sector, uint64_t max, struct hit *hit, struct err *err);
/* The top link has changed there, or may have. */
void map_update(struct snap_disk *d, uint64_t sector, uint64_t n);

/* -errno: nothing works any more; swap is held. */
int disk_check_broken(const struct snap_disk *d, struct err *err);
/* Take swap for reading, in any case: links stay until it is given back.  -errno: the disk is broken. */
int disk_enter(struct snap_disk *d, struct err *err);
int disk_check_range(const struct snap_disk *d, uint64_t off, uint64_t len, struct err *err);
/* Sectors, of any length; under swap. */
int disk_read(struct snap_disk *d, void *buf, uint64_t sector, uint64_t n, struct err *err);
int disk_write(struct snap_disk *d, const void *buf, uint64_t sector, uint64_t n, struct err *err);
int disk_zero(struct snap_disk *d, uint64_t sector, uint64_t n, struct err *err);
/* Of a disk in use: loads the tables for the start of each range, in the links from @first_link on.  Under swap. */
void disk_load_tables(struct snap_disk *d, unsigned first_link, const struct snap_piece *p, unsigned n);
/* snap_disk_map() under swap. */
int disk_map(struct snap_disk *d, uint64_t off, uint64_t len, struct snap_run *run, struct err *err);
/* The value of a descriptor key in the highest link that has it, or NULL. */
const char *disk_desc_get(const struct snap_disk *d, const char *key);
/* Lock and unlock mtx around an operation that changes an extent of the top link.  Under commit_mtx. */
void disk_lock_top(struct snap_disk *d);
void disk_unlock_top(struct snap_disk *d);
/* Under commit_mtx. */
int disk_commit(struct snap_disk *d, struct err *err);
/* Writes ranges that do not overlap, and allocates what they need.  Under commit_mtx; it marks nothing in CBT. */
int disk_allocate(struct snap_disk *d, const struct snap_piece *p, unsigned n, bool commit, struct err *err);
/* Whether disk_allocate() is working on a grain or block of these sectors, which the top link has at @place.  Under mtx. */
bool disk_is_claimed(const struct snap_disk *d, uint64_t sector, uint64_t n, uint64_t place);
/* What has to be on disk before contents change. */
int disk_before_write(struct snap_disk *d, uint64_t sector, uint64_t n, struct err *err);
/* Have the device copy the beginning of @run, which snap_disk_map() has told of, to the same place of @to.  Bytes;
 * 0: read and write. */
uint64_t offload_run(struct snap_disk *from, const struct snap_run *run, struct snap_disk *to);
/* The same to a file that has a disk's bytes, and blocks only for data. */
uint64_t offload_run_raw(struct snap_disk *from, const struct snap_run *run, struct snap_file *to);
/* The same of a disk at which a job is; @buf NULL: zeroes. */
int job_write(struct snap_disk *d, const void *buf, uint64_t sector, uint64_t n, struct err *err);
/* Links [first, first+n) of @d as a disk; snap_disk_close() it before they go.  Writing to it leaves content
 * ids and marks alone. */
int disk_view(struct snap_disk *d, unsigned first, unsigned n, bool write, struct snap_disk **out,
	      struct err *err);
/* Opens @path for reading: as a view if it is a link of @chain (may be NULL), which must lie in the same directory. */
int disk_open_within(struct snap_disk *chain, struct snap_store *s, const char *path, unsigned flags,
		     struct snap_disk **out, struct err *err);
struct snap_disk *disk_new(struct snap_store *s);

/* A disk of one extent without a descriptor, to read.  @f is taken over in any case. */
int disk_of_file(struct snap_store *s, struct snap_file *f, const struct vmdk_extent *x,
		 struct snap_disk **d, struct err *err);

/* Is the mismatch of @child's parentCID and @parent's CID one that an interrupted fold has left? */
bool fold_explains(struct snap_store *s, const char *child, const struct vmdk_desc *cd,
		   const struct vmdk_desc *pd);
/* @path's link is to be written: end what an interrupted fold has left of it. */
int fold_recover(struct snap_store *s, const char *path, struct err *err);
/* The same, of a link that isn't open.  -EBUSY: somebody has it open for writing, and may be folding it. */
int fold_recover_free(struct snap_store *s, const char *path, struct err *err);
/* The disk at @path is being renamed: where its extent @file may be already.  NULL: it isn't. */
char *renamed_extent(struct snap_store *s, const char *path, const char *file);

/* ---- surplus.c ---- */
#define SURPLUS_ADVICE "if the descriptor is outdated, 'vdisk extend' to that size brings the rest back"
/* How much the file of the last extent has behind the end of the disk. */
uint64_t link_surplus_bytes(const struct link *l);
/* Names both sizes, and returns -EPERM. */
int link_describe_surplus(const struct link *l, struct err *err);
/* Does that if the first @limit of those bytes are not all zeroes. */
int link_check_surplus(const struct link *l, uint64_t limit, struct err *err);

/* ---- salvage.c ---- */
/* Logs why a copy of @d may not be what its guest has.  snap_disk_verify() includes this. */
void disk_warn_of_source(const struct snap_disk *d);
#define SALVAGE_ADVICE "'vdisk convert --salvage' copies what is readable and lists the rest"
/* Adds the damage in all extents to c.list, sorted. */
int link_find_damage(struct link *l, struct ext_check c, struct err *err);
/* snap_disk_verify() of one link.  @mtx: that of its disk; NULL: no other thread uses it. */
int link_verify(struct link *l, pthread_mutex_t *mtx, const struct progress *progress, struct err *err);
int link_prepare_salvage(struct link *l, struct err *err);
/* True if @sector is in a skipped range, which *run then describes.  Otherwise *max ends before the next one. */
bool link_skips(const struct link *l, uint64_t sector, uint64_t *max, struct ext_run *run);
/* Reading @hit has failed: read it in small parts, and note and zero those that fail again. */
int disk_salvage_read(struct snap_disk *d, const struct hit *hit, uint64_t sector, uint64_t n, void *buf,
		      struct err *err);

/* ---- fold.c: its steps, for a disk in use ---- */
#define FOLD_MOVED "."                  /* above: who named the link names its parent now */
int fold_write_marker(struct snap_store *s, const char *path, uint32_t before, uint32_t after,
		      const char *above, struct err *err);
int fold_drop_marker(struct snap_store *s, const char *path, struct err *err);
/* Children of @parent whose content it has since a fold that was interrupted: they go. */
int fold_sweep_all(struct snap_store *s, const char *parent, struct err *err);
#define FOLD_COPY_BYTES ((size_t)1 << 20)
/* What the links of @from themselves have, to @to, which is flushed.  @what: for progress. */
int fold_copy(struct snap_disk *from, struct snap_disk *to, const char *what, const struct progress *progress,
	      struct err *err);
/* The parent of @above is @parent from now on, which @pd describes and which lies beside it.  Durable. */
int fold_repoint(struct snap_store *s, const char *above, const char *parent, const struct vmdk_desc *pd,
		 struct err *err);
#define FOLD_PART_OF "ddb.incompleteWithout"    /* in a descriptor: the link above */
/* @c's content is in the top link of @p, which is written to disk: give it the content id. */
int fold_adopt(struct snap_disk *p, struct link *c, struct err *err);

#endif

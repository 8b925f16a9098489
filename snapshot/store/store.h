/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Files in stores: short names for what the ops do, whole small files, paths. */
#ifndef LUNETTE_SNAPSHOT_STORE_H
#define LUNETTE_SNAPSHOT_STORE_H

#include "common/str.h"
#include "snapshot/snapshot.h"
#include "snapshot/store/memo.h"

#define VMDK_SECTOR 512u

int sf_open(struct snap_store *s, const char *path, unsigned flags, struct snap_file **f,
	    struct err *err);
/* A file that belongs to no store.  Holds the lock of @inode until it is closed. */
int sf_of_inode(struct vmfs_fs *fs, struct vmfs_inode *inode, bool write, struct snap_file **f, struct err *err);
/* The same for writing, with a hold of the caller's, which it takes over on success. */
int sf_of_held_inode(struct vmfs_fs *fs, struct vmfs_inode *inode, struct snap_file **f, struct err *err);
void sf_close(struct snap_file *f);             /* NULL is allowed */
int sf_read(struct snap_file *f, void *buf, size_t len, uint64_t off, struct err *err);
/* What lies beyond the end is zeroes. */
int sf_read_padded(struct snap_file *f, void *buf, size_t len, uint64_t off, struct err *err);
/* The first @size bytes, followed by a NUL; mem_free(*data). */
int sf_read_text(struct snap_file *f, uint64_t size, char **data, size_t *len, struct err *err);
int sf_write(struct snap_file *f, const void *buf, size_t len, uint64_t off, struct err *err);
/* In any order; they don't overlap. */
int sf_write_many(struct snap_file *f, const struct snap_piece *p, unsigned n, struct err *err);
/* A descriptor with O_DIRECT, which @f owns, if that is a disk's file on a mounted VMFS.  Otherwise negative. */
int sf_direct_fd(struct snap_file *f);
int sf_flush(struct snap_file *f, struct err *err);
/* For a new file that has had a single write: it becomes durable no later than the next change of its directory. */
int sf_order(struct snap_file *f, struct err *err);
bool sf_writes_through(struct snap_file *f);
/* What was written survives a crash of this host. */
int sf_commit(struct snap_file *f, struct err *err);
int sf_size(struct snap_file *f, uint64_t *bytes, struct err *err);
int sf_truncate(struct snap_file *f, uint64_t bytes, struct err *err);
/* Check the file's block map on its VMFS volume, mounted or not; no data is read.  -EUCLEAN: it is damaged, and @found
 * (may be NULL) gets the ranges in ascending order.  The caller adds the file's name to @err. */
int sf_verify(struct snap_file *f, snap_damaged *found, void *ctx, struct err *err);
bool ss_exists(struct snap_store *s, const char *path);
/* Can the directory of @path be looked into?  Else what isn't there may be so: its volume isn't mounted. */
bool ss_dir_is_there(struct snap_store *s, const char *path);
/* Does @path, as snap_resolve() gives it, lie on a volume that can't be looked at now? */
bool ss_is_unmounted(struct snap_store *s, const char *path);

/* A whole file of at most @max bytes, a NUL behind it; mem_free(*data). */
int ss_read_file(struct snap_store *s, const char *path, size_t max, char **data, size_t *len,
		 struct err *err);
/* Write and sf_order() @tmp as the replacement for @path, with the owner and mode of @path if that exists. */
int ss_stage_file(struct snap_store *s, const char *tmp, const char *path, const void *data, size_t len, struct err *err);
/* Replace or make a file: another one beside it, flushed, renamed.  Durable on return. */
int ss_replace_file(struct snap_store *s, const char *path, const void *data, size_t len,
		    struct err *err);
/* The same, but it need only become durable with the next change of its directory.  On VMFS that saves a commit. */
int ss_replace_ordered(struct snap_store *s, const char *path, const void *data, size_t len, struct err *err);
/* Do both lead to one file?  Do they lie in one directory? */
bool ss_same(struct snap_store *s, const char *a, const char *b);
bool ss_same_dir(struct snap_store *s, const char *a, const char *b);
/* Do both name one link, however they spell its directory, and whether it's there or not? */
bool ss_is_link(struct snap_store *s, const char *a, const char *b);
/* The store's scan(), or else its list(). */
int ss_scan(struct snap_store *s, const char *dir, bool (*found)(void *ctx, const char *name), void *ctx,
	    struct err *err);
/* Calls @examine once, within a scan() of the directory of @file if the store has that. */
int ss_examine(struct snap_store *s, const char *file, int (*examine)(void *ctx, struct err *err), void *ctx,
	       struct err *err);
int ss_sync_dir_of(struct snap_store *s, const char *path, struct err *err);
/* Directories that machines lie in, until @found returns false: roots of volumes, and what is right below them, also files; the
 * same for the directory that @near, a directory, lies in. */
void ss_each_dir(struct snap_store *s, const char *near, bool (*found)(void *ctx, const char *dir), void *ctx);

int snap_random(void *buf, size_t len, struct err *err);

#endif

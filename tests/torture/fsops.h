/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What an actor does to a volume: through a mount, or in this process.  0 or a count, or a negative errno. */
#ifndef LUNETTE_TESTS_FSOPS_H
#define LUNETTE_TESTS_FSOPS_H

#include <sys/types.h>

#include "tests/torture/world.h"

struct fsops {
	/* What isn't there yet.  A file: stays open in *fd (-1 otherwise). */
	int (*make)(void *fs, const char *path, enum w_type type, uint32_t id, int *fd);
	int (*remove)(void *fs, const char *path, enum w_type type);
	int (*look)(void *fs, const char *path, enum w_type type, uint32_t *val);
	int (*move)(void *fs, const char *from, const char *to, bool noreplace);
	int (*list)(void *fs, const char *dir, void (*name)(void *ctx, const char *name), void *ctx);
	int (*sync_dir)(void *fs, const char *dir);
	int (*open)(void *fs, const char *path, bool write, bool append);
	void (*close)(void *fs, int fd);
	int (*stat)(void *fs, int fd, uint32_t *mode, uint64_t *size);
	ssize_t (*read)(void *fs, int fd, void *buf, size_t len, uint64_t off);
	ssize_t (*write)(void *fs, int fd, const void *buf, size_t len, uint64_t off);
	ssize_t (*append)(void *fs, int fd, const void *buf, size_t len);
	int (*truncate)(void *fs, int fd, uint64_t size);
	int (*punch)(void *fs, int fd, uint64_t off, uint64_t len);
	int (*sync)(void *fs, int fd);
	void (*uncache)(void *fs, int fd);      /* NULL: file data are not cached */
	int (*lock_image)(void *fs, int fd, bool lock);         /* as QEMU does; NULL: opening for writing holds a file */
	bool yields;                            /* writing without lock_image() may lose it at any time */
};

/* Below a directory; @fs: its path. */
extern const struct fsops fs_posix;
/* Its lock_image() on a mount with qemu_locks. */
int fs_posix_lock_image(void *fs, int fd, bool lock);

#endif

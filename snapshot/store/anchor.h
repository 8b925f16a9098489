/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* System calls on paths that use this thread's struct snap_anchor.  They return -1 and set errno on failure. */
#ifndef LUNETTE_SNAPSHOT_ANCHOR_H
#define LUNETTE_SNAPSHOT_ANCHOR_H

#include <sys/stat.h>

#include "snapshot/store/store.h"

/* The arguments of an *at() call, valid until the next call of this module. */
struct anchor_path {
	int fd;
	const char *name;
};

struct anchor_path anchor_resolve(const char *path);
int anchor_open(const char *path, int flags);
int anchor_stat(const char *path, struct stat *st);
int anchor_rename(const char *from, const char *to);

#endif

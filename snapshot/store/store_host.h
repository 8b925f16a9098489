/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The store of this host's files.  store_host.c has its open files, and store_host_paths.c the rest. */
#ifndef LUNETTE_SNAPSHOT_STORE_HOST_H
#define LUNETTE_SNAPSHOT_STORE_HOST_H

#include "snapshot/store/store.h"

struct host_store {
	struct snap_store s;
	struct snap_mounts mounts; /* zeroed if there is no daemon to ask */
};

static inline const struct snap_mounts *mounts_of(struct snap_store *s)
{
	return &((struct host_store *)s)->mounts;
}

/* The member "open" of the store's operations. */
int host_store_open(struct snap_store *s, const char *path, unsigned flags, struct snap_file **f, struct err *err);

#endif

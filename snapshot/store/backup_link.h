/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * A backup link is a small file that stands for a disk of a backup, as the extent of an instantly restored disk.  A
 * separate process reads the backup, so that a target which hangs cannot block a datastore's daemon.
 */
#ifndef LUNETTE_SNAPSHOT_BACKUP_LINK_H
#define LUNETTE_SNAPSHOT_BACKUP_LINK_H

#include <limits.h>

#include "snapshot/store/store.h"

/* @disk: the descriptor in the backup.  @created_us identifies the backup, whose number can be used again. */
int backup_link_create(struct snap_store *s, const char *path, const char *disk, uint64_t created_us, struct err *err);
/*
 * Opens the contents for reading.  Only a read or a map accesses the target.  They fail with -EHOSTDOWN if the backup
 * is unavailable, and with -EIO if it is damaged.
 */
int backup_link_open(struct snap_store *s, const char *path, unsigned flags, uint64_t bytes, struct snap_file **f,
		     struct err *err);
/* If @f is a backup link, starts its reader in the background, so that it is ready for a guest that boots. */
void backup_link_prefetch(struct snap_file *f);

/* ---- the protocol of lunette-backup-reader: a greeting, then requests and their replies in turns ---- */

#define BACKUP_LINK_PROTOCOL 1u
#define BACKUP_LINK_MAX_READ (1u << 20)

struct backup_link_greeting {
	uint64_t protocol, created_us, bytes;
	char disk[PATH_MAX];
	char link[PATH_MAX]; /* as every host names it */
};

/* Sets the members that the link file determines. */
int backup_link_load(struct snap_store *s, const char *path, struct backup_link_greeting *greeting, struct err *err);

enum backup_link_command {
	BACKUP_LINK_READ,
	BACKUP_LINK_MAP,
};

struct backup_link_request {
	uint64_t command, off, len;
};

/* The data follows the reply to a read. */
struct backup_link_reply {
	uint64_t errnum;
	uint64_t len, is_data; /* of a map */
	char message[ERR_MSG_MAX];
};

#endif

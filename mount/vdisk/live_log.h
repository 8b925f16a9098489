/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The write log of a live disk: when it may have one, and what becomes of one that a daemon has left. */
#ifndef LUNETTE_MOUNT_LIVE_LOG_H
#define LUNETTE_MOUNT_LIVE_LOG_H

#include "mount/vdisk/vdisk_live.h"

/* Lets a disk that is served at @socket keep a log in @dir, before its first request.  *@client is the process that
 * is connected.  All three must last until the disk is closed, or until vdisk_log_forbid() has succeeded. */
void vdisk_log_allow(struct vdisk *d, const char *dir, const char *socket, const _Atomic pid_t *client);
int vdisk_log_forbid(struct vdisk *d, struct err *err);
/* Stores the writes that have been acknowledged so far. */
int vdisk_log_settle(struct vdisk *d, struct err *err);

/* Stores the writes of the logs that earlier daemons of @fs have left in @dir (may be NULL), or marks them as lost. */
void vdisk_log_recover(struct vmfs_fs *fs, const struct vdisk_live_names *names, const char *dir);
/* The same for the log of the disk that was served at @socket.  Fails if its client would miss writes. */
int vdisk_log_recover_socket(struct vmfs_fs *fs, const struct vdisk_live_names *names, const char *socket,
			     struct err *err);

#endif

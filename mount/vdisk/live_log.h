/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Replays the write logs that a daemon of release 0.2.0 has left. */
#ifndef LUNETTE_MOUNT_LIVE_LOG_H
#define LUNETTE_MOUNT_LIVE_LOG_H

#include "mount/vdisk/vdisk_live.h"

/* Stores the writes of the logs that earlier daemons of @fs have left in @dir (may be NULL), or marks them as lost. */
void vdisk_log_recover(struct vmfs_fs *fs, const struct vdisk_live_names *names, const char *dir);
/* The same for the log of the disk that was served at @socket.  Fails if its client would miss writes. */
int vdisk_log_recover_socket(struct vmfs_fs *fs, const struct vdisk_live_names *names, const char *socket,
			     struct err *err);

#endif

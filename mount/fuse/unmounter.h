/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A user unmounts through the setuid program fusermount3, which has no privileges when a confined daemon runs it.  A
 * child from before the confinement therefore waits to run it. */
#ifndef LUNETTE_MOUNT_UNMOUNTER_H
#define LUNETTE_MOUNT_UNMOUNTER_H

#include <sys/types.h>

#include "common/err.h"

struct mnt_unmounter {
	pid_t pid;
	int fd;
};

/* Call it before mounting, with @u zeroed.  Root gets no child. */
int mnt_unmounter_start(struct mnt_unmounter *u, const char *mountpoint, struct err *err);
/* Ends the child and waits for it.  If the daemon dies instead, the child ends and leaves the mount. */
void mnt_unmounter_finish(struct mnt_unmounter *u, bool unmount);

#endif

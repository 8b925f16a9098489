/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * From a disk that is served over vhost-user to one that QEMU opens itself, over NBD: for adapters other than virtio, and for what is
 * booted from under TCG, which doesn't notice that another process writes to memory that it has translated code of.
 */
#ifndef LUNETTE_TOOLS_HV_BRIDGE_H
#define LUNETTE_TOOLS_HV_BRIDGE_H

#include <pthread.h>
#include <stdbool.h>
#include <sys/types.h>

#include "common/err.h"

struct hv_bridge {
	pid_t pid;                      /* of nbdkit */
	int fd;                         /* QEMU's end; closed on exec() */
	int server_fd, vhost_fd;        /* of the thread */
	pthread_t thread;
	bool has_thread;
};
/* Serves a disk of a datastore from a thread.  @vhost_fd: a socket that is connected to the server; stays the caller's. */
int hv_bridge_start(int vhost_fd, struct hv_bridge *b, struct err *err);
/* Serves a virtual disk that is not on a datastore. */
int hv_bridge_start_chain(const char *path, bool read_only, const char *control_dir, struct hv_bridge *b,
			  struct err *err);
/* The machine has ended. */
void hv_bridge_stop(struct hv_bridge *b);

#endif

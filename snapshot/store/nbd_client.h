/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The part of the NBD protocol that a private qemu-nbd needs.  The static programs cannot link libnbd. */
#ifndef LUNETTE_SNAPSHOT_NBD_CLIENT_H
#define LUNETTE_SNAPSHOT_NBD_CLIENT_H

#include <stdint.h>

enum nbd_client_command { NBD_CLIENT_READ = 0, NBD_CLIENT_WRITE = 1, NBD_CLIENT_FLUSH = 3, NBD_CLIENT_STATUS = 7 };

struct nbd_client_request {
	enum nbd_client_command command;
	uint64_t off;
	uint32_t len;	 /* STATUS shortens it to a range of one kind */
	const void *out; /* WRITE */
	void *in;	 /* READ */
	bool is_zero;	 /* the result of STATUS */
};

/* Both return 0 or -errno.  After -EPIPE, the socket is of no further use. */
int nbd_client_negotiate(int sock, uint64_t *bytes);
int nbd_client_call(int sock, struct nbd_client_request *request);

#endif

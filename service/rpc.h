/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A server for the control protocol of vmfs-fuse, so that ctl_connect_path() and ctl_call() are its client. */
#ifndef LUNETTE_SERVICE_RPC_H
#define LUNETTE_SERVICE_RPC_H

#include "mount/mount.h"

struct rpc_request {
	const char *command;
	const json_t *args;		 /* may be NULL */
	int fd;				 /* sent with the request, and closed after it; -1: none */
	const struct progress *progress; /* reports false once the client has cancelled or gone */
	json_t *result;			 /* an empty object to fill */
	json_t *session;		 /* an object that lives as long as the connection */
	pid_t pid;			 /* of the client */
	uid_t uid;
	struct err *err;
};

struct rpc_params {
	const char *path, *role;
	int (*handle)(void *ctx, struct rpc_request *req);
	void (*closed)(void *ctx, const json_t *session); /* may be NULL */
	void *ctx;
	bool outlives_client; /* only a client that shuts down its side cancels, not one that is gone */
};

/* The server runs until the process exits.  Its threads never end, so a handler may start a child process with a
 * parent-death signal.  Only root and the process's own user can connect. */
struct rpc_server;
int rpc_start(const struct rpc_params *p, struct rpc_server **out, struct err *err);
/* Gives requests in progress a moment to send their replies. */
void rpc_drain(struct rpc_server *s);

/* Return a socket or a negative errno. */
int unix_listen(const char *path, struct err *err);
int unix_connect(const char *path, struct err *err);

#endif

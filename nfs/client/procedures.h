/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Translates between a struct nas_call and the types of libnfs. */
#ifndef LUNETTE_NFS_PROCEDURES_H
#define LUNETTE_NFS_PROCEDURES_H

#include <sys/time.h>

#include <nfsc/libnfs.h>
#include <nfsc/libnfs-raw.h>

#include "nfs/client/client.h"

/* Queues the request.  @answered gets @call as its last argument, unless this fails. */
int nas_encode(struct rpc_context *rpc, struct nas_call *call, rpc_cb answered);
/* Takes the results from the server's @reply, and returns the call's. */
int nas_decode(struct nas_call *call, const void *reply);

#endif

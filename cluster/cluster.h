/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * cluster: VMotion, HA, DRS and maintenance mode, as operations of the host daemon.  In a
 * cluster, an operation on a VM runs on the host that has the VM, and vm_connect() reaches the consoles there.
 */
#ifndef LUNETTE_CLUSTER_H
#define LUNETTE_CLUSTER_H

#include "hostd/hostd.h"

/* Call this before hostd_start(), in the process that stays.  It starts threads. */
int cluster_start(struct hostd *h, struct err *err);

/* The main function of lunette-peer.  Returns 0 when the daemon at the other end of @sock has ended. */
int cluster_gate_main(int sock, const char *identity, const char *empty_dir, struct err *err);

/* ---- for higher layers; these also work outside a cluster ---- */

bool is_local_host(const char *name);
/* Runs an operation on @host, which may be this one.  Steals @args.  @result may be NULL. */
int peer_call(const char *host, const char *operation, json_t *args, const struct progress *progress, json_t **result,
	      struct err *err);
/* The position of the string @text in @array, or -1. */
int string_index(const json_t *array, const char *text);

/* A document is a JSON object on the cluster's datastore, or in the state directory of a single host. */
int cluster_document_read(const char *name, json_t **document, struct err *err);
/* Calls @edit under a cluster-wide lock, and saves the document if it returns 0. */
int cluster_document_edit(const char *name, int (*edit)(json_t *document, void *ctx, struct err *err), void *ctx,
			  struct err *err);

#endif

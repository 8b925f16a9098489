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
/* Asks all live hosts of the cluster a question that a healthy one answers at once.  Steals @args.  Returns
 * [{"host", "result"}], without a result if the call failed.  Outside a cluster, asks this host. */
json_t *peer_ask_all(const char *operation, json_t *args);
/* The last reports of the live hosts, which must not be changed.  Uses neither the network nor a datastore. */
json_t *cluster_reports(void);
/* The same, but NULL outside a cluster. */
json_t *cluster_member_reports(void);
/* The name of the first live host.  Unlike the coordinator, it is known while no datastore answers. */
json_t *cluster_first_host(void);
/* A copy of the configuration, with its "directory" and the name of this "host".  NULL outside a cluster. */
json_t *cluster_configuration(void);
/* The settings of a new cluster, other than its CPU model. */
json_t *cluster_default_settings(void);
/* Checks the argument "address" as "cluster.create" does. */
int cluster_check_address(struct vm_call *c);

#define CLUSTER_UPDATE_DOCUMENT "update"
#define CLUSTER_BACKUP_DOCUMENT "backup" /* goes into a new cluster, like the jobs that it describes */
#define CLUSTER_SCHEDULE_DOCUMENT "schedules"
#define CLUSTER_POWER_DOCUMENT "site-power"
/* A document is a JSON object on the cluster's datastore, or in the state directory of a single host. */
int cluster_document_read(const char *name, json_t **document, struct err *err);
/* Calls @edit under a cluster-wide lock, and saves the document if it returns 0. */
int cluster_document_edit(const char *name, int (*edit)(json_t *document, void *ctx, struct err *err), void *ctx,
			  struct err *err);
/* Takes a lock that is stored with the documents, and ends with its host.  -EBUSY: it is held. */
int cluster_try_lock(const char *name, struct hv_lock **lock, struct err *err);
/* The entry of the host that is being updated, or at which an update has failed; or NULL. */
json_t *cluster_update_current_host(const json_t *document);

#endif

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* backup: jobs that back up VMs on a schedule, and the restore of their backups, as operations of the host daemon. */
#ifndef LUNETTE_BACKUP_H
#define LUNETTE_BACKUP_H

#include "cluster/cluster.h"

/* Starts the scheduler.  Call this after cluster_start(). */
int backup_start(struct hostd *h, struct err *err);
/* Starts the thread that keeps the NFS and SMB targets mounted. */
int backup_mounts_start(const struct vm_env *env, struct err *err);
/* The main function of lunette-backup-worker. */
int backup_worker_main(const struct vm_env *env);

#endif

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The LUNs and iSCSI portals of this host. */
#ifndef LUNETTE_HOSTD_STORAGE_H
#define LUNETTE_HOSTD_STORAGE_H

#include "vmops/vmops.h"

/* lun_check.c: the mounted datastores, and the arguments "device" and "spare". */
void vm_check_luns(struct vm_call *c);

/* iscsi.c: returns the LUNs of the known portals, each with "name", "device", "target" and "portal". */
json_t *vm_iscsi_luns(struct vm_call *c);
/* storage.c: adds what is on each LUN, and drops those that are not disks. */
void vm_probe_luns(struct vm_call *c, json_t *luns);
/* Runs the program vmfs with --json.  @words ends with NULL.  @result may be NULL. */
int vm_run_vmfs(struct vm_call *c, const char *const *words, const struct proc_limits *limits, json_t **result);

/* Adds the CHAP secret of a known portal to an iSCSI URL. */
char *vm_device_with_secret(const struct vm_env *env, const char *device, char out[PATH_MAX]);

#endif

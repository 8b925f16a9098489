/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The IDs of VMs.  Every entry of the registry has one.  Included by vmops.h. */
#ifndef LUNETTE_VMOPS_IDENTITY_H
#define LUNETTE_VMOPS_IDENTITY_H

#include <jansson.h>

#include "common/err.h"

#define VM_UID_TEXT 37 /* a UUID in lower case, with its NUL */

bool vm_uid_is_valid(const char *text);
int vm_uid_create(char uid[VM_UID_TEXT], struct err *err);
/* The same @seed always gives the same ID. */
char *vm_uid_derive(const char *seed, char uid[VM_UID_TEXT]);
/* Gives an ID to the entries that release 0.1.0 has written, and notes their path as "upgraded_vmx".  All hosts arrive
 * at the same IDs for one @cluster_id; NULL: @vms is this host's own inventory.  */
void vm_uid_complete(json_t *vms, const char *cluster_id);

#endif

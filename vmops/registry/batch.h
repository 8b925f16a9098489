/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* For an editor of the registry that adds many VMs in its one write. */
#ifndef LUNETTE_VMOPS_BATCH_H
#define LUNETTE_VMOPS_BATCH_H

#include "vmops/registry/labels.h"

/* queue.c: as vm_registry_add(), for a VM on a single host or on a writable datastore. */
int vm_registry_enter(struct vm_registry *registry, const struct vm_registration *vm, struct err *err);
/* label_values.c: checks the tags and attributes of @vm, before it is stored. */
int vm_label_check_place(const json_t *owner, const struct vm_registration *vm, struct err *err);
/* After all are stored. */
int vm_label_check_size(const json_t *owner, struct err *err);

#endif

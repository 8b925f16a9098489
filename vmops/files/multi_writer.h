/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What a VM with a multi-writer disk needs, and what it cannot do. */
#ifndef LUNETTE_VMOPS_MULTI_WRITER_H
#define LUNETTE_VMOPS_MULTI_WRITER_H

#include "vmops/vmops.h"

/* In a supervisor's status. */
#define VM_MEMBER_MULTI_WRITER "multi_writer"

/* REFUSED: a host of the cluster could not run a VM with such a disk. */
int multi_writer_check_cluster(const struct vm_env *env, struct err *err);
/* That, and what can be known of the disk @d of @m before the datastore's daemon opens it. */
int multi_writer_check_disk(const struct vm_env *env, const struct hv_machine *m, const struct hv_drive *d,
			    struct err *err);
/* REFUSED if @m has such a disk.  @action is a verb with the VM as its object. */
int multi_writer_refuse(const struct hv_machine *m, const char *action, const char *remedy, struct err *err);
/* The same for an action after which the guest would continue with cluster locks that it has lost. */
int multi_writer_refuse_halt(const struct hv_machine *m, const char *action, struct err *err);

#endif

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* How backup jobs, schedules and commands on many VMs select them.  Included by vmops.h. */
#ifndef LUNETTE_VMOPS_SELECTION_H
#define LUNETTE_VMOPS_SELECTION_H

#include "vmops/registry/members.h"

#define VM_SELECT_ALL "*"
#define VM_SCHEDULE_SECTION "schedules"

/* A VM is selected if any member has it, and it is not excluded.  Each may be NULL. */
struct vm_selection {
	const json_t *members; /* a struct vm_members */
	const json_t *folders, *tags, *pools;
	bool all;
};

bool vm_selection_has(const struct vm_registry *registry, const struct vm_selection *selection,
		      const struct vm_registration *vm);
/* Applies the arguments "vms", "all" and "exclude" to the members @before, and returns new ones in *@members. */
int vm_selection_parse(struct vm_call *c, struct vm_members before, json_t **members);
/* Checks the "folders", "pools" and "tags" of @entry, and brings them into their standard form. */
int vm_selection_check(struct vm_call *c, json_t *entry);
/* Warns of the patterns and names among those arguments that match no VM. */
void vm_selection_warn(struct vm_call *c, const json_t *members);
bool vm_members_select_all(const json_t *list);

#endif

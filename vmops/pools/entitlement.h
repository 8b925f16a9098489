/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What the host daemon and a supervisor tell each other while the site has pools. */
#ifndef LUNETTE_VMOPS_ENTITLEMENT_H
#define LUNETTE_VMOPS_ENTITLEMENT_H

#include "service/service.h"

/* A start option, and a member of the usage. */
#define VM_MEMBER_ENTITLEMENT "entitlement"
/* In the runtime directory: what the command "entitle" applies.  An empty object ends the entitlement. */
#define VM_ENTITLEMENT_FILE "entitlement.json"
/* In the usage of a VM with an entitlement: its CPU time, with the time that it has waited for a CPU. */
#define VM_MEMBER_DEMAND "cpu_demand_percent"
/* In the status: a struct vm_entitlement with the VM's own settings. */
#define VM_MEMBER_OWN_ALLOCATION "sched"

/* What a VM gets from its pools.  The shares replace its own; of two limits, the lower applies. */
struct vm_entitlement {
	json_t *json;
	uint64_t cpu_shares, memory_shares;
	uint64_t cpu_limit_mhz, memory_limit_mb; /* 0: none */
	uint64_t memory_protected_mb;
};

extern const struct codec vm_entitlement_codec;

#endif

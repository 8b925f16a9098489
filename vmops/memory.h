/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The sum that decides whether a VM fits a host.  The cluster's planner and each host use the same one. */
#ifndef LUNETTE_VMOPS_MEMORY_H
#define LUNETTE_VMOPS_MEMORY_H

#include "service/service.h"

struct hv_machine;
struct vm_call;
struct vm_env;

#define VM_LEAST_HOST_RESERVE_MB 256u
/* Nothing here reads these.  Without them, a host that lacks VM_CAP_IDS would let the VM exceed its memory limit. */
#define VM_KEY_ADMITTED "lunette.memoryAdmitted" /* in the .vmx: the ID of the run */
#define VM_MEMBER_ADMITTED "memory_admitted"	 /* true in a status, a report and a claim */

struct vm_host_memory {
	uint64_t capacity_mb;	/* without the host's reserve */
	uint64_t overcommit_mb; /* allowed beyond that */
};

/* @host is a report, or from vm_host_capacity(). */
struct vm_host_memory vm_memory_of_host(const json_t *host, unsigned overcommit_percent);
/* What a VM of this size takes, with QEMU and its page tables. */
uint64_t vm_memory_footprint_mb(uint64_t size_mb);
/* The footprints of the members of @vms, which have "memory_bytes". */
uint64_t vm_memory_promised_mb(json_t *vms);

/* This host's own setting, which a cluster overrides.  100: none. */
unsigned vm_memory_own_overcommit(const struct vm_env *env);
int vm_memory_set_own_overcommit(struct vm_call *c, unsigned percent);
/* The setting in effect, and the command that changes it. */
unsigned vm_memory_overcommit(const struct vm_env *env);
const char *vm_memory_overcommit_command(const struct vm_env *env);

/* ops/admission.c: refuses a VM that does not fit this host.  Keep *@claim_fd open until its supervisor reports it. */
int vm_admit(const struct vm_env *env, const struct hv_machine *m, int *claim_fd, struct err *err);
/* The same for a VM that was off, whose reservations must also fit its pool. */
int vm_admit_start(const struct vm_env *env, const struct hv_machine *m, int *claim_fd, struct err *err);
/* As vm_admit(), for a running VM that is about to be powered off, and to start again with @mb of memory. */
int vm_admit_size(const struct vm_env *env, const char *vmx, uint64_t mb, int *claim_fd, struct err *err);

/* ops/host_memory.c: the findings for hv host check. */
void vm_memory_check_host(struct vm_call *c);

#endif

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What the allocations of resource pools mean for running VMs.  Included by vmops.h. */
#ifndef LUNETTE_VMOPS_POOLS_POOLS_H
#define LUNETTE_VMOPS_POOLS_POOLS_H

#include "vmops/record.h"
#include "vmops/registry/registry.h"

bool vm_pools_exist(const struct vm_registry *registry);

/* In a report, like "vms": those that are migrating to the host.  The source's report can lose them first. */
#define VM_MEMBER_ARRIVING "arriving"

/* Adds what the other hosts need for their division to @row, the entry of a running VM in this host's report. */
void vm_pools_report(const struct vm_registry *registry, const char *vmx, const struct vm_status *status, json_t *row);
/* The most that the limits of such a VM and of its pools let it use.  0: no limit. */
uint64_t vm_pools_cpu_limit_mhz(const json_t *row);

/*
 * Refuses the reservations in @needs if the pools of @vmx cannot cover them.  @pending, which may be NULL, has further
 * VMs that are being started: objects with their "vmx", and their needs in themselves or in "requirements".
 */
int vm_pools_admit(const struct vm_env *env, const char *vmx, json_t *needs, json_t *pending, struct err *err);

/*
 * Gives each VM of this host its entitlement.  @others has the last report of each other host that may run VMs, by
 * name, or null if none is known.  Returns when to call it again, by clock_boot_ns(); 0: after the inventory changes.
 */
uint64_t vm_pools_enforce(const struct vm_env *env, json_t *others);

/* The CPU time of a process, with the time that it has waited: on a full host, a VM uses less than it demands. */
uint64_t vm_runnable_ns(pid_t pid);

#endif

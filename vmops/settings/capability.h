/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What a host can do that not every supported host can.  Each host names these in its report. */
#ifndef LUNETTE_VMOPS_CAPABILITY_H
#define LUNETTE_VMOPS_CAPABILITY_H

#include "service/service.h"

/* Hosts and processes before this release cannot run beside this one. */
#define VM_OLDEST_RELEASE "0.4.0"

struct vm_env;

/* In the order of their introduction.  A name moves to the baseline when VM_OLDEST_RELEASE has it. */
enum vm_capability {
	VM_CAP_NONE,	     /* every host has it */
	VM_CAP_IDS,	     /* renaming hosts and datastores, and settings that refer to things by their IDs alone */
	VM_CAP_GUARDS,	     /* the MAC addresses that a network allows, and a new key for Corosync */
	VM_CAP_OFFSITE_2,    /* off-site copies that share a snapshot */
	VM_CAP_HARDWARE_4,   /* VMs with NUMA nodes */
	VM_CAP_POOLS,	     /* resource pools, quotas and grants */
	VM_CAP_MULTI_WRITER, /* disks that several VMs write */
	VM_CAP_NFS,	     /* NFS datastores */
	VM_CAP_SCHEDULES,    /* schedules of operations on VMs */
	VM_CAP_MOVE_DISKS,   /* completing an interrupted move of some of a VM's files */
	VM_CAPABILITIES
};

/* Adds those of this host to its @report. */
void vm_capabilities_announce(json_t *report);
/* @report may be NULL. */
bool vm_capability_in(const json_t *report, enum vm_capability capability);
/* Returns those of a report as a string of words, the form that a configuration and a request to join have. */
json_t *vm_capabilities_text(const json_t *report);
json_t *vm_capabilities_own(void);
bool vm_capability_in_text(const char *text, enum vm_capability capability);
/* Does the host have all that VM_OLDEST_RELEASE has? */
bool vm_capabilities_are_supported(const char *text);
bool vm_report_is_supported(const json_t *report);

/* Fails if a host of the cluster lacks it, also one that is offline.  @what is the subject of the message. */
int vm_capability_require(const struct vm_env *env, enum vm_capability capability, const char *what, struct err *err);
/* The same for the hosts of a locked @config, which no host can join meanwhile. */
int vm_capability_require_in(const struct vm_env *env, const json_t *config, enum vm_capability capability,
			     const char *what, struct err *err);
bool vm_capability_everywhere(const struct vm_env *env, enum vm_capability capability);

/* A host also names the newest machine version of its QEMU, as in "machine-7.2".  Returns it, or 0. */
unsigned vm_machine_version_in(const json_t *report);
/* Returns the newest version that all hosts have, also those that are offline.  0: this host's newest will do. */
unsigned vm_machine_version_everywhere(const struct vm_env *env);

#endif

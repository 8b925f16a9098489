/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A change of a VM's configuration runs in steps.  Each gives .vmx settings, which are checked and then saved. */
#ifndef LUNETTE_VMOPS_OPS_CHANGE_H
#define LUNETTE_VMOPS_OPS_CHANGE_H

#include "vmops/private.h"

struct change {
	struct vm_call *c;
	struct vm_guard guard;
	bool saved; /* by an earlier step */
	struct dict *config;
	struct hv_machine *m;	 /* before this step */
	json_t *settings;	 /* of this step */
	char new_disk[PATH_MAX]; /* removed if the step fails */
};

/* Each step adds to x->settings what its arguments ask for, if the call has any. */
int change_step_settings(struct change *x);
int change_step_disk(struct change *x);
int change_step_nic(struct change *x);
int change_step_cloud_init(struct change *x);

/* Applies x->settings to x->config, and checks the result.  Unless the call only checks, the VM then has it. */
int change_commit(struct change *x);

#endif

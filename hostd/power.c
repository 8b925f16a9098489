/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Reboot and shutdown of the host.  The systemd units migrate or stop the VMs. */
#include "hostd/private.h"

#define TIMEOUT_S 60u

static int op_power(struct vm_call *c)
{
	const bool reboot = c->op == vm_op_named("host.reboot");
	const char *const argv[] = { "systemctl", "--no-block", reboot ? "reboot" : "poweroff", NULL };
	json_auto_t *running = vm_running(c->env);

	if (json_object_size(running) && !js_flag(c->args, "force"))
		return err_set(c->err, ERR_BUSY,
			       "cannot %s: the host runs %zu VM%s; enter maintenance mode first, or give --force",
			       reboot ? "reboot" : "shut down", json_object_size(running),
			       json_object_size(running) == 1 ? "" : "s");
	return proc_capture(argv, &(struct proc_limits){ .timeout_s = TIMEOUT_S }, NULL, c->err);
}

#define POWER_ARGS                                                     \
	VM_ARGS({ "host", VM_ARG_TEXT, VM_ARG_OPERAND, "HOST", NULL }, \
		{ "force", VM_ARG_FLAG, 0, NULL,                       \
		  "also if VMs run: migrate the protected ones, and shut down the others" })

static const struct vm_op operations[] = {
	{ .name = "host.reboot",
	  .summary = "reboot a host",
	  .args = POWER_ARGS,
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .host = VM_HOST_NAMED,
	  .run = op_power },
	{ .name = "host.shutdown",
	  .summary = "power off a host",
	  .args = POWER_ARGS,
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .host = VM_HOST_NAMED,
	  .run = op_power },
};
VM_REGISTER(operations)

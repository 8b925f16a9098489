/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Starting a VM, and the operations that its supervisor carries out. */
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "vmops/pools/site.h"
#include "vmops/private.h"
#include "vmops/recover.h"

#define SUSPEND_TIMEOUT_S 180u

/* The copy is off the network unless asked for, because it has the addresses of the original. */
static int start_overlay(struct vm_call *c)
{
	json_auto_t *options = json_deep_copy(c->args);
	char vmx[PATH_MAX], link[PATH_MAX];
	int r = vm_overlay(c, js_string(c->args, "overlay"), vmx);

	if (!r)
		r = vm_make_private_dir(run_path(link, c->env, c->vmx, ""), c->err);
	if (r)
		return r;
	(void)unlink(run_path(link, c->env, c->vmx, "overlay"));
	(void)!symlink(vmx, link);
	json_object_del(options, "overlay");
	js_str(options, "vm", vmx);
	if (!js_string(options, "net")) {
		js_str(options, "net", "none");
		vm_warn(c, "the network is disconnected; use --net user or --net vmx to connect it");
	}
	return vm_run_step(c, "start", json_incref(options));
}

/* A change to a VM that is off holds the VM's lock, too. */
static bool is_being_changed(const struct vm_call *c, const struct hv_machine *m)
{
	enum hv_power power;
	char path[PATH_MAX];

	if (access(path_format(path, "%s" CHANGE_LOCK_SUFFIX, c->vmx), F_OK))
		return false;
	return !hv_power_state(m, &power, NULL) && power == HV_POWER_ON;
}

static int check_start(struct vm_call *c, const struct hv_machine *m)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	const struct vm_registration *vm = vm_registry_at(registry, c->vmx);
	int r = vm_registration_check_conflict(registry, vm, c->err);

	if (!r)
		r = vm_registration_check_superseded(c->env, vm, c->err);
	if (r) {
		err_wrap(c->err, "cannot start the VM");
		return r;
	}
	if (m->is_template)
		return err_set(c->err, ERR_REFUSED, "%s is a template; create a VM from it with 'hv clone'", c->vmx);
	if (m->is_incomplete)
		return err_set(c->err, ERR_REFUSED,
			       "cannot start %s: its import has not finished; wait, or delete the VM", c->vmx);
	for (size_t i = 0; i < m->n_drives && !r; i++)
		if (m->drives[i].kind == HV_DRIVE_DISK && !same_directory(m->drives[i].path, c->vmx))
			r = vm_datastore_require(c->env, m->drives[i].path, c->err);
	/* QEMU reads each disk as it starts, and cannot be stopped while it waits for a backup target. */
	if (!r && !js_flag(c->args, "just_restored"))
		r = vm_instant_check(c);
	if (!r && !progress_report(c->progress, "start", 0, 0, ""))
		r = err_set(c->err, ERR_INTERRUPTED, "cancelled");
	return r;
}

static int check_not_supervised(struct vm_call *c)
{
	if (vm_is_supervised(c->env, c->vmx))
		return err_set(c->err, ERR_BUSY, "%s: the VM is already running", c->vmx);
	return 0;
}

static int start_supervisor(struct vm_call *c, const struct hv_machine *m)
{
	json_auto_t *options = json_deep_copy(c->args);
	CTL_AUTO struct ctl_client *sv = NULL;
	FD_AUTO int admission = -1, pidfd = -1;
	char host[256];
	int r;

	/* A pool never stops an HA restart. */
	r = (js_flag(options, "restart") ? vm_admit : vm_admit_start)(c->env, m, &admission, c->err);
	if (!r)
		r = supervisor_spawn(c, &sv);
	if (r)
		return r;
	json_object_del(options, "vm");
	json_object_del(options, "just_restored");
	json_object_set_new(options, VM_MEMBER_ENTITLEMENT, pool_first_entitlement(c->env, c->vmx));
	pidfd = ctl_pidfd(sv);
	r = supervisor_call(c, sv, "start", json_incref(options));
	if (!r && !c->env->vms && json_object_get(options, VM_MEMBER_ENTITLEMENT))
		pool_enforce_once(c->env);
	if (!r)
		return 0;
	(void)fd_wait(pidfd, 5000);
	if (r == -EBUSY && vm_remote_owner(c->env, c->vmx, host, sizeof(host)))
		err_set(c->err, ERR_BUSY, "the VM is running on host %s; stop it there first", host);
	err_wrap(c->err, "cannot start %s", m->name);
	return r;
}

/* The change lock is kept, so that the next change cannot take the VM's lock before the supervisor does. */
static int start_after_change(struct vm_call *c)
{
	MACHINE_AUTO struct hv_machine *m = NULL;
	int r = vm_lock_changes(c);

	if (!r)
		r = check_not_supervised(c);
	if (!r)
		r = hv_machine_load(c->vmx, c->store, &m, c->err);
	if (!r)
		r = check_start(c, m);
	if (!r)
		r = start_supervisor(c, m);
	return r;
}

/* A start queues only behind a change that holds the VM's lock.  Any other must not delay an HA restart. */
static int op_start(struct vm_call *c)
{
	json_auto_t *utf8 = json_string(c->vmx);
	MACHINE_AUTO struct hv_machine *m = NULL;
	int r = check_not_supervised(c);

	if (r)
		return r;
	if (js_string(c->args, "host"))
		return err_set(c->err, ERR_GONE,
			       "--host needs the host daemon; start it with 'systemctl start lunette-hostd'");
	if (!utf8)
		return err_set(c->err, ERR_INVALID, "cannot start %s: the path is not valid UTF-8; rename it", c->vmx);
	if (js_string(c->args, "overlay"))
		return start_overlay(c);
	r = vm_recover_unlocked(c);
	if (!r)
		r = hv_machine_load(c->vmx, c->store, &m, c->err);
	if (!r)
		r = check_start(c, m);
	if (r)
		return r;
	if (is_being_changed(c, m))
		return start_after_change(c);
	r = start_supervisor(c, m);
	/* A change can take the VM's lock after that check, and may have ended again by now. */
	if (r == -EBUSY && !hv_lock_is_for_run(c->vmx))
		return start_after_change(c);
	return r;
}

/* The supervisor has a command of the operation's name. */
static int forward(struct vm_call *c)
{
	CTL_AUTO struct ctl_client *sv = NULL;
	int r = supervisor_connect(c, &sv);

	if (r)
		return r;
	return supervisor_call(c, sv, c->op->name, json_deep_copy(c->args));
}

static int op_resume(struct vm_call *c)
{
	MACHINE_AUTO struct hv_machine *m = NULL;
	int r = forward(c);

	return r == -ENODEV && !hv_machine_load(c->vmx, c->store, &m, NULL) && m->suspended ? op_start(c) : r;
}

static int op_suspend(struct vm_call *c)
{
	CTL_AUTO struct ctl_client *sv = NULL;
	int r;

	js_str(c->result, "vmx", c->vmx);
	vm_state_put(c->result, VM_STATE_SUSPENDED, VM_REASON_NONE);
	r = supervisor_connect(c, &sv);
	if (r)
		return r;
	return supervisor_end(c, sv, "suspend", NULL, SUSPEND_TIMEOUT_S);
}

static int op_screenshot(struct vm_call *c)
{
	const char *path = js_string(c->args, "file");
	CTL_AUTO struct ctl_client *sv = NULL;
	json_auto_t *reply = NULL;
	FD_AUTO int fd = -1;
	int r = supervisor_connect(c, &sv);

	if (r)
		return r;
	if (vm_is_config(path) || str_ends_nocase(path, ".vmdk"))
		return err_set(c->err, ERR_REFUSED, "will not write a screenshot to %s; name a .png file", path);
	/* With O_APPEND, a datastore reports errors at once. */
	fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_APPEND | O_CLOEXEC, 0600);
	js_str(c->result, "file", path);
	return fd < 0 ? err_sys(c->err, errno, "cannot create %s", path)
		      : ctl_call(sv, "screenshot", NULL, fd, NULL, &reply, c->err);
}

#define CONTROL (VM_OP_CHANGES | VM_OP_RUNTIME | VM_OP_STANDALONE)

static const struct vm_op operations[] = {
	{ .name = "start",
	  .summary = "start a VM in the background, or resume a suspended one",
	  .args = VM_ARGS(
		  VM_TARGET, VM_ARG("just_restored", VM_ARG_FLAG, VM_ARG_LOCAL),
		  { "overlay", VM_ARG_PATH, VM_ARG_LOCAL | VM_ARG_WRITTEN, "DIR",
		    "keep all changes in DIR and write nothing to the VM's datastore" },
		  { "net", VM_ARG_CHOICE, VM_ARG_LOCAL, "vmx|user|none",
		    "the configured networks (default), QEMU's user network, or disconnected" },
		  { "paused", VM_ARG_FLAG, 0, NULL, "do not run the guest until 'hv resume'" },
		  { "accel", VM_ARG_CHOICE, VM_ARG_LOCAL, "auto|kvm|tcg",
		    "accelerator (default: KVM if it works, else TCG)" },
		  { "host", VM_ARG_TEXT, 0, "HOST", "the host of the cluster to start on; see hv-cluster(1)" },
		  { "qemu", VM_ARG_PROGRAM, VM_ARG_LOCAL, "PROGRAM", "QEMU executable (default: qemu-system-x86_64)" },
		  /* Starts without a CD image that is missing, or a VNC port that is taken. */
		  { "lenient", VM_ARG_FLAG, VM_ARG_LOCAL, NULL, NULL },
		  /* The VM ends with the process that runs this operation. */
		  VM_ARG("transient", VM_ARG_FLAG, VM_ARG_LOCAL),
		  /* Starts the VM only if it is still wanted on. */
		  { "restart", VM_ARG_FLAG, VM_ARG_LOCAL, NULL, NULL }),
	  .flags = VM_OP_CHANGES | VM_OP_WRITES | VM_OP_STANDALONE | VM_OP_API | VM_OP_OPERATOR | VM_OP_CONFINED |
		   VM_OP_PROMPT,
	  .host = VM_HOST_PLACED,
	  .run = op_start },
	{ .name = "reboot",
	  .summary = "ask the guest to reboot",
	  .args = VM_ARGS(VM_TARGET),
	  .flags = CONTROL | VM_OP_API | VM_OP_OPERATOR,
	  .run = forward },
	{ .name = "reset",
	  .summary = "reset a VM without a guest shutdown",
	  .args = VM_ARGS(VM_TARGET),
	  .flags = CONTROL | VM_OP_API | VM_OP_OPERATOR,
	  .run = forward },
	{ .name = "pause",
	  .summary = "stop the virtual CPUs",
	  .args = VM_ARGS(VM_TARGET),
	  .flags = CONTROL | VM_OP_API | VM_OP_OPERATOR,
	  .run = forward },
	{ .name = "resume",
	  .summary = "continue a paused or suspended VM",
	  .args = VM_ARGS(VM_TARGET),
	  .flags = CONTROL | VM_OP_WRITES | VM_OP_API | VM_OP_OPERATOR | VM_OP_CONFINED | VM_OP_PROMPT,
	  .host = VM_HOST_PLACED,
	  .run = op_resume },
	{ .name = "suspend",
	  .summary = "save a VM's memory to its datastore and end it",
	  .args = VM_ARGS(VM_TARGET),
	  .flags = CONTROL | VM_OP_WRITES | VM_OP_API | VM_OP_OPERATOR | VM_OP_PROMPT,
	  .lock = VM_LOCK_VM,
	  .run = op_suspend },
	{ .name = "screenshot",
	  .summary = "save the screen as a PNG image",
	  .args = VM_ARGS(VM_TARGET, { "file", VM_ARG_PATH, VM_ARG_MAIN, "FILE", NULL }),
	  .flags = CONTROL | VM_OP_PICTURE,
	  .run = op_screenshot },
	{ .name = "guest",
	  .summary = "send a command to qemu-guest-agent",
	  .args = VM_ARGS(VM_TARGET, { "command", VM_ARG_TEXT, VM_ARG_MAIN, "COMMAND", NULL },
			  { "arguments", VM_ARG_OBJECT, VM_ARG_OPERAND, "ARGUMENTS", NULL },
			  { "timeout", VM_ARG_NUMBER, 0, "SECONDS", "time to wait (default: 60)" }),
	  .flags = CONTROL | VM_OP_PRIVATE,
	  .secret = "reply",
	  .run = forward },
};
VM_REGISTER(operations)

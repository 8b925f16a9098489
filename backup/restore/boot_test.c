/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Boots a backup as a temporary VM that is not registered and has no network.  A lock beside the VM's folder shows that
 * its test is still running, so any later test can remove what a dead host has left.
 */
#include <sys/stat.h>

#include "backup/restore/restore.h"

#define PREFIX ".boot-test-"
#define DEFAULT_TIMEOUT_S 300u
#define STABLE_S 5u /* for which a guest without an agent must keep running after its first write */

/* Also after a cancellation. */
static int discard(struct vm_call *c, const char *folder, struct err *err)
{
	json_auto_t *names = list_directory(folder);
	struct vm_call quiet = { .env = c->env, .err = err };
	char vmx[PATH_MAX];
	int r = 0;

	for (size_t i = 0; i < json_array_size(names) && !r; i++) {
		path_format(vmx, "%s/%s", folder, json_string_value(json_array_get(names, i)));
		if (!str_ends_nocase(vmx, ".vmx"))
			continue;
		(void)vm_run_anywhere(&quiet, "stop", json_pack("{s:s, s:b}", "vm", vmx, "hard", true), NULL);
		r = vm_run_anywhere(&quiet, "delete", json_pack("{s:s}", "vm", vmx), NULL);
	}
	return r;
}

static void discard_abandoned(struct vm_call *c, const char *home)
{
	char parent[PATH_MAX], folder[PATH_MAX];
	json_auto_t *names = list_directory(path_format(parent, "%s/" VM_INSTANT_DIR, home));

	for (size_t i = 0; i < json_array_size(names); i++) {
		const char *name = json_string_value(json_array_get(names, i));
		LOCK_AUTO struct hv_lock *lock = NULL;
		struct err err;

		if (strncmp(name, PREFIX, strlen(PREFIX)) != 0 || str_ends_nocase(name, ".lck"))
			continue;
		if (hv_lock_take(path_format(folder, "%s/%s", parent, name), &lock, NULL))
			continue;
		if (discard(c, folder, &err))
			vm_warn(c, "cannot remove the VM of an earlier boot test: %s", err.msg);
	}
}

static int pass(struct vm_call *c, const char *evidence, uint64_t seconds)
{
	js_str(c->result, "evidence", evidence);
	js_u64(c->result, "seconds", seconds);
	return 0;
}

static int watch(struct vm_call *c, const char *vmx)
{
	const uint64_t timeout = js_number(c->args, "timeout") ?: DEFAULT_TIMEOUT_S;
	const bool needs_agent = js_flag(c->args, "agent");
	unsigned since_write = 0;

	for (uint64_t seconds = 0; seconds <= timeout || since_write; seconds++) {
		json_auto_t *status = NULL;
		const int r = vm_run_anywhere(c, "status", json_pack("{s:s}", "vm", vmx), &status);

		if (r)
			return r;
		if (js_is(status, "state", "off") || (since_write && !js_is(status, "state", "on")))
			return err_set(c->err, ERR_CHILD, "the guest has stopped");
		if (vm_guest_service(status))
			return pass(c, "agent", seconds);
		if (since_write || (!needs_agent && js_number(json_object_get(status, "usage"), "disk_written_bytes")))
			since_write++;
		if (since_write > STABLE_S)
			return pass(c, "disk writes", seconds);
		if (!progress_report(c->progress, "boot", min_u64(seconds, timeout), timeout, "seconds"))
			return err_set(c->err, ERR_INTERRUPTED, "cancelled");
		sleep(1);
	}
	return err_set(
		c->err, ERR_CHILD,
		"the guest has not %s within %llu seconds; to see its screen, restore it with --instant --no-move",
		needs_agent ? "started its agent" : "written to a disk or started its agent",
		(unsigned long long)timeout);
}

static int boot(struct vm_call *c, const struct backup_point *source, const char *home, const char *name)
{
	json_t *args = json_pack("{s:s, s:I, s:s, s:s, s:b}", "from", source->set.dir, "id", (json_int_t)source->id,
				 "dir", home, "name", name, "instant", true);
	json_auto_t *restored = NULL;
	int r = vm_run(c->env, "restore.isolated", args, c->progress, &restored, c->err);
	const char *vmx = js_string(restored, "vmx");

	if (!r)
		r = vm_run_anywhere(c, "start", json_pack("{s:s, s:s, s:b}", "vm", vmx, "net", "none", "lenient", true),
				    NULL);
	if (!r)
		r = watch(c, vmx);
	if (r)
		err_wrap(c->err, "the boot test of %s has failed", js_string(c->args, "backup"));
	return r;
}

static int op_test(struct vm_call *c)
{
	BACKUP_POINT_AUTO struct backup_point source = { 0 };
	LOCK_AUTO struct hv_lock *lock = NULL;
	char home[PATH_MAX], parent[PATH_MAX], folder[PATH_MAX];
	struct err err;
	int r = backup_point_open(c, &source);

	if (!r)
		r = backup_choose_home(c, &source, js_string(c->args, "dir"), home);
	if (!r)
		r = hostd_check_writable(hostd_of(c), home, c->err);
	if (!r)
		r = vm_instant_dir(c, home, parent);
	if (r)
		return r;
	discard_abandoned(c, home);
	path_format(folder, "%s/" PREFIX "%llx", parent, (unsigned long long)clock_wall_us());
	r = hv_lock_take(folder, &lock, c->err);
	if (r)
		return r;
	r = boot(c, &source, home, path_basename(folder));
	if (discard(c, folder, &err))
		vm_warn(c, "the next boot test removes %s: %s", folder, err.msg);
	return r;
}

static int recover(struct vm_call *c)
{
	json_auto_t *survey = vm_datastore_survey(c->env, NULL);
	json_auto_t *running = vm_running(c->env);
	const char *mountpoint, *vmx;
	char home[PATH_MAX];
	json_t *unused;

	json_object_foreach(running, vmx, unused)
		if (vm_restore_home(c->env, vmx, home) && !vm_datastore_enter(survey, home, NULL))
			discard_abandoned(c, home);
	json_object_foreach(survey, mountpoint, unused)
		if (!vm_datastore_enter(survey, mountpoint, NULL))
			discard_abandoned(c, mountpoint);
	return vm_recover_creation(c);
}

static const struct vm_op operations[] = {
	{ .name = "backup.test",
	  .summary = "boot a backup without a network, and discard the VM",
	  .args = VM_ARGS(BACKUP_ARG,
			  { "timeout", VM_ARG_NUMBER, 0, "SECONDS", "time for the guest to boot (default: 300)" },
			  { "agent", VM_ARG_FLAG, 0, NULL,
			    "require VMware Tools or the guest agent; writes to a disk are not enough" },
			  BACKUP_DIR_ARG),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .output = "Evidence=evidence Seconds=seconds",
	  .run = op_test,
	  .recover = recover },
};
VM_REGISTER(operations)

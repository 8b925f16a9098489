/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Boots a backup as a temporary VM that is not registered and has no network.  A lock beside the VM's folder shows that
 * its test is still running, so any later test can remove what a dead host has left.
 */
#include <sys/stat.h>

#include "backup/restore/restore.h"

#define PREFIX ".boot-test-"

static const char *const evidence_names[] = { [VM_SIGN_SERVICE] = "agent",
					      [VM_SIGN_LOGIN] = "console",
					      [VM_SIGN_WRITES] = "disk writes" };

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

static int judge(struct vm_call *c, const char *vmx)
{
	const bool needs_agent = js_flag(c->args, "agent");
	const struct vm_boot_params params = { .timeout_s = (unsigned)min_u64(js_number(c->args, "timeout"), UINT_MAX),
					       .proof = needs_agent ? VM_PROOF_SERVICE : VM_PROOF_WRITES,
					       .anywhere = true };
	struct vm_boot_result boot;
	const int r = vm_boot_test(c, vmx, &params, &boot);

	if (r)
		return r;
	if (!boot.sign)
		return err_set(c->err, ERR_CHILD,
			       "the guest has not %s within %u seconds; to see its screen, restore it with "
			       "--instant --no-move",
			       needs_agent ? "started its agent" : "written to a disk or started its agent",
			       params.timeout_s ?: VM_BOOT_TIMEOUT_S);
	if (boot.verdict != VM_BOOT_SUCCEEDED)
		return err_set(c->err, ERR_CHILD, "%s", boot.evidence);
	js_str(c->result, "evidence", evidence_names[boot.sign]);
	js_u64(c->result, "seconds", boot.seconds);
	return 0;
}

static int boot(struct vm_call *c, const struct backup_point *source, const char *home, const char *name)
{
	json_t *args = json_pack("{s:s, s:I, s:s, s:s, s:b}", "from", source->set.dir, "id", (json_int_t)source->id,
				 "dir", home, "name", name, "instant", true);
	json_auto_t *restored = NULL;
	int r = vm_run(c->env, "restore.isolated", args, c->progress, &restored, c->err);

	if (!r)
		r = judge(c, js_string(restored, "vmx"));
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
	VM_DATASTORES_AUTO struct vm_datastores *survey = vm_datastores_survey(c->env, NULL);
	json_auto_t *running = vm_running(c->env);
	const char *vmx;
	char home[PATH_MAX];
	json_t *unused;

	json_object_foreach(running, vmx, unused)
		if (vm_restore_home(c->env, vmx, home) && !vm_datastores_enter(survey, home, NULL))
			discard_abandoned(c, home);
	VM_DATASTORES_FOREACH(survey, d)
		if (!vm_datastores_enter(survey, d->mountpoint, NULL))
			discard_abandoned(c, d->mountpoint);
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

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Returns a VM to a snapshot. */
#include <stdlib.h>
#include <unistd.h>

#include "common/number.h"
#include "vmops/ops/snapshot/session.h"
#include "vmops/recover.h"

#define KILL_TIMEOUT_S 60

/* A snapshot with memory starts the VM again, which must not be refused after the power-off. */
static int admit_reverted(struct vm_call *c, const struct snap_vm *vm, int *claim_fd)
{
	DICT_AUTO struct dict *saved = NULL;
	struct snap_vmx_drive excluded;
	char state[PATH_MAX];
	size_t pos = 0;
	int r;

	if (access(vm_file(state, c->vmx, snapshot_wanted_id(c), VMSTATE_SUFFIX), F_OK))
		return 0;
	r = snap_vm_saved_config(vm, snapshot_wanted_id(c), &saved, c->err);
	if (r || !saved || snap_vm_next_excluded(vm, saved, &pos, &excluded))
		return r;
	return vm_admit_size(c->env, c->vmx, (uint64_t)number_or(dict_get(saved, "memsize"), 0), claim_fd, c->err);
}

/* The snapshot may have more hardware than the VM has now. */
static int claim_reverted(struct vm_call *c)
{
	DICT_AUTO struct dict *saved = NULL;
	struct snap_vm *vm = NULL;

	if (vm_quota_applies(c) && !snap_vm_open(c->store, c->vmx, 0, &vm, NULL))
		(void)snap_vm_saved_config(vm, snapshot_wanted_id(c), &saved, NULL);
	snap_vm_close(vm);
	return saved ? vm_quota_claim_config(c, saved) : 0;
}

/* Returns in *@options what starts the VM again. */
static int power_off_for_revert(struct snapshot_session *s, json_t **options, int *claim_fd)
{
	struct vm_call *c = s->c;
	json_auto_t *status = NULL;
	struct snap_vm *vm = NULL;
	int r = snap_vm_open(c->store, c->vmx, SNAP_OPEN_WRITE | SNAP_VM_LATER, &vm, c->err);

	if (!r)
		r = snap_vm_check_revert(vm, snapshot_wanted_id(c), c->err);
	if (!r)
		r = admit_reverted(c, vm, claim_fd);
	snap_vm_close(vm);
	if (!r)
		r = ctl_call(s->guard.sv, "status", NULL, -1, NULL, &status, c->err);
	if (!r)
		r = supervisor_end(c, s->guard.sv, "kill", NULL, KILL_TIMEOUT_S);
	*options = json_pack("{s:s, s:s*, s:s*}", "vm", c->vmx, "net",
			     js_string(json_object_get(status, "options"), "net"), "qemu",
			     js_string(json_object_get(status, "options"), "qemu"));
	ctl_close(s->guard.sv);
	s->guard.sv = NULL;
	return r;
}

/* Adds the disks of @config to the object @disks, with their nodes. */
static void list_disks(const struct vm_call *c, const struct dict *config, json_t *disks)
{
	struct snap_vmx_drive drive;

	for (size_t pos = 0; snap_vmx_next_drive(config, &pos, &drive);) {
		MEM_AUTO char *path = drive.present && drive.disk ? snap_resolve(c->store, c->vmx, drive.file) : NULL;

		if (path)
			json_object_set_new_nocheck(disks, path, json_string(drive.node));
	}
}

static bool has_node(const struct vm_files *files, const char *node)
{
	for (size_t i = 0; i < files->n; i++)
		if (files->entry[i].kind == VM_FILE_DISK && str_equal(files->entry[i].node, node))
			return true;
	return false;
}

/* Such a disk is in no snapshot, so its files stay. */
static void warn_of_detached(struct vm_call *c, const struct dict *before)
{
	json_auto_t *old = json_object();
	VM_FILES_AUTO struct vm_files now = { 0 };
	char real[PATH_MAX];
	const char *path;
	json_t *node;

	list_disks(c, before, old);
	json_object_foreach(old, path, node) {
		if (!realpath(path, real) || (!now.n && vm_files_read(c, c->vmx, NULL, &now)))
			continue;
		if (vm_files_find(&now, real) && *vm_files_find(&now, real)->node)
			continue;
		if (has_node(&now, json_string_value(node)))
			vm_warn(c,
				"%s has the snapshot's contents again; its later disk %s is now detached, and is kept",
				json_string_value(node), path);
		else
			vm_warn(c, "the disk %s was added after the snapshot, and is now detached; %s is kept",
				json_string_value(node), path);
	}
}

static int revert(struct snapshot_session *s)
{
	struct vm_call *c = s->c;
	struct vm_revert target = { .id = snapshot_wanted_id(c) };
	DICT_AUTO struct dict *config = NULL;
	int r = snapshot_session_open(s, true);

	if (!r)
		r = hv_dict_read(c->vmx, &config, c->err);
	if (r)
		return r;
	target.name = dict_get(config, "displayName");
	s->p.edit = vm_revert_mark;
	s->p.ctx = &target;
	r = snap_vm_revert(s->vm, target.id, &s->p, c->err);
	s->p.ctx = NULL;
	if (!r)
		r = vm_revert_complete(c);
	if (!r)
		warn_of_detached(c, config);
	return r;
}

static int op_revert(struct vm_call *c)
{
	struct snapshot_session s;
	json_auto_t *restart = NULL;
	FD_AUTO int admission = -1;
	int r;

	snapshot_session_begin(&s, c);
	r = snapshot_check_deltas_unshared(c, CURRENT_DELTAS);
	if (!r)
		r = claim_reverted(c);
	if (!r && s.guard.sv)
		r = power_off_for_revert(&s, &restart, &admission);
	if (r)
		return snapshot_session_end(&s, r);
	r = revert(&s);
	if (r && restart)
		snap_report_partial(c->err, "the VM was powered off, but the revert failed");
	r = snapshot_session_end(&s, r);
	if (r || !restart)
		return r;
	if (vm_state_of(c->result) == VM_STATE_SUSPENDED)
		return vm_run_step(c, "start", json_incref(restart));
	vm_warn(c, "the snapshot has no memory, so the VM is now off");
	return 0;
}

static const struct vm_op operations[] = {
	{ .name = "snapshot.revert",
	  .summary = "return to a snapshot, discarding later changes",
	  .args = VM_ARGS(VM_TARGET, SNAPSHOT_ARG, SNAPSHOT_WAIT_ARG),
	  .flags = SNAPSHOT_CHANGE | VM_OP_MERGES,
	  .lock = VM_LOCK_VM,
	  .run = op_revert },
};
VM_REGISTER(operations)

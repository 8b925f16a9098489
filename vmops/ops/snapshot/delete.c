/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Deletes snapshots, and merges the delta disks that none needs. */
#include "vmops/ops/snapshot/session.h"

/* Such a snapshot must always go again, and its delta disks are newer than any that a user could have attached. */
static bool is_temporary_or_gone(const struct snap_vm *vm, uint32_t id)
{
	struct snap_vm_info info;

	for (size_t i = 0; i < snap_vm_count(vm); i++) {
		snap_vm_info(vm, i, &info);
		if (info.uid == id)
			return str_equal(info.name, SNAP_BACKUP_SNAPSHOT) ||
			       str_equal(info.description, CLONE_SNAPSHOT);
	}
	return true;
}

static int consolidate(struct snapshot_session *s, bool forgotten)
{
	MEM_AUTO char *held = NULL;
	const int r = snap_vm_consolidate(s->vm, &s->p, forgotten, &held, s->c->err);

	if (!r && held)
		vm_warn(s->c, "%s stays, with its delta disks: other disks read it", held);
	return r;
}

static void warn_unmerged(struct vm_call *c, const char *reason)
{
	vm_warn(c, "the snapshot is deleted, but the VM needs consolidation: %s", reason);
}

/* The deletion of a snapshot with two branches leaves their delta disks.  They are merged when the last one goes. */
static void merge_leftovers(struct snapshot_session *s)
{
	if (snap_vm_count(s->vm) || !consolidate(s, false))
		return;
	warn_unmerged(s->c, s->c->err->msg);
	err_clear(s->c->err);
}

static int op_delete(struct vm_call *c)
{
	struct snapshot_session s;
	bool is_users;
	int r;

	snapshot_session_begin(&s, c);
	r = snapshot_session_open_for_merge(&s);
	s.p.may_be_gone = js_flag(c->args, "if_there");
	is_users = !r && !is_temporary_or_gone(s.vm, snapshot_wanted_id(c));
	if (is_users)
		r = snapshot_check_deltas_unshared(c, ALL_OWN_DELTAS);
	if (!r)
		r = snap_vm_delete(s.vm, snapshot_wanted_id(c), &s.p, c->err);
	if (!r && snap_vm_why_unmerged(s.vm))
		warn_unmerged(c, snap_vm_why_unmerged(s.vm));
	else if (!r && is_users)
		merge_leftovers(&s);
	return snapshot_session_end(&s, r);
}

static int op_consolidate(struct vm_call *c)
{
	struct snapshot_session s;
	int r;

	snapshot_session_begin(&s, c);
	r = snapshot_session_open_for_merge(&s);
	if (!r && !js_flag(c->args, "pending"))
		r = snapshot_check_deltas_unshared(c, ALL_OWN_DELTAS);
	if (!r)
		r = consolidate(&s, !js_flag(c->args, "pending"));
	return snapshot_session_end(&s, r);
}

/* The argument "only" has the IDs of the snapshots that a user has agreed to lose. */
static int check_confirmed(struct vm_call *c, const struct snap_vm *vm)
{
	const json_t *only = json_object_get(c->args, "only");
	struct snap_vm_info info;
	char id[PATH_MAX];

	for (size_t i = 0; only && i < snap_vm_count(vm); i++) {
		snap_vm_info(vm, i, &info);
		if (string_index(only, path_format(id, "%u", info.uid)) < 0)
			return err_set(
				c->err, ERR_STALE,
				"no snapshot is deleted, because the confirmation did not include %s; confirm again",
				info.name);
	}
	return 0;
}

static int op_delete_all(struct vm_call *c)
{
	struct snapshot_session s;
	const char *spare;
	bool had_snapshots;
	int r;

	snapshot_session_begin(&s, c);
	r = snapshot_session_open_for_merge(&s);
	had_snapshots = !r && snap_vm_count(s.vm);
	if (!r)
		r = check_confirmed(c, s.vm);
	if (!r)
		r = snapshot_check_deltas_unshared(c, ALL_OWN_DELTAS);
	if (!r)
		r = snap_vm_delete_all(s.vm, &s.p, c->err);
	if (r)
		return snapshot_session_end(&s, r);
	r = consolidate(&s, false);
	if (r && had_snapshots)
		snap_report_partial(c->err, "the snapshots are deleted, but the VM needs consolidation");
	if (!r && !snap_vm_needs_consolidation(s.vm) && (spare = vm_spare_delta(c, s.vm)) != NULL)
		vm_warn(c, "%s needs consolidation: run 'hv snapshot consolidate'", spare);
	return snapshot_session_end(&s, r);
}

static const struct vm_op operations[] = {
	{ .name = "snapshot.delete",
	  .summary = "delete a snapshot and merge its delta disks",
	  .args = VM_ARGS(VM_TARGET, SNAPSHOT_ARG,
			  { "if_there", VM_ARG_FLAG, 0, NULL, "succeed if the snapshot does not exist" },
			  SNAPSHOT_WAIT_ARG),
	  .flags = SNAPSHOT_CHANGE | VM_OP_MERGES,
	  .lock = VM_LOCK_VM,
	  .run = op_delete,
	  .recover = snapshot_recover_change },
	{ .name = "snapshot.delete-all",
	  .summary = "delete all snapshots",
	  .args = VM_ARGS(VM_TARGET, SNAPSHOT_WAIT_ARG, VM_ARG("only", VM_ARG_NAMES, 0)),
	  .flags = SNAPSHOT_CHANGE | VM_OP_MERGES,
	  .lock = VM_LOCK_VM,
	  .run = op_delete_all,
	  .recover = snapshot_recover_change },
	{ .name = "snapshot.consolidate",
	  .summary = "merge delta disks that no snapshot needs",
	  .args = VM_ARGS(VM_TARGET, SNAPSHOT_WAIT_ARG, { "pending", VM_ARG_FLAG, VM_ARG_LOCAL, NULL, NULL }),
	  .flags = SNAPSHOT_CHANGE | VM_OP_MERGES,
	  .lock = VM_LOCK_VM,
	  .run = op_consolidate,
	  .recover = snapshot_recover_change },
};
VM_REGISTER(operations)

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Takes a snapshot of a VM, and renames one. */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "vmops/files/saved_memory.h"
#include "vmops/ops/snapshot/session.h"

/* A guest that continued with its old cache of an excluded disk would overwrite newer files there. */
static int check_memory(const struct snapshot_session *s)
{
	struct snap_vmx_drive drive;
	size_t pos = 0;

	if (!js_flag(s->c->args, "memory") || !snap_vm_next_excluded(s->vm, NULL, &pos, &drive))
		return 0;
	return err_set(s->c->err, ERR_REFUSED,
		       "cannot save memory: snapshots exclude the disk %s, so a revert would corrupt it; "
		       "take the snapshot without memory",
		       drive.node);
}

static int check_disks_unshared(const struct snapshot_session *s)
{
	json_auto_t *paths = json_object();
	char real[PATH_MAX];

	for (size_t i = 0; i < snap_vm_ndisks(s->vm); i++)
		if (realpath(snap_vm_disk(s->vm, i)->path, real))
			json_object_set_nocheck(paths, real, json_null());
	return vm_disks_check_snapshot(s->c, paths);
}

/* Pauses or quiesces a running guest.  Writes @state if the snapshot includes memory. */
static int prepare_guest(struct snapshot_session *s, const char *state)
{
	struct vm_call *c = s->c;
	DICT_AUTO struct dict *config = NULL;
	const char *suspended;
	char path[PATH_MAX];
	int r;

	(void)unlink(state);
	if (s->guard.sv && js_flag(c->args, "memory"))
		return supervisor_call(c, s->guard.sv, "save", json_pack("{s:s}", "path", state));
	if (s->guard.sv)
		return supervisor_call(c, s->guard.sv, "freeze",
				       json_pack("{s:b}", "quiesce", !js_flag(c->args, "no_quiesce")));
	r = hv_dict_read(c->vmx, &config, c->err);
	if (r || !js_flag(c->args, "memory"))
		return r;
	suspended = dict_get(config, KEY_CHECKPOINT) ?: "";
	if (!str_ends_nocase(suspended, VMSTATE_SUFFIX))
		return err_set(c->err, ERR_INVALID,
			       "cannot save memory: the VM was not started by 'hv start'; start it, or omit --memory");
	path_beside(path, c->vmx, path_basename(suspended));
	r = saved_memory_check_disks(c->store, c->vmx, config, path, c->err);
	if (r) {
		err_wrap(c->err, "cannot save memory");
		return r;
	}
	return copy_file(path, state, c->progress, c->err);
}

static enum snap_consistency consistency_of(const struct snapshot_session *s)
{
	if (js_flag(s->c->args, "memory"))
		return SNAP_CONSISTENCY_MEMORY;
	if (!s->live.runs)
		return snap_vm_consistency_at_rest(s->vm);
	if (js_flag(s->c->result, "quiesced") || js_flag(s->c->args, "frozen_by_caller"))
		return SNAP_CONSISTENCY_QUIESCED;
	return SNAP_CONSISTENCY_CRASH;
}

static const char *why_not_quiesced(const struct snapshot_session *s)
{
	if (!s->live.runs)
		return "the VM is suspended; resume it first";
	if (!s->guard.sv)
		return "the VM was not started by Lunette; freeze its filesystems by other means";
	return "the guest did not freeze its filesystems; check that it is running VMware Tools or qemu-guest-agent, "
	       "and that its freeze scripts succeed";
}

static int note_consistency(struct snapshot_session *s)
{
	struct vm_call *c = s->c;

	s->p.consistency = consistency_of(s);
	js_str(c->result, "consistency", snap_consistency_name(s->p.consistency));
	if (s->p.consistency != SNAP_CONSISTENCY_CRASH || js_flag(c->args, "no_quiesce"))
		return 0;
	if (js_flag(c->args, "require_quiesce"))
		return err_set(c->err, ERR_REFUSED, "cannot take a quiesced snapshot: %s", why_not_quiesced(s));
	vm_warn(c, "the %s is only crash-consistent: %s",
		js_is(c->args, "name", SNAP_BACKUP_SNAPSHOT) ? "backup" : "snapshot", why_not_quiesced(s));
	return 0;
}

/* Comes before the snapshot exists, so that no revert finds its disks without their firmware state. */
static int save_firmware(const void *vmx, uint32_t id, struct err *err)
{
	char path[PATH_MAX];

	(void)unlink(vm_file(path, vmx, id, VMSTATE_SUFFIX));
	return copy_firmware_state(vmx, 0, vmx, id, err);
}

static int attach_memory(struct vm_call *c, const char *state, uint32_t id)
{
	char path[PATH_MAX];
	int r = saved_memory_record_disks(c->store, c->vmx, state, c->err);

	if (!r && rename(state, vm_file(path, c->vmx, id, VMSTATE_SUFFIX)))
		r = err_sys(c->err, errno, "cannot rename %s", state);
	if (!r)
		r = hv_sync_parent(state, c->err);
	if (r)
		snap_report_partial(c->err, "the snapshot was taken, but without the memory");
	return r;
}

/* The disks are asked in turn.  If none has changed, none had when the first was asked. */
static bool is_unchanged(const struct snapshot_session *s)
{
	const json_t *ids = json_object_get(s->c->args, "if_changed");
	const size_t n = snap_vm_ndisks(s->vm);

	if (!s->p.ops || !n || json_object_size(ids) != n || js_flag(s->c->args, "memory") || snap_vm_is_pending(s->vm))
		return false;
	for (size_t i = 0; i < n; i++) {
		const struct snap_vm_disk *disk = snap_vm_disk(s->vm, i);
		const char *since = js_string(ids, disk->node);

		if (!since || !hv_live_is_unchanged(&s->live, disk->path, since))
			return false;
	}
	return true;
}

static int refuse_unquiesced(struct snapshot_session *s, uint32_t id)
{
	const int r = id ? snap_vm_delete(s->vm, id, &s->p, s->c->err) : 0;

	if (r) {
		snap_report_partial(s->c->err, "the snapshot is only crash-consistent, and could not be deleted");
		return r;
	}
	snapshot_remove_orphans(s);
	return err_set(s->c->err, ERR_REFUSED,
		       "cannot take a quiesced snapshot: the guest thawed early or froze nothing; see the VM's log");
}

/* Only now does the supervisor know whether the guest has stayed frozen.  @id is 0 if no snapshot was needed. */
static int release_guest(struct snapshot_session *s, uint32_t id)
{
	struct vm_call *c = s->c;
	int r;

	(void)supervisor_call(c, s->guard.sv, "release", NULL);
	if (consistency_of(s) == s->p.consistency)
		return 0;
	r = id ? snap_vm_set_consistency(s->vm, id, SNAP_CONSISTENCY_CRASH, c->err) : 0;
	if (r)
		return r;
	js_str(c->result, "consistency", snap_consistency_name(SNAP_CONSISTENCY_CRASH));
	if (js_flag(c->args, "require_quiesce"))
		return refuse_unquiesced(s, id);
	vm_warn(c, "the snapshot is only crash-consistent, because the guest thawed too early or froze nothing");
	return 0;
}

/* The descriptors are cached before a snapshot.  Afterwards, reading each takes several round trips. */
static bool would_fill_chain(const struct snapshot_session *s)
{
	for (size_t i = 0; i < snap_vm_ndisks(s->vm); i++)
		if (snap_chain_deltas(s->c->store, snap_vm_disk(s->vm, i)->path) + 1 >= SNAP_ESXI_MAX_LINKS)
			return true;
	return false;
}

static void warn_of_long_chains(const struct snapshot_session *s)
{
	for (size_t i = 0; i < snap_vm_ndisks(s->vm); i++) {
		MEM_AUTO char *warning = snap_chain_warning(s->c->store, snap_vm_disk(s->vm, i)->path);

		if (warning)
			vm_warn(s->c, "%s", warning);
	}
}

static int check_name(struct vm_call *c)
{
	const char *name = js_string(c->args, "name") ?: "";

	if (*name && !name[strspn(name, " \t")])
		return err_set(c->err, ERR_INVALID, "a snapshot's name cannot be blank");
	return 0;
}

static int op_create(struct vm_call *c)
{
	struct snapshot_session s;
	char state[PATH_MAX];
	bool fills_chain;
	uint32_t id = 0;
	int r;

	if (js_flag(c->args, "require_quiesce") && (js_flag(c->args, "no_quiesce") || js_flag(c->args, "memory")))
		return err_set(c->err, ERR_INVALID,
			       "--require-quiesce cannot be combined with --no-quiesce or --memory");
	r = check_name(c);
	if (r)
		return r;
	if (js_flag(c->args, "once") && !vm_snapshot_named(c, js_string(c->args, "name") ?: "", &id)) {
		js_u64(c->result, "id", id);
		return 0;
	}
	snapshot_session_begin(&s, c);
	r = snapshot_session_open(&s, false);
	if (!r)
		r = check_memory(&s);
	for (size_t i = 0; !r && s.guard.sv && i < snap_vm_ndisks(s.vm); i++)
		r = hv_live_check_disk(&s.live, snap_vm_disk(s.vm, i)->path, c->err);
	if (!r)
		r = check_disks_unshared(&s);
	if (!r && !vm_snapshot_is_temporary(js_string(c->args, "name"), js_string(c->args, "description")))
		r = vm_quota_claim(c, &(struct vm_charge){ .amount[VM_AMOUNT_SNAPSHOTS] = 1 });
	if (r)
		return snapshot_session_end(&s, r);
	s.p.name = js_string(c->args, "name");
	s.p.description = js_string(c->args, "description");
	s.p.prepare = save_firmware;
	s.p.ctx = c->vmx;
	fills_chain = would_fill_chain(&s);
	r = prepare_guest(&s, vm_file(state, c->vmx, 0, "-Snapshot0" VMSTATE_SUFFIX));
	if (!r)
		r = note_consistency(&s);
	if (!r && !is_unchanged(&s))
		r = snap_vm_snapshot(s.vm, &s.p, &id, c->err);
	if (!r && js_flag(c->args, "memory"))
		r = attach_memory(c, state, id);
	if (!r && s.guard.sv)
		r = release_guest(&s, id);
	if (r)
		(void)unlink(state);
	if (!r && id && fills_chain)
		warn_of_long_chains(&s);
	js_u64(c->result, "id", id);
	return snapshot_session_end(&s, r);
}

static int op_rename(struct vm_call *c)
{
	const char *name = js_string(c->args, "name"), *description = js_string(c->args, "description");
	struct snap_vm *vm = NULL;
	int r = name || description ? check_name(c)
				    : err_set(c->err, ERR_INVALID, "nothing to change; give --name or --description");

	if (!r)
		r = snap_vm_open(c->store, c->vmx, SNAP_OPEN_WRITE | SNAP_VM_LATER, &vm, c->err);
	if (!r)
		r = snap_vm_rename(vm, snapshot_wanted_id(c), name, description, c->err);
	snap_vm_close(vm);
	return r;
}

static const struct vm_op operations[] = {
	{ .name = "snapshot.create",
	  .summary = "take a snapshot and print its ID",
	  .args = VM_ARGS(
		  VM_TARGET, { "name", VM_ARG_TEXT, 0, "NAME", "name of the snapshot" },
		  { "description", VM_ARG_TEXT, 0, "TEXT", "description of the snapshot" },
		  { "memory", VM_ARG_FLAG, 0, NULL, "include the memory of the running VM" },
		  { "no_quiesce", VM_ARG_FLAG, 0, NULL, "do not freeze the guest's filesystems" },
		  { "require_quiesce", VM_ARG_FLAG, 0, NULL, "fail if the snapshot would be only crash-consistent" },
		  VM_ARG("frozen_by_caller", VM_ARG_FLAG, VM_ARG_LOCAL),
		  /* A snapshot that has the name already counts as this one. */
		  VM_ARG("once", VM_ARG_FLAG, VM_ARG_LOCAL), { "if_changed", VM_ARG_OBJECT, VM_ARG_LOCAL, NULL, NULL },
		  SNAPSHOT_WAIT_ARG),
	  .flags = SNAPSHOT_CHANGE,
	  .lock = VM_LOCK_VM,
	  .run = op_create,
	  .recover = snapshot_recover_change },
	{ .name = "snapshot.rename",
	  .summary = "change the name or the description of a snapshot",
	  .args = VM_ARGS(VM_TARGET, SNAPSHOT_ARG, { "name", VM_ARG_TEXT, 0, "NAME", "the new name" },
			  { "description", VM_ARG_TEXT, 0, "TEXT", "the new description" }, SNAPSHOT_WAIT_ARG),
	  .flags = SNAPSHOT_CHANGE,
	  .lock = VM_LOCK_VM,
	  .run = op_rename },
};
VM_REGISTER(operations)

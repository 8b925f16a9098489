/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Snapshots of a VM.  snapshot/vm keeps the disks and the configuration.  Memory, UEFI variables and TPM state are in
 * files named VM-SnapshotID.*; a snapshot without a .vmstate file reverts to a VM that is off.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/number.h"
#include "vmops/files/saved_memory.h"
#include "vmops/hv_live.h"
#include "vmops/private.h"
#include "vmops/recover.h"

#define KILL_TIMEOUT_S 60

struct session {
	struct vm_call *c;
	struct vm_guard guard;
	struct hv_live live;
	struct snap_vm *vm;
	struct snap_vm_params p;
};

static uint32_t wanted_id(const struct vm_call *c)
{
	return js_number(c->args, "id") > UINT32_MAX ? 0 : (uint32_t)js_number(c->args, "id");
}

static bool find_snapshot(const struct snap_vm *vm, uint32_t id)
{
	struct snap_vm_info info;

	for (size_t i = 0; i < snap_vm_count(vm); i++) {
		snap_vm_info(vm, i, &info);
		if (info.uid == id)
			return true;
	}
	return false;
}

static void open_session(struct session *s, struct vm_call *c)
{
	*s = (struct session){ .c = c, .guard.sv = supervisor_find(c->env, c->vmx) };
}

/* The datastore's daemon changes the disks of a running VM.  It also does so for one that is off, where it can. */
static int open_vm(struct session *s, bool reverting)
{
	struct vm_call *c = s->c;
	int r = s->guard.sv ? -EBUSY : hv_lock_take(c->vmx, &s->guard.off, c->err);
	bool runs = r == -EBUSY, mounted;
	char host[256];

	if (r && !runs)
		return r;
	if (runs && vm_lock_is_remote(c->env, c->vmx, host, sizeof(host)))
		return vm_refuse_running(c);
	r = hv_live_open(&s->live, c->env->control_dirs, c->vmx, c->err);
	if (r && (runs || r != -ENOENT)) {
		err_wrap(c->err, "the VM is running");
		return r;
	}
	mounted = !r;
	r = snap_vm_open(c->store, c->vmx, SNAP_OPEN_WRITE | SNAP_VM_LATER, &s->vm, c->err);
	if (r)
		return r;
	s->live.store = c->store;
	s->live.vm = s->vm;
	s->live.progress = s->p.progress = c->progress;
	s->live.runs = runs || (mounted && hv_live_runs(&s->live));
	if (mounted && (s->live.runs || (!reverting && hv_live_has_all(&s->live) && !snap_vm_is_spread(s->vm))))
		s->p.ops = &s->live.ops;
	s->p.off = !s->live.runs;
	return 0;
}

/* finish() seals the saved memory again. */
static int open_for_merge(struct session *s)
{
	const int r = open_vm(s, false);

	if (!r)
		saved_memory_unseal(s->c->store, s->c->vmx);
	return r;
}

/* Removes our files of snapshots that no longer exist, except a state that the VM is suspended in. */
static void remove_orphans(struct session *s)
{
	char path[PATH_MAX], prefix[PATH_MAX];
	const size_t n = strlen(vm_file(prefix, path_basename(s->c->vmx), 0, "-Snapshot"));
	json_auto_t *names = list_directory(path_beside(path, s->c->vmx, "."));
	DICT_AUTO struct dict *config = NULL;
	json_t *entry;
	unsigned id;
	size_t i;

	json_array_foreach(names, i, entry) {
		const char *name = json_string_value(entry);
		const bool is_state = str_ends_nocase(name, VMSTATE_SUFFIX) ||
				      str_ends_nocase(name, HV_EFI_VARS_SUFFIX) || str_ends_nocase(name, HV_TPM_SUFFIX);

		if (!is_state || !is_vm_file(s->c->vmx, name) || strncmp(name, prefix, n) != 0)
			continue;
		if (sscanf(name + n, "%u", &id) != 1 || find_snapshot(s->vm, id))
			continue;
		if (!config && hv_dict_read(s->c->vmx, &config, NULL))
			return;
		if (!str_equal(name, dict_get(config, KEY_CHECKPOINT)))
			(void)unlink(path_beside(path, s->c->vmx, name));
	}
}

static int finish(struct session *s, int r)
{
	if (!r)
		remove_orphans(s);
	if (s->vm)
		saved_memory_seal(s->c->store, s->c->vmx);
	js_bool(s->c->result, "running", s->live.runs);
	if (s->live.runs)
		js_u64(s->c->result, "paused_us", s->live.paused_us);
	snap_vm_close(s->vm);
	hv_live_close(&s->live);
	vm_guard_release(&s->guard);
	vm_quota_settle(s->c, s->c->vmx);
	return r;
}

int vm_snapshots_recover(struct vm_call *c)
{
	struct session s;
	int r;

	open_session(&s, c);
	r = open_for_merge(&s);
	if (!r)
		r = snap_vm_settle(s.vm, &s.p, c->err);
	return finish(&s, r);
}

/* ---- other VMs that have a delta disk attached ---- */

enum deltas { CURRENT_DELTAS, ALL_OWN_DELTAS };

static void note_parent(void *parent, const struct snap_extent_info *x)
{
	path_format(parent, "%s", x->parent ?: "");
}

static bool is_own(const struct vm_files *files, const char *path)
{
	const struct vm_file_entry *f = vm_files_find(files, path);

	return f && !f->borrowed;
}

static int check_deltas_unshared(struct vm_call *c, enum deltas which)
{
	VM_DATASTORES_AUTO struct vm_datastores *datastores = vm_datastores_survey(c->env, NULL);
	json_auto_t *paths = json_object(), *nodes = json_object();
	VM_FILES_AUTO struct vm_files files = { 0 };

	(void)vm_files_collect(c, datastores, c->vmx, NULL, &files);
	for (const struct vm_file_entry *f = files.entry; f < files.entry + files.n; f++) {
		const bool is_current = *f->node && !json_object_get(nodes, f->node);
		char parent[PATH_MAX] = "", real[PATH_MAX];
		if (f->kind != VM_FILE_DISK || f->borrowed || vm_datastores_error(datastores, f->path, NULL))
			continue;
		js_bool(nodes, f->node, true);
		if (which == CURRENT_DELTAS ? is_current : same_directory(f->path, c->vmx))
			(void)snap_disk_read_extents(c->store, f->path, note_parent, parent, NULL);
		if (*parent)
			json_object_set_nocheck(paths, f->path, json_null());
		if (*parent && which == ALL_OWN_DELTAS && realpath(parent, real) && is_own(&files, real))
			json_object_set_nocheck(paths, real, json_null());
	}
	return vm_files_check_unshared(c, paths,
				       which == CURRENT_DELTAS ? "cannot remove the delta disk" : "cannot merge");
}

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

/* ---- create ---- */

/* A guest that continued with its old cache of an excluded disk would overwrite newer files there. */
static int check_memory(const struct session *s)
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

static int check_disks_unshared(const struct session *s)
{
	json_auto_t *paths = json_object();
	char real[PATH_MAX];

	for (size_t i = 0; i < snap_vm_ndisks(s->vm); i++)
		if (realpath(snap_vm_disk(s->vm, i)->path, real))
			json_object_set_nocheck(paths, real, json_null());
	return vm_disks_check_snapshot(s->c, paths);
}

/* Pauses or quiesces a running guest.  Writes @state if the snapshot includes memory. */
static int prepare_guest(struct session *s, const char *state)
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

static enum snap_consistency consistency_of(const struct session *s)
{
	if (js_flag(s->c->args, "memory"))
		return SNAP_CONSISTENCY_MEMORY;
	if (!s->live.runs)
		return snap_vm_consistency_at_rest(s->vm);
	if (js_flag(s->c->result, "quiesced") || js_flag(s->c->args, "frozen_by_caller"))
		return SNAP_CONSISTENCY_QUIESCED;
	return SNAP_CONSISTENCY_CRASH;
}

static const char *why_not_quiesced(const struct session *s)
{
	if (!s->live.runs)
		return "the VM is suspended; resume it first";
	if (!s->guard.sv)
		return "the VM was not started by Lunette; freeze its filesystems by other means";
	return "the guest did not freeze its filesystems; check that it is running VMware Tools or qemu-guest-agent, "
	       "and that its freeze scripts succeed";
}

static int note_consistency(struct session *s)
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
static bool is_unchanged(const struct session *s)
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

static int refuse_unquiesced(struct session *s, uint32_t id)
{
	const int r = id ? snap_vm_delete(s->vm, id, &s->p, s->c->err) : 0;

	if (r) {
		snap_report_partial(s->c->err, "the snapshot is only crash-consistent, and could not be deleted");
		return r;
	}
	remove_orphans(s);
	return err_set(s->c->err, ERR_REFUSED,
		       "cannot take a quiesced snapshot: the guest thawed early or froze nothing; see the VM's log");
}

/* Only now does the supervisor know whether the guest has stayed frozen.  @id is 0 if no snapshot was needed. */
static int release_guest(struct session *s, uint32_t id)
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
static bool would_fill_chain(const struct session *s)
{
	for (size_t i = 0; i < snap_vm_ndisks(s->vm); i++)
		if (snap_chain_deltas(s->c->store, snap_vm_disk(s->vm, i)->path) + 1 >= SNAP_ESXI_MAX_LINKS)
			return true;
	return false;
}

static void warn_of_long_chains(const struct session *s)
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
	struct session s;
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
	open_session(&s, c);
	r = open_vm(&s, false);
	if (!r)
		r = check_memory(&s);
	for (size_t i = 0; !r && s.guard.sv && i < snap_vm_ndisks(s.vm); i++)
		r = hv_live_check_disk(&s.live, snap_vm_disk(s.vm, i)->path, c->err);
	if (!r)
		r = check_disks_unshared(&s);
	if (!r && !vm_snapshot_is_temporary(js_string(c->args, "name"), js_string(c->args, "description")))
		r = vm_quota_claim(c, &(struct vm_charge){ .amount[VM_AMOUNT_SNAPSHOTS] = 1 });
	if (r)
		return finish(&s, r);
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
	return finish(&s, r);
}

/* ---- revert ---- */

/* A snapshot with memory starts the VM again, which must not be refused after the power-off. */
static int admit_reverted(struct vm_call *c, const struct snap_vm *vm, int *claim_fd)
{
	DICT_AUTO struct dict *saved = NULL;
	struct snap_vmx_drive excluded;
	char state[PATH_MAX];
	size_t pos = 0;
	int r;

	if (access(vm_file(state, c->vmx, wanted_id(c), VMSTATE_SUFFIX), F_OK))
		return 0;
	r = snap_vm_saved_config(vm, wanted_id(c), &saved, c->err);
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
		(void)snap_vm_saved_config(vm, wanted_id(c), &saved, NULL);
	snap_vm_close(vm);
	return saved ? vm_quota_claim_config(c, saved) : 0;
}

/* Returns in *@options what starts the VM again. */
static int power_off_for_revert(struct session *s, json_t **options, int *claim_fd)
{
	struct vm_call *c = s->c;
	json_auto_t *status = NULL;
	struct snap_vm *vm = NULL;
	int r = snap_vm_open(c->store, c->vmx, SNAP_OPEN_WRITE | SNAP_VM_LATER, &vm, c->err);

	if (!r)
		r = snap_vm_check_revert(vm, wanted_id(c), c->err);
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

static int revert(struct session *s)
{
	struct vm_call *c = s->c;
	struct vm_revert target = { .id = wanted_id(c) };
	DICT_AUTO struct dict *config = NULL;
	int r = open_vm(s, true);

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
	struct session s;
	json_auto_t *restart = NULL;
	FD_AUTO int admission = -1;
	int r;

	open_session(&s, c);
	r = check_deltas_unshared(c, CURRENT_DELTAS);
	if (!r)
		r = claim_reverted(c);
	if (!r && s.guard.sv)
		r = power_off_for_revert(&s, &restart, &admission);
	if (r)
		return finish(&s, r);
	r = revert(&s);
	if (r && restart)
		snap_report_partial(c->err, "the VM was powered off, but the revert failed");
	r = finish(&s, r);
	if (r || !restart)
		return r;
	if (vm_state_of(c->result) == VM_STATE_SUSPENDED)
		return vm_run_step(c, "start", json_incref(restart));
	vm_warn(c, "the snapshot has no memory, so the VM is now off");
	return 0;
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
		r = snap_vm_rename(vm, wanted_id(c), name, description, c->err);
	snap_vm_close(vm);
	return r;
}

/* ---- delete ---- */

static int consolidate(struct session *s, bool forgotten)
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
static void merge_leftovers(struct session *s)
{
	if (snap_vm_count(s->vm) || !consolidate(s, false))
		return;
	warn_unmerged(s->c, s->c->err->msg);
	err_clear(s->c->err);
}

static int op_delete(struct vm_call *c)
{
	struct session s;
	bool is_users;
	int r;

	open_session(&s, c);
	r = open_for_merge(&s);
	s.p.may_be_gone = js_flag(c->args, "if_there");
	is_users = !r && !is_temporary_or_gone(s.vm, wanted_id(c));
	if (is_users)
		r = check_deltas_unshared(c, ALL_OWN_DELTAS);
	if (!r)
		r = snap_vm_delete(s.vm, wanted_id(c), &s.p, c->err);
	if (!r && snap_vm_why_unmerged(s.vm))
		warn_unmerged(c, snap_vm_why_unmerged(s.vm));
	else if (!r && is_users)
		merge_leftovers(&s);
	return finish(&s, r);
}

static int op_consolidate(struct vm_call *c)
{
	struct session s;
	int r;

	open_session(&s, c);
	r = open_for_merge(&s);
	if (!r && !js_flag(c->args, "pending"))
		r = check_deltas_unshared(c, ALL_OWN_DELTAS);
	if (!r)
		r = consolidate(&s, !js_flag(c->args, "pending"));
	return finish(&s, r);
}

/* Deleting again could remove a snapshot that was taken since, so only what had begun is finished. */
static int recover(struct vm_call *c)
{
	return vm_run_anywhere(c, "snapshot.consolidate",
			       json_pack("{s:s, s:b}", "vm", js_string(c->args, "vm"), "pending", true), NULL)
		       ?: -EINTR;
}

static int op_delete_all(struct vm_call *c)
{
	struct session s;
	const char *spare;
	bool had_snapshots;
	int r;

	open_session(&s, c);
	r = open_for_merge(&s);
	had_snapshots = !r && snap_vm_count(s.vm);
	if (!r)
		r = check_deltas_unshared(c, ALL_OWN_DELTAS);
	if (!r)
		r = snap_vm_delete_all(s.vm, &s.p, c->err);
	if (r)
		return finish(&s, r);
	r = consolidate(&s, false);
	if (r && had_snapshots)
		snap_report_partial(c->err, "the snapshots are deleted, but the VM needs consolidation");
	if (!r && !snap_vm_needs_consolidation(s.vm) && (spare = vm_spare_delta(c, s.vm)) != NULL)
		vm_warn(c, "%s needs consolidation: run 'hv snapshot consolidate'", spare);
	return finish(&s, r);
}

#define CHANGE (VM_OP_CHANGES | VM_OP_WRITES | VM_OP_STANDALONE | VM_OP_API | VM_OP_CONFINED)
#define SNAPSHOT { "id", VM_ARG_SNAPSHOT, VM_ARG_MAIN, "SNAPSHOT", NULL }
#define WAIT { "wait", VM_ARG_FLAG, 0, NULL, "wait for another change of the VM without a time limit" }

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
		  WAIT),
	  .flags = CHANGE,
	  .lock = VM_LOCK_VM,
	  .run = op_create,
	  .recover = recover },
	{ .name = "snapshot.revert",
	  .summary = "return to a snapshot, discarding later changes",
	  .args = VM_ARGS(VM_TARGET, SNAPSHOT, WAIT),
	  .flags = CHANGE | VM_OP_MERGES,
	  .lock = VM_LOCK_VM,
	  .run = op_revert },
	{ .name = "snapshot.rename",
	  .summary = "change the name or the description of a snapshot",
	  .args = VM_ARGS(VM_TARGET, SNAPSHOT, { "name", VM_ARG_TEXT, 0, "NAME", "the new name" },
			  { "description", VM_ARG_TEXT, 0, "TEXT", "the new description" }, WAIT),
	  .flags = CHANGE,
	  .lock = VM_LOCK_VM,
	  .run = op_rename },
	{ .name = "snapshot.delete",
	  .summary = "delete a snapshot and merge its delta disks",
	  .args = VM_ARGS(VM_TARGET, SNAPSHOT,
			  { "if_there", VM_ARG_FLAG, 0, NULL, "succeed if the snapshot does not exist" }, WAIT),
	  .flags = CHANGE | VM_OP_MERGES,
	  .lock = VM_LOCK_VM,
	  .run = op_delete,
	  .recover = recover },
	{ .name = "snapshot.delete-all",
	  .summary = "delete all snapshots",
	  .args = VM_ARGS(VM_TARGET, WAIT),
	  .flags = CHANGE | VM_OP_MERGES,
	  .lock = VM_LOCK_VM,
	  .run = op_delete_all,
	  .recover = recover },
	{ .name = "snapshot.consolidate",
	  .summary = "merge delta disks that no snapshot needs",
	  .args = VM_ARGS(VM_TARGET, WAIT, { "pending", VM_ARG_FLAG, VM_ARG_LOCAL, NULL, NULL }),
	  .flags = CHANGE | VM_OP_MERGES,
	  .lock = VM_LOCK_VM,
	  .run = op_consolidate,
	  .recover = recover },
};
VM_REGISTER(operations)

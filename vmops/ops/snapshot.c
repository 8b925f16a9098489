/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Snapshots of a VM.  snapshot/vm keeps the disks and the configuration.  Memory, UEFI variables and TPM state are in
 * files named VM-SnapshotID.*; a snapshot without a .vmstate file reverts to a VM that is off.
 */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "vmops/hv_live.h"
#include "vmops/private.h"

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

static int lock_changes(struct session *s, const char *operation)
{
	struct vm_call *c = s->c;
	int r = snap_vm_lock(c->store, c->vmx, operation, js_flag(c->args, "wait") ? c->progress : NULL,
			     &s->guard.changes, c->err);

	s->guard.sv = r ? NULL : supervisor_find(c->env, c->vmx);
	return r;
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
	if (runs && vm_remote_owner(c->env, c->vmx, host, sizeof(host)))
		return err_set(c->err, ERR_BUSY, "%s: the VM is running on host %s; run the command there", c->vmx,
			       host);
	r = hv_live_open(&s->live, c->env->control_dirs, c->vmx, c->err);
	if (r && (runs || r != -ENOENT)) {
		err_wrap(c->err, "the VM is running");
		return r;
	}
	mounted = !r;
	r = snap_vm_open(c->store, c->vmx, SNAP_OPEN_WRITE | (mounted ? SNAP_VM_LATER : 0), &s->vm, c->err);
	if (r)
		return r;
	s->live.store = c->store;
	s->live.vm = s->vm;
	s->live.progress = s->p.progress = c->progress;
	s->live.runs = runs || (mounted && hv_live_runs(&s->live));
	if (mounted && (s->live.runs || (!reverting && hv_live_has_all(&s->live) && !snap_vm_is_spread(s->vm))))
		s->p.ops = &s->live.ops;
	return 0;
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

	if (hv_dict_read(s->c->vmx, &config, NULL))
		return;
	json_array_foreach(names, i, entry) {
		const char *name = json_string_value(entry);

		if ((str_ends_nocase(name, VMSTATE_SUFFIX) || str_ends_nocase(name, HV_EFI_VARS_SUFFIX) ||
		     str_ends_nocase(name, HV_TPM_SUFFIX)) &&
		    is_vm_file(s->c->vmx, name) && strncmp(name, prefix, n) == 0 && sscanf(name + n, "%u", &id) == 1 &&
		    !find_snapshot(s->vm, id) && strcmp(name, dict_get(config, KEY_CHECKPOINT) ?: "") != 0)
			(void)unlink(path_beside(path, s->c->vmx, name));
	}
}

static int finish(struct session *s, int r)
{
	if (!r)
		remove_orphans(s);
	js_bool(s->c->result, "running", s->live.runs);
	if (s->live.runs)
		js_u64(s->c->result, "paused_us", s->live.paused_us);
	snap_vm_close(s->vm);
	hv_live_close(&s->live);
	vm_guard_release(&s->guard);
	return r;
}

/* ---- create ---- */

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
	if (str_ends_nocase(suspended, VMSTATE_SUFFIX))
		return copy_file(path_beside(path, c->vmx, path_basename(suspended)), state, c->progress, c->err);
	return err_set(c->err, ERR_INVALID,
		       "cannot save memory: the VM was not started by 'hv start'; start it, or omit --memory");
}

static int save_state_files(struct vm_call *c, const char *state, uint32_t id)
{
	char path[PATH_MAX];
	int r = copy_firmware_state(c->vmx, 0, c->vmx, id, c->err);

	(void)unlink(vm_file(path, c->vmx, id, VMSTATE_SUFFIX));
	if (!r && js_flag(c->args, "memory"))
		r = rename(state, path) ? err_sys(c->err, errno, "cannot rename %s", state)
					: hv_sync_parent(path, c->err);
	if (r)
		err_wrap(c->err, "snapshot %u has only the disks", id);
	return r;
}

int op_snapshot_create(struct vm_call *c)
{
	struct session s = {
		.c = c, .p = { .name = js_string(c->args, "name"), .description = js_string(c->args, "description") }
	};
	int r = lock_changes(&s, "hv snapshot create") ?: open_vm(&s, false);
	char state[PATH_MAX];
	uint32_t id = 0;

	if (r)
		return finish(&s, r);
	r = prepare_guest(&s, vm_file(state, c->vmx, 0, "-Snapshot0" VMSTATE_SUFFIX))
		    ?: snap_vm_snapshot(s.vm, &s.p, &id, c->err);
	if (!r)
		r = save_state_files(c, state, id);
	if (!r && s.guard.sv)
		(void)supervisor_call(c, s.guard.sv, "release", NULL);
	if (r)
		(void)unlink(state);
	for (size_t i = 0; !r && i < snap_vm_ndisks(s.vm); i++) {
		MEM_AUTO char *warning = snap_chain_warning(c->store, snap_vm_disk(s.vm, i)->path);

		if (warning)
			vm_warn(c, "%s", warning);
	}
	js_u64(c->result, "id", id);
	return finish(&s, r);
}

/* ---- revert ---- */

/* Returns in *@options what starts the VM again. */
static int power_off_for_revert(struct session *s, json_t **options)
{
	struct vm_call *c = s->c;
	json_auto_t *status = NULL;
	struct snap_vm *vm = NULL;
	int r = snap_vm_open(c->store, c->vmx, 0, &vm, c->err);

	if (!r && !find_snapshot(vm, wanted_id(c)))
		r = err_set(c->err, ERR_NOT_FOUND, "%s: no snapshot %u; see 'hv snapshot list'", c->vmx, wanted_id(c));
	snap_vm_close(vm);
	if (!r)
		r = ctl_call(s->guard.sv, "status", NULL, -1, NULL, &status, c->err)
			    ?: supervisor_end(c, s->guard.sv, "kill", NULL, KILL_TIMEOUT_S);
	*options = json_pack("{s:s, s:s*, s:s*}", "vm", c->vmx, "net",
			     js_string(json_object_get(status, "options"), "net"), "qemu",
			     js_string(json_object_get(status, "options"), "qemu"));
	ctl_close(s->guard.sv);
	s->guard.sv = NULL;
	return r;
}

static int restore_state(struct vm_call *c)
{
	json_auto_t *settings = json_object();
	DICT_AUTO struct dict *config = NULL;
	char state[PATH_MAX];
	const bool has_memory = !access(vm_file(state, c->vmx, wanted_id(c), VMSTATE_SUFFIX), F_OK);
	int r = hv_dict_read(c->vmx, &config, c->err) ?: copy_firmware_state(c->vmx, wanted_id(c), c->vmx, 0, c->err);

	if (r)
		return r;
	settings_new_genid(settings, config);
	if (dict_get(config, KEY_POWER))
		settings_set(settings, "", KEY_POWER, "off");
	if (has_memory || str_ends_nocase(dict_get(config, KEY_CHECKPOINT) ?: "", VMSTATE_SUFFIX))
		settings_set(settings, "", KEY_CHECKPOINT, has_memory ? path_basename(state) : NULL);
	js_str(c->result, "state", has_memory ? "suspended" : "off");
	return json_object_size(settings) ? settings_save(settings, c->store, c->vmx, c->err) : 0;
}

/* The VM's own saved state is detached first: it must never be resumed on the reverted disks. */
static int revert(struct session *s)
{
	struct vm_call *c = s->c;
	DICT_AUTO struct dict *config = NULL;
	int r = open_vm(s, true) ?: hv_dict_read(c->vmx, &config, c->err);
	const char *suspended = r ? "" : dict_get(config, KEY_CHECKPOINT) ?: "";

	if (*suspended && !s->live.runs && find_snapshot(s->vm, wanted_id(c))) {
		snap_vm_close(s->vm);
		s->vm = NULL;
		r = config_set(c->store, c->vmx, KEY_CHECKPOINT, NULL, c->err)
			    ?: snap_vm_open(c->store, c->vmx, SNAP_OPEN_WRITE, &s->vm, c->err);
	}
	if (!r)
		r = snap_vm_revert(s->vm, wanted_id(c), &s->p, c->err) ?: restore_state(c);
	if (!r)
		remove_suspend_file(c->vmx, suspended);
	return r;
}

int op_snapshot_revert(struct vm_call *c)
{
	struct session s = { .c = c };
	json_auto_t *restart = NULL;
	int r = lock_changes(&s, "hv snapshot revert");

	if (!r && s.guard.sv)
		r = power_off_for_revert(&s, &restart);
	r = finish(&s, r ?: revert(&s));
	if (r || !restart)
		return r;
	if (js_is(c->result, "state", "suspended"))
		return vm_run_step(c, "start", json_incref(restart));
	vm_warn(c, "the snapshot has no memory, so the VM is now off");
	return 0;
}

/* ---- delete ---- */

int op_snapshot_delete(struct vm_call *c)
{
	struct session s = { .c = c, .p.may_be_gone = js_flag(c->args, "if_there") };
	int r = lock_changes(&s, "hv snapshot delete") ?: open_vm(&s, false);

	return finish(&s, r ?: snap_vm_delete(s.vm, wanted_id(c), &s.p, c->err));
}

static int consolidate(struct session *s, bool forgotten)
{
	char *held = NULL;
	int r = snap_vm_consolidate(s->vm, &s->p, forgotten, &held, s->c->err);

	if (!r && held)
		vm_warn(s->c, "%s stays, with its delta disks: other disks read it", held);
	if (!r)
		mem_free(held);
	return r;
}

int op_snapshot_consolidate(struct vm_call *c)
{
	struct session s = { .c = c };
	int r = lock_changes(&s, "hv snapshot consolidate") ?: open_vm(&s, false);

	return finish(&s, r ?: consolidate(&s, true));
}

static void warn_about_unknown_deltas(struct session *s)
{
	struct snap_disk *d;

	for (size_t i = 0; i < snap_vm_ndisks(s->vm) && !snap_vm_needs_consolidation(s->vm); i++) {
		const char *path = snap_vm_disk(s->vm, i)->path;

		if (snap_disk_open(s->c->store, path, 0, &d, NULL))
			continue;
		if (snap_disk_nlinks(d) > snap_disk_own_base(d) + 1)
			vm_warn(s->c, "%s needs consolidation: run 'hv snapshot consolidate'", path);
		(void)snap_disk_close(d, NULL);
	}
}

int op_snapshot_delete_all(struct vm_call *c)
{
	struct session s = { .c = c };
	int r = lock_changes(&s, "hv snapshot delete-all") ?: open_vm(&s, false);
	struct snap_vm_info info;

	/* The oldest first, so that only the base disk grows. */
	while (!r && snap_vm_count(s.vm)) {
		snap_vm_info(s.vm, 0, &info);
		r = snap_vm_delete(s.vm, info.uid, &s.p, c->err);
	}
	if (!r)
		r = consolidate(&s, false);
	if (!r)
		warn_about_unknown_deltas(&s);
	return finish(&s, r);
}

/* ---- list ---- */

static int describe_snapshot(struct vm_call *c, struct snap_vm *vm, size_t i, json_t *out)
{
	struct snap_vm_info info;
	char state[PATH_MAX];
	json_t *disks;

	snap_vm_info(vm, i, &info);
	js_u64(out, "id", info.uid);
	json_object_set_new(out, "name", js_utf8(info.name));
	json_object_set_new(out, "description", js_utf8(info.description));
	js_u64(out, "created_us", info.created_us);
	js_bool(out, "current", info.current);
	js_bool(out, "memory", !access(vm_file(state, c->vmx, info.uid, VMSTATE_SUFFIX), F_OK));
	if (info.parent)
		js_u64(out, "parent", info.parent);
	disks = js_arr(out, "disks");
	for (size_t k = 0; k < info.ndisks; k++) {
		const char *node;
		char *path;
		int r = snap_vm_info_disk(vm, i, k, &node, &path, c->err);

		if (r)
			return js_flag(c->args, "partial") ? 0 : r;
		json_array_append_new(disks, json_pack("{s:o, s:o}", "node", js_utf8(node), "file", js_utf8(path)));
		mem_free(path);
	}
	return 0;
}

/* With "partial", a snapshot whose disks are not recorded is no error. */
int op_snapshot_list(struct vm_call *c)
{
	json_t *list = js_arr(c->result, "snapshots");
	struct snap_vm *vm;
	int r = snap_vm_open(c->store, c->vmx, 0, &vm, c->err);

	if (r)
		return r;
	for (size_t i = 0; i < snap_vm_count(vm) && !r; i++)
		r = describe_snapshot(c, vm, i, js_add(list));
	js_bool(c->result, "needs_consolidation", snap_vm_needs_consolidation(vm));
	snap_vm_close(vm);
	return r;
}

int vm_snapshot_disks(struct vm_call *c, uint64_t id, json_t *disks)
{
	json_auto_t *list = NULL;
	int r = vm_run(c->env, "snapshot.list", json_pack("{s:s}", "vm", c->vmx), NULL, &list, c->err);
	json_t *snapshot, *disk;
	size_t i, k;

	json_array_foreach(json_object_get(list, "snapshots"), i, snapshot)
		json_array_foreach(json_object_get(snapshot, "disks"), k, disk)
			if (!id || js_number(snapshot, "id") == id)
				json_object_set(disks, js_string(disk, "file"), json_object_get(disk, "node"));
	return r;
}

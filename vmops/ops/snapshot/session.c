/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "vmops/ops/snapshot/session.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "vmops/files/saved_memory.h"
#include "vmops/recover.h"

uint32_t snapshot_wanted_id(const struct vm_call *c)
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

void snapshot_session_begin(struct snapshot_session *s, struct vm_call *c)
{
	*s = (struct snapshot_session){ .c = c, .guard.sv = supervisor_find(c->env, c->vmx) };
}

int snapshot_session_open(struct snapshot_session *s, bool reverting)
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

int snapshot_session_open_for_merge(struct snapshot_session *s)
{
	const int r = snapshot_session_open(s, false);

	if (!r)
		saved_memory_unseal(s->c->store, s->c->vmx);
	return r;
}

void snapshot_remove_orphans(struct snapshot_session *s)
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

int snapshot_session_end(struct snapshot_session *s, int r)
{
	if (!r)
		snapshot_remove_orphans(s);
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
	struct snapshot_session s;
	int r;

	snapshot_session_begin(&s, c);
	r = snapshot_session_open_for_merge(&s);
	if (!r)
		r = snap_vm_settle(s.vm, &s.p, c->err);
	return snapshot_session_end(&s, r);
}

/* ---- other VMs that have a delta disk attached ---- */

static void note_parent(void *parent, const struct snap_extent_info *x)
{
	path_format(parent, "%s", x->parent ?: "");
}

static bool is_own(const struct vm_files *files, const char *path)
{
	const struct vm_file_entry *f = vm_files_find(files, path);

	return f && !f->borrowed;
}

int snapshot_check_deltas_unshared(struct vm_call *c, enum snapshot_deltas which)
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

/* Deleting again could remove a snapshot that was taken since, so only what had begun is finished. */
int snapshot_recover_change(struct vm_call *c)
{
	return vm_run_anywhere(c, "snapshot.consolidate",
			       json_pack("{s:s, s:b}", "vm", js_string(c->args, "vm"), "pending", true), NULL)
		       ?: -EINTR;
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Moves the branches of a VM: the disks of its snapshots that its current disks do not depend on. */
#include <string.h>
#include <unistd.h>

#include "vmops/ops/move/move.h"

static bool collect_file(void *files, unsigned link, const char *path, bool fixed)
{
	(void)link;
	(void)fixed;
	return !json_array_append_new(files, json_string_nocheck(path));
}

/* A plain copy of its extent would not keep the blocks of a thick disk as they are, but keeps data behind its end. */
static int copy_disk_file(struct move *v, struct snap_disk *d, const char *file)
{
	struct vm_call *c = v->c;
	struct snap_clone_params p = { .raw = true, .progress = c->progress };
	struct snap_link_info info;
	char path[PATH_MAX];
	const int r = snap_disk_link(d, 0, &info, c->err);

	if (r)
		return r;
	vm_move_target_of(&v->to, file, path);
	if (info.nextents == 1 && info.file_bytes <= snap_disk_bytes(d) && str_ends_nocase(file, "-flat.vmdk"))
		p.format = snap_disk_provisioning(d);
	if (p.format == SNAP_F_THIN)
		return copy_file(file, path, c->progress, c->err);
	(void)unlink(path);
	c->store->accepts_earlier = true;
	return snap_disk_clone(d, c->store, path, &p, NULL, c->err);
}

/* Copies the files of one delta disk, its descriptor last. */
static int copy_branch_disk(struct move *v, const char *source)
{
	json_auto_t *files = json_array();
	struct vm_call *c = v->c;
	struct snap_disk *d = NULL;
	char path[PATH_MAX];
	int r = snap_disk_open(c->store, source, SNAP_OPEN_ALONE, &d, c->err);

	if (!r)
		r = snap_disk_files(d, collect_file, files, c->err);
	for (size_t i = 0; !r && i < json_array_size(files); i++) {
		const char *file = json_string_value(json_array_get(files, i));

		if (strcmp(file, source) != 0)
			r = copy_disk_file(v, d, file);
	}
	(void)snap_disk_close(d, NULL);
	if (r)
		return r;
	return copy_file(source, vm_move_target_of(&v->to, source, path), NULL, c->err);
}

int move_find_branches(struct move *v)
{
	const char *source;
	json_t *unused;
	void *next;
	const int r = vm_snapshot_disks(v->c, 0, v->branches);

	vm_add_parents(v->c, v->branches);
	json_object_foreach_safe(v->branches, next, source, unused)
		if (vm_move_target_has(&v->to, source))
			json_object_del(v->branches, source);
	return r;
}

int move_copy_branches(struct move *v)
{
	struct vm_call *c = v->c;
	char path[PATH_MAX];
	const char *source;
	json_t *unused;
	int r = 0;

	json_object_foreach(v->branches, source, unused)
		if (!r && access(vm_move_target_of(&v->to, source, path), F_OK))
			r = copy_branch_disk(v, source);
	json_object_foreach(v->branches, source, unused)
		if (!r)
			r = snap_disk_follow_parent(c->store, vm_move_target_of(&v->to, source, path), c->err);
	return r;
}

/* Edits the .vmsd or a snapshot's configuration at the source. */
static int name_moved_disks(const void *move, struct dict *d, struct err *err)
{
	json_auto_t *settings = json_object();
	const struct move *v = move;
	char real[PATH_MAX], moved[PATH_MAX];

	for (size_t i = 0; dict_name(d, i); i++) {
		const char *key = dict_name(d, i), *value = dict_get(d, key) ?: "";
		MEM_AUTO char *disk =
			str_ends_nocase(value, ".vmdk") ? snap_resolve(v->c->store, v->c->vmx, value) : NULL;
		MEM_AUTO char *name = NULL;

		if (!disk || !path_resolve_existing(disk, real))
			continue;
		vm_move_target_of(&v->to, real, moved);
		if (json_object_get(v->branches, real) || (access(real, F_OK) && vm_files_find(&v->files, moved)))
			name = config_file_name(v->c->store, v->c->vmx, moved);
		if (name)
			settings_set(settings, "", key, name);
	}
	return settings_apply(settings, d, err);
}

int move_switch_snapshots(struct move *v)
{
	struct vm_call *c = v->c;
	char vmsd[PATH_MAX];
	int r = 0;

	for (const struct vm_file_entry *f = v->files.entry; !r && f < v->files.entry + v->files.n; f++)
		if (f->kind == VM_FILE_STATE && str_ends_nocase(f->given, ".vmsn"))
			r = snap_vmsn_edit(c->store, f->given, name_moved_disks, v, c->err);
	if (r || access(vm_file(vmsd, c->vmx, 0, ".vmsd"), F_OK))
		return r;
	return snap_vmx_edit(c->store, vmsd, name_moved_disks, v, c->err);
}

/* On a full datastore, the old branches stay until the configuration has moved. */
int move_branches(struct move *v)
{
	int r = move_find_branches(v);

	if (!r)
		r = move_copy_branches(v);
	if (!r)
		r = vm_files_read(v->c, v->c->vmx, NULL, &v->files);
	if (r || (!json_object_size(v->branches) && !v->to.keeps_config))
		return r;
	r = move_switch_snapshots(v);
	if (r)
		return r == -ENOSPC && !v->to.keeps_config ? 0 : r;
	vm_delete_disks(v->c, v->branches);
	json_object_clear(v->branches);
	return 0;
}

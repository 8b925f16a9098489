/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* After an interrupted move, leaves each disk with all its snapshots in one place, and removes the spare copies. */
#include <string.h>
#include <unistd.h>

#include "vmops/ops/move/move.h"
#include "vmops/recover.h"

struct ancestry {
	char parent[PATH_MAX], uuid[PATH_MAX];
};

static void note_ancestry(void *ancestry, const struct snap_extent_info *x)
{
	struct ancestry *a = ancestry;

	path_format(a->parent, "%s", x->parent ?: "");
	path_format(a->uuid, "%s", x->uuid ?: "");
}

/* Finds the lowest disk of the chain of @path within its directory.  Sets @uuid to that of this disk, or to "". */
static char *find_root(const struct vm_call *c, const char *path, char root[PATH_MAX], char uuid[PATH_MAX])
{
	struct ancestry a = { 0 };

	path_format(root, "%s", path);
	for (unsigned depth = 0; depth < SNAP_MAX_LINKS; depth++) {
		a = (struct ancestry){ 0 };
		(void)snap_disk_read_extents(c->store, root, note_ancestry, &a, NULL);
		if (!*a.parent || !same_directory(a.parent, root))
			break;
		path_format(root, "%s", a.parent);
	}
	path_format(uuid, "%s", a.uuid);
	return root;
}

/* The snapshots of a disk that has moved follow it. */
static int complete_moved_disks(struct move *v)
{
	char root[PATH_MAX], uuid[PATH_MAX], moved[PATH_MAX];
	const char *source;
	json_t *unused;
	void *next;
	int r = move_find_branches(v);

	json_object_foreach_safe(v->branches, next, source, unused)
		if (!vm_files_find(&v->to.files, vm_move_target_of(&v->to, find_root(v->c, source, root, uuid), moved)))
			json_object_del(v->branches, source);
	if (!r)
		r = move_copy_branches(v);
	if (!r)
		r = vm_files_read(v->c, v->c->vmx, NULL, &v->files);
	if (!r)
		r = move_switch_snapshots(v);
	vm_files_free(&v->to.files);
	return r ?: vm_files_read(v->c, v->c->vmx, NULL, &v->to.files);
}

/* Another disk may have taken the name since.  A move gives a UUID to a disk that has none. */
static bool is_copy(const struct vm_call *c, const char *spare, const char *used)
{
	char root[PATH_MAX], its[PATH_MAX], ours[PATH_MAX];

	find_root(c, spare, root, its);
	find_root(c, used, root, ours);
	return !*its || !*ours || strcmp(its, ours) == 0;
}

/* Of each of the @sources and its copy, the VM has one.  Adds the other to @spare. */
static void find_spare(const struct move *v, const json_t *sources, json_t *spare)
{
	char source[PATH_MAX], copy[PATH_MAX];
	json_t *name;
	size_t i;

	json_array_foreach(sources, i, name) {
		const char *unused;
		bool has_source;

		if (!vm_intent_path(v->c, json_string_value(name), source))
			continue;
		has_source = vm_files_find(&v->to.files, source);
		if (has_source == !!vm_files_find(&v->to.files, vm_move_target_of(&v->to, source, copy)))
			continue;
		unused = has_source ? copy : source;
		if (is_copy(v->c, unused, has_source ? source : copy))
			json_object_set_new_nocheck(spare, unused, json_null());
	}
}

/* Without a descriptor, a disk may still have other files.  -EBUSY: a daemon has not ended the move yet. */
static int remove_spare(struct move *v, const json_t *sources)
{
	json_auto_t *spare = json_object();
	const char *path;
	json_t *unused;
	void *next;

	find_spare(v, sources, spare);
	json_object_foreach_safe(spare, next, path, unused) {
		char marker[PATH_MAX];

		if (!access(path, F_OK) && access(path_format(marker, "%s.move", path), F_OK))
			continue;
		if (snap_disk_delete(v->c->store, path, v->c->err) == -EBUSY)
			return -EBUSY;
	}
	json_object_foreach_safe(spare, next, path, unused)
		if (access(path, F_OK))
			json_object_del(spare, path);
	vm_delete_disks(v->c, spare);
	return 0;
}

static bool has_same_run(const char *vmx, const char *copy)
{
	DICT_AUTO struct dict *ours = NULL, *its = NULL;

	return !hv_dict_read(vmx, &ours, NULL) && !hv_dict_read(copy, &its, NULL) &&
	       str_equal(dict_get(ours, KEY_RUN) ?: "", dict_get(its, KEY_RUN) ?: "");
}

/* A copy of the configuration that nobody has taken for the VM would be a second VM with its disks. */
static void remove_copied_files(struct move *v)
{
	json_auto_t *names = list_directory(v->to.dir);
	LOCK_AUTO struct hv_lock *lock = NULL;
	char path[PATH_MAX];
	json_t *name;
	size_t i;

	if (vm_directory_is_registered(v->c, v->to.dir))
		return;
	if (!access(v->to.vmx, F_OK) && (hv_lock_take(v->to.vmx, &lock, NULL) || !has_same_run(v->c->vmx, v->to.vmx)))
		return;
	(void)vm_announce_move(v->c, NULL);
	(void)unlink(v->to.vmx);
	json_array_foreach(names, i, name)
		if (is_vm_file(v->to.vmx, json_string_value(name)))
			(void)unlink(path_beside(path, v->to.vmx, json_string_value(name)));
}

static int settle(struct vm_call *c, const char *to, const json_t *intent)
{
	json_auto_t *branches = json_object();
	struct move v = { .c = c, .branches = branches };
	int r = vm_move_target_find(c, to, intent, &v.to);

	if (r) {
		vm_move_target_free(&v.to);
		return r == -ENOENT ? 0 : r;
	}
	r = complete_moved_disks(&v);
	if (!r)
		r = remove_spare(&v, json_object_get(intent, "disks"));
	if (!r && !v.to.keeps_config)
		remove_copied_files(&v);
	if (!r && v.to.staying && !js_flag(c->args, "resume"))
		vm_move_target_close(&v.to);
	if (!r && (v.to.staying || js_flag(c->args, "resume") || !vm_move_target_withdraw(&v.to)))
		move_tell_supervisor(c);
	vm_files_free(&v.files);
	vm_move_target_free(&v.to);
	return r;
}

/* The rest of the move is left to the user, because the caller knows the VM by the path of its .vmx. */
int vm_move_recover(struct vm_call *c, const json_t *intent)
{
	char to[PATH_MAX];
	int r;

	if (!vm_move_intent_vmx(c, intent, to))
		return 0;
	for (unsigned attempt = 1; (r = settle(c, to, intent)) == -EBUSY && attempt < RELOCATE_ATTEMPTS; attempt++)
		usleep(RELOCATE_PAUSE_US);
	if (!r)
		vm_intent_remove(c);
	return r;
}

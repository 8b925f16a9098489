/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Queries about the snapshots of a VM. */
#include <string.h>
#include <unistd.h>

#include "vmops/private.h"

static void note_parent(void *found, const struct snap_extent_info *x)
{
	*(bool *)found = x->parent != NULL;
}

const char *vm_spare_delta(struct vm_call *c, const struct snap_vm *vm)
{
	for (size_t i = 0; i < snap_vm_ndisks(vm) && !snap_vm_count(vm); i++) {
		const char *path = snap_vm_disk(vm, i)->path;
		bool has_parent = false;

		if (!vm_datastore_require(c->env, path, NULL) &&
		    !snap_disk_read_extents(c->store, path, note_parent, &has_parent, NULL) && has_parent &&
		    snap_vm_lies_on_own(c->store, c->vmx, path))
			return path;
	}
	return NULL;
}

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
	js_bool(out, "deleting", snap_vm_is_deleting(vm, info.uid));
	js_bool(out, "memory", !access(vm_file(state, c->vmx, info.uid, VMSTATE_SUFFIX), F_OK));
	/* Older snapshots have no record, and the memory of others may not have been saved or imported. */
	if (js_flag(out, "memory"))
		info.consistency = SNAP_CONSISTENCY_MEMORY;
	else if (info.consistency == SNAP_CONSISTENCY_MEMORY)
		info.consistency = SNAP_CONSISTENCY_CRASH;
	js_str(out, "consistency", snap_consistency_name(info.consistency));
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
static int op_list(struct vm_call *c)
{
	json_t *list = js_arr(c->result, "snapshots");
	struct snap_vm *vm;
	int r = snap_vm_open(c->store, c->vmx, 0, &vm, c->err);

	if (r)
		return r;
	for (size_t i = 0; i < snap_vm_count(vm) && !r; i++)
		r = describe_snapshot(c, vm, i, js_add(list));
	js_bool(c->result, "needs_consolidation", snap_vm_needs_consolidation(vm) || vm_spare_delta(c, vm));
	snap_vm_close(vm);
	return r;
}

int vm_snapshot_disks(struct vm_call *c, uint64_t id, json_t *disks)
{
	struct snap_vm *vm = NULL;
	int r = snap_vm_open(c->store, c->vmx, 0, &vm, c->err);
	struct snap_vm_info info;

	for (size_t i = 0; !r && i < snap_vm_count(vm); i++) {
		snap_vm_info(vm, i, &info);
		for (size_t k = 0; !r && k < info.ndisks; k++) {
			MEM_AUTO char *path = NULL;
			const char *node;

			r = snap_vm_info_disk(vm, i, k, &node, &path, c->err);
			if (!r && info.uid == id)
				r = snap_vm_current_node(vm, i, k, &node, c->err);
			if (!r && (!id || info.uid == id))
				json_object_set_new_nocheck(disks, path, js_utf8(node ?: ""));
		}
	}
	snap_vm_close(vm);
	return r;
}

int vm_snapshot_named(struct vm_call *c, const char *name, uint32_t *id)
{
	struct snap_vm *vm = NULL;
	const int r = snap_vm_open(c->store, c->vmx, 0, &vm, c->err);
	struct snap_vm_info info;
	unsigned n = 0;

	*id = 0;
	for (size_t i = 0; !r && i < snap_vm_count(vm); i++) {
		snap_vm_info(vm, i, &info);
		if (strcmp(info.name, name) == 0 && !n++)
			*id = info.uid;
	}
	snap_vm_close(vm);
	if (r || n == 1 || (!n && js_flag(c->args, "if_there")))
		return r;
	if (n)
		return err_set(c->err, ERR_INVALID,
			       "%u snapshots are called \"%s\"; give an ID from 'hv snapshot list'", n, name);
	return err_set(c->err, ERR_NOT_FOUND, "%s: no snapshot \"%s\"; see 'hv snapshot list'", c->vmx, name);
}

/* Returns the "ids" of the snapshots that exist only for a backup or a clone.  With "unused", not those being read. */
static int op_temporary(struct vm_call *c)
{
	json_t *ids = js_arr(c->result, "ids");
	struct snap_vm *vm = NULL;
	const int r = snap_vm_open(c->store, c->vmx, 0, &vm, c->err);
	struct snap_vm_info info;

	for (size_t i = 0; !r && i < snap_vm_count(vm); i++) {
		snap_vm_info(vm, i, &info);
		if (vm_snapshot_is_temporary(info.name, info.description) &&
		    !(js_flag(c->args, "unused") && snap_vm_is_read(vm, i, NULL)))
			json_array_append_new(ids, json_integer(info.uid));
	}
	snap_vm_close(vm);
	return r;
}

static const struct vm_op operations[] = {
	{ .name = "snapshot.list",
	  .summary = "list the snapshots of a VM",
	  .args = VM_ARGS(VM_TARGET, { "partial", VM_ARG_FLAG, 0, NULL, NULL }),
	  .flags = VM_OP_STANDALONE | VM_OP_API,
	  .run = op_list },
	{ .name = "snapshot.temporary",
	  .args = VM_ARGS(VM_TARGET, { "unused", VM_ARG_FLAG, 0, NULL, NULL }),
	  .host = VM_HOST_CALLER,
	  .run = op_temporary },
};
VM_REGISTER(operations)

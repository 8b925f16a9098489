/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The commands for folders, which pools share, and for the home host of a VM. */
#include "vmops/ops/trees.h"

#include <string.h>

static const struct vm_tree *tree_of(const struct vm_call *c)
{
	return strncmp(c->op->name, "pool.", strlen("pool.")) == 0 ? &vm_pool_tree : &vm_folder_tree;
}

static int add_folder(struct vm_call *c, struct vm_registry *registry, void *path)
{
	const int r = vm_tree_add(&vm_folder_tree, registry, path, c->err);
	const json_t *folder = json_object_get(vm_tree_nodes(&vm_folder_tree, registry->owner), path);

	js_u64(c->result, "id", js_number(folder, "id"));
	return r;
}

static int op_add(struct vm_call *c)
{
	char path[PATH_MAX];
	const int r = vm_tree_parse(&vm_folder_tree, js_string(c->args, "name"), path, c->err);

	return r ? r : vm_tree_edit(c, &vm_folder_tree, add_folder, path);
}

int tree_op_rename(struct vm_call *c)
{
	char path[PATH_MAX], new_path[PATH_MAX];
	int r = vm_tree_parse(tree_of(c), js_string(c->args, "name"), path, c->err);

	if (!r)
		r = vm_tree_parse(tree_of(c), js_string(c->args, "to"), new_path, c->err);
	return r ? r : vm_tree_rename(c, tree_of(c), path, new_path);
}

int tree_op_remove(struct vm_call *c)
{
	char path[PATH_MAX];
	const int r = vm_tree_parse(tree_of(c), js_string(c->args, "name"), path, c->err);

	return r ? r : vm_tree_remove(c, tree_of(c), path);
}

int tree_place_vms(struct vm_call *c, struct vm_registry *registry, void *change)
{
	const json_t *vms = json_object_get(c->args, "vms");

	if (!json_array_size(vms))
		return err_set(c->err, ERR_INVALID, "name at least one VM");
	return vm_place_change(registry, vms, change, c->err);
}

static int op_put(struct vm_call *c)
{
	char path[PATH_MAX];
	const int r = vm_tree_parse(&vm_folder_tree, js_string(c->args, "name"), path, c->err);

	return r ? r : vm_tree_edit(c, &vm_folder_tree, tree_place_vms, &(struct vm_place){ .folder = path });
}

static int op_home(struct vm_call *c)
{
	struct vm_place change = { .home = js_is(c->args, "name", "none") ? "" : js_string(c->args, "name") };

	return vm_registry_edit(c, tree_place_vms, &change);
}

static void insert_by_name(json_t *list, json_t *row)
{
	size_t at = json_array_size(list);

	while (at && strcmp(js_string(json_array_get(list, at - 1), "name"), js_string(row, "name")) > 0)
		at--;
	json_array_insert(list, at, row);
}

json_t *tree_list(struct vm_call *c, const struct vm_tree *tree, const struct vm_registry *registry)
{
	json_auto_t *rows = json_object();
	json_t *list = js_arr(c->result, tree->section->name), *entry;
	const char *name;

	json_object_foreach(vm_tree_nodes(tree, registry ? registry->owner : NULL), name, entry) {
		json_t *row = js_obj(rows, name);

		js_str(row, "name", name);
		js_u64(row, "id", js_number(entry, "id"));
		js_arr(row, "vms");
		insert_by_name(list, row);
	}
	VM_REGISTRY_FOREACH(registry, vm) {
		const json_t *row = json_object_get(rows, vm_tree_path_of(tree, &vm->place));

		json_array_append_new(json_object_get(row, "vms"), json_string(vm->name));
	}
	return list;
}

static int op_list(struct vm_call *c)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);

	tree_list(c, &vm_folder_tree, registry);
	return 0;
}

#define FOLDER { "name", VM_ARG_TEXT, VM_ARG_MAIN, "FOLDER", NULL }

static const struct vm_op operations[] = {
	{ .name = "folder.add",
	  .summary = "create a folder for VMs, such as prod/web",
	  .args = VM_ARGS(FOLDER),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_add },
	{ .name = "folder.rename",
	  .summary = "rename a folder, or move it into another",
	  .args = VM_ARGS(FOLDER, TREE_NEW_PATH_ARG),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = tree_op_rename },
	{ .name = "folder.remove",
	  .summary = "remove an empty folder",
	  .args = VM_ARGS(FOLDER),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = tree_op_remove },
	{ .name = "folder.put",
	  .summary = "move VMs into a folder; / is the top level",
	  .args = VM_ARGS(FOLDER, TREE_VMS_ARG),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_put },
	{ .name = "folder.list",
	  .summary = "list the folders with their VMs",
	  .flags = VM_OP_API,
	  .output = "folders: FOLDER=name VMS=vms",
	  .run = op_list },
	{ .name = "cluster.home",
	  .summary = "set the host on which VMs start by default; none removes it",
	  .args = VM_ARGS({ "name", VM_ARG_TEXT, VM_ARG_MAIN, "HOST", NULL }, TREE_VMS_ARG),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_home },
};
VM_REGISTER(operations)

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The commands for resource pools. */
#include "vmops/ops/trees.h"

static int add_pool(struct vm_call *c, struct vm_registry *registry, void *path)
{
	const int r = vm_tree_add(&vm_pool_tree, registry, path, c->err);

	js_u64(c->result, "id", vm_pool_view(registry->owner, path).id);
	return r;
}

static int op_add(struct vm_call *c)
{
	char path[PATH_MAX];
	const int r = vm_tree_parse(&vm_pool_tree, js_string(c->args, "name"), path, c->err);

	return r ? r : vm_tree_edit(c, &vm_pool_tree, add_pool, path);
}

static int op_list(struct vm_call *c)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);

	tree_list(c, &vm_pool_tree, registry);
	return 0;
}

static int op_put(struct vm_call *c)
{
	char path[PATH_MAX];
	const int r = vm_tree_parse(&vm_pool_tree, js_string(c->args, "name"), path, c->err);

	return r ? r : vm_tree_edit(c, &vm_pool_tree, tree_place_vms, &(struct vm_place){ .pool = path });
}

#define POOL                                                   \
	{                                                      \
		"name", VM_ARG_TEXT, VM_ARG_MAIN, "POOL", NULL \
	}

static const struct vm_op operations[] = {
	{ .name = "pool.add",
	  .summary = "create a resource pool, such as teams/web",
	  .args = VM_ARGS(POOL),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_add },
	{ .name = "pool.rename",
	  .summary = "rename a resource pool, or move it into another",
	  .args = VM_ARGS(POOL, TREE_NEW_PATH_ARG),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = tree_op_rename },
	{ .name = "pool.remove",
	  .summary = "remove an empty resource pool",
	  .args = VM_ARGS(POOL),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = tree_op_remove },
	{ .name = "pool.list",
	  .summary = "list the resource pools with their VMs",
	  .flags = VM_OP_API,
	  .output = "pools: POOL=name VMS=vms",
	  .run = op_list },
	{ .name = "pool.put",
	  .summary = "move VMs into a resource pool; / is the top level",
	  .args = VM_ARGS(POOL, TREE_VMS_ARG),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_put },
};
VM_REGISTER(operations)

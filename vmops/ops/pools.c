/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The commands for resource pools. */
#include "vmops/ops/trees.h"
#include "vmops/pools/site.h"

static int add_pool(struct vm_call *c, struct vm_registry *registry, void *path)
{
	const int r = vm_tree_add(&vm_pool_tree, registry, path, c->err);

	if (r)
		return r;
	js_u64(c->result, "id", vm_pool_view(registry->owner, path).id);
	return pool_allocation_change(registry, path, c->args, c->err);
}

static int op_add(struct vm_call *c)
{
	char path[PATH_MAX];
	const int r = vm_tree_parse(&vm_pool_tree, js_string(c->args, "name"), path, c->err);

	return r ? r : vm_tree_edit(c, &vm_pool_tree, add_pool, path);
}

static int change_pool(struct vm_call *c, struct vm_registry *registry, void *path)
{
	const int r = vm_tree_require_subject(c, &vm_pool_tree, registry->owner, path);

	return r ? r : pool_allocation_change(registry, path, c->args, c->err);
}

static int op_set(struct vm_call *c)
{
	char path[PATH_MAX];
	const int r = vm_tree_parse(&vm_pool_tree, js_string(c->args, "name"), path, c->err);

	return r ? r : vm_tree_edit(c, &vm_pool_tree, change_pool, path);
}

static void put_amount(json_t *out, const char *name, enum pool_resource resource, double amount)
{
	char key[PATH_MAX];

	js_u64(out, path_format(key, "%s_%s", name, pool_resources[resource].suffix), (uint64_t)(amount + 0.5));
}

static void describe_use(json_t *row, const struct pool_site *site, size_t i)
{
	for (enum pool_resource resource = 0; resource < POOL_RESOURCES; resource++) {
		const struct division_node *n = &site->division[resource].node[i];
		json_t *out = js_obj(row, pool_resources[resource].name);

		js_u64(out, "shares", (uint64_t)n->shares);
		put_amount(out, "reserved", resource, n->reserved);
		put_amount(out, "unreserved", resource, n->unreserved);
		put_amount(out, "entitled", resource, n->entitled);
		put_amount(out, "used", resource, site->node[i].used[resource]);
	}
}

static int describe_pools(struct vm_call *c, const struct vm_registry *registry, json_t *rows)
{
	json_auto_t *hosts = json_array_size(rows) ? pool_site_hosts(c->env, registry, NULL) : NULL;
	POOL_SITE_AUTO struct pool_site site = { 0 };
	json_t *row;
	size_t i;
	int r;

	if (!json_array_size(rows))
		return 0;
	r = pool_site_load(&site, registry, hosts, c->err);
	if (!r)
		r = pool_site_divide(&site, c->err);
	if (r)
		return r;
	json_array_foreach(rows, i, row) {
		const struct vm_pool pool = vm_pool_view(registry->owner, js_string(row, "name"));

		json_object_set_new(row, "allocation", pool_allocation_describe(&pool));
		describe_use(row, &site, pool_site_find(&site, js_string(row, "name")));
	}
	return 0;
}

static int op_list(struct vm_call *c)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	json_t *rows = tree_list(c, &vm_pool_tree, registry);

	return describe_pools(c, registry, rows);
}

#define POOL { "name", VM_ARG_TEXT, VM_ARG_MAIN, "POOL", NULL }

/* clang-format off */
#define ALLOCATION \
	{ "cpu_shares", VM_ARG_TEXT, 0, "SHARES", "low, normal (the default, 4000), high or a number" }, \
	{ "cpu_reservation", VM_ARG_NUMBER, 0, "MHZ", "CPU time that is set aside for the pool (default: 0)" }, \
	{ "cpu_limit", VM_ARG_NUMBER, 0, "MHZ", "the most that its VMs use together (default: 0, no limit)" }, \
	{ "cpu_expandable", VM_ARG_BOOLEAN, 0, "on|off", "reserve more from the parent if needed (default: on)" }, \
	{ "memory_shares", VM_ARG_TEXT, 0, "SHARES", "low, normal (the default, 163840), high or a number" }, \
	{ "memory_reservation", VM_ARG_MIB, 0, "MB", "memory that is set aside for the pool (default: 0)" }, \
	{ "memory_limit", VM_ARG_MIB, 0, "MB", "the most that its VMs use together (default: 0, no limit)" }, \
	{ "memory_expandable", VM_ARG_BOOLEAN, 0, "on|off", "reserve more from the parent if needed (default: on)" }
/* clang-format on */

static const struct vm_op operations[] = {
	{ .name = "pool.add",
	  .summary = "create a resource pool, such as teams/web",
	  .args = VM_ARGS(POOL, ALLOCATION),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_add },
	{ .name = "pool.set",
	  .summary = "change the shares, reservations or limits of a resource pool",
	  .args = VM_ARGS(POOL, ALLOCATION, TREE_ID_ARG),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_set },
	{ .name = "pool.rename",
	  .summary = "rename a resource pool, or move it into another",
	  .args = VM_ARGS(POOL, TREE_NEW_PATH_ARG, TREE_ID_ARG),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = tree_op_rename },
	{ .name = "pool.remove",
	  .summary = "remove an empty resource pool",
	  .args = VM_ARGS(POOL, TREE_ID_ARG),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = tree_op_remove },
	{ .name = "pool.list",
	  .summary = "list the resource pools with their VMs",
	  .flags = VM_OP_API,
	  .output =
		  "pools: POOL=name CPU-SHARES=allocation.cpu_shares MIN-MHZ=allocation.cpu_reservation "
		  "MAX-MHZ=allocation.cpu_limit USED-MHZ=cpu.used_mhz MEM-SHARES=allocation.memory_shares "
		  "MIN-MB=allocation.memory_reservation MAX-MB=allocation.memory_limit USED-MB=memory.used_mb VMS=vms",
	  .run = op_list },
};
VM_REGISTER(operations)

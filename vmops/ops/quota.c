/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The commands for quotas, and for moving VMs into a pool. */
#include <string.h>

#include "vmops/ops/trees.h"

static const char *const amount_options[VM_AMOUNTS] = { "cpus", "memory", "disk", "snapshots" };
static const char *const amount_nouns[VM_AMOUNTS] = { "vCPUs", "memory", "disk space", "snapshots" };

struct change {
	char path[PATH_MAX];
	json_t *charges; /* of the VMs that have none yet */
};

/* ---- pool.quota ---- */

static int remove_limits(struct vm_call *c, json_t *quota)
{
	json_t *item;
	size_t i;

	json_array_foreach(json_object_get(c->args, "unlimited"), i, item) {
		const char *option = json_string_value(item), *member = NULL;

		for (enum vm_amount k = 0; k < VM_AMOUNTS; k++)
			member = str_equal(option, amount_options[k]) ? vm_amount_names[k] : member;
		for (enum vm_use k = 0; k < VM_USES; k++)
			member = str_equal(option, vm_use_names[k]) ? vm_use_names[k] : member;
		if (!member)
			return err_set(c->err, ERR_INVALID,
				       "--unlimited takes cpus, memory, disk, snapshots, datastores and networks, "
				       "not \"%s\"",
				       option);
		if (json_object_get(c->args, option))
			return err_set(c->err, ERR_INVALID, "give either --%s or --unlimited %s", option, option);
		json_object_del(quota, member);
	}
	return 0;
}

static int set_amounts(struct vm_call *c, json_t *quota)
{
	for (enum vm_amount i = 0; i < VM_AMOUNTS; i++) {
		const uint64_t unit = i == VM_AMOUNT_MEMORY ? MIB : 1, value = js_number(c->args, amount_options[i]);

		if (value > INT64_MAX / unit)
			return err_set(c->err, ERR_RANGE, "--%s is too large", amount_options[i]);
		if (i == VM_AMOUNT_DISK && value && value < MIB)
			return err_set(c->err, ERR_RANGE, "--disk is less than 1 MiB; give a unit, as in 100G");
		if (json_object_get(c->args, amount_options[i]))
			js_u64(quota, vm_amount_names[i], value * unit);
	}
	return 0;
}

/* Each returns the form in which a quota lists @given, or NULL with an error. */
typedef json_t *item_resolver(struct vm_call *c, const struct vm_registry *registry, const char *given);

static json_t *resolve_datastore(struct vm_call *c, const struct vm_registry *registry, const char *given)
{
	VM_DATASTORES_AUTO struct vm_datastores *all = vm_datastores_survey(c->env, NULL);
	const struct vm_datastore_state *d = vm_datastores_find(all, given);

	(void)registry;
	if (d && d->uuid)
		return json_string(d->uuid);
	err_set(c->err, ERR_NOT_FOUND, "this host has no datastore \"%s\"; see 'hv datastore list'", given);
	return NULL;
}

static json_t *resolve_network(struct vm_call *c, const struct vm_registry *registry, const char *given)
{
	CODEC_AUTO struct vm_host_settings host = vm_host_settings(c->env);

	(void)registry;
	if (json_object_get(host.networks, given))
		return json_string(given);
	err_set(c->err, ERR_NOT_FOUND, "this host has no network \"%s\"; see 'hv network list'", given);
	return NULL;
}

static json_t *resolve_template(struct vm_call *c, const struct vm_registry *registry, const char *given)
{
	const struct vm_registration *vm;

	return vm_registry_require(registry, given, &vm, c->err) ? NULL : json_string(vm->uid);
}

static int resolve_list(struct vm_call *c, const char *name, item_resolver *resolve, json_t *changes)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	const json_t *given = json_object_get(c->args, name);
	json_t *list = given ? js_arr(changes, name) : NULL, *item;
	size_t i;

	json_array_foreach(given, i, item) {
		json_auto_t *stored = resolve(c, registry, json_string_value(item));

		if (!stored)
			return -c->err->errnum;
		if (string_index(list, json_string_value(stored)) < 0)
			json_array_append(list, stored);
	}
	return 0;
}

struct quota_change {
	struct change pool;
	json_t *members;
};

static void warn_of_excess(struct vm_call *c, const struct vm_registry *registry, const char *path)
{
	const struct vm_quota quota = vm_quota_view(vm_pool_view(registry->owner, path).quota);
	json_auto_t *totals = vm_ledger_totals(registry);

	for (enum vm_amount i = 0; i < VM_AMOUNTS; i++)
		if (js_number(json_object_get(totals, path), vm_amount_names[i]) > quota.limit[i])
			vm_warn(c, "the pool already has more %s than its quota allows; its VMs keep what they have",
				amount_nouns[i]);
	VM_REGISTRY_FOREACH(registry, vm) {
		VM_CHARGE_AUTO struct vm_charge charge = vm_charge_decode(vm_ledger_find(registry, vm->uid));

		for (enum vm_use use = 0; vm_tree_is_within(vm->place.pool, path) && use < VM_USES; use++) {
			struct vm_charge allowed = charge;

			allowed.uses[use] = quota.allowed[use] ?: charge.uses[use];
			if (!vm_charge_covers(&allowed, &charge))
				vm_warn(c, "%s keeps %s that the pool may not use", vm->name, vm_use_names[use]);
		}
	}
}

static int change_quota(struct vm_call *c, struct vm_registry *registry, void *ctx)
{
	const struct quota_change *change = ctx;
	struct vm_pool pool = vm_pool_view(registry->owner, change->pool.path);
	json_auto_t *quota = json_copy(pool.quota) ?: json_object();
	int r = vm_tree_require_subject(c, &vm_pool_tree, registry->owner, change->pool.path);

	if (!r)
		r = remove_limits(c, quota);
	if (r)
		return r;
	json_object_update(quota, change->members);
	if (!json_array_size(json_object_get(quota, "templates")))
		json_object_del(quota, "templates");
	pool.quota = json_object_size(quota) ? quota : NULL;
	json_object_set_new(vm_tree_nodes(&vm_pool_tree, registry->owner), change->pool.path,
			    codec_encode(&vm_pool_codec, &pool));
	vm_quota_store_missing(registry, change->pool.charges);
	warn_of_excess(c, registry, change->pool.path);
	return 0;
}

static int op_quota(struct vm_call *c)
{
	json_auto_t *members = json_object(), *charges = json_object();
	struct quota_change change = { .pool.charges = charges, .members = members };
	int r;

	if (json_object_size(c->args) == 1u + !!json_object_get(c->args, "id"))
		return err_set(c->err, ERR_INVALID, "nothing to change; 'hv pool usage' shows the quotas");
	r = vm_tree_find(c, &vm_pool_tree, js_string(c->args, "name"), change.pool.path);
	if (!r)
		r = set_amounts(c, members);
	if (!r)
		r = resolve_list(c, "datastores", resolve_datastore, members);
	if (!r)
		r = resolve_list(c, "networks", resolve_network, members);
	if (!r)
		r = resolve_list(c, "templates", resolve_template, members);
	if (r)
		return r;
	if (vm_quota_measure_pool(c, change.pool.path, charges))
		vm_warn(c, "%s", c->err->msg);
	return vm_registry_edit(c, change_quota, &change);
}

/* ---- pool.usage ---- */

static json_t *describe_quota(struct vm_call *c, const struct vm_registry *registry, const json_t *stored)
{
	json_t *shown = json_deep_copy(stored) ?: json_object(), *item;
	json_t *datastores = json_object_get(shown, "datastores");
	const json_t *templates = json_object_get(stored, "templates");
	size_t i;

	json_array_foreach(datastores, i, item) {
		CODEC_AUTO struct vm_datastore entry = { 0 };

		if (vm_datastore_lookup(c->env, json_string_value(item), &entry))
			json_string_set(item, entry.name);
	}
	if (templates)
		js_arr(shown, "templates");
	json_array_foreach(templates, i, item)
		json_array_append_new(json_object_get(shown, "templates"),
				      json_string(vm_registry_name_of(registry, json_string_value(item))));
	return shown;
}

static int op_usage(struct vm_call *c)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	json_auto_t *totals = vm_ledger_totals(registry);
	json_t *rows = tree_list(c, &vm_pool_tree, registry), *row;
	size_t i;

	json_array_foreach(rows, i, row) {
		const char *path = js_string(row, "name");

		json_object_del(row, "vms");
		for (enum vm_amount k = 0; k < VM_AMOUNTS; k++)
			js_u64(row, vm_amount_names[k], js_number(json_object_get(totals, path), vm_amount_names[k]));
		json_object_set_new(row, "quota",
				    describe_quota(c, registry, vm_pool_view(registry->owner, path).quota));
	}
	return 0;
}

/* ---- pool.put ---- */

static int put_vms(struct vm_call *c, struct vm_registry *registry, void *ctx)
{
	struct change *change = ctx;

	vm_quota_store_missing(registry, change->charges);
	return tree_place_vms(c, registry, &(struct vm_place){ .pool = change->path });
}

static int op_put(struct vm_call *c)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	json_auto_t *charges = json_object();
	struct change change = { .charges = charges };
	char highest[PATH_MAX];
	int r = vm_tree_find(c, &vm_pool_tree, js_string(c->args, "name"), change.path);

	if (r)
		return r;
	if (*change.path)
		r = vm_quota_measure_missing(c, json_object_get(c->args, "vms"), charges);
	if (r && vm_quota_highest(registry->owner, change.path, highest))
		return r;
	return vm_tree_edit(c, &vm_pool_tree, put_vms, &change);
}

/* ---- who uses a datastore or a network? ---- */

static int find_pools(struct vm_call *c, const struct vm_thing *thing, struct vm_users *users)
{
	const bool is_network = thing->kind == VM_THING_NETWORK;
	const bool is_datastore = thing->kind == VM_THING_DATASTORE && (thing->everywhere || !vm_is_clustered(c->env));
	VM_SETTINGS_AUTO struct vm_settings pools = vm_settings_read(c->env, vm_pool_tree.section);
	const char *path, *item = is_network ? thing->name : thing->id;
	json_t *pool;

	if (!item || (!is_network && !is_datastore))
		return 0;
	json_object_foreach(pools.entries, path, pool) {
		const struct vm_quota quota = vm_quota_view(json_object_get(pool, "quota"));

		if (string_index(quota.allowed[is_network ? VM_USE_NETWORKS : VM_USE_DATASTORES], item) >= 0)
			vm_users_add(users, &(struct vm_user){ .noun = "pool",
							       .name = path,
							       .remedy = "change the quota with 'hv pool quota'" });
	}
	return 0;
}
VM_REGISTER_USERS(find_pools)

#define POOL { "name", VM_ARG_TEXT, VM_ARG_MAIN, "POOL", NULL }

static const struct vm_op operations[] = {
	{ .name = "pool.put",
	  .summary = "move VMs into a resource pool; / is the top level",
	  .args = VM_ARGS(POOL, TREE_VMS_ARG),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_put },
	{ .name = "pool.quota",
	  .summary = "limit what the VMs in and below a pool may have",
	  .args = VM_ARGS(POOL, { "cpus", VM_ARG_NUMBER, 0, "N", "their vCPUs, whether they run or not" },
			  { "memory", VM_ARG_MIB, 0, "SIZE", "their memory, in MB or as a size such as 256G" },
			  { "disk", VM_ARG_BYTES, 0, "SIZE", "the full size of their disks, such as 4T" },
			  { "snapshots", VM_ARG_NUMBER, 0, "N", "their snapshots" },
			  { "datastores", VM_ARG_NAMES, 0, "NAME,...", "the only datastores that they may use" },
			  { "networks", VM_ARG_NAMES, 0, "NAME,...", "the only networks that they may use" },
			  { "templates", VM_ARG_NAMES, 0, "VM,...", "other VMs that the pool's owners may clone" },
			  { "unlimited", VM_ARG_NAMES, 0, "OPTION,...", "remove these limits, such as cpus,networks" },
			  TREE_ID_ARG),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_quota },
	{ .name = "pool.usage",
	  .summary = "show each pool's quota, and how much of it is used",
	  .flags = VM_OP_API,
	  .output = "pools: POOL=name VCPUS=cpus OF=quota.cpus MEMORY=memory_bytes OF=quota.memory_bytes "
		    "DISK=disk_bytes OF=quota.disk_bytes SNAPSHOTS=snapshots OF=quota.snapshots "
		    "DATASTORES=quota.datastores NETWORKS=quota.networks TEMPLATES=quota.templates",
	  .run = op_usage },
};
VM_REGISTER(operations)

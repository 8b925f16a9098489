/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Resource pools.  The root pool is the top level: it stands for all hosts, and has no settings. */
#include "api/vim/trees.h"

#define ROOT_NAME "Resources"

const struct vim_tree vim_pool_tree = { "ResourcePool", "pool", ID_POOL, "resgroup-" };

static const struct resource {
	const char *name;   /* in "pool.list" */
	const char *suffix; /* of its amounts there */
	const char *member; /* of a spec */
	uint64_t normal_shares;
	uint64_t unit; /* of the usage, in that of the settings */
} cpu = { "cpu", "mhz", "cpuAllocation", 4000, 1 }, memory = { "memory", "mb", "memoryAllocation", 163840, MIB };

json_t *vim_find_pool(struct vim_call *v, const char *id)
{
	return vim_tree_find(v, &vim_pool_tree, id);
}

GETTER(vim_get_vm_pool)
{
	return vim_tree_ref(v, &vim_pool_tree, js_string(o->data, "pool"));
}

static GETTER(get_parent)
{
	return vim_tree_ref(v, &vim_pool_tree, js_string(o->data, "above"));
}

static GETTER(get_children)
{
	return vim_tree_add_children(v, &vim_pool_tree, o->id, vim_array(MOREF));
}

static GETTER(get_vms)
{
	return vim_tree_add_vms(v, &vim_pool_tree, o->id, vim_array(MOREF));
}

/* ---- the configuration ---- */

static const char *key_of(const struct resource *resource, const char *setting, char key[PATH_MAX])
{
	return path_format(key, "%s_%s", resource->name, setting);
}

/* The arguments of "pool.set" that give a pool its present settings.  @pool NULL: the root pool. */
static json_t *allocation_of(struct vim_call *v, const json_t *pool)
{
	return json_object_get(pool, "allocation")
		       ?: vim_keep(v, DATA(NULL, STR("cpu_shares memory_shares", "normal"),
					   INT("cpu_reservation memory_reservation cpu_limit memory_limit", 0),
					   BOOL("cpu_expandable memory_expandable", false)));
}

static json_t *describe_allocation(const json_t *settings, const struct resource *resource)
{
	char key[PATH_MAX];
	const char *level = js_string(settings, key_of(resource, "shares", key));
	const int64_t shares = str_equal(level, "low")	  ? HV_SHARES_LOW
			       : str_equal(level, "high") ? HV_SHARES_HIGH
							  : number_or(level, HV_SHARES_NORMAL);
	const uint64_t reservation = js_number(settings, key_of(resource, "reservation", key));
	const uint64_t limit = js_number(settings, key_of(resource, "limit", key));
	json_t *info = vim_allocation_info((int64_t)reservation, (int64_t)limit ?: -1, shares, resource->normal_shares);

	js_bool(info, "expandableReservation", js_flag(settings, key_of(resource, "expandable", key)));
	return info;
}

static json_t *describe_config(struct vim_call *v, const json_t *pool)
{
	const json_t *settings = allocation_of(v, pool);

	return DATA("ResourceConfigSpec", REF("entity", "ResourcePool", js_string(pool, "moid") ?: ID_POOL),
		    VAL(cpu.member, describe_allocation(settings, &cpu)),
		    VAL(memory.member, describe_allocation(settings, &memory)));
}

static GETTER(get_config)
{
	return describe_config(v, o->data);
}

/* Without the VMs, because clients read all properties of a pool, and each VM would cost a read of its files. */
static GETTER(get_child_configs)
{
	json_t *list = vim_array("ResourceConfigSpec"), *children = vim_keep(v, get_children(v, o)), *ref;

	EACH(ref, items(children))
		vim_add(list, describe_config(v, vim_find_pool(v, text_of(ref))));
	return list;
}

/* ---- the usage ---- */

/* In the unit of the settings. */
struct usage {
	uint64_t reserved, reserved_for_vms, unreserved, used, most;
};

static json_t *describe_usage(const struct resource *resource, struct usage u)
{
	return DATA("ResourcePoolResourceUsage", LONG("reservationUsed", u.reserved * resource->unit),
		    LONG("reservationUsedForVm", u.reserved_for_vms * resource->unit),
		    LONG("unreservedForPool unreservedForVm", u.unreserved * resource->unit),
		    LONG("overallUsage", u.used * resource->unit), LONG("maxUsage", u.most * resource->unit));
}

static uint64_t capacity_of_hosts(struct vim_call *v, const struct resource *resource)
{
	json_t *hosts = vim_all_hosts(v), *h;
	uint64_t sum = 0;
	const char *id;

	json_object_foreach(hosts, id, h)
		if (js_is(h, "state", "online") && !js_flag(h, "maintenance"))
			sum += resource == &cpu ? js_number(h, "cpus") * js_number(h, "cpu_mhz")
						: js_number(h, "memory_bytes") / MIB;
	return sum;
}

static uint64_t amount_of(const json_t *row, const struct resource *resource, const char *name)
{
	char key[PATH_MAX];

	return js_number(json_object_get(row, resource->name), path_format(key, "%s_%s", name, resource->suffix));
}

static uint64_t setting_of(const json_t *row, const struct resource *resource, const char *name)
{
	char key[PATH_MAX];

	return js_number(json_object_get(row, "allocation"), key_of(resource, name, key));
}

/* Adds up the running VMs in or below @path. */
static void add_vms(struct vim_call *v, const struct resource *resource, const char *path, struct usage *u)
{
	json_t *vms = vim_all_vms(v), *vm;
	const char *id;

	json_object_foreach(vms, id, vm) {
		const json_t *usage = json_object_get(vm, "usage");
		const uint64_t reserved =
			js_number(vm, resource == &cpu ? "cpu_reservation_mhz" : "memory_reservation_mb");

		if (!vim_is_running(vm) || (*path && !vm_tree_is_within(js_string(vm, "pool"), path)))
			continue;
		u->reserved_for_vms += reserved;
		u->reserved += js_string(vm, "pool") ? 0 : reserved;
		u->used += resource == &cpu ? js_number(usage, "cpu_percent") * vim_vm_cpu_mhz(v, vm) / 100
					    : js_number(usage, "memory_bytes") / MIB;
	}
}

static json_t *usage_of(struct vim_call *v, const char *path, const struct resource *resource)
{
	json_t *rows = vim_tree_nodes(v, &vim_pool_tree), *row;
	struct usage u = { .most = capacity_of_hosts(v, resource) };
	const char *name;

	add_vms(v, resource, path, &u);
	json_object_foreach(rows, name, row) {
		if (vm_tree_is_within(path, name))
			u.most = min_u64(u.most, setting_of(row, resource, "limit") ?: u.most);
		if (!*path && !strchr(name, '/'))
			u.reserved +=
				max_u64(setting_of(row, resource, "reservation"), amount_of(row, resource, "reserved"));
		if (strcmp(name, path) != 0)
			continue;
		u.reserved = amount_of(row, resource, "reserved");
		u.unreserved = amount_of(row, resource, "unreserved");
	}
	if (!*path)
		u.unreserved = u.most - min_u64(u.reserved, u.most);
	return describe_usage(resource, u);
}

static json_t *describe_runtime(struct vim_call *v, const char *path)
{
	return DATA("ResourcePoolRuntimeInfo", VAL("memory", usage_of(v, path, &memory)),
		    VAL("cpu", usage_of(v, path, &cpu)), ENUM("overallStatus", "ManagedEntityStatus", "green"));
}

GETTER(vim_get_root_pool_runtime)
{
	return describe_runtime(v, "");
}

static GETTER(get_runtime)
{
	return describe_runtime(v, js_string(o->data, "path") ?: "");
}

static GETTER(get_summary)
{
	return DATA("ResourcePoolSummary", VAL("name", vim_escape(js_string(o->data, "name") ?: ROOT_NAME)),
		    VAL("config", get_config(v, o)), VAL("runtime", get_runtime(v, o)));
}

/* clang-format off */
#define COMMON_PROPERTIES \
	{ "owner", .get = vim_get_compute_resource }, \
	{ "vm", .get = get_vms }, \
	{ "resourcePool", .get = get_children }, \
	{ "runtime", .get = get_runtime }, \
	{ "config", .get = get_config }, \
	{ "childConfiguration", .get = get_child_configs }, \
	{ "summary", .get = get_summary }
/* clang-format on */

const struct property root_pool_properties[] = {
	{ "name", .text = ROOT_NAME },
	{ "parent", .get = vim_get_compute_resource },
	COMMON_PROPERTIES,
	{ 0 },
};

const struct property pool_properties[] = {
	{ "parent", .get = get_parent },
	COMMON_PROPERTIES,
	{ 0 },
};

/* ---- changes ---- */

/* Clients send empty elements for what they do not use. */
static bool is_given(const json_t *value, const char *path)
{
	return *(vim_arg_text(value, path) ?: "");
}

static int read_shares(struct vim_call *v, const json_t *a, const struct resource *resource, json_t *args)
{
	const char *level = vim_arg_text(a, "shares.level");
	char key[PATH_MAX];

	if (!is_given(a, "shares.level"))
		return 0;
	if (vim_has_word("low normal high", level))
		js_str(args, key_of(resource, "shares", key), level);
	else if (strcmp(level, "custom") == 0 && is_given(a, "shares.shares"))
		js_str(args, key_of(resource, "shares", key), vim_arg_text(a, "shares.shares"));
	else
		return vim_invalid(v, "shares");
	return 0;
}

static int read_allocation(struct vim_call *v, const json_t *spec, const struct resource *resource, json_t *args)
{
	const json_t *a = vim_arg(spec, resource->member);
	const int64_t reservation = vim_arg_number(a, "reservation", 0), limit = vim_arg_number(a, "limit", -1);
	const int r = vim_only(v, a, "reservation expandableReservation limit shares");
	char key[PATH_MAX];

	if (r)
		return r;
	if (is_given(a, "reservation") && reservation < 0)
		return vim_invalid(v, "reservation");
	if (is_given(a, "limit") && limit != -1 && limit <= 0)
		return vim_invalid(v, "limit");
	if (is_given(a, "reservation"))
		js_u64(args, key_of(resource, "reservation", key), (uint64_t)reservation);
	if (is_given(a, "limit"))
		js_u64(args, key_of(resource, "limit", key), limit < 0 ? 0 : (uint64_t)limit);
	if (is_given(a, "expandableReservation"))
		js_bool(args, key_of(resource, "expandable", key), vim_arg_flag(a, "expandableReservation"));
	return read_shares(v, a, resource, args);
}

/* Adds the settings of a ResourceConfigSpec, which may be NULL, to @args. */
static int read_spec(struct vim_call *v, const json_t *spec, json_t *args)
{
	int r = vim_only(v, spec,
			 "entity changeVersion lastModified cpuAllocation memoryAllocation scaleDescendantsShares");

	if (!r && is_given(spec, "scaleDescendantsShares") && !vim_arg_is(spec, "scaleDescendantsShares", "disabled"))
		r = vim_unsupported(v, "scalable shares");
	if (!r)
		r = read_allocation(v, spec, &cpu, args);
	if (!r)
		r = read_allocation(v, spec, &memory, args);
	return r;
}

int vim_do_create_pool(struct vim_call *v)
{
	json_auto_t *args = json_object();
	const int r = read_spec(v, vim_arg(v->args, "spec"), args);

	return r ? r : vim_tree_create(v, &vim_pool_tree, json_incref(args));
}

static int configure(struct vim_call *v, const json_t *pool, const json_t *spec)
{
	json_t *present = allocation_of(v, pool), *value;
	json_auto_t *args = json_object();
	const int r = read_spec(v, spec, args);
	const char *key;

	json_object_foreach(present, key, value)
		if (json_equal(value, json_object_get(args, key)))
			json_object_del(args, key);
	if (r || !json_object_size(args))
		return r;
	if (!pool)
		return vim_unsupported(v, "changing the root pool");
	js_str(args, "name", js_string(pool, "path"));
	return vim_call(v, "pool.set", json_incref(args));
}

int vim_do_update_pool(struct vim_call *v)
{
	const bool renames = is_given(v->args, "name") && (v->self.data || !vim_arg_is(v->args, "name", ROOT_NAME));
	char path[PATH_MAX];
	int r = renames ? vim_tree_new_path(v, &vim_pool_tree, "name", path) : 0;

	if (!r)
		r = configure(v, v->self.data, vim_arg(v->args, "config"));
	if (!r && renames)
		r = vim_tree_rename(v, &vim_pool_tree, "name");
	return r;
}

static int configure_vm(struct vim_call *v, const struct object *vm, const json_t *spec)
{
	json_auto_t *config = json_object();
	const struct object pool = v->self;
	int r;

	json_object_set(config, cpu.member, json_object_get(spec, cpu.member));
	json_object_set(config, memory.member, json_object_get(spec, memory.member));
	v->self = *vm;
	r = vim_reconfigure(v, config, false, NULL);
	v->self = pool;
	return r;
}

static int configure_child(struct vim_call *v, const char *path, const json_t *spec)
{
	struct object o;
	const int r = vim_object_need(v, vim_arg(spec, "entity"), "ManagedEntity", &o);

	if (r)
		return r;
	if (vim_type_is(o.type->name, "ResourcePool") && js_is(o.data, "above", path))
		return configure(v, o.data, spec);
	if (vim_type_is(o.type->name, "VirtualMachine") && strcmp(js_string(o.data, "pool") ?: "", path) == 0)
		return configure_vm(v, &o, spec);
	return vim_invalid(v, "spec.entity");
}

/* As in vCenter, the children before a failure stay changed. */
int vim_do_update_pool_children(struct vim_call *v)
{
	const char *path = js_string(v->self.data, "path") ?: "";
	json_t *spec;
	int r = 0;

	EACH(spec, vim_arg_list(v->args, "spec")) {
		if (!r)
			r = configure_child(v, path, spec);
		vim_forget(v);
	}
	return r;
}

int vim_do_rename_pool(struct vim_call *v)
{
	return vim_tree_rename(v, &vim_pool_tree, "newName");
}

int vim_do_move_into_pool(struct vim_call *v)
{
	return vim_tree_move_into(v, &vim_pool_tree);
}

/* ---- removal ---- */

static int put_vms(struct vim_call *v, json_t *uids, const char *path)
{
	return json_array_size(uids) ? vim_call(v, "pool.put", json_pack("{s:s, s:O}", "name", path, "vms", uids)) : 0;
}

/* Removes a pool without children, whose VMs go to @heir.  If it must stay, such as for a grant, they return. */
static int dissolve(struct vim_call *v, const char *path, const char *heir)
{
	json_t *vms = vim_all_vms(v), *uids = vim_keep(v, json_array()), *vm;
	struct err cause;
	const char *id;
	int r;

	json_object_foreach(vms, id, vm)
		if (js_is(vm, "pool", path))
			json_array_append(uids, json_object_get(vm, "uid"));
	r = put_vms(v, uids, heir);
	if (r)
		return r;
	r = vim_call(v, "pool.remove", DATA(NULL, STR("name", path)));
	cause = v->client->err;
	if (r && put_vms(v, uids, path))
		err_wrap(&cause, "its VMs are now in the pool \"%s\"", *heir ? heir : "/");
	v->client->err = cause;
	return r;
}

static int dissolve_children(struct vim_call *v, const char *path, const char *heir)
{
	json_t *pools = vim_tree_nodes(v, &vim_pool_tree), *pool;
	const char *child;
	int r = 0;

	json_object_foreach(pools, child, pool) {
		if (r || !js_is(pool, "above", path))
			continue;
		r = dissolve_children(v, child, heir);
		if (!r)
			r = dissolve(v, child, heir);
	}
	return r;
}

int vim_do_destroy_pool(struct vim_call *v)
{
	const char *path = js_string(v->self.data, "path"), *above = js_string(v->self.data, "above");
	const int r = path ? dissolve_children(v, path, above) : vim_invalid(v, "_this");

	return r ? r : dissolve(v, path, above);
}

int vim_do_destroy_pool_children(struct vim_call *v)
{
	const char *path = js_string(v->self.data, "path") ?: "";

	return dissolve_children(v, path, path);
}

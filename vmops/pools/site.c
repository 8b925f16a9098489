/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "vmops/pools/site.h"

#include <string.h>

#include "vmops/private.h"

#define MEMBER_LOAD "pool_load" /* of a VM in a report: a struct load */
#define DEMAND_STEP_PERCENT 4u	/* an idle VM's report does not change */
#define IDLE_PERCENT 1u
#define HEADROOM_PERCENT 3u
#define CPU_SHARES 1000u  /* for each virtual CPU */
#define MEMORY_SHARES 10u /* for each MB */

struct load {
	json_t *json;
	const char *uid;
	json_t *sched;		 /* its own settings */
	uint64_t demand_percent; /* 0: not known */
	uint64_t granted_mhz;	 /* the CPU limit of its entitlement */
	bool starting;
};

static const struct codec_field load_fields[] = {
	CODEC_FIELD(struct load, uid, 0),
	CODEC_FIELD(struct load, sched, 0),
	CODEC_FIELD(struct load, demand_percent, 0),
	CODEC_FIELD(struct load, granted_mhz, 0),
	CODEC_FIELD(struct load, starting, 0),
};
static const struct codec load_codec = CODEC(struct load, load_fields);

static const struct codec_field entitlement_fields[] = {
	CODEC_FIELD(struct vm_entitlement, cpu_shares, 0),
	CODEC_FIELD(struct vm_entitlement, memory_shares, 0),
	CODEC_FIELD(struct vm_entitlement, cpu_limit_mhz, 0),
	CODEC_FIELD(struct vm_entitlement, memory_limit_mb, 0),
	CODEC_FIELD(struct vm_entitlement, memory_protected_mb, 0),
};
const struct codec vm_entitlement_codec = CODEC(struct vm_entitlement, entitlement_fields);

bool vm_pools_exist(const struct vm_registry *registry)
{
	return registry && json_object_size(vm_tree_nodes(&vm_pool_tree, registry->owner));
}

/* ---- reports ---- */

void vm_pools_report(const struct vm_registry *registry, const char *vmx, const struct vm_status *status, json_t *row)
{
	const json_t *demand = json_object_get(status->usage_details, VM_MEMBER_DEMAND);
	const uint64_t percent = demand ? (uint64_t)json_integer_value(demand) : status->usage.cpu_percent;
	const struct vm_registration *vm;
	struct vm_entitlement entitlement;
	struct load load = { 0 };

	if (!vm_pools_exist(registry))
		return;
	vm = vm_registry_at(registry, vmx);
	codec_view(&vm_entitlement_codec, json_object_get(status->usage_details, VM_MEMBER_ENTITLEMENT), &entitlement);
	load.uid = vm ? vm->uid : NULL;
	load.sched = json_object_get(status->details, VM_MEMBER_OWN_ALLOCATION);
	load.starting = !status->usage_details;
	if (!load.starting)
		load.demand_percent = max_u64(percent - percent % DEMAND_STEP_PERCENT, IDLE_PERCENT);
	load.granted_mhz = entitlement.cpu_limit_mhz;
	json_object_set_new(row, MEMBER_LOAD, codec_encode(&load_codec, &load));
}

uint64_t vm_pools_cpu_limit_mhz(const json_t *row)
{
	struct vm_entitlement own;
	struct load load;

	codec_view(&load_codec, json_object_get(row, MEMBER_LOAD), &load);
	codec_view(&vm_entitlement_codec, load.sched, &own);
	return min_u64(load.granted_mhz ?: own.cpu_limit_mhz, own.cpu_limit_mhz ?: load.granted_mhz);
}

static void add_own_vm(json_t *own, const struct vm_registry *registry, const char *vmx, const struct vm_status *status)
{
	json_t *row;

	if (!status->state || !status->cpus)
		return;
	row = json_copy(status->details);
	json_object_set(row, "usage", status->usage_details);
	js_u64(row, "cpu_percent", status->usage.cpu_percent);
	js_u64(row, "memory_demand_bytes", status->usage.memory_bytes);
	vm_state_put(row, status->state, status->reason);
	vm_pools_report(registry, vmx, status, row);
	json_object_set_new(json_object_get(own, status->incoming ? VM_MEMBER_ARRIVING : "vms"), vmx, row);
}

static void add_recorded_vms(json_t *own, const struct vm_env *env, const struct vm_registry *registry)
{
	VM_RECORDS_AUTO struct vm_records list = { 0 };

	vm_inventory_sync(env, false);
	list = vm_table_list_local(env->vms);
	for (const struct vm_record *vm = list.vm; vm < list.vm + list.n; vm++)
		add_own_vm(own, registry, vm->vmx, &vm->local);
}

static void add_asked_vms(json_t *own, const struct vm_env *env, const struct vm_registry *registry)
{
	json_auto_t *running = vm_running(env);
	const char *vmx;
	json_t *reply;

	json_object_foreach(running, vmx, reply) {
		VM_STATUS_AUTO struct vm_status status = vm_status_decode(reply);

		add_own_vm(own, registry, vmx, &status);
	}
}

/* A host without a report counts with the capacity that it had when it joined. */
json_t *pool_site_hosts(const struct vm_env *env, const struct vm_registry *registry, json_t *others)
{
	json_auto_t *live = env->cluster ? env->cluster->reports() : NULL, *members = vm_settings_hosts(env);
	json_t *own = vm_host_capacity(), *hosts = json_pack("[o]", own), *entry;
	char own_name[HOST_NAME_MAX + 1];
	const char *name;

	js_obj(own, "vms");
	js_obj(own, VM_MEMBER_ARRIVING);
	if (env->vms)
		add_recorded_vms(own, env, registry);
	else
		add_asked_vms(own, env, registry);
	vm_own_name(env, own_name);
	json_object_set(own, "reservations", json_object_get(json_object_get(live, own_name), "reservations"));
	json_object_foreach(members, name, entry) {
		json_t *report = json_object_get(others ?: live, name);

		if (strcmp(name, own_name) != 0)
			json_array_append_new(hosts, json_copy(json_is_object(report) ? report : entry));
	}
	return hosts;
}

/* The VMs of a report are shared with other threads, so they are copied first. */
void pool_site_suppose(json_t *hosts, const char *vmx, json_t *needs)
{
	json_t *host;
	size_t i;

	json_array_foreach(hosts, i, host) {
		json_t *vms = json_copy(json_object_get(host, "vms"));

		json_object_del(vms, vmx);
		if (i == POOL_SITE_THIS_HOST)
			json_object_set(vms, vmx, needs);
		json_object_set_new(host, "vms", vms);
	}
}

/* ---- the tree ---- */

size_t pool_site_find(const struct pool_site *site, const char *path)
{
	return path ? js_number(site->index, path) : 0;
}

static double limit_or_none(uint64_t limit)
{
	return limit ? (double)limit : INFINITY;
}

/* The parent is the longest part of the path that is a pool. */
static size_t find_parent(const struct pool_site *site, const char *path)
{
	char above[PATH_MAX];
	size_t parent = 0;

	path_format(above, "%s", path);
	for (char *slash; !parent && (slash = strrchr(above, '/')) != NULL;) {
		*slash = '\0';
		parent = pool_site_find(site, above);
	}
	return parent;
}

static void add_pool(struct pool_site *site, const json_t *owner, const char *path)
{
	const struct vm_pool pool = vm_pool_view(owner, path);
	const size_t parent = find_parent(site, path), i = site->n_nodes++;

	site->node[i] = (struct pool_site_node){ .name = path, .id = pool.id };
	js_u64(site->index, path, i);
	for (enum pool_resource resource = 0; resource < POOL_RESOURCES; resource++) {
		const struct pool_allocation a = pool_allocation_view(&pool, resource);

		site->division[resource].node[i] = (struct division_node){
			.parent = parent,
			.host = DIVISION_POOL,
			.shares = (double)pool_allocation_shares(&a, resource),
			.reservation = (double)a.reservation,
			.limit = limit_or_none(a.limit),
			.expandable = a.expandable != CODEC_OFF,
		};
	}
}

static size_t depth_of(const char *path)
{
	size_t depth = 0;

	for (; *path; path++)
		depth += *path == '/';
	return depth;
}

static void add_pools(struct pool_site *site, const json_t *owner)
{
	json_t *pools = vm_tree_nodes(&vm_pool_tree, owner), *unused;
	const char *path;

	site->node[site->n_nodes++].name = "";
	for (enum pool_resource resource = 0; resource < POOL_RESOURCES; resource++)
		site->division[resource].node[0] = (struct division_node){ .host = DIVISION_POOL, .limit = INFINITY };
	for (size_t depth = 0; site->n_nodes <= json_object_size(pools); depth++)
		json_object_foreach(pools, path, unused)
			if (depth_of(path) == depth)
				add_pool(site, owner, path);
}

static void describe_vm(struct pool_site *site, size_t i, const struct load *load, double mhz)
{
	struct division_node *cpu = &site->division[POOL_CPU].node[i], *memory = &site->division[POOL_MEMORY].node[i];
	struct pool_site_node *node = &site->node[i];
	const uint64_t cpus = js_number(node->row, "cpus") ?: 1, mb = js_number(node->row, "memory_bytes") / MIB ?: 1;
	struct vm_entitlement own;

	codec_view(&vm_entitlement_codec, load->sched, &own);
	cpu->shares = (double)(own.cpu_shares ?: CPU_SHARES * cpus);
	cpu->reservation = (double)js_number(node->row, "cpu_reservation_mhz");
	cpu->limit = limit_or_none(own.cpu_limit_mhz);
	cpu->size = (double)cpus * mhz;
	cpu->demand = division_min(limit_or_none(load->demand_percent) * mhz / 100, cpu->size);
	memory->shares = (double)(own.memory_shares ?: MEMORY_SHARES * mb);
	memory->reservation = (double)js_number(node->row, "memory_reservation_mb");
	memory->limit = limit_or_none(own.memory_limit_mb);
	memory->size = memory->demand = (double)mb;
	node->used[POOL_CPU] = (double)js_number(node->row, "cpu_percent") * mhz / 100;
	node->used[POOL_MEMORY] = (double)js_number(node->row, "memory_demand_bytes") / MIB;
	if (load->sched && !load->starting)
		node->granted_mhz = load->granted_mhz ? (double)load->granted_mhz : cpu->demand;
}

static double mhz_of(const json_t *host)
{
	return (double)(js_number(host, "cpu_mhz") ?: 1);
}

static void set_capacity(struct pool_site *site, const json_t *host, size_t number)
{
	const uint64_t mb = js_number(host, "memory_bytes") / MIB;

	site->division[POOL_CPU].capacity[number] = (double)(js_number(host, "cpus") ?: 1) * mhz_of(host);
	site->division[POOL_MEMORY].capacity[number] = (double)(mb - min_u64(mb, VM_LEAST_HOST_RESERVE_MB) ?: 1);
}

static void add_vms(struct pool_site *site, const struct vm_registry *registry, const json_t *hosts, size_t number,
		    const char *member, json_t *seen)
{
	const json_t *host = json_array_get(hosts, number);
	const char *vmx;
	json_t *row;

	json_object_foreach(json_object_get(host, member), vmx, row) {
		const struct vm_registration *vm;
		const size_t i = site->n_nodes;
		struct load load;

		codec_view(&load_codec, json_object_get(row, MEMBER_LOAD), &load);
		vm = load.uid ? vm_registry_by_uid(registry, load.uid) : vm_registry_at(registry, vmx);
		if (vm && js_flag(seen, vm->uid))
			continue; /* it is migrating, or HA has restarted it */
		if (vm)
			js_bool(seen, vm->uid, true);
		site->node[site->n_nodes++] = (struct pool_site_node){ .name = vmx, .row = row, .is_registered = vm };
		for (enum pool_resource resource = 0; resource < POOL_RESOURCES; resource++) {
			site->division[resource].node[i].parent = vm ? pool_site_find(site, vm->place.pool) : 0;
			site->division[resource].node[i].host = (int)number;
		}
		describe_vm(site, i, &load, mhz_of(host));
	}
}

static bool allocate(struct pool_site *site, size_t n_pools, const json_t *hosts)
{
	size_t n = 1 + n_pools;
	bool complete;

	for (size_t h = 0; h < json_array_size(hosts); h++) {
		n += json_object_size(json_object_get(json_array_get(hosts, h), "vms"));
		n += json_object_size(json_object_get(json_array_get(hosts, h), VM_MEMBER_ARRIVING));
	}
	site->index = json_object();
	site->node = mem_calloc(n, sizeof(*site->node));
	complete = hosts && site->index && site->node;
	for (struct division *d = site->division; d < site->division + POOL_RESOURCES; d++) {
		d->n_hosts = json_array_size(hosts);
		d->node = mem_calloc(n, sizeof(*d->node));
		d->capacity = mem_calloc(d->n_hosts + 1, sizeof(*d->capacity));
		complete &= d->node && d->capacity;
	}
	return complete;
}

static void add_to_parent(struct pool_site *site, size_t i)
{
	struct pool_site_node *parent = &site->node[site->division->node[i].parent];

	parent->granted_mhz += site->node[i].granted_mhz;
	for (enum pool_resource resource = 0; resource < POOL_RESOURCES; resource++)
		parent->used[resource] += site->node[i].used[resource];
}

int pool_site_load(struct pool_site *site, const struct vm_registry *registry, const json_t *hosts, struct err *err)
{
	json_auto_t *seen = json_object();

	*site = (struct pool_site){ 0 };
	if (!allocate(site, json_object_size(vm_tree_nodes(&vm_pool_tree, registry->owner)), hosts))
		return err_set(err, ERR_NOMEM, "the resource pools");
	add_pools(site, registry->owner);
	for (size_t h = 0; h < json_array_size(hosts); h++) {
		set_capacity(site, json_array_get(hosts, h), h);
		add_vms(site, registry, hosts, h, "vms", seen);
	}
	for (size_t h = 0; h < json_array_size(hosts); h++)
		add_vms(site, registry, hosts, h, VM_MEMBER_ARRIVING, seen);
	for (size_t i = site->n_nodes - 1; i > 0; i--)
		add_to_parent(site, i);
	site->division[POOL_CPU].headroom = mhz_of(json_array_get(hosts, POOL_SITE_THIS_HOST)) * HEADROOM_PERCENT / 100;
	for (struct division *d = site->division; d < site->division + POOL_RESOURCES; d++) {
		d->n_nodes = site->n_nodes;
		division_reserve(d);
	}
	return 0;
}

int pool_site_divide(struct pool_site *site, struct err *err)
{
	for (struct division *d = site->division; d < site->division + POOL_RESOURCES; d++)
		if (division_compute(d))
			return err_set(err, ERR_NOMEM, "the resource pools");
	return 0;
}

void pool_site_free(struct pool_site *site)
{
	for (struct division *d = site->division; d < site->division + POOL_RESOURCES; d++) {
		mem_free(d->node);
		mem_free(d->capacity);
	}
	mem_free(site->node);
	json_decref(site->index);
	*site = (struct pool_site){ 0 };
}

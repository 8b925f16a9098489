/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Gives this host's VMs their entitlements.  Every host computes the same division from the reports, but not at the
 * same moment.  A host therefore lowers a CPU limit at once, and raises one only by what no VM of any host has now.
 */
#include "common/clock.h"
#include "vmops/pools/site.h"
#include "vmops/private.h"

#define LEAST_CHANGE 0.03 /* a smaller one is not worth a message */
#define LEAST_MHZ 1u	  /* the kernel grants a hundredth of a CPU */
#define MAX_PASSES 10u
#define SOON_NS (NS_PER_S / 4)
#define INTERVAL_NS (VM_STATUS_INTERVAL_MS * 1000000ull)
#define MEASURED_NS (NS_PER_S / 10) /* after each interval, the supervisors have sent their usage */

struct outcome {
	bool needs_pass;   /* another one, even if the inventory does not change */
	bool is_unsettled; /* a VM is starting, or waits for what others have just given up */
	bool has_changed;  /* a VM has got another entitlement */
};

struct pass {
	const struct vm_env *env;
	struct pool_site site;
	double known_part; /* of each limit: the rest is left to the hosts without a report */
	json_t *told;	   /* by .vmx */
	struct outcome outcome;
};

static uint64_t whole(double amount)
{
	return amount >= 1 ? (uint64_t)division_min(amount, INT32_MAX) : 1;
}

static uint64_t settled(uint64_t present, double wanted)
{
	const bool is_close =
		wanted <= (double)present * (1 + LEAST_CHANGE) && wanted >= (double)present * (1 - LEAST_CHANGE);

	return is_close ? present : whole(wanted + 0.5);
}

static double unused_mhz(const struct pass *p, size_t vm)
{
	const struct division_node *node = p->site.division[POOL_CPU].node;
	double unused = INFINITY;

	for (size_t i = node[vm].parent; i; i = node[i].parent)
		unused = division_min(unused, node[i].limit * p->known_part - p->site.node[i].granted_mhz);
	return division_max(unused, 0);
}

static uint64_t next_cpu_limit(struct pass *p, size_t vm, uint64_t present)
{
	const struct division_node *node = p->site.division[POOL_CPU].node;
	double raised;

	if (isinf(node[vm].cap))
		return 0;
	if (!present || node[vm].cap <= (double)present) {
		p->outcome.is_unsettled |= whole(node[vm].cap) != present;
		return whole(node[vm].cap);
	}
	raised = division_min(node[vm].cap, (double)present + unused_mhz(p, vm));
	if (raised <= (double)present * (1 + LEAST_CHANGE))
		return present;
	for (size_t i = node[vm].parent; i; i = node[i].parent)
		p->site.node[i].granted_mhz += raised - (double)present;
	return whole(raised);
}

static struct vm_entitlement next_entitlement(struct pass *p, size_t vm, const struct vm_entitlement *present)
{
	const struct division_node *cpu = &p->site.division[POOL_CPU].node[vm];
	const struct division_node *memory = &p->site.division[POOL_MEMORY].node[vm];
	const bool is_limited = memory->cap + 0.5 < memory->size;

	return (struct vm_entitlement){
		.cpu_shares = settled(present->cpu_shares, cpu->weight),
		.cpu_limit_mhz = next_cpu_limit(p, vm, present->cpu_limit_mhz),
		.memory_shares = settled(present->memory_shares, memory->weight),
		.memory_limit_mb = is_limited ? whole(memory->cap + 0.001) : 0,
		.memory_protected_mb = (uint64_t)(memory->guaranteed + 0.001),
	};
}

static void consider(struct pass *p, size_t vm, bool has_pools)
{
	const struct pool_site_node *node = &p->site.node[vm];
	const json_t *usage = json_object_get(node->row, "usage");
	json_auto_t *wanted = NULL;
	struct vm_entitlement present, next = { 0 };
	char path[PATH_MAX];

	if (!json_object_get(node->row, VM_MEMBER_OWN_ALLOCATION))
		return; /* its supervisor is of release 0.4.0 */
	p->outcome.needs_pass |= has_pools || !usage || json_object_get(usage, VM_MEMBER_ENTITLEMENT);
	if (vm_state_of(node->row) == VM_STATE_UNKNOWN || js_flag(node->row, "incoming"))
		return;
	p->outcome.is_unsettled |= !usage;
	codec_view(&vm_entitlement_codec, json_object_get(usage, VM_MEMBER_ENTITLEMENT), &present);
	/* During a move to another datastore, the registry and the supervisor get the new path at different times. */
	if (!usage || (has_pools && !node->is_registered && (present.cpu_limit_mhz || present.memory_limit_mb)))
		return;
	if (has_pools)
		next = next_entitlement(p, vm, &present);
	wanted = codec_encode(&vm_entitlement_codec, &next);
	if (present.json ? json_equal(wanted, present.json) : !has_pools)
		return;
	if (!json_dump_file(wanted, run_path(path, p->env, node->name, VM_ENTITLEMENT_FILE), 0))
		js_bool(p->told, node->name, true);
}

static double known_part(json_t *others)
{
	const size_t hosts = 1 + json_object_size(others);
	size_t known = 1;
	const char *name;
	json_t *report;

	json_object_foreach(others, name, report)
		known += json_is_object(report);
	return (double)known / (double)hosts;
}

static struct outcome run_pass(const struct vm_env *env, json_t *others)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(env);
	json_auto_t *hosts = registry ? pool_site_hosts(env, registry, others) : NULL, *told = json_object();
	struct pass p = { .env = env, .known_part = known_part(others), .told = told };
	const bool has_pools = vm_pools_exist(registry);
	const bool is_loaded =
		hosts && !pool_site_load(&p.site, registry, hosts, NULL) && !pool_site_divide(&p.site, NULL);

	for (size_t i = 0; is_loaded && i < p.site.n_nodes; i++)
		if (p.site.division->node[i].host == POOL_SITE_THIS_HOST)
			consider(&p, i, has_pools);
	pool_site_free(&p.site);
	vm_tell_supervisors(env, told, "entitle");
	p.outcome.needs_pass |= !is_loaded;
	p.outcome.has_changed = json_object_size(told);
	return p.outcome;
}

uint64_t vm_pools_enforce(const struct vm_env *env, json_t *others)
{
	const struct outcome outcome = run_pass(env, others);
	const uint64_t now_ns = clock_boot_ns();

	if (!outcome.needs_pass)
		return 0;
	if (outcome.is_unsettled)
		return now_ns + SOON_NS;
	return ((now_ns - MEASURED_NS) / INTERVAL_NS + 1) * INTERVAL_NS + MEASURED_NS;
}

/* One pass lowers limits, and the next raises others.  A demand can change in between, which takes further passes. */
void pool_enforce_once(const struct vm_env *env)
{
	json_auto_t *members = vm_settings_hosts(env), *others = json_object();
	char own[HOST_NAME_MAX + 1];
	const char *name;
	json_t *entry;

	json_object_foreach(members, name, entry)
		json_object_set(others, name, json_null());
	json_object_del(others, vm_own_name(env, own));
	for (unsigned i = 0; i < MAX_PASSES; i++)
		if (!run_pass(env, others).has_changed)
			break;
}

static bool has_cpu_limit(const struct vm_registry *registry, const char *path)
{
	const char *name;
	json_t *entry;

	json_object_foreach(vm_tree_nodes(&vm_pool_tree, registry->owner), name, entry) {
		struct vm_pool pool;

		if (!vm_tree_is_within(path, name))
			continue;
		pool = vm_pool_view(registry->owner, name);
		if (pool_allocation_view(&pool, POOL_CPU).limit)
			return true;
	}
	return false;
}

json_t *pool_first_entitlement(const struct vm_env *env, const char *vmx)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(env);
	const struct vm_registration *vm = vm_registry_at(registry, vmx);
	struct vm_entitlement first = { 0 };

	if (!vm_pools_exist(registry))
		return NULL;
	if (vm && has_cpu_limit(registry, vm->place.pool))
		first.cpu_limit_mhz = LEAST_MHZ;
	return codec_encode(&vm_entitlement_codec, &first);
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Do the reservations of pools and running VMs fit their parents and the site?  A pool can be overfull after an HA
 * restart or the removal of a host, so only a change that makes matters worse is refused.
 */
#include "vmops/pools/site.h"
#include "vmops/private.h"

/* Returns 0, the site, for a pool that is new. */
static size_t counterpart(const struct pool_site *site, uint64_t id)
{
	for (size_t i = 1; id && i <= json_object_size(site->index); i++)
		if (site->node[i].id == id)
			return i;
	return 0;
}

static int refuse(const struct pool_site *site, size_t i, enum pool_resource resource, double before, struct err *err)
{
	const struct division_node *n = &site->division[resource].node[i];
	const char *unit = pool_resources[resource].unit;

	if (!i)
		return err_set(err, ERR_REFUSED,
			       "pools and running VMs would reserve %.0f %s (now: %.0f), but the hosts have %.0f; "
			       "lower a reservation, or stop a VM",
			       n->reserved, unit, before, n->reservation);
	return err_set(err, ERR_REFUSED,
		       "the pools and running VMs in the pool \"%s\" would reserve %.0f %s (now: %.0f), but its %s is "
		       "%.0f%s; raise that, lower a reservation, or stop a VM",
		       site->node[i].name, n->reserved, unit, before, n->expandable ? "limit" : "reservation",
		       n->reserved - n->excess, n->expandable ? "" : " and not expandable");
}

/* The lowest pool that is too full is named. */
static int compare(const struct pool_site *before, const struct pool_site *after, struct err *err)
{
	for (size_t i = json_object_size(after->index) + 1; i-- > 0;) {
		for (enum pool_resource resource = 0; resource < POOL_RESOURCES; resource++) {
			const double excess = after->division[resource].node[i].excess;
			const size_t former = excess > 0 ? counterpart(before, after->node[i].id) : 0;
			const struct division_node none = { 0 };
			const struct division_node *was =
				former || !i ? &before->division[resource].node[former] : &none;

			if (excess > was->excess)
				return refuse(after, i, resource, was->reserved, err);
		}
	}
	return 0;
}

static bool reserves(const json_t *needs)
{
	return js_number(needs, "cpu_reservation_mhz") || js_number(needs, "memory_reservation_mb");
}

static bool runs(const json_t *hosts, const char *vmx)
{
	for (size_t h = 0; h < json_array_size(hosts); h++)
		if (json_object_get(json_object_get(json_array_get(hosts, h), "vms"), vmx))
			return true;
	return false;
}

/* A claim of this host, which has its needs in itself, can be for a change of a running VM. */
static void add_pending(json_t *hosts, json_t *pending, const char *except)
{
	const char *key;
	json_t *entry;

	json_object_foreach(pending, key, entry) {
		json_t *needs = json_object_get(entry, "requirements");
		const char *vmx = js_string(entry, "vmx");

		if (vmx && reserves(needs ?: entry) && !str_equal(vmx, except) && (!needs || !runs(hosts, vmx)))
			pool_site_suppose(hosts, vmx, needs ?: entry);
	}
}

/* With the VMs that the coordinator has placed, other than @except. */
static json_t *hosts_with_starts(const struct vm_env *env, const struct vm_registry *registry, const char *except)
{
	json_t *hosts = pool_site_hosts(env, registry, NULL);

	for (size_t h = 0; h < json_array_size(hosts); h++)
		add_pending(hosts, json_object_get(json_array_get(hosts, h), "reservations"), except);
	return hosts;
}

int pool_check_reservations(struct vm_call *c, const struct vm_registry *before, const struct vm_registry *after)
{
	json_auto_t *hosts = hosts_with_starts(c->env, after, NULL);
	POOL_SITE_AUTO struct pool_site was = { 0 }, now = { 0 };
	int r = pool_site_load(&was, before, hosts, c->err);

	if (!r)
		r = pool_site_load(&now, after, hosts, c->err);
	return r ? r : compare(&was, &now, c->err);
}

int vm_pools_admit(const struct vm_env *env, const char *vmx, json_t *needs, json_t *pending, struct err *err)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = reserves(needs) ? vm_registry_get(env) : NULL;
	POOL_SITE_AUTO struct pool_site was = { 0 }, now = { 0 };
	json_auto_t *hosts = NULL, *changed = NULL;
	int r;

	if (!vm_pools_exist(registry))
		return 0;
	hosts = hosts_with_starts(env, registry, vmx);
	add_pending(hosts, pending, vmx);
	changed = json_deep_copy(hosts);
	pool_site_suppose(changed, vmx, needs);
	r = pool_site_load(&was, registry, hosts, err);
	if (!r)
		r = pool_site_load(&now, registry, changed, err);
	return r ? r : compare(&was, &now, err);
}

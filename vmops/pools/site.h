/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The pools, hosts and running VMs of a site, as the input of a division of each resource. */
#ifndef LUNETTE_VMOPS_POOLS_SITE_H
#define LUNETTE_VMOPS_POOLS_SITE_H

#include "vmops/pools/allocation.h"
#include "vmops/pools/division.h"
#include "vmops/pools/entitlement.h"

#define POOL_SITE_THIS_HOST 0

struct pool_site_node {
	const char *name; /* the path of a pool, or the .vmx of a VM */
	uint64_t id;	  /* of a pool */
	const json_t *row;
	double used[POOL_RESOURCES];
	double granted_mhz; /* what it can use under the caps that are in force */
	bool is_registered;
};

/* It is valid as long as its registry and its hosts.  A node has the same index in all arrays. */
struct pool_site {
	struct division division[POOL_RESOURCES];
	struct pool_site_node *node;
	size_t n_nodes;
	json_t *index; /* by the path of a pool */
};

/*
 * Returns an array of reports, of which this host's is the first.  Its "vms" also have their "usage".  @others is as
 * for vm_pools_enforce(); NULL: the hosts that are online.
 */
json_t *pool_site_hosts(const struct vm_env *env, const struct vm_registry *registry, json_t *others);
/* Makes @vmx a VM of this host with these @needs, wherever it was. */
void pool_site_suppose(json_t *hosts, const char *vmx, json_t *needs);
int pool_site_load(struct pool_site *site, const struct vm_registry *registry, const json_t *hosts, struct err *err);
int pool_site_divide(struct pool_site *site, struct err *err);
/* Returns 0 if there is no such pool. */
size_t pool_site_find(const struct pool_site *site, const char *path);
void pool_site_free(struct pool_site *site);
#define POOL_SITE_AUTO __attribute__((cleanup(pool_site_free)))

/* reservations.c: refuses a change of the tree after which reservations do not fit. */
int pool_check_reservations(struct vm_call *c, const struct vm_registry *before, const struct vm_registry *after);

/* enforce.c: what a VM starts with, which takes nothing from its pools' limits.  NULL: the site has no pools. */
json_t *pool_first_entitlement(const struct vm_env *env, const char *vmx);
/* Without the host daemon, does its part after a start. */
void pool_enforce_once(const struct vm_env *env);

#endif

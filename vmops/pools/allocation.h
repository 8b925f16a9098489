/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The member "allocation" of a pool. */
#ifndef LUNETTE_VMOPS_ALLOCATION_H
#define LUNETTE_VMOPS_ALLOCATION_H

#include "vmops/vmops.h"

enum pool_resource { POOL_CPU, POOL_MEMORY, POOL_RESOURCES };

struct pool_resource_kind {
	const char *name;   /* begins the options */
	const char *suffix; /* ends the members of a result */
	const char *unit;   /* for messages */
	uint64_t normal_shares;
};
extern const struct pool_resource_kind pool_resources[POOL_RESOURCES];

/* For one resource.  It is valid as long as its JSON object. */
struct pool_allocation {
	json_t *json;
	const char *shares; /* low, normal, high or a number; NULL: normal */
	uint64_t reservation;
	uint64_t limit;		      /* 0: none */
	enum codec_switch expandable; /* by default it is */
};

struct pool_allocation pool_allocation_view(const struct vm_pool *pool, enum pool_resource resource);
uint64_t pool_allocation_shares(const struct pool_allocation *a, enum pool_resource resource);
/* Returns all settings, with the names of the arguments of "pool.set". */
json_t *pool_allocation_describe(const struct vm_pool *pool);
/* In an editor of the registry: applies those of the arguments that are given to the pool @path. */
int pool_allocation_change(struct vm_registry *registry, const char *path, const json_t *args, struct err *err);

#endif

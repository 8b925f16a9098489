/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Resource pools: the nodes of vm_pool_tree.  Included by vmops.h. */
#ifndef LUNETTE_VMOPS_POOLS_H
#define LUNETTE_VMOPS_POOLS_H

#include "vmops/registry/tree.h"

#define VM_POOL_VERSION 1

struct vm_pool {
	json_t *json;
	uint64_t id; /* stays through a rename */
	uint64_t version;
	json_t *allocation; /* shares, reservations and limits; NULL: the defaults */
	json_t *quota;	    /* NULL: none */
};

extern const struct codec vm_pool_codec;

/* Returns a view.  The ID of a missing pool is 0. */
struct vm_pool vm_pool_view(const json_t *owner, const char *path);

#endif

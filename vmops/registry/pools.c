/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "vmops/pools/site.h"
#include "vmops/registry/private.h"

static const struct codec_field pool_fields[] = {
	CODEC_FIELD(struct vm_pool, id, 0),
	CODEC_FIELD(struct vm_pool, version, 0),
	CODEC_FIELD(struct vm_pool, allocation, 0),
	CODEC_FIELD(struct vm_pool, quota, 0),
};
const struct codec vm_pool_codec = CODEC(struct vm_pool, pool_fields);

static bool labels(const struct vm_place *place, const char *pool)
{
	return vm_tree_is_within(place->pool, pool);
}

static enum vm_capability needs(const void *pool)
{
	(void)pool;
	return VM_CAP_POOLS;
}

static const struct vm_section pool_section = {
	.name = "pools",
	.noun = "pool",
	.listing = "pool list",
	.codec = &vm_pool_codec,
	.needs = needs,
	.labels = labels,
};
VM_REGISTER_SECTION(pool_section)

struct vm_pool vm_pool_view(const json_t *owner, const char *path)
{
	struct vm_pool pool;

	codec_view(&vm_pool_codec, json_object_get(vm_tree_nodes(&vm_pool_tree, owner), path), &pool);
	return pool;
}

static int check_change(struct vm_call *c, const struct vm_registry *before, const struct vm_registry *after)
{
	const bool is_first = !json_object_size(vm_tree_nodes(&vm_pool_tree, before->owner)) &&
			      json_object_size(vm_tree_nodes(&vm_pool_tree, after->owner));
	int r = 0;

	if (is_first)
		r = vm_capability_require_in(c->env, after->owner, VM_CAP_POOLS, "creating a pool", c->err);
	if (!r)
		r = pool_check_reservations(c, before, after);
	if (!r)
		r = vm_ledger_check(c, before, after);
	return r;
}

const struct vm_tree vm_pool_tree = {
	.section = &pool_section,
	.place_offset = offsetof(struct vm_place, pool),
	.version = VM_POOL_VERSION,
	.check = check_change,
};

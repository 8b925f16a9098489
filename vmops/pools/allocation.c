/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "vmops/pools/allocation.h"

#include <stdio.h>

#include "common/number.h"
#include "vmops/private.h"

#define MAX_SHARES 1000000u
#define MAX_AMOUNT 1000000000ull
#define KEY_BYTES 32

/* As in vSphere, a pool counts as a VM with 4 CPUs and 16 GB. */
const struct pool_resource_kind pool_resources[POOL_RESOURCES] = {
	[POOL_CPU] = { "cpu", "mhz", "MHz of CPU", 4000 },
	[POOL_MEMORY] = { "memory", "mb", "MB of memory", 163840 },
};

static const struct codec_field fields[] = {
	CODEC_FIELD(struct pool_allocation, shares, 0),
	CODEC_FIELD(struct pool_allocation, reservation, 0),
	CODEC_FIELD(struct pool_allocation, limit, 0),
	CODEC_FIELD(struct pool_allocation, expandable, 0),
};
static const struct codec codec = CODEC(struct pool_allocation, fields);

struct pool_allocation pool_allocation_view(const struct vm_pool *pool, enum pool_resource resource)
{
	struct pool_allocation a;

	codec_view(&codec, json_object_get(pool->allocation, pool_resources[resource].name), &a);
	return a;
}

/* Returns 0 if @text is not valid. */
static uint64_t parse_shares(const char *text, enum pool_resource resource)
{
	static const char *const levels[] = { "low", "normal", "high" };
	uint64_t shares = 0;

	for (size_t i = 0; i < ARRAY_LEN(levels); i++)
		if (str_equal(text, levels[i]))
			return pool_resources[resource].normal_shares / 2 << i;
	(void)number_parse(text, 1, MAX_SHARES, &shares);
	return shares;
}

uint64_t pool_allocation_shares(const struct pool_allocation *a, enum pool_resource resource)
{
	return parse_shares(a->shares, resource) ?: pool_resources[resource].normal_shares;
}

static const char *argument(char key[KEY_BYTES], enum pool_resource resource, const char *field)
{
	snprintf(key, KEY_BYTES, "%s_%s", pool_resources[resource].name, field);
	return key;
}

json_t *pool_allocation_describe(const struct vm_pool *pool)
{
	json_t *out = json_object();
	char key[KEY_BYTES];

	for (enum pool_resource resource = 0; resource < POOL_RESOURCES; resource++) {
		const struct pool_allocation a = pool_allocation_view(pool, resource);

		js_str(out, argument(key, resource, "shares"), a.shares ?: "normal");
		js_u64(out, argument(key, resource, "reservation"), a.reservation);
		js_u64(out, argument(key, resource, "limit"), a.limit);
		js_bool(out, argument(key, resource, "expandable"), a.expandable != CODEC_OFF);
	}
	return out;
}

static int check(const struct pool_allocation *a, enum pool_resource resource, struct err *err)
{
	const struct pool_resource_kind *kind = &pool_resources[resource];

	if (a->shares && !parse_shares(a->shares, resource))
		return err_set(err, ERR_INVALID,
			       "%s shares \"%.40s\" are not valid: expected low, normal, high or 1 to %u", kind->name,
			       a->shares, MAX_SHARES);
	if (max_u64(a->reservation, a->limit) > MAX_AMOUNT)
		return err_set(err, ERR_RANGE, "a reservation or limit can be up to %llu %s; a limit of 0 is none",
			       MAX_AMOUNT, kind->unit);
	if (a->limit && a->reservation > a->limit)
		return err_set(err, ERR_INVALID,
			       "the pool's reservation of %llu %s exceeds its limit of %llu; change one of them",
			       (unsigned long long)a->reservation, kind->unit, (unsigned long long)a->limit);
	return 0;
}

/* A setting that has the given value already is not written, so writing back what was read changes nothing. */
static json_t *changes_of(const struct vm_pool *pool, enum pool_resource resource, const json_t *args)
{
	json_auto_t *present = pool_allocation_describe(pool);
	json_t *changes = json_object();
	char key[KEY_BYTES];

	for (size_t i = 0; i < ARRAY_LEN(fields); i++) {
		json_t *given = json_object_get(args, argument(key, resource, fields[i].name));

		if (given && !json_equal(given, json_object_get(present, key)))
			json_object_set(changes, fields[i].name, given);
	}
	return changes;
}

int pool_allocation_change(struct vm_registry *registry, const char *path, const json_t *args, struct err *err)
{
	struct vm_pool pool = vm_pool_view(registry->owner, path);
	json_auto_t *allocation = json_copy(pool.allocation) ?: json_object();

	for (enum pool_resource resource = 0; resource < POOL_RESOURCES; resource++) {
		json_auto_t *changes = changes_of(&pool, resource, args);
		CODEC_AUTO struct pool_allocation a = { 0 };
		int r;

		if (!json_object_size(changes))
			continue;
		codec_decode(&codec, pool_allocation_view(&pool, resource).json, &a);
		codec_update(&codec, &a, changes);
		r = check(&a, resource, err);
		if (r)
			return r;
		json_object_set_new(allocation, pool_resources[resource].name, codec_encode(&codec, &a));
	}
	pool.allocation = json_object_size(allocation) ? allocation : NULL;
	if (json_object_set_new(vm_tree_nodes(&vm_pool_tree, registry->owner), path,
				codec_encode(&vm_pool_codec, &pool)))
		return err_set(err, ERR_NOMEM, "the pool's allocation");
	return 0;
}

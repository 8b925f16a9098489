/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The charges of VMs against the quotas of their pools.  See quota/quota.h. */
#include <string.h>

#include "common/clock.h"
#include "vmops/settings/private.h"

#define CHARGE_VERSION 1
/* A claim is followed by its registration at once, unless its process is killed. */
#define CLAIM_COUNTS_S 600u
/* A recovery stores the charges long before it has restored all VMs. */
#define CLAIM_KEPT_S (30u * 86400)

const char *const vm_amount_names[VM_AMOUNTS] = { "cpus", "memory_bytes", "disk_bytes", "snapshots" };
const char *const vm_use_names[VM_USES] = { "datastores", "networks" };

/* What an entry has besides its struct vm_charge. */
struct entry {
	json_t *json;
	uint64_t version, time;
	/* Of a VM that was not registered at that time: */
	uint64_t pool_id;
	uint64_t removal; /* that of its last entry; another one means that it has come and gone since */
};

static const struct codec_field entry_fields[] = {
	CODEC_FIELD(struct entry, version, 0),
	CODEC_FIELD(struct entry, time, 0),
	CODEC_FIELD(struct entry, pool_id, 0),
	CODEC_FIELD(struct entry, removal, 0),
};
static const struct codec entry_codec = CODEC(struct entry, entry_fields);

/* By the VM's ID. */
const struct vm_section vm_charge_section = {
	.name = "pool charges",
	.noun = "charge of the VM",
	.listing = "pool usage",
	.codec = &entry_codec,
};
VM_REGISTER_SECTION(vm_charge_section)

/* ---- quotas ---- */

struct vm_quota vm_quota_view(const json_t *stored)
{
	struct vm_quota quota = { .templates = json_object_get(stored, "templates") };

	for (enum vm_amount i = 0; i < VM_AMOUNTS; i++)
		quota.limit[i] = json_object_get(stored, vm_amount_names[i]) ? js_number(stored, vm_amount_names[i])
									     : VM_UNLIMITED;
	for (enum vm_use i = 0; i < VM_USES; i++)
		quota.allowed[i] = json_object_get(stored, vm_use_names[i]);
	return quota;
}

bool vm_quota_walk(const json_t *owner, const char *pool,
		   bool (*visit)(const char *path, const struct vm_quota *quota, void *ctx), void *ctx)
{
	char path[PATH_MAX];

	path_format(path, "%s", pool ?: "");
	while (*path) {
		const struct vm_quota quota = vm_quota_view(vm_pool_view(owner, path).quota);

		if (visit(path, &quota, ctx))
			return true;
		*(strrchr(path, '/') ?: path) = '\0';
	}
	return false;
}

struct wish {
	enum vm_use use;
	const char *item;
};

static bool forbids(const char *path, const struct vm_quota *quota, void *ctx)
{
	const struct wish *wish = ctx;

	(void)path;
	return quota->allowed[wish->use] && string_index(quota->allowed[wish->use], wish->item) < 0;
}

bool vm_quota_allows(const json_t *owner, const char *pool, enum vm_use use, const char *item)
{
	return !vm_quota_walk(owner, pool, forbids, &(struct wish){ use, item });
}

static bool note_restriction(const char *path, const struct vm_quota *quota, void *highest)
{
	bool restricts = false;

	for (enum vm_amount i = 0; i < VM_AMOUNTS; i++)
		restricts |= quota->limit[i] != VM_UNLIMITED;
	for (enum vm_use i = 0; i < VM_USES; i++)
		restricts |= quota->allowed[i] != NULL;
	if (restricts)
		path_format(highest, "%s", path);
	return false;
}

char *vm_quota_highest(const json_t *owner, const char *pool, char path[PATH_MAX])
{
	*path = '\0';
	vm_quota_walk(owner, pool, note_restriction, path);
	return *path ? path : NULL;
}

/* ---- charges ---- */

struct vm_charge vm_charge_decode(const json_t *stored)
{
	struct vm_charge charge;

	for (enum vm_amount i = 0; i < VM_AMOUNTS; i++)
		charge.amount[i] = js_number(stored, vm_amount_names[i]);
	for (enum vm_use i = 0; i < VM_USES; i++)
		charge.uses[i] = json_deep_copy(json_object_get(stored, vm_use_names[i]));
	return charge;
}

json_t *vm_charge_encode(const struct vm_charge *charge)
{
	json_t *stored = json_object();

	for (enum vm_amount i = 0; i < VM_AMOUNTS; i++)
		js_u64(stored, vm_amount_names[i], charge->amount[i]);
	for (enum vm_use i = 0; i < VM_USES; i++)
		json_object_set_new(stored, vm_use_names[i], json_deep_copy(charge->uses[i]) ?: json_array());
	return stored;
}

void vm_charge_add_use(struct vm_charge *charge, enum vm_use use, const char *item)
{
	if (!charge->uses[use])
		charge->uses[use] = json_array();
	if (string_index(charge->uses[use], item) < 0)
		json_array_append_new(charge->uses[use], js_utf8(item));
}

static const char *use_at(const struct vm_charge *charge, enum vm_use use, size_t i)
{
	return json_string_value(json_array_get(charge->uses[use], i));
}

void vm_charge_cover(struct vm_charge *charge, const struct vm_charge *other)
{
	for (enum vm_amount i = 0; i < VM_AMOUNTS; i++)
		charge->amount[i] = max_u64(charge->amount[i], other->amount[i]);
	for (enum vm_use use = 0; use < VM_USES; use++)
		for (size_t i = 0; use_at(other, use, i); i++)
			vm_charge_add_use(charge, use, use_at(other, use, i));
}

bool vm_charge_covers(const struct vm_charge *charge, const struct vm_charge *other)
{
	for (enum vm_amount i = 0; i < VM_AMOUNTS; i++)
		if (other->amount[i] > charge->amount[i])
			return false;
	for (enum vm_use use = 0; use < VM_USES; use++)
		for (size_t i = 0; use_at(other, use, i); i++)
			if (string_index(charge->uses[use], use_at(other, use, i)) < 0)
				return false;
	return true;
}

void vm_charge_free(struct vm_charge *charge)
{
	for (enum vm_use i = 0; i < VM_USES; i++)
		json_decref(charge->uses[i]);
	*charge = (struct vm_charge){ 0 };
}

/* ---- the entries ---- */

static json_t *entries_of(const struct vm_registry *registry)
{
	return registry ? json_object_get(json_object_get(registry->owner, VM_SITE_SECTIONS), vm_charge_section.name)
			: NULL;
}

static struct entry entry_view(const json_t *stored)
{
	struct entry entry;

	codec_view(&entry_codec, stored, &entry);
	return entry;
}

/* Has the VM been deleted or unregistered since the entry was written? */
static bool is_obsolete(const struct vm_registry *registry, const char *uid, const json_t *stored)
{
	const struct vm_registration removed = vm_registry_removed(registry, uid);

	return removed.uid && removed.removal != entry_view(stored).removal;
}

json_t *vm_ledger_find(const struct vm_registry *registry, const char *uid)
{
	json_t *stored = json_object_get(entries_of(registry), uid);

	return stored && !is_obsolete(registry, uid, stored) ? stored : NULL;
}

bool vm_ledger_is_claim(const json_t *stored)
{
	return entry_view(stored).pool_id != 0;
}

static const char *pool_with_id(const struct vm_registry *registry, uint64_t id)
{
	const char *path;
	json_t *pool;

	json_object_foreach(vm_tree_nodes(&vm_pool_tree, registry->owner), path, pool)
		if (js_number(pool, "id") == id)
			return path;
	return NULL;
}

/* Returns the pool in which each charge counts, by the VM's ID. */
static json_t *pools_of_charges(const struct vm_registry *registry)
{
	json_auto_t *others = json_copy(entries_of(registry));
	json_t *pools = json_object(), *stored;
	const char *uid;

	VM_REGISTRY_FOREACH(registry, vm)
		if (!json_object_del(others, vm->uid) && vm->place.pool)
			js_str(pools, vm->uid, vm->place.pool);
	json_object_foreach(others, uid, stored) {
		const struct entry entry = entry_view(stored);

		if (entry.pool_id && entry.time + CLAIM_COUNTS_S > clock_wall_s() && vm_ledger_find(registry, uid))
			json_object_set_new(pools, uid, json_string(pool_with_id(registry, entry.pool_id)));
	}
	return pools;
}

struct addition {
	json_t *totals;
	const json_t *charge;
};

static bool add_to_pool(const char *path, const struct vm_quota *quota, void *ctx)
{
	const struct addition *a = ctx;
	json_t *total = json_object_get(a->totals, path) ?: js_obj(a->totals, path);

	(void)quota;
	for (enum vm_amount i = 0; i < VM_AMOUNTS; i++) {
		const char *name = vm_amount_names[i];

		js_u64(total, name, min_u64(js_number(total, name) + js_number(a->charge, name), INT64_MAX));
	}
	return false;
}

json_t *vm_ledger_totals(const struct vm_registry *registry)
{
	json_auto_t *pools = pools_of_charges(registry);
	json_t *totals = json_object(), *pool;
	const char *uid;

	json_object_foreach(pools, uid, pool)
		vm_quota_walk(registry->owner, json_string_value(pool), add_to_pool,
			      &(struct addition){ totals, json_object_get(entries_of(registry), uid) });
	return totals;
}

static void prune(const struct vm_registry *registry, json_t *entries)
{
	json_auto_t *others = json_copy(entries);
	const char *uid;
	json_t *stored;

	VM_REGISTRY_FOREACH(registry, vm)
		json_object_del(others, vm->uid);
	json_object_foreach(others, uid, stored)
		if (is_obsolete(registry, uid, stored) || entry_view(stored).time + CLAIM_KEPT_S < clock_wall_s())
			json_object_del(entries, uid);
}

void vm_ledger_store(struct vm_registry *registry, const char *uid, const char *pool, const struct vm_charge *charge)
{
	json_t *entries = vm_settings_site_section(registry->owner, vm_charge_section.name);
	json_auto_t *stored = charge ? vm_charge_encode(charge) : NULL;
	struct entry entry = { .json = stored, .version = CHARGE_VERSION, .time = clock_wall_s() };

	prune(registry, entries);
	if (!vm_registry_by_uid(registry, uid)) {
		entry.pool_id = vm_pool_view(registry->owner, pool).id;
		entry.removal = vm_registry_removed(registry, uid).removal;
	}
	if (charge)
		registry->out_of_memory |= json_object_set_new(entries, uid, codec_encode(&entry_codec, &entry)) != 0;
	else
		json_object_del(entries, uid);
}

/* ---- judging a change ---- */

static char *amount_text(enum vm_amount amount, uint64_t value, char text[PATH_MAX])
{
	if (amount != VM_AMOUNT_MEMORY && amount != VM_AMOUNT_DISK)
		return path_format(text, "%llu", (unsigned long long)value);
	if (value && value % GIB == 0)
		return path_format(text, "%llu GiB", (unsigned long long)(value / GIB));
	return path_format(text, "%llu MiB", (unsigned long long)div_up(value, MIB));
}

static int check_amounts(const char *path, const struct vm_quota *quota, const json_t *before, const json_t *after,
			 struct err *err)
{
	static const char *const nouns[VM_AMOUNTS] = { "vCPUs", "memory", "disk space", "snapshots" };
	char used[PATH_MAX], limit[PATH_MAX], more[PATH_MAX];

	for (enum vm_amount i = 0; i < VM_AMOUNTS; i++) {
		const uint64_t was = js_number(before, vm_amount_names[i]), now = js_number(after, vm_amount_names[i]);

		if (now > quota->limit[i] && now > was)
			return err_set(
				err, ERR_REFUSED,
				"the pool \"%s\" would exceed its quota of %s: it uses %s of %s, and this needs %s "
				"more; free some, or have the quota raised",
				path, nouns[i], amount_text(i, was, used), amount_text(i, quota->limit[i], limit),
				amount_text(i, now - was, more));
	}
	return 0;
}

/* A VM as a pool of the changed tree had it. */
struct former {
	struct vm_call *c;
	const struct vm_registry *before, *after;
	const char *pool;
	struct vm_charge had, has;
};

static const char *former_path(const struct former *f, const char *path)
{
	return pool_with_id(f->before, vm_pool_view(f->after->owner, path).id);
}

static void refuse_use(struct vm_call *c, const char *path, enum vm_use use, const char *item)
{
	CODEC_AUTO struct vm_datastore datastore = { 0 };
	char what[PATH_MAX];

	if (use == VM_USE_NETWORKS)
		path_format(what, "the network \"%s\"", item);
	else if (str_equal(item, VM_NO_DATASTORE))
		path_format(what, "a directory outside its datastores");
	else
		path_format(what, "the datastore \"%s\"",
			    vm_datastore_lookup(c->env, item, &datastore) ? datastore.name : item);
	err_set(c->err, ERR_REFUSED, "the pool \"%s\" may not use %s; choose another, or have the quota changed", path,
		what);
}

/* What a VM has used in the pool before may stay. */
static bool has_forbidden_use(const char *path, const struct vm_quota *quota, void *ctx)
{
	const struct former *f = ctx;

	for (enum vm_use use = 0; use < VM_USES; use++) {
		for (size_t i = 0; use_at(&f->has, use, i); i++) {
			const char *item = use_at(&f->has, use, i);

			if (!forbids(path, quota, &(struct wish){ use, item }))
				continue;
			if (string_index(f->had.uses[use], item) >= 0 &&
			    vm_tree_is_within(f->pool, former_path(f, path)))
				continue;
			refuse_use(f->c, path, use, item);
			return true;
		}
	}
	return false;
}

static int check_uses(struct vm_call *c, const struct vm_registry *before, const struct vm_registry *after)
{
	json_auto_t *former_pools = pools_of_charges(before), *pools = pools_of_charges(after);
	const char *uid;
	json_t *pool;

	json_object_foreach(pools, uid, pool) {
		VM_CHARGE_AUTO struct vm_charge had = vm_charge_decode(json_object_get(entries_of(before), uid));
		VM_CHARGE_AUTO struct vm_charge has = vm_charge_decode(json_object_get(entries_of(after), uid));
		struct former f = { c, before, after, js_string(former_pools, uid), had, has };

		if (vm_quota_walk(after->owner, json_string_value(pool), has_forbidden_use, &f))
			return -c->err->errnum;
	}
	return 0;
}

int vm_ledger_check(struct vm_call *c, const struct vm_registry *before, const struct vm_registry *after)
{
	json_auto_t *former_totals = vm_ledger_totals(before), *totals = vm_ledger_totals(after);
	const char *path;
	json_t *total;

	json_object_foreach(totals, path, total) {
		const struct vm_pool pool = vm_pool_view(after->owner, path);
		const struct vm_quota quota = vm_quota_view(pool.quota);
		const json_t *former =
			pool.quota ? json_object_get(former_totals, pool_with_id(before, pool.id)) : NULL;
		const int r = check_amounts(path, &quota, former, total, c->err);

		if (r)
			return r;
	}
	return check_uses(c, before, after);
}

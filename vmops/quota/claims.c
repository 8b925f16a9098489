/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Raises the charge of a VM before it grows, and settles it afterwards. */
#include <stdlib.h>

#include "vmops/private.h"

/* ---- VMs without a charge, as after a join or a failed settlement ---- */

int vm_quota_measure_missing(struct vm_call *c, const json_t *uids, json_t *charges)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	int status = 0;

	for (size_t i = 0; i < json_array_size(uids); i++) {
		const char *given = json_string_value(json_array_get(uids, i));
		const struct vm_registration *vm = vm_registry_find(registry, given);
		struct vm_call quiet = *c;
		json_t *charge = NULL;
		struct err err;
		int r;

		if (!vm || (vm->place.pool && vm_ledger_find(registry, vm->uid)))
			continue;
		quiet.err = &err;
		r = vm_run_anywhere(&quiet, "pool.measure", json_pack("{s:s}", "vm", vm->uid), &charge);
		json_object_set_new(charges, vm->uid, charge);
		if (r && !status) {
			err_wrap(&err, "cannot count %s against the quota", vm->name);
			*c->err = err;
			status = r;
		}
	}
	return status;
}

int vm_quota_measure_pool(struct vm_call *c, const char *pool, json_t *charges)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	json_auto_t *uids = json_array();

	VM_REGISTRY_FOREACH(registry, vm)
		if (vm_tree_is_within(vm->place.pool, pool) && !vm_ledger_find(registry, vm->uid))
			json_array_append_new(uids, json_string(vm->uid));
	return vm_quota_measure_missing(c, uids, charges);
}

void vm_quota_store_missing(struct vm_registry *registry, json_t *charges)
{
	const char *uid;
	json_t *stored;

	json_object_foreach(charges, uid, stored) {
		const struct vm_registration *vm = vm_registry_by_uid(registry, uid);
		VM_CHARGE_AUTO struct vm_charge charge = vm_charge_decode(stored);

		if (vm && !(vm->place.pool && vm_ledger_find(registry, uid)))
			vm_ledger_store(registry, uid, NULL, &charge);
	}
}

static int store_missing(struct vm_call *c, struct vm_registry *registry, void *charges)
{
	(void)c;
	vm_quota_store_missing(registry, charges);
	return 0;
}

/* A VM that cannot be read must not block its whole pool. */
static int complete_ledger(struct vm_call *c, const char *pool)
{
	json_auto_t *charges = json_object();

	(void)vm_quota_measure_pool(c, pool, charges);
	return json_object_size(charges) ? vm_registry_edit(c, store_missing, charges) : 0;
}

/* ---- claims ---- */

struct claim {
	const char *uid;
	const char *pool; /* of a VM that is not registered */
	const struct vm_charge *wanted;
};

static int raise_charge(struct vm_call *c, struct vm_registry *registry, void *ctx)
{
	const struct claim *claim = ctx;
	VM_CHARGE_AUTO struct vm_charge charge = vm_charge_decode(vm_ledger_find(registry, claim->uid));
	const bool is_new = !vm_registry_by_uid(registry, claim->uid);
	const int r = is_new ? vm_tree_require(&vm_pool_tree, registry->owner, claim->pool, c->err) : 0;

	if (r)
		return r;
	vm_charge_cover(&charge, claim->wanted);
	vm_ledger_store(registry, claim->uid, claim->pool, &charge);
	return 0;
}

static int submit(struct vm_call *c, const char *highest, struct claim claim)
{
	int r = complete_ledger(c, highest);

	if (!r)
		r = vm_tree_edit(c, &vm_pool_tree, raise_charge, &claim);
	if (r && c->err->cause != ERR_REFUSED)
		err_wrap(c->err, "cannot check the quota of the pool \"%s\"", highest);
	return r;
}

/* The VM gets @more, or else the configuration @config. */
static int claim_growth(struct vm_call *c, const struct vm_charge *more, const struct dict *config)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	const struct vm_registration *vm = vm_registry_at(registry, c->vmx);
	VM_CHARGE_AUTO struct vm_charge now = { 0 }, wanted = { 0 };
	char highest[PATH_MAX];
	int r;

	if (!vm || !vm_quota_highest(registry->owner, vm->place.pool, highest))
		return 0;
	/* A new configuration may replace one that cannot be read. */
	r = vm_charge_measure(c, c->vmx, NULL, &now);
	if (config)
		r = vm_charge_measure(c, c->vmx, config, &wanted);
	if (r)
		return r;
	for (enum vm_amount i = 0; more && i < VM_AMOUNTS; i++)
		wanted.amount[i] = min_u64(now.amount[i] + min_u64(more->amount[i], INT64_MAX), INT64_MAX);
	if (more)
		vm_charge_cover(&wanted, more);
	if (vm_charge_covers(&now, &wanted))
		return 0;
	return submit(c, highest, (struct claim){ vm->uid, vm->place.pool, &wanted });
}

int vm_quota_claim(struct vm_call *c, const struct vm_charge *more)
{
	return claim_growth(c, more, NULL);
}

int vm_quota_claim_config(struct vm_call *c, const struct dict *config)
{
	return claim_growth(c, NULL, config);
}

bool vm_quota_applies(const struct vm_call *c)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	const struct vm_registration *vm = vm_registry_at(registry, c->vmx);
	char highest[PATH_MAX];

	return vm && vm_quota_highest(registry->owner, vm->place.pool, highest);
}

int vm_quota_claim_disk(struct vm_call *c, const char *path, uint64_t bytes)
{
	struct vm_charge more = { 0 };
	uint64_t present = 0;

	if (!vm_quota_applies(c))
		return 0;
	(void)snap_disk_read_bytes(c->store, path, &present, NULL);
	more.amount[VM_AMOUNT_DISK] = bytes - min_u64(bytes, present);
	return vm_quota_claim(c, &more);
}

int vm_quota_enter_directory(struct vm_call *c, const char *path, char vmx[PATH_MAX])
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	char given[PATH_MAX], dir[PATH_MAX];

	if (!realpath(path_beside(given, path, "."), dir))
		return 0;
	VM_REGISTRY_FOREACH(registry, vm) {
		if (!vm->place.pool || vm->elsewhere || !path_is_in(vm->vmx, dir))
			continue;
		c->vmx = path_format(vmx, "%s", vm->vmx);
		c->uid = NULL;
		return c->lock ? 0 : vm_lock_changes(c);
	}
	return 0;
}

/* A site that is recovered has the charges of its VMs, which were admitted before. */
static bool was_admitted(const struct vm_registry *registry, const char *uid, const struct vm_charge *wanted)
{
	const json_t *stored = vm_ledger_find(registry, uid);
	VM_CHARGE_AUTO struct vm_charge charge = vm_charge_decode(stored);

	return stored && !vm_ledger_is_claim(stored) && !vm_registry_by_uid(registry, uid) &&
	       vm_charge_covers(&charge, wanted);
}

int vm_quota_claim_files(struct vm_call *c, const char *uid, const char *pool, const char *vmx)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	VM_CHARGE_AUTO struct vm_charge wanted = { 0 };
	char highest[PATH_MAX];
	int r;

	if (!registry || !vm_quota_highest(registry->owner, pool, highest))
		return 0;
	r = vm_charge_measure(c, vmx, NULL, &wanted);
	if (r || was_admitted(registry, uid, &wanted))
		return r;
	return submit(c, highest, (struct claim){ uid, pool, &wanted });
}

int vm_quota_check_new(struct vm_call *c, const struct vm_charge *charge)
{
	VM_REGISTRY_AUTO struct vm_registry *before = vm_registry_get(c->env), *after = NULL;
	CODEC_AUTO struct vm_place place = { 0 };
	const int r = vm_place_find(c, &place);
	json_auto_t *owner = NULL;
	char highest[PATH_MAX];

	if (r || !before || !vm_quota_highest(before->owner, place.pool, highest))
		return r;
	owner = json_deep_copy(before->owner);
	after = vm_registry_decode(owner, before->host);
	if (!owner || !after)
		return err_set(c->err, ERR_NOMEM, "the registry of VMs");
	vm_ledger_store(after, "new", place.pool, charge);
	return vm_ledger_check(c, before, after);
}

/* ---- settling ---- */

static int replace_charge(struct vm_call *c, struct vm_registry *registry, void *ctx)
{
	const struct claim *claim = ctx;
	const bool is_registered = vm_registry_by_uid(registry, claim->uid);

	(void)c;
	if (is_registered == (claim->wanted != NULL))
		vm_ledger_store(registry, claim->uid, NULL, claim->wanted);
	return 0;
}

void vm_quota_settle(struct vm_call *c, const char *vmx)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	const struct vm_registration *vm = vm_registry_at(registry, vmx);
	VM_CHARGE_AUTO struct vm_charge now = { 0 }, stored = { 0 };
	struct vm_call quiet = *c;
	const json_t *entry;
	struct err err;

	quiet.err = &err;
	if (!vm || !vm->place.pool || vm_charge_measure(&quiet, vmx, NULL, &now))
		return;
	entry = vm_ledger_find(registry, vm->uid);
	stored = vm_charge_decode(entry);
	if (vm_ledger_is_claim(entry) || !vm_charge_covers(&stored, &now) || !vm_charge_covers(&now, &stored))
		(void)vm_registry_edit(&quiet, replace_charge, &(struct claim){ vm->uid, NULL, &now });
}

void vm_quota_withdraw(struct vm_call *c, const char *uid)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	struct vm_call quiet = *c;
	struct err err;

	quiet.err = &err;
	if (vm_ledger_find(registry, uid))
		(void)vm_registry_edit(&quiet, replace_charge, &(struct claim){ uid, NULL, NULL });
}

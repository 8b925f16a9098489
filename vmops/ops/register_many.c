/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Registers many VMs in one write of the registry.  Each is a row with "vmx", "name", and optionally "uid", "ha", the
 * members of a place, and further names for its VM_PLACE_APPLIED.  With "entered", it must be registered already.  A VM
 * that fails gets an "error", and does not stop the others.
 */
#include <fnmatch.h>
#include <stdlib.h>

#include "vmops/ops/register.h"
#include "vmops/registry/batch.h"

#define VCLS_PATTERN "vCLS@(-*| \\(*)" /* the VMs with which vSphere runs its clusters */

static struct vm_place place_of(const json_t *row)
{
	return (struct vm_place){ .folder = js_string(row, "folder"),
				  .pool = js_string(row, "pool"),
				  .tags = json_object_get(row, "tags"),
				  .attributes = json_object_get(row, "attributes") };
}

static bool has_quota(const struct vm_registry *registry, const char *pool)
{
	char highest[PATH_MAX];

	return registry && vm_quota_highest(registry->owner, pool, highest);
}

/* ---- before the registry is locked ---- */

/* A quota needs a claim, and a VM that only this host can use goes through its queue. */
static bool needs_own_write(struct vm_call *c, const struct vm_registry *registry, const json_t *row)
{
	return has_quota(registry, js_string(row, "pool")) ||
	       (vm_is_clustered(c->env) && !vm_path_is_usable(c->env, c->vmx, VM_DATASTORE_WRITE));
}

static int prepare_new(struct vm_call *c, const struct vm_registry *registry, json_t *row)
{
	MACHINE_AUTO struct hv_machine *m = NULL;
	json_t *ha;
	int r = vm_datastore_require(c->env, c->vmx, c->err);

	if (!r)
		r = hv_machine_load(c->vmx, c->store, &m, c->err);
	if (!r)
		r = inventory_review(c, m, js_string(row, "name"));
	if (r)
		return r;
	ha = inventory_choose_ha(c, m, js_string(row, "uid"), json_object_get(row, "ha"));
	if (json_object_set_new(row, "ha", ha))
		json_object_del(row, "ha");
	js_bool(row, "added", true);
	if (!needs_own_write(c, registry, row))
		return 0;
	js_bool(row, "entered", true);
	return vm_run(c->env, "register",
		      json_pack("{s:s, s:s, s:s, s:s*, s:s*}", "vm", c->vmx, "name", js_string(row, "name"), "uid",
				js_string(row, "uid"), "pool", js_string(row, "pool"), "folder",
				js_string(row, "folder")),
		      NULL, NULL, c->err);
}

static int prepare_row(struct vm_call *c, json_t *row)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	const struct vm_registration *present = vm_registry_by_uid(registry, js_string(row, "uid"));
	const char *pool = js_string(row, "pool");
	char uid[VM_UID_TEXT];
	int r = 0;

	if (present)
		js_bool(row, "entered", true);
	if (present && !present->place.pool && has_quota(registry, pool))
		return vm_run(c->env, "pool.put", json_pack("{s:s, s:[s]}", "name", pool, "vms", present->uid), NULL,
			      NULL, c->err);
	if (js_flag(row, "entered"))
		return 0;
	if (!js_string(row, "uid"))
		r = vm_uid_create(uid, c->err);
	if (r)
		return r;
	if (!js_string(row, "uid"))
		js_str(row, "uid", uid);
	return prepare_new(c, registry, row);
}

/* ---- under its lock ---- */

static int check_place(const struct vm_registry *registry, const struct vm_registration *vm, struct err *err)
{
	int r = 0;

	for (size_t i = 0; !r && i < VM_TREES; i++)
		if (vm_tree_path_of(vm_trees[i], &vm->place))
			r = vm_tree_require(vm_trees[i], registry->owner, vm_tree_path_of(vm_trees[i], &vm->place),
					    err);
	return r ? r : vm_label_check_place(registry->owner, vm, err);
}

/* Returns a copy of the stored place of @vm, in which the properties of @row count as applied. */
static json_t *note_applied(const struct vm_registration *vm, const json_t *row)
{
	json_t *place = json_deep_copy(vm->place.json) ?: json_object(), *name;
	json_t *applied = json_object_get(place, VM_PLACE_APPLIED) ?: js_arr(place, VM_PLACE_APPLIED);
	size_t i;

	json_array_foreach(json_object_get(row, VM_PLACE_APPLIED), i, name)
		vm_label_insert(applied, json_string_value(name) ?: "");
	if (js_flag(row, "added") && vm->ha)
		vm_label_insert(applied, "ha");
	if (!json_array_size(applied))
		json_object_del(place, VM_PLACE_APPLIED);
	return place;
}

/* A VM that is registered gets only the members of its place that it lacks. */
static int enter_row(struct vm_registry *registry, json_t *row, struct err *err)
{
	const struct vm_registration *present = vm_registry_by_uid(registry, js_string(row, "uid"));
	const struct vm_place wanted = place_of(row);
	struct vm_registration vm = { .uid = js_string(row, "uid"),
				      .name = js_string(row, "name"),
				      .vmx = js_string(row, "vmx") };
	json_auto_t *tags = wanted.tags ? json_array() : NULL, *attributes = json_deep_copy(wanted.attributes);
	json_auto_t *ha = json_deep_copy(json_object_get(row, "ha")), *place = NULL;
	int r;

	if (js_flag(row, "entered") && !present)
		return err_set(err, ERR_STALE, "another command has unregistered it meanwhile");
	if (present)
		vm = *present;
	if (!vm.place.pool && has_quota(registry, wanted.pool))
		return err_set(err, ERR_STALE, "its pool has got a quota meanwhile; try again");
	for (size_t i = 0; i < json_array_size(wanted.tags); i++)
		vm_label_insert(tags, json_string_value(json_array_get(wanted.tags, i)) ?: "");
	vm.place.folder = vm.place.folder ?: wanted.folder;
	vm.place.pool = vm.place.pool ?: wanted.pool;
	vm.place.tags = vm.place.tags ?: tags;
	vm.place.attributes = vm.place.attributes ?: attributes;
	if (js_flag(row, "added"))
		vm.ha = ha;
	if (json_object_get(row, VM_PLACE_APPLIED)) {
		place = note_applied(&vm, row);
		vm.place.json = place;
	}
	r = check_place(registry, &vm, err);
	if (r)
		return r;
	if (!present)
		return vm_registry_enter(registry, &vm, err);
	vm_registry_store(registry, &vm);
	return 0;
}

static int enter_rows(struct vm_call *c, struct vm_registry *registry, void *rows)
{
	struct err err;
	json_t *row;
	size_t i;

	json_array_foreach(rows, i, row)
		if (!js_string(row, "error") && enter_row(registry, row, &err))
			js_str(row, "error", err.msg);
	return vm_label_check_size(registry->owner, c->err);
}

/* ---- the operations ---- */

static int register_rows(struct vm_call *c, json_t *rows)
{
	size_t i, ready = 0;
	json_t *row;

	json_array_foreach(rows, i, row) {
		struct vm_call one = *c;
		struct err err;

		if (!progress_report(c->progress, "checking", i, json_array_size(rows), "VMs"))
			return err_set(c->err, ERR_INTERRUPTED, "cancelled; repeat the command to register the VMs");
		one.vmx = js_string(row, "vmx");
		one.result = row;
		one.err = &err;
		if (!js_string(row, "error") && prepare_row(&one, row))
			js_str(row, "error", err.msg);
		ready += !js_string(row, "error");
	}
	return ready ? vm_tree_edit(c, &vm_pool_tree, enter_rows, rows) : 0;
}

static int op_many(struct vm_call *c)
{
	json_t *rows = json_deep_copy(json_object_get(c->args, "rows")), *row;
	size_t i;

	json_object_set_new(c->result, "vms", rows);
	json_array_foreach(rows, i, row)
		if (!js_string(row, "vmx") || !js_string(row, "name") ||
		    (js_string(row, "uid") && !vm_uid_is_valid(js_string(row, "uid"))))
			return err_set(c->err, ERR_INVALID, "each VM needs a path and a name, and a valid ID or none");
	return register_rows(c, rows);
}

/* A name that is taken gets a number.  @taken has those of this command. */
static char *choose_name(const struct vm_registry *registry, json_t *taken, const char *wanted, char name[PATH_MAX])
{
	path_format(name, "%s", wanted);
	for (unsigned n = 2; json_object_get(taken, name) || vm_registry_find(registry, name); n++)
		path_format(name, "%s-%u", wanted, n);
	js_bool(taken, name, true);
	return name;
}

/* Maps each BIOS UUID to the paths of its VMs. */
static void index_uuids(const json_t *machines, json_t *by_uuid)
{
	json_t *machine;
	size_t i;

	json_array_foreach(machines, i, machine) {
		const char *uuid = js_string(machine, "uuid");
		char real[PATH_MAX];

		if (uuid && *uuid && js_string(machine, "vmx"))
			js_bool(json_object_get(by_uuid, uuid) ?: js_obj(by_uuid, uuid),
				path_resolve_existing(js_string(machine, "vmx"), real) ?: js_string(machine, "vmx"),
				true);
	}
}

/* A copy of a VM's directory also has its MAC addresses, and only the user can tell which one is current. */
static void check_unique(const json_t *by_uuid, const json_t *machine, json_t *row)
{
	const char *other;
	json_t *unused;

	json_object_foreach(json_object_get(by_uuid, js_string(machine, "uuid") ?: ""), other, unused)
		if (!js_is(row, "vmx", other))
			json_object_set_new(
				row, "error",
				json_sprintf("%s has the same UUID; register the one that you want by its path",
					     other));
}

static void plan_rows(struct vm_call *c, const json_t *machines, const struct vm_place *place, json_t *rows)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	json_auto_t *taken = json_object(), *by_uuid = json_object();
	char name[PATH_MAX], vmx[PATH_MAX];
	json_t *machine;
	size_t i;

	index_uuids(machines, by_uuid);
	json_array_foreach(machines, i, machine) {
		const char *shown = js_string(machine, "vmx"),
			   *own = js_string(machine, "name") ?: path_basename(shown);
		json_t *row;

		if (!realpath(shown, vmx))
			path_format(vmx, "%s", shown);
		if (vm_registry_at(registry, vmx) || !fnmatch(VCLS_PATTERN, own, FNM_EXTMATCH))
			continue;
		row = js_add(rows);
		js_str(row, "vmx", vmx);
		check_unique(by_uuid, machine, row);
		js_str(row, "name", choose_name(registry, taken, own, name));
		js_str(row, "own_name", own);
		json_object_set_new(row, "folder", json_string(place->folder && *place->folder ? place->folder : NULL));
		json_object_set_new(row, "pool", json_string(place->pool && *place->pool ? place->pool : NULL));
	}
}

/* Drops the failed rows whose VM a concurrent command has registered.  Returns those whose name it has taken, each
 * with a new one. */
static json_t *resolve_races(struct vm_call *c, json_t *rows)
{
	static const char *const outcome[] = { "error", "warnings", "added", "entered", "ha" };
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	json_auto_t *taken = json_object();
	json_t *again = json_array();
	char name[PATH_MAX];

	for (size_t i = json_array_size(rows); i-- > 0;) {
		json_t *row = json_array_get(rows, i);
		const struct vm_registration *holder = vm_registry_at(registry, js_string(row, "vmx"));

		if (!js_string(row, "error") || !js_string(row, "uid"))
			continue;
		if (holder && !js_is(row, "uid", holder->uid))
			json_array_remove(rows, i);
		if (holder || !vm_registry_find(registry, js_string(row, "name")))
			continue;
		js_str(row, "name", choose_name(registry, taken, js_string(row, "own_name"), name));
		for (size_t k = 0; k < ARRAY_LEN(outcome); k++)
			json_object_del(row, outcome[k]);
		json_array_append(again, row);
	}
	return again;
}

static int register_planned(struct vm_call *c, json_t *rows)
{
	json_auto_t *pending = json_incref(rows);

	while (json_array_size(pending)) {
		const int r = register_rows(c, pending);

		if (r)
			return r;
		json_decref(pending);
		pending = resolve_races(c, rows);
	}
	return 0;
}

static void report_rows(struct vm_call *c, const json_t *rows)
{
	json_t *shown = js_arr(c->result, "vms"), *row, *warning, *first = NULL;
	json_auto_t *reply = NULL;
	size_t i, k, errors = 0;
	struct err err;

	json_array_foreach(rows, i, row) {
		if (!js_string(row, "error") && !js_is(row, "name", js_string(row, "own_name")))
			vm_warn(c, "another VM is called %s, so %s is registered as %s", js_string(row, "own_name"),
				js_string(row, "vmx"), js_string(row, "name"));
		json_array_foreach(json_object_get(row, "warnings"), k, warning)
			vm_warn(c, "%s: %s", js_string(row, "name"), json_string_value(warning));
		json_array_append_new(shown, json_pack("{s:s, s:s, s:s*}", "name", js_string(row, "name"), "vmx",
						       js_string(row, "vmx"), "error", js_string(row, "error")));
		if (js_string(row, "error") && !errors++)
			first = row;
	}
	js_u64(c->result, "errors", errors);
	if (!errors)
		return;
	err_set(&err, ERR_CHILD, "%zu of %zu VMs were not registered, such as %s: %s", errors, json_array_size(rows),
		js_string(first, "name"), js_string(first, "error"));
	reply = ctl_error_reply(&err);
	json_object_set(c->result, VM_FAILURE, json_object_get(reply, "error"));
}

static int op_all(struct vm_call *c)
{
	json_auto_t *list = NULL, *rows = json_array();
	CODEC_AUTO struct vm_place place = { 0 };
	char dir[PATH_MAX];
	int r = vm_place_find(c, &place);

	if (!r)
		r = vm_resolve_dir(c, js_string(c->args, "dir"), dir);
	if (!r)
		r = vm_run(c->env, "list", json_pack("{s:[o]}", "dirs", js_utf8(dir)), NULL, &list, c->err);
	if (r)
		return r;
	if (js_flag(list, "incomplete"))
		return err_set(c->err, ERR_IO, "cannot search all of %s: %s", dir,
			       json_string_value(json_array_get(json_object_get(list, "warnings"), 0)) ?: "no answer");
	plan_rows(c, json_object_get(list, "machines"), &place, rows);
	r = register_planned(c, rows);
	report_rows(c, rows);
	return r;
}

static const struct vm_op operations[] = {
	{ .name = "register.all",
	  .args = VM_ARGS(VM_ARG("dir", VM_ARG_DIRECTORY, VM_ARG_REQUIRED), VM_PLACE_ARGS),
	  .flags = VM_OP_CHANGES | VM_OP_STANDALONE | VM_OP_INVENTORY,
	  .host = VM_HOST_CALLER,
	  .run = op_all },
	{ .name = "register.many",
	  .args = VM_ARGS(VM_ARG("rows", VM_ARG_ARRAY, VM_ARG_REQUIRED)),
	  .flags = VM_OP_CHANGES | VM_OP_UNRECORDED | VM_OP_INVENTORY,
	  .host = VM_HOST_CALLER,
	  .run = op_many },
};
VM_REGISTER(operations)

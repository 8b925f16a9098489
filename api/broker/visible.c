/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What an identity that is limited to some VMs sees of a result. */
#include <string.h>

#include "api/broker/rights.h"

#define CLONE_BASE "Base of clone "

struct view {
	struct owner_request q;
	const json_t *identity;
	const struct vm_tree *tree;
};

typedef bool row_filter(const struct view *v, json_t *row);

static void keep(const struct view *v, const json_t *owner, const char *list, row_filter *is_kept)
{
	json_t *rows = json_object_get(owner, list);

	for (size_t i = json_array_size(rows); i-- > 0;)
		if (!is_kept(v, json_array_get(rows, i)))
			json_array_remove(rows, i);
}

/* ---- VMs ---- */

static unsigned rights_on_row(const struct view *v, const json_t *row)
{
	return rights_on_uid(v->identity, v->q.registry, js_string(row, "uid"));
}

static bool is_owned(const struct view *v, json_t *row)
{
	return rights_on_row(v, row) & RIGHT_OWN;
}

/* The console offers what the "access" allows. */
static void describe_access(const struct view *v, json_t *row, unsigned rights)
{
	if (!(rights & RIGHT_OWN))
		json_object_del(row, "annotation");
	if (!json_object_get(v->identity, "grants") || !json_object_get(row, "vmx"))
		return;
	js_str(row, "access",
	       rights & RIGHT_OWN	? "owner"
	       : rights & RIGHT_OPERATE ? "operator"
	       : rights & RIGHT_POWER	? "power"
	       : rights & RIGHT_CLONE	? "template"
					: "read-only");
}

/* A VM is a row, or in the lists of labels only its name. */
static bool is_visible(const struct view *v, json_t *vm)
{
	const char *name = json_string_value(vm);
	const unsigned rights =
		name ? rights_on_vm(v->identity, v->q.registry, vm_registry_by_name(v->q.registry, name))
		     : rights_on_row(v, vm);

	describe_access(v, vm, rights);
	return rights != 0;
}

static bool has_only_visible_vms(const struct view *v, json_t *label)
{
	keep(v, label, "vms", is_visible);
	return true;
}

static bool is_rule_of_own_vms(const struct view *v, json_t *rule)
{
	const json_t *uids = json_object_get(rule, "vm_uids");

	for (size_t i = 0; i < json_array_size(uids); i++)
		if (!rights_on_uid(v->identity, v->q.registry, json_string_value(json_array_get(uids, i))))
			return false;
	return json_array_size(uids) > 0;
}

/* A template's snapshots are named after the linked clones of all teams. */
static bool hide_clone(const struct view *v, json_t *snapshot)
{
	(void)v;
	if (strncmp(js_string(snapshot, "name") ?: "", CLONE_BASE, strlen(CLONE_BASE)) == 0)
		js_str(snapshot, "name", "Base of a clone");
	return true;
}

/* ---- tasks and events ---- */

static bool is_own_task(const struct view *v, json_t *task)
{
	return js_is(task, "user", js_string(v->identity, "user"));
}

/* What another user has done to the VM can involve a VM of others, such as a clone. */
static bool is_own_event(const struct view *v, json_t *event)
{
	if (is_own_task(v, event))
		return true;
	if (js_string(event, "user"))
		json_object_del(event, "summary");
	return is_owned(v, event);
}

/* ---- pools and folders ---- */

static bool leads_to_grant(const struct view *v, const char *path)
{
	json_t *grant;
	size_t i;

	json_array_foreach(json_object_get(v->identity, "grants"), i, grant)
		if (vm_tree_is_within(js_string(grant, v->tree->section->noun), path))
			return true;
	return false;
}

static bool leads_to_vm(const struct view *v, const char *path)
{
	VM_REGISTRY_FOREACH(v->q.registry, vm)
		if (vm_tree_is_within(vm_tree_path_of(v->tree, &vm->place), path) &&
		    rights_on_vm(v->identity, v->q.registry, vm))
			return true;
	return false;
}

/* The settings of a pool above the user's own limit it too.  Its use includes other teams, so only a quota reveals it.
 */
static bool is_shown_above(const json_t *node, const char *key)
{
	return str_equal(key, "quota") || str_equal(key, "allocation") ||
	       json_is_integer(json_object_get(json_object_get(node, "quota"), key));
}

/* A node is a row, or in the console's feed only its path. */
static bool is_visible_node(const struct view *v, json_t *node)
{
	const char *path = json_string_value(node) ?: js_string(node, "name"), *key;
	const bool is_above = leads_to_grant(v, path);
	json_t *unused;
	void *next;

	keep(v, node, "vms", is_visible);
	if (rights_on_node(v->identity, v->tree, path))
		return true;
	json_object_foreach_safe(node, next, key, unused)
		if (!str_equal(key, "name") && !str_equal(key, "id") && !str_equal(key, "vms") &&
		    !(is_above && is_shown_above(node, key)))
			json_object_del(node, key);
	return is_above || leads_to_vm(v, path);
}

static bool is_visible_file(const struct view *v, json_t *file)
{
	return owner_sees_file(&v->q, js_string(v->q.args, "path"), file);
}

/* ---- results ---- */

static void filter_lists(struct view *v, json_t *result)
{
	static const struct {
		const char *name;
		row_filter *is_kept;
	} lists[] = {
		{ "machines", is_visible },
		{ "vms", is_visible },
		{ "usage", is_visible },
		{ "backups", is_owned },
		{ "tasks", is_own_task },
		{ "events", is_own_event },
		{ "rules", is_rule_of_own_vms },
		{ "files", is_visible_file },
		{ "tags", has_only_visible_vms },
		{ "categories", has_only_visible_vms },
		{ "attributes", has_only_visible_vms },
	};

	for (size_t i = 0; i < ARRAY_LEN(lists); i++)
		keep(v, result, lists[i].name, lists[i].is_kept);
	for (size_t i = 0; i < VM_TREES; i++) {
		v->tree = vm_trees[i];
		keep(v, result, v->tree->section->name, is_visible_node);
	}
}

static void filter_feed(const struct view *v, json_t *result)
{
	static const char *const of_owners[] = { "datastores", "networks", "backups", "folders", "pools" };

	json_object_del(result, "cluster");
	json_object_del(result, "host");
	json_object_del(result, "alarms");
	for (size_t i = 0; !js_flag(v->identity, "owner") && i < ARRAY_LEN(of_owners); i++)
		json_object_del(result, of_owners[i]);
}

void visible_filter(struct channel *c, const struct vm_op *op, const json_t *args)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(hostd_env(c->h));
	struct view v = { { c, registry, NULL, (json_t *)args }, c->identity, NULL };
	unsigned rights;

	if (op->flags & VM_OP_CHANGES)
		return;
	if (!vm_arg_named(op, "vm")) {
		/* They are about any VM or backup. */
		json_object_del(c->result, "warnings");
		if (op == vm_op_named("watch"))
			filter_feed(&v, c->result);
		if (op == vm_op_named("drs.rule.list"))
			json_object_del(c->result, "groups");
		filter_lists(&v, c->result);
		return;
	}
	rights = rights_on_uid(c->identity, registry, js_string(args, "vm"));
	describe_access(&v, c->result, rights);
	if (!(rights & RIGHT_OWN))
		keep(&v, c->result, "snapshots", hide_clone);
}

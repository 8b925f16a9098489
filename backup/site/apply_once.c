/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * A site file gives a VM each property once.  The registry records that, so a later run tells what the user has removed
 * from what an interrupted run has left out.
 */
#include "backup/site/apply.h"

static const char *const place_properties[] = { "folder", "pool", "tags", "attributes" };

static bool was_applied(const struct vm_registration *vm, const char *property)
{
	return vm && string_index(json_object_get(vm->place.json, VM_PLACE_APPLIED), property) >= 0;
}

/* Each host has its own start order. */
static char *autostart_property(const struct recovery *r, char property[PATH_MAX])
{
	char host[HOST_NAME_MAX + 1];

	return path_format(property, "autostart@%s", vm_own_name(r->c->env, host));
}

/* ---- the place ---- */

static bool is_settled(const struct vm_registration *vm, const char *property)
{
	return was_applied(vm, property) || (vm && json_object_get(vm->place.json, property));
}

bool apply_choose_place(const struct vm_registration *present, const json_t *entry, json_t *row)
{
	json_t *applied = js_arr(row, VM_PLACE_APPLIED);
	bool changes = false;

	for (size_t i = 0; i < ARRAY_LEN(place_properties); i++) {
		const char *property = place_properties[i];
		json_t *wanted = json_object_get(entry, property);

		if (!wanted || was_applied(present, property))
			continue;
		json_array_append_new(applied, json_string(property));
		if (is_settled(present, property))
			continue;
		json_object_set(row, property, wanted);
		changes = true;
	}
	return changes;
}

static void add_remark(char note[PATH_MAX], const char *remark)
{
	char before[PATH_MAX];

	path_format(before, "%s", note);
	path_format(note, "%s%s%s", before, *before ? "; " : "", remark);
}

static void compare_node(const struct vm_registration *vm, const json_t *entry, const char *kind, char note[PATH_MAX])
{
	const char *wanted = js_string(entry, kind), *own = js_string(vm->place.json, kind);
	char remark[PATH_MAX];

	if (!wanted || !is_settled(vm, kind) || str_equal(wanted, own))
		return;
	if (own)
		add_remark(note, path_format(remark, "its %s is %s here", kind, own));
	else
		add_remark(note, path_format(remark, "it is in no %s here", kind));
}

static void compare_labels(const struct vm_registration *vm, const json_t *entry, char note[PATH_MAX])
{
	json_t *tags = is_settled(vm, "tags") ? json_object_get(entry, "tags") : NULL, *value;
	json_t *attributes = is_settled(vm, "attributes") ? json_object_get(entry, "attributes") : NULL;
	char remark[PATH_MAX];
	const char *name;
	size_t i;

	json_array_foreach(tags, i, value)
		if (string_index(vm->place.tags, json_string_value(value)) < 0)
			add_remark(note, path_format(remark, "it lacks the tag %s here", json_string_value(value)));
	json_object_foreach(attributes, name, value)
		if (!json_equal(json_object_get(vm->place.attributes, name), value))
			add_remark(note, path_format(remark, "its attribute %s differs here", name));
}

const char *apply_describe_vm(const struct vm_registration *vm, const char *name, const json_t *entry,
			      char note[PATH_MAX])
{
	*note = '\0';
	if (!str_equal(vm->name, name))
		path_format(note, "it is called %s here", vm->name);
	compare_node(vm, entry, "folder", note);
	compare_node(vm, entry, "pool", note);
	compare_labels(vm, entry, note);
	return *note ? note : NULL;
}

/* ---- HA and autostart ---- */

bool apply_keeps_ha(struct recovery *r, struct recovery_item item, const struct vm_registration *vm,
		    const json_t *wanted)
{
	const char *priority = vm ? js_string(vm->ha, "priority") : NULL;
	char note[PATH_MAX];

	if (vm && vm->ha)
		recovery_report(r, item, RECOVERY_PRESENT,
				priority && !js_is(wanted, "priority", priority)
					? path_format(note, "its priority is %s here", priority)
					: NULL);
	else if (was_applied(vm, "ha"))
		recovery_report(r, item, RECOVERY_SKIPPED, "it was turned off here; see 'hv ha enable'");
	else
		return false;
	return true;
}

static bool has_same_start(const json_t *a, const json_t *b)
{
	return js_number(a, "order") == js_number(b, "order") && js_number(a, "delay") == js_number(b, "delay");
}

bool apply_keeps_autostart(struct recovery *r, struct recovery_item item, const struct vm_registration *vm,
			   const json_t *wanted)
{
	char property[PATH_MAX];

	if (vm && vm->autostart)
		recovery_report(r, item, RECOVERY_PRESENT,
				has_same_start(vm->autostart, wanted) ? NULL : "its order or delay differs here");
	else if (was_applied(vm, autostart_property(r, property)))
		recovery_report(r, item, RECOVERY_SKIPPED, "it was turned off here; see 'hv autostart'");
	else
		return false;
	return true;
}

static void add_record(const struct vm_registration *vm, const json_t *entry, const char *autostart, json_t *rows)
{
	json_auto_t *applied = json_array();

	if (json_object_get(entry, "ha") && vm->ha && !was_applied(vm, "ha"))
		json_array_append_new(applied, json_string("ha"));
	if (json_object_get(entry, "autostart") && vm->autostart && !was_applied(vm, autostart))
		json_array_append_new(applied, json_string(autostart));
	if (json_array_size(applied))
		json_array_append_new(rows, json_pack("{s:s, s:s, s:s, s:b, s:O}", "uid", vm->uid, "name", vm->name,
						      "vmx", vm->vmx, "entered", true, VM_PLACE_APPLIED, applied));
}

int apply_record_policies(struct recovery *r, const json_t *file, json_t *uids)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(r->c->env);
	json_auto_t *rows = json_array(), *result = NULL;
	char autostart[PATH_MAX];
	const char *name;
	json_t *item;
	size_t i;
	int status;

	autostart_property(r, autostart);
	json_object_foreach(uids, name, item) {
		const struct vm_registration *vm = vm_registry_by_uid(registry, json_string_value(item));

		if (vm)
			add_record(vm, json_object_get(json_object_get(file, "vms"), name), autostart, rows);
	}
	if (r->options.dry_run || !json_array_size(rows))
		return 0;
	status = vm_run(r->c->env, "register.many", json_pack("{s:O}", "rows", rows), NULL, &result, r->c->err);
	json_array_foreach(json_object_get(result, "vms"), i, item)
		if (js_string(item, "error"))
			recovery_report(r, (struct recovery_item){ "VMs", js_string(item, "name") }, RECOVERY_FAILED,
					js_string(item, "error"));
	return status;
}

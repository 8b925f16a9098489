/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Keeps what rules, jobs, accounts and places refer to in step with the registry. */
#include "vmops/registry/private.h"

#define JOB_SECTION "backup jobs"

/* A removed VM keeps its rules and grants, in case it returns.  A job keeps its name instead, so that it reports the
 * missing VM, or excludes its successor. */
static struct vm_member refresh_vm(const struct vm_registry *registry, struct vm_member item, bool by_name)
{
	const struct vm_registration removed = vm_registry_removed(registry, item.id);

	if (removed.uid && by_name)
		return (struct vm_member){ .name = removed.name };
	if (removed.uid)
		return (struct vm_member){ .id = item.id };
	item.name = vm_registry_name_of(registry, item.id) ?: item.name;
	return item;
}

/* With @binds, a name without an ID gets that of the VM which has the name. */
static void refresh_vms(const struct vm_registry *registry, json_t *list, bool by_name, bool binds)
{
	for (size_t i = 0; i < json_array_size(list); i++) {
		struct vm_member item = refresh_vm(registry, vm_member_view(json_array_get(list, i)), by_name);
		const struct vm_registration *named =
			binds && !item.id ? vm_registry_by_name(registry, item.name) : NULL;

		if (named)
			item.id = named->uid;
		json_array_set_new(list, i, vm_member_encode(item));
	}
}

static void refresh_hosts(const json_t *config, json_t *list)
{
	for (size_t i = 0; i < json_array_size(list); i++) {
		const struct vm_member item = vm_member_view(json_array_get(list, i));
		const struct vm_host host =
			item.id ? vm_host_by_uid(config, item.id) : vm_host_by_name(config, item.name);

		if (host.name)
			json_array_set_new(list, i,
					   vm_member_encode((struct vm_member){ .id = host.uid, .name = host.name }));
	}
}

/* The exclusion of a name is not bound to a VM, which would keep it out of the job after its next rename. */
static void refresh_entry(const struct vm_registry *registry, json_t *entries, const char *name, enum vm_lister kind)
{
	json_auto_t *entry = json_deep_copy(json_object_get(entries, name));
	struct vm_members members = vm_members_view(json_object_get(entry, VM_MEMBERS));

	if (members.json && members.version != VM_MEMBERS_VERSION)
		return;
	vm_members_import(registry, entry, kind);
	members = vm_members_view(json_object_get(entry, VM_MEMBERS));
	if (!members.json)
		return;
	refresh_vms(registry, members.vms, members.by_name, true);
	refresh_vms(registry, members.exclude, members.by_name, false);
	refresh_hosts(registry->owner, members.hosts);
	vm_members_export(registry->owner, entry, kind);
	if (!json_equal(entry, json_object_get(entries, name)))
		json_object_set(entries, name, entry);
}

/* A schedule lists its VMs by ID, and does not pass to a new VM with an old name. */
static void refresh_schedule(const struct vm_registry *registry, json_t *entries, const char *name)
{
	json_auto_t *entry = json_deep_copy(json_object_get(entries, name));
	const struct vm_members members = vm_members_view(json_object_get(entry, VM_MEMBERS));

	if (members.version != VM_MEMBERS_VERSION)
		return;
	refresh_vms(registry, members.vms, false, false);
	refresh_vms(registry, members.exclude, false, false);
	refresh_hosts(registry->owner, members.hosts);
	if (!json_equal(entry, json_object_get(entries, name)))
		json_object_set(entries, name, entry);
}

/*
 * A place also has the name of its home host, which is all that release 0.4.0 reads and writes.  That name decides if
 * it is a host's.  "home_absent" tells a home that has left the cluster from one that such a host has cleared.
 */
static void refresh_home(const json_t *config, json_t *places, const char *uid)
{
	json_t *stored = json_object_get(places, uid);
	const char *name = js_string(stored, "home"), *id = js_string(stored, "home_uid");
	const bool is_cleared = !name && !js_flag(stored, "home_absent");
	struct vm_host host = vm_host_by_name(config, name);
	json_t *place;

	if (!host.name && !id)
		return;
	if (host.name && str_equal(host.uid, id))
		return;
	if (!host.name && !is_cleared)
		host = vm_host_by_uid(config, id);
	place = json_copy(stored);
	json_object_del(place, "home");
	json_object_del(place, "home_absent");
	if (host.name) {
		js_str(place, "home", host.name);
		js_str(place, "home_uid", host.uid);
	} else if (is_cleared) {
		json_object_del(place, "home_uid");
	} else {
		js_bool(place, "home_absent", true);
	}
	json_object_set_new(places, uid, place);
}

void vm_references_refresh(const struct vm_registry *registry)
{
	json_t *rules = json_object_get(registry->owner, "rules"), *entries, *entry;
	const char *section, *name;

	json_object_foreach(rules, name, entry)
		refresh_entry(registry, rules, name, VM_LISTER_RULE);
	json_object_foreach(json_object_get(registry->owner, VM_SITE_SECTIONS), section, entries) {
		json_object_foreach(entries, name, entry) {
			if (strcmp(section, vm_place_section.name) == 0)
				refresh_home(registry->owner, entries, name);
			else if (strcmp(section, JOB_SECTION) == 0)
				refresh_entry(registry, entries, name, VM_LISTER_JOB);
			else if (strcmp(section, VM_SCHEDULE_SECTION) == 0)
				refresh_schedule(registry, entries, name);
			else if (js_string(entry, "role"))
				refresh_entry(registry, entries, name, VM_LISTER_ACCOUNT);
		}
	}
}

json_t *vm_labels_collect(const json_t *owner, const struct vm_place *place)
{
	json_t *labels = json_object(), *entries, *entry;
	const char *section_name, *name;

	json_object_foreach(json_object_get(owner, VM_SITE_SECTIONS), section_name, entries) {
		const struct vm_section *section = vm_section_named(section_name);
		json_t *needed;

		if (!section || !section->labels)
			continue;
		needed = js_obj(labels, section_name);
		json_object_foreach(entries, name, entry)
			if (section->labels(place, name))
				json_object_set(needed, name, entry);
	}
	return labels;
}

void vm_labels_add_missing(json_t *owner, json_t *labels)
{
	const char *section;
	json_t *entries;

	json_object_foreach(labels, section, entries)
		json_object_update_missing_new(vm_settings_site_section(owner, section), json_deep_copy(entries));
}

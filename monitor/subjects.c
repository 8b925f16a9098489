/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The IDs and the present names of the VMs, hosts, datastores and schedules that alarms are about. */
#include <fnmatch.h>

#include "monitor/private.h"

enum subject_kind { SUBJECT_OTHER, SUBJECT_VM, SUBJECT_HOST, SUBJECT_DATASTORE, SUBJECT_SCHEDULE };

static enum subject_kind kind_of(const char *type)
{
	static const char *const types[] = {
		[SUBJECT_VM] = ("@(vm-*|ha-*|autostart-*|restore-*|snapshot-*|thaw-*|"
				"backup-@(damaged|held|mixed|stale|test))"),
		[SUBJECT_HOST] = "@(host-down|host-outdated|certificate|system-disk)",
		[SUBJECT_DATASTORE] = "@(datastore-*|host-fenced|path-lost|recovery-failed)",
		[SUBJECT_SCHEDULE] = "schedule-*",
	};

	for (enum subject_kind kind = SUBJECT_VM; type && kind <= SUBJECT_SCHEDULE; kind++)
		if (fnmatch(types[kind], type, FNM_EXTMATCH) == 0)
			return kind;
	return SUBJECT_OTHER;
}

/* Returns the member @wanted of the schedule whose member @key is @value. */
static json_t *look_up_schedule(const char *key, const char *value, const char *wanted)
{
	const struct vm_section *section = vm_section_named(VM_SCHEDULE_SECTION);
	VM_SETTINGS_AUTO struct vm_settings all = { 0 };
	const char *name;
	json_t *entry;

	if (section && value)
		all = vm_settings_read(monitor.env, section);
	json_object_foreach(all.entries, name, entry)
		if (js_is(entry, key, value))
			return json_string(js_string(entry, wanted));
	return NULL;
}

static json_t *uid_of(enum subject_kind kind, const char *name)
{
	if (kind == SUBJECT_VM) {
		VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(monitor.env);
		const struct vm_registration *vm = vm_registry_by_name(registry, name);

		return vm ? json_string(vm->uid) : NULL;
	}
	if (kind == SUBJECT_HOST) {
		json_auto_t *config = vm_hosts_config(monitor.env);
		const struct vm_host host = vm_host_by_name(config, name);

		return host.name ? json_string(host.uid) : NULL;
	}
	if (kind == SUBJECT_DATASTORE) {
		CODEC_AUTO struct vm_datastore entry = { 0 };

		return vm_datastore_lookup(monitor.env, name, &entry) ? json_string(entry.uuid) : NULL;
	}
	return kind == SUBJECT_SCHEDULE ? look_up_schedule("name", name, "uid") : NULL;
}

static json_t *name_of(enum subject_kind kind, const char *uid)
{
	if (uid && kind == SUBJECT_VM) {
		VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(monitor.env);

		return json_string(vm_registry_name_of(registry, uid));
	}
	if (uid && kind == SUBJECT_HOST) {
		json_auto_t *config = vm_hosts_config(monitor.env);

		return json_string(vm_host_by_uid(config, uid).name);
	}
	if (uid && kind == SUBJECT_DATASTORE) {
		CODEC_AUTO struct vm_datastore entry = { 0 };

		return vm_datastore_lookup(monitor.env, uid, &entry) ? json_string(entry.name) : NULL;
	}
	return kind == SUBJECT_SCHEDULE ? look_up_schedule("uid", uid, "name") : NULL;
}

json_t *monitor_subject_uid(const char *type, const char *name)
{
	return uid_of(kind_of(type), name);
}

void monitor_add_host(json_t *alarm, const char *host)
{
	json_t *hosts = json_object_get(alarm, "hosts"), *item;
	size_t i;

	json_array_foreach(hosts, i, item)
		if (str_equal(json_string_value(item), host))
			return;
	json_array_append_new(hosts, json_string(host));
	json_object_set_new(json_object_get(alarm, "host_uids"), host, uid_of(SUBJECT_HOST, host));
}

static void follow_hosts(json_t *alarm)
{
	json_t *hosts = json_array(), *uids = json_object(), *host;
	size_t i;

	json_array_foreach(json_object_get(alarm, "hosts"), i, host) {
		const char *former = json_string_value(host);
		json_t *uid = json_incref(json_object_get(json_object_get(alarm, "host_uids"), former))
				      ?: uid_of(SUBJECT_HOST, former);
		json_t *name = name_of(SUBJECT_HOST, json_string_value(uid)) ?: json_incref(host);

		json_object_set_new(uids, json_string_value(name), uid);
		json_array_append_new(hosts, name);
	}
	json_object_set_new(alarm, "hosts", hosts);
	json_object_set_new(alarm, "host_uids", uids);
}

void monitor_follow_names(json_t *alarm)
{
	const enum subject_kind kind = kind_of(js_string(alarm, "type"));

	/* Only once, so that a later owner of the name does not get an alarm that was stored without an ID. */
	if (!js_string(alarm, "name")) {
		json_object_set(alarm, "name", json_object_get(alarm, "subject"));
		if (!js_string(alarm, "uid"))
			json_object_set_new(alarm, "uid", uid_of(kind, js_string(alarm, "subject")));
	}
	json_object_set_new(alarm, "name", name_of(kind, js_string(alarm, "uid")));
	follow_hosts(alarm);
}

/* A datastore that this host does not know may be another host's own. */
json_t *monitor_shown_subject(const json_t *alarm)
{
	const enum subject_kind kind = kind_of(js_string(alarm, "type"));
	const char *uid = js_string(alarm, "uid"), *last = js_string(alarm, "name") ?: js_string(alarm, "subject");
	json_t *present = name_of(kind, uid);
	json_auto_t *successor = uid && !present && kind != SUBJECT_DATASTORE ? uid_of(kind, last) : NULL;

	return present ?: successor ? json_sprintf("%s (removed)", last) : json_string(last);
}

bool monitor_is_of_removed_schedule(const json_t *alarm)
{
	const char *uid = kind_of(js_string(alarm, "type")) == SUBJECT_SCHEDULE ? js_string(alarm, "uid") : NULL;
	json_auto_t *name = name_of(SUBJECT_SCHEDULE, uid);

	return uid && !name;
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Applies a site file: turns it into a saved site, and runs the steps of a recovery. */
#include "backup/site/apply.h"

#define DEFAULT_ORDER 100

/* ---- the file as a saved site ---- */

static json_t *open_member(json_t *object, const char *key)
{
	return json_object_get(object, key) ?: js_obj(object, key);
}

static void tag_running_vms(json_t *file)
{
	const char *name;
	json_t *vm;

	json_object_foreach(json_object_get(file, "vms"), name, vm) {
		if (!js_flag(vm, "running"))
			continue;
		open_member(open_member(file, "categories"), APPLY_CATEGORY);
		open_member(open_member(file, "tags"), APPLY_RUNNING_TAG);
		json_array_append_new(json_object_get(vm, "tags") ?: js_arr(vm, "tags"),
				      json_string(APPLY_RUNNING_TAG));
	}
}

static void convert_networks(const json_t *file, json_t *settings)
{
	json_t *shared = js_arr(json_object_get(settings, "cluster"), "networks"), *entry;
	const char *name;

	json_object_foreach(json_object_get(file, "networks"), name, entry) {
		json_t *network = json_deep_copy(entry);

		json_object_del(network, "key");
		json_object_del(network, "switch");
		js_str(network, "bridge", js_string(entry, "switch"));
		json_object_set_new(json_object_get(settings, "networks"), name, network);
		json_array_append_new(shared, json_string(name));
	}
}

static size_t label_length(const char *host)
{
	return host[strspn(host, "0123456789.")] ? strcspn(host, ".") : strlen(host);
}

/* Unless it is mapped, "esx1.example.org" is also the host "esx1". */
static const char *host_for(const json_t *map, const json_t *config, const char *former)
{
	json_t *hosts = json_object_get(config, "hosts"), *unused;
	const char *name;

	if (js_string(map, former) || json_object_get(hosts, former))
		return js_string(map, former) ?: former;
	json_object_foreach(hosts, name, unused)
		if (strlen(name) == label_length(former) && strncasecmp(name, former, strlen(name)) == 0)
			return name;
	return former;
}

static int map_hosts(struct recovery *r, json_t *file)
{
	json_auto_t *map = json_object(), *known = json_object(), *named = json_array();
	json_auto_t *config = cluster_configuration();
	const char *name;
	json_t *entry;
	size_t i;
	int status;

	json_object_foreach(json_object_get(file, "rules"), name, entry)
		json_array_extend(named, json_object_get(entry, "hosts"));
	json_object_foreach(json_object_get(file, "vms"), name, entry)
		json_array_append(named, json_object_get(json_object_get(entry, "autostart"), "host"));
	json_array_foreach(named, i, entry)
		js_bool(known, json_string_value(entry), true);
	status = recovery_parse_map(r, json_object_get(r->c->args, "map_host"), "host", known, map);
	json_array_foreach(named, i, entry)
		json_string_set(entry, host_for(map, config, json_string_value(entry)));
	return status;
}

static json_t *convert_autostart(const json_t *given)
{
	return json_pack("{s:I, s:I, s:b, s:b}", "order", (json_int_t)(js_number(given, "order") ?: DEFAULT_ORDER),
			 "delay", (json_int_t)js_number(given, "delay"), "default_order", !js_number(given, "order"),
			 "default_delay", !js_number(given, "delay"));
}

/* Only the VMs that have arrived, with their IDs.  A single host starts the VMs of all former ones. */
static void convert_vms(struct recovery *r, const json_t *file, json_t *uids)
{
	const char *name;
	json_t *uid;

	json_object_foreach(uids, name, uid) {
		const json_t *entry = json_object_get(json_object_get(file, "vms"), name);
		const json_t *autostart = json_object_get(entry, "autostart");
		json_t *vm = js_obj(r->settings.vms, name), *host;

		json_object_set(vm, "uid", uid);
		if (js_string(entry, "ha") && str_ends_nocase(js_string(entry, "path"), ".vmtx"))
			recovery_report(r, (struct recovery_item){ "HA", name }, RECOVERY_SKIPPED,
					"a template has none");
		else
			json_object_set_new(vm, "ha", json_pack("{s:s}", "priority", js_string(entry, "ha")));
		if (!autostart)
			continue;
		host = open_member(r->settings.hosts, r->clustered ? js_string(autostart, "host") : "");
		json_object_set_new(open_member(host, "autostart_vms"), json_string_value(uid),
				    convert_autostart(autostart));
	}
	r->saved_vms = vm_registry_decode(r->settings.json, NULL);
}

static int load_file(struct recovery *r, json_t **file)
{
	json_auto_t *settings = json_pack("{s:{}, s:{}, s:{}, s:{}}", "hosts", "vms", "networks", "cluster");
	json_t *cluster = json_object_get(settings, "cluster"), *rule;
	const char *name;
	int status = apply_read_file(js_string(r->c->args, "file"), file, r->c->err);

	if (!status)
		status = map_hosts(r, *file);
	if (status)
		return status;
	tag_running_vms(*file);
	convert_networks(*file, settings);
	json_object_set(settings, "datastores", json_object_get(*file, "datastores"));
	json_object_set(cluster, "settings", json_object_get(*file, "cluster"));
	json_object_set(cluster, "rules", json_object_get(*file, "rules"));
	json_object_foreach(json_object_get(cluster, "rules"), name, rule)
		js_str(rule, "name", name);
	codec_decode(&backup_site_codec, settings, &r->settings);
	return recovery_map(r);
}

/* ---- the command ---- */

static void report_differences(struct recovery *r, const json_t *file)
{
	bool needs_cluster = json_object_size(json_object_get(file, "rules"));
	const char *name;
	json_t *entry;

	json_object_foreach(json_object_get(file, "vms"), name, entry)
		needs_cluster |= js_string(entry, "ha") != NULL;
	if (needs_cluster && !r->clustered)
		recovery_report(r, (struct recovery_item){ "cluster", "*" }, RECOVERY_SKIPPED,
				"HA and rules need one; create it, and repeat");
	json_object_set_new(r->c->result, "differences",
			    json_deep_copy(json_object_get(file, "differences")) ?: json_array());
}

static void report_failure(struct vm_call *c)
{
	json_t *items = json_object_get(c->result, "items"), *item;
	json_auto_t *reply = NULL;
	struct err err;
	size_t i;

	json_array_foreach(items, i, item) {
		if (!js_is(item, "state", "failed"))
			continue;
		err_set(&err, ERR_CHILD, "%llu of %zu items failed, such as %s (%s): %s",
			(unsigned long long)js_number(c->result, "errors"), json_array_size(items),
			js_string(item, "name"), js_string(item, "kind"), js_string(item, "note"));
		reply = ctl_error_reply(&err);
		break;
	}
	json_object_set(c->result, VM_FAILURE, json_object_get(reply, "error"));
}

static int apply_all(struct recovery *r, const json_t *file)
{
	json_auto_t *uids = json_object();
	int status;

	apply_datastores(r, file);
	recovery_restore_networks(r);
	apply_definitions(r, file);
	status = apply_vms(r, file, uids);
	convert_vms(r, file, uids);
	if (!status)
		status = recovery_restore_autostart(r);
	if (!status) {
		recovery_restore_policies(r);
		status = apply_record_policies(r, file, uids);
	}
	if (status) {
		err_wrap(r->c->err, "the site is incomplete, and the command continues when you repeat it");
		return status;
	}
	apply_grants(r, file);
	report_differences(r, file);
	report_failure(r->c);
	return 0;
}

static int op_apply(struct vm_call *c)
{
	RECOVERY_AUTO struct recovery r = recovery_begin(c);
	json_auto_t *file = NULL, *config = cluster_configuration();
	LOCK_AUTO struct hv_lock *on_host = NULL, *on_cluster = NULL;
	int status;

	r.from_file = true;
	r.options.map_bridge = json_object_get(c->args, "map_switch");
	status = load_file(&r, &file);
	if (!status)
		status = recovery_take_lock(&r, c->env->control_dirs[0], &on_host);
	if (!status)
		status = recovery_take_lock(&r, js_string(config, "directory"), &on_cluster);
	if (status)
		return status;
	return apply_all(&r, file);
}

static const struct vm_op operations[] = {
	{ .name = "site.apply",
	  .summary = "add what this site lacks of a file from 'hv site export'",
	  .args = VM_ARGS({ "file", VM_ARG_PATH, VM_ARG_MAIN, "FILE", NULL },
			  { "dry_run", VM_ARG_FLAG, 0, NULL, "show the plan, and change nothing" },
			  { "map_switch", VM_ARG_NAMES, VM_ARG_MAPPING, "OLD=NEW",
			    "the bridge for the port groups of a switch (default: the same name)" },
			  { "map_datastore", VM_ARG_NAMES, VM_ARG_MAPPING, "OLD=NEW",
			    "the datastore that has the files of another (default: the same volume or name)" },
			  { "map_host", VM_ARG_NAMES, VM_ARG_MAPPING, "OLD=NEW",
			    "the host for the rules and start order of another (default: the same name)" }),
	  .flags = VM_OP_CHANGES,
	  .host = VM_HOST_CALLER,
	  .run = op_apply },
};
VM_REGISTER(operations)

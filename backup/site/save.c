/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Collects the settings of a site from the hosts' own copies, so it also works without the cluster's datastore. */
#include <stdio.h>

#include "backup/site/site.h"

/* All other sections, including those of later releases, are saved only in encrypted form. */
static const char *const public_sections[] = { BACKUP_SECTION, "backup limits", "alarm rules" };

char *backup_site_id(const struct vm_env *env, char id[BACKUP_SITE_ID_TEXT])
{
	json_auto_t *config = cluster_configuration(), *state = host_state_current(env);
	const char *known = config ? js_string(config, "id") : js_string(state, "site_id");

	snprintf(id, BACKUP_SITE_ID_TEXT, "%s", known ?: "");
	return id;
}

static int create_id(struct vm_call *c, json_t *state)
{
	char uid[VM_UID_TEXT];
	const int r = vm_uid_create(uid, c->err);

	if (!r && !js_string(state, "site_id"))
		js_str(state, "site_id", strrchr(uid, '-') + 1);
	return r;
}

/* The device and the options of a datastore can hold a CHAP secret. */
static int op_host_settings(struct vm_call *c)
{
	json_t *datastores = js_obj(c->result, "datastores"), *entry;
	json_auto_t *state = NULL;
	const int r = host_state_read(c->env, &state, c->err);
	const char *name;

	json_object_set(c->result, "vms", json_object_get(state, "vms"));
	json_object_set(c->result, "networks", json_object_get(state, "networks"));
	json_object_set(c->result, "autostart", json_object_get(state, "autostart"));
	json_object_foreach(json_object_get(state, "datastores"), name, entry)
		json_object_set_new(datastores, name,
				    json_pack("{s:s, s:s*}", "mountpoint", js_string(entry, "mountpoint"), "uuid",
					      js_string(entry, "uuid")));
	return r;
}

/* Where hosts differ, the first one counts. */
static void add_host(json_t *settings, const char *host, const json_t *own)
{
	json_t *vms = json_object_get(settings, "vms"), *entry = js_obj(json_object_get(settings, "hosts"), host);
	json_t *autostart = js_obj(entry, "autostart_vms"), *vm;
	char other[PATH_MAX];
	const char *name;

	json_object_update_missing(json_object_get(settings, "networks"), json_object_get(own, "networks"));
	json_object_update_missing(json_object_get(settings, "datastores"), json_object_get(own, "datastores"));
	json_object_set(entry, "autostart", json_object_get(own, "autostart"));
	json_object_foreach(json_object_get(own, "vms"), name, vm) {
		const char *uid = js_string(vm, "uid");

		json_object_set(autostart, uid, json_object_get(vm, "autostart"));
		if (vm_name_of_uid(vms, uid))
			continue;
		json_object_set_new(vms, json_object_get(vms, name) ? path_format(other, "%s@%s", name, host) : name,
				    json_pack("{s:s, s:s, s:O*}", "uid", uid, "vmx", js_string(vm, "vmx"), "ha",
					      json_object_get(vm, "ha")));
	}
}

static void add_cluster(struct vm_call *c, json_t *settings, const json_t *config)
{
	static const char *const copied[] = { "settings", "rules", "directory" };
	json_auto_t *calls = peer_ask_all("peer.backup-site", NULL);
	json_t *cluster = js_obj(settings, "cluster"), *networks = js_arr(cluster, "networks"), *item;
	const char *name;
	size_t i;

	json_array_foreach(calls, i, item)
		if (json_object_get(item, "result"))
			add_host(settings, js_string(item, "host"), json_object_get(item, "result"));
	json_object_foreach(json_object_get(config, "hosts"), name, item)
		if (!json_object_get(json_object_get(settings, "hosts"), name))
			vm_warn(c, "the saved configuration lacks the settings that only host %s has", name);
	for (i = 0; i < ARRAY_LEN(copied); i++)
		json_object_set(cluster, copied[i], json_object_get(config, copied[i]));
	json_object_foreach(json_object_get(config, "networks"), name, item)
		json_array_append_new(networks, json_string(name));
	js_u64(settings, "generation", js_number(config, "generation"));
	js_str(settings, "name", js_string(config, "name"));
}

static int collect(struct vm_call *c, json_t *settings)
{
	json_auto_t *config = cluster_configuration(), *state = host_state_current(c->env);
	char host[HOST_NAME_MAX + 1];
	const char *name = js_string(config, "host") ?: vm_host_name(host);
	json_auto_t *own = NULL;
	const int r = vm_run(c->env, "peer.backup-site", NULL, NULL, &own, c->err);

	if (r)
		return r;
	js_str(settings, "name", name);
	add_host(settings, name, own);
	json_object_set_new(settings, "shared", json_deep_copy(json_object_get(config ?: state, "shared")));
	if (config)
		add_cluster(c, settings, config);
	return 0;
}

json_t *backup_site_public_part(json_t *settings)
{
	json_t *all = json_object_get(settings, "shared"), *part = json_copy(settings);
	json_t *shared = js_obj(part, "shared"), *omitted = js_arr(part, "omitted"), *section;
	const char *name;

	for (size_t i = 0; i < ARRAY_LEN(public_sections); i++)
		json_object_set(shared, public_sections[i], json_object_get(all, public_sections[i]));
	json_object_foreach(all, name, section)
		if (json_object_size(section) && !json_object_get(shared, name))
			json_array_append_new(omitted, json_string(name));
	return part;
}

/* Those of the target and of the off-site copy, as a set.  Each place then needs only its own password. */
static json_t *passwords_of(const struct vm_env *env, const json_t *job)
{
	json_auto_t *targets = vm_shared_read(env, BACKUP_TARGET_SECTION),
		    *copies = vm_shared_read(env, "backup offsite");
	json_t *passwords = json_object(), *target;
	const char *name;

	json_object_foreach(targets, name, target)
		if (js_is(target, "target", js_string(job, "target") ?: ""))
			json_object_set(passwords, js_string(target, "password"), json_true());
	json_object_set(passwords, js_string(json_object_get(copies, js_string(job, "offsite")), "password"),
			json_true());
	return passwords;
}

static int add_secrets(struct vm_call *c, const json_t *job, const json_t *settings, json_t *saved)
{
	json_auto_t *passwords = passwords_of(c->env, job);
	const json_t *omitted = json_object_get(json_object_get(saved, "settings"), "omitted");
	json_t *copies = js_arr(saved, "sealed"), *unused;
	const char *password;

	if (!json_object_size(passwords) && json_array_size(omitted))
		vm_warn(c, "accounts and other secrets are not saved, because the target has no password; "
			   "see 'hv backup target'");
	json_object_foreach(passwords, password, unused) {
		json_t *sealed = NULL;
		const int r = backup_seal(settings, password, &sealed, c->err);

		if (r)
			return r;
		json_array_append_new(copies, sealed);
	}
	return 0;
}

static int op_save(struct vm_call *c)
{
	json_auto_t *settings = json_pack("{s:{}, s:{}, s:{}, s:{}}", "hosts", "vms", "datastores", "networks");
	json_auto_t *saved = json_pack("{s:i}", "version", BACKUP_SITE_VERSION);
	json_t *job = json_object_get(c->args, "job");
	char id[BACKUP_SITE_ID_TEXT];
	int r = collect(c, settings);

	if (!r && !*backup_site_id(c->env, id))
		r = host_state_edit(c, create_id);
	if (r)
		return r;
	json_object_set(settings, "target_id", json_object_get(job, "target_id"));
	js_str(saved, "site", backup_site_id(c->env, id));
	js_u64(saved, "time", clock_wall_s());
	json_object_set_new(saved, "settings", backup_site_public_part(settings));
	r = add_secrets(c, job, settings, saved);
	if (r)
		return r;
	return backup_site_store(c, job, saved);
}

static const struct vm_op operations[] = {
	{ .name = "backup.site.save",
	  .args = VM_ARGS(VM_ARG("job", VM_ARG_OBJECT, VM_ARG_REQUIRED)),
	  .flags = VM_OP_CHANGES | VM_OP_UNRECORDED,
	  .run = op_save },
	{ .name = "peer.backup-site", .run = op_host_settings },
};
VM_REGISTER(operations)

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * VMs on datastores are registered on every host of the cluster.  Operations change only a host's own inventory, so
 * this is a three-way merge: "cluster_vms" in the host's settings is the common base.
 */
#include "cluster/private.h"

static const char *vmx_of(const json_t *vms, const char *name)
{
	return js_string(json_object_get(vms, name), "vmx") ?: "";
}

static const char *uid_of(const json_t *vms, const char *name)
{
	return js_string(json_object_get(vms, name), "uid");
}

/* A base that release 0.1.0 has written has no IDs. */
static bool is_other_vm(const json_t *a, const json_t *b, const char *name)
{
	return uid_of(a, name) && uid_of(b, name) && strcmp(uid_of(a, name), uid_of(b, name)) != 0;
}

static bool agree(const json_t *a, const json_t *b, const char *name)
{
	return strcmp(vmx_of(a, name), vmx_of(b, name)) == 0 && !is_other_vm(a, b, name);
}

/* Has only this host changed the entry? */
static bool is_pending(const json_t *local, const json_t *base, const json_t *shared, const char *name)
{
	return !agree(local, base, name) && agree(base, shared, name);
}

static void set_base(json_t *base, const json_t *vms, const char *name)
{
	json_object_set_new(base, name, json_pack("{s:s, s:s*}", "vmx", vmx_of(vms, name), "uid", uid_of(vms, name)));
}

static bool has_number(const json_t *vms, uint64_t number)
{
	const char *name;
	json_t *entry;

	json_object_foreach((json_t *)vms, name, entry)
		if (js_number(entry, "id") == number)
			return true;
	return false;
}

static uint64_t next_number(json_t *config)
{
	js_u64(config, "last_vm_id", js_number(config, "last_vm_id") + 1);
	return js_number(config, "last_vm_id");
}

/* ---- from the cluster to this host ---- */

static void merge_entry(const json_t *member, json_t *local, json_t *base, const char *name)
{
	json_t *shared = config_part(member, "vms"), *entry = json_object_get(shared, name);
	const bool changed_here = !agree(local, base, name) && !agree(local, shared, name);
	const char *holder = changed_here ? vm_name_of_vmx(shared, vmx_of(local, name)) : NULL;
	const bool duplicate = holder && !is_pending(local, base, shared, holder);
	char other[PATH_MAX];

	if (changed_here && !duplicate) {
		if (!entry)
			json_object_del(base, name);
		if (agree(base, shared, name))
			return;
		/* Two VMs have one name. */
		if (!json_object_set(local, path_format(other, "%s@%s", name, js_string(member, "host")),
				     json_object_get(local, name)))
			hostd_event(cluster_state.hostd, "vm.renamed", name,
				    "the cluster has another VM of this name; registered as %s", other);
		json_object_del(local, name);
	}
	if (is_other_vm(base, shared, name) && is_other_vm(local, shared, name))
		json_object_del(local, name);
	if (entry) {
		json_t *own = json_object_get(local, name) ?: js_obj(local, name);

		json_object_del(own, "ha");
		json_object_del(own, "wants_ha");
		json_object_del(own, "joining");
		json_object_del(own, "upgraded_vmx");
		json_object_update(own, entry);
		set_base(base, shared, name);
	} else {
		json_object_del(local, name);
		json_object_del(base, name);
	}
}

/* A VM that the cluster has renamed keeps this host's settings for it, such as autostart. */
static void follow_renames(const json_t *member, json_t *local, json_t *base)
{
	json_auto_t *renamed = json_object();
	const json_t *shared = config_part(member, "vms");
	const char *name, *now;
	json_t *entry;
	void *next;

	json_object_foreach_safe(base, next, name, entry) {
		if (agree(base, shared, name))
			continue;
		if (uid_of(base, name))
			now = vm_name_of_uid(shared, uid_of(base, name));
		else
			now = vm_name_of_vmx(shared, vmx_of(base, name));
		if (!now || strcmp(now, name) == 0 || !agree(local, base, name) ||
		    (json_object_get(local, now) && !json_object_get(base, now)))
			continue;
		js_str(json_object_get(local, name), "uid", uid_of(shared, now));
		json_object_set(renamed, now, json_object_get(local, name));
		json_object_del(local, name);
		json_object_del(base, name);
	}
	json_object_foreach(renamed, name, entry) {
		json_object_set(local, name, entry);
		set_base(base, renamed, name);
	}
}

/* A number is a vSphere reference, so this host's own VMs must not share one with a VM of the cluster. */
static void separate_numbers(struct vm_host_settings *state, json_t *shared)
{
	const json_t *base = state->cluster_vms;
	const char *name;
	json_t *entry;

	json_object_foreach(shared, name, entry)
		if (js_number(entry, "id") < CLUSTER_FIRST_VM_ID && js_number(entry, "id") > state->last_vm_id)
			state->last_vm_id = js_number(entry, "id");
	json_object_foreach(state->vms, name, entry) {
		if (json_object_get(base, name) || !has_number(shared, js_number(entry, "id")))
			continue;
		js_u64(entry, "id", ++state->last_vm_id);
		json_object_del(entry, "joining");
	}
}

static int merge(struct vm_call *c, struct vm_host_settings *state)
{
	json_auto_t *member = shared_get(&cluster_state.member), *before = json_deep_copy(state->json),
		    *names = json_object();
	json_t *local = state->vms, *entry;
	json_t *base = state->cluster_vms;
	const char *name;

	(void)c;
	if (!member)
		return VM_SETTINGS_UNCHANGED;
	if (!base) {
		base = vm_host_settings_object(state, &state->cluster_vms);
		json_object_foreach(local, name, entry)
			js_bool(entry, "joining", true);
	}
	follow_renames(member, local, base);
	json_object_update(names, local);
	json_object_update(names, base);
	json_object_update(names, config_part(member, "vms"));
	json_object_foreach(names, name, entry)
		merge_entry(member, local, base, name);
	separate_numbers(state, config_part(member, "vms"));
	state->cpu_model = js_string(config_part(member, "settings"), "cpu_model");
	codec_keep(&vm_host_settings_codec, state);
	return json_equal(before, state->json) ? VM_SETTINGS_UNCHANGED : 0;
}

int inventory_apply(struct err *err)
{
	return vm_host_settings_edit(&(struct vm_call){ .env = cluster_state.env, .err = err }, merge);
}

/* ---- from this host to the cluster ---- */

static void remove_vm(json_t *config, const char *name)
{
	const char *key;
	json_t *rule;

	vm_settings_follow_vm(config, name, NULL);
	json_object_del(json_object_get(config, "vms"), name);
	json_object_foreach(json_object_get(config, "rules"), key, rule)
		json_array_remove(json_object_get(rule, "vms"),
				  (size_t)string_index(json_object_get(rule, "vms"), name));
}

/* A VM that its host brings along keeps its number, unless the cluster has ever used that. */
static uint64_t choose_number(json_t *config, const json_t *own, uint64_t last_given)
{
	const uint64_t number = js_number(own, "id");
	const bool was_given = number > CLUSTER_FIRST_VM_ID && number <= last_given;
	json_t *kept = json_object_get(config, "kept_vm_ids"), *item;
	size_t i;

	if (!js_flag(own, "joining") || was_given || has_number(json_object_get(config, "vms"), number))
		return next_number(config);
	json_array_foreach(kept, i, item)
		if (json_equal(item, json_object_get(own, "id")))
			return next_number(config);
	if (!kept)
		kept = js_arr(config, "kept_vm_ids");
	json_array_append(kept, json_object_get(own, "id"));
	js_u64(config, "last_vm_id", max_u64(number, js_number(config, "last_vm_id")));
	return number;
}

/* Two hosts can restore one backup at once.  The second VM is a copy, and gets an ID of its own. */
static int add_vm(json_t *config, const char *name, const json_t *own, uint64_t last_given, struct err *err)
{
	json_t *shared = json_object_get(config, "vms"), *entry = js_obj(shared, name);
	char uid[VM_UID_TEXT];
	int r;

	js_str(entry, "vmx", js_string(own, "vmx"));
	js_u64(entry, "id", choose_number(config, own, last_given));
	if (js_flag(own, "wants_ha") && js_flag(json_object_get(config, "settings"), "ha_default"))
		json_object_set_new(entry, "ha", ha_default_policy());
	if (!vm_name_of_uid(shared, js_string(own, "uid"))) {
		js_str(entry, "uid", js_string(own, "uid"));
		json_object_set(entry, "upgraded_vmx", json_object_get(own, "upgraded_vmx"));
		return 0;
	}
	r = vm_uid_create(uid, err);
	if (!r)
		js_str(entry, "uid", uid);
	return r;
}

static json_t *pending_names(json_t *local, json_t *base, const json_t *shared)
{
	json_t *names = json_object(), *entry;
	const char *name;
	void *next;

	json_object_update(names, base);
	json_object_update(names, local);
	json_object_foreach_safe(names, next, name, entry)
		if (!is_pending(local, base, shared, name))
			json_object_del(names, name);
	return names;
}

/* Removals come first, because a new VM can have the name or the path of a former one. */
static int enter_changes(struct vm_call *c, json_t *config)
{
	CODEC_AUTO struct vm_host_settings state = { 0 };
	json_auto_t *datastores = NULL, *names = NULL;
	int r = vm_host_settings_read(cluster_state.env, &state, c->err);
	json_t *local = state.vms, *base = state.cluster_vms;
	json_t *shared = json_object_get(config, "vms"), *entry;
	const uint64_t last_given = js_number(config, "last_vm_id");
	const char *name;

	if (r)
		return r;
	r = VM_SETTINGS_UNCHANGED;
	names = pending_names(local, base, shared);
	if (json_object_size(names))
		datastores = usable_datastores();
	json_object_foreach(names, name, entry) {
		const char *vmx = vmx_of(local, name);
		const bool on_datastore = datastore_above(datastores, vmx) || vm_datastore_check(c->env, vmx, NULL);

		if (json_object_get(shared, name) && (is_other_vm(local, base, name) || !on_datastore)) {
			remove_vm(config, name);
			r = 0;
		}
	}
	json_object_foreach(names, name, entry) {
		const char *vmx = vmx_of(local, name);

		if (r < 0 || !datastore_above(datastores, vmx) || vm_name_of_vmx(shared, vmx))
			continue;
		r = 0;
		if (json_object_get(shared, name))
			js_str(json_object_get(shared, name), "vmx", vmx);
		else
			r = add_vm(config, name, entry, last_given, c->err);
	}
	return r;
}

static bool has_pending(const json_t *member)
{
	CODEC_AUTO struct vm_host_settings state = vm_host_settings(cluster_state.env);
	json_auto_t *names = pending_names(state.vms, state.cluster_vms, config_part(member, "vms"));

	return !state.json || json_object_size(names);
}

int inventory_publish(struct err *err)
{
	json_auto_t *member = shared_get(&cluster_state.member);
	json_auto_t *trial = member && has_pending(member) ? json_deep_copy(json_object_get(member, "config")) : NULL;
	struct vm_call c = { .env = cluster_state.env, .err = err };
	int r = trial ? enter_changes(&c, trial) : VM_SETTINGS_UNCHANGED;

	if (!r)
		r = config_edit(&c, false, enter_changes);
	return r < 0 ? r : 0;
}

int inventory_publish_result(struct vm_call *c)
{
	json_auto_t *member = NULL;
	const json_t *entry;
	struct err err;
	const int r = inventory_publish(&err);

	if (r)
		vm_warn(c, "the other hosts do not have this change yet: %s", err.msg);
	member = shared_get(&cluster_state.member);
	entry = json_object_get(config_part(member, "vms"), js_string(c->result, "name"));
	if (js_number(c->result, "id") && js_is(entry, "vmx", js_string(c->result, "vmx") ?: ""))
		js_u64(c->result, "id", js_number(entry, "id"));
	return r;
}

static int rename_vm(struct vm_call *c, json_t *config)
{
	json_t *vms = json_object_get(config, "vms"), *rule;
	const char *name = js_string(c->args, "name"), *old = vm_name_of_vmx(vms, c->vmx), *key;

	if (!old)
		return err_set(c->err, ERR_NOT_FOUND, "%s is no longer registered; see 'hv list'", c->vmx);
	if (json_object_get(vms, name))
		return strcmp(old, name) == 0
			       ? 0
			       : err_set(c->err, ERR_EXISTS, "another VM is registered as \"%s\"; choose another name",
					 name);
	json_object_foreach(json_object_get(config, "rules"), key, rule)
		json_array_set_new(json_object_get(rule, "vms"),
				   (size_t)string_index(json_object_get(rule, "vms"), old), json_string(name));
	vm_settings_follow_vm(config, old, name);
	json_object_set(vms, name, json_object_get(vms, old));
	json_object_del(vms, old);
	return 0;
}

int inventory_rename_shared(struct vm_call *c, const char *name)
{
	json_auto_t *member = shared_get(&cluster_state.member), *args = json_pack("{s:s}", "name", name);
	struct vm_call edit = { .env = c->env, .vmx = c->vmx, .args = args, .progress = c->progress, .err = c->err };

	return vm_name_of_vmx(config_part(member, "vms"), c->vmx) ? config_edit(&edit, false, rename_vm) : 1;
}

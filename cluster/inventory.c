/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * VMs on datastores are registered on every host of the cluster.  Operations change only a host's own inventory, so
 * this is a three-way merge: "cluster_vms" in the host's settings is the common base.
 */
#include "cluster/private.h"

#define UNCHANGED 1

static const char *vmx_of(const json_t *vms, const char *name)
{
	return js_string(json_object_get(vms, name), "vmx") ?: "";
}

static bool agree(const json_t *a, const json_t *b, const char *name)
{
	return strcmp(vmx_of(a, name), vmx_of(b, name)) == 0;
}

const char *name_of_vmx(json_t *vms, const char *vmx)
{
	const char *name;
	json_t *entry;

	json_object_foreach(vms, name, entry)
		if (js_is(entry, "vmx", vmx))
			return name;
	return NULL;
}

static void merge_entry(const json_t *member, json_t *local, json_t *base, const char *name)
{
	json_t *shared = config_part(member, "vms"), *entry = json_object_get(shared, name);
	const bool changed_here = !agree(local, base, name) && !agree(local, shared, name);
	const bool duplicate = changed_here && name_of_vmx(shared, vmx_of(local, name));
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
	if (entry) {
		json_object_del(json_object_get(local, name), "ha");
		json_object_update(json_object_get(local, name) ?: js_obj(local, name), entry);
		js_str(js_obj(base, name), "vmx", vmx_of(shared, name));
	} else {
		json_object_del(local, name);
		json_object_del(base, name);
	}
}

/* A VM that the cluster has renamed keeps this host's settings for it, such as autostart. */
static void follow_renames(const json_t *member, json_t *local, json_t *base)
{
	json_auto_t *renamed = json_object(), *by_path = json_object();
	const char *name, *now;
	json_t *entry;
	void *next;

	json_object_foreach(config_part(member, "vms"), name, entry)
		json_object_set_new(by_path, js_string(entry, "vmx"), json_string(name));
	json_object_foreach_safe(base, next, name, entry) {
		now = js_string(by_path, vmx_of(base, name));
		if (!now || strcmp(now, name) == 0 || !agree(local, base, name) ||
		    (json_object_get(local, now) && !json_object_get(base, now)))
			continue;
		json_object_set(renamed, now, json_object_get(local, name));
		json_object_del(local, name);
		json_object_del(base, name);
	}
	json_object_foreach(renamed, name, entry) {
		json_object_set(local, name, entry);
		js_str(js_obj(base, name), "vmx", vmx_of(renamed, name));
	}
}

static int merge(struct vm_call *c, json_t *state)
{
	json_auto_t *member = shared_get(&cluster_state.member), *before = json_deep_copy(state),
		    *names = json_object();
	json_t *local = json_object_get(state, "vms"), *entry;
	json_t *base = json_object_get(state, "cluster_vms") ?: js_obj(state, "cluster_vms");
	const char *name;

	(void)c;
	if (!member)
		return UNCHANGED;
	follow_renames(member, local, base);
	json_object_update(names, local);
	json_object_update(names, base);
	json_object_update(names, config_part(member, "vms"));
	json_object_foreach(names, name, entry)
		merge_entry(member, local, base, name);
	json_object_set(state, "cpu_model", json_object_get(config_part(member, "settings"), "cpu_model"));
	return json_equal(before, state) ? UNCHANGED : 0;
}

int inventory_apply(struct err *err)
{
	const int r = host_state_edit(&(struct vm_call){ .env = cluster_state.env, .err = err }, merge);

	return r < 0 ? r : 0;
}

static void remove_vm(json_t *config, const char *name)
{
	const char *key;
	json_t *rule;

	vm_shared_follow_vm(config, name, NULL);
	json_object_del(json_object_get(config, "vms"), name);
	json_object_foreach(json_object_get(config, "rules"), key, rule)
		json_array_remove(json_object_get(rule, "vms"),
				  (size_t)string_index(json_object_get(rule, "vms"), name));
}

static int enter_changes(struct vm_call *c, json_t *config)
{
	json_auto_t *state = NULL, *datastores = usable_datastores(), *names = json_object();
	int r = host_state_read(cluster_state.env, &state, c->err) ?: UNCHANGED;
	json_t *local = json_object_get(state, "vms"), *base = json_object_get(state, "cluster_vms");
	json_t *shared = json_object_get(config, "vms"), *entry;
	const char *name;

	json_object_update(names, base);
	json_object_update(names, local);
	json_object_foreach(names, name, entry) {
		const char *vmx = vmx_of(local, name);

		if (agree(local, base, name) || !agree(base, shared, name) || name_of_vmx(shared, vmx))
			continue;
		if (datastore_above(datastores, vmx)) {
			if (!json_object_get(shared, name)) {
				js_u64(config, "last_vm_id", js_number(config, "last_vm_id") + 1);
				js_u64(js_obj(shared, name), "id", js_number(config, "last_vm_id"));
			}
			js_str(json_object_get(shared, name), "vmx", vmx);
			r = 0;
		} else if (json_object_get(shared, name)) {
			remove_vm(config, name);
			r = 0;
		}
	}
	return r;
}

int inventory_publish(struct err *err)
{
	json_auto_t *member = shared_get(&cluster_state.member),
		    *trial = json_deep_copy(json_object_get(member, "config"));
	struct vm_call c = { .env = cluster_state.env, .err = err };
	const int r = member ? enter_changes(&c, trial) ?: config_edit(&c, false, enter_changes) : 0;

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
	const char *name = js_string(c->args, "name"), *old = name_of_vmx(vms, c->vmx), *key;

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
	vm_shared_follow_vm(config, old, name);
	json_object_set(vms, name, json_object_get(vms, old));
	json_object_del(vms, old);
	return 0;
}

int inventory_rename_shared(struct vm_call *c, const char *name)
{
	json_auto_t *member = shared_get(&cluster_state.member), *args = json_pack("{s:s}", "name", name);
	struct vm_call edit = { .env = c->env, .vmx = c->vmx, .args = args, .progress = c->progress, .err = c->err };

	return name_of_vmx(config_part(member, "vms"), c->vmx) ? config_edit(&edit, false, rename_vm) : 1;
}

static int forget(struct vm_call *c, json_t *state)
{
	json_t *local = json_object_get(state, "vms"), *entry;
	const char *name;

	json_object_foreach(json_object_get(state, "cluster_vms"), name, entry) {
		json_object_del(json_object_get(local, name), "ha");
		if (!js_flag(c->args, "keep"))
			json_object_del(local, name);
	}
	json_object_set(state, "shared", json_object_get(c->args, "shared"));
	json_object_del(state, "cluster_vms");
	json_object_del(state, "cluster_datastores");
	json_object_del(state, "cluster_networks");
	json_object_del(state, "cpu_model");
	return 0;
}

void inventory_leave(const json_t *member, bool keep_vms)
{
	json_auto_t *args =
		json_pack("{s:b, s:O*}", "keep", keep_vms, "shared", keep_vms ? config_part(member, "shared") : NULL);

	(void)host_state_edit(&(struct vm_call){ .env = cluster_state.env, .args = args }, forget);
}

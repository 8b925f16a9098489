/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Views and the SearchIndex. */
#include "api/vim/vim.h"

/* Returns a borrowed array of references. */
static json_t *children(struct vim_call *v, const json_t *ref, bool with_vms, bool with_folders)
{
	static const char *const links[][2] = {
		{ "Folder", "childEntity" },
		{ "Datacenter", "vmFolder" },
		{ "Datacenter", "hostFolder" },
		{ "Datacenter", "datastoreFolder" },
		{ "Datacenter", "networkFolder" },
		{ "ComputeResource", "host" },
		{ "ComputeResource", "resourcePool" },
		{ "ResourcePool", "resourcePool" },
		{ "ResourcePool", "vm" },
		{ "HostSystem", "vm" },
	};
	json_t *list = vim_keep(v, json_array()), *value;
	struct object o;

	for (size_t i = 0; i < ARRAY_LEN(links); i++) {
		if (!vim_type_is(js_string(ref, "#kind"), links[i][0]) ||
		    (!with_vms &&
		     (strcmp(links[i][1], "vm") == 0 || (!with_folders && js_is(ref, "#text", ID_VM_FOLDER)))))
			continue;
		if (vim_object_find(v, ref, &o) && vim_object_get(v, &o, links[i][1], &value) &&
		    json_array_extend(list, items(value)))
			json_array_append(list, value);
	}
	return list;
}

static bool view_wants(const json_t *view, const char *kind)
{
	json_t *type;

	EACH(type, vim_arg_list(view, "type"))
		if (vim_type_is(kind, text_of(type)))
			return true;
	return !vim_arg(view, "type");
}

/* The IDs of entities differ across types. */
static void fill_view(struct vim_call *v, const json_t *view, const json_t *container, json_t *found)
{
	json_t *list = children(v, container, view_wants(view, "VirtualMachine"), view_wants(view, "Folder")), *child;

	EACH(child, list) {
		if (view_wants(view, js_string(child, "#kind")))
			json_object_set(found, text_of(child), child);
		if (vim_arg_flag(view, "recursive"))
			fill_view(v, view, child, found);
	}
}

GETTER(vim_get_view)
{
	json_auto_t *found = json_copy(json_object_get(o->data, "#members")) ?: json_object();
	json_t *list = vim_array(MOREF), *ref;
	const char *id;

	fill_view(v, o->data, vim_arg(o->data, "container"), found);
	json_object_foreach(found, id, ref)
		vim_add(list, json_incref(ref));
	return list;
}

int vim_do_container_view(struct vim_call *v)
{
	struct object o;
	int r = vim_object_need(v, vim_arg(v->args, "container"), "ManagedEntity", &o);

	if (r)
		return r;
	return vim_store_create(v, "ContainerView", json_copy(v->args), &v->result);
}

/* Creates, modifies or resets a ListView.  The last two return the objects that do not exist. */
int vim_do_list_view(struct vim_call *v)
{
	json_t *members = v->method->operation ? json_copy(json_object_get(v->self.data, "#members")) : json_object();
	json_t *missing = vim_keep(v, vim_array(MOREF)), *ref, *view;
	struct object o;

	EACH(ref, vim_arg_list(v->args, "obj") ?: vim_arg_list(v->args, "add")) {
		if (vim_object_find(v, ref, &o))
			json_object_set_new(members, o.id, vim_ref(o.type->name, o.id));
		else
			vim_add(missing, vim_ref(js_string(ref, "#kind"), text_of(ref)));
	}
	EACH(ref, vim_arg_list(v->args, "remove"))
		json_object_del(members, text_of(ref));
	view = DATA(NULL, STR("#kind", "ListView"), VAL("#members", members));
	if (!v->self.data)
		return vim_store_create(v, "ListView", view, &v->result);
	vim_store_replace(v, v->self.id, view);
	v->result = json_incref(missing);
	return 0;
}

static bool matches(struct vim_call *v, const struct object *o)
{
	const char *ip = vim_arg_text(v->args, "ip");
	json_t *value;

	if (vim_arg(v->args, "uuid")) {
		vim_getter *get = vim_arg_flag(v->args, "instanceUuid") ? vim_get_instance_uuid : vim_get_vm_uuid;

		if (!vim_object_get(v, o, "hardware.systemInfo.uuid", &value))
			value = vim_keep(v, get(v, o));
		return json_equal(value, vim_keep(v, vim_uuid(vim_arg_text(v->args, "uuid"))));
	}
	EACH(value, json_object_get(o->data, "ip_addresses"))
		if (vim_arg_is(v->args, "ip", text_of(value)))
			return true;
	if (ip)
		return js_is(o->data, "address", ip);
	return js_is(o->data, "vmx", vim_arg_text(v->args, "path") ?: "") ||
	       (vim_type_is(o->type->name, "HostSystem")
			? js_is(o->data, "name", vim_arg_text(v->args, "dnsName") ?: "")
			: js_is(json_object_get(o->data, "guest_info"), "host_name",
				vim_arg_text(v->args, "dnsName") ?: ""));
}

/* Terraform takes "no such VM" to mean that it was deleted. */
static int check_uuids_are_known(struct vim_call *v)
{
	vim_getter *get = vim_arg_flag(v->args, "instanceUuid") ? vim_get_instance_uuid : vim_get_vm_uuid;
	json_t *vms = vim_all_vms(v), *vm;
	const char *id;

	json_object_foreach(vms, id, vm) {
		json_auto_t *uuid = get(v, &(struct object){ .data = vm });

		if (!uuid)
			return vim_fail(v, EMPTY("HostCommunication"),
					"cannot search by UUID while the files of %s are inaccessible; "
					"restore its datastore or its .vmx, or unregister it",
					js_string(vm, "registered"));
	}
	return 0;
}

/* Returns the references of the VMs or hosts that match. */
static json_t *find_among(struct vim_call *v, vim_getter *candidates)
{
	json_auto_t *all = candidates(v, NULL);
	json_t *found = vim_keep(v, vim_array(MOREF)), *ref;
	struct object o;

	EACH(ref, items(all))
		if (vim_object_find(v, ref, &o) && matches(v, &o))
			vim_add(found, json_incref(ref));
	return found;
}

/* The text that a VM must mention in order to match. */
static const char *search_text(struct vim_call *v)
{
	static const char *const keys[] = { "uuid", "ip", "dnsName" };
	const char *path = vim_arg_text(v->args, "path");

	for (size_t i = 0; i < ARRAY_LEN(keys); i++)
		if (vim_arg_text(v->args, keys[i]))
			return vim_arg_text(v->args, keys[i]);
	return path && strchr(path, '/') ? path_basename(path) : NULL;
}

int vim_do_find(struct vim_call *v)
{
	const bool vms = vim_arg_flag(v->args, "vmSearch") || vim_arg(v->args, "path");
	json_t *found;
	int r = 0;

	if (vms)
		vim_narrow_vms(v, search_text(v));
	found = find_among(v, vms ? vim_get_vms : vim_get_hosts);
	/* A VM without a UUID is shown with one that is made from its number. */
	if (vms && vim_arg(v->args, "uuid") && !json_array_size(items(found))) {
		vim_narrow_vms(v, NULL);
		found = find_among(v, vim_get_vms);
		if (!json_array_size(items(found)))
			r = check_uuids_are_known(v);
	}
	v->result = json_incref(v->method->operation ? found : json_array_get(items(found), 0));
	return r;
}

static json_t *find_child(struct vim_call *v, const json_t *parent, const char *name)
{
	json_t *list = children(v, parent, true, true), *child, *value;
	struct object o;

	EACH(child, list)
		if (vim_object_find(v, child, &o) && vim_object_get(v, &o, "name", &value) && value &&
		    strcmp(text_of(value), name) == 0)
			return child;
	return NULL;
}

int vim_do_find_child(struct vim_call *v)
{
	const char *name = vim_arg_text(v->args, "name") ?: "";
	char plain[PATH_MAX];
	struct object o;
	const int r = vim_object_need(v, vim_arg(v->args, "entity"), "ManagedEntity", &o);

	if (r)
		return r;
	vim_narrow_vms(v, vim_unescape(name, plain));
	v->result = json_incref(find_child(v, vim_arg(v->args, "entity"), name));
	return 0;
}

int vim_do_find_path(struct vim_call *v)
{
	json_t *at = vim_keep(v, vim_ref("Folder", ID_ROOT));
	char path[PATH_MAX], plain[PATH_MAX], *state;

	path_format(path, "%.4000s", vim_arg_text(v->args, "inventoryPath") ?: "");
	if (*path && path[strlen(path) - 1] != '/')
		vim_narrow_vms(v, vim_unescape(path_basename(path), plain));
	for (char *name = strtok_r(path, "/", &state); name && at; name = strtok_r(NULL, "/", &state))
		at = find_child(v, at, name);
	v->result = json_incref(at);
	return 0;
}

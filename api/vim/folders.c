/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* VM folders.  The power role sees none, and finds its VMs at the top level. */
#include <string.h>

#include "api/vim/vim.h"

static char *folder_id(const json_t *folder, char id[PATH_MAX])
{
	return path_format(id, "group-v%llu", (unsigned long long)js_number(folder, "id"));
}

/* By path.  Each has its "moid", "name", "path", and the path "above" it. */
static json_t *all_folders(struct vim_call *v)
{
	json_t *all = json_object_get(v->cache, "folders"), *listed, *item;
	char id[PATH_MAX];

	if (all || vim_is_power_only(v))
		return all;
	all = js_obj(v->cache, "folders");
	listed = json_object_get(vim_query(v, "folder.list", NULL), "folders");
	EACH(item, listed) {
		const char *path = js_string(item, "name"), *slash = strrchr(path, '/') ?: path;

		json_object_set_new(all, path,
				    DATA(NULL, STR("moid", folder_id(item, id)), STR("name", path_basename(path)),
					 STR("path", path), VAL("above", json_stringn(path, (size_t)(slash - path)))));
	}
	return all;
}

json_t *vim_find_folder(struct vim_call *v, const char *id)
{
	json_t *all = all_folders(v), *folder;
	const char *path;

	json_object_foreach(all, path, folder)
		if (js_is(folder, "moid", id))
			return folder;
	return NULL;
}

static const char *id_of_path(struct vim_call *v, const char *path)
{
	const json_t *folder = path ? json_object_get(all_folders(v), path) : NULL;

	return js_string(folder, "moid") ?: ID_VM_FOLDER;
}

int vim_folder_path(struct vim_call *v, const json_t *ref, const char **path)
{
	struct object o = { 0 };
	const int r = vim_object_need(v, ref, "Folder", &o);

	*path = js_string(o.data, "path") ?: "";
	if (r || o.data || str_equal(o.id, ID_VM_FOLDER))
		return r;
	return vim_unsupported(v, "this outside the folder \"vm\"");
}

GETTER(vim_get_vm_parent)
{
	return vim_ref("Folder", id_of_path(v, js_string(o->data, "folder")));
}

static GETTER(get_parent)
{
	return vim_ref("Folder", id_of_path(v, js_string(o->data, "above")));
}

GETTER(vim_get_folder_children)
{
	json_t *list = vim_array(MOREF), *folders = all_folders(v), *vms = vim_all_vms(v), *child;
	const char *key;

	json_object_foreach(folders, key, child)
		if (strcmp(id_of_path(v, js_string(child, "above")), o->id) == 0)
			vim_add(list, vim_ref_to("Folder", child));
	json_object_foreach(vms, key, child)
		if (strcmp(id_of_path(v, js_string(child, "folder")), o->id) == 0)
			vim_add(list, vim_ref("VirtualMachine", key));
	return list;
}

/* Terraform takes the kind of a folder from the entry after "Folder". */
GETTER(vim_get_child_type)
{
	static const char *const types[][2] = { { ID_ROOT, "Datacenter" },
						{ ID_HOST_FOLDER, "ComputeResource" },
						{ ID_DATASTORE_FOLDER, "Datastore" },
						{ ID_NETWORK_FOLDER, "Network" } };
	json_t *list = vim_array("string");

	for (size_t i = 0; i < ARRAY_LEN(types); i++)
		if (strcmp(types[i][0], o->id) == 0)
			return vim_add(list, json_string(types[i][1]));
	vim_add(list, json_string("Folder"));
	return vim_add(list, json_string("VirtualMachine"));
}

const struct property folder_properties[] = {
	{ "parent", .get = get_parent },
	{ "childEntity", .get = vim_get_folder_children },
	{ "childType", .get = vim_get_child_type },
	{ 0 },
};

/* ---- methods ---- */

static int child_path(struct vim_call *v, const char *above, const char *parameter, char path[PATH_MAX])
{
	char name[PATH_MAX];

	if (!*vim_unescape(vim_arg_text(v->args, parameter) ?: "", name) || strchr(name, '/'))
		return vim_fail(v, DATA("InvalidName", STR("name", name)),
				"a folder's name cannot be empty or have a slash");
	path_format(path, "%s%s%.256s", above, *above ? "/" : "", name);
	return 0;
}

/* Turns the error @r of an operation that creates @path into the fault that clients expect. */
static int explain(struct vim_call *v, int r, const char *path)
{
	if (r != -EEXIST)
		return r;
	vim_forget(v);
	return vim_fail(
		v,
		DATA("DuplicateName", STR("name", path_basename(path)), REF("object", "Folder", id_of_path(v, path))),
		"the folder \"%s\" exists; choose another name", path);
}

int vim_do_create_folder(struct vim_call *v)
{
	char path[PATH_MAX] = "", id[PATH_MAX];
	json_auto_t *created = NULL;
	const char *above;
	int r = vim_folder_path(v, vim_arg(v->args, "_this"), &above);

	if (!r)
		r = child_path(v, above, "name", path);
	if (!r)
		r = client_call(v->client, "folder.add", DATA(NULL, STR("name", path)), &created);
	if (!r)
		v->result = vim_ref("Folder", folder_id(created, id));
	return explain(v, r, path);
}

static int move_folder(struct vim_call *v, const json_t *folder, const char *path)
{
	int r = 0;

	if (!js_is(folder, "path", path))
		r = vim_call(v, "folder.rename", DATA(NULL, STR("name", js_string(folder, "path")), STR("to", path)));
	return explain(v, r, path);
}

int vim_do_rename_folder(struct vim_call *v)
{
	char path[PATH_MAX];
	int r;

	if (!v->self.data)
		return vim_unsupported(v, "renaming this folder");
	r = child_path(v, js_string(v->self.data, "above"), "newName", path);
	return r ? r : move_folder(v, v->self.data, path);
}

/* vCenter would also delete the VMs in it. */
int vim_do_destroy_folder(struct vim_call *v)
{
	if (!v->self.data)
		return vim_unsupported(v, "removing this folder");
	return vim_call(v, "folder.remove", DATA(NULL, STR("name", js_string(v->self.data, "path"))));
}

static int move_into(struct vim_call *v, const json_t *ref, const char *target)
{
	char path[PATH_MAX];
	struct object o;
	const int r = vim_object_need(v, ref, "ManagedEntity", &o);

	if (r)
		return r;
	if (vim_type_is(o.type->name, "VirtualMachine"))
		return vim_call(v, "folder.put",
				json_pack("{s:s, s:[s]}", "name", target, "vms", js_string(o.data, "uid")));
	if (o.type->properties != folder_properties)
		return vim_unsupported(v, "moving other objects than VMs and their folders");
	return move_folder(v, o.data,
			   path_format(path, "%s%s%s", target, *target ? "/" : "", js_string(o.data, "name")));
}

/* As in vCenter, the objects before a failure stay moved. */
int vim_do_move_into_folder(struct vim_call *v)
{
	const char *target;
	int r = vim_folder_path(v, vim_arg(v->args, "_this"), &target);
	json_t *ref;

	EACH(ref, vim_arg_list(v->args, "list")) {
		if (!r)
			r = move_into(v, ref, target);
		vim_forget(v);
	}
	return r;
}

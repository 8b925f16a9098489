/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* VM folders. */
#include "api/vim/trees.h"

const struct vim_tree vim_folder_tree = { "Folder", "folder", ID_VM_FOLDER, "group-v" };

json_t *vim_find_folder(struct vim_call *v, const char *id)
{
	return vim_tree_find(v, &vim_folder_tree, id);
}

GETTER(vim_get_vm_parent)
{
	return vim_tree_ref(v, &vim_folder_tree, js_string(o->data, "folder"));
}

static GETTER(get_parent)
{
	return vim_tree_ref(v, &vim_folder_tree, js_string(o->data, "above"));
}

GETTER(vim_get_folder_children)
{
	json_t *folders = vim_tree_add_children(v, &vim_folder_tree, o->id, vim_array(MOREF));

	return vim_tree_add_vms(v, &vim_folder_tree, o->id, folders);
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

int vim_do_create_folder(struct vim_call *v)
{
	return vim_tree_create(v, &vim_folder_tree, NULL);
}

int vim_do_rename_folder(struct vim_call *v)
{
	return vim_tree_rename(v, &vim_folder_tree, "newName");
}

/* vCenter would also delete the VMs in it. */
int vim_do_destroy_folder(struct vim_call *v)
{
	if (!v->self.data)
		return vim_unsupported(v, "removing this folder");
	return vim_call(v, "folder.remove", DATA(NULL, STR("name", js_string(v->self.data, "path"))));
}

int vim_do_move_into_folder(struct vim_call *v)
{
	return vim_tree_move_into(v, &vim_folder_tree);
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The power role sees no folder or pool, and finds its VMs at the top level. */
#include "api/vim/trees.h"

static char *node_id(const struct vim_tree *tree, const json_t *node, char id[PATH_MAX])
{
	return path_format(id, "%s%llu", tree->id_prefix, (unsigned long long)js_number(node, "id"));
}

static const char *operation(const struct vim_tree *tree, const char *verb, char name[PATH_MAX])
{
	return path_format(name, "%s.%s", tree->noun, verb);
}

json_t *vim_tree_nodes(struct vim_call *v, const struct vim_tree *tree)
{
	char plural[PATH_MAX], text[PATH_MAX];
	json_t *all = json_object_get(v->cache, path_format(plural, "%ss", tree->noun)), *listed, *item;

	if (all || vim_is_power_only(v))
		return all;
	all = js_obj(v->cache, plural);
	listed = json_object_get(vim_query(v, operation(tree, "list", text), NULL), plural);
	EACH(item, listed) {
		const char *path = js_string(item, "name"), *slash = strrchr(path, '/') ?: path;
		json_t *node = DATA(NULL, STR("moid", node_id(tree, item, text)), STR("name", path_basename(path)),
				    STR("path", path), VAL("above", json_stringn(path, (size_t)(slash - path))));

		json_object_update_missing(node, item);
		json_object_set_new(all, path, node);
	}
	return all;
}

json_t *vim_tree_find(struct vim_call *v, const struct vim_tree *tree, const char *id)
{
	json_t *all = vim_tree_nodes(v, tree), *node;
	const char *path;

	json_object_foreach(all, path, node)
		if (js_is(node, "moid", id))
			return node;
	return NULL;
}

static const char *id_of_path(struct vim_call *v, const struct vim_tree *tree, const char *path)
{
	const json_t *node = path && *path ? json_object_get(vim_tree_nodes(v, tree), path) : NULL;

	return js_string(node, "moid") ?: tree->root_id;
}

json_t *vim_tree_ref(struct vim_call *v, const struct vim_tree *tree, const char *path)
{
	return vim_ref(tree->type, id_of_path(v, tree, path));
}

int vim_tree_path(struct vim_call *v, const struct vim_tree *tree, const json_t *ref, const char **path)
{
	struct object o = { 0 };
	const int r = vim_object_need(v, ref, tree->type, &o);

	*path = js_string(o.data, "path") ?: "";
	if (r || o.data || str_equal(o.id, tree->root_id))
		return r;
	return vim_unsupported(v, "this outside the folder \"vm\"");
}

json_t *vim_tree_add_children(struct vim_call *v, const struct vim_tree *tree, const char *id, json_t *list)
{
	json_t *nodes = vim_tree_nodes(v, tree), *node;
	const char *path;

	json_object_foreach(nodes, path, node)
		if (strcmp(id_of_path(v, tree, js_string(node, "above")), id) == 0)
			vim_add(list, vim_ref_to(tree->type, node));
	return list;
}

json_t *vim_tree_add_vms(struct vim_call *v, const struct vim_tree *tree, const char *id, json_t *list)
{
	json_t *vms = vim_all_vms(v), *vm;
	const char *vm_id;

	json_object_foreach(vms, vm_id, vm)
		if (strcmp(id_of_path(v, tree, js_string(vm, tree->noun)), id) == 0)
			vim_add(list, vim_ref("VirtualMachine", vm_id));
	return list;
}

/* ---- methods ---- */

int vim_tree_put(struct vim_call *v, const struct vim_tree *tree, const json_t *vm, const char *path)
{
	char name[PATH_MAX];

	if (!path || strcmp(path, js_string(vm, tree->noun) ?: "") == 0)
		return 0;
	return vim_call(v, operation(tree, "put", name),
			json_pack("{s:s, s:[s]}", "name", path, "vms", js_string(vm, "uid")));
}

static int child_path(struct vim_call *v, const struct vim_tree *tree, const char *above, const char *parameter,
		      char path[PATH_MAX])
{
	char name[PATH_MAX];

	if (!*vim_unescape(vim_arg_text(v->args, parameter) ?: "", name) || strchr(name, '/'))
		return vim_fail(v, DATA("InvalidName", STR("name", name)),
				"a %s's name cannot be empty or have a slash", tree->noun);
	path_format(path, "%s%s%.256s", above, *above ? "/" : "", name);
	return 0;
}

/* Turns the error @r of an operation that creates @path into the fault that clients expect. */
static int explain(struct vim_call *v, const struct vim_tree *tree, int r, const char *path)
{
	if (r != -EEXIST)
		return r;
	vim_forget(v);
	return vim_fail(
		v, DATA("DuplicateName", STR("name", path_basename(path)), VAL("object", vim_tree_ref(v, tree, path))),
		"the %s \"%s\" exists; choose another name", tree->noun, path);
}

int vim_tree_create(struct vim_call *v, const struct vim_tree *tree, json_t *args)
{
	json_auto_t *all = args ?: json_object(), *created = NULL;
	char path[PATH_MAX] = "", text[PATH_MAX];
	const char *above;
	int r = vim_tree_path(v, tree, vim_arg(v->args, "_this"), &above);

	if (!r)
		r = child_path(v, tree, above, "name", path);
	js_str(all, "name", path);
	if (!r)
		r = client_call(v->client, operation(tree, "add", text), json_incref(all), &created);
	if (!r)
		v->result = vim_ref(tree->type, node_id(tree, created, text));
	return explain(v, tree, r, path);
}

static int move_node(struct vim_call *v, const struct vim_tree *tree, const json_t *node, const char *path)
{
	char name[PATH_MAX];
	int r = 0;

	if (!js_is(node, "path", path))
		r = vim_call(v, operation(tree, "rename", name),
			     DATA(NULL, STR("name", js_string(node, "path")), STR("to", path)));
	return explain(v, tree, r, path);
}

int vim_tree_new_path(struct vim_call *v, const struct vim_tree *tree, const char *parameter, char path[PATH_MAX])
{
	char what[PATH_MAX];
	int r;

	if (!v->self.data)
		return vim_unsupported(v, path_format(what, "renaming this %s", tree->noun));
	r = child_path(v, tree, js_string(v->self.data, "above"), parameter, path);
	if (r || js_is(v->self.data, "path", path) || !json_object_get(vim_tree_nodes(v, tree), path))
		return r;
	return explain(v, tree, -EEXIST, path);
}

int vim_tree_rename(struct vim_call *v, const struct vim_tree *tree, const char *parameter)
{
	char path[PATH_MAX];
	const int r = vim_tree_new_path(v, tree, parameter, path);

	return r ? r : move_node(v, tree, v->self.data, path);
}

static int move_one(struct vim_call *v, const struct vim_tree *tree, const json_t *ref, const char *target)
{
	char text[PATH_MAX];
	struct object o;
	const int r = vim_object_need(v, ref, "ManagedEntity", &o);

	if (r)
		return r;
	if (vim_type_is(o.type->name, "VirtualMachine"))
		return vim_tree_put(v, tree, o.data, target);
	if (!o.data || !vim_type_is(o.type->name, tree->type))
		return vim_unsupported(v, path_format(text, "moving other objects than VMs and their %ss", tree->noun));
	return move_node(v, tree, o.data,
			 path_format(text, "%s%s%s", target, *target ? "/" : "", js_string(o.data, "name")));
}

/* As in vCenter, the objects before a failure stay moved. */
int vim_tree_move_into(struct vim_call *v, const struct vim_tree *tree)
{
	const char *target;
	int r = vim_tree_path(v, tree, vim_arg(v->args, "_this"), &target);
	json_t *ref;

	EACH(ref, vim_arg_list(v->args, "list")) {
		if (!r)
			r = move_one(v, tree, ref, target);
		vim_forget(v);
	}
	return r;
}

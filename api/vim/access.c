/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Lunette's accounts and grants as permissions with fixed roles, and the objects that each role sees. */
#include "api/vim/trees.h"

#define TOKEN_PREFIX "token:"
#define VIEW "\"System.Anonymous\", \"System.Read\", \"System.View\""

static const struct role {
	int id;
	const char *name, *own_name, *privileges;
} roles[] = {
	{ -1, "Admin", "admin", "[" VIEW ", \"Lunette.Administrator\"]" },
	{ -2, "ReadOnly", "read-only", "[" VIEW "]" },
	{ -100, "Operator", "operator", "[" VIEW ", \"Lunette.Operator\"]" },
	{ -101, "Power", "power", "[" VIEW ", \"Lunette.Power\"]" },
	{ -102, "Owner", "owner", "[" VIEW ", \"Lunette.Owner\"]" },
};

bool vim_is_power_only(const struct vim_call *v)
{
	return js_flag(v->client->identity, "power_only");
}

int vim_check_role(struct vim_call *v)
{
	if (js_is(v->client->identity, "role", "operator") && !vim_is_power_only(v) &&
	    !js_flag(v->client->identity, "owner"))
		return err_set(&v->client->err, ERR_NOT_PERMITTED,
			       "an operator cannot use the vSphere API; use the console or the JSON API");
	return 0;
}

/* Which VMs and tasks there are, and all that is known about any object, comes through the broker's check. */
bool vim_may_see(const struct vim_call *v, const struct vim_type *type)
{
	static const char types[] = "ServiceInstance SessionManager PropertyCollector PropertyFilter ViewManager "
				    "ContainerView ListView SearchIndex TaskManager Task Datacenter VirtualMachine";

	return !vim_is_power_only(v) || vim_has_word(types, type->name) ||
	       vim_has_word(ID_ROOT " " ID_VM_FOLDER, type->id);
}

GETTER(vim_get_roles)
{
	json_t *list = vim_array("AuthorizationRole");

	for (const struct role *r = roles; r < roles + ARRAY_LEN(roles); r++)
		vim_add(list, DATA("AuthorizationRole", INT("roleId", r->id), BOOL("system", true),
				   STR("name", r->name), VAL("info", vim_description(NULL, r->name)),
				   VAL("privilege", vim_strings(vim_keep(v, json_loads(r->privileges, 0, NULL))))));
	return list;
}

/* The accounts of PAM and of a file cannot be listed, so of those only the caller's appears.  By name; borrowed. */
static json_t *accounts(struct vim_call *v)
{
	const json_t *listed = json_object_get(vim_try_query(v, "user.list", NULL), "users");
	json_t *all = vim_keep(v, json_object()), *caller = json_copy(v->client->identity), *user;

	if (vim_is_power_only(v))
		js_str(caller, "role", "power");
	json_object_set_new(all, js_string(caller, "user"), caller);
	EACH(user, listed)
		json_object_set(all, js_string(user, "name"), user);
	return all;
}

/* Steals @entity. */
static void add_permission(json_t *list, json_t *entity, const char *principal, bool is_group, const json_t *holder)
{
	for (const struct role *r = roles; r < roles + ARRAY_LEN(roles); r++)
		if (js_is(holder, "role", r->own_name))
			vim_add(list,
				DATA("Permission", VAL("entity", json_incref(entity)), STR("principal", principal),
				     BOOL("group", is_group), INT("roleId", r->id), BOOL("propagate", true)));
	json_decref(entity);
}

/* Adds the permissions of accounts on a VM, or without one on the root folder. */
static void add_permissions(json_t *list, json_t *users, const json_t *vm)
{
	const char *name;
	json_t *user;

	json_object_foreach(users, name, user) {
		const bool limited = vim_has_word("operator power", js_string(user, "role"));

		if (vm ? string_index(json_object_get(user, "vm_uids"), js_string(vm, "uid")) < 0 : limited)
			continue;
		add_permission(list, vm ? vim_ref_to("VirtualMachine", vm) : vim_ref("Folder", ID_ROOT), name, false,
			       user);
	}
}

/* ---- grants ---- */

static const struct vim_tree *const trees[] = { &vim_folder_tree, &vim_pool_tree };

static json_t *entity_of(struct vim_call *v, const json_t *grant)
{
	for (size_t i = 0; i < ARRAY_LEN(trees); i++)
		if (js_string(grant, trees[i]->noun))
			return vim_tree_ref(v, trees[i], js_string(grant, trees[i]->noun));
	return vim_ref("Folder", ID_ROOT);
}

/* Is the grant on a pool or folder above @o? */
static bool is_inherited_by(const json_t *grant, const struct object *o)
{
	for (size_t i = 0; i < ARRAY_LEN(trees); i++) {
		const char *member = str_equal(o->type->name, trees[i]->type) ? "above" : trees[i]->noun;

		if (js_string(grant, trees[i]->noun))
			return vm_tree_is_within(js_string(o->data, member), js_string(grant, trees[i]->noun));
	}
	return !str_equal(o->id, ID_ROOT);
}

/* Adds those on @o, or for NULL all.  Only an administrator sees the grants of others. */
static void add_grants(struct vim_call *v, json_t *list, const struct object *o, bool inherited)
{
	const json_t *all = json_object_get(vim_try_query(v, "grant.list", NULL), "grants");
	char name[PATH_MAX];
	json_t *grant;

	EACH(grant, all ?: json_object_get(v->client->identity, "grants")) {
		json_auto_t *entity = entity_of(v, grant);
		const char *holder = js_string(grant, "group") ?: js_string(grant, "user");

		if (js_string(grant, "token"))
			holder = path_format(name, TOKEN_PREFIX "%s", js_string(grant, "token"));
		if (!o || str_equal(text_of(entity), o->id) || (inherited && is_inherited_by(grant, o)))
			add_permission(list, json_incref(entity), holder ?: js_string(v->client->identity, "user"),
				       js_string(grant, "group") != NULL, grant);
	}
}

/* Sets *@args to the holder and the place of a grant on the call's "entity". */
static int name_grant(struct vim_call *v, const char *principal, bool is_group, json_t **args)
{
	const bool is_token = !is_group && strncmp(principal, TOKEN_PREFIX, strlen(TOKEN_PREFIX)) == 0;
	struct object o;
	const int r = vim_object_need(v, vim_arg(v->args, "entity"), "ManagedEntity", &o);

	if (r)
		return r;
	*args = vim_keep(v, json_object());
	js_str(*args,
	       is_group	  ? "group"
	       : is_token ? "token"
			  : "user",
	       principal + (is_token ? strlen(TOKEN_PREFIX) : 0));
	for (size_t i = 0; i < ARRAY_LEN(trees); i++) {
		if (!str_equal(o.type->name, trees[i]->type) || !js_string(o.data, "path"))
			continue;
		js_str(*args, trees[i]->noun, js_string(o.data, "path"));
		return 0;
	}
	if (str_equal(o.id, ID_ROOT))
		return 0;
	return vim_unsupported(v, "permissions on other objects than the root folder, a VM folder or a resource pool");
}

/* ---- methods ---- */

GETTER(vim_get_permissions)
{
	json_t *list = vim_array("Permission");

	if (strcmp(o->id, ID_ROOT) == 0 || vim_type_is(o->type->name, "VirtualMachine"))
		add_permissions(list, accounts(v), o->data);
	if (vim_has_word("Folder ResourcePool", o->type->name))
		add_grants(v, list, o, false);
	return list;
}

int vim_do_all_permissions(struct vim_call *v)
{
	json_t *users = accounts(v), *vms = vim_all_vms(v), *vm;
	const char *id;

	v->result = vim_array("Permission");
	add_permissions(v->result, users, NULL);
	json_object_foreach(vms, id, vm)
		add_permissions(v->result, users, vm);
	add_grants(v, v->result, NULL, false);
	return 0;
}

int vim_do_permissions(struct vim_call *v)
{
	const bool inherited = vim_arg_flag(v->args, "inherited");
	struct object o;
	const int r = vim_object_need(v, vim_arg(v->args, "entity"), "ManagedEntity", &o);

	if (r)
		return r;
	v->result = vim_array("Permission");
	if (vim_type_is(o.type->name, "VirtualMachine"))
		add_permissions(v->result, accounts(v), o.data);
	add_grants(v, v->result, &o, inherited);
	if (inherited || strcmp(o.id, ID_ROOT) == 0)
		add_permissions(v->result, accounts(v), NULL);
	return 0;
}

/* Groups cannot be listed, and an account has no user ID. */
int vim_do_find_users(struct vim_call *v)
{
	const char *wanted = vim_arg_text(v->args, "searchStr") ?: "", *name;
	json_t *users = vim_arg_flag(v->args, "findUsers") ? accounts(v) : NULL, *user;

	v->result = vim_array("UserSearchResult");
	json_object_foreach(users, name, user)
		if (vim_arg_flag(v->args, "exactMatch") ? strcmp(name, wanted) == 0 : strcasestr(name, wanted) != NULL)
			vim_add(v->result, DATA("PosixUserSearchResult", STR("principal", name),
						STR("fullName", js_string(user, "description")), BOOL("group", false),
						INT("id", -1)));
	return 0;
}

static const char *role_with_id(int64_t id)
{
	for (const struct role *r = roles; r < roles + ARRAY_LEN(roles); r++)
		if (r->id == id)
			return r->own_name;
	return NULL;
}

/* On the root folder, a user's permission is the role of its account. */
static bool is_own_role(const struct vim_call *v, const json_t *grant)
{
	return vim_arg_is(v->args, "entity", ID_ROOT) && js_string(grant, "user");
}

static int store_role(struct vim_call *v, const json_t *grant, const char *role)
{
	return vim_call(v, "user.set", DATA(NULL, STR("name", js_string(grant, "user")), STR("role", role)));
}

static int read_permission(struct vim_call *v, const json_t *permission, json_t **grant)
{
	const char *role = role_with_id(vim_arg_number(permission, "roleId", 0));
	const bool is_on_root = vim_arg_is(v->args, "entity", ID_ROOT);
	const int r =
		name_grant(v, vim_arg_text(permission, "principal") ?: "", vim_arg_flag(permission, "group"), grant);

	if (r)
		return r;
	if (!role)
		return vim_invalid(v, "roleId");
	if (!vim_arg_flag(permission, "propagate"))
		return vim_unsupported(v, "a permission that is not propagated");
	if (is_on_root && !vim_has_word("admin read-only", role))
		return vim_unsupported(v, "other roles than Admin and ReadOnly on the root folder");
	if (!is_on_root && str_equal(role, "admin"))
		return vim_unsupported(v, "the role Admin below the root folder; use Owner");
	js_str(*grant, "role", role);
	return 0;
}

/* As in vSphere, the permissions before a failure stay. */
int vim_do_set_permissions(struct vim_call *v)
{
	json_t *grants = vim_keep(v, json_array()), *item, *grant = NULL;
	int r = 0;

	EACH(item, vim_arg_list(v->args, "permission")) {
		r = read_permission(v, item, &grant);
		if (r)
			return r;
		json_array_append(grants, grant);
	}
	EACH(item, grants) {
		if (is_own_role(v, item))
			r = store_role(v, item, js_string(item, "role"));
		else
			r = vim_call(v, "grant.add", json_incref(item));
		if (r)
			return r;
	}
	return 0;
}

int vim_do_remove_permission(struct vim_call *v)
{
	json_t *grant = NULL;
	int r = name_grant(v, vim_arg_text(v->args, "user") ?: "", vim_arg_flag(v->args, "isGroup"), &grant);

	if (r)
		return r;
	r = is_own_role(v, grant) ? store_role(v, grant, "none") : vim_call(v, "grant.remove", json_incref(grant));
	return r == -ENOENT ? vim_fail(v, EMPTY("NotFound"), "there is no such permission") : r;
}

int vim_do_user(struct vim_call *v)
{
	int r = vim_only(v, vim_arg(v->args, "user"), "id password description");

	if (r)
		return r;
	return vim_call(v, v->method->operation,
			DATA(NULL, STR("name", vim_arg_text(v->args, "user.id") ?: vim_arg_text(v->args, "userName")),
			     STR("password", vim_arg_text(v->args, "user.password")),
			     STR("description", vim_arg_text(v->args, "user.description"))));
}

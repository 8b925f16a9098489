/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Lunette's accounts as permissions with fixed roles, and the objects that each role sees. */
#include "api/vim/vim.h"

#define VIEW "\"System.Anonymous\", \"System.Read\", \"System.View\""

static const struct role {
	int id;
	const char *name, *own_name, *privileges;
} roles[] = {
	{ -1, "Admin", "admin", "[" VIEW ", \"Lunette.Administrator\"]" },
	{ -2, "ReadOnly", "read-only", "[" VIEW "]" },
	{ -100, "Operator", "operator", "[" VIEW ", \"Lunette.Operator\"]" },
	{ -101, "Power", "power", "[" VIEW ", \"Lunette.Power\"]" },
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

/* Adds the permissions on a VM, or without one on the root folder. */
static void add_permissions(json_t *list, json_t *users, const json_t *vm)
{
	const char *name;
	json_t *user;

	json_object_foreach(users, name, user) {
		const bool limited = vim_has_word("operator power", js_string(user, "role"));

		if (vm ? string_index(json_object_get(user, "vm_uids"), js_string(vm, "uid")) < 0 : limited)
			continue;
		for (const struct role *r = roles; r < roles + ARRAY_LEN(roles); r++)
			if (js_is(user, "role", r->own_name))
				vim_add(list, DATA("Permission",
						   VAL("entity", vm ? vim_ref_to("VirtualMachine", vm)
								    : vim_ref("Folder", ID_ROOT)),
						   STR("principal", name), BOOL("group", false), INT("roleId", r->id),
						   BOOL("propagate", true)));
	}
}

GETTER(vim_get_permissions)
{
	json_t *list = vim_array("Permission");

	if (strcmp(o->id, ID_ROOT) == 0 || vim_type_is(o->type->name, "VirtualMachine"))
		add_permissions(list, accounts(v), o->data);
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
	return 0;
}

int vim_do_permissions(struct vim_call *v)
{
	struct object o;
	const int r = vim_object_need(v, vim_arg(v->args, "entity"), "ManagedEntity", &o);

	if (r)
		return r;
	v->result = vim_get_permissions(v, &o);
	if (vim_arg_flag(v->args, "inherited") && strcmp(o.id, ID_ROOT) != 0)
		add_permissions(v->result, accounts(v), NULL);
	return 0;
}

/* There are no groups, and an account has no user ID. */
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

int vim_do_set_permissions(struct vim_call *v)
{
	json_t *p;
	int r = 0;

	EACH(p, vim_arg_list(v->args, "permission"))
		if (!vim_arg_is(v->args, "entity", ID_ROOT) || vim_arg_flag(p, "group") ||
		    !vim_arg_flag(p, "propagate") || !vim_has_word("-1 -2", vim_arg_text(p, "roleId")))
			return vim_unsupported(
				v,
				"other permissions than Admin or ReadOnly for a user on the root folder, propagated");
	EACH(p, vim_arg_list(v->args, "permission")) {
		if (!r)
			r = vim_call(v, "user.set",
				     DATA(NULL, STR("name", vim_arg_text(p, "principal")),
					  STR("role", vim_arg_is(p, "roleId", "-1") ? "admin" : "read-only")));
	}
	return r;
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

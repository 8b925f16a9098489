/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Lunette's accounts as permissions on the root folder, with fixed roles. */
#include "api/vim/vim.h"

#define VIEW "\"System.Anonymous\", \"System.Read\", \"System.View\""

static const struct role {
	int id;
	const char *name, *own_name, *privileges;
} roles[] = {
	{ -1, "Admin", "admin", "[" VIEW ", \"Lunette.Administrator\"]" },
	{ -2, "ReadOnly", "read-only", "[" VIEW "]" },
	{ -100, "Operator", "operator", "[" VIEW ", \"Lunette.Operator\"]" },
};

int vim_check_role(struct vim_call *v)
{
	if (js_is(v->client->identity, "role", "operator"))
		return err_set(&v->client->err, ERR_NOT_PERMITTED,
			       "an operator cannot use the vSphere API; use the console or the JSON API");
	return 0;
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

static json_t *permission(const char *user, const char *role)
{
	for (const struct role *r = roles; role && r < roles + ARRAY_LEN(roles); r++)
		if (strcmp(r->own_name, role) == 0)
			return DATA("Permission", REF("entity", "Folder", ID_ROOT), STR("principal", user),
				    BOOL("group", false), INT("roleId", r->id), BOOL("propagate", true));
	return NULL;
}

/* The accounts of PAM and of a file cannot be listed, so of those only the caller's appears. */
static json_t *all_permissions(struct vim_call *v)
{
	const char *caller = js_string(v->client->identity, "user");
	json_t *list = vim_add(vim_array("Permission"), permission(caller, js_string(v->client->identity, "role"))),
	       *user;

	EACH(user, json_object_get(vim_try_query(v, "user.list", NULL), "users"))
		if (!js_is(user, "name", caller))
			vim_add(list, permission(js_string(user, "name"), js_string(user, "role")));
	return list;
}

GETTER(vim_get_permissions)
{
	return strcmp(o->id, ID_ROOT) == 0 ? all_permissions(v) : vim_array("Permission");
}

int vim_do_permissions(struct vim_call *v)
{
	struct object o = { .id = ID_ROOT };
	const int r =
		vim_arg(v->args, "entity") ? vim_object_need(v, vim_arg(v->args, "entity"), "ManagedEntity", &o) : 0;

	if (!r)
		v->result = vim_arg_flag(v->args, "inherited") ? all_permissions(v) : vim_get_permissions(v, &o);
	return r;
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
	int r = vim_only(v, vim_arg(v->args, "user"), "id password");

	if (r)
		return r;
	return vim_call(v, v->method->operation,
			DATA(NULL, STR("name", vim_arg_text(v->args, "user.id") ?: vim_arg_text(v->args, "userName")),
			     STR("password", vim_arg_text(v->args, "user.password"))));
}

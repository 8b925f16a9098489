/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Grants: a role on a pool or a folder for an account, a token or a group, or for a group also on the whole site. */
#include <ctype.h>
#include <string.h>

#include "api/users/users.h"

#define GRANT_VERSION 1
#define MAX_GRANTS 2000u
#define MAX_GROUP_NAME 256u

struct grant {
	json_t *json;
	uint64_t version;
	const char *role;
	const char *user, *token, *group; /* one of them */
	json_t *pools, *folders;	  /* at most one path, in an array so that it follows renames */
};

static const struct codec_field grant_fields[] = {
	CODEC_FIELD(struct grant, version, 0), CODEC_FIELD(struct grant, role, 0),  CODEC_FIELD(struct grant, user, 0),
	CODEC_FIELD(struct grant, token, 0),   CODEC_FIELD(struct grant, group, 0), CODEC_FIELD(struct grant, pools, 0),
	CODEC_FIELD(struct grant, folders, 0),
};
static const struct codec grant_codec = CODEC(struct grant, grant_fields);

static enum vm_capability needs(const void *grant)
{
	(void)grant;
	return VM_CAP_POOLS;
}

static const char *holder_of(const json_t *entry)
{
	struct grant grant;

	codec_view(&grant_codec, entry, &grant);
	return grant.user ?: grant.token ?: grant.group;
}

/* An entry's name has the holder and the ID of the pool or folder, such as "group dev on pool 12". */
static const struct vm_section grant_section = {
	.name = "grants",
	.noun = "grant",
	.listing = "grant list",
	.codec = &grant_codec,
	.max_entries = MAX_GRANTS,
	.needs = needs,
	.title = holder_of,
};
VM_REGISTER_SECTION(grant_section)

static json_t *describe(const struct grant *grant)
{
	return json_pack("{s:s*, s:O*, s:O*}", "role", grant->role, "pool", json_array_get(grant->pools, 0), "folder",
			 json_array_get(grant->folders, 0));
}

/* ---- identities ---- */

json_t *users_granted_groups(const struct vm_env *env)
{
	VM_SETTINGS_AUTO struct vm_settings all = vm_settings_read(env, &grant_section);
	CODEC_AUTO struct grant grant = { 0 };
	json_t *groups = json_array();

	while (vm_settings_next(&all, &grant))
		if (grant.group && string_index(groups, grant.group) < 0)
			json_array_append_new(groups, json_string(grant.group));
	return groups;
}

static bool is_held_by(const struct grant *grant, const json_t *identity)
{
	const json_t *account = json_object_get(identity, "account");
	const char *holder = js_is(account, "section", USERS_TOKEN_SECTION) ? grant->token : grant->user;

	if (grant->version != GRANT_VERSION)
		return false;
	if (account)
		return holder && js_is(account, "name", holder);
	return grant->group && string_index(json_object_get(identity, "groups"), grant->group) >= 0;
}

static bool has_role(const json_t *grants, const char *role)
{
	for (size_t i = 0; i < json_array_size(grants); i++)
		if (js_is(json_array_get(grants, i), "role", role))
			return true;
	return false;
}

/* Whoever is limited to some VMs counts as an operator, so that no check takes it for a reader of everything. */
static void derive_role(json_t *identity, const json_t *site_wide, json_t *scoped)
{
	const char *own = js_string(identity, "own_role");
	const bool is_admin = str_equal(own, "admin") || has_role(site_wide, "admin");
	const bool reads_all = str_equal(own, "read-only") || has_role(site_wide, "read-only");
	const bool exceeds_power = str_equal(own, "operator") || has_role(scoped, "owner") ||
				   has_role(scoped, "operator") || has_role(scoped, "read-only");

	js_str(identity, "role", is_admin ? "admin" : reads_all ? "read-only" : "operator");
	js_bool(identity, "power_only", !is_admin && !reads_all && !exceeds_power);
	json_object_del(identity, "owner");
	json_object_del(identity, "grants");
	if (is_admin || str_equal(own, "metrics") || !json_array_size(scoped))
		return;
	json_object_set(identity, "grants", scoped);
	if (has_role(scoped, "owner"))
		js_bool(identity, "owner", true);
}

bool users_apply_grants(const struct vm_env *env, json_t *identity)
{
	VM_SETTINGS_AUTO struct vm_settings all = { 0 };
	json_auto_t *site_wide = json_array(), *scoped = json_array();
	CODEC_AUTO struct grant grant = { 0 };

	if (!js_string(identity, "own_role"))
		return js_string(identity, "role") != NULL;
	all = vm_settings_read(env, &grant_section);
	while (vm_settings_next(&all, &grant))
		if (is_held_by(&grant, identity))
			json_array_append_new(grant.pools || grant.folders ? scoped : site_wide, describe(&grant));
	derive_role(identity, site_wide, scoped);
	return !js_is(identity, "own_role", "none") || json_object_get(identity, "account") ||
	       json_array_size(site_wide) || json_array_size(scoped);
}

/* ---- operations ---- */

bool users_has_grants(const struct vm_env *env, const char *kind, const char *name)
{
	VM_SETTINGS_AUTO struct vm_settings all = vm_settings_read(env, &grant_section);
	const char *key;
	json_t *entry;

	json_object_foreach(all.entries, key, entry)
		if (js_is(entry, kind, name))
			return true;
	return false;
}

int users_remove_grants(struct vm_call *c, const char *kind, const char *name)
{
	VM_SETTINGS_AUTO struct vm_settings all = vm_settings_read(c->env, &grant_section);
	const char *key;
	json_t *entry;

	json_object_foreach(all.entries, key, entry) {
		const int r = js_is(entry, kind, name) ? vm_settings_remove(c, &grant_section, key) : 0;

		if (r && r != -ENOENT)
			return r;
	}
	return 0;
}

/* What a command names. */
struct target {
	const char *kind, *holder;
	const struct vm_tree *tree; /* NULL: the whole site */
	char path[PATH_MAX], name[PATH_MAX];
};

static int read_holder(struct vm_call *c, struct target *t)
{
	static const char *const kinds[] = { "user", "token", "group" };
	unsigned n = 0;

	for (size_t i = 0; i < ARRAY_LEN(kinds); i++) {
		if (!js_string(c->args, kinds[i]))
			continue;
		t->kind = kinds[i];
		t->holder = js_string(c->args, kinds[i]);
		n++;
	}
	if (n != 1)
		return err_set(c->err, ERR_INVALID, "give one of --user, --token and --group");
	for (const char *p = t->holder; *p; p++)
		if (iscntrl((unsigned char)*p))
			return err_set(c->err, ERR_INVALID, "the name of a %s cannot have a control character",
				       t->kind);
	if (!*t->holder || strlen(t->holder) > MAX_GROUP_NAME)
		return err_set(c->err, ERR_INVALID, "the name of a %s must have 1 to %u bytes", t->kind,
			       MAX_GROUP_NAME);
	return 0;
}

static int read_target(struct vm_call *c, struct target *t)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = NULL;
	int r = read_holder(c, t);
	const json_t *node;

	if (!r)
		r = vm_registry_read(c->env, &registry, c->err);
	if (r)
		return r;
	if (js_string(c->args, "pool") && js_string(c->args, "folder"))
		return err_set(c->err, ERR_INVALID, "give either --pool or --folder");
	if (!vm_place_given(c)) {
		path_format(t->name, "%s %s", t->kind, t->holder);
		return 0;
	}
	t->tree = js_string(c->args, "pool") ? &vm_pool_tree : &vm_folder_tree;
	r = vm_tree_parse(t->tree, js_string(c->args, vm_place_given(c)), t->path, c->err);
	if (!r)
		r = vm_tree_require(t->tree, registry->owner, t->path, c->err);
	node = json_object_get(vm_tree_nodes(t->tree, registry->owner), t->path);
	path_format(t->name, "%s %s on %s %llu", t->kind, t->holder, t->tree->section->noun,
		    (unsigned long long)js_number(node, "id"));
	return r;
}

static int check_role(struct vm_call *c, const struct target *t)
{
	const char *role = js_string(c->args, "role");
	const bool is_group = str_equal(t->kind, "group");

	if (t->tree && str_equal(role, "admin"))
		return err_set(c->err, ERR_INVALID, "an administrator has the whole site; use the role owner on a %s",
			       t->tree->section->noun);
	if (!t->tree && !str_equal(role, "admin") && !str_equal(role, "read-only"))
		return err_set(c->err, ERR_INVALID, "the role %s needs --pool or --folder", role);
	if (!t->tree && !is_group)
		return err_set(c->err, ERR_INVALID,
			       "give --pool or --folder; the role of a %s on the whole site is its own --role",
			       t->kind);
	return is_group ? 0 : users_check_limited(c, t->kind, t->holder);
}

/* A name that no directory knows is usually misspelled.  The directory may also be down, or joined later. */
static void warn_of_unknown_group(struct vm_call *c, const char *group)
{
	json_auto_t *groups = json_pack("[s]", group);
	CODEC_AUTO struct users_system_account account = { 0 };

	if (users_system_ask(&(struct users_system_query){ .user = "", .groups = groups }, &account, NULL) ||
	    !account.groups)
		vm_warn(c, "this host knows no group \"%s\"; %s", group,
			strpbrk(group, "@\\") ? "check its name, and the connection to the directory"
					      : "the grant applies only to the users of a domain that has one");
}

static int op_add(struct vm_call *c)
{
	struct grant grant = { .version = GRANT_VERSION,
			       .role = js_string(c->args, "role"),
			       .user = js_string(c->args, "user"),
			       .token = js_string(c->args, "token"),
			       .group = js_string(c->args, "group") };
	json_auto_t *paths = NULL;
	struct target t = { 0 };
	int r = read_target(c, &t);

	if (!r)
		r = check_role(c, &t);
	if (r)
		return r;
	paths = json_pack("[s]", t.path);
	grant.pools = t.tree == &vm_pool_tree ? paths : NULL;
	grant.folders = t.tree == &vm_folder_tree ? paths : NULL;
	r = vm_settings_change(c, &(struct vm_settings_change){ .section = &grant_section,
								.name = t.name,
								.mode = VM_SETTINGS_ADD_OR_CHANGE,
								.record = &grant });
	if (!r && grant.group)
		warn_of_unknown_group(c, grant.group);
	return r;
}

static int op_remove(struct vm_call *c)
{
	struct target t = { 0 };
	const int r = read_target(c, &t);

	if (r)
		return r;
	if (!vm_settings_get(c->env, &grant_section, t.name, NULL))
		return err_set(c->err, ERR_NOT_FOUND, "the %s \"%s\" has no such grant; see 'hv grant list'", t.kind,
			       t.holder);
	return vm_settings_remove(c, &grant_section, t.name);
}

static int op_list(struct vm_call *c)
{
	VM_SETTINGS_AUTO struct vm_settings all = vm_settings_read(c->env, &grant_section);
	json_t *list = js_arr(c->result, "grants");
	CODEC_AUTO struct grant grant = { 0 };

	while (vm_settings_next(&all, &grant)) {
		json_t *row = describe(&grant);

		json_object_update_new(row, json_pack("{s:s*, s:s*, s:s*}", "user", grant.user, "token", grant.token,
						      "group", grant.group));
		json_array_append_new(list, row);
	}
	return 0;
}

#define TARGET_ARGS                                                                             \
	{ "user", VM_ARG_TEXT, 0, "NAME", "an account of 'hv user list'" },                     \
		{ "token", VM_ARG_TEXT, 0, "NAME", "an API token" },                            \
		{ "group", VM_ARG_TEXT, 0, "NAME", "a group of the hosts or their directory" }, \
		{ "pool", VM_ARG_TEXT, 0, "POOL", "the VMs in and below this resource pool" },  \
		{ "folder", VM_ARG_TEXT, 0, "FOLDER", "those of this folder (default for a group: the site)" }

static const struct vm_op operations[] = {
	{ .name = "grant.add",
	  .summary = "give an account, a token or a group a role on a pool or folder",
	  .args = VM_ARGS({ "role", VM_ARG_CHOICE, VM_ARG_MAIN, "owner|operator|power|read-only|admin", NULL },
			  TARGET_ARGS),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_add },
	{ .name = "grant.remove",
	  .summary = "take such a role away",
	  .args = VM_ARGS(TARGET_ARGS),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_remove },
	{ .name = "grant.list",
	  .summary = "list the grants",
	  .flags = VM_OP_API | VM_OP_ADMIN,
	  .output = "grants: ROLE=role USER=user TOKEN=token GROUP=group POOL=pool FOLDER=folder",
	  .run = op_list },
};
VM_REGISTER(operations)

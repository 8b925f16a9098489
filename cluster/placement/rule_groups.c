/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Rules as vSphere clients change them: by key, and with named groups of VMs and hosts.  A rule has a copy of its
 * groups' members, so the planner of every release follows it.  A rule without groups shows two of its own.
 */
#include "cluster/changes.h"

#define GROUPS "drs_groups"

struct group_kind {
	const char *list;   /* in members, and the type of a group */
	const char *member; /* of a rule: the name of its group */
	const char *suffix; /* of the name of a rule's own group */
};

enum { OF_VMS, OF_HOSTS, GROUP_KINDS };
static const struct group_kind kinds[GROUP_KINDS] = {
	[OF_VMS] = { "vms", "vm_group", " (VMs)" },
	[OF_HOSTS] = { "hosts", "host_group", " (hosts)" },
};
#define EACH_KIND(kind) for (const struct group_kind *(kind) = kinds; (kind) < kinds + GROUP_KINDS; (kind)++)

struct editor {
	struct vm_call *c;
	json_t *config;
	const struct vm_registry *registry;
};

static json_t *rule_named(const json_t *config, const char *name)
{
	return json_object_get(json_object_get(config, "rules"), name);
}

static json_t *group_named(const json_t *config, const char *name)
{
	return json_object_get(json_object_get(config, GROUPS), name);
}

static bool is_about_hosts(const json_t *rule)
{
	return js_is(rule, "type", "run-on") || js_is(rule, "type", "avoid");
}

/* NULL if the rule has its own. */
static const char *stored_group(const json_t *rule, const struct group_kind *kind)
{
	return js_string(json_object_get(rule, VM_MEMBERS), kind->member);
}

static const char *group_of(const char *name, const json_t *rule, const struct group_kind *kind, char own[PATH_MAX])
{
	return stored_group(rule, kind) ?: path_format(own, "%s%s", name, kind->suffix);
}

/* Returns the IDs of those members of a rule or group that are in the cluster. */
static json_t *present_ids(const struct editor *e, const json_t *entry, const struct group_kind *kind)
{
	const struct vm_members members = vm_members_view(json_object_get(entry, VM_MEMBERS));
	json_t *ids;

	if (kind == &kinds[OF_VMS])
		return vm_members_ids(e->registry, members.vms);
	ids = json_array();
	for (size_t i = 0; i < json_array_size(members.hosts); i++) {
		const char *id = vm_member_view(json_array_get(members.hosts, i)).id;

		if (vm_host_by_uid(e->config, id).name)
			json_array_append_new(ids, json_string(id));
	}
	return ids;
}

static bool has_members(const struct editor *e, const json_t *entry, const struct group_kind *kind, const json_t *ids)
{
	json_auto_t *present = present_ids(e, entry, kind);

	for (size_t i = 0; i < json_array_size(present); i++)
		if (string_index(ids, json_string_value(json_array_get(present, i))) < 0)
			return false;
	return json_array_size(present) == json_array_size(ids);
}

/* ---- reading ---- */

void rules_describe_groups(const char *name, const json_t *rule, json_t *row)
{
	char own[PATH_MAX];

	EACH_KIND(kind)
	if (is_about_hosts(rule))
		js_str(row, kind->member, group_of(name, rule, kind, own));
}

static void list_group(const struct editor *e, const char *name, const json_t *entry, const struct group_kind *kind,
		       json_t *list)
{
	json_array_append_new(list, json_pack("{s:s, s:s, s:o}", "name", name, "type", kind->list, "uids",
					      present_ids(e, entry, kind)));
}

void rules_list_groups(const json_t *config, const struct vm_registry *registry, json_t *list)
{
	const struct editor e = { .config = (json_t *)config, .registry = registry };
	char own[PATH_MAX];
	const char *name;
	json_t *entry;

	EACH_KIND(kind)
	{
		json_object_foreach(json_object_get(config, GROUPS), name, entry)
			if (js_is(entry, "type", kind->list))
				list_group(&e, name, entry, kind, list);
		json_object_foreach(json_object_get(config, "rules"), name, entry)
			if (is_about_hosts(entry) && !stored_group(entry, kind))
				list_group(&e, group_of(name, entry, kind, own), entry, kind, list);
	}
}

/* ---- rules ---- */

/* @args are those of "drs.rule.add".  @groups has the names of the stored groups, and @key may be 0. */
static int store_rule(struct editor *e, json_t *args, json_t *groups, uint64_t key)
{
	struct vm_call step = { .env = e->c->env, .args = args, .result = e->c->result, .err = e->c->err };
	const char *name = js_string(args, "name");
	json_auto_t *rule = NULL;
	int r = vm_args_check(vm_op_named("drs.rule.add"), args, step.err);

	if (!r)
		r = rules_add(&step, e->config);
	if (r) {
		err_wrap(step.err, "rule \"%s\"", name ?: "");
		return r;
	}
	rule = json_incref(rule_named(e->config, name));
	json_object_update(json_object_get(rule, VM_MEMBERS), groups);
	if (!key)
		return 0;
	json_object_del(json_object_get(e->config, "rules"), name);
	rules_assign_key(e->config, name, rule, key);
	json_object_set(json_object_get(e->config, "rules"), name, rule);
	return 0;
}

/* @former may be the key in the configuration, which this frees. */
static int replace_rule(struct editor *e, const char *former, json_t *args, json_t *groups)
{
	const uint64_t key = rules_key_of(former, rule_named(e->config, former));

	json_object_del(json_object_get(e->config, "rules"), former);
	return store_rule(e, args, groups, key);
}

static json_t *arguments_of(const char *name, const json_t *rule)
{
	return json_pack("{s:s*, s:s*, s:b}", "name", name, "type", js_string(rule, "type"), "soft",
			 js_flag(rule, "soft"));
}

static int set_members(struct editor *e, const char *name, const struct group_kind *changed, json_t *ids)
{
	const json_t *rule = rule_named(e->config, name);
	json_auto_t *args = arguments_of(name, rule), *groups = json_object();

	if (has_members(e, rule, changed, ids))
		return 0;
	EACH_KIND(kind)
	{
		json_object_set_new(args, kind->list, kind == changed ? json_incref(ids) : present_ids(e, rule, kind));
		json_object_set_new(groups, kind->member, json_string(stored_group(rule, kind)));
	}
	return replace_rule(e, name, args, groups);
}

/* Adds the members of the groups that @change names to @args.  @former is the rule's name, or NULL if it is new. */
static int resolve_groups(struct editor *e, const json_t *change, const char *former, json_t *args, json_t *groups)
{
	const json_t *old = rule_named(e->config, former);
	char own[PATH_MAX];

	EACH_KIND(kind)
	{
		const char *name = js_string(change, kind->member) ?: "";
		const json_t *group = group_named(e->config, name);

		if (js_is(group, "type", kind->list))
			js_str(groups, kind->member, name);
		else if (is_about_hosts(old) && str_equal(name, group_of(former, old, kind, own)))
			group = old;
		else
			return err_set(e->c->err, ERR_INVALID,
				       "there is no group of %s \"%s\" that this rule can use; create one", kind->list,
				       name);
		json_object_set_new(args, kind->list, present_ids(e, group, kind));
	}
	return 0;
}

static bool is_unchanged(const struct editor *e, const char *name, const json_t *args, const json_t *groups)
{
	const json_t *rule = rule_named(e->config, name);
	bool same = js_is(args, "name", name) && js_is(args, "type", js_string(rule, "type")) &&
		    js_flag(args, "soft") == js_flag(rule, "soft");

	EACH_KIND(kind)
	same = same && has_members(e, rule, kind, json_object_get(args, kind->list)) &&
	       str_equal(js_string(groups, kind->member) ?: "", stored_group(rule, kind) ?: "");
	return same;
}

static int change_rule(struct editor *e, const json_t *change)
{
	const bool adds = js_is(change, "operation", "add");
	const char *former = adds ? NULL : rules_find_key(e->config, js_number(change, "key"));
	json_auto_t *args = arguments_of(js_string(change, "name"), change), *groups = json_object();
	int r = 0;

	if (!adds && !former)
		return err_set(e->c->err, ERR_INVALID, "no rule has the key %llu; read the rules again",
			       (unsigned long long)js_number(change, "key"));
	if (js_is(change, "operation", "remove")) {
		json_object_del(json_object_get(e->config, "rules"), former);
		return 0;
	}
	if (!adds && !json_object_get(change, "soft"))
		js_bool(args, "soft", js_flag(rule_named(e->config, former), "soft"));
	if (is_about_hosts(change))
		r = resolve_groups(e, change, former, args, groups);
	else
		json_object_set(args, "vms", json_object_get(change, "vms"));
	if (r)
		return r;
	if (adds)
		return store_rule(e, args, groups, 0);
	return is_unchanged(e, former, args, groups) ? 0 : replace_rule(e, former, args, groups);
}

/* ---- groups ---- */

/* Returns the names of the rules that have the group, also as their own. */
static json_t *users_of(const json_t *config, const char *group, const struct group_kind *kind)
{
	json_t *users = json_array(), *rule;
	char own[PATH_MAX];
	const char *name;

	json_object_foreach(json_object_get(config, "rules"), name, rule)
		if (is_about_hosts(rule) && str_equal(group, group_of(name, rule, kind, own)))
			json_array_append_new(users, json_string(name));
	return users;
}

static int remove_group(struct editor *e, const char *name)
{
	EACH_KIND(kind)
	{
		json_auto_t *users = users_of(e->config, name, kind);

		if (json_array_size(users))
			return err_set(e->c->err, ERR_REFUSED,
				       "rule \"%s\" uses the group \"%s\"; remove the rule first",
				       json_string_value(json_array_get(users, 0)), name);
	}
	if (json_object_del(json_object_get(e->config, GROUPS), name))
		return err_set(e->c->err, ERR_INVALID, "there is no group \"%s\"; read the groups again", name);
	return 0;
}

static int store_group(struct editor *e, const char *name, const struct group_kind *kind, const json_t *ids)
{
	json_auto_t *vms = NULL, *hosts = NULL;
	const int r = kind == &kinds[OF_VMS] ? vm_members_parse(e->registry, ids, &vms, e->c->err)
					     : vm_members_parse_hosts(e->config, ids, &hosts, e->c->err);

	if (r)
		return r;
	json_object_set_new(json_object_get(e->config, GROUPS) ?: js_obj(e->config, GROUPS), name,
			    json_pack("{s:s, s:o}", "type", kind->list, VM_MEMBERS,
				      vm_members_encode((struct vm_members){ .vms = vms, .hosts = hosts })));
	return 0;
}

static int add_group(struct editor *e, const char *name, const struct group_kind *kind, const json_t *ids)
{
	if (!*name || str_ends_nocase(name, kinds[OF_VMS].suffix) || str_ends_nocase(name, kinds[OF_HOSTS].suffix))
		return err_set(e->c->err, ERR_INVALID, "a group needs a name that does not end with (VMs) or (hosts)");
	if (group_named(e->config, name))
		return err_set(e->c->err, ERR_INVALID, "group \"%s\" exists; edit it, or choose another name", name);
	return store_group(e, name, kind, ids);
}

static int edit_group(struct editor *e, const char *name, const struct group_kind *kind, json_t *ids)
{
	const json_t *group = group_named(e->config, name);
	json_auto_t *users = users_of(e->config, name, kind);
	int r = 0;

	if (!js_is(group, "type", kind->list) && !json_array_size(users))
		return err_set(e->c->err, ERR_INVALID, "there is no group of %s \"%s\"; add it", kind->list, name);
	if (group && !has_members(e, group, kind, ids))
		r = store_group(e, name, kind, ids);
	for (size_t i = 0; !r && i < json_array_size(users); i++)
		r = set_members(e, json_string_value(json_array_get(users, i)), kind, ids);
	return r;
}

static int change_group(struct editor *e, const json_t *change)
{
	const char *name = js_string(change, "name") ?: "";
	json_t *ids = json_object_get(change, "uids");

	if (js_is(change, "operation", "remove"))
		return remove_group(e, name);
	for (size_t i = 0; i < json_array_size(ids); i++)
		if (!json_is_string(json_array_get(ids, i)))
			return err_set(e->c->err, ERR_INVALID, "the members of group \"%s\" must be IDs", name);
	EACH_KIND(kind)
	if (js_is(change, "type", kind->list))
		return js_is(change, "operation", "add") ? add_group(e, name, kind, ids)
							 : edit_group(e, name, kind, ids);
	return err_set(e->c->err, ERR_INVALID, "a group's type must be vms or hosts");
}

/* A group exists before a rule takes it, and is removed after its rules. */
static const struct stage {
	const char *list;
	bool removals;
	int (*apply)(struct editor *e, const json_t *change);
} stages[] = {
	{ "rules", true, change_rule },
	{ "groups", false, change_group },
	{ "rules", false, change_rule },
	{ "groups", true, change_group },
};

static int run_stage(struct editor *e, const struct stage *stage)
{
	json_t *change;
	size_t i;

	json_array_foreach(json_object_get(e->c->args, stage->list), i, change) {
		const bool removes = js_is(change, "operation", "remove");
		int r;

		if (!removes && !js_is(change, "operation", "add") && !js_is(change, "operation", "edit"))
			return err_set(e->c->err, ERR_INVALID, "the operation of a change must be add, edit or remove");
		r = removes == stage->removals ? stage->apply(e, change) : 0;
		if (r)
			return r;
	}
	return 0;
}

int rules_reconfigure(struct vm_call *c, json_t *config)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_decode(config, "");
	struct editor e = { c, config, registry };
	int r = 0;

	for (size_t i = 0; !r && i < ARRAY_LEN(stages); i++)
		r = run_stage(&e, &stages[i]);
	return r;
}

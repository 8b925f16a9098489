/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The rules that HA, DRS and maintenance mode follow. */
#include "cluster/changes.h"

static struct vm_members members_of(const json_t *rule)
{
	return vm_members_view(json_object_get(rule, VM_MEMBERS));
}

static int check_members(struct vm_call *c, const struct vm_registry *registry, const json_t *vms, const json_t *hosts)
{
	for (size_t i = 0; i < json_array_size(vms); i++) {
		const struct vm_member vm = vm_member_view(json_array_get(vms, i));

		if (!vm_registry_by_uid(registry, vm.id)->shared)
			return err_set(c->err, ERR_NOT_FOUND,
				       "the cluster has no VM \"%s\" on a datastore; move it to one with 'hv move'",
				       vm.name);
	}
	if (json_array_size(vms) < json_array_size(json_object_get(c->args, "vms")))
		return err_set(c->err, ERR_INVALID, "the rule names a VM twice");
	if (json_array_size(hosts) < json_array_size(json_object_get(c->args, "hosts")))
		return err_set(c->err, ERR_INVALID, "the rule names a host twice");
	return 0;
}

static bool contradict(const json_t *together, const json_t *apart)
{
	size_t i, common = 0;
	json_t *item;

	json_array_foreach(members_of(together).vms, i, item)
		common += vm_members_have(members_of(apart).vms, vm_member_view(item).id);
	return common > 1 && js_is(together, "type", "affinity") && js_is(apart, "type", "anti-affinity");
}

static int parse_rule(struct vm_call *c, const json_t *config, json_t **rule)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_decode(config, "");
	json_auto_t *vms = NULL, *hosts = NULL;
	int r = vm_members_parse(registry, json_object_get(c->args, "vms"), &vms, c->err);

	if (!r)
		r = vm_members_parse_hosts(config, json_object_get(c->args, "hosts"), &hosts, c->err);
	if (!r)
		r = check_members(c, registry, vms, hosts);
	if (r)
		return r;
	*rule = json_pack("{s:s, s:s, s:b, s:o}", "name", js_string(c->args, "name"), "type",
			  js_string(c->args, "type"), "soft", js_flag(c->args, "soft"), VM_MEMBERS,
			  vm_members_encode((struct vm_members){ .vms = vms, .hosts = hosts }));
	return 0;
}

static int check_type(struct vm_call *c)
{
	const bool on_hosts = js_is(c->args, "type", "run-on") || js_is(c->args, "type", "avoid");
	const size_t vms = json_array_size(json_object_get(c->args, "vms")),
		     hosts = json_array_size(json_object_get(c->args, "hosts"));

	if (js_is(c->args, "name", ""))
		return err_set(c->err, ERR_INVALID, "a rule needs a name");
	if (!on_hosts && !js_is(c->args, "type", "affinity") && !js_is(c->args, "type", "anti-affinity"))
		return err_set(c->err, ERR_INVALID, "a rule's type must be affinity, anti-affinity, run-on or avoid");
	if (on_hosts ? !vms || !hosts : vms < 2 || hosts)
		return err_set(c->err, ERR_INVALID, "a rule of this type needs %s",
			       on_hosts ? "a VM and --hosts" : "at least two VMs, and no hosts");
	return 0;
}

int rules_add(struct vm_call *c, json_t *config)
{
	json_t *rules = json_object_get(config, "rules"), *rule;
	const char *name = js_string(c->args, "name");
	json_auto_t *added = NULL;
	int r = check_type(c);

	if (r)
		return r;
	if (json_object_get(rules, name))
		return err_set(c->err, ERR_EXISTS, "rule \"%s\" exists; remove it first", name);
	r = parse_rule(c, config, &added);
	if (r)
		return r;
	json_object_foreach(rules, name, rule)
		if (contradict(rule, added) || contradict(added, rule))
			return err_set(c->err, ERR_INVALID, "the rule contradicts rule \"%s\"; remove that first",
				       name);
	name = js_string(c->args, "name");
	rules_assign_key(config, name, added, rules_key_of(name, added));
	json_object_set(rules, name, added);
	return 0;
}

static int op_add(struct vm_call *c)
{
	const int r = config_edit(c, true, rules_add);

	if (!r && !js_flag(c->args, "soft"))
		admission_warn(c);
	return r;
}

static int remove_rule(struct vm_call *c, json_t *config)
{
	if (json_object_del(json_object_get(config, "rules"), js_string(c->args, "name")))
		return err_set(c->err, ERR_NOT_FOUND, "there is no rule \"%s\"; see 'hv drs rule list'",
			       js_string(c->args, "name"));
	return 0;
}

static int op_remove(struct vm_call *c)
{
	return config_edit(c, true, remove_rule);
}

void rules_warn_of_absent_hosts(struct vm_call *c)
{
	json_auto_t *config = config_current();
	json_t *rule, *item;
	const char *name;
	size_t i;

	json_object_foreach(json_object_get(config, "rules"), name, rule)
		json_array_foreach(members_of(rule).hosts, i, item) {
			const struct vm_member host = vm_member_view(item);

			if (!vm_host_by_uid(config, host.id).name)
				vm_warn(c, "rule \"%s\" names the former host %s; let it join, or replace the rule",
					name, host.name);
		}
}

static int find_rules(struct vm_call *c, const struct vm_thing *thing, struct vm_users *users)
{
	json_auto_t *config = thing->kind == VM_THING_HOST ? config_current() : NULL;
	const char *name;
	json_t *rule;

	(void)c;
	json_object_foreach(json_object_get(config, "rules"), name, rule)
		if (vm_members_have(members_of(rule).hosts, thing->id))
			vm_users_add(users,
				     &(struct vm_user){ .noun = "DRS rule",
							.name = name,
							.remedy = "remove the rules with 'hv drs rule remove'" });
	return 0;
}
VM_REGISTER_USERS(find_rules)

static void describe_hosts(const json_t *config, const json_t *list, json_t *row)
{
	json_t *names = js_arr(row, "hosts"), *uids = js_arr(row, "host_uids");

	for (size_t i = 0; i < json_array_size(list); i++) {
		const struct vm_host host = vm_host_by_uid(config, vm_member_view(json_array_get(list, i)).id);

		if (!host.name)
			continue;
		json_array_append_new(names, json_string(host.name));
		json_array_append_new(uids, json_string(host.uid));
	}
}

static int op_list(struct vm_call *c)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	json_t *list = js_arr(c->result, "rules"), *rule;
	json_auto_t *member = NULL;
	const int r = member_require(false, &member, c->err);
	const char *name;

	json_object_foreach(config_part(member, "rules"), name, rule) {
		const struct vm_members members = members_of(rule);
		json_t *row = js_add(list);

		js_str(row, "name", name);
		js_str(row, "type", js_string(rule, "type") ?: "");
		js_bool(row, "soft", js_flag(rule, "soft"));
		json_object_set_new(row, "vms", vm_members_names(registry, members.vms));
		json_object_set_new(row, "vm_uids", vm_members_ids(registry, members.vms));
		if (!json_array_size(json_object_get(row, "vms")))
			vm_warn(c, "no VM of rule \"%s\" is registered; remove the rule unless one will return", name);
		describe_hosts(json_object_get(member, "config"), members.hosts, row);
		js_u64(row, "key", rules_key_of(name, rule));
		rules_describe_groups(name, rule, row);
	}
	rules_list_groups(json_object_get(member, "config"), registry, js_arr(c->result, "groups"));
	rules_warn_of_absent_hosts(c);
	return r;
}

static const struct vm_op operations[] = {
	{ .name = "drs.rule.add",
	  .summary = "add an affinity, anti-affinity, run-on or avoid rule",
	  .args = VM_ARGS({ "name", VM_ARG_TEXT, VM_ARG_MAIN, "NAME", NULL },
			  { "type", VM_ARG_TEXT, VM_ARG_MAIN, "TYPE", NULL },
			  { "vms", VM_ARG_NAMES, VM_ARG_MAIN, "VM...", NULL },
			  { "hosts", VM_ARG_NAMES, 0, "HOST,...", "the hosts of a run-on or avoid rule" },
			  { "soft", VM_ARG_FLAG, 0, NULL, "break the rule if a VM has no other host" }),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_add },
	{ .name = "drs.rule.remove",
	  .summary = "remove a DRS rule",
	  .args = VM_ARGS({ "name", VM_ARG_TEXT, VM_ARG_MAIN, "NAME", NULL }),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_remove },
	{ .name = "drs.rule.list",
	  .summary = "list the DRS rules",
	  .flags = VM_OP_API,
	  .output = "rules: NAME=name TYPE=type SOFT=soft VMS=vms HOSTS=hosts",
	  .run = op_list },
};
VM_REGISTER(operations)

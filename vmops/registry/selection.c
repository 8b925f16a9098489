/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "vmops/registry/labels.h"
#include "vmops/registry/private.h"

static bool has_any_tag(const json_t *tags, const struct vm_registration *vm)
{
	for (size_t i = 0; i < json_array_size(tags); i++)
		if (string_index(vm->place.tags, json_string_value(json_array_get(tags, i))) >= 0)
			return true;
	return false;
}

/* A second copy has the name of its VM in its own, so a pattern does not select it. */
bool vm_selection_has(const struct vm_registry *registry, const struct vm_selection *selection,
		      const struct vm_registration *vm)
{
	const struct vm_members members = vm_members_view(selection->members);

	if (vm_members_name(registry, members.exclude, vm) || vm_members_match(members.exclude, vm->name))
		return false;
	if (vm_members_name(registry, members.vms, vm))
		return true;
	if (vm->copy_of)
		return false;
	return selection->all || vm_members_match(members.vms, vm->name) || has_any_tag(selection->tags, vm) ||
	       vm_tree_contains(&vm_folder_tree, selection->folders, vm) ||
	       vm_tree_contains(&vm_pool_tree, selection->pools, vm);
}

bool vm_members_select_all(const json_t *list)
{
	for (size_t i = 0; i < json_array_size(list); i++)
		if (str_equal(vm_member_view(json_array_get(list, i)).pattern, VM_SELECT_ALL))
			return true;
	return false;
}

/* A VM that the list has lost can stay in it, but no other unknown name is accepted. */
static int parse_known(struct vm_call *c, const struct vm_registry *registry, const json_t *given, const json_t *before,
		       json_t **list)
{
	json_auto_t *missing = NULL, *lost = vm_members_missing(registry, before);
	const struct vm_registration *vm;
	int r = vm_members_parse_selection(registry, given, before, list, c->err);

	missing = vm_members_missing(registry, *list);
	for (size_t i = 0; !r && i < json_array_size(missing); i++) {
		const char *name = json_string_value(json_array_get(missing, i));

		if (string_index(lost, name) < 0)
			r = vm_members_require(registry, name, &vm, c->err);
	}
	return r;
}

int vm_selection_parse(struct vm_call *c, struct vm_members before, json_t **members)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	const json_t *given = json_object_get(c->args, "vms"), *excluded = json_object_get(c->args, "exclude");
	json_auto_t *vms = NULL, *exclude = NULL;
	int r = 0;

	if (js_flag(c->args, "all") && given)
		return err_set(c->err, ERR_INVALID, "give either --all or --vms");
	if (js_flag(c->args, "all"))
		vms = json_pack("[o]", vm_member_encode((struct vm_member){ .pattern = VM_SELECT_ALL }));
	else if (given)
		r = parse_known(c, registry, given, before.vms, &vms);
	else
		vms = json_incref(before.vms) ?: json_array();
	if (!r && excluded && before.by_name)
		r = vm_members_parse_selection(registry, excluded, before.exclude, &exclude, c->err);
	else if (!r && excluded)
		r = parse_known(c, registry, excluded, before.exclude, &exclude);
	if (r)
		return r;
	*members = vm_members_encode((struct vm_members){
		.vms = vms, .exclude = exclude ?: before.exclude, .hosts = before.hosts, .by_name = before.by_name });
	return 0;
}

int vm_selection_check(struct vm_call *c, json_t *entry)
{
	json_auto_t *owner = vm_settings_owner(c->env, VM_SCOPE_SITE);
	const int r = vm_trees_check_selection(owner, entry, c->err);

	return r ? r : vm_label_check_selection(owner, entry, c->err);
}

static void warn_of_unmatched(struct vm_call *c, const json_t *list)
{
	VM_REGISTRY_AUTO struct vm_registry *vms = vm_registry_get(c->env);
	json_t *item;
	size_t i;

	json_array_foreach(list, i, item) {
		const struct vm_member member = vm_member_view(item);
		json_auto_t *one = json_pack("[O]", item);
		bool found = false;

		if (member.id || vm_members_select_all(one))
			continue;
		VM_REGISTRY_FOREACH(vms, vm)
			found |= vm_members_name(vms, one, vm) || vm_members_match(one, vm->name);
		if (!found)
			vm_warn(c, "\"%s\" matches no VM at present; check its spelling and case",
				member.pattern ?: member.name);
	}
}

void vm_selection_warn(struct vm_call *c, const json_t *members)
{
	if (json_object_get(c->args, "vms"))
		warn_of_unmatched(c, vm_members_view(members).vms);
	if (json_object_get(c->args, "exclude"))
		warn_of_unmatched(c, vm_members_view(members).exclude);
}

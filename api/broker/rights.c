/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The rights that follow from an account's own role on the VMs in its "vm_uids", and from its "grants". */
#include "api/broker/rights.h"

static unsigned rights_of_role(const char *role)
{
	static const struct {
		const char *name;
		unsigned rights;
	} roles[] = {
		{ "read-only", RIGHT_READ },
		{ "power", RIGHT_POWER },
		{ "operator", RIGHT_READ | RIGHT_POWER | RIGHT_OPERATE },
		{ "owner", RIGHT_READ | RIGHT_POWER | RIGHT_OPERATE | RIGHT_CLONE | RIGHT_OWN },
	};

	for (size_t i = 0; i < ARRAY_LEN(roles); i++)
		if (str_equal(role, roles[i].name))
			return roles[i].rights;
	return 0;
}

unsigned rights_anywhere(const json_t *identity)
{
	unsigned rights = rights_of_role(js_string(identity, "own_role"));
	json_t *grant;
	size_t i;

	json_array_foreach(json_object_get(identity, "grants"), i, grant)
		rights |= rights_of_role(js_string(grant, "role"));
	return rights;
}

unsigned rights_on_node(const json_t *identity, const struct vm_tree *tree, const char *path)
{
	unsigned rights = 0;
	json_t *grant;
	size_t i;

	json_array_foreach(json_object_get(identity, "grants"), i, grant)
		if (vm_tree_is_within(path, js_string(grant, tree->section->noun)))
			rights |= rights_of_role(js_string(grant, "role"));
	return rights;
}

/* The templates of a pool are also those of the pools below it. */
static bool is_template_for(const json_t *identity, const struct vm_registry *registry, const char *uid)
{
	json_t *pool, *grant;
	const char *path;
	size_t i;

	if (!js_flag(identity, "owner"))
		return false;
	json_object_foreach(vm_tree_nodes(&vm_pool_tree, registry->owner), path, pool) {
		if (string_index(json_object_get(json_object_get(pool, "quota"), "templates"), uid) < 0)
			continue;
		json_array_foreach(json_object_get(identity, "grants"), i, grant) {
			const char *own = js_is(grant, "role", "owner") ? js_string(grant, "pool") : NULL;

			if (vm_tree_is_within(own, path) || vm_tree_is_within(path, own))
				return true;
		}
	}
	return false;
}

unsigned rights_on_vm(const json_t *identity, const struct vm_registry *registry, const struct vm_registration *vm)
{
	unsigned rights = 0;

	if (!vm || !vm->uid)
		return 0;
	if (string_index(json_object_get(identity, "vm_uids"), vm->uid) >= 0)
		rights = rights_of_role(js_string(identity, "own_role"));
	for (size_t i = 0; i < VM_TREES; i++)
		rights |= rights_on_node(identity, vm_trees[i], vm_tree_path_of(vm_trees[i], &vm->place));
	if (!(rights & RIGHT_CLONE) && is_template_for(identity, registry, vm->uid))
		rights |= RIGHT_CLONE;
	return rights;
}

unsigned rights_on_uid(const json_t *identity, const struct vm_registry *registry, const char *uid)
{
	const struct vm_registration removed = vm_registry_removed(registry, uid);

	return rights_on_vm(identity, registry, vm_registry_by_uid(registry, uid) ?: &removed);
}

/* The operation gets the ID that was checked, because the name could pass to another VM before it begins. */
int rights_admit_vm(struct channel *c, const struct vm_registry *registry, json_t *name, unsigned needed)
{
	const struct vm_registration *vm = vm_registry_find(registry, json_string_value(name));
	const unsigned rights = rights_on_vm(c->identity, registry, vm);

	if (!rights)
		return err_set(&c->err, ERR_NOT_PERMITTED,
			       "your account has no access to this VM; ask an administrator");
	if (!(rights & needed))
		return err_set(&c->err, ERR_NOT_PERMITTED,
			       "your role on the VM %s does not allow this; ask an administrator", vm->name);
	return json_string_set(name, vm->uid) ? err_set(&c->err, ERR_NOMEM, "the VM's ID") : 0;
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Settings that all hosts of a cluster share.  A single host has them in host.json. */
#include <fnmatch.h>
#include <string.h>

#include "vmops/private.h"

#define MAX_NAME 64u

struct local_edit {
	struct vm_call call; /* first */
	struct vm_call *c;
	const char *section;
	vm_section_editor *edit;
};

int string_index(const json_t *array, const char *text)
{
	for (size_t i = 0; text && i < json_array_size(array); i++)
		if (strcmp(json_string_value(json_array_get(array, i)) ?: "", text) == 0)
			return (int)i;
	return -1;
}

json_t *vm_shared_read(const struct vm_env *env, const char *section)
{
	json_auto_t *shared = env->cluster ? env->cluster->shared_read() : NULL;

	if (!shared)
		shared = host_state_member(env, "shared");
	return json_incref(json_object_get(shared, section)) ?: json_object();
}

json_t *vm_shared_section(json_t *owner, const char *section)
{
	json_t *shared = json_object_get(owner, "shared") ?: js_obj(owner, "shared");

	return json_object_get(shared, section) ?: js_obj(shared, section);
}

static int edit_here(struct vm_call *call, json_t *state)
{
	const struct local_edit *e = (struct local_edit *)call;

	return e->edit(e->c, vm_shared_section(state, e->section));
}

int vm_shared_edit(struct vm_call *c, const char *section, vm_section_editor *edit)
{
	struct local_edit e = { *c, c, section, edit };
	const int r = c->env->cluster ? c->env->cluster->shared_edit(c, section, edit) : 1;

	return r == 1 ? host_state_edit(&e.call, edit_here) : r;
}

static void replace_name(json_t *names, const char *old, const char *name)
{
	const int at = string_index(names, old);

	if (at >= 0 && name)
		json_array_set_new(names, (size_t)at, json_string(name));
	else if (at >= 0)
		json_array_remove(names, (size_t)at);
}

/* Access ends with the VM.  A backup job keeps the name, so that it reports the missing VM, or excludes its successor.
 */
void vm_shared_follow_vm(json_t *owner, const char *old, const char *name)
{
	const char *section_name, *key;
	json_t *section, *entry;

	json_object_foreach(json_object_get(owner, "shared"), section_name, section) {
		json_object_foreach(section, key, entry) {
			json_t *uids = json_object_get(entry, "vm_uids");

			if (name)
				json_object_set(uids, name, json_object_get(uids, old));
			json_object_del(uids, old);
			if (name || js_string(entry, "role"))
				replace_name(json_object_get(entry, "vms"), old, name);
			if (name)
				replace_name(json_object_get(entry, "exclude"), old, name);
		}
	}
}

int vm_shared_check_name(struct vm_call *c, const char *noun)
{
	const char *name = js_string(c->args, "name");

	if (strlen(name) > MAX_NAME || fnmatch("[a-zA-Z0-9]*([a-zA-Z0-9._@-])", name, FNM_EXTMATCH))
		return err_set(c->err, ERR_INVALID,
			       "\"%s\" is not a valid name for a %s; use up to %u letters, digits, dots, hyphens, "
			       "underscores and @ signs",
			       name, noun, MAX_NAME);
	return 0;
}

int vm_shared_remove(struct vm_call *c, json_t *section)
{
	if (json_object_del(section, js_string(c->args, "name")))
		return err_set(c->err, ERR_NOT_FOUND, "cannot remove \"%s\": it does not exist; check the name",
			       js_string(c->args, "name"));
	return 0;
}

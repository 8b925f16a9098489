/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What can change each property, so that a filter reads it again only then. */
#include <fnmatch.h>

#include "api/vim/collector/collector.h"

#define VM_FIGURES "@(summary|summary.quickStats*|summary.storage*|storage*|layoutEx*|guestHeartbeatStatus)"
#define INVENTORY (FROM_MEMBERS | FROM_SETTINGS)

/* The first match counts.  Anything else is a state of the host that only a new sample shows. */
static const struct rule {
	const char *types, *paths; /* patterns */
	unsigned sources;
} rules[] = {
	{ "@(Task*|Event*)", "*", FROM_ACTIVITY | FROM_SESSION },
	{ "@(HttpNfcLease|Property*)", "*", FROM_SESSION },
	{ "ListView", "*", FROM_SESSION | INVENTORY },
	{ "ContainerView", "*", FROM_SESSION | INVENTORY | FROM_ACTIVITY | FROM_ANY_VM },
	{ "@(Folder|Datacenter)", "*", INVENTORY | FROM_ACTIVITY },
	{ "ResourcePool", "@(config?(.*)|childConfiguration)", FROM_MEMBERS },
	{ "*", "vm", INVENTORY | FROM_ANY_VM },
	{ "*", "?(name|parent|owner|host|resourcePool|datastore|network)", INVENTORY | FROM_ACTIVITY },
};

static bool matches(const char *pattern, const char *text)
{
	return fnmatch(pattern, text, FNM_EXTMATCH) == 0;
}

static unsigned sources_of_vm(const json_t *vm, const char *path)
{
	const bool at_rest = vm_state_of(vm) == VM_STATE_OFF || vm_state_of(vm) == VM_STATE_SUSPENDED;
	const bool supervised = js_number(vm, "started");
	unsigned sources = FROM_OWN_VM | FROM_SETTINGS;

	if (!at_rest && (!supervised || matches(VM_FIGURES, path)))
		sources |= FROM_SAMPLE;
	return sources;
}

static bool lists_all_vms(const struct object *o)
{
	if (strcmp(o->type->name, "ContainerView") != 0)
		return strcmp(o->id, ID_VM_FOLDER) == 0;
	return json_array_size(vim_arg_list(o->data, "type")) == 1 && vim_arg_is(o->data, "type", "VirtualMachine") &&
	       !js_is(vim_arg(o->data, "container"), "#kind", "HostSystem");
}

unsigned vim_sources_of(const struct object *o, const char *path)
{
	if (vim_has_word("recentTask permission availableField", path))
		return FROM_ACTIVITY;
	if (vim_has_word("VirtualMachine VirtualMachineSnapshot", o->type->name))
		return sources_of_vm(json_object_get(o->data, "#vm") ?: o->data, path);
	if (lists_all_vms(o))
		return FROM_MEMBERS | FROM_SESSION;
	for (const struct rule *r = rules; r < rules + ARRAY_LEN(rules); r++)
		if (matches(r->types, o->type->name) && matches(r->paths, path))
			return r->sources;
	return INVENTORY | FROM_ACTIVITY | FROM_SAMPLE;
}

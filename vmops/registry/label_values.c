/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Gives VMs their tags and values.  A list that has become empty stays in the place: a VM that returns to a cluster
 * without one gets its former list back.
 */
#include <ctype.h>
#include <string.h>

#include "vmops/registry/batch.h"

#define MAX_VALUE 1024u
#define MAX_PLACES_MIB 1u /* hosts send each other the configuration in one request */

struct assignment {
	const struct vm_section *kind;
	const char *given;
	const json_t *vms;
	bool present;
	const char *value; /* of an attribute */
};

static int check_types(const struct vm_section *kind, const struct vm_label *label, const struct vm_registration *vm,
		       struct err *err)
{
	if (!json_array_size(label->types) || string_index(label->types, "VirtualMachine") >= 0)
		return 0;
	return err_set(err, ERR_INVALID, "the %s \"%s\" needs the type VirtualMachine to apply to %s", kind->noun,
		       label->name, vm->name);
}

int vm_label_check_category(const struct vm_label *category, const struct vm_registration *vm, struct err *err)
{
	const char *found = NULL;

	for (size_t i = 0; i < json_array_size(vm->place.tags); i++) {
		const char *tag = json_string_value(json_array_get(vm->place.tags, i));

		if (!vm_label_covers(&vm_category_section, category->name, tag))
			continue;
		if (found && str_equal(category->cardinality, "single"))
			return err_set(err, ERR_INVALID,
				       "%s cannot have both %s and %s if their category's cardinality is single; "
				       "detach one first",
				       vm->name, found, tag);
		found = tag;
	}
	return found ? check_types(&vm_category_section, category, vm, err) : 0;
}

static int assign_tag(struct vm_registry *registry, struct vm_registration vm, const char *tag, bool present,
		      struct err *err)
{
	const struct vm_label category = vm_label_category_of(registry->owner, tag);
	json_auto_t *tags = json_copy(vm.place.tags) ?: json_array();
	const int at = string_index(tags, tag);

	if (present == (at >= 0))
		return 0;
	if (present)
		vm_label_insert(tags, tag);
	else
		json_array_remove(tags, (size_t)at);
	vm.place.tags = tags;
	vm_registry_store(registry, &vm);
	return present ? vm_label_check_category(&category, &vm, err) : 0;
}

static int assign_value(struct vm_registry *registry, struct vm_registration vm, const struct vm_label *attribute,
			const char *value, struct err *err)
{
	json_auto_t *values = json_copy(vm.place.attributes) ?: json_object();

	if (strcmp(js_string(values, attribute->name) ?: "", value) == 0)
		return 0;
	if (*value)
		js_str(values, attribute->name, value);
	else
		json_object_del(values, attribute->name);
	vm.place.attributes = values;
	vm_registry_store(registry, &vm);
	return *value ? check_types(&vm_attribute_section, attribute, &vm, err) : 0;
}

int vm_label_check_size(const json_t *owner, struct err *err)
{
	if (json_dumpb(vm_label_entries(owner, &vm_place_section), NULL, 0, JSON_COMPACT) <= MAX_PLACES_MIB * MIB)
		return 0;
	return err_set(err, ERR_RANGE, "the tags and attributes of all VMs can take %u MiB; remove some",
		       MAX_PLACES_MIB);
}

static int assign(struct vm_call *c, struct vm_registry *registry, void *ctx)
{
	const struct assignment *a = ctx;
	struct vm_label label;
	int r = vm_label_find(registry->owner, a->kind, a->given, &label, c->err);

	if (!json_array_size(a->vms))
		return err_set(c->err, ERR_INVALID, "name at least one VM");
	for (size_t i = 0; !r && i < json_array_size(a->vms); i++) {
		const struct vm_registration *vm;

		r = vm_registry_require(registry, json_string_value(json_array_get(a->vms, i)), &vm, c->err);
		if (r)
			return r;
		if (a->value)
			r = assign_value(registry, *vm, &label, a->value, c->err);
		else
			r = assign_tag(registry, *vm, label.name, a->present, c->err);
	}
	return r || !a->present ? r : vm_label_check_size(registry->owner, c->err);
}

int vm_label_attach(struct vm_call *c, const char *tag, const json_t *vms, bool attached)
{
	return vm_registry_edit(c, assign, &(struct assignment){ &vm_tag_section, tag, vms, attached, NULL });
}

/* XML has no other control characters. */
static bool is_valid_value(const char *value)
{
	json_auto_t *utf8 = json_string(value);

	for (const char *p = value; *p; p++)
		if (iscntrl((unsigned char)*p) && !strchr("\t\r\n", *p))
			return false;
	return utf8 && strlen(value) <= MAX_VALUE;
}

static int check_value(const char *value, struct err *err)
{
	if (is_valid_value(value))
		return 0;
	return err_set(err, ERR_INVALID, "the attribute's value is not valid; use up to %u bytes of text", MAX_VALUE);
}

static int require(const json_t *owner, const struct vm_section *kind, const char *name, struct vm_label *label,
		   struct err *err)
{
	*label = vm_label_view(owner, kind, name);
	if (label->id)
		return 0;
	return err_set(err, ERR_NOT_FOUND, "there is no %s \"%.200s\"; see 'hv %s'", kind->noun, name, kind->listing);
}

int vm_label_check_place(const json_t *owner, const struct vm_registration *vm, struct err *err)
{
	struct vm_label label;
	const char *name;
	json_t *item;
	int r = 0;

	for (size_t i = 0; !r && i < json_array_size(vm->place.tags); i++) {
		const char *tag = json_string_value(json_array_get(vm->place.tags, i)) ?: "";
		const struct vm_label category = vm_label_category_of(owner, tag);

		r = require(owner, &vm_tag_section, tag, &label, err);
		if (!r)
			r = vm_label_check_category(&category, vm, err);
	}
	json_object_foreach(vm->place.attributes, name, item) {
		if (!r)
			r = require(owner, &vm_attribute_section, name, &label, err);
		if (!r)
			r = check_types(&vm_attribute_section, &label, vm, err);
		if (!r)
			r = check_value(json_string_value(item) ?: "", err);
	}
	return r;
}

int vm_label_set_value(struct vm_call *c, const char *attribute, const json_t *vms, const char *value)
{
	const int r = check_value(value, c->err);

	if (r)
		return r;
	return vm_registry_edit(c, assign,
				&(struct assignment){ &vm_attribute_section, attribute, vms, *value != '\0', value });
}

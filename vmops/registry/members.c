/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include <fnmatch.h>

#include "vmops/registry/private.h"

static const struct codec_field member_fields[] = {
	CODEC_FIELD(struct vm_member, id, 0),
	CODEC_FIELD(struct vm_member, name, 0),
	CODEC_FIELD(struct vm_member, pattern, 0),
};
static const struct codec member_codec = CODEC(struct vm_member, member_fields);

static const struct codec_field members_fields[] = {
	CODEC_FIELD(struct vm_members, version, 0), CODEC_FIELD(struct vm_members, vms, 0),
	CODEC_FIELD(struct vm_members, exclude, 0), CODEC_FIELD(struct vm_members, hosts, 0),
	CODEC_FIELD(struct vm_members, by_name, 0),
};
static const struct codec members_codec = CODEC(struct vm_members, members_fields);

struct vm_member vm_member_view(const json_t *item)
{
	struct vm_member view;

	codec_view(&member_codec, item, &view);
	return view;
}

struct vm_members vm_members_view(const json_t *members)
{
	struct vm_members view;

	codec_view(&members_codec, members, &view);
	return view;
}

json_t *vm_members_encode(struct vm_members members)
{
	members.version = VM_MEMBERS_VERSION;
	return codec_encode_public(&members_codec, &members);
}

json_t *vm_member_encode(struct vm_member member)
{
	return codec_encode(&member_codec, &member);
}

bool vm_text_is_pattern(const char *text)
{
	return strpbrk(text, "*?") != NULL;
}

/* ---- reading ---- */

bool vm_members_have(const json_t *list, const char *id)
{
	for (size_t i = 0; i < json_array_size(list); i++)
		if (js_is(json_array_get(list, i), "id", id))
			return true;
	return false;
}

/* The VM that an item of a job stands for, or NULL. */
static const struct vm_registration *selected_vm(const struct vm_registry *registry, struct vm_member item)
{
	const struct vm_registration *vm = vm_registry_by_uid(registry, item.id);

	return vm ? vm : vm_registry_by_name(registry, item.name);
}

bool vm_members_name(const struct vm_registry *registry, const json_t *list, const struct vm_registration *vm)
{
	for (size_t i = 0; i < json_array_size(list); i++) {
		const struct vm_member item = vm_member_view(json_array_get(list, i));

		if (str_equal(item.id, vm->uid))
			return true;
		if (str_equal(item.name, vm->name) && !vm_registry_by_uid(registry, item.id))
			return true;
	}
	return false;
}

bool vm_members_match(const json_t *list, const char *name)
{
	for (size_t i = 0; i < json_array_size(list); i++) {
		const struct vm_member item = vm_member_view(json_array_get(list, i));

		if (item.pattern && fnmatch(item.pattern, name, FNM_NOESCAPE) == 0)
			return true;
	}
	return false;
}

json_t *vm_members_ids(const struct vm_registry *registry, const json_t *list)
{
	json_t *ids = json_array();

	for (size_t i = 0; i < json_array_size(list); i++) {
		const struct vm_member item = vm_member_view(json_array_get(list, i));

		if (vm_registry_by_uid(registry, item.id))
			json_array_append_new(ids, json_string(item.id));
	}
	return ids;
}

json_t *vm_members_names(const struct vm_registry *registry, const json_t *list)
{
	json_auto_t *ids = vm_members_ids(registry, list);

	return vm_registry_names(registry, ids);
}

static const char *text_of(const struct vm_registry *registry, struct vm_member item)
{
	const char *name = vm_registry_name_of(registry, item.id) ?: item.name;

	return item.pattern ?: name;
}

json_t *vm_members_texts(const struct vm_registry *registry, const json_t *list)
{
	json_t *texts = json_array();

	for (size_t i = 0; i < json_array_size(list); i++)
		json_array_append_new(texts, json_string(text_of(registry, vm_member_view(json_array_get(list, i)))));
	return texts;
}

json_t *vm_members_missing(const struct vm_registry *registry, const json_t *list)
{
	json_t *names = json_array();

	for (size_t i = 0; i < json_array_size(list); i++) {
		const struct vm_member item = vm_member_view(json_array_get(list, i));

		if (item.name && !selected_vm(registry, item))
			json_array_append_new(names, json_string(item.name));
	}
	return names;
}

/* ---- parsing ---- */

static void add_once(json_t *list, const char *id, const char *name)
{
	if (!vm_members_have(list, id))
		json_array_append_new(list, vm_member_encode((struct vm_member){ .id = id, .name = name }));
}

int vm_members_require(const struct vm_registry *registry, const char *given, const struct vm_registration **vm,
		       struct err *err)
{
	const int r = vm_registry_require(registry, given, vm, err);

	if (!r || !given)
		return r;
	VM_REGISTRY_FOREACH(registry, other)
		if (strncmp(other->name, given, strlen(given)) == 0 && other->name[strlen(given)] == ',')
			return err_set(err, ERR_NOT_FOUND,
				       "no VM is registered as \"%s\"; a comma separates names, "
				       "so give \"%s\" by its ID %s",
				       given, other->name, other->uid);
	return r;
}

int vm_members_parse(const struct vm_registry *registry, const json_t *given, json_t **list, struct err *err)
{
	*list = json_array();
	for (size_t i = 0; i < json_array_size(given); i++) {
		const struct vm_registration *vm;
		const int r = vm_members_require(registry, json_string_value(json_array_get(given, i)), &vm, err);

		if (r)
			return r;
		add_once(*list, vm->uid, vm->name);
	}
	return 0;
}

int vm_members_parse_hosts(const json_t *config, const json_t *given, json_t **list, struct err *err)
{
	*list = json_array();
	for (size_t i = 0; i < json_array_size(given); i++) {
		struct vm_host host;
		const int r = vm_host_require(config, json_string_value(json_array_get(given, i)), &host, err);

		if (r)
			return r;
		add_once(*list, host.uid, host.name);
	}
	return 0;
}

/* Copies the items of @before that are shown as @text, and returns whether there are any. */
static bool keep_shown(const struct vm_registry *registry, const json_t *before, const char *text, json_t *list)
{
	bool found = false;

	for (size_t i = 0; i < json_array_size(before); i++) {
		const json_t *item = json_array_get(before, i);

		if (!str_equal(text_of(registry, vm_member_view(item)), text))
			continue;
		json_array_append_new(list, json_deep_copy(item));
		found = true;
	}
	return found;
}

static int add_selector(const struct vm_registry *registry, const char *text, json_t *list, struct err *err)
{
	const struct vm_registration *vm = vm_registry_find(registry, text);

	if (vm && vm_text_is_pattern(text))
		return err_set(
			err, ERR_INVALID,
			"\"%s\" is both a pattern and the name of a VM; give that VM's ID, %s, or another pattern",
			text, vm->uid);
	if (vm)
		add_once(list, vm->uid, vm->name);
	else if (vm_text_is_pattern(text))
		json_array_append_new(list, vm_member_encode((struct vm_member){ .pattern = text }));
	else
		json_array_append_new(list, vm_member_encode((struct vm_member){ .name = text }));
	return 0;
}

int vm_members_parse_selection(const struct vm_registry *registry, const json_t *given, const json_t *before,
			       json_t **list, struct err *err)
{
	int r = 0;

	*list = json_array();
	for (size_t i = 0; !r && i < json_array_size(given); i++) {
		const char *text = json_string_value(json_array_get(given, i));

		if (string_index(given, text) == (int)i && !keep_shown(registry, before, text, *list))
			r = add_selector(registry, text, *list, err);
	}
	return r;
}

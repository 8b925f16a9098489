/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include <ctype.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>

#include "vmops/registry/labels.h"
#include "vmops/registry/private.h"

#define MAX_NODES 1000u
#define MAX_NAME 80u /* as in vSphere */
#define MAX_DEPTH 8u

static const struct codec_field folder_fields[] = { CODEC_FIELD(struct vm_folder, id, 0) };
static const struct codec folder_codec = CODEC(struct vm_folder, folder_fields);

static bool labels(const struct vm_place *place, const char *folder)
{
	return vm_tree_is_within(place->folder, folder);
}

static const struct vm_section folder_section = {
	.name = "folders",
	.noun = "folder",
	.listing = "folder list",
	.codec = &folder_codec,
	.labels = labels,
};
VM_REGISTER_SECTION(folder_section)

const struct vm_tree vm_folder_tree = { .section = &folder_section, .place_offset = offsetof(struct vm_place, folder) };
const struct vm_tree *const vm_trees[VM_TREES] = { &vm_folder_tree, &vm_pool_tree };

/* ---- paths ---- */

bool vm_tree_is_within(const char *path, const char *node)
{
	return path && node && *node && (strcmp(path, node) == 0 || path_below(path, node));
}

json_t *vm_tree_nodes(const struct vm_tree *tree, const json_t *owner)
{
	return json_object_get(json_object_get(owner, VM_SITE_SECTIONS), tree->section->name);
}

static const char **path_in(const struct vm_tree *tree, struct vm_place *place)
{
	return (const char **)(void *)((char *)place + tree->place_offset);
}

const char *vm_tree_path_of(const struct vm_tree *tree, const struct vm_place *place)
{
	return *path_in(tree, (struct vm_place *)place);
}

static bool is_valid_name(const char *name, size_t len)
{
	for (size_t i = 0; i < len; i++)
		if (iscntrl((unsigned char)name[i]))
			return false;
	return len <= MAX_NAME && strspn(name, ".") < len && name[0] != ' ' && name[len - 1] != ' ';
}

int vm_tree_parse(const struct vm_tree *tree, const char *given, char path[PATH_MAX], struct err *err)
{
	const char *name = given + strspn(given, "/");

	*path = '\0';
	for (unsigned depth = 1; *name; depth++) {
		const size_t len = strcspn(name, "/");

		if (depth > MAX_DEPTH || !is_valid_name(name, len))
			return err_set(err, ERR_INVALID,
				       "\"%.200s\" is not a valid %s; "
				       "use up to %u names of up to %u bytes, such as prod/web",
				       given, tree->section->noun, MAX_DEPTH, MAX_NAME);
		sprintf(path + strlen(path), "%s%.*s", *path ? "/" : "", (int)len, name);
		name += len + strspn(name + len, "/");
	}
	return 0;
}

int vm_tree_require(const struct vm_tree *tree, const json_t *owner, const char *path, struct err *err)
{
	const struct vm_section *section = tree->section;

	if (!*path)
		return err_set(err, ERR_INVALID, "the top level is not a %s; see 'hv %s'", section->noun,
			       section->listing);
	if (!json_object_get(vm_tree_nodes(tree, owner), path))
		return err_set(err, ERR_NOT_FOUND, "there is no %s \"%s\"; see 'hv %s'", section->noun, path,
			       section->listing);
	return 0;
}

int vm_tree_require_subject(struct vm_call *c, const struct vm_tree *tree, const json_t *owner, const char *path)
{
	const json_t *id = json_object_get(c->args, "id");
	const json_t *node = json_object_get(vm_tree_nodes(tree, owner), path);

	if (id && !json_equal(id, json_object_get(node, "id")))
		return err_set(c->err, ERR_STALE, "the %s \"%s\" has been renamed or removed; choose it again",
			       tree->section->noun, path);
	return vm_tree_require(tree, owner, path, c->err);
}

int vm_tree_find(struct vm_call *c, const struct vm_tree *tree, const char *given, char path[PATH_MAX])
{
	json_auto_t *owner = vm_settings_owner(c->env, VM_SCOPE_SITE);
	const int r = vm_tree_parse(tree, given, path, c->err);

	return r || !*path ? r : vm_tree_require(tree, owner, path, c->err);
}

/* ---- the place of a new VM ---- */

int vm_place_find(struct vm_call *c, struct vm_place *place)
{
	for (size_t i = 0; i < VM_TREES; i++) {
		const char *given = js_string(c->args, vm_trees[i]->section->noun);
		char path[PATH_MAX];
		int r;

		if (!given)
			continue;
		r = vm_tree_find(c, vm_trees[i], given, path);
		if (r)
			return r;
		*path_in(vm_trees[i], place) = path;
		codec_keep(&vm_place_codec, place);
	}
	return 0;
}

json_t *vm_place_pass(const struct vm_call *c, json_t *args)
{
	for (size_t i = 0; i < VM_TREES; i++) {
		const char *name = vm_trees[i]->section->noun;

		json_object_set(args, name, json_object_get(c->args, name));
	}
	return args;
}

const char *vm_place_given(const struct vm_call *c)
{
	for (size_t i = 0; i < VM_TREES; i++)
		if (js_string(c->args, vm_trees[i]->section->noun))
			return vm_trees[i]->section->noun;
	return NULL;
}

/* ---- selecting VMs ---- */

static int check_selection(const struct vm_tree *tree, const json_t *owner, json_t *entry, struct err *err)
{
	json_auto_t *paths = json_array();
	char path[PATH_MAX];
	json_t *given;
	size_t i;

	json_array_foreach(json_object_get(entry, tree->section->name), i, given) {
		int r = vm_tree_parse(tree, json_string_value(given) ?: "", path, err);

		if (!r)
			r = vm_tree_require(tree, owner, path, err);
		if (r)
			return r;
		json_array_append_new(paths, json_string(path));
	}
	if (json_array_size(paths))
		json_object_set(entry, tree->section->name, paths);
	return 0;
}

int vm_trees_check_selection(const json_t *owner, json_t *entry, struct err *err)
{
	int r = 0;

	for (size_t i = 0; !r && i < VM_TREES; i++)
		r = check_selection(vm_trees[i], owner, entry, err);
	return r;
}

bool vm_tree_contains(const struct vm_tree *tree, const json_t *paths, const struct vm_registration *vm)
{
	const char *path = vm_tree_path_of(tree, &vm->place);

	for (size_t i = 0; i < json_array_size(paths); i++)
		if (vm_tree_is_within(path, json_string_value(json_array_get(paths, i))))
			return true;
	return false;
}

/* ---- changes ---- */

struct checked_edit {
	const struct vm_tree *tree;
	vm_registry_editor *edit;
	void *ctx;
};

/* The entries of @registry can be outdated after a rename, so the check gets new ones. */
static int edit_and_check(struct vm_call *c, struct vm_registry *registry, void *ctx)
{
	const struct checked_edit *e = ctx;
	json_auto_t *former = e->tree->check ? json_deep_copy(registry->owner) : NULL;
	VM_REGISTRY_AUTO struct vm_registry *before = NULL, *after = NULL;
	const int r = e->edit(c, registry, e->ctx);

	if (r || !e->tree->check)
		return r;
	before = vm_registry_decode(former, registry->host);
	after = vm_registry_decode(registry->owner, registry->host);
	if (!former || !before || !after)
		return err_set(c->err, ERR_NOMEM, "the registry of VMs");
	return e->tree->check(c, before, after);
}

int vm_tree_edit(struct vm_call *c, const struct vm_tree *tree, vm_registry_editor *edit, void *ctx)
{
	return vm_registry_edit(c, edit_and_check, &(struct checked_edit){ tree, edit, ctx });
}

static int check_free(const struct vm_tree *tree, const json_t *nodes, const char *path, struct err *err)
{
	if (!*path || json_object_get(nodes, path))
		return err_set(err, ERR_EXISTS, "the %s \"%s\" already exists; choose another name",
			       tree->section->noun, *path ? path : "/");
	return 0;
}

/* IDs are random, so that those of a recovered site do not collide with the present ones. */
static int create_missing(const struct vm_tree *tree, json_t *nodes, const char *path, struct err *err)
{
	char above[PATH_MAX];

	for (size_t len = strcspn(path, "/");; len += 1 + strcspn(path + len + 1, "/")) {
		uint64_t id;

		if (getentropy(&id, sizeof(id)))
			return err_sys(err, errno, "cannot get random bytes for the %s's ID", tree->section->noun);
		if (!json_object_get(nodes, path_format(above, "%.*s", (int)len, path))) {
			json_t *node = js_obj(nodes, above);

			js_u64(node, "id", id >> 24);
			if (tree->version)
				js_u64(node, "version", tree->version);
		}
		if (!path[len])
			break;
	}
	if (json_object_size(nodes) > MAX_NODES)
		return err_set(err, ERR_RANGE, "there can be %u %s; remove one", MAX_NODES, tree->section->name);
	return 0;
}

int vm_tree_add(const struct vm_tree *tree, struct vm_registry *registry, const char *path, struct err *err)
{
	json_t *nodes = vm_settings_site_section(registry->owner, tree->section->name);
	const int r = check_free(tree, nodes, path, err);

	return r ? r : create_missing(tree, nodes, path, err);
}

struct change {
	const struct vm_tree *tree;
	const char *path, *new_path;
};

/* Returns the new path, or NULL if the rename does not affect @path. */
static json_t *renamed(const struct change *change, const char *path)
{
	if (!vm_tree_is_within(path, change->path))
		return NULL;
	return json_sprintf("%s%s", change->new_path, path + strlen(change->path));
}

static void follow_rename(json_t *owner, const struct change *change)
{
	json_t *places = vm_settings_site_section(owner, vm_place_section.name), *section, *entry, *path;
	const struct vm_section *own = change->tree->section;
	const char *section_name, *key;
	size_t i;

	json_object_foreach(places, key, entry) {
		json_t *place = json_copy(entry); /* the registry's entries still use the old one */

		json_object_set_new(place, own->noun, renamed(change, js_string(entry, own->noun)));
		json_object_iter_set_new(places, json_object_key_to_iter(key), place);
	}
	json_object_foreach(json_object_get(owner, VM_SITE_SECTIONS), section_name, section) {
		json_object_foreach(section, key, entry) {
			json_t *selection = json_object_get(entry, own->name);

			json_array_foreach(selection, i, path)
				json_array_set_new(selection, i, renamed(change, json_string_value(path)));
		}
	}
}

static int rename_node(struct vm_call *c, struct vm_registry *registry, void *ctx)
{
	const struct change *change = ctx;
	const struct vm_tree *tree = change->tree;
	json_t *owner = registry->owner, *nodes = vm_tree_nodes(tree, owner), *entry;
	json_auto_t *before = json_copy(nodes);
	char checked[PATH_MAX];
	const char *path;
	int r = vm_tree_require_subject(c, tree, owner, change->path);

	if (!r)
		r = check_free(tree, nodes, change->new_path, c->err);
	if (r)
		return r;
	if (vm_tree_is_within(change->new_path, change->path))
		return err_set(c->err, ERR_INVALID, "a %s cannot be moved into itself", tree->section->noun);
	json_object_clear(nodes);
	json_object_foreach(before, path, entry) {
		json_auto_t *new_path = renamed(change, path);

		r = vm_tree_parse(tree, json_string_value(new_path) ?: path, checked, c->err);
		if (r)
			return r;
		json_object_set(nodes, checked, entry);
	}
	follow_rename(owner, change);
	return create_missing(tree, nodes, change->new_path, c->err);
}

int vm_tree_rename(struct vm_call *c, const struct vm_tree *tree, const char *path, const char *new_path)
{
	return vm_tree_edit(c, tree, rename_node, &(struct change){ tree, path, new_path });
}

/* Finds a node with the ID of an earlier one. */
static bool find_twin(json_t *nodes, struct change *merge)
{
	json_auto_t *by_id = json_object();
	char id[PATH_MAX];
	json_t *entry;

	json_object_foreach(nodes, merge->path, entry) {
		path_format(id, "%llu", (unsigned long long)js_number(entry, "id"));
		merge->new_path = json_object_iter_key(json_object_iter_at(nodes, js_string(by_id, id)));
		if (merge->new_path && !vm_tree_is_within(merge->new_path, merge->path))
			return true;
		js_str(by_id, id, merge->path);
	}
	return false;
}

bool vm_tree_merge_twin(const struct vm_tree *tree, json_t *owner)
{
	json_t *nodes = vm_tree_nodes(tree, owner), *entry;
	json_auto_t *before = json_copy(nodes);
	struct change merge = { .tree = tree };
	const char *path;

	if (!find_twin(before, &merge))
		return false;
	json_object_clear(nodes);
	json_object_foreach(before, path, entry) {
		json_auto_t *new_path = renamed(&merge, path) ?: json_string(path);

		if (!json_object_get(nodes, json_string_value(new_path)))
			json_object_set(nodes, json_string_value(new_path), entry);
	}
	follow_rename(owner, &merge);
	return true;
}

static int refuse_removal(const struct change *change, const char *noun, const char *name, const char *listing,
			  struct err *err)
{
	return err_set(err, ERR_BUSY,
		       "cannot remove the %s \"%s\": the %s \"%s\" uses it; change or remove that first (see 'hv %s')",
		       change->tree->section->noun, change->path, noun, name, listing);
}

static int check_unused(const struct vm_registry *registry, const struct change *change, struct err *err)
{
	const struct vm_section *own = change->tree->section, *section;
	const json_t *sections = json_object_get(registry->owner, VM_SITE_SECTIONS);
	const char *name;
	json_t *entry;

	VM_REGISTRY_FOREACH(registry, vm)
		if (str_equal(vm_tree_path_of(change->tree, &vm->place), change->path))
			return refuse_removal(change, "VM", vm->name, own->listing, err);
	for (size_t i = 0; (section = vm_section_at(i)) != NULL; i++) {
		json_object_foreach(json_object_get(sections, section->name), name, entry) {
			const bool selects = string_index(json_object_get(entry, own->name), change->path) >= 0;
			const bool is_child = section == own && path_below(name, change->path);

			if (selects || is_child)
				return refuse_removal(change, section->noun,
						      section->title ? section->title(entry) : name,
						      section->listing ?: own->listing, err);
		}
	}
	return 0;
}

/* The places that remain are those of removed VMs. */
static int remove_node(struct vm_call *c, struct vm_registry *registry, void *ctx)
{
	json_t *places = vm_settings_site_section(registry->owner, vm_place_section.name), *entry;
	const struct change *change = ctx;
	const char *member = change->tree->section->noun, *uid;
	int r = vm_tree_require_subject(c, change->tree, registry->owner, change->path);

	if (!r)
		r = check_unused(registry, change, c->err);
	if (r)
		return r;
	json_object_foreach(places, uid, entry)
		if (js_is(entry, member, change->path))
			json_object_del(entry, member);
	json_object_del(vm_tree_nodes(change->tree, registry->owner), change->path);
	return 0;
}

int vm_tree_remove(struct vm_call *c, const struct vm_tree *tree, const char *path)
{
	return vm_tree_edit(c, tree, remove_node, &(struct change){ .tree = tree, .path = path });
}

static void update_member(const char **member, const char *value)
{
	if (value)
		*member = *value ? value : NULL;
}

int vm_place_change(struct vm_registry *registry, const json_t *vms, const struct vm_place *change, struct err *err)
{
	struct vm_host host = { .name = "" };
	json_t *given;
	size_t i;
	int r = 0;

	if (change->home && *change->home)
		r = vm_host_require(registry->owner, change->home, &host, err);
	for (i = 0; !r && i < VM_TREES; i++) {
		const char *path = vm_tree_path_of(vm_trees[i], change);

		if (path && *path)
			r = vm_tree_require(vm_trees[i], registry->owner, path, err);
	}
	if (r)
		return r;
	json_array_foreach(vms, i, given) {
		const struct vm_registration *found;
		struct vm_registration vm;

		r = vm_registry_require(registry, json_string_value(given), &found, err);
		if (r)
			return r;
		vm = *found;
		update_member(&vm.place.folder, change->folder);
		update_member(&vm.place.pool, change->pool);
		update_member(&vm.place.home, change->home ? host.name : NULL);
		update_member(&vm.place.home_uid, change->home ? host.uid : NULL);
		vm_registry_store(registry, &vm);
	}
	return 0;
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include <ctype.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>

#include "vmops/settings/private.h"

#define MAX_FOLDERS 1000u
#define MAX_NAME 80u /* as in vSphere */
#define MAX_DEPTH 8u

static const struct codec_field folder_fields[] = { CODEC_FIELD(struct vm_folder, id, 0) };
static const struct codec folder_codec = CODEC(struct vm_folder, folder_fields);

const struct vm_section vm_folder_section = {
	.name = "folders",
	.noun = "folder",
	.listing = "folder list",
	.codec = &folder_codec,
};
VM_REGISTER_SECTION(vm_folder_section)

static const struct codec_field place_fields[] = {
	CODEC_FIELD(struct vm_place, folder, 0),
	CODEC_FIELD(struct vm_place, home, 0),
};
static const struct codec place_codec = CODEC(struct vm_place, place_fields);

const struct vm_section vm_place_section = {
	.name = "VM places",
	.noun = "place of the VM",
	.listing = "folder list",
	.codec = &place_codec,
};
VM_REGISTER_SECTION(vm_place_section)

/* ---- paths ---- */

static bool is_valid_name(const char *name, size_t len)
{
	for (size_t i = 0; i < len; i++)
		if (iscntrl((unsigned char)name[i]))
			return false;
	return len <= MAX_NAME && strspn(name, ".") < len && name[0] != ' ' && name[len - 1] != ' ';
}

int vm_folder_parse(const char *given, char path[PATH_MAX], struct err *err)
{
	const char *name = given + strspn(given, "/");

	*path = '\0';
	for (unsigned depth = 1; *name; depth++) {
		const size_t len = strcspn(name, "/");

		if (depth > MAX_DEPTH || !is_valid_name(name, len))
			return err_set(err, ERR_INVALID,
				       "\"%.200s\" is not a valid folder; "
				       "use up to %u names of up to %u bytes, such as prod/web",
				       given, MAX_DEPTH, MAX_NAME);
		sprintf(path + strlen(path), "%s%.*s", *path ? "/" : "", (int)len, name);
		name += len + strspn(name + len, "/");
	}
	return 0;
}

static bool is_within(const char *path, const char *folder)
{
	return path && folder && *folder && (strcmp(path, folder) == 0 || path_below(path, folder));
}

static int require_folder(const json_t *owner, const char *path, struct err *err)
{
	const json_t *folders = json_object_get(json_object_get(owner, VM_SITE_SECTIONS), vm_folder_section.name);

	if (!*path)
		return err_set(err, ERR_INVALID, "the top level is not a folder; see 'hv folder list'");
	if (!json_object_get(folders, path))
		return err_set(err, ERR_NOT_FOUND, "there is no folder \"%s\"; see 'hv folder list'", path);
	return 0;
}

int vm_folder_find(struct vm_call *c, const char *given, char path[PATH_MAX])
{
	json_auto_t *owner = vm_settings_owner(c->env, VM_SCOPE_SITE);
	const int r = vm_folder_parse(given, path, c->err);

	return r || !*path ? r : require_folder(owner, path, c->err);
}

/* ---- selecting VMs ---- */

int vm_folders_check_selection(struct vm_call *c, const json_t *owner, json_t *entry)
{
	json_auto_t *paths = json_array();
	char path[PATH_MAX];
	json_t *given;
	size_t i;

	json_array_foreach(json_object_get(entry, "folders"), i, given) {
		int r = vm_folder_parse(json_string_value(given) ?: "", path, c->err);

		if (!r)
			r = require_folder(owner, path, c->err);
		if (r)
			return r;
		json_array_append_new(paths, json_string(path));
	}
	if (!json_array_size(paths))
		return 0;
	json_object_set(entry, "folders", paths);
	return vm_capability_require(c->env, VM_CAP_FOLDERS, "selecting VMs by folder", c->err);
}

json_t *vm_known_vms(const struct vm_env *env)
{
	json_auto_t *reports = env->cluster ? env->cluster->reports() : NULL, *registered = vm_host_vms(env);
	json_t *vms = json_object(), *entry;
	const char *name;

	json_object_foreach(reports, name, entry)
		json_object_update(vms, json_object_get(entry, "own_uids"));
	json_object_foreach(registered, name, entry)
		json_object_set(vms, name, json_object_get(entry, "uid"));
	return vms;
}

json_t *vm_folders_select(const struct vm_env *env, const json_t *folders)
{
	VM_SETTINGS_AUTO struct vm_settings places = vm_settings_read(env, &vm_place_section);
	json_auto_t *vms = json_array_size(folders) ? vm_known_vms(env) : NULL;
	json_t *selected = json_object(), *uid, *folder;
	const char *name;
	size_t i;

	json_object_foreach(vms, name, uid) {
		const char *own = js_string(json_object_get(places.entries, json_string_value(uid)), "folder");

		json_array_foreach(folders, i, folder)
			if (is_within(own, json_string_value(folder)))
				json_object_set_new(selected, name, json_copy(uid));
	}
	return selected;
}

/* ---- changes.  Each is one write, with all that refers to the folder. ---- */

struct change {
	const char *path, *new_path;
	json_t *vms;
	const json_t *uids;
	const struct vm_place *place;
};

static int edit(struct vm_call *c, vm_settings_editor *editor, struct change change)
{
	const int r = vm_capability_require(c->env, VM_CAP_FOLDERS, "changing a folder or the place of a VM", c->err);

	return r ? r : vm_settings_owner_edit(c, VM_SCOPE_SITE, false, editor, &change);
}

static int check_free(const json_t *folders, const char *path, struct err *err)
{
	if (!*path || json_object_get(folders, path))
		return err_set(err, ERR_EXISTS, "the folder \"%s\" already exists; choose another name",
			       *path ? path : "/");
	return 0;
}

/* IDs are random, so that those of a recovered site do not collide with the present ones. */
static int create_missing(json_t *folders, const char *path, struct err *err)
{
	char above[PATH_MAX];

	for (size_t len = strcspn(path, "/");; len += 1 + strcspn(path + len + 1, "/")) {
		uint64_t id;

		if (getentropy(&id, sizeof(id)))
			return err_sys(err, errno, "cannot get random bytes for the folder's ID");
		if (!json_object_get(folders, path_format(above, "%.*s", (int)len, path)))
			js_u64(js_obj(folders, above), "id", id >> 24);
		if (!path[len])
			break;
	}
	if (json_object_size(folders) > MAX_FOLDERS)
		return err_set(err, ERR_RANGE, "there can be %u folders; remove one", MAX_FOLDERS);
	return 0;
}

static int add_folder(struct vm_call *c, json_t *owner, void *ctx)
{
	json_t *folders = vm_settings_site_section(owner, vm_folder_section.name);
	const struct change *change = ctx;
	const int r = check_free(folders, change->path, c->err);

	return r ? r : create_missing(folders, change->path, c->err);
}

int vm_folder_add(struct vm_call *c, const char *path)
{
	return edit(c, add_folder, (struct change){ .path = path });
}

/* Returns the new path, or NULL if the rename does not affect @path. */
static json_t *renamed(const struct change *change, const char *path)
{
	return is_within(path, change->path) ? json_sprintf("%s%s", change->new_path, path + strlen(change->path))
					     : NULL;
}

static void follow_rename(json_t *owner, const struct change *change)
{
	json_t *section, *entry, *path;
	const char *section_name, *key;
	size_t i;

	json_object_foreach(vm_settings_site_section(owner, vm_place_section.name), key, entry)
		json_object_set_new(entry, "folder", renamed(change, js_string(entry, "folder")));
	json_object_foreach(json_object_get(owner, VM_SITE_SECTIONS), section_name, section) {
		json_object_foreach(section, key, entry) {
			json_t *selection = json_object_get(entry, "folders");

			json_array_foreach(selection, i, path)
				json_array_set_new(selection, i, renamed(change, json_string_value(path)));
		}
	}
}

static int rename_folder(struct vm_call *c, json_t *owner, void *ctx)
{
	json_t *folders = vm_settings_site_section(owner, vm_folder_section.name), *entry;
	json_auto_t *before = json_copy(folders);
	const struct change *change = ctx;
	char checked[PATH_MAX];
	const char *path;
	int r = require_folder(owner, change->path, c->err);

	if (!r)
		r = check_free(folders, change->new_path, c->err);
	if (r)
		return r;
	if (is_within(change->new_path, change->path))
		return err_set(c->err, ERR_INVALID, "a folder cannot be moved into itself");
	json_object_clear(folders);
	json_object_foreach(before, path, entry) {
		json_auto_t *new_path = renamed(change, path);

		r = vm_folder_parse(json_string_value(new_path) ?: path, checked, c->err);
		if (r)
			return r;
		json_object_set(folders, checked, entry);
	}
	follow_rename(owner, change);
	return create_missing(folders, change->new_path, c->err);
}

int vm_folder_rename(struct vm_call *c, const char *path, const char *new_path)
{
	return edit(c, rename_folder, (struct change){ .path = path, .new_path = new_path });
}

static int refuse_removal(const char *path, const char *noun, const char *name, struct err *err)
{
	return err_set(err, ERR_BUSY,
		       "cannot remove the folder \"%s\": the %s \"%s\" uses it; change or remove that first", path,
		       noun, name);
}

static int check_unused(json_t *owner, const struct change *change, struct err *err)
{
	const json_t *places = vm_settings_site_section(owner, vm_place_section.name);
	const struct vm_section *section;
	const char *name;
	json_t *entry;

	json_object_foreach(change->vms, name, entry)
		if (js_is(json_object_get(places, json_string_value(entry)), "folder", change->path))
			return refuse_removal(change->path, "VM", name, err);
	for (size_t i = 0; (section = vm_section_at(i)) != NULL; i++)
		json_object_foreach(json_object_get(json_object_get(owner, VM_SITE_SECTIONS), section->name), name,
				    entry)
			if (string_index(json_object_get(entry, "folders"), change->path) >= 0 ||
			    (section == &vm_folder_section && is_within(name, change->path) &&
			     strcmp(name, change->path) != 0))
				return refuse_removal(change->path, section->noun, name, err);
	return 0;
}

/* The places that remain are those of VMs on hosts that are gone. */
static int remove_folder(struct vm_call *c, json_t *owner, void *ctx)
{
	json_t *places = vm_settings_site_section(owner, vm_place_section.name), *entry;
	const struct change *change = ctx;
	const char *key;
	void *next;
	int r = require_folder(owner, change->path, c->err);

	json_object_foreach(json_object_get(owner, "vms"), key, entry)
		json_object_set(change->vms, key, json_object_get(entry, "uid"));
	if (!r)
		r = check_unused(owner, change, c->err);
	if (r)
		return r;
	json_object_foreach_safe(places, next, key, entry)
		if (js_is(entry, "folder", change->path))
			json_object_del(places, key);
	json_object_del(vm_settings_site_section(owner, vm_folder_section.name), change->path);
	return 0;
}

int vm_folder_remove(struct vm_call *c, const char *path)
{
	json_auto_t *vms = vm_known_vms(c->env);

	return edit(c, remove_folder, (struct change){ .path = path, .vms = vms });
}

static void update_member(json_t *entry, const char *key, const char *value)
{
	if (value && *value)
		js_str(entry, key, value);
	else if (value)
		json_object_del(entry, key);
}

static int change_places(struct vm_call *c, json_t *owner, void *ctx)
{
	json_t *places = vm_settings_site_section(owner, vm_place_section.name), *item;
	const struct change *change = ctx;
	const char *folder = change->place->folder, *home = change->place->home;
	size_t i;

	if (home && *home && !json_object_get(json_object_get(owner, "hosts"), home))
		return err_set(c->err, ERR_NOT_FOUND, "the cluster has no host \"%s\"; see 'hv cluster status'", home);
	json_array_foreach(change->uids, i, item) {
		const char *uid = json_string_value(item);
		json_t *entry = json_object_get(places, uid) ?: js_obj(places, uid);

		update_member(entry, "folder", folder);
		update_member(entry, "home", home);
		if (!json_object_size(entry))
			json_object_del(places, uid);
	}
	return folder && *folder ? require_folder(owner, folder, c->err) : 0;
}

int vm_place_change(struct vm_call *c, const json_t *uids, const struct vm_place *change)
{
	return edit(c, change_places, (struct change){ .uids = uids, .place = change });
}

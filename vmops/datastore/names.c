/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The names of datastores.  The host's settings are keyed by them, and nothing else stores one. */
#include <string.h>

#include "vmops/private.h"

#define MAX_NAME_BYTES 127u

static const char *name_where(json_t *entries, const char *member, const char *value)
{
	const char *name;
	json_t *entry;

	json_object_foreach(value ? entries : NULL, name, entry)
		if (js_is(entry, member, value))
			return name;
	return NULL;
}

static bool decode(json_t *entries, const char *name, struct vm_datastore *entry)
{
	const json_t *found = name ? json_object_get(entries, name) : NULL;

	if (!entry)
		return found;
	codec_decode(&vm_datastore_codec, found, entry);
	if (found && !str_equal(entry->name, name)) {
		entry->name = name;
		codec_keep(&vm_datastore_codec, entry);
	}
	return found;
}

bool vm_datastore_lookup(const struct vm_env *env, const char *given, struct vm_datastore *entry)
{
	CODEC_AUTO struct vm_host_settings host = vm_host_settings(env);

	return decode(host.datastores, name_where(host.datastores, "uuid", given) ?: given, entry);
}

bool vm_datastore_lookup_at(const struct vm_env *env, const char *mountpoint, struct vm_datastore *entry)
{
	CODEC_AUTO struct vm_host_settings host = vm_host_settings(env);

	return decode(host.datastores, name_where(host.datastores, "mountpoint", mountpoint), entry);
}

int vm_datastore_check_name(const struct vm_env *env, const char *name, const char *uuid, struct err *err)
{
	const struct vm_section *targets = vm_section_named(VM_TARGET_SECTION);
	CODEC_AUTO struct vm_datastore other = { 0 };

	if (!*name || *name == '.' || strchr(name, '/'))
		return err_set(err, ERR_INVALID,
			       "\"%s\" is not a valid datastore name: it must not start with a dot or contain a slash",
			       name);
	if (vm_datastore_lookup(env, name, &other) && !str_equal(other.uuid, uuid))
		return err_set(err, ERR_EXISTS,
			       "the name \"%s\" is in use: it stands for the datastore at %s; choose another", name,
			       other.mountpoint);
	/* An addition must accept every name that a cluster or a saved site can have. */
	if (!uuid)
		return 0;
	if (strlen(name) > MAX_NAME_BYTES || strpbrk(name, "[]\t\n\r") || !name[strspn(name, " ")])
		return err_set(
			err, ERR_INVALID,
			"\"%s\" is not a valid datastore name: it must have 1 to %u bytes, and no square brackets, "
			"tabs or line breaks",
			name, MAX_NAME_BYTES);
	if (targets && vm_settings_get(env, targets, name, NULL))
		return err_set(err, ERR_EXISTS, "a backup target is called \"%s\"; choose another name", name);
	return 0;
}

/* Would another datastore have the new name of @uuid afterwards? */
static bool is_contested(json_t *entries, json_t *names, const char *uuid)
{
	const char *name;
	json_t *entry;

	json_object_foreach(entries, name, entry) {
		const char *other = js_string(entry, "uuid") ?: "";

		if (strcmp(other, uuid) != 0 && js_is(names, uuid, js_string(names, other) ?: name))
			return true;
	}
	return false;
}

static void drop_contested(json_t *entries, json_t *names, json_t *refused)
{
	const char *uuid;
	json_t *name;
	size_t before;
	void *next;

	do {
		before = json_object_size(names);
		json_object_foreach_safe(names, next, uuid, name) {
			if (!is_contested(entries, names, uuid))
				continue;
			json_object_set(refused, uuid, name);
			json_object_del(names, uuid);
		}
	} while (json_object_size(names) < before);
}

void vm_datastores_rename(struct vm_host_settings *host, json_t *names, json_t *refused)
{
	json_auto_t *before = json_copy(host->datastores), *followed = json_object();
	const char *old;
	json_t *entry;

	drop_contested(before, names, refused);
	json_object_clear(host->datastores);
	json_object_foreach(before, old, entry) {
		const char *uuid = js_string(entry, "uuid") ?: "", *name = js_string(names, uuid);

		/* A volume that has two entries keeps both. */
		if (!name || !str_equal(name_where(before, "uuid", uuid), old) ||
		    (strcmp(name, old) != 0 && js_is(json_object_get(before, name), "uuid", uuid))) {
			json_object_set(host->datastores, old, entry);
			continue;
		}
		js_str(entry, "name", name);
		js_str(entry, "kind", js_string(entry, "kind") ?: vm_vmfs_kind.name);
		js_bool(entry, "renamed", true);
		json_object_set(host->datastores, name, entry);
		json_object_set(followed, name, json_object_get(host->cluster_datastores, old));
		json_object_del(host->cluster_datastores, old);
	}
	json_object_update(host->cluster_datastores, followed);
}

static void convert_arguments(const struct vm_env *env, const struct vm_op *op, json_t *args, bool to_id)
{
	for (const struct vm_arg *arg = op->args; arg && arg->name; arg++) {
		const char *given = js_string(args, arg->name);
		CODEC_AUTO struct vm_datastore entry = { 0 };

		if (!given || (arg->type != VM_ARG_DIRECTORY && arg->type != VM_ARG_DATASTORE))
			continue;
		if (!vm_arg_names_target(env, arg, given) && vm_datastore_lookup(env, given, &entry) && entry.uuid)
			js_str(args, arg->name, to_id ? entry.uuid : entry.name);
	}
}

void vm_datastores_identify_arguments(const struct vm_env *env, const struct vm_op *op, json_t *args)
{
	convert_arguments(env, op, args, true);
}

const char *vm_datastore_subject(const struct vm_op *op, const json_t *args)
{
	return op && strstr(op->name, "datastore.") ? js_string(args, "name") : NULL;
}

void vm_datastores_name_arguments(const struct vm_env *env, const struct vm_op *op, json_t *args)
{
	const char *subject = vm_datastore_subject(op, args);
	CODEC_AUTO struct vm_datastore entry = { 0 };

	if (subject && vm_datastore_lookup(env, subject, &entry) && str_equal(entry.uuid, subject))
		js_str(args, "name", entry.name);
	convert_arguments(env, op, args, false);
}

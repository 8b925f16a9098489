/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What the VMs of a site file need, and its grants.  Each is added by its own operation, which checks it. */
#include <stdlib.h>

#include "backup/site/apply.h"

/* ---- datastores ---- */

static const char *datastore_with_device(json_t *present, const char *device)
{
	const char *name;
	json_t *entry;

	json_object_foreach(present, name, entry)
		if (device && js_is(entry, "device", device))
			return name;
	return NULL;
}

/* Several LUNs are extents or copies of the volume, and only the user can tell which. */
static const char *device_of_volume(const json_t *luns, const char *uuid)
{
	const char *device = NULL;
	json_t *lun;
	size_t i;

	json_array_foreach(luns, i, lun) {
		if (!js_is(lun, "uuid", uuid))
			continue;
		if (device)
			return NULL;
		device = js_string(lun, "device");
	}
	return device;
}

/* A volume that ESXi has used stays read-only until the user adopts it. */
static void add_datastore(struct recovery *r, struct recovery_item item, const json_t *entry, json_t **storage)
{
	const char *device = js_string(entry, "device"), *uuid = js_string(entry, "uuid");
	json_t *args;

	if (!device && uuid && !*storage)
		*storage = hostd_query(hostd_of(r->c), "storage.list", NULL) ?: json_object();
	if (!device && uuid)
		device = device_of_volume(json_object_get(*storage, "luns"), uuid);
	if (!device) {
		recovery_report(r, item, RECOVERY_SKIPPED,
				"this host has no single LUN with it; connect that, or add the datastore, and repeat");
		return;
	}
	args = json_pack("{s:s, s:s, s:s*, s:s*}", "name", item.name, "device", device, "mountpoint",
			 js_string(entry, "mountpoint"), "options", js_string(entry, "options"));
	if (recovery_apply(r, item, r->clustered ? "cluster.datastore.add" : "datastore.add", args, NULL))
		js_str(r->datastores, item.name, item.name);
}

void apply_datastores(struct recovery *r, const json_t *file)
{
	json_auto_t *present = vm_host_datastores(r->c->env), *storage = NULL;
	struct recovery_item item = { .kind = "datastores" };
	char note[PATH_MAX];
	json_t *entry;

	json_object_foreach(json_object_get(file, "datastores"), item.name, entry) {
		const char *name = js_string(r->datastores, item.name)
					   ?: datastore_with_device(present, js_string(entry, "device"));
		const char *uuid = js_string(entry, "uuid");

		if (!name) {
			add_datastore(r, item, entry, &storage);
			continue;
		}
		path_format(note, "the datastore %s, which is another volume, takes its place", name);
		recovery_report(r, item, RECOVERY_PRESENT,
				uuid && !js_is(json_object_get(present, name), "uuid", uuid) ? note : NULL);
		json_object_set_new(r->datastores, item.name, json_string(name));
	}
}

/* ---- folders, pools and labels ---- */

static int compare_texts(const void *a, const void *b)
{
	return strcmp(*(const char *const *)a, *(const char *const *)b);
}

/* The first hosts may be too small for the reservations, which must not keep the VMs out of their pool. */
static void reserve(struct recovery *r, const char *path, const json_t *wanted, const json_t *present)
{
	static const char *const resources[] = { "cpu", "memory" };
	json_auto_t *args = json_pack("{s:s}", "name", path);
	const json_t *allocation = json_object_get(present, "allocation");
	char key[PATH_MAX];

	for (size_t i = 0; i < ARRAY_LEN(resources); i++)
		if (js_number(wanted, path_format(key, "%s_reservation", resources[i])) &&
		    !js_number(json_object_get(allocation, resources[i]), "reservation"))
			js_u64(args, key, js_number(wanted, key));
	if (json_object_size(args) > 1)
		recovery_apply(r, (struct recovery_item){ "reservations", path }, "pool.set", json_incref(args), NULL);
}

struct kind {
	const char *name; /* in the file */
	const char *section, *operation;
};

static void add_definition(struct recovery *r, const struct kind *kind, const char *name, const json_t *entry)
{
	VM_SETTINGS_AUTO struct vm_settings all = vm_settings_read(r->c->env, vm_section_named(kind->section));
	const json_t *present = json_object_get(all.entries, name);
	const struct recovery_item item = { kind->name, name };
	json_auto_t *args = json_deep_copy(entry);

	js_str(args, "name", name);
	json_object_del(args, "cpu_reservation");
	json_object_del(args, "memory_reservation");
	if (present)
		recovery_report(r, item, RECOVERY_PRESENT, NULL);
	else if (!recovery_apply(r, item, kind->operation, json_incref(args), NULL))
		return;
	reserve(r, name, entry, present);
}

/* Sorted, so that a folder comes before those in it. */
static void add_definitions(struct recovery *r, const struct kind *kind, json_t *entries)
{
	MEM_AUTO const char **names = mem_calloc(json_object_size(entries) + 1, sizeof(*names));
	const char *name;
	json_t *entry;
	size_t n = 0;

	if (!names) {
		recovery_report(r, (struct recovery_item){ kind->name, "*" }, RECOVERY_FAILED, "out of memory");
		return;
	}
	json_object_foreach(entries, name, entry)
		names[n++] = name;
	qsort(names, n, sizeof(*names), compare_texts);
	for (size_t i = 0; i < n; i++)
		add_definition(r, kind, names[i], json_object_get(entries, names[i]));
}

void apply_definitions(struct recovery *r, const json_t *file)
{
	static const struct kind kinds[] = {
		{ "folders", "folders", "folder.add" },
		{ "pools", "pools", "pool.add" },
		{ "categories", "tag categories", "tag.category.add" },
		{ "tags", "tags", "tag.add" },
		{ "attributes", "custom attributes", "attribute.add" },
	};

	for (size_t i = 0; i < ARRAY_LEN(kinds); i++)
		add_definitions(r, &kinds[i], json_object_get(file, kinds[i].name));
}

/* ---- grants ---- */

static bool has_grant(const json_t *present, const json_t *wanted)
{
	static const char *const keys[] = { "group", "folder", "pool" };
	json_t *grant;
	size_t i;

	json_array_foreach(present, i, grant) {
		bool same = true;

		for (size_t k = 0; k < ARRAY_LEN(keys); k++)
			same &= strcmp(js_string(grant, keys[k]) ?: "", js_string(wanted, keys[k]) ?: "") == 0;
		if (same)
			return true;
	}
	return false;
}

void apply_grants(struct recovery *r, const json_t *file)
{
	json_auto_t *list = hostd_query(hostd_of(r->c), "grant.list", NULL);
	char name[PATH_MAX];
	json_t *grant;
	size_t i;

	json_array_foreach(json_object_get(file, "grants"), i, grant) {
		const char *place = js_string(grant, "folder") ?: js_string(grant, "pool");
		const struct recovery_item item = { "grants", name };

		path_format(name, "%s on %s", js_string(grant, "group"), place ?: "the site");
		if (!list)
			recovery_report(r, item, RECOVERY_FAILED, "the present grants cannot be read");
		else if (has_grant(json_object_get(list, "grants"), grant))
			recovery_report(r, item, RECOVERY_PRESENT, NULL);
		else
			recovery_apply(r, item, "grant.add", json_deep_copy(grant), js_string(grant, "role"));
	}
}

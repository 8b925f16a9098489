/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The state of this host's datastores, found without touching their files. */
#include <string.h>

#include "vmops/private.h"

static const struct vm_datastore_kind *const kinds[] = { &vm_vmfs_kind, &vm_nfs_kind };

const struct vm_datastore_kind *vm_datastore_kind_of(const struct vm_datastore *entry)
{
	for (size_t i = 0; i < ARRAY_LEN(kinds); i++)
		if (str_equal(kinds[i]->name, entry->kind ?: vm_vmfs_kind.name))
			return kinds[i];
	return NULL;
}

struct vm_datastore_state *vm_datastores_add(struct vm_datastores *all, const char *mountpoint,
					     const struct vm_datastore_kind *kind)
{
	struct vm_datastore_state *grown;
	json_t *text;

	for (size_t i = 0; i < all->n; i++)
		if (strcmp(all->ds[i].mountpoint, mountpoint) == 0)
			return &all->ds[i];
	grown = mem_realloc(all->ds, (all->n + 1) * sizeof(*grown));
	if (!grown)
		return NULL;
	all->ds = grown;
	text = json_string_nocheck(mountpoint);
	if (json_array_append_new(all->kept, text))
		return NULL;
	grown[all->n] = (struct vm_datastore_state){ .mountpoint = json_string_value(text), .kind = kind };
	return &grown[all->n++];
}

static void add_configured(struct vm_datastores *all, json_t *entries)
{
	struct vm_datastore_state *d;
	struct vm_datastore setting;
	const char *name;
	json_t *entry;

	json_object_foreach(entries, name, entry) {
		codec_view(&vm_datastore_codec, entry, &setting);
		d = setting.mountpoint ? vm_datastores_add(all, setting.mountpoint, vm_datastore_kind_of(&setting))
				       : NULL;
		if (!d || d->managed)
			continue;
		d->managed = true;
		d->setting = setting;
		d->name = name;
		d->uuid = setting.uuid;
		d->esxi_used = setting.esxi_used;
	}
}

static bool is_name_free(const struct vm_datastores *all, const struct vm_datastore_state *d, const char *name)
{
	VM_DATASTORES_FOREACH(all, other) {
		if (other == d)
			continue;
		if (str_equal(other->uuid, name) || str_equal(other->name, name))
			return false;
		if (!d->managed && !other->managed && str_equal(other->label, name))
			return false;
	}
	return true;
}

/* A mount that is in no settings goes by its label.  A datastore whose name would find another goes by its ID. */
static void choose_name(const struct vm_datastores *all, struct vm_datastore_state *d)
{
	if (!d->name)
		d->name = d->label && *d->label ? d->label : path_basename(d->mountpoint);
	if (d->uuid && !is_name_free(all, d, d->name))
		d->name = d->uuid;
}

/* An entry without a kind is from a time when Lunette's own slots had no marks, and were told by the host's address. */
bool vm_datastore_awaits_adoption(const struct vm_host_settings *host, const struct vm_datastore *entry)
{
	if (!entry->uuid || js_flag(host->adopted_on_disk, entry->uuid))
		return false;
	return js_flag(host->adopted, entry->uuid) || (!entry->kind && !entry->esxi_used);
}

/* Only a mounted volume can say whether ESXi has used it since. */
static bool needs_adoption(const struct vm_datastore_state *d, const struct vm_host_settings *host)
{
	if (!d->details)
		return d->esxi_used && !js_flag(host->adopted, d->uuid ?: "");
	if (!d->managed && !d->read_only)
		return d->esxi_used && !d->adopted && !js_flag(host->adopted, d->uuid ?: "");
	return d->esxi_used && !d->adopted && !vm_datastore_awaits_adoption(host, &d->setting);
}

struct vm_datastores *vm_datastores_survey(const struct vm_env *env, const char *path)
{
	CODEC_AUTO struct vm_host_settings host = vm_host_settings(env);
	struct vm_datastores *all = mem_zalloc(sizeof(*all));

	if (!all)
		return NULL;
	all->references = 1;
	all->kept = json_array();
	if (!json_array_append(all->kept, host.json))
		add_configured(all, host.datastores);
	for (size_t i = 0; i < ARRAY_LEN(kinds); i++)
		if (kinds[i]->check)
			kinds[i]->check(env, all, path);
	for (struct vm_datastore_state *d = all->ds; d < all->ds + all->n; d++)
		d->needs_adoption = needs_adoption(d, &host);
	/* The names of the settings come first, so that no label displaces one. */
	for (size_t i = 0; i < all->n; i++)
		choose_name(all, &all->ds[i]);
	return all;
}

struct vm_datastores *vm_datastores_hold(struct vm_datastores *all)
{
	if (all)
		all->references++;
	return all;
}

void vm_datastores_put(struct vm_datastores **pointer)
{
	struct vm_datastores *all = *pointer;

	*pointer = NULL;
	if (!all || --all->references)
		return;
	json_decref(all->kept);
	mem_free(all->ds);
	mem_free(all);
}

const struct vm_datastore_state *vm_datastores_next(const struct vm_datastores *all, const struct vm_datastore_state *d)
{
	if (!all || !all->n)
		return NULL;
	if (!d)
		return all->ds;
	return d + 1 < all->ds + all->n ? d + 1 : NULL;
}

const struct vm_datastore_state *vm_datastores_at(const struct vm_datastores *all, const char *path)
{
	const struct vm_datastore_state *deepest = NULL;

	VM_DATASTORES_FOREACH(path ? all : NULL, d)
		if ((strcmp(path, d->mountpoint) == 0 || path_below(path, d->mountpoint)) &&
		    (!deepest || strlen(d->mountpoint) > strlen(deepest->mountpoint)))
			deepest = d;
	return deepest;
}

const struct vm_datastore_state *vm_datastores_find(const struct vm_datastores *all, const char *given)
{
	VM_DATASTORES_FOREACH(all, d)
		if (str_equal(d->uuid, given))
			return d;
	VM_DATASTORES_FOREACH(all, d)
		if (str_equal(d->name, given))
			return d;
	return NULL;
}

bool vm_datastore_is_usable(const struct vm_datastore_state *d, enum vm_datastore_use use)
{
	if (!d)
		return false;
	if (d->condition == VM_DATASTORE_UNWATCHED)
		return use == VM_DATASTORE_ACCESS;
	return d->condition == VM_DATASTORE_ONLINE && (use != VM_DATASTORE_WRITE || !d->read_only);
}

const char *vm_datastore_outage(const struct vm_datastore_state *d)
{
	if (d->condition == VM_DATASTORE_SILENT)
		return "its vmfs-fuse daemon does not answer";
	if (d->condition == VM_DATASTORE_STALLED || d->condition == VM_DATASTORE_FENCED)
		return "the storage does not answer";
	return NULL;
}

bool vm_datastores_are_accessible(const struct vm_datastores *all)
{
	VM_DATASTORES_FOREACH(all, d)
		if (!vm_datastore_is_usable(d, VM_DATASTORE_ACCESS))
			return false;
	return true;
}

int vm_datastores_error(const struct vm_datastores *all, const char *path, struct err *err)
{
	const struct vm_datastore_state *d = vm_datastores_at(all, path);

	if (!d || vm_datastore_is_usable(d, VM_DATASTORE_ACCESS))
		return 0;
	return err_set(err, ERR_GONE, "the datastore at %s is %s on this host; see 'hv datastore list'", d->mountpoint,
		       d->condition == VM_DATASTORE_OFFLINE ? "not mounted" : "unavailable");
}

int vm_datastore_check(const struct vm_env *env, const char *path, struct err *err)
{
	VM_DATASTORES_AUTO struct vm_datastores *all = vm_datastores_survey(env, path);

	return vm_datastores_error(all, path, err);
}

int vm_datastores_enter(const struct vm_datastores *all, const char *path, struct err *err)
{
	const struct vm_datastore_state *d = vm_datastores_at(all, path);
	const int r = vm_datastores_error(all, path, err);

	if (r || !d)
		return r;
	return vm_job_needs_datastore(d->mountpoint, err);
}

int vm_datastore_require(const struct vm_env *env, const char *path, struct err *err)
{
	VM_DATASTORES_AUTO struct vm_datastores *all = vm_datastores_survey(env, path);

	return vm_datastores_enter(all, path, err);
}

bool vm_path_is_usable(const struct vm_env *env, const char *path, enum vm_datastore_use use)
{
	VM_DATASTORES_AUTO struct vm_datastores *all = vm_datastores_survey(env, path);

	return vm_datastore_is_usable(vm_datastores_at(all, path), use);
}

bool vm_path_is_on_datastore(const struct vm_env *env, const char *path)
{
	VM_DATASTORES_AUTO struct vm_datastores *all = vm_datastores_survey(env, path);

	return vm_datastores_at(all, path) != NULL;
}

int vm_datastore_require_vmfs(const struct vm_env *env, const char *path, const char *what, const char *reason,
			      struct err *err)
{
	VM_DATASTORES_AUTO struct vm_datastores *all = vm_datastores_survey(env, path);
	const struct vm_datastore_state *d = vm_datastores_at(all, path);

	if (!d || d->kind != &vm_nfs_kind)
		return 0;
	return err_set(err, ERR_REFUSED, "%s: NFS datastore %s %s", what, d->name, reason);
}

int vm_datastore_check_format(const struct vm_env *env, const char *path, const char *format, struct err *err)
{
	enum snap_format parsed;

	if (!format || snap_format_parse(format, &parsed) || parsed != SNAP_F_ZEROEDTHICK)
		return 0;
	return vm_datastore_require_vmfs(env, path, "cannot create a lazy-zeroed disk",
					 "cannot reserve space; choose thin or eager-zeroed (eagerzeroedthick)", err);
}

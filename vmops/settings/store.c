/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Reads and changes the entries of sections. */
#include <fnmatch.h>
#include <stdlib.h>
#include <string.h>

#include "vmops/registry/labels.h"
#include "vmops/settings/private.h"

#define MAX_NAME 64u
#define MAX_SECTIONS 32u
#define MEMBER_VERSION 1

static const struct vm_section *sections[MAX_SECTIONS];
static size_t n_sections;

void vm_section_register(const struct vm_section *section)
{
	if (n_sections == MAX_SECTIONS || section->codec->record_bytes > sizeof(union vm_any_record))
		abort();
	sections[n_sections++] = section;
}

const struct vm_section *vm_section_at(size_t i)
{
	return i < n_sections ? sections[i] : NULL;
}

const struct vm_section *vm_section_named(const char *name)
{
	for (size_t i = 0; i < n_sections; i++)
		if (str_equal(sections[i]->name, name))
			return sections[i];
	return NULL;
}

/* ---- where a section is ---- */

int vm_settings_member(const struct vm_env *env, json_t **member, struct err *err)
{
	int r = 0;

	*member = env->cluster ? env->cluster->member() : NULL;
	if (!env->cluster && env->state_dir && vm_is_clustered(env)) {
		r = vm_state_file_read(env, VM_CLUSTER_FILE, MEMBER_VERSION, member, err);
		vm_registry_tidy(json_object_get(*member, "config"));
	}
	return r;
}

static json_t *cluster_config(const struct vm_env *env)
{
	json_auto_t *member = NULL;

	(void)vm_settings_member(env, &member, NULL);
	return json_incref(json_object_get(member, "config"));
}

json_t *vm_settings_hosts(const struct vm_env *env)
{
	json_auto_t *config = cluster_config(env);

	return json_incref(json_object_get(config, "hosts"));
}

json_t *vm_settings_owner(const struct vm_env *env, enum vm_scope scope)
{
	json_t *config = scope == VM_SCOPE_HOST ? NULL : cluster_config(env);

	return config ?: vm_host_settings(env).json;
}

int vm_settings_owner_edit(struct vm_call *c, enum vm_scope scope, bool dry_run, vm_settings_editor *edit, void *ctx)
{
	if (dry_run) {
		json_auto_t *owner = vm_settings_owner(c->env, scope);
		json_auto_t *copy = json_deep_copy(owner) ?: json_object();

		return edit(c, copy, ctx);
	}
	if (scope == VM_SCOPE_HOST)
		return vm_host_file_edit(c, edit, ctx);
	return vm_settings_site_edit(c, VM_QUORUM_REQUIRED, edit, ctx);
}

int vm_settings_site_edit(struct vm_call *c, enum vm_quorum quorum, vm_settings_editor *edit, void *ctx)
{
	json_auto_t *config = cluster_config(c->env);

	if (!config)
		return vm_host_file_edit(c, edit, ctx);
	if (!c->env->cluster)
		return err_set(c->err, ERR_GONE, "changing the cluster's settings needs the host daemon; start it");
	mnt_view_end();
	return c->env->cluster->edit_config(c, quorum, edit, ctx);
}

static json_t *entries_in(const json_t *owner, const struct vm_section *section)
{
	if (section->scope != VM_SCOPE_HOST)
		owner = json_object_get(owner, VM_SITE_SECTIONS);
	return json_object_get(owner, section->name);
}

json_t *vm_settings_site_section(json_t *owner, const char *name)
{
	json_t *all = json_object_get(owner, VM_SITE_SECTIONS) ?: js_obj(owner, VM_SITE_SECTIONS);

	return json_object_get(all, name) ?: js_obj(all, name);
}

/* ---- references ---- */

/* The name among the @entries of @section to which the entry @user refers, as a new string, or NULL. */
static json_t *resolve(const struct vm_section *section, json_t *entries, const json_t *user)
{
	CODEC_AUTO union vm_any_record record = { 0 };

	codec_decode(section->used_by.from->codec, user, &record);
	return json_string(section->used_by.resolve(&record, entries));
}

static json_t *staying_entries(const struct vm_section *section, json_t *entries)
{
	json_t *staying = json_object(), *entry;
	const char *name;

	json_object_foreach(entries, name, entry)
		if (section->stays_with_host(name))
			json_object_set(staying, name, entry);
	return staying;
}

json_t *vm_settings_in_use(const struct vm_section *section, json_t *entries, const json_t *host)
{
	json_t *used, *user;
	const char *unused;

	if (section->stays_with_host)
		return staying_entries(section, entries);
	used = json_object();
	json_object_foreach(entries_in(host, section->used_by.from), unused, user) {
		json_auto_t *name = resolve(section, entries, user);

		if (name)
			json_object_set(used, json_string_value(name),
					json_object_get(entries, json_string_value(name)));
	}
	return used;
}

static json_t *users_in(const struct vm_env *env, const json_t *owner, const struct vm_section *section,
			const char *name)
{
	const struct vm_section *from = section->used_by.from;
	json_auto_t *host = vm_settings_owner(env, VM_SCOPE_HOST);
	json_t *names = json_array(), *user;
	const char *user_name;

	if (!from)
		return names;
	json_object_foreach(entries_in(from->scope == VM_SCOPE_HOST ? host : owner, from), user_name, user) {
		json_auto_t *used = resolve(section, entries_in(owner, section), user);

		if (str_equal(json_string_value(used), name))
			json_array_append_new(names, json_string(user_name));
	}
	return names;
}

json_t *vm_settings_users(const struct vm_env *env, const struct vm_section *section, const char *name)
{
	json_auto_t *owner = vm_settings_owner(env, section->scope);

	return users_in(env, owner, section, name);
}

/* ---- reading ---- */

struct vm_settings vm_settings_read(const struct vm_env *env, const struct vm_section *section)
{
	json_auto_t *owner = vm_settings_owner(env, section->scope), *host = NULL;
	struct vm_settings all = { .section = section };

	if (section->scope != VM_SCOPE_STORAGE && !section->stays_with_host) {
		all.entries = json_incref(entries_in(owner, section));
		return all;
	}
	host = vm_settings_owner(env, VM_SCOPE_HOST);
	all.entries = vm_settings_in_use(section, entries_in(host, section), host);
	json_object_update(all.entries, entries_in(owner, section));
	return all;
}

bool vm_settings_next(struct vm_settings *all, void *record)
{
	all->position =
		all->position ? json_object_iter_next(all->entries, all->position) : json_object_iter(all->entries);
	codec_decode(all->section->codec, json_object_iter_value(all->position), record);
	return all->position != NULL;
}

bool vm_settings_get(const struct vm_env *env, const struct vm_section *section, const char *name, void *record)
{
	VM_SETTINGS_AUTO struct vm_settings all = vm_settings_read(env, section);
	const json_t *entry = json_object_get(all.entries, name);

	if (record)
		codec_decode(section->codec, entry, record);
	return entry != NULL;
}

static int refuse_missing(const struct vm_section *section, const char *name, struct err *err)
{
	return err_set(err, ERR_NOT_FOUND, "%s no %s \"%s\"; see 'hv %s'",
		       section->scope == VM_SCOPE_HOST ? "this host has" : "there is", section->noun, name,
		       section->listing);
}

int vm_settings_find(struct vm_call *c, const struct vm_section *section, const char *name, void *record)
{
	return vm_settings_get(c->env, section, name, record) ? 0 : refuse_missing(section, name, c->err);
}

const struct vm_section *vm_settings_unsupported(const json_t *config, const char *capabilities)
{
	for (size_t i = 0; i < n_sections; i++) {
		struct vm_settings all = { .entries = entries_in(config, sections[i]), .section = sections[i] };
		CODEC_AUTO union vm_any_record record = { 0 };

		while (sections[i]->needs && vm_settings_next(&all, &record))
			if (!vm_capability_in_text(capabilities, sections[i]->needs(&record)))
				return sections[i];
	}
	return NULL;
}

unsigned vm_overcommit_percent(const char *ratio)
{
	char text[PATH_MAX], *unit;
	double percent;

	if (fnmatch("+([0-9])?([.,]+([0-9]))?(?( )%|:1|x)", path_format(text, "%.16s", ratio), FNM_EXTMATCH) ||
	    strlen(ratio) > 16)
		return 0;
	if (strchr(text, ','))
		*strchr(text, ',') = '.';
	percent = strtod(text, &unit);
	if (!strchr(unit, '%'))
		percent *= 100;
	return percent >= 100 && percent <= 100 * VM_MAX_OVERCOMMIT ? (unsigned)(percent + 0.001) : 0;
}

struct vm_cluster_options vm_cluster_options(const struct vm_env *env)
{
	json_auto_t *config = cluster_config(env);
	const json_t *options = json_object_get(config, "settings");
	const unsigned percent = vm_overcommit_percent(js_string(options, "memory_overcommit") ?: "1");

	return (struct vm_cluster_options){ js_flag(options, "ha_default"), percent ?: 100 };
}

/* ---- changing ---- */

int vm_settings_check_name(struct vm_call *c, const struct vm_section *section, const char *name)
{
	if (strlen(name) > MAX_NAME || fnmatch("[a-zA-Z0-9]*([a-zA-Z0-9._@-])", name, FNM_EXTMATCH))
		return err_set(c->err, ERR_INVALID,
			       "\"%s\" is not a valid name for the %s; use up to %u letters, digits, dots, hyphens, "
			       "underscores and @ signs",
			       name, section->noun, MAX_NAME);
	return 0;
}

static int check_mode(const struct vm_settings_change *change, const json_t *entries, struct err *err)
{
	const struct vm_section *section = change->section;
	const json_t *current = json_object_get(entries, change->name);

	if (current && change->mode == VM_SETTINGS_ADD)
		return err_set(err, ERR_EXISTS, "the %s \"%s\" already exists; choose another name", section->noun,
			       change->name);
	if (change->before && !json_equal(current, *(json_t *const *)change->before))
		return err_set(err, ERR_BUSY, "another command has changed the %s \"%s\"; try again", section->noun,
			       change->name);
	if (!current && change->mode == VM_SETTINGS_CHANGE)
		return refuse_missing(section, change->name, err);
	if (!current && section->max_entries && json_object_size(entries) >= section->max_entries)
		return err_set(err, ERR_RANGE, "there can be %zu %s; remove one", section->max_entries, section->name);
	return 0;
}

static int check_unique(const struct vm_settings_change *change, json_t *entries, const json_t *entry, struct err *err)
{
	const char *field = change->section->unique, *name;
	json_t *other;

	json_object_foreach(field ? entries : NULL, name, other)
		if (strcmp(name, change->name) != 0 && str_equal(js_string(other, field), js_string(entry, field)))
			return err_set(err, ERR_EXISTS, "this %s is already the %s \"%s\"; use that", field,
				       change->section->noun, name);
	return 0;
}

/* A reference that the entry had @before may dangle, as after a recovery without secrets. */
static int check_references(const struct vm_section *from, const json_t *owner, const json_t *before,
			    const json_t *entry, struct err *err)
{
	for (size_t i = 0; i < n_sections; i++) {
		json_auto_t *name = NULL, *former = NULL;
		json_t *entries = entries_in(owner, sections[i]);

		if (sections[i]->used_by.from != from)
			continue;
		name = resolve(sections[i], entries, entry);
		former = resolve(sections[i], entries, before);
		if (name && !json_equal(name, former) && !json_object_get(entries, json_string_value(name)))
			return refuse_missing(sections[i], json_string_value(name), err);
	}
	return 0;
}

static int check_capability(struct vm_call *c, const json_t *owner, const struct vm_section *section,
			    const void *record)
{
	char what[PATH_MAX];

	if (!section->needs)
		return 0;
	return vm_capability_require_in(c->env, owner, section->needs(record),
					path_format(what, "this %s", section->noun), c->err);
}

static int apply_change(struct vm_call *c, json_t *owner, void *ctx)
{
	const struct vm_settings_change *change = ctx;
	const struct vm_section *section = change->section;
	json_t *entries = entries_in(owner, section) ?: vm_settings_site_section(owner, section->name);
	const json_t *current = json_object_get(entries, change->name);
	CODEC_AUTO union vm_any_record edited = { 0 };
	const void *record = change->record ?: &edited;
	json_auto_t *entry = NULL;
	int r = check_mode(change, entries, c->err);

	codec_decode(section->codec, current, &edited);
	if (!r && change->edit)
		r = change->edit(c, &edited, change->ctx);
	if (r)
		return r;
	entry = codec_encode(section->codec, record);
	r = check_unique(change, entries, entry, c->err);
	if (!r)
		r = check_references(section, owner, current, entry, c->err);
	if (!r)
		r = vm_trees_check_selection(owner, entry, c->err);
	if (!r)
		r = vm_label_check_selection(owner, entry, c->err);
	if (!r)
		r = check_capability(c, owner, section, record);
	if (!r && json_object_set(entries, change->name, entry))
		r = err_set(c->err, ERR_INVALID, "the %s name is not valid UTF-8", section->noun);
	return r;
}

int vm_settings_change(struct vm_call *c, const struct vm_settings_change *change)
{
	return vm_settings_owner_edit(c, change->section->scope, false, apply_change, (void *)change);
}

int vm_settings_try(struct vm_call *c, const struct vm_settings_change *change)
{
	return vm_settings_owner_edit(c, change->section->scope, true, apply_change, (void *)change);
}

static int apply_removal(struct vm_call *c, json_t *owner, void *ctx)
{
	const struct vm_settings_change *change = ctx;
	const struct vm_section *section = change->section;
	json_auto_t *users = users_in(c->env, owner, section, change->name);

	if (json_array_size(users))
		return err_set(c->err, section->used_by.cause,
			       "the %s \"%s\" uses this %s; change or remove that first", section->used_by.from->noun,
			       json_string_value(json_array_get(users, 0)), section->noun);
	if (json_object_del(entries_in(owner, section), change->name))
		return err_set(c->err, ERR_NOT_FOUND, "cannot remove \"%s\": it does not exist; see 'hv %s'",
			       change->name, section->listing);
	return 0;
}

int vm_settings_remove(struct vm_call *c, const struct vm_section *section, const char *name)
{
	struct vm_settings_change change = { .section = section, .name = name };
	json_auto_t *host = section->stays_with_host ? vm_settings_owner(c->env, VM_SCOPE_HOST) : NULL;

	if (json_object_get(entries_in(host, section), name)) {
		const int r = vm_host_file_edit(c, apply_removal, &change);

		if (r || !vm_settings_get(c->env, section, name, NULL))
			return r;
	}
	return vm_settings_owner_edit(c, section->scope, false, apply_removal, &change);
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Recovers a site: chooses and opens a saved configuration, checks the mappings, and runs the steps. */
#include "backup/site/recover.h"

static const struct codec_field option_fields[] = {
	CODEC_FIELD(struct recovery_options, name, 0),
	CODEC_FIELD(struct recovery_options, config, 0),
	CODEC_FIELD(struct recovery_options, dir, 0),
	CODEC_FIELD(struct recovery_options, address, 0),
	CODEC_FIELD(struct recovery_options, password, CODEC_SECRET),
	CODEC_FIELD(struct recovery_options, vms, 0),
	CODEC_FIELD(struct recovery_options, map_datastore, 0),
	CODEC_FIELD(struct recovery_options, map_bridge, 0),
	CODEC_FIELD(struct recovery_options, dry_run, 0),
	CODEC_FIELD(struct recovery_options, rehearsal, 0),
	CODEC_FIELD(struct recovery_options, allow_older, 0),
	CODEC_FIELD(struct recovery_options, replace, 0),
	CODEC_FIELD(struct recovery_options, thin, 0),
	CODEC_FIELD(struct recovery_options, no_vms, 0),
	CODEC_FIELD(struct recovery_options, no_secrets, 0),
	CODEC_FIELD(struct recovery_options, no_cluster, 0),
};
static const struct codec recovery_options_codec = CODEC(struct recovery_options, option_fields);

void recovery_report(struct recovery *r, struct recovery_item item, enum recovery_state state, const char *note)
{
	static const char *const states[] = { [RECOVERY_RESTORED] = "restored",
					      [RECOVERY_PRESENT] = "present",
					      [RECOVERY_SKIPPED] = "skipped",
					      [RECOVERY_FAILED] = "failed" };
	json_t *result = r->c->result, *row = js_add(json_object_get(result, "items"));

	if (state == RECOVERY_PRESENT && recovery_is_outdated(r, item)) {
		state = RECOVERY_FAILED;
		note = vm_section_named(item.kind)
			       ? "a rehearsal restored another version; repeat with --replace"
			       : "a rehearsal restored another version; remove or reset it, and repeat";
	}
	recovery_note_item(r, item, state);
	js_str(row, "kind", item.kind);
	js_str(row, "name", item.name);
	js_str(row, "state", states[state]);
	if (state == RECOVERY_RESTORED && (r->options.dry_run || r->from_file))
		js_str(row, "state", r->options.dry_run ? "planned" : "added");
	if (note)
		js_str(row, "note", note);
	if (state == RECOVERY_FAILED)
		js_u64(result, "errors", js_number(result, "errors") + 1);
}

struct step {
	const struct progress *progress;
	const char *name;
};

static bool report_step(void *ctx, const char *what, uint64_t done, uint64_t total, const char *unit)
{
	const struct step *step = ctx;
	char phase[PATH_MAX];

	return progress_report(step->progress, path_format(phase, "%s: %s", step->name, what), done, total, unit);
}

int recovery_call(struct recovery *r, struct recovery_item item, const char *operation, json_t *args)
{
	json_auto_t *owned = args, *result = NULL;
	struct step step = { r->c->progress, item.name };
	const struct progress progress = { report_step, &step };
	json_t *warning;
	size_t i;
	int status;

	if (r->options.dry_run)
		return 0;
	status = hostd_call(hostd_of(r->c), hostd_user(), operation, owned, &progress, &result, r->c->err);
	json_array_foreach(json_object_get(result, "warnings"), i, warning)
		vm_warn(r->c, "%s: %s", item.name, json_string_value(warning));
	return status;
}

bool recovery_apply(struct recovery *r, struct recovery_item item, const char *operation, json_t *args,
		    const char *note)
{
	const int status = recovery_call(r, item, operation, args);

	if (status)
		recovery_report(r, item, RECOVERY_FAILED, r->c->err->msg);
	else
		recovery_report(r, item, RECOVERY_RESTORED, note);
	return !status;
}

/* ---- the configuration ---- */

static bool is_newer(const struct backup_site_row *a, const struct backup_site_row *b)
{
	if (str_equal(a->job, b->job))
		return a->number > b->number;
	if (a->clustered && b->clustered && a->generation != b->generation)
		return a->generation > b->generation;
	return a->time > b->time;
}

/* The newest up to the chosen time, or else the oldest. */
static bool is_better(const struct recovery *r, const struct backup_site_row *row)
{
	if (!r->config.json)
		return true;
	if (row->time > r->at || r->config.time > r->at)
		return row->time < r->config.time;
	return is_newer(row, &r->config);
}

static int choose_config(struct recovery *r, const json_t *rows)
{
	const char *wanted = r->options.config;
	struct vm_call *c = r->c;

	for (size_t i = 0; i < json_array_size(rows); i++) {
		const struct backup_site_row row = backup_site_row_view(json_array_get(rows, i));

		if (wanted ? !str_equal(row.config, wanted) : !row.latest && r->at == UINT64_MAX)
			continue;
		if (r->config.json && !str_equal(row.site, r->config.site))
			return err_set(c->err, ERR_INVALID,
				       "the target has the configurations of several sites; choose one from "
				       "'hv backup site list' with --config");
		if (is_better(r, &row))
			codec_decode(&backup_site_row_codec, row.json, &r->config);
	}
	if (r->config.json)
		return 0;
	if (wanted)
		return err_set(c->err, ERR_NOT_FOUND,
			       "the target has no intact configuration \"%s\"; see 'hv backup site list'", wanted);
	return err_set(c->err, ERR_NOT_FOUND,
		       "the target has no intact configuration; restore each VM from its backup");
}

static int open_config(struct recovery *r, const json_t *saved)
{
	struct vm_call *c = r->c;
	const char *password = r->options.password ?: r->target.password;
	const bool is_sealed = json_array_size(json_object_get(saved, "sealed"));
	json_t *plain = json_object_get(saved, "settings"), *section;
	json_auto_t *settings = NULL;
	int status;
	size_t i;

	if (is_sealed && !r->options.no_secrets) {
		if (!password)
			return err_set(c->err, ERR_ACCESS,
				       "the saved configuration needs its password; give --password-file, "
				       "or leave out accounts and other secrets with --no-secrets");
		status = backup_site_decrypt(saved, password, &settings, c->err);
		codec_decode(&backup_site_codec, settings, &r->settings);
		r->saved_vms = vm_registry_decode(settings, NULL);
		return status;
	}
	if (r->options.password)
		vm_warn(c, "the password is not used, because no secrets are restored");
	/* Accounts are never taken from text that anyone with access to the target can change. */
	settings = vm_settings_without_secrets(plain);
	codec_decode(&backup_site_codec, settings, &r->settings);
	r->saved_vms = vm_registry_decode(settings, NULL);
	r->omitted = json_incref(json_object_get(plain, "omitted"));
	json_array_foreach(r->omitted, i, section)
		recovery_report(r, (struct recovery_item){ json_string_value(section) ?: "", "*" }, RECOVERY_SKIPPED,
				is_sealed ? "they need the password" : "not saved, because the target had no password");
	return 0;
}

static int load_config(struct recovery *r)
{
	json_auto_t *rows = NULL, *saved = NULL;
	char own[VM_SITE_ID_TEXT];
	struct vm_call *c = r->c;
	int status = backup_target_find(c, r->options.name, &r->target);

	r->place = backup_target_place(&r->target);
	if (!status)
		status = backup_parse_at(c, &r->at);
	if (!status)
		status = backup_site_list(c, &r->place, &rows);
	if (!status)
		status = choose_config(r, rows);
	if (!status)
		status = backup_site_load(c, &r->place, &r->config, &saved);
	if (status)
		return status;
	js_str(c->result, "config", r->config.config);
	js_str(c->result, "site", r->config.name);
	js_u64(c->result, "time", r->config.time);
	r->same_site = str_equal(r->config.site, vm_site_id(c->env, own));
	if (r->config.time > r->at)
		vm_warn(c, "the settings and the list of VMs are newer than the chosen time");
	if (r->at == UINT64_MAX && !r->config.latest)
		r->at = r->config.time;
	return open_config(r, saved);
}

/* ---- mappings ---- */

int recovery_parse_map(struct recovery *r, const json_t *words, const char *noun, const json_t *known, json_t *map)
{
	const int status = mapping_parse(words, noun, map, r->c->err);
	const char *old;
	json_t *unused;

	json_object_foreach(status ? NULL : map, old, unused)
		if (!json_object_get(known, old))
			return err_set(r->c->err, ERR_NOT_FOUND, "the %s has no %s \"%s\"; check the name",
				       r->from_file ? "file" : "saved site", noun, old);
	return status;
}

static int map_bridges(struct recovery *r)
{
	json_auto_t *known = json_object();
	const char *name;
	json_t *network;

	json_object_foreach(r->settings.networks, name, network)
		json_object_set(known, js_string(network, "bridge"), json_true());
	return recovery_parse_map(r, r->options.map_bridge, r->from_file ? "switch" : "bridge", known, r->bridges);
}

/* The same volume, or else the datastore with the same name. */
static const char *successor(json_t *datastores, const char *old_name, const json_t *old)
{
	const char *name;
	json_t *entry;

	json_object_foreach(datastores, name, entry)
		if (js_is(entry, "uuid", js_string(old, "uuid") ?: ""))
			return name;
	return json_object_get(datastores, old_name) ? old_name : NULL;
}

static int map_datastores(struct recovery *r)
{
	json_auto_t *present = vm_host_datastores(r->c->env);
	json_t *saved = r->settings.datastores, *old;
	const int status = recovery_parse_map(r, r->options.map_datastore, "datastore", saved, r->datastores);
	const char *name;

	if (status)
		return status;
	json_object_foreach(saved, name, old) {
		const char *to = js_string(r->datastores, name);

		if (to && !json_object_get(present, to))
			return err_set(r->c->err, ERR_NOT_FOUND, "this host has no datastore \"%s\"; add it first", to);
		if (!to)
			json_object_set_new(r->datastores, name, json_string(successor(present, name, old)));
	}
	return 0;
}

int recovery_map(struct recovery *r)
{
	const int status = map_bridges(r);

	return status ? status : map_datastores(r);
}

/* ---- the command ---- */

struct recovery recovery_begin(struct vm_call *c)
{
	struct recovery r = {
		.c = c,
		.bridges = json_object(),
		.datastores = json_object(),
		.backups = json_object(),
		.names = json_object(),
		.intact = json_object(),
		.protected = json_object(),
		.clustered = vm_is_clustered(c->env),
	};

	codec_view(&recovery_options_codec, c->args, &r.options);
	js_arr(c->result, "items");
	js_u64(c->result, "errors", 0);
	js_bool(c->result, "dry_run", r.options.dry_run);
	return r;
}

void recovery_free(struct recovery *r)
{
	codec_release(&r->target);
	codec_release(&r->config);
	codec_release(&r->settings);
	vm_registry_put(&r->saved_vms);
	json_decref(r->directories);
	json_decref(r->intact);
	json_decref(r->bridges);
	json_decref(r->datastores);
	json_decref(r->backups);
	json_decref(r->names);
	json_decref(r->protected);
	json_decref(r->strays);
	json_decref(r->omitted);
	json_decref(r->rehearsed);
	codec_release(&r->before);
}

int recovery_take_lock(struct recovery *r, const char *dir, struct hv_lock **lock)
{
	char path[PATH_MAX];
	int status;

	if (r->options.dry_run || !dir)
		return 0;
	status = vm_datastore_require(r->c->env, dir, r->c->err);
	if (!status)
		status = hv_lock_take(path_format(path, "%s/recovery", dir), lock, r->c->err);
	if (status == -EBUSY)
		return err_set(r->c->err, ERR_BUSY, "a recovery is already running, or 'hv site apply'; wait for it");
	return status;
}

/* It would stop the backups of a working site, and must stay off the datastores of the real one. */
static int begin_rehearsal(struct recovery *r)
{
	VM_SETTINGS_AUTO struct vm_settings jobs = vm_settings_read(r->c->env, &backup_job_section);
	json_auto_t *present = vm_host_datastores(r->c->env);
	const char *name;
	json_t *old;

	if (r->same_site || (json_object_size(jobs.entries) && !backup_is_rehearsal(r->c->env)))
		return err_set(r->c->err, ERR_REFUSED,
			       "cannot rehearse on a site that has its own backups; use a spare host");
	json_object_foreach(r->settings.datastores, name, old)
		if (successor(present, NULL, old))
			return err_set(
				r->c->err, ERR_REFUSED,
				"cannot rehearse: this host has the real site's datastore \"%s\"; remove it here",
				name);
	return r->options.dry_run ? 0 : backup_begin_rehearsal(r->c, r->config.config);
}

/* Accounts and alarms work while the VMs are still being copied. */
static int restore_all(struct recovery *r)
{
	json_auto_t *config = cluster_configuration();
	LOCK_AUTO struct hv_lock *lock = NULL;
	int status = recovery_take_lock(r, js_string(config, "directory"), &lock);

	if (status)
		return status;
	recovery_restore_networks(r);
	status = recovery_restore_shared(r);
	if (!status)
		status = recovery_save_rehearsed(r);
	if (!status)
		status = recovery_restore_vms(r);
	if (!status && !r->options.rehearsal)
		status = recovery_restore_autostart(r);
	if (status) {
		err_wrap(r->c->err, "the recovery is incomplete, and continues when you repeat it");
		return status;
	}
	recovery_restore_policies(r);
	recovery_report_leftovers(r);
	return recovery_save_rehearsed(r);
}

static int op_recover(struct vm_call *c)
{
	RECOVERY_AUTO struct recovery r = recovery_begin(c);
	LOCK_AUTO struct hv_lock *lock = NULL;
	int status;

	r.options.rehearsal |= backup_is_rehearsal(c->env);
	status = recovery_take_lock(&r, c->env->control_dirs[0], &lock);
	js_bool(c->result, "rehearsal", r.options.rehearsal);
	if (!status)
		status = recovery_load_rehearsed(&r);
	if (!status)
		status = load_config(&r);
	if (!status)
		status = recovery_map(&r);
	if (!status)
		status = recovery_plan_vms(&r);
	if (!status && r.options.rehearsal)
		status = begin_rehearsal(&r);
	if (!status)
		status = recovery_create_cluster(&r);
	if (status)
		return status;
	return restore_all(&r);
}

static const struct vm_op operations[] = {
	{ .name = "backup.site.recover",
	  .summary = "restore the settings and VMs of a lost site from a target",
	  .args = VM_ARGS(
		  { "name", VM_ARG_TEXT, VM_ARG_MAIN, "TARGET", NULL },
		  { "dry_run", VM_ARG_FLAG, 0, NULL, "show the plan, and change nothing" },
		  { "config", VM_ARG_TEXT, 0, "CONFIG", "one from 'hv backup site list' (default: the newest)" },
		  { "at", VM_ARG_TEXT, 0, "TIME", "recover the site as it was at this date or time in UTC" },
		  { "allow_older", VM_ARG_FLAG, 0, NULL, "take an older backup where the expected one is lost" },
		  { "replace", VM_ARG_FLAG, 0, NULL, "replace VMs and settings of a rehearsal or of another date" },
		  { "rehearsal", VM_ARG_FLAG, 0, NULL, "make this a test site, which changes nothing of the real one" },
		  { "map_datastore", VM_ARG_NAMES, VM_ARG_MAPPING, "OLD=NEW",
		    "restore the files of a datastore to another (default: the same name)" },
		  { "dir", VM_ARG_DIRECTORY, VM_ARG_SHORT | VM_ARG_WRITTEN, "DATASTORE",
		    "for the VMs and the cluster whose datastore is not mapped" },
		  { "map_bridge", VM_ARG_NAMES, VM_ARG_MAPPING, "OLD=NEW",
		    "connect the networks of a bridge to another" },
		  { "vms", VM_ARG_NAMES, 0, "VM,...", "only these VMs (default: all)" },
		  { "thin", VM_ARG_FLAG, 0, NULL, "restore thick disks as thin ones" },
		  { "no_vms", VM_ARG_FLAG, 0, NULL, "only the settings" },
		  { "no_secrets", VM_ARG_FLAG, 0, NULL, "leave out the settings that need the password" },
		  { "no_cluster", VM_ARG_FLAG, 0, NULL, "create no cluster, and leave out HA and rules" },
		  { "address", VM_ARG_TEXT, 0, "IP",
		    "this host's address in a new cluster (default: its only IPv4 address)" },
		  VM_ARG("password", VM_ARG_TEXT, VM_ARG_SECRET)),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_recover },
};
VM_REGISTER(operations)

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Restores the shared settings, the networks and autostart. */
#include <net/if.h>

#include "backup/site/recover.h"

struct edit {
	struct vm_call call; /* first, so that an editor finds the rest */
	struct recovery *recovery;
	const char *section;
	json_t *saved;
};

/* The attached target is that one, or a copy of it. */
static bool has_former_target(const struct recovery *r, const json_t *entry)
{
	const char *id = js_string(entry, "target_id") ?: "";

	return js_is(r->settings, "target_id", id) || js_is(r->target, "target_id", id);
}

/* A job that ran at once would prune the backups of a site that is only being tested, or is half restored. */
static const char *adapt_job(const struct recovery *r, json_t *job)
{
	const bool was_enabled = js_flag(job, "enabled");

	if (has_former_target(r, job)) {
		js_str(job, "target", js_string(r->target, "target"));
		js_str(job, "target_id", js_string(r->target, "target_id"));
	}
	js_bool(job, "enabled", false);
	return was_enabled ? "disabled; enable it when the recovery is complete" : NULL;
}

static void add_entry(const struct edit *e, json_t *section, const char *name, json_t *saved)
{
	const struct recovery_item item = { e->section, name };
	json_auto_t *entry = json_deep_copy(saved);
	struct recovery *r = e->recovery;
	const char *note = NULL;

	if (strcmp(e->section, BACKUP_TARGET_SECTION) == 0 && has_former_target(r, entry)) {
		json_t *attached = json_object_get(section, js_string(r->target, "name"));

		if (!js_string(attached, "password"))
			json_object_set(attached, "password", json_object_get(entry, "password"));
		recovery_report(r, item, RECOVERY_PRESENT, "the attached target takes its place");
		return;
	}
	if (json_object_get(section, name)) {
		recovery_report(r, item, RECOVERY_PRESENT, NULL);
		return;
	}
	if (strcmp(e->section, BACKUP_SECTION) == 0)
		note = adapt_job(r, entry);
	json_object_set(section, name, entry);
	recovery_report(r, item, RECOVERY_RESTORED, note);
}

static int add_entries(struct vm_call *c, json_t *section)
{
	const struct edit *e = (struct edit *)c;
	const char *name;
	json_t *entry;

	json_object_foreach(e->saved, name, entry)
		add_entry(e, section, name, entry);
	return 0;
}

int recovery_restore_shared(struct recovery *r)
{
	struct edit e = { .call = *r->c, .recovery = r };

	json_object_foreach(json_object_get(r->settings, "shared"), e.section, e.saved) {
		json_auto_t *current = vm_shared_read(r->c->env, e.section), *trial = json_deep_copy(current);
		const int status =
			r->dry_run ? add_entries(&e.call, trial) : vm_shared_edit(&e.call, e.section, add_entries);

		if (status)
			return status;
	}
	return 0;
}

/* ---- networks ---- */

static void restore_network(struct recovery *r, struct recovery_item item, const json_t *saved)
{
	const json_t *for_all = json_object_get(json_object_get(r->settings, "cluster"), "networks");
	const char *old = js_string(saved, "bridge"), *bridge = js_string(r->bridges, old) ?: old;
	const bool shared = r->clustered && string_index(for_all, item.name) >= 0;
	char note[PATH_MAX];
	json_t *args;

	if (bridge && !if_nametoindex(bridge)) {
		recovery_report(
			r, item, RECOVERY_FAILED,
			path_format(note, "this host has no bridge %s; create it, or map it to another", bridge));
		return;
	}
	args = json_deep_copy(saved);
	js_str(args, "name", item.name);
	if (bridge)
		js_str(args, "bridge", bridge);
	recovery_apply(r, item, shared ? "cluster.network.add" : "network.add", args, NULL);
}

void recovery_restore_networks(struct recovery *r)
{
	json_auto_t *present = host_state_member(r->c->env, "networks");
	struct recovery_item item = { .kind = "networks" };
	json_t *saved;

	json_object_foreach(json_object_get(r->settings, "networks"), item.name, saved) {
		if (json_object_get(present, item.name))
			recovery_report(r, item, RECOVERY_PRESENT, NULL);
		else
			restore_network(r, item, saved);
	}
}

/* ---- autostart, which belongs to a host ---- */

static int add_autostart(struct vm_call *c, json_t *state)
{
	const struct edit *e = (struct edit *)c;
	struct recovery *r = e->recovery;
	json_t *autostart;
	const char *uid;

	if (!json_object_get(state, "autostart"))
		json_object_set(state, "autostart", json_object_get(e->saved, "autostart"));
	json_object_foreach(json_object_get(e->saved, "autostart_vms"), uid, autostart) {
		const char *name = js_string(r->names, vm_name_of_uid(json_object_get(r->settings, "vms"), uid));
		json_t *vm = json_object_get(json_object_get(state, "vms"), name);
		const struct recovery_item item = { "autostart", name };

		if (json_object_get(vm, "autostart")) {
			recovery_report(r, item, RECOVERY_PRESENT, NULL);
		} else if (name) {
			json_object_set(vm, "autostart", autostart);
			recovery_report(r, item, RECOVERY_RESTORED, NULL);
		}
	}
	return 0;
}

int recovery_restore_autostart(struct recovery *r)
{
	json_auto_t *state = host_state_current(r->c->env), *trial = json_deep_copy(state);
	json_t *hosts = json_object_get(r->settings, "hosts"), *host;
	struct edit e = { .call = *r->c, .recovery = r };
	struct recovery_item item = { .kind = "autostart" };

	json_object_foreach(hosts, item.name, host) {
		if (json_object_size(hosts) == 1 || is_local_host(item.name))
			e.saved = host;
		else if (json_object_size(json_object_get(host, "autostart_vms")))
			recovery_report(r, item, RECOVERY_SKIPPED, "repeat the recovery on the host of this name");
	}
	return r->dry_run ? add_autostart(&e.call, trial) : host_state_edit(&e.call, add_autostart);
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Restores the shared settings, the networks and autostart. */
#include <net/if.h>

#include "backup/site/apply.h"

struct edit {
	struct vm_call call; /* first, so that an editor finds the rest */
	json_t *saved;
};

/* The attached target is that one, or a copy of it. */
static bool is_former_target(const struct recovery *r, const char *id)
{
	return str_equal(r->settings.target_id, id) || str_equal(r->target.target_id, id);
}

/* A job that ran at once would prune the backups of a site that is half restored. */
static const char *adapt_job(const struct recovery *r, json_t *entry)
{
	struct backup_job job = backup_job_view(entry);
	const bool was_enabled = job.enabled;

	if (is_former_target(r, job.target_id)) {
		job.target = r->target.target;
		job.target_id = r->target.target_id;
	}
	job.enabled = false;
	json_object_update_new(entry, backup_job_encode(&job));
	return was_enabled ? "disabled; enable it when the recovery is complete" : NULL;
}

/* The repository was added for the fetch, with only its address and credentials. */
static void complete_repository(json_t *present, const json_t *saved)
{
	static const char *const policy[] = { "keep", "keep_daily", "keep_weekly", "keep_monthly",
					      "rate", "timeout",    "verify" };

	for (size_t i = 0; i < ARRAY_LEN(policy) && js_is(present, "url", js_string(saved, "url") ?: ""); i++)
		if (!json_object_get(present, policy[i]))
			json_object_set(present, policy[i], json_object_get(saved, policy[i]));
}

static bool review_entry(void *recovery, const char *section_name, const char *name, json_t *entry, json_t *entries)
{
	const struct vm_section *section = vm_section_named(section_name);
	const struct recovery_item item = { section_name, name };
	json_t *present = json_object_get(entries, name);
	struct recovery *r = recovery;

	if (section == &backup_target_section && is_former_target(r, backup_target_view(entry).target_id)) {
		if (!r->target.password)
			json_object_set(json_object_get(entries, r->target.name), "password",
					json_object_get(entry, "password"));
		recovery_report(r, item, RECOVERY_PRESENT, "the attached target takes its place");
		return false;
	}
	if (section == &vm_charge_section)
		return !present;
	/* The report does not list the folder of each VM, so that is replaced without asking. */
	if ((r->options.replace || section == &vm_place_section) && recovery_is_outdated(r, item)) {
		json_object_del(entries, name);
		present = NULL;
	}
	if (section == &vm_place_section) {
		json_object_del(entry, "home_uid"); /* a new host of that name takes its place */
		recovery_note_item(r, item, present ? RECOVERY_PRESENT : RECOVERY_RESTORED);
		return !present;
	}
	if (present) {
		if (section == &offsite_repository_section)
			complete_repository(present, entry);
		recovery_report(r, item, RECOVERY_PRESENT, NULL);
		return false;
	}
	if (r->options.rehearsal && (!section || section->outward)) {
		recovery_report(r, item, RECOVERY_SKIPPED, "a rehearsal does not use the real site's servers");
		return false;
	}
	recovery_report(r, item, RECOVERY_RESTORED, section == &backup_job_section ? adapt_job(r, entry) : NULL);
	return true;
}

int recovery_restore_shared(struct recovery *r)
{
	const struct vm_settings_recovery how = { r->options.dry_run, r->same_site, review_entry, r };

	return vm_settings_recover(r->c, r->settings.json, &how);
}

/* ---- networks ---- */

static void restore_network(struct recovery *r, struct recovery_item item, const json_t *saved)
{
	const json_t *for_all = json_object_get(r->settings.cluster, "networks");
	const char *old = js_string(saved, "bridge"), *bridge = js_string(r->bridges, old) ?: old;
	const bool shared = r->clustered && string_index(for_all, item.name) >= 0;
	char note[PATH_MAX];
	json_t *args;

	if (r->options.rehearsal && old && !js_string(r->bridges, old)) {
		recovery_report(r, item, RECOVERY_SKIPPED,
				"the VMs have the real ones' addresses; name an isolated bridge with --map-bridge");
		return;
	}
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

static bool has_same_vlans(const json_t *a, const json_t *b)
{
	return js_number(a, "vlan") == js_number(b, "vlan") &&
	       strcmp(js_string(a, "trunk") ?: "", js_string(b, "trunk") ?: "") == 0;
}

bool recovery_network_conflicts(const struct recovery *r, const json_t *present, const char *name)
{
	const json_t *own = json_object_get(present, name), *saved = json_object_get(r->settings.networks, name);

	return r->from_file && own && saved && !has_same_vlans(own, saved);
}

void recovery_restore_networks(struct recovery *r)
{
	json_auto_t *present = vm_host_networks(r->c->env);
	struct recovery_item item = { .kind = "networks" };
	json_t *saved;

	json_object_foreach(r->settings.networks, item.name, saved) {
		const json_t *own = json_object_get(present, item.name);

		if (recovery_network_conflicts(r, present, item.name))
			recovery_report(r, item, RECOVERY_FAILED,
					"it has other VLANs here; change the network, or the file");
		else if (own && !json_equal(json_object_get(own, "allow_macs") ?: json_null(),
					    json_object_get(saved, "allow_macs") ?: json_null()))
			recovery_report(r, item, RECOVERY_PRESENT, "it allows other MAC addresses here");
		else if (own)
			recovery_report(r, item, RECOVERY_PRESENT, NULL);
		else
			restore_network(r, item, saved);
	}
}

/* ---- autostart, which belongs to a host ---- */

static int add_autostart_defaults(struct vm_call *c, struct vm_host_settings *state)
{
	const struct edit *e = (struct edit *)c;

	if (!state->autostart)
		state->autostart = json_object_get(e->saved, "autostart");
	return 0;
}

static int add_autostart(struct recovery *r, const json_t *saved)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(r->c->env);
	json_t *autostart;
	const char *uid;

	json_object_foreach(json_object_get(saved, "autostart_vms"), uid, autostart) {
		const char *name = js_string(r->names, vm_registry_name_of(r->saved_vms, uid));
		const struct vm_registration *vm = vm_registry_by_uid(registry, uid);
		const struct recovery_item item = { "autostart", name };

		if (!name || (r->from_file && apply_keeps_autostart(r, item, vm, autostart)))
			continue;
		if (vm && vm->autostart)
			recovery_report(r, item, RECOVERY_PRESENT, NULL);
		else if (vm && vm->elsewhere)
			recovery_report(r, item, RECOVERY_SKIPPED, "another host has the VM now");
		else if (r->options.dry_run || !vm_registry_set_autostart(r->c, uid, autostart))
			recovery_report(r, item, RECOVERY_RESTORED, NULL);
		else
			return -r->c->err->errnum;
	}
	return 0;
}

int recovery_restore_autostart(struct recovery *r)
{
	json_t *hosts = r->settings.hosts, *host;
	struct edit e = { .call = *r->c };
	struct recovery_item item = { .kind = "autostart" };

	json_object_foreach(hosts, item.name, host) {
		if ((json_object_size(hosts) == 1 && !(r->from_file && r->clustered)) || is_local_host(item.name))
			e.saved = host;
		else if (json_object_size(json_object_get(host, "autostart_vms")))
			recovery_report(r, item, RECOVERY_SKIPPED, "repeat the command on the host of this name");
	}
	if (!r->options.dry_run && !r->from_file && vm_host_settings_edit(&e.call, add_autostart_defaults))
		return -r->c->err->errnum;
	return add_autostart(r, e.saved);
}

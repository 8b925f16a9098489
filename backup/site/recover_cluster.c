/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Creates the cluster of a saved site again, with its settings, HA and rules. */
#include "backup/site/apply.h"

static json_t *saved_part(const struct recovery *r, const char *key)
{
	return json_object_get(r->settings.cluster, key);
}

/* The CPU model is chosen again, because the hardware is new. */
int recovery_create_cluster(struct recovery *r)
{
	const struct recovery_item item = { "cluster", r->settings.name ?: "cluster" };
	const char *former = json_string_value(saved_part(r, "directory")), *dir = NULL;
	const char *address = r->options.address;
	const bool wanted = former && !r->options.no_cluster;
	int status;

	if (former && r->clustered) {
		recovery_report(r, item, RECOVERY_PRESENT, NULL);
		return 0;
	}
	if (!wanted) {
		if (address)
			vm_warn(r->c, "the address is not used, because no cluster is created");
		if (former)
			recovery_report(r, item, RECOVERY_SKIPPED, "with its HA settings and rules");
		return 0;
	}
	status = recovery_destination(r, former, &dir);
	if (!status)
		status = cluster_check_address(r->c);
	if (!status)
		status =
			recovery_call(r, item, "cluster.create",
				      json_pack("{s:s, s:s, s:s*}", "dir", dir, "name", item.name, "address", address));
	if (status) {
		err_wrap(r->c->err, "cannot create the cluster");
		return status;
	}
	r->clustered = true;
	recovery_report(r, item, RECOVERY_RESTORED, NULL);
	return 0;
}

/* Only a setting that still has its default is missing. */
static void restore_settings(struct recovery *r, const json_t *config)
{
	json_auto_t *defaults = cluster_default_settings();
	const json_t *current = json_object_get(config, "settings") ?: defaults;
	const uint64_t hosts = max_u64(2, json_object_size(json_object_get(config, "hosts")));
	struct recovery_item item = { .kind = "cluster settings" };
	json_t *standard;

	json_object_foreach(defaults, item.name, standard) {
		json_t *saved = json_object_get(saved_part(r, "settings"), item.name);

		if (!saved || (json_equal(saved, standard) && !recovery_is_outdated(r, item)))
			continue;
		if (!json_equal(json_object_get(current, item.name) ?: standard, standard))
			recovery_report(r, item, RECOVERY_PRESENT, NULL);
		else if (strcmp(item.name, "host_failures") == 0 && (uint64_t)json_integer_value(saved) >= hosts)
			recovery_report(r, item, RECOVERY_SKIPPED, "repeat the command when more hosts have joined");
		else
			recovery_apply(r, item, "cluster.set", json_pack("{s:O}", item.name, saved), NULL);
	}
}

static void restore_protection(struct recovery *r)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(r->c->env);

	VM_REGISTRY_FOREACH(r->saved_vms, vm) {
		const struct recovery_item item = { "HA", js_string(r->names, vm->name) };
		const struct vm_registration *present = vm_registry_by_uid(registry, vm->uid);
		json_auto_t *args = json_deep_copy(vm->ha);

		if (!args || !item.name)
			continue;
		js_str(args, "vm", vm->uid);
		if (js_flag(r->protected, vm->uid))
			recovery_report(r, item, RECOVERY_RESTORED, NULL);
		else if (r->from_file && apply_keeps_ha(r, item, present, vm->ha))
			continue;
		else if (present && present->ha)
			recovery_report(r, item, RECOVERY_PRESENT, NULL);
		else if (present && !present->shared && !r->options.dry_run)
			recovery_report(r, item, RECOVERY_SKIPPED, "the VM is not on a datastore");
		else
			recovery_apply(r, item, "ha.enable", json_incref(args), NULL);
	}
}

/* Returns a host or VM of the rule that is not back, or NULL.  Gives the VMs their present names. */
static const char *translate_rule(const struct recovery *r, const json_t *config, json_t *rule)
{
	json_t *member;
	size_t i;

	vm_members_keep_only_names(rule);
	json_array_foreach(json_object_get(rule, "hosts"), i, member) {
		const char *name = json_string_value(member) ?: "";

		if (!json_object_get(json_object_get(config, "hosts"), name) && !is_local_host(name))
			return name;
	}
	json_array_foreach(json_object_get(rule, "vms"), i, member) {
		const char *name = json_string_value(member) ?: "";

		if (!js_string(r->names, name))
			return name;
		json_string_set(member, js_string(r->names, name));
	}
	return NULL;
}

static void restore_rules(struct recovery *r, const json_t *config)
{
	struct recovery_item item = { .kind = "rules" };
	char note[PATH_MAX];
	json_t *saved;

	json_object_foreach(saved_part(r, "rules"), item.name, saved) {
		json_auto_t *rule = json_deep_copy(saved);
		const size_t needed_vms = json_array_size(json_object_get(rule, "hosts")) ? 1 : 2;
		const char *missing = translate_rule(r, config, rule);

		if (json_object_get(json_object_get(config, "rules"), item.name))
			recovery_report(r, item, RECOVERY_PRESENT, NULL);
		else if (json_array_size(json_object_get(rule, "vms")) < needed_vms)
			recovery_report(r, item, RECOVERY_SKIPPED, "it had too few VMs left to have an effect");
		else if (missing)
			recovery_report(r, item, RECOVERY_SKIPPED,
					path_format(note,
						    r->from_file ? "repeat when %s is here"
								 : "repeat the recovery when %s is back",
						    missing));
		else
			recovery_apply(r, item, "drs.rule.add", json_incref(rule), NULL);
	}
}

void recovery_restore_policies(struct recovery *r)
{
	json_auto_t *config = cluster_configuration();

	if (!r->clustered || r->options.no_cluster)
		return;
	restore_settings(r, config);
	restore_protection(r);
	restore_rules(r, config);
}

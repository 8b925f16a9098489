/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Checks the settings of a step, and saves them or gives them to the supervisor. */
#include "vmops/files/multi_writer.h"
#include "vmops/ops/set/change.h"

#define MAX_CONFIG_BYTES (DICT_MAX_BYTES - 32768u) /* a start and a snapshot add keys */

static void report_new_warnings(struct change *x, const struct hv_machine *changed)
{
	json_t *warning, *old;
	size_t i, k;

	json_array_foreach(changed->warnings, i, warning) {
		bool known = false;

		json_array_foreach(x->m->warnings, k, old)
			known |= json_equal(old, warning);
		if (!known)
			vm_warn(x->c, "%s", json_string_value(warning));
	}
}

static void report_unknown_networks(struct change *x, const struct hv_machine *changed)
{
	CODEC_AUTO struct vm_host_settings state = { 0 };
	char key[PATH_MAX];

	for (const struct hv_nic *n = changed->nics; n < changed->nics + changed->n_nics; n++)
		if (js_string(x->settings, path_format(key, "ethernet%u.networkName", n->index)) &&
		    !vm_host_settings_read(x->c->env, &state, NULL) && !json_object_get(state.networks, n->network))
			vm_warn(x->c,
				"this host has no network \"%s\", so the VM cannot start here; see 'hv network list'",
				n->network);
}

static int check_new_disks_visible(struct change *x, struct hv_machine *changed)
{
	vm_load_running_hardware(x->c->env, changed);
	for (const struct hv_drive *d = changed->drives; d < changed->drives + changed->n_drives; d++)
		if (!hv_machine_drive(x->m, d->node) && hv_drive_is_hidden(changed, d))
			return err_set(x->c->err, ERR_BUSY,
				       "cannot add %s: an earlier release has started the VM, so the guest sees only "
				       "%u units of pvscsi; power it off first, or use another adapter",
				       d->node, HV_PVSCSI_UNITS);
	return 0;
}

static int check_applied(struct change *x, const struct dict *former, const struct hv_machine *changed)
{
	const json_t *args = x->c->args;
	const struct hv_change change = { former, x->m, changed,
					  json_object_get(args, "add_disk") || js_string(args, "attach_disk") };
	const struct hv_config rejected = hv_config_of_json(changed->rejected);
	struct err cause;
	const char *key;
	json_t *value;

	json_object_foreach(x->settings, key, value) {
		const char *why = rejected.get(rejected.source, key);

		if (why)
			return err_set(x->c->err, ERR_INVALID, "cannot change the VM: %s", why);
		if (json_object_get(json_object_get(args, "settings"), key) &&
		    hv_change_check(&change, key, json_string_value(value), &cause))
			return err_set(x->c->err, ERR_INVALID, "cannot change the VM: %s", cause.msg);
	}
	return 0;
}

static int check_new_multi_writers(struct change *x, const struct dict *former, const struct hv_machine *changed)
{
	char key[PATH_MAX];
	int r = 0;

	for (const struct hv_drive *d = changed->drives; d < changed->drives + changed->n_drives && !r; d++) {
		const struct hv_drive *was = hv_machine_drive(x->m, d->node);

		if (d->multi_writer &&
		    (!was || !str_equal(was->path, d->path) ||
		     !str_equal(dict_get(former, path_format(key, "%s.sharing", d->node)), dict_get(x->config, key))))
			r = multi_writer_check_disk(x->c->env, changed, d, x->c->err);
	}
	return r;
}

static int check_size(struct change *x, const struct dict *former)
{
	const size_t bytes = dict_bytes(x->config);

	if (bytes <= MAX_CONFIG_BYTES || bytes <= dict_bytes(former))
		return 0;
	return err_set(x->c->err, ERR_RANGE,
		       "cannot change the VM: its settings would take %zu KiB, and the limit is %u; "
		       "shorten or remove some",
		       bytes >> 10, MAX_CONFIG_BYTES >> 10);
}

int change_commit(struct change *x)
{
	MACHINE_AUTO struct hv_machine *changed = NULL;
	DICT_AUTO struct dict *former = NULL;
	struct vm_call *c = x->c;
	FD_AUTO int admission = -1;
	int r;

	hv_settings_replace_aliases(x->settings);
	r = hv_dict_read(c->vmx, &former, c->err);
	if (!r)
		r = settings_apply(x->settings, x->config, c->err);
	if (!r)
		r = check_size(x, former);
	if (!r)
		r = hv_machine_from_dict(x->config, c->vmx, c->store, &changed, c->err);
	if (!r)
		r = check_applied(x, former, changed);
	if (!r)
		r = check_new_multi_writers(x, former, changed);
	if (r || js_flag(c->args, "check"))
		return r;
	r = vm_quota_claim_config(c, x->config);
	if (r)
		return r;
	report_new_warnings(x, changed);
	if (!x->guard.sv) {
		report_unknown_networks(x, changed);
		hv_layout_follow_adapter(x->m, changed, x->settings);
		return settings_save(x->settings, c->store, c->vmx, c->err);
	}
	r = check_new_disks_visible(x, changed);
	if (!r)
		r = vm_admit_change(c->env, x->m, changed, &admission, c->err);
	if (!r)
		r = supervisor_call(c, x->guard.sv, "reconfigure", json_pack("{s:O}", "settings", x->settings));
	return r;
}

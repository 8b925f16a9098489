/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The options of a cluster: hv cluster set. */
#include "cluster/changes.h"

#define MODEL_CHARS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._,+-"

json_t *cluster_default_settings(void)
{
	return json_pack("{s:i, s:s, s:i, s:i, s:b, s:s}", "host_failures", 1, "drs", "manual", "drs_interval", 300,
			 "drs_threshold", 20, "ha_default", false, "memory_overcommit", "1");
}

int cluster_check_cpu_model(struct vm_call *c, const char *model)
{
	struct hv_cpu_support cpu;
	int r;

	if (strlen(model) >= HV_CPU_MODEL_MAX || model[strspn(model, MODEL_CHARS)])
		return err_set(c->err, ERR_INVALID, "\"%s\" is not a CPU model; use NAME[,+FEATURE][,-FEATURE]...",
			       model);
	r = hv_cpu_examine(HV_ACCEL_AUTO, NULL, model, &cpu, c->err);
	if (!r && !cpu.level)
		return err_set(c->err, ERR_INVALID, "QEMU has no CPU model \"%s\"; see 'qemu-system-x86_64 -cpu help'",
			       model);
	if (!r && *cpu.missing)
		vm_warn(c, "this host lacks features of the CPU model %s: %s", model, cpu.missing);
	return r;
}

void cluster_warn_of_unprotected(struct vm_call *c)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	unsigned unprotected = 0;

	VM_REGISTRY_FOREACH(registry, vm)
		unprotected += vm->shared && !vm->ha;
	if (unprotected && vm_cluster_options(c->env).ha_default)
		vm_warn(c, "only new VMs get HA by default, and %u of the present ones have none; use 'hv ha enable'",
			unprotected);
}

static void warn_of_missing_swap(struct vm_call *c, unsigned percent)
{
	json_auto_t *reports = reports_live();
	const char *host;
	json_t *report;

	json_object_foreach(reports, host, report)
		if (js_number(report, "swap_bytes") < js_number(report, "memory_bytes") / 100 * (percent - 100))
			vm_warn(c, "host %s has only %llu MiB of swap, and is overcommitted by at most that much", host,
				(unsigned long long)(js_number(report, "swap_bytes") / MIB));
}

static int check_defaults(struct vm_call *c)
{
	const char *ratio = js_string(c->args, "memory_overcommit") ?: "1";
	const unsigned percent = vm_overcommit_percent(ratio);

	if (!percent)
		return err_set(c->err, ERR_RANGE, "\"%s\" is not a ratio from 1 to %u; write it as 1.5 or 150%%", ratio,
			       VM_MAX_OVERCOMMIT);
	warn_of_missing_swap(c, percent);
	return 0;
}

int cluster_change_settings(struct vm_call *c, json_t *config)
{
	json_t *s = json_object_get(config, "settings");

	json_object_update(s, (json_t *)c->args);
	json_object_update(c->result, s);
	if (js_number(s, "drs_interval") < 5 || js_number(s, "drs_interval") > 86400)
		return err_set(c->err, ERR_RANGE, "the DRS interval must be 5 to 86400 seconds");
	if (js_number(s, "drs_threshold") < 1 || js_number(s, "drs_threshold") > 100)
		return err_set(c->err, ERR_RANGE, "the DRS threshold must be 1 to 100 percent");
	if (js_number(c->args, "host_failures") >= max_u64(2, json_object_size(json_object_get(config, "hosts"))))
		return err_set(c->err, ERR_RANGE, "the number of host failures must be less than the number of hosts");
	return 0;
}

static int op_set(struct vm_call *c)
{
	const char *model = js_string(c->args, "cpu_model");
	int r;

	if (!json_object_size(c->args))
		return err_set(c->err, ERR_INVALID, "no setting was given; see 'hv cluster set --help'");
	r = model ? cluster_check_cpu_model(c, model) : 0;
	if (!r)
		r = check_defaults(c);
	if (!r)
		r = config_edit(c, true, cluster_change_settings);
	if (model)
		vm_warn(c, "running VMs keep their CPU model until they are powered off");
	if (!r && js_number(c->args, "host_failures"))
		admission_warn(c);
	if (!r && js_flag(c->args, "ha_default"))
		cluster_warn_of_unprotected(c);
	return r;
}

static const struct vm_op operations[] = {
	{ .name = "cluster.set",
	  .summary = "change the cluster's settings",
	  .args = VM_ARGS({ "cpu_model", VM_ARG_TEXT, 0, "MODEL", "QEMU CPU model for VMs that start from now on" },
			  { "host_failures", VM_ARG_NUMBER, 0, "N",
			    "keep capacity for this many failed hosts; 0: no admission control (default: 1)" },
			  CLUSTER_HA_DEFAULT_OPTION,
			  { "memory_overcommit", VM_ARG_TEXT, 0, "RATIO",
			    "let VMs use this multiple of a host's memory, within its swap (default: 1)" },
			  { "drs", VM_ARG_CHOICE, 0, "manual|automatic",
			    "whether DRS places and migrates VMs by itself (default: manual)" },
			  { "drs_interval", VM_ARG_NUMBER, 0, "SECONDS", "time between automatic runs (default: 300)" },
			  { "drs_threshold", VM_ARG_NUMBER, 0, "N",
			    "balance loads that differ by more than N percent of a host (default: 20)" }),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_set },
};
VM_REGISTER(operations)

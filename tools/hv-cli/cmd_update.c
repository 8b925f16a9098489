/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Subcommands of Update Manager. */
#include <stdio.h>

#include "tools/hv-cli/hv.h"

#define UPDATE_COLUMNS "UPDATE=name INSTALLED=installed AVAILABLE=available"
#define HOST_COLUMNS "HOST=name TYPE=type SYSTEM=system COMPLIANCE=compliance MISSING=missing SCANNED=time ERROR=error"

static void print_section(const char *title, const json_t *result, const char *key, const char *columns)
{
	if (!json_array_size(json_object_get(result, key)))
		return;
	printf("\n%s:\n", title);
	hv_print_table(json_object_get(result, key), columns);
}

static void print_baseline(const json_t *result)
{
	if (!json_array_size(json_object_get(result, "packages")))
		puts("Packages:        all available upgrades");
	hv_print_fields(result,
			"Packages=packages Bundle=bundle Health check=health_check Health timeout=health_timeout "
			"Step timeout=timeout");
}

static void print_scan(const json_t *result)
{
	json_t *host;
	size_t i;

	hv_print_table(json_object_get(result, "hosts"), HOST_COLUMNS);
	json_array_foreach(json_object_get(result, "hosts"), i, host)
		print_section(cli_str(host, "name"), host, "updates", UPDATE_COLUMNS);
}

static void print_status(const json_t *result)
{
	hv_print_fields(result, "Remediation=state");
	print_section("Progress", result, "run", "HOST=name PHASE=phase SINCE=time ERROR=error");
	print_section("Hosts", result, "hosts", HOST_COLUMNS);
	print_section("Guests", result, "guests",
		      "VM=name COMPLIANCE=compliance MISSING=missing SCANNED=time ERROR=error");
}

static void print_guest(const json_t *result)
{
	hv_print_fields(result, "VM=name Compliance=compliance Updated=updated Rebooted=rebooted");
	print_section("Installed", result, "installed", "UPDATE=name FROM=installed TO=available");
	print_section("Missing", result, "updates", UPDATE_COLUMNS);
}

/* With selectors, every operand is a package. */
static int refuse_second_vm(struct cli *c, json_t *args)
{
	const struct vm_env env = { .control_dirs = c->control_dirs, .state_dir = c->state_dir };
	VM_REGISTRY_AUTO struct vm_registry *registry = js_string(args, "vm") ? vm_registry_get(&env) : NULL;

	for (int i = 1; i < c->nargs; i++)
		if (vm_registry_find(registry, c->args[i]))
			return hv_usage_error(
				"%s is a VM; for both VMs give --vms %s,%s, or for the package --vms %s %s", c->args[i],
				c->args[0], c->args[i], c->args[0], c->args[i]);
	return EXIT_OK;
}

const struct hv_command hv_update_commands[] = {
	{ .verb.name = "update baseline", .print = print_baseline },
	{ .verb.name = "update scan", .print = print_scan },
	{ .verb.name = "update remediate", .print = print_status },
	{ .verb.name = "update status", .print = print_status },
	{ .verb.name = "update cancel", .print = print_status },
	{ .verb.name = "update guest scan", .prepare = refuse_second_vm, .print = print_guest },
	{ .verb.name = "update guest remediate", .prepare = refuse_second_vm, .print = print_guest },
	{ .verb.name = NULL },
};

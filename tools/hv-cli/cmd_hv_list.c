/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* hv list, status and top. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tools/hv-cli/hv.h"

static void print_table(json_t *machines)
{
	json_t *m;
	size_t i;

	printf("%-24s %-10s %5s %10s %6s  %s\n", "NAME", "STATE", "CPUS", "MEMORY", "DRIVES", "FILE");
	json_array_foreach(machines, i, m) {
		const char *name = js_string(m, "registered") ?: js_string(m, "name") ?: "?";
		const int width = cli_name_width(name);

		cli_print_name(name);
		printf("%*s %-10s %5lld %7lld MB %6zu  %s", width < 24 ? 24 - width : 0, "",
		       js_flag(m, "template") ? "template" : js_string(m, "state"),
		       json_integer_value(json_object_get(m, "cpus")),
		       json_integer_value(json_object_get(m, "memory_bytes")) >> 20,
		       json_array_size(json_object_get(m, "drives")),
		       json_string_value(json_object_get(m, "vmx")));
		if (js_string(m, "host"))
			printf("  (host %s)", js_string(m, "host"));
		if (js_flag(m, "stale"))
			printf("  (last known)");
		putchar('\n');
	}
}

/* Adds the host's VMs to those of the current directory.  One that is in both keeps its relative path. */
static int add_host_vms(struct cli *c, json_t *machines)
{
	json_auto_t *host = NULL, *found = json_object();
	int r = hv_call(c, "list", NULL, &host);
	char real[PATH_MAX];
	json_t *m;
	size_t i;

	json_array_foreach(machines, i, m)
		json_object_set_nocheck(found, realpath(js_string(m, "vmx"), real), m);
	json_array_foreach(json_object_get(host, "machines"), i, m) {
		json_t *same = json_object_get(found, js_string(m, "vmx"));

		if (!js_flag(m, "remote") && !(js_flag(host, "clustered") && js_number(m, "pid")))
			json_object_del(m, "host");
		if (js_flag(m, "remote")) {
			json_object_del(same, "host");
			json_object_del(same, "state");
		}
		if (json_object_update_missing(same, m))
			json_array_append(machines, m);
	}
	return r;
}

static int run_list(struct cli *c)
{
	json_t *dirs = c->nargs ? json_array() : json_pack("[s]", "."), *machines, *m;
	json_auto_t *result = NULL;
	size_t i;
	int r;

	for (int k = 0; k < c->nargs; k++)
		json_array_append_new(dirs, json_string_nocheck(c->args[k]));
	r = hv_call(c, "list", json_pack("{s:o}", "dirs", dirs), &result);
	if (r)
		return r;
	machines = json_object_get(result, "machines");
	r = c->nargs ? EXIT_OK : add_host_vms(c, machines);
	json_array_foreach(machines, i, m) {
		if (vm_state_of(m) == VM_STATE_INVALID) {
			cli_error(c, "%s", js_string(m, "error"));
			r = EXIT_FAILED;
		}
	}
	if (c->json)
		cli_print_json(json_incref(result));
	else
		print_table(machines);
	return js_flag(result, "incomplete") ? EXIT_FAILED : r;
}

static int ask_guest(struct cli *c, json_t *args)
{
	(void)c;
	js_bool(args, "guest", true);
	return EXIT_OK;
}

static void print_attributes(json_t *attributes)
{
	json_auto_t *rows = json_array();
	const char *name;
	json_t *value;

	if (!json_object_size(attributes))
		return;
	json_object_foreach(attributes, name, value)
		json_array_append_new(rows, json_pack("{s:s, s:O}", "name", name, "value", value));
	putchar('\n');
	hv_print_table(rows, "ATTRIBUTE=name VALUE=value");
}

static void print_status(const json_t *vm)
{
	hv_print_fields(vm, "Name=name Configuration=vmx State=state Reason=reason Host=host Error=error "
			"Folder=folder Pool=pool Tags=tags Home host=home HA priority=ha.priority "
			"Last exit=last_exit.reason Exit detail=last_exit.detail Started (UTC)=started CPUs=cpus "
			"Memory=memory_bytes After balloon=balloon_bytes Firmware=firmware Accelerator=options.accel "
			"Guest panic=panicked Last alert=alert.message Guest agent=agent Guest service=guest_service "
			"Customization=customization Guest name=guest_info.host_name IP addresses=ip_addresses VNC socket=vnc_socket VNC address=vnc_address "
			"Serial log=serial_log Log=log Autostart order=autostart.order");
	if (json_array_size(json_object_get(vm, "drives"))) {
		putchar('\n');
		hv_print_table(json_object_get(vm, "drives"), "DRIVE=node TYPE=kind SIZE=bytes FILE=file");
	}
	if (json_array_size(json_object_get(vm, "nics"))) {
		putchar('\n');
		hv_print_table(json_object_get(vm, "nics"), "NIC=node MODEL=model MAC=mac NETWORK=network");
	}
	print_attributes(json_object_get(vm, "attributes"));
}

static int top_once(struct cli *c)
{
	json_auto_t *result = NULL;
	int r = hv_call(c, "top", NULL, &result);

	if (r || c->json)
		return r ?: cli_report(c, json_incref(result));
	hv_print_table(json_object_get(result, "machines"), "NAME=name STATE=state CPUS=cpus CPU%=usage.cpu_percent "
		       "MEMORY=memory_bytes RESIDENT=usage.memory_bytes IOPS=usage.disk_iops PID=pid");
	return EXIT_OK;
}

static int run_top(struct cli *c)
{
	if (!cli_has(c, 'w') && !c->json && isatty(STDOUT_FILENO))
		c->value['w'] = "2";
	return cli_repeat(c, top_once);
}

const struct hv_command hv_list_commands[] = {
	{ .verb = { "list", "[DIR...]", "list VMs\n\n"
		    "Lists the VMs in each DIR and its subdirectories.  Without a DIR, lists those in the current\n"
		    "directory and all that are registered or running on this host.", NULL, 0, -1, run_list } },
	{ .verb.name = "status", .prepare = ask_guest, .print = print_status },
	{ .verb = { "top", "", "show the CPU, memory and disk use of running VMs",
		    HV_OPTS({ 'w', "watch", "SECONDS", "repeat at this interval (default: 2 on a terminal)" }), 0, 0, run_top } },
	{ .verb.name = NULL },
};

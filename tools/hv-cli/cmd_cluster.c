/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Subcommands for clusters, migration, HA, DRS and maintenance mode. */
#include <stdio.h>
#include <string.h>

#include "tools/hv-cli/hv.h"

static void print_cluster(const json_t *result)
{
	if (!js_flag(result, "clustered"))
		puts("This host is not in a cluster.");
	hv_print_fields(result,
			"Cluster=name Directory=directory Quorum=quorum CPU model=cpu_model "
			"Host failures=host_failures HA for new VMs=ha_default Memory overcommit=memory_overcommit "
			"DRS=drs DRS interval=drs_interval DRS threshold=drs_threshold");
	putchar('\n');
	hv_print_table(
		json_object_get(result, "hosts"),
		"HOST=name ADDRESS=address STATE=state COORDINATOR=coordinator MAINTENANCE=maintenance MODE=mode "
		"VMS=vms CPUS=cpus MHZ-USED=cpu_demand_mhz MEMORY=memory_bytes USED=memory_demand_bytes");
}

static void print_migration(const json_t *result)
{
	char size[32];

	cli_human_size(js_number(result, "transferred_bytes"), size);
	if (json_object_get(result, "total_ms"))
		printf("migrated from %s to %s: %s in %.1f s, downtime %llu ms\n", cli_str(result, "from"),
		       cli_str(result, "host"), size, (double)js_number(result, "total_ms") / 1000,
		       (unsigned long long)js_number(result, "downtime_ms"));
	else
		printf("the VM can migrate to %s\n", cli_str(result, "host"));
}

static void print_moves(const json_t *result)
{
	if (json_array_size(json_object_get(result, "moves")))
		hv_print_table(json_object_get(result, "moves"), "VM=vm FROM=from TO=to REASON=reason");
	else
		puts("no VM to migrate");
}

static int read_token(struct cli *c, json_t *args)
{
	char token[8192];

	if (strcmp(c->args[0], "-") == 0 && scanf("%8191s", token) == 1)
		json_object_set_new(args, "token", js_utf8(token));
	return EXIT_OK;
}

const struct hv_command hv_cluster_commands[] = {
	{ .verb.name = "cluster adopt", .print = print_cluster },
	{ .verb.name = "cluster create", .print = print_cluster },
	{ .verb.name = "cluster join", .prepare = read_token, .print = print_cluster },
	{ .verb.name = "cluster status", .print = print_cluster },
	{ .verb.name = "migrate", .print = print_migration },
	{ .verb.name = "host maintenance enter", .print = print_moves },
	{ .verb.name = "host prepare-shutdown", .print = print_moves },
	{ .verb.name = "drs plan", .print = print_moves },
	{ .verb.name = "drs apply", .print = print_moves },
	{ .verb.name = NULL },
};

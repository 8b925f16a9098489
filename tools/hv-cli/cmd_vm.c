/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Subcommands that change the power state or the configuration of a VM. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "tools/hv-cli/hv.h"

static void print_state(const json_t *result)
{
	printf("%s: %s", cli_str(result, "vmx"), cli_str(result, "state"));
	if (js_string(result, "host"))
		printf(" (host %s)", js_string(result, "host"));
	putchar('\n');
}

static int refuse_repeats(struct cli *c, json_t *args)
{
	const char *values[2];

	(void)args;
	for (const struct cli_opt *o = c->verb->opts; o->key; o++)
		if (cli_values(c, o->key, values, 2) > 1 && !str_ends_nocase(o->name, "property") &&
		    !vm_arg_named(vm_op_named("batch.list"), o->name))
			return hv_usage_error("--%s can be given only once; use separate commands", o->name);
	return EXIT_OK;
}

static int confirm_delete(struct cli *c, json_t *args)
{
	char answer[16];

	if (!js_string(args, "vm") || cli_has(c, 'y') || !isatty(STDIN_FILENO))
		return EXIT_OK;
	fprintf(stderr, "Permanently delete %s with its disks and snapshots? [y/N] ", c->args[0]);
	return fgets(answer, sizeof(answer), stdin) && (*answer == 'y' || *answer == 'Y') ? EXIT_OK : EXIT_REFUSED;
}

const struct hv_command hv_vm_commands[] = {
	{ .verb.name = "start", .print = print_state },
	{ .verb.name = "stop", .print = print_state },
	{ .verb.name = "pause", .print = print_state },
	{ .verb.name = "resume", .print = print_state },
	{ .verb.name = "suspend", .print = print_state },
	{ .verb.name = "set", .prepare = refuse_repeats },
	{ .verb = { .name = "delete", .opts = HV_OPTS({ 'y', "yes", NULL, "do not ask" }) },
	  .prepare = confirm_delete },
	{ .verb.name = NULL },
};

/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include <stdio.h>
#include <string.h>

#include "tools/hv-cli/hv.h"

/* Every snapshot subcommand accepts all options, so that scripts can pass the same ones to each. */
static int prepare(struct cli *c, json_t *args)
{
	const struct vm_op *op = hv_operation(c->verb->name);
	char name[PATH_MAX];

	for (const struct cli_opt *o = c->verb->opts; o->key; o++) {
		if (!cli_has(c, o->key) || vm_arg_named(op, hv_respell(name, o->name, '-', '_')))
			continue;
		if (strcmp(op->name, "snapshot.delete-all") == 0 && strcmp(name, "name") == 0)
			return hv_usage_error("snapshot delete-all cannot select by --name; "
					      "use 'hv snapshot delete VM NAME'");
		cli_error(c, "warning: the option \"%s\" does not apply to %s", name, c->verb->name);
	}
	if (!(op->flags & VM_OP_CHANGES))
		js_bool(args, "partial", !c->json);
	return EXIT_OK;
}

static void print_change(const json_t *result)
{
	if (js_number(result, "id"))
		printf("%llu\n", (unsigned long long)js_number(result, "id"));
	if (js_flag(result, "running"))
		fprintf(stderr, "hv: VM disk I/O was paused for %.1f ms\n", (double)js_number(result, "paused_us") / 1000);
}

static const char *remark_on(const json_t *snapshot)
{
	if (js_flag(snapshot, "deleting"))
		return " (being deleted)";
	if (js_flag(snapshot, "memory"))
		return " (with memory)";
	if (js_is(snapshot, "consistency", "quiesced"))
		return " (quiesced)";
	return js_is(snapshot, "consistency", "crash-consistent") ? " (crash-consistent)" : "";
}

static void print_list(const json_t *result)
{
	char when[32];
	json_t *s;
	size_t i;

	printf("%6s %6s  %-19s  %s\n", "ID", "PARENT", "CREATED (UTC)", "NAME");
	json_array_foreach(json_object_get(result, "snapshots"), i, s) {
		hv_format_time(js_number(s, "created_us") / 1000000, when);
		printf("%c%5u %6u  %s  %s%s\n", js_flag(s, "current") ? '*' : ' ', (unsigned)js_number(s, "id"),
		       (unsigned)js_number(s, "parent"), when, js_string(s, "name"), remark_on(s));
	}
}

const struct hv_command hv_snapshot_commands[] = {
	{ .verb.name = "snapshot create", .prepare = prepare, .print = print_change, .group_options = true },
	{ .verb.name = "snapshot list", .prepare = prepare, .print = print_list, .group_options = true },
	{ .verb.name = "snapshot revert", .prepare = prepare, .print = print_change, .group_options = true },
	{ .verb.name = "snapshot delete", .prepare = prepare, .print = print_change, .group_options = true },
	{ .verb.name = "snapshot delete-all", .prepare = prepare, .print = print_change, .group_options = true },
	{ .verb.name = "snapshot consolidate", .prepare = prepare, .print = print_change, .group_options = true },
	{ .verb.name = NULL },
};

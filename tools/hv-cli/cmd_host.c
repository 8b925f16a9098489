/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* hv events, metrics and the checks. */
#include <stdio.h>

#include "tools/hv-cli/hv.h"

enum { EVENTS_HOST = HV_FIRST_OPTION };

static void print_text(const json_t *result)
{
	fputs(cli_str(result, "text"), stdout);
}

void hv_print_checks(const json_t *result)
{
	char line[PATH_MAX];
	json_t *check;
	size_t i;

	json_array_foreach(json_object_get(result, "checks"), i, check) {
		cli_print_name(path_format(line, "%-8s %s: %s", cli_str(check, "status"), cli_str(check, "topic"),
					   cli_str(check, "detail")));
		putchar('\n');
		if (js_string(check, "remedy"))
			printf("%-8s remedy: %s\n", "", js_string(check, "remedy"));
	}
}

static void print_event(const struct cli *c, const json_t *event)
{
	const char *host = js_string(event, "host");
	char when[32], line[PATH_MAX];

	hv_format_time(js_number(event, "time"), when);
	if (c->json)
		json_dumpf(event, stdout, JSON_COMPACT);
	else
		cli_print_name(path_format(line, "%s  %s%s%-18s %s: %s", when, host ?: "", host ? "  " : "",
					   cli_str(event, "type"), js_string(event, "subject") ?: "host",
					   cli_str(event, "message")));
	putchar('\n');
}

static int run_events(struct cli *c)
{
	const bool follow = cli_has(c, 'f');
	json_int_t last = 0;

	do {
		json_auto_t *result = NULL;
		int r = hv_call(
			c, "events",
			json_pack("{s:I, s:i, s:s*}", "since", last, "wait", follow, "host", c->value[EVENTS_HOST]),
			&result);
		json_t *event;
		size_t i;

		if (r)
			return r;
		if (c->json && !follow)
			return cli_print_json(json_incref(result));
		json_array_foreach(json_object_get(result, "events"), i, event)
			print_event(c, event);
		last = (json_int_t)js_number(result, "last");
	} while (follow && !fflush(stdout) && !cli_is_interrupted());
	return EXIT_OK;
}

static const struct cli_opt events_opts[] = {
	{ 'f', "follow", NULL, "wait for new events" },
	{ EVENTS_HOST, "host", "HOST", "only those of this host (default: of the whole cluster)" },
	{ 0 },
};

const struct hv_command hv_host_commands[] = {
	{ .verb = { "events", "", "show the event history", events_opts, 0, 0, run_events } },
	{ .verb.name = "check", .print = hv_print_checks, .failures = "errors" },
	{ .verb.name = "host check", .print = hv_print_checks, .failures = "errors" },
	{ .verb.name = "datastore evacuate", .failures = "errors" },
	{ .verb.name = "host logs", .print = print_text },
	{ .verb.name = "log", .print = print_text },
	{ .verb.name = "metrics", .print = print_text },
	{ .verb.name = NULL },
};

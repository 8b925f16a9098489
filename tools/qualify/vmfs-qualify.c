/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* vmfs-qualify: options and the report. */
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>

#include "nfs/nfs.h"
#include "qualify/qualify.h"
#include "tools/lib/cli.h"
#include "tools/lib/version.h"

#define MAX_SECONDS 604800u

enum { OPT_HOSTS = 'n', OPT_DURATION = 't', OPT_TIMEOUT = 'w', OPT_CLEAN = 'c' };

static const struct cli_opt options[] = {
	{ OPT_HOSTS, "hosts", "N", "number of hosts that run this command, 2 to 16 (default: 2)" },
	{ OPT_DURATION, "duration", "SECONDS", "length of the workload (default: 300)" },
	{ OPT_TIMEOUT, "timeout", "SECONDS", "wait this long for a host or the array (default: 900)" },
	{ OPT_CLEAN, "clean", NULL, "only remove the data and keys of an interrupted run" },
	{ 0 },
};

static bool parse_number(const struct cli *c, int key, unsigned min, unsigned max, unsigned *value)
{
	const struct cli_opt *option = options;
	uint64_t n = *value;

	while (option->key != key)
		option++;
	if (cli_has(c, key) && !number_parse(c->value[key], min, max, &n)) {
		cli_error(c, "--%s needs a number from %u to %u", option->name, min, max);
		return false;
	}
	*value = (unsigned)n;
	return true;
}

static void announce(void *ctx, const char *phase)
{
	struct cli *c = ctx;

	cli_progress_end(c);
	if (strcmp(c->progress_mode, "json") != 0)
		fprintf(stderr, "%s\n", phase);
}

static void print_json(const struct qualify_report *report)
{
	json_t *o = json_object(), *lun = js_obj(o, "lun"), *checks = js_obj(o, "checks"), *hosts = js_arr(o, "hosts");

	js_str(o, "version", lunette_version);
	js_str(o, "verdict", qualify_grade_to_str(report->verdict));
	js_bool(o, "needs_cleaning", report->needs_cleaning);
	if (report->advice)
		js_str(o, "advice", report->advice);
	js_str(lun, "vendor", report->identity.vendor);
	js_str(lun, "model", report->identity.model);
	js_str(lun, "revision", report->identity.revision);
	js_u64(lun, "size", report->size_bytes);
	js_str(lun, "write_cache", bio_cache_to_str(report->write_cache));
	for (unsigned i = 0; i < QUALIFY_CHECKS; i++) {
		json_t *check = js_obj(checks, qualify_check_to_str(i));

		js_str(check, "result", qualify_grade_to_str(report->check[i].grade));
		js_str(check, "detail", report->check[i].text);
	}
	for (const struct qualify_host *h = report->host; h < report->host + report->hosts; h++) {
		json_t *host = js_add(hosts);

		js_str(host, "name", h->name);
		js_u64(host, "writes", h->writes);
		js_u64(host, "faults", h->faults);
		js_u64(host, "longest_pause_ms", h->pause_ms);
	}
	cli_print_json(o);
}

static void print_text(const struct qualify_report *report)
{
	static const char *const meanings[] = {
		[QUALIFY_PASSED] = "the array is fit for a shared datastore",
		[QUALIFY_LIMITED] = "the array can hold a shared datastore, with the limits above",
		[QUALIFY_INCOMPLETE] = "nothing failed, but not everything was tested",
		[QUALIFY_FAILED] = "do not put a shared datastore on this array",
	};
	const struct bio_identity *id = &report->identity;
	char size[16];

	cli_human_size(report->size_bytes, size);
	printf("Lunette:     %s\n", lunette_version);
	printf("LUN:         %s %s %s, %s\n", id->vendor, id->model, id->revision, size);
	printf("Write cache: %s\n\n", bio_cache_to_str(report->write_cache));
	printf("%-12s %-11s %s\n", "CHECK", "RESULT", "DETAIL");
	for (unsigned i = 0; i < QUALIFY_CHECKS; i++)
		printf("%-12s %-11s %s\n", qualify_check_to_str(i), qualify_grade_to_str(report->check[i].grade),
		       report->check[i].text);
	printf("\n%-24s %8s %7s %14s\n", "HOST", "WRITES", "FAULTS", "LONGEST PAUSE");
	for (const struct qualify_host *h = report->host; h < report->host + report->hosts; h++)
		printf("%-24s %8" PRIu64 " %7" PRIu64 " %11" PRIu64 " ms\n", h->name, h->writes, h->faults,
		       h->pause_ms);
	if (report->advice)
		printf("\nAdvice: %s\n", report->advice);
	printf("\nVerdict: %s (%s)\n", qualify_grade_to_str(report->verdict), meanings[report->verdict]);
}

static void add_verdict(void *checks, const char *name, const char *claim, const char *failure)
{
	json_t *check = js_obj(checks, name);

	js_str(check, "result", qualify_grade_to_str(failure ? QUALIFY_FAILED : QUALIFY_PASSED));
	js_str(check, "detail", failure ?: claim);
}

static void print_share(json_t *report)
{
	const char *name;
	json_t *check;

	printf("Lunette:     %s\nShare:       %s\n\n", lunette_version, js_string(report, "share"));
	printf("%-12s %-11s %s\n", "CHECK", "RESULT", "DETAIL");
	json_object_foreach(json_object_get(report, "checks"), name, check)
		printf("%-12s %-11s %s\n", name, js_string(check, "result"), js_string(check, "detail"));
	printf("\nAdvice: %s\n\nVerdict: %s\n", js_string(report, "advice"), js_string(report, "verdict"));
}

static int run_on_share(struct cli *c)
{
	json_auto_t *report = json_object();
	struct nas_url url;
	struct err err;
	int r;

	if (cli_has(c, OPT_HOSTS) || cli_has(c, OPT_DURATION) || cli_has(c, OPT_TIMEOUT) || cli_has(c, OPT_CLEAN)) {
		cli_error(c, "a share is tested by one host; remove --hosts, --duration, --timeout and --clean");
		return EXIT_USAGE;
	}
	signal(SIGPIPE, SIG_IGN);
	r = nas_url_parse(c->args[0], &url, &err);
	if (!r)
		r = nas_qualify(&url, add_verdict, js_obj(report, "checks"), &err);
	if (r && err.cause != ERR_REFUSED)
		return cli_fail(c, &err);
	js_str(report, "version", lunette_version);
	js_str(report, "share", url.text);
	js_str(report, "verdict", qualify_grade_to_str(r ? QUALIFY_FAILED : QUALIFY_PASSED));
	js_str(report, "advice", "no client can detect an asynchronous export; check that the share has 'sync'");
	if (c->json)
		cli_print_json(json_incref(report));
	else
		print_share(report);
	return r ? EXIT_FAILED : EXIT_OK;
}

static int run(struct cli *c)
{
	struct qualify_params params = { .device = c->args[0],
					 .hosts = 2,
					 .duration_s = 300,
					 .timeout_s = 900,
					 .progress = &c->progress,
					 .announce = announce,
					 .ctx = c };
	struct qualify_report report;
	struct err err;
	int status = EXIT_OK;

	if (!parse_number(c, OPT_HOSTS, 2, QUALIFY_MAX_HOSTS, &params.hosts) ||
	    !parse_number(c, OPT_DURATION, 0, MAX_SECONDS, &params.duration_s) ||
	    !parse_number(c, OPT_TIMEOUT, 1, MAX_SECONDS, &params.timeout_s))
		return EXIT_USAGE;
	if (c->ndevs) {
		cli_error(c, "--device does not apply; give one LUN as the operand");
		return EXIT_USAGE;
	}
	if (nas_is_url(c->args[0]))
		return run_on_share(c);
	if (cli_has(c, OPT_CLEAN))
		return qualify_clean(&params, &err) ? cli_fail(c, &err) : EXIT_OK;
	if (qualify_run(&params, &report, &err))
		status = cli_fail(c, &err);
	if (report.needs_cleaning)
		cli_error(c, "the LUN may still have test data or keys; run again, or use --clean");
	if (!report.hosts)
		return status;
	if (c->json)
		print_json(&report);
	else
		print_text(&report);
	if (report.verdict == QUALIFY_INCOMPLETE)
		return EXIT_INCOMPLETE;
	return report.verdict == QUALIFY_FAILED ? EXIT_FAILED : EXIT_OK;
}

int main(int argc, char **argv)
{
	static const struct cli_verb verb = {
		.name = "vmfs-qualify",
		.args = "DEVICE | nfs://SERVER/PATH",
		.summary = "test an array or an NFS share for a shared datastore\n\n"
			   "For an array, run it on each host at the same time, with the same blank LUN.",
		.opts = options,
		.min_args = 1,
		.max_args = 1,
		.run = run,
	};

	bio_hide_secrets(argc, argv);
	if (argc == 2 && strcmp(argv[1], "--version") == 0) {
		printf("vmfs-qualify (lunette) %s\n", lunette_version);
		return EXIT_OK;
	}
	return cli_main(&verb, CLI_NO_VOLUME | CLI_NO_DEVICE | CLI_ALWAYS_JSON, verb.name, argc, argv);
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The passwords of backup targets, and the report of a site recovery. */
#include <string.h>
#include <unistd.h>

#include "tools/hv-cli/hv.h"

enum { PASSWORD_FILE = HV_FIRST_OPTION + HV_MAX_OPTIONS, SHARE_PASSWORD_FILE };

/* clang-format off */
#define PASSWORD_OPTION { PASSWORD_FILE, "password-file", "FILE", "read the target's password from FILE" }
#define SHARE_OPTION { SHARE_PASSWORD_FILE, "share-password-file", "FILE", "read the password of --user from FILE" }
/* clang-format on */

static int read_target_password(struct cli *c, json_t *args)
{
	return cli_has(c, PASSWORD_FILE) ? hv_read_secret(c->value[PASSWORD_FILE], args, "password") : EXIT_OK;
}

static int read_share_password(struct cli *c, json_t *args)
{
	if (cli_has(c, SHARE_PASSWORD_FILE))
		return hv_read_secret(c->value[SHARE_PASSWORD_FILE], args, "share_password");
	if (!js_string(args, "user") || js_is(args, "user", ""))
		return EXIT_OK;
	if (!isatty(STDIN_FILENO))
		return hv_usage_error("--user needs a password; give --share-password-file");
	return hv_put_secret(args, "share_password", getpass("Password on the SMB server: ") ?: "");
}

static int prepare_change(struct cli *c, json_t *args)
{
	const int status = read_share_password(c, args);

	return status ? status : read_target_password(c, args);
}

static int prepare_new(struct cli *c, json_t *args)
{
	int status = prepare_change(c, args);
	const char *typed;

	if (status || cli_has(c, PASSWORD_FILE) || !isatty(STDIN_FILENO))
		return status;
	typed = getpass("Password for the configuration saved in this target (empty: none): ");
	if (!typed || !*typed)
		return EXIT_OK;
	status = hv_put_secret(args, "password", typed);
	if (!status && !js_is(args, "password", getpass("Again: ") ?: ""))
		return hv_usage_error("the passwords differ");
	return status;
}

static void print_recovery(const json_t *result)
{
	hv_print_fields(result, "Site=site Configuration=config Saved (UTC)=time");
	putchar('\n');
	hv_print_result(result, "items: KIND=kind NAME=name STATE=state NOTE=note");
	if (js_flag(result, "dry_run"))
		puts("\nNothing was changed.  To recover, repeat the command without --dry-run.");
	else if (js_number(result, "errors"))
		puts("\nThe recovery is incomplete.  Correct the failed items, and repeat the command.");
	else if (js_flag(result, "rehearsal"))
		puts("\nThis site is now a rehearsal.  Start the VMs to test them; no backup job runs here.");
	else
		puts("\nNext, start the VMs.  For each job, run 'hv backup job take-over JOB' and\n"
		     "'hv backup job set JOB --enabled on'.");
}

const struct hv_command hv_site_commands[] = {
	{ .verb = { .name = "backup target add", .opts = HV_OPTS(PASSWORD_OPTION, SHARE_OPTION) },
	  .prepare = prepare_new },
	{ .verb = { .name = "backup target set", .opts = HV_OPTS(PASSWORD_OPTION, SHARE_OPTION) },
	  .prepare = prepare_change },
	{ .verb = { .name = "backup site recover", .opts = HV_OPTS(PASSWORD_OPTION) },
	  .prepare = read_target_password,
	  .print = print_recovery,
	  .failures = "errors" },
	{ .verb.name = NULL },
};

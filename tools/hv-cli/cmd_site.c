/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The passwords of backup targets, the reports of a site recovery and a site file, and hv register --all. */
#include <string.h>
#include <unistd.h>

#include "tools/hv-cli/hv.h"

enum { PASSWORD_FILE = HV_FIRST_OPTION + HV_MAX_OPTIONS, SHARE_PASSWORD_FILE, ALL };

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

/* Items without a note are only counted, and those with the same note share a line. */
static json_t *group_items(const json_t *items)
{
	json_auto_t *groups = json_object();
	json_t *rows = json_array(), *item;
	char text[PATH_MAX];
	size_t i;

	json_array_foreach(items, i, item) {
		json_t *row;

		path_format(text, "%s %s %s", js_string(item, "kind"), js_string(item, "state"),
			    js_string(item, "note") ?: "");
		if (!json_object_get(groups, text)) {
			json_array_append_new(rows, json_copy(item));
			json_object_set(groups, text, json_array_get(rows, json_array_size(rows) - 1));
		}
		row = json_object_get(groups, text);
		js_u64(row, "others", js_number(row, "others") + !js_is(row, "name", js_string(item, "name")));
	}
	json_array_foreach(rows, i, item)
		if (js_number(item, "others"))
			js_str(item, "name",
			       path_format(text, "%s and %llu more", js_string(item, "name"),
					   (unsigned long long)js_number(item, "others")));
	return rows;
}

static void print_application(const json_t *result)
{
	json_auto_t *rows = group_items(json_object_get(result, "items"));

	hv_print_table(rows, "KIND=kind NAME=name STATE=state NOTE=note");
	if (js_flag(result, "dry_run") && json_array_size(json_object_get(result, "differences"))) {
		puts("\nThese have no counterpart, or another one:\n");
		hv_print_result(result, "differences: KIND=kind NAME=name NOTE=note");
	}
	if (js_flag(result, "dry_run"))
		puts("\nNothing was changed.  To apply the file, repeat the command without --dry-run.");
	else if (js_number(result, "errors"))
		puts("\nThe site is incomplete.  Correct the failed items, and repeat the command.");
}

static int prepare_register(struct cli *c, json_t *args)
{
	const struct vm_env env = { .control_dirs = c->control_dirs, .state_dir = c->state_dir };
	const struct vm_arg *dir = vm_arg_named(vm_op_named("register.all"), "dir");
	const char *given = js_string(args, "vm");
	char path[PATH_MAX];

	if (!cli_has(c, ALL))
		return EXIT_OK;
	if (js_string(args, "name") || js_string(args, "uid"))
		return hv_usage_error("--name and --uid are for one VM; omit them, or --all");
	if (!access(given, F_OK) && !vm_arg_names_place(&env, dir, given))
		given = hv_absolute(path, given);
	json_object_set_new(args, "dir", json_string_nocheck(given));
	json_object_del(args, "vm");
	return EXIT_OK;
}

static const char *choose_register(const json_t *args)
{
	return js_string(args, "dir") ? "register.all" : NULL;
}

static void print_register(const json_t *result)
{
	if (!json_object_get(result, "vms"))
		hv_print_result(result, "=name");
	else if (json_array_size(json_object_get(result, "vms")))
		hv_print_result(result, "vms: VM=name FILE=vmx ERROR=error");
	else
		puts("There is no further VM to register.");
}

const struct hv_command hv_site_commands[] = {
	{ .verb = { .name = "register",
		    .opts = HV_OPTS({ ALL, "all", NULL, "VMX is a datastore or directory; register all of its VMs" }) },
	  .prepare = prepare_register,
	  .choose = choose_register,
	  .print = print_register },
	{ .verb.name = "site apply", .print = print_application },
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

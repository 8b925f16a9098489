/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Subcommands that read a password, or that write a file. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/secret.h"
#include "tools/hv-cli/hv.h"

enum { PASSWORD_FILE = HV_FIRST_OPTION + HV_MAX_OPTIONS };
#define PASSWORD_OPTION                           \
	{ PASSWORD_FILE, "password-file", "FILE", \
	  "read the password from the first line of FILE; - is the standard input" }

int hv_put_secret(json_t *args, const char *key, const char *text)
{
	return json_object_set_new(args, key, json_stringn(text, strcspn(text, "\r\n")))
		       ? hv_usage_error("the password is not valid UTF-8")
		       : EXIT_OK;
}

int hv_read_secret(const char *path, json_t *args, const char *key)
{
	FILE *file = strcmp(path, "-") == 0 ? stdin : fopen(path, "re");
	char line[1025], option[PATH_MAX];
	struct err err;
	int r;

	if (!file)
		return hv_usage_error("--%s-file %s: %m", hv_respell(option, key, '_', '-'), path);
	r = secret_read_line(file, line, sizeof(line), &err);
	if (file != stdin)
		fclose(file);
	if (r)
		return hv_usage_error("--%s-file %s: %s", hv_respell(option, key, '_', '-'), path, err.msg);
	return hv_put_secret(args, key, line);
}

static int read_password(struct cli *c, json_t *args, bool needed, bool twice)
{
	char *text;

	if (cli_has(c, PASSWORD_FILE))
		return hv_read_secret(c->value[PASSWORD_FILE], args, "password");
	if (!needed)
		return EXIT_OK;
	if (!isatty(STDIN_FILENO) || !(text = getpass("Password: ")))
		return hv_usage_error("a password is needed; give --password-file");
	if (hv_put_secret(args, "password", text))
		return EXIT_USAGE;
	return !twice || js_is(args, "password", getpass("Again: ") ?: "") ? EXIT_OK
									   : hv_usage_error("the passwords differ");
}

static int prepare_user(struct cli *c, json_t *args)
{
	return read_password(c, args, strcmp(c->verb->name, "user add") == 0 || json_object_size(args) == 1, true);
}

static int prepare_portal(struct cli *c, json_t *args)
{
	return read_password(c, args, js_string(args, "user"), false);
}

static int prepare_offsite(struct cli *c, json_t *args)
{
	return read_password(c, args, strcmp(c->verb->name, "backup offsite add") == 0, true);
}

#define ACCOUNT_IN_URL "name the account with --user, and give its password at the prompt or with --password-file"

static int prepare_import(struct cli *c, json_t *args)
{
	const char *source = js_string(args, "source");
	char path[PATH_MAX];

	if (!source)
		return hv_usage_error("name the source: esxi://HOST, a .vmx, an .ova or an .ovf");
	if (strstr(source, "://") && strchr(source, '@'))
		return hv_usage_error(ACCOUNT_IN_URL);
	if (strstr(source, "://")) {
		if (!json_object_get(args, "vms") &&
		    json_object_size(args) > 1u + !!js_string(args, "user") + !!js_string(args, "fingerprint"))
			return hv_usage_error("name the VMs to import; without these options, the command lists them");
		return read_password(c, args, true, false);
	}
	if (!vm_is_config(source) && !str_ends_nocase(source, ".ova") && !str_ends_nocase(source, ".ovf"))
		return hv_usage_error("%s is not esxi://HOST, a .vmx, an .ova or an .ovf", source);
	js_str(args, vm_is_config(source) ? "vm" : "file", hv_absolute(path, source));
	json_object_del(args, "source");
	return read_password(c, args, false, false);
}

static const char *choose_import(const json_t *args)
{
	return js_string(args, "source") && !json_object_get(args, "vms") ? "import.list" : NULL;
}

static void print_plan(const json_t *plan)
{
	hv_print_fields(plan, "VM=name Ready=ready Warm=warm Target=vmx Space=space_bytes Transfer=copy_bytes");
	if (json_object_get(plan, "copy_s"))
		printf("At 100 MB/s, expect %u min for the copy, and %u min of downtime plus the guest's restart.\n",
		       (unsigned)div_up(js_number(plan, "copy_s"), 60),
		       (unsigned)div_up(js_number(plan, "downtime_s"), 60));
	if (js_flag(plan, "warm") && js_flag(plan, "ready"))
		puts("If the source permits no warm copy, the import stops; "
		     "--allow-outage makes the whole copy downtime.");
	if (json_array_size(json_object_get(plan, "nics")))
		hv_print_result(plan, "nics: NIC=node FROM=source TO=network");
	hv_print_checks(plan);
	putchar('\n');
}

static void print_import(const json_t *result)
{
	json_t *vm;
	size_t i;

	if (json_object_get(result, "machines"))
		hv_print_result(result, "machines: NAME=name STATE=state CPUS=cpus MEMORY=memory_bytes USED=used_bytes "
					"NETWORKS=networks FILE=vmx");
	json_array_foreach(json_object_get(result, "plans"), i, vm)
		print_plan(vm);
	json_array_foreach(json_object_get(result, "imported"), i, vm) {
		hv_print_result(vm, "=vmx");
		hv_print_checks(vm);
	}
}

static int prepare_trial(struct cli *c, json_t *args)
{
	const bool is_host = strncasecmp(js_string(args, "source"), "esxi://", 7) == 0 ||
			     strncasecmp(js_string(args, "source"), "vcenter://", 10) == 0;
	char path[PATH_MAX];

	if (is_host && strchr(js_string(args, "source"), '@'))
		return hv_usage_error(ACCOUNT_IN_URL);
	if (!js_string(args, "report"))
		json_object_set_new(args, "report", json_string_nocheck(hv_absolute(path, "lunette-trial.html")));
	return read_password(c, args, is_host, false);
}

static void print_trial(const json_t *result)
{
	json_auto_t *rows = json_deep_copy(json_object_get(result, "machines")), *counts = json_object();
	json_t *row;
	size_t i;

	json_array_foreach(rows, i, row)
		js_u64(counts, js_string(row, "name"), js_number(counts, js_string(row, "name")) + 1);
	json_array_foreach(rows, i, row)
		if (js_number(counts, js_string(row, "name")) > 1)
			json_object_set(row, "name", json_object_get(row, "vmx"));
	hv_print_table(rows, "VM=name VERDICT=verdict ERRORS=obstacles EVIDENCE=evidence");
	putchar('\n');
	if (js_number(result, "unready"))
		puts("A VM with errors does not start here until they are corrected; the report has the remedies.\n");
	hv_print_fields(result, "Report=report");
}

static int prepare_export(struct cli *c, json_t *args)
{
	if (strchr(js_string(args, "source"), '@'))
		return hv_usage_error(ACCOUNT_IN_URL);
	return read_password(c, args, true, false);
}

static void print_export(const json_t *result)
{
	hv_print_fields(result, "File=file VMs=vms Datastores=datastores Networks=networks Folders=folders Pools=pools "
				"Tags=tags Attributes=attributes Rules=rules Grants=grants");
	puts("\nThese have no counterpart, or another one:\n");
	hv_print_result(result, "differences: KIND=kind NAME=name NOTE=note");
}

static int name_file(struct cli *c, json_t *args)
{
	char path[PATH_MAX];

	(void)c;
	if (!js_string(args, "file"))
		js_str(args, "file",
		       hv_absolute(path, path_basename(js_string(args, "path") ?: "lunette-support.tar.gz")));
	return EXIT_OK;
}

const struct hv_command hv_admin_commands[] = {
	{ .verb = { .name = "alarm target add", .opts = HV_OPTS(PASSWORD_OPTION) }, .prepare = prepare_portal },
	{ .verb = { .name = "user add", .opts = HV_OPTS(PASSWORD_OPTION) }, .prepare = prepare_user },
	{ .verb = { .name = "user set", .opts = HV_OPTS(PASSWORD_OPTION) }, .prepare = prepare_user },
	{ .verb = { .name = "storage discover", .opts = HV_OPTS(PASSWORD_OPTION) }, .prepare = prepare_portal },
	{ .verb = { .name = "backup offsite add", .opts = HV_OPTS(PASSWORD_OPTION) }, .prepare = prepare_offsite },
	{ .verb = { .name = "backup offsite set", .opts = HV_OPTS(PASSWORD_OPTION) }, .prepare = prepare_offsite },
	{ .verb = { .name = "import", .opts = HV_OPTS(PASSWORD_OPTION) },
	  .prepare = prepare_import,
	  .choose = choose_import,
	  .print = print_import,
	  .failures = "errors" },
	{ .verb = { .name = "trial", .opts = HV_OPTS(PASSWORD_OPTION) },
	  .prepare = prepare_trial,
	  .print = print_trial,
	  .failures = "failures" },
	{ .verb = { .name = "site export", .opts = HV_OPTS(PASSWORD_OPTION) },
	  .prepare = prepare_export,
	  .print = print_export },
	{ .verb.name = "backup extract", .prepare = name_file },
	{ .verb.name = "host bundle", .prepare = name_file },
	{ .verb.name = NULL },
};

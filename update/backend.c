/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Runs the backends and interprets their output. */
#include <fnmatch.h>
#include <stdio.h>

#include "config.h"
#include "update/private.h"

#define APPLIANCE_BACKEND "lunette-update-rauc" /* only the appliance has it */
#define MAX_PACKAGES 1000u
#define MAX_OUTPUT_BYTES (1u << 20)

bool is_appliance(void)
{
	MEM_AUTO char *program = proc_find_helper(APPLIANCE_BACKEND, LUNETTE_LIBEXECDIR);

	return program && !access(program, X_OK);
}

json_t *split_lines(char *text)
{
	json_t *lines = json_array();

	for (const char *line; (line = strsep(&text, "\r\n")) != NULL;)
		if (line[strspn(line, " \t")])
			json_array_append_new(lines, js_utf8(line));
	return lines;
}

int check_packages(const json_t *packages, struct err *err)
{
	if (json_array_size(packages) > MAX_PACKAGES)
		return err_set(err, ERR_INVALID, "name at most %u packages", MAX_PACKAGES);
	for (size_t i = 0; i < json_array_size(packages); i++) {
		const char *name = json_string_value(json_array_get(packages, i)) ?: "";

		if (fnmatch("[a-z0-9]*([-a-z0-9+.:])[a-z0-9+]?(=+([-A-Za-z0-9+.:~]))", name, FNM_EXTMATCH))
			return err_set(err, ERR_INVALID, "\"%s\" is not a package; use NAME or NAME=VERSION", name);
	}
	return 0;
}

int backend_run(const char *verb, const json_t *baseline, json_t **lines, struct err *err)
{
	const bool appliance = is_appliance();
	const json_t *packages = appliance ? NULL : json_object_get(baseline, "packages");
	MEM_AUTO char *program = proc_find_helper(appliance ? APPLIANCE_BACKEND : APT_BACKEND, LUNETTE_LIBEXECDIR);
	MEM_AUTO char *out = mem_zalloc(MAX_OUTPUT_BYTES);
	const char *argv[MAX_PACKAGES + 3] = { program, verb, appliance ? js_string(baseline, "bundle") : NULL };
	int r = program && out ? check_packages(packages, err) : err_set(err, ERR_NOMEM, "update");

	if (r)
		return r;
	for (size_t i = 0; i < json_array_size(packages); i++)
		argv[2 + i] = json_string_value(json_array_get(packages, i));
	/* A package manager that is killed leaves the host half updated. */
	r = proc_run_within(argv, PROC_NO_TIMEOUT, out, MAX_OUTPUT_BYTES, err);
	if (!r && lines)
		*lines = split_lines(out);
	return r;
}

void describe_scan(json_t *out, const json_t *lines)
{
	json_t *updates = js_arr(out, "updates");

	for (size_t i = 0; i < json_array_size(lines); i++) {
		char name[256] = "", installed[256] = "", available[256] = "";

		(void)sscanf(json_string_value(json_array_get(lines, i)), "%255s %255s %255[^\n]", name, installed,
			     available);
		json_array_append_new(updates, json_pack("{s:o, s:o, s:o}", "name", js_utf8(name), "installed",
							 js_utf8(installed), "available", js_utf8(available)));
	}
	js_str(out, "compliance", json_array_size(lines) ? "non-compliant" : "compliant");
	js_u64(out, "missing", json_array_size(lines));
	js_u64(out, "time", clock_wall_s());
}

int check_problems(const json_t *problems, const json_t *known, struct err *err)
{
	for (size_t i = 0; i < json_array_size(problems); i++) {
		const char *problem = json_string_value(json_array_get(problems, i));

		if (string_index(known, problem) < 0)
			return err_set(err, ERR_CHILD, "%s", problem);
	}
	return 0;
}

int scan_this_host(const json_t *baseline, json_t *out, struct err *err)
{
	json_auto_t *version = NULL, *lines = NULL;
	int r = backend_run("version", NULL, &version, err);

	if (!r)
		r = backend_run("scan", baseline, &lines, err);
	if (r)
		return r;
	js_str(out, "type", is_appliance() ? "appliance" : "apt");
	json_object_set(out, "system", json_array_get(version, 0));
	describe_scan(out, lines);
	return 0;
}

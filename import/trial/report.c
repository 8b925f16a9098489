/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The report of a trial: one HTML file without scripts or references to other files. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "import/trial/trial.h"

#define MAX_SCREENSHOT_BYTES (16u << 20)
#define SIGNATURE "<!DOCTYPE html>\n<!-- Lunette trial report -->\n"

static const char head[] = SIGNATURE
	"<html lang=en>\n<meta charset=utf-8>\n"
	"<meta name=viewport content=\"width=device-width, initial-scale=1\">\n"
	"<meta http-equiv=Content-Security-Policy "
	"content=\"default-src 'none'; img-src data:; style-src 'unsafe-inline'\">\n"
	"<style>\n"
	"body { font: 15px/1.45 system-ui, sans-serif; color: #1c2128; max-width: 76em; margin: 2em auto; "
	"padding: 0 1em; overflow-wrap: anywhere }\n"
	"table { border-collapse: collapse; width: 100%; margin: .6em 0 }\n"
	"th, td { text-align: left; vertical-align: top; padding: .3em .8em .3em 0; "
	"border-bottom: 1px solid #d8dee4 }\n"
	"th, td:first-child { overflow-wrap: break-word }\n"
	"section { border-top: 2px solid #8c959f; margin-top: 2em }\n"
	".vm { display: flex; flex-wrap: wrap; gap: 1.5em; align-items: flex-start }\n"
	".vm > table { flex: 1 1 24em; width: auto; margin: 0 }\n"
	".vm th { width: 8em }\n"
	".vm td { white-space: pre-wrap }\n"
	"img { width: 640px; max-width: 100%; border: 1px solid #8c959f }\n"
	".tag { border-radius: .3em; padding: .1em .5em; font-weight: 600; white-space: nowrap; background: #eaeef2 }\n"
	".boots { background: #c8f0d2 }\n"
	".fails, .error { background: #ffd5d2 }\n"
	".boots-after-prepare { background: #cfe6ff }\n"
	".unknown, .warning { background: #fbedb7 }\n"
	"@media print { section { break-inside: avoid } }\n"
	"</style>\n";

static const struct {
	const char *title, *meaning;
} verdicts[TRIAL_VERDICTS] = {
	[TRIAL_FAILS] = { "Does not boot", "It cannot start, or the guest has shown a failure." },
	[TRIAL_NOT_TRIED] = { "Not tried", "It is running, cannot be read, or does not fit this host." },
	[TRIAL_UNKNOWN] = { "Unknown", "There was no sign of success or failure. Judge by the screenshot." },
	[TRIAL_PREPARED] = { "Boots after hv prepare", "It boots once it has been given other drivers." },
	[TRIAL_BOOTS] = { "Boots", "Its operating system has started. Applications and networks were not tested." },
};

int trial_check_report(const char *path, struct err *err)
{
	char start[sizeof(SIGNATURE)], dir[PATH_MAX];
	struct stat st;

	if (access(path_beside(dir, path, "."), W_OK))
		return err_sys(err, errno, "cannot write the report %s", path);
	if (lstat(path, &st))
		return 0;
	if (S_ISREG(st.st_mode) && (!st.st_size || strcmp(read_text(path, start, sizeof(start)), SIGNATURE) == 0))
		return 0;
	return err_set(err, ERR_EXISTS, "%s exists, and is not the report of a trial; name another file with --report",
		       path);
}

/* ---- text ---- */

static void put_text(FILE *out, const char *text)
{
	for (; text && *text; text++) {
		if (strchr("<>&\"'", *text))
			fprintf(out, "&#%d;", *text);
		else if ((unsigned char)*text >= ' ' || *text == '\n' || *text == '\t')
			fputc(*text, out);
	}
}

static void put_element(FILE *out, const char *tag, const char *text)
{
	fprintf(out, "<%s>", tag);
	put_text(out, text);
	fprintf(out, "</%s>", tag);
}

/* Leaves out a row without a text. */
static void put_row(FILE *out, const char *title, const char *text)
{
	if (!text)
		return;
	fprintf(out, "<tr><th scope=row>%s</th>", title);
	put_element(out, "td", text);
	fputs("</tr>\n", out);
}

static void put_verdict(FILE *out, enum trial_verdict verdict)
{
	fprintf(out, "<span class=\"tag %s\">%s</span>", trial_verdict_names[verdict], verdicts[verdict].title);
}

static char *format_time(uint64_t seconds, char text[32])
{
	const time_t time = (time_t)seconds;
	struct tm tm;

	if (!gmtime_r(&time, &tm) || !strftime(text, 32, "%F %H:%M UTC", &tm))
		*text = '\0';
	return text;
}

/* ---- findings ---- */

static bool contains(const json_t *array, const json_t *value)
{
	for (size_t i = 0; i < json_array_size(array); i++)
		if (json_equal(json_array_get(array, i), value))
			return true;
	return false;
}

/* Returns the warnings and errors of a VM that are not in @except. */
static json_t *findings_of(const json_t *result, const json_t *except)
{
	json_t *found = json_array(), *check;
	size_t i;

	json_array_foreach(json_object_get(result, "checks"), i, check)
		if (!js_is(check, "status", "ok") && !contains(except, check))
			json_array_append(found, check);
	return found;
}

/* Returns what all VMs have in common whose settings could be checked.  That usually concerns this host. */
static json_t *common_findings(const json_t *results)
{
	json_t *common = NULL, *result;
	size_t i, n = 0;

	json_array_foreach(results, i, result) {
		if (!js_number(result, "cpus"))
			continue;
		if (!n++)
			common = findings_of(result, NULL);
		for (size_t k = json_array_size(common); k-- > 0;)
			if (!contains(json_object_get(result, "checks"), json_array_get(common, k)))
				json_array_remove(common, k);
	}
	if (n < 2)
		json_array_clear(common);
	return common;
}

static void put_findings(FILE *out, const char *heading, const json_t *findings)
{
	json_t *check;
	size_t i;

	if (!json_array_size(findings))
		return;
	fprintf(out, "%s\n<table>\n<tr><th>Level</th><th>Topic</th><th>Finding</th><th>Remedy</th></tr>\n", heading);
	json_array_foreach(findings, i, check) {
		const char *level = js_is(check, "status", "error") ? "error" : "warning";

		fprintf(out, "<tr><td><span class=\"tag %s\">%s</span></td>", level, level);
		put_element(out, "th", js_string(check, "topic"));
		put_element(out, "td", js_string(check, "detail"));
		put_element(out, "td", js_string(check, "remedy"));
		fputs("</tr>\n", out);
	}
	fputs("</table>\n", out);
}

/* ---- one VM ---- */

static void put_hardware(FILE *out, const json_t *changes)
{
	json_t *change;
	size_t i;

	if (!json_array_size(changes))
		return;
	fputs("<h4>Changed hardware</h4>\n<table>\n<tr><th>Device</th><th>On ESXi</th><th>Here</th></tr>\n", out);
	json_array_foreach(changes, i, change) {
		fputs("<tr>", out);
		put_element(out, "td", js_string(change, "device"));
		put_element(out, "td", js_string(change, "before"));
		put_element(out, "td", js_string(change, "after"));
		fputs("</tr>\n", out);
	}
	fputs("</table>\n", out);
}

static void put_screenshot(FILE *out, const char *path)
{
	json_auto_t *encoded = NULL;
	MEM_AUTO char *png = NULL;
	size_t len;

	if (!hv_read_file(path, MAX_SCREENSHOT_BYTES, &png, &len, NULL))
		encoded = base64_encode(png, len);
	if (encoded)
		fprintf(out, "<img alt=\"The last screen\" src=\"data:image/png;base64,%s\">\n",
			json_string_value(encoded));
}

static void put_facts(FILE *out, const json_t *result)
{
	const unsigned long long cpus = js_number(result, "cpus");
	char text[PATH_MAX], time[32];

	fputs("<table>\n", out);
	put_row(out, "Evidence", js_string(result, "evidence"));
	put_row(out, "After hv prepare", js_string(result, "after_prepare"));
	put_row(out, "Remedy", js_string(result, "remedy"));
	if (js_number(result, "read_bytes"))
		put_row(out, "Boot",
			path_format(text, "%llu s, %.1f MiB read, %.1f MiB written, at %s",
				    (unsigned long long)js_number(result, "seconds"),
				    (double)js_number(result, "read_bytes") / MIB,
				    (double)js_number(result, "written_bytes") / MIB,
				    format_time(js_number(result, "time"), time)));
	put_row(out, "File", js_string(result, "vmx"));
	put_row(out, "Guest", js_string(result, "guest_os"));
	if (cpus)
		put_row(out, "Size",
			path_format(text, "%llu CPU%s, %llu MiB", cpus, cpus == 1 ? "" : "s",
				    (unsigned long long)(js_number(result, "memory_bytes") / MIB)));
	put_row(out, "Notes", js_string(result, "notes"));
	fputs("</table>\n", out);
}

struct report {
	FILE *out;
	const struct trial *t;
	const json_t *common;
};

static void put_section(const struct report *report, size_t index)
{
	const json_t *result = json_array_get(report->t->results, index);
	json_auto_t *findings = findings_of(result, report->common);
	char path[PATH_MAX];
	FILE *out = report->out;

	fprintf(out, "<section id=vm%zu>\n<h3>", index);
	put_text(out, js_string(result, "name"));
	fputc(' ', out);
	put_verdict(out, trial_result_verdict(result));
	fputs("</h3>\n<div class=vm>\n", out);
	put_facts(out, result);
	put_screenshot(out, trial_path(path, report->t, json_array_get(report->t->machines, index), ".png"));
	fputs("</div>\n", out);
	put_hardware(out, json_object_get(result, "hardware"));
	put_findings(out, "<h4>Findings</h4>", findings);
	fputs("</section>\n", out);
}

static void put_count(FILE *out, const json_t *findings, const char *level)
{
	size_t n = 0;

	for (size_t i = 0; i < json_array_size(findings); i++)
		n += js_is(json_array_get(findings, i), "status", level);
	if (n)
		fprintf(out, "<span class=\"tag %s\">%zu %s%s</span> ", level, n, level, n == 1 ? "" : "s");
}

static void put_overview_row(const struct report *report, size_t index)
{
	const json_t *result = json_array_get(report->t->results, index);
	json_auto_t *findings = findings_of(result, report->common);
	FILE *out = report->out;

	fprintf(out, "<tr><td><a href=#vm%zu>", index);
	put_text(out, js_string(result, "name"));
	fputs("</a></td><td>", out);
	put_verdict(out, trial_result_verdict(result));
	fputs("</td>", out);
	put_element(out, "td", js_string(result, "evidence"));
	fputs("<td>", out);
	put_count(out, findings, "error");
	put_count(out, findings, "warning");
	fputs("</td></tr>\n", out);
}

/* ---- the page ---- */

static void for_each_by_verdict(const struct report *report, void (*put)(const struct report *report, size_t index))
{
	for (enum trial_verdict verdict = 0; verdict < TRIAL_VERDICTS; verdict++)
		for (size_t i = 0; i < json_array_size(report->t->results); i++)
			if (trial_result_verdict(json_array_get(report->t->results, i)) == verdict)
				put(report, i);
}

static void put_summary(FILE *out, const json_t *all)
{
	char host[HOST_NAME_MAX + 1], time[32];
	json_t *warning;
	size_t i;

	fputs("<h1>Trial of ", out);
	put_text(out, js_string(all, "source"));
	fputs("</h1>\n<p>Lunette on ", out);
	put_text(out, vm_host_name(host));
	fprintf(out,
		", %s. Each VM was started from a throw-away overlay, with its network disconnected. "
		"All get QEMU's chipset and a standard VGA card instead of VMware's.</p>\n",
		format_time(js_number(all, "time"), time));
	json_array_foreach(json_object_get(all, "warnings"), i, warning) {
		fputs("<p><span class=\"tag warning\">warning</span> ", out);
		put_text(out, json_string_value(warning));
		fputs("</p>\n", out);
	}
	fputs("<table>\n<tr><th>Verdict</th><th>VMs</th><th>Meaning</th></tr>\n", out);
	for (enum trial_verdict verdict = 0; verdict < TRIAL_VERDICTS; verdict++) {
		fputs("<tr><td>", out);
		put_verdict(out, verdict);
		fprintf(out, "</td><td>%llu</td><td>%s</td></tr>\n",
			(unsigned long long)js_number(json_object_get(all, "totals"), trial_verdict_names[verdict]),
			verdicts[verdict].meaning);
	}
	fputs("</table>\n", out);
	if (js_number(all, "unready"))
		fprintf(out,
			"<p><span class=\"tag error\">error</span> VMs that were started, but have errors to correct "
			"before a real start: %llu. See their findings.</p>\n",
			(unsigned long long)js_number(all, "unready"));
}

static void put_page(FILE *out, const struct trial *t)
{
	json_auto_t *common = common_findings(t->results);
	const struct report report = { out, t, common };

	fputs(head, out);
	fputs("<title>Trial of ", out);
	put_text(out, js_string(t->c->result, "source"));
	fputs("</title>\n<main>\n", out);
	put_summary(out, t->c->result);
	put_findings(out, "<h2>Findings for all VMs</h2>", common);
	fputs("<h2>VMs</h2>\n<table>\n<tr><th>VM</th><th>Verdict</th><th>Evidence</th><th>Findings</th></tr>\n", out);
	for_each_by_verdict(&report, put_overview_row);
	fputs("</table>\n", out);
	for_each_by_verdict(&report, put_section);
	fputs("</main>\n</html>\n", out);
}

int trial_write_report(const struct trial *t, const char *path)
{
	char *page = NULL, dir[PATH_MAX];
	size_t len = 0;
	FILE *out = open_memstream(&page, &len);
	int r;

	if (!out)
		return err_set(t->c->err, ERR_NOMEM, "the report");
	put_page(out, t);
	r = fclose(out) ? err_set(t->c->err, ERR_NOMEM, "the report") : trial_check_report(path, t->c->err);
	if (!r)
		r = hv_replace_file(path, page, len, 0600, path_beside(dir, path, "."), t->c->err);
	free(page);
	return r;
}

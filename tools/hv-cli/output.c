/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Tables and field lists. */
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "tools/hv-cli/hv.h"

#define MAX_COLUMNS 32u

struct column {
	char title[32], member[64];
	int width;
};

static size_t parse_columns(const char *spec, struct column *c)
{
	size_t n = 0;

	for (int used; n < MAX_COLUMNS && sscanf(spec, " %31[^=]=%63s%n", c[n].title, c[n].member, &used) == 2;
	     spec += used, n++)
		c[n].width = (int)strlen(c[n].title);
	return n;
}

void hv_format_time(uint64_t seconds, char text[32])
{
	const time_t t = (time_t)seconds;
	struct tm tm;

	if (!gmtime_r(&t, &tm) || !strftime(text, 32, "%F %T", &tm))
		strcpy(text, "?");
}

/* Returns "" for a missing member. */
static const char *format_value(const json_t *o, const char *member, char text[PATH_MAX])
{
	const char *dot = strchr(member, '.');
	const json_t *v =
		dot ? json_object_get(json_object_get(o, path_format(text, "%.*s", (int)(dot - member), member)),
				      dot + 1)
		    : json_object_get(o, member);
	const uint64_t n = (uint64_t)json_integer_value(v);

	*text = '\0';
	if (json_is_string(v))
		return json_string_value(v);
	if (json_is_boolean(v))
		return json_is_true(v) ? "yes" : "no";
	for (size_t i = 0; i < json_array_size(v); i++)
		snprintf(text + strlen(text), PATH_MAX - strlen(text), "%s%s", i ? " " : "",
			 json_string_value(json_array_get(v, i)) ?: "");
	if (json_is_real(v))
		path_format(text, "%.2f", json_real_value(v));
	if (!json_is_integer(v))
		return text;
	if (str_ends_nocase(member, "bytes"))
		cli_human_size(n, text);
	else if (str_ends_nocase(member, "time") || strcmp(member, "started") == 0)
		hv_format_time(n, text);
	else
		path_format(text, "%llu", (unsigned long long)n);
	return text;
}

/* A row is one line, also in a pipe. */
static const char *format_cell(const json_t *row, const char *member, char cell[PATH_MAX])
{
	char text[PATH_MAX];
	const char *value = format_value(row, member, text);
	size_t n = 0;

	if (!strpbrk(value, "\r\n"))
		return value == text ? strcpy(cell, text) : value;
	for (; *value && n < PATH_MAX - 2; value++) {
		if (*value == '\r' || *value == '\n') {
			cell[n++] = '\\';
			cell[n++] = *value == '\r' ? 'r' : 'n';
		} else {
			cell[n++] = *value;
		}
	}
	cell[n] = '\0';
	return cell;
}

/* @row NULL: the titles. */
static void print_row(const json_t *row, const struct column *c, size_t n)
{
	char text[PATH_MAX];

	for (size_t k = 0; k < n; k++) {
		const char *cell = row ? format_cell(row, c[k].member, text) : c[k].title;

		cell = *cell ? cell : "-";
		cli_print_name(cell);
		printf("%*s", k + 1 < n ? c[k].width + 2 - cli_name_width(cell) : 0, k + 1 < n ? "" : "\n");
	}
}

void hv_print_table(const json_t *rows, const char *columns)
{
	struct column c[MAX_COLUMNS];
	const size_t n = parse_columns(columns, c);
	char text[PATH_MAX];
	json_t *row;
	size_t i;

	json_array_foreach(rows, i, row)
		for (size_t k = 0; k < n; k++)
			c[k].width = (int)max_u64((uint64_t)c[k].width,
						  (uint64_t)cli_name_width(format_cell(row, c[k].member, text)));
	print_row(NULL, c, n);
	json_array_foreach(rows, i, row)
		print_row(row, c, n);
}

void hv_print_fields(const json_t *o, const char *columns)
{
	struct column c[MAX_COLUMNS];
	const size_t n = parse_columns(columns, c);
	char text[PATH_MAX];

	for (size_t k = 0; k < n; k++) {
		const char *value = format_value(o, c[k].member, text);

		if (!*value)
			continue;
		printf("%s:%*s", c[k].title, 16 - c[k].width, "");
		cli_print_name(value);
		putchar('\n');
	}
}

void hv_print_result(const json_t *result, const char *output)
{
	const size_t n = strcspn(output, ":=");
	char key[PATH_MAX];

	if (output[n] == ':')
		hv_print_table(json_object_get(result, path_format(key, "%.*s", (int)n, output)), output + n + 1);
	else if (n)
		hv_print_fields(result, output);
	else
		puts(cli_str(result, output + 1));
}

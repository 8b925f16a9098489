/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* hv: create, run and manage VMs. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "config.h"
#include "tools/hv-cli/hv.h"

#define MAX_COMMANDS 256u

static struct hv_command commands[MAX_COMMANDS];
static size_t n_commands;

static struct hv_command *find(const char *name)
{
	for (size_t i = 0; i < n_commands; i++)
		if (strcmp(commands[i].verb.name, name) == 0)
			return &commands[i];
	return NULL;
}

static int compare_names(const void *a, const void *b)
{
	return strcmp(((const struct hv_command *)a)->verb.name, ((const struct hv_command *)b)->verb.name);
}

static void collect_commands(void)
{
	static const struct hv_command *const tables[] = { hv_list_commands, hv_create_commands, hv_vm_commands,
		hv_run_commands, hv_console_commands, hv_snapshot_commands, hv_host_commands, hv_cluster_commands, hv_update_commands,
		hv_admin_commands };
	static char names[MAX_COMMANDS][64];
	const struct vm_op *op;
	char name[PATH_MAX];

	for (size_t i = 0; i < ARRAY_LEN(tables); i++)
		for (const struct hv_command *c = tables[i]; c->verb.name; c++)
			commands[n_commands++] = *c;
	for (size_t i = 0; (op = vm_op_at(i)) != NULL && n_commands < MAX_COMMANDS; i++) {
		if (!op->summary)
			continue;
		if (!find(hv_respell(name, op->name, '.', ' '))) {
			snprintf(names[n_commands], sizeof(*names), "%.63s", name);
			commands[n_commands].verb.name = names[n_commands];
			n_commands++;
		}
		find(name)->verb.summary = op->summary;
	}
	qsort(commands, n_commands, sizeof(*commands), compare_names);
}

static bool is_in_group(const char *name, const char *group)
{
	return strncmp(name, group, strlen(group)) == 0 && name[strlen(group)] == ' ';
}

/* Lists the subcommands of @group, or all.  @f NULL only counts them. */
static unsigned usage(FILE *f, const char *group)
{
	unsigned n = 0;

	if (f)
		fputs("usage: hv SUBCOMMAND [OPTION...] [ARGUMENT...]\n\nsubcommands:\n", f);
	for (const struct hv_command *c = commands; c < commands + n_commands; c++) {
		if (group && !is_in_group(c->verb.name, group))
			continue;
		n++;
		if (f)
			fprintf(f, "  %-24s  %.*s\n", c->verb.name, (int)strcspn(c->verb.summary, "\n"), c->verb.summary);
	}
	if (f)
		fputs("\nA VM is the path of a .vmx file or a registered name.  See 'hv SUBCOMMAND --help' and hv(1).\n", f);
	return n;
}

/* Moves the next word of a subcommand from argv to @name.  Options may come before it: "snapshot --json list". */
static bool take_word(char name[PATH_MAX], int *argc, char **argv)
{
	char longer[PATH_MAX];

	for (int i = 1; i < *argc; i++) {
		if (strcmp(argv[i], "--name") == 0 || strcmp(argv[i], "--description") == 0) {
			i++;
		} else if (find(path_format(longer, "%s %s", name, argv[i])) || usage(NULL, longer)) {
			strcpy(name, longer);
			memmove(argv + i, argv + i + 1, (size_t)((*argc)-- - i) * sizeof(*argv));
			return true;
		}
	}
	return false;
}

int main(int argc, char **argv)
{
	const bool help = strcmp(argv[argc - 1], "--help") == 0 || strcmp(argv[argc - 1], "-h") == 0;
	char name[PATH_MAX];

	if (argc > 1 && strcmp(argv[1], "--version") == 0) {
		puts("hv (lunette) " PACKAGE_VERSION);
		return EXIT_OK;
	}
	collect_commands();
	path_format(name, "%s", --argc ? *++argv : "");
	do {
		if (find(name))
			return hv_main(find(name), argc, argv);
	} while (take_word(name, &argc, argv));
	if (usage(NULL, name)) {
		usage(help ? stdout : stderr, name);
		return help ? EXIT_OK : EXIT_USAGE;
	}
	if (help && argc == 1) {
		usage(stdout, NULL);
		return EXIT_OK;
	}
	if (argc)
		return hv_usage_error("no such subcommand: %s; see 'hv --help'", name);
	usage(stderr, NULL);
	return EXIT_USAGE;
}

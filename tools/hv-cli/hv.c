/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* hv: create, run and manage VMs. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tools/hv-cli/hv.h"
#include "tools/lib/version.h"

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
		hv_admin_commands, hv_schedule_commands, hv_site_commands };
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

static bool is_prefix(const char *words)
{
	for (size_t i = 0; i < n_commands; i++)
		if (hv_has_prefix(commands[i].verb.name, words))
			return true;
	return false;
}

/* Moves the next word of a subcommand from argv to @name.  Options may come before it: "snapshot --json list". */
static bool take_word(char name[PATH_MAX], int *argc, char **argv)
{
	char longer[PATH_MAX];

	for (int i = 1; i < *argc; i++) {
		if (strcmp(argv[i], "--name") == 0 || strcmp(argv[i], "--description") == 0) {
			i++;
		} else if (find(path_format(longer, "%s %s", name, argv[i])) || is_prefix(longer)) {
			strcpy(name, longer);
			memmove(argv + i, argv + i + 1, (size_t)((*argc)-- - i) * sizeof(*argv));
			return true;
		}
	}
	return false;
}

const struct hv_command *hv_take_command(int *argc, char **argv)
{
	char name[PATH_MAX];

	path_format(name, "%s", argv[0]);
	while (!find(name) && take_word(name, argc, argv))
		;
	return find(name);
}

static bool is_help_option(const char *arg)
{
	return strcmp(arg, "--help") == 0 || strcmp(arg, "-h") == 0;
}

/* "hv help [WORD...]", where the words name a group, a prefix or a subcommand. */
static int help_command(int argc, char **argv)
{
	char name[PATH_MAX] = "", longer[PATH_MAX], option[] = "--help";

	for (int i = 1; i < argc; i++)
		if (!is_help_option(argv[i]))
			strcpy(name, path_format(longer, "%s%s%s", name, *name ? " " : "", argv[i]));
	if (!*name || strcmp(name, "help") == 0)
		hv_print_overview(stdout);
	else if (hv_is_group(name) || is_prefix(name))
		hv_print_help(stdout, commands, n_commands, name);
	else if (find(name))
		return hv_main(find(name), 2, (char *[]){ name, option, NULL });
	else
		return hv_usage_error("no such group or subcommand: %s; see 'hv --help'", name);
	return EXIT_OK;
}

int main(int argc, char **argv)
{
	const bool help = is_help_option(argv[argc - 1]);
	char name[PATH_MAX];

	if (argc > 1 && strcmp(argv[1], "--version") == 0) {
		printf("hv (lunette) %s\n", lunette_version);
		return EXIT_OK;
	}
	collect_commands();
	path_format(name, "%s", --argc ? *++argv : "");
	if (strcmp(name, "help") == 0)
		return help_command(argc, argv);
	do {
		if (find(name))
			return hv_main(find(name), argc, argv);
	} while (take_word(name, &argc, argv));
	if (is_prefix(name) || (hv_is_group(name) && help && argc == 2)) {
		hv_print_help(help ? stdout : stderr, commands, n_commands, name);
		return help ? EXIT_OK : EXIT_USAGE;
	}
	if (help && argc == 1) {
		hv_print_overview(stdout);
		return EXIT_OK;
	}
	if (hv_is_group(name))
		return hv_usage_error("no such subcommand: %s; 'hv help %s' lists that group", name, name);
	if (argc)
		return hv_usage_error("no such subcommand: %s; see 'hv --help'", name);
	hv_print_overview(stderr);
	return EXIT_USAGE;
}

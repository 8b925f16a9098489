/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The overview of the groups of subcommands, and the list of each group. */
#include <string.h>

#include "tools/hv-cli/hv.h"

#define USAGE "usage: hv SUBCOMMAND [OPTION...] [ARGUMENT...]\n"
#define WORDS(...) ((const char *const[]){ __VA_ARGS__, NULL })

/*
 * A word stands for all subcommands that begin with it.  No group may be named after a complete subcommand, whose help
 * it would hide.  tests/system/hv/hv-help.sh checks that, the size of the overview, and that no subcommand is missing.
 */
static const struct group {
	const char *name, *title;
	const char *const *words;
} groups[] = {
	{ "vm", "Create, list, change, clone, move and delete VMs",
	  WORDS("list", "status", "create", "set", "extend", "rename", "clone", "template", "move", "secure-boot",
		"register", "unregister", "delete") },
	{ "power", "Start, stop and suspend VMs; schedules; shut down the site",
	  WORDS("start", "stop", "reboot", "reset", "pause", "suspend", "resume", "stop-all", "autostart", "run",
		"schedule", "site shutdown", "site start") },
	{ "guests", "Consoles, screenshots, the guest agent and guest variables",
	  WORDS("console", "screenshot", "sendkey", "guest", "guestinfo", "properties") },
	{ "snapshot", "Take, revert to and delete snapshots", WORDS("snapshot") },
	{ "esxi", "Try, import and check VMs from ESXi; OVA files",
	  WORDS("trial", "import", "site export", "site apply", "check", "prepare", "ova") },
	{ "inventory", "Folders, pools, tags and custom attributes", WORDS("folder", "pool", "tag", "attribute") },
	{ "backup", "Backup jobs, restores, off-site copies and site recovery", WORDS("backup") },
	{ "monitoring", "Load, tasks, events, logs and alarms",
	  WORDS("top", "history", "metrics", "waste", "task", "events", "audit", "log", "alarm") },
	{ "storage", "Datastores, LUNs and iSCSI", WORDS("datastore", "storage") },
	{ "network", "Networks (port groups) of this host", WORDS("network") },
	{ "host", "Host status, maintenance mode, switches and interfaces", WORDS("host") },
	{ "cluster", "Clusters, migration (VMotion), HA and DRS", WORDS("migrate", "cluster", "ha", "drs") },
	{ "update", "Update hosts and guests", WORDS("update") },
	{ "accounts", "Accounts, tokens, grants and the vSphere API", WORDS("user", "token", "grant", "api") },
};

bool hv_has_prefix(const char *name, const char *prefix)
{
	return strncmp(name, prefix, strlen(prefix)) == 0 && name[strlen(prefix)] == ' ';
}

static const struct group *find_group(const char *name)
{
	for (const struct group *g = groups; g < groups + ARRAY_LEN(groups); g++)
		if (strcmp(g->name, name) == 0)
			return g;
	return NULL;
}

bool hv_is_group(const char *name)
{
	return strcmp(name, "all") == 0 || find_group(name);
}

static void print_commands(FILE *f, const struct hv_command *commands, size_t n, const char *prefix)
{
	for (size_t i = 0; i < n; i++) {
		const struct cli_verb *verb = &commands[i].verb;

		if (strcmp(verb->name, prefix) == 0 || hv_has_prefix(verb->name, prefix))
			fprintf(f, "  %-24s  %.*s\n", verb->name, (int)strcspn(verb->summary, "\n"), verb->summary);
	}
}

static void print_group(FILE *f, const struct hv_command *commands, size_t n, const struct group *g)
{
	fprintf(f, "\n%s:\n", g->title);
	for (const char *const *word = g->words; *word; word++)
		print_commands(f, commands, n, *word);
}

void hv_print_overview(FILE *f)
{
	fputs(USAGE "\nEveryday subcommands: list, status, start, stop, console, create, set, top\n"
		    "\nGroups of subcommands:\n",
	      f);
	for (const struct group *g = groups; g < groups + ARRAY_LEN(groups); g++)
		fprintf(f, "  %-10s  %s\n", g->name, g->title);
	fputs("\n'hv help GROUP' lists the subcommands of a group, and 'hv help all' all of them.\n"
	      "'hv SUBCOMMAND --help' lists the options of one.  See also hv(1).\n",
	      f);
}

void hv_print_help(FILE *f, const struct hv_command *commands, size_t n, const char *name)
{
	const struct group *g = find_group(name);

	fputs(USAGE, f);
	if (g) {
		print_group(f, commands, n, g);
	} else if (strcmp(name, "all") == 0) {
		for (g = groups; g < groups + ARRAY_LEN(groups); g++)
			print_group(f, commands, n, g);
	} else {
		fputs("\nsubcommands:\n", f);
		print_commands(f, commands, n, name);
	}
	fputs("\nA VM is the path of a .vmx file or a registered name.\nSee 'hv SUBCOMMAND --help' and hv(1).\n", f);
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* vmfs disk: virtual disks change, whether a machine uses them or not */
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/mem.h"
#include "common/str.h"
#include "snapshot/snapshot.h"
#include "tools/lib/program.h"

enum { KEY_FORMAT = 260, KEY_CHILD, KEY_LINK, KEY_SINCE, KEY_HOST, KEY_QUIESCE, KEY_VMX, KEY_VMX_ELSEWHERE, KEY_WAIT };

static const struct cli_opt disk_opts[] = {
	{ KEY_FORMAT, "format", "vmfssparse|sesparse", "snapshot: format of the delta disk (default: automatic)" },
	{ KEY_CHILD, "child", "FILE", "snapshot: name of the delta disk (default: the next free number)" },
	{ KEY_QUIESCE, "quiesce", "COMMAND", "snapshot: run \"COMMAND freeze\" before and \"COMMAND thaw\" after" },
	{ KEY_LINK, "link", "FILE", "consolidate: merge only this delta disk into its parent (default: all)" },
	{ KEY_SINCE, "since", "ID|*", "changes: list ranges changed since this CBT change ID; *: allocated ranges" },
	{ KEY_HOST, "host", NULL, "move: DIRECTORY is a host path, such as another mounted datastore" },
	{ KEY_VMX, "vmx", "FILE", "the VM's .vmx on the volume, unless exported (default: search for it)" },
	{ KEY_VMX_ELSEWHERE, "vmx-elsewhere", "FILE", "like --vmx, for a host path outside the volume" },
	{ KEY_WAIT, "wait", NULL, "wait for another change of the VM to end instead of failing" },
	{ 0, NULL, NULL, NULL },
};

static int put_argument(struct cli *c, const char *action, json_t *args)
{
	const char *arg = c->nargs > 2 ? c->args[2] : NULL;
	char dir[PATH_MAX];
	uint64_t bytes;

	if (strcmp(action, "extend") == 0) {
		if (!arg || cli_parse_size(arg, &bytes)) {
			cli_error(c, "extend: the new size is expected");
			return EXIT_USAGE;
		}
		json_object_set_new(args, "size", json_integer((json_int_t)bytes));
	} else if (strcmp(action, "move") == 0) {
		if (!arg) {
			cli_error(c, "move: a directory is expected");
			return EXIT_USAGE;
		}
		if (cli_has(c, KEY_HOST) && !realpath(arg, dir)) {
			cli_error(c, "%s: no such directory", arg);
			return EXIT_FAILED;
		}
		js_str(args, "dir", cli_has(c, KEY_HOST) ? dir : arg);
		json_object_set_new(args, "host", json_boolean(cli_has(c, KEY_HOST)));
	} else if (strcmp(action, "track") == 0) {
		if (!arg || (strcmp(arg, "on") != 0 && strcmp(arg, "off") != 0)) {
			cli_error(c, "track: expected on or off");
			return EXIT_USAGE;
		}
		json_object_set_new(args, "on", json_boolean(strcmp(arg, "on") == 0));
	} else if (arg) {
		cli_error(c, "%s: too many arguments", action);
		return EXIT_USAGE;
	}
	return EXIT_OK;
}

/* Nobody else changes the machine until it's closed. */
struct machine { struct snap_store *s; struct snap_vm_lock *lock; };

/* The .vmx on this host; NULL: none was found. */
static char *find_vmx(struct cli *c, struct snap_store *s, const char *mountpoint)
{
	MEM_AUTO char *disk = str_fmt("%s/%s", mountpoint, c->args[1]);

	if (cli_has(c, KEY_VMX_ELSEWHERE))
		return mem_strdup(c->value[KEY_VMX_ELSEWHERE]);
	if (cli_has(c, KEY_VMX))
		return str_fmt("%s/%s", mountpoint, c->value[KEY_VMX]);
	return disk ? snap_vm_of_disk(s, disk) : NULL;
}

/* Also, the volume's process looks for the .vmx on its own volume: here it's looked for on the others that are mounted. */
static int find_machine(struct cli *c, struct machine *m, json_t *args)
{
	const struct progress *wait = cli_has(c, KEY_WAIT) ? &c->progress : NULL;
	MEM_AUTO char *vmx = NULL;
	char at[PATH_MAX], real[PATH_MAX];
	struct err err;
	int r;

	if (!*mnt_target_mountpoint(c->target, at, sizeof(at)))
		return EXIT_OK;
	if (mnt_store_host(c->control_dirs, &m->s, &err))
		return cli_fail(c, &err);
	vmx = find_vmx(c, m->s, at);
	if (!vmx || !realpath(vmx, real))
		return EXIT_OK;
	if (!cli_has(c, KEY_VMX) && !path_below(real, at)) {
		js_str(args, "vmx", real);
		json_object_set_new(args, "vmx_elsewhere", json_true());
	}
	r = snap_vm_lock(m->s, real, c->prog, wait, &m->lock, &err);
	return r == -EBUSY || r == -EINTR ? cli_fail(c, &err) : EXIT_OK;
}

static void close_machine(struct machine *m)
{
	snap_vm_unlock(m->lock);
	snap_store_close(m->s);
}

static int print_result(struct cli *c, const char *action, json_t *o)
{
	char text[4096];
	json_t *x;
	size_t i;

	if (cli_num(o, "links") > SNAP_ESXI_MAX_LINKS)
		cli_error(c, "warning: the chain has %llu delta disks, but ESXi accepts only %u; consolidate it before using it there",
			  (unsigned long long)cli_num(o, "links") - 1, SNAP_ESXI_MAX_LINKS - 1);
	if (c->json)
		return cli_print_json(o);
	if (strcmp(action, "changes") == 0) {
		printf("%s\n", js_get(o, "change_id", text, sizeof(text)));
		json_array_foreach(json_object_get(o, "changes"), i, x)
			printf("%llu %llu\n", (unsigned long long)cli_num(x, "offset"),
			       (unsigned long long)cli_num(x, "length"));
	} else {
		cli_print_name(js_get(o, "disk", text, sizeof(text)));
		printf(": %llu link%s, requests waited %.1f ms\n", (unsigned long long)cli_num(o, "links"),
		       cli_num(o, "links") == 1 ? "" : "s", (double)cli_num(o, "paused_us") / 1000);
	}
	json_decref(o);
	return EXIT_OK;
}

/* A path of this host below the mount point becomes a datastore path, unless it already is one. */
static void strip_mountpoint(struct cli *c, char **path, char real[PATH_MAX])
{
	char at[PATH_MAX];
	MEM_AUTO char *inside = str_fmt("%s/%s", mnt_target_mountpoint(c->target, at, sizeof(at)), *path);

	if (at[0] && inside && realpath(*path, real) && path_below(real, at) && access(inside, F_OK))
		*path = real + (path_below(real, at) - real);
}

static int run_disk(struct cli *c)
{
	static const struct { int key; const char *name; } strings[] = {
		{ KEY_FORMAT, "format" }, { KEY_CHILD, "child" }, { KEY_LINK, "link" }, { KEY_SINCE, "since" },
	};
	static char real[PATH_MAX];
	const char *action = c->args[0];
	json_t *args = json_object(), *o = NULL;
	struct machine m = { .s = NULL };
	int r = put_argument(c, action, args), thaw;

	js_str(args, "action", action);
	json_object_set_new(args, "wait", json_boolean(cli_has(c, KEY_WAIT)));
	for (size_t i = 0; i < sizeof(strings) / sizeof(strings[0]); i++)
		if (cli_has(c, strings[i].key))
			js_str(args, strings[i].name, c->value[strings[i].key]);
	if (!r)
		r = cli_put_vmx(c, KEY_VMX, KEY_VMX_ELSEWHERE, args);
	if (!r)
		r = cli_open(c, true);
	if (!r)
		strip_mountpoint(c, &c->args[1], real);
	js_str(args, "path", c->args[1]);
	if (!r && strcmp(action, "changes") != 0)
		r = find_machine(c, &m, args);
	if (!r)
		r = program_freeze(c, c->value[KEY_QUIESCE], NULL);
	if (r) {
		close_machine(&m);
		json_decref(args);
		return r;
	}
	r = cli_call(c, "disk", args, -1, &o);
	close_machine(&m);
	thaw = program_thaw(c, c->value[KEY_QUIESCE], NULL);
	cli_progress_end(c);
	if (!r)
		r = print_result(c, action, o);
	return r ? r : thaw;
}

const struct cli_verb cmd_disk = {
	"disk", "snapshot|consolidate|extend|move|track|changes DISK.vmdk [SIZE|DIRECTORY|on|off]",
	"snapshot, consolidate, extend or move a virtual disk, even while in use", disk_opts, 2, 3, run_disk
};

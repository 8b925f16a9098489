/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* vmfs backup: of machines, by way of a snapshot. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/checked.h"
#include "common/mem.h"
#include "common/process.h"
#include "tools/vmfs-cli/backup.h"
#include "tools/lib/program.h"
#include "tools/lib/vdisk.h"

#define SHOWN 64u                       /* of the latter, at most */

static const struct cli_opt opts[] = {
	{ VD_VOLUME, "volume", "DEVICE", "VMX and TARGET are on this unmounted volume; repeat for disks on others" },
	{ OPT_SNAPSHOT, "snapshot", "ID", "run, serve: use this existing snapshot; end: delete it" },
	{ OPT_FULL, "full", NULL, "run: take a full backup even if CBT is enabled" },
	{ OPT_QUIESCE, "quiesce", "PROGRAM", "run, begin: 'PROGRAM freeze VMX' before the snapshot, 'PROGRAM thaw VMX' after" },
	{ OPT_SALVAGE, "salvage", NULL, "restore: copy what is readable from a damaged backup, and list the lost ranges" },
	{ OPT_DAMAGED, "damaged", NULL, "restore: the same, but exit with status 1 instead of 4" },
	{ OPT_INCOMPLETE, "incomplete", NULL, "restore: accept a backup that lacks a disk or a state file" },
	{ OPT_KEEP, "keep", "N", "prune: keep the newest N backups" },
	{ OPT_KEEP_DAILY, "keep-daily", "N", "prune: keep the newest of each of the last N days that have backups" },
	{ OPT_KEEP_WEEKLY, "keep-weekly", "N", "prune: likewise for N weeks" },
	{ OPT_KEEP_MONTHLY, "keep-monthly", "N", "prune: likewise for N months" },
	{ OPT_DRY_RUN, "dry-run", NULL, "prune, remove: only list the backups that would be removed" },
	{ VD_FORMAT, "format", "FORMAT", "restore: disk format: thin, zeroedthick, ... (default: as it was)" },
	{ 0, NULL, NULL, NULL },
};

/* ---- run, begin, end ---- */

struct left_out { struct cli *c; json_t *list; };

static void on_left_out(void *ctx, const char *node, const char *file)
{
	struct left_out *l = ctx;
	json_t *o = json_object();

	cli_error(l->c, "warning: %s (%s) isn't in the backup: %s", node, file,
		  strchr(node, ':') ? "snapshots exclude it" : "it is not a readable state file in the VM's directory");
	vd_json_str(o, "node", node);
	vd_json_str(o, "file", file);
	json_array_append_new(l->list, o);
}

static void on_anew(void *ctx, const char *why)
{
	struct left_out *l = ctx;

	cli_error(l->c, "warning: taking a full backup: %s", why);
}

/* Where the machine is: free(); NULL: as it's called. */
static char *place_of(const struct cli *c, const struct vd *v)
{
	struct vmfs_fs_info info;
	char uuid[VUUID_TEXT_LEN + 1], *place;

	if (!v->nfs)
		return realpath(c->args[1], NULL);
	vmfs_get_info(v->fs[0], &info);
	vuuid_format(&info.fs_uuid, uuid);
	return asprintf(&place, "%s:%s%s", uuid, *c->args[1] == '/' ? "" : "/", c->args[1]) > 0 ? place : NULL;
}

/* An exit status, or -EAGAIN as from snap_backup(). */
static int copy(void *cli, uint32_t uid, uint32_t same_as)
{
	struct cli *c = cli;
	struct left_out left = { c, json_array() };
	struct snap_backup_params p = { .vmx = c->args[1], .dir = c->args[2], .uid = uid, .same_as = same_as,
					.full = cli_has(c, OPT_FULL), .progress = &c->progress,
					.left_out = on_left_out, .anew = on_anew, .ctx = &left };
	struct snap_backup_result res;
	struct snap_store *host;
	struct err err;
	struct vd v;
	json_t *o;
	int r = vd_open(c, false, &v);
	char *place;

	backup_begin_view(c);
	place = r ? NULL : place_of(c, &v);
	p.place = place;
	err_clear(&err);
	if (!r && snap_store_host(&host, &err))
		r = cli_fail(c, &err);
	if (!r) {
		p.from = v.s;
		p.to = host;
		r = snap_backup(&p, &res, &err);
		if (!r && *res.lacks)
			r = snap_backup_report_incomplete(res.lacks, &err);
		cli_progress_end(c);
		if (r && !(r == -EAGAIN && same_as))
			r = cli_fail(c, &err);
		snap_store_close(host);
	}
	mnt_view_end();
	r = vd_close(c, &v, r);
	free(place);
	if (r || !c->json) {
		json_decref(left.list);
		if (!r)
			printf("%u\n", res.id);
		return r;
	}
	o = json_object();
	json_object_set_new(o, "left_out", left.list);
	vd_json_u64(o, "id", res.id);
	json_object_set_new(o, "full", json_boolean(res.full));
	vd_json_u64(o, "read_bytes", res.read_bytes);
	vd_json_u64(o, "total_bytes", res.total_bytes);
	return cli_print_json(o);
}

/* *uid 0: it isn't given. */
static int snapshot_option(struct cli *c, uint32_t *uid)
{
	const char *text = c->value[OPT_SNAPSHOT];
	uint64_t id = 0;

	if (text && !number_parse(text, 1, UINT32_MAX, &id)) {
		cli_error(c, "--snapshot %s: not a snapshot ID", text);
		return EXIT_USAGE;
	}
	*uid = (uint32_t)id;
	return EXIT_OK;
}

static int take_snapshot(void *cli, json_t *ids, uint32_t *uid)
{
	return backup_take_snapshot(cli, cli_has(cli, VD_VOLUME) ? BACKUP_OFFLINE : SNAP_BACKUP_TEMPORARY, ids, uid);
}

static int delete_snapshot(void *cli, uint32_t uid, int copied)
{
	if (!copied)
		return backup_drop_ours(cli, uid);
	(void)backup_drop_snapshot(cli, uid);
	return copied;
}

static int do_run(struct cli *c)
{
	const struct snap_backup_steps steps = { take_snapshot, copy, delete_snapshot, c };
	uint32_t uid;
	int r = snapshot_option(c, &uid);

	if (r || uid)
		return r ? r : copy(c, uid, 0);
	r = backup_drop_left(c);
	return r ? r : snap_backup_run(&steps, c->args[2], cli_has(c, OPT_FULL));
}

static int do_begin(struct cli *c)
{
	uint32_t uid;
	json_t *o;
	int r = backup_take_snapshot(c, BACKUP_BEGUN, NULL, &uid);

	if (r)
		return r;
	if (!c->json) {
		printf("%u\n", uid);
		return EXIT_OK;
	}
	o = json_object();
	vd_json_u64(o, "snapshot", uid);
	return cli_print_json(o);
}

static int do_end(struct cli *c)
{
	uint32_t uid[SHOWN], only;
	size_t n, known, i = 0;
	int r = snapshot_option(c, &only);

	if (!r)
		r = backup_find_snapshots(c, BACKUP_BEGUN, uid, SHOWN, &n);
	if (r)
		return r;
	known = (size_t)min_u64(n, SHOWN);
	while (only && i < known && uid[i] != only)
		i++;
	if (!n || i == known) {
		if (only)
			cli_error(c, "%s: snapshot %u was not created by 'begin'", c->args[1], only);
		else
			cli_error(c, "%s: no snapshot was created by 'begin'", c->args[1]);
		return EXIT_FAILED;
	}
	if (n > 1 && !only) {
		cli_error(c, "%s: %zu snapshots were created by 'begin'; choose the one to delete with --snapshot:",
			  c->args[1], n);
		for (i = 0; i < known; i++)
			fprintf(stderr, "%u\n", uid[i]);
		return EXIT_REFUSED;
	}
	return backup_drop_snapshot(c, uid[i]);
}

/* ---- serve ---- */

/* "disk=PATH" for each disk that the snapshot froze, "keep=PATH" for its state. */
static int disk_args(struct cli *c, uint32_t uid, char **args, size_t max, size_t *n)
{
	struct snap_vm_info info = { 0 };
	struct snap_vm *vm = NULL;
	struct err err;
	struct vd v;
	size_t at = 0;
	int r = vd_open(c, false, &v), e = 0;

	err_clear(&err);
	if (!r)
		e = snap_vm_open(v.s, c->args[1], 0, &vm, &err);
	for (; vm && at < snap_vm_count(vm) && info.uid != uid; at++)
		snap_vm_info(vm, at, &info);
	if (vm && info.uid != uid)
		e = err_set(&err, ERR_NOT_FOUND, "%s: no snapshot %u", c->args[1], uid);
	for (size_t k = 0; vm && !e && k < info.ndisks && *n < max; k++) {
		const char *node;
		char *path;

		e = snap_vm_info_disk(vm, at - 1, k, &node, &path, &err);
		if (e)
			break;
		if (asprintf(&args[*n], "disk=%s", path) > 0)
			++*n;
		mem_free(path);
	}
	if (vm && !e && *n < max && *info.state_file && !strchr(info.state_file, '/')) {        /* so that nobody deletes it */
		const char *slash = strrchr(c->args[1], '/');
		int dir = slash ? (int)(slash - c->args[1]) + 1 : 0;

		*n += asprintf(&args[*n], "keep=%.*s%s", dir, c->args[1], info.state_file) > 0;
	}
	if (e)
		r = cli_fail(c, &err);
	snap_vm_close(vm);
	return vd_close(c, &v, r);
}

static int do_serve(struct cli *c)
{
	const char *argv[5 + 2 + VD_VOLUMES + 40 + 1] = { "nbdkit", "-f", "-r", "-U", c->args[2] }, *device[VD_VOLUMES];
	char plugin[4096], *args[VD_VOLUMES + 40], *dir = NULL;
	size_t n = 0, at = 5, volumes = cli_values(c, VD_VOLUME, device, VD_VOLUMES);
	struct err err;
	uint32_t id;
	int r = snapshot_option(c, &id);

	if (!r && !id) {
		cli_error(c, "serve: --snapshot ID is required");
		r = EXIT_USAGE;
	}
	if (r)
		return r;
	proc_find_plugin("lunette", plugin, sizeof(plugin));
	argv[at++] = plugin;
	argv[at++] = "earlier-state=true";
	while (n < volumes && asprintf(&args[n], "volume=%s", device[n]) > 0)
		n++;
	if (!n && asprintf(&dir, "control-dir=%s", c->control_dirs[0]) > 0)
		argv[at++] = dir;
	r = disk_args(c, id, args, ARRAY_LEN(args), &n);
	for (size_t i = 0; i < n; i++)
		argv[at++] = args[i];
	if (!r && mnt_socket_make_way(c->args[2], &err))
		r = cli_fail(c, &err);
	if (!r) {
		execvp(argv[0], (char *const *)(uintptr_t)argv);
		cli_error(c, "nbdkit: %s", strerror(errno));
		r = EXIT_FAILED;
	}
	while (n-- > 0)
		free(args[n]);
	free(dir);
	return r;
}

/* ---- which ---- */

/* Name, what follows it, and how many at least and at most (-1: any number); one of both does it. */
#define ACTIONS(X) \
	X("run", "VMX DIR", 2, 2, do_run, NULL) \
	X("begin", "VMX", 1, 1, do_begin, NULL) \
	X("end", "VMX", 1, 1, do_end, NULL) \
	X("serve", "VMX SOCKET", 2, 2, do_serve, NULL) \
	X("list", "DIR", 1, 1, NULL, backup_list) \
	X("verify", "DIR [ID]", 1, 2, NULL, backup_verify) \
	X("restore", "DIR ID TARGET", 3, 3, NULL, backup_restore) \
	X("remove", "DIR ID ...", 2, -1, NULL, backup_remove) \
	X("prune", "DIR", 1, 1, NULL, backup_prune) \
	X("clean", "DIR", 1, 1, NULL, backup_clean)
#define ROW(...) { __VA_ARGS__ },
#define SYNOPSIS(name, args, min, max, machine, repo) "\n  " name " " args

static const struct action {
	const char *name, *args;
	int min, max;
	int (*machine)(struct cli *c);
	int (*repo)(struct cli *c, struct snap_store *s, struct err *err);
} actions[] = { ACTIONS(ROW) };

static int on_repo(struct cli *c, const struct action *a)
{
	struct snap_store *host;
	struct err err;
	int r;

	err_clear(&err);
	if (snap_store_host(&host, &err))
		return cli_fail(c, &err);
	r = a->repo(c, host, &err);
	snap_store_close(host);
	return r;
}

static int run(struct cli *c)
{
	for (size_t i = 0; i < ARRAY_LEN(actions); i++) {
		const struct action *a = &actions[i];

		if (strcmp(c->args[0], a->name) != 0)
			continue;
		if (c->nargs - 1 < a->min || (a->max >= 0 && c->nargs - 1 > a->max)) {
			cli_error(c, "usage: vmfs backup %s %s", a->name, a->args);
			return EXIT_USAGE;
		}
		if (cli_has(c, OPT_SALVAGE) && a->repo != backup_restore) {
			cli_error(c, "--salvage applies only to restore; 'vdisk convert --salvage' copies a damaged disk");
			return EXIT_USAGE;
		}
		if (cli_has(c, OPT_INCOMPLETE) && a->repo != backup_restore) {
			cli_error(c, "--incomplete applies only to restore");
			return EXIT_USAGE;
		}
		if (a->machine && !cli_has(c, VD_VOLUME) && cli_name_vm(c, 1))
			return EXIT_FAILED;
		return a->machine ? a->machine(c) : on_repo(c, a);
	}
	cli_error(c, "%s: not run, begin, end, serve, list, verify, restore, remove, prune or clean", c->args[0]);
	return EXIT_USAGE;
}

const struct cli_verb cmd_backup = {
	"backup", "ACTION ...\n\nactions:" ACTIONS(SYNOPSIS), "back up and restore VMs, incrementally with changed block tracking (CBT)", opts, 1, -1, run
};

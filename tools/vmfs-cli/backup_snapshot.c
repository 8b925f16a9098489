/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* vmfs backup: the snapshots that freeze what is copied. */
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tools/vmfs-cli/backup.h"
#include "tools/lib/hypervisor.h"
#include "tools/lib/program.h"
#include "tools/lib/vdisk.h"

void backup_begin_view(const struct cli *c)
{
	if (!cli_has(c, VD_VOLUME))
		mnt_view_begin(c->control_dirs, c->args[1]);
}

/* For a VM on a mounted datastore, which may be running.  Steals @args.  Returns an exit status. */
static int run_operation(struct cli *c, const char *name, json_t *args, uint32_t *uid)
{
	const struct progress *progress = cli_is_interrupted() ? NULL : &c->progress;
	json_auto_t *result = NULL;
	char real[PATH_MAX];
	struct err err;
	int r;

	backup_begin_view(c);
	json_object_set_new(args, "vm", json_string_nocheck(realpath(c->args[1], real) ?: c->args[1]));
	mnt_view_end();
	js_bool(args, "wait", true);
	/* The snapshot of an interrupted backup is still deleted. */
	r = hypervisor_call(c, name, args, progress, &result, &err);
	if (r)
		return cli_fail(c, &err);
	cli_print_warnings(c, result);
	if (uid)
		*uid = (uint32_t)js_number(result, "id");
	return EXIT_OK;
}

static int take_snapshot(struct cli *c, const char *why, json_t *ids, uint32_t *uid)
{
	struct snap_vm_params p = { .name = SNAP_BACKUP_SNAPSHOT, .description = why };
	struct snap_vm *vm = NULL;
	struct err err;
	struct vd v;
	int r;

	if (!cli_has(c, VD_VOLUME))
		return run_operation(c, "snapshot.create",
				     json_pack("{s:s, s:s, s:b, s:O*, s:o*}", "name", SNAP_BACKUP_SNAPSHOT, "description", why,
					       "no_quiesce", cli_has(c, OPT_QUIESCE), "if_changed", ids,
					       "frozen_by_caller", cli_has(c, OPT_QUIESCE) ? json_true() : NULL), uid);
	r = vd_open(c, true, &v);
	err_clear(&err);
	if (!r && (snap_vm_lock(v.s, c->args[1], c->prog, &c->progress, &v.lock, &err) ||
		   snap_vm_open(v.s, c->args[1], SNAP_OPEN_WRITE, &vm, &err)))
		r = cli_fail(c, &err);
	if (!r)
		p.consistency = snap_vm_consistency_at_rest(vm);
	if (!r && snap_vm_snapshot(vm, &p, uid, &err))
		r = cli_fail(c, &err);
	snap_vm_close(vm);
	return vd_close(c, &v, r);
}

/* One that has gone already was removed by another backup of the machine, or goes with what was interrupted. */
int backup_drop_snapshot(struct cli *c, uint32_t uid)
{
	static const struct snap_vm_params p = { .may_be_gone = true };
	struct snap_vm *vm = NULL;
	struct err err;
	struct vd v;
	int r;

	if (!cli_has(c, VD_VOLUME))
		return run_operation(c, "snapshot.delete", json_pack("{s:I, s:b}", "id", (json_int_t)uid, "if_there", true), NULL);
	r = vd_open(c, true, &v);
	err_clear(&err);
	if (!r && (snap_vm_lock(v.s, c->args[1], c->prog, &c->progress, &v.lock, &err) ||
		   snap_vm_open(v.s, c->args[1], SNAP_OPEN_WRITE, &vm, &err) ||
		   snap_vm_delete(vm, uid, &p, &err)))
		r = cli_fail(c, &err);
	snap_vm_close(vm);
	return vd_close(c, &v, r);
}

static bool is_left(const struct snap_vm *vm, size_t i, const char *description)
{
	return (strcmp(description, SNAP_BACKUP_TEMPORARY) == 0 || strcmp(description, BACKUP_OFFLINE) == 0) &&
	       !snap_vm_is_read(vm, i, NULL);
}

/* Snapshots that were made @why: the ids of the first @max, and how many there are.  NULL: those that 'run' has left. */
int backup_find_snapshots(struct cli *c, const char *why, uint32_t *uid, size_t max, size_t *n)
{
	struct snap_vm_info info;
	struct snap_vm *vm = NULL;
	struct err err;
	struct vd v;
	int r = vd_open(c, false, &v);

	*n = 0;
	err_clear(&err);
	backup_begin_view(c);
	if (!r && snap_vm_open(v.s, c->args[1], 0, &vm, &err))
		r = cli_fail(c, &err);
	for (size_t i = 0; vm && i < snap_vm_count(vm); i++) {
		snap_vm_info(vm, i, &info);
		if (strcmp(info.name, SNAP_BACKUP_SNAPSHOT) != 0)
			continue;
		if (why ? strcmp(info.description, why) != 0 : !is_left(vm, i, info.description))
			continue;
		if (*n < max)
			uid[*n] = info.uid;
		++*n;
	}
	snap_vm_close(vm);
	mnt_view_end();
	return vd_close(c, &v, r);
}

/* Those that an interrupted backup has left, not one that runs.  One may take another, unfinished one with it. */
int backup_drop_left(struct cli *c)
{
	uint32_t uid;
	size_t n;
	int r;

	for (unsigned refused = 0;;) {
		r = backup_find_snapshots(c, NULL, &uid, 1, &n);
		if (r || !n)
			return r;
		r = backup_drop_snapshot(c, uid);
		refused += r == EXIT_REFUSED;   /* who has made it may just have begun to read it */
		if (r && (r != EXIT_REFUSED || refused > 2))
			return r;
	}
}

/* The backup is whole.  What another one of the machine reads goes with the last of them, or with the next. */
int backup_drop_ours(struct cli *c, uint32_t uid)
{
	int r = backup_drop_snapshot(c, uid);

	if (!r)
		r = backup_drop_left(c);
	if (r && r != EXIT_REFUSED)
		cli_error(c, "the backup is complete, but its snapshot of %s could not be deleted", c->args[1]);
	if (r != EXIT_REFUSED)
		return r;
	cli_error(c, "warning: %s still has a backup snapshot; the next 'vmfs backup run' deletes it", c->args[1]);
	return EXIT_OK;
}

int backup_take_snapshot(struct cli *c, const char *why, json_t *ids, uint32_t *uid)
{
	int r = program_freeze(c, c->value[OPT_QUIESCE], c->args[1]), e;

	if (r)
		return r;
	r = take_snapshot(c, why, ids, uid);
	e = program_thaw(c, c->value[OPT_QUIESCE], c->args[1]);
	if (!r && e) {
		if (*uid)
			(void)backup_drop_snapshot(c, *uid);
		r = e;
	}
	return r;
}

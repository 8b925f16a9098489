/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* vmfs backup: its options, and what is done with the backups that there are. */
#ifndef LUNETTE_TOOLS_BACKUP_H
#define LUNETTE_TOOLS_BACKUP_H

#include "snapshot/snapshot.h"
#include "tools/lib/cli.h"

enum {
	OPT_SNAPSHOT = 280, OPT_FULL, OPT_QUIESCE, OPT_DAMAGED, OPT_SALVAGE, OPT_INCOMPLETE,
	OPT_KEEP, OPT_KEEP_DAILY, OPT_KEEP_WEEKLY, OPT_KEEP_MONTHLY, OPT_DRY_RUN,
};

/* ---- backup_snapshot.c: snapshots of the machine c->args[1]; exit statuses ---- */
/* Descriptions besides SNAP_BACKUP_TEMPORARY.  A host daemon cannot see who reads these snapshots, so it keeps them. */
#define BACKUP_OFFLINE "for 'vmfs backup run --volume'"
#define BACKUP_BEGUN "by 'vmfs backup begin'"
/* @ids: of vm_backup_change_ids(), or NULL.  *uid is 0 if no disk has changed since. */
int backup_take_snapshot(struct cli *c, const char *why, json_t *ids, uint32_t *uid);
int backup_drop_snapshot(struct cli *c, uint32_t uid);
/* mnt_view_begin() for the VM's datastore, if that is mounted. */
void backup_begin_view(const struct cli *c);
int backup_drop_left(struct cli *c);
int backup_drop_ours(struct cli *c, uint32_t uid);
int backup_find_snapshots(struct cli *c, const char *why, uint32_t *uid, size_t max, size_t *n);

/* ---- cmd_backup_repo.c ---- */
/* @s: this machine's files.  An exit status. */
int backup_list(struct cli *c, struct snap_store *s, struct err *err);
int backup_verify(struct cli *c, struct snap_store *s, struct err *err);
int backup_restore(struct cli *c, struct snap_store *s, struct err *err);
int backup_remove(struct cli *c, struct snap_store *s, struct err *err);
int backup_prune(struct cli *c, struct snap_store *s, struct err *err);
int backup_clean(struct cli *c, struct snap_store *s, struct err *err);

#endif

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Becoming and ceasing to be a host of a volume (private to vmfs/). */
#ifndef LUNETTE_VMFS_RECOVER_H
#define LUNETTE_VMFS_RECOVER_H

#include "vmfs/fs/fs_priv.h"

struct dead_host {
	struct lkm_host host;
	struct md_recovery rec;
};

/* Read-only: is there a dead host's journal?  Sets fs->needs_recovery. */
int recover_look(struct vmfs_fs *fs, struct err *err);
/* Take a slot; replay the journals of dead hosts of this machine.  Before the resource files are
 * read: replay may change them. */
int recover_join(struct vmfs_fs *fs, const struct vmfs_open_params *params, struct err *err);
/* Claim and start our own journal; finish what dead hosts left; free their journals and slots. */
int recover_start(struct vmfs_fs *fs, struct err *err);
/* Clean end: commit, release, free the journal block and the slot. */
int recover_stop(struct vmfs_fs *fs, struct err *err);
/* ---- recover_journal.c ---- */

/* What journals are made of: file blocks, or journal blocks. */
struct res *recover_journal_res(struct vmfs_fs *fs);
/* Claim and start our own journal: in a free block, a dead host's journal, or a spare (journal.md 1.5). */
int recover_claim_journal(struct vmfs_fs *fs, struct err *err);
/* Start our journal at @p, which nobody uses, and enter it in our slot.  With @provision all of it is written first,
 * so that commits need no more space on a thin LUN. */
int recover_begin_journal(struct vmfs_fs *fs, const struct res_place *p, bool provision, struct err *err);
/* End it and give its block back.  On failure with fs->journaling left set it's left to a recovery. */
int recover_give_journal(struct vmfs_fs *fs, struct err *err);
/* @hb was replayed, and nobody can have a lock of it yet: blocks of journals that are free, but don't look so,
 * are wiped.  Takes notes of such out of @rec. */
int recover_settle(struct vmfs_fs *fs, const struct hb *hb, struct md_recovery *rec, struct err *err);
/* Free the journal of a dead host that was replayed, before its slot is freed.  May be repeated. */
int recover_free_journal(struct vmfs_fs *fs, const struct hb *hb, struct err *err);

/* recover_spare.c: recover_begin_journal() in a spare.  -ENOSPC: all are in use, or the LUN is full. */
int recover_claim_spare(struct vmfs_fs *fs, bool provision, struct err *err);

/* recover_orphans.c: move the orphans of a replayed host to our table, and complete them. */
int recover_orphans(struct vmfs_fs *fs, const struct dead_host *d, struct err *err);

/* ---- */

/* The journal is dead: so is this host, once others are there that it stands in the way of. */
void recover_died(void *fs, const struct err *why);
/* End without writing. */
void recover_give_up(struct vmfs_fs *fs);

#endif

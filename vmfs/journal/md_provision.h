/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Provisioning of metadata on a thin LUN (doc/format/journal.md 2.1).  A journaled sector that a full LUN refuses in
 * place stops every later batch, deletions included.  It is therefore written once while its transaction can still
 * fail.
 */
#ifndef LUNETTE_VMFS_MD_PROVISION_H
#define LUNETTE_VMFS_MD_PROVISION_H

#include "vmfs/journal/md.h"
#include "vmfs/ondisk/fmt_journal.h"

/* The ranges of the last calls of md_provision().  Only the thread with the open transaction uses it. */
struct md_provisioned {
	struct jnl_range range[64];
	unsigned next;
};

/* Writes zeroes, as data, to whole sectors that are unused and that no other host can allocate.  Not durable.
 * -ENOSPC: the LUN is full. */
int md_provision(struct md *md, struct md_provisioned *known, uint64_t voff, uint64_t len, struct err *err);
bool md_was_provisioned(const struct md_provisioned *known, uint64_t voff);
/* Provisions the sectors that @t changes and that may never have been written.  Call it after the last change. */
int md_provision_changes(struct md_txn *t, const struct md_provisioned *known, struct err *err);

#endif

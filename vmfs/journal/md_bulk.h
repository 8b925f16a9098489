/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Fills the metadata cache and the table of held locks ahead of the transactions that would do so one at a time. */
#ifndef LUNETTE_VMFS_MD_BULK_H
#define LUNETTE_VMFS_MD_BULK_H

#include "vmfs/journal/md.h"

#define MD_BULK_MAX 256u

struct md_bulk_lock {
	uint64_t voff;
	uint32_t type;
};

/* The number of threads for a wave of independent requests.  Without a commit thread, md starts no thread at all. */
size_t md_bulk_width(const struct md *md);
/* How many lock changes take about as long as one.  Bulk work queues no more, because a guest's write may be next. */
size_t md_locks_at_once(const struct md *md);
/*
 * Takes up to MD_BULK_MAX different locks together, and caches the bytes [@from, @end) that follow the start of each
 * and that it guards.  This is only a hint: it skips the locks of other hosts, ignores errors, and leaves nothing
 * pinned. Reorders @locks.  Not from inside a transaction.
 */
void md_bulk_take(struct md *md, struct md_bulk_lock *locks, size_t n, uint32_t from, uint32_t end);
/* Replaces what is cached of whole sectors that the caller has just zeroed on the device, holding @guard. */
void md_cache_zeroed(struct md *md, uint64_t guard, uint64_t voff, uint64_t len);

#endif

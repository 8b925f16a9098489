/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Finds out whether a volume's hosts are gone, without becoming a host. */
#ifndef LUNETTE_VMFS_WATCH_H
#define LUNETTE_VMFS_WATCH_H

#include "common/err.h"
#include "common/progress.h"
#include "lockmgr/lockmgr.h"

struct vmfs_watch {
	struct lkm_io io;
	struct lkm_region region;
	bool all_hosts;	   /* otherwise only those that vmfs_host_is_unrecoverable() accepts */
	unsigned still_ms; /* instead of 20 s for ESXi, 32 s for a slot that does not decode, or a lease */
	const struct progress *progress; /* may be NULL */
};

/* Is @host one that no other host recovers, because none can know that it is dead? */
bool vmfs_host_is_unrecoverable(const struct lkm_host *host);

/*
 * Waits until each watched heartbeat has stood still for its lease, and returns their number.  ERR_BUSY: one is in
 * use.  If a slot does not decode, all hosts are watched.  Writes nothing.  Free @hosts also after an error.
 */
int vmfs_watch_hosts(const struct vmfs_watch *watch, struct lkm_host **hosts, struct err *err);

#endif

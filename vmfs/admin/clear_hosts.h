/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Hosts that are gone, and whose heartbeats, journals and locks no host can clear away by itself, because it can't
 * know that they are.
 */
#ifndef LUNETTE_VMFS_CLEAR_HOSTS_H
#define LUNETTE_VMFS_CLEAR_HOSTS_H

#include "common/err.h"
#include "common/progress.h"
#include "vmfs/lvm/volume.h"

struct vmfs_clear_params {
	bool copy;                      /* the volume is a copy: none of its hosts uses it */
	bool adopts;                    /* of a copy: as VMFS_OPEN_ADOPT */
	bool accept_lost_journals;      /* of hosts whose slots are destroyed */
	unsigned still_ms;              /* instead of 20 s for ESX, 32 s for a slot that does not decode, or a lease */
	const struct progress *progress;        /* may be NULL */
};
struct vmfs_cleared {
	unsigned hosts, locks;
};
/*
 * On a volume whose devices are writable, and that nobody here has mounted.  Cleared are all hosts of a copy;
 * otherwise ESX's, and those of other machines that fence by file locks: the caller vouches that they are off.  It is
 * checked that their slots stand still for their leases (-EBUSY: one is in use), and that ESX's journals are idle
 * (FOREIGN_HOST: only ESX can replay one that isn't): nothing is written before all of that is so.  Their locks are
 * freed.
 *
 * A slot that doesn't decode is made anew, if no host at all uses the volume: from its host's journal, which is found
 * by itself, and replayed.  If it isn't found though the host had locks, the caller has to accept that (-EPERM).
 *
 * Hosts of ours that are known to be dead are recovered, as by each mount.  @res counts the others.
 */
int vmfs_clear_hosts(struct vmfs_volume *vol, const struct vmfs_clear_params *params,
		     struct vmfs_cleared *res, struct err *err);

#endif

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* For reports: what an open filesystem counts, and where its system files lie.  Nothing here takes a lock of
 * the volume or waits for another host. */
#ifndef LUNETTE_VMFS_STATS_H
#define LUNETTE_VMFS_STATS_H

#include "common/hist.h"
#include "lockmgr/lockmgr.h"
#include "vmfs/ondisk/fmt_res.h"
#include "vmfs/journal/md.h"
#include "vmfs/vmfs.h"

struct vmfs_stats {
	bool is_host;                   /* it has a heartbeat; else lkm and status are zero */
	struct lkm_status status;
	struct lkm_stats lkm;
	struct md_stats md;
	struct hist_sum wait_ns;        /* of operations, for what another host had */
};
void vmfs_get_stats(struct vmfs_fs *fs, struct vmfs_stats *st);
/* lkm_status() of a volume that is open for writing.  The host also counts as suspended while a metadata write waits
 * for a full LUN. */
void vmfs_host_status(struct vmfs_fs *fs, struct lkm_status *st);
/* Our presence on the volume, until it is closed; NULL: it is open read-only. */
struct lkm *vmfs_get_host(struct vmfs_fs *fs);
/* Where byte @off of the system file that has the resources of @kind is, and how many bytes from there on
 * lie in one piece (at most 1 MiB are looked at).  -ERANGE: beyond its end; -ENOENT: there is no such
 * kind. */
int vmfs_resfile_map(struct vmfs_fs *fs, enum vmfs_res_kind kind, uint64_t off, uint64_t *voff,
		     uint64_t *run, struct err *err);

#endif

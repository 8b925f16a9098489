/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Free file blocks, as the devices are told of them (UNMAP): an array that allocates when it's written to gets
 * them back.  While they are told of, they are reserved here, and the lock of their cluster keeps other hosts from
 * taking them.
 */
#include <string.h>

#include "vmfs/fs/unmap.h"

#define UNIT_BLOCKS 200u                /* as ESX */
#define DELETION_POLL_MS 10u

/* By the counts in memory.  A large file block that is not split has no cluster to look at. */
static int has_free_blocks(struct vmfs_fs *fs, uint64_t cluster, struct err *err)
{
	struct res *r = &fs->res[VMFS_RES_FB];
	TURN_AUTO use = { 0 };
	int rc = turn_enter(&use, fs, err);

	if (rc)
		return rc;
	pthread_mutex_lock(&r->mtx);
	rc = r->count[cluster].free != 0;
	pthread_mutex_unlock(&r->mtx);
	return rc;
}

static int reclaim_cluster(struct vmfs_fs *fs, uint64_t cluster, uint32_t unit, uint64_t *bytes, struct err *err)
{
	struct unmap_set set = { .cluster = cluster };
	int rc = has_free_blocks(fs, cluster, err);
	uint32_t done;

	if (rc <= 0)
		return rc;
	memset(set.bits, 0xFF, sizeof(set.bits));
	do {
		rc = unmap_next(fs, &set, unit, &done, err);
		*bytes += (uint64_t)done << fs->g.bs_shift;
	} while (done);
	return rc;
}

static bool is_deleting(struct vmfs_fs *fs, unsigned bucket)
{
	bool found = false;

	pthread_mutex_lock(&fs->icache_mtx);
	for (const struct vmfs_inode *i = fs->icache[bucket]; i && !found; i = i->hash_next)
		found = i->dying;
	pthread_mutex_unlock(&fs->icache_mtx);
	return found;
}

/* A mount frees the blocks of a file after unlink() has returned. */
static int wait_for_deletions(struct vmfs_fs *fs, struct err *err)
{
	int rc = 0;

	for (unsigned bucket = 0; bucket < ICACHE_BUCKETS; bucket++)
		while (!rc && is_deleting(fs, bucket))
			rc = waits_for(fs, DELETION_POLL_MS, err);
	return rc;
}

int native_reclaim(struct vmfs_fs *fs, unsigned unit, const struct progress *progress, uint64_t *bytes,
		   struct err *err)
{
	struct res *r = &fs->res[VMFS_RES_FB];
	int rc;

	*bytes = 0;
	if (!fs->journaling)
		return err_set(err, ERR_READ_ONLY, "the volume is open read-only");
	if (!unmap_supported(fs->vol))
		return err_set(err, ERR_UNSUPPORTED, "cannot reclaim free blocks on %s (no UNMAP)",
			       bio_info(vmfs_volume_dev(fs->vol, 0))->name);
	rc = wait_for_deletions(fs, err);
	if (!rc)
		rc = vmfs_sync(fs, err);        /* what was removed is free then */
	if (!rc)                                /* also by other hosts */
		rc = (int)COH_RUN(fs, err, res_recount(r, err));
	for (uint64_t c = 0; !rc && c < r->h.num_clusters; c++) {
		rc = reclaim_cluster(fs, c, unit ? unit : UNIT_BLOCKS, bytes, err);
		if (!rc && !progress_report(progress, "reclaim", c + 1, r->h.num_clusters, "clusters"))
			rc = err_set(err, ERR_INTERRUPTED, "stopped");
	}
	return rc;
}

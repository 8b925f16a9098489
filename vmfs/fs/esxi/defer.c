/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "vmfs/fs/esxi/defer.h"

#include "common/tls.h"
#include "vmfs/fs/cluster/recover.h"
#include "vmfs/fs/esxi/presence.h"
#include "vmfs/fs/grow/follow.h"

static THREAD_LOCAL const struct vmfs_fs *joining_here;

void defer_begin(struct vmfs_fs *fs, const struct vmfs_open_params *params)
{
	fs->defer.params = *params;
	/* An operation that waits for the join must have its scope already (coh_begin()). */
	fs->turn.shared = params->flags & VMFS_OPEN_SHARED;
	atomic_store(&fs->defer.pending, true);
	vmfs_set_shared(fs);
}

bool vmfs_writing_deferred(const struct vmfs_fs *fs)
{
	return atomic_load(&fs->defer.pending);
}

bool defer_blocks(struct vmfs_fs *fs)
{
	return atomic_load(&fs->defer.joining) && joining_here != fs;
}

void defer_wait(struct vmfs_fs *fs)
{
	pthread_mutex_lock(&fs->defer.mtx);
	pthread_mutex_unlock(&fs->defer.mtx);
}

void defer_pin(struct turn_use *use, struct vmfs_fs *fs)
{
	if (vmfs_writing_deferred(fs))
		(void)turn_enter(use, fs, NULL); /* fails only after the join */
}

/* Calls @fn for each file under vmfs_hold_shared().  Its holder cannot release it during the join. */
static int each_held(struct vmfs_fs *fs, int (*fn)(struct vmfs_inode *, struct err *), struct err *err)
{
	int rc = 0;

	pthread_mutex_lock(&fs->icache_mtx);
	for (unsigned b = 0; b < ICACHE_BUCKETS; b++) {
		for (struct vmfs_inode *i = fs->icache[b]; i && !rc; i = i->hash_next) {
			if (!atomic_load(&i->shared))
				continue;
			pthread_mutex_unlock(&fs->icache_mtx);
			rc = fn(i, err);
			pthread_mutex_lock(&fs->icache_mtx);
		}
	}
	pthread_mutex_unlock(&fs->icache_mtx);
	return rc;
}

/* So far the file's lock was only watched; a host takes it. */
static int take_lock(struct vmfs_inode *inode, struct err *err)
{
	const unsigned holders = atomic_exchange(&inode->shared, 0);
	int rc = vmfs_hold_shared(inode, err);

	atomic_store(&inode->shared, holders);
	return rc;
}

/* Other hosts may have changed anything that was read before. */
static void reload(struct vmfs_fs *fs)
{
	atomic_store(&fs->shared, false);
	md_set_cached(fs->md);
	md_set_guarded(fs->md, atomic_load(&fs->crowd));
	fs_follow_hosts(fs);
	for (int k = 0; k < VMFS_RES_KINDS; k++) {
		res_doubt(&fs->res[k], 0, UINT64_MAX);
		fs->res[k].counted = false;
	}
}

static int join(struct vmfs_fs *fs, struct err *err)
{
	bool idle;
	int rc = esxi_scan(fs, true, &idle, err);

	while (!rc && atomic_load(&fs->turn.users))
		rc = waits_for(fs, 1, err);
	if (!rc)
		rc = each_held(fs, onlook_check, err);
	if (!rc)
		rc = recover_join(fs, &fs->defer.params, err);
	if (!fs->host) { /* reading goes on, and the next write tries again */
		fs->turn.shared = fs->defer.params.flags & VMFS_OPEN_SHARED;
		atomic_store(&fs->turn.open, true);
		return rc;
	}
	if (!rc)
		rc = turn_take(fs, err);
	if (!rc) {
		reload(fs);
		rc = space_meet_peers(fs, err);
	}
	if (!rc)
		rc = res_check_writable(fs, err);
	if (!rc)
		rc = fs_start_host(fs, &fs->defer.params, err);
	if (!rc)
		rc = each_held(fs, take_lock, err);
	if (rc)
		lkm_end(fs->host, LKM_FENCED, "it could not start writing; mount the datastore again");
	atomic_store(&fs->defer.pending, false);
	return rc;
}

int vmfs_start_writing(struct vmfs_fs *fs, struct err *err)
{
	int rc = 0;

	if (!vmfs_writing_deferred(fs))
		return 0;
	pthread_mutex_lock(&fs->defer.mtx);
	if (vmfs_writing_deferred(fs)) {
		joining_here = fs;
		atomic_store(&fs->defer.joining, true);
		rc = join(fs, err);
		atomic_store(&fs->defer.joining, false);
		joining_here = NULL;
	}
	pthread_mutex_unlock(&fs->defer.mtx);
	if (rc)
		err_wrap(err, "cannot start writing to the datastore");
	return rc;
}

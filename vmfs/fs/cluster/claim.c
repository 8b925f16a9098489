/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Tells a reader whether data that it has read ahead is still current (doc/format/sharing.md).  Every writer, also on
 * this host, first takes the file's lock exclusively, which raises the token.
 */
#include "vmfs/fs/fs_priv.h"

#define CLAIM_INTERVAL_NS 1000000000ull /* limits what a reader costs a writer on the same host */

static bool is_claim_due(struct vmfs_inode *inode)
{
	const uint64_t now = clock_boot_ns();

	if (now - atomic_load(&inode->claim_ns) < CLAIM_INTERVAL_NS || vmfs_volume_full_since(inode->fs->vol))
		return false;
	atomic_store(&inode->claim_ns, now);
	return true;
}

/* False: the lock may have a writer. */
static bool read_token(struct vmfs_inode *inode, bool claim, uint64_t *token)
{
	struct vmfs_fs *fs = inode->fs;
	struct lock_rec lock;
	struct err ignored;

	if (fd_read_lock(fs, inode->fd_voff, &lock, &ignored) || lock_has_writer(&lock))
		return false;
	md_guard_seen(fs->md, inode->fd_voff, lock.token);
	/* Unless the inode is fresh, the lock may belong to another file by now. */
	if (!claim || lock.mode != LOCK_FREE || !inode_is_fresh(inode) || !md_lock_claim(fs->md, inode->fd_voff, token))
		*token = lock.token;
	return true;
}

static bool find_token(struct vmfs_inode *inode, bool claim, uint64_t *token)
{
	struct md *md = inode->fs->md;
	enum md_access access = md_lock_access(md, inode->fd_voff, token);
	struct err ignored;
	bool again;

	claim = claim && access != MD_ACCESS_READ && !inode_is_kept(inode, false) && is_claim_due(inode);
	if (claim && access == MD_ACCESS_WRITE) {
		md_lock_shed(md, inode->fd_voff);
		if (!md_give_locks(md, &again, &ignored))
			access = md_lock_access(md, inode->fd_voff, token);
	}
	if (access == MD_ACCESS_NONE)
		return read_token(inode, claim, token);
	/* A holder writes under a downgraded lock.  One that comes after this check raises the token. */
	return access == MD_ACCESS_READ && !vmfs_is_held(inode);
}

uint64_t native_content_version(struct vmfs_inode *inode, bool claim)
{
	struct vmfs_fs *fs = inode->fs;
	TURN_AUTO use = { 0 };
	uint64_t token = 0;

	if (!fs->host && atomic_load(&fs->onlook.state) != ONLOOK_UNWATCHED)
		return onlook_version(inode);
	if (inode->type != VMFS_FD_FILE || turn_enter(&use, fs, NULL) || !fs->journaling || !atomic_load(&fs->crowd))
		return 0;
	if (!find_token(inode, claim, &token) || !lkm_lease_ok(fs->host))
		return 0;
	/* Both only grow.  The epoch covers single-host mode, in which an overwrite needs no lock. */
	return token + md_guard_epoch(fs->md, inode->fd_voff);
}

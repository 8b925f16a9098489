/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Report which host holds a file, without taking or waiting for the file's lock. */
#include "vmfs/fs/cluster/turn.h"
#include "vmfs/fs/dir/dir.h"

struct file_place {
	uint32_t id;
	uint64_t lock_voff;
};

/* Unlike vmfs_lookup(), this reads the directory only. */
static int locate(struct vmfs_inode *dir, const char *name, struct file_place *at, struct err *err)
{
	TURN_AUTO use = { 0 };
	struct vmfs_dirent entry;
	struct vmfs_fd fd;
	int rc = inode_enter(&use, dir, err);

	if (rc)
		return rc;
	pthread_mutex_lock(&dir->names);
	inode_fd(dir, &fd);
	if (!vmfs_fd_is_dir(&fd)) {
		pthread_mutex_unlock(&dir->names);
		return err_set(err, ERR_NOT_DIR, "%s: its parent is not a directory", name);
	}
	rc = dir->fs->dir_ops->find(dir, NULL, &fd, name, &entry, err);
	pthread_mutex_unlock(&dir->names);
	if (rc)
		return rc;
	at->id = entry.fd_addr;
	return fd_voff_of(dir->fs, entry.fd_addr, &at->lock_voff, err);
}

static int locate_path(struct vmfs_fs *fs, const char *path, struct file_place *at, struct err *err)
{
	struct vmfs_inode *dir;
	char name[256];
	int rc = vmfs_path_parent(fs, path, &dir, name, err);

	if (rc)
		return rc;
	rc = (int)COH_RUN(fs, err, locate(dir, name, at, err));
	vmfs_iput(dir, 1);
	return rc;
}

static bool is_held_here(struct vmfs_fs *fs, uint32_t id)
{
	bool held = false;

	pthread_mutex_lock(&fs->icache_mtx);
	for (unsigned b = 0; b < ICACHE_BUCKETS && !held; b++)
		for (const struct vmfs_inode *i = fs->icache[b]; i && !held; i = i->hash_next)
			held = i->id == id && vmfs_is_held(i);
	pthread_mutex_unlock(&fs->icache_mtx);
	return held;
}

int vmfs_describe_holder(struct lkm *self, const void *slot, uint64_t slot_voff, uint64_t gen,
			 struct vmfs_holder *holder, struct err *err)
{
	MEM_AUTO struct lkm_host_view *views = NULL;
	struct hb hb;
	int n, rc = hb_decode(slot, HB_BYTES, slot_voff, &hb, err);

	if (rc || !hb.in_use || hb.gen != gen)
		return rc;
	memcpy(holder->host, hb.ip, sizeof(holder->host));
	holder->uuid = hb.owner;
	holder->local = self && slot_voff == lkm_slot_voff(self);
	holder->alive = vuuid_is_zero(&hb.replay_host);
	n = self ? lkm_hosts(self, &views, err) : 0;
	for (int i = 0; i < n; i++)
		if (views[i].hb.addr == slot_voff && views[i].hb.gen == gen && views[i].view == LKM_VIEW_DEAD)
			holder->alive = false;
	return n < 0 ? n : 1;
}

/* Returns 0 if that generation of the heartbeat slot has ended, which makes its locks stale. */
static int describe(struct vmfs_fs *fs, uint64_t slot_voff, uint64_t gen, struct vmfs_holder *holder, struct err *err)
{
	alignas(4096) uint8_t sector[4096];
	const int rc = vmfs_volume_read(fs->vol, sector, vmfs_volume_sector(fs->vol), slot_voff, err);

	return rc ? rc : vmfs_describe_holder(fs->host, sector, slot_voff, gen, holder, err);
}

static int remote_holder(struct vmfs_fs *fs, uint64_t voff, bool readers, struct vmfs_holder *holder, struct err *err)
{
	alignas(4096) uint8_t sector[4096];
	struct lock_rec lock;
	struct err ignored;
	int rc = vmfs_volume_read(fs->vol, sector, vmfs_volume_sector(fs->vol), voff, err);

	if (!rc)
		rc = lock_decode(sector, LOCK_BYTES, LOCK_TYPE_FD, voff, &lock, err);
	if (rc)
		return rc;
	if (lock.mode == LOCK_EXCLUSIVE && !lock_is_claim(&lock))
		rc = describe(fs, lock.hb_addr, lock.hb_gen, holder, err);
	if (lock.mode == LOCK_MULTI_WRITER || (readers && lock.mode == LOCK_READ_ONLY))
		for (uint32_t i = 0; i < lock.num_holders && (!rc || (rc > 0 && holder->local)); i++)
			rc = describe(fs, lock.holders[i].hb_addr, lock.holders[i].hb_gen, holder, err);
	if (rc <= 0 || holder->local)
		return rc < 0 ? rc : 0;
	/* The owner may only be caching the lock.  The hint makes it release an unused one. */
	if (fs->host && lock.mode == LOCK_EXCLUSIVE && !lock_is_wanted(sector, lock.token))
		lkm_want(fs->host, voff, LOCK_TYPE_FD, &ignored);
	return 1;
}

int native_file_holder(struct vmfs_fs *fs, const char *path, bool (*open_here)(void *ctx, uint32_t id), void *ctx,
		       struct vmfs_holder *holder, struct err *err)
{
	struct file_place at = { 0 };
	int rc = locate_path(fs, path, &at, err);

	if (rc || fs->catalog)
		return rc;
	/* The lock of a file that this host has just created is not on disk yet. */
	if (fs->host && md_lock_pin_held(fs->md, at.lock_voff, false))
		md_lock_unpin(fs->md, at.lock_voff);
	else if (!fs->host || atomic_load(&fs->crowd))
		rc = remote_holder(fs, at.lock_voff, false, holder, err);
	if (!rc && fs->host && ((open_here && open_here(ctx, at.id)) || is_held_here(fs, at.id)))
		rc = describe(fs, lkm_slot_voff(fs->host), lkm_gen(fs->host), holder, err);
	return turn_check(fs, rc, err);
}

static_assert(VMFS_MAX_READERS == LOCK_MAX_HOLDERS, "readers are the holders of a read-only lock");

int native_file_readers(struct vmfs_fs *fs, const char *path, struct vmfs_readers *readers, struct err *err)
{
	struct file_place at = { 0 };
	struct lock_rec lock;
	int rc = locate_path(fs, path, &at, err);

	*readers = (struct vmfs_readers){ 0 };
	if (!rc)
		rc = fd_read_lock(fs, at.lock_voff, &lock, err);
	if (rc || lock.mode != LOCK_READ_ONLY)
		return rc;
	for (uint32_t i = 0; i < lock.num_holders; i++) {
		struct vmfs_holder holder = { 0 };

		rc = describe(fs, lock.holders[i].hb_addr, lock.holders[i].hb_gen, &holder, err);
		if (rc < 0)
			return rc;
		readers->hosts += (unsigned)rc;
		readers->local |= holder.local;
	}
	return 0;
}

int native_other_holder(struct vmfs_inode *inode, struct vmfs_holder *holder, struct err *err)
{
	return remote_holder(inode->fs, inode->fd_voff, true, holder, err);
}

void native_request_yield(struct vmfs_inode *inode)
{
	struct err ignored;

	lkm_request_yield(inode->fs->host, inode->fd_voff, LOCK_TYPE_FD, &ignored);
}

bool native_is_wanted(struct vmfs_inode *inode)
{
	alignas(4096) uint8_t sector[4096];
	struct vmfs_fs *fs = inode->fs;
	struct lock_rec lock;

	/* Any operation leaves a hint in an exclusive lock, but only vmfs_request_yield() in a multi-writer one. */
	return atomic_load(&fs->crowd) &&
	       !vmfs_volume_read(fs->vol, sector, vmfs_volume_sector(fs->vol), inode->fd_voff, NULL) &&
	       !lock_decode(sector, LOCK_BYTES, LOCK_TYPE_FD, inode->fd_voff, &lock, NULL) &&
	       lock.mode == LOCK_MULTI_WRITER && lock_is_wanted(sector, lock.token);
}

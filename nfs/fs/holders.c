/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Which hosts have the lock of a file.  Nothing here takes a lock. */
#include "nfs/fs/share.h"

static bool has_locks(const struct nas_share *s)
{
	return s->state.exists && s->state.version == NAS_VERSION;
}

int nas_read_lock(struct nas_node *n, struct lock_rec *lock, struct err *err)
{
	const uint64_t voff = nas_lock_address(n->fileid);
	uint8_t image[NAS_SECTOR];
	int r = 0;

	if (has_locks(n->share))
		r = nas_sector_read(&n->share->state, voff, image, err);
	else
		nas_sector_blank(voff, image);
	return r ? r : lock_decode(image, sizeof(image), LOCK_TYPE_FD, voff, lock, err);
}

static int describe(struct nas_share *s, uint64_t slot_voff, uint64_t gen, struct vmfs_holder *holder, struct err *err)
{
	uint8_t image[NAS_SECTOR];
	const int r = nas_sector_read(&s->state, slot_voff, image, err);

	return r ? r : vmfs_describe_holder(s->host, image, slot_voff, gen, holder, err);
}

static int describe_other(struct nas_share *s, uint64_t slot_voff, uint64_t gen, struct vmfs_holder *holder,
			  struct err *err)
{
	const int r = describe(s, slot_voff, gen, holder, err);

	return r == 1 ? !holder->local : r;
}

int nas_other_holder(struct nas_share *s, const struct lock_rec *lock, struct vmfs_holder *holder, struct err *err)
{
	int r = 0;

	if (lock->mode == LOCK_EXCLUSIVE)
		return describe_other(s, lock->hb_addr, lock->hb_gen, holder, err);
	for (uint32_t i = 0; !r && i < lock->num_holders; i++)
		r = describe_other(s, lock->holders[i].hb_addr, lock->holders[i].hb_gen, holder, err);
	return r;
}

static int find_holder(struct nas_node *n, bool is_open_here, struct vmfs_holder *holder, struct err *err)
{
	struct nas_share *s = n->share;
	struct lock_rec lock;
	int r = 0;

	if (!nas_is_held(inode_of(n))) {
		r = nas_read_lock(n, &lock, err);
		if (!r && lock.mode != LOCK_READ_ONLY && !lock_is_claim(&lock))
			r = nas_other_holder(s, &lock, holder, err);
		if (r || !is_open_here || !s->host)
			return r;
	}
	return describe(s, lkm_slot_voff(s->host), lkm_gen(s->host), holder, err);
}

int nas_file_holder(struct vmfs_fs *fs, const char *path, bool (*open_here)(void *ctx, uint32_t id), void *ctx,
		    struct vmfs_holder *holder, struct err *err)
{
	struct vmfs_inode *inode;
	int r = vmfs_path_lookup(fs, path, false, &inode, err);

	if (r)
		return r;
	r = find_holder(node_of(inode), open_here && open_here(ctx, nas_inode_id(inode)), holder, err);
	nas_iput(inode, 1);
	return r;
}

int nas_file_readers(struct vmfs_fs *fs, const char *path, struct vmfs_readers *readers, struct err *err)
{
	struct vmfs_inode *inode;
	struct lock_rec lock;
	int r = vmfs_path_lookup(fs, path, false, &inode, err);

	*readers = (struct vmfs_readers){ 0 };
	if (r)
		return r;
	r = nas_read_lock(node_of(inode), &lock, err);
	nas_iput(inode, 1);
	if (r || lock.mode != LOCK_READ_ONLY)
		return r;
	for (uint32_t i = 0; i < lock.num_holders; i++) {
		struct vmfs_holder holder = { 0 };

		r = describe(share_of(fs), lock.holders[i].hb_addr, lock.holders[i].hb_gen, &holder, err);
		if (r < 0)
			return r;
		readers->hosts += (unsigned)r;
		readers->local |= holder.local;
	}
	return 0;
}

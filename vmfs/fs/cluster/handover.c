/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Passes file locks directly to another host. */
#include <unistd.h>

#include "vmfs/fs/cluster/turn.h"
#include "vmfs/fs/dir/dir.h"

#define CLOSE_TIMEOUT_NS 5000000000ull
#define POLL_US 200

enum file_state { FILE_HELD, FILE_SHARED, FILE_OFFERED };

struct vmfs_handover_file {
	struct vmfs_handover_file *next;
	struct vmfs_inode *inode;
	enum file_state state;
	bool pinned;
};

static int check_shared(const struct vmfs_fs *fs, struct err *err)
{
	if (!fs->host || !fs->journaling || !fs->turn.shared)
		return err_set(err, ERR_REFUSED,
			       "the datastore is mounted read-only or exclusively; mount it with -o rw,shared");
	return 0;
}

int native_handover_address(struct vmfs_fs *fs, uint64_t *slot, uint64_t *generation, struct err *err)
{
	const int rc = check_shared(fs, err);

	if (!rc) {
		*slot = lkm_slot_voff(fs->host);
		*generation = lkm_gen(fs->host);
	}
	return rc;
}

static int add_file(struct vmfs_handover *h, struct vmfs_inode *inode, enum file_state state, struct err *err)
{
	struct vmfs_handover_file *f = mem_alloc(sizeof(*f));
	int rc;

	if (!f)
		return err_set(err, ERR_NOMEM, "lock handover");
	rc = check_shared(h->fs, err);
	if (!rc)
		rc = state == FILE_HELD ? vmfs_hold(inode, err) : vmfs_hold_shared(inode, err);
	if (rc) {
		mem_free(f);
		return rc;
	}
	*f = (struct vmfs_handover_file){ .inode = vmfs_igrab(inode), .state = state };
	f->next = __atomic_exchange_n(&h->files, f, __ATOMIC_SEQ_CST);
	return 0;
}

int native_handover_hold(struct vmfs_handover *h, struct vmfs_inode *inode, struct err *err)
{
	const int rc = add_file(h, inode, FILE_HELD, err);

	/* The host that keeps the file updates its modification time, which saves the offer a commit. */
	if (!rc)
		atomic_store(&inode->touched, true);
	return rc;
}

int native_handover_share(struct vmfs_handover *h, struct vmfs_inode *inode, struct err *err)
{
	struct lock_rec lock;
	int rc = add_file(h, inode, FILE_SHARED, err);

	if (rc || (!fd_read_lock(inode->fs, inode->fd_voff, &lock, NULL) && lock.mode == LOCK_READ_ONLY))
		return rc;
	/* A disk that became a parent while it was open can still have a writer's lock. */
	rc = vmfs_hold(inode, err);
	if (!rc) {
		vmfs_unhold(inode);
		md_lock_share_now(h->fs->md, inode->fd_voff);
	}
	return rc;
}

int native_handover_prepare(struct vmfs_handover *h, struct err *err)
{
	TURN_AUTO use = { 0 };
	int r = check_shared(h->fs, err);

	if (!r)
		r = turn_enter(&use, h->fs, err);
	if (!r)
		r = md_release_locks(h->fs->md, 0, err);
	return r;
}

static int wait_a_moment(const struct vmfs_handover_file *f, uint64_t deadline, struct err *err)
{
	usleep(POLL_US);
	if (clock_boot_ns() < deadline)
		return 0;
	return err_set(err, ERR_BUSY, "cannot hand over file %#x: another process on this host has it open; close it",
		       f->inode->id);
}

/* The pins make one commit and one flush do for all files. */
static void end_holds(struct vmfs_handover *h, const struct lkm_recipient *to)
{
	for (struct vmfs_handover_file *f = h->files; f; f = f->next) {
		f->pinned = f->state == FILE_HELD && md_lock_pin_held(h->fs->md, f->inode->fd_voff, false);
		if (f->state == FILE_HELD) {
			md_lock_offer(h->fs->md, f->inode->fd_voff, to);
			atomic_store(&f->inode->touched, false);
			vmfs_unhold(f->inode);
			f->state = FILE_OFFERED;
		}
	}
	for (struct vmfs_handover_file *f = h->files; f; f = f->next)
		if (f->pinned)
			md_lock_unpin(h->fs->md, f->inode->fd_voff);
}

int native_handover_offer(struct vmfs_handover *h, uint64_t slot, uint64_t generation, struct err *err)
{
	const uint64_t deadline = clock_boot_ns() + CLOSE_TIMEOUT_NS;
	const struct lkm_recipient to = { slot, generation };
	int rc = check_shared(h->fs, err);

	/* The kernel reports a close() only after it has returned. */
	for (struct vmfs_handover_file *f = h->files; f; f = f->next)
		while (!rc && f->state == FILE_HELD &&
		       atomic_load(&f->inode->held) + atomic_load(&f->inode->shared) > 1)
			rc = wait_a_moment(f, deadline, err);
	if (rc)
		return rc;
	end_holds(h, &to);
	rc = vmfs_handover_prepare(h, err);
	for (struct vmfs_handover_file *f = h->files; f; f = f->next)
		while (!rc && f->state == FILE_OFFERED && md_lock_offer(h->fs->md, f->inode->fd_voff, &to)) {
			rc = wait_a_moment(f, deadline, err);
			if (!rc)
				rc = vmfs_handover_prepare(h, err);
		}
	return rc;
}

static void withdraw(struct vmfs_inode *inode)
{
	struct lock_rec lock;

	if (md_lock_offer(inode->fs->md, inode->fd_voff, NULL))
		return;
	if (!fd_read_lock(inode->fs, inode->fd_voff, &lock, NULL) &&
	    (!lock_is_offered(&lock) || lock.holders[0].hb_addr != lkm_slot_voff(inode->fs->host)))
		return;
	if (!vmfs_hold(inode, NULL))
		vmfs_unhold(inode);
}

void native_handover_end(struct vmfs_handover *h)
{
	for (struct vmfs_handover_file *f = h->files; f; f = f->next)
		if (f->state == FILE_OFFERED)
			withdraw(f->inode);
	while (h->files) {
		MEM_AUTO struct vmfs_handover_file *f = h->files;

		h->files = f->next;
		if (f->state == FILE_HELD)
			vmfs_unhold(f->inode);
		else if (f->state == FILE_SHARED)
			vmfs_unhold_shared(f->inode);
		vmfs_iput(f->inode, 1);
	}
}

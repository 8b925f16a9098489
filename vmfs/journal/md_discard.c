/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* md: discarding free blocks. A discard destroys data as a write does, so it needs the lock and the lease. */
#include "common/mutation.h"
#include "vmfs/journal/md_private.h"

static bool is_pinned(struct md *md, uint64_t guard)
{
	const struct md_lock *l;
	bool pinned;

	pthread_mutex_lock(&md->mtx);
	l = md_lock_find(md, guard);
	pinned = l && l->pins && !l->read_only;
	pthread_mutex_unlock(&md->mtx);
	return pinned;
}

int md_discard(struct md *md, uint64_t guard, uint64_t voff, uint64_t len, struct err *err)
{
	struct err e = { 0 }, why;
	int r;

	if (!md->journal_on || md->dead)
		return err_set(err, ERR_READ_ONLY, "cannot unmap blocks: this host is not writing to the volume");
	if (md->guarded && !MUTATED(UNMAP_UNLOCKED) && !is_pinned(md, guard))
		return err_set(err, ERR_INVALID, "cannot unmap blocks: the lock at %#llx is not held",
			       (unsigned long long)guard);
	r = md_gate(md, md->host, &e);
	if (!r)
		r = vmfs_volume_discard(md->vol, voff, len, &e);
	/* The command may have outlived its path. The lock is kept until a later heartbeat has landed, or else until
	 * this host has been fenced. */
	why = e;
	if (r && md_path_lost(&e) && !md_again(md, md->host, &why))
		(void)md_die(md, &why);
	if (r && err)
		*err = e;
	return r;
}

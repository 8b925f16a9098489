/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The yield_locks mount option.  Proxmox VE's QEMU takes no image locks, so all that the source of a migration shows is
 * that it has stopped writing.  A file that is held only by writes goes to another writer while it is idle.
 */
#include <unistd.h>

#include "common/mem.h"
#include "common/thread.h"
#include "mount/fuse/locks.h"

#define PERIOD_US 200000u

/* Pins the held files that were not written during the last period.  Returns how many. */
static size_t find_idle(struct mnt *m, struct node ***nodes)
{
	size_t count = 0;

	pthread_mutex_lock(&m->mtx);
	for (const struct handle *h = m->handles; h; h = h->next)
		count++;
	*nodes = mem_calloc(count + 1, sizeof(struct node *));
	count = 0;
	for (struct handle *h = m->handles; h && *nodes; h = h->next) {
		const uint64_t wseq = atomic_load(&h->node->wseq);

		if (atomic_load(&h->held) && h->seen_wseq == wseq) {
			node_pin(m, h->node);
			(*nodes)[count++] = h->node;
		}
		h->seen_wseq = wseq;
	}
	pthread_mutex_unlock(&m->mtx);
	return count;
}

/* The handle stays valid until mnt_locks_leave(), because its release waits for that. */
static struct handle *next_holder(struct mnt *m, const struct node *n)
{
	struct handle *h;

	pthread_mutex_lock(&m->mtx);
	h = m->handles;
	while (h && !(h->node == n && atomic_load(&h->held) && !mnt_range_has_byte(n->ranges, h, MNT_QEMU_WRITES)))
		h = h->next;
	pthread_mutex_unlock(&m->mtx);
	return h;
}

static void yield(struct mnt *m, struct node *n)
{
	struct handle *h;

	mnt_locks_enter(m, n);
	while ((h = next_holder(m, n)) && !mnt_said(vmfs_fsync(n->inode, false, mnt_err())))
		mnt_share_release(m, h);
	mnt_locks_leave(m, n);
}

static void *yield_main(void *arg)
{
	struct mnt *m = arg;

	while (!atomic_load(&m->stop)) {
		struct node **nodes;
		const size_t count = find_idle(m, &nodes);

		for (size_t i = 0; i < count; i++) {
			if (!atomic_load(&m->stop) && vmfs_is_wanted(nodes[i]->inode))
				yield(m, nodes[i]);
			node_unpin(m, nodes[i]);
		}
		mem_free(nodes);
		usleep(PERIOD_US);
	}
	return NULL;
}

int mnt_yield_start(struct mnt *m, struct err *err)
{
	const int r = thread_create_masked(&m->yielder, yield_main, m);

	m->yielding = !r;
	return r ? err_sys(err, r, "cannot start the thread for yield_locks") : 0;
}

void mnt_yield_stop(struct mnt *m)
{
	if (m->yielding)
		pthread_join(m->yielder, NULL);
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Passes the locks of files to another host, for a migration. */
#include "common/clock.h"
#include "common/mem.h"
#include "nfs/fs/share.h"

#define CLOSE_TIMEOUT_NS (5000 * NAS_MS)

struct vmfs_handover_file {
	struct vmfs_handover_file *next;
	struct nas_node *node;
	enum nas_use use;
	bool is_offered; /* the use has ended */
};

static int check_writable(const struct nas_share *s, struct err *err)
{
	return s->host ? 0 : err_set(err, ERR_REFUSED, "the share is mounted read-only; adopt it, and mount it again");
}

int nas_handover_address(struct vmfs_fs *fs, uint64_t *slot, uint64_t *generation, struct err *err)
{
	struct nas_share *s = share_of(fs);
	const int r = check_writable(s, err);

	if (!r) {
		*slot = lkm_slot_voff(s->host);
		*generation = lkm_gen(s->host);
	}
	return r;
}

static int add(struct vmfs_handover *h, struct vmfs_inode *inode, enum nas_use use, struct err *err)
{
	struct vmfs_handover_file *f = mem_zalloc(sizeof(*f));
	const int r = f ? nas_use(node_of(inode), use, err) : err_set(err, ERR_NOMEM, "lock handover");

	if (r || !f) {
		mem_free(f);
		return r;
	}
	f->node = node_of(nas_igrab(inode));
	f->use = use;
	f->next = __atomic_exchange_n(&h->files, f, __ATOMIC_SEQ_CST);
	return 0;
}

int nas_handover_hold(struct vmfs_handover *h, struct vmfs_inode *inode, struct err *err)
{
	return add(h, inode, NAS_USE_HOLD, err);
}

int nas_handover_share(struct vmfs_handover *h, struct vmfs_inode *inode, struct err *err)
{
	return add(h, inode, NAS_USE_READ, err);
}

/* The kernel reports a close() only after it has returned. */
static int offer(struct vmfs_handover_file *f, const struct lkm_recipient *to, uint64_t deadline_ns, struct err *err)
{
	int r;

	while ((r = nas_offer(f->node, to, err)) == -EAGAIN) {
		if (clock_boot_ns() > deadline_ns)
			return err_set(err, ERR_BUSY,
				       "cannot hand over file %#x: another process on this host has it open; close it",
				       f->node->id);
		r = nas_pause(f->node->share, NAS_UNTIL_OUT, 1, err);
		if (r)
			return r;
	}
	f->is_offered = true;
	return r;
}

int nas_handover_offer(struct vmfs_handover *h, uint64_t slot, uint64_t generation, struct err *err)
{
	const uint64_t deadline_ns = clock_boot_ns() + CLOSE_TIMEOUT_NS;
	int r = check_writable(share_of(h->fs), err);

	for (struct vmfs_handover_file *f = h->files; f && !r; f = f->next)
		if (f->use == NAS_USE_HOLD && !f->is_offered)
			r = offer(f, &(struct lkm_recipient){ slot, generation }, deadline_ns, err);
	return r;
}

/* A lock that cannot be read may still be offered. */
static void withdraw(struct nas_node *n)
{
	struct lock_rec lock;

	if (!nas_read_lock(n, &lock, NULL) &&
	    (!lock_is_offered(&lock) || lock.holders[0].hb_addr != lkm_slot_voff(n->share->host)))
		return;
	if (!nas_use(n, NAS_USE_NAME, NULL))
		nas_unuse(n, NAS_USE_NAME);
}

void nas_handover_end(struct vmfs_handover *h)
{
	for (struct vmfs_handover_file *f = h->files; f; f = f->next)
		if (f->is_offered)
			withdraw(f->node);
	while (h->files) {
		MEM_AUTO struct vmfs_handover_file *f = h->files;

		h->files = f->next;
		if (!f->is_offered)
			nas_unuse(f->node, f->use);
		nas_iput(inode_of(f->node), 1);
	}
}

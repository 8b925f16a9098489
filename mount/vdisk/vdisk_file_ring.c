/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The fast path of a disk: a request to blocks that are allocated goes to the device by the queue's own ring,
 * without an allocation, and with no lock but the I/O budget's.
 *
 * Each queue remembers where blocks are (vdisk_file_place.c).  A change that takes a block away first keeps all
 * queues off the device (file_move_begin()): they announce what they are about to send, and look whether
 * somebody moves blocks, in this order; who moves says so, and looks what they have announced, in this order.
 */
#include "mount/vdisk/vdisk_file_priv.h"

#include <string.h>

#include "common/checked.h"
#include "common/clock.h"

/* ---- what a queue has on its ring ---- */

static unsigned on_ring(const struct file_queue *fq)
{
	return atomic_load_explicit(&fq->on_ring, memory_order_relaxed);
}

static void ring_leave(struct file_queue *fq, unsigned n)
{
	struct file_disk *f = fq->f;
	unsigned left = on_ring(fq) - n;

	if (left) {
		atomic_store_explicit(&fq->on_ring, left, memory_order_release);
		return;
	}
	atomic_store(&fq->on_ring, 0);
	if (atomic_load(&f->moving)) {
		pthread_mutex_lock(&f->mtx);
		pthread_cond_broadcast(&f->quiet);
		pthread_mutex_unlock(&f->mtx);
	}
}

/* Announce @n parts.  False: blocks are being moved. */
static bool ring_enter(struct file_queue *fq, unsigned n)
{
	atomic_store(&fq->on_ring, on_ring(fq) + n);
	if (!atomic_load(&fq->f->moving))
		return true;
	ring_leave(fq, n);
	return false;
}

/* mtx held */
static bool is_on_any_ring(const struct file_disk *f)
{
	for (const struct file_queue *q = f->queues; q; q = q->next)
		if (atomic_load(&q->on_ring))
			return true;
	return false;
}

void file_move_begin(struct file_disk *f)
{
	atomic_fetch_add(&f->moving, 1);
	pthread_mutex_lock(&f->mtx);
	while (is_on_any_ring(f))
		pthread_cond_wait(&f->quiet, &f->mtx);
	pthread_mutex_unlock(&f->mtx);
}

void file_move_end(struct file_disk *f)
{
	atomic_fetch_sub(&f->moving, 1);
}

/* ---- parts of requests ---- */

/* @result: of the part that has come back, or was never sent. */
static void part_done(struct work *w, int result)
{
	struct file_queue *fq = w->fq;

	if (w->r->op == VDISK_WRITE && fq->f->fs)
		vmfs_note_writes(fq->f->fs, -1);
	if (fq->f->pins)
		vmfs_read_end(fq->f->inode);
	else
		ring_leave(fq, 1);
	if (result)
		w->result = result;
	if (--w->left)
		return;
	bio_budget_return(&w->ticket, w->result);
	/* What is read without a lease isn't used; what failed is done again by one who may wait. */
	if (w->result || (w->r->op == VDISK_READ && file_lease(fq->f) != VMFS_LEASE_OK))
		file_to_worker(fq, w);
	else
		vdisk_complete(w->r, 0);
}

static void on_bio_done(struct bio_req *req, int result)
{
	part_done(req->user, result);
}

int file_cut(const struct vdisk_req *r, uint64_t from, uint64_t len, struct iovec *out)
{
	int n = 0;

	for (int i = 0; i < r->iovcnt && len; i++) {
		const struct iovec *v = &r->iov[i];
		size_t part;

		if (from >= v->iov_len) {
			from -= v->iov_len;
			continue;
		}
		part = (size_t)min_u64(len, v->iov_len - from);
		out[n++] = (struct iovec){ (uint8_t *)v->iov_base + from, part };
		len -= part;
		from = 0;
	}
	return n;
}

static bool aligned(const struct file_disk *f, const struct vdisk_req *r)
{
	if (r->off & (f->sector - 1))
		return false;
	for (int i = 0; i < r->iovcnt; i++)
		if ((uintptr_t)r->iov[i].iov_base & (f->mem_align - 1) ||
		    r->iov[i].iov_len & (f->sector - 1))
			return false;
	return true;
}

/* Where [off, off+*len) lies, which is in one piece and in [off, end); until part_done() if it is on the device.
 * 0: at *dev_off of device *number; 1: zeroes; -EAGAIN. */
static int place(struct file_queue *fq, bool write, uint64_t off, uint64_t end, uint64_t *len, uint8_t *number,
		 uint64_t *dev_off)
{
	struct file_disk *f = fq->f;
	uint64_t block = off >> f->block_shift, in = off & (f->file_block - 1);
	struct bio_dev *dev;
	int rc, n;

	if (f->pins) {
		*len = min_u64(end - off, f->file_block - in);
		rc = vmfs_read_begin(f->inode, (size_t)*len, off, &dev, dev_off);
		n = rc ? 0 : file_dev_number(f, dev);
		*number = (uint8_t)n;
		if (n < 0) {
			vmfs_read_end(f->inode);
			rc = -EAGAIN;
		}
		return rc;
	}
	n = file_find(fq, block, ((end - 1) >> f->block_shift) - block + 1, write, dev_off);
	if (n < 0)
		return n;
	*len = min_u64(end - off, ((uint64_t)n << f->block_shift) - in);
	if (*dev_off & PLACE_HOLE)
		return write ? -EAGAIN : 1;
	*number = (uint8_t)((*dev_off & PLACE_BITS) >> PLACE_DEV_SHIFT);
	*dev_off = (*dev_off & ~(uint64_t)PLACE_BITS) + in;
	return 0;
}

/* As place(), of all of [off, end) that is one piece. */
static int piece(struct file_queue *fq, bool write, uint64_t off, uint64_t end, uint64_t *len, uint8_t *number,
		 uint64_t *dev_off)
{
	uint64_t more, next = 0;
	uint8_t other = 0;
	int rc = place(fq, write, off, end, len, number, dev_off);

	while (rc >= 0 && !fq->f->pins && off + *len < end) {
		int rc2 = place(fq, write, off + *len, end, &more, &other, &next);

		if (rc2 < 0)
			return rc2;
		if (rc2 != rc || (!rc && (other != *number || next != *dev_off + *len)))
			break;
		*len += more;
	}
	return rc;
}

/* The next piece of a request.  As piece(); what is zeroes is done. */
static int part_begin(struct file_queue *fq, struct work *w, uint64_t off, uint64_t *bytes,
		      struct iovec *iov, int *niov)
{
	struct vdisk_req *r = w->r;
	bool write = r->op == VDISK_WRITE;
	uint64_t dev_off, len;
	uint8_t number;
	int rc = piece(fq, write, off, r->off + r->len, &len, &number, &dev_off);

	*bytes = len;
	if (rc < 0)
		return rc;
	if (!rc && w->left == FILE_PARTS) {
		if (fq->f->pins)
			vmfs_read_end(fq->f->inode);
		return -EAGAIN;
	}
	if (len == r->len) {            /* most requests */
		iov = r->iov;
		*niov = r->iovcnt;
	} else {
		*niov = file_cut(r, off - r->off, len, iov);
	}
	if (rc) {
		for (int i = 0; i < *niov; i++)
			memset(iov[i].iov_base, 0, iov[i].iov_len);
		return 0;
	}
	w->dev[w->left] = number;
	w->bio[w->left++] = (struct bio_req){ .op = write ? BIO_WRITE : BIO_READ, .off = dev_off,
					      .flags = write && vmfs_has_host_cache(fq->f->fs) ? BIO_FUA : 0,
					      .len = len, .iov = iov, .iovcnt = *niov, .expires_ns = w->expires_ns,
					      .done = on_bio_done, .user = w };
	return 0;
}

static void part_undo(struct file_queue *fq, struct work *w)
{
	for (; fq->f->pins && w->left; w->left--)
		vmfs_read_end(fq->f->inode);
	if (!fq->f->pins)
		ring_leave(fq, FILE_PARTS);
	w->left = 0;
}

/* If true, add_to_batch() or part_undo() must follow. */
static bool find_parts(struct file_queue *fq, struct work *w)
{
	struct vdisk_req *r = w->r;
	uint64_t at = r->off, end = r->off + r->len, len;
	struct iovec *iov = w->iov;
	int niov;

	if (!fq->f->pins && !ring_enter(fq, FILE_PARTS))
		return false;
	for (; at < end; iov += niov, at += len) {
		if (part_begin(fq, w, at, &len, iov, &niov)) {
			part_undo(fq, w);
			return false;
		}
	}
	return true;
}

static void add_to_batch(struct file_queue *fq, struct work *w)
{
	struct file_disk *f = fq->f;
	struct vdisk_req *r = w->r;
	const unsigned left = (unsigned)w->left;

	if (!f->pins && left != FILE_PARTS)
		ring_leave(fq, FILE_PARTS - left);
	if (r->op == VDISK_WRITE && f->fs)
		vmfs_note_writes(f->fs, (int)left);
	for (unsigned i = 0; i < left; i++) {
		struct file_ring *g = &fq->ring[w->dev[i]];

		g->batch[g->nbatch++] = &w->bio[i];
	}
	if (!left)
		vdisk_complete(r, 0);
}

static void on_ticket_answer(struct bio_ticket *ticket, int result)
{
	struct work *w = ticket->user;

	w->result = result;
	atomic_fetch_add(&w->fq->at_workers, 1);
	file_hand_back(&w, 1);
}

static bool ask_for_ticket(struct file_queue *fq, struct work *w)
{
	w->ticket = (struct bio_ticket){ .flow = &fq->f->flow, .queue = fq, .answer = on_ticket_answer, .user = w };
	for (int i = 0; i < w->left; i++)
		w->ticket.bytes += w->bio[i].len;
	return bio_budget_ask(fq->f->dev[w->dev[0]], &w->ticket);
}

/* A request that waits for its ticket holds no blocks, so a snapshot or a move does not wait for it. */
static bool begin(struct file_queue *fq, struct work *w)
{
	if (!find_parts(fq, w))
		return false;
	w->awaits_ticket = w->left && !ask_for_ticket(fq, w);
	if (w->awaits_ticket)
		part_undo(fq, w);
	else
		add_to_batch(fq, w);
	return true;
}

void file_use_ticket(struct file_queue *fq, struct work *w)
{
	const bool granted = !w->result;
	const bool for_ring = granted && find_parts(fq, w);

	w->awaits_ticket = false;
	if (granted && !w->left)
		bio_budget_return(&w->ticket, -ECANCELED);
	if (for_ring)
		add_to_batch(fq, w);
	else if (w->result == -ECANCELED && !w->expires_ns)
		vdisk_complete(w->r, -ECANCELED);
	else
		file_to_worker(fq, w);
}

bool file_try_ring(struct file_queue *fq, struct work *w)
{
	struct file_disk *f = fq->f;
	struct vdisk_req *r = w->r;
	uint64_t blocks;

	if (!fq->nrings || (r->flags & VDISK_FUA && r->op == VDISK_WRITE) || !aligned(f, r))
		return false;
	blocks = ((r->off + r->len - 1) >> f->block_shift) - (r->off >> f->block_shift) + 1;
	return blocks <= f->request_blocks && begin(fq, w);
}

/* Writes are sent while the lease holds, or done by one who may wait for it. */
static void gate(struct file_queue *fq, struct file_ring *g)
{
	const bool has_lease = fq->f->d.read_only || file_lease(fq->f) == VMFS_LEASE_OK;
	uint64_t now;
	int n = 0;

	if (has_lease && !fq->f->multi_writer)
		return;
	now = clock_boot_ns();
	for (int i = 0; i < g->nbatch; i++) {
		if (g->batch[i]->op == BIO_WRITE && (!has_lease || now >= g->batch[i]->expires_ns))
			part_done(g->batch[i]->user, -EAGAIN);
		else
			g->batch[n++] = g->batch[i];
	}
	g->nbatch = n;
}

void file_send_batch(struct file_queue *fq, struct file_ring *g)
{
	int sent = 0;

	if (!g->nbatch)
		return;
	gate(fq, g);
	while (sent < g->nbatch) {
		int n = bio_queue_submit(g->bq, g->batch + sent, g->nbatch - sent);

		if (n < 0) {            /* the first one is rejected */
			part_done(g->batch[sent++]->user, n);
			continue;
		}
		sent += n;
		if (n == 0)
			break;
	}
	memmove(g->batch, g->batch + sent, (size_t)(g->nbatch - sent) * sizeof(g->batch[0]));
	g->nbatch -= sent;
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "mount/vdisk/vdisk_file_priv.h"

#include <sched.h>
#include <string.h>
#include <sys/epoll.h>
#include <time.h>
#include <unistd.h>

#include "common/checked.h"
#include "common/clock.h"
#include "common/log.h"
#include "common/mem.h"
#include "vmfs/fs/cluster/multi_writer.h"
#include "vmfs/lvm/volume.h"

#define GEN_BYTES (1u << 20)
#define BATCH 4                         /* so many are sent at once: the device has begun when the rest is ready */

static const char *const policies[] = { [VDISK_REPORT] = "error", [VDISK_WAIT] = "pause" };

const char *vdisk_policy_to_str(enum vdisk_policy p)
{
	return policies[p];
}

int vdisk_policy_parse(const char *text, enum vdisk_policy *p)
{
	for (unsigned i = 0; i < ARRAY_LEN(policies); i++) {
		if (strcmp(text, policies[i]) == 0) {
			*p = (enum vdisk_policy)i;
			return 0;
		}
	}
	return -EINVAL;
}

void vdisk_file_set_shares(struct vdisk *d, unsigned shares)
{
	disk_of(d)->flow.shares = shares;
}

/* ---- queues ---- */

static void send_full(struct file_queue *fq)
{
	for (unsigned i = 0; i < fq->nrings; i++)
		if (fq->ring[i].nbatch >= BATCH)
			file_send_batch(fq, &fq->ring[i]);
}

static void file_submit(struct vdisk_queue *q, struct vdisk_req *r)
{
	struct file_disk *f = disk_of(q->d);
	struct work *w = r->priv;

	w->r = r;
	w->fq = q->impl;
	w->left = w->result = 0;
	w->fenced = 0;
	w->alone = false;
	w->expires_ns = 0;
	if (f->multi_writer && (r->op == VDISK_WRITE || r->op == VDISK_WRITE_ZEROES))
		w->expires_ns = vmfs_multi_writer_deadline(f->fs);
	else if (r->op == VDISK_WRITE && streams_note_write(&f->streams, r->off, r->len))
		file_look_ahead(f);
	if ((r->op == VDISK_READ || r->op == VDISK_WRITE) && file_try_ring(w->fq, w))
		send_full(w->fq);
	else
		file_to_worker(w->fq, w);
}

/* The oldest first, so that a stream stays in order. */
static struct work *take_done(struct file_queue *fq)
{
	struct work *newest = NULL, *oldest = NULL;

	if (atomic_load_explicit(&fq->done, memory_order_relaxed))
		newest = atomic_exchange(&fq->done, NULL);
	while (newest) {
		struct work *w = newest;

		newest = w->next;
		w->next = oldest;
		oldest = w;
	}
	return oldest;
}

static int file_poll(struct vdisk_queue *q)
{
	struct file_queue *fq = q->impl;
	int n = 0;

	for (struct work *w = take_done(fq), *next; w; w = next, n++) {
		next = w->next;
		if (w->awaits_ticket)
			file_use_ticket(fq, w);
		else
			vdisk_complete(w->r, w->result);
	}
	for (unsigned i = 0; i < fq->nrings && n >= 0; i++) {
		int done;

		file_send_batch(fq, &fq->ring[i]);
		done = bio_queue_poll(fq->ring[i].bq, 0);
		n = done < 0 ? done : n + done;
	}
	return n;
}

static int file_fd(struct vdisk_queue *q)
{
	struct file_queue *fq = q->impl;

	return fq->fd;
}

_Static_assert(VDISK_WAIT_FDS <= BIO_WAIT_FDS, "one ring waits for all");

static int file_wait(struct vdisk_queue *q, const int *fds, unsigned n)
{
	struct file_queue *fq = q->impl;

	return fq->nrings == 1 ? bio_queue_wait(fq->ring[0].bq, fds, n) : -EOPNOTSUPP;
}

static void queue_abandon(struct vdisk_queue *q)
{
	struct file_queue *fq = q->impl;

	if (!atomic_load(&fq->abandoned))
		file_abandon(fq);
}

static void rings_close(struct file_queue *fq)
{
	if (fq->nrings > 1 && fq->fd >= 0)
		close(fq->fd);
	fq->fd = -1;
	for (unsigned i = 0; i < fq->nrings; i++) {
		if (fq->ring[i].bq)
			bio_queue_close(fq->ring[i].bq);
		mem_free(fq->ring[i].batch);
		fq->ring[i] = (struct file_ring){ 0 };
	}
	fq->nrings = 0;
}

static void queue_free(struct file_queue *fq)
{
	rings_close(fq);
	file_places_free(fq);
	mem_free(fq);
}

static void file_queue_close(struct vdisk_queue *q)
{
	struct file_queue *fq = q->impl;
	struct file_disk *f = fq->f;
	bool closing = false;

	while (atomic_load(&fq->at_workers))
		sched_yield();          /* one is just leaving */
	pthread_mutex_lock(&f->mtx);
	for (struct file_queue **p = &f->queues; *p; p = &(*p)->next) {
		if (*p == fq) {
			*p = fq->next;
			break;
		}
	}
	for (const struct file_queue *other = f->queues; other; other = other->next)
		closing |= atomic_load(&other->abandoned);
	atomic_store(&f->cancel, closing);
	pthread_mutex_unlock(&f->mtx);
	queue_free(fq);
}

/* One descriptor for all rings.  -1: there is none. */
static int rings_fd(const struct file_queue *fq)
{
	int fd;

	if (fq->nrings == 1)
		return bio_queue_fd(fq->ring[0].bq);
	fd = epoll_create1(EPOLL_CLOEXEC);
	for (unsigned i = 0; i < fq->nrings && fd >= 0; i++) {
		struct epoll_event e = { .events = EPOLLIN };
		int rfd = bio_queue_fd(fq->ring[i].bq);

		if (rfd < 0 || epoll_ctl(fd, EPOLL_CTL_ADD, rfd, &e)) {
			close(fd);
			fd = -1;
		}
	}
	return fd;
}

static int rings_open(struct file_queue *fq, unsigned depth, struct err *err)
{
	struct file_disk *f = fq->f;
	int r = 0;

	while (fq->nrings < f->ndevs && !r) {
		struct file_ring *g = &fq->ring[fq->nrings];

		g->batch = mem_calloc((size_t)depth * FILE_PARTS, sizeof(g->batch[0]));
		if (!g->batch)
			return err_set(err, ERR_NOMEM, "queue");
		r = bio_queue_open(f->dev[fq->nrings++], (unsigned)min_u64(depth * 3, 4096), &g->bq, err);
	}
	if (r)
		return r;
	fq->fd = fq->nrings ? rings_fd(fq) : -1;
	if (fq->fd < 0)
		rings_close(fq);        /* nothing to wait at: workers */
	return 0;
}

static int queue_alloc(struct file_queue *fq, unsigned depth, struct err *err)
{
	if (file_places_alloc(fq))
		return err_set(err, ERR_NOMEM, "queue");
	return rings_open(fq, depth, err);
}

static int file_queue_open(struct vdisk *d, struct vdisk_queue *q, unsigned depth, struct err *err)
{
	struct file_disk *f = disk_of(d);
	struct file_queue *fq = mem_zalloc(sizeof(*fq));
	int r;

	if (!fq)
		return err_set(err, ERR_NOMEM, "queue");
	fq->f = f;
	fq->fd = -1;
	r = queue_alloc(fq, depth, err);
	if (r) {
		queue_free(fq);
		return r;
	}
	q->impl = fq;
	pthread_mutex_lock(&f->mtx);
	fq->next = f->queues;
	f->queues = fq;
	pthread_mutex_unlock(&f->mtx);
	return 0;
}

/* ---- open and close ---- */

void file_fini(struct file_disk *f)
{
	pthread_mutex_destroy(&f->streams.mutex);
	pthread_cond_destroy(&f->first.complete);
	pthread_mutex_destroy(&f->mtx);
	pthread_cond_destroy(&f->work);
	pthread_cond_destroy(&f->quiet);
	vdisk_fini(&f->d);
	mem_free(f);
}

const struct vdisk_ops file_ops = { .req_bytes = sizeof(struct work),
				    .queue_open = file_queue_open, .queue_close = file_queue_close,
				    .submit = file_submit, .poll = file_poll,
				    .fd = file_fd, .wait = file_wait, .abandon = queue_abandon,
				    .close = file_close };

int file_dev_number(const struct file_disk *f, const struct bio_dev *dev)
{
	for (unsigned i = 0; i < f->ndevs; i++)
		if (f->dev[i] == dev)
			return (int)i;
	return -1;
}

static void add_device(struct file_disk *f, struct bio_dev *dev)
{
	f->dev[f->ndevs++] = dev;
	f->mem_align = (uint32_t)max_u64(f->mem_align, bio_info(dev)->mem_align);
	f->sector = (uint32_t)max_u64(f->sector, bio_info(dev)->sector_size);
}

static void add_devices(struct file_disk *f)
{
	struct vmfs_volume *vol = vmfs_get_volume(f->fs);
	struct vmfs_fs_info info;

	vmfs_get_info(f->fs, &info);
	if (info.share.device)
		add_device(f, info.share.device);
	for (int i = 0; i < vmfs_volume_ndevs(vol) && f->ndevs < FILE_DEVS; i++)
		add_device(f, vmfs_volume_dev(vol, i));
}

void file_init(struct file_disk *f, struct vmfs_fs *fs, uint32_t block)
{
	pthread_condattr_t attr;

	f->fs = fs;
	f->flow.shares = IO_FLOW_NORMAL_SHARES;
	f->mem_align = f->sector = 1;
	if (fs)
		add_devices(f);
	f->file_block = block;
	f->block_shift = log2_u64(block);
	f->gen_shift = log2_u64(max_u64(block, GEN_BYTES));
	f->request_blocks = 3u << (f->gen_shift - f->block_shift);
	pthread_mutex_init(&f->streams.mutex, NULL);
	pthread_mutex_init(&f->mtx, NULL);
	pthread_condattr_init(&attr);
	pthread_condattr_setclock(&attr, CLOCK_MONOTONIC);
	pthread_cond_init(&f->work, &attr);
	pthread_cond_init(&f->quiet, &attr);
	pthread_cond_init(&f->first.complete, &attr);
	pthread_condattr_destroy(&attr);
}

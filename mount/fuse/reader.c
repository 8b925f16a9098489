/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Small reads and overwrites, many at a time: one thread takes the requests from a channel of its own
 * that it need not wait at, sends them to the device, and answers those that are done.  It sleeps only
 * when there has been neither a request nor an answer for a moment, where a worker sleeps twice for
 * each.  What it can't serve without a wait, or what has failed, it gives to a worker.
 *
 * It comes to work when a worker gets such a request while others are being served, and then takes all
 * requests; the workers are parked meanwhile (loop.c).  It goes when it has nothing under way and
 * another kind of request comes, or nothing at all for a while.
 */
#include "mount/state/stats.h"

#include <fcntl.h>
#include <linux/fuse.h>
#include <semaphore.h>
#include <signal.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <unistd.h>

#include "common/huge.h"
#include "common/clock.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/resident.h"
#include "vmfs/lvm/volume.h"

#define DEPTH 64u
#define SLOT_BYTES (32u << 10)          /* largest request that it serves */
#define BATCH 8                         /* requests or answers at a time */
#define LOOK_NS 50000u
#define BUF_BYTES ((size_t)DEPTH * SLOT_BYTES)

/* The start of a request.  Reads and writes have these members in the same places; a write's data follows. */
struct head {
	struct fuse_in_header h;
	struct fuse_write_in in;
};
_Static_assert(sizeof(struct fuse_read_in) == sizeof(struct fuse_write_in) &&
	       offsetof(struct fuse_read_in, size) == offsetof(struct fuse_write_in, size), "reads look like writes");

struct slot {
	struct bio_req req;
	struct bio_ticket ticket;
	struct iovec iov;
	struct reader *rd;
	struct slot *next;              /* in free, done or failed */
	struct head head;
	int fd;                         /* the channel of the answer */
	int result;
};

struct reader {
	struct mnt *m;
	pthread_t thread;
	sem_t wake;                     /* posted when m->reading is set, and to stop */
	int fd;                         /* the channel, not waiting */
	struct bio_dev *dev;
	struct bio_queue *q;
	uint64_t look_ns;               /* how long to look for something to do before a wait */
	struct mnt_req rq;              /* the request that it works at */
	char *buf;
	struct slot slot[DEPTH], *free, *done, **done_tail, *failed;
	struct bio_req *batch[DEPTH];
	int nbatch;
	unsigned inflight;              /* begun, and neither answered nor failed */
};

static struct head *head_of(const struct mnt_req *rq)
{
	return (void *)(rq->map + MNT_REQ_AT);
}

static struct handle *handle_in(const struct head *head)
{
	return (struct handle *)(uintptr_t)head->in.fh;
}

/* A small read of a handle that isn't read in sequence, or a small write that needs no lock and no new end. */
static bool is_small(struct mnt *m, const struct head *head)
{
	struct handle *h = handle_in(head);

	if ((head->h.opcode != FUSE_READ && head->h.opcode != FUSE_WRITE) || head->in.size > SLOT_BYTES)
		return false;
	if (head->h.opcode == FUSE_READ)
		return !mnt_read_is_streaming(m, h, head->in.offset);
	return !(head->in.flags & O_APPEND) && (!h->direct || atomic_load(&h->held));
}

/* True: the request can go to the reader's device at *@off, and vmfs_read_end() has to follow. */
static bool place(struct reader *rd, const struct head *head, uint64_t *off)
{
	const bool write = head->h.opcode == FUSE_WRITE;
	struct vmfs_inode *inode;
	struct bio_dev *dev;

	if (!is_small(rd->m, head))
		return false;
	inode = handle_in(head)->node->inode;
	if ((write ? vmfs_write_begin : vmfs_read_begin)(inode, head->in.size, head->in.offset, &dev, off))
		return false;
	if (dev == rd->dev && (!write || vmfs_write_touch(inode)))
		return true;
	vmfs_read_end(inode);
	return false;
}

/* ---- answers ---- */

/* False: it has failed, or was read without a lease.  A worker can wait for the device, and say what is wrong. */
static bool answer(struct slot *s, uint64_t now)
{
	struct mnt *m = s->rd->m;
	struct handle *h = handle_in(&s->head);
	struct fuse_write_out written = { .size = s->head.in.size };
	struct fuse_out_header out = { .unique = s->head.h.unique };
	struct iovec iov[2] = { { &out, sizeof(out) }, s->iov };

	vmfs_read_end(h->node->inode);
	/* the reply may be followed by a release at once */
	if (s->req.op == BIO_WRITE) {
		iov[1] = (struct iovec){ &written, sizeof(written) };
		atomic_fetch_add(&h->node->wseq, 1);
		if (h->direct)
			atomic_store(&h->node->bypassed, true);
	} else {
		atomic_fetch_sub(&h->inflight, 1);
	}
	if (s->result || (s->req.op == BIO_READ && vmfs_lease(m->fs) != VMFS_LEASE_OK))
		return false;
	out.len = (uint32_t)(sizeof(out) + iov[1].iov_len);
	stats_request(m->stats, s->head.h.opcode, now - s->req.start_ns, 0);
	if (writev(s->fd, iov, 2) < 0 && errno != ENOENT && errno != ENODEV)
		log_error("mount", "answering a request: %s", strerror(errno));
	return true;
}

static void on_done(struct bio_req *req, int result)
{
	struct slot *s = req->user;

	bio_budget_return(&s->ticket, result);
	if (req->op == BIO_WRITE)
		vmfs_note_writes(s->rd->m->fs, -1);
	s->result = result;
	s->next = NULL;
	*s->rd->done_tail = s;
	s->rd->done_tail = &s->next;
}

/* Some of those that are done.  Returns how many. */
static int answer_some(struct reader *rd)
{
	const uint64_t now = rd->done ? clock_boot_ns() : 0;
	int n = 0;

	for (; rd->done && n < BATCH; n++) {
		struct slot *s = rd->done, **list;

		rd->done = s->next;
		if (!s->next)
			rd->done_tail = &rd->done;
		list = answer(s, now) ? &rd->free : &rd->failed;
		s->next = *list;
		*list = s;
		rd->inflight--;
	}
	return n;
}

/* ---- requests ---- */

/* Nothing is sent without a lease. */
static void submit(struct reader *rd)
{
	int n = rd->nbatch && vmfs_lease(rd->m->fs) == VMFS_LEASE_OK ? bio_queue_submit(rd->q, rd->batch, rd->nbatch) : 0;

	for (int i = n > 0 ? n : 0; i < rd->nbatch; i++)
		on_done(rd->batch[i], -EIO);
	rd->nbatch = 0;
}

/* The request at hand becomes one of the batch.  False: it takes a worker. */
static bool begin(struct reader *rd)
{
	const struct head *head = head_of(&rd->rq);
	struct slot *s = rd->free;
	bool alone;

	if (!s || !place(rd, head, &s->req.off))
		return false;
	s->ticket.bytes = head->in.size;
	if (!bio_budget_ask(rd->dev, &s->ticket)) {
		vmfs_read_end(handle_in(head)->node->inode);
		return false;
	}
	rd->free = s->next;
	rd->inflight++;
	s->head = *head;
	s->fd = rd->rq.fd;
	s->iov.iov_len = s->req.len = head->in.size;
	s->req.op = head->h.opcode == FUSE_WRITE ? BIO_WRITE : BIO_READ;
	if (s->req.op == BIO_WRITE) {
		memcpy(s->iov.iov_base, head + 1, head->in.size);
		atomic_fetch_add(&handle_in(head)->node->wseq, 1);
		vmfs_note_writes(rd->m->fs, 1);
	} else {
		mnt_read_note(handle_in(head), head->in.offset, head->in.size, &alone);
	}
	rd->batch[rd->nbatch++] = &s->req;
	return true;
}

/* Somebody else takes the requests from now on.  The request at hand is none any more. */
static void leave(struct reader *rd)
{
	struct mnt *m = rd->m;

	pthread_mutex_lock(&m->mtx);
	atomic_store(&m->reading, false);
	pthread_mutex_unlock(&m->mtx);
	mnt_loop_attach(m);
}

/* The request at hand is not for us.  False: the reader has gone. */
static bool give_away(struct reader *rd)
{
	bool stay = rd->inflight || rd->failed;

	submit(rd);
	if (mnt_loop_give(rd->m, &rd->rq)) {
		/* It may wait for the turn, and the turn for these to end. */
		while (rd->inflight) {
			bio_queue_poll(rd->q, !rd->done);
			answer_some(rd);
		}
		mnt_loop_serve(rd->m, &rd->rq);
	}
	if (!stay)
		leave(rd);
	return stay;
}

/* False: the reader has gone. */
static bool give_away_failed(struct reader *rd)
{
	while (rd->failed) {
		struct slot *s = rd->failed;
		struct head *head = head_of(&rd->rq);

		*head = s->head;
		if (s->req.op == BIO_WRITE)
			memcpy(head + 1, s->iov.iov_base, head->in.size);
		rd->rq.size = head->h.len;
		rd->rq.fd = s->fd;
		rd->failed = s->next;
		s->next = rd->free;
		rd->free = s;
		if (!give_away(rd))
			return false;
	}
	return true;
}

/* Take some requests, if there are any.  Returns how many, -1: the reader has gone. */
static int take_some(struct reader *rd)
{
	int taken = 0;

	while (rd->free && taken < BATCH) {
		ssize_t n = read(rd->fd, rd->rq.map + MNT_REQ_AT, MNT_REQ_BYTES);

		if (n < 0 && (errno == EINTR || errno == ENOENT))
			continue;
		if (n < 0 && errno != EAGAIN)
			atomic_store(&rd->m->gone, true);
		if (n <= 0)
			break;
		rd->rq.size = (size_t)n;
		rd->rq.fd = rd->fd;
		atomic_fetch_add_explicit(&rd->m->reader_served, 1, memory_order_relaxed);
		taken++;
		if (!begin(rd) && !give_away(rd))
			return -1;
	}
	submit(rd);
	return taken;
}

static void trim(struct reader *rd)
{
	resident_discard(rd->buf, BUF_BYTES);
	resident_discard(rd->rq.map, MNT_REQ_MAP);
}

/* Nothing to do since @since: look again, or wait for a request or an answer. */
static int idle(struct reader *rd, uint64_t *since)
{
	uint64_t now = clock_boot_ns();

	if (!*since)
		*since = now;
	if (now - *since < rd->look_ns)
		return 0;
	return rd->free ? bio_queue_wait(rd->q, &rd->fd, 1) : bio_queue_poll(rd->q, 1);
}

/* From reader_wants() to leave().  Requests and answers take turns in small portions, so that neither
 * the device nor the askers wait for the end of a large one. */
static void work(struct reader *rd)
{
	struct mnt *m = rd->m;
	uint64_t since = 0;
	int taken, r = 0;

	if (!begin(rd) && !give_away(rd))
		return;
	while (give_away_failed(rd) && (taken = take_some(rd)) >= 0) {
		bool end = r < 0 || atomic_load(&m->stop) || atomic_load(&m->gone);

		if (rd->failed)
			continue;
		if (end && !rd->inflight) {
			trim(rd);
			leave(rd);
			return;
		}
		r = bio_queue_poll(rd->q, end && !rd->done);
		if (answer_some(rd) || taken)
			since = 0;
		else if (!end)
			r = idle(rd, &since);
		if (r < 0 && r != -EINTR)
			log_error("mount", "waiting for reads: %s", strerror(-r));
	}
}

static void *reader_main(void *arg)
{
	struct reader *rd = arg;
	sigset_t set;

	sigfillset(&set);
	sigdelset(&set, SIGUSR1);
	pthread_sigmask(SIG_SETMASK, &set, NULL);
	while (!atomic_load(&rd->m->stop)) {
		if (sem_wait(&rd->wake) == 0 && atomic_load(&rd->m->reading))
			work(rd);
	}
	return NULL;
}

/* ---- the workers' side ---- */

bool reader_wants(struct mnt *m, struct mnt_req *rq)
{
	struct reader *rd = m->reader;
	struct mnt_req mine;
	uint64_t off;

	if (!rd || atomic_load(&m->transfers) < 2 || atomic_load(&m->reading) || !place(rd, head_of(rq), &off))
		return false;
	vmfs_read_end(handle_in(head_of(rq))->node->inode);
	pthread_mutex_lock(&m->mtx);
	if (atomic_load(&m->reading) || atomic_load(&m->stop)) {
		pthread_mutex_unlock(&m->mtx);
		return false;
	}
	mine = rd->rq;
	rd->rq = *rq;
	*rq = mine;
	rq->size = 0;
	atomic_store(&m->reading, true);
	atomic_fetch_add(&m->idle, 1);
	pthread_mutex_unlock(&m->mtx);
	sem_post(&rd->wake);
	return true;
}

void reader_kick(struct mnt *m)
{
	if (m->reader && atomic_load(&m->reading))
		pthread_kill(m->reader->thread, SIGUSR1);
}

void reader_trim(struct mnt *m)
{
	if (m->reader && !atomic_load(&m->reading))
		trim(m->reader);
}

static void reader_free(struct reader *rd)
{
	if (rd->q)
		bio_queue_close(rd->q);
	if (rd->fd >= 0)
		close(rd->fd);
	if (rd->rq.map)
		munmap(rd->rq.map, MNT_REQ_MAP);
	if (rd->buf)
		munmap(rd->buf, BUF_BYTES);
	sem_destroy(&rd->wake);
	mem_free(rd);
}

static int open_channel(struct mnt *m)
{
	uint32_t session = (uint32_t)fuse_session_fd(m->se);
	int fd = open("/dev/fuse", O_RDWR | O_NONBLOCK | O_CLOEXEC);

	if (fd >= 0 && ioctl(fd, FUSE_DEV_IOC_CLONE, &session)) {
		close(fd);
		return -1;
	}
	return fd;
}

static void slots_init(struct reader *rd)
{
	rd->done_tail = &rd->done;
	for (unsigned i = 0; i < DEPTH; i++) {
		struct slot *s = &rd->slot[i];

		s->rd = rd;
		s->iov.iov_base = rd->buf + i * SLOT_BYTES;
		s->req = (struct bio_req){ .iov = &s->iov, .iovcnt = 1, .done = on_done, .user = s };
		s->next = rd->free;
		rd->free = s;
	}
}

/* All goes without it, slower: what it needs may be missing. */
int reader_start(struct mnt *m, struct err *err)
{
	struct vmfs_volume *vol = vmfs_get_volume(m->fs);
	struct reader *rd;

	if (!MNT_SENDS_REPLIES || vmfs_volume_ndevs(vol) != 1)
		return 0;
	rd = mem_zalloc(sizeof(*rd));
	if (!rd)
		return err_set(err, ERR_NOMEM, "reader");
	rd->m = m;
	/* a wait and what ends it cost more than most of the time that is waited */
	rd->look_ns = sysconf(_SC_NPROCESSORS_ONLN) > 1 ? LOOK_NS : 0;
	sem_init(&rd->wake, 0, 0);
	rd->dev = vmfs_volume_dev(vol, 0);
	rd->rq.map = huge_map_buffer();
	rd->buf = huge_map(BUF_BYTES);
	rd->fd = open_channel(m);
	if (rd->fd < 0 || !rd->rq.map || !rd->buf || bio_queue_open(rd->dev, DEPTH, &rd->q, NULL) ||
	    bio_queue_fd(rd->q) < 0) {
		log_info("mount", "no asynchronous reads");
		reader_free(rd);
		return 0;
	}
	slots_init(rd);
	if (pthread_create(&rd->thread, NULL, reader_main, rd)) {
		reader_free(rd);
		return err_set(err, ERR_NOMEM, "reader: thread");
	}
	m->reader = rd;
	return 0;
}

void reader_stop(struct mnt *m)
{
	struct reader *rd = m->reader;

	if (!rd)
		return;
	sem_post(&rd->wake);
	pthread_join(rd->thread, NULL);
	m->reader = NULL;
	reader_free(rd);
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The threads that serve FUSE requests.  Not libfuse's own loop, for two reasons: a worker reads
 * its request to where the payload of a write is page-aligned, so that it goes to the device
 * without a copy; and it has one aligned buffer for what it reads, reused for all requests.
 *
 * While the reader (reader.c) takes all requests, workers are parked.  It gives them what it can't
 * serve, by exchanging buffers.
 *
 * A worker is added when the last idle one gets a request.  When nothing was asked for a while, the
 * workers give back the memory of their buffers, and those that are too many end.
 */
#include "mount/state/stats.h"
#include "mount/state/views.h"

#include <linux/fuse.h>
#include <semaphore.h>
#include <signal.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#include "common/huge.h"
#include "common/clock.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/resident.h"

#define MAX_IDLE 8u
#define TRICKLE_TICKS 30u               /* after each trim, a request must clear a huge page again */
#define FEW_REQUESTS 64u           /* between two ticks */
_Static_assert(MNT_REQ_AT + sizeof(struct fuse_in_header) + sizeof(struct fuse_write_in) == MNT_PAGE,
	       "a write's payload begins a page");
_Static_assert(MNT_REQ_AT + MNT_REQ_BYTES <= MNT_REQ_MAP, "room for a request");
#define BUF_BYTES HUGE_BUFFER_BYTES

struct worker {
	struct worker *next, *prev;     /* protected by mnt->mtx */
	struct mnt *m;
	pthread_t thread;
	struct mnt_req rq;              /* size 0: none */
	struct worker *next_parked;     /* protected by mnt->mtx */
	sem_t wake;                     /* taken off the parked ones */
	char *buf;
	_Atomic uint64_t served;        /* requests; written by this worker only */
	_Atomic bool busy;              /* with one: not to be interrupted */
};

static __thread struct worker *self;
static __thread int reply_fd = -1;      /* of the request being served */
static __thread int reply_error;        /* likewise */

void *mnt_worker_buf(size_t *size)
{
	*size = self ? HUGE_PAGE_BYTES : 0;
	return self ? self->buf : NULL;
}

int mnt_loop_channel(void)
{
	return reply_fd;
}

void mnt_loop_use_channel(int channel)
{
	reply_fd = channel;
}

static void worker_free(struct worker *w)
{
	if (w->rq.map)
		munmap(w->rq.map, MNT_REQ_MAP);
	if (w->buf)
		munmap(w->buf, BUF_BYTES);
	sem_destroy(&w->wake);
	mem_free(w);
}

static void *worker_main(void *arg);

static void exchange(struct mnt_req *a, struct mnt_req *b)
{
	struct mnt_req c = *a;

	*a = *b;
	*b = c;
}

/* @given: its first request, exchanged for its buffer; or NULL. */
static int worker_add(struct mnt *m, struct mnt_req *given)
{
	struct worker *w;
	pthread_attr_t attr;
	int r = 0;

	if (m->nworkers >= m->max_workers)      /* at full load with every request */
		return -EAGAIN;
	w = mem_zalloc(sizeof(*w));
	if (!w)
		return -ENOMEM;
	w->m = m;
	sem_init(&w->wake, 0, 0);
	w->rq.map = huge_map_buffer();
	w->buf = huge_map_buffer();
	if (!w->rq.map || !w->buf) {
		worker_free(w);
		return -ENOMEM;
	}
	pthread_attr_init(&attr);
	pthread_attr_setdetachstate(&attr, PTHREAD_CREATE_DETACHED);
	pthread_attr_setstacksize(&attr, 1 << 20);
	pthread_mutex_lock(&m->mtx);
	if (given)
		exchange(&w->rq, given);
	if (m->nworkers >= m->max_workers || m->stop)
		r = EAGAIN;
	else
		r = pthread_create(&w->thread, &attr, worker_main, w);
	if (r && given)
		exchange(&w->rq, given);
	if (!r) {
		m->nworkers++;
		w->next = m->workers;
		if (w->next)
			w->next->prev = w;
		m->workers = w;
	}
	pthread_mutex_unlock(&m->mtx);
	pthread_attr_destroy(&attr);
	if (r)
		worker_free(w);
	return -r;
}

/* ---- parked workers ---- */

/* Called with the mutex held. */
static struct worker *unpark(struct mnt *m)
{
	struct worker *w = m->parked;

	if (w) {
		m->parked = w->next_parked;
		m->nparked--;
	}
	return w;
}

static void unpark_all(struct mnt *m)
{
	struct worker *w;

	while ((w = unpark(m)))
		sem_post(&w->wake);
}

/* The reader takes the requests: wait until there is one for us, or the reader has gone.  False: there
 * are enough others who wait. */
static bool park(struct worker *w)
{
	struct mnt *m = w->m;
	bool wait, enough;

	pthread_mutex_lock(&m->mtx);
	wait = atomic_load(&m->reading) && !atomic_load(&m->gone) && !atomic_load(&m->stop);
	enough = wait && m->nparked >= MAX_IDLE;
	if (wait && !enough) {
		w->next_parked = m->parked;
		m->parked = w;
		m->nparked++;
	}
	pthread_mutex_unlock(&m->mtx);
	if (wait && !enough)
		while (sem_wait(&w->wake))
			;
	return !enough;
}

int mnt_loop_give(struct mnt *m, struct mnt_req *rq)
{
	struct worker *w;

	pthread_mutex_lock(&m->mtx);
	w = unpark(m);
	if (w)
		exchange(&w->rq, rq);
	pthread_mutex_unlock(&m->mtx);
	if (!w)
		return worker_add(m, rq);
	sem_post(&w->wake);
	return 0;
}

void mnt_loop_attach(struct mnt *m)
{
	struct worker *w;

	if (atomic_fetch_sub(&m->idle, 1) != 1)
		return;
	pthread_mutex_lock(&m->mtx);
	w = unpark(m);
	pthread_mutex_unlock(&m->mtx);
	if (w)
		sem_post(&w->wake);
	else
		worker_add(m, NULL);
}

void mnt_loop_lend_worker(struct mnt *m, bool waits)
{
	if (!waits) {
		atomic_fetch_sub(&m->max_workers, 1);
		return;
	}
	atomic_fetch_add(&m->max_workers, 1);
	if (!atomic_load(&m->idle))
		worker_add(m, NULL);
}

/* ---- serving ---- */

static void worker_trim(struct worker *w)
{
	resident_discard(w->rq.map, MNT_REQ_MAP);
	resident_discard(w->buf, BUF_BYTES);
}

/* Nothing to do for a while.  Returns false if this worker is one too many; it is then no longer
 * counted as idle, so that never all of them go. */
static bool keep_idling(struct worker *w)
{
	unsigned idle = atomic_load(&w->m->idle);

	worker_trim(w);
	while (idle > MAX_IDLE)
		if (atomic_compare_exchange_weak(&w->m->idle, &idle, idle - 1))
			return false;
	return true;
}

/* Wait for a request.  Returns false when this worker is to end; it is then not counted as idle. */
static bool take_one(struct worker *w)
{
	struct mnt *m = w->m;
	ssize_t n;

	atomic_fetch_add(&m->idle, 1);
	while (!atomic_load(&m->stop)) {
		n = read(fuse_session_fd(m->se), w->rq.map + MNT_REQ_AT, MNT_REQ_BYTES);
		if (n > 0) {
			w->rq.size = (size_t)n;
			w->rq.fd = fuse_session_fd(m->se);
			mnt_loop_attach(m);
			return true;
		}
		if (n < 0 && errno == EINTR) {
			if (!keep_idling(w))
				return false;
			continue;
		}
		if (n < 0 && (errno == EAGAIN || errno == ENOENT))
			continue;       /* ENOENT: it was interrupted before we had it */
		if (n < 0 && errno != ENODEV)
			log_error("mount", "reading requests: %s", strerror(errno));
		pthread_mutex_lock(&m->mtx);
		atomic_store(&m->gone, true);
		unpark_all(m);
		pthread_mutex_unlock(&m->mtx);
		break;
	}
	atomic_fetch_sub(&m->idle, 1);
	return false;
}

/* FUSE_DIRECT_IO_ALLOW_MMAP in flags2.  libfuse before 3.17 cannot request it, so send_iov() does. */
#define ALLOW_MMAP_FLAG2 (1u << 4)
static __thread bool reply_allows_mmap;

/* Likewise FOPEN_PARALLEL_DIRECT_WRITES before 3.15.  Without it the kernel serializes a file's synchronous writes. */
#define PARALLEL_WRITES_FLAG (1u << 6)
static __thread bool reply_allows_parallel_writes;

static bool kernel_allows_mmap(const struct fuse_buf *init)
{
#if MNT_SENDS_REPLIES
	const struct fuse_in_header *h = init->mem;
	const struct fuse_init_in *in = (const void *)(h + 1);

	if (init->size >= sizeof(*h) + sizeof(*in) && in->flags2 & ALLOW_MMAP_FLAG2)
		return true;
#endif
	(void)init;
	log_warn("mount", "stale_mmap has no effect: it needs Linux 6.6 and libfuse 3.13, or later");
	return false;
}

void mnt_loop_serve(struct mnt *m, struct mnt_req *rq)
{
	struct fuse_buf fb = { .mem = rq->map + MNT_REQ_AT, .size = rq->size };
	const uint32_t opcode = ((const struct fuse_in_header *)fb.mem)->opcode;
	const uint64_t begun = clock_boot_ns();
	struct mnt_view *view = mnt_views_enter(m, fb.mem, fb.size);
	bool turn;

	reply_error = 0;
	reply_allows_mmap = opcode == FUSE_INIT && m->p.stale_mmap && kernel_allows_mmap(&fb);
	reply_allows_parallel_writes = (opcode == FUSE_OPEN || opcode == FUSE_CREATE) && m->p.qemu_locks;
	turn = mnt_share_begin(m, fb.mem, fb.size);
	reply_fd = rq->fd;
	fuse_session_process_buf(m->se, &fb);
	reply_fd = -1;
	mnt_views_leave(view);
	if (turn)
		mnt_share_end(m);
	stats_request(m->stats, opcode, clock_boot_ns() - begun, reply_error);
	rq->size = 0;
}

static void serve_one(struct worker *w)
{
	struct mnt *m = w->m;
	const struct fuse_in_header *h = (const void *)(w->rq.map + MNT_REQ_AT);
	bool transfers = h->opcode == FUSE_READ || h->opcode == FUSE_WRITE;

	atomic_store(&w->busy, true);
	if (transfers)
		atomic_fetch_add(&m->transfers, 1);
	if (!transfers || !reader_wants(m, &w->rq))
		mnt_loop_serve(m, &w->rq);
	if (transfers)
		atomic_fetch_sub(&m->transfers, 1);
	atomic_store(&w->busy, false);
	atomic_store_explicit(&w->served,
			      atomic_load_explicit(&w->served, memory_order_relaxed) + 1,
			      memory_order_relaxed);
}

#if MNT_SENDS_REPLIES
/* How libfuse sends: an answer goes where its request came from. */
static ssize_t send_iov(int fd, struct iovec *iov, int count, void *userdata)
{
	const struct fuse_out_header *out = iov[0].iov_base;

	(void)userdata;
	if (reply_fd >= 0 && iov[0].iov_len >= sizeof(*out) && out->unique)
		reply_error = out->error;
	if (reply_allows_mmap && count == 2 && iov[1].iov_len >= sizeof(struct fuse_init_out)) {
		struct fuse_init_out *init = iov[1].iov_base;

		init->flags |= FUSE_INIT_EXT;
		init->flags2 |= ALLOW_MMAP_FLAG2;
	}
	if (reply_allows_parallel_writes && count == 2 && out->unique && iov[1].iov_len >= sizeof(struct fuse_open_out)) {
		struct fuse_open_out *end = (void *)((char *)iov[1].iov_base + iov[1].iov_len);

		end[-1].open_flags |= PARALLEL_WRITES_FLAG;
	}
	return writev(reply_fd >= 0 ? reply_fd : fd, iov, count);
}

static ssize_t receive(int fd, void *buf, size_t len, void *userdata)
{
	(void)userdata;
	return read(fd, buf, len);
}

static int take_over_replies(struct mnt *m)
{
	static const struct fuse_custom_io io = { .writev = send_iov, .read = receive };

	return fuse_session_custom_io(m->se, &io, fuse_session_fd(m->se));
}
#else
static int take_over_replies(struct mnt *m)
{
	(void)m;
	return 0;
}
#endif

/* Interrupt those that wait for a request.  Called with the mutex held. */
static void kick(struct mnt *m)
{
	for (struct worker *w = m->workers; w; w = w->next)
		if (!atomic_load(&w->busy))
			pthread_kill(w->thread, SIGUSR1);
	reader_kick(m);
}

void mnt_loop_tick(struct mnt *m)
{
	uint64_t served = atomic_load_explicit(&m->reader_served, memory_order_relaxed);

	mnt_share_tick(m);
	mnt_views_collect(m, false);
	pthread_mutex_lock(&m->mtx);
	for (struct worker *w = m->workers; w; w = w->next)
		served += atomic_load_explicit(&w->served, memory_order_relaxed);
	/* a few requests now and then need no house full of workers with buffers */
	if (served - m->served_before > FEW_REQUESTS) {
		m->trimmed = false;
	} else if (!m->trimmed || (served != m->served_at_trim && ++m->untrimmed_ticks >= TRICKLE_TICKS)) {
		kick(m);
		for (struct worker *w = m->parked; w; w = w->next_parked)
			worker_trim(w);
		reader_trim(m);
		m->trimmed = true;
		m->served_at_trim = served;
		m->untrimmed_ticks = 0;
	}
	m->served_before = served;
	pthread_mutex_unlock(&m->mtx);
}

static void worker_end(struct worker *w)
{
	struct mnt *m = w->m;

	pthread_mutex_lock(&m->mtx);
	if (w->prev)
		w->prev->next = w->next;
	else
		m->workers = w->next;
	if (w->next)
		w->next->prev = w->prev;
	worker_free(w);
	if (--m->nworkers == 0) {
		pthread_cond_broadcast(&m->cond);
		pthread_kill(m->main, SIGUSR2);
	}
	pthread_mutex_unlock(&m->mtx);
}

static void *worker_main(void *arg)
{
	struct worker *w = arg;
	sigset_t set;

	/* SIGUSR1 interrupts the wait for a request; everything else is the main thread's */
	sigfillset(&set);
	sigdelset(&set, SIGUSR1);
	pthread_sigmask(SIG_SETMASK, &set, NULL);
	self = w;
	for (;;) {
		if (w->rq.size)
			serve_one(w);
		else if (atomic_load(&w->m->stop))
			break;
		else if (atomic_load(&w->m->reading) ? !park(w) : !take_one(w))
			break;
	}
	worker_end(w);
	return NULL;
}

int mnt_loop_start(struct mnt *m, struct err *err)
{
	int r = take_over_replies(m);

	if (r)
		return err_sys(err, -r, "mount: channel");
	m->max_workers = m->p.max_threads ? m->p.max_threads : 32;
	r = worker_add(m, NULL);
	if (r)
		return err_sys(err, -r, "mount: thread");
	return 0;
}

void mnt_loop_stop(struct mnt *m)
{
	pthread_mutex_lock(&m->mtx);
	atomic_store(&m->stop, true);
	while (m->nworkers) {
		struct timespec ts;

		/* one that is just about to wait misses the signal: once more */
		kick(m);
		unpark_all(m);
		clock_gettime(CLOCK_MONOTONIC, &ts);
		ts.tv_nsec += 20000000;
		if (ts.tv_nsec >= 1000000000) {
			ts.tv_nsec -= 1000000000;
			ts.tv_sec++;
		}
		pthread_cond_timedwait(&m->cond, &m->mtx, &ts);
	}
	pthread_mutex_unlock(&m->mtx);
	mnt_lock_waiters_stop(m);
}

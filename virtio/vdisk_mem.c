/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "virtio/vdisk.h"

#include <string.h>

#include "common/checked.h"
#include "common/mem.h"

#define CHUNK 4096u
#define MAX_BYTES (64 * GIB)            /* the table of chunks is in memory */

struct mem_disk {
	struct vdisk d;
	pthread_mutex_t mtx;            /* protects what follows */
	uint8_t **chunk;                /* NULL: a hole */
	uint64_t nchunks;
	uint64_t seed;                  /* 0: nothing is delayed */
	int fail_op, fail_error;        /* -1: none */
};

struct mem_queue {
	struct vdisk_req *held;
	unsigned nheld, release;
	uint64_t seed;
};

static struct mem_disk *disk_of(struct vdisk *d)
{
	return (struct mem_disk *)d;
}

static uint64_t next_random(uint64_t *s)
{
	*s = *s * 6364136223846793005u + 1442695040888963407u;
	return *s >> 33;
}

/* ---- contents; mtx held ---- */

static int copy(struct mem_disk *m, struct vdisk_req *r)
{
	uint64_t off = r->off;

	for (int i = 0; i < r->iovcnt; i++) {
		uint8_t *p = r->iov[i].iov_base;
		size_t left = r->iov[i].iov_len;

		while (left) {
			uint8_t **c = &m->chunk[off / CHUNK];
			size_t in = off % CHUNK, n = (size_t)min_u64(left, CHUNK - in);

			if (r->op == VDISK_WRITE && !*c) {
				*c = mem_zalloc(CHUNK);
				if (!*c)
					return -ENOSPC;
			}
			if (r->op == VDISK_WRITE)
				memcpy(*c + in, p, n);
			else if (*c)
				memcpy(p, *c + in, n);
			else
				memset(p, 0, n);
			p += n;
			off += n;
			left -= n;
		}
	}
	return 0;
}

static void drop(uint8_t **c)
{
	mem_free(*c);
	*c = NULL;
}

static void zero(struct mem_disk *m, uint64_t off, uint64_t len)
{
	while (len) {
		uint8_t **c = &m->chunk[off / CHUNK];
		uint64_t in = off % CHUNK, n = min_u64(len, CHUNK - in);

		if (n == CHUNK)
			drop(c);
		else if (*c)
			memset(*c + in, 0, (size_t)n);
		off += n;
		len -= n;
	}
}

static void map(struct mem_disk *m, struct vdisk_req *r)
{
	uint64_t at = r->off, end = r->off + r->len;
	bool hole = !m->chunk[at / CHUNK];

	while (at < end && !m->chunk[at / CHUNK] == hole)
		at = round_down(at, CHUNK) + CHUNK;
	r->kind = hole ? VDISK_HOLE : VDISK_DATA;
	r->run = min_u64(at, end) - r->off;
}

static int resize(struct mem_disk *m, uint64_t bytes)
{
	uint64_t n = div_up(bytes, CHUNK), old = atomic_load(&m->d.bytes);
	uint8_t **c;

	if (bytes > MAX_BYTES)
		return -EFBIG;
	if (bytes < old)
		zero(m, bytes, old - bytes);
	if (n > m->nchunks) {
		c = mem_realloc(m->chunk, n * sizeof(*c));
		if (!c)
			return -ENOSPC;
		memset(c + m->nchunks, 0, (n - m->nchunks) * sizeof(*c));
		m->chunk = c;
		m->nchunks = n;
	}
	atomic_store(&m->d.bytes, bytes);
	return 0;
}

static int work(struct mem_disk *m, struct vdisk_req *r)
{
	int rc = 0;

	pthread_mutex_lock(&m->mtx);
	if (m->fail_op == (int)r->op) {
		rc = m->fail_error;
		m->fail_op = -1;
	} else if (r->op != VDISK_FLUSH && r->op != VDISK_RESIZE &&
		   !range_ok(r->off, r->len, atomic_load(&m->d.bytes))) {
		rc = -ERANGE;           /* resized meanwhile */
	} else {
		switch (r->op) {
		case VDISK_READ:
		case VDISK_WRITE:
			rc = copy(m, r);
			break;
		case VDISK_DISCARD:
		case VDISK_WRITE_ZEROES:
			zero(m, r->off, r->len);
			break;
		case VDISK_MAP:
			map(m, r);
			break;
		case VDISK_RESIZE:
			rc = resize(m, r->len);
			break;
		case VDISK_FLUSH:
			break;
		}
	}
	pthread_mutex_unlock(&m->mtx);
	return rc;
}

/* ---- queues ---- */

static int mem_queue_open(struct vdisk *d, struct vdisk_queue *q, unsigned depth, struct err *err)
{
	struct mem_queue *mq = mem_zalloc(sizeof(*mq));

	(void)d;
	(void)depth;
	if (!mq)
		return err_set(err, ERR_NOMEM, "queue");
	q->impl = mq;
	return 0;
}

static void mem_queue_close(struct vdisk_queue *q)
{
	mem_free(q->impl);
}

static void mem_submit(struct vdisk_queue *q, struct vdisk_req *r)
{
	struct mem_disk *m = disk_of(q->d);
	struct mem_queue *mq = q->impl;

	if (!m->seed) {
		vdisk_complete(r, work(m, r));
		return;
	}
	if (!mq->seed)
		mq->seed = m->seed;
	r->next = mq->held;
	mq->held = r;
	mq->nheld++;
}

static int mem_poll(struct vdisk_queue *q)
{
	struct mem_disk *m = disk_of(q->d);
	struct mem_queue *mq = q->impl;
	int n = 0;

	while (mq->nheld && (mq->release || !m->seed)) {
		uint64_t which = next_random(&mq->seed) % mq->nheld;
		struct vdisk_req **p = &mq->held, *r;

		while (which--)
			p = &(*p)->next;
		r = *p;
		*p = r->next;
		mq->nheld--;
		if (mq->release)
			mq->release--;
		n++;
		vdisk_complete(r, work(m, r));
	}
	return n;
}

static void mem_close(struct vdisk *d)
{
	struct mem_disk *m = disk_of(d);

	for (uint64_t i = 0; i < m->nchunks; i++)
		mem_free(m->chunk[i]);
	mem_free(m->chunk);
	pthread_mutex_destroy(&m->mtx);
	vdisk_fini(d);
	mem_free(m);
}

int vdisk_mem_open(uint64_t bytes, uint32_t block, bool read_only, struct vdisk **d,
		   struct err *err)
{
	static const struct vdisk_ops ops = { .queue_open = mem_queue_open,
					      .queue_close = mem_queue_close,
					      .submit = mem_submit, .poll = mem_poll,
					      .close = mem_close };
	struct mem_disk *m;

	if (!bytes || bytes > MAX_BYTES || bytes % block)
		return err_set(err, ERR_INVALID, "a disk in memory of %llu bytes",
			       (unsigned long long)bytes);
	m = mem_zalloc(sizeof(*m));
	if (m) {
		m->nchunks = div_up(bytes, CHUNK);
		m->chunk = mem_calloc(m->nchunks, sizeof(m->chunk[0]));
	}
	if (!m || !m->chunk) {
		mem_free(m);
		return err_set(err, ERR_NOMEM, "a disk in memory");
	}
	pthread_mutex_init(&m->mtx, NULL);
	m->fail_op = -1;
	vdisk_init(&m->d, &ops, bytes, block, read_only);
	*d = &m->d;
	return 0;
}

void vdisk_mem_delay(struct vdisk *d, uint64_t seed)
{
	disk_of(d)->seed = seed;
}

void vdisk_mem_release(struct vdisk_queue *q, unsigned n)
{
	struct mem_queue *mq = q->impl;

	mq->release += n;
}

void vdisk_mem_fail(struct vdisk *d, enum vdisk_op op, int error)
{
	struct mem_disk *m = disk_of(d);

	pthread_mutex_lock(&m->mtx);
	m->fail_op = (int)op;
	m->fail_error = error;
	pthread_mutex_unlock(&m->mtx);
}

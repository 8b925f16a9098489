/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Power cuts.  Three layers make what is read: the pending writes (view), what is durable since the
 * filter was opened, the lower device.  A write goes to the view and to the end of the list of
 * pending writes; a flush applies the list to the durable layer; a cut applies a part of it.  A
 * durable write (FUA) takes the bytes that it covers out of the list: the medium won't go back.
 */
#include <pthread.h>
#include <string.h>

#include "blockio/dev.h"
#include "blockio/sparse.h"
#include "common/checked.h"
#include "common/mem.h"
#include "common/mix.h"

struct pend {
	struct pend *next;
	uint64_t off, len;
	char *data;                     /* NULL: zeroes */
	bool in_flight;                 /* when the power went off: never acknowledged */
};

struct crash {
	struct bio_dev dev;
	struct bio_dev *lower;          /* owned */
	pthread_mutex_t mtx;            /* of all that follows */
	struct sparse *view, *durable;
	struct pend *first, **tail;
	uint64_t until_cut;             /* write-like requests that still pass */
	atomic_bool off;
	atomic_uint_least64_t writes;
};

static struct crash *crash_of(struct bio_dev *dev)
{
	return (struct crash *)(void *)dev;
}

static void pend_free(struct pend *p)
{
	mem_free(p->data);
	mem_free(p);
}

static struct pend *pend_new(uint64_t off, uint64_t len, const char *data)
{
	struct pend *p = mem_zalloc(sizeof(*p));

	if (!p)
		return NULL;
	p->off = off;
	p->len = len;
	if (data) {
		p->data = mem_alloc((size_t)len);
		if (!p->data) {
			mem_free(p);
			return NULL;
		}
		memcpy(p->data, data, (size_t)len);
	}
	return p;
}

static struct pend *pend_of_req(const struct bio_req *req)
{
	struct pend *p = pend_new(req->off, req->len, NULL);

	if (!p || req->op == BIO_WRITE_ZEROES || req->op == BIO_DISCARD)
		return p;
	p->data = mem_alloc((size_t)req->len);
	if (!p->data) {
		mem_free(p);
		return NULL;
	}
	bio_iov_read(req->iov, req->iovcnt, 0, p->data, (size_t)req->len);
	return p;
}

static void append(struct crash *c, struct pend *p)
{
	p->next = NULL;
	*c->tail = p;
	c->tail = &p->next;
}

/* Bytes [@from, @to) of @p to a layer. */
static int apply(struct sparse *layer, const struct pend *p, uint64_t from, uint64_t to)
{
	return p->data ?
		sparse_write(layer, p->off + from, p->data + from, (size_t)(to - from)) :
		sparse_zero(layer, p->off + from, to - from);
}

/* Everything pending is decided: empty the list and the view. */
static int forget_pending(struct crash *c)
{
	int r = 0;

	while (c->first) {
		struct pend *p = c->first;
		int e = sparse_drop(c->view, p->off, p->len);

		r = r ? r : e;
		c->first = p->next;
		pend_free(p);
	}
	c->tail = &c->first;
	return r;
}

static int make_durable(struct crash *c)
{
	for (struct pend *p = c->first; p; p = p->next) {
		int r = p->in_flight ? 0 : apply(c->durable, p, 0, p->len);

		if (r)
			return r;
	}
	return forget_pending(c);
}

/* Take [@off, @end) out of the pending writes. */
static int uncover(struct crash *c, uint64_t off, uint64_t end)
{
	for (struct pend **pp = &c->first; *pp; ) {
		struct pend *p = *pp, *rest;
		uint64_t p_end = p->off + p->len;

		if (p_end <= off || p->off >= end) {
			pp = &p->next;
			continue;
		}
		if (p_end > end) {      /* what is behind becomes a write of its own */
			rest = pend_new(end, p_end - end, p->data ? p->data + (end - p->off) : NULL);
			if (!rest)
				return -ENOMEM;
			rest->next = p->next;
			p->next = rest;
		}
		if (p->off < off) {
			p->len = off - p->off;
			pp = &p->next;
		} else {
			*pp = p->next;
			pend_free(p);
		}
	}
	for (c->tail = &c->first; *c->tail; )
		c->tail = &(*c->tail)->next;
	return 0;
}

static int write_durably(struct crash *c, struct pend *p)
{
	int r = apply(c->durable, p, 0, p->len);

	if (!r)
		r = uncover(c, p->off, p->off + p->len);
	if (!r)
		r = sparse_drop(c->view, p->off, p->len);
	pend_free(p);
	return r;
}

static int read_now(struct crash *c, uint64_t off, void *buf, size_t len)
{
	int r = bio_pread(c->lower, buf, len, off, NULL);

	if (r)
		return r;
	sparse_read(c->durable, off, buf, len, false);
	sparse_read(c->view, off, buf, len, false);
	return 0;
}

static int read_locked(struct crash *c, const struct bio_req *req)
{
	uint64_t off = req->off;

	for (int i = 0; i < req->iovcnt; i++) {
		int r = read_now(c, off, req->iov[i].iov_base, req->iov[i].iov_len);

		if (r)
			return r;
		off += req->iov[i].iov_len;
	}
	return 0;
}

static int compare(struct crash *c, const struct bio_req *req, void *found)
{
	char now[4096];
	bool same;
	int r = read_now(c, req->off, now, (size_t)req->len);

	if (r)
		return r;
	same = !memcmp(now, req->expect, (size_t)req->len);
	if (found)                      /* may be where the expected image is */
		memcpy(found, now, (size_t)req->len);
	return same ? 0 : -EILSEQ;
}

static int write_locked(struct crash *c, const struct bio_req *req, void *found)
{
	struct pend *p;
	int r = 0;

	if (req->op == BIO_COMPARE_WRITE)
		r = compare(c, req, found);
	if (r && (r != -EILSEQ || c->until_cut))
		goto count;
	p = r ? NULL : pend_of_req(req);
	if (!r && !p)
		return -ENOMEM;
	if (!c->until_cut) {            /* the power goes off while this one is on its way */
		atomic_store(&c->off, true);
		if (p) {
			p->in_flight = true;
			append(c, p);
		}
		return -EIO;
	}
	if (req->flags & BIO_FUA) {
		r = write_durably(c, p);
	} else {
		r = apply(c->view, p, 0, p->len);
		append(c, p);
	}
count:
	if (c->until_cut != UINT64_MAX)
		c->until_cut--;
	atomic_fetch_add(&c->writes, 1);
	return r;
}

static int crash_exec(struct bio_dev *dev, struct bio_req *req, void *found)
{
	struct crash *c = crash_of(dev);
	int r;

	pthread_mutex_lock(&c->mtx);
	if (atomic_load(&c->off))
		r = -ENODEV;
	else if (req->op == BIO_READ)
		r = read_locked(c, req);
	else if (req->op == BIO_FLUSH)
		r = make_durable(c);
	else
		r = write_locked(c, req, found);
	pthread_mutex_unlock(&c->mtx);
	return r;
}

/* ---- the cut ---- */

static uint64_t next_random(uint64_t *state)    /* splitmix64 */
{
	*state += 0x9e3779b97f4a7c15;
	return mix_u64(*state);
}

/* Some of the sectors: a beginning of them, or any. */
static int apply_torn(struct crash *c, const struct pend *p, uint64_t *rnd)
{
	uint32_t ss = c->dev.info.sector_size;
	uint64_t n = p->len / ss;
	int r = 0;

	if (!p->data || next_random(rnd) % 2) {
		uint64_t keep = next_random(rnd) % (n + 1);

		return keep ? apply(c->durable, p, 0, keep * ss) : 0;
	}
	for (uint64_t i = 0; i < n && !r; i++)
		if (next_random(rnd) % 2)
			r = apply(c->durable, p, i * ss, (i + 1) * ss);
	return r;
}

/* @list: room for all pending writes.  Fills in those that are kept, in the order of being applied. */
static size_t choose(struct crash *c, struct pend **list, uint64_t *rnd)
{
	uint64_t keep = next_random(rnd) % 9;   /* of 8: from none to all */
	size_t n = 0;

	for (struct pend *p = c->first; p; p = p->next)
		if (next_random(rnd) % 8 < keep)
			list[n++] = p;
	for (size_t i = n; i > 1; i--) {
		size_t k = (size_t)(next_random(rnd) % i);
		struct pend *p = list[k];

		list[k] = list[i - 1];
		list[i - 1] = p;
	}
	return n;
}

static int keep_some(struct crash *c, uint64_t seed)
{
	uint64_t rnd = seed;
	MEM_AUTO struct pend **list = NULL;
	size_t n = 0, torn;
	int r = 0;

	for (struct pend *p = c->first; p; p = p->next)
		n++;
	list = mem_calloc(n, sizeof(*list));
	if (!list)
		return -ENOMEM;
	n = choose(c, list, &rnd);
	torn = n && next_random(&rnd) % 2 ? (size_t)(next_random(&rnd) % n) : SIZE_MAX;
	for (size_t i = 0; i < n && !r; i++)
		r = i == torn ? apply_torn(c, list[i], &rnd) :
			apply(c->durable, list[i], 0, list[i]->len);
	return r ? r : forget_pending(c);
}

int bio_crash_cut(struct bio_dev *dev, uint64_t seed, bool keep_all, struct err *err)
{
	struct crash *c = crash_of(dev);
	int r;

	pthread_mutex_lock(&c->mtx);
	r = keep_all ? make_durable(c) : keep_some(c, seed);
	if (!r) {
		atomic_store(&c->off, false);
		c->until_cut = UINT64_MAX;
	}
	pthread_mutex_unlock(&c->mtx);
	return r ? err_set(err, ERR_NOMEM, "%s: no memory for the power cut", dev->name) : 0;
}

void bio_crash_cut_after(struct bio_dev *dev, uint64_t n)
{
	struct crash *c = crash_of(dev);

	pthread_mutex_lock(&c->mtx);
	c->until_cut = n;
	pthread_mutex_unlock(&c->mtx);
}

bool bio_crash_is_off(const struct bio_dev *dev)
{
	return atomic_load(&((const struct crash *)(const void *)dev)->off);
}

uint64_t bio_crash_writes(const struct bio_dev *dev)
{
	return atomic_load(&((const struct crash *)(const void *)dev)->writes);
}

/* ---- opening ---- */

static int crash_presence(struct bio_dev *dev, enum presence_verb verb, unsigned index,
			  struct err *err)
{
	struct bio_dev *lower = crash_of(dev)->lower;

	switch (verb) {
	case PRESENCE_LOCK: return bio_presence_lock(lower, index, err);
	case PRESENCE_UNLOCK: return bio_presence_unlock(lower, index, err);
	case PRESENCE_CLAIM: return bio_presence_claim(lower, err);
	case PRESENCE_TEST: break;
	}
	return bio_presence_test(lower, index, err);
}

static void crash_close(struct bio_dev *dev)
{
	struct crash *c = crash_of(dev);

	while (c->first) {
		struct pend *p = c->first;

		c->first = p->next;
		pend_free(p);
	}
	sparse_free(c->view);
	sparse_free(c->durable);
	pthread_mutex_destroy(&c->mtx);
	bio_close(c->lower);
	bio_dev_fini(dev);
	mem_free(c);
}

static const struct bio_ops crash_ops = {
	.close = crash_close, .exec = crash_exec, .queue_open = bio_immediate_queue_open,
	.presence = crash_presence, .copy = bio_copy_through,
};

int bio_crash_open(struct bio_dev *lower, struct bio_dev **dev, struct err *err)
{
	struct crash *c = mem_zalloc(sizeof(*c));
	struct bio_info in = lower->info;
	int r;

	*dev = NULL;
	in.read_only = false;           /* what is written stays in memory */
	in.can_discard = in.zeroes_cheap = true;
	r = c ? bio_dev_init(&c->dev, &crash_ops, &in, in.name, err) :
		err_set(err, ERR_NOMEM, "%s: no memory for a filter", in.name);
	if (r) {
		mem_free(c);
		bio_close(lower);
		return r;
	}
	c->lower = lower;
	pthread_mutex_init(&c->mtx, NULL);
	c->tail = &c->first;
	c->until_cut = UINT64_MAX;
	c->view = sparse_new(in.size_bytes);
	c->durable = sparse_new(in.size_bytes);
	if (!c->view || !c->durable) {
		r = err_set(err, ERR_NOMEM, "%s: no memory for a filter", in.name);
		crash_close(&c->dev);
		return r;
	}
	*dev = &c->dev;
	return 0;
}

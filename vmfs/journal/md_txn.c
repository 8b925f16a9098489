/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* md: transactions: private shadow sectors, merged whole into the running batch or dropped whole. */
#include <assert.h>

#include "common/checked.h"
#include "common/mem.h"
#include "vmfs/journal/md_private.h"

static struct md_txn *txn_reset(struct md *md, struct lkm *host, unsigned max_sectors)
{
	struct md_txn *t = &md->txn;

	md->txn_active = true;
	t->md = md;
	t->host = host;
	t->id++;
	t->data_flush = false;
	t->max_sectors = max_sectors;
	t->nshadows = t->ngone = 0;
	md_map_reset(&t->map);
	t->revokes = (struct md_ranges){ .r = t->revoke_buf, .max = MD_TXN_MAX_REVOKES };
	t->locks = NULL;
	return t;
}

/* Keep the table of held locks below its bound.  No lock held. */
static int trim_locks(struct md *md, struct err *err)
{
	static const unsigned idle_ms[] = { 1000, 100, 0 };
	int r = md_commit_batch(md, err);

	for (size_t i = 0; i < ARRAY_LEN(idle_ms) && !r; i++) {
		do
			r = md_locks_release_some(md, idle_ms[i], MD_RELEASE_IDLE, err);
		while (r > 0);
		pthread_mutex_lock(&md->mtx);
		if (md->nlocks <= MD_MAX_LOCKS / 2)
			i = ARRAY_LEN(idle_ms) - 1;
		pthread_mutex_unlock(&md->mtx);
	}
	return r;
}

/* 1: began; 0: the batch has no room, or too many locks are held; -errno.  mtx held. */
static int try_begin(struct md *md, unsigned max_sectors, struct err *err)
{
	const unsigned ticket = md->txn_next++;

	while (!md->dead && (md->txn_active || md->seal_wanted || md->txn_serving != ticket))
		pthread_cond_wait(&md->changed, &md->mtx);
	if (++md->txn_serving != md->txn_next)
		pthread_cond_broadcast(&md->changed);
	if (md->dead)
		return md_dead_error(md, err);
	if (!md_batch_room(md, md->running, max_sectors)) {
		if (md_batch_empty(md->running) && !md->running->nentries)
			return err_set(err, ERR_INVALID, "transaction of %u sectors: more than the "
				       "journal has room for", max_sectors);
		return 0;
	}
	return md->nlocks < MD_MAX_LOCKS;
}

int md_txn_begin(struct md *md, unsigned max_sectors, struct md_txn **t, struct err *err)
{
	int r;

	*t = NULL;
	if (!md->journal_on)
		return err_set(err, ERR_READ_ONLY, "no journal: opened read-only");
	if (!max_sectors || max_sectors > MD_TXN_MAX_SECTORS)
		return err_set(err, ERR_INVALID, "transaction of %u sectors, expected 1 to %u",
			       max_sectors, MD_TXN_MAX_SECTORS);
	r = md_gate(md, md->host, err);
	if (r)
		return r;
	if (max_sectors > md->txn_most)
		max_sectors = md->txn_most;
	for (;;) {
		bool many_locks;

		pthread_mutex_lock(&md->mtx);
		r = try_begin(md, max_sectors, err);
		if (r > 0)
			*t = txn_reset(md, md->host, max_sectors);
		many_locks = md->nlocks >= MD_MAX_LOCKS;
		pthread_mutex_unlock(&md->mtx);
		if (r)
			return r < 0 ? r : 0;
		r = many_locks ? trim_locks(md, err) : md_commit_batch(md, err);
		if (r)
			return r;
	}
}

static bool is_lock_sector(struct md *md, uint64_t voff)
{
	bool yes;

	pthread_mutex_lock(&md->mtx);
	yes = md_lock_find(md, voff);
	pthread_mutex_unlock(&md->mtx);
	return yes;
}

/* The shadow of the sector at @s, to be written by the caller; @whole: all of it. */
static int shadow_get(struct md_txn *t, uint64_t guard, uint64_t s, bool whole,
		      struct md_shadow **shadow, struct err *err)
{
	struct md *md = t->md;
	const int i = md_map_find(&t->map, s);
	struct md_shadow *sh = i >= 0 ? &t->shadow[i] : &t->shadow[t->nshadows];
	int r;

	*shadow = sh;
	if (i >= 0 && !sh->gone)
		return 0;
	if (md_txn_sectors(t) >= t->max_sectors || (i < 0 && t->nshadows == MD_TXN_MAX_SECTORS))
		return err_set(err, ERR_INVALID, "transaction changes more than its %u sectors",
			       t->max_sectors);
	assert(guard == s || !is_lock_sector(md, s));   /* invariant 1; a new object's own */
	if (i < 0 && !sh->image)
		sh->image = mem_alloc(md->unit);
	if (!sh->image)
		return err_set(err, ERR_NOMEM, "transaction");
	if (!whole) {
		r = md_read(md, NULL, guard, s, sh->image, md->unit, err);
		if (r)
			return r;
	}
	if (!md_ranges_remove(&t->revokes, s, md->unit))
		return err_set(err, ERR_INVALID, "transaction revokes too many ranges");
	if (i < 0) {
		md_map_add(&t->map, s, t->nshadows++);
		sh->voff = s;
	} else {
		t->ngone--;
	}
	sh->gone = sh->lock = false;
	return 0;
}

int md_txn_lock_image(struct md_txn *t, struct md_lock *l, const void *image, struct err *err)
{
	struct md_shadow *sh;
	int r = shadow_get(t, l->voff, l->voff, true, &sh, err);

	if (r)
		return r;
	memset(sh->image, 0, t->md->unit);
	memcpy(sh->image, image, LOCK_BYTES);
	sh->guard = l;
	sh->lock = true;
	return 0;
}

/* The lock that @guard names: held by @t, or our caller's bug. */
static struct md_lock *guard_lock(struct md_txn *t, uint64_t guard, uint64_t voff, size_t len)
{
	const struct jnl_hdr *h = &t->md->hdr;
	struct md_lock *l;

	if (!guard) {           /* our own journal block: only its orphan table */
		assert(voff >= h->voff + h->l.orphan_off &&
		       voff + len <= h->voff + h->l.orphan_off + h->l.orphan_bytes);
		return NULL;
	}
	pthread_mutex_lock(&t->md->mtx);
	l = md_lock_find(t->md, guard);
	assert(l && l->txn_id == t->id && l->state == MD_LOCK_HELD);
	pthread_mutex_unlock(&t->md->mtx);
	return l;
}

int md_write(struct md_txn *t, uint64_t guard, uint64_t voff, const void *buf, size_t len,
	     struct err *err)
{
	const uint32_t unit = t->md->unit;
	const uint64_t end = voff + len;
	struct md_shadow *sh;
	struct md_lock *l;
	int r;

	if (!range_ok(voff, len, t->md->volume_bytes))
		return err_set(err, ERR_CORRUPT, "metadata write at %#llx+%#zx: volume ends at %#llx",
			       (unsigned long long)voff, len,
			       (unsigned long long)t->md->volume_bytes);
	if (guard && voff < t->md->hdr.voff + t->md->hdr.bytes &&
	    end > t->md->hdr.voff)
		return err_set(err, ERR_CORRUPT, "metadata write at %#llx+%#zx: is in the journal",
			       (unsigned long long)voff, len);
	l = guard_lock(t, guard, voff, len);
	while (voff < end) {
		const uint64_t s = round_down(voff, unit);
		const size_t n = (size_t)(min_u64(s + unit, end) - voff);

		r = shadow_get(t, guard ? guard : MD_OWN, s, n == unit, &sh, err);
		if (r)
			return r;
		memcpy(sh->image + (voff - s), buf, n);
		sh->guard = l;
		buf = (const uint8_t *)buf + n;
		voff += n;
	}
	return 0;
}

int md_revoke(struct md_txn *t, uint64_t voff, uint64_t len, struct err *err)
{
	if (!len || voff % t->md->unit || len % t->md->unit ||
	    !range_ok(voff, len, t->md->volume_bytes))
		return err_set(err, ERR_INVALID, "revoke of %#llx+%#llx", (unsigned long long)voff,
			       (unsigned long long)len);
	if (!md_ranges_add(&t->revokes, voff, len))
		return err_set(err, ERR_INVALID, "transaction revokes more than %u ranges",
			       MD_TXN_MAX_REVOKES);
	for (unsigned i = 0; i < t->nshadows; i++) {
		struct md_shadow *sh = &t->shadow[i];

		if (!sh->gone && sh->voff >= voff && sh->voff < voff + len) {
			sh->gone = true;
			t->ngone++;
		}
	}
	return 0;
}

void md_txn_needs_data_flush(struct md_txn *t)
{
	t->data_flush = true;
}

unsigned md_txn_most(const struct md *md)
{
	return md->txn_most;
}

unsigned md_txn_sectors(const struct md_txn *t)
{
	return t->nshadows - t->ngone;
}

unsigned md_txn_revokes_left(const struct md_txn *t)
{
	return (unsigned)(t->revokes.max - t->revokes.n);
}

static void txn_end(struct md_txn *t)
{
	t->md->txn_active = false;
	pthread_cond_broadcast(&t->md->changed);
}

int md_txn_commit(struct md_txn *t, struct err *err)
{
	struct md *md = t->md;
	const bool changed = md_txn_sectors(t) || t->revokes.n;
	int r = 0;

	pthread_mutex_lock(&md->mtx);
	if (md->dead) {
		r = md_dead_error(md, err);
	} else if (changed) {
		const bool first = !md->running->first_ns;

		md_lock_number_new(md, t);
		md_batch_merge(md, md->running, t);
		if (first)
			pthread_cond_signal(&md->work);
	}
	md->stats.transactions++;
	md_lock_end_txn(md, t, !r && changed);
	txn_end(t);
	pthread_mutex_unlock(&md->mtx);
	return r;
}

void md_txn_abort(struct md_txn *t)
{
	if (!t)
		return;
	pthread_mutex_lock(&t->md->mtx);
	md_lock_end_txn(t->md, t, false);
	txn_end(t);
	pthread_mutex_unlock(&t->md->mtx);
}

/* ---- orphans: a table in our journal block, changed like any metadata ---- */

static uint64_t orphan_voff(const struct md *md, uint32_t rec)
{
	return md->hdr.voff + md->hdr.l.orphan_off + (uint64_t)rec * JNL_ORPHAN_REC_BYTES;
}

static int orphan_read(struct md_txn *t, uint32_t i, struct jnl_orphan_rec *rec, struct err *err)
{
	uint8_t buf[JNL_ORPHAN_REC_BYTES];
	int r = md_read(t->md, t, MD_OWN, orphan_voff(t->md, i), buf, sizeof(buf), err);

	return r ? r : jnl_orphan_decode(&t->md->hdr.id, buf, orphan_voff(t->md, i), rec, err);
}

static int orphan_write(struct md_txn *t, uint32_t i, const struct jnl_orphan_rec *rec,
			struct err *err)
{
	uint8_t buf[JNL_ORPHAN_REC_BYTES];

	jnl_orphan_encode(&t->md->hdr.id, rec, buf);
	return md_write(t, 0, orphan_voff(t->md, i), buf, sizeof(buf), err);
}

int md_orphan_add(struct md_txn *t, uint32_t fd_addr, uint32_t generation, struct err *err)
{
	const uint32_t n = t->md->hdr.l.orphan_bytes / JNL_ORPHAN_REC_BYTES;
	struct jnl_orphan_rec rec;
	int r;

	for (uint32_t i = 0; i < n; i++) {
		r = orphan_read(t, i, &rec, err);
		if (r)
			return r;
		if (rec.count == JNL_ORPHANS_PER_REC)
			continue;
		rec.orphan[rec.count].fd_addr = fd_addr;
		rec.orphan[rec.count].generation = generation;
		rec.count++;
		return orphan_write(t, i, &rec, err);
	}
	return err_set(err, ERR_NO_SPACE, "table of objects being removed is full (%u)",
		       n * JNL_ORPHANS_PER_REC);
}

int md_orphan_del(struct md_txn *t, uint32_t fd_addr, uint32_t generation, struct err *err)
{
	const uint32_t n = t->md->hdr.l.orphan_bytes / JNL_ORPHAN_REC_BYTES;
	struct jnl_orphan_rec rec;
	int r;

	for (uint32_t i = 0; i < n; i++) {
		r = orphan_read(t, i, &rec, err);
		if (r)
			return r;
		for (uint32_t k = 0; k < rec.count; k++) {
			if (rec.orphan[k].fd_addr != fd_addr ||
			    rec.orphan[k].generation != generation)
				continue;
			rec.orphan[k] = rec.orphan[--rec.count];
			return orphan_write(t, i, &rec, err);
		}
	}
	return err_set(err, ERR_NOT_FOUND, "object %#x generation %u is not among those being removed",
		       fd_addr, generation);
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * On-disk locks (locking.md 2.4): core_lock.c, stepped by the calling thread with I/O that waits, so
 * that an uncontended lock is one compare-and-write and no change of thread.
 */
#include "lockmgr/driver/private.h"

#include "common/log.h"
#include "common/mem.h"

/* ---- locks whose outcome stayed unknown ---- */

/*
 * An orphan is a lock that may be ours on disk though nobody here holds it.  Others would wait for it
 * as long as we live, so the event thread gives it back, if nobody asks for it before.  One
 * operation at a time has an orphan.
 */

static struct lkm_orphan *orphan_find(struct lkm *lkm, uint64_t voff)
{
	for (unsigned i = 0; i < lkm->n_orphans; i++)
		if (lkm->orphans[i].voff == voff)
			return &lkm->orphans[i];
	return NULL;
}

/* True: it is one, and the caller's until orphan_end(). */
static bool orphan_begin(struct lkm *lkm, uint64_t voff)
{
	struct lkm_orphan *o;

	pthread_mutex_lock(&lkm->mtx);
	while ((o = orphan_find(lkm, voff)) && o->busy)
		pthread_cond_wait(&lkm->cond, &lkm->mtx);
	if (o)
		o->busy = true;
	pthread_mutex_unlock(&lkm->mtx);
	return o;
}

/* The same, unless it is in use or another thread has it. */
static bool orphan_begin_unused(struct lkm *lkm, uint64_t voff)
{
	struct lkm_orphan *o;
	bool unused;

	pthread_mutex_lock(&lkm->mtx);
	o = orphan_find(lkm, voff);
	unused = o && !o->busy && !o->in_use;
	if (unused)
		o->busy = true;
	pthread_mutex_unlock(&lkm->mtx);
	return unused;
}

/* Whether @voff is an orphan from now on.  @in_use: only its mode is unknown, and it must not be released. */
static void orphan_end(struct lkm *lkm, uint64_t voff, bool orphan, bool in_use)
{
	struct lkm_orphan *o;
	bool full = false, fresh = false;

	pthread_mutex_lock(&lkm->mtx);
	o = orphan_find(lkm, voff);
	if (o && !orphan) {
		*o = lkm->orphans[--lkm->n_orphans];
	} else if (o) {
		o->busy = false;
		o->in_use = in_use;
	} else if (orphan) {
		full = lkm->n_orphans == LKM_MAX_ORPHANS;
		fresh = true;
		if (!full)
			lkm->orphans[lkm->n_orphans++] = (struct lkm_orphan){ .voff = voff, .in_use = in_use };
	}
	if (o)
		pthread_cond_broadcast(&lkm->cond);
	pthread_mutex_unlock(&lkm->mtx);
	if (fresh)
		log_warn(MODULE, "lock at %#llx: may be left on disk", (unsigned long long)voff);
	if (full)
		lkm_end(lkm, LKM_FENCED, "too many locks of unknown outcome");
}

/* ---- running the machine ---- */

static bool replayed(void *ctx, uint64_t hb_addr, uint64_t hb_gen)
{
	return lkm_was_replayed(ctx, hb_addr, hb_gen);
}

struct core_self lkm_self(const struct lkm *lkm)
{
	return (struct core_self){ lkm->slot_voff, lkm->gen, lkm->owner };
}

/* After a success.  A lock that was released on request is about to change again. */
static void remember(struct lkm *lkm, const struct lock_core *c)
{
	if (c->state != LOCK_AT_CAS)
		lkm_lock_seen(lkm, c->voff, c->old);
	else if (c->op != LOCK_OP_RELEASE || !lock_is_wanted(c->old, c->rec.token))
		lkm_lock_seen(lkm, c->voff, c->new);
}

static int run(struct lkm *lkm, struct lock_core *c, struct err *err)
{
	const uint32_t sector = region_sector(&lkm->rg);
	MEM_AUTO uint8_t *mem = NULL;
	struct lkm_turn turn = { .doubt = c->orphan || c->op == LOCK_OP_SETTLE };
	struct core_in in = { 0 };
	struct core_out out;

	if (c->voff % sector)
		return err_set(err, ERR_INVALID, "lock at %#llx: not at a sector of %u bytes",
			       (unsigned long long)c->voff, sector);
	mem = mem_aligned(4096, LOCK_CORE_SECTORS * (size_t)sector);
	if (!mem)
		return err_set(err, ERR_NOMEM, "lock at %#llx", (unsigned long long)c->voff);
	c->self = lkm_self(lkm);
	c->rg = &lkm->rg;
	c->replayed = replayed;
	c->ctx = lkm;
	c->err = err;
	lock_core_init(c, mem);
	if (lkm_image_take(lkm, c->voff, c->found) && !c->seen && !c->orphan)
		c->seen = c->found;
	for (;;) {
		in.lease_ok = lkm_lease_ok(lkm);
		out = lock_step(c, &in);
		if (out.act == CORE_DONE)
			break;
		in.result = lkm_do(lkm, &out, &turn, err);
		if (in.result == -EBADE && lkm->mode == LKM_FENCE_PR)
			lkm_end(lkm, LKM_FENCED, "our reservation key was taken away by another host");
	}
	lkm_turn_end(lkm, &turn);
	if (!out.result)
		remember(lkm, c);
	if (c->broke && !out.result) {
		log_info(MODULE, "lock at %#llx: broke the lock of a host that is finished",
			 (unsigned long long)c->voff);
		lkm_count(&lkm->counters, COUNT_LOCKS_BROKEN, 1);
	}
	if (out.result == -ESTALE && !lkm_lease_ok(lkm))
		return lkm_gate(lkm, err);
	lkm_progress(lkm, out.result);
	return out.result;
}

/* Acquire, upgrade, downgrade: what is left behind when nobody knows how it ended. */
static int run_taking(struct lkm *lkm, struct lock_core *c, uint64_t *token, struct err *err)
{
	bool orphan = orphan_begin(lkm, c->voff);
	int r;

	c->orphan = orphan;
	r = run(lkm, c, err);
	if (!r)
		*token = c->new_token;
	if (r == -EBUSY)
		lkm_count(&lkm->counters, COUNT_LOCKS_REFUSED, 1);
	else if (!r && c->op == LOCK_OP_ACQUIRE)
		lkm_count(&lkm->counters, COUNT_LOCKS_TAKEN, 1);
	if (!r || c->settled_orphan)
		orphan = false;
	if (c->in_doubt || r == -ETIMEDOUT)
		orphan = true;
	orphan_end(lkm, c->voff, orphan, c->op != LOCK_OP_ACQUIRE);
	return r;
}

void lkm_settle_orphans(struct lkm *lkm)
{
	uint64_t voffs[LKM_MAX_ORPHANS];
	unsigned n;

	pthread_mutex_lock(&lkm->mtx);
	n = lkm->n_orphans;
	for (unsigned i = 0; i < n; i++)
		voffs[i] = lkm->orphans[i].voff;
	pthread_mutex_unlock(&lkm->mtx);
	for (unsigned i = 0; i < n; i++) {
		struct lock_core c = { .op = LOCK_OP_SETTLE, .voff = voffs[i],
				       .serial = lkm_next_serial(lkm) };

		if (orphan_begin_unused(lkm, voffs[i]))
			orphan_end(lkm, voffs[i], run(lkm, &c, NULL), false);
	}
}

int lkm_lock(struct lkm *lkm, uint64_t voff, uint32_t type, enum lock_mode mode, bool fua,
	     uint64_t *token, struct err *err)
{
	struct lock_core c = { .op = LOCK_OP_ACQUIRE, .voff = voff, .type = type, .mode = mode,
			       .fua = fua };

	if (mode != LOCK_CLAIM && mode != LOCK_SHARED_DISK && (mode < LOCK_EXCLUSIVE || mode > LOCK_MULTI_WRITER))
		return err_set(err, ERR_INVALID, "lock at %#llx: mode %s can't be asked for",
			       (unsigned long long)voff, lock_mode_to_str(mode));
	c.serial = lkm_next_serial(lkm);
	return run_taking(lkm, &c, token, err);
}

int lkm_lock_anew(struct lkm *lkm, uint64_t voff, uint32_t type, const void *seen, uint64_t *token,
		  struct err *err)
{
	struct lock_core c = { .op = LOCK_OP_ACQUIRE, .voff = voff, .type = type, .mode = LOCK_EXCLUSIVE,
			       .seen = seen, .gone = true, .serial = lkm_next_serial(lkm) };

	return run_taking(lkm, &c, token, err);
}

int lkm_upgrade(struct lkm *lkm, uint64_t voff, uint32_t type, uint64_t token, uint64_t *new_token,
		struct err *err)
{
	struct lock_core c = { .op = LOCK_OP_UPGRADE, .voff = voff, .type = type, .token = token,
			       .mode = LOCK_EXCLUSIVE, .serial = lkm_next_serial(lkm) };

	return run_taking(lkm, &c, new_token, err);
}

int lkm_downgrade(struct lkm *lkm, uint64_t voff, uint32_t type, uint64_t token,
		  enum lock_mode mode, uint64_t *new_token, struct err *err)
{
	struct lock_core c = { .op = LOCK_OP_DOWNGRADE, .voff = voff, .type = type, .token = token,
			       .mode = mode, .serial = lkm_next_serial(lkm) };

	if (mode != LOCK_READ_ONLY && mode != LOCK_MULTI_WRITER && mode != LOCK_SHARED_DISK)
		return err_set(err, ERR_INVALID, "lock at %#llx: no downgrade to mode %s",
			       (unsigned long long)voff, lock_mode_to_str(mode));
	return run_taking(lkm, &c, new_token, err);
}

static int unlock(struct lkm *lkm, uint64_t voff, uint32_t type, uint64_t token, bool gone,
		  const struct lkm_recipient *to, struct err *err)
{
	struct lock_core c = { .op = LOCK_OP_RELEASE, .voff = voff, .type = type, .token = token, .gone = gone,
			       .serial = lkm_next_serial(lkm) };
	int r;

	if (to)
		c.offer_to = *to;
	orphan_begin(lkm, voff);
	r = run(lkm, &c, err);
	orphan_end(lkm, voff, r && !c.not_ours, false);
	if (!r)
		lkm_count(&lkm->counters, COUNT_LOCKS_RELEASED, 1);
	return r;
}

int lkm_unlock(struct lkm *lkm, uint64_t voff, uint32_t type, uint64_t token, struct err *err)
{
	return unlock(lkm, voff, type, token, false, NULL, err);
}

int lkm_unlock_gone(struct lkm *lkm, uint64_t voff, uint32_t type, uint64_t token, struct err *err)
{
	return unlock(lkm, voff, type, token, true, NULL, err);
}

int lkm_offer(struct lkm *lkm, uint64_t voff, uint32_t type, uint64_t token, const struct lkm_recipient *to,
	      struct err *err)
{
	return unlock(lkm, voff, type, token, false, to, err);
}

int lkm_want(struct lkm *lkm, uint64_t voff, uint32_t type, struct err *err)
{
	struct lock_core c = { .op = LOCK_OP_WANT, .voff = voff, .type = type };

	return run(lkm, &c, err);
}

int lkm_request_yield(struct lkm *lkm, uint64_t voff, uint32_t type, struct err *err)
{
	struct lock_core c = { .op = LOCK_OP_WANT, .voff = voff, .type = type, .mode = LOCK_MULTI_WRITER };

	return run(lkm, &c, err);
}

int lkm_wanted(struct lkm *lkm, uint64_t voff, uint32_t type, struct err *err)
{
	struct lock_core c = { .op = LOCK_OP_LOOK, .voff = voff, .type = type };
	int r = run(lkm, &c, err);

	return r ? r : c.wanted;
}

void lkm_lock_init_held(struct lkm *lkm, uint64_t voff, uint32_t type, uint64_t first_token,
			void *image, uint64_t *token)
{
	struct lock_rec rec = {
		.type = type,
		.addr = voff,
		.hb_addr = lkm->slot_voff,
		.hb_gen = lkm->gen,
		.token = first_token + 1,
		.mode = LOCK_EXCLUSIVE,
		.owner = lkm->owner,
		.serial = lkm_next_serial(lkm),
	};

	memset(image, 0, LOCK_BYTES);
	lock_encode(&rec, image);
	*token = rec.token;
	if (region_sector(&lkm->rg) == LOCK_BYTES)
		lkm_lock_seen(lkm, voff, image);
}

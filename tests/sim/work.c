/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * What a host does: transactions over two sectors A and B under one or two locks, with a redo record
 * guarded by the locks' tokens; now and then B is freed, with a revoke record, and becomes file data.
 */
#include "tests/sim/sim.h"

#include <string.h>

static void again_later(struct host *h, enum work_state state, uint64_t ns)
{
	h->work.state = state;
	task_wait(h, T_WORK, ns);
}

/* ---- locks ---- */

static void lock_begin(struct host *h, enum lock_op op, int set, enum lock_mode mode)
{
	struct worker *w = &h->work;

	memset(&w->lock, 0, sizeof(w->lock));
	w->lock.op = op;
	w->lock.voff = lock_off(set);
	w->lock.type = LOCK_TYPE_FD;
	w->lock.mode = mode;
	w->lock.token = w->token[set];
	w->lock.orphan = w->orphan[set];
	w->lock.serial = 1;
	w->lock.rg = &S.rg;
	w->lock.self = (struct core_self){ h->slot_addr, h->gen, h->owner };
	lock_core_init(&w->lock, w->mem);
	w->history = history_begin(h, set, op, mode);
}

/* True: done, *result is it. */
static bool lock_run(struct host *h, const struct core_in *in, int *result)
{
	struct core_out out = lock_step(&h->work.lock, in);

	if (out.act != CORE_DONE) {
		task_do(h, T_WORK, &out);
		return false;
	}
	*result = out.result;
	history_end(h->work.history, !out.result, h->work.lock.in_doubt, h->work.lock.new_token);
	trace("host %d: lock %d: operation %d, mode %d: %d%s%s, token %llu", h->id,
	      (int)((h->work.lock.voff - LOCKS_OFF) / SECTOR), (int)h->work.lock.op,
	      (int)h->work.lock.mode, out.result, h->work.lock.in_doubt ? ", in doubt" : "",
	      h->work.lock.not_ours ? ", not ours" : "", (unsigned long long)h->work.lock.new_token);
	if (h->work.lock.in_doubt)
		h->work.orphan[(h->work.lock.voff - LOCKS_OFF) / SECTOR] = true;
	else if (h->work.lock.op != LOCK_OP_WANT &&
		 (!out.result || h->work.lock.settled_orphan))
		h->work.orphan[(h->work.lock.voff - LOCKS_OFF) / SECTOR] = false;
	return true;
}

/* Some releases are the handover of a migration. */
static void maybe_offer(struct host *h)
{
	const struct host *to = &S.host[rnd((uint64_t)S.cfg.hosts)];
	struct worker *w = &h->work;

	if (w->n == 1 && w->mode != LOCK_READ_ONLY && to != h && to->joined && chance(200)) {
		w->lock.offer_to = (struct lkm_recipient){ to->slot_addr, to->gen };
		w->offered = true;
	}
}

static enum lock_mode any_shared_mode(void)
{
	static const enum lock_mode modes[] = { LOCK_READ_ONLY, LOCK_MULTI_WRITER, LOCK_SHARED_DISK };

	return modes[rnd(3)];
}

static bool writes_common(enum lock_mode mode)
{
	return mode == LOCK_MULTI_WRITER || mode == LOCK_SHARED_DISK;
}

/* After an offer it asks for the same lock, and so races with the recipient. */
static void choose(struct worker *w)
{
	if (!w->offered) {
		w->n = chance(300) ? 2 : 1;
		w->sets[0] = w->n == 2 ? 0 : (int)rnd(N_SETS);
	}
	w->offered = false;
	w->sets[1] = 1;
	w->i = 0;
	w->mode = w->n == 1 && chance(300) ? any_shared_mode() : LOCK_EXCLUSIVE;
	w->more = 1 + (int)rnd(3);
	w->freeing = false;
}

static bool locked(struct host *h, const struct core_in *in)
{
	struct worker *w = &h->work;
	int set = w->sets[w->i], r;

	if (!lock_run(h, in, &r))
		return false;
	if (!r) {
		w->token[set] = w->lock.new_token;
		if (S.now > S.cfg.until_ns)
			w->got[set]++;
		w->i++;
		w->state = w->i < w->n ? W_LOCK : writes_common(w->mode) ? W_COMMON : W_READ;
		return true;
	}
	/* The first writer of a shared disk takes the lock exclusively, and may set the mark later. */
	if (r == -EBUSY && w->mode == LOCK_SHARED_DISK && chance(300))
		w->mode = LOCK_EXCLUSIVE;
	/* Others join that writer, which they would otherwise rarely meet. */
	else if (r == -EBUSY && w->n == 1 && lock_is_shared_disk(&w->lock.rec) && chance(500))
		w->mode = LOCK_SHARED_DISK;
	if (r == -EBUSY && w->orphan[!set] && !w->token[!set]) {
		lock_begin(h, LOCK_OP_SETTLE, !set, LOCK_FREE);
		w->state = W_HINTING;
		return true;
	}
	if (r == -EBUSY && chance(250)) {
		lock_begin(h, LOCK_OP_WANT, set, LOCK_FREE);
		w->state = W_HINTING;
		return true;
	}
	again_later(h, W_LOCK, 40 * MS + rnd(600 * MS));
	return false;
}

static bool released(struct host *h, const struct core_in *in)
{
	struct worker *w = &h->work;
	int set = w->sets[w->i], r;

	if (!lock_run(h, in, &r))
		return false;
	if (r && !w->lock.in_doubt && !(w->lock.not_ours && in->lease_ok)) {
		again_later(h, W_RELEASE, 100 * MS);    /* it has no lease at the moment */
		return false;
	}
	w->token[set] = 0;
	if (++w->i == w->n) {
		again_later(h, W_IDLE, rnd(chance(100) ? 3 * SEC : 400 * MS));
		return false;
	}
	w->state = W_RELEASE;
	return true;
}

/* ---- the journal ---- */

static void add_entry(struct record *r, const struct worker *w, int set, bool b,
		      const struct content *image)
{
	r->e[r->n++] = (struct entry){ .set = (uint32_t)set, .b = b, .token = w->token[set],
				       .image = *image };
}

/* Change A and B of all sets, or free B of one. */
static void new_contents(struct host *h)
{
	struct worker *w = &h->work;

	w->freeing = w->n == 1 && w->a[w->sets[0]].b_kind == KIND_META && chance(350);
	for (int i = 0; i < w->n; i++) {
		struct content *a = &w->a[w->sets[i]], *b = &w->b[w->sets[i]];

		a->counter++;
		a->token = w->token[w->sets[i]];
		a->b_kind = w->freeing ? KIND_DATA : KIND_META;
		if (w->freeing)
			*b = (struct content){ .kind = KIND_DATA, .token = a->token,
					       .counter = a->counter };
		else
			*b = (struct content){ .kind = KIND_META, .b_kind = KIND_META,
					       .token = a->token, .counter = a->counter };
	}
}

static void write_journal(struct host *h)
{
	struct worker *w = &h->work;
	struct record rec = { 0 }, *r = &rec;

	r->magic = RECORD_MAGIC;
	r->slot = h->slot;
	r->gen = h->gen;
	r->seq = ++w->seq;
	for (int i = 0; i < w->n; i++) {
		int set = w->sets[i];

		add_entry(r, w, set, false, &w->a[set]);
		if (w->freeing)
			r->revoke |= 1u << set;
		else
			add_entry(r, w, set, true, &w->b[set]);
		if (S.ghost[set].maybe < w->a[set].counter)
			S.ghost[set].maybe = w->a[set].counter;
	}
	r->crc = record_crc(r);
	memset(w->io, 0, RECORD_SECTORS * SECTOR);
	memcpy(w->io, r, RECORD_SPLIT);
	memcpy(w->io + SECTOR, (uint8_t *)r + RECORD_SPLIT, sizeof(*r) - RECORD_SPLIT);
	w->state = W_JOURNALING;
}

static void send_journal(struct host *h)
{
	struct worker *w = &h->work;

	task_write(h, T_WORK, journal_off(h->slot) + (w->seq % JRECORDS) * RECORD_SECTORS * SECTOR,
		   w->io, RECORD_SECTORS * SECTOR);
}

/* ---- a transaction ---- */

static void ack(struct host *h)
{
	struct worker *w = &h->work;

	for (int i = 0; i < w->n; i++) {
		struct ghost *g = &S.ghost[w->sets[i]];

		if (g->acked < w->a[w->sets[i]].counter)
			g->acked = w->a[w->sets[i]].counter;
		S.acks++;
	}
}

static void send_place(struct host *h)
{
	struct worker *w = &h->work;
	int set = w->sets[w->i];
	uint8_t buf[2 * SECTOR] = { 0 };

	memcpy(buf, &w->a[set], sizeof(w->a[set]));
	memcpy(buf + SECTOR, &w->b[set], sizeof(w->b[set]));
	task_write(h, T_WORK, meta_off(set), buf, w->freeing ? SECTOR : 2 * SECTOR);
}

static void send_data(struct host *h)
{
	struct worker *w = &h->work;
	int set = w->sets[0];
	uint8_t buf[SECTOR] = { 0 };

	memcpy(buf, &w->b[set], sizeof(w->b[set]));
	task_write(h, T_WORK, meta_off(set) + SECTOR, buf, SECTOR);
}

/* What a holder of a shared mode does then. */
static bool shared_done(struct host *h)
{
	struct worker *w = &h->work;

	if (w->mode == LOCK_SHARED_DISK && chance(700)) {
		again_later(h, W_COMMON, rnd(300 * MS));
		return false;
	}
	if (chance(500)) {
		lock_begin(h, LOCK_OP_UPGRADE, w->sets[0], LOCK_EXCLUSIVE);
		w->state = W_REGRADING;
	} else {
		w->i = 0;
		w->state = W_RELEASE;
	}
	return true;
}

static void send_common(struct host *h)
{
	struct content c = { .kind = KIND_DATA, .counter = ++h->work.seq, .token = h->gen };
	uint8_t buf[SECTOR] = { 0 };

	memcpy(buf, &c, sizeof(c));
	task_write(h, T_WORK, common_off(h->work.sets[0]), buf, SECTOR);
}

static bool have_read(struct host *h)
{
	struct worker *w = &h->work;
	int set = w->sets[w->i];

	memcpy(&w->a[set], w->io, sizeof(w->a[set]));
	memcpy(&w->b[set], w->io + SECTOR, sizeof(w->b[set]));
	oracle_read(h, set, &w->a[set], &w->b[set]);
	if (++w->i < w->n) {
		w->state = W_READ;
		return true;
	}
	w->i = 0;
	if (w->mode == LOCK_EXCLUSIVE) {
		w->state = W_JOURNAL;
		return true;
	}
	return shared_done(h);
}

static bool regraded(struct host *h, const struct core_in *in)
{
	struct worker *w = &h->work;
	int set = w->sets[0], r;

	if (!lock_run(h, in, &r))
		return false;
	w->i = 0;
	if (!r) {
		w->token[set] = w->lock.new_token;
		w->mode = w->lock.marks ? LOCK_SHARED_DISK : w->lock.mode;
		w->state = w->mode == LOCK_EXCLUSIVE ? W_READ : w->mode == LOCK_READ_ONLY ? W_RELEASE :
			   W_COMMON;
		return true;
	}
	if (w->lock.in_doubt) {         /* counts as no longer held */
		w->token[set] = 0;
		again_later(h, W_IDLE, 50 * MS);
		return false;
	}
	again_later(h, W_RELEASE, 10 * MS);
	return false;
}

static bool in_place(struct host *h)
{
	struct worker *w = &h->work;

	if (w->freeing)
		S.ghost[w->sets[0]].data = w->a[w->sets[0]].counter;
	if (--w->more > 0) {
		w->state = W_JOURNAL;
		return true;
	}
	w->i = 0;
	w->state = W_RELEASE;
	if (w->n == 1 && chance(300)) {
		lock_begin(h, LOCK_OP_DOWNGRADE, w->sets[0], any_shared_mode());
		w->state = W_REGRADING;
	}
	return true;
}

/* What was asked for went wrong: the same once more, later.  True if it was all right. */
static bool went_well(struct host *h, const struct core_in *in, enum work_state retry)
{
	if (!in->result && in->lease_ok)
		return true;
	again_later(h, retry, 50 * MS + rnd(100 * MS));
	return false;
}

/* One step; true: another can follow at once. */
static bool advance(struct host *h, struct core_in *in)
{
	struct worker *w = &h->work;

	switch (w->state) {
	case W_IDLE:
		choose(w);
		w->state = W_LOCK;
		return true;
	case W_LOCK:
		lock_begin(h, LOCK_OP_ACQUIRE, w->sets[w->i], w->mode);
		w->state = W_LOCKING;
		return true;
	case W_LOCKING:
		if (!locked(h, in))
			return false;
		if (w->state == W_READ)
			w->i = 0;
		return true;
	case W_HINTING: {
		int r;

		if (lock_run(h, in, &r))
			again_later(h, W_LOCK, 20 * MS + rnd(300 * MS));
		return false;
	}
	case W_COMMON:
		if (in->result || !in->lease_ok) {
			again_later(h, W_COMMON, 100 * MS);
			return false;
		}
		if (!w->common) {
			w->common = true;
			send_common(h);
			return false;
		}
		w->common = false;
		return shared_done(h);
	case W_READ:
		w->state = W_READING;
		host_reads(h, T_WORK, meta_off(w->sets[w->i]), w->io, 2 * SECTOR);
		return false;
	case W_READING:
		return went_well(h, in, W_READ) && have_read(h);
	case W_REGRADE:
	case W_REGRADING:
		return regraded(h, in);
	case W_JOURNAL:
		if (!in->lease_ok) {
			again_later(h, W_JOURNAL, 100 * MS);
			return false;
		}
		new_contents(h);
		write_journal(h);
		if (w->freeing && MUTATED(EARLY_REUSE)) {
			w->state = W_EARLY;
			send_data(h);
		} else {
			send_journal(h);
		}
		return false;
	case W_EARLY:
	case W_JOURNALING:
		if (in->result || !in->lease_ok || w->state == W_EARLY) {
			if (!in->lease_ok) {
				again_later(h, W_EARLY, 100 * MS);
				return false;
			}
			w->state = W_JOURNALING;
			send_journal(h);
			return false;
		}
		w->state = W_FLUSHING;
		task_flush(h, T_WORK);
		return false;
	case W_FLUSHING:
		if (in->result) {
			task_flush(h, T_WORK);
			return false;
		}
		ack(h);
		w->i = 0;
		w->state = w->freeing && !MUTATED(EARLY_REUSE) ? W_DATA : W_PLACE;
		return true;
	case W_DATA:
		if (!in->lease_ok) {
			again_later(h, W_DATA, 100 * MS);
			return false;
		}
		w->state = W_PLACE;
		send_data(h);
		return false;
	case W_PLACE:
		if (in->result) {       /* of the data */
			again_later(h, W_DATA, 50 * MS);
			return false;
		}
		if (!in->lease_ok) {
			again_later(h, W_PLACE, 100 * MS);
			return false;
		}
		w->state = W_PLACING;
		send_place(h);
		return false;
	case W_PLACING:
		if (!went_well(h, in, W_PLACE))
			return false;
		if (++w->i < w->n) {
			w->state = W_PLACE;
			return true;
		}
		w->state = W_FLUSHING2;
		task_flush(h, T_WORK);
		return false;
	case W_FLUSHING2:
		if (in->result) {
			task_flush(h, T_WORK);
			return false;
		}
		return in_place(h);
	case W_RELEASE:
		lock_begin(h, LOCK_OP_RELEASE, w->sets[w->i], LOCK_FREE);
		maybe_offer(h);
		w->state = W_RELEASING;
		return true;
	case W_RELEASING:
		return released(h, in);
	}
	return false;
}

void work_end(struct host *h) { (void)h; }
void work_says(struct host *h, struct hb_disk *image) { (void)h; (void)image; }
void work_heard(struct host *h) { (void)h; }

void work_step(struct host *h, const struct core_in *in)
{
	struct core_in next = *in;

	while (advance(h, &next))
		next.result = 0;
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The journal, and its replay for a dead host. */
#include "tests/sim/sim.h"

#include <string.h>

#include "common/crc.h"

uint32_t record_crc(const struct record *r)
{
	struct record t = *r;

	t.crc = 0;
	return crc32c(0, &t, sizeof(t));
}

static int journal_parse(const uint8_t *journal, unsigned slot, uint64_t gen, struct record *rec)
{
	int n = 0;

	for (int i = 0; i < JRECORDS; i++) {
		const uint8_t *p = journal + (unsigned)i * RECORD_SECTORS * SECTOR;
		struct record r;
		int k;

		memcpy(&r, p, RECORD_SPLIT);
		memcpy((uint8_t *)&r + RECORD_SPLIT, p + SECTOR, sizeof(r) - RECORD_SPLIT);
		if (r.magic != RECORD_MAGIC || r.slot != slot || r.gen != gen || r.n > 2 * N_SETS ||
		    (r.crc != record_crc(&r) && !MUTATED(NO_CRC)))
			continue;
		for (k = n++; k > 0 && rec[k - 1].seq > r.seq; k--)
			rec[k] = rec[k - 1];
		rec[k] = r;
	}
	return n;
}

void journal_left(unsigned slot, uint64_t gen)
{
	struct record rec[JRECORDS];
	int n = journal_parse(S.disk + journal_off(slot), slot, gen, rec);

	for (int i = 0; i < n; i++)
		for (unsigned k = 0; k < rec[i].n; k++) {
			const struct entry *e = &rec[i].e[k];
			struct lock_rec l;
			struct content a;

			memcpy(&a, S.disk + meta_off((int)e->set), sizeof(a));
			if (oracle_lock((int)e->set, &l) && l.mode == LOCK_EXCLUSIVE &&
			    l.hb_addr == S.rg.off + slot * SECTOR && l.hb_gen == gen && l.token == e->token &&
			    a.counter < e->image.counter)
				fail("I9: slot %u was freed, but record %llu was not applied", slot,
				     (unsigned long long)rec[i].seq);
		}
}

static void rec_retry(struct host *h, enum rec_task_state state)
{
	h->rec.state = state;
	if (++h->rec.fails > 200)
		h->rec.state = R_IDLE;
	task_wait(h, T_RECOVER, 100 * MS + rnd(200 * MS));
}

static bool rec_core(struct host *h, const struct core_in *in, int *result)
{
	struct core_out out = recover_step(&h->rec.core, in);

	if (out.act != CORE_DONE) {
		task_do(h, T_RECOVER, &out);
		return false;
	}
	*result = out.result;
	return true;
}

static void rec_start(struct host *h, enum rec_op op)
{
	struct recoverer *r = &h->rec;

	memset(&r->core, 0, sizeof(r->core));
	r->core.op = op;
	r->core.rg = &S.rg;
	r->core.self = (struct core_self){ h->slot_addr, h->gen, h->owner };
	r->core.slot = r->slot;
	r->core.gen = r->gen;
	r->core.image = r->image;
	r->core.old = r->mem;
	r->core.new = r->mem + SECTOR;
	r->core.found = r->mem + 2 * SECTOR;
	recover_init(&r->core);
}

static bool find_dead(struct host *h)
{
	struct recoverer *r = &h->rec;
	uint32_t i = host_finds_dead(h);

	if (i == UINT32_MAX)
		return false;
	r->slot = i;
	r->gen = h->watch.slots[i].gen;
	memcpy(r->image, h->watch.slots[i].image, HB_BYTES);
	r->freed = false;
	r->fails = 0;
	rec_start(h, REC_BEGIN);
	r->state = R_BEGIN;
	return true;
}

static bool revoked(const struct recoverer *r, int rec, const struct entry *e)
{
	if (!e->b || MUTATED(NO_REVOKE))
		return false;
	for (int i = rec + 1; i < r->n; i++)
		if (r->rec[i].revoke & 1u << e->set)
			return true;
	return false;
}

/* The lock of the entry is in io. */
static bool guarded(const struct host *h, const struct entry *e)
{
	struct lock_rec l;

	if (MUTATED(NO_TOKEN))
		return true;
	return !lock_decode(h->rec.io, LOCK_BYTES, LOCK_TYPE_FD, lock_off((int)e->set), &l, NULL) &&
	       l.mode == LOCK_EXCLUSIVE && l.hb_addr == S.rg.off + h->rec.slot * SECTOR &&
	       l.hb_gen == h->rec.gen && l.token == e->token;
}

static bool rec_advance(struct host *h, struct core_in *in)
{
	struct recoverer *r = &h->rec;
	uint8_t buf[SECTOR] = { 0 };
	const struct entry *e;
	int q;

	switch (r->state) {
	case R_IDLE:
		if (in->lease_ok && find_dead(h))
			return true;
		task_wait(h, T_RECOVER, 50 * MS + rnd(750 * MS));
		return false;
	case R_BEGIN:
		if (!rec_core(h, in, &q))
			return false;
		if (q) {
			rec_retry(h, R_IDLE);
			return false;
		}
		oracle_replay(h, r->slot, r->gen);
		S.recoveries++;
		if (MUTATED(NO_REPLAY)) {
			rec_start(h, REC_END);
			r->state = R_END;
			return true;
		}
		r->state = R_HARDEN;
		if (MUTATED(NO_REPLAY_FLUSH))
			return true;
		task_flush(h, T_RECOVER);       /* before the read, or the cache could lose what was read */
		return false;
	case R_HARDEN:
	case R_READ:
		if (in->result || !in->lease_ok) {
			rec_start(h, REC_BEGIN);
			rec_retry(h, R_BEGIN);
			return false;
		}
		if (r->state == R_HARDEN) {
			r->state = R_READ;
			host_reads(h, T_RECOVER, journal_off(r->slot), r->io, JOURNAL_BYTES);
			return false;
		}
		r->n = journal_parse(r->io, r->slot, r->gen, r->rec);
		r->r = r->e = 0;
		r->state = R_NEXT;
		if (MUTATED(FREE_FIRST)) {
			rec_start(h, REC_END);
			r->state = R_END;
		}
		return true;
	case R_NEXT:
		while (r->r < r->n && r->e >= (int)r->rec[r->r].n) {
			r->r++;
			r->e = 0;
		}
		if (r->r == r->n) {
			r->state = R_FLUSH;
			task_flush(h, T_RECOVER);
			return false;
		}
		r->state = R_GUARD;
		host_reads(h, T_RECOVER, lock_off((int)r->rec[r->r].e[r->e].set), r->io, SECTOR);
		return false;
	case R_GUARD:
		if (in->result || !in->lease_ok) {
			rec_start(h, REC_BEGIN);
			rec_retry(h, R_BEGIN);
			return false;
		}
		e = &r->rec[r->r].e[r->e];
		if (!guarded(h, e) || revoked(r, r->r, e)) {
			r->e++;
			r->state = R_NEXT;
			return true;
		}
		memcpy(buf, &e->image, sizeof(e->image));
		r->state = R_APPLY;
		task_write(h, T_RECOVER, meta_off((int)e->set) + e->b * SECTOR, buf, SECTOR);
		return false;
	case R_APPLY:
		if (in->result || !in->lease_ok) {
			rec_start(h, REC_BEGIN);
			rec_retry(h, R_BEGIN);
			return false;
		}
		r->e++;
		r->state = R_NEXT;
		return true;
	case R_FLUSH:
		if (in->result || !in->lease_ok) {
			rec_start(h, REC_BEGIN);
			rec_retry(h, R_BEGIN);
			return false;
		}
		rec_start(h, REC_END);
		r->state = R_END;
		return true;
	case R_END:
		if (!rec_core(h, in, &q))
			return false;
		if (!q && MUTATED(FREE_FIRST) && !r->freed) {
			r->freed = true;
			r->state = R_NEXT;
			return true;
		}
		if (q && q != -EILSEQ) {
			rec_start(h, REC_END);
			rec_retry(h, R_END);
			return false;
		}
		r->state = R_IDLE;
		return true;
	}
	return false;
}

void replay_step(struct host *h, const struct core_in *in)
{
	struct core_in next = *in;

	while (rec_advance(h, &next))
		next.result = 0;
}

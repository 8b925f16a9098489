/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Recovering dead hosts: mark, fence, (replay,) free (locking.md 2.5): core_recover.c, stepped by the
 * calling thread. */
#include "lockmgr/driver/private.h"

#include "common/log.h"
#include "common/mem.h"

int lkm_dead_hosts(struct lkm *lkm, struct lkm_host **hosts, struct err *err)
{
	size_t size = lkm->n_dead * sizeof(**hosts);

	*hosts = NULL;
	if (!lkm->n_dead)
		return 0;
	*hosts = mem_alloc(size);
	if (!*hosts)
		return err_set(err, ERR_NOMEM, "list of %u hosts", lkm->n_dead);
	memcpy(*hosts, lkm->dead, size);
	return (int)lkm->n_dead;
}

static void forget(struct lkm *lkm, const struct lkm_host *h)
{
	for (unsigned i = 0; i < lkm->n_dead; i++)
		if (lkm->dead[i].slot == h->slot) {
			lkm->dead[i] = lkm->dead[--lkm->n_dead];
			return;
		}
}

static int run(struct lkm *lkm, struct recover_core *c, uint8_t *mem, struct err *err)
{
	const uint32_t sector = region_sector(&lkm->rg);
	MEM_AUTO uint8_t *own = NULL;
	struct lkm_turn turn = { 0 };
	struct core_in in = { 0 };
	struct core_out out;

	if (!mem)
		mem = own = mem_aligned(4096, 3 * (size_t)sector);
	if (!mem)
		return err_set(err, ERR_NOMEM, "heartbeat slot");
	c->rg = &lkm->rg;
	c->self = lkm_self(lkm);
	c->caw_fragile = lkm->io.caw_fragile;
	c->err = err;
	c->old = mem;
	c->new = mem + sector;
	c->found = mem + 2 * (size_t)sector;
	recover_init(c);
	for (;;) {
		in.lease_ok = lkm_lease_ok(lkm);
		out = recover_step(c, &in);
		if (out.act == CORE_DONE)
			break;
		/* Dropping the presence byte follows an error, whose message must stay. */
		in.result = lkm_do(lkm, &out, &turn, out.act == CORE_PRESENCE_DROP ? NULL : err);
	}
	lkm_turn_end(lkm, &turn);
	if (out.result == -ESTALE && !lkm_lease_ok(lkm))
		return lkm_gate(lkm, err);
	lkm_progress(lkm, out.result);
	return out.result;
}

int lkm_recover_run(struct lkm *lkm, enum rec_op op, unsigned slot, uint64_t gen, const uint8_t *image,
		    bool gone, bool recoverer_gone, uint8_t *mem, struct err *err)
{
	struct recover_core c = {
		.op = op, .slot = slot, .gen = gen, .image = image, .gone = gone, .recoverer_gone = recoverer_gone,
	};

	return run(lkm, &c, mem, err);
}

struct lkm_recovery *lkm_find_recovery(struct lkm *lkm, uint64_t hb_addr, uint64_t hb_gen)
{
	for (unsigned i = 0; i < lkm->n_recoveries; i++)
		if (lkm->recoveries[i].hb_addr == hb_addr && lkm->recoveries[i].hb_gen == hb_gen)
			return &lkm->recoveries[i];
	return NULL;
}

static int note_recovery(struct lkm *lkm, const struct lkm_host *h, bool replayed, struct err *err)
{
	const uint64_t addr = region_slot_voff(&lkm->rg, h->slot);
	struct lkm_recovery *p;

	pthread_mutex_lock(&lkm->mtx);
	p = lkm_find_recovery(lkm, addr, h->hb.gen);
	if (p) {
		p->replayed |= replayed;
	} else {
		p = mem_realloc(lkm->recoveries, (lkm->n_recoveries + 1) * sizeof(*p));
		if (p) {
			lkm->recoveries = p;
			p[lkm->n_recoveries++] = (struct lkm_recovery){ addr, h->hb.gen, replayed };
		}
	}
	pthread_mutex_unlock(&lkm->mtx);
	return p ? 0 : err_set(err, ERR_NOMEM, "list of recovered hosts");
}

int lkm_recover_assign(struct lkm *lkm, const struct lkm_host *h, const struct core_self *recoverer, struct err *err)
{
	struct recover_core c = { .op = REC_ASSIGN, .slot = h->slot, .gen = h->hb.gen, .recoverer = *recoverer };
	const int r = run(lkm, &c, NULL, err);

	return r ? r : note_recovery(lkm, h, false, err);
}

/* Has another host marked it that is dead too? */
static bool recoverer_is_gone(struct lkm *lkm, const struct lkm_host *h)
{
	uint64_t at = h->hb.replay_hb;
	struct lkm_host r;

	if (!core_is_marked(&h->hb) || at < lkm->rg.off || (at - lkm->rg.off) % lkm->rg.stride ||
	    (at - lkm->rg.off) / lkm->rg.stride >= lkm->rg.slots)
		return false;
	if (lkm_scan_slot(&lkm->io, &lkm->rg, (unsigned)((at - lkm->rg.off) / lkm->rg.stride), &r, NULL) != 1 ||
	    !lkm_known_dead(lkm, &r))
		return false;
	/* A host whose key is preempted while its slot is unmarked may register again. */
	if (r.hb.ext.mode == LKM_FENCE_PR && !core_is_marked(&r.hb))
		return !lkm_recover_run(lkm, REC_BEGIN, r.slot, r.hb.gen, r.image, false, false, NULL, NULL);
	return true;
}

static int check_victim(struct lkm *lkm, const struct lkm_host *h, struct err *err)
{
	if ((h->kind != LKM_HOST_LOCAL_DEAD && h->kind != LKM_HOST_DEAD) ||
	    h->slot >= lkm->rg.slots || h->slot == lkm->slot)
		return err_set(err, ERR_REFUSED, "heartbeat slot %u (%s) can't be recovered", h->slot,
			       lkm_host_kind_to_str(h->kind));
	return lkm_gate(lkm, err);
}

int lkm_recover_begin(struct lkm *lkm, const struct lkm_host *h, struct err *err)
{
	int r = check_victim(lkm, h, err);

	if (r)
		return r;
	/* Before the mark, because the observer queues every slot that this host has marked. */
	if (!lkm_job_claim(lkm, h->slot, h->hb.gen))
		return err_set(err, ERR_BUSY, "heartbeat slot %u is already being recovered", h->slot);
	r = lkm_recover_run(lkm, REC_BEGIN, h->slot, h->hb.gen, h->image,
			    h->kind == LKM_HOST_LOCAL_DEAD && h->hb.ext.mode == LKM_FENCE_FILE,
			    recoverer_is_gone(lkm, h), NULL, err);
	if (!r)
		r = lkm_recover_elect(lkm, h, err);
	if (r) {
		lkm_job_end(lkm, h->slot);
		return r;
	}
	lkm_count(&lkm->counters, COUNT_TAKEOVERS, 1);
	log_info(MODULE, "recovering slot %u, generation %llu", h->slot,
		 (unsigned long long)h->hb.gen);
	return 0;
}

int lkm_recover_replayed(struct lkm *lkm, const struct lkm_host *h, struct err *err)
{
	int r = check_victim(lkm, h, err);

	if (!r)
		r = lkm_recover_run(lkm, REC_CHECK, h->slot, h->hb.gen, NULL, false, false, NULL, err);
	return r ? r : note_recovery(lkm, h, true, err);
}

bool lkm_was_replayed(struct lkm *lkm, uint64_t hb_addr, uint64_t hb_gen)
{
	const struct lkm_recovery *p;
	bool found;

	pthread_mutex_lock(&lkm->mtx);
	p = lkm_find_recovery(lkm, hb_addr, hb_gen);
	found = p && p->replayed;
	pthread_mutex_unlock(&lkm->mtx);
	return found;
}

int lkm_recover_end(struct lkm *lkm, const struct lkm_host *h, struct err *err)
{
	int r = check_victim(lkm, h, err);

	if (!r)
		r = lkm_recover_run(lkm, REC_END, h->slot, h->hb.gen, NULL, false, false, NULL, err);
	if (r)
		return r;
	forget(lkm, h);
	lkm_count(&lkm->counters, COUNT_TAKEOVERS_DONE, 1);
	log_info(MODULE, "slot %u, generation %llu: recovered in %llu ms; its locks are free", h->slot,
		 (unsigned long long)h->hb.gen, (unsigned long long)lkm_job_end(lkm, h->slot));
	return 0;
}

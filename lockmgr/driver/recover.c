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

int lkm_recover_run(struct lkm *lkm, enum rec_op op, unsigned slot, uint64_t gen, const uint8_t *image,
		    bool gone, bool recoverer_gone, uint8_t *mem, struct err *err)
{
	const uint32_t sector = region_sector(&lkm->rg);
	MEM_AUTO uint8_t *own = NULL;
	struct lkm_turn turn = { 0 };
	struct core_in in = { 0 };
	struct core_out out;
	struct recover_core c = {
		.op = op, .rg = &lkm->rg, .self = lkm_self(lkm), .slot = slot, .gen = gen,
		.image = image, .gone = gone, .recoverer_gone = recoverer_gone, .err = err,
		.caw_fragile = lkm->io.caw_fragile,
	};

	if (!mem)
		mem = own = mem_aligned(4096, 3 * (size_t)sector);
	if (!mem)
		return err_set(err, ERR_NOMEM, "heartbeat slot");
	c.old = mem;
	c.new = mem + sector;
	c.found = mem + 2 * (size_t)sector;
	recover_init(&c);
	for (;;) {
		in.lease_ok = lkm_lease_ok(lkm);
		out = recover_step(&c, &in);
		if (out.act == CORE_DONE)
			break;
		in.result = lkm_do(lkm, &out, &turn, err);
	}
	lkm_turn_end(lkm, &turn);
	if (out.result == -ESTALE && !lkm_lease_ok(lkm))
		return lkm_gate(lkm, err);
	lkm_progress(lkm, out.result);
	return out.result;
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

	if (!r)
		r = lkm_recover_run(lkm, REC_BEGIN, h->slot, h->hb.gen, h->image,
				    h->kind == LKM_HOST_LOCAL_DEAD && h->hb.ext.mode == LKM_FENCE_FILE,
				    recoverer_is_gone(lkm, h), NULL, err);
	if (r)
		return r;
	lkm_job_begun(lkm, h->slot, h->hb.gen);
	lkm_count(&lkm->counters, COUNT_TAKEOVERS, 1);
	log_info(MODULE, "recovering slot %u, generation %llu", h->slot,
		 (unsigned long long)h->hb.gen);
	return 0;
}

int lkm_recover_replayed(struct lkm *lkm, const struct lkm_host *h, struct err *err)
{
	struct lkm_incarnation *p;
	int r = check_victim(lkm, h, err);

	if (!r)
		r = lkm_recover_run(lkm, REC_CHECK, h->slot, h->hb.gen, NULL, false, false, NULL, err);
	if (r)
		return r;
	pthread_mutex_lock(&lkm->mtx);
	p = mem_realloc(lkm->replayed, (lkm->n_replayed + 1) * sizeof(*p));
	if (p) {
		lkm->replayed = p;
		p[lkm->n_replayed++] = (struct lkm_incarnation){ region_slot_voff(&lkm->rg, h->slot),
								 h->hb.gen };
	}
	pthread_mutex_unlock(&lkm->mtx);
	return p ? 0 : err_set(err, ERR_NOMEM, "list of replayed hosts");
}

bool lkm_was_replayed(struct lkm *lkm, uint64_t hb_addr, uint64_t hb_gen)
{
	bool found = false;

	pthread_mutex_lock(&lkm->mtx);
	for (unsigned i = 0; i < lkm->n_replayed; i++)
		found |= lkm->replayed[i].hb_addr == hb_addr && lkm->replayed[i].hb_gen == hb_gen;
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

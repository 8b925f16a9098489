/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * One host at a time recovers (locking.md 2.5).  Only a dead host's recoverer can take its locks, so two recoverers
 * could wait for each other forever.  Each host marks first and then reads all slots, so of two at least one sees the
 * other.  That one passes its dead host on, before it has written anything for it.
 */
#include "common/mem.h"
#include "lockmgr/driver/private.h"

static bool has_started(struct lkm *lkm, const struct lkm_host *hosts, int n)
{
	bool started = false;

	pthread_mutex_lock(&lkm->mtx);
	for (int i = 0; i < n && !started; i++)
		started = lkm_find_recovery(lkm, hosts[i].hb.addr, hosts[i].hb.gen) != NULL;
	pthread_mutex_unlock(&lkm->mtx);
	return started;
}

static bool has_marked_any(const struct core_self *who, const struct lkm_host *hosts, int n)
{
	for (int i = 0; i < n; i++)
		if (core_marked_by(&hosts[i].hb, who))
			return true;
	return false;
}

/* Sets @recoverer to another live host that has marked a slot, or to this host. */
static int choose(struct lkm *lkm, struct core_self *recoverer, struct err *err)
{
	MEM_AUTO struct lkm_host *hosts = NULL;
	const int n = lkm_scan(&lkm->io, &lkm->rg, &hosts, err);

	*recoverer = lkm_self(lkm);
	if (n < 0)
		return n;
	if (has_started(lkm, hosts, n))
		return 0;
	for (int i = 0; i < n; i++) {
		const struct lkm_host *h = &hosts[i];
		const struct core_self other = { h->hb.addr, h->hb.gen, h->hb.owner };

		if (h->slot == lkm->slot || !h->hb.has_ext || core_is_marked(&h->hb) || h->kind == LKM_HOST_LOCAL_DEAD)
			continue;
		if (has_marked_any(&other, hosts, n)) {
			*recoverer = other;
			break;
		}
	}
	return 0;
}

int lkm_recover_elect(struct lkm *lkm, const struct lkm_host *h, struct err *err)
{
	struct core_self recoverer;
	int r;

	if (lkm->exclusive)
		return 0;
	r = choose(lkm, &recoverer, err);
	/* The host in the higher slot yields first, so that two do not keep swapping. */
	if (!r && recoverer.hb_addr > lkm->slot_voff) {
		lkm_pause_ns(lkm->beat_ms * 1000000ull / 2);
		r = choose(lkm, &recoverer, err);
	}
	if (r)
		return r;
	return lkm_recover_assign(lkm, h, &recoverer, err);
}

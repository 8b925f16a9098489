/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Joining and leaving a volume (locking.md 2.2). */
#include "lockmgr/driver/private.h"

#include <sys/mman.h>
#include <time.h>

#include "common/checked.h"
#include "common/clock.h"
#include "common/crc.h"
#include "common/log.h"
#include "common/mem.h"

static struct lkm *new_lkm(const struct lkm_params *p)
{
	struct lkm *lkm = mem_zalloc(sizeof(*lkm));
	pthread_condattr_t attr;

	if (!lkm)
		return NULL;
	lkm->io = p->io;
	lkm->io.counters = &lkm->counters;
	lkm->rg = p->region;
	lkm->mode = p->mode ? p->mode : LKM_FENCE_FILE;
	lkm->exclusive = p->exclusive_host;
	lkm->watchdog_fd = -1;
	lkm->event_ctx = p->event_ctx;
	lkm->is_quiet = p->is_quiet;
	lkm->on_dead = p->on_dead;
	lkm->on_over = p->on_over;
	lkm->on_suspend = p->on_suspend;
	lkm->on_resume = p->on_resume;
	atomic_init(&lkm->deadline_ns, 0);
	atomic_init(&lkm->serial, p->first_serial ? p->first_serial : 1);
	pthread_mutex_init(&lkm->mtx, NULL);
	pthread_condattr_init(&attr);
	pthread_condattr_setclock(&attr, CLOCK_MONOTONIC);
	pthread_cond_init(&lkm->cond, &attr);
	pthread_cond_init(&lkm->watchdog_cond, &attr);
	pthread_mutex_init(&lkm->watch_mtx, NULL);
	pthread_cond_init(&lkm->watch_cond, &attr);
	pthread_cond_init(&lkm->event_cond, &attr);
	atomic_init(&lkm->progress, false);
	atomic_init(&lkm->quiesced, false);
	pthread_condattr_destroy(&attr);
	lkm->known = lkm_sector_alloc(&lkm->rg);
	lkm->image = lkm_sector_alloc(&lkm->rg);
	lkm->found = lkm_sector_alloc(&lkm->rg);
	return lkm;
}

/* Whose device is gone can't harm anybody once nothing of his is under way: his machine isn't reset. */
static bool is_harmless(struct lkm *lkm)
{
	return lkm->gone && lkm->is_quiet && lkm->is_quiet(lkm->event_ctx);
}

static void free_lkm(struct lkm *lkm)
{
	lkm_watchdog_close(lkm, is_harmless(lkm));
	lkm_watch_free(lkm);
	lkm_mutex_fini(lkm);
	lkm_images_free(lkm);
	pthread_cond_destroy(&lkm->event_cond);
	pthread_cond_destroy(&lkm->watch_cond);
	pthread_mutex_destroy(&lkm->watch_mtx);
	pthread_cond_destroy(&lkm->watchdog_cond);
	pthread_cond_destroy(&lkm->cond);
	pthread_mutex_destroy(&lkm->mtx);
	mem_free(lkm->known);
	mem_free(lkm->image);
	mem_free(lkm->found);
	mem_free(lkm->dead);
	mem_free(lkm->recoveries);
	mem_free(lkm);
}

/* ---- taking a slot ---- */

/* Run core_join.c. */
static int run(struct lkm *lkm, struct join_core *c)
{
	struct core_in in = { .lease_ok = true };
	struct core_out out;

	c->rg = &lkm->rg;
	c->known = lkm->known;
	c->image = lkm->image;
	c->found = lkm->found;
	join_init(c);
	for (;;) {
		in.now_ns = clock_boot_ns();
		out = join_step(c, &in);
		if (out.act == CORE_DONE)
			break;
		in.result = lkm_io_do(&lkm->io, &out, c->err);
	}
	if (out.result == -ETIMEDOUT && c->err) {
		struct err why = *c->err;       /* of the last command */

		return err_set(c->err, ERR_UNKNOWN_OUTCOME, "heartbeat slot %u: outcome unknown: %s",
			       c->slot, why.msg);
	}
	return out.result;
}

static int take_slot(struct lkm *lkm, struct err *err)
{
	struct join_core c = { .op = JOIN_TAKE, .err = err };
	int r;

	c.first = crc32c(0, lkm->owner.b, sizeof(lkm->owner.b)) % lkm->rg.slots;
	c.hb.owner = lkm->owner;
	c.hb.fs_major = lkm->rg.fs_major;
	c.hb.fs_minor = lkm->rg.fs_minor;
	c.hb.lock_impl = 3;
	lkm_host_address(c.hb.ip);
	c.hb.ext = (struct hb_ext){
		.mode = lkm->mode,
		.beat_ms = lkm->beat_ms,
		.submit_ms = lkm->submit_ms,
		.watchdog_ms = lkm->watchdog_ms,
		.io_ms = lkm->io_ms,
		.lease_ms = lkm->lease_ms,
		.features = lkm->exclusive ? HB_FEATURE_EXCLUSIVE : lkm->mutex.needed ? HB_FEATURE_MUTEX : 0,
		.pid = lkm->id.pid,
		.pid_start = lkm->id.pid_start,
		.pid_ns = lkm->id.pid_ns,
	};
	memcpy(c.hb.ext.boot_id, lkm->id.boot_id, 16);
	memcpy(c.hb.ext.machine_id, lkm->id.machine_id, 16);
	r = run(lkm, &c);
	if (r)
		return r;
	lkm->slot = c.slot;
	lkm->slot_voff = c.hb.addr;
	lkm->gen = c.hb.gen;
	lkm->has_presence = c.has_presence;
	beat_init(&lkm->core, &c.hb, c.issued_ns, (uint64_t)lkm->beat_ms * 1000000,
		  (uint64_t)lkm->submit_ms * 1000000);
	return 0;
}

int lkm_slot_free(struct lkm *lkm, struct err *err)
{
	struct join_core c = { .op = JOIN_LEAVE, .err = err, .slot = lkm->slot,
			       .has_presence = lkm->has_presence, .last_us = lkm->core.last_us };
	int r;

	c.hb.gen = lkm->gen;
	c.hb.owner = lkm->owner;
	r = run(lkm, &c);
	if (!r && lkm->mode == LKM_FENCE_PR && lkm->io.fence_unregister)
		r = lkm->io.fence_unregister(lkm->io.ctx, err);
	return r;
}

/* Another mode that will do as well when this one failed so; 0: none. */
static enum lkm_fence_mode next_mode(const struct lkm *lkm, int result)
{
	if (!lkm->open_mode)
		return 0;
	if (lkm->mode == LKM_FENCE_PR && result == -EOPNOTSUPP)
		return LKM_FENCE_TIME;
	return lkm->mode == LKM_FENCE_TIME && result == -EPERM && lkm->exclusive ? LKM_FENCE_FILE : 0;
}

static int take_slot_by(struct lkm *lkm, const struct lkm_params *p, enum lkm_fence_mode mode,
			struct err *err)
{
	int r = lkm_mode_set(lkm, p, mode, err);

	if (!r && mode == LKM_FENCE_PR)
		r = lkm_check_nexus(lkm, err);
	if (r)
		return r;
	r = lkm_watchdog_start(lkm, err);
	if (!r)
		r = take_slot(lkm, err);
	if (!r)
		return 0;
	if (mode == LKM_FENCE_PR && lkm->io.fence_unregister)
		lkm->io.fence_unregister(lkm->io.ctx, NULL);
	lkm_watchdog_close(lkm, true);
	return r;
}

/* In the first mode that will do. */
static int take_slot_somehow(struct lkm *lkm, const struct lkm_params *p, struct err *err)
{
	enum lkm_fence_mode mode = lkm->mode;
	struct err why, all;
	int r;

	err_clear(&all);
	do {
		err_clear(&why);
		r = take_slot_by(lkm, p, mode, &why);
		mode = r ? next_mode(lkm, r) : 0;
		if (mode)
			log_info(MODULE, "fencing by mode %s instead of %s: %s",
				 lkm_fence_mode_to_str(mode), lkm_fence_mode_to_str(lkm->mode), why.msg);
		if (r && all.msg[0])
			err_wrap(&why, "%s", all.msg);
		all = why;
	} while (mode);
	if (r && err)
		*err = all;
	return r;
}

static int join(struct lkm *lkm, const struct lkm_params *p, struct err *err)
{
	uint64_t boot_s = clock_boot_ns() / 1000000000u;
	int r;

	r = lkm_identity_get(&lkm->id, err);
	if (!r)
		r = lkm_meet(lkm, p, err);
	if (r)
		return r;
	vuuid_generate(clock_wall_s() - (uint32_t)boot_s, &lkm->owner);
	lkm_registry_add(lkm);
	r = take_slot_somehow(lkm, p, err);
	if (r)
		goto out_registry;
	r = lkm_settle_contest(lkm, err);
	if (!r)
		r = lkm_thread_start(lkm, err);
	if (!r)
		r = lkm_watch_start(lkm, err);
	if (!r)
		r = lkm_mutex_meet(lkm, err);
	if (!r)
		r = lkm_events_start(lkm, err);
	if (!r)
		return 0;
	lkm_watch_stop(lkm);
	lkm_thread_stop(lkm);
	atomic_store(&lkm->deadline_ns, 0);
	if (lkm_slot_free(lkm, NULL))
		log_warn(MODULE, "slot %u could not be freed again", lkm->slot);
out_registry:
	lkm_registry_del(lkm);
	return r;
}

/* What beats needs must not wait for a page; as far as it is permitted. */
static void lock_memory(struct lkm *lkm)
{
	const size_t sector = region_sector(&lkm->rg);

	if (mlock(lkm, sizeof(*lkm)) || mlock(lkm->known, sector) || mlock(lkm->image, sector) ||
	    mlock(lkm->found, sector))
		log_debug(MODULE, "memory of heartbeats can't be locked");
}

int lkm_join(const struct lkm_params *params, struct lkm **out, struct err *err)
{
	struct lkm *lkm;
	int r;

	*out = NULL;
	r = lkm_region_check(&params->region, err);
	if (r)
		return r;
	lkm = new_lkm(params);
	if (!lkm)
		return err_set(err, ERR_NOMEM, "lock manager");
	if (!lkm->known || !lkm->image || !lkm->found)
		r = err_set(err, ERR_NOMEM, "lock manager");
	else
		r = lkm_watch_alloc(lkm, err);
	lkm->mutex.readers = LKM_MUTEX_READERS;
	if (!r)
		r = lkm_mutex_init(lkm, err);
	if (!r) {
		lock_memory(lkm);
		r = join(lkm, params, err);
	}
	if (r) {
		err_wrap(err, "join");
		lkm_watchdog_close(lkm, true);
		free_lkm(lkm);
		return r;
	}
	log_info(MODULE, "joined: slot %u, generation %llu, fencing by mode %s, watchdog %s%s%s",
		 lkm->slot, (unsigned long long)lkm->gen, lkm_fence_mode_to_str(lkm->mode),
		 lkm->watchdog_path ? lkm->watchdog_path : "none", lkm->forced ? ", although " : "",
		 lkm->forced ? lkm->forced : "");
	*out = lkm;
	return 0;
}

int lkm_leave(struct lkm *lkm, struct err *err)
{
	int r;

	lkm_watch_stop(lkm);
	lkm_thread_stop(lkm);
	if (lkm->core.state == BEAT_FENCED)
		r = lkm_gate(lkm, err);
	else
		r = lkm_slot_free(lkm, err);
	if (r)
		err_wrap(err, "leave");
	else
		log_info(MODULE, "left: slot %u", lkm->slot);
	if (!r)
		lkm_watchdog_close(lkm, true);
	lkm_registry_del(lkm);
	free_lkm(lkm);
	return r;
}

void lkm_abandon(struct lkm *lkm)
{
	lkm_watch_stop(lkm);
	lkm_thread_stop(lkm);
	lkm_registry_del(lkm);
	free_lkm(lkm);
}

uint64_t lkm_slot_voff(const struct lkm *lkm) { return lkm->slot_voff; }
unsigned lkm_slot_index(const struct lkm *lkm) { return lkm->slot; }
uint64_t lkm_gen(const struct lkm *lkm) { return lkm->gen; }
void lkm_owner(const struct lkm *lkm, struct vuuid *owner) { *owner = lkm->owner; }
uint64_t lkm_next_serial(struct lkm *lkm) { return atomic_fetch_add(&lkm->serial, 1); }

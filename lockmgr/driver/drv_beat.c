/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The beat thread, ahead of all others where that is permitted: runs core_beat.c with a real clock and real I/O.  Nothing is allocated here, and
 * the mutex is not held during I/O, so that neither waits for the other.
 */
#include "lockmgr/driver/private.h"

#include <sched.h>
#include <stdio.h>
#include <time.h>

#include "common/clock.h"
#include "common/log.h"
#include "common/thread.h"

/* mtx held */
static void publish(struct lkm *lkm)
{
	atomic_store(&lkm->deadline_ns, beat_deadline_ns(&lkm->core));
}

/* mtx held; `known` has changed */
static void adopt(struct lkm *lkm)
{
	const struct hb_disk *d = (const struct hb_disk *)lkm->known;

	lkm->journal_addr = le32_get(d->journal_addr);
	lkm->journal_voff = le64_get(d->journal_voff);
	pthread_cond_broadcast(&lkm->cond);
}

static void swap(uint8_t **a, uint8_t **b)
{
	uint8_t *t = *a;

	*a = *b;
	*b = t;
}

/* mtx held */
static void end(struct lkm *lkm, enum lkm_state how, const char *why)
{
	if (lkm->core.state == BEAT_FENCED)
		return;
	lkm->core.state = BEAT_FENCED;
	lkm->core.why = why;
	lkm->gone = how == LKM_GONE;
}

/* mtx held; @result: of a beat or of the question what became of it. */
static void note_gone(struct lkm *lkm, int result)
{
	if (result == -ENODEV)
		end(lkm, LKM_GONE, "its device is gone");
	else if (result == -EBADE && lkm->mode == LKM_FENCE_PR)
		end(lkm, LKM_FENCED, "our reservation key was taken away by another host");
}

/* Both are called with mtx held and return with it held. */
static enum beat_event do_send(struct lkm *lkm, uint64_t stamp_us)
{
	struct hb_disk *d = (struct hb_disk *)lkm->image;
	uint64_t begun, ns, said;
	struct err err;
	int r;

	memcpy(lkm->image, lkm->known, region_sector(&lkm->rg));
	d->stamp = le64_of(stamp_us);
	d->journal_addr = le32_of(lkm->want_journal_addr);
	d->journal_voff = le64_of(lkm->want_journal_voff);
	if (lkm->mutex.needed)
		hb_ext_say(d->ext, lkm->mutex.says, atomic_load(&lkm->mutex.knows));
	said = lkm->mutex.asked;
	pthread_mutex_unlock(&lkm->mtx);
	err_clear(&err);
	begun = clock_boot_ns();
	r = lkm->io.compare_write(lkm->io.ctx, lkm->slot_voff, lkm->known, lkm->image, lkm->found,
				  false, &err);
	ns = clock_boot_ns() - begun;
	lkm_count_caw(&lkm->counters, ns, r);
	pthread_mutex_lock(&lkm->mtx);
	note_gone(lkm, r);
	if (r) {
		lkm->misses++;
		lkm->trouble = err;
		return BEAT_EV_DOUBT;
	}
	lkm->beats++;
	lkm->mutex.heard = said;
	lkm->trouble.msg[0] = 0;
	hist_add(&lkm->counters.beat, ns);
	swap(&lkm->known, &lkm->image);
	adopt(lkm);
	return BEAT_EV_OK;
}

static enum beat_event do_read(struct lkm *lkm, struct hb *hb, const struct hb **seen)
{
	int r;

	pthread_mutex_unlock(&lkm->mtx);
	r = lkm->io.read(lkm->io.ctx, lkm->slot_voff, lkm->found, region_sector(&lkm->rg), NULL);
	pthread_mutex_lock(&lkm->mtx);
	note_gone(lkm, r);
	if (r)
		return BEAT_EV_READ_FAILED;
	*seen = hb_decode(lkm->found, HB_BYTES, lkm->slot_voff, hb, NULL) ? NULL : hb;
	return BEAT_EV_READ;
}

/* CLOCK_BOOTTIME has no condition variables: wait for the distance, then look again. */
void lkm_wait_until(pthread_cond_t *cond, pthread_mutex_t *mtx, uint64_t at_ns)
{
	uint64_t now = clock_boot_ns(), ns;
	struct timespec ts;

	if (at_ns <= now)
		return;
	clock_gettime(CLOCK_MONOTONIC, &ts);
	ns = (uint64_t)ts.tv_nsec + (at_ns - now);
	ts.tv_sec += (time_t)(ns / 1000000000u);
	ts.tv_nsec = (long)(ns % 1000000000u);
	pthread_cond_timedwait(cond, mtx, &ts);
}

void lkm_first_in_line(void)
{
	struct sched_param p = { .sched_priority = sched_get_priority_min(SCHED_FIFO) };

	if (pthread_setschedparam(pthread_self(), SCHED_FIFO, &p))
		log_debug(MODULE, "heartbeats at normal priority: not permitted");
}

static void *beat_main(void *arg)
{
	struct lkm *lkm = arg;
	struct beat_in in = { .ev = BEAT_EV_TIMER };
	struct hb hb;

	lkm_first_in_line();
	pthread_mutex_lock(&lkm->mtx);
	for (;;) {
		struct beat_out out;

		if (atomic_exchange(&lkm->progress, false))
			beat_progress(&lkm->core);
		in.now_ns = clock_boot_ns();
		out = beat_step(&lkm->core, &in);
		publish(lkm);
		if (out.adopt) {
			swap(&lkm->known, &lkm->found);
			adopt(lkm);
		}
		if (out.act == BEAT_DO_STOP)
			break;
		if (out.act == BEAT_DO_SEND)
			in.ev = do_send(lkm, out.stamp_us);
		else if (out.act == BEAT_DO_READ)
			in.ev = do_read(lkm, &hb, &in.seen);
		else if (lkm->stop)
			break;
		else {
			in.ev = BEAT_EV_TIMER;
			lkm_wait_until(&lkm->cond, &lkm->mtx, out.at_ns);
		}
	}
	if (lkm->core.state == BEAT_FENCED) {
		log_error(MODULE, "slot %u, generation %llu: %s: %s; the last good heartbeat was %llu"
			  " ms ago, after %llu", lkm->slot, (unsigned long long)lkm->gen,
			  lkm->gone ? "gone" : "fenced", lkm->core.why,
			  (unsigned long long)((clock_boot_ns() - lkm->core.good_ns) / 1000000),
			  (unsigned long long)lkm->beats);
		lkm_count(&lkm->counters, COUNT_FENCES, 1);
		pthread_cond_broadcast(&lkm->cond);
	}
	pthread_mutex_unlock(&lkm->mtx);
	lkm_watch_poke(lkm);
	return NULL;
}

int lkm_thread_start(struct lkm *lkm, struct err *err)
{
	int r;

	publish(lkm);
	lkm->core.volatile_beats = lkm->io.attach && lkm->io.attach(lkm->io.ctx, lkm);
	r = thread_create_masked(&lkm->thread, beat_main, lkm);
	if (r)
		return err_sys(err, r, "heartbeat thread");
	lkm->running = true;
	return 0;
}

void lkm_thread_stop(struct lkm *lkm)
{
	pthread_mutex_lock(&lkm->mtx);
	lkm->stop = true;
	pthread_cond_broadcast(&lkm->cond);
	pthread_mutex_unlock(&lkm->mtx);
	if (lkm->running)
		pthread_join(lkm->thread, NULL);
	lkm->running = false;
	if (lkm->io.attach)
		lkm->io.attach(lkm->io.ctx, NULL);
}

void lkm_end(struct lkm *lkm, enum lkm_state how, const char *why)
{
	pthread_mutex_lock(&lkm->mtx);
	end(lkm, how, why);
	publish(lkm);
	pthread_cond_broadcast(&lkm->cond);
	pthread_mutex_unlock(&lkm->mtx);
	lkm_watch_poke(lkm);
}

int lkm_verify_slot(struct lkm *lkm, int (*read)(void *ctx, uint64_t voff, void *buf, size_t len, struct err *err),
		    void *ctx, struct err *err)
{
	_Alignas(4096) uint8_t sector[4096];
	uint64_t durable_us, known_us;
	const char *why;
	struct hb hb;
	int r;

	pthread_mutex_lock(&lkm->mtx);
	durable_us = lkm->core.durable_us;
	known_us = lkm->core.known_us;
	pthread_mutex_unlock(&lkm->mtx);
	r = read(ctx, lkm->slot_voff, sector, region_sector(&lkm->rg), err);
	if (r)
		return r;
	r = hb_decode(sector, HB_BYTES, lkm->slot_voff, &hb, NULL);
	pthread_mutex_lock(&lkm->mtx);
	why = beat_check_slot(&lkm->core, r ? NULL : &hb, durable_us);
	if (!why && hb.stamp_us < known_us) {
		beat_lost(&lkm->core, clock_boot_ns());
		publish(lkm);
		pthread_cond_broadcast(&lkm->cond);
	}
	pthread_mutex_unlock(&lkm->mtx);
	if (!why)
		return 0;
	lkm_end(lkm, LKM_FENCED, why);
	return err_set(err, ERR_FENCED, "%s", why);
}

void lkm_heartbeat_durable(struct lkm *lkm, const void *image)
{
	const struct hb_disk *d = image;

	pthread_mutex_lock(&lkm->mtx);
	lkm->core.durable_us = le64_get(d->stamp);
	lkm->durable_journal_voff = le64_get(d->journal_voff);
	pthread_mutex_unlock(&lkm->mtx);
}

void lkm_progress(struct lkm *lkm, int result)
{
	if ((!result || result == -EBUSY) && lkm_lease_ok(lkm))
		atomic_store(&lkm->progress, true);
}

bool lkm_lease_ok(const struct lkm *lkm)
{
	return clock_boot_ns() < atomic_load(&lkm->deadline_ns);
}

uint64_t lkm_lease_end(const struct lkm *lkm)
{
	return atomic_load(&lkm->deadline_ns);
}

int lkm_over(struct lkm *lkm, struct err *err)
{
	const char *why;
	bool gone;

	pthread_mutex_lock(&lkm->mtx);
	why = lkm->core.state == BEAT_FENCED ? lkm->core.why : NULL;
	gone = lkm->gone;
	pthread_mutex_unlock(&lkm->mtx);
	return why ? err_set(err, gone ? ERR_GONE : ERR_FENCED, "this host is out (slot %u, generation %llu): %s",
			     lkm->slot, (unsigned long long)lkm->gen, why) : 0;
}

int lkm_gate(struct lkm *lkm, struct err *err)
{
	int r;

	if (lkm_lease_ok(lkm))
		return 0;
	r = lkm_over(lkm, err);
	return r ? r : err_set(err, ERR_FENCED, "slot %u, generation %llu: no heartbeat has landed for too long",
			       lkm->slot, (unsigned long long)lkm->gen);
}

void lkm_status(struct lkm *lkm, struct lkm_status *st)
{
	const uint64_t now = clock_boot_ns();
	uint64_t deadline;

	pthread_mutex_lock(&lkm->mtx);
	deadline = beat_deadline_ns(&lkm->core);
	*st = (struct lkm_status){
		.state = lkm->core.state == BEAT_FENCED ? (lkm->gone ? LKM_GONE : LKM_FENCED) :
			 lkm_lease_ok(lkm) ? LKM_OK : LKM_SUSPENDED,
		.why = lkm->core.why,
		.good_age_ms = now > lkm->core.good_ns ? (now - lkm->core.good_ns) / 1000000 : 0,
		.suspended_ms = deadline && now > deadline ? (now - deadline) / 1000000 : 0,
		.beats = lkm->beats,
		.misses = lkm->misses,
		.beat_ms = lkm->beat_ms,
		.submit_ms = lkm->submit_ms,
		.lease_ms = lkm->lease_ms,
		.mode = lkm->mode,
		.watchdog_ms = lkm->watchdog_ms,
		.io_ms = lkm->io_ms,
	};
	snprintf(st->trouble, sizeof(st->trouble), "%.*s", (int)sizeof(st->trouble) - 1,
		 lkm->trouble.msg[0] ? lkm->trouble.msg :
		 st->state == LKM_SUSPENDED && lkm->core.state == BEAT_SENT ?
		 "the device does not answer" : "");
	pthread_mutex_unlock(&lkm->mtx);
}

const char *lkm_state_to_str(enum lkm_state state)
{
	switch (state) {
	case LKM_OK: return "ok";
	case LKM_SUSPENDED: return "suspended";
	case LKM_FENCED: return "fenced";
	case LKM_GONE: return "gone";
	}
	return "unknown";
}

static int send_journal(struct lkm *lkm, uint32_t addr, uint64_t voff, struct err *err)
{
	bool there, over;

	pthread_mutex_lock(&lkm->mtx);
	lkm->want_journal_addr = addr;
	lkm->want_journal_voff = voff;
	beat_kick(&lkm->core);
	pthread_cond_broadcast(&lkm->cond);
	for (;;) {
		uint64_t deadline = beat_deadline_ns(&lkm->core);

		there = lkm->journal_addr == addr && lkm->journal_voff == voff;
		if (there || clock_boot_ns() >= deadline)
			break;
		lkm_wait_until(&lkm->cond, &lkm->mtx, deadline);
	}
	over = lkm->core.state == BEAT_FENCED;
	pthread_mutex_unlock(&lkm->mtx);
	if (there)
		return lkm->io.flush(lkm->io.ctx, err);
	if (over)
		return lkm_over(lkm, err);
	return err_set(err, ERR_UNKNOWN_OUTCOME,
		       "slot %u: no heartbeat with the journal's address has landed", lkm->slot);
}

int lkm_set_journal(struct lkm *lkm, uint32_t addr, uint64_t voff, struct err *err)
{
	bool durable;
	int r;

	/* The array may lose its cache between the heartbeat and the flush. */
	do {
		r = send_journal(lkm, addr, voff, err);
		pthread_mutex_lock(&lkm->mtx);
		durable = !lkm->core.volatile_beats || lkm->durable_journal_voff == voff;
		pthread_mutex_unlock(&lkm->mtx);
		if (!r && !durable)
			r = lkm_gate(lkm, err);
	} while (!r && !durable);
	return r;
}

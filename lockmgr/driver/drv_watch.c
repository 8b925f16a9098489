/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Two threads beside the beat's: one runs core_observe.c, one marks and fences who is dead and tells
 * events, so that neither a slow read nor a slow owner delays a beat.
 */
#include "lockmgr/driver/private.h"

#include <sys/mman.h>

#include "common/checked.h"
#include "common/clock.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/thread.h"

#define READ_BYTES (1u << 20)
#define WINDOW_BYTES (256u << 10)
#define MAX_KEYS 512
#define STUCK_NS 1000000000ull
#define PROMPT_ATTEMPTS 3u              /* of a recovery; then the pauses double */
#define MAX_BACKOFF_MS 60000u

const char *lkm_view_to_str(enum lkm_view view)
{
	static const char *const names[] = {
		[LKM_VIEW_FREE] = "free",
		[LKM_VIEW_SELF] = "self",
		[LKM_VIEW_LIVE] = "live",
		[LKM_VIEW_SUSPECT] = "suspect",
		[LKM_VIEW_DEAD] = "dead",
		[LKM_VIEW_MARKED] = "being recovered",
		[LKM_VIEW_FOREIGN] = "foreign",
		[LKM_VIEW_CORRUPT] = "corrupt",
	};

	return (size_t)view < ARRAY_LEN(names) ? names[view] : "unknown";
}

/* ---- watching ---- */

static struct lkm_job *find_job(struct lkm *lkm, unsigned slot)
{
	for (unsigned i = 0; i < LKM_MAX_JOBS; i++)
		if (lkm->jobs[i].state != JOB_NONE && lkm->jobs[i].slot == slot)
			return &lkm->jobs[i];
	return NULL;
}

static struct lkm_job *new_job(struct lkm *lkm)
{
	for (unsigned i = 0; i < LKM_MAX_JOBS; i++)
		if (lkm->jobs[i].state == JOB_NONE) {
			lkm->jobs[i].failures = 0;
			return &lkm->jobs[i];
		}
	return NULL;
}

/* An attempt can reset the LUN, which disturbs every host.  watch_mtx held. */
static void fail_job(struct lkm *lkm, struct lkm_job *j)
{
	j->state = JOB_FAILED;
	j->retry_ns = clock_boot_ns();
	if (++j->failures >= PROMPT_ATTEMPTS)
		j->retry_ns += min_u64((uint64_t)lkm->beat_ms << min_u64(j->failures - PROMPT_ATTEMPTS, 16),
				       MAX_BACKOFF_MS) * 1000000;
}

/* Another host has recovered it, or it lives after all.  watch_mtx held. */
static void forget_failures(struct lkm *lkm)
{
	for (struct lkm_job *j = lkm->jobs; j < lkm->jobs + LKM_MAX_JOBS; j++) {
		const struct obs_slot *s = &lkm->observe.slots[j->slot];

		if (j->state == JOB_FAILED && (s->gen != j->gen || s->view == LKM_VIEW_LIVE))
			j->state = JOB_NONE;
	}
}

unsigned lkm_recovery_failures(struct lkm *lkm, unsigned *slot)
{
	unsigned most = 0;

	pthread_mutex_lock(&lkm->watch_mtx);
	for (const struct lkm_job *j = lkm->jobs; j < lkm->jobs + LKM_MAX_JOBS; j++)
		if (j->state != JOB_NONE && j->failures >= PROMPT_ATTEMPTS && j->failures > most) {
			most = j->failures;
			*slot = j->slot;
		}
	pthread_mutex_unlock(&lkm->watch_mtx);
	return most;
}

/* watch_mtx held */
static void queue_dead(struct lkm *lkm)
{
	struct observe_core *o = &lkm->observe;

	if (!lkm->on_dead || !lkm_lease_ok(lkm))
		return;
	forget_failures(lkm);
	for (uint32_t i = observe_dead(o, 0); i != UINT32_MAX; i = observe_dead(o, i + 1)) {
		struct lkm_job *j = find_job(lkm, i) ?: new_job(lkm);

		if (!j || (j->state != JOB_NONE && (j->state != JOB_FAILED || clock_boot_ns() < j->retry_ns)))
			continue;       /* under way, or too many: the next round finds it again */
		j->state = JOB_QUEUED;
		j->slot = i;
		j->gen = o->slots[i].gen;
		j->age_ms = o->slots[i].last_ns > o->slots[i].seen_ns ?
			    (o->slots[i].last_ns - o->slots[i].seen_ns) / 1000000 : 0;
		memcpy(j->image, o->slots[i].image, HB_BYTES);
		pthread_cond_signal(&lkm->event_cond);
	}
}

/*
 * A process that was stopped within a compare-write to a file keeps others from that sector, perhaps from marking its
 * slot.  It's dead by its own lease, and is to be killed anyway: then that comes first.  watch_mtx held, but not meanwhile.
 */
static void free_sectors(struct lkm *lkm)
{
	const struct observe_core *o = &lkm->observe;
	const uint64_t now = clock_boot_ns();
	bool stuck = false;

	for (unsigned i = 0; i < LKM_MAX_JOBS; i++)
		stuck |= (lkm->jobs[i].state == JOB_RUNNING || lkm->jobs[i].state == JOB_CLAIMED) &&
			 now > lkm->jobs[i].begun_ns + STUCK_NS;
	if (!stuck || !lkm_lease_ok(lkm))
		return;
	for (uint32_t i = observe_dead(o, 0); i != UINT32_MAX; i = observe_dead(o, i + 1)) {
		uint8_t image[HB_BYTES];
		struct hb hb;

		if (!find_job(lkm, i))
			continue;
		memcpy(image, o->slots[i].image, HB_BYTES);
		pthread_mutex_unlock(&lkm->watch_mtx);
		if (!hb_decode(image, HB_BYTES, region_slot_voff(&lkm->rg, i), &hb, NULL) && hb.has_ext &&
		    hb.ext.mode == LKM_FENCE_FILE)
			(void)lkm_fence_kill(&lkm->io, i, image, NULL);
		pthread_mutex_lock(&lkm->watch_mtx);
	}
}

/* Without the keys, the round reads all slots.  watch_mtx is held, except during the request. */
static void read_keys(struct lkm *lkm)
{
	uint64_t keys[MAX_KEYS];
	int n;

	pthread_mutex_unlock(&lkm->watch_mtx);
	n = lkm->io.fence_keys(lkm->io.ctx, keys, MAX_KEYS, NULL);
	pthread_mutex_lock(&lkm->watch_mtx);
	if (n > 0 && n < MAX_KEYS)
		observe_keys(&lkm->observe, keys, (size_t)n);
}

static void *watch_main(void *arg)
{
	struct lkm *lkm = arg;
	struct core_in in = { 0 };

	pthread_mutex_lock(&lkm->watch_mtx);
	while (!lkm->watch_stop) {
		struct core_out out;

		in.now_ns = clock_boot_ns();
		pthread_mutex_lock(&lkm->mtx);
		observe_own_beat(&lkm->observe, &lkm->core, in.now_ns);
		pthread_mutex_unlock(&lkm->mtx);
		if (observe_wants_keys(&lkm->observe, in.now_ns))
			read_keys(lkm);
		out = observe_step(&lkm->observe, &in);
		if (out.act == CORE_WAIT) {
			queue_dead(lkm);
			free_sectors(lkm);
			lkm_mutex_round(lkm);
			lkm_wait_until(&lkm->watch_cond, &lkm->watch_mtx, out.at_ns);
			continue;
		}
		pthread_mutex_unlock(&lkm->watch_mtx);
		in.issued_ns = clock_boot_ns();
		in.result = lkm_io_do(&lkm->io, &out, NULL);
		pthread_mutex_lock(&lkm->watch_mtx);
	}
	pthread_mutex_unlock(&lkm->watch_mtx);
	return NULL;
}

/* ---- recovering, telling ---- */

static bool view_of(const struct obs_slot *s, unsigned slot, const struct lkm_region *rg,
		    uint64_t now_ns, struct lkm_host_view *v)
{
	if (!s->sampled || s->view == LKM_VIEW_FREE)
		return false;
	*v = (struct lkm_host_view){
		.slot = slot,
		.view = s->view,
		.age_ms = s->last_ns > s->seen_ns ? (s->last_ns - s->seen_ns) / 1000000 : 0,
		.sampled_ms = now_ns > s->last_ns ? (now_ns - s->last_ns) / 1000000 : 0,
	};
	if (hb_decode(s->image, HB_BYTES, region_slot_voff(rg, slot), &v->hb, NULL)) {
		memset(&v->hb, 0, sizeof(v->hb));
		v->hb.addr = region_slot_voff(rg, slot);
	}
	return true;
}

int lkm_hosts(struct lkm *lkm, struct lkm_host_view **views, struct err *err)
{
	const uint64_t now = clock_boot_ns();
	struct lkm_host_view v;
	size_t n = 0, k = 0;
	int r = 0;

	*views = NULL;
	if (!lkm->observe.slots)
		return 0;
	pthread_mutex_lock(&lkm->watch_mtx);
	for (unsigned i = 0; i < lkm->rg.slots; i++)
		n += view_of(&lkm->observe.slots[i], i, &lkm->rg, now, &v);
	if (n)
		*views = mem_calloc(n, sizeof(**views));
	if (n && !*views)
		r = err_set(err, ERR_NOMEM, "list of %zu hosts", n);
	for (unsigned i = 0; !r && i < lkm->rg.slots; i++)
		if (view_of(&lkm->observe.slots[i], i, &lkm->rg, now, &v))
			(*views)[k++] = v;
	pthread_mutex_unlock(&lkm->watch_mtx);
	return r ? r : (int)n;
}

bool lkm_job_claim(struct lkm *lkm, unsigned slot, uint64_t gen)
{
	struct lkm_job *j;
	bool taken;

	pthread_mutex_lock(&lkm->watch_mtx);
	j = find_job(lkm, slot);
	taken = j && (j->state == JOB_RUNNING || j->state == JOB_TOLD);
	if (!j)
		j = new_job(lkm);
	if (j && !taken) {
		j->state = JOB_CLAIMED;
		j->slot = slot;
		j->gen = gen;
		j->begun_ns = clock_boot_ns();
	}
	pthread_mutex_unlock(&lkm->watch_mtx);
	return !taken;
}

uint64_t lkm_job_end(struct lkm *lkm, unsigned slot)
{
	uint64_t ms = 0;
	struct lkm_job *j;

	pthread_mutex_lock(&lkm->watch_mtx);
	j = find_job(lkm, slot);
	if (j) {
		j->state = JOB_NONE;
		ms = (clock_boot_ns() - j->begun_ns) / 1000000;
	}
	pthread_mutex_unlock(&lkm->watch_mtx);
	return ms;
}

void lkm_recover_failed(struct lkm *lkm, const struct lkm_host *h)
{
	struct lkm_job *j;

	pthread_mutex_lock(&lkm->watch_mtx);
	j = find_job(lkm, h->slot);
	if (j && (j->state == JOB_TOLD || j->state == JOB_CLAIMED))
		fail_job(lkm, j);
	lkm_count(&lkm->counters, COUNT_TAKEOVERS_FAILED, 1);
	pthread_mutex_unlock(&lkm->watch_mtx);
}

/* One that waits; watch_mtx held. */
static struct lkm_job *next_job(struct lkm *lkm)
{
	for (unsigned i = 0; i < LKM_MAX_JOBS; i++)
		if (lkm->jobs[i].state == JOB_QUEUED)
			return &lkm->jobs[i];
	return NULL;
}

static void say_dead(const struct hb *hb, unsigned slot, uint64_t age_ms, uint64_t begun_ns)
{
	char owner[VUUID_TEXT_LEN + 1];

	vuuid_format(&hb->owner, owner);
	log_warn(MODULE, "slot %u, generation %llu (%s, %s): dead: no heartbeat for %llu ms, its lease is"
		 " %u ms; marked and fenced (%s) in %llu ms; recovering", slot,
		 (unsigned long long)hb->gen, hb->ip, owner, (unsigned long long)age_ms,
		 hb->ext.lease_ms, lkm_fence_mode_to_str((enum lkm_fence_mode)hb->ext.mode),
		 (unsigned long long)((clock_boot_ns() - begun_ns) / 1000000));
}

/* Mark and fence, then tell.  watch_mtx held, but not meanwhile. */
static void run_job(struct lkm *lkm, struct lkm_job *j)
{
	struct lkm_host h = { .slot = j->slot, .kind = LKM_HOST_DEAD };
	const uint64_t begun = clock_boot_ns(), age_ms = j->age_ms;
	struct err err;
	int r;

	j->state = JOB_RUNNING;
	j->begun_ns = begun;
	memcpy(h.image, j->image, HB_BYTES);
	pthread_mutex_unlock(&lkm->watch_mtx);
	err_clear(&err);
	r = hb_decode(h.image, HB_BYTES, region_slot_voff(&lkm->rg, h.slot), &h.hb, &err);
	if (!r)
		r = lkm_recover_run(lkm, REC_BEGIN, h.slot, h.hb.gen, h.image, false, false,
				    lkm->job_mem, &err);
	if (!r)
		r = lkm_recover_elect(lkm, &h, &err);
	pthread_mutex_lock(&lkm->watch_mtx);
	j->state = r ? JOB_NONE : JOB_TOLD;
	if (r && r != -EILSEQ)
		fail_job(lkm, j);
	pthread_mutex_unlock(&lkm->watch_mtx);
	if (!r) {
		say_dead(&h.hb, h.slot, age_ms, begun);
		lkm_count(&lkm->counters, COUNT_TAKEOVERS, 1);
		lkm->on_dead(lkm->event_ctx, &h);
	} else if (r != -EILSEQ) {
		log_warn(MODULE, "slot %u: its host seems dead: %s", h.slot, err.msg);
		lkm_count(&lkm->counters, COUNT_TAKEOVERS_FAILED, 1);
	}
	pthread_mutex_lock(&lkm->watch_mtx);
}

/* Suspended, or no longer. */
static void say_state(struct lkm *lkm, const struct lkm_status *st)
{
	const uint64_t now = clock_boot_ns();
	uint64_t since, ms;

	if (st->state == LKM_SUSPENDED) {
		since = now - st->suspended_ms * 1000000;
		atomic_store(&lkm->suspended_ns, since ? since : 1);
		lkm_count(&lkm->counters, COUNT_SUSPENDS, 1);
		log_warn(MODULE, "slot %u, generation %llu: suspended: no heartbeat has landed for %llu ms,"
			 " writing ends after %u ms (%llu missed; %s)", lkm->slot,
			 (unsigned long long)lkm->gen, (unsigned long long)st->good_age_ms,
			 st->submit_ms, (unsigned long long)st->misses,
			 st->trouble[0] ? st->trouble : "this process stood still");
		return;
	}
	since = atomic_exchange(&lkm->suspended_ns, 0);
	if (!since)
		return;
	ms = (now - since) / 1000000;
	lkm_count(&lkm->counters, COUNT_SUSPENDED_MS, ms);
	if (st->state == LKM_OK)
		log_warn(MODULE, "slot %u, generation %llu: resumed after %llu ms: a heartbeat has landed",
			 lkm->slot, (unsigned long long)lkm->gen, (unsigned long long)ms);
}

/* watch_mtx held, but not during a callback */
static void tell(struct lkm *lkm, enum lkm_state *told)
{
	struct lkm_status st;
	enum lkm_state was = *told;
	struct err why;

	lkm_status(lkm, &st);
	if (st.state == was || was >= LKM_FENCED)
		return;
	*told = st.state;
	say_state(lkm, &st);
	pthread_mutex_unlock(&lkm->watch_mtx);
	if (st.state >= LKM_FENCED && lkm->on_over && lkm_over(lkm, &why))
		lkm->on_over(lkm->event_ctx, &why);
	else if (st.state == LKM_SUSPENDED && lkm->on_suspend)
		lkm->on_suspend(lkm->event_ctx);
	else if (st.state == LKM_OK && lkm->on_resume)
		lkm->on_resume(lkm->event_ctx);
	pthread_mutex_lock(&lkm->watch_mtx);
}

static void *event_main(void *arg)
{
	struct lkm *lkm = arg;
	enum lkm_state told = LKM_OK;

	pthread_mutex_lock(&lkm->watch_mtx);
	while (!lkm->watch_stop) {
		struct lkm_job *j;
		uint64_t now = clock_boot_ns(), until = now + lkm->beat_ms * 1000000ull;
		uint64_t deadline = atomic_load(&lkm->deadline_ns);

		tell(lkm, &told);
		if (lkm->watch_stop)
			break;
		j = next_job(lkm);
		if (j && told == LKM_OK) {
			run_job(lkm, j);
			continue;
		}
		if (told == LKM_OK) {
			pthread_mutex_unlock(&lkm->watch_mtx);
			lkm_settle_orphans(lkm);
			pthread_mutex_lock(&lkm->watch_mtx);
			if (lkm->watch_stop || next_job(lkm))
				continue;
			until = min_u64(until, deadline);
		}
		lkm_wait_until(&lkm->event_cond, &lkm->watch_mtx, until);
	}
	pthread_mutex_unlock(&lkm->watch_mtx);
	return NULL;
}

void lkm_watch_poke(struct lkm *lkm)
{
	pthread_mutex_lock(&lkm->watch_mtx);
	pthread_cond_broadcast(&lkm->event_cond);
	pthread_mutex_unlock(&lkm->watch_mtx);
}

/* ---- starting and stopping ---- */

int lkm_watch_alloc(struct lkm *lkm, struct err *err)
{
	struct observe_core *o = &lkm->observe;

	if (lkm->exclusive)
		return 0;
	o->rg = &lkm->rg;
	o->chunk = lkm->rg.stride < READ_BYTES ? READ_BYTES / lkm->rg.stride : 1;
	if (o->chunk > lkm->rg.slots)
		o->chunk = lkm->rg.slots;
	o->slots = mem_calloc(lkm->rg.slots, sizeof(*o->slots));
	o->buf = mem_aligned(4096, (size_t)o->chunk * lkm->rg.stride);
	lkm->job_mem = mem_aligned(4096, 3 * (size_t)region_sector(&lkm->rg));
	if (!o->slots || !o->buf || !lkm->job_mem)
		return err_set(err, ERR_NOMEM, "observer of %u slots", lkm->rg.slots);
	return 0;
}

void lkm_watch_free(struct lkm *lkm)
{
	mem_free(lkm->observe.slots);
	mem_free(lkm->observe.buf);
	mem_free(lkm->job_mem);
}

static int start(pthread_t *thread, void *(*main)(void *), struct lkm *lkm, const char *what,
		 struct err *err)
{
	int r = thread_create_masked(thread, main, lkm);

	return r ? err_sys(err, r, "%s thread", what) : 0;
}

int lkm_watch_start(struct lkm *lkm, struct err *err)
{
	int r;

	if (!lkm->observe.slots)
		return 0;
	lkm->observe.self = lkm_self(lkm);
	lkm->observe.period_ns = lkm->beat_ms * 1000000ull;
	if (lkm->mode == LKM_FENCE_PR && lkm->io.fence_keys)
		lkm->observe.window = WINDOW_BYTES / lkm->rg.stride;
	observe_init(&lkm->observe, clock_boot_ns() + (lkm->mutex.needed ? 0 : lkm->observe.period_ns));
	r = start(&lkm->watch_thread, watch_main, lkm, "observer", err);
	lkm->watching = !r;
	return r;
}

int lkm_events_start(struct lkm *lkm, struct err *err)
{
	int r;

	if (lkm->exclusive && !lkm->on_dead && !lkm->on_over && !lkm->on_suspend && !lkm->on_resume)
		return 0;
	r = start(&lkm->event_thread, event_main, lkm, "event", err);
	lkm->telling = !r;
	return r;
}

void lkm_watch_stop(struct lkm *lkm)
{
	pthread_mutex_lock(&lkm->watch_mtx);
	lkm->watch_stop = true;
	pthread_cond_broadcast(&lkm->watch_cond);
	pthread_cond_broadcast(&lkm->event_cond);
	pthread_mutex_unlock(&lkm->watch_mtx);
	if (lkm->watching)
		pthread_join(lkm->watch_thread, NULL);
	if (lkm->telling)
		pthread_join(lkm->event_thread, NULL);
	lkm->watching = lkm->telling = false;
}

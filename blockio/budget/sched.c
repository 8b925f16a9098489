/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "blockio/budget/sched.h"

#include "common/checked.h"

#define COMMAND_BYTES (16u << 10) /* what a request costs besides its data */
#define SMALL_BYTES (64u << 10)
#define SPARE_SMALL 4u
#define WEIGHT_PER_SHARE 64ull
#define NORMAL_WEIGHT (IO_FLOW_NORMAL_SHARES * WEIGHT_PER_SHARE)
#define BULK_DIVISOR 8u
#define PROBE_INTERVAL_NS (500 * BIO_MS)
#define PROBE_DIVISOR 4u
#define PATIENCE_NS (250 * BIO_MS)
#define PATH_POLL_NS (2 * BIO_MS)

void bio_sched_init(struct bio_sched *s)
{
	*s = (struct bio_sched){ 0 };
	TAILQ_INIT(&s->lanes);
	TAILQ_INIT(&s->sent);
}

static uint64_t cost(const struct bio_ticket *t)
{
	return t->bytes + COMMAND_BYTES;
}

static bool is_small(const struct bio_ticket *t)
{
	return t->bytes <= SMALL_BYTES;
}

/* ---- lanes ---- */

/* Bulk work has two lanes, so that reading a .vmx does not wait for a copy. */
static bool is_same_lane(const struct bio_ticket *a, const struct bio_ticket *b)
{
	if (a->flow || b->flow)
		return a->flow == b->flow && a->queue == b->queue;
	return is_small(a) == is_small(b);
}

static unsigned shares_of(const struct bio_ticket *t)
{
	return t->flow ? t->flow->shares : IO_FLOW_BULK;
}

/* Of one more lane of bulk work.  Together they keep their part, however many guests are busy. */
static uint64_t bulk_weight(const struct bio_sched *s)
{
	uint64_t guests = 0, lanes = 1;
	const struct bio_ticket *first;

	for (first = TAILQ_FIRST(&s->lanes); first; first = TAILQ_NEXT(first, link)) {
		if (shares_of(first) != IO_FLOW_BULK)
			guests += first->weight;
		else if (first->flow || !is_small(first))
			lanes++;
	}
	return div_up(guests ?: NORMAL_WEIGHT, BULK_DIVISOR * lanes);
}

/* Of a lane that begins with @t. */
static uint64_t lane_weight(const struct bio_sched *s, const struct bio_ticket *t)
{
	const unsigned shares = shares_of(t);
	const struct bio_ticket *first;
	uint64_t lanes = 1;

	if (shares == IO_FLOW_BULK)
		return bulk_weight(s);
	for (first = TAILQ_FIRST(&s->lanes); first; first = TAILQ_NEXT(first, link))
		lanes += first->flow == t->flow;
	return div_up(shares * WEIGHT_PER_SHARE, lanes);
}

static bool is_before(uint64_t a, uint64_t b)
{
	return (int64_t)(a - b) < 0;
}

static uint64_t duration(const struct bio_ticket *t, uint64_t weight)
{
	return cost(t) * NORMAL_WEIGHT / weight;
}

static void plan(const struct bio_sched *s, struct bio_ticket *t, uint64_t start)
{
	t->weight = lane_weight(s, t);
	t->start = start;
	t->finish = start + duration(t, t->weight);
}

/* The virtual time after @t, the first of all, has been granted.  The limits keep it from drifting off the lanes. */
static uint64_t time_after(const struct bio_sched *s, const struct bio_ticket *t)
{
	uint64_t weight = t->weight, earliest = t->finish, time;

	for (const struct bio_ticket *other = TAILQ_NEXT(t, link); other; other = TAILQ_NEXT(other, link)) {
		weight += other->weight;
		if (is_before(other->start, earliest))
			earliest = other->start;
	}
	time = s->virtual_time + duration(t, weight);
	if (is_before(time, earliest))
		return earliest;
	return is_before(t->finish, time) ? t->finish : time;
}

static void add_lane(struct bio_sched *s, struct bio_ticket *first, struct bio_ticket *last, uint64_t start)
{
	struct bio_ticket *earlier = TAILQ_LAST(&s->lanes, bio_tickets);

	first->last = last;
	plan(s, first, start);
	while (earlier && is_before(first->finish, earlier->finish))
		earlier = TAILQ_PREV(earlier, bio_tickets, link);
	if (earlier)
		TAILQ_INSERT_AFTER(&s->lanes, earlier, first, link);
	else
		TAILQ_INSERT_HEAD(&s->lanes, first, link);
}

static void enqueue(struct bio_sched *s, struct bio_ticket *t)
{
	struct bio_ticket *first = TAILQ_FIRST(&s->lanes);

	while (first && !is_same_lane(first, t))
		first = TAILQ_NEXT(first, link);
	t->next = NULL;
	if (first) {
		first->last->next = t;
		first->last = t;
	} else {
		add_lane(s, t, t, s->virtual_time);
	}
}

/* Ends the wait of the tickets of @queue, or of all if that is NULL. */
static void refuse(struct bio_sched *s, const void *queue, int result)
{
	struct bio_ticket *first = TAILQ_FIRST(&s->lanes);

	TAILQ_INIT(&s->lanes);
	while (first) {
		struct bio_ticket *t = first;

		first = TAILQ_NEXT(first, link);
		while (t) {
			struct bio_ticket *next = t->next;

			if (!queue || t->queue == queue)
				t->answer(t, result);
			else
				enqueue(s, t);
			t = next;
		}
	}
}

/* ---- requests in flight ---- */

/* While nothing completes, one more request is sent at doubling intervals: those in flight may be stuck. */
static uint64_t patience_ends_ns(const struct bio_sched *s)
{
	const uint64_t progress_ns = max_u64(s->granted_ns, s->delivered_ns);
	const uint64_t waited_ns = progress_ns - TAILQ_FIRST(&s->sent)->granted_ns;

	return progress_ns + max_u64(waited_ns, PATIENCE_NS);
}

static bool is_nearly_empty(const struct bio_sched *s)
{
	return s->sent_bytes <= bio_window_bytes(&s->window) / PROBE_DIVISOR;
}

/* A window that stays full is drained now and then, to measure the base latency. */
static bool has_space_for_waiter(const struct bio_sched *s, uint64_t now)
{
	if (is_nearly_empty(s) || now >= patience_ends_ns(s))
		return true;
	return s->sent_bytes < bio_window_bytes(&s->window) && now < s->probed_ns + PROBE_INTERVAL_NS;
}

static void grant(struct bio_sched *s, struct bio_ticket *t, uint64_t now)
{
	t->probes = is_nearly_empty(s);
	if (t->probes)
		s->probed_ns = now;
	t->granted_ns = now;
	t->counted = true;
	TAILQ_INSERT_TAIL(&s->sent, t, link);
	s->sent_bytes += cost(t);
	s->sent_small += is_small(t);
	s->granted_ns = now;
}

static void stop_counting(struct bio_sched *s, struct bio_ticket *t)
{
	TAILQ_REMOVE(&s->sent, t, link);
	s->sent_bytes -= cost(t);
	s->sent_small -= is_small(t);
	t->counted = false;
}

static void note_delivery(struct bio_sched *s, const struct bio_ticket *t, uint64_t now)
{
	if (t->probes)
		bio_window_note_base_latency(&s->window, now - t->granted_ns);
	bio_window_note_delivery(&s->window, cost(t), now);
	bio_path_note_delivery(s->path, cost(t));
	s->delivered_ns = now;
	/* A request that a much later one has overtaken does not occupy the link. */
	while (!TAILQ_EMPTY(&s->sent) && TAILQ_FIRST(&s->sent)->granted_ns + PATIENCE_NS <= t->granted_ns)
		stop_counting(s, TAILQ_FIRST(&s->sent));
}

/* ---- events ---- */

void bio_sched_run(struct bio_sched *s, uint64_t now)
{
	uint64_t full_until_ns = 0;

	s->due_ns = 0;
	while (!s->due_ns && !TAILQ_EMPTY(&s->lanes)) {
		struct bio_ticket *t = TAILQ_FIRST(&s->lanes);
		const uint64_t next_time = time_after(s, t);
		/* A quiet guest does not wait for a large request to complete. */
		const bool is_exempt = is_small(t) && !t->next && s->sent_small < SPARE_SMALL;

		if (!is_exempt && !bio_path_allows(s->path, s->virtual_time, next_time, now)) {
			s->due_ns = now + PATH_POLL_NS;
		} else if (!is_exempt && !has_space_for_waiter(s, now)) {
			s->due_ns = patience_ends_ns(s);
			full_until_ns = s->delivered_ns + PATIENCE_NS;
		} else {
			TAILQ_REMOVE(&s->lanes, t, link);
			s->virtual_time = next_time;
			grant(s, t, now);
			if (t->next)
				add_lane(s, t->next, t->last, t->finish);
			t->answer(t, 0);
		}
	}
	bio_path_publish(s->path, s->virtual_time, full_until_ns);
}

bool bio_sched_ask(struct bio_sched *s, struct bio_ticket *t, uint64_t now)
{
	if (TAILQ_EMPTY(&s->sent))
		bio_window_note_idle(&s->window, now);
	if (TAILQ_EMPTY(&s->lanes) && s->sent_bytes < bio_window_bytes(&s->window)) {
		plan(s, t, s->virtual_time);
		if (bio_path_allows(s->path, s->virtual_time, t->finish, now)) {
			s->virtual_time = t->finish;
			grant(s, t, now);
			return true;
		}
	}
	if (t->answer) {
		enqueue(s, t);
		bio_sched_run(s, now);
	}
	return false;
}

void bio_sched_return(struct bio_sched *s, struct bio_ticket *t, int result, uint64_t now)
{
	const bool unanswered = result == -ENOLINK || result == -ETIMEDOUT;

	if (t->counted)
		stop_counting(s, t);
	if (!result)
		note_delivery(s, t, now);
	/* Otherwise the waiting requests would time out one after another. */
	if (unanswered && now >= max_u64(s->delivered_ns, t->granted_ns) + PATIENCE_NS)
		refuse(s, NULL, -ENOLINK);
	bio_sched_run(s, now);
}

void bio_sched_cancel(struct bio_sched *s, const void *queue, uint64_t now)
{
	refuse(s, queue, -ECANCELED);
	bio_sched_run(s, now);
}

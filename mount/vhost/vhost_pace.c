/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "mount/vhost/vhost_pace.h"

#include <stdlib.h>

#include "common/checked.h"

#define WINDOW_NS UINT64_C(10000000)
#define SETTLE_NS 2000000u /* a change of mode fills or drains the pipeline */
#define PAUSE_MAX_NS 1000000u
#define PAUSE_MIN_NS 100000u /* twice the slack of a timer */
#define BATCH 6u	     /* requests that a pause should gather */
#define MIN_DEPTH 3u
#define MAX_MEAN_BYTES UINT64_C(65536) /* larger requests cost more than their interrupts */
#define MAX_THIN 8u
#define MAX_SCORE 6
#define MIN_GAIN_PERCENT 5u

/* 0: the load is too shallow, too fast or too slow, or its requests are large. */
static uint64_t choose_pause(const struct vhost_pace *p, uint64_t gap_ns)
{
	if (p->peak_depth < MIN_DEPTH || BATCH * gap_ns < PAUSE_MIN_NS || 2 * gap_ns > PAUSE_MAX_NS ||
	    p->bytes > p->requests * MAX_MEAN_BYTES)
		return 0;
	return min_u64(BATCH * gap_ns, PAUSE_MAX_NS);
}

/* One trial proves little.  Trials become rarer as long as they agree. */
static void end_trial(struct vhost_pace *p, bool pauses_won)
{
	const bool agrees = pauses_won == (p->score > 0);

	if (!agrees || abs(p->score) < MAX_SCORE)
		p->score += pauses_won ? 1 : -1;
	p->wait = agrees ? 1u << abs(p->score) : 0;
	p->trial = false;
}

static void begin_window(struct vhost_pace *p, uint64_t now_ns, uint64_t pause_ns)
{
	p->window_ns = now_ns + (!pause_ns != !p->pause_ns ? SETTLE_NS : 0);
	p->pause_ns = pause_ns;
	p->requests = p->peak_depth = p->thin = 0;
	p->bytes = 0;
}

static void end_window(struct vhost_pace *p, uint64_t now_ns)
{
	const uint64_t gap_ns = (now_ns - p->window_ns) / max_u64(p->requests, 1), pause_ns = choose_pause(p, gap_ns);
	const uint64_t with = p->pause_ns ? gap_ns : p->gap_ns, without = p->pause_ns ? p->gap_ns : gap_ns;

	if (p->trial)
		end_trial(p, with + with * MIN_GAIN_PERCENT / 100 < without);
	else if (p->wait)
		p->wait--;
	else
		p->trial = pause_ns != 0;
	p->gap_ns = gap_ns;
	begin_window(p, now_ns, (p->trial ? !p->pause_ns : p->score > 0) ? pause_ns : 0);
}

/* Has a trial of pauses lost a third of the rate? */
static bool is_hopeless(const struct vhost_pace *p, uint64_t now_ns)
{
	return p->trial && p->pause_ns && now_ns > p->window_ns + (p->requests + 2 * BATCH) * p->gap_ns * 3 / 2;
}

uint64_t vhost_pace_round(struct vhost_pace *p, uint64_t now_ns, unsigned taken, unsigned depth, uint64_t bytes)
{
	/* A window with an idle period measures nothing. */
	if (now_ns > p->window_ns + 10 * WINDOW_NS)
		*p = (struct vhost_pace){ .window_ns = now_ns, .score = p->score, .wait = p->wait };
	p->requests += now_ns >= p->window_ns ? taken : 0;
	p->bytes += bytes;
	p->peak_depth = (unsigned)max_u64(p->peak_depth, depth);
	p->thin = p->pause_ns && depth < 2 ? p->thin + 1 : 0;
	if (p->thin == MAX_THIN) {
		end_trial(p, false);
		begin_window(p, now_ns, 0);
	} else if (now_ns >= p->window_ns + WINDOW_NS || is_hopeless(p, now_ns)) {
		end_window(p, now_ns);
	}
	return p->pause_ns;
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What goes wrong, decided before a run begins, so that a run can be repeated with less. */
#include "tests/sim/sim.h"

#include <string.h>

const char *fault_name(enum fault_kind k)
{
	static const char *const names[] = {
		[F_CRASH] = "crash", [F_PAUSE] = "pause", [F_PAUSE_SUBMIT] = "pause before a write",
		[F_PAUSE_KILL] = "pause before fencing", [F_PAUSE_REPLAY] = "pause in replay",
		[F_PATH] = "path loss", [F_STALL] = "array stall", [F_RESET] = "target reset",
		[F_POWER] = "power cut", [F_LATE] = "late beats", [F_SQUEEZE] = "squeeze",
		[F_HOLD] = "stuck write", [F_AHEAD] = "power cut in a write",
		[F_CUT_REPLAY] = "power cut in replay",
		[F_CACHE] = "cache loss", [F_KEYS] = "lost keys", [F_FAILOVER] = "failover",
		[F_ERRORS] = "transient errors", [F_CACHE_REPLAY] = "cache loss in replay",
		[F_REMAP] = "remap", [F_SNAPSHOT] = "snapshot", [F_ROLLBACK] = "rollback",
	};

	return k < F_KINDS ? names[k] : "?";
}

static uint64_t r_state;
static uint64_t r(uint64_t n)
{
	r_state ^= r_state << 13;
	r_state ^= r_state >> 7;
	r_state ^= r_state << 17;
	return (r_state * 0x2545F4914F6CDD1Dull >> 11) % n;
}

static uint64_t duration(enum fault_kind k, enum lkm_fence_mode mode)
{
	const uint64_t lease = mode == LKM_FENCE_TIME ? 32 : 12;

	switch (k) {
	case F_PAUSE:
	case F_PAUSE_SUBMIT:
	case F_PAUSE_REPLAY:
	case F_PAUSE_KILL:
		return r(3) ? lease * SEC + r(2 * lease * SEC) : r(lease * SEC);
	case F_PATH:
	case F_STALL:
		return r(3 * lease * SEC / 2);
	case F_FAILOVER:
		return 8 * SEC + r(2 * lease * SEC);
	case F_ERRORS:
		return r(lease * SEC);
	case F_LATE:
	case F_SQUEEZE:
		return NEVER / 4;
	default:
		return 0;
	}
}

static void add(struct config *c, enum fault_kind k, int host, uint64_t at)
{
	if (c->n_faults < MAX_FAULTS)
		c->faults[c->n_faults++] = (struct fault){ k, host, at, duration(k, c->mode) };
}

/* To any host, at any time of [@from, @from + @within).  One draw after the other: a seed is the same life whatever
 * the compiler. */
static void add_any(struct config *c, enum fault_kind k, uint64_t from, uint64_t within)
{
	const uint64_t at = from + r(within);

	add(c, k, (int)r((uint64_t)c->hosts), at);
}

/* A host dies in the middle of a transaction, whoever replays it stops there, whoever marks that one
 * stops before fencing it. */
static void chain(struct config *c)
{
	uint64_t at = 2 * SEC + r(10 * SEC);
	int victim = (int)r((uint64_t)c->hosts);

	for (int i = 0; i < c->hosts; i++) {
		add(c, F_PAUSE_REPLAY, i, at);
		c->faults[c->n_faults - 1].for_ns = 13 * SEC + r(20 * SEC);
	}
	for (int i = 0; i < c->hosts; i++) {
		add(c, F_PAUSE_KILL, i, at + 18 * SEC);
		c->faults[c->n_faults - 1].for_ns = 13 * SEC + r(20 * SEC);
	}
	add(c, F_PAUSE_SUBMIT, victim, at);
	c->faults[c->n_faults - 1].for_ns = 100 * SEC;
}

/* A host dies in the middle of a transaction, and everybody while it is replayed; no other flushes what
 * it wrote last. */
static void twice(struct config *c)
{
	uint64_t at = 2 * SEC + r(10 * SEC), lease = c->mode == LKM_FENCE_TIME ? 32 * SEC : 12 * SEC;

	c->hosts = 2;
	c->noise = true;
	add(c, F_HOLD, 0, at);
	c->faults[c->n_faults - 1].for_ns = 4 * lease;
	add(c, F_CUT_REPLAY, 1, at);
}

/* A host is reset while its write is stuck on its way, and is back before that lands. */
static void revived(struct config *c)
{
	const int host = (int)r((uint64_t)c->hosts);
	const uint64_t at = 2 * SEC + r(10 * SEC);

	add(c, F_HOLD, host, at);
	c->faults[c->n_faults - 1].for_ns = 20 * SEC + r(30 * SEC);
	add(c, F_CRASH, host, at + 2 * SEC + r(10 * SEC));
}

/* Half of these runs have no host faults, so that no host may stop (I16). */
static void array_faults(struct config *c)
{
	static const enum fault_kind kinds[] = { F_CACHE, F_CACHE, F_CACHE, F_KEYS, F_ERRORS, F_CACHE_REPLAY };
	const uint64_t span = c->until_ns - 2 * SEC;

	c->mode = LKM_FENCE_PR;
	c->hosts = 2 + (int)r(3);
	c->array = true;
	c->fragile = false;
	c->fua = r(2);
	c->write_back = r(2);
	c->lio = r(2);
	c->healthy = r(2);
	if (c->healthy) {
		c->noise = false;
	} else if (!r(3)) {
		twice(c);
		add(c, F_CACHE_REPLAY, 1, SEC);
	} else if (!r(2)) {
		chain(c);
	} else {
		revived(c);
	}
	for (uint64_t n = c->healthy ? 0 : r(5); n--;)
		add_any(c, (enum fault_kind)r(F_LATE), SEC, span);
	for (uint64_t n = r(r(2) ? 24 : 3); n--;)
		add_any(c, kinds[r(sizeof(kinds) / sizeof(kinds[0]))], SEC, span);
	if (r(2))
		add_any(c, F_FAILOVER, 10 * SEC, span);
	if (!r(4)) {
		add_any(c, F_SNAPSHOT, span - 20 * SEC, 20 * SEC);
		add(c, r(2) ? F_REMAP : F_ROLLBACK, 0, c->until_ns - MS);
	}
}

void faults_make(struct config *c, uint64_t seed)
{
	static const enum lkm_fence_mode modes[] = { LKM_FENCE_TIME, LKM_FENCE_PR, LKM_FENCE_PR,
						     LKM_FENCE_FILE };
	unsigned n;

	memset(c, 0, sizeof(*c));
	r_state = (seed + 1) * 0x9E3779B97F4A7C15ull | 1;
	for (int i = 0; i < 8; i++)
		r(2);
	c->seed = seed;
	c->mode = modes[r(4)];
	if (MUTATED(DRIFT))             /* the only mode that asks what the clocks say */
		c->mode = LKM_FENCE_TIME;
	c->fragile = JOURNAL_ONLY && c->mode == LKM_FENCE_PR && seed % 3 == 0;
	c->hosts = 2 + (int)r(4);
	if (!r(200))
		c->hosts = 2 + (int)r(MAX_HOSTS - 1);
	c->noise = r(4) > 0;
	c->until_ns = 60 * SEC + r(40 * SEC);
	if (mutation == MUT_NONE ? seed % 4 == 0 : mutation >= MUT_NO_GATE && mutation <= MUT_NO_RETRY) {
		array_faults(c);
		return;
	}
	if (!r(16) && !JOURNAL_ONLY) {  /* hosts that come and go, and want to be alone */
		c->alone = true;
		for (n = (unsigned)r(5); n--;)
			add_any(c, r(2) ? F_PAUSE : F_STALL, SEC, c->until_ns - 2 * SEC);
		return;
	}
	if (c->mode == LKM_FENCE_TIME && !r(2)) {
		add_any(c, F_SQUEEZE, SEC, 10 * SEC);
	} else if (c->mode != LKM_FENCE_TIME && c->hosts > 3 && !r(2)) {
		chain(c);
	} else if (JOURNAL_ONLY && (!r(4) || MUTATED(SOFT_LOCKS))) {
		c->noise = true;
		add_any(c, F_AHEAD, 2 * SEC, 10 * SEC);
	} else if (!r(6) || MUTATED(NO_REPLAY_FLUSH)) {
		twice(c);
	} else if (!r(8)) {
		revived(c);
	} else if (!r(8)) {
		add(c, F_LATE, 0, SEC + r(20 * SEC));
	}
	n = (unsigned)r(7);
	while (n--) {
		enum fault_kind k = (enum fault_kind)r(F_LATE);

		add_any(c, k, SEC, c->until_ns - 2 * SEC);
	}
}

void fault_power_cut(void)
{
	trace("power cut");
	S.dark = true;
	for (int i = 0; i < S.cfg.hosts; i++)
		host_crash(&S.host[i], "power cut");
	S.dark = false;
	disk_power_cut();
	history_check();        /* changes of locks that were not flushed are undone */
	history_start();
	for (unsigned i = 0; i < S.rg.slots; i++)
		S.changed_ns[i] = S.now;
}

void fault_strike(const struct fault *f)
{
	struct host *h = &S.host[f->host];

	trace("%s, host %d, %llu ms", fault_name(f->kind), f->host, (unsigned long long)(f->for_ns / MS));
	switch (f->kind) {
	case F_CRASH: host_crash(h, "power lost"); break;
	case F_PAUSE: h->paused_until = S.now + f->for_ns; break;
	case F_PAUSE_SUBMIT: h->pause_submit_ns = f->for_ns; break;
	case F_PAUSE_KILL: h->pause_kill_ns = f->for_ns; break;
	case F_PAUSE_REPLAY: h->pause_replay_ns = f->for_ns; break;
	case F_PATH: h->path_lost_until = S.now + f->for_ns; break;
	case F_STALL: S.stall_until = S.now + f->for_ns; break;
	case F_RESET: disk_reset(); break;
	case F_POWER: fault_power_cut(); break;
	case F_AHEAD: h->ahead = true; break;
	case F_CUT_REPLAY: h->cut_replay = true; break;
	case F_LATE: h->late_until = S.now + f->for_ns; break;
	case F_HOLD: h->hold_ns = f->for_ns; break;
	case F_SQUEEZE: h->squeeze_until = S.now + f->for_ns; break;
	case F_CACHE: array_lose_cache(); break;
	case F_KEYS: array_lose_keys(); break;
	case F_FAILOVER: array_fail_over(f->for_ns); break;
	case F_ERRORS: S.errors_until = S.now + f->for_ns; break;
	case F_CACHE_REPLAY: h->cache_replay = true; break;
	case F_REMAP: array_remap(); break;
	case F_SNAPSHOT: array_snapshot(); break;
	case F_ROLLBACK: array_roll_back(); break;
	case F_KINDS: break;
	}
}

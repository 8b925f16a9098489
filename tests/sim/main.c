/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Tier: check */
/*
 * vmfs-sim, vmfs-sim-4k, vmfs-sim-journal: many short lives of a cluster, each from a seed; and every seeded
 * defect must be found.
 *
 * usage: vmfs-sim [-v] [--mutations | --mutation NAME] [--keep MASK] [--quiet] [--hosts N] [--until NS]
 *   LUNETTE_SEED (where to begin, 1), LUNETTE_SEEDS (how many: SEEDS, for a mutation MUTATION_SEEDS)
 *   --keep, --quiet, --hosts, --until: what a shrunk failure prints; --mutations: each must be found
 */
#include "tests/sim/sim.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/lib/env.h"

#define MUTATION_SEEDS 6000
#if defined(SIM_JOURNAL)
#define SEEDS 300
#define PROGRAM "vmfs-sim-journal"
#elif defined(SIM_4K)
#define SEEDS 150
#define PROGRAM "vmfs-sim-4k"
#else
#define SEEDS 1500
#define PROGRAM "vmfs-sim"
#endif
#define CALM (S.cfg.mode == LKM_FENCE_TIME ? 320 * SEC : 220 * SEC)

struct sim S;
enum mutation mutation;

static const char *const mutation_names[] = {
	[MUT_NONE] = "none",
	[MUT_NO_REPLAY] = "no-replay",
	[MUT_FREE_FIRST] = "free-first",
	[MUT_NO_SELF_FENCE] = "no-self-fence",
	[MUT_NO_WATCHDOG] = "no-watchdog",
	[MUT_SHORT_LEASE] = "short-lease",
	[MUT_AGE_COMPLETION] = "age-completion",
	[MUT_NO_PREEMPT] = "no-preempt",
	[MUT_NO_TAKEOVER_PREEMPT] = "no-takeover-preempt",
	[MUT_NO_DRAIN] = "no-drain",
	[MUT_PLAIN_BEAT] = "plain-beat",
	[MUT_NO_TOKEN] = "no-token",
	[MUT_NO_GEN] = "no-gen",
	[MUT_NO_GIVE_UP] = "no-give-up",
	[MUT_LOST_REPLY] = "lost-reply",
	[MUT_NO_REVOKE] = "no-revoke",
	[MUT_EARLY_REUSE] = "early-reuse",
	[MUT_NO_REPLAY_FLUSH] = "no-replay-flush",
	[MUT_NO_CRC] = "no-crc",
	[MUT_TAKEOVER_MARK_FIRST] = "takeover-mark-first",
	[MUT_HOPEFUL] = "hopeful",
	[MUT_SHARED_AS_FREE] = "shared-as-free",
	[MUT_MODES_MIXED] = "modes-mixed",
	[MUT_OFFER_TO_ALL] = "offer-to-all",
	[MUT_JOIN_UNMARKED] = "join-unmarked",
	[MUT_MARK_DROPPED] = "mark-dropped",
	[MUT_MARK_UPGRADED] = "mark-upgraded",
	[MUT_NO_CONTEST] = "no-contest",
	[MUT_DRIFT] = "drift",
	[MUT_NO_GATE] = "no-gate",
	[MUT_NO_REWRITE] = "no-rewrite",
	[MUT_SOFT_ATS] = "soft-ats",
	[MUT_RETAIN_SHARED] = "retain-shared",
	[MUT_NO_IDENTITY] = "no-identity",
	[MUT_NO_DURABLE_STAMP] = "no-durable-stamp",
	[MUT_NO_REGISTER] = "no-register",
	[MUT_NO_RESET] = "no-reset",
	[MUT_NO_GRACE] = "no-grace",
	[MUT_NO_RETRY] = "no-retry",
	[MUT_SOFT_LOCKS] = "soft-locks",
	[MUT_SOFT_JOURNAL] = "soft-journal",
	[MUT_EARLY_RELEASE] = "early-release",
	[MUT_UNMAP_UNLOCKED] = "unmap-unlocked",
	[MUT_UNMAP_EARLY] = "unmap-early",
	[MUT_NO_MUTEX] = "no-mutex",
	[MUT_NO_ELECTION] = "no-election",
};

uint64_t rnd(uint64_t n)
{
	S.rng ^= S.rng << 13;
	S.rng ^= S.rng >> 7;
	S.rng ^= S.rng << 17;
	return n ? (S.rng * 0x2545F4914F6CDD1Dull >> 11) % n : 0;
}

bool chance(unsigned per_mille) { return rnd(1000) < per_mille; }

void fail(const char *fmt, ...)
{
	va_list ap;

	if (S.failure[0])
		return;
	va_start(ap, fmt);
	vsnprintf(S.failure, sizeof(S.failure), fmt, ap);
	va_end(ap);
	trace("FAILURE: %s", S.failure);
}

void trace(const char *fmt, ...)
{
	va_list ap;

	if (!S.trace)
		return;
	printf("%9.3f ", (double)S.now / 1e9);
	va_start(ap, fmt);
	vprintf(fmt, ap);
	va_end(ap);
	putchar('\n');
}

/* ---- events ---- */

static bool before(const struct event *a, const struct event *b)
{
	return a->at != b->at ? a->at < b->at : a->seq < b->seq;
}

void event_add(uint64_t at, int type, int host, int arg, uint64_t gate)
{
	int i = S.n_heap++;

	if (i == S.room) {
		S.room = S.room ? 2 * S.room : 1024;
		S.heap = realloc(S.heap, (size_t)S.room * sizeof(*S.heap));
		if (!S.heap)
			abort();
	}
	S.heap[i] = (struct event){ .at = at, .seq = ++S.event_seq, .type = type, .host = host,
				    .life = host >= 0 ? S.host[host].life : 0, .arg = arg,
				    .gate = gate };
	for (; i && before(&S.heap[i], &S.heap[(i - 1) / 2]); i = (i - 1) / 2) {
		struct event t = S.heap[i];

		S.heap[i] = S.heap[(i - 1) / 2];
		S.heap[(i - 1) / 2] = t;
	}
}

static struct event event_next(void)
{
	struct event first = S.heap[0];
	int i = 0, k;

	S.heap[0] = S.heap[--S.n_heap];
	while ((k = 2 * i + 1) < S.n_heap) {
		struct event t = S.heap[i];

		if (k + 1 < S.n_heap && before(&S.heap[k + 1], &S.heap[k]))
			k++;
		if (!before(&S.heap[k], &S.heap[i]))
			break;
		S.heap[i] = S.heap[k];
		S.heap[k] = t;
		i = k;
	}
	return first;
}

/* A squeezed host's worker learns of the end of a command just before its lease ends. */
static uint64_t squeezed_until(const struct cmd *c)
{
	const struct host *h = &S.host[c->host];
	uint64_t at;

	if (!h->squeezed || S.now >= h->squeeze_until || c->task != T_WORK || !h->up ||
	    h->life != c->life || h->task[T_WORK].cmd < 0 || &S.cmd[h->task[T_WORK].cmd] != c ||
	    (h->work.state != W_READING && h->work.state != W_FLUSHING))
		return 0;
	if (h->beat.state == BEAT_SENT && h->beat.n_open == 1)
		return S.now + 5 * MS;
	at = real_at(h, beat_deadline_ns(&h->beat) - 30 * MS);
	return at > S.now + MS ? at : 0;
}

static void calm_down(void)
{
	for (int i = 0; i < S.cfg.hosts; i++) {
		struct host *h = &S.host[i];

		h->pause_submit_ns = h->pause_kill_ns = h->pause_replay_ns = h->squeeze_until =
			h->hold_ns = 0;
		h->ahead = h->cut_replay = false;
	}
	S.cfg.noise = false;
}

static void cmd_event(const struct event *e)
{
	struct cmd *c = &S.cmd[e->arg];
	uint64_t later;

	if (!c->used || c->id != e->gate)
		return;
	if (e->type != E_DONE) {
		cmd_land(e->arg, e->type == E_LAND_AGAIN);
		return;
	}
	later = c->life == S.host[c->host].life && S.now < S.host[c->host].paused_until ?
		S.host[c->host].paused_until : squeezed_until(c);
	if (later)
		event_add(later, E_DONE, -1, e->arg, c->id);
	else
		cmd_finish(e->arg);
}

static void run_event(const struct event *e)
{
	struct host *h = e->host >= 0 ? &S.host[e->host] : NULL;

	if (e->type == E_FAULT) {
		if (e->arg == CUT_NOW)
			fault_power_cut();
		else if (e->arg < 0)
			calm_down();
		else
			fault_strike(&S.cfg.faults[e->arg]);
	} else if (!h) {
		cmd_event(e);
	} else if (e->life != h->life) {
		return;
	} else if (e->type == E_RESTART) {
		if (!S.replaced)
			host_start(h);
	} else if (!h->up) {
		return;
	} else if (e->type != E_WATCHDOG && S.now < h->paused_until) {
		event_add(h->paused_until, e->type, e->host, e->arg, e->gate);
	} else {
		host_event(h, e);
	}
}

static bool all_got_all(void)
{
	if (S.cfg.alone)
		return S.stays;
	for (int i = 0; i < S.cfg.hosts; i++)
		for (int set = 0; set < N_SETS; set++)
			if (S.host[i].late_until <= S.now &&
			    (!S.host[i].joined || !S.host[i].work.got[set]))
				return false;
	return oracle_clean();
}

/* ---- a run ---- */

/* Clocks are wrong by up to 1/1000, or ten times as much; often by all of that. */
static double clock_rate(void)
{
	const double most = mutation == MUT_DRIFT ? 1e-2 : 1e-3;
	const uint64_t kind = rnd(4);

	return 1.0 + most * (kind == 0 ? -1.0 : kind == 1 ? 1.0 : ((double)rnd(2001) - 1000.0) * 1e-3);
}

static void set_up(const struct config *cfg, bool trace_it)
{
	const bool timed = cfg->mode == LKM_FENCE_TIME;

	S.cfg = *cfg;
	S.trace = trace_it;
	S.now = S.event_seq = S.cmd_seq = S.steps = S.stall_until = 0;
	S.acks = S.breaks = S.recoveries = S.stays = S.ways_given = 0;
	S.rng = (cfg->seed + 77) * 0xD1342543DE82EF95ull | 1;
	S.n_heap = 0;
	S.failure[0] = 0;
	memset(S.host, 0, (size_t)cfg->hosts * sizeof(S.host[0]));
	for (int i = 0; i < MAX_CMDS; i++)
		S.cmd[i].used = false;
	memset(S.keys, 0, sizeof(S.keys));
	memset(S.presence, 0, sizeof(S.presence));
	memset(S.changed_ns, 0, sizeof(S.changed_ns));
	memset(S.replayed_gen, 0, sizeof(S.replayed_gen));
	memset(S.replayer, 0, sizeof(S.replayer));
	memset(S.done_gen, 0, sizeof(S.done_gen));
	memset(S.landed, 0, sizeof(S.landed));
	history_start();
	S.beat_ms = timed && cfg->seed % 2 ? 250 : 2000;        /* observers look that often, too */
	S.submit_ms = timed ? 10000 : 8000;
	S.watchdog_ms = timed ? 5000 : 0;
	S.io_ms = timed ? 10000 : 0;
	/* TIME: no more than its rule asks for */
	S.lease_ms = timed ? ((S.submit_ms + 2 * S.watchdog_ms + S.io_ms) * 1001 + 998) / 999 : 12000;
	S.rg = (struct lkm_region){ .off = REGION_OFF, .stride = SECTOR,
				    .slots = 4 * (uint32_t)cfg->hosts + 4,
				    .fs_major = 14,
				    .sector_bytes = SECTOR };
	disk_init();
	array_init();
	for (int i = 0; i < cfg->hosts; i++) {
		S.host[i].id = i;
		S.host[i].rate = clock_rate();
		event_add(rnd(3 * SEC), E_RESTART, i, 0, 0);
	}
	for (int i = 0; i < cfg->n_faults; i++)
		if (cfg->faults[i].at_ns < cfg->until_ns)
			event_add(cfg->faults[i].at_ns, E_FAULT, -1, i, 0);
	event_add(cfg->until_ns, E_FAULT, -1, -1, 0);
}

static bool run(const struct config *cfg, bool trace_it)
{
	set_up(cfg, trace_it);
	while (S.n_heap && !S.failure[0]) {
		struct event e = event_next();

		S.now = e.at;
		if (S.now > cfg->until_ns + CALM || (S.now > cfg->until_ns && all_got_all()))
			break;
		run_event(&e);
		S.steps++;
	}
	if (!S.failure[0] && !S.replaced)
		oracle_end();
	for (int i = 0; i < cfg->hosts; i++)
		work_end(&S.host[i]);
	for (int i = 0; S.trace && i < N_SETS; i++) {
		struct lock_rec l;

		if (!lock_decode(S.disk + lock_off(i), LOCK_BYTES, 0, lock_off(i), &l, NULL))
			trace("lock %d: %s, %u holders, slot %llu, generation %llu", i,
			      lock_mode_to_str(l.mode), l.num_holders,
			      (unsigned long long)(((l.mode == LOCK_EXCLUSIVE ? l.hb_addr :
						     l.holders[0].hb_addr) - REGION_OFF) / SECTOR),
			      (unsigned long long)(l.mode == LOCK_EXCLUSIVE ? l.hb_gen :
						   l.holders[0].hb_gen));
	}
	for (int i = 0; S.trace && i < cfg->hosts; i++)
		trace("host %d: %s, lease %s, worker in state %d, recoverer in %d", i,
		      S.host[i].joined ? "joined" : "not joined",
		      S.host[i].joined && lease_ok(&S.host[i]) ? "holds" : "does not hold",
		      S.host[i].work.state, S.host[i].rec.state);
	return !S.failure[0];
}

/* ---- shrinking ---- */

static void drop_fault(struct config *c, int i)
{
	c->n_faults--;
	memmove(&c->faults[i], &c->faults[i + 1], (size_t)(c->n_faults - i) * sizeof(c->faults[0]));
}

static bool without_host(const struct config *c, struct config *t)
{
	*t = *c;
	if (t->hosts <= 2)
		return false;
	t->hosts--;
	for (int i = t->n_faults; i-- > 0;)
		if (t->faults[i].host >= t->hosts)
			drop_fault(t, i);
	return true;
}

/* Less and less of it, as long as it still fails. */
static void shrink(struct config *c)
{
	struct config t;
	bool smaller = true;

	while (smaller) {
		smaller = false;
		for (int i = c->n_faults; i-- > 0;) {
			t = *c;
			drop_fault(&t, i);
			if (!run(&t, false)) {
				*c = t;
				smaller = true;
			}
		}
		t = *c;
		t.noise = false;
		if (c->noise && !run(&t, false)) {
			*c = t;
			smaller = true;
		}
		if (without_host(c, &t) && !run(&t, false)) {
			*c = t;
			smaller = true;
		}
		t = *c;
		t.until_ns /= 2;
		if (t.until_ns > 10 * SEC && !run(&t, false)) {
			*c = t;
			smaller = true;
		}
	}
}

static uint64_t mask_of(const struct config *full, const struct config *c)
{
	uint64_t mask = 0;

	for (int i = 0; i < full->n_faults; i++)
		for (int k = 0; k < c->n_faults; k++)
			if (!memcmp(&full->faults[i], &c->faults[k], sizeof(c->faults[k])))
				mask |= 1ull << i;
	return mask;
}

static void report(const struct config *failed)
{
	struct config c = *failed, full;

	faults_make(&full, c.seed);
	printf("seed %llu: %s\n", (unsigned long long)c.seed, S.failure);
	shrink(&c);
	run(&c, false);
	printf("shrunk: mode %s, %d hosts%s, %d faults, calm from %llu s: %s\n",
	       lkm_fence_mode_to_str(c.mode), c.hosts, c.noise ? ", noise" : "", c.n_faults,
	       (unsigned long long)(c.until_ns / SEC), S.failure);
	for (int i = 0; i < c.n_faults; i++)
		printf("  %7.3f s: %s, host %d, %.3f s\n", (double)c.faults[i].at_ns / 1e9,
		       fault_name(c.faults[i].kind), c.faults[i].host,
		       c.faults[i].for_ns > NEVER / 8 ? 0.0 : (double)c.faults[i].for_ns / 1e9);
	printf("again: LUNETTE_SEED=%llu LUNETTE_SEEDS=1 " PROGRAM " -v%s%s --keep %#llx --hosts %d "
	       "--until %llu%s\n", (unsigned long long)c.seed,
	       mutation ? " --mutation " : "", mutation ? mutation_names[mutation] : "",
	       (unsigned long long)mask_of(&full, &c), c.hosts, (unsigned long long)c.until_ns,
	       c.noise ? "" : " --quiet");
}

/* ---- the program ---- */

/* Is this defect one of what runs here? */
static bool is_here(enum mutation m)
{
#ifdef SIM_JOURNAL
	return m == MUT_NO_REPLAY || m == MUT_FREE_FIRST || m == MUT_NO_TOKEN || m == MUT_NO_REVOKE ||
	       m == MUT_EARLY_REUSE || m == MUT_NO_REPLAY_FLUSH || m == MUT_NO_CRC || m >= MUT_SOFT_LOCKS;
#else
	return m < MUT_SOFT_LOCKS;
#endif
}

static int mutations(uint64_t seed, uint64_t seeds)
{
	int missed = 0;

	for (int m = 1; m < MUT_COUNT; m++) {
		uint64_t i;

		mutation = (enum mutation)m;
		if (!is_here(mutation))
			continue;
		for (i = 0; i < seeds; i++) {
			struct config c;

			faults_make(&c, seed + i);
			if (!run(&c, false))
				break;
		}
		if (i == seeds) {
			printf("%-20s NOT FOUND in %llu seeds\n", mutation_names[m],
			       (unsigned long long)seeds);
			missed++;
		} else {
			printf("%-20s seed %llu: %s\n", mutation_names[m],
			       (unsigned long long)(seed + i), S.failure);
		}
		fflush(stdout);
	}
	return missed ? EXIT_FAILURE : EXIT_SUCCESS;
}

struct options { bool verbose, mutations, quiet; uint64_t keep, until; int hosts; };

static bool parse(int argc, char **argv, struct options *o)
{
	*o = (struct options){ .keep = UINT64_MAX };
	for (int i = 1; i < argc; i++) {
		const char *v = i + 1 < argc ? argv[i + 1] : NULL;

		if (!strcmp(argv[i], "-v"))
			o->verbose = true;
		else if (!strcmp(argv[i], "--mutations"))
			o->mutations = true;
		else if (!strcmp(argv[i], "--quiet"))
			o->quiet = true;
		else if (!v)
			return false;
		else if (!strcmp(argv[i], "--keep"))
			o->keep = strtoull(argv[++i], NULL, 0);
		else if (!strcmp(argv[i], "--hosts"))
			o->hosts = atoi(argv[++i]);
		else if (!strcmp(argv[i], "--until"))
			o->until = strtoull(argv[++i], NULL, 0);
		else if (!strcmp(argv[i], "--mutation")) {
			for (int m = 1; m < MUT_COUNT; m++)
				if (!strcmp(v, mutation_names[m]))
					mutation = (enum mutation)m;
			i++;
		} else
			return false;
	}
	return true;
}

static void make(struct config *c, uint64_t seed, const struct options *o)
{
	struct config t;

	faults_make(c, seed);
	for (int i = c->n_faults; i-- > 0;)
		if (!(o->keep & 1ull << i))
			drop_fault(c, i);
	while (o->hosts >= 2 && c->hosts > o->hosts && without_host(c, &t))
		*c = t;
	if (o->hosts > c->hosts && o->hosts <= MAX_HOSTS)
		c->hosts = o->hosts;
	if (o->quiet)
		c->noise = false;
	if (o->until)
		c->until_ns = o->until;
}

int main(int argc, char **argv)
{
	uint64_t seed = env_number("LUNETTE_SEED", 1), seeds = env_number("LUNETTE_SEEDS", SEEDS);
	uint64_t steps = 0, acks = 0, breaks = 0, recoveries = 0, stays = 0, ways_given = 0;
	struct options o;

	if (!parse(argc, argv, &o)) {
		fprintf(stderr, "usage: " PROGRAM " [-v] [--mutations | --mutation NAME] [--keep MASK] "
			"[--quiet] [--hosts N] [--until NS]\n");
		return 2;
	}
	if (o.mutations)
		return mutations(seed, env_number("LUNETTE_SEEDS", MUTATION_SEEDS));
	for (uint64_t i = 0; i < seeds; i++) {
		struct config c;

		make(&c, seed + i, &o);
		if (!run(&c, o.verbose)) {
			report(&c);
			return EXIT_FAILURE;
		}
		steps += S.steps;
		acks += S.acks;
		breaks += S.breaks;
		recoveries += S.recoveries;
		stays += S.stays;
		ways_given += S.ways_given;
	}
	printf("%llu seeds from %llu: %llu events, %llu transactions, %llu recoveries, %llu locks broken, "
	       "alone %llu times, %llu gave way\n",
	       (unsigned long long)seeds, (unsigned long long)seed, (unsigned long long)steps,
	       (unsigned long long)acks, (unsigned long long)recoveries, (unsigned long long)breaks,
	       (unsigned long long)stays, (unsigned long long)ways_given);
	return EXIT_SUCCESS;
}

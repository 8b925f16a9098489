/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Tier: ci */
/*
 * vmfs-crash: the power goes off at every write of every kind of operation.
 *
 * A trial opens a prepared volume over a device that forgets, reorders and tears what was not
 * flushed, does a list of steps, and loses power at write number n.  Then the volume is opened again
 * (in some trials the power goes off during that, too) and must be what it was after some of the
 * steps, at least all up to the last one that was made durable.  Contents that changed since then
 * may be old or new, sector by sector, but nothing else.  A check finds nothing.
 */
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <time.h>
#include <getopt.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/checked.h"
#include "tests/crash/trial.h"
#include "tests/lib/env.h"
#include "tests/lib/log_out.h"
#include "tests/lib/rnd.h"

#define NEVER UINT64_MAX

/* Everything up to the cut, or the end. */
static int until_cut(struct trial *t, struct bio_dev *dev)
{
	struct script_state st = { 0 };
	struct err err = { 0 };
	int rc;

	if (t->sc->from_open)
		bio_crash_cut_after(dev, t->cut);
	rc = trial_open(dev, &st.fs, &err);
	if (rc)
		return bio_crash_is_off(dev) ? 0 : trial_fail(t, "open", &err);
	if (!t->sc->from_open)
		bio_crash_cut_after(dev, t->cut);
	for (unsigned i = 0; i < t->nsteps; i++) {
		const struct step *s = &t->sc->steps[i];

		t->started = i + 1;
		rc = step_do(&st, s, i, &err);
		if (rc && !bio_crash_is_off(dev)) {
			vmfs_abandon(st.fs);
			return trial_fail(t, step_name(s->kind), &err);
		}
		if (rc)
			break;
		if (s->kind == ST_SYNC || s->kind == ST_FSYNC)
			t->durable = i + 1;
	}
	if (bio_crash_is_off(dev)) {
		vmfs_abandon(st.fs);
		return 0;
	}
	script_drop_held(&st, true);
	rc = vmfs_close(st.fs, &err);
	if (rc)
		return bio_crash_is_off(dev) ? 0 : trial_fail(t, "close", &err);
	t->durable = t->nsteps;
	t->over = !bio_crash_is_off(dev);
	return 0;
}

/* ---- two hosts that do the steps in turn, both without power ---- */

struct two {
	struct bio_dev *dev;
	struct script_state st[2];
	atomic_bool stop;
};

/* A host whose disk is gone waits for it; here it won't come back. */
static void *give_up(void *arg)
{
	const struct timespec ts = { .tv_nsec = 1000000 };
	struct two *two = arg;

	while (!atomic_load(&two->stop) && !bio_crash_is_off(two->dev))
		nanosleep(&ts, NULL);
	for (int i = 0; i < 2 && bio_crash_is_off(two->dev); i++)
		vmfs_give_up(two->st[i].fs);
	return NULL;
}

static int sync_both(struct two *two, struct err *err)
{
	int rc = vmfs_sync(two->st[0].fs, err);

	return rc ? rc : vmfs_sync(two->st[1].fs, err);
}

static int two_steps(struct trial *t, struct two *two, struct err *err)
{
	int rc = 0;

	bio_crash_cut_after(two->dev, t->cut);
	for (unsigned i = 0; !rc && i < t->nsteps; i++) {
		const struct step *s = &t->sc->steps[i];
		const bool sync = s->kind == ST_SYNC || s->kind == ST_FSYNC;

		t->started = i + 1;
		rc = step_do(&two->st[i & 1], s, i, err);
		if (!rc && sync)
			rc = sync_both(two, err);
		if (!rc && sync)
			t->durable = i + 1;
	}
	if (!rc)
		rc = sync_both(two, err);
	if (!rc)
		bio_crash_cut_after(two->dev, NEVER);
	return rc;
}

static int two_until_cut(struct trial *t, struct bio_dev *dev)
{
	struct two two = { .dev = dev };
	struct err err = { 0 };
	pthread_t watch;
	int rc = 0;

	for (int i = 0; i < 2; i++)
		if (trial_open_shared(dev, &two.st[i].fs, &err))
			return trial_fail(t, "open", &err);
	if (pthread_create(&watch, NULL, give_up, &two))
		return trial_fail(t, "thread", &err);
	rc = two_steps(t, &two, &err);
	atomic_store(&two.stop, true);
	pthread_join(watch, NULL);
	t->over = !bio_crash_is_off(dev);
	if (rc && t->over)
		rc = trial_fail(t, "steps", &err);
	else if (!rc)
		t->durable = t->nsteps;
	for (int i = 0; i < 2; i++) {
		if (!t->over || rc < 0)
			vmfs_abandon(two.st[i].fs);
		else if (vmfs_close(two.st[i].fs, &err))
			rc = trial_fail(t, "close", &err);
	}
	return t->over ? rc : 0;
}

/* Open again; every other trial loses power on the way, once. */
static int reopen(struct trial *t, struct bio_dev *dev, struct vmfs_fs **fs)
{
	uint64_t r = t->seed * 77 + t->cut;
	struct err err = { 0 };
	int rc;

	if (bio_crash_cut(dev, t->seed, t->seed % 8 == 7, &err))
		return trial_fail(t, "cut", &err);
	if (t->seed % 2) {
		bio_crash_cut_after(dev, rnd(&r) % 24);
		rc = trial_open(dev, fs, &err);
		if (bio_crash_is_off(dev)) {
			if (!rc)
				vmfs_abandon(*fs);
			if (bio_crash_cut(dev, r, false, &err))
				return trial_fail(t, "second cut", &err);
		} else if (!rc) {
			bio_crash_cut_after(dev, NEVER);
			return 0;
		} else {
			return trial_fail(t, "first reopen", &err);
		}
	}
	return trial_open(dev, fs, &err) ? trial_fail(t, "reopen", &err) : 0;
}

static int after_cut(struct trial *t, struct bio_dev *dev)
{
	struct vmfs_fs *fs;
	int rc = reopen(t, dev, &fs);

	return rc ? rc : trial_verify(t, dev, fs);
}

static int run_trial(struct trial *t)
{
	struct bio_dev *mem, *dev;
	struct err err = { 0 };
	int rc;

	t->durable = t->started = 0;
	t->over = false;
	if (bio_mem_share(t->base, &mem, &err) || bio_crash_open(mem, &dev, &err))
		return trial_fail(t, "device", &err);
	rc = t->two_hosts ? two_until_cut(t, dev) : until_cut(t, dev);
	if (!rc)
		rc = after_cut(t, dev);
	bio_close(dev);
	return rc;
}

struct options {
	const char *only;
	uint64_t seeds, first_seed, cut, random, random_first;
	unsigned version;               /* 0: all */
	bool verbose, slow, two_hosts;
};

/* All cuts of one scenario; 0 or -1.  The versions share the seeds. */
static int run_scenario(const struct options *o, const struct scenario *sc, unsigned version,
			bool two_hosts, unsigned *ntrials)
{
	const uint64_t seeds = o->version ? o->seeds : div_up(o->seeds, TRIAL_VERSIONS);
	struct trial t = { .sc = sc, .version = version, .two_hosts = two_hosts };
	uint64_t n = o->cut == NEVER ? 0 : o->cut;
	int rc;

	rc = trial_prepare(&t);
	if (rc)
		printf("%s: FAILED: %s\n", sc->name, t.why);
	/* The standard tier takes a sample, which thins out in long scenarios. */
	for (; !rc && !t.over; n += o->slow ? 1 : 3 + n / 10) {
		for (uint64_t s = 0; !rc && s < seeds; s++) {
			t.cut = n;
			t.seed = o->first_seed + s + n * (o->seeds > 1);
			rc = run_trial(&t);
			++*ntrials;
			if (rc)
				printf("%s, cut %llu, seed %llu: FAILED: %s\n"
				       "repeat: vmfs-crash --version %u --only %s --cut %llu --seed %llu"
				       " --seeds 1%s\n",
				       sc->name, (unsigned long long)n, (unsigned long long)t.seed,
				       t.why, version, sc->name, (unsigned long long)n,
				       (unsigned long long)t.seed, two_hosts ? " --two-hosts" : "");
		}
		if (o->cut != NEVER)
			break;
	}
	if (o->verbose && !rc)
		printf("VMFS-%u %-24s %llu writes\n", version, sc->name, (unsigned long long)n);
	trial_finish(&t);
	return rc;
}

/* Random steps, one cut each. */
static int run_random(uint64_t seed, unsigned version, unsigned *ntrials)
{
	struct random_scenario *r = random_scenario_new(seed);
	struct trial t = { .sc = &r->sc, .version = version };
	uint64_t rng = seed * 31, total = 0;
	int rc;

	rc = trial_prepare(&t);
	/* once to the end, to know how many writes there are */
	for (unsigned i = 0; !rc && i < 4; i++) {
		t.cut = i ? rnd(&rng) % (total + 1) : NEVER - 1;
		t.seed = rnd(&rng);
		if (!i) {
			struct bio_dev *mem, *dev;
			struct err err;

			if (bio_mem_share(t.base, &mem, &err) || bio_crash_open(mem, &dev, &err)) {
				rc = trial_fail(&t, "device", &err);
				break;
			}
			rc = until_cut(&t, dev);
			total = bio_crash_writes(dev);
			bio_close(dev);
		} else {
			rc = run_trial(&t);
			++*ntrials;
		}
	}
	if (rc) {
		printf("random steps of seed %llu, cut %llu: FAILED: %s\n"
		       "repeat: vmfs-crash --version %u --only none --random 1 --random-seed %llu\n",
		       (unsigned long long)seed, (unsigned long long)t.cut, t.why, version,
		       (unsigned long long)seed);
		random_scenario_print(r);
	}
	trial_finish(&t);
	random_scenario_free(r);
	return rc;
}

/* What two hosts do as well. */
static const char *const shared_scenarios[] = {
	"rename-dirs", "replace-file", "classes-up", "truncate-regrow", "dir-block-reuse", NULL
};

static const struct scenario *scenario_named(const char *name)
{
	const struct scenario *sc = scenarios;

	while (strcmp(sc->name, name))
		sc++;
	return sc;
}

/* The part of process @job of JOBS: much of the time is waiting for leases to end. */
#define JOBS 12
static int run_part(const struct options *o, unsigned job)
{
	unsigned ntrials = 0, index = 0;
	int failed = 0;

	for (const struct scenario *sc = scenarios; sc->name; sc++) {
		if (o->only ? strcmp(o->only, sc->name) : !o->slow && sc->slow)
			continue;
		for (unsigned v = 0; v < TRIAL_VERSIONS; v++)
			if ((!o->version || o->version == trial_versions[v]) &&
			    (o->only || index++ % JOBS == job))
				failed += run_scenario(o, sc, trial_versions[v], o->two_hosts,
						       &ntrials) != 0;
	}
	for (const char *const *name = shared_scenarios; !o->only && *name; name++)
		for (unsigned v = 0; v < TRIAL_VERSIONS; v++)
			if (index++ % JOBS == job)
				failed += run_scenario(o, scenario_named(*name), trial_versions[v],
						       true, &ntrials) != 0;
	if (!o->only || !strcmp(o->only, "none"))
		for (uint64_t i = 0; i < o->random; i++)
			if (o->only || index++ % JOBS == job)
				failed += run_random(o->random_first + i, o->version ? o->version :
						     trial_versions[i % TRIAL_VERSIONS],
						     &ntrials) != 0;
	printf("%u power cuts, %d scenarios failed\n", ntrials, failed);
	fflush(stdout);
	return failed;
}

static int run_all(const struct options *o)
{
	int failed = 0, status;

	if (o->only)
		return run_part(o, 0) != 0;
	for (unsigned job = 0; job < JOBS; job++) {
		pid_t pid = fork();

		if (pid < 0) {
			perror("fork");
			return 1;
		}
		if (!pid)
			exit(run_part(o, job) != 0);
	}
	while (wait(&status) > 0)
		failed |= status;
	return failed != 0;
}

int main(int argc, char **argv)
{
	static const struct option opts[] = {
		{ "only", 1, NULL, 'o' }, { "cut", 1, NULL, 'c' }, { "seed", 1, NULL, 's' },
		{ "seeds", 1, NULL, 'n' }, { "random", 1, NULL, 'r' }, { "random-seed", 1, NULL,
									 'R' },
		{ "slow", 0, NULL, 'S' }, { "two-hosts", 0, NULL, '2' }, { "version", 1, NULL, 'V' }, { "verbose", 0, NULL, 'v' }, { NULL, 0, NULL, 0 },
	};
	struct options o = {
		.seeds = env_number("LUNETTE_CRASH_SEEDS", by_tier(1, 2)), .cut = NEVER,
		.random = env_number("LUNETTE_CRASH_RANDOM", by_tier(24, 60)), .slow = by_tier(false, true),
	};
	int c;

	setvbuf(stdout, NULL, _IOLBF, 0);
	while ((c = getopt_long(argc, argv, "", opts, NULL)) != -1) {
		switch (c) {
		case 'o': o.only = optarg; break;
		case 'c': o.cut = strtoull(optarg, NULL, 0); break;
		case 's': o.first_seed = strtoull(optarg, NULL, 0); break;
		case 'n': o.seeds = strtoull(optarg, NULL, 0); break;
		case 'r': o.random = strtoull(optarg, NULL, 0); break;
		case 'R': o.random_first = strtoull(optarg, NULL, 0); break;
		case '2': o.two_hosts = true; break;
		case 'S': o.slow = true; break;
		case 'V': o.version = (unsigned)strtoul(optarg, NULL, 0); break;
		case 'v': o.verbose = true; break;
		default: return 2;
		}
	}
	if (o.verbose && o.cut != NEVER)
		log_init(log_out, NULL, LOG_LVL_DEBUG);
	return run_all(&o);
}

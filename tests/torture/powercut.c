/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Tier: check */
/*
 * vmfs-powercut: several hosts at work on one volume, in this process; the power of all goes off at once.
 *
 * A trial opens a prepared volume for each host over one device that forgets, reorders and tears what was
 * not flushed (blockio.h), lets an actor work on each, and cuts at write number n.  Then another host opens
 * the volume (in some trials the power goes off during that, too), looks at everything, and what was
 * recorded must be linearizable with nothing durable lost; and the checker finds nothing at all.  In a quarter of
 * the trials it goes off while all hosts unmount.
 */
#include <errno.h>
#include <getopt.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/checked.h"
#include "tests/lib/env.h"
#include "tests/lib/keep.h"
#include "tests/lib/log_out.h"
#include "tests/lib/rnd.h"
#include "tests/lib/shadow_cmp.h"
#include "tests/torture/actor.h"
#include "tests/torture/fs_vmfs.h"
#include "tests/torture/pace.h"
#include "vmfs/mkfs/format.h"

#define JOBS 6                          /* most of the time is waiting for leases */
#define NEVER UINT64_MAX
#define RECOVERY_WRITES 100             /* replay, our journal, the freeing of the others'; about 30 to 120 */

struct options {
	unsigned hosts, ops, version;
	uint64_t seed, cut, cuts;
	bool verbose;
};

struct trial {
	const struct options *o;
	struct bio_dev *base, *dev;
	struct world *w;
	uint64_t seed, cut;
	unsigned version, nhosts;
	struct worker {
		struct trial *t;
		pthread_t thread;
		struct fs_vmfs v;
		unsigned index;
		bool left;
	} worker[W_MAX_HOSTS];
	bool over;                      /* they ended before the cut */
	_Atomic bool off;               /* who waits for the disk gives up */
	atomic_uint closed;
	uint64_t writes;
	char why[CMP_WHY];
};

static bool is_leaving(const struct trial *t)
{
	return t->cut != NEVER && t->seed % 4 == 3;
}

static int fail(struct trial *t, const char *what, const char *why)
{
	snprintf(t->why, sizeof(t->why), "%s: %.900s", what, why);
	return -1;
}

static int host_open(struct trial *t, struct vmfs_fs **fs, struct err *err)
{
	const struct vmfs_open_params op = {
		.flags = VMFS_OPEN_RDWR | VMFS_OPEN_SHARED, .cache_bytes = 256 << 10,
		.beat_ms = 200, .lease_ms = 1500, .poll_ms = 1, .commit_interval_ms = 20,
	};

	return keep_vmfs_open(t->dev, &op, fs, err);
}

static int prepare(struct trial *t)
{
	const struct vmfs_format_params fp = { .version = t->version, .label = "powercut" };
	const struct vmfs_open_params op = { .flags = VMFS_OPEN_RDWR };
	struct bio_dev *h;
	struct vmfs_fs *fs;
	struct fs_vmfs v;
	struct err err;
	int r;

	if (bio_mem_open(VMFS_FORMAT_MIN_BYTES, 512, &t->base, &err) ||
	    vmfs_format(t->base, &fp, NULL, &err) || bio_mem_share(t->base, &h, &err) ||
	    vmfs_open(&h, 1, &op, &fs, &err))
		return fail(t, "prepare", err.msg);
	fs_vmfs_init(&v, fs);
	r = actor_prepare(&fs_vmfs, &v, t->nhosts);
	fs_vmfs_fini(&v);
	return vmfs_close(fs, &err) || r ? fail(t, "prepare", strerror(-r)) : 0;
}

/* ---- at work ---- */

static void *work(void *arg)
{
	struct worker *k = arg;
	struct trial *t = k->t;
	uint64_t seed = t->seed * 100 + k->index;
	struct actor a;

	actor_init(&a, t->w, k->index, k->index, &fs_vmfs, &k->v, rnd(&seed));
	for (unsigned i = 0; i < t->o->ops && !a.dead && !bio_crash_is_off(t->dev); i++)
		actor_step(&a);
	actor_fini(&a);
	atomic_store(&a.rec->paused, true);
	return NULL;
}

static bool all_done(const struct trial *t)
{
	for (unsigned i = 0; i < t->nhosts; i++)
		if (!atomic_load(&t->w->actor[i].paused))
			return false;
	return true;
}

/* Who waits for a disk that is gone gives up. */
static void run_hosts(struct trial *t)
{
	bool off = false;

	bio_crash_cut_after(t->dev, is_leaving(t) ? NEVER : t->cut);
	for (unsigned i = 0; i < t->nhosts; i++) {
		t->worker[i].t = t;
		t->worker[i].index = i;
		atomic_store(&t->w->life[i].alive, actor_now());
		if (pthread_create(&t->worker[i].thread, NULL, work, &t->worker[i]))
			abort();
	}
	while (!all_done(t)) {
		if (!off && bio_crash_is_off(t->dev)) {
			off = true;
			for (unsigned i = 0; i < t->nhosts; i++)
				vmfs_give_up(t->worker[i].v.fs);
		}
		pace_ms(1);
	}
	for (unsigned i = 0; i < t->nhosts; i++)
		pthread_join(t->worker[i].thread, NULL);
	/* some lose power when everything is done */
	t->over = !bio_crash_is_off(t->dev) && (t->cut == NEVER || is_leaving(t));
	bio_crash_cut_after(t->dev, bio_crash_is_off(t->dev) ? 0 : NEVER);
}

static void *leave(void *arg)
{
	struct worker *k = arg;
	struct err err;

	k->left = !vmfs_close(k->v.fs, &err);
	if (!k->left && !bio_crash_is_off(k->t->dev))
		fail(k->t, "close", err.msg);
	atomic_fetch_add(&k->t->closed, 1);
	return NULL;
}

#define LEAVING_WRITES 120              /* about what three hosts need for it */

/* All unmount at once, and meanwhile the power goes off. */
static int leave_all(struct trial *t)
{
	bio_crash_cut_after(t->dev, t->cut % LEAVING_WRITES);
	atomic_store(&t->off, false);
	atomic_store(&t->closed, 0);
	for (unsigned i = 0; i < t->nhosts; i++) {
		fs_vmfs_fini(&t->worker[i].v);
		vmfs_quit_flag(t->worker[i].v.fs, &t->off);
		if (pthread_create(&t->worker[i].thread, NULL, leave, &t->worker[i]))
			abort();
	}
	while (atomic_load(&t->closed) < t->nhosts) {
		atomic_store(&t->off, bio_crash_is_off(t->dev));
		pace_ms(1);
	}
	for (unsigned i = 0; i < t->nhosts; i++) {
		pthread_join(t->worker[i].thread, NULL);
		t->over = t->over && t->worker[i].left;
		t->w->life[i].died = !t->worker[i].left;
		t->w->life[i].gone = actor_now();
	}
	bio_crash_cut_after(t->dev, bio_crash_is_off(t->dev) ? 0 : NEVER);
	return t->why[0] ? -1 : 0;
}

static int hosts_end(struct trial *t)
{
	struct err err;
	int r = 0;

	if (is_leaving(t))
		return leave_all(t);
	for (unsigned i = 0; i < t->nhosts; i++) {
		struct vmfs_fs *fs = t->worker[i].v.fs;

		fs_vmfs_fini(&t->worker[i].v);
		if (!t->over) {
			vmfs_abandon(fs);
		} else if (vmfs_close(fs, &err)) {
			r = fail(t, "close", err.msg);
		}
	}
	for (unsigned i = 0; i < t->nhosts; i++) {
		t->w->life[i].died = !t->over;
		t->w->life[i].gone = actor_now();
	}
	t->writes = bio_crash_writes(t->dev);
	return r;
}

/* ---- afterwards ---- */

static int recover(struct trial *t, struct vmfs_fs **fs)
{
	uint64_t r = t->seed * 77 + t->cut;
	struct err err;

	if (bio_crash_cut(t->dev, t->seed, t->seed % 8 == 7, &err))
		return fail(t, "cut", err.msg);
	if (t->seed % 3 == 1 && !t->over) {     /* and once more, on the way */
		bio_crash_cut_after(t->dev, rnd(&r) % RECOVERY_WRITES);
		if (!host_open(t, fs, &err)) {
			if (!bio_crash_is_off(t->dev)) {
				bio_crash_cut_after(t->dev, NEVER);
				return 0;
			}
			vmfs_abandon(*fs);
		} else if (!bio_crash_is_off(t->dev)) {
			return fail(t, "first recovery", err.msg);
		}
		if (bio_crash_cut(t->dev, r, false, &err))
			return fail(t, "second cut", err.msg);
	}
	return host_open(t, fs, &err) ? fail(t, "recovery", err.msg) : 0;
}

static int look(struct trial *t, struct vmfs_fs *fs, unsigned life)
{
	struct fs_vmfs v;
	struct actor a;
	struct err err;

	t->w->nlives = life + 1;
	fs_vmfs_init(&v, fs);
	actor_init(&a, t->w, 0, life, &fs_vmfs, &v, 1);
	actor_look_at_all(&a);
	actor_fini(&a);
	fs_vmfs_fini(&v);
	if (vmfs_close(fs, &err))
		return fail(t, "close", err.msg);
	return fsck_silent_keep(t->dev, t->why);
}

static int errors_of_the_living(struct trial *t)
{
	for (unsigned i = 0; i < t->w->nlives; i++)
		if (!t->w->life[i].died && atomic_load(&t->w->life[i].errors))
			return fail(t, "errors though nothing was wrong", t->w->life[i].error);
	return 0;
}

static int at_work(struct trial *t)
{
	struct err err;

	for (unsigned i = 0; i < t->nhosts; i++) {
		struct vmfs_fs *fs;

		if (host_open(t, &fs, &err)) {
			t->nhosts = i;
			t->over = true;
			hosts_end(t);
			return fail(t, "open", err.msg);
		}
		fs_vmfs_init(&t->worker[i].v, fs);
	}
	t->w->nlives = t->nhosts;
	run_hosts(t);
	return hosts_end(t);
}

static int run_trial(struct trial *t)
{
	struct bio_dev *mem;
	struct vmfs_fs *fs;
	struct err err;
	int r;

	t->nhosts = t->o->hosts;
	t->w = world_new();
	if (!t->w || bio_mem_share(t->base, &mem, &err) || bio_crash_open(mem, &t->dev, &err))
		return fail(t, "device", "");
	r = at_work(t);
	if (!r)
		r = recover(t, &fs);
	if (!r)
		r = look(t, fs, t->nhosts);
	if (!r && (r = host_open(t, &fs, &err)))
		fail(t, "second open", err.msg);
	if (!r)
		r = look(t, fs, t->nhosts + 1);
	if (!r && atomic_load(&t->w->broken))
		r = fail(t, "contents", t->w->why);
	if (!r)
		r = errors_of_the_living(t);
	if (!r && world_check(t->w, !t->over))
		r = fail(t, "history", "see above");
	bio_close(t->dev);
	world_free(t->w);
	return r;
}

/* ---- */

static int one_cut(struct trial *t, uint64_t seed, uint64_t cut)
{
	t->seed = seed;
	t->cut = cut;
	t->why[0] = 0;
	if (!run_trial(t)) {
		if (t->o->verbose)
			printf("VMFS-%u seed %llu cut %llu of %llu\n", t->version,
			       (unsigned long long)seed, (unsigned long long)cut,
			       (unsigned long long)t->writes);
		return 0;
	}
	printf("VMFS-%u, %u hosts, seed %llu, cut %lld: FAILED: %s\n"
	       "repeat (its threads may take turns otherwise): vmfs-powercut --version %u --hosts %u --ops %u"
	       " --seed %llu --cut %lld --cuts 1\n", t->version, t->o->hosts, (unsigned long long)seed,
	       (long long)cut, t->why, t->version, t->o->hosts, t->o->ops, (unsigned long long)seed,
	       (long long)cut);
	return 1;
}

/* Every JOBS-th of the cuts.  How many writes there are, a run without a cut says. */
static int run_part(const struct options *o, unsigned job)
{
	struct trial t = { .o = o, .nhosts = o->hosts };
	uint64_t r = o->seed * 1000 + job, writes;
	int failed = 0;

	t.version = o->version ? o->version : job % 2 ? 6 : 5;
	if (prepare(&t)) {
		printf("%s\n", t.why);
		return 1;
	}
	if (o->cut != NEVER) {
		failed = one_cut(&t, o->seed, o->cut);
	} else {
		failed = one_cut(&t, o->seed + job, NEVER);
		writes = t.writes;
		for (uint64_t i = job; !failed && i < o->cuts; i += JOBS)
			failed = one_cut(&t, o->seed + i, rnd(&r) % (writes + 1));
		for (uint64_t n = job; !failed && !o->cuts && n < writes; n += JOBS)
			failed = one_cut(&t, o->seed + n, n);
	}
	bio_close(t.base);
	fflush(stdout);
	return failed;
}

static int run_all(const struct options *o)
{
	int failed = 0, status;

	if (o->cut != NEVER)
		return run_part(o, 0);
	for (unsigned job = 0; job < JOBS; job++) {
		pid_t pid = fork();

		if (pid < 0)
			return 1;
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
		{ "hosts", 1, NULL, 'H' }, { "ops", 1, NULL, 'O' }, { "version", 1, NULL, 'V' },
		{ "seed", 1, NULL, 's' }, { "cut", 1, NULL, 'c' }, { "cuts", 1, NULL, 'n' },
		{ "verbose", 0, NULL, 'v' }, { NULL, 0, NULL, 0 },
	};
	struct options o = {
		.hosts = (unsigned)env_number("LUNETTE_TORTURE_HOSTS", 3), .ops = 60,
		.seed = env_number("LUNETTE_TORTURE_SEED", 0), .cut = NEVER,
		.cuts = env_number("LUNETTE_TORTURE_CUTS", 24),
	};
	int c;

	setvbuf(stdout, NULL, _IOLBF, 0);
	while ((c = getopt_long(argc, argv, "", opts, NULL)) != -1) {
		switch (c) {
		case 'H': o.hosts = (unsigned)strtoul(optarg, NULL, 0); break;
		case 'O': o.ops = (unsigned)strtoul(optarg, NULL, 0); break;
		case 'V': o.version = (unsigned)strtoul(optarg, NULL, 0); break;
		case 's': o.seed = strtoull(optarg, NULL, 0); break;
		case 'c': o.cut = strtoull(optarg, NULL, 0); break;
		case 'n': o.cuts = strtoull(optarg, NULL, 0); break;
		case 'v': o.verbose = true; break;
		default: return 2;
		}
	}
	if (!o.hosts || o.hosts > W_MAX_HOSTS)
		return 2;
	if (o.verbose && o.cut != NEVER)
		log_init(log_out, NULL, LOG_LVL_INFO);
	return run_all(&o);
}

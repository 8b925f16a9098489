/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Tier: check */
/*
 * vmfs-faults: the Nth request to the device fails, or the Nth allocation, for every N.
 *
 * The first step that fails ends the trial; its error must have words.  Closed, or given up when
 * that fails, the volume is opened again without faults and must be what it was after some step: if
 * it could be closed, after the last one that went well or after the one that failed.
 */
#include <errno.h>
#include <getopt.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/mem.h"
#include "tests/crash/trial.h"
#include "tests/lib/env.h"

/* Rows of tables leave out what is zero. */
#pragma GCC diagnostic ignored "-Wmissing-field-initializers"

enum trouble { IO_ONCE, IO_ON, ALLOC, TROUBLES };
static const char *const trouble_names[] = { "request", "requests-from", "allocation" };

/* Everything that the library does, in one go. */
static const struct scenario all = {
	.name = "faults", .size = (uint64_t)2 << 30,
	.setup = {
		{ ST_CREATE, "/a" }, { ST_WRITE, "/a", .len = 3000000 }, { ST_MKDIR, "/d" },
		{ ST_CREATE, "/d/f" }, { ST_WRITE, "/d/f", .len = 700 }, { ST_SYMLINK, "/l", "to" },
		{ ST_MKDIR, "/big" }, { ST_MANY, "/big", .len = 56 },
	},
	.steps = {
		{ ST_CREATE, "/b" }, { ST_WRITE, "/b", .len = 900 }, { ST_APPEND, "/b",
								       .len = 5000 },
		{ ST_APPEND, "/b", .len = 20000 }, { ST_FSYNC, "/b" }, { ST_MKDIR, "/e" },
		{ ST_SYMLINK, "/e/l", "x" }, { ST_CREATE, "/big/x" }, { ST_CREATE, "/big/y" },
			{ ST_CREATE, "/big/z" },
		{ ST_SYNC },
		{ ST_RENAME, "/b", "/e/b" }, { ST_EXCHANGE, "/e/b", "/a" }, { ST_SYNC },
		{ ST_WRITE, "/a", .off = (uint64_t)300 << 20, .len = 5000 },
		{ ST_PREALLOC, "/d/f", .len = 4000000 }, { ST_WRITE, "/d/f", .off = 100000,
							   .len = 9 },
		{ ST_EAGER, "/d/f", .len = 4000000 }, { ST_SYNC },
		{ ST_PUNCH, "/e/b", .off = 500000, .len = 2000000 },
		{ ST_TRUNCATE, "/a", .off = 12345 }, { ST_TRUNCATE, "/a", .off = 100 },
		{ ST_TRUNCATE, "/a", .off = 6000 }, { ST_HOLD, "/d/f" }, { ST_UNLINK, "/d/f" },
		{ ST_SYNC }, { ST_DROP }, { ST_RENAME, "/a", "/e/b" }, { ST_UNLINK, "/e/l" },
		{ ST_UNLINK, "/big/y" }, { ST_UNLINK, "/big/x" }, { ST_RMDIR, "/d" }, { ST_SYNC },
			{ ST_UNLINK, "/e/b" },
		{ ST_RMDIR, "/e" },
	},
};

static void arm(struct bio_dev *fault, enum trouble what, uint64_t n)
{
	const struct bio_fault_plan plan = {
		.any_op = true, .skip = n, .count = what == IO_ONCE ? 1 : UINT64_MAX, .error = -EIO,
	};

	if (what == ALLOC)
		mem_fail_nth(n + 1);
	else
		bio_fault_set(fault, &plan);
}

/* Was there one? */
static bool disarm(struct bio_dev *fault, enum trouble what, uint64_t n)
{
	uint64_t asked = mem_fail_nth(0);

	bio_fault_set(fault, NULL);
	return what == ALLOC ? asked > n : bio_fault_hits(fault) != 0;
}

static int do_steps(struct trial *t, struct script_state *st, struct err *err)
{
	for (unsigned i = 0; i < t->nsteps; i++) {
		int rc = step_do(st, &t->sc->steps[i], i, err);

		t->started = i + 1;
		if (rc)
			return rc;
		if (t->sc->steps[i].kind == ST_SYNC || t->sc->steps[i].kind == ST_FSYNC)
			t->durable = i + 1;
	}
	return 0;
}

static int with_fault(struct trial *t, struct bio_dev *fault, enum trouble what)
{
	struct script_state st = { 0 };
	struct err err = { 0 };
	bool silent, hit = false;
	int rc, rc2;

	t->durable = t->started = 0;
	arm(fault, what, t->cut);
	rc = trial_open(fault, &st.fs, &err);
	if (!rc)
		rc = do_steps(t, &st, &err);
	silent = rc && (!err.msg[0] || err.errnum != -rc);
	if (what != IO_ON)
		hit = disarm(fault, what, t->cut);
	if (st.fs) {
		script_drop_held(&st, true);
		rc2 = vmfs_close(st.fs, rc ? NULL : &err);
		if (!rc && rc2)
			silent = !err.msg[0] || err.errnum != -rc2;
		if (!rc2 && !rc)
			t->durable = t->started;
		else if (!rc2 && what != IO_ON)
			t->durable = t->started - 1;
	}
	t->over = !(disarm(fault, what, t->cut) || hit);
	if (rc == -ENOTRECOVERABLE || silent)
		return trial_fail(t, silent ? "an error without words" : "steps", &err);
	return 0;
}

static int one_trial(struct trial *t, enum trouble what)
{
	struct bio_dev *mem, *crash, *fault;
	struct vmfs_fs *fs;
	struct err err = { 0 };
	int rc;

	t->over = false;
	if (bio_mem_share(t->base, &mem, &err) || bio_crash_open(mem, &crash, &err) ||
	    bio_fault_open(crash, &fault, &err))
		return trial_fail(t, "device", &err);
	rc = with_fault(t, fault, what);
	if (!rc && trial_open(fault, &fs, &err))
		rc = trial_fail(t, "reopen", &err);
	else if (!rc)
		rc = trial_verify(t, fault, fs);
	bio_close(fault);
	return rc;
}

/* Every Nth; the quick run takes a part of them. */
static int sweep(enum trouble what, unsigned version, uint64_t only, unsigned stride)
{
	struct trial t = { .sc = &all, .version = version };
	int rc = trial_prepare(&t), failed = rc != 0;
	uint64_t n = only == UINT64_MAX ? 0 : only, count = 0, good = 0;

	if (rc)
		printf("%s\n", t.why);
	/* more than one: heartbeats take their share of the numbers */
	for (; !failed && good < 3; n += stride) {
		t.cut = n;
		rc = one_trial(&t, what);
		good = t.over ? good + 1 : 0;
		count++;
		if (rc) {
			printf("%s %llu: FAILED: %s\n"
			       "repeat: vmfs-faults --version %u --kind %d --nth %llu\n",
			       trouble_names[what], (unsigned long long)n, t.why, version, what,
			       (unsigned long long)n);
			failed = 1;
		}
		if (only != UINT64_MAX)
			break;
	}
	printf("VMFS-%u %s: %llu trials up to number %llu\n", version, trouble_names[what],
	       (unsigned long long)count, (unsigned long long)n);
	fflush(stdout);
	trial_finish(&t);
	return failed;
}

int main(int argc, char **argv)
{
	static const struct option opts[] = {
		{ "kind", 1, NULL, 'k' }, { "nth", 1, NULL, 'n' }, { "stride", 1, NULL, 's' },
		{ "version", 1, NULL, 'V' }, { NULL, 0, NULL, 0 },
	};
	unsigned stride = (unsigned)env_number("LUNETTE_FAULT_STRIDE", by_tier(11, 1));
	unsigned version = 0;
	uint64_t nth = UINT64_MAX;
	int kind = -1, c, failed = 0, status;

	while ((c = getopt_long(argc, argv, "", opts, NULL)) != -1) {
		switch (c) {
		case 'k': kind = atoi(optarg); break;
		case 'V': version = (unsigned)strtoul(optarg, NULL, 0); break;
		case 'n': nth = strtoull(optarg, NULL, 0); break;
		case 's': stride = (unsigned)strtoul(optarg, NULL, 0); break;
		default: return 2;
		}
	}
	for (int k = 0; k < TROUBLES; k++) {
		if (kind >= 0 && kind != k)
			continue;
		if (kind >= 0)
			return sweep((enum trouble)k, version ? version : 5, nth, stride);
		for (int v = 0; v < TRIAL_VERSIONS; v++)
			if ((!version || version == trial_versions[v]) && !fork())
				exit(sweep((enum trouble)k, trial_versions[v], nth, stride));
	}
	while (wait(&status) > 0)
		failed |= status;
	return failed != 0;
}

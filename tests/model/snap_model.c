/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Tier: check */
/*
 * Virtual disks against a model: random contents, snapshots, reverts, folds, with and without power cuts and
 * kills.
 * Each sector written has a number of its own in it, so that after a power cut each sector must be one that
 * was written to it since the last flush, or the one before; and what was frozen must be what it was.
 *
 * LUNETTE_SEED, LUNETTE_SEEDS: the first one, how many.  A failure prints its seed.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/checked.h"
#include "tests/lib/env.h"
#include "tests/lib/rnd.h"
#include "tests/lib/fake/snap_mem.h"
#include "tests/model/snap_model.h"

static const struct { void (*run)(void); unsigned weight; } steps[] = {
	{ do_write_stream, 3 },
	{ do_write, 30 }, { do_write_many, 10 }, { do_commit, 4 }, { do_zero, 8 }, { do_read, 20 }, { do_flush, 5 }, { do_check, 2 },
	{ do_snapshot, 2 }, { do_fold, 1 }, { do_revert, 1 }, { do_reopen, 3 }, { do_clone, 1 }, { do_grow, 1 },
	{ do_live_snapshot, 3 }, { do_live_fold, 3 }, { do_live_move, 1 }, { do_live_extend, 1 },
};

static void one_step(void)
{
	unsigned all = 0, pick;

	for (size_t i = 0; i < ARRAY_LEN(steps); i++)
		all += steps[i].weight;
	pick = (unsigned)below(all);
	for (size_t i = 0; i < ARRAY_LEN(steps); i++) {
		if (pick < steps[i].weight) {
			if (m.verbose)
				printf("step %zu top %s, %zu frozen, armed %d\n", i, m.top, m.nfrozen,
				       m.crash);
			steps[i].run();
			return;
		}
		pick -= steps[i].weight;
	}
}

static void run(bool crash)
{
	static const enum snap_format bases[] = { SNAP_F_THIN, SNAP_F_ZEROEDTHICK, SNAP_F_MONO_SPARSE,
						  SNAP_F_MONO_FLAT, SNAP_F_2GB_SPARSE };
	struct snap_create_params cp = { .format = bases[below(ARRAY_LEN(bases))] };
	volatile unsigned cuts = crash ? 4 : 0;
	bool strays;

	m.pieces = cp.format == SNAP_F_2GB_SPARSE;
	m.sectors = below(3) ? 1 + below(MAX_SECTORS / 4 * 3) : 1 + below(300);
	cp.bytes = m.sectors * 512;
	m.doing = "create";
	must(snap_disk_create(m.s, m.top, &cp, &m.err));
	if (cp.format != SNAP_F_MONO_SPARSE && below(2)) {
		m.tracked = true;
		must(snap_track(m.s, m.top, true, &m.err));
	}
	open_top();
	for (volatile unsigned i = 0; i < 150; i++) {
		if (cuts && below(20) == 0) {
			cuts--;
			snap_mem_cut_after(m.s, 1 + below(below(2) ? 12 : 60));
			m.crash = true;
		}
		if (setjmp(out_of_power) == 0) {
			one_step();
			continue;
		}
		after_cut(rnd(&m.rng));
		strays = strcmp(m.doing, "revert") == 0 || strcmp(m.doing, "snapshot") == 0 ||
			 strcmp(m.doing, "fold") == 0;
		m.doing = "go on";
		find_chain();
		if (strays)
			remove_strays();
		open_top();
	}
	if (m.crash)
		snap_mem_cut_after(m.s, 0);
	m.crash = false;
	do_check();
	close_top();
}

/* Fold link @i of the disk in use into the one below; @give_up: begin with it only. */
static void fold_link(unsigned i, bool give_up)
{
	int r = give_up ? 0 : 1;

	must(snap_fold_begin(m.d, i, &m.job, &m.err));
	while (r > 0)
		r = snap_job_step(m.job, &m.err);
	must(r);
	if (give_up)
		abort_job();
	else
		must(end_job());
}

/* The link whose fold was given up gets another one's content later: it's no left-over of the first fold. */
static void run_given_up(bool crash)
{
	const struct snap_create_params cp = { .bytes = (m.sectors = 5000) * 512 };

	(void)crash;
	m.doing = "a fold that was given up";
	must(snap_disk_create(m.s, m.top, &cp, &m.err));
	open_top();
	do_snapshot();                  /* nothing is written to any of them, so they have one content id */
	do_snapshot();
	fold_link(1, true);
	do_write();
	fold_link(2, false);
	forget(1);
	do_write();
	fold_link(1, false);
	forget(0);
	close_top();
	compare(m.top, m.now);
}

/* A move is interrupted; when it's tried again, the disk has fewer links. */
static void run_moved_again(bool crash)
{
	const struct snap_create_params cp = { .bytes = (m.sectors = 5000) * 512 };
	int r;

	(void)crash;
	m.doing = "a disk that is moved again";
	must(snap_disk_create(m.s, m.top, &cp, &m.err));
	must(snap_track(m.s, m.top, true, &m.err));
	open_top();
	do_snapshot();
	do_write();
	do_snapshot();
	do_flush();
	must(snap_move_begin(m.d, m.s, "m1", NULL, &m.job, &m.err));
	snap_mem_cut_after(m.s, 1);
	after_cut(1);
	find_chain();
	open_top();
	fold_link(1, false);
	forget(0);
	must(snap_move_begin(m.d, m.s, "m1", NULL, &m.job, &m.err));
	do {
		r = snap_job_step(m.job, &m.err);
	} while (r > 0);
	must(r);
	must(end_job());
	close_top();
	compare("m1/disk-000002.vmdk", m.now);
}

static int one_seed(uint64_t seed, void (*life)(bool crash), bool verbose)
{
	volatile int bad = 0;

	memset(&m, 0, sizeof(m));
	m.seed = m.rng = seed;
	m.next = 1;
	m.verbose = verbose;
	snprintf(m.top, sizeof(m.top), "d/disk.vmdk");
	if (snap_mem_store(&m.s, NULL))
		return 1;
	if (setjmp(failed) == 0)
		life(seed % 2 == 0);
	else
		bad = 1;
	for (size_t i = 0; i < m.nfrozen; i++)
		free(m.frozen[i].v);
	snap_store_close(m.s);
	return bad;
}

int main(void)
{
	uint64_t seed = env_number("LUNETTE_SEED", 1), n = env_number("LUNETTE_SEEDS", 60);
	unsigned bad = (one_seed(1, run_given_up, false) != 0) + (one_seed(1, run_moved_again, false) != 0);

	for (uint64_t i = 0; i < n; i++)
		bad += one_seed(seed + i, run, n == 1) != 0;
	printf("%llu seeds, %u failed\n", (unsigned long long)n, bad);
	return bad != 0;
}

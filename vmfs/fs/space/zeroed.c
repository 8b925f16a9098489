/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include <string.h>

#include "common/io_flow.h"
#include "common/parallel.h"
#include "common/thread.h"
#include "vmfs/fs/fs_priv.h"

#define LEAST_DEMAND 8u
#define MOST_BYTES (256u * MIB)
#define LEAST_FREE_BYTES (4 * (uint64_t)MOST_BYTES)
#define REQUEST_BYTES (8u * MIB)
#define IN_FLIGHT 16u
#define PAUSE_NS 10000000000ull /* after a failure */

static unsigned count_runs(const struct res *r)
{
	return r->kind == VMFS_RES_FB ? r->fs->zeroed.nruns : 0;
}

static void remove_run(struct zeroed *z, unsigned i)
{
	z->nruns--;
	memmove(&z->run[i], &z->run[i + 1], (z->nruns - i) * sizeof(*z->run));
}

/* ---- other allocations ---- */

void zeroed_hide(const struct res *r, uint64_t cluster, uint8_t *bitmap)
{
	for (unsigned i = 0; i < count_runs(r); i++) {
		const struct zeroed_run *run = &r->fs->zeroed.run[i];

		for (uint32_t b = run->first; run->cluster == cluster && b < run->first + run->count; b++)
			bitmap[b / 8] &= (uint8_t)~(1u << b % 8);
	}
}

void zeroed_forget(struct res *r, uint64_t cluster, uint32_t first, uint32_t n)
{
	for (unsigned i = count_runs(r); i--;) {
		const struct zeroed_run *run = &r->fs->zeroed.run[i];

		if (run->cluster == cluster && run->first < first + n && first < run->first + run->count)
			remove_run(&r->fs->zeroed, i);
	}
}

bool zeroed_yield(struct res *r)
{
	if (!count_runs(r))
		return false;
	r->fs->zeroed.nruns = 0;
	r->fs->zeroed.demand = 0;
	return true;
}

/* ---- taking a block ---- */

/* The cluster's lock is pinned, or no other host is there. */
static uint64_t cluster_epoch(struct vmfs_fs *fs, uint64_t cluster)
{
	uint64_t voff = MD_UNGUARDED;

	(void)res_cluster_voff(fs, &fs->res[VMFS_RES_FB], cluster, &voff, NULL);
	return md_guard_epoch(fs->md, voff);
}

struct candidate {
	struct vmfs_fs *fs;
	struct zeroed_run run;
	bool is_zeroed;
};

static bool choose_if_zeroed(void *ctx, const struct vmfs_cluster *cl, uint32_t *first)
{
	struct candidate *c = ctx;

	*first = c->run.first;
	c->is_zeroed = cluster_epoch(c->fs, c->run.cluster) == c->run.epoch && vmfs_cluster_is_free(cl, *first);
	return c->is_zeroed;
}

int zeroed_take(struct vmfs_fs *fs, const struct vmfs_fd *owner, struct fresh *f, struct err *err)
{
	struct res *r = &fs->res[VMFS_RES_FB];
	struct zeroed *z = &fs->zeroed;
	int rc = 0;

	pthread_mutex_lock(&r->mtx);
	for (unsigned i = 0; i < z->nruns && !rc;) {
		struct candidate c = { .fs = fs, .run = z->run[i] };
		const struct res_choice choice = { choose_if_zeroed, &c };
		uint32_t got;

		/* The allocator must not see the block as one of the reserve. */
		z->run[i].first++;
		z->run[i].count--;
		rc = res_reserve_chosen(r, owner, c.run.cluster, &choice, 1, &f->first, &got, err);
		f->cluster = c.run.cluster;
		if (!rc && c.is_zeroed) /* the cluster's affinity list has no room for this file */
			z->run[i++] = c.run;
		else if (rc <= 0 || !z->run[i].count)
			remove_run(z, i);
	}
	pthread_mutex_unlock(&r->mtx);
	if (rc <= 0)
		return rc;
	f->r = r;
	f->count = 1;
	f->block = f->cluster * r->h.r_per_c + f->first;
	f->zeroed = true;
	return 1;
}

/* ---- filling ---- */

struct range {
	struct vmfs_fs *fs;
	uint64_t voff, len;
};

static int zero_part(void *ctx, size_t i, struct err *err)
{
	const struct range *range = ctx;
	const uint64_t at = i * REQUEST_BYTES;

	vmfs_cancel_flag(&range->fs->zeroed.cancel);
	vmfs_volume_ignore_refusals();
	return data_zero(range->fs, range->voff + at, min_u64(range->len - at, REQUEST_BYTES), err);
}

static int zero_durably(struct vmfs_fs *fs, const struct fresh *f, struct err *err)
{
	struct range range = { fs, f->block << fs->g.bs_shift, f->count << fs->g.bs_shift };
	const int rc = parallel_for(div_up(range.len, REQUEST_BYTES), IN_FLIGHT, zero_part, &range, err);

	if (rc)
		return rc;
	return fs_flush(fs, err);
}

/* 1: a run of at most @want blocks was added; 0: none was found; -errno. */
static int add_run(struct vmfs_fs *fs, uint32_t want, struct err *err)
{
	struct res *r = &fs->res[VMFS_RES_FB];
	struct zeroed *z = &fs->zeroed;
	TURN_AUTO use = { 0 };
	struct fresh f = { 0 };
	int rc = turn_enter(&use, fs, err);

	if (!rc)
		rc = res_count_once(r, err);
	if (rc)
		return rc;
	pthread_mutex_lock(&r->mtx);
	rc = z->nruns < ZEROED_RUNS ? region_reserve_unowned(r, z->next_block, want, &f, err) : 0;
	if (rc > 0)
		r->borrowed++;
	pthread_mutex_unlock(&r->mtx);
	if (rc <= 0)
		return rc;
	rc = zero_durably(fs, &f, err);
	pthread_mutex_lock(&r->mtx);
	z->next_block = f.block + f.count;
	if (!rc)
		z->run[z->nruns++] =
			(struct zeroed_run){ f.cluster, cluster_epoch(fs, f.cluster), f.first, (uint32_t)f.count };
	res_give_back_locked(r, f.cluster, f.first, (uint32_t)f.count);
	pthread_mutex_unlock(&r->mtx);
	return rc ? rc : 1;
}

/* How many blocks to add.  Each filling costs the guests a flush, so it waits until half are used.  mtx held. */
static uint32_t count_missing(const struct zeroed *z)
{
	uint32_t blocks = 0;

	if (z->demand < LEAST_DEMAND || z->nruns == ZEROED_RUNS || z->cancel || clock_boot_ns() < z->paused_until_ns)
		return 0;
	for (unsigned i = 0; i < z->nruns; i++)
		blocks += z->run[i].count;
	return blocks <= z->demand / 2 ? z->demand - blocks : 0;
}

static void *fill(void *arg)
{
	static const struct io_flow as_a_guest = { IO_FLOW_NORMAL_SHARES };
	struct vmfs_fs *fs = arg;
	struct res *r = &fs->res[VMFS_RES_FB];
	struct zeroed *z = &fs->zeroed;
	struct err err;

	io_flow_set(&as_a_guest);
	vmfs_cancel_flag(&z->cancel);
	pthread_mutex_lock(&r->mtx);
	for (uint32_t want; (want = count_missing(z)) != 0;) {
		bool added;

		pthread_mutex_unlock(&r->mtx);
		added = vmfs_free_bytes_hint(fs) >= LEAST_FREE_BYTES && COH_RUN(fs, &err, add_run(fs, want, &err)) > 0;
		pthread_mutex_lock(&r->mtx);
		if (!added) /* writers zero their own blocks meanwhile, and get their own errors */
			z->paused_until_ns = clock_boot_ns() + PAUSE_NS;
	}
	z->is_filling = false;
	pthread_mutex_unlock(&r->mtx);
	return NULL;
}

void zeroed_raise_demand(struct vmfs_fs *fs, uint32_t n)
{
	struct res *r = &fs->res[VMFS_RES_FB];
	struct zeroed *z = &fs->zeroed;

	pthread_mutex_lock(&r->mtx);
	z->demand = (uint32_t)min_u64(z->demand + n, MOST_BYTES >> fs->g.bs_shift);
	if (!z->is_filling && count_missing(z)) {
		zeroed_wait(fs);
		z->is_filling = !thread_create_masked(&z->thread, fill, fs);
		z->is_joinable = z->is_filling;
	}
	pthread_mutex_unlock(&r->mtx);
}

/* Without a command for zeroing, the link limits first writes anyway. */
bool zeroed_would_help(struct vmfs_fs *fs)
{
	for (int i = 0; i < vmfs_volume_ndevs(fs->vol); i++)
		if (!bio_info(vmfs_volume_dev(fs->vol, i))->zeroes_cheap)
			return false;
	return md_commits_are_slow(fs->md) && !vmfs_volume_full_since(fs->vol);
}

void zeroed_wait(struct vmfs_fs *fs)
{
	struct zeroed *z = &fs->zeroed;

	if (z->is_joinable)
		pthread_join(z->thread, NULL);
	z->is_joinable = false;
}

void zeroed_stop(struct vmfs_fs *fs)
{
	fs->zeroed.cancel = true;
	zeroed_wait(fs);
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* How much a resource file grows, and the file blocks for it. */
#include <string.h>

#include "vmfs/fs/grow/sysgrow_priv.h"

#define SHARE 16u               /* of the free blocks, at most one in so many is taken at once */

/* ---- how much ---- */

static void set_count(struct vmfs_res_hdr *h, uint64_t n)
{
	h->num_resources = n;
	h->num_clusters = div_up(n, h->r_per_c);
	h->num_groups = (uint32_t)div_up(h->num_clusters, h->c_per_g);
}

static uint64_t length_of(const struct sysgrow *g, uint64_t n)
{
	struct vmfs_res_hdr h = g->h;

	set_count(&h, n);
	return vmfs_res_file_length(&g->fs->g, &h);
}

/* The most resources, up to @limit, that a file of @blocks holds. */
static uint64_t fit(const struct sysgrow *g, uint64_t blocks, uint64_t limit)
{
	const uint64_t bytes = blocks << g->fs->g.bs_shift;
	uint64_t lo = g->r->h.num_resources, hi = limit;

	while (lo < hi) {
		uint64_t mid = lo + (hi - lo + 1) / 2;

		if (length_of(g, mid) <= bytes)
			lo = mid;
		else
			hi = mid - 1;
	}
	return lo;
}

/* Where this step would like to end: a full group, or as many clusters as a transaction takes. */
static uint64_t step_end(const struct sysgrow *g, uint64_t limit)
{
	const struct vmfs_res_hdr *h = &g->r->h;
	const uint64_t group = (uint64_t)h->r_per_c * h->c_per_g;
	uint64_t end = (h->num_clusters + SYSGROW_CLUSTERS) * h->r_per_c;

	/* file blocks cost nothing: no need to stop */
	if (g->r->kind != VMFS_RES_FB)
		end = min_u64(end, (h->num_resources / group + 1) * group);
	return min_u64(end, limit);
}

/* The format's own bounds are those of the header's decoder. */
static bool count_ok(const struct sysgrow *g, uint64_t n)
{
	struct vmfs_res_hdr h = g->h, back;
	uint8_t raw[512] = { 0 };

	set_count(&h, n);
	vmfs_res_hdr_encode(&g->fs->g, &h, raw);
	return vmfs_res_hdr_decode(&g->fs->g, g->r->kind, raw, sizeof(raw), &back, NULL) == 0;
}

/* ESXi maps a large .fbb.sf or .fdc.sf like a regular file. */
struct res *sysgrow_pointer_pool(const struct sysgrow *g)
{
	if (g->inode->fd.zla != VMFS_ZLA_PB)
		return &g->fs->res[VMFS_RES_PB2];
	return &g->fs->res[g->fs->g.pb_type[1] == VMFS_ADDR_SB ? VMFS_RES_SB : VMFS_RES_PB];
}

static uint64_t max_blocks(const struct sysgrow *g)
{
	const struct vmfs_geom *geom = &g->fs->g;

	if ((!geom->pb2_system_files && g->inode->fd.zla == VMFS_ZLA_FB) ||
	    g->sf == sysgrow_pointer_pool(g)->file)
		return geom->fd_array_len;
	return (uint64_t)geom->fd_array_len * geom->pb_len;
}

/* ---- blocks ---- */

void sysgrow_drop_runs(struct sysgrow *g)
{
	struct res *fb = &g->fs->res[VMFS_RES_FB];

	for (unsigned i = 0; i < g->nruns; i++)
		res_unreserve(fb, g->runs[i].cluster, g->runs[i].first, g->runs[i].n);
	g->nruns = 0;
}

/* Set aside up to @want file blocks; returns how many. */
static uint64_t reserve_blocks(struct sysgrow *g, uint64_t want)
{
	struct res *fb = &g->fs->res[VMFS_RES_FB];
	uint64_t goal = g->sf->nblocks ? g->sf->block_voff[g->sf->nblocks - 1] >>
					 g->fs->g.bs_shift : 0;
	uint64_t got = 0;

	while (got < want && g->nruns < SYSGROW_RUNS) {
		struct sysgrow_run *run = &g->runs[g->nruns];

		if (res_reserve(g->fs, fb, &g->inode->fd, (goal + 1) / fb->h.r_per_c,
				(uint32_t)((goal + 1) % fb->h.r_per_c), (uint32_t)(want - got),
				&run->cluster, &run->first, &run->n, NULL))
			break;
		goal = run->cluster * fb->h.r_per_c + run->first + run->n - 1;
		got += run->n;
		g->nruns++;
	}
	return got;
}

/* Keep only the first @keep blocks. */
static void trim_runs(struct sysgrow *g, uint64_t keep)
{
	struct res *fb = &g->fs->res[VMFS_RES_FB];
	unsigned out = 0;

	for (unsigned i = 0; i < g->nruns; i++) {
		struct sysgrow_run *run = &g->runs[i];
		uint32_t n = (uint32_t)min_u64(run->n, keep);

		if (n < run->n)
			res_unreserve(fb, run->cluster, run->first + n, run->n - n);
		run->n = n;
		keep -= n;
		out += n != 0;
	}
	g->nruns = out;
}

static uint64_t allowed_blocks(struct sysgrow *g)
{
	struct res *fb = &g->fs->res[VMFS_RES_FB];
	uint64_t free;

	if (res_count_once(fb, NULL))
		return 0;
	pthread_mutex_lock(&fb->mtx);
	free = fb->free_total;
	pthread_mutex_unlock(&fb->mtx);
	return min_u64(max_u64(free / SHARE, 1), SYSGROW_BLOCKS);
}

static int no_more(const struct sysgrow *g, struct err *err)
{
	return err_set(err, ERR_NO_SPACE, "all %llu %ss are in use, and there can be no more",
		       (unsigned long long)g->r->h.num_resources,
		       vmfs_res_kind_noun(g->r->kind));
}

int sysgrow_plan(struct sysgrow *g, uint64_t limit, struct err *err)
{
	const uint64_t have = g->sf->nblocks;
	const uint64_t before = g->r->h.num_resources;
	uint64_t want = step_end(g, limit), n, need, got, blocks;

	while (want > before && !count_ok(g, want))
		want -= min_u64(g->h.r_per_c, want - before);
	if (want <= before)
		return no_more(g, err);
	n = fit(g, have, want);
	if (n == before) {
		need = div_up(length_of(g, want), g->fs->g.bs) - have;
		need = min_u64(need, max_blocks(g) > have ? max_blocks(g) - have : 0);
		/* The first of them may only hold a group's headers. */
		for (blocks = min_u64(allowed_blocks(g), need); blocks < need; blocks *= 2)
			if (fit(g, have + blocks, want) > n)
				break;
		got = reserve_blocks(g, min_u64(blocks, need));
		/* A full volume stores the new cluster headers in the space that they describe. */
		if (fit(g, have + got, want) == before && g->r->kind == VMFS_RES_FB &&
		    before % g->h.r_per_c == 0 && min_u64(blocks, need) < min_u64(want - before, g->h.r_per_c)) {
			sysgrow_drop_runs(g);
			got = g->self = (uint32_t)min_u64(blocks, need);
		}
		n = fit(g, have + got, want);
		if (n == before)
			return no_more(g, err);
		g->self = (uint32_t)min_u64(g->self, max_u64(div_up(length_of(g, n), g->fs->g.bs), have) - have);
		trim_runs(g, max_u64(div_up(length_of(g, n), g->fs->g.bs), have) - have);
	}
	set_count(&g->h, n);
	if (g->lfb) {
		set_count(&g->lfb_h, g->h.num_clusters);
		g->h.converted_clusters += (uint32_t)(g->h.num_clusters - g->old.num_clusters);
	}
	g->length = max_u64(vmfs_res_file_length(&g->fs->g, &g->h), g->sf->length);
	g->nblocks = have + g->self;
	for (unsigned i = 0; i < g->nruns; i++)
		g->nblocks += g->runs[i].n;
	return 0;
}

void sysgrow_append_blocks(struct sysgrow *g)
{
	uint64_t n = g->sf->nblocks;

	for (uint32_t k = 0; k < g->self; k++)
		g->sf->block_voff[n++] = (g->old.num_resources + k) << g->fs->g.bs_shift;
	for (unsigned i = 0; i < g->nruns; i++)
		for (uint32_t k = 0; k < g->runs[i].n; k++)
			g->sf->block_voff[n++] = (g->runs[i].cluster *
						  g->fs->res[VMFS_RES_FB].h.r_per_c +
						  g->runs[i].first + k) << g->fs->g.bs_shift;
}

/* File block @b holds part of a group's array of headers. */
static bool has_headers(const struct sysgrow *g, uint64_t b)
{
	const struct vmfs_geom *geom = &g->fs->g;
	const uint64_t from = b << geom->bs_shift, to = from + geom->bs;

	for (uint64_t c = 0; c < g->h.num_clusters; c += g->h.c_per_g) {
		uint64_t off = vmfs_res_cluster_off(geom, &g->h, c);

		if (off < to && off + (uint64_t)g->h.c_per_g * geom->cluster_hdr_bytes > from)
			return true;
	}
	return false;
}

/* What a reader could take for something must be nothing.  (Sub-blocks and pointer blocks are filled
 * by whoever allocates them.) */
int sysgrow_clear_blocks(struct sysgrow *g, struct err *err)
{
	const struct vmfs_geom *geom = &g->fs->g;
	int rc = 0;

	for (uint64_t b = g->sf->nblocks; !rc && b < g->nblocks; b++) {
		if (g->r->kind != VMFS_RES_FD && g->r->kind != VMFS_RES_FB && !has_headers(g, b))
			continue;
		rc = fs_write_metadata(g->fs, NULL, geom->bs, g->sf->block_voff[b], err);
		md_forget(g->fs->md, g->sf->block_voff[b], geom->bs);
	}
	return rc;
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "vmfs/fs/bulk.h"

#include "common/parallel.h"
#include "vmfs/journal/md_bulk.h"

#define TABLE_SHARE 16u /* one in so many clusters is for pointer blocks */
#define READ_AHEAD_TABLES 32u
#define MAX_TABLE_BYTES (4u << 20) /* of one bulk_prepare_free(), so that they stay in the cache */

struct clusters {
	struct md_bulk_lock lock[MD_BULK_MAX];
	size_t n, most;
};

/* They must be taken well before the first is released for being idle. */
static size_t most_clusters(const struct vmfs_fs *fs)
{
	return min_u64(TABLE_SHARE * md_locks_at_once(fs->md), MD_BULK_MAX);
}

static void add_cluster(struct clusters *set, const struct res *r, uint64_t cluster)
{
	uint64_t voff;

	if (set->n == set->most || res_cluster_voff(r->fs, r, cluster, &voff, NULL))
		return;
	for (size_t i = set->n; i-- > 0;)
		if (set->lock[i].voff == voff)
			return;
	set->lock[set->n++] = (struct md_bulk_lock){ voff, vmfs_res_lock_type(r->kind) };
}

static void take_clusters(struct vmfs_fs *fs, struct clusters *set)
{
	md_bulk_take(fs->md, set->lock, set->n, fs->g.cluster_meta_off, fs->g.cluster_hdr_bytes);
}

/* ---- allocating ---- */

/* Follows the search of res_reserve() until @set has @limit clusters.  Returns the free resources that it has found. */
static uint64_t add_free(struct clusters *set, size_t limit, struct res *r, uint64_t goal, uint64_t want)
{
	uint64_t found = 0;

	if (!r->present || !want || res_count_once(r, NULL))
		return 0;
	pthread_mutex_lock(&r->mtx);
	if (goal >= r->h.num_clusters)
		goal = r->cursor;
	for (uint64_t i = 0; i < r->h.num_clusters && found < want && set->n < limit; i++) {
		const uint64_t cluster = (goal + i) % r->h.num_clusters;

		if (r->count[cluster].free)
			add_cluster(set, r, cluster);
		found += r->count[cluster].free;
	}
	pthread_mutex_unlock(&r->mtx);
	return found;
}

uint64_t bulk_prepare_alloc(struct vmfs_fs *fs, uint64_t goal_cluster, uint64_t blocks)
{
	struct res *tables = &fs->res[fs->g.pb_type[1] == VMFS_ADDR_SB ? VMFS_RES_SB : VMFS_RES_PB];
	struct clusters set = { .most = most_clusters(fs) };
	uint64_t found = add_free(&set, set.most - set.most / TABLE_SHARE, &fs->res[VMFS_RES_FB], goal_cluster, blocks);

	found = min_u64(found, blocks);
	add_free(&set, set.most, tables, UINT64_MAX, found / fs->g.pb_len);
	take_clusters(fs, &set);
	return found ?: blocks;
}

/* ---- freeing ---- */

/* A walk through the block map, from its end. */
struct walk {
	struct vmfs_inode *inode;
	uint64_t from;
	uint64_t stop; /* set above @from to end the walk */
	uint64_t table_bytes;
	struct res_place last; /* of the previous block */
	struct clusters set;
	uint64_t ahead[READ_AHEAD_TABLES];
};

static int read_table(void *ctx, size_t i, struct err *err)
{
	const struct walk *w = ctx;

	(void)err;
	md_prefetch(w->inode->fs->md, w->inode->fd_voff, w->ahead[i], w->inode->fs->g.pb_bytes);
	return 0;
}

static bool is_cached(const struct vmfs_inode *inode, uint64_t table_voff)
{
	uint8_t byte;

	return !md_read(inode->fs->md, MD_CACHED_ONLY, inode->fd_voff, table_voff + inode->fs->g.pb_bytes - 1, &byte, 1,
			NULL);
}

/* Reads the last pointer blocks among the entries [@low, @end) of @table together. */
static void read_ahead(struct walk *w, const uint8_t *table, uint64_t low, uint64_t end)
{
	struct vmfs_fs *fs = w->inode->fs;
	size_t n = 0;

	for (uint64_t i = end; n < READ_AHEAD_TABLES && i-- > low;) {
		const uint64_t raw = vmfs_addr_load(&fs->g, table + i * fs->g.addr_bytes);
		struct res_place place;

		if (raw && !res_find_pb(fs, raw, &place, NULL))
			w->ahead[n++] = place.voff;
	}
	parallel_for(n, md_bulk_width(fs->md), read_table, w, NULL);
}

static int add_block(struct walk *w, uint64_t raw)
{
	struct res_place place;
	struct vmfs_addr address;
	int rc = vmfs_addr_decode(&w->inode->fs->g, raw, &address, NULL);

	if (!rc)
		rc = res_find(w->inode->fs, &address, &place, NULL);
	if (rc)
		return rc;
	if (place.r != w->last.r || place.cluster != w->last.cluster)
		add_cluster(&w->set, place.r, place.cluster);
	w->last = place;
	return 0;
}

/* Each of the @count addresses at @voff maps @span blocks, the first from block @first on. */
static int walk_table(struct walk *w, uint64_t voff, uint64_t count, uint64_t first, uint64_t span)
{
	struct vmfs_fs *fs = w->inode->fs;
	const uint64_t low = w->from > first ? (w->from - first) / span : 0;
	const size_t bytes = count * fs->g.addr_bytes;
	MEM_AUTO uint8_t *table = mem_alloc(bytes);
	int rc = table ? md_read(fs->md, NULL, w->inode->fd_voff, voff, table, bytes, NULL) : -ENOMEM;

	for (uint64_t i = count; !rc && w->stop == w->from && i-- > low;) {
		const uint64_t raw = vmfs_addr_load(&fs->g, table + i * fs->g.addr_bytes);
		const uint64_t block = first + i * span;
		struct res_place child;

		if (!raw)
			continue;
		if (block >= w->from)
			rc = add_block(w, raw);
		if (!rc && span > 1)
			rc = res_find_pb(fs, raw, &child, NULL);
		if (!rc && span > 1) {
			if (!is_cached(w->inode, child.voff))
				read_ahead(w, table, low, i + 1);
			rc = walk_table(w, child.voff, fs->g.pb_len, block, span / fs->g.pb_len);
			w->table_bytes += fs->g.pb_bytes;
		}
		if (w->set.n == w->set.most || w->table_bytes >= MAX_TABLE_BYTES)
			w->stop = max_u64(w->stop, block);
	}
	return rc;
}

uint64_t bulk_prepare_free(struct vmfs_inode *inode, uint64_t from)
{
	const struct vmfs_geom *g = &inode->fs->g;
	struct walk w = { .inode = inode, .from = from, .stop = from, .set.most = most_clusters(inode->fs) };
	uint32_t cluster, resource;
	struct vmfs_fd fd;

	inode_fd(inode, &fd);
	if (bmap_levels(fd.zla) < 0)
		return from;
	if (!fd.links && !vmfs_fd_addr_decode(inode->id, &cluster, &resource))
		add_cluster(&w.set, &inode->fs->res[VMFS_RES_FD], cluster);
	/* The transaction reports what is wrong with the map. */
	if (walk_table(&w, inode->fd_voff + g->fd_array_off, g->fd_array_len, 0,
		       bmap_capacity(g, fd.zla, 1) / g->fd_array_len))
		return from;
	take_clusters(inode->fs, &w.set);
	return w.stop;
}

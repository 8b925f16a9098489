/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Freeing blocks from the end of a map, as much as one transaction holds at a time.  Blocks that lie
 * in a row in one cluster are given back together.
 */
#include "vmfs/fs/esxi/lfb.h"
#include "vmfs/fs/fs_priv.h"

/* Sectors that one step may still add: cluster, pointer block, FD, its lock's neighbours. */
#define STEP_SECTORS 32u
#define STEP_REVOKES 8u

struct freer {
	struct op *op;
	struct vmfs_inode *inode;
	struct vmfs_fd *fd;
	uint64_t from;
	bool revoke, full;
	uint64_t dirty;                 /* sectors of tables that are still to be cleared */
	struct res *r;                  /* run of resources to give back: first..first+n-1 */
	uint64_t cluster;
	uint32_t first, n;
};

static int flush_run(struct freer *f, struct err *err)
{
	int rc = 0;

	if (f->n)
		rc = res_free(f->op, f->r, f->fd, f->cluster, f->first, f->n, err);
	f->n = 0;
	return rc;
}

static int add_run(struct freer *f, struct res *r, uint64_t cluster, uint32_t resource,
		   struct err *err)
{
	int rc = 0;

	if (f->n && f->r == r && f->cluster == cluster && resource + 1 == f->first) {
		f->first--;
		f->n++;
		return 0;
	}
	if (f->n && f->r == r && f->cluster == cluster && resource == f->first + f->n) {
		f->n++;
		return 0;
	}
	rc = flush_run(f, err);
	f->r = r;
	f->cluster = cluster;
	f->first = resource;
	f->n = 1;
	return rc;
}

static void check_full(struct freer *f)
{
	f->full |= md_txn_sectors(f->op->t) + f->dirty + STEP_SECTORS > md_txn_most(f->op->fs->md) ||
		   md_txn_revokes_left(f->op->t) < STEP_REVOKES;
}

static int check_one(struct vmfs_inode *inode, uint64_t n, const struct vmfs_addr *a,
		     struct err *err)
{
	const char *why = a->cow ? "is shared (copy-on-write)" :
			  a->type == VMFS_ADDR_LFB ? "is a large file block" : NULL;

	return why ? err_set(err, ERR_UNSUPPORTED, "object %#x: block %llu %s and cannot be freed",
			     inode->id, (unsigned long long)n, why) : 0;
}

static int free_one(struct freer *f, uint64_t n, uint64_t raw, struct err *err)
{
	struct res_place p;
	struct vmfs_addr a;
	uint64_t voff;
	int rc = bmap_resolve(f->inode, f->fd, n, raw, &a, &voff, err);

	if (!rc)
		rc = check_one(f->inode, n, &a, err);
	if (!rc)
		rc = res_find(f->op->fs, &a, &p, err);
	if (!rc)
		rc = add_run(f, p.r, p.cluster, p.resource, err);
	if (!rc && f->revoke)
		rc = md_revoke(f->op->t, voff, f->fd->block_size, err);
	if (rc)
		return rc;
	f->fd->num_blocks -= f->fd->num_blocks != 0;
	if (!f->fd->num_blocks)
		f->inode->next_block = 0;
	f->fd->new_since_epoch -= f->fd->new_since_epoch != 0;
	if (a.tbz)
		f->fd->num_tbz -= f->fd->num_tbz != 0;
	check_full(f);
	return 0;
}

static int free_table(struct freer *f, uint64_t voff, uint64_t count, uint64_t first, int level,
		      bool *empty, struct err *err);

/* Everything under the pointer block @raw, whose first block is @first. */
static int free_subtree(struct freer *f, uint64_t raw, uint64_t first, int level, bool *gone,
			struct err *err)
{
	struct vmfs_fs *fs = f->op->fs;
	struct res_place pb;
	bool empty;
	int rc = res_find_pb(fs, raw, &pb, err);

	*gone = false;
	if (!rc)
		rc = free_table(f, pb.voff, fs->g.pb_len, first, level, &empty, err);
	if (!rc && empty && first >= f->from) {
		rc = flush_run(f, err);
		if (!rc)
			rc = bmap_free_pb(f->op, f->fd, &pb, err);
		check_full(f);
		*gone = true;
	}
	return rc;
}

/* Sectors that hold entries [lo, hi) of a table. */
static uint64_t table_sectors(const struct vmfs_geom *g, uint64_t lo, uint64_t hi)
{
	return hi ? (hi - lo) * g->addr_bytes / MD_SECTOR + 2 : 0;
}

/* Free entries of @tab from its end; [*lo, *hi) are then to be cleared. */
static int free_entries(struct freer *f, uint8_t *tab, uint64_t count, uint64_t first, int level,
			uint64_t *lo, uint64_t *hi, bool *empty, struct err *err)
{
	const struct vmfs_geom *g = &f->op->fs->g;
	const uint64_t others = f->dirty;
	uint64_t span = 1;
	int rc = 0;

	for (int l = 0; l < level; l++)
		span *= g->pb_len;
	for (uint64_t i = count; !rc && !f->full && i-- > 0;) {
		uint64_t at = first + i * span, raw = vmfs_addr_load(g, tab + i * g->addr_bytes);
		bool gone = true;

		if (at + span <= f->from) {
			*empty = true;
			break;
		}
		if (raw)
			rc = level ? free_subtree(f, raw, at, level - 1, &gone, err)
				   : free_one(f, at, raw, err);
		if (!rc && raw && gone) {
			vmfs_addr_store(g, tab + i * g->addr_bytes, 0);
			*lo = i;
			*hi = *hi ? *hi : i + 1;
			f->dirty = others + table_sectors(g, *lo, *hi);
		}
		*empty = i == 0 && gone;
	}
	f->dirty = others;
	return rc;
}

/* A table of @count addresses at @voff; @level 0: of blocks.  *empty: nothing at or after from is
 * left in it. */
static int free_table(struct freer *f, uint64_t voff, uint64_t count, uint64_t first, int level,
		      bool *empty, struct err *err)
{
	const struct vmfs_geom *g = &f->op->fs->g;
	uint64_t lo = count, hi = 0;
	size_t len = count * g->addr_bytes;
	MEM_AUTO uint8_t *tab = mem_alloc(len);
	int rc;

	*empty = false;
	if (!tab)
		return err_set(err, ERR_NOMEM, "pointer block");
	rc = md_read(f->op->fs->md, f->op->t, f->inode->fd_voff, voff, tab, len, err);
	if (!rc)
		rc = free_entries(f, tab, count, first, level, &lo, &hi, empty, err);
	/* A table that goes away whole needs no clearing; the FD's own array stays. */
	if (!rc && lo < hi && !(*empty && first >= f->from && count == g->pb_len))
		rc = md_write(f->op->t, f->inode->fd_voff, voff + lo * g->addr_bytes,
			      tab + lo * g->addr_bytes, (hi - lo) * g->addr_bytes, err);
	return rc;
}

int bmap_free_tail(struct op *op, struct vmfs_inode *inode, struct vmfs_fd *fd, uint64_t from,
		   bool revoke, bool *more, struct err *err)
{
	const struct vmfs_geom *g = &op->fs->g;
	struct freer f = { .op = op, .inode = inode, .fd = fd, .from = from, .revoke = revoke };
	int level = bmap_levels(fd->zla);
	bool empty;
	int rc;

	*more = false;
	if (level < 0)
		return 0;
	rc = free_table(&f, inode->fd_voff + g->fd_array_off, g->fd_array_len, 0, level, &empty, err);
	if (!rc)
		rc = flush_run(&f, err);
	*more = f.full;
	return rc;
}

int bmap_free_block(struct op *op, struct vmfs_inode *inode, struct vmfs_fd *fd, uint64_t raw,
		    bool revoke, struct err *err)
{
	struct freer f = { .op = op, .inode = inode, .fd = fd, .revoke = revoke };
	int rc = free_one(&f, 0, raw, err);

	return rc ? rc : flush_run(&f, err);
}

int bmap_check_free(struct vmfs_inode *inode, const struct vmfs_fd *fd, uint64_t from, uint64_t end,
		    struct err *err)
{
	uint64_t checked = UINT64_MAX;
	int rc = 0;

	/* only where such blocks are is the map worth a walk */
	if (bmap_levels(fd->zla) < 0 || (!fd->num_cow && !inode->fs->lfbs[RES_LFB_USED]))
		return 0;
	for (uint64_t n = from; !rc; n++) {
		uint64_t raw, voff;
		struct vmfs_addr a;

		rc = bmap_next(inode, fd, n, end, false, &n, err);
		if (rc || n >= end)
			break;
		rc = bmap_get(inode, NULL, fd, n, &raw, err);
		if (!rc)
			rc = bmap_resolve(inode, fd, n, raw, &a, &voff, err);
		if (!rc && (a.cow || a.type != VMFS_ADDR_LFB)) {
			rc = check_one(inode, n, &a, err);
		} else if (!rc && a.block != checked) {
			checked = a.block;
			rc = lfb_check_used(inode, a.block, err);
		}
	}
	return rc;
}

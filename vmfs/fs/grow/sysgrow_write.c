/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The sectors that a resource file's growth changes. */
#include <string.h>

#include "vmfs/fs/grow/sysgrow_priv.h"

/* ---- the clusters ---- */

static int new_file_voff(const struct sysgrow *g, uint64_t off, uint64_t *voff, struct err *err)
{
	if (off >> g->fs->g.bs_shift >= g->nblocks)
		return err_set(err, ERR_CORRUPT, "system file %#x: offset %#llx is not in its %llu "
			       "blocks", g->sf->fd_addr, (unsigned long long)off,
			       (unsigned long long)g->nblocks);
	*voff = g->sf->block_voff[off >> g->fs->g.bs_shift] + (off & (g->fs->g.bs - 1));
	return 0;
}

/* Sectors of @want that differ from what is there. */
static int write_changed(struct op *op, uint64_t guard, uint64_t voff, const uint8_t *want,
			 size_t len, struct err *err)
{
	uint8_t have[SYSGROW_META_MAX];
	int rc = md_read(op->fs->md, op->t, MD_UNGUARDED, voff, have, len, err);

	for (size_t i = 0; !rc && i < len; i += MD_SECTOR)
		if (memcmp(have + i, want + i, MD_SECTOR))
			rc = md_write(op->t, guard, voff + i, want + i, MD_SECTOR, err);
	return rc;
}

/* Which resources of which kind, and how many there are and were. */
struct counts {
	enum vmfs_res_kind kind;
	const struct vmfs_res_hdr *h, *old;
};

/* New resources are free; new large file blocks are split into those. */
static void add_resources(const struct counts *n, struct vmfs_cluster *cl, uint32_t from, uint32_t to)
{
	for (uint32_t i = from; i < to; i++) {
		if (n->kind == VMFS_RES_LFB)
			cl->split[i / 8] = (uint8_t)(cl->split[i / 8] | 1u << (i % 8));
		else
			vmfs_cluster_set(cl, i, true);
	}
}

static int make_cluster(struct sysgrow *g, struct op *op, const struct counts *n, uint64_t c,
			struct err *err)
{
	const struct vmfs_geom *geom = &g->fs->g;
	struct vmfs_cluster cl = { .num = c, .total = vmfs_res_cluster_total(n->h, c) };
	const uint32_t used = n->kind == VMFS_RES_FB && c == n->old->num_clusters ? g->self : 0;
	uint8_t raw[SYSGROW_META_MAX] = { 0 };
	uint64_t voff;
	int rc;

	add_resources(n, &cl, used, cl.total);
	vmfs_cluster_encode(geom, n->kind, &cl, raw);
	if (used)                       /* the list of keys is empty, so it has room */
		(void)vmfs_cluster_note(geom, n->kind, n->h, raw, 0, used, true, g->inode->id, NULL);
	rc = new_file_voff(g, vmfs_res_cluster_off(geom, n->h, c), &voff, err);
	if (!rc)
		rc = md_txn_lock_new(op->t, voff, vmfs_res_lock_type(n->kind), 1, MD_UNGUARDED, err);
	if (!rc)
		rc = write_changed(op, voff, voff + geom->cluster_meta_off, raw,
				   geom->cluster_meta_bytes, err);
	if (rc)
		err_wrap(err, "new %s cluster %llu", vmfs_res_kind_to_str(n->kind),
			 (unsigned long long)c);
	return rc;
}

/* The last cluster had fewer resources than a cluster has. */
static int fill_cluster(struct sysgrow *g, struct op *op, const struct counts *n, struct err *err)
{
	const struct vmfs_geom *geom = &g->fs->g;
	const uint64_t c = n->old->num_clusters - 1;
	const uint32_t total = vmfs_res_cluster_total(n->h, c);
	struct vmfs_cluster cl;
	uint8_t raw[SYSGROW_META_MAX];
	uint64_t voff;
	int rc = new_file_voff(g, vmfs_res_cluster_off(geom, n->h, c), &voff, err);

	if (!rc)
		rc = md_txn_lock(op->t, voff, vmfs_res_lock_type(n->kind), err);
	if (!rc)
		rc = md_read(g->fs->md, op->t, voff, voff + geom->cluster_meta_off, raw,
			     geom->cluster_meta_bytes, err);
	if (!rc)
		rc = vmfs_cluster_decode(geom, n->kind, raw, geom->cluster_meta_bytes, c,
					 vmfs_res_cluster_total(n->old, c), &cl, err);
	if (rc)
		return rc;
	if (n->kind == g->r->kind)
		g->last_free = cl.free + total - cl.total;
	add_resources(n, &cl, cl.total, total);
	cl.total = total;
	vmfs_cluster_encode(geom, n->kind, &cl, raw);
	return write_changed(op, voff, voff + geom->cluster_meta_off, raw,
			     geom->cluster_meta_bytes, err);
}

static int write_clusters(struct sysgrow *g, struct op *op, const struct counts *n, struct err *err)
{
	int rc = 0;

	if (n->old->num_resources % n->old->r_per_c && n->h->num_resources > n->old->num_resources)
		rc = fill_cluster(g, op, n, err);
	for (uint64_t c = n->old->num_clusters; !rc && c < n->h->num_clusters; c++)
		rc = make_cluster(g, op, n, c, err);
	return rc;
}

/* ---- header and descriptor ---- */

/* What is on disk must be what is in memory: otherwise another host made it grow. */
static int write_header(struct sysgrow *g, struct op *op, const struct counts *n, uint64_t off,
			struct err *err)
{
	const struct vmfs_geom *geom = &g->fs->g;
	struct vmfs_res_hdr now, grown = *n->h;
	uint8_t raw[512];
	uint64_t voff;
	int rc = new_file_voff(g, off, &voff, err);

	if (!rc)
		rc = md_read(g->fs->md, op->t, MD_UNGUARDED, voff, raw, sizeof(raw), err);
	if (!rc)
		rc = vmfs_res_hdr_decode(geom, n->kind, raw, sizeof(raw), &now, err);
	if (!rc && now.num_resources != n->old->num_resources)
		rc = err_set(err, ERR_STALE, "resource file of %ss: %llu resources, expected %llu: "
			     "another host changed it", vmfs_res_kind_to_str(n->kind),
			     (unsigned long long)now.num_resources,
			     (unsigned long long)n->old->num_resources);
	if (rc)
		return rc;
	/* Large file blocks may have been split since the header was loaded. */
	grown.converted_clusters += now.converted_clusters - n->old->converted_clusters;
	vmfs_res_hdr_encode(geom, &grown, raw);
	return md_write(op->t, g->inode->fd_voff, voff, raw, sizeof(raw), err);
}

/* The resources that grow, and those that they are part of. */
int sysgrow_write_resources(struct sysgrow *g, struct op *op, struct err *err)
{
	const struct counts n = { g->r->kind, &g->h, &g->old };
	const struct counts lfb = { VMFS_RES_LFB, &g->lfb_h, &g->lfb_old };
	int rc = 0;

	if (g->lfb)
		rc = write_header(g, op, &lfb, g->lfb->hdr_off, err);
	if (!rc)
		rc = write_header(g, op, &n, g->r->hdr_off, err);
	if (!rc && g->lfb)
		rc = write_clusters(g, op, &lfb, err);
	return rc ? rc : write_clusters(g, op, &n, err);
}

static uint64_t raw_block(const struct sysgrow *g, uint64_t n)
{
	const struct vmfs_addr a = {
		.type = VMFS_ADDR_FB, .block = g->sf->block_voff[n] >> g->fs->g.bs_shift,
	};

	return vmfs_addr_encode(&g->fs->g, &a);
}

/* Addresses of file blocks [from, to) into @dst, as in a descriptor or pointer block. */
static void put_addrs(const struct sysgrow *g, uint8_t *dst, uint64_t from, uint64_t to)
{
	for (uint64_t n = from; n < to; n++, dst += g->fs->g.addr_bytes)
		vmfs_addr_store(&g->fs->g, dst, raw_block(g, n));
}

/* A pointer block of its own, filled with all addresses that belong there. */
static int new_pointer_block(struct sysgrow *g, struct op *op, uint64_t k, uint64_t *raw,
			     struct err *err)
{
	const struct vmfs_geom *geom = &g->fs->g;
	struct res *pool = sysgrow_pointer_pool(g);
	MEM_AUTO uint8_t *buf = mem_aligned(4096, geom->pb_bytes);
	struct vmfs_addr a;
	uint64_t voff;
	int rc;

	if (!buf)
		return err_set(err, ERR_NOMEM, "pointer block");
	rc = res_alloc(op, pool, &g->inode->fd, UINT64_MAX, &a.cluster, &a.resource, NULL, err);
	if (!rc)
		rc = res_voff(g->fs, pool, a.cluster, a.resource, &voff, err);
	if (rc)
		return rc;
	put_addrs(g, buf, k * geom->pb_len, min_u64((k + 1) * geom->pb_len, g->nblocks));
	rc = fs_write_metadata(g->fs, buf, geom->pb_bytes, voff, err);
	md_forget(g->fs->md, voff, geom->pb_bytes);
	md_txn_needs_data_flush(op->t);
	res_address(pool, a.cluster, a.resource, &a);
	*raw = vmfs_addr_encode(geom, &a);
	return rc;
}

/* New addresses into a pointer block that the file has. */
static int extend_pointer_block(struct sysgrow *g, struct op *op, uint64_t k, uint64_t raw,
				struct err *err)
{
	const struct vmfs_geom *geom = &g->fs->g;
	const uint64_t from = max_u64(k * geom->pb_len, g->sf->nblocks);
	const uint64_t to = min_u64((k + 1) * geom->pb_len, g->nblocks);
	uint8_t buf[SYSGROW_BLOCKS * 8];
	struct res_place pb;
	int rc;

	if (from >= to)
		return 0;
	rc = res_find_pb(g->fs, raw, &pb, err);
	if (rc)
		return rc;
	put_addrs(g, buf, from, to);
	return md_write(op->t, g->inode->fd_voff, pb.voff + from % geom->pb_len * geom->addr_bytes, buf,
			(to - from) * geom->addr_bytes, err);
}

/* The file is, or becomes, mapped through pointer blocks. */
static int write_indirect(struct sysgrow *g, struct op *op, struct vmfs_fd *fd, struct err *err)
{
	const struct vmfs_geom *geom = &g->fs->g;
	const bool had = fd->zla != VMFS_ZLA_FB;
	const uint64_t voff = g->inode->fd_voff + geom->fd_array_off;
	const size_t len = (size_t)geom->fd_array_len * geom->addr_bytes;
	uint8_t array[VMFS_MAX_FDARRAY * 8] = { 0 };
	int rc = had ? md_read(g->fs->md, op->t, g->inode->fd_voff, voff, array, len, err) : 0;

	for (uint64_t k = 0; !rc && k < div_up(g->nblocks, geom->pb_len); k++) {
		uint8_t *p = array + k * geom->addr_bytes;
		uint64_t raw = vmfs_addr_load(geom, p);

		if (raw) {
			rc = extend_pointer_block(g, op, k, raw, err);
			continue;
		}
		rc = new_pointer_block(g, op, k, &raw, err);
		vmfs_addr_store(geom, p, raw);
		fd->num_pointer_blocks++;
	}
	if (!had)
		fd->zla = VMFS_ZLA_PB2;
	if (g->fs->g.fd_flag_blocks && fd->addr == VMFS_FD_SBC)
		fd->flags |= VMFS_FD_SMALL_BLOCKS;
	return rc ? rc : md_write(op->t, g->inode->fd_voff, voff, array, len, err);
}

static int write_direct(struct sysgrow *g, struct op *op, struct err *err)
{
	const struct vmfs_geom *geom = &g->fs->g;
	uint8_t buf[SYSGROW_BLOCKS * 8];

	put_addrs(g, buf, g->sf->nblocks, g->nblocks);
	return md_write(op->t, g->inode->fd_voff, g->inode->fd_voff + geom->fd_array_off +
			g->sf->nblocks * geom->addr_bytes, buf,
			(g->nblocks - g->sf->nblocks) * geom->addr_bytes, err);
}

int sysgrow_write_fd(struct sysgrow *g, struct op *op, struct vmfs_fd *fd, struct err *err)
{
	const uint64_t added = g->nblocks - g->sf->nblocks;
	int rc = 0;

	if (added && (fd->zla != VMFS_ZLA_FB || g->nblocks > g->fs->g.fd_array_len))
		rc = write_indirect(g, op, fd, err);
	else if (added)
		rc = write_direct(g, op, err);
	fd->length = g->length;
	fd->num_blocks += added;
	fd->new_since_epoch += added;
	fd->ctime = op->now;
	return rc ? rc : op_put_fd(op, g->inode, err);
}

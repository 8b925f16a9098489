/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* System files: loaded by their own descriptors, all blocks in memory; and resources inside them. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fsck/ctx.h"

uint32_t fsck_system_fd(const struct fsck_ctx *c, unsigned slot)
{
	if (!c->g.dense_sb && slot == 6)
		return c->desc.pb2_fd_addr;
	if (!c->g.dense_sb && slot == 7)
		return c->desc.sdd_fd_addr;
	return vmfs_fd_addr_encode(0, slot);
}

const char *fsck_system_name(unsigned slot)
{
	static const char *const names[] = {
		NULL, ".fbb.sf", ".fdc.sf", ".pbc.sf", ".sbc.sf", ".vh.sf", ".pb2.sf", ".sdd.sf",
		".jbc.sf", ".unmap.sf", ".dfd.sf",
	};

	return slot < ARRAY_LEN(names) ? names[slot] : NULL;
}

struct load {
	struct fsck_file *f;
	uint64_t next;                  /* file block that must come next */
	bool hole;
};

static int load_block(struct fsck_map *m, const struct vmfs_addr *a, struct fsck_res *r,
		      uint64_t index, uint64_t pos, unsigned level)
{
	struct load *l = m->user;

	(void)a;
	if (level)
		return 0;
	if (pos >= l->f->nblocks)
		return 0;               /* allocated ahead of the length */
	if (pos != l->next) {
		l->hole = true;
		return -ERANGE;
	}
	if (r->kind == VMFS_RES_LFB)
		index = (index << fsck_lfb_shift(m->c)) +
			(pos & ((1u << fsck_lfb_shift(m->c)) - 1));
	l->f->blocks[l->next++] = (uint32_t)index;
	return 0;
}

static int cmp_u32(const void *a, const void *b)
{
	uint32_t x = *(const uint32_t *)a, y = *(const uint32_t *)b;

	return x < y ? -1 : x > y;
}

/* No two blocks of a system file may be the same: what bounds the check's work by the volume. */
static int check_distinct(const struct fsck_file *f, struct err *err)
{
	MEM_AUTO uint32_t *copy = mem_calloc(f->nblocks ? (size_t)f->nblocks : 1, sizeof(*copy));

	if (!copy)
		return err_set(err, ERR_NOMEM, "no memory for the blocks of %s", f->name);
	memcpy(copy, f->blocks, (size_t)f->nblocks * sizeof(*copy));
	qsort(copy, (size_t)f->nblocks, sizeof(*copy), cmp_u32);
	for (uint64_t i = 1; i < f->nblocks; i++)
		if (copy[i] == copy[i - 1])
			return err_set(err, ERR_CORRUPT, "file block %u is in it twice", copy[i]);
	return 0;
}

static int load_blocks(struct fsck_ctx *c, struct fsck_file *f, const struct vmfs_fd *fd,
		       const uint8_t *buf, struct err *err)
{
	struct load l = { .f = f };
	struct fsck_map m = { .c = c, .fd_addr = f->fd_addr, .visit = load_block, .user = &l };
	uint64_t max;
	int levels = fsck_map_levels(&c->g, fd->zla, &max);
	int r;

	if (levels < 0 || levels > 1 || fd->zla == VMFS_ZLA_SB || fd->zla == VMFS_ZLA_RESIDENT)
		return err_set(err, ERR_CORRUPT, "its map (%s) is not one of a system file",
			       vmfs_zla_to_str(fd->zla));
	f->length = fd->length;
	f->nblocks = div_up(fd->length, c->g.bs);
	if (f->nblocks > max || f->nblocks > c->g.blocks)
		return err_set(err, ERR_CORRUPT, "length %llu, expected at most %llu blocks",
			       ULL(fd->length), ULL(min_u64(max, c->g.blocks)));
	f->blocks = mem_calloc(f->nblocks ? (size_t)f->nblocks : 1, sizeof(*f->blocks));
	if (!f->blocks)
		return err_set(err, ERR_NOMEM, "no memory for %llu block addresses",
			       ULL(f->nblocks));
	r = fsck_map_walk(&m, fd, buf);
	if (m.bad) {
		if (err)
			*err = m.why;
		return -EUCLEAN;
	}
	if (r == -ENOMEM)
		return err_set(err, ERR_NOMEM, "no memory for pointer blocks");
	if (l.hole || l.next != f->nblocks)
		return err_set(err, ERR_CORRUPT, "no block at file offset %llu, length %llu",
			       ULL(l.next * c->g.bs), ULL(f->length));
	return check_distinct(f, err);
}

/* -EUCLEAN: the descriptor or the map is not good, @err says how. */
int fsck_file_load(struct fsck_ctx *c, unsigned slot, struct fsck_file *f, struct err *err)
{
	const struct vmfs_geom *g = &c->g;
	uint64_t voff = vmfs_geom_system_fd_voff(g, slot);
	MEM_AUTO uint8_t *buf = mem_alloc(g->fd_bytes);
	struct vmfs_fd fd;
	int r;

	f->name = fsck_system_name(slot);
	f->fd_addr = fsck_system_fd(c, slot);
	if (slot == 6 && !g->dense_sb)  /* an upgraded volume has it anywhere */
		voff = c->desc.pb2_voff;
	if (!buf)
		return err_set(err, ERR_NOMEM, "no memory for a file descriptor");
	if (!range_ok(voff, g->fd_bytes, g->volume_bytes))
		return err_set(err, ERR_CORRUPT, "its descriptor is at %#llx, outside the volume",
			       ULL(voff));
	r = fsck_read(c, voff, buf, g->fd_bytes, f->name);
	if (r)
		return err_set(err, ERR_IO, "its descriptor at %#llx cannot be read", ULL(voff));
	r = vmfs_fd_decode(g, buf + g->fd_meta_off, 512, f->fd_addr, &fd, err);
	if (r)
		return r;
	if (fd.type != VMFS_FD_SYSTEM || !fd.links)
		return err_set(err, ERR_CORRUPT, "its descriptor at %#llx is a %s with %u links",
			       ULL(voff), vmfs_fd_type_to_str(fd.type), fd.links);
	return load_blocks(c, f, &fd, buf, err);
}

uint64_t fsck_file_voff(const struct fsck_ctx *c, const struct fsck_file *f, uint64_t off)
{
	return (uint64_t)f->blocks[off / c->g.bs] * c->g.bs + off % c->g.bs;
}

/* How many of the @len bytes from @off on are contiguous on the volume. */
static uint64_t file_run(const struct fsck_ctx *c, const struct fsck_file *f, uint64_t off,
			 uint64_t len)
{
	uint64_t i = off / c->g.bs, run = c->g.bs - off % c->g.bs;

	for (; run < len && i + 1 < f->nblocks && f->blocks[i + 1] == f->blocks[i] + 1; i++)
		run += c->g.bs;
	return min_u64(run, len);
}

int fsck_file_read(struct fsck_ctx *c, const struct fsck_file *f, uint64_t off, void *buf,
		   size_t len)
{
	uint8_t *p = buf;

	while (len) {
		size_t n;
		int r;

		if (off / c->g.bs >= f->nblocks)
			return -ERANGE;
		n = (size_t)file_run(c, f, off, len);
		r = fsck_read(c, fsck_file_voff(c, f, off), p, n, f->name);
		if (r)
			return r;
		p += n;
		off += n;
		len -= n;
	}
	return 0;
}

uint64_t fsck_res_voff(const struct fsck_ctx *c, const struct fsck_res *r, uint64_t index)
{
	if (r->kind == VMFS_RES_FB)
		return index * c->g.bs;
	if (r->kind == VMFS_RES_LFB)
		return (index << fsck_lfb_shift(c)) * c->g.bs;
	return fsck_file_voff(c, &r->file,
			 vmfs_res_resource_off(&c->g, &r->hdr, index / r->hdr.r_per_c,
					       (uint32_t)(index % r->hdr.r_per_c)));
}

/* Read the window that @index is in. */
static void fill_window(struct fsck_ctx *c, struct fsck_res *r, uint64_t index)
{
	struct fsck_window *w = &r->window;
	uint64_t cluster = index / r->hdr.r_per_c;
	uint32_t in = (uint32_t)(index % r->hdr.r_per_c), total, n;

	in -= in % w->n;
	total = vmfs_res_cluster_total(&r->hdr, cluster);
	n = total - in < w->n ? total - in : w->n;
	w->first = cluster * r->hdr.r_per_c + in;
	w->valid = true;
	w->unreadable = fsck_file_read(c, &r->file,
				       vmfs_res_resource_off(&c->g, &r->hdr, cluster, in), w->buf,
				       (size_t)n * r->hdr.resource_bytes) != 0;
}

/* A resource that crosses a block boundary need not be contiguous on the volume. */
static const uint8_t *already_read(struct fsck_ctx *c, const struct fsck_res *r, uint64_t index)
{
	const uint64_t voff = fsck_res_voff(c, r, index), len = r->hdr.resource_bytes;

	return voff % c->g.bs + len <= c->g.bs ? fsck_ahead_get(c->ahead, voff, len) : NULL;
}

const uint8_t *fsck_res_get(struct fsck_ctx *c, struct fsck_res *r, uint64_t index)
{
	struct fsck_window *w = &r->window;
	uint32_t in = (uint32_t)(index % r->hdr.r_per_c);
	const uint8_t *ready = r->kind == VMFS_RES_FD ? already_read(c, r, index) : NULL;

	if (ready)
		return ready;
	if (!w->buf) {
		w->n = (uint32_t)min_u64(r->hdr.r_per_c,
					 max_u64(FSCK_READ_BYTES / r->hdr.resource_bytes, 1));
		w->buf = mem_aligned(4096, (size_t)w->n * r->hdr.resource_bytes);
		if (!w->buf)
			return NULL;
	}
	/* windows begin at multiples of their size in the cluster */
	if (!w->valid || w->first != index - in % w->n)
		fill_window(c, r, index);
	if (w->unreadable)
		return NULL;
	return w->buf + (size_t)(index - w->first) * r->hdr.resource_bytes;
}

bool fsck_res_trusted(const struct fsck_res *r, uint64_t index)
{
	return !bitmap_get(&r->untrusted, index / r->hdr.r_per_c);
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Finds the files of the rescue view: in .fdc.sf, and by a scan of the volume. */
#include "fsck/rescue/view.h"

static struct vmfs_catalog_file *add_file(struct view *v, const struct vmfs_fd *fd, uint64_t voff)
{
	struct vmfs_catalog *c = &v->catalog;

	if (!repair_grow(&v->rp, &c->files, c->count, sizeof(*c->files)))
		return NULL;
	c->files[c->count] = (struct vmfs_catalog_file){ .fd = *fd, .fd_voff = voff };
	return &c->files[c->count++];
}

static uint32_t invent_id(struct view *v)
{
	return VIEW_LOST_FOUND_ID + VIEW_ID_STEP * v->invented_ids++;
}

struct vmfs_catalog_file *view_invent_file(struct view *v, enum vmfs_fd_type type)
{
	struct repair_file f = { .addr = invent_id(v) };

	repair_init_file(&v->rp, &f, type, type == VMFS_FD_DIR ? 0755 : 0600);
	f.fd.atime = f.fd.mtime = f.fd.ctime = 0;
	return add_file(v, &f.fd, 0);
}

/* The directory entry of a file that is left out here is listed as a loss. */
static void add_descriptor(struct view *v, const struct vmfs_fd *fd, uint64_t voff)
{
	const struct vmfs_geom *g = &v->rp.c.g;
	uint64_t blocks;
	const bool has_map =
		fsck_map_levels(g, fd->zla, &blocks) >= 0 && (fd->block_size == g->bs || fd->block_size == g->sb_bytes);

	if (fd->addr >= VIEW_LOST_FOUND_ID)
		return;
	if (!fd->links)
		v->result.deleted++;
	else if ((has_map || fd->type == VMFS_FD_RDM) && (fd->addr != VMFS_FD_ROOT || fd->type == VMFS_FD_DIR))
		add_file(v, fd, voff);
}

/* A failing disk should not have to read all 128 MiB of .fdc.sf. */
static bool is_surely_free(struct repair *rp, uint64_t index)
{
	const struct fsck_res *res = &rp->c.res[VMFS_RES_FD];

	return rp->c.rep->complete && !repair_found(rp, FSCK_LOST) && !repair_found(rp, FSCK_FD_FREE) &&
	       fsck_res_trusted(res, index) && bitmap_get(&res->free, index);
}

static void read_descriptor_file(struct view *v)
{
	struct repair *rp = &v->rp;
	const struct fsck_res *res = &rp->c.res[VMFS_RES_FD];
	struct repair_file f;

	for (uint64_t i = 0; res->usable && !rp->rc && i < res->count; i++) {
		repair_progress(rp, "reading file descriptors", i, res->count);
		if (is_surely_free(rp, i) && !v->params.counts_deleted)
			continue;
		repair_load(rp, i, &f);
		if (f.fd.links && is_surely_free(rp, i))
			continue;
		if (f.fd.addr == f.addr && (le64_at(f.raw + offsetof(struct lock_disk, addr)) == f.voff ||
					    repair_fd_has(rp, i, FSCK_FD_ALIVE)))
			add_descriptor(v, &f.fd, f.voff);
	}
}

/* Takes a descriptor from a block that the map of .fdc.sf no longer lists. */
static void examine_descriptor(struct view *v, const uint8_t *raw, uint64_t voff)
{
	const struct fsck_ctx *c = &v->rp.c;
	uint32_t cluster, resource;
	struct vmfs_fd fd;

	if (le32_at(raw) != LOCK_TYPE_FD || le64_at(raw + offsetof(struct lock_disk, addr)) != voff)
		return;
	/* The decoder fills in every field before it validates them. */
	(void)vmfs_fd_decode(&c->g, raw + c->g.fd_meta_off, 512, le32_at(raw + c->g.fd_meta_off), &fd, NULL);
	if (!vmfs_fd_addr_decode(fd.addr, &cluster, &resource) &&
	    (!c->res[VMFS_RES_FD].usable || fsck_fd_index(c, fd.addr) == UINT64_MAX))
		add_descriptor(v, &fd, voff);
}

static void scan_volume(struct view *v)
{
	struct repair *rp = &v->rp;
	const struct vmfs_geom *g = &rp->c.g;
	MEM_AUTO uint8_t *buf = repair_alloc(rp, MIB);

	if (bitmap_init(&v->claimed, g->blocks))
		REPAIR_FAIL(rp, ERR_NOMEM, "cannot scan the volume: out of memory");
	for (uint64_t voff = 0; buf && !rp->rc && voff + MIB <= g->volume_bytes; voff += MIB) {
		repair_progress(rp, "scanning for lost files", voff, g->volume_bytes);
		repair_read(rp, voff, buf, MIB);
		for (size_t at = 0; at < MIB; at += g->fd_bytes)
			examine_descriptor(v, buf + at, voff + at);
		for (size_t at = 0; at + g->pb_bytes <= MIB; at += g->pb_bytes)
			if (view_is_pointer_block(v, buf + at, voff + at))
				REPAIR_TRY(rp, ranges_add(&v->pointer_blocks, voff + at, voff + at + 1, &rp->err));
	}
}

static int by_id(const void *a, const void *b)
{
	const struct vmfs_catalog_file *x = a, *y = b;

	if (x->fd.addr != y->fd.addr)
		return x->fd.addr < y->fd.addr ? -1 : 1;
	return (x->fd.ctime < y->fd.ctime) - (x->fd.ctime > y->fd.ctime);
}

/* A scan also finds descriptors of earlier volumes.  The newest one keeps the address, and with it the name. */
static void make_ids_unique(struct view *v)
{
	struct vmfs_catalog *c = &v->catalog;
	struct vmfs_catalog_file *root;
	bool has_root;

	qsort(c->files, c->count, sizeof(*c->files), by_id);
	has_root = vmfs_catalog_find(c, VMFS_FD_ROOT);
	for (size_t i = c->count - 1; i > 0; i--) {
		if (c->files[i].fd.addr != c->files[i - 1].fd.addr)
			continue;
		repair_lost_file(&v->rp, c->files[i].fd.addr, NULL, "another file descriptor has the same address");
		c->files[i].fd.addr = invent_id(v);
	}
	root = has_root ? NULL : view_invent_file(v, VMFS_FD_DIR);
	if (root)
		root->fd.addr = VMFS_FD_ROOT;
}

void view_find_files(struct view *v)
{
	struct repair *rp = &v->rp;
	struct vmfs_catalog *c = &v->catalog;

	/* File block addresses need no resource file. */
	rp->c.res[VMFS_RES_FB].usable = true;
	rp->c.res[VMFS_RES_FB].count = rp->c.g.blocks;
	rp->c.res[VMFS_RES_LFB].usable = rp->c.g.lfb;
	if (!view_invent_file(v, VMFS_FD_DIR)) /* the first one gets VIEW_LOST_FOUND_ID */
		return;
	read_descriptor_file(v);
	if (v->params.scan || rp->descriptors_lost || !rp->c.res[VMFS_RES_FD].usable)
		scan_volume(v);
	make_ids_unique(v);
	for (size_t i = 0; !rp->rc && i < c->count; i++) {
		struct repair_file f;

		repair_progress(rp, "reading block maps", i, c->count);
		if (!c->files[i].fd_voff)
			continue;
		repair_load_at(rp, c->files[i].fd_voff, c->files[i].fd.addr, &f);
		f.fd = c->files[i].fd;
		view_map_file(v, &c->files[i], &f);
	}
	for (size_t i = 0; !rp->rc && i < v->pointer_blocks.n; i++)
		view_map_pointer_block(v, v->pointer_blocks.v[i].off);
	qsort(c->files, c->count, sizeof(*c->files), by_id);
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Turns block maps into the extents of the rescue view, and lists the ranges that are lost or doubtful. */
#include "common/mutation.h"
#include "fsck/rescue/view.h"

#define MIN_SCATTERED_BLOCKS 8u

struct mapping {
	struct view *v;
	struct vmfs_catalog_file *file;
	bool has_unreadable_part;
};

static void append(struct mapping *m, const struct vmfs_extent *e)
{
	struct vmfs_catalog_file *file = m->file;
	struct vmfs_extent *last = file->nextents ? &file->extents[file->nextents - 1] : NULL;

	if (last && last->kind == e->kind && last->file_off + last->len == e->file_off &&
	    last->volume_off + last->len == e->volume_off)
		last->len += e->len;
	else if (repair_grow(&m->v->rp, &file->extents, file->nextents, sizeof(*e)))
		file->extents[file->nextents++] = *e;
}

/* A sub-block of VMFS-3 may lie across two file blocks that are not adjacent. */
static uint64_t locate(const struct fsck_ctx *c, const struct repair_block *b, uint64_t at, uint64_t *len)
{
	uint64_t off;

	if (b->res->kind != VMFS_RES_SB)
		return b->voff + at;
	off = vmfs_res_resource_off(&c->g, &b->res->hdr, b->addr.cluster, b->addr.resource) + at;
	*len = min_u64(*len, c->g.bs - off % c->g.bs);
	return fsck_file_voff(c, &b->res->file, off);
}

static void add_data(struct mapping *m, const struct repair_file *f, const struct repair_block *b, uint64_t len)
{
	for (uint64_t at = 0, run; at < len; at += run) {
		const char *why;
		uint64_t voff;

		run = len - at;
		voff = locate(&m->v->rp.c, b, at, &run);
		why = view_why_unreadable(m->v, voff, &run);
		if (why && MUTATED(R2_LOSS_NOT_LISTED))
			continue;
		if (why) {
			m->has_unreadable_part = true;
			repair_loss(&m->v->rp, f, b->off + at, run, why);
		} else {
			append(m, &(struct vmfs_extent){ VMFS_EXT_DATA, b->off + at, run, voff });
		}
	}
}

/* What belongs to a file is no lost pointer block.  Those lie in the blocks of system files, though. */
static void claim(struct view *v, const struct repair_file *f, const struct repair_block *b)
{
	if (!v->claimed.w || !f->voff)
		return;
	if (b->level || f->fd.type != VMFS_FD_SYSTEM)
		REPAIR_TRY(&v->rp,
			   ranges_remove(&v->pointer_blocks, b->voff, b->voff + (b->level ? 1 : b->len), &v->rp.err));
	bitmap_set(&v->claimed, b->voff / v->rp.c.g.bs);
}

static bool map_block(struct repair *rp, struct repair_file *f, struct repair_block *b, void *user)
{
	struct mapping *m = user;
	const uint64_t len = b->off < f->fd.length ? min_u64(b->len, f->fd.length - b->off) : 0;

	if (!b->res) {
		repair_loss(rp, f, b->off, len, "invalid block address; filled with zeroes");
		return false;
	}
	claim(m->v, f, b);
	if (b->voff < rp->overwritten && !repair_fd_has(rp, fsck_fd_index(&rp->c, f->addr), FSCK_FD_SHAPE))
		repair_loss(rp, f, b->off, len, "stored in the overwritten start of the device");
	else if (rp->unproven && b->voff >= rp->unproven && !b->addr.tbz && view_is_readable(m->v, b->voff, 1))
		repair_loss(rp, f, b->off, len, "may be on another extent; filled from the end of this device");
	else if (!b->addr.tbz && ranges_find(&m->v->assumed, b->voff, b->voff + 1, NULL))
		repair_loss(rp, f, b->off, len, "read from an extent whose position in the volume is assumed");
	if (!b->level && len && b->addr.tbz)
		append(m, &(struct vmfs_extent){ VMFS_EXT_TBZ, b->off, len, b->voff });
	else if (!b->level)
		add_data(m, f, b, len);
	return len != 0;
}

/* Fields that no repair step has seen, because the check stopped early or a scan found the descriptor. */
static void correct_fields(struct view *v, struct repair_file *f)
{
	const struct vmfs_geom *g = &v->rp.c.g;
	const bool resident = f->fd.zla == VMFS_ZLA_RESIDENT;

	if (f->fd.type < VMFS_FD_DIR || f->fd.type > VMFS_FD_RDM) {
		f->fd.type = VMFS_FD_FILE;
		repair_lost_file(&v->rp, f->addr, NULL, "the file descriptor was partly overwritten");
	}
	if (f->fd.length > (resident ? g->fd_data_bytes : g->max_file_bytes)) {
		f->fd.length = resident ? g->fd_data_bytes
					: min_u64(repair_walk(&v->rp, f, NULL, NULL).end, g->max_file_bytes);
		repair_lost_file(&v->rp, f->addr, NULL,
				 "the length was invalid; the file now ends with its last block");
	}
}

void view_map_file(struct view *v, struct vmfs_catalog_file *file, struct repair_file *f)
{
	struct repair *rp = &v->rp;
	struct mapping m = { .v = v, .file = file };
	struct repair_counts n;

	if (f->fd.type == VMFS_FD_RDM)
		return;
	correct_fields(v, f);
	file->fd = f->fd;
	n = repair_walk(rp, f, map_block, &m);
	if (f->fd.zla == VMFS_ZLA_RESIDENT) {
		struct repair_block inside = { .len = rp->c.g.fd_data_bytes,
					       .res = &rp->c.res[VMFS_RES_FD],
					       .voff = f->voff + rp->c.g.fd_data_off };

		map_block(rp, f, &inside, &m);
	}
	repair_report_counts(rp, f, &n);
	repair_report_foreign(rp, f);
	if (f->fd.type == VMFS_FD_DIR && (m.has_unreadable_part || n.invalid || n.data < f->fd.num_blocks))
		repair_lost_file(rp, f->addr, NULL, "part of the directory is unreadable; files may be missing");
	if (f->fd.type == VMFS_FD_FILE && rp->doubt)
		repair_lost_file(rp, f->addr, NULL, rp->doubt);
	else if (f->fd.type == VMFS_FD_FILE && view_was_being_written(v, f))
		repair_lost_file(
			rp, f->addr, NULL,
			"it was open on a host whose journal cannot be replayed; its newest data may be missing");
}

/* Fills @b from entry @i of a pointer block.  Returns false for an invalid address. */
static bool resolve_entry(struct view *v, const uint8_t *entries, uint32_t i, struct repair_block *b)
{
	const struct vmfs_geom *g = &v->rp.c.g;

	*b = (struct repair_block){ .raw = vmfs_addr_load(g, entries + (size_t)i * g->addr_bytes),
				    .off = i * g->bs,
				    .len = g->bs,
				    .res = &v->rp.c.res[VMFS_RES_FB] };
	if (!b->raw)
		return true;
	return !vmfs_addr_decode(g, b->raw, &b->addr, NULL) && !vmfs_file_block_voff(g, &b->addr, i, &b->voff, NULL) &&
	       b->voff > g->fdc_base && b->voff < g->blocks * g->bs;
}

static bool is_in_pointer_pool(const struct fsck_ctx *c, uint64_t voff)
{
	const struct fsck_file *pool = &c->res[c->g.pb_type[1] == VMFS_ADDR_SB ? VMFS_RES_SB : VMFS_RES_PB].file;

	for (uint64_t i = 0; pool->blocks && i < pool->nblocks; i++)
		if (pool->blocks[i] == voff / c->g.bs)
			return true;
	return false;
}

static bool repeats_a_block(struct view *v, const uint8_t *entries)
{
	struct ranges seen = { 0 };
	struct repair_block b;
	bool repeats = false;

	for (uint32_t i = 0; i < v->rp.c.g.pb_len && !repeats; i++) {
		if (!resolve_entry(v, entries, i, &b) || !b.raw)
			continue;
		repeats = ranges_find(&seen, b.voff, b.voff + b.len, NULL);
		REPAIR_TRY(&v->rp, ranges_add(&seen, b.voff, b.voff + b.len, &v->rp.err));
	}
	ranges_free(&seen);
	return repeats;
}

bool view_is_pointer_block(struct view *v, const uint8_t *entries, uint64_t voff)
{
	const struct vmfs_geom *g = &v->rp.c.g;
	bool has_neighbours = false;
	uint64_t previous = 0;
	uint32_t blocks = 0;

	if (mem_is_zero(entries, g->pb_bytes))
		return false;
	for (uint32_t i = 0; i < g->pb_len; i++) {
		struct repair_block b;

		if (!resolve_entry(v, entries, i, &b) || (b.raw && b.voff == previous))
			return false;
		if (!b.raw)
			continue;
		has_neighbours |= b.voff == previous + g->bs;
		previous = b.voff;
		blocks++;
	}
	if (has_neighbours)
		return true;
	/* An interleaved disk has none.  But a few numbers in a guest's data can pass as addresses. */
	return (blocks >= MIN_SCATTERED_BLOCKS || is_in_pointer_pool(&v->rp.c, voff)) && !repeats_a_block(v, entries);
}

void view_map_pointer_block(struct view *v, uint64_t voff)
{
	struct repair *rp = &v->rp;
	const struct vmfs_geom *g = &rp->c.g;
	MEM_AUTO uint8_t *entries = repair_alloc(rp, g->pb_bytes);
	struct mapping m = { .v = v };
	uint64_t ownerless = 0, length = 0;
	struct repair_file f = { 0 };
	struct repair_block b;

	if (!entries)
		return;
	repair_read(rp, voff, entries, g->pb_bytes);
	for (uint32_t i = 0; i < g->pb_len; i++) {
		if (!resolve_entry(v, entries, i, &b) || !b.raw)
			continue;
		ownerless += !b.addr.tbz && !bitmap_get(&v->claimed, b.voff / g->bs);
		length = b.off + b.len;
	}
	m.file = ownerless ? view_invent_file(v, VMFS_FD_FILE) : NULL;
	if (!m.file)
		return;
	m.file->fd.length = length;
	m.file->fd.num_blocks = ownerless;
	f.fd = m.file->fd;
	f.addr = f.fd.addr;
	repair_lost_file(rp, f.addr, NULL, "a pointer block without a file; it maps a part of a lost or deleted disk");
	for (uint32_t i = 0; i < g->pb_len; i++) {
		if (!resolve_entry(v, entries, i, &b) || !b.raw)
			continue;
		if (bitmap_get(&v->claimed, b.voff / g->bs))
			repair_loss(rp, &f, b.off, b.len, "now belongs to another file; may hold foreign data");
		map_block(rp, &f, &b, &m);
	}
}

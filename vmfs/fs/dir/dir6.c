/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Directories of VMFS-6 (vmfs.md 8.2): entries found by a hash table in the header block. */
#include "vmfs/fs/dir/dir6.h"

/* ---- the header ---- */

/* After another host's change, a lookup would fetch the header, a hash cell, the map and an entry one by one. */
static void prefetch_start(const struct d6 *x)
{
	uint8_t byte;

	if (!atomic_load(&x->dir->fs->crowd) || x->t || !dir_read(x->dir, MD_CACHED_ONLY, x->fd, 0, &byte, 1, NULL))
		return;
	if (dir_prefetch(x->dir, NULL, x->fd, 0) <= VMFS_DIR6_BLOCKS_OFF)
		dir_prefetch(x->dir, NULL, x->fd, VMFS_DIR6_BLOCKS_OFF);
}

int d6_open(struct d6 *x, struct vmfs_inode *dir, struct md_txn *t, const struct vmfs_fd *fd,
	    struct err *err)
{
	const struct vmfs_geom *g = &dir->fs->g;
	const uint64_t most = (uint64_t)VMFS_DIR6_MAX_MAPS * vmfs_dir6_map_blocks(g);
	uint8_t raw[sizeof(struct vmfs_dir6_hdr_disk)];
	uint64_t bytes;
	int rc;

	*x = (struct d6){ .dir = dir, .t = t, .fd = fd };
	if (mul_overflow(fd->num_blocks, fd->block_size, &bytes) || bytes < VMFS_DIR6_EMPTY_BYTES(g))
		return err_set(err, ERR_CORRUPT, "directory %#x: %llu blocks of %llu bytes", dir->id,
			       (unsigned long long)fd->num_blocks,
			       (unsigned long long)fd->block_size);
	x->limit = (uint32_t)min_u64((bytes - VMFS_DIR6_BLOCKS_OFF) / g->md_align, most);
	prefetch_start(x);
	rc = d6_read(x, 0, raw, sizeof(raw), err);
	if (!rc)
		rc = vmfs_dir6_hdr_decode(raw, sizeof(raw), &x->h, err);
	for (unsigned i = 0; !rc && i < x->h.num_maps; i++)
		if (x->h.map[i] >= x->limit)
			rc = err_set(err, ERR_CORRUPT, "allocation map %u in block %u of %u", i,
				     x->h.map[i], x->limit);
	if (rc)
		err_wrap(err, "directory %#x", dir->id);
	return rc;
}

int d6_open_op(struct d6 *x, struct vmfs_inode *dir, struct op *op, struct vmfs_fd *fd,
	       struct err *err)
{
	int rc = d6_open(x, dir, op->t, fd, err);

	x->op = op;
	x->wfd = fd;
	return rc;
}

int d6_put_hdr(struct d6 *x, struct err *err)
{
	struct vmfs_dir6_hdr_disk raw;
	int rc = d6_read(x, 0, &raw, sizeof(raw), err);

	if (rc)
		return rc;
	vmfs_dir6_hdr_encode(&x->h, &raw);
	/* only the sectors that change */
	return d6_write(x, 0, &raw, offsetof(struct vmfs_dir6_hdr_disk, map) + 4 * x->h.num_maps, err);
}

/* ---- reading ---- */

static int dir6_find(struct vmfs_inode *dir, struct md_txn *t, const struct vmfs_fd *fd,
		     const char *name, struct vmfs_dirent *de, struct err *err)
{
	struct d6_pos p;
	struct d6 x;
	int rc = d6_open(&x, dir, t, fd, err);

	if (!rc && d6_is_root(&x)) {
		rc = d6_find_system(&x, name, de, err);
		if (rc != -ENOENT)
			return rc;
		rc = 0;
	}
	if (!rc)
		rc = d6_locate(&x, name, &p, err);
	if (rc)
		return rc;
	if (!p.found)
		return err_set(err, ERR_NOT_FOUND, "no \"%s\" in directory %#x", name, dir->id);
	*de = p.e.d;
	return 0;
}

/* One of the header's two entries. */
static int header_entry(struct d6 *x, uint64_t off, const char *name, struct vmfs_dirent *de,
			struct err *err)
{
	uint8_t raw[VMFS_DIRENT6_BYTES];
	struct vmfs_dirent6 e;
	int rc = d6_read(x, off, raw, sizeof(raw), err);

	if (!rc)
		rc = vmfs_dirent6_decode(raw, sizeof(raw), &e, err);
	if (!rc && (!e.d.fd_addr || strcmp(e.d.name, name)))
		rc = err_set(err, ERR_CORRUPT, "\"%s\" (FD %#x), expected \"%s\"", e.d.name, e.d.fd_addr,
			     name);
	if (rc)
		err_wrap(err, "directory %#x: entry at byte %llu", x->dir->id, (unsigned long long)off);
	else
		*de = e.d;
	return rc;
}

static int dir6_parent(struct vmfs_inode *dir, struct md_txn *t, const struct vmfs_fd *fd,
		       struct vmfs_dirent *de, struct err *err)
{
	struct d6 x;
	int rc = d6_open(&x, dir, t, fd, err);

	return rc ? rc : header_entry(&x, VMFS_DIR6_DOTDOT_OFF, "..", de, err);
}

/* The entries of block @block, whose bytes are @raw. */
static int each_in_block(struct d6 *x, uint32_t block, const uint8_t *raw, dir_entry_fn *fn,
			 void *ctx, struct err *err)
{
	struct vmfs_dir6_block b;
	int rc = vmfs_dir6_block_decode(d6_geom(x), raw, d6_geom(x)->md_align, VMFS_DIR6_ENTRY, &b, err);

	if (rc)
		err_wrap(err, "directory %#x: block %u at byte %llu", x->dir->id, block,
			 (unsigned long long)d6_block_off(x, block));
	for (uint32_t i = 0; !rc && i < b.total; i++) {
		const struct vmfs_dir6_loc loc = { VMFS_DIR6_ENTRY, block, i };
		struct vmfs_dirent6 e;

		if (vmfs_dir6_slot_is_free(&b, i))
			continue;
		rc = vmfs_dirent6_decode(raw + vmfs_dir6_slot_off(VMFS_DIR6_ENTRY, i),
					 VMFS_DIRENT6_BYTES, &e, err);
		if (!rc && !e.d.fd_addr)
			rc = err_set(err, ERR_CORRUPT, "the entry is in use, but empty");
		if (rc)
			err_wrap(err, "directory %#x: block %u slot %u at byte %llu", x->dir->id, block,
				 i, (unsigned long long)d6_slot_off(x, &loc));
		else
			rc = fn(ctx, &e.d, err);
	}
	return rc;
}

/* Every entry in a block: what the maps and the blocks' bitmaps say, also beyond the file's length
 * (vmfs.md 8.2). */
static int each_entry(struct d6 *x, dir_entry_fn *fn, void *ctx, struct err *err)
{
	const uint32_t m = d6_geom(x)->md_align;
	MEM_AUTO uint8_t *raw = mem_alloc(m);
	uint64_t ahead = 0;
	int rc = raw ? 0 : err_set(err, ERR_NOMEM, "directory buffer");

	for (uint32_t b = 0; !rc; b++) {
		bool found;

		rc = d6_next_used(x, VMFS_DIR6_ENTRY, &b, &found, err);
		if (rc || !found)
			break;
		if (d6_block_off(x, b) >= ahead)
			ahead = dir_prefetch(x->dir, x->t, x->fd, d6_block_off(x, b));
		rc = d6_read(x, d6_block_off(x, b), raw, m, err);
		if (!rc)
			rc = each_in_block(x, b, raw, fn, ctx, err);
	}
	return rc;
}

static int dir6_for_each(struct vmfs_inode *dir, const struct vmfs_fd *fd, dir_entry_fn *fn,
			 void *ctx, struct err *err)
{
	struct vmfs_dirent de;
	struct d6 x;
	int rc = d6_open(&x, dir, NULL, fd, err);

	if (!rc)
		rc = header_entry(&x, VMFS_DIR6_DOT_OFF, ".", &de, err);
	if (!rc)
		rc = fn(ctx, &de, err);
	if (!rc)
		rc = header_entry(&x, VMFS_DIR6_DOTDOT_OFF, "..", &de, err);
	if (!rc)
		rc = fn(ctx, &de, err);
	return rc ? rc : each_entry(&x, fn, ctx, err);
}

static int dir6_expected(struct vmfs_inode *dir, const struct vmfs_fd *fd, uint64_t *count, struct err *err)
{
	struct d6 x;
	int rc = d6_open(&x, dir, NULL, fd, err);

	*count = x.h.num_entries;
	return rc;
}

static int uncounted(void *ctx, const struct vmfs_dirent *de, struct err *err)
{
	(void)ctx;
	return err_set(err, ERR_CORRUPT, "the header counts \".\" and \"..\" only, but there is \"%s\"",
		       de->name);
}

static int dir6_is_empty(struct vmfs_inode *dir, const struct vmfs_fd *fd, bool *empty,
			 struct err *err)
{
	struct d6 x;
	int rc = d6_open(&x, dir, NULL, fd, err);

	if (rc)
		return rc;
	*empty = x.h.num_entries == 2;
	if (*empty) {
		rc = each_entry(&x, uncounted, NULL, err);
		if (rc)
			err_wrap(err, "directory %#x", dir->id);
	}
	return rc;
}

/* ---- changes ---- */

static int put_entry(struct d6 *x, const struct vmfs_dir6_loc *loc, const struct vmfs_dirent *de,
		     struct err *err)
{
	const struct vmfs_dirent6 e = { .d = *de, .hash = vmfs_dirent6_hash_of(de),
					.offset = d6_slot_off(x, loc) };
	uint8_t raw[VMFS_DIRENT6_BYTES];

	vmfs_dirent6_encode(&e, raw);
	return d6_write(x, d6_slot_off(x, loc), raw, sizeof(raw), err);
}

static int dir6_add(struct op *op, struct vmfs_inode *dir, struct vmfs_fd *fd,
		    const struct vmfs_dirent *de, struct err *err)
{
	struct vmfs_dir6_loc loc;
	struct d6_pos p;
	struct d6 x;
	int rc = d6_open_op(&x, dir, op, fd, err);

	if (!rc)
		rc = d6_locate(&x, de->name, &p, err);
	if (!rc && p.found)
		rc = err_set(err, ERR_EXISTS, "\"%s\" exists", de->name);
	/* The entry first: readers expect block 1 to be an entry block. */
	if (!rc)
		rc = d6_slot_take(&x, VMFS_DIR6_ENTRY, &loc, err);
	if (!rc)
		rc = put_entry(&x, &loc, de, err);
	if (!rc)
		rc = d6_link(&x, &p, &loc, err);
	x.h.num_entries++;
	x.h.num_allocated++;
	return rc ? rc : d6_put_hdr(&x, err);
}

/* The entry of @name, which the caller has found before. */
static int locate_known(struct d6 *x, const char *name, struct d6_pos *p, struct err *err)
{
	int rc = d6_locate(x, name, p, err);

	if (!rc && !p->found)
		rc = err_set(err, ERR_NOT_FOUND, "no \"%s\" in directory %#x", name, x->dir->id);
	return rc;
}

static int dir6_replace(struct op *op, struct vmfs_inode *dir, struct vmfs_fd *fd, const char *name,
			const struct vmfs_dirent *de, struct err *err)
{
	struct vmfs_dir6_loc loc;
	struct d6_pos p;
	struct d6 x;
	int rc = d6_open_op(&x, dir, op, fd, err);

	if (!rc)
		rc = locate_known(&x, name, &p, err);
	if (rc)
		return rc;
	loc = p.loc;
	if (strcmp(name, de->name)) {
		rc = d6_unlink(&x, &p, err);
		if (!rc)
			rc = d6_locate(&x, de->name, &p, err);
		if (!rc && p.found)
			rc = err_set(err, ERR_EXISTS, "\"%s\" exists", de->name);
		if (!rc)
			rc = d6_link(&x, &p, &loc, err);
	}
	return rc ? rc : put_entry(&x, &loc, de, err);
}

static int dir6_remove(struct op *op, struct vmfs_inode *dir, struct vmfs_fd *fd, const char *name,
		       struct err *err)
{
	struct d6_pos p;
	struct d6 x;
	int rc = d6_open_op(&x, dir, op, fd, err);

	if (!rc)
		rc = locate_known(&x, name, &p, err);
	if (!rc && (x.h.num_entries <= 2 || !x.h.num_allocated))
		rc = err_set(err, ERR_CORRUPT, "directory %#x: \"%s\" is in it, but the header counts %u"
			     " entries", dir->id, name, x.h.num_entries);
	if (!rc)
		rc = d6_unlink(&x, &p, err);
	if (!rc)
		rc = d6_slot_free(&x, &p.loc, err);
	if (rc)
		return rc;
	x.h.num_entries--;
	x.h.num_allocated--;
	return d6_put_hdr(&x, err);
}

static int put_header_entry(struct d6 *x, uint64_t off, const char *name, uint32_t fd_addr,
			    uint32_t generation, struct err *err)
{
	struct vmfs_dirent6 e = { .d = { .type = VMFS_FD_DIR, .fd_addr = fd_addr,
					 .generation = generation },
				  .offset = off };
	uint8_t raw[VMFS_DIRENT6_BYTES];

	memcpy(e.d.name, name, strlen(name));
	vmfs_dirent6_encode(&e, raw);
	return d6_write(x, off, raw, sizeof(raw), err);
}

static int dir6_set_parent(struct op *op, struct vmfs_inode *dir, const struct vmfs_fd *fd,
			   uint32_t parent, uint32_t parent_gen, struct err *err)
{
	struct vmfs_dirent de;
	struct d6 x;
	int rc = d6_open(&x, dir, op->t, fd, err);

	x.op = op;
	if (!rc)
		rc = header_entry(&x, VMFS_DIR6_DOTDOT_OFF, "..", &de, err);
	return rc ? rc : put_header_entry(&x, VMFS_DIR6_DOTDOT_OFF, "..", parent, parent_gen, err);
}

static int dir6_init(struct op *op, struct vmfs_inode *dir, struct vmfs_fd *fd, uint32_t parent,
		     uint32_t parent_gen, struct err *err)
{
	const struct vmfs_geom *g = &op->fs->g;
	struct d6 x = { .dir = dir, .t = op->t, .op = op, .fd = fd, .wfd = fd,
			.h = { .version = VMFS_DIR6_VERSION, .num_entries = 2,
			       .num_allocated = 2 } };
	int rc = 0;

	fd->length = 0;
	for (uint32_t i = 0; !rc && i < g->dir_min_blocks; i++)
		rc = dir_add_block(op, dir, fd, i, err);
	x.limit = 1;
	if (!rc)
		rc = d6_map_init(&x, err);
	if (!rc)
		rc = put_header_entry(&x, VMFS_DIR6_DOT_OFF, ".", fd->addr, fd->generation, err);
	return rc ? rc : put_header_entry(&x, VMFS_DIR6_DOTDOT_OFF, "..", parent, parent_gen, err);
}

static void dir6_forget(struct vmfs_inode *dir)
{
	mem_free(dir->index);
}

const struct dir_ops dir6_ops = {
	.find = dir6_find,
	.parent = dir6_parent,
	.set_parent = dir6_set_parent,
	.for_each = dir6_for_each,
	.expected = dir6_expected,
	.is_empty = dir6_is_empty,
	.add = dir6_add,
	.replace = dir6_replace,
	.remove = dir6_remove,
	.init = dir6_init,
	.make_room = d6_make_room,
	.committed = d6_committed,
	.forget = dir6_forget,
};

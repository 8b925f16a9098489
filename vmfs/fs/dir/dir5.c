/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Directories of VMFS-3/5: an array of 140-byte entries, in no order (vmfs.md 8.1).
 *
 * Names are found through an index in memory (name hash -> entry number), built by one pass when the
 * directory is first searched and kept in step by the operations that change it.  An entry is
 * removed by moving the last one into its place.
 */
#include "vmfs/fs/dir/dir.h"

static uint64_t dir_count(const struct vmfs_fd *fd)
{
	return fd->length / VMFS_DIRENT5_BYTES;
}

struct dir_index {
	uint32_t *slot;                 /* entry number + 1; 0: empty; TOMB: was used */
	uint32_t *hash;
	uint64_t size, used;            /* size: power of two; used counts tombs */
};
#define TOMB UINT32_MAX
#define DOTDOT 1u                       /* entry number of "..", behind "." */

static uint32_t name_hash(const char *name)
{
	uint32_t h = 2166136261u;       /* FNV-1a */

	while (*name)
		h = (h ^ (uint8_t)*name++) * 16777619u;
	return h;
}

static void index_free(struct dir_index *ix)
{
	if (ix) {
		mem_free(ix->slot);
		mem_free(ix->hash);
		mem_free(ix);
	}
}

static struct dir_index *index_new(uint64_t entries)
{
	struct dir_index *ix = mem_zalloc(sizeof(*ix));

	if (!ix)
		return NULL;
	for (ix->size = 16; ix->size < entries * 2; ix->size *= 2)
		;
	ix->slot = mem_calloc(ix->size, sizeof(*ix->slot));
	ix->hash = mem_calloc(ix->size, sizeof(*ix->hash));
	if (!ix->slot || !ix->hash) {
		index_free(ix);
		return NULL;
	}
	return ix;
}

static void index_put(struct dir_index *ix, uint32_t hash, uint64_t slot)
{
	uint64_t i = hash & (ix->size - 1);

	while (ix->slot[i])
		i = (i + 1) & (ix->size - 1);
	ix->slot[i] = (uint32_t)slot + 1;
	ix->hash[i] = hash;
	ix->used++;
}

/* The cell of (hash, slot), or NULL. */
static uint32_t *index_cell(struct dir_index *ix, uint32_t hash, uint64_t slot)
{
	for (uint64_t i = hash & (ix->size - 1); ix->slot[i]; i = (i + 1) & (ix->size - 1))
		if (ix->slot[i] == (uint32_t)slot + 1 && ix->hash[i] == hash)
			return &ix->slot[i];
	return NULL;
}

/* ---- content ---- */

static int read_entry(struct vmfs_inode *dir, struct md_txn *t, const struct vmfs_fd *fd,
		      uint64_t slot, struct vmfs_dirent *de, struct err *err)
{
	uint8_t raw[VMFS_DIRENT5_BYTES];
	int rc = dir_read(dir, t, fd, slot * VMFS_DIRENT5_BYTES, raw, sizeof(raw), err);

	if (!rc)
		rc = vmfs_dirent5_decode(raw, sizeof(raw), de, err);
	if (rc)
		err_wrap(err, "directory %#x entry %llu at byte %llu", dir->id,
			 (unsigned long long)slot,
			 (unsigned long long)slot * VMFS_DIRENT5_BYTES);
	return rc;
}

static int write_entry(struct op *op, struct vmfs_inode *dir, const struct vmfs_fd *fd,
		       uint64_t slot, const struct vmfs_dirent *de, struct err *err)
{
	uint8_t raw[VMFS_DIRENT5_BYTES];

	vmfs_dirent5_encode(de, raw);
	return dir_write(op, dir, fd, slot * VMFS_DIRENT5_BYTES, raw, sizeof(raw), err);
}

#define CHUNK_ENTRIES 448u              /* read at a time: 62,720 bytes */

/* Every entry in use with its number, in order. */
static int each_slot(struct vmfs_inode *dir, const struct vmfs_fd *fd,
		     int (*fn)(void *ctx, uint64_t slot, const struct vmfs_dirent *de,
			       struct err *err),
		     void *ctx, struct err *err)
{
	MEM_AUTO uint8_t *buf = mem_alloc(CHUNK_ENTRIES * VMFS_DIRENT5_BYTES);
	uint64_t count = dir_count(fd), i = 0;
	int rc = 0;

	if (!buf)
		return err_set(err, ERR_NOMEM, "directory buffer");
	while (!rc && i < count) {
		uint64_t n = min_u64(CHUNK_ENTRIES, count - i);

		rc = dir_read(dir, NULL, fd, i * VMFS_DIRENT5_BYTES, buf,
			      (size_t)n * VMFS_DIRENT5_BYTES, err);
		for (uint64_t k = 0; !rc && k < n; k++) {
			struct vmfs_dirent de;

			rc = vmfs_dirent5_decode(buf + k * VMFS_DIRENT5_BYTES, VMFS_DIRENT5_BYTES,
						 &de, err);
			if (rc)
				err_wrap(err, "directory %#x entry %llu", dir->id,
					 (unsigned long long)(i + k));
			else if (de.fd_addr)
				rc = fn(ctx, i + k, &de, err);
		}
		i += n;
	}
	return rc;
}

struct each_name {
	dir_entry_fn *fn;
	void *ctx;
};

static int name_of_slot(void *ctx, uint64_t slot, const struct vmfs_dirent *de, struct err *err)
{
	struct each_name *e = ctx;

	(void)slot;
	return e->fn(e->ctx, de, err);
}

static int dir5_for_each(struct vmfs_inode *dir, const struct vmfs_fd *fd, dir_entry_fn *fn,
			 void *ctx, struct err *err)
{
	struct each_name e = { fn, ctx };

	return each_slot(dir, fd, name_of_slot, &e, err);
}

static int dir5_expected(struct vmfs_inode *dir, const struct vmfs_fd *fd, uint64_t *count, struct err *err)
{
	(void)dir;
	(void)err;
	*count = dir_count(fd);
	return 0;
}

static int index_entry(void *ctx, uint64_t slot, const struct vmfs_dirent *de, struct err *err)
{
	(void)err;
	index_put(ctx, name_hash(de->name), slot);
	return 0;
}

static int index_build(struct vmfs_inode *dir, const struct vmfs_fd *fd, uint64_t room,
		       struct err *err)
{
	struct dir_index *ix = index_new(dir_count(fd) + room);
	int rc;

	if (!ix)
		return err_set(err, ERR_NOMEM, "index of directory %#x", dir->id);
	rc = each_slot(dir, fd, index_entry, ix, err);
	if (rc) {
		index_free(ix);
		return rc;
	}
	index_free(dir->index);
	dir->index = ix;
	return 0;
}

/* The entry and its number. */
static int find_slot(struct vmfs_inode *dir, struct md_txn *t, const struct vmfs_fd *fd,
		     const char *name, struct vmfs_dirent *de, uint64_t *slot, struct err *err)
{
	uint32_t hash = name_hash(name);
	struct dir_index *ix;
	struct vmfs_fd committed;
	int rc;

	dir_check_index(dir);
	if (!dir->index || atomic_load_explicit(&dir->fs->shared, memory_order_relaxed)) {
		inode_fd(dir, &committed);
		rc = index_build(dir, &committed, 0, err);
		if (rc)
			return rc;
	}
	ix = dir->index;
	for (uint64_t i = hash & (ix->size - 1); ix->slot[i]; i = (i + 1) & (ix->size - 1)) {
		if (ix->slot[i] == TOMB || ix->hash[i] != hash)
			continue;
		rc = read_entry(dir, t, fd, ix->slot[i] - 1, de, err);
		if (rc)
			return rc;
		if (de->fd_addr && !strcmp(de->name, name)) {
			*slot = ix->slot[i] - 1;
			return 0;
		}
	}
	return err_set(err, ERR_NOT_FOUND, "no \"%s\" in directory %#x", name, dir->id);
}

static int dir5_find(struct vmfs_inode *dir, struct md_txn *t, const struct vmfs_fd *fd,
		     const char *name, struct vmfs_dirent *de, struct err *err)
{
	uint64_t slot;

	return find_slot(dir, t, fd, name, de, &slot, err);
}

static int dir5_parent(struct vmfs_inode *dir, struct md_txn *t, const struct vmfs_fd *fd,
		       struct vmfs_dirent *de, struct err *err)
{
	int rc = read_entry(dir, t, fd, DOTDOT, de, err);

	if (!rc && strcmp(de->name, ".."))
		rc = err_set(err, ERR_CORRUPT, "directory %#x: entry 1 is \"%s\", expected \"..\"",
			     dir->id, de->name);
	return rc;
}

static int dir5_is_empty(struct vmfs_inode *dir, const struct vmfs_fd *fd, bool *empty,
			 struct err *err)
{
	uint64_t names = 0;
	struct vmfs_dirent de;

	for (uint64_t i = 0; names <= DOTDOT + 1 && i < dir_count(fd); i++) {
		int rc = read_entry(dir, NULL, fd, i, &de, err);

		if (rc)
			return rc;
		names += de.fd_addr != 0;
	}
	*empty = names <= DOTDOT + 1;
	return 0;
}

static void dir5_forget(struct vmfs_inode *dir)
{
	index_free(dir->index);
}

static void index_added(struct vmfs_inode *dir, uint32_t hash, uint64_t slot)
{
	struct dir_index *ix = dir->index;
	struct vmfs_fd fd;

	if ((ix->used + 1) * 4 > ix->size * 3) {
		/* Grown by building it anew, which includes the new entry; without memory it is
		 * dropped and built when it is next needed. */
		inode_fd(dir, &fd);
		if (index_build(dir, &fd, dir_count(&fd), NULL))
			dir_forget(dir);
		return;
	}
	index_put(ix, hash, slot);
}

enum change { ADDED, REMOVED, MOVED };  /* what a struct dir_change says: slot, from are entry numbers */

static void dir5_committed(const struct dir_change *c)
{
	struct dir_index *ix;
	uint32_t *cell;

	dir_check_index(c->dir);
	ix = c->dir->index;
	if (!ix)
		return;
	if (c->what == ADDED) {
		index_added(c->dir, c->hash, c->at);
		return;
	}
	cell = index_cell(ix, c->hash, c->what == REMOVED ? c->at : c->from);
	if (cell)
		*cell = c->what == REMOVED ? TOMB : (uint32_t)c->at + 1;
}

static int note(struct op *op, struct vmfs_inode *dir, enum change what, const char *name,
		uint64_t slot, uint64_t from, struct err *err)
{
	const struct dir_change c = { dir, (int)what, name_hash(name), slot, from };

	return op_dir_changed(op, &c, err);
}

/* ---- changes ---- */

/* From the descriptor or from sub-blocks to the next class.  New file blocks are written before the
 * commit that makes them reachable; a sub-block's content goes through the journal. */
static int move_up(struct op *op, struct vmfs_inode *dir, struct vmfs_fd *fd, struct err *err)
{
	const struct vmfs_geom *g = &op->fs->g;
	uint8_t empty[VMFS_FD_BYTES_MAX] = { 0 };
	bool to_sb = fd->zla == VMFS_ZLA_RESIDENT, more;
	MEM_AUTO uint8_t *content = mem_alloc(fd->length + 1);
	int rc;

	if (!content)
		return err_set(err, ERR_NOMEM, "content of directory %#x", dir->id);
	rc = dir_read(dir, op->t, fd, 0, content, fd->length, err);
	if (!rc)
		rc = bmap_free_tail(op, dir, fd, 0, true, &more, err);
	if (!rc && more)
		rc = err_set(err, ERR_TOO_BIG, "directory %#x is too fragmented to grow", dir->id);
	if (!rc)
		rc = md_write(op->t, dir->fd_voff, fd_data_voff(dir, 0), empty, g->fd_data_bytes, err);
	fd->zla = to_sb ? VMFS_ZLA_SB : VMFS_ZLA_FB;
	fd->block_size = to_sb ? g->sb_bytes : g->bs;
	fd->block_shift = to_sb ? g->sb_shift : g->bs_shift;
	fd->tbz_granularity_shift = fd->block_shift;
	fd->num_blocks = fd->new_since_epoch = 0;
	for (uint64_t o = 0; !rc && o < fd->length; o += fd->block_size) {
		size_t n = (size_t)min_u64(fd->length - o, fd->block_size);
		uint64_t raw, voff;
		struct vmfs_addr a;

		rc = dir_add_block(op, dir, fd, o >> fd->block_shift, err);
		if (!rc)
			rc = bmap_get(dir, op->t, fd, o >> fd->block_shift, &raw, err);
		if (!rc)
			rc = bmap_resolve(dir, fd, o >> fd->block_shift, raw, &a, &voff, err);
		if (!rc)
			rc = to_sb ? md_write(op->t, dir->fd_voff, voff, content + o, n, err)
				   : fs_write_metadata(op->fs, content + o, n, voff, err);
	}
	return rc;
}

/* Blocks for [off, end) that are not there yet: one at most, entries are smaller than blocks. */
static int add_room(struct op *op, struct vmfs_inode *dir, struct vmfs_fd *fd, uint64_t off,
		    uint64_t end, struct err *err)
{
	int rc = 0;

	for (uint64_t n = off >> fd->block_shift; !rc && n <= (end - 1) >> fd->block_shift; n++) {
		uint64_t raw;

		rc = bmap_get(dir, op->t, fd, n, &raw, err);
		if (!rc && !raw)
			rc = dir_add_block(op, dir, fd, n, err);
	}
	return rc;
}

/* Sub-blocks of a directory that grew beside its files lie apart, each in a cluster of its own: more of
 * them than this are more than one transaction could give back when file blocks take their place.  A
 * directory that has more already stays as it is as long as it can. */
#define MANY_SUB_BLOCKS 64u

static bool should_move_up(struct vmfs_fs *fs, const struct vmfs_fd *fd)
{
	struct res *fb = &fs->res[VMFS_RES_FB];
	bool room;

	if (fd->zla != VMFS_ZLA_SB || fd->num_blocks != MANY_SUB_BLOCKS ||
	    res_count_once(fb, NULL))
		return false;
	pthread_mutex_lock(&fb->mtx);
	room = fb->free_total != 0;
	pthread_mutex_unlock(&fb->mtx);
	return room;
}

static int dir5_add(struct op *op, struct vmfs_inode *dir, struct vmfs_fd *fd,
		    const struct vmfs_dirent *de, struct err *err)
{
	const uint64_t off = fd->length, end = off + VMFS_DIRENT5_BYTES, slot = dir_count(fd);
	const size_t taken = op->nres;
	int rc = 0;

	while (!rc && (fd->zla == VMFS_ZLA_RESIDENT ||
		       bmap_capacity(&op->fs->g, fd->zla, fd->block_size) < end ||
		       should_move_up(op->fs, fd))) {
		if (fd->zla != VMFS_ZLA_RESIDENT && fd->zla != VMFS_ZLA_SB)
			return err_set(err, ERR_NO_SPACE, "directory %#x is full", dir->id);
		rc = move_up(op, dir, fd, err);
	}
	if (!rc)
		rc = add_room(op, dir, fd, off, end, err);
	/* No sub-block is left: a file block.  If one was taken, it is the LUN that is full. */
	if (rc == -ENOSPC && fd->zla == VMFS_ZLA_SB && op->nres == taken) {
		rc = move_up(op, dir, fd, err);
		if (!rc)
			rc = add_room(op, dir, fd, off, end, err);
	}
	if (rc)
		return rc;
	fd->length = end;
	rc = write_entry(op, dir, fd, slot, de, err);
	return rc ? rc : note(op, dir, ADDED, de->name, slot, 0, err);
}

static int dir5_replace(struct op *op, struct vmfs_inode *dir, struct vmfs_fd *fd, const char *name,
			const struct vmfs_dirent *de, struct err *err)
{
	struct vmfs_dirent old;
	uint64_t slot;
	int rc = find_slot(dir, op->t, fd, name, &old, &slot, err);

	if (!rc)
		rc = write_entry(op, dir, fd, slot, de, err);
	if (rc || !strcmp(name, de->name))
		return rc;
	rc = note(op, dir, REMOVED, name, slot, 0, err);
	return rc ? rc : note(op, dir, ADDED, de->name, slot, 0, err);
}

/* A block that the entry at @off was the last to reach into is given back; the first one stays. */
static int drop_block(struct op *op, struct vmfs_inode *dir, struct vmfs_fd *fd, uint64_t off,
		      struct err *err)
{
	uint64_t keep = max_u64(1, div_up(off, fd->block_size)), addr;
	int rc;

	if (fd->zla == VMFS_ZLA_RESIDENT ||
	    keep > (off + VMFS_DIRENT5_BYTES - 1) >> fd->block_shift)
		return 0;
	rc = bmap_get(dir, op->t, fd, keep, &addr, err);
	if (!rc && addr)
		rc = bmap_free_block(op, dir, fd, addr, true, err);
	if (!rc && addr)
		rc = bmap_set(op, dir, fd, keep, 0, err);
	return rc;
}

/* The last entry moves to @slot's place. */
static int fill_place(struct op *op, struct vmfs_inode *dir, const struct vmfs_fd *fd, uint64_t slot,
		      uint64_t last, struct err *err)
{
	struct vmfs_dirent moved;
	uint8_t raw[VMFS_DIRENT5_BYTES];
	int rc = read_entry(dir, op->t, fd, last, &moved, err);

	if (!rc)
		rc = dir_read(dir, op->t, fd, last * VMFS_DIRENT5_BYTES, raw, sizeof(raw), err);
	if (!rc)
		rc = dir_write(op, dir, fd, slot * VMFS_DIRENT5_BYTES, raw, sizeof(raw), err);
	if (!rc && moved.fd_addr)
		rc = note(op, dir, MOVED, moved.name, slot, last, err);
	return rc;
}

static int dir5_remove(struct op *op, struct vmfs_inode *dir, struct vmfs_fd *fd, const char *name,
		       struct err *err)
{
	static const uint8_t zeroes[VMFS_DIRENT5_BYTES];
	uint64_t last = dir_count(fd) - 1, slot;
	struct vmfs_dirent old;
	int rc = find_slot(dir, op->t, fd, name, &old, &slot, err);

	if (!rc)
		rc = note(op, dir, REMOVED, name, slot, 0, err);
	if (!rc && slot != last)
		rc = fill_place(op, dir, fd, slot, last, err);
	if (!rc)
		rc = dir_write(op, dir, fd, last * VMFS_DIRENT5_BYTES, zeroes, sizeof(zeroes), err);
	if (rc)
		return rc;
	fd->length = last * VMFS_DIRENT5_BYTES;
	return drop_block(op, dir, fd, fd->length, err);
}

static int dir5_set_parent(struct op *op, struct vmfs_inode *dir, const struct vmfs_fd *fd,
			   uint32_t parent, uint32_t parent_gen, struct err *err)
{
	struct vmfs_dirent de;
	int rc = dir5_parent(dir, op->t, fd, &de, err);

	if (rc)
		return rc;
	de.fd_addr = parent;
	de.generation = parent_gen;
	return write_entry(op, dir, fd, DOTDOT, &de, err);
}

static int dir5_init(struct op *op, struct vmfs_inode *dir, struct vmfs_fd *fd, uint32_t parent,
		     uint32_t parent_gen, struct err *err)
{
	struct vmfs_dirent dot = { .type = VMFS_FD_DIR, .fd_addr = fd->addr,
				   .generation = fd->generation, .name = "." };
	struct vmfs_dirent dotdot = { .type = VMFS_FD_DIR, .fd_addr = parent,
				      .generation = parent_gen, .name = ".." };
	int rc;

	fd->length = 0;
	rc = dir5_add(op, dir, fd, &dot, err);
	return rc ? rc : dir5_add(op, dir, fd, &dotdot, err);
}

const struct dir_ops dir5_ops = {
	.find = dir5_find,
	.parent = dir5_parent,
	.set_parent = dir5_set_parent,
	.for_each = dir5_for_each,
	.expected = dir5_expected,
	.is_empty = dir5_is_empty,
	.add = dir5_add,
	.replace = dir5_replace,
	.remove = dir5_remove,
	.init = dir5_init,
	.committed = dir5_committed,
	.forget = dir5_forget,
};

/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/str.h"
#include "vmfs/fs/rescue/catalog_priv.h"

struct vmfs_catalog *native_get_catalog(const struct vmfs_fs *fs)
{
	return fs->catalog;
}

static int compare_id(const void *key, const void *item)
{
	const uint32_t *id = key;
	const struct vmfs_catalog_file *file = item;

	return (*id > file->fd.addr) - (*id < file->fd.addr);
}

struct vmfs_catalog_file *vmfs_catalog_find(const struct vmfs_catalog *catalog, uint32_t id)
{
	return catalog->count ? bsearch(&id, catalog->files, catalog->count, sizeof(*catalog->files), compare_id)
			      : NULL;
}

int catalog_descriptor(const struct vmfs_fs *fs, uint32_t id, uint64_t *voff, struct vmfs_fd *fd, struct err *err)
{
	const struct vmfs_catalog_file *file = vmfs_catalog_find(fs->catalog, id);

	*voff = file ? file->fd_voff : 0;
	if (!file || !file->path)
		return err_set(err, ERR_STALE, "file descriptor %#x is free or destroyed", id);
	if (fd)
		*fd = file->fd;
	return 0;
}

struct vmfs_extent vmfs_catalog_extent(const struct vmfs_catalog_file *file, uint64_t off, uint64_t len)
{
	struct vmfs_extent found = { .kind = VMFS_EXT_HOLE, .file_off = off, .len = len };
	size_t low = 0, high = file->nextents;
	const struct vmfs_extent *e;

	while (low < high) {
		const size_t middle = low + (high - low) / 2;

		if (file->extents[middle].file_off + file->extents[middle].len <= off)
			low = middle + 1;
		else
			high = middle;
	}
	if (low == file->nextents)
		return found;
	e = &file->extents[low];
	if (e->file_off > off) {
		found.len = min_u64(len, e->file_off - off);
		return found;
	}
	found.kind = e->kind;
	found.len = min_u64(len, e->file_off + e->len - off);
	found.volume_off = e->volume_off + (off - e->file_off);
	return found;
}

int vmfs_catalog_read(struct vmfs_fs *fs, const struct vmfs_catalog_file *file, void *buf, size_t len, uint64_t off,
		      struct err *err)
{
	int rc = 0;

	for (size_t at = 0; !rc && at < len;) {
		const struct vmfs_extent e = vmfs_catalog_extent(file, off + at, len - at);

		if (e.kind == VMFS_EXT_DATA)
			rc = data_read(fs, (char *)buf + at, e.len, e.volume_off, err);
		else
			memset((char *)buf + at, 0, e.len);
		at += e.len;
	}
	return rc ? rc : fs->catalog->check(fs->catalog, err);
}

int catalog_map(const struct vmfs_inode *inode, uint64_t off, uint64_t end, struct vmfs_extent *ext, int max)
{
	const struct vmfs_catalog_file *file = catalog_file(inode);
	int n = 0;

	for (end = min_u64(end, file->fd.length); off < end && n < max; n++) {
		ext[n] = vmfs_catalog_extent(file, off, end - off);
		off += ext[n].len;
	}
	return n;
}

int catalog_seek(const struct vmfs_inode *inode, uint64_t off, bool hole, uint64_t *found)
{
	const struct vmfs_catalog_file *file = catalog_file(inode);

	for (*found = off; *found < file->fd.length;) {
		const struct vmfs_extent e = vmfs_catalog_extent(file, *found, file->fd.length - *found);

		if ((e.kind == VMFS_EXT_HOLE) == hole)
			return 0;
		*found += e.len;
	}
	return hole ? 0 : -ENXIO;
}

void catalog_statfs(const struct vmfs_fs *fs, struct vmfs_statfs *st)
{
	*st = (struct vmfs_statfs){ .block_bytes = fs->g.bs,
				    .blocks = fs->g.blocks,
				    .blocks_free = fs->g.blocks,
				    .files = fs->catalog->count,
				    .name_max = VMFS_NAME_MAX };
	for (size_t i = 0; i < fs->catalog->count; i++)
		if (fs->catalog->files[i].fd.block_size == fs->g.bs)
			st->blocks_free -= min_u64(st->blocks_free, fs->catalog->files[i].fd.num_blocks);
}

/* ---- directories ---- */

static struct vmfs_dirent entry_of(const struct vmfs_catalog_file *file, const char *name)
{
	struct vmfs_dirent de = { .type = file->fd.type, .fd_addr = file->fd.addr, .generation = file->fd.generation };

	snprintf(de.name, sizeof(de.name), "%s", name);
	return de;
}

static int compare_name(const void *name, const void *item)
{
	const struct vmfs_catalog_file *const *file = item;

	return strcmp(name, path_basename((*file)->path));
}

static int find_entry(struct vmfs_inode *dir, struct md_txn *t, const struct vmfs_fd *fd, const char *name,
		      struct vmfs_dirent *de, struct err *err)
{
	const struct vmfs_catalog_file *d = catalog_file(dir);
	struct vmfs_catalog_file **child = NULL;

	(void)t;
	(void)fd;
	if (d->nchildren)
		child = bsearch(name, d->children, d->nchildren, sizeof(struct vmfs_catalog_file *), compare_name);
	if (!child)
		return err_set(err, ERR_NOT_FOUND, "\"%s\" was not found in %s/", name, d->path);
	*de = entry_of(*child, name);
	return 0;
}

static int find_parent(struct vmfs_inode *dir, struct md_txn *t, const struct vmfs_fd *fd, struct vmfs_dirent *de,
		       struct err *err)
{
	(void)t;
	(void)fd;
	(void)err;
	*de = entry_of(catalog_file(dir)->parent, "..");
	return 0;
}

static int each_entry(struct vmfs_inode *dir, const struct vmfs_fd *fd, dir_entry_fn *fn, void *ctx, struct err *err)
{
	const struct vmfs_catalog_file *d = catalog_file(dir);
	const struct vmfs_dirent dots[] = { entry_of(d, "."), entry_of(d->parent, "..") };
	int rc = 0;

	(void)fd;
	for (size_t i = 0; !rc && i < ARRAY_LEN(dots); i++)
		rc = fn(ctx, &dots[i], err);
	for (size_t i = 0; !rc && i < d->nchildren; i++) {
		const struct vmfs_dirent de = entry_of(d->children[i], path_basename(d->children[i]->path));

		rc = fn(ctx, &de, err);
	}
	return rc;
}

static int count_entries(struct vmfs_inode *dir, const struct vmfs_fd *fd, uint64_t *count, struct err *err)
{
	(void)fd;
	(void)err;
	*count = catalog_file(dir)->nchildren + 2;
	return 0;
}

const struct dir_ops catalog_dir_ops = {
	.find = find_entry, .parent = find_parent, .for_each = each_entry, .expected = count_entries
};

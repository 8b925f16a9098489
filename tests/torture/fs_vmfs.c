/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "tests/torture/fs_vmfs.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "common/mem.h"

static struct vmfs_fs *fs_of(void *fs)
{
	return ((struct fs_vmfs *)fs)->fs;
}

static struct fv_file *file_of(void *fs, int fd)
{
	return &((struct fs_vmfs *)fs)->file[fd];
}

/* Takes @inode; -errno. */
static int keep(void *fs, struct vmfs_inode *inode, bool hold)
{
	struct fs_vmfs *v = fs;
	struct err err;
	int fd = 0, r = hold ? vmfs_hold(inode, &err) : 0;

	if (r) {
		vmfs_iput(inode, 1);
		return r;
	}
	pthread_mutex_lock(&v->mtx);
	while (v->file[fd].inode)
		if (++fd == FV_FILES)
			abort();
	v->file[fd] = (struct fv_file){ inode, hold };
	pthread_mutex_unlock(&v->mtx);
	return fd;
}

static int fv_make(void *fs, const char *path, enum w_type type, uint32_t id, int *fd)
{
	struct vmfs_inode *dir, *inode = NULL;
	char name[256], text[16];
	struct err err;
	int r = vmfs_path_parent(fs_of(fs), path, &dir, name, &err);

	*fd = -1;
	if (r)
		return r;
	snprintf(text, sizeof(text), "%08x", id);
	if (type == W_LINK)
		r = vmfs_symlink(dir, name, text, NULL, &inode, &err);
	else if (type == W_DIR)
		r = vmfs_mkdir(dir, name, w_mode_of(id), NULL, &inode, &err);
	else
		r = vmfs_create(dir, name, w_mode_of(id), NULL, &inode, &err);
	vmfs_iput(dir, 1);
	if (!r && type == W_FILE)
		*fd = keep(fs, inode, false);
	else if (!r)
		vmfs_iput(inode, 1);
	return r;
}

static int fv_remove(void *fs, const char *path, enum w_type type)
{
	struct vmfs_inode *dir;
	char name[256];
	struct err err;
	int r = vmfs_path_parent(fs_of(fs), path, &dir, name, &err);

	if (r)
		return r;
	r = type == W_DIR ? vmfs_rmdir(dir, name, &err) : vmfs_unlink(dir, name, &err);
	vmfs_iput(dir, 1);
	return r;
}

static int look_once(void *fs, const char *path, enum w_type type, uint32_t *val)
{
	static const enum vmfs_file_type types[] = { VMFS_T_FILE, VMFS_T_SYMLINK, VMFS_T_DIR };
	struct vmfs_inode *inode;
	MEM_AUTO char *target = NULL;
	struct vmfs_attr a;
	struct err err;
	int r = vmfs_path_lookup(fs_of(fs), path, false, &inode, &err);

	*val = 0;
	if (r)
		return r;
	r = vmfs_getattr(inode, &a, &err);
	if (!r && a.type != types[type])
		r = -EBADMSG;
	*val = a.mode & 07777;
	if (!r && type == W_LINK) {
		r = vmfs_readlink(inode, &target, &err);
		if (r >= 0) {
			*val = (uint32_t)strtoul(target, NULL, 16);
			r = r == 8 ? 0 : -EBADMSG;
		}
	}
	vmfs_iput(inode, 1);
	return r;
}

/* Another host can remove the object between the lookup and its use.  Like the kernel, this then looks again. */
static int fv_look(void *fs, const char *path, enum w_type type, uint32_t *val)
{
	const int r = look_once(fs, path, type, val);

	return r == -ESTALE ? look_once(fs, path, type, val) : r;
}

static int fv_move(void *fs, const char *from, const char *to, bool noreplace)
{
	struct vmfs_inode *a, *b;
	char x[256], y[256];
	struct err err;
	int r = vmfs_path_parent(fs_of(fs), from, &a, x, &err);

	if (r)
		return r;
	r = vmfs_path_parent(fs_of(fs), to, &b, y, &err);
	if (!r) {
		r = vmfs_rename(a, x, b, y, noreplace ? VMFS_RENAME_NOREPLACE : 0, &err);
		vmfs_iput(b, 1);
	}
	vmfs_iput(a, 1);
	return r;
}

static int fv_list(void *fs, const char *dir, void (*name)(void *ctx, const char *name), void *ctx)
{
	struct vmfs_dirlist *list;
	struct vmfs_inode *inode;
	struct err err;
	int r = vmfs_path_lookup(fs_of(fs), dir, false, &inode, &err);

	if (r)
		return r;
	r = vmfs_readdir(inode, &list, &err);
	for (size_t i = 2; !r && i < vmfs_dirlist_count(list); i++) {
		struct vmfs_dirlist_entry e;

		vmfs_dirlist_get(list, i, &e);
		name(ctx, e.name);
	}
	if (!r)
		vmfs_dirlist_free(list);
	vmfs_iput(inode, 1);
	return r;
}

static int fv_sync_dir(void *fs, const char *dir)
{
	struct vmfs_inode *inode;
	struct err err;
	int r = vmfs_path_lookup(fs_of(fs), dir, false, &inode, &err);

	if (r)
		return r;
	r = vmfs_fsync(inode, false, &err);
	vmfs_iput(inode, 1);
	return r;
}

static int fv_open(void *fs, const char *path, bool write, bool append)
{
	struct vmfs_inode *inode;
	struct err err;
	int r = vmfs_path_lookup(fs_of(fs), path, false, &inode, &err);

	return r ? r : keep(fs, inode, write && !append);
}

static void fv_close(void *fs, int fd)
{
	struct fs_vmfs *v = fs;
	struct fv_file f = *file_of(fs, fd);

	pthread_mutex_lock(&v->mtx);
	file_of(fs, fd)->inode = NULL;
	pthread_mutex_unlock(&v->mtx);
	if (f.held)
		vmfs_unhold(f.inode);
	vmfs_iput(f.inode, 1);
}

static int fv_stat(void *fs, int fd, uint32_t *mode, uint64_t *size)
{
	struct vmfs_attr a;
	struct err err;
	int r = vmfs_getattr(file_of(fs, fd)->inode, &a, &err);

	*mode = r ? 0 : a.mode & 07777;
	*size = r ? 0 : a.size;
	return r;
}

static ssize_t fv_read(void *fs, int fd, void *buf, size_t len, uint64_t off)
{
	struct err err;

	return vmfs_read(file_of(fs, fd)->inode, buf, len, off, &err);
}

static ssize_t fv_write(void *fs, int fd, const void *buf, size_t len, uint64_t off)
{
	struct err err;

	return vmfs_write(file_of(fs, fd)->inode, buf, len, off, &err);
}

static ssize_t fv_append(void *fs, int fd, const void *buf, size_t len)
{
	struct err err;
	uint64_t off;

	return vmfs_append(file_of(fs, fd)->inode, buf, len, &off, &err);
}

static int fv_truncate(void *fs, int fd, uint64_t size)
{
	struct vmfs_attr a = { .size = size };
	struct err err;

	return vmfs_setattr(file_of(fs, fd)->inode, VMFS_SET_SIZE, &a, &err);
}

static int fv_punch(void *fs, int fd, uint64_t off, uint64_t len)
{
	struct err err;

	return vmfs_fallocate(file_of(fs, fd)->inode, VMFS_FALLOC_KEEP_SIZE | VMFS_FALLOC_PUNCH_HOLE, off,
			      len, NULL, &err);
}

static int fv_sync(void *fs, int fd)
{
	struct err err;

	return vmfs_fsync(file_of(fs, fd)->inode, false, &err);
}

const struct fsops fs_vmfs = {
	.make = fv_make, .remove = fv_remove, .look = fv_look, .move = fv_move, .list = fv_list,
	.sync_dir = fv_sync_dir, .open = fv_open, .close = fv_close, .stat = fv_stat, .read = fv_read,
	.write = fv_write, .append = fv_append, .truncate = fv_truncate, .punch = fv_punch,
	.sync = fv_sync,
};

void fs_vmfs_init(struct fs_vmfs *v, struct vmfs_fs *fs)
{
	memset(v, 0, sizeof(*v));
	v->fs = fs;
	pthread_mutex_init(&v->mtx, NULL);
}

void fs_vmfs_fini(struct fs_vmfs *v)
{
	pthread_mutex_destroy(&v->mtx);
}

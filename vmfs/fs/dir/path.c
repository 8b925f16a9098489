/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Paths inside the volume. */
#include "vmfs/fs/fs_priv.h"

#define MAX_LINKS 40            /* as the kernel */
#define PATH_ROOM 4096u

static int walk(struct vmfs_fs *fs, const char *path, bool follow, int depth,
		struct vmfs_inode *base, struct vmfs_inode **out, struct err *err);

/* *at is a link: replace it by what it points to, seen from @dir. */
static int follow_link(struct vmfs_fs *fs, struct vmfs_inode *dir, struct vmfs_inode **at, int depth,
		       struct err *err)
{
	struct vmfs_inode *to = NULL;
	char *target;
	int rc;

	if (depth >= MAX_LINKS) {
		rc = err_set(err, ERR_INVALID, "too many levels of symbolic links");
		if (err)
			err->errnum = ELOOP;
		return rc ? -ELOOP : rc;
	}
	rc = vmfs_readlink(*at, &target, err);
	if (rc < 0)
		return rc;
	rc = walk(fs, target, true, depth + 1, dir, &to, err);
	mem_free(target);
	if (!rc) {
		vmfs_iput(*at, 1);
		*at = to;
	}
	return rc;
}

static bool is_link(struct vmfs_inode *inode)
{
	struct vmfs_attr attr;

	vmfs_attr_known(inode, &attr);
	return attr.type == VMFS_T_SYMLINK;
}

/* @base: where a relative path starts */
static int walk(struct vmfs_fs *fs, const char *path, bool follow, int depth,
		struct vmfs_inode *base, struct vmfs_inode **out, struct err *err)
{
	struct vmfs_inode *at = NULL, *next;
	int rc = 0;

	if (*path == '/' || !base)
		rc = vmfs_iget(fs, VMFS_ROOT_ID, 0, &at, err);
	else
		at = vmfs_igrab(base);
	while (!rc) {
		char name[256];
		size_t n;

		while (*path == '/')
			path++;
		if (!*path)
			break;
		n = strcspn(path, "/");
		if (n >= sizeof(name)) {
			rc = err_set(err, ERR_NAME_TOO_LONG, "name of %zu bytes", n);
			break;
		}
		memcpy(name, path, n);
		name[n] = 0;
		path += n;
		rc = vmfs_lookup(at, name, &next, err);
		if (rc)
			break;
		if (is_link(next) && (follow || path[strspn(path, "/")])) {
			rc = follow_link(fs, at, &next, depth, err);
			if (rc)
				vmfs_iput(next, 1);
		}
		if (!rc) {
			vmfs_iput(at, 1);
			at = next;
		}
	}
	if (rc && at)
		vmfs_iput(at, 1);
	else if (!rc)
		*out = at;
	return rc;
}

int vmfs_path_lookup(struct vmfs_fs *fs, const char *path, bool follow, struct vmfs_inode **inode,
		     struct err *err)
{
	struct vmfs_view view;
	int rc;

	vmfs_view_begin(&view, fs);
	if (vmfs_is_native(fs))
		coh_view_prepare(fs, VMFS_ROOT_ID, path);
	rc = walk(fs, path, follow, 0, NULL, inode, err);
	vmfs_view_end();
	if (rc)
		err_wrap(err, "%s", path);
	return rc;
}

int vmfs_path_parent(struct vmfs_fs *fs, const char *path, struct vmfs_inode **dir, char name[256],
		     struct err *err)
{
	MEM_AUTO char *p = mem_strdup(path);
	size_t n, start;

	if (!p)
		return err_set(err, ERR_NOMEM, "path");
	for (n = strlen(p); n && p[n - 1] == '/'; n--)
		p[n - 1] = 0;
	for (start = n; start && p[start - 1] != '/'; start--)
		;
	if (start == n)
		return err_set(err, ERR_INVALID, "\"%s\" names no object in a directory", path);
	if (n - start > 255)
		return err_set(err, ERR_NAME_TOO_LONG, "name of %zu bytes", n - start);
	memcpy(name, p + start, n - start + 1);
	p[start] = 0;
	return vmfs_path_lookup(fs, p, true, dir, err);
}

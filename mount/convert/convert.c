/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Copying one volume's content to another: the walk, the plan, directories and symbolic links. */
#include "mount/convert/convert_priv.h"

#include <stdio.h>
#include <string.h>

#include "common/checked.h"
#include "common/mem.h"

#define MAX_DEPTH 256u

int conv_progress(struct conv *c, uint64_t n, struct err *err)
{
	c->done += n;
	if (!progress_report(c->p->progress, c->phase, c->done, c->total, "bytes"))
		return err_set(err, ERR_INTERRUPTED, "stopped");
	return 0;
}

/* ---- the walk ---- */

static int walk_object(struct conv *c, struct conv_at *at, unsigned depth, struct err *err);

static int walk_entries(struct conv *c, const struct conv_at *dir, struct vmfs_inode *dst_dir,
			unsigned depth, struct err *err)
{
	struct vmfs_dirlist *list;
	int r = vmfs_readdir(dir->src, &list, err);

	if (!r)
		r = vmfs_dirlist_verify(dir->src, list, err);
	if (r)
		err_wrap(err, "%s", dir->path);
	for (size_t i = 2; !r && i < vmfs_dirlist_count(list); i++) {
		char path[CONV_PATH_MAX];
		struct vmfs_dirlist_entry e;
		struct conv_at at = { .path = path, .dst_dir = dst_dir };
		int len;

		vmfs_dirlist_get(list, i, &e);
		if (e.type == VMFS_T_SYSTEM)
			continue;
		len = snprintf(path, sizeof(path), "%s/%s",
			       strcmp(dir->path, "/") ? dir->path : "", e.name);
		if (len >= (int)sizeof(path)) {
			r = err_set(err, ERR_NAME_TOO_LONG, "path of %d bytes below %s", len, dir->path);
			break;
		}
		at.name = e.name;
		r = vmfs_iget(c->src, e.id, e.generation, &at.src, err);
		if (r) {
			err_wrap(err, "%s", path);
			break;
		}
		r = walk_object(c, &at, depth + 1, err);
		vmfs_iput(at.src, 1);
	}
	vmfs_dirlist_free(list);
	return r;
}

static int walk_dir(struct conv *c, const struct conv_at *at, unsigned depth, struct err *err)
{
	struct vmfs_inode *dst_dir = NULL;
	int r;

	if (depth > MAX_DEPTH)
		return err_set(err, ERR_TOO_BIG, "%s: deeper than %u directories", at->path, MAX_DEPTH);
	r = c->ops->enter(c, at, &dst_dir, err);
	if (!r)
		r = walk_entries(c, at, dst_dir, depth, err);
	if (!r)
		r = c->ops->leave(c, at, dst_dir, err);
	if (dst_dir)
		vmfs_iput(dst_dir, 1);
	c->res->dirs++;
	return r;
}

static void skip(struct conv *c, const struct conv_at *at, const char *why)
{
	c->res->skipped++;
	if (c->p->skipped && c->ops->in_dst)    /* once, not while planning, too */
		c->p->skipped(c->p->ctx, at->path, why);
}

/* @at: src, name, path, dst_dir are set. */
static int walk_object(struct conv *c, struct conv_at *at, unsigned depth, struct err *err)
{
	int r = vmfs_getattr(at->src, &at->attr, err);

	if (!r)
		switch (at->attr.type) {
		case VMFS_T_DIR:
			return walk_dir(c, at, depth, err);
		case VMFS_T_FILE:
			r = vmfs_verify(at->src, NULL, NULL, err);
			if (!r)
				r = c->ops->file(c, at, err);
			c->res->files++;
			break;
		case VMFS_T_SYMLINK:
			r = c->ops->symlink(c, at, err);
			c->res->symlinks++;
			break;
		case VMFS_T_RDM:
			skip(c, at, "maps a whole LUN: recreate the mapping on the new volume");
			break;
		case VMFS_T_SYSTEM:
			break;
		}
	if (r)
		err_wrap(err, "%s", at->path);
	return r;
}

/* One of the paths given: its parent must exist in the destination when something is done there. */
static int walk_path(struct conv *c, const char *path, struct err *err)
{
	struct conv_at at = { .path = path };
	char name[256] = "";
	int r = vmfs_path_lookup(c->src, path, false, &at.src, err);

	if (r)
		return r;
	at.name = name;
	if (c->ops->in_dst && vmfs_inode_id(at.src) != VMFS_ROOT_ID)
		r = vmfs_path_parent(c->dst, path, &at.dst_dir, name, err);
	if (r)
		err_wrap(err, "%s on the destination", path);
	else
		r = walk_object(c, &at, 0, err);
	if (at.dst_dir)
		vmfs_iput(at.dst_dir, 1);
	vmfs_iput(at.src, 1);
	return r;
}

int conv_walk(struct conv *c, struct err *err)
{
	int r = 0;

	if (!c->p->npaths)
		return walk_path(c, "/", err);
	for (int i = 0; !r && i < c->p->npaths; i++)
		r = walk_path(c, c->p->paths[i], err);
	return r;
}

int conv_init(struct conv *c, struct vmfs_fs *src, struct vmfs_fs *dst,
	      const struct mnt_convert_params *params, struct mnt_convert_result *res,
	      struct err *err)
{
	struct vmfs_fs_info info;

	*res = (struct mnt_convert_result){ 0 };
	*c = (struct conv){ .src = src, .dst = dst, .p = params, .res = res };
	vmfs_get_info(dst, &info);
	c->dst_block = info.block_bytes;
	c->dst_sub = info.sub_block_bytes;
	c->buf = mem_aligned(MNT_PAGE, CONV_BUF);
	c->buf2 = mem_aligned(MNT_PAGE, CONV_BUF);
	return c->buf && c->buf2 ? 0 : err_set(err, ERR_NOMEM, "copy buffers");
}

void conv_fini(struct conv *c)
{
	mem_free(c->buf);
	mem_free(c->buf2);
}

/* ---- planning ---- */

static int plan_enter(struct conv *c, const struct conv_at *at, struct vmfs_inode **dst_dir,
		      struct err *err)
{
	(void)c;
	(void)at;
	(void)dst_dir;
	(void)err;
	return 0;
}

static int plan_leave(struct conv *c, const struct conv_at *at, struct vmfs_inode *dst_dir,
		      struct err *err)
{
	(void)c;
	(void)at;
	(void)dst_dir;
	(void)err;
	return 0;
}

static int plan_file(struct conv *c, const struct conv_at *at, struct err *err)
{
	struct vmfs_fs_info info;
	uint64_t bytes = at->attr.allocated_bytes;

	vmfs_get_info(c->dst, &info);
	if (at->attr.size > info.max_file_bytes)
		return err_set(err, ERR_TOO_BIG, "%llu bytes, the destination's files end at %llu",
			       (unsigned long long)at->attr.size,
			       (unsigned long long)info.max_file_bytes);
	c->total += bytes;
	if (bytes > c->dst_sub)
		c->need_blocks += div_up(bytes, c->dst_block);
	return 0;
}

static int plan_symlink(struct conv *c, const struct conv_at *at, struct err *err)
{
	(void)c;
	(void)at;
	(void)err;
	return 0;
}

static const struct conv_ops plan_ops = {
	false, plan_enter, plan_leave, plan_file, plan_symlink
};

static int plan(struct conv *c, struct err *err)
{
	struct vmfs_statfs st;
	int r;

	c->ops = &plan_ops;
	r = conv_walk(c, err);
	*c->res = (struct mnt_convert_result){ 0 };
	if (!r)
		r = vmfs_statfs(c->dst, &st, err);
	if (r)
		return r;
	/* A resumed run has a part of it there; a thin copy may need less. */
	if (!c->p->resume && !c->p->thin && c->need_blocks > st.blocks_free)
		return err_set(err, ERR_NO_SPACE,
			       "%llu blocks of %llu bytes are needed, the destination has %llu free",
			       (unsigned long long)c->need_blocks, (unsigned long long)c->dst_block,
			       (unsigned long long)st.blocks_free);
	return 0;
}

/* ---- copying ---- */

static int copy_enter(struct conv *c, const struct conv_at *at, struct vmfs_inode **dst_dir,
		      struct err *err)
{
	const struct vmfs_cred cred = { at->attr.uid, at->attr.gid };
	struct vmfs_attr a;
	int r;

	if (!at->dst_dir)               /* the root is there */
		return vmfs_iget(c->dst, VMFS_ROOT_ID, 0, dst_dir, err);
	r = vmfs_mkdir(at->dst_dir, at->name, 0700, &cred, dst_dir, err);
	if (r != -EEXIST || !c->p->resume)
		return r;
	r = vmfs_lookup(at->dst_dir, at->name, dst_dir, err);
	if (!r)
		r = vmfs_getattr(*dst_dir, &a, err);
	if (!r && a.type != VMFS_T_DIR)
		r = err_set(err, ERR_EXISTS, "the destination exists and is not a directory");
	return r;
}

static int copy_leave(struct conv *c, const struct conv_at *at, struct vmfs_inode *dst_dir,
		      struct err *err)
{
	(void)c;
	/* The root's permissions are the volume's own. */
	return at->dst_dir ? conv_set_attrs(dst_dir, &at->attr, err) : 0;
}

static int copy_symlink(struct conv *c, const struct conv_at *at, struct err *err)
{
	const struct vmfs_cred cred = { at->attr.uid, at->attr.gid };
	struct vmfs_inode *inode;
	char *target, *there;
	int r = vmfs_readlink(at->src, &target, err);

	if (r < 0)
		return r;
	r = vmfs_symlink(at->dst_dir, at->name, target, &cred, &inode, err);
	if (r == -EEXIST && c->p->resume && vmfs_lookup(at->dst_dir, at->name, &inode, err) == 0) {
		r = vmfs_readlink(inode, &there, err);
		if (r >= 0) {
			r = strcmp(there, target) ?
			    err_set(err, ERR_EXISTS, "the destination exists and is a different symbolic link") : 0;
			mem_free(there);
		}
		if (r)
			vmfs_iput(inode, 1);
	}
	mem_free(target);
	if (r)
		return r;
	r = conv_set_attrs(inode, &at->attr, err);
	vmfs_iput(inode, 1);
	return r;
}

static const struct conv_ops copy_ops = {
	true, copy_enter, copy_leave, conv_copy_file, copy_symlink
};

int mnt_convert(struct vmfs_fs *src, struct vmfs_fs *dst, const struct mnt_convert_params *params,
		struct mnt_convert_result *res, struct err *err)
{
	struct conv c;
	int r = conv_init(&c, src, dst, params, res, err);

	c.phase = "planning";
	if (!r)
		r = plan(&c, err);
	c.ops = &copy_ops;
	c.phase = "copying";
	if (!r)
		r = conv_walk(&c, err);
	if (!r)
		r = vmfs_sync(dst, err);
	conv_fini(&c);
	return r;
}

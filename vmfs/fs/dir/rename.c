/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Rename: inside a directory, between directories, over an existing name, and exchange. */
#include "vmfs/fs/dir/namei.h"
#include "vmfs/fs/esxi/affinity.h"
#include "vmfs/fs/stream.h"

struct ren {
	struct op op;
	struct vmfs_inode *from, *to;
	const char *name, *newname;
	struct vmfs_fd *ffd, *tfd;      /* descriptors of the directories */
	struct vmfs_dirent src, dst;
	bool have_dst, src_dir, dst_dir, dropped;
	struct vmfs_inode *sino, *dino;
	struct vmfs_fd *sfd, *dfd;
};

/* Is @dir the object @id or below it?  No other operation runs, so the chain up is stable. */
static int is_below(struct vmfs_inode *dir, uint32_t id, bool *below, struct err *err)
{
	struct vmfs_inode *at = vmfs_igrab(dir), *up;
	int rc = 0, depth = 0;

	*below = false;
	while (!rc && at->id != VMFS_ROOT_ID) {
		struct vmfs_dirent de;
		struct vmfs_fd fd;

		if (at->id == id) {
			*below = true;
			break;
		}
		if (++depth > 65536) {
			rc = err_set(err, ERR_CORRUPT, "directory %#x: no way up to the root", dir->id);
			break;
		}
		/* ".." changes only under the lock for that, which is ours: once read it is right */
		rc = coh_read(dir->fs, at->fd_voff, LOCK_TYPE_FD, err);
		if (!rc)
			rc = inode_refresh(at, err);
		inode_fd(at, &fd);
		if (!rc)
			rc = dir->fs->dir_ops->parent(at, NULL, &fd, &de, err);
		if (!rc)
			rc = coh_check(dir->fs, err);
		if (!rc)
			rc = vmfs_iget(dir->fs, de.fd_addr, 0, &up, err);
		if (!rc) {
			vmfs_iput(at, 1);
			at = up;
		}
	}
	vmfs_iput(at, 1);
	return rc;
}

/* What @fd describes is now in @parent. */
static int set_parent(struct ren *r, struct vmfs_inode *inode, struct vmfs_fd *fd,
		      const struct vmfs_inode *parent, const struct vmfs_fd *pfd, struct err *err)
{
	const struct vmfs_geom *g = &r->op.fs->g;
	int rc = 0;

	if (g->parent_fd) {
		fd->parent_fd = parent->id;
		rc = affinity_moved(&r->op, inode, fd, err);
	}
	if (rc)
		return rc;
	return vmfs_fd_is_dir(fd) ? r->op.fs->dir_ops->set_parent(&r->op, inode, fd, parent->id,
								   pfd->generation, err) : 0;
}

static int find_both(struct ren *r, unsigned flags, struct err *err)
{
	const struct dir_ops *ops = r->op.fs->dir_ops;
	int rc = dir_for_change(&r->op, r->from, &r->ffd, err);
	bool below;

	if (!rc)
		rc = dir_for_change(&r->op, r->to, &r->tfd, err);
	if (!rc)
		rc = ops->find(r->from, r->op.t, r->ffd, r->name, &r->src, err);
	if (!rc)
		rc = victim_get(&r->op, &r->src, &r->sino, &r->sfd, err);
	if (rc)
		return rc;
	if (r->sfd->type == VMFS_FD_SYSTEM)
		return err_set(err, ERR_NOT_PERMITTED, "\"%s\" is a system file", r->name);
	if (atomic_load(&r->sino->object.pinned))
		return err_set(err, ERR_BUSY, "\"%s\" is in use as a VM disk", r->name);
	r->src_dir = vmfs_fd_is_dir(r->sfd);
	rc = ops->find(r->to, r->op.t, r->tfd, r->newname, &r->dst, err);
	if (rc && rc != -ENOENT)
		return rc;
	r->have_dst = rc == 0;
	if (!r->have_dst && name_check_new(r->to, r->newname, err))
		return -EPERM;
	if (r->have_dst && (flags & VMFS_RENAME_NOREPLACE))
		return err_set(err, ERR_EXISTS, "\"%s\" exists", r->newname);
	if (!r->have_dst && (flags & VMFS_RENAME_EXCHANGE))
		return err_set(err, ERR_NOT_FOUND, "no \"%s\" to exchange with", r->newname);
	if (r->have_dst) {
		rc = victim_get(&r->op, &r->dst, &r->dino, &r->dfd, err);
		if (rc)
			return rc;
		if (r->dfd->type == VMFS_FD_SYSTEM)
			return err_set(err, ERR_NOT_PERMITTED, "\"%s\" is a system file", r->newname);
		r->dst_dir = vmfs_fd_is_dir(r->dfd);
	}
	rc = 0;
	if (r->src_dir) {
		rc = is_below(r->to, r->sino->id, &below, err);
		if (!rc && below)
			rc = err_set(err, ERR_INVALID, "\"%s\" would go below itself", r->name);
	}
	if (!rc && (flags & VMFS_RENAME_EXCHANGE) && r->dst_dir) {
		rc = is_below(r->from, r->dino->id, &below, err);
		if (!rc && below)
			rc = err_set(err, ERR_INVALID, "\"%s\" would go below itself", r->newname);
	}
	return rc;
}

static void take_target(struct vmfs_dirent *entry, const struct vmfs_dirent *target)
{
	entry->type = target->type;
	entry->fd_addr = target->fd_addr;
	entry->generation = target->generation;
}

static int exchange(struct ren *r, struct err *err)
{
	const struct dir_ops *ops = r->op.fs->dir_ops;
	struct vmfs_dirent a = r->src, b = r->dst;
	int rc;

	take_target(&a, &r->dst);
	take_target(&b, &r->src);
	rc = ops->replace(&r->op, r->from, r->ffd, r->name, &a, err);
	if (!rc)
		rc = ops->replace(&r->op, r->to, r->tfd, r->newname, &b, err);
	if (!rc && r->from != r->to) {
		rc = set_parent(r, r->sino, r->sfd, r->to, r->tfd, err);
		r->ffd->links -= r->src_dir;
		r->tfd->links += r->src_dir;
	}
	if (!rc && r->from != r->to) {
		rc = set_parent(r, r->dino, r->dfd, r->from, r->ffd, err);
		r->tfd->links -= r->dst_dir;
		r->ffd->links += r->dst_dir;
	}
	r->dfd->ctime = r->op.now;
	return rc ? rc : op_put_fd(&r->op, r->dino, err);
}

static int move(struct ren *r, struct err *err)
{
	const struct dir_ops *ops = r->op.fs->dir_ops;
	struct vmfs_dirent de = r->src;
	int rc = 0;

	memset(de.name, 0, sizeof(de.name));
	memcpy(de.name, r->newname, strlen(r->newname));
	if (r->have_dst) {
		rc = victim_check(r->dino, r->dfd, r->src_dir, err);
		if (!rc)
			rc = ops->replace(&r->op, r->to, r->tfd, r->newname, &de, err);
		if (!rc)
			rc = victim_drop(&r->op, r->dino, r->dfd, err);
		r->dropped = true;
		r->tfd->links -= r->dst_dir;
	} else if (r->from == r->to) {
		/* the entry keeps its place */
		rc = ops->replace(&r->op, r->from, r->ffd, r->name, &de, err);
	} else {
		rc = ops->add(&r->op, r->to, r->tfd, &de, err);
	}
	if (!rc && (r->have_dst || r->from != r->to))
		rc = ops->remove(&r->op, r->from, r->ffd, r->name, err);
	if (!rc && r->from != r->to) {
		rc = set_parent(r, r->sino, r->sfd, r->to, r->tfd, err);
		r->ffd->links -= r->src_dir;
		r->tfd->links += r->src_dir;
	}
	return rc;
}

static int do_rename(struct ren *r, unsigned flags, struct err *err)
{
	int rc = find_both(r, flags, err);

	if (rc || (r->have_dst && r->sino == r->dino))
		return rc;
	rc = flags & VMFS_RENAME_EXCHANGE ? exchange(r, err) : move(r, err);
	if (rc)
		return rc;
	r->sfd->ctime = r->op.now;
	r->ffd->mtime = r->ffd->ctime = r->op.now;
	r->tfd->mtime = r->tfd->ctime = r->op.now;
	rc = op_put_fd(&r->op, r->sino, err);
	if (!rc)
		rc = op_put_fd(&r->op, r->from, err);
	if (!rc && r->to != r->from)
		rc = op_put_fd(&r->op, r->to, err);
	return rc;
}

static void lock_names(struct vmfs_inode *a, struct vmfs_inode *b)
{
	if (a->id > b->id) {
		struct vmfs_inode *t = a;

		a = b;
		b = t;
	}
	pthread_mutex_lock(&a->names);
	if (a != b)
		pthread_mutex_lock(&b->names);
}

/* @moved: gets references to the objects that are in another directory now. */
static int rename_once(struct vmfs_inode *from, const char *name, struct vmfs_inode *to,
		       const char *newname, unsigned flags, struct vmfs_inode *moved[2], struct err *err)
{
	struct ren r = { .from = from, .to = to, .name = name, .newname = newname };
	int rc = op_begin(from->fs, from == to ? 128 : MD_TXN_MAX_SECTORS, &r.op, err);

	if (rc)
		return rc;
	lock_names(from, to);
	rc = do_rename(&r, flags, err);
	rc = op_end(&r.op, rc, err);
	if (!rc && r.dropped)
		victim_mark(r.dino);
	pthread_mutex_unlock(&from->names);
	if (to != from)
		pthread_mutex_unlock(&to->names);
	if (!rc && from != to) {
		moved[0] = vmfs_igrab(r.sino);
		moved[1] = flags & VMFS_RENAME_EXCHANGE ? vmfs_igrab(r.dino) : NULL;
	}
	if (r.sino)
		vmfs_iput(r.sino, 1);
	if (r.dino)
		vmfs_iput(r.dino, 1);
	return rc;
}

/* Is one of the names a directory's, which gets another one above it? */
static int moves_dir(struct vmfs_inode *dir, const char *name, bool *yes, struct err *err)
{
	struct vmfs_dirent de;
	struct vmfs_fd fd;
	int rc;

	pthread_mutex_lock(&dir->names);
	dir_check_index(dir);
	inode_fd(dir, &fd);
	rc = dir->fs->dir_ops->find(dir, NULL, &fd, name, &de, err);
	pthread_mutex_unlock(&dir->names);
	*yes |= !rc && de.type != VMFS_FD_FILE && de.type != VMFS_FD_SYMLINK;
	return rc == -ENOENT ? 0 : rc;
}

/* One directory at a time changes its place in the tree, on all hosts. */
static int lock_tree(struct vmfs_inode *from, const char *name, struct vmfs_inode *to,
		     const char *newname, struct err *err)
{
	struct err ignored;
	bool yes = false;
	int rc;

	if (from == to || !atomic_load(&from->fs->crowd) || dir_check(from, &ignored) ||
	    dir_check(to, &ignored))
		return 0;
	rc = moves_dir(from, name, &yes, err);
	if (!rc)
		rc = moves_dir(to, newname, &yes, err);
	return rc || !yes ? rc : coh_write(from->fs, turn_lock_voff(from->fs), LOCK_TYPE_FD, err);
}

static int rename_run(struct vmfs_inode *from, const char *name, struct vmfs_inode *to,
		      const char *newname, unsigned flags, struct vmfs_inode *moved[2], struct err *err)
{
	TURN_AUTO use = { 0 }, use_to = { 0 };
	bool tried = false;
	int rc = name_check(name, err);

	if (!rc)
		rc = name_check(newname, err);
	if (!rc && (flags & VMFS_RENAME_NOREPLACE) && (flags & VMFS_RENAME_EXCHANGE))
		rc = err_set(err, ERR_INVALID, "rename: no-replace and exchange exclude each other");
	if (!rc)
		rc = inode_enter_write(&use, from, err);
	if (!rc)
		rc = inode_enter_write(&use_to, to, err);
	if (!rc)
		rc = lock_tree(from, name, to, newname, err);
	if (rc)
		return rc;
	do
		rc = rename_once(from, name, to, newname, flags, moved, err);
	while (op_retry_space(from->fs, rc, &tried) || dir_retry(to, rc));
	return rc;
}

int native_rename(struct vmfs_inode *from, const char *name, struct vmfs_inode *to,
		  const char *newname, unsigned flags, struct err *err)
{
	struct vmfs_inode *moved[2] = { NULL, NULL };
	/* After a crash, the new name must not show less than was written before. */
	int rc = stream_await_name(from, name, err);

	if (!rc && flags & VMFS_RENAME_EXCHANGE)
		rc = stream_await_name(to, newname, err);
	if (!rc)
		rc = (int)COH_RUN(from->fs, err, rename_run(from, name, to, newname, flags, moved, err));
	for (unsigned i = 0; i < 2 && moved[i]; i++) {
		affinity_follow(moved[i]);
		vmfs_iput(moved[i], 1);
	}
	if (!rc)
		dir_settle(to);
	return rc;
}

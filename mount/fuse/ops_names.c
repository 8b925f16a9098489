/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* FUSE: names and attributes. */
#include "mount/fuse/locks.h"

#include <fcntl.h>
#include <limits.h>
#include <linux/fs.h>
#include <string.h>

#include "common/checked.h"
#include "common/clock.h"
#include "common/mem.h"
#include "vmfs/ondisk/fmt_fd.h"

double mnt_timeout(struct mnt *m)
{
	if (m->shared)
		return mnt_share_timeout(m);
	if (atomic_load_explicit(&m->uncached, memory_order_relaxed))
		return 0.0;
	/* A writer can join a read-only mount at any time, and the kernel's names cannot all be recalled. */
	return m->info.read_only ? 1.0 : 86400.0;
}

/*
 * GNU tar does not read a file that has no blocks, so only a file without data may show none.  The block counter omits
 * data in the file descriptor, in the kernel's cache and on a mapped LUN, and it may be damaged.
 */
static uint64_t sectors_of(const struct mnt *m, struct vmfs_inode *inode, const struct vmfs_attr *a)
{
	uint64_t first;

	if (a->allocated_bytes >= 512 || !S_ISREG(a->mode))
		return a->allocated_bytes / 512;
	if (a->size && a->zla == VMFS_ZLA_RESIDENT && a->type == VMFS_T_FILE)
		return div_up(a->size, 512);
	if (m->p.writeback_cache)
		return 1;
	return a->size && vmfs_seek_data(inode, 0, &first, NULL) != -ENXIO ? 1 : 0;
}

static void attr_to_stat(const struct mnt *m, struct vmfs_inode *inode, const struct vmfs_attr *a, struct stat *st)
{
	memset(st, 0, sizeof(*st));
	st->st_ino = a->id;
	st->st_mode = a->mode & ~(m->p.umask & 07777u);
	st->st_nlink = a->nlink;
	st->st_uid = m->p.set_uid ? m->p.uid : a->uid;
	st->st_gid = m->p.set_gid ? m->p.gid : a->gid;
	st->st_size = (off_t)a->size;
	st->st_blksize = (blksize_t)a->block_bytes;
	st->st_blocks = (blkcnt_t)sectors_of(m, inode, a);
	st->st_atim.tv_sec = a->atime;
	st->st_mtim.tv_sec = a->mtime;
	st->st_mtim.tv_nsec = a->mtime_ns;
	st->st_ctim.tv_sec = a->ctime;
}

static int entry(struct mnt *m, struct vmfs_inode *inode, const struct vmfs_attr *a,
		 const struct place *at, struct fuse_entry_param *e)
{
	struct node *n;

	memset(e, 0, sizeof(*e));
	e->generation = a->generation;
	e->attr_timeout = e->entry_timeout = mnt_timeout(m);
	attr_to_stat(m, inode, a, &e->attr);
	n = node_learn(m, inode, a->id, a->generation, a->type == VMFS_T_DIR ? at : NULL);
	e->ino = n ? node_ino(n) : 0;
	return n ? 0 : -ENOMEM;
}

int mnt_entry(struct mnt *m, struct vmfs_inode *inode, const struct place *at, struct fuse_entry_param *e)
{
	struct vmfs_attr a;
	int r = mnt_said(vmfs_getattr(inode, &a, mnt_err()));

	if (r) {
		vmfs_iput(inode, 1);
		return r;
	}
	return entry(m, inode, &a, at, e);
}

/* Without looking at it.  Of what was just made: another host may have removed it since, and a kernel that is told so
 * makes it again. */
static int known_entry(struct mnt *m, struct vmfs_inode *inode, const struct place *at,
		       struct fuse_entry_param *e)
{
	struct vmfs_attr a;

	vmfs_attr_known(inode, &a);
	return entry(m, inode, &a, at, e);
}

static void send_entry(fuse_req_t req, int r, const struct fuse_entry_param *e)
{
	if (r)
		fuse_reply_err(req, -r);
	else if (fuse_reply_entry(req, e) < 0)
		node_forget(req_mnt(req), e->ino, 1);   /* interrupted: the kernel never learned it */
}

static void reply_created(fuse_req_t req, struct vmfs_inode *inode, const struct place *at)
{
	struct fuse_entry_param e;

	send_entry(req, known_entry(req_mnt(req), inode, at, &e), &e);
}

#define LOOKUP_TRIES 20

/* Starts over if another host removes the object between the lookup of its name and the read of its attributes. */
static int lookup_entry(struct mnt *m, struct node *dir, const char *name, struct fuse_entry_param *e)
{
	int r = -ESTALE;

	for (int i = 0; i < LOOKUP_TRIES && r == -ESTALE; i++) {
		struct vmfs_inode *inode;
		bool known = true;      /* if it isn't to say */
		struct place at;

		place_of(m, dir, name, &at);
		/* a kernel that writes back would go on believing the length */
		r = mnt_said(vmfs_lookup_name(dir->inode, name, &inode, m->p.writeback_cache ? NULL : &known,
					      mnt_err()));
		if (r)
			return r;
		if (known) {
			r = mnt_entry(m, inode, &at, e);
		} else {
			/* Another host has it locked.  The kernel keeps the directory locked until the reply, so it
			 * is told to ask for the attributes afterwards. */
			r = known_entry(m, inode, &at, e);
			e->attr_timeout = e->entry_timeout = 0;
		}
	}
	return r;
}

static void op_lookup(fuse_req_t req, fuse_ino_t parent, const char *name)
{
	struct mnt *m = req_mnt(req);
	struct node *dir = node_find(m, parent);
	struct fuse_entry_param e;
	struct vmfs_view view;
	int r;

	vmfs_view_begin(&view, m->fs);
	r = dir ? lookup_entry(m, dir, name, &e) : -ESTALE;
	vmfs_view_end();
	if (r == -ENOENT && mnt_timeout(m) > 0) {
		e = (struct fuse_entry_param){ .entry_timeout = mnt_timeout(m) };
		fuse_reply_entry(req, &e);      /* the kernel may remember that there is none */
	} else {
		send_entry(req, r, &e);
	}
}

static void op_forget(fuse_req_t req, fuse_ino_t ino, uint64_t nlookup)
{
	node_forget(req_mnt(req), ino, nlookup);
	fuse_reply_none(req);
}

static void op_forget_multi(fuse_req_t req, size_t count, struct fuse_forget_data *forgets)
{
	for (size_t i = 0; i < count; i++)
		node_forget(req_mnt(req), forgets[i].ino, forgets[i].nlookup);
	fuse_reply_none(req);
}

static void reply_attr(fuse_req_t req, struct node *n, const struct vmfs_attr *a, double timeout)
{
	struct stat st;

	attr_to_stat(req_mnt(req), n->inode, a, &st);
	fuse_reply_attr(req, &st, timeout);
}

/* A handle from before a writer has joined still reads from the kernel's cache, after it has asked for the attributes. */
static void drop_changed_pages(struct mnt *m, struct handle *h)
{
	const uint64_t version = vmfs_content_version(h->node->inode, false);

	if (version && version == atomic_load(&h->version))
		return;
	mnt_loop_lend_worker(m, true);  /* this waits for the reads in flight */
	fuse_lowlevel_notify_inval_inode(m->se, node_ino(h->node), 0, 0);
	mnt_loop_lend_worker(m, false);
	atomic_store(&h->version, version);
}

/* The kernel asks for a directory's attributes, whose permissions they are, at each step through it. */
static void op_getattr(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
	struct mnt *m = req_mnt(req);
	struct node *n = node_find(m, ino);
	const bool lent = n && m->shared && vmfs_lend(n->inode, ino);
	struct vmfs_attr a;
	int r = n ? mnt_said(vmfs_getattr(n->inode, &a, mnt_err())) : -ESTALE;

	if (!r && fi && S_ISREG(a.mode) && m->info.read_only && atomic_load(&m->uncached) && !handle_of(fi)->direct)
		drop_changed_pages(m, handle_of(fi));
	if (r)
		fuse_reply_err(req, -r);
	else if (lent && a.type == VMFS_T_DIR)
		reply_attr(req, n, &a, vmfs_lent_ms(n->inode, ino) / 1000.0);
	else
		reply_attr(req, n, &a, mnt_timeout(m));
}

static uint32_t clamp_time(time_t t)
{
	return t < 0 ? 0 : t > (time_t)UINT32_MAX ? UINT32_MAX : (uint32_t)t;
}

static unsigned setattr_mask(const struct stat *st, int to_set, struct vmfs_attr *a)
{
	uint32_t now = clock_wall_s();
	unsigned mask = 0;

	memset(a, 0, sizeof(*a));
	if (to_set & FUSE_SET_ATTR_MODE) {
		mask |= VMFS_SET_MODE;
		a->mode = st->st_mode & 07777u;
	}
	if (to_set & FUSE_SET_ATTR_UID) {
		mask |= VMFS_SET_UID;
		a->uid = st->st_uid;
	}
	if (to_set & FUSE_SET_ATTR_GID) {
		mask |= VMFS_SET_GID;
		a->gid = st->st_gid;
	}
	if (to_set & FUSE_SET_ATTR_SIZE) {
		mask |= VMFS_SET_SIZE;
		a->size = (uint64_t)st->st_size;
	}
	if (to_set & (FUSE_SET_ATTR_ATIME | FUSE_SET_ATTR_ATIME_NOW)) {
		mask |= VMFS_SET_ATIME;
		a->atime = to_set & FUSE_SET_ATTR_ATIME_NOW ? now : clamp_time(st->st_atime);
	}
	if (to_set & (FUSE_SET_ATTR_MTIME | FUSE_SET_ATTR_MTIME_NOW)) {
		mask |= VMFS_SET_MTIME;
		a->mtime = to_set & FUSE_SET_ATTR_MTIME_NOW ? now : clamp_time(st->st_mtime);
	}
	if (to_set & FUSE_SET_ATTR_CTIME) {
		mask |= VMFS_SET_CTIME;
		a->ctime = clamp_time(st->st_ctime);
	}
	return mask;
}

static int set_attributes(struct mnt *m, struct node *n, const struct stat *st, int to_set, struct vmfs_attr *a)
{
	unsigned mask;
	int r;

	if ((to_set & FUSE_SET_ATTR_SIZE) && mnt_is_exported(m, n))
		return -EBUSY;
	if ((to_set & FUSE_SET_ATTR_SIZE) && st->st_size < 0)
		return -EINVAL;
	mask = setattr_mask(st, to_set, a);
	atomic_fetch_add(&n->wseq, 1);
	r = mnt_said(mask ? vmfs_setattr(n->inode, mask, a, mnt_err()) : vmfs_getattr(n->inode, a, mnt_err()));
	atomic_fetch_add(&n->wseq, 1);
	return r;
}

/* Is there nothing to change?  Each host that starts a VM sets the owner of a base image that others have locked. */
static bool has_owner_and_mode(struct node *n, const struct stat *st, int to_set, struct vmfs_attr *a)
{
	struct vmfs_attr want;
	const unsigned mask = setattr_mask(st, to_set, &want) & ~(unsigned)VMFS_SET_CTIME;

	if ((mask & ~(unsigned)(VMFS_SET_UID | VMFS_SET_GID | VMFS_SET_MODE)) || vmfs_getattr(n->inode, a, NULL))
		return false;
	return (!(mask & VMFS_SET_UID) || want.uid == a->uid) && (!(mask & VMFS_SET_GID) || want.gid == a->gid) &&
	       (!(mask & VMFS_SET_MODE) || want.mode == (a->mode & 07777u));
}

static void op_setattr(fuse_req_t req, fuse_ino_t ino, struct stat *st, int to_set,
		       struct fuse_file_info *fi)
{
	struct mnt *m = req_mnt(req);
	struct node *n = node_find(m, ino);
	struct vmfs_attr a;
	int r;

	r = fi && (to_set & FUSE_SET_ATTR_SIZE) ? mnt_qemu_locks_write(req, handle_of(fi)) : 0;
	if (r) {
		fuse_reply_err(req, -r);
		return;
	}
	do
		r = n ? set_attributes(m, n, st, to_set, &a) : -ESTALE;
	while (mnt_share_retry(m, r));
	if (r == -EBUSY && m->p.qemu_locks && has_owner_and_mode(n, st, to_set, &a))
		r = 0;
	if (r)
		fuse_reply_err(req, -r);
	else
		reply_attr(req, n, &a, mnt_timeout(m));
}

static void op_readlink(fuse_req_t req, fuse_ino_t ino)
{
	struct node *n = node_find(req_mnt(req), ino);
	char *target = NULL;
	int r = n ? mnt_said(vmfs_readlink(n->inode, &target, mnt_err())) : -ESTALE;

	if (r < 0)
		fuse_reply_err(req, -r);
	else
		fuse_reply_readlink(req, target);
	mem_free(target);
}

/* Owner of what is made; a directory with the set-group-id bit hands its group down. */
static int new_owner(fuse_req_t req, struct node *dir, struct vmfs_cred *cred, uint32_t *mode)
{
	const struct fuse_ctx *ctx = fuse_req_ctx(req);
	const struct mnt *m = req_mnt(req);
	struct vmfs_attr a;
	int r = mnt_said(vmfs_getattr(dir->inode, &a, mnt_err()));

	if (r)
		return r;
	cred->uid = m->p.set_uid ? m->p.uid : ctx->uid;
	cred->gid = m->p.set_gid ? m->p.gid : ctx->gid;
	if (a.mode & S_ISGID) {
		if (!m->p.set_gid)
			cred->gid = a.gid;
		if (S_ISDIR(*mode))
			*mode |= S_ISGID;
	}
	return 0;
}

static void op_mkdir(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode)
{
	struct node *dir = node_find(req_mnt(req), parent);
	uint32_t md = (uint32_t)mode | S_IFDIR;
	struct vmfs_inode *inode;
	struct vmfs_cred cred;
	struct place at;
	int r = dir ? new_owner(req, dir, &cred, &md) : -ESTALE;

	if (!r) {
		place_of(req_mnt(req), dir, name, &at);
		r = mnt_said(vmfs_mkdir(dir->inode, name, md & 07777u, &cred, &inode, mnt_err()));
	}
	if (r)
		fuse_reply_err(req, -r);
	else
		reply_created(req, inode, &at);
}

/* Only regular files: the format has no place for devices, sockets and pipes. */
static void op_mknod(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode, dev_t rdev)
{
	struct node *dir = node_find(req_mnt(req), parent);
	uint32_t md = (uint32_t)mode;
	struct vmfs_inode *inode;
	struct vmfs_cred cred;
	int r = dir ? 0 : -ESTALE;

	(void)rdev;
	if (!r && !S_ISREG(mode))
		r = -EPERM;
	if (!r)
		r = new_owner(req, dir, &cred, &md);
	if (!r)
		r = mnt_said(vmfs_create(dir->inode, name, md & 07777u, &cred, &inode, mnt_err()));
	if (r)
		fuse_reply_err(req, -r);
	else
		reply_created(req, inode, NULL);
}

static void op_create(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode,
		      struct fuse_file_info *fi)
{
	struct mnt *m = req_mnt(req);
	struct node *dir = node_find(m, parent), *n;
	uint32_t md = (uint32_t)mode;
	struct fuse_entry_param e;
	const bool hold = mnt_share_holds(m, fi);
	struct vmfs_inode *inode;
	struct vmfs_cred cred;
	int r = dir ? new_owner(req, dir, &cred, &md) : -ESTALE;
	bool made;

	if (!r && hold)
		r = mnt_said(vmfs_create_held(dir->inode, name, md & 07777u, &cred, &inode, mnt_err()));
	else if (!r)
		r = mnt_said(vmfs_create(dir->inode, name, md & 07777u, &cred, &inode, mnt_err()));
	made = !r;
	if (r == -EEXIST && !(fi->flags & O_EXCL))
		r = mnt_said(vmfs_lookup(dir->inode, name, &inode, mnt_err()));
	if (!r && !made)
		r = mnt_entry(m, inode, NULL, &e);
	else if (!r)
		r = known_entry(m, inode, NULL, &e);
	if (r) {
		fuse_reply_err(req, -r);
		return;
	}
	if (made && hold && e.attr_timeout == 0)        /* else the kernel asks at once */
		e.attr_timeout = mnt_share_held_timeout(m, inode);
	n = node_find(m, e.ino);
	r = !n ? -ESTALE : made ? mnt_new_file_open(m, n, hold, fi) : mnt_file_open(m, n, fi);
	if (r) {
		node_forget(m, e.ino, 1);
		fuse_reply_err(req, -r);
	} else if (fuse_reply_create(req, &e, fi) < 0) {
		mnt_file_release(m, handle_of(fi));
		node_forget(m, e.ino, 1);
	}
}

static void op_symlink(fuse_req_t req, const char *target, fuse_ino_t parent, const char *name)
{
	struct node *dir = node_find(req_mnt(req), parent);
	uint32_t md = S_IFLNK | 0777;
	struct vmfs_inode *inode;
	struct vmfs_cred cred;
	int r = dir ? new_owner(req, dir, &cred, &md) : -ESTALE;

	if (!r)
		r = mnt_said(vmfs_symlink(dir->inode, name, target, &cred, &inode, mnt_err()));
	if (r)
		fuse_reply_err(req, -r);
	else
		reply_created(req, inode, NULL);
}

static void op_unlink(fuse_req_t req, fuse_ino_t parent, const char *name)
{
	struct node *dir = node_find(req_mnt(req), parent);
	int r;

	do
		r = dir ? mnt_said(vmfs_unlink(dir->inode, name, mnt_err())) : -ESTALE;
	while (mnt_share_retry(req_mnt(req), r));
	fuse_reply_err(req, -r);
}

static void op_rmdir(fuse_req_t req, fuse_ino_t parent, const char *name)
{
	struct node *dir = node_find(req_mnt(req), parent);

	fuse_reply_err(req, dir ? -mnt_said(vmfs_rmdir(dir->inode, name, mnt_err())) : ESTALE);
}

static void op_rename(fuse_req_t req, fuse_ino_t parent, const char *name, fuse_ino_t newparent,
		      const char *newname, unsigned int flags)
{
	struct mnt *m = req_mnt(req);
	struct node *from = node_find(m, parent);
	struct node *to = node_find(m, newparent);
	struct place a, b;
	unsigned fl = 0;
	int r = 0;

	if (flags & RENAME_NOREPLACE)
		fl |= VMFS_RENAME_NOREPLACE;
	if (flags & RENAME_EXCHANGE)
		fl |= VMFS_RENAME_EXCHANGE;
	if (!from || !to)
		r = -ESTALE;
	else if (flags & ~(unsigned)(RENAME_NOREPLACE | RENAME_EXCHANGE))
		r = -EINVAL;
	if (!r) {
		place_of(m, from, name, &a);
		place_of(m, to, newname, &b);
		place_move(m, &a, &b, PLACE_BEGIN);
		do
			r = mnt_said(vmfs_rename(from->inode, name, to->inode, newname, fl, mnt_err()));
		while (mnt_share_retry(m, r));
		place_move(m, &a, &b, r ? PLACE_FAILED : fl & VMFS_RENAME_EXCHANGE ? PLACE_EXCHANGED : PLACE_MOVED);
	}
	fuse_reply_err(req, -r);
}

/* One name per object: VMFS has no hard links. */
static void op_link(fuse_req_t req, fuse_ino_t ino, fuse_ino_t parent, const char *name)
{
	(void)ino;
	(void)parent;
	(void)name;
	fuse_reply_err(req, EPERM);
}

static void op_statfs(fuse_req_t req, fuse_ino_t ino)
{
	struct mnt *m = req_mnt(req);
	struct vmfs_statfs s;
	struct statvfs v;
	int r = mnt_said(vmfs_statfs(m->fs, &s, mnt_err()));

	(void)ino;
	if (r) {
		fuse_reply_err(req, -r);
		return;
	}
	memset(&v, 0, sizeof(v));
	v.f_bsize = s.block_bytes;
	v.f_frsize = s.block_bytes;
	v.f_blocks = s.blocks;
	v.f_bfree = v.f_bavail = s.blocks_free;
	v.f_files = s.files;
	v.f_ffree = v.f_favail = s.files_free;
	v.f_namemax = s.name_max;
	fuse_reply_statfs(req, &v);
}

void mnt_ops_names(struct fuse_lowlevel_ops *ops)
{
	ops->lookup = op_lookup;
	ops->forget = op_forget;
	ops->forget_multi = op_forget_multi;
	ops->getattr = op_getattr;
	ops->setattr = op_setattr;
	ops->readlink = op_readlink;
	ops->mknod = op_mknod;
	ops->mkdir = op_mkdir;
	ops->create = op_create;
	ops->symlink = op_symlink;
	ops->unlink = op_unlink;
	ops->rmdir = op_rmdir;
	ops->rename = op_rename;
	ops->link = op_link;
	ops->statfs = op_statfs;
}

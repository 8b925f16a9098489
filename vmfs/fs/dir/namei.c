/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Names: look up, create, remove. */
#include <limits.h>
#include <sys/stat.h>

#include "vmfs/fs/rescue/catalog_priv.h"
#include "vmfs/ondisk/fmt_lvm.h"
#include "vmfs/fs/dir/namei.h"
#include "vmfs/fs/provision.h"

int name_check(const char *name, struct err *err)
{
	size_t len = strlen(name);

	if (!len || !strcmp(name, ".") || !strcmp(name, ".."))
		return err_set(err, ERR_INVALID, "\"%s\" is not a valid file name", name);
	if (len > VMFS_NAME_MAX)
		return err_set(err, ERR_NAME_TOO_LONG, "name of %zu bytes, the format holds %u", len,
			       VMFS_NAME_MAX);
	if (strchr(name, '/'))
		return err_set(err, ERR_INVALID, "\"%s\": a name holds no '/'", name);
	return 0;
}

int name_check_new(const struct vmfs_inode *dir, const char *name, struct err *err)
{
	static const char *const reserved[] = { ".fbb.sf", ".fdc.sf", ".pbc.sf", ".sbc.sf",   ".vh.sf",
						".pb2.sf", ".sdd.sf", ".jbc.sf", ".unmap.sf", ".dfd.sf" };

	for (size_t i = 0; dir->id == VMFS_ROOT_ID && i < ARRAY_LEN(reserved); i++)
		if (strcmp(name, reserved[i]) == 0)
			return err_set(err, ERR_NOT_PERMITTED,
				       "\"%s\" is reserved for a system file; use another name or directory", name);
	return 0;
}

static int settle_run(struct vmfs_inode *dir, struct err *err)
{
	TURN_AUTO use = { 0 };
	const int rc = inode_enter_write(&use, dir, err);

	if (rc || dir->fs->dir_ops->make_room(dir) || !coh_has_conflict(dir->fs))
		return rc;
	return err_set(err, ERR_LOCK_HELD, "directory %#x cannot move to a file block now", dir->id);
}

void dir_settle(struct vmfs_inode *dir)
{
	struct vmfs_fd fd;
	struct err ignored;

	inode_fd(dir, &fd);
	if (dir->fs->dir_ops->make_room && dir_outgrew_sub_blocks(&fd))
		(void)COH_RUN(dir->fs, &ignored, settle_run(dir, &ignored));
}

int dir_check(struct vmfs_inode *dir, struct err *err)
{
	struct vmfs_fd fd;

	inode_fd(dir, &fd);
	if (!vmfs_fd_is_dir(&fd))
		return err_set(err, ERR_NOT_DIR, "object %#x is not a directory", dir->id);
	return 0;
}

int dir_for_change(struct op *op, struct vmfs_inode *dir, struct vmfs_fd **fd, struct err *err)
{
	int rc = op_get_fd(op, dir, fd, err);

	if (rc)
		return rc;
	if (!vmfs_fd_is_dir(*fd))
		return err_set(err, ERR_NOT_DIR, "object %#x is not a directory", dir->id);
	if ((*fd)->type == VMFS_FD_SYSTEM)
		return err_set(err, ERR_NOT_PERMITTED, "directory %#x is a system file", dir->id);
	if (!(*fd)->links)
		return err_set(err, ERR_NOT_FOUND, "directory %#x was removed", dir->id);
	return 0;
}

/* The object itself isn't waited for, for long. */
static bool peek(struct vmfs_fs *fs, const struct vmfs_dirent *de, struct vmfs_inode **inode)
{
	uint64_t voff;

	return !fd_voff_of(fs, de->fd_addr, &voff, NULL) && coh_may_spare(fs, voff) && !inode_peek(fs, de, inode);
}

/* @known: see vmfs_lookup_name(); NULL: it has to be. */
static int lookup_once(struct vmfs_inode *dir, const char *name, struct vmfs_inode **inode, bool *known,
		       struct err *err)
{
	const struct dir_ops *ops = dir->fs->dir_ops;
	struct vmfs_dirent de;
	struct vmfs_fd fd;
	int rc;

	pthread_mutex_lock(&dir->names);
	inode_fd(dir, &fd);
	if (!strcmp(name, ".."))
		rc = ops->parent(dir, NULL, &fd, &de, err);
	else
		rc = ops->find(dir, NULL, &fd, name, &de, err);
	pthread_mutex_unlock(&dir->names);
	if (rc)
		return rc;
	rc = vmfs_iget(dir->fs, de.fd_addr, de.generation, inode, err);
	if (rc == -EBUSY && known && peek(dir->fs, &de, inode)) {
		err_clear(err);
		*known = false;
		return 0;
	}
	if (rc)
		err_wrap(err, "\"%s\" in directory %#x", name, dir->id);
	return rc;
}

static int lookup(struct vmfs_inode *dir, const char *name, struct vmfs_inode **inode, bool *known,
		  struct err *err)
{
	TURN_AUTO use = { 0 };
	int rc = inode_enter(&use, dir, err);

	if (!rc)
		rc = dir_check(dir, err);
	if (rc)
		return rc;
	if (strlen(name) > VMFS_NAME_MAX)
		return err_set(err, ERR_NAME_TOO_LONG, "name of %zu bytes, the format holds %u",
			       strlen(name), VMFS_NAME_MAX);
	if (!strcmp(name, ".")) {
		*inode = vmfs_igrab(dir);
		return 0;
	}
	/* -ESTALE: removed between finding the name and getting the object; look again.  A stale
	 * entry that stays is corruption, and is reported as such. */
	rc = lookup_once(dir, name, inode, known, err);
	for (int i = 0; rc == -ESTALE && i < 3; i++)
		rc = lookup_once(dir, name, inode, known, err);
	return turn_check(dir->fs, rc == -ESTALE ? -EUCLEAN : rc, err);
}

/* What a run has found that doesn't count is given back. */
static int lookup_run(struct vmfs_inode *dir, const char *name, struct vmfs_inode **inode, bool *known,
		      struct err *err)
{
	if (*inode)
		vmfs_iput(*inode, 1);
	*inode = NULL;
	if (known)
		*known = true;
	return lookup(dir, name, inode, known, err);
}

int native_lookup_name(struct vmfs_inode *dir, const char *name, struct vmfs_inode **inode, bool *known,
		       struct err *err)
{
	struct vmfs_inode *found = NULL;
	int rc;

	coh_view_prepare(dir->fs, dir->id, name);
	rc = (int)COH_RUN(dir->fs, err, lookup_run(dir, name, &found, known, err));
	coh_view_hint(dir->id, name, rc ? 0 : found->id);
	if (rc && found)
		vmfs_iput(found, 1);
	if (!rc)
		*inode = found;
	return rc;
}

int native_lookup(struct vmfs_inode *dir, const char *name, struct vmfs_inode **inode,
		  struct err *err)
{
	return vmfs_lookup_name(dir, name, inode, NULL, err);
}

/* ---- create ---- */

static bool is_resident(const struct vmfs_geom *g, const struct newobj *n)
{
	if (n->type == VMFS_FD_FILE)
		return g->resident_max;
	return n->type == VMFS_FD_RDM ||
	       (n->type == VMFS_FD_SYMLINK && g->symlink_resident && strlen(n->target) <= g->resident_max);
}

static void init_fd(const struct vmfs_geom *g, const struct newobj *n, uint32_t parent, uint32_t now,
		    struct vmfs_fd *fd)
{
	/* Fields as ESX writes them: real-volumes.md 7.2 */
	fd->links = n->type == VMFS_FD_DIR ? 2 : 1;
	fd->type = n->type;
	fd->mode = n->mode & 07777;
	fd->block_size = g->sb_bytes;
	fd->block_shift = g->sb_shift;
	fd->zla = is_resident(g, n) ? VMFS_ZLA_RESIDENT : VMFS_ZLA_SB;
	if (n->type == VMFS_FD_RDM && g->lfb)
		fd->zla = (enum vmfs_zla)0;
	fd->mtime = fd->ctime = fd->atime = now;
	fd->affinity_fd = fd->addr;
	fd->tbz_granularity_shift = n->type == VMFS_FD_DIR ? g->dir_tbz_shift : g->bs_shift;
	if (g->parent_fd)
		fd->parent_fd = parent;
	if (n->cred) {
		fd->uid = n->cred->uid;
		fd->gid = n->cred->gid;
	}
}

/* The text of a symbolic link, zero padded: in the descriptor, which is zeroed, or in a sub-block. */
static int write_target(struct op *op, struct vmfs_inode *inode, struct vmfs_fd *fd,
			const char *target, struct err *err)
{
	size_t len = strlen(target);
	int rc = 0;

	if (fd->zla != VMFS_ZLA_RESIDENT)
		rc = dir_add_block(op, inode, fd, 0, err);
	if (!rc)
		rc = dir_write(op, inode, fd, 0, target, len, err);
	fd->length = len;
	return rc;
}

static int write_lun(struct op *op, struct vmfs_inode *inode, struct vmfs_fd *fd, const struct newobj *n,
		     struct err *err)
{
	uint8_t raw[sizeof(struct lvm_scsi_id_disk)];

	lvm_scsi_id_encode(n->lun, raw);
	fd->length = n->lun_bytes;
	return md_write(op->t, inode->fd_voff, fd_data_voff(inode, 0), raw, sizeof(raw), err);
}

#define AHEAD 32u                       /* descriptors */
#define REUSED_AHEAD 8u

/*
 * Reads the descriptor @resource, which is being allocated, with those that will be next.  One that was in use is not
 * cached under its cluster's lock, and a prefetch would displace what is cached of those that still are.
 */
static void prefetch_descriptors(struct vmfs_fs *fs, uint64_t cluster, uint32_t resource, uint64_t voff, uint64_t under)
{
	struct res *r = &fs->res[VMFS_RES_FD];
	const uint32_t most = (uint32_t)min_u64(REUSED_AHEAD, AHEAD - resource % AHEAD);
	uint8_t byte;
	uint32_t n = 1;

	if (resource % AHEAD == 0)
		n = AHEAD;
	else if (!md_read(fs->md, MD_CACHED_ONLY, under, voff, &byte, 1, NULL))
		return;
	while (n < most && !res_is_taken(fs, r, cluster, resource + n, NULL))
		n++;
	md_prefetch(fs->md, under, voff, n * fs->g.fd_bytes);
}

int object_make(struct op *op, const struct newobj *n, const struct vmfs_fd *parent,
		struct vmfs_inode **inode, struct err *err)
{
	static const uint8_t zeroes[VMFS_FD_BYTES_MAX];
	const struct vmfs_geom *g = &op->fs->g;
	struct res *r = &op->fs->res[VMFS_RES_FD];
	struct vmfs_fd fd = { 0 };
	uint64_t cluster, voff, under;
	uint32_t resource;
	int rc;

	rc = res_alloc(op, r, parent, UINT64_MAX, &cluster, &resource, &fd.generation, err);
	if (!rc)
		rc = res_voff(op->fs, r, cluster, resource, &voff, err);
	if (!rc)
		rc = res_cluster_voff(op->fs, r, cluster, &under, err);
	if (!rc)
		prefetch_descriptors(op->fs, cluster, resource, voff, under);
	if (!rc)
		rc = provision_descriptors(op, cluster, resource, AHEAD - resource % AHEAD, err);
	if (!rc)
		rc = md_txn_lock_new(op->t, voff, LOCK_TYPE_FD, fd.generation, under, err);
	if (!rc)
		rc = op_write_changed(op, voff, under, voff + g->fd_meta_off, NULL, zeroes,
				      g->fd_bytes - g->fd_meta_off, err);
	if (rc)
		return rc;
	md_inherit(op->fs->md, voff, under, voff, g->fd_bytes);
	fd.addr = vmfs_fd_addr_encode((uint32_t)cluster, resource);
	init_fd(g, n, parent->addr, op->now, &fd);
	return inode_new(op->fs, fd.addr, &fd, voff, inode, err);
}

static int create_in(struct op *op, struct vmfs_inode *dir, const char *name,
		     const struct newobj *n, struct vmfs_inode **inode, struct err *err)
{
	const struct dir_ops *ops = op->fs->dir_ops;
	struct vmfs_fd *dfd, *fd;
	struct vmfs_dirent de;
	int rc = dir_for_change(op, dir, &dfd, err);

	if (rc)
		return rc;
	rc = ops->find(dir, op->t, dfd, name, &de, err);
	if (rc != -ENOENT)
		return rc ? rc : err_set(err, ERR_EXISTS, "\"%s\" exists", name);
	rc = name_check_new(dir, name, err);
	if (!rc)
		rc = object_make(op, n, dfd, inode, err);
	if (!rc)
		rc = op_get_fd(op, *inode, &fd, err);
	if (!rc && n->type == VMFS_FD_DIR)
		rc = ops->init(op, *inode, fd, dir->id, dfd->generation, err);
	if (!rc && n->type == VMFS_FD_SYMLINK)
		rc = write_target(op, *inode, fd, n->target, err);
	if (!rc && n->type == VMFS_FD_RDM)
		rc = write_lun(op, *inode, fd, n, err);
	if (!rc)
		rc = op_put_fd(op, *inode, err);
	if (rc)
		return rc;
	de = (struct vmfs_dirent){ .type = n->type, .fd_addr = (*inode)->id,
				   .generation = fd->generation };
	memcpy(de.name, name, strlen(name) + 1);
	rc = ops->add(op, dir, dfd, &de, err);
	dfd->mtime = dfd->ctime = op->now;
	dfd->links += n->type == VMFS_FD_DIR;
	if (!rc)
		rc = op_put_fd(op, dir, err);
	if (!rc && n->hold) {
		md_lock_keep(op->t, (*inode)->fd_voff);
		atomic_fetch_add(&(*inode)->held, 1);
	}
	return rc;
}

static void unmake(struct vmfs_inode *inode)
{
	if (atomic_exchange(&inode->held, 0))
		md_lock_unkeep(inode->fs->md, inode->fd_voff);
	vmfs_iput(inode, 1);
}

static int create_once(struct vmfs_inode *dir, const char *name, const struct newobj *n,
		       struct vmfs_inode **inode, struct err *err)
{
	struct op op;
	int rc = op_begin(dir->fs, 128, &op, err);

	*inode = NULL;
	if (rc)
		return rc;
	pthread_mutex_lock(&dir->names);
	rc = create_in(&op, dir, name, n, inode, err);
	rc = op_end(&op, rc, err);
	pthread_mutex_unlock(&dir->names);
	if (rc && *inode) {
		unmake(*inode);
		*inode = NULL;
	}
	return rc;
}

static int create_run(struct vmfs_inode *dir, const char *name, const struct newobj *n,
		      struct vmfs_inode **inode, struct err *err)
{
	TURN_AUTO use = { 0 };
	bool tried = false;
	int rc = name_check(name, err);

	if (!rc)
		rc = inode_enter_write(&use, dir, err);
	if (rc)
		return rc;
	do
		rc = create_once(dir, name, n, inode, err);
	while (op_retry_space(dir->fs, rc, &tried) || dir_retry(dir, rc));
	return rc;
}

static int create(struct vmfs_inode *dir, const char *name, const struct newobj *n,
		  struct vmfs_inode **inode, struct err *err)
{
	const int rc = (int)COH_RUN(dir->fs, err, create_run(dir, name, n, inode, err));

	if (!rc)
		dir_settle(dir);
	return rc;
}

int native_create(struct vmfs_inode *dir, const char *name, uint32_t mode,
		  const struct vmfs_cred *cred, struct vmfs_inode **inode, struct err *err)
{
	const struct newobj n = { .type = VMFS_FD_FILE, .mode = mode, .cred = cred };

	return create(dir, name, &n, inode, err);
}

int native_create_held(struct vmfs_inode *dir, const char *name, uint32_t mode,
		       const struct vmfs_cred *cred, struct vmfs_inode **inode, struct err *err)
{
	const struct newobj n = { .type = VMFS_FD_FILE, .mode = mode, .cred = cred, .hold = true };

	return create(dir, name, &n, inode, err);
}

int native_mkdir(struct vmfs_inode *dir, const char *name, uint32_t mode,
		 const struct vmfs_cred *cred, struct vmfs_inode **inode, struct err *err)
{
	const struct newobj n = { .type = VMFS_FD_DIR, .mode = mode, .cred = cred };

	return create(dir, name, &n, inode, err);
}

int native_symlink(struct vmfs_inode *dir, const char *name, const char *target,
		   const struct vmfs_cred *cred, struct vmfs_inode **inode, struct err *err)
{
	const struct newobj n = {
		.type = VMFS_FD_SYMLINK, .mode = 0777, .cred = cred, .target = target,
	};
	size_t len = strlen(target);

	if (!len)
		return err_set(err, ERR_NOT_FOUND, "a symbolic link needs a target");
	if (len >= PATH_MAX || len > dir->fs->g.sb_bytes)
		return err_set(err, ERR_NAME_TOO_LONG, "target of %zu bytes", len);
	return create(dir, name, &n, inode, err);
}

int namei_create_rdm(struct vmfs_inode *dir, const char *name, const struct vmfs_cred *cred,
		     const struct lvm_scsi_id *id, uint64_t bytes, struct vmfs_inode **inode, struct err *err)
{
	const struct newobj n = {
		.type = VMFS_FD_RDM, .mode = 0600, .cred = cred, .lun = id, .lun_bytes = bytes,
	};

	return create(dir, name, &n, inode, err);
}

static int readlink_run(struct vmfs_inode *inode, char **target, struct err *err)
{
	TURN_AUTO use = { 0 };
	struct vmfs_fd fd;
	int rc = inode_enter(&use, inode, err);

	mem_free(*target);
	*target = NULL;
	if (rc)
		return rc;
	inode_fd(inode, &fd);
	if (fd.type != VMFS_FD_SYMLINK)
		return err_set(err, ERR_INVALID, "object %#x is not a symbolic link", inode->id);
	if (fd.length >= PATH_MAX)
		return err_set(err, ERR_CORRUPT, "symbolic link %#x of %llu bytes", inode->id,
			       (unsigned long long)fd.length);
	*target = mem_zalloc(fd.length + 1);
	if (!*target)
		return err_set(err, ERR_NOMEM, "symbolic link");
	if (inode->fs->catalog)
		rc = vmfs_catalog_read(inode->fs, catalog_file(inode), *target, fd.length, 0, err);
	else
		rc = dir_read(inode, NULL, &fd, 0, *target, fd.length, err);
	if (!rc && strlen(*target) != fd.length)
		rc = err_set(err, ERR_CORRUPT, "the target of symbolic link %#x is damaged", inode->id);
	if (rc) {
		mem_free(*target);
		*target = NULL;
		return rc;
	}
	return (int)fd.length;
}

int native_readlink(struct vmfs_inode *inode, char **target, struct err *err)
{
	int rc;

	*target = NULL;
	rc = (int)COH_RUN(inode->fs, err, readlink_run(inode, target, err));
	if (rc < 0) {
		mem_free(*target);
		*target = NULL;
	}
	return rc;
}

/* ---- remove ---- */

int victim_get(struct op *op, const struct vmfs_dirent *de, struct vmfs_inode **victim,
	       struct vmfs_fd **fd, struct err *err)
{
	uint64_t voff;
	int rc = fd_voff_of(op->fs, de->fd_addr, &voff, err);

	if (!rc)        /* before it is read: other hosts may be changing it */
		rc = md_txn_lock(op->t, voff, LOCK_TYPE_FD, err);
	if (!rc)
		rc = vmfs_iget(op->fs, de->fd_addr, de->generation, victim, err);
	if (rc)
		return rc;
	return op_get_fd(op, *victim, fd, err);
}

int victim_check(struct vmfs_inode *victim, const struct vmfs_fd *fd, bool want_dir,
		 struct err *err)
{
	bool is_dir = vmfs_fd_is_dir(fd);

	if (fd->type == VMFS_FD_SYSTEM)
		return err_set(err, ERR_NOT_PERMITTED, "object %#x is a system file", victim->id);
	if (atomic_load(&victim->object.pinned))
		return err_set(err, ERR_BUSY, "object %#x is in use as a VM disk", victim->id);
	if (want_dir && !is_dir)
		return err_set(err, ERR_NOT_DIR, "object %#x is not a directory", victim->id);
	if (!want_dir && is_dir)
		return err_set(err, ERR_IS_DIR, "object %#x is a directory", victim->id);
	if (is_dir) {
		bool empty = false;
		int rc = victim->fs->dir_ops->is_empty(victim, fd, &empty, err);

		if (rc || !empty)
			return rc ? rc : err_set(err, ERR_NOT_EMPTY, "directory %#x is not empty",
						 victim->id);
	}
	return 0;
}

int victim_drop(struct op *op, struct vmfs_inode *victim, struct vmfs_fd *fd, struct err *err)
{
	int rc = bmap_check_free(victim, fd, 0, UINT64_MAX, err);

	if (!rc)
		rc = md_orphan_add(op->t, victim->id, fd->generation, err);
	fd->links = 0;
	fd->ctime = op->now;
	return rc ? rc : op_put_fd(op, victim, err);
}

void victim_mark(struct vmfs_inode *victim)
{
	pthread_mutex_lock(&victim->fs->icache_mtx);
	victim->unlinked = true;
	pthread_mutex_unlock(&victim->fs->icache_mtx);
}

static int remove_in(struct op *op, struct vmfs_inode *dir, const char *name, bool want_dir,
		     struct vmfs_inode **victim, struct err *err)
{
	const struct dir_ops *ops = op->fs->dir_ops;
	struct vmfs_fd *dfd, *vfd;
	struct vmfs_dirent de;
	int rc = dir_for_change(op, dir, &dfd, err);

	if (!rc)
		rc = ops->find(dir, op->t, dfd, name, &de, err);
	if (!rc)
		rc = victim_get(op, &de, victim, &vfd, err);
	if (!rc)
		rc = victim_check(*victim, vfd, want_dir, err);
	if (!rc)
		rc = ops->remove(op, dir, dfd, name, err);
	if (!rc)
		rc = victim_drop(op, *victim, vfd, err);
	if (rc)
		return rc;
	dfd->mtime = dfd->ctime = op->now;
	dfd->links -= want_dir && dfd->links;
	return op_put_fd(op, dir, err);
}

static int remove_run(struct vmfs_inode *dir, const char *name, bool want_dir, struct err *err)
{
	struct vmfs_inode *victim = NULL;
	TURN_AUTO use = { 0 };
	struct op op;
	int rc = name_check(name, err);

	if (!rc)
		rc = inode_enter_write(&use, dir, err);
	if (!rc)
		rc = op_begin(dir->fs, 64, &op, err);
	if (rc)
		return rc;
	pthread_mutex_lock(&dir->names);
	rc = remove_in(&op, dir, name, want_dir, &victim, err);
	rc = op_end(&op, rc, err);
	if (!rc)
		victim_mark(victim);
	pthread_mutex_unlock(&dir->names);
	if (victim)
		vmfs_iput(victim, 1);
	return rc;
}

static int remove_name(struct vmfs_inode *dir, const char *name, bool want_dir, struct err *err)
{
	return (int)COH_RUN(dir->fs, err, remove_run(dir, name, want_dir, err));
}

int native_unlink(struct vmfs_inode *dir, const char *name, struct err *err)
{
	return remove_name(dir, name, false, err);
}

int native_rmdir(struct vmfs_inode *dir, const char *name, struct err *err)
{
	if (!strcmp(name, "."))
		return err_set(err, ERR_INVALID, "\".\" cannot be removed");
	if (!strcmp(name, ".."))
		return err_set(err, ERR_NOT_EMPTY, "\"..\" cannot be removed");
	return remove_name(dir, name, true, err);
}

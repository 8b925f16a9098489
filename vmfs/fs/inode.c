/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Objects in memory: one struct per FD in use, found by id, kept while referenced. */
#include <sys/stat.h>

#include "vmfs/fs/esxi/replay.h"
#include "vmfs/fs/grow/follow.h"
#include "vmfs/fs/dir/dir.h"
#include "vmfs/fs/rescue/catalog_priv.h"
#include "vmfs/fs/stream.h"

#define NO_EPOCH 0u                     /* no lock's: never fresh */

int fd_voff_of(const struct vmfs_fs *fs, uint32_t fd_addr, uint64_t *voff, struct err *err)
{
	uint32_t cluster, resource;

	if (fs->catalog)
		return catalog_descriptor(fs, fd_addr, voff, NULL, err);
	if (vmfs_fd_addr_decode(fd_addr, &cluster, &resource))
		return err_set(err, ERR_CORRUPT, "%#x is no file descriptor address", fd_addr);
	return res_voff(fs, &fs->res[VMFS_RES_FD], cluster, resource, voff, err);
}

int fd_read_lock(struct vmfs_fs *fs, uint64_t voff, struct lock_rec *lock, struct err *err)
{
	_Alignas(4096) uint8_t sector[4096];
	const int rc = fs_read(fs, sector, vmfs_volume_sector(fs->vol), voff, err);

	if (rc)
		return rc;
	return lock_decode(sector, LOCK_BYTES, LOCK_TYPE_FD, voff, lock, err);
}

void inode_fd(struct vmfs_inode *inode, struct vmfs_fd *fd)
{
	pthread_mutex_lock(&inode->mtx);
	*fd = inode->fd;
	pthread_mutex_unlock(&inode->mtx);
}

static struct vmfs_inode **bucket(struct vmfs_fs *fs, uint32_t id)
{
	return &fs->icache[(id * 2654435761u >> 16) % ICACHE_BUCKETS];
}

static struct vmfs_inode *cache_find(struct vmfs_fs *fs, uint32_t id)
{
	struct vmfs_inode *i;

	for (i = *bucket(fs, id); i; i = i->hash_next)
		if (i->id == id && !i->dying)
			return i;
	return NULL;
}

static struct vmfs_inode *alloc_inode(struct vmfs_fs *fs, uint32_t id, const struct vmfs_fd *fd,
				      uint64_t fd_voff, uint64_t epoch)
{
	struct vmfs_inode *i = mem_zalloc(sizeof(*i));

	if (!i)
		return NULL;
	i->fs = fs;
	i->id = id;
	i->fd_voff = fd_voff;
	i->fd = *fd;
	i->type = fd->type;
	i->refs = 1;
	atomic_init(&i->epoch, epoch);
	/* What happened to it before it was forgotten is in this batch or durable. */
	atomic_init(&i->seq, fs->journaling ? md_running_seq(fs->md) : 0);
	pthread_mutex_init(&i->wmtx, NULL);
	pthread_rwlock_init(&i->io, NULL);
	pthread_mutex_init(&i->drain, NULL);
	pthread_mutex_init(&i->names, NULL);
	pthread_mutex_init(&i->mtx, NULL);
	return i;
}

static void free_inode(struct vmfs_inode *i)
{
	dir_forget(i);
	pthread_mutex_destroy(&i->wmtx);
	pthread_rwlock_destroy(&i->io);
	pthread_mutex_destroy(&i->drain);
	pthread_mutex_destroy(&i->names);
	pthread_mutex_destroy(&i->mtx);
	mem_free(i);
}

/* icache_mtx held */
static void cache_insert(struct vmfs_inode *i)
{
	struct vmfs_inode **b = bucket(i->fs, i->id);

	i->hash_next = *b;
	*b = i;
	i->fs->ninodes++;
}

static void cache_remove(struct vmfs_inode *i)
{
	struct vmfs_inode **pp = bucket(i->fs, i->id);

	if (i->gone)
		return;
	while (*pp != i)
		pp = &(*pp)->hash_next;
	*pp = i->hash_next;
	i->fs->ninodes--;
}

int inode_new(struct vmfs_fs *fs, uint32_t id, const struct vmfs_fd *fd, uint64_t fd_voff,
	      struct vmfs_inode **inode, struct err *err)
{
	*inode = alloc_inode(fs, id, fd, fd_voff, md_guard_epoch(fs->md, fd_voff));
	if (!*inode)
		return err_set(err, ERR_NOMEM, "object %#x", id);
	atomic_init(&(*inode)->holes, HOLES_VERIFIED);
	(*inode)->dying = !fd->links;
	pthread_mutex_lock(&fs->icache_mtx);
	cache_insert(*inode);
	pthread_mutex_unlock(&fs->icache_mtx);
	return 0;
}

bool inode_is_unlinked_here(struct vmfs_fs *fs, uint32_t id, uint32_t generation)
{
	bool found = false;
	struct vmfs_fd fd;

	pthread_mutex_lock(&fs->icache_mtx);
	for (struct vmfs_inode *i = *bucket(fs, id); i && !found; i = i->hash_next) {
		/* Unlike i->unlinked, the link count changes before the transaction commits. */
		inode_fd(i, &fd);
		found = i->id == id && fd.generation == generation && !fd.links;
	}
	pthread_mutex_unlock(&fs->icache_mtx);
	return found;
}

static int read_fd(struct vmfs_fs *fs, uint32_t id, uint64_t *fd_voff, struct vmfs_fd *fd,
		   struct err *err)
{
	uint8_t raw[512];
	int rc;

	if (fs->catalog)
		return catalog_descriptor(fs, id, fd_voff, fd, err);
	rc = fd_voff_of(fs, id, fd_voff, err);
	if (rc)
		return rc;
	rc = md_read(fs->md, NULL, *fd_voff, *fd_voff + fs->g.fd_meta_off, raw, sizeof(raw), err);
	if (!rc)
		rc = vmfs_fd_decode(&fs->g, raw, sizeof(raw), id, fd, err);
	if (!rc && id == VMFS_FD_ROOT && fd->type != VMFS_FD_DIR)
		rc = err_set(err, ERR_CORRUPT, "the root is no directory: type %u, expected %u",
			     (unsigned)fd->type, (unsigned)VMFS_FD_DIR);
	if (rc)
		err_wrap(err, "file descriptor %#x at volume offset %#llx", id,
			 (unsigned long long)*fd_voff);
	return rc;
}

/* In the table and what the descriptor says; an object that another host has removed leaves the table,
 * its place may be another's by now.  icache_mtx held, not between. */
static struct vmfs_inode *find_fresh(struct vmfs_fs *fs, uint32_t id)
{
	struct vmfs_inode *i = cache_find(fs, id);
	int rc;

	if (!i || inode_is_fresh(i))
		return i;
	i->refs++;
	pthread_mutex_unlock(&fs->icache_mtx);
	rc = inode_refresh(i, NULL);
	pthread_mutex_lock(&fs->icache_mtx);
	if (rc == -ESTALE && !i->gone) {
		cache_remove(i);
		i->gone = true;
	}
	if (i->refs == 1) {             /* others may have dropped theirs meanwhile */
		pthread_mutex_unlock(&fs->icache_mtx);
		vmfs_iput(i, 1);
		pthread_mutex_lock(&fs->icache_mtx);
		i = cache_find(fs, id);
		return i && !inode_is_fresh(i) ? NULL : i;
	}
	i->refs--;
	return rc == -ESTALE ? NULL : i;
}

/* In a scope: the descriptor may be read. */
static int enter_fd(struct turn_use *use, struct vmfs_fs *fs, uint32_t id, struct err *err)
{
	uint64_t voff;
	int rc = turn_enter(use, fs, err);

	if (rc || !atomic_load(&fs->crowd))
		return rc;
	rc = fd_voff_of(fs, id, &voff, err);
	return rc ? rc : coh_read(fs, voff, LOCK_TYPE_FD, err);
}

static int iget_once(struct vmfs_fs *fs, uint32_t id, uint32_t generation,
		     struct vmfs_inode **inode, struct err *err)
{
	TURN_AUTO use = { 0 };
	struct vmfs_inode *i;
	struct vmfs_fd fd;
	uint64_t fd_voff, epoch;
	int rc = enter_fd(&use, fs, id, err);

	if (rc)
		return rc;
	pthread_mutex_lock(&fs->icache_mtx);
	i = find_fresh(fs, id);
	if (!i) {
		/* Read once without the mutex, so that the read below hits the cache. */
		pthread_mutex_unlock(&fs->icache_mtx);
		rc = read_fd(fs, id, &fd_voff, &fd, err);
		if (rc && fs_follow_growth(fs, true))
			rc = read_fd(fs, id, &fd_voff, &fd, err);
		if (rc)
			return rc;
		pthread_mutex_lock(&fs->icache_mtx);
		i = find_fresh(fs, id);
	}
	if (i) {
		i->refs++;
	} else {
		/* Under the mutex: an object in memory that was changed leaves the table only with
		 * the mutex held, so this cannot be a descriptor from before its last change. */
		rc = fd_voff_of(fs, id, &fd_voff, err);
		epoch = rc ? 0 : md_guard_epoch(fs->md, fd_voff);
		if (!rc)
			rc = read_fd(fs, id, &fd_voff, &fd, err);
		if (!rc && !fd.links)
			rc = err_set(err, ERR_STALE, "file descriptor %#x is free", id);
		if (rc == -ESTALE)
			md_lock_gone(fs->md, fd_voff);
		if (!rc && !(i = alloc_inode(fs, id, &fd, fd_voff, epoch)))
			rc = err_set(err, ERR_NOMEM, "object %#x", id);
		if (rc) {
			pthread_mutex_unlock(&fs->icache_mtx);
			return rc;
		}
		cache_insert(i);
	}
	pthread_mutex_unlock(&fs->icache_mtx);
	inode_fd(i, &fd);
	if (generation && fd.generation != generation) {
		vmfs_iput(i, 1);
		return err_set(err, ERR_STALE, "object %#x has generation %u, expected %u", id,
			       fd.generation, generation);
	}
	*inode = i;
	return 0;
}

/* A run that has succeeded is repeated if another host has changed the object meanwhile. */
static int iget_run(struct vmfs_fs *fs, uint32_t id, uint32_t generation, struct vmfs_inode **found, struct err *err)
{
	if (*found)
		vmfs_iput(*found, 1);
	*found = NULL;
	return iget_once(fs, id, generation, found, err);
}

int native_iget(struct vmfs_fs *fs, uint32_t id, uint32_t generation, struct vmfs_inode **inode,
		struct err *err)
{
	struct vmfs_inode *found = NULL;
	const int rc = (int)COH_RUN(fs, err, iget_run(fs, id, generation, &found, err));

	if (!rc)
		*inode = found;
	else if (found)
		vmfs_iput(found, 1);
	return rc;
}

static bool is_named(const struct vmfs_fd *fd, const struct vmfs_dirent *de)
{
	return fd->links && fd->generation == de->generation && fd->type == de->type;
}

/* Past the cache, which holds only what a lock guards. */
static int peek_fd(struct vmfs_fs *fs, uint32_t id, uint64_t *fd_voff, struct vmfs_fd *fd, struct err *err)
{
	_Alignas(4096) uint8_t raw[4096];
	int rc = fd_voff_of(fs, id, fd_voff, err);

	if (!rc)
		rc = fs_read(fs, raw, vmfs_volume_sector(fs->vol), *fd_voff + fs->g.fd_meta_off, err);
	return rc ? rc : vmfs_fd_decode(&fs->g, raw, sizeof(struct vmfs_fd_disk), id, fd, err);
}

int inode_peek_fd(const struct vmfs_inode *inode, struct vmfs_fd *fd, struct err *err)
{
	uint64_t voff;

	return peek_fd(inode->fs, inode->id, &voff, fd, err);
}

int inode_peek(struct vmfs_fs *fs, const struct vmfs_dirent *de, struct vmfs_inode **inode)
{
	struct vmfs_inode *i;
	struct vmfs_fd fd;
	uint64_t voff;

	if (peek_fd(fs, de->fd_addr, &voff, &fd, NULL) || !is_named(&fd, de))
		return -EBUSY;
	pthread_mutex_lock(&fs->icache_mtx);
	i = cache_find(fs, de->fd_addr);
	if (i) {
		inode_fd(i, &fd);
		if (is_named(&fd, de))
			i->refs++;
		else            /* an earlier object there, which is gone */
			i = NULL;
	} else {
		i = alloc_inode(fs, de->fd_addr, &fd, voff, NO_EPOCH);
		if (i)
			cache_insert(i);
	}
	pthread_mutex_unlock(&fs->icache_mtx);
	*inode = i;
	return i ? 0 : -EBUSY;
}

bool inode_is_fresh(const struct vmfs_inode *inode)
{
	return atomic_load(&inode->epoch) == md_guard_epoch(inode->fs->md, inode->fd_voff);
}

/* @fd is what its descriptor says in @epoch: is it still the same object?  inode->mtx held. */
static bool take_over_fd(struct vmfs_inode *inode, const struct vmfs_fd *fd, uint64_t epoch)
{
	if ((!fd->links && !inode->unlinked) || fd->generation != inode->fd.generation ||
	    fd->type != inode->type)
		return false;
	/* The host that finishes a dead host's truncation of the file has taken it for a removal. */
	if (!fd->links && (fd->num_blocks != inode->fd.num_blocks || fd->length != inode->fd.length))
		return false;
	inode->fd = *fd;
	atomic_store(&inode->epoch, epoch);
	return true;
}

int inode_refresh(struct vmfs_inode *inode, struct err *err)
{
	struct vmfs_fd fd;
	uint64_t voff, epoch;
	int rc;

	onlook_poll(inode->fs);
	if (!atomic_load_explicit(&inode->fs->shared, memory_order_relaxed) && inode_is_fresh(inode))
		return 0;
	rc = esxi_replay_revalidate(inode->fs, err);
	if (rc)
		return rc;
	fs_follow_growth(inode->fs, false);
	pthread_mutex_lock(&inode->fs->refresh_mtx);
	/* Somebody else was faster, and it may have changed since? */
	if (!atomic_load(&inode->fs->shared) && inode_is_fresh(inode)) {
		pthread_mutex_unlock(&inode->fs->refresh_mtx);
		return 0;
	}
	epoch = md_guard_epoch(inode->fs->md, inode->fd_voff);
	rc = read_fd(inode->fs, inode->id, &voff, &fd, err);
	if (!rc) {
		pthread_mutex_lock(&inode->mtx);
		rc = take_over_fd(inode, &fd, epoch) ? 0 : -ESTALE;
		pthread_mutex_unlock(&inode->mtx);
	}
	pthread_mutex_unlock(&inode->fs->refresh_mtx);
	if (rc && rc != -ESTALE)
		return rc;
	return rc ? err_set(err, ERR_STALE, "object %#x was removed", inode->id) : 0;
}

struct vmfs_inode *native_igrab(struct vmfs_inode *inode)
{
	pthread_mutex_lock(&inode->fs->icache_mtx);
	inode->refs++;
	pthread_mutex_unlock(&inode->fs->icache_mtx);
	return inode;
}

static int destroy_once(struct vmfs_inode *inode, struct err *err)
{
	TURN_AUTO use = { 0 };
	int rc = turn_enter(&use, inode->fs, err);

	coh_keep_on(inode->fs);
	if (!rc)
		rc = coh_write(inode->fs, inode->fd_voff, LOCK_TYPE_FD, err);
	return rc ? rc : inode_destroy(inode, err);
}

void inode_finish(struct vmfs_inode *inode)
{
	struct vmfs_fs *fs = inode->fs;
	const struct md_orphan orphan = { inode->id, inode->fd.generation };
	struct err err = { 0 };
	const int rc = (int)COH_RUN(fs, &err, destroy_once(inode, &err));

	/* Failing leaves it in the journal's table of orphans: recovery finishes it. */
	if (rc && rc != -ESTALE)
		log_error("vmfs", "removing object %#x: %s", inode->id, err.msg);
	pthread_mutex_lock(&fs->icache_mtx);
	cache_remove(inode);
	pthread_mutex_unlock(&fs->icache_mtx);
	free_inode(inode);
	if (rc == -ESTALE)
		leftovers_add_own(fs, &orphan);
}

void native_iput(struct vmfs_inode *inode, uint64_t n)
{
	struct vmfs_fs *fs = inode->fs;
	bool destroy;

	pthread_mutex_lock(&fs->icache_mtx);
	if (inode->refs > n) {
		inode->refs -= n;
		pthread_mutex_unlock(&fs->icache_mtx);
		return;
	}
	inode->refs = 0;
	destroy = inode->unlinked && fs->journaling;
	if (destroy)    /* stays in the table, unfindable, until its descriptor is free on disk */
		inode->dying = true;
	else
		cache_remove(inode);
	pthread_mutex_unlock(&fs->icache_mtx);
	if (!destroy)
		free_inode(inode);
	else if (!coh_defer(inode))
		inode_finish(inode);
}

uint32_t native_inode_id(const struct vmfs_inode *inode) { return inode->id; }

static enum vmfs_file_type file_type(const struct vmfs_fd *fd)
{
	switch (fd->type) {
	case VMFS_FD_DIR: return VMFS_T_DIR;
	case VMFS_FD_SYMLINK: return VMFS_T_SYMLINK;
	case VMFS_FD_SYSTEM: return VMFS_T_SYSTEM;
	case VMFS_FD_RDM: return VMFS_T_RDM;
	case VMFS_FD_FILE: break;
	}
	return VMFS_T_FILE;
}

static void fill_attr(const struct vmfs_inode *inode, const struct vmfs_fd *fd,
		      struct vmfs_attr *attr)
{
	*attr = (struct vmfs_attr){
		.id = inode->id,
		.generation = fd->generation,
		.type = file_type(fd),
		.mode = vmfs_fd_st_mode(fd),
		.nlink = fd->links,
		.uid = fd->uid,
		.gid = fd->gid,
		.size = fd->length,
		.allocated_bytes = fd->num_blocks * fd->block_size,
		.block_bytes = (uint32_t)fd->block_size,
		.atime = fd->atime,
		.mtime = fd->mtime,
		.ctime = fd->ctime,
		.zla = fd->zla,
		.tbz_blocks = fd->num_tbz,
	};
}

/* @end: stream_end() from before the descriptor was read. */
static void add_stream(struct vmfs_attr *attr, uint64_t end)
{
	attr->size = max_u64(attr->size, end);
	if (end)
		attr->mtime = clock_wall_s();
}

void native_attr_known(struct vmfs_inode *inode, struct vmfs_attr *attr)
{
	const uint64_t end = stream_end(inode);
	struct vmfs_fd fd;

	inode_fd(inode, &fd);
	fill_attr(inode, &fd, attr);
	add_stream(attr, end);
}

static int getattr_once(struct vmfs_inode *inode, struct vmfs_attr *attr, struct err *err)
{
	const uint64_t end = stream_end(inode);
	TURN_AUTO use = { 0 };
	struct vmfs_fd fd;
	int rc = inode_enter(&use, inode, err);

	if (rc)
		return rc;
	inode_fd(inode, &fd);
	fill_attr(inode, &fd, attr);
	add_stream(attr, end);
	if (atomic_load(&inode->touched))
		attr->mtime = clock_wall_s();
	return turn_check(inode->fs, 0, err);
}

int native_getattr(struct vmfs_inode *inode, struct vmfs_attr *attr, struct err *err)
{
	return (int)COH_RUN(inode->fs, err, getattr_once(inode, attr, err));
}

int inode_check_writable(const struct vmfs_inode *inode, struct err *err)
{
	if (!inode->fs->journaling)
		return err_set(err, ERR_READ_ONLY, "the volume is open read-only");
	if (inode->type == VMFS_FD_SYSTEM)
		return err_set(err, ERR_NOT_PERMITTED, "object %#x is a system file", inode->id);
	return 0;
}

static int set_meta(struct vmfs_inode *inode, unsigned mask, const struct vmfs_attr *attr,
		    struct err *err)
{
	struct vmfs_fd *fd;
	struct op op;
	int rc;

	rc = op_begin(inode->fs, 8, &op, err);
	if (rc)
		return rc;
	rc = op_get_fd(&op, inode, &fd, err);
	if (!rc) {
		if (mask & VMFS_SET_MODE)
			fd->mode = (fd->mode & ~07777u) | (attr->mode & 07777u);
		if (mask & VMFS_SET_UID)
			fd->uid = attr->uid;
		if (mask & VMFS_SET_GID)
			fd->gid = attr->gid;
		if (mask & VMFS_SET_ATIME)
			fd->atime = attr->atime;
		if (mask & VMFS_SET_MTIME) {
			fd->mtime = attr->mtime;
			atomic_store(&inode->touched, false);
		}
		fd->ctime = mask & VMFS_SET_CTIME ? attr->ctime : op.now;
		rc = op_put_fd(&op, inode, err);
	}
	return op_end(&op, rc, err);
}

static int setattr_once(struct vmfs_inode *inode, unsigned mask, const struct vmfs_attr *attr,
			struct err *err)
{
	TURN_AUTO use = { 0 };
	int rc = inode_check_writable(inode, err);

	if (!rc)
		rc = inode_enter_write(&use, inode, err);
	if (rc)
		return rc;
	if (mask & VMFS_SET_SIZE) {
		if (inode->type == VMFS_FD_DIR)
			return err_set(err, ERR_IS_DIR, "object %#x is a directory", inode->id);
		if (inode->type != VMFS_FD_FILE)
			return err_set(err, ERR_INVALID, "object %#x is not a regular file", inode->id);
		pthread_mutex_lock(&inode->wmtx);
		rc = file_truncate(inode, attr->size, err);
		pthread_mutex_unlock(&inode->wmtx);
	}
	if (!rc && (mask & ~(unsigned)VMFS_SET_SIZE))
		rc = set_meta(inode, mask, attr, err);
	return rc;
}

int native_setattr(struct vmfs_inode *inode, unsigned mask, struct vmfs_attr *attr, struct err *err)
{
	int rc = vmfs_await_stream(inode, err);

	if (!rc)
		rc = (int)COH_RUN(inode->fs, err, setattr_once(inode, mask, attr, err));
	return rc ? rc : vmfs_getattr(inode, attr, err);
}

int vmfs_share(struct vmfs_inode *inode, bool write, struct err *err)
{
	const int rc = vmfs_await_stream(inode, err);
	int n = atomic_load(&inode->object.users);

	if (rc)
		return rc;
	do {
		if (n < 0 || (write && n > 0))
			return err_set(err, ERR_BUSY, "object %#x is in use", vmfs_inode_id(inode));
	} while (!atomic_compare_exchange_weak(&inode->object.users, &n, write ? -1 : n + 1));
	return 0;
}

void vmfs_unshare(struct vmfs_inode *inode, bool write)
{
	atomic_fetch_add(&inode->object.users, write ? 1 : -1);
}

void vmfs_pin(struct vmfs_inode *inode)
{
	atomic_fetch_add(&inode->object.pinned, 1);
}

void vmfs_unpin(struct vmfs_inode *inode)
{
	atomic_fetch_sub(&inode->object.pinned, 1);
}

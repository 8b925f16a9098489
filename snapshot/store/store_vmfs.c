/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Files of a volume, by the library. */
#include <stdatomic.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/checked.h"
#include "common/clock.h"
#include "common/mem.h"
#include "snapshot/store/store_lun.h"
#include "vmfs/vmfs.h"

struct vol_store {
	struct snap_store s;
	struct vmfs_fs *fs;
	char *uuid, *label, *root;
	const char *alias;              /* the filesystem's; may be NULL */
	bool read_only;
};

struct vol_file {
	struct snap_file f;
	struct vmfs_inode *inode;
	struct vmfs_fs *fs;             /* the store's */
	char *path;                     /* for messages; NULL: there is no memory for it */
	bool held, held_shared;
	bool shared, write;             /* vmfs_share() */
	uint32_t block;                 /* once it is kept: bytes that surely lie in one piece */
	_Atomic enum { VOL_LOOSE, VOL_KEPT, VOL_NEVER } keep;   /* nobody moves its blocks */
};

static struct vol_store *store_of(struct snap_store *s)
{
	return (struct vol_store *)s;
}

static struct vmfs_inode *inode_of(struct snap_file *f)
{
	return ((struct vol_file *)f)->inode;
}

static int vol_read(struct snap_file *f, void *buf, size_t len, uint64_t off, struct err *err)
{
	for (size_t at = 0; at < len;) {
		ssize_t n = vmfs_read(inode_of(f), (uint8_t *)buf + at, len - at, off + at, err);

		if (n < 0 && ((struct vol_file *)f)->path)
			err_wrap(err, "%s", ((struct vol_file *)f)->path);
		if (n < 0)
			return (int)n;
		if (n == 0)
			return err_set(err, ERR_TRUNCATED, "the file ends before byte %llu",
				       (unsigned long long)(off + len));
		at += (size_t)n;
	}
	return 0;
}

static int vol_write(struct snap_file *f, const void *buf, size_t len, uint64_t off,
		     struct err *err)
{
	for (size_t at = 0; at < len;) {
		ssize_t n = vmfs_write(inode_of(f), (const uint8_t *)buf + at, len - at, off + at, err);

		if (n < 0) {
			if (((struct vol_file *)f)->path)
				err_wrap(err, "%s", ((struct vol_file *)f)->path);
			return (int)n;
		}
		at += (size_t)n;
	}
	return 0;
}

static int vol_write_many(struct snap_file *f, const struct snap_piece *p, unsigned n, struct err *err)
{
	MEM_AUTO struct vmfs_piece *pieces = mem_calloc(n, sizeof(*pieces));
	int r;

	if (!pieces)
		return err_set(err, ERR_NOMEM, "list of writes");
	for (unsigned i = 0; i < n; i++)
		pieces[i] = (struct vmfs_piece){ p[i].buf, p[i].len, p[i].off };
	r = vmfs_write_many(inode_of(f), pieces, n, err);
	if (r && ((struct vol_file *)f)->path)
		err_wrap(err, "%s", ((struct vol_file *)f)->path);
	return r;
}

static int vol_flush(struct snap_file *f, struct err *err)
{
	return vmfs_fsync(inode_of(f), false, err);
}

static int vol_commit(struct snap_file *f, struct err *err)
{
	return vmfs_commit(inode_of(f), err);
}

static bool vol_writes_through(struct snap_file *f)
{
	return !vmfs_has_host_cache(((struct vol_file *)f)->fs);
}

static int vol_size(struct snap_file *f, uint64_t *bytes, struct err *err)
{
	struct vmfs_attr attr;
	int r = vmfs_getattr(inode_of(f), &attr, err);

	*bytes = r ? 0 : attr.size;
	return r;
}

static int vol_truncate(struct snap_file *f, uint64_t bytes, struct err *err)
{
	struct vmfs_attr attr = { .size = bytes };

	return vmfs_setattr(inode_of(f), VMFS_SET_SIZE, &attr, err);
}

static int vol_allocate(struct snap_file *f, enum snap_alloc how, uint64_t off, uint64_t len,
			const struct progress *progress, struct err *err)
{
	int r = 0;

	if (how == SNAP_ALLOC_PUNCH)
		return vmfs_fallocate(inode_of(f), VMFS_FALLOC_PUNCH_HOLE | VMFS_FALLOC_KEEP_SIZE, off,
				      len, progress, err);
	/* Zeroes over data; then holes, and blocks that are only marked, get theirs. */
	if (how == SNAP_ALLOC_ZERO)
		r = vmfs_fallocate(inode_of(f), VMFS_FALLOC_ZERO_RANGE, off, len, NULL, err);
	return r ? r : vmfs_fallocate(inode_of(f), how == SNAP_ALLOC_ZERO ? VMFS_FALLOC_EAGER_ZERO : 0,
				      off, len, progress, err);
}

int snap_vmfs_map(struct vmfs_inode *inode, uint64_t off, uint64_t len, enum snap_range *kind, uint64_t *run,
		  struct err *err)
{
	struct vmfs_extent e;
	int n = vmfs_map(inode, off, len, &e, 1, err);

	if (n < 0)
		return n;
	if (n == 0) {
		*kind = SNAP_HOLE;
		*run = len;
		return 0;
	}
	*kind = e.kind == VMFS_EXT_HOLE ? SNAP_HOLE : e.kind == VMFS_EXT_TBZ ? SNAP_TBZ : SNAP_DATA;
	*run = min_u64(e.file_off + e.len - off, len);
	return 0;
}

static int vol_map(struct snap_file *f, uint64_t off, uint64_t len, enum snap_range *kind,
		   uint64_t *run, struct err *err)
{
	return snap_vmfs_map(inode_of(f), off, len, kind, run, err);
}

/* One that is shorter may lie in a sub-block yet, and is moved when it grows. */
#define PLACE_MIN_BYTES ((uint64_t)1 << 20)

static int vol_keep(struct snap_file *f, struct err *err)
{
	struct vol_file *v = (struct vol_file *)f;
	struct vmfs_attr attr;
	int r;

	if (atomic_load(&v->keep) != VOL_LOOSE)
		return 0;
	r = vmfs_getattr(v->inode, &attr, err);
	if (r || attr.size < PLACE_MIN_BYTES)
		return r;
	v->block = attr.block_bytes;
	if (!v->held)
		r = vmfs_hold_shared(v->inode, err);
	atomic_store(&v->keep, r ? VOL_NEVER : VOL_KEPT);
	return r;
}

/* Of one block of the file. */
static int block_place(struct vol_file *v, bool write, uint64_t off, size_t *len, struct bio_dev **dev,
		       uint64_t *dev_off)
{
	int r;

	*len = (size_t)min_u64(*len, v->block - off % v->block);
	r = write ? vmfs_write_begin(v->inode, *len, off, dev, dev_off) :
		    vmfs_read_begin(v->inode, *len, off, dev, dev_off);
	if (!r)
		vmfs_read_end(v->inode);        /* what we change ourselves, we know */
	return r;
}

/* Grains needn't begin where blocks of the file do: neighbours on the device are one place. */
static int vol_place(struct snap_file *f, bool write, uint64_t off, size_t *len, struct bio_dev **dev,
		     uint64_t *dev_off)
{
	struct vol_file *v = (struct vol_file *)f;
	size_t want = *len, more;
	struct bio_dev *dev2;
	uint64_t next;
	int r;

	if (atomic_load(&v->keep) != VOL_KEPT || (write && !v->held))
		return -EAGAIN;
	r = block_place(v, write, off, len, dev, dev_off);
	if (!r && write)
		(void)vmfs_write_touch(v->inode);
	while (!r && *len < want) {
		more = want - *len;
		if (block_place(v, write, off + *len, &more, &dev2, &next) || dev2 != *dev || next != *dev_off + *len)
			break;
		*len += more;
	}
	return r;
}

static ssize_t vol_copy(struct snap_file *f, uint64_t off, struct snap_file *from, uint64_t from_off, uint64_t len)
{
	return vmfs_copy(inode_of(f), off, inode_of(from), from_off, len, NULL);
}

static int vol_room(struct snap_file *f, uint64_t *free, uint64_t *unit, struct err *err)
{
	struct vmfs_statfs st;
	struct vmfs_attr attr;
	int r = vmfs_statfs(((struct vol_file *)f)->fs, &st, err);

	if (!r)
		r = vmfs_getattr(inode_of(f), &attr, err);
	*free = r ? 0 : st.blocks_free * st.block_bytes;
	*unit = r ? 1 : max_u64(attr.block_bytes, 1);
	return r;
}

static int vol_verify(struct snap_file *f, snap_damaged *found, void *ctx, struct err *err)
{
	MEM_AUTO struct vmfs_damage *damage = NULL;
	size_t count;
	int r = vmfs_verify(inode_of(f), &damage, &count, err);

	for (size_t i = 0; found && i < count; i++)
		found(ctx, damage[i].off, damage[i].len);
	return r;
}

int snap_vmfs_stamp(struct vmfs_inode *inode, bool seal, struct snap_stamp *st, struct err *err)
{
	const uint32_t old = clock_wall_s() - SNAP_SEAL_S;
	struct vmfs_attr aged = { .mtime = old, .ctime = old };
	struct vmfs_attr a;
	int r = vmfs_getattr(inode, &a, err);

	if (r)
		return r;
	if (seal && max_u64(a.mtime, a.ctime) > old)
		(void)vmfs_setattr(inode, (a.mtime > old ? VMFS_SET_MTIME : 0u) | VMFS_SET_CTIME, &aged, NULL);
	/* The stored times: a file that has just been handed over by another host shows the current one. */
	vmfs_attr_known(inode, &a);
	*st = (struct snap_stamp){ (uint64_t)a.generation << 32 | a.id, a.size, a.mtime * UINT64_C(1000000000) + a.mtime_ns,
				   a.ctime * UINT64_C(1000000000) };
	return 0;
}

static int vol_stamp(struct snap_file *f, bool seal, struct snap_stamp *st, struct err *err)
{
	return snap_vmfs_stamp(inode_of(f), seal, st, err);
}

static void vol_close(struct snap_file *f)
{
	struct vol_file *v = (struct vol_file *)f;

	if (v->held)
		vmfs_unhold(v->inode);
	else if (atomic_load(&v->keep) == VOL_KEPT)
		vmfs_unhold_shared(v->inode);
	if (v->held_shared)
		vmfs_unhold_shared(v->inode);
	if (v->shared)
		vmfs_unshare(v->inode, v->write);
	vmfs_iput(inode_of(f), 1);
	mem_free(v->path);
	mem_free(f);
}

static const struct snap_file_ops file_ops = {
	.read = vol_read, .write = vol_write, .write_many = vol_write_many, .flush = vol_flush,
	.commit = vol_commit, .size = vol_size, .truncate = vol_truncate, .allocate = vol_allocate,
	.map = vol_map, .keep = vol_keep, .place = vol_place, .writes_through = vol_writes_through,
	.copy = vol_copy, .room = vol_room, .close = vol_close, .verify = vol_verify, .stamp = vol_stamp,
};

#define SHARE_ZERO_STEP ((uint64_t)64 << 20)

/* A share cannot reserve space, so only zeroes that are written take any. */
static int share_allocate(struct snap_file *f, enum snap_alloc how, uint64_t off, uint64_t len,
			  const struct progress *progress, struct err *err)
{
	int r = 0;

	if (how == SNAP_ALLOC_PUNCH)
		return vol_allocate(f, how, off, len, progress, err);
	for (uint64_t at = 0; how == SNAP_ALLOC_ZERO && at < len && !r; at += SHARE_ZERO_STEP) {
		const size_t n = (size_t)min_u64(len - at, SHARE_ZERO_STEP);

		r = vmfs_write_many(inode_of(f), &(struct vmfs_piece){ NULL, n, off + at }, 1, err);
		if (!r && !progress_report(progress, "allocate", at + n, len, "bytes"))
			r = err_set(err, ERR_INTERRUPTED, "stopped");
	}
	return r;
}

static const struct snap_file_ops share_file_ops = {
	.read = vol_read, .write = vol_write, .write_many = vol_write_many, .flush = vol_flush,
	.size = vol_size, .truncate = vol_truncate, .allocate = share_allocate, .map = vol_map,
	.keep = vol_keep, .place = vol_place, .writes_through = vol_writes_through, .room = vol_room,
	.close = vol_close, .stamp = vol_stamp,
};

static struct vol_file *new_file(struct vmfs_fs *fs)
{
	struct vol_file *v = mem_zalloc(sizeof(*v));
	struct vmfs_fs_info info;

	if (!v)
		return NULL;
	vmfs_get_info(fs, &info);
	v->f.ops = vmfs_is_native(fs) ? &file_ops : &share_file_ops;
	v->f.keeps_space = !vmfs_is_native(fs);
	v->f.block_bytes = (uint32_t)info.block_bytes;
	v->fs = fs;
	return v;
}

int sf_of_inode(struct vmfs_fs *fs, struct vmfs_inode *inode, bool write, struct snap_file **f, struct err *err)
{
	struct vol_file *v = new_file(fs);
	int r;

	if (!v)
		return err_set(err, ERR_NOMEM, "file");
	r = write ? vmfs_hold(inode, err) : vmfs_hold_shared(inode, err);
	if (r) {
		mem_free(v);
		return r;
	}
	v->inode = vmfs_igrab(inode);
	v->write = v->held = write;
	v->held_shared = !write;
	*f = &v->f;
	return 0;
}

int sf_of_held_inode(struct vmfs_fs *fs, struct vmfs_inode *inode, struct snap_file **f, struct err *err)
{
	struct vol_file *v = new_file(fs);

	if (!v)
		return err_set(err, ERR_NOMEM, "file");
	v->inode = vmfs_igrab(inode);
	v->write = v->held = true;
	*f = &v->f;
	return 0;
}

/* ---- names ---- */

/* The library names damage by its address on the volume only. */
static int name_damage(int r, const char *path, struct err *err)
{
	if (r == -EUCLEAN && err && !strstr(err->msg, path))
		err_wrap(err, "%s", path);
	return r;
}

static int find(struct vol_store *v, const char *path, unsigned flags, struct vmfs_inode **inode,
		struct err *err)
{
	const struct vmfs_cred cred = { (uint32_t)geteuid(), (uint32_t)getegid() };
	struct vmfs_inode *dir;
	char name[256];
	int r;

	if (!(flags & SNAP_CREATE))
		return vmfs_path_lookup(v->fs, path, !(flags & SNAP_NOFOLLOW), inode, err);
	r = vmfs_path_parent(v->fs, path, &dir, name, err);
	if (r)
		return r;
	r = vmfs_create(dir, name, 0600, &cred, inode, err);
	vmfs_iput(dir, 1);
	return r;
}

static int vol_lease(struct snap_file *f, bool wait, struct err *err)
{
	return snap_vmfs_lease(((struct vol_file *)f)->fs, wait, err);
}

static int open_lun(struct vol_file *map, const char *root, unsigned flags, struct snap_file **f, struct err *err)
{
	struct snap_lun_lock lock = { .file = &map->f, .lease = vol_lease };
	char device[512];
	int r = vmfs_rdm_device(map->inode, root, device, sizeof(device), err);

	snap_vmfs_mapping(map->fs, map->inode, &lock.mapping);
	return r ? r : lun_open(device, &lock, flags, f, err);
}

static int vol_open(struct snap_store *s, const char *path, unsigned flags, struct snap_file **f,
		    struct err *err)
{
	struct vol_file *v = new_file(store_of(s)->fs);
	struct vmfs_attr attr;
	int r;

	if (!v)
		return err_set(err, ERR_NOMEM, "%s", path);
	r = find(store_of(s), path, flags, &v->inode, err);
	if (r) {
		err_wrap(err, "%s", path);
		mem_free(v);
		return r;
	}
	v->write = flags & SNAP_WRITE;
	v->f.ordered = flags & SNAP_CREATE;
	v->keep = flags & SNAP_LOOK ? VOL_NEVER : VOL_LOOSE;
	v->path = v->write || !(flags & SNAP_CONTENT) ? mem_strdup(path) : NULL;
	if (!(flags & SNAP_LOOK))
		r = vmfs_share(v->inode, v->write, err);
	v->shared = !r && !(flags & SNAP_LOOK);
	if (!r)
		r = vmfs_getattr(v->inode, &attr, err);
	if (!r && !attr.nlink)          /* whoever had it has removed it */
		r = err_set(err, ERR_NOT_FOUND, "%s has just been removed", path);
	if (!r && attr.type == VMFS_T_SYMLINK)
		r = err_sys(err, ELOOP, "%s", path);
	if (!r && attr.type != VMFS_T_FILE && attr.type != VMFS_T_RDM)
		r = err_set(err, ERR_INVALID, "%s is not a regular file", path);
	if (!r && flags & SNAP_WRITE) {
		r = vmfs_hold(v->inode, err);
		v->held = !r;
	} else if (!r && flags & SNAP_CONTENT) {
		r = vmfs_hold_shared(v->inode, err);
		v->held_shared = !r;
		if (r)
			err_wrap(err, "%s", path);
	}
	if (r) {
		vol_close(&v->f);
		return name_damage(r, path, err);
	}
	/* The extents of a disk are verified by the operations that need it. */
	if (!(flags & (SNAP_CONTENT | SNAP_LOOK)))
		vmfs_verify_holes(v->inode);
	*f = &v->f;
	if (attr.type != VMFS_T_RDM)
		return 0;
	r = open_lun(v, store_of(s)->root, flags, f, err);
	if (r) {
		err_wrap(err, "%s", path);
		vol_close(&v->f);
	}
	return r;
}

static int remove_entry(struct snap_store *s, const char *path,
			int (*remove)(struct vmfs_inode *dir, const char *name, struct err *err), struct err *err)
{
	struct vmfs_inode *dir;
	char name[256];
	int r = vmfs_path_parent(store_of(s)->fs, path, &dir, name, err);

	if (r)
		return r;
	r = name_damage(remove(dir, name, err), path, err);
	vmfs_iput(dir, 1);
	return r;
}

static int vol_unlink(struct snap_store *s, const char *path, struct err *err)
{
	return remove_entry(s, path, vmfs_unlink, err);
}

static int vol_rmdir(struct snap_store *s, const char *path, struct err *err)
{
	return remove_entry(s, path, vmfs_rmdir, err);
}

static int vol_rename(struct snap_store *s, const char *from, const char *to, struct err *err)
{
	struct vmfs_fs *fs = store_of(s)->fs;
	struct vmfs_inode *a, *b;
	char old[256], new[256];
	int r = vmfs_path_parent(fs, from, &a, old, err);

	if (r)
		return r;
	r = vmfs_path_parent(fs, to, &b, new, err);
	if (!r) {
		r = name_damage(vmfs_rename(a, old, b, new, 0, err), to, err);
		vmfs_iput(b, 1);
	}
	vmfs_iput(a, 1);
	return r;
}

static int vol_mkdir(struct snap_store *s, const char *path, struct err *err)
{
	const struct vmfs_cred cred = { (uint32_t)geteuid(), (uint32_t)getegid() };
	struct vmfs_inode *dir, *made;
	char name[256];
	int r = vmfs_path_parent(store_of(s)->fs, path, &dir, name, err);

	if (r)
		return r;
	r = name_damage(vmfs_mkdir(dir, name, 0755, &cred, &made, err), path, err);
	if (!r)
		vmfs_iput(made, 1);
	vmfs_iput(dir, 1);
	return r;
}

/* Includes the root, "." and "..", through which the paths of the entries lead. */
static void sweep_listing(struct vmfs_fs *fs, const struct vmfs_dirlist *list)
{
	const size_t n = vmfs_dirlist_count(list);
	MEM_AUTO uint32_t *ids = mem_calloc(n + 1, sizeof(*ids));
	struct vmfs_dirlist_entry e = { .id = VMFS_ROOT_ID };

	for (size_t i = 0; ids && i <= n; i++) {
		if (i)
			vmfs_dirlist_get(list, i - 1, &e);
		ids[i] = e.id;
	}
	vmfs_sweep_begin(fs, ids, ids ? n + 1 : 0);
}

static int each_name(struct snap_store *s, const char *path, bool sweep,
		     bool (*found)(void *ctx, const char *name), void *ctx, struct err *err)
{
	struct vmfs_inode *dir;
	struct vmfs_dirlist *list;
	int r = vmfs_path_lookup(store_of(s)->fs, path, true, &dir, err);

	if (r)
		return r;
	r = name_damage(vmfs_readdir(dir, &list, err), path, err);
	vmfs_iput(dir, 1);
	if (r)
		return r;
	if (sweep)
		sweep_listing(store_of(s)->fs, list);
	for (size_t i = 2; i < vmfs_dirlist_count(list); i++) {
		struct vmfs_dirlist_entry e;

		vmfs_dirlist_get(list, i, &e);
		if (!found(ctx, e.name))
			break;
	}
	if (sweep)
		vmfs_sweep_end();
	vmfs_dirlist_free(list);
	return 0;
}

static int vol_list(struct snap_store *s, const char *path, bool (*found)(void *ctx, const char *name), void *ctx,
		    struct err *err)
{
	return each_name(s, path, false, found, ctx, err);
}

static int vol_scan(struct snap_store *s, const char *path, bool (*found)(void *ctx, const char *name), void *ctx,
		    struct err *err)
{
	return each_name(s, path, true, found, ctx, err);
}

static int vol_map_lun(struct snap_store *s, const char *path, const char *device, uint64_t *bytes,
		       struct err *err)
{
	struct vmfs_inode *dir;
	char name[256];
	int r = vmfs_path_parent(store_of(s)->fs, path, &dir, name, err);

	if (r)
		return r;
	r = lun_map(dir, name, device, store_of(s)->root, bytes, err);
	vmfs_iput(dir, 1);
	return r;
}

static int vol_sync(struct snap_store *s, const char *dir, struct err *err)
{
	(void)dir;
	return store_of(s)->read_only ? 0 : vmfs_sync_metadata(store_of(s)->fs, err);
}

static bool vol_same(struct snap_store *s, const char *a, const char *b)
{
	struct vmfs_inode *x, *y;
	bool same;

	if (vmfs_path_lookup(store_of(s)->fs, a, true, &x, NULL))
		return false;
	same = vmfs_path_lookup(store_of(s)->fs, b, true, &y, NULL) == 0;
	if (same) {
		same = vmfs_inode_id(x) == vmfs_inode_id(y);
		vmfs_iput(y, 1);
	}
	vmfs_iput(x, 1);
	return same;
}

static bool is_called(const char *text, size_t n, const char *name)
{
	return n && name && n == strlen(name) && strncmp(text, name, n) == 0;
}

/* "/vmfs/volumes/UUID/x" or "/vmfs/volumes/LABEL/x", if that's this volume: "/x". */
static const char *vol_local(struct snap_store *s, const char *path)
{
	static const char prefix[] = "/vmfs/volumes/";
	const struct vol_store *v = store_of(s);
	const char *name = path + sizeof(prefix) - 1, *end;
	size_t n;

	if (strncmp(path, prefix, sizeof(prefix) - 1) != 0)
		return path;
	end = strchr(name, '/');
	n = end ? (size_t)(end - name) : strlen(name);
	if (is_called(name, n, v->uuid) || is_called(name, n, v->label) || is_called(name, n, v->alias))
		return end ? end : "/";
	return NULL;
}

static char *vol_full_name(struct snap_store *s, const char *path)
{
	return str_fmt("/vmfs/volumes/%s%s%s", store_of(s)->uuid, *path == '/' ? "" : "/", path);
}

static void vol_store_close(struct snap_store *s)
{
	mem_free(store_of(s)->uuid);
	mem_free(store_of(s)->label);
	mem_free(store_of(s)->root);
	mem_free(s);
}

static void vol_volumes(struct snap_store *s, bool (*found)(void *ctx, const char *root), void *ctx)
{
	(void)s;
	found(ctx, "/");
}

static int vol_copy_owner(struct snap_store *s, const char *from, const char *to, struct err *err)
{
	struct vmfs_inode *inode;
	struct vmfs_attr attr;
	int r = vmfs_path_lookup(store_of(s)->fs, from, true, &inode, err);

	if (r)
		return r;
	r = vmfs_getattr(inode, &attr, err);
	vmfs_iput(inode, 1);
	if (!r)
		r = vmfs_path_lookup(store_of(s)->fs, to, true, &inode, err);
	if (r)
		return r;
	attr.mode &= 07777;
	r = name_damage(vmfs_setattr(inode, VMFS_SET_MODE | VMFS_SET_UID | VMFS_SET_GID, &attr, err), to, err);
	vmfs_iput(inode, 1);
	return r;
}

static void vol_claim(struct snap_store *s, const char *path)
{
	struct vmfs_attr attr = { .ctime = clock_wall_s() };
	struct vmfs_inode *inode;
	struct err ignored;

	if (vmfs_path_lookup(store_of(s)->fs, path, true, &inode, &ignored))
		return;
	(void)vmfs_setattr(inode, VMFS_SET_CTIME, &attr, &ignored);
	vmfs_iput(inode, 1);
}

static unsigned vol_vmfs_version(struct snap_store *s, const char *path)
{
	struct vmfs_fs_info info;

	(void)path;
	vmfs_get_info(store_of(s)->fs, &info);
	return info.version;
}

static void vol_references(struct snap_store *s, const char *root, const struct snap_ref_query *q)
{
	struct err ignored;

	(void)root;
	(void)q->read(store_of(s)->fs, q, &ignored);
}

static const struct snap_store_ops store_ops = {
	.open = vol_open, .unlink = vol_unlink, .rename = vol_rename, .mkdir = vol_mkdir, .rmdir = vol_rmdir,
	.list = vol_list, .scan = vol_scan, .sync = vol_sync, .map_lun = vol_map_lun, .same = vol_same,
	.local = vol_local,
	.full_name = vol_full_name, .volumes = vol_volumes, .close = vol_store_close,
	.references = vol_references, .claim = vol_claim,
	.copy_owner = vol_copy_owner, .vmfs_version = vol_vmfs_version,
};

int snap_store_vmfs(struct vmfs_fs *fs, const char *root, struct snap_store **s, struct err *err)
{
	struct vol_store *v = mem_zalloc(sizeof(*v));
	struct vmfs_fs_info info;
	char uuid[VUUID_TEXT_LEN + 1];

	vmfs_get_info(fs, &info);
	vuuid_format(&info.fs_uuid, uuid);
	if (v) {
		v->s.ops = &store_ops;
		v->fs = fs;
		v->read_only = info.read_only;
		v->alias = info.share.alias;
		v->uuid = mem_strdup(uuid);
		v->label = mem_strdup(info.label);
		v->root = mem_strdup(root ? root : "");
	}
	if (!v || !v->uuid || !v->label || !v->root) {
		if (v)
			vol_store_close(&v->s);
		return err_set(err, ERR_NOMEM, "store");
	}
	*s = &v->s;
	return 0;
}

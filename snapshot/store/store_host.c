/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Files of this machine. */
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdatomic.h>
#include <linux/falloc.h>
#include <linux/fiemap.h>
#include <linux/fs.h>
#include <linux/magic.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "common/checked.h"
#include "common/clock.h"
#include "common/mem.h"
#include "common/mounts.h"
#include "snapshot/store/anchor.h"
#include "snapshot/store/store_host.h"
#include "snapshot/store/store_lun.h"

#define ZERO_STEP ((uint64_t)16 << 20)
#define FUSE_REQUEST_BYTES (1u << 20)
#define DIRECT_ALIGN 4096u
#define USERS_INTERVAL_NS 1000000000u
#define SMB_MAP_BYTES ((uint64_t)64 << 20)      /* one reply has at most 1024 ranges */
#define VMFS_LAZY_STEP ((uint64_t)256 << 30)    /* the daemon takes the cluster locks of one request together */

struct host_file {
	struct snap_file f;
	const struct snap_mounts *mounts;       /* the store's */
	int fd;
	dev_t device;
	bool locked, flocked;
	_Atomic int copy_fd;            /* the same file, to which the device copies, or nobody; or: */
#define NOT_ASKED -1
#define NOT_ON_VOLUME -2
	atomic_bool no_copy;            /* it can't */
	atomic_bool direct;             /* fd has O_DIRECT */
	atomic_bool no_seek;            /* its SMB server has refused SEEK_DATA */
	bool steady;                    /* it is locked against writers */
	pthread_mutex_t data_mutex;
	uint64_t data_off, data_end;    /* the last data that seek_hole() has found */
	_Atomic uint64_t users_due_ns;  /* a disk outside a datastore that is only read: when to look again; or 0 */
	char *path;
};

static struct host_file *host(struct snap_file *f)
{
	return (struct host_file *)f;
}

/* Writes bypass the cache only on a local disk: a file server would make each one durable by itself. */
static void host_uncache(struct snap_file *f, bool write)
{
	struct host_file *h = host(f);

	if (!write || major(h->device))
		h->direct = !fcntl(h->fd, F_SETFL, fcntl(h->fd, F_GETFL) | O_DIRECT);
}

/* Is a failed request to be repeated?  One that is not aligned for direct I/O ends that mode. */
static bool may_retry(struct host_file *h, bool was_direct)
{
	if (errno != EINVAL || !was_direct)
		return errno == EINTR;
	if (fcntl(h->fd, F_SETFL, fcntl(h->fd, F_GETFL) & ~O_DIRECT))
		return false;
	h->direct = false;
	return true;
}

/* A VM may start on ESXi while its disk is being copied. */
static int check_source_again(struct host_file *h, struct err *err)
{
	const uint64_t due_ns = h->users_due_ns;
	int r;

	if (!due_ns || clock_boot_ns() < due_ns)
		return 0;
	r = snap_share_check_source(h->path, err);
	if (!r)
		h->users_due_ns = clock_boot_ns() + USERS_INTERVAL_NS;
	return r;
}

/* The kernel sends a mounted VMFS the requests of a direct transfer together, and those of a buffered one in turn. */
static bool suits_direct_io(const void *buf, size_t len, uint64_t off)
{
	return len > FUSE_REQUEST_BYTES && ((uintptr_t)buf | len | off) % DIRECT_ALIGN == 0;
}

static int host_read(struct snap_file *f, void *buf, size_t len, uint64_t off, struct err *err)
{
	struct host_file *h = host(f);
	const int r = check_source_again(h, err);

	if (r)
		return r;
	if (h->locked && !h->direct && suits_direct_io(buf, len, off) && mounts_have_device(h->device))
		host_uncache(f, false);
	for (size_t at = 0; at < len;) {
		const bool direct = h->direct;
		ssize_t n = pread(h->fd, (uint8_t *)buf + at, len - at, (off_t)(off + at));

		if (n < 0 && may_retry(h, direct))
			continue;
		if (n < 0)
			return err_sys(err, errno, "read %s at %llu", h->path,
				       (unsigned long long)(off + at));
		if (n == 0)
			return err_set(err, ERR_TRUNCATED, "%s ends before byte %llu", h->path,
				       (unsigned long long)(off + len));
		at += (size_t)n;
	}
	return 0;
}

static int copy_fd(struct host_file *h);

static int write_fd(struct host_file *h, const void *buf, size_t len, uint64_t off)
{
	if (suits_direct_io(buf, len, off) && (h->f.served || h->f.ordered) && copy_fd(h) >= 0)
		return copy_fd(h);
	return h->fd;
}

static int host_write(struct snap_file *f, const void *buf, size_t len, uint64_t off,
		      struct err *err)
{
	struct host_file *h = host(f);
	const int fd = write_fd(h, buf, len, off);

	for (size_t at = 0; at < len;) {
		const bool direct = h->direct;
		ssize_t n = pwrite(fd, (const uint8_t *)buf + at, len - at, (off_t)(off + at));

		if (n < 0 && may_retry(h, direct))
			continue;
		if (n <= 0)
			return err_sys(err, n ? errno : EIO, "write %s at %llu", h->path,
				       (unsigned long long)(off + at));
		at += (size_t)n;
	}
	return 0;
}

static int host_flush(struct snap_file *f, struct err *err)
{
	if (f->served && host(f)->direct)
		f->ops->drop_cache(f);
	return fsync(host(f)->fd) ? err_sys(err, errno, "flush %s", host(f)->path) : 0;
}

static int host_commit(struct snap_file *f, struct err *err)
{
	return f->served && ioctl(host(f)->fd, SNAP_IOC_COMMIT) ? err_sys(err, errno, "commit %s", host(f)->path) : 0;
}

/* It doesn't wait, and so takes no error away from fsync(). */
static void host_write_back(struct snap_file *f, uint64_t off, uint64_t len)
{
	(void)sync_file_range(host(f)->fd, (off_t)off, (off_t)len, SYNC_FILE_RANGE_WRITE);
}

static int host_size(struct snap_file *f, uint64_t *bytes, struct err *err)
{
	off_t end = lseek(host(f)->fd, 0, SEEK_END);

	if (end < 0)
		return err_sys(err, errno, "%s", host(f)->path);
	*bytes = (uint64_t)end;
	return 0;
}

static int host_truncate(struct snap_file *f, uint64_t bytes, struct err *err)
{
	return ftruncate(host(f)->fd, (off_t)bytes) ?
	       err_sys(err, errno, "set length of %s", host(f)->path) : 0;
}

static int write_zeroes(struct host_file *h, uint64_t off, uint64_t len, struct err *err)
{
	/* Large enough for write_fd(), and all of it is the kernel's one page of zeroes. */
	void *zero = mmap(NULL, ZERO_STEP, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	int r = 0;

	if (zero == MAP_FAILED)
		return err_sys(err, errno, "cannot zero %s", h->path);
	for (uint64_t at = 0; at < len && !r; at += ZERO_STEP)
		r = host_write(&h->f, zero, (size_t)min_u64(len - at, ZERO_STEP), off + at, err);
	munmap(zero, ZERO_STEP);
	return r;
}

static int host_allocate(struct snap_file *f, enum snap_alloc how, uint64_t off, uint64_t len,
			 const struct progress *progress, struct err *err)
{
	/* Zeroes that are only marked as such would not be "eager": then data is written. */
	static const int mode[] = { [SNAP_ALLOC_LAZY] = 0,
				    [SNAP_ALLOC_PUNCH] = FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE };
	struct host_file *h = host(f);
	uint64_t step = how == SNAP_ALLOC_PUNCH ? len : ZERO_STEP;
	int r = 0;

	if (how == SNAP_ALLOC_LAZY && mounts_have_device(h->device))
		step = VMFS_LAZY_STEP;
	/* A mounted VMFS-6 counts the blocks of a disk under its directory if the first one is preallocated. */
	if (how == SNAP_ALLOC_ZERO && !off && len && mounts_have_device(h->device))
		(void)fallocate(h->fd, 0, 0, (off_t)min_u64(len, MIB));
	for (uint64_t at = 0; at < len && !r; at += step) {
		uint64_t n = min_u64(step, len - at);

		if (how == SNAP_ALLOC_ZERO ||
		    fallocate(h->fd, mode[how], (off_t)(off + at), (off_t)n)) {
			if (how == SNAP_ALLOC_ZERO || ((errno == EOPNOTSUPP || errno == EINVAL) && how == SNAP_ALLOC_PUNCH))
				r = write_zeroes(h, off + at, n, err);
			else if (errno != EOPNOTSUPP)
				r = err_sys(err, errno, "allocate %s", h->path);
			else
				f->keeps_space = mounts_have_device(h->device);
		}
		if (!r && !progress_report(progress, "allocate", at + n, len, "bytes"))
			r = err_set(err, ERR_INTERRUPTED, "stopped");
	}
	if (!r && len && how == SNAP_ALLOC_ZERO)        /* a mounted VMFS-6 then flags the file as thick */
		(void)fallocate(h->fd, 0, (off_t)off, (off_t)len);
	return r;
}

/* A filesystem searches all the way to the next hole, and a chain asks again after each grain of its delta disks. */
static off_t seek_hole(struct host_file *h, uint64_t off)
{
	off_t end = 0;

	pthread_mutex_lock(&h->data_mutex);
	if (h->data_off <= off && off < h->data_end)
		end = (off_t)h->data_end;
	pthread_mutex_unlock(&h->data_mutex);
	if (end)
		return end;
	end = lseek(h->fd, (off_t)off, SEEK_HOLE);
	if (end < 0 || !h->steady)
		return end;
	pthread_mutex_lock(&h->data_mutex);
	h->data_off = off;
	h->data_end = (uint64_t)end;
	pthread_mutex_unlock(&h->data_mutex);
	return end;
}

static int map_by_seeking(struct snap_file *f, uint64_t off, uint64_t len, enum snap_range *kind,
			  uint64_t *run, struct err *err)
{
	int fd = host(f)->fd;
	off_t data = lseek(fd, (off_t)off, SEEK_DATA), end;
	struct snap_ioc_map m = { .off = off, .len = len };

	if (data < 0 && errno == EINVAL) {      /* a device, which has no holes */
		*kind = SNAP_DATA;
		*run = len;
		return 0;
	}
	if (data < 0 && errno != ENXIO)
		return err_sys(err, errno, "map %s", host(f)->path);
	if (data < 0 || (uint64_t)data > off) {
		*kind = SNAP_HOLE;
		*run = data < 0 ? len : min_u64(len, (uint64_t)data - off);
		return 0;
	}
	/* Seeking takes a lazy-zeroed block of VMFS for data.
	 * A hole here is one that the daemon does not trust, so it must be read. */
	if (!ioctl(fd, SNAP_IOC_MAP, &m) && m.kind != SNAP_HOLE) {
		*kind = (enum snap_range)m.kind;
		*run = m.len;
		return 0;
	}
	end = seek_hole(host(f), off);
	if (end < 0)
		return err_sys(err, errno, "map %s", host(f)->path);
	*kind = SNAP_DATA;
	*run = (uint64_t)end > off ? min_u64(len, (uint64_t)end - off) : len;
	return 0;
}

/* Returns the length of the run at @off.  What the server does not describe counts as data. */
static uint64_t map_by_extent(int fd, uint64_t off, uint64_t len, enum snap_range *kind)
{
	MEM_AUTO struct fiemap *map = mem_calloc(1, sizeof(*map) + sizeof(struct fiemap_extent));
	uint64_t start, end;

	*kind = SNAP_DATA;
	if (!map)
		return len;
	*map = (struct fiemap){ .fm_start = off, .fm_length = len, .fm_extent_count = 1 };
	if (ioctl(fd, FS_IOC_FIEMAP, map))
		return len;
	start = map->fm_mapped_extents ? map->fm_extents[0].fe_logical : off + len;
	if (start > off) {
		*kind = SNAP_HOLE;
		return min_u64(len, start - off);
	}
	end = start + map->fm_extents[0].fe_length;
	return end > off ? min_u64(len, end - off) : len;
}

/* With Samba 4.17, SEEK_DATA fails if more than one range of data follows. */
static int host_map(struct snap_file *f, uint64_t off, uint64_t len, enum snap_range *kind,
		    uint64_t *run, struct err *err)
{
	struct host_file *h = host(f);

	if (!h->no_seek) {
		const int r = map_by_seeking(f, off, len, kind, run, err);
		struct statfs fs;

		if (!r || fstatfs(h->fd, &fs) || fs.f_type != SMB2_SUPER_MAGIC)
			return r;
		h->no_seek = true;
	}
	*run = map_by_extent(h->fd, off, min_u64(len, SMB_MAP_BYTES), kind);
	return 0;
}

static int host_share(struct snap_file *f, uint64_t off, struct snap_file *from, uint64_t from_off, uint64_t len)
{
	const struct file_clone_range r = { .src_fd = host(from)->fd, .src_offset = from_off, .src_length = len,
					    .dest_offset = off };

	return ioctl(host(f)->fd, FICLONERANGE, &r) ? -errno : 0;
}

int snap_reopen_direct(int fd, int access_mode)
{
	char path[32];

	snprintf(path, sizeof(path), "/proc/self/fd/%d", fd);
	fd = open(path, access_mode | O_DIRECT | O_CLOEXEC);
	if (fd >= 0)
		ioctl(fd, SNAP_IOC_OFFLOAD);
	return fd;
}

static int copy_fd(struct host_file *h)
{
	int fd = atomic_load(&h->copy_fd), was = NOT_ASKED;

	if (fd != NOT_ASKED)
		return fd;
	fd = NOT_ON_VOLUME;
	if (h->f.served || h->f.ordered ||
	    (h->mounts && h->mounts->is_ours && h->mounts->is_ours(h->mounts->ctx, h->path)))
		fd = snap_reopen_direct(h->fd, O_RDWR);
	fd = fd < 0 ? NOT_ON_VOLUME : fd;
	if (atomic_compare_exchange_strong(&h->copy_fd, &was, fd))
		return fd;
	if (fd >= 0)
		close(fd);
	return was;
}

/*
 * Read-ahead during an asynchronous write can leave old data in the kernel's cache.  So this file stops using the cache,
 * and each flush empties it for later readers.
 */
int sf_direct_fd(struct snap_file *f)
{
	if (!f->served)
		return -1;
	if (!host(f)->direct)
		host_uncache(f, false);
	return host(f)->direct ? copy_fd(host(f)) : -1;
}

static ssize_t host_copy(struct snap_file *f, uint64_t off, struct snap_file *from, uint64_t from_off, uint64_t len)
{
	struct host_file *h = host(f);
	loff_t in = (loff_t)from_off, out = (loff_t)off;
	ssize_t n;

	/* Between two mounts, the kernel would copy by itself, in small serial writes. */
	if (h->device != host(from)->device || atomic_load(&h->no_copy) || copy_fd(h) < 0)
		return -EOPNOTSUPP;
	n = copy_file_range(host(from)->fd, &in, copy_fd(h), &out, (size_t)len, 0);
	if (n > 0)
		return n;
	atomic_store(&h->no_copy, true);        /* don't ask for each piece */
	return n ? -errno : -EOPNOTSUPP;
}

static int host_room(struct snap_file *f, uint64_t *free, uint64_t *unit, struct err *err)
{
	struct statfs fs;

	if (fstatfs(host(f)->fd, &fs))
		return err_sys(err, errno, "%s", host(f)->path);
	/* Some have no limit, and say 0.  What others call a block may be what they like to be sent. */
	*unit = fs.f_type == FUSE_SUPER_MAGIC && fs.f_frsize > 0 ? (uint64_t)fs.f_frsize : VMDK_SECTOR;
	*free = !fs.f_blocks ? UINT64_MAX / 4 : (geteuid() ? fs.f_bavail : fs.f_bfree) * (uint64_t)fs.f_bsize;
	return 0;
}

/* On a shared VMFS volume, statfs() may read from the LUN, so it is the last resort. */
static bool is_on_fuse(const struct host_file *h)
{
	struct statfs fs;

	return mounts_have_device(h->device) || (!fstatfs(h->fd, &fs) && fs.f_type == FUSE_SUPER_MAGIC);
}

static int host_verify(struct snap_file *f, snap_damaged *found, void *ctx, struct err *err)
{
	struct snap_ioc_verify v = { 0 };

	if (!is_on_fuse(host(f)))
		return 0;
	if (ioctl(host(f)->fd, SNAP_IOC_VERIFY, &v))    /* other FUSE file systems do not know the request */
		return errno == ENOTTY || errno == ENOSYS || errno == EINVAL || errno == EOPNOTSUPP ? 0 :
		       err_sys(err, errno, "cannot verify the block map");
	for (size_t i = 0; found && i < min_u64(v.count, ARRAY_LEN(v.range)); i++)
		found(ctx, v.range[i].off, v.range[i].end - v.range[i].off);
	return v.count ? err_set(err, ERR_CORRUPT, "%.*s", (int)sizeof(v.message), v.message) : 0;
}

static uint64_t ns_of(struct timespec t)
{
	return (uint64_t)t.tv_sec * 1000000000 + (uint64_t)t.tv_nsec;
}

static int host_stamp(struct snap_file *f, bool seal, struct snap_stamp *out, struct err *err)
{
	const int fd = host(f)->fd;
	const time_t old = (time_t)(clock_wall_s() - SNAP_SEAL_S);
	struct stat st;
	int r;

	if (is_on_fuse(host(f)) && !ioctl(fd, seal ? SNAP_IOC_SEAL : SNAP_IOC_STAMP, out))
		return 0;
	r = fstat(fd, &st);
	if (!r && seal && S_ISREG(st.st_mode) && st.st_mtim.tv_sec > old &&
	    !futimens(fd, (struct timespec[]){ { .tv_nsec = UTIME_OMIT }, { old, st.st_mtim.tv_nsec } }))
		r = fstat(fd, &st);
	if (r)
		return err_sys(err, errno, "%s", host(f)->path);
	*out = (struct snap_stamp){ st.st_ino, (uint64_t)st.st_size, ns_of(st.st_mtim), ns_of(st.st_ctim) };
	return 0;
}

/* close() alone keeps the lock while a child of another thread, between fork() and exec(), has the descriptor. */
static void unlock_and_close(const struct host_file *h)
{
	struct flock fl = { .l_type = F_UNLCK, .l_whence = SEEK_SET };

	if (h->locked)
		(void)fcntl(h->fd, F_OFD_SETLK, &fl);
	if (h->flocked)
		(void)flock(h->fd, LOCK_UN);
	close(h->fd);
}

static void host_close(struct snap_file *f)
{
	if (atomic_load(&host(f)->copy_fd) >= 0)
		close(atomic_load(&host(f)->copy_fd));
	unlock_and_close(host(f));
	mem_free(host(f)->path);
	mem_free(f);
}

static void host_drop_cache(struct snap_file *f)
{
	(void)posix_fadvise(host(f)->fd, 0, 0, POSIX_FADV_DONTNEED);
}

static const struct snap_file_ops file_ops = {
	.read = host_read, .write = host_write, .flush = host_flush, .size = host_size,
	.truncate = host_truncate, .allocate = host_allocate, .map = host_map, .share = host_share, .copy = host_copy,
	.write_back = host_write_back, .commit = host_commit, .uncache = host_uncache, .drop_cache = host_drop_cache,
	.room = host_room, .close = host_close, .verify = host_verify, .stamp = host_stamp,
};

/* ---- opening ---- */

static int lock(int fd, bool write, const char *path, struct err *err)
{
	struct flock fl = { .l_type = write ? F_WRLCK : F_RDLCK, .l_whence = SEEK_SET };

	if (fcntl(fd, F_OFD_SETLK, &fl) == 0)
		return 0;
	if (errno == EAGAIN || errno == EACCES)
		return err_set(err, ERR_BUSY, "%s is in use", path);
	return errno == ENOLCK || errno == EINVAL || errno == ENOTSUP ? 0 :
	       err_sys(err, errno, "lock %s", path);
}

/* Locks are this machine's.  Who writes to it on another one is known to the volume's process. */
static int keep_hosts_off(int fd, const char *path, struct err *err)
{
	struct err esxi;

	if (!ioctl(fd, SNAP_IOC_KEEP))
		return 0;
	if (errno != EBUSY)
		return errno == ENOTTY || errno == ENOSYS ? 0 : err_sys(err, errno, "%s", path); /* another filesystem */
	if (snap_share_check_users(path, &esxi) == -EPERM)
		return err_set(err, ERR_BUSY, "%s", esxi.msg);
	return err_set(err, ERR_BUSY, "%s is in use by another host", path);
}

/* A path that has ESXi's name for an NFS share reaches open() only if no datastore has that name. */
static int open_error(const char *path, int code, struct err *err)
{
	char share[sizeof("01234567-01234567")];
	int end = 0;

	if (code == EBUSY)
		return err_sys(err, code,
			       "open %s, which a VM or another host holds (see 'vmfs locks'; to share a disk, set "
			       "sharing to multi-writer in all of its VMs)", path);
	if (code != ENOENT || sscanf(path, "/vmfs/volumes/%17[-0-9a-f]/%n", share, &end) != 1 || !end ||
	    strlen(share) != sizeof(share) - 1)
		return err_sys(err, code, "open %s", path);
	return err_set(err, ERR_NOT_FOUND,
		       "cannot find %s: %s is ESXi's name for an NFS share; add that share as a datastore with "
		       "-o nodev,alias=%s",
		       path, share, share);
}

static int open_file(const char *path, unsigned flags, struct snap_file **f, struct err *err)
{
	struct host_file *h = mem_zalloc(sizeof(*h));
	struct statx st;
	int r = 0;

	if (!h)
		return err_set(err, ERR_NOMEM, "%s", path);
	h->f.ops = &file_ops;
	atomic_init(&h->copy_fd, NOT_ASKED);
	h->steady = !(flags & (SNAP_WRITE | SNAP_LOOK));
	h->data_mutex = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
	h->path = mem_strdup(path);
	h->fd = anchor_open(path, (flags & SNAP_WRITE ? O_RDWR : O_RDONLY) | O_NONBLOCK | (flags & SNAP_CLAIM ? O_EXCL : 0) |
			    (flags & SNAP_CREATE ? O_CREAT | O_EXCL : 0) | (flags & SNAP_NOFOLLOW ? O_NOFOLLOW : 0));
	if (h->fd < 0) {
		r = open_error(path, errno, err);
	} else if (!h->path) {
		r = err_set(err, ERR_NOMEM, "%s", path);
	} else if (statx(h->fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_TYPE, &st) == 0) {
		h->device = makedev(st.stx_dev_major, st.stx_dev_minor);
		if (!S_ISREG(st.stx_mode) && !S_ISBLK(st.stx_mode))
			r = err_set(err, ERR_INVALID, "%s is neither a file nor a device", path);
	}
	/* Only now is it known without a request to a datastore that the file is on none. */
	if (!r && flags & SNAP_CREATE && !mounts_have_device(h->device)) {
		r = mounts_check_present(AT_FDCWD, path, err);
		if (r)
			(void)unlink(path);
	}
	if (!r && !(flags & SNAP_LOOK)) {
		r = lock(h->fd, flags & SNAP_WRITE, path, err);
		h->locked = !r;
		if (!r && (flags & (SNAP_CONTENT | SNAP_WRITE | SNAP_LUN)) == SNAP_CONTENT && is_on_fuse(h))
			r = keep_hosts_off(h->fd, path, err);
		h->f.served = !r && flags & SNAP_CONTENT && flags & SNAP_WRITE && is_on_fuse(h) && !ioctl(h->fd, SNAP_IOC_COMMIT);
		h->f.keeps_space = h->f.served && !ioctl(h->fd, SNAP_IOC_KEEPS_SPACE);
		h->f.ordered = !r && flags & SNAP_CREATE && mounts_have_device(h->device) && !ioctl(h->fd, SNAP_IOC_ORDERED);
	}
	if (r) {
		if (h->fd >= 0)
			unlock_and_close(h);
		mem_free(h->path);
		mem_free(h);
		return r;
	}
	*f = &h->f;
	return 0;
}

static int host_lease(struct snap_file *f, bool wait, struct err *err)
{
	if (ioctl(host(f)->fd, SNAP_IOC_LEASE, (unsigned long)wait))
		return err_sys(err, errno, "cannot confirm the lock of %s", host(f)->path);
	return 0;
}

/* Nothing is written to a mapping file, so opening it takes no on-disk lock. */
static int open_lun(struct host_file *map, const char *device, unsigned flags, struct snap_file **f, struct err *err)
{
	struct snap_lun_lock lock = { .file = &map->f, .lease = host_lease };
	int r = 0;

	map->flocked = flags & SNAP_WRITE;
	if (map->flocked)
		r = flock(map->fd, LOCK_EX | LOCK_NB);
	if (!r && !(flags & SNAP_LOOK))
		r = ioctl(map->fd, SNAP_IOC_MAPPING, &lock.mapping);
	if (r && (errno == EAGAIN || errno == EBUSY))
		return err_set(err, ERR_BUSY, "%s is in use by another host", map->path);
	if (r)
		return err_sys(err, errno, "cannot lock %s", map->path);
	return lun_open(device, &lock, flags, f, err);
}

int host_store_open(struct snap_store *s, const char *path, unsigned flags, struct snap_file **f,
		    struct err *err)
{
	const struct snap_mounts *m = mounts_of(s);
	struct snap_file *map;
	char device[512];
	const bool is_source = (flags & (SNAP_CONTENT | SNAP_WRITE)) == SNAP_CONTENT;
	int r = flags & SNAP_WRITE ? snap_share_check_users(path, err) : 0;

	if (!r)
		r = open_file(path, flags, f, err);
	if (!r)
		host(*f)->mounts = m;
	if (!r && is_source && !mounts_have_device(host(*f)->device)) {
		host(*f)->users_due_ns = 1;
		r = check_source_again(host(*f), err);
		if (r)
			host_close(*f);
	}
	if (r || !(flags & SNAP_LUN) || !m->find_lun)
		return r;
	map = *f;
	map->store = s;
	r = m->find_lun(m->ctx, path, device, sizeof(device), err);
	if (r == 1)
		return 0;
	if (!r)
		r = open_lun(host(map), device, flags, f, err);
	if (r)
		host_close(map);
	return r;
}

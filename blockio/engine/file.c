/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Opening image files and block devices. */
#include "blockio/engine/file.h"

#include <fcntl.h>
#include <inttypes.h>
#include <linux/fs.h>
#include <linux/loop.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "blockio/iscsi/eng_iscsi.h"
#include "blockio/engine/sg.h"
#include "blockio/engine/sg_resize.h"
#include "common/checked.h"
#include "common/log.h"
#include "common/mem.h"

static void file_close(struct bio_dev *dev)
{
	struct file_dev *f = file_of(dev);

	for (int i = 0; i < CAW_SLOTS; i++) {
		if (f->caw[i].buf)
			pthread_mutex_destroy(&f->caw[i].mtx);
		mem_free(f->caw[i].buf);
	}
	partition_maps_release(&f->maps);
	sg_close(f->sg);
	if (f->way_fd >= 0)
		close(f->way_fd);
	if (f->fd >= 0)
		close(f->fd);
	bio_dev_fini(dev);
	mem_free(f);
}

static int file_size(struct bio_dev *dev, uint64_t *bytes, struct err *err)
{
	const int fd = file_of(dev)->fd;
	struct stat st;

	if (dev->info.is_block_device) {
		const int r = sg_resize(fd, err);

		if (r) {
			err_wrap(err, "cannot use the new size of %s", dev->name);
			return r;
		}
		if (ioctl(fd, BLKGETSIZE64, bytes))
			return err_sys(err, errno, "%s: size of the block device", dev->name);
		return 0;
	}
	if (fstat(fd, &st))
		return err_sys(err, errno, "%s: stat", dev->name);
	*bytes = round_down((uint64_t)st.st_size, dev->info.sector_size);
	return 0;
}

static int file_fence(struct bio_dev *dev, const struct fence_arg *arg, struct err *err)
{
	struct sg_lun *sg = file_of(dev)->sg;

	if (!sg || (!dev->info.can_fence && arg->verb != FENCE_UNREGISTER))
		return err_set(err, ERR_UNSUPPORTED, "%s: no persistent reservations here",
			       dev->name);
	return sg_fence(sg, arg, err);
}

static int file_probe(struct bio_dev *dev, uint64_t off, struct err *err)
{
	static atomic_bool warned;      /* a mount that finds the volume busy opens it many times */
	struct sg_lun *sg = file_of(dev)->sg;
	int r = sg ? sg_probe(sg, off, dev->info.sector_size, err) : 0;

	if (sg)
		sg_info(sg, &dev->info);
	else if (file_of(dev)->no_sg.msg[0] && !atomic_exchange(&warned, true))
		log_warn("blockio", "%s is usable by one host only, without failover: %s", dev->name,
			 file_of(dev)->no_sg.msg);
	return r;
}

#define FILE_OPS(engine_queue_open)                                                             \
	{ .close = file_close, .exec = file_exec, .queue_open = (engine_queue_open),            \
	  .presence = file_presence, .size = file_size, .fence = file_fence,                    \
	  .probe = file_probe, .copy = file_copy }
static const struct bio_ops uring_ops = FILE_OPS(uring_queue_open);
static const struct bio_ops aio_ops = FILE_OPS(aio_queue_open);
static const struct bio_ops sync_ops = FILE_OPS(bio_immediate_queue_open);

static int open_error(const char *path, int errnum, struct err *err)
{
	switch (errnum) {
	case ENOENT: return err_set(err, ERR_NOT_FOUND, "%s: not found", path);
	case EACCES: return err_set(err, ERR_ACCESS, "%s: permission denied", path);
	case EROFS: return err_set(err, ERR_READ_ONLY, "%s: is read-only", path);
	case EBUSY: return err_set(err, ERR_BUSY, "%s: is in use (mounted, or held by another "
				   "program)", path);
	case ENXIO:
	case ENOMEDIUM:
	case ENODEV: return err_set(err, ERR_GONE, "%s: no such device", path);
	default: return err_sys(err, errnum, "%s: open", path);
	}
}

/* Returns a descriptor or -errno; *created: the file is new. */
static int open_fd(const char *path, const struct bio_open_params *p, bool exclusive, bool *created)
{
	int flags = O_CLOEXEC | (p->flags & BIO_OPEN_RDWR ? O_RDWR : O_RDONLY), fd;

	if (exclusive)
		flags |= O_EXCL;
	if (*created) {
		fd = open(path, flags | O_CREAT | O_EXCL, 0666);
		if (fd >= 0 || errno != EEXIST)
			return fd >= 0 ? fd : -errno;
		*created = false;
	}
	fd = open(path, flags);
	return fd >= 0 ? fd : -errno;
}

/* One number of a block device's queue directory in sysfs; 0 where there is none. */
static uint64_t queue_limit(dev_t rdev, const char *name)
{
	static const char *const up[] = { "", "../" };  /* a partition has its disk's queue */
	uint64_t v = 0;

	for (unsigned i = 0; i < ARRAY_LEN(up); i++) {
		char path[128];
		FILE *s;

		snprintf(path, sizeof(path), "/sys/dev/block/%u:%u/%squeue/%s", major(rdev),
			 minor(rdev), up[i], name);
		s = fopen(path, "re");
		if (!s)
			continue;
		if (fscanf(s, "%" SCNu64, &v) != 1)
			v = 0;
		fclose(s);
		break;
	}
	return v;
}

static int block_info(int fd, const char *path, const struct stat *st, bool rdwr,
		      struct bio_info *in, struct err *err)
{
	int logical = 0, ro = 0;
	unsigned physical = 0;

	(void)sg_resize(fd, NULL);      /* the old size stays usable, and bio_refresh() reports the error */
	if (ioctl(fd, BLKGETSIZE64, &in->size_bytes) || ioctl(fd, BLKSSZGET, &logical))
		return err_sys(err, errno, "%s: size of the block device", path);
	if (ioctl(fd, BLKPBSZGET, &physical))
		physical = (unsigned)logical;
	if (rdwr && !ioctl(fd, BLKROGET, &ro) && ro)
		return err_set(err, ERR_READ_ONLY, "%s: the block device is read-only", path);
	if (logical != 512 && logical != 4096)
		return err_set(err, ERR_UNSUPPORTED, "%s: sectors of %d bytes, 512 or 4096 are "
			       "supported", path, logical);
	if (in->sector_size && in->sector_size < (unsigned)logical)
		return err_set(err, ERR_INVALID, "%s: sectors of %u bytes asked for, the device "
			       "has %d", path, in->sector_size, logical);
	if (!in->sector_size)
		in->sector_size = (unsigned)logical;
	in->physical_sector_size = physical;
	in->mem_align = (unsigned)logical;
	in->is_block_device = true;
	in->can_discard = rdwr && queue_limit(st->st_rdev, "discard_max_bytes");
	in->zeroes_cheap = rdwr && queue_limit(st->st_rdev, "write_zeroes_max_bytes");
	return 0;
}

static int image_info(int fd, const char *path, bool rdwr, bool created, uint64_t create_bytes,
		      struct bio_info *in, struct err *err)
{
	struct stat st;

	if (!in->sector_size)
		in->sector_size = 512;
	if (created) {
		if (create_bytes % in->sector_size || create_bytes > INT64_MAX)
			return err_set(err, ERR_INVALID, "%s: %" PRIu64 " bytes is not a size in "
				       "sectors of %u bytes", path, create_bytes, in->sector_size);
		if (ftruncate(fd, (off_t)create_bytes))
			return err_sys(err, errno, "%s: set size to %" PRIu64 " bytes", path,
				       create_bytes);
	}
	if (fstat(fd, &st))
		return err_sys(err, errno, "%s: stat", path);
	in->size_bytes = round_down((uint64_t)st.st_size, in->sector_size);
	in->physical_sector_size = in->sector_size;
	in->mem_align = 512;
	/* behind the end and with the size kept: changes nothing, tells whether holes work */
	if (rdwr && !fallocate(fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE,
			       (off_t)round_up((uint64_t)st.st_size, 4096), 4096))
		in->can_discard = in->zeroes_cheap = true;
	return 0;
}

/* Direct I/O may be accepted at open and refused at read: for this alignment it has to work. */
static bool direct_works(int fd, struct bio_info *in)
{
	_Alignas(4096) char buf[4096];
#ifdef STATX_DIOALIGN
	struct statx sx;

	if (!statx(fd, "", AT_EMPTY_PATH, STATX_DIOALIGN, &sx) && sx.stx_mask & STATX_DIOALIGN) {
		if (!sx.stx_dio_offset_align || sx.stx_dio_offset_align > in->sector_size ||
		    sx.stx_dio_mem_align > 4096 || !is_pow2(sx.stx_dio_mem_align))
			return false;
		in->mem_align = (uint32_t)max_u64(sx.stx_dio_mem_align, 8);
		return true;
	}
#endif
	return in->size_bytes < in->sector_size ||
		pread(fd, buf, in->sector_size, 0) == (ssize_t)in->sector_size;
}

static int pick_engine(const char *path, enum bio_engine want, struct bio_dev *dev,
		       struct err *err)
{
	int r = 0;

	if (want == BIO_ENGINE_AUTO)
		want = !uring_probe() ? BIO_ENGINE_URING :
			!aio_probe() ? BIO_ENGINE_AIO : BIO_ENGINE_SYNC;
	else if (want == BIO_ENGINE_URING)
		r = uring_probe();
	else if (want == BIO_ENGINE_AIO)
		r = aio_probe();
	else if (want != BIO_ENGINE_SYNC)
		return err_set(err, ERR_INVALID, "%s: a file has no engine %s", path,
			       bio_engine_to_str(want));
	if (r)
		return err_sys(err, -r, "%s: engine %s is not available", path,
			       bio_engine_to_str(want));
	dev->info.engine = want;
	dev->ops = want == BIO_ENGINE_URING ? &uring_ops :
		want == BIO_ENGINE_AIO ? &aio_ops : &sync_ops;
	return 0;
}

static int new_file_dev(int fd, const char *path, const struct bio_info *in, struct file_dev **out,
			struct err *err)
{
	struct file_dev *f = mem_zalloc(sizeof(*f));
	int r;

	if (!f)
		return err_set(err, ERR_NOMEM, "%s: no memory for the device", path);
	r = bio_dev_init(&f->dev, &sync_ops, in, path, err);
	if (r) {
		mem_free(f);
		return r;
	}
	f->fd = f->way_fd = -1;
	for (int i = 0; i < CAW_SLOTS; i++) {
		f->caw[i].buf = mem_aligned(4096, in->sector_size);
		if (!f->caw[i].buf) {
			file_close(&f->dev);
			return err_set(err, ERR_NOMEM, "%s: no memory for the device", path);
		}
		pthread_mutex_init(&f->caw[i].mtx, NULL);
	}
	atomic_init(&f->no_punch, !in->is_block_device && !in->zeroes_cheap);
	f->fd = fd;
	*out = f;
	return 0;
}

/* Opens and fills @in; on failure nothing but @maps is left behind. */
static int open_path(const char *path, const struct bio_open_params *p, struct bio_info *in,
		     int *out_fd, struct partition_maps *maps, bool *created, struct err *err)
{
	bool rdwr = p->flags & BIO_OPEN_RDWR, direct = !(p->flags & BIO_OPEN_BUFFERED);
	bool exists, exclusive;
	struct stat st;
	int fd, r;

	exists = !stat(path, &st);      /* first: opening a FIFO would wait for its other end */
	if (exists && !S_ISREG(st.st_mode) && !S_ISBLK(st.st_mode))
		return err_set(err, ERR_INVALID, "%s: neither a file nor a block device", path);
	exclusive = exists && S_ISBLK(st.st_mode) && p->flags & BIO_OPEN_EXCL;
	*created = !exists && p->flags & BIO_OPEN_CREATE;
	fd = open_fd(path, p, exclusive, created);
	if (fd == -EBUSY && exclusive && partition_maps_claim(st.st_rdev, maps))
		fd = open_fd(path, p, false, created);
	if (fd < 0)
		return open_error(path, -fd, err);
	if (direct && fcntl(fd, F_SETFL, O_DIRECT))
		direct = false;         /* not with this filesystem */
	if (fstat(fd, &st))
		r = err_sys(err, errno, "%s: stat", path);
	else if (S_ISBLK(st.st_mode))
		r = block_info(fd, path, &st, rdwr, in, err);
	else if (S_ISREG(st.st_mode))
		r = image_info(fd, path, rdwr, *created, p->create_bytes, in, err);
	else
		r = err_set(err, ERR_INVALID, "%s: neither a file nor a block device", path);
	if (!r && direct && !direct_works(fd, in)) {
		direct = false;
		if (fcntl(fd, F_SETFL, 0))
			r = err_sys(err, errno, "%s: switch to buffered I/O", path);
	}
	if (!direct)
		in->mem_align = 1;
	in->far = file_far(fd);
	if (r) {
		close(fd);
		if (*created)
			unlink(path);
		return r;
	}
	*out_fd = fd;
	return 0;
}

/* Sharing a LUN takes commands of its own; past the page cache, which wouldn't see what they change. */
static int find_scsi(struct file_dev *f, unsigned flags, struct err *err)
{
	const struct err *why = &f->no_sg;
	struct stat st;

	if (!f->dev.info.is_block_device || f->dev.info.read_only ||
	    !(fcntl(f->fd, F_GETFL) & O_DIRECT) || fstat(f->fd, &st))
		return 0;
	f->sg = sg_open(f->fd, &f->dev, st.st_rdev, flags,
			ioctl(f->fd, LOOP_GET_STATUS64, &(struct loop_info64){ 0 }) ? &f->no_sg : NULL);
	if (f->sg)
		sg_info(f->sg, &f->dev.info);
	else if (!(flags & BIO_OPEN_NO_CAW) &&
		 (why->cause == ERR_PATH_LOST || why->cause == ERR_GONE || why->cause == ERR_RESERVATION))
		return err_set(err, why->cause, "%s; check the LUN's paths and reservations, then try again", why->msg);
	return 0;
}

int bio_open(const char *path, const struct bio_open_params *params, struct bio_dev **dev,
	     struct err *err)
{
	static const struct bio_open_params defaults;
	const struct bio_open_params *p = params ? params : &defaults;
	struct bio_info in = { .sector_size = p->sector_size, .optimal_io_bytes = 1u << 20,
			       .read_only = !(p->flags & BIO_OPEN_RDWR),
			       .atomic = BIO_ATOMIC_FILE_LOCK };
	[[gnu::cleanup(partition_maps_release)]] struct partition_maps maps = {};
	struct file_dev *f = NULL;
	bool created = false;
	int fd = -1, r;

	*dev = NULL;
	if (p->sector_size && p->sector_size != 512 && p->sector_size != 4096)
		return err_set(err, ERR_INVALID, "%s: sectors of %u bytes, 512 or 4096 are supported",
			       path, p->sector_size);
	if (iscsi_is_url(path))
		return iscsi_open(path, p, dev, err);
	if (p->flags & BIO_OPEN_CREATE && !(p->flags & BIO_OPEN_RDWR))
		return err_set(err, ERR_INVALID, "%s: a file can't be created read-only", path);
	r = open_path(path, p, &in, &fd, &maps, &created, err);
	if (r)
		return r;
	r = new_file_dev(fd, path, &in, &f, err);
	if (!r)
		r = pick_engine(path, p->engine, &f->dev, err);
	if (!r)
		r = find_scsi(f, p->flags, err);
	if (!r)
		r = bio_budget_create(&f->dev, err);
	if (r) {
		if (f)
			file_close(&f->dev);
		else
			close(fd);
		if (created)
			unlink(path);
		return r;
	}
	f->maps = maps;
	maps.count = 0;
	f->dev.how = *p;
	f->dev.sends_zeroes = in.is_block_device && !in.zeroes_cheap;
	*dev = &f->dev;
	return 0;
}

int bio_open_like(const struct bio_dev *like, const char *path, struct bio_dev **dev, struct err *err)
{
	struct bio_open_params p = like->how;

	p.flags &= ~(unsigned)BIO_OPEN_CREATE;
	if (!like->info.read_only)
		p.flags |= BIO_OPEN_RDWR;
	return bio_open(path, &p, dev, err);
}

int bio_each_sibling(struct bio_dev *dev, bool (*take)(void *user, struct bio_dev *sibling),
		     void *user, struct err *err)
{
	return dev->ops->siblings ? dev->ops->siblings(dev, take, user, err) : 0;
}

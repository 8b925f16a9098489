/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* I/O by volume offset. */
#include "vmfs/lvm/volume.h"

#include <stdarg.h>
#include <stdio.h>

#include "common/checked.h"
#include "common/mem.h"
#include "vmfs/ondisk/fmt_fs.h"
#include "vmfs/ondisk/geom.h"
#include "vmfs/lvm/volume_priv.h"

void vmfs_volume_close(struct vmfs_volume *vol)
{
	if (!vol)
		return;
	for (int i = 0; i < vol->ndevs; i++)
		bio_close(vol->devs[i].dev);
	while (vol->map) {
		struct volume_map *older = vol->map->older;

		mem_free(vol->map->runs);
		mem_free(vol->map);
		vol->map = older;
	}
	pthread_mutex_destroy(&vol->members_mtx);
	mem_free(vol);
}

static const struct volume_map *current_map(const struct vmfs_volume *vol)
{
	return __atomic_load_n(&vol->map, __ATOMIC_ACQUIRE);
}

void vmfs_volume_disown(struct vmfs_volume *vol)
{
	for (int i = 0; i < vol->ndevs; i++)
		vol->devs[i].dev = NULL;
}

uint64_t vmfs_volume_bytes(const struct vmfs_volume *vol)
{
	return current_map(vol)->bytes;
}

bool vmfs_volume_is_absent(const struct vmfs_volume *vol, uint64_t voff)
{
	const struct volume_map *map = current_map(vol);

	for (const struct volume_run *r = map->runs; r < map->runs + map->nruns; r++)
		if (voff < r->voff + r->len)
			return r->dev == VOLUME_ABSENT;
	return false;
}

uint32_t vmfs_volume_sector(const struct vmfs_volume *vol)
{
	return vol->sector;
}

bool vmfs_volume_read_only(const struct vmfs_volume *vol)
{
	return vol->read_only;
}

int vmfs_volume_check_writable(const struct vmfs_volume *vol, struct err *err)
{
	if (!vol->read_only)
		return 0;
	if (vol->why_cause == ERR_NONE)
		return err_set(err, ERR_READ_ONLY, "%s is open read-only",
			       bio_info(vol->devs[0].dev)->name);
	return err_set(err, vol->why_cause == ERR_REFUSED ? ERR_REFUSED : ERR_READ_ONLY, "%s",
		       vol->why);
}

void vmfs_volume_set_read_only(struct vmfs_volume *vol, enum err_cause cause, const char *fmt, ...)
{
	va_list ap;

	vol->read_only = true;
	if (vol->why_cause != ERR_NONE)
		return;
	vol->why_cause = cause;
	va_start(ap, fmt);
	vsnprintf(vol->why, sizeof(vol->why), fmt, ap);
	va_end(ap);
}

bool vmfs_volume_complete(const struct vmfs_volume *vol)
{
	return vol->complete;
}

bool vmfs_volume_direct(const struct vmfs_volume *vol)
{
	return vol->devs[0].direct;
}

int vmfs_volume_ndevs(const struct vmfs_volume *vol)
{
	return vol ? __atomic_load_n(&vol->ndevs, __ATOMIC_ACQUIRE) : 0;
}

struct bio_dev *vmfs_volume_dev(const struct vmfs_volume *vol, int i)
{
	return vol->devs[i].dev;
}

const struct lvm_dev *vmfs_volume_lvm_dev(const struct vmfs_volume *vol, int i)
{
	return &vol->devs[i].lvm;
}

const struct lvm_vol *vmfs_volume_lvm_vol(const struct vmfs_volume *vol, int i)
{
	return &vol->devs[i].vol;
}

uint64_t vmfs_volume_partition_off(const struct vmfs_volume *vol, int i)
{
	return vol->devs[i].off;
}

const struct vmfs_member *vmfs_volume_member(const struct vmfs_volume *vol, int i)
{
	return &vol->devs[i];
}

/* The run that holds @voff < bytes: the last that does not begin after it. */
static const struct volume_run *find_run(const struct volume_map *map, uint64_t voff)
{
	size_t lo = 0, hi = map->nruns;

	while (hi - lo > 1) {
		size_t mid = lo + (hi - lo) / 2;

		if (map->runs[mid].voff <= voff)
			lo = mid;
		else
			hi = mid;
	}
	return &map->runs[lo];
}

static int not_there(const struct vmfs_volume *vol, const struct volume_run *r, uint64_t voff,
		     struct err *err)
{
	if (r->dev != VOLUME_ABSENT)
		return err_set(err, ERR_IO, "volume offset %llu lies at %llu of %s, which ends at %llu",
			       (unsigned long long)voff,
			       (unsigned long long)(r->off + (voff - r->voff)),
			       bio_info(vol->devs[r->dev].dev)->name,
			       (unsigned long long)(vol->devs[r->dev].off + vol->devs[r->dev].len));
	return err_set(err, ERR_IO, "volume offset %llu is on an extent that is missing (units %llu..%llu)", (unsigned long long)voff,
		       (unsigned long long)(r->voff / LVM_PE_BYTES),
		       (unsigned long long)((r->voff + r->len - 1) / LVM_PE_BYTES));
}

int vmfs_volume_map(const struct vmfs_volume *vol, uint64_t voff, uint64_t len,
		    struct bio_dev **dev, uint64_t *off, uint64_t *run, struct err *err)
{
	const struct volume_map *map = current_map(vol);
	const struct volume_run *r;
	uint64_t in;

	if (!range_ok(voff, len, map->bytes) || voff == map->bytes)
		return err_set(err, ERR_CORRUPT, "volume bytes %llu+%llu, the volume has %llu",
			       (unsigned long long)voff, (unsigned long long)len,
			       (unsigned long long)map->bytes);
	r = find_run(map, voff);
	in = voff - r->voff;
	if (r->dev == VOLUME_ABSENT || r->cut)
		return not_there(vol, r, voff, err);
	*dev = vol->devs[r->dev].dev;
	*off = r->off + in;
	*run = min_u64(len, r->len - in);
	return 0;
}

/* ---- vectors ---- */

static size_t iov_bytes(const struct iovec *iov, int iovcnt)
{
	size_t n = 0;

	for (int i = 0; i < iovcnt; i++)
		n += iov[i].iov_len;
	return n;
}

/* A place in a vector. */
struct iov_pos {
	const struct iovec *iov;
	int left;
	size_t in;                      /* bytes of iov[0] that are behind us */
};

/* Take up to @want bytes and BIO_MAX_IOV pieces off @pos.  Returns the bytes. */
static size_t iov_take(struct iov_pos *pos, size_t want, struct iovec *out, int *n)
{
	size_t got = 0;

	*n = 0;
	while (got < want && pos->left > 0 && *n < BIO_MAX_IOV) {
		size_t piece = pos->iov->iov_len - pos->in;

		if (piece > want - got)
			piece = want - got;
		if (piece)
			out[(*n)++] = (struct iovec){ (char *)pos->iov->iov_base + pos->in, piece };
		got += piece;
		pos->in += piece;
		if (pos->in == pos->iov->iov_len) {
			pos->iov++;
			pos->left--;
			pos->in = 0;
		}
	}
	return got;
}

typedef int io_fn(struct bio_dev *dev, const struct iovec *iov, int iovcnt, uint64_t off,
		  unsigned flags, struct err *err);

static int do_read(struct bio_dev *dev, const struct iovec *iov, int iovcnt, uint64_t off,
		   unsigned flags, struct err *err)
{
	(void)flags;
	return bio_preadv(dev, iov, iovcnt, off, err);
}

static int do_io(const struct vmfs_volume *vol, io_fn *fn, const struct iovec *iov, int iovcnt,
		 uint64_t voff, unsigned flags, struct err *err)
{
	uint64_t left = iov_bytes(iov, iovcnt);
	struct iov_pos pos = { .iov = iov, .left = iovcnt };
	struct iovec part[BIO_MAX_IOV];
	int rc = 0;

	if (!range_ok(voff, left, vmfs_volume_bytes(vol)))
		return err_set(err, ERR_CORRUPT, "volume bytes %llu+%llu, the volume has %llu",
			       (unsigned long long)voff, (unsigned long long)left,
			       (unsigned long long)vmfs_volume_bytes(vol));
	while (rc == 0 && left) {
		struct bio_dev *dev;
		uint64_t off, run;
		int n;

		rc = vmfs_volume_map(vol, voff, left, &dev, &off, &run, err);
		if (rc < 0)
			break;
		run = iov_take(&pos, (size_t)run, part, &n);
		rc = fn(dev, part, n, off, flags, err);
		voff += run;
		left -= run;
	}
	return rc;
}

int vmfs_volume_readv(struct vmfs_volume *vol, const struct iovec *iov, int iovcnt, uint64_t voff,
		      struct err *err)
{
	int rc = do_io(vol, do_read, iov, iovcnt, voff, 0, err);

	for (int i = 0; !rc && vol->overlay && i < iovcnt; voff += iov[i++].iov_len)
		vol->overlay(vol->overlay_ctx, iov[i].iov_base, iov[i].iov_len, voff);
	return rc;
}

void vmfs_volume_set_overlay(struct vmfs_volume *vol, vmfs_overlay_fn *patch, void *ctx)
{
	vol->overlay = patch;
	vol->overlay_ctx = ctx;
}

/* ---- writing ---- */

void vmfs_volume_set_gate(struct vmfs_volume *vol, bool (*may_write)(void *ctx), void *ctx)
{
	vol->may_write = may_write;
	vol->may_ctx = ctx;
}

unsigned vmfs_volume_writing(const struct vmfs_volume *vol)
{
	return __atomic_load_n(&vol->writing, __ATOMIC_SEQ_CST);
}

static void leave(struct vmfs_volume *vol)
{
	__atomic_fetch_sub(&vol->writing, 1, __ATOMIC_SEQ_CST);
}

/* Counted first, then asked.  0: until leave(). */
static int enter(struct vmfs_volume *vol, struct err *err)
{
	int rc = vmfs_volume_check_writable(vol, err);

	if (rc)
		return rc;
	__atomic_fetch_add(&vol->writing, 1, __ATOMIC_SEQ_CST);
	if (!vol->may_write || vol->may_write(vol->may_ctx))
		return 0;
	leave(vol);
	return err_set(err, ERR_FENCED, "this host's lease has lapsed");
}

int vmfs_volume_writev(struct vmfs_volume *vol, const struct iovec *iov, int iovcnt, uint64_t voff,
		       unsigned bio_flags, struct err *err)
{
	int rc = enter(vol, err);

	if (rc)
		return rc;
	rc = do_io(vol, bio_pwritev, iov, iovcnt, voff, bio_flags, err);
	leave(vol);
	return volume_note_write(vol, voff, rc);
}

int vmfs_volume_read(struct vmfs_volume *vol, void *buf, size_t len, uint64_t voff,
		     struct err *err)
{
	struct iovec iov = { buf, len };

	return vmfs_volume_readv(vol, &iov, 1, voff, err);
}

int vmfs_volume_write(struct vmfs_volume *vol, const void *buf, size_t len, uint64_t voff,
		      unsigned bio_flags, struct err *err)
{
	struct iovec iov = { (void *)(uintptr_t)buf, len };

	return vmfs_volume_writev(vol, &iov, 1, voff, bio_flags, err);
}

/* @fn to what lies of [voff, voff + len) on each device. */
static int each_run(struct vmfs_volume *vol, uint64_t voff, uint64_t len,
		    int (*fn)(struct bio_dev *dev, uint64_t off, uint64_t run, struct err *err), struct err *err)
{
	int rc = enter(vol, err);

	if (rc)
		return rc;
	while (rc == 0 && len) {
		struct bio_dev *dev;
		uint64_t off, run;

		rc = vmfs_volume_map(vol, voff, len, &dev, &off, &run, err);
		if (rc < 0)
			break;
		rc = fn(dev, off, run, err);
		voff += run;
		len -= run;
	}
	leave(vol);
	return rc;
}

static int zero_run(struct bio_dev *dev, uint64_t off, uint64_t run, struct err *err)
{
	return bio_write_zeroes(dev, off, run, 0, err);
}

int vmfs_volume_zero(struct vmfs_volume *vol, uint64_t voff, uint64_t len, struct err *err)
{
	return volume_note_write(vol, voff, each_run(vol, voff, len, zero_run, err));
}

int vmfs_volume_discard(struct vmfs_volume *vol, uint64_t voff, uint64_t len, struct err *err)
{
	return each_run(vol, voff, len, bio_discard, err);
}

int vmfs_volume_copy(struct vmfs_volume *vol, uint64_t voff, const struct vmfs_volume *from, uint64_t from_voff,
		     uint64_t len, struct err *err)
{
	int rc = enter(vol, err);

	if (rc)
		return rc;
	for (uint64_t run; rc == 0 && len; voff += run, from_voff += run, len -= run) {
		struct bio_dev *dev, *src;
		uint64_t off, src_off;

		run = 0;
		rc = vmfs_volume_map(vol, voff, len, &dev, &off, &run, err);
		if (rc == 0)
			rc = vmfs_volume_map(from, from_voff, run, &src, &src_off, &run, err);
		if (rc == 0)
			rc = bio_copy(dev, off, src, src_off, run, err);
	}
	leave(vol);
	return rc;
}

int vmfs_volume_flush(struct vmfs_volume *vol, struct err *err)
{
	int first = 0;

	/* All of them, also after an error: as much as possible becomes durable. */
	for (int i = 0; i < vmfs_volume_ndevs(vol); i++) {
		int rc = bio_flush(vol->devs[i].dev, first ? NULL : err);

		if (rc < 0 && first == 0)
			first = rc;
	}
	return volume_note_write(vol, 0, first);        /* offset 0 is never written */
}

int vmfs_volume_compare_write(struct vmfs_volume *vol, uint64_t voff, const void *expect,
			      const void *image, void *found, unsigned bio_flags, struct err *err)
{
	struct bio_dev *dev;
	uint64_t off, run;
	int rc = vmfs_volume_check_writable(vol, err);

	if (rc == 0)
		rc = vmfs_volume_map(vol, voff, vol->sector, &dev, &off, &run, err);
	if (rc < 0)
		return rc;
	rc = bio_compare_write(dev, off, expect, image, found, bio_flags, err);
	return volume_note_write(vol, voff, rc);
}

int vmfs_volume_read_desc(struct vmfs_volume *vol, struct vmfs_desc *desc, struct vmfs_geom *g, struct err *err)
{
	MEM_AUTO uint8_t *buf = mem_aligned(4096, vol->sector);
	int rc;

	if (!buf)
		return err_set(err, ERR_NOMEM, "FS descriptor");
	rc = vmfs_volume_read(vol, buf, vol->sector, VMFS_DESC_VOFF, err);
	if (!rc)
		rc = vmfs_desc_decode(buf, vol->sector, desc, err);
	if (!rc && g)
		rc = vmfs_geom_init(g, desc, vmfs_volume_bytes(vol), err);
	if (rc)
		err_wrap(err, "FS descriptor at volume offset %#x", VMFS_DESC_VOFF);
	return rc;
}

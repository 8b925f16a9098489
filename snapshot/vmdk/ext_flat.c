/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Extents that are the disk's bytes, and those that are zeroes. */
#include <string.h>

#include "common/checked.h"
#include "common/mem.h"
#include "snapshot/vmdk/ext.h"

struct flat {
	struct ext e;
	uint64_t off;                   /* bytes of the file */
};

static int flat_find(struct ext *e, uint64_t sector, uint64_t max, struct ext_run *run,
		     struct err *err)
{
	(void)err;
	*run = (struct ext_run){ .kind = EXT_DATA, .n = min_u64(max, e->sectors - sector),
				 .place = ((struct flat *)e)->off + sector * VMDK_SECTOR };
	return 0;
}

static int flat_zero(struct ext *e, uint64_t sector, uint64_t n, struct err *err)
{
	const uint64_t off = ((struct flat *)e)->off + sector * VMDK_SECTOR;
	int r;

	ext_io_begin(e);
	r = e->file->ops->allocate(e->file, SNAP_ALLOC_PUNCH, off, n * VMDK_SECTOR, NULL, err);
	ext_io_end(e);
	return r;
}

static int flat_commit(struct ext *e, struct err *err)
{
	int r;

	ext_io_begin(e);
	r = sf_commit(e->file, err);
	ext_io_end(e);
	return r;
}

static int flat_close(struct ext *e, struct err *err)
{
	int r = e->write ? sf_flush(e->file, err) : 0;

	sf_close(e->file);
	mem_free(e->path);
	mem_free(e);
	return r;
}

static int flat_check(struct ext *e, const struct ext_check *c, struct err *err)
{
	const uint64_t off = ((struct flat *)e)->off;
	uint64_t size, have;
	int r = sf_size(e->file, &size, err);

	have = !r && size > off ? (size - off) / VMDK_SECTOR : 0;
	if (r || have >= e->sectors)
		return r;
	return damage_report(c, (struct damage){ .sector = have, .n = e->sectors - have, .loss = SNAP_LOSS_ZEROED,
						 .unreadable = true, .why = "the data is beyond the end of the file" }, err);
}

static const struct ext_ops flat_ops = {
	.find = flat_find, .zero = flat_zero, .flush = ext_flush_file,
	.commit = flat_commit, .check = flat_check, .close = flat_close,
};

int ext_flat_open(struct snap_file *file, const struct vmdk_extent *x, unsigned flags, struct ext **e,
		  struct err *err)
{
	struct flat *f;
	uint64_t size, need;
	int r = sf_size(file, &size, err);

	if (r)
		return r;
	if (x->sectors > VMDK_MAX_SECTORS || x->offset > VMDK_MAX_SECTORS * 2)
		return err_set(err, ERR_RANGE, "flat extent: beyond 62 TiB");
	need = (x->offset + x->sectors) * VMDK_SECTOR;
	if (size < need && !(flags & EXT_SALVAGE))
		return err_set(err, ERR_TRUNCATED, "flat extent: %llu bytes, expected %llu",
			       (unsigned long long)size, (unsigned long long)need);
	f = mem_zalloc(sizeof(*f));
	if (!f)
		return err_set(err, ERR_NOMEM, "extent");
	f->e = (struct ext){ .ops = &flat_ops, .file = file, .sectors = x->sectors, .grain = 1,
			     .flat = true, .write = flags & EXT_WRITE, .file_bytes = size };
	f->off = x->offset * VMDK_SECTOR;
	*e = &f->e;
	return 0;
}

/* ---- zeroes ---- */

static int zero_find(struct ext *e, uint64_t sector, uint64_t max, struct ext_run *run,
		     struct err *err)
{
	(void)err;
	*run = (struct ext_run){ .kind = EXT_ZERO, .n = min_u64(max, e->sectors - sector) };
	return 0;
}

static int zero_zero(struct ext *e, uint64_t sector, uint64_t n, struct err *err)
{
	(void)e;
	(void)sector;
	(void)n;
	(void)err;
	return 0;
}

static int zero_flush(struct ext *e, struct err *err)
{
	(void)e;
	(void)err;
	return 0;
}

static int zero_close(struct ext *e, struct err *err)
{
	(void)err;
	mem_free(e->path);
	mem_free(e);
	return 0;
}

static const struct ext_ops zero_ops = {
	.find = zero_find, .zero = zero_zero, .flush = zero_flush,
	.close = zero_close,
};

int ext_zero_open(const struct vmdk_extent *x, struct ext **e, struct err *err)
{
	*e = mem_zalloc(sizeof(**e));
	if (!*e)
		return err_set(err, ERR_NOMEM, "extent");
	**e = (struct ext){ .ops = &zero_ops, .sectors = x->sectors, .grain = 1 };
	return 0;
}

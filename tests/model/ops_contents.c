/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/checked.h"
#include "common/mem.h"
#include "tests/model/ops.h"

static uint8_t *buffer(void)
{
	static _Thread_local uint8_t *buf;

	if (!buf)
		buf = malloc(4 * MIB);
	return buf;
}

static int after_write(struct model *m, struct sh_node *n, ssize_t got, size_t len, uint64_t off,
		       const struct err *err)
{
	int want;

	if (no_space_file(m, n, (int)got))
		return GOON;
	if (got >= 0 && (size_t)got < len && m->enospc_ok && got > 0)
		len = (size_t)got;      /* what fitted */
	want = sh_write(n, buffer(), len, off);
	return expect(m, want ? want : (int)len, (int)got, err, "write");
}

/* Writes the parts of a range between random cuts, and leaves some of them out. */
static int do_write_many(struct model *m, struct vmfs_inode *inode, struct sh_node *n, uint64_t off, size_t len)
{
	struct vmfs_piece pieces[16];
	struct err err = { 0 };
	size_t count = 0;
	int got, want = 0;

	trace(m, "write parts of %s %llu+%zu", sh_path(n), (unsigned long long)off, len);
	for (size_t end = len, part; end && count < ARRAY_LEN(pieces); end -= part) {
		part = 1 + (end - 1) * buffer()[end - 1] / 512;
		if (end == len || buffer()[end] % 2)
			pieces[count++] = (struct vmfs_piece){ buffer() + end - part, part, off + end - part };
	}
	got = vmfs_write_many(inode, pieces, count, &err);
	vmfs_iput(inode, 1);
	while (count-- && !want)
		want = sh_write(n, pieces[count].buf, pieces[count].len, pieces[count].off);
	return expect(m, want, got, &err, "write many");
}

static int do_write(struct model *m, const struct mop *op, bool append)
{
	struct sh_node *n;
	struct vmfs_inode *inode = pick_file(m, op->r[0], &n);
	uint64_t off = pick_off(m, n, op->r[1]);
	size_t len = pick_len(op->r[2]);
	struct err err = { 0 };
	ssize_t got;

	if (!inode)
		return n ? FAILED : GOON;
	rnd_fill(op->r[3], buffer(), len);
	if (op->r[4] % 16 == 0)
		memset(buffer(), 0, len);
	if (!append && !m->enospc_ok && op->r[4] % 3 == 1)
		return do_write_many(m, inode, n, off, len);
	if (append) {
		uint64_t at = 0;

		trace(m, "append %s +%zu", sh_path(n), len);
		got = vmfs_append(inode, buffer(), len, &at, &err);
		off = n->size;
		if (got > 0 && at != off)
			model_fail(m, "append went to %llu, expected %llu", (unsigned long long)at,
				   (unsigned long long)off);
	} else {
		trace(m, "write %s %llu+%zu", sh_path(n), (unsigned long long)off, len);
		got = vmfs_write(inode, buffer(), len, off, &err);
	}
	vmfs_iput(inode, 1);
	return m->why[0] ? FAILED : after_write(m, n, got, len, off, &err);
}

static int do_read(struct model *m, const struct mop *op)
{
	static _Thread_local uint8_t *want;
	struct sh_node *n;
	struct vmfs_inode *inode = pick_file(m, op->r[0], &n);
	uint64_t off = pick_off(m, n, op->r[1]);
	size_t len = op->r[3] % 8 ? pick_len(op->r[2]) : 4 * MIB, k;
	struct err err = { 0 };
	ssize_t got;

	if (!inode)
		return n ? FAILED : GOON;
	if (!want)
		want = malloc(4 * MIB);
	trace(m, "read %s %llu+%zu", sh_path(n), (unsigned long long)off, len);
	got = vmfs_read(inode, buffer(), len, off, &err);
	vmfs_iput(inode, 1);
	k = sh_read(n, want, len, off);
	if (expect(m, (int)k, (int)got, &err, "read"))
		return FAILED;
	for (size_t i = 0; i < k; i++)
		if (want[i] != buffer()[i])
			return model_fail(m, "read of %s: byte %llu is %#x, expected %#x",
					  sh_path(n),
					  (unsigned long long)off + i, buffer()[i], want[i]);
	return GOON;
}

static int do_truncate(struct model *m, const struct mop *op)
{
	struct sh_node *n;
	struct vmfs_inode *inode = pick_file(m, op->r[0], &n);
	struct vmfs_attr a = { .size = pick_off(m, n, op->r[1]) };
	struct err err = { 0 };
	int got;

	if (!inode)
		return n ? FAILED : GOON;
	if (op->r[2] % 40 == 0)
		a.size = m->shadow.file_max + op->r[2] % 100;
	trace(m, "truncate %s %llu -> %llu", sh_path(n), (unsigned long long)n->size,
	      (unsigned long long)a.size);
	got = vmfs_setattr(inode, VMFS_SET_SIZE, &a, &err);
	vmfs_iput(inode, 1);
	if (no_space_file(m, n, got))
		return GOON;
	return expect(m, sh_truncate(n, a.size), got, &err, "truncate");
}

static int do_fallocate(struct model *m, const struct mop *op)
{
	struct sh_node *n;
	struct vmfs_inode *inode = pick_file(m, op->r[0], &n);
	uint64_t off = pick_off(m, n, op->r[1]), len = pick_len(op->r[2]);
	bool punch = op->kind == OP_PUNCH, keep = op->r[3] % 2;
	unsigned flags;
	struct err err = { 0 };
	int got, want = 0;

	if (!inode)
		return n ? FAILED : GOON;
	if (op->r[4] % 3 == 0)
		len = op->r[5] % (punch ? n->size + 4096 : 40 * MIB) + 1;
	else if (op->r[4] % 40 == 1 && !m->enospc_ok)
		len = op->r[5] % GIB;
	if (punch) {
		flags = op->r[4] / 64 % 2 ? VMFS_FALLOC_PUNCH_HOLE | VMFS_FALLOC_KEEP_SIZE :
			VMFS_FALLOC_ZERO_RANGE | (keep ? VMFS_FALLOC_KEEP_SIZE : 0);
		keep = flags & VMFS_FALLOC_KEEP_SIZE;
	} else {
		flags = (keep ? VMFS_FALLOC_KEEP_SIZE : 0) |
			(op->r[4] / 64 % 2 ? VMFS_FALLOC_EAGER_ZERO : 0);
	}
	trace(m, "fallocate %s %llu+%llu flags %#x", sh_path(n), (unsigned long long)off,
	      (unsigned long long)len, flags);
	got = vmfs_fallocate(inode, flags, off, len, NULL, &err);
	vmfs_iput(inode, 1);
	if (no_space_file(m, n, got))
		return GOON;
	if (!len)
		want = -EINVAL;
	else if (off > n->file_max || len > n->file_max - off)
		want = -EFBIG;
	if (!want && punch)
		sh_zero(n, off, len);
	if (!want && !keep && off + len > n->size)
		sh_truncate(n, off + len);
	if (!want)
		n->mtime_known = n->ctime_known = false;
	return expect(m, want, got, &err, "fallocate");
}

static int do_setattr(struct model *m, const struct mop *op)
{
	struct sh_node *n = pick(m, op->r[0], FILES | DIRS, false);
	unsigned mask = (unsigned)op->r[1] & (VMFS_SET_MODE | VMFS_SET_UID | VMFS_SET_GID |
					      VMFS_SET_ATIME | VMFS_SET_MTIME | VMFS_SET_CTIME);
	struct vmfs_attr a = { .mode = (uint32_t)op->r[2] & 07777, .uid = (uint32_t)op->r[3],
			       .gid = (uint32_t)(op->r[3] >> 32), .atime = (uint32_t)op->r[4],
			       .mtime = (uint32_t)(op->r[4] >> 32), .ctime = (uint32_t)op->r[5] };
	const struct vmfs_attr w = a;
	struct vmfs_inode *inode;
	struct err err = { 0 };
	int got;

	if (!n || !mask)
		return GOON;
	inode = inode_of(m, n);
	if (!inode)
		return FAILED;
	trace(m, "setattr %s mask %#x", sh_path(n), mask);
	got = vmfs_setattr(inode, mask, &a, &err);
	vmfs_iput(inode, 1);
	if (got)
		return expect(m, 0, got, &err, "setattr");
	n->mode = mask & VMFS_SET_MODE ? w.mode : n->mode;
	n->uid = mask & VMFS_SET_UID ? w.uid : n->uid;
	n->gid = mask & VMFS_SET_GID ? w.gid : n->gid;
	if (mask & VMFS_SET_ATIME) {
		n->atime = w.atime;
		n->atime_known = true;
	}
	if (mask & VMFS_SET_MTIME) {
		n->mtime = w.mtime;
		n->mtime_known = true;
	}
	n->ctime = w.ctime;
	n->ctime_known = mask & VMFS_SET_CTIME;
	return GOON;
}

static int do_look(struct model *m, const struct mop *op)
{
	struct sh_node *n;
	struct vmfs_inode *inode = pick_file(m, op->r[0], &n);
	int rc;

	if (!inode)
		return n ? FAILED : GOON;
	trace(m, "compare %s", sh_path(n));
	rc = shadow_compare_node(n, inode, m->why);
	vmfs_iput(inode, 1);
	return rc;
}

static int do_seek(struct model *m, const struct mop *op)
{
	struct sh_node *n;
	struct vmfs_inode *inode = pick_file(m, op->r[0], &n);
	uint64_t off = pick_off(m, n, op->r[1]), data = 0, hole = 0;
	struct err err = { 0 };
	int rd, rh;

	if (!inode)
		return n ? FAILED : GOON;
	trace(m, "seek %s %llu", sh_path(n), (unsigned long long)off);
	rd = vmfs_seek_data(inode, off, &data, &err);
	rh = vmfs_seek_hole(inode, off, &hole, &err);
	vmfs_iput(inode, 1);
	if (off >= n->size)
		return rd == -ENXIO && rh == -ENXIO ? GOON :
		       model_fail(m, "seek beyond the end: %d, %d", rd, rh);
	if ((rd && rd != -ENXIO) || rh)
		return model_fail(m, "seek from %llu in %s: %d, %d %s", (unsigned long long)off,
				  sh_path(n), rd, rh, err.msg);
	if (rd)
		data = n->size;
	if (data < off || data > n->size || hole < off || hole > n->size)
		return model_fail(m, "seek from %llu in %s: data %llu, hole %llu",
				  (unsigned long long)off, sh_path(n), (unsigned long long)data,
				  (unsigned long long)hole);
	if (!sh_is_zero(n, off, data - off))
		return model_fail(m, "seek_data from %llu in %s skips data before %llu",
				  (unsigned long long)off, sh_path(n), (unsigned long long)data);
	if (hole > off && data > off)
		return model_fail(m, "%llu in %s is neither data nor hole", (unsigned long long)off,
				  sh_path(n));
	return GOON;
}

static int do_open(struct model *m, const struct mop *op)
{
	struct sh_node *n = pick(m, op->r[0], ANY, false);
	struct vmfs_inode *inode;

	if (!n || m->nheld == HELD_MAX)
		return GOON;
	inode = inode_of(m, n);
	if (!inode)
		return FAILED;
	trace(m, "hold %s", sh_path(n));
	sh_hold(n);
	m->held[m->nheld++] = (struct held){ n, inode };
	return GOON;
}

void model_release(struct model *m, int i)
{
	trace(m, "release %s", sh_path(m->held[i].node));
	vmfs_iput(m->held[i].inode, 1);
	sh_drop(&m->shadow, m->held[i].node);
	m->held[i] = m->held[--m->nheld];
}

void model_release_held(struct model *m)
{
	while (m->nheld)
		model_release(m, 0);
}

static int do_fsync(struct model *m, const struct mop *op)
{
	struct sh_node *n;
	struct vmfs_inode *inode = pick_file(m, op->r[0], &n);
	struct err err = { 0 };
	int rc;

	if (!inode)
		return n ? FAILED : GOON;
	trace(m, "fsync %s", sh_path(n));
	rc = vmfs_fsync(inode, op->r[1] % 2, &err);
	vmfs_iput(inode, 1);
	return expect(m, 0, rc, &err, "fsync");
}

int do_contents(struct model *m, const struct mop *op)
{
	switch (op->kind) {
	case OP_WRITE: return do_write(m, op, false);
	case OP_APPEND: return do_write(m, op, true);
	case OP_READ: return do_read(m, op);
	case OP_TRUNCATE: return do_truncate(m, op);
	case OP_PREALLOC: case OP_PUNCH: return do_fallocate(m, op);
	case OP_SETATTR: return do_setattr(m, op);
	case OP_LOOK: return do_look(m, op);
	case OP_SEEK: return do_seek(m, op);
	case OP_OPEN: return do_open(m, op);
	default: return do_fsync(m, op);
	}
}

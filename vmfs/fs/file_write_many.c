/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Writes many ranges of a file in one or two waves of commands.  The steps are those of file_write.c, each taken for
 * all blocks together: reserve the new blocks, zero what the data does not cover, write, and only then link them.
 * Blocks from the zeroed reserve are linked first, so that their commit travels with the data.
 */
#include <stdlib.h>

#include "common/io_flow.h"
#include "common/parallel.h"
#include "vmfs/fs/bulk.h"
#include "vmfs/fs/file_write.h"

#define IN_FLIGHT 32u
#define FEW_PIECES 8u
/* The usual limit of unsolicited iSCSI data.  For more, some targets ask one command at a time. */
#define MAX_WRITE_BYTES (256u << 10)
#define MAX_ZERO_BYTES (8u << 20) /* of one request */

enum block_state {
	BLOCK_READY,
	BLOCK_RESERVED,
	BLOCK_TBZ,
};

struct block {
	enum block_state state;
	uint64_t n, voff;
	uint64_t covered;	  /* bytes */
	struct vmfs_addr address; /* BLOCK_TBZ */
	struct fresh fresh;	  /* BLOCK_RESERVED */
};

struct request {
	const uint8_t *data; /* NULL: zeroes */
	uint64_t voff, len;
};

struct wave {
	struct vmfs_fs *fs;
	struct request *request;
	size_t n;
};

struct plan {
	struct vmfs_inode *inode;
	struct vmfs_fd fd;
	struct block *block; /* in the file's order */
	size_t nblocks;
	uint64_t reserved_end; /* the volume's block after the last one reserved */
	uint32_t scattered;    /* blocks for which is_scattered() holds */
	struct wave zeroes, writes;
};

/* ---- planning ---- */

/* Whether @piece is a guest's short write to the hole @b inside the file, and does not continue the block before. */
static bool is_scattered(struct plan *p, const struct vmfs_piece *piece, const struct block *b)
{
	const struct io_flow *flow = io_flow_get();
	const uint64_t start = b->n << p->fd.block_shift;
	uint64_t previous = 0;

	if (!flow || flow->shares == IO_FLOW_BULK || piece->len >= p->fd.block_size)
		return false;
	if (start + p->fd.block_size > p->fd.length)
		return false;
	if (piece->off > start)
		return true;
	if (!b->n || (b > p->block && b[-1].n + 1 == b->n))
		return false;
	return !bmap_get(p->inode, NULL, &p->fd, b->n - 1, &previous, NULL) && !previous;
}

static int reserve_block(struct plan *p, const struct vmfs_piece *piece, struct block *b, struct err *err)
{
	int rc = 0;

	b->fresh = (struct fresh){ .n = b->n, .block = p->reserved_end, .written = true };
	if (is_scattered(p, piece, b)) {
		p->scattered++;
		rc = zeroed_take(p->inode->fs, &p->fd, &b->fresh, err);
	}
	if (!rc)
		rc = region_reserve(p->inode, &p->fd, 1, &b->fresh, err);
	if (rc < 0)
		return rc;
	b->voff = b->fresh.block << p->inode->fs->g.bs_shift;
	if (!b->fresh.zeroed)
		p->reserved_end = b->fresh.block + 1;
	b->state = BLOCK_RESERVED;
	return 0;
}

static int add_block(struct plan *p, const struct vmfs_piece *piece, uint64_t n, struct err *err)
{
	struct block *b = &p->block[p->nblocks++];
	uint64_t raw, count;
	const int rc = bmap_run(p->inode, &p->fd, n, 1, &raw, &b->voff, &b->address, &count, err);

	if (rc)
		return rc;
	b->n = n;
	if (!raw)
		return reserve_block(p, piece, b, err);
	if (b->address.cow || (b->address.tbz && !bmap_tbz_whole(&b->address)))
		return err_set(err, ERR_UNSUPPORTED, "the block is shared or partly zeroed");
	b->state = b->address.tbz ? BLOCK_TBZ : BLOCK_READY;
	return 0;
}

static int add_piece(struct plan *p, const struct vmfs_piece *piece, struct err *err)
{
	for (uint64_t done = 0, len; done < piece->len; done += len) {
		const uint64_t n = (piece->off + done) >> p->fd.block_shift;
		const uint64_t skew = (piece->off + done) % p->fd.block_size;
		const bool known = p->nblocks && p->block[p->nblocks - 1].n == n;
		const int rc = known ? 0 : add_block(p, piece, n, err);
		const uint8_t *data = piece->buf ? (const uint8_t *)piece->buf + done : NULL;
		struct block *b = &p->block[p->nblocks - 1];

		if (rc)
			return rc;
		len = min_u64(piece->len - done, MAX_WRITE_BYTES - skew % MAX_WRITE_BYTES);
		b->covered += len;
		p->writes.request[p->writes.n++] = (struct request){ data, b->voff + skew, len };
	}
	return 0;
}

static bool needs_zeroes(const struct block *b)
{
	return b->state != BLOCK_READY && !b->fresh.zeroed;
}

static void add_gap(struct plan *p, const struct block *b, uint64_t from, uint64_t to)
{
	if (needs_zeroes(b) && from < to)
		p->writes.request[p->writes.n++] = (struct request){ NULL, from, to - from };
}

/* Zeroes the gaps beside the writes, which saves the first wave. */
static void add_gaps(struct plan *p)
{
	const struct request *write = p->writes.request;

	for (const struct block *b = p->block; b < p->block + p->nblocks; b++) {
		uint64_t from = b->voff;

		for (uint64_t left = b->covered; left; write++) {
			add_gap(p, b, from, write->voff);
			from = write->voff + write->len;
			left -= write->len;
		}
		add_gap(p, b, from, b->voff + p->fd.block_size);
	}
}

/* Zeroes whole blocks, which saves commands. */
static void add_zeroes(struct plan *p)
{
	struct request *last = NULL;

	for (const struct block *b = p->block; b < p->block + p->nblocks; b++) {
		if (!needs_zeroes(b) || b->covered == p->fd.block_size)
			continue;
		if (!last || last->voff + last->len != b->voff || last->len >= MAX_ZERO_BYTES) {
			last = &p->zeroes.request[p->zeroes.n++];
			last->voff = b->voff;
		}
		last->len += p->fd.block_size;
	}
}

static void merge_zeroes(struct wave *wave)
{
	struct request *last = wave->request;

	for (const struct request *r = last + 1; r < wave->request + wave->n; r++) {
		if (!last->data && !r->data && last->voff + last->len == r->voff && last->len < MAX_ZERO_BYTES)
			last->len += r->len;
		else
			*++last = *r;
	}
	wave->n = (size_t)(last - wave->request) + 1;
}

/* Locks the clusters of many new blocks together. */
static void prepare_clusters(struct plan *p, const struct vmfs_piece *pieces, size_t n)
{
	uint64_t holes = 0, previous = UINT64_MAX, raw;

	for (size_t i = 0; i < n; i++) {
		const uint64_t block = pieces[i].off >> p->fd.block_shift;

		if (block != previous && !bmap_get(p->inode, NULL, &p->fd, block, &raw, NULL) && !raw)
			holes++;
		previous = block;
	}
	if (holes > p->inode->fs->res[VMFS_RES_FB].h.r_per_c)
		bulk_prepare_alloc(p->inode->fs, UINT64_MAX, holes);
}

static int make_plan(struct plan *p, const struct vmfs_piece *pieces, size_t n, struct err *err)
{
	size_t most = 0;
	int rc = 0;

	for (size_t i = 0; i < n; i++)
		most += pieces[i].len / MAX_WRITE_BYTES + 4; /* a short write and a gap at each end */
	p->block = mem_calloc(most, sizeof(*p->block));
	p->zeroes = (struct wave){ .fs = p->inode->fs, .request = mem_calloc(most, sizeof(struct request)) };
	p->writes = (struct wave){ .fs = p->inode->fs, .request = mem_calloc(most, sizeof(struct request)) };
	if (!p->block || !p->zeroes.request || !p->writes.request)
		return err_set(err, ERR_NOMEM, "list of writes");
	prepare_clusters(p, pieces, n);
	for (size_t i = 0; i < n && !rc; i++)
		rc = add_piece(p, &pieces[i], err);
	if (rc)
		return rc;
	if (n <= FEW_PIECES)
		add_gaps(p);
	else
		add_zeroes(p);
	merge_zeroes(&p->writes);
	return 0;
}

static void free_plan(struct plan *p)
{
	for (size_t i = 0; i < p->nblocks; i++) {
		const struct fresh *f = &p->block[i].fresh;

		if (p->block[i].state == BLOCK_RESERVED)
			res_unreserve(f->r, f->cluster, f->first, 1);
	}
	mem_free(p->block);
	mem_free(p->zeroes.request);
	mem_free(p->writes.request);
}

/* ---- writing ---- */

static int send_request(void *ctx, size_t i, struct err *err)
{
	const struct wave *wave = ctx;
	const struct request *r = &wave->request[i];

	if (!r->data)
		return data_zero(wave->fs, r->voff, r->len, err);
	return data_write(wave->fs, r->data, (size_t)r->len, r->voff, err);
}

static int link_block(struct vmfs_inode *inode, struct block *b, struct err *err)
{
	const enum block_state state = b->state;

	b->state = BLOCK_READY; /* file_link() ends the reservation even if it fails */
	if (state == BLOCK_RESERVED)
		return file_link(inode, &b->fresh, err);
	if (state == BLOCK_TBZ)
		return file_clear_tbz(inode, b->n, &b->address, err);
	return 0;
}

static int link_blocks(struct plan *p, struct err *err)
{
	int rc = 0;

	for (size_t i = 0; i < p->nblocks && !rc; i++)
		rc = link_block(p->inode, &p->block[i], err);
	return rc;
}

static bool may_link_first(const struct plan *p)
{
	for (size_t i = 0; i < p->nblocks; i++)
		if (needs_zeroes(&p->block[i]))
			return false;
	return p->scattered != 0;
}

static int write_blocks(struct vmfs_inode *inode, const struct vmfs_piece *pieces, size_t n, struct err *err)
{
	struct plan p = { .inode = inode };
	int rc;

	pthread_rwlock_rdlock(&inode->io);
	inode_fd(inode, &p.fd);
	rc = make_plan(&p, pieces, n, err);
	if (p.scattered && zeroed_would_help(inode->fs))
		zeroed_raise_demand(inode->fs, p.scattered);
	if (!rc && may_link_first(&p)) {
		rc = link_blocks(&p, err);
		md_sync_soon(inode->fs->md);
	}
	if (!rc)
		rc = parallel_for(p.zeroes.n, IN_FLIGHT, send_request, &p.zeroes, err);
	if (!rc)
		rc = parallel_for(p.writes.n, IN_FLIGHT, send_request, &p.writes, err);
	if (!rc)
		rc = link_blocks(&p, err);
	free_plan(&p);
	pthread_rwlock_unlock(&inode->io);
	return rc;
}

/* The offset from which the pieces leave no gap. */
static uint64_t last_gap_end(const struct vmfs_piece *pieces, size_t n)
{
	size_t i = n - 1;

	while (i && pieces[i - 1].off + pieces[i - 1].len == pieces[i].off)
		i--;
	return pieces[i].off;
}

/* wmtx held. */
static int write_locked(struct vmfs_inode *inode, const struct vmfs_piece *pieces, size_t n, struct err *err)
{
	const uint64_t end = pieces[n - 1].off + pieces[n - 1].len;
	const uint64_t gap_end = last_gap_end(pieces, n);
	struct vmfs_fd fd;
	int rc = file_finish_cut(inode, err);

	if (!rc)
		rc = file_ensure_class(inode, end, err);
	if (rc)
		return rc;
	inode_fd(inode, &fd);
	if (fd.zla == VMFS_ZLA_RESIDENT || fd.zla == VMFS_ZLA_SB || fd.block_size % MAX_WRITE_BYTES)
		return err_set(err, ERR_UNSUPPORTED, "the file has no file blocks");
	if (gap_end > fd.length)
		rc = file_zero_beyond_end(inode, gap_end, err);
	if (!rc)
		rc = write_blocks(inode, pieces, n, err);
	if (!rc && (end > fd.length || !vmfs_write_touch(inode)))
		rc = file_note_write(inode, end, err);
	return rc;
}

static int write_sorted(struct vmfs_inode *inode, const struct vmfs_piece *pieces, size_t n, struct err *err)
{
	TURN_AUTO use = { 0 };
	int rc = inode_enter_write(&use, inode, err);

	if (rc)
		return rc;
	pthread_mutex_lock(&inode->wmtx);
	rc = write_locked(inode, pieces, n, err);
	pthread_mutex_unlock(&inode->wmtx);
	return rc;
}

static int write_singly(struct vmfs_inode *inode, const struct vmfs_piece *pieces, size_t n, struct err *err)
{
	static uint8_t zeroes[MAX_WRITE_BYTES];

	for (const struct vmfs_piece *p = pieces; p < pieces + n; p++) {
		for (size_t done = 0; done < p->len;) {
			const uint8_t *data = p->buf ? (const uint8_t *)p->buf + done : zeroes;
			const size_t most = p->buf ? p->len : sizeof(zeroes);
			const ssize_t len = vmfs_write(inode, data, min_u64(p->len - done, most), p->off + done, err);

			if (len < 0)
				return (int)len;
			done += (size_t)len;
		}
	}
	return 0;
}

static int by_offset(const void *left, const void *right)
{
	const struct vmfs_piece *a = left, *b = right;

	return (a->off > b->off) - (a->off < b->off);
}

int native_write_many(struct vmfs_inode *inode, struct vmfs_piece *pieces, size_t n, struct err *err)
{
	int rc;

	if (!n)
		return 0;
	qsort(pieces, n, sizeof(*pieces), by_offset);
	for (size_t i = 0; i < n; i++) {
		rc = file_check_write(inode, pieces[i].len, pieces[i].off, err);
		if (rc)
			return rc;
		if (!pieces[i].len || (i && pieces[i - 1].off + pieces[i - 1].len > pieces[i].off))
			return err_set(err, ERR_INVALID, "object %#x: a range is empty or overlaps another", inode->id);
	}
	md_lock_make_way(inode->fs->md, inode->fd_voff);
	rc = (int)COH_RUN(inode->fs, err, write_sorted(inode, pieces, n, err));
	/* vmfs_write() handles small files, explains unusual blocks, and knows where else to find space. */
	if (rc == -EOPNOTSUPP || rc == -ENOSPC)
		return write_singly(inode, pieces, n, err);
	if (rc)
		err_wrap(err, "writing object %#x", inode->id);
	return rc;
}

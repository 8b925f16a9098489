/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Verifying a file's block map. An erased address reads as a hole, so only the counters in the file
 * descriptor reveal it. A wrong address may lead to a free block, or to one that the file already has.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "vmfs/fs/esxi/replay.h"
#include "vmfs/fs/rescue/catalog_priv.h"
#include "vmfs/fs/verify.h"

#define LISTED_RANGES 4
#define SPARE_POINTER_BLOCKS 1024u /* more than the array of a file descriptor can hold */
#define AHEAD_BYTES (1u << 20)
#define SINGLE_BITMAPS 4u /* that are read before read-ahead begins */
#define SETTLE_TRIES 3
#define SETTLE_MS 300

/* Blocks that are consecutive both in the file and on the volume. */
struct run {
	uint64_t off, len, voff;
	uint64_t first;		  /* index of the first resource */
	enum vmfs_addr_type type; /* NONE: invalid addresses */
};

struct survey {
	struct vmfs_inode *inode;
	bool holes_only; /* only find out whether holes can be trusted */
	struct vmfs_fd fd;
	uint64_t data, tbz, pointers, invalid;
	struct run *runs;
	size_t nruns;
	struct vmfs_damage *damage;
	size_t ndamage;
	bool nomem;
};

static bool grow(struct survey *s, void *array, size_t n, size_t size)
{
	void *p;

	if (n && !is_pow2(n))
		return true;
	memcpy(&p, array, sizeof(p));
	p = mem_realloc(p, (2 * n + 1) * size);
	if (p)
		memcpy(array, &p, sizeof(p));
	s->nomem |= !p;
	return p;
}

static void add_damage(struct survey *s, uint64_t off, uint64_t len, const char *reason)
{
	if (len && off < s->fd.length && grow(s, &s->damage, s->ndamage, sizeof(*s->damage)))
		s->damage[s->ndamage++] = (struct vmfs_damage){ off, min_u64(len, s->fd.length - off), reason };
}

static void add_run(struct survey *s, const struct run *r)
{
	struct run *last = s->nruns ? &s->runs[s->nruns - 1] : NULL;

	if (s->holes_only)
		return;
	if (last && last->type == r->type && last->off + last->len == r->off &&
	    (r->type == VMFS_ADDR_NONE || (r->type != VMFS_ADDR_SB && last->voff + last->len == r->voff)))
		last->len += r->len;
	else if (grow(s, &s->runs, s->nruns, sizeof(*s->runs)))
		s->runs[s->nruns++] = *r;
}

static bool visit_block(struct survey *s, uint64_t raw, uint64_t off)
{
	const struct vmfs_fs *fs = s->inode->fs;
	struct run r = { .off = off, .len = s->fd.block_size };
	struct vmfs_addr a;

	if (bmap_resolve(s->inode, &s->fd, off >> s->fd.block_shift, raw, &a, &r.voff, NULL))
		return false;
	r.type = a.type;
	r.first = a.type == VMFS_ADDR_SB ? a.cluster * fs->res[VMFS_RES_SB].h.r_per_c + a.resource
					 : r.voff >> fs->g.bs_shift;
	s->data++;
	s->tbz += a.tbz;
	add_run(s, &r);
	return true;
}

/* Reads the pointer blocks of the first entries of @table with one request, if they are adjacent.  Returns how many. */
static size_t prefetch_tables(const struct survey *s, const uint8_t *table, size_t count)
{
	struct vmfs_fs *fs = s->inode->fs;
	const size_t bytes = (size_t)fs->g.pb_len * fs->g.addr_bytes;
	uint64_t first = 0;
	size_t n;

	for (n = 0; n < count && n * bytes < AHEAD_BYTES; n++) {
		const uint64_t raw = vmfs_addr_load(&fs->g, table + n * fs->g.addr_bytes);
		struct res_place pb;

		if (!raw || res_find_pb(fs, raw, &pb, NULL) || (n && pb.voff != first + n * bytes))
			break;
		if (!n)
			first = pb.voff;
	}
	if (n > 1)
		md_prefetch(fs->md, s->inode->fd_voff, first, n * bytes);
	return n;
}

/* -EUCLEAN: the table is not on the volume. */
static int visit_table(struct survey *s, uint64_t voff, uint32_t count, int level, uint64_t off, struct err *err)
{
	struct vmfs_fs *fs = s->inode->fs;
	const size_t bytes = (size_t)count * fs->g.addr_bytes;
	MEM_AUTO uint8_t *table = mem_alloc(bytes);
	uint64_t span = s->fd.block_size, dev_off, run;
	struct bio_dev *dev;
	int rc;

	if (!table)
		return err_set(err, ERR_NOMEM, "cannot read a pointer block");
	if (vmfs_volume_map(fs->vol, voff + bytes - MD_SECTOR, MD_SECTOR, &dev, &dev_off, &run, err))
		return -EUCLEAN;
	for (int i = 0; i < level; i++)
		span *= fs->g.pb_len;
	rc = md_read(fs->md, NULL, s->inode->fd_voff, voff, table, bytes, err);
	for (size_t i = 0, fetched = 0; !rc && i < count; i++, off += span) {
		const uint64_t raw = vmfs_addr_load(&fs->g, table + i * fs->g.addr_bytes);
		struct res_place pb;

		if (!raw || (!level && visit_block(s, raw, off)))
			continue;
		if (level && i >= fetched)
			fetched = i + prefetch_tables(s, table + i * fs->g.addr_bytes, count - i);
		rc = -EUCLEAN;
		if (level && !res_find_pb(fs, raw, &pb, NULL) &&
		    s->pointers++ < (uint64_t)s->fd.num_pointer_blocks + SPARE_POINTER_BLOCKS)
			rc = visit_table(s, pb.voff, fs->g.pb_len, level - 1, off, err);
		if (rc == -EUCLEAN) {
			s->invalid++;
			add_run(s, &(struct run){ .off = off, .len = span });
			rc = 0;
		}
	}
	return rc;
}

static bool lacks_blocks(const struct survey *s)
{
	return s->fd.num_blocks > s->data && s->fd.num_blocks != s->data + s->invalid;
}

static void compare_counters(struct survey *s)
{
	static const char hole[] = "blocks are missing from the block map";
	uint64_t end = 0;

	for (size_t i = 0; i < s->nruns; i++) {
		const struct run *r = &s->runs[i];

		if (lacks_blocks(s))
			add_damage(s, end, r->off - end, hole);
		if (r->type == VMFS_ADDR_NONE)
			add_damage(s, r->off, r->len, "invalid block address");
		end = r->off + r->len;
	}
	if (lacks_blocks(s))
		add_damage(s, end, UINT64_MAX, hole);
	else if (s->fd.num_blocks < s->data || (!s->invalid && s->fd.num_tbz != s->tbz))
		add_damage(s, 0, UINT64_MAX, "the block map disagrees with its counters");
}

/* Formatting with Lunette erases old signatures. On a volume of ESXi, one without a date may be older. */
static bool is_proven(const struct vmfs_fs *fs, const struct vmfs_foreign *f)
{
	return f->newer_volume || (f->sb.magic_len && (f->sb.dated || !atomic_load(&fs->esxi_used)));
}

bool native_is_overlaid(const struct vmfs_fs *fs)
{
	for (int i = 0; i < vmfs_volume_ndevs(fs->vol); i++)
		if (is_proven(fs, &vmfs_volume_member(fs->vol, i)->foreign))
			return true;
	return false;
}

static bool is_overwritten(const struct vmfs_fs *fs, const struct bio_dev *dev, uint64_t off, uint64_t len)
{
	for (int i = 0; i < vmfs_volume_ndevs(fs->vol); i++) {
		const struct vmfs_member *m = vmfs_volume_member(fs->vol, i);

		if (m->dev == dev && is_proven(fs, &m->foreign) && vmfs_foreign_overlaps(&m->foreign, off, len))
			return true;
	}
	return false;
}

int verify_not_overlaid(const struct vmfs_fs *fs, uint64_t voff, uint64_t len, struct err *err)
{
	struct bio_dev *dev;
	uint64_t off, run;

	if (fs->host || !vmfs_is_overlaid(fs))
		return 0;
	for (; len && !vmfs_volume_map(fs->vol, voff, len, &dev, &off, &run, NULL); voff += run, len -= run)
		if (is_overwritten(fs, dev, off, run))
			return err_set(err, ERR_CORRUPT,
				       "the data may be overwritten by another file system; read it with --salvage");
	return 0;
}

static void check_devices(struct survey *s, const struct run *r)
{
	const struct vmfs_fs *fs = s->inode->fs;

	for (uint64_t at = 0, len; at < r->len; at += len) {
		struct bio_dev *dev;
		uint64_t off;

		if (vmfs_volume_map(fs->vol, r->voff + at, r->len - at, &dev, &off, &len, NULL)) {
			len = min_u64(r->len - at, s->fd.block_size - at % s->fd.block_size);
			add_damage(s, r->off + at, len, "stored on a missing part of the volume");
		} else if (is_overwritten(fs, dev, off, len)) {
			add_damage(s, r->off + at, len, "may be overwritten by another file system");
		}
	}
}

/* The allocation bitmap that was read last. */
struct bitmap_window {
	const struct res *res;
	uint64_t number;
	bool valid;
	struct vmfs_cluster cluster;
	uint8_t raw[VMFS_MAX_M];
	unsigned loads;
	uint8_t *ahead; /* read past the journal, so it may lack recent allocations */
	uint64_t ahead_voff, ahead_end;
	bool from_ahead;
};

/* Returns whether w->ahead has the cluster header at @voff. */
static bool read_ahead(struct vmfs_fs *fs, struct bitmap_window *w, uint64_t voff)
{
	if (!w->ahead)
		w->ahead = mem_aligned(4096, AHEAD_BYTES);
	if (w->ahead && (voff < w->ahead_voff || voff >= w->ahead_end)) {
		struct err ignored;

		w->ahead_voff = voff;
		w->ahead_end = round_down(voff, AHEAD_BYTES) + AHEAD_BYTES;
		if (fs_read(fs, w->ahead, (size_t)(w->ahead_end - voff), voff, &ignored))
			w->ahead_end = 0;
	}
	return voff + fs->g.cluster_hdr_bytes <= w->ahead_end;
}

static bool load_bitmap(struct vmfs_fs *fs, struct bitmap_window *w, bool ahead)
{
	const uint32_t bytes = fs->g.cluster_meta_bytes;
	uint64_t voff;

	w->from_ahead = false;
	if (res_cluster_voff(fs, w->res, w->number, &voff, NULL))
		return false;
	w->from_ahead = ahead && read_ahead(fs, w, voff);
	voff += fs->g.cluster_meta_off;
	if (w->from_ahead)
		memcpy(w->raw, w->ahead + (voff - w->ahead_voff), bytes);
	else if (md_read(fs->md, NULL, MD_UNGUARDED, voff, w->raw, bytes, NULL))
		return false;
	return !vmfs_cluster_decode(&fs->g, w->res->kind, w->raw, bytes, w->number,
				    vmfs_res_cluster_total(&w->res->h, w->number), &w->cluster, NULL);
}

/* A damaged bitmap says nothing about the file. */
static bool shows_free(const struct bitmap_window *w, uint32_t bit)
{
	return w->valid && bit < w->cluster.total && vmfs_cluster_is_free(&w->cluster, bit);
}

static bool is_free(struct vmfs_fs *fs, struct bitmap_window *w, const struct res *res, uint64_t index)
{
	const uint64_t number = index / res->h.r_per_c;
	const uint32_t bit = (uint32_t)(index % res->h.r_per_c);

	if (w->res != res || w->number != number) {
		w->res = res;
		w->number = number;
		w->loads++;
		w->valid = load_bitmap(fs, w, w->loads > SINGLE_BITMAPS && res->kind == VMFS_RES_FB);
	}
	if (w->from_ahead && (!w->valid || shows_free(w, bit)))
		w->valid = load_bitmap(fs, w, false);
	return shows_free(w, bit);
}

static void check_allocated(struct survey *s, struct bitmap_window *w, const struct run *r)
{
	struct vmfs_fs *fs = s->inode->fs;
	const struct res *res = &fs->res[r->type]; /* kinds are numbered as address types */
	const unsigned shift = r->type == VMFS_ADDR_LFB ? fs->g.lfb_shift - fs->g.bs_shift : 0;

	/* The bitmaps of an ESXi host can lag behind its files until its journal is replayed. */
	if (fs->replay || !res->present || !res->h.r_per_c)
		return;
	for (uint64_t i = 0; i < r->len >> s->fd.block_shift; i++)
		if (is_free(fs, w, res, (r->first + i) >> shift))
			add_damage(s, r->off + (i << s->fd.block_shift), s->fd.block_size,
				   "the block is marked as free");
}

static int by_volume_offset(const void *a, const void *b)
{
	const struct run *x = a, *y = b;

	return (x->voff > y->voff) - (x->voff < y->voff);
}

static void check_blocks(struct survey *s)
{
	static const char twice[] = "the block is mapped twice";
	MEM_AUTO struct bitmap_window *w = mem_zalloc(sizeof(*w));
	const struct run *furthest = NULL;

	s->nomem |= !w;
	if (!w || !s->nruns)
		return;
	qsort(s->runs, s->nruns, sizeof(*s->runs), by_volume_offset);
	for (const struct run *r = s->runs; r < s->runs + s->nruns; r++) {
		const uint64_t end = furthest ? furthest->voff + furthest->len : 0;

		if (r->type == VMFS_ADDR_NONE)
			continue;
		if (furthest && r->voff < end && !s->fd.num_cow) {
			const uint64_t shared = min_u64(r->len, end - r->voff);

			add_damage(s, r->off, shared, twice);
			add_damage(s, furthest->off + r->voff - furthest->voff, shared, twice);
		}
		if (r->voff + r->len > end)
			furthest = r;
		check_devices(s, r);
		check_allocated(s, w, r);
	}
	mem_free(w->ahead);
}

static int by_file_offset(const void *a, const void *b)
{
	const struct vmfs_damage *x = a, *y = b;

	return (x->off > y->off) - (x->off < y->off);
}

/* Sort the ranges, join neighbours with the same reason, and remove overlaps. */
static void merge_damage(struct survey *s)
{
	size_t n = 1;

	qsort(s->damage, s->ndamage, sizeof(*s->damage), by_file_offset);
	for (size_t i = 1; i < s->ndamage; i++) {
		struct vmfs_damage *last = &s->damage[n - 1];
		const struct vmfs_damage d = s->damage[i];
		const uint64_t covered = last->off + last->len, from = max_u64(d.off, covered), end = d.off + d.len;

		if (end <= covered)
			continue;
		if (from == covered && d.reason == last->reason)
			last->len = end - last->off;
		else
			s->damage[n++] = (struct vmfs_damage){ from, end - from, d.reason };
	}
	s->ndamage = n;
}

static int describe(const struct survey *s, struct err *err)
{
	char text[ERR_MSG_MAX / 2];
	size_t at = 0;

	for (size_t i = 0; i < min_u64(s->ndamage, LISTED_RANGES) && at < sizeof(text); i++) {
		const struct vmfs_damage *d = &s->damage[i];
		const bool last = i + 1 == min_u64(s->ndamage, LISTED_RANGES) || d[1].reason != d->reason;

		at += (size_t)snprintf(text + at, sizeof(text) - at, "%s%" PRIu64 "-%" PRIu64 "%s%s%s", i ? ", " : "",
				       d->off, d->off + d->len - 1, last ? " (" : "", last ? d->reason : "",
				       last ? ")" : "");
	}
	if (s->ndamage > LISTED_RANGES && at < sizeof(text))
		snprintf(text + at, sizeof(text) - at, " and %zu more range(s)", s->ndamage - LISTED_RANGES);
	return err_set(err, ERR_CORRUPT, "the file is damaged at bytes %s; %s", text, verify_remedy(s->inode->fs));
}

const char *verify_remedy(const struct vmfs_fs *fs)
{
	return fs->needs_recovery ? "mount the datastore read-write to replay its journal, or use vmfs recover"
				  : "check the datastore with vmfs-fsck";
}

static int check_map(struct survey *s, struct err *err)
{
	struct vmfs_inode *inode = s->inode;
	const struct vmfs_geom *g = &inode->fs->g;
	int rc;

	if (s->fd.zla == VMFS_ZLA_RESIDENT || esxi_replay_ignored(inode->fs))
		return 0;
	rc = visit_table(s, inode->fd_voff + g->fd_array_off, g->fd_array_len, bmap_levels(s->fd.zla), 0, err);
	if (rc)
		return rc;
	if (!s->holes_only || lacks_blocks(s))
		compare_counters(s);
	check_blocks(s);
	return 0;
}

static int survey_map(struct survey *s, struct err *err)
{
	const struct vmfs_catalog_file *listed = s->inode->fs->catalog ? catalog_file(s->inode) : NULL;
	int rc;

	s->data = s->tbz = s->pointers = s->invalid = s->nruns = s->ndamage = 0;
	inode_fd(s->inode, &s->fd);
	for (size_t i = 0; listed && i < listed->ndamage; i++)
		add_damage(s, listed->damage[i].off, listed->damage[i].len, listed->damage[i].reason);
	rc = listed ? 0 : check_map(s, err);
	if (rc)
		return rc;
	if (s->nomem)
		return err_set(err, ERR_NOMEM, "cannot verify the block map");
	if (!s->ndamage)
		return 0;
	merge_damage(s);
	return describe(s, err);
}

static int survey_run(struct survey *s, struct err *err)
{
	struct vmfs_inode *inode = s->inode;
	TURN_AUTO use = { 0 };
	int rc = inode_enter(&use, inode, err);

	s->ndamage = 0;
	if (!rc)
		rc = esxi_replay_check_file(inode, err);
	if (rc)
		return rc;
	pthread_rwlock_rdlock(&inode->io);
	rc = survey_map(s, err);
	pthread_rwlock_unlock(&inode->io);
	/* A concurrent allocation looks like damage. Writers are stopped only to rule that out. */
	if (rc == -EUCLEAN && inode->fs->host) {
		pthread_mutex_lock(&inode->wmtx);
		rc = survey_map(s, err);
		pthread_mutex_unlock(&inode->wmtx);
	}
	return turn_check(inode->fs, rc, err);
}

int verify_settled(struct vmfs_inode *inode, int (*check)(void *ctx, struct err *err), void *ctx, struct err *err)
{
	struct vmfs_fd first, now;
	int rc = check(ctx, err);

	inode_fd(inode, &first);
	for (int i = 0; rc == -EUCLEAN && atomic_load(&inode->fs->shared) && i < SETTLE_TRIES; i++) {
		rc = waits_for(inode->fs, SETTLE_MS, err);
		if (!rc)
			rc = check(ctx, err);
		inode_fd(inode, &now);
		if (rc == -EUCLEAN && (now.num_blocks != first.num_blocks || now.num_tbz != first.num_tbz ||
				       now.length != first.length || now.ctime != first.ctime))
			rc = 0;
	}
	return rc;
}

static int survey_once(void *ctx, struct err *err)
{
	struct survey *s = ctx;

	return (int)COH_RUN(s->inode->fs, err, survey_run(s, err));
}

static int survey(struct survey *s, struct err *err)
{
	const int rc = verify_settled(s->inode, survey_once, s, err);
	const bool lost = rc == -EUCLEAN && lacks_blocks(s);

	mem_free(s->runs);
	if (rc != -EUCLEAN)
		s->ndamage = 0;
	if ((!rc || s->ndamage) && atomic_load(&s->inode->holes) != HOLES_UNCHECKED)
		atomic_store(&s->inode->holes, lost ? HOLES_LOST : HOLES_VERIFIED);
	return rc;
}

int native_verify(struct vmfs_inode *inode, struct vmfs_damage **damage, size_t *count, struct err *err)
{
	struct survey s = { .inode = inode };
	int rc = inode->type == VMFS_FD_FILE ? survey(&s, err) : 0;

	if (damage) {
		*damage = s.damage;
		*count = s.ndamage;
	} else {
		mem_free(s.damage);
	}
	return rc;
}

void native_verify_holes(struct vmfs_inode *inode)
{
	enum inode_holes unchecked = HOLES_UNCHECKED;

	if (inode->type == VMFS_FD_FILE && !inode->fs->catalog)
		atomic_compare_exchange_strong(&inode->holes, &unchecked, HOLES_DOUBTED);
}

int verify_doubted_holes(struct vmfs_inode *inode, struct err *err)
{
	struct survey s = { .inode = inode, .holes_only = true };
	int rc = atomic_load(&inode->holes) == HOLES_DOUBTED ? survey(&s, err) : 0;

	mem_free(s.damage);
	return s.ndamage ? 0 : rc;
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Resources: file blocks, sub-blocks, pointer blocks, file descriptors, journal blocks.  Where they
 * are, how many are free (growth: sysgrow.c).
 *
 * On VMFS-6 file blocks are what large file blocks were split into; cluster n of the file blocks
 * is large file block n and means something only if that one is split (vmfs.md 5.6).
 */
#include "common/parallel.h"
#include "vmfs/fs/fs_priv.h"
#include "vmfs/fs/grow/follow.h"
#include "vmfs/journal/md_bulk.h"

/* ---- positions ---- */

int res_cluster_voff(const struct vmfs_fs *fs, const struct res *r, uint64_t cluster,
		     uint64_t *voff, struct err *err)
{
	const struct vmfs_res_hdr *h = &r->h;
	int rc;

	if (cluster >= h->num_clusters)
		return err_set(err, ERR_CORRUPT, "%s cluster %llu, the volume has %llu",
			       vmfs_res_kind_to_str(r->kind), (unsigned long long)cluster,
			       (unsigned long long)h->num_clusters);
	rc = sysfile_voff(fs, r->file, vmfs_res_cluster_off(&fs->g, h, cluster), fs->g.cluster_hdr_bytes, voff, err);
	return rc ? rc : fs_reach(r->fs, *voff, err);
}

int res_voff(const struct vmfs_fs *fs, const struct res *r, uint64_t cluster, uint32_t resource,
	     uint64_t *voff, struct err *err)
{
	const struct vmfs_res_hdr *h = &r->h;
	int rc;

	if (cluster >= h->num_clusters || resource >= vmfs_res_cluster_total(h, cluster))
		return err_set(err, ERR_CORRUPT, "%s cluster %llu resource %u does not exist",
			       vmfs_res_kind_to_str(r->kind), (unsigned long long)cluster, resource);
	rc = sysfile_voff(fs, r->file, vmfs_res_resource_off(&fs->g, h, cluster, resource),
			  h->resource_bytes, voff, err);
	return rc ? rc : fs_reach(r->fs, *voff, err);
}

int res_piece(const struct vmfs_fs *fs, const struct res *r, uint64_t cluster, uint32_t resource,
	      uint64_t skew, uint64_t *voff, uint64_t *len, struct err *err)
{
	const struct vmfs_res_hdr *h = &r->h;
	uint64_t off = vmfs_res_resource_off(&fs->g, h, cluster, resource) + skew;

	if (cluster >= h->num_clusters || resource >= vmfs_res_cluster_total(h, cluster) ||
	    skew >= h->resource_bytes)
		return err_set(err, ERR_CORRUPT, "byte %llu of %s cluster %llu resource %u does not exist",
			       (unsigned long long)skew, vmfs_res_kind_to_str(r->kind),
			       (unsigned long long)cluster, resource);
	*len = min_u64(h->resource_bytes - skew, fs->g.bs - (off & (fs->g.bs - 1)));
	return sysfile_voff(fs, r->file, off, *len, voff, err);
}

int res_find(struct vmfs_fs *fs, const struct vmfs_addr *a, struct res_place *p, struct err *err)
{
	static const enum vmfs_res_kind kinds[] = {
		[VMFS_ADDR_FB] = VMFS_RES_FB, [VMFS_ADDR_SB] = VMFS_RES_SB,
		[VMFS_ADDR_PB] = VMFS_RES_PB, [VMFS_ADDR_PB2] = VMFS_RES_PB2,
		[VMFS_ADDR_JB] = VMFS_RES_JB,
	};

	p->r = (unsigned)a->type < ARRAY_LEN(kinds) && kinds[a->type] ? &fs->res[kinds[a->type]]
								      : NULL;
	if (!p->r || !p->r->present)
		return err_set(err, ERR_CORRUPT, "the volume has no resources of type %s",
			       vmfs_addr_type_to_str(a->type));
	p->cluster = a->cluster;
	p->resource = a->resource;
	if (a->type != VMFS_ADDR_FB)
		return res_voff(fs, p->r, p->cluster, p->resource, &p->voff, err);
	p->cluster = a->block / p->r->h.r_per_c;
	p->resource = (uint32_t)(a->block % p->r->h.r_per_c);
	return vmfs_file_block_voff(&fs->g, a, 0, &p->voff, err);
}

int res_find_pb(struct vmfs_fs *fs, uint64_t raw, struct res_place *p, struct err *err)
{
	struct vmfs_addr a;
	int rc = vmfs_addr_decode(&fs->g, raw, &a, err);

	if (!rc)
		rc = res_find(fs, &a, p, err);
	if (!rc && (a.tbz || (a.type != VMFS_ADDR_FB &&
			      p->r->h.resource_bytes < fs->g.pb_bytes)))
		rc = err_set(err, ERR_CORRUPT, "a %s, or what is marked to be zeroed, is no pointer block",
			     vmfs_addr_type_to_str(a.type));
	if (rc)
		err_wrap(err, "pointer block address %#llx", (unsigned long long)raw);
	return rc;
}

void res_address(const struct res *r, uint64_t cluster, uint32_t resource, struct vmfs_addr *a)
{
	static const enum vmfs_addr_type types[VMFS_RES_KINDS] = {
		[VMFS_RES_FB] = VMFS_ADDR_FB, [VMFS_RES_SB] = VMFS_ADDR_SB,
		[VMFS_RES_PB] = VMFS_ADDR_PB, [VMFS_RES_FD] = VMFS_ADDR_FD,
		[VMFS_RES_PB2] = VMFS_ADDR_PB2, [VMFS_RES_JB] = VMFS_ADDR_JB,
		[VMFS_RES_LFB] = VMFS_ADDR_LFB,
	};

	*a = (struct vmfs_addr){ .type = types[r->kind], .cluster = cluster, .resource = resource };
	if (r->kind == VMFS_RES_FB || r->kind == VMFS_RES_LFB)
		a->block = cluster * r->h.r_per_c + resource;
}

/* ---- open ---- */

int res_open(struct vmfs_fs *fs, enum vmfs_res_kind kind, struct sysfile *file, uint64_t hdr_off,
	     struct err *err)
{
	struct res *r = &fs->res[kind];
	uint8_t buf[512];
	uint64_t voff;
	int rc;

	r->fs = fs;
	r->kind = kind;
	r->file = file;
	r->hdr_off = hdr_off;
	pthread_mutex_init(&r->mtx, NULL);
	pthread_cond_init(&r->unmapped, NULL);
	r->present = true;
	rc = sysfile_voff(fs, file, hdr_off, sizeof(buf), &voff, err);
	if (rc)
		return rc;
	rc = md_read(fs->md, NULL, MD_UNGUARDED, voff, buf, sizeof(buf), err);
	if (!rc)
		rc = vmfs_res_hdr_decode(&fs->g, kind, buf, sizeof(buf), &r->h, err);
	if (rc)
		err_wrap(err, "resource file of %ss, header at volume offset %#llx",
			 vmfs_res_kind_to_str(kind), (unsigned long long)voff);
	return rc;
}

void res_close(struct res *r)
{
	if (!r->present)
		return;
	res_drop_masks(r);
	mem_free(r->free);
	mem_free(r->split);
	pthread_cond_destroy(&r->unmapped);
	pthread_mutex_destroy(&r->mtx);
	memset(r, 0, sizeof(*r));
}

void res_start_apart(struct vmfs_fs *fs, struct res *r)
{
	const uint64_t h = lkm_slot_index(fs->host) * 0x9E3779B97F4A7C15u;

	pthread_mutex_lock(&r->mtx);
	if (r->h.num_clusters)
		r->cursor = (h >> 32) % r->h.num_clusters;
	pthread_mutex_unlock(&r->mtx);
}

/* ---- how many are free; mtx held ---- */

/* Every cluster that counts, in order; @fn 0 to go on.  Headers that lie in a row in a file block are
 * read together. */
typedef int visit_fn(void *ctx, uint64_t c, const struct vmfs_cluster *cl, struct err *err);

static bool counts(const struct res *r, uint64_t c)
{
	return !r->split || (r->split[c / 8] >> (c % 8) & 1);
}

static int visit_run(struct vmfs_fs *fs, struct res *r, uint64_t c, uint64_t n, uint64_t voff,
		     const uint8_t *buf, visit_fn *fn, void *ctx, struct err *err)
{
	const struct vmfs_geom *g = &fs->g;

	for (uint64_t i = 0; i < n; i++) {
		const uint64_t at = i * g->cluster_hdr_bytes;
		struct vmfs_cluster cl;
		int rc;

		if (!counts(r, c + i))
			continue;
		rc = vmfs_cluster_decode(g, r->kind, buf + at + g->cluster_meta_off,
					 g->cluster_meta_bytes, c + i,
					 vmfs_res_cluster_total(&r->h, c + i), &cl, err);
		if (!rc)
			rc = fn(ctx, c + i, &cl, err);
		if (rc) {
			err_wrap(err, "%s cluster %llu at volume offset %#llx",
				 vmfs_res_kind_to_str(r->kind), (unsigned long long)(c + i),
				 (unsigned long long)(voff + at));
			return rc;
		}
	}
	return 0;
}

static int count_nothing(void *ctx, uint64_t c, const struct vmfs_cluster *cl, struct err *err)
{
	(void)ctx;
	(void)c;
	(void)cl;
	(void)err;
	return 0;
}

static bool is_torn(struct vmfs_fs *fs, struct res *r, uint64_t c, uint64_t n, uint64_t voff, const uint8_t *buf)
{
	struct err ignored;

	return atomic_load(&fs->crowd) && visit_run(fs, r, c, n, voff, buf, count_nothing, NULL, &ignored) == -EUCLEAN;
}

#define TORN_TRIES 100u

/* The headers of clusters [c, c + n).  Other hosts write them, in several sectors: what contradicts itself is
 * read again. */
static int read_run(struct vmfs_fs *fs, struct res *r, uint64_t c, uint64_t n, uint64_t voff,
		    uint8_t *buf, struct err *err)
{
	const size_t len = (size_t)n * fs->g.cluster_hdr_bytes;

	for (unsigned i = 0;; i++) {
		int rc = fs_read(fs, buf, len, voff, err);

		if (rc || i == TORN_TRIES || !is_torn(fs, r, c, n, voff, buf))
			return rc;
		rc = waits_until_out(fs, 2, err);
		if (rc)
			return rc;
	}
}

#define WAVE_RUNS 64u
#define WAVE_BYTES (8u << 20)

/* Runs of headers that are read together. */
struct wave {
	struct vmfs_fs *fs;
	struct header_run {
		uint64_t cluster, n, voff;
		size_t at;              /* in buf */
		bool read;
	} run[WAVE_RUNS];
	size_t nruns, bytes;
	uint8_t *buf;
};

/* Fills @w from cluster *@next on, and advances that. */
static int plan_wave(struct wave *w, struct res *r, uint64_t *next, struct err *err)
{
	const struct vmfs_res_hdr *h = &r->h;
	const struct vmfs_geom *g = &w->fs->g;
	const uint32_t hb = g->cluster_hdr_bytes;

	while (*next < h->num_clusters && w->nruns < WAVE_RUNS && w->bytes < WAVE_BYTES) {
		const uint64_t c = *next, off = vmfs_res_cluster_off(g, h, c);
		uint64_t max = (g->bs - (off & (g->bs - 1))) / hb, n, voff;
		int rc;

		for (n = 0; n < max && c + n < h->num_clusters; n++)
			if (vmfs_res_cluster_off(g, h, c + n) != off + n * hb)
				break;
		if (!n)
			return err_set(err, ERR_CORRUPT, "%s cluster %llu crosses a file block",
				       vmfs_res_kind_to_str(r->kind), (unsigned long long)c);
		*next += n;
		if (!fs_reaches_cluster(r, c))
			continue;
		rc = sysfile_voff(w->fs, r->file, off, n * hb, &voff, err);
		if (rc)
			return rc;
		w->run[w->nruns++] = (struct header_run){ .cluster = c, .n = n, .voff = voff, .at = w->bytes };
		w->bytes += round_up(n * hb, 4096);
	}
	return 0;
}

/* One attempt.  Only the caller's thread waits for the device, because only it can be interrupted. */
static int try_run(void *ctx, size_t i, struct err *err)
{
	struct wave *w = ctx;
	struct header_run *run = &w->run[i];

	run->read = !vmfs_volume_read(w->fs->vol, w->buf + run->at, run->n * w->fs->g.cluster_hdr_bytes, run->voff, err);
	return 0;
}

static int visit_wave(struct wave *w, struct res *r, visit_fn *fn, void *ctx, struct err *err)
{
	struct vmfs_fs *fs = w->fs;
	MEM_AUTO uint8_t *buf = mem_buffer(4096, w->bytes);
	int rc = 0;

	if (!buf)
		return err_set(err, ERR_NOMEM, "cluster headers");
	w->buf = buf;
	if (w->nruns > 1 && md_bulk_width(fs->md) > 1)
		parallel_for(w->nruns, md_bulk_width(fs->md), try_run, w, NULL);
	for (const struct header_run *run = w->run; !rc && run < w->run + w->nruns; run++) {
		if (!run->read || is_torn(fs, r, run->cluster, run->n, run->voff, buf + run->at))
			rc = read_run(fs, r, run->cluster, run->n, run->voff, buf + run->at, err);
		if (!rc)
			rc = visit_run(fs, r, run->cluster, run->n, run->voff, buf + run->at, fn, ctx, err);
	}
	return rc;
}

static int visit_clusters(struct vmfs_fs *fs, struct res *r, visit_fn *fn, void *ctx,
			  struct err *err)
{
	int rc = 0;

	for (uint64_t next = 0; !rc && next < r->h.num_clusters;) {
		struct wave w = { .fs = fs };

		rc = plan_wave(&w, r, &next, err);
		if (!rc && w.nruns)
			rc = visit_wave(&w, r, fn, ctx, err);
	}
	return rc;
}

struct lfb_count {
	uint8_t *split;
	uint32_t r_per_c;
	uint64_t nsplit, nfree, nused;
};

static int count_lfbs(void *ctx, uint64_t c, const struct vmfs_cluster *cl, struct err *err)
{
	struct lfb_count *n = ctx;

	(void)err;
	for (uint32_t i = 0; i < cl->total; i++) {
		uint64_t lfb = c * n->r_per_c + i;

		if (vmfs_cluster_is_split(cl, i)) {
			n->split[lfb / 8] = (uint8_t)(n->split[lfb / 8] | 1u << (lfb % 8));
			n->nsplit++;
		} else if (vmfs_cluster_is_free(cl, i)) {
			n->nfree++;
		} else {
			n->nused++;
		}
	}
	return 0;
}

/* Which clusters of file blocks count. */
static int load_split(struct vmfs_fs *fs, struct res *fb, struct err *err)
{
	const struct vmfs_res_hdr *h = &fb->h, *lh;
	struct res *lfb = &fs->res[VMFS_RES_LFB];
	struct lfb_count n = { 0 };
	int rc;

	if (!lfb->present)
		return 0;
	lh = &lfb->h;
	if (lh->num_resources != h->num_clusters)
		return err_set(err, ERR_CORRUPT, "%llu large file blocks, but %llu clusters of file"
			       " blocks", (unsigned long long)lh->num_resources,
			       (unsigned long long)h->num_clusters);
	n.r_per_c = lh->r_per_c;
	n.split = mem_calloc(h->num_clusters / 8 + 1, 1);
	if (!n.split)
		return err_set(err, ERR_NOMEM, "states of large file blocks");
	rc = visit_clusters(fs, lfb, count_lfbs, &n, err);
	if (rc) {
		mem_free(n.split);
		return rc;
	}
	mem_free(fb->split);
	fb->split = n.split;
	fs->lfb_split = n.nsplit;
	fs->lfb_free = n.nfree;
	fs->lfb_used = n.nused;
	return 0;
}

static int count_free(void *ctx, uint64_t c, const struct vmfs_cluster *cl, struct err *err)
{
	struct res *r = ctx;
	struct vmfs_cluster usable = *cl;

	(void)err;
	fs_hide_unreachable(r, &usable);
	r->free[c] = (uint16_t)usable.free;
	r->free_total += usable.free;
	return 0;
}

int res_summary(struct vmfs_fs *fs, struct res *r, struct err *err)
{
	const struct vmfs_res_hdr *h = &r->h;
	int rc = 0;

	if (r->summary_loaded)
		return 0;
	if (r->kind == VMFS_RES_FB)
		rc = load_split(fs, r, err);
	if (rc)
		return rc;
	r->free_total = 0;
	r->free = mem_calloc(h->num_clusters + 1, sizeof(*r->free));
	if (!r->free)
		return err_set(err, ERR_NOMEM, "free counts of %llu clusters",
			       (unsigned long long)h->num_clusters);
	rc = visit_clusters(fs, r, count_free, r, err);
	if (rc) {
		mem_free(r->free);
		r->free = NULL;
		return rc;
	}
	r->summary_loaded = true;
	r->counted_ns = clock_boot_ns();
	atomic_store(&r->stale, atomic_load(&fs->crowd) || r->uncounted);
	r->uncounted = false;
	return 0;
}

void res_forget_summary(struct res *r)
{
	pthread_mutex_lock(&r->mtx);
	mem_free(r->free);
	r->free = NULL;
	r->summary_loaded = false;
	pthread_mutex_unlock(&r->mtx);
}

int res_load_summary(struct vmfs_fs *fs, struct res *r, struct err *err)
{
	int rc;

	pthread_mutex_lock(&r->mtx);
	rc = res_summary(fs, r, err);
	pthread_mutex_unlock(&r->mtx);
	return rc;
}

static int check_split_count(struct vmfs_fs *fs, struct res *fb, struct err *err)
{
	struct vmfs_res_hdr_disk h;
	uint64_t voff;
	int rc = res_load_summary(fs, fb, err);

	if (!rc)
		rc = sysfile_voff(fs, fb->file, fb->hdr_off, sizeof(h), &voff, err);
	if (!rc)
		rc = md_read(fs->md, NULL, MD_UNGUARDED, voff, &h, sizeof(h), err);
	if (!rc && fs->lfb_split != le32_get(h.converted_clusters))
		rc = err_set(err, ERR_CORRUPT, "%llu large file blocks are split, the header counts"
			     " %u", (unsigned long long)fs->lfb_split, le32_get(h.converted_clusters));
	return rc;
}

#define RECOUNTS 5u                     /* another host may split a block while they are counted */

static int check_states(struct vmfs_fs *fs, struct err *err)
{
	struct res *fb = &fs->res[VMFS_RES_FB];
	struct err why;
	int rc;

	if (!fs->res[VMFS_RES_LFB].present)
		return 0;
	rc = check_split_count(fs, fb, &why);
	for (unsigned i = 0; rc == -EUCLEAN && atomic_load(&fs->crowd) && i < RECOUNTS; i++) {
		res_forget_summary(fb);
		rc = check_split_count(fs, fb, &why);
	}
	if (rc == -EUCLEAN)
		return err_set(err, ERR_READ_ONLY, "the volume is read-only: its allocation states do not match the "
						   "known VMFS-6 encoding (%s)", why.msg);
	if (rc && err)
		*err = why;
	return rc;
}

/* Sub-blocks of 64 KiB that ESX's older versions made: vmfs.md 5.3 */
static int check_pieces(const struct vmfs_fs *fs, struct err *err)
{
	const struct res *sb = &fs->res[VMFS_RES_SB];
	const uint64_t *voff = sb->file->block_voff;

	if (!sb->h.num_resources || vmfs_res_resource_off(&fs->g, &sb->h, 0, 0) %
				    sb->h.resource_bytes == 0)
		return 0;
	for (uint64_t b = 1; b < sb->file->nblocks; b++)
		if (voff[b] != voff[b - 1] + fs->g.bs)
			return err_set(err, ERR_READ_ONLY, "the volume is only read: some of its"
				       " sub-blocks are not in one piece");
	return 0;
}

int res_check_writable(struct vmfs_fs *fs, struct err *err)
{
	int rc = check_states(fs, err);

	return rc ? rc : check_pieces(fs, err);
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "vmfs/fs/space/scan.h"

#include "common/parallel.h"
#include "vmfs/fs/grow/follow.h"
#include "vmfs/journal/md_bulk.h"

#define TORN_TRIES 100u
#define TORN_PAUSE_MS 2u

/* Headers that are adjacent on the volume. */
struct run {
	uint64_t cluster, n, voff;
	size_t at; /* in the buffer */
	bool read;
};

struct scan {
	struct res *r;
	struct run *run;
	size_t nruns, bytes;
	uint8_t *buf;
};

static size_t run_length(const struct res *r, const uint64_t *clusters, size_t n)
{
	const struct vmfs_geom *g = &r->fs->g;
	const uint64_t off = vmfs_res_cluster_off(g, &r->h, clusters[0]);
	const uint64_t most = min_u64(n, (g->bs - off % g->bs) / g->cluster_hdr_bytes);
	size_t len = 0;

	while (len < most && vmfs_res_cluster_off(g, &r->h, clusters[len]) == off + len * g->cluster_hdr_bytes)
		len++;
	return len;
}

static int plan(struct scan *s, const uint64_t *clusters, size_t n, struct err *err)
{
	const struct res *r = s->r;
	const struct vmfs_geom *g = &r->fs->g;

	for (size_t i = 0; i < n;) {
		struct run run = { .cluster = clusters[i], .n = run_length(r, clusters + i, n - i), .at = s->bytes };
		const uint64_t bytes = run.n * g->cluster_hdr_bytes;
		int rc;

		if (!run.n)
			return err_set(err, ERR_CORRUPT, "%s cluster %llu crosses a file block",
				       vmfs_res_kind_to_str(r->kind), (unsigned long long)run.cluster);
		i += run.n;
		if (!fs_reaches_cluster(r, run.cluster))
			continue;
		rc = sysfile_voff(r->fs, r->file, vmfs_res_cluster_off(g, &r->h, run.cluster), bytes, &run.voff, err);
		if (rc)
			return rc;
		s->run[s->nruns++] = run;
		s->bytes += round_up(bytes, 4096);
	}
	return 0;
}

/* One attempt.  Only the caller's thread waits for the device, because only it can be interrupted. */
static int try_run(void *ctx, size_t i, struct err *err)
{
	const struct scan *s = ctx;
	struct vmfs_fs *fs = s->r->fs;
	struct run *run = &s->run[i];
	const size_t bytes = run->n * fs->g.cluster_hdr_bytes;

	run->read = !vmfs_volume_read_data(fs->vol, s->buf + run->at, bytes, run->voff, err);
	return 0;
}

/* A header has several sectors, so one that is being written can contradict itself.  It is then read again. */
static int decode(const struct scan *s, const struct run *run, uint64_t i, struct vmfs_cluster *header, struct err *err)
{
	const struct res *r = s->r;
	struct vmfs_fs *fs = r->fs;
	const struct vmfs_geom *g = &fs->g;
	const uint64_t cluster = run->cluster + i, voff = run->voff + i * g->cluster_hdr_bytes;
	const uint8_t *raw = s->buf + run->at + i * g->cluster_hdr_bytes + g->cluster_meta_off;
	int rc;

	for (unsigned tries = 0;; tries++) {
		rc = vmfs_cluster_decode(g, r->kind, raw, g->cluster_meta_bytes, cluster,
					 vmfs_res_cluster_total(&r->h, cluster), header, err);
		if (rc != -EUCLEAN || !fs->turn.shared || tries == TORN_TRIES)
			break;
		rc = waits_until_out(fs, TORN_PAUSE_MS, err);
		if (!rc)
			rc = fs_read(fs, s->buf + run->at, run->n * g->cluster_hdr_bytes, run->voff, err);
		if (rc)
			return rc;
	}
	if (rc)
		err_wrap(err, "%s cluster %llu at volume offset %#llx", vmfs_res_kind_to_str(r->kind),
			 (unsigned long long)cluster, (unsigned long long)voff);
	return rc;
}

static int visit_run(const struct scan *s, const struct run *run, res_visitor *visit, void *ctx, struct err *err)
{
	struct vmfs_fs *fs = s->r->fs;
	int rc = run->read ? 0 : fs_read(fs, s->buf + run->at, run->n * fs->g.cluster_hdr_bytes, run->voff, err);

	for (uint64_t i = 0; !rc && i < run->n; i++) {
		struct vmfs_cluster header;

		rc = decode(s, run, i, &header, err);
		if (!rc)
			visit(ctx, &header);
	}
	return rc;
}

int res_scan(struct res *r, const uint64_t *clusters, size_t n, res_visitor *visit, void *ctx, struct err *err)
{
	const size_t width = md_bulk_width(r->fs->md);
	MEM_AUTO struct run *runs = mem_calloc(n + 1, sizeof(*runs));
	MEM_AUTO uint8_t *buf = NULL;
	struct scan s = { .r = r, .run = runs };
	int rc = runs ? plan(&s, clusters, n, err) : err_set(err, ERR_NOMEM, "cluster headers");

	if (rc || !s.nruns)
		return rc;
	buf = mem_buffer(4096, s.bytes);
	if (!buf)
		return err_set(err, ERR_NOMEM, "cluster headers");
	s.buf = buf;
	if (s.nruns > 1 && width > 1)
		parallel_for(s.nruns, width, try_run, &s, NULL);
	for (size_t i = 0; !rc && i < s.nruns; i++)
		rc = visit_run(&s, &runs[i], visit, ctx, err);
	return rc;
}

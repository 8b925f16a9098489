/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "vmfs/fs/grow/follow.h"
#include "vmfs/fs/space/scan.h"

#define WINDOW_BYTES (8 * MIB)

bool res_has_lfbs(const struct res *r)
{
	return r->kind == VMFS_RES_FB && r->fs->res[VMFS_RES_LFB].present;
}

int res_counts_extend(struct res *r, uint64_t clusters, struct err *err)
{
	struct res_count *count;

	if (clusters < r->count_room)
		return 0;
	count = mem_realloc(r->count, (clusters + 1) * sizeof(*count));
	if (!count)
		return err_set(err, ERR_NOMEM, "free counts of %llu clusters", (unsigned long long)clusters);
	memset(count + r->count_room, 0, (clusters + 1 - r->count_room) * sizeof(*count));
	r->count = count;
	r->count_room = clusters + 1;
	return 0;
}

static void set_count(struct res *r, struct res_count *count, enum res_lfb_state lfb, uint32_t free)
{
	r->free_total = r->free_total - count->free + free;
	if (free > count->free)
		count->shortfall = 0;
	count->free = (uint16_t)free;
	if (!res_has_lfbs(r) || lfb == count->lfb)
		return;
	if (count->lfb != RES_LFB_UNKNOWN)
		r->fs->lfbs[count->lfb]--;
	if (lfb != RES_LFB_UNKNOWN)
		r->fs->lfbs[lfb]++;
	count->lfb = lfb;
}

void res_count_changed(struct res *r, uint64_t cluster, uint32_t free, uint64_t seq)
{
	struct res_count *count = &r->count[cluster];

	set_count(r, count, RES_LFB_SPLIT, free);
	count->seq = max_u64(count->seq, seq);
	if (count->unpublished || !atomic_load(&r->fs->crowd))
		return;
	count->unpublished = true;
	if (r->unpublished++ == 0)
		space_wake(r->fs);
}

void res_count_seen(struct res *r, uint64_t cluster, uint32_t free, uint64_t inplace_seq)
{
	if (r->count[cluster].seq <= inplace_seq)
		set_count(r, &r->count[cluster], RES_LFB_SPLIT, free);
}

void res_doubt_locked(struct res *r, uint64_t first, uint64_t end)
{
	uint64_t added = 0;

	for (uint64_t c = first; r->count && c < min_u64(end, r->h.num_clusters); c++) {
		added += !r->count[c].doubted;
		r->count[c].doubted = true;
	}
	r->doubted += added;
}

void res_doubt(struct res *r, uint64_t first, uint64_t end)
{
	if (!r->present)
		return;
	pthread_mutex_lock(&r->mtx);
	res_doubt_locked(r, first, end);
	pthread_mutex_unlock(&r->mtx);
}

/* ---- reading doubted headers ---- */

struct reading {
	uint64_t cluster;
	enum res_lfb_state lfb;
	uint32_t free;
};

struct window {
	struct res *r;
	struct reading *reading; /* ascending */
	uint64_t *wanted;	 /* the argument of res_scan() */
	size_t n, most, visited;
	uint64_t taken; /* doubts, which count in res->doubted until the window is stored */
	uint64_t inplace_seq, resources;
};

/* A doubt that arises from now on needs another reading.  mtx held. */
static void take_doubts(struct window *w, uint64_t *at, uint64_t end)
{
	struct res *r = w->r;

	w->inplace_seq = md_inplace_seq(r->fs->md);
	w->resources = r->h.num_resources;
	for (; *at < min_u64(end, r->h.num_clusters) && w->n < w->most; ++*at) {
		struct res_count *count = &r->count[*at];
		/* Only ESXi joins a split LFB again, and never beside a host that writes. */
		const bool exists = !res_has_lfbs(r) || (count->lfb == RES_LFB_SPLIT && r->fs->journaling);

		if (!count->doubted)
			continue;
		count->doubted = false;
		w->taken++;
		/* Otherwise this host still has the lock, and the disk is behind the count. */
		if (count->seq <= w->inplace_seq)
			w->reading[w->n++] = (struct reading){ *at, exists ? RES_LFB_SPLIT : RES_LFB_UNKNOWN, 0 };
	}
	if (*at >= r->h.num_clusters)
		*at = end;
}

static void visit_lfbs(void *ctx, struct vmfs_cluster *header)
{
	struct window *w = ctx;
	const uint64_t first = header->num * w->r->fs->res[VMFS_RES_LFB].h.r_per_c;

	for (; w->visited < w->n && w->reading[w->visited].cluster < first + header->total; w->visited++) {
		struct reading *reading = &w->reading[w->visited];
		const uint32_t i = (uint32_t)(reading->cluster - first);

		if (reading->cluster < first)
			continue;
		if (vmfs_cluster_is_split(header, i))
			reading->lfb = RES_LFB_SPLIT;
		else
			reading->lfb = vmfs_cluster_is_free(header, i) ? RES_LFB_FREE : RES_LFB_USED;
	}
}

static int read_lfb_states(struct window *w, struct err *err)
{
	struct res *lfb = &w->r->fs->res[VMFS_RES_LFB];
	size_t n = 0;

	for (size_t i = 0; i < w->n; i++) {
		const uint64_t cluster = w->reading[i].cluster;

		if (cluster >= lfb->h.num_resources)
			return err_set(err, ERR_CORRUPT, "%llu large file blocks, but %llu clusters of file blocks",
				       (unsigned long long)lfb->h.num_resources,
				       (unsigned long long)w->r->h.num_clusters);
		if (w->reading[i].lfb == RES_LFB_UNKNOWN && (!n || w->wanted[n - 1] != cluster / lfb->h.r_per_c))
			w->wanted[n++] = cluster / lfb->h.r_per_c;
	}
	return res_scan(lfb, w->wanted, n, visit_lfbs, w, err);
}

static void visit_cluster(void *ctx, struct vmfs_cluster *header)
{
	struct window *w = ctx;

	while (w->visited + 1 < w->n && w->reading[w->visited].cluster < header->num)
		w->visited++;
	fs_hide_unreachable(w->r, header);
	w->reading[w->visited].free = header->free;
}

static int read_window(struct window *w, struct err *err)
{
	const int rc = res_has_lfbs(w->r) ? read_lfb_states(w, err) : 0;
	size_t n = 0;

	if (rc)
		return rc;
	for (size_t i = 0; i < w->n; i++)
		if (w->reading[i].lfb == RES_LFB_SPLIT)
			w->wanted[n++] = w->reading[i].cluster;
	w->visited = 0;
	return res_scan(w->r, w->wanted, n, visit_cluster, w, err);
}

/* mtx held */
static void store_window(const struct window *w, bool failed)
{
	struct res *r = w->r;

	for (const struct reading *reading = w->reading; reading < w->reading + w->n; reading++) {
		if (failed)
			res_doubt_locked(r, reading->cluster, reading->cluster + 1);
		else if (r->count[reading->cluster].seq <= w->inplace_seq)
			set_count(r, &r->count[reading->cluster], reading->lfb, reading->free);
	}
	r->doubted -= w->taken;
}

int res_count_some(struct res *r, uint64_t *at, uint64_t end, uint64_t bytes, struct err *err)
{
	const size_t most = max_u64(min_u64(bytes / r->fs->g.cluster_hdr_bytes, r->doubted), 1);
	MEM_AUTO struct reading *readings = mem_calloc(most, sizeof(*readings));
	MEM_AUTO uint64_t *wanted = mem_calloc(most, sizeof(*wanted));
	struct window w = { .r = r, .reading = readings, .wanted = wanted, .most = most };
	const uint64_t first = *at;
	int rc;

	if (!readings || !wanted)
		return err_set(err, ERR_NOMEM, "free counts");
	fair_mutex_lock(&r->count_mtx);
	pthread_mutex_lock(&r->mtx);
	take_doubts(&w, at, end);
	pthread_mutex_unlock(&r->mtx);
	rc = read_window(&w, err);
	pthread_mutex_lock(&r->mtx);
	store_window(&w, rc != 0);
	if (rc == -EUCLEAN && w.resources != r->h.num_resources) { /* the last cluster has grown meanwhile */
		*at = first;
		rc = 0;
	}
	pthread_mutex_unlock(&r->mtx);
	fair_mutex_unlock(&r->count_mtx);
	return rc;
}

/* mtx held */
static int create_counts(struct res *r, struct err *err)
{
	int rc;

	if (r->h.num_clusters > r->file->length / r->fs->g.cluster_hdr_bytes)
		return err_set(err, ERR_CORRUPT, "the resource file of %ss is too short for its %llu clusters",
			       vmfs_res_kind_to_str(r->kind), (unsigned long long)r->h.num_clusters);
	rc = res_counts_extend(r, r->h.num_clusters, err);
	res_doubt_locked(r, 0, UINT64_MAX);
	return rc;
}

int res_count_doubted(struct res *r, struct err *err)
{
	int rc;

	pthread_mutex_lock(&r->mtx);
	rc = r->count ? 0 : create_counts(r, err);
	pthread_mutex_unlock(&r->mtx);
	for (uint64_t at = 0; !rc && r->doubted && at != UINT64_MAX;)
		rc = res_count_some(r, &at, UINT64_MAX, WINDOW_BYTES, err);
	if (!rc)
		r->counted = true;
	return rc;
}

int res_count_once(struct res *r, struct err *err)
{
	return r->counted ? 0 : res_count_doubted(r, err);
}

int res_recount(struct res *r, struct err *err)
{
	res_doubt(r, 0, UINT64_MAX);
	return res_count_doubted(r, err);
}

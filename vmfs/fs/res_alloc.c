/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Allocation of resources.
 *
 * A writer first *reserves* (in memory only, so that it can fill new blocks while other operations
 * run), then *takes* what it reserved inside its operation.  A resource looks free on disk but is
 * masked in memory while it is reserved, and after it was freed until that batch is in place (rule 4
 * of the design): until then, a read-only mount finds the block in its old file.
 */
#include "vmfs/fs/bulk.h"
#include "vmfs/fs/esxi/affinity.h"
#include "vmfs/fs/esxi/lfb.h"
#include "vmfs/fs/fs_priv.h"
#include "vmfs/fs/unmap.h"
#include "vmfs/fs/grow/follow.h"
#include "vmfs/journal/md_bulk.h"

/* ---- masks; mtx held ---- */

static void unpin_cluster(struct res *r, uint64_t cluster)
{
	uint64_t voff;

	if (!res_cluster_voff(r->fs, r, cluster, &voff, NULL))
		md_lock_unpin(r->fs->md, voff);
}

static struct res_mask **mask_bucket(struct res *r, uint64_t cluster)
{
	return &r->masks[cluster % RES_MASK_BUCKETS];
}

static int mask_add(struct res *r, uint64_t cluster, uint64_t seq, uint32_t first, uint32_t n)
{
	struct res_mask *m;

	for (m = *mask_bucket(r, cluster); m; m = m->next)
		if (m->cluster == cluster && m->seq == seq)
			break;
	if (!m) {
		m = mem_zalloc(sizeof(*m));
		if (!m)
			return -ENOMEM;
		m->cluster = cluster;
		m->seq = seq;
		m->next = *mask_bucket(r, cluster);
		*mask_bucket(r, cluster) = m;
		if (seq != UINT64_MAX)
			r->npending++;
	}
	for (uint32_t i = first; i < first + n; i++)
		m->bits[i / 8] |= (uint8_t)(1u << (i % 8));
	return 0;
}

static void mask_drop(struct res *r, struct res_mask **pp)
{
	struct res_mask *m = *pp;

	if (m->seq != UINT64_MAX)
		r->npending--;
	if (m->pinned)
		unpin_cluster(r, m->cluster);
	*pp = m->next;
	mem_free(m);
}

/* Clear the bits masked in @cluster from @bitmap; drops masks whose batch is in place. */
static void mask_apply(struct res *r, uint64_t cluster, uint64_t inplace_seq, uint8_t *bitmap)
{
	struct res_mask **pp = mask_bucket(r, cluster);

	while (*pp) {
		struct res_mask *m = *pp;

		if (m->seq != UINT64_MAX && m->seq <= inplace_seq) {
			mask_drop(r, pp);
			continue;
		}
		if (m->cluster == cluster)
			for (size_t i = 0; i < sizeof(m->bits); i++)
				bitmap[i] = (uint8_t)(bitmap[i] & ~m->bits[i]);
		pp = &m->next;
	}
}

void res_drop_masks(struct res *r)
{
	for (unsigned i = 0; i < RES_MASK_BUCKETS; i++)
		while (r->masks[i])
			mask_drop(r, &r->masks[i]);
}

bool res_has_pending(struct res *r)
{
	bool yes;

	pthread_mutex_lock(&r->mtx);
	yes = r->npending != 0;
	pthread_mutex_unlock(&r->mtx);
	return yes;
}

static void unreserve_locked(struct res *r, uint64_t cluster, uint32_t first, uint32_t n)
{
	struct res_mask **pp;

	for (pp = mask_bucket(r, cluster); *pp; pp = &(*pp)->next) {
		struct res_mask *m = *pp;
		bool any = false;

		if (m->cluster != cluster || m->seq != UINT64_MAX)
			continue;
		for (uint32_t i = first; i < first + n; i++)
			m->bits[i / 8] = (uint8_t)(m->bits[i / 8] & ~(1u << (i % 8)));
		for (size_t i = 0; i < sizeof(m->bits); i++)
			any |= m->bits[i] != 0;
		if (!any)
			mask_drop(r, pp);
		break;
	}
}

void res_unreserve(struct res *r, uint64_t cluster, uint32_t first, uint32_t n)
{
	pthread_mutex_lock(&r->mtx);
	unreserve_locked(r, cluster, first, n);
	pthread_mutex_unlock(&r->mtx);
}

void res_give_back_locked(struct res *r, uint64_t cluster, uint32_t first, uint32_t n)
{
	unreserve_locked(r, cluster, first, n);
	r->borrowed--;
	pthread_cond_broadcast(&r->given_back);
}

/* ---- clusters ---- */

#define META_MAX 4096u                  /* of what is written; other alignments are only read */

static int cluster_read(struct vmfs_fs *fs, struct res *r, struct md_txn *t, uint64_t cluster,
			uint8_t *raw, struct vmfs_cluster *cl, uint64_t *voff, struct err *err)
{
	int rc = res_cluster_voff(fs, r, cluster, voff, err);

	if (rc)
		return rc;
	rc = md_read(fs->md, t, *voff, *voff + fs->g.cluster_meta_off, raw,
		     fs->g.cluster_meta_bytes, err);
	if (!rc)
		rc = vmfs_cluster_decode(&fs->g, r->kind, raw, fs->g.cluster_meta_bytes, cluster,
					 vmfs_res_cluster_total(&r->h, cluster), cl, err);
	if (rc)
		err_wrap(err, "%s cluster %llu at volume offset %#llx", vmfs_res_kind_to_str(r->kind),
			 (unsigned long long)cluster, (unsigned long long)*voff);
	return rc;
}

/* The first run of free bits at or after @from, at most @want long. */
static bool find_run(const struct vmfs_cluster *cl, uint32_t from, uint32_t want, uint32_t *first,
		     uint32_t *got)
{
	uint32_t i = from;

	while (i < cl->total && !vmfs_cluster_is_free(cl, i))
		i++;
	if (i >= cl->total)
		return false;
	*first = i;
	while (i < cl->total && i - *first < want && vmfs_cluster_is_free(cl, i))
		i++;
	*got = i - *first;
	return true;
}

/* A run in cluster @c that @owner may have; false: the next cluster.  mtx held. */
static bool find_run_in(struct vmfs_fs *fs, struct res *r, const struct vmfs_fd *owner,
			uint64_t c, const struct res_choice *choice, uint32_t want, uint32_t *first, uint32_t *got,
			int *rc, struct err *err)
{
	const uint64_t inplace_seq = md_inplace_seq(fs->md);
	struct vmfs_cluster cl;
	uint8_t raw[META_MAX];
	uint64_t voff;

	*rc = cluster_read(fs, r, NULL, c, raw, &cl, &voff, err);
	if (*rc)
		return false;
	fs_hide_unreachable(r, &cl);
	res_count_seen(r, c, cl.free, inplace_seq);
	mask_apply(r, c, inplace_seq, cl.bitmap);
	zeroed_hide(r, c, cl.bitmap);
	if (!choice->choose(choice->ctx, &cl, first) || !find_run(&cl, *first, want, first, got))
		return false;
	/* on the copy: has the cluster room for the key? */
	return atomic_load(&r->ignore_keys) ||
	       vmfs_cluster_note(&fs->g, r->kind, &r->h, raw, *first, *got, true,
				 affinity_key(r, owner), NULL) != -ENOSPC;
}

/* The mask of a reservation has the pin, one for all. */
static int reserve(struct res *r, uint64_t c, uint32_t first, uint32_t n, bool pinned)
{
	struct res_mask *m;
	int rc = mask_add(r, c, UINT64_MAX, first, n);

	zeroed_forget(r, c, first, n);
	for (m = *mask_bucket(r, c); m && !(m->cluster == c && m->seq == UINT64_MAX); m = m->next)
		;
	if (pinned && (rc || m->pinned))
		unpin_cluster(r, c);
	else if (pinned)
		m->pinned = true;
	return rc;
}

/* The same beside other hosts: only of a cluster whose lock we have or get at once; else *busy is where it
 * is, if it is 0.  *pinned: the lock is. */
static bool find_in_cluster(struct vmfs_fs *fs, struct res *r, const struct vmfs_fd *owner,
			    uint64_t c, const struct res_choice *choice, uint32_t want, uint32_t *first, uint32_t *got,
			    uint64_t *busy, bool *pinned, int *rc, struct err *err)
{
	uint64_t voff;
	bool found;

	*pinned = false;
	if (!atomic_load(&fs->crowd) || !fs->journaling)
		return find_run_in(fs, r, owner, c, choice, want, first, got, rc, err);
	*rc = res_cluster_voff(fs, r, c, &voff, err);
	if (!*rc)
		*rc = md_lock_pin(fs->md, voff, vmfs_res_lock_type(r->kind), err);
	if (*rc == -EBUSY) {
		*busy = *busy ? *busy : voff;
		*rc = 0;
		return false;
	}
	if (*rc)
		return false;
	found = find_run_in(fs, r, owner, c, choice, want, first, got, rc, err);
	if (!found)
		md_lock_unpin(fs->md, voff);
	*pinned = found;
	return found;
}

int res_reserve_chosen(struct res *r, const struct vmfs_fd *owner, uint64_t cluster, const struct res_choice *choice,
		       uint32_t want, uint32_t *first, uint32_t *got, struct err *err)
{
	uint64_t busy = 0;
	bool pinned;
	int rc = 0;

	if (!find_in_cluster(r->fs, r, owner, cluster, choice, want, first, got, &busy, &pinned, &rc, err))
		return rc;
	return reserve(r, cluster, *first, *got, pinned) ? err_set(err, ERR_NOMEM, "reservation") : 1;
}

int res_set_aside(struct res *r, uint64_t cluster, uint32_t resource)
{
	int rc;

	pthread_mutex_lock(&r->mtx);
	rc = reserve(r, cluster, resource, 1, false);
	pthread_mutex_unlock(&r->mtx);
	return rc;
}

/* The last free resources may be those that are being unmapped or zeroed.  mtx held, but not meanwhile. */
static void wait_for_borrowed(struct res *r)
{
	r->borrow_waiters++;
	while (r->borrowed)
		pthread_cond_wait(&r->given_back, &r->mtx);
	r->borrow_waiters--;
	pthread_cond_broadcast(&r->given_back);
}

#define MAX_MISSES 3u                   /* clusters that were counted as free, before the search goes elsewhere */
#define MAX_JUMPS 4u
#define PROBE_CLUSTERS 16u
#define PROBE_STRIDE 2654435761u        /* a prime, so the probes reach every part once */

struct search {
	struct res *r;
	const struct vmfs_fd *owner;
	uint32_t want;
	uint64_t cluster;               /* where to start, and the result */
	uint32_t first, got;            /* likewise */
	uint64_t busy;                  /* a lock that another host has */
	bool complete;                  /* all clusters were tried */
};

/* The first free resource from *@ctx on, or else the first of the cluster. */
static bool choose_next(void *ctx, const struct vmfs_cluster *cl, uint32_t *first)
{
	uint32_t got;

	return find_run(cl, *(const uint32_t *)ctx, 1, first, &got) || find_run(cl, 0, 1, first, &got);
}

/* 1: reserved; 0: nothing was found within @max_misses; -errno.  mtx held. */
static int search_in_order(struct search *s, uint64_t max_misses, struct err *err)
{
	struct res *r = s->r;
	const uint64_t clusters = r->h.num_clusters;
	uint32_t from = s->first;
	const struct res_choice choice = { choose_next, &from };
	uint64_t n = 0, misses = 0;
	bool pinned;
	int rc = 0;

	s->busy = 0;
	for (uint64_t c = s->cluster; !rc && n < clusters && misses < max_misses; n++, c = (c + 1) % clusters) {
		if (!r->count[c].free)
			continue;
		if (n)
			from = 0;
		if (find_in_cluster(r->fs, r, s->owner, c, &choice, s->want, &s->first, &s->got, &s->busy, &pinned,
				    &rc, err)) {
			s->cluster = r->cursor = c;
			return reserve(r, c, s->first, s->got, pinned) ? err_set(err, ERR_NOMEM, "reservation") : 1;
		}
		misses++;
	}
	s->first = 0;
	s->complete = n == clusters;
	return rc;
}

static bool seems_free(const struct res *r, uint64_t first, uint64_t end)
{
	for (uint64_t c = first; c < min_u64(end, r->h.num_clusters); c++)
		if (r->count[c].free)
			return true;
	return false;
}

/* Reads scattered groups of headers without their locks, until one has free resources.  mtx held, but not meanwhile. */
static int jump(struct search *s, struct err *err)
{
	struct res *r = s->r;
	const uint64_t groups = div_up(r->h.num_clusters, PROBE_CLUSTERS), start = clock_boot_ns() / 1000;
	int rc = 0;

	for (uint64_t i = 0; i < groups && !rc; i++) {
		const uint64_t first = (start + i * PROBE_STRIDE) % groups * PROBE_CLUSTERS;
		const uint64_t end = first + PROBE_CLUSTERS;
		uint64_t at = first;

		if (!seems_free(r, first, end))
			continue;
		res_doubt_locked(r, first, end);
		pthread_mutex_unlock(&r->mtx);
		rc = res_count_some(r, &at, end, PROBE_CLUSTERS * r->fs->g.cluster_hdr_bytes, err);
		pthread_mutex_lock(&r->mtx);
		s->cluster = first;
		if (seems_free(r, first, end))
			break;
	}
	return rc;
}

/* Beside other hosts each miss costs a lock, and thousands of adjacent counts can be wrong.  As search_in_order(). */
static int search(struct search *s, struct err *err)
{
	struct res *r = s->r;
	const bool costly = atomic_load(&r->fs->crowd) && r->fs->journaling && r->h.num_clusters > PROBE_CLUSTERS;
	int rc = search_in_order(s, costly ? MAX_MISSES : UINT64_MAX, err);

	for (unsigned jumps = 0; !rc && !s->complete; jumps++) {
		if (!jumps && s->cluster != r->cursor)
			s->cluster = r->cursor;
		else
			rc = jump(s, err);
		if (!rc)
			rc = search_in_order(s, jumps < MAX_JUMPS ? MAX_MISSES : UINT64_MAX, err);
	}
	return rc;
}

/* Also takes what is being unmapped, the zeroed reserve, and clusters whose affinity list is full. */
static int search_everywhere(struct search *s, struct err *err)
{
	struct res *r = s->r;
	int rc = search(s, err);

	while (!rc) {
		if (r->borrowed) {
			wait_for_borrowed(r);
		} else if (zeroed_yield(r)) {
			log_debug("vmfs", "the reserve of zeroed blocks is the last free space");
		} else if (s->busy || !res_has_lfbs(r) || !r->free_total) {
			break;
		} else if (atomic_exchange(&r->ignore_keys, true)) {
			atomic_store(&r->ignore_keys, false);
			break;
		}
		rc = search_in_order(s, UINT64_MAX, err);
	}
	return rc;
}

int res_reserve(struct vmfs_fs *fs, struct res *r, const struct vmfs_fd *owner,
		uint64_t goal_cluster, uint32_t goal_resource, uint32_t want, uint64_t *cluster,
		uint32_t *first, uint32_t *got, struct err *err)
{
	struct search s = { .r = r, .owner = owner, .want = want, .cluster = goal_cluster, .first = goal_resource };
	int rc;

	if (!r->present || !r->h.num_clusters)
		return err_set(err, ERR_NO_SPACE, "the volume has no %ss",
			       vmfs_res_kind_to_str(r->kind));
	rc = res_count_once(r, err);
	if (rc)
		return rc;
	pthread_mutex_lock(&r->mtx);
	if (goal_cluster >= r->h.num_clusters) {
		s.cluster = r->cursor;
		s.first = 0;
	}
	rc = search_everywhere(&s, err);
	pthread_mutex_unlock(&r->mtx);
	if (rc < 0)
		return rc;
	if (rc) {
		*cluster = s.cluster;
		*first = s.first;
		*got = s.got;
		return 0;
	}
	if (s.busy) {
		coh_conflict(fs, s.busy, vmfs_res_lock_type(r->kind));
		return err_set(err, ERR_LOCK_HELD, "free %ss are in clusters that other hosts have",
			       vmfs_res_kind_to_str(r->kind));
	}
	op_no_room(r->kind);
	return err_set(err, ERR_NO_SPACE, "the volume is full: all %llu %ss are in use; delete files, or grow it",
		       (unsigned long long)r->h.num_resources, vmfs_res_kind_noun(r->kind));
}

/* mtx held, and beside other hosts the cluster's lock. */
static int find_unmap_run(struct res *r, uint64_t cluster, uint8_t *bits, uint32_t want, uint32_t *first,
			  uint32_t *got, struct err *err)
{
	struct vmfs_cluster cl;
	uint8_t raw[META_MAX];
	uint64_t voff;
	int rc = cluster_read(r->fs, r, NULL, cluster, raw, &cl, &voff, err);

	if (rc)
		return rc;
	for (size_t i = 0; i < sizeof(cl.bitmap); i++)
		bits[i] = cl.bitmap[i] &= bits[i];
	mask_apply(r, cluster, md_inplace_seq(r->fs->md), cl.bitmap);
	(void)find_run(&cl, 0, want, first, got);
	return 0;
}

int res_unmap_begin(struct res *r, uint64_t cluster, uint8_t *bits, uint32_t want, uint32_t *first, uint32_t *got,
		    struct err *err)
{
	struct vmfs_fs *fs = r->fs;
	const bool pin = atomic_load(&fs->crowd);
	uint64_t voff;
	int rc = res_cluster_voff(fs, r, cluster, &voff, err);

	*got = 0;
	if (!rc && pin)
		rc = md_lock_pin(fs->md, voff, vmfs_res_lock_type(r->kind), err);
	if (rc == -EBUSY)
		coh_conflict(fs, voff, vmfs_res_lock_type(r->kind));
	if (rc)
		return rc;
	pthread_mutex_lock(&r->mtx);
	while (r->borrow_waiters)
		pthread_cond_wait(&r->given_back, &r->mtx);
	rc = find_unmap_run(r, cluster, bits, want, first, got, err);
	if (!rc && *got && reserve(r, cluster, *first, *got, pin))
		rc = err_set(err, ERR_NOMEM, "reservation");
	else if (!rc && *got)
		r->borrowed++;
	else if (pin)
		unpin_cluster(r, cluster);
	pthread_mutex_unlock(&r->mtx);
	return rc;
}

void res_unmap_end(struct res *r, uint64_t cluster, uint32_t first, uint32_t n)
{
	pthread_mutex_lock(&r->mtx);
	res_give_back_locked(r, cluster, first, n);
	pthread_mutex_unlock(&r->mtx);
}

/* ---- in an operation ---- */

static int op_note(struct op *op, struct res *r, uint64_t cluster, uint32_t first, uint32_t n,
		   bool taken, struct err *err)
{
	if (op->nres == op->cres) {
		size_t c = op->cres ? op->cres * 2 : 16;
		struct op_res *p = mem_realloc(op->res, c * sizeof(*p));

		if (!p)
			return err_set(err, ERR_NOMEM, "operation's resource list");
		op->res = p;
		op->cres = c;
	}
	op->res[op->nres++] = (struct op_res){ r, cluster, first, n, taken, 0 };
	return 0;
}

/* Resources [first, first + n) of @cl change hands; @raw follows. */
static int change_states(struct op *op, struct res *r, const struct vmfs_fd *owner, uint32_t first,
			 uint32_t n, bool take, struct vmfs_cluster *cl, uint8_t *raw,
			 struct err *err)
{
	struct vmfs_fs *fs = op->fs;
	int rc;

	if (first + n > cl->total || !n)
		return err_set(err, ERR_CORRUPT, "%s cluster %llu: resources %u+%u of %u",
			       vmfs_res_kind_to_str(r->kind), (unsigned long long)cl->num, first, n,
			       cl->total);
	for (uint32_t i = first; i < first + n; i++) {
		if (vmfs_cluster_is_free(cl, i) != take)
			return err_set(err, ERR_CORRUPT, "%s cluster %llu resource %u is %s",
				       vmfs_res_kind_to_str(r->kind), (unsigned long long)cl->num, i,
				       take ? "in use already" : "free already");
		vmfs_cluster_set(cl, i, !take);
	}
	rc = affinity_note(r, owner, raw, first, n, take);
	/* Keys are hints: a list that cannot be updated stays as it is. */
	if (rc == -ENOSPC && !atomic_load(&r->ignore_keys)) {
		op_lost_room(); /* others took the last keys since it was reserved */
		return err_set(err, ERR_NO_SPACE, "the affinity list of cluster %llu is full",
			       (unsigned long long)cl->num);
	}
	cl->free = take ? cl->free - n : cl->free + n;
	vmfs_cluster_encode(&fs->g, r->kind, cl, raw);
	vmfs_cluster_stamp(&fs->g, raw, n, fs->mac, op->now);
	return 0;
}

static bool known_split(struct res *r, uint64_t cluster)
{
	bool split;

	pthread_mutex_lock(&r->mtx);
	split = !res_has_lfbs(r) || r->count[cluster].lfb == RES_LFB_SPLIT;
	pthread_mutex_unlock(&r->mtx);
	return split;
}

#define MANY_RESOURCES 64u

/* Writes a header up to its last changed sector.  That takes more of the journal, but only one write in place. */
static int write_header_whole(struct op *op, uint64_t voff, const uint8_t *old, const uint8_t *raw, struct err *err)
{
	size_t len = op->fs->g.cluster_meta_bytes;

	while (len && memcmp(old + len - MD_SECTOR, raw + len - MD_SECTOR, MD_SECTOR) == 0)
		len -= MD_SECTOR;
	return md_write(op->t, voff, voff + op->fs->g.cluster_meta_off, raw, len, err);
}

/* After op_note(). */
static int cluster_change(struct op *op, struct res *r, const struct vmfs_fd *owner,
			  uint64_t cluster, uint32_t first, uint32_t n, bool take, uint32_t *fd_gen,
			  struct err *err)
{
	struct vmfs_fs *fs = op->fs;
	uint8_t raw[META_MAX], old[META_MAX];
	struct vmfs_cluster cl;
	uint64_t voff;
	int rc;

	rc = res_cluster_voff(fs, r, cluster, &voff, err);
	if (!rc && !known_split(r, cluster))
		rc = lfb_confirm_split(op, cluster, err);
	if (!rc)
		rc = md_txn_lock(op->t, voff, vmfs_res_lock_type(r->kind), err);
	if (!rc)
		rc = cluster_read(fs, r, op->t, cluster, raw, &cl, &voff, err);
	if (rc)
		return rc;
	memcpy(old, raw, fs->g.cluster_meta_bytes);
	if (fd_gen) {
		if (++cl.last_fd_gen == 0)
			cl.last_fd_gen = 1;
		*fd_gen = cl.last_fd_gen;
	}
	rc = change_states(op, r, owner, first, n, take, &cl, raw, err);
	if (rc)
		return rc;
	fs_hide_unreachable(r, &cl);
	op->res[op->nres - 1].left = cl.free;
	if (n >= MANY_RESOURCES)
		return write_header_whole(op, voff, old, raw, err);
	return op_write_changed(op, voff, voff, voff + fs->g.cluster_meta_off, old, raw,
				fs->g.cluster_meta_bytes, err);
}

int res_take(struct op *op, struct res *r, const struct vmfs_fd *owner, uint64_t cluster,
	     uint32_t first, uint32_t n, struct err *err)
{
	int rc = op_note(op, r, cluster, first, n, true, err);

	if (rc) {
		res_unreserve(r, cluster, first, n);
		return rc;
	}
	return cluster_change(op, r, owner, cluster, first, n, true, NULL, err);
}

int res_alloc(struct op *op, struct res *r, const struct vmfs_fd *owner, uint64_t goal_cluster,
	      uint64_t *cluster, uint32_t *resource, uint32_t *fd_gen, struct err *err)
{
	uint32_t got;
	int rc;

	rc = res_reserve(op->fs, r, owner, goal_cluster, 0, 1, cluster, resource, &got, err);
	if (rc)
		return rc;
	rc = op_note(op, r, *cluster, *resource, 1, true, err);
	if (rc) {
		res_unreserve(r, *cluster, *resource, 1);
		return rc;
	}
	return cluster_change(op, r, owner, *cluster, *resource, 1, true, fd_gen, err);
}

/* A new block up to this size is zeroed by the transaction, a larger one on the device before. */
#define ZEROED_BY_JOURNAL 8192u

/* Zeroes @count adjacent new blocks of @bytes each.  Pointer blocks stay in the cache, since they are read next. */
static int zero_blocks(struct op *op, uint64_t guard, uint64_t voff, uint32_t count, uint64_t bytes, struct err *err)
{
	struct vmfs_fs *fs = op->fs;
	const uint64_t len = count * bytes;
	uint8_t zeroes[ZEROED_BY_JOURNAL] = { 0 };
	int rc = 0;

	if (unmap_supported(fs->vol))
		rc = md_provision(fs->md, &fs->provisioned, voff, len, err);
	else if (bytes > ZEROED_BY_JOURNAL)
		rc = fs_write_metadata(fs, NULL, len, voff, err);
	if (rc)
		return rc;
	if (bytes > ZEROED_BY_JOURNAL) {
		if (bytes <= fs->g.pb_bytes)
			md_cache_zeroed(fs->md, guard, voff, len);
		else
			md_forget(fs->md, voff, len);
		md_txn_needs_data_flush(op->t);
		return 0;
	}
	for (uint64_t at = voff; !rc && at < voff + len; at += bytes) {
		rc = md_write(op->t, guard, at, zeroes, bytes, err);
		/* This needs no I/O.  It creates the cache's pages, which the commit then fills. */
		if (!rc)
			rc = md_read(fs->md, op->t, guard, at, zeroes, bytes, err);
	}
	return rc;
}

int res_alloc_blocks(struct op *op, enum vmfs_addr_type type, struct vmfs_inode *inode, const struct vmfs_fd *owner,
		     uint32_t *count, uint64_t *raw, uint64_t *voff, struct err *err)
{
	static const enum vmfs_res_kind kinds[] = {
		[VMFS_ADDR_FB] = VMFS_RES_FB, [VMFS_ADDR_SB] = VMFS_RES_SB,
		[VMFS_ADDR_PB] = VMFS_RES_PB, [VMFS_ADDR_PB2] = VMFS_RES_PB2,
	};
	struct vmfs_fs *fs = op->fs;
	struct res *r = &fs->res[kinds[type]];
	const uint64_t bytes = type == VMFS_ADDR_FB ? fs->g.bs : r->h.resource_bytes;
	uint64_t cluster;
	uint32_t first;
	int rc = res_reserve(fs, r, owner, UINT64_MAX, 0, *count, &cluster, &first, count, err);

	if (!rc)
		rc = res_take(op, r, owner, cluster, first, *count, err);
	for (uint32_t i = 0; !rc && i < *count; i++) {
		struct res_place p = { 0 };
		struct vmfs_addr a;

		res_address(r, cluster, first + i, &a);
		rc = res_find(fs, &a, &p, err);
		raw[i] = vmfs_addr_encode(&fs->g, &a);
		voff[i] = p.voff;
	}
	for (uint32_t i = 0, n; !rc && i < *count; i += n) {
		for (n = 1; i + n < *count && voff[i + n] == voff[i] + n * bytes; n++)
			;
		rc = zero_blocks(op, inode->fd_voff, voff[i], n, bytes, err);
	}
	return rc;
}

int res_alloc_block(struct op *op, enum vmfs_addr_type type, struct vmfs_inode *inode,
		    const struct vmfs_fd *owner, uint64_t *raw, uint64_t *voff, struct err *err)
{
	uint32_t count = 1;

	return res_alloc_blocks(op, type, inode, owner, &count, raw, voff, err);
}

int res_free(struct op *op, struct res *r, const struct vmfs_fd *owner, uint64_t cluster,
	     uint32_t first, uint32_t n, struct err *err)
{
	int rc = res_count_once(r, err);

	if (!rc)
		rc = op_note(op, r, cluster, first, n, false, err);
	if (!rc)
		rc = cluster_change(op, r, owner, cluster, first, n, false, NULL, err);
	return rc;
}

int res_is_taken(struct vmfs_fs *fs, struct res *r, uint64_t cluster, uint32_t resource,
		 struct err *err)
{
	struct vmfs_cluster cl;
	uint8_t raw[VMFS_MAX_M];
	uint64_t voff;
	int rc = cluster_read(fs, r, NULL, cluster, raw, &cl, &voff, err);

	return rc ? rc : resource < cl.total && !vmfs_cluster_is_free(&cl, resource);
}

int fd_is_allocated(struct vmfs_fs *fs, uint32_t fd_addr, struct err *err)
{
	uint32_t cluster, resource;

	if (vmfs_fd_addr_decode(fd_addr, &cluster, &resource))
		return err_set(err, ERR_CORRUPT, "%#x is no file descriptor address", fd_addr);
	return res_is_taken(fs, &fs->res[VMFS_RES_FD], cluster, resource, err);
}

/* ---- the end of an operation ---- */

int res_mask_freed(struct res *r, uint64_t seq, uint64_t cluster, uint32_t first, uint32_t n)
{
	int rc;

	pthread_mutex_lock(&r->mtx);
	rc = mask_add(r, cluster, seq, first, n);
	pthread_mutex_unlock(&r->mtx);
	return rc;
}

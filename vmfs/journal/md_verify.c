/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * md: checks after a discontinuity that a device still has this host's locks and last commit record.  They were
 * durable, so a difference means that the LUN has gone back in time, by less than the heartbeat shows.
 */
#include <string.h>

#include "common/mem.h"
#include "common/parallel.h"
#include "vmfs/journal/md_private.h"

struct check {
	struct md *md;
	struct lkm *host;
	struct bio_dev *dev;
	struct md_held *locks;
	atomic_bool failed; /* the remaining reads would only wait for their timeouts */
};

/* Returns 1 if the sector was read, and 0 if it is on another device. */
static int read_sector(const struct check *c, uint64_t voff, void *sector, struct err *err)
{
	struct bio_dev *dev;
	uint64_t off, run;
	int r = vmfs_volume_map(c->md->vol, voff, c->md->unit, &dev, &off, &run, err);

	if (r || dev != c->dev)
		return r;
	r = bio_pread_unverified(dev, sector, c->md->unit, off, err);
	return r ? r : 1;
}

/* md->mtx is held. */
static bool must_be_on_disk(const struct md *md, const struct md_lock *l)
{
	return l->state == MD_LOCK_HELD && !l->is_new && l->new_seq <= md->flushed_seq && !l->gone && !l->dropped;
}

static bool names_host(const struct lock_rec *rec, const struct lkm *host)
{
	struct vuuid owner;

	lkm_owner(host, &owner);
	for (uint32_t i = 0; i < rec->num_holders; i++)
		if (vuuid_equal(&rec->holders[i].owner, &owner))
			return true;
	return rec->mode == LOCK_EXCLUSIVE && vuuid_equal(&rec->owner, &owner);
}

static int check_lock(void *ctx, size_t i, struct err *err)
{
	alignas(4096) uint8_t sector[MD_PAGE];
	struct check *c = ctx;
	const struct md_held *held = &c->locks[i];
	const struct md_lock *l;
	struct lock_rec rec;
	bool lost;
	const int r = c->failed ? 0 : read_sector(c, held->voff, sector, err);

	if (r < 0)
		c->failed = true;
	if (r <= 0)
		return r;
	if (!lock_decode(sector, LOCK_BYTES, held->type, held->voff, &rec, NULL) && rec.token >= held->token &&
	    names_host(&rec, c->host))
		return 0;
	/* Another thread may have released it since the list was made. */
	pthread_mutex_lock(&c->md->mtx);
	l = md_lock_find(c->md, held->voff);
	lost = l && must_be_on_disk(c->md, l) && l->token == held->token && !c->md->dead;
	pthread_mutex_unlock(&c->md->mtx);
	if (!lost)
		return 0;
	return err_set(err, ERR_FENCED, "the lock at %#llx is no longer this host's", (unsigned long long)held->voff);
}

static int check_locks(struct check *c, struct err *err)
{
	MEM_AUTO struct md_held *locks = NULL;
	struct md *md = c->md;
	size_t n = 0;

	pthread_mutex_lock(&md->mtx);
	locks = mem_calloc(md->nlocks + 1, sizeof(*locks));
	for (unsigned b = 0; locks && b < MD_LOCK_BUCKETS; b++)
		for (const struct md_lock *l = md->lock_bucket[b]; l; l = l->next)
			if (must_be_on_disk(md, l))
				locks[n++] = (struct md_held){ .voff = l->voff, .token = l->token, .type = l->type };
	/* A token that has gone back would validate what was cached under the locks of other hosts. */
	if (md->guarded)
		md_guards_drop(md);
	pthread_mutex_unlock(&md->mtx);
	if (!locks)
		return err_set(err, ERR_NOMEM, "list of locks");
	c->locks = locks;
	return parallel_for(n, md_bulk_width(md), check_lock, c, err);
}

static struct md_commit_mark last_commit(struct md *md)
{
	struct md_commit_mark mark;

	pthread_mutex_lock(&md->mtx);
	mark = md->commit_mark;
	pthread_mutex_unlock(&md->mtx);
	return mark;
}

static int check_journal(const struct check *c, struct err *err)
{
	alignas(4096) uint8_t sector[MD_PAGE];
	const struct md_commit_mark mark = last_commit(c->md);
	const int r = mark.seq ? read_sector(c, mark.voff, sector, err) : 0;

	if (r <= 0)
		return r;
	if (memcmp(sector, mark.record, sizeof(mark.record)) == 0 || last_commit(c->md).seq != mark.seq)
		return 0;
	return err_set(err, ERR_FENCED, "batch %llu is missing from this host's journal", (unsigned long long)mark.seq);
}

int md_verify(void *md, struct lkm *host, struct bio_dev *dev, struct err *err)
{
	struct check c = { .md = md, .host = host, .dev = dev };
	int r = check_journal(&c, err);

	if (!r)
		r = check_locks(&c, err);
	if (r == -ESTALE)
		lkm_end(host, LKM_FENCED, LKM_ROLLED_BACK);
	return r;
}

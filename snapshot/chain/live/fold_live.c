/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Folding a link of a disk in use into the one below it: the steps of fold.c, with requests in between. */
#include "snapshot/chain/live/job.h"

#include <string.h>

#include "common/mem.h"
#include "snapshot/chain/io/ctk.h"

/* What is below is to be written to. */
static int open_parent(struct snap_job *j, struct err *err)
{
	const struct link *c = j->d->link[j->link], *p = j->d->link[j->link - 1];

	if (c->desc.sectors > p->desc.sectors && !link_is_flat(p))
		return err_set(err, ERR_UNSUPPORTED, "%s is larger than its sparse parent; power off the VM to "
			       "consolidate it", c->path);
	return live_reopen_running(j->d, j->link - 1, true, err);
}

/* swap is held. */
static int open_views(struct snap_job *j, struct err *err)
{
	struct snap_disk *d = j->d;
	unsigned p = j->link - 1;
	uint64_t sectors = d->link[j->link]->desc.sectors;
	int r = 0;

	if (sectors > d->link[p]->desc.sectors)
		r = live_grow_flat(d, p, sectors, err);
	if (!r && !j->spoiled)
		r = fold_spoil(d->link[p], d->link[j->link]->path, &j->spoiled, err);
	if (!r)
		d->link[p]->renewed = true;
	/* Should the fold not be ended, and its link go, the parent has some of its content all the same. */
	if (!r && d->link[p]->ctk && d->link[j->link]->ctk)
		r = ctk_merge(d->link[p]->ctk, d->link[j->link]->ctk, err);
	if (!r)
		r = disk_view(d, j->link, 1, false, &j->from, err);
	if (!r)
		j->from->alone = true;
	return r ? r : disk_view(d, 0, j->link, true, &j->to, err);
}

static void close_views(struct snap_job *j)
{
	(void)snap_disk_close(j->from, NULL);
	(void)snap_disk_close(j->to, NULL);
	j->from = j->to = NULL;
}

/* What an interrupted fold of link @i into the one below it has left; the top's was ended when it was opened. */
static int recover(struct snap_disk *d, unsigned i, struct err *err)
{
	int r = fold_recover(d->store, d->link[i]->path, err);

	return r ? r : vmdk_desc_set_hex(&d->link[i]->desc, "parentCID", d->link[i - 1]->desc.cid, err);
}

/* Both checks grow with the size of the parent, and neither matters if there is nothing to copy. */
static int check_parent(struct snap_job *j, struct err *err)
{
	struct link *p = j->d->link[j->link - 1];
	struct snap_disk *from;
	int r = disk_view(j->d, j->link, 1, false, &from, err);

	if (r)
		return r;
	if (!fold_is_empty(from))
		r = link_verify(p, j->d->mtx, NULL, err);
	if (!r)
		r = room_for_fold(from, p, NULL, err);
	(void)snap_disk_close(from, NULL);
	return r;
}

/* Whether requests come now or not: nothing writes to the parent but us. */
static int prepare(struct snap_job *j, bool own, fold_guard *guard, struct err *err)
{
	struct snap_disk *d = j->d;
	struct link *c = d->link[j->link], *p = d->link[j->link - 1], *g;
	int r = j->link > 1 ? recover(d, j->link - 1, err) : 0;

	if (!r && !own && !live_one_dir(d, j->link - 1, j->link + 1 < d->n ? 3 : 2))
		r = err_set(err, ERR_REFUSED, "cannot merge into %s: it is in another directory than %s and may have "
			    "other children",
			    p->path, c->path);
	if (!r && !own && disk_is_clone(d, j->link))
		r = err_set(err, ERR_REFUSED, "cannot merge into %s: %s is its linked clone", p->path, c->path);
	g = j->link + 1 < d->n ? d->link[j->link + 1] : NULL;
	if (!r)
		r = guard(d->store, c->path, !g, err);
	if (!r)
		r = clones_find(d->store, p->path, err);
	if (!r && !ss_same_dir(d->store, p->path, c->path))
		r = clones_find(d->store, c->path, err);
	if (!r && g)
		r = recover(d, j->link, err);
	if (!r)
		r = no_children(d->store, c->path, g ? g->path : NULL, err);
	if (!r)
		r = no_children(d->store, p->path, c->path, err);
	if (!r)
		r = link_verify(c, d->mtx, NULL, err);
	if (!r)
		r = check_parent(j, err);
	if (!r)
		r = live_settle(d, err);
	j->marked = !r;
	if (!r)
		r = fold_write_marker(d->store, c->path, p->desc.cid, c->desc.cid, g ? g->path : NULL, err);
	if (!r && !p->embedded)         /* else when it's opened to be written to */
		r = fold_spoil(p, c->path, &j->spoiled, err);
	return r;
}

int fold_live_begin(struct snap_disk *d, unsigned i, bool own, fold_guard *guard, struct snap_job **out, struct err *err)
{
	struct snap_job *j;
	int r;

	if (i < 1 || i >= d->n)
		return err_set(err, ERR_INVALID, "disk %u of %u in the chain has no parent to merge into", i, d->n);
	r = job_new(d, &j, err);
	if (r)
		return r;
	j->fold = true;
	j->link = i;
	r = job_attach(j, err);
	if (r) {
		job_free(j);
		return r;
	}
	r = prepare(j, own, guard, err);
	if (!r)
		r = open_parent(j, err);
	if (!r && d->link[i]->desc.sectors > d->link[i - 1]->desc.sectors)
		r = manage_grow_ahead(d->link[i - 1], d->link[i]->desc.sectors * VMDK_SECTOR, err);
	if (!r && i + 1 < d->n)
		ctk_preload(d->link[i]->ctk);
	live_stop(d);
	if (!r)
		r = open_views(j, err);
	if (!r) {
		j->sectors = j->from->sectors;
		j->mirror = i == d->n - 1;
	}
	if (r && j->spoiled && !d->broken)      /* nothing has been copied */
		(void)fold_unspoil(d->link[i - 1], NULL);
	live_go(d, 0, NULL);
	if (r) {
		snap_job_abort(j);
		return r;
	}
	*out = j;
	return 0;
}

/* The link above has another parent. */
static int repoint(struct link *g, const struct link *p, struct err *err)
{
	MEM_AUTO char *hint = link_hint(g->store, g->path, p->path);
	int r = hint ? vmdk_desc_set(&g->desc, "parentFileNameHint", hint, err) : err_set(err, ERR_NOMEM, "%s", g->path);

	if (!r)
		r = vmdk_desc_set_hex(&g->desc, "parentCID", p->desc.cid, err);
	return r ? r : link_write_desc(g, err);
}

/* Steps 3 to 5; swap is held. */
static int commit(struct snap_job *j, const struct snap_fold_moved *moved, struct err *err)
{
	struct snap_disk *d = j->d;
	struct link *c = d->link[j->link], *p = d->link[j->link - 1];
	uint32_t before = p->desc.cid;
	int r = link_flush(p, err);

	if (!r)
		track_inherit(p, c);
	if (!r && p->ctk && c->ctk)
		r = ctk_fold(p->ctk, c->ctk, err);
	if (!r) {
		j->marked = false;      /* from here on the marker has something to tell */
		r = fold_adopt(j->to, c, err);
	}
	if (!r && p->ctk && p->desc.version != 3) {
		(void)ctk_close(p->ctk, true, NULL);
		p->ctk = NULL;
	}
	if (!r && j->link + 1 < d->n) {
		r = repoint(d->link[j->link + 1], p, err);
		if (r)
			(void)repoint(d->link[j->link + 1], c, NULL);
		return r;
	}
	if (r)                          /* which content id the parent has is seen when it's opened anew */
		return r;
	r = live_tell(moved, p->path, err);
	if (r)
		live_part_top(d);
	else
		(void)fold_write_marker(d->store, c->path, before, c->desc.cid, FOLD_MOVED, NULL);
	return r;
}

/* The link goes from the chain; swap is held.  *gone: what it was. */
static void take_out(struct snap_job *j, struct link **gone)
{
	struct snap_disk *d = j->d;
	bool top = j->link == d->n - 1;

	j->ended = true;
	*gone = d->link[j->link];
	memmove(&d->link[j->link], &d->link[j->link + 1], (d->n - j->link - 1) * sizeof(d->link[0]));
	d->n--;
	d->job = NULL;
	if (top)                        /* what is the top now has been flushed */
		atomic_store(&d->committed, atomic_load(&d->changes));
	close_views(j);
	map_init(d);
}

/* After a long copy the on-disk locks that commit() needs have been released.  This takes them before the pause. */
static void claim_files(const struct snap_job *j)
{
	const struct snap_disk *d = j->d;
	const struct link *c = d->link[j->link], *p = d->link[j->link - 1];

	fold_claim_marker(d->store, c->path);
	if (!p->embedded)
		snap_store_claim(d->store, p->path);
}

int fold_live_end(struct snap_job *j, const struct snap_fold_moved *moved, uint64_t *paused_ns,
		  struct err *err)
{
	struct snap_disk *d = j->d;
	struct link *gone = NULL;
	uint64_t t;
	int r;

	claim_files(j);
	/* most of it, while requests go on */
	pthread_mutex_lock(d->mtx);
	r = link_flush(d->link[j->link - 1], err);
	pthread_mutex_unlock(d->mtx);
	t = live_now_ns();
	live_stop(d);
	if (!r)
		r = job_failure(j, err);        /* of requests since it was asked last */
	if (!r)
		r = commit(j, moved, err);
	if (!r)
		take_out(j, &gone);
	live_go(d, t, paused_ns);
	if (gone) {
		struct vmdk_desc was;
		bool embedded = gone->embedded;
		MEM_AUTO char *path = mem_strdup(gone->path);
		int e = path ? vmdk_desc_copy(&gone->desc, &was, err) : err_set(err, ERR_NOMEM, "fold");

		if (!j->mirror)
			(void)live_reopen_running(d, j->link - 1, false, NULL);
		(void)ctk_close(gone->ctk, false, NULL);        /* its marks are not worth writing */
		gone->ctk = NULL;
		(void)link_close(gone, NULL);
		if (!e) {
			e = remove_link(d->store, path, &was, embedded, err);
			if (!e)
				e = clones_forget(d->store, d->link[j->link - 1]->path, path, err);
			vmdk_desc_fini(&was);
		}
		r = r ? r : e;
	}
	return r;
}

void fold_live_abort(struct snap_job *j)
{
	struct snap_disk *d = j->d;

	live_stop(d);
	close_views(j);
	if (j->marked && !d->broken)
		(void)fold_drop_marker(d->store, d->link[j->link]->path, NULL);
	if (d->link[j->link - 1]->write && !d->broken && !live_reopen(d, j->link - 1, false, NULL))
		live_part_top(d);
	live_go(d, 0, NULL);
}

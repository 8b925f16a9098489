/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Links of a disk in use are opened anew: to be written to, or no more, or because the process that served them, of another
 * volume, has ended.  One that can't be stays in the chain without its files, and the disk is cut off until snap_disk_again().
 */
#include "snapshot/chain/live/live.h"

#include "snapshot/chain/io/ctk.h"

static void replace(struct snap_disk *d, unsigned i, struct link *l)
{
	l->renewed = d->link[i]->renewed && l->write;
	(void)link_close(d->link[i], NULL);
	d->link[i] = l;
}

int live_reopen(struct snap_disk *d, unsigned i, bool write, struct err *err)
{
	struct link *old = d->link[i], *l;
	int r;

	(void)link_shut(old, NULL);     /* if that fails, it's as after a crash */
	r = link_open(d->store, old->path, write ? LINK_WRITE : 0, &l, err);
	if (!r || (write && i + 1 < d->n && !link_open(d->store, old->path, 0, &l, NULL)))
		replace(d, i, l);
	else
		d->broken = -ENOTCONN;
	map_init(d);
	return r;
}

/* Opens link @i a second time, and closes the first.  The pause between the two needs no I/O. */
static int exchange(struct snap_disk *d, unsigned i, unsigned flags)
{
	struct link *old = d->link[i], *l;
	const int r = link_open(d->store, old->path, flags, &l, NULL);

	if (r)
		return r;
	if (l->write)
		ctk_preload(l->ctk);
	live_stop(d);
	d->link[i] = l;
	map_init(d);
	live_go(d, 0, NULL);
	(void)link_close(old, NULL);    /* a failure has the effect of a crash */
	return 0;
}

/* A reader and a writer exclude each other, so a link that takes no locks serves the reads between the two. */
int live_reopen_running(struct snap_disk *d, unsigned i, bool write, struct err *err)
{
	int r = exchange(d, i, LINK_LOOK);

	if (!r)
		r = exchange(d, i, write ? LINK_WRITE : 0);
	if (!r)
		return 0;
	live_stop(d);
	r = live_reopen(d, i, write, err);
	live_go(d, 0, NULL);
	return r;
}

int snap_live_check_unused(struct snap_disk *d, unsigned i, struct err *err)
{
	int r;

	if (exchange(d, i, LINK_LOOK))  /* the merge will report why */
		return 0;
	r = link_check_unused(d->store, d->link[i]->path, err);
	if (exchange(d, i, 0))
		(void)live_reopen_running(d, i, false, NULL);
	return r;
}

void live_part_top(struct snap_disk *d)
{
	struct link *top = disk_top(d);

	if (!d->write || d->n < 2 || top->desc.parent_cid == d->link[d->n - 2]->desc.cid ||
	    vmdk_desc_set_hex(&top->desc, "parentCID", d->link[d->n - 2]->desc.cid, NULL))
		return;
	top->renewed = false;           /* if not now, then before the next write; until then the marker explains it */
	if (!link_renew(top, NULL))
		(void)fold_drop_marker(d->store, top->path, NULL);
}

/* Is @l what link @i was?  What was being done to its descriptor when it was cut off may not have arrived. */
static bool is_same(const struct snap_disk *d, unsigned i, const struct link *l)
{
	const struct link *old = d->link[i];

	if (l->desc.sectors != old->desc.sectors && (old->n || l->desc.sectors > old->desc.sectors))
		return false;
	if (l->desc.cid == old->desc.cid)
		return true;
	return i + 1 < d->n ? l->desc.cid == d->link[i + 1]->desc.parent_cid : !old->renewed && l->desc.cid == l->desc.parent_cid;
}

static int open_again(struct snap_disk *d, unsigned i, struct err *err)
{
	const char *path = d->link[i]->path;
	const bool write = d->write && i + 1 == d->n;
	struct link *l;
	int r = write ? no_children(d->store, path, NULL, err) : 0;

	if (!r)
		r = link_open(d->store, path, write ? LINK_WRITE : 0, &l, err);
	if (r)
		return r;
	if (!is_same(d, i, l)) {
		(void)link_close(l, NULL);
		return err_set(err, ERR_CORRUPT, "%s: cannot reopen: modified after its vmfs-fuse daemon exited", path);
	}
	replace(d, i, l);
	return 0;
}

/* Only where all that was committed is still there. */
static bool top_is_gone(const struct snap_disk *d)
{
	const struct link *top = disk_top(d);
	struct snap_file *f = top->n ? top->ext[0]->file : NULL;

	return !top->n || (f && f->served && f->ops->commit(f, NULL) == -ENOTCONN);
}

int snap_disk_again(struct snap_disk *d, struct err *err)
{
	int r = 0;

	live_stop(d);
	if (d->job || (d->broken && d->broken != -ENOTCONN))
		r = err_set(err, ERR_BUSY, "%s: is being changed", disk_top(d)->path);
	for (unsigned i = 0; i + 1 < d->n && !r; i++)
		r = open_again(d, i, err);
	if (!r && top_is_gone(d)) {
		atomic_fetch_add(&d->epoch, 1);
		r = open_again(d, d->n - 1, err);
	}
	if (!r) {
		d->broken = 0;
		d->sectors = disk_top(d)->desc.sectors;
		live_part_top(d);
	}
	map_init(d);
	live_go(d, 0, NULL);
	return r;
}

bool snap_disk_is_cut_off(const struct snap_disk *d)
{
	return d->broken == -ENOTCONN || top_is_gone(d);
}

unsigned snap_disk_epoch(const struct snap_disk *d)
{
	return atomic_load(&d->epoch);
}

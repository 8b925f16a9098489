/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Finds the damage in a disk's files, and reads around it when the disk is opened with SNAP_OPEN_SALVAGE. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/checked.h"
#include "common/log.h"
#include "common/mem.h"
#include "snapshot/chain/io/disk.h"

#define RETRY_SECTORS 8u

/* A descriptor that was cut off after an extent line is still valid, but the next numbered file gives it away. */
static bool lacks_extent(const struct link *l)
{
	const char *last = l->ext[l->n - 1]->path, *tail = last ? strrchr(last, '-') : NULL;
	MEM_AUTO char *next = NULL;

	if (l->embedded || !tail || (tail[1] != 's' && tail[1] != 'f') || strspn(tail + 2, "0123456789") != 3 ||
	    strcmp(tail + 5, ".vmdk") != 0 || strtoul(tail + 2, NULL, 10) != l->n)
		return false;
	next = str_fmt("%.*s%03zu.vmdk", (int)(tail + 2 - last), last, l->n + 1);
	return next && ss_exists(l->store, next);
}

struct block_map {
	struct ext *e;
	const struct ext_check *c;
	bool reported;
	int r;
};

/* The store has lost track of these bytes of the extent's file. */
static void on_lost_blocks(void *ctx, uint64_t off, uint64_t len)
{
	struct block_map *m = ctx;
	struct ext *e = m->e;
	struct damage d = { .n = e->sectors,
			    .loss = SNAP_LOSS_UNVERIFIED,
			    .why = "the file's block map is damaged, or its blocks are lost" };
	struct ext_run run;

	if (e->flat && !e->ops->find(e, 0, 1, &run, NULL)) {
		const uint64_t first = max_u64(off, run.place), end = min_u64(off + len, run.place + d.n * VMDK_SECTOR);

		if (first >= end)
			return;
		d.sector = (first - run.place) / VMDK_SECTOR;
		d.n = div_up(end - run.place, VMDK_SECTOR) - d.sector;
	} else {
		d.file_off = off;
		d.file_len = len;
	}
	m->reported = true;
	if (!m->r)
		m->r = damage_report(m->c, d, NULL);
}

static int check_block_map(struct ext *e, const struct ext_check *c, struct err *err)
{
	struct block_map m = { .e = e, .c = c };
	const int r = e->file ? sf_verify(e->file, on_lost_blocks, &m, err) : 0;

	if (r != -EUCLEAN)
		return r;
	if (!m.reported)
		on_lost_blocks(&m, 0, UINT64_MAX);
	return m.r ? err_set(err, ERR_NOMEM, "list of damaged ranges") : 0;
}

/* Metadata that cannot be read leaves the whole extent in doubt. */
static int check_extent(struct ext *e, const struct ext_check *c, struct err *err)
{
	const struct damage all = { .n = e->sectors, .loss = SNAP_LOSS_UNVERIFIED, .why = "metadata is unreadable" };
	int r = check_block_map(e, c, err);

	if (!r && e->ops->check)
		r = e->ops->check(e, c, err);
	return copier_is_bad_data(r) ? damage_report(c, all, err) : r;
}

int link_find_damage(struct link *l, struct ext_check c, struct err *err)
{
	int r = 0;

	for (size_t i = 0; i < l->n && !r; i++) {
		struct ext *e = l->ext[i];

		c.file = e->path;
		c.start = l->start[i];
		r = check_extent(e, &c, err);
		if (r && r != -EINTR)
			err_wrap(err, "cannot check %s", e->path);
	}
	if (!r && l->n && lacks_extent(l))
		r = damage_add(c.list,
			       &(struct damage){ .file = l->path,
						 .sector = l->start[l->n],
						 .why = "the descriptor does not list the next extent file" },
			       err);
	damage_sort(c.list);
	return r;
}

int link_verify(struct link *l, pthread_mutex_t *mtx, const struct progress *progress, struct err *err)
{
	struct damage_list list = { 0 };
	char text[ERR_MSG_MAX], more[48] = "";
	int r = link_find_damage(l, (struct ext_check){ .list = &list, .mtx = mtx, .progress = progress }, err);

	if (list.n > 1)
		snprintf(more, sizeof(more), " (and %zu more ranges)", list.n - 1);
	if (!r && list.n)
		r = err_set(err, ERR_CORRUPT, "damaged disk: %s%s; " SALVAGE_ADVICE, damage_text(list.v, text), more);
	mem_free(list.v);
	return r;
}

void disk_warn_of_source(const struct snap_disk *d)
{
	struct err why;

	if (link_surplus_bytes(d->link[0])) {
		(void)link_describe_surplus(d->link[0], &why);
		log_warn("vmdk", "%s; only the disk is read; " SURPLUS_ADVICE, why.msg);
	}
}

int snap_disk_verify(struct snap_disk *d, const struct progress *progress, struct err *err)
{
	int r = 0;

	disk_warn_of_source(d);
	for (unsigned i = 0; i < d->n && !r; i++)
		r = link_verify(d->link[i], d->mtx, progress, err);
	return r;
}

bool link_is_unclean(const struct link *l)
{
	for (size_t i = 0; i < l->n; i++)
		if (l->ext[i]->unclean)
			return true;
	return false;
}

bool snap_disk_is_unclean(const struct snap_disk *d)
{
	return link_is_unclean(disk_top(d));
}

static bool has_doubtful_descriptor(const struct link *l)
{
	struct snap_file *f;
	bool doubtful;

	if (l->embedded || sf_open(l->store, l->path, SNAP_LOOK, &f, NULL))
		return false;
	doubtful = sf_verify(f, NULL, NULL, NULL) == -EUCLEAN;
	sf_close(f);
	return doubtful;
}

static int doubt_all(struct link *l, const char *why, struct err *err)
{
	const struct damage all = { .file = l->path, .n = l->desc.sectors, .loss = SNAP_LOSS_UNVERIFIED, .why = why };

	return damage_add(&l->damage, &all, err);
}

int link_prepare_salvage(struct link *l, struct err *err)
{
	int r = link_find_damage(l, (struct ext_check){ .list = &l->damage }, err);

	if (!r && !l->unclean && link_is_unclean(l))
		r = doubt_all(l,
			      "the VM was running, so its newest writes may be missing (--allow-unclean accepts that)",
			      err);
	if (!r && has_doubtful_descriptor(l))
		r = doubt_all(l, "the descriptor may be incomplete", err);
	for (size_t i = 0; i < l->damage.n && !r; i++)
		if (l->damage.v[i].unreadable)
			r = damage_add(&l->skipped, &l->damage.v[i], err);
	return r;
}

bool link_skips(const struct link *l, uint64_t sector, uint64_t *max, struct ext_run *run)
{
	size_t lo = 0, hi = l->skipped.n;
	const struct damage *d;

	while (lo < hi) {
		const size_t mid = lo + (hi - lo) / 2;

		if (l->skipped.v[mid].sector + l->skipped.v[mid].n <= sector)
			lo = mid + 1;
		else
			hi = mid;
	}
	if (lo == l->skipped.n)
		return false;
	d = &l->skipped.v[lo];
	if (d->sector > sector) {
		*max = min_u64(*max, d->sector - sector);
		return false;
	}
	*run = (struct ext_run){ .kind = d->loss == SNAP_LOSS_ZEROED ? EXT_ZERO : EXT_ABSENT,
				 .n = min_u64(*max, d->sector + d->n - sector) };
	return true;
}

int disk_salvage_read(struct snap_disk *d, const struct hit *hit, uint64_t sector, uint64_t n, void *buf,
		      struct err *err)
{
	struct link *l = d->link[hit->link];
	uint64_t start;
	const struct ext *e = link_ext(l, sector, &start);
	struct damage lost = { .file = e->path, .loss = SNAP_LOSS_ZEROED, .why = "the data is unreadable" };
	int r = 0;

	for (uint64_t at = 0; at < n && !r; at += lost.n) {
		uint8_t *part = (uint8_t *)buf + at * VMDK_SECTOR;

		lost.sector = sector + at;
		lost.n = hit->kind == EXT_DATA ? min_u64(n - at, RETRY_SECTORS - lost.sector % RETRY_SECTORS) : n;
		r = hit->kind != EXT_DATA
			    ? -EUCLEAN
			    : sf_read(e->file, part, (size_t)lost.n * VMDK_SECTOR, hit->place + at * VMDK_SECTOR, err);
		if (!copier_is_bad_data(r))
			continue;
		memset(part, 0, (size_t)lost.n * VMDK_SECTOR);
		pthread_mutex_lock(&d->turn_mtx);
		r = damage_add(&l->damage, &lost, err);
		pthread_mutex_unlock(&d->turn_mtx);
	}
	return r;
}

/* Adds the parts of @part that the delta disks from @above on do not hide. */
static int add_visible(struct snap_disk *d, unsigned above, struct damage part, struct damage_list *out,
		       struct err *err)
{
	const uint64_t end = min_u64(part.sector + part.n, d->sectors);
	struct ext_run run;
	int r = 0;

	if (above == d->n || !part.n)
		return damage_add(out, &part, err);
	for (; part.sector < end && !r; part.sector += run.n) {
		r = link_find(d->link[above], part.sector, end - part.sector, &run, err);
		if (r)
			break;
		part.n = run.n;
		if (run.kind == EXT_ABSENT)
			r = add_visible(d, above + 1, part, out, err);
	}
	return r;
}

int snap_disk_losses(struct snap_disk *d, snap_loss_found *found, void *ctx, struct err *err)
{
	struct damage_list all = { 0 };
	char text[ERR_MSG_MAX];
	int r = 0;

	for (unsigned i = 0; i < d->n; i++) {
		const struct damage_list *list = &d->link[i]->damage;

		for (size_t k = 0; k < list->n && !r; k++)
			r = add_visible(d, list->v[k].file_len ? d->n : i + 1, list->v[k], &all, err);
	}
	damage_sort(&all);
	for (const struct damage *x = all.v; !r && x && x < all.v + all.n; x++)
		found(ctx, &(struct snap_lost_range){ .file = x->file,
						      .off = x->sector * VMDK_SECTOR,
						      .len = x->n * VMDK_SECTOR,
						      .loss = x->loss,
						      .text = damage_text(x, text) });
	mem_free(all.v);
	return r;
}

const char *snap_loss_to_str(enum snap_loss loss)
{
	static const char *const names[] = { [SNAP_LOSS_ZEROED] = "zeroed",
					     [SNAP_LOSS_STALE] = "stale",
					     [SNAP_LOSS_UNVERIFIED] = "unverified" };

	return names[loss];
}

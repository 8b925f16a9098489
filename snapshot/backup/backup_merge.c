/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Backups that aren't wanted any more are merged into the next one that stays, S, whatever of them it needs.  What S shows
 * is the same all the time, so that it can be read, and have children, at any of these steps:
 *
 *	0. what S will have is found out, with its checksums; is there room, and does nobody read?  Until here nothing changes
 *	1. a mark names what goes ("B0005.merge")
 *	2. S gets a new manifest, which needs none of them: that decides it
 *	3. they become void, the newest first
 *	4. each disk of S, by itself:
 *	   down, where the lowest of theirs is a full one or has more than that of S: what S and those between have is copied
 *	   into the lowest, which S hides meanwhile; it takes the place of S's disk (rename_files())
 *	   up, else: what S's disk reads from theirs is copied into it; its parent is the one below them from then on
 *	5. their files go, then the mark
 *
 * An interrupted one is undone before 2, and else gone on with, from what descriptors say.
 */
#include <string.h>

#include "common/checked.h"
#include "snapshot/backup/backup.h"

int merge_end(struct repo *repo, const struct repo_merge *merge, const struct progress *progress, struct err *err)
{
	const struct repo_merge m = *merge;     /* which may be the one that is forgotten */
	json_t *manifest = NULL, *disk;
	size_t i;
	int r = 0;

	for (size_t k = 0; k < m.n && !r; k++)
		r = repo_void(repo, m.from[k], err);
	if (!r)
		r = manifest_load(repo, m.into, &manifest, err);
	json_array_foreach(json_object_get(manifest, "disks"), i, disk) {
		MEM_AUTO char *top = str_fmt("%s/%s", repo->dir, js_text(disk, "file"));

		if (!r)
			r = top ? merge_disk(repo, top, &m, progress, err) : err_set(err, ERR_NOMEM, "merge");
	}
	json_decref(manifest);
	for (size_t k = 0; k < m.n && !r; k++)
		r = repo_remove_files(repo, m.from[k], err);
	if (!r)
		return merge_forget(repo, m.into, err);
	err_wrap(err, "%s: backup %u is intact, but a merge was interrupted; finish it with 'vmfs backup clean'",
		 repo->dir, m.into);
	return r;
}

int merges_end(struct repo *repo, const struct progress *progress, struct err *err)
{
	int r = 0;

	while (repo->nmerges && !r)
		r = merge_end(repo, &repo->merge[0], progress, err);
	return r;
}

int merges_settle(struct repo *repo, struct err *err)
{
	int r = 0;

	for (size_t i = repo->nmerges; i-- > 0 && !r;) {
		const struct repo_merge m = repo->merge[i];
		json_t *manifest;

		r = manifest_load(repo, m.into, &manifest, err);
		if (r)
			break;
		if (merge_has(&m, (uint32_t)js_num(manifest, "parent")))
			r = merge_forget(repo, m.into, err);
		else
			for (size_t k = 0; k < m.n && !r; k++)
				r = repo_void(repo, m.from[k], err);
		json_decref(manifest);
	}
	return r;
}

/* ---- is it in use? ---- */

int backup_is_free(struct repo *repo, uint32_t id, bool goes, uint32_t above, struct err *err)
{
	json_t *m, *next = NULL, *disk;
	size_t i;
	int r = manifest_load(repo, id, &m, NULL);

	if (r)                          /* nothing is known of it */
		return 0;
	if (above)
		r = manifest_load(repo, above, &next, err);
	json_array_foreach(json_object_get(m, "disks"), i, disk) {
		const json_t *on = disk_at(json_object_get(next, "disks"), js_text(disk, "node"));
		MEM_AUTO char *path = str_fmt("%s/%s", repo->dir, js_text(disk, "file"));
		MEM_AUTO char *child = on ? str_fmt("%s/%s", repo->dir, js_text(on, "file")) : NULL;
		struct link *l;

		if (r)
			break;
		if (!path || (on && !child))
			r = err_set(err, ERR_NOMEM, "%s", repo->dir);
		else if (goes)
			r = no_readers(repo->s, path, child, err);
		if (r == -ENOENT || r == -EUCLEAN)      /* what is damaged may go */
			r = 0;
		if (r)
			break;
		r = link_open(repo->s, path, LINK_WRITE, &l, err);
		if (!r)
			(void)link_close(l, NULL);
		r = r == -EBUSY ? r : 0;
	}
	json_decref(next);
	json_decref(m);
	return r;
}

/* ---- what it will have ---- */

struct merged { json_t *disk; struct areas areas; bool full; };

static int open_of(const struct repo *repo, const json_t *disk, struct snap_disk **d, struct err *err)
{
	MEM_AUTO char *path = str_fmt("%s/%s", repo->dir, js_text(disk, "file"));

	return path ? snap_disk_open(repo->s, path, 0, d, err) : err_set(err, ERR_NOMEM, "%s", repo->dir);
}

/* What backup @id has; *parent: what that needs.  *more: disks need that, too. */
static int add_backup(struct repo *repo, uint32_t id, struct merged *d, size_t n, uint32_t *parent, bool *more,
		      const struct progress *progress, uint64_t *damaged, struct err *err)
{
	json_t *m;
	int r = manifest_load(repo, id, &m, err);

	*more = false;
	if (r)
		return r;
	*parent = (uint32_t)js_num(m, "parent");
	for (size_t i = 0; i < n && !r; i++) {
		const char *node = js_text(d[i].disk, "node");
		const json_t *disk = disk_at(json_object_get(m, "disks"), node);
		struct snap_disk *older;

		if (d[i].full)
			continue;
		r = manifest_note_changes(d[i].disk, m, json_object_get(d[i].disk, "areas"), err);
		if (r)
			break;
		r = disk && js_num(disk, "bytes") == js_num(d[i].disk, "bytes") ? open_of(repo, disk, &older, err) :
		    err_set(err, ERR_CORRUPT, "backup %u has no disk %s of that size", id, node);
		if (r)
			break;
		r = link_verify(disk_top(older), NULL, NULL, err) ?: areas_add_older(&d[i].areas, disk, older, progress, damaged, err);
		(void)snap_disk_close(older, NULL);
		d[i].full = json_is_true(json_object_get(disk, "full"));
		*more = *more || !d[i].full;
	}
	json_decref(m);
	return r;
}

static int save_disk(struct repo *repo, struct merged *d, const struct progress *progress, uint64_t *damaged,
		     struct err *err)
{
	struct snap_disk *now;
	int r = open_of(repo, d->disk, &now, err);

	if (r)
		return r;
	r = areas_join(&d->areas, now, d->full, progress, damaged, err);
	(void)snap_disk_close(now, NULL);
	if (!r)
		r = areas_save(&d->areas, d->disk, err);
	if (!r)
		json_object_set_new(d->disk, "full", json_boolean(d->full));
	return r;
}

/* @m is that of backup @g->into, and becomes what it will be. */
static int make_manifest(struct repo *repo, json_t *m, struct repo_merge *g, const struct progress *progress,
			 uint64_t *damaged, struct err *err)
{
	json_t *disks = json_object_get(m, "disks"), *disk;
	MEM_AUTO struct merged *d = mem_calloc(json_array_size(disks) + 1, sizeof(*d));
	uint32_t parent = 0;
	bool more = true;
	size_t i, n = 0, k = 0;
	int r = d ? 0 : err_set(err, ERR_NOMEM, "merge");

	json_array_foreach(disks, i, disk) {
		if (r || json_is_true(json_object_get(disk, "full")))
			continue;
		d[n].disk = disk;
		r = areas_load(&d[n++].areas, disk, err);
	}
	for (; k < g->n && more && !r; k++)
		r = add_backup(repo, g->from[k], d, n, &parent, &more, progress, damaged, err);
	g->n = r ? g->n : k;
	for (i = 0; i < n; i++) {
		if (!r)
			r = save_disk(repo, &d[i], progress, damaged, err);
		mem_free(d[i].areas.v);
	}
	if (more)
		json_object_set_new(m, "parent", json_integer((json_int_t)parent));
	else
		json_object_del(m, "parent");
	return r;
}

static int look_at_disks(struct repo *repo, const json_t *m, const struct repo_merge *g, struct err *err)
{
	uint64_t coming = 0;
	json_t *disk;
	size_t i;
	int r = backup_is_free(repo, g->into, false, 0, err);

	for (size_t k = 0; k < g->n && !r; k++)
		r = backup_is_free(repo, g->from[k], true, k ? g->from[k - 1] : g->into, err);
	json_array_foreach(json_object_get(m, "disks"), i, disk) {
		MEM_AUTO char *top = str_fmt("%s/%s", repo->dir, js_text(disk, "file"));

		if (!r)
			r = top ? merge_disk_room(repo->s, top, g, &coming, err) : err_set(err, ERR_NOMEM, "merge");
	}
	return r;
}

static void keep_first(void *ctx, const char *what)
{
	struct err *first = ctx;

	if (!first->errnum)
		(void)err_set(first, ERR_CORRUPT, "%s", what);
}

/* Something did not match: find and record which backup it was. */
static int refuse(struct repo *repo, const struct repo_merge *g, const struct progress *progress, struct err *err)
{
	struct err first = { .errnum = 0 };
	int r = 0;

	for (size_t k = 0; k < g->n && !r; k++)
		r = backup_verify_one(repo, g->from[k], progress, keep_first, &first, err);
	return r ?: err_set(err, ERR_CORRUPT, "%s: cannot merge into backup %u: %s; take a new backup, then remove the "
			    "damaged one together with those that need it", repo->dir, g->into,
			    first.errnum ? first.msg : "its disks do not match their manifests");
}

int merge_begin(struct repo *repo, struct repo_merge *g, const struct progress *progress, struct err *err)
{
	uint64_t damaged = 0;
	json_t *m;
	int r = manifest_load(repo, g->into, &m, err);

	if (r)
		return r;
	r = make_manifest(repo, m, g, progress, &damaged, err);
	if (r == -EUCLEAN || (!r && damaged))
		r = refuse(repo, g, progress, err);
	if (!r)
		r = look_at_disks(repo, m, g, err);
	if (!r)
		r = merge_note(repo, g, err);
	if (!r) {
		r = manifest_save(repo, g->into, m, err);
		if (r)
			(void)merges_settle(repo, NULL);
	}
	json_decref(m);
	return r;
}

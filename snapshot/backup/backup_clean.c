/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A directory of backups becomes what it should be: what was interrupted is ended, what is lost is made anew if it can be. */
#include <stdio.h>
#include <stdlib.h>

#include "snapshot/backup/backup.h"

struct clean {
	struct repo repo;
	const struct progress *progress;
	snap_found *found;
	void *ctx;
	uint64_t *problems;
};

/* Is there more to do than to remove files?  Others may read meanwhile. */
static int needs_more(struct repo *repo, bool *yes, struct err *err)
{
	struct repo_needs needs;
	int r = needs_find(repo, &needs, err);

	*yes = repo->nmerges || repo->bad_marks || needs.n;
	mem_free(needs.id);
	for (size_t i = 0; i < repo->n && !r && !*yes; i++) {
		json_t *m;

		if (manifest_load(repo, repo->id[i], &m, NULL)) {
			*yes = true;
			break;
		}
		r = mark_is_lost(repo, repo->id[i], m, yes, err);
		json_decref(m);
	}
	return r;
}

static int remake_one(struct clean *c, uint32_t id, struct err *err)
{
	MEM_AUTO char *path = repo_path(&c->repo, id, ".json");
	const char *why = path && ss_exists(c->repo.s, path) ? "damaged" : "lost";
	char text[ERR_MSG_MAX + 200];
	struct err e;
	int r;

	err_clear(&e);
	r = manifest_remake(&c->repo, id, c->progress, &e);
	if (r == -EINTR || r == -ENOMEM || r == -ENOSPC) {
		if (err)
			*err = e;
		return r;
	}
	if (r) {
		++*c->problems;
		snprintf(text, sizeof(text), "the manifest of backup %u is %s, and cannot be rebuilt: %s", id, why, e.msg);
	} else {
		snprintf(text, sizeof(text), "the manifest of backup %u was %s, and has been rebuilt from its disks: "
					     "earlier damage to them cannot be detected", id, why);
	}
	if (c->found)
		c->found(c->ctx, text);
	return 0;
}

static int by_id(const void *a, const void *b)
{
	uint32_t x = *(const uint32_t *)a, y = *(const uint32_t *)b;

	return x < y ? -1 : x > y;
}

/* The oldest first. */
static int remake_all(struct clean *c, struct err *err)
{
	struct repo_needs lost;
	int r = needs_find(&c->repo, &lost, err);

	if (!r && lost.n)
		qsort(lost.id, lost.n, sizeof(*lost.id), by_id);
	for (size_t i = 0; i < lost.n && !r; i++)
		if (!repo_is_merged(&c->repo, lost.id[i]))
			r = remake_one(c, lost.id[i], err);
	mem_free(lost.id);
	for (size_t i = 0; i < c->repo.n && !r; i++) {
		json_t *m;

		if (!manifest_load(&c->repo, c->repo.id[i], &m, NULL))
			json_decref(m);
		else
			r = remake_one(c, c->repo.id[i], err);
	}
	return r;
}

static int mend(struct clean *c, struct err *err)
{
	int r = mend_marks(&c->repo, err);

	if (!r)
		r = remake_all(c, err);
	if (!r)
		r = merges_settle(&c->repo, err);
	return r ? r : merges_end(&c->repo, true, c->progress, err);
}

int snap_backup_clean(struct snap_store *s, const char *dir, const struct progress *progress, snap_found *found, void *ctx,
		      uint64_t *problems, struct err *err)
{
	struct clean c = { .progress = progress, .found = found, .ctx = ctx, .problems = problems };
	bool more;
	int r = repo_open(s, dir, REPO_TIDY, &c.repo, err);

	*problems = 0;
	if (r)
		return r;
	r = needs_more(&c.repo, &more, err);
	repo_close(&c.repo);
	if (r || !more)
		return r;
	r = repo_open(s, dir, REPO_REMOVE, &c.repo, err);
	if (r)
		return r;
	r = mend(&c, err);
	repo_close(&c.repo);
	return r;
}

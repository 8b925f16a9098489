/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "snapshot/backup/instant.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/checked.h"
#include "common/str.h"

#define READ_LOCK_NAME "lunette-restore.lock"   /* who reads backups keeps others from removing them */
#define MERGE_MAX ((size_t)1024)        /* bytes of a mark */

/* ---- the directory ---- */

char *repo_path(const struct repo *r, uint32_t id, const char *suffix)
{
	return str_fmt("%s/B%04u%s", r->dir, id, suffix);
}

bool repo_has(const struct repo *r, uint32_t id)
{
	for (size_t i = 0; i < r->n; i++)
		if (r->id[i] == id)
			return true;
	return false;
}

struct seen { struct repo *r; size_t nmerges; bool failed; };

static int by_id(const void *a, const void *b)
{
	uint32_t x = *(const uint32_t *)a, y = *(const uint32_t *)b;

	return x < y ? -1 : x > y;
}

struct disk_search { uint32_t id; bool found; };

static bool see_disk(void *ctx, const char *name)
{
	struct disk_search *d = ctx;
	const char *rest;

	d->found = repo_id_of(name, &rest) == d->id && repo_is_disk(rest);
	return !d->found;
}

static bool has_file(const struct repo *r, uint32_t id, const char *suffix)
{
	MEM_AUTO char *path = repo_path(r, id, suffix);

	return path && ss_exists(r->s, path);
}

/* The mark is looked for first: who removes a backup meanwhile removes that last. */
bool repo_is_lost(const struct repo *r, uint32_t id)
{
	struct disk_search d = { .id = id };

	return !has_file(r, id, BACKUP_VOID) && !r->s->ops->list(r->s, r->dir, see_disk, &d, NULL) && d.found;
}

static bool see_backup(void *ctx, const char *name)
{
	struct seen *c = ctx;
	const char *rest;
	uint32_t id = repo_id_of(name, &rest), *p;

	if (id && strcmp(rest, ".merge") == 0)
		c->nmerges++;
	if (!id || repo_has(c->r, id))
		return true;
	if (strcmp(rest, ".json") != 0 && (!repo_is_disk(rest) || has_file(c->r, id, BACKUP_VOID)))
		return true;
	p = mem_realloc(c->r->id, (c->r->n + 1) * sizeof(*p));
	if (!p) {
		c->failed = true;
		return false;
	}
	c->r->id = p;
	p[c->r->n++] = id;
	return true;
}

bool repo_is_merged(const struct repo *r, uint32_t id)
{
	for (size_t i = 0; i < r->nmerges; i++)
		if (merge_has(&r->merge[i], id))
			return true;
	return false;
}

/* @write: make it if it isn't there. */
static int take(struct repo *r, const char *name, bool write, struct snap_file **lock, struct err *err)
{
	MEM_AUTO char *path = str_fmt("%s/%s", r->dir, name);
	struct snap_file *f;
	int e = path ? sf_open(r->s, path, write ? SNAP_WRITE : 0, lock, err) : err_set(err, ERR_NOMEM, "%s", r->dir);

	if (e != -ENOENT)
		return e;
	e = sf_open(r->s, path, SNAP_WRITE | SNAP_CREATE, &f, err);
	if (!e && write)
		*lock = f;
	else if (!e)
		sf_close(f);
	return (e || write) && e != -EEXIST ? e : sf_open(r->s, path, write ? SNAP_WRITE : 0, lock, err);
}

/* Nothing is made where there have never been any. */
static int check_any(struct repo *r, struct err *err)
{
	MEM_AUTO char *lock = str_fmt("%s/" BACKUP_LOCK, r->dir);
	struct seen c = { .r = r };
	int e = r->s->ops->list(r->s, r->dir, see_backup, &c, err);

	if (!e && (c.failed || !lock))
		e = err_set(err, ERR_NOMEM, "%s", r->dir);
	if (!e && !r->n && !ss_exists(r->s, lock))
		e = err_set(err, ERR_NOT_FOUND, "%s: there are no backups", r->dir);
	r->n = 0;
	return e;
}

static int take_to_write(struct repo *r, enum repo_use use, struct err *err)
{
	int e = use == REPO_ADD ? r->s->ops->mkdir(r->s, r->dir, err) : check_any(r, err);

	if (e && e != -EEXIST)
		return e;
	e = take(r, BACKUP_LOCK, true, &r->lock, err);
	if (e == -EBUSY)
		return err_set(err, ERR_BUSY, "%s: another process is creating or removing backups; try again later", r->dir);
	if (!e)                         /* made with the directory: who reads may not be allowed to */
		e = take(r, READ_LOCK_NAME, use == REPO_REMOVE, &r->read_lock, err);
	if (!e && use == REPO_REMOVE)
		return instant_check_pins(r, err);
	if (use != REPO_REMOVE) {
		sf_close(r->read_lock);
		r->read_lock = NULL;
	}
	return e != -EBUSY ? e : err_set(err, ERR_BUSY, "%s: backups are being restored or verified from there", r->dir);
}

/* Nobody removes anything where nobody can write. */
static int take_to_read(struct repo *r, struct err *err)
{
	int e = take(r, READ_LOCK_NAME, false, &r->read_lock, err);

	if (e == -EBUSY)
		return err_set(err, ERR_BUSY, "%s: backups are being removed there; wait, or stop the removal and "
			       "resume it later", r->dir);
	return e == -EROFS || e == -EACCES || e == -EPERM || e == -ENOENT ? 0 : e;
}

/* Two equal lines: a mark that says something else than was written would take other backups with it. */
static size_t mark_text(const struct repo_merge *m, char text[MERGE_MAX])
{
	size_t at = 0;

	for (unsigned line = 0; line < 2; line++)
		for (size_t i = 0; i < m->n; i++)
			at += (size_t)snprintf(text + at, MERGE_MAX - at, "%u%c", m->from[i], i + 1 < m->n ? ' ' : '\n');
	return at;
}

static int load_merge(struct repo *r, uint32_t into, struct err *err)
{
	MEM_AUTO char *path = repo_path(r, into, ".merge"), *text = NULL;
	struct repo_merge *m = &r->merge[r->nmerges];
	char is[MERGE_MAX], *at, *end;
	size_t len;
	int e = path ? ss_read_file(r->s, path, MERGE_MAX, &text, &len, err) : err_set(err, ERR_NOMEM, "%s", r->dir);

	if (e == -ENOENT || e == -ENOMEM)
		return e == -ENOENT ? 0 : e;
	*m = (struct repo_merge){ .into = into };
	for (at = text; !e && m->n < SNAP_MAX_LINKS; at = end) {
		unsigned long v = strtoul(at, &end, 10);

		if (end == at || !v || v >= into)
			break;
		m->from[m->n++] = (uint32_t)v;
		if (*end == '\n')
			break;
	}
	if (!e && m->n && mark_text(m, is) == len && memcmp(is, text, len) == 0)
		r->nmerges++;
	else
		r->bad_marks = true;
	return 0;
}

/* Of backups that there are: with another one its mark goes, too. */
static int load_merges(struct repo *r, size_t n, struct err *err)
{
	int e = 0;

	r->merge = mem_calloc(n + 1, sizeof(*r->merge));
	if (!r->merge)
		return err_set(err, ERR_NOMEM, "%s", r->dir);
	for (size_t i = 0; i < r->n && !e && r->nmerges < n; i++)
		e = load_merge(r, r->id[i], err);
	return e;
}

int repo_open(struct snap_store *s, const char *dir, enum repo_use use, struct repo *r, struct err *err)
{
	const bool write = use >= REPO_ADD;
	struct seen c = { .r = r };
	int e;

	*r = (struct repo){ .s = s, .dir = dir };
	e = write ? take_to_write(r, use, err) : 0;
	if (r->lock)
		s->reread_dir = dir;
	if (!e)
		e = s->ops->list(s, dir, see_backup, &c, err);
	if (!e && use == REPO_READ && r->n) {   /* where there is nothing, nothing is made */
		e = take_to_read(r, err);
		r->n = 0;                       /* as it is now that nothing goes */
		if (!e)
			e = s->ops->list(s, dir, see_backup, &c, err);
	}
	if (!e && c.failed)
		e = err_set(err, ERR_NOMEM, "%s", dir);
	if (!e && r->n)
		qsort(r->id, r->n, sizeof(*r->id), by_id);
	if (!e && write)
		e = load_merges(r, c.nmerges, err);
	if (!e && write)
		e = repo_remove_left(r, err);
	if (e)
		repo_close(r);
	return e;
}

void repo_forget(struct repo *r, uint32_t id)
{
	size_t n = 0;

	for (size_t i = 0; i < r->n; i++)
		if (r->id[i] != id)
			r->id[n++] = r->id[i];
	r->n = n;
}

/* A manifest becomes the mark, which takes no room. */
int repo_void(struct repo *r, uint32_t id, struct err *err)
{
	MEM_AUTO char *manifest = repo_path(r, id, ".json"), *mark = repo_path(r, id, BACKUP_VOID);
	int e = manifest && mark ? r->s->ops->rename(r->s, manifest, mark, err) : err_set(err, ERR_NOMEM, "%s", r->dir);

	if (e == -ENOENT && !ss_exists(r->s, mark))
		e = ss_replace_file(r->s, mark, "", 0, err);
	else if (!e || e == -ENOENT)
		e = ss_sync_dir_of(r->s, mark, err);
	if (!e)
		repo_forget(r, id);
	return e;
}

void repo_close(struct repo *r)
{
	if (r->lock)
		r->s->reread_dir = NULL;
	sf_close(r->read_lock);
	sf_close(r->lock);
	mem_free(r->id);
	mem_free(r->merge);
	*r = (struct repo){ .s = r->s, .dir = r->dir };
}

/* ---- merges ---- */

bool merge_has(const struct repo_merge *m, uint32_t id)
{
	for (size_t i = 0; i < m->n; i++)
		if (m->from[i] == id)
			return true;
	return false;
}

int merge_note(struct repo *r, const struct repo_merge *m, struct err *err)
{
	MEM_AUTO char *path = repo_path(r, m->into, ".merge");
	char text[MERGE_MAX];
	struct repo_merge *v = mem_realloc(r->merge, (r->nmerges + 1) * sizeof(*v));

	if (v)
		r->merge = v;
	if (!path || !v)
		return err_set(err, ERR_NOMEM, "%s", r->dir);
	v[r->nmerges++] = *m;
	return ss_replace_file(r->s, path, text, mark_text(m, text), err);
}

int merge_forget(struct repo *r, uint32_t into, struct err *err)
{
	size_t n = 0;

	for (size_t i = 0; i < r->nmerges; i++)
		if (r->merge[i].into != into)
			r->merge[n++] = r->merge[i];
	r->nmerges = n;
	return repo_unlink(r, into, ".merge", err);
}

int repo_unlink(struct repo *r, uint32_t id, const char *suffix, struct err *err)
{
	MEM_AUTO char *path = repo_path(r, id, suffix);
	int e = path ? r->s->ops->unlink(r->s, path, err) : err_set(err, ERR_NOMEM, "%s", r->dir);

	return e && e != -ENOENT ? e : ss_sync_dir_of(r->s, path, err);
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Files in a directory of backups: which are ours, and which of these no backup needs any more.  Disks go only if a mark
 * says that their backup is void, which goes after them, and not while another disk there reads from them.
 */
#include <fnmatch.h>
#include <stdlib.h>
#include <string.h>

#include "common/checked.h"
#include "common/str.h"
#include "snapshot/backup/areas/areas.h"

#define MAX_ID 999999u

/* ---- names ---- */

/* Behind a disk's name while something is done with it. */
static bool is_mark(const char *rest)
{
	static const char *const mark[] = { ".new~", ".begun~", ".part~", ".deleted~", ".renamed~", ".fold", ".snap", ".clones" };
	size_t i = 0;

	while (*rest && i < ARRAY_LEN(mark)) {
		size_t n = strlen(mark[i]);

		if (strncmp(rest, mark[i], n) == 0) {
			rest += n;
			i = 0;
		} else {
			i++;
		}
	}
	return !*rest;
}

/* "scsi0-0" in "-scsi0-0.vmdk"; NULL: something else. */
static const char *after_node(const char *rest)
{
	static const char *const digits = "0123456789";
	size_t n = strspn(rest + 1, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"), k = strspn(rest + 1 + n, digits);

	rest += 1 + n + k;
	if (!n || !k || *rest != '-' || !strspn(rest + 1, digits))
		return NULL;
	return rest + 1 + strspn(rest + 1, digits);
}

bool repo_is_disk(const char *rest)
{
	const char *end = *rest == '-' ? after_node(rest) : NULL;

	return end && strcmp(end, ".vmdk") == 0;
}

/* "-scsi0-0.vmdk", "-scsi0-0-flat.vmdk", "-scsi0-0-1-sesparse.vmdk" (rename.c), and their marks. */
static bool is_of_disk(const char *rest)
{
	static const char *const kind[] = { "-flat", "-sesparse" };
	const char *end = after_node(rest);

	if (!end)
		return false;
	while (*end == '-' && strspn(end + 1, "0123456789"))
		end += 1 + strspn(end + 1, "0123456789");
	for (size_t i = 0; i < ARRAY_LEN(kind); i++)
		if (strncmp(end, kind[i], strlen(kind[i])) == 0) {
			end += strlen(kind[i]);
			break;
		}
	return strncmp(end, ".vmdk", 5) == 0 && is_mark(end + 5);
}

static bool is_ours(const char *rest)
{
	static const char *const file[] = { ".json", ".vmx", ".nvram", ".efivars", ".secure.efivars", ".tpm", ".merge",
					    BACKUP_VOID, BACKUP_DAMAGED, BACKUP_HELD };

	if (!fnmatch(AREA_FILE_PATTERN, rest, FNM_EXTMATCH))
		return true;
	for (size_t i = 0; i < ARRAY_LEN(file); i++) {
		size_t n = strlen(file[i]);

		if (strncmp(rest, file[i], n) == 0)
			return !rest[n] || strcmp(rest + n, ".new~") == 0;
	}
	return *rest == '-' && is_of_disk(rest);
}

uint32_t repo_id_of(const char *name, const char **rest)
{
	size_t n = *name == 'B' ? strspn(name + 1, "0123456789") : 0;
	unsigned long v = n >= 4 && n <= 6 && (n == 4 || name[1] != '0') ? strtoul(name + 1, NULL, 10) : 0;

	*rest = name + (n ? 1 + n : 0);
	return v && v <= MAX_ID && is_ours(*rest) ? (uint32_t)v : 0;
}

/* ---- what disks need ---- */

struct look { struct repo *r; struct repo_needs *needs; bool failed; };

bool needs_has(const struct repo_needs *n, uint32_t id)
{
	for (size_t i = 0; i < n->n; i++)
		if (n->id[i] == id)
			return true;
	return id < n->below;
}

static bool add_need(struct repo_needs *n, uint32_t id)
{
	uint32_t *v;

	if (needs_has(n, id))
		return true;
	v = mem_realloc(n->id, (n->n + 1) * sizeof(*v));
	if (!v)
		return false;
	n->id = v;
	v[n->n++] = id;
	return true;
}

/* A disk that stays, and all that it reads from. */
static bool see_disk(void *ctx, const char *name)
{
	struct look *l = ctx;
	const char *rest;
	const uint32_t id = repo_id_of(name, &rest);
	char *at;

	if (id ? !repo_has(l->r, id) || !repo_is_disk(rest) : !str_ends_nocase(name, ".vmdk"))
		return true;
	at = str_fmt("%s/%s", l->r->dir, name);
	l->failed = !at;
	for (unsigned n = 0; at && n < SNAP_MAX_LINKS; n++) {
		char *parent = NULL;
		int r = link_parent(l->r->s, at, &parent, NULL);
		uint32_t of = parent ? repo_id_of(path_basename(parent), &rest) : 0;

		if (r && id > l->needs->below)  /* files that aren't ours may be anything */
			l->needs->below = id;
		l->failed = l->failed || r == -ENOMEM || (of && !repo_has(l->r, of) && !add_need(l->needs, of));
		mem_free(at);
		at = parent;
	}
	mem_free(at);
	return !l->failed;
}

int needs_find(struct repo *r, struct repo_needs *n, struct err *err)
{
	struct look l = { .r = r, .needs = n };
	int e;

	*n = (struct repo_needs){ .n = 0 };
	e = r->s->ops->list(r->s, r->dir, see_disk, &l, err);
	return e || !l.failed ? e : err_set(err, ERR_NOMEM, "%s", r->dir);
}

/* ---- what goes ---- */

struct collect {
	struct repo *r;
	uint32_t only;                  /* not 0: files of this one */
	char **file;
	size_t n;
	bool unknown;                   /* some are of backups without a manifest */
	bool failed;
};

/* Those that were going to replace others go, too, and the mark of a backup that has become whole. */
static bool see_file(void *ctx, const char *name)
{
	struct collect *c = ctx;
	const char *rest;
	const uint32_t id = repo_id_of(name, &rest);
	const bool stale = str_ends_nocase(name, ".new~") || (strcmp(rest, BACKUP_VOID) == 0 && repo_has(c->r, id));
	char **p;

	if (!id || (c->only ? id != c->only : !stale && (repo_has(c->r, id) || repo_is_merged(c->r, id))))
		return true;
	c->unknown = c->unknown || (!stale && !c->only);
	p = mem_realloc(c->file, (c->n + 1) * sizeof(char *));
	if (p)
		c->file = p;
	if (!p || !(p[c->n] = str_fmt("%s/%s", c->r->dir, name))) {
		c->failed = true;
		return false;
	}
	c->n++;
	return true;
}

/* @marks: those that say that a backup is void; else all others. */
static int remove_unneeded(const struct collect *c, const struct repo_needs *needs, bool marks, struct err *err)
{
	int e = 0;

	for (size_t i = 0; i < c->n && !e; i++) {
		const char *rest;
		const uint32_t id = repo_id_of(path_basename(c->file[i]), &rest);

		if (marks == (strcmp(rest, BACKUP_VOID) == 0) && !needs_has(needs, id))
			e = c->r->s->ops->unlink(c->r->s, c->file[i], err);
	}
	return e;
}

static int remove_collected(struct repo *r, uint32_t only, struct err *err)
{
	struct collect c = { .r = r, .only = only };
	struct repo_needs needs = { .n = 0 };
	int e = r->s->ops->list(r->s, r->dir, see_file, &c, err);

	if (!e && c.failed)
		e = err_set(err, ERR_NOMEM, "%s", r->dir);
	if (!e && c.unknown)
		e = needs_find(r, &needs, err);
	if (!e)
		e = remove_unneeded(&c, &needs, false, err);
	if (!e && c.n)
		e = r->s->ops->sync(r->s, r->dir, err);
	if (!e)
		e = remove_unneeded(&c, &needs, true, err);
	for (size_t i = 0; i < c.n; i++)
		mem_free(c.file[i]);
	mem_free(c.file);
	mem_free(needs.id);
	return e;
}

int repo_remove_left(struct repo *r, struct err *err)
{
	return remove_collected(r, 0, err);
}

int repo_remove_files(struct repo *r, uint32_t id, struct err *err)
{
	return remove_collected(r, id, err);
}

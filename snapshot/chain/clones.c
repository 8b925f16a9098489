/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Linked clones in other directories than their parent's.  "NAME.vmdk.clones" lists them, each in a line as it's found from
 * there; those that are gone, or other disks now, don't matter.  Who makes one here notes it.  ESX doesn't: before a
 * parent changes, its clones are looked for where machines lie.
 */
#include <string.h>

#include "common/checked.h"
#include "common/mem.h"
#include "snapshot/chain/manage.h"

#define LIST_MAX ((size_t)1 << 20)

int clones_read(struct snap_store *s, const char *path, char **text, struct err *err)
{
	MEM_AUTO char *name = str_fmt("%s.clones", path);
	size_t len;

	*text = NULL;
	if (!name)
		return err_set(err, ERR_NOMEM, "%s", path);
	return ss_exists(s, name) ? ss_read_file(s, name, LIST_MAX, text, &len, err) : 0;
}

static bool has_line(const char *text, const char *line)
{
	const size_t n = strlen(line);

	for (const char *at = text; at && (at = strstr(at, line)) != NULL; at++)
		if ((at == text || at[-1] == '\n') && at[n] == '\n')
			return true;
	return false;
}

static int add_line(struct snap_store *s, const char *path, const char *clone, struct err *err)
{
	MEM_AUTO char *name = str_fmt("%s.clones", path), *old = NULL, *all = NULL;
	int r = name ? clones_read(s, path, &old, err) : err_set(err, ERR_NOMEM, "%s", path);

	if (r || has_line(old, clone))
		return r;
	all = str_fmt("%s%s\n", old ? old : "", clone);
	return all ? ss_replace_file(s, name, all, strlen(all), err) : err_set(err, ERR_NOMEM, "%s", path);
}

static int remove_lines(struct snap_store *s, const char *path, const char *clone, struct err *err)
{
	MEM_AUTO char *name = str_fmt("%s.clones", path), *old = NULL, *rest = mem_strdup("");
	int r = name && rest ? clones_read(s, path, &old, err) : err_set(err, ERR_NOMEM, "%s", path);
	char *next = old, *line;

	if (r || !old)
		return r;
	while ((line = strsep(&next, "\n")) != NULL) {
		MEM_AUTO char *at = *line ? snap_resolve(s, path, line) : NULL;
		const bool gone = !at || ss_is_link(s, at, clone) || (!ss_exists(s, at) && ss_dir_is_there(s, at));
		char *more = gone ? NULL : str_fmt("%s%s\n", rest, line);

		if (*line && (!at || (!gone && !more)))
			return err_set(err, ERR_NOMEM, "%s", name);
		if (more) {
			mem_free(rest);
			rest = more;
		}
	}
	return *rest ? ss_replace_file(s, name, rest, strlen(rest), err) : s->ops->unlink(s, name, err);
}

typedef int list_change(struct snap_store *s, const char *path, const char *clone, struct err *err);

/* Many clones of one disk come and go at the same time, on several hosts: they take turns, as changes of a machine do. */
static int change_list(struct snap_store *s, const char *path, list_change *change, const char *clone, struct err *err)
{
	static const struct progress wait;
	MEM_AUTO char *name = str_fmt("%s.clones", path);
	struct snap_vm_lock *lock = NULL;
	int r = name ? snap_vm_lock(s, name, "a linked clone", &wait, &lock, err) : err_set(err, ERR_NOMEM, "%s", path);

	if (!r)
		r = change(s, path, clone, err);
	snap_vm_unlock(lock);
	return r;
}

int clones_note(struct snap_store *s, const char *path, const char *clone, struct err *err)
{
	return change_list(s, path, add_line, clone, err);
}

int clones_forget(struct snap_store *s, const char *path, const char *clone, struct err *err)
{
	MEM_AUTO char *list = str_fmt("%s.clones", path), *lock = str_fmt("%s" CLONES_LOCK, path);

	if (ss_same_dir(s, path, clone) || (list && lock && !ss_exists(s, list) && !ss_exists(s, lock)))
		return 0;
	return change_list(s, path, remove_lines, clone, err);
}

/* ---- those that nobody has noted ---- */

/* In the directory whose links are looked at, and its clones elsewhere: those that are noted, and then those that aren't yet. */
struct parent {
	char *path;
	char **clone;
	size_t n;
	char *more;                     /* to be noted, a line each; NULL: none */
};

struct search {
	struct snap_store *s;
	const char *own;                /* the directory whose links may be parents */
	const char *dir;                /* that is looked at */
	struct parent *parent;
	size_t n;
	int r;
	struct err *err;
};

/* How @clone is found from the directory of @parent, wherever their volumes are mounted. */
static char *name_from(struct snap_store *s, const char *parent, const char *clone)
{
	MEM_AUTO char *dir = path_dirname(clone);
	const char *last = dir ? path_basename(dir) : "", *name = path_basename(clone);
	char *way[] = { str_fmt("../%s/%s", last, name), str_fmt("%s/%s", last, name), str_fmt("../%s", name) };
	char *found = NULL;

	for (size_t i = 0; i < ARRAY_LEN(way); i++) {
		MEM_AUTO char *at = way[i] && !found ? snap_resolve(s, parent, way[i]) : NULL;

		if (at && ss_same(s, at, clone))
			found = way[i];
		else
			mem_free(way[i]);
	}
	return found ? found : snap_full_name(s, clone);
}

static int add_clone(struct parent *p, const char *clone, struct err *err)
{
	char **more = mem_realloc(p->clone, (p->n + 1) * sizeof(*more));

	if (more) {
		p->clone = more;
		more[p->n] = mem_strdup(clone);
	}
	if (!more || !more[p->n])
		return err_set(err, ERR_NOMEM, "%s", clone);
	p->n++;
	return 0;
}

static bool add_noted(void *ctx, const char *child)
{
	struct search *f = ctx;
	MEM_AUTO char *dir = path_dirname(child);

	if (!dir || !ss_same(f->s, dir, f->own))
		f->r = add_clone(&f->parent[f->n - 1], child, f->err);
	return !f->r;
}

/* NULL: f->r. */
static struct parent *parent_at(struct search *f, const char *path)
{
	struct parent *more;
	int r;

	for (size_t i = 0; i < f->n; i++)
		if (strcmp(f->parent[i].path, path) == 0)
			return &f->parent[i];
	more = mem_realloc(f->parent, (f->n + 1) * sizeof(*more));
	if (more) {
		f->parent = more;
		more[f->n] = (struct parent){ .path = mem_strdup(path) };
	}
	if (!more || !more[f->n].path) {
		f->r = err_set(f->err, ERR_NOMEM, "%s", path);
		return NULL;
	}
	f->n++;
	r = snap_children(f->s, path, add_noted, f, f->err);
	f->r = f->r ? f->r : r;
	return f->r ? NULL : &f->parent[f->n - 1];
}

/* Each one: the first that's found may be the machine's own link, in its workingDir, which keeps nobody from changing @path. */
static int found(struct search *f, const char *path, const char *clone)
{
	MEM_AUTO char *name = NULL;
	struct parent *p = parent_at(f, path);
	char *all;

	if (!p)
		return f->r;
	for (size_t i = 0; i < p->n; i++)
		if (strcmp(path_basename(p->clone[i]), path_basename(clone)) == 0 && ss_same(f->s, p->clone[i], clone))
			return 0;
	name = name_from(f->s, path, clone);
	all = name ? str_fmt("%s%s%s", p->more ? p->more : "", p->more ? "\n" : "", name) : NULL;
	if (!all)
		return err_set(f->err, ERR_NOMEM, "%s", clone);
	mem_free(p->more);
	p->more = all;
	return add_clone(p, clone, f->err);
}

static bool look(void *ctx, const char *name)
{
	struct search *f = ctx;
	MEM_AUTO char *child = is_desc_name(name) ? str_fmt("%s/%s", strcmp(f->dir, "/") ? f->dir : "", name) : NULL;
	MEM_AUTO char *parent = NULL, *beside = NULL, *at = NULL;

	if (!child || link_parent(f->s, child, &parent, NULL) || !parent)
		return true;
	at = path_dirname(parent);
	if (at && strcmp(at, f->dir) != 0 && ss_same(f->s, at, f->own)) {
		beside = str_fmt("%s/%s", strcmp(f->own, "/") ? f->own : "", path_basename(parent));
		f->r = beside ? found(f, beside, child) : err_set(f->err, ERR_NOMEM, "%s", parent);
	}
	return !f->r;
}

static bool look_in(void *ctx, const char *dir)
{
	struct search *f = ctx;

	f->dir = dir;
	if (!ss_same(f->s, dir, f->own))
		(void)f->s->ops->list(f->s, dir, look, f, NULL);
	return !f->r;
}

int clones_find(struct snap_store *s, const char *path, struct err *err)
{
	MEM_AUTO char *own = path_dirname(path);
	struct search f = { .s = s, .own = own, .err = err };

	if (!own)
		return err_set(err, ERR_NOMEM, "%s", path);
	refs_each_dir(s, own, look_in, &f);
	while (f.n > 0) {
		struct parent *p = &f.parent[--f.n];

		if (!f.r && p->more)
			f.r = clones_note(s, p->path, p->more, err);
		while (p->n > 0)
			mem_free(p->clone[--p->n]);
		mem_free(p->clone);
		mem_free(p->more);
		mem_free(p->path);
	}
	mem_free(f.parent);
	return f.r;
}

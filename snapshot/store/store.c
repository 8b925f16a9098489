/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "snapshot/store/store.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>

#include "common/checked.h"
#include "common/mem.h"
#include "common/uuid.h"

#define VOLUMES "/vmfs/volumes/"
#define CLIMB_MAX 128u                 /* bytes of "../", from a relative path on */

#define REREAD_TRIES 3u

static bool needs_rereading(const struct snap_store *s, const char *path, unsigned flags)
{
	if (!s->reread_dir || (flags & (SNAP_CONTENT | SNAP_WRITE)) == SNAP_CONTENT)
		return false;
	return !strncmp(path, s->reread_dir, strlen(s->reread_dir)) && strstr(path_basename(path), ".vmdk");
}

int sf_open(struct snap_store *s, const char *path, unsigned flags, struct snap_file **f,
	    struct err *err)
{
	int r = s->ops->open(s, path, flags, f, err);

	if (r)
		return r;
	(*f)->store = s;
	(*f)->rereads = needs_rereading(s, path, flags);
	return 0;
}

void sf_close(struct snap_file *f)
{
	if (f)
		f->ops->close(f);
}

/* Until two reads in a row agree; @buf has the first. */
static int reread(struct snap_file *f, void *buf, size_t len, uint64_t off, struct err *err)
{
	MEM_AUTO void *before = mem_alloc(len);

	if (!before)
		return err_set(err, ERR_NOMEM, "read buffer");
	for (unsigned try = 0; try < REREAD_TRIES; try++) {
		int r;

		memcpy(before, buf, len);
		if (f->ops->drop_cache)
			f->ops->drop_cache(f);
		r = f->ops->read(f, buf, len, off, err);
		if (r || !memcmp(before, buf, len))
			return r;
	}
	return err_set(err, ERR_IO, "each read returns other data; check the memory and storage of the server");
}

int sf_read(struct snap_file *f, void *buf, size_t len, uint64_t off, struct err *err)
{
	const int r = len ? f->ops->read(f, buf, len, off, err) : 0;

	return r || !len || !f->rereads ? r : reread(f, buf, len, off, err);
}

int sf_verify(struct snap_file *f, snap_damaged *found, void *ctx, struct err *err)
{
	return f->ops->verify ? f->ops->verify(f, found, ctx, err) : 0;
}

int sf_read_padded(struct snap_file *f, void *buf, size_t len, uint64_t off, struct err *err)
{
	uint64_t size, n;
	int r = sf_size(f, &size, err);

	if (r)
		return r;
	n = off < size ? min_u64(len, size - off) : 0;
	memset((uint8_t *)buf + n, 0, len - (size_t)n);
	return sf_read(f, buf, (size_t)n, off, err);
}

int sf_write(struct snap_file *f, const void *buf, size_t len, uint64_t off, struct err *err)
{
	return len ? f->ops->write(f, buf, len, off, err) : 0;
}

int sf_flush(struct snap_file *f, struct err *err)
{
	return f->ops->flush(f, err);
}

int sf_order(struct snap_file *f, struct err *err)
{
	return f->ordered ? 0 : sf_flush(f, err);
}

bool sf_writes_through(struct snap_file *f)
{
	return f->ops->writes_through && f->ops->writes_through(f);
}

int sf_commit(struct snap_file *f, struct err *err)
{
	if (!sf_writes_through(f))
		return sf_flush(f, err);
	return f->ops->commit ? f->ops->commit(f, err) : 0;
}

int sf_size(struct snap_file *f, uint64_t *bytes, struct err *err)
{
	return f->ops->size(f, bytes, err);
}

int sf_truncate(struct snap_file *f, uint64_t bytes, struct err *err)
{
	return f->ops->truncate(f, bytes, err);
}

bool ss_exists(struct snap_store *s, const char *path)
{
	struct snap_file *f;
	int r = sf_open(s, path, SNAP_LOOK, &f, NULL);

	if (!r)
		sf_close(f);
	return r != -ENOENT;
}

static bool enough(void *ctx, const char *name)
{
	(void)ctx;
	(void)name;
	return false;
}

bool ss_dir_is_there(struct snap_store *s, const char *path)
{
	MEM_AUTO char *dir = path_dirname(path);

	return dir && !s->ops->list(s, dir, enough, NULL, NULL);
}

bool ss_is_unmounted(struct snap_store *s, const char *path)
{
	const char *rest = strncmp(path, VOLUMES, sizeof(VOLUMES) - 1) == 0 ? strchr(path + sizeof(VOLUMES) - 1, '/') : NULL;
	MEM_AUTO char *root = rest ? str_fmt("%.*s", (int)(rest - path), path) : NULL;

	return rest && (!root || s->ops->list(s, root, enough, NULL, NULL));
}

int sf_read_text(struct snap_file *f, uint64_t size, char **data, size_t *len, struct err *err)
{
	char *buf = mem_alloc((size_t)size + 1);
	const int r = buf ? sf_read(f, buf, (size_t)size, 0, err) : err_set(err, ERR_NOMEM, "cannot read a text file");

	if (r) {
		mem_free(buf);
		return r;
	}
	buf[size] = '\0';
	*data = buf;
	*len = (size_t)size;
	return 0;
}

static int read_once(struct snap_store *s, const char *path, size_t max, char **data, size_t *len, struct err *err)
{
	struct snap_file *f;
	uint64_t size;
	int r = sf_open(s, path, 0, &f, err);

	if (r)
		return r;
	r = sf_size(f, &size, err);
	if (!r && size > max)
		r = err_set(err, ERR_RANGE, "%s: %llu bytes, at most %zu", path,
			    (unsigned long long)size, max);
	if (!r)
		r = sf_read_text(f, size, data, len, err);
	sf_close(f);
	return r;
}

int ss_read_file(struct snap_store *s, const char *path, size_t max, char **data, size_t *len,
		 struct err *err)
{
	int r = -ESTALE;

	for (unsigned i = 0; i < SNAP_STALE_TRIES && r == -ESTALE; i++)
		r = read_once(s, path, max, data, len, err);
	return r;
}

int ss_scan(struct snap_store *s, const char *dir, bool (*found)(void *ctx, const char *name), void *ctx,
	    struct err *err)
{
	return (s->ops->scan ?: s->ops->list)(s, dir, found, ctx, err);
}

struct examination {
	int (*examine)(void *ctx, struct err *err);
	void *ctx;
	struct err *err;
	bool done;
	int result;
};

static bool examine_once(void *ctx, const char *name)
{
	struct examination *e = ctx;

	(void)name;
	e->result = e->examine(e->ctx, e->err);
	e->done = true;
	return false;
}

int ss_examine(struct snap_store *s, const char *file, int (*examine)(void *ctx, struct err *err), void *ctx,
	       struct err *err)
{
	MEM_AUTO char *dir = s->ops->scan ? path_dirname(file) : NULL;
	struct examination e = { .examine = examine, .ctx = ctx, .err = err };

	if (dir)
		(void)s->ops->scan(s, dir, examine_once, &e, NULL);
	return e.done ? e.result : examine(ctx, err);
}

bool ss_same(struct snap_store *s, const char *a, const char *b)
{
	return strcmp(a, b) == 0 || (s->ops->same && s->ops->same(s, a, b));
}

bool ss_same_dir(struct snap_store *s, const char *a, const char *b)
{
	MEM_AUTO char *da = path_dirname(a), *db = path_dirname(b);

	return da && db && ss_same(s, da, db);
}

bool ss_is_link(struct snap_store *s, const char *a, const char *b)
{
	return ss_same(s, a, b) || (strcmp(path_basename(a), path_basename(b)) == 0 && ss_same_dir(s, a, b));
}

int ss_sync_dir_of(struct snap_store *s, const char *path, struct err *err)
{
	MEM_AUTO char *dir = path_dirname(path);

	return dir ? s->ops->sync(s, dir, err) : err_set(err, ERR_NOMEM, "%s", path);
}

static int stage(struct snap_store *s, const char *tmp, const char *path, const void *data, size_t len, bool *ordered,
		 struct err *err)
{
	struct snap_file *f;
	int r = s->ops->unlink(s, tmp, err);    /* of an interrupted one */

	if (!r || r == -ENOENT)
		r = sf_open(s, tmp, SNAP_WRITE | SNAP_CREATE, &f, err);
	if (r)
		return r;
	r = sf_write(f, data, len, 0, err);
	if (!r && s->ops->copy_owner) {
		r = s->ops->copy_owner(s, path, tmp, err);
		r = r == -ENOENT ? 0 : r;
	}
	if (!r)
		r = sf_order(f, err);
	*ordered = f->ordered;
	sf_close(f);
	if (r)
		(void)s->ops->unlink(s, tmp, NULL);
	return r;
}

int ss_stage_file(struct snap_store *s, const char *tmp, const char *path, const void *data, size_t len, struct err *err)
{
	bool ordered;

	return stage(s, tmp, path, data, len, &ordered, err);
}

static int replace(struct snap_store *s, const char *path, const void *data, size_t len, bool durable, struct err *err)
{
	MEM_AUTO char *tmp = str_fmt("%s.new~", path);
	bool ordered = false;
	int r = tmp ? stage(s, tmp, path, data, len, &ordered, err) : err_set(err, ERR_NOMEM, "%s", path);

	if (r)
		return r;
	r = s->ops->rename(s, tmp, path, err);
	if (r)
		(void)s->ops->unlink(s, tmp, NULL);
	else if (durable || !ordered)
		r = ss_sync_dir_of(s, path, err);
	return r;
}

int ss_replace_file(struct snap_store *s, const char *path, const void *data, size_t len,
		    struct err *err)
{
	return replace(s, path, data, len, true, err);
}

int ss_replace_ordered(struct snap_store *s, const char *path, const void *data, size_t len, struct err *err)
{
	return replace(s, path, data, len, false, err);
}

void snap_store_claim(struct snap_store *s, const char *path)
{
	if (s->ops->claim)
		s->ops->claim(s, path);
}

void snap_store_close(struct snap_store *s)
{
	if (s)
		s->ops->close(s);
}

/* "a/b/" to "a/", "" to "../".  false: there is nothing above, or no room in @size bytes. */
static bool go_up(char *dir, size_t size)
{
	size_t n = strlen(dir), last = n ? n - 1 : 0;

	while (last && dir[last - 1] != '/')
		last--;
	if (strcmp(dir, "/") == 0 || n + sizeof("../") > size)
		return false;
	if (!n || strcmp(dir + last, "../") == 0)
		memcpy(dir + n, "../", sizeof("../"));
	else
		dir[last] = '\0';
	return true;
}

/* Where a volume's path @rest ("/web/web.vmdk") is, if @from lies on that volume: a way up from there leads to it, or
 * to its directory if @dir is set.  NULL: nowhere, or out of memory. */
static char *climb(struct snap_store *s, const char *from, const char *rest, bool dir)
{
	size_t n = dir ? (size_t)(strrchr(rest, '/') - rest) : strlen(rest), size = strlen(from) + CLIMB_MAX;
	MEM_AUTO char *up = mem_alloc(size);

	if (!up || !n)
		return NULL;
	snprintf(up, size, "%s%s", from, strcmp(from, "/") ? "/" : "");
	do {
		MEM_AUTO char *try = str_fmt("%s%.*s", up, (int)n - 1, rest + 1);

		if (try && ss_exists(s, try))
			return str_fmt("%s%s", up, rest + 1);
	} while (go_up(up, size));
	return NULL;
}

/* "/vmfs/volumes/NAME/web/web.vmdk", as ESX calls it; @rest: "/web/web.vmdk".  What is yet to be made, or has just gone, is
 * where it would be. */
static char *find_on_volume(struct snap_store *s, const char *base, const char *dir, const char *path, const char *rest)
{
	const char *name = path + sizeof(VOLUMES) - 1;
	MEM_AUTO char *volume = str_fmt("%.*s", (int)(rest - name), name);
	MEM_AUTO char *root = volume && s->ops->volume ? s->ops->volume(s, base, volume) : NULL;
	char *at;

	if (!volume)
		return NULL;
	if (root)
		return str_fmt("%s%s", root, rest);
	/* Another volume's directories may have the same names, and other disks in them. */
	if (!s->ops->on_volume || s->ops->on_volume(s, base))
		return mem_strdup(path);
	/* Files that were copied from there, with the volume's directory or without it. */
	at = climb(s, dir, name - 1, false);
	if (!at)
		at = climb(s, dir, name - 1, true);
	if (!at)
		at = climb(s, dir, rest, false);
	if (!at)
		at = climb(s, dir, rest, true);
	return at ? at : mem_strdup(path);
}

char *snap_many_volumes(const char *name, const char *a, const char *b)
{
	return str_fmt(VOLUMES "%s (%s or %s)", name, a, b);
}

/* What a file on another volume than the store's own names by a label, which may be that of both.  NULL: that doesn't matter. */
static char *find_from_elsewhere(struct snap_store *s, const char *base, const char *path)
{
	const char *name = path + sizeof(VOLUMES) - 1, *rest;
	MEM_AUTO char *volume = NULL, *root = NULL;
	struct vuuid u;

	if (!s->ops->local || !s->ops->volume || strncmp(path, VOLUMES, sizeof(VOLUMES) - 1) != 0 ||
	    strncmp(base, VOLUMES, sizeof(VOLUMES) - 1) != 0)
		return NULL;
	rest = strchrnul(name, '/');
	volume = str_fmt("%.*s", (int)(rest - name), name);
	root = volume && vuuid_parse(volume, &u) ? s->ops->volume(s, base, volume) : NULL;
	return root ? str_fmt("%s%s", root, rest) : NULL;
}

char *snap_resolve(struct snap_store *s, const char *base, const char *name)
{
	MEM_AUTO char *dir = NULL, *elsewhere = find_from_elsewhere(s, base, name);
	const char *rest, *local;

	name = elsewhere ? elsewhere : name;
	local = *name == '/' && s->ops->local ? s->ops->local(s, name) : NULL;

	if (local || elsewhere)
		return mem_strdup(local ? local : elsewhere);
	if (*name != '/' && !strchr(base, '/'))
		return mem_strdup(name);
	dir = path_dirname(base);
	if (!dir)
		return NULL;
	if (*name != '/')
		return str_fmt("%s%s%s", dir, strcmp(dir, "/") ? "/" : "", name);
	rest = strncmp(name, VOLUMES, sizeof(VOLUMES) - 1) == 0 ? strchr(name + sizeof(VOLUMES) - 1, '/') : NULL;
	return rest ? find_on_volume(s, base, dir, name, rest) : mem_strdup(name);
}

char *snap_full_name(struct snap_store *s, const char *path)
{
	char *name = s->ops->full_name ? s->ops->full_name(s, path) : NULL;

	return name ? name : mem_strdup(path);
}

int snap_random(void *buf, size_t len, struct err *err)
{
	return getrandom(buf, len, 0) == (ssize_t)len ? 0 : err_sys(err, EIO, "getrandom");
}

struct walk {
	struct snap_store *s;
	const char *root;
	const char *beside;             /* the directory that @near lies in: has it been seen? */
	bool seen;
	bool (*found)(void *ctx, const char *dir);
	void *ctx;
	bool ended;
};

static bool on_name(void *ctx, const char *name)
{
	struct walk *w = ctx;
	MEM_AUTO char *dir = str_fmt("%s/%s", strcmp(w->root, "/") == 0 ? "" : w->root, name);

	w->ended = !dir || !w->found(w->ctx, dir);
	return !w->ended;
}

static bool on_volume(void *ctx, const char *root)
{
	struct walk *w = ctx;

	w->root = root;
	w->seen = w->seen || (w->beside && ss_same(w->s, root, w->beside));
	w->ended = !w->found(w->ctx, root);
	if (!w->ended)
		(void)w->s->ops->list(w->s, root, on_name, w, NULL);
	return !w->ended;
}

/* Of a path that may be relative; NULL: there is none. */
static char *above(const char *dir)
{
	if (strcmp(dir, "/") == 0)
		return NULL;
	return strcmp(dir, ".") == 0 ? mem_strdup("..") :
	       strcmp(path_basename(dir), "..") == 0 ? str_fmt("%s/..", dir) : path_dirname(dir);
}

void ss_each_dir(struct snap_store *s, const char *near, bool (*found)(void *ctx, const char *dir), void *ctx)
{
	MEM_AUTO char *beside = above(near);
	struct walk w = { .s = s, .beside = beside, .found = found, .ctx = ctx };

	if (s->ops->volumes)
		s->ops->volumes(s, on_volume, &w);
	if (beside && !w.seen && !w.ended)
		(void)on_volume(&w, beside);
}

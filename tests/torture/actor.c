/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "tests/torture/actor.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/clock.h"
#include "tests/lib/rnd.h"
#include "tests/torture/pace.h"

static const atomic_uint_least64_t *common_clock;

void actor_set_clock(const atomic_uint_least64_t *clock)
{
	common_clock = clock;
}

uint64_t actor_now(void)
{
	return common_clock ? atomic_load(common_clock) : clock_boot_ns();
}

uint64_t actor_rnd(struct actor *a, uint64_t n)
{
	return rnd(&a->rng) % n;
}

/* ---- the record ---- */

static void alive(struct actor *a, uint64_t t)
{
	atomic_uint_least64_t *p = &a->w->life[a->life].alive;
	uint64_t was = atomic_load(p);

	while (was < t && !atomic_compare_exchange_weak(p, &was, t))
		;
}

struct w_event *actor_begin(struct actor *a, enum lin_kind kind, uint32_t key, uint32_t val)
{
	const unsigned n = atomic_load(&a->rec->n);
	struct w_event *e = &a->rec->ev[n];

	if (n == W_EVENTS) {
		a->dead = true;
		return NULL;
	}
	e->key = key;
	e->val = val;
	e->life = (uint16_t)a->life;
	e->kind = (uint8_t)kind;
	e->result = LIN_UNKNOWN;
	e->durable = false;
	e->t0 = actor_now();
	atomic_store(&e->t1, 0);
	atomic_store(&a->rec->n, n + 1);
	return e;
}

void actor_error(struct actor *a, int r, const char *what)
{
	struct w_life *l = &a->w->life[a->life];

	switch (-r) {
	case EBUSY:
		atomic_fetch_add(&a->w->busy, 1);
		return;
	case ESTALE:
		if (!a->final)
			return;
		break;
	case ENOTCONN: case ECONNABORTED: case ENODEV: case ESHUTDOWN:
		a->dead = true;
		break;
	case EIO: case EBADE: case EROFS: case ETIMEDOUT: case ENOLINK: case ENXIO:
		break;
	default:
		world_broken(a->w, "actor %u, life %u: %s: %s", a->index, a->life, what, strerror(-r));
		return;
	}
	if (!atomic_fetch_add(&l->errors, 1))
		snprintf(l->error, sizeof(l->error), "actor %u: %s: %s", a->index, what, strerror(-r));
}

void actor_end(struct actor *a, struct w_event *e, int r, int refused)
{
	static const char *const what[] = { "read", "write", "create", "remove" };
	char text[128], key[96];
	uint64_t t;

	if (!e)
		return;
	t = actor_now();
	e->result = r >= 0 ? LIN_OK : refused && r == -refused ? LIN_REFUSED : r == -EBUSY ? W_NONE :
		LIN_UNKNOWN;
	if (e->result == LIN_OK && e->kind != LIN_READ) {
		alive(a, e->t0);        /* what is read may come from the kernel's memory */
	} else if (r < 0 && e->result != LIN_REFUSED) {
		w_key_text(key, e->key);
		snprintf(text, sizeof(text), "%s %s", e->kind == W_APPEND ? "append to" : what[e->kind], key);
		actor_error(a, r, text);
	}
	atomic_store(&e->t1, t);
}

uint32_t actor_new_id(struct actor *a, bool full)
{
	uint32_t id;

	do
		id = (a->index + 1) << 20 | atomic_fetch_add(&a->rec->next_id, 1);
	while (w_mode_is_full(w_mode_of(id)) != full);
	return id;
}

/* ---- contents of small files ---- */

static int fill(struct actor *a, int fd, uint32_t id, bool sync)
{
	const uint32_t size = w_length_of(id);
	uint8_t block[W_BLOCK];
	int r = 0;

	for (uint32_t at = 0; !r && at < size; at += W_BLOCK) {
		const size_t n = size - at < W_BLOCK ? size - at : W_BLOCK;
		ssize_t k;

		w_block_fill(block, id, at / W_BLOCK, id);
		k = a->ops->write(a->fs, fd, block, n, at);
		if (k != (ssize_t)n)
			r = k < 0 ? (int)k : -ENOSPC;
	}
	return r || !sync ? r : a->ops->sync(a->fs, fd);
}

/* What a small file holds belongs to it; @full: all of it must be there. */
static void check_content(struct actor *a, int fd, const char *path, bool full)
{
	uint8_t block[W_BLOCK];
	uint32_t mode, id, val, len;
	uint64_t size;
	ssize_t n;

	if (a->ops->stat(a->fs, fd, &mode, &size))
		return;
	n = a->ops->read(a->fs, fd, block, sizeof(block), 0);
	if (n < 0) {
		actor_error(a, (int)n, path);
		return;
	}
	memcpy(&id, block + 4, sizeof(id));     /* the tag of its first sector */
	if (n < 100 || !id) {
		if (full)
			world_broken(a->w, "%s: permissions %o: its contents are lost (%zd bytes)",
				     path, mode, n);
		return;
	}
	len = w_length_of(id);
	if (w_mode_of(id) != mode || w_block_read(block, (size_t)n, id, 0, &val) == W_BLOCK_BAD ||
	    size > len) {
		world_broken(a->w, "%s: permissions %o, %zu bytes: contents of another file: id %08x",
			     path, mode, (size_t)size, id);
		return;
	}
	if (!full)
		return;
	for (uint32_t at = 0; at < len; at += W_BLOCK) {
		const size_t want = len - at < W_BLOCK ? len - at : W_BLOCK;

		n = a->ops->read(a->fs, fd, block, sizeof(block), at);
		if (n < 0) {
			actor_error(a, (int)n, path);
			return;
		}
		if ((size_t)n != want || w_block_read(block, want, id, at / W_BLOCK, &val) != W_BLOCK_OK) {
			world_broken(a->w, "%s: id %08x: %zd bytes at %u of %u aren't as written",
				     path, id, n, at, len);
			return;
		}
	}
}

/* ---- names ---- */

static void maybe_sync(struct actor *a, unsigned dir, struct w_event *x, struct w_event *y)
{
	char path[64];

	if (!x || x->result != LIN_OK || actor_rnd(a, 4))
		return;
	w_dir_path(path, dir);
	if (a->ops->sync_dir(a->fs, path))
		return;
	x->durable = true;
	if (y)
		y->durable = true;
}

static uint32_t look(struct actor *a, unsigned dir, unsigned name)
{
	struct w_event *e = actor_begin(a, LIN_READ, w_key_name(dir, name), 0);
	char path[64];
	uint32_t val;
	int r;

	if (!e)
		return 0;
	w_name_path(path, dir, name);
	r = a->ops->look(a->fs, path, w_type(name), &val);
	e->val = r ? 0 : val;
	actor_end(a, e, r == -ENOENT ? 0 : r, 0);
	return r && r != -ENOENT ? LIN_ANY : e->val;
}

static void look_inside(struct actor *a, unsigned dir, unsigned name)
{
	struct w_event *e = actor_begin(a, LIN_READ, w_key_name(dir, name), 0);
	uint64_t size;
	char path[64];
	int fd, r;

	if (!e)
		return;
	w_name_path(path, dir, name);
	fd = a->ops->open(a->fs, path, false, false);
	r = fd < 0 ? fd : a->ops->stat(a->fs, fd, &e->val, &size);
	actor_end(a, e, r == -ENOENT ? 0 : r, 0);
	if (!r)
		check_content(a, fd, path, w_mode_is_full(e->val) && dir < W_SHARED_DIRS);
	if (fd >= 0)
		a->ops->close(a->fs, fd);
}

static void make(struct actor *a, unsigned dir, unsigned name)
{
	const bool own = dir >= W_SHARED_DIRS;
	const uint32_t id = actor_new_id(a, own);
	struct w_event *e = actor_begin(a, LIN_CREATE, w_key_name(dir, name),
					w_value_of(w_type(name), id));
	char path[64];
	int fd, r;

	if (!e)
		return;
	w_name_path(path, dir, name);
	r = a->ops->make(a->fs, path, w_type(name), id, &fd);
	actor_end(a, e, r, EEXIST);
	if (own)
		a->priv[name] = r ? LIN_ANY : e->val;
	if (fd >= 0 && (own || actor_rnd(a, 2))) {
		r = fill(a, fd, id, own || actor_rnd(a, 2));
		if (r)
			actor_error(a, r, path);
		if (own && r)
			a->priv[name] = LIN_ANY;
	}
	if (fd >= 0)
		a->ops->close(a->fs, fd);
	maybe_sync(a, dir, e, NULL);
}

static void drop(struct actor *a, unsigned dir, unsigned name)
{
	struct w_event *e = actor_begin(a, LIN_CLEAR, w_key_name(dir, name), LIN_ANY);
	char path[64];
	int r;

	if (!e)
		return;
	w_name_path(path, dir, name);
	r = a->ops->remove(a->fs, path, w_type(name));
	actor_end(a, e, r, ENOENT);
	if (dir >= W_SHARED_DIRS)
		a->priv[name] = r ? LIN_ANY : 0;
	maybe_sync(a, dir, e, NULL);
}

/* From the actor's own directory to one that all use. */
static void put(struct actor *a, unsigned dir, unsigned name)
{
	const unsigned own = W_SHARED_DIRS + a->index;
	const bool noreplace = actor_rnd(a, 2);
	const uint32_t val = a->priv[name];
	struct w_event *from = actor_begin(a, LIN_CLEAR, w_key_name(own, name), val);
	struct w_event *to = actor_begin(a, noreplace ? LIN_CREATE : LIN_WRITE, w_key_name(dir, name),
					 val);
	char x[64], y[64];
	int r;

	if (!from || !to)
		return;
	w_name_path(x, own, name);
	w_name_path(y, dir, name);
	r = a->ops->move(a->fs, x, y, noreplace);
	if (r == -EEXIST || (r == -ENOTEMPTY && !noreplace)) {
		actor_end(a, to, r, EEXIST);
		actor_end(a, from, -EBUSY, 0);  /* nothing happened */
		return;
	}
	actor_end(a, from, r, 0);
	actor_end(a, to, r, 0);
	a->priv[name] = r == -EBUSY ? val : r ? LIN_ANY : 0;
	maybe_sync(a, dir, to, from);
}

/* The other way. */
static void take(struct actor *a, unsigned dir, unsigned name)
{
	const unsigned own = W_SHARED_DIRS + a->index;
	struct w_event *from = actor_begin(a, LIN_CLEAR, w_key_name(dir, name), LIN_ANY);
	struct w_event *to = actor_begin(a, LIN_WRITE, w_key_name(own, name), LIN_ANY);
	char x[64], y[64];
	uint32_t val;
	int r;

	if (!from || !to)
		return;
	w_name_path(x, dir, name);
	w_name_path(y, own, name);
	r = a->ops->move(a->fs, x, y, true);
	/* what it was is known when it's here; both are written down with it */
	if (!r && !a->ops->look(a->fs, y, w_type(name), &val))
		from->val = to->val = val;
	if (r == -ENOENT) {
		actor_end(a, from, r, ENOENT);
		actor_end(a, to, -EBUSY, 0);
		return;
	}
	actor_end(a, from, r, 0);
	actor_end(a, to, r, 0);
	a->priv[name] = r ? LIN_ANY : to->val;
	maybe_sync(a, own, to, from);
}

/* ---- listing ---- */

struct listing {
	struct actor *a;
	unsigned dir, times[W_NAMES];
};

static void found(void *ctx, const char *name)
{
	struct listing *l = ctx;
	char path[64];

	for (unsigned k = 0; k < W_NAMES; k++) {
		w_name_path(path, l->dir, k);
		if (!strcmp(strrchr(path, '/') + 1, name)) {
			l->times[k]++;
			return;
		}
	}
	w_dir_path(path, l->dir);
	world_broken(l->a->w, "%s holds \"%s\", which nobody made", path, name);
}

static void list(struct actor *a, unsigned dir)
{
	struct listing l = { .a = a, .dir = dir };
	struct w_event *e[W_NAMES];
	char path[64];
	int r;

	for (unsigned k = 0; k < W_NAMES; k++) {
		e[k] = actor_begin(a, LIN_READ, w_key_name(dir, k), 0);
		if (!e[k])
			return;
	}
	w_dir_path(path, dir);
	r = a->ops->list(a->fs, path, found, &l);
	for (unsigned k = 0; k < W_NAMES; k++) {
		if (l.times[k] > 1 && a->final)
			world_broken(a->w, "%s: a name appears %u times", path, l.times[k]);
		e[k]->val = l.times[k] ? LIN_ANY : 0;
		actor_end(a, e[k], r, 0);
	}
}

/* ---- life ---- */

static void own_names(struct actor *a, unsigned dir, unsigned name)
{
	const unsigned own = W_SHARED_DIRS + a->index;
	uint32_t *val = &a->priv[name];

	if (*val == LIN_ANY) {
		*val = look(a, own, name);
		/* left by somebody who died: are its contents all there? */
		if (*val && *val != LIN_ANY && w_type(name) == W_FILE)
			drop(a, own, name);
	} else if (*val) {
		put(a, dir, name);
	} else if (actor_rnd(a, 2)) {
		make(a, own, name);
	} else {
		take(a, dir, name);
	}
}

void actor_step(struct actor *a)
{
	const unsigned dir = (unsigned)actor_rnd(a, a->ndirs), name = (unsigned)actor_rnd(a, W_NAMES);
	const unsigned what = (unsigned)actor_rnd(a, 100);

	if (what < 12)
		make(a, dir, name);
	else if (what < 22)
		drop(a, dir, name);
	else if (what < 32)
		look(a, dir, name);
	else if (what < 36)
		look_inside(a, dir, (unsigned)actor_rnd(a, W_PER_TYPE));
	else if (what < 56)
		own_names(a, dir, name);
	else if (what < 59)
		list(a, actor_rnd(a, 4) ? dir : W_SHARED_DIRS + a->index);
	else if (what < 74)
		actor_write_blocks(a);
	else if (what < 86)
		actor_read_blocks(a);
	else if (what < 94)
		actor_append(a);
	else
		actor_read_appended(a);
	atomic_fetch_add(&a->rec->done, 1);
}

void actor_live(struct actor *a)
{
	while (!a->dead) {
		if (atomic_load(&a->w->pause)) {
			actor_fini(a);          /* nothing stays open */
			for (unsigned f = 0; f < W_FILES; f++)
				a->reader[f] = -1;
			atomic_store(&a->rec->paused, true);
			while (atomic_load(&a->w->pause))
				pace_ms(2);
			atomic_store(&a->rec->paused, false);
		}
		actor_step(a);
		if (!a->dead && !actor_rnd(a, 25))
			actor_churn(a);
	}
	atomic_store(&a->rec->paused, true);
	actor_fini(a);
}

void actor_look_at_all(struct actor *a)
{
	a->final = true;
	for (unsigned d = 0; d < W_SHARED_DIRS + W_MAX_ACTORS && !a->dead; d++) {
		char path[64];

		if (d >= W_SHARED_DIRS && !atomic_load(&a->w->actor[d - W_SHARED_DIRS].n))
			continue;
		w_dir_path(path, d);
		list(a, d);
		for (unsigned k = 0; k < W_NAMES && !a->dead; k++)
			if (look(a, d, k) && w_type(k) == W_FILE)
				look_inside(a, d, k);
	}
	actor_look_at_blocks(a);
	actor_look_at_churn(a);
	a->w->seen = a->w->seen || !a->dead;
}

int actor_prepare(const struct fsops *ops, void *fs, unsigned nactors)
{
	char path[64];
	int r = 0, fd = -1;

	for (unsigned d = 0; !r && d < W_SHARED_DIRS + nactors; d++) {
		w_dir_path(path, d);
		r = ops->make(fs, path, W_DIR, 0755 - 1, &fd);
	}
	r = r ? r : ops->make(fs, "/data", W_DIR, 0755 - 1, &fd);
	for (unsigned f = 0; !r && f < W_FILES + W_APPENDED; f++) {
		if (f < W_FILES)
			w_file_path(path, f);
		else
			w_append_path(path, f - W_FILES);
		r = ops->make(fs, path, W_FILE, 0644 - 1, &fd);
		if (!r) {
			r = ops->sync(fs, fd);
			ops->close(fs, fd);
		}
	}
	return r;
}

void actor_init(struct actor *a, struct world *w, unsigned index, unsigned life,
		const struct fsops *ops, void *fs, uint64_t seed)
{
	*a = (struct actor){ .w = w, .rec = &w->actor[index], .ops = ops, .fs = fs, .index = index,
			     .life = life, .rng = seed };
	a->ndirs = 1 + (unsigned)actor_rnd(a, W_SHARED_DIRS);
	for (unsigned i = 0; i < W_NAMES; i++)
		a->priv[i] = LIN_ANY;
	for (unsigned i = 0; i < W_FILES; i++)
		a->reader[i] = -1;
}

void actor_fini(struct actor *a)
{
	for (unsigned i = 0; i < W_FILES; i++)
		if (a->reader[i] >= 0)
			a->ops->close(a->fs, a->reader[i]);
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Contents: blocks that are overwritten, and files that are only appended to. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "tests/torture/actor.h"

#define SESSION 96                      /* events between opening and closing */

struct session {
	struct actor *a;
	struct w_hold *hold;
	struct w_event *ev[SESSION];
	unsigned n;
	uint32_t tag, file;
	char path[64];
	int fd;
	bool locked, awaits_write;      /* with qemu_locks: how it comes to hold the file */
};

static void session_holds(struct session *s)
{
	struct actor *a = s->a;
	const unsigned n = atomic_load(&a->rec->nholds);

	s->awaits_write = false;
	if (n >= W_HOLDS)
		return;
	s->hold = &a->rec->hold[n];
	s->hold->t0 = actor_now();
	s->hold->file = s->file;
	s->hold->life = (uint16_t)a->life;
	atomic_store(&s->hold->t1, s->hold->t0);
	atomic_store(&a->rec->nholds, n + 1);
}

static bool session_open(struct session *s, struct actor *a, uint32_t file, bool append)
{
	int r;

	memset(s, 0, sizeof(*s));
	s->a = a;
	s->file = file;
	if (file < W_FILES)
		w_file_path(s->path, file);
	else
		w_append_path(s->path, file - W_FILES);
	s->tag = file < W_FILES ? w_key_block(file, 0) : w_key_append(file - W_FILES, 0);
	s->fd = a->ops->open(a->fs, s->path, true, append);
	if (s->fd < 0) {
		actor_error(a, s->fd, s->path);
		return false;
	}
	s->locked = !append && a->ops->lock_image && actor_rnd(a, 3);
	s->awaits_write = !append && a->ops->lock_image && !s->locked;
	r = s->locked ? a->ops->lock_image(a->fs, s->fd, true) : 0;
	if (r) {
		actor_error(a, r, s->path);
		a->ops->close(a->fs, s->fd);
		return false;
	}
	if (!append && !s->awaits_write)
		session_holds(s);
	return true;
}

static struct w_event *session_begin(struct session *s, enum lin_kind kind, uint32_t key, uint32_t val)
{
	struct w_event *e = s->n < SESSION ? actor_begin(s->a, kind, key, val) : NULL;

	if (e)
		s->ev[s->n++] = e;
	return e;
}

/* It still held the file when this was begun. */
static void session_end(struct session *s, struct w_event *e, int r)
{
	actor_end(s->a, e, r, 0);
	if (r == -EBUSY) {
		e->result = LIN_UNKNOWN;
		atomic_fetch_add(&s->a->w->late, 1);
	}
	if (s->hold && e->result == LIN_OK && e->kind != LIN_READ)
		atomic_store(&s->hold->t1, e->t0);
	if (s->awaits_write && !s->a->ops->yields && e->result == LIN_OK && e->kind != LIN_READ)
		session_holds(s);
}

static void session_flushed(struct session *s, int r)
{
	if (r) {
		actor_error(s->a, r, s->path);
		return;
	}
	for (unsigned i = 0; i < s->n; i++)
		s->ev[i]->durable = s->ev[i]->result == LIN_OK;
}

static void session_sync(struct session *s)
{
	session_flushed(s, s->a->ops->sync(s->a->fs, s->fd));
}

/* After an unlock the writes are durable, and the descriptor stays open for later reads. */
static void session_close(struct session *s)
{
	struct actor *a = s->a;

	if (s->locked && actor_rnd(a, 3)) {
		session_flushed(s, a->ops->lock_image(a->fs, s->fd, false));
		if (a->reader[s->file] < 0) {
			a->reader[s->file] = s->fd;
			return;
		}
	}
	a->ops->close(a->fs, s->fd);
}

/* A read of block @k gave @n bytes. */
static void note_block(struct actor *a, struct w_event *e, const char *path, uint32_t tag, uint64_t k,
		       const uint8_t *buf, ssize_t n)
{
	uint32_t val = 0;

	switch (n > 0 ? w_block_read(buf, (size_t)n, tag, k, &val) : W_BLOCK_ZERO) {
	case W_BLOCK_TORN:
		actor_end(a, e, -EBUSY, 0);     /* beside a writer: no value */
		return;
	case W_BLOCK_BAD:
		world_broken(a->w, "%s block %llu: from somewhere else: %02x%02x%02x%02x", path,
			     (unsigned long long)k, buf[0], buf[1], buf[2], buf[3]);
		break;
	case W_BLOCK_OK: case W_BLOCK_ZERO:
		break;
	}
	e->val = val;
	actor_end(a, e, n < 0 ? (int)n : 0, 0);
}

static bool any_bad(const uint8_t *buf, ssize_t n, uint32_t tag, uint64_t first)
{
	uint32_t val;

	for (ssize_t at = 0; at < n; at += W_BLOCK)
		if (w_block_read(buf + at, n - at < W_BLOCK ? (size_t)(n - at) : W_BLOCK, tag,
				 tag < W_KEY_APPENDS ? first + (uint64_t)at / W_BLOCK : 0, &val) ==
		    W_BLOCK_BAD)
			return true;
	return false;
}

#define TEARS 20        /* a page that is just written may be read in two halves: of a sector, too */

static void read_some(struct actor *a, int fd, const char *path, uint32_t tag, uint64_t first,
		      unsigned count)
{
	static _Thread_local uint8_t buf[8 * W_BLOCK] __attribute__((aligned(4096)));
	struct w_event *e[8];
	ssize_t n;

	for (unsigned i = 0; i < count; i++) {
		e[i] = actor_begin(a, LIN_READ, tag + (uint32_t)first + i, 0);
		if (!e[i])
			return;
	}
	for (int i = 0; i < TEARS; i++) {
		n = a->ops->read(a->fs, fd, buf, count * (size_t)W_BLOCK, first * W_BLOCK);
		if (!any_bad(buf, n, tag, first))
			break;
	}
	for (unsigned i = 0; i < count; i++) {
		const ssize_t from = (ssize_t)(i * W_BLOCK);
		const ssize_t have = n < 0 ? n : n <= from ? 0 : n - from < W_BLOCK ? n - from : W_BLOCK;

		note_block(a, e[i], path, tag, tag < W_KEY_APPENDS ? first + i : 0, buf + from, have);
	}
}

static void write_some(struct session *s, uint64_t first, unsigned count)
{
	static _Thread_local uint8_t buf[8 * W_BLOCK] __attribute__((aligned(4096)));
	struct w_event *e[8];
	ssize_t n;

	for (unsigned i = 0; i < count; i++) {
		const uint32_t id = actor_new_id(s->a, false);

		e[i] = session_begin(s, LIN_WRITE, s->tag + (uint32_t)first + i, id);
		if (!e[i])
			return;
		w_block_fill(buf + i * (size_t)W_BLOCK, s->tag, first + i, id);
	}
	n = s->a->ops->write(s->a->fs, s->fd, buf, count * (size_t)W_BLOCK, first * W_BLOCK);
	for (unsigned i = 0; i < count; i++)
		session_end(s, e[i], n == (ssize_t)(count * W_BLOCK) ? 0 : n < 0 ? (int)n : -EIO);
}

/* Nothing any more from block @from up to @to. */
static void empty_some(struct session *s, uint64_t from, uint64_t to, bool punch)
{
	struct w_event *e[W_BLOCKS];
	unsigned n = 0;
	int r;

	for (uint64_t k = from; k < to; k++) {
		e[n] = session_begin(s, LIN_WRITE, s->tag + (uint32_t)k, 0);
		if (!e[n++])
			return;
	}
	r = punch ? s->a->ops->punch(s->a->fs, s->fd, from * W_BLOCK, (to - from) * W_BLOCK) :
		s->a->ops->truncate(s->a->fs, s->fd, from * W_BLOCK);
	for (unsigned i = 0; i < n; i++)
		session_end(s, e[i], r);
}

void actor_write_blocks(struct actor *a)
{
	const uint32_t file = (uint32_t)actor_rnd(a, W_FILES);
	struct session s;

	if (!session_open(&s, a, file, false))
		return;
	for (unsigned i = (unsigned)actor_rnd(a, 5) + 1; i && !a->dead && s.n < 40; i--) {
		const uint64_t k = actor_rnd(a, W_BLOCKS);
		const unsigned count = 1 + (unsigned)actor_rnd(a, W_BLOCKS - k < 8 ? W_BLOCKS - k : 8);

		switch (actor_rnd(a, 24)) {
		case 0:
			empty_some(&s, k, W_BLOCKS, false);
			break;
		case 1:
			empty_some(&s, k, k + count, true);
			break;
		case 2: case 3: case 4: case 5: case 6:
			session_sync(&s);
			break;
		case 7: case 8: case 9: case 10:
			read_some(a, s.fd, s.path, s.tag, k, count);
			break;
		default:
			write_some(&s, k, actor_rnd(a, 2) ? 1 : count);
			break;
		}
	}
	session_close(&s);
}

void actor_read_blocks(struct actor *a)
{
	const uint32_t file = (uint32_t)actor_rnd(a, W_FILES);
	const uint64_t k = actor_rnd(a, W_BLOCKS);
	int *old = &a->reader[file];
	char path[64];
	int fd;

	w_file_path(path, file);
	if (*old >= 0 && !actor_rnd(a, 20)) {
		a->ops->close(a->fs, *old);
		*old = -1;
	}
	fd = *old >= 0 ? *old : a->ops->open(a->fs, path, false, false);
	if (fd < 0) {
		actor_error(a, fd, path);
		return;
	}
	read_some(a, fd, path, w_key_block(file, 0), k, W_BLOCKS - k < 4 ? (unsigned)(W_BLOCKS - k) : 4);
	if (*old < 0 && actor_rnd(a, 2))
		*old = fd;
	else if (fd != *old)
		a->ops->close(a->fs, fd);
}

static void append_one(struct session *s)
{
	static _Thread_local uint8_t buf[W_BLOCK] __attribute__((aligned(4096)));
	const uint32_t id = actor_new_id(s->a, false);
	struct w_event *e;
	uint64_t size;
	uint32_t mode;
	ssize_t n;

	if (s->a->ops->stat(s->a->fs, s->fd, &mode, &size) || size / W_BLOCK >= W_APPENDS - W_MAX_ACTORS)
		return;
	if (size % W_BLOCK) {
		world_broken(s->a->w, "%s: its length is %llu", s->path, (unsigned long long)size);
		return;
	}
	e = session_begin(s, (enum lin_kind)W_APPEND, s->tag, id);
	if (!e)
		return;
	w_block_fill(buf, s->tag, 0, id);
	n = s->a->ops->append(s->a->fs, s->fd, buf, W_BLOCK);
	session_end(s, e, n == W_BLOCK ? 0 : n < 0 ? (int)n : -EIO);
}

void actor_append(struct actor *a)
{
	struct session s;

	if (!session_open(&s, a, W_FILES + (uint32_t)actor_rnd(a, W_APPENDED), true))
		return;
	for (unsigned i = (unsigned)actor_rnd(a, 4) + 1; i && !a->dead; i--) {
		append_one(&s);
		if (!actor_rnd(a, 3))
			session_sync(&s);
	}
	a->ops->close(a->fs, s.fd);
}

void actor_read_appended(struct actor *a)
{
	const uint32_t file = (uint32_t)actor_rnd(a, W_APPENDED);
	uint32_t mode;
	uint64_t size, k;
	char path[64];
	int fd, r;

	w_append_path(path, file);
	fd = a->ops->open(a->fs, path, false, false);
	r = fd < 0 ? fd : a->ops->stat(a->fs, fd, &mode, &size);
	if (r) {
		actor_error(a, r, path);
	} else {
		k = size / W_BLOCK;
		k = k > 2 ? k - actor_rnd(a, 3) : 0;
		read_some(a, fd, path, w_key_append(file, 0), k,
			  W_APPENDS - k < 3 ? (unsigned)(W_APPENDS - k) : 3);
	}
	if (fd >= 0)
		a->ops->close(a->fs, fd);
}

void actor_look_at_blocks(struct actor *a)
{
	for (unsigned f = 0; f < W_FILES + W_APPENDED && !a->dead; f++) {
		const unsigned n = f < W_FILES ? W_BLOCKS : W_APPENDS;
		char path[64];
		int fd;

		if (f < W_FILES)
			w_file_path(path, f);
		else
			w_append_path(path, f - W_FILES);
		fd = a->ops->open(a->fs, path, false, false);
		if (fd < 0) {
			actor_error(a, fd, path);
			continue;
		}
		for (unsigned k = 0; k < n; k += 8)
			read_some(a, fd, path, f < W_FILES ? w_key_block(f, 0) :
				  w_key_append(f - W_FILES, 0), k, n - k < 8 ? n - k : 8);
		a->ops->close(a->fs, fd);
	}
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Writes many ranges of a file, also in a store that has no operation for that. */
#include <libaio.h>
#include <stdatomic.h>

#include "common/checked.h"
#include "snapshot/store/store.h"

#define MAX_WRITES 64u
#define MIN_ASYNC_WRITES 8u
#define LUN_SECTOR_BYTES 4096u /* the largest; concurrent writes must not share one */

/* Destroying a context takes tens of milliseconds, so a few are kept. */
static _Atomic(io_context_t) spare_contexts[16];

struct writes {
	struct snap_file *file;
	struct snap_piece v[MAX_WRITES];
	unsigned n;
};

static int write_piece(struct snap_file *f, const struct snap_piece *p, struct err *err)
{
	static alignas(4096) uint8_t zeroes[1u << 20];
	int r = 0;

	if (p->buf)
		return sf_write(f, p->buf, p->len, p->off, err);
	for (size_t at = 0; at < p->len && !r; at += sizeof(zeroes))
		r = sf_write(f, zeroes, (size_t)min_u64(p->len - at, sizeof(zeroes)), p->off + at, err);
	return r;
}

static io_context_t take_context(void)
{
	io_context_t context = NULL;

	for (size_t i = 0; i < ARRAY_LEN(spare_contexts) && !context; i++)
		context = atomic_exchange(&spare_contexts[i], NULL);
	return context || !io_setup(MAX_WRITES, &context) ? context : NULL;
}

static void release_context(io_context_t context)
{
	for (size_t i = 0; i < ARRAY_LEN(spare_contexts) && context; i++)
		context = atomic_exchange(&spare_contexts[i], context);
	if (context)
		(void)io_destroy(context);
}

/* Returns how many writes are in flight. */
static int submit(io_context_t context, int fd, struct writes *w, struct iocb *requests)
{
	struct iocb *list[MAX_WRITES];
	int n = 0;

	for (struct snap_piece *p = w->v; p < w->v + w->n; p++) {
		if (!p->buf || (p->off | p->len) % LUN_SECTOR_BYTES)
			continue;
		list[n] = &requests[n];
		io_prep_pwrite(list[n], fd, (void *)(uintptr_t)p->buf, p->len, (long long)p->off);
		list[n++]->data = p;
	}
	n = io_submit(context, n, list);
	return n < 0 ? 0 : n;
}

/*
 * On a mounted VMFS each write waits for the LUN, and the kernel runs the synchronous writes of a file one at a time.
 * Empties the pieces that are written.  The caller repeats the others, and so learns their errors.
 */
static void write_asynchronously(struct writes *w)
{
	const int fd = sf_direct_fd(w->file);
	io_context_t context = fd < 0 ? NULL : take_context();
	struct iocb requests[MAX_WRITES];
	struct io_event events[MAX_WRITES];

	if (!context)
		return;
	for (int left = submit(context, fd, w, requests); left;) {
		const int n = io_getevents(context, left, left, events, NULL);

		if (n < 0 && n != -EINTR) {
			(void)io_destroy(context); /* waits for the writes */
			return;
		}
		for (int i = 0; i < n; i++, left--) {
			struct snap_piece *p = events[i].data;

			if (events[i].res == p->len)
				p->len = 0;
		}
	}
	release_context(context);
}

static int send_writes(struct writes *w, struct err *err)
{
	int r = 0;

	if (w->n >= MIN_ASYNC_WRITES)
		write_asynchronously(w);
	for (unsigned i = 0; i < w->n && !r; i++)
		r = write_piece(w->file, &w->v[i], err);
	return r;
}

static bool continues(const struct snap_piece *last, const struct snap_piece *next)
{
	return last->buf && (const uint8_t *)last->buf + last->len == next->buf && last->off + last->len == next->off;
}

int sf_write_many(struct snap_file *f, const struct snap_piece *p, unsigned n, struct err *err)
{
	int r = 0;

	if (f->ops->write_many && n)
		return f->ops->write_many(f, p, n, err);
	for (unsigned i = 0; i < n && !r;) {
		struct writes w = { .file = f };

		for (; i < n && w.n < MAX_WRITES; i++) {
			if (w.n && continues(&w.v[w.n - 1], &p[i]))
				w.v[w.n - 1].len += p[i].len;
			else
				w.v[w.n++] = p[i];
		}
		r = send_writes(&w, err);
	}
	return r;
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Writes many ranges of a file, also in a store that has no operation for that. */
#include "common/checked.h"
#include "common/parallel.h"
#include "snapshot/store/store.h"

#define MAX_WRITES 256u
#define IN_FLIGHT 16u
#define WRITES_PER_THREAD 4u

struct writes {
	struct snap_file *file;
	struct snap_piece v[MAX_WRITES];
	unsigned n;
};

static int write_piece(struct snap_file *f, const struct snap_piece *p, struct err *err)
{
	static _Alignas(4096) uint8_t zeroes[1u << 20];
	int r = 0;

	if (p->buf)
		return sf_write(f, p->buf, p->len, p->off, err);
	for (size_t at = 0; at < p->len && !r; at += sizeof(zeroes))
		r = sf_write(f, zeroes, (size_t)min_u64(p->len - at, sizeof(zeroes)), p->off + at, err);
	return r;
}

static int write_one(void *writes, size_t i, struct err *err)
{
	const struct writes *w = writes;

	return write_piece(w->file, &w->v[i], err);
}

/* On a mounted VMFS each write waits for the LUN.  Elsewhere it goes to the kernel's cache. */
static int send_writes(struct writes *w, struct err *err)
{
	int r = 0;

	if (w->file->served)
		return parallel_for(w->n, min_u64(div_up(w->n, WRITES_PER_THREAD), IN_FLIGHT), write_one, w, err);
	for (unsigned i = 0; i < w->n && !r; i++)
		r = write_one(w, i, err);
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

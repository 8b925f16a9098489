/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "blockio/retain.h"

#include "common/mem.h"
#include "common/parallel.h"

#define WAVE_WRITES 16

struct bio_retained_write *bio_retained_copy(const struct bio_req *req, uint32_t mem_align)
{
	const size_t bytes = req->op == BIO_WRITE ? (size_t)req->len : 0;
	struct bio_retained_write *w = mem_alloc(sizeof(*w) + mem_align + bytes);
	uint8_t *data;

	if (!w)
		return NULL;
	data = (uint8_t *)(w + 1);
	data += -(uintptr_t)data % mem_align;
	*w = (struct bio_retained_write){ .op = req->op, .off = req->off, .len = req->len, .data = { data, bytes } };
	bio_iov_read(req->iov, req->iovcnt, 0, data, bytes);
	return w;
}

void bio_retained_append(struct bio_retained *list, struct bio_retained_write *w)
{
	w->number = ++list->newest;
	if (list->first)
		list->last->next = w;
	else
		list->first = w;
	list->last = w;
	list->count++;
	list->bytes += w->data.iov_len;
}

void bio_retained_drop(struct bio_retained *list, uint64_t number)
{
	while (list->first && list->first->number <= number) {
		struct bio_retained_write *w = list->first;

		list->first = w->next;
		list->count--;
		list->bytes -= w->data.iov_len;
		mem_free(w);
	}
}

bool bio_retained_overlap(const struct bio_retained_write *first, const struct bio_retained_write *end, uint64_t off,
			  uint64_t len)
{
	for (const struct bio_retained_write *w = first; w != end; w = w->next)
		if (w->off < off + len && off < w->off + w->len)
			return true;
	return false;
}

struct wave {
	struct bio_dev *dev;
	const struct bio_retained_write *writes[WAVE_WRITES];
};

static int rewrite_one(void *ctx, size_t i, struct err *err)
{
	const struct wave *wave = ctx;
	const struct bio_retained_write *w = wave->writes[i];
	struct bio_req req = { .op = w->op, .off = w->off, .len = w->len, .iov = &w->data, .iovcnt = 1 };
	const int r = wave->dev->ops->exec(wave->dev, &req, NULL);

	return r ? bio_fail(wave->dev, &req, r, err) : 0;
}

int bio_retained_rewrite(struct bio_dev *dev, const struct bio_retained_write **next, uint64_t *number, struct err *err)
{
	const struct bio_retained_write *w = *next;
	struct wave wave = { .dev = dev };
	size_t n = 0;
	int r;

	while (w && n < WAVE_WRITES && !bio_retained_overlap(*next, w, w->off, w->len)) {
		wave.writes[n++] = w;
		*number = w->number;
		w = w->next;
	}
	*next = w;
	r = parallel_for(n, n, rewrite_one, &wave, err);
	return r ? r : (int)n;
}

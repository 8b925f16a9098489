/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "virtio/virtq.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "common/checked.h"
#include "common/le.h"
#include "common/mutation.h"

struct desc_disk {
	le64 addr;
	le32 len;
	le16 flags;
	le16 next;
};
_Static_assert(sizeof(struct desc_disk) == 16, "descriptor");
_Static_assert(sizeof(struct virtq_keep) == 16 && sizeof(struct virtq_keep_desc) == 16, "keep");

enum { DESC_NEXT = 1, DESC_WRITE = 2, DESC_INDIRECT = 4 };
enum { AVAIL_NO_INTERRUPT = 1, USED_NO_NOTIFY = 1 };
#define AVAIL_RING 4u                   /* flags, idx */
#define USED_RING 4u
#define USED_ELEM 8u                    /* id, len */

size_t virtq_desc_bytes(unsigned size)
{
	return (size_t)size * sizeof(struct desc_disk);
}

size_t virtq_avail_bytes(unsigned size, bool event_idx)
{
	return AVAIL_RING + 2 * (size_t)size + (event_idx ? 2 : 0);
}

size_t virtq_used_bytes(unsigned size, bool event_idx)
{
	return USED_RING + USED_ELEM * (size_t)size + (event_idx ? 2 : 0);
}

/* ---- words that the other side reads or writes meanwhile ---- */

static uint16_t load16(const uint8_t *p)
{
	return le16toh(__atomic_load_n((const uint16_t *)(const void *)p, __ATOMIC_ACQUIRE));
}

static void store16(const struct virtq *vq, size_t off, uint16_t v)
{
	__atomic_store_n((uint16_t *)(void *)(vq->used + off), htole16(v), __ATOMIC_RELEASE);
	if (vq->log_used)
		gmem_dirty(vq->mem, vq->used_gpa + off, 2);
}

int virtq_break(struct virtq *vq, const char *why)
{
	if (!vq->broken)
		vq->why = why;
	vq->broken = true;
	return -EPROTO;
}

/* ---- what was in flight when the last process ended ---- */

/* Taken before, and when.  A copy: the region is shared, and may change or lie. */
struct before {
	uint64_t counter;
	uint16_t head;
};

static int by_counter(const void *a, const void *b)
{
	const struct before *x = a, *y = b;

	return x->counter < y->counter ? -1 : x->counter > y->counter;
}

static void recover(struct virtq *vq)
{
	struct before before[VIRTQ_SIZE_MAX];
	struct virtq_keep *k = vq->keep;
	uint16_t last = __atomic_load_n(&k->last_batch_head, __ATOMIC_RELAXED);

	if (k->version != 1 || k->desc_num != vq->size) {       /* a new one: nothing was taken yet */
		memset(k, 0, sizeof(*k) + vq->size * sizeof(k->desc[0]));
		k->dropped = (uint16_t)(vq->next_avail - vq->next_used);
		k->version = 1;
		k->desc_num = (uint16_t)vq->size;
		k->used_idx = vq->next_used;
		return;
	}
	/* ended between telling the driver and noting it here */
	if (k->used_idx != vq->next_used && last < vq->size)
		k->desc[last].inflight = 0;
	k->used_idx = vq->next_used;
	for (unsigned i = 0; i < vq->size; i++) {
		if (!k->desc[i].inflight)
			continue;
		before[vq->n_again++] = (struct before){
			__atomic_load_n(&k->desc[i].counter, __ATOMIC_RELAXED), (uint16_t)i };
	}
	qsort(before, vq->n_again, sizeof(before[0]), by_counter);
	for (unsigned i = 0; i < vq->n_again; i++)
		vq->again[i] = before[i].head;
	if (vq->n_again)
		vq->counter = before[vq->n_again - 1].counter;
	vq->next_avail = (uint16_t)(vq->next_used + vq->n_again + k->dropped);
}

int virtq_start(struct virtq *vq, uint16_t base)
{
	if (!is_pow2(vq->size) || vq->size > VIRTQ_SIZE_MAX || !vq->desc || !vq->avail || !vq->used ||
	    (uintptr_t)vq->desc % 16 || (uintptr_t)vq->avail % 2 || (uintptr_t)vq->used % 4)
		return -EINVAL;
	vq->next_avail = base;
	vq->next_used = load16(vq->used + 2);
	vq->signalled = vq->next_used;
	vq->signalled_valid = false;
	vq->broken = false;
	vq->why = NULL;
	vq->counter = 0;
	vq->n_again = vq->at_again = 0;
	memset(vq->busy, 0, sizeof(vq->busy));
	if (vq->keep)
		recover(vq);
	return 0;
}

/* The driver cannot reuse the entry, because it has at most as many requests outstanding as the ring has entries. */
static void put_back(struct virtq *vq, uint16_t head)
{
	uint8_t *entry;

	vq->next_avail--;
	entry = vq->avail + AVAIL_RING + 2 * (vq->next_avail & (vq->size - 1));
	le16_put(entry, head);
	gmem_dirty_host(vq->mem, entry, 2);
}

uint16_t virtq_stop(struct virtq *vq)
{
	if (vq->broken)
		return vq->next_avail;
	while (vq->n_again > vq->at_again)
		put_back(vq, vq->again[--vq->n_again]);
	for (uint16_t head = 0; head < vq->size; head++)
		if (vq->busy[head] && !MUTATED(D2_STOP_DROPS_REQUESTS))
			put_back(vq, head);
	return vq->next_avail;
}

/* ---- taking ---- */

/* Copied before it is looked at: the compiler must not read the guest's memory twice. */
static struct desc_disk fetch(const uint8_t *table, unsigned i)
{
	struct desc_disk d;

	memcpy(&d, table + i * sizeof(d), sizeof(d));
	atomic_signal_fence(memory_order_seq_cst);
	return d;
}

static int add_piece(struct virtq *vq, struct virtq_chain *c, const struct desc_disk *d)
{
	bool to_write = le16_get(d->flags) & DESC_WRITE;
	uint32_t len = le32_get(d->len);
	int n = c->nread + c->nwrite, before = n, r;

	if (!to_write && c->nwrite)
		return virtq_break(vq, "a piece to read after one to write");
	r = gmem_iov(vq->mem, le64_get(d->addr), len, c->iov, &n, VIRTQ_SEGS_MAX);
	if (r)
		return virtq_break(vq, r == -E2BIG ? "a chain of too many pieces" :
					       "an address that is no memory");
	if (to_write) {
		c->nwrite += n - before;
		c->write_bytes += len;
	} else {
		c->nread += n - before;
		c->read_bytes += len;
	}
	return 0;
}

static int walk(struct virtq *vq, struct virtq_chain *c)
{
	unsigned limit = vq->size, i = c->head;
	const uint8_t *table = vq->desc;
	bool inside = false;

	for (unsigned steps = 1; ; steps++) {
		struct desc_disk d = fetch(table, i);
		uint16_t flags = le16_get(d.flags);
		int r;

		if (flags & DESC_INDIRECT) {
			uint32_t len = le32_get(d.len);

			if (!vq->indirect || inside || (flags & DESC_NEXT))
				return virtq_break(vq, "an indirect descriptor where none may be");
			if (!len || len % sizeof(d) || len / sizeof(d) > 65536)
				return virtq_break(vq, "an indirect table of odd length");
			table = gmem_at(vq->mem, le64_get(d.addr), len);
			if (!table)
				return virtq_break(vq, "an indirect table that is no memory");
			limit = (unsigned)(len / sizeof(d));
			inside = true;
			i = 0;
			steps = 0;
			continue;
		}
		r = add_piece(vq, c, &d);
		if (r)
			return r;
		if (!(flags & DESC_NEXT))
			return 0;
		i = le16_get(d.next);
		if (i >= limit)
			return virtq_break(vq, "a descriptor beyond the table");
		if (steps == limit || steps > 4 * VIRTQ_SEGS_MAX)
			return virtq_break(vq, "a chain that has no end");
	}
}

/* The next head, which is then taken.  1, 0, -EPROTO. */
static int take_head(struct virtq *vq, uint16_t *head)
{
	uint16_t n;

	if (vq->at_again < vq->n_again) {
		*head = vq->again[vq->at_again++];
		return 1;
	}
	n = (uint16_t)(load16(vq->avail + 2) - vq->next_avail);
	if (!n)
		return 0;
	if (n > vq->size)
		return virtq_break(vq, "more chains than the ring holds");
	*head = load16(vq->avail + AVAIL_RING + 2 * (vq->next_avail & (vq->size - 1)));
	if (*head >= vq->size)
		return virtq_break(vq, "a chain that begins beyond the table");
	if (vq->busy[*head])
		return virtq_break(vq, "a chain that is in use already");
	vq->next_avail++;
	return 1;
}

int virtq_pop(struct virtq *vq, struct virtq_chain *c)
{
	int r;

	if (vq->broken)
		return -EPROTO;
	c->nread = c->nwrite = 0;
	c->read_bytes = c->write_bytes = 0;
	r = take_head(vq, &c->head);
	if (r <= 0)
		return r;
	vq->busy[c->head] = 1;
	if (vq->keep) {
		vq->keep->desc[c->head].counter = ++vq->counter;
		__atomic_store_n(&vq->keep->desc[c->head].inflight, 1, __ATOMIC_RELEASE);
	}
	r = walk(vq, c);
	return r ? r : 1;
}

/* ---- giving back ---- */

void virtq_push(struct virtq *vq, uint16_t head, uint32_t written)
{
	size_t off = USED_RING + USED_ELEM * (size_t)(vq->next_used & (vq->size - 1));
	struct virtq_keep *k = vq->keep;

	if (head >= vq->size || !vq->busy[head])
		abort();                        /* ours, not the guest's */
	vq->busy[head] = 0;
	if (k)
		__atomic_store_n(&k->last_batch_head, head, __ATOMIC_RELEASE);
	le32_put(vq->used + off, head);
	le32_put(vq->used + off + 4, written);
	if (vq->log_used)
		gmem_dirty(vq->mem, vq->used_gpa + off, USED_ELEM);
	store16(vq, 2, ++vq->next_used);
	if (k) {
		__atomic_store_n(&k->desc[head].inflight, 0, __ATOMIC_RELEASE);
		__atomic_store_n(&k->used_idx, vq->next_used, __ATOMIC_RELEASE);
	}
}

bool virtq_should_signal(struct virtq *vq)
{
	uint16_t old = vq->signalled, now = vq->next_used, event;
	bool valid = vq->signalled_valid;

	if (valid && old == now)
		return false;
	vq->signalled = now;
	vq->signalled_valid = true;
	atomic_thread_fence(memory_order_seq_cst);
	if (!vq->event_idx)
		return !(load16(vq->avail) & AVAIL_NO_INTERRUPT);
	event = load16(vq->avail + AVAIL_RING + 2 * vq->size);
	return !valid || (uint16_t)(now - event - 1) < (uint16_t)(now - old);
}

bool virtq_ask_kicks(struct virtq *vq, bool on)
{
	if (vq->broken)
		return false;
	if (vq->event_idx) {
		if (on)
			store16(vq, USED_RING + USED_ELEM * (size_t)vq->size, vq->next_avail);
	} else {
		store16(vq, 0, on ? 0 : USED_NO_NOTIFY);
	}
	if (!on)
		return false;
	atomic_thread_fence(memory_order_seq_cst);
	return load16(vq->avail + 2) != vq->next_avail || vq->at_again < vq->n_again;
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "fsck/ahead.h"

#include <sys/mman.h>

#include "common/huge.h"
#include "common/thread.h"
#include "fsck/ctx.h"

#define SLOTS 8u
#define SLOT_BYTES HUGE_PAGE_BYTES
#define THREADS 4u
#define GAP_BYTES (64u << 10) /* reading this much costs less than another request */
#define MIN_RANGES 4u
#define MAX_RANGES (1u << 20)

enum slot_state { SLOT_PENDING, SLOT_READ, SLOT_FAILED };

/* Range i is in slot i % SLOTS. */
struct fsck_ahead {
	struct vmfs_volume *vol;
	struct fsck_ranges list;
	uint8_t *buffers;
	pthread_t thread[THREADS];
	unsigned threads;
	pthread_mutex_t mutex;
	pthread_cond_t filled, freed;
	size_t first, next; /* the oldest range that is kept, and the next to read */
	enum slot_state state[SLOTS];
};

int fsck_ranges_add(struct fsck_ranges *list, uint64_t voff, uint64_t len)
{
	const uint64_t start = round_down(voff, 4096), end = round_up(voff + len, 4096);
	struct fsck_range *last = list->n ? &list->range[list->n - 1] : NULL;

	if (last && start >= last->voff && start <= last->voff + last->len + GAP_BYTES &&
	    end - last->voff <= SLOT_BYTES) {
		last->len = max_u64(last->len, end - last->voff);
		return 0;
	}
	if (list->n == MAX_RANGES)
		return 0;
	if (list->n == list->capacity) {
		const size_t capacity = 2 * list->capacity + 64;
		struct fsck_range *larger = mem_realloc(list->range, capacity * sizeof(*larger));

		if (!larger)
			return -ENOMEM;
		list->range = larger;
		list->capacity = capacity;
	}
	list->range[list->n++] = (struct fsck_range){ start, min_u64(end - start, SLOT_BYTES) };
	return 0;
}

static uint8_t *buffer_of(const struct fsck_ahead *a, size_t i)
{
	return a->buffers + i % SLOTS * SLOT_BYTES;
}

static void *read_ranges(void *arg)
{
	struct fsck_ahead *a = arg;

	pthread_mutex_lock(&a->mutex);
	while (a->next < a->list.n) {
		const size_t i = a->next;
		int r;

		if (i == a->first + SLOTS) {
			pthread_cond_wait(&a->freed, &a->mutex);
			continue;
		}
		a->next++;
		pthread_mutex_unlock(&a->mutex);
		r = vmfs_volume_read(a->vol, buffer_of(a, i), a->list.range[i].len, a->list.range[i].voff, NULL);
		pthread_mutex_lock(&a->mutex);
		a->state[i % SLOTS] = r ? SLOT_FAILED : SLOT_READ;
		pthread_cond_signal(&a->filled);
	}
	pthread_mutex_unlock(&a->mutex);
	return NULL;
}

int fsck_ahead_start(struct vmfs_volume *vol, struct fsck_ranges *list, struct fsck_ahead **out)
{
	struct fsck_ahead *a = *out = mem_alloc(sizeof(*a));

	if (!a)
		return -ENOMEM;
	*a = (struct fsck_ahead){ .vol = vol,
				  .list = *list,
				  .buffers = list->n < MIN_RANGES ? NULL : huge_map(SLOTS * SLOT_BYTES),
				  .mutex = PTHREAD_MUTEX_INITIALIZER,
				  .filled = PTHREAD_COND_INITIALIZER,
				  .freed = PTHREAD_COND_INITIALIZER };
	*list = (struct fsck_ranges){ 0 };
	while (a->buffers && a->threads < THREADS && !thread_create_masked(&a->thread[a->threads], read_ranges, a))
		a->threads++;
	if (!a->threads)
		fsck_ahead_stop(out);
	return 0;
}

/* Returns whether range @i could be read.  A slot is reused only after its read has ended. */
static bool advance_to(struct fsck_ahead *a, size_t i)
{
	enum slot_state state;

	pthread_mutex_lock(&a->mutex);
	while ((state = a->state[a->first % SLOTS]) == SLOT_PENDING || a->first < i) {
		if (state == SLOT_PENDING) {
			pthread_cond_wait(&a->filled, &a->mutex);
		} else {
			a->state[a->first++ % SLOTS] = SLOT_PENDING;
			pthread_cond_signal(&a->freed);
		}
	}
	pthread_mutex_unlock(&a->mutex);
	return state == SLOT_READ;
}

const uint8_t *fsck_ahead_get(struct fsck_ahead *a, uint64_t voff, size_t len)
{
	if (!a)
		return NULL;
	for (size_t i = a->first; i < min_u64(a->list.n, a->first + SLOTS); i++) {
		const struct fsck_range *r = &a->list.range[i];

		if (voff >= r->voff && range_ok(voff - r->voff, len, r->len))
			return advance_to(a, i) ? buffer_of(a, i) + (voff - r->voff) : NULL;
	}
	return NULL;
}

void fsck_ahead_stop(struct fsck_ahead **ahead)
{
	MEM_AUTO struct fsck_ahead *a = *ahead;

	if (!a)
		return;
	*ahead = NULL;
	pthread_mutex_lock(&a->mutex);
	a->next = a->list.n;
	pthread_cond_broadcast(&a->freed);
	pthread_mutex_unlock(&a->mutex);
	while (a->threads)
		pthread_join(a->thread[--a->threads], NULL);
	if (a->buffers)
		munmap(a->buffers, SLOTS * SLOT_BYTES);
	mem_free(a->list.range);
}

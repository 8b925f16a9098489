/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Each shard has its own mutex, hash table and share of the budget, and evicts its least recently used lists. */
#include "snapshot/vmdk/run_cache.h"

#include <pthread.h>
#include <string.h>

#include "common/mem.h"
#include "common/mix.h"

#define MIN_BUCKETS 16u
#define OVERHEAD_BYTES 32u /* of a list, in the allocator and the hash table */

struct shard {
	pthread_mutex_t mutex;	   /* also protects this shard's element of run_owner.lists */
	struct run_list **buckets; /* NULL while there is no list */
	size_t nbuckets, count;
	_Atomic size_t bytes;
	TAILQ_HEAD(, run_list) by_age;
};

static struct shard shards[] = { [0 ... RUN_CACHE_SHARDS - 1] = { .mutex = PTHREAD_MUTEX_INITIALIZER } };

/* ---- lists ---- */

static uint32_t start_of(const struct run_item *runs, uint32_t i)
{
	return i ? runs[i - 1].end : 0;
}

/* The entries of run @i from @at on. */
static struct run_span span_of(const struct run_list *list, uint32_t i, uint32_t at)
{
	const struct run_item *run = &list->v[i];
	const uint64_t step = run->ascends ? list->stride : 0;

	return (struct run_span){ run->first + (at - start_of(list->v, i)) * step, step, run->end - at };
}

/* A single entry can begin or continue either kind of run. */
static bool extend_last(struct run_builder *b, struct run_span span)
{
	struct run_item *last = &b->v[b->n - 1];
	const uint32_t length = last->end - start_of(b->v, b->n - 1);
	const bool ascends = length > 1 ? last->ascends : span.first != last->first;
	const uint64_t step = ascends ? b->stride : 0;

	if (span.first != last->first + length * step || (span.n > 1 && span.step != step))
		return false;
	last->ascends = ascends;
	last->end = (last->end + span.n) & INT32_MAX;
	return true;
}

void run_builder_add(struct run_builder *b, struct run_span span)
{
	const uint32_t end = start_of(b->v, b->n) + span.n;

	if (b->failed || (b->n && extend_last(b, span)))
		return;
	if (b->n == b->room) {
		const uint32_t room = 4 * b->room + 16;
		struct run_item *v = mem_realloc(b->v, room * sizeof(*v));

		b->failed = !v;
		if (!v)
			return;
		b->v = v;
		b->room = room;
	}
	b->v[b->n++] = (struct run_item){ .first = span.first, .end = end & INT32_MAX, .ascends = span.step != 0 };
}

void run_builder_copy(struct run_builder *b, const struct run_list *list, uint32_t end)
{
	for (uint32_t i = 0, at = start_of(b->v, b->n); i < list->n && at < end; i++) {
		struct run_span span;

		if (list->v[i].end <= at)
			continue;
		span = span_of(list, i, at);
		if (span.n > end - at)
			span.n = end - at;
		run_builder_add(b, span);
		at += span.n;
	}
}

struct run_list *run_builder_end(struct run_builder *b)
{
	struct run_list *list = b->failed || !b->n ? NULL : mem_alloc(sizeof(*list) + b->n * sizeof(*b->v));

	if (list) {
		*list = (struct run_list){ .references = 1, .n = b->n, .stride = b->stride };
		memcpy(list->v, b->v, b->n * sizeof(*b->v));
	}
	mem_free(b->v);
	return list;
}

struct run_span run_list_at(const struct run_list *list, uint32_t at)
{
	uint32_t low = 0, high = list->n - 1;

	while (low < high) {
		const uint32_t middle = (low + high) / 2;

		if (list->v[middle].end <= at)
			low = middle + 1;
		else
			high = middle;
	}
	return span_of(list, low, at);
}

void run_list_release(struct run_list **list)
{
	if (*list && --(*list)->references == 0)
		mem_free(*list);
	*list = NULL;
}

/* ---- shards; their mutex is held ---- */

static uint64_t hash_of(const struct run_owner *owner, uint64_t index)
{
	return mix_u64(mix_u64((uintptr_t)owner) + index);
}

static size_t bytes_of(const struct run_list *list)
{
	return OVERHEAD_BYTES + sizeof(*list) + list->n * sizeof(*list->v);
}

/* The pointer to that list, or the NULL at the end of its bucket. */
static struct run_list **find_link(const struct shard *shard, const struct run_owner *owner, uint64_t index)
{
	struct run_list **link = &shard->buckets[hash_of(owner, index) / RUN_CACHE_SHARDS & (shard->nbuckets - 1)];

	while (*link && ((*link)->owner != owner || (*link)->index != index))
		link = &(*link)->next_in_bucket;
	return link;
}

static struct run_list *find(const struct shard *shard, const struct run_owner *owner, uint64_t index)
{
	return shard->buckets ? *find_link(shard, owner, index) : NULL;
}

/* Without memory, the old table stays. */
static void grow(struct shard *shard)
{
	const size_t n = shard->buckets ? 2 * shard->nbuckets : MIN_BUCKETS;
	struct run_list **buckets = mem_calloc(n, sizeof(struct run_list *));

	if (!buckets)
		return;
	if (!shard->buckets)
		TAILQ_INIT(&shard->by_age);
	mem_free(shard->buckets);
	shard->buckets = buckets;
	shard->nbuckets = n;
	for (struct run_list *list = TAILQ_FIRST(&shard->by_age); list; list = TAILQ_NEXT(list, by_age)) {
		list->next_in_bucket = NULL;
		*find_link(shard, list->owner, list->index) = list;
	}
}

static void evict(struct shard *shard, struct run_list *list)
{
	*find_link(shard, list->owner, list->index) = list->next_in_bucket;
	TAILQ_REMOVE(&shard->by_age, list, by_age);
	LIST_REMOVE(list, of_owner);
	shard->bytes -= bytes_of(list);
	list->owner->count--;
	list->owner->bytes -= bytes_of(list);
	run_list_release(&list);
	if (--shard->count)
		return;
	mem_free(shard->buckets);
	shard->buckets = NULL;
	shard->nbuckets = 0;
}

static void insert(struct shard *shard, struct run_owner *owner, uint64_t index, struct run_list *list)
{
	while (shard->count && shard->bytes + bytes_of(list) > RUN_CACHE_BYTES / RUN_CACHE_SHARDS)
		evict(shard, TAILQ_FIRST(&shard->by_age));
	if (shard->count >= shard->nbuckets)
		grow(shard);
	if (!shard->buckets)
		return;
	list->owner = owner;
	list->index = index;
	list->references++;
	*find_link(shard, owner, index) = list;
	TAILQ_INSERT_TAIL(&shard->by_age, list, by_age);
	LIST_INSERT_HEAD(&owner->lists[shard - shards], list, of_owner);
	shard->count++;
	shard->bytes += bytes_of(list);
	owner->count++;
	owner->bytes += bytes_of(list);
}

/* ---- the cache ---- */

struct run_list *run_cache_get(struct run_owner *owner, uint64_t index)
{
	struct shard *shard = &shards[hash_of(owner, index) % RUN_CACHE_SHARDS];
	struct run_list *list;

	pthread_mutex_lock(&shard->mutex);
	list = find(shard, owner, index);
	if (list) {
		list->references++;
		TAILQ_REMOVE(&shard->by_age, list, by_age);
		TAILQ_INSERT_TAIL(&shard->by_age, list, by_age);
	}
	pthread_mutex_unlock(&shard->mutex);
	return list;
}

void run_cache_set(struct run_owner *owner, uint64_t index, struct run_list *list)
{
	struct shard *shard = &shards[hash_of(owner, index) % RUN_CACHE_SHARDS];
	struct run_list *old;

	pthread_mutex_lock(&shard->mutex);
	old = find(shard, owner, index);
	if (old)
		evict(shard, old);
	if (list)
		insert(shard, owner, index, list);
	pthread_mutex_unlock(&shard->mutex);
}

void run_cache_drop_all(struct run_owner *owner)
{
	for (size_t i = 0; i < RUN_CACHE_SHARDS; i++) {
		pthread_mutex_lock(&shards[i].mutex);
		while (!LIST_EMPTY(&owner->lists[i]))
			evict(&shards[i], LIST_FIRST(&owner->lists[i]));
		pthread_mutex_unlock(&shards[i].mutex);
	}
}

size_t run_cache_bytes(void)
{
	size_t bytes = 0;

	for (size_t i = 0; i < RUN_CACHE_SHARDS; i++)
		bytes += shards[i].bytes;
	return bytes;
}

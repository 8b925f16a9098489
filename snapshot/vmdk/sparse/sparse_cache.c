/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "snapshot/vmdk/sparse/sparse_cache.h"

#include "common/mem.h"

#define MAX_BUCKETS 2048u

static _Atomic size_t total_bytes;

size_t sparse_cache_total_bytes(void)
{
	return total_bytes;
}

bool sparse_cache_init(struct sparse_cache *cache, uint64_t ntables)
{
	*cache = (struct sparse_cache){ .nbuckets = 1 };
	while (cache->nbuckets < ntables && cache->nbuckets < MAX_BUCKETS)
		cache->nbuckets *= 2;
	cache->buckets = mem_calloc(cache->nbuckets, sizeof(*cache->buckets));
	return cache->buckets != NULL;
}

static void enqueue(struct sparse_cache *cache, struct sparse_table *table)
{
	table->next_in_queue = NULL;
	if (cache->oldest)
		cache->newest->next_in_queue = table;
	else
		cache->oldest = table;
	cache->newest = table;
	cache->count++;
}

static struct sparse_table *dequeue(struct sparse_cache *cache)
{
	struct sparse_table *table = cache->oldest;

	cache->oldest = table->next_in_queue;
	cache->count--;
	return table;
}

static struct sparse_table *unlink_table(struct sparse_cache *cache, struct sparse_table *table)
{
	struct sparse_table **link = &sparse_cache_bucket(cache, table->index)->first;

	while (*link != table)
		link = &(*link)->next_in_bucket;
	*link = table->next_in_bucket;
	total_bytes -= table->bytes;
	return table;
}

void sparse_cache_fini(struct sparse_cache *cache)
{
	while (cache->oldest)
		mem_free(unlink_table(cache, dequeue(cache)));
	mem_free(cache->buckets);
}

/* Not posix_memalign(): glibc before 2.38 does not reuse its freed blocks, so the heap would grow without limit. */
struct sparse_table *sparse_table_create(uint64_t index, size_t bytes)
{
	struct sparse_table *table = mem_alloc(sizeof(*table) + SPARSE_TABLE_ALIGN + bytes);
	uint8_t *raw;

	if (!table)
		return NULL;
	raw = (uint8_t *)(table + 1);
	raw += -(uintptr_t)raw % SPARSE_TABLE_ALIGN;
	*table = (struct sparse_table){ .index = index, .raw = raw, .bytes = bytes, .used = true };
	return table;
}

void sparse_cache_add(struct sparse_cache *cache, struct sparse_table *table)
{
	struct sparse_bucket *bucket = sparse_cache_bucket(cache, table->index);

	table->next_in_bucket = bucket->first;
	bucket->first = table;
	bucket->loads++;
	total_bytes += table->bytes;
	enqueue(cache, table);
}

struct sparse_table *sparse_cache_evict(struct sparse_cache *cache)
{
	for (size_t steps = 2 * cache->count; steps && cache->oldest; steps--) {
		struct sparse_table *table = dequeue(cache);

		if (!table->used && table->hi <= table->lo && !table->is_new)
			return unlink_table(cache, table);
		table->used = false;
		enqueue(cache, table);
	}
	return NULL;
}

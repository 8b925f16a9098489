/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "snapshot/vmdk/sparse/sparse_cache.h"

#include "common/mem.h"

#define MAX_BUCKETS 16384u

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

static void evict(struct sparse_cache *cache, struct sparse_table *table)
{
	struct sparse_table **link = &sparse_cache_bucket(cache, table->index)->first;

	while (*link != table)
		link = &(*link)->next_in_bucket;
	*link = table->next_in_bucket;
	mem_free(table);
}

void sparse_cache_fini(struct sparse_cache *cache)
{
	while (cache->oldest)
		evict(cache, dequeue(cache));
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
	*table = (struct sparse_table){ .index = index, .raw = raw, .used = true };
	return table;
}

void sparse_cache_add(struct sparse_cache *cache, struct sparse_table *table)
{
	struct sparse_bucket *bucket = sparse_cache_bucket(cache, table->index);

	table->next_in_bucket = bucket->first;
	bucket->first = table;
	bucket->loads++;
	enqueue(cache, table);
}

void sparse_cache_trim(struct sparse_cache *cache, size_t count)
{
	for (size_t steps = 2 * cache->count; steps && cache->oldest && cache->count > count; steps--) {
		struct sparse_table *table = dequeue(cache);

		if (table->used || table->hi > table->lo || table->is_new) {
			table->used = false;
			enqueue(cache, table);
		} else {
			evict(cache, table);
		}
	}
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The grain tables of an extent that are expanded.  The memory needed does not depend on the size of the disk.
 * Tables are found by hashing, and evicted in the order of a queue in which a used one gets a second chance.
 */
#ifndef LUNETTE_SPARSE_CACHE_H
#define LUNETTE_SPARSE_CACHE_H

#include <stddef.h>
#include <stdint.h>

#define SPARSE_TABLE_ALIGN 512u /* in memory, because parts of a table are written directly */

struct sparse_table {
	uint64_t index; /* in the directory */
	uint8_t *raw;
	size_t bytes;
	struct sparse_table *next_in_bucket, *next_in_queue;
	uint32_t lo, hi; /* changed entries [lo, hi) */
	bool is_new;	 /* the directory does not have it yet */
	bool used;	 /* since it was queued */
};

struct sparse_bucket {
	struct sparse_table *first;
	uint32_t loads; /* how many tables have ever been added */
};

struct sparse_cache {
	struct sparse_bucket *buckets;
	size_t nbuckets; /* a power of two */
	struct sparse_table *oldest, *newest;
	size_t count;
};

bool sparse_cache_init(struct sparse_cache *cache, uint64_t ntables);
void sparse_cache_fini(struct sparse_cache *cache);
/* Its entries are not initialized.  Pass it to sparse_cache_add() or mem_free(). */
struct sparse_table *sparse_table_create(uint64_t index, size_t bytes);
void sparse_cache_add(struct sparse_cache *cache, struct sparse_table *table);
/* Removes an unchanged table, which the caller frees.  NULL: there is none. */
struct sparse_table *sparse_cache_evict(struct sparse_cache *cache);
/* Of the tables of all extents. */
size_t sparse_cache_total_bytes(void);

static inline struct sparse_bucket *sparse_cache_bucket(const struct sparse_cache *cache, uint64_t index)
{
	return &cache->buckets[index & (cache->nbuckets - 1)];
}

static inline struct sparse_table *sparse_cache_find(const struct sparse_cache *cache, uint64_t index)
{
	struct sparse_table *table = sparse_cache_bucket(cache, index)->first;

	while (table && table->index != index)
		table = table->next_in_bucket;
	return table;
}

#endif

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The process's cache of grain tables and chain maps.  Both are arrays of numbers that mostly repeat or ascend, so they
 * are stored as runs.  A list in the cache never changes, and can be evicted at any time for one of another disk.
 */
#ifndef LUNETTE_RUN_CACHE_H
#define LUNETTE_RUN_CACHE_H

#include <stddef.h>
#include <stdint.h>
#include <sys/queue.h>

#define RUN_CACHE_BYTES ((size_t)256 << 20) /* doc/limits.md */
#define RUN_CACHE_SHARDS 16u

/* Entries that are equal, or that ascend by the list's stride.  The run begins where the previous one ends. */
struct __attribute__((packed, aligned(4))) run_item {
	uint64_t first; /* the value of its first entry */
	uint32_t end : 31, ascends : 1;
};

struct run_list {
	/* The cache's. */
	struct run_owner *owner;
	uint64_t index;
	struct run_list *next_in_bucket;
	TAILQ_ENTRY(run_list) by_age;
	LIST_ENTRY(run_list) of_owner;
	_Atomic uint32_t references;

	uint32_t n;
	uint64_t stride;
	struct run_item v[];
};

/* Empty if zeroed.  It must not move, or be freed before run_cache_drop_all(). */
struct run_owner {
	LIST_HEAD(, run_list) lists[RUN_CACHE_SHARDS];
	_Atomic size_t count, bytes;
};

/* @n entries, beginning with @first, each @step more than the previous. */
struct run_span {
	uint64_t first, step;
	uint32_t n;
};

/* Collects the entries of a list in order.  Initialize only the stride. */
struct run_builder {
	uint64_t stride;
	struct run_item *v;
	uint32_t n, room;
	bool failed;
};

/* The step is 0 or the stride. */
void run_builder_add(struct run_builder *builder, struct run_span span);
/* Continues with the entries that @list has at the same positions, up to @end or its own. */
void run_builder_copy(struct run_builder *builder, const struct run_list *list, uint32_t end);
/* Frees the builder.  Returns the list with one reference, or NULL if it is empty or memory has run out. */
struct run_list *run_builder_end(struct run_builder *builder);

/* The entries from @at, which the list must have, to the end of their run. */
struct run_span run_list_at(const struct run_list *list, uint32_t at);
/* Releases a reference, unless *@list is NULL. */
void run_list_release(struct run_list **list);
#define RUN_LIST_AUTO __attribute__((cleanup(run_list_release)))

/* Returns a new reference, or NULL. */
struct run_list *run_cache_get(struct run_owner *owner, uint64_t index);
/* Replaces what the cache has at @index with a new list, or with nothing.  The caller keeps its reference. */
void run_cache_set(struct run_owner *owner, uint64_t index, struct run_list *list);
void run_cache_drop_all(struct run_owner *owner);
/* What all owners use. */
size_t run_cache_bytes(void);

#endif

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* All allocation goes through here, so that tests can make the Nth one fail. */
#ifndef LUNETTE_MEM_H
#define LUNETTE_MEM_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

void *mem_alloc(size_t size);                   /* uninitialised; NULL when out of memory */
void *mem_zalloc(size_t size);
void *mem_calloc(size_t n, size_t size);        /* zeroed, checked for overflow */
void *mem_realloc(void *p, size_t size);
/* @align: power of two; @size is rounded up to it.  Zeroed.  Freed with mem_free(). */
void *mem_aligned(size_t align, size_t size);
/* As mem_aligned(), uninitialised: for much that is read into it, and often less than it holds. */
void *mem_buffer(size_t align, size_t size);
char *mem_strdup(const char *s);
void mem_free(void *p);
bool mem_is_zero(const void *p, size_t len);

/* Fault injection: the @nth allocation from now (1 = next) fails, once.  0 switches it off.
 * Returns how many allocations have been asked for since the last call. */
uint64_t mem_fail_nth(uint64_t nth);

/* Scope cleanup: `MEM_AUTO char *p = mem_alloc(n);` */
static inline void mem_free_p(void *pp) { mem_free(*(void **)pp); }
#define MEM_AUTO __attribute__((cleanup(mem_free_p)))

#endif

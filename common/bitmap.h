/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Arrays of bits.  Pages that are never set take no memory. */
#ifndef LUNETTE_BITMAP_H
#define LUNETTE_BITMAP_H

#include <stdint.h>

#include "common/checked.h"
#include "common/mem.h"

/* All clear; mem_free() it. */
static inline uint64_t *bitmap_create(uint64_t bits)
{
	return mem_calloc((size_t)(bits / 64 + 1), sizeof(uint64_t));
}

static inline bool bitmap_has(const uint64_t *map, uint64_t bit)
{
	return map[bit / 64] >> bit % 64 & 1;
}

/* Sets or clears [@bit, @end). */
static inline void bitmap_fill(uint64_t *map, uint64_t bit, uint64_t end, bool value)
{
	while (bit < end) {
		const uint64_t n = min_u64(64 - bit % 64, end - bit);
		const uint64_t mask = UINT64_MAX >> (64 - n) << bit % 64;

		map[bit / 64] = value ? map[bit / 64] | mask : map[bit / 64] & ~mask;
		bit += n;
	}
}

/* The first bit in [@bit, @end) that has @value, or @end. */
static inline uint64_t bitmap_find(const uint64_t *map, uint64_t bit, uint64_t end, bool value)
{
	for (; bit < end; bit += 64 - bit % 64) {
		const uint64_t word = (value ? map[bit / 64] : ~map[bit / 64]) >> bit % 64;

		if (word)
			return min_u64(bit + (uint64_t)__builtin_ctzll(word), end);
	}
	return end;
}

#endif

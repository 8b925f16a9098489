/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A set of byte ranges. */
#ifndef LUNETTE_RANGES_H
#define LUNETTE_RANGES_H

#include <stddef.h>
#include <stdint.h>

#include "common/err.h"

struct ranges_item {
	uint64_t off, end;
};

/* Empty if zeroed.  The items are sorted, and neither overlap nor touch. */
struct ranges {
	struct ranges_item *v;
	size_t n, room;
};

void ranges_free(struct ranges *set);
#define RANGES_AUTO __attribute__((cleanup(ranges_free)))

/* These fail only without memory, and then change nothing. */
int ranges_add(struct ranges *set, uint64_t off, uint64_t end, struct err *err);
int ranges_remove(struct ranges *set, uint64_t off, uint64_t end, struct err *err);

/* Is a part of [@off, @end) in the set?  *@first, which may be NULL, gets the first one. */
bool ranges_find(const struct ranges *set, uint64_t off, uint64_t end, struct ranges_item *first);
uint64_t ranges_bytes(const struct ranges *set);

/* The text form of doc/format/disks.md, in which @source identifies what is copied.  mem_free(); NULL: no memory. */
char *ranges_encode(const struct ranges *set, uint32_t source);
/* Fills an empty set.  Returns false, and leaves it empty, if the text is incomplete or of another version. */
bool ranges_decode(const char *text, struct ranges *set, uint32_t *source);

#endif

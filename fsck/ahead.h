/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Read-ahead.  A pass lists the ranges of the volume that it will need, in order, and threads read them while it works.
 * The list is a hint: the pass itself reads, and reports, whatever is missing or failed.
 */
#ifndef LUNETTE_FSCK_AHEAD_H
#define LUNETTE_FSCK_AHEAD_H

#include <stddef.h>
#include <stdint.h>

struct fsck_ahead;
struct vmfs_volume;

struct fsck_ranges {
	struct fsck_range {
		uint64_t voff, len;
	} *range;
	size_t n, capacity;
};

/* Appends a range, joined to the last one if it is close.  Returns 0 or -ENOMEM. */
int fsck_ranges_add(struct fsck_ranges *list, uint64_t voff, uint64_t len);
/* Takes over the contents of @list.  *@out is NULL if read-ahead is not worth its threads.  Returns 0 or -ENOMEM. */
int fsck_ahead_start(struct vmfs_volume *vol, struct fsck_ranges *list, struct fsck_ahead **out);
/* The bytes, valid until the next call, or NULL.  The ranges before them are dropped.  @a may be NULL. */
const uint8_t *fsck_ahead_get(struct fsck_ahead *a, uint64_t voff, size_t len);
void fsck_ahead_stop(struct fsck_ahead **a);

#endif

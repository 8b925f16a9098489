/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Decides whether a queue pauses between batches.  A guest that is short of CPU time gains from that, because it sends
 * no notifications and takes fewer interrupts.  Any other guest only waits longer.  The queue cannot see which it has,
 * so it tries both and compares the rates.
 */
#ifndef LUNETTE_MOUNT_VHOST_PACE_H
#define LUNETTE_MOUNT_VHOST_PACE_H

#include <stdint.h>

/* Starts as zeroes. */
struct vhost_pace {
	uint64_t window_ns;	       /* when the current window begins to count */
	unsigned requests, peak_depth; /* in that window */
	uint64_t bytes;
	uint64_t gap_ns;   /* mean time between requests in the window before */
	uint64_t pause_ns; /* 0: this window has no pauses */
	bool trial;	   /* this window tries the other mode */
	int score;	   /* trials that the pauses won, less those that they lost */
	unsigned wait;	   /* windows until the next trial */
	unsigned thin;	   /* pauses in a row that gathered no batch */
};

/* Notes a round that took @taken requests, then had @depth in flight, and completed @bytes.  Returns the nanoseconds to
 * pause, or 0. */
uint64_t vhost_pace_round(struct vhost_pace *p, uint64_t now_ns, unsigned taken, unsigned depth, uint64_t bytes);

#endif

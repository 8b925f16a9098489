/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "blockio/budget/window.h"

#include "common/checked.h"

#define FLOOR_BYTES (256u << 10)
#define QUEUE_NS (20 * BIO_MS)
#define MAX_HORIZON_NS (100 * BIO_MS)	      /* of a small window */
#define LARGE_WINDOW_HORIZON_NS (60 * BIO_MS) /* the limit approaches this as the window grows */
#define HALFWAY_BYTES (8u << 20)
#define IDLE_MEMORY_NS (250 * BIO_MS)

/*
 * The base latency includes the queues of other hosts, so competing hosts raise each other's horizons to the limit.
 * That is lower for a larger window, which makes their windows converge.
 */
static uint64_t horizon_ns(const struct bio_window *w)
{
	const double smallness = HALFWAY_BYTES / (HALFWAY_BYTES + w->delivered);
	const uint64_t extra_ns = (uint64_t)(smallness * (MAX_HORIZON_NS - LARGE_WINDOW_HORIZON_NS));

	return min_u64(2 * w->base_ns + QUEUE_NS, LARGE_WINDOW_HORIZON_NS + extra_ns);
}

/* Takes @bytes as delivered evenly since the last update.  The divisor is about exp(x). */
static void update(struct bio_window *w, uint64_t bytes, uint64_t time_constant_ns, uint64_t now)
{
	const double x = (double)(now - w->updated_ns) / (double)time_constant_ns;

	w->delivered += (double)bytes * (1 + x / 2);
	w->delivered /= 1 + x + x * x / 2;
	w->updated_ns = now;
}

uint64_t bio_window_bytes(const struct bio_window *w)
{
	return FLOOR_BYTES + (uint64_t)w->delivered;
}

void bio_window_note_delivery(struct bio_window *w, uint64_t bytes, uint64_t now)
{
	update(w, bytes, horizon_ns(w), now);
}

void bio_window_note_base_latency(struct bio_window *w, uint64_t latency_ns)
{
	w->base_ns = (w->base_ns + min_u64(latency_ns, MAX_HORIZON_NS)) / 2;
}

void bio_window_note_idle(struct bio_window *w, uint64_t now)
{
	update(w, 0, IDLE_MEMORY_NS, now);
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * How many bytes a device may have in flight: a floor, plus what it has delivered during the last horizon.  A queue of
 * that size delays a heartbeat by about one horizon, whatever the bandwidth.  No clock and no locks.
 */
#ifndef LUNETTE_BLOCKIO_BUDGET_WINDOW_H
#define LUNETTE_BLOCKIO_BUDGET_WINDOW_H

#include <stdint.h>

#define BIO_MS 1000000ull

struct bio_window {
	double delivered; /* bytes; decays with the horizon as its time constant */
	uint64_t updated_ns;
	uint64_t base_ns; /* latency without this device's own queue */
};

uint64_t bio_window_bytes(const struct bio_window *w);
void bio_window_note_delivery(struct bio_window *w, uint64_t bytes, uint64_t now);
void bio_window_note_base_latency(struct bio_window *w, uint64_t latency_ns);
/* Nothing has been in flight since the last delivery. */
void bio_window_note_idle(struct bio_window *w, uint64_t now);

#endif

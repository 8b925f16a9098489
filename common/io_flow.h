/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Whose I/O a thread does.  The I/O budget (blockio/budget.h) divides a device among the flows. */
#ifndef LUNETTE_IO_FLOW_H
#define LUNETTE_IO_FLOW_H

#define IO_FLOW_BULK 0u /* in place of shares, for bulk work that can become urgent */
#define IO_FLOW_NORMAL_SHARES 1000u
#define IO_FLOW_MAX_SHARES 1000000u

/* The requests of one guest disk or job. */
struct io_flow {
	_Atomic unsigned shares; /* may change at any time */
};

/* Applies to the calling thread, and to those of its parallel_for().  NULL, the default, is bulk work. */
void io_flow_set(const struct io_flow *flow);
const struct io_flow *io_flow_get(void);

#endif

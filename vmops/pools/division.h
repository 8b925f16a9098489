/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Divides one resource among a tree of pools and the running VMs in them.  It is a pure function of its input. */
#ifndef LUNETTE_VMOPS_DIVISION_H
#define LUNETTE_VMOPS_DIVISION_H

#include <math.h>
#include <stddef.h>

#define DIVISION_POOL (-1)

/* A pool or a VM.  Amounts are in MHz or MB. */
struct division_node {
	size_t parent; /* comes before it; node 0 is the site */
	int host;      /* of a VM; otherwise DIVISION_POOL */
	double shares, reservation;
	double limit; /* INFINITY: none */
	bool expandable;
	double size, demand; /* of a VM: what it can use, and what it would use now; both are positive */

	/* From division_reserve(), for pools. */
	double reserved;   /* by its children */
	double unreserved; /* what a further child could reserve */
	double excess;	   /* by how much its children reserve more than they may */

	/* From division_compute(). */
	double entitled;   /* what it gets at the present demands */
	double weight;	   /* of a VM: its shares against the other VMs of its host */
	double cap;	   /* its part of the limits above it; INFINITY: there is none */
	double guaranteed; /* its part of the reservations above it */
};

struct division {
	struct division_node *node;
	double *capacity; /* of each host */
	size_t n_nodes, n_hosts;
	double headroom; /* what a capped VM may use beyond its demand */
};

void division_reserve(struct division *d);
/* Returns 0 or -ENOMEM. */
int division_compute(struct division *d);

static inline double division_min(double a, double b)
{
	return a < b ? a : b;
}

static inline double division_max(double a, double b)
{
	return a > b ? a : b;
}

#endif

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Each pool passes what it gets to its children in proportion to their shares, but none gets less than its reservation,
 * or more than it can use.  A host knows only the weights of its VMs, so those are then corrected until the hosts
 * together give each pool its part.
 */
#include "vmops/pools/division.h"

#include <errno.h>

#include "common/mem.h"

#define BISECTIONS 32u
#define ROUNDS 32u
#define TOLERANCE 0.002
#define MAX_CORRECTION 3.0 /* so that a VM is not starved for what its pool gets on other hosts */
#define GROWTH 1.25	   /* of a demand, until it is measured again */
#define BURST 2.0	   /* QEMU's own threads run beside the virtual CPUs */
#define LEAST_LEVEL 0.001  /* of the average, if reservations take all */

/* A node's claim among its siblings, or among the VMs of its host. */
struct bid {
	struct bid *next, *children;
	double shares, low, high;
	double got;
	double level; /* what each share of its children is worth */
};

struct work {
	struct bid in_pool, on_host;
	double base;	   /* its weight before any correction */
	double correction; /* of a pool */
	double scale;	   /* the product of that and those above it */
};

static double clamp(double value, double low, double high)
{
	return division_max(low, division_min(value, high));
}

static bool is_vm(const struct division_node *n)
{
	return n->host != DIVISION_POOL;
}

/* ---- reservations ---- */

static double taken_by(const struct division_node *n)
{
	return division_max(n->reservation, n->reserved);
}

void division_reserve(struct division *d)
{
	struct division_node *site = d->node;

	site->reservation = 0;
	for (size_t h = 0; h < d->n_hosts; h++)
		site->reservation += d->capacity[h];
	for (size_t i = 0; i < d->n_nodes; i++)
		d->node[i].reserved = 0;
	for (size_t i = d->n_nodes - 1; i > 0; i--)
		d->node[d->node[i].parent].reserved += taken_by(&d->node[i]);
	for (struct division_node *n = site; n < site + d->n_nodes; n++) {
		const bool borrows = n != site && n->expandable;
		const double left = (borrows ? n->limit : n->reservation) - n->reserved;

		n->excess = division_max(-left, 0);
		n->unreserved = division_max(left, 0);
		if (borrows)
			n->unreserved =
				division_min(n->unreserved, taken_by(n) - n->reserved + d->node[n->parent].unreserved);
	}
}

/* ---- dividing one amount ---- */

static double give(struct bid *bids, double level)
{
	double sum = 0;

	for (struct bid *b = bids; b; b = b->next) {
		b->got = clamp(level * b->shares, b->low, b->high);
		sum += b->got;
	}
	return sum;
}

/* Gives out at most @amount, and returns what a share is worth. */
static double fill(struct bid *bids, double amount)
{
	double lows = 0, highs = 0, shares = 0, below = 0, above = 0;

	for (struct bid *b = bids; b; b = b->next) {
		lows += b->low;
		highs += b->high;
		shares += b->shares;
		above = division_max(above, b->high / b->shares);
		b->got = b->high;
	}
	if (highs <= amount * (1 + 1e-9))
		return above;
	for (unsigned i = 0; i < BISECTIONS && lows < amount; i++) {
		const double middle = (below + above) / 2;

		if (give(bids, middle) > amount)
			above = middle;
		else
			below = middle;
	}
	(void)give(bids, below);
	for (struct bid *b = bids; b && lows > amount; b = b->next)
		b->got *= amount / lows;
	return division_max(below, LEAST_LEVEL * amount / shares);
}

/* ---- the tree ---- */

/* Completes the bids, of which the VMs have their "high". */
static void add_up(const struct division *d, struct work *w)
{
	for (size_t i = d->n_nodes; i-- > 0;) {
		const struct division_node *n = &d->node[i];
		struct bid *b = &w[i].in_pool;
		double lows = 0, highs = is_vm(n) ? b->high : 0;

		for (const struct bid *child = b->children; child; child = child->next) {
			lows += child->low;
			highs += child->high;
		}
		b->high = division_min(highs, n->limit);
		b->low = division_min(division_max(lows, n->reservation), b->high);
	}
}

static void pass_down(const struct division *d, struct work *w, double amount)
{
	w[0].in_pool.got = amount;
	for (size_t i = 0; i < d->n_nodes; i++)
		w[i].in_pool.level = fill(w[i].in_pool.children, w[i].in_pool.got);
}

/* A limit goes first to those that need it.  The rest is spread, so that an idle VM does not wait when it wakes. */
static void find_caps(struct division *d, struct work *w)
{
	for (size_t i = 0; i < d->n_nodes; i++)
		w[i].in_pool.high = division_min(d->node[i].demand * GROWTH + d->headroom, d->node[i].size);
	add_up(d, w);
	pass_down(d, w, INFINITY);
	for (size_t i = 0; i < d->n_nodes; i++)
		w[i].in_pool.high = d->node[i].size * BURST;
	add_up(d, w);
	for (size_t i = 0; i < d->n_nodes; i++)
		w[i].in_pool.low = w[i].in_pool.got;
	pass_down(d, w, INFINITY);
	d->node[0].cap = INFINITY;
	for (size_t i = 1; i < d->n_nodes; i++) {
		const struct division_node *parent = &d->node[d->node[i].parent];

		d->node[i].cap = isinf(parent->cap) && isinf(parent->limit) ? INFINITY : w[i].in_pool.got;
	}
}

static void find_guarantees(struct division *d, struct work *w)
{
	for (size_t i = 0; i < d->n_nodes; i++)
		w[i].in_pool.high = d->node[i].size;
	add_up(d, w);
	w[0].in_pool.got = w[0].in_pool.low = 0;
	for (size_t i = 0; i < d->n_nodes; i++) {
		d->node[i].guaranteed = division_max(w[i].in_pool.got, w[i].in_pool.low);
		(void)fill(w[i].in_pool.children, d->node[i].guaranteed);
	}
}

/* Divides what the hosts can give, as if they were one. */
static void find_fair_parts(const struct division *d, struct work *w, struct bid *hosts)
{
	double usable = 0;

	for (size_t i = 0; i < d->n_nodes; i++)
		w[i].in_pool.high = division_min(d->node[i].demand, d->node[i].cap);
	add_up(d, w);
	for (size_t i = 0; i < d->n_nodes; i++) {
		if (!is_vm(&d->node[i]))
			continue;
		w[i].on_host.low = w[i].in_pool.low;
		w[i].on_host.high = w[i].in_pool.high;
		hosts[d->node[i].host].high += w[i].in_pool.high;
	}
	for (size_t h = 0; h < d->n_hosts; h++)
		usable += division_min(hosts[h].high, d->capacity[h]);
	pass_down(d, w, usable);
}

/* An idle child has the weight that it would need if it were busy, so its siblings lose nothing by it.  The weights add
 * up to about the VMs' own shares, which keeps them within the kernel's range. */
static void find_base_weights(const struct division *d, struct work *w)
{
	double vm_shares = 0, top_shares = 0;

	for (size_t i = 1; i < d->n_nodes; i++) {
		vm_shares += is_vm(&d->node[i]) ? d->node[i].shares : 0;
		top_shares += !d->node[i].parent && w[i].in_pool.high > 0 ? d->node[i].shares : 0;
	}
	for (size_t i = 1; i < d->n_nodes; i++) {
		const struct work *parent = &w[d->node[i].parent];
		const double claim = division_max(w[i].in_pool.got, parent->in_pool.level * d->node[i].shares);

		if (w[i].in_pool.got <= 0)
			w[i].base = 1;
		else if (parent == w)
			w[i].base = claim / parent->in_pool.level * vm_shares / top_shares;
		else
			w[i].base = parent->base * division_min(claim / parent->in_pool.got, 1);
	}
}

/* Finds what the hosts give with the present weights.  That of a VM is raised to cover its own reservation. */
static void simulate(struct division *d, struct work *w, struct bid *hosts)
{
	for (size_t i = 1; i < d->n_nodes; i++) {
		w[i].scale = w[d->node[i].parent].scale * w[i].correction;
		w[i].on_host.shares = w[i].base * w[i].scale;
	}
	for (size_t h = 0; h < d->n_hosts; h++)
		hosts[h].level = fill(hosts[h].children, d->capacity[h]);
	for (size_t i = 0; i < d->n_nodes; i++)
		d->node[i].entitled = w[i].on_host.got;
	for (size_t i = d->n_nodes - 1; i > 0; i--) {
		struct division_node *n = &d->node[i];

		if (is_vm(n))
			n->weight = division_max(w[i].on_host.shares, n->entitled / hosts[n->host].level);
		d->node[n->parent].entitled += n->entitled;
	}
}

/* Returns whether a weight has changed. */
static bool correct(const struct division *d, struct work *w)
{
	bool changed = false;

	for (size_t i = 1; i < d->n_nodes; i++) {
		const struct division_node *n = &d->node[i];
		double due, got, correction;

		if (is_vm(n) || n->entitled <= 0 || w[i].in_pool.got <= 0)
			continue;
		due = w[i].in_pool.got / w[n->parent].in_pool.got;
		got = n->entitled / d->node[n->parent].entitled;
		correction = clamp(w[i].correction * due / got, 1 / MAX_CORRECTION, MAX_CORRECTION);
		changed |= correction > w[i].correction * (1 + TOLERANCE);
		changed |= correction < w[i].correction * (1 - TOLERANCE);
		w[i].correction = correction;
	}
	return changed;
}

static void adopt(struct bid *parent, struct bid *child)
{
	child->next = parent->children;
	parent->children = child;
}

int division_compute(struct division *d)
{
	MEM_AUTO struct work *w = mem_calloc(d->n_nodes, sizeof(*w));
	MEM_AUTO struct bid *hosts = mem_calloc(d->n_hosts + 1, sizeof(*hosts));

	if (!w || !hosts)
		return -ENOMEM;
	w[0].scale = 1;
	for (size_t i = 1; i < d->n_nodes; i++) {
		w[i].in_pool.shares = d->node[i].shares;
		w[i].correction = 1;
		adopt(&w[d->node[i].parent].in_pool, &w[i].in_pool);
		if (is_vm(&d->node[i]))
			adopt(&hosts[d->node[i].host], &w[i].on_host);
	}
	find_caps(d, w);
	find_guarantees(d, w);
	find_fair_parts(d, w, hosts);
	find_base_weights(d, w);
	simulate(d, w, hosts);
	for (unsigned round = 0; round < ROUNDS && correct(d, w); round++)
		simulate(d, w, hosts);
	return 0;
}

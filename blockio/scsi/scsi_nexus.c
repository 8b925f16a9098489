/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "blockio/scsi/scsi_nexus.h"

static enum sc_nexus_result read_keys(struct sc_nexus *n, enum sc_nexus_state state)
{
	n->state = state;
	sc_pr_in(&n->c, SC_PR_READ_KEYS, NEXUS_BYTES);
	sc_data(&n->c, &n->iov, n->buf);
	return NEXUS_MORE;
}

static enum sc_nexus_result pr_out(struct sc_nexus *n, enum sc_nexus_state state,
				   enum sc_pr_out what, uint64_t key, uint64_t service_key)
{
	n->state = state;
	sc_pr_out(&n->c, what, SC_PR_WR_EX_ALL, key, service_key,
		  n->aptpl && what == SC_PR_REGISTER, n->param);
	sc_data(&n->c, &n->iov, n->param);
	return NEXUS_MORE;
}

static enum sc_nexus_result read_reservation(struct sc_nexus *n)
{
	n->state = NEXUS_AT_RESERVATION;
	sc_pr_in(&n->c, SC_PR_READ_RESERVATION, 256);
	sc_data(&n->c, &n->iov, n->buf);
	return NEXUS_MORE;
}

void sc_nexus_begin(struct sc_nexus *n)
{
	n->keys = 0;
	n->added = n->unreserved = false;
	read_keys(n, NEXUS_AT_KEYS);
}

/* How many registrations have our key; -1: can't be told. */
static int count_keys(const struct sc_nexus *n)
{
	const size_t bytes = n->c.moved;
	uint64_t found[NEXUS_BYTES / 8];
	const int max = (int)(NEXUS_BYTES / 8 - 1);
	int keys = sc_pr_keys_parse(n->buf, bytes, NULL, found, max), ours = 0;

	if (keys < 0 || keys > max)
		return -1;
	for (int i = 0; i < keys; i++)
		ours += found[i] == n->key;
	return ours;
}

/* A compare-write in the first block: from bytes that nobody has there to the same bytes. */
static enum sc_nexus_result try_it(struct sc_nexus *n)
{
	if (!n->caw_bytes || 2 * n->caw_bytes > NEXUS_BYTES)
		return pr_out(n, NEXUS_AT_TRY, SC_PR_REGISTER, n->key, n->key);
	n->state = NEXUS_AT_TRY;
	for (uint32_t i = 0; i < 2 * n->caw_bytes; i++)
		n->buf[i] = (uint8_t)(0xa5 ^ (i % n->caw_bytes) * 29);
	sc_compare_and_write(&n->c, 0, 1, n->caw_bytes, false);
	sc_data(&n->c, &n->iov, n->buf);
	return NEXUS_MORE;
}

/* Registered on this path; but if that was our own late doing, then only with a witness. */
static enum sc_nexus_result is_registered(struct sc_nexus *n)
{
	if ((*n->pending & n->here) && (n->keys < 2 || (*n->pending & ~n->here)))
		return pr_out(n, NEXUS_AT_UNDO, SC_PR_REGISTER, n->key, 0);
	*n->pending &= ~n->here;
	return NEXUS_OK;
}

/* Not registered on this path, though somebody has our key: ourselves, on others. */
static enum sc_nexus_result is_not(struct sc_nexus *n)
{
	if (*n->pending & ~n->here)
		return NEXUS_FENCED;
	*n->pending |= n->here;
	return pr_out(n, NEXUS_AT_REGISTER, SC_PR_REGISTER, 0, n->key);
}

static enum sc_nexus_result keys_again(struct sc_nexus *n, enum sc_verdict v)
{
	if (v != SC_OK || count_keys(n) <= n->keys)     /* taken from the others meanwhile */
		return pr_out(n, NEXUS_AT_UNDO, SC_PR_REGISTER, n->key, 0);
	*n->pending &= ~n->here;
	n->added = true;
	if (n->unreserved)
		return pr_out(n, NEXUS_AT_RESERVE_AGAIN, SC_PR_RESERVE, n->key, 0);
	return NEXUS_OK;
}

static enum sc_nexus_result reservation_read(struct sc_nexus *n, enum sc_verdict v)
{
	struct sc_pr_reservation rv;

	if (v != SC_OK || sc_pr_reservation_parse(n->buf, n->c.moved, &rv) ||
	    (rv.held && rv.type != SC_PR_WR_EX_ALL))
		return NEXUS_FENCED;
	n->unreserved = !rv.held;
	if (n->unreserved)
		return pr_out(n, NEXUS_AT_RESERVE, SC_PR_RESERVE, n->key, 0);
	return try_it(n);
}

enum sc_nexus_result sc_nexus_next(struct sc_nexus *n)
{
	const enum sc_verdict v = sc_judge(n->c.status, &n->c.sense);

	switch (n->state) {
	case NEXUS_AT_KEYS:
		n->keys = v == SC_OK ? count_keys(n) : -1;
		return n->keys < 1 ? NEXUS_FENCED : read_reservation(n);
	case NEXUS_AT_RESERVATION:
		return reservation_read(n, v);
	case NEXUS_AT_RESERVE:
	case NEXUS_AT_TRY:
		return v == SC_OK || v == SC_MISCOMPARE ? is_registered(n) :
		       v == SC_RESERVED ? is_not(n) : NEXUS_FENCED;
	case NEXUS_AT_REGISTER:
		if (v == SC_OK)
			return read_keys(n, NEXUS_AT_KEYS_AGAIN);
		*n->pending &= ~n->here;
		return NEXUS_FENCED;
	case NEXUS_AT_KEYS_AGAIN:
		return keys_again(n, v);
	case NEXUS_AT_RESERVE_AGAIN:
		return v == SC_OK ? NEXUS_OK : NEXUS_FENCED;
	case NEXUS_AT_UNDO:
		if (v == SC_OK || v == SC_RESERVED)
			*n->pending &= ~n->here;
		return NEXUS_FENCED;
	}
	return NEXUS_FENCED;
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Each host in turn keeps writing one block while the next host fences it and writes the same block. */
#include "qualify/private.h"

#define HEAD_START_MS 200u
#define LATE_WRITE_MS 1000u

static int check_bystanders(struct run *q, const struct member *victim)
{
	for (const struct member *m = q->member; m < q->member + q->members; m++) {
		const int r = m == victim ? 1 : qualify_has_key(q, m->key);

		if (r < 0)
			return r;
		if (!r)
			qualify_note(q, QUALIFY_FENCING, QUALIFY_FAILED, "fencing one host removed the key of another");
	}
	return 0;
}

static int fence(struct run *q, const struct member *victim)
{
	uint8_t mine[BLOCK], found[BLOCK];
	uint64_t took;
	int r = qualify_sleep(q, HEAD_START_MS);

	if (!r)
		r = qualify_has_key(q, victim->key);
	if (!r)
		qualify_note(q, QUALIFY_FENCING, QUALIFY_FAILED,
			     "the key of host %s is missing: the array lost it, or two hosts have one initiator name",
			     victim->host.name);
	if (r <= 0)
		return r;
	took = qualify_now_ms();
	if (bio_fence_kill(q->dev, victim->key, q->err)) {
		qualify_note(q, QUALIFY_FENCING, QUALIFY_FAILED, "%s", q->err->msg);
		return 0;
	}
	took = qualify_now_ms() - took;
	qualify_fill(mine, BLOCK, q->self.key);
	r = check_bystanders(q, victim);
	if (!r)
		r = qualify_write(q, mine, BLOCK, DATA_AT, BIO_FUA);
	if (!r)
		r = qualify_sleep(q, LATE_WRITE_MS);
	if (!r)
		r = qualify_read(q, found, BLOCK, DATA_AT);
	if (r)
		return r;
	if (memcmp(mine, found, BLOCK) != 0)
		qualify_note(q, QUALIFY_FENCING, QUALIFY_FAILED,
			     "a write of a fenced host replaced its successor's data");
	else
		qualify_note(q, QUALIFY_FENCING, took > LEASE_MS ? QUALIFY_LIMITED : QUALIFY_PASSED,
			     "a fenced host cannot write; fencing took %" PRIu64 " ms", took);
	return 0;
}

/* Ends at the first failed write, or when the other host has finished. */
static int write_until_fenced(struct run *q, unsigned fencer, const uint8_t *block)
{
	const struct member *m = &q->member[fencer];
	const uint64_t begun = qualify_now_ms();
	int r = 0;

	while (r >= 0 && m->step <= q->self.step && !m->left && !qualify_timed_out(q, begun)) {
		if (bio_pwrite(q->dev, block, BLOCK, DATA_AT, 0, NULL))
			break;
		r = qualify_sleep(q, 0);
		if (!r)
			r = qualify_read_member(q, fencer);
	}
	return r < 0 && r != -EBADE ? r : 0;
}

static int reopen(struct run *q)
{
	int r = qualify_reopen(q);

	(void)qualify_retry(q, &r, qualify_now_ms());
	return r;
}

static int expect_conflict(struct run *q, const uint8_t *block)
{
	const int r = qualify_write(q, block, BLOCK, DATA_AT, BIO_FUA);

	if (!r)
		qualify_note(q, QUALIFY_FENCING, QUALIFY_FAILED, "the array accepts writes of a fenced host");
	return r == -EBADE ? 0 : r;
}

static int be_fenced(struct run *q, unsigned fencer)
{
	uint8_t block[BLOCK];
	int r;

	qualify_fill(block, BLOCK, q->self.key);
	q->fenced = true;
	r = write_until_fenced(q, fencer, block);
	/* A device that knows of its lost key refuses writes itself, but the array is to be tested. */
	if (!r)
		r = reopen(q);
	if (!r)
		r = qualify_await(q, fencer, q->self.step + 1);
	if (!r)
		r = expect_conflict(q, block);
	q->fenced = false;
	if (!r)
		r = reopen(q);
	return r ? r : bio_fence_register(q->dev, q->self.key, q->err);
}

int qualify_test_fencing(struct run *q)
{
	int r = 0;

	for (unsigned i = 0; i < q->members; i++) {
		if (q->member[i].registered)
			continue;
		qualify_note(q, QUALIFY_FENCING, QUALIFY_LIMITED,
			     "no usable persistent reservations; each host needs a watchdog and fence=time");
		return qualify_barrier(q);
	}
	qualify_begin_phase(q, "testing fencing", q->members, "hosts");
	for (unsigned victim = 0; victim < q->members && !r; victim++) {
		const unsigned fencer = (victim + 1) % q->members;

		q->done = victim;
		if (q->index == victim)
			r = be_fenced(q, fencer);
		else if (q->index == fencer)
			r = fence(q, &q->member[victim]);
		if (!r)
			r = qualify_barrier(q);
	}
	return r;
}

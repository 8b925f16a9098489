/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The workload during which the user fails the array.  Each host writes a ring of blocks durably, and verifies each
 * before it overwrites it.  At the end every host verifies all rings.
 */
#include "qualify/private.h"

#define RING (DATA_BYTES / QUALIFY_MAX_HOSTS / BLOCK)
#define PACE_MS 20u
#define SURVEY_EVERY 16u	    /* writes */
#define STALL_MS (LEASE_MS * 2 / 3) /* a mount would be suspended */

enum method { BY_FLUSH, BY_FUA, BY_ATS };

/* Flushes are rare, because each would hide that the array has ignored FUA before. */
static enum method method_of(const struct member *m, uint64_t n)
{
	if (n % RING == 0)
		return BY_FLUSH;
	return n % 8 == 4 && m->check[QUALIFY_ATS].grade != QUALIFY_FAILED ? BY_ATS : BY_FUA;
}

static uint64_t offset_of(unsigned host, uint64_t n)
{
	return DATA_AT + (host * RING + n % RING) * BLOCK;
}

static void fill_block(uint8_t *block, const struct member *m, uint64_t n)
{
	qualify_fill(block, BLOCK, (m->key << 32) + n);
}

static int verify(struct run *q, unsigned host, uint64_t n)
{
	static const char *const names[] = { "a flushed write", "a write with FUA", "an ATS with FUA" };
	const enum method method = method_of(&q->member[host], n);
	const size_t len = method == BY_ATS ? bio_info(q->dev)->sector_size : BLOCK;
	uint8_t want[BLOCK], found[BLOCK];
	const int r = qualify_read(q, found, len, offset_of(host, n));

	fill_block(want, &q->member[host], n);
	if (!r && memcmp(want, found, len) != 0)
		qualify_note(q, QUALIFY_DURABILITY, QUALIFY_FAILED,
			     "%s was lost; turn off or protect the array's write cache", names[method]);
	return r;
}

static int write_by_ats(struct run *q, const uint8_t *block, uint64_t off)
{
	const uint64_t begun = qualify_now_ms();
	uint8_t old[BLOCK];
	int r;

	/* A cache loss or a repeated command can cause a miscompare. */
	do {
		r = bio_pread(q->dev, old, BLOCK, off, q->err);
		if (!r)
			r = bio_compare_write(q->dev, off, old, block, NULL, BIO_FUA, q->err);
	} while (r == -EILSEQ ? !qualify_timed_out(q, begun) : qualify_retry(q, &r, begun));
	return r;
}

static int write_next(struct run *q)
{
	const uint64_t n = q->self.host.writes, off = offset_of(q->index, n);
	const enum method method = method_of(&q->self, n);
	uint8_t block[BLOCK];
	int r = n >= RING ? verify(q, q->index, n - RING) : 0;

	if (r)
		return r;
	fill_block(block, &q->self, n);
	if (method == BY_ATS)
		r = write_by_ats(q, block, off);
	else
		r = qualify_write(q, block, BLOCK, off, method == BY_FUA ? BIO_FUA : 0);
	q->self.host.writes += !r;
	return r;
}

/* An array that has forgotten the reservation too refuses no write. */
static int check_key(struct run *q)
{
	const uint64_t begun = qualify_now_ms();
	int r;

	do {
		r = qualify_has_key(q, q->self.key);
		if (r > 0)
			return 0;
		if (!r)
			r = err_set(q->err, ERR_RESERVATION, "this host's key is missing");
	} while (qualify_retry(q, &r, begun));
	return r;
}

static int survey(struct run *q)
{
	int r = q->self.registered ? check_key(q) : 0;

	if (!r)
		r = qualify_publish(q);
	for (unsigned i = 0; i < q->members && r >= 0; i++) {
		r = qualify_read_member(q, i);
		if (r >= 0 && q->member[i].left)
			r = qualify_await(q, i, q->self.step + 1); /* reports it */
	}
	return r < 0 ? r : 0;
}

static uint64_t discontinuities(const struct run *q)
{
	struct bio_stats stats;

	bio_stats(q->dev, &stats);
	return stats.path.discontinuities;
}

static int timed_step(struct run *q)
{
	const uint64_t begun = qualify_now_ms(), errors = q->errors, seen = discontinuities(q);
	struct qualify_host *host = &q->self.host;
	uint64_t took;
	int r = qualify_sleep(q, PACE_MS);

	if (!r)
		r = write_next(q);
	if (!r && host->writes % SURVEY_EVERY == 0)
		r = survey(q);
	took = qualify_now_ms() - begun;
	host->pause_ms = max_u64(host->pause_ms, took);
	if (q->errors != errors || took >= STALL_MS || (q->dev && discontinuities(q) != seen))
		host->faults++;
	return r;
}

static int verify_all(struct run *q)
{
	int r = q->self.registered ? check_key(q) : 0;

	qualify_begin_phase(q, "verifying the writes of all hosts", q->members, "hosts");
	for (unsigned i = 0; i < q->members && !r; i++) {
		const uint64_t writes = q->member[i].host.writes;

		for (uint64_t n = writes - min_u64(writes, RING); n < writes && !r; n++)
			r = verify(q, i, n);
		q->done++;
		if (!r)
			r = qualify_publish(q);
	}
	return r;
}

static void judge(struct run *q)
{
	uint64_t shortest = UINT64_MAX, longest = 0, writes = 0;
	unsigned witnesses = 0;

	for (const struct member *m = q->member; m < q->member + q->members; m++) {
		shortest = min_u64(shortest, m->host.pause_ms);
		longest = max_u64(longest, m->host.pause_ms);
		writes += m->host.writes;
		witnesses += m->host.faults > 0;
	}
	if (!witnesses) {
		qualify_note(q, QUALIFY_FAULT, QUALIFY_INCOMPLETE,
			     "no fault was observed; fail a controller or cut the power during the workload");
		return;
	}
	qualify_note(q, QUALIFY_FAULT, QUALIFY_PASSED, "observed by %u of %u hosts", witnesses, q->members);
	qualify_note(q, QUALIFY_DURABILITY, QUALIFY_PASSED, "none of %" PRIu64 " flushed and FUA writes was lost",
		     writes);
	qualify_note(q, QUALIFY_IDENTITY, QUALIFY_PASSED, "the LUN is the same");
	if (q->self.registered)
		qualify_note(q, QUALIFY_KEYS, QUALIFY_PASSED, "all keys were kept");
	if (longest - shortest >= STALL_MS)
		qualify_note(q, QUALIFY_PAUSE, QUALIFY_LIMITED,
			     "one host paused %" PRIu64
			     " ms longer than another, and risks being fenced with a lease of %u ms; "
			     "shorten the path timeouts or raise lease_ms",
			     longest - shortest, LEASE_MS);
	else
		qualify_note(q, QUALIFY_PAUSE, QUALIFY_PASSED,
			     "up to %" PRIu64 " ms; the hosts differ by %" PRIu64 " ms, and the lease is %u ms",
			     longest, longest - shortest, LEASE_MS);
}

int qualify_test_workload(struct run *q)
{
	uint64_t begun;
	int r = 0;

	/* The fault must find writes of each kind, and the unit attentions of the last phase must not count as one. */
	while (!r && q->self.host.writes < SURVEY_EVERY)
		r = write_next(q);
	if (!r)
		r = qualify_barrier(q);
	if (r)
		return r;
	qualify_begin_phase(q, "writing: fail a controller or cut the array's power now", q->params->duration_s, "s");
	begun = qualify_now_ms();
	while (!r && q->done < q->total) {
		r = timed_step(q);
		q->done = (qualify_now_ms() - begun) / 1000;
	}
	if (!r)
		r = qualify_barrier(q);
	if (!r)
		r = verify_all(q);
	if (r)
		return r;
	judge(q);
	return qualify_barrier(q);
}

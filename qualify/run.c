/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The course of a qualification on one host. */
#include <sys/random.h>
#include <unistd.h>

#include "qualify/private.h"

#define UNREGISTER_MS 3000u
#define TRIAL_BYTES (4 * MIB)

/* Refuses the LUN if another host is active at @busy_step or later. */
static int open_spare(struct run *q, uint32_t busy_step)
{
	struct err why;
	uint32_t nonce;
	int r;

	if (getrandom(&nonce, sizeof(nonce), 0) != sizeof(nonce))
		return err_sys(q->err, errno, "cannot generate a reservation key");
	q->self.key = KEY_PREFIX << 32 | nonce;
	(void)gethostname(q->self.host.name, sizeof(q->self.host.name) - 1);
	qualify_begin_phase(q, "checking that the LUN is blank", 0, "s");
	r = qualify_open(q);
	if (r)
		return r;
	r = qualify_inspect(q->dev, &why);
	if (r < 0)
		return err_set(q->err, why.cause, "nothing was written to %s: %s; use a new LUN of at least 16 MiB",
			       bio_info(q->dev)->name, why.msg);
	r = qualify_check_idle(q, busy_step);
	if (r)
		return r;
	/* This also decides whether the LUN has persistent reservations. */
	if (bio_atomic_probe(q->dev, PROBE_AT, &why) == -EOPNOTSUPP)
		qualify_note(q, QUALIFY_ATS, QUALIFY_FAILED, "%s", why.msg);
	return qualify_register(q);
}

static int remove_leftovers(struct run *q)
{
	int r = 0;

	if (q->index == 0) {
		r = qualify_remove_keys(q, q->members);
		if (!r)
			r = qualify_erase(q->dev, DATA_AT, DATA_BYTES, q->err);
	}
	return r ? r : qualify_barrier(q);
}

static void try_command(struct run *q, enum qualify_check check, enum bio_op op)
{
	const int r = qualify_try(q->dev, op, TRIAL_BYTES, q->err);

	if (r)
		qualify_note(q, check, r == -EUCLEAN ? QUALIFY_FAILED : QUALIFY_INCOMPLETE, "%s", q->err->msg);
	else if (op == BIO_DISCARD && !bio_info(q->dev)->can_discard)
		qualify_note(q, check, QUALIFY_LIMITED, "not supported; a thin LUN gets no freed space back");
	else
		qualify_note(q, check, QUALIFY_PASSED, "changes only its range");
}

static int test_commands(struct run *q)
{
	int r = 0;

	qualify_begin_phase(q, "testing zeroing and UNMAP", q->members, "hosts");
	for (; q->done < q->members && !r; q->done++) {
		if (q->done == q->index) {
			try_command(q, QUALIFY_ZEROING, BIO_WRITE_ZEROES);
			try_command(q, QUALIFY_UNMAP, BIO_DISCARD);
		}
		r = qualify_barrier(q);
	}
	return r;
}

/* ---- leaving ---- */

static int unregister(struct run *q)
{
	int r;

	if (!q->self.registered || !q->dev)
		return 0;
	q->self.registered = false;
	r = bio_fence_unregister(q->dev, q->err);
	if (!r && qualify_has_key(q, q->self.key) > 0)
		r = err_set(q->err, ERR_RESERVATION, "cannot unregister: the array keeps the key; clear it there");
	return r;
}

static int erase_all(struct run *q)
{
	const uint64_t begun = qualify_now_ms();
	int r;

	do {
		r = qualify_remove_keys(q, 0);
		if (!r)
			r = qualify_release_spare(q->dev, q->err);
	} while (qualify_retry(q, &r, begun));
	return r;
}

/* The first member has finished when it has erased its record. */
static int await_departure(struct run *q, unsigned i)
{
	const struct member *m = &q->member[i];
	uint64_t begun = qualify_now_ms();

	for (;;) {
		const int r = qualify_read_member(q, i);

		if (r < 0)
			return r;
		if (i == 0 ? r == 0 : m->left)
			break;
		if (qualify_timed_out(q, begun))
			return -ETIMEDOUT;
		(void)qualify_sleep(q, POLL_MS);
	}
	begun = qualify_now_ms();
	while (m->registered && qualify_has_key(q, m->key) && qualify_now_ms() - begun < UNREGISTER_MS)
		(void)qualify_sleep(q, POLL_MS);
	return 0;
}

/* No host returns before the LUN is blank, so the user can format it at once. */
static int leave(struct run *q)
{
	static const uint8_t blank[BLOCK];
	int r;

	if (!q->dev)
		return -ENODEV;
	qualify_begin_phase(q, "cleaning up", 0, "s");
	if (!q->members)
		return qualify_write(q, blank, BLOCK, BOARD_AT + q->self.slot * BLOCK, BIO_FUA);
	q->self.left = true;
	r = qualify_publish(q);
	if (!r && q->index) {
		(void)unregister(q); /* the first member preempts a key that stays, as on a failed path */
		return await_departure(q, 0);
	}
	for (unsigned i = 1; i < q->members && !r; i++)
		r = await_departure(q, i);
	return r ? r : erase_all(q);
}

int qualify_run(const struct qualify_params *params, struct qualify_report *report, struct err *err)
{
	static int (*const phases[])(struct run *) = {
		qualify_join,  remove_leftovers,     qualify_test_ats,
		test_commands, qualify_test_fencing, qualify_test_workload,
	};
	struct err why = { 0 };
	struct run q = { .params = params, .err = &why };
	int r;

	*report = (struct qualify_report){ 0 };
	if (params->hosts < 2 || params->hosts > QUALIFY_MAX_HOSTS)
		return err_set(err, ERR_INVALID, "a qualification needs 2 to %u hosts", QUALIFY_MAX_HOSTS);
	r = open_spare(&q, STEP_RUNNING);
	if (!r) {
		report->write_cache = q.write_cache;
		report->advice = bio_info(q.dev)->caw_fragile ? QUALIFY_LIO_ADVICE : NULL;
	}
	for (size_t i = 0; i < ARRAY_LEN(phases) && !r; i++)
		r = phases[i](&q);
	if (r && err)
		*err = why;
	qualify_summarize(&q, !r, report);
	q.leaving = true;
	if (q.self.tick && leave(&q))
		report->needs_cleaning = true;
	if (unregister(&q))
		report->needs_cleaning = true;
	bio_close(q.dev);
	return r;
}

int qualify_clean(const struct qualify_params *params, struct err *err)
{
	struct run q = { .params = params, .err = err };
	int r = open_spare(&q, 0), unregistered;

	q.leaving = true;
	if (!r)
		r = erase_all(&q);
	if (r)
		q.err = NULL; /* keeps the first error */
	unregistered = unregister(&q);
	bio_close(q.dev);
	return r ? r : unregistered;
}

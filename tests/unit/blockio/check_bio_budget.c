/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The scheduler of the I/O budget, on simulated links and a simulated clock. */
#include <stdlib.h>
#include <string.h>

#include "blockio/budget/sched.h"
#include "common/checked.h"
#include "common/tree.h"
#include "tests/lib/suite.h"

#define KIB 1024u
#define SECOND (1000 * BIO_MS)
#define STEP_NS 250000ull
#define MAX_LUNS 8u
#define MAX_LOADS 256u
#define MAX_REQUESTS 8192u
#define BULK 0u /* in place of shares */

struct request {
	struct bio_ticket ticket;
	struct load *load;
	uint64_t asked_ns, due_ns, unsent;
	STAILQ_ENTRY(request) link;
};
STAILQ_HEAD(requests, request);

struct lun {
	struct bio_sched sched;
	struct requests *wire; /* where its requests queue for the link */
	uint64_t own_rate;     /* bytes per second of a LUN that is slower than the link; or 0 */
	bool stopped;	       /* its process */
};

/* Keeps a number of requests going. */
struct load {
	struct io_flow flow;
	struct load *disk; /* of which it is another queue; or NULL */
	struct lun *lun;
	uint64_t bytes, slowest_ns;
	unsigned refused;
	bool gets_stuck;
};

enum link_kind { ONE_QUEUE, QUEUE_PER_LUN, LINK_KINDS };

static struct {
	uint64_t now, rate, delay_ns;
	enum link_kind kind;
	struct requests wire[MAX_LUNS], replies;
	struct lun lun[MAX_LUNS];
	struct load load[MAX_LOADS];
	struct request request[MAX_REQUESTS];
	unsigned luns, loads, requests;
	uint64_t bytes, slowest_command_ns; /* the latter is what a heartbeat would wait */
	char directory[32];
} sim;

static void set_up(enum link_kind kind, uint64_t mib_per_s, uint64_t delay_ms)
{
	memset(&sim, 0, sizeof(sim));
	sim.now = 100 * SECOND;
	sim.kind = kind;
	sim.rate = mib_per_s * MIB;
	sim.delay_ns = delay_ms * BIO_MS;
	STAILQ_INIT(&sim.replies);
	for (unsigned i = 0; i < MAX_LUNS; i++)
		STAILQ_INIT(&sim.wire[i]);
	strcpy(sim.directory, "/tmp/budget-XXXXXX");
	ck_assert(mkdtemp(sim.directory));
}

static void tear_down(void)
{
	for (unsigned i = 0; i < sim.luns; i++)
		bio_path_close(sim.lun[i].sched.path);
	tree_remove(sim.directory);
}

static struct lun *add_lun(const char *host)
{
	struct lun *lun = &sim.lun[sim.luns];

	bio_sched_init(&lun->sched);
	lun->sched.virtual_time = UINT64_MAX - 100ull * MIB * sim.luns;
	ck_assert_int_eq(bio_path_open(sim.directory, host, &lun->sched.path, NULL), 0);
	lun->wire = &sim.wire[sim.kind == ONE_QUEUE ? 0 : sim.luns];
	sim.luns++;
	return lun;
}

static void on_answer(struct bio_ticket *ticket, int result)
{
	struct request *r = (struct request *)ticket;

	r->unsent = ticket->bytes;
	if (result)
		r->load->refused++;
	else if (!r->load->gets_stuck)
		STAILQ_INSERT_TAIL(r->load->lun->wire, r, link);
}

static void ask(struct request *r)
{
	r->asked_ns = sim.now;
	if (bio_sched_ask(&r->load->lun->sched, &r->ticket, sim.now))
		on_answer(&r->ticket, 0);
}

static struct load *add_load(struct lun *lun, unsigned shares, unsigned bytes, unsigned depth)
{
	struct load *load = &sim.load[sim.loads++];

	load->lun = lun;
	load->flow.shares = shares;
	for (unsigned i = 0; i < depth; i++) {
		struct request *r = &sim.request[sim.requests++];

		r->load = load;
		r->ticket = (struct bio_ticket){ .bytes = bytes, .answer = on_answer, .queue = load };
		r->ticket.flow = shares == BULK ? NULL : &(load->disk ?: load)->flow;
		ask(r);
	}
	return load;
}

/* Returns what is left of @bytes. */
static uint64_t transmit(struct requests *wire, uint64_t bytes)
{
	while (bytes && !STAILQ_EMPTY(wire)) {
		struct request *r = STAILQ_FIRST(wire);
		const uint64_t part = min_u64(bytes, r->unsent);

		bytes -= part;
		r->unsent -= part;
		if (r->unsent)
			break;
		STAILQ_REMOVE_HEAD(wire, link);
		r->due_ns = sim.now + sim.delay_ns;
		STAILQ_INSERT_TAIL(&sim.replies, r, link);
	}
	return bytes;
}

static void step(void)
{
	uint64_t capacity = sim.rate * STEP_NS / SECOND;

	sim.now += STEP_NS;
	for (unsigned n = 0; n < sim.luns; n++) {
		struct lun *lun = &sim.lun[(sim.now / STEP_NS + n) % sim.luns];

		if (lun->stopped)
			continue;
		if (lun->own_rate)
			transmit(lun->wire, lun->own_rate * STEP_NS / SECOND);
		else
			capacity = transmit(lun->wire, capacity);
		if (lun->sched.due_ns && lun->sched.due_ns <= sim.now)
			bio_sched_run(&lun->sched, sim.now);
	}
	while (!STAILQ_EMPTY(&sim.replies) && STAILQ_FIRST(&sim.replies)->due_ns <= sim.now) {
		struct request *r = STAILQ_FIRST(&sim.replies);

		STAILQ_REMOVE_HEAD(&sim.replies, link);
		sim.bytes += r->ticket.bytes;
		sim.slowest_command_ns = max_u64(sim.slowest_command_ns, sim.now - r->ticket.granted_ns);
		r->load->bytes += r->ticket.bytes;
		r->load->slowest_ns = max_u64(r->load->slowest_ns, sim.now - r->asked_ns);
		bio_sched_return(&r->load->lun->sched, &r->ticket, 0, sim.now);
		ask(r);
	}
}

/* Returns how busy the link was, from 0 to 1. */
static double run(unsigned seconds)
{
	sim.bytes = sim.slowest_command_ns = 0;
	for (unsigned i = 0; i < sim.loads; i++)
		sim.load[i].bytes = sim.load[i].slowest_ns = 0;
	for (uint64_t ns = 0; ns < seconds * SECOND; ns += STEP_NS)
		step();
	return (double)sim.bytes / (double)(sim.rate * seconds);
}

static double ratio(const struct load *a, const struct load *b)
{
	return (double)a->bytes / (double)b->bytes;
}

static const unsigned rates[] = { 20, 40, 110, 1100 }, delays[] = { 0, 5, 20 };
#define LINKS (int)(LINK_KINDS * ARRAY_LEN(rates) * ARRAY_LEN(delays))

static void set_up_link(int number)
{
	const unsigned speed = (unsigned)number / LINK_KINDS;

	set_up((enum link_kind)(number % LINK_KINDS), rates[speed % ARRAY_LEN(rates)],
	       delays[speed / ARRAY_LEN(rates)]);
}

START_TEST(a_full_link_has_a_short_queue)
{
	static const char *const sites[][4] = { { "a" }, { "a", "a", "a", "a" }, { "a", "b", "c", "d" } };
	const char *const *hosts = sites[_i / LINKS];
	const struct load *quiet;

	set_up_link(_i % LINKS);
	for (unsigned i = 0; i < 4 && hosts[i]; i++) {
		struct lun *lun = add_lun(hosts[i]);

		add_load(lun, 1000, MIB, 512);
		add_load(lun, BULK, MIB, 16);
	}
	quiet = add_load(&sim.lun[0], 1000, 4 * KIB, 1);
	ck_assert_double_ge(run(20), 0.9);
	ck_assert_uint_le(sim.slowest_command_ns, 500 * BIO_MS);
	ck_assert_uint_gt(quiet->bytes, 0);
	ck_assert_uint_le(quiet->slowest_ns, 500 * BIO_MS);
}
END_TEST

START_TEST(disks_divide_a_path_by_their_shares)
{
	const bool on_two_luns = _i >= LINKS;
	const struct load *high, *normal;

	set_up_link(_i % LINKS);
	normal = add_load(add_lun("a"), 1000, MIB, 512);
	run(2);
	high = add_load(on_two_luns ? add_lun("a") : normal->lun, 2000, MIB, 128);
	run(2);
	ck_assert_double_ge(run(20), 0.9);
	ck_assert_double_eq_tol(ratio(high, normal), 2, on_two_luns ? 0.4 : 0.05);
}
END_TEST

START_TEST(bulk_work_gets_a_ninth_beside_any_number_of_guests)
{
	const struct load *bulk, *small;

	set_up(ONE_QUEUE, 110, 1);
	bulk = add_load(add_lun("a"), BULK, MIB, 16);
	ck_assert_double_ge(run(5), 0.98);
	small = add_load(bulk->lun, BULK, 4 * KIB, 1);
	for (int i = 0; i <= 100 * _i; i++)
		add_load(bulk->lun, 1000, MIB, 32);
	run(20);
	run(20);
	ck_assert_double_eq_tol((double)bulk->bytes / (double)sim.bytes, 1.0 / 9, 0.02);
	ck_assert_uint_le(small->slowest_ns, 500 * BIO_MS);
}
END_TEST

START_TEST(jobs_divide_the_part_of_bulk_work_until_one_is_urgent)
{
	struct load *guest, *job = NULL;

	set_up(ONE_QUEUE, 110, 1);
	guest = add_load(add_lun("a"), 1000, MIB, 128);
	for (int i = 0; i < 8; i++) {
		job = add_load(guest->lun, 1000, MIB, 16);
		job->flow.shares = IO_FLOW_BULK;
	}
	run(20);
	ck_assert_double_eq_tol((double)guest->bytes / (double)sim.bytes, 8.0 / 9, 0.02);
	job->flow.shares = 4000;
	run(1);
	run(5);
	ck_assert_double_eq_tol(ratio(job, guest), 4, 0.2);
}
END_TEST

START_TEST(the_queues_of_a_disk_divide_its_shares)
{
	struct load *single, *first, *last = NULL;

	set_up(ONE_QUEUE, 110, 1);
	single = add_load(add_lun("a"), 1000, MIB, 128);
	first = add_load(single->lun, 1000, MIB, 1024);
	for (int i = 0; i < 3; i++) {
		sim.load[sim.loads].disk = first;
		last = add_load(single->lun, 1000, MIB, 128);
	}
	run(10);
	ck_assert_double_eq_tol(ratio(last, first), 1, 0.05);
	ck_assert_double_eq_tol(ratio(single, first), 4, 0.2);
}
END_TEST

START_TEST(a_quiet_guest_passes_hundreds_of_busy_ones)
{
	const struct load *quiet;

	set_up(ONE_QUEUE, 110, 1);
	quiet = add_load(add_lun("a"), 1000, 4 * KIB, 1);
	for (int i = 0; i < 200; i++)
		add_load(quiet->lun, 1000, MIB, 32);
	ck_assert_double_ge(run(20), 0.98);
	ck_assert_uint_le(quiet->slowest_ns, 500 * BIO_MS);
}
END_TEST

START_TEST(a_host_that_starts_later_gets_its_part)
{
	const struct load *early, *late;

	set_up_link(_i);
	early = add_load(add_lun("a"), 1000, MIB, 512);
	run(5);
	late = add_load(add_lun("b"), 1000, 64 * KIB, 1024);
	run(10);
	ck_assert_double_ge(run(10), 0.9);
	ck_assert_double_ge(ratio(late, early), 0.5);
	ck_assert_double_le(ratio(late, early), 2);
}
END_TEST

START_TEST(the_window_follows_the_link)
{
	set_up(ONE_QUEUE, 1100, 0);
	add_load(add_lun("a"), 1000, 128 * KIB, 1024);
	run(2);
	sim.delay_ns = 40 * BIO_MS;
	run(5);
	ck_assert_double_ge(run(5), 0.9);
	sim.rate = 40ull * MIB;
	sim.delay_ns = 0;
	run(8);
	ck_assert_double_ge(run(5), 0.98);
	ck_assert_uint_le(sim.slowest_command_ns, 100 * BIO_MS);
}
END_TEST

START_TEST(a_slow_or_stopped_lun_does_not_hold_back_its_path)
{
	struct lun *slow;

	set_up(QUEUE_PER_LUN, 1100, 1);
	slow = add_lun("a");
	slow->own_rate = 20ull * MIB;
	add_load(slow, 2000, MIB, 128);
	run(1);
	add_load(add_lun("a"), BULK, MIB, 128);
	ck_assert_double_ge(run(20), 0.88);
	slow->stopped = true;
	ck_assert_double_ge(run(5), 0.98);
	/* As a board from before a reboot would have it. */
	bio_path_publish(slow->sched.path, 0, sim.now + 3600 * SECOND);
	ck_assert_double_ge(run(5), 0.98);
}
END_TEST

START_TEST(a_stuck_request_does_not_block_the_others)
{
	const struct load *other;

	set_up(ONE_QUEUE, 40, 1);
	sim.load[0].gets_stuck = true;
	add_load(add_lun("a"), 1000, 3 * MIB, 1);
	other = add_load(&sim.lun[0], 1000, 64 * KIB, 8);
	ck_assert_double_ge(run(5), 0.9);
	ck_assert_uint_le(other->slowest_ns, 500 * BIO_MS);
}
END_TEST

START_TEST(an_outage_piles_up_nothing_and_answers_every_waiter)
{
	const struct load *load, *cancelled;
	struct bio_sched *s;
	uint64_t sent;

	set_up(ONE_QUEUE, 40, 1);
	sim.load[0].gets_stuck = true;
	load = add_load(add_lun("a"), 1000, MIB, 128);
	s = &load->lun->sched;
	cancelled = add_load(load->lun, 1000, MIB, 5);
	bio_sched_cancel(s, cancelled, sim.now);
	ck_assert_uint_eq(cancelled->refused, 5);
	run(10);
	sent = s->sent_bytes / MIB;
	ck_assert_uint_le(sent, 8);
	ck_assert_uint_eq(load->refused, 0);
	bio_sched_return(s, &sim.request[0].ticket, -ENOLINK, sim.now);
	ck_assert_uint_eq(load->refused + sent, 128);
	ck_assert_uint_eq(s->due_ns, 0);
}
END_TEST

int main(void)
{
	Suite *s = suite_create("budget");
	TCase *t = suite_case(s, "simulation");

	tcase_add_checked_fixture(t, NULL, tear_down);
	tcase_add_loop_test(t, a_full_link_has_a_short_queue, 0, 3 * LINKS);
	tcase_add_loop_test(t, disks_divide_a_path_by_their_shares, 0, 2 * LINKS);
	tcase_add_loop_test(t, bulk_work_gets_a_ninth_beside_any_number_of_guests, 0, 3);
	tcase_add_test(t, jobs_divide_the_part_of_bulk_work_until_one_is_urgent);
	tcase_add_test(t, the_queues_of_a_disk_divide_its_shares);
	tcase_add_test(t, a_quiet_guest_passes_hundreds_of_busy_ones);
	tcase_add_loop_test(t, a_host_that_starts_later_gets_its_part, 0, LINKS);
	tcase_add_test(t, the_window_follows_the_link);
	tcase_add_test(t, a_slow_or_stopped_lun_does_not_hold_back_its_path);
	tcase_add_test(t, a_stuck_request_does_not_block_the_others);
	tcase_add_test(t, an_outage_piles_up_nothing_and_answers_every_waiter);
	return suite_run(s);
}

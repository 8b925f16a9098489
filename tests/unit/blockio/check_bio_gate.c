/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The gate, on a LUN in memory whose initiator hides restarts of the array as the kernel does. */
#include <pthread.h>
#include <string.h>

#include "blockio/gate.h"
#include "tests/lib/suite.h"

#define SECTOR 512u
#define SECTORS 32u
#define SLOT (SECTORS - 1) /* the heartbeat's sector */
#define OK(call) ck_assert_msg((call) == 0, "%s", err.msg)

enum mode { WRITE_THROUGH, WRITE_BACK, NO_FUA, MODES };

/* All bytes of a sector are equal, so one stands for them. */
static struct {
	uint8_t cache[SECTORS], medium[SECTORS];
	unsigned commands, changes;
	unsigned restart_every; /* commands, on average; 0: never */
	int error;
	unsigned errors; /* the next commands fail with it */
	bool replaced, has_key, marked, mark_at_register, lease_lapsed;
} lun;
static pthread_mutex_t lun_mutex = PTHREAD_MUTEX_INITIALIZER;
static struct bio_dev dev;
static struct err err;
static uint8_t durable_heartbeat;
static int failure;

static void restart(bool lose_all)
{
	for (unsigned i = 0; i < SECTORS; i++) {
		if (!lose_all && random() % 2)
			lun.medium[i] = lun.cache[i];
		lun.cache[i] = lun.medium[i];
	}
	bio_gate_close(dev.gate, "a restart");
}

static void maybe_restart(void)
{
	if (lun.restart_every && random() % lun.restart_every == 0)
		restart(false);
}

static int execute(const struct bio_req *req)
{
	const uint64_t first = req->off / SECTOR;

	if (lun.errors) {
		lun.errors--;
		return lun.error;
	}
	if (req->op == BIO_FLUSH)
		memcpy(lun.medium, lun.cache, SECTORS);
	if (req->op == BIO_COMPARE_WRITE && lun.cache[first] != *(const uint8_t *)req->expect)
		return -EILSEQ;
	for (uint64_t i = 0; i < req->len / SECTOR; i++) {
		uint8_t *data = req->op == BIO_WRITE_ZEROES ? NULL : (uint8_t *)req->iov->iov_base + i * SECTOR;

		if (req->op == BIO_READ) {
			memset(data, lun.cache[first + i], SECTOR);
			continue;
		}
		lun.changes++;
		lun.cache[first + i] = data ? *data : 0;
		if (req->flags & BIO_FUA)
			lun.medium[first + i] = lun.cache[first + i];
	}
	return 0;
}

static int lun_exec(struct bio_dev *d, struct bio_req *req, void *found)
{
	int r;

	(void)d;
	(void)found;
	if (req->gate.held)
		return -BIO_EHELD;
	pthread_mutex_lock(&lun_mutex);
	lun.commands++;
	maybe_restart();
	r = execute(req);
	maybe_restart();
	pthread_mutex_unlock(&lun_mutex);
	return r;
}

static int verify_lun(void *ctx, uint64_t bytes, struct bio_gate_cache *cache, struct err *e)
{
	(void)ctx;
	(void)bytes;
	(void)cache;
	return lun.replaced ? err_set(e, ERR_GONE, "replaced") : 0;
}

static int find_key(void *ctx, enum bio_gate_key *key, struct err *e)
{
	(void)ctx;
	(void)e;
	*key = lun.has_key ? BIO_KEY_PRESENT : BIO_KEY_MISSING;
	return 0;
}

static int restore_key(void *ctx, struct err *e)
{
	(void)ctx;
	(void)e;
	ck_assert(!lun.marked);
	lun.marked = lun.mark_at_register;
	lun.has_key = true;
	return 0;
}

static void remove_key(void *ctx)
{
	(void)ctx;
	lun.has_key = false;
}

static int verify_host(void *ctx, struct bio_dev *d, struct err *e)
{
	(void)ctx;
	(void)d;
	return lun.marked ? err_set(e, ERR_FENCED, "marked") : 0;
}

static void heartbeat_durable(void *ctx, const void *image)
{
	(void)ctx;
	durable_heartbeat = *(const uint8_t *)image;
}

static void failed(void *ctx, int result)
{
	(void)ctx;
	failure = result;
}

static bool begin_write(void *ctx)
{
	(void)ctx;
	return !lun.lease_lapsed;
}

static void end_write(void *ctx)
{
	(void)ctx;
}

static void open_lun(enum mode mode, unsigned lifetime_ms)
{
	static const struct bio_ops ops = { .exec = lun_exec, .queue_open = bio_immediate_queue_open };
	static const struct bio_gate_ops gate_ops = { verify_lun, find_key, restore_key, remove_key, NULL, NULL };
	static const struct bio_owner owner = {
		NULL, SLOT * SECTOR, verify_host, verify_host, heartbeat_durable, failed, begin_write, end_write,
	};
	const struct bio_info info = { .size_bytes = SECTORS * SECTOR, .sector_size = SECTOR, .mem_align = 1 };
	const struct bio_gate_params params = {
		.ops = &gate_ops,
		.cache = { .is_volatile = true, .write_fua = mode != NO_FUA, .ats_fua = mode != NO_FUA },
		.write_back = mode == WRITE_BACK,
		.lifetime_ms = lifetime_ms ? lifetime_ms : 600000,
	};

	memset(&lun, 0, sizeof(lun));
	lun.has_key = true;
	durable_heartbeat = 0;
	failure = 0;
	OK(bio_dev_init(&dev, &ops, &info, "lun", &err));
	OK(bio_gate_create(&dev, &params, &err));
	ck_assert(bio_set_owner(&dev, &owner));
}

static void close_lun(void)
{
	bio_dev_fini(&dev);
}

static int put(unsigned sector, uint8_t value)
{
	uint8_t data[SECTOR];

	memset(data, value, SECTOR);
	return bio_pwrite(&dev, data, SECTOR, sector * SECTOR, 0, &err);
}

static int get(unsigned sector)
{
	uint8_t data[SECTOR];
	const int r = bio_pread(&dev, data, SECTOR, sector * SECTOR, &err);

	return r ? r : data[0];
}

static int swap(unsigned sector, uint8_t from, uint8_t to)
{
	uint8_t expect[SECTOR], image[SECTOR];

	memset(expect, from, SECTOR);
	memset(image, to, SECTOR);
	return bio_compare_write(&dev, sector * SECTOR, expect, image, NULL, 0, &err);
}

static void queued_done(struct bio_req *req, int result)
{
	ck_assert_int_eq(result, 0);
	ck_assert_uint_eq(req->flags, 0);
}

static void put_queued(struct bio_queue *q, unsigned sector, unsigned count, uint8_t value)
{
	uint8_t data[SECTORS * SECTOR];
	const struct iovec iov = { data, count * SECTOR };
	struct bio_req req = {
		.op = BIO_WRITE,
		.off = sector * SECTOR,
		.len = iov.iov_len,
		.iov = &iov,
		.iovcnt = 1,
		.done = queued_done,
	};

	memset(data, value, iov.iov_len);
	ck_assert_int_eq(bio_queue_submit(q, &(struct bio_req *){ &req }, 1), 1);
	ck_assert_int_eq(bio_queue_poll(q, 1), 1);
}

/* Restarts also hit the repetition of writes. */
START_TEST(restarts_lose_nothing)
{
	uint8_t model[SECTORS] = { 0 };
	struct bio_stats stats;
	struct bio_queue *q;

	open_lun(_i, 0);
	OK(bio_queue_open(&dev, 1, &q, &err));
	lun.restart_every = 50;
	for (unsigned step = 0; step < 20000; step++) {
		const unsigned sector = random() % (SLOT - 4), count = 1 + random() % 4, kind = random() % 10;
		const uint8_t value = (uint8_t)step;

		if (kind < 2) {
			OK(put(sector, value));
			model[sector] = value;
		} else if (kind < 4) {
			put_queued(q, sector, count, value);
			memset(model + sector, value, count);
		} else if (kind == 4) {
			OK(bio_write_zeroes(&dev, sector * SECTOR, count * SECTOR, 0, &err));
			memset(model + sector, 0, count);
		} else if (kind == 5) {
			OK(bio_flush(&dev, &err));
			ck_assert_mem_eq(lun.medium, model, SECTORS);
		} else if (kind == 6) {
			const int r = swap(sector, model[sector], value);

			ck_assert(r == 0 || r == -ETIMEDOUT);
			model[sector] = r ? (uint8_t)get(sector) : value;
			ck_assert_mem_eq(lun.medium, model, SECTORS);
		} else {
			ck_assert_int_eq(get(sector), model[sector]);
		}
	}
	bio_stats(&dev, &stats);
	ck_assert_uint_gt(stats.path.rewritten, 100);
	bio_queue_close(q);
}
END_TEST

START_TEST(only_the_limit_of_retained_writes_adds_a_command)
{
	open_lun(_i, 0);
	for (unsigned i = 0; i < 20000; i++)
		OK(put(i % SLOT, 1));
	ck_assert_uint_eq(lun.commands, _i == WRITE_THROUGH ? 20000 : 20001);
}
END_TEST

START_TEST(a_flush_is_needed_after_a_retained_write_or_a_restart)
{
	open_lun(_i, 0);
	OK(bio_flush(&dev, &err));
	ck_assert(!bio_needs_flush(&dev));
	OK(put(0, 1));
	ck_assert_int_eq(bio_needs_flush(&dev), _i != WRITE_THROUGH);
	restart(true);
	ck_assert_int_eq(get(0), 1);
	ck_assert(bio_needs_flush(&dev));
	OK(bio_flush(&dev, &err));
	ck_assert(!bio_needs_flush(&dev));
}
END_TEST

START_TEST(a_lost_heartbeat_never_counts_as_durable)
{
	open_lun(NO_FUA, 0);
	OK(swap(SLOT, 0, 1));
	ck_assert_uint_eq(durable_heartbeat, 0);
	OK(bio_flush(&dev, &err));
	ck_assert_uint_eq(durable_heartbeat, 1);
	OK(swap(SLOT, 1, 2));
	restart(true);
	OK(bio_flush(&dev, &err));
	ck_assert_uint_eq(durable_heartbeat, 1);
}
END_TEST

START_TEST(a_heartbeat_reveals_a_silent_cache_loss)
{
	open_lun(NO_FUA, 0);
	OK(put(0, 7));
	OK(swap(SLOT, 0, 1));
	memcpy(lun.cache, lun.medium, SECTORS);
	ck_assert_int_eq(swap(SLOT, 1, 2), -EILSEQ);
	ck_assert_int_eq(get(0), 7);
}
END_TEST

START_TEST(writes_are_repeated_only_with_a_lease)
{
	open_lun(WRITE_BACK, 2000);
	OK(put(0, 7));
	restart(true);
	lun.lease_lapsed = true;
	ck_assert_int_eq(bio_flush(&dev, &err), -ENOLINK);
	ck_assert_uint_ne(bio_failing_since(&dev), 0);
	OK(swap(SLOT, 0, 1));
	ck_assert_uint_eq(lun.cache[0], 0);
	lun.lease_lapsed = false;
	OK(bio_flush(&dev, &err));
	ck_assert_uint_eq(lun.medium[0], 7);
	ck_assert_uint_eq(bio_failing_since(&dev), 0);
}
END_TEST

START_TEST(a_lost_key_is_registered_again)
{
	open_lun(WRITE_THROUGH, 0);
	lun.has_key = false;
	restart(true);
	OK(put(0, 7));
	ck_assert(lun.has_key);
}
END_TEST

START_TEST(a_failed_verification_stops_everything)
{
	bool *const faults[] = { &lun.replaced, &lun.marked, &lun.mark_at_register };
	const int expected = _i == 0 ? -ENODEV : -EBADE;

	open_lun(WRITE_BACK, 0);
	OK(put(0, 7));
	lun.has_key = false;
	*faults[_i] = true;
	restart(true);
	ck_assert_int_eq(put(1, 8), expected);
	ck_assert_int_eq(failure, expected);
	*faults[_i] = false;
	ck_assert_int_eq(get(0), expected);
	ck_assert_int_eq(bio_flush(&dev, &err), expected);
	ck_assert_int_eq(swap(SLOT, 0, 1), expected);
	ck_assert_uint_eq(lun.changes, 1);
	ck_assert(!lun.has_key);
}
END_TEST

START_TEST(transient_errors_are_hidden)
{
	static const int errors[] = { -EIO, -EROFS, -ENODATA, -EBADE };

	open_lun(WRITE_THROUGH, 0);
	lun.error = errors[_i];
	lun.errors = 6;
	OK(put(0, 7));
	ck_assert_uint_eq(lun.medium[0], 7);
}
END_TEST

START_TEST(an_unreadable_sector_fails_at_once)
{
	open_lun(WRITE_THROUGH, 0);
	lun.error = -ENODATA;
	lun.errors = 1;
	ck_assert_int_eq(get(0), -EIO);
}
END_TEST

int main(void)
{
	Suite *s = suite_create("gate");
	TCase *t = suite_case(s, "gate");

	tcase_add_checked_fixture(t, NULL, close_lun);
	tcase_add_loop_test(t, restarts_lose_nothing, 0, MODES);
	tcase_add_loop_test(t, only_the_limit_of_retained_writes_adds_a_command, 0, MODES);
	tcase_add_loop_test(t, a_flush_is_needed_after_a_retained_write_or_a_restart, 0, MODES);
	tcase_add_test(t, a_lost_heartbeat_never_counts_as_durable);
	tcase_add_test(t, a_heartbeat_reveals_a_silent_cache_loss);
	tcase_add_test(t, writes_are_repeated_only_with_a_lease);
	tcase_add_test(t, a_lost_key_is_registered_again);
	tcase_add_loop_test(t, a_failed_verification_stops_everything, 0, 3);
	tcase_add_loop_test(t, transient_errors_are_hidden, 0, 4);
	tcase_add_test(t, an_unreadable_sector_fails_at_once);
	return suite_run(s);
}

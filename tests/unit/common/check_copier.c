/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Sets of ranges and the copier, against a model with one flag for each unit. */
#include <errno.h>
#include <pthread.h>

#include "common/copy/copier.h"
#include "common/mem.h"
#include "tests/lib/rnd.h"
#include "tests/lib/suite.h"

#define SECTOR 512ul
#define UNITS 2048ul

static void assert_set_is(const struct ranges *set, const bool *model, uint64_t unit)
{
	for (uint64_t i = 0; i < UNITS; i++)
		ck_assert(ranges_find(set, i * unit, (i + 1) * unit, NULL) == model[i]);
	for (size_t i = 1; i < set->n; i++)
		ck_assert(set->v[i - 1].end < set->v[i].off);
}

START_TEST(ranges_follow_the_model)
{
	RANGES_AUTO struct ranges set = { 0 }, decoded = { 0 };
	MEM_AUTO char *text = NULL;
	bool model[UNITS] = { 0 };
	uint64_t seed = (uint64_t)_i;
	uint32_t source;

	for (int step = 0; step < 200; step++) {
		const uint64_t len = rnd(&seed) % 50, off = rnd(&seed) % (UNITS - len);
		const bool add = rnd(&seed) % 2;

		ck_assert_int_eq((add ? ranges_add : ranges_remove)(&set, off, off + len, NULL), 0);
		memset(model + off, add, len);
		assert_set_is(&set, model, 1);
	}
	text = ranges_encode(&set, 7);
	ck_assert(ranges_decode(text, &decoded, &source));
	ck_assert_uint_eq(source, 7);
	assert_set_is(&decoded, model, 1);
	ranges_free(&decoded);
	text[rnd(&seed) % (strlen(text) - 1)] ^= 1;
	ck_assert(!ranges_decode(text, &decoded, &source));
}
END_TEST

struct disks {
	uint8_t from[UNITS * SECTOR], to[UNITS * SECTOR];
	bool bad[UNITS];
	uint64_t reads_until_unplugged, written;
};

static int read_source(void *ctx, void *buf, size_t len, uint64_t off, struct err *err)
{
	struct disks *d = ctx;

	if (!d->reads_until_unplugged--)
		return err_sys(err, ENODEV, "unplugged");
	if (memchr(d->bad + off / SECTOR, true, len / SECTOR))
		return err_sys(err, EIO, "bad sector");
	memcpy(buf, d->from + off, len);
	return 0;
}

static int write_target(void *ctx, const void *buf, size_t len, uint64_t off, struct err *err)
{
	struct disks *d = ctx;

	(void)err;
	memcpy(d->to + off, buf, len);
	d->written += len;
	return 0;
}

START_TEST(salvage_leaves_only_the_bad_sectors)
{
	MEM_AUTO struct disks *d = mem_zalloc(sizeof(*d));
	const struct copier_params params = { .ops = { .read = read_source, .write = write_target },
					      .ctx = d,
					      .step = 256 * SECTOR,
					      .salvage_unit = SECTOR,
					      .total_bytes = sizeof(d->from) };
	RANGES_AUTO struct ranges remaining = { 0 };
	uint64_t seed = (uint64_t)_i;

	rnd_fill(seed, d->from, sizeof(d->from));
	for (int i = 0; i < 4; i++) {
		const uint64_t len = 1 + rnd(&seed) % 200;

		memset(d->bad + rnd(&seed) % (UNITS - len), true, len);
	}
	ck_assert_int_eq(ranges_add(&remaining, 0, sizeof(d->from), NULL), 0);
	d->reads_until_unplugged = rnd(&seed) % 100;
	ck_assert_int_eq(copier_run(&params, &remaining, NULL, NULL), -ENODEV);
	ck_assert_int_eq(copier_run(&params, &remaining, NULL, NULL), 0);
	assert_set_is(&remaining, d->bad, SECTOR);
	ck_assert_uint_eq(d->written + ranges_bytes(&remaining), sizeof(d->from));
	for (size_t i = 0; i < UNITS; i++)
		ck_assert(d->bad[i] || memcmp(d->from + i * SECTOR, d->to + i * SECTOR, SECTOR) == 0);
}
END_TEST

#define GATHER 8u
#define FAR_BYTES (1ul << 30)

static pthread_barrier_t all_reading;

static int map_scattered(void *ctx, uint64_t off, uint64_t *len, bool *is_data, struct err *err)
{
	const uint64_t rest = off % FAR_BYTES ? FAR_BYTES - off % FAR_BYTES : SECTOR;

	(void)ctx;
	(void)err;
	*is_data = off % FAR_BYTES == 0;
	*len = rest < *len ? rest : *len;
	return 0;
}

/* Returns only when GATHER reads are in flight. */
static int read_together(void *ctx, void *buf, size_t len, uint64_t off, struct err *err)
{
	(void)ctx;
	(void)err;
	pthread_barrier_wait(&all_reading);
	rnd_fill(off, buf, len);
	return 0;
}

static int write_until_full(void *batches_left, const struct copier_span *spans, unsigned n, struct err *err)
{
	uint8_t expected[SECTOR];

	for (unsigned i = 0; i < n; i++) {
		rnd_fill(spans[i].off, expected, SECTOR);
		ck_assert(spans[i].len == SECTOR && memcmp(spans[i].data, expected, SECTOR) == 0);
	}
	return (*(int *)batches_left)-- ? 0 : err_sys(err, ENOSPC, "full");
}

START_TEST(distant_runs_share_a_batch_and_remain_if_it_fails)
{
	int batches_left = 1;
	const struct copier_params params = {
		.ops = { .map = map_scattered, .read = read_together, .write_many = write_until_full },
		.ctx = &batches_left,
		.step = 64 * SECTOR,
		.gather = GATHER,
		.total_bytes = 96 * FAR_BYTES,
	};
	RANGES_AUTO struct ranges remaining = { 0 };

	pthread_barrier_init(&all_reading, NULL, GATHER);
	ck_assert_int_eq(ranges_add(&remaining, 0, params.total_bytes, NULL), 0);
	ck_assert_int_eq(copier_run(&params, &remaining, NULL, NULL), -ENOSPC);
	ck_assert_uint_eq(ranges_bytes(&remaining), 32 * SECTOR);
	batches_left = 1;
	ck_assert_int_eq(copier_run(&params, &remaining, NULL, NULL), 0);
	ck_assert_uint_eq(remaining.n, 0);
}
END_TEST

#define PART_BYTES (1ul << 20)

static int write_whole_run(void *ctx, const struct copier_span *spans, unsigned n, struct err *err)
{
	MEM_AUTO uint8_t *expected = mem_zalloc(GATHER * PART_BYTES);

	(void)ctx;
	(void)err;
	for (size_t off = 0; off < GATHER * PART_BYTES; off += PART_BYTES)
		rnd_fill(off, expected + off, PART_BYTES);
	ck_assert_uint_eq(n, 1);
	ck_assert_uint_eq(spans->len, GATHER * PART_BYTES);
	ck_assert(memcmp(spans->data, expected, spans->len) == 0);
	return 0;
}

START_TEST(a_long_run_is_read_in_parts_at_once)
{
	const struct copier_params params = {
		.ops = { .read = read_together, .write_many = write_whole_run },
		.step = GATHER * PART_BYTES,
		.gather = GATHER,
		.total_bytes = GATHER * PART_BYTES,
	};
	RANGES_AUTO struct ranges remaining = { 0 };

	pthread_barrier_init(&all_reading, NULL, GATHER);
	ck_assert_int_eq(ranges_add(&remaining, 0, params.total_bytes, NULL), 0);
	ck_assert_int_eq(copier_run(&params, &remaining, NULL, NULL), 0);
	ck_assert_uint_eq(remaining.n, 0);
}
END_TEST

int main(void)
{
	Suite *s = suite_create("copier");
	TCase *t = suite_case(s, "model");

	tcase_add_loop_test(t, ranges_follow_the_model, 0, 20);
	tcase_add_loop_test(t, salvage_leaves_only_the_bad_sectors, 0, 40);
	tcase_add_test(t, distant_runs_share_a_batch_and_remain_if_it_fails);
	tcase_add_test(t, a_long_run_is_read_in_parts_at_once);
	return suite_run(s);
}

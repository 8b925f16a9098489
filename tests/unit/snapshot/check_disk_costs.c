/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Counts the requests of copies, and the reads and memory of grain tables. */
#include <errno.h>
#include <string.h>

#include "common/checked.h"
#include "common/mem.h"
#include "snapshot/snapshot.h"
#include "snapshot/vmdk/run_cache.h"
#include "tests/lib/fake/snap_mem.h"
#include "tests/lib/rnd.h"
#include "tests/lib/suite.h"

#define ok(call) ck_assert_msg((call) == 0, "%s", err.msg)
#define BLOCK 4096u
#define WRITES 1000u
#define COPY_BYTES (40 * MIB)
#define ENTRIES 300u

static const enum snap_format formats[] = { SNAP_F_SESPARSE, SNAP_F_COWD, SNAP_F_MONO_SPARSE };
static const struct snap_store_ops *real_store;
static const struct snap_file_ops *real_file;
static struct snap_store *store;
static _Atomic unsigned reads, writes;
static struct err err;

static int count_read(struct snap_file *f, void *buf, size_t len, uint64_t off, struct err *e)
{
	reads++;
	return real_file->read(f, buf, len, off, e);
}

static int count_write(struct snap_file *f, const void *buf, size_t len, uint64_t off, struct err *e)
{
	writes++;
	return real_file->write(f, buf, len, off, e);
}

/* As on VMFS, these take one round trip. */
static int count_write_many(struct snap_file *f, const struct snap_piece *p, unsigned n, struct err *e)
{
	int r = 0;

	writes++;
	for (unsigned i = 0; i < n && !r; i++) {
		MEM_AUTO void *zeroes = p[i].buf ? NULL : mem_zalloc(p[i].len);

		r = real_file->write(f, p[i].buf ?: zeroes, p[i].len, p[i].off, e);
	}
	return r;
}

static int open_counted(struct snap_store *s, const char *path, unsigned flags, struct snap_file **f, struct err *e)
{
	static struct snap_file_ops ops;
	const int r = real_store->open(s, path, flags, f, e);

	if (r)
		return r;
	if (!real_file) {
		real_file = (*f)->ops;
		ops = *real_file;
		ops.read = count_read;
		ops.write = count_write;
		ops.write_many = count_write_many;
	}
	(*f)->ops = &ops;
	return 0;
}

static struct snap_disk *create_base(uint64_t bytes)
{
	static struct snap_store_ops ops;
	struct snap_disk *d;

	ok(snap_mem_store(&store, &err));
	real_store = store->ops;
	ops = *real_store;
	ops.open = open_counted;
	store->ops = &ops;
	ok(snap_disk_create(store, "a/d.vmdk", &(struct snap_create_params){ .bytes = bytes }, &err));
	ok(snap_disk_open(store, "a/d.vmdk", SNAP_OPEN_WRITE, &d, &err));
	return d;
}

static void add_delta(struct snap_disk *d, enum snap_format format)
{
	ok(snap_live_snapshot(d, &(struct snap_snapshot_params){ .format = format }, NULL, NULL, NULL, &err));
}

static void close_all(struct snap_disk *d)
{
	ok(snap_disk_close(d, &err));
	snap_store_close(store);
	ck_assert_uint_eq(run_cache_bytes(), 0);
}

/* ---- copies ---- */

enum operation { CLONE, MOVE_TOP, MOVE_PARENT, MERGE, OPERATIONS };

static void scatter(struct snap_disk *d, uint8_t *model, uint64_t seed)
{
	for (unsigned i = 0; i < WRITES; i++) {
		const uint64_t off = rnd(&seed) % (COPY_BYTES / BLOCK) * BLOCK;

		rnd_fill(seed, model + off, BLOCK);
		ok(snap_disk_write(d, model + off, BLOCK, off, &err));
	}
}

static bool stop_halfway(void *ctx, const char *what, uint64_t done, uint64_t total, const char *unit)
{
	(void)ctx;
	(void)what;
	(void)unit;
	return done < total / 2;
}

static int copy(enum operation operation, struct snap_disk *d, const struct progress *progress)
{
	const struct snap_clone_params clone = { .progress = progress };
	struct snap_job *job;
	int r;

	if (operation == CLONE)
		return snap_disk_clone(d, store, "b/d.vmdk", &clone, NULL, &err);
	r = operation == MERGE ? snap_fold_begin(d, 1, &job, &err)
			       : snap_move_begin(d, store, "b", progress, &job, &err);
	if (r)
		return r;
	r = snap_job_run(job, "copy", progress, &err);
	if (!r)
		return snap_job_end(job, NULL, NULL, &err);
	snap_job_abort(job);
	return r;
}

START_TEST(scattered_grains_are_written_together)
{
	const enum operation operation = (enum operation)(_i % OPERATIONS);
	MEM_AUTO uint8_t *model = mem_zalloc(COPY_BYTES), *seen = mem_alloc(COPY_BYTES);
	struct snap_disk *d = create_base(COPY_BYTES);

	rnd_fill(1, model + 15 * MIB, 2 * MIB);
	ok(snap_disk_write(d, model + 15 * MIB, 2 * MIB, 15 * MIB, &err));
	add_delta(d, formats[_i / OPERATIONS]);
	memset(model + 16 * MIB, 0, MIB / 2);
	ok(snap_disk_zero(d, 16 * MIB, MIB / 2, &err));
	scatter(d, model, (uint64_t)_i);
	if (operation == MOVE_PARENT)
		add_delta(d, formats[_i / OPERATIONS]);

	ck_assert_int_eq(copy(operation, d, &(struct progress){ .report = stop_halfway }), -EINTR);
	writes = 0;
	ok(copy(operation, d, NULL));
	ck_assert_uint_lt(writes, WRITES / 10);
	if (operation == CLONE) {
		ok(snap_disk_close(d, &err));
		ok(snap_disk_open(store, "b/d.vmdk", 0, &d, &err));
	}
	ok(snap_disk_read(d, seen, COPY_BYTES, 0, &err));
	ck_assert(memcmp(seen, model, COPY_BYTES) == 0);
	close_all(d);
}
END_TEST

/* ---- grain tables ---- */

/* Fills the cache for another disk. */
static void evict_everything(void)
{
	struct run_owner owner = { 0 };
	const uint32_t runs = 20000;
	const size_t bytes = sizeof(struct run_list) + runs * sizeof(struct run_item);

	for (uint64_t i = 0; i < 3 * RUN_CACHE_BYTES / bytes; i++) {
		RUN_LIST_AUTO struct run_list *list = mem_alloc(bytes);

		*list = (struct run_list){ .references = 1, .n = runs };
		run_cache_set(&owner, i, list);
		ck_assert_uint_le(run_cache_bytes(), RUN_CACHE_BYTES);
	}
	run_cache_drop_all(&owner);
	ck_assert_uint_eq(run_cache_bytes(), 0);
}

/* Each table maps one block that has its number.  Returns the reads other than of those blocks. */
static unsigned read_each_table(struct snap_disk *d, unsigned tables, uint64_t span)
{
	reads = 0;
	for (uint64_t i = 0; i < tables; i++) {
		uint64_t block[BLOCK / 8];
		struct snap_run run;

		ok(snap_disk_read(d, block, BLOCK, i * span, &err));
		ck_assert_uint_eq(block[0], i);
		ok(snap_disk_map(d, (i + 1) * span - BLOCK, BLOCK, &run, &err));
		ck_assert(run.kind != SNAP_K_DATA || run.link == 0);
	}
	return reads - tables;
}

START_TEST(tables_are_read_once_and_take_little_memory)
{
	/* The first two have more than 64 MiB of tables. */
	static const struct {
		unsigned tables;
		uint64_t span;
	} sizes[] = { { 2200, 16 * MIB }, { 4400, 2 * MIB }, { 100, 32 * MIB } };
	const unsigned tables = sizes[_i].tables;
	const uint64_t span = sizes[_i].span;
	struct snap_disk *d = create_base(tables * span);

	add_delta(d, formats[_i]);
	for (uint64_t i = 0; i < tables; i++)
		ok(snap_disk_write(d, (uint64_t[BLOCK / 8]){ i }, BLOCK, i * span, &err));
	ok(snap_disk_flush(d, &err));
	/* This expands and changes the tables that have become compact. */
	for (uint64_t i = 0; i < tables; i++)
		ok(snap_disk_write(d, (uint64_t[BLOCK / 8]){ 1 }, BLOCK, i * span + MIB, &err));
	ok(snap_disk_flush(d, &err));
	ck_assert_uint_eq(read_each_table(d, tables, span), 0);
	for (uint64_t i = 0, block[BLOCK / 8]; i < tables; i++) {
		ok(snap_disk_read(d, block, BLOCK, i * span + MIB, &err));
		ck_assert_uint_eq(block[0], 1);
	}

	add_delta(d, formats[_i]);
	evict_everything();
	ck_assert_uint_eq(read_each_table(d, tables, span), tables);
	ck_assert_uint_eq(read_each_table(d, tables, span), 0);
	ck_assert_uint_lt(run_cache_bytes(), (size_t)tables * 400);
	evict_everything();
	ck_assert_uint_eq(read_each_table(d, tables, span), tables);
	close_all(d);
}
END_TEST

/* Small values make runs meet in every way. */
START_TEST(runs_follow_the_model)
{
	struct run_builder builder = { .stride = 2 };
	uint64_t model[ENTRIES] = { 0 }, seed = (uint64_t)_i;
	RUN_LIST_AUTO struct run_list *list = NULL;

	run_builder_add(&builder, (struct run_span){ .n = ENTRIES });
	list = run_builder_end(&builder);
	for (int step = 0; step < 500; step++) {
		const uint64_t dice = rnd(&seed);
		const struct run_span span = { dice % 8, dice / 8 % 2 * 2, (uint32_t)(1 + dice / 16 % 4) };
		const uint32_t at = (uint32_t)(rnd(&seed) % (ENTRIES - span.n + 1));
		bool equal = true;

		for (uint32_t i = 0; i < span.n; i++)
			model[at + i] = span.first + i * span.step;
		builder = (struct run_builder){ .stride = 2 };
		run_builder_copy(&builder, list, at);
		run_builder_add(&builder, span);
		run_builder_copy(&builder, list, UINT32_MAX);
		run_list_release(&list);
		list = run_builder_end(&builder);
		for (uint32_t i = 0; i < ENTRIES; i++) {
			const struct run_span found = run_list_at(list, i);

			equal &= found.first == model[i] &&
				 found.first + (found.n - 1) * found.step == model[i + found.n - 1];
		}
		ck_assert(equal);
	}
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("disk costs");
	TCase *copies = suite_case(suite, "copies"), *tables = suite_case(suite, "tables");

	tcase_add_loop_test(copies, scattered_grains_are_written_together, 0, OPERATIONS * ARRAY_LEN(formats));
	tcase_add_loop_test(tables, tables_are_read_once_and_take_little_memory, 0, ARRAY_LEN(formats));
	tcase_add_loop_test(tables, runs_follow_the_model, 0, 5);
	return suite_run(suite);
}

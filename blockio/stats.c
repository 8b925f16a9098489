/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Counters and latencies: a few relaxed additions for each request, on a cache line that few share. */
#include "blockio/gate.h"
#include "common/clock.h"
#include "common/tls.h"

static struct stat_shard *my_shard(struct bio_dev *dev)
{
	static atomic_uint next;
	static THREAD_LOCAL unsigned mine;     /* 1-based; 0: none yet */

	if (!mine)
		mine = atomic_fetch_add(&next, 1) % STAT_SHARDS + 1;
	return &dev->stats[mine - 1];
}

static void add(atomic_uint_least64_t *to, uint64_t n)
{
	atomic_fetch_add_explicit(to, n, memory_order_relaxed);
}

static uint64_t get(const atomic_uint_least64_t *from)
{
	return atomic_load_explicit(from, memory_order_relaxed);
}

void bio_count(struct bio_dev *dev, const struct bio_req *req, int result)
{
	struct stat_shard *s = my_shard(dev);
	struct stat_op *o = &s->op[req->op];
	const uint64_t ns = clock_boot_ns() - req->start_ns;

	if (result && result != -EILSEQ) {
		add(&o->errors, 1);
		return;
	}
	if (result)
		add(&s->miscompares, 1);
	else if (req->len)
		add(&o->bytes, req->len);
	hist_add(&o->latency, ns);
}

static void sum_op(const struct stat_op *o, struct bio_op_stats *st)
{
	st->bytes += get(&o->bytes);
	st->errors += get(&o->errors);
	hist_sum(&o->latency, &st->latency);
	st->ops = st->latency.count;
}

void bio_stats(const struct bio_dev *dev, struct bio_stats *st)
{
	struct bio_op_stats *op = st->op;

	*st = (struct bio_stats){ 0 };
	for (int i = 0; i < STAT_SHARDS; i++) {
		for (int k = 0; k < BIO_OPS; k++)
			sum_op(&dev->stats[i].op[k], &op[k]);
		st->miscompares += get(&dev->stats[i].miscompares);
	}
	for (int k = 0; k < BIO_OPS; k++)
		st->errors += op[k].errors;
	st->reads = op[BIO_READ].ops;
	st->writes = op[BIO_WRITE].ops;
	st->flushes = op[BIO_FLUSH].ops;
	st->discards = op[BIO_DISCARD].ops;
	st->zeroes = op[BIO_WRITE_ZEROES].ops;
	st->compare_writes = op[BIO_COMPARE_WRITE].ops;
	st->bytes_read = op[BIO_READ].bytes;
	st->bytes_written = op[BIO_WRITE].bytes + op[BIO_COMPARE_WRITE].bytes;
	st->bytes_zeroed = op[BIO_WRITE_ZEROES].bytes;
	if (dev->ops->path_stats)
		dev->ops->path_stats(dev, &st->path);
	if (dev->gate)
		bio_gate_stats(dev->gate, &st->path);
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "common/copy/copier.h"

#include <pthread.h>
#include <stdatomic.h>
#include <sys/mman.h>

#include "common/checked.h"
#include "common/crc.h"
#include "common/huge.h"
#include "common/mem.h"
#include "common/mix.h"
#include "common/parallel.h"

#define PIECE_BYTES (16 * MIB) /* what a thread takes at a time */
#define STEPS_PER_PIECE 64u
#define CHECKPOINT_BYTES (32 * MIB) /* with four requests in flight, a crash loses at most twice this */
#define MAX_SKIP_BYTES (256 * MIB)
#define SUM_UNIT 512u
#define READS_PER_THREAD 4u
#define READ_BYTES MIB /* a longer read of VMFS would wait for each of its blocks in turn */

/* What a pass does after a read error. */
enum on_error { FAIL, END_PASS, SKIP_AHEAD, GO_ON };

struct copier {
	const struct copier_params *p;
	uint64_t step; /* of this pass */
	enum on_error on_error;
	uint8_t *buffers; /* a step for each thread */

	pthread_mutex_t mutex; /* protects the rest */
	struct ranges *remaining;
	uint64_t next, skip_bytes, done_bytes, unsaved_bytes;
	struct copier_result counts;
	_Atomic int result;
	bool cannot_save;
	struct err failure;
};

struct spans {
	struct copier_span v[COPIER_BATCH_RUNS];
	unsigned n;
};

/* A thread and its piece. */
struct lane {
	struct copier *copier;
	uint8_t *buffer;
	uint64_t at, end;
	bool saw_data;
	struct spans batch; /* runs before `at` that are not copied yet; they follow each other in the buffer */
	size_t batch_bytes;
	struct copier_result counts; /* since the last mark_done() */
	uint64_t sum;		     /* likewise */
	struct err *err;
};

bool copier_is_bad_data(int r)
{
	return r == -EUCLEAN || r == -EIO || r == -ENODATA;
}

uint64_t copier_sum(const void *data, size_t len, uint64_t off)
{
	uint64_t sum = 0;

	for (size_t at = 0; at < len; at += SUM_UNIT) {
		const uint8_t *unit = (const uint8_t *)data + at;
		const size_t n = min_u64(len - at, SUM_UNIT);

		if (!mem_is_zero(unit, n))
			sum += mix_u64(mix_u64(off + at + 1) + crc32c(0, unit, n));
	}
	return sum;
}

static int mark_done(struct lane *l, uint64_t off, uint64_t len, bool is_data)
{
	struct copier *c = l->copier;
	int r;

	pthread_mutex_lock(&c->mutex);
	r = ranges_remove(c->remaining, off, off + len, l->err);
	if (!r && c->p->sum)
		*c->p->sum += l->sum;
	l->sum = 0;
	c->done_bytes += len;
	c->counts.read_bytes += l->counts.read_bytes;
	c->counts.zero_bytes += l->counts.zero_bytes;
	if (is_data) {
		c->unsaved_bytes += len;
		c->skip_bytes = 0;
	}
	if (!r && c->p->ops.checkpoint && !c->cannot_save && c->unsaved_bytes >= CHECKPOINT_BYTES) {
		c->unsaved_bytes = 0;
		r = c->p->ops.checkpoint(c->p->ctx, c->remaining, l->err);
		c->cannot_save = r != 0;
	}
	pthread_mutex_unlock(&c->mutex);
	l->counts = (struct copier_result){ 0 };
	return r;
}

/* The next @len bytes are in the target. */
static int advance(struct lane *l, uint64_t len, bool is_data)
{
	l->at += len;
	return mark_done(l, l->at - len, len, is_data);
}

/* The last run is unreadable, which ends the piece. */
static void skip(struct lane *l)
{
	struct copier *c = l->copier;

	pthread_mutex_lock(&c->mutex);
	c->next = c->on_error == END_PASS ? UINT64_MAX : l->at + c->skip_bytes;
	if (c->on_error == SKIP_AHEAD)
		c->skip_bytes = min_u64(2 * c->skip_bytes + c->step, MAX_SKIP_BYTES);
	pthread_mutex_unlock(&c->mutex);
	l->end = l->at;
}

static int write_zeroes(struct lane *l, uint64_t off, uint64_t len)
{
	const struct copier_params *p = l->copier->p;

	l->counts.zero_bytes += len;
	return p->ops.zero ? p->ops.zero(p->ctx, off, len, l->err) : 0;
}

/* ---- batches ---- */

/* How much of @run, from @at on, is all zero units or has none. */
static size_t uniform_bytes(const struct copier_span *run, size_t at, size_t unit, bool *is_zero)
{
	size_t len;

	*is_zero = false;
	if (!unit)
		return run->len - at;
	len = min_u64(run->len - at, unit - (run->off + at) % unit);
	*is_zero = mem_is_zero(run->data + at, len);
	while (at + len < run->len) {
		const size_t more = min_u64(run->len - at - len, unit);

		if (mem_is_zero(run->data + at + len, more) != *is_zero)
			break;
		len += more;
	}
	return len;
}

static int read_run(void *lane, size_t i, struct err *err)
{
	const struct lane *l = lane;
	const struct copier_params *p = l->copier->p;
	const struct copier_span *run = &l->batch.v[i];

	return p->ops.read(p->ctx, run->data, run->len, run->off, err);
}

static void join_neighbors(struct spans *s)
{
	struct copier_span *last = s->v;

	for (unsigned i = 1; i < s->n; i++) {
		if (last->off + last->len == s->v[i].off)
			last->len += s->v[i].len;
		else
			*++last = s->v[i];
	}
	s->n = (unsigned)(last - s->v) + 1;
}

static int send_writes(const struct lane *l, struct spans *writes)
{
	const struct copier_params *p = l->copier->p;
	const unsigned n = writes->n;

	writes->n = 0;
	return n ? p->ops.write_many(p->ctx, writes->v, n, l->err) : 0;
}

static int write_data(const struct lane *l, struct spans *writes, struct copier_span span)
{
	const struct copier_params *p = l->copier->p;

	if (!p->ops.write_many)
		return p->ops.write(p->ctx, span.data, span.len, span.off, l->err);
	writes->v[writes->n++] = span;
	return writes->n == COPIER_BATCH_RUNS ? send_writes(l, writes) : 0;
}

static int write_batch(struct lane *l)
{
	struct spans writes;
	int r = 0;

	writes.n = 0;
	for (const struct copier_span *run = l->batch.v; run < l->batch.v + l->batch.n; run++) {
		for (size_t at = 0, len; !r && at < run->len; at += len) {
			bool is_zero;

			len = uniform_bytes(run, at, l->copier->p->zero_unit, &is_zero);
			if (is_zero)
				r = write_zeroes(l, run->off + at, len);
			else
				r = write_data(l, &writes, (struct copier_span){ run->data + at, len, run->off + at });
		}
	}
	return r ? r : send_writes(l, &writes);
}

static int copy_batch(struct lane *l)
{
	const struct copier_params *p = l->copier->p;
	const struct copier_span *last = &l->batch.v[l->batch.n - 1];
	const uint64_t start = l->batch.v[0].off, end = last->off + last->len;
	const size_t readers = max_u64(div_up(l->batch.n, READS_PER_THREAD), l->batch_bytes / READ_BYTES);
	int r = parallel_for(l->batch.n, min_u64(readers, p->gather), read_run, l, l->err);

	if (l->copier->on_error != FAIL && copier_is_bad_data(r)) {
		skip(l);
		return 0;
	}
	if (r)
		return r;
	join_neighbors(&l->batch);
	r = write_batch(l);
	if (!r && p->gather && p->ops.write_back)
		p->ops.write_back(p->ctx, start, end - start);
	for (const struct copier_span *run = l->batch.v; !r && run < l->batch.v + l->batch.n; run++) {
		l->counts.read_bytes += run->len;
		if (p->sum)
			l->sum = copier_sum(run->data, run->len, run->off);
		r = mark_done(l, run->off, run->len, true);
	}
	return r;
}

static int send_batch(struct lane *l)
{
	int r = l->copier->result; /* of another thread */

	if (!r && l->batch.n)
		r = copy_batch(l);
	l->batch.n = 0;
	l->batch_bytes = 0;
	return r;
}

static bool gathers(const struct copier *c)
{
	return c->p->gather && c->on_error == FAIL;
}

/* The next @len bytes, at most a step, are data. */
static int add_run(struct lane *l, size_t len)
{
	const struct copier *c = l->copier;
	const int r = l->batch_bytes + len > c->step ? send_batch(l) : 0;

	if (r)
		return r;
	l->batch.v[l->batch.n++] = (struct copier_span){ l->buffer + l->batch_bytes, len, l->at };
	l->batch_bytes += len;
	l->at += len;
	return gathers(c) && l->batch_bytes < c->step && l->batch.n < COPIER_BATCH_RUNS ? 0 : send_batch(l);
}

/* ---- pieces ---- */

static int copy_data(struct lane *l, uint64_t end)
{
	const struct copier_params *p = l->copier->p;
	const uint64_t step = gathers(l->copier) ? min_u64(l->copier->step, READ_BYTES) : l->copier->step;
	int r = 0;

	l->saw_data = true;
	while (!r && p->ops.offload && l->at < end) {
		uint64_t len = end - l->at;

		r = p->ops.offload(p->ctx, l->at, &len, l->err);
		if (r || !len)
			break;
		r = advance(l, len, true);
	}
	while (!r && l->at < min_u64(end, l->end))
		r = add_run(l, min_u64(end - l->at, step - l->at % step));
	return r;
}

static int copy_hole(struct lane *l, uint64_t len)
{
	const int r = write_zeroes(l, l->at, len);

	return r ? r : advance(l, len, false);
}

static int copy_piece(struct lane *l)
{
	const struct copier_params *p = l->copier->p;
	const uint64_t start = l->at;
	int r = 0;

	l->saw_data = false;
	while (!r && l->at < l->end) {
		uint64_t len = l->end - l->at;
		bool is_data = true;

		if (p->ops.map)
			r = p->ops.map(p->ctx, l->at, &len, &is_data, l->err);
		if (!r)
			r = is_data ? copy_data(l, l->at + len) : copy_hole(l, len);
	}
	if (!r && l->saw_data && l->at > start && !p->gather && p->ops.write_back)
		p->ops.write_back(p->ctx, start, l->at - start);
	return r;
}

/* A hole that needs no writing is one piece, however long it is.  copy_piece() reports a failure to map it. */
static uint64_t piece_end(const struct lane *l, const struct ranges_item *range)
{
	const struct copier_params *p = l->copier->p;
	/* With single steps, the threads read a failing disk in order. */
	const uint64_t steps = l->copier->on_error == END_PASS ? 1 : STEPS_PER_PIECE;
	const uint64_t piece = min_u64(PIECE_BYTES, steps * l->copier->step);
	uint64_t len = range->end - range->off;
	bool is_data = true;

	if (p->ops.piece_end)
		return min_u64(p->ops.piece_end(p->ctx, range->off), range->end);
	if (!l->saw_data && !p->ops.zero && !p->ops.map(p->ctx, range->off, &len, &is_data, l->err) && !is_data &&
	    len > piece)
		return round_down(range->off + len, piece);
	return min_u64(round_down(range->off, piece) + piece, range->end);
}

static bool take_piece(struct lane *l)
{
	struct copier *c = l->copier;
	struct ranges_item range;
	bool found;

	pthread_mutex_lock(&c->mutex);
	found = !c->result && ranges_find(c->remaining, c->next, UINT64_MAX, &range);
	if (found) {
		l->at = range.off;
		l->end = c->next = piece_end(l, &range);
	}
	pthread_mutex_unlock(&c->mutex);
	return found;
}

static void report_progress(struct copier *c)
{
	if (!c->result && !progress_report(c->p->progress, c->p->what, c->done_bytes, c->p->total_bytes, "bytes"))
		c->result = err_set(&c->failure, ERR_INTERRUPTED, "stopped");
}

static void end_piece(struct lane *l, int r)
{
	struct copier *c = l->copier;

	pthread_mutex_lock(&c->mutex);
	if (r && !c->result) {
		c->result = r;
		c->failure = *l->err;
	}
	report_progress(c);
	pthread_mutex_unlock(&c->mutex);
}

static int run_lane(void *ctx, size_t index, struct err *err)
{
	struct copier *c = ctx;
	struct lane l = { .copier = c, .buffer = c->buffers + index * c->step, .saw_data = true, .err = err };

	while (take_piece(&l))
		end_piece(&l, copy_piece(&l));
	if (l.batch.n)
		end_piece(&l, send_batch(&l));
	return 0;
}

/* ---- passes ---- */

static void *take_huge_buffer(struct copier_spares *spares, size_t bytes)
{
	void *buffer = NULL;

	for (size_t i = 0; spares && spares->bytes == bytes && i < ARRAY_LEN(spares->buffer) && !buffer; i++)
		buffer = atomic_exchange(&spares->buffer[i], NULL);
	return buffer ?: huge_map(bytes);
}

static void release_huge_buffer(struct copier_spares *spares, void *buffer, size_t bytes)
{
	size_t unset = 0;

	if (spares)
		atomic_compare_exchange_strong(&spares->bytes, &unset, bytes);
	for (size_t i = 0; spares && spares->bytes == bytes && i < ARRAY_LEN(spares->buffer) && buffer; i++)
		buffer = atomic_exchange(&spares->buffer[i], buffer);
	if (buffer)
		munmap(buffer, bytes);
}

void copier_spares_free(struct copier_spares *spares)
{
	for (size_t i = 0; i < ARRAY_LEN(spares->buffer); i++) {
		void *buffer = atomic_exchange(&spares->buffer[i], NULL);

		if (buffer)
			munmap(buffer, spares->bytes);
	}
}

static void run_pass(struct copier *c, uint64_t step, enum on_error on_error, unsigned threads)
{
	/* With huge pages, direct I/O needs few segments, and so few device requests. */
	const bool huge = threads * step % HUGE_PAGE_BYTES == 0 && ranges_bytes(c->remaining) >= HUGE_PAGE_BYTES;

	c->step = step;
	c->on_error = on_error;
	c->next = c->skip_bytes = 0;
	if (c->result || !c->remaining->n)
		return;
	c->buffers = huge ? take_huge_buffer(c->p->spares, threads * step) : mem_buffer(4096, threads * step);
	if (!c->buffers) {
		c->result = err_set(&c->failure, ERR_NOMEM, "copy buffer");
		return;
	}
	(void)parallel_for(threads, threads, run_lane, c, NULL);
	if (huge)
		release_huge_buffer(c->p->spares, c->buffers, threads * step);
	else
		mem_free(c->buffers);
}

static void run_passes(struct copier *c)
{
	const struct copier_params *p = c->p;
	const unsigned threads = p->threads > 1 && p->total_bytes > PIECE_BYTES ? p->threads : 1;

	if (!p->salvage_unit) {
		run_pass(c, p->step, FAIL, threads);
		return;
	}
	if (threads > 1)
		run_pass(c, p->step, END_PASS, 2);
	run_pass(c, p->step, SKIP_AHEAD, 1);
	run_pass(c, COPIER_RETRY_BYTES, GO_ON, 1);
	if (p->salvage_unit < COPIER_RETRY_BYTES)
		run_pass(c, p->salvage_unit, GO_ON, 1);
}

int copier_run(const struct copier_params *p, struct ranges *remaining, struct copier_result *result, struct err *err)
{
	struct copier c = { .p = p, .mutex = PTHREAD_MUTEX_INITIALIZER, .remaining = remaining };
	struct err ignored;

	c.done_bytes = p->total_bytes - ranges_bytes(remaining);
	report_progress(&c);
	run_passes(&c);
	/* A failed checkpoint is not repeated: a second flush could succeed although data was dropped. */
	if (c.result && p->ops.checkpoint && !c.cannot_save)
		(void)p->ops.checkpoint(p->ctx, remaining, &ignored);
	if (result) {
		result->read_bytes += c.counts.read_bytes;
		result->zero_bytes += c.counts.zero_bytes;
	}
	if (c.result && err)
		*err = c.failure;
	return c.result;
}

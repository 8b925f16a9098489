/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "common/copy/copier.h"

#include <pthread.h>
#include <sys/mman.h>

#include "common/checked.h"
#include "common/crc.h"
#include "common/mem.h"
#include "common/mix.h"
#include "common/parallel.h"

#define PIECE_BYTES (16 * MIB) /* what a thread takes at a time */
#define STEPS_PER_PIECE 64u
#define CHECKPOINT_BYTES (32 * MIB) /* with four requests in flight, a crash loses at most twice this */
#define MAX_SKIP_BYTES (256 * MIB)
#define SUM_UNIT 512u
#define HUGE_PAGE_BYTES (2 * MIB)

/* What a pass does after a read error. */
enum on_error { FAIL, END_PASS, SKIP_AHEAD, GO_ON };

struct copier {
	const struct copier_params *p;
	uint64_t step; /* of this pass */
	enum on_error on_error;

	pthread_mutex_t mutex; /* protects the rest */
	struct ranges *remaining;
	uint64_t next, skip_bytes, done_bytes, unsaved_bytes;
	struct copier_result counts;
	int result;
	bool cannot_save;
	struct err failure;
};

/* A thread and its piece. */
struct lane {
	struct copier *copier;
	uint8_t *buffer;
	uint64_t at, end;
	bool saw_data;
	struct copier_result counts; /* since the last advance() */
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

/* The next @len bytes are in the target. */
static int advance(struct lane *l, uint64_t len, bool is_data)
{
	struct copier *c = l->copier;
	int r;

	pthread_mutex_lock(&c->mutex);
	r = ranges_remove(c->remaining, l->at, l->at + len, l->err);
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
	l->at += len;
	return r;
}

/* The next @len bytes are unreadable, which ends the piece. */
static void skip(struct lane *l, uint64_t len)
{
	struct copier *c = l->copier;

	pthread_mutex_lock(&c->mutex);
	c->next = c->on_error == END_PASS ? UINT64_MAX : l->at + len + c->skip_bytes;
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

/* How much of the buffer, from @at to at most @end, is all zero units or has none. */
static size_t uniform_bytes(const struct lane *l, size_t at, size_t end, bool *is_zero)
{
	const size_t unit = l->copier->p->zero_unit;
	size_t len;

	*is_zero = false;
	if (!unit)
		return end - at;
	len = min_u64(end - at, unit - (l->at + at) % unit);
	*is_zero = mem_is_zero(l->buffer + at, len);
	while (at + len < end) {
		const size_t more = min_u64(end - at - len, unit);

		if (mem_is_zero(l->buffer + at + len, more) != *is_zero)
			break;
		len += more;
	}
	return len;
}

static int copy_step(struct lane *l, size_t len)
{
	const struct copier_params *p = l->copier->p;
	int r = p->ops.read(p->ctx, l->buffer, len, l->at, l->err);

	if (l->copier->on_error != FAIL && copier_is_bad_data(r)) {
		skip(l, len);
		return 0;
	}
	for (size_t at = 0, n; !r && at < len; at += n) {
		bool is_zero;

		n = uniform_bytes(l, at, len, &is_zero);
		r = is_zero ? write_zeroes(l, l->at + at, n)
			    : p->ops.write(p->ctx, l->buffer + at, n, l->at + at, l->err);
	}
	if (r)
		return r;
	l->counts.read_bytes += len;
	if (p->sum)
		l->sum = copier_sum(l->buffer, len, l->at);
	return advance(l, len, true);
}

static int copy_data(struct lane *l, uint64_t end)
{
	const struct copier_params *p = l->copier->p;
	const uint64_t step = l->copier->step;
	int r = 0;

	l->saw_data = true;
	while (!r && p->ops.offload && l->at < end) {
		const uint64_t len = p->ops.offload(p->ctx, l->at, end - l->at);

		if (!len)
			break;
		r = advance(l, len, true);
	}
	while (!r && l->at < min_u64(end, l->end))
		r = copy_step(l, min_u64(end - l->at, step - l->at % step));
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
	if (!r && l->saw_data && l->at > start && p->ops.write_back)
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
	const bool huge = c->step >= HUGE_PAGE_BYTES && c->p->total_bytes >= c->step;
	MEM_AUTO uint8_t *buffer = mem_buffer(huge ? HUGE_PAGE_BYTES : 4096, c->step);
	struct lane l = { .copier = c, .buffer = buffer, .saw_data = true, .err = err };

	(void)index;
	/* With huge pages, direct I/O needs few segments, and so few device requests. */
	if (buffer && huge)
		(void)madvise(buffer, c->step, MADV_HUGEPAGE);
	while (take_piece(&l))
		end_piece(&l, buffer ? copy_piece(&l) : err_set(err, ERR_NOMEM, "copy buffer"));
	return 0;
}

static void run_pass(struct copier *c, uint64_t step, enum on_error on_error, unsigned threads)
{
	c->step = step;
	c->on_error = on_error;
	c->next = c->skip_bytes = 0;
	if (!c->result && c->remaining->n)
		(void)parallel_for(threads, threads, run_lane, c, NULL);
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

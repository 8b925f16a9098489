/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Requests on a device with a gate.  A result counts only if no discontinuity lies between the request's admission and
 * its completion.  Otherwise the request is repeated, after the gate has restored the older writes.
 */
#include <string.h>
#include <unistd.h>

#include "blockio/gate_priv.h"
#include "common/checked.h"
#include "common/clock.h"
#include "common/mem.h"

#define MAX_RETAINED_BYTES (128u << 20)
#define MAX_RETAINED_WRITES 16384
#define MAX_SEARCHED_WRITES 1024	 /* in write-through mode, where each write searches them */
#define ERROR_PATIENCE_NS 60000000000ull /* with an owner */
#define MAX_PAUSE_US 1000000
#define CONTROL_TRIES 4
#define MAX_FLUSHES 4 /* in flight */

bool bio_gate_is_heartbeat(const struct bio_gate *g, const struct bio_req *req)
{
	return g && req->off && req->off == g->heartbeat_off && req->len == g->dev->info.sector_size &&
	       (req->op == BIO_READ || req->op == BIO_COMPARE_WRITE);
}

static enum bio_gate_stage stage_for(const struct bio_gate *g, const struct bio_req *req)
{
	return bio_gate_is_heartbeat(g, req) ? BIO_GATE_MEMBER : BIO_GATE_OPEN;
}

static bool changes_medium(const struct bio_req *req)
{
	return req->op != BIO_READ && req->op != BIO_FLUSH;
}

/* The mutex is held, except during the request. */
static void send_flush(struct bio_gate *g)
{
	struct bio_req req = { .op = BIO_FLUSH, .start_ns = clock_boot_ns() };
	const uint64_t number = ++g->flushes.started;
	int r;

	g->flushes.in_flight++;
	pthread_mutex_unlock(&g->mutex);
	r = bio_gate_exec(g, &req, NULL);
	pthread_mutex_lock(&g->mutex);
	g->flushes.in_flight--;
	if (number > g->flushes.ended) {
		g->flushes.ended = number;
		g->flushes.result = r;
	}
	pthread_cond_broadcast(&g->flushes.changed);
}

/* Returns the result of a flush that started after the call.  Many concurrent lock changes share one. */
static int flush(struct bio_gate *g)
{
	uint64_t earlier;
	int r;

	pthread_mutex_lock(&g->mutex);
	earlier = g->flushes.started;
	while (g->flushes.ended <= earlier) {
		if (g->flushes.started == earlier && g->flushes.in_flight < MAX_FLUSHES)
			send_flush(g);
		else
			pthread_cond_wait(&g->flushes.changed, &g->mutex);
	}
	r = g->flushes.result;
	pthread_mutex_unlock(&g->mutex);
	return r;
}

/* ---- errors ---- */

/* Errors that an array may report for a while, as during a failover or a firmware update. */
static bool is_transient(const struct bio_gate *g, const struct bio_req *req, int result)
{
	if (result == -ENODATA)
		return req->op != BIO_READ;
	if (result == -EROFS)
		return g->has_owner;
	return result == -EIO || result == -EAGAIN;
}

static void note_failure(struct bio_gate *g, enum bio_op op)
{
	const uint64_t now = clock_boot_ns();

	if (op != BIO_WRITE && op != BIO_WRITE_ZEROES && op != BIO_FLUSH)
		return;
	if (!bio_failing_since(g->dev)) {
		g->first_failure_ns = now;
		g->failed_ops = 0;
	}
	g->last_failure_ns = now;
	g->failed_ops |= 1u << op;
}

uint64_t bio_failing_since(const struct bio_dev *dev)
{
	const struct bio_gate *g = dev->gate;

	/* The caller of a failed request may have given up, so that no success follows. */
	if (!g || !g->failed_ops || clock_boot_ns() > g->last_failure_ns + g->lifetime_ns * 3 / 2)
		return 0;
	return g->first_failure_ns;
}

/* Closes the gate if the error may be a sign of more.  Returns -BIO_EHELD if the gate can remove its cause. */
static int note_error(struct bio_gate *g, const struct bio_req *req, int result)
{
	if (result == -EBADE && g->has_owner) {
		bio_gate_conflict(g);
		return -BIO_EHELD;
	}
	if (is_transient(g, req, result) || result == -ENOLINK || result == -ETIMEDOUT || result == -ERANGE) {
		note_failure(g, req->op);
		bio_gate_close(g, "a failed command");
	}
	return result;
}

/* ---- one attempt ---- */

/* @epoch 0: the gate is closed. */
static void admit(struct bio_gate *g, struct bio_req *req, uint64_t epoch)
{
	req->gate.held = !epoch;
	req->gate.epoch = epoch;
	req->gate.covers = g->retained.newest;
	req->gate.flags = req->flags;
	/* An engine would imitate a missing FUA with a flush, which proves nothing after a discontinuity. */
	if (g->mode != BIO_CACHE_NONE)
		req->flags = 0;
	if (req->op == BIO_WRITE && g->mode == BIO_CACHE_WRITE_THROUGH)
		req->flags = BIO_FUA;
	if (req->op == BIO_COMPARE_WRITE && g->mode != BIO_CACHE_NONE && g->cache.ats_fua)
		req->flags = BIO_FUA;
}

static bool is_current(const struct bio_gate *g, const struct bio_req *req)
{
	return req->gate.epoch == g->epoch;
}

static int flush_done(struct bio_gate *g, const struct bio_req *req)
{
	bool current;

	pthread_mutex_lock(&g->mutex);
	current = is_current(g, req);
	if (current) {
		g->flushed_epoch = req->gate.epoch;
		bio_retained_drop(&g->retained, req->gate.covers);
		if (g->heartbeat.epoch == req->gate.epoch && g->heartbeat.number <= req->gate.covers)
			g->owner.heartbeat_durable(g->owner.ctx, g->heartbeat.image);
	}
	pthread_mutex_unlock(&g->mutex);
	return current ? 0 : -BIO_EHELD;
}

bool bio_needs_flush(struct bio_dev *dev)
{
	struct bio_gate *g = dev->gate;
	uint64_t epoch;
	bool needed;

	if (!g)
		return true;
	bio_gate_poll(g, true);
	pthread_mutex_lock(&g->mutex);
	epoch = bio_gate_reached(g, BIO_GATE_OPEN);
	/* The array may have turned its cache on shortly before a discontinuity was noticed. */
	needed = !epoch || epoch != g->flushed_epoch || !g->has_owner || g->retained.count;
	pthread_mutex_unlock(&g->mutex);
	return needed;
}

static bool overlaps_retained(struct bio_gate *g, uint64_t off, uint64_t len)
{
	bool overlaps;

	if (!g->retained.count)
		return false;
	pthread_mutex_lock(&g->mutex);
	overlaps = bio_retained_overlap(g->retained.first, NULL, off, len);
	pthread_mutex_unlock(&g->mutex);
	return overlaps;
}

static bool must_retain(struct bio_gate *g, const struct bio_req *req)
{
	if (g->mode == BIO_CACHE_NONE || (req->op != BIO_WRITE && req->op != BIO_WRITE_ZEROES))
		return false;
	if (g->mode == BIO_CACHE_WRITE_BACK || req->op == BIO_WRITE_ZEROES)
		return true;
	/* This write is durable, but repeating an older one would undo it. */
	return overlaps_retained(g, req->off, req->len);
}

/* One writer flushes at the limit.  The others wait only if they get twice as far meanwhile. */
static int limit_retained(struct bio_gate *g)
{
	const uint64_t max_writes = g->mode == BIO_CACHE_WRITE_BACK ? MAX_RETAINED_WRITES : MAX_SEARCHED_WRITES;
	const uint64_t fill = max_u64(g->retained.bytes / MAX_RETAINED_BYTES, g->retained.count / max_writes);
	int r;

	if (fill > 1)
		return flush(g);
	if (!fill || atomic_exchange(&g->limiting, true))
		return 0;
	r = flush(g);
	g->limiting = false;
	return r;
}

static int retain(struct bio_gate *g, const struct bio_req *req)
{
	struct bio_retained_write *w = bio_retained_copy(req, g->dev->info.mem_align);
	bool current;
	int r;

	if (!w)
		return -ENOMEM;
	pthread_mutex_lock(&g->mutex);
	current = is_current(g, req);
	if (current)
		bio_retained_append(&g->retained, w);
	pthread_mutex_unlock(&g->mutex);
	if (!current) {
		mem_free(w);
		return -BIO_EHELD;
	}
	r = req->flags & BIO_FUA ? flush(g) : limit_retained(g);
	return r == -ENOLINK ? -ETIMEDOUT : r;
}

/* Makes a change durable that is not retained.  Returns false if it may have been lost. */
static bool harden(struct bio_gate *g, uint64_t epoch)
{
	if (flush(g))
		return false;
	bio_gate_poll(g, true);
	return epoch == g->epoch;
}

/* Takes the engine's result of anything but an ATS.  Returns -BIO_EHELD if it does not count. */
static int conclude(struct bio_gate *g, struct bio_req *req, int result)
{
	req->flags = req->gate.flags;
	if (result)
		return note_error(g, req, result);
	if (g->failed_ops)
		g->failed_ops &= ~(1u << req->op);
	/* These two would pass a cache loss on to the caller. */
	bio_gate_poll(g, g->retained.count && (req->op == BIO_READ || req->op == BIO_FLUSH));
	if (req->op == BIO_FLUSH)
		return flush_done(g, req);
	if (!must_retain(g, req))
		return is_current(g, req) ? 0 : -BIO_EHELD;
	/* Repeating it later could undo a newer write of another host. */
	if (req->expires_ns)
		return harden(g, req->gate.epoch) ? 0 : -BIO_EHELD;
	return retain(g, req);
}

/* ---- ATS, which cannot be repeated and is therefore made durable at once ---- */

static void heartbeat_done(struct bio_gate *g, const struct bio_req *req, bool durable)
{
	pthread_mutex_lock(&g->mutex);
	if (g->has_owner && durable) {
		g->owner.heartbeat_durable(g->owner.ctx, req->iov[0].iov_base);
	} else if (g->has_owner) {
		g->heartbeat.epoch = req->gate.epoch;
		g->heartbeat.number = ++g->retained.newest;
		memcpy(g->heartbeat.image, req->iov[0].iov_base, sizeof(g->heartbeat.image));
	}
	pthread_mutex_unlock(&g->mutex);
}

static int conclude_ats(struct bio_gate *g, struct bio_req *req, int result)
{
	const bool durable = g->mode == BIO_CACHE_NONE || req->flags & BIO_FUA;

	req->flags = req->gate.flags;
	if (is_transient(g, req, result))
		result = -ETIMEDOUT;
	if (bio_gate_is_heartbeat(g, req)) {
		if (!result && !durable && !is_current(g, req))
			return -ETIMEDOUT;
		if (!result)
			heartbeat_done(g, req, durable);
		else if (result == -EILSEQ)
			bio_gate_close(g, "a heartbeat that miscompared");
		return note_error(g, req, result);
	}
	if (!result && !durable && !harden(g, req->gate.epoch))
		result = -ETIMEDOUT;
	/* The caller will read the sector, and rely on what it finds. */
	if (result == -ETIMEDOUT && g->mode != BIO_CACHE_NONE)
		g->unsure_ats = true;
	return note_error(g, req, result);
}

/* ---- attempts until one counts ---- */

/* Returns 0 once @req is admitted. */
static int wait_for_admission(struct bio_gate *g, struct bio_req *req, bool waited)
{
	const bool needs_lease = changes_medium(req) && req->op != BIO_COMPARE_WRITE;
	uint64_t epoch;
	int r;

	bio_gate_poll(g, false);
	epoch = waited ? 0 : bio_gate_reached(g, stage_for(g, req));
	while (!epoch) {
		r = bio_gate_pass(g, stage_for(g, req), req->gate.deadline_ns, &epoch);
		if (r)
			return r;
		/* The caller's own check of the lease is too old by now. */
		if (!needs_lease || bio_gate_has_lease(g))
			break;
		if (clock_boot_ns() >= req->gate.deadline_ns)
			return -ENOLINK;
		usleep(BIO_GATE_PAUSE_US);
		epoch = 0;
	}
	if (req->expires_ns && clock_boot_ns() >= req->expires_ns)
		return -ETIME;
	admit(g, req, epoch);
	return 0;
}

static int attempt(struct bio_gate *g, struct bio_req *req, void *found, bool waited)
{
	int r = wait_for_admission(g, req, waited);

	/* A fenced host may read, unless it could miss writes of its own. */
	if (r == -EBADE && req->op == BIO_READ && !g->has_owner && !g->retained.count)
		return g->dev->ops->exec(g->dev, req, NULL);
	if (r == -ENOLINK)
		note_failure(g, req->op);
	if (r)
		return r;
	r = g->dev->ops->exec(g->dev, req, found);
	req->gate.deadline_ns = clock_boot_ns() + g->lifetime_ns;
	return req->op == BIO_COMPARE_WRITE ? conclude_ats(g, req, r) : conclude(g, req, r);
}

/* Repeats @req, whose first attempt ended with @r. */
static int repeat(struct bio_gate *g, struct bio_req *req, void *found, int r)
{
	const uint64_t patience_ns = g->has_owner ? ERROR_PATIENCE_NS : g->lifetime_ns / 2;
	const int lost = changes_medium(req) ? -ETIMEDOUT : -ENOLINK;
	unsigned pause_us = 0;

	for (unsigned tries = 0; r == -BIO_EHELD || is_transient(g, req, r); tries++) {
		/* Without a lease this is an outage, which the owner waits for without a limit. */
		if (r != -BIO_EHELD && (bio_gate_is_heartbeat(g, req) || !bio_gate_has_lease(g)))
			return lost;
		if (tries >= CONTROL_TRIES && clock_boot_ns() > req->start_ns + patience_ns)
			return r == -BIO_EHELD ? lost : r;
		if (pause_us)
			usleep(pause_us);
		pause_us = (unsigned)min_u64(2 * pause_us + 1000, MAX_PAUSE_US);
		r = attempt(g, req, found, true);
		if (r == -ENOLINK)
			return lost;
	}
	return r;
}

int bio_gate_exec(struct bio_gate *g, struct bio_req *req, void *found)
{
	int r;

	req->gate.deadline_ns = req->start_ns + g->lifetime_ns;
	/* This may release a lock, after which the writes under it cannot be repeated. */
	if (req->op == BIO_COMPARE_WRITE && !bio_gate_is_heartbeat(g, req) && g->retained.count) {
		r = flush(g);
		if (r)
			return r;
	}
	r = attempt(g, req, found, false);
	return repeat(g, req, found, r);
}

int bio_gate_submit(struct bio_queue *q, struct bio_req *const *reqs, int n)
{
	struct bio_gate *g = q->dev->gate;
	uint64_t epoch;
	int accepted;

	bio_gate_poll(g, false);
	epoch = bio_gate_reached(g, BIO_GATE_OPEN);
	/* An ATS can take several commands, so it is held and runs at its completion. */
	for (int i = 0; i < n; i++)
		admit(g, reqs[i], reqs[i]->op == BIO_COMPARE_WRITE ? 0 : epoch);
	accepted = q->ops->submit(q, reqs, n);
	for (int i = accepted > 0 ? accepted : 0; i < n; i++)
		reqs[i]->flags = reqs[i]->gate.flags;
	return accepted;
}

int bio_gate_complete(struct bio_gate *g, struct bio_req *req, int result)
{
	req->gate.deadline_ns = (req->gate.held ? req->start_ns : clock_boot_ns()) + g->lifetime_ns;
	req->gate.held = false;
	result = conclude(g, req, result);
	if (req->op == BIO_COMPARE_WRITE)
		return bio_gate_exec(g, req, NULL);
	return repeat(g, req, NULL, result);
}

/* ---- calls that are not requests ---- */

static int pass(struct bio_gate *g, enum bio_gate_stage stage, uint64_t *epoch)
{
	return bio_gate_pass(g, stage, clock_boot_ns() + g->lifetime_ns, epoch);
}

/* A copy cannot be retained.  Whenever it is in doubt, -EOPNOTSUPP makes the caller read and write instead. */
int bio_gate_copy(struct bio_dev *dev, uint64_t off, struct bio_dev *from, uint64_t from_off, uint64_t len)
{
	struct bio_gate *g = dev->gate;
	uint64_t epoch, from_epoch;
	int r;

	if (!from->gate)
		return -EOPNOTSUPP;
	r = overlaps_retained(g, off, len) ? flush(g) : 0;
	if (!r)
		r = pass(from->gate, BIO_GATE_OPEN, &from_epoch);
	if (!r)
		r = pass(g, BIO_GATE_OPEN, &epoch);
	if (r)
		return r;
	if (!bio_gate_has_lease(g))
		return -EOPNOTSUPP;
	r = dev->ops->copy(dev, off, from, from_off, len);
	if (r == -BIO_EHELD || (g->has_owner && (r == -EBADE || r == -EROFS)))
		return -EOPNOTSUPP;
	if (r)
		return r;
	if (g->mode != BIO_CACHE_NONE && !harden(g, epoch))
		return -EOPNOTSUPP;
	bio_gate_poll(from->gate, true);
	return epoch == g->epoch && from_epoch == from->gate->epoch ? 0 : -EOPNOTSUPP;
}

static int not_verified(const struct bio_gate *g, int r, struct err *err)
{
	if (r == -EBADE)
		return err_set(err, ERR_RESERVATION, "%s: this host is fenced", g->dev->name);
	if (r == -ENODEV)
		return err_set(err, ERR_GONE, "%s: the LUN was removed or replaced", g->dev->name);
	return err_set(err, ERR_PATH_LOST, "%s: the LUN does not answer; check the storage and its network",
		       g->dev->name);
}

int bio_gate_fence(struct bio_gate *g, const struct fence_arg *arg, struct err *err)
{
	uint64_t epoch;
	int r = 0;

	for (int i = 0; i < CONTROL_TRIES; i++) {
		r = pass(g, BIO_GATE_MEMBER, &epoch);
		/* A fenced host may look at the keys, unregister, or start over with a new key. */
		if (r && (r != -EBADE || arg->verb == FENCE_KILL))
			return not_verified(g, r, err);
		r = g->dev->ops->fence(g->dev, arg, err);
		if (!r && (arg->verb == FENCE_REGISTER || arg->verb == FENCE_UNREGISTER))
			bio_gate_start_over(g);
		if (r == -EBADE && g->has_owner)
			bio_gate_conflict(g);
		if (r >= 0 || arg->verb == FENCE_UNREGISTER || (epoch == g->epoch && r != -EIO))
			break;
	}
	return r;
}

int bio_gate_probe(struct bio_gate *g, uint64_t off, struct err *err)
{
	uint64_t epoch;
	int r = 0;

	for (int i = 0; i < CONTROL_TRIES; i++) {
		r = pass(g, BIO_GATE_OPEN, &epoch);
		if (r)
			return not_verified(g, r, err);
		r = g->dev->ops->probe(g->dev, off, err);
		if (!r || (epoch == g->epoch && r != -EIO))
			break;
	}
	return r;
}

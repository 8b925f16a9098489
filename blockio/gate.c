/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The state of the gate, and the verification that opens it. */
#include <unistd.h>

#include "blockio/gate_priv.h"
#include "common/clock.h"
#include "common/log.h"
#include "common/mem.h"

#define REWRITES_PER_FLUSH 256 /* another discontinuity undoes no more progress than this */
#define LOG_INTERVAL_NS 60000000000ull

const char *bio_cache_to_str(enum bio_cache cache)
{
	static const char *const names[] = {
		[BIO_CACHE_UNKNOWN] = "unknown",
		[BIO_CACHE_NONE] = "none",
		[BIO_CACHE_WRITE_THROUGH] = "write-through",
		[BIO_CACHE_WRITE_BACK] = "write-back",
	};

	return names[cache];
}

static void choose_mode(struct bio_gate *g)
{
	if (!g->cache.is_volatile)
		g->mode = BIO_CACHE_NONE;
	else if (g->cache.write_fua && !g->write_back)
		g->mode = BIO_CACHE_WRITE_THROUGH;
	else
		g->mode = BIO_CACHE_WRITE_BACK;
	g->dev->info.write_cache = g->mode;
}

int bio_gate_create(struct bio_dev *dev, const struct bio_gate_params *params, struct err *err)
{
	struct bio_gate *g = mem_zalloc(sizeof(*g));

	if (!g)
		return err_set(err, ERR_NOMEM, "%s: no memory for the device", dev->name);
	g->dev = dev;
	g->ops = params->ops;
	g->ctx = params->ctx;
	g->cache = params->cache;
	g->write_back = params->write_back;
	g->lifetime_ns = params->lifetime_ms * 1000000ull;
	g->epoch = 1;
	for (int i = 0; i < BIO_GATE_STAGES; i++) {
		pthread_mutex_init(&g->stage[i].mutex, NULL);
		g->stage[i].epoch = g->epoch;
	}
	pthread_mutex_init(&g->mutex, NULL);
	pthread_cond_init(&g->flushes.changed, NULL);
	choose_mode(g);
	dev->gate = g;
	return 0;
}

void bio_gate_free(struct bio_gate *g)
{
	if (!g)
		return;
	bio_retained_drop(&g->retained, UINT64_MAX);
	for (int i = 0; i < BIO_GATE_STAGES; i++)
		pthread_mutex_destroy(&g->stage[i].mutex);
	pthread_cond_destroy(&g->flushes.changed);
	pthread_mutex_destroy(&g->mutex);
	mem_free(g);
}

void bio_gate_stats(const struct bio_gate *g, struct bio_path_stats *st)
{
	st->discontinuities = g->epoch - 1;
	st->rewritten = g->rewritten;
}

/* ---- closing ---- */

void bio_gate_close(struct bio_gate *g, const char *why)
{
	if (!g)
		return;
	if (!g->why || bio_gate_reached(g, BIO_GATE_OPEN))
		g->why = why;
	g->epoch++;
}

void bio_gate_conflict(struct bio_gate *g)
{
	if (g)
		g->conflict = true;
	bio_gate_close(g, "a reservation conflict");
}

void bio_gate_poll(struct bio_gate *g, bool exact)
{
	if (g->ops->poll)
		g->ops->poll(g->ctx, exact);
}

uint64_t bio_gate_reached(const struct bio_gate *g, enum bio_gate_stage stage)
{
	const uint64_t epoch = g->stage[stage].epoch;

	return epoch == g->epoch && !g->failure ? epoch : 0;
}

bool bio_gate_allows_changes(const struct bio_gate *g)
{
	return !g || bio_gate_reached(g, BIO_GATE_MEMBER);
}

/* ---- the owner ---- */

static void lock_all(struct bio_gate *g)
{
	pthread_mutex_lock(&g->stage[BIO_GATE_OPEN].mutex);
	pthread_mutex_lock(&g->stage[BIO_GATE_MEMBER].mutex);
	pthread_mutex_lock(&g->mutex);
}

static void unlock_all(struct bio_gate *g)
{
	pthread_mutex_unlock(&g->mutex);
	pthread_mutex_unlock(&g->stage[BIO_GATE_MEMBER].mutex);
	pthread_mutex_unlock(&g->stage[BIO_GATE_OPEN].mutex);
}

bool bio_set_owner(struct bio_dev *dev, const struct bio_owner *owner)
{
	struct bio_gate *g = dev->gate;

	if (!g)
		return false;
	lock_all(g);
	/* A write must not be repeated after the locks that guarded it have ended. */
	if (!owner && g->has_owner)
		bio_retained_drop(&g->retained, UINT64_MAX);
	g->owner = owner ? *owner : (struct bio_owner){ 0 };
	g->has_owner = owner != NULL;
	g->heartbeat_off = g->owner.heartbeat_off;
	g->heartbeat.epoch = 0;
	unlock_all(g);
	return true;
}

bool bio_gate_has_owner(const struct bio_gate *g)
{
	return g && g->has_owner;
}

bool bio_gate_has_lease(struct bio_gate *g)
{
	bool valid;

	pthread_mutex_lock(&g->mutex);
	valid = !g->has_owner || g->owner.begin_write(g->owner.ctx);
	if (valid && g->has_owner)
		g->owner.end_write(g->owner.ctx);
	pthread_mutex_unlock(&g->mutex);
	return valid;
}

void bio_gate_start_over(struct bio_gate *g)
{
	lock_all(g);
	if (g->failure == -EBADE) {
		bio_retained_drop(&g->retained, UINT64_MAX);
		g->conflict = false;
		g->failure = 0;
	}
	unlock_all(g);
}

int bio_pread_unverified(struct bio_dev *dev, void *buf, size_t len, uint64_t off, struct err *err)
{
	struct iovec iov = { buf, len };
	struct bio_req req = { .op = BIO_READ, .off = off, .len = len, .iov = &iov, .iovcnt = 1 };
	int r = bio_check_req(dev, &req, err);

	if (r)
		return r;
	r = dev->ops->exec(dev, &req, NULL);
	return r ? bio_fail(dev, &req, r, err) : 0;
}

/* ---- the first stage: the LUN, the key and the slot ---- */

static int verify_slot(struct bio_gate *g, struct err *err)
{
	const int r = g->owner.verify_slot(g->owner.ctx, g->dev, err);

	if (r == -ESTALE && g->key_unconfirmed)
		g->ops->remove_key(g->ctx);
	if (!r)
		g->key_unconfirmed = false;
	return r;
}

/* A host is marked before its key is preempted.  So either the slot shows the mark now, or the preemption is still to
 * come and will remove the new key. */
static int register_again(struct bio_gate *g, struct err *err)
{
	int r;

	g->conflict = false;
	g->key_unconfirmed = true;
	r = g->ops->restore_key(g->ctx, err);
	if (r) {
		g->conflict = true;
		return r;
	}
	r = verify_slot(g, err);
	if (!r)
		log_warn("blockio", "%s: the array had lost this host's key or the reservation; registered again",
			 g->dev->name);
	return r;
}

static int verify_member(struct bio_gate *g, uint64_t epoch, struct err *err)
{
	enum bio_gate_key key;
	bool lost;
	int r = g->ops->verify_lun(g->ctx, g->dev->info.size_bytes, &g->cache, err);

	if (r)
		return r;
	choose_mode(g);
	r = g->ops->find_key(g->ctx, &key, err);
	if (r)
		return r;
	lost = key == BIO_KEY_MISSING || (key == BIO_KEY_PRESENT && g->conflict);
	if (!g->has_owner)
		return lost ? err_set(err, ERR_RESERVATION, "this host's reservation key is gone") : 0;
	r = verify_slot(g, err);
	if (r || !lost || epoch != g->epoch)
		return r;
	return register_again(g, err);
}

/* ---- the second stage: the locks and the write cache ---- */

static int flush_unverified(struct bio_gate *g, struct err *err)
{
	struct bio_req req = { .op = BIO_FLUSH };
	const int r = g->dev->ops->exec(g->dev, &req, NULL);

	bio_gate_poll(g, true);
	return r ? bio_fail(g->dev, &req, r, err) : 0;
}

/* Repeats and flushes the oldest retained writes, which start at @next. */
static int rewrite_some(struct bio_gate *g, const struct bio_retained_write *next, uint64_t epoch, struct err *err)
{
	uint64_t number = 0;
	unsigned count = 0;
	int r;

	while (next && count < REWRITES_PER_FLUSH && epoch == g->epoch) {
		if (g->has_owner && !g->owner.begin_write(g->owner.ctx))
			return err_set(err, ERR_PATH_LOST, "the lease has lapsed");
		r = bio_retained_rewrite(g->dev, &next, &number, err);
		if (g->has_owner)
			g->owner.end_write(g->owner.ctx);
		if (r < 0)
			return r;
		count += (unsigned)r;
	}
	r = flush_unverified(g, err);
	if (r || epoch != g->epoch)
		return r;
	pthread_mutex_lock(&g->mutex);
	bio_retained_drop(&g->retained, number);
	pthread_mutex_unlock(&g->mutex);
	g->rewritten += count;
	return 0;
}

static int restore_cache(struct bio_gate *g, uint64_t epoch, struct err *err)
{
	int r = 0;

	while (!r && epoch == g->epoch) {
		const struct bio_retained_write *first;

		/* No other thread changes the list once it has seen the gate closed, under this mutex. */
		pthread_mutex_lock(&g->mutex);
		first = g->retained.first;
		pthread_mutex_unlock(&g->mutex);
		if (!first)
			break;
		r = rewrite_some(g, first, epoch, err);
	}
	if (!r && atomic_exchange(&g->unsure_ats, false)) {
		r = flush_unverified(g, err);
		if (r)
			g->unsure_ats = true;
	}
	return r;
}

static void log_open(struct bio_gate *g, uint64_t rewritten)
{
	const uint64_t now = clock_boot_ns();

	if (g->logged_ns && now - g->logged_ns < LOG_INTERVAL_NS)
		return;
	g->logged_ns = now;
	log_info("blockio", "%s: verified the LUN after %s, and repeated %llu unflushed writes", g->dev->name,
		 atomic_load(&g->why), (unsigned long long)rewritten);
}

static int verify_contents(struct bio_gate *g, uint64_t epoch, struct err *err)
{
	const uint64_t before = g->rewritten;
	int r = g->ops->drain ? g->ops->drain(g->ctx, err) : 0;

	if (!r && g->has_owner)
		r = g->owner.verify_locks(g->owner.ctx, g->dev, err);
	if (!r)
		r = restore_cache(g, epoch, err);
	if (r == -EBADE && g->has_owner) {
		bio_gate_conflict(g);
		return -EAGAIN;
	}
	if (!r && epoch == g->epoch)
		log_open(g, g->rewritten - before);
	return r;
}

/* ---- opening ---- */

/* One attempt, under the stage's mutex.  Returns the errors that end a request without further attempts. */
static int verify(struct bio_gate *g, enum bio_gate_stage stage)
{
	const uint64_t epoch = g->epoch;
	struct err err = { 0 };
	int r;

	if (stage == BIO_GATE_MEMBER)
		r = verify_member(g, epoch, &err);
	else if (bio_gate_reached(g, BIO_GATE_MEMBER) == epoch)
		r = verify_contents(g, epoch, &err);
	else
		return 0;
	bio_gate_poll(g, false);
	if (!r) {
		g->stage[stage].epoch = epoch;
	} else if (r == -ESTALE || r == -EBADE || r == -ENODEV) {
		log_error("blockio", "%s: stopped all writes after %s: %s", g->dev->name, atomic_load(&g->why),
			  err.msg);
		g->failure = r == -ENODEV ? r : -EBADE;
		if (g->has_owner)
			g->owner.failed(g->owner.ctx, g->failure);
	} else if (r == -ENOSPC) {
		return r;
	} else {
		log_debug("blockio", "%s: cannot verify the LUN yet: %s", g->dev->name, err.msg);
		usleep(BIO_GATE_PAUSE_US);
	}
	return 0;
}

int bio_gate_pass(struct bio_gate *g, enum bio_gate_stage stage, uint64_t deadline_ns, uint64_t *epoch)
{
	int r = 0;

	bio_gate_poll(g, false);
	while (!r) {
		const enum bio_gate_stage next = bio_gate_reached(g, BIO_GATE_MEMBER) ? stage : BIO_GATE_MEMBER;

		*epoch = bio_gate_reached(g, stage);
		if (*epoch)
			break;
		pthread_mutex_lock(&g->stage[next].mutex);
		if (g->failure)
			r = g->failure;
		else if (!bio_gate_reached(g, next))
			r = clock_boot_ns() < deadline_ns ? verify(g, next) : -ENOLINK;
		pthread_mutex_unlock(&g->stage[next].mutex);
	}
	return r;
}

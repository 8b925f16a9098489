/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The uses of an object on this host decide which lock it has, and whether this host owns it.  No lock is cached. */
#include "common/clock.h"
#include "common/log.h"
#include "common/mix.h"
#include "nfs/fs/share.h"

#define PAUSE_MS 50u
#define POLL_MS 10u
#define YIELD_NS (30 * NAS_MS)

static uint64_t address_of(const struct nas_node *n)
{
	return nas_lock_address(n->fileid);
}

static enum nas_lock wanted_lock(const struct nas_node *n)
{
	const bool reads = n->uses[NAS_USE_READ];

	if (n->is_gone)
		return NAS_UNLOCKED;
	if (n->uses[NAS_USE_HOLD])
		return NAS_EXCLUSIVE;
	if (n->uses[NAS_USE_NAME] || n->uses[NAS_USE_CHANGE])
		return reads || n->lock == NAS_EXCLUSIVE ? NAS_EXCLUSIVE : NAS_BRIEF;
	return reads ? NAS_SHARED : NAS_UNLOCKED;
}

static bool wants_ownership(const struct nas_node *n)
{
	return !n->is_gone && (n->uses[NAS_USE_HOLD] || n->uses[NAS_USE_CHANGE]);
}

/* ---- getting a lock; use_mutex is held from here on ---- */

/* An outage of the server or of the lease passes. */
static int judge_failure(struct nas_share *s, int result, struct err *err)
{
	if (result != -EIO && result != -ESTALE && result != -ETIMEDOUT)
		return result;
	return nas_pause(s, NAS_UNTIL_OUT, PAUSE_MS, err) ?: -EAGAIN;
}

static int lock_as(struct nas_node *n, enum nas_lock lock, struct err *err)
{
	static const enum lock_mode modes[] = { [NAS_SHARED] = LOCK_READ_ONLY,
						[NAS_BRIEF] = LOCK_CLAIM,
						[NAS_EXCLUSIVE] = LOCK_EXCLUSIVE };
	uint64_t token;
	const int r = lkm_lock(n->share->host, address_of(n), LOCK_TYPE_FD, modes[lock], true, &token, err);

	if (!r) {
		n->token = token;
		n->lock = lock;
	}
	return r;
}

static bool is_brief_and_alive(struct nas_share *s, const struct lock_rec *lock)
{
	return lock_is_claim(lock) &&
	       lkm_finished(&s->io, &nas_region, lock->hb_addr, lock->hb_gen, &lock->owner, NULL) != 1;
}

/* After -EBUSY.  Returns -EAGAIN if the lock is about to be free, and otherwise -EBUSY again. */
static int examine(struct nas_node *n, struct lock_rec *lock, struct err *err)
{
	const int r = nas_read_lock(n, lock, err);

	if (r)
		return r;
	if (lock->mode != LOCK_FREE && !is_brief_and_alive(n->share, lock))
		return -EBUSY;
	(void)lkm_want(n->share->host, address_of(n), LOCK_TYPE_FD, NULL);
	return -EAGAIN;
}

static int name_holder(struct nas_node *n, const struct lock_rec *lock, struct err *err)
{
	struct vmfs_holder holder;

	if (lock->num_holders < LOCK_MAX_HOLDERS && nas_other_holder(n->share, lock, &holder, NULL) == 1)
		return err_set(err, ERR_LOCK_HELD, "the file is in use by the host %s", holder.host);
	return -EBUSY;
}

static int acquire(struct nas_node *n, enum nas_lock wanted, struct err *err)
{
	struct lock_rec lock;
	int r;

	if (clock_boot_ns() < n->yield_ns)
		return -EAGAIN;
	r = lock_as(n, wanted, err);
	if (r == -EBUSY)
		r = examine(n, &lock, err);
	/* A claim does not break the lock of a dead host. */
	if (r == -EBUSY && wanted == NAS_BRIEF) {
		r = lock_as(n, NAS_EXCLUSIVE, err);
		if (r == -EBUSY)
			r = examine(n, &lock, err);
	}
	if (r == -EBUSY)
		return S_ISDIR(n->type) ? -EAGAIN : name_holder(n, &lock, err);
	return judge_failure(n->share, r, err);
}

/* A change of mode whose outcome is unknown must be repeated until it is known. */
static int regrade(struct nas_node *n, enum nas_lock wanted, struct err *err)
{
	struct nas_share *s = n->share;
	struct lock_rec lock;
	uint64_t token = 0;
	int r;

	do {
		if (wanted == NAS_SHARED)
			r = lkm_downgrade(s->host, address_of(n), LOCK_TYPE_FD, n->token, LOCK_READ_ONLY, &token, err);
		else
			r = lkm_upgrade(s->host, address_of(n), LOCK_TYPE_FD, n->token, &token, err);
		if (r == -ESTALE && err->cause == ERR_STALE)
			return r;
		r = judge_failure(s, r, err);
	} while (r == -EAGAIN);
	if (r)
		return r == -EBUSY && !nas_read_lock(n, &lock, NULL) ? name_holder(n, &lock, err) : r;
	n->token = token;
	n->lock = wanted;
	return 0;
}

static int raise_lock(struct nas_node *n, struct err *err)
{
	const enum nas_lock wanted = wanted_lock(n);

	if (wanted <= n->lock)
		return 0;
	return n->lock == NAS_UNLOCKED ? acquire(n, wanted, err) : regrade(n, NAS_EXCLUSIVE, err);
}

/* ---- releasing ---- */

/* If this fails, lockmgr releases the lock later. */
static void unlock(struct nas_node *n)
{
	struct lkm *host = n->share->host;
	const bool is_wanted = n->lock == NAS_BRIEF && lkm_wanted(host, address_of(n), LOCK_TYPE_FD, NULL) > 0;

	(void)lkm_unlock(host, address_of(n), LOCK_TYPE_FD, n->token, NULL);
	n->lock = NAS_UNLOCKED;
	n->has_esxi = false;
	if (is_wanted)
		n->yield_ns = clock_boot_ns() + YIELD_NS;
}

/* False: the object may still be owned. */
static bool disown(struct nas_node *n)
{
	if (n->is_owned && !n->share->is_dirty && nas_give_back(n))
		n->is_owned = false;
	return !n->is_owned;
}

static void lower(struct nas_node *n)
{
	const enum nas_lock wanted = wanted_lock(n);
	struct err err;

	if (wanted == NAS_UNLOCKED)
		nas_device_forget(n);
	if (wants_ownership(n) || !disown(n) || wanted >= n->lock)
		return;
	if (wanted == NAS_UNLOCKED)
		unlock(n);
	else if (regrade(n, NAS_SHARED, &err))
		log_warn("nfs", "cannot share the lock of file %llu: %s", (unsigned long long)n->fileid, err.msg);
}

/* ---- uses ---- */

static int own(struct nas_node *n, struct err *err)
{
	int r;

	if (n->is_owned || !wants_ownership(n))
		return 0;
	r = nas_esxi_check_beside(n, err);
	if (r)
		return r;
	n->is_owned = true;
	r = nas_take(n, err);
	if (r && err->cause == ERR_STALE)
		n->is_gone = true;
	return r;
}

/* Without a lock, a file may have been replaced on the server, and its ID reused. */
static int confirm_exists(struct nas_node *n, struct err *err)
{
	struct nas_attr attr;
	const int r = nas_node_attr(n, &attr, err);

	return r || !n->is_disk ? r : nas_esxi_check_beside(n, err);
}

static int begin_use(struct nas_node *n, enum nas_use use, struct err *err)
{
	const bool was_locked = n->lock != NAS_UNLOCKED;
	int r;

	if (n->is_gone)
		return err_set(err, ERR_STALE, "the file has been removed");
	n->uses[use]++;
	r = raise_lock(n, err);
	if (!r)
		r = own(n, err);
	if (!r && use == NAS_USE_READ && !was_locked)
		r = confirm_exists(n, err);
	if (!r)
		return 0;
	n->uses[use]--;
	lower(n);
	if (n->is_gone)
		nas_lock_remove(&n->share->state, address_of(n));
	return r;
}

int nas_try_use(struct nas_node *n, enum nas_use use, struct err *err)
{
	struct err own_err;
	int r;

	if (!n->share->host)
		return err_set(err, ERR_READ_ONLY, "the share is mounted read-only");
	pthread_mutex_lock(&n->use_mutex);
	r = begin_use(n, use, err ?: &own_err);
	pthread_mutex_unlock(&n->use_mutex);
	return r;
}

int nas_await_lock(struct nas_share *s, uint64_t since_ns, struct err *err)
{
	const uint64_t now = clock_boot_ns();

	if (s->params.lock_timeout_ms && now - since_ns > s->params.lock_timeout_ms * NAS_MS)
		return err_set(err, ERR_LOCK_HELD, "another host has kept a lock for longer than lock_timeout");
	return nas_pause(s, NAS_CANCELLABLE, 1 + (unsigned)(mix_u64(now) % POLL_MS), err)
		       ?: nas_await_lease(s, NAS_CANCELLABLE, err);
}

int nas_use(struct nas_node *n, enum nas_use use, struct err *err)
{
	const uint64_t since_ns = clock_boot_ns();
	int r;

	while ((r = nas_try_use(n, use, err)) == -EAGAIN) {
		r = nas_await_lock(n->share, since_ns, err);
		if (r)
			break;
	}
	return r;
}

void nas_unuse(struct nas_node *n, enum nas_use use)
{
	pthread_mutex_lock(&n->use_mutex);
	n->uses[use]--;
	lower(n);
	pthread_mutex_unlock(&n->use_mutex);
}

void nas_forget(struct nas_node *n)
{
	pthread_mutex_lock(&n->use_mutex);
	n->is_gone = true;
	lower(n);
	nas_lock_remove(&n->share->state, address_of(n));
	pthread_mutex_unlock(&n->use_mutex);
}

static int offer(struct nas_node *n, const struct lkm_recipient *to, struct err *err)
{
	unsigned uses = 0;
	int r;

	for (int i = 0; i < NAS_USES; i++)
		uses += n->uses[i];
	if (uses > 1)
		return -EAGAIN;
	n->uses[NAS_USE_HOLD] = 0;
	nas_device_forget(n);
	if (!disown(n))
		return err_set(err, ERR_FENCED, "this host has lost the share");
	r = lkm_offer(n->share->host, address_of(n), LOCK_TYPE_FD, n->token, to, err);
	n->lock = NAS_UNLOCKED;
	return r;
}

int nas_offer(struct nas_node *n, const struct lkm_recipient *to, struct err *err)
{
	int r;

	pthread_mutex_lock(&n->use_mutex);
	r = offer(n, to, err);
	pthread_mutex_unlock(&n->use_mutex);
	return r;
}

/* ---- holds ---- */

static int check_file(const struct nas_node *n, struct err *err)
{
	return S_ISREG(n->type) ? 0 : err_set(err, ERR_INVALID, "object %#x is not a regular file", n->id);
}

int nas_hold(struct vmfs_inode *inode, struct err *err)
{
	struct nas_node *n = node_of(inode);

	if (!n->share->host)
		return 0;
	return check_file(n, err) ?: nas_use(n, NAS_USE_HOLD, err);
}

void nas_unhold(struct vmfs_inode *inode)
{
	if (node_of(inode)->share->host)
		nas_unuse(node_of(inode), NAS_USE_HOLD);
}

bool nas_is_held(const struct vmfs_inode *inode)
{
	return node_of(inode)->uses[NAS_USE_HOLD];
}

/* A read-only mount has no lock, so each read compares the file with what it was here. */
static int watch_file(struct nas_node *n, struct err *err)
{
	struct nas_attr attr;
	int r = nas_node_attr(n, &attr, err);

	if (!r && nas_is_host_user(attr.uid))
		r = err_set(err, ERR_LOCK_HELD, "the file is in use by another host");
	if (!r && n->is_disk)
		r = nas_esxi_check_beside(n, err);
	if (r)
		return r;
	pthread_mutex_lock(&n->attr_mutex);
	if (!n->uses[NAS_USE_READ]++) {
		n->held_as = attr;
		n->has_esxi = false;
	}
	pthread_mutex_unlock(&n->attr_mutex);
	return 0;
}

int nas_hold_shared(struct vmfs_inode *inode, struct err *err)
{
	struct nas_node *n = node_of(inode);
	const int r = check_file(n, err);

	if (r)
		return r;
	return n->share->host ? nas_use(n, NAS_USE_READ, err) : watch_file(n, err);
}

void nas_unhold_shared(struct vmfs_inode *inode)
{
	struct nas_node *n = node_of(inode);

	if (n->share->host)
		nas_unuse(n, NAS_USE_READ);
	else
		n->uses[NAS_USE_READ]--;
}

/* The token grows with each change of the lock, and nobody writes under a shared one. */
uint64_t nas_content_version(struct vmfs_inode *inode, bool claim)
{
	struct nas_node *n = node_of(inode);

	(void)claim;
	return n->lock == NAS_SHARED && !n->has_esxi && lkm_lease_ok(n->share->host) ? n->token : 0;
}

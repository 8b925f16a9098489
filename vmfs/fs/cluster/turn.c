/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The turn: see turn.h. */
#include "vmfs/fs/cluster/turn.h"

#include <time.h>

#include "common/thread.h"
#include "common/tls.h"
#include "vmfs/fs/dir/dir.h"
#include "vmfs/fs/grow/follow.h"
#include "vmfs/fs/cluster/recover.h"

#define VH_SLOT 5u                      /* .vh.sf among the system descriptors (vmfs.md 3.1) */
#define LAZY_POLL_MS 500u               /* nobody wanted it lately */
#define POLL_MS 10u
#define LONELY_MS 500u                  /* how often to look whether the others have gone */
#define LATELY_MS 10000u
#define BACKOFF_MS 16u
#define RETRY_MS 1000u
#define WAIT_LOOK_MS 50u                /* does the waiter give up? */

/* What this thread is in. */
static THREAD_LOCAL struct {
	const struct vmfs_fs *fs;
	unsigned depth;
} in;

static uint64_t now_ns(void) { return clock_boot_ns(); }

static uint64_t lock_voff(const struct vmfs_fs *fs)
{
	return vmfs_geom_system_fd_voff(&fs->g, VH_SLOT);
}

uint64_t turn_lock_voff(const struct vmfs_fs *fs)
{
	return lock_voff(fs);
}

void turn_init(struct vmfs_fs *fs)
{
	struct turn *t = &fs->turn;
	pthread_condattr_t attr;

	pthread_mutex_init(&t->mtx, NULL);
	pthread_mutex_init(&t->stop_mtx, NULL);
	pthread_mutex_init(&t->ops_mtx, NULL);
	pthread_condattr_init(&attr);
	pthread_condattr_setclock(&attr, CLOCK_MONOTONIC);
	pthread_cond_init(&t->opened, &attr);
	pthread_cond_init(&t->work, &attr);
	pthread_cond_init(&t->idle, &attr);
	pthread_condattr_destroy(&attr);
	t->poll_ms = POLL_MS;
	atomic_store(&t->open, true);
}

void turn_fini(struct vmfs_fs *fs)
{
	struct turn *t = &fs->turn;

	pthread_cond_destroy(&t->opened);
	pthread_cond_destroy(&t->work);
	pthread_cond_destroy(&t->idle);
	pthread_mutex_destroy(&t->stop_mtx);
	pthread_mutex_destroy(&t->ops_mtx);
	pthread_mutex_destroy(&t->mtx);
}

static void wait_on(pthread_cond_t *cond, struct turn *t, uint64_t ms)
{
	struct timespec ts;
	uint64_t ns;

	clock_gettime(CLOCK_MONOTONIC, &ts);
	ns = (uint64_t)ts.tv_nsec + ms * 1000000;
	ts.tv_sec += (time_t)(ns / 1000000000);
	ts.tv_nsec = (long)(ns % 1000000000);
	pthread_cond_timedwait(cond, &t->mtx, &ts);
}

static void wait_ms(struct turn *t, uint64_t ms)
{
	wait_on(&t->work, t, ms);
}

bool native_turn_is_quiet(const struct vmfs_fs *fs)
{
	const uint64_t at = atomic_load(&fs->turn.wanted_ns);

	if (atomic_load(&fs->crowd))
		return false;
	return !at || now_ns() - at > (uint64_t)LATELY_MS * 1000000;
}

#define KEEP_MS 1000u
#define LONG_KEEP_MS 5000u
_Static_assert(LONG_KEEP_MS < LATELY_MS, "it isn't quiet again before all that was kept is gone");

unsigned native_turn_keep_ms(const struct vmfs_fs *fs)
{
	uint64_t alone_ms;

	if (!vmfs_turn_is_quiet(fs))
		return 0;
	if (!fs->turn.shared)
		return UINT32_MAX;
	alone_ms = (now_ns() - atomic_load(&fs->turn.since_ns)) / 1000000;
	return alone_ms < KEEP_MS ? KEEP_MS : (unsigned)min_u64(alone_ms, LONG_KEEP_MS);
}

/* ---- in and out ---- */

static int wait_open(struct vmfs_fs *fs, struct err *err)
{
	struct turn *t = &fs->turn;
	const uint64_t begun = now_ns();
	int rc = 0;

	pthread_mutex_lock(&t->mtx);
	t->waiters++;
	pthread_cond_signal(&t->work);
	while (!atomic_load(&t->open) && !t->rc && !rc) {
		wait_on(&t->opened, t, WAIT_LOOK_MS);
		pthread_mutex_unlock(&t->mtx);
		rc = waits_for(fs, 0, err);
		pthread_mutex_lock(&t->mtx);
	}
	t->waiters--;
	hist_add(&t->waits, now_ns() - begun);
	if (t->rc) {
		rc = t->rc;
		if (err)
			*err = t->why;
	}
	pthread_mutex_unlock(&t->mtx);
	return rc;
}

static void drop_user(struct turn *t)
{
	if (atomic_fetch_sub(&t->users, 1) == 1 && !atomic_load(&t->open)) {
		pthread_mutex_lock(&t->mtx);
		pthread_cond_broadcast(&t->idle);
		pthread_mutex_unlock(&t->mtx);
	}
}

int turn_enter(struct turn_use *use, struct vmfs_fs *fs, struct err *err)
{
	struct turn *t = &fs->turn;

	use->fs = NULL;
	if (in.depth && in.fs == fs) {
		in.depth++;
		use->fs = fs;
		return 0;
	}
	for (;;) {
		int rc;

		atomic_fetch_add(&t->users, 1);
		if (atomic_load(&t->open))
			break;
		drop_user(t);
		rc = wait_open(fs, err);
		if (rc)
			return rc;
	}
	in.fs = fs;
	in.depth = 1;
	use->fs = fs;
	return 0;
}

void turn_leave(struct turn_use *use)
{
	if (!use->fs)
		return;
	if (!--in.depth) {
		in.fs = NULL;
		drop_user(&use->fs->turn);
	}
	use->fs = NULL;
}

void turn_extend(struct vmfs_fs *fs)
{
	atomic_fetch_add(&fs->turn.users, 1);
}

void turn_adopt(struct turn_use *use, struct vmfs_fs *fs)
{
	in.fs = use->fs = fs;
	in.depth = 1;
}

int native_turn_begin(struct vmfs_fs *fs, struct err *err)
{
	struct turn_use use;

	return turn_enter(&use, fs, err);
}

void native_turn_end(struct vmfs_fs *fs)
{
	struct turn_use use = { fs };

	turn_leave(&use);
}

int turn_check(struct vmfs_fs *fs, int rc, struct err *err)
{
	int r;

	if (rc < 0 || !fs->host)
		return rc;
	r = fs_wait_lease(fs, err);
	return r ? r : rc;
}

static int enter(struct turn_use *use, struct vmfs_inode *inode, bool write, struct err *err)
{
	int rc = turn_enter(use, inode->fs, err);

	if (!rc)
		rc = write ? coh_write(inode->fs, inode->fd_voff, LOCK_TYPE_FD, err) :
			     coh_read(inode->fs, inode->fd_voff, LOCK_TYPE_FD, err);
	if (!rc) {
		rc = inode_refresh(inode, err);
		if (rc == -ESTALE && write)
			md_lock_gone(inode->fs->md, inode->fd_voff);
	}
	if (rc)
		turn_leave(use);
	return rc;
}

int inode_enter(struct turn_use *use, struct vmfs_inode *inode, struct err *err)
{
	return enter(use, inode, false, err);
}

int inode_enter_write(struct turn_use *use, struct vmfs_inode *inode, struct err *err)
{
	return enter(use, inode, true, err);
}

int inode_enter_data(struct turn_use *use, struct vmfs_inode *inode, struct err *err)
{
	use->fs = NULL;
	/* beside others it is the file's lock that counts, which is kept */
	if ((!atomic_load(&inode->fs->turn.open) || atomic_load(&inode->fs->crowd)) &&
	    inode_is_kept(inode, false) && inode_is_fresh(inode))
		return 0;
	return inode_enter(use, inode, err);
}

bool inode_data_valid(struct vmfs_inode *inode, bool write)
{
	return ((atomic_load(&inode->fs->turn.open) && !atomic_load(&inode->fs->crowd)) ||
		inode_is_kept(inode, write)) && inode_is_fresh(inode);
}

/* ---- a new turn ---- */

/* What is in memory is from before. */
static void forget_all(struct vmfs_fs *fs, bool crowd)
{
	atomic_store(&fs->crowd, crowd);
	md_set_guarded(fs->md, crowd);
	for (int k = 0; k < VMFS_RES_KINDS && crowd; k++)
		if (fs->res[k].present)
			res_start_apart(fs, &fs->res[k]);
	fs_follow_hosts(fs);
	atomic_store(&fs->space.mode_changed, true);
	space_wake(fs);
}

static int try_take(struct vmfs_fs *fs, uint64_t *token, struct err *err)
{
	return lkm_lock(fs->host, lock_voff(fs), LOCK_TYPE_FD, LOCK_EXCLUSIVE, false, token, err);
}

static int unlock(struct vmfs_fs *fs, struct err *err)
{
	return lkm_unlock(fs->host, lock_voff(fs), LOCK_TYPE_FD, fs->turn.token, err);
}

/* ---- handing over ---- */

/* I/O that began without being an operation (vmfs_read_begin()) ends. */
static void drain_io(struct vmfs_fs *fs)
{
	pthread_mutex_lock(&fs->icache_mtx);
	for (unsigned b = 0; b < ICACHE_BUCKETS; b++)
		for (struct vmfs_inode *i = fs->icache[b]; i; i = i->hash_next)
			if (!atomic_load(&i->held)) {
				inode_drain_and_lock_io(i);
				pthread_rwlock_unlock(&i->io);
			}
	pthread_mutex_unlock(&fs->icache_mtx);
}

/* Nobody is in any more.  0: the turn is given up; else it is still ours. */
static int hand_over(struct vmfs_fs *fs, struct err *err)
{
	struct turn *t = &fs->turn;
	int rc = 0;

	in.fs = fs;                     /* what follows is done with the turn, by us only */
	in.depth = 1;
	if (t->ops)
		rc = t->ops->prepare(t->ctx, err);
	if (!rc)
		rc = md_release_locks(fs->md, 0, err);
	in.fs = NULL;
	in.depth = 0;
	if (rc)
		return rc;
	drain_io(fs);
	if (t->ops)
		t->ops->released(t->ctx);
	rc = unlock(fs, err);
	if (rc)         /* perhaps still ours: whoever is next finds that out */
		log_warn("vmfs", "the turn: %s", err->msg);
	return 0;
}

/* The kernel is told to keep nothing since somebody was seen to want the turn: until it has forgotten what it was told
 * before, everybody here goes on as before.  mtx held. */
static void wait_for_kernel(struct turn *t)
{
	uint64_t now, until;

	while (!t->stop && !t->rc && t->ops && (until = t->ops->kept_until(t->ctx)) > (now = now_ns()))
		wait_ms(t, (until - now) / 1000000 + 1);
}

/* mtx held on entry and return. */
static void close_turn(struct vmfs_fs *fs)
{
	struct turn *t = &fs->turn;
	struct err err = { 0 };
	int rc = -EAGAIN;

	atomic_store(&t->open, false);
	while (atomic_load(&t->users) && !t->stop)
		pthread_cond_wait(&t->idle, &t->mtx);
	if (!t->stop) {
		pthread_mutex_unlock(&t->mtx);
		rc = hand_over(fs, &err);
		if (rc)
			log_warn("vmfs", "another host waits for the volume: %s", err.msg);
		if (rc && md_is_dead(fs->md)) {
			atomic_store(&fs->crowd, true);
			recover_died(fs, &err);
		}
		pthread_mutex_lock(&t->mtx);
	}
	if (!rc) {
		t->held = false;
		pthread_mutex_unlock(&t->mtx);
		forget_all(fs, true);
		pthread_mutex_lock(&t->mtx);
	}
	atomic_store(&t->open, true);
	pthread_cond_broadcast(&t->opened);
}

/* mtx held */
static void opened(struct vmfs_fs *fs, uint64_t token)
{
	struct turn *t = &fs->turn;

	t->token = token;
	t->held = true;
	atomic_store(&t->since_ns, now_ns());
	atomic_store(&t->open, true);
	pthread_cond_broadcast(&t->opened);
}

/* This host is out: nobody gets in any more.  mtx held. */
static void end_turns(struct turn *t, const struct err *why)
{
	log_error("vmfs", "the turn: %s", why->msg);
	t->why = *why;
	t->rc = -why->errnum;
	atomic_store(&t->open, false);
	pthread_cond_broadcast(&t->opened);
}

static bool is_recovered_here(struct vmfs_fs *fs, const struct lkm_host *h)
{
	return h->hb.replay_hb == lkm_slot_voff(fs->host) && h->hb.replay_gen == lkm_gen(fs->host);
}

/* Is nobody else there (@soon: but the dead hosts that we recover)?  The volume's lock is ours, so nobody comes. */
static bool is_alone(struct vmfs_fs *fs, bool soon)
{
	struct lkm_host *hosts = NULL;
	struct lkm_region rg;
	struct lkm_io io;
	bool alone = true;
	int n;

	vmfs_volume_lkm_region(fs->vol, &fs->g, &rg);
	vmfs_volume_lkm_io(fs->vol, &io);
	n = lkm_scan(&io, &rg, &hosts, NULL);
	for (int i = 0; i < n; i++)
		alone = alone && (hosts[i].slot == lkm_slot_index(fs->host) ||
				  (soon && is_recovered_here(fs, &hosts[i])));
	mem_free(hosts);
	return alone && n >= 0;
}

/* What others are seen: cheaper than is_alone(), and less certain. */
static bool seems_alone(struct vmfs_fs *fs)
{
	struct lkm_host_view *views = NULL;
	bool alone = true;
	int n = lkm_hosts(fs->host, &views, NULL);

	for (int i = 0; i < n; i++)
		alone = alone && (views[i].view == LKM_VIEW_SELF || views[i].view == LKM_VIEW_FREE);
	mem_free(views);
	return alone && n >= 0;
}

#define DRAIN_TRIES 20u                 /* who is in may wait for a host that has just gone */

/* The others have gone: the volume is ours.  mtx held on entry and return. */
static void be_alone(struct vmfs_fs *fs)
{
	struct turn *t = &fs->turn;
	struct err err = { 0 };
	uint64_t token = 0;
	bool alone;

	pthread_mutex_unlock(&t->mtx);
	alone = try_take(fs, &token, &err) == 0;
	if (alone && !is_alone(fs, false)) {
		alone = false;
		t->token = token;
		unlock(fs, &err);
	}
	pthread_mutex_lock(&t->mtx);
	if (!alone)
		return;
	atomic_store(&t->open, false);
	for (unsigned i = 0; atomic_load(&t->users) && !t->stop && i < DRAIN_TRIES; i++)
		wait_on(&t->idle, t, WAIT_LOOK_MS);
	t->token = token;
	if (atomic_load(&t->users) || t->stop) {
		atomic_store(&t->open, true);
		pthread_cond_broadcast(&t->opened);
		pthread_mutex_unlock(&t->mtx);
		unlock(fs, &err);
		pthread_mutex_lock(&t->mtx);
		return;
	}
	pthread_mutex_unlock(&t->mtx);
	forget_all(fs, false);
	pthread_mutex_lock(&t->mtx);
	opened(fs, token);
}

static void *turn_main(void *arg)
{
	struct vmfs_fs *fs = arg;
	struct turn *t = &fs->turn;
	struct err err;

	pthread_mutex_lock(&t->mtx);
	while (!t->stop) {
		bool wanted, over;

		if (t->rc) {
			pthread_cond_wait(&t->work, &t->mtx);
			continue;
		}
		wait_ms(t, t->held ? min_u64(LAZY_POLL_MS, 50ull * t->poll_ms) : LONELY_MS);
		if (t->stop)
			break;
		if (!t->held) {
			pthread_mutex_unlock(&t->mtx);
			wanted = !seems_alone(fs);
			pthread_mutex_lock(&t->mtx);
			if (!wanted)
				be_alone(fs);
			continue;
		}
		pthread_mutex_unlock(&t->mtx);
		wanted = lkm_wanted(fs->host, lock_voff(fs), LOCK_TYPE_FD, &err) > 0;
		over = lkm_over(fs->host, &err);
		pthread_mutex_lock(&t->mtx);
		if (over) {
			end_turns(t, &err);
			continue;
		}
		if (!wanted)
			continue;
		atomic_store(&t->wanted_ns, now_ns());
		wait_for_kernel(t);
		if (t->stop || t->rc)
			continue;
		close_turn(fs);
		if (!t->stop && t->held)        /* what failed is tried again later */
			wait_ms(t, RETRY_MS);
	}
	pthread_mutex_unlock(&t->mtx);
	return NULL;
}

/* ---- beginning and end ---- */

/* Failing does no harm: it's tried again. */
static void say_wanted(struct vmfs_fs *fs)
{
	struct err ignored;

	lkm_want(fs->host, lock_voff(fs), LOCK_TYPE_FD, &ignored);
}

int turn_take(struct vmfs_fs *fs, struct err *err)
{
	struct turn *t = &fs->turn;
	const uint64_t begun = now_ns();
	unsigned reports = 0;
	uint64_t token = 0;
	int rc;

	if (!t->shared)
		return 0;
	for (unsigned ms = 1;; ms = ms < BACKOFF_MS ? ms * 2 : BACKOFF_MS) {
		rc = try_take(fs, &token, err);
		if (rc != -EBUSY)
			break;
		say_wanted(fs);
		if (coh_report_due(begun, &reports))
			log_warn("vmfs", "waiting for the volume lock in order to mount: %s",
				 err ? err->msg : "another host holds it");
		atomic_store(&t->wanted_ns, now_ns());
		rc = waits_for(fs, ms, err);
		if (rc)
			break;
	}
	if (rc)
		return rc;
	/* Nobody else comes until we are there, but others may be there. */
	atomic_store(&fs->crowd, true);
	md_set_guarded(fs->md, true);
	pthread_mutex_lock(&t->mtx);
	opened(fs, token);
	pthread_mutex_unlock(&t->mtx);
	return 0;
}

int turn_yield(struct vmfs_fs *fs, struct err *err)
{
	if (!fs->turn.held || is_alone(fs, true))
		return 0;
	fs->turn.held = false;
	return unlock(fs, err);
}

int turn_start(struct vmfs_fs *fs, struct err *err)
{
	struct turn *t = &fs->turn;
	int rc;

	if (!t->shared)
		return 0;
	if (t->held && is_alone(fs, false)) {
		forget_all(fs, false);
	} else if (t->held) {
		t->held = false;
		rc = unlock(fs, err);
		if (rc)
			return rc;
	}
	rc = coh_watch_start(fs, err);
	if (rc)
		return rc;
	rc = thread_create_masked(&t->thread, turn_main, fs);
	if (rc)
		return err_sys(err, rc, "thread of the turn");
	t->running = true;
	return 0;
}

static void stop_thread(struct turn *t)
{
	pthread_mutex_lock(&t->stop_mtx);
	if (t->running) {
		pthread_mutex_lock(&t->mtx);
		t->stop = true;
		pthread_cond_broadcast(&t->work);
		pthread_cond_broadcast(&t->idle);
		pthread_mutex_unlock(&t->mtx);
		pthread_join(t->thread, NULL);
		t->running = false;
	}
	pthread_mutex_unlock(&t->stop_mtx);
}

int turn_keep(struct vmfs_fs *fs, struct err *err)
{
	struct turn_use use;
	int rc;

	if (!fs->turn.running)
		return 0;
	rc = turn_enter(&use, fs, err);
	stop_thread(&fs->turn);
	if (!rc)
		turn_leave(&use);
	return rc;
}

int turn_give(struct vmfs_fs *fs, struct err *err)
{
	struct turn *t = &fs->turn;
	int rc;

	if (!t->shared || !t->held)
		return 0;
	t->held = false;
	rc = unlock(fs, err);
	return rc ? rc : vmfs_volume_flush(fs->vol, err);       /* before the slot is free */
}

void turn_kill(struct vmfs_fs *fs)
{
	struct turn *t = &fs->turn;

	stop_thread(t);
	pthread_mutex_lock(&t->mtx);
	if (!t->rc && t->shared)
		t->rc = err_set(&t->why, ERR_FENCED, "this host has given up the volume");
	pthread_cond_broadcast(&t->opened);
	pthread_mutex_unlock(&t->mtx);
}

void vmfs_give_up(struct vmfs_fs *fs)
{
	struct err why;

	err_set(&why, ERR_FENCED, "this host has given up the volume");
	waits_end(fs, &why);
	turn_kill(fs);
}

/* lockmgr says that this incarnation is over. */
void turn_fenced(struct vmfs_fs *fs, const struct err *why)
{
	struct turn *t = &fs->turn;

	pthread_mutex_lock(&t->mtx);
	if (!t->rc && t->shared)
		end_turns(t, why);
	pthread_cond_broadcast(&t->work);
	pthread_mutex_unlock(&t->mtx);
	pthread_mutex_lock(&t->ops_mtx);
	if (t->ops && t->ops->fenced)
		t->ops->fenced(t->ctx);
	pthread_mutex_unlock(&t->ops_mtx);
}

void turn_recall(void *ctx, uint64_t who)
{
	struct turn *t = &((struct vmfs_fs *)ctx)->turn;

	pthread_mutex_lock(&t->ops_mtx);
	if (t->ops && t->ops->recall)
		t->ops->recall(t->ctx, who);
	pthread_mutex_unlock(&t->ops_mtx);
}

/* A host that stands still is not taken for dead before what it has lent is over. */
static unsigned lend_ms(struct vmfs_fs *fs)
{
	struct lkm_status st;

	lkm_status(fs->host, &st);
	return (unsigned)min_u64(KEEP_MS, (st.lease_ms - st.submit_ms) / 2);
}

bool native_lend(struct vmfs_inode *inode, uint64_t who)
{
	struct vmfs_fs *fs = inode->fs;

	return atomic_load(&fs->crowd) && md_lock_lend(fs->md, inode->fd_voff, who);
}

unsigned native_lent_ms(struct vmfs_inode *inode, uint64_t who)
{
	struct vmfs_fs *fs = inode->fs;

	return md_lock_is_lent(fs->md, inode->fd_voff, who) && lkm_lease_ok(fs->host) ? lend_ms(fs) : 0;
}

unsigned native_held_ms(const struct vmfs_inode *inode)
{
	struct vmfs_fs *fs = inode->fs;

	/* Not while a joining host waits for the kernel's cache to expire: it never would. */
	return atomic_load(&fs->crowd) && vmfs_is_held(inode) && lkm_lease_ok(fs->host) ? lend_ms(fs) : 0;
}

void native_set_turn_ops(struct vmfs_fs *fs, const struct vmfs_turn_ops *ops, void *ctx)
{
	pthread_mutex_lock(&fs->turn.ops_mtx);
	pthread_mutex_lock(&fs->turn.mtx);
	fs->turn.ops = ops;
	fs->turn.ctx = ctx;
	pthread_mutex_unlock(&fs->turn.mtx);
	pthread_mutex_unlock(&fs->turn.ops_mtx);
}

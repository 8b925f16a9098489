/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * A volume that is open read-only takes no locks, but sees those of others.  Who writes to a disk holds its file's lock, and
 * that has another token each time: a file that is held for reading here is read as long as nobody has taken its lock since.
 *
 * Whose heartbeat stands still for a lease writes nothing: so it is with a copy that an array has made of a volume in use.
 */
#include <string.h>

#include "common/clock.h"
#include "vmfs/fs/esxi/replay.h"
#include "vmfs/fs/fs_priv.h"

#define LOOK_MS 100
#define POLL_NS 1000000000u
#define PATIENCE_MS 3000u               /* a lock that nobody uses is given back after two seconds */
#define FOREIGN_LEASE_MS 16000u
#define RECENT_S 60                     /* times are to the second, and hosts' clocks differ */

static struct onlook_host *host_at(struct vmfs_fs *fs, uint64_t hb_addr)
{
	for (size_t i = 0; i < fs->onlook.n; i++)
		if (fs->onlook.host[i].h.hb.addr == hb_addr)
			return &fs->onlook.host[i];
	return NULL;
}

static bool may_be_alive(const struct lkm_host *h)
{
	return h->kind != LKM_HOST_LOCAL_DEAD;
}

static bool has_expired(const struct onlook_host *h)
{
	const uint64_t lease = h->h.hb.has_ext ? h->h.hb.ext.lease_ms : FOREIGN_LEASE_MS;

	return clock_boot_ns() - h->since_ns >= lease * 1000000;
}

static bool is_surely_dead(const struct onlook_host *h)
{
	if (h->h.kind == LKM_HOST_LOCAL_LIVE || h->h.kind == LKM_HOST_SELF || h->h.kind == LKM_HOST_CORRUPT)
		return false;
	return !may_be_alive(&h->h) || has_expired(h);
}

/* What was cached may be out of date, so the cache stays off from now on. */
static void note_activity(struct vmfs_fs *fs)
{
	if (atomic_load(&fs->onlook.state) == ONLOOK_UNWATCHED)
		return;
	atomic_store(&fs->onlook.state, ONLOOK_ACTIVE);
	vmfs_set_shared(fs);
}

int onlook_hosts(struct vmfs_fs *fs, struct err *err)
{
	struct onlook_host *now;
	struct lkm_host *found;
	struct lkm_region rg;
	struct lkm_io io;
	bool changed = false;
	int n;

	vmfs_volume_lkm_region(fs->vol, &fs->g, &rg);
	vmfs_volume_lkm_io(fs->vol, &io);
	n = lkm_scan(&io, &rg, &found, err);
	if (n < 0)
		return n;
	now = mem_calloc((size_t)n + 1, sizeof(*now));
	for (int i = 0; i < n && now; i++) {
		const struct onlook_host *was = host_at(fs, found[i].hb.addr);

		now[i] = (struct onlook_host){ .h = found[i], .since_ns = clock_boot_ns() };
		if (was && memcmp(was->h.image, found[i].image, sizeof(found[i].image)) == 0) {
			now[i].since_ns = was->since_ns;
			now[i].beats = was->beats;
		} else {
			now[i].beats = was;
			changed |= may_be_alive(&found[i]);
		}
	}
	mem_free(found);
	if (!now)
		return err_set(err, ERR_NOMEM, "list of %d hosts", n);
	if (changed || (size_t)n != fs->onlook.n)
		note_activity(fs);
	mem_free(fs->onlook.host);
	fs->onlook.host = now;
	fs->onlook.n = (size_t)n;
	return 0;
}

/* Reads one slot, where onlook_hosts() reads megabytes. */
static bool is_unchanged(struct vmfs_fs *fs, const struct onlook_host *h)
{
	const uint64_t voff = VMFS_HB_VOFF + (uint64_t)h->h.slot * fs->g.hb_stride;
	uint8_t image[HB_BYTES];

	return !data_read(fs, image, sizeof(image), voff, NULL) && memcmp(image, h->h.image, sizeof(image)) == 0;
}

/* onlook.mtx is held. */
static void follow_hosts(struct vmfs_fs *fs)
{
	bool all_expired = true;

	for (size_t i = 0; i < fs->onlook.n; i++) {
		const struct onlook_host *h = &fs->onlook.host[i];

		all_expired &= is_surely_dead(h);
		if (!is_unchanged(fs, h))
			note_activity(fs);
	}
	if (!all_expired || atomic_load(&fs->onlook.state) != ONLOOK_WAITING || !esxi_replay_is_complete(fs))
		return;
	if (onlook_hosts(fs, NULL) || atomic_load(&fs->onlook.state) != ONLOOK_WAITING)
		return;
	atomic_store(&fs->onlook.state, ONLOOK_STILL);
	md_set_cached(fs->md);
	atomic_store(&fs->shared, false);
}

void onlook_poll(struct vmfs_fs *fs)
{
	const enum onlook_state state = atomic_load_explicit(&fs->onlook.state, memory_order_relaxed);

	if (state != ONLOOK_WAITING && state != ONLOOK_STILL)
		return;
	pthread_mutex_lock(&fs->onlook.mtx);
	if (clock_boot_ns() - fs->onlook.polled_ns >= POLL_NS) {
		follow_hosts(fs);
		fs->onlook.polled_ns = clock_boot_ns();
	}
	pthread_mutex_unlock(&fs->onlook.mtx);
}

bool vmfs_others_may_write(struct vmfs_fs *fs)
{
	if (fs->catalog)
		return false;
	onlook_poll(fs);
	pthread_mutex_lock(&fs->onlook.mtx);
	if (!atomic_load(&fs->shared) && onlook_hosts(fs, NULL))
		note_activity(fs);
	pthread_mutex_unlock(&fs->onlook.mtx);
	return atomic_load(&fs->shared);
}

enum writer { NOBODY, SOMEBODY, UNKNOWN };

/* Has a host the lock that may write? */
static int find_writer(struct vmfs_fs *fs, const struct lock_rec *rec, enum writer *who, struct err *err)
{
	const bool many = rec->mode == LOCK_MULTI_WRITER;
	const uint64_t addr = many ? rec->holders[0].hb_addr : rec->hb_addr;
	const uint64_t gen = many ? rec->holders[0].hb_gen : rec->hb_gen;
	const struct onlook_host *h;
	int rc = 0;

	*who = NOBODY;
	if (!lock_has_writer(rec))
		return 0;
	pthread_mutex_lock(&fs->onlook.mtx);
	h = host_at(fs, addr);
	if (!h || !is_unchanged(fs, h) || h->h.kind == LKM_HOST_LOCAL_LIVE)
		rc = onlook_hosts(fs, err);
	h = rc ? NULL : host_at(fs, addr);
	if (h && h->h.hb.gen == gen && h->h.kind != LKM_HOST_LOCAL_DEAD) {
		if (!has_expired(h))
			*who = h->beats ? SOMEBODY : UNKNOWN;
	} else if (h && h->h.kind == LKM_HOST_CORRUPT) {
		*who = SOMEBODY;
	}
	if (h && *who == NOBODY)
		fs->onlook.polled_ns = 0;       /* caching can start at once */
	pthread_mutex_unlock(&fs->onlook.mtx);
	return rc;
}

static int note(struct vmfs_inode *inode, uint64_t token, struct err *err)
{
	struct vmfs_fd fd;
	int rc = inode_peek_fd(inode, &fd, err);

	if (rc)
		return rc;
	pthread_mutex_lock(&inode->mtx);
	inode->seen = (struct inode_seen){ token, fd.length, fd.generation, fd.links, fd.mtime, fd.ctime };
	pthread_mutex_unlock(&inode->mtx);
	return 0;
}

int onlook_hold(struct vmfs_inode *inode, struct err *err)
{
	const uint64_t begin = clock_boot_ns();
	struct lock_rec rec;
	enum writer who;
	int rc;

	if (atomic_load(&inode->shared) || inode->fs->catalog) {
		atomic_fetch_add(&inode->shared, 1);
		return 0;
	}
	for (;;) {
		rc = fd_read_lock(inode->fs, inode->fd_voff, &rec, err);
		if (!rc)
			rc = find_writer(inode->fs, &rec, &who, err);
		if (rc || who == NOBODY)
			break;
		if (who == SOMEBODY && clock_boot_ns() - begin > PATIENCE_MS * 1000000ull)
			return err_set(err, ERR_LOCK_HELD, "another host writes to it, or did so recently; see 'vmfs locks'");
		rc = waits_for(inode->fs, LOOK_MS, err);
		if (rc)
			break;
	}
	if (!rc)
		rc = note(inode, rec.token, err);
	if (!rc)
		atomic_fetch_add(&inode->shared, 1);
	return rc;
}

/* Others that read it change the token, too. */
static bool is_as_it_was(struct vmfs_inode *inode, const struct inode_seen *was)
{
	struct vmfs_fd fd;

	return !inode_peek_fd(inode, &fd, NULL) && fd.length == was->length && fd.generation == was->generation &&
	       fd.links == was->links && fd.mtime == was->mtime && fd.ctime == was->ctime &&
	       clock_wall_s() - was->mtime > RECENT_S;
}

int onlook_check(struct vmfs_inode *inode, struct err *err)
{
	struct inode_seen was;
	struct lock_rec rec;
	enum writer who;
	int rc;

	if (inode->fs->host || inode->fs->catalog || !atomic_load(&inode->shared))
		return 0;
	rc = fd_read_lock(inode->fs, inode->fd_voff, &rec, err);
	pthread_mutex_lock(&inode->mtx);
	was = inode->seen;
	pthread_mutex_unlock(&inode->mtx);
	if (rc || rec.token == was.token)
		return rc;
	rc = find_writer(inode->fs, &rec, &who, err);
	if (!rc && (who != NOBODY || !is_as_it_was(inode, &was)))
		rc = err_set(err, ERR_STALE, "another host has written to it while it was read");
	if (rc)
		return rc;
	pthread_mutex_lock(&inode->mtx);
	inode->seen.token = rec.token;
	pthread_mutex_unlock(&inode->mtx);
	return 0;
}

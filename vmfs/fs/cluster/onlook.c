/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * A volume that is open read-only takes no locks, but sees those of others.  Who writes to a disk holds its file's lock, and
 * that has another token each time: a file that is held for reading here is read as long as nobody has taken its lock since.
 *
 * Whose heartbeat stands still for a lease writes nothing: so it is with a copy that an array has made of a volume in use.
 */
#include <string.h>

#include "common/clock.h"
#include "common/crc.h"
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
	uint64_t departures;
	bool changed = false;
	int n;

	vmfs_volume_lkm_region(fs->vol, &fs->g, &rg);
	vmfs_volume_lkm_io(fs->vol, &io);
	n = lkm_census(&io, &rg, &found, &departures, err);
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
	/* A host may have come and gone since the last scan. */
	if (changed || (size_t)n != fs->onlook.n || (fs->onlook.counted && departures != fs->onlook.departures))
		note_activity(fs);
	fs->onlook.counted = true;
	fs->onlook.departures = departures;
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

bool native_others_may_write(struct vmfs_fs *fs)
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

/* ---- files that are not held ---- */

#define READ_PASSES 16u
#define STAMP_KNOWN 2u
#define STAMP_EXCLUSIVE 1u /* the block map can change without a new token */

/* A lock that does not decode cannot be taken. */
static uint64_t stamp_of(const struct vmfs_inode *inode, const uint8_t *sector, struct lock_rec *rec)
{
	if (lock_decode(sector, LOCK_BYTES, LOCK_TYPE_FD, inode->fd_voff, rec, NULL))
		*rec = (struct lock_rec){ .mode = LOCK_FREE };
	return rec->token << 2 | STAMP_KNOWN | (rec->mode == LOCK_EXCLUSIVE && lock_has_writer(rec));
}

static int read_stamp(struct vmfs_inode *inode, uint64_t *stamp, struct err *err)
{
	_Alignas(4096) uint8_t sector[4096];
	struct lock_rec rec;
	const int rc = fs_read(inode->fs, sector, vmfs_volume_sector(inode->fs->vol), inode->fd_voff, err);

	if (!rc)
		*stamp = stamp_of(inode, sector, &rec);
	return rc;
}

static void stop_caching(struct vmfs_fs *fs)
{
	pthread_mutex_lock(&fs->onlook.mtx);
	note_activity(fs);
	pthread_mutex_unlock(&fs->onlook.mtx);
}

static bool is_same_file(const struct vmfs_fd *a, const struct vmfs_fd *b)
{
	return a->generation == b->generation && a->links == b->links && a->length == b->length &&
	       a->num_blocks == b->num_blocks && a->mtime == b->mtime && a->ctime == b->ctime;
}

/* The first stamp of a file whose descriptor came from the cache, which is switched off if that is out of date. */
static int read_first_stamp(struct vmfs_inode *inode, uint64_t *stamp, struct err *err)
{
	struct vmfs_fs *fs = inode->fs;
	const uint32_t meta = fs->g.fd_meta_off, bytes = fs->g.fd_bytes;
	MEM_AUTO uint8_t *disk = mem_buffer(4096, 2 * (size_t)bytes);
	struct vmfs_fd known, found;
	struct lock_rec rec;
	enum writer who;
	int rc;

	if (!disk)
		return err_set(err, ERR_NOMEM, "file descriptor");
	rc = md_read(fs->md, NULL, inode->fd_voff, inode->fd_voff + meta, disk + bytes, bytes - meta, err);
	if (!rc)
		rc = data_read(fs, disk, bytes, inode->fd_voff, err);
	if (rc)
		return rc;
	*stamp = stamp_of(inode, disk, &rec);
	inode_fd(inode, &known);
	if (memcmp(disk + meta, disk + bytes, bytes - meta) != 0 ||
	    vmfs_fd_decode(&fs->g, disk + meta, bytes - meta, inode->id, &found, NULL) || !is_same_file(&known, &found))
		stop_caching(fs);
	return find_writer(fs, &rec, &who, err); /* notices a holder that has just joined */
}

/* One attempt at a read. */
struct pass {
	ssize_t result;
	uint64_t places;
	bool cached; /* its block map may have been */
	bool proven; /* by the file's lock */
};

static int read_pass(struct vmfs_inode *inode, void *buf, size_t len, uint64_t off, struct pass *p, struct err *err)
{
	struct vmfs_fs *fs = inode->fs;
	uint64_t before = atomic_load(&inode->lock_stamp), after = 0;
	int rc = 0;

	*p = (struct pass){ .cached = !atomic_load(&fs->shared) };
	if (!before && !p->cached)
		rc = read_stamp(inode, &before, err);
	if (rc)
		return rc;
	p->result = file_read(inode, buf, len, off, &p->places, err);
	if (p->result < 0 && p->result != -EUCLEAN)
		return (int)p->result;
	p->proven = p->cached && !p->places && p->result >= 0;
	if (p->proven)
		return 0;
	rc = before ? read_stamp(inode, &after, err) : read_first_stamp(inode, &after, err);
	if (rc)
		return rc;
	if (before && before != after)
		stop_caching(fs);
	atomic_store(&inode->lock_stamp, after);
	if (p->cached)
		p->proven = !atomic_load(&fs->shared);
	else
		p->proven = before == after && !(after & STAMP_EXCLUSIVE);
	return 0;
}

/*
 * Another host can free the file's blocks between the reads of the map and of the data, and give them to another file.
 * It needs the file's lock exclusively for that.  While it may have had the lock, a read counts only if the next one
 * finds the same blocks with the same data.
 */
ssize_t onlook_read(struct vmfs_inode *inode, void *buf, size_t len, uint64_t off, struct err *err)
{
	struct pass last = { .cached = true }, now;
	uint32_t last_sum = 0, sum;

	for (unsigned i = 0; i < READ_PASSES; i++) {
		const int rc = read_pass(inode, buf, len, off, &now, err);

		if (rc)
			return rc;
		if (now.proven)
			return now.result;
		sum = now.result > 0 ? crc32c(0, buf, (size_t)now.result) : 0;
		if (!last.cached && !now.cached && now.result == last.result && now.places == last.places && sum == last_sum)
			return now.result;
		if (!now.cached && now.result > 0)
			len = (size_t)now.result; /* the file may be growing */
		last = now;
		last_sum = sum;
	}
	return err_set(err, ERR_STALE, "cannot read object %#x at %llu: another host keeps changing it", inode->id,
		       (unsigned long long)off);
}

uint64_t onlook_version(struct vmfs_inode *inode)
{
	struct lock_rec rec;

	if (fd_read_lock(inode->fs, inode->fd_voff, &rec, NULL) || lock_has_writer(&rec))
		return 0;
	return rec.token + 1;
}

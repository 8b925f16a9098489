/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Automatic space reclamation. Each host queues the file blocks that it frees, in memory, and a thread unmaps them at
 * a limited rate. The queue is only a hint: the cluster's bitmap decides, under the cluster's lock.
 */
#include "vmfs/fs/unmap.h"

#include <string.h>

#include "common/thread.h"
#include "vmfs/fs/cluster/full_note.h"

#define MAX_RUN 200u	      /* blocks per command, as on ESXi */
#define DRAIN_MS 5000u	      /* at unmount */
#define ERROR_PAUSE_MS 60000u /* after the device has failed a command */
#define FULL_POLL_MS 500u
#define FULL_NS 3600000000000ull /* after a refused write: the user needs time to react */
#define FULL_RATE 200u		 /* MiB/s */
#define SETTING_NS 1000000000ull

struct unmap {
	pthread_t thread;
	bool running;
	unsigned fixed_rate; /* MiB/s; 0: the volume's setting */
	unsigned delay_ms;   /* until freed blocks are durable */
	uint64_t setting_ns; /* when the setting was last read */
	uint64_t full_until_ns;
	bool noted_full; /* by full_note_write() */
	atomic_bool cancel, draining;
	_Atomic uint64_t unmapped; /* blocks */
	pthread_mutex_t mtx;	   /* protects the rest; taken last */
	pthread_cond_t changed;
	bool ended;
	uint8_t *bits; /* a bit per block, @stride bytes per cluster */
	size_t stride;
	uint64_t clusters, queued;
};

bool unmap_supported(const struct vmfs_volume *vol)
{
	for (int i = 0; i < vmfs_volume_ndevs(vol); i++)
		if (bio_info(vmfs_volume_dev(vol, i))->can_discard)
			return true;
	return false;
}

static int unmap_once(struct vmfs_fs *fs, struct unmap_set *set, uint32_t most, uint32_t *done, struct err *err)
{
	struct res *r = &fs->res[VMFS_RES_FB];
	TURN_AUTO use = { 0 };
	uint32_t first, n = 0;
	uint64_t lock;
	int rc = turn_enter(&use, fs, err);

	if (!rc)
		rc = res_cluster_voff(fs, r, set->cluster, &lock, err);
	if (!rc)
		rc = res_unmap_begin(r, set->cluster, set->bits, most, &first, &n, err);
	if (rc || !n)
		return rc;
	rc = md_discard(fs->md, lock, (set->cluster * r->h.r_per_c + first) << fs->g.bs_shift,
			(uint64_t)n << fs->g.bs_shift, err);
	res_unmap_end(r, set->cluster, first, n);
	if (rc)
		return rc;
	for (uint32_t i = first; i < first + n; i++)
		set->bits[i / 8] &= (uint8_t)~(1u << (i % 8));
	*done = n;
	return 0;
}

int unmap_next(struct vmfs_fs *fs, struct unmap_set *set, uint32_t most, uint32_t *done, struct err *err)
{
	*done = 0;
	return (int)COH_RUN(fs, err, unmap_once(fs, set, most, done, err));
}

/* ---- the queue ---- */

static void add_set(struct unmap *u, const struct unmap_set *set)
{
	pthread_mutex_lock(&u->mtx);
	if (set->cluster >= u->clusters) {
		const uint64_t clusters = set->cluster + set->cluster / 2 + 1;
		uint8_t *bits = mem_realloc(u->bits, clusters * u->stride);

		if (bits) {
			memset(bits + u->clusters * u->stride, 0, (clusters - u->clusters) * u->stride);
			u->bits = bits;
			u->clusters = clusters;
		}
	}
	if (!u->queued)
		pthread_cond_broadcast(&u->changed);
	for (size_t i = 0; i < u->stride && set->cluster < u->clusters; i++) {
		uint8_t *byte = &u->bits[set->cluster * u->stride + i];

		u->queued += (unsigned)__builtin_popcount(set->bits[i] & ~*byte);
		*byte |= set->bits[i];
	}
	pthread_mutex_unlock(&u->mtx);
}

/* Remove the first queued cluster at or after set->cluster from the queue. */
static bool take_set(struct unmap *u, struct unmap_set *set)
{
	size_t at = set->cluster * u->stride;
	bool found;

	pthread_mutex_lock(&u->mtx);
	while (at < u->clusters * u->stride && !u->bits[at])
		at++;
	found = at < u->clusters * u->stride;
	set->cluster = at / u->stride;
	for (size_t i = 0; found && i < u->stride; i++) {
		uint8_t *byte = &u->bits[set->cluster * u->stride + i];

		u->queued -= (unsigned)__builtin_popcount(*byte);
		set->bits[i] = *byte;
		*byte = 0;
	}
	pthread_mutex_unlock(&u->mtx);
	return found;
}

void unmap_note(struct vmfs_fs *fs, uint64_t cluster, uint32_t first, uint32_t n)
{
	struct unmap_set set = { .cluster = cluster };

	if (!fs->unmap)
		return;
	for (uint32_t i = first; i < first + n; i++)
		set.bits[i / 8] |= (uint8_t)(1u << (i % 8));
	add_set(fs->unmap, &set);
}

/* ---- the rate ---- */

static void get_setting(const struct vmfs_fs *fs, struct vmfs_unmap_info *info)
{
	static const unsigned rates[] = { 0, 50, 100, 200 };
	pthread_mutex_t *mtx = (pthread_mutex_t *)(uintptr_t)&fs->icache_mtx;
	const struct vmfs_desc *d = &fs->desc;

	pthread_mutex_lock(mtx);
	info->priority = fs->g.unmap_setting && d->unmap_priority < ARRAY_LEN(rates) ? d->unmap_priority : 0;
	info->volume_rate = rates[info->priority];
	if (info->priority && d->unmap_method == VMFS_UNMAP_FIXED && d->unmap_bandwidth)
		info->volume_rate = d->unmap_bandwidth;
	pthread_mutex_unlock(mtx);
}

/* In MiB/s; 0: off. Another host may have changed the volume's setting. */
static unsigned current_rate(struct vmfs_fs *fs)
{
	struct unmap *u = fs->unmap;
	struct vmfs_unmap_info info;

	if (u->fixed_rate || !fs->g.unmap_setting)
		return u->fixed_rate;
	if (clock_boot_ns() - u->setting_ns > SETTING_NS) {
		(void)vmfs_reload_unmap(fs, NULL); /* on failure the last known setting applies */
		u->setting_ns = clock_boot_ns();
	}
	get_setting(fs, &info);
	return info.volume_rate;
}

int native_reload_unmap(struct vmfs_fs *fs, struct err *err)
{
	struct vmfs_desc desc;
	int rc = vmfs_volume_read_desc(fs->vol, &desc, NULL, err);

	if (rc)
		return rc;
	pthread_mutex_lock(&fs->icache_mtx);
	fs->desc.unmap_priority = desc.unmap_priority;
	fs->desc.unmap_method = desc.unmap_method;
	fs->desc.unmap_bandwidth = desc.unmap_bandwidth;
	pthread_mutex_unlock(&fs->icache_mtx);
	return 0;
}

void unmap_get_info(const struct vmfs_fs *fs, struct vmfs_unmap_info *info)
{
	struct unmap *u = fs->unmap;

	*info = (struct vmfs_unmap_info){ .supported = unmap_supported(fs->vol) };
	get_setting(fs, info);
	if (!u)
		return;
	info->rate = u->fixed_rate ?: info->volume_rate;
	info->unmapped_bytes = atomic_load(&u->unmapped) << fs->g.bs_shift;
	pthread_mutex_lock(&u->mtx);
	info->queued_bytes = u->queued << fs->g.bs_shift;
	pthread_mutex_unlock(&u->mtx);
}

/* ---- the thread ---- */

/* Wait for @ms, or until *@flag is set. */
static void wait_unless(struct unmap *u, uint64_t ms, const atomic_bool *flag)
{
	const uint64_t until = clock_boot_ns() + ms * 1000000;
	struct timespec ts;

	clock_gettime(CLOCK_MONOTONIC, &ts);
	ts.tv_sec += (time_t)((ms * 1000000 + (uint64_t)ts.tv_nsec) / 1000000000);
	ts.tv_nsec = (long)((ms * 1000000 + (uint64_t)ts.tv_nsec) % 1000000000);
	pthread_mutex_lock(&u->mtx);
	while (!atomic_load(flag) && !u->ended && clock_boot_ns() < until)
		if (pthread_cond_timedwait(&u->changed, &u->mtx, &ts))
			break;
	pthread_mutex_unlock(&u->mtx);
}

/* VMFS-5 unmaps by default only if the LUN is full, and only the host whose write was refused knows that. */
static bool report_full(struct vmfs_fs *fs)
{
	struct unmap *u = fs->unmap;
	bool full;

	if (vmfs_volume_full_since(fs->vol))
		u->full_until_ns = clock_boot_ns() + FULL_NS;
	full = clock_boot_ns() < u->full_until_ns;
	if (full != u->noted_full && !full_note_write(fs, full, NULL))
		u->noted_full = full;
	return full;
}

/* Must this pass unmap although the rate is 0?  1, 0, -errno */
static int is_forced(struct vmfs_fs *fs, struct err *err)
{
	bool full;

	if (fs->g.unmap_setting)
		return 0;
	full = report_full(fs);
	if (fs->unmap->fixed_rate)
		return 0;
	return full ? 1 : full_note_find(fs, err);
}

/* One pass over the queue. */
static int unmap_queued(struct vmfs_fs *fs, struct err *err)
{
	struct unmap *u = fs->unmap;
	struct unmap_set set = { 0 };
	const int forced = is_forced(fs, err);
	int rc = forced < 0 ? forced : 0;

	u->setting_ns = 0;
	while (!rc && !atomic_load(&u->cancel) && take_set(u, &set)) {
		const unsigned rate = forced ? FULL_RATE : current_rate(fs);
		/* A full LUN needs the space now. */
		const bool hurry = atomic_load(&u->draining) || vmfs_volume_full_since(fs->vol);
		const uint64_t quarter_second = max_u64((rate * MIB / 4) >> fs->g.bs_shift, 1);
		uint32_t done;

		if (!rate)
			continue;
		rc = unmap_next(fs, &set, hurry ? MAX_RUN : (uint32_t)min_u64(quarter_second, MAX_RUN), &done, err);
		add_set(u, &set);
		atomic_fetch_add(&u->unmapped, done);
		if (!done)
			set.cluster++;
		else if (!hurry)
			wait_unless(u, div_up(((uint64_t)done << fs->g.bs_shift) * 1000, rate * MIB), &u->draining);
	}
	return rc;
}

static bool wait_for_work(struct vmfs_fs *fs)
{
	struct unmap *u = fs->unmap;
	bool work;

	pthread_mutex_lock(&u->mtx);
	while (!u->queued && !atomic_load(&u->draining)) {
		if (fs->g.unmap_setting || md_is_dead(fs->md)) {
			pthread_cond_wait(&u->changed, &u->mtx);
			continue;
		}
		pthread_mutex_unlock(&u->mtx);
		report_full(fs);
		wait_unless(u, FULL_POLL_MS, &u->draining);
		pthread_mutex_lock(&u->mtx);
	}
	work = u->queued && !atomic_load(&u->cancel);
	pthread_mutex_unlock(&u->mtx);
	return work;
}

static void *unmap_main(void *arg)
{
	struct vmfs_fs *fs = arg;
	struct unmap *u = fs->unmap;
	struct err err;
	bool last = false;

	vmfs_cancel_flag(&u->cancel);
	while (!last && wait_for_work(fs) && !md_is_dead(fs->md)) {
		int rc;

		wait_unless(u, u->delay_ms, &u->draining);
		last = atomic_load(&u->draining);
		rc = last && !atomic_load(&u->cancel) ? md_sync_inplace(fs->md, &err) : 0;
		if (!rc)
			rc = unmap_queued(fs, &err);
		if (rc && rc != -EINTR && rc != -EBUSY && rc != -ESTALE) {
			log_warn("vmfs", "cannot return freed space to the LUN, will try again: %s", err.msg);
			wait_unless(u, ERROR_PAUSE_MS, &u->draining);
		}
	}
	pthread_mutex_lock(&u->mtx);
	u->ended = true;
	pthread_cond_broadcast(&u->changed);
	pthread_mutex_unlock(&u->mtx);
	return NULL;
}

int unmap_init(struct vmfs_fs *fs, const struct vmfs_open_params *params, struct err *err)
{
	pthread_condattr_t attr;
	struct unmap *u;

	if (!(params->flags & VMFS_OPEN_UNMAP))
		return 0;
	if (!unmap_supported(fs->vol)) {
		if (params->unmap_rate)
			log_warn("vmfs", "freed space is not unmapped: the device does not support UNMAP");
		return 0;
	}
	u = mem_zalloc(sizeof(*u));
	if (!u)
		return err_set(err, ERR_NOMEM, "unmap queue");
	u->fixed_rate = params->unmap_rate;
	u->delay_ms = params->commit_interval_ms ?: 1000;
	u->stride = div_up(fs->res[VMFS_RES_FB].h.r_per_c, 8);
	pthread_mutex_init(&u->mtx, NULL);
	pthread_condattr_init(&attr);
	pthread_condattr_setclock(&attr, CLOCK_MONOTONIC);
	pthread_cond_init(&u->changed, &attr);
	pthread_condattr_destroy(&attr);
	fs->unmap = u;
	return 0;
}

int unmap_start(struct vmfs_fs *fs, struct err *err)
{
	int rc = fs->unmap ? thread_create_masked(&fs->unmap->thread, unmap_main, fs) : 0;

	if (rc)
		return err_sys(err, rc, "starting the unmap thread");
	if (fs->unmap)
		fs->unmap->running = true;
	return 0;
}

void unmap_stop(struct vmfs_fs *fs, bool drain)
{
	struct unmap *u = fs->unmap;

	if (!u || !u->running)
		return;
	pthread_mutex_lock(&u->mtx);
	atomic_store(&u->cancel, !drain);
	atomic_store(&u->draining, true);
	pthread_cond_broadcast(&u->changed);
	pthread_mutex_unlock(&u->mtx);
	wait_unless(u, DRAIN_MS, &u->cancel);
	atomic_store(&u->cancel, true);
	pthread_join(u->thread, NULL);
	u->running = false;
	if (drain && u->queued && !md_is_dead(fs->md))
		log_warn("vmfs", "%llu MiB of freed space were not returned to the LUN; vmkfstools -y returns them",
			 (unsigned long long)((u->queued << fs->g.bs_shift) / MIB));
}

void unmap_free(struct vmfs_fs *fs)
{
	struct unmap *u = fs->unmap;

	if (!u)
		return;
	pthread_cond_destroy(&u->changed);
	pthread_mutex_destroy(&u->mtx);
	mem_free(u->bits);
	mem_free(u);
}

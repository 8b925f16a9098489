/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Beside a host that writes: its volume and its system files may have grown. */
#include <string.h>

#include "vmfs/fs/grow/follow.h"
#include "vmfs/fs/grow/grow_priv.h"
#include "vmfs/fs/grow/sysgrow.h"
#include "vmfs/lvm/volume_more.h"

#define AT_MOST_EVERY_NS 1000000000u

/* New extents are looked for, and admitted as by whoever grew the volume.  A host that reads only doesn't
 * fence, and asks for no more than finding them. */
static int find_more(struct vmfs_fs *fs, struct bio_dev **more, struct err *err)
{
	int n = volume_find_more(fs->vol, more, LVM_MAX_DEVS, err), rc = 0, i;

	for (i = 0; i < n && fs->host && !rc; i++) {
		struct vmfs_member m;

		rc = vmfs_member_find(more[i], NULL, &m, 1, err);
		rc = rc < 0 ? rc : fs_admit(fs, more[i], m.off, err);
	}
	for (int k = 0; k < n && rc; k++) {
		if (k < i - 1)
			volume_dismiss(more[k]);
		bio_close(more[k]);
	}
	return rc ? rc : n;
}

/* What is there of it longer than what we know is used as soon as it can be: all of it, or nothing. */
static int extend_volume(struct vmfs_fs *fs, struct err *err)
{
	struct bio_dev *more[LVM_MAX_DEVS];
	int n = find_more(fs, more, err), rc;

	if (n < 0)
		return n;
	volume_lock_members(fs->vol);
	rc = vmfs_volume_extend(fs->vol, more, n, err);
	if (!rc)
		volume_agree(fs->vol, more, n, NULL);
	volume_unlock_members(fs->vol);
	for (int i = 0; i < n && rc; i++) {
		if (fs->host)
			volume_dismiss(more[i]);
		bio_close(more[i]);
	}
	return rc;
}

/* Addresses in the new space become valid, but the volume and the journal refuse I/O there. */
static void stay_behind(struct vmfs_fs *fs, uint64_t bytes, const struct err *why)
{
	if (!fs->left_behind)
		log_warn("vmfs", "the volume has grown, but this host cannot access the new space: %s", why->msg);
	fs->left_behind = true;
	fs->sought_ns = clock_boot_ns();
	__atomic_store_n(&fs->g.volume_bytes, bytes, __ATOMIC_RELEASE);
	__atomic_store_n(&fs->g.blocks, bytes / fs->g.bs, __ATOMIC_RELEASE);
}

static bool is_behind(const struct vmfs_fs *fs)
{
	return __atomic_load_n(&fs->g.volume_bytes, __ATOMIC_ACQUIRE) > vmfs_volume_bytes(fs->vol);
}

/* The volume got longer, by what its devices have become or by new ones. */
static void follow_volume(struct vmfs_fs *fs)
{
	struct vmfs_member now = *vmfs_volume_member(fs->vol, 0);
	const uint64_t ns = clock_boot_ns();
	struct err err = { 0 }, refresh = { 0 };

	if (now.direct || vmfs_member_read(&now, NULL) ||
	    now.vol.logical_size <= vmfs_volume_bytes(fs->vol))
		return;
	if (fs->left_behind && now.vol.logical_size == fs->g.volume_bytes && ns - fs->sought_ns < AT_MOST_EVERY_NS)
		return;                 /* looking takes its time */
	for (int i = 0; i < vmfs_volume_ndevs(fs->vol); i++)
		bio_refresh(vmfs_volume_dev(fs->vol, i), &refresh);
	if (extend_volume(fs, &err)) {
		stay_behind(fs, now.vol.logical_size, refresh.cause ? &refresh : &err);
		return;
	}
	if (fs->left_behind)
		atomic_store(&fs->space.outdated, true);
	fs->left_behind = false;
	fs_volume_grew(fs);
	log_info("vmfs", "the volume has grown to %llu bytes on %d devices",
		 (unsigned long long)vmfs_volume_bytes(fs->vol), vmfs_volume_ndevs(fs->vol));
}

/* Take over what file @fresh has more than @sf. */
static int extend(struct sysfile *sf, const struct sysfile *fresh)
{
	int rc = sysfile_room(sf, fresh->nblocks, NULL);

	if (rc)
		return rc;
	memcpy(sf->block_voff + sf->nblocks, fresh->block_voff + sf->nblocks,
	       (fresh->nblocks - sf->nblocks) * sizeof(*sf->block_voff));
	sysfile_extend(sf, fresh->nblocks, fresh->length);
	return 0;
}

static bool has_grown(struct vmfs_fs *fs, const struct res *r, struct vmfs_res_hdr *h)
{
	uint8_t raw[512];
	uint64_t voff;

	return r->present && r->h.r_per_c && !sysfile_voff(fs, r->file, r->hdr_off, sizeof(raw), &voff, NULL) &&
	       !md_read(fs->md, NULL, MD_UNGUARDED, voff, raw, sizeof(raw), NULL) &&
	       !vmfs_res_hdr_decode(&fs->g, r->kind, raw, sizeof(raw), h, NULL) &&
	       h->num_resources > r->h.num_resources;
}

static void adopt_header(struct res *r, const struct vmfs_res_hdr *h)
{
	const uint64_t first_changed = r->h.num_resources / r->h.r_per_c;

	pthread_mutex_lock(&r->mtx);
	if (!r->count || !res_counts_extend(r, h->num_clusters, NULL)) {
		r->h = *h;
		res_doubt_locked(r, first_changed, UINT64_MAX);
		r->counted = false;
	}
	pthread_mutex_unlock(&r->mtx);
}

/* Header and descriptor are written at once but not read at once: the new counts are believed when the
 * file is long enough for them, else the next time. */
static void follow_resources(struct vmfs_fs *fs, struct res *r)
{
	struct sysfile fresh = { 0 };
	struct vmfs_res_hdr h;

	if (has_grown(fs, r, &h) && !sysfile_load(fs, r->file->fd_addr, r->file->fd_voff, &fresh, NULL) &&
	    fresh.nblocks >= r->file->nblocks && vmfs_res_file_length(&fs->g, &h) <= fresh.length &&
	    !extend(r->file, &fresh))
		adopt_header(r, &h);
	sysfile_free(&fresh);
}

/* Each may need those before it. */
static const enum vmfs_res_kind kinds[] = {
	VMFS_RES_PB2, VMFS_RES_PB, VMFS_RES_SB, VMFS_RES_LFB, VMFS_RES_FB, VMFS_RES_FD,
};

static void follow_all(struct vmfs_fs *fs)
{
	follow_volume(fs);
	for (size_t i = 0; i < ARRAY_LEN(kinds); i++)
		follow_resources(fs, &fs->res[kinds[i]]);
}

int fs_follow_resources(struct vmfs_fs *fs, struct err *err)
{
	for (size_t i = 0; i < ARRAY_LEN(kinds); i++) {
		struct res *r = &fs->res[kinds[i]];
		struct vmfs_res_hdr h;
		int rc;

		if (!has_grown(fs, r, &h))
			continue;
		rc = coh_write(fs, r->file->fd_voff, LOCK_TYPE_FD, err);
		if (rc)
			return rc;
		pthread_mutex_lock(&fs->grow_mtx);
		follow_volume(fs);
		follow_resources(fs, r);
		pthread_mutex_unlock(&fs->grow_mtx);
	}
	return 0;
}

void fs_follow_hosts(struct vmfs_fs *fs)
{
	pthread_mutex_lock(&fs->grow_mtx);
	follow_all(fs);
	pthread_mutex_unlock(&fs->grow_mtx);
}

void fs_follow_volume(struct vmfs_fs *fs)
{
	if (pthread_mutex_trylock(&fs->grow_mtx))
		return;
	follow_volume(fs);
	pthread_mutex_unlock(&fs->grow_mtx);
}

bool fs_follow_growth(struct vmfs_fs *fs, bool now)
{
	const uint64_t ns = clock_boot_ns();
	bool look;

	if (fs->host && is_behind(fs))
		fs_follow_volume(fs);
	if (!atomic_load_explicit(&fs->shared, memory_order_relaxed) || fs->host)
		return false;
	pthread_mutex_lock(&fs->grow_mtx);
	look = now || ns - fs->followed_ns >= AT_MOST_EVERY_NS;
	if (look) {
		fs->followed_ns = ns;
		follow_all(fs);
	}
	pthread_mutex_unlock(&fs->grow_mtx);
	return look;
}

int fs_reach(struct vmfs_fs *fs, uint64_t voff, struct err *err)
{
	if (voff < vmfs_volume_bytes(fs->vol))
		return 0;
	fs_follow_volume(fs);
	if (voff < vmfs_volume_bytes(fs->vol))
		return 0;
	return err_set(err, ERR_IO, "this host cannot access the space that was added to the datastore; "
		       "check its paths to all LUNs of the datastore");
}

static bool reaches_file_offset(const struct res *r, uint64_t off)
{
	uint64_t voff;

	return !sysfile_voff(r->fs, r->file, off, 1, &voff, NULL) && voff < vmfs_volume_bytes(r->fs->vol);
}

bool fs_reaches_cluster(const struct res *r, uint64_t cluster)
{
	return !is_behind(r->fs) || reaches_file_offset(r, vmfs_res_cluster_off(&r->fs->g, &r->h, cluster));
}

static bool reaches_resource(const struct res *r, uint64_t cluster, uint32_t resource)
{
	const struct vmfs_fs *fs = r->fs;

	if (r->kind == VMFS_RES_FB)
		return cluster * r->h.r_per_c + resource < vmfs_volume_bytes(fs->vol) / fs->g.bs;
	return reaches_file_offset(r, vmfs_res_resource_off(&fs->g, &r->h, cluster, resource));
}

void fs_hide_unreachable(const struct res *r, struct vmfs_cluster *cl)
{
	if (!is_behind(r->fs))
		return;
	for (uint32_t i = 0; i < cl->total; i++)
		if (vmfs_cluster_is_free(cl, i) && !reaches_resource(r, cl->num, i)) {
			vmfs_cluster_set(cl, i, false);
			cl->free--;
		}
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Open and close a filesystem; what it is and how full. */
#include "vmfs/fs/esxi/presence.h"
#include "vmfs/fs/esxi/replay.h"
#include "vmfs/fs/dir/dir.h"
#include "vmfs/fs/grow/follow.h"
#include "vmfs/fs/fs_priv.h"
#include "vmfs/fs/cluster/recover.h"
#include "vmfs/fs/rescue/catalog_priv.h"
#include "vmfs/fs/unmap.h"
#include "vmfs/fs/verify.h"
#include "vmfs/lvm/survey.h"

/* A system file and the resources in it. */
struct sysres {
	uint32_t fd_addr;
	unsigned slot;                  /* of its descriptor; .pb2.sf: the FS descriptor says */
	struct sysfile *file;
	enum vmfs_res_kind kind;
};

static int load_one(struct vmfs_fs *fs, const struct sysres *s, struct err *err)
{
	uint64_t voff = vmfs_geom_system_fd_voff(&fs->g, s->slot);
	uint32_t addr = s->fd_addr;
	int rc;

	/* Volumes upgraded from VMFS-3 have it in an ordinary cluster (vmfs.md 3.1) */
	if (s->kind == VMFS_RES_PB2) {
		voff = fs->desc.pb2_voff;
		addr = fs->desc.pb2_fd_addr;
	}
	rc = sysfile_load(fs, addr, voff, s->file, err);
	return rc ? rc : res_open(fs, s->kind, s->file, 0, err);
}

/* .fbb.sf of VMFS-6: large file blocks at first, what they are split into behind (vmfs.md 5.6) */
static int load_split_blocks(struct vmfs_fs *fs, struct err *err)
{
	const struct res *lfb = &fs->res[VMFS_RES_LFB], *fb = &fs->res[VMFS_RES_FB];
	int rc = res_open(fs, VMFS_RES_FB, &fs->fbb, lfb->h.child_meta_off, err);

	if (!rc && (!lfb->h.child_meta_off || !fb->h.parent_cg_bytes ||
		    lfb->h.num_resources != fb->h.num_clusters ||
		    fb->h.r_per_c != fs->g.fb_per_cluster ||
		    fb->h.parent_r_per_c != lfb->h.r_per_c ||
		    fb->h.parent_c_per_g != lfb->h.c_per_g || fb->h.parent_cg_bytes != lfb->h.cg_bytes))
		rc = err_set(err, ERR_CORRUPT, ".fbb.sf: %llu large file blocks and %llu clusters of %u"
			     " file blocks do not fit", (unsigned long long)lfb->h.num_resources,
			     (unsigned long long)fb->h.num_clusters, fb->h.r_per_c);
	return rc;
}

static int load_resources(struct vmfs_fs *fs, struct err *err)
{
	/* Each may need those before it (vmfs.md 13.7). */
	const struct sysres files[] = {
		{ VMFS_FD_PB2, 6, &fs->pb2, VMFS_RES_PB2 },
		{ VMFS_FD_PBC, 3, &fs->pbc, VMFS_RES_PB },
		{ VMFS_FD_SBC, 4, &fs->sbc, VMFS_RES_SB },
		{ VMFS_FD_FBB, 1, &fs->fbb, fs->g.lfb ? VMFS_RES_LFB : VMFS_RES_FB },
		{ VMFS_FD_FDC, 2, &fs->fdc, VMFS_RES_FD },
		{ VMFS_FD_JBC, 8, &fs->jbc, VMFS_RES_JB },
	};

	for (size_t i = 0; i < ARRAY_LEN(files); i++) {
		const enum vmfs_res_kind kind = files[i].kind;
		int rc;

		if ((kind == VMFS_RES_PB2 && !fs->g.has_pb2) ||
		    (kind == VMFS_RES_JB && fs->g.journal_type != VMFS_ADDR_JB))
			continue;
		rc = load_one(fs, &files[i], err);
		if (!rc && kind == VMFS_RES_LFB)
			rc = load_split_blocks(fs, err);
		if (rc)
			return rc;
	}
	if (fs->res[VMFS_RES_FB].h.num_resources > fs->g.blocks)
		return err_set(err, ERR_CORRUPT, ".fbb.sf counts %llu file blocks, the volume has %llu",
			       (unsigned long long)fs->res[VMFS_RES_FB].h.num_resources,
			       (unsigned long long)fs->g.blocks);
	return 0;
}

static void free_fs(struct vmfs_fs *fs)
{
	unmap_free(fs);
	for (int k = 0; k < VMFS_RES_KINDS; k++)
		res_close(&fs->res[k]);
	sysfile_free(&fs->fbb);
	sysfile_free(&fs->fdc);
	sysfile_free(&fs->pbc);
	sysfile_free(&fs->sbc);
	sysfile_free(&fs->pb2);
	sysfile_free(&fs->jbc);
	if (fs->md)
		md_close(fs->md);
	esxi_replay_close(fs);
	leftovers_fini(fs);
	turn_fini(fs);
	space_fini(fs);
	waits_fini(&fs->waits);
	pthread_mutex_destroy(&fs->refresh_mtx);
	pthread_mutex_destroy(&fs->onlook.mtx);
	mem_free(fs->onlook.host);
	pthread_cond_destroy(&fs->recover_cond);
	pthread_mutex_destroy(&fs->recover_mtx);
	pthread_mutex_destroy(&fs->icache_mtx);
	pthread_mutex_destroy(&fs->grow_mtx);
	mem_free(fs);
}

static void met_busy(void *ctx, uint64_t voff, uint32_t type)
{
	coh_conflict(ctx, voff, type);
}

static int open_read_only(struct vmfs_fs *fs, struct err *err)
{
	bool idle;
	int rc = esxi_scan(fs, false, &idle, err);

	if (!rc && !idle)
		rc = recover_look(fs, err);
	atomic_store(&fs->onlook.state, atomic_load(&fs->shared) ? ONLOOK_WAITING : ONLOOK_ALONE);
	return rc ? rc : esxi_replay_open(fs, err);
}

static int open_writable(struct vmfs_fs *fs, const struct vmfs_open_params *params, struct err *err)
{
	bool idle = false;
	int rc = vmfs_volume_check_writable(fs->vol, err);

	if (!rc && !fs->g.writable)
		rc = err_set(err, ERR_READ_ONLY, "the volume can't be written: %s", fs->g.why_read_only);
	if (!rc)
		rc = esxi_scan(fs, true, &idle, err);
	if (rc)
		return rc;
	if (atomic_load(&fs->needs_adoption) && !(params->flags & (VMFS_OPEN_ADOPT | VMFS_OPEN_UNADOPTED)))
		return vmfs_refuse_unadopted(err);
	rc = recover_join(fs, params, err);
	return rc ? rc : turn_take(fs, err);
}

static int start_host(struct vmfs_fs *fs, const struct vmfs_open_params *params, struct err *err)
{
	int rc = unmap_init(fs, params, err) ?: recover_start(fs, err);

	atomic_store(&fs->waits.outlast_full, !rc && (params->flags & VMFS_OPEN_WAIT_FULL));
	if (!rc && !(params->flags & VMFS_OPEN_NO_COMMIT_THREAD))
		rc = esxi_watch_start(fs, err);
	if (!rc)
		rc = turn_start(fs, err);
	if (!rc && fs->turn.shared && !(params->flags & VMFS_OPEN_NO_COMMIT_THREAD))
		rc = space_start(fs, err);
	if (!rc)
		rc = unmap_start(fs, err);
	if (!rc && (params->flags & VMFS_OPEN_NO_COMMIT_THREAD))
		return leftovers_finish(fs, err);
	if (!rc)
		leftovers_start(fs);
	return rc;
}

/*
 * Enough for the block maps of a full volume, and for the directories and small files of 3,000 VMs, which each search
 * for the users of a disk reads.  The cache grows only as it is used.
 */
static size_t default_cache_bytes(const struct vmfs_geom *g)
{
	const uint64_t maps = min_u64(g->blocks * g->addr_bytes, 512 * MIB);

	return 128 * MIB + maps + maps / 16;
}

static struct vmfs_fs *new_fs(struct vmfs_volume *vol)
{
	struct vmfs_fs *fs = mem_zalloc(sizeof(*fs));

	if (!fs)
		return NULL;
	pthread_mutex_init(&fs->icache_mtx, NULL);
	pthread_mutex_init(&fs->grow_mtx, NULL);
	pthread_mutex_init(&fs->refresh_mtx, NULL);
	pthread_mutex_init(&fs->onlook.mtx, NULL);
	pthread_mutex_init(&fs->recover_mtx, NULL);
	pthread_cond_init(&fs->recover_cond, NULL);
	waits_init(&fs->waits);
	leftovers_init(fs);
	turn_init(fs);
	space_init(fs);
	fs->vol = vol;
	return fs;
}

int verify_placement_early(struct vmfs_fs *fs, struct err *err)
{
	const struct md_params params = { .vol = fs->vol, .cache_bytes = MIB, .no_commit_thread = true };
	VMFS_PLACEMENT_AUTO struct vmfs_placement placement = { 0 };
	struct vmfs_fs *trial = new_fs(fs->vol);
	struct err ignored = { 0 };
	int rc;

	if (!trial)
		return err_set(err, ERR_NOMEM, "filesystem");
	trial->desc = fs->desc;
	trial->g = fs->g;
	rc = md_open(&params, &trial->md, err);
	if (!rc && !load_resources(trial, &ignored)) {
		rc = verify_placement(trial, err);
	} else if (!rc) {
		/* That is no error yet: the journal may complete them. */
		vmfs_placement_note_system_files(&placement, fs->vol, &fs->g);
		rc = vmfs_placement_check(&placement, fs->vol, err);
	}
	free_fs(trial);
	return rc;
}

int vmfs_replay_esxi(struct vmfs_volume *vol, const struct vmfs_replay_ops *ops, void *ctx, struct err *err)
{
	struct vmfs_fs *fs = new_fs(vol);
	int rc;

	if (!fs)
		return err_set(err, ERR_NOMEM, "filesystem");
	rc = vmfs_volume_read_desc(vol, &fs->desc, &fs->g, err);
	if (!rc)
		rc = onlook_hosts(fs, err);
	if (!rc)
		rc = esxi_replay_report(fs, ops, ctx, err);
	free_fs(fs);
	return rc;
}

int vmfs_open_volume(struct vmfs_volume *vol, const struct vmfs_open_params *params,
		     struct vmfs_fs **out, struct err *err)
{
	static const struct vmfs_open_params defaults;
	struct vmfs_fs *fs = new_fs(vol);
	int rc;

	*out = NULL;
	if (!params)
		params = &defaults;
	if (!fs)
		return err_set(err, ERR_NOMEM, "filesystem");
	rc = vmfs_volume_read_desc(fs->vol, &fs->desc, &fs->g, err);
	if (!rc) {
		const struct md_params mp = {
			.vol = fs->vol,
			.cache_bytes = params->cache_bytes ? params->cache_bytes : default_cache_bytes(&fs->g),
			.volume_uuid = fs->desc.volume_uuid,
			.commit_interval_ms = params->commit_interval_ms ?
					      params->commit_interval_ms : 1000,
			.no_commit_thread = params->flags & VMFS_OPEN_NO_COMMIT_THREAD,
			.wait_lease = fs_commit_lease,
			.wait_path = fs_commit_path,
			.wait_space = fs_wait_space,
			.needs_flush = fs_needs_flush,
			.died = recover_died,
			.wait_ctx = fs,
			.busy = met_busy,
			.recall = turn_recall,
			.poll_ms = params->poll_ms,
		};

		fs->dir_ops = fs->g.hashed_dirs ? &dir6_ops : &dir5_ops;
		rc = md_open(&mp, &fs->md, err);
	}
	if (!rc && params->catalog) {
		fs->catalog = params->catalog;
		fs->dir_ops = &catalog_dir_ops;
		*out = fs;
		return 0;
	}
	if (!rc)
		rc = params->flags & VMFS_OPEN_RDWR ? open_writable(fs, params, err) : open_read_only(fs, err);
	if (!rc)
		rc = load_resources(fs, err);
	if (!rc)
		rc = verify_placement(fs, err);
	if (!rc)
		rc = space_meet_peers(fs, err);
	/* Only now: as long as others may write, counts and states need not agree. */
	if (!rc && (params->flags & VMFS_OPEN_RDWR))
		rc = res_check_writable(fs, err);
	if (!rc && fs->host && (params->flags & VMFS_OPEN_ADOPT) && atomic_load(&fs->esxi_used))
		rc = esxi_adopt(fs, err);
	if (!rc && fs->host)
		rc = start_host(fs, params, err);
	/* Without a journal there is nothing to recover, so the slot is freed, unless a write may still be in flight. */
	if (rc && fs->host && !fs->journal_named && rc != -ETIMEDOUT && rc != -ENOLINK && lkm_lease_ok(fs->host))
		recover_stop(fs, NULL);
	if (rc) {
		vmfs_give_up(fs);
		space_stop(fs);
		coh_watch_stop(fs);
		recover_give_up(fs);
		free_fs(fs);
		return rc;
	}
	*out = fs;
	return 0;
}

int vmfs_open(struct bio_dev *const *devs, int ndevs, const struct vmfs_open_params *params,
	      struct vmfs_fs **out, struct err *err)
{
	struct vmfs_volume *vol;
	int rc;

	*out = NULL;
	rc = vmfs_volume_open(devs, ndevs, &vol, err);
	if (rc)
		return rc;
	rc = vmfs_open_volume(vol, params, out, err);
	if (rc) {
		vmfs_volume_disown(vol);
		vmfs_volume_close(vol);
	}
	return rc;
}

/* Objects still referenced at the end are a caller's bug; their memory is freed all the same. */
static void drop_inodes(struct vmfs_fs *fs)
{
	if (fs->ninodes)
		log_warn("vmfs", "%llu objects are still referenced at close",
			 (unsigned long long)fs->ninodes);
	for (unsigned b = 0; b < ICACHE_BUCKETS; b++) {
		while (fs->icache[b]) {
			struct vmfs_inode *i = fs->icache[b];

			i->refs = 1;
			vmfs_iput(i, 1);
		}
	}
}

int fs_close_keep(struct vmfs_fs *fs, struct err *err)
{
	int rc, rc2;

	(void)leftovers_finish(fs, NULL);       /* recover_stop() reports what remains */
	zeroed_stop(fs);
	space_stop(fs);
	unmap_stop(fs, true);
	rc = turn_keep(fs, err);
	drop_inodes(fs);
	coh_watch_stop(fs);
	if (fs->host) {
		rc2 = recover_stop(fs, rc ? NULL : err);
		rc = rc ? rc : rc2;
	}
	free_fs(fs);
	return rc;
}

int native_close(struct vmfs_fs *fs, struct err *err)
{
	struct vmfs_volume *vol = fs->vol;
	struct vmfs_catalog *catalog = fs->catalog;
	int rc = fs_close_keep(fs, err);

	if (catalog)
		catalog->close(catalog);
	else
		vmfs_volume_close(vol);
	return rc;
}

void vmfs_abandon(struct vmfs_fs *fs)
{
	struct vmfs_volume *vol = fs->vol;

	fs->journaling = false;
	vmfs_give_up(fs);
	leftovers_stop(fs);
	zeroed_stop(fs);
	unmap_stop(fs, false);
	space_stop(fs);
	coh_watch_stop(fs);
	drop_inodes(fs);
	recover_give_up(fs);
	free_fs(fs);
	vmfs_volume_close(vol);
}

void vmfs_set_shared(struct vmfs_fs *fs)
{
	if (fs->host)
		return;
	md_set_uncached(fs->md);
	atomic_store(&fs->shared, true);
}

/* An array's cache outlives this host.  That of an image file, or of a local disk, which has no reservations, does not. */
bool native_has_host_cache(const struct vmfs_fs *fs)
{
	for (int i = 0; i < vmfs_volume_ndevs(fs->vol); i++) {
		const struct bio_info *info = bio_info(vmfs_volume_dev(fs->vol, i));

		if (info->write_cache == BIO_CACHE_UNKNOWN ||
		    (info->write_cache == BIO_CACHE_WRITE_BACK && info->is_block_device && !info->can_fence))
			return true;
	}
	return false;
}

int native_sync_metadata(struct vmfs_fs *fs, struct err *err)
{
	return fs->journaling ? md_sync(fs->md, UINT64_MAX, err) : 0;
}

int native_sync(struct vmfs_fs *fs, struct err *err)
{
	int rc;

	if (!fs->journaling)
		return 0;
	rc = md_sync(fs->md, UINT64_MAX, err);
	return rc ? rc : fs_flush(fs, err);
}

static void info_fencing(const struct vmfs_fs *fs, struct vmfs_fs_info *info)
{
	struct lkm_fencing f;

	lkm_fencing(fs->host, &f);
	info->fence = lkm_fence_mode_to_str(f.mode);
	info->watchdog = f.watchdog;
	info->forced = f.forced;
	info->beat_ms = f.beat_ms;
	info->submit_ms = f.submit_ms;
	info->watchdog_ms = f.watchdog_ms;
	info->io_ms = f.io_ms;
	info->lease_ms = f.lease_ms;
}

static void info_space(const struct vmfs_fs *fs, struct vmfs_fs_info *info)
{
	const uint64_t since = vmfs_volume_full_since(fs->vol);

	info->spare_journal = fs->journaling && !fs->journal.r;
	info->lun_full = since;
	info->lun_full_ms = since ? (clock_boot_ns() - since) / 1000000 : 0;
	info->waits_for_space = fs_waits_for_space(fs);
}

void native_get_info(const struct vmfs_fs *fs, struct vmfs_fs_info *info)
{
	*info = (struct vmfs_fs_info){
		.version = fs->g.version,
		.major = fs->g.major,
		.minor = fs->g.minor,
		.fs_uuid = fs->desc.uuid,
		.volume_uuid = fs->desc.volume_uuid,
		.host_uuid = fs->desc.host_uuid,
		.creation_time = fs->desc.creation_time,
		.volume_bytes = fs->g.volume_bytes,
		.block_bytes = fs->g.bs,
		.sub_block_bytes = fs->g.sb_bytes,
		.max_file_bytes = fs->g.max_file_bytes,
		.read_only = !fs->host,
		.esxi_used = atomic_load(&fs->esxi_used),
		.needs_adoption = atomic_load(&fs->needs_adoption),
		.shared = fs->turn.shared,
		.why_read_only = fs->g.why_read_only,
		.needs_recovery = fs->needs_recovery,
		.ndevs = vmfs_volume_ndevs(fs->vol),
	};
	pthread_mutex_lock((pthread_mutex_t *)(uintptr_t)&fs->icache_mtx);
	memcpy(info->label, fs->desc.label, sizeof(info->label));
	pthread_mutex_unlock((pthread_mutex_t *)(uintptr_t)&fs->icache_mtx);
	unmap_get_info(fs, &info->unmap);
	if (fs->host) {
		info->slot = lkm_slot_index(fs->host);
		lkm_owner(fs->host, &info->owner);
		info_fencing(fs, info);
		info_space(fs, info);
		info->recovery_failures = lkm_recovery_failures(fs->host, &info->recovery_slot);
	}
}

struct vmfs_volume *native_get_volume(struct vmfs_fs *fs) { return fs->vol; }
const struct vmfs_geom *vmfs_get_geom(const struct vmfs_fs *fs) { return &fs->g; }

#define POLL_NS 1000000000u             /* beside other hosts their notes aren't read more often */
#define POLL_PEERS 16u                  /* those of more hosts are left to the thread */

/* @thorough: doubted headers are read first. */
static int count(struct vmfs_fs *fs, enum vmfs_res_kind kind, bool thorough, uint64_t *total, uint64_t *free,
		 struct err *err)
{
	struct res *r = &fs->res[kind];
	int rc;

	*total = *free = 0;
	if (!r->present)
		return 0;
	rc = thorough ? res_count_doubted(r, err) : res_count_once(r, err);
	if (rc)
		return rc;
	pthread_mutex_lock(&r->mtx);
	*total = r->h.num_resources;
	*free = r->free_total;
	pthread_mutex_unlock(&r->mtx);
	return 0;
}

static int statfs_once(struct vmfs_fs *fs, struct vmfs_statfs *st, struct err *err)
{
	TURN_AUTO use = { 0 };
	int rc = turn_enter(&use, fs, err);
	bool thorough;

	if (rc)
		return rc;
	fs_follow_growth(fs, false);
	space_follow_peers(fs, fs->space.running && fs->space.npeers > POLL_PEERS ? UINT64_MAX : POLL_NS);
	thorough = !fs->space.running || space_doubted_bytes(fs) <= SPACE_CHEAP_BYTES;
	if (!thorough || fs->space.may_have_grown)
		space_wake(fs);
	*st = (struct vmfs_statfs){ .block_bytes = fs->g.bs, .name_max = VMFS_NAME_MAX };
	rc = count(fs, VMFS_RES_FB, thorough, &st->blocks, &st->blocks_free, err);
	if (!rc)
		rc = count(fs, VMFS_RES_SB, thorough, &st->sub_blocks, &st->sub_blocks_free, err);
	if (!rc)
		rc = count(fs, VMFS_RES_FD, thorough, &st->files, &st->files_free, err);
	if (!rc)
		rc = count(fs, VMFS_RES_PB, thorough, &st->pointer_blocks, &st->pointer_blocks_free, err);
	if (!rc)
		st->blocks_free += fs->lfbs[RES_LFB_FREE] * fs->res[VMFS_RES_FB].h.r_per_c;
	return rc;
}

int native_statfs(struct vmfs_fs *fs, struct vmfs_statfs *st, struct err *err)
{
	if (fs->catalog) {
		catalog_statfs(fs, st);
		return 0;
	}
	return (int)COH_RUN(fs, err, statfs_once(fs, st, err));
}

static int details_once(struct vmfs_fs *fs, struct vmfs_statfs_details *d, struct err *err)
{
	TURN_AUTO use = { 0 };
	const int rc = turn_enter(&use, fs, err);

	if (rc)
		return rc;
	*d = (struct vmfs_statfs_details){
		.large_blocks = fs->res[VMFS_RES_LFB].h.num_resources,
		.large_blocks_used = fs->lfbs[RES_LFB_USED],
		.large_blocks_split = fs->lfbs[RES_LFB_SPLIT],
		.metadata_bytes = fs->g.fdc_base + fs->fbb.length + fs->fdc.length + fs->pbc.length + fs->sbc.length +
				  fs->pb2.length + fs->jbc.length,
	};
	return count(fs, VMFS_RES_PB2, true, &d->secondary_blocks, &d->secondary_blocks_free, err);
}

int native_statfs_details(struct vmfs_fs *fs, struct vmfs_statfs_details *d, struct err *err)
{
	return (int)COH_RUN(fs, err, details_once(fs, d, err));
}

uint64_t native_free_bytes_hint(struct vmfs_fs *fs)
{
	struct res *r = &fs->res[VMFS_RES_FB];
	uint64_t bytes = UINT64_MAX;

	pthread_mutex_lock(&r->mtx);
	if (r->count)
		bytes = (r->free_total + fs->lfbs[RES_LFB_FREE] * r->h.r_per_c) * fs->g.bs;
	pthread_mutex_unlock(&r->mtx);
	return bytes;
}

enum vmfs_lease native_lease(const struct vmfs_fs *fs)
{
	struct lkm_status st;

	if (!fs->host || lkm_lease_ok(fs->host))
		return VMFS_LEASE_OK;
	lkm_status(fs->host, &st);
	return st.state >= LKM_FENCED ? VMFS_LEASE_LOST : VMFS_LEASE_LAPSED;
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Opens and closes a share, and says what it is. */
#include <nettle/sha2.h>
#include <stdio.h>
#include <string.h>

#include "common/checked.h"
#include "common/clock.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/str.h"
#include "nfs/fs/share.h"

#define LOCK_TIMEOUT_MS 5000u /* a heartbeat gets a second connection within its lease */
#define FILE_TIMEOUT_MS 30000u
#define SILENCE_NS (8000 * NAS_MS) /* a read-only mount then reports a lapse */
#define STATFS_BLOCK 4096u

/* ---- what it is ---- */

/* Until the adoption has stored it, each host derives the same UUID from the address. */
static struct vuuid uuid_of(const struct nas_share *s)
{
	struct vuuid uuid = s->state.uuid;
	struct sha256_ctx hash;

	if (s->state.exists)
		return uuid;
	sha256_init(&hash);
	sha256_update(&hash, strcspn(s->url.text, "?"), (const uint8_t *)s->url.text);
	sha256_digest(&hash, sizeof(uuid.b), uuid.b);
	return uuid;
}

static void put_fencing(struct lkm *host, struct vmfs_fs_info *info)
{
	struct lkm_fencing fencing;

	lkm_fencing(host, &fencing);
	info->fence = "owner";
	info->beat_ms = fencing.beat_ms;
	info->submit_ms = fencing.submit_ms;
	info->lease_ms = fencing.lease_ms;
	info->slot = lkm_slot_index(host);
	lkm_owner(host, &info->owner);
	info->recovery_failures = lkm_recovery_failures(host, &info->recovery_slot);
}

static void get_info(const struct vmfs_fs *fs, struct vmfs_fs_info *info)
{
	const struct nas_share *s = share_of(fs);
	const struct nas_traffic *t = nas_connection_traffic(s->files);
	const char *label = path_basename(s->url.path);

	*info = (struct vmfs_fs_info){
		.fs_uuid = uuid_of(s),
		.block_bytes = NAS_BLOCK_BYTES,
		.max_file_bytes = s->limits.file_bytes,
		.read_only = !s->host,
		.shared = s->host,
		.why_read_only = s->why_read_only.cause ? s->why_read_only.msg : NULL,
		.esxi_used = true,
		.needs_adoption = !s->state.exists,
		.share = { s->url.text, s->params.alias, t->connected, t->losses, t->requests, t->read_bytes,
			   t->written_bytes, t->wait_ns, nas_device_of(s) },
	};
	snprintf(info->label, sizeof(info->label), "%.127s", *label ? label : s->url.server);
	if (s->host)
		put_fencing(s->host, info);
}

static int get_space(struct vmfs_fs *fs, struct vmfs_statfs *st, struct err *err)
{
	struct nas_share *s = share_of(fs);
	struct nas_space space;
	const int r =
		nas_ask(s, &(struct nas_call){ .procedure = NAS_FSSTAT, .handle = &s->root->handle, .buf = &space },
			"cannot read the free space", err);

	if (r)
		return r;
	*st = (struct vmfs_statfs){
		.block_bytes = STATFS_BLOCK,
		.blocks = space.bytes / STATFS_BLOCK,
		.blocks_free = min_u64(space.free_bytes, space.bytes) / STATFS_BLOCK,
		.files = space.files,
		.files_free = space.free_files,
		.name_max = s->state.name_bytes,
	};
	return 0;
}

/* ---- the lease ---- */

static enum vmfs_lease get_lease(const struct vmfs_fs *fs)
{
	struct nas_share *s = share_of(fs);
	const uint64_t answered_ns = nas_connection_traffic(s->files)->answered_ns;

	if (!s->host && s->is_out)
		return VMFS_LEASE_LOST;
	if (!s->host)
		return clock_boot_ns() < answered_ns + SILENCE_NS ? VMFS_LEASE_OK : VMFS_LEASE_LAPSED;
	if (lkm_lease_ok(s->host))
		return VMFS_LEASE_OK;
	return lkm_over(s->host, NULL) ? VMFS_LEASE_LOST : VMFS_LEASE_LAPSED;
}

static int check_lease(struct vmfs_fs *fs, struct err *err)
{
	return nas_await_lease(share_of(fs), NAS_CANCELLABLE, err);
}

static struct lkm *get_host(struct vmfs_fs *fs)
{
	return share_of(fs)->host;
}

static void get_host_status(struct vmfs_fs *fs, struct lkm_status *st)
{
	lkm_status(share_of(fs)->host, st);
}

static void refuse_waits(struct vmfs_fs *fs, bool refuse)
{
	share_of(fs)->refuses_waits = refuse;
}

static void set_quit_flag(struct vmfs_fs *fs, const _Atomic bool *flag)
{
	share_of(fs)->quit = flag;
}

static void set_turn_ops(struct vmfs_fs *fs, const struct vmfs_turn_ops *ops, void *ctx)
{
	struct nas_share *s = share_of(fs);

	pthread_mutex_lock(&s->turn_mutex);
	s->turn_ops = ops;
	s->turn_ctx = ctx;
	pthread_mutex_unlock(&s->turn_mutex);
}

static void on_over(void *ctx, const struct err *why)
{
	struct nas_share *s = ctx;

	(void)why;
	s->is_out = true;
	pthread_mutex_lock(&s->turn_mutex);
	if (s->turn_ops && s->turn_ops->fenced)
		s->turn_ops->fenced(s->turn_ctx);
	pthread_mutex_unlock(&s->turn_mutex);
}

/* A fenced host has no journal, so its slot can be freed at once. */
static int free_slot(struct nas_share *s, const struct lkm_host *dead, struct err *err)
{
	const int r = lkm_recover_end(s->host, dead, err);

	if (r)
		lkm_recover_failed(s->host, dead);
	else
		nas_lists_collect(&s->state);
	return r;
}

static void on_dead(void *ctx, const struct lkm_host *dead)
{
	struct nas_share *s = ctx;
	struct err err;

	/* Events can come before lkm_join() has returned. */
	while (!s->host)
		(void)nas_pause(s, NAS_UNTIL_OUT, 10, NULL);
	if (free_slot(s, dead, &err))
		log_warn("nfs", "cannot free slot %u: %s", dead->slot, err.msg);
}

/* Those that fail here are recovered later, by any host. */
static void recover_predecessors(struct nas_share *s)
{
	MEM_AUTO struct lkm_host *dead = NULL;
	const int n = lkm_dead_hosts(s->host, &dead, NULL);

	for (int i = 0; i < n; i++)
		if (!lkm_recover_begin(s->host, &dead[i], NULL))
			(void)free_slot(s, &dead[i], NULL);
	nas_lists_collect(&s->state);
}

static int join(struct nas_share *s, struct err *err)
{
	const struct lkm_params params = {
		.io = s->io,
		.region = nas_region,
		.beat_ms = s->params.beat_ms,
		.lease_ms = s->params.lease_ms,
		.mode = LKM_FENCE_PR,
		.event_ctx = s,
		.on_dead = on_dead,
		.on_over = on_over,
	};
	struct lkm *host;
	int r;

	s->state.writes = true;
	r = nas_new_user(&s->state, &s->user, err);
	if (!r)
		r = lkm_join(&params, &host, err);
	s->state.writes = !r;
	if (r)
		return r;
	s->host = host;
	recover_predecessors(s);
	return 0;
}

/* ---- opening and closing ---- */

static int close_share(struct vmfs_fs *fs, struct err *err)
{
	struct nas_share *s = share_of(fs);
	int r = 0;

	nas_keeper_stop(s);
	if (s->host && (s->is_dirty || s->is_out)) {
		r = lkm_over(s->host, err)
			    ?: err_set(err, ERR_FENCED,
				       "this host has given up the share; the next host to use it fences it");
		lkm_abandon(s->host);
	} else if (s->host) {
		r = lkm_leave(s->host, err);
	}
	bio_close(nas_device_of(s));
	nas_nodes_prune(s, true);
	nas_connection_free(s->files);
	nas_connection_free(s->locks);
	mem_free(s);
	return r;
}

static const struct vmfs_backend backend = {
	.close = close_share,
	.get_info = get_info,
	.statfs = get_space,
	.lease = get_lease,
	.lease_check = check_lease,
	.refuse_waits = refuse_waits,
	.quit_flag = set_quit_flag,
	.set_turn_ops = set_turn_ops,
	.get_host = get_host,
	.host_status = get_host_status,
	.iget = nas_iget,
	.iget_key = nas_iget_key,
	.igrab = nas_igrab,
	.iput = nas_iput,
	.inode_id = nas_inode_id,
	.inode_key = nas_inode_key,
	.getattr = nas_getattr,
	.attr_known = nas_attr_known,
	.setattr = nas_setattr,
	.lookup = nas_lookup_node,
	.create = nas_create,
	.create_held = nas_create_held,
	.mkdir = nas_mkdir,
	.symlink = nas_symlink,
	.readlink = nas_readlink,
	.unlink = nas_unlink,
	.rmdir = nas_rmdir,
	.rename = nas_rename,
	.readdir = nas_readdir,
	.read = nas_read,
	.write_many = nas_write_many,
	.append = nas_append,
	.place = nas_place,
	.fallocate = nas_fallocate,
	.map = nas_map,
	.seek_data = nas_seek_data,
	.seek_hole = nas_seek_hole,
	.hold = nas_hold,
	.unhold = nas_unhold,
	.is_held = nas_is_held,
	.hold_shared = nas_hold_shared,
	.unhold_shared = nas_unhold_shared,
	.content_version = nas_content_version,
	.file_holder = nas_file_holder,
	.file_readers = nas_file_readers,
	.handover_address = nas_handover_address,
	.handover_hold = nas_handover_hold,
	.handover_share = nas_handover_share,
	.handover_offer = nas_handover_offer,
	.handover_end = nas_handover_end,
};

static struct nas_share *new_share(const struct nas_url *url, const struct nas_params *params)
{
	struct nas_share *s = mem_zalloc(sizeof(*s));

	if (!s)
		return NULL;
	s->object.backend = &backend;
	s->url = *url;
	s->params = *params;
	s->mutex = s->turn_mutex = s->nodes.mutex = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
	s->changed = s->keeper_woken = (pthread_cond_t)PTHREAD_COND_INITIALIZER;
	s->io = nas_lkm_io(&s->state);
	return s;
}

/* Heartbeats and locks have their own connection, so that they do not wait behind data. */
static int open_connections(struct nas_share *s, const struct nas_export *export, struct err *err)
{
	struct nas_endpoint to = { .port = s->url.nfs_port, .gives_up = nas_has_given_up, .ctx = s };

	strcpy(to.address, export->address);
	to.timeout_ms = FILE_TIMEOUT_MS;
	s->files = nas_connection_new(&to);
	to.timeout_ms = LOCK_TIMEOUT_MS;
	s->locks = nas_connection_new(&to);
	return s->files && s->locks ? 0 : err_set(err, ERR_NOMEM, "cannot connect");
}

static int read_root(struct nas_share *s, const struct nas_handle *root, struct err *err)
{
	static const enum nas_procedure procedures[] = { NAS_FSINFO, NAS_PATHCONF, NAS_GETATTR };
	struct nas_call call = { .handle = root, .buf = &s->limits };

	for (size_t i = 0; i < ARRAY_LEN(procedures); i++) {
		call.procedure = procedures[i];
		if (nas_call(s->files, &call))
			return nas_explain(s->files, call.result, "cannot read the share", err);
	}
	s->limits.read_bytes = (uint32_t)min_u64(s->limits.read_bytes, NAS_BLOCK_BYTES);
	s->limits.write_bytes = (uint32_t)min_u64(s->limits.write_bytes, NAS_BLOCK_BYTES);
	s->limits.file_bytes = min_u64(s->limits.file_bytes, INT64_MAX);
	s->fsid = call.attr.fsid;
	if (!S_ISDIR(call.attr.mode))
		return err_set(err, ERR_NOT_DIR, "the share is not a directory");
	return nas_node_learn(s, root, &call.attr, NULL, NULL, &s->root, err);
}

static int connect_share(struct nas_share *s, struct err *err)
{
	struct nas_export export;
	int r = nas_export_find(&s->url, &export, err);

	if (!r)
		r = open_connections(s, &export, err);
	if (!r)
		r = read_root(s, &export.root, err);
	if (!r)
		r = nas_state_init(&s->state, s->locks, s->url.path, s->limits.name_bytes, err);
	return r;
}

static int adopt(struct nas_share *s, struct err *err)
{
	const struct vuuid uuid = uuid_of(s);
	const struct nas_handle *root = &s->root->handle;
	int r = nas_check_nesting(s->files, &s->url, root, err);

	if (!r)
		r = nas_probe(&s->state, root, NULL, NULL, err);
	if (!r)
		r = nas_state_create(&s->state, root, &uuid, err);
	if (r)
		return r;
	/* Of two overlapping shares that are adopted at once, at least one sees the other now. */
	r = nas_check_nesting(s->files, &s->url, root, err);
	if (r)
		nas_state_discard(&s->state, root);
	return r;
}

/* The lists of a copy have handles of the original's files, which a fence would take from their hosts. */
static int refuse_copy(const struct nas_share *s, struct err *err)
{
	return err_set(
		err, ERR_REFUSED,
		"the share is read-only, because it is a copy of the datastore %s or has been moved; once no host "
		"writes to it, delete its directory " NAS_DIRECTORY " on the server, and adopt it",
		s->state.original);
}

static int begin_writing(struct nas_share *s, struct err *err)
{
	int r = s->state.exists ? 0 : adopt(s, err);

	if (!r && *s->state.original)
		r = refuse_copy(s, err);
	if (!r && s->state.version != NAS_VERSION)
		r = err_set(err, ERR_REFUSED,
			    "a later release has written version %u of " NAS_DIRECTORY "; update this host",
			    s->state.version);
	if (!r)
		r = nas_probe(&s->state, &s->state.temporary, NULL, NULL, err);
	return r ? r : join(s, err);
}

static int set_access(struct nas_share *s, struct err *err)
{
	struct err *why = &s->why_read_only;
	int r;

	if (*s->state.original && s->params.access == NAS_ADOPT)
		return refuse_copy(s, err);
	if (*s->state.original) {
		(void)refuse_copy(s, why);
		return 0;
	}
	if (!s->state.exists && s->params.access != NAS_ADOPT) {
		(void)err_set(
			why, ERR_REFUSED,
			"the share is read-only until it is adopted, because ESXi cannot be fenced; unregister its VMs "
			"there, and run 'hv datastore adopt', or mount it with -o adopt");
		return 0;
	}
	if (s->params.access == NAS_READ_ONLY)
		return 0;
	r = begin_writing(s, why);
	if (!r)
		err_clear(why);
	if (s->params.access == NAS_AS_POSSIBLE && (r == -EPERM || r == -EROFS || r == -ENOSPC))
		return 0;
	if (r && err)
		*err = *why;
	return r;
}

int nas_open(const struct nas_url *url, const struct nas_params *params, struct vmfs_fs **fs, struct err *err)
{
	struct nas_share *s = new_share(url, params);
	int r;

	if (!s)
		return err_set(err, ERR_NOMEM, "%s", url->text);
	r = connect_share(s, err);
	if (!r)
		r = nas_state_load(&s->state, &s->root->handle, err);
	if (!r)
		r = set_access(s, err);
	if (!r && s->host)
		r = nas_device_open(s, err);
	if (!r)
		r = nas_keeper_start(s, err);
	if (r) {
		err_wrap(err, "%s", url->text);
		(void)close_share((struct vmfs_fs *)s, NULL);
		return r;
	}
	*fs = (struct vmfs_fs *)s;
	return 0;
}

int nas_qualify(const struct nas_url *url, nas_verdict_fn *verdict, void *ctx, struct err *err)
{
	struct nas_share *s = new_share(url, &(struct nas_params){ 0 });
	int r;

	if (!s)
		return err_set(err, ERR_NOMEM, "%s", url->text);
	r = connect_share(s, err);
	if (!r)
		r = nas_probe(&s->state, &s->root->handle, verdict, ctx, err);
	if (r)
		err_wrap(err, "%s", url->text);
	(void)close_share((struct vmfs_fs *)s, NULL);
	return r;
}

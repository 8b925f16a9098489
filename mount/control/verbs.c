/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The table of verbs, and those that report. */
#include "mount/private.h"

#include <string.h>

#include "common/checked.h"
#include "common/mem.h"
#include "vmfs/ondisk/fmt_fd.h"
#include "mount/state/rdm.h"
#include "mount/state/views.h"
#include "vmfs/admin/stats.h"
#include "vmfs/lvm/volume.h"

static const struct verb verbs[] = {
	{ "info", false, verb_info },
	{ "df", false, verb_df },
	{ "ls", false, verb_ls },
	{ "stat", false, verb_stat },
	{ "cat", false, verb_cat },
	{ "get", false, verb_get },
	{ "salvage", false, verb_salvage },
	{ "losses", false, verb_losses },
	{ "dump", false, verb_dump },
	{ "heartbeats", false, verb_heartbeats },
	{ "hosts", false, verb_hosts },
	{ "locks", false, verb_locks },
	{ "holder", false, verb_holder },
	{ "readers", false, verb_readers },
	{ "references", false, verb_references },
	{ "stats", false, verb_stats },
	{ "sync", false, verb_sync },
	{ "export", false, verb_export },
	{ "unexport", false, verb_unexport },
	{ "export-change", false, verb_export_change },
	{ "export-verify", false, verb_export_verify },
	{ "exports", false, verb_exports },
	{ "health", false, verb_health },
	{ "view", false, verb_view },
	{ "handover", true, verb_handover },
	{ "disk", true, verb_disk },
	{ "freeze", true, verb_freeze },
	{ "put", true, verb_put },
	{ "mkdir", true, verb_mkdir },
	{ "symlink", true, verb_symlink },
	{ "rdm", true, verb_rdm },
	{ "setattr", true, verb_setattr },
	{ "rm", true, verb_rm },
	{ "grow", true, verb_grow },
	{ "unlock", true, verb_unlock },
	{ "reclaim", true, verb_reclaim },
	{ "unmap", false, verb_unmap },
	{ "set-unmap", true, verb_set_unmap },
	{ "relabel", true, verb_relabel },
};

static const struct verb *find(const char *name)
{
	for (size_t i = 0; i < ARRAY_LEN(verbs); i++)
		if (strcmp(verbs[i].name, name) == 0)
			return &verbs[i];
	return NULL;
}

/* These read the structures of a volume.  The library refuses those that change them. */
static bool inspects_vmfs(const struct verb *v)
{
	return v->run == verb_dump || v->run == verb_locks || v->run == verb_hosts || v->run == verb_heartbeats ||
	       v->run == verb_salvage || v->run == verb_grow;
}

void verb_put_kind(const struct vmfs_fs_info *info, json_t *o)
{
	js_str(o, "kind", info->share.url ? "nfs" : "vmfs");
	if (info->share.alias)
		js_str(o, "alias", info->share.alias);
	if (info->share.url && info->why_read_only)
		js_str(o, "why_read_only", info->why_read_only);
}

bool verb_writes(const char *name)
{
	const struct verb *v = find(name);

	return v && v->writes;
}

int verb_run(struct verb_env *env, const char *name, const json_t *args, int fd, json_t **result,
	     struct err *err)
{
	const struct verb *v = find(name);
	struct vmfs_fs_info info;
	json_t *res;
	int r;

	if (!v)
		return err_set(err, ERR_UNSUPPORTED, "there is no command \"%s\"", name);
	if (args && !json_is_object(args))
		return err_set(err, ERR_INVALID, "%s: arguments are not an object", name);
	vmfs_get_info(env->fs, &info);
	if (info.share.url && inspects_vmfs(v))
		return err_set(err, ERR_UNSUPPORTED, "%s: %s is an NFS share, and this command needs VMFS", name,
			       info.share.url);
	if (info.share.url && v->writes && info.why_read_only)
		return err_set(err, ERR_REFUSED, "%s: %s", name, info.why_read_only);
	if (v->writes && info.read_only && info.needs_adoption)
		return vmfs_refuse_unadopted(err);
	if (v->writes && info.read_only)
		return err_set(err, ERR_READ_ONLY, "%s: the volume is open read-only", name);
	res = json_object();
	if (!res)
		return err_set(err, ERR_NOMEM, "%s", name);
	r = v->run(env, args, fd, res, err);
	if (r < 0) {
		json_decref(res);
		return r;
	}
	*result = res;
	return 0;
}

static void put_fencing(json_t *o, const struct vmfs_fs_info *i)
{
	js_str(o, "mode", i->fence);
	js_str(o, "watchdog", i->watchdog ? i->watchdog : "none");
	if (i->forced)
		js_str(o, "forced", i->forced);
	js_u64(o, "beat_ms", i->beat_ms);
	js_u64(o, "submit_ms", i->submit_ms);
	js_u64(o, "watchdog_ms", i->watchdog_ms);
	js_u64(o, "io_ms", i->io_ms);
	js_u64(o, "lease_ms", i->lease_ms);
}

static void put_state(json_t *res, struct vmfs_fs *fs)
{
	struct lkm_status st;

	vmfs_host_status(fs, &st);
	js_str(res, "host_state", lkm_state_to_str(st.state));
	if (st.state == LKM_SUSPENDED)
		js_u64(res, "suspended_ms", st.suspended_ms);
	if (st.state != LKM_OK)
		js_str(res, "host_trouble", st.why ? st.why : st.trouble);
}

int verb_info(struct verb_env *env, const json_t *args, int fd, json_t *res, struct err *err)
{
	struct vmfs_volume *vol = vmfs_get_volume(env->fs);
	struct vmfs_fs_info i;
	json_t *devs;

	(void)args;
	(void)fd;
	(void)err;
	vmfs_get_info(env->fs, &i);
	verb_put_kind(&i, res);
	js_u64(res, "version", i.version);
	js_u64(res, "major", i.major);
	js_u64(res, "minor", i.minor);
	js_str(res, "label", i.label);
	js_uuid(res, "uuid", &i.fs_uuid);
	js_uuid(res, "volume_uuid", &i.volume_uuid);
	js_uuid(res, "host_uuid", &i.host_uuid);
	js_u64(res, "created", i.creation_time);
	js_u64(res, "size", i.volume_bytes);
	js_u64(res, "block_size", i.block_bytes);
	js_u64(res, "sub_block_size", i.sub_block_bytes);
	js_u64(res, "max_file_size", i.max_file_bytes);
	js_bool(res, "read_only", i.read_only);
	js_bool(res, "needs_recovery", i.needs_recovery);
	js_bool(res, "esxi_used", i.esxi_used);
	js_bool(res, "needs_adoption", i.needs_adoption);
	if (!i.read_only)
		js_bool(res, "shared", i.shared);
	if (i.fence) {
		js_u64(res, "slot", i.slot);
		js_uuid(res, "owner", &i.owner);
		put_state(res, env->fs);
		js_bool(res, "lun_full", i.lun_full);
		js_bool(res, "spare_journal", i.spare_journal);
	}
	if (i.fence)
		put_fencing(js_obj(res, "fencing"), &i);
	verb_put_unmap(env, &i, js_obj(res, "unmap"));
	devs = js_arr(res, "devices");
	for (int k = 0; k < vmfs_volume_ndevs(vol); k++) {
		const struct bio_info *bi = bio_info(vmfs_volume_dev(vol, k));
		const struct lvm_dev *ld = vmfs_volume_lvm_dev(vol, k);
		json_t *d = js_add(devs);

		js_str(d, "path", bi->name);
		js_u64(d, "size", bi->size_bytes);
		js_u64(d, "sector_size", bi->sector_size);
		js_u64(d, "partition_offset", vmfs_volume_partition_off(vol, k));
		js_uuid(d, "device_uuid", &ld->dev_id);
		js_str(d, "engine", bio_engine_to_str(bi->engine));
		js_str(d, "atomic", bio_atomic_to_str(bi->atomic));
		js_bool(d, "fencing", bi->can_fence);
		js_bool(d, "lio", bi->caw_fragile);
		js_str(d, "write_cache", bio_cache_to_str(bi->write_cache));
	}
	return 0;
}

static int put_details(struct vmfs_fs *fs, json_t *res, struct err *err)
{
	struct vmfs_statfs_details d;
	const int r = vmfs_statfs_details(fs, &d, err);

	if (r)
		return r;
	js_u64(res, "secondary_pointer_blocks", d.secondary_blocks);
	js_u64(res, "secondary_pointer_blocks_free", d.secondary_blocks_free);
	js_u64(res, "large_blocks", d.large_blocks);
	js_u64(res, "large_blocks_used", d.large_blocks_used);
	js_u64(res, "large_blocks_split", d.large_blocks_split);
	js_u64(res, "metadata_size", d.metadata_bytes);
	return 0;
}

int verb_df(struct verb_env *env, const json_t *args, int fd, json_t *res, struct err *err)
{
	struct vmfs_statfs s;
	struct vmfs_fs_info i;
	int r = vmfs_statfs(env->fs, &s, err);

	(void)fd;
	if (r)
		return r;
	vmfs_get_info(env->fs, &i);
	js_str(res, "label", i.label);
	js_uuid(res, "uuid", &i.fs_uuid);
	js_u64(res, "size", s.blocks * s.block_bytes);
	js_u64(res, "used", (s.blocks - s.blocks_free) * s.block_bytes);
	js_u64(res, "free", s.blocks_free * s.block_bytes);
	js_u64(res, "block_size", s.block_bytes);
	js_u64(res, "blocks", s.blocks);
	js_u64(res, "blocks_free", s.blocks_free);
	js_u64(res, "sub_block_size", i.sub_block_bytes);
	js_u64(res, "sub_blocks", s.sub_blocks);
	js_u64(res, "sub_blocks_free", s.sub_blocks_free);
	js_u64(res, "files", s.files);
	js_u64(res, "files_free", s.files_free);
	js_u64(res, "pointer_blocks", s.pointer_blocks);
	js_u64(res, "pointer_blocks_free", s.pointer_blocks_free);
	return arg_bool(args, "details") ? put_details(env->fs, res, err) : 0;
}

int verb_sync(struct verb_env *env, const json_t *args, int fd, json_t *res, struct err *err)
{
	struct vmfs_fs_info i;
	int r, synced;

	(void)args;
	(void)fd;
	(void)res;
	vmfs_get_info(env->fs, &i);
	if (i.read_only)
		return 0;
	r = vmfs_await_streams(env->fs, err);
	synced = vmfs_sync(env->fs, r ? NULL : err);
	return r ? r : synced;
}

static void put_link(json_t *o, struct vmfs_inode *inode, const struct vmfs_attr *a)
{
	char *target = NULL;
	struct err err;

	if (a->type != VMFS_T_SYMLINK)
		return;
	if (vmfs_readlink(inode, &target, &err) >= 0)
		js_str(o, "target", target);
	else
		js_str(o, "error", err.msg);
	mem_free(target);
}

/* One entry with its attributes; an object that can't be read keeps its name and says so. */
static void ls_entry(struct verb_env *env, const char *name, uint32_t id, uint32_t generation,
		     enum vmfs_file_type type, json_t *list)
{
	struct err err;
	struct vmfs_inode *inode;
	struct vmfs_attr a;
	json_t *o = js_add(list);
	int r = vmfs_iget(env->fs, id, generation, &inode, &err);

	js_str(o, "name", name);
	if (!r) {
		r = vmfs_getattr(inode, &a, &err);
		if (!r) {
			js_attr(o, &a);
			put_link(o, inode, &a);
			if (a.type == VMFS_T_RDM)
				rdm_describe(inode, env->root, false, o);
		}
		vmfs_iput(inode, 1);
	}
	if (r) {
		js_str(o, "type", vmfs_type_name(type));
		js_hex(o, "id", id);
		js_str(o, "error", err.msg);
	}
}

/* A directory's names (all of them, without . and .. unless "all"), or the one object itself. */
int verb_ls(struct verb_env *env, const json_t *args, int fd, json_t *res, struct err *err)
{
	bool all = arg_bool(args, "all"), self = arg_bool(args, "directory");
	struct vmfs_dirlist *list = NULL;
	struct vmfs_inode *inode;
	struct vmfs_attr a;
	struct err damage;
	json_t *entries;
	int r = arg_path(env, args, "path", !self, &inode, err);

	(void)fd;
	if (r)
		return r;
	r = vmfs_getattr(inode, &a, err);
	if (r)
		goto out;
	entries = js_arr(res, "entries");
	js_str(res, "type", vmfs_type_name(a.type));
	if (self || !S_ISDIR(a.mode)) {
		char path[ARG_PATH_MAX] = "";

		arg_str(args, "path", true, path, sizeof(path), NULL);
		js_bool(res, "is_directory", false);
		ls_entry(env, path, a.id, a.generation, a.type, entries);
		goto out;
	}
	js_bool(res, "is_directory", true);
	r = vmfs_readdir(inode, &list, err);
	if (r) {
		err_wrap(err, "%s", json_string_value(json_object_get(args, "path")) ?: "directory");
		goto out;
	}
	if (vmfs_dirlist_verify(inode, list, &damage))
		js_str(res, "error", damage.msg);
	for (size_t i = all ? 0 : 2; i < vmfs_dirlist_count(list); i++) {
		struct vmfs_dirlist_entry e;

		vmfs_dirlist_get(list, i, &e);
		ls_entry(env, e.name, e.id, e.generation, e.type, entries);
	}
	vmfs_dirlist_free(list);
out:
	vmfs_iput(inode, 1);
	return r;
}

static const char *ext_kind(enum vmfs_extent_kind k)
{
	switch (k) {
	case VMFS_EXT_HOLE:
		return "hole";
	case VMFS_EXT_DATA:
		return "data";
	case VMFS_EXT_TBZ:
		return "to-be-zeroed";
	case VMFS_EXT_RESIDENT:
		return "resident";
	}
	return "unknown";
}

#define STAT_EXTENTS 4096u              /* most that are listed */

static int stat_extents(struct vmfs_inode *inode, const struct vmfs_attr *a, json_t *res,
			struct err *err)
{
	json_t *list = js_arr(res, "extents");
	uint64_t off = 0;

	while (off < a->size && json_array_size(list) < STAT_EXTENTS) {
		struct vmfs_extent ext[64];
		int n = vmfs_map(inode, off, a->size - off, ext, (int)ARRAY_LEN(ext), err);

		if (n <= 0)
			return n;
		for (int i = 0; i < n; i++) {
			json_t *o = js_add(list);

			js_str(o, "kind", ext_kind(ext[i].kind));
			js_u64(o, "offset", ext[i].file_off);
			js_u64(o, "length", ext[i].len);
			if (ext[i].kind == VMFS_EXT_DATA || ext[i].kind == VMFS_EXT_TBZ)
				js_u64(o, "volume_offset", ext[i].volume_off);
		}
		off = ext[n - 1].file_off + ext[n - 1].len;
	}
	if (off < a->size)
		js_bool(res, "extents_truncated", true);
	return 0;
}

int verb_stat(struct verb_env *env, const json_t *args, int fd, json_t *res, struct err *err)
{
	struct vmfs_inode *inode;
	struct vmfs_attr a;
	int r = arg_path(env, args, "path", arg_bool(args, "follow"), &inode, err);

	(void)fd;
	if (r)
		return r;
	r = vmfs_getattr(inode, &a, err);
	if (!r) {
		js_attr(res, &a);
		if (vmfs_is_native(env->fs))
			js_str(res, "layout", vmfs_zla_to_str((enum vmfs_zla)a.zla));
		put_link(res, inode, &a);
		if (a.type == VMFS_T_RDM)
			rdm_describe(inode, env->root, true, res);
		else if (arg_bool(args, "extents"))
			r = stat_extents(inode, &a, res, err);
		mnt_rdm_describe_fencing(env->fs, res);
	}
	vmfs_iput(inode, 1);
	return r;
}

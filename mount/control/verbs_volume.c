/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Verbs that change the volume itself. */
#include "mount/private.h"

#include <strings.h>

#include "common/checked.h"
#include "common/mem.h"
#include "vmfs/ondisk/fmt_lvm.h"
#include "vmfs/lvm/volume.h"

/* The devices named in "extents", open as the volume's others are; returns how many. */
static int open_extents(struct vmfs_fs *fs, const json_t *args, struct bio_dev **devs, struct err *err)
{
	const struct bio_dev *head = vmfs_volume_dev(vmfs_get_volume(fs), 0);
	const json_t *list = json_object_get(args, "extents");
	size_t n = json_array_size(list), i;
	int r = 0;

	if (list && !json_is_array(list))
		return err_set(err, ERR_INVALID, "argument \"extents\" is not an array");
	if (n > LVM_MAX_DEVS)
		return err_set(err, ERR_INVALID, "%zu extents, a volume has at most %u", n,
			       LVM_MAX_DEVS);
	for (i = 0; i < n && !r; i++) {
		const char *path = json_string_value(json_array_get(list, i));

		if (!path || (path[0] != '/' && !bio_is_url(path)))
			r = err_set(err, ERR_INVALID, "argument \"extents\": entry %zu is neither an "
				    "absolute path nor a URL", i);
		else
			r = bio_open_like(head, path, &devs[i], err);
	}
	if (!r)
		return (int)n;
	for (i--; i > 0; i--)
		bio_close(devs[i - 1]);
	return r;
}

/* Bytes of the last extent's disk behind the partition that it lies in. */
static uint64_t behind_partition(struct vmfs_fs *fs)
{
	struct vmfs_volume *vol = vmfs_get_volume(fs);
	const struct vmfs_member *m = vmfs_volume_member(vol, vmfs_volume_ndevs(vol) - 1);

	return m->partition ? bio_info(m->dev)->size_bytes - (m->off + m->len) : 0;
}

int verb_grow(struct verb_env *env, const json_t *args, int fd, json_t *res, struct err *err)
{
	struct bio_dev *devs[LVM_MAX_DEVS];
	struct vmfs_grow_params p = {
		.extents = devs, .progress = env->progress,
		.partition = arg_bool(args, "partition"), .force = arg_bool(args, "force"),
		.bare = arg_bool(args, "bare"), .root = env->root,
	};
	struct vmfs_grow_result g = { 0 };
	int r = open_extents(env->fs, args, devs, err);

	(void)fd;
	if (r < 0)
		return r;
	p.nextents = r;
	r = vmfs_grow(env->fs, &p, &g, err);
	for (int i = 0; i < p.nextents && !g.taken; i++)
		bio_close(devs[i]);
	if (r)
		return r;
	js_u64(res, "old_size", g.old_bytes);
	js_u64(res, "size", g.new_bytes);
	js_u64(res, "old_blocks", g.old_blocks);
	js_u64(res, "blocks", g.new_blocks);
	js_u64(res, "devices", (uint64_t)g.ndevs);
	js_u64(res, "behind_partition", behind_partition(env->fs));
	return 0;
}

int verb_unlock(struct verb_env *env, const json_t *args, int fd, json_t *res, struct err *err)
{
	unsigned n;
	int r = vmfs_break_lvm_lock(env->fs, &n, err);

	(void)args;
	(void)fd;
	js_u64(res, "extents", n);
	return r;
}

int verb_reclaim(struct verb_env *env, const json_t *args, int fd, json_t *res, struct err *err)
{
	uint64_t unit = 0, bytes = 0;
	int r = arg_u64(args, "unit", false, &unit, err);

	(void)fd;
	if (!r && unit > UINT32_MAX)
		r = err_set(err, ERR_INVALID, "argument \"unit\": too many blocks");
	if (!r)
		r = vmfs_reclaim(env->fs, (unsigned)unit, env->progress, &bytes, err);
	js_u64(res, "bytes", bytes);
	return r;
}

static const char *const unmap_priorities[] = { "none", "low", "medium", "high" };

void verb_put_unmap(const struct verb_env *env, const struct vmfs_fs_info *info, json_t *o)
{
	const struct vmfs_unmap_info *u = &info->unmap;

	js_str(o, "priority", unmap_priorities[u->priority]);
	js_u64(o, "volume_rate_mib_s", u->volume_rate);
	if (!env->mnt || !info->fence)
		return;
	js_bool(o, "supported", u->supported);
	js_u64(o, "rate_mib_s", u->rate);
	js_u64(o, "queued_bytes", u->queued_bytes);
	js_u64(o, "unmapped_bytes", u->unmapped_bytes);
}

int verb_unmap(struct verb_env *env, const json_t *args, int fd, json_t *res, struct err *err)
{
	struct vmfs_fs_info info;
	int r = vmfs_reload_unmap(env->fs, err);

	(void)args;
	(void)fd;
	vmfs_get_info(env->fs, &info);
	verb_put_unmap(env, &info, res);
	return r;
}

int verb_set_unmap(struct verb_env *env, const json_t *args, int fd, json_t *res, struct err *err)
{
	char name[64] = "";
	int r = arg_str(args, "priority", true, name, sizeof(name), err);

	if (r)
		return r;
	for (unsigned i = 0; i < ARRAY_LEN(unmap_priorities); i++)
		if (!strcasecmp(name, unmap_priorities[i]) || (i == VMFS_UNMAP_NONE && !strcasecmp(name, "off")))
			return vmfs_set_unmap(env->fs, i, err) ?: verb_unmap(env, args, fd, res, err);
	return err_set(err, ERR_INVALID, "unknown unmap priority \"%s\"; use none, low, medium or high", name);
}

int verb_relabel(struct verb_env *env, const json_t *args, int fd, json_t *res, struct err *err)
{
	struct vmfs_fs_info was, is;
	char label[256] = "";
	int r = arg_str(args, "label", true, label, sizeof(label), err);

	(void)fd;
	if (r)
		return r;
	vmfs_get_info(env->fs, &was);
	r = vmfs_set_label(env->fs, label, err);
	if (r)
		return r;
	vmfs_get_info(env->fs, &is);
	js_str(res, "old_label", was.label);
	js_str(res, "label", is.label);
	js_uuid(res, "uuid", &is.fs_uuid);
	return 0;
}

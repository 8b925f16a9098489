/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Verb disk: a virtual disk changes, whether a machine uses it or not.  One that is exported does so under its
 * machine; another one is opened for it.
 */
#include "mount/state/exports.h"

#include <string.h>

#include "common/str.h"
#include "mount/vdisk/vdisk_live.h"

struct asked {
	struct verb_env *env;
	const json_t *args;
	struct vdisk *disk;
	const struct progress *progress;
	json_t *res;
};

static void put_result(json_t *res, const struct vdisk_live_result *r)
{
	js_str(res, "disk", r->path);
	js_u64(res, "links", r->links);
	js_u64(res, "paused_us", r->paused_ns / 1000);
}

static int do_snapshot(struct asked *a, struct vdisk_live_result *r, struct err *err)
{
	char text[32] = "", child[ARG_PATH_MAX] = "";
	enum snap_format format = SNAP_F_THIN;          /* what suits the size */
	int rc = arg_str(a->args, "format", false, text, sizeof(text), err);

	if (!rc)
		rc = arg_str(a->args, "child", false, child, sizeof(child), err);
	if (!rc && text[0] && (snap_format_parse(text, &format) ||
			       (format != SNAP_F_COWD && format != SNAP_F_SESPARSE)))
		rc = err_set(err, ERR_INVALID, "format '%s': vmfssparse or sesparse", text);
	return rc ? rc : vdisk_live_snapshot(a->disk, format, child[0] ? child : NULL, r, err);
}

static int do_consolidate(struct asked *a, struct vdisk_live_result *r, struct err *err)
{
	char link[ARG_PATH_MAX] = "";
	int rc = arg_str(a->args, "link", false, link, sizeof(link), err);

	if (!rc)
		rc = vdisk_live_fold(a->disk, link[0] ? link : NULL, arg_bool(a->args, "own"), a->progress, r, err);
	js_u64(a->res, "copied_bytes", r->copied_bytes);
	js_u64(a->res, "mirrored_bytes", r->mirrored_bytes);
	return rc;
}

static int do_check_merge(struct asked *a, struct vdisk_live_result *r, struct err *err)
{
	char link[ARG_PATH_MAX];
	int rc = arg_str(a->args, "link", true, link, sizeof(link), err);

	return rc ? rc : vdisk_live_check_fold(a->disk, link, r, err);
}

static int do_extend(struct asked *a, struct vdisk_live_result *r, struct err *err)
{
	uint64_t bytes = 0;
	int rc = arg_u64(a->args, "size", true, &bytes, err);

	return rc ? rc : vdisk_live_extend(a->disk, bytes, r, err);
}

static int do_move(struct asked *a, struct vdisk_live_result *r, struct err *err)
{
	const bool host = arg_bool(a->args, "host");
	char dir[ARG_PATH_MAX] = "";
	const char *inside;
	int rc = arg_str(a->args, "dir", true, dir, sizeof(dir), err);

	if (!rc && dir[0] != '/')
		rc = err_set(err, ERR_INVALID, "%s: the directory's path must be absolute", dir);
	/* this volume's own mount, which its process must not wait for */
	inside = host && a->env->mnt ? path_below(dir, a->env->mnt->p.mountpoint) : NULL;
	if (host && a->env->mnt && strcmp(dir, a->env->mnt->p.mountpoint) == 0)
		inside = "/";
	if (!rc)
		rc = vdisk_live_move(a->disk, inside ? inside : dir, host && !inside, a->progress, r, err);
	js_u64(a->res, "copied_bytes", r->copied_bytes);
	js_u64(a->res, "mirrored_bytes", r->mirrored_bytes);
	return rc;
}

static int do_track(struct asked *a, struct vdisk_live_result *r, struct err *err)
{
	return vdisk_live_track(a->disk, arg_bool(a->args, "on"), r, err);
}

static void on_change(void *ctx, uint64_t off, uint64_t len)
{
	json_t *o = json_array_get(ctx, json_array_size(ctx) - 1);
	uint64_t at = (uint64_t)json_integer_value(json_object_get(o, "offset"));
	uint64_t had = (uint64_t)json_integer_value(json_object_get(o, "length"));

	if (o && at + had == off) {
		json_object_set_new(o, "length", json_integer((json_int_t)(had + len)));
		return;
	}
	o = js_add(ctx);
	js_u64(o, "offset", off);
	js_u64(o, "length", len);
}

static int do_changes(struct asked *a, struct vdisk_live_result *r, struct err *err)
{
	char since[SNAP_CHANGE_ID + 1] = "", id[SNAP_CHANGE_ID] = "";
	int rc = arg_str(a->args, "since", false, since, sizeof(since), err);

	*r = (struct vdisk_live_result){ .links = 0 };
	if (!rc)
		rc = vdisk_live_changes(a->disk, since[0] ? since : NULL, id, on_change,
					js_arr(a->res, "changes"), err);
	js_str(a->res, "change_id", id);
	vdisk_live_path(a->disk, r->path, sizeof(r->path));
	return rc;
}

static void on_any_change(void *unchanged, uint64_t off, uint64_t len)
{
	(void)off;
	(void)len;
	*(bool *)unchanged = false;
}

/* Unlike "changes", this creates no change ID, so it writes nothing. */
static int do_compare(struct asked *a, struct vdisk_live_result *r, struct err *err)
{
	char since[SNAP_CHANGE_ID + 1];
	bool unchanged = true;
	int rc = arg_str(a->args, "since", true, since, sizeof(since), err);

	if (!rc)
		rc = vdisk_live_changes(a->disk, since, NULL, on_any_change, &unchanged, err);
	js_bool(a->res, "unchanged", !rc && unchanged);
	vdisk_live_path(a->disk, r->path, sizeof(r->path));
	return rc;
}

static int find_action(const json_t *args, int (**run)(struct asked *, struct vdisk_live_result *, struct err *),
		       struct err *err)
{
	static const struct {
		const char *name;
		int (*run)(struct asked *a, struct vdisk_live_result *r, struct err *err);
	} actions[] = {
		{ "snapshot", do_snapshot }, { "consolidate", do_consolidate }, { "extend", do_extend },
		{ "move", do_move }, { "track", do_track }, { "changes", do_changes }, { "compare", do_compare },
		{ "check-merge", do_check_merge },
	};
	char name[32];
	int r = arg_str(args, "action", true, name, sizeof(name), err);

	for (size_t i = 0; !r && i < sizeof(actions) / sizeof(actions[0]); i++) {
		if (strcmp(actions[i].name, name) == 0) {
			*run = actions[i].run;
			return 0;
		}
	}
	return r ? r : err_set(err, ERR_INVALID, "no action \"%s\"", name);
}

/* Without a mount there are no exports: the volume is this process's own, and other hosts' tools are kept off here. */
static int run_alone(struct asked *a, const char *path, const struct exports_vmx *vmx,
		     int (*run)(struct asked *, struct vdisk_live_result *, struct err *),
		     struct vdisk_live_result *result, struct err *err)
{
	const struct vdisk_live_names names = { .changed = a->env->changed, .ctx = a->env->ctx, .root = a->env->root,
						.control_dirs = a->env->control_dirs, .vmx_elsewhere = vmx->elsewhere };
	const struct vdisk_file_params params = { .read_only = false };
	const struct progress *wait = arg_bool(a->args, "wait") ? a->progress : NULL;
	struct snap_vm_lock *lock = NULL;
	struct snap_store *s;
	int r = mnt_store_volumes(&a->env->fs, 1, a->env->root, a->env->control_dirs, &s, err);

	if (r)
		return r;
	if (run != do_changes)
		r = snap_vm_lock_of_disk(s, path, "vmfs disk", wait, &lock, err);
	if (!r)
		r = vdisk_live_open(a->env->fs, path, &params, vmx->path, &names, &a->disk, err);
	if (!r) {
		r = run(a, result, err);
		vdisk_close(a->disk);
	}
	snap_vm_unlock(lock);
	snap_store_close(s);
	return r;
}

static int run_mounted(struct asked *a, const char *path, const struct exports_vmx *vmx,
		       int (*run)(struct asked *, struct vdisk_live_result *, struct err *),
		       struct vdisk_live_result *result, bool *in_use, struct err *err)
{
	struct exports_use use;
	struct progress progress;
	int r = exports_use(a->env->exports, path, vmx, a->env->progress, &use, &progress, err);

	if (r)
		return r;
	a->disk = use.disk;
	a->progress = &progress;
	*in_use = use.in_use;
	r = run(a, result, err);
	exports_unuse(a->env->exports, &use);
	return r;
}

int verb_disk(struct verb_env *env, const json_t *args, int fd, json_t *res, struct err *err)
{
	struct asked a = { .env = env, .args = args, .res = res, .progress = env->progress };
	int (*run)(struct asked *, struct vdisk_live_result *, struct err *) = NULL;
	struct vdisk_live_result result = { .links = 0 };
	char path[ARG_PATH_MAX];
	struct exports_vmx vmx;
	struct vmfs_view view;
	bool in_use = false;
	int r = arg_str(args, "path", true, path, sizeof(path), err);

	(void)fd;
	if (!r)
		r = exports_vmx_of(args, &vmx, err);
	if (!r && !vdisk_live_is_descriptor(path))
		r = err_set(err, ERR_INVALID, "%s: the descriptor of a disk, NAME.vmdk, is expected", path);
	if (!r)
		r = find_action(args, &run, err);
	vmfs_view_begin(&view, env->fs);
	if (!r)
		r = env->exports ? run_mounted(&a, path, &vmx, run, &result, &in_use, err) :
				   run_alone(&a, path, &vmx, run, &result, err);
	vmfs_view_end();
	if (!r)
		put_result(res, &result);
	js_bool(res, "in_use", in_use);
	return r;
}

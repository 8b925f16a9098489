/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Verb freeze: all disks of a machine get children at one moment, also while it runs. */
#include "mount/state/exports.h"

#include "common/clock.h"
#include "common/mem.h"
#include "mount/vdisk/vdisk_live.h"

#define DISKS_MAX 256u

struct frozen {
	struct exports_use *use;
	struct vdisk_live_child *c;
	struct progress progress;
	struct { char top[ARG_PATH_MAX], child[ARG_PATH_MAX]; } *name;
	size_t n;
};

static int open_disks(struct verb_env *env, const json_t *disks, const struct exports_vmx *vmx, struct frozen *f,
		      struct err *err)
{
	int r = 0;

	for (size_t i = 0; i < json_array_size(disks) && !r; i++) {
		char *path = f->name[i].top, *child = f->name[i].child;
		const json_t *o = json_array_get(disks, i);

		r = arg_str(o, "path", true, path, ARG_PATH_MAX, err);
		if (!r)
			r = arg_str(o, "child", true, child, ARG_PATH_MAX, err);
		if (!r && !(vdisk_live_is_descriptor(path) && vdisk_live_is_descriptor(child)))
			r = err_set(err, ERR_INVALID, "%s: the descriptor of a disk, NAME.vmdk, is expected", path);
		if (!r)
			r = exports_use(env->exports, path, vmx, env->progress, &f->use[i], &f->progress, err);
		if (r)
			break;
		f->c[i] = (struct vdisk_live_child){ .disk = f->use[i].disk, .top = path, .child = child };
		f->n++;
	}
	return r;
}

/* ---- beside other volumes' processes ---- */

#define HOLD_NS 10000000000u            /* a caller that stands still doesn't hold the machine for longer */

struct holding { struct verb_env *env; const struct frozen *f; };

static bool on_ending(void *ctx)
{
	const struct holding *h = ctx;
	bool ending = h->env->caller->ending(h->env->caller->ctx);

	for (size_t i = 0; i < h->f->n; i++)
		ending = ending || exports_is_ending(&h->f->use[i]);
	return ending;
}

static bool on_ready(void *ctx)
{
	const struct holding *h = ctx;
	const struct verb_caller *c = h->env->caller;
	int r = 0;

	for (bool told = false; !r && !on_ending(ctx); told = true)
		r = c->ready(c->ctx, told);
	return r > 0;
}

static void on_wait(void *ctx)
{
	const struct holding *h = ctx;
	const struct verb_caller *c = h->env->caller;
	const uint64_t end = clock_boot_ns() + HOLD_NS;

	for (bool told = false; c->waits(c->ctx, told) && !on_ending(ctx) && clock_boot_ns() < end; told = true)
		;
}

static int run(struct verb_env *env, const json_t *args, struct frozen *f, const struct exports_vmx *vmx, struct err *err)
{
	struct holding h = { env, f };
	const struct vdisk_live_hold hold = { vmx->path, on_ready, on_wait, on_ending, &h };

	for (size_t i = 0; i < f->n; i++)
		if (vdisk_live_vmx_is_elsewhere(f->c[i].disk) != vmx->elsewhere)
			return err_set(err, ERR_REFUSED, "%s: was exported for a .vmx that is%s on the volume", f->name[i].top,
				       vmx->elsewhere ? "" : "n't");
	return vdisk_live_snapshot_all(f->c, f->n, arg_bool(args, "hold") && env->caller ? &hold : NULL, err);
}

int verb_freeze(struct verb_env *env, const json_t *args, int fd, json_t *res, struct err *err)
{
	const json_t *disks = json_object_get(args, "disks");
	size_t n = json_array_size(disks);
	struct frozen f = { .n = 0 };
	struct exports_vmx vmx;
	struct vmfs_view view;
	uint64_t paused_ns = 0;
	int r = exports_vmx_of(args, &vmx, err);

	(void)fd;
	if (!r && !vmx.path[0])
		r = err_set(err, ERR_INVALID, "argument \"vmx\" is missing");
	if (!r && (!n || n > DISKS_MAX))
		r = err_set(err, ERR_INVALID, "1 to %u disks are expected", DISKS_MAX);
	if (!r && !env->exports)
		r = err_set(err, ERR_UNSUPPORTED, "%s: the volume isn't mounted", vmx.path);
	if (r)
		return r;
	f.use = mem_calloc(n, sizeof(*f.use));
	f.c = mem_calloc(n, sizeof(*f.c));
	f.name = mem_calloc(n, sizeof(*f.name));
	vmfs_view_begin(&view, env->fs);
	r = f.use && f.c && f.name ? open_disks(env, disks, &vmx, &f, err) : err_set(err, ERR_NOMEM, "%s", vmx.path);
	if (!r)
		r = run(env, args, &f, &vmx, err);
	vmfs_view_end();
	for (size_t i = f.n; i-- > 0; ) {
		if (f.c[i].res.paused_ns > paused_ns)
			paused_ns = f.c[i].res.paused_ns;
		exports_unuse(env->exports, &f.use[i]);
	}
	js_u64(res, "paused_us", paused_ns / 1000);
	mem_free(f.use);
	mem_free(f.c);
	mem_free(f.name);
	return r;
}

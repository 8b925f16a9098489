/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * A snapshot of all disks of a machine.  All get their children; then each is frozen inside the moment in which the one
 * before is: when the last one is, the .vmx is replaced, which decides it for all.
 */
#include "mount/vdisk/vdisk_live_priv.h"

#include "common/checked.h"
#include "common/mem.h"

struct all {
	struct vdisk_live_child *c;
	char **child;                   /* made; NULL: it isn't, or it's the top or gone */
	struct live_name *name;         /* new: of those that are frozen */
	size_t n, frozen;
	const struct vdisk_live_hold *hold;
	bool decided;
};

static int on_frozen(void *ctx, const char *path, struct err *err);

static int freeze_next(struct all *a, struct err *err)
{
	struct vdisk_live_child *c = &a->c[a->frozen];
	MEM_AUTO char *child = a->child[a->frozen];
	const struct snap_fold_moved moved = { on_frozen, a };
	uint64_t ns = 0;
	int r;

	a->child[a->frozen] = NULL;
	r = snap_live_push(live_of(c->disk)->disk, child, &moved, &ns, err);
	c->res.paused_ns = max_u64(c->res.paused_ns, ns);
	return r;
}

/* What fails once it is decided is that disk's own: the others go on in their children. */
static int on_frozen(void *ctx, const char *path, struct err *err)
{
	struct all *a = ctx;
	struct live *l = live_of(a->c[a->frozen].disk);
	char *copy = NULL;
	bool away = false;
	int r = live_called(l, path, &copy, &away, err);

	if (!r)
		r = live_expect(l, away ? NULL : copy, err);
	if (r) {
		mem_free(copy);
		return r;
	}
	a->name[a->frozen] = (struct live_name){ l->path, copy, l->away, away };
	a->frozen++;
	if (a->frozen < a->n) {
		r = freeze_next(a, err);
	} else {
		r = a->hold ? live_hold(l, copy, a->hold, err) : live_rename_all_in_vmx(l, a->name, a->n, err);
		a->decided = !r;
	}
	if (!a->decided) {
		(void)live_expect(l, NULL, NULL);
		mem_free(copy);
		return r;
	}
	live_is_called(l, copy, away);
	return 0;
}

static int prepare(struct all *a, struct err *err)
{
	int r = 0;

	for (size_t i = 0; i < a->n && !r; i++) {
		MEM_AUTO char *child = live_meant(live_of(a->c[i].disk), a->c[i].child);
		const struct snap_snapshot_params p = { .format = SNAP_F_THIN, .path = child };
		MEM_AUTO char *place = vdisk_live_place(live_of(a->c[i].disk)->fs, a->c[i].top);

		if (vdisk_live_part(a->c[i].disk, a->c[i].top, place) != VDISK_LIVE_TOP)
			r = err_set(err, ERR_BUSY, "%s: the disk was modified by another operation; try again", a->c[i].top);
		else if (!child)
			r = err_set(err, ERR_NOMEM, "%s", a->c[i].child);
		else
			r = snap_live_prepare(live_of(a->c[i].disk)->disk, &p, &a->child[i], err);
	}
	return r || !a->hold || a->hold->ready(a->hold->ctx) ? r : err_set(err, ERR_INTERRUPTED, "stopped");
}

int vdisk_live_snapshot_all(struct vdisk_live_child *c, size_t n, const struct vdisk_live_hold *hold, struct err *err)
{
	struct all a = { .c = c, .n = n, .hold = hold, .name = mem_calloc(n, sizeof(*a.name)),
			 .child = mem_calloc(n, sizeof(*a.child)) };
	size_t begun = 0;
	int r = a.name && a.child ? 0 : err_set(err, ERR_NOMEM, "disks");

	while (begun < n && !r) {
		c[begun].res = (struct vdisk_live_result){ .links = 0 };
		r = live_begin(live_of(c[begun].disk), err);
		begun += !r;
	}
	if (!r)
		r = prepare(&a, err);
	if (!r && n && !hold)
		live_claim_vmx(live_of(c->disk));
	if (!r && n)
		r = freeze_next(&a, err);
	while (begun-- > 0) {
		if (a.decided)
			snap_live_finish(live_of(c[begun].disk)->disk);
		if (a.child[begun])
			snap_live_forget(live_of(c[begun].disk)->disk, a.child[begun]);
		mem_free(a.child[begun]);
		(void)live_end(live_of(c[begun].disk), &c[begun].res, r);
	}
	mem_free(a.name);
	mem_free(a.child);
	return r;
}

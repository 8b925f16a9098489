/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * A snapshot of all disks of a VM.  All get their children.  Then a thread for each disk pauses and flushes it, so the
 * pause does not grow with their number.  When all are paused, the .vmx is replaced, which decides it for all.
 */
#include "mount/vdisk/vdisk_live_priv.h"

#include "common/mem.h"
#include "common/thread.h"

struct all {
	struct vdisk_live_child *c;
	char **child;                   /* made; NULL: it isn't, or it's the top or gone */
	struct live_name *name;
	size_t n;
	const struct vdisk_live_hold *hold;
	pthread_mutex_t mutex;          /* protects what follows */
	pthread_cond_t changed;
	size_t arrived;                 /* disks that are paused, or have failed to */
	bool ended;                     /* the result is final */
	int result;
	struct err *err;
};

struct pause {
	struct all *all;
	size_t index;
	char *new_path;
	pthread_t thread;
	bool arrived;
};

/* Reports the outcome @r of pausing one disk, and returns that of the snapshot. */
static int arrive(struct pause *p, int r, const struct err *err)
{
	struct all *a = p->all;

	pthread_mutex_lock(&a->mutex);
	if (r && !a->result) {
		a->result = r;
		if (a->err)
			*a->err = *err;
	}
	p->arrived = true;
	a->arrived++;
	pthread_cond_broadcast(&a->changed);
	while (!a->ended)
		pthread_cond_wait(&a->changed, &a->mutex);
	r = a->result;
	pthread_mutex_unlock(&a->mutex);
	return r;
}

static int on_paused(void *pause, const char *path, struct err *err)
{
	(void)path;
	return arrive(pause, 0, err);
}

static void *switch_disk(void *pause)
{
	struct pause *p = pause;
	struct vdisk_live_child *c = &p->all->c[p->index];
	MEM_AUTO char *child = p->all->child[p->index];
	const struct snap_fold_moved moved = { on_paused, p };
	struct err err = { 0 };
	int r;

	p->all->child[p->index] = NULL;
	r = snap_live_push(live_of(c->disk)->disk, child, &moved, &c->res.paused_ns, &err);
	if (!p->arrived)
		(void)arrive(p, r, &err);
	return NULL;
}

/* All disks are paused. */
static int decide(struct all *a, struct pause *p)
{
	struct live *last = live_of(a->c[a->n - 1].disk);
	const int r = a->hold ? live_hold(last, p[a->n - 1].new_path, a->hold, a->err) :
				live_rename_all_in_vmx(last, a->name, a->n, a->err);

	for (size_t i = 0; i < a->n && !r; i++) {
		live_is_called(live_of(a->c[i].disk), p[i].new_path, a->name[i].new_away);
		p[i].new_path = NULL;
	}
	return r;
}

static int pause_and_decide(struct all *a, struct pause *p)
{
	size_t started = 0;
	int errnum = 0;

	while (started < a->n && !errnum) {
		errnum = thread_create_masked(&p[started].thread, switch_disk, &p[started]);
		started += !errnum;
	}
	pthread_mutex_lock(&a->mutex);
	while (a->arrived < started)
		pthread_cond_wait(&a->changed, &a->mutex);
	if (errnum)
		a->result = err_sys(a->err, errnum, "cannot start a thread to pause %s", a->c[started].top);
	if (!a->result)
		a->result = decide(a, p);
	a->ended = true;
	pthread_cond_broadcast(&a->changed);
	pthread_mutex_unlock(&a->mutex);
	while (started > 0)
		pthread_join(p[--started].thread, NULL);
	return a->result;
}

static int expect_child(struct all *a, size_t i, struct pause *p)
{
	struct live *l = live_of(a->c[i].disk);
	bool away = false;
	int r;

	*p = (struct pause){ .all = a, .index = i };
	r = live_called(l, a->child[i], &p->new_path, &away, a->err);
	if (r)
		return r;
	a->name[i] = (struct live_name){ l->path, p->new_path, l->away, away };
	return live_expect(l, away ? NULL : p->new_path, a->err);
}

static int switch_all(struct all *a)
{
	MEM_AUTO struct pause *p = mem_calloc(a->n, sizeof(*p));
	int r = 0;

	if (!p)
		return err_set(a->err, ERR_NOMEM, "disks");
	for (size_t i = 0; i < a->n && !r; i++)
		r = expect_child(a, i, &p[i]);
	if (!r)
		r = pause_and_decide(a, p);
	for (size_t i = 0; i < a->n && r; i++) {
		(void)live_expect(live_of(a->c[i].disk), NULL, NULL);
		mem_free(p[i].new_path);
	}
	return r;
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
			 .child = mem_calloc(n, sizeof(*a.child)), .mutex = PTHREAD_MUTEX_INITIALIZER,
			 .changed = PTHREAD_COND_INITIALIZER, .err = err };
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
		r = switch_all(&a);
	while (begun-- > 0) {
		if (!r)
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

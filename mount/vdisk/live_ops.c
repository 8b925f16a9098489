/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What is done to a disk while a machine uses it. */
#include "mount/vdisk/vdisk_live_priv.h"

#include <limits.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "common/checked.h"
#include "common/log.h"
#include "common/mem.h"
#include "mount/vdisk/vdisk_file_priv.h"
static bool take_op_lock(struct live *l)
{
	for (;; usleep(1000)) {
		const bool was_verifying = l->verifying;

		if (!pthread_mutex_trylock(&l->op))
			return true;
		if (!was_verifying && !l->verifying)
			return false;
		l->wanted = true;
	}
}

struct verification { struct live *l; const struct progress *progress; };

static bool keep_verifying(void *ctx, const char *what, uint64_t done, uint64_t total, const char *unit)
{
	const struct verification *v = ctx;

	return !v->l->wanted && progress_report(v->progress, what, done, total, unit);
}

int vdisk_live_verify(struct vdisk *d, const struct progress *progress, struct err *err)
{
	struct verification v = { live_of(d), progress };
	const struct progress yielding = { keep_verifying, &v };
	struct live *l = v.l;
	int r;

	if (l->raw || !l->disk)
		return 0;
	if (atomic_exchange(&l->verifying, true))
		return err_set(err, ERR_BUSY, "the disk is being verified already");
	if (pthread_mutex_trylock(&l->op)) {
		l->verifying = false;
		return err_set(err, ERR_BUSY, "the disk is being changed");
	}
	l->wanted = false;
	io_flow_set(&disk_of(d)->flow);
	r = snap_disk_verify_links(l->disk, &yielding, err);
	io_flow_set(NULL);
	pthread_mutex_unlock(&l->op);
	l->verifying = false;
	return r;
}

int live_begin(struct live *l, struct err *err)
{
	int r;

	if (l->raw)
		return err_set(err, ERR_UNSUPPORTED, "%s: exported as a file: it has no descriptor", l->path);
	if (l->p.read_only)
		return err_set(err, ERR_READ_ONLY, "%s: exported to be read", l->path);
	if (l->p.multi_writer)
		return err_set(err, ERR_REFUSED, "%s is in use as a multi-writer disk; power off all of its VMs first", l->path);
	if (!take_op_lock(l))
		return err_set(err, ERR_BUSY, "%s: is being changed already", l->path);
	r = snap_disk_is_cut_off(l->disk) ? snap_disk_again(l->disk, err) : 0;
	if (!r)
		r = l->unnoted ? live_note_files(l, l->disk, err) : live_check_same(l, l->disk, err);
	if (r)
		pthread_mutex_unlock(&l->op);
	return r;
}

/* @r: how it went. */
int live_end(struct live *l, struct vdisk_live_result *res, int r)
{
	struct err why;
	int e = live_note_files(l, l->disk, &why);

	/* that not all of its files are guarded isn't what the caller has asked for: the next change notes them first */
	if (e)
		log_warn("vdisk", "%s: %s", l->path, why.msg);
	l->unnoted = e != 0;
	res->links = snap_disk_nlinks(l->disk);
	vdisk_live_path(l->d, res->path, sizeof(res->path));
	pthread_mutex_unlock(&l->op);
	return r;
}

/* ---- who names the disk ---- */

/* Where the disk gets to; of a move also where it was, which it's told if it can't get there after all. */
struct naming { struct live *l; bool to_away; const char *from; bool from_away; };

/* Called while requests wait: the old name counts until this has returned. */
static int on_moved(void *ctx, const char *path, struct err *err)
{
	const struct naming *n = ctx;
	struct live *l = n->l;
	char *copy = n->from ? mem_strdup(path) : NULL;
	bool away = n->from && strcmp(path, n->from) == 0 ? n->from_away : n->to_away;
	int r = n->from && !copy ? err_set(err, ERR_NOMEM, "%s", path) : 0;

	if (!n->from)
		r = live_called(l, path, &copy, &away, err);
	if (!r)
		r = live_expect(l, away ? NULL : copy, err);
	if (!r) {
		const struct live_name name = { l->path, copy, l->away, away };

		r = live_rename_in_vmx(l, &name, err);
	}
	if (!r) {
		live_is_called(l, copy, away);
		return 0;
	}
	(void)live_expect(l, NULL, NULL);
	mem_free(copy);
	return r;
}

/* ---- snapshot, extend, tracking ---- */

int vdisk_live_snapshot(struct vdisk *d, enum snap_format format, const char *child,
			struct vdisk_live_result *res, struct err *err)
{
	struct live *l = live_of(d);
	MEM_AUTO char *name = child ? live_meant(l, child) : NULL;
	const struct snap_snapshot_params p = { .format = format, .path = name };
	struct naming n = { .l = l, .to_away = l->away };
	const struct snap_fold_moved moved = { on_moved, &n };
	uint64_t ns = 0;
	int r;

	*res = (struct vdisk_live_result){ .links = 0 };
	if (child && !name)
		return err_set(err, ERR_NOMEM, "%s", child);
	r = live_begin(l, err);
	if (r)
		return r;
	r = live_find_vmx(l, err);
	if (!r) {
		live_claim_vmx(l);
		r = snap_live_snapshot(l->disk, &p, &moved, NULL, &ns, err);
	}
	res->paused_ns = max_u64(res->paused_ns, ns);
	return live_end(l, res, r);
}

int vdisk_live_extend(struct vdisk *d, uint64_t bytes, struct vdisk_live_result *res, struct err *err)
{
	struct live *l = live_of(d);
	struct naming n = { .l = l, .to_away = l->away };
	const struct snap_fold_moved moved = { on_moved, &n };
	uint64_t ns = 0;
	int r;

	*res = (struct vdisk_live_result){ .links = 0 };
	r = live_begin(l, err);
	if (r)
		return r;
	r = live_find_vmx(l, err);
	if (!r)
		r = snap_live_extend(l->disk, bytes, &moved, &ns, err);
	res->paused_ns = max_u64(res->paused_ns, ns);
	r = live_end(l, res, r);
	if (!r)
		vdisk_set_bytes(l->d, bytes);
	return r;
}

int vdisk_live_track(struct vdisk *d, bool on, struct vdisk_live_result *res, struct err *err)
{
	struct live *l = live_of(d);
	int r;

	*res = (struct vdisk_live_result){ .links = 0 };
	r = live_begin(l, err);
	if (r)
		return r;
	if (!on)
		live_unpin(l, -1);      /* the file goes */
	return live_end(l, res, snap_live_track(l->disk, on, err));
}

int vdisk_live_changes(struct vdisk *d, const char *since, char id[SNAP_CHANGE_ID],
		       void (*found)(void *ctx, uint64_t off, uint64_t len), void *ctx, struct err *err)
{
	struct live *l = live_of(d);
	struct vdisk_live_result res = { .links = 0 };
	uint64_t bytes, len;
	bool changed;
	int r = live_begin(l, err);

	if (r)
		return r;
	if (id)
		r = snap_change_id(l->disk, id, err);
	bytes = snap_disk_bytes(l->disk);
	for (uint64_t at = 0; since && at < bytes && !r; at += len) {
		len = bytes - at;
		r = snap_changed(l->disk, since, at, &len, &changed, err);
		if (!r && changed)
			found(ctx, at, len);
	}
	return live_end(l, &res, r);
}

/* ---- copies ---- */

static int run_job(struct live *l, struct snap_job *j, const char *what, struct naming *n, int unpin,
		   const struct progress *progress, struct vdisk_live_result *res, struct err *err)
{
	const struct snap_fold_moved moved = { on_moved, n };
	struct snap_job_status st;
	uint64_t ns = 0;
	int r = snap_job_run(j, what, progress, err);

	snap_job_get_status(j, &st);
	if (r) {
		snap_job_abort(j);
	} else {
		live_unpin(l, unpin);
		live_claim_vmx(l);
		r = snap_job_end(j, &moved, &ns, err);
	}
	res->paused_ns = max_u64(res->paused_ns, ns);
	res->copied_bytes += st.copied_bytes;
	res->mirrored_bytes += st.mirrored_bytes;
	return r;
}

static int fold(struct live *l, unsigned i, bool own, const struct progress *progress, struct vdisk_live_result *res,
		struct err *err)
{
	struct naming n = { .l = l, .to_away = l->away };
	struct snap_link_info link = { .path = NULL }, below = { .path = NULL };
	struct snap_job *j;
	int r = i ? snap_disk_link(l->disk, i, &link, err) : 0;

	if (!r && i)
		r = snap_disk_link(l->disk, i - 1, &below, err);
	if (!r && i)
		r = live_check_readers(l, i, err);
	if (!r && i)
		r = live_may_fold(l, link.path, below.path, i + 1 == snap_disk_nlinks(l->disk), err);
	if (!r)
		r = (own ? snap_fold_begin_own : snap_fold_begin)(l->disk, i, &j, err);
	return r ? r : run_job(l, j, "fold", &n, (int)i, progress, res, err);
}

static int find_link(struct live *l, const char *path, unsigned *i, struct err *err)
{
	MEM_AUTO char *name = live_meant(l, path);
	struct snap_link_info info;
	int r;

	for (*i = 0; *i < snap_disk_nlinks(l->disk); ++*i) {
		r = snap_disk_link(l->disk, *i, &info, err);
		if (r)
			return r;
		if (name && (strcmp(info.path, name) == 0 || (l->away && !l->host && l->store->ops->same(l->store, info.path, name))))
			return 0;
	}
	return err_set(err, ERR_NOT_FOUND, "%s is not in the chain of %s", path, l->path);
}

int vdisk_live_fold(struct vdisk *d, const char *link, bool own, const struct progress *progress,
		    struct vdisk_live_result *res, struct err *err)
{
	struct live *l = live_of(d);
	unsigned i;
	int r;

	*res = (struct vdisk_live_result){ .links = 0 };
	r = live_begin(l, err);
	if (r)
		return r;
	r = live_find_vmx(l, err);
	if (!r && link) {
		r = find_link(l, link, &i, err);
		if (!r)
			r = fold(l, i, own, progress, res, err);
	} else {
		/* the lowest first: only the base grows */
		while (!r && snap_disk_nlinks(l->disk) > snap_disk_own_base(l->disk) + 1) {
			r = fold(l, snap_disk_own_base(l->disk) + 1, false, progress, res, err);
			if (!r)
				(void)live_note_files(l, l->disk, NULL);
		}
	}
	return live_end(l, res, r);
}

int vdisk_live_check_fold(struct vdisk *d, const char *link, struct vdisk_live_result *res, struct err *err)
{
	struct live *l = live_of(d);
	unsigned i;
	int r = live_begin(l, err);

	*res = (struct vdisk_live_result){ .links = 0 };
	if (r)
		return r;
	r = find_link(l, link, &i, err);
	if (!r && i)
		r = live_check_readers(l, i, err);
	if (!r && i)
		r = snap_live_check_unused(l->disk, i - 1, err);
	return live_end(l, res, r);
}

int vdisk_live_move(struct vdisk *d, const char *dir, bool host, const struct progress *progress,
		    struct vdisk_live_result *res, struct err *err)
{
	struct live *l = live_of(d);
	struct snap_store *to = NULL;
	MEM_AUTO char *from = NULL;
	struct naming n = { .l = l, .to_away = host };
	struct snap_job *j;
	int r;

	*res = (struct vdisk_live_result){ .links = 0 };
	r = live_begin(l, err);
	if (r)
		return r;
	if (l->away && !l->host)
		return live_end(l, res, err_set(err, ERR_REFUSED, "%s: was merged into a disk on another volume; power "
								  "off the VM before moving it again", l->path));
	from = mem_strdup(l->path);
	n.from = from;
	n.from_away = l->away;
	if (!from)
		r = err_set(err, ERR_NOMEM, "%s", l->path);
	if (!r)
		r = live_find_vmx(l, err);
	if (!r && host)
		r = snap_store_host(&to, err);
	if (!r)
		r = snap_move_begin(l->disk, host ? to : l->store, dir, progress, &j, err);
	if (!r)
		r = run_job(l, j, "move", &n, -1, progress, res, err);
	/* a failure after it counted: what is left of the source is all that is wrong */
	if (strcmp(l->path, from) != 0) {
		struct snap_store *left = l->host;

		l->host = to;
		to = left;
		live_has_moved(l);
	}
	snap_store_close(to);
	return live_end(l, res, r);
}

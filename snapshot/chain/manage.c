/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Disks that nobody uses: their children; fill. */
#include "snapshot/chain/manage.h"

#include <string.h>

#include "common/checked.h"
#include "common/mem.h"
#include "common/str.h"

#define STEP (1u << 20)

/* ---- children ---- */

struct lister {
	struct snap_store *s;
	const char *path, *dir;
	bool (*found)(void *ctx, const char *child);
	void *ctx;
	bool ended;
};

bool is_desc_name(const char *name)
{
	static const char *const no_desc[] = { "-flat.vmdk", "-delta.vmdk", "-sesparse.vmdk",
					       "-ctk.vmdk", "-rdm.vmdk", "-rdmp.vmdk" };

	for (size_t i = 0; i < ARRAY_LEN(no_desc); i++)
		if (str_ends_nocase(name, no_desc[i]))
			return false;
	return str_ends_nocase(name, ".vmdk");
}

static bool look(void *ctx, const char *name)
{
	struct lister *l = ctx;
	MEM_AUTO char *child = NULL, *parent = NULL;
	bool is;

	child = is_desc_name(name) ? snap_resolve(l->s, l->path, name) : NULL;
	if (!child)
		return true;
	if (link_parent(l->s, child, &parent, NULL))
		is = ss_is_unmounted(l->s, child);
	else
		is = parent && ss_same(l->s, parent, l->path);
	l->ended = is && !l->found(l->ctx, child);
	return !l->ended;
}

static int read_parent(struct snap_store *s, const char *path, char **parent, struct err *err)
{
	const char *hint;
	struct vmdk_desc d;
	bool embedded;
	int r = desc_load(s, path, &d, &embedded, err);

	*parent = NULL;
	if (r)
		return r;
	hint = !d.has_parent ? NULL : vmdk_desc_get(&d, "parentFileNameHint");
	if (hint)
		*parent = snap_resolve(s, path, hint);
	if (hint && !*parent)
		r = err_set(err, ERR_NOMEM, "%s", path);
	vmdk_desc_fini(&d);
	return r;
}

int link_parent(struct snap_store *s, const char *path, char **parent, struct err *err)
{
	struct memo_file *known = memo_file(path);
	int r;

	if (!known)
		return read_parent(s, path, parent, err);
	r = known->parent_known ? 0 : read_parent(s, path, &known->parent, err);
	known->parent_known = !r;
	*parent = known->parent ? mem_strdup(known->parent) : NULL;
	return known->parent && !*parent ? err_set(err, ERR_NOMEM, "%s", path) : r;
}

bool snap_disk_is_instant(struct snap_store *s, const char *disk)
{
	struct vmdk_desc d;
	bool embedded, is;

	if (desc_load(s, disk, &d, &embedded, NULL))
		return false;
	is = d.next == 1 && d.ext[0].type == VMDK_X_BACKUP;
	vmdk_desc_fini(&d);
	return is;
}

/* *parent, *uuid: of the link at @path; NULL: it has none. */
static int read_link(struct snap_store *s, const char *path, char **parent, char **uuid, struct err *err)
{
	struct vmdk_desc d;
	bool embedded;
	int r = desc_load(s, path, &d, &embedded, err);
	const char *id = r ? NULL : vmdk_desc_get(&d, "ddb.uuid");

	*parent = *uuid = NULL;
	if (r)
		return r;
	if (d.has_parent)
		*parent = snap_resolve(s, path, vmdk_desc_get(&d, "parentFileNameHint"));
	*uuid = id ? mem_strdup(id) : NULL;
	if ((d.has_parent && !*parent) || (id && !*uuid))
		r = err_set(err, ERR_NOMEM, "%s", path);
	vmdk_desc_fini(&d);
	return r;
}

int is_clone(struct snap_store *s, const char *path, bool *is, struct err *err)
{
	MEM_AUTO char *at = NULL, *uuid = NULL, *below = NULL;
	int r = read_link(s, path, &at, &uuid, err);

	*is = !r && at && !ss_same_dir(s, at, path);
	if (r || !at || *is || !uuid || is_numbered(path, at))
		return r;
	for (unsigned i = 0; i < SNAP_MAX_LINKS && !r && at && !below; i++) {
		char *next;

		r = read_link(s, at, &next, &below, err);
		mem_free(at);
		at = next;
	}
	*is = !r && (!below || strcmp(uuid, below) != 0);
	return r;
}

int snap_children(struct snap_store *s, const char *path,
		  bool (*found)(void *ctx, const char *child), void *ctx, struct err *err)
{
	MEM_AUTO char *dir = path_dirname(path);
	/* As names that are resolved beside it look. */
	MEM_AUTO char *same = snap_resolve(s, path, path_basename(path));
	struct lister l = { s, same, dir, found, ctx, false };
	MEM_AUTO char *clones = NULL;
	char *rest, *name;
	int r = dir && same ? ss_scan(s, dir, look, &l, err) : err_set(err, ERR_NOMEM, "%s", path);

	if (!r && !l.ended)
		r = clones_read(s, path, &clones, err);
	for (rest = clones; !r && !l.ended && (name = strsep(&rest, "\n")) != NULL;)
		if (*name)
			look(&l, name);
	return r;
}

struct other { struct snap_store *s; const char *but; char *found; };

static bool is_other(void *ctx, const char *child)
{
	struct other *o = ctx;

	if (o->but && ss_is_link(o->s, o->but, child))
		return true;
	o->found = mem_strdup(child);
	return false;
}

int no_children(struct snap_store *s, const char *path, const char *but, struct err *err)
{
	MEM_AUTO char *same = but ? snap_resolve(s, but, path_basename(but)) : NULL;
	struct other o = { s, same, NULL };
	int r = fold_sweep(s, path, same, err);

	if (r)
		return r;
	r = snap_children(s, path, is_other, &o, err);
	if (!r && o.found && ss_is_unmounted(s, o.found))
		r = err_set(err, ERR_REFUSED, "%s is the parent of %s, whose volume isn't mounted; if that clone no "
			    "longer exists, remove its line from %s.clones", path, o.found, path_basename(path));
	else if (!r && o.found)
		r = err_set(err, ERR_REFUSED, "%s is the parent of %s", path, o.found);
	mem_free(o.found);
	return r;
}

int no_readers(struct snap_store *s, const char *path, const char *but, struct err *err)
{
	int r = clones_find(s, path, err);

	return r ? r : no_children(s, path, but, err);
}

int restart_tracking(struct snap_store *s, const char *path, struct err *err)
{
	int r = snap_track(s, path, false, err);

	return r ? r : snap_track(s, path, true, err);
}

/* ---- fill ---- */

bool is_zero(const uint8_t *p, uint64_t n)
{
	return n == 0 || (p[0] == 0 && memcmp(p, p + 1, (size_t)n - 1) == 0);
}

/* Where the store may report lazy-zeroed blocks as data, whatever has a page of zeroes is written again. */
static int rewrite_zeroes(struct snap_file *f, uint64_t at, uint64_t n, uint8_t *buf, struct err *err)
{
	const int r = sf_read(f, buf, (size_t)n, at, err);

	for (uint64_t i = 0; i < n && !r; i += 4096)
		if (is_zero(buf + i, min_u64(4096, n - i)))
			return sf_write(f, buf, (size_t)n, at, err);
	return r;
}

/* [at, at+n) of a file: what is there has to become as @how says. */
static int fill_run(struct snap_file *f, enum snap_fill how, enum snap_range kind, uint64_t at,
		    uint64_t n, uint8_t *buf, struct err *err)
{
	int r;

	if (how == SNAP_WRITE_ZEROES || (how != SNAP_PUNCH && kind != SNAP_DATA))
		return f->ops->allocate(f, SNAP_ALLOC_ZERO, at, n, NULL, err);
	if (how != SNAP_PUNCH && (f->keeps_space || (!f->served && !f->ops->place)))
		return rewrite_zeroes(f, at, n, buf, err);
	if (how != SNAP_PUNCH || kind == SNAP_HOLE)
		return 0;
	if (kind == SNAP_DATA) {
		r = sf_read(f, buf, (size_t)n, at, err);
		if (r || !is_zero(buf, n))
			return r;
	}
	return f->ops->allocate(f, SNAP_ALLOC_PUNCH, at, n, NULL, err);
}

static int fill_extent(struct ext *e, enum snap_fill how, uint64_t done, uint64_t total,
		       const struct progress *progress, struct err *err)
{
	MEM_AUTO uint8_t *buf = mem_aligned(4096, STEP);
	uint64_t bytes = e->sectors * VMDK_SECTOR, run;
	enum snap_range kind;
	struct ext_run place;
	int r = buf ? e->ops->find(e, 0, e->sectors, &place, err) : err_set(err, ERR_NOMEM, "fill");

	for (uint64_t at = 0; at < bytes && !r; at += run) {
		r = e->file->ops->map(e->file, place.place + at, bytes - at, &kind, &run, err);
		/* Blocks of 1 MiB are freed whole. */
		run = min_u64(run, STEP - (place.place + at) % STEP);
		if (!r)
			r = fill_run(e->file, how, kind, place.place + at, run, buf, err);
		if (!r && !progress_report(progress, "fill", done + at + run, total, "bytes"))
			r = err_set(err, ERR_INTERRUPTED, "stopped");
	}
	return r ? r : sf_flush(e->file, err);
}

static int fill_link(struct link *l, enum snap_fill how, const struct progress *progress,
		     struct err *err)
{
	uint64_t done = 0;
	int r = 0;

	if (!link_is_flat(l))
		return err_set(err, ERR_UNSUPPORTED, "%s: not a flat disk", l->path);
	if (how == SNAP_PUNCH && !l->desc.thin && l->desc.type == VMDK_T_VMFS)
		r = vmdk_desc_set(&l->desc, "ddb.thinProvisioned", "1", err);
	else if (how == SNAP_INFLATE || how == SNAP_EAGER_ZERO)
		r = vmdk_desc_set(&l->desc, "ddb.thinProvisioned", NULL, err);
	if (!r && how == SNAP_PUNCH)            /* it is thin from the first hole on */
		r = link_write_desc(l, err);
	for (size_t i = 0; i < l->n && !r; i++) {
		if (!l->ext[i]->file)
			continue;
		r = fill_extent(l->ext[i], how, done, l->desc.sectors * VMDK_SECTOR, progress, err);
		done += l->ext[i]->sectors * VMDK_SECTOR;
	}
	if (!r && how == SNAP_WRITE_ZEROES)
		r = link_renew(l, err);
	return r ? r : link_write_desc(l, err);
}

/* Before the first zero is written: after a crash nobody may take the disk for what it was. */
static int forget_changes(struct snap_store *s, const char *path, struct err *err)
{
	struct link *l;
	bool tracked;
	int r = link_open(s, path, LINK_WRITE, &l, err);

	if (r)
		return r;
	tracked = l->ctk != NULL;
	r = link_close(l, err);
	return r || !tracked ? r : restart_tracking(s, path, err);
}

static uint64_t count_holes(const struct link *l)
{
	enum snap_range kind;
	uint64_t bytes = 0, run;

	for (size_t i = 0; i < l->n && link_is_flat(l); i++) {
		struct snap_file *f = l->ext[i]->file;
		const uint64_t size = l->ext[i]->sectors * VMDK_SECTOR;

		for (uint64_t at = 0; f && at < size && !f->ops->map(f, at, size - at, &kind, &run, NULL); at += run)
			bytes += kind == SNAP_HOLE ? run : 0;
	}
	return bytes;
}

int snap_disk_fill(struct snap_store *s, const char *path, enum snap_fill how,
		   const struct progress *progress, struct err *err)
{
	SNAP_SPACE_AUTO struct snap_space *space = NULL;
	struct link *l;
	int r = how == SNAP_WRITE_ZEROES ? no_readers(s, path, NULL, err) : 0, c;

	if (!r)
		r = disk_check_not_suspended(s, path, err);
	if (!r && how == SNAP_WRITE_ZEROES)
		r = forget_changes(s, path, err);
	if (!r)
		r = link_open(s, path, LINK_WRITE, &l, err);
	if (r)
		return r;
	r = how == SNAP_WRITE_ZEROES ? 0 : link_verify(l, NULL, progress, err);
	if (!r && (how == SNAP_INFLATE || how == SNAP_EAGER_ZERO))
		r = snap_space_claim(s, path, count_holes(l), &space, err);
	if (!r)
		r = fill_link(l, how, progress, err);
	c = link_close(l, r ? NULL : err);
	return r ? r : c;
}

/* ---- whose is it? ---- */

bool snap_is_backup(struct snap_store *s, const char *disk)
{
	const char *name = path_basename(disk);
	size_t n = *name == 'B' ? strspn(name + 1, "0123456789") : 0;
	MEM_AUTO char *lock = n && name[n + 1] == '-' ? str_fmt("%.*s" BACKUP_LOCK, (int)(name - disk), disk) : NULL;

	return lock && ss_exists(s, lock);      /* what says what one has may have gone, and others still read from its disks */
}

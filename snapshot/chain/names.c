/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Disks go.  A disk is several files, so that is done in steps of which a power cut leaves the disk, or none: the
 * descriptor becomes "NAME.vmdk.deleted~": there is no disk any more; extents go, then it.  Who does that has it open for
 * writing.
 *
 * Who changes a disk of that name next ends what was interrupted with it: names_recover(); rename.c has the other ways to
 * lose a name.
 */
#include <string.h>
#include <time.h>

#include "common/checked.h"
#include "common/mem.h"
#include "snapshot/chain/io/ctk.h"
#include "snapshot/chain/manage.h"

#define HOLD_TRIES 20                   /* a millisecond each */

static char *deleted_name(const char *path)
{
	return str_fmt("%s.deleted~", path);
}

int unlink_any(struct snap_store *s, const char *path, struct err *err)
{
	int r = path ? s->ops->unlink(s, path, err) : err_set(err, ERR_NOMEM, "remove");

	return r == -ENOENT ? 0 : r;
}

static int remove_one(struct snap_store *s, const char *base, const char *name, struct err *err)
{
	MEM_AUTO char *path = snap_resolve(s, base, name);

	return unlink_any(s, path, err);
}

/* ---- remove ---- */

/* Marks of what was done to the link. */
static int remove_marks(struct snap_store *s, const char *path, struct err *err)
{
	static const char *const marks[] = { ".fold", ".snap", ".clones", ".new~", ".fold.new~", ".snap.new~",
					     ".clones.new~", CLONES_LOCK, ".renamed~.new~" };
	int r = 0;

	for (size_t i = 0; i < ARRAY_LEN(marks) && !r; i++) {
		MEM_AUTO char *name = str_fmt("%s%s", path, marks[i]);

		r = unlink_any(s, name, err);
	}
	return r;
}

/* All but the file with the descriptor. */
static int remove_files(struct snap_store *s, const char *path, const struct vmdk_desc *d, bool embedded,
			struct err *err)
{
	const char *ctk = vmdk_desc_get(d, "changeTrackPath");
	MEM_AUTO char *foreign = ctk ? NULL : ctk_name(path);   /* ESX's, which a descriptor that has been written here doesn't name */
	int r = 0;

	for (size_t i = 0; i < d->next && !r && !embedded; i++)
		if (d->ext[i].file && d->ext[i].type != VMDK_X_RAW)
			r = remove_one(s, path, d->ext[i].file, err);
	if (!r && ctk && vmdk_path_stays_inside(ctk))
		r = remove_one(s, path, ctk, err);
	if (!r && foreign)
		r = unlink_any(s, foreign, err);
	return r ? r : remove_marks(s, path, err);
}

/* The descriptor at @path, so that nobody else ends what is done to it.  Who reads it does so for a moment; *f NULL:
 * somebody doesn't, or it can't be written to, and then it's done without.  -ENOENT: it's gone. */
static int hold_desc(struct snap_store *s, const char *path, struct snap_file **f, struct err *err)
{
	const struct timespec moment = { 0, 1000000 };
	int r = -EBUSY;

	*f = NULL;
	for (unsigned i = 0; i < HOLD_TRIES && r == -EBUSY; i++) {
		if (i)
			nanosleep(&moment, NULL);
		r = sf_open(s, path, SNAP_WRITE, f, err);
	}
	return r == -ENOENT ? r : 0;
}

int remove_begin(struct snap_store *s, const char *path, struct err *err)
{
	MEM_AUTO char *mark = deleted_name(path);

	return mark ? s->ops->rename(s, path, mark, err) : err_set(err, ERR_NOMEM, "%s", path);
}

int remove_link(struct snap_store *s, const char *path, const struct vmdk_desc *d, bool embedded,
		struct err *err)
{
	MEM_AUTO char *mark = deleted_name(path);
	struct snap_file *f = NULL;
	int r = mark ? hold_desc(s, path, &f, err) : err_set(err, ERR_NOMEM, "%s", path);

	if (!r)
		r = remove_begin(s, path, err);
	if (!r)
		r = remove_files(s, path, d, embedded, err);
	/* The disk stays if another disk in use depends on it, or if its blocks cannot be freed. */
	if ((r == -EBUSY || r == -EOPNOTSUPP) && !ss_exists(s, path))
		(void)s->ops->rename(s, mark, path, NULL);
	if (!r)
		r = unlink_any(s, mark, err);
	sf_close(f);
	return r && r != -ENOENT ? r : ss_sync_dir_of(s, path, err);
}

/* A removal that was interrupted; with another disk of that name since, its files may be that one's. */
static int end_removal(struct snap_store *s, const char *path, struct err *err)
{
	MEM_AUTO char *mark = deleted_name(path);
	struct snap_file *f = NULL;
	struct vmdk_desc d;
	bool embedded, readable;
	int r = mark ? 0 : err_set(err, ERR_NOMEM, "%s", path);

	if (r || !ss_exists(s, mark))
		return r;
	r = desc_load(s, mark, &d, &embedded, NULL);
	readable = !r;
	if (r != -EBUSY)
		r = sf_open(s, mark, SNAP_WRITE, &f, err);
	if (r == -EBUSY)
		r = err_set(err, ERR_BUSY, "%s is being deleted by another process", path);
	else if (r != -ENOENT)          /* another process may have finished it before the lock was taken */
		r = ss_exists(s, mark) ? 0 : -ENOENT;
	if (!r && readable && !ss_exists(s, path))
		r = remove_files(s, path, &d, embedded, err);
	if (!r)
		r = unlink_any(s, mark, err);
	sf_close(f);
	if (readable)
		vmdk_desc_fini(&d);
	return r == -ENOENT ? 0 : r;
}

int delete_one(struct snap_store *s, const char *path, struct err *err)
{
	MEM_AUTO char *mark = deleted_name(path);
	struct vmdk_desc d;
	struct link *l;
	MEM_AUTO char *begun = str_fmt("%s.begun~", path);
	bool embedded, interrupted = mark && begun && !ss_exists(s, path) && (ss_exists(s, mark) || ss_exists(s, begun));
	int r = mark && begun ? names_recover(s, path, err) : err_set(err, ERR_NOMEM, "%s", path);

	if (!r)
		r = begun_recover(s, path, err);
	if (r || interrupted)
		return r ? r : ss_sync_dir_of(s, path, err);
	r = no_children(s, path, NULL, err);
	if (!r)
		r = desc_load(s, path, &d, &embedded, err);
	if (r)
		return r;
	/* Is it in use?  What can't be opened for other reasons may be removed as well. */
	r = link_open(s, path, LINK_WRITE, &l, err);
	if (!r)
		r = link_close(l, err);
	if (r != -EBUSY)
		r = remove_link(s, path, &d, embedded, err);
	vmdk_desc_fini(&d);
	return r;
}

/* Some of a link may be in its @parent, which is nothing without it. */
static int check_parent(struct snap_store *s, const char *parent, struct err *err)
{
	struct vmdk_desc d;
	bool embedded;
	int r;

	if (desc_load(s, parent, &d, &embedded, NULL))
		return 0;
	r = fold_check_whole(parent, &d, err);
	vmdk_desc_fini(&d);
	return r;
}

int snap_disk_delete(struct snap_store *s, const char *path, struct err *err)
{
	MEM_AUTO char *parent = NULL;
	int r = link_parent(s, path, &parent, NULL) || !parent ? 0 : check_parent(s, parent, err);

	if (!r)
		r = clones_find(s, path, err);
	if (!r)
		r = delete_any(s, path, err);
	if (!r && parent)               /* a line that stays only keeps the parent as it is */
		(void)clones_forget(s, parent, path, NULL);
	return r;
}

int delete_any(struct snap_store *s, const char *path, struct err *err)
{
	int r = move_delete(s, path, err);

	if (!r)
		r = delete_one(s, path, err);
	return r < 0 ? r : left_sweep(s, path, err);
}

int remove_begun(struct snap_store *s, const char *path, struct err *err)
{
	int r = begun_recover(s, path, err);

	if (!r)
		r = unlink_any(s, path, err);
	if (!r)
		r = remove_marks(s, path, err);

	return r ? r : remove_parts(s, path, err);
}

int remove_parts(struct snap_store *s, const char *path, struct err *err)
{
	static const char *const part[] = { "-flat.vmdk", "-delta.vmdk", "-sesparse.vmdk", "-ctk.vmdk", "-rdm.vmdk",
					    "-rdmp.vmdk" };
	bool more = true;
	int r = 0;

	for (size_t i = 0; i < ARRAY_LEN(part) && !r; i++) {
		MEM_AUTO char *file = name_with(path, part[i]);

		r = unlink_any(s, file, err);
	}
	for (unsigned i = 1; more && !r; i++) {
		MEM_AUTO char *sparse = str_fmt("-s%03u.vmdk", i), *flat = str_fmt("-f%03u.vmdk", i);
		MEM_AUTO char *a = sparse ? name_with(path, sparse) : NULL, *b = flat ? name_with(path, flat) : NULL;

		more = a && b && (ss_exists(s, a) || ss_exists(s, b));
		r = unlink_any(s, a, err);
		if (!r)
			r = unlink_any(s, b, err);
	}
	return r ? r : ss_sync_dir_of(s, path, err);
}

int names_recover(struct snap_store *s, const char *path, struct err *err)
{
	int r = rename_recover(s, path, err);

	if (!r)
		r = end_removal(s, path, err);
	return r ? r : adopt_recover(s, path, err);
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * A snapshot of a disk in use: a marker beside the link that is to be frozen names the child from before it is
 * made until who names the disk has been told.  Until then nothing is written to the
 * child; so if the frozen link is what is opened next, the child goes.
 */
#include "snapshot/chain/live/live.h"

#include <stdio.h>
#include <string.h>

#include "common/mem.h"

#define MARKER_MAX 2048u

static char *marker_of(const char *path)
{
	return str_fmt("%s.snap", path);
}

int take_mark(struct snap_store *s, const char *path, const char *child, struct err *err)
{
	MEM_AUTO char *name = marker_of(path), *text = str_fmt("child=%s\n", path_basename(child));

	return name && text ? ss_replace_ordered(s, name, text, strlen(text), err) :
			      err_set(err, ERR_NOMEM, "%s", path);
}

int take_unmark(struct snap_store *s, const char *path, struct err *err)
{
	MEM_AUTO char *name = marker_of(path);
	int r = name ? s->ops->unlink(s, name, err) : err_set(err, ERR_NOMEM, "%s", path);

	return r && r != -ENOENT ? r : ss_sync_dir_of(s, path, err);
}

/* -ENOENT: there is no marker.  *child: its path. */
static int read_marker(struct snap_store *s, const char *path, char **child)
{
	MEM_AUTO char *name = marker_of(path), *text = NULL;
	size_t len;
	int r = name ? ss_read_file(s, name, MARKER_MAX, &text, &len, NULL) : -ENOMEM;

	if (r)
		return r;
	if (strncmp(text, "child=", 6) != 0 || !strchr(text, '\n'))
		return -EUCLEAN;
	*strchr(text, '\n') = '\0';
	if (!vmdk_path_stays_inside(text + 6))
		return -EUCLEAN;
	*child = snap_resolve(s, path, text + 6);
	return *child ? 0 : -ENOMEM;
}

char *snap_disk_begun_child(struct snap_store *s, const char *path)
{
	char *child = NULL;

	return read_marker(s, path, &child) ? NULL : child;
}

bool take_was_written(struct snap_store *s, const char *child)
{
	struct vmdk_desc d;
	bool embedded, is;

	if (desc_load(s, child, &d, &embedded, NULL))
		return false;           /* it was being made */
	is = d.cid != d.parent_cid;
	vmdk_desc_fini(&d);
	return is;
}

/* An interrupted snapshot of @path. */
static int end_snapshot(struct snap_store *s, const char *path, struct err *err)
{
	MEM_AUTO char *child = NULL;
	int r = read_marker(s, path, &child);

	if (r == -ENOENT)
		return 0;
	if (r == -EUCLEAN)
		return take_unmark(s, path, err);
	if (r)
		return err_sys(err, -r, "%s: marker of an interrupted snapshot", path);
	if (!take_was_written(s, child))
		r = remove_begun(s, child, err);
	return r ? r : take_unmark(s, path, err);
}

/* The snapshot that made @path is what counts. */
static int confirm(struct snap_store *s, const char *path, struct err *err)
{
	MEM_AUTO char *parent = NULL, *child = NULL;
	struct vmdk_desc d;
	bool embedded;
	int r = desc_load(s, path, &d, &embedded, err);

	if (r)
		return r;
	if (d.has_parent)
		parent = snap_resolve(s, path, vmdk_desc_get(&d, "parentFileNameHint"));
	vmdk_desc_fini(&d);
	if (!parent || read_marker(s, parent, &child))
		return 0;
	return ss_is_link(s, child, path) ? take_unmark(s, parent, err) : 0;
}

int snap_disk_take(struct snap_store *s, const char *path, struct err *err)
{
	int r = end_snapshot(s, path, err);

	if (!r)
		r = left_sweep(s, path, err);
	if (!r)
		r = fold_sweep_all(s, path, err);
	if (!r)
		r = no_children(s, path, NULL, err);
	return r ? r : confirm(s, path, err);
}

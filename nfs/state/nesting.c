/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A file belongs to one adopted share.  Two that overlap would have separate locks for it. */
#include <string.h>
#include <sys/stat.h>

#include "common/mem.h"
#include "common/str.h"
#include "nfs/state/state.h"

#define LEVELS_ABOVE 64
#define LEVELS_BELOW 4

/* The object is gone, or is not exported to this host. */
static bool is_out_of_reach(int result)
{
	return result == -ENOENT || result == -ESTALE || result == -EACCES || result == -EPERM;
}

static int search_error(struct nas_connection *c, int result, struct err *err)
{
	return is_out_of_reach(result) ? 0 : nas_explain(c, result, "cannot search for other datastores", err);
}

static int check_outer(struct nas_connection *c, const struct nas_handle *dir, const char *path, struct err *err)
{
	struct nas_handle found;
	const int r = nas_lookup(c, dir, NAS_DIRECTORY, &found, NULL);

	if (r)
		return search_error(c, r, err);
	return err_set(err, ERR_REFUSED, "the share is inside %s, which is a datastore already; use that one", path);
}

/* This finds the true parents, even if the share's path has a symbolic link.  It ends at the top of the export. */
static int check_parents(struct nas_connection *c, const struct nas_handle *root, struct err *err)
{
	struct nas_handle dir = *root;
	int r = 0;

	for (unsigned level = 0; !r && level < LEVELS_ABOVE; level++) {
		struct nas_handle parent;

		r = nas_lookup(c, &dir, "..", &parent, NULL);
		if (r)
			return search_error(c, r, err);
		if (nas_handle_equal(&parent, &dir))
			break;
		r = check_outer(c, &parent, "a directory", err);
		dir = parent;
	}
	return r;
}

/* A directory above may be an export of its own. */
static int check_outer_exports(struct nas_connection *c, const struct nas_url *url, struct err *err)
{
	struct nas_url outer = *url;
	int r = 0;

	while (!r && strcmp(outer.path, "/") != 0) {
		char *slash = strrchr(outer.path, '/');
		struct nas_export export;
		struct err why;
		int found;

		slash[slash == outer.path] = '\0';
		found = nas_export_find(&outer, &export, &why);
		if (!found)
			r = check_outer(c, &export.root, outer.path, err);
		else if (found == -EIO)
			r = err_set(err, ERR_IO, "cannot search for other datastores: %s", why.msg);
	}
	return r;
}

struct folder {
	struct nas_handle handle;
	unsigned level;
	const char *path;
};

/* Hidden directories are left out, because the server's snapshots are in them. */
/* NOLINTNEXTLINE(misc-no-recursion): LEVELS_BELOW bounds it. */
static int check_below(struct nas_connection *c, const struct folder *dir, struct err *err)
{
	NAS_LISTING_AUTO struct nas_listing names = { 0 };
	int r = nas_list(c, &dir->handle, true, &names);

	if (r)
		return search_error(c, r, err);
	for (struct nas_entry *e = names.entry; !r && e < names.entry + names.n; e++) {
		MEM_AUTO char *path = NULL;

		if (dir->level && !strcmp(e->name, NAS_DIRECTORY))
			return err_set(
				err, ERR_REFUSED,
				"%s is a datastore already; use that one, or remove it from all hosts and delete "
				"its directory " NAS_DIRECTORY " on the server",
				dir->path);
		if (*e->name == '.' || dir->level == LEVELS_BELOW)
			continue;
		r = e->has_details ? 0 : nas_lookup(c, &dir->handle, e->name, &e->handle, &e->attr);
		if (r) {
			r = search_error(c, r, err);
		} else if (S_ISDIR(e->attr.mode)) {
			path = str_fmt("%s/%s", dir->path, e->name);
			r = path ? check_below(c, &(struct folder){ e->handle, dir->level + 1, path }, err)
				 : err_set(err, ERR_NOMEM, "%s", dir->path);
		}
	}
	return r;
}

int nas_check_nesting(struct nas_connection *c, const struct nas_url *url, const struct nas_handle *root,
		      struct err *err)
{
	const struct folder top = { .handle = *root, .path = strcmp(url->path, "/") ? url->path : "" };
	int r = check_outer_exports(c, url, err);

	if (!r)
		r = check_parents(c, root, err);
	if (!r)
		r = check_below(c, &top, err);
	return r;
}

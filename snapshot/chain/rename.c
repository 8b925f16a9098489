/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Disks get other names, or the place of another disk, in steps of which a power cut leaves the disk as it was or as it is
 * to be:
 *
 * "OLD.vmdk.renamed~" names the new one; extents get their new names (a descriptor whose extent isn't there is asked for what
 * that file says: renamed_extent()); the new descriptor is made, or replaces that of the disk whose place is taken, which
 * decides it; the old one goes, then the mark.
 *
 * A disk whose place is taken may have files of the names that the extents would get.  Then these are called as those of another
 * disk would be, "NEW-1.vmdk", which is in the first line of the mark, and NEW.vmdk in the second.
 */
#include <string.h>

#include "common/checked.h"
#include "common/mem.h"
#include "snapshot/chain/io/ctk.h"
#include "snapshot/chain/manage.h"

#define MARK_MAX 4096u

static char *mark_name(const char *path)
{
	return str_fmt("%s.renamed~", path);
}

/* "old-flat.vmdk" to "new-flat.vmdk"; something else becomes "new-old-something". */
static char *renamed(const char *file, const char *from, const char *to)
{
	MEM_AUTO char *a = name_with(path_basename(from), ""), *b = name_with(path_basename(to), "");
	size_t n = a ? strlen(a) : 0;

	if (!a || !b)
		return NULL;
	return strncmp(file, a, n) == 0 ? str_fmt("%s%s", b, file + n) : str_fmt("%s-%s", b, file);
}

/* Of a disk that is about to get another name: what its extents are called after, and where its descriptor will be, which is
 * mostly the same.  mem_free() both. */
struct new_name { char *as, *to; };

/* "": none. */
static char *line_of(struct snap_store *s, const char *path, char **text)
{
	const char *line = strsep(text, "\n");

	return !line || !*line ? NULL : strchr(line, '/') ? mem_strdup(line) : snap_resolve(s, path, line);
}

/* Both NULL: none. */
static struct new_name read_mark(struct snap_store *s, const char *path)
{
	MEM_AUTO char *mark = mark_name(path), *text = NULL;
	struct new_name n = { NULL, NULL };
	char *at;
	size_t len;

	if (!mark || ss_read_file(s, mark, MARK_MAX, &text, &len, NULL))
		return n;
	at = text;
	n.as = line_of(s, path, &at);
	n.to = n.as ? line_of(s, path, &at) : NULL;
	if (n.as && !n.to)
		n.to = mem_strdup(n.as);
	return n;
}

static void name_fini(struct new_name *n)
{
	mem_free(n->as);
	mem_free(n->to);
}

char *renamed_extent(struct snap_store *s, const char *path, const char *file)
{
	struct new_name n = read_mark(s, path);
	MEM_AUTO char *name = n.as ? renamed(file, path, n.as) : NULL;
	char *at = name ? snap_resolve(s, n.as, name) : NULL;

	name_fini(&n);
	return at;
}

/* A file of the disk: from its old name to the new one or back, unless it's there already. */
static int move(struct snap_store *s, const char *from, const char *old, const char *to, bool back,
		struct err *err)
{
	MEM_AUTO char *new = renamed(old, from, to);
	MEM_AUTO char *a = snap_resolve(s, from, old), *b = new ? snap_resolve(s, to, new) : NULL;

	if (!a || !b)
		return err_set(err, ERR_NOMEM, "%s", from);
	if (back)
		return ss_exists(s, a) ? 0 : s->ops->rename(s, b, a, err);
	if (ss_exists(s, b))
		return err_set(err, ERR_EXISTS, "%s exists", b);
	return s->ops->rename(s, a, b, err);
}

static int move_files(struct snap_store *s, const char *from, const char *to,
		      const struct vmdk_desc *d, bool back, struct err *err)
{
	const char *ctk = vmdk_desc_get(d, "changeTrackPath");
	int r = 0;

	for (size_t i = 0; i < d->next && !r; i++)
		if (d->ext[i].file && d->ext[i].type != VMDK_X_RAW)
			r = move(s, from, d->ext[i].file, to, back, err);
	return !r && ctk ? move(s, from, ctk, to, back, err) : r;
}

/* What the descriptor says under the new name. */
static int rename_in(struct vmdk_desc *d, const char *from, const char *to, struct err *err)
{
	MEM_AUTO struct vmdk_extent *x = mem_calloc(d->next, sizeof(*x));
	const char *ctk = vmdk_desc_get(d, "changeTrackPath");
	MEM_AUTO char *new_ctk = ctk ? renamed(ctk, from, to) : NULL;
	size_t n = d->next;
	int r = x && (!ctk || new_ctk) ? 0 : err_set(err, ERR_NOMEM, "%s", from);

	for (size_t i = 0; i < n && !r; i++) {
		x[i] = d->ext[i];
		x[i].file = !d->ext[i].file ? NULL : d->ext[i].type == VMDK_X_RAW ?
			    mem_strdup(d->ext[i].file) : renamed(d->ext[i].file, from, to);
		if (d->ext[i].file && !x[i].file)
			r = err_set(err, ERR_NOMEM, "%s", from);
	}
	if (!r && ctk)
		r = vmdk_desc_set(d, "changeTrackPath", new_ctk, err);
	if (!r)
		r = vmdk_desc_set_extents(d, x, n, err);
	for (size_t i = 0; x && i < n; i++)
		mem_free(x[i].file);
	return r;
}

/* Does the descriptor at n->to have the files that @d, that of @from, is to get?  Else another disk's is still there. */
static int has_arrived(struct snap_store *s, const char *from, const struct vmdk_desc *d, const struct new_name *n, bool *yes,
		       struct err *err)
{
	const struct vmdk_extent *x = d->next ? &d->ext[0] : NULL;
	MEM_AUTO char *file = x && x->file && x->type != VMDK_X_RAW ? renamed(x->file, from, n->as) : NULL;
	struct vmdk_desc new;
	bool embedded;
	int r;

	*yes = ss_exists(s, n->to);
	if (!*yes || !file)
		return 0;
	r = desc_load(s, n->to, &new, &embedded, err);
	if (r)
		return r;
	*yes = new.next && new.ext[0].file && strcmp(new.ext[0].file, file) == 0;
	vmdk_desc_fini(&new);
	return 0;
}

/* On if the new descriptor is there, else back. */
static int end_rename(struct snap_store *s, const char *path, const struct new_name *n, struct err *err)
{
	struct vmdk_desc d;
	bool embedded, there;
	int r = desc_load(s, path, &d, &embedded, err);

	if (r)
		return r;
	r = has_arrived(s, path, &d, n, &there, err);
	if (!r)
		r = there ? s->ops->unlink(s, path, err) : move_files(s, path, n->as, &d, true, err);
	vmdk_desc_fini(&d);
	return r;
}

int rename_recover(struct snap_store *s, const char *path, struct err *err)
{
	MEM_AUTO char *mark = mark_name(path);
	struct new_name n;
	int r = mark ? 0 : err_set(err, ERR_NOMEM, "%s", path);

	if (r || !ss_exists(s, mark))
		return r;
	n = read_mark(s, path);
	if (n.to && ss_exists(s, path))
		r = end_rename(s, path, &n, err);
	name_fini(&n);
	if (!r)
		r = ss_sync_dir_of(s, path, err);
	return r ? r : unlink_any(s, mark, err);
}

/* Are the names free that extents of @d are to get? */
static bool are_free(struct snap_store *s, const char *from, const struct vmdk_desc *d, const char *as)
{
	for (size_t i = 0; i < d->next; i++) {
		MEM_AUTO char *name = d->ext[i].file && d->ext[i].type != VMDK_X_RAW ? renamed(d->ext[i].file, from, as) : NULL;
		MEM_AUTO char *file = name ? snap_resolve(s, as, name) : NULL;

		if (file && ss_exists(s, file))
			return false;
	}
	return true;
}

/* What is written to the mark.  NULL: out of memory. */
static char *choose_names(struct snap_store *s, const char *from, const char *to, const struct vmdk_desc *d, struct new_name *n)
{
	MEM_AUTO char *a = path_dirname(from), *b = path_dirname(to);
	const char *name = a && b && strcmp(a, b) ? to : path_basename(to);

	n->to = mem_strdup(to);
	n->as = mem_strdup(to);
	for (unsigned i = 1; n->as && ss_exists(s, to) && !are_free(s, from, d, n->as); i++) {
		MEM_AUTO char *more = str_fmt("-%u.vmdk", i);

		mem_free(n->as);
		n->as = more ? name_with(to, more) : NULL;
	}
	if (!a || !b || !n->to || !n->as)
		return NULL;
	return strcmp(n->as, to) == 0 ? str_fmt("%s\n", name) :
	       str_fmt("%s\n%s\n", name == to ? n->as : path_basename(n->as), name);
}

int rename_files(struct snap_store *s, const char *from, const char *to, struct vmdk_desc *d, struct err *err)
{
	MEM_AUTO char *mark = mark_name(from);
	struct new_name n = { NULL, NULL };
	MEM_AUTO char *text = choose_names(s, from, to, d, &n);
	int r = mark && text ? ss_replace_file(s, mark, text, strlen(text), err) :
			       err_set(err, ERR_NOMEM, "%s", from);

	if (!r)
		r = move_files(s, from, n.as, d, false, err);
	if (!r)
		r = rename_in(d, from, n.as, err);
	name_fini(&n);
	if (!r)
		r = ss_sync_dir_of(s, to, err);
	if (!r)
		r = ss_sync_dir_of(s, from, err);
	if (!r)
		r = desc_store(s, to, d, false, err);
	if (r)
		(void)rename_recover(s, from, NULL);
	else
		r = s->ops->unlink(s, from, err);
	if (!r)
		r = ss_sync_dir_of(s, from, err);
	return r ? r : unlink_any(s, mark, err);
}

/* One file, which has the descriptor in it, and perhaps its change tracking: without that all counts as changed. */
static int rename_one(struct snap_store *s, const char *from, const char *to, struct vmdk_desc *d, struct err *err)
{
	const char *name = vmdk_desc_get(d, "changeTrackPath");
	MEM_AUTO char *ctk = name && vmdk_path_stays_inside(name) ? mem_strdup(name) : NULL;
	int r = s->ops->rename(s, from, to, err);

	if (r || !ctk)
		return r;
	r = rename_in(d, from, to, err);
	if (!r)
		r = desc_store(s, to, d, true, err);
	return r ? r : move(s, from, ctk, to, false, err);
}

/* Renaming changes the stamp of a tracked disk, so earlier changes to it have to be recorded first. */
static bool settle_tracking(struct snap_store *s, const char *path, const struct vmdk_desc *d)
{
	struct link *l;
	bool tracked;

	if (!vmdk_desc_get(d, "changeTrackPath") || link_open(s, path, LINK_WRITE, &l, NULL))
		return false;
	tracked = l->ctk != NULL;
	return !link_close(l, NULL) && tracked;
}

int snap_disk_rename(struct snap_store *s, const char *from, const char *to, struct err *err)
{
	struct vmdk_desc d;
	bool embedded, tracked;
	int r = names_recover(s, from, err);

	if (!r)
		r = left_sweep(s, from, err);
	if (!r)
		r = name_is_free(s, to, err);
	if (!r)
		r = no_readers(s, from, NULL, err);
	if (!r)
		r = desc_load(s, from, &d, &embedded, err);
	if (r)
		return r;
	tracked = !d.has_parent && settle_tracking(s, from, &d);
	if (d.has_parent)
		r = err_set(err, ERR_REFUSED, "%s has a parent", from);
	else
		r = embedded ? rename_one(s, from, to, &d, err) : rename_files(s, from, to, &d, err);
	if (!r && tracked)
		(void)ctk_restamp(s, to, &d, embedded, NULL);
	if (!r)
		r = ss_sync_dir_of(s, to, err);
	if (!r)
		r = ss_sync_dir_of(s, from, err);
	vmdk_desc_fini(&d);
	return r;
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Machines name their disks in .vmx files, which are told when a disk gets another name. */
#include "mount/vdisk/vdisk_live_priv.h"

#include <errno.h>
#include <string.h>

#include "common/dict.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/str.h"
#include "mount/mount.h"

char *live_dir_of(const char *path)
{
	return path_dirname(strchr(path, '/') ? path : "/");
}

char *live_join(const char *dir, const char *name)
{
	char *out = mem_alloc(strlen(dir) + strlen(name) + 3), *save = NULL, *part;
	char *in = mem_alloc(strlen(dir) + strlen(name) + 3);
	size_t n = 0;

	if (!out || !in) {
		mem_free(out);
		mem_free(in);
		return NULL;
	}
	strcpy(in, *name == '/' ? "" : dir);
	strcat(in, "/");
	strcat(in, name);
	for (part = strtok_r(in, "/", &save); part; part = strtok_r(NULL, "/", &save)) {
		if (strcmp(part, ".") == 0)
			continue;
		if (strcmp(part, "..") == 0) {
			while (n && out[--n] != '/')
				;
			continue;
		}
		out[n++] = '/';
		memcpy(out + n, part, strlen(part));
		n += strlen(part);
	}
	if (!n)
		out[n++] = '/';
	out[n] = '\0';
	mem_free(in);
	return out;
}

struct lister { struct live_paths *found; const char *dir; int r; struct err *err; };

static bool note_vmx(void *ctx, const char *name)
{
	struct lister *v = ctx;

	if (vm_is_config(name))
		v->r = live_paths_add(v->found, live_join(v->dir, name), v->err);
	return !v->r;
}

/* All .vmx files that lie where the machines are. */
static int list_vmx(struct live *l, struct live_paths *found, struct err *err)
{
	int r = 0;

	for (size_t i = 0; i < l->vmx_dirs.n && !r; i++) {
		struct lister v = { found, l->vmx_dirs.path[i], 0, err };

		r = l->vmx_store->ops->list(l->vmx_store, v.dir, note_vmx, &v, err) ?: v.r;
	}
	return r;
}

int mnt_same_mode(const char *from, const char *to, struct err *err)
{
	struct snap_store *s = NULL;
	int r = snap_store_host(&s, err);

	if (!r)
		r = s->ops->copy_owner(s, from, to, err);
	snap_store_close(s);
	return r;
}

/* @path has the name of this volume.  Does a .vmx in @dir, which is elsewhere, mean another one of the same label by it? */
static bool means_namesake(struct live *l, const char *dir, const char *path)
{
	MEM_AUTO char *vmx = str_fmt("%s/.vmx", dir);
	MEM_AUTO char *meant = vmx && l->names.mountpoint ? snap_resolve(l->vmx_store, vmx, path) : NULL;

	return meant && strcmp(meant, path) != 0 && !path_below(meant, l->names.mountpoint);
}

/* Is it what a .vmx in @dir calls @value?  What lies on the volume has several names: there, and on this machine by
 * its mount and as on ESX. */
static bool names_disk(struct live *l, const char *dir, const char *value, const struct live_name *n)
{
	MEM_AUTO char *at = live_join(dir, value);
	const char *inside = at && l->names.mountpoint ? path_below(at, l->names.mountpoint) : NULL;

	if (at && n->old_away && path_below(at, "/vmfs/volumes")) {
		MEM_AUTO char *portable = live_known_as(l->store, n->old);

		if (portable && strcmp(portable, at) == 0)
			return true;
	}
	if (at && !inside && (*value == '/' || l->names.vmx_elsewhere))
		inside = l->store->ops->local(l->store, at);
	if (l->names.vmx_elsewhere && !n->old_away)
		return inside && inside != at && strcmp(inside, n->old) == 0 && !means_namesake(l, dir, at);
	return at && strcmp(inside && !n->old_away ? inside : at, n->old) == 0;
}

/* How a .vmx in @dir names @n->new, which it knew as @value before. */
static char *new_value(struct live *l, const char *dir, const char *value, const struct live_name *n)
{
	MEM_AUTO char *at = live_join(dir, value);
	const char *beside = l->names.vmx_elsewhere && n->new_away ? path_below(n->new, dir) : NULL;
	size_t len = at ? strlen(at) : 0, old = strlen(n->old);

	if (beside)                     /* wherever that is mounted */
		return mem_strdup(beside + 1);
	if (n->new_away && n->old_away && at && strcmp(at, n->old) == 0) {
		MEM_AUTO char *from = live_dir_of(n->old);

		if (from && path_below(n->new, from))   /* it stays there: keep the user's spelling */
			return mem_strdup(n->new);
	}
	if (n->new_away)
		return live_known_as(l->store, n->new);
	if (at && !n->old_away && (*value == '/' || l->names.vmx_elsewhere) && len > old &&
	    strcmp(at + len - old, n->old) == 0)
		return str_fmt("%.*s%s", (int)(len - old), at, n->new);
	if (l->names.vmx_elsewhere)             /* it comes back: so there is a mount */
		return snap_full_name(l->store, n->new);
	return path_relative(dir, n->new);
}

/* Does @d name it?  No more. */
static int rename_in(struct live *l, struct dict *d, const char *dir, const struct live_name *n, bool *any,
		     struct err *err)
{
	struct snap_vmx_drive drive;
	int r = 0;

	*any = false;
	for (size_t pos = 0; !r && snap_vmx_next_drive(d, &pos, &drive);) {
		MEM_AUTO char *key = NULL, *value = NULL;

		if (!drive.disk || !names_disk(l, dir, drive.file, n))
			continue;
		key = str_fmt("%s.fileName", drive.node);
		value = new_value(l, dir, drive.file, n);
		r = key && value ? dict_set(d, key, value, err) : err_set(err, ERR_NOMEM, "%s", n->new);
		*any = true;
	}
	return r;
}

int live_vmx_names(struct live *l, const char *vmx, const char *path, bool *is, struct err *err)
{
	const struct live_name name = { .old = path, .old_away = l->away };
	MEM_AUTO char *dir = live_dir_of(vmx);
	struct snap_vmx_drive drive;
	struct dict *d = NULL;
	int r = dir ? snap_vmx_read(l->vmx_store, vmx, &d, err) : err_set(err, ERR_NOMEM, "%s", vmx);

	*is = false;
	for (size_t pos = 0; !r && !*is && snap_vmx_next_drive(d, &pos, &drive);)
		*is = drive.disk && names_disk(l, dir, drive.file, &name);
	dict_free(d);
	return r;
}

int live_any_names(struct live *l, const char *path, bool *is, struct err *err)
{
	struct live_paths vmx = { .n = 0 };
	int r = list_vmx(l, &vmx, err);

	*is = false;
	for (size_t i = 0; i < vmx.n && !r && !*is; i++)
		r = live_vmx_names(l, vmx.path[i], path, is, err);
	live_paths_fini(&vmx);
	return r;
}

void live_claim_vmx(struct live *l)
{
	struct live_paths vmx = { .n = 0 };
	bool is;

	(void)list_vmx(l, &vmx, NULL);
	for (size_t i = 0; i < vmx.n; i++)
		if (!live_vmx_names(l, vmx.path[i], l->path, &is, NULL) && is)
			snap_store_claim(l->vmx_store, vmx.path[i]);
	live_paths_fini(&vmx);
}

/* What l->vmx_store calls a link of the disk. */
static char *beside_vmx(const struct live *l, const char *link)
{
	const char *inside = l->host ? NULL : l->store->ops->local(l->store, link);
	char *at;

	if (l->names.vmx_elsewhere && inside)
		return str_fmt("%s%s", l->names.mountpoint, inside);
	return l->names.vmx_elsewhere && !l->host && !live_find_elsewhere(l->store, link, &at, NULL) ? at : mem_strdup(link);
}

int live_may_fold(struct live *l, const char *link, const char *parent, bool top, struct err *err)
{
	MEM_AUTO char *a = beside_vmx(l, link), *b = beside_vmx(l, parent);
	struct live_paths vmx = { .n = 0 };
	int r = a && b ? list_vmx(l, &vmx, err) : err_set(err, ERR_NOMEM, "%s", link);

	for (size_t i = 0; i < vmx.n && !r; i++)
		r = snap_vm_may_fold(l->vmx_store, vmx.path[i], a, b, top, err);
	live_paths_fini(&vmx);
	return r;
}

void live_has_moved(struct live *l)
{
	struct live_paths vmx = { .n = 0 };
	struct err err;
	bool is;

	if (list_vmx(l, &vmx, NULL))
		vmx.n = 0;
	for (size_t i = 0; i < vmx.n; i++)
		if (!live_vmx_names(l, vmx.path[i], l->path, &is, NULL) && is &&
		    snap_vm_has_moved(l->vmx_store, vmx.path[i], &err))
			log_warn("vdisk", "%s: its snapshots: %s", vmx.path[i], err.msg);
	live_paths_fini(&vmx);
}

/* @all: only a file that names all of them; @back: to their old names. */
struct change { const struct live_name *name; size_t n; bool all, back; };

/* *done: there is nothing left to do with this file, as it has been replaced. */
static int change_one(struct live *l, const char *vmx, const struct change *c, bool *done, struct err *err)
{
	MEM_AUTO char *dir = live_dir_of(vmx);
	struct dict *d = NULL;
	size_t found = 0;
	int r = dir ? snap_vmx_read(l->vmx_store, vmx, &d, err) : err_set(err, ERR_NOMEM, "%s", vmx);

	for (size_t i = 0; i < c->n && !r; i++) {
		const struct live_name *to = &c->name[i], back = { to->new, to->old, to->new_away, to->old_away };
		bool any;

		r = rename_in(l, d, dir, c->back ? &back : to, &any, err);
		found += any;
	}
	*done = !r && found >= (c->all ? c->n : 1);
	if (*done)
		r = snap_vmx_write(l->vmx_store, vmx, d, err);
	dict_free(d);
	if (r)
		err_wrap(err, "%s", vmx);
	return r;
}

/* Two disks of a machine may get other names at the same time. */
static pthread_mutex_t editing = PTHREAD_MUTEX_INITIALIZER;

/* @any: whether there is a file to change.  All or none. */
static int change(struct live *l, struct change *c, bool *any, struct err *err)
{
	struct live_paths vmx = { .n = 0 };
	size_t i = 0;
	int r = list_vmx(l, &vmx, err);
	bool done;

	pthread_mutex_lock(&editing);
	for (*any = false; i < vmx.n && !r && !(*any && c->all); i++) {
		r = change_one(l, vmx.path[i], c, &done, err);
		*any |= done;
	}
	c->back = true;                 /* also the last one: it may be there, but not durable */
	while (i-- > 0 && r) {
		struct err why;

		if (change_one(l, vmx.path[i], c, &done, &why))
			log_error("vdisk", "it may name %s, not %s: %s", c->name->new, c->name->old, why.msg);
	}
	pthread_mutex_unlock(&editing);
	live_paths_fini(&vmx);
	return r;
}

int live_rename_in_vmx(struct live *l, const struct live_name *asked, struct err *err)
{
	MEM_AUTO char *at = live_join("/", asked->old), *to = live_join("/", asked->new);
	const struct live_name name = { at, to, asked->old_away, asked->new_away };
	struct change c = { .name = &name, .n = 1 };
	bool any;

	return at && to ? change(l, &c, &any, err) : err_set(err, ERR_NOMEM, "%s", asked->old);
}

int live_rename_all_in_vmx(struct live *l, const struct live_name *name, size_t n, struct err *err)
{
	struct change c = { .name = name, .n = n, .all = true };
	bool any;
	int r = change(l, &c, &any, err);

	return r || any ? r : err_set(err, ERR_NOT_FOUND, "%s: no .vmx in it names all of the disks",
				      l->vmx_dirs.path[0]);
}

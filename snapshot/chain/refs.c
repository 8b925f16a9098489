/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The graph of references between the top-level directories of all volumes.  It never finds the user of a file.  It
 * only proves that a directory has none, and all others are searched as if there were no index.
 */
#include <stdlib.h>
#include <string.h>

#include "common/mem.h"
#include "snapshot/chain/manage.h"

struct directory {
	struct directory *next;
	char *path;	 /* in the store */
	char *full_name; /* /vmfs/volumes/UUID/NAME */
	bool unknown;	 /* has a SNAP_REF_UNKNOWN */
	bool searched;
};

struct reference {
	struct reference *next;
	struct directory *from, *to;
	char *dir; /* of the file that it names */
};

/* The path or the full name of a directory. */
struct name {
	const char *text;
	struct directory *directory; /* NULL if several have that name, as with two mounted copies of a volume */
};

struct snap_refs {
	struct snap_store *store;
	bool media;
	bool unusable; /* excludes nothing */
	struct directory *directories;
	struct reference *references;
	struct name *names; /* sorted, without duplicates */
	size_t nnames;
};

/* Both names are without a final slash. */
struct volume {
	struct snap_refs *refs;
	const char *root, *full_name;
};

static bool add_directory(const struct volume *v, const char *name)
{
	struct directory *d = mem_zalloc(sizeof(*d));

	if (!d)
		return false;
	d->next = v->refs->directories;
	v->refs->directories = d;
	d->path = str_fmt("%s/%s", v->root, name);
	d->full_name = str_fmt("%s/%s", v->full_name, name);
	return d->path && d->full_name && *name;
}

static bool add_reference(const struct volume *v, const char *name)
{
	struct reference *ref = mem_zalloc(sizeof(*ref));
	MEM_AUTO char *dir = path_dirname(name);

	if (!ref)
		return false;
	ref->next = v->refs->references;
	v->refs->references = ref;
	ref->from = v->refs->directories;
	if (dir)
		ref->dir = strncmp(dir, "../", 3) == 0 ? str_fmt("%s%s", v->root, dir + 2) : mem_strdup(dir);
	return ref->dir;
}

static void add(void *volume, enum snap_ref_kind kind, const char *text)
{
	const struct volume *v = volume;
	struct snap_refs *refs = v->refs;

	if (refs->unusable || (kind == SNAP_REF_MEDIA && !refs->media))
		return;
	if (kind == SNAP_REF_ENTRY)
		refs->unusable = !add_directory(v, text);
	else if (!refs->directories)
		refs->unusable = true;
	else if (kind == SNAP_REF_DISK || kind == SNAP_REF_MEDIA)
		refs->unusable = !add_reference(v, text);
	else
		refs->directories->unknown = refs->directories->searched = true;
}

/* snap_full_name() resolves only the directory of a path, so it is given a file in @dir. */
static char *full_name_of(struct snap_store *s, const char *dir)
{
	MEM_AUTO char *file = str_fmt("%s/x", dir);
	MEM_AUTO char *name = file ? snap_full_name(s, file) : NULL;

	return name ? path_dirname(name) : NULL;
}

static bool load_volume(void *ctx, const char *root)
{
	struct snap_refs *refs = ctx;
	const char *prefix = strcmp(root, "/") == 0 ? "" : root;
	MEM_AUTO char *full_name = full_name_of(refs->store, prefix);
	struct volume v = { refs, prefix, full_name };
	const struct snap_ref_query query = { add, &v, snap_refs_read };

	if (full_name)
		refs->store->ops->references(refs->store, root, &query);
	return !refs->unusable;
}

static int compare_names(const void *a, const void *b)
{
	const struct name *x = a, *y = b;

	return strcmp(x->text, y->text);
}

static bool sort_names(struct snap_refs *refs)
{
	struct name *names;
	size_t n = 0;

	for (const struct directory *d = refs->directories; d; d = d->next)
		n += 2;
	names = mem_calloc(n + 1, sizeof(*names));
	if (!names)
		return false;
	n = 0;
	for (struct directory *d = refs->directories; d; d = d->next) {
		names[n++] = (struct name){ d->path, d };
		names[n++] = (struct name){ d->full_name, d };
	}
	qsort(names, n, sizeof(*names), compare_names);
	for (size_t i = 0; i < n; i++) {
		struct name *last = refs->nnames ? &names[refs->nnames - 1] : NULL;

		if (!last || compare_names(last, &names[i]) != 0)
			names[refs->nnames++] = names[i];
		else if (last->directory != names[i].directory)
			last->directory = NULL;
	}
	refs->names = names;
	return true;
}

static struct directory *find(const struct snap_refs *refs, const char *path)
{
	const struct name key = { .text = path };
	const struct name *found = bsearch(&key, refs->names, refs->nnames, sizeof(key), compare_names);

	return found ? found->directory : NULL;
}

/* A directory is searched if it refers to one that is, or to a place that the index does not cover. */
static void propagate(struct snap_refs *refs)
{
	bool changed;

	do {
		changed = false;
		for (struct reference *ref = refs->references; ref; ref = ref->next)
			if (!ref->from->searched && (!ref->to || ref->to->searched))
				changed = ref->from->searched = true;
	} while (changed);
}

struct snap_refs *snap_refs_load(struct snap_store *s, bool media)
{
	struct snap_refs *refs = mem_zalloc(sizeof(*refs));

	if (!refs)
		return NULL;
	refs->store = s;
	refs->media = media;
	if (s->ops->volumes && s->ops->references)
		s->ops->volumes(s, load_volume, refs);
	if (!refs->unusable)
		refs->unusable = !sort_names(refs);
	for (struct reference *ref = refs->references; ref && !refs->unusable; ref = ref->next)
		ref->to = find(refs, ref->dir);
	return refs;
}

/* Whether @full_name is the root of a volume, and no entry there can be another name for a file elsewhere. */
static bool is_plain_root(const struct snap_refs *refs, const char *full_name)
{
	const size_t n = strlen(full_name);
	bool found = false;

	for (const struct directory *d = refs->directories; d; d = d->next) {
		if (strncmp(d->full_name, full_name, n) != 0 || strrchr(d->full_name, '/') != d->full_name + n)
			continue;
		if (d->unknown)
			return false;
		found = true;
	}
	return found;
}

struct listing {
	struct snap_store *store;
	const char *dir;
	bool plain;
};

static bool check_plain_file(void *listing, const char *name)
{
	struct listing *l = listing;
	MEM_AUTO char *path = str_fmt("%s/%s", l->dir, name);
	struct snap_file *f;

	if (strcmp(name, ".") == 0 || strcmp(name, "..") == 0)
		return true;
	l->plain = path && !sf_open(l->store, path, SNAP_LOOK | SNAP_NOFOLLOW, &f, NULL);
	if (l->plain)
		sf_close(f);
	return l->plain;
}

/*
 * The top-level directory right above @dir, unless a file in @dir may be another name for one elsewhere.  The index
 * does not cover @dir itself, so whatever refers to it is searched.
 */
static struct directory *find_parent(const struct snap_refs *refs, const char *dir, const char *full_name)
{
	MEM_AUTO char *parent = path_dirname(full_name);
	struct directory *d = parent ? find(refs, parent) : NULL;
	struct listing l = { refs->store, dir, true };

	if (!d || refs->store->ops->list(refs->store, dir, check_plain_file, &l, NULL))
		return NULL;
	return l.plain ? d : NULL;
}

void snap_refs_add_target(struct snap_refs *refs, const char *dir)
{
	MEM_AUTO char *full_name = NULL;
	struct directory *d;

	if (!refs || refs->unusable || !refs->directories)
		return;
	full_name = full_name_of(refs->store, dir);
	/* The index does not cover a root, so whatever refers to one is searched. */
	if (full_name && is_plain_root(refs, full_name)) {
		propagate(refs);
		return;
	}
	d = full_name ? find(refs, full_name) : NULL;
	if (!d && full_name)
		d = find_parent(refs, dir, full_name);
	/* Such a directory, or a file in it, may be another name for one that the index would exclude. */
	if (!d || d->unknown) {
		refs->unusable = true;
		return;
	}
	d->searched = true;
	propagate(refs);
}

bool snap_refs_exclude(const struct snap_refs *refs, const char *dir)
{
	const struct directory *d = refs && !refs->unusable ? find(refs, dir) : NULL;

	return d && !d->searched;
}

void snap_refs_free(struct snap_refs *refs)
{
	while (refs && refs->references) {
		struct reference *ref = refs->references;

		refs->references = ref->next;
		mem_free(ref->dir);
		mem_free(ref);
	}
	while (refs && refs->directories) {
		struct directory *d = refs->directories;

		refs->directories = d->next;
		mem_free(d->path);
		mem_free(d->full_name);
		mem_free(d);
	}
	if (refs)
		mem_free(refs->names);
	mem_free(refs);
}

struct filter {
	struct snap_refs *refs;
	bool (*found)(void *ctx, const char *dir);
	void *ctx;
};

static bool pass_on(void *filter, const char *dir)
{
	const struct filter *f = filter;

	return snap_refs_exclude(f->refs, dir) || f->found(f->ctx, dir);
}

void refs_each_dir(struct snap_store *s, const char *target, bool (*found)(void *ctx, const char *dir), void *ctx)
{
	struct filter f = { snap_refs_load(s, false), found, ctx };

	snap_refs_add_target(f.refs, target);
	ss_each_dir(s, target, pass_on, &f);
	snap_refs_free(f.refs);
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Several volumes as one store.  Paths of the first one are as in a store of it alone; what lies on the others is called as
 * on ESX, "/vmfs/volumes/NAME/web/web.vmdk", which is how .vmx files and descriptors name it.
 */
#include <string.h>

#include "common/mem.h"
#include "snapshot/store/store.h"
#include "vmfs/vmfs.h"

struct volumes {
	struct snap_store s;
	struct snap_store **of;
	char **root;                    /* as ss_each_dir() is told */
	size_t n;
};

static struct volumes *volumes_of(struct snap_store *s)
{
	return (struct volumes *)s;
}

/* Whose @path is, and *in: what it's called there.  NULL: nobody's, or that of several with one label, and *in stays; but the first
 * one's own files mean the first one by it. */
static struct snap_store *find(struct snap_store *s, const char *path, const char **in)
{
	const struct volumes *v = volumes_of(s);
	struct snap_store *of = NULL;
	const char *at = NULL;

	for (size_t i = 0; i < v->n && of != v->of[0]; i++) {
		const char *local = v->of[i]->ops->local(v->of[i], path);

		if (local && of)
			return NULL;
		of = local ? v->of[i] : of;
		at = local ? local : at;
	}
	*in = of ? at : *in;
	return of;
}

/* "/vmfs/volumes/UUID" */
static char *name_of(struct snap_store *of)
{
	char *name = of->ops->full_name(of, "/");

	if (name)
		*strrchr(name, '/') = '\0';
	return name;
}

static char *volumes_volume(struct snap_store *s, const char *base, const char *name)
{
	const struct volumes *v = volumes_of(s);
	MEM_AUTO char *path = str_fmt("/vmfs/volumes/%s", name), *other = NULL;
	struct snap_store *own = base ? find(s, base, &base) : NULL;
	char *root = NULL;

	if (path && own && own->ops->local(own, path))
		return name_of(own);
	for (size_t i = 0; path && i < v->n && !other; i++) {
		if (!v->of[i]->ops->local(v->of[i], path))
			continue;
		if (root)
			other = name_of(v->of[i]);
		else
			root = name_of(v->of[i]);
	}
	if (other) {
		char *many = snap_many_volumes(name, path_basename(root), path_basename(other));

		mem_free(root);
		root = many;
	}
	return root;
}

static int not_here(const char *path, struct err *err)
{
	return err_set(err, ERR_NOT_FOUND, "%s: on none of the volumes that are given", path);
}

static int volumes_open(struct snap_store *s, const char *path, unsigned flags, struct snap_file **f, struct err *err)
{
	struct snap_store *of = find(s, path, &path);

	return of ? of->ops->open(of, path, flags, f, err) : not_here(path, err);
}

static int volumes_unlink(struct snap_store *s, const char *path, struct err *err)
{
	struct snap_store *of = find(s, path, &path);

	return of ? of->ops->unlink(of, path, err) : not_here(path, err);
}

static int volumes_rename(struct snap_store *s, const char *from, const char *to, struct err *err)
{
	const char *a, *b;
	struct snap_store *x = find(s, from, &a), *y = find(s, to, &b);

	if (!x || !y)
		return not_here(x ? to : from, err);
	return x == y ? x->ops->rename(x, a, b, err) :
	       err_set(err, ERR_UNSUPPORTED, "%s and %s are on different volumes", from, to);
}

static int volumes_rmdir(struct snap_store *s, const char *path, struct err *err)
{
	struct snap_store *of = find(s, path, &path);

	return of && of->ops->rmdir ? of->ops->rmdir(of, path, err) : not_here(path, err);
}

static int volumes_mkdir(struct snap_store *s, const char *path, struct err *err)
{
	struct snap_store *of = find(s, path, &path);

	return of ? of->ops->mkdir(of, path, err) : not_here(path, err);
}

static int volumes_scan(struct snap_store *s, const char *dir, bool (*found)(void *ctx, const char *name), void *ctx,
			struct err *err)
{
	struct snap_store *of = find(s, dir, &dir);

	return of ? ss_scan(of, dir, found, ctx, err) : not_here(dir, err);
}

static int volumes_list(struct snap_store *s, const char *dir, bool (*found)(void *ctx, const char *name), void *ctx,
			struct err *err)
{
	struct snap_store *of = find(s, dir, &dir);

	return of ? of->ops->list(of, dir, found, ctx, err) : not_here(dir, err);
}

static int volumes_sync(struct snap_store *s, const char *dir, struct err *err)
{
	struct snap_store *of = find(s, dir, &dir);

	return of ? of->ops->sync(of, dir, err) : not_here(dir, err);
}

static int volumes_map_lun(struct snap_store *s, const char *path, const char *device, uint64_t *bytes, struct err *err)
{
	struct snap_store *of = find(s, path, &path);

	return of ? of->ops->map_lun(of, path, device, bytes, err) : not_here(path, err);
}

static bool volumes_same(struct snap_store *s, const char *a, const char *b)
{
	struct snap_store *x = find(s, a, &a);

	return x && x == find(s, b, &b) && x->ops->same(x, a, b);
}

static const char *volumes_local(struct snap_store *s, const char *path)
{
	const char *in = NULL;
	const struct snap_store *of = find(s, path, &in);

	return !of || of == volumes_of(s)->of[0] ? in : path;
}

static char *volumes_full_name(struct snap_store *s, const char *path)
{
	struct snap_store *of = find(s, path, &path);

	return of ? of->ops->full_name(of, path) : NULL;
}

static void volumes_each(struct snap_store *s, bool (*found)(void *ctx, const char *root), void *ctx)
{
	const struct volumes *v = volumes_of(s);

	for (size_t i = 0; i < v->n && found(ctx, v->root[i]); i++)
		;
}

static void volumes_close(struct snap_store *s)
{
	struct volumes *v = volumes_of(s);

	for (size_t i = 0; i < v->n; i++) {
		snap_store_close(v->of[i]);
		mem_free(v->root[i]);
	}
	mem_free(v->of);
	mem_free(v->root);
	mem_free(v);
}

static int volumes_copy_owner(struct snap_store *s, const char *from, const char *to, struct err *err)
{
	struct snap_store *of = find(s, from, &from);

	return of && of == find(s, to, &to) ? of->ops->copy_owner(of, from, to, err) : not_here(to, err);
}

static unsigned volumes_vmfs_version(struct snap_store *s, const char *path)
{
	struct snap_store *of = find(s, path, &path);

	return of ? of->ops->vmfs_version(of, path) : 0;
}

static void volumes_references(struct snap_store *s, const char *root, const struct snap_ref_query *q)
{
	struct snap_store *of = find(s, root, &root);

	if (of)
		of->ops->references(of, root, q);
}

static const struct snap_store_ops store_ops = {
	.open = volumes_open, .unlink = volumes_unlink, .rename = volumes_rename, .mkdir = volumes_mkdir,
	.rmdir = volumes_rmdir,
	.list = volumes_list, .scan = volumes_scan, .sync = volumes_sync, .map_lun = volumes_map_lun,
	.same = volumes_same,
	.local = volumes_local, .volume = volumes_volume, .full_name = volumes_full_name, .volumes = volumes_each, .close = volumes_close,
	.references = volumes_references,
	.copy_owner = volumes_copy_owner, .vmfs_version = volumes_vmfs_version,
};

static int add(struct volumes *v, struct vmfs_fs *fs, const char *root, struct err *err)
{
	char uuid[VUUID_TEXT_LEN + 1];
	struct vmfs_fs_info info;
	const char *in;
	int r;

	vmfs_get_info(fs, &info);
	vuuid_format(&info.fs_uuid, uuid);
	v->root[v->n] = v->n ? str_fmt("/vmfs/volumes/%s", uuid) : mem_strdup("/");
	if (!v->root[v->n])
		return err_set(err, ERR_NOMEM, "store");
	if (v->n && find(&v->s, v->root[v->n], &in))
		r = err_set(err, ERR_INVALID, "volume %s is given twice", uuid);
	else
		r = snap_store_vmfs(fs, root, &v->of[v->n], err);
	if (r)
		mem_free(v->root[v->n]);
	v->n += !r;
	return r;
}

int snap_store_volumes(struct vmfs_fs *const *fs, size_t n, const char *root, struct snap_store **s, struct err *err)
{
	struct volumes *v;
	int r = 0;

	if (n == 1)
		return snap_store_vmfs(fs[0], root, s, err);
	v = mem_zalloc(sizeof(*v));
	if (!v)
		return err_set(err, ERR_NOMEM, "store");
	v->s.ops = &store_ops;
	v->of = mem_calloc(n, sizeof(*v->of));
	v->root = mem_calloc(n, sizeof(*v->root));
	if (!v->of || !v->root)
		r = err_set(err, ERR_NOMEM, "store");
	for (size_t i = 0; i < n && !r; i++)
		r = add(v, fs[i], root, err);
	if (r)
		volumes_close(&v->s);
	else
		*s = &v->s;
	return r;
}

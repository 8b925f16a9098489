/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "tools/lib/vols.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "common/checked.h"
#include "common/mem.h"

static int scan(struct vmfs_sightings *s, const char *path, const char *root, struct err *err)
{
	struct stat st;

	if (bio_is_url(path))
		return vmfs_scan_path(s, path, NULL, root, err);
	if (stat(path, &st))
		return err_sys(err, errno, "%s", path);
	return S_ISDIR(st.st_mode) ? vmfs_scan_dir(s, path, NULL, root, err) :
	       vmfs_scan_path(s, path, NULL, root, err);
}

/* The volume that @s is of, made if there is none. */
static struct vol *vol_of(struct vols *v, const struct vmfs_sighting *s)
{
	for (int i = 0; i < v->n; i++)
		if (vmfs_same_volume(v->v[i].ext[0], s))
			return &v->v[i];
	v->v[v->n].ext[0] = s;
	return &v->v[v->n++];
}

static bool covers(const struct vmfs_sighting *a, const struct vmfs_sighting *b)
{
	return lvm_vol_conflict(&a->m.vol, &b->m.vol);
}

static void add_other(struct vol *vol, const struct vmfs_sighting *s, enum vol_other kind)
{
	if (vol->nother == (int)ARRAY_LEN(vol->other))
		return;
	vol->other[vol->nother].s = s;
	vol->other[vol->nother++].kind = kind;
	vol->copies |= kind == VOL_COPY;
}

static void add_extent(struct vol *vol, const struct vmfs_sighting *s)
{
	for (int i = 0; i < vol->n; i++) {
		const struct vmfs_sighting *e = vol->ext[i];

		if (!covers(e, s))
			continue;
		add_other(vol, s, e->m.vol.generation != s->m.vol.generation ? VOL_STALE :
				  vmfs_is_copy(e, s) ? VOL_COPY : VOL_PATH);
		return;
	}
	if (vol->n < (int)LVM_MAX_DEVS)
		vol->ext[vol->n++] = s;
}

static int by_units(const void *a, const void *b)
{
	const struct vmfs_sighting *const *x = a, *const *y = b;

	return (*x)->m.vol.first_pe < (*y)->m.vol.first_pe ? -1 :
	       (*x)->m.vol.first_pe > (*y)->m.vol.first_pe;
}

/* Extents of the highest generation first, and those before copies that know what they are. */
static int by_trust(const void *a, const void *b)
{
	const struct vmfs_sighting *x = *(const struct vmfs_sighting *const *)a;
	const struct vmfs_sighting *y = *(const struct vmfs_sighting *const *)b;
	char was[128], is[128];
	int dx = vmfs_identity_differs(x, was, is), dy = vmfs_identity_differs(y, was, is);

	if (x->m.vol.generation != y->m.vol.generation)
		return x->m.vol.generation > y->m.vol.generation ? -1 : 1;
	return dx != dy ? dx - dy : strcmp(x->path, y->path);
}

static void finish(struct vol *vol)
{
	char was[128], is[128];

	qsort(vol->ext, (size_t)vol->n, sizeof(vol->ext[0]), by_units);
	if (vol->ext[0]->have_desc)
		vol->desc = &vol->ext[0]->desc;
	for (int i = 0; i < vol->n; i++) {
		const struct vmfs_member *m = &vol->ext[i]->m;

		vol->paths[i] = vol->ext[i]->path;
		vol->places[i] = (struct vmfs_place){
			.at_offset = !m->partition, .offset = m->off, .partition = m->partition,
		};
		vol->copies |= vmfs_identity_differs(vol->ext[i], was, is);
	}
}

/* In the order of their age, so that names don't change hands. */
static int by_age(const void *a, const void *b)
{
	const struct vol *x = a, *y = b;
	const struct lvm_vol *p = &x->ext[0]->m.vol, *q = &y->ext[0]->m.vol;

	if (p->creation_time_us != q->creation_time_us)
		return p->creation_time_us < q->creation_time_us ? -1 : 1;
	return strcmp(x->paths[0], y->paths[0]);
}

static int group(struct vols *v, struct err *err)
{
	const struct vmfs_sighting **order = mem_calloc(v->s.n + 1, sizeof(*order));
	size_t n = 0;

	v->v = mem_calloc(v->s.n + 1, sizeof(*v->v));
	if (!v->v || !order) {
		mem_free(order);
		return err_set(err, ERR_NOMEM, "list of volumes");
	}
	for (size_t i = 0; i < v->s.n; i++)
		if (!v->s.v[i].error)
			order[n++] = &v->s.v[i];
	qsort(order, n, sizeof(*order), by_trust);
	for (size_t i = 0; i < n; i++)
		add_extent(vol_of(v, order[i]), order[i]);
	mem_free(order);
	for (int i = 0; i < v->n; i++)
		finish(&v->v[i]);
	qsort(v->v, (size_t)v->n, sizeof(*v->v), by_age);
	return 0;
}

int vols_find(struct vols *v, char *const *paths, int n, const char *root,
	      void (*complain)(void *ctx, const char *msg), void *ctx, struct err *err)
{
	int rc, first = 0;
	struct err e;

	memset(v, 0, sizeof(*v));
	if (n == 0) {
		rc = vmfs_scan_devices(&v->s, root, err);
		if (rc)
			return rc;
	}
	for (int i = 0; i < n; i++) {
		err_clear(&e);
		rc = scan(&v->s, paths[i], root, &e);
		if (rc)
			complain(ctx, e.msg);
		if (rc && !first) {
			first = rc;
			if (err)
				*err = e;
		}
	}
	rc = group(v, err);
	return rc ? rc : first;
}

int vols_scan(struct vols *v, char *const *paths, int n, const char *root, const struct progress *progress,
	      struct err *err)
{
	int rc = 0, grouped;

	memset(v, 0, sizeof(*v));
	for (int i = 0; i < n && !rc; i++) {
		(void)vmfs_scan_path(&v->s, paths[i], NULL, root, NULL);
		rc = vmfs_scan_headers(&v->s, paths[i], root, progress, err);
	}
	grouped = group(v, err);
	return grouped ? grouped : rc;
}

void vols_fini(struct vols *v)
{
	vmfs_sightings_fini(&v->s);
	mem_free(v->v);
	*v = (struct vols){ 0 };
}

struct vmfs_source vol_source(const struct vol *vol, unsigned flags, const char *root)
{
	return (struct vmfs_source){
		.paths = vol->paths, .npaths = vol->n, .places = vol->places, .flags = flags,
		.root = root,
	};
}

void vol_version(const struct vol *vol, char text[24])
{
	const struct vmfs_desc *d = vol->desc;

	text[0] = '\0';
	if (d)
		snprintf(text, 24, "VMFS-%s%u.%u", d->magic == VMFS_DESC_MAGIC_L ? "L " : "",
			 d->major == 4 ? 3 : d->major == 14 ? 5 : 6, d->minor);
}

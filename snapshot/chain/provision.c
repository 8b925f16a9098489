/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A disk is thin if its descriptor says so.  As on ESXi, a thick one is eager-zeroed if no block is left to zero. */
#include "common/mem.h"
#include "snapshot/chain/manage.h"

static bool is_fully_written(struct snap_file *f, const struct vmdk_extent *x)
{
	const uint64_t size = (x->offset + x->sectors) * VMDK_SECTOR;
	enum snap_range kind = SNAP_DATA;
	uint64_t run;

	for (uint64_t at = 0; at < size && kind == SNAP_DATA; at += run)
		if (f->ops->map(f, at, size - at, &kind, &run, NULL))
			return false;
	return kind == SNAP_DATA;
}

static bool is_eager(const struct link *l)
{
	MEM_AUTO char *path = NULL;
	struct snap_file *f;
	bool eager;

	if (l->n)
		return is_fully_written(l->ext[0]->file, l->desc.ext);
	path = snap_resolve(l->store, l->path, l->desc.ext[0].file);
	if (!path || sf_open(l->store, path, SNAP_LOOK, &f, NULL))
		return false;
	eager = is_fully_written(f, l->desc.ext);
	sf_close(f);
	return eager;
}

enum snap_format provision_parse(const char *name)
{
	enum snap_format format;

	if (!name || snap_format_parse(name, &format) || format > SNAP_F_EAGERZEROEDTHICK)
		return SNAP_F_THIN;
	return format;
}

enum snap_format provision_of(const struct link *l)
{
	if (l->desc.ext[0].type == VMDK_X_BACKUP)
		return provision_parse(vmdk_desc_get(&l->desc, PROVISION_KEY));
	if (l->desc.thin || l->desc.ext[0].type != VMDK_X_VMFS)
		return SNAP_F_THIN;
	return is_eager(l) ? SNAP_F_EAGERZEROEDTHICK : SNAP_F_ZEROEDTHICK;
}

int provision_file(struct snap_file *f, uint64_t bytes, enum snap_format format, const struct progress *progress,
		   struct err *err)
{
	int r = sf_truncate(f, bytes, err);

	if (r || (format != SNAP_F_ZEROEDTHICK && format != SNAP_F_EAGERZEROEDTHICK))
		return r;
	if (format == SNAP_F_ZEROEDTHICK) {
		r = f->ops->allocate(f, SNAP_ALLOC_LAZY, 0, bytes, progress, err);
		/* An NFS datastore has reserved nothing. */
		if (r || !f->keeps_space)
			return r;
	}
	return f->ops->allocate(f, SNAP_ALLOC_ZERO, 0, bytes, progress, err);
}

enum snap_format snap_disk_provisioning(const struct snap_disk *d)
{
	return provision_of(d->link[0]);
}

bool snap_disk_is_eager(struct snap_store *s, const char *path)
{
	struct link *l;
	bool eager;

	if (link_open(s, path, LINK_NO_EXTENTS, &l, NULL))
		return false;
	eager = provision_of(l) == SNAP_F_EAGERZEROEDTHICK;
	(void)link_close(l, NULL);
	return eager;
}

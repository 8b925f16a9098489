/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Disks that several VMs write.  No write may need a change of metadata, so only a flat, eager-zeroed file will do. */
#include "common/mem.h"
#include "snapshot/chain/manage.h"
#include "vmfs/vmfs.h"

#define COPY_REMEDY "use a copy made with 'vdisk clone --format eagerzeroedthick'"

static int refuse(const char *path, const char *reason, struct err *err)
{
	return err_set(err, ERR_REFUSED, "%s cannot be a multi-writer disk: %s", path, reason);
}

static bool note_child(void *found, const char *child)
{
	(void)child;
	*(bool *)found = true;
	return false;
}

static int check_descriptor(const struct link *l, struct err *err)
{
	const struct vmdk_desc *d = &l->desc;
	bool has_child = false;
	int r;

	if (d->has_parent)
		return refuse(l->path, "it is a delta disk; delete the VM's snapshots, or " COPY_REMEDY, err);
	if (vmdk_desc_get(d, "changeTrackPath"))
		return refuse(l->path, "it has changed block tracking; turn that off with 'vdisk track off'", err);
	if (d->next != 1 || d->ext[0].type != VMDK_X_VMFS || d->ext[0].access != VMDK_RW || d->ext[0].offset ||
	    d->filtered || l->embedded)
		return refuse(l->path, "it is not a writable flat VMFS disk; " COPY_REMEDY, err);
	if (d->thin)
		return refuse(l->path, "it is thin; make it eager-zeroed with 'vdisk fill inflate'", err);
	r = snap_children(l->store, l->path, note_child, &has_child, err);
	if (!r && has_child)
		return refuse(l->path, "it is the parent of a delta disk; delete its snapshots and linked clones", err);
	return r;
}

static int check_blocks(const struct link *l, struct snap_file *f, struct err *err)
{
	const uint64_t bytes = l->desc.sectors * VMDK_SECTOR;
	enum snap_range kind;
	uint64_t run;

	for (uint64_t at = 0; at < bytes; at += run) {
		const int r = f->ops->map(f, at, bytes - at, &kind, &run, err);

		if (r)
			return r;
		if (kind != SNAP_DATA)
			return refuse(l->path, "it is lazy-zeroed; make it eager-zeroed with 'vdisk fill eagerzero'",
				      err);
	}
	return 0;
}

static int check_link(const struct link *l, char **flat, struct err *err)
{
	MEM_AUTO char *path = NULL;
	struct snap_file *f;
	int r = check_descriptor(l, err);

	if (r)
		return r;
	path = snap_resolve(l->store, l->path, l->desc.ext[0].file);
	if (!path)
		return err_set(err, ERR_NOMEM, "%s", l->path);
	if (!sf_open(l->store, path, SNAP_LOOK, &f, NULL)) {
		r = check_blocks(l, f, err);
		sf_close(f);
	}
	if (!r && flat) {
		*flat = path;
		path = NULL;
	}
	return r;
}

int snap_multi_writer_check(struct snap_store *s, const char *path, char **flat, struct err *err)
{
	struct link *l;
	int r = link_open(s, path, LINK_NO_EXTENTS, &l, err);

	if (r)
		return r;
	r = check_link(l, flat, err);
	(void)link_close(l, NULL);
	return r;
}

/* The descriptor may have changed before the file was held. */
static int check_held(const struct link *l, struct snap_file *held, struct err *err)
{
	struct snap_stamp named, ours;
	struct snap_file *f;
	int r = check_descriptor(l, err);

	if (r)
		return r;
	f = l->ext[0]->file;
	r = f->ops->stamp(f, false, &named, err);
	if (!r)
		r = held->ops->stamp(held, false, &ours, err);
	if (r)
		return r;
	if (named.id != ours.id)
		return err_set(err, ERR_BUSY, "%s was replaced by another operation; try again", l->path);
	return check_blocks(l, held, err);
}

int snap_multi_writer_open(struct snap_store *s, const char *path, struct vmfs_fs *fs, struct vmfs_inode *inode,
			   struct snap_disk **out, struct err *err)
{
	struct snap_disk *d = NULL;
	struct snap_file *held;
	struct link *l;
	int r = sf_of_held_inode(fs, inode, &held, err);

	if (r) {
		vmfs_unhold(inode);
		return r;
	}
	r = snap_disk_open(s, path, SNAP_OPEN_LOOK, &d, err);
	if (!r)
		r = check_held(disk_top(d), held, err);
	if (r) {
		(void)snap_disk_close(d, NULL);
		sf_close(held);
		return r;
	}
	l = disk_top(d);
	sf_close(l->ext[0]->file);
	l->ext[0]->file = held;
	d->write = l->write = l->ext[0]->write = true;
	snap_disk_keep_id(d);
	*out = d;
	return 0;
}

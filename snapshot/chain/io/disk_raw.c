/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A file of a volume that has no descriptor, as a disk with one flat extent. */
#include "snapshot/chain/live/live.h"
#include "vmfs/vmfs.h"

#define MIN_BYTES 4096u

static int check_file(struct vmfs_fs *fs, const struct vmfs_attr *a, bool write, struct err *err)
{
	struct vmfs_fs_info info;

	vmfs_get_info(fs, &info);
	if (a->type != VMFS_T_FILE)
		return err_set(err, ERR_INVALID, "object %#x is not a regular file", a->id);
	if (a->size < MIN_BYTES)
		return err_set(err, ERR_INVALID, "a file of %llu bytes cannot be used as a disk",
			       (unsigned long long)a->size);
	if (write && info.read_only)
		return err_set(err, ERR_READ_ONLY, "the volume is open read-only");
	return 0;
}

int snap_disk_open_raw(struct vmfs_fs *fs, struct vmfs_inode *inode, bool write, struct snap_disk **d, struct err *err)
{
	struct snap_file *f;
	struct vmfs_attr a;
	struct link *l;
	int r = vmfs_getattr(inode, &a, err);

	if (!r)
		r = check_file(fs, &a, write, err);
	if (!r)
		r = sf_of_inode(fs, inode, write, &f, err);
	if (!r)
		r = disk_of_file(NULL, f, &(struct vmdk_extent){ .sectors = a.size / VMDK_SECTOR }, d, err);
	if (r)
		return r;
	l = disk_top(*d);
	l->desc.thin = a.allocated_bytes < a.size;
	l->renewed = true; /* there is no content ID */
	(*d)->write = l->write = l->ext[0]->write = write;
	return 0;
}

int snap_disk_resize_raw(struct snap_disk *d, uint64_t bytes, struct err *err)
{
	struct link *l;
	int r;

	if (d->store)
		return err_set(err, ERR_UNSUPPORTED, "cannot resize a disk that has a descriptor; extend it instead");
	live_stop(d);
	l = disk_top(d);
	r = sf_truncate(l->ext[0]->file, bytes, err);
	if (!r)
		d->sectors = l->desc.sectors = l->start[1] = l->ext[0]->sectors = bytes / VMDK_SECTOR;
	live_go(d, 0, NULL);
	return r;
}

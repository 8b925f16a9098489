/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "mount/vdisk/multi_writer.h"

#include "common/mem.h"
#include "vmfs/fs/cluster/multi_writer.h"
#include "vmfs/lvm/volume.h"

#define REFUSAL "this datastore cannot have multi-writer disks: "

static int check_volume(struct vmfs_fs *fs, struct err *err)
{
	struct vmfs_volume *vol;

	if (!vmfs_is_native(fs))
		return err_set(err, ERR_REFUSED, REFUSAL "it is not VMFS; move the VM and the disk to one that is");
	vol = vmfs_get_volume(fs);
	/* Two hosts that rewrite different parts of one sector would undo each other's writes. */
	if (vmfs_volume_sector(vol) != 512)
		return err_set(err, ERR_REFUSED, REFUSAL "its LUN has 4 KiB sectors; use one with 512-byte sectors");
	if (vmfs_volume_has_cache(vol, BIO_CACHE_WRITE_BACK))
		return err_set(err, ERR_REFUSED,
			       REFUSAL "it is in write-back mode; mount it without write_back, "
				       "on a LUN that supports FUA or has no volatile cache");
	return 0;
}

/* Readers that know the disk by its content ID must see a new one before any host writes. */
static int renew_content_id(struct snap_store *store, const char *path, struct err *err)
{
	struct snap_disk *disk;
	int r = snap_disk_take(store, path, err);

	if (!r)
		r = snap_disk_open(store, path, SNAP_OPEN_WRITE, &disk, err);
	if (r)
		return r;
	r = snap_disk_renew(disk, err);
	if (r) {
		(void)snap_disk_close(disk, NULL);
		return r;
	}
	return snap_disk_close(disk, err);
}

static int hold(struct snap_store *store, const char *path, struct vmfs_inode *inode, struct err *err)
{
	int r = vmfs_multi_writer_join(inode, err);

	if (r != 1)
		return r;
	r = renew_content_id(store, path, err);
	if (!r)
		r = vmfs_multi_writer_start(inode, err);
	if (r == -EBUSY)
		err_wrap(err, "a program or a VM without multi-writer sharing has the disk; end that first");
	return r;
}

int multi_writer_open(struct vmfs_fs *fs, struct snap_store *store, const char *path, struct snap_disk **disk,
		      struct vmfs_inode **inode, struct err *err)
{
	MEM_AUTO char *flat = NULL;
	const char *local;
	int r = check_volume(fs, err);

	if (!r)
		r = snap_multi_writer_check(store, path, &flat, err);
	if (r)
		return r;
	local = store->ops->local(store, flat);
	if (!local)
		return err_set(err, ERR_REFUSED,
			       "the file %s of a multi-writer disk is on another datastore; "
			       "use a copy made with 'vdisk clone --format eagerzeroedthick'",
			       flat);
	r = vmfs_path_lookup(fs, local, true, inode, err);
	if (r)
		return r;
	r = hold(store, path, *inode, err);
	if (!r)
		r = snap_multi_writer_open(store, path, fs, *inode, disk, err);
	vmfs_iput(*inode, 1);
	return r;
}

/* ---- writes that are not for the ring ---- */

struct target {
	struct vmfs_fs *fs;
	struct bio_dev *dev;
	uint64_t expires_ns;
};

static int send_piece(void *ctx, struct bio_transfer piece, struct err *err)
{
	const struct target *t = ctx;
	const unsigned flags = vmfs_has_host_cache(t->fs) ? BIO_FUA : 0;
	int r = -ETIME;

	vmfs_note_writes(t->fs, 1);
	if (vmfs_lease(t->fs) == VMFS_LEASE_OK)
		r = bio_pwrite_expiring(t->dev, piece.from, (size_t)piece.len, piece.off, flags, t->expires_ns, err);
	vmfs_note_writes(t->fs, -1);
	if (r == -ETIME)
		return err_set(err, ERR_IO, "a write to a multi-writer disk has failed: the datastore was unavailable");
	return r;
}

/* Shortens *@len to what is in one place. */
static int locate(struct file_disk *f, uint64_t off, uint64_t *len, struct bio_dev **dev, uint64_t *dev_off,
		  struct err *err)
{
	struct vmfs_extent e;
	const int n = vmfs_map(f->multi_writer, off, *len, &e, 1, err);

	if (n < 0)
		return n;
	if (!n || e.kind != VMFS_EXT_DATA)
		return err_set(err, ERR_CORRUPT, "the multi-writer disk has no block at %llu", (unsigned long long)off);
	return vmfs_volume_map(vmfs_get_volume(f->fs), e.volume_off, e.len, dev, dev_off, len, err);
}

int multi_writer_write(struct file_disk *f, const struct work *w, const void *buf, size_t len, uint64_t off,
		       struct err *err)
{
	struct target t = { .fs = f->fs, .expires_ns = w->expires_ns };
	struct bio_transfer part = { .from = buf };

	for (size_t done = 0; done < len; done += (size_t)part.len) {
		int r;

		part.from = (const uint8_t *)buf + done;
		part.len = len - done;
		r = locate(f, off + done, &part.len, &t.dev, &part.off, err);
		if (!r)
			r = bio_budget_run(t.dev, part, send_piece, &t, err);
		if (r)
			return r;
	}
	return 0;
}

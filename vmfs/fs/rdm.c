/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Raw device mappings: a file that stands for a LUN (vmfs.md 7.2, lvm.md 2.2). */
#include <limits.h>

#include "vmfs/lvm/discover.h"
#include "vmfs/ondisk/fmt_lvm.h"
#include "vmfs/fs/fs_priv.h"
#include "vmfs/fs/dir/namei.h"

static int identity_run(struct vmfs_inode *inode, struct lvm_scsi_id *id, struct err *err)
{
	uint8_t raw[sizeof(struct lvm_scsi_id_disk)];
	TURN_AUTO use = { 0 };
	struct vmfs_fd fd;
	int rc = inode_enter(&use, inode, err);

	if (rc)
		return rc;
	inode_fd(inode, &fd);
	if (fd.type != VMFS_FD_RDM)
		return err_set(err, ERR_INVALID, "object %#x is not a raw device mapping", inode->id);
	rc = md_read(inode->fs->md, NULL, inode->fd_voff, fd_data_voff(inode, 0), raw, sizeof(raw), err);
	if (rc == 0)
		lvm_scsi_id_decode(raw, id);
	return rc;
}

int vmfs_rdm_identity(struct vmfs_inode *inode, struct lvm_scsi_id *id, struct err *err)
{
	return (int)COH_RUN(inode->fs, err, identity_run(inode, id, err));
}

int rdm_no_content(struct vmfs_inode *inode, struct err *err)
{
	struct lvm_scsi_id id;
	char text[128];
	int rc = vmfs_rdm_identity(inode, &id, err);

	if (rc)
		return rc;
	lvm_scsi_id_format(&id, text, sizeof(text));
	return err_set(err, ERR_UNSUPPORTED, "object %#x is a raw device mapping: its content is that of"
		       " the LUN %s", inode->id, text);
}

int vmfs_rdm_device(struct vmfs_inode *inode, const char *root, char *path, size_t size, struct err *err)
{
	struct lvm_scsi_id id;
	int rc = vmfs_rdm_identity(inode, &id, err);

	return rc ? rc : vmfs_find_lun(&id, root, path, size, err);
}

bool native_is_local(struct vmfs_fs *fs)
{
	return vmfs_volume_fence_mode(vmfs_get_volume(fs)) == LKM_FENCE_FILE;
}

bool native_allows_volatile_pr(struct vmfs_fs *fs)
{
	return bio_fence_may_be_volatile(vmfs_volume_dev(vmfs_get_volume(fs), 0));
}

/* Who writes to the disk would write to the volume. */
static int refuse_volume(const char *device, const char *root, struct err *err)
{
	struct vmfs_sightings s = { .lost_tables = true };
	struct err why;
	int rc;

	err_clear(&why);
	rc = vmfs_scan_path(&s, device, NULL, root, &why);
	if (!rc && s.n)
		rc = err_set(err, ERR_REFUSED, "%s holds a VMFS volume or extent, which the VM would overwrite", device);
	else if (rc == -EUCLEAN)        /* what a guest has in place of a partition table is its own affair */
		rc = 0;
	else if (rc)
		*err = why;
	vmfs_sightings_fini(&s);
	return rc;
}

/* The ID must lead back to @device, and to no other disk. */
static int identify_lun(const char *device, const char *root, struct lvm_scsi_id *id, struct err *err)
{
	struct bio_identity disk;
	char found[PATH_MAX];
	int rc = bio_identity(device, root, &disk, err);

	if (rc)
		return rc;
	if (disk.partition)
		return err_set(err, ERR_REFUSED, "cannot map %s: it is a partition; map the whole disk", device);
	if (!disk_id_form(&disk, id))
		return err_set(err, ERR_REFUSED, "%s has no NAA identifier, and no serial number of up to 38 characters: "
			       "only a LUN can be mapped", device);
	rc = vmfs_find_lun(id, root, found, sizeof(found), err);
	return rc == -EPERM ? rc : 0;   /* a LUN that was given by its URL may be a block device on other hosts */
}

int native_create_rdm(struct vmfs_inode *dir, const char *name, const struct vmfs_cred *cred, const char *device,
		      const char *root, uint64_t bytes, struct err *err)
{
	struct lvm_scsi_id id;
	struct vmfs_inode *inode;
	int rc = refuse_volume(device, root, err);

	if (!rc)
		rc = identify_lun(device, root, &id, err);
	if (!rc)
		rc = namei_create_rdm(dir, name, cred, &id, bytes, &inode, err);
	if (!rc)
		vmfs_iput(inode, 1);
	return rc;
}

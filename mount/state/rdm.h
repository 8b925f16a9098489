/* SPDX-License-Identifier: LGPL-2.1-or-later */
#ifndef LUNETTE_MOUNT_RDM_H
#define LUNETTE_MOUNT_RDM_H

#include "mount/private.h"
#include "vmfs/ondisk/fmt_lvm.h"

/* An RDM's LUN, open for reading. */
struct rdm {
	struct bio_dev *dev;
	uint64_t size;                  /* bytes, as the RDM has it, or as there are */
};

/* "rdm" of @res: which LUN @inode maps; @resolve: and as which device it is here. */
void rdm_describe(struct vmfs_inode *inode, const char *root, bool resolve, json_t *res);
/* Adds "fenced" to that description and, if it is false, "why_unfenced". */
void mnt_rdm_describe_fencing(struct vmfs_fs *fs, json_t *res);
/* @root as for vmfs_find_lun().  bio_close(lun->dev) ends it. */
int rdm_open(struct vmfs_inode *inode, const char *root, struct rdm *lun, struct err *err);
/* As vmfs_read(). */
ssize_t rdm_read(const struct rdm *lun, void *buf, size_t len, uint64_t off, struct err *err);

#endif

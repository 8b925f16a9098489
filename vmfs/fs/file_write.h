/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The steps of a write that file_write_many.c shares.  All but the first need wmtx. */
#ifndef LUNETTE_VMFS_FILE_WRITE_H
#define LUNETTE_VMFS_FILE_WRITE_H

#include "vmfs/fs/fs_priv.h"

int file_check_write(const struct vmfs_inode *inode, size_t len, uint64_t off, struct err *err);
/* Block @n, whose address is @a, has been filled and is no longer to be zeroed. */
int file_clear_tbz(struct vmfs_inode *inode, uint64_t n, struct vmfs_addr *a, struct err *err);
/* Sets the modification time, and raises the length to @end. */
int file_note_write(struct vmfs_inode *inode, uint64_t end, struct err *err);

#endif

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Allocating and freeing many blocks in few round trips.  The bulk_prepare functions take cluster locks and read
 * metadata ahead of the transactions, which still lock and validate everything themselves.
 */
#ifndef LUNETTE_VMFS_BULK_H
#define LUNETTE_VMFS_BULK_H

#include "vmfs/fs/fs_priv.h"

/* Prepares the clusters from which res_reserve() will take @blocks file blocks, starting at @goal_cluster.  Returns how
 * many blocks to allocate before the next call. */
uint64_t bulk_prepare_alloc(struct vmfs_fs *fs, uint64_t goal_cluster, uint64_t blocks);
/* Prepares the clusters of the file's last blocks, none below @from.  Returns the lowest block that is covered.  If
 * that is above @from, at least one block or pointer block follows it. */
uint64_t bulk_prepare_free(struct vmfs_inode *inode, uint64_t from);

/* bmap.c: blocks [@n, @end) are about to be allocated.  If they begin with several missing pointer blocks, adds some of
 * these with one write.  wmtx held. */
int bmap_add_tables(struct vmfs_inode *inode, uint64_t n, uint64_t end, struct err *err);
/* res_alloc.c: res_alloc_block() for up to *@count blocks, and at least one.  Sets *@count. */
int res_alloc_blocks(struct op *op, enum vmfs_addr_type type, struct vmfs_inode *inode, const struct vmfs_fd *owner,
		     uint32_t *count, uint64_t *raw, uint64_t *voff, struct err *err);

#endif

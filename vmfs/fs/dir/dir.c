/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Directories: what all versions share: bytes of a directory's content, and new blocks for it. */
#include "vmfs/fs/dir/dir.h"

static int dir_io(struct vmfs_inode *dir, struct md_txn *t, const struct vmfs_fd *fd, uint64_t off,
		  void *buf, size_t len, bool write, struct err *err)
{
	uint8_t *p = buf;
	int rc = 0;

	while (!rc && len) {
		uint64_t skew = off & (fd->block_size - 1), raw, voff = 0, piece = UINT64_MAX;
		size_t n = (size_t)min_u64(len, fd->block_size - skew);
		struct vmfs_addr a;

		if (fd->zla == VMFS_ZLA_RESIDENT) {
			if (off + len > dir->fs->g.fd_data_bytes)
				return err_set(err, ERR_CORRUPT, "directory %#x: resident, but %llu bytes",
					       dir->id, (unsigned long long)fd->length);
			voff = fd_data_voff(dir, off);
			n = len;
		} else {
			rc = bmap_get(dir, t, fd, off >> fd->block_shift, &raw, err);
			if (!rc && !raw)
				rc = err_set(err, ERR_CORRUPT, "directory %#x: hole at byte %llu",
					     dir->id, (unsigned long long)off);
			if (!rc)
				rc = bmap_resolve(dir, fd, off >> fd->block_shift, raw, &a, &voff,
						  err);
			if (!rc && a.type == VMFS_ADDR_SB)
				rc = bmap_piece(dir->fs, &a, skew, &voff, &piece, err);
			else
				voff += skew;
			n = (size_t)min_u64(n, piece);
		}
		if (!rc)
			rc = write ? md_write(t, dir->fd_voff, voff, p, n, err)
				   : md_read(dir->fs->md, t, dir->fd_voff, voff, p, n, err);
		p += n;
		off += n;
		len -= n;
	}
	return rc;
}

int dir_read(struct vmfs_inode *dir, struct md_txn *t, const struct vmfs_fd *fd, uint64_t off,
	     void *buf, size_t len, struct err *err)
{
	return dir_io(dir, t, fd, off, buf, len, false, err);
}

int dir_write(struct op *op, struct vmfs_inode *dir, const struct vmfs_fd *fd, uint64_t off,
	      const void *buf, size_t len, struct err *err)
{
	return dir_io(dir, op->t, fd, off, (void *)(uintptr_t)buf, len, true, err);
}

#define AHEAD 262144u                   /* bytes */

uint64_t dir_prefetch(struct vmfs_inode *dir, struct md_txn *t, const struct vmfs_fd *fd,
		      uint64_t off)
{
	uint64_t skew = off & (fd->block_size - 1), raw, voff;
	uint64_t n = min_u64(fd->block_size - skew, AHEAD);
	struct vmfs_addr a;

	if (off < fd->length)
		n = min_u64(n, fd->length - off);
	if (fd->zla != VMFS_ZLA_RESIDENT &&
	    !bmap_get(dir, t, fd, off >> fd->block_shift, &raw, NULL) && raw &&
	    !bmap_resolve(dir, fd, off >> fd->block_shift, raw, &a, &voff, NULL))
		md_prefetch(dir->fs->md, dir->fd_voff, voff + skew, n);
	return off + n;
}

int dir_add_block(struct op *op, struct vmfs_inode *dir, struct vmfs_fd *fd, uint64_t n,
		  struct err *err)
{
	uint64_t raw, voff;
	int rc = bmap_get(dir, op->t, fd, n, &raw, err);

	if (!rc && raw)
		rc = err_set(err, ERR_CORRUPT, "directory %#x: block %llu is not there by its count of"
			     " %llu, but in its map", dir->id, (unsigned long long)n,
			     (unsigned long long)fd->num_blocks);
	if (!rc)
		rc = res_alloc_block(op, fd->zla == VMFS_ZLA_SB ? VMFS_ADDR_SB : VMFS_ADDR_FB, dir,
				     fd, &raw, &voff, err);
	if (!rc)
		rc = bmap_set(op, dir, fd, n, raw, err);
	fd->num_blocks++;
	fd->new_since_epoch++;
	return rc;
}

void dir_forget(struct vmfs_inode *dir)
{
	if (dir->index)
		dir->fs->dir_ops->forget(dir);
	dir->index = NULL;
}

void dir_check_index(struct vmfs_inode *dir)
{
	const uint64_t epoch = atomic_load(&dir->epoch);

	if (dir->index_epoch != epoch)
		dir_forget(dir);
	dir->index_epoch = epoch;
}

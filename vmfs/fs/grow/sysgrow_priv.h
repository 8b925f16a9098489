/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* One step of a resource file's growth: what its parts share. */
#ifndef LUNETTE_VMFS_SYSGROW_PRIV_H
#define LUNETTE_VMFS_SYSGROW_PRIV_H

#include "vmfs/fs/grow/sysgrow.h"

#define SYSGROW_CLUSTERS 48u    /* new ones in a transaction: two or three sectors each */
#define SYSGROW_BLOCKS 256u
#define SYSGROW_RUNS 6u         /* of file blocks in a row: a cluster of them each */
#define SYSGROW_META_MAX 4096u

struct sysgrow_run {
	uint64_t cluster;
	uint32_t first, n;
};

struct sysgrow {
	struct vmfs_fs *fs;
	struct res *r;
	struct sysfile *sf;
	struct vmfs_inode *inode;       /* of the file */
	struct vmfs_res_hdr h, old;     /* counts after and before */
	/* file blocks that large ones are split into: a cluster for each (vmfs.md 5.6); else NULL */
	struct res *lfb;
	struct vmfs_res_hdr lfb_h, lfb_old;
	uint64_t nblocks, length;       /* of the file, after */
	struct sysgrow_run runs[SYSGROW_RUNS];     /* new file blocks */
	unsigned nruns;
	uint32_t self;                  /* more new blocks: the first of those that this step adds to the volume */
	uint32_t last_free;             /* resources of the former last cluster, if that has grown */
};

/* sysgrow_plan.c */
/* Decide how much: counts, length; sets file blocks aside.  @limit: most resources. */
int sysgrow_plan(struct sysgrow *g, uint64_t limit, struct err *err);
/* Where the file's pointer blocks come from. */
struct res *sysgrow_pointer_pool(const struct sysgrow *g);
void sysgrow_drop_runs(struct sysgrow *g);
/* The new blocks' addresses behind those of the file; nobody sees them yet. */
void sysgrow_append_blocks(struct sysgrow *g);
int sysgrow_clear_blocks(struct sysgrow *g, struct err *err);
/* sysgrow_write.c: headers and clusters; then the descriptor and what maps the blocks */
int sysgrow_write_resources(struct sysgrow *g, struct op *op, struct err *err);
int sysgrow_write_fd(struct sysgrow *g, struct op *op, struct vmfs_fd *fd, struct err *err);

#endif

/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "vmfs/fs/provision.h"

#include "vmfs/fs/unmap.h"

/* Is the descriptor at @voff, and has it never been used?  The cluster's lock @guard keeps it so.  1, 0, -errno */
static int is_blank(struct vmfs_fs *fs, uint64_t guard, uint64_t cluster, uint32_t resource, uint64_t voff,
		    struct err *err)
{
	struct res *r = &fs->res[VMFS_RES_FD];
	uint8_t raw[VMFS_FD_BYTES_MAX];
	uint64_t actual;
	int rc;

	if (resource >= vmfs_res_cluster_total(&r->h, cluster))
		return 0;
	rc = res_voff(fs, r, cluster, resource, &actual, err);
	if (rc || actual != voff)
		return rc;
	rc = res_is_taken(fs, r, cluster, resource, err);
	if (rc)
		return rc < 0 ? rc : 0;
	rc = md_read(fs->md, NULL, guard, voff, raw, fs->g.fd_bytes, err);
	return rc ? rc : mem_is_zero(raw, fs->g.fd_bytes);
}

int provision_descriptors(struct op *op, uint64_t cluster, uint32_t first, uint32_t count, struct err *err)
{
	struct vmfs_fs *fs = op->fs;
	struct res *r = &fs->res[VMFS_RES_FD];
	uint64_t guard, voff, len = 0;
	int rc = res_cluster_voff(fs, r, cluster, &guard, err);

	if (!rc)
		rc = res_voff(fs, r, cluster, first, &voff, err);
	if (rc || !unmap_supported(fs->vol) || md_was_provisioned(&fs->provisioned, voff))
		return rc;
	for (uint32_t i = 0; i < count; i++) {
		rc = is_blank(fs, guard, cluster, first + i, voff + len, err);
		if (rc < 0)
			return rc;
		if (!rc)
			break;
		len += fs->g.fd_bytes;
	}
	return len ? md_provision(fs->md, &fs->provisioned, voff, len, err) : 0;
}

static bool only_frees(const struct op *op)
{
	for (size_t i = 0; i < op->nres; i++)
		if (op->res[i].taken)
			return false;
	return op->nres > 0;
}

int provision_changes(struct op *op, struct err *err)
{
	const int rc = unmap_supported(op->fs->vol) ? md_provision_changes(op->t, &op->fs->provisioned, err) : 0;

	/* A deletion must not stop halfway.  Its batch waits for space instead. */
	if (rc == -ENOSPC && (op->prepares_free || only_frees(op)))
		return 0;
	return rc;
}

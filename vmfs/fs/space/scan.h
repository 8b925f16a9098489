/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Reads many cluster headers at once, without their locks. */
#ifndef LUNETTE_VMFS_SPACE_SCAN_H
#define LUNETTE_VMFS_SPACE_SCAN_H

#include "vmfs/fs/fs_priv.h"

typedef void res_visitor(void *ctx, struct vmfs_cluster *header);
/* Calls @visit for each of the @n ascending @clusters, in order, except for those that this host cannot reach. */
int res_scan(struct res *r, const uint64_t *clusters, size_t n, res_visitor *visit, void *ctx, struct err *err);

#endif

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The number of free resources in each cluster.  This host's transactions set the counts of the clusters that they
 * change.  A count that another host may have changed is "doubted": it stays in use as a hint until its header has been
 * read again.  That reading holds neither the cluster's lock nor res->mtx, so it blocks no allocation.
 */
#ifndef LUNETTE_VMFS_SPACE_COUNTS_H
#define LUNETTE_VMFS_SPACE_COUNTS_H

#include <stdint.h>

#include "common/err.h"

struct res;

/* On VMFS-6, a cluster of file blocks exists only if its large file block (LFB) is split. */
enum res_lfb_state { RES_LFB_UNKNOWN, RES_LFB_SPLIT, RES_LFB_FREE, RES_LFB_USED, RES_LFB_STATES };

struct res_count {
	uint64_t seq; /* this host's last batch that has changed the cluster */
	enum res_lfb_state lfb : 8;
	uint16_t free;
	uint8_t shortfall; /* a hint: its longest free run is so much shorter than a region (region.h) */
	bool doubted;
	bool unpublished; /* other hosts have yet to learn of that batch */
};

/* Are the clusters of @r made from LFBs? */
bool res_has_lfbs(const struct res *r);

/* ---- with res->mtx held ---- */

/* Makes room for @clusters counts, before the resource file grows. */
int res_counts_extend(struct res *r, uint64_t clusters, struct err *err);
/* Records what this host's batch @seq makes of @cluster. */
void res_count_changed(struct res *r, uint64_t cluster, uint32_t free, uint64_t seq);
/* Records a header that was read when the batches up to @inplace_seq were in place. */
void res_count_seen(struct res *r, uint64_t cluster, uint32_t free, uint64_t inplace_seq);
/* @end may exceed the number of clusters. */
void res_doubt_locked(struct res *r, uint64_t first, uint64_t end);

/* ---- without it ---- */

void res_doubt(struct res *r, uint64_t first, uint64_t end);
/* Reads up to @bytes of doubted headers in [*@at, @end), and advances *@at.  It reaches @end when none is left. */
int res_count_some(struct res *r, uint64_t *at, uint64_t end, uint64_t bytes, struct err *err);
/* Reads all doubted headers, which at first are all of them. */
int res_count_doubted(struct res *r, struct err *err);
/* The same, unless res->counted is set. */
int res_count_once(struct res *r, struct err *err);
/* Reads all headers again. */
int res_recount(struct res *r, struct err *err);

#endif

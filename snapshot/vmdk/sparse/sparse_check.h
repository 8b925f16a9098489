/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The check of a sparse extent: what all formats share, for the part that compares a format's own redundancy. */
#ifndef LUNETTE_SNAPSHOT_SPARSE_CHECK_H
#define LUNETTE_SNAPSHOT_SPARSE_CHECK_H

#include "snapshot/vmdk/sparse/sparse.h"

struct sparse_scan {
	struct sparse *s;
	const struct ext_check *c;
	uint64_t sure;				     /* s->sure when the scan began */
	uint64_t base, units;			     /* the bitmaps have one bit per unit, from this byte of the file */
	unsigned shift;				     /* log2 of a unit's bytes */
	uint8_t *used;				     /* units that a table or grain occupies */
	uint8_t *suspect;			     /* units for sparse_scan_blame(); NULL: none */
	uint64_t unreadable;			     /* sectors of the disk whose entries cannot be read */
	uint64_t orphan_lo, orphan_hi, orphan_bytes; /* of the file */
};

static inline bool sparse_bit(const uint8_t *bits, uint64_t i)
{
	return bits[i / 8] >> i % 8 & 1;
}

/* Goes through all tables and fills k->used.  sparse_scan_fini() in any case. */
int sparse_scan_tables(struct sparse_scan *k, struct sparse *s, const struct ext_check *c, struct err *err);
void sparse_scan_fini(struct sparse_scan *k);
void sparse_scan_lock(const struct sparse_scan *k);
void sparse_scan_unlock(const struct sparse_scan *k);
/* The next run of unused units in [*unit, end): its length, or 0. */
uint64_t sparse_scan_gap(const struct sparse_scan *k, uint64_t *unit, uint64_t end);

/* Reports @n grains from @grain on. */
int sparse_scan_report(const struct sparse_scan *k, uint64_t grain, uint64_t n, enum snap_loss loss, const char *why,
		       struct err *err);
int sparse_scan_suspect(struct sparse_scan *k, uint64_t unit, struct err *err);
/* Reports the grains and tables that are stored in suspect units, and forgets these. */
int sparse_scan_blame(struct sparse_scan *k, const char *why, struct err *err);
/* These bytes of the file are allocated, but nothing tells which part of the disk they belong to. */
void sparse_scan_orphan(struct sparse_scan *k, uint64_t off, uint64_t len);

#define SPARSE_NO_ENTRY "grains are allocated, but their grain table entries are missing"

#endif

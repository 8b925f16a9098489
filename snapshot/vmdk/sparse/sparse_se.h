/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What the seSparse driver shares with its check. */
#ifndef LUNETTE_SNAPSHOT_SPARSE_SE_H
#define LUNETTE_SNAPSHOT_SPARSE_SE_H

#include "snapshot/vmdk/sparse/sparse.h"
#include "snapshot/vmdk/sparse/sparse_se_maps.h"

#define SE_GRAIN 8u /* sectors */
#define SE_GRAIN_BYTES ((uint64_t)SE_GRAIN * VMDK_SECTOR)
#define SE_TABLE_SECTORS 64u
#define SE_TABLE_BYTES ((uint64_t)SE_TABLE_SECTORS * VMDK_SECTOR)
#define SE_PER_TABLE 4096u

/* Indexes of sparse.priv: two offsets in bytes, the others are numbers. */
enum { SE_TABLES_OFF, SE_FREE_TABLE, SE_GRAINS_OFF, SE_SLOTS, SE_HOLE_HAND };

struct se {
	struct se_maps maps;   /* the offsets are 0 if the maps cannot be used */
	uint8_t *owned;	       /* slots that entries named when the last one had been handed out; NULL */
	uint8_t *tables;       /* numbers of the tables that the directory had at open() */
	uint64_t tables_used;  /* according to the volatile header at open() */
	uint64_t padded_bytes; /* the length that was set ahead of the grains */
	bool by_esxi;	       /* the journal has been used */
	bool has_room;	       /* for the allocation record */
	uint8_t volatile_header[VMDK_SECTOR];
};

static inline struct se *se_of(const struct sparse *s)
{
	return s->priv_ptr;
}

static inline uint64_t se_slot_of(uint64_t entry)
{
	return (entry >> 48 & 0xFFF) | (entry & 0xFFFFFFFFFFFFull) << 12;
}

static inline uint64_t se_slot_place(const struct sparse *s, uint64_t slot)
{
	return s->priv[SE_GRAINS_OFF] + slot * SE_GRAIN_BYTES;
}

int se_compare(struct sparse_scan *k, struct err *err);
int se_sweep(struct sparse *s, struct err *err);

#endif

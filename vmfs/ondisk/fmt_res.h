/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Resource files: metadata header and cluster headers (vmfs.md 5).  One in-memory cluster form for
 * all versions; the geometry selects the codec. */
#ifndef LUNETTE_VMFS_FMT_RES_H
#define LUNETTE_VMFS_FMT_RES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "common/err.h"
#include "common/le.h"
#include "vmfs/ondisk/geom.h"

/* Resource kinds; type id as in the lock type 0x10C00001 + id. */
enum vmfs_res_kind {
	VMFS_RES_FB = 1,
	VMFS_RES_SB = 2,
	VMFS_RES_PB = 3,
	VMFS_RES_FD = 4,
	VMFS_RES_PB2 = 5,
	VMFS_RES_JB = 6,
	VMFS_RES_LFB = 7,
	VMFS_RES_KINDS = 8,
};
const char *vmfs_res_kind_to_str(enum vmfs_res_kind kind);      /* "FB" ... */
const char *vmfs_res_kind_noun(enum vmfs_res_kind kind);        /* "file block" ... */
static inline uint32_t vmfs_res_lock_type(enum vmfs_res_kind kind)      /* of its clusters */
{
	return 0x10C00001u + (uint32_t)kind;
}

struct vmfs_res_hdr_disk {              /* file offset 0; VMFS-6's .fbb.sf: SFB header at 0x1000 */
	le32 resources_per_cluster;     /* 0x00 */
	le32 clusters_per_group;        /* 0x04 */
	le32 cg_off;                    /* 0x08 */
	le32 resource_bytes;            /* 0x0C */
	le32 cg_bytes;                  /* 0x10 */
	le32 num_resources;             /* 0x14  low 32 */
	le32 num_groups;                /* 0x18 */
	le32 num_resources_hi;          /* 0x1C */
	le32 signature;                 /* 0x20  VMFS-6: 0x72666D64 */
	le32 version;                   /* 0x24 */
	le32 flags;                     /* 0x28 */
	le16 affinity_per_cluster;      /* 0x2C */
	le16 affinity_per_resource;     /* 0x2E */
	le32 bits_per_resource;         /* 0x30 */
	le32 child_meta_off;            /* 0x34 */
	le32 parent_r_per_c;            /* 0x38 */
	le32 parent_c_per_g;            /* 0x3C */
	le32 parent_cg_bytes;           /* 0x40 */
	uint8_t unknown_44[16];         /* 0x44 */
	le32 converted_clusters;        /* 0x54 */
	uint8_t rest[424];              /* 0x58 */
};
_Static_assert(offsetof(struct vmfs_res_hdr_disk, signature) == 0x20, "res sig");
_Static_assert(offsetof(struct vmfs_res_hdr_disk, converted_clusters) == 0x54, "res conv");
_Static_assert(sizeof(struct vmfs_res_hdr_disk) == 512, "res hdr size");

struct vmfs_res_hdr {
	uint32_t r_per_c;               /* R/C; 0 on VMFS-6's .pbc.sf: never divide by it */
	uint32_t c_per_g;               /* C/CG */
	uint32_t cg_off, resource_bytes, cg_bytes;
	uint64_t num_resources;
	uint32_t num_groups;
	uint32_t flags, bits_per_resource;      /* VMFS-6; VMFS-3/5: 0 and 1 */
	uint32_t parent_r_per_c, parent_c_per_g, parent_cg_bytes, child_meta_off, converted_clusters;
	uint32_t affinity_per_cluster, affinity_per_resource;
	uint64_t num_clusters;          /* derived: ceil(num_resources / R/C) */
};

/* Checks all arithmetic that file offsets are computed with. */
int vmfs_res_hdr_decode(const struct vmfs_geom *g, enum vmfs_res_kind kind, const void *buf,
			size_t len, struct vmfs_res_hdr *h, struct err *err);
void vmfs_res_hdr_encode(const struct vmfs_geom *g, const struct vmfs_res_hdr *h, void *buf);
/* Offsets in the resource file.  @cluster < num_clusters; @resource < R/C. */
uint64_t vmfs_res_cluster_off(const struct vmfs_geom *g, const struct vmfs_res_hdr *h,
			      uint64_t cluster);
uint64_t vmfs_res_resource_off(const struct vmfs_geom *g, const struct vmfs_res_hdr *h,
			       uint64_t cluster, uint32_t resource);
/* Length of the file by vmfs.md 5.1 (before .fdc.sf's rounding). */
uint64_t vmfs_res_file_length(const struct vmfs_geom *g, const struct vmfs_res_hdr *h);
/* Resources in cluster @cluster: min(R/C, n - cluster*R/C) */
uint32_t vmfs_res_cluster_total(const struct vmfs_res_hdr *h, uint64_t cluster);

#define VMFS_MAX_R_PER_C 512u
#define VMFS_MAX_LFB_PER_C 64u
struct vmfs_cluster {
	uint64_t num;
	uint32_t total, free, next_free;
	uint8_t bitmap[VMFS_MAX_R_PER_C / 8];   /* 1 = free, LSB first; bits >= total are 0 */
	uint8_t split[VMFS_MAX_R_PER_C / 8];    /* LFB clusters: 1 = split into SFBs */
	uint32_t odd;                   /* states that are neither allocated, free nor split: not to be
	                                   allocated, and no fault (vmfs.md 5.6) */
	uint32_t last_fd_gen;           /* FD clusters */
	uint32_t priority;
	/* VMFS-6, of the last change: number of changes since format, who, Unix time.  Only read:
	 * vmfs_cluster_stamp() writes them. */
	uint32_t changes, change_time;
	uint8_t mac[6];
};
/*
 * @c is as stored also after -EUCLEAN, unless the signature is wrong (then c->total is 0).
 * @buf: the metadata part (g->cluster_meta_bytes).  @want_num, @want_total: what they must be.
 * Checks number, total, free == count of free states, states beyond total; next_free is a hint, only
 * bounded.  That free is right in every LFB cluster and in every SFB cluster of a split LFB is
 * what a writer on VMFS-6 needs (vmfs.md 5.6, rule 2); an SFB cluster of another LFB means nothing
 * and may fail here.
 */
int vmfs_cluster_decode(const struct vmfs_geom *g, enum vmfs_res_kind kind, const void *buf,
			size_t len, uint64_t want_num, uint32_t want_total, struct vmfs_cluster *c,
			struct err *err);
/*
 * Patches @buf: writes free = count of free resources and next_free = first free index (0 when
 * none); of the states only those that change.  A zero @buf becomes what a formatter writes.
 */
void vmfs_cluster_encode(const struct vmfs_geom *g, enum vmfs_res_kind kind,
			 const struct vmfs_cluster *c, void *buf);

/*
 * VMFS-6 keeps beside the states for whom a resource was taken, as a hint for placement (vmfs.md
 * 5.5).  Nothing to do for other versions and kinds.
 */
/* Resources [@first, @first + @n) of the cluster with metadata part @raw were taken under @key, or
 * given back.  @key: the parent directory (FD), the file's affinityFD (SB, SFB), the file's FD (PB2).
 * -ENOSPC: no pair is left, take another cluster; -EUCLEAN, -EOPNOTSUPP: the list is damaged or
 * where it lies isn't known.  @raw is unchanged after an error. */
int vmfs_cluster_note(const struct vmfs_geom *g, enum vmfs_res_kind kind,
		      const struct vmfs_res_hdr *h, void *raw, uint32_t first, uint32_t n, bool take,
		      uint32_t key, struct err *err);
/* @n_changed resources of the cluster changed their state. */
void vmfs_cluster_stamp(const struct vmfs_geom *g, void *raw, uint32_t n_changed,
			const uint8_t mac[6], uint32_t unix_time);

enum vmfs_key_form {
	VMFS_KEYS_NONE,                 /* this kind or version has none */
	VMFS_KEYS_EACH,                 /* e[r].key of each resource, 0 when free; count is 1 or 0 */
	VMFS_KEYS_PAIRS,                /* e[i]: count resources under key; keys ascend */
};
struct vmfs_cluster_keys {
	enum vmfs_key_form form;
	uint32_t n;
	bool full;                      /* of pairs: no more fit, or entry 0 counts resources that have none */
	struct vmfs_cluster_key {
		uint32_t key, count;
	} e[VMFS_MAX_R_PER_C];
};
/* @total: resources of the cluster.  Errors as vmfs_cluster_note(). */
int vmfs_cluster_keys(const struct vmfs_geom *g, enum vmfs_res_kind kind,
		      const struct vmfs_res_hdr *h, const void *raw, uint32_t total,
		      struct vmfs_cluster_keys *k, struct err *err);
/* Empties the list of pairs of a VMFS-6 cluster, also a damaged one. */
void vmfs_cluster_clear_pairs(const struct vmfs_res_hdr *h, void *raw);
/* State bits of resource @r < total as stored: bit 0 is free, 4 a split LFB. */
unsigned vmfs_cluster_state(const struct vmfs_geom *g, enum vmfs_res_kind kind, const void *raw,
			    uint32_t r);

static inline bool vmfs_cluster_is_split(const struct vmfs_cluster *c, uint32_t r)
{
	return c->split[r / 8] >> (r % 8) & 1;
}
static inline bool vmfs_cluster_is_free(const struct vmfs_cluster *c, uint32_t r)
{
	return c->bitmap[r / 8] >> (r % 8) & 1;
}
static inline void vmfs_cluster_set(struct vmfs_cluster *c, uint32_t r, bool free)
{
	if (free)
		c->bitmap[r / 8] = (uint8_t)(c->bitmap[r / 8] | 1u << (r % 8));
	else
		c->bitmap[r / 8] = (uint8_t)(c->bitmap[r / 8] & ~(1u << (r % 8)));
}

#endif

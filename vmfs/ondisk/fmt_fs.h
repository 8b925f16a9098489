/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* FS descriptor, one sector at volume offset 0x200000.  Source: format/vmfs.md 3; bytes of R3, R5,
 * R6. */
#ifndef LUNETTE_VMFS_FMT_FS_H
#define LUNETTE_VMFS_FMT_FS_H

#include <stddef.h>
#include <stdint.h>

#include "common/err.h"
#include "common/le.h"
#include "common/uuid.h"

#define VMFS_DESC_MAGIC 0x2FABF15Eu
#define VMFS_DESC_MAGIC_L 0x2FABF15Fu           /* VMFS-L */
#define VMFS_CONFIG_DENSE_SBPC 0x4u
#define VMFS_CONFIG_MAINTENANCE 0x8u
#define VMFS_UNMAP_FIXED 1u                     /* unmap_method; 0: by priority */
#define VMFS_DESC_BYTES 512u
#define VMFS_LABEL_MAX 127u

struct vmfs_desc_disk {
	le32 magic;                     /* 0x000 */
	le32 major;                     /* 0x004 */
	uint8_t minor;                  /* 0x008 */
	struct vuuid uuid;              /* 0x009 */
	le32 config;                    /* 0x019 */
	char label[128];                /* 0x01D */
	le32 disk_block_size;           /* 0x09D */
	le64 file_block_size;           /* 0x0A1 */
	le32 creation_time;             /* 0x0A9 */
	le32 snap_id;                   /* 0x0AD */
	struct vuuid volume_uuid;       /* 0x0B1  volInfo: LVM volume UUID, */
	le32 volume_snap_id;            /* 0x0C1  u32 snapID, */
	uint8_t volume_info_rest[12];   /* 0x0C5  zero */
	le32 fdc_cg_off;                /* 0x0D1 */
	le32 fdc_clusters_per_group;    /* 0x0D5 */
	le32 sub_block_size;            /* 0x0D9 */
	le32 max_journal_slots_per_txn; /* 0x0DD */
	le64 pb2_voff;                  /* 0x0E1  FD of .pb2.sf; nonzero: it exists */
	le32 pb2_fd_addr;               /* 0x0E9 */
	struct vuuid host_uuid;         /* 0x0ED */
	le64 gbl_generation;            /* 0x0FD */
	le64 sdd_voff;                  /* 0x105 */
	le32 sdd_fd_addr;               /* 0x10D */
	uint8_t checksum_type;          /* 0x111 */
	le16 unmap_priority;            /* 0x112 */
	uint8_t pad_114[4];             /* 0x114 */
	le64 checksum_gen;              /* 0x118 */
	uint8_t checksum[16];           /* 0x120 */
	le32 phys_disk_block_size;      /* 0x130 */
	le32 md_alignment;              /* 0x134 */
	le16 sfb_to_lfb_shift;          /* 0x138 */
	uint8_t pad_13a[4];             /* 0x13A */
	le16 ptr_block_shift;           /* 0x13E */
	le16 sfb_addr_bits;             /* 0x140 */
	uint8_t pad_142[2];             /* 0x142 */
	le32 tbz_granularity;           /* 0x144 */
	le32 journal_block_size;        /* 0x148 */
	le32 lease_interval_ms;         /* 0x14C */
	le32 reclaim_window_ms;         /* 0x150 */
	le64 local_stamp_us;            /* 0x154 */
	uint8_t local_mount_owner_mac[6];       /* 0x15C */
	uint8_t unmap_method;           /* 0x162 */
	le32 unmap_bandwidth;           /* 0x163 */
	le32 unmap_bandwidth_min;       /* 0x167 */
	le32 unmap_bandwidth_max;       /* 0x16B */
	uint8_t rest[145];              /* 0x16F */
};
_Static_assert(offsetof(struct vmfs_desc_disk, label) == 0x1D, "desc label");
_Static_assert(offsetof(struct vmfs_desc_disk, fdc_cg_off) == 0xD1, "desc fdc");
_Static_assert(offsetof(struct vmfs_desc_disk, host_uuid) == 0xED, "desc host");
_Static_assert(offsetof(struct vmfs_desc_disk, checksum_type) == 0x111, "desc checksum");
_Static_assert(offsetof(struct vmfs_desc_disk, md_alignment) == 0x134, "desc mdAlignment");
_Static_assert(offsetof(struct vmfs_desc_disk, journal_block_size) == 0x148, "desc journal");
_Static_assert(offsetof(struct vmfs_desc_disk, unmap_method) == 0x162, "desc unmap");
_Static_assert(sizeof(struct vmfs_desc_disk) == VMFS_DESC_BYTES, "desc size");

struct vmfs_desc {
	uint32_t magic, major;
	uint8_t minor;
	struct vuuid uuid;
	uint32_t config;
	char label[129];
	uint32_t disk_block_size;
	uint64_t file_block_size;
	uint32_t creation_time, snap_id;
	struct vuuid volume_uuid;
	uint32_t volume_snap_id;
	uint32_t fdc_cg_off, fdc_clusters_per_group, sub_block_size, max_journal_slots_per_txn;
	uint64_t pb2_voff;
	uint32_t pb2_fd_addr;
	struct vuuid host_uuid;
	uint64_t gbl_generation, sdd_voff;
	uint32_t sdd_fd_addr;
	uint8_t checksum_type;
	uint16_t unmap_priority;
	uint8_t unmap_method;
	uint32_t unmap_bandwidth;       /* MB/s, with VMFS_UNMAP_FIXED */
	uint32_t phys_disk_block_size, md_alignment;
	uint16_t sfb_to_lfb_shift, ptr_block_shift, sfb_addr_bits;
	uint32_t tbz_granularity, journal_block_size, lease_interval_ms, reclaim_window_ms;
};

/* decode checks magic, version, block sizes and everything that later arithmetic relies on. */
int vmfs_desc_decode(const void *buf, size_t len, struct vmfs_desc *d, struct err *err);
void vmfs_desc_encode(const struct vmfs_desc *d, void *buf);    /* patches known fields */

#endif

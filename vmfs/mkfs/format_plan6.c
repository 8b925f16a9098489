/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* VMFS-6: constants and counts.  Source: format/vmfs.md 3 and 5.2 (columns R6), 11.2, 11.5. */
#include "common/checked.h"
#include "vmfs/ondisk/fmt_addr.h"
#include "vmfs/ondisk/fmt_dir6.h"
#include "vmfs/mkfs/format_priv.h"

#define M 4096u                         /* mdAlignment: the only one known */
#define FDC_C_PER_G 8u
#define CG_OFF 0x10000u
#define FULL_COUNTS_BLOCKS 768u         /* of the smallest volume on which ESX's counts were seen */
#define SBC_BLOCKS 320u                 /* as many as an FD has direct addresses */
#define MAX_SBS 16384u
#define MAX_SBS_BLOCKS 3840u            /* of the smallest volume on which MAX_SBS were seen */
#define SFB_PER_LFB 512u
#define LFB_PER_CLUSTER 16u
#define KEYS_OFF 0x2E0u                 /* of LFBs, in the metadata block of a cluster header */
#define PAIRS_OFF 0x940u                /* of SFBs */

static void fill_desc(struct vmfs_desc *d, uint32_t sector)
{
	uint64_t fd0 = 7 * MIB + CG_OFF + FDC_C_PER_G * 2 * M;

	d->major = 24;
	d->minor = 82;
	d->fdc_cg_off = CG_OFF;
	d->fdc_clusters_per_group = FDC_C_PER_G;
	d->sub_block_size = 65536;
	d->max_journal_slots_per_txn = 0x40;
	d->pb2_voff = fd0 + FMT_PB2 * 2 * M;
	d->sdd_voff = fd0 + FMT_SDD * 2 * M;
	d->unmap_priority = 1;
	d->phys_disk_block_size = sector;
	d->md_alignment = M;
	d->sfb_to_lfb_shift = 9;
	d->ptr_block_shift = 16;
	d->sfb_addr_bits = 44;
	d->tbz_granularity = MIB;
	d->journal_block_size = 2 * MIB;
	d->lease_interval_ms = 16000;
	d->reclaim_window_ms = 4000;
}

/* @keyed: one affinity key for each resource */
static void resource(const struct vmfs_geom *g, struct vmfs_format_file *f, const char *name,
		     unsigned slot, enum vmfs_res_kind kind, uint64_t n, uint32_t r_per_c,
		     uint32_t c_per_g, uint32_t resource_bytes, bool keyed)
{
	const struct vmfs_res_hdr h = {
		.r_per_c = r_per_c,
		.c_per_g = c_per_g,
		.cg_off = CG_OFF,
		.resource_bytes = resource_bytes,
		.num_resources = n,
		.bits_per_resource = 1,
		.flags = keyed ? 4 : 0,
		.affinity_per_cluster = r_per_c,
		.affinity_per_resource = 1,
	};

	format_plan_resource(g, f, name, slot, kind, &h);
}

/* LFBs, all of them split, and the SFBs that they are split into, in one file (vmfs.md 5.6). */
static void plan_fbb(const struct vmfs_geom *g, struct vmfs_format_file *f, uint64_t b)
{
	const uint32_t per_group = 8;
	struct vmfs_res_hdr *p = &f->parent;
	struct vmfs_res_hdr h = {
		.r_per_c = SFB_PER_LFB,
		.c_per_g = 8,
		.cg_off = CG_OFF,
		.num_resources = b,
		.bits_per_resource = 2,
		.flags = 0x2A,
		.affinity_per_cluster = (M - PAIRS_OFF) / 8,
		.affinity_per_resource = 1,
		.parent_r_per_c = LFB_PER_CLUSTER,
		.parent_c_per_g = per_group,
		.converted_clusters = (uint32_t)div_up(b, SFB_PER_LFB),
	};

	*p = (struct vmfs_res_hdr){
		.r_per_c = LFB_PER_CLUSTER,
		.c_per_g = per_group,
		.cg_off = CG_OFF,
		.resource_bytes = g->cluster_hdr_bytes,         /* header of its SFB cluster */
		.num_resources = div_up(b, SFB_PER_LFB),
		.bits_per_resource = 3,
		.flags = 0x35,
		.affinity_per_cluster = (M - KEYS_OFF) / 4,
		.affinity_per_resource = (M - KEYS_OFF) / 4 / LFB_PER_CLUSTER,
		.child_meta_off = M,
	};
	format_finish_hdr(g, p);
	h.parent_cg_bytes = p->cg_bytes;
	format_plan_resource(g, f, ".fbb.sf", FMT_FBB, VMFS_RES_FB, &h);
}

/* As many sub-blocks as fit a file of @blocks: headers come by whole groups of 8 clusters. */
static uint64_t sbs_in(const struct vmfs_geom *g, uint64_t blocks)
{
	uint64_t n = min_u64(MAX_SBS, blocks * g->bs / g->sb_bytes), array = 8 * g->cluster_hdr_bytes;

	while (CG_OFF + div_up(div_up(n, 256), 8) * array + n * g->sb_bytes > blocks * g->bs)
		n--;
	return n;
}

static void plan_files(struct vmfs_format_plan *plan)
{
	const struct vmfs_geom *g = &plan->geom;
	struct vmfs_format_file *f = plan->file;
	uint64_t b = plan->blocks, empty = VMFS_DIR6_EMPTY_BYTES(g);
	bool full = b >= FULL_COUNTS_BLOCKS;

	format_plan_plain(&f[FMT_ROOT], "/", FMT_ROOT, empty + M, 1);
	format_plan_plain(&f[FMT_VH], ".vh.sf", FMT_VH, g->fdc_base, g->fdc_base / g->bs);
	format_plan_plain(&f[FMT_SDD], ".sdd.sf", FMT_SDD, empty, 1);
	plan_fbb(g, &f[FMT_FBB], b);
	resource(g, &f[FMT_FDC], ".fdc.sf", FMT_FDC, VMFS_RES_FD,
		 full ? 16384 : 256 * max_u64(2, b / 64), 256, FDC_C_PER_G, g->fd_bytes, true);
	f[FMT_FDC].new_since_epoch = 1;         /* the block that it had when it was created */
	resource(g, &f[FMT_PBC], ".pbc.sf", FMT_PBC, VMFS_RES_PB, 0, 0, 8, g->pb_bytes, true);
	resource(g, &f[FMT_SBC], ".sbc.sf", FMT_SBC, VMFS_RES_SB,
		 sbs_in(g, full ? SBC_BLOCKS : max_u64(6, b / 16)), 256, 8, g->sb_bytes, true);
	resource(g, &f[FMT_PB2], ".pb2.sf", FMT_PB2, VMFS_RES_PB2, b < 1024 ? 1 : 256, 32, 8,
		 g->pb_bytes, true);
	resource(g, &f[FMT_JBC], ".jbc.sf", FMT_JBC, VMFS_RES_JB,
		 full ? 128 : max_u64(4, 8 * (b / 256)), 8, 4, 2 * MIB, false);
}

/* .sbc.sf gets its full size, in a second run behind the other files. */
static void extend_sbc(struct vmfs_format_plan *plan)
{
	const struct vmfs_geom *g = &plan->geom;
	struct vmfs_format_file *f = &plan->file[FMT_SBC];

	if (plan->blocks < MAX_SBS_BLOCKS)
		return;
	resource(g, f, ".sbc.sf", FMT_SBC, VMFS_RES_SB, MAX_SBS, 256, 8, g->sb_bytes, true);
	f->block[1] = plan->metadata_blocks;
	f->count[1] = f->blocks - f->count[0];
	plan->metadata_blocks += f->count[1];
}

static const char *const assumptions[] = {
	"a free file block is marked 01b by analogy: no volume of ESX with a free one is known",
	"numbers of resources are ESX's at 768 blocks; fewer blocks, and the pointer blocks of larger"
	" volumes, have numbers of our choice",
	"where LVM6 puts extents of devices above 16 TiB is our choice",
	"that ESX mounts it is not tested; readers that know its volumes read it",
	NULL,
};

const struct format_recipe format_recipe6 = {
	.lvm_major = 6,
	.lvm_align = M,
	.entry_bytes = 16 * TIB,
	.entry_gap = LVM6_ENTRY_GAP,
	.region_entries = (uint64_t)LVM_PES_PER_MAP * LVM_MAPS_PER_REGION,
	.counts_units = true,
	.max_sector = M,
	.min_small_bytes = VMFS_FORMAT_MIN_SMALL6_BYTES,
	.fill_desc = fill_desc,
	.plan_files = plan_files,
	.extend = extend_sbc,
	.fill_root = format_root6,
	.fill_sdd = format_sdd6,
	.assumptions = assumptions,
};

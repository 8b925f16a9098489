/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The original layout of a volume. ESXi and mkfs.vmfs place the system files by volume size alone,
 * so the formatter's plan can replace lost metadata once surviving structures confirm it.
 */
#include "fsck/repair/repair.h"

static int plan_for_size(unsigned version, uint64_t volume_bytes, bool extended, struct vmfs_format_plan *plan)
{
	const struct vmfs_format_params params = { .version = version, .small = true, .unextended = !extended };
	/* Above 16 TiB the LVM needs extra space, but always less than one physical extent. */
	uint64_t slack = volume_bytes >= LVM_PE_BYTES ? LVM_PE_BYTES / 2 : 0;
	int rc = vmfs_format_plan(LVM_DATA_OFF + volume_bytes + slack, &params, plan, NULL);

	return !rc && plan->volume_bytes != volume_bytes ? -EINVAL : rc;
}

int repair_plan_for_size(unsigned version, uint64_t volume_bytes, struct vmfs_format_plan *plan)
{
	return plan_for_size(version, volume_bytes, false, plan);
}

/* Is cluster @number of @f where @plan puts it, with all its resources? */
static bool has_whole_cluster(struct repair *rp, const struct vmfs_format_plan *plan, const struct vmfs_format_file *f,
			      uint64_t number)
{
	const struct vmfs_geom *g = &plan->geom;
	const uint64_t off = vmfs_res_cluster_off(g, &f->hdr, number), first = f->count[0] * MIB;
	const uint64_t voff = off < first ? f->block[0] * MIB + off : f->block[1] * MIB + off - first;
	struct vmfs_cluster cluster;
	uint8_t meta[4096];

	repair_read(rp, voff + g->cluster_meta_off, meta, g->cluster_meta_bytes);
	return repair_lock_at(rp, voff, vmfs_res_lock_type(f->kind)) &&
	       !vmfs_cluster_decode(g, f->kind, meta, sizeof(meta), number, f->hdr.r_per_c, &cluster, NULL);
}

/* Has .sbc.sf been extended to its full size, directly behind the other system files? */
static void find_extended_layout(struct repair *rp)
{
	struct vmfs_format_plan plan;
	const struct vmfs_format_file *f = &plan.file[FMT_SBC];
	struct vmfs_res_hdr stored;
	uint8_t raw[512];

	if (plan_for_size(rp->layout.version, rp->layout.volume_bytes, true, &plan) || !f->count[1])
		return;
	/* Headers in the second run may be left from an earlier volume. Those in the first run cannot be. */
	repair_read(rp, f->block[0] * MIB, raw, sizeof(raw));
	if (vmfs_res_hdr_decode(&plan.geom, f->kind, raw, sizeof(raw), &stored, NULL)
		    ? !has_whole_cluster(rp, &plan, f, rp->layout.file[FMT_SBC].hdr.num_clusters - 1)
		    : stored.num_resources < f->hdr.num_resources)
		return;
	for (uint64_t i = f->hdr.c_per_g - 1; i < f->hdr.num_clusters; i += f->hdr.c_per_g)
		if (vmfs_res_cluster_off(&plan.geom, &f->hdr, i) >= f->count[0] * MIB &&
		    !has_whole_cluster(rp, &plan, f, i))
			return;
	rp->layout = plan;
}

/* Does system file @slot start where @plan puts it? */
bool repair_layout_matches(struct repair *rp, const struct vmfs_format_plan *plan, unsigned slot)
{
	const struct vmfs_format_file *f = &plan->file[slot];
	const struct vmfs_addr first = { .type = VMFS_ADDR_FB, .block = f->block[0] };
	const struct vmfs_geom *g = &plan->geom;
	uint8_t raw[8];

	if (!f->name)
		return false;
	if (f->kind && repair_lock_at(rp, f->block[0] * g->bs + f->hdr.cg_off, vmfs_res_lock_type(f->kind)))
		return true;
	repair_read(rp, vmfs_geom_system_fd_voff(g, slot) + g->fd_array_off, raw, sizeof(raw));
	return vmfs_addr_load(g, raw) == vmfs_addr_encode(g, &first);
}

bool repair_has_system_descriptor(struct repair *rp, const struct vmfs_geom *g, unsigned slot)
{
	uint8_t raw[512];
	struct vmfs_fd fd;

	repair_read(rp, vmfs_geom_system_fd_voff(g, slot) + g->fd_meta_off, raw, sizeof(raw));
	return !vmfs_fd_decode(g, raw, sizeof(raw), vmfs_fd_addr_encode(0, slot), &fd, NULL) && fd.links &&
	       fd.type == VMFS_FD_SYSTEM;
}

bool repair_find_layout(struct repair *rp, unsigned version)
{
	uint64_t bytes = vmfs_volume_bytes(rp->vol), tried = 0;
	struct vmfs_format_plan plan;

	if (repair_plan_for_size(version, bytes, &rp->layout))
		return false;
	/* An expanded volume has the layout of a smaller size. */
	for (; bytes && !rp->rc; bytes -= min_u64(bytes, LVM_PE_BYTES)) {
		if (repair_plan_for_size(version, bytes, &plan) || plan.metadata_blocks == tried)
			continue;
		tried = plan.metadata_blocks;
		if ((plan.file[FMT_SBC].block[0] * MIB >= rp->overwritten &&
		     !repair_layout_matches(rp, &plan, FMT_SBC)) ||
		    !repair_layout_matches(rp, &plan, FMT_PB2))
			continue;
		if (!rp->layout_confirmed || repair_layout_matches(rp, &plan, FMT_JBC))
			rp->layout = plan;
		rp->layout_confirmed = true;
		if (version == 5 || repair_layout_matches(rp, &plan, FMT_JBC))
			break;
	}
	if (rp->layout_confirmed)
		find_extended_layout(rp);
	/* VMFS-3 and volumes upgraded from it have user files in these slots. */
	return rp->layout_confirmed || repair_has_system_descriptor(rp, &rp->layout.geom, FMT_PB2) ||
	       repair_has_system_descriptor(rp, &rp->layout.geom, FMT_SDD);
}

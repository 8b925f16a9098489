/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What surrounds each extent: its partition table, and file systems that were created over it. */
#include "fsck/repair/repair.h"

#define MAX_SIGNATURES 16

const struct vmfs_member *repair_member(struct repair *rp, int device)
{
	int i = 0;

	while (i + 1 < vmfs_volume_ndevs(rp->vol) && vmfs_volume_dev(rp->vol, i) != rp->overlay[device])
		i++;
	return vmfs_volume_member(rp->vol, i);
}

struct vmfs_place repair_plain_place(const struct repair *rp, int device)
{
	return rp->devs->table_lost[device] ? (struct vmfs_place){ 0 } : rp->devs->place[device];
}

/* Does a plain check find the extent? If so, *@len is the space that it may use. */
static bool is_reachable(struct repair *rp, int device, uint64_t *len)
{
	const struct vmfs_place place = repair_plain_place(rp, device);
	struct vmfs_member m;

	if (vmfs_member_find(rp->overlay[device], &place, &m, 1, NULL) <= 0)
		return false;
	*len = m.len;
	return m.off == repair_member(rp, device)->off;
}

static void rebuild_table(struct repair *rp, struct bio_dev *dev, uint64_t start, uint64_t bytes)
{
	struct bio_partition now[VMFS_MAX_PARTITIONS];
	struct vmfs_survey before;
	const struct bio_partition *parts = before.parts;
	int kept;

	vmfs_survey_begin(&before, dev, true);
	REPAIR_TRY(rp, bio_gpt_restore(dev, VMFS_PARTITION_GUID, start, bytes, &rp->err));
	kept = bio_partitions(dev, now, VMFS_MAX_PARTITIONS, NULL);
	for (int i = 0; i < before.nparts; i++) {
		bool safe = parts[i].off < start + bytes && parts[i].off + parts[i].len > start;

		for (int k = 0; k < kept && k < VMFS_MAX_PARTITIONS; k++)
			safe |= now[k].off == parts[i].off && now[k].len == parts[i].len;
		if (!safe)
			REPAIR_FAIL(rp, ERR_REFUSED,
				    "cannot replace the partition table of %s: partition %u is outside the "
				    "volume; repair with --offset %llu and edit the table yourself",
				    bio_info(dev)->name, parts[i].number, ULL(start));
	}
	repair_action(rp, "%s the partition table%s%s (VMFS partition at device offset %llu)",
		      before.from_backup ? "rebuild" : "replace", rp->devs->count > 1 ? " of " : "",
		      rp->devs->count > 1 ? bio_info(dev)->name : "", ULL(start));
}

static void repair_table(struct repair *rp, int device)
{
	const struct vmfs_member *m = repair_member(rp, device);
	const uint64_t bytes = m->lvm.total_bytes;
	const char *name = bio_info(m->dev)->name;
	uint64_t len = 0;
	const bool reachable = is_reachable(rp, device, &len);

	if (reachable && len >= bytes)
		return;
	REPAIR_TRY(rp, bio_check_no_footer(m->dev, &rp->err));
	rp->changes++;
	if (!reachable)
		rebuild_table(rp, m->dev, m->off, bytes);
	if (rp->rc || !is_reachable(rp, device, &len) || len >= bytes)
		return;
	rp->rc = bio_partition_extend(m->dev, m->off, bytes, &rp->err);
	if (rp->rc)
		err_wrap(&rp->err,
			 "cannot extend the partition to the %llu bytes of its volume (use vmfs recover, "
			 "or --offset %llu)",
			 ULL(bytes), ULL(m->off));
	repair_action(rp, "extend the VMFS partition of %s from %llu to %llu bytes", name, ULL(len), ULL(bytes));
}

/* A signature in the data area may be part of a file. It is no longer found once its partition is gone. */
static void erase_signatures(struct repair *rp, const struct vmfs_member *m, uint64_t off, uint64_t since_s)
{
	static const uint8_t zeroes[32];
	struct bio_superblock sb;

	for (int i = 0; i < MAX_SIGNATURES && !rp->rc && bio_find_superblock(m->dev, off, since_s, &sb); i++) {
		repair_dev_write(rp, m->dev, sb.magic_off, zeroes, min_u64(sb.magic_len, sizeof(zeroes)));
		repair_action(rp, "erase the signature of %s at device offset %llu; its contents become inaccessible",
			      sb.what, ULL(off));
	}
}

/* A volume without a partition, or one that the user has given by its offset, suggests that the disk was reused. */
static void search_volumes(struct repair *rp, struct vmfs_survey *survey, const struct vmfs_member *m)
{
	const struct bio_info *info = bio_info(survey->dev);
	const uint64_t end = rp->scan ? info->size_bytes : VMFS_SURVEY_NEAR_BYTES;
	const bool has_partition = m->off && vmfs_survey_lists(survey, m->off);

	if (!rp->scan && has_partition && (m->partition || !rp->devs->chosen))
		return;
	REPAIR_TRY(rp, vmfs_survey_search(survey, m->off % MIB, end, rp->params->check.progress, &rp->err));
	if (!rp->rescue)
		return;
	if (end < info->size_bytes)
		repair_action(rp,
			      "assume that no newer volume without a partition starts after the first %llu GiB "
			      "of %s; --scan checks that",
			      ULL(end / GIB), info->name);
	for (int i = 0; i < survey->nextents; i++)
		if (survey->extents[i].off != m->off)
			repair_action(rp, "leave out another VMFS volume on %s; read it with --offset %llu", info->name,
				      ULL(survey->extents[i].off));
}

static void find_foreign(struct repair *rp, int device)
{
	const struct vmfs_member *m = repair_member(rp, device);
	const uint64_t since_s = rp->lvm_rebuilt ? 0 : m->lvm.init_time_us / 1000000;
	struct vmfs_foreign *f = &rp->foreign[device];
	struct vmfs_survey survey;
	uint64_t len;
	const bool searched = !is_reachable(rp, device, &len);

	if (rp->surveyed[device])
		return;
	rp->surveyed[device] = true;
	vmfs_survey_begin(&survey, rp->devs->dev[device], m->off != 0);
	search_volumes(rp, &survey, m);
	(void)vmfs_survey_find_foreign(&survey, m, searched, since_s, f);
	if (f->shares_sectors && !rp->rescue)
		REPAIR_FAIL(rp, ERR_REFUSED,
			    "cannot repair: the volume overlaps the VMFS volume at offset %llu of %s; use vmfs recover",
			    ULL(f->volume_off), bio_info(m->dev)->name);
	if (f->shares_sectors && !f->newer_volume)
		repair_action(rp, "assume from its date that the overlapping VMFS volume at offset %llu is older",
			      ULL(f->volume_off));
	if (!f->sb.what)
		return;
	rp->result->overwritten = true;
	if (rp->rescue) {
		repair_action(rp, "ignore %s that was created over the volume on %s", f->sb.what,
			      bio_info(m->dev)->name);
		return;
	}
	if (f->sb.holds_devices && f->off < m->off)
		REPAIR_FAIL(rp, ERR_REFUSED,
			    "cannot repair: %s is %s; if the datastore is inside it, "
			    "activate it and name the device that it provides, otherwise use vmfs recover",
			    bio_info(m->dev)->name, f->sb.what);
	erase_signatures(rp, m, m->off, since_s);
	if (searched && m->off >= LVM_DEV_OFF)
		erase_signatures(rp, m, 0, since_s);
}

void repair_partitions(struct repair *rp)
{
	for (int i = 0; i < rp->devs->count && !rp->rc; i++) {
		find_foreign(rp, i);
		if (!rp->rescue && !rp->rc)
			repair_table(rp, i);
	}
}

static bool is_foreign(struct repair *rp, uint64_t voff, uint64_t len)
{
	struct bio_dev *dev;
	uint64_t off, run;

	if (vmfs_volume_map(rp->vol, voff, len, &dev, &off, &run, NULL))
		return false;
	for (int i = 0; i < rp->devs->count; i++)
		if (rp->overlay[i] == dev && vmfs_foreign_overlaps(&rp->foreign[i], off, run))
			return true;
	return false;
}

static bool find_overwritten(struct repair *rp, struct repair_file *f, struct repair_block *b, void *user)
{
	bool *found = user;

	(void)f;
	*found |= b->res && !b->addr.tbz && is_foreign(rp, b->voff, b->level ? rp->c.g.pb_bytes : b->len);
	return !*found;
}

void repair_report_foreign(struct repair *rp, struct repair_file *f)
{
	bool found;

	if (!rp->result->overwritten || f->fd.type != VMFS_FD_FILE || !f->fd.length)
		return;
	found = is_foreign(rp, f->voff, rp->c.g.fd_bytes) && f->fd.zla == VMFS_ZLA_RESIDENT;
	repair_walk(rp, f, find_overwritten, &found);
	if (found)
		repair_lost_file(rp, f->addr, NULL, "may be overwritten by another file system or partition");
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The partitions and extents of a device, and what was created over an extent. */
#include "vmfs/lvm/survey.h"

#include <string.h>

#include "common/checked.h"
#include "common/log.h"
#include "common/mem.h"
#include "vmfs/lvm/volume_priv.h"
#include "vmfs/ondisk/fmt_fs.h"

#define GUID_MICROSOFT_RESERVED "E3C9E316-0B5C-4DB8-817D-F92DF00215AE"

void vmfs_survey_begin(struct vmfs_survey *s, struct bio_dev *dev, bool use_backup)
{
	int n = bio_partitions_cut(dev, s->parts, VMFS_MAX_PARTITIONS, NULL);

	s->dev = dev;
	s->nextents = 0;
	s->from_backup = n <= 0;
	if (n <= 0 && use_backup)
		n = bio_gpt_salvage(dev, s->parts, VMFS_MAX_PARTITIONS);
	s->nparts = n < 0 ? 0 : (int)min_u64((uint64_t)n, VMFS_MAX_PARTITIONS);
}

static const struct bio_partition *partition_at(const struct vmfs_survey *s, uint64_t off)
{
	for (int i = 0; i < s->nparts; i++)
		if (s->parts[i].off == off)
			return &s->parts[i];
	return NULL;
}

bool vmfs_survey_lists(const struct vmfs_survey *s, uint64_t off)
{
	return !off || partition_at(s, off);
}

static bool read_member(const struct vmfs_survey *s, uint64_t off, struct vmfs_member *m)
{
	const struct vmfs_place place = { .at_offset = true, .offset = off };

	return vmfs_member_find(s->dev, &place, m, 1, NULL) > 0 && !vmfs_member_read(m, NULL);
}

/* The rest of a partition, behind the last whole unit, holds no data. */
static uint64_t data_end(const struct vmfs_member *m)
{
	const uint64_t bytes = m->vol.num_pes * LVM_PE_BYTES;

	return m->off + min_u64(m->lvm.total_bytes, m->lvm.data_off + bytes + bytes / (16 * TIB) * LVM6_ENTRY_GAP);
}

static bool read_extent(const struct vmfs_survey *s, uint64_t off, struct vmfs_survey_extent *e)
{
	const struct bio_partition *part = partition_at(s, off);
	const struct vmfs_member disk = { .dev = s->dev, .len = bio_info(s->dev)->size_bytes };
	MEM_AUTO void *buf = NULL;
	struct vmfs_desc desc;
	struct vmfs_member m;
	const uint8_t *raw;

	if (read_member(s, off, &m) && !m.direct) {
		*e = (struct vmfs_survey_extent){ off, data_end(&m), max_u64(m.lvm.init_time_us, m.lvm.mod_time_us) };
		return true;
	}
	if (volume_read_span(&disk, off + LVM_DATA_OFF + VMFS_DESC_VOFF, VMFS_DESC_BYTES, &buf, &raw, NULL) ||
	    vmfs_desc_decode(raw, VMFS_DESC_BYTES, &desc, NULL))
		return false;
	/* The descriptor has only seconds.  Within that second, an extent with a partition counts as the newer one. */
	*e = (struct vmfs_survey_extent){ off, part ? off + part->len : disk.len,
					  (desc.creation_time + (part ? 1ull : 0)) * 1000000 };
	return true;
}

void vmfs_survey_add(struct vmfs_survey *s, uint64_t off)
{
	for (int i = 0; i < s->nextents; i++)
		if (s->extents[i].off == off)
			return;
	if (s->nextents < (int)ARRAY_LEN(s->extents) && read_extent(s, off, &s->extents[s->nextents]))
		s->nextents++;
}

struct vmfs_suspects vmfs_survey_suspects(const struct vmfs_survey *s, uint64_t except_off)
{
	struct vmfs_suspects found = { 0 };
	struct vmfs_member m;

	for (int i = 0; i < s->nparts && found.n < ARRAY_LEN(found.partition); i++) {
		const struct bio_partition *p = &s->parts[i];

		if (p->off != except_off && vmfs_partition_is_vmfs(p, false) && !read_member(s, p->off, &m))
			found.partition[found.n++] = p->number;
	}
	return found;
}

void vmfs_survey_warn_of_suspects(const struct vmfs_survey *s, uint64_t except_off)
{
	const struct vmfs_suspects found = vmfs_survey_suspects(s, except_off);

	for (unsigned i = 0; i < found.n; i++)
		log_warn("volume",
			 "%s: partition %u has no valid VMFS header, and may be a damaged datastore; "
			 "to look at it, use vmfs ls --salvage --partition %u",
			 bio_info(s->dev)->name, found.partition[i], found.partition[i]);
}

static void note(struct vmfs_foreign *f, const struct bio_superblock *sb, uint64_t off, uint64_t end)
{
	if (!f->sb.what) {
		f->sb = *sb;
		f->off = off;
	}
	if (!f->sb.magic_len && sb->magic_len)
		f->sb = *sb;
	f->off = min_u64(f->off, off);
	f->end = max_u64(f->end, end);
}

/*
 * Windows writes nothing to its reserved partition, and an extended partition only holds others.  A VMFS partition
 * counts by the volume in it.
 */
static bool is_harmless(const struct bio_partition *p)
{
	static const char *const types[] = { GUID_MICROSOFT_RESERVED, "0x05", "0x0f", "0x85" };

	for (size_t i = 0; i < ARRAY_LEN(types); i++)
		if (strcmp(p->type, types[i]) == 0)
			return true;
	return vmfs_partition_is_vmfs(p, false) || vmfs_partition_is_vmfs(p, true);
}

static void find_other_types(const struct vmfs_survey *s, const struct vmfs_member *m, bool searched, uint64_t since_s,
			     struct vmfs_foreign *f)
{
	const uint64_t end = m->off + m->lvm.total_bytes;
	struct bio_superblock sb;
	bool listed = false;

	if (bio_find_superblock(s->dev, m->off, since_s, &sb))
		note(f, &sb, m->off, end);
	for (int i = 0; !s->from_backup && i < s->nparts; i++) {
		const struct bio_partition *p = &s->parts[i];
		const bool own = p->off == m->off;

		listed |= own;
		if (p->off >= end || p->off + p->len <= m->off + LVM_DATA_OFF || (own && !searched))
			continue;
		if (own || !bio_find_superblock(s->dev, p->off, since_s, &sb))
			sb = (struct bio_superblock){ .what = is_harmless(p) ? NULL : "a partition of another type" };
		if (sb.what && (searched || !sb.holds_devices || p->off > m->off))
			note(f, &sb, p->off, p->off + p->len);
	}
	/* Creating a file system on a whole disk erases its partition table, so next to a table it is the older one. */
	if (m->off && !listed && bio_find_superblock(s->dev, 0, since_s, &sb) && (searched || !sb.holds_devices))
		note(f, &sb, 0, end);
}

static void compare_volumes(const struct vmfs_survey *s, const struct vmfs_member *m,
			    const struct vmfs_survey_extent *other, struct vmfs_foreign *f)
{
	static const struct bio_superblock newer = { .what = "a newer VMFS volume" };
	const bool is_current = !s->from_backup && partition_at(s, other->off) && !vmfs_survey_lists(s, m->off);
	struct vmfs_survey_extent own = { 0 };

	/* @m may have a rebuilt header. */
	(void)read_extent(s, m->off, &own);
	/* A clock can be wrong.  A volume that has the partition, and has survived inside @m, needs no date. */
	if (other->time_us > own.time_us || (is_current && other->off > m->off)) {
		note(f, &newer, other->off, other->end);
		f->newer_volume = true;
	} else if (!is_current) {
		return;
	}
	f->shares_sectors = true;
	f->volume_off = other->off;
}

bool vmfs_survey_find_foreign(struct vmfs_survey *s, const struct vmfs_member *m, bool searched, uint64_t since_s,
			      struct vmfs_foreign *f)
{
	const uint64_t end = data_end(m);

	*f = (struct vmfs_foreign){ 0 };
	if (m->direct)
		return false;
	for (const struct bio_partition *p = s->parts; p < s->parts + s->nparts; p++)
		if (p->off != m->off && p->off < end && p->off + p->len > m->off)
			vmfs_survey_add(s, p->off);
	for (const struct vmfs_survey_extent *e = s->extents; e < s->extents + s->nextents; e++)
		if (e->off != m->off && e->off < end && e->end > m->off)
			compare_volumes(s, m, e, f);
	find_other_types(s, m, searched, since_s, f);
	return f->sb.what;
}

void vmfs_survey_member(struct vmfs_survey *s, struct vmfs_member *m, bool may_search)
{
	struct err why;

	vmfs_survey_begin(s, m->dev, m->off != 0);
	if (may_search && !m->direct && !vmfs_survey_lists(s, m->off) &&
	    vmfs_survey_search(s, m->off % MIB, VMFS_SURVEY_NEAR_BYTES, NULL, &why))
		log_warn("volume", "cannot search for other volumes: %s", why.msg);
	(void)vmfs_survey_find_foreign(s, m, false, m->lvm.init_time_us / 1000000, &m->foreign);
}

bool vmfs_foreign_overlaps(const struct vmfs_foreign *f, uint64_t off, uint64_t len)
{
	return f->sb.what && off < f->end && off + len > f->off;
}

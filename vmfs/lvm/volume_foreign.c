/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* File systems and partitions that were created over an extent, and may have overwritten file data. */
#include <string.h>

#include "common/checked.h"
#include "vmfs/lvm/volume.h"

#define GUID_MICROSOFT_RESERVED "E3C9E316-0B5C-4DB8-817D-F92DF00215AE"

static void note(struct vmfs_foreign *f, const struct bio_superblock *sb, uint64_t off, uint64_t end)
{
	if (!f->sb.what) {
		*f = (struct vmfs_foreign){ .sb = *sb, .off = off, .end = end };
		return;
	}
	if (!f->sb.magic_len && sb->magic_len)
		f->sb = *sb;
	f->off = min_u64(f->off, off);
	f->end = max_u64(f->end, end);
}

/* Windows writes nothing to its reserved partition, and an extended partition only holds others. */
static bool is_harmless(const struct bio_partition *p)
{
	static const char *const types[] = { GUID_MICROSOFT_RESERVED, "0x05", "0x0f", "0x85" };

	for (size_t i = 0; i < ARRAY_LEN(types); i++)
		if (strcmp(p->type, types[i]) == 0)
			return true;
	return vmfs_partition_is_vmfs(p, false) || vmfs_partition_is_vmfs(p, true);
}

bool vmfs_member_find_foreign(const struct vmfs_member *m, bool searched, uint64_t since_s, struct vmfs_foreign *f)
{
	const uint64_t end = m->off + m->lvm.total_bytes;
	struct bio_partition parts[VMFS_MAX_PARTITIONS];
	const int n = bio_partitions_cut(m->dev, parts, VMFS_MAX_PARTITIONS, NULL);
	struct bio_superblock sb;
	bool listed = false;

	*f = (struct vmfs_foreign){ 0 };
	if (m->direct)
		return false;
	if (bio_find_superblock(m->dev, m->off, since_s, &sb))
		note(f, &sb, m->off, end);
	for (int i = 0; i < n && i < VMFS_MAX_PARTITIONS; i++) {
		const struct bio_partition *p = &parts[i];
		const bool own = p->off == m->off;

		listed |= own;
		if (p->off >= end || p->off + p->len <= m->off + LVM_DATA_OFF || (own && !searched))
			continue;
		if (own || !bio_find_superblock(m->dev, p->off, since_s, &sb))
			sb = (struct bio_superblock){ .what = is_harmless(p) ? NULL : "a partition of another type" };
		if (sb.what && (searched || !sb.holds_devices || p->off > m->off))
			note(f, &sb, p->off, p->off + p->len);
	}
	/* Creating a file system on a whole disk erases its partition table, so next to a table it is the older one. */
	if (m->off && !listed && bio_find_superblock(m->dev, 0, since_s, &sb) && (searched || !sb.holds_devices))
		note(f, &sb, 0, end);
	return f->sb.what;
}

bool vmfs_foreign_overlaps(const struct vmfs_foreign *f, uint64_t off, uint64_t len)
{
	return f->sb.what && off < f->end && off + len > f->off;
}

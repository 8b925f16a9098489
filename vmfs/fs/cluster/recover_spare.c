/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Spare journals, for hosts that find no free block (doc/format/journal.md 1.5).  A spare is in use while a heartbeat
 * slot names it.  The volume lock serializes the claims.
 */
#include "vmfs/fs/cluster/recover.h"
#include "vmfs/ondisk/fmt_journal.h"

static bool is_named(const struct lkm_host *hosts, int n, uint64_t voff)
{
	for (int i = 0; i < n; i++)
		if (hosts[i].kind == LKM_HOST_CORRUPT || hosts[i].hb.journal_voff == voff)
			return true;
	return false;
}

/* Is the area empty, or left over from one of our journals?  Unknown bytes are never overwritten.  1, 0, -errno */
static int is_blank(struct vmfs_fs *fs, uint64_t voff, size_t bytes, struct err *err)
{
	MEM_AUTO uint8_t *buf = mem_aligned(4096, bytes);
	int rc;

	if (!buf)
		return err_set(err, ERR_NOMEM, "journal");
	rc = vmfs_volume_read(fs->vol, buf, bytes, voff, err);
	if (rc)
		return rc;
	if (jnl_classify(buf) == JNL_OURS)
		return 1;
	for (size_t at = 0; at < bytes; at += JNL_HDR_BYTES)
		if (jnl_classify(buf + at) != JNL_IDLE && le32_at(buf + at) != JNL_ORPHAN_MAGIC)
			return 0;
	return 1;
}

static int claim_locked(struct vmfs_fs *fs, bool provision, struct err *err)
{
	const uint32_t unit = vmfs_volume_sector(fs->vol);
	/* Without an LVM, the first 2 MiB of the volume are those of the partition. */
	const uint64_t lowest = vmfs_volume_direct(fs->vol) ? VMFS_DESC_VOFF : 1;
	MEM_AUTO struct lkm_host *hosts = NULL;
	struct res_place p = { 0 };
	struct lkm_region region;
	struct lkm_io io;
	int n;

	vmfs_volume_lkm_region(fs->vol, &fs->g, &region);
	vmfs_volume_lkm_io(fs->vol, &io);
	n = lkm_scan(&io, &region, &hosts, err);
	if (n < 0)
		return n;
	for (unsigned i = 0; (p.voff = jnl_spare_voff(i, unit)) >= lowest; i++) {
		int rc = is_named(hosts, n, p.voff) ? 0 : is_blank(fs, p.voff, jnl_spare_bytes(unit), err);

		if (rc > 0) {
			rc = recover_begin_journal(fs, &p, provision, err);
			if (!rc)
				log_info("vmfs", "no block is available for the journal; using spare journal %u", i);
			if (rc != -ENOSPC || fs->journal_named)
				return rc;
		} else if (rc) {
			return rc;
		}
	}
	if (vmfs_volume_full_since(fs->vol))
		return -ENOSPC;
	return err_set(err, ERR_NO_SPACE,
		       "the volume has no free %s and no unused spare journal; free space from a host that has it "
		       "mounted, or unmount it there",
		       vmfs_res_kind_noun(recover_journal_res(fs)->kind));
}

int recover_claim_spare(struct vmfs_fs *fs, bool provision, struct err *err)
{
	int rc = fs->turn.held ? 0 : turn_take(fs, err), rc2;

	if (rc)
		return rc;
	rc = claim_locked(fs, provision, err);
	rc2 = turn_yield(fs, rc ? NULL : err);
	return rc ? rc : rc2;
}

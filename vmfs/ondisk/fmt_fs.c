/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "vmfs/ondisk/fmt_fs.h"

#include "common/checked.h"
#include "vmfs/ondisk/fmt_text.h"

/* The codecs fill the host-order struct first and check it then: a caller that reports on damage
 * sees what was there. */
static void desc_load(const struct vmfs_desc_disk *s, struct vmfs_desc *d)
{
	memset(d, 0, sizeof(*d));
	d->magic = le32_get(s->magic);
	d->major = le32_get(s->major);
	d->minor = s->minor;
	d->uuid = s->uuid;
	d->config = le32_get(s->config);
	fmt_text_get(d->label, s->label, sizeof(s->label));
	d->disk_block_size = le32_get(s->disk_block_size);
	d->file_block_size = le64_get(s->file_block_size);
	d->creation_time = le32_get(s->creation_time);
	d->snap_id = le32_get(s->snap_id);
	d->volume_uuid = s->volume_uuid;
	d->volume_snap_id = le32_get(s->volume_snap_id);
	d->fdc_cg_off = le32_get(s->fdc_cg_off);
	d->fdc_clusters_per_group = le32_get(s->fdc_clusters_per_group);
	d->sub_block_size = le32_get(s->sub_block_size);
	d->max_journal_slots_per_txn = le32_get(s->max_journal_slots_per_txn);
	d->pb2_voff = le64_get(s->pb2_voff);
	d->pb2_fd_addr = le32_get(s->pb2_fd_addr);
	d->host_uuid = s->host_uuid;
	d->gbl_generation = le64_get(s->gbl_generation);
	d->sdd_voff = le64_get(s->sdd_voff);
	d->sdd_fd_addr = le32_get(s->sdd_fd_addr);
	d->checksum_type = s->checksum_type;
	d->unmap_priority = le16_get(s->unmap_priority);
	d->unmap_method = s->unmap_method;
	d->unmap_bandwidth = le32_get(s->unmap_bandwidth);
	d->phys_disk_block_size = le32_get(s->phys_disk_block_size);
	d->md_alignment = le32_get(s->md_alignment);
	d->sfb_to_lfb_shift = le16_get(s->sfb_to_lfb_shift);
	d->ptr_block_shift = le16_get(s->ptr_block_shift);
	d->sfb_addr_bits = le16_get(s->sfb_addr_bits);
	d->tbz_granularity = le32_get(s->tbz_granularity);
	d->journal_block_size = le32_get(s->journal_block_size);
	d->lease_interval_ms = le32_get(s->lease_interval_ms);
	d->reclaim_window_ms = le32_get(s->reclaim_window_ms);
}

static int desc_check_fdc(const struct vmfs_desc *d, struct err *err)
{
	if (d->fdc_cg_off == 0 || d->fdc_cg_off % 512 || d->fdc_cg_off > 64 * MIB)
		return err_set(err, ERR_CORRUPT,
			       "FS descriptor: fdcClusterGroupOffset %#x, expected a multiple of 512"
			       " up to 64 MiB", d->fdc_cg_off);
	if (d->fdc_clusters_per_group == 0 || d->fdc_clusters_per_group > 4096)
		return err_set(err, ERR_CORRUPT,
			       "FS descriptor: fdcClustersPerGroup %u, expected 1..4096",
			       d->fdc_clusters_per_group);
	if (d->pb2_voff % 512)
		return err_set(err, ERR_CORRUPT,
			       "FS descriptor: pb2VolAddr %#llx is no multiple of 512",
			       (unsigned long long)d->pb2_voff);
	if (d->sdd_voff % 512)
		return err_set(err, ERR_CORRUPT,
			       "FS descriptor: sddVolAddr %#llx is no multiple of 512",
			       (unsigned long long)d->sdd_voff);
	return 0;
}

int vmfs_desc_decode(const void *buf, size_t len, struct vmfs_desc *d, struct err *err)
{
	struct vmfs_desc_disk s;
	uint64_t max_bs;

	if (len < sizeof(s))
		return err_set(err, ERR_TRUNCATED, "FS descriptor: %zu of %zu bytes", len, sizeof(s));
	memcpy(&s, buf, sizeof(s));
	desc_load(&s, d);
	if (d->magic != VMFS_DESC_MAGIC && d->magic != VMFS_DESC_MAGIC_L)
		return err_set(err, ERR_BAD_MAGIC, "FS descriptor: magic %#x, expected %#x", d->magic,
			       VMFS_DESC_MAGIC);
	if (d->major != 4 && d->major != 14 && (d->major < 24 || d->major > 29))
		return err_set(err, ERR_UNSUPPORTED,
			       "FS descriptor: version %u.%u, known are 4 (VMFS-3), 14 (VMFS-5) and"
			       " 24 (VMFS-6)", d->major, d->minor);
	if (d->disk_block_size != 512 && d->disk_block_size != 4096)
		return err_set(err, ERR_CORRUPT,
			       "FS descriptor: diskBlockSize %u, expected 512 or 4096",
			       d->disk_block_size);
	max_bs = d->major < 24 ? 8 * MIB : 512 * MIB;
	if (!is_pow2(d->file_block_size) || d->file_block_size < MIB || d->file_block_size > max_bs)
		return err_set(err, ERR_CORRUPT,
			       "FS descriptor: fileBlockSize %llu, expected a power of two from 1 MiB"
			       " to %llu MiB", (unsigned long long)d->file_block_size,
			       (unsigned long long)(max_bs / MIB));
	if (!is_pow2(d->sub_block_size) || d->sub_block_size < 4096 || d->sub_block_size > 65536)
		return err_set(err, ERR_CORRUPT,
			       "FS descriptor: subBlockSize %u, expected a power of two from 4096 to"
			       " 65536", d->sub_block_size);
	if (d->md_alignment && (!is_pow2(d->md_alignment) || d->md_alignment < 512 ||
				d->md_alignment > MIB))
		return err_set(err, ERR_CORRUPT,
			       "FS descriptor: mdAlignment %u, expected 0 or a power of two",
			       d->md_alignment);
	if (d->major < 24 && d->md_alignment > 512)
		return err_set(err, ERR_CORRUPT,
			       "FS descriptor: mdAlignment %u, expected 0 or 512 on version %u",
			       d->md_alignment, d->major);
	return desc_check_fdc(d, err);
}

void vmfs_desc_encode(const struct vmfs_desc *d, void *buf)
{
	struct vmfs_desc_disk s;

	memcpy(&s, buf, sizeof(s));
	s.magic = le32_of(d->magic);
	s.major = le32_of(d->major);
	s.minor = d->minor;
	s.uuid = d->uuid;
	s.config = le32_of(d->config);
	fmt_text_put(s.label, sizeof(s.label), d->label);
	s.disk_block_size = le32_of(d->disk_block_size);
	s.file_block_size = le64_of(d->file_block_size);
	s.creation_time = le32_of(d->creation_time);
	s.snap_id = le32_of(d->snap_id);
	s.volume_uuid = d->volume_uuid;
	s.volume_snap_id = le32_of(d->volume_snap_id);
	s.fdc_cg_off = le32_of(d->fdc_cg_off);
	s.fdc_clusters_per_group = le32_of(d->fdc_clusters_per_group);
	s.sub_block_size = le32_of(d->sub_block_size);
	s.max_journal_slots_per_txn = le32_of(d->max_journal_slots_per_txn);
	s.pb2_voff = le64_of(d->pb2_voff);
	s.pb2_fd_addr = le32_of(d->pb2_fd_addr);
	s.host_uuid = d->host_uuid;
	s.gbl_generation = le64_of(d->gbl_generation);
	s.sdd_voff = le64_of(d->sdd_voff);
	s.sdd_fd_addr = le32_of(d->sdd_fd_addr);
	s.checksum_type = d->checksum_type;
	s.unmap_priority = le16_of(d->unmap_priority);
	s.unmap_method = d->unmap_method;
	s.unmap_bandwidth = le32_of(d->unmap_bandwidth);
	s.phys_disk_block_size = le32_of(d->phys_disk_block_size);
	s.md_alignment = le32_of(d->md_alignment);
	s.sfb_to_lfb_shift = le16_of(d->sfb_to_lfb_shift);
	s.ptr_block_shift = le16_of(d->ptr_block_shift);
	s.sfb_addr_bits = le16_of(d->sfb_addr_bits);
	s.tbz_granularity = le32_of(d->tbz_granularity);
	s.journal_block_size = le32_of(d->journal_block_size);
	s.lease_interval_ms = le32_of(d->lease_interval_ms);
	s.reclaim_window_ms = le32_of(d->reclaim_window_ms);
	memcpy(buf, &s, sizeof(s));
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Redundant fields of the LVM and the volume descriptor, on a volume that opens. */
#include "fsck/repair/repair.h"

/* Returns the index of the last entry in use, or @last if this table has none. */
static uint32_t repair_pe_table(struct repair *rp, const struct fsck_dev *d, uint32_t map, uint32_t last)
{
	uint64_t off = d->base + d->layout.pe_bitmap_off + map * d->layout.map_stride;
	MEM_AUTO uint8_t *buf = repair_alloc(rp, d->layout.map_stride);

	if (!buf)
		return last;
	repair_dev_read(rp, d->dev, off, buf, d->layout.map_stride);
	for (uint32_t i = 0; i < LVM_PES_PER_MAP; i++) {
		uint8_t *raw = buf + d->layout.pe_bitmap_bytes + (size_t)i * LVM_PE_STRIDE;
		uint32_t index = map * LVM_PES_PER_MAP + i;
		struct lvm_pe pe;

		if (index > d->lvm.last_pe_index) {
			buf[i / 8] &= (uint8_t)~(1u << i % 8);
			raw[0] = 0;
		} else if (!lvm_pe_decode(raw, LVM_PE_STRIDE, &pe, NULL) && pe.used) {
			pe.pe_id = last = index;
			pe.version = 1;
			lvm_pe_encode(&pe, raw);
		}
	}
	repair_dev_write(rp, d->dev, off, buf, d->layout.map_stride);
	return last;
}

/* LVM5 has one entry per physical extent; split a last entry that covers several. */
static void split_last_entry(struct repair *rp, struct fsck_dev *d)
{
	uint64_t table = d->base + d->layout.pe_table_off, bitmap = d->base + d->layout.pe_bitmap_off;
	uint8_t raw[LVM_PE_STRIDE], bits[LVM_PES_PER_MAP / 8];
	uint32_t first = d->lvm.last_pe_index;
	struct lvm_pe pe;

	if (d->vol.num_pes > LVM_PES_PER_MAP || first >= d->vol.num_pes)
		return;
	repair_dev_read(rp, d->dev, table + first * sizeof(raw), raw, sizeof(raw));
	if (lvm_pe_decode(raw, sizeof(raw), &pe, NULL) || pe.length != (d->vol.num_pes - first) * LVM_PE_BYTES)
		return;
	repair_dev_read(rp, d->dev, bitmap, bits, sizeof(bits));
	pe.length = LVM_PE_BYTES;
	for (pe.pe_id = first; pe.pe_id < d->vol.num_pes; pe.pe_id++) {
		lvm_pe_encode(&pe, raw);
		repair_dev_write(rp, d->dev, table + pe.pe_id * sizeof(raw), raw, sizeof(raw));
		bits[pe.pe_id / 8] |= (uint8_t)(1u << pe.pe_id % 8);
		pe.poff += LVM_PE_BYTES;
		pe.loff += LVM_PE_BYTES;
	}
	repair_dev_write(rp, d->dev, bitmap, bits, sizeof(bits));
	d->lvm.num_pes = d->vol.num_pes;
	d->lvm.last_pe_index = d->vol.num_pes - 1;
}

static void repair_device_header(struct repair *rp, struct fsck_dev *d)
{
	uint8_t raw[512];
	uint32_t last = 0;
	struct lvm_pe pe;

	for (uint32_t map = 0; map < max_u64(d->lvm.num_pe_maps, 1); map++)
		last = repair_pe_table(rp, d, map, last);
	if (last == d->lvm.num_pes - 1)
		d->lvm.last_pe_index = last;
	repair_dev_read(rp, d->dev, d->base + d->layout.pe_table_off, raw, sizeof(raw));
	if (!lvm_pe_decode(raw, sizeof(raw), &pe, NULL) && pe.poff == LVM_DATA_OFF)
		d->lvm.data_off = LVM_DATA_OFF;
	d->lvm.num_volumes = 1;
	if (repair_found(rp, FSCK_LVM_PES) && d->lvm.major < 6)
		split_last_entry(rp, d);
	else if (repair_found(rp, FSCK_LVM_PES) && d->vol.num_pes * LVM_PE_BYTES < d->size + LVM_PE_BYTES)
		d->lvm.num_pes6 = d->vol.num_pes;
	for (const struct fsck_dev *other = rp->c.devs; other < d; other++)
		if (vuuid_equal(&other->lvm.dev_id, &d->lvm.dev_id))
			vuuid_generate(clock_wall_s(), &d->lvm.dev_id);
	repair_dev_read(rp, d->dev, d->base + LVM_DEV_OFF, raw, sizeof(raw));
	lvm_dev_encode(&d->lvm, raw);
	repair_dev_write(rp, d->dev, d->base + LVM_DEV_OFF, raw, sizeof(raw));
}

static void repair_volume_entry(struct repair *rp, const struct fsck_dev *d)
{
	uint64_t off = d->base + d->layout.vol_table_off;
	struct vuuid named;
	uint8_t raw[512];
	struct lvm_vol v;

	repair_dev_read(rp, d->dev, off, raw, sizeof(raw));
	if (lvm_vol_decode(raw, sizeof(raw), &v, NULL) || !v.state)
		return;
	/* The UUID is stored three times; two copies outvote the third. */
	if (!vuuid_parse(v.name, &named) && vuuid_equal(&named, &rp->c.desc.volume_uuid))
		v.uuid = named;
	vuuid_format(&v.uuid, v.name);
	v.state = 1;
	v.creation_time_us = rp->c.devs[0].vol.creation_time_us;
	lvm_vol_encode(&v, raw);
	repair_dev_write(rp, d->dev, off, raw, sizeof(raw));
}

static void repair_disk_id(struct repair *rp, unsigned index)
{
	struct fsck_dev *d = &rp->c.devs[index];
	const struct fsck_dev *head = &rp->c.devs[0];
	char name[LVM_SD_ENTRY_BYTES] = "";
	struct bio_identity disk;
	uint8_t raw[512];

	bio_identify(d->dev, rp->devs->root, &disk);
	if (!disk_id_needs_update(&d->lvm.disk_id, &disk) || !disk_id_form(&disk, &d->lvm.disk_id))
		return;
	repair_dev_read(rp, d->dev, d->base + LVM_DEV_OFF, raw, sizeof(raw));
	lvm_dev_encode(&d->lvm, raw);
	repair_dev_write(rp, d->dev, d->base + LVM_DEV_OFF, raw, sizeof(raw));
	if (head->lvm.major < 5)
		return;
	disk_id_name_extent(&disk, index, vmfs_volume_member(rp->vol, (int)index)->partition, name);
	repair_dev_write(rp, head->dev, head->base + head->layout.sd_table_off + index * sizeof(name), name,
			 sizeof(name));
}

void repair_lvm(struct repair *rp)
{
	uint64_t changes = rp->changes;
	bool damaged = false;

	for (unsigned code = FSCK_LVM_VOLUME; code < FSCK_DESC; code++)
		damaged |= repair_found(rp, code) && fsck_code_severity(code) != FSCK_NOTE &&
			   fsck_code_repair_class(code) != FSCK_REPAIR_NONE;
	for (int i = 0; damaged && i < rp->c.ndevs; i++) {
		repair_device_header(rp, &rp->c.devs[i]);
		repair_volume_entry(rp, &rp->c.devs[i]);
	}
	for (int i = 0; repair_found(rp, FSCK_LVM_DISK_ID) && i < rp->c.ndevs; i++)
		repair_disk_id(rp, (unsigned)i);
	if (!rp->rc && changes != rp->changes)
		repair_open_volume(rp);
}

void repair_descriptor(struct repair *rp)
{
	const struct lvm_vol *lvm = vmfs_volume_lvm_vol(rp->vol, 0);
	struct vmfs_desc d = rp->c.desc;
	uint8_t raw[VMFS_DESC_BYTES];

	d.volume_uuid = lvm->uuid;
	d.snap_id = d.volume_snap_id = lvm->snap_id;
	if (vuuid_is_zero(&d.uuid))
		vuuid_generate(clock_wall_s(), &d.uuid);
	if (repair_found(rp, FSCK_DESC_PB2)) {
		d.pb2_fd_addr = VMFS_FD_PB2;
		d.pb2_voff = vmfs_geom_system_fd_voff(&rp->c.g, FMT_PB2);
	}
	if (repair_found(rp, FSCK_DESC_SDD)) {
		d.sdd_fd_addr = VMFS_FD_SDD;
		d.sdd_voff = vmfs_geom_system_fd_voff(&rp->c.g, FMT_SDD);
	}
	repair_read(rp, VMFS_DESC_VOFF, raw, sizeof(raw));
	vmfs_desc_encode(&d, raw);
	repair_write(rp, VMFS_DESC_VOFF, raw, sizeof(raw));
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * From a device to the extents on it: partition tables, device metadata, volume table.
 * Source: format/lvm.md 1, 2.1, 2.3, 2.7.
 */
#include <stdio.h>
#include <string.h>

#include "common/checked.h"
#include "common/mem.h"
#include "vmfs/ondisk/fmt_fs.h"
#include "vmfs/lvm/volume_priv.h"

#define GUID_VMFS_L "4EB2EA39-7855-4790-A79E-FAE495E21F8D"
#define IO_ALIGN 4096u                  /* a multiple of every sector size */

int volume_read_span(const struct vmfs_member *m, uint64_t off, size_t len, void **buf,
		     const uint8_t **data, struct err *err)
{
	uint32_t sector = bio_info(m->dev)->sector_size;
	uint64_t at = m->off + off, start = round_down(at, IO_ALIGN);
	uint64_t end = round_up(at + len, IO_ALIGN);
	uint64_t limit = round_down(bio_info(m->dev)->size_bytes, sector);
	int rc;

	if (!range_ok(off, len, m->len))
		return err_set(err, ERR_TRUNCATED,
			       "%s: ends at %llu, before an LVM structure of %zu bytes at %llu",
			       bio_info(m->dev)->name, (unsigned long long)m->len, len,
			       (unsigned long long)off);
	end = min_u64(end, limit);              /* an odd number of 512-byte sectors */
	*buf = mem_aligned(IO_ALIGN, (size_t)(end - start));
	if (!*buf)
		return err_set(err, ERR_NOMEM, "LVM structure of %zu bytes", len);
	rc = bio_pread(m->dev, *buf, (size_t)(end - start), start, err);
	if (rc < 0) {
		mem_free(*buf);
		*buf = NULL;
		return rc;
	}
	*data = (const uint8_t *)*buf + (size_t)(at - start);
	return 0;
}

/* ---- where on the disk ---- */

static int magic_at(const struct vmfs_member *m, uint64_t off, uint32_t *magic, struct err *err)
{
	MEM_AUTO void *buf = NULL;
	const uint8_t *data;
	int rc;

	*magic = 0;
	if (!range_ok(off, 512, m->len))
		return 0;
	rc = volume_read_span(m, off, 512, &buf, &data, err);
	if (rc == 0)
		*magic = le32_at(data);
	return rc;
}

/* 1: a volume begins there, 0: none does */
static int probe(struct vmfs_member *m, struct bio_dev *dev, uint64_t off, uint64_t len,
		 struct err *err)
{
	uint64_t size = bio_info(dev)->size_bytes;
	uint32_t magic;
	int rc;

	*m = (struct vmfs_member){ .dev = dev, .off = off };
	if (off >= size)
		return 0;
	m->len = min_u64(len, size - off);
	rc = magic_at(m, LVM_DEV_OFF, &magic, err);
	if (rc < 0 || magic == LVM_MAGIC)
		return rc < 0 ? rc : 1;
	rc = magic_at(m, VMFS_DESC_VOFF, &magic, err);
	m->direct = true;
	return rc < 0 ? rc : magic == VMFS_DESC_MAGIC || magic == VMFS_DESC_MAGIC_L;
}

bool vmfs_partition_is_vmfs(const struct bio_partition *p, bool vmfs_l)
{
	if (vmfs_l)
		return p->gpt && strcmp(p->type, GUID_VMFS_L) == 0;
	return strcmp(p->type, p->gpt ? VMFS_PARTITION_GUID : "0xfb") == 0;
}

struct finder {
	struct bio_dev *dev;
	struct vmfs_member *list;
	int max, n;                     /* members stored at most; found */
	int typed;                      /* partitions of VMFS's type */
	unsigned last_typed;            /* its number */
};

static int try_place(struct finder *f, uint64_t off, uint64_t len, unsigned number,
		     struct err *err)
{
	struct vmfs_member m;
	int rc = probe(&m, f->dev, off, len, err);

	if (rc <= 0)
		return rc;
	m.partition = number;
	if (f->n < f->max)
		f->list[f->n] = m;
	f->n++;
	return 0;
}

/* The table; one whose disk was made smaller is believed, too. */
static int read_table(struct finder *f, struct bio_partition *parts, struct err *err)
{
	int n = bio_partitions(f->dev, parts, VMFS_MAX_PARTITIONS, err);

	if (n < 0 && n != -ENOMEM && n != -EIO) {
		int m = bio_partitions_cut(f->dev, parts, VMFS_MAX_PARTITIONS, NULL);

		n = m >= 0 ? m : n;
	}
	return n > VMFS_MAX_PARTITIONS ? VMFS_MAX_PARTITIONS : n;
}

static int find_in_table(struct finder *f, unsigned wanted, int *nparts, struct err *err)
{
	struct bio_partition parts[VMFS_MAX_PARTITIONS];
	bool seen = false;
	int rc = 0, n = read_table(f, parts, err);

	if (n < 0)
		return n;
	*nparts = n;
	/* A boot disk's VMFS-L partition does not stand in for a datastore that has lost its header. */
	for (int pass = 0; pass < 2 && rc == 0 && !seen; pass++) {
		for (int i = 0; i < n && rc == 0; i++) {
			if (wanted ? parts[i].number != wanted : !vmfs_partition_is_vmfs(&parts[i], pass))
				continue;
			seen = true;
			f->typed++;
			f->last_typed = parts[i].number;
			rc = try_place(f, parts[i].off, parts[i].len, parts[i].number, err);
		}
	}
	if (rc == 0 && wanted && !seen)
		rc = err_set(err, ERR_NOT_FOUND, "%s: no partition %u", bio_info(f->dev)->name,
			     wanted);
	return rc;
}

static int none_found(const struct finder *f, const struct vmfs_place *place, int nparts,
		      struct err *err)
{
	const char *name = bio_info(f->dev)->name;

	if (place->at_offset)
		return err_set(err, ERR_BAD_MAGIC,
			       "%s: no VMFS volume at offset %llu: no LVM magic %#x %#x bytes farther on",
			       name, (unsigned long long)place->offset, LVM_MAGIC, LVM_DEV_OFF);
	if (place->partition)
		return err_set(err, ERR_BAD_MAGIC,
			       "%s: no VMFS volume in partition %u: no LVM magic %#x at its offset %#x",
			       name, place->partition, LVM_MAGIC, LVM_DEV_OFF);
	if (f->typed)
		return err_set(err, ERR_BAD_MAGIC,
			       "%s: no VMFS volume: no LVM magic %#x at offset %#x of the device or of its VMFS partition "
			       "%u, which may be a damaged datastore", name, LVM_MAGIC, LVM_DEV_OFF, f->last_typed);
	return err_set(err, ERR_BAD_MAGIC,
		       "%s: no VMFS volume: no LVM magic %#x at offset %#x of the device%s", name,
		       LVM_MAGIC, LVM_DEV_OFF,
		       nparts ? ", and no VMFS partition" : "");
}

static int probe_lost(struct bio_dev *dev, uint64_t off, bool remains, struct vmfs_member *m, struct err *err)
{
	uint32_t magic;
	int rc = probe(m, dev, off, UINT64_MAX, err);

	if (rc || !remains)
		return rc;
	m->direct = false;
	rc = magic_at(m, LVM_DATA_OFF + VMFS_DESC_VOFF, &magic, err);
	return rc ? rc : magic == VMFS_DESC_MAGIC || magic == VMFS_DESC_MAGIC_L;
}

static bool starts_vmfs_l(const struct bio_partition *parts, int n, uint64_t off)
{
	for (int i = 0; i < n && i < VMFS_MAX_PARTITIONS; i++)
		if (parts[i].off == off && vmfs_partition_is_vmfs(&parts[i], true))
			return true;
	return false;
}

int vmfs_member_find_lost(struct bio_dev *dev, bool remains, struct vmfs_member *m, struct err *err)
{
	/* First sectors: ESXi 5 and later, ESX 3 and 4, fdisk in DOS mode, no partition table, a 4Kn disk. */
	static const uint64_t starts[] = { 2048, 128, 63, 0, 16384 };
	struct bio_partition parts[VMFS_MAX_PARTITIONS];
	int rc = 0, n = bio_gpt_salvage(dev, parts, VMFS_MAX_PARTITIONS);

	for (int i = 0; i < n && i < VMFS_MAX_PARTITIONS && !rc; i++)
		if (vmfs_partition_is_vmfs(&parts[i], false))
			rc = probe_lost(dev, parts[i].off, remains, m, err);
	for (size_t i = 0; i < ARRAY_LEN(starts) && !rc; i++)
		if (!starts_vmfs_l(parts, n, starts[i] * 512))
			rc = probe_lost(dev, starts[i] * 512, remains, m, err);
	return rc;
}

int vmfs_member_find(struct bio_dev *dev, const struct vmfs_place *place, struct vmfs_member *list,
		     int max, struct err *err)
{
	static const struct vmfs_place anywhere;
	struct finder f = { .dev = dev, .list = list, .max = max };
	uint64_t size = bio_info(dev)->size_bytes;
	struct vmfs_member lost;
	int rc = 0, nparts = 0;

	if (!place)
		place = &anywhere;
	if (place->at_offset && place->offset % 512)
		return err_set(err, ERR_INVALID, "%s: offset %llu is not a multiple of 512",
			       bio_info(dev)->name, (unsigned long long)place->offset);
	if (place->at_offset)
		rc = try_place(&f, place->offset, size, 0, err);
	else if (!place->partition)
		rc = try_place(&f, 0, size, 0, err);
	if (rc == 0 && !place->at_offset && f.n == 0)
		rc = find_in_table(&f, place->partition, &nparts, err);
	if (!f.n && !place->at_offset && !place->partition && rc != -EIO && rc != -ENOMEM &&
	    vmfs_member_find_lost(dev, false, &lost, NULL) > 0)
		return err_set(err, rc ? ERR_CORRUPT : ERR_BAD_MAGIC,
			       "%s: no VMFS partition: the partition table is missing, damaged or has "
			       "another type, but a VMFS volume starts at byte %llu; open it with "
			       "--offset %llu", bio_info(dev)->name, (unsigned long long)lost.off,
			       (unsigned long long)lost.off);
	if (rc < 0)
		return rc;
	return f.n ? f.n : none_found(&f, place, nparts, err);
}

/* ---- device metadata and volume table ---- */

static int read_dev(struct vmfs_member *m, struct err *err)
{
	MEM_AUTO void *buf = NULL;
	const uint8_t *data;
	int rc = volume_read_span(m, LVM_DEV_OFF, 512, &buf, &data, err);

	if (rc < 0)
		return rc;
	rc = lvm_dev_decode(data, 512, &m->lvm, err);
	if (rc < 0)
		err_wrap(err, "%s: at %llu", bio_info(m->dev)->name,
			 (unsigned long long)(m->off + LVM_DEV_OFF));
	return rc;
}

static int check_state(const struct lvm_vol *v, struct err *err)
{
	if (v->state == 2)
		return err_set(err, ERR_UNSUPPORTED,
			       "LVM volume entry: state 2, its resignature is not finished");
	return 0;
}

/* The one volume entry in use. */
static int read_vol(struct vmfs_member *m, struct err *err)
{
	struct lvm_layout l;
	MEM_AUTO void *buf = NULL;
	const uint8_t *data;
	uint64_t at = 0;
	unsigned found = 0;
	int rc;

	lvm_layout_init(&l, m->lvm.major, m->lvm.md_alignment);
	rc = volume_read_span(m, l.vol_table_off, l.max_volumes * 512, &buf, &data, err);
	if (rc < 0)
		return rc;
	for (uint32_t i = 0; rc == 0 && i < l.max_volumes; i++) {
		struct lvm_vol v;

		at = l.vol_table_off + i * 512;
		rc = lvm_vol_decode(data + (size_t)i * 512, 512, &v, err);
		if (rc < 0 || v.state == 0)
			continue;
		if (found++ == 0)
			m->vol = v;
	}
	if (rc == 0 && found == 0)
		rc = err_set(err, ERR_CORRUPT, "LVM volume table: no volume on this device");
	else if (rc == 0 && found > 1)
		rc = err_set(err, ERR_UNSUPPORTED, "LVM volume table: %u volumes on one device", found);
	if (rc == 0)
		rc = check_state(&m->vol, err);
	if (rc < 0)
		err_wrap(err, "%s: at %llu", bio_info(m->dev)->name,
			 (unsigned long long)(m->off + at));
	return rc;
}

/* A volume without an LVM has its place as its one extent. */
static int read_direct(struct vmfs_member *m, struct err *err)
{
	MEM_AUTO void *buf = NULL;
	struct vmfs_desc desc;
	const uint8_t *data;
	int rc = volume_read_span(m, VMFS_DESC_VOFF, VMFS_DESC_BYTES, &buf, &data, err);

	if (rc == 0)
		rc = vmfs_desc_decode(data, VMFS_DESC_BYTES, &desc, err);
	if (rc < 0) {
		err_wrap(err, "%s: at %llu", bio_info(m->dev)->name,
			 (unsigned long long)(m->off + VMFS_DESC_VOFF));
		return rc;
	}
	m->vol = (struct lvm_vol){
		.logical_size = round_down(m->len, bio_info(m->dev)->sector_size), .state = 1,
		.uuid = desc.volume_uuid, .snap_id = desc.snap_id, .num_devs = 1,
		.num_pes = (uint32_t)div_up(m->len, LVM_PE_BYTES),
	};
	m->vol.last_pe = m->vol.num_pes - 1;
	vuuid_format(&desc.volume_uuid, m->vol.name);
	return 0;
}

int vmfs_member_read(struct vmfs_member *m, struct err *err)
{
	int rc;

	if (m->direct)
		return read_direct(m, err);
	rc = read_dev(m, err);
	return rc ? rc : read_vol(m, err);
}

uint64_t vmfs_member_missing(const struct vmfs_member *m)
{
	return m->lvm.total_bytes > m->len ? m->lvm.total_bytes - m->len : 0;
}

void vmfs_member_sd_name(const struct vmfs_member *head, uint32_t index, char *name, size_t size)
{
	struct lvm_layout l;
	MEM_AUTO void *buf = NULL;
	const uint8_t *data;

	name[0] = '\0';
	lvm_layout_init(&l, head->lvm.major, head->lvm.md_alignment);
	if (head->direct || head->lvm.major < 5 || head->vol.first_pe || index >= LVM_SD_ENTRIES ||
	    volume_read_span(head, l.sd_table_off + index * LVM_SD_ENTRY_BYTES, LVM_SD_ENTRY_BYTES,
			     &buf, &data, NULL) < 0)
		return;
	snprintf(name, size, "%.*s", (int)LVM_SD_ENTRY_BYTES - 1, (const char *)data);
	for (; *name; name++)           /* it goes into messages */
		if (*name < 0x20 || *name > 0x7e)
			*name = '?';
}

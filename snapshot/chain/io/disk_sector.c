/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The sector size that a guest sees.  doc/format/disks.md describes how it is recorded and detected. */
#include <string.h>

#include "common/checked.h"
#include "common/le.h"
#include "common/mem.h"
#include "snapshot/chain/io/disk.h"
#include "snapshot/vmdk/sparse/sparse.h"

#define LARGE_SECTOR 4096u
#define PROBE_BYTES (68u << 10) /* includes the superblock of Btrfs, which lies furthest in */
/* UEFI specification, chapter 5 */
#define GPT_SIGNATURE "EFI PART"
#define MBR_FIRST_START 454
#define MBR_SIGNATURE 510

int snap_disk_sector_size(struct snap_disk *d, uint32_t *bytes, struct err *err)
{
	const char *value = disk_desc_get(d, SNAP_KEY_SECTOR_SIZE) ?: "512";

	*bytes = strcmp(value, "4096") == 0 ? LARGE_SECTOR : VMDK_SECTOR;
	if (*bytes == VMDK_SECTOR && strcmp(value, "512") != 0)
		return err_set(err, ERR_UNSUPPORTED, "%s: " SNAP_KEY_SECTOR_SIZE " is \"%s\"; set it to 512 or 4096",
			       disk_top(d)->path, value);
	return 0;
}

static int probe(struct snap_disk *d, uint64_t off, uint8_t *buf, struct err *err)
{
	memset(buf, 0, PROBE_BYTES);
	if (!range_ok(off, PROBE_BYTES, snap_disk_bytes(d)))
		return 0;
	return snap_disk_read(d, buf, PROBE_BYTES, off, err);
}

/* Returns 1 if the partition table is right only with large sectors, 0 if not, or -errno. */
static int needs_large_sectors(struct snap_disk *d, struct err *err)
{
	MEM_AUTO uint8_t *buf = mem_buffer(LARGE_SECTOR, PROBE_BYTES);
	uint64_t start;
	int r;

	if (!buf)
		return err_set(err, ERR_NOMEM, "partition table");
	r = probe(d, 0, buf, err);
	if (r || memcmp(buf + VMDK_SECTOR, GPT_SIGNATURE, strlen(GPT_SIGNATURE)) == 0)
		return r;
	if (memcmp(buf + LARGE_SECTOR, GPT_SIGNATURE, strlen(GPT_SIGNATURE)) == 0)
		return 1;
	/* An MBR has no unit.  Partitioning tools start at 1 MiB, so the data there confirms it. */
	start = le32_at(buf + MBR_FIRST_START);
	if (le16_at(buf + MBR_SIGNATURE) != 0xAA55 || start * LARGE_SECTOR != 1u << 20)
		return 0;
	r = probe(d, start * VMDK_SECTOR, buf, err);
	if (r || !sparse_is_zero(buf, PROBE_BYTES))
		return r;
	r = probe(d, start * LARGE_SECTOR, buf, err);
	return r ? r : !sparse_is_zero(buf, PROBE_BYTES);
}

/* The base disk's descriptor outlasts merges and reverts. */
static int record_large_sectors(struct snap_disk *d, struct err *err)
{
	struct link *base = d->link[snap_disk_own_base(d)];
	const int r = vmdk_desc_set_num(&base->desc, SNAP_KEY_SECTOR_SIZE, LARGE_SECTOR, err);

	return r ? r : link_write_desc(base, err);
}

int snap_disk_detect_sector_size(struct snap_disk *d, uint32_t *bytes, struct err *err)
{
	const int r = disk_desc_get(d, SNAP_KEY_SECTOR_SIZE) ? 0 : needs_large_sectors(d, err);

	if (r < 0)
		return r;
	if (!r)
		return snap_disk_sector_size(d, bytes, err);
	*bytes = LARGE_SECTOR;
	return d->write && d->store ? record_large_sectors(d, err) : 0;
}

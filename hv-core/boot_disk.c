/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Chooses the boot disk and finds its UEFI boot loaders.  VMware keeps both facts in the .nvram file, whose format
 * is not public.  The guest controls all bytes that are read here, so every loop is bounded.
 */
#include <stdio.h>
#include <string.h>

#include "common/checked.h"
#include "common/le.h"
#include "common/log.h"
#include "hv-core/machine.h"
#include "snapshot/snapshot.h"

#define SECTOR 512u
#define MAX_READS 2048 /* for each disk */
#define MAX_LOADERS 16u
#define FAT_ATTR_LABEL 0x08 /* also set in long name entries */
#define FAT_ATTR_DIR 0x10

struct scan {
	struct snap_disk *disk;
	int reads_left;
	json_t *loaders;
	/* The FAT filesystem being read, in sectors of the disk. */
	uint64_t fat, root, data;
	unsigned cluster_sectors, bits;
};

static bool read_sectors(struct scan *s, uint64_t sector, unsigned n, uint8_t *buf)
{
	return s->reads_left-- > 0 && range_ok(sector, n, snap_disk_bytes(s->disk) / SECTOR) &&
	       !snap_disk_read(s->disk, buf, n * SECTOR, sector * SECTOR, NULL);
}

/* Returns 0 at the end of the chain. */
static uint32_t next_cluster(struct scan *s, uint32_t cluster)
{
	const uint64_t bit = (uint64_t)cluster * s->bits;
	const uint32_t mask = s->bits == 32 ? 0x0fffffff : (1u << s->bits) - 1;
	uint8_t buf[2 * SECTOR];

	if (cluster < 2 || !read_sectors(s, s->fat + bit / 8 / SECTOR, 2, buf))
		return 0;
	cluster = le32_at(buf + bit / 8 % SECTOR) >> bit % 8 & mask;
	return cluster >= 2 && cluster < mask - 8 ? cluster : 0;
}

/* Lower is better; -1: not a boot loader.  Shim comes first because Secure Boot needs it. */
static int loader_rank(const char *name)
{
	return list_position("SHIMX64,SHIM,BOOTMGFW,GRUBX64,GRUB,SYSTEM~1,REFIND~1,LOADER,ELILO,BOOTX64", name);
}

static bool entry_name(const uint8_t *entry, char name[9], char extension[4])
{
	for (unsigned i = 0; i < 11; i++)
		if (entry[i] < ' ' || entry[i] > '~')
			return false;
	snprintf(name, 9, "%.8s", (const char *)entry);
	snprintf(extension, 4, "%.3s", (const char *)entry + 8);
	name[strcspn(name, " ")] = extension[strcspn(extension, " ")] = '\0';
	return *name != '.' && !(entry[11] & FAT_ATTR_LABEL);
}

static void scan_dir(struct scan *s, uint32_t cluster, const char *path, unsigned depth);

/* Returns false at the end of the directory. */
static bool scan_dir_sector(struct scan *s, uint64_t sector, const char *path, unsigned depth, char best[9])
{
	char name[9], extension[4], child[64];
	uint8_t buf[SECTOR];

	if (!read_sectors(s, sector, 1, buf))
		return false;
	for (const uint8_t *e = buf; e < buf + SECTOR; e += 32) {
		if (!e[0])
			return false;
		if (!entry_name(e, name, extension))
			continue;
		if (e[11] & FAT_ATTR_DIR && (depth ? depth < 3 : strcmp(name, "EFI") == 0)) {
			snprintf(child, sizeof(child), "%.40s\\%s%s%s", path, name, *extension ? "." : "", extension);
			scan_dir(s, (s->bits == 32 ? (uint32_t)le16_at(e + 20) << 16 : 0) | le16_at(e + 26), child,
				 depth + 1);
		} else if (depth >= 2 && strcmp(extension, "EFI") == 0 &&
			   (!*best || (unsigned)loader_rank(name) < (unsigned)loader_rank(best))) {
			strcpy(best, name);
		}
	}
	return true;
}

/* Cluster 0 is the root directory of FAT12 and FAT16. */
static void scan_dir(struct scan *s, uint32_t cluster, const char *path, unsigned depth)
{
	char best[9] = "";
	bool more = true;
	size_t at = 0;

	do {
		const uint64_t first = cluster ? s->data + (uint64_t)(cluster - 2) * s->cluster_sectors : s->root;
		const uint64_t end = cluster ? first + s->cluster_sectors : s->data;

		for (uint64_t sector = first; more && sector < end; sector++)
			more = scan_dir_sector(s, sector, path, depth, best);
	} while (more && (cluster = next_cluster(s, cluster)) != 0);
	/* An unknown program and the removable-media loader go last. */
	if (loader_rank(best) < 0 || strcmp(path, "\\EFI\\BOOT") == 0)
		at = json_array_size(s->loaders);
	if (*best && json_array_size(s->loaders) < MAX_LOADERS)
		json_array_insert_new(s->loaders, at, json_sprintf("%s\\%s.EFI", path, best));
}

static void scan_fat(struct scan *s, uint64_t start)
{
	uint64_t end, scale;
	uint8_t b[SECTOR];

	if (!read_sectors(s, start, 1, b) || (b[0] != 0xeb && b[0] != 0xe9) || le16_at(b + 11) < SECTOR || !b[13] ||
	    !b[16])
		return;
	scale = le16_at(b + 11) / SECTOR;
	s->cluster_sectors = (unsigned)(b[13] * scale);
	s->fat = start + le16_at(b + 14) * scale;
	s->root = s->fat + b[16] * scale * (le16_at(b + 22) ?: le32_at(b + 36));
	s->data = s->root + (le16_at(b + 17) * 32u + SECTOR - 1) / SECTOR;
	end = start + scale * (le16_at(b + 19) ?: le32_at(b + 32));
	s->bits = !le16_at(b + 22) ? 32 : (end - s->data) / s->cluster_sectors < 4085 ? 12 : 16;
	scan_dir(s, s->bits == 32 ? le32_at(b + 44) : 0, "", 0);
}

static void scan_partitions(struct scan *s, const uint8_t *mbr)
{
	uint8_t header[SECTOR], table[32 * SECTOR];

	if (read_sectors(s, 1, 1, header) && memcmp(header, "EFI PART", 8) == 0 &&
	    read_sectors(s, le64_at(header + 72), 32, table)) {
		for (size_t at = 0; at < sizeof(table); at += 128)
			if (le64_at(table + at))
				scan_fat(s, le64_at(table + at + 32));
		return;
	}
	for (const uint8_t *entry = mbr + 446; entry < mbr + 510; entry += 16)
		if (entry[4])
			scan_fat(s, le32_at(entry + 8));
	if (!json_array_size(s->loaders))
		scan_fat(s, 0);
}

/* 2: it has a boot loader; 1: it has boot code, as Windows also puts on data disks; 0: it cannot boot. */
static int boot_score(struct hv_machine *m, struct snap_store *store, const struct hv_drive *d)
{
	struct scan s = { .reads_left = MAX_READS, .loaders = m->efi_loaders };
	uint8_t mbr[SECTOR];
	int score = 0;

	if (d->multi_writer || snap_disk_open(store, d->path, 0, &s.disk, NULL))
		return 0;
	if (read_sectors(&s, 0, 1, mbr) && le16_at(mbr + 510) == 0xaa55) {
		if (m->firmware == HV_FIRMWARE_EFI) {
			scan_partitions(&s, mbr);
			score = json_array_size(s.loaders) ? 2 : 0;
		} else if (le64_at(mbr)) {
			const bool active = (mbr[446] | mbr[462] | mbr[478] | mbr[494]) & 0x80;

			score = !active && memmem(mbr, 446, "Invalid partition table", 23) ? 1 : 2;
		}
	}
	(void)snap_disk_close(s.disk, NULL);
	return score;
}

static const struct hv_drive *first_in_hdd_order(const struct hv_machine *m)
{
	const struct hv_drive *first = NULL;
	unsigned best = UINT32_MAX;

	for (const struct hv_drive *d = m->drives; d < m->drives + m->n_drives; d++) {
		const unsigned at = (unsigned)list_position(m->hdd_order, d->node);

		if (d->kind == HV_DRIVE_DISK && at < best) {
			best = at;
			first = d;
		}
	}
	if (!first && *m->hdd_order)
		log_warn("hv", "bios.hddOrder = \"%s\" is not applied: the VM has no such disk", m->hdd_order);
	return first;
}

static const struct hv_drive *only_disk(const struct hv_machine *m)
{
	const struct hv_drive *found = NULL;

	for (size_t i = 0; i < m->n_drives; i++) {
		if (m->drives[i].kind != HV_DRIVE_DISK)
			continue;
		if (found)
			return NULL;
		found = &m->drives[i];
	}
	return found;
}

void hv_machine_find_boot_disk(struct hv_machine *m)
{
	const struct hv_drive *wanted = m->n_drives ? first_in_hdd_order(m) : NULL;
	struct snap_store *store = m->store;
	int best = -1;

	m->layout.boot_disk[0] = '\0';
	if (!wanted)
		wanted = only_disk(m);
	/* A BIOS needs no list of loaders, so there is nothing to read. */
	if (wanted && m->firmware != HV_FIRMWARE_EFI) {
		strcpy(m->layout.boot_disk, wanted->node);
		return;
	}
	if (!store && snap_store_host(&store, NULL))
		return;
	for (size_t i = 0; i < m->n_drives && best < 2; i++) {
		const struct hv_drive *d = &m->drives[i];
		const int score = d->kind == HV_DRIVE_DISK && (!wanted || d == wanted) ? boot_score(m, store, d) : -1;

		if (score > best) {
			best = score;
			strcpy(m->layout.boot_disk, d->node);
		}
	}
	if (!m->store)
		snap_store_close(store);
}

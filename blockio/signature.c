/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Recognizing what a device holds other than a raw VMFS disk: an image format, an archive, or another
 * file system. The offsets are those of each format's superblock or header.
 */
#include <string.h>

#include "blockio/blockio.h"
#include "common/checked.h"
#include "common/le.h"
#include "common/mem.h"

#define SUPERBLOCK_BYTES (68u << 10)
#define NTFS_EPOCH_S 11644473600ull
#define MAGIC(off, text) { off, sizeof(text) - 1, text }

struct magic {
	uint32_t off, len;
	const char *bytes;
};

static bool matches(const struct magic *m, const uint8_t *buf, size_t len)
{
	return m->off + m->len <= len && memcmp(buf + m->off, m->bytes, m->len) == 0;
}

/* Reads zeroes in place of what cannot be read. */
static void peek(struct bio_dev *dev, uint64_t off, void *buf, size_t len)
{
	const struct bio_info *in = bio_info(dev);
	const uint64_t start = round_down(off, in->sector_size);
	const uint64_t end = min_u64(round_up(off + len, in->sector_size), round_down(in->size_bytes, in->sector_size));
	MEM_AUTO uint8_t *bounce = off < end ? mem_aligned(4096, end - start) : NULL;

	memset(buf, 0, len);
	if (bounce && !bio_pread(dev, bounce, end - start, start, NULL))
		memcpy(buf, bounce + (off - start), min_u64(len, end - off));
}

/* ---- containers ---- */

static const struct {
	const char *format;
	struct magic magic;
} qemu_formats[] = {
	{ "qcow2", MAGIC(0, "QFI\xfb") },
	{ "vdi", MAGIC(64, "\x7f\x10\xda\xbe") },
	{ "vhdx", MAGIC(0, "vhdxfile") },
	{ "vpc", MAGIC(0, "conectix") },
	{ "qed", MAGIC(0, "QED\0") },
	{ "parallels", MAGIC(0, "WithoutFreeSpace") },
	{ "parallels", MAGIC(0, "WithouFreSpacExt") },
	{ "vmdk", MAGIC(0, "KDMV") },
	{ "vmdk", MAGIC(0, "# Disk DescriptorFile") },
};

static const char delta_remedy[] = "convert the virtual disk with 'vdisk convert DISK.vmdk disk.raw'";

static const struct {
	const char *what, *remedy;
	struct magic magic;
	bool linear; /* the disk is stored in one piece, so an offset reaches it */
} containers[] = {
	{ "a VMDK delta file", delta_remedy, MAGIC(0, "COWD"), false },
	{ "a VMDK delta file", delta_remedy, MAGIC(0, "\xbe\xba\xfe\xca\0\0\0\0"), false },
	{ "an EWF image", "expose it with ewfmount", MAGIC(0, "EVF\x09\x0d\x0a\xff"), false },
	{ "an EWF image", "expose it with ewfmount", MAGIC(0, "EVF2\x0d\x0a\x81"), false },
	{ "an AFF image", "expose it with affuse", MAGIC(0, "AFF10\r\n"), false },
	{ "a Partclone image", "restore it with partclone", MAGIC(0, "partclone-image"), false },
	{ "a VMA backup", "extract it with vma", MAGIC(0, "VMA\0"), false },
	{ "encrypted with LUKS", "open it with cryptsetup", MAGIC(0, "LUKS\xba\xbe"), false },
	{ "compressed with gzip", "decompress it", MAGIC(0, "\x1f\x8b\x08"), false },
	{ "compressed with xz", "decompress it", MAGIC(0, "\xfd\x37zXZ\0"), false },
	{ "compressed with zstd", "decompress it", MAGIC(0, "\x28\xb5\x2f\xfd"), false },
	{ "compressed with lz4", "decompress it", MAGIC(0, "\x04\x22\x4d\x18"), false },
	{ "compressed with bzip2", "decompress it", MAGIC(4, "1AY&SY"), false },
	{ "a ZIP archive", "extract it", MAGIC(0, "PK\x03\x04"), true },
	{ "a 7-Zip archive", "extract it", MAGIC(0, "7z\xbc\xaf\x27\x1c"), true },
	{ "a tar archive", "extract it", MAGIC(257, "ustar"), true },
	{ "a cpio archive", "extract it", MAGIC(0, "07070"), true },
};

const char *bio_image_format(const void *head, size_t len)
{
	for (size_t i = 0; i < ARRAY_LEN(qemu_formats); i++)
		if (matches(&qemu_formats[i].magic, head, len))
			return qemu_formats[i].format;
	return NULL;
}

static int refuse_image(struct bio_dev *dev, const char *format, struct err *err)
{
	return err_set(err, ERR_UNSUPPORTED,
		       "%s is a %s image, not a raw disk; "
		       "convert it with 'qemu-img convert -f %s -O raw', or attach it with qemu-nbd",
		       bio_info(dev)->name, format, format);
}

int bio_check_raw(struct bio_dev *dev, bool at_offset, struct err *err)
{
	const uint32_t len = bio_info(dev)->sector_size;
	alignas(4096) uint8_t head[4096];
	const char *format;

	/* Partitioning keeps the first bytes of what the disk held before. */
	if (bio_info(dev)->size_bytes < len || bio_pread(dev, head, len, 0, NULL) ||
	    (head[510] == 0x55 && head[511] == 0xaa))
		return 0;
	format = bio_image_format(head, len);
	if (format)
		return refuse_image(dev, format, err);
	for (size_t i = 0; i < ARRAY_LEN(containers); i++)
		if (matches(&containers[i].magic, head, len) && !(at_offset && containers[i].linear))
			return err_set(err, ERR_UNSUPPORTED, "%s is %s, not a raw disk; %s first", bio_info(dev)->name,
				       containers[i].what, containers[i].remedy);
	return 0;
}

int bio_check_no_footer(struct bio_dev *dev, struct err *err)
{
	uint8_t tail[512];

	peek(dev, bio_info(dev)->size_bytes - sizeof(tail), tail, sizeof(tail));
	if (memcmp(tail, "conectix", 8) == 0)
		return refuse_image(dev, "vpc", err);
	return memcmp(tail, "koly", 4) == 0 ? refuse_image(dev, "dmg", err) : 0;
}

/* ---- file systems ---- */

/* Each returns false if @sb is not a plausible superblock, and otherwise sets *@written if it can. */
typedef bool superblock_probe(struct bio_dev *dev, uint64_t off, const uint8_t *sb, uint64_t *written);

static uint64_t big_endian(const uint8_t *p, size_t len)
{
	uint64_t v = 0;

	while (len--)
		v = v << 8 | *p++;
	return v;
}

static bool probe_ext(struct bio_dev *dev, uint64_t off, const uint8_t *sb, uint64_t *written)
{
	const uint8_t *s = sb + 1024;

	(void)dev;
	(void)off;
	*written = max_u64(le32_at(s + 0x30), le32_at(s + 0x108)); /* s_wtime, s_mkfs_time */
	return le32_at(s + 0x18) <= 6 && le32_at(s + 0x4c) <= 1;   /* s_log_block_size, s_rev_level */
}

/* The change time of the root inode. */
static bool probe_xfs(struct bio_dev *dev, uint64_t off, const uint8_t *sb, uint64_t *written)
{
	uint8_t inode[128];
	uint64_t since_1901;

	peek(dev, off + big_endian(sb + 60, 4) * big_endian(sb + 104, 2), inode, sizeof(inode));
	if (memcmp(inode, "IN", 2) != 0)
		return true;
	since_1901 = big_endian(inode + 48, 8) / 1000000000;
	if (inode[4] >= 3 && inode[127] & 8) /* bigtime */
		*written = since_1901 - min_u64(since_1901, 1ull << 31);
	else
		*written = big_endian(inode + 48, 4);
	return true;
}

/* The creation time of $MFT, from its first attribute. */
static bool probe_ntfs(struct bio_dev *dev, uint64_t off, const uint8_t *sb, uint64_t *written)
{
	uint8_t record[512];
	uint64_t since_1601;
	size_t attribute;

	peek(dev, off + (uint64_t)le32_at(sb + 48) * sb[13] * (sb[11] + sb[12] * 256u), record, sizeof(record));
	attribute = record[20];
	if (memcmp(record, "FILE", 4) != 0 || le32_at(record + attribute) != 0x10)
		return true;
	since_1601 = le64_at(record + attribute + 24) / 10000000;
	*written = since_1601 - min_u64(since_1601, NTFS_EPOCH_S);
	return true;
}

static const struct {
	const char *what;
	struct magic magic;
	bool holds_devices;
	superblock_probe *probe;
} superblocks[] = {
	{ "an ext2, ext3 or ext4 file system", MAGIC(0x438, "\x53\xef"), false, probe_ext },
	{ "an XFS file system", MAGIC(0, "XFSB"), false, probe_xfs },
	{ "an NTFS file system", MAGIC(3, "NTFS    "), false, probe_ntfs },
	{ "a ReFS file system", MAGIC(3, "ReFS\0\0\0\0"), false, NULL },
	{ "a BitLocker volume", MAGIC(3, "-FVE-FS-"), false, NULL },
	{ "an exFAT file system", MAGIC(3, "EXFAT   "), false, NULL },
	{ "a FAT file system", MAGIC(54, "FAT1"), false, NULL },
	{ "a FAT file system", MAGIC(82, "FAT32   "), false, NULL },
	{ "a Btrfs file system", MAGIC(0x10040, "_BHRfS_M"), false, NULL },
	{ "an F2FS file system", MAGIC(1024, "\x10\x20\xf5\xf2"), false, NULL },
	{ "a JFS file system", MAGIC(0x8000, "JFS1"), false, NULL },
	{ "a ReiserFS file system", MAGIC(0x10034, "ReIsEr"), false, NULL },
	{ "a GFS2 file system", MAGIC(0x10000, "\x01\x16\x19\x70"), false, NULL },
	{ "an OCFS2 file system", MAGIC(1024, "OCFSV2"), false, NULL },
	{ "an OCFS2 file system", MAGIC(2048, "OCFSV2"), false, NULL },
	{ "an OCFS2 file system", MAGIC(4096, "OCFSV2"), false, NULL },
	{ "an OCFS2 file system", MAGIC(8192, "OCFSV2"), false, NULL },
	{ "a Minix file system", MAGIC(0x410, "\x8f\x13\x01\0"), false, NULL },
	{ "a UFS file system", MAGIC(0x10000 + 1372, "\x19\x01\x54\x19"), false, NULL },
	{ "an HFS+ file system", MAGIC(1024, "H+\0\x04"), false, NULL },
	{ "an APFS container", MAGIC(32, "NXSB"), false, NULL },
	{ "a SquashFS image", MAGIC(0, "hsqs"), false, NULL },
	{ "an ISO 9660 image", MAGIC(0x8001, "CD001"), false, NULL },
	{ "a UDF file system", MAGIC(0x8001, "BEA01"), false, NULL },
	{ "a ZFS pool", MAGIC(0x4014, "\0\0\0\x07version"), false, NULL },
	{ "a Ceph OSD", MAGIC(0, "bluestore block device"), false, NULL },
	{ "a swap area", MAGIC(4086, "SWAPSPACE2"), false, NULL },
	{ "a swap area", MAGIC(65526, "SWAPSPACE2"), false, NULL },
	{ "a LUKS volume", MAGIC(0, "LUKS\xba\xbe"), false, NULL },
	{ "an LVM2 physical volume", MAGIC(512, "LABELONE"), true, NULL },
	{ "a Linux RAID member", MAGIC(0, "\xfc\x4e\x2b\xa9"), true, NULL },
	{ "a Linux RAID member", MAGIC(4096, "\xfc\x4e\x2b\xa9"), true, NULL },
	{ "a bcache device", MAGIC(4120, "\xc6\x85\x73\xf6\x4e\x1a\x45\xca"), true, NULL },
};

bool bio_find_superblock(struct bio_dev *dev, uint64_t off, uint64_t since_s, struct bio_superblock *found)
{
	MEM_AUTO uint8_t *buf = mem_alloc(SUPERBLOCK_BYTES);

	if (!buf)
		return false;
	peek(dev, off, buf, SUPERBLOCK_BYTES);
	for (size_t i = 0; i < ARRAY_LEN(superblocks); i++) {
		const struct magic *m = &superblocks[i].magic;
		uint64_t written = 0;

		if (!matches(m, buf, SUPERBLOCK_BYTES) ||
		    (superblocks[i].probe && !superblocks[i].probe(dev, off, buf, &written)) ||
		    (written && written < since_s))
			continue;
		*found = (struct bio_superblock){ .what = superblocks[i].what,
						  .magic_off = off + m->off,
						  .magic_len = m->len,
						  .dated = written != 0,
						  .holds_devices = superblocks[i].holds_devices };
		return true;
	}
	return false;
}

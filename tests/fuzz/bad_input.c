/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Tier: ci */
/*
 * Bad input, one thing at a time: every 32-bit field of every structure of a volume set to 0, 1 and
 * all ones; images cut short; random bytes.  Opening, reading all and checking end, errors name a
 * structure and a place, and nothing is written.
 */
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/checked.h"
#include "fsck/fsck.h"
#include "tests/lib/keep.h"
#include "tests/lib/rnd.h"
#include "tests/lib/script.h"
#include "vmfs/ondisk/fmt_lvm.h"
#include "vmfs/mkfs/format.h"
#include "vmfs/vmfs.h"

/* Rows of tables leave out what is zero. */
#pragma GCC diagnostic ignored "-Wmissing-field-initializers"

static struct bio_dev *mem;
static struct vmfs_format_result made;
static unsigned ncases, nrefused, nfailed;

static void die(const char *what, const struct err *err)
{
	fprintf(stderr, "%s: %s\n", what, err->msg);
	exit(99);
}

static void bad(const char *what, const char *why)
{
	printf("%s: %s\n", what, why);
	nfailed++;
}

/* Words, and a number in them. */
static void check_words(const char *what, const struct err *err)
{
	bool digit = false;

	for (const char *p = err->msg; *p; p++)
		digit |= isdigit((unsigned char)*p) != 0;
	nrefused++;
	if (!err->msg[0])
		bad(what, "no words");
	else if (!digit)
		bad(what, err->msg);
}

static void read_all(const char *what, struct vmfs_fs *fs, struct vmfs_inode *dir, int depth)
{
	static uint8_t buf[65536];
	struct vmfs_dirlist_entry e;
	struct vmfs_dirlist *list;
	struct vmfs_inode *inode;
	struct err err = { 0 };

	if (vmfs_readdir(dir, &list, &err)) {
		check_words(what, &err);
		return;
	}
	for (size_t i = 2; i < vmfs_dirlist_count(list); i++) {
		vmfs_dirlist_get(list, i, &e);
		if (vmfs_lookup(dir, e.name, &inode, &err)) {
			check_words(what, &err);
			continue;
		}
		if (e.type == VMFS_T_DIR && depth < 4)
			read_all(what, fs, inode, depth + 1);
		else if (e.type != VMFS_T_DIR && vmfs_read(inode, buf, sizeof(buf), 0, &err) < 0 &&
			 err.cause != ERR_IS_DIR)        /* .sdd.sf is a directory of type system */
			check_words(what, &err);
		vmfs_iput(inode, 1);
	}
	vmfs_dirlist_free(list);
}

static void open_and_check(const char *what, struct bio_dev *dev)
{
	const struct fsck_params fp = { .max_problems = 10 };
	struct vmfs_inode *root;
	struct fsck_report rep;
	struct bio_stats before, after;
	struct bio_dev *h;
	struct vmfs_fs *fs;
	struct err err = { 0 };

	ncases++;
	bio_stats(dev, &before);
	if (keep_vmfs_open(dev, NULL, &fs, &err)) {
		check_words(what, &err);
	} else {
		if (vmfs_iget(fs, VMFS_ROOT_ID, 0, &root, &err)) {
			check_words(what, &err);
		} else {
			read_all(what, fs, root, 0);
			vmfs_iput(root, 1);
		}
		vmfs_close(fs, &err);
	}
	err_clear(&err);
	if (keep_open(dev, &h, &err))
		die("handle", &err);
	if (fsck_check_devices(&h, 1, &fp, &rep, &err))
		check_words(what, &err);
	fsck_report_fini(&rep);
	bio_stats(dev, &after);
	if (after.writes != before.writes || after.zeroes != before.zeroes ||
	    after.discards != before.discards || after.compare_writes != before.compare_writes)
		bad(what, "something was written");
}

static struct bio_dev *overlay(void)
{
	struct bio_dev *share = NULL, *dev = NULL;
	struct err err;

	if (bio_mem_share(mem, &share, &err) || bio_crash_open(share, &dev, &err))
		die("device", &err);
	return dev;
}

static void fields(const char *name, uint64_t off, unsigned bytes)
{
	static const uint32_t values[] = { 0, 1, UINT32_MAX, 0x80000000u };
	char what[100];
	struct err err;

	for (unsigned at = 0; at < bytes; at += 4)
		for (size_t v = 0; v < ARRAY_LEN(values); v++) {
			struct bio_dev *dev = overlay();
			uint8_t sector[1024];

			if (bio_pread(dev, sector, 1024, round_down(off, 512), &err))
				die(name, &err);
			le32_put(sector + off % 512 + at, values[v]);
			if (bio_pwrite(dev, sector, 1024, round_down(off, 512), 0, &err))
				die(name, &err);
			snprintf(what, sizeof(what), "%s at %#llx, field %#x = %#x", name,
				 (unsigned long long)off, at, values[v]);
			open_and_check(what, dev);
			bio_close(dev);
		}
}

static void make(void)
{
	const struct vmfs_format_params fp = { .label = "bad", .time_us = 1700000000000000 };
	const struct vmfs_open_params op = { .flags = VMFS_OPEN_RDWR };
	static const struct step fill[] = {
		{ ST_CREATE, "/a" }, { ST_WRITE, "/a", .len = 6000 }, { ST_MKDIR, "/d" },
		{ ST_CREATE, "/d/f" }, { ST_WRITE, "/d/f", .off = 300 * MIB, .len = 100 },
		{ ST_SYMLINK, "/l", "a" }, { ST_END },
	};
	struct script_state st = { 0 };
	struct bio_dev *h;
	struct err err;

	if (bio_mem_open(VMFS_FORMAT_MIN_BYTES, 512, &mem, &err) ||
	    vmfs_format(mem, &fp, &made, &err) || bio_mem_share(mem, &h, &err) ||
	    vmfs_open(&h, 1, &op, &st.fs, &err))
		die("make", &err);
	for (unsigned i = 0; fill[i].kind; i++)
		if (step_do(&st, &fill[i], i, &err))
			die("fill", &err);
	if (vmfs_close(st.fs, &err))
		die("close", &err);
}

static void structures(void)
{
	const struct vmfs_format_plan *p = &made.plan;
	const uint64_t d = LVM_DATA_OFF, fd0 = d + vmfs_geom_system_fd_voff(&p->geom, 0);
	static const struct { const char *name; int file; } res[] = {
		{ ".fbb.sf", FMT_FBB }, { ".fdc.sf", FMT_FDC }, { ".pbc.sf", FMT_PBC },
		{ ".sbc.sf", FMT_SBC }, { ".pb2.sf", FMT_PB2 },
	};
	struct lvm_layout l;

	lvm_layout_init(&l, 5, 0);
	fields("LVM device", LVM_DEV_OFF, 0x110);
	fields("LVM volume", l.vol_table_off, 0x100);
	fields("PE bitmap", l.pe_bitmap_off, 4);
	fields("PE entry", l.pe_bitmap_off + 1024, 0x40);
	fields("FS descriptor", d + VMFS_DESC_VOFF, 0x150);
	fields("heartbeat slot", d + VMFS_HB_VOFF, 0xA0);
	for (size_t i = 0; i < ARRAY_LEN(res); i++) {
		uint64_t at = d + (p->file[res[i].file].block[0] << 20);

		fields(res[i].name, at, 0x20);
		fields("cluster lock", at + 0x10000, 0x44);
		fields("cluster", at + 0x10200, 0x60);
	}
	for (unsigned i = 0; i < 12; i++) {
		fields("file descriptor", fd0 + i * 2048 + 512, 0x70);
		fields("block addresses", fd0 + i * 2048 + 1024, 16);
	}
	fields("root directory", d + (p->file[FMT_ROOT].block[0] << 20), 16);
	fields("directory entry", d + (p->file[FMT_ROOT].block[0] << 20) + 9 * 140, 140);
}

static void truncated(void)
{
	static const uint64_t lens[] = { 0, 512, 4096, MIB, MIB + 512, 2 * MIB, LVM_DATA_OFF,
					 LVM_DATA_OFF + 3 * MIB, 30 * MIB, 200 * MIB };
	char what[100];
	struct err err;

	for (size_t i = 0; i < ARRAY_LEN(lens); i++) {
		struct bio_dev *dev;

		if (bio_slice_open(overlay(), 0, lens[i], &dev, &err))
			die("slice", &err);
		snprintf(what, sizeof(what), "%llu bytes", (unsigned long long)lens[i]);
		open_and_check(what, dev);
		bio_close(dev);
	}
}

static void random_bytes(void)
{
	static uint8_t buf[32 * MIB];
	struct bio_dev *dev = NULL;
	struct err err;

	for (uint64_t seed = 0; seed < 5; seed++) {
		rnd_fill(seed, buf, sizeof(buf));
		if (bio_mem_open(sizeof(buf), 512, &dev, &err) ||
		    bio_pwrite(dev, buf, sizeof(buf), 0, 0, &err))
			die("random", &err);
		open_and_check("random bytes", dev);
		bio_close(dev);
	}
}

int main(void)
{
	make();
	open_and_check("the good one", mem);
	if (nrefused)
		bad("the good one", "refused");
	truncated();
	random_bytes();
	structures();
	printf("%u cases, %u errors, %u wrong\n", ncases, nrefused, nfailed);
	bio_close(mem);
	return nfailed != 0;
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Tier: check */
/*
 * A volume with damaged metadata: opened read-only, everything is listed and read; opened for
 * writing, it is worked on.  Nothing may crash or hang, and reading may not write.
 *
 * Inputs: 8 bytes each: which structure sector, which byte, how many, what.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/checked.h"
#include "common/mem.h"
#include "tests/fuzz/fuzz.h"
#include "tests/lib/keep.h"
#include "tests/lib/script.h"
#include "vmfs/ondisk/fmt_lvm.h"
#include "vmfs/mkfs/format.h"
#include "vmfs/vmfs.h"

/* Rows of tables leave out what is zero. */
#pragma GCC diagnostic ignored "-Wmissing-field-initializers"

const uint64_t fuzz_default_runs = 400;

/* Of each version: closed; crashed, with a journal to be replayed. */
#define BASES 4
static struct base {
	struct bio_dev *mem;
	uint64_t *place;                /* device offsets of sectors that hold something */
	size_t nplaces;
} bases[BASES];

static const struct step fill[] = {
	{ ST_CREATE, "/res" }, { ST_WRITE, "/res", .len = 600 }, { ST_CREATE, "/sb" },
	{ ST_WRITE, "/sb", .len = 6000 }, { ST_CREATE, "/fb" }, { ST_WRITE, "/fb", .len = 2000000 },
	{ ST_CREATE, "/pb" }, { ST_WRITE, "/pb", .off = 300 * MIB, .len = 5000 },
	{ ST_CREATE, "/dbl" }, { ST_WRITE, "/dbl", .off = 300 * GIB, .len = 5000 },
	{ ST_CREATE, "/tbz" }, { ST_PREALLOC, "/tbz", .len = 3 * MIB }, { ST_SYMLINK, "/l", "d/x" },
	{ ST_MKDIR, "/d" }, { ST_MKDIR, "/d/x" }, { ST_MANY, "/d", .len = 70 },
	{ ST_CREATE, "/d/x/deep" }, { ST_SYNC },
	/* the crashed one goes on */
	{ ST_UNLINK, "/pb" }, { ST_CREATE, "/new" }, { ST_WRITE, "/new", .len = 3000 }, { ST_SYNC },
	{ ST_RENAME, "/new", "/d/new" }, { ST_SYNC }, { ST_END },
};
#define FILL_CLOSED 18

static void die(const char *what, const struct err *err)
{
	fprintf(stderr, "%s: %s\n", what, err->msg);
	exit(99);
}

static void find_places(struct base *b, const struct vmfs_geom *g)
{
	uint64_t slots = LVM_DATA_OFF + VMFS_HB_VOFF;
	static uint8_t chunk[MIB];
	struct err err;

	b->place = malloc(65536 * sizeof(*b->place));
	for (uint64_t off = 0; off < GIB; off += MIB) {
		if (bio_pread(b->mem, chunk, MIB, off, &err))
			die("places", &err);
		for (size_t i = 0; i < MIB && b->nplaces < 65536; i += 512) {
			/* heartbeat slots are many and alike: keep a few */
			if (off + i > slots + 8192 &&
			    off + i < slots + (uint64_t)g->hb_stride * g->hb_slots)
				continue;
			for (size_t k = 0; k < 512; k += 4)
				if (le32_at(chunk + i + k)) {
					b->place[b->nplaces++] = off + i;
					break;
				}
		}
	}
}

static void make_base(struct base *b, unsigned version, bool crashed)
{
	const struct vmfs_format_params fp = {
		.version = version, .label = "fuzz", .time_us = 1700000000000000
	};
	const struct vmfs_open_params op = { .flags = VMFS_OPEN_RDWR | VMFS_OPEN_NO_COMMIT_THREAD };
	struct script_state st = { 0 };
	struct vmfs_format_plan plan;
	struct bio_dev *h;
	struct err err;

	if (vmfs_format_plan(2 * GIB, &fp, &plan, &err) ||
	    bio_mem_open(2 * GIB, 512, &b->mem, &err) || vmfs_format(b->mem, &fp, NULL, &err) ||
	    bio_mem_share(b->mem, &h, &err) || vmfs_open(&h, 1, &op, &st.fs, &err))
		die("base", &err);
	for (unsigned i = 0; fill[i].kind && (crashed || i < FILL_CLOSED); i++)
		if (step_do(&st, &fill[i], i, &err))
			die("fill", &err);
	if (crashed)
		vmfs_abandon(st.fs);
	else if (vmfs_close(st.fs, &err))
		die("close", &err);
	find_places(b, &plan.geom);
}

static void damage(const struct base *b, struct bio_dev *dev, const uint8_t *data)
{
	uint64_t off = b->place[(data[0] | data[1] << 8) % b->nplaces], v = 0;
	unsigned at = (data[2] | data[3] << 8) % 128 * 4, len = 1u << data[4] % 4;
	uint8_t sector[512];

	if (bio_pread(dev, sector, 512, off, NULL))
		return;
	switch (data[4] / 4 % 6) {
	case 0: v = 0; break;
	case 1: v = 1; break;
	case 2: v = UINT64_MAX; break;
	case 3: memcpy(&v, sector + at, len <= 512 - at ? len : 4); v += data[5]; break;
	case 4: memcpy(&v, sector + at, 4); v ^= (uint64_t)1 << data[5] % 32; break;
	default: v = data[5] | (uint64_t)data[6] << 8 | (uint64_t)data[7] << 24; break;
	}
	memcpy(sector + at, &v, len <= 512 - at ? len : 4);
	(void)bio_pwrite(dev, sector, 512, off, BIO_FUA, NULL);
}

/* ---- looking at everything ---- */

struct walk {
	unsigned objects;               /* at most so many are looked at: there may be circles */
	bool write;
};

static void use_file(struct walk *w, struct vmfs_inode *inode)
{
	static uint8_t buf[65536];
	struct vmfs_extent ext[16];
	struct vmfs_attr a;
	uint64_t found;
	char *target;

	if (vmfs_getattr(inode, &a, NULL))
		return;
	(void)vmfs_read(inode, buf, sizeof(buf), 0, NULL);
	if (a.size > 1000)
		(void)vmfs_read(inode, buf, sizeof(buf), a.size - 1000, NULL);
	(void)vmfs_map(inode, 0, a.size, ext, 16, NULL);
	(void)vmfs_seek_data(inode, a.size / 2, &found, NULL);
	(void)vmfs_seek_hole(inode, 0, &found, NULL);
	if (vmfs_readlink(inode, &target, NULL) >= 0)
		mem_free(target);
	if (!w->write)
		return;
	(void)vmfs_write(inode, buf, 5000, a.size / 2, NULL);
	(void)vmfs_append(inode, buf, 700, &found, NULL);
	(void)vmfs_fallocate(inode, 0, 0, MIB, NULL, NULL);
	a.size /= 3;
	(void)vmfs_setattr(inode, VMFS_SET_SIZE, &a, NULL);
}

static void walk(struct walk *w, struct vmfs_inode *dir, int depth)
{
	struct vmfs_dirlist_entry e;
	struct vmfs_dirlist *list;
	struct vmfs_inode *inode;

	if (vmfs_readdir(dir, &list, NULL))
		return;
	for (size_t i = 2; i < vmfs_dirlist_count(list) && w->objects; i++) {
		vmfs_dirlist_get(list, i, &e);
		if (vmfs_lookup(dir, e.name, &inode, NULL))
			continue;
		w->objects--;
		if (e.type == VMFS_T_DIR && depth < 6)
			walk(w, inode, depth + 1);
		else
			use_file(w, inode);
		vmfs_iput(inode, 1);
		if (w->write && i % 3)
			(void)(e.type == VMFS_T_DIR ? vmfs_rmdir(dir, e.name, NULL)
						    : vmfs_unlink(dir, e.name, NULL));
	}
	vmfs_dirlist_free(list);
}

static void change(struct vmfs_fs *fs)
{
	static const struct step steps[] = {
		{ ST_MKDIR, "/n" }, { ST_CREATE, "/n/f" }, { ST_WRITE, "/n/f", .len = 3000 },
		{ ST_RENAME, "/n/f", "/sb" }, { ST_MANY, "/d", .off = 100, .len = 20 },
		{ ST_SYMLINK, "/n/l", "x" }, { ST_RENAME, "/d/x", "/n/x" }, { ST_SYNC }, { ST_END },
	};
	struct script_state st = { .fs = fs };
	struct err err;

	for (unsigned i = 0; steps[i].kind; i++)
		(void)step_do(&st, &steps[i], i, &err);
}

static int use(struct bio_dev *dev, bool write)
{
	const struct vmfs_open_params op = {
		.flags = write ? VMFS_OPEN_RDWR | VMFS_OPEN_NO_COMMIT_THREAD : 0,
		.cache_bytes = 256 << 10, .beat_ms = 100, .lease_ms = 600,
	};
	struct walk w = { .objects = 300, .write = write };
	struct vmfs_inode *root;
	struct vmfs_statfs st;
	struct vmfs_fs *fs;
	struct err err = { 0 };

	if (keep_vmfs_open(dev, &op, &fs, &err)) {
		if (err.msg[0])
			return 0;
		fprintf(stderr, "open failed without words\n");
		return 1;
	}
	(void)vmfs_statfs(fs, &st, NULL);
	if (write)
		change(fs);
	if (!vmfs_iget(fs, VMFS_ROOT_ID, 0, &root, NULL)) {
		walk(&w, root, 0);
		vmfs_iput(root, 1);
	}
	(void)vmfs_close(fs, &err);
	return 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct bio_dev *mem, *dev;
	struct base *b;
	uint64_t before;
	struct err err;
	int rc;

	if (size < 9)
		return 0;
	for (int i = 0; i < BASES; i++)
		if (!bases[i].mem)
			make_base(&bases[i], 5 + i / 2, i % 2);
	b = &bases[data[0] % BASES];
	if (bio_mem_share(b->mem, &mem, &err) || bio_crash_open(mem, &dev, &err))
		die("device", &err);
	for (size_t i = 1; i + 8 <= size && i < 8 * 24; i += 8)
		damage(b, dev, data + i);
	before = bio_crash_writes(dev);
	rc = use(dev, false);
	if (!rc && bio_crash_writes(dev) != before) {
		fprintf(stderr, "reading has written\n");
		rc = 1;
	}
	if (!rc)
		rc = use(dev, true);
	bio_close(dev);
	return rc;
}

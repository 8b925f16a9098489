/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Tier: check */
/*
 * Damaged virtual disks: each kind of extent with some bytes changed where its header and tables are.  It may
 * be refused, in words; or it is read, checked and written without harm.  Inputs: the kind, then changes
 * of four bytes each: region, offset (two), value.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/checked.h"
#include "snapshot/snapshot.h"
#include "tests/fuzz/fuzz.h"
#include "tests/lib/rnd.h"
#include "tests/lib/fake/snap_mem.h"

const uint64_t fuzz_default_runs = 300;

#define DISK ((size_t)5 << 20)
#define REGIONS 4

static struct snap_store *s;
static const struct kind {
	const char *disk, *file;
	uint64_t region[REGIONS];       /* where things are */
} kinds[] = {
	{ "d/cowd.vmdk", "d/cowd-delta.vmdk", { 0, 2048, 2560, 2560 + 16384 } },
	{ "d/se.vmdk", "d/se-sesparse.vmdk", { 0, 512, 4096 * 512, 6144 * 512 } },
	{ "d/mono.vmdk", "d/mono.vmdk", { 0, 512, 21 * 512, 30 * 512 } },
	{ "d/stream.vmdk", "d/stream.vmdk", { 0, 512, 128 * 512, 160 * 512 } },
};
static struct { uint8_t *data; uint64_t size; } good[ARRAY_LEN(kinds)];

static void must(int r, const struct err *err)
{
	if (r) {
		fprintf(stderr, "%s\n", err->msg);
		exit(99);
	}
}

static void fill(const char *path)
{
	static uint8_t buf[200000 / 512 * 512];
	struct snap_disk *d;
	struct err err;

	rnd_fill(1, buf, sizeof(buf));
	must(snap_disk_open(s, path, SNAP_OPEN_WRITE, &d, &err), &err);
	must(snap_disk_write(d, buf, sizeof(buf), 512, &err), &err);
	must(snap_disk_write(d, buf, sizeof(buf), DISK - sizeof(buf), &err), &err);
	must(snap_disk_zero(d, (uint64_t)1 << 20, 65536, &err), &err);
	must(snap_disk_close(d, &err), &err);
}

static void setup(void)
{
	struct snap_create_params cp = { .bytes = DISK, .format = SNAP_F_THIN };
	struct snap_snapshot_params cowd = { .path = kinds[0].disk, .format = SNAP_F_COWD };
	struct snap_snapshot_params se = { .path = kinds[1].disk, .format = SNAP_F_SESPARSE };
	struct snap_clone_params clone = { .format = SNAP_F_STREAM };
	struct snap_disk *d;
	struct snap_file *f;
	struct err err;

	must(snap_mem_store(&s, &err), &err);
	must(snap_disk_create(s, "d/base.vmdk", &cp, &err), &err);
	must(snap_snapshot(s, "d/base.vmdk", &cowd, NULL, &err), &err);
	must(snap_snapshot(s, "d/base.vmdk", &se, NULL, &err), &err);
	cp.format = SNAP_F_MONO_SPARSE;
	must(snap_disk_create(s, kinds[2].disk, &cp, &err), &err);
	for (unsigned i = 0; i < 3; i++)
		fill(kinds[i].disk);
	must(snap_disk_open(s, kinds[2].disk, 0, &d, &err), &err);
	must(snap_disk_clone(d, s, kinds[3].disk, &clone, NULL, &err), &err);
	must(snap_disk_close(d, &err), &err);
	for (unsigned i = 0; i < ARRAY_LEN(kinds); i++) {
		must(s->ops->open(s, kinds[i].file, 0, &f, &err), &err);
		must(f->ops->size(f, &good[i].size, &err), &err);
		good[i].data = malloc(good[i].size);
		must(f->ops->read(f, good[i].data, good[i].size, 0, &err), &err);
		f->ops->close(f);
	}
}

static void write_file(unsigned k, const uint8_t *changes, size_t n)
{
	struct snap_file *f;
	struct err err;

	must(s->ops->open(s, kinds[k].file, SNAP_WRITE, &f, &err), &err);
	must(f->ops->truncate(f, good[k].size, &err), &err);
	must(f->ops->write(f, good[k].data, good[k].size, 0, &err), &err);
	for (size_t i = 0; i + 4 <= n && i < 64; i += 4) {
		uint64_t off = kinds[k].region[changes[i] % REGIONS] +
			       (changes[i + 2] & 0xF ? changes[i + 1] : changes[i + 1] + 256u * changes[i + 2]);

		if (off < good[k].size)
			must(f->ops->write(f, &changes[i + 3], 1, off, &err), &err);
	}
	must(f->ops->flush(f, &err), &err);
	f->ops->close(f);
}

static int words(int r, const struct err *err)
{
	if (r && !err->msg[0])
		fprintf(stderr, "failed with %d and no words\n", r);
	return r && !err->msg[0];
}

static int use(const char *path, bool write)
{
	static uint8_t buf[DISK];
	struct snap_check_result res;
	struct snap_disk *d;
	struct err err = { .cause = ERR_NONE };
	int r = snap_disk_open(s, path, write ? SNAP_OPEN_WRITE : 0, &d, &err), bad;

	if (r)
		return words(r, &err);
	for (size_t at = 0; at < DISK; at += DISK / 4)
		(void)snap_disk_read(d, buf, DISK / 4, at, &err);
	err_clear(&err);
	bad = words(snap_disk_check(d, NULL, NULL, NULL, &res, &err), &err);
	if (write) {
		(void)snap_disk_write(d, buf, 70000 / 512 * 512, (uint64_t)3 << 20, &err);
		(void)snap_disk_zero(d, 0, 30000 / 512 * 512, &err);
	}
	err_clear(&err);
	r = snap_disk_close(d, &err);
	return bad || words(r, &err);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	unsigned k;
	int bad;

	if (!s)
		setup();
	if (!size)
		return 0;
	k = data[0] % ARRAY_LEN(kinds);
	write_file(k, data + 1, size - 1);
	bad = use(kinds[k].disk, false);
	return use(kinds[k].disk, true) || bad;
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Backups of a machine in memory, to a directory there. */
#include <stdio.h>
#include <string.h>

#include "common/checked.h"
#include "common/mem.h"
#include "snapshot/snapshot.h"
#include "tests/lib/fake/snap_mem.h"
#include "tests/lib/suite.h"

#define MB ((uint64_t)1 << 20)
#define DISK (12 * MB)

static struct err err;
static struct snap_store *s;

#define ok(call) ck_assert_msg((call) == 0, "%s", err.msg)

static void put_file(const char *path, const char *text)
{
	struct snap_file *f;

	ok(s->ops->open(s, path, SNAP_WRITE | SNAP_CREATE, &f, &err));
	ok(f->ops->write(f, text, strlen(text), 0, &err));
	f->ops->close(f);
}

static void write_disk(const char *path, uint8_t v, uint64_t off, size_t len)
{
	uint8_t *buf = mem_alloc(len);
	struct snap_disk *d;

	ck_assert_ptr_nonnull(buf);
	memset(buf, v, len);
	ok(snap_disk_open(s, path, SNAP_OPEN_WRITE, &d, &err));
	ok(snap_disk_write(d, buf, len, off, &err));
	ok(snap_disk_close(d, &err));
	mem_free(buf);
}

static uint32_t take_snapshot(void)
{
	static const struct snap_vm_params p;
	struct snap_vm *vm;
	uint32_t uid;

	ok(snap_vm_open(s, "d/m.vmx", SNAP_OPEN_WRITE, &vm, &err));
	ok(snap_vm_snapshot(vm, &p, &uid, &err));
	snap_vm_close(vm);
	return uid;
}

/* A machine whose disk is full of data. */
static void begin(void)
{
	const struct snap_create_params cp = { .bytes = DISK, .format = SNAP_F_THIN };

	ok(snap_mem_store(&s, &err));
	ok(snap_disk_create(s, "d/m.vmdk", &cp, &err));
	write_disk("d/m.vmdk", 1, 0, DISK);
	put_file("d/m.vmx", "scsi0:0.present = \"TRUE\"\nscsi0:0.fileName = \"m.vmdk\"\n");
}

struct watch { uint64_t last, most, stop_at; };

static bool watch(void *ctx, const char *what, uint64_t done, uint64_t total, const char *unit)
{
	struct watch *w = ctx;

	ck_assert_str_eq(what, "backup");
	ck_assert_str_eq(unit, "bytes");
	ck_assert_uint_eq(total, DISK);
	ck_assert_uint_ge(done, w->last);
	w->most = done - w->last > w->most ? done - w->last : w->most;
	w->last = done;
	return !w->stop_at || done < w->stop_at;
}

START_TEST(one_run_of_data_is_stopped_in_the_middle)
{
	struct watch w = { .stop_at = 5 * MB };
	const struct progress progress = { watch, &w };
	struct snap_backup_result res;
	struct snap_backup_params p = { .vmx = "d/m.vmx", .dir = "b", .progress = &progress };
	size_t files;

	begin();
	p.from = p.to = s;
	p.uid = take_snapshot();
	files = snap_mem_files(s);
	ck_assert_int_eq(snap_backup(&p, &res, &err), -EINTR);
	ck_assert_uint_eq(w.last, w.stop_at);
	ck_assert_uint_eq(snap_mem_files(s), files + 2);        /* the locks */
	w = (struct watch){ 0 };
	ok(snap_backup(&p, &res, &err));
	ck_assert_uint_eq(w.last, DISK);
	ck_assert_uint_eq(w.most, MB);
	snap_store_close(s);
}
END_TEST

static bool was_full;

/* Snapshot, backup to "b", and the snapshot goes. */
static uint32_t back_up(void)
{
	static const struct snap_vm_params vp;
	struct snap_backup_params p = { .from = s, .to = s, .vmx = "d/m.vmx", .dir = "b", .uid = take_snapshot() };
	struct snap_backup_result res;
	struct snap_vm *vm;

	ok(snap_backup(&p, &res, &err));
	ok(snap_vm_open(s, "d/m.vmx", SNAP_OPEN_WRITE, &vm, &err));
	ok(snap_vm_delete(vm, p.uid, &vp, &err));
	snap_vm_close(vm);
	was_full = res.full;
	return res.id;
}

static char said[1000];

static void on_found(void *ctx, const char *what)
{
	(void)ctx;
	strncat(said, what, sizeof(said) - strlen(said) - 2);
	strcat(said, "\n");
}

static void restores(uint32_t id, const char *to, bool damaged, int expected, const char *told)
{
	const struct snap_backup_restore_params p = { .to = s, .to_dir = to, .format = SNAP_F_THIN, .damaged = damaged,
						      .found = on_found };
	uint64_t problems;

	said[0] = '\0';
	ck_assert_int_eq(snap_backup_restore(s, "b", id, &p, NULL, &problems, &err), expected);
	ck_assert_str_eq(said, told);
	ck_assert_uint_eq(problems, *told != '\0');
}

static uint8_t byte_of(const char *path, uint64_t off)
{
	struct snap_disk *d;
	uint8_t b[512];

	ok(snap_disk_open(s, path, 0, &d, &err));
	ok(snap_disk_read(d, b, sizeof(b), off & ~(uint64_t)511, &err));
	ok(snap_disk_close(d, &err));
	return b[off % 512];
}

START_TEST(damage_below_newer_data_does_no_harm)
{
	struct snap_file *f;

	begin();
	ok(snap_track(s, "d/m.vmdk", true, &err));
	ck_assert_uint_eq(back_up(), 1);
	write_disk("d/m.vmdk", 2, 5 * MB, 65536);
	ck_assert_uint_eq(back_up(), 2);
	write_disk("d/m.vmdk", 3, 5 * MB, MB);
	ck_assert_uint_eq(back_up(), 3);
	ok(s->ops->open(s, "b/B0001-scsi0-0-flat.vmdk", SNAP_WRITE, &f, &err));
	ok(f->ops->write(f, "x", 1, 5 * MB + 100000, &err));
	f->ops->close(f);
	restores(1, "r1", false, -EUCLEAN, "scsi0:0: 1048576 bytes at 5242880 do not match the checksums of backup 1 (b/B0001-scsi0-0-flat.vmdk)\n");
	restores(2, "r2", false, -EUCLEAN, "scsi0:0: 983040 bytes at 5308416 do not match the checksums of backup 1 (b/B0001-scsi0-0-flat.vmdk)\n");
	restores(2, "r2", true, 0, "scsi0:0: 983040 bytes at 5308416 do not match the checksums of backup 1 (b/B0001-scsi0-0-flat.vmdk)\n");
	ck_assert_uint_eq(byte_of("r2/m.vmdk", 5 * MB), 2);
	ck_assert_uint_eq(byte_of("r2/m.vmdk", 5 * MB + 100000), 'x');
	restores(3, "r3", false, 0, "");
	ck_assert_uint_eq(byte_of("r3/m.vmdk", 5 * MB + 100000), 3);
	ck_assert_uint_eq(byte_of("r3/m.vmdk", 6 * MB), 1);
	snap_store_close(s);
}
END_TEST

/* ---- removal ---- */

static char gone[200];

static void on_gone(void *ctx, const struct snap_backup_gone *g)
{
	(void)ctx;
	snprintf(gone + strlen(gone), sizeof(gone) - strlen(gone), "%u>%u ", g->id, g->into);
}

static int remove_one(uint32_t id, uint64_t *damaged)
{
	const struct snap_backup_remove_params p = { .id = &id, .n = 1, .gone = on_gone };

	gone[0] = '\0';
	return snap_backup_remove(s, "b", &p, damaged, &err);
}

static uint64_t problems_of(uint32_t id)
{
	uint64_t n;

	said[0] = '\0';
	ok(snap_backup_verify(s, "b", id, NULL, on_found, NULL, &n, &err));
	return n;
}

START_TEST(a_damaged_backup_is_neither_merged_nor_built_on)
{
	const struct snap_backup_remove_params prune = { .keep.last = 1, .gone = on_gone };
	uint64_t damaged;
	struct snap_file *f;

	begin();
	ok(snap_track(s, "d/m.vmdk", true, &err));
	back_up();
	write_disk("d/m.vmdk", 2, 5 * MB, 65536);
	write_disk("d/m.vmdk", 2, 7 * MB, 65536);
	back_up();
	write_disk("d/m.vmdk", 3, 5 * MB, MB);
	back_up();
	ok(s->ops->open(s, "b/B0001-scsi0-0-flat.vmdk", SNAP_WRITE, &f, &err));
	ok(f->ops->write(f, "x", 1, 5 * MB + 100000, &err));
	f->ops->close(f);
	ok(remove_one(1, &damaged));    /* a merge does not read the bytes that stay, and keeps their mismatch */
	ck_assert_uint_eq(problems_of(2), 1);
	ck_assert_ptr_nonnull(strstr(said, "1048576 bytes at 5242880"));
	ck_assert_int_eq(remove_one(2, &damaged), -EUCLEAN);
	ok(snap_backup_remove(s, "b", &prune, &damaged, &err));
	ck_assert_str_eq(gone, "");
	ck_assert_uint_eq(damaged, 1);
	restores(3, "r3", false, 0, "");        /* newer data hides it */
	ck_assert_uint_eq(back_up(), 4);
	ck_assert(was_full);
	ok(snap_backup_remove(s, "b", &prune, &damaged, &err));
	ck_assert_str_eq(gone, "3>0 2>0 ");
	ck_assert_uint_eq(damaged, 0);
	ck_assert_uint_eq(problems_of(0), 0);
	ck_assert_uint_eq(back_up(), 5);
	ck_assert(!was_full);
	restores(5, "r4", false, 0, "");
	ck_assert_uint_eq(byte_of("r4/m.vmdk", 5 * MB + 100000), 3);
	ck_assert_uint_eq(byte_of("r4/m.vmdk", 7 * MB), 2);
	ck_assert_uint_eq(byte_of("r4/m.vmdk", 8 * MB), 1);
	snap_store_close(s);
}
END_TEST

static bool remove_meanwhile(void *ctx, const char *what, uint64_t done, uint64_t total, const char *unit)
{
	uint64_t damaged;

	(void)what;
	(void)done;
	(void)total;
	(void)unit;
	ck_assert_int_eq(remove_one(1, &damaged), -EBUSY);
	ck_assert_str_eq(err.msg, "b: backups are being restored or verified from there");
	*(bool *)ctx = true;
	return true;
}

START_TEST(what_is_read_stays)
{
	const struct snap_snapshot_params sp = { .format = SNAP_F_SESPARSE, .path = "b/mine.vmdk" };
	bool tried = false;
	const struct progress progress = { remove_meanwhile, &tried };
	uint64_t damaged, n, changes;
	struct snap_disk *d;

	begin();
	ok(snap_track(s, "d/m.vmdk", true, &err));
	back_up();
	write_disk("d/m.vmdk", 2, 5 * MB, 65536);
	back_up();
	ok(snap_backup_verify(s, "b", 0, &progress, on_found, NULL, &n, &err));
	ck_assert(tried);

	ok(snap_disk_open(s, "b/B0002-scsi0-0.vmdk", 0, &d, &err));     /* as a server does */
	changes = snap_mem_changes(s);
	ck_assert_int_eq(remove_one(1, &damaged), -EBUSY);
	ck_assert_int_eq(remove_one(2, &damaged), -EBUSY);
	ck_assert_uint_eq(snap_mem_changes(s), changes);
	ok(snap_disk_close(d, &err));

	ok(snap_snapshot(s, "b/B0001-scsi0-0.vmdk", &sp, NULL, &err));  /* somebody tries something with it */
	ck_assert_int_eq(remove_one(1, &damaged), -EPERM);
	ck_assert_str_eq(err.msg, "b/B0001-scsi0-0.vmdk is the parent of b/mine.vmdk");
	ok(snap_disk_delete(s, "b/mine.vmdk", &err));
	ok(remove_one(1, &damaged));
	ck_assert_uint_eq(problems_of(0), 0);
	snap_store_close(s);
}
END_TEST

static bool stop_merging(void *ctx, const char *what, uint64_t done, uint64_t total, const char *unit)
{
	(void)ctx;
	(void)total;
	(void)unit;
	return strcmp(what, "merge") != 0 || done < 6 * MB;
}

/* What a stopped removal was writing to is no disk any more; all that reads from it is right. */
START_TEST(half_merged_is_not_read)
{
	const struct progress progress = { stop_merging, NULL };
	const struct snap_backup_remove_params p = { .id = (const uint32_t[]){ 1 }, .n = 1, .progress = &progress };
	uint64_t damaged;
	struct snap_disk *d;

	begin();
	ok(snap_track(s, "d/m.vmdk", true, &err));
	back_up();
	write_disk("d/m.vmdk", 2, 5 * MB, 65536);
	write_disk("d/m.vmdk", 2, 7 * MB, 65536);
	back_up();
	ck_assert_int_eq(snap_backup_remove(s, "b", &p, &damaged, &err), -EINTR);
	ck_assert_ptr_nonnull(strstr(err.msg, "'vmfs backup clean': stopped"));
	ok(s->ops->unlink(s, "b/B0002.merge", &err));           /* which is known from the disks */
	ck_assert_int_eq(snap_disk_open(s, "b/B0001-scsi0-0.vmdk", 0, &d, &err), -EPERM);
	restores(2, "r2", false, 0, "");
	ck_assert_uint_eq(byte_of("r2/m.vmdk", 5 * MB), 2);
	ck_assert_uint_eq(byte_of("r2/m.vmdk", 6 * MB), 1);
	write_disk("d/m.vmdk", 3, 9 * MB, 65536);
	ck_assert_uint_eq(back_up(), 3);        /* on what isn't done */
	ok(remove_one(1, &damaged));            /* again: to the end this time */
	ck_assert_int_eq(remove_one(1, &damaged), -ENOENT);
	ok(remove_one(2, &damaged));
	ck_assert_str_eq(gone, "2>3 ");
	ck_assert_uint_eq(problems_of(0), 0);
	restores(3, "r3", false, 0, "");
	ck_assert_uint_eq(byte_of("r3/m.vmdk", 7 * MB), 2);
	ck_assert_uint_eq(byte_of("r3/m.vmdk", 9 * MB), 3);
	snap_store_close(s);
}
END_TEST

static int clean(void)
{
	uint64_t problems = 0;
	int r;

	said[0] = '\0';
	r = snap_backup_clean(s, "b", NULL, on_found, NULL, &problems, &err);
	ck_assert_uint_eq(problems, 0);
	return r;
}

static void run_on(uint32_t id)
{
	write_disk("d/m.vmdk", (uint8_t)(id + 1), id * MB, 65536);
	ck_assert_uint_eq(back_up(), id);
}

static bool on_listed(void *ctx, const struct snap_backup_info *i)
{
	(void)i;
	++*(unsigned *)ctx;
	return true;
}

/* What other disks rest on stays, though nothing says any more that it's a backup. */
START_TEST(a_lost_manifest_takes_no_disk_with_it)
{
	unsigned listed = 0;

	begin();
	ok(snap_track(s, "d/m.vmdk", true, &err));
	for (uint32_t i = 1; i <= 3; i++)
		run_on(i);
	ok(s->ops->unlink(s, "b/B0001.json", &err));
	said[0] = '\0';
	ok(snap_backup_list(s, "b", on_listed, on_found, &listed, &err));
	ck_assert_uint_eq(listed, 2);
	ck_assert_ptr_nonnull(strstr(said, "b/B0001.json is missing; 'vmfs backup clean' rebuilds it"));
	ck_assert_uint_eq(problems_of(0), 1);
	run_on(4);
	ck_assert(was_full);                    /* what 3 needs isn't whole */
	run_on(5);
	ck_assert(!was_full);
	ck_assert_uint_eq(byte_of("b/B0003-scsi0-0.vmdk", 0), 1);
	ck_assert_uint_eq(byte_of("b/B0003-scsi0-0.vmdk", 2 * MB), 3);
	ok(clean());
	ck_assert_ptr_nonnull(strstr(said, "the manifest of backup 1 was lost, and has been rebuilt"));
	ck_assert_uint_eq(problems_of(0), 0);
	restores(1, "r1", false, 0, "");
	restores(3, "r3", false, 0, "");
	ck_assert_uint_eq(byte_of("r3/m.vmdk", 3 * MB), 4);
	snap_store_close(s);
}
END_TEST

/* No other disk rests on it, and it's a backup all the same.  _i: how many there are. */
START_TEST(the_newest_backup_outlives_its_manifest)
{
	const uint32_t last = (uint32_t)_i;
	uint64_t damaged;
	char path[20];

	begin();
	ok(snap_track(s, "d/m.vmdk", true, &err));
	for (uint32_t i = 1; i <= last; i++)
		run_on(i);
	snprintf(path, sizeof(path), "b/B%04u.json", last);
	ok(s->ops->unlink(s, path, &err));
	ck_assert_uint_eq(problems_of(0), 1);
	run_on(last + 1);
	ck_assert(was_full);
	ok(clean());
	ck_assert_uint_eq(problems_of(0), 0);
	restores(last, "r", false, 0, "");
	ck_assert_uint_eq(byte_of("r/m.vmdk", last * MB), last + 1);
	ck_assert_uint_eq(byte_of("r/m.vmdk", (last + 1) * MB), 1);

	ok(s->ops->unlink(s, path, &err));
	ok(remove_one(last, &damaged));
	ck_assert_uint_eq(problems_of(0), 0);
	snap_store_close(s);
}
END_TEST

static void flip(const char *path, uint64_t at)
{
	struct snap_file *f;
	uint8_t b;

	ok(s->ops->open(s, path, SNAP_WRITE, &f, &err));
	ok(f->ops->read(f, &b, 1, at, &err));
	b ^= 1;
	ok(f->ops->write(f, &b, 1, at, &err));
	f->ops->close(f);
}

/* Any bit of a manifest: nothing is restored by it, or built on it, and what can be is made anew. */
START_TEST(a_damaged_manifest_is_not_believed)
{
	const struct snap_backup_restore_params p = { .to = s, .to_dir = "r", .format = SNAP_F_THIN };
	uint64_t n, damaged;

	begin();
	ok(snap_track(s, "d/m.vmdk", true, &err));
	for (uint32_t i = 1; i <= 3; i++)
		run_on(i);
	for (uint64_t at = 0; at < 600; at++) {
		flip("b/B0003.json", at);
		ck_assert_msg(snap_backup_restore(s, "b", 3, &p, NULL, &n, &err) == -EUCLEAN, "byte %u", (unsigned)at);
		flip("b/B0003.json", at);
	}
	ck_assert_uint_eq(problems_of(0), 0);
	flip("b/B0002.json", 300);
	ck_assert_int_eq(remove_one(2, &damaged), -EPERM);
	ck_assert_ptr_nonnull(strstr(err.msg, "'vmfs backup clean' rebuilds it"));
	ok(clean());
	ok(remove_one(2, &damaged));
	ck_assert_str_eq(gone, "2>3 ");
	ck_assert_uint_eq(problems_of(0), 0);
	restores(3, "r3", false, 0, "");
	ck_assert_uint_eq(byte_of("r3/m.vmdk", 2 * MB), 3);
	snap_store_close(s);
}
END_TEST

START_TEST(a_damaged_backup_does_not_replace_a_good_one)
{
	const struct snap_backup_remove_params prune = { .keep.last = 1, .gone = on_gone };
	uint64_t damaged;

	begin();
	back_up();
	back_up();
	back_up();
	flip("b/B0003-scsi0-0-flat.vmdk", 77);
	gone[0] = '\0';
	ok(snap_backup_remove(s, "b", &prune, &damaged, &err));
	ck_assert_str_eq(gone, "1>0 ");
	ck_assert_uint_eq(damaged, 1);
	flip("b/B0003-scsi0-0-flat.vmdk", 77);
	ck_assert_uint_eq(problems_of(3), 0);   /* and that is recorded, too */
	ok(snap_backup_remove(s, "b", &prune, &damaged, &err));
	ck_assert_str_eq(gone, "1>0 2>0 ");
	ck_assert_uint_eq(damaged, 0);
	snap_store_close(s);
}
END_TEST

static void other_machine(const char *vmx, int expected)
{
	struct snap_backup_params p = { .from = s, .to = s, .vmx = "d/m.vmx", .dir = "b", .uid = take_snapshot(), .place = vmx };
	struct snap_backup_result res;

	ck_assert_msg(snap_backup(&p, &res, &err) == expected, "%s: %s", vmx, err.msg);
}

START_TEST(machines_of_one_name_are_told_apart)
{
	begin();
	other_machine("/one/d/m.vmx", 0);
	other_machine("/two/d/m.vmx", -EPERM);
	ck_assert_str_eq(err.msg, "b has backups of another VM, m (/one/d/m.vmx); use a separate directory for /two/d/m.vmx");
	other_machine("56bb2f4c:/d/m.vmx", 0);          /* the volume, which isn't mounted this time */
	other_machine("56bb2f4c:/e/m.vmx", -EPERM);
	snap_store_close(s);
}
END_TEST

START_TEST(only_our_own_files_go)
{
	static const char *const theirs[] = {
		"b/B2024-invoices.zip", "b/B1234.txt", "b/B0009-notes.txt", "b/B0009-scsi0-0.txt", "b/B00009.vmx", "b/B0009.vmx.bak",
		"b/B0009-1.vmdk", "b/B0009-scsi0-0-old.vmdk", "b/B0009-scsi0-0.vmdk.txt",
	};
	static const char *const ours[] = {
		"b/B0009.vmx", "b/B12345.json.new~", "b/B0009-scsi0-0-flat.vmdk", "b/B0009-scsi0-0.vmdk.part~.new~",
		"b/B0009-nvme0-12-1-sesparse.vmdk",
	};

	begin();
	ck_assert_int_eq(clean(), -ENOENT);
	ck_assert_str_eq(err.msg, "b: there are no backups");
	back_up();
	for (size_t i = 0; i < ARRAY_LEN(theirs); i++)
		put_file(theirs[i], "x");
	for (size_t i = 0; i < ARRAY_LEN(ours); i++)
		put_file(ours[i], "x");
	ok(clean());
	for (size_t i = 0; i < ARRAY_LEN(theirs); i++)
		ok(s->ops->unlink(s, theirs[i], &err));
	for (size_t i = 0; i < ARRAY_LEN(ours); i++)
		ck_assert_msg(s->ops->unlink(s, ours[i], &err) == -ENOENT, "%s", ours[i]);
	snap_store_close(s);
}
END_TEST

/* Backups without disks, made at these hours since 2021-02-26 00:00, a Friday. */
static void made_at(const unsigned *hour, unsigned n)
{
	char path[20], text[200];

	for (unsigned i = 0; i < n; i++) {
		snprintf(path, sizeof(path), "b/B%04u.json", i + 1);
		snprintf(text, sizeof(text), "{\"schema\": 1, \"id\": %u, \"machine\": \"m\", \"disks\": [], \"created_us\": %llu}",
			 i + 1, (1614297600ull + hour[i] * 3600) * 1000000);
		put_file(path, text);
	}
}

static void prunes(struct snap_backup_keep keep, const char *expected)
{
	const struct snap_backup_remove_params p = { .keep = keep, .dry_run = true, .gone = on_gone };
	uint64_t damaged;

	gone[0] = '\0';
	ok(snap_backup_remove(s, "b", &p, &damaged, &err));
	ck_assert_str_eq(gone, expected);
}

START_TEST(the_newest_of_each_period_stays)
{
	/* Fri 1, Fri 23, Sat 2, Sun 23, Mon (March) 0, Mon 5, Wed 3 */
	static const unsigned hour[] = { 1, 23, 26, 71, 72, 77, 123 };
	const struct snap_backup_remove_params none = { .n = 0 };
	uint64_t damaged;

	ok(snap_mem_store(&s, &err));
	made_at(hour, 7);
	prunes((struct snap_backup_keep){ .last = 3 }, "1>0 2>0 3>0 4>0 ");
	prunes((struct snap_backup_keep){ .last = 100 }, "");
	prunes((struct snap_backup_keep){ .daily = 4 }, "1>0 2>0 5>0 ");
	prunes((struct snap_backup_keep){ .weekly = 2 }, "1>0 2>0 3>0 5>0 6>0 ");
	prunes((struct snap_backup_keep){ .monthly = 12 }, "1>0 2>0 3>0 5>0 6>0 ");
	prunes((struct snap_backup_keep){ .last = 2, .daily = 5 }, "1>0 5>0 ");
	ck_assert_int_eq(snap_backup_remove(s, "b", &none, &damaged, &err), -EINVAL);
	put_file("b/B0008.json", "{");
	ck_assert_int_eq(remove_one(3, &damaged), -EPERM);
	ck_assert_ptr_nonnull(strstr(err.msg, "dependencies of backup 8 are unknown"));
	ok(remove_one(8, &damaged));
	ok(remove_one(3, &damaged));
	snap_store_close(s);
}
END_TEST

/* Returns the IDs that the rules remove, as bits. */
static uint32_t pruned_at(const unsigned *hour, unsigned n, struct snap_backup_keep keep, unsigned jump_hours)
{
	const struct snap_backup_remove_params p = { .keep = keep, .dry_run = true, .gone = on_gone,
						     .jump_us = jump_hours * 3600000000ull };
	uint64_t damaged;
	uint32_t ids = 0;

	ok(snap_mem_store(&s, &err));
	made_at(hour, n);
	gone[0] = '\0';
	ok(snap_backup_remove(s, "b", &p, &damaged, &err));
	snap_store_close(s);
	for (const char *at = gone; *at; at = strchr(at, ' ') + 1)
		ids |= 1u << atoi(at);
	return ids;
}

/* Six backups have the right time.  The clock then jumps, and stays ahead. */
START_TEST(a_jump_of_the_clock_removes_nothing_early)
{
	static const struct snap_backup_keep keep[] = { { .daily = 5 }, { .weekly = 3 }, { .monthly = 2 } };
	static const unsigned jumps[] = { 3, 13, 24, 100, 700, 9000 };
	const unsigned jump = jumps[_i / 3], step = (unsigned[]){ 7, 24, 72 }[_i % 3];
	const uint32_t before = 0x7e;
	unsigned right[30], wrong[30];
	uint32_t removed = 0;

	for (unsigned i = 0; i < ARRAY_LEN(right); i++) {
		right[i] = 22 + i * step;
		wrong[i] = right[i] + (i < 6 ? 0 : jump);
		removed = pruned_at(wrong, i + 1, keep[_i % 3], jump + step) & before;
		ck_assert_uint_eq(removed & ~pruned_at(right, i + 1, keep[_i % 3], 0), 0);
	}
	ck_assert(removed & 1u << 1);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("backup");

	tcase_add_test(suite_case(suite, "progress"), one_run_of_data_is_stopped_in_the_middle);
	tcase_add_test(suite_case(suite, "damage"), damage_below_newer_data_does_no_harm);
	tcase_add_test(suite_case(suite, "merged"), a_damaged_backup_is_neither_merged_nor_built_on);
	tcase_add_test(suite_case(suite, "in use"), what_is_read_stays);
	tcase_add_test(suite_case(suite, "stopped"), half_merged_is_not_read);
	tcase_add_test(suite_case(suite, "lost"), a_lost_manifest_takes_no_disk_with_it);
	tcase_add_loop_test(suite_case(suite, "newest"), the_newest_backup_outlives_its_manifest, 1, 3);
	tcase_add_test(suite_case(suite, "flipped"), a_damaged_manifest_is_not_believed);
	tcase_add_test(suite_case(suite, "retention"), a_damaged_backup_does_not_replace_a_good_one);
	tcase_add_test(suite_case(suite, "twins"), machines_of_one_name_are_told_apart);
	tcase_add_test(suite_case(suite, "names"), only_our_own_files_go);
	tcase_add_test(suite_case(suite, "prune"), the_newest_of_each_period_stays);
	tcase_add_loop_test(suite_case(suite, "clock"), a_jump_of_the_clock_removes_nothing_early, 0, 18);
	return suite_run(suite);
}

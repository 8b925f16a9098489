/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Tier: check */
/*
 * Nightly backups with 1% of scattered changes are pruned, exported and imported.  Each export must stay under 3% of
 * the data, also across merges and forced full backups, and each import must have the disk's contents.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/checked.h"
#include "common/json.h"
#include "common/mem.h"
#include "common/str.h"
#include "common/tree.h"
#include "snapshot/snapshot.h"
#include "tests/lib/env.h"
#include "tests/lib/rnd.h"

#define BLOCK 65536u
#define BLOCKS 600u
#define PER_REGION 3u
#define REGION (16 * MIB)
#define DATA_BYTES ((uint64_t)BLOCKS * BLOCK)
#define CHECK(condition) check(condition, #condition)
#define MUST(call) check((call) == 0, #call)

static struct model {
	uint64_t seed, rng;
	unsigned night, imports;
	struct snap_store *store;
	uint64_t content[BLOCKS]; /* the seed of each block; 0: zeroes */
	json_t *exported, *imported;
	uint64_t new_bytes, total_bytes; /* of the last export */
	struct err err;
} m;

static void check(bool ok, const char *what)
{
	if (ok)
		return;
	printf("LUNETTE_SEED=%" PRIu64 ", night %u: %s: %s\n", m.seed, m.night, what, m.err.msg);
	exit(1);
}

/* Also creates the directories. */
static char *path_in(const char *dir, const char *name)
{
	char *path = str_fmt("%s/%s", dir, name);

	for (char *slash = strchr(path, '/'); slash; slash = strchr(slash + 1, '/')) {
		*slash = '\0';
		(void)mkdir(path, 0700);
		*slash = '/';
	}
	return path;
}

/* Two blocks of a region are adjacent, and the third is behind a hole. */
static uint64_t offset_of(unsigned block)
{
	return block / PER_REGION * REGION + ((1u << block % PER_REGION) - 1) * BLOCK;
}

static const uint8_t *content_of(unsigned block)
{
	static uint8_t data[BLOCK];

	memset(data, 0, BLOCK);
	if (m.content[block])
		rnd_fill(m.content[block], data, BLOCK);
	return data;
}

static void change_blocks(unsigned n)
{
	struct snap_disk *d;

	MUST(snap_disk_open(m.store, "vm/disk.vmdk", SNAP_OPEN_WRITE, &d, &m.err));
	for (unsigned i = 0; i < n; i++) {
		const unsigned block = n == BLOCKS ? i : (unsigned)(rnd(&m.rng) % (i % 2 ? BLOCKS : BLOCKS / 20));

		m.content[block] = n == BLOCKS || rnd(&m.rng) % 5 ? rnd(&m.rng) : 0;
		if (m.content[block])
			MUST(snap_disk_write(d, content_of(block), BLOCK, offset_of(block), &m.err));
		else
			MUST(snap_disk_zero(d, offset_of(block), BLOCK, &m.err));
	}
	MUST(snap_disk_close(d, &m.err));
}

static void create_vm(void)
{
	const struct snap_create_params params = { .bytes = offset_of(BLOCKS) + 512, .format = SNAP_F_THIN };
	MEM_AUTO char *path = path_in("vm", "vm.vmx");
	FILE *vmx = fopen(path, "we");

	fputs("scsi0:0.present = \"TRUE\"\nscsi0:0.fileName = \"disk.vmdk\"\n", vmx);
	MUST(fclose(vmx));
	MUST(snap_disk_create(m.store, "vm/disk.vmdk", &params, &m.err));
	MUST(snap_track(m.store, "vm/disk.vmdk", true, &m.err));
}

static struct snap_backup_result back_up(uint32_t keep, bool full)
{
	struct snap_backup_params params = {
		.from = m.store, .to = m.store, .vmx = "vm/vm.vmx", .dir = "set", .full = full
	};
	const struct snap_backup_remove_params retention = { .keep.last = keep };
	const struct snap_vm_params snapshot = { .name = "backup" };
	struct snap_backup_result result;
	struct snap_vm *vm;
	uint64_t damaged;

	MUST(snap_vm_open(m.store, params.vmx, SNAP_OPEN_WRITE, &vm, &m.err));
	MUST(snap_vm_snapshot(vm, &snapshot, &params.uid, &m.err));
	MUST(snap_backup(&params, &result, &m.err));
	MUST(snap_vm_delete(vm, params.uid, &snapshot, &m.err));
	snap_vm_close(vm);
	MUST(snap_backup_remove(m.store, "set", &retention, &damaged, &m.err));
	return result;
}

static void store_file(const struct snap_export_file *file, const char *path)
{
	static uint8_t data[BLOCK];
	FILE *out = fopen(path, "we");

	for (size_t at = 0, n; at < file->bytes; at += n) {
		n = (size_t)min_u64(file->bytes - at, 1 + rnd(&m.rng) % BLOCK);
		MUST(snap_export_read(file, data, n, at, &m.err));
		CHECK(fwrite(data, n, 1, out) == 1);
	}
	MUST(fclose(out));
	m.new_bytes += file->bytes;
}

static void note_generation(void *needed, uint64_t generation)
{
	((bool *)needed)[generation] = true;
}

/* Links the files that the import asks for into its directory.  Returns the path of one piece. */
static char *download(const struct snap_export *x, const struct snap_import_params *params)
{
	MEM_AUTO bool *needed = mem_calloc(m.night + 1, sizeof(*needed));
	size_t n;
	const struct snap_export_file *file = snap_export_files(x, &n);

	(void)tree_remove(params->files);
	snap_import_needs(params, note_generation, needed);
	for (size_t i = 0; i < n; i++) {
		if (file[i].data || needed[strtoul(path_basename(file[i].name), NULL, 10)]) {
			MEM_AUTO char *from = path_in("remote", file[i].name);
			MEM_AUTO char *to = path_in(params->files, file[i].name);

			MUST(link(from, to));
		}
	}
	return path_in(params->files, file[n - 1].name);
}

static void compare(const char *dir, uint32_t id)
{
	MEM_AUTO char *path = str_fmt("%s/B%04u-scsi0-0.vmdk", dir, id);
	static uint8_t data[BLOCK];
	struct snap_backup_reader *reader;
	uint64_t bytes;

	MUST(snap_backup_reader_open(m.store, path, &reader, &bytes, &m.err));
	for (unsigned block = 0; block < BLOCKS; block++) {
		MUST(snap_backup_reader_read(reader, data, BLOCK, offset_of(block), &m.err));
		MUST(memcmp(data, content_of(block), BLOCK));
	}
	snap_backup_reader_close(reader);
}

static void import(const struct snap_export *x)
{
	const struct snap_import_params params = { .store = m.store,
						   .dir = "fetched",
						   .files = "download",
						   .catalog = m.exported,
						   .previous = m.imports++ % 6 ? m.imported : NULL };
	uint32_t id;

	mem_free(download(x, &params));
	MUST(snap_import(&params, &id, &m.err));
	compare(params.dir, id);
	json_decref(m.imported);
	m.imported = json_incref(m.exported);
}

static void flip_byte(const char *path, long off)
{
	FILE *file = fopen(path, "r+e");
	int byte;

	MUST(fseek(file, off, off < 0 ? SEEK_END : SEEK_SET));
	byte = fgetc(file);
	MUST(fseek(file, -1, SEEK_CUR));
	fputc(byte ^ 1, file);
	MUST(fclose(file));
}

static void import_damaged(const struct snap_export *x, long off)
{
	const struct snap_import_params params = {
		.store = m.store, .dir = "refused", .files = "download", .catalog = m.exported
	};
	MEM_AUTO char *piece = download(x, &params);
	uint64_t problems;
	uint32_t id;

	flip_byte(piece, off);
	CHECK(snap_import(&params, &id, &m.err) == -EUCLEAN);
	CHECK(snap_backup_verify(m.store, params.dir, 0, NULL, NULL, NULL, &problems, &m.err) == -ENOENT);
	flip_byte(piece, off);
}

static void export_backup(uint32_t id, bool fetch)
{
	const struct snap_export_params params = {
		.store = m.store, .dir = "set", .id = id, .previous = m.exported, .generation = m.night
	};
	const struct snap_export_file *file;
	struct snap_export *x;
	size_t n;

	MUST(snap_export_open(&params, &x, &m.err));
	json_decref(m.exported);
	m.exported = json_incref(snap_export_catalog(x));
	m.new_bytes = json_dumpb(m.exported, NULL, 0, JSON_COMPACT);
	m.total_bytes = 0;
	for (file = snap_export_files(x, &n); n--; file++) {
		if (file->data || file->piece) {
			MEM_AUTO char *path = path_in("remote", file->name);

			store_file(file, path);
		}
		m.total_bytes += file->bytes;
	}
	if (fetch)
		import(x);
	if (m.night == 1) {
		import_damaged(x, 20);
		import_damaged(x, -1);
	}
	snap_export_close(x);
}

/* The last export becomes one by an earlier release, which stands for a new backup but lacks its changes. */
static void spoil_export(uint32_t keep)
{
	struct snap_export_params params = { .store = m.store, .dir = "set", .generation = m.night };
	json_t *old = json_object_get(m.exported, "manifest"), *new;
	struct snap_export *x;

	change_blocks(BLOCKS / 100);
	params.id = back_up(keep, false).id;
	MUST(snap_export_open(&params, &x, &m.err));
	new = json_object_get(snap_export_catalog(x), "manifest");
	MUST(json_object_set(old, "created_us", json_object_get(new, "created_us")));
	MUST(json_object_del(json_array_get(json_object_get(old, "disks"), 0), "cbt_version"));
	snap_export_close(x);
	m.imports = 0;
}

static void run(uint64_t seed, unsigned nights)
{
	static const uint32_t retention[] = { 3, SNAP_BACKUP_MAX_CHAIN + 1, 1 };
	const uint32_t keep = retention[seed % ARRAY_LEN(retention)];
	uint64_t largest = 0, problems;
	unsigned forced = 0;

	m = (struct model){ .seed = seed, .rng = seed, .night = 1 };
	MUST(snap_store_host(&m.store, &m.err));
	create_vm();
	change_blocks(BLOCKS);
	export_backup(back_up(keep, false).id, true);
	CHECK(m.new_bytes < DATA_BYTES * 101 / 100);
	for (m.night = 2; m.night <= nights; m.night++) {
		struct snap_backup_result backup;

		change_blocks(BLOCKS / 100);
		backup = back_up(keep, false);
		forced += backup.full;
		export_backup(backup.id, rnd(&m.rng) % 4 == 0);
		largest = max_u64(largest, m.new_bytes);
		CHECK(m.new_bytes < DATA_BYTES * 3 / 100);
		CHECK(m.total_bytes < 2 * DATA_BYTES);
	}
	CHECK((forced > 0) == (keep > SNAP_BACKUP_MAX_CHAIN));
	printf("keep %u: the largest export has %.2f%% of the data\n", keep, 100.0 * (double)largest / DATA_BYTES);

	/* A backup that is never exported, and then a full one on request. */
	for (int full = 0; full < 2; full++, m.night++) {
		change_blocks(BLOCKS / 10);
		(void)back_up(keep, false);
		change_blocks(BLOCKS / 10);
		export_backup(back_up(keep, full).id, true);
	}
	spoil_export(keep);
	export_backup(back_up(keep, false).id, true);
	MUST(snap_backup_verify(m.store, "fetched", 0, NULL, NULL, NULL, &problems, &m.err));
	CHECK(problems == 0);
	json_decref(m.exported);
	json_decref(m.imported);
	snap_store_close(m.store);
}

int main(void)
{
	const uint64_t first = env_number("LUNETTE_SEED", 1);

	for (uint64_t i = 0; i < env_number("LUNETTE_SEEDS", by_tier(1, 3)); i++) {
		char dir[] = "snap-export.XXXXXX";

		CHECK(mkdtemp(dir) != NULL);
		MUST(chdir(dir));
		run(first + i, (unsigned)by_tier(34, 200));
		MUST(chdir(".."));
		(void)tree_remove(dir);
	}
	return 0;
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A VM with one disk in the working directory, which is backed up to "set" and exported.  Also for bench/scattered. */
#ifndef LUNETTE_TESTS_NIGHTLY_H
#define LUNETTE_TESTS_NIGHTLY_H

#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "common/checked.h"
#include "common/json.h"
#include "common/mem.h"
#include "common/tree.h"
#include "snapshot/snapshot.h"
#include "tests/lib/rnd.h"

#define NIGHTLY_DISK "vm/disk.vmdk"
#define CHECK(condition) nightly_check(condition, #condition, __LINE__)
#define MUST(call) CHECK((call) == 0)

static struct snap_store *store;
static struct err err;

static inline void nightly_check(bool ok, const char *what, int line)
{
	if (ok)
		return;
	printf("line %d: %s: %s\n", line, what, err.msg);
	exit(1);
}

static inline void nightly_create(uint64_t bytes)
{
	const struct snap_create_params params = { .bytes = bytes, .format = SNAP_F_THIN };
	FILE *vmx;

	MUST(snap_store_host(&store, &err));
	MUST(mkdir("vm", 0700));
	vmx = fopen("vm/vm.vmx", "we");
	fputs("scsi0:0.present = \"TRUE\"\nscsi0:0.fileName = \"disk.vmdk\"\n", vmx);
	MUST(fclose(vmx));
	MUST(snap_disk_create(store, NIGHTLY_DISK, &params, &err));
	MUST(snap_track(store, NIGHTLY_DISK, true, &err));
}

/* @meanwhile (may be NULL) runs while the snapshot exists, and gets the path of its delta disk. */
static inline struct snap_backup_result nightly_back_up(struct snap_backup_params params,
							void (*meanwhile)(const char *delta))
{
	const struct snap_vm_params snapshot = { .name = "backup" };
	struct snap_backup_result result;
	struct snap_vm *vm;

	params.from = store;
	params.to = store;
	params.vmx = "vm/vm.vmx";
	params.dir = "set";
	MUST(snap_vm_open(store, params.vmx, SNAP_OPEN_WRITE, &vm, &err));
	MUST(snap_vm_snapshot(vm, &snapshot, &params.uid, &err));
	MUST(snap_backup(&params, &result, &err));
	if (meanwhile)
		meanwhile("vm/disk-000001.vmdk");
	MUST(snap_vm_delete(vm, params.uid, &snapshot, &err));
	snap_vm_close(vm);
	return result;
}

static inline void nightly_prune(uint32_t keep)
{
	uint64_t damaged;

	MUST(snap_backup_remove(store, "set", &(struct snap_backup_remove_params){ .keep.last = keep }, &damaged,
				&err));
}

/* Replaces *@catalog, and returns the size of the new files.  @create (may be NULL) opens each for writing. */
static inline uint64_t nightly_export(uint32_t id, json_t **catalog, FILE *(*create)(const char *name))
{
	static uint8_t data[1 << 17];
	const struct snap_export_params params = {
		.store = store, .dir = "set", .id = id, .previous = *catalog, .generation = id
	};
	const struct snap_export_file *files;
	struct snap_export *export;
	uint64_t bytes = 0;
	size_t n;

	MUST(snap_export_open(&params, &export, &err));
	files = snap_export_files(export, &n);
	for (const struct snap_export_file *file = files; file < files + n; file++) {
		FILE *out;

		if (!file->data && !file->piece)
			continue;
		out = create ? create(file->name) : fopen("/dev/null", "we");
		for (uint64_t at = 0; at < file->bytes; at += sizeof(data)) {
			const size_t len = (size_t)min_u64(file->bytes - at, sizeof(data));

			MUST(snap_export_read(file, data, len, at, &err));
			CHECK(fwrite(data, len, 1, out) == 1);
		}
		MUST(fclose(out));
		bytes += file->bytes;
	}
	json_decref(*catalog);
	*catalog = json_incref(snap_export_catalog(export));
	snap_export_close(export);
	return bytes;
}

#endif

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The report of waste, and its rows about VMs: old snapshots, and sizes that the history does not justify. */
#include <sys/stat.h>

#include "monitor/waste.h"

#include "common/checked.h"

#define DAY_US (86400ull * 1000000)
#define LEAST_SAMPLES 48u /* a day of the week's history */
#define HEADROOM 2u	  /* the advised size, as a multiple of the peak */
#define LEAST_MEMORY ((uint64_t)1 << 30)

json_t *waste_add(struct vm_call *c, const char *kind, const char *name, uint64_t bytes, const char *note)
{
	json_t *row = js_add(json_object_get(c->result, "items"));

	js_str(row, "kind", kind);
	json_object_set_new(row, "name", js_utf8(name));
	if (bytes)
		js_u64(row, "bytes", bytes);
	json_object_set_new(row, "note", js_utf8(note));
	return row;
}

static uint64_t allocated_bytes(const char *path)
{
	struct stat st;

	return stat(path, &st) ? 0 : (uint64_t)st.st_blocks * 512;
}

static void add_extent(void *bytes, const struct snap_extent_info *x)
{
	if (x->path && !x->mapping)
		*(uint64_t *)bytes += allocated_bytes(x->path);
}

uint64_t waste_disk_bytes(struct vm_call *c, const char *path)
{
	uint64_t bytes = 0;

	(void)snap_disk_read_extents(c->store, path, add_extent, &bytes, NULL);
	return bytes;
}

/* ---- snapshots ---- */

static void note_parent(void *parent, const struct snap_extent_info *x)
{
	if (!x->parent || !path_resolve_existing(x->parent, parent))
		*(char *)parent = '\0';
}

/* Returns the size of the VM's delta disks on each parent, by its path. */
static json_t *measure_deltas(struct vm_call *c, const char *vmx)
{
	VM_FILES_AUTO struct vm_files files = { 0 };
	json_t *sizes = json_object();

	(void)vm_files_read(c, vmx, NULL, &files);
	for (const struct vm_file_entry *f = files.entry; f < files.entry + files.n; f++) {
		char parent[PATH_MAX] = "";

		if (f->kind == VM_FILE_DISK && !f->borrowed && !vm_datastore_check(c->env, f->path, NULL))
			(void)snap_disk_read_extents(c->store, f->path, note_parent, parent, NULL);
		if (*parent)
			js_u64(sizes, parent, js_number(sizes, parent) + waste_disk_bytes(c, f->path));
	}
	return sizes;
}

/* Its size is that of its memory, and of the delta disks that were written right after it. */
static void add_snapshot(struct vm_call *c, const struct vm_registration *vm, const json_t *snapshot,
			 const json_t *deltas, uint64_t days)
{
	char path[PATH_MAX], note[PATH_MAX];
	uint64_t bytes = allocated_bytes(vm_file(path, vm->vmx, (uint32_t)js_number(snapshot, "id"), ".vmstate"));
	json_t *disk;
	size_t i;

	json_array_foreach(json_object_get(snapshot, "disks"), i, disk)
		if (!vm_datastore_check(c->env, js_string(disk, "file"), NULL) &&
		    path_resolve_existing(js_string(disk, "file"), path))
			bytes += js_number(deltas, path);
	path_format(note, "snapshot %u, \"%s\", is %u days old", (unsigned)js_number(snapshot, "id"),
		    js_string(snapshot, "name"), (unsigned)days);
	js_u64(waste_add(c, "snapshot", vm->name, bytes, note), "id", js_number(snapshot, "id"));
}

static void find_snapshots(struct vm_call *c, const struct vm_registration *vm, uint64_t least_days)
{
	json_auto_t *list = NULL, *deltas = NULL;
	const uint64_t now = clock_wall_us();
	json_t *snapshot;
	struct err err;
	size_t i;

	if (vm_run(c->env, "snapshot.list", json_pack("{s:s, s:b}", "vm", vm->uid, "partial", true), NULL, &list, &err))
		vm_warn(c, "the snapshots of %s are missing from the report: %s", vm->name, err.msg);
	json_array_foreach(json_object_get(list, "snapshots"), i, snapshot) {
		const uint64_t days = (now - min_u64(now, js_number(snapshot, "created_us"))) / DAY_US;

		if (days < least_days)
			continue;
		deltas = deltas ?: measure_deltas(c, vm->vmx);
		add_snapshot(c, vm, snapshot, deltas, days);
	}
}

/* ---- sizes ---- */

static double peak_of(const json_t *samples, const char *series)
{
	double peak = 0;
	json_t *sample;
	size_t i;

	json_array_foreach(samples, i, sample)
		if (json_number_value(json_object_get(sample, series)) > peak)
			peak = json_number_value(json_object_get(sample, series));
	return peak;
}

/* The resident size includes the guest's caches, so it never understates its need. */
void waste_judge_size(struct vm_call *c, const json_t *vm, const json_t *samples)
{
	const uint64_t cpus = js_number(vm, "cpus"), memory = js_number(vm, "memory_bytes");
	const uint64_t percent = (uint64_t)peak_of(samples, "cpu_percent") + 1;
	const uint64_t resident = (uint64_t)peak_of(samples, "used_bytes");
	const uint64_t enough_cpus = div_up(HEADROOM * percent * cpus, 100);
	const uint64_t enough_memory = round_up(HEADROOM * resident, LEAST_MEMORY);
	char note[PATH_MAX];

	if (json_array_size(samples) < LEAST_SAMPLES)
		return;
	if (cpus && 2 * enough_cpus <= cpus)
		waste_add(c, "cpus", js_string(vm, "registered"), 0,
			  path_format(note, "it used less than %u%% of its %u CPUs; %u would do", (unsigned)percent,
				      (unsigned)cpus, (unsigned)enough_cpus));
	if (resident && 2 * enough_memory <= memory)
		waste_add(c, "memory", js_string(vm, "registered"), memory - enough_memory,
			  path_format(note, "it used at most %u of its %u MiB; %u would do", (unsigned)(resident / MIB),
				      (unsigned)(memory / MIB), (unsigned)(enough_memory / MIB)));
}

static int find_oversized(struct vm_call *c)
{
	json_auto_t *list = NULL;
	const int r = vm_run_anywhere(c, "list", json_object(), &list);
	json_t *vm;
	size_t i;

	json_array_foreach(json_object_get(list, "machines"), i, vm) {
		json_auto_t *history = NULL;

		if (!js_string(vm, "uid") || !js_string(vm, "registered") ||
		    (js_number(vm, "cpus") < 2 && js_number(vm, "memory_bytes") < 2 * LEAST_MEMORY))
			continue;
		if (vm_run_anywhere(c, "history", json_pack("{s:s, s:s}", "vm", js_string(vm, "uid"), "range", "week"),
				    &history))
			vm_warn(c, "the size of %s is not judged: %s", js_string(vm, "registered"), c->err->msg);
		else if (!json_object_get(history, "warnings")) /* a silent host may have the peak */
			waste_judge_size(c, vm, json_object_get(history, "samples"));
	}
	return r;
}

static int op_waste(struct vm_call *c)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	const uint64_t days =
		json_object_get(c->args, "days") ? js_number(c->args, "days") : monitor_threshold("snapshot-old");
	int r;

	js_arr(c->result, "items");
	r = waste_find_disks(c);
	if (r)
		return r;
	VM_REGISTRY_FOREACH(registry, vm)
		if (!vm->elsewhere)
			find_snapshots(c, vm, days);
	return find_oversized(c);
}

static const struct vm_op operations[] = {
	{ .name = "waste",
	  .summary = "list orphaned disks, old snapshots and oversized VMs; deletes nothing",
	  .args = VM_ARGS({ "days", VM_ARG_NUMBER, 0, "N", "the age of old snapshots (default: as for their alarm)" },
			  VM_HOST_OPTION),
	  .flags = VM_OP_API | VM_OP_ADMIN | VM_OP_UNHURRIED,
	  .host = VM_HOST_NAMED,
	  .output = "items: KIND=kind NAME=name SIZE=bytes NOTE=note",
	  .run = op_waste },
};
VM_REGISTER(operations)

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The files of a VM, and the space that they take. */
#include <pthread.h>

#include "api/vim/vim.h"
#include "common/clock.h"

#define MANY_VMS 50u
#define REUSE_FACTOR 100u

/* Returns the file's key. */
static json_t *add_file(json_t *files, const char *path, const char *type, uint64_t bytes)
{
	const size_t key = json_array_size(items(files));
	json_t *file;

	EACH(file, items(files))
		if (js_is(file, "name", path))
			return json_integer((json_int_t)file_index);
	vim_add(files, DATA("VirtualMachineFileLayoutExFileInfo", INT("key", key), STR("name", path), STR("type", type),
			    LONG("size", bytes)));
	return json_integer((json_int_t)key);
}

static int directory_length(const char *path)
{
	const char *slash = strrchr(path, '/'), *bracket = strchr(path, ']');

	if (slash)
		return (int)(slash - path);
	return bracket ? (int)(bracket + 1 - path) : 0;
}

/* The same for a file that is no part of a disk. */
static json_t *add_plain_file(struct vim_call *v, json_t *files, const char *path, const char *type)
{
	const int n = directory_length(path);
	const json_t *listing = vim_try_query(v, "file.list", json_pack("{s:s#}", "path", path, n));
	json_t *file;

	EACH(file, json_object_get(listing, "files"))
		if (js_is(file, "name", path + n + !!path[n]))
			break;
	return add_file(files, path, type, js_number(file, "bytes"));
}

/* Adds the files of a disk and its parents.  Returns the chain, base disk first. */
static json_t *disk_chain(struct vim_call *v, const char *path, json_t *files)
{
	json_t *chain = vim_array("VirtualMachineFileLayoutExDiskUnit"), *extent;

	for (unsigned depth = 0; path && depth < SNAP_MAX_LINKS; depth++) {
		const json_t *info = vim_disk_info(v, path);
		json_t *keys = vim_add(vim_array("int"),
				       add_file(files, path, "diskDescriptor", js_number(info, "descriptor_bytes")));

		EACH(extent, json_object_get(info, "extents"))
			vim_add(keys, add_file(files, js_string(extent, "path"), "diskExtent",
					       extent_index ? 0 : js_number(info, "allocated_bytes")));
		json_array_insert_new(items(chain), 0,
				      DATA("VirtualMachineFileLayoutExDiskUnit", VAL("fileKey", keys)));
		path = js_string(info, "parent");
	}
	return chain;
}

static json_t *disk_layouts(struct vim_call *v, const json_t *vm, json_t *files)
{
	json_t *disks = vim_array("VirtualMachineFileLayoutExDiskLayout"),
	       *devices = json_object_get(vm, "drives") ? vim_keep(v, vim_vm_devices(v, vm)) : NULL, *d;

	EACH(d, items(devices))
		if (js_is(d, "#type", "VirtualDisk"))
			vim_add(disks, DATA("VirtualMachineFileLayoutExDiskLayout", INT("key", js_number(d, "key")),
					    VAL("chain", disk_chain(v, vim_arg_text(d, "backing.fileName"), files))));
	return disks;
}

GETTER(vim_get_layout)
{
	json_t *files = vim_array("VirtualMachineFileLayoutExFileInfo"),
	       *snapshots = vim_array("VirtualMachineFileLayoutExSnapshotLayout"), *disks, *s;
	const char *vmx = js_string(o->data, "vmx");
	const json_t *all = vim_snapshots_of(v, o->data);
	char path[PATH_MAX];

	json_decref(add_plain_file(v, files, vmx, "config"));
	disks = disk_layouts(v, o->data, files);
	EACH(s, all) {
		const uint32_t id = (uint32_t)js_number(s, "id");
		json_t *data = add_plain_file(v, files, vm_file(path, vmx, id, ".vmsn"), "snapshotData");
		json_t *memory = js_flag(s, "memory") ? add_plain_file(v, files, vm_file(path, vmx, id, ".vmstate"),
								       "snapshotMemory")
						      : json_integer(-1);

		vim_add(snapshots,
			DATA("VirtualMachineFileLayoutExSnapshotLayout", VAL("key", vim_snapshot_ref(o->data, s)),
			     VAL("dataKey", data), VAL("memoryKey", memory),
			     VAL("disk", disk_layouts(v, vim_vm_at(v, o->data, s), files))));
	}
	return DATA("VirtualMachineFileLayoutEx", VAL("file", files), VAL("disk", disks), VAL("snapshot", snapshots),
		    TIME("timestamp", clock_wall_s() / 60 * 60));
}

struct usage {
	uint64_t committed, uncommitted, unshared;
	bool incomplete;
};

/* A parent in another directory belongs to the source of a linked clone. */
static void add_chain(struct vim_call *v, const char *top, struct usage *u)
{
	const char *path = top;

	for (unsigned depth = 0; path && depth < SNAP_MAX_LINKS; depth++) {
		const json_t *info = vim_disk_info(v, path);
		const uint64_t bytes = js_number(info, "allocated_bytes") + js_number(info, "descriptor_bytes");

		u->committed += bytes;
		if (strncmp(path, top, (size_t)directory_length(top) + 1) == 0)
			u->unshared += bytes;
		u->incomplete |= !info;
		path = js_string(info, "parent");
	}
}

/* A disk counts for the datastore of its top file.  @datastore NULL: all. */
static struct usage usage_of(struct vim_call *v, const json_t *vm, const json_t *datastore)
{
	struct usage u = { .incomplete = !json_object_get(vm, "drives") };
	json_t *d;

	EACH(d, json_object_get(vm, "drives")) {
		const char *path = js_string(d, "path");

		if (!js_is(d, "kind", "disk") ||
		    (datastore && !js_is(vim_datastore_of(v, path), "name", js_string(datastore, "name"))))
			continue;
		u.uncommitted += js_number(d, "bytes") -
				 min_u64(js_number(d, "bytes"), js_number(vim_disk_info(v, path), "allocated_bytes"));
		add_chain(v, path, &u);
	}
	return u;
}

GETTER(vim_get_storage_summary)
{
	const struct usage u = usage_of(v, o->data, NULL);

	if (u.incomplete)
		return NULL;
	return DATA("VirtualMachineStorageSummary", LONG("committed", u.committed), LONG("uncommitted", u.uncommitted),
		    LONG("unshared", u.unshared), TIME("timestamp", clock_wall_s() / 60 * 60));
}

GETTER(vim_get_storage)
{
	json_t *list = vim_array("VirtualMachineUsageOnDatastore"), *datastores = vim_own_datastores(v), *d;
	const char *id;

	json_object_foreach(datastores, id, d) {
		const struct usage u = usage_of(v, o->data, d);

		if (u.incomplete)
			continue;
		if (u.committed || u.uncommitted || vim_datastore_of(v, js_string(o->data, "vmx")) == d)
			vim_add(list, DATA("VirtualMachineUsageOnDatastore", REF("datastore", "Datastore", id),
					   LONG("committed", u.committed), LONG("uncommitted", u.uncommitted),
					   LONG("unshared", u.unshared)));
	}
	return DATA("VirtualMachineStorageInfo", VAL("perDatastoreUsage", list),
		    TIME("timestamp", clock_wall_s() / 60 * 60));
}

/* This reads every disk, so with many VMs the result is reused for a while. */
uint64_t vim_uncommitted_bytes(struct vim_call *v, const json_t *datastore)
{
	static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
	static json_t *known;
	const uint64_t begun = clock_boot_ns();
	const char *name = js_string(datastore, "name"), *id;
	uint64_t bytes, until, took;
	json_t *vms, *vm;

	pthread_mutex_lock(&mutex);
	bytes = js_number(json_object_get(known, name), "bytes");
	until = js_number(json_object_get(known, name), "until_ns");
	pthread_mutex_unlock(&mutex);
	if (begun < until || !js_is(datastore, "state", "online"))
		return bytes;
	bytes = 0;
	vms = vim_all_vms(v);
	json_object_foreach(vms, id, vm)
		bytes += usage_of(v, vm, datastore).uncommitted;
	took = clock_boot_ns() - begun;
	until = json_object_size(vms) < MANY_VMS ? 0 : begun + REUSE_FACTOR * min_u64(took, 6 * NS_PER_S);
	pthread_mutex_lock(&mutex);
	json_object_set_new(known = known ?: json_object(), name,
			    json_pack("{s:I, s:I}", "bytes", (json_int_t)bytes, "until_ns", (json_int_t)until));
	pthread_mutex_unlock(&mutex);
	return bytes;
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Finds the disks on datastores that no VM has, registered or not.  Any VM can name any disk, so one VM, directory,
 * datastore or host that cannot be read makes all of them unknown instead of orphaned.
 */
#include <fnmatch.h>
#include <sys/stat.h>

#include "monitor/waste.h"

#include "common/number.h"

#define MAX_DEPTH 16u
#define EXTENTS "*-@(flat|delta|sesparse|ctk|rdm|rdmp|digest|[sf][0-9][0-9][0-9]).vmdk"
#define CONFIGURATIONS "*.@(vmx|vmtx)"
#define REPLACED "*.@(vmx|vmtx).replaced"
#define BACKUP_MARKERS "@(lunette-backup.lock|B+([0-9]).json)"
#define WORK_MARKERS "@(.lunette-*|*.vmx.pending|*.vmdk.move|*~)"

struct search {
	struct vm_call *c;
	const struct vm_datastores *datastores;
	json_t *disks;	      /* by path: true if an operation is working in its directory */
	json_t *vms;	      /* its keys are the paths of configurations */
	json_t *former;	      /* likewise, of those that a restore has replaced */
	char doubt[PATH_MAX]; /* the first thing that could not be read, or "" */
};

static void doubt(struct search *s, const char *noun, const char *name)
{
	if (!*s->doubt)
		path_format(s->doubt, "%s %s cannot be read, and may use it", noun, name);
}

static bool matches(const char *pattern, const char *name)
{
	return !fnmatch(pattern, name, FNM_EXTMATCH | FNM_CASEFOLD);
}

static bool has_entry(const json_t *names, const char *pattern)
{
	json_t *name;
	size_t i;

	json_array_foreach(names, i, name)
		if (matches(pattern, json_string_value(name)))
			return true;
	return false;
}

static void scan(struct search *s, const char *dir, unsigned depth)
{
	json_auto_t *names = depth < MAX_DEPTH ? list_directory(dir) : NULL;
	const bool has_backups = has_entry(names, BACKUP_MARKERS);
	const bool is_busy = depth && has_entry(names, WORK_MARKERS);
	json_t *entry;
	size_t i;

	if (!names)
		doubt(s, "the directory", dir);
	json_array_foreach(names, i, entry) {
		const char *name = json_string_value(entry);
		MEM_AUTO char *path = str_fmt("%s/%s", dir, name);
		struct stat st;

		if (*name == '.' && (!depth || matches(".?(.)", name)))
			continue;
		if (!path || lstat(path, &st))
			doubt(s, "the file", path ?: name);
		else if (S_ISDIR(st.st_mode))
			scan(s, path, depth + 1);
		else if (!has_backups && matches(CONFIGURATIONS, name))
			json_object_set_nocheck(s->vms, path, json_true());
		else if (!has_backups && matches(REPLACED, name))
			json_object_set_nocheck(s->former, path, json_true());
		else if (S_ISREG(st.st_mode) && !has_backups && matches("*.vmdk", name) && !matches(EXTENTS, name))
			json_object_set_nocheck(s->disks, path, json_boolean(is_busy));
	}
}

static void scan_datastores(struct search *s)
{
	VM_DATASTORES_FOREACH(s->datastores, d) {
		if (vm_datastore_is_usable(d, VM_DATASTORE_READ) &&
		    !vm_datastores_enter(s->datastores, d->mountpoint, NULL)) {
			scan(s, d->mountpoint, 0);
			continue;
		}
		doubt(s, "datastore", d->name);
		vm_warn(s->c, "the datastore %s is unavailable, so it was not searched for orphaned disks", d->name);
	}
}

static void add_known_vms(struct search *s)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(s->c->env);
	json_auto_t *running = vm_running(s->c->env);
	json_auto_t *cluster = hostd_query(hostd_of(s->c), "cluster.status", json_pack("{s:b}", "cached", true));
	json_t *host;
	size_t i;

	json_object_update(s->vms, running);
	VM_REGISTRY_FOREACH(registry, vm)
		if (!vm->elsewhere)
			json_object_set(s->vms, vm->vmx, json_true());
	if (!cluster && vm_is_clustered(s->c->env))
		doubt(s, "a VM of", "another host");
	json_array_foreach(json_object_get(cluster, "hosts"), i, host)
		if (!js_is(host, "state", "online"))
			doubt(s, "host", js_string(host, "name"));
}

static void ignore_extent(void *unused, const struct snap_extent_info *x)
{
	(void)unused, (void)x;
}

/* Also the disks of devices that are not present. */
static int add_named_disks(struct search *s, const char *vmx, struct vm_files *files)
{
	DICT_AUTO struct dict *config = NULL;
	int r = hv_dict_read(vmx, &config, s->c->err);

	if (!r && !dict_get(config, "config.version") && !dict_get(config, "virtualHW.version"))
		r = err_set(s->c->err, ERR_CORRUPT, "%s describes no VM", vmx);
	for (size_t i = 0; !r && dict_name(config, i); i++) {
		const char *value = dict_get(config, dict_name(config, i)) ?: "";
		MEM_AUTO char *path = matches("*.vmdk", value) ? snap_resolve(s->c->store, vmx, value) : NULL;

		if (path && !vm_files_find(files, path))
			r = vm_files_add_disk(s->c, path, files);
	}
	return r;
}

static bool lacks_snapshots(const char *vmx, size_t found)
{
	DICT_AUTO struct dict *list = NULL;
	char path[PATH_MAX];

	if (hv_dict_read(vm_file(path, vmx, 0, ".vmsd"), &list, NULL))
		return !access(path, F_OK);
	return number_or(dict_get(list, "snapshot.numSnapshots") ?: "0", INT64_MAX) > (int64_t)found;
}

/* The list of files silently ends at a snapshot list or a descriptor that is damaged. */
static bool is_complete(struct search *s, const char *vmx, const struct vm_files *files)
{
	struct snap_vm *vm = NULL;
	bool complete = !snap_vm_open(s->c->store, vmx, 0, &vm, NULL) && !lacks_snapshots(vmx, snap_vm_count(vm));

	for (size_t i = 0; complete && i < snap_vm_count(vm); i++) {
		struct snap_vm_info info;

		snap_vm_info(vm, i, &info);
		for (size_t k = 0; complete && k < info.ndisks; k++) {
			MEM_AUTO char *path = NULL;
			const char *node;

			complete = !snap_vm_info_disk(vm, i, k, &node, &path, NULL);
		}
	}
	snap_vm_close(vm);
	for (const struct vm_file_entry *f = files->entry; complete && f < files->entry + files->n; f++)
		if (f->kind == VM_FILE_DISK)
			complete = !vm_datastores_error(s->datastores, f->path, NULL) &&
				   !snap_disk_read_extents(s->c->store, f->path, ignore_extent, NULL, NULL);
	return complete;
}

static void drop_disks_of(struct search *s, const char *vmx)
{
	VM_FILES_AUTO struct vm_files files = { 0 };

	if (vm_files_read(s->c, vmx, NULL, &files) || !is_complete(s, vmx, &files) || add_named_disks(s, vmx, &files))
		doubt(s, "a file of the VM", vmx);
	for (size_t i = 0; i < files.n; i++)
		json_object_del(s->disks, files.entry[i].path);
}

/* This also asks the other hosts about their own VMs, and finds the linked clones that are noted at a parent. */
static int drop_used(struct search *s)
{
	const struct vm_thing thing = { .kind = VM_THING_FILES, .paths = s->disks };
	VM_USERS_AUTO struct vm_users users = { 0 };
	const int r = json_object_size(s->disks) ? vm_users_find(s->c, &thing, &users) : 0;

	for (size_t i = 0; !r && i < users.n; i++) {
		VM_FILES_AUTO struct vm_files chain = { 0 };

		if (!users.user[i].path || !json_object_get(s->disks, users.user[i].path))
			continue;
		if (vm_files_add_disk(s->c, users.user[i].path, &chain))
			doubt(s, "the disk", users.user[i].path);
		for (size_t k = 0; k < chain.n; k++)
			json_object_del(s->disks, chain.entry[k].path);
	}
	return r;
}

/* Its snapshot may only be missing from the VM's list. */
static bool is_branch(const struct search *s, const char *path)
{
	VM_FILES_AUTO struct vm_files chain = { 0 };

	(void)vm_files_add_disk(s->c, path, &chain);
	for (const struct vm_file_entry *f = chain.entry; f < chain.entry + chain.n; f++)
		if (f->kind == VM_FILE_DISK && !json_object_get(s->disks, f->path) && same_directory(f->path, path))
			return true;
	return false;
}

/* Returns the disks that the replaced VMs have, as keys. */
static json_t *find_former_disks(struct search *s)
{
	json_t *disks = json_object(), *unused;
	const char *vmx, *path;

	json_object_foreach(s->former, vmx, unused) {
		VM_FILES_AUTO struct vm_files files = { 0 };

		(void)add_named_disks(s, vmx, &files);
		json_object_foreach(s->disks, path, unused)
			if (same_directory(path, vmx) || vm_files_find(&files, path))
				json_object_set_nocheck(disks, path, json_true());
	}
	return disks;
}

static void report_disk(const struct search *s, const char *path, bool is_busy, bool is_former)
{
	const struct vm_datastore_state *d = vm_datastores_at(s->datastores, path);
	const char *why = *s->doubt ? s->doubt : NULL;
	const char *origin = is_former ? "a restore has replaced its VM; it may have data that is in no backup"
				       : "no VM has this disk";
	json_t *row;

	if (is_busy)
		why = "an operation in its directory is under way, or was interrupted";
	else if (d && d->needs_adoption)
		why = "the datastore is not adopted, so a VM of ESXi may use it";
	else if (snap_disk_read_extents(s->c->store, path, ignore_extent, NULL, NULL))
		why = "it is not a readable descriptor";
	else if (is_branch(s, path))
		why = "it is a delta disk of a disk in use, and may belong to a snapshot";
	row = waste_add(s->c, why ? "unknown" : "orphan", path, waste_disk_bytes(s->c, path), why ?: origin);
	json_object_set_new(row, "path", js_utf8(path));
}

int waste_find_disks(struct vm_call *c)
{
	VM_DATASTORES_AUTO struct vm_datastores *datastores = vm_datastores_survey(c->env, NULL);
	json_auto_t *disks = json_object(), *vms = json_object(), *former = json_object(), *former_disks = NULL;
	struct search s = { c, datastores, disks, vms, former, "" };
	const char *path;
	json_t *value;
	int r;

	scan_datastores(&s);
	add_known_vms(&s);
	json_object_foreach(vms, path, value)
		drop_disks_of(&s, path);
	former_disks = find_former_disks(&s);
	r = drop_used(&s);
	json_object_foreach(disks, path, value)
		if (!r && !access(path, F_OK))
			report_disk(&s, path, json_is_true(value), json_object_get(former_disks, path));
	return r;
}

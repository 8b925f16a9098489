/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Which files make up a VM. */
#include <string.h>
#include <unistd.h>

#include "vmops/private.h"

struct walk {
	struct vm_call *c;
	const char *vmx; /* NULL: a disk by itself */
	json_t *datastores;
	struct vm_files *files;
	bool borrowed;
	char parent[PATH_MAX];
	int error;
};

const struct vm_file_entry *vm_files_find(const struct vm_files *files, const char *path)
{
	for (size_t i = 0; i < files->n; i++)
		if (strcmp(files->entry[i].path, path) == 0)
			return &files->entry[i];
	return NULL;
}

void vm_files_free(struct vm_files *files)
{
	while (files->n)
		mem_free(files->entry[--files->n].path);
	mem_free(files->entry);
	files->entry = NULL;
}

/* Returns true if the file is new to the list and can be read now. */
static bool add(struct walk *w, const char *path, enum vm_file_kind kind)
{
	const bool reachable = !vm_datastore_enter(w->datastores, path, NULL);
	struct vm_files *files = w->files;
	struct vm_file_entry *grown;
	char real[PATH_MAX], *copy;

	if (reachable && path_resolve_existing(path, real))
		path = real;
	if (vm_files_find(files, path))
		return false;
	grown = mem_realloc(files->entry, (files->n + 1) * sizeof(*grown));
	files->entry = grown ?: files->entry;
	copy = grown ? mem_strdup(path) : NULL;
	if (copy)
		files->entry[files->n++] = (struct vm_file_entry){ copy, kind, w->borrowed };
	else
		w->error = err_set(w->c->err, ERR_NOMEM, "%s", path);
	return copy && reachable;
}

static void add_extent(void *ctx, const struct snap_extent_info *x)
{
	struct walk *w = ctx;

	if (x->path)
		add(w, x->path, VM_FILE_DATA);
	path_format(w->parent, "%s", x->parent ?: "");
}

/* A chain ends at a descriptor that cannot be read. */
static void add_chain(struct walk *w, const char *top)
{
	char path[PATH_MAX];

	for (path_format(path, "%s", top); *path && add(w, path, VM_FILE_DISK); strcpy(path, w->parent)) {
		*w->parent = '\0';
		(void)snap_disk_read_extents(w->c->store, path, add_extent, w, NULL);
		if (*w->parent && w->vmx && !w->borrowed && !vm_datastore_error(w->datastores, w->parent, NULL) &&
		    !same_directory(path, w->parent))
			w->borrowed = !snap_vm_lies_on_own(w->c->store, w->vmx, path);
	}
	w->borrowed = false;
}

static void add_snapshots(struct walk *w)
{
	struct snap_vm_info info;
	struct snap_vm *vm;

	if (snap_vm_open(w->c->store, w->vmx, 0, &vm, NULL))
		return;
	for (size_t i = 0; i < snap_vm_count(vm); i++) {
		snap_vm_info(vm, i, &info);
		for (size_t k = 0; k < info.ndisks; k++) {
			MEM_AUTO char *path = NULL;
			const char *node;

			if (!snap_vm_info_disk(vm, i, k, &node, &path, NULL))
				add_chain(w, path);
		}
	}
	snap_vm_close(vm);
}

static void add_named(struct walk *w, const char *name, enum vm_file_kind kind)
{
	MEM_AUTO char *path = name && *name ? snap_resolve(w->c->store, w->vmx, name) : NULL;

	if (path && kind == VM_FILE_DISK)
		add_chain(w, path);
	else if (path)
		add(w, path, kind);
}

static void add_devices(struct walk *w, const struct dict *config)
{
	struct snap_vmx_drive drive;
	char key[PATH_MAX];

	for (size_t pos = 0; snap_vmx_next_drive(config, &pos, &drive);) {
		const char *type = dict_get(config, path_format(key, "%s.deviceType", drive.node)) ?: "";
		const bool connected =
			dict_bool(dict_get(config, path_format(key, "%s.startConnected", drive.node))) != 0;

		if (drive.present && (drive.disk || (connected && strcasestr(type, "image") &&
						     strcmp(drive.file, "emptyBackingString"))))
			add_named(w, drive.file, drive.disk ? VM_FILE_DISK : VM_FILE_MEDIA);
	}
	for (unsigned i = 0; i < HV_MAX_SERIALS; i++) {
		const char *file = dict_get(config, path_format(key, "serial%u.fileName", i));

		/* A port with any other path is left out at the start. */
		if (file && hv_path_stays_inside(file) &&
		    strcasecmp(dict_get(config, path_format(key, "serial%u.fileType", i)) ?: "", "file") == 0)
			add_named(w, file, VM_FILE_OUTPUT);
	}
	for (unsigned i = 0; i < HV_MAX_FLOPPIES; i++) {
		const char *file = dict_get(config, path_format(key, "floppy%u.fileName", i));
		MEM_AUTO char *path = file && *file ? snap_resolve(w->c->store, w->vmx, file) : NULL;

		/* ESXi's own images do not exist here, and leave the drive empty. */
		if (path && dict_bool(dict_get(config, path_format(key, "floppy%u.present", i))) == 1 &&
		    dict_bool(dict_get(config, path_format(key, "floppy%u.startConnected", i))) != 0 &&
		    strcasecmp(dict_get(config, path_format(key, "floppy%u.fileType", i)) ?: "", "file") == 0 &&
		    (vm_datastore_check(w->c->env, path, NULL) || !access(path, F_OK)))
			add(w, path, VM_FILE_MEDIA);
	}
	add_named(w, dict_get(config, "workingDir"), VM_FILE_DIRECTORY);
}

static int add_firmware(void *walk, const struct snap_firmware_file *f, struct err *err)
{
	(void)err;
	if (!f->foreign)
		add(walk, f->path, VM_FILE_STATE);
	return 0;
}

static void add_state(struct walk *w, const struct dict *config)
{
	char path[PATH_MAX];
	json_auto_t *names = list_directory(path_beside(path, w->vmx, "."));
	json_t *name;
	size_t i;

	json_array_foreach(names, i, name)
		if (is_vm_file(w->vmx, json_string_value(name)))
			add(w, path_beside(path, w->vmx, json_string_value(name)), VM_FILE_STATE);
	(void)snap_firmware_files(w->c->store, w->vmx, config, 0, add_firmware, w, NULL);
}

int vm_files_collect(struct vm_call *c, json_t *datastores, const char *vmx, const json_t *settings,
		     struct vm_files *files)
{
	struct walk w = { .c = c, .vmx = vmx, .datastores = datastores, .files = files };
	DICT_AUTO struct dict *config = NULL;
	int r = vm_datastore_enter(datastores, vmx, c->err) ?: hv_dict_read(vmx, &config, c->err);

	if (r || (r = settings_apply(settings, config, c->err)) != 0)
		return r;
	add(&w, vmx, VM_FILE_CONFIG);
	add_devices(&w, config);
	add_snapshots(&w);
	add_state(&w, config);
	return w.error;
}

int vm_files_read(struct vm_call *c, const char *vmx, const json_t *settings, struct vm_files *files)
{
	json_auto_t *datastores = vm_datastore_survey(c->env, NULL);

	return vm_files_collect(c, datastores, vmx, settings, files);
}

int vm_files_add_disk(struct vm_call *c, const char *path, struct vm_files *files)
{
	json_auto_t *datastores = vm_datastore_survey(c->env, NULL);
	struct walk w = { .c = c, .datastores = datastores, .files = files };

	add_chain(&w, path);
	return w.error;
}

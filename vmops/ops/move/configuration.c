/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Moves the .vmx of a VM and the files that go with it, once the disks have moved. */
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "vmops/files/saved_memory.h"
#include "vmops/ops/move/move.h"
#include "vmops/recover.h"

static char *destination(const struct move *v, const char *source, char path[PATH_MAX])
{
	return path_beside(path, v->to.vmx, path_basename(source));
}

/* QEMU keeps writing to the serial files that it has open, so those stay. */
static bool is_carried(const struct move *v, const struct vm_file_entry *f)
{
	struct stat st;

	if (f->kind == VM_FILE_OUTPUT)
		return !v->guard.sv && same_directory(f->given, v->c->vmx) && !lstat(f->given, &st) &&
		       S_ISREG(st.st_mode);
	return f->kind == VM_FILE_STATE;
}

/* Returns NULL unless the setting names a file that has moved. */
static char *new_name(const struct move *v, const char *key, const char *value)
{
	const bool is_disk = str_ends_nocase(value, ".vmdk");
	MEM_AUTO char *disk = is_disk ? snap_resolve(v->c->store, v->c->vmx, value) : NULL;
	char path[PATH_MAX];

	if (disk)
		vm_move_target_of(&v->to, disk, path);
	else if (is_disk || strcasecmp(key, "nvram") == 0)
		destination(v, value, path);
	else
		return NULL;
	return access(path, F_OK) ? NULL : config_file_name(v->c->store, v->to.vmx, path);
}

/* Edits a .vmx, a .vmsd or a snapshot's configuration. */
static int rename_files(const void *move, struct dict *d, struct err *err)
{
	json_auto_t *settings = json_object();
	const struct move *v = move;
	struct snap_vmx_file f;

	vm_files_relocate(v->c, d, settings);
	for (size_t i = 0; dict_name(d, i); i++) {
		const char *key = dict_name(d, i), *value = dict_get(d, key) ?: "";
		MEM_AUTO char *name = new_name(v, key, value);

		if (name)
			settings_set(settings, "", key, name);
		else if (snap_vmx_file(d, key, &f) && f.kind == SNAP_VMX_DISK)
			vm_files_pin(v->c, &f, settings);
	}
	return settings_apply(settings, d, err);
}

static int copy_vm_files(struct move *v)
{
	struct vm_call *c = v->c;
	char to[PATH_MAX], vmsd[PATH_MAX];
	int r = 0;

	vm_file(vmsd, c->vmx, 0, ".vmsd"); /* copy_dictionary() takes it */
	for (size_t i = 0; !r && i < v->files.n; i++) {
		const struct vm_file_entry *f = &v->files.entry[i];

		if (!is_carried(v, f) || strcmp(f->given, vmsd) == 0)
			continue;
		r = copy_file(f->given, destination(v, f->given, to), c->progress, c->err);
		if (!r && str_ends_nocase(to, ".vmsn"))
			r = snap_vmsn_edit(c->store, to, rename_files, v, c->err);
	}
	return r;
}

/* Images stay, because clones and other VMs may name them.  vm_complete_move() removes the files with usual names. */
void move_leave_old_files(struct move *v)
{
	VM_DATASTORES_AUTO struct vm_datastores *all = vm_datastores_survey(v->c->env, v->c->vmx);
	const struct vm_datastore_state *source = vm_datastores_at(all, v->c->vmx);
	MEM_AUTO char *home = path_dirname(v->c->vmx);

	for (size_t i = 0; home && i < v->files.n; i++) {
		const struct vm_file_entry *f = &v->files.entry[i];

		if (f->kind == VM_FILE_MEDIA && path_below(f->path, source ? source->mountpoint : home))
			vm_warn(v->c, "%s still uses the image %s", f->node, f->path);
		else if (is_carried(v, f) && (f->kind == VM_FILE_OUTPUT || str_ends_nocase(f->given, "nvram")))
			(void)unlink(f->given);
	}
}

/* Copies a .vmx or .vmsd. */
static int copy_dictionary(struct move *v, const char *source)
{
	DICT_AUTO struct dict *d = NULL;
	struct vm_call *c = v->c;
	char path[PATH_MAX];
	int r = hv_dict_read(source, &d, c->err);

	if (!r)
		r = rename_files(v, d, c->err);
	if (!r)
		r = snap_vmx_write(c->store, destination(v, source, path), d, c->err);
	if (!r)
		(void)mnt_same_mode(source, path, NULL);
	return r;
}

/* A VM that has paused on a full datastore refuses commands until its writes have been repeated at the destination. */
static int relocate(struct move *v)
{
	for (unsigned attempt = 1;; attempt++) {
		const int r = supervisor_call(v->c, v->guard.sv, "relocate", json_pack("{s:s}", "vmx", v->to.vmx));

		if (r != -EBUSY || attempt == RELOCATE_ATTEMPTS)
			return r;
		usleep(RELOCATE_PAUSE_US);
	}
}

int move_configuration(struct move *v)
{
	struct vm_call *c = v->c;
	char vmsd[PATH_MAX];
	int r = copy_vm_files(v);

	if (!r && !access(vm_file(vmsd, c->vmx, 0, ".vmsd"), F_OK))
		r = copy_dictionary(v, vmsd);
	if (!r)
		r = copy_dictionary(v, c->vmx);
	if (!r)
		saved_memory_seal(c->store, v->to.vmx);
	if (!r)
		r = vm_announce_move(c, v->to.vmx);
	if (!r && v->guard.sv)
		r = relocate(v);
	else if (!r && unlink(c->vmx))
		r = err_sys(c->err, errno, "cannot remove %s", c->vmx);
	if (r && !access(c->vmx, F_OK)) {
		(void)vm_announce_move(c, NULL);
		(void)unlink(v->to.vmx);
	}
	return r;
}

void move_tell_supervisor(const struct vm_call *c)
{
	json_auto_t *args = json_pack("{s:s}", "vmx", c->vmx), *reply = NULL;
	CTL_AUTO struct ctl_client *sv = supervisor_find(c->env, c->vmx);

	if (sv)
		(void)ctl_call(sv, "relocate", args, -1, NULL, &reply, NULL);
}

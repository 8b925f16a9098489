/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A source on this host: a directory, a datastore, a .vmx, or a device that the trial mounts read-only. */
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/mix.h"
#include "config.h"
#include "import/trial/trial.h"

#define MAX_TEXT_BYTES (2u << 20)

static char *mountpoint_of(const struct trial *t, char path[PATH_MAX])
{
	return path_format(path, "%s/volume", t->work);
}

/* @argv[0] to @argv[2] are filled in.  @secret may be NULL. */
static int run_vmfs_fuse(const struct trial *t, const char **argv, char *secret, struct err *err)
{
	MEM_AUTO char *program = proc_find_helper("vmfs-fuse", LUNETTE_BINDIR);

	argv[0] = program ?: "vmfs-fuse";
	argv[1] = "--control-dir";
	argv[2] = t->c->env->control_dirs[0];
	return proc_capture(argv, &(struct proc_limits){ .timeout_s = PROC_TIMEOUT_S, .variable = secret }, NULL, err);
}

static int mount_volume(struct trial *t, const char *given)
{
	char device[PATH_MAX];
	const char *argv[] = { NULL, NULL, NULL, "-o", "ro,nodev", "--", device, mountpoint_of(t, t->root), NULL };
	MEM_AUTO char *secret = bio_url_take_secret(path_format(device, "%s", given));
	const int r = vm_make_private_dir(t->root, t->c->err);

	if (r)
		return r;
	return run_vmfs_fuse(t, argv, secret, t->c->err);
}

int trial_unmount_volume(const struct trial *t, struct err *err)
{
	char mountpoint[PATH_MAX];
	const char *argv[] = { NULL, NULL, NULL, "-u", mountpoint_of(t, mountpoint), NULL };
	int r;

	if (!rmdir(mountpoint) || errno == ENOENT)
		return 0;
	mnt_view_end();
	r = run_vmfs_fuse(t, argv, NULL, err);
	if (!r)
		(void)rmdir(mountpoint);
	return r;
}

/* ---- the list ---- */

static int find_root(struct trial *t, const char *given)
{
	char parent[PATH_MAX];
	struct stat st;
	const int r = *given == '/' ? vm_datastore_require(t->c->env, given, t->c->err) : 0;

	if (r)
		return r;
	if (vm_is_config(given))
		return vm_resolve_dir(t->c, path_beside(parent, given, "."), t->root);
	if (strstr(given, "://") || vm_datastore_kind_for(given) == &vm_nfs_kind ||
	    (!stat(given, &st) && !S_ISDIR(st.st_mode)))
		return mount_volume(t, given);
	return vm_resolve_dir(t->c, given, t->root);
}

/* A directory on a datastore stands for all of that. */
static int check_outside(struct trial *t, const char *option, const char *path)
{
	VM_DATASTORES_AUTO struct vm_datastores *survey = vm_datastores_survey(t->c->env, t->root);
	const struct vm_datastore_state *datastore = vm_datastores_at(survey, t->root);
	const char *source = datastore ? datastore->mountpoint : t->root;
	char real[PATH_MAX];

	if (!path || !path_resolve_existing(path, real) || (!path_below(real, source) && strcmp(real, source) != 0))
		return 0;
	return err_set(t->c->err, ERR_REFUSED, "a trial writes nothing to its source, but %s is there; change --%s",
		       path, option);
}

static void add_machine(struct trial *t, const char *name, const char *vmx)
{
	const char *below = path_below(vmx, t->root);
	char stem[PATH_MAX];
	json_t *listed = js_add(t->machines);

	json_object_set_new(listed, "name", js_utf8(name ?: vm_file(stem, path_basename(vmx), 0, "")));
	js_str(listed, "vmx", below ? below + 1 : vmx);
}

static int list_machines(struct trial *t)
{
	json_auto_t *list = NULL;
	const int r = vm_run(t->c->env, "list", json_pack("{s:[o]}", "dirs", json_string_nocheck(t->root)),
			     t->c->progress, &list, t->c->err);
	char vmx[PATH_MAX];
	json_t *item;
	size_t i;

	json_array_foreach(json_object_get(list, "machines"), i, item)
		add_machine(t, js_string(item, "name"), js_get(item, "vmx", vmx, sizeof(vmx)));
	json_array_foreach(json_object_get(list, "warnings"), i, item)
		vm_warn(t->c, "VMs may be missing: %s", json_string_value(item));
	return r;
}

static int open_local(struct trial *t)
{
	const char *given = js_string(t->c->args, "source");
	char vmx[PATH_MAX];
	int r = find_root(t, given);

	t->machines = json_array();
	if (!r)
		r = check_outside(t, "work", t->work);
	if (!r)
		r = check_outside(t, "report", js_string(t->c->args, "report"));
	if (!r)
		r = check_outside(t, "screenshots", js_string(t->c->args, "screenshots"));
	if (r)
		return r;
	if (!vm_is_config(given))
		return list_machines(t);
	if (access(given, F_OK))
		return err_sys(t->c->err, errno, "cannot read %s", given);
	add_machine(t, NULL, path_format(vmx, "%s/%s", t->root, path_basename(given)));
	return 0;
}

static void close_local(struct trial *t)
{
	struct err why;

	if (trial_unmount_volume(t, &why))
		vm_warn(t->c, "%s stays mounted: %s", t->name, why.msg);
}

/* ---- one VM ---- */

/* A descriptor has the content ID of its disk.  A file that cannot be read is left to the boot test. */
static uint64_t read_stamp(struct trial_vm *vm)
{
	VM_FILES_AUTO struct vm_files files = { 0 };
	uint64_t stamp = 0;

	(void)vm_files_read(&vm->c, vm->vmx, NULL, &files);
	for (const struct vm_file_entry *f = files.entry; f < files.entry + files.n; f++) {
		MEM_AUTO char *text = NULL;
		size_t len;

		if ((f->kind == VM_FILE_CONFIG || f->kind == VM_FILE_DISK) &&
		    !hv_read_file(f->path, MAX_TEXT_BYTES, &text, &len, NULL))
			stamp = mix_u64(stamp ^ vm_path_hash(text));
	}
	return stamp;
}

static int require_off(struct trial_vm *vm, struct err *err)
{
	json_auto_t *status = NULL;
	const int r =
		vm_run(vm->c.env, "status", json_pack("{s:o}", "vm", json_string_nocheck(vm->vmx)), NULL, &status, err);
	const enum vm_state state = vm_state_of(status);

	if (r || state == VM_STATE_OFF || state == VM_STATE_SUSPENDED)
		return r;
	if (state == VM_STATE_INACCESSIBLE)
		return err_set(err, ERR_GONE, "%s", js_string(status, "error") ?: "its datastore is unavailable");
	return err_set(err, ERR_BUSY,
		       "it is running; shut it down, or try its host with 'hv trial esxi://HOST --snapshot'");
}

static int examine_local(struct trial_vm *vm)
{
	char given[PATH_MAX];
	MEM_AUTO char *vmx = hv_resolve(vm->t->root, js_get(vm->listed, "vmx", given, sizeof(given)));
	int r = vm_datastore_require(vm->c.env, path_format(vm->vmx, "%s", vmx ?: ""), &vm->err);

	if (!r)
		r = trial_check_confinement(vm);
	if (!r)
		r = hv_dict_read(vm->vmx, &vm->config, &vm->err);
	if (!r)
		r = trial_describe(vm, true);
	if (r)
		return r;
	vm->stamp = read_stamp(vm);
	if (!require_off(vm, &vm->obstacle))
		err_clear(&vm->obstacle);
	return 0;
}

static int detach_local(struct trial_vm *vm)
{
	int r = vm_datastore_require(vm->c.env, vm->vmx, &vm->err);

	if (!r)
		r = require_off(vm, &vm->err);
	if (!r && read_stamp(vm) != vm->stamp)
		return err_set(&vm->err, ERR_STALE, "it has changed during its trial; keep it off, and try it again");
	return r;
}

const struct trial_source trial_local_source = {
	.open = open_local, .examine = examine_local, .detach = detach_local, .close = close_local
};

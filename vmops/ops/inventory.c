/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The VMs that are registered on this host. */
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "vmops/private.h"

/* A registered path is used as it is, so that a VM can be found while its datastore does not answer. */
int vm_resolve(const struct vm_env *env, const char *vm, char **vmx, struct err *err)
{
	const bool is_path = strchr(vm, '/') || vm_is_config(vm);
	CODEC_AUTO struct vm_host_settings state = { 0 };
	int r = vm_host_settings_read(env, &state, err);
	const json_t *vms = state.vms;
	char real[PATH_MAX];
	const char *path;

	if (r && !is_path)
		return r;
	if (!is_path)
		path = js_string(json_object_get(vms, vm_registered_name(vms, vm)), "vmx");
	else if (*vm == '/' && (vm_name_of_vmx(state.vms, vm) || !access(run_path(real, env, vm, "control"), F_OK)))
		path = vm;
	else if ((r = vm_datastore_require(env, vm, err)) != 0)
		return r;
	else
		path = realpath(vm, real);
	if (!path && is_path)
		return err_sys(err, errno, "%s", vm);
	if (!path)
		return err_set(err, ERR_NOT_FOUND,
			       "no VM is registered as \"%s\"; see 'hv list', or give the path of its .vmx", vm);
	*vmx = mem_strdup(path);
	return *vmx ? 0 : err_set(err, ERR_NOMEM, "%s", vm);
}

bool vm_arg_names_target(const struct vm_env *env, const struct vm_arg *arg, const char *text)
{
	const struct vm_section *targets = vm_section_named(VM_TARGET_SECTION);

	if (!(arg->flags & VM_ARG_MOUNTED) || arg->flags & VM_ARG_SHARE)
		return false;
	return targets && vm_settings_get(env, targets, text, NULL);
}

bool vm_arg_names_place(const struct vm_env *env, const struct vm_arg *arg, const char *text)
{
	json_auto_t *survey = NULL;
	const char *mountpoint;
	json_t *daemon;

	if (vm_settings_get(env, &vm_datastore_section, text, NULL) || vm_arg_names_target(env, arg, text))
		return true;
	survey = vm_datastore_survey(env, NULL);
	json_object_foreach(survey, mountpoint, daemon)
		if (js_is(daemon, "label", text) || js_is(daemon, "uuid", text))
			return true;
	return false;
}

int vm_resolve_dir(struct vm_call *c, const char *where, char dir[PATH_MAX])
{
	CODEC_AUTO struct vm_host_settings state = { 0 };
	MEM_AUTO char *root = NULL;
	const char *mountpoint;
	struct stat st;
	int r;

	if (!strchr(where, '/')) {
		(void)vm_host_settings_read(c->env, &state, NULL);
		mountpoint = js_string(json_object_get(state.datastores, where), "mountpoint");
		root = mountpoint && mnt_point_name(mountpoint, dir) ? mem_strdup(dir)
								     : c->store->ops->volume(c->store, NULL, where);
	}
	r = vm_datastore_require(c->env, root ?: where, c->err);
	if (r)
		return r;
	vm_view_datastore(c, root ?: where);
	if ((root || strchr(where, '/')) && realpath(root ?: where, dir) && !stat(dir, &st) && S_ISDIR(st.st_mode))
		return 0;
	return err_set(c->err, ERR_NOT_FOUND, "%s is neither a directory nor a datastore that is mounted on this host",
		       where);
}

static int add_vm(struct vm_call *c, struct vm_host_settings *state)
{
	const char *name = js_string(c->result, "name"), *known = vm_name_of_vmx(state->vms, c->vmx);
	json_t *vms = state->vms;
	const char *uid = js_string(c->result, "uid");
	const uint64_t id = state->last_vm_id + 1;

	if (known)
		return err_set(c->err, ERR_EXISTS, "%s is already registered as \"%s\"", c->vmx, known);
	if (json_object_get(vms, name))
		return err_set(c->err, ERR_EXISTS,
			       "another VM is registered as \"%s\"; choose a name with 'hv register --name'", name);
	if (vm_name_of_uid(vms, uid))
		return err_set(c->err, ERR_EXISTS, "cannot register %s: \"%s\" has the ID %s; unregister that first",
			       c->vmx, vm_name_of_uid(vms, uid), uid);
	state->last_vm_id = id;
	js_u64(c->result, "id", id);
	if (json_object_set_new(vms, name,
				json_pack("{s:s, s:s, s:I}", "vmx", c->vmx, "uid", uid, "id", (json_int_t)id)))
		return err_set(c->err, ERR_INVALID, "cannot register %s: the path is not valid UTF-8; rename it",
			       c->vmx);
	json_object_set(json_object_get(vms, name), "wants_ha", json_object_get(c->result, "wants_ha"));
	json_object_del(c->result, "wants_ha");
	return 0;
}

int inventory_check_name(const char *name, struct err *err)
{
	json_auto_t *text = json_string(name);

	if (!text)
		return err_set(err, ERR_INVALID, "a VM's name must be valid UTF-8");
	if (!*name || strchr(name, '/') || vm_is_config(name))
		return err_set(err, ERR_INVALID,
			       "\"%s\" cannot be the name of a registered VM: it is empty or looks like a path", name);
	return 0;
}

static int choose_uid(struct vm_call *c)
{
	const char *given = js_string(c->args, "uid");
	char uid[VM_UID_TEXT];
	int r;

	if (given && !vm_uid_is_valid(given))
		return err_set(c->err, ERR_INVALID, "\"%s\" is not the ID of a VM; see 'hv backup list --json'", given);
	r = vm_uid_create(uid, c->err);
	if (!r)
		js_str(c->result, "uid", given ?: uid);
	return r;
}

int vm_check_registration(struct vm_call *c)
{
	const char *folder = js_string(c->args, "folder");
	char path[PATH_MAX];

	if (!folder)
		return 0;
	if (!js_flag(c->args, "register"))
		return err_set(c->err, ERR_INVALID, "only a registered VM can be in a folder; add --register");
	return vm_folder_find(c, folder, path);
}

json_t *vm_registration_args(const struct vm_call *c, const char *vmx)
{
	return json_pack("{s:s, s:s*}", "vm", vmx, "folder", js_string(c->args, "folder"));
}

/* A copy of a running VM is still marked as on, and HA must not start it. */
static int prepare_for_ha(struct vm_call *c, struct hv_machine *m, struct err *err)
{
	DICT_AUTO struct dict *config = NULL;
	int r = hv_dict_read(c->vmx, &config, err);

	for (size_t i = 0; !r && i < m->n_drives; i++)
		if (m->drives[i].kind == HV_DRIVE_DISK)
			r = vm_datastore_require(c->env, m->drives[i].path, err);
	if (!r && vm_fencing_check(c->env->control_dirs, m, err) == -EPERM)
		r = -EPERM;
	if (!r && str_equal(dict_get(config, KEY_POWER), "on") && !vm_is_supervised(c->env, c->vmx))
		r = vm_run(c->env, "stop.record", json_pack("{s:s}", "vm", c->vmx), NULL, NULL, err);
	return r;
}

/* The cluster protects the VM in the write that adds it to its inventory. */
static void apply_ha_default(struct vm_call *c, struct hv_machine *m)
{
	json_auto_t *vms = vm_host_vms(c->env);
	struct err why;

	if (!vm_cluster_options(c->env).ha_default || vm_name_of_vmx(vms, c->vmx))
		return;
	if (prepare_for_ha(c, m, &why))
		vm_warn(c, "the VM has no HA: %s", why.msg);
	else
		js_bool(c->result, "wants_ha", true);
}

/* The place comes first, so that a crash cannot leave the VM outside the folder by which a job selects it. */
static int add_in_folder(struct vm_call *c)
{
	json_auto_t *uids = json_pack("[s]", js_string(c->result, "uid")), *vms = vm_host_vms(c->env);
	struct vm_call undo = { .env = c->env, .err = &(struct err){ 0 } };
	char path[PATH_MAX];
	int r = vm_folder_parse(js_string(c->args, "folder") ?: "", path, c->err);
	const bool has_folder = *path && !vm_name_of_uid(vms, js_string(c->result, "uid"));

	if (!r && has_folder)
		r = vm_place_change(c, uids, &(struct vm_place){ .folder = path });
	if (r)
		return r;
	r = vm_host_settings_edit(c, add_vm);
	if (r && has_folder)
		(void)vm_place_change(&undo, uids, &(struct vm_place){ .folder = "" });
	return r;
}

static int op_register(struct vm_call *c)
{
	MACHINE_AUTO struct hv_machine *m = NULL;
	int r = hv_machine_load(c->vmx, c->store, &m, c->err);
	const char *name;

	if (!r)
		r = choose_uid(c);
	if (r)
		return r;
	name = js_string(c->args, "name") ?: m->name;
	json_object_set_new(c->result, "name", js_utf8(name));
	js_str(c->result, "vmx", c->vmx);
	if (inventory_check_name(js_string(c->result, "name"), c->err))
		return err_set(c->err, ERR_INVALID,
			       "cannot register the VM as \"%s\", which looks like a path; choose a name with --name",
			       name);
	vm_warn_about_datasource(c, m);
	apply_ha_default(c, m);
	return add_in_folder(c);
}

int inventory_refuse_unregistered(struct vm_call *c)
{
	return err_set(c->err, ERR_NOT_FOUND, "%s is not registered; see 'hv register'", c->vmx);
}

/* The new path is the argument "vmx". */
static int update_vm(struct vm_call *c, struct vm_host_settings *state)
{
	const char *name = vm_name_of_vmx(state->vms, c->vmx);
	json_t *vms = state->vms, *moved = json_object_get(c->args, "vmx");

	if (!name)
		return inventory_refuse_unregistered(c);
	if (moved)
		return json_object_set(json_object_get(vms, name), "vmx", moved);
	vm_settings_follow_vm(state->json, name, NULL);
	json_object_del(vms, name);
	return 0;
}

/* Several commands can complete the same move at once. */
static int update_if_registered(struct vm_call *c, struct vm_host_settings *state)
{
	return vm_name_of_vmx(state->vms, c->vmx) ? update_vm(c, state) : 0;
}

int inventory_update(struct vm_call *c, const char *vmx)
{
	CODEC_AUTO struct vm_host_settings state = { 0 };
	json_auto_t *args = json_object();
	struct vm_call edit = { .env = c->env, .vmx = c->vmx, .args = args, .err = c->err };
	const int r = vm_host_settings_read(c->env, &state, c->err);

	if (vmx)
		js_str(args, "vmx", vmx);
	return r || !vm_name_of_vmx(state.vms, c->vmx) ? r : vm_host_settings_edit(&edit, update_if_registered);
}

int vm_publish(struct vm_call *c)
{
	mnt_view_end();
	return c->env->cluster ? c->env->cluster->publish(c) : 0;
}

static int rename_entry(struct vm_call *c, struct vm_host_settings *state)
{
	const char *name = js_string(c->args, "name"), *old = vm_name_of_vmx(state->vms, c->vmx);
	json_t *vms = state->vms;

	if (!old)
		return inventory_refuse_unregistered(c);
	if (json_object_get(vms, name))
		return err_set(c->err, ERR_EXISTS, "another VM is registered as \"%s\"; choose another name", name);
	if (json_object_get(state->cluster_vms, old))
		return err_set(c->err, ERR_GONE, "renaming a VM of the cluster needs the host daemon; start it");
	vm_settings_follow_vm(state->json, old, name);
	json_object_set(vms, name, json_object_get(vms, old));
	json_object_del(vms, old);
	return 0;
}

int inventory_rename(struct vm_call *c, const char *name, char old[PATH_MAX])
{
	CODEC_AUTO struct vm_host_settings state = { 0 };
	json_auto_t *args = json_pack("{s:s}", "name", name);
	struct vm_call edit = { .env = c->env, .vmx = c->vmx, .args = args, .err = c->err };
	int r = vm_host_settings_read(c->env, &state, c->err);

	path_format(old, "%s", vm_name_of_vmx(state.vms, c->vmx) ?: "");
	if (r || !*old || strcmp(old, name) == 0)
		return r;
	mnt_view_end();
	r = c->env->cluster && !json_object_get(state.vms, name) ? c->env->cluster->rename(c, name) : 1;
	return r == 1 ? vm_host_settings_edit(&edit, rename_entry) : r;
}

/* The VMs of a datastore that is lost can be unregistered. */
static int op_unregister(struct vm_call *c)
{
	char host[256];

	if (vm_is_supervised(c->env, c->vmx))
		return err_set(c->err, ERR_BUSY, "cannot unregister %s: the VM is running; stop it first", c->vmx);
	if (vm_datastore_require(c->env, c->vmx, c->err))
		vm_warn(c, "cannot check that no other host runs the VM: %s", c->err->msg);
	else if (vm_remote_owner(c->env, c->vmx, host, sizeof(host)))
		return err_set(c->err, ERR_BUSY, "cannot unregister %s: the VM is running on host %s; stop it first",
			       c->vmx, host);
	return vm_host_settings_edit(c, update_vm);
}

static const struct vm_op operations[] = {
	{ .name = "register",
	  .summary = "add a VM to this host's inventory",
	  .args = VM_ARGS({ "vm", VM_ARG_VM, VM_ARG_MAIN, "VMX", NULL },
			  { "name", VM_ARG_TEXT, 0, "NAME", "name (default: displayName)" },
			  { "uid", VM_ARG_TEXT, 0, "ID", "the ID that the VM had before (default: a new one)" },
			  VM_FOLDER_OPTION),
	  .flags = VM_OP_CHANGES | VM_OP_STANDALONE | VM_OP_API | VM_OP_INVENTORY,
	  .host = VM_HOST_CALLER,
	  .output = "=name",
	  .run = op_register },
	{ .name = "unregister",
	  .summary = "remove a VM from the inventory and keep its files",
	  .args = VM_ARGS(VM_TARGET),
	  .flags = VM_OP_CHANGES | VM_OP_STANDALONE | VM_OP_API | VM_OP_INVENTORY | VM_OP_OFFLINE,
	  .run = op_unregister },
};
VM_REGISTER(operations)

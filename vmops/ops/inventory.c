/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Finds VMs and directories by name, and registers and unregisters VMs. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "vmops/files/disk_check.h"
#include "vmops/ops/register.h"

/* A registered path is used as it is, so that a VM can be found while its datastore does not answer. */
static const char *follow_path(const struct vm_env *env, const char *vm, char real[PATH_MAX], bool *in_view)
{
	if (in_view)
		mnt_view_begin(env->control_dirs, vm);
	if (!realpath(vm, real))
		return NULL;
	if (in_view)
		*in_view = strcmp(vm, real) == 0;
	return real;
}

int vm_identify(const struct vm_env *env, const char *vm, char **vmx, char uid[VM_UID_TEXT], bool *in_view,
		struct err *err)
{
	const bool is_path = strchr(vm, '/') || vm_is_config(vm);
	VM_REGISTRY_AUTO struct vm_registry *registry = NULL;
	int r = vm_registry_read(env, &registry, err);
	const struct vm_registration *named = is_path ? NULL : vm_registry_find(registry, vm);
	char real[PATH_MAX];
	const char *path;

	if (r && !is_path)
		return r;
	if (vm_registry_removed(registry, vm).uid)
		return vm_registry_require(registry, vm, &named, err);
	if (named && named->elsewhere)
		return err_set(err, ERR_NOT_FOUND, "only host %s has the VM \"%s\"; run the command there", named->host,
			       named->name);
	if (!is_path)
		path = named ? named->vmx : NULL;
	else if (*vm == '/' && (vm_registry_at(registry, vm) || !access(run_path(real, env, vm, "control"), F_OK)))
		path = vm;
	else if ((r = vm_datastore_require(env, vm, err)) != 0)
		return r;
	else
		path = follow_path(env, vm, real, in_view);
	if (!path && is_path)
		return err_sys(err, errno, "%s", vm);
	if (!path)
		return err_set(err, ERR_NOT_FOUND,
			       "no VM is registered as \"%s\"; see 'hv list', or give the path of its .vmx", vm);
	*vmx = mem_strdup(path);
	if (!*vmx)
		return err_set(err, ERR_NOMEM, "%s", vm);
	snprintf(uid, VM_UID_TEXT, "%s", named ? named->uid : "");
	return 0;
}

int vm_resolve(const struct vm_env *env, const char *vm, char **vmx, struct err *err)
{
	char uid[VM_UID_TEXT];

	return vm_identify(env, vm, vmx, uid, NULL, err);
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
	VM_DATASTORES_AUTO struct vm_datastores *all = NULL;

	if (vm_datastore_lookup(env, text, NULL) || vm_arg_names_target(env, arg, text))
		return true;
	all = vm_datastores_survey(env, NULL);
	VM_DATASTORES_FOREACH(all, d)
		if (str_equal(d->label, text) || str_equal(d->uuid, text))
			return true;
	return false;
}

/* Returns the mount point for an ID, a name or a label, or NULL; mem_free() it.  A label is often a former name, so
 * it no longer counts after a rename. */
static char *find_datastore(struct vm_call *c, const char *given)
{
	CODEC_AUTO struct vm_datastore entry = { 0 };
	char *root;

	if (vm_datastore_lookup(c->env, given, &entry))
		return mem_strdup(entry.mountpoint ?: "");
	root = c->store->ops->volume(c->store, NULL, given);
	if (!vm_datastore_lookup_at(c->env, root, &entry) || !entry.renamed)
		return root;
	mem_free(root);
	return NULL;
}

int vm_resolve_dir(struct vm_call *c, const char *where, char dir[PATH_MAX])
{
	MEM_AUTO char *root = strchr(where, '/') ? NULL : find_datastore(c, where);
	struct stat st;
	int r = vm_datastore_require(c->env, root ?: where, c->err);

	if (!r && !root)
		r = disk_check_mounted(c->env, where, c->err);
	if (r)
		return r;
	vm_view_datastore(c, root ?: where);
	if ((root || strchr(where, '/')) && realpath(root ?: where, dir) && !stat(dir, &st) && S_ISDIR(st.st_mode))
		return 0;
	return err_set(c->err, ERR_NOT_FOUND, "%s is neither a directory nor a datastore that is mounted on this host",
		       where);
}

int inventory_check_name(const char *name, struct err *err)
{
	json_auto_t *text = json_string(name);

	if (!text)
		return err_set(err, ERR_INVALID, "a VM's name must be valid UTF-8");
	if (!name[strspn(name, " \t\n")] || strchr(name, '/') || vm_is_config(name))
		return err_set(err, ERR_INVALID,
			       "\"%s\" cannot be the name of a registered VM: it is blank or looks like a path", name);
	return 0;
}

int inventory_check_characters(const char *name, struct err *err)
{
	if (*name == ' ' || str_ends_nocase(name, " "))
		return err_set(err, ERR_INVALID, "a VM's name cannot begin or end with a space");
	for (const unsigned char *p = (const unsigned char *)name; *p; p++)
		if (*p < 0x20 || *p == 0x7f || (*p == 0xc2 && p[1] >= 0x80 && p[1] < 0xa0))
			return err_set(err, ERR_INVALID,
				       "a VM's name cannot have a control character, such as a line break or a tab");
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
	CODEC_AUTO struct vm_place place = { 0 };
	const char *option = vm_place_given(c);

	if (option && !js_flag(c->args, "register"))
		return err_set(c->err, ERR_INVALID, "only a registered VM can be in a %s; add --register", option);
	return vm_place_find(c, &place);
}

json_t *vm_registration_args(const struct vm_call *c, const char *vmx)
{
	return vm_place_pass(c, json_pack("{s:s}", "vm", vmx));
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

/* A VM that returns gets its former HA settings, and a new one the cluster's default. */
json_t *inventory_choose_ha(struct vm_call *c, struct hv_machine *m, const char *uid, const json_t *wanted)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	const struct vm_registration former = vm_registry_removed(registry, uid);
	const bool is_usual = former.uid ? former.ha != NULL : vm_cluster_options(c->env).ha_default;
	const bool wants_ha = wanted ? json_is_object(wanted) : is_usual;
	struct err why;

	if (!wants_ha || m->is_template || !vm_is_clustered(c->env) || vm_registry_at(registry, c->vmx))
		return NULL;
	if (prepare_for_ha(c, m, &why)) {
		vm_warn(c, "the VM has no HA: %s", why.msg);
		return NULL;
	}
	return json_deep_copy(wanted ?: former.ha) ?: vm_ha_default_policy();
}

/* Another host may have registered the same files, name or ID at the same time. */
static int report_registration(struct vm_call *c)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	const struct vm_registration *vm = vm_registry_at(registry, c->vmx);

	if (!vm)
		return inventory_refuse_unregistered(c);
	js_str(c->result, "name", vm->name);
	js_str(c->result, "uid", vm->uid);
	js_u64(c->result, "id", vm->id);
	return vm_registration_check_conflict(registry, vm, c->err);
}

/* A VM that returns gets its former pool, unless another is given. */
static int claim_quota(struct vm_call *c, const struct vm_registration *vm)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	const json_t *former =
		registry ? vm_settings_saved_entry(registry->owner, vm_place_section.name, vm->uid) : NULL;

	if (vm_registry_by_uid(registry, vm->uid) || vm_registry_at(registry, vm->vmx))
		return 0; /* the registration is refused */
	return vm_quota_claim_files(c, vm->uid, vm->place.pool ?: js_string(former, "pool"), vm->vmx);
}

static int add_vm(struct vm_call *c, struct hv_machine *m)
{
	struct vm_registration vm = { .uid = js_string(c->result, "uid"),
				      .name = js_string(c->result, "name"),
				      .vmx = c->vmx };
	CODEC_AUTO struct vm_place place = { 0 };
	json_auto_t *ha = NULL;
	int r = vm_place_find(c, &place);

	if (r)
		return r;
	vm.place = place;
	r = claim_quota(c, &vm);
	if (r)
		return r;
	ha = inventory_choose_ha(c, m, vm.uid, NULL);
	vm.ha = ha;
	r = vm_registry_add(c, &vm);
	if (r) {
		vm_quota_withdraw(c, vm.uid);
		return r;
	}
	vm_quota_settle(c, c->vmx);
	return report_registration(c);
}

static bool is_elsewhere(const struct vm_call *c, const struct hv_drive *d)
{
	char beside[PATH_MAX];

	return d->path && !str_equal(d->path, path_beside(beside, c->vmx, path_basename(d->path))) &&
	       !vm_datastore_check(c->env, d->path, NULL);
}

int inventory_review(struct vm_call *c, struct hv_machine *m, const char *name)
{
	if (inventory_check_name(name, c->err))
		return err_set(c->err, ERR_INVALID,
			       "cannot register the VM as \"%s\", which looks like a path; choose a name with --name",
			       name);
	vm_warn_about_datasource(c, m);
	for (const struct hv_drive *d = m->drives; d < m->drives + m->n_drives; d++)
		if (is_elsewhere(c, d) && disk_check_not_original(m, d, c->err))
			vm_warn(c, "the VM cannot start: %s", c->err->msg);
	return 0;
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
	if (!c->outer && strcmp(name, m->name) != 0)
		r = inventory_check_characters(name, c->err);
	if (r)
		return r;
	json_object_set_new(c->result, "name", js_utf8(name));
	js_str(c->result, "vmx", c->vmx);
	r = inventory_review(c, m, js_string(c->result, "name"));
	if (r)
		return r;
	return add_vm(c, m);
}

int inventory_refuse_unregistered(struct vm_call *c)
{
	return err_set(c->err, ERR_NOT_FOUND, "%s is not registered; see 'hv register'", c->vmx);
}

int inventory_update(struct vm_call *c, const char *vmx)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = NULL;
	const int r = vm_registry_read(c->env, &registry, c->err);
	const struct vm_registration *vm = vm_registry_at(registry, c->vmx);

	if (!vm)
		return r;
	return vmx ? vm_registry_relocate(c, vm, vmx) : vm_registry_remove(c, vm);
}

int inventory_rename(struct vm_call *c, const char *name, char old[PATH_MAX])
{
	VM_REGISTRY_AUTO struct vm_registry *registry = NULL;
	const int r = vm_registry_read(c->env, &registry, c->err);
	const struct vm_registration *vm = vm_registry_at(registry, c->vmx);

	path_format(old, "%s", vm ? vm->name : "");
	if (!vm || str_equal(name, vm->name) || (vm->host && str_equal(name, vm->short_name)))
		return r;
	return vm_registry_rename(c, vm, name);
}

/* The VMs of a datastore that is lost can be unregistered. */
static int op_unregister(struct vm_call *c)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = NULL;
	const int r = vm_registry_read(c->env, &registry, c->err);
	const struct vm_registration *vm = vm_registry_at(registry, c->vmx);
	char host[256];

	if (r)
		return r;
	if (vm_is_supervised(c->env, c->vmx))
		return err_set(c->err, ERR_BUSY, "cannot unregister %s: the VM is running; stop it first", c->vmx);
	if (vm_datastore_require(c->env, c->vmx, c->err))
		vm_warn(c, "cannot check that no other host runs the VM: %s", c->err->msg);
	else if (vm_remote_owner(c->env, c->vmx, host, sizeof(host)))
		return err_set(c->err, ERR_BUSY, "cannot unregister %s: the VM is running on host %s; stop it first",
			       c->vmx, host);
	return vm ? vm_registry_remove(c, vm) : inventory_refuse_unregistered(c);
}

static const struct vm_op operations[] = {
	{ .name = "register",
	  .summary = "add a VM to the inventory",
	  .args = VM_ARGS({ "vm", VM_ARG_VM, VM_ARG_MAIN, "VMX", NULL },
			  { "name", VM_ARG_TEXT, 0, "NAME", "name (default: displayName)" },
			  { "uid", VM_ARG_TEXT, 0, "ID", "the ID that the VM had before (default: a new one)" },
			  VM_PLACE_OPTIONS),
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

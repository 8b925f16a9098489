/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The operations that change the configuration of a VM. */
#include <fnmatch.h>
#include <string.h>
#include <strings.h>

#include "vmops/ops/set/change.h"

#define SMALL_MEMORY_MB 16u

/* The given settings may correct a configuration that is not valid. */
static int load(struct change *x)
{
	struct vm_call *c = x->c;
	int r = hv_dict_read(c->vmx, &x->config, c->err);

	if (!r && hv_machine_from_dict(x->config, c->vmx, c->store, &x->m, c->err)) {
		r = settings_apply(json_object_get(c->args, "settings"), x->config, c->err);
		if (!r)
			r = hv_machine_from_dict(x->config, c->vmx, c->store, &x->m, c->err);
	}
	if (!r && x->m->suspended)
		r = err_set(c->err, ERR_REFUSED,
			    "cannot change a suspended VM; resume it, or discard its memory with 'hv stop --hard'");
	return r;
}

static int run_step(struct change *x, int (*step)(struct change *x))
{
	json_auto_t *settings = json_object();
	int r;

	*x = (struct change){ .c = x->c, .guard = x->guard, .saved = x->saved, .settings = settings };
	r = load(x);
	if (!r)
		r = step(x);
	if (!r && json_object_size(settings))
		x->saved |= (r = change_commit(x)) == 0;
	if (r && *x->new_disk)
		(void)snap_disk_delete(x->c->store, x->new_disk, NULL);
	hv_machine_free(x->m);
	dict_free(x->config);
	return r;
}

static int check_combination(struct vm_call *c)
{
	const bool adds = json_object_get(c->args, "add_disk"), attaches = js_string(c->args, "attach_disk");
	enum hv_nic_model model;

	if (json_object_size(c->args) == 1)
		return err_set(c->err, ERR_INVALID, "nothing to change; see 'hv set --help'");
	if (adds && attaches)
		return err_set(c->err, ERR_INVALID, "use --add-disk and --attach-disk in separate commands");
	if ((js_flag(c->args, "thick") && !adds) || (js_string(c->args, "bus") && !adds && !attaches))
		return err_set(c->err, ERR_INVALID, "--thick and --bus apply only to a disk that is added");
	if (js_flag(c->args, "multi_writer") && !adds && !attaches)
		return err_set(c->err, ERR_INVALID,
			       "--multi-writer applies only to a disk that is added; for another, set NODE.sharing");
	if (js_string(c->args, "device") && !js_string(c->args, "cdrom"))
		return err_set(c->err, ERR_INVALID, "--device applies only to --cdrom");
	if (js_flag(c->args, "no_vnc_password") && (!js_string(c->args, "vnc") || js_is(c->args, "vnc", "off")))
		return err_set(c->err, ERR_INVALID, "--no-vnc-password applies only to --vnc with a port");
	if (hv_nic_model_parse(js_string(c->args, "nic_model") ?: "vmxnet3", &model))
		return err_set(c->err, ERR_INVALID, "the NIC model must be vmxnet3, virtio, e1000, e1000e or vlance");
	return 0;
}

void vm_warn_about_memory(struct vm_call *c)
{
	const unsigned long long mb = js_number(c->args, "memory");

	if (mb && mb < SMALL_MEMORY_MB)
		vm_warn(c, "the VM has only %llu MB of memory; for %llu GB, write %lluG", mb, mb, mb);
}

static const char *new_name(const struct vm_call *c)
{
	const char *key;
	json_t *value;

	json_object_foreach(json_object_get(c->args, "settings"), key, value)
		if (strcasecmp(key, "displayName") == 0)
			return json_string_value(value);
	return NULL;
}

/* A client may write back a name that the VM already has. */
static int check_name_characters(struct vm_call *c, const char *name, const char *registered)
{
	DICT_AUTO struct dict *config = NULL;
	const int r = hv_dict_read(c->vmx, &config, c->err);

	if (r || str_equal(name, registered) || str_equal(name, dict_get(config, "displayName")))
		return r;
	return inventory_check_characters(name, c->err);
}

/* The inventory comes first, because it decides whether the name is free. */
static int change_name(struct vm_call *c, char old[PATH_MAX])
{
	const char *name = new_name(c);
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	int r;

	if (!name)
		return 0;
	r = check_name_characters(c, name, vm_registry_name_at(registry, c->vmx));
	if (r || !vm_registry_at(registry, c->vmx))
		return r;
	r = inventory_check_name(name, c->err);
	return r ? r : inventory_rename(c, name, old);
}

/* The daemon reads a changed VM only some seconds later, and may not be running. */
static void remember_uses(struct vm_call *c)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	const struct vm_registration *vm = vm_registry_at(registry, c->vmx);
	VM_DATASTORES_AUTO struct vm_datastores *datastores = vm ? vm_datastores_survey(c->env, NULL) : NULL;

	if (vm)
		(void)vm_uses_update(c, datastores, vm->uid, c->vmx);
}

static int check_settings(struct vm_call *c)
{
	GUARD_AUTO struct vm_guard guard = { 0 };
	const char *name;
	json_t *unused;
	int r;

	json_object_foreach((json_t *)c->args, name, unused)
		if (fnmatch("@(vm|check|settings|expect)", name, FNM_EXTMATCH))
			return err_set(c->err, ERR_INVALID, "only settings can be checked, not %s", name);
	r = vm_guard_take(c, &guard);
	return r ? r : run_step(&(struct change){ .c = c, .guard = guard }, change_step_settings);
}

/* Several steps, because a supervisor adds one device at a time. */
static int change_vm(struct vm_call *c)
{
	const bool is_new = c->outer && c->outer->op == vm_op_named("create"); /* a failure deletes the VM */
	char old[PATH_MAX] = "", unused[PATH_MAX];
	struct change x = { .c = c };
	int r = check_combination(c);
	struct err cause;

	if (!r)
		r = vm_guard_take(c, &x.guard);
	if (!r)
		r = change_name(c, old);
	if (!r && (r = run_step(&x, change_step_settings)) != 0 && *old) {
		cause = *c->err;
		if (inventory_rename(c, old, unused))
			err_wrap(&cause, "only the registered name was changed");
		*c->err = cause;
	}
	if (!r)
		r = run_step(&x, change_step_disk);
	if (!r)
		r = run_step(&x, change_step_nic);
	if (r && x.saved && !is_new)
		err_wrap(c->err, "the other changes were made, but a device was not added");
	if (!r && (r = run_step(&x, change_step_cloud_init)) != 0 && x.saved && !is_new)
		err_wrap(c->err, "the other changes were made, but not the cloud-init settings");
	if (x.saved && !is_new)
		remember_uses(c);
	vm_quota_settle(c, c->vmx);
	vm_warn_about_memory(c);
	js_str(c->result, "vmx", c->vmx);
	vm_guard_release(&x.guard);
	return r;
}

static int op_set(struct vm_call *c)
{
	return js_flag(c->args, "check") ? check_settings(c) : change_vm(c);
}

static int op_rename(struct vm_call *c)
{
	const char *name = js_string(c->args, "name");
	int r;

	js_str(c->result, "name", name);
	r = inventory_check_name(name, c->err);
	if (r)
		return r;
	return vm_run_step(
		c, "set",
		json_pack("{s:o, s:{s:s}}", "vm", json_string_nocheck(c->vmx), "settings", "displayName", name));
}

static int op_template(struct vm_call *c)
{
	GUARD_AUTO struct vm_guard guard = { 0 };
	DICT_AUTO struct dict *config = NULL;
	const bool undo = js_flag(c->args, "undo");
	int r = vm_guard_take(c, &guard);

	if (!r)
		r = hv_dict_read(c->vmx, &config, c->err);
	if (r)
		return r;
	if (guard.sv || *(dict_get(config, KEY_CHECKPOINT) ?: "") || vm_is_wanted_on(config))
		return err_set(c->err, ERR_BUSY, "a template must be powered off; use 'hv stop'");
	if (undo && str_ends_nocase(c->vmx, ".vmtx"))
		return err_set(c->err, ERR_REFUSED,
			       "a .vmtx file is always a template; unregister it, and rename it to .vmx");
	js_str(c->result, "vmx", c->vmx);
	return config_set(c->store, c->vmx, KEY_TEMPLATE, undo ? NULL : "TRUE", c->err);
}

#define EDIT (VM_OP_CHANGES | VM_OP_WRITES | VM_OP_STANDALONE | VM_OP_API)

static const struct vm_op operations[] = {
	{ .name = "set",
	  .summary = "change the hardware or settings of a VM\n\n"
		     "KEY=VALUE sets a .vmx key, and KEY= removes it.  Options marked *, ethernetN.networkName\n"
		     "and the keys sched.*, guestinfo.* and isolation.* also work while the VM runs.",
	  .args = VM_ARGS(VM_TARGET, { "settings", VM_ARG_SETTINGS, VM_ARG_OPERAND, "KEY=VALUE...", NULL },
			  { "memory", VM_ARG_MIB, VM_ARG_SHORT, "MB",
			    "memory, in MB or as a size such as 4G (* with mem.hotadd)" },
			  { "cpus", VM_ARG_NUMBER, VM_ARG_SHORT, "N", "virtual CPUs (* with vcpu.hotadd)" },
			  { "cores", VM_ARG_NUMBER, 0, "N", "cores per socket" },
			  { "firmware", VM_ARG_CHOICE, 0, "bios|efi|uefi", "firmware" },
			  { "secure_boot", VM_ARG_BOOLEAN, 0, "on|off", "UEFI Secure Boot" },
			  { "tpm", VM_ARG_BOOLEAN, 0, "on|off", "TPM 2.0" },
			  { "vnc", VM_ARG_TEXT, VM_ARG_LOCAL, "[ADDRESS:]PORT",
			    "also serve VNC on TCP (default address: 127.0.0.1), or off" },
			  { "no_vnc_password", VM_ARG_FLAG, VM_ARG_LOCAL, NULL,
			    "  ask VNC clients for no password (default: generate one)" },
			  { "disk_bus", VM_ARG_TEXT, 0, "BUS", "move all disks to scsi, virtio, sata, ide or nvme" },
			  { "remove", VM_ARG_TEXT, 0, "NODE",
			    "* remove a device, such as scsi0:1 or ethernet1; its files stay" },
			  { "balloon", VM_ARG_MIB, 0, "MB", "* memory that the balloon leaves to the guest; 0: all" },
			  { "cdrom", VM_ARG_MEDIA, 0, "ISO", "* insert a CD image, or eject it with none" },
			  { "device", VM_ARG_TEXT, 0, "NODE",
			    "  the drive for --cdrom, or new to add one (default: the first)" },
			  { "add_disk", VM_ARG_BYTES, 0, "SIZE", "* create and attach a thin disk" },
			  { "thick", VM_ARG_FLAG, 0, NULL, "  allocate the new disk in full" },
			  { "attach_disk", VM_ARG_DISK, VM_ARG_WRITTEN, "FILE", "* attach an existing VMDK" },
			  { "multi_writer", VM_ARG_FLAG, 0, NULL, "  let other VMs write to the added disk too" },
			  { "bus", VM_ARG_TEXT, 0, "BUS", "  bus of the added disk (default: that of the first disk)" },
			  { "add_nic", VM_ARG_TEXT, 0, "NETWORK", "* add a NIC" },
			  { "nic_model", VM_ARG_TEXT, 0, "MODEL",
			    "  of the added NIC, else of all: vmxnet3, virtio, e1000, e1000e, vlance" },
			  VM_CLOUD_INIT_ARGS, VM_PROPERTY_ARGS, VM_ARG("customization", VM_ARG_OBJECT, VM_ARG_SECRET),
			  VM_EXPECT_ARG, VM_ARG("check", VM_ARG_FLAG, VM_ARG_CHECK)),
	  .flags = EDIT | VM_OP_PROMPT | VM_OP_LOCAL_SECRET,
	  .lock = VM_LOCK_VM,
	  .secret = "vnc_password",
	  .output = "Added disk=disk Added NIC=nic VNC password=vnc_password",
	  .run = op_set },
	{ .name = "template",
	  .summary = "make a VM a template, which can be cloned but not started",
	  .args = VM_ARGS(VM_TARGET, { "undo", VM_ARG_FLAG, 0, NULL, "make it a VM again" }),
	  .flags = EDIT | VM_OP_PROMPT,
	  .lock = VM_LOCK_VM,
	  .run = op_template },
	{ .name = "rename",
	  .summary = "give a VM another name; its files keep theirs",
	  .args = VM_ARGS(VM_TARGET, { "name", VM_ARG_TEXT, VM_ARG_MAIN, "NAME", NULL }),
	  .flags = EDIT | VM_OP_PROMPT,
	  .lock = VM_LOCK_VM,
	  .run = op_rename },
};
VM_REGISTER(operations)

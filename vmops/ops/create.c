/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Creates a VM.  Its directory is built in a hidden one, so that an interruption does not block the name. */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/partial_file.h"
#include "vmops/private.h"

#define MAX_DISKS 15u

/* A guest can write any header to a raw disk, so an image is converted only if its name also says what it is. */
static int identify_image(struct vm_call *c, struct hv_new_disk *disk)
{
	const char *by_content = snap_image_format_by_content(disk->image);

	disk->image_store = c->store;
	if (!str_ends_nocase(disk->image, "-flat.vmdk"))
		disk->image_format = snap_image_format_by_name(disk->image);
	if (disk->image_format || !by_content)
		return 0;
	return err_set(c->err, ERR_INVALID,
		       "%s looks like a %s image; give it the extension of that format, or use 'vdisk "
		       "convert --from' and 'hv set --attach-disk'",
		       disk->image, by_content);
}

/* The files may have another name than the VM. */
static int identify(struct vm_call *c, const char *staged)
{
	json_auto_t *settings = json_object();
	char vmx[PATH_MAX];
	const int r = settings_identify(settings, js_string(c->args, "name"), c->err);

	if (r)
		return r;
	path_format(vmx, "%s/%s.vmx", staged, path_basename(staged));
	return settings_save(settings, c->store, vmx, c->err);
}

static int create_files(struct vm_call *c, const char *staged, void *unused)
{
	MEM_AUTO char *dir = path_dirname(staged);
	struct hv_new_disk disks[MAX_DISKS + 1] = { { .thin = true, .image = js_string(c->args, "system_image") } };
	char real[PATH_MAX];
	struct hv_create req = { .name = path_basename(staged),
				 .parent_dir = dir,
				 .guest_os = js_string(c->args, "guest_os"),
				 .memory_mb = js_number(c->args, "memory"),
				 .cpus = (unsigned)min_u64(js_number(c->args, "cpus"), UINT_MAX),
				 .network = js_flag(c->args, "network"),
				 .disks = disks,
				 .n_disks = disks[0].image != NULL,
				 .progress = c->progress };
	json_t *disk;
	size_t i;
	int r;

	(void)unused;
	if (hv_adapter_parse(js_string(c->args, "adapter") ?: "pvscsi", &req.adapter))
		return err_set(c->err, ERR_INVALID, "the adapter must be pvscsi, lsisas1068, lsilogic or buslogic");
	if (json_array_size(json_object_get(c->args, "disks")) > MAX_DISKS)
		return err_set(c->err, ERR_RANGE, "a VM is created with at most %u disks; add more with 'hv set'",
			       MAX_DISKS);
	json_array_foreach(json_object_get(c->args, "disks"), i, disk)
		disks[req.n_disks++] =
			(struct hv_new_disk){ .bytes = js_number(disk, "bytes"), .thin = js_flag(disk, "thin") };
	r = disks[0].image ? identify_image(c, &disks[0]) : 0;
	/* The other files of an image are beside the target of a symbolic link. */
	if (!r && disks[0].image_format && realpath(disks[0].image, real))
		disks[0].image = real;
	if (!r)
		r = hv_create(&req, NULL, c->err);
	if (!r && js_flag(c->args, "register"))
		r = identify(c, staged);
	js_u64(c->result, "disks", req.n_disks);
	return r;
}

/* Only the .vmx is created, in a directory that may exist. */
static int create_at(struct vm_call *c, const char *name, const char *vmx)
{
	MEM_AUTO char *dir = path_dirname(vmx);
	char hidden[PATH_MAX], staged[PATH_MAX], made[PATH_MAX];
	int r;

	if (!str_ends_nocase(vmx, ".vmx") || json_object_get(c->args, "disks") || js_string(c->args, "system_image"))
		return err_set(c->err, ERR_INVALID, "\"path\" must end in .vmx, and creates a VM without disks");
	if (!dir || (mkdir(dir, 0755) && errno != EEXIST) || !mkdtemp(path_beside(hidden, vmx, ".new-XXXXXX")))
		return err_sys(c->err, errno, "cannot create %s", vmx);
	r = create_files(c, path_format(staged, "%s/%s", hidden, name), NULL);
	if (!r && partial_file_publish(path_format(made, "%s/%s.vmx", staged, name), vmx))
		r = err_sys(c->err, errno, "cannot create %s", vmx);
	vm_delete_unfinished(c, staged);
	(void)rmdir(staged);
	(void)rmdir(hidden);
	if (!r)
		r = hv_sync_parent(vmx, c->err);
	if (!r)
		r = hv_sync_parent(dir, c->err);
	return r;
}

static int create_vm(struct vm_call *c, const char *name, char vmx[PATH_MAX])
{
	const bool registers = js_flag(c->args, "register");
	char parent[PATH_MAX], dir[PATH_MAX];
	int r = registers ? vm_check_new_name(c, name) : hv_check_name(name, c->err);

	if (!r)
		r = inventory_check_characters(name, c->err);
	if (!r)
		r = vm_resolve_dir(c, js_string(c->args, "dir"), parent);
	if (r)
		return r;
	if (js_string(c->args, "path"))
		return create_at(c, registers ? vm_file_stem(name, dir) : name,
				 path_format(vmx, "%s", js_string(c->args, "path")));
	if (registers) {
		r = vm_directory_for_name(c, parent, name, NULL, dir);
		if (r)
			return r;
		name = path_basename(dir);
	}
	path_format(vmx, "%s/%s/%s.vmx", parent, name, name);
	return vm_create_directory(c, parent, name, create_files, NULL);
}

/* The user's own choices come first. */
static void apply_profile(struct vm_call *c, json_t *set)
{
	const unsigned flags = hv_profile_find(js_string(c->args, "guest_os") ?: "")->flags;

	if (!(flags & HV_PROFILE_EFI) || js_is(set, "firmware", "bios"))
		return;
	js_str(set, "firmware", "efi");
	if (flags & HV_PROFILE_SECURE_BOOT && !json_object_get(set, "secure_boot"))
		js_bool(set, "secure_boot", true);
	if (flags & HV_PROFILE_TPM && !json_object_get(set, "tpm"))
		js_bool(set, "tpm", true);
}

/* The registration decides.  This only saves the creation of disks that cannot stay. */
static int check_quota(struct vm_call *c)
{
	struct vm_charge charge = { .amount[VM_AMOUNT_CPUS] = js_number(c->args, "cpus") ?: 1 };
	json_t *disk;
	size_t i;

	charge.amount[VM_AMOUNT_DISK] = min_u64(js_number(json_object_get(c->args, "set"), "add_disk"), SNAP_MAX_BYTES);
	json_array_foreach(json_object_get(c->args, "disks"), i, disk)
		charge.amount[VM_AMOUNT_DISK] += min_u64(js_number(disk, "bytes"), SNAP_MAX_BYTES);
	return vm_quota_check_new(c, &charge);
}

/* "set" holds arguments of the operation "set", which is applied to the new VM. */
static int op_create(struct vm_call *c)
{
	json_auto_t *set = json_deep_copy(json_object_get(c->args, "set")) ?: json_object();
	char vmx[PATH_MAX];
	int r = vm_check_registration(c);

	if (!r)
		r = check_quota(c);
	if (!r)
		r = create_vm(c, js_string(c->args, "name"), vmx);
	if (r)
		return r;
	if (js_flag(c->args, "incomplete"))
		settings_set(json_object_get(set, "settings") ?: js_obj(set, "settings"), "", KEY_INCOMPLETE, "TRUE");
	vm_warn_about_memory(c);
	apply_profile(c, set);
	if (json_object_size(set)) {
		json_object_set_new(set, "vm", json_string_nocheck(vmx));
		r = vm_run_step(c, "set", json_incref(set));
	}
	if (!r && js_flag(c->args, "register"))
		r = vm_run_step(c, "register", vm_registration_args(c, vmx));
	if (r)
		(void)vm_run(c->env, "delete", json_pack("{s:s}", "vm", vmx), NULL, NULL, NULL);
	json_object_set_new(c->result, "name", js_utf8(js_string(c->args, "name")));
	json_object_set_new(c->result, "vmx", js_utf8(vmx));
	return r;
}

static int op_complete(struct vm_call *c)
{
	return config_set(c->store, c->vmx, KEY_INCOMPLETE, NULL, c->err);
}

static const struct vm_op operations[] = {
	{ .name = "create.complete",
	  .args = VM_ARGS(VM_TARGET),
	  .flags = VM_OP_CHANGES | VM_OP_WRITES | VM_OP_API,
	  .lock = VM_LOCK_VM,
	  .run = op_complete },
	{ .name = "create",
	  .args = VM_ARGS({ "name", VM_ARG_TEXT, VM_ARG_MAIN, "NAME", NULL },
			  { "dir", VM_ARG_DIRECTORY, VM_ARG_REQUIRED | VM_ARG_WRITTEN, NULL, NULL },
			  { "system_image", VM_ARG_PATH, VM_ARG_LOCAL, NULL, NULL },
			  { "disks", VM_ARG_ARRAY, 0, NULL, NULL }, { "memory", VM_ARG_MIB, 0, NULL, NULL },
			  { "cpus", VM_ARG_NUMBER, 0, NULL, NULL }, { "adapter", VM_ARG_TEXT, 0, NULL, NULL },
			  { "guest_os", VM_ARG_TEXT, 0, NULL, NULL }, { "network", VM_ARG_FLAG, 0, NULL, NULL },
			  { "set", VM_ARG_SET, 0, NULL, NULL }, { "register", VM_ARG_FLAG, 0, NULL, NULL },
			  VM_ARG("path", VM_ARG_PATH, VM_ARG_WRITTEN), VM_ARG("incomplete", VM_ARG_FLAG, 0),
			  VM_PLACE_ARGS),
	  .flags = VM_OP_CHANGES | VM_OP_STANDALONE | VM_OP_API | VM_OP_INVENTORY,
	  .run = op_create },
};
VM_REGISTER(operations)

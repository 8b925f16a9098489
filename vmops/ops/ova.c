/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Imports and exports VMs as OVA files. */
#include <sys/stat.h>
#include <unistd.h>

#include "vmops/private.h"

static int fill(struct vm_call *c, const char *staged, void *unused)
{
	const struct snap_ova_params p = { .from = js_string(c->args, "file"),
					   .temp = staged,
					   .to = c->store,
					   .dir = staged,
					   .name = js_string(c->args, "name"),
					   .format = js_flag(c->args, "thick") ? SNAP_F_ZEROEDTHICK : SNAP_F_THIN,
					   .progress = c->progress,
					   .system = js_string(c->args, "system") };
	int r;

	(void)unused;
	if (mkdir(staged, 0755))
		return err_sys(c->err, errno, "cannot create %s", staged);
	vm_collect_warnings(c);
	r = snap_ova_import(&p, NULL, c->err);
	vm_collect_warnings(NULL);
	return r;
}

static int op_import(struct vm_call *c)
{
	const char *name = js_string(c->args, "name");
	char parent[PATH_MAX], vmx[PATH_MAX];

	return vm_check_new_name(c, name) ?: vm_resolve_dir(c, js_string(c->args, "dir"), parent) ?: vm_create_directory(c, parent, name, fill, NULL) ?: vm_register_new(c, path_format(vmx, "%s/%s/%s.vmx", parent, name, name), name);
}

static int op_export(struct vm_call *c)
{
	GUARD_AUTO struct vm_guard guard = { 0 };
	int r = vm_guard_take(c, &guard);

	if (!r && guard.sv)
		return err_set(c->err, ERR_BUSY, "cannot export %s: the VM is running; power it off, or export a clone",
			       c->vmx);
	if (r && r != -EROFS)
		return r;
	js_str(c->result, "file", js_string(c->args, "file"));
	vm_collect_warnings(c);
	r = snap_ova_export(c->store, c->vmx, js_string(c->args, "file"), c->progress, c->err);
	vm_collect_warnings(NULL);
	return r;
}

static const struct vm_op operations[] = {
	{ .name = "ova.import",
	  .summary = "create and register a VM from an OVA or OVF file",
	  .args = VM_ARGS({ "file", VM_ARG_PATH, VM_ARG_MAIN, "FILE", NULL },
			  { "name", VM_ARG_TEXT, VM_ARG_MAIN, "NAME", NULL },
			  { "dir", VM_ARG_DIRECTORY, VM_ARG_MAIN | VM_ARG_WRITTEN, "DATASTORE", NULL },
			  { "thick", VM_ARG_FLAG, 0, NULL, "allocate the disks in full" },
			  { "system", VM_ARG_TEXT, 0, "ID", "the VM to take from a package that has several" }),
	  .flags = VM_OP_CHANGES | VM_OP_STANDALONE | VM_OP_API | VM_OP_INVENTORY,
	  .output = "=vmx",
	  .run = op_import,
	  .recover = vm_recover_creation },
	{ .name = "ova.export",
	  .summary = "write a VM that is off to an OVA file",
	  .args = VM_ARGS(VM_TARGET, { "file", VM_ARG_PATH, VM_ARG_MAIN | VM_ARG_WRITTEN, "FILE", NULL }),
	  .flags = VM_OP_CHANGES | VM_OP_STANDALONE | VM_OP_API | VM_OP_CONFINED,
	  .host = VM_HOST_CALLER,
	  .lock = VM_LOCK_VM,
	  .run = op_export },
};
VM_REGISTER(operations)

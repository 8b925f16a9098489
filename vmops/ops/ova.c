/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Exports a VM as an OVA file. */
#include "vmops/private.h"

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
	{ .name = "ova.export",
	  .summary = "write a VM that is off to an OVA file",
	  .args = VM_ARGS(VM_TARGET, { "file", VM_ARG_PATH, VM_ARG_MAIN | VM_ARG_WRITTEN, "FILE", NULL }),
	  .flags = VM_OP_CHANGES | VM_OP_STANDALONE | VM_OP_API | VM_OP_CONFINED,
	  .host = VM_HOST_CALLER,
	  .lock = VM_LOCK_VM,
	  .run = op_export },
};
VM_REGISTER(operations)

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Extends a disk, also while a guest uses it. */
#include <stdlib.h>
#include <string.h>

#include "vmops/private.h"

/* Finds the supervisor to which @daemon serves the disk @path.  A .vmx on the same volume is named relative to it. */
static struct ctl_client *find_user(struct vm_call *c, struct ctl_client *daemon, const char *path)
{
	const char *mountpoint = js_string(ctl_greeting(daemon), "mountpoint") ?: "", *vmx;
	json_auto_t *reply = NULL;
	char full[PATH_MAX];
	json_t *export;
	size_t i;

	(void)ctl_call(daemon, "exports", NULL, -1, NULL, &reply, NULL);
	json_array_foreach(json_object_get(reply, "exports"), i, export)
		if (js_is(export, "disk", path) && (vmx = js_string(export, "vmx")) != NULL)
			return supervisor_find(c->env, path_format(full, "%s%s", mountpoint, vmx))
				       ?: supervisor_find(c->env, vmx);
	return NULL;
}

static void note_thick_size(void *bytes, const struct snap_extent_info *x)
{
	if (!x->thin && !x->parent && !x->mapping)
		*(uint64_t *)bytes = x->disk_bytes;
}

int vm_extend_disk(struct vm_call *c, const char *path, uint64_t bytes)
{
	json_auto_t *args = json_pack("{s:s, s:I}", "action", "extend", "size", (json_int_t)bytes), *reply = NULL;
	CTL_AUTO struct ctl_client *daemon = NULL, *sv = NULL;
	SNAP_SPACE_AUTO struct snap_space *space = NULL;
	uint64_t thick_bytes = bytes;
	char real[PATH_MAX];
	int r;

	if (!realpath(path, real) || mnt_find(real, c->env->control_dirs, &daemon))
		return err_set(c->err, ERR_NOT_FOUND, "%s is not a disk on a mounted datastore", path);
	js_str(args, "path", mnt_below(daemon, real));
	/* Afterwards, a disk with a snapshot has another name. */
	sv = c->vmx ? supervisor_find(c->env, c->vmx) : find_user(c, daemon, mnt_below(daemon, real));
	(void)snap_disk_read_extents(c->store, real, note_thick_size, &thick_bytes, NULL);
	r = snap_space_claim(c->store, real, bytes - min_u64(bytes, thick_bytes), &space, c->err);
	if (!r)
		r = ctl_call(daemon, "disk", args, -1, c->progress, &reply, c->err);
	if (r)
		return r;
	/* The supervisor would also notice by itself, but only after this command has returned. */
	if (sv && supervisor_call(c, sv, "resize", NULL))
		vm_warn(c, "the disk was extended, but the guest does not know yet: %s", c->err->msg);
	return 0;
}

static int op_extend(struct vm_call *c)
{
	const char *node = js_string(c->args, "disk");
	const uint64_t bytes = js_number(c->args, "size");
	MACHINE_AUTO struct hv_machine *m = NULL;
	GUARD_AUTO struct vm_guard guard = { 0 };
	DICT_AUTO struct dict *config = NULL;
	const struct hv_drive *d;
	int r = vm_guard_take(c, &guard);

	if (!r)
		r = hv_dict_read(c->vmx, &config, c->err);
	if (!r)
		r = vm_check_expected(c, config);
	if (!r)
		r = hv_machine_load(c->vmx, c->store, &m, c->err);
	if (r)
		return r;
	d = hv_machine_drive(m, node);
	if (!d || d->kind != HV_DRIVE_DISK)
		return err_set(c->err, ERR_NOT_FOUND, "the VM has no disk %s; see 'hv status'", node);
	js_str(c->result, "disk", d->node);
	js_u64(c->result, "bytes", bytes);
	r = vm_datastore_require(c->env, d->path, c->err);
	if (!r)
		r = vm_quota_claim_disk(c, d->path, bytes);
	if (r)
		return r;
	if (guard.sv)
		r = vm_extend_disk(c, d->path, bytes);
	else
		r = snap_disk_extend(c->store, d->path, bytes, false, c->progress, c->err);
	vm_quota_settle(c, c->vmx);
	return r;
}

static const struct vm_op operations[] = {
	{ .name = "extend",
	  .summary = "increase the size of a VM's disk, such as scsi0:0, also while the VM runs",
	  .args = VM_ARGS(VM_TARGET, { "disk", VM_ARG_TEXT, VM_ARG_MAIN, "NODE", NULL },
			  { "size", VM_ARG_BYTES, VM_ARG_MAIN, "SIZE", NULL }, VM_EXPECT_ARG),
	  .flags = VM_OP_CHANGES | VM_OP_WRITES | VM_OP_STANDALONE | VM_OP_API | VM_OP_CONFINED,
	  .lock = VM_LOCK_VM,
	  .run = op_extend },
};
VM_REGISTER(operations)

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Frees an instantly restored VM from a damaged backup.  The list of damaged ranges stays with the VM's files. */
#include "backup/restore/restore.h"
#include "backup/worker.h"

#define REPORT_SUFFIX ".salvaged"
#define SHOWN_BYTES 4096u

void backup_salvage_report(struct vm_call *c, const char *vmx)
{
	MEM_AUTO char *report = hv_sibling_path(vmx, REPORT_SUFFIX);
	char text[SHOWN_BYTES];
	const char *line = read_text(report ?: "", text, sizeof(text));
	const bool damaged = !report || !access(report, F_OK) || errno != ENOENT;

	js_bool(c->result, "damaged", damaged);
	for (const char *end; (end = strchr(line, '\n')) != NULL; line = end + 1)
		vm_warn(c, "%.*s", (int)(end - line), line);
	if (damaged)
		vm_warn(c, "%s lists all ranges that may be wrong; check the guest's filesystems", report ?: vmx);
}

static int salvage_disk(struct vm_call *c, const char *disk)
{
	MEM_AUTO char *dir = NULL, *report = hv_sibling_path(c->vmx, REPORT_SUFFIX);
	const int r = snap_instant_source(c->store, disk, &dir, c->err);

	if (r)
		return r;
	return backup_work_on_set(c, dir, "worker.backup-salvage",
				  json_pack("{s:s, s:s}", "path", disk, "report", report));
}

static int op_salvage(struct vm_call *c)
{
	LOCK_AUTO struct hv_lock *off = NULL;
	json_auto_t *disks = json_array();
	int r = backup_instant_disks(c, disks);

	if (r || !json_array_size(disks))
		return r;
	r = hv_lock_take(c->vmx, &off, c->err);
	if (r == -EBUSY)
		return err_set(c->err, ERR_BUSY, "cannot salvage the disks: the VM is running; power it off first");
	for (size_t i = 0; i < json_array_size(disks) && !r; i++)
		r = salvage_disk(c, json_string_value(json_array_get(disks, i)));
	return r;
}

static int op_salvage_here(struct vm_call *c)
{
	return snap_instant_salvage(c->store, js_string(c->args, "path"), js_string(c->args, "report"), c->progress,
				    c->err);
}

static const struct vm_op operations[] = {
	{ .name = "restore.salvage",
	  .args = VM_ARGS(VM_TARGET),
	  .flags = VM_OP_CHANGES | VM_OP_WRITES,
	  .lock = VM_LOCK_VM,
	  .run = op_salvage },
	{ .name = "worker.backup-salvage",
	  .args = VM_ARGS(BACKUP_JOB_ARG, VM_ARG("path", VM_ARG_DISK, VM_ARG_REQUIRED),
			  VM_ARG("report", VM_ARG_PATH, VM_ARG_REQUIRED)),
	  .flags = VM_OP_CHANGES,
	  .run = op_salvage_here },
};
VM_REGISTER(operations)

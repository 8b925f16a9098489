/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Storage VMotion: moves a VM's disks, snapshots and configuration to another datastore.
 *
 * The disks move first, one by one, and the old .vmx follows each of them.  The VM is therefore complete after an
 * interruption, and the same command continues the move.  The .vmx moves last, and NAME.vmx.moved stands for it
 * until the inventory has the new path.
 *
 * A move can also take only some disks, with or without the configuration.
 *
 * After an interruption, vm_move_recover() leaves each disk with all its snapshots in one place.
 */
#include <unistd.h>

#include "vmops/files/move_selection.h"
#include "vmops/files/multi_writer.h"
#include "vmops/files/saved_memory.h"
#include "vmops/hv_live.h"
#include "vmops/ops/move/move.h"
#include "vmops/recover.h"

static bool has_to_move(const struct move *v, const struct hv_drive *drive)
{
	return drive->kind == HV_DRIVE_DISK && !vm_move_target_has(&v->to, drive->path);
}

static int check_disks(struct move *v)
{
	struct vm_call *c = v->c;
	struct hv_live live = { 0 };
	int r = v->guard.sv ? hv_live_open(&live, c->env->control_dirs, c->vmx, c->err) : 0;

	if (r == -ENOENT)
		r = err_set(c->err, ERR_REFUSED, "it runs outside a datastore; power it off first");
	for (size_t i = 0; i < v->m->n_drives && !r; i++) {
		const struct hv_drive *drive = &v->m->drives[i];

		if (!has_to_move(v, drive))
			continue;
		r = snap_move_check(c->store, drive->path, v->guard.sv != NULL, c->err);
		if (!r && v->guard.sv)
			r = hv_live_check_disk(&live, drive->path, c->err);
	}
	hv_live_close(&live);
	if (r)
		err_wrap(c->err, "cannot move the VM");
	return r;
}

static int check_unshared(struct move *v)
{
	json_auto_t *paths = json_object();

	for (const struct vm_file_entry *f = v->to.files.entry; f < v->to.files.entry + v->to.files.n; f++)
		if (f->kind > VM_FILE_CONFIG && f->kind <= VM_FILE_DATA && !f->borrowed &&
		    !vm_move_target_has(&v->to, f->path) && !(f->kind == VM_FILE_STATE && v->to.keeps_config))
			json_object_set_nocheck(paths, f->path, json_null());
	return vm_files_check_unshared(v->c, paths, "cannot move the VM with");
}

static int claim_space(struct move *v)
{
	json_auto_t *placed = json_object();
	char prefix[PATH_MAX];
	uint64_t bytes = v->to.keeps_config ? 0 : vm_move_state_bytes(&v->to.files);
	int r;

	for (const struct vm_file_entry *f = v->to.files.entry; f < v->to.files.entry + v->to.files.n; f++)
		if (vm_move_target_has(&v->to, f->path))
			json_object_set_nocheck(placed, f->path, json_true());
	bytes += vm_move_disk_bytes(v->c, &v->to.files, placed);
	r = snap_space_claim(v->c->store, path_format(prefix, "%s/", v->to.dir), bytes, &v->space, v->c->err);
	if (r)
		err_wrap(v->c->err, "cannot move the VM");
	return r;
}

/* The reader would keep the old files from being removed. */
static int check_unread(struct move *v)
{
	struct snap_vm *vm = NULL;
	int r = snap_vm_open(v->c->store, v->c->vmx, 0, &vm, v->c->err);

	for (size_t i = 0; !r && i < snap_vm_count(vm); i++)
		if (snap_vm_is_read(vm, i, NULL) == -EBUSY)
			r = err_set(
				v->c->err, ERR_BUSY,
				"cannot move the VM: a backup or a clone is reading it; try again when that has ended");
	snap_vm_close(vm);
	return r;
}

static void warn_about_disks(const struct move *v)
{
	VM_DATASTORES_AUTO struct vm_datastores *all = vm_datastores_survey(v->c->env, NULL);
	const struct vm_datastore_state *home = vm_datastores_at(all, v->c->vmx),
					*to = vm_datastores_at(all, v->to.dir);
	const struct vm_file_entry *own = NULL;

	for (const struct vm_file_entry *f = v->to.files.entry; f < v->to.files.entry + v->to.files.n; f++) {
		const struct vm_datastore_state *at = vm_datastores_at(all, f->path);

		if (f->kind != VM_FILE_DISK || !*f->node)
			continue;
		if (f->borrowed && own)
			vm_warn(v->c, "%s is no longer a linked clone: it has a copy of its parent's data", own->node);
		if (f->borrowed || vm_move_target_has(&v->to, f->path)) {
			own = NULL;
			continue;
		}
		if (!v->to.staying && at && at != home && at != to && !(own && str_equal(own->node, f->node)))
			vm_warn(v->c, "%s was on the separate datastore %s, and has moved too", f->node, at->name);
		own = f;
	}
}

/* A move that has begun must be able to end. */
static int claim_datastore(struct move *v)
{
	VM_CHARGE_AUTO struct vm_charge more = { 0 };

	if (js_flag(v->c->args, "resume"))
		return 0;
	vm_charge_add_place(v->c->env, &more, v->to.dir);
	return vm_quota_claim(v->c, &more);
}

static void explain_failure(const struct move *v, int r)
{
	const struct err cause = *v->c->err;

	if (r == -ENOSPC || r == -EDQUOT)
		err_set(v->c->err, cause.cause,
			"cannot move the VM to %s: a datastore is full (%s); "
			"free some space, or choose another datastore",
			v->to.dir, cause.msg);
	else
		err_wrap(v->c->err, "cannot move the VM");
}

static int prepare_destination(struct move *v)
{
	struct vm_call *c = v->c;
	int r;

	if (v->guard.sv && !c->store->ops->on_volume(c->store, v->to.dir))
		return err_set(c->err, ERR_REFUSED, "%s is not a VMFS datastore; power the VM off to move it there",
			       js_string(c->args, "dir"));
	r = check_disks(v);
	if (!r && v->to.staying)
		r = check_unread(v);
	if (!r)
		r = check_unshared(v);
	if (!r)
		r = claim_space(v);
	if (!r)
		r = claim_datastore(v);
	if (r)
		return r;
	r = vm_move_target_create(&v->to);
	if (r) {
		(void)rmdir(v->to.dir);
		explain_failure(v, r);
		return r;
	}
	vm_intent_write(c, vm_move_target_intent(&v->to));
	return 0;
}

/* ---- disks ---- */

static int on_moved(void *ctx, const char *path, struct err *err)
{
	struct move *v = ctx;
	MEM_AUTO char *name = config_file_name(v->c->store, v->c->vmx, path);
	char key[PATH_MAX];

	return name ? config_set(v->c->store, v->c->vmx, path_format(key, "%s.fileName", v->node), name, err)
		    : err_set(err, ERR_NOMEM, "move");
}

static int run_job(struct move *v, struct snap_job *job)
{
	const struct snap_fold_moved moved = { on_moved, v };
	const int r = snap_job_run(job, "move", v->c->progress, v->c->err);

	if (r) {
		snap_job_abort(job);
		return r;
	}
	return snap_job_end(job, &moved, NULL, v->c->err);
}

static int move_disk(struct move *v, const struct hv_drive *drive)
{
	struct vm_call *c = v->c;
	struct snap_disk *d = NULL;
	struct snap_job *job;
	struct hv_live live;
	char path[PATH_MAX];
	MEM_AUTO char *dir = path_dirname(vm_move_target_of(&v->to, drive->path, path));
	int r, e;

	if (!dir)
		return err_set(c->err, ERR_NOMEM, "move");
	if (v->guard.sv) {
		r = hv_live_open(&live, c->env->control_dirs, c->vmx, c->err);
		live.runs = true;
		live.progress = c->progress;
		if (!r)
			r = hv_live_move(&live, drive->path, dir, c->err);
		hv_live_close(&live);
		return r;
	}
	v->node = drive->node;
	r = snap_disk_open(c->store, drive->path, SNAP_OPEN_WRITE, &d, c->err);
	if (r)
		return r;
	snap_disk_keep_id(d);
	r = snap_move_begin(d, c->store, dir, c->progress, &job, c->err);
	if (!r)
		r = run_job(v, job);
	e = snap_disk_close(d, r ? NULL : c->err);
	if (!r)
		r = e;
	if (!r)
		r = snap_vm_has_moved(c->store, c->vmx, c->err);
	return r;
}

/* ---- the operation ---- */

static void give_up(struct move *v, int r)
{
	if (vm_move_target_withdraw(&v->to)) {
		vm_intent_remove(v->c);
		explain_failure(v, r);
		return;
	}
	if (r == -ENOSPC || r == -EDQUOT)
		explain_failure(v, r);
	move_tell_supervisor(v->c);
	snap_report_partial(v->c->err, "the move is incomplete but the VM is intact; repeat the command to continue");
}

static int move_vm(struct move *v)
{
	int r = 0;

	saved_memory_unseal(v->c->store, v->c->vmx);
	for (size_t i = 0; i < v->m->n_drives && !r; i++)
		if (has_to_move(v, &v->m->drives[i]))
			r = move_disk(v, &v->m->drives[i]);
	if (!r)
		r = move_branches(v);
	if (!r && !v->to.keeps_config)
		r = move_configuration(v);
	if (r || v->to.keeps_config)
		saved_memory_seal(v->c->store, v->c->vmx);
	if (r) {
		give_up(v, r);
		return r;
	}
	warn_about_disks(v);
	if (v->to.keeps_config) {
		move_tell_supervisor(v->c);
		vm_move_target_remove_sources(&v->to);
		vm_move_target_close(&v->to);
		vm_intent_remove(v->c);
		return 0;
	}
	(void)hv_sync_parent(v->c->vmx, NULL); /* or a power cut could leave two VMs with the same disks */
	js_str(v->c->result, "vmx", v->to.vmx);
	vm_delete_disks(v->c, v->branches);
	vm_move_target_remove_sources(&v->to);
	move_leave_old_files(v);
	vm_guard_release(&v->guard);
	vm_unlock_changes(v->c);
	return vm_complete_move(v->c, v->to.vmx);
}

/* To empty a datastore, a command must be able to name every VM, again and again. */
static int refuse_idle_move(const struct move *v)
{
	struct vm_call *c = v->c;

	if (js_string(c->args, "from"))
		return 0;
	(void)err_set(c->err, ERR_EXISTS, "%s already in %s",
		      json_object_get(c->args, "disks") ? "the disks are" : "the VM is", v->to.dir);
	c->err->errnum = EALREADY; /* by which a batch tells it from a name that is taken */
	return -EALREADY;
}

static int move_selection(struct move *v)
{
	int r;

	js_str(v->c->result, "vmx", v->c->vmx);
	if (vm_move_target_is_reached(&v->to))
		return refuse_idle_move(v);
	r = multi_writer_refuse(v->m, "move", "remove that disk from the VM first", v->c->err);
	/* Any host may have to recover the VM. */
	if (!r && (js_string(v->c->args, "from") || json_object_get(v->c->args, "disks")))
		r = vm_capability_require(v->c->env, VM_CAP_MOVE_DISKS, "a move of single disks", v->c->err);
	if (!r)
		r = prepare_destination(v);
	if (!r)
		r = move_vm(v);
	return r;
}

static int op_move(struct vm_call *c)
{
	json_auto_t *branches = json_object();
	struct move v = { .c = c, .branches = branches };
	int r = vm_guard_take(c, &v.guard);

	if (!r)
		r = hv_machine_load(c->vmx, c->store, &v.m, c->err);
	if (!r)
		r = vm_move_target_choose(c, v.m, &v.to);
	if (!r)
		r = move_selection(&v);
	snap_space_release(&v.space);
	vm_files_free(&v.files);
	vm_move_target_free(&v.to);
	hv_machine_free(v.m);
	vm_guard_release(&v.guard);
	vm_quota_settle(c, r || v.to.keeps_config ? c->vmx : v.to.vmx);
	return r;
}

static int recover(struct vm_call *c)
{
	json_auto_t *result = NULL;
	json_t *args = json_deep_copy(c->args);
	int r;

	js_bool(args, "resume", true);
	r = vm_run_anywhere(c, "move", args, &result);
	json_object_update(c->result, result);
	return r == -EEXIST ? -EINTR : r;
}

static const struct vm_op operations[] = {
	{ .name = "move",
	  .summary = "move a VM or some of its disks to another datastore (Storage VMotion)",
	  .args = VM_ARGS(VM_TARGET, { "dir", VM_ARG_DIRECTORY, VM_ARG_MAIN | VM_ARG_WRITTEN, "DATASTORE", NULL },
			  { "disks", VM_ARG_NAMES, 0, "NODE,...", "move only these disks, such as scsi0:1" },
			  { "with_config", VM_ARG_FLAG, 0, NULL, "with --disks: also move the configuration" },
			  { "from", VM_ARG_DIRECTORY, 0, "DATASTORE", "move only what needs this datastore" },
			  /* Only continues a move that has begun. */
			  { "resume", VM_ARG_FLAG, VM_ARG_LOCAL, NULL, NULL }),
	  .flags = VM_OP_CHANGES | VM_OP_WRITES | VM_OP_STANDALONE | VM_OP_API | VM_OP_CONFINED,
	  .lock = VM_LOCK_VM,
	  .output = "=vmx",
	  .run = op_move,
	  .recover = recover },
};
VM_REGISTER(operations)

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * hv prepare: converts a guest under a snapshot, and tests its boot.  What an interruption leaves says how to undo it:
 *
 *	KEY_PREPARING is set			the disks may be half converted: revert, which also removes the key
 *	the description is UNFINISHED		the snapshot is no longer needed: delete it
 */
#include <string.h>

#include "vmops/ops/boot/sandbox.h"

#define UNFINISHED "temporary, for 'hv prepare'"
#define FINISHED "before 'hv prepare'"

/* The snapshots that are called PREPARE_SNAPSHOT, by their IDs.  0: there is none. */
struct traces {
	uint32_t pending;    /* KEY_PREPARING names it */
	uint32_t unfinished; /* may be the same */
	uint32_t any;
};

static int find_traces(struct vm_call *c, struct traces *t)
{
	DICT_AUTO struct dict *config = NULL;
	struct snap_vm *vm = NULL;
	struct snap_vm_info info;
	int r = hv_dict_read(c->vmx, &config, c->err);

	if (!r)
		r = snap_vm_open(c->store, c->vmx, 0, &vm, c->err);
	if (r)
		return r;
	*t = (struct traces){ .pending = vm_prepare_pending(vm, config) };
	for (size_t i = 0; i < snap_vm_count(vm); i++) {
		snap_vm_info(vm, i, &info);
		if (strcmp(info.name, PREPARE_SNAPSHOT) != 0)
			continue;
		t->any = info.uid;
		if (strcmp(info.description, UNFINISHED) == 0)
			t->unfinished = info.uid;
	}
	snap_vm_close(vm);
	return 0;
}

/* Without progress, so that a cancellation does not cancel the way back.  @description may be NULL. */
static int change_snapshot(struct vm_call *c, const char *operation, uint32_t id, const char *description)
{
	json_t *args = json_pack("{s:o, s:I, s:s*}", "vm", json_string_nocheck(c->vmx), "id", (json_int_t)id,
				 "description", description);

	return vm_run(c->env, operation, args, NULL, NULL, c->err);
}

static int read_saved_config(struct vm_call *c, uint32_t id, struct dict **saved)
{
	struct snap_vm *vm = NULL;
	int r = snap_vm_open(c->store, c->vmx, 0, &vm, c->err);

	if (!r)
		r = snap_vm_saved_config(vm, id, saved, c->err);
	snap_vm_close(vm);
	if (!r && !*saved)
		r = err_set(c->err, ERR_NOT_FOUND, "snapshot %u has lost its settings; revert to it or delete it", id);
	return r;
}

/* A start can come before KEY_PREPARING is set. */
static int check_not_started(struct vm_call *c, const struct dict *saved)
{
	DICT_AUTO struct dict *config = NULL;
	const int r = hv_dict_read(c->vmx, &config, c->err);

	if (r)
		return r;
	if (vm_is_wanted_on(config) || strcmp(dict_get(config, KEY_RUN) ?: "", dict_get(saved, KEY_RUN) ?: "") != 0)
		return err_set(c->err, ERR_REFUSED, "the VM was started after the snapshot \"" PREPARE_SNAPSHOT "\"");
	return 0;
}

/* ---- the way back ---- */

/* The guest has not run since the snapshot, so it must not be told of a rollback. */
static int keep_generation(struct vm_call *c, const struct dict *saved)
{
	json_auto_t *settings = json_object();

	settings_set(settings, "", SNAP_KEY_GENID, dict_get(saved, SNAP_KEY_GENID));
	settings_set(settings, "", SNAP_KEY_GENID_HIGH, dict_get(saved, SNAP_KEY_GENID_HIGH));
	return settings_save(settings, c->store, c->vmx, c->err);
}

static int revert(struct vm_call *c, uint32_t id)
{
	DICT_AUTO struct dict *saved = NULL;
	int r = read_saved_config(c, id, &saved);

	if (r)
		return r;
	r = check_not_started(c, saved);
	if (r) {
		err_wrap(c->err, "revert to the snapshot yourself, or delete it to keep the guest's newer data");
		return r;
	}
	r = change_snapshot(c, "snapshot.rename", id, UNFINISHED);
	if (!r)
		r = change_snapshot(c, "snapshot.revert", id, NULL);
	if (!r)
		r = keep_generation(c, saved);
	return r;
}

/* Does nothing unless a preparation has failed or was interrupted. */
static int undo(struct vm_call *c)
{
	struct traces t;
	int r = find_traces(c, &t);

	if (!r && t.pending)
		r = vm_boot_test_discard_abandoned(c);
	if (!r && t.pending)
		r = revert(c, t.pending);
	if (!r && (t.pending || t.unfinished))
		r = change_snapshot(c, "snapshot.delete", t.pending ?: t.unfinished, NULL);
	return r;
}

/* Always returns an error, which says why the preparation failed and what became of the VM. */
static int roll_back(struct vm_call *c, int failure)
{
	const struct err cause = *c->err;
	int r;

	(void)progress_report(c->progress, "revert", 0, 0, "");
	r = undo(c);
	if (r) {
		snap_report_partial(c->err, "the revert is incomplete, and the next 'hv prepare' continues it");
		err_wrap(c->err, "%.300s", cause.msg);
		return r;
	}
	*c->err = cause;
	err_wrap(c->err, "the preparation was reverted");
	return failure;
}

/* ---- the way forward ---- */

static int check_vm(struct vm_call *c)
{
	MACHINE_AUTO struct hv_machine *m = NULL;
	GUARD_AUTO struct vm_guard guard = { 0 };
	struct traces t;
	int r = vm_prepare_take(c, &guard, &m);

	if (!r)
		r = find_traces(c, &t);
	if (r)
		return r;
	if (t.any)
		return err_set(c->err, ERR_EXISTS,
			       "the VM was prepared before; to repeat that, first use "
			       "'hv snapshot delete VM " PREPARE_SNAPSHOT "'");
	/* A copy of a VM can have the key without the snapshot. */
	return config_set(c->store, c->vmx, KEY_PREPARING, NULL, c->err);
}

static int mark(struct vm_call *c, uint32_t id)
{
	MACHINE_AUTO struct hv_machine *m = NULL;
	GUARD_AUTO struct vm_guard guard = { 0 };
	DICT_AUTO struct dict *saved = NULL;
	json_auto_t *settings = json_object();
	int r = vm_prepare_take(c, &guard, &m);

	if (!r)
		r = read_saved_config(c, id, &saved);
	if (!r)
		r = check_not_started(c, saved);
	if (r)
		return r;
	settings_number(settings, KEY_PREPARING, id);
	return settings_save(settings, c->store, c->vmx, c->err);
}

static int take_snapshot(struct vm_call *c, uint32_t *id)
{
	json_t *args = json_pack("{s:o, s:s, s:s}", "vm", json_string_nocheck(c->vmx), "name", PREPARE_SNAPSHOT,
				 "description", UNFINISHED);
	json_auto_t *taken = NULL;
	const int r = vm_run(c->env, "snapshot.create", args, c->progress, &taken, c->err);

	*id = (uint32_t)js_number(taken, "id");
	return r;
}

static int test_boot(struct vm_call *c, struct vm_boot_result *boot)
{
	const struct vm_boot_params params = { .timeout_s =
						       (unsigned)min_u64(js_number(c->args, "timeout"), UINT_MAX) };
	const int r = vm_boot_test_overlay(c, &params, boot);

	if (r) {
		err_wrap(c->err, "cannot test the boot");
		return r;
	}
	if (boot->verdict == VM_BOOT_FAILED)
		return err_set(c->err, ERR_CHILD, "the converted guest does not boot: %s", boot->evidence);
	return 0;
}

static int convert_and_test(struct vm_call *c, uint32_t id, struct vm_boot_result *boot)
{
	int r = mark(c, id);

	if (!r)
		r = vm_prepare_guest(c);
	if (!r)
		r = test_boot(c, boot);
	if (!r)
		r = change_snapshot(c, "snapshot.rename", id, FINISHED);
	if (!r)
		r = config_set(c->store, c->vmx, KEY_PREPARING, NULL, c->err);
	return r;
}

static void report(struct vm_call *c, uint32_t id, const struct vm_boot_result *boot)
{
	js_str(c->result, "verdict", boot->verdict == VM_BOOT_SUCCEEDED ? "boots" : "unknown");
	json_object_set_new(c->result, "evidence", js_utf8(boot->evidence));
	js_u64(c->result, "snapshot", id);
	if (boot->verdict != VM_BOOT_SUCCEEDED)
		vm_warn(c, "the guest is converted, but its boot is unproven; start it, and look at its screen");
	vm_warn(c, "virt-v2v removes VMware Tools, and installs qemu-guest-agent at the next boot with a network");
	vm_warn(c, "go back with 'hv snapshot revert VM " PREPARE_SNAPSHOT "', "
		   "or keep the result with 'hv snapshot delete VM " PREPARE_SNAPSHOT "'");
}

static int op_prepare(struct vm_call *c)
{
	struct vm_boot_result boot = { 0 };
	uint32_t id = 0;
	int r = undo(c);

	if (r) {
		err_wrap(c->err, "cannot undo an interrupted 'hv prepare'");
		return r;
	}
	r = vm_prepare_check_installed(c->err);
	if (!r)
		r = check_vm(c);
	if (r) {
		char name[PATH_MAX];

		err_wrap(c->err, "cannot prepare %s", vm_shown_name(c->env, js_string(c->args, "vm"), name));
		return r;
	}
	r = take_snapshot(c, &id);
	if (!r)
		r = convert_and_test(c, id, &boot);
	if (r)
		return roll_back(c, r);
	report(c, id, &boot);
	return 0;
}

static int recover(struct vm_call *c)
{
	vm_sandbox_remove_abandoned();
	return vm_run_anywhere(c, "prepare.undo", json_pack("{s:s}", "vm", js_string(c->args, "vm")), NULL) ?: -EINTR;
}

static const struct vm_op operations[] = {
	{ .name = "prepare",
	  .summary = "give a guest virtio boot drivers with virt-v2v, and test its boot\n\n"
		     "The VM must be off.  The conversion also removes VMware Tools.  It is reverted if it fails.",
	  .args = VM_ARGS(
		  VM_TARGET, { "timeout", VM_ARG_NUMBER, 0, "SECONDS", "time for the guest to boot (default: 300)" },
		  { "root", VM_ARG_TEXT, 0, "DEVICE", "the root filesystem, if the guest has several systems" }),
	  .flags = VM_OP_CHANGES | VM_OP_WRITES | VM_OP_STANDALONE | VM_OP_API | VM_OP_CONFINED | VM_OP_PRIVATE,
	  .lock = VM_LOCK_VM,
	  .output = "Verdict=verdict Evidence=evidence Snapshot=snapshot",
	  .run = op_prepare,
	  .recover = recover },
	{ .name = "prepare.undo",
	  .args = VM_ARGS(VM_TARGET),
	  .flags = VM_OP_CHANGES | VM_OP_WRITES | VM_OP_UNRECORDED,
	  .lock = VM_LOCK_VM,
	  .run = undo },
};
VM_REGISTER(operations)

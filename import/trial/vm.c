/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The trial of one VM. */
#include <stdio.h>
#include <sys/mount.h>
#include <unistd.h>

#include "common/tree.h"
#include "import/trial/trial.h"

#define AFTER_PREPARE "after the move, give the guest its boot drivers with 'hv prepare'"

static const char *remedy_for(enum vm_boot_sign sign)
{
	switch (sign) {
	case VM_SIGN_NONE:
		return "judge by the screenshot; if the guest was still booting, raise --timeout";
	case VM_SIGN_POWER_OFF:
	case VM_SIGN_PASSPHRASE:
		return "start it with 'hv start --overlay', and watch its console";
	case VM_SIGN_NO_START:
		return "correct what the error names";
	case VM_SIGN_CRASH:
		return "start it with 'hv start --overlay', and read 'hv log'";
	case VM_SIGN_NO_BOOT_DEVICE:
		return "if it boots on ESXi, compare its firmware and boot order; a trial cannot boot from the network";
	case VM_SIGN_SIGNATURE:
		return "install a boot loader that Microsoft has signed, or turn Secure Boot off with 'hv set'";
	case VM_SIGN_LOADER:
		return "if it boots on ESXi, name its boot disk in bios.hddOrder; otherwise repair the boot loader";
	case VM_SIGN_NO_ROOT:
		return AFTER_PREPARE;
	case VM_SIGN_EMERGENCY:
		return "look for a disk that the guest names by its ID or path, as in /etc/fstab, "
		       "and use UUID= instead";
	case VM_SIGN_PANIC:
	case VM_SIGN_RESETS:
		return "see the findings; if the guest lacks the driver of its disk adapter, use 'hv prepare'";
	default:
		return NULL;
	}
}

int trial_clean_directory(const struct vm_call *c, const char *dir, struct err *err)
{
	char path[PATH_MAX];
	int r = vm_boot_test_discard(c, path_format(path, "%s/overlay", dir), err);

	if (r)
		return r;
	(void)umount2(path_format(path, "%s/files", dir), MNT_DETACH | UMOUNT_NOFOLLOW);
	r = tree_remove(dir);
	return r && r != -ENOENT ? err_sys(err, -r, "cannot remove %s", dir) : 0;
}

static void decide(struct trial_vm *vm, enum trial_verdict verdict, const char *evidence, const char *remedy)
{
	vm->verdict = verdict;
	snprintf(vm->evidence, sizeof(vm->evidence), "%s", evidence);
	vm->remedy = remedy;
}

static struct vm_boot_params boot_params(const struct trial_vm *vm, const char *overlay, const char *screenshot)
{
	return (struct vm_boot_params){ .timeout_s = (unsigned)js_number(vm->t->c->args, "timeout"),
					.screenshot = screenshot,
					.dir = overlay };
}

/* Drivers cannot help a guest that has not reached its kernel. */
static bool may_lack_drivers(enum vm_boot_sign sign)
{
	return sign == VM_SIGN_NO_ROOT || sign == VM_SIGN_PANIC || sign == VM_SIGN_EMERGENCY || sign == VM_SIGN_RESETS;
}

/* Unless this boot succeeds, the first one has the verdict and the screenshot. */
static int boot_prepared(struct trial_vm *vm, const char *overlay, const char *screenshot)
{
	char second[PATH_MAX];
	struct vm_boot_params params = boot_params(vm, overlay, path_format(second, "%s/prepared.png", vm->dir));
	struct vm_boot_result boot;
	int r;

	params.change = vm_prepare_guest;
	r = vm_boot_test_overlay(&vm->c, &params, &boot);
	if (r == -EINTR)
		return r;
	snprintf(vm->preparation, sizeof(vm->preparation), "%s", r ? vm->err.msg : boot.evidence);
	if (r)
		vm->remedy = "correct what has kept 'hv prepare' from converting the guest, and try it again";
	else if (boot.verdict == VM_BOOT_FAILED)
		vm->remedy = "'hv prepare' does not help; see the findings, and correct the guest on ESXi";
	if (r || boot.verdict != VM_BOOT_SUCCEEDED)
		return 0;
	vm->verdict = TRIAL_PREPARED;
	vm->remedy = AFTER_PREPARE;
	(void)rename(second, screenshot);
	return 0;
}

static int boot(struct trial_vm *vm, const char *overlay, const char *screenshot)
{
	static const enum trial_verdict verdicts[] = { [VM_BOOT_UNKNOWN] = TRIAL_UNKNOWN,
						       [VM_BOOT_SUCCEEDED] = TRIAL_BOOTS,
						       [VM_BOOT_FAILED] = TRIAL_FAILS };
	const struct vm_boot_params params = boot_params(vm, overlay, screenshot);
	const int r = vm_boot_test_overlay(&vm->c, &params, &vm->boot);

	if (r)
		return r;
	decide(vm, verdicts[vm->boot.verdict], vm->boot.evidence, remedy_for(vm->boot.sign));
	if (js_flag(vm->t->c->args, "prepare") && may_lack_drivers(vm->boot.sign))
		return boot_prepared(vm, overlay, screenshot);
	return 0;
}

/* The error of the source comes first, because it explains that of the boot. */
static int boot_attached(struct trial_vm *vm, const char *overlay, const char *screenshot)
{
	const struct trial_source *source = vm->t->source;
	int r = source->attach ? source->attach(vm) : 0;
	struct err cause;

	if (!r && !source->attach)
		r = trial_check_confinement(vm); /* again: it may have waited long for memory */
	if (!r)
		r = boot(vm, overlay, screenshot);
	cause = vm->err;
	if (source->detach(vm))
		return -vm->err.errnum;
	vm->err = cause;
	return r;
}

/* The memory is claimed first, so that a snapshot at the source does not wait for it. */
static int judge(struct trial_vm *vm, const char *screenshot)
{
	char overlay[PATH_MAX], vmx[PATH_MAX], name[PATH_MAX];
	FD_AUTO int claim = -1;
	int r;

	if (vm->refusal.errnum) {
		decide(vm, TRIAL_FAILS, vm->refusal.msg, remedy_for(VM_SIGN_NO_START));
		return 0;
	}
	if (vm->obstacle.errnum) {
		vm->err = vm->obstacle;
		return -vm->err.errnum;
	}
	path_format(overlay, "%s/overlay", vm->dir);
	path_format(vmx, "%s/%s", overlay, vm_file(name, path_basename(vm->vmx), 0, ".vmx"));
	r = trial_claim_memory(vm, vmx, &claim);
	if (r)
		return r;
	if (trial_report_progress(vm->t))
		r = boot_attached(vm, overlay, screenshot);
	else
		r = err_set(&vm->err, ERR_INTERRUPTED, "cancelled");
	trial_release_memory(vm->t, &claim);
	return r;
}

/* A VM that was not tried is not saved, so that the next command tries it again. */
static json_t *find_result(struct trial_vm *vm)
{
	char screenshot[PATH_MAX];
	json_t *result;
	int r = mnt_store_host(vm->c.env->control_dirs, &vm->c.store, &vm->err);

	if (!r)
		r = vm_make_private_dir(vm->dir, &vm->err);
	if (!r)
		r = vm->t->source->examine(vm);
	result = r || vm->obstacle.errnum ? NULL : trial_result_load(vm);
	if (result)
		return result;
	(void)unlink(trial_path(screenshot, vm->t, vm->listed, ".json"));
	(void)unlink(trial_path(screenshot, vm->t, vm->listed, ".png"));
	if (!r)
		r = judge(vm, screenshot);
	if (r && !trial_report_progress(vm->t))
		return NULL;
	if (r) {
		decide(vm, TRIAL_NOT_TRIED, vm->err.msg,
		       r == -ENOSPC ? "the work directory is full; choose another with --work" : NULL);
		vm->boot = (struct vm_boot_result){ 0 };
		(void)unlink(screenshot);
	}
	result = trial_result_encode(vm);
	if (!r)
		(void)trial_result_save(vm, result, NULL); /* otherwise it is only tried again */
	return result;
}

static bool goes_on(void *ctx, const char *what, uint64_t done, uint64_t total, const char *unit)
{
	const struct trial_vm *vm = ctx;

	(void)what, (void)done, (void)total, (void)unit;
	return trial_report_progress(vm->t) && !trial_server_has_failed(vm);
}

json_t *trial_try(struct trial *t, json_t *listed)
{
	json_auto_t *findings = json_object(), *args = json_object();
	struct trial_vm vm = { .t = t, .listed = listed };
	const struct progress progress = { goes_on, &vm };
	json_t *result;

	trial_path(vm.dir, t, listed, "");
	js_str(args, "datastore", vm.dir);
	vm.c = (struct vm_call){ .env = t->c->env,
				 .op = t->c->op,
				 .args = args,
				 .result = findings,
				 .progress = &progress,
				 .err = &vm.err,
				 .vmx = vm.vmx };
	result = find_result(&vm);
	(void)trial_clean_directory(&vm.c, vm.dir, NULL); /* the next trial repeats it */
	mnt_view_end();
	import_plan_free(&vm.plan);
	dict_free(vm.config);
	json_decref(vm.hardware);
	snap_store_close(vm.c.store);
	return result;
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The throw-away overlay of a boot test. */
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/tree.h"
#include "vmops/private.h"

#define PRIVATE_DIR "boot-tests"
#define MAX_PRIVATE_DIRS 64u

/* Unlike the operation "delete", this reads no other VM, and cannot reach a file outside @dir. */
int vm_boot_test_discard(const struct vm_call *c, const char *dir, struct err *err)
{
	json_auto_t *names = list_directory(dir);
	char vmx[PATH_MAX];
	json_t *name;
	size_t i;
	int r;

	json_array_foreach(names, i, name) {
		path_format(vmx, "%s/%s", dir, json_string_value(name));
		if (!vm_is_config(vmx))
			continue;
		r = vm_run(c->env, "stop", json_pack("{s:o, s:b}", "vm", json_string_nocheck(vmx), "hard", true), NULL,
			   NULL, err);
		if (r && vm_is_supervised(c->env, vmx))
			return r;
		vm_clean_up(c->env, vmx);
		vm_run_dir_remove(c->env, vmx);
	}
	r = tree_remove(dir);
	return r && r != -ENOENT ? err_sys(err, -r, "cannot remove %s", dir) : 0;
}

int vm_boot_test_discard_abandoned(const struct vm_call *c)
{
	char path[PATH_MAX], parent[PATH_MAX];
	int r = 0;

	if (!realpath(path_format(path, "%s/" PRIVATE_DIR, c->env->state_dir), parent))
		return 0;
	for (unsigned n = 0; n < MAX_PRIVATE_DIRS && !r; n++) {
		LOCK_AUTO struct hv_lock *lock = NULL;

		if (!access(path_format(path, "%s/%u", parent, n), F_OK) && !hv_lock_take(path, &lock, NULL))
			r = vm_boot_test_discard(c, path, c->err);
	}
	return r;
}

/* The directories are used again, so each test removes what a killed one has left. */
static int take_private_dir(struct vm_call *c, char dir[PATH_MAX], struct hv_lock **lock)
{
	char parent[PATH_MAX], real[PATH_MAX];
	int r = vm_make_private_dir(path_format(parent, "%s/" PRIVATE_DIR, c->env->state_dir), c->err);

	if (!r)
		r = vm_resolve_dir(c, parent, real);
	if (r)
		return r;
	for (unsigned n = 0; n < MAX_PRIVATE_DIRS; n++) {
		r = hv_lock_take(path_format(dir, "%s/%u", real, n), lock, c->err);
		if (r != -EBUSY)
			return r;
	}
	return err_set(c->err, ERR_BUSY, "%u boot tests are running on this host; try again later", MAX_PRIVATE_DIRS);
}

static int boot_overlay(struct vm_call *c, const char *dir, const struct vm_boot_params *params,
			struct vm_boot_result *result)
{
	/* The original may hold its reservations, and other tests would compete for them. */
	json_auto_t *settings = json_pack("{s:n, s:n, s:n}", "sched.cpu.min", "sched.mem.min", "sched.mem.pin");
	struct vm_call overlay = *c;
	char vmx[PATH_MAX];
	int r = vm_overlay(c, dir, vmx);

	overlay.vmx = vmx;
	overlay.uid = NULL;
	overlay.lock = NULL;
	hv_settings_replace_aliases(settings);
	if (!r)
		r = settings_save(settings, c->store, vmx, c->err);
	if (!r && params->change)
		r = params->change(&overlay);
	if (!r)
		r = vm_boot_test(c, vmx, params, result);
	return r;
}

int vm_boot_test_overlay(struct vm_call *c, const struct vm_boot_params *params, struct vm_boot_result *result)
{
	LOCK_AUTO struct hv_lock *lock = NULL;
	char dir[PATH_MAX];
	struct err why;
	int r = 0;

	if (params->dir)
		path_format(dir, "%s", params->dir);
	else
		r = take_private_dir(c, dir, &lock);
	if (!r)
		r = vm_boot_test_discard(c, dir, c->err);
	if (r)
		return r;
	r = boot_overlay(c, dir, params, result);
	if (vm_boot_test_discard(c, dir, &why))
		vm_warn(c, "the overlay of the boot test remains: %s", why.msg);
	return r;
}

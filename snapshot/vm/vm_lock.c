/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Locks on the VM that owns a disk, and on snapshots that are being read. */
#include "snapshot/vm/vm.h"

int snap_vm_lock_of_disk(struct snap_store *s, const char *disk, const char *who, const struct progress *wait,
			 struct snap_vm_lock **l, struct err *err)
{
	MEM_AUTO char *dir = path_dirname(disk), *vmx = NULL;
	struct snap_anchor anchor;
	int r;

	snap_anchor_begin(&anchor, disk);
	if (dir)
		snap_store_claim(s, dir);
	vmx = vm_of_link(s, disk);
	r = vmx ? snap_vm_lock(s, vmx, who, wait, l, err) : 0;
	snap_anchor_end(&anchor);
	if (!vmx)
		*l = NULL;
	return r == -EBUSY || r == -EINTR ? r : 0;
}

/* ---- a snapshot that is read ---- */

/* Who deletes it looks whether it's kept after saying so, and we whether somebody says so after keeping it. */
static int is_there(const struct snap_vm *vm, uint32_t uid, struct err *err)
{
	struct snap_vm *now;
	int r = snap_vm_open(vm->store, vm->path, 0, &now, err);

	if (r)
		return r;
	if (!vm_find(now, uid, NULL))
		r = err_set(err, ERR_NOT_FOUND, "%s: no snapshot %u", vm->vmsd_path, uid);
	else if (snap_vm_is_deleting(now, uid))
		r = err_set(err, ERR_BUSY, "%s: snapshot %u is being deleted", vm->vmsd_path, uid);
	snap_vm_close(now);
	return r;
}

int snap_keep_state(struct snap_store *s, const char *path, struct snap_file **keep, struct err *err)
{
	int r = sf_open(s, path, SNAP_CONTENT, keep, err);

	/* A volume that is open read-only: what a host has just written counts as its own, and nobody there sees who reads. */
	return r == -EBUSY ? sf_open(s, path, 0, keep, err) : r;
}

int snap_vm_keep(const struct snap_vm *vm, uint32_t uid, struct snap_file **keep, struct err *err)
{
	const struct dict *d = vm_find(vm, uid, NULL);
	MEM_AUTO char *path = d ? vm_state_path(vm, d) : NULL;
	int r = path ? snap_keep_state(vm->store, path, keep, err) : -ENOENT;

	if (r)
		*keep = NULL;
	if (!r || r == -ENOENT)
		r = is_there(vm, uid, err);
	if (r) {
		sf_close(*keep);
		*keep = NULL;
	}
	return r;
}

int snap_vm_is_read(const struct snap_vm *vm, size_t at, struct err *err)
{
	MEM_AUTO char *path = vm_state_path(vm, vm->snap[at]);
	struct snap_file *f;
	int r = path ? sf_open(vm->store, path, SNAP_WRITE, &f, err) : -ENOENT;

	if (!r)
		sf_close(f);
	return r == -EBUSY ? err_set(err, ERR_BUSY, "%s: snapshot %u is being read, as by a backup", vm->vmsd_path,
				     dict_u32(vm->snap[at], "uid")) : 0;
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The disks that no snapshot freezes.  A backup copies them while the VM is off, and is otherwise incomplete. */
#include <string.h>

#include "snapshot/backup/backup.h"
#include "snapshot/vm/vm.h"

#define OPTIONAL_KEY "%s.backupOptional"

bool backup_disk_is_optional(const struct dict *config, const char *node)
{
	char key[64];

	return dict_is_true(dict_get(config, key_of(key, OPTIONAL_KEY, node)));
}

bool backup_needs_unfrozen(const struct snap_vm *vm)
{
	struct snap_vmx_drive drive;

	for (size_t pos = 0; snap_vm_next_excluded(vm, NULL, &pos, &drive);)
		if (!backup_disk_is_optional(vm->vmx, drive.node))
			return true;
	return false;
}

static bool is_empty_link(struct snap_store *s, const char *path)
{
	struct snap_run run = { 0 };
	struct snap_disk *d;
	bool empty = true;

	if (snap_disk_open(s, path, SNAP_OPEN_ALONE, &d, NULL))
		return false;
	for (uint64_t off = 0; empty && off < snap_disk_bytes(d); off += run.len)
		empty = !snap_disk_map(d, off, snap_disk_bytes(d) - off, &run, NULL) && run.kind != SNAP_K_DATA;
	(void)snap_disk_close(d, NULL);
	return empty;
}

static bool is_unwritten_since_snapshot(const struct snap_vm *vm)
{
	for (size_t i = 0; i < vm->ndisks; i++)
		if (!is_empty_link(vm->store, vm->disk[i].path))
			return false;
	return true;
}

/* Other hosts may write to the LUN of a physical-mode mapping.  A disk that is in use stays out. */
static int hold(const struct snap_vm *vm, const struct snap_vmx_drive *drive, struct backup_unfrozen *u,
		struct err *err)
{
	MEM_AUTO char *path = snap_resolve(vm->store, vm->path, drive->file), *map = NULL;
	struct backup_unfrozen_disk *all = mem_realloc(u->disk, (u->n + 1) * sizeof(*all));
	bool physical = false;
	int r;

	u->disk = all ?: u->disk;
	if (!path || !all)
		return err_set(err, ERR_NOMEM, "backup");
	if (!snap_disk_is_rdm(vm->store, path, &map, &physical, NULL) && physical)
		return 0;
	r = snap_disk_open(vm->store, path, 0, &all[u->n].open, err);
	if (r)
		return r == -EBUSY ? 0 : r;
	snprintf(all[u->n].node, sizeof(all->node), "%s", drive->node);
	all[u->n++].path = path;
	path = NULL;
	return 0;
}

int backup_unfrozen_hold(const struct snap_vm *vm, size_t at, struct backup_unfrozen *u, struct err *err)
{
	struct snap_vmx_drive drive;
	struct snap_vm_info info;
	int r = 0;

	snap_vm_info(vm, at, &info);
	if (!info.current || info.consistency != SNAP_CONSISTENCY_OFFLINE ||
	    strcmp(info.name, SNAP_BACKUP_SNAPSHOT) != 0)
		return 0;
	for (size_t pos = 0; !r && snap_vm_next_excluded(vm, NULL, &pos, &drive);)
		if (!backup_disk_is_optional(vm->vmx, drive.node))
			r = hold(vm, &drive, u, err);
	if (u->n && !is_unwritten_since_snapshot(vm))
		backup_unfrozen_release(u);
	return r;
}

bool snap_backup_can_copy(struct snap_store *s, const char *vmx, const char *node)
{
	struct backup_unfrozen u = { 0 };
	struct snap_vmx_drive drive;
	struct snap_vm *vm;
	bool can = true;

	if (!strchr(node, ':') || snap_vm_open(s, vmx, 0, &vm, NULL))
		return false;
	for (size_t pos = 0; snap_vm_next_excluded(vm, NULL, &pos, &drive);)
		if (strcmp(drive.node, node) == 0 && !backup_disk_is_optional(vm->vmx, node))
			can = snap_vm_consistency_at_rest(vm) == SNAP_CONSISTENCY_OFFLINE &&
			      !hold(vm, &drive, &u, NULL) && u.n;
	backup_unfrozen_release(&u);
	snap_vm_close(vm);
	return can;
}

void backup_unfrozen_release(struct backup_unfrozen *u)
{
	for (size_t i = 0; i < u->n; i++) {
		(void)snap_disk_close(u->disk[i].open, NULL);
		mem_free(u->disk[i].path);
	}
	mem_free(u->disk);
	*u = (struct backup_unfrozen){ 0 };
}

/* Only ESXi uses the NVRAM. */
bool backup_left_out_is_needed(const json_t *entry)
{
	return !json_is_true(json_object_get(entry, "optional")) &&
	       strcmp(js_text(entry, "node"), backup_firmware[SNAP_FIRMWARE_NVRAM].node) != 0;
}

const char *manifest_lacks(const json_t *m)
{
	json_t *entry;
	size_t i;

	json_array_foreach(json_object_get(m, "left_out"), i, entry)
		if (backup_left_out_is_needed(entry))
			return js_text(entry, "node");
	return NULL;
}

int snap_backup_report_incomplete(const char *node, struct err *err)
{
	if (!strchr(node, ':'))
		return err_set(err, ERR_UNSUPPORTED,
			       "the backup lacks the VM's %s file, which is outside its directory or a symbolic link; "
			       "move the file there",
			       node);
	return err_set(err, ERR_UNSUPPORTED,
		       "the backup lacks the disk %s, which snapshots exclude; make it a persistent virtual disk "
		       "(if it is a multi-writer disk, power off all of its VMs), "
		       "or accept that with the VM setting " OPTIONAL_KEY "=TRUE",
		       node, node);
}

int backup_check_complete(const json_t *m, const struct snap_backup_restore_params *p, struct err *err)
{
	json_t *entry;
	size_t i;

	json_array_foreach(json_object_get(m, "left_out"), i, entry) {
		const char *node = js_text(entry, "node");

		if (backup_left_out_is_needed(entry) && !(p->may_lack && p->may_lack(p->ctx, node)))
			return err_set(err, ERR_REFUSED,
				       "cannot restore the VM: the backup lacks %s (%s); choose a complete backup, or "
				       "give --incomplete to restore the rest",
				       node, js_text(entry, "file"));
	}
	return 0;
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What a VM is charged.  A disk counts with its full size, also if it is only left in the VM's directory. */
#include <stdlib.h>
#include <string.h>

#include "vmops/private.h"

struct link {
	json_t *seen; /* the descriptors and extents that are counted */
	uint64_t bytes;
	char parent[PATH_MAX];
};

static void note_link(void *ctx, const struct snap_extent_info *x)
{
	struct link *link = ctx;

	link->bytes = x->disk_bytes;
	path_format(link->parent, "%s", x->parent ?: "");
	if (x->path)
		json_object_set_nocheck(link->seen, x->path, json_null());
}

/* Returns the size of the disk, or 0 if it belongs to a chain that is counted.  Follows it within its directory. */
static uint64_t count_chain(struct vm_call *c, const char *top, json_t *seen)
{
	struct link link = { .seen = seen };
	char path[PATH_MAX];
	uint64_t bytes = 0;

	path_format(path, "%s", top);
	while (!json_object_get(seen, path)) {
		json_object_set_nocheck(seen, path, json_null());
		if (snap_disk_read_extents(c->store, path, note_link, &link, NULL))
			return bytes;
		bytes = max_u64(bytes, link.bytes);
		if (!*link.parent || !same_directory(link.parent, top))
			return bytes;
		path_format(path, "%s", link.parent);
	}
	return 0;
}

/* A descriptor has a shorter name than its extents, so those are known by then, and are not opened. */
static uint64_t count_detached(struct vm_call *c, const char *vmx, json_t *seen)
{
	char path[PATH_MAX];
	json_auto_t *names = list_directory(path_beside(path, vmx, "."));
	uint64_t bytes = 0;
	json_t *name;
	size_t i;

	for (size_t length = 1; length <= NAME_MAX; length++)
		json_array_foreach(names, i, name)
			if (json_string_length(name) == length && str_ends_nocase(json_string_value(name), ".vmdk"))
				bytes += count_chain(c, path_beside(path, vmx, json_string_value(name)), seen);
	return bytes;
}

bool vm_snapshot_is_temporary(const char *name, const char *description)
{
	return str_equal(description, CLONE_SNAPSHOT) ||
	       (str_equal(name, SNAP_BACKUP_SNAPSHOT) && str_equal(description, SNAP_BACKUP_TEMPORARY));
}

static int count_snapshots(struct vm_call *c, const char *vmx, uint64_t *n)
{
	struct snap_vm *vm = NULL;
	const int r = snap_vm_open(c->store, vmx, 0, &vm, c->err);
	struct snap_vm_info info;

	for (size_t i = 0; !r && i < snap_vm_count(vm); i++) {
		snap_vm_info(vm, i, &info);
		*n += !vm_snapshot_is_temporary(info.name, info.description);
	}
	snap_vm_close(vm);
	return r;
}

void vm_charge_add_place(const struct vm_env *env, struct vm_charge *charge, const char *path)
{
	VM_DATASTORES_AUTO struct vm_datastores *survey = vm_datastores_survey(env, path);
	const struct vm_datastore_state *d = vm_datastores_at(survey, path);

	vm_charge_add_use(charge, VM_USE_DATASTORES, d && d->uuid ? d->uuid : VM_NO_DATASTORE);
}

int vm_charge_measure(struct vm_call *c, const char *vmx, const struct dict *config, struct vm_charge *charge)
{
	MACHINE_AUTO struct hv_machine *m = NULL;
	json_auto_t *seen = json_object();
	int r = config ? hv_machine_from_dict(config, vmx, c->store, &m, c->err)
		       : hv_machine_load(vmx, c->store, &m, c->err);

	if (r)
		return r;
	charge->amount[VM_AMOUNT_CPUS] = m->cpus;
	charge->amount[VM_AMOUNT_MEMORY] = m->memory_mb * MIB;
	vm_charge_add_place(c->env, charge, vmx);
	for (const struct hv_nic *nic = m->nics; nic < m->nics + m->n_nics; nic++)
		if (*nic->network)
			vm_charge_add_use(charge, VM_USE_NETWORKS, nic->network);
	for (const struct hv_drive *d = m->drives; d < m->drives + m->n_drives; d++) {
		if (d->kind != HV_DRIVE_DISK)
			continue;
		r = vm_datastore_require(c->env, d->path, c->err);
		if (r)
			return r;
		charge->amount[VM_AMOUNT_DISK] += count_chain(c, d->path, seen);
		if (!same_directory(d->path, vmx))
			vm_charge_add_place(c->env, charge, d->path);
	}
	charge->amount[VM_AMOUNT_DISK] += count_detached(c, vmx, seen);
	return count_snapshots(c, vmx, &charge->amount[VM_AMOUNT_SNAPSHOTS]);
}

static int op_measure(struct vm_call *c)
{
	VM_CHARGE_AUTO struct vm_charge charge = { 0 };
	const int r = vm_charge_measure(c, c->vmx, NULL, &charge);

	json_object_update_new(c->result, vm_charge_encode(&charge));
	return r;
}

static const struct vm_op operations[] = {
	{ .name = "pool.measure", .args = VM_ARGS(VM_TARGET), .flags = VM_OP_STANDALONE, .run = op_measure },
};
VM_REGISTER(operations)

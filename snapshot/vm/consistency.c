/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Whether a snapshot or backup was quiesced.  The names are stored, and are part of the JSON results. */
#include <string.h>

#include "common/checked.h"
#include "snapshot/vm/vm.h"

static const char *const names[] = {
	[SNAP_CONSISTENCY_UNKNOWN] = "unknown",	  [SNAP_CONSISTENCY_CRASH] = "crash-consistent",
	[SNAP_CONSISTENCY_QUIESCED] = "quiesced", [SNAP_CONSISTENCY_OFFLINE] = "offline",
	[SNAP_CONSISTENCY_MEMORY] = "memory",
};

const char *snap_consistency_name(enum snap_consistency consistency)
{
	return names[consistency];
}

enum snap_consistency snap_consistency_named(const char *name)
{
	for (size_t i = 0; name && i < ARRAY_LEN(names); i++)
		if (strcmp(name, names[i]) == 0)
			return (enum snap_consistency)i;
	return SNAP_CONSISTENCY_UNKNOWN;
}

enum snap_consistency snap_vm_consistency_at_rest(const struct snap_vm *vm)
{
	const char *suspended = dict_get(vm->vmx, VM_KEY_SUSPENDED);

	return suspended && *suspended ? SNAP_CONSISTENCY_CRASH : SNAP_CONSISTENCY_OFFLINE;
}

int snap_vm_set_consistency(struct snap_vm *vm, uint32_t uid, enum snap_consistency consistency, struct err *err)
{
	size_t at;
	struct dict *snapshot = vm_find(vm, uid, &at);
	int r;

	if (!snapshot)
		return err_set(err, ERR_NOT_FOUND, "%s: no snapshot %u", vm->vmsd_path, uid);
	r = dict_set(snapshot, "lunette.consistency", names[consistency], err);
	return r ? r : vm_save_vmsd(vm, err);
}

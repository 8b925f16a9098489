/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Folds of a machine's links for which there may be no room. */
#include "snapshot/vm/vm.h"

int vm_look_for_room(struct snap_vm *vm, size_t n, struct err *err)
{
	uint64_t coming = 0;
	const char *node;
	char *from, *to;
	int r = 0;

	for (size_t i = 0; i < n && !r; i++) {
		r = vm_pending_get(vm, i, &node, &from, &to, err);
		if (r)
			break;
		if (from && to)
			r = room_look(vm->store, from, to, &coming, err);
		if (r != -ENOSPC && r != -ENOTEMPTY)
			r = 0;
		mem_free(from);
		mem_free(to);
	}
	if (!r)
		err_clear(err);
	return r;
}

static bool is_empty(struct snap_store *s, const char *link)
{
	struct snap_disk *d;
	bool empty;

	if (snap_disk_open(s, link, SNAP_OPEN_ALONE | SNAP_OPEN_LOOK, &d, NULL))
		return false;
	empty = fold_is_empty(d);
	(void)snap_disk_close(d, NULL);
	return empty;
}

int vm_look_for_damage(struct snap_vm *vm, size_t n, struct err *err)
{
	for (size_t i = 0; i < n; i++) {
		MEM_AUTO char *from = NULL, *to = NULL;
		const char *node;

		if (vm_pending_get(vm, i, &node, &from, &to, NULL) || !from || !to)
			continue;
		if (chain_verify_link(vm->store, from, err) == -EUCLEAN)
			return -EUCLEAN;
		if (!is_empty(vm->store, from) && chain_verify_link(vm->store, to, err) == -EUCLEAN)
			return -EUCLEAN;
	}
	return 0;
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Finds the current disk to which a file of a snapshot belongs.  The .vmsd also has its node, but the .vmx can be
 * edited at any time, so that only says where to look first.
 */
#include "snapshot/vm/vm.h"

static const struct vm_disk *disk_above(const struct snap_vm *vm, const struct vm_disk *likely, const char *link)
{
	if (likely && vm_is_in_chain(vm, likely->path, link))
		return likely;
	for (size_t i = 0; i < vm->ndisks; i++)
		if (&vm->disk[i] != likely && vm_is_in_chain(vm, vm->disk[i].path, link))
			return &vm->disk[i];
	return NULL;
}

/* @link may be on another branch.  The parent of a linked clone does not count: several disks can have it. */
static const struct vm_disk *find_by_ancestor(const struct snap_vm *vm, const struct vm_disk *likely, const char *link)
{
	MEM_AUTO char *at = mem_strdup(link);

	for (unsigned depth = 0; at && depth < SNAP_MAX_LINKS; depth++) {
		const struct vm_disk *disk = disk_above(vm, likely, at);
		char *parent;
		bool clone;

		if (disk)
			return disk;
		if (vm_is_clone(vm, at, &clone, NULL) || clone || link_parent(vm->store, at, &parent, NULL))
			break;
		mem_free(at);
		at = parent;
	}
	return NULL;
}

/* Disks in different directories often have equal names.  A file that the .vmsd knows is no other one's new place. */
static bool has_namesake(const struct snap_vm *vm, const struct vm_disk *disk, const char *link)
{
	MEM_AUTO char *found = NULL;
	bool frozen = false;

	(void)vm_look_down(vm->store, disk->path, vm_is_called, link, &found, NULL);
	if (found)
		(void)vm_is_frozen(vm, found, 0, &frozen, NULL);
	return found && !frozen;
}

/* A chain keeps its file names when it moves to another directory. */
static const struct vm_disk *find_by_name(const struct snap_vm *vm, const struct vm_disk *likely, const char *link)
{
	const struct vm_disk *found = NULL;

	if (likely && has_namesake(vm, likely, link))
		return likely;
	if (ss_is_unmounted(vm->store, link))
		return NULL;
	for (size_t i = 0; i < vm->ndisks; i++) {
		if (vm_is_called(vm->store, vm->disk[i].path, link) || !has_namesake(vm, &vm->disk[i], link))
			continue;
		if (found)
			return NULL;
		found = &vm->disk[i];
	}
	return found;
}

const struct vm_disk *vm_disk_of(const struct snap_vm *vm, const char *node, const char *link)
{
	const struct vm_disk *likely = vm_disk_at(vm, node);
	const struct vm_disk *disk = find_by_ancestor(vm, likely, link);

	return disk ? disk : find_by_name(vm, likely, link);
}

const char *vm_node_of(const struct snap_vm *vm, const char *node, const char *link)
{
	const struct vm_disk *disk = vm_disk_of(vm, node, link);

	return disk ? disk->node : node;
}

int snap_vm_current_node(const struct snap_vm *vm, size_t i, size_t k, const char **node, struct err *err)
{
	MEM_AUTO char *path = NULL;
	struct vm_frozen other = { .i = i };
	const struct vm_disk *disk;
	const int r = snap_vm_info_disk(vm, i, k, node, &path, err);

	if (r)
		return r;
	disk = vm_disk_of(vm, *node, path);
	if (disk) {
		*node = disk->node;
		return 0;
	}
	disk = vm_disk_at(vm, *node);
	while (disk && vm_next_frozen(vm, &other, err) && other.i == i)
		if (vm_disk_of(vm, other.node, other.path) == disk)
			*node = NULL;
	return vm_end_frozen(&other);
}

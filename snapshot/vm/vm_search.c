/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Which machine has a disk?  One beside it, as a rule; else one whose directory is right below the root of a volume, as
 * machines' are: their disks may be anywhere.
 */
#include <string.h>

#include "common/str.h"
#include "snapshot/vm/vm.h"

/* ---- who names a disk ---- */

bool vm_is_config(const char *name)
{
	return str_ends_nocase(name, ".vmx") || str_ends_nocase(name, ".vmtx");
}

bool vm_names(const struct snap_vm *vm, const char *path)
{
	struct snap_vmx_drive d;

	for (size_t pos = 0; snap_vmx_next_drive(vm->vmx, &pos, &d);) {
		MEM_AUTO char *disk = d.disk ? snap_resolve(vm->store, vm->path, d.file) : NULL;

		if (d.disk && (!disk || ss_same(vm->store, disk, path)))
			return true;
	}
	return false;
}

struct search {
	struct snap_store *s;
	const char *disk, *dir;
	bool links;                     /* also one that has it further down in a chain, or has frozen it */
	char *vmx;
};

static bool look(void *ctx, const char *name)
{
	struct search *f = ctx;
	MEM_AUTO char *vmx = vm_is_config(name) ? str_fmt("%s/%s", f->dir, name) : NULL;
	struct snap_vm *vm;
	bool has;

	if (!vmx || snap_vm_open(f->s, vmx, 0, &vm, NULL))
		return true;
	vm->all_disks = true;
	if (vm_find_disks(vm, NULL))
		vm->ndisks = 0;
	for (size_t i = 0; i < vm->ndisks && !f->vmx; i++)
		if (ss_same(f->s, vm->disk[i].path, f->disk))
			f->vmx = mem_strdup(vmx);
	if (f->links && !f->vmx && !vm_has_link(vm, f->disk, &has, NULL) && has)
		f->vmx = mem_strdup(vmx);
	snap_vm_close(vm);
	return !f->vmx;
}

static bool look_in(void *ctx, const char *dir)
{
	struct search *f = ctx;

	f->dir = dir;
	(void)f->s->ops->list(f->s, dir, look, f, NULL);
	return !f->vmx;
}

static char *search(struct snap_store *s, const char *disk, bool links)
{
	MEM_AUTO char *dir = path_dirname(disk);
	struct search f = { .s = s, .disk = disk, .links = links };

	if (dir && look_in(&f, dir)) {
		f.links = false;
		refs_each_dir(s, dir, look_in, &f);
	}
	return f.vmx;
}

char *snap_vm_of_disk(struct snap_store *s, const char *disk)
{
	return search(s, disk, false);
}

char *vm_of_link(struct snap_store *s, const char *link)
{
	return search(s, link, true);
}

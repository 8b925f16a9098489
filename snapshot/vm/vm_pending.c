/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What is going on with a machine's snapshots, as its .vmsd says. */
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "common/checked.h"
#include "snapshot/vm/vm.h"

void vm_pending(const struct snap_vm *vm, struct vm_pending *p)
{
	p->op = dict_get(vm->vmsd, PENDING);
	p->uid = dict_u32(vm->vmsd, PENDING ".uid");
	p->n = min_u64(dict_u32(vm->vmsd, PENDING ".numDisks"), VM_DISKS_MAX);
}

bool snap_vm_is_pending(const struct snap_vm *vm)
{
	return dict_get(vm->vmsd, PENDING) != NULL;
}

int vm_pending_set(struct snap_vm *vm, const char *op, uint32_t uid, struct err *err)
{
	int r = dict_set(vm->vmsd, PENDING, op, err);

	if (!r)
		r = dict_set_u64(vm->vmsd, PENDING ".uid", uid, err);
	return r ? r : dict_set_u64(vm->vmsd, PENDING ".numDisks", 0, err);
}

int vm_pending_add(struct snap_vm *vm, const char *node, const char *from, const char *to,
		   struct err *err)
{
	MEM_AUTO char *a = from ? vm_name_of(vm, from) : mem_strdup("");
	MEM_AUTO char *b = to ? vm_name_of(vm, to) : mem_strdup("");
	uint32_t i = dict_u32(vm->vmsd, PENDING ".numDisks");
	char key[64];
	int r = a && b ? dict_set(vm->vmsd, key_of(key, PENDING ".disk%u.node", i), node, err) :
			 err_set(err, ERR_NOMEM, "%s", vm->vmsd_path);

	if (!r)
		r = dict_set(vm->vmsd, key_of(key, PENDING ".disk%u.from", i), a, err);
	if (!r)
		r = dict_set(vm->vmsd, key_of(key, PENDING ".disk%u.to", i), b, err);
	return r ? r : dict_set_u64(vm->vmsd, PENDING ".numDisks", i + 1, err);
}

static char *pending_path(const struct snap_vm *vm, const char *fmt, size_t i, bool *bad)
{
	char key[64], *path;
	const char *v;

	snprintf(key, sizeof(key), PENDING ".disk%zu.%s", i, fmt);
	v = dict_get(vm->vmsd, key);
	if (!v || !*v)
		return NULL;
	path = snap_resolve(vm->store, vm->path, v);
	*bad = *bad || !path;
	return path;
}

int vm_pending_get(const struct snap_vm *vm, size_t i, const char **node, char **from, char **to,
		   struct err *err)
{
	bool bad = false;
	char key[64];

	*node = dict_get(vm->vmsd, key_of(key, PENDING ".disk%zu.node", i));
	*from = pending_path(vm, "from", i, &bad);
	*to = pending_path(vm, "to", i, &bad);
	if (*node && !bad)
		return 0;
	mem_free(*from);
	mem_free(*to);
	*from = *to = NULL;
	return err_set(err, ERR_CORRUPT, "%s: invalid pending-operation record for disk %zu", vm->vmsd_path, i);
}

int vm_pending_has(const struct snap_vm *vm,
		   bool (*is)(const struct snap_vm *vm, const char *from, const char *to, const char *link),
		   const char *link, bool *has, struct err *err)
{
	struct vm_pending pend;
	const char *node;
	char *from, *to;
	int r = 0;

	*has = false;
	vm_pending(vm, &pend);
	for (size_t i = 0; i < pend.n && !r && !*has; i++) {
		r = vm_pending_get(vm, i, &node, &from, &to, err);
		if (r)
			break;
		*has = is(vm, from, to, link);
		mem_free(from);
		mem_free(to);
	}
	return r;
}

void vm_pending_clear(struct snap_vm *vm)
{
	const char *name;

	for (size_t k = 0; (name = dict_name(vm->vmsd, k)) != NULL;) {
		MEM_AUTO char *copy = strncasecmp(name, PENDING, sizeof(PENDING) - 1) == 0 ?
				      mem_strdup(name) : NULL;

		if (copy)
			dict_unset(vm->vmsd, copy);
		else
			k++;
	}
}

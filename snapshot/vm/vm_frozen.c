/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What a machine's snapshots have frozen, also for those who change disks without regard to machines. */
#include <string.h>

#include "common/str.h"
#include "snapshot/vm/vm.h"

bool vm_next_frozen(const struct snap_vm *vm, struct vm_frozen *f, struct err *err)
{
	struct snap_vm_info info;

	f->k += f->path != NULL;
	mem_free(f->path);
	f->path = NULL;
	while (!f->r && f->i < vm->n) {
		snap_vm_info(vm, f->i, &info);
		if (f->k >= info.ndisks || info.uid == f->but) {
			f->i++;
			f->k = 0;
			continue;
		}
		f->r = snap_vm_info_disk(vm, f->i, f->k, &f->node, &f->path, f->lax ? NULL : err);
		if (!f->r)
			return true;
		if (f->lax) {
			f->r = 0;
			f->k++;
		}
	}
	return false;
}

int vm_end_frozen(struct vm_frozen *f)
{
	mem_free(f->path);
	f->path = NULL;
	return f->r;
}

int vm_is_frozen(const struct snap_vm *vm, const char *path, uint32_t but, bool *frozen, struct err *err)
{
	struct vm_frozen f = { .but = but };

	*frozen = false;
	while (!*frozen && vm_next_frozen(vm, &f, err))
		*frozen = ss_is_link(vm->store, f.path, path);
	return vm_end_frozen(&f);
}

int vm_rename_frozen(struct snap_vm *vm, const char *link, const char *path, struct err *err)
{
	MEM_AUTO char *name = vm_name_of(vm, path);
	struct vm_frozen f = { .lax = true, .r = name ? 0 : err_set(err, ERR_NOMEM, "%s", path) };
	char key[64];

	while (vm_next_frozen(vm, &f, err))
		if (strcmp(f.path, link) == 0 || ss_is_link(vm->store, f.path, link))
			f.r = dict_set(vm->snap[f.i], key_of(key, "disk%zu.fileName", f.k), name, err);
	return vm_end_frozen(&f);
}

/* ---- who folds links of others ---- */

/* Do both mean one link?  @moved: one that is gone from where the .vmsd says may have moved, and kept its name. */
static bool is_it(struct snap_store *s, const char *said, const char *link, bool moved)
{
	return ss_is_link(s, said, link) ||
	       (moved && strcmp(path_basename(said), path_basename(link)) == 0 && !ss_exists(s, said));
}

/* The machine itself is having @link folded. */
static bool is_planned(const struct snap_vm *vm, const char *from, const char *to, const char *link)
{
	return from && to && is_it(vm->store, from, link, true);
}

/* A fold would give the machine another disk, or none.  @top: @link has none above it, and is what its own machine names. */
static int check_named(const struct snap_vm *vm, const char *link, const char *parent, bool top, struct err *err)
{
	if (vm_names(vm, parent))
		return err_set(err, ERR_REFUSED, "%s is the disk of %s; merging %s into it would change that VM", parent, vm->path,
			       link);
	return top || !vm_names(vm, link) ? 0 : err_set(err, ERR_REFUSED, "%s is the disk of %s", link, vm->path);
}

/* @near: the machine has the disk, or lies beside it. */
static int may_fold(struct snap_store *s, const char *vmx, const char *link, const char *parent, bool top, bool near,
		    struct err *err)
{
	struct vm_frozen f = { 0 };
	struct snap_vm *vm;
	bool planned;
	int r = snap_vm_open(s, vmx, 0, &vm, err);

	if (r)
		return r;
	f.r = vm_pending_has(vm, is_planned, link, &planned, err);
	if (!f.r && !planned)
		f.r = check_named(vm, link, parent, top, err);
	while (!planned && vm_next_frozen(vm, &f, err))
		if (is_it(s, f.path, link, near) || is_it(s, f.path, parent, near))
			f.r = err_set(err, ERR_REFUSED, "%s belongs to snapshot %u of %s; use 'hv snapshot delete'", path_basename(f.path),
				      dict_u32(vm->snap[f.i], "uid"), vmx);
	r = vm_end_frozen(&f);
	snap_vm_close(vm);
	return r;
}

struct question { struct snap_store *s; const char *vmx, *link, *parent; bool top; };

static int answer(void *ctx, struct err *err)
{
	const struct question *q = ctx;

	return may_fold(q->s, q->vmx, q->link, q->parent, q->top, true, err);
}

int snap_vm_may_fold(struct snap_store *s, const char *vmx, const char *link, const char *parent, bool top, struct err *err)
{
	return ss_examine(s, vmx, answer, &(struct question){ s, vmx, link, parent, top }, err);
}

struct finder {
	struct snap_store *s;
	const char *link, *parent;
	const char *own;                /* the directory of both */
	const char *dir;                /* that is looked at */
	bool top;
	bool near;                      /* it's their own */
	int r;
	struct err *err;
};

static bool ask(void *ctx, const char *name)
{
	struct finder *f = ctx;
	MEM_AUTO char *vmx = NULL;

	if (!vm_is_config(name))
		return true;
	vmx = str_fmt("%s/%s", f->dir, name);
	f->r = vmx ? may_fold(f->s, vmx, f->link, f->parent, f->top, f->near, f->err) :
		     err_set(f->err, ERR_NOMEM, "%s", name);
	if (!f->near && f->r != -EPERM && f->r != -ENOMEM)      /* what is wrong with others' machines */
		f->r = 0;
	return !f->r;
}

static bool ask_dir(void *ctx, const char *dir)
{
	struct finder *f = ctx;

	f->dir = dir;
	f->near = ss_same(f->s, dir, f->own);
	if (!f->near)
		(void)f->s->ops->list(f->s, dir, ask, f, NULL);
	return !f->r;
}

int vm_may_fold(struct snap_store *s, const char *link, bool top, struct err *err)
{
	MEM_AUTO char *dir = path_dirname(link), *parent = NULL;
	struct finder f = { .s = s, .link = link, .own = dir, .dir = dir, .top = top, .near = true, .err = err };
	int r = dir ? link_parent(s, link, &parent, err) : err_set(err, ERR_NOMEM, "%s", link);

	if (r || !parent)               /* there is nothing to fold it into */
		return r;
	f.parent = parent;
	r = ss_scan(s, dir, ask, &f, err);
	if (!r && !f.r)
		refs_each_dir(s, dir, ask_dir, &f);
	return r ? r : f.r;
}

int snap_fold(struct snap_store *s, const char *path, const char *above,
	      const struct snap_fold_moved *moved, const struct progress *progress, struct err *err)
{
	return fold_known(s, path, above, false, vm_may_fold, moved, progress, err);
}

int snap_fold_begin(struct snap_disk *d, unsigned i, struct snap_job **out, struct err *err)
{
	return fold_live_begin(d, i, false, vm_may_fold, out, err);
}

int snap_fold_begin_own(struct snap_disk *d, unsigned i, struct snap_job **out, struct err *err)
{
	return fold_live_begin(d, i, true, vm_may_fold, out, err);
}

int snap_consolidate(struct snap_store *s, const char *path, char **base, const struct progress *progress, struct err *err)
{
	return fold_all(s, path, vm_may_fold, base, progress, err);
}

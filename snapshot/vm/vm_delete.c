/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Snapshots that are forgotten, and links that none needs: what can be folded? */
#include <string.h>

#include "snapshot/vm/vm.h"

/* May @child be folded into its parent?  Not if it's a disk of others, or others know it by its name: what the .vmx names
 * has children of others only, and ESX and Workstation note in the .vmsd which snapshots have linked clones. */
static int is_ours(struct snap_vm *vm, const char *child, unsigned nabove, bool *ours, struct err *err)
{
	bool clone, cloned = nabove && vm_is_used(vm, child);
	struct vm_frozen f = { .r = vm_is_clone(vm, child, &clone, err) };
	int r;

	*ours = false;
	while (!clone && !cloned && vm_next_frozen(vm, &f, err))
		cloned = dict_u32(vm->snap[f.i], "numClones") && ss_is_link(vm->store, f.path, child);
	r = vm_end_frozen(&f);
	return r || clone || cloned ? r : vm_has_link(vm, child, ours, err);
}

static int is_base(struct snap_vm *vm, const char *path, bool *base, struct err *err)
{
	char *parent;
	int r = link_parent(vm->store, path, &parent, err);

	*base = !r && !parent;
	mem_free(parent);
	return r;
}

/* What has to go so that the state of disk @k is no longer kept. */
static int plan_delete_disk(struct snap_vm *vm, size_t at, size_t k, const struct snap_vm_params *p,
			    bool *left, struct err *err)
{
	struct vm_kids kids = { 0 }, above = { 0 };
	const char *node;
	char *path;
	bool needed, ours = false, base = true;
	int r = snap_vm_info_disk(vm, at, k, &node, &path, err);

	if (r)
		return r;
	node = vm_node_of(vm, node, path);
	r = vm_is_frozen(vm, path, dict_u32(vm->snap[at], "uid"), &needed, err);
	needed = needed || vm_is_used(vm, path) || !ss_exists(vm->store, path);
	if (!r && !needed && !vm_is_running(p))
		r = fold_sweep(vm->store, path, NULL, err);
	if (!r && !needed)
		r = vm_count_kids(vm, path, &kids, err);
	if (!r && kids.n == 1)
		r = vm_count_kids(vm, kids.first, &above, err);
	if (!r && !needed && !kids.n)
		r = is_base(vm, path, &base, err);
	if (!r && kids.n == 1)
		r = is_ours(vm, kids.first, above.n, &ours, err);
	if (!r && kids.n == 1 && above.n <= 1 && ours)
		r = vm_pending_add(vm, node, kids.first, path, err);
	else if (!r && kids.n)
		*left = true;
	else if (!r && !base)
		r = vm_pending_add(vm, node, path, NULL, err);
	mem_free(kids.first);
	mem_free(above.first);
	mem_free(path);
	return r;
}

static const char *or_unknown(const char *clone)
{
	return clone ? clone : "unknown ones";
}

static int report_unmerged(struct snap_vm *vm, struct err *err)
{
	if (!vm->unmerged.errnum)
		return 0;
	vm->unmerged.errnum = 0;
	return err_set(err, ERR_CORRUPT, "the snapshot is deleted, but one disk was not consolidated: %s", vm->unmerged.msg);
}

/* Nothing can be merged into a backup. */
static int refuse_instant(struct snap_vm *vm, size_t at, size_t ndisks, struct err *err)
{
	int r = 0;

	for (size_t k = 0; k < ndisks && !r; k++) {
		MEM_AUTO char *path = NULL;
		const char *node;

		r = snap_vm_info_disk(vm, at, k, &node, &path, err);
		if (!r && snap_disk_is_instant(vm->store, path))
			r = err_set(err, ERR_REFUSED,
				    "cannot delete the snapshot: the VM still reads its backup; run 'hv backup finish'");
	}
	return r;
}

/* Makes the deletion of the snapshot at @at pending, in memory only. */
static int plan_delete(struct snap_vm *vm, size_t at, const struct snap_vm_params *p, struct err *err)
{
	const uint32_t uid = dict_u32(vm->snap[at], "uid");
	MEMO_AUTO struct memo memo = { 0 };
	struct snap_vm_info info;
	bool left = false;
	int r;

	if (dict_u32(vm->snap[at], "numClones"))
		return err_set(err, ERR_REFUSED, "%s: snapshot %u has linked clones (%s); without them its numClones has to be 0",
			       vm->vmsd_path, uid, or_unknown(dict_get(vm->snap[at], "clone0")));
	/* what isn't there can't be folded, and would be forgotten */
	for (size_t i = 0; i < vm->ndisks; i++)
		if (!ss_exists(vm->store, vm->disk[i].path))
			return err_set(err, ERR_NOT_FOUND, "%s is missing", vm->disk[i].path);
	snap_vm_info(vm, at, &info);
	r = refuse_instant(vm, at, info.ndisks, err);
	if (!r)
		r = snap_vm_is_read(vm, at, err);
	if (!r)
		r = vm_pending_set(vm, "delete", uid, err);
	memo_use(&memo);
	for (size_t k = 0; k < info.ndisks && !r; k++)
		r = plan_delete_disk(vm, at, k, p, &left, err);
	memo_use(NULL);
	if (!r && left)
		r = dict_set(vm->vmsd, PENDING_LEAVES_DELTAS, "TRUE", err);
	return r;
}

int snap_vm_delete(struct snap_vm *vm, uint32_t uid, const struct snap_vm_params *p,
		   struct err *err)
{
	size_t at = 0;
	bool was = vm_find(vm, uid, &at);
	int r = vm_check(vm, err);

	if (!r)
		r = vm_settle(vm, p, err);
	if (r)
		return r;
	if (!vm_find(vm, uid, &at))     /* it may have gone with what was interrupted */
		return was || p->may_be_gone ? 0 : err_set(err, ERR_NOT_FOUND, "%s: no snapshot %u", vm->vmsd_path, uid);
	r = vm_find_clones(vm, err);
	if (!r)
		r = plan_delete(vm, at, p, err);
	if (!r)
		r = vm_intent_record(vm, p, err);
	if (r) {
		vm_pending_clear(vm);
		return r;
	}
	r = snap_vm_is_read(vm, at, err);       /* a reader may have come before the intent was visible */
	if (r)
		return vm_intent_fail(vm, r, err);
	r = vm_settle(vm, p, err);
	return r ? r : report_unmerged(vm, err);
}

int snap_vm_delete_all(struct snap_vm *vm, const struct snap_vm_params *p, struct err *err)
{
	const size_t before = vm->n;
	int r = vm_check(vm, err);

	if (!r)
		r = vm_settle(vm, p, err);
	if (!r && vm->n > 1)
		r = vm_find_clones(vm, err);
	for (size_t at = 1; at < vm->n && !r; at++) {
		r = plan_delete(vm, at, p, err);
		if (!r)
			r = vm_intent_check(vm, p, err);
		vm_pending_clear(vm);
	}
	/* The oldest first, so that only the base disk grows. */
	while (!r && vm->n)
		r = snap_vm_delete(vm, dict_u32(vm->snap[0], "uid"), p, err);
	if (r && vm->n && vm->n < before)
		snap_report_partial(err, "only the older snapshots were deleted");
	return r;
}

/* ---- consolidate ---- */

/* Nobody needs what is in @parent by itself: can @link be folded into it?  *held: if not, the one that others read. */
static int is_spare(struct snap_vm *vm, const char *link, const char *parent, bool *spare, char **held, struct err *err)
{
	struct vm_kids kids = { 0 }, above = { 0 };
	bool frozen;
	int r = vm_is_frozen(vm, parent, 0, &frozen, err);

	*spare = false;
	if (r || frozen || !is_numbered(link, parent))
		return r;
	r = vm_count_kids(vm, parent, &kids, err);
	if (!r)
		r = vm_count_kids(vm, link, &above, err);
	if (!r && kids.n == 1 && above.n <= 1)
		r = is_ours(vm, link, above.n, spare, err);
	if (!r && !*spare && !*held)
		*held = mem_strdup(kids.n > 1 ? parent : link);
	mem_free(kids.first);
	mem_free(above.first);
	return r;
}

/* What is pending is to fold the lowest spare link of the disk, if it has one. */
static int plan_spare(struct snap_vm *vm, const struct vm_disk *disk, char **held, struct err *err)
{
	MEM_AUTO char *link = NULL, *parent = NULL;
	char *at = mem_strdup(disk->path), *below;
	int r = at ? 0 : err_set(err, ERR_NOMEM, "%s", disk->path);

	for (unsigned i = 0; at && !r && i < SNAP_MAX_LINKS; i++) {
		bool spare = false;

		r = link_parent(vm->store, at, &below, err);
		if (!r && below)
			r = is_spare(vm, at, below, &spare, held, err);
		if (spare) {
			mem_free(link);
			mem_free(parent);
			link = mem_strdup(at);
			parent = mem_strdup(below);
			if (!link || !parent)
				r = err_set(err, ERR_NOMEM, "%s", at);
		}
		mem_free(at);
		at = below;
	}
	mem_free(at);
	return r || !link ? r : vm_pending_add(vm, disk->node, link, parent, err);
}

int snap_vm_consolidate(struct snap_vm *vm, const struct snap_vm_params *p, bool forgotten, char **held, struct err *err)
{
	const unsigned merges_before = vm->merges;
	struct vm_pending pend = { .n = 1 };
	int r = vm_check(vm, err);

	*held = NULL;
	if (!r)
		r = vm_settle(vm, p, err);
	if (r || !(forgotten || snap_vm_needs_consolidation(vm)))
		return r;
	r = vm_find_clones(vm, err);
	for (unsigned k = 0; k < SNAP_MAX_LINKS && !r && pend.n; k++) {
		const unsigned merges = vm->merges;
		MEMO_AUTO struct memo memo = { 0 };

		mem_free(*held);
		*held = NULL;
		r = vm_pending_set(vm, "delete", 0, err);
		memo_use(&memo);
		for (size_t i = 0; i < vm->ndisks && !r; i++)
			r = plan_spare(vm, &vm->disk[i], held, err);
		memo_use(NULL);
		vm_pending(vm, &pend);
		if (!r && pend.n)
			r = vm_intent_record(vm, p, err);
		if (!r && pend.n)
			r = vm_settle(vm, p, err);
		if (vm->merges == merges)
			break;
	}
	vm_pending_clear(vm);
	if (!r && pend.n)
		r = err_set(err, ERR_REFUSED, "cannot consolidate %s: %s", vm->path,
			    (vm->unmerged.errnum ? vm->unmerged : vm->refused).msg);
	if (r && vm->merges != merges_before)
		snap_report_partial(err, "only some delta disks were merged");
	if (r || *held || !snap_vm_needs_consolidation(vm))
		return r;
	dict_unset(vm->vmsd, "snapshot.needConsolidate");
	return vm_save_vmsd(vm, err);
}

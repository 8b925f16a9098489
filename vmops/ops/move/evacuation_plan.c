/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Decides what leaves a datastore, and where it goes: the largest first, each to the target with the most space. */
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/checked.h"
#include "vmops/files/move_selection.h"
#include "vmops/private.h"
#include "vmops/recover.h"

static uint32_t target_bit(const struct evacuation *e, const char *path)
{
	for (size_t i = 0; i < e->n_targets; i++)
		if (path_below(path, e->target[i].datastore->mountpoint))
			return 1u << i;
	return 0;
}

static int add_item(struct evacuation *e, const struct evacuation_item *item)
{
	struct evacuation_item *grown = mem_realloc(e->item, (e->n + 1) * sizeof(*grown));

	if (!grown)
		return err_set(e->c->err, ERR_NOMEM, "the plan");
	e->item = grown;
	grown[e->n++] = *item;
	return 0;
}

/* ---- what there is ---- */

/* Returns whether the image is to move. */
static bool note_image(struct evacuation *e, const struct vm_registration *vm, const char *node, const char *path)
{
	const bool is_floppy = !strchr(node, ':');

	if (is_floppy || e->is_partial || !path_below(path, e->source->mountpoint))
		return false;
	js_bool(json_object_get(e->images, path) ?: js_obj(e->images, path), vm->uid, true);
	return true;
}

static void note_images_of_snapshot(struct evacuation *e, const struct vm_registration *vm, const char *vmsn)
{
	DICT_AUTO struct dict *config = NULL;
	struct snap_vmx_file f;
	char real[PATH_MAX];

	if (snap_vmsn_config(e->c->store, vmsn, &config, NULL))
		return;
	for (size_t i = 0; dict_name(config, i); i++) {
		MEM_AUTO char *path = NULL;

		if (snap_vmx_file(config, dict_name(config, i), &f) && f.kind == SNAP_VMX_MEDIUM && *f.name)
			path = snap_resolve(e->c->store, vm->vmx, f.name);
		if (path && !vm_datastore_check(e->c->env, path, NULL) && path_resolve_existing(path, real))
			note_image(e, vm, f.node, real);
	}
}

static bool is_suspended(const struct vm_registration *vm)
{
	DICT_AUTO struct dict *config = NULL;

	return !hv_dict_read(vm->vmx, &config, NULL) && *(dict_get(config, KEY_CHECKPOINT) ?: "");
}

static void note_images(struct evacuation *e, const struct vm_registration *vm, const struct vm_files *files)
{
	for (const struct vm_file_entry *f = files->entry; f < files->entry + files->n; f++) {
		if (f->kind == VM_FILE_MEDIA && note_image(e, vm, f->node, f->path) && is_suspended(vm))
			js_str(e->held_images, f->path, vm->name);
		if (f->kind == VM_FILE_STATE && !e->is_partial && str_ends_nocase(f->given, ".vmsn"))
			note_images_of_snapshot(e, vm, f->given);
	}
}

static bool has_file_on_source(const struct evacuation *e, const struct vm_files *files)
{
	for (const struct vm_file_entry *f = files->entry; f < files->entry + files->n; f++)
		if (path_below(f->path, e->source->mountpoint))
			return true;
	return false;
}

static bool has_clones_on_source(const struct evacuation *e, const char *disk)
{
	char list[PATH_MAX];

	return path_below(disk, e->source->mountpoint) && !access(path_format(list, "%s.clones", disk), F_OK);
}

/* Returns whether the VM has anything to move.  A linked clone gets its own base disk in another place than its own. */
static bool examine_files(struct evacuation *e, const struct vm_files *files, struct evacuation_item *item)
{
	json_auto_t *staying = json_object();
	bool moves = path_below(item->vm->vmx, e->source->mountpoint), disk_moves = false;
	const struct vm_file_entry *above = NULL;
	unsigned generation = 0;

	if (vm_move_select_below(e->c, files, e->source->mountpoint, staying))
		return true; /* the move reports that */
	item->bytes = vm_move_disk_bytes(e->c, files, staying) + (moves ? vm_move_state_bytes(files) : 0);
	for (const struct vm_file_entry *f = files->entry; f < files->entry + files->n; f++) {
		if (f->kind != VM_FILE_DISK)
			continue;
		item->is_parent |= has_clones_on_source(e, f->path);
		if (!f->borrowed) {
			generation = 0;
			disk_moves = !json_object_get(staying, f->path);
			moves |= disk_moves;
			item->preferred |= target_bit(e, f->path);
			item->excluded |= disk_moves ? target_bit(e, f->path) : 0;
		} else if (disk_moves && above && !same_directory(f->path, above->path)) {
			generation++;
			item->generation = (unsigned)max_u64(item->generation, generation);
		}
		above = f;
	}
	item->preferred |= target_bit(e, item->vm->vmx);
	return moves;
}

/* It may have left files on the source that the VM no longer names. */
static bool has_interrupted_move(const struct vm_registration *vm)
{
	char path[PATH_MAX];

	return !access(path_format(path, "%s" VM_INTENT_SUFFIX, vm->vmx), F_OK);
}

/* Adds the ID of a VM that this host cannot read to the keys of @unread. */
static int add_vm(struct evacuation *e, const struct vm_registration *vm, json_t *unread)
{
	struct evacuation_item item = { .vm = vm };
	VM_FILES_AUTO struct vm_files files = { 0 };
	const bool is_read = !vm->elsewhere && !vm_files_collect(e->c, e->datastores, vm->vmx, NULL, &files);
	bool moves;

	note_images(e, vm, &files);
	if (!is_read) {
		js_bool(unread, vm->uid, true);
		return 0;
	}
	moves = has_file_on_source(e, &files) && examine_files(e, &files, &item);
	return moves || (!e->is_partial && has_interrupted_move(vm)) ? add_item(e, &item) : 0;
}

/* Such a VM is left to its own host, whose claim of space decides. */
static int add_unread_vms(struct evacuation *e, json_t *unread)
{
	const struct vm_thing thing = { .kind = VM_THING_DATASTORE,
					.id = e->source->uuid,
					.mountpoint = e->source->mountpoint,
					.everywhere = true };
	VM_USERS_AUTO struct vm_users users = { 0 };
	int r = vm_find_using_vms(e->c, &thing, &users);

	for (const struct vm_user *user = users.user; !r && user < users.user + users.n; user++)
		if (user->uid && !json_object_del(unread, user->uid))
			r = add_item(e, &(struct evacuation_item){ .vm = vm_registry_by_uid(e->registry, user->uid) });
	return r;
}

static int add_vms(struct evacuation *e)
{
	json_auto_t *unread = json_object();
	int r = 0;

	VM_REGISTRY_FOREACH(e->registry, vm)
		if (!r)
			r = add_vm(e, vm, unread);
	return r || !json_object_size(unread) ? r : add_unread_vms(e, unread);
}

/* An interrupted command may have copied it, or begun to. */
static uint32_t find_copies(const struct evacuation *e, const char *image)
{
	const char *name = path_below(image, e->source->mountpoint);
	char path[PATH_MAX];
	uint32_t bits = 0;

	for (size_t i = 0; i < e->n_targets; i++) {
		const char *root = e->target[i].datastore->mountpoint;

		if (!access(path_format(path, "%s%s", root, name), F_OK) ||
		    !access(path_format(path, "%s%s~", root, name), F_OK))
			bits |= 1u << i;
	}
	return bits;
}

static int add_images(struct evacuation *e)
{
	const char *image;
	json_t *attached;
	struct stat st;
	int r = 0;

	json_object_foreach(e->images, image, attached)
		if (!r && !stat(image, &st))
			r = add_item(e, &(struct evacuation_item){ .image = image,
								   .attached = attached,
								   .bytes = (uint64_t)st.st_size,
								   .preferred = find_copies(e, image) });
	return r;
}

/* ---- where it goes ---- */

static int by_size(const void *one, const void *other)
{
	const struct evacuation_item *a = one, *b = other;

	if (a->bytes != b->bytes)
		return a->bytes < b->bytes ? 1 : -1;
	return strcmp(a->vm ? a->vm->name : a->image, b->vm ? b->vm->name : b->image);
}

static int by_turn(const void *one, const void *other)
{
	const struct evacuation_item *a = one, *b = other;

	if (!a->vm != !b->vm)
		return a->vm ? -1 : 1;
	if (a->generation != b->generation)
		return a->generation < b->generation ? 1 : -1;
	return by_size(a, b);
}

static struct evacuation_target *roomiest(struct evacuation *e, uint64_t bytes, uint32_t among)
{
	struct evacuation_target *best = NULL;

	for (size_t i = 0; i < e->n_targets; i++)
		if (among & 1u << i && e->target[i].available >= bytes &&
		    (!best || e->target[i].available > best->available))
			best = &e->target[i];
	return best;
}

/* A VM may stay on a datastore that its pool's quota no longer lists. */
static uint32_t allowed_targets(const struct evacuation *e, const struct evacuation_item *item)
{
	const char *pool = item->vm ? item->vm->place.pool : NULL;
	uint32_t bits = item->preferred;

	for (size_t i = 0; i < e->n_targets; i++)
		if (!pool || vm_quota_allows(e->registry->owner, pool, VM_USE_DATASTORES, e->target[i].datastore->uuid))
			bits |= 1u << i;
	return bits;
}

/* Returns why the item cannot move wherever there is space, or NULL. */
static json_t *obstacle_of(const struct evacuation *e, const struct evacuation_item *item)
{
	const char *holder = item->image ? js_string(e->held_images, item->image) : NULL;

	if (holder)
		return json_sprintf("the suspended VM %s uses it; resume that VM, and repeat the command", holder);
	if (item->vm && e->only && string_index(e->only, item->vm->uid) < 0)
		return json_string("it was not in the plan that you have confirmed; plan again");
	if (item->vm && !allowed_targets(e, item))
		return json_sprintf("the pool \"%s\" may use no destination; add another, or have the quota changed",
				    item->vm->place.pool);
	return NULL;
}

static void place(struct evacuation *e, struct evacuation_item *item)
{
	const uint32_t allowed = allowed_targets(e, item), possible = allowed & ~item->excluded;
	json_auto_t *obstacle = obstacle_of(e, item);
	struct evacuation_target *target =
		roomiest(e, item->bytes, item->preferred & possible) ?: roomiest(e, item->bytes, possible);

	if (target && !obstacle) {
		target->available -= item->bytes;
		item->to = target->datastore;
		item->state = EVACUATION_PLANNED;
		return;
	}
	if (e->is_partial)
		return;
	item->state = EVACUATION_FAILED;
	if (obstacle)
		item->note = json_incref(obstacle);
	else if (roomiest(e, item->bytes, allowed))
		item->note = json_string(
			"a linked clone must leave its own datastore to lose its parent; add another destination");
	else
		item->note = json_string("no destination has enough space; free some, or add another");
}

/* The move of a linked clone, or of its parent, takes more space than it frees. */
static bool frees_its_size(const struct evacuation_item *item)
{
	return item->bytes && !item->generation && !item->is_parent;
}

/* Passes over a VM if the next smaller one is enough. */
static void place_some(struct evacuation *e)
{
	size_t kept = 0;

	for (size_t i = 0; i < e->n; i++)
		if (frees_its_size(&e->item[i]))
			e->item[kept++] = e->item[i];
	e->n = kept;
	for (size_t i = 0; i < e->n && e->excess_bytes; i++) {
		if (i + 1 < e->n && e->item[i + 1].bytes >= e->excess_bytes)
			continue;
		place(e, &e->item[i]);
		if (e->item[i].to)
			e->excess_bytes -= min_u64(e->excess_bytes, e->item[i].bytes);
	}
}

int evacuation_plan(struct evacuation *e)
{
	int r;

	e->registry = vm_registry_get(e->c->env);
	e->images = json_object();
	e->held_images = json_object();
	r = add_vms(e);
	if (!r)
		r = add_images(e);
	if (r || !e->n)
		return r;
	qsort(e->item, e->n, sizeof(*e->item), by_size);
	if (e->is_partial)
		place_some(e);
	for (size_t i = 0; !e->is_partial && i < e->n; i++)
		place(e, &e->item[i]);
	qsort(e->item, e->n, sizeof(*e->item), by_turn);
	return 0;
}

void evacuation_free(struct evacuation *e)
{
	for (size_t i = 0; i < e->n; i++)
		json_decref(e->item[i].note);
	mem_free(e->item);
	json_decref(e->images);
	json_decref(e->held_images);
	vm_registry_put(&e->registry);
}

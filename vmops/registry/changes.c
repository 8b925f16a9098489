/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Applies a change to a registry that may be newer than the one its author saw.  The result depends on nothing else, so
 * a host's view with its queued changes is what the cluster will have.
 */
#include "vmops/registry/private.h"

static const char *const kinds[VM_CHANGE_KINDS] = { "add", "bring", "relocate", "remove", "rename" };

json_t *vm_change_encode(const struct vm_change *change)
{
	json_auto_t *stored =
		json_pack("{s:s, s:o, s:o, s:s*, s:s*, s:s*, s:O*}", "kind", kinds[change->kind], "vm",
			  codec_encode_public(&vm_registration_codec, &change->vm), "place",
			  codec_encode(&vm_place_codec, &change->vm.place), "from", change->from, "from_host",
			  change->from_host, "from_host_uid", change->from_host_uid, "labels", change->labels);

	return json_deep_copy(stored);
}

struct vm_change vm_change_decode(const json_t *stored)
{
	struct vm_change change = { .from = js_string(stored, "from"),
				    .from_host = js_string(stored, "from_host"),
				    .from_host_uid = js_string(stored, "from_host_uid"),
				    .labels = json_object_get(stored, "labels") };

	while (change.kind < VM_CHANGE_KINDS && !js_is(stored, "kind", kinds[change.kind]))
		change.kind++;
	codec_view(&vm_registration_codec, json_object_get(stored, "vm"), &change.vm);
	codec_view(&vm_place_codec, json_object_get(stored, "place"), &change.vm.place);
	if (!change.vm.uid || !change.vm.name || !change.vm.vmx)
		change.kind = VM_CHANGE_KINDS;
	return change;
}

/* Steals @message. */
static void add_event(struct vm_registry *registry, const char *type, const char *name, json_t *message)
{
	json_array_append_new(registry->events,
			      json_pack("{s:s, s:s, s:o}", "type", type, "subject", name, "message", message));
}

static void refuse(struct vm_registry *registry, const struct vm_registration *vm, const char *why)
{
	add_event(registry, "vm.change-refused", vm->name, json_sprintf("%s %s", vm->vmx, why));
}

/* ---- free names and numbers ---- */

static bool is_number_taken(const struct vm_registry *registry, uint64_t number, const char *own_uid)
{
	json_t *removed = vm_registry_part(registry->owner, "removed"), *stored;
	const char *uid;

	VM_REGISTRY_FOREACH(registry, vm)
		if (vm->id == number)
			return true;
	json_object_foreach(removed, uid, stored)
		if (js_number(stored, "id") == number && !str_equal(uid, own_uid))
			return true;
	return false;
}

uint64_t vm_registry_next_number(const struct vm_registry *registry, json_t *counter, uint64_t base)
{
	uint64_t last = js_number(counter, "last_vm_id") + 1;

	while (is_number_taken(registry, base + last, NULL))
		last++;
	js_u64(counter, "last_vm_id", last);
	return base + last;
}

static const char *qualified_name(struct vm_registry *registry, const struct vm_registration *vm)
{
	const char *host = vm->host ?: registry->host;
	char name[PATH_MAX];

	path_format(name, "%s@%s", vm->name, host ?: "copy");
	for (unsigned n = 2; vm_registry_by_name(registry, name); n++)
		path_format(name, "%s-%u@%s", vm->name, n, host ?: "copy");
	if (!vm->copy_of)
		add_event(registry, "vm.renamed", vm->name,
			  json_sprintf("the cluster has another VM of this name; registered as %s", name));
	return vm_registry_keep(registry, name);
}

static const struct vm_registration *local_namesake(const struct vm_registry *registry,
						    const struct vm_registration *vm)
{
	VM_REGISTRY_FOREACH(vm->host && !vm->copy_of ? registry : NULL, other)
		if (other->host && strcmp(other->host, vm->host) != 0 &&
		    str_equal(other->short_name ?: other->name, vm->name))
			return other;
	return NULL;
}

/*
 * Each host may have its own "router".  All of them then become "router@HOST", so that a registered name means one VM
 * on every host, and "router" still means each host's own.
 */
static void choose_name(struct vm_registry *registry, struct vm_registration *vm)
{
	const struct vm_registration *namesake = local_namesake(registry, vm);

	vm->short_name = namesake ? vm->name : NULL;
	if (namesake && !namesake->short_name) {
		struct vm_registration first = *namesake;

		first.short_name = first.name;
		first.name = qualified_name(registry, &first);
		vm_registry_store(registry, &first);
	}
	if (vm->short_name || vm_registry_by_name(registry, vm->name))
		vm->name = qualified_name(registry, vm);
}

void vm_registry_admit(struct vm_registry *registry, struct vm_registration vm)
{
	choose_name(registry, &vm);
	if (!vm.id || is_number_taken(registry, vm.id, vm.uid))
		vm.id = vm_registry_next_number(registry, registry->owner, 0);
	vm_registry_store(registry, &vm);
}

void vm_registry_admit_copy(struct vm_registry *registry, struct vm_registration vm, bool disputed)
{
	char seed[PATH_MAX], uid[VM_UID_TEXT];
	const struct vm_registration copy = {
		.uid = uid, .name = vm.name, .vmx = vm.vmx, .host = vm.host, .copy_of = vm.uid, .disputed = disputed
	};
	unsigned attempt = 0;

	do
		vm_uid_derive(path_format(seed, "%u %s %s %.3000s", attempt++, vm.uid, vm.host ?: "", vm.vmx), uid);
	while (vm_registry_by_uid(registry, uid) || vm_registry_removed(registry, uid).uid);
	vm_registry_admit(registry, copy);
	add_event(registry, "vm.conflict", vm.name,
		  json_sprintf("%s%s%s is a second copy of this VM; it is listed as %s, and cannot be started", vm.vmx,
			       vm.host ? " on host " : "", vm.host ?: "", vm_registry_name_of(registry, uid) ?: ""));
}

/* ---- the kinds ---- */

/* A VM stays where it is when its datastore becomes writable, although it then has no host. */
static bool is_where_seen(const struct vm_registration *vm, const struct vm_change *change)
{
	return str_equal(vm->vmx, change->from) && (!vm->host || str_equal(vm->host, change->from_host));
}

/* The new place has the last word on the members that it has; "" is the top level. */
static void inherit(struct vm_registry *registry, const struct vm_registration *former, struct vm_registration *vm)
{
	json_auto_t *place = codec_encode(&vm_place_codec, &vm->place);

	json_object_update_missing(place, former->place.json);
	json_array_append(registry->kept, place);
	codec_view(&vm_place_codec, place, &vm->place);
	if (str_equal(vm->place.folder, ""))
		vm->place.folder = NULL;
	if (str_equal(vm->place.pool, ""))
		vm->place.pool = NULL;
	vm->epoch = former->uid ? former->epoch + 1 : 0;
	vm->id = former->id ?: vm->id;
	vm->upgraded_vmx = vm->upgraded_vmx ?: former->upgraded_vmx;
}

static void add_new(struct vm_registry *registry, const struct vm_change *change)
{
	struct vm_registration vm = change->vm, former = vm_registry_removed(registry, vm.uid);

	if (change->kind == VM_CHANGE_BRING && former.uid && !former.departed) {
		refuse(registry, &vm, "is not registered again, because the cluster has removed its VM");
		return;
	}
	/* A recovery stores the places before it adds the VMs. */
	former.place.json = vm_settings_saved_entry(registry->owner, vm_place_section.name, vm.uid);
	inherit(registry, &former, &vm);
	if (change->kind == VM_CHANGE_BRING)
		vm.ha = former.ha;
	vm_labels_add_missing(registry->owner, change->labels);
	vm_registry_admit(registry, vm);
}

/* The files at the new path are those of this VM, whichever entry has named them before. */
static void move_entry(struct vm_registry *registry, struct vm_registration vm, const struct vm_registration *to)
{
	const struct vm_registration *holder = vm_registry_at(registry, to->vmx);

	if (holder && !str_equal(holder->uid, vm.uid))
		vm_registry_retire(registry, holder, false);
	vm.epoch++;
	vm.vmx = to->vmx;
	vm.host = to->host;
	if (vm.elsewhere)
		vm.short_name = NULL;
	vm_registry_store(registry, &vm);
}

static void add(struct vm_registry *registry, const struct vm_change *change)
{
	const struct vm_registration *holder = vm_registry_at(registry, change->vm.vmx), *twin;
	struct vm_change own = *change;

	/* Migration: the host has been upgraded, and knows more than it could report. */
	if (holder && holder->reported) {
		own.vm.name = holder->short_name ?: holder->name;
		vm_registry_drop(registry, holder);
	} else if (holder) {
		return;
	}
	twin = vm_registry_by_uid(registry, own.vm.uid);
	if (!twin)
		add_new(registry, &own);
	else if (own.kind == VM_CHANGE_BRING && str_equal(twin->host, registry->host))
		move_entry(registry, *twin, &own.vm);
	else
		vm_registry_admit_copy(registry, own.vm, !twin->shared);
}

static void relocate(struct vm_registry *registry, const struct vm_change *change, struct vm_registration now)
{
	if (is_where_seen(&now, change)) {
		move_entry(registry, now, &change->vm);
		if (now.elsewhere)
			vm_registry_admit_copy(registry, now, false);
	} else if (!vm_registry_at(registry, change->vm.vmx)) {
		vm_registry_admit_copy(registry, change->vm, false);
	}
}

void vm_registry_set_name(struct vm_registry *registry, struct vm_registration now, const char *name)
{
	if (strcmp(now.name, name) == 0)
		return;
	now.name = name;
	choose_name(registry, &now);
	vm_registry_store(registry, &now);
}

/* The entry of the files that the author means.  If their VM was replaced meanwhile, that is the conflict's. */
static const struct vm_registration *subject_of(const struct vm_registry *registry, const struct vm_change *change)
{
	VM_REGISTRY_FOREACH(registry, vm)
		if (!vm->elsewhere && str_equal(vm->copy_of, change->vm.uid) && is_where_seen(vm, change))
			return vm;
	return vm_registry_by_uid(registry, change->vm.uid);
}

void vm_change_apply(struct vm_registry *registry, const struct vm_change *change)
{
	const struct vm_registration *now = subject_of(registry, change);

	switch (change->kind) {
	case VM_CHANGE_ADD:
	case VM_CHANGE_BRING:
		add(registry, change);
		break;
	case VM_CHANGE_RELOCATE:
		if (now)
			relocate(registry, change, *now);
		else if (!vm_registry_at(registry, change->vm.vmx))
			refuse(registry, &change->vm, "is not registered, because another host has removed its VM");
		break;
	case VM_CHANGE_REMOVE:
		if (now && is_where_seen(now, change) && now->epoch <= change->vm.epoch)
			vm_registry_retire(registry, now, false);
		else if (now)
			refuse(registry, now, "stays registered, because another host has moved or restored the VM");
		break;
	case VM_CHANGE_RENAME:
		if (now)
			vm_registry_set_name(registry, *now, change->vm.name);
		break;
	case VM_CHANGE_KINDS:
		break;
	}
}

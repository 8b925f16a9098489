/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Converts between the entries and their stored form.  A cluster has only its shared VMs in "vms". */
#include "vmops/registry/labels.h"
#include "vmops/registry/private.h"

#define MAX_REMOVED 500u

static const struct codec_field registration_fields[] = {
	CODEC_FIELD(struct vm_registration, uid, 0),	   CODEC_FIELD(struct vm_registration, name, 0),
	CODEC_FIELD(struct vm_registration, id, 0),	   CODEC_FIELD(struct vm_registration, vmx, 0),
	CODEC_FIELD(struct vm_registration, host, 0),	   CODEC_FIELD(struct vm_registration, upgraded_vmx, 0),
	CODEC_FIELD(struct vm_registration, ha, 0),	   CODEC_FIELD(struct vm_registration, copy_of, 0),
	CODEC_FIELD(struct vm_registration, disputed, 0),  CODEC_FIELD(struct vm_registration, reported, 0),
	CODEC_FIELD(struct vm_registration, departed, 0),  CODEC_FIELD(struct vm_registration, removal, 0),
	CODEC_FIELD(struct vm_registration, autostart, 0), CODEC_FIELD(struct vm_registration, short_name, 0),
	CODEC_FIELD(struct vm_registration, epoch, 0),
};
const struct codec vm_registration_codec = CODEC(struct vm_registration, registration_fields);

static const struct codec_field place_fields[] = {
	CODEC_FIELD(struct vm_place, folder, 0),     CODEC_FIELD(struct vm_place, home, 0),
	CODEC_FIELD(struct vm_place, home_uid, 0),   CODEC_FIELD(struct vm_place, tags, 0),
	CODEC_FIELD(struct vm_place, attributes, 0), CODEC_FIELD(struct vm_place, pool, 0),
};
const struct codec vm_place_codec = CODEC(struct vm_place, place_fields);

/* By the VM's ID.  The place of a removed VM stays until the removal is forgotten. */
const struct vm_section vm_place_section = {
	.name = "VM places",
	.noun = "place of the VM",
	.listing = "folder list",
	.codec = &vm_place_codec,
};
VM_REGISTER_SECTION(vm_place_section)

json_t *vm_registry_part(const json_t *owner, const char *name)
{
	return json_object_get(json_object_get(owner, VM_REGISTRY_MEMBER), name);
}

void vm_registry_set_part(json_t *owner, const char *name, json_t *value)
{
	json_t *parts = json_object_get(owner, VM_REGISTRY_MEMBER) ?: js_obj(owner, VM_REGISTRY_MEMBER);

	js_u64(parts, "version", VM_REGISTRY_VERSION);
	json_object_set_new(parts, name, value);
}

json_t *vm_registry_open_part(json_t *owner, const char *name)
{
	if (!vm_registry_part(owner, name))
		vm_registry_set_part(owner, name, json_object());
	return vm_registry_part(owner, name);
}

int vm_registry_check_version(const json_t *owner, struct err *err)
{
	if (json_integer_value(vm_registry_part(owner, "version")) <= VM_REGISTRY_VERSION)
		return 0;
	return err_set(err, ERR_UNSUPPORTED,
		       "cannot use the registry of VMs: a later release has written it; upgrade this host");
}

/* ---- decoding ---- */

const char *vm_registry_keep(struct vm_registry *registry, const char *text)
{
	json_t *copy = js_utf8(text);

	if (!json_array_append_new(registry->kept, copy))
		return json_string_value(copy);
	registry->out_of_memory = true;
	return "";
}

static json_t *places_of(const struct vm_registry *registry)
{
	return json_object_get(json_object_get(registry->owner, VM_SITE_SECTIONS), vm_place_section.name);
}

static struct vm_registration view_entry(const struct vm_registry *registry, const json_t *stored)
{
	struct vm_registration vm = { 0 };

	codec_view(&vm_registration_codec, stored, &vm);
	codec_view(&vm_place_codec, json_object_get(places_of(registry), vm.uid), &vm.place);
	vm.vmx = vm.vmx ?: "";
	vm.shared = registry->host && !vm.host;
	vm.elsewhere = vm.host && !str_equal(vm.host, registry->host);
	return vm;
}

static struct vm_registration load_entry(struct vm_registry *registry, const char *name, json_t *stored)
{
	struct vm_registration vm = view_entry(registry, stored);

	vm.name = vm_registry_keep(registry, name);
	json_array_append(registry->kept, stored);
	json_array_append(registry->kept, vm.place.json);
	return vm;
}

static void append(struct vm_registry *registry, struct vm_registration vm)
{
	if (registry->n == registry->capacity) {
		const size_t capacity = 2 * registry->capacity + 16;
		struct vm_registration *more = mem_realloc(registry->vm, capacity * sizeof(*more));

		if (!more) {
			registry->out_of_memory = true;
			return;
		}
		registry->vm = more;
		registry->capacity = capacity;
	}
	registry->vm[registry->n++] = vm;
}

struct vm_registry *vm_registry_decode(const json_t *owner, const char *host)
{
	struct vm_registry *registry = mem_zalloc(sizeof(*registry));
	json_t *const lists[] = { json_object_get(owner, "vms"), vm_registry_part(owner, "local") };
	const char *name;
	json_t *stored;

	if (!registry)
		return NULL;
	registry->references = 1;
	registry->owner = json_incref((json_t *)owner);
	registry->kept = json_array();
	registry->events = json_array();
	registry->host = host ? vm_registry_keep(registry, host) : NULL;
	for (size_t i = 0; i < ARRAY_LEN(lists); i++)
		json_object_foreach(lists[i], name, stored)
			append(registry, load_entry(registry, name, stored));
	if (registry->out_of_memory)
		vm_registry_put(&registry);
	return registry;
}

const struct vm_registration *vm_registry_suppose(struct vm_registry **registry, const char *uid, const char *vmx)
{
	struct vm_registry *copy = vm_registry_decode((*registry)->owner, (*registry)->host);
	json_auto_t *stored = json_pack("{s:s, s:o}", "uid", uid, "vmx", js_utf8(vmx));

	vm_registry_put(registry);
	*registry = copy;
	if (copy)
		append(copy, load_entry(copy, vmx, stored));
	return vm_registry_by_uid(copy, uid);
}

struct vm_registry *vm_registry_hold(struct vm_registry *registry)
{
	if (registry)
		registry->references++;
	return registry;
}

void vm_registry_put(struct vm_registry **held)
{
	struct vm_registry *registry = *held;

	*held = NULL;
	if (!registry || --registry->references)
		return;
	json_decref(registry->owner);
	json_decref(registry->kept);
	json_decref(registry->events);
	mem_free(registry->by_uid);
	mem_free(registry->by_path);
	mem_free(registry->vm);
	mem_free(registry);
}

struct vm_registration vm_registry_removed(const struct vm_registry *registry, const char *uid)
{
	if (!registry || vm_registry_by_uid(registry, uid))
		return (struct vm_registration){ 0 };
	return view_entry(registry, json_object_get(vm_registry_part(registry->owner, "removed"), uid));
}

/* ---- encoding ---- */

static json_t *list_for(const struct vm_registry *registry, const struct vm_registration *vm)
{
	return vm->host ? vm_registry_open_part(registry->owner, "local") : json_object_get(registry->owner, "vms");
}

/* In a cluster, each host has its own autostart settings. */
static json_t *encode_entry(const struct vm_registry *registry, struct vm_registration vm)
{
	if (registry->host)
		vm.autostart = NULL;
	return codec_encode(&vm_registration_codec, &vm);
}

static void store_place(struct vm_registry *registry, const struct vm_registration *vm)
{
	json_auto_t *place = codec_encode(&vm_place_codec, &vm->place);

	json_array_append(registry->kept, json_object_get(places_of(registry), vm->uid));
	if (json_object_size(place))
		json_object_set(vm_settings_site_section(registry->owner, vm_place_section.name), vm->uid, place);
	else
		json_object_del(places_of(registry), vm->uid);
	if (!vm_registry_by_uid(registry, vm->uid))
		vm_label_merge_twins(registry->owner);
}

static void forget_removal(struct vm_registry *registry, const struct vm_registration *vm)
{
	json_t *removed = vm_registry_part(registry->owner, "removed");

	json_array_append(registry->kept, json_object_get(removed, vm->uid));
	json_object_del(removed, vm->uid);
}

void vm_registry_store(struct vm_registry *registry, const struct vm_registration *vm)
{
	const struct vm_registration *old = vm_registry_by_uid(registry, vm->uid);
	json_auto_t *stored = encode_entry(registry, *vm);
	const bool is_renamed = old && strcmp(old->name, vm->name) != 0;
	struct vm_registration now;

	json_object_del(stored, "name");
	store_place(registry, vm);
	now = load_entry(registry, vm->name, stored);
	now.autostart = vm->autostart;
	now.unpublished = old ? old->unpublished : registry->host != NULL;
	if (old && (is_renamed || old->shared != now.shared))
		json_object_del(list_for(registry, old), old->name);
	registry->out_of_memory |= json_object_set(list_for(registry, &now), now.name, stored) != 0;
	if (old) {
		registry->vm[old - registry->vm] = now;
		return;
	}
	forget_removal(registry, &now);
	append(registry, now);
}

void vm_registry_drop(struct vm_registry *registry, const struct vm_registration *vm)
{
	const size_t at = (size_t)(vm - registry->vm);

	json_object_del(list_for(registry, vm), vm->name);
	registry->n--;
	memmove(registry->vm + at, registry->vm + at + 1, (registry->n - at) * sizeof(*vm));
}

/* Forgets the oldest removals, and returns the number for the next one.  A VM that has only departed still exists. */
static uint64_t prune_removed(struct vm_registry *registry, json_t *removed)
{
	uint64_t next_removal = 1;
	const char *uid;
	json_t *stored;
	void *next;

	json_object_foreach(removed, uid, stored)
		next_removal = max_u64(next_removal, view_entry(registry, stored).removal + 1);
	json_object_foreach_safe(removed, next, uid, stored) {
		const struct vm_registration vm = view_entry(registry, stored);

		if (vm.departed || vm.removal + MAX_REMOVED > next_removal)
			continue;
		if (!vm_registry_by_uid(registry, uid))
			json_object_del(places_of(registry), uid);
		json_object_del(removed, uid);
	}
	return next_removal;
}

void vm_registry_retire(struct vm_registry *registry, const struct vm_registration *vm, bool departed)
{
	json_t *removed = vm_registry_open_part(registry->owner, "removed");
	struct vm_registration last = *vm;

	last.departed = departed;
	last.removal = prune_removed(registry, removed);
	json_object_set_new(removed, last.uid, encode_entry(registry, last));
	vm_registry_drop(registry, vm);
}

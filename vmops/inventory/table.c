/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The table of records. */
#include <stdlib.h>

#include "vmops/inventory/private.h"

#define OWN_CHANGES_KEPT_S 10u
#define OWN_CHANGES_KEPT 32u /* whatever their age, so that a host that was cut off need not read all VMs */

int vm_table_create(unsigned flags, struct vm_table **out, struct err *err)
{
	struct vm_table *t = mem_zalloc(sizeof(*t));

	if (!t)
		return err_set(err, ERR_NOMEM, "inventory");
	t->references = 1;
	t->flags = flags;
	t->inotify = -1;
	pthread_mutex_init(&t->mutex, NULL);
	pthread_cond_init(&t->changed, NULL);
	pthread_cond_init(&t->progress, NULL);
	pthread_cond_init(&t->posted, NULL);
	t->generation = t->oldest = clock_wall_us(); /* a client may have one from before a restart */
	*out = t;
	return 0;
}

static void free_entry(struct vm_entry *e)
{
	vm_record_free(&e->vm);
	mem_free(e);
}

void vm_table_put(struct vm_table **table)
{
	struct vm_table *t = *table;

	*table = NULL;
	if (!t || --t->references)
		return;
	for (size_t i = 0; i < t->n; i++)
		free_entry(t->entry[i]);
	while (t->readers) {
		struct vm_readers *next = t->readers->next;

		mem_free(t->readers);
		t->readers = next;
	}
	vm_registry_put(&t->registry);
	mem_free(t->entry);
	mem_free(t);
}

/* ---- entries ---- */

static uint64_t advance(struct vm_table *t)
{
	pthread_cond_broadcast(&t->changed);
	return ++t->generation;
}

static void note_change(struct vm_table *t, struct vm_entry *e)
{
	e->vm.generation = advance(t);
	vm_news_add_entry(t, e);
}

/* The position of the first entry that is not before @vmx. */
static size_t position(const struct vm_table *t, const char *vmx)
{
	size_t low = 0, high = t->n;

	while (low < high) {
		const size_t middle = (low + high) / 2;

		if (strcmp(t->entry[middle]->vm.vmx, vmx) < 0)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

struct vm_entry *vm_entry_find(struct vm_table *t, const char *vmx)
{
	const size_t at = position(t, vmx);

	return at < t->n && strcmp(t->entry[at]->vm.vmx, vmx) == 0 ? t->entry[at] : NULL;
}

static bool has_local_files(const struct vm_entry *e)
{
	return e->added || e->vm.name || e->vm.local.state;
}

void vm_entry_recheck(struct vm_table *t, struct vm_entry *e)
{
	if (!has_local_files(e))
		return;
	e->expired = advance(t);
	e->expired_ns = clock_boot_ns();
}

void vm_entry_expire(struct vm_table *t, struct vm_entry *e)
{
	vm_entry_recheck(t, e);
	vm_news_add_entry(t, e);
}

void vm_entry_announce(struct vm_table *t, struct vm_entry *e)
{
	vm_entry_expire(t, e);
	e->changed_here = true;
	e->own_change = ++t->own_changes;
	e->own_change_ns = clock_boot_ns();
}

static bool make_room(struct vm_table *t)
{
	const size_t capacity = 2 * t->capacity + 16;
	struct vm_entry **more;

	if (t->n < t->capacity)
		return true;
	more = mem_realloc(t->entry, capacity * sizeof(struct vm_entry *));
	if (!more)
		return false;
	t->entry = more;
	t->capacity = capacity;
	return true;
}

static struct vm_entry *find_or_add(struct vm_table *t, const char *vmx)
{
	struct vm_entry *e = vm_entry_find(t, vmx);
	json_auto_t *key = NULL;
	size_t at;

	if (e)
		return e;
	key = json_string_nocheck(vmx);
	if (key && make_room(t))
		e = mem_zalloc(sizeof(*e));
	if (!e)
		return NULL;
	e->vm.serial = advance(t);
	e->vm.key = json_incref(key);
	e->vm.vmx = json_string_value(key);
	at = position(t, vmx);
	memmove(t->entry + at + 1, t->entry + at, (t->n - at) * sizeof(struct vm_entry *));
	t->entry[at] = e;
	t->n++;
	vm_news_add(t, VM_TOPIC_MEMBERS);
	return e;
}

static void note_removal(struct vm_table *t, const struct vm_entry *e)
{
	struct vm_removal *slot = &t->removal[t->removals++ % VM_KEPT_REMOVALS];

	t->oldest = max_u64(t->oldest, slot->generation);
	slot->serial = e->vm.serial;
	slot->generation = advance(t);
	vm_news_add(t, VM_TOPIC_MEMBERS);
}

static void remove_if_unused(struct vm_table *t, struct vm_entry *e)
{
	size_t at;

	if (has_local_files(e) || e->vm.foreign || e->vm.registration)
		return;
	vm_watch_drop(t, e);
	at = position(t, e->vm.vmx);
	t->n--;
	memmove(t->entry + at, t->entry + at + 1, (t->n - at) * sizeof(struct vm_entry *));
	note_removal(t, e);
	free_entry(e);
	pthread_cond_broadcast(&t->progress);
}

static bool is_same(const json_t *a, const json_t *b)
{
	return a == b || json_equal(a, b);
}

void vm_entry_set_files(struct vm_table *t, struct vm_entry *e, const struct vm_summary *files)
{
	struct vm_summary *old = &e->vm.files;

	if (old->state != files->state || old->outdated != files->outdated || !is_same(old->details, files->details))
		note_change(t, e);
	else if (old->stamp != files->stamp)
		vm_news_add_entry(t, e);
	if (old->outdated != files->outdated)
		t->own_changes++;
	json_decref(old->details);
	*old = *files;
}

/* ---- sources ---- */

void vm_table_add(struct vm_table *t, const char *vmx, const struct vm_record *known)
{
	struct vm_entry *e;

	pthread_mutex_lock(&t->mutex);
	e = find_or_add(t, vmx);
	if (e && known->vmx) {
		const uint64_t serial = e->vm.serial;

		vm_record_free(&e->vm);
		e->vm = vm_record_copy(known);
		e->vm.serial = serial;
	}
	if (e) {
		e->added = true;
		vm_entry_expire(t, e);
	}
	pthread_mutex_unlock(&t->mutex);
}

char *vm_table_foreign_key(char key[PATH_MAX], const char *host, const char *vmx)
{
	return path_format(key, "%s:%s", host, vmx);
}

/* @vm NULL: it is not registered. */
static void set_registration(struct vm_table *t, struct vm_entry *e, const struct vm_registration *vm)
{
	const bool is_here = vm && !vm->elsewhere, shared = vm && vm->shared && !vm->unpublished;
	const bool same_vm = vm && e->vm.registration && vm->id == e->vm.number;
	json_t *registration = vm ? json_object() : NULL;

	if (vm)
		vm_registration_describe(vm, registration);
	if (vm && vm->elsewhere)
		js_str(registration, "host", vm->host);
	if (!is_same(registration, e->vm.registration) || shared != e->vm.shared) {
		note_change(t, e);
		vm_news_add(t, VM_TOPIC_MEMBERS);
		t->own_changes++;
	}
	json_decref(e->vm.registration);
	e->vm.registration = registration;
	e->vm.name = is_here ? js_string(registration, "registered") : NULL;
	e->vm.uid = is_here ? js_string(registration, "uid") : NULL;
	e->vm.number = vm ? vm->id : 0;
	e->vm.shared = shared;
	if (!same_vm)
		vm_entry_expire(t, e);
}

static bool is_unchanged(const struct vm_registration *before, const struct vm_registration *now)
{
	return before && strcmp(before->name, now->name) == 0 && before->shared == now->shared &&
	       before->elsewhere == now->elsewhere && before->unpublished == now->unpublished &&
	       is_same(before->json, now->json) && is_same(before->place.json, now->place.json) &&
	       is_same(before->autostart, now->autostart);
}

static void register_all(struct vm_table *t, const struct vm_registry *before)
{
	char key[PATH_MAX];

	VM_REGISTRY_FOREACH(t->registry, vm) {
		struct vm_entry *e =
			find_or_add(t, vm->elsewhere ? vm_table_foreign_key(key, vm->host, vm->vmx) : vm->vmx);

		if (!e || e->mentioned)
			continue;
		if (!js_is(e->vm.registration, "uid", vm->uid) ||
		    !is_unchanged(vm_registry_by_uid(before, vm->uid), vm))
			set_registration(t, e, vm);
		e->mentioned = true;
	}
	for (size_t i = t->n; i-- > 0;) {
		struct vm_entry *e = t->entry[i];

		if (!e->mentioned && e->vm.registration)
			set_registration(t, e, NULL);
		e->mentioned = false;
		remove_if_unused(t, e);
	}
}

void vm_table_register(struct vm_table *t, struct vm_registry *registry)
{
	pthread_mutex_lock(&t->mutex);
	if (registry != t->registry) {
		VM_REGISTRY_AUTO struct vm_registry *before = t->registry;

		t->registry = vm_registry_hold(registry);
		register_all(t, before);
		advance(t);
	}
	pthread_mutex_unlock(&t->mutex);
}

/* Returns whether it has changed. */
static bool set_status(struct vm_table *t, struct vm_entry *e, struct vm_status *slot, const struct vm_status *status)
{
	const bool changed = !vm_status_equal(slot, status);
	const bool other_run = !slot->state != !status->state || slot->pid != status->pid;

	if (slot->state && other_run)
		e->vm.ran_ns = clock_boot_ns();
	vm_status_free(slot);
	*slot = vm_status_copy(status);
	if (changed)
		note_change(t, e);
	if (other_run)
		vm_entry_expire(t, e);
	return changed;
}

void vm_table_set_local(struct vm_table *t, const char *vmx, const struct vm_status *status)
{
	struct vm_entry *e;

	pthread_mutex_lock(&t->mutex);
	e = find_or_add(t, vmx);
	if (e) {
		if (set_status(t, e, &e->vm.local, status))
			t->own_changes++;
		remove_if_unused(t, e);
	}
	pthread_mutex_unlock(&t->mutex);
}

static void set_remote(struct vm_table *t, struct vm_entry *e, const struct vm_record *from)
{
	if (strcmp(e->vm.remote_host, from->remote_host) != 0 || !is_same(e->vm.foreign, from->foreign))
		note_change(t, e);
	strcpy(e->vm.remote_host, from->remote_host);
	json_decref(e->vm.foreign);
	e->vm.foreign = json_incref(from->foreign);
	set_status(t, e, &e->vm.remote, &from->remote);
}

void vm_table_set_remote(struct vm_table *t, const struct vm_record *from)
{
	static const struct vm_record nothing;
	struct vm_entry *e;

	pthread_mutex_lock(&t->mutex);
	e = from->foreign ? find_or_add(t, from->vmx) : vm_entry_find(t, from->vmx);
	if (e) {
		/* Outside the datastores, another host can have another VM at the same path. */
		set_remote(t, e, has_local_files(e) && !e->vm.shared ? &nothing : from);
		remove_if_unused(t, e);
	}
	pthread_mutex_unlock(&t->mutex);
}

void vm_table_expire(struct vm_table *t, const char *vmx)
{
	struct vm_entry *e;

	pthread_mutex_lock(&t->mutex);
	e = vmx ? vm_entry_find(t, vmx) : NULL;
	if (e) {
		vm_entry_expire(t, e);
		e->changed_elsewhere = true;
	}
	for (size_t i = 0; !vmx && i < t->n; i++)
		vm_entry_expire(t, t->entry[i]);
	pthread_mutex_unlock(&t->mutex);
}

void vm_table_touch_all(struct vm_table *t)
{
	pthread_mutex_lock(&t->mutex);
	for (size_t i = 0; i < t->n; i++)
		note_change(t, t->entry[i]);
	pthread_mutex_unlock(&t->mutex);
}

static uint64_t oldest_kept_change(const struct vm_table *t)
{
	uint64_t latest[OWN_CHANGES_KEPT] = { 0 }; /* in ascending order */

	for (size_t i = 0; i < t->n; i++) {
		const uint64_t change = t->entry[i]->own_change;
		size_t at = 0;

		if (change <= latest[0])
			continue;
		for (; at + 1 < OWN_CHANGES_KEPT && latest[at + 1] < change; at++)
			latest[at] = latest[at + 1];
		latest[at] = change;
	}
	return latest[0];
}

json_t *vm_table_own_changes(struct vm_table *t)
{
	json_t *changes = json_object(), *vms = js_obj(changes, "vms");
	uint64_t dropped = 0, now, oldest;

	pthread_mutex_lock(&t->mutex);
	t->series = t->series ?: clock_wall_us();
	js_u64(changes, "series", t->series);
	oldest = oldest_kept_change(t);
	now = clock_boot_ns();
	for (size_t i = 0; i < t->n; i++) {
		const struct vm_entry *e = t->entry[i];

		if (e->own_change &&
		    (e->own_change >= oldest || now - e->own_change_ns < OWN_CHANGES_KEPT_S * NS_PER_S))
			js_u64(vms, e->vm.vmx, e->own_change);
		else
			dropped = max_u64(dropped, e->own_change);
	}
	js_u64(changes, "count", t->own_changes);
	pthread_mutex_unlock(&t->mutex);
	js_u64(changes, "dropped", dropped);
	return changes;
}

void vm_table_follow_changes(struct vm_table *t, const json_t *before, const json_t *now)
{
	const bool restarted = js_number(before, "series") != js_number(now, "series");
	const uint64_t seen = restarted ? 0 : js_number(before, "count");
	const char *vmx;
	json_t *change;

	if (js_number(now, "count") <= seen) /* no news, or a late message */
		return;
	if (js_number(now, "dropped") > seen)
		vm_table_expire(t, NULL);
	json_object_foreach(json_object_get(now, "vms"), vmx, change)
		if ((uint64_t)json_integer_value(change) > seen)
			vm_table_expire(t, vmx);
}

/* ---- readers ---- */

struct vm_record vm_table_get(struct vm_table *t, const char *vmx)
{
	struct vm_record copy = { 0 };
	const struct vm_entry *e;

	if (!t)
		return copy;
	pthread_mutex_lock(&t->mutex);
	e = vm_entry_find(t, vmx);
	if (e)
		copy = vm_record_copy(&e->vm);
	pthread_mutex_unlock(&t->mutex);
	return copy;
}

static int compare_names(const void *left, const void *right)
{
	const struct vm_record *a = left, *b = right;

	if (a->name && b->name)
		return strcmp(a->name, b->name);
	if (a->name || b->name)
		return a->name ? -1 : 1;
	return strcmp(a->vmx, b->vmx);
}

static json_t *removed_since(struct vm_table *t, uint64_t since)
{
	json_t *removed = json_array();

	for (const struct vm_removal *r = t->removal; r < t->removal + VM_KEPT_REMOVALS; r++)
		if (r->generation > since)
			json_array_append_new(removed, json_integer((json_int_t)r->serial));
	return removed;
}

struct vm_changes vm_table_changes(struct vm_table *t, uint64_t since)
{
	struct vm_changes c = { 0 };

	pthread_mutex_lock(&t->mutex);
	c.generation = t->generation;
	c.complete = since < t->oldest || since > t->generation;
	if (!c.complete)
		c.removed = removed_since(t, since);
	c.records.vm = mem_alloc((t->n + 1) * sizeof(*c.records.vm));
	for (size_t i = 0; c.records.vm && i < t->n; i++)
		if (c.complete || t->entry[i]->vm.generation > since)
			c.records.vm[c.records.n++] = vm_record_copy(&t->entry[i]->vm);
	pthread_mutex_unlock(&t->mutex);
	if (c.records.n)
		qsort(c.records.vm, c.records.n, sizeof(*c.records.vm), compare_names);
	return c;
}

struct vm_records vm_table_list(struct vm_table *t)
{
	return vm_table_changes(t, 0).records;
}

struct vm_records vm_table_select(struct vm_table *t, bool (*is_wanted)(const struct vm_record *vm))
{
	struct vm_records list = { 0 };

	pthread_mutex_lock(&t->mutex);
	list.vm = mem_alloc((t->n + 1) * sizeof(*list.vm));
	for (size_t i = 0; list.vm && i < t->n; i++)
		if (is_wanted(&t->entry[i]->vm))
			list.vm[list.n++] = vm_record_copy(&t->entry[i]->vm);
	pthread_mutex_unlock(&t->mutex);
	if (list.n)
		qsort(list.vm, list.n, sizeof(*list.vm), compare_names);
	return list;
}

static bool is_local(const struct vm_record *vm)
{
	return vm->local.state != 0;
}

struct vm_records vm_table_list_local(struct vm_table *t)
{
	return vm_table_select(t, is_local);
}

uint64_t vm_table_wait(struct vm_table *t, uint64_t seen, uint64_t deadline_ns)
{
	uint64_t generation;

	pthread_mutex_lock(&t->mutex);
	while (t->generation == seen && clock_boot_ns() < deadline_ns)
		clock_cond_wait(&t->changed, &t->mutex, deadline_ns);
	generation = t->generation;
	pthread_mutex_unlock(&t->mutex);
	return generation;
}

uint64_t vm_table_advance(struct vm_table *t)
{
	uint64_t generation;

	pthread_mutex_lock(&t->mutex);
	generation = advance(t);
	pthread_mutex_unlock(&t->mutex);
	return generation;
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
#ifndef LUNETTE_VMOPS_REGISTRY_PRIVATE_H
#define LUNETTE_VMOPS_REGISTRY_PRIVATE_H

#include <string.h>

#include "vmops/private.h"
#include "vmops/settings/private.h"

#define VM_REGISTRY_VERSION 1
#define VM_MEMBERS_VERSION 1
/* The member of an owner that has all but the entries in "vms".  See doc/format/vm-state.md. */
#define VM_REGISTRY_MEMBER "registry"

/* ---- entries.c: the stored form ---- */

extern const struct codec vm_registration_codec, vm_place_codec;

/* "local", "removed" or "applied"; in a member's settings, "queue" or "former".  May return NULL. */
json_t *vm_registry_part(const json_t *owner, const char *name);
/* Steals @value. */
void vm_registry_set_part(json_t *owner, const char *name, json_t *value);
/* As vm_registry_part(), but creates a missing object. */
json_t *vm_registry_open_part(json_t *owner, const char *name);
/* Fails if a later release has written it. */
int vm_registry_check_version(const json_t *owner, struct err *err);
/* Returns a copy that lasts as long as the registry. */
const char *vm_registry_keep(struct vm_registry *registry, const char *text);
/* Takes the entry out without a trace.  This and vm_registry_store() move the other entries in memory. */
void vm_registry_drop(struct vm_registry *registry, const struct vm_registration *vm);
/* Takes it out, and remembers it. */
void vm_registry_retire(struct vm_registry *registry, const struct vm_registration *vm, bool departed);

/* ---- find.c ---- */

/* Sorts it by name, and indexes it.  It must not be changed afterwards. */
void vm_registry_sort(struct vm_registry *registry);

/* ---- references.c: the rules, jobs and accounts of an owner ---- */

/* Migrates their members, and gives those their present names. */
void vm_references_refresh(const struct vm_registry *registry);
/* Returns the entries that @place needs, such as its folder, by section. */
json_t *vm_labels_collect(const json_t *owner, const struct vm_place *place);
void vm_labels_add_missing(json_t *owner, json_t *labels);

/* ---- members.c ---- */

/* As vm_registry_require(), for an item of a list, which may be a name that was cut at a comma. */
int vm_members_require(const struct vm_registry *registry, const char *given, const struct vm_registration **vm,
		       struct err *err);
bool vm_text_is_pattern(const char *text);

/* ---- member_names.c ---- */

enum vm_lister { VM_LISTER_RULE, VM_LISTER_JOB, VM_LISTER_ACCOUNT };

/* Sets the members of a rule, job or account from its lists of names, if those are newer. */
void vm_members_import(const struct vm_registry *registry, json_t *entry, enum vm_lister kind);
/* Sets those lists from its members. */
void vm_members_export(const json_t *owner, json_t *entry, enum vm_lister kind);

/* ---- changes.c ---- */

enum vm_change_kind {
	VM_CHANGE_ADD,
	VM_CHANGE_BRING, /* as ADD, but a VM that the site has removed stays so */
	VM_CHANGE_RELOCATE,
	VM_CHANGE_REMOVE,
	VM_CHANGE_RENAME,
	VM_CHANGE_KINDS
};

struct vm_change {
	enum vm_change_kind kind;
	struct vm_registration vm;    /* as it is to be */
	const char *from, *from_host; /* where its author has seen it */
	json_t *labels;
	const char *from_host_uid;
};

json_t *vm_change_encode(const struct vm_change *change);
struct vm_change vm_change_decode(const json_t *stored);
/* Never fails, because the files have changed already.  Where another change came first, it adds an event. */
void vm_change_apply(struct vm_registry *registry, const struct vm_change *change);
/* Stores a new entry, with another name or number if its own is taken. */
void vm_registry_admit(struct vm_registry *registry, struct vm_registration vm);
/* Stores @now under @name, or as NAME@HOST if that is taken. */
void vm_registry_set_name(struct vm_registry *registry, struct vm_registration now, const char *name);
/* Enters the files of @vm, whose ID another entry has, as a conflict. */
void vm_registry_admit_copy(struct vm_registry *registry, struct vm_registration vm, bool disputed);
/* Counts up "last_vm_id" of @counter until the sum with @base is unused, and returns that sum. */
uint64_t vm_registry_next_number(const struct vm_registry *registry, json_t *counter, uint64_t base);

/* ---- view.c.  @host is the object in host.json, and @member that in member.json or NULL. ---- */

/* The position in the queue of the first change that @config lacks. */
size_t vm_queue_first_pending(const json_t *host, const json_t *config, const char *name);
/* Applies those changes. */
void vm_queue_replay(struct vm_registry *registry, const json_t *host);
/* Returns the configuration's registry with this host's changes.  Unless @for_edit, it must not be changed. */
struct vm_registry *vm_registry_compose(const json_t *host, const json_t *member, bool for_edit);

/* ---- queue.c ---- */

int vm_queue_append(json_t *host, const struct vm_change *change, struct err *err);

/* ---- membership.c ---- */

/* What vm_registry_follow() does to @host. */
int vm_registry_reconcile(json_t *host, const json_t *member, struct err *err);
/* Writes this host's own part of @registry to @host. */
void vm_registry_save_own(const struct vm_registry *registry, json_t *host);

/* Gives @host the VMs that it takes along.  Its sections are already those of its new site. */
int vm_registry_leave(json_t *host, const struct vm_leaving *how, struct err *err);
void vm_registry_copy_removals(const json_t *from, json_t *to);

#endif

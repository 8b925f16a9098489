/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The registry: which VMs a site has, where each is stored, and what is said about it (M8 in doc/design.md).  It is
 * part of the cluster's configuration, or of a single host's settings.  Included by vmops.h.
 */
#ifndef LUNETTE_VMOPS_REGISTRY_H
#define LUNETTE_VMOPS_REGISTRY_H

#include <limits.h>

#include "vmops/settings/host.h"

/* The numbers below it are those of single hosts. */
#define VM_FIRST_CLUSTER_NUMBER 1000000u

/* How a VM is filed.  All members may be NULL. */
struct vm_place {
	json_t *json;
	const char *folder, *pool;
	const char *home;     /* the host that is preferred for a start */
	const char *home_uid; /* its ID, which stays while that host is not in the cluster */
	json_t *tags;	      /* sorted names, each CATEGORY/TAG */
	json_t *attributes;   /* texts by name */
};

extern const struct vm_section vm_place_section;

/* It is valid as long as its registry. */
struct vm_registration {
	json_t *json;
	const char *uid, *name; /* each is unique in the site */
	const char *short_name; /* what its host calls a local VM that is registered as NAME@HOST; may be NULL */
	uint64_t id;		/* the number in its vSphere reference */
	uint64_t epoch;		/* grows whenever its files are moved or replaced */
	const char *vmx;
	const char *host;	  /* in a cluster: the only host that has the files; NULL: they are on a datastore */
	const char *upgraded_vmx; /* its path when it was taken over from release 0.1.0 */
	json_t *ha;		  /* the arguments of "ha.enable"; they apply only while it is shared */
	const char *copy_of;	  /* a conflict: its files had this ID, which another entry has */
	bool disputed;		  /* and it is not known which of the two is outdated */
	bool reported;		  /* migration: made from the list of a host of release 0.3.0 */
	bool departed;		  /* of a removed VM: it has left the cluster with its host */
	uint64_t removal;	  /* of a removed VM: grows with each removal */
	struct vm_place place;
	/* As this host sees it. */
	json_t *autostart;
	bool shared;	  /* any host of the cluster can run it */
	bool elsewhere;	  /* another host has the files, so @vmx means nothing here */
	bool unpublished; /* the other hosts do not have the entry yet */
};

struct vm_registry {
	struct vm_registration *vm;
	size_t n;
	const char *host; /* this one; NULL outside a cluster */
	size_t n_queued;  /* this host's changes that the cluster lacks; they are included */
	/* The rest is private. */
	_Atomic unsigned references;
	size_t capacity;
	bool out_of_memory;
	json_t *owner;
	json_t *kept; /* owns the strings, also of the entries that were replaced */
	json_t *events;
	/* Only the registry that all readers share is sorted, and has these. */
	const struct vm_registration **by_uid, **by_path;
};

/* ---- reading never waits for a datastore or a host ---- */

/* Sorted by name.  The pointer stays the same until something changes.  After an error, *@registry is NULL. */
int vm_registry_read(const struct vm_env *env, struct vm_registry **registry, struct err *err);
struct vm_registry *vm_registry_get(const struct vm_env *env);
/* The VMs of a saved site or of a configuration, as @host sees them.  @host and the result may be NULL. */
struct vm_registry *vm_registry_decode(const json_t *owner, const char *host);
/* Replaces *@registry with a private copy that also has this unregistered VM, and returns its entry or NULL. */
const struct vm_registration *vm_registry_suppose(struct vm_registry **registry, const char *uid, const char *vmx);
struct vm_registry *vm_registry_hold(struct vm_registry *registry);
void vm_registry_put(struct vm_registry **registry);
#define VM_REGISTRY_AUTO __attribute__((cleanup(vm_registry_put)))

/* From here on, a registry that is NULL is empty.  A search for NULL finds nothing. */
#define VM_REGISTRY_FOREACH(registry, entry)                                                            \
	for (const struct vm_registration *(entry) = vm_registry_next(registry, NULL); (entry) != NULL; \
	     (entry) = vm_registry_next(registry, entry))
const struct vm_registration *vm_registry_next(const struct vm_registry *registry, const struct vm_registration *vm);

/* By what a user gives: an ID or a name. */
const struct vm_registration *vm_registry_find(const struct vm_registry *registry, const char *given);
/* The same, but a missing VM is an error. */
int vm_registry_require(const struct vm_registry *registry, const char *given, const struct vm_registration **vm,
			struct err *err);
const struct vm_registration *vm_registry_by_uid(const struct vm_registry *registry, const char *uid);
const struct vm_registration *vm_registry_by_name(const struct vm_registry *registry, const char *name);
/* By its path on this host. */
const struct vm_registration *vm_registry_at(const struct vm_registry *registry, const char *vmx);
/* These return only the name. */
const char *vm_registry_name_of(const struct vm_registry *registry, const char *uid);
const char *vm_registry_name_at(const struct vm_registry *registry, const char *vmx);
/* For messages: the name of the VM with the ID @given, or else @given. */
char *vm_shown_name(const struct vm_env *env, const char *given, char name[PATH_MAX]);
/* Returns a copy of the array @given with the registered name of each VM that it finds; NULL for NULL. */
json_t *vm_registry_names(const struct vm_registry *registry, const json_t *given);
/* For logs: returns a copy of an operation's arguments in which "vm" and "vms" have names instead of IDs. */
json_t *vm_registry_name_arguments(const struct vm_env *env, const json_t *args);
/* The last entry of a VM that was removed.  Its uid is NULL if there is none. */
struct vm_registration vm_registry_removed(const struct vm_registry *registry, const char *uid);

/* Sets the members that "list" and "status" show of the entry, and removes those that it lacks.  Its name
 * replaces the displayName, so that a VM has one name in every interface. */
void vm_registration_describe(const struct vm_registration *vm, json_t *row);
/* Copies those members from one such row to another. */
void vm_registration_copy_description(const json_t *from, json_t *row);
/* Fails if @vm, which may be NULL, is the second copy of an ID.  The message has the remedy. */
int vm_registration_check_conflict(const struct vm_registry *registry, const struct vm_registration *vm,
				   struct err *err);
/* The member "ha" of a VM that is protected without any option. */
json_t *vm_ha_default_policy(void);

/* ---- queue.c: changes that follow a VM's files.  If the cluster cannot be told, they wait on this host. ---- */

/* Takes the uid, name, vmx, ha and place of @vm.  A removed VM gets the rest back. */
int vm_registry_add(struct vm_call *c, const struct vm_registration *vm);
/* The VM is now at @vmx on this host.  Files that it had on another host are kept as a conflict. */
int vm_registry_relocate(struct vm_call *c, const struct vm_registration *vm, const char *vmx);
int vm_registry_remove(struct vm_call *c, const struct vm_registration *vm);
int vm_registry_rename(struct vm_call *c, const struct vm_registration *vm, const char *name);
/* In the daemon: enters the changes that wait, and shares the VMs whose datastore has become writable. */
int vm_registry_publish(struct vm_call *c);
/* Returns the epochs, by path, of the shared VMs that this host has moved or replaced without telling the cluster. */
json_t *vm_registry_superseded(const struct vm_env *env);
/* Fails if another host reports that of @vm, which may be NULL. */
int vm_registration_check_superseded(const struct vm_env *env, const struct vm_registration *vm, struct err *err);
/* For this host only.  @autostart NULL: none. */
int vm_registry_set_autostart(struct vm_call *c, const char *uid, json_t *autostart);

/* ---- other changes.  In a cluster they need its datastore and a quorum. ---- */

typedef int vm_registry_editor(struct vm_call *c, struct vm_registry *registry, void *ctx);
/* Calls @edit under a lock, and saves all that it has changed in one write if it returns 0. */
int vm_registry_edit(struct vm_call *c, vm_registry_editor *edit, void *ctx);
/* In an editor: stores a changed copy of an entry. */
void vm_registry_store(struct vm_registry *registry, const struct vm_registration *vm);

/* ---- membership.c ---- */

/* After each new configuration: queues the VMs that only this host knows, and updates its own part of the registry. */
int vm_registry_follow(struct vm_call *c);
/* Restores the registry's invariants in @config, after it was read or changed. */
void vm_registry_tidy(json_t *config);
/* The same for the object in host.json. */
void vm_registry_tidy_host(json_t *host);

/* A further member of a stored place: the names of the properties that a site file has given the VM. */
#define VM_PLACE_APPLIED "applied"

#endif

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What an identity that is limited to some VMs may do and see. */
#ifndef LUNETTE_API_RIGHTS_H
#define LUNETTE_API_RIGHTS_H

#include "api/broker/broker.h"

enum right {
	RIGHT_READ = 1u << 0,
	RIGHT_POWER = 1u << 1,
	RIGHT_OPERATE = 1u << 2,
	RIGHT_CLONE = 1u << 3,
	RIGHT_OWN = 1u << 4,
	RIGHTS_ANY = ~0u >> 1,
};

/* ---- rights.c ---- */

/* All that the identity has on any VM. */
unsigned rights_anywhere(const json_t *identity);
/* @vm may be NULL, or a VM that was removed. */
unsigned rights_on_vm(const json_t *identity, const struct vm_registry *registry, const struct vm_registration *vm);
/* The same by ID, also for a VM that was removed. */
unsigned rights_on_uid(const json_t *identity, const struct vm_registry *registry, const char *uid);
/* What grants give on a pool or folder.  @path may be NULL. */
unsigned rights_on_node(const json_t *identity, const struct vm_tree *tree, const char *path);
/* Replaces @name, a string, with the ID of its VM if the user has one of the rights @needed there.  The refusal does
 * not tell whether the VM exists. */
int rights_admit_vm(struct channel *c, const struct vm_registry *registry, json_t *name, unsigned needed);

/* ---- owner.c ---- */

bool owner_has_operation(const struct vm_op *op);
bool owner_has_method(const char *method);
/* Checks @args, and fills in the pool or folder of a new VM. */
int owner_check(struct channel *c, const struct vm_op *op, json_t *args);

/* One request of an owner. */
struct owner_request {
	struct channel *c;
	const struct vm_registry *registry;
	const struct vm_registration *vm; /* the argument "vm"; may be NULL */
	json_t *args;
};

/* ---- owner_settings.c ---- */

/* An extended shell pattern, in any case.  @text may be NULL. */
bool owner_matches(const char *pattern, const char *text);
bool owner_may_set(const char *key);
int owner_check_settings(const struct owner_request *q, json_t *settings);

/* ---- owner_files.c.  @name is a datastore path, and may be NULL. ---- */

/* A descriptor in the directory of q->vm, or without that, of any VM of the owner. */
int owner_check_disk(const struct owner_request *q, const char *name);
/* One of a VM that the owner may read. */
int owner_check_readable_disk(const struct owner_request *q, const char *name);
int owner_check_image(const struct owner_request *q, const char *name);
/* The arguments "dir" and "name" of a new VM. */
int owner_check_new_directory(const struct owner_request *q);
/* A .vmx in a new directory at the top of a datastore. */
int owner_check_new_vmx(const struct owner_request *q, const char *name);
int owner_check_listing(const struct owner_request *q, const char *name);
/* For an entry of the listing of the host path @dir. */
bool owner_sees_file(const struct owner_request *q, const char *dir, const json_t *file);

/* ---- visible.c ---- */

/* Takes the VMs of others, and all that is said about them, from the result of @op. */
void visible_filter(struct channel *c, const struct vm_op *op, const json_t *args);

#endif

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The two trees in which each VM has a place: folders and resource pools.  Each is a section of the settings store.  A
 * node is named by its path, such as "prod/web"; the top level is "".  An entry of any section selects VMs with the
 * array "folders" or "pools", which follows renames and keeps those nodes from being removed.  Included by vmops.h.
 */
#ifndef LUNETTE_VMOPS_TREE_H
#define LUNETTE_VMOPS_TREE_H

#include <limits.h>

#include "vmops/registry/registry.h"

struct vm_tree {
	/* Its name is that of the selecting arrays.  Its noun names the member of a place, and the option. */
	const struct vm_section *section;
	size_t place_offset; /* of the path in struct vm_place */
	unsigned version;    /* of a new node; 0: it has none */
	/* Judges a change of the tree or of its VMs before it is saved.  @before is a copy.  May be NULL. */
	int (*check)(struct vm_call *c, const struct vm_registry *before, const struct vm_registry *after);
};

/* What every node has. */
struct vm_folder {
	json_t *json;
	uint64_t id; /* stays through a rename */
};

extern const struct vm_tree vm_folder_tree, vm_pool_tree;

#define VM_TREES 2
extern const struct vm_tree *const vm_trees[VM_TREES];

#define VM_PLACE_OPTIONS                                                                                  \
	{ "folder", VM_ARG_TEXT, 0, "FOLDER", "register it in this VM folder (default: the top level)" }, \
		{ "pool", VM_ARG_TEXT, 0, "POOL", "register it in this resource pool (default: the top level)" }
#define VM_PLACE_ARGS VM_ARG("folder", VM_ARG_TEXT, 0), VM_ARG("pool", VM_ARG_TEXT, 0)

/* ---- reading ---- */

/* Checks a path as a user gives it, and removes the slashes at its ends. */
int vm_tree_parse(const struct vm_tree *tree, const char *given, char path[PATH_MAX], struct err *err);
/* The same, for a node that must exist. */
int vm_tree_find(struct vm_call *c, const struct vm_tree *tree, const char *given, char path[PATH_MAX]);
/* The nodes of a site's settings, by path.  May return NULL. */
json_t *vm_tree_nodes(const struct vm_tree *tree, const json_t *owner);
/* NULL: the top level. */
const char *vm_tree_path_of(const struct vm_tree *tree, const struct vm_place *place);
/* Is @path that of @node, or below it?  Both may be NULL.  Nothing is within the top level. */
bool vm_tree_is_within(const char *path, const char *node);
/* Is the VM in or below one of @paths, which may be NULL? */
bool vm_tree_contains(const struct vm_tree *tree, const json_t *paths, const struct vm_registration *vm);

/* Sets the folder and the pool of the record @place from the call's arguments, and checks that they exist. */
int vm_place_find(struct vm_call *c, struct vm_place *place);
/* Copies those arguments to @args, which it returns. */
json_t *vm_place_pass(const struct vm_call *c, json_t *args);
/* The name of the first of them that is given, or NULL. */
const char *vm_place_given(const struct vm_call *c);

/* ---- changes.  Each is one write, with all that refers to the node. ---- */

/* As vm_registry_edit(), followed by the tree's check. */
int vm_tree_edit(struct vm_call *c, const struct vm_tree *tree, vm_registry_editor *edit, void *ctx);
/* In such an editor: creates a node, and those above it. */
int vm_tree_add(const struct vm_tree *tree, struct vm_registry *registry, const char *path, struct err *err);
int vm_tree_require(const struct vm_tree *tree, const json_t *owner, const char *path, struct err *err);
/* The same for the subject of a call.  Its argument "id", if given, must be that of the node. */
int vm_tree_require_subject(struct vm_call *c, const struct vm_tree *tree, const json_t *owner, const char *path);
int vm_tree_rename(struct vm_call *c, const struct vm_tree *tree, const char *path, const char *new_path);
/* Refuses a node that is in use. */
int vm_tree_remove(struct vm_call *c, const struct vm_tree *tree, const char *path);
/* In an editor: changes the place of each VM in the array @vms.  A member of @change that is NULL stays, and "" is
 * removed. */
int vm_place_change(struct vm_registry *registry, const json_t *vms, const struct vm_place *change, struct err *err);

#endif

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Labels: tags, their categories, and custom attributes.  Each kind is a section of the settings store, and a VM's
 * place has its tags and values.  A tag is named CATEGORY/TAG.  An entry of any other section selects VMs with the
 * array "tags", which follows renames and keeps those tags from being removed.
 */
#ifndef LUNETTE_VMOPS_LABELS_H
#define LUNETTE_VMOPS_LABELS_H

#include "vmops/settings/private.h"

struct vm_label {
	json_t *json;
	const char *id; /* as vSphere clients know it; stays through a rename */
	const char *description;
	const char *cardinality; /* of a category: "single" or "multiple" */
	json_t *types;		 /* of a category or an attribute: the vSphere types that it is for; none: all */
	const char *name;	 /* the key of the entry */
};

extern const struct vm_section vm_category_section, vm_tag_section, vm_attribute_section;

/* ---- labels.c: the definitions.  @given is a name or an ID. ---- */

/* May return NULL. */
json_t *vm_label_entries(const json_t *owner, const struct vm_section *kind);
/* These three return views.  The ID of a missing label is NULL. */
struct vm_label vm_label_view(const json_t *owner, const struct vm_section *kind, const char *name);
struct vm_label vm_label_category_of(const json_t *owner, const char *tag);
int vm_label_find(const json_t *owner, const struct vm_section *kind, const char *given, struct vm_label *label,
		  struct err *err);
/* Is @tag that label, or in that category? */
bool vm_label_covers(const struct vm_section *kind, const char *name, const char *tag);
/* Refuses an @entry whose "tags" do not exist, and replaces IDs with names. */
int vm_label_check_selection(const json_t *owner, json_t *entry, struct err *err);

/* ---- label_changes.c.  Each is one write, with all that refers to the label. ---- */

/* Returns the new "id" in the call's result. */
int vm_label_add(struct vm_call *c, const struct vm_section *kind, const struct vm_label *label);
/* Members of @changes that are NULL stay. */
int vm_label_change(struct vm_call *c, const struct vm_section *kind, const char *given,
		    const struct vm_label *changes);
/* Also from all VMs.  A category takes its tags along. */
int vm_label_remove(struct vm_call *c, const struct vm_section *kind, const char *given);

/* ---- label_renames.c.  Places are replaced, not changed, so a registry's entries stay valid but outdated. ---- */

/* A label that has the new name already takes the place of the old one.  @new_name NULL removes it. */
void vm_label_move(json_t *owner, const struct vm_section *kind, const char *name, const char *new_name);
/* A returning VM can bring a label that was renamed meanwhile.  Of two names with one ID, the site's own stays. */
void vm_label_merge_twins(json_t *owner);
/* tree.c: does that for one folder or pool.  Returns false if there was none. */
bool vm_tree_merge_twin(const struct vm_tree *tree, json_t *owner);
/* Adds @name to a sorted array, unless it is there. */
void vm_label_insert(json_t *names, const char *name);

/* ---- label_values.c: the labels of VMs.  All of the array @vms change, or none. ---- */

int vm_label_attach(struct vm_call *c, const char *tag, const json_t *vms, bool attached);
/* "" removes the value. */
int vm_label_set_value(struct vm_call *c, const char *attribute, const json_t *vms, const char *value);
/* Do the VM's tags of this category fit its cardinality and types? */
int vm_label_check_category(const struct vm_label *category, const struct vm_registration *vm, struct err *err);

#endif

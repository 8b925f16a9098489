/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* An owner is the object in host.json, or a cluster's configuration. */
#ifndef LUNETTE_VMOPS_SETTINGS_PRIVATE_H
#define LUNETTE_VMOPS_SETTINGS_PRIVATE_H

#include "vmops/vmops.h"

#define VM_HOST_FILE "host.json"
/* The member of an owner that has the site's sections. */
#define VM_SITE_SECTIONS "shared"

/* Room for the record of any section. */
union vm_any_record {
	char bytes[512];
	max_align_t alignment;
};

/* Calls @edit under a lock, and saves the owner if it returns 0. */
int vm_host_file_edit(struct vm_call *c, vm_settings_editor *edit, void *ctx);
int vm_settings_owner_edit(struct vm_call *c, enum vm_scope scope, bool dry_run, vm_settings_editor *edit, void *ctx);
int vm_settings_site_edit(struct vm_call *c, enum vm_quorum quorum, vm_settings_editor *edit, void *ctx);
/* The object of member.json; NULL outside a cluster. */
int vm_settings_member(const struct vm_env *env, json_t **member, struct err *err);
/* Returns a new reference, or NULL. */
json_t *vm_settings_owner(const struct vm_env *env, enum vm_scope scope);
/* Creates the section if it is missing. */
json_t *vm_settings_site_section(json_t *owner, const char *name);
/* Returns those of the @entries of @section that the datastores of @host use. */
json_t *vm_settings_in_use(const struct vm_section *section, json_t *entries, const json_t *host);
/* Refuses an @entry whose "folders" or "pools" do not exist, and brings their paths into the standard form. */
int vm_trees_check_selection(const json_t *owner, json_t *entry, struct err *err);

#endif

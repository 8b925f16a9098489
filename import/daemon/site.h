/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Translates the inventory of a vCenter into a site file.  See doc/format/site-file.md. */
#ifndef LUNETTE_IMPORT_SITE_H
#define LUNETTE_IMPORT_SITE_H

#include "import/daemon/objects.h"

struct site_export {
	struct esxi *e;
	struct esxi_objects all;
	json_t *file;
	json_t *names;	/* by the ID of an object: its name or path in the file */
	json_t *fields; /* the names of the custom attributes, by key */
};

/* ---- site.c ---- */

json_t *site_section(const struct site_export *x, const char *name);
/* The name in the file of the object that the element at @path below @node refers to, or NULL. */
const char *site_name_of(const struct site_export *x, xmlNode *node, const char *path);
/* The same for a VM's entry. */
json_t *site_vm_of(const struct site_export *x, xmlNode *node, const char *path);
/* The object's name, without the characters that names cannot have here. */
char *site_plain_name(xmlNode *object, char name[PATH_MAX]);
/* Returns @wanted, with a number if @entries has that key already. */
char *site_free_name(const json_t *entries, const char *wanted, char name[PATH_MAX]);
/* Lists something that has no counterpart, or another one. */
void site_differs(struct site_export *x, const char *kind, const char *name, const char *fmt, ...)
	__attribute__((format(printf, 4, 5)));

/* ---- site_networks.c ---- */

void site_add_networks(struct site_export *x);
/* The network of a VM's device, or NULL. */
const char *site_network_of(const struct site_export *x, xmlNode *vm, xmlNode *device);

/* ---- site_policies.c ---- */

/* HA, DRS, rules and the start order. */
void site_add_policies(struct site_export *x);
int site_add_grants(struct site_export *x);

/* ---- site_tags.c ---- */

int site_add_tags(struct site_export *x);

/* ---- site_yaml.c ---- */

int site_write(const json_t *file, const char *path, struct err *err);

#endif

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * A copy of managed objects of a vCenter or an ESXi host.  Each is an element that is named after its type.  Its
 * children are "obj", which has the ID, and its properties, each named by its path, such as "summary.url".
 */
#ifndef LUNETTE_IMPORT_OBJECTS_H
#define LUNETTE_IMPORT_OBJECTS_H

#include <libxml/hash.h>

#include "import/daemon/daemon.h"

struct esxi_objects {
	xmlDoc *doc;
	xmlHashTable *by_id;
};

/* Adds all objects of @type and its subtypes.  @paths has the properties, separated by spaces. */
int esxi_objects_read(struct esxi *e, struct esxi_objects *all, const char *type, const char *paths);
void esxi_objects_free(struct esxi_objects *all);
#define ESXI_OBJECTS_AUTO __attribute__((cleanup(esxi_objects_free)))

#define ESXI_FOREACH(parent, path, node) \
	for (xmlNode * (node) = esxi_find(parent, path); (node); (node) = esxi_next(node))
/* The parent of all objects, or NULL. */
xmlNode *esxi_objects_root(const struct esxi_objects *all);
/* The object that the element at @path below @node refers to, or NULL. */
xmlNode *esxi_follow(const struct esxi_objects *all, xmlNode *node, const char *path);
/* Is @node, which may be NULL, an object or a value of this type? */
bool esxi_is(const xmlNode *node, const char *type);
bool esxi_flag(xmlNode *node, const char *path);
/* The object's name without its escapes. */
char *esxi_name(xmlNode *object, char name[PATH_MAX]);

/* Sets e->datacenters. */
int esxi_read_datacenters(struct esxi *e);

#endif

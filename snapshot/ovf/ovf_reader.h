/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Shared by the files that read an OVF descriptor. */
#ifndef LUNETTE_SNAPSHOT_OVF_READER_H
#define LUNETTE_SNAPSHOT_OVF_READER_H

#include <libxml/tree.h>
#include <stdlib.h>
#include <string.h>

#include "common/number.h"
#include "snapshot/ovf/ova.h"
#include "snapshot/snapshot.h"

#define MAX_ITEMS 1024u
#define NO_UNIT UINT32_MAX

/* A hardware item of the selected deployment option. */
struct item {
	xmlNode *node;
	xmlNode *base; /* the earlier item that this one refines, or NULL */
	uint64_t type;
	char *id;
	const struct bus *bus; /* of a controller or drive */
	unsigned ctrl;	       /* a controller's number */
	struct ova_disk *drive;
};

struct reader {
	xmlNode *root, *vs, *hw;
	struct ova_vm *vm;
	struct item item[MAX_ITEMS];
	size_t n;
	const char *option; /* the selected one; NULL: the package has none */
	int properties;	    /* how many were read */
};

struct model {
	const char *ovf, *vmx;
};

/* Settings, disks and files that stay unmarked are reported at the end. */
static inline void mark_used(xmlNode *n)
{
	n->_private = n;
}

static inline const xmlChar *x(const char *s)
{
	return (const xmlChar *)s;
}

static inline bool is(const xmlNode *n, const char *name)
{
	return n->type == XML_ELEMENT_NODE && strcmp((const char *)n->name, name) == 0;
}

static inline xmlNode *child(const xmlNode *n, const char *name)
{
	for (xmlNode *c = n ? n->children : NULL; c; c = c->next)
		if (is(c, name))
			return c;
	return NULL;
}

/* mem_free(); NULL: there is none. */
static inline char *taken(xmlChar *s)
{
	char *copy = s ? mem_strdup((const char *)s) : NULL;

	xmlFree(s);
	return copy;
}

/* What is named so, without the space around it; NULL: nothing.  Takes @text. */
static inline char *trimmed(char *text)
{
	char *from = text ? text + strspn(text, " \t\r\n") : NULL, *name = NULL;
	size_t n = from ? strlen(from) : 0;

	while (n && strchr(" \t\r\n", from[n - 1]))
		n--;
	if (n)
		name = str_fmt("%.*s", (int)n, from);
	mem_free(text);
	return name;
}

static inline char *get_attr(xmlNode *n, const char *name)
{
	return trimmed(taken(xmlGetProp(n, x(name))));
}

static inline char *get_text(const xmlNode *n, const char *name)
{
	xmlNode *c = child(n, name);

	return c ? trimmed(taken(xmlNodeGetContent(c))) : NULL;
}

static inline uint64_t to_num(char *text, uint64_t otherwise)
{
	uint64_t v = otherwise;

	(void)number_parse(text, 0, UINT64_MAX, &v);
	mem_free(text);
	return v;
}

/* ovf_options.c */
int ovf_read_options(struct reader *rd, const char *wanted, struct err *err);
/* Is @n for every deployment option, or for the selected one? */
bool ovf_applies(const struct reader *rd, xmlNode *n);

/* ovf_product.c.  mem_free() the text. */
char *ovf_expand(const struct reader *rd, const xmlNode *scope, char *text);
int ovf_read_properties(struct reader *rd, struct err *err);

/* ovf_hardware.c */
struct item *ovf_find_item(struct reader *rd, const char *id, bool controller);
int ovf_read_hardware(struct reader *rd, struct err *err);

#endif

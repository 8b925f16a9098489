/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Reads a YAML file whose structure is described by tables.  They, not the spelling of a value, decide its type. */
#ifndef LUNETTE_BACKUP_SHAPE_H
#define LUNETTE_BACKUP_SHAPE_H

#include "backup/private.h"

enum shape_kind {
	SHAPE_TEXT,
	SHAPE_NUMBER,
	SHAPE_FLAG,
	SHAPE_RECORD, /* @of: its members, up to one without a name */
	SHAPE_LIST,   /* @of: an item */
	SHAPE_MAP,    /* @of: a value; the keys are names */
};

struct shape {
	const char *name;
	enum shape_kind kind;
	bool required;
	const struct shape *of;
	uint64_t max;	     /* of a number */
	const char *choices; /* of a text, such as "low|high"; NULL: any */
	/* These may be NULL.  The map at the top level that must have the text, or each key, among its own keys: */
	const char *refers;
	/* Judges the text, or each key. */
	int (*check_text)(const char *text, struct err *err);
	/* Judges a record once the whole file is read.  @key is its name in a map.  @seen is for its own notes. */
	int (*check_record)(const json_t *file, const char *key, const json_t *record, json_t *seen, struct err *err);
};

/* The member "version" must be @version.  An error names the line.  A member without a value is left out. */
int shape_read(const char *path, unsigned version, const struct shape *shape, json_t **file, struct err *err);

#endif

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The OVF properties of a VM, in its configuration; see doc/format/vm-state.md.  Included by snapshot.h. */
#ifndef LUNETTE_SNAPSHOT_PROPERTIES_H
#define LUNETTE_SNAPSHOT_PROPERTIES_H

#include <jansson.h>
#include <stdint.h>

#include "common/dict.h"

/* The first three come before the name of a property. */
#define SNAP_OVF_PROPERTY "guestinfo.ovfProperty."
#define SNAP_OVF_DEFINITION "guestinfo.ovfDefinition."
#define SNAP_OVF_SECRET_DEFAULT "guestinfo.ovfPasswordDefault." /* every release hides a key with that word */
#define SNAP_MAX_PROPERTIES 1024				/* of a VM */
#define SNAP_OVF_TRANSPORT "guestinfo.ovfTransport"
#define SNAP_OVF_ENVIRONMENT "guestinfo.ovfEnv"
/* What is shown in place of a secret. */
#define SNAP_HIDDEN "********"
#define SNAP_PROPERTY_NAME 256

/* A text is NULL or "" if it is not set.  In a property that was read, none is NULL. */
struct snap_property {
	int key; /* identifies it in the vSphere API */
	const char *class_id, *id, *instance_id;
	const char *type; /* as the vSphere API writes it, such as int(1..9) */
	const char *category, *label, *description;
	const char *default_value, *value;
	bool configurable;
	json_t *storage; /* owns the texts that were read */
};
void snap_property_release(struct snap_property *p);
#define SNAP_PROPERTY_AUTO __attribute__((cleanup(snap_property_release)))

/* These two release what @p held, so it must be zeroed at first, like *@pos. */
bool snap_property_get(const struct dict *config, const char *name, struct snap_property *p);
bool snap_property_next(const struct dict *config, size_t *pos, struct snap_property *p);
/* CLASS.ID.INSTANCE, as the guest sees it; "" if that is too long. */
char *snap_property_name(const struct snap_property *p, char name[SNAP_PROPERTY_NAME]);
bool snap_property_is_secret(const struct snap_property *p);
bool snap_property_is_password(const struct snap_property *p);
int snap_property_free_key(const struct dict *config);
/* Adds or replaces a property, without checking its value. */
int snap_property_put(struct dict *config, const struct snap_property *p, struct err *err);
/* Checks and sets the value of a property that users may configure.  NULL: its default. */
int snap_property_set(struct dict *config, const char *name, const char *value, struct err *err);
void snap_property_remove(struct dict *config, const char *name);

/* Is @key the value, definition or default of a property, or their transport? */
bool snap_properties_own(const char *key);
/* Returns a new dictionary with those keys; NULL without memory. */
struct dict *snap_properties_copy(const struct dict *config);
/* Adds those that differ to @settings, as strings or null. */
void snap_properties_compare(const struct dict *before, const struct dict *after, json_t *settings);
bool snap_properties_need_image(const struct dict *config);
/* For any key of a .vmx. */
bool snap_setting_is_secret(const struct dict *config, const char *key);

enum snap_property_kind {
	SNAP_PROPERTY_STRING,
	SNAP_PROPERTY_PASSWORD,
	SNAP_PROPERTY_INT,
	SNAP_PROPERTY_REAL,
	SNAP_PROPERTY_BOOLEAN,
	SNAP_PROPERTY_IP,
};
struct snap_property_type {
	enum snap_property_kind kind;
	double min, max;     /* of a number, or of a text's length; infinite if there is no limit */
	const char *choices; /* a JSON array in the parsed text, or NULL */
};
bool snap_property_type_parse(const char *text, struct snap_property_type *type);
/* Checks the type, and the value unless it is empty.  The error does not quote the value. */
int snap_property_check(const struct snap_property *p, struct err *err);
/* Returns @value as the guest must get it: vSphere's booleans are True and False. */
const char *snap_property_normalize(const struct snap_property *p, const char *value);

#endif

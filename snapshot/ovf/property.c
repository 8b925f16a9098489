/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Stores OVF properties in a configuration. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "common/checked.h"
#include "common/crc.h"
#include "common/json.h"
#include "common/str.h"
#include "snapshot/properties.h"

#define DEFINITION_VERSION 1
#define KEY_BYTES (SNAP_PROPERTY_NAME + sizeof(SNAP_OVF_SECRET_DEFAULT))
/* A value without a definition gets a key from its name, above those that clients count up. */
#define FIRST_DERIVED_KEY (1 << 29)

static const char *behind(const char *prefix, const char *key)
{
	return strncasecmp(key, prefix, strlen(prefix)) == 0 ? key + strlen(prefix) : NULL;
}

static char *key_of(char key[KEY_BYTES], const char *prefix, const char *name)
{
	snprintf(key, KEY_BYTES, "%s%s", prefix, name);
	return key;
}

static const char *unless_empty(const char *text)
{
	return text && *text ? text : NULL;
}

void snap_property_release(struct snap_property *p)
{
	json_decref(p->storage);
	*p = (struct snap_property){ 0 };
}

/* A definition that cannot be read may be that of a password. */
static json_t *read_definition(const char *text, const char *name)
{
	json_t *stored = json_loads(text ?: "", 0, NULL);
	const int key = FIRST_DERIVED_KEY + (int)(crc32c(0, name, strlen(name)) % FIRST_DERIVED_KEY);

	if (js_number(stored, "version") == DEFINITION_VERSION)
		return stored;
	json_decref(stored);
	return json_pack("{s:i, s:o, s:s, s:b}", "key", key, "id", js_utf8(name), "type", text ? "password" : "string",
			 "configurable", true);
}

bool snap_property_get(const struct dict *config, const char *name, struct snap_property *p)
{
	char key[KEY_BYTES];
	const char *value = dict_get(config, key_of(key, SNAP_OVF_PROPERTY, name));
	const char *secret_default;
	json_t *stored;

	snap_property_release(p);
	if (!value)
		return false;
	stored = read_definition(dict_get(config, key_of(key, SNAP_OVF_DEFINITION, name)), name);
	json_object_set_new(stored, "value", js_utf8(value));
	*p = (struct snap_property){
		.key = (int)json_integer_value(json_object_get(stored, "key")),
		.class_id = js_string(stored, "class") ?: "",
		.id = js_string(stored, "id") ?: "",
		.instance_id = js_string(stored, "instance") ?: "",
		.type = js_string(stored, "type") ?: "password",
		.category = js_string(stored, "category") ?: "",
		.label = js_string(stored, "label") ?: "",
		.description = js_string(stored, "description") ?: "",
		.default_value = js_string(stored, "default") ?: "",
		.value = js_string(stored, "value") ?: "",
		.configurable = js_flag(stored, "configurable"),
		.storage = stored,
	};
	secret_default = dict_get(config, key_of(key, SNAP_OVF_SECRET_DEFAULT, name));
	if (secret_default && snap_property_is_secret(p)) {
		json_object_set_new(stored, "default", js_utf8(secret_default));
		p->default_value = js_string(stored, "default") ?: "";
	}
	return true;
}

bool snap_property_next(const struct dict *config, size_t *pos, struct snap_property *p)
{
	while (config && dict_name(config, *pos)) {
		const char *name = behind(SNAP_OVF_PROPERTY, dict_name(config, (*pos)++));

		if (name && snap_property_get(config, name, p))
			return true;
	}
	return false;
}

char *snap_property_name(const struct snap_property *p, char name[SNAP_PROPERTY_NAME])
{
	if (snprintf(name, SNAP_PROPERTY_NAME, "%s%s%s%s%s", p->class_id ?: "", unless_empty(p->class_id) ? "." : "",
		     p->id ?: "", unless_empty(p->instance_id) ? "." : "", p->instance_id ?: "") >= SNAP_PROPERTY_NAME)
		*name = '\0';
	return name;
}

static bool sounds_secret(const char *name)
{
	return strcasestr(name, "password") || strcasestr(name, "passwd") || str_ends_nocase(name, ".key");
}

bool snap_property_is_password(const struct snap_property *p)
{
	return behind("password", p->type);
}

/* Some images declare their password as a plain string. */
bool snap_property_is_secret(const struct snap_property *p)
{
	char name[SNAP_PROPERTY_NAME];

	return snap_property_is_password(p) ||
	       (behind("string", p->type) && sounds_secret(snap_property_name(p, name)));
}

int snap_property_free_key(const struct dict *config)
{
	SNAP_PROPERTY_AUTO struct snap_property p = { 0 };
	int key = 0;

	for (size_t pos = 0; snap_property_next(config, &pos, &p);)
		if (p.key >= key && p.key < FIRST_DERIVED_KEY)
			key = p.key + 1;
	return key;
}

/* Definitions are shown, so the default of a secret has a key of its own. */
static char *encode_definition(const struct snap_property *p)
{
	const char *shown = snap_property_is_secret(p) ? NULL : snap_property_normalize(p, p->default_value);
	json_auto_t *stored = json_pack("{s:i, s:i, s:s*, s:s, s:s*, s:s, s:b, s:s*, s:s*, s:s*, s:s*}", "version",
					DEFINITION_VERSION, "key", p->key, "class", unless_empty(p->class_id), "id",
					unless_empty(p->id), "instance", unless_empty(p->instance_id), "type", p->type,
					"configurable", p->configurable, "category", unless_empty(p->category), "label",
					unless_empty(p->label), "description", unless_empty(p->description), "default",
					unless_empty(shown));

	return json_dumps(stored, JSON_COMPACT | JSON_ENSURE_ASCII);
}

static bool is_full(const struct dict *config)
{
	int n = 0;

	for (size_t i = 0; dict_name(config, i); i++)
		n += behind(SNAP_OVF_PROPERTY, dict_name(config, i)) != NULL;
	return n >= SNAP_MAX_PROPERTIES;
}

int snap_property_put(struct dict *config, const struct snap_property *p, struct err *err)
{
	char name[SNAP_PROPERTY_NAME], key[KEY_BYTES];
	char *definition;
	int r = -EINVAL;

	if (!dict_get(config, key_of(key, SNAP_OVF_PROPERTY, snap_property_name(p, name))) && is_full(config))
		return err_set(err, ERR_RANGE, "cannot add the OVF property \"%s\": a VM has at most %d", name,
			       SNAP_MAX_PROPERTIES);
	definition = encode_definition(p);
	if (*name && definition)
		r = dict_set(config, key_of(key, SNAP_OVF_DEFINITION, name), definition, err);
	free(definition);
	if (r == -EINVAL)
		return err_set(err, ERR_INVALID,
			       "\"%s\" cannot be the name of an OVF property; "
			       "use 1 to %d bytes without spaces, quotes, # or =",
			       name, SNAP_PROPERTY_NAME - 1);
	key_of(key, SNAP_OVF_SECRET_DEFAULT, name);
	if (!r && snap_property_is_secret(p) && unless_empty(p->default_value))
		r = dict_set(config, key, p->default_value, err);
	else if (!r)
		dict_unset(config, key);
	if (r)
		return r;
	return dict_set(config, key_of(key, SNAP_OVF_PROPERTY, name), snap_property_normalize(p, p->value ?: ""), err);
}

int snap_property_set(struct dict *config, const char *name, const char *value, struct err *err)
{
	SNAP_PROPERTY_AUTO struct snap_property p = { 0 };
	char key[KEY_BYTES];
	const char *stored;
	int r;

	if (!snap_property_get(config, name, &p))
		return err_set(err, ERR_INVALID, "there is no OVF property \"%s\"; check the name", name);
	stored = snap_property_normalize(&p, value ?: p.default_value);
	if (str_equal(stored, p.value) || (!p.configurable && str_equal(stored, snap_property_normalize(&p, p.value))))
		return 0;
	if (!p.configurable)
		return err_set(err, ERR_INVALID, "the OVF property \"%s\" is not user-configurable; leave it out",
			       name);
	p.value = value;
	r = snap_property_check(&p, err);
	if (r)
		return r;
	return dict_set(config, key_of(key, SNAP_OVF_PROPERTY, name), stored, err);
}

void snap_property_remove(struct dict *config, const char *name)
{
	char key[KEY_BYTES];

	dict_unset(config, key_of(key, SNAP_OVF_PROPERTY, name));
	dict_unset(config, key_of(key, SNAP_OVF_DEFINITION, name));
	dict_unset(config, key_of(key, SNAP_OVF_SECRET_DEFAULT, name));
}

bool snap_properties_own(const char *key)
{
	return behind(SNAP_OVF_PROPERTY, key) || behind(SNAP_OVF_DEFINITION, key) ||
	       behind(SNAP_OVF_SECRET_DEFAULT, key) || strcasecmp(key, SNAP_OVF_TRANSPORT) == 0;
}

struct dict *snap_properties_copy(const struct dict *config)
{
	struct dict *copy = dict_new();
	const char *key;

	for (size_t i = 0; copy && (key = dict_name(config, i)) != NULL; i++) {
		if (snap_properties_own(key) && dict_set(copy, key, dict_get(config, key), NULL)) {
			dict_free(copy);
			return NULL;
		}
	}
	return copy;
}

void snap_properties_compare(const struct dict *before, const struct dict *after, json_t *settings)
{
	const char *key;

	for (size_t i = 0; (key = dict_name(before, i)) != NULL; i++)
		if (snap_properties_own(key) && !dict_get(after, key))
			json_object_set_new(settings, key, json_null());
	for (size_t i = 0; (key = dict_name(after, i)) != NULL; i++)
		if (snap_properties_own(key) && !str_equal(dict_get(before, key), dict_get(after, key)))
			json_object_set_new(settings, key, json_string(dict_get(after, key)));
}

/* The VMs of releases up to 0.3.0 have no definitions, and keep their hardware. */
bool snap_properties_need_image(const struct dict *config)
{
	const char *transport = dict_get(config, SNAP_OVF_TRANSPORT), *key;

	if (transport && !strcasestr(transport, "iso"))
		return false;
	for (size_t i = 0; (key = dict_name(config, i)) != NULL; i++)
		if (behind(transport ? SNAP_OVF_PROPERTY : SNAP_OVF_DEFINITION, key))
			return true;
	return false;
}

bool snap_setting_is_secret(const struct dict *config, const char *key)
{
	SNAP_PROPERTY_AUTO struct snap_property p = { 0 };
	const char *name = behind(SNAP_OVF_PROPERTY, key);

	if (name && snap_property_get(config, name, &p))
		return snap_property_is_secret(&p);
	if (strcasecmp(key, SNAP_OVF_ENVIRONMENT) != 0)
		return !behind(SNAP_OVF_DEFINITION, key) && sounds_secret(key);
	for (size_t pos = 0; snap_property_next(config, &pos, &p);)
		if (snap_property_is_secret(&p))
			return true;
	return sounds_secret(dict_get(config, key) ?: "");
}

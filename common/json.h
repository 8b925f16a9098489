/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Access to the members of JSON objects. */
#ifndef LUNETTE_JSON_H
#define LUNETTE_JSON_H

#include <jansson.h>
#include <stdint.h>

/* Strings of arguments and results may be any bytes; JSON's are UTF-8.  Others travel in hex under
 * KEY_hex, beside something readable under KEY. */
void js_str(json_t *o, const char *key, const char *value);
/* The bytes of a string set by js_str(); "" when missing or longer than @size - 1. */
const char *js_get(const json_t *o, const char *key, char *buf, size_t size);

/* Set a member of a JSON object. */
void js_u64(json_t *o, const char *key, uint64_t value);
void js_bool(json_t *o, const char *key, bool value);
json_t *js_obj(json_t *o, const char *key); /* to a new object, which is returned */
json_t *js_arr(json_t *o, const char *key);
/* Appends a new object and returns it. */
json_t *js_add(json_t *array);
/* A JSON string of any bytes: if they are not UTF-8, those beyond ASCII become question marks. */
json_t *js_utf8(const char *text);

/* Get a member: NULL, 0 or false if it is missing or of another type. */
static inline const char *js_string(const json_t *o, const char *key)
{
	return json_string_value(json_object_get(o, key));
}

static inline uint64_t js_number(const json_t *o, const char *key)
{
	return (uint64_t)json_integer_value(json_object_get(o, key));
}

static inline bool js_flag(const json_t *o, const char *key)
{
	return json_is_true(json_object_get(o, key));
}

/* Is the member the string @value? */
bool js_is(const json_t *o, const char *key, const char *value);

#endif

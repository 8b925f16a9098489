/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Values of the vSphere API, as JSON.  Strings, booleans and 32-bit integers are plain.  Any other value is an object
 * with "#type", and with "#text" (a scalar; a reference also has "#kind"), "#items" (an array) or its members.
 * In a decoded request every element is such an object, and each member is an array of the elements of that name.
 */
#ifndef LUNETTE_API_VIM_VALUE_H
#define LUNETTE_API_VIM_VALUE_H

#include "api/http/http.h"
#include "common/number.h"

/* A NULL value is omitted.  Several names, separated by spaces, share the value. */
struct member {
	const char *name;
	json_t *value;
};

/* Members must be in the order of the WSDL.  All constructors steal the values that they are given. */
#define DATA(type, ...) vim_data(type, (const struct member[]){ __VA_ARGS__, { NULL, NULL } })
#define VAL(name, value) { name, value }
#define STR(name, text) VAL(name, json_string(text))
#define INT(name, n) VAL(name, json_integer((int32_t)(n)))
#define INT_IF(known, name, n) VAL(name, (known) ? json_integer((int32_t)(n)) : NULL)
#define LONG(name, n) VAL(name, vim_number("xsd:long", (int64_t)(n)))
#define SHORT(name, n) VAL(name, vim_number("xsd:short", (int64_t)(n)))
#define BOOL(name, flag) VAL(name, json_boolean(flag))
#define ENUM(name, type, text) VAL(name, vim_scalar(type, text))
#define REF(name, kind, id) VAL(name, vim_ref(kind, id))
#define TIME(name, seconds) VAL(name, vim_time(seconds))
/* Before the name "value", which elsewhere has an open type: this member has a fixed one. */
#define PLAIN "="
#define MOREF "ManagedObjectReference"
#define EMPTY(type) DATA(type, VAL("", NULL))

json_t *vim_data(const char *type, const struct member *members);
/* Appends the members of @derived to @base, and gives it that type. */
json_t *vim_extend(json_t *base, json_t *derived);
/* These three return NULL for NULL or 0. */
json_t *vim_scalar(const char *type, const char *text);
json_t *vim_ref(const char *kind, const char *id);
json_t *vim_time(uint64_t seconds);
json_t *vim_number(const char *type, int64_t n);
json_t *vim_array(const char *item_type);
/* Returns @array. */
json_t *vim_add(json_t *array, json_t *item);
json_t *vim_strings(const json_t *texts);
json_t *vim_description(const char *key, const char *label);
/* Converts any notation of 32 hexadecimal digits to the usual one. */
json_t *vim_uuid(const char *text);
/* Names of entities have % / \ escaped. */
json_t *vim_escape(const char *name);
char *vim_unescape(const char *name, char out[PATH_MAX]);

#define EACH(item, array) for (size_t item##_index = 0; (item = json_array_get(array, item##_index)); item##_index++)

static inline json_t *items(const json_t *array)
{
	return json_object_get(array, "#items");
}

static inline const char *text_of(const json_t *value)
{
	return json_string_value(value) ?: js_string(value, "#text");
}

/* Follow a path such as "spec.files.vmPathName" in a value or a request.  All but vim_arg_list() take the first
 * element. */
json_t *vim_arg_list(const json_t *value, const char *path);
json_t *vim_arg(const json_t *value, const char *path);
const char *vim_arg_text(const json_t *value, const char *path);
bool vim_arg_is(const json_t *value, const char *path, const char *text);
bool vim_arg_flag(const json_t *value, const char *path);
/* Returns the name of a member of @request, at any depth, that should be a number or a time but is not, or NULL.
 * It knows those members by their names, which value.c lists. */
const char *vim_find_invalid(const json_t *request);
/* INT64_MIN if it is not a number. */
int64_t vim_arg_number(const json_t *value, const char *path, int64_t absent);
/* Seconds since 1970. */
int64_t vim_arg_time(const json_t *value, const char *path, int64_t absent);
/* Is @text among the elements of a list? */
bool vim_arg_has(const json_t *value, const char *path, const char *text);
bool vim_has_word(const char *words, const char *word);

/* xml.c */
/* Returns the element in the SOAP body, with its name in "#name"; NULL on failure. */
json_t *vim_soap_decode(const char *text, size_t size, struct err *err);
/* Returns an envelope with one element; free() it. */
char *vim_soap_encode(const char *name, json_t *value, size_t *size);

#endif

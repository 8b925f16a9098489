/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Arguments and results of verbs as JSON. */
#include "common/json.h"

#include <stdio.h>
#include <string.h>

#include "common/mem.h"

static const char hexdigits[] = "0123456789abcdef";

static int hex_value(char c)
{
	const char *p = c ? strchr(hexdigits, c) : NULL;

	return p ? (int)(p - hexdigits) : -1;
}

void js_str(json_t *o, const char *key, const char *value)
{
	json_t *s = json_string(value);
	size_t len = strlen(value);
	char hexkey[64];
	char *text;

	if (s) {
		json_object_set_new(o, key, s);
		return;
	}
	text = mem_alloc(len * 4 + 1);
	if (!text)
		return;
	for (size_t i = 0; i < len; i++)
		snprintf(text + i * 2, 3, "%02x", (unsigned char)value[i]);
	snprintf(hexkey, sizeof(hexkey), "%s_hex", key);
	json_object_set_new(o, hexkey, json_string(text));
	text[0] = 0;
	for (size_t i = 0, n = 0; i < len; i++) {
		unsigned char c = (unsigned char)value[i];

		if (c < 0x80)
			n += (size_t)snprintf(text + n, 2, "%c", c);
		else
			n += (size_t)snprintf(text + n, 5, "\\x%02x", c);
	}
	json_object_set_new(o, key, json_string(text));
	mem_free(text);
}

static bool unhex(const char *hex, char *buf, size_t size)
{
	size_t len = strlen(hex);

	if (len % 2 || len / 2 >= size)
		return false;
	for (size_t i = 0; i < len / 2; i++) {
		int hi = hex_value(hex[2 * i]), lo = hex_value(hex[2 * i + 1]);

		if (hi < 0 || lo < 0 || hi + lo == 0)
			return false;
		buf[i] = (char)(hi * 16 + lo);
	}
	buf[len / 2] = 0;
	return true;
}

const char *js_get(const json_t *o, const char *key, char *buf, size_t size)
{
	const char *s;
	char hexkey[64];

	snprintf(hexkey, sizeof(hexkey), "%s_hex", key);
	s = json_string_value(json_object_get(o, hexkey));
	if (s) {
		if (!unhex(s, buf, size))
			buf[0] = 0;
		return buf;
	}
	s = json_string_value(json_object_get(o, key));
	if (!s || strlen(s) >= size)
		s = "";
	memmove(buf, s, strlen(s) + 1);
	return buf;
}

void js_u64(json_t *o, const char *key, uint64_t value)
{
	json_object_set_new(o, key, json_integer((json_int_t)value));
}

void js_bool(json_t *o, const char *key, bool value)
{
	json_object_set_new(o, key, json_boolean(value));
}

json_t *js_obj(json_t *o, const char *key)
{
	json_t *n = json_object();

	json_object_set_new(o, key, n);
	return n;
}

json_t *js_arr(json_t *o, const char *key)
{
	json_t *n = json_array();

	json_object_set_new(o, key, n);
	return n;
}

json_t *js_add(json_t *array)
{
	json_t *n = json_object();

	json_array_append_new(array, n);
	return n;
}

json_t *js_utf8(const char *text)
{
	json_t *j = json_string(text);
	MEM_AUTO char *copy = j ? NULL : mem_strdup(text);

	for (char *p = copy; p && *p; p++)
		if (*p & 0x80)
			*p = '?';
	return j ? j : json_string(copy);
}

bool js_is(const json_t *o, const char *key, const char *value)
{
	const char *text = js_string(o, key);

	return text && strcmp(text, value) == 0;
}

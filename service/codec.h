/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Converts between a JSON object and a struct with members of the same names, called a record.
 *
 * A record's first member is "json_t *json": a reference to the object that it was decoded from, or NULL.  That object
 * owns the strings, and keeps the members that only a later release knows.
 */
#ifndef LUNETTE_SERVICE_CODEC_H
#define LUNETTE_SERVICE_CODEC_H

#include <stddef.h>

#include "common/json.h"

/* A boolean whose absence has a meaning of its own. */
enum codec_switch { CODEC_UNSET, CODEC_OFF, CODEC_ON };

enum codec_type { CODEC_TEXT, CODEC_NUMBER, CODEC_FLAG, CODEC_SWITCH, CODEC_JSON };

enum codec_flags {
	CODEC_ALWAYS = 1u << 0, /* 0 and false are written too */
	CODEC_SECRET = 1u << 1,
};

struct codec_field {
	const char *name;
	enum codec_type type;
	size_t offset;
	unsigned flags;
};

struct codec {
	const struct codec_field *field;
	size_t n, record_bytes;
};

/* clang-format off */
#define CODEC_TYPE(value) _Generic(value, const char *: CODEC_TEXT, uint64_t: CODEC_NUMBER, bool: CODEC_FLAG, \
				   enum codec_switch: CODEC_SWITCH, json_t *: CODEC_JSON)
#define CODEC_FIELD(type, member, flags) { #member, CODEC_TYPE(((type *)0)->member), offsetof(type, member), flags }
#define CODEC(type, fields) { fields, sizeof(fields) / sizeof((fields)[0]), sizeof(type) }
/* clang-format on */

/* @record is zeroed or was decoded before.  Missing members become NULL, 0 or false. */
void codec_decode(const struct codec *codec, const json_t *object, void *record);
/* The same without a reference: the record is valid as long as @object, and is not released. */
void codec_view(const struct codec *codec, const json_t *object, void *record);
/* Returns a new object. */
json_t *codec_encode(const struct codec *codec, const void *record);
/* The same with only the known members that are not secret. */
json_t *codec_encode_public(const struct codec *codec, const void *record);
/* Takes the members of @changes that the record has. */
void codec_update(const struct codec *codec, void *record, const json_t *changes);
/* Makes the record the owner of the strings and objects that were assigned to its members. */
void codec_keep(const struct codec *codec, void *record);
/* @to is as for codec_decode(). */
void codec_copy(const struct codec *codec, const void *from, void *to);
bool codec_has_secrets(const struct codec *codec);

void codec_release(void *record);
#define CODEC_AUTO __attribute__((cleanup(codec_release)))

#endif

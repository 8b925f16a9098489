/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "service/codec.h"

#include "common/str.h"

static void decode_field(enum codec_type type, json_t *value, void *member)
{
	switch (type) {
	case CODEC_TEXT:
		*(const char **)member = json_string_value(value);
		break;
	case CODEC_NUMBER:
		*(uint64_t *)member = (uint64_t)json_integer_value(value);
		break;
	case CODEC_FLAG:
		*(bool *)member = json_is_true(value);
		break;
	case CODEC_SWITCH:
		*(enum codec_switch *)member = json_is_false(value) ? CODEC_OFF : CODEC_UNSET;
		if (json_is_true(value))
			*(enum codec_switch *)member = CODEC_ON;
		break;
	case CODEC_JSON:
		*(json_t **)member = value;
		break;
	}
}

void codec_view(const struct codec *codec, const json_t *object, void *record)
{
	*(const json_t **)record = object;
	for (const struct codec_field *f = codec->field; f < codec->field + codec->n; f++)
		decode_field(f->type, json_object_get(object, f->name), (char *)record + f->offset);
}

void codec_decode(const struct codec *codec, const json_t *object, void *record)
{
	json_incref((json_t *)object);
	codec_release(record);
	codec_view(codec, object, record);
}

/* Returns NULL if the member is left out.  A 0 or false that was read, the @old value, stays. */
static json_t *encode_field(const struct codec_field *f, const void *member, json_t *old)
{
	const bool always = f->flags & CODEC_ALWAYS;

	switch (f->type) {
	case CODEC_TEXT:
		if (str_equal(*(const char *const *)member, json_string_value(old)))
			return json_incref(old);
		return *(const char *const *)member ? js_utf8(*(const char *const *)member) : NULL;
	case CODEC_NUMBER:
		if (*(const uint64_t *)member || always || (old && !json_integer_value(old)))
			return json_integer(*(const int64_t *)member);
		return NULL;
	case CODEC_FLAG:
		if (*(const bool *)member || always || json_is_false(old))
			return json_boolean(*(const bool *)member);
		return NULL;
	case CODEC_SWITCH:
		if (*(const enum codec_switch *)member == CODEC_UNSET)
			return NULL;
		return json_boolean(*(const enum codec_switch *)member == CODEC_ON);
	default:
		return json_incref(*(json_t *const *)member);
	}
}

json_t *codec_encode(const struct codec *codec, const void *record)
{
	json_t *owner = *(json_t *const *)record;
	json_t *object = json_is_object(owner) ? json_copy(owner) : json_object();

	for (const struct codec_field *f = codec->field; f < codec->field + codec->n; f++) {
		json_t *value = encode_field(f, (const char *)record + f->offset, json_object_get(owner, f->name));

		if (value)
			json_object_set_new(object, f->name, value);
		else
			json_object_del(object, f->name);
	}
	return object;
}

static void copy_fields(const struct codec *codec, const json_t *from, json_t *to, unsigned excluded_flags)
{
	for (const struct codec_field *f = codec->field; f < codec->field + codec->n; f++)
		if (!(f->flags & excluded_flags) && json_object_get(from, f->name))
			json_object_set_new(to, f->name, json_deep_copy(json_object_get(from, f->name)));
}

json_t *codec_encode_public(const struct codec *codec, const void *record)
{
	json_auto_t *all = codec_encode(codec, record);
	json_t *shown = json_object();

	copy_fields(codec, all, shown, CODEC_SECRET);
	return shown;
}

void codec_update(const struct codec *codec, void *record, const json_t *changes)
{
	json_auto_t *object = codec_encode(codec, record);

	copy_fields(codec, changes, object, 0);
	codec_decode(codec, object, record);
}

void codec_copy(const struct codec *codec, const void *from, void *to)
{
	json_auto_t *object = codec_encode(codec, from);

	codec_decode(codec, object, to);
}

void codec_keep(const struct codec *codec, void *record)
{
	codec_copy(codec, record, record);
}

bool codec_has_secrets(const struct codec *codec)
{
	for (size_t i = 0; i < codec->n; i++)
		if (codec->field[i].flags & CODEC_SECRET)
			return true;
	return false;
}

void codec_release(void *record)
{
	json_decrefp(record);
}

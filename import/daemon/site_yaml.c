/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Writes a site file. */
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <yaml.h>

#include "import/daemon/site.h"

#define HEADING "# The inventory of a site, for 'hv site apply'.  You can edit it; see format/site-file.md.\n"

static bool emit_scalar(yaml_emitter_t *emitter, const char *text, yaml_scalar_style_t style)
{
	yaml_event_t event;

	return yaml_scalar_event_initialize(&event, NULL, NULL, (yaml_char_t *)text, -1, 1, 1, style) &&
	       yaml_emitter_emit(emitter, &event);
}

/* Other programs would take some texts for numbers, booleans or null. */
static bool emit_text(yaml_emitter_t *emitter, const char *text)
{
	const bool is_plain = isalpha((unsigned char)*text) && dict_bool(text) < 0 && strcasecmp(text, "null") != 0;

	return emit_scalar(emitter, text, is_plain ? YAML_ANY_SCALAR_STYLE : YAML_DOUBLE_QUOTED_SCALAR_STYLE);
}

static bool emit(yaml_emitter_t *emitter, const json_t *value);

static bool emit_object(yaml_emitter_t *emitter, const json_t *object)
{
	yaml_event_t event;
	bool ok = yaml_mapping_start_event_initialize(&event, NULL, NULL, 1, YAML_BLOCK_MAPPING_STYLE) &&
		  yaml_emitter_emit(emitter, &event);
	const char *key;
	json_t *member;

	json_object_foreach((json_t *)object, key, member)
		ok = ok && emit_text(emitter, key) && emit(emitter, member);
	return ok && yaml_mapping_end_event_initialize(&event) && yaml_emitter_emit(emitter, &event);
}

static bool emit_array(yaml_emitter_t *emitter, const json_t *array)
{
	const bool has_texts = json_is_string(json_array_get(array, 0));
	yaml_event_t event;
	bool ok = yaml_sequence_start_event_initialize(
			  &event, NULL, NULL, 1, has_texts ? YAML_FLOW_SEQUENCE_STYLE : YAML_BLOCK_SEQUENCE_STYLE) &&
		  yaml_emitter_emit(emitter, &event);

	for (size_t i = 0; ok && i < json_array_size(array); i++)
		ok = emit(emitter, json_array_get(array, i));
	return ok && yaml_sequence_end_event_initialize(&event) && yaml_emitter_emit(emitter, &event);
}

static bool emit(yaml_emitter_t *emitter, const json_t *value)
{
	char number[PATH_MAX];

	if (json_is_object(value))
		return emit_object(emitter, value);
	if (json_is_array(value))
		return emit_array(emitter, value);
	if (json_is_string(value))
		return emit_text(emitter, json_string_value(value));
	if (json_is_integer(value))
		return emit_scalar(emitter, path_format(number, "%lld", json_integer_value(value)),
				   YAML_ANY_SCALAR_STYLE);
	return emit_scalar(emitter, json_is_true(value) ? "true" : "false", YAML_ANY_SCALAR_STYLE);
}

static bool emit_stream(FILE *out, const json_t *file)
{
	yaml_emitter_t emitter;
	yaml_event_t event;
	bool ok;

	if (!yaml_emitter_initialize(&emitter))
		return false;
	yaml_emitter_set_output_file(&emitter, out);
	yaml_emitter_set_unicode(&emitter, 1);
	yaml_emitter_set_width(&emitter, -1);
	ok = yaml_stream_start_event_initialize(&event, YAML_UTF8_ENCODING) && yaml_emitter_emit(&emitter, &event);
	ok = ok && yaml_document_start_event_initialize(&event, NULL, NULL, NULL, 1) &&
	     yaml_emitter_emit(&emitter, &event);
	ok = ok && emit(&emitter, file);
	ok = ok && yaml_document_end_event_initialize(&event, 1) && yaml_emitter_emit(&emitter, &event);
	ok = ok && yaml_emitter_flush(&emitter);
	yaml_emitter_delete(&emitter);
	return ok;
}

int site_write(const json_t *file, const char *path, struct err *err)
{
	char *text = NULL;
	size_t len = 0;
	FILE *out = open_memstream(&text, &len);
	bool ok = out && fputs(HEADING, out) >= 0 && emit_stream(out, file);
	int r;

	if (out && fclose(out))
		ok = false;
	r = ok ? hv_replace_file(path, text, len, 0600, path, err) : err_set(err, ERR_NOMEM, "%s", path);
	free(text);
	return r;
}

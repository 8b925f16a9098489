/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Lists of words, as options give them. */
#include <string.h>

#include "service/service.h"

int string_index(const json_t *array, const char *text)
{
	for (size_t i = 0; text && i < json_array_size(array); i++)
		if (strcmp(json_string_value(json_array_get(array, i)) ?: "", text) == 0)
			return (int)i;
	return -1;
}

static int add_mapping(const char *text, const char *noun, json_t *map, struct err *err)
{
	const char *equals = strrchr(text, '=');
	char old[PATH_MAX];

	if (!equals || equals == text || !equals[1])
		return err_set(err, ERR_INVALID, "\"%s\" does not map a %s; write OLD=NEW", text, noun);
	path_format(old, "%.*s", (int)(equals - text), text);
	if (json_object_get(map, old))
		return err_set(err, ERR_INVALID, "the %s \"%s\" is mapped twice; map it once", noun, old);
	js_str(map, old, equals + 1);
	return 0;
}

int mapping_parse(const json_t *words, const char *noun, json_t *map, struct err *err)
{
	int r = 0;

	for (size_t i = 0; i < json_array_size(words) && !r; i++)
		r = add_mapping(json_string_value(json_array_get(words, i)) ?: "", noun, map, err);
	return r;
}

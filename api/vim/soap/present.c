/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "api/vim/soap/present.h"

static bool is_present_value(const json_t *given, const json_t *present)
{
	const char *text = text_of(given);

	if (!text || !*text)
		return true;
	if (json_is_boolean(present))
		return json_is_true(present) == (str_equal(text, "true") || str_equal(text, "1"));
	if (json_is_integer(present))
		return json_integer_value(present) == number_or(text, INT64_MIN);
	return str_equal(text, text_of(present) ?: "false");
}

int vim_only_as_present(struct vim_call *v, const json_t *given, const json_t *present, const char *changeable)
{
	char what[PATH_MAX];
	json_t *list, *member;
	const char *name;

	json_object_foreach((json_t *)given, name, list) {
		const json_t *own = json_object_get(present, name);

		EACH(member, vim_has_word(changeable, name) ? NULL : list) {
			const int r = vim_only_as_present(v, member, own, "");

			if (r)
				return r;
			if (!is_present_value(member, own))
				return vim_unsupported(v, path_format(what, "%s = %.100s", name, text_of(member)));
		}
	}
	return 0;
}

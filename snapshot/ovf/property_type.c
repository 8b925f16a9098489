/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The types of OVF properties.  Source: VAppPropertyInfo in the vSphere API reference. */
#include <arpa/inet.h>
#include <fnmatch.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "common/checked.h"
#include "common/str.h"
#include "snapshot/properties.h"

#define INTEGER "?([-+])+([0-9])"
#define NUMBER INTEGER "?(.+([0-9]))?([eE]" INTEGER ")"
#define MAX_NUMBER_BYTES 64u
#define MAX_VALUE_BYTES 65535u

static bool matches(const char *pattern, const char *text)
{
	return strlen(text) <= MAX_NUMBER_BYTES && !fnmatch(pattern, text, FNM_EXTMATCH | FNM_CASEFOLD);
}

static bool parse_range(const char *text, struct snap_property_type *type)
{
	const char *dots = strstr(text, "..");

	if (!dots || !matches("[(]?(" NUMBER ")..?(" NUMBER ")[)]", text))
		return false;
	if (dots > text + 1)
		type->min = strtod(text + 1, NULL);
	if (dots[2] != ')')
		type->max = strtod(dots + 2, NULL);
	return type->min <= type->max;
}

/* @value NULL: any. */
static bool has_choice(const char *choices, const char *value)
{
	json_auto_t *list = json_loads(choices, 0, NULL);
	json_t *choice;
	size_t i;

	json_array_foreach(list, i, choice)
		if (json_is_string(choice) && (!value || str_equal(json_string_value(choice), value)))
			return true;
	return false;
}

bool snap_property_type_parse(const char *text, struct snap_property_type *type)
{
	static const char *const names[] = {
		[SNAP_PROPERTY_STRING] = "string", [SNAP_PROPERTY_PASSWORD] = "password", [SNAP_PROPERTY_INT] = "int",
		[SNAP_PROPERTY_REAL] = "real",	   [SNAP_PROPERTY_BOOLEAN] = "boolean",	  [SNAP_PROPERTY_IP] = "ip",
	};
	const char *rest = NULL;

	*type = (struct snap_property_type){ .min = -INFINITY, .max = INFINITY };
	for (size_t i = 0; i < ARRAY_LEN(names); i++) {
		if (strncmp(text, names[i], strlen(names[i])) != 0)
			continue;
		type->kind = (enum snap_property_kind)i;
		rest = text + strlen(names[i]);
	}
	if (!rest || !*rest)
		return rest != NULL;
	if (type->kind == SNAP_PROPERTY_IP)
		return *rest == ':';
	if (type->kind == SNAP_PROPERTY_STRING && has_choice(rest, NULL)) {
		type->choices = rest;
		return true;
	}
	return type->kind != SNAP_PROPERTY_BOOLEAN && parse_range(rest, type);
}

static bool fits(const struct snap_property_type *type, const char *value)
{
	struct in6_addr address;
	double size = 0;

	if (type->choices)
		return has_choice(type->choices, value);
	switch (type->kind) {
	case SNAP_PROPERTY_BOOLEAN:
		return matches("@(true|false)", value);
	case SNAP_PROPERTY_IP:
		return inet_pton(strchr(value, ':') ? AF_INET6 : AF_INET, value, &address) == 1;
	case SNAP_PROPERTY_INT:
	case SNAP_PROPERTY_REAL:
		if (!matches(type->kind == SNAP_PROPERTY_INT ? INTEGER : NUMBER, value))
			return false;
		size = strtod(value, NULL);
		break;
	case SNAP_PROPERTY_STRING:
	case SNAP_PROPERTY_PASSWORD:
		for (const char *c = value; *c; c++)
			size += (*c & 0xc0) != 0x80;
		break;
	}
	return size >= type->min && size <= type->max;
}

const char *snap_property_normalize(const struct snap_property *p, const char *value)
{
	if (!value || !str_equal(p->type, "boolean"))
		return value;
	if (matches("true", value))
		return "True";
	return matches("false", value) ? "False" : value;
}

static bool is_xml_text(const char *value)
{
	json_auto_t *utf8 = json_string(value);

	for (const char *c = value; *c; c++)
		if ((unsigned char)*c < ' ' && !strchr("\t\r\n", *c))
			return false;
	return utf8 && !strstr(value, "\xef\xbf\xbe") && !strstr(value, "\xef\xbf\xbf"); /* U+FFFE and U+FFFF */
}

static int refuse_value(const char *name, const struct snap_property_type *type, struct err *err)
{
	static const char *const nouns[] = {
		[SNAP_PROPERTY_STRING] = "a text",	   [SNAP_PROPERTY_PASSWORD] = "a password",
		[SNAP_PROPERTY_INT] = "a whole number",	   [SNAP_PROPERTY_REAL] = "a number",
		[SNAP_PROPERTY_BOOLEAN] = "True or False", [SNAP_PROPERTY_IP] = "an IP address",
	};
	const bool is_text = type->kind == SNAP_PROPERTY_STRING || type->kind == SNAP_PROPERTY_PASSWORD;
	const char *unit = is_text ? " characters" : "";
	char range[128] = "";

	if (type->choices)
		return err_set(err, ERR_INVALID, "cannot set the OVF property \"%s\": give one of %s", name,
			       type->choices);
	if (isfinite(type->min) && isfinite(type->max))
		snprintf(range, sizeof(range), " %s %.15g to %.15g%s", is_text ? "of" : "from", type->min, type->max,
			 unit);
	else if (isfinite(type->min))
		snprintf(range, sizeof(range), " of at least %.15g%s", type->min, unit);
	else if (isfinite(type->max))
		snprintf(range, sizeof(range), " of at most %.15g%s", type->max, unit);
	return err_set(err, ERR_INVALID, "cannot set the OVF property \"%s\": give %s%s", name, nouns[type->kind],
		       range);
}

int snap_property_check(const struct snap_property *p, struct err *err)
{
	const char *value = p->value ?: "";
	struct snap_property_type type;
	char name[SNAP_PROPERTY_NAME];

	snap_property_name(p, name);
	if (!snap_property_type_parse(p->type, &type))
		return err_set(err, ERR_INVALID,
			       "the OVF property \"%s\" cannot have the type %s; "
			       "use string, password, int, real, boolean or ip",
			       name, p->type);
	if (strlen(value) > MAX_VALUE_BYTES || !is_xml_text(value))
		return err_set(err, ERR_INVALID,
			       "cannot set the OVF property \"%s\": "
			       "give at most %u bytes of UTF-8 without control characters",
			       name, MAX_VALUE_BYTES);
	if (*value && !fits(&type, value))
		return refuse_value(name, &type, err);
	return 0;
}

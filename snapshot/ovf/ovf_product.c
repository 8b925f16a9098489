/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Reads the properties of an OVF descriptor. */
#include <stdio.h>

#include "common/log.h"
#include "common/checked.h"
#include "snapshot/ovf/ovf_reader.h"

static char *property_default(const struct reader *rd, xmlNode *property)
{
	for (xmlNode *n = property->children; n; n = n->next)
		if (is(n, "Value") && ovf_applies(rd, n))
			return get_attr(n, "value");
	return get_attr(property, "value");
}

/* The Property of a ProductSection that @ref names, as "${key}" or "${class.key.instance}". */
static xmlNode *find_property(xmlNode *section, const char *ref)
{
	MEM_AUTO char *class = get_attr(section, "class"), *instance = get_attr(section, "instance");

	for (xmlNode *n = section->children; n; n = n->next) {
		MEM_AUTO char *key = is(n, "Property") ? get_attr(n, "key") : NULL;
		char brief[256], full[512];

		if (!key)
			continue;
		snprintf(brief, sizeof(brief), "${%.200s}", key);
		snprintf(full, sizeof(full), "${%.200s%s%.200s%s%.100s}", class ? class : "", class ? "." : "", key,
			 instance ? "." : "", instance ? instance : "");
		if (strcmp(ref, brief) == 0 || strcmp(ref, full) == 0)
			return n;
	}
	return NULL;
}

/* Replace "${property}" by its default, looking outwards from @scope.  Takes @text. */
char *ovf_expand(const struct reader *rd, const xmlNode *scope, char *text)
{
	for (; scope != rd->root->parent; scope = scope->parent) {
		for (xmlNode *n = scope->children; n && text && *text == '$'; n = n->next) {
			xmlNode *property = is(n, "ProductSection") ? find_property(n, text) : NULL;

			if (property) {
				mem_free(text);
				text = property_default(rd, property);
			}
		}
	}
	return text;
}

/* Copies the argument of a qualifier such as MinLen(8); "" if there is none. */
static char *qualifier(const char *qualifiers, const char *name, char argument[32])
{
	const char *found = strcasestr(qualifiers, name);

	if (!found || sscanf(found + strlen(name), " ( %31[-+.0-9]", argument) != 1)
		*argument = '\0';
	return argument;
}

/* Supplies the limits of a small integer type such as uint16 that the qualifiers do not set. */
static void limit_integer(const char *given, char min[32], char max[32])
{
	static const char *const limits[][3] = {
		{ "uint8", "0", "255" }, { "uint16", "0", "65535" }, { "uint32", "0", "4294967295" },
		{ "uint64", "0", "" },	 { "sint8", "-128", "127" }, { "sint16", "-32768", "32767" },
	};

	for (size_t i = 0; i < ARRAY_LEN(limits); i++) {
		if (!str_equal(given, limits[i][0]))
			continue;
		if (!*min)
			strcpy(min, limits[i][1]);
		if (!*max)
			strcpy(max, limits[i][2]);
	}
}

static char *qualified_type(const char *kind, const char *given, const char *qualifiers)
{
	const bool is_number = str_equal(kind, "int") || str_equal(kind, "real");
	const char *map = strcasestr(qualifiers, "ValueMap");
	const char *first = map ? strchr(map, '{') : NULL, *last = first ? strrchr(first, '}') : NULL;
	char min[32], max[32];

	if (last)
		return str_fmt("%s[%.*s]", kind, (int)(last - first - 1), first + 1);
	qualifier(qualifiers, is_number ? "MinValue" : "MinLen", min);
	qualifier(qualifiers, is_number ? "MaxValue" : "MaxLen", max);
	if (is_number)
		limit_integer(given, min, max);
	return *min || *max ? str_fmt("%s(%s..%s)", kind, min, max) : mem_strdup(kind);
}

static char *read_type(xmlNode *n)
{
	MEM_AUTO char *given = get_attr(n, "type"), *password = get_attr(n, "password");
	MEM_AUTO char *qualifiers = get_attr(n, "qualifiers"), *text = NULL;
	struct snap_property_type type;
	const char *kind = "string";

	if (dict_bool(password) == 1 || str_equal(given, "password"))
		kind = "password";
	else if (str_equal(given, "boolean"))
		kind = "boolean";
	else if (given && strstr(given, "int"))
		kind = "int";
	else if (given && strstr(given, "real"))
		kind = "real";
	else if (qualifiers && strncmp(qualifiers, "Ip", 2) == 0)
		kind = "ip";
	text = qualified_type(kind, given, qualifiers ?: "");
	if (text && snap_property_type_parse(text, &type))
		return mem_strdup(text);
	log_warn("ovf", "not imported: the qualifiers %.200s of a property", qualifiers ?: "");
	return mem_strdup(kind);
}

/* A property stays unmarked if it is repeated, or its name is not valid in a .vmx.  The VM's own overrides the vApp's.
 */
static int read_property(struct reader *rd, xmlNode *n, const char *category, struct err *err)
{
	MEM_AUTO char *class = get_attr(n->parent, "class"), *instance = get_attr(n->parent, "instance");
	MEM_AUTO char *id = get_attr(n, "key"), *type = read_type(n), *configurable = get_attr(n, "userConfigurable");
	MEM_AUTO char *label = get_text(n, "Label"), *description = get_text(n, "Description");
	const xmlNode *owner = n->parent->parent;
	MEM_AUTO char *given = property_default(rd, n);
	MEM_AUTO char *value = given ? ovf_expand(rd, owner->parent, mem_strdup(given)) : NULL;
	const struct snap_property p = {
		.key = rd->properties++,
		.class_id = class,
		.id = id,
		.instance_id = instance,
		.type = type,
		.category = category,
		.label = label,
		.description = description,
		.default_value = value,
		.value = value,
		/* A reference gets the default of the vApp's property, and does not follow its changes. */
		.configurable = dict_bool(configurable) == 1 || (given && strncmp(given, "${", 2) == 0),
	};
	SNAP_PROPERTY_AUTO struct snap_property other = { 0 };
	char name[SNAP_PROPERTY_NAME], taken_name[SNAP_PROPERTY_NAME];

	if (!type)
		return err_set(err, ERR_NOMEM, "OVF");
	if (p.key == SNAP_MAX_PROPERTIES)
		return err_set(err, ERR_RANGE, "the OVF has more than %d properties; remove some", SNAP_MAX_PROPERTIES);
	if (!snap_property_get(rd->vm->properties, snap_property_name(&p, name), &other)) {
		if (!snap_property_put(rd->vm->properties, &p, NULL))
			mark_used(n);
		return 0;
	}
	snap_property_name(&other, taken_name);
	if (owner != rd->vs && str_equal(taken_name, name))
		mark_used(n);
	if (owner == rd->vs && !str_equal(taken_name, name))
		return err_set(err, ERR_UNSUPPORTED,
			       "the OVF properties \"%s\" and \"%s\" differ only in case, which a .vmx ignores; "
			       "remove one from the OVF",
			       taken_name, name);
	return 0;
}

static int read_section(struct reader *rd, const xmlNode *section, struct err *err)
{
	MEM_AUTO char *category = NULL;
	int r = 0;

	for (xmlNode *n = section->children; n && !r; n = n->next) {
		if (is(n, "Property")) {
			r = read_property(rd, n, category, err);
		} else if (is(n, "Category")) {
			mem_free(category);
			category = trimmed(taken(xmlNodeGetContent(n)));
		}
	}
	return r;
}

static int read_sections(struct reader *rd, const xmlNode *owner, struct err *err)
{
	int r = 0;

	for (const xmlNode *n = owner->children; n && !r; n = n->next)
		if (is(n, "ProductSection"))
			r = read_section(rd, n, err);
	return r;
}

/* DSP0243 gives a VM its own properties, and those of its immediate parent. */
int ovf_read_properties(struct reader *rd, struct err *err)
{
	MEM_AUTO char *transport = get_attr(rd->hw, "transport");
	int r;

	rd->vm->properties = dict_new();
	if (!rd->vm->properties)
		return err_set(err, ERR_NOMEM, "OVF");
	r = read_sections(rd, rd->vs, err);
	if (!r && is(rd->vs->parent, "VirtualSystemCollection"))
		r = read_sections(rd, rd->vs->parent, err);
	if (r)
		return r;
	return transport ? dict_set(rd->vm->properties, SNAP_OVF_TRANSPORT, transport, err) : 0;
}

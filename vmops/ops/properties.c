/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Lists and changes OVF properties. */
#include <string.h>

#include "vmops/private.h"

#define PASSWORD_TYPE_TEXT "the OVF property \"%s\" is a password; remove it to change its type"

bool vm_properties_given(const json_t *args)
{
	static const struct vm_arg options[] = { VM_PROPERTY_ARGS };

	for (size_t i = 0; i < ARRAY_LEN(options); i++)
		if (json_object_get(args, options[i].name))
			return true;
	return false;
}

static int define(struct vm_call *c, struct dict *config, const char *name, const char *type)
{
	SNAP_PROPERTY_AUTO struct snap_property p = { 0 };
	char stored[SNAP_PROPERTY_NAME];
	bool was_secret = false;
	int r;

	if (snap_property_get(config, name, &p))
		was_secret = snap_property_is_secret(&p);
	else
		p = (struct snap_property){ .key = snap_property_free_key(config), .id = name };
	if (*snap_property_name(&p, stored) && strcmp(stored, name) != 0)
		return err_set(c->err, ERR_EXISTS, "the OVF property \"%s\" exists, and \"%s\" differs only in case",
			       stored, name);
	p.type = type;
	p.configurable = true;
	if (was_secret && !snap_property_is_secret(&p))
		return err_set(c->err, ERR_INVALID, PASSWORD_TYPE_TEXT, name);
	r = snap_property_check(&p, c->err);
	if (r)
		return r;
	return snap_property_put(config, &p, c->err);
}

/* In "KEY = VALUE", the blanks are part of neither.  In "KEY= VALUE", the value begins with one. */
static const char *split_line(char **line)
{
	char *name = strsep(line, "=");
	size_t len = strlen(name);

	if (*line && len && strchr(" \t", name[len - 1]))
		*line += strspn(*line, " \t");
	while (len && strchr(" \t", name[len - 1]))
		name[--len] = '\0';
	return name;
}

/* A line ends with LF, CR or both. */
static char *next_line(char **rest)
{
	const size_t len = strcspn(*rest, "\r\n");
	const bool both = strncmp(*rest + len, "\r\n", 2) == 0;
	char *line = strsep(rest, "\r\n");

	if (both)
		++*rest;
	return line;
}

/* Blanks are part only of text. */
static const char *trim_value(const struct snap_property *p, char *value)
{
	struct snap_property_type type;

	if (!snap_property_type_parse(p->type, &type) || type.kind == SNAP_PROPERTY_STRING ||
	    type.kind == SNAP_PROPERTY_PASSWORD)
		return *value ? value : NULL;
	for (size_t len = strlen(value); len && strchr(" \t", value[len - 1]);)
		value[--len] = '\0';
	return *value ? value + strspn(value, " \t") : NULL;
}

static int set_from_file(struct vm_call *c, struct dict *config)
{
	MEM_AUTO char *text = mem_strdup(js_string(c->args, "property_file") ?: "");
	int r = text ? 0 : err_set(c->err, ERR_NOMEM, "OVF properties");
	SNAP_PROPERTY_AUTO struct snap_property p = { 0 };
	char *rest = text;

	for (unsigned line = 1; !r && rest; line++) {
		char *value = next_line(&rest);
		const char *name;

		value += strspn(value, " \t");
		if (!*value || *value == '#')
			continue;
		name = split_line(&value);
		/* The line is not quoted, because it may be a bare password. */
		if (!value || !snap_property_get(config, name, &p))
			return err_set(c->err, ERR_INVALID,
				       "line %u of the property file names no OVF property; write KEY=VALUE", line);
		r = snap_property_set(config, name, trim_value(&p, value), c->err);
	}
	return r;
}

static int edit(struct vm_call *c, struct dict *config)
{
	SNAP_PROPERTY_AUTO struct snap_property p = { 0 };
	const char *name;
	json_t *item;
	size_t i;
	int r = 0;

	json_array_foreach(json_object_get(c->args, "remove_property"), i, item) {
		name = json_string_value(item) ?: "";
		if (!snap_property_get(config, name, &p))
			vm_warn(c, "there is no OVF property \"%s\" to remove", name);
		snap_property_remove(config, name);
	}
	json_object_foreach(json_object_get(c->args, "add_property"), name, item)
		if (!r)
			r = define(c, config, name, json_string_value(item) ?: "\"\"");
	if (!r)
		r = set_from_file(c, config);
	json_object_foreach(json_object_get(c->args, "property"), name, item) {
		if (!json_is_string(item) && !json_is_null(item))
			return err_set(c->err, ERR_INVALID, "the value of %s must be a string or null", name);
		if (!r)
			r = snap_property_set(config, name, json_string_value(item), c->err);
	}
	return r;
}

/* Only its definition says that a value is a password. */
static int check_stay_secret(struct vm_call *c, const struct dict *config, const json_t *settings)
{
	DICT_AUTO struct dict *after = snap_properties_copy(config);
	SNAP_PROPERTY_AUTO struct snap_property old = { 0 }, now = { 0 };
	char name[SNAP_PROPERTY_NAME];

	if (!after)
		return err_set(c->err, ERR_NOMEM, "OVF properties");
	(void)settings_apply(settings, after, NULL); /* the caller applies them again */
	for (size_t pos = 0; snap_property_next(config, &pos, &old);) {
		if (!snap_property_is_secret(&old) || !snap_property_get(after, snap_property_name(&old, name), &now))
			continue;
		if (*now.value && str_equal(now.value, old.value) && !snap_property_is_secret(&now))
			return err_set(c->err, ERR_INVALID, PASSWORD_TYPE_TEXT, name);
	}
	return 0;
}

int vm_properties_change(struct vm_call *c, const struct dict *config, json_t *settings)
{
	DICT_AUTO struct dict *changed = NULL;
	int r = check_stay_secret(c, config, settings);

	if (r || !vm_properties_given(c->args))
		return r;
	changed = snap_properties_copy(config);
	if (!changed)
		return err_set(c->err, ERR_NOMEM, "OVF properties");
	r = edit(c, changed);
	if (r)
		return r;
	snap_properties_compare(config, changed, settings);
	if (dict_get(config, SNAP_OVF_ENVIRONMENT))
		vm_warn(c, "the guest gets the setting " SNAP_OVF_ENVIRONMENT
			   " in place of the OVF properties; remove it");
	return 0;
}

/* With @as_declared, only a property of the type password is hidden. */
static void describe(const struct dict *config, bool as_declared, json_t *list)
{
	SNAP_PROPERTY_AUTO struct snap_property p = { 0 };
	char name[SNAP_PROPERTY_NAME];
	struct snap_property_type type;

	for (size_t pos = 0; snap_property_next(config, &pos, &p);) {
		const bool secret = as_declared ? snap_property_is_password(&p) : snap_property_is_secret(&p);
		json_t *out = js_add(list);

		js_str(out, "key", snap_property_name(&p, name));
		js_str(out, "type", p.type);
		js_str(out, "value", secret && *p.value ? SNAP_HIDDEN : p.value);
		js_str(out, "default", secret ? "" : p.default_value);
		js_str(out, "category", p.category);
		js_str(out, "label", p.label);
		js_str(out, "description", p.description);
		js_bool(out, "configurable", p.configurable);
		js_bool(out, "secret", secret);
		if (snap_property_type_parse(p.type, &type) && type.choices)
			json_object_set_new(out, "choices", json_loads(type.choices, 0, NULL));
	}
}

static void list_networks(const struct dict *config, json_t *list)
{
	for (size_t i = 0; dict_name(config, i); i++)
		if (str_ends_nocase(dict_name(config, i), ".networkName"))
			json_array_append_new(list, js_utf8(dict_get(config, dict_name(config, i))));
}

static void list_options(const struct dict *config, json_t *list)
{
	struct snap_ovf_option option;

	for (size_t i = 0; snap_ovf_option_at(config, i, &option); i++) {
		json_t *out = js_add(list);

		js_str(out, "id", option.id);
		js_str(out, "label", option.label);
		js_str(out, "description", option.description);
		js_bool(out, "default", option.is_default);
	}
}

static int read_package(struct vm_call *c, struct dict **config)
{
	const struct snap_ovf_choice choice = { js_string(c->args, "system"), js_string(c->args, "deployment_option") };
	const int r = snap_ova_properties(js_string(c->args, "file"), &choice, config, c->err);

	if (r)
		return r;
	list_networks(*config, js_arr(c->result, "networks"));
	list_options(*config, js_arr(c->result, "deployment_options"));
	return 0;
}

static int op_list(struct vm_call *c)
{
	DICT_AUTO struct dict *config = NULL;
	const int r = c->vmx ? hv_dict_read(c->vmx, &config, c->err) : read_package(c, &config);

	if (!r)
		describe(config, js_flag(c->args, "as_declared"), js_arr(c->result, "properties"));
	return r;
}

#define COLUMNS "properties: KEY=key TYPE=type CONFIGURABLE=configurable LABEL=label VALUE=value"

static const struct vm_op operations[] = {
	{ .name = "properties",
	  .summary = "list the OVF properties of a VM",
	  .args = VM_ARGS(VM_TARGET, VM_ARG("as_declared", VM_ARG_FLAG, 0)),
	  .flags = VM_OP_STANDALONE | VM_OP_API | VM_OP_ADMIN,
	  .output = COLUMNS,
	  .run = op_list },
	{ .name = "ova.properties",
	  .summary = "list the properties of an OVA or OVF file",
	  .args = VM_ARGS({ "file", VM_ARG_PATH, VM_ARG_MAIN, "FILE", NULL },
			  { "system", VM_ARG_TEXT, 0, "ID", "the VM of a package that has several" },
			  { "deployment_option", VM_ARG_TEXT, 0, "ID", "show the defaults of this configuration" }),
	  .flags = VM_OP_STANDALONE | VM_OP_API | VM_OP_ADMIN | VM_OP_UNHURRIED,
	  .output = COLUMNS,
	  .run = op_list },
};
VM_REGISTER(operations)

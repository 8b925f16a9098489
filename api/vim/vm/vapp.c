/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* vAppConfig: the OVF properties of a VM.  In its settings, SNAP_HIDDEN stands for a password. */
#include "api/vim/vim.h"

#define TRANSPORTS "iso com.vmware.guestInfo"

/* Is its value or its default unknown here? */
static bool is_masked(const struct snap_property *p)
{
	return snap_property_is_secret(p) &&
	       (str_equal(p->value, SNAP_HIDDEN) || str_equal(p->default_value, SNAP_HIDDEN));
}

/* Clients neither get its value nor its default. */
static bool is_concealed(const struct snap_property *p)
{
	return snap_property_is_password(p) || is_masked(p);
}

static bool has_masked_string(const struct dict *config)
{
	SNAP_PROPERTY_AUTO struct snap_property p = { 0 };

	for (size_t pos = 0; snap_property_next(config, &pos, &p);)
		if (is_masked(&p) && !snap_property_is_password(&p))
			return true;
	return false;
}

static int unmask(struct dict *config, const char *prefix, const json_t *property, const char *member)
{
	char key[PATH_MAX];

	if (!dict_get(config, path_format(key, "%s%s", prefix, js_string(property, "key"))))
		return 0;
	return dict_set(config, key, js_string(property, member), NULL);
}

/*
 * A string can be hidden for its name alone.  vSphere returns it, and a client that cannot compare it changes the VM on
 * each run.  It stays hidden if the caller's role or the VM's host does not allow the query.
 */
static int unmask_strings(struct vim_call *v, const json_t *vm, struct dict *config)
{
	const struct err kept = v->client->err;
	const json_t *list = vim_try_query(v, "properties", vim_vm_args(vm, json_pack("{s:b}", "as_declared", true)));
	json_t *property;
	int r = 0;

	v->client->err = kept;
	EACH(property, json_object_get(list, "properties")) {
		if (!r && !js_flag(property, "secret"))
			r = unmask(config, SNAP_OVF_PROPERTY, property, "value");
		if (!r && !js_flag(property, "secret"))
			r = unmask(config, SNAP_OVF_SECRET_DEFAULT, property, "default");
	}
	return r;
}

/* Returns NULL without memory. */
static struct dict *properties_of(struct vim_call *v, const json_t *vm)
{
	json_t *settings = vim_vm_settings(v, vm), *value;
	struct dict *config = dict_new();
	int r = config ? 0 : -ENOMEM;
	const char *key;

	json_object_foreach(settings, key, value)
		if (!r && snap_properties_own(key))
			r = dict_set(config, key, text_of(value), NULL);
	if (!r && has_masked_string(config))
		r = unmask_strings(v, vm, config);
	if (!r)
		return config;
	dict_free(config);
	return NULL;
}

static json_t *property_info(const struct snap_property *p)
{
	return DATA("VAppPropertyInfo", INT("key", p->key), STR("classId", p->class_id),
		    STR("instanceId", p->instance_id), STR("id", p->id), STR("category", p->category),
		    STR("label", p->label), STR("type", p->type), BOOL("userConfigurable", p->configurable),
		    STR("defaultValue", p->default_value), STR(PLAIN "value", p->value),
		    STR("description", p->description));
}

json_t *vim_vapp_properties(const struct dict *config)
{
	SNAP_PROPERTY_AUTO struct snap_property p = { 0 };
	json_t *list = vim_array("VAppPropertyInfo");

	for (size_t pos = 0; snap_property_next(config, &pos, &p);) {
		if (is_concealed(&p))
			p.value = p.default_value = "";
		vim_add(list, property_info(&p));
	}
	return list;
}

static json_t *transports(const struct dict *config)
{
	json_auto_t *list = json_array();
	char text[PATH_MAX], *state;

	path_format(text, "%s", dict_get(config, SNAP_OVF_TRANSPORT) ?: "");
	for (const char *word = strtok_r(text, " ,", &state); word; word = strtok_r(NULL, " ,", &state))
		if (vim_has_word(TRANSPORTS, word))
			json_array_append_new(list, json_string(word));
	return vim_strings(list);
}

json_t *vim_vapp_config(struct vim_call *v, const json_t *vm)
{
	DICT_AUTO struct dict *config = properties_of(v, vm);

	if (!config || !dict_name(config, 0))
		return NULL;
	return DATA("VmConfigInfo", VAL("property", vim_vapp_properties(config)),
		    VAL("ipAssignment", EMPTY("VAppIPAssignmentInfo")),
		    VAL("ovfEnvironmentTransport", transports(config)), BOOL("installBootRequired", false),
		    INT("installBootStopDelay", 0));
}

json_t *vim_vapp_spec(const struct dict *config)
{
	SNAP_PROPERTY_AUTO struct snap_property p = { 0 };
	json_t *list = vim_array("VAppPropertySpec");

	for (size_t pos = 0; snap_property_next(config, &pos, &p);) {
		/* A package's own default need not fit its type. */
		if (snap_property_check(&p, NULL))
			p.default_value = p.value;
		vim_add(list, DATA("VAppPropertySpec", STR("operation", "add"), VAL("info", property_info(&p))));
	}
	return DATA("VmConfigSpec", VAL("property", list), VAL("ovfEnvironmentTransport", transports(config)));
}

/* ---- changes ---- */

static bool find_by_key(const struct dict *config, int64_t key, struct snap_property *p)
{
	for (size_t pos = 0; snap_property_next(config, &pos, p);)
		if (p->key == key)
			return true;
	return false;
}

/* Go clients cannot send an empty text, and send a space instead. */
static const char *text_or(const json_t *info, const char *member, const char *absent)
{
	const char *text = vim_arg_text(info, member) ?: absent;

	return !text || (str_equal(text, " ") && !str_equal(text, absent)) ? "" : text;
}

/* A client that returns a value as it has read it does not mean to erase it, or to restore the default. */
static bool keeps_value(const json_t *info, const struct snap_property *old)
{
	if (!old->value)
		return false;
	if (is_concealed(old))
		return !*text_or(info, "value", "");
	if (vim_arg(info, "value"))
		return vim_arg_is(info, "value", old->value);
	return !str_equal(old->value, old->default_value);
}

static bool is_same(const struct snap_property *a, const struct snap_property *b)
{
	return str_equal(a->class_id, b->class_id) && str_equal(a->id, b->id) &&
	       str_equal(a->instance_id, b->instance_id) && str_equal(a->type, b->type) &&
	       str_equal(a->category, b->category) && str_equal(a->label, b->label) &&
	       str_equal(a->description, b->description) && str_equal(a->default_value, b->default_value) &&
	       str_equal(a->value, b->value) && a->configurable == b->configurable;
}

static struct snap_property merge(const json_t *info, const struct snap_property *old)
{
	struct snap_property p = {
		.key = old->key,
		.class_id = text_or(info, "classId", old->class_id),
		.id = text_or(info, "id", old->id),
		.instance_id = text_or(info, "instanceId", old->instance_id),
		.type = *text_or(info, "type", "") ? vim_arg_text(info, "type") : old->type,
		.category = text_or(info, "category", old->category),
		.label = text_or(info, "label", old->label),
		.description = text_or(info, "description", old->description),
		.default_value = text_or(info, "defaultValue", old->default_value),
		.value = text_or(info, "value", ""),
		.configurable =
			vim_arg(info, "userConfigurable") ? vim_arg_flag(info, "userConfigurable") : old->configurable,
	};

	if (old->value && is_concealed(old) && !*p.default_value)
		p.default_value = old->default_value;
	if (keeps_value(info, old))
		p.value = old->value;
	else if (!*p.value)
		p.value = p.default_value;
	return p;
}

static int put_property(struct vim_call *v, struct dict *config, const json_t *info, const struct snap_property *old)
{
	struct snap_property p = merge(info, old);
	const bool hidden = snap_property_is_secret(old) && str_equal(p.value, SNAP_HIDDEN);
	SNAP_PROPERTY_AUTO struct snap_property other = { 0 };
	char name[SNAP_PROPERTY_NAME], old_name[SNAP_PROPERTY_NAME];
	const bool renamed = !str_equal(snap_property_name(&p, name), snap_property_name(old, old_name));
	const bool redefined = renamed || !snap_property_is_secret(&p);
	struct snap_property checked = p;
	int r;

	if (old->value && is_same(&p, old))
		return 0;
	if (hidden && redefined)
		return err_set(&v->client->err, ERR_INVALID,
			       "the OVF property \"%s\" is a password; give a new value with its new name or type",
			       old_name);
	if (redefined && is_masked(old) && str_equal(p.default_value, SNAP_HIDDEN))
		p.default_value = "";
	if (renamed)
		snap_property_remove(config, old_name);
	if (renamed && snap_property_get(config, name, &other))
		return err_set(&v->client->err, ERR_INVALID, "the OVF property \"%s\" exists; choose another id", name);
	if (hidden || str_equal(p.value, p.default_value))
		checked.value = NULL;
	r = snap_property_check(&checked, &v->client->err);
	if (r)
		return r;
	return snap_property_put(config, &p, &v->client->err);
}

/* Adding a property again edits it.  Clients that leave out the keys send 0 for each, so a taken key is replaced. */
static void find_or_begin(const struct dict *config, const json_t *info, int key, struct snap_property *old)
{
	const struct snap_property blank = { .type = "string" }, given = merge(info, &blank);
	char name[SNAP_PROPERTY_NAME];

	if (find_by_key(config, key, old))
		key = snap_property_free_key(config);
	if (snap_property_get(config, snap_property_name(&given, name), old))
		return;
	*old = blank;
	old->key = key;
}

static int change_property(struct vim_call *v, struct dict *config, const json_t *change)
{
	const json_t *info = vim_arg(change, "info");
	const int64_t key = vim_arg_number(change, "removeKey", vim_arg_number(info, "key", INT64_MIN));
	SNAP_PROPERTY_AUTO struct snap_property old = { 0 };
	char name[SNAP_PROPERTY_NAME];
	const int r = vim_only(
		v, info,
		"key classId instanceId id category label type userConfigurable defaultValue value description");

	if (r)
		return r;
	if (key < INT_MIN || key > INT_MAX)
		return vim_invalid(v, "vAppConfig.property.info.key");
	if (vim_arg_is(change, "operation", "remove")) {
		if (find_by_key(config, key, &old))
			snap_property_remove(config, snap_property_name(&old, name));
		return 0;
	}
	if (vim_arg_is(change, "operation", "add"))
		find_or_begin(config, info, (int)key, &old);
	else if (!vim_arg_is(change, "operation", "edit"))
		return vim_invalid(v, "vAppConfig.property.operation");
	else if (!find_by_key(config, key, &old))
		return vim_invalid(v, "vAppConfig.property.info.key");
	return put_property(v, config, info, &old);
}

static int change_transports(struct vim_call *v, struct dict *config, const json_t *list)
{
	json_auto_t *present = transports(config);
	bool is_as_read = json_array_size(list) == json_array_size(items(present));
	char text[PATH_MAX] = "";
	json_t *item;

	EACH(item, list) {
		const char *word = text_of(item) ?: "";

		is_as_read = is_as_read && str_equal(word, text_of(json_array_get(items(present), item_index)));
		if (*word && !vim_has_word(TRANSPORTS, word))
			return vim_unsupported(v, "this ovfEnvironmentTransport; use iso or com.vmware.guestInfo");
		if (*word && !vim_has_word(text, word))
			snprintf(text + strlen(text), sizeof(text) - strlen(text), "%s%s", *text ? " " : "", word);
	}
	return list && !is_as_read ? dict_set(config, SNAP_OVF_TRANSPORT, text, &v->client->err) : 0;
}

int vim_plan_vapp(struct plan *p, const json_t *config_spec)
{
	const json_t *spec = vim_arg(config_spec, "vAppConfig");
	DICT_AUTO struct dict *before = properties_of(p->v, p->vm);
	DICT_AUTO struct dict *after =
		vim_arg_flag(config_spec, "vAppConfigRemoved") ? dict_new() : properties_of(p->v, p->vm);
	int r = vim_only(p->v, spec, "property ovfEnvironmentTransport installBootStopDelay");
	json_t *change;

	if (!before || !after)
		return err_set(&p->v->client->err, ERR_NOMEM, "OVF properties");
	if (vim_arg_number(spec, "installBootStopDelay", 0))
		return vim_unsupported(p->v, "installBootStopDelay");
	EACH(change, vim_arg_list(spec, "property"))
		if (!r)
			r = change_property(p->v, after, change);
	if (!r)
		r = change_transports(p->v, after, vim_arg_list(spec, "ovfEnvironmentTransport"));
	if (!r)
		snap_properties_compare(before, after, p->settings);
	return r;
}

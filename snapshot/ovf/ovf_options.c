/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The deployment options of an OVF descriptor.  Source: DMTF DSP0243, "DeploymentOptionSection". */
#include <stdio.h>

#include "snapshot/ovf/ovf_reader.h"

#define MAX_OPTIONS 256u
#define KEY_BYTES 64
#define KEY_DEFAULT "ovf.defaultOption"

static char *key_of(char key[KEY_BYTES], size_t index, const char *member)
{
	snprintf(key, KEY_BYTES, "ovf.option%zu.%s", index, member);
	return key;
}

bool snap_ovf_option_at(const struct dict *config, size_t index, struct snap_ovf_option *option)
{
	char key[KEY_BYTES];

	option->id = dict_get(config, key_of(key, index, "id"));
	option->label = dict_get(config, key_of(key, index, "label"));
	option->description = dict_get(config, key_of(key, index, "description"));
	option->is_default = str_equal(option->id, dict_get(config, KEY_DEFAULT));
	return option->id != NULL;
}

int ova_copy_options(const struct ova_vm *vm, struct dict *d, struct err *err)
{
	const char *key;
	int r = 0;

	for (size_t i = 0; !r && (key = dict_name(vm->options, i)) != NULL; i++)
		r = dict_set(d, key, dict_get(vm->options, key), err);
	return r;
}

static int add_option(struct dict *options, size_t index, xmlNode *n, struct err *err)
{
	MEM_AUTO char *id = get_attr(n, "id"), *label = get_text(n, "Label");
	MEM_AUTO char *description = get_text(n, "Description");
	char key[KEY_BYTES];
	int r;

	if (index == MAX_OPTIONS)
		return err_set(err, ERR_UNSUPPORTED, "OVF: more than %u deployment options", MAX_OPTIONS);
	r = dict_set(options, key_of(key, index, "id"), id ?: "", err);
	if (!r)
		r = dict_set(options, key_of(key, index, "label"), label ?: "", err);
	if (!r)
		r = dict_set(options, key_of(key, index, "description"), description ?: "", err);
	return r;
}

/* The default is the first option that is marked so, or else the first of all. */
static int list_options(const xmlNode *section, struct dict *options, struct err *err)
{
	struct snap_ovf_option chosen;
	size_t count = 0, marked = MAX_OPTIONS;

	for (xmlNode *n = section ? section->children : NULL; n; n = n->next) {
		MEM_AUTO char *is_default = NULL;
		int r;

		if (!is(n, "Configuration"))
			continue;
		r = add_option(options, count, n, err);
		if (r)
			return r;
		is_default = get_attr(n, "default");
		if (marked == MAX_OPTIONS && dict_bool(is_default) == 1)
			marked = count;
		count++;
	}
	if (!snap_ovf_option_at(options, marked == MAX_OPTIONS ? 0 : marked, &chosen))
		return 0;
	return dict_set(options, KEY_DEFAULT, chosen.id, err);
}

int ovf_read_options(struct reader *rd, const char *wanted, struct err *err)
{
	struct snap_ovf_option option;
	char ids[400] = "";
	int r;

	rd->vm->options = dict_new();
	if (!rd->vm->options)
		return err_set(err, ERR_NOMEM, "OVF");
	r = list_options(child(rd->root, "DeploymentOptionSection"), rd->vm->options, err);
	if (r)
		return r;
	rd->option = wanted && *wanted ? wanted : dict_get(rd->vm->options, KEY_DEFAULT);
	if (!rd->option)
		return 0;
	for (size_t i = 0; snap_ovf_option_at(rd->vm->options, i, &option); i++) {
		if (str_equal(option.id, rd->option))
			return 0;
		snprintf(ids + strlen(ids), sizeof(ids) - strlen(ids), "%s%s", i ? ", " : "", option.id);
	}
	return err_set(err, ERR_INVALID, "the package has no deployment option \"%.80s\"; %s%s", rd->option,
		       *ids ? "choose one of " : "leave it out", ids);
}

bool ovf_applies(const struct reader *rd, xmlNode *n)
{
	MEM_AUTO char *options = get_attr(n, "configuration");
	char *rest = options, *one;

	while ((one = strsep(&rest, " \t\n")) != NULL)
		if (str_equal(one, rd->option))
			return true;
	return !options;
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The arguments "map_network" and "map_datastore": lists of OLD=NEW. */
#include "import/private.h"

static const char *const kinds[] = { "network", "datastore" };

static json_t *list_of(const struct vm_call *c, const char *kind)
{
	char name[PATH_MAX];

	return json_object_get(c->args, path_format(name, "map_%s", kind));
}

char *import_mountpoint(struct vm_call *c, const char *name, char path[PATH_MAX])
{
	json_auto_t *reply = hostd_query(hostd_of(c), "datastore.list", NULL);
	json_t *d;
	size_t i;

	json_array_foreach(json_object_get(reply, "datastores"), i, d)
		if (js_is(d, "name", name) && js_string(d, "mountpoint"))
			return path_format(path, "%s", js_string(d, "mountpoint"));
	return NULL;
}

int import_check_mappings(struct vm_call *c)
{
	json_auto_t *networks = host_state_member(c->env, "networks");
	char path[PATH_MAX];
	json_t *item;
	size_t i;

	for (size_t k = 0; k < ARRAY_LEN(kinds); k++) {
		json_array_foreach(list_of(c, kinds[k]), i, item) {
			const char *text = json_string_value(item) ?: "", *to = strrchr(text, '=');

			if (!to || to == text)
				return err_set(c->err, ERR_INVALID, "the mapping \"%s\" must have the form OLD=NEW",
					       text);
			if (k ? !import_mountpoint(c, to + 1, path) : !json_object_get(networks, to + 1))
				return err_set(c->err, ERR_NOT_FOUND, "this host has no %s \"%s\"; see 'hv %s list'",
					       kinds[k], to + 1, kinds[k]);
		}
	}
	return 0;
}

const char *import_mapped(struct vm_call *c, json_t *used, const char *kind, const char *name)
{
	char key[PATH_MAX];
	json_t *item;
	size_t i;

	json_array_foreach(list_of(c, kind), i, item) {
		const char *text = json_string_value(item), *to = strrchr(text, '=');

		if (name && strlen(name) == (size_t)(to - text) && strncmp(text, name, strlen(name)) == 0) {
			js_bool(used, path_format(key, "%s %s", kind, text), true);
			return to + 1;
		}
	}
	return NULL;
}

void import_warn_of_unused(struct vm_call *c, const json_t *used)
{
	char key[PATH_MAX];
	json_t *item;
	size_t i;

	for (size_t k = 0; k < ARRAY_LEN(kinds); k++)
		json_array_foreach(list_of(c, kinds[k]), i, item)
			if (!js_flag(used, path_format(key, "%s %s", kinds[k], json_string_value(item))))
				vm_warn(c, "the mapping \"%s\" had no effect: no imported VM uses that %s",
					json_string_value(item), kinds[k]);
}

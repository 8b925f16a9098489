/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Lets every host of a cluster answer for the settings and managers of the others. */
#include <string.h>

#include "api/vim/vim.h"

/* Each host has a cache of its own within that of the call. */
struct vim_scope vim_enter_host(struct vim_call *v, const json_t *host)
{
	const struct vim_scope outer = { v->cache, v->client->host };
	char key[PATH_MAX];

	if (!host || js_flag(host, "local"))
		return outer;
	v->client->host = js_string(host, "name");
	path_format(key, "on %s", v->client->host);
	v->cache = json_incref(json_object_get(v->cache, key) ?: js_obj(v->cache, key));
	return outer;
}

void vim_leave_host(struct vim_call *v, struct vim_scope outer)
{
	if (v->client->host == outer.host)
		return;
	json_decref(v->cache);
	v->cache = outer.cache;
	v->client->host = outer.host;
}

json_t *vim_manager_ref(const char *kind, const char *id, const json_t *host)
{
	char text[PATH_MAX];

	return vim_ref(kind,
		       js_is(host, "moid", ID_HOST) ? id : path_format(text, "%s.%s", id, js_string(host, "moid")));
}

const json_t *vim_host_of_manager(struct vim_call *v, const struct vim_type *type, const char *id)
{
	const size_t len = strlen(type->id);

	if (!vim_has_word(type->bases, OF_HOST) || strncmp(id, type->id, len) != 0 || id[len] != '.')
		return NULL;
	return vim_find_host(v, id + len + 1);
}

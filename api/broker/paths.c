/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Translates datastore paths, and keeps them inside their datastore. */
#include <string.h>

#include "api/broker/broker.h"

void paths_use_host(struct channel *c, const char *host)
{
	c->host = host;
	json_decref(c->host_datastores);
	c->host_datastores = NULL;
}

/* Steals @args. */
static int query(struct channel *c, const char *operation, json_t *args, json_t **result)
{
	json_auto_t *owned = args;
	const struct hostd_request request = {
		.actor = vm_actor_named("api", NULL), .operation = operation, .args = owned, .host = c->host
	};

	return hostd_run(c->h, &request, NULL, result, &c->err);
}

static int load_host_datastores(struct channel *c)
{
	return c->host && !c->host_datastores ? query(c, "datastore.list", NULL, &c->host_datastores) : 0;
}

static json_t *datastores(struct channel *c)
{
	if (c->host)
		return load_host_datastores(c) ? NULL : json_object_get(c->host_datastores, "datastores");
	if (!c->datastores)
		(void)hostd_call(c->h, "api", "datastore.list", NULL, NULL, &c->datastores, NULL);
	return json_object_get(c->datastores, "datastores");
}

/* Returns the part of @path below @root without a leading slash, or NULL. */
static const char *below(const char *path, const char *root)
{
	const size_t n = strlen(root);

	return n && strncmp(path, root, n) == 0 && (!path[n] || path[n] == '/') ? path + n + !!path[n] : NULL;
}

/* Resolves the symbolic links in @path.  @real is empty if one leads nowhere. */
static int resolve(struct channel *c, const char *path, char real[PATH_MAX])
{
	json_auto_t *result = NULL;
	const int r = query(c, "file.resolve", json_pack("{s:s}", "path", path), &result);

	path_format(real, "%s", js_string(result, "path") ?: "");
	return r;
}

static int join(struct channel *c, const char *root, const char *relative, char path[PATH_MAX])
{
	char parts[PATH_MAX], real[PATH_MAX], *state;
	int r;

	if (strlen(root) + strlen(relative) + 2 > PATH_MAX)
		return err_set(&c->err, ERR_NAME_TOO_LONG, "the datastore path is too long");
	strcpy(path, root);
	for (char *part = strtok_r(strcpy(parts, relative), "/", &state); part; part = strtok_r(NULL, "/", &state)) {
		if (strcmp(part, "..") == 0)
			return err_set(&c->err, ERR_REFUSED, "%s: a datastore path cannot contain \"..\"", relative);
		if (strcmp(part, ".") != 0)
			strcat(strcat(path, "/"), part);
	}
	r = resolve(c, path, real);
	if (!r && !below(real, root))
		return err_set(&c->err, ERR_REFUSED, "%s: a symbolic link is broken or leaves the datastore", relative);
	return r;
}

/* Returns the datastore whose @member is in the brackets of @name, and sets *@rest to what follows them. */
static const json_t *datastore_named(struct channel *c, const char *name, const char *member, const char **rest)
{
	char prefix[PATH_MAX];
	json_t *d;
	size_t i;

	json_array_foreach(datastores(c), i, d) {
		const size_t n = strlen(path_format(prefix, "[%s]", js_string(d, member) ?: ""));

		*rest = name + min_u64(n, strlen(name));
		if (js_string(d, member) && strncmp(name, prefix, n) == 0)
			return d;
	}
	return NULL;
}

int path_to_host(struct channel *c, const char *name, char path[PATH_MAX], const char **root)
{
	const json_t *d;
	const char *rest;
	int r;

	if (!name || *name != '[')
		return err_set(&c->err, ERR_INVALID, "\"%s\" is not a datastore path: expected \"[DATASTORE] PATH\"",
			       name ?: "");
	r = load_host_datastores(c);
	if (r)
		return r;
	d = datastore_named(c, name, "uuid", &rest) ?: datastore_named(c, name, "name", &rest);
	if (d && !js_is(d, "state", "online"))
		return err_set(&c->err, ERR_GONE, "datastore [%s] is %s", js_string(d, "name"), js_string(d, "state"));
	if (d && root)
		*root = js_string(d, "mountpoint");
	if (d)
		return join(c, js_string(d, "mountpoint"), rest + (*rest == ' '), path);
	if (c->host)
		return err_set(&c->err, ERR_NOT_FOUND, "%s: host %s has no such datastore", name, c->host);
	return err_set(&c->err, ERR_NOT_FOUND, "%s: this host has no such datastore", name);
}

static const json_t *datastore_of(struct channel *c, const char *path, const char **relative)
{
	json_t *d;
	size_t i;

	json_array_foreach(datastores(c), i, d)
		if ((*relative = below(path, js_string(d, "mountpoint"))))
			return d;
	return NULL;
}

const char *paths_root_of(struct channel *c, const char *path)
{
	const char *relative;

	return js_string(datastore_of(c, path, &relative), "mountpoint");
}

static bool holds_path(const char *key)
{
	static const char *const keys[] = { "vmx",    "vm",	 "path",    "file",  "parent",
					    "target", "subject", "deleted", "bundle" };

	for (size_t i = 0; i < ARRAY_LEN(keys); i++)
		if (strcmp(key, keys[i]) == 0)
			return true;
	return false;
}

void paths_to_client(struct channel *c, json_t *value)
{
	const char *key, *relative;
	json_t *member;
	size_t i;

	json_array_foreach(value, i, member)
		paths_to_client(c, member);
	json_object_foreach(value, key, member) {
		const char *text = json_string_value(member);
		const json_t *d = text && *text == '/' && holds_path(key) ? datastore_of(c, text, &relative) : NULL;

		if (d)
			json_object_set_new(value, key, json_sprintf("[%s] %s", js_string(d, "name"), relative));
		else
			paths_to_client(c, member);
	}
}

static int check_real_path(struct channel *c, const char *real, const char *shown)
{
	const char *relative;

	return datastore_of(c, real, &relative)
		       ? 0
		       : err_set(&c->err, ERR_REFUSED,
				 "%s is not on a datastore of this host; move it to one, or use hv on the host", shown);
}

int check_on_datastore(struct channel *c, const char *path)
{
	char real[PATH_MAX];
	int r = resolve(c, path, real);

	if (r)
		return r;
	return check_real_path(c, real, path);
}

/* Steals @args. */
static int check_files(struct channel *c, json_t *args)
{
	json_auto_t *result = NULL;
	int r = query(c, "files", args, &result);
	json_t *file;
	size_t i;

	json_array_foreach(json_object_get(result, "files"), i, file) {
		if (!r)
			r = check_real_path(c, json_string_value(file), json_string_value(file));
	}
	return r;
}

int check_disk_files(struct channel *c, const char *path)
{
	return check_files(c, json_pack("{s:s}", "path", path));
}

static bool has_datastore_of(const json_t *report, const char *path)
{
	json_t *mountpoint;
	size_t i;

	json_array_foreach(json_object_get(report, "datastores"), i, mountpoint)
		if (below(path, json_string_value(mountpoint) ?: ""))
			return true;
	return false;
}

static int check_files_on(struct channel *c, const json_t *report, json_t *args)
{
	const char *host = js_string(report, "name");
	json_auto_t *result = NULL;
	const int r =
		query(c, "host.call",
		      json_pack("{s:s, s:s, s:O}", "host", host, "operation", "files", "arguments", args), &result);
	json_t *file;
	size_t i;

	json_array_foreach(json_object_get(result, "files"), i, file)
		if (!has_datastore_of(report, json_string_value(file) ?: ""))
			return err_set(&c->err, ERR_REFUSED,
				       "%s is not on a datastore of host %s; move it to one, or use hv on the host",
				       json_string_value(file), host);
	return r;
}

/* The operation goes to a host that has the VM's datastore, so the check must go there too. */
static int check_files_elsewhere(struct channel *c, const char *vmx, json_t *args)
{
	json_auto_t *status = NULL;
	const int r = query(c, "cluster.status", NULL, &status);
	json_t *report;
	size_t i;

	if (r)
		return r;
	json_array_foreach(json_object_get(status, "hosts"), i, report)
		if (has_datastore_of(report, vmx))
			return check_files_on(c, report, args);
	return err_set(&c->err, ERR_GONE, "no host that is online has the VM's datastore; check the cluster's hosts");
}

int check_vm_files(struct channel *c, const char *vm, json_t *settings)
{
	json_auto_t *args = json_pack("{s:s, s:O*}", "vm", vm, "settings", settings);
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(hostd_env(c->h));
	const struct vm_registration *found = vm_registry_find(registry, vm);
	const char *relative;
	int r;

	if (found && found->shared && !js_is(datastore_of(c, found->vmx, &relative), "state", "online"))
		return check_files_elsewhere(c, found->vmx, args);
	r = check_files(c, json_incref(args));
	/* A VM that only another host knows is on no datastore, so no client can have uploaded its .vmx. */
	return r == -ENOENT && settings ? 0 : r;
}

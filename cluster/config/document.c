/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What higher layers share between hosts: JSON files on the datastore. */
#include "cluster/private.h"

#define SETTLED_NS (2 * NS_PER_S) /* the times of files are in seconds */

/* The cache has, by path: a "stamp", "since" when the file has had it, and once that has settled, the "content". */
int document_read_cached(const char *path, json_t **content, struct err *err)
{
	static json_t *cache;
	const uint64_t stamp = vm_file_stamp(path) >> 1;
	const bool missing = !stamp && errno == ENOENT;
	const uint64_t now = clock_boot_ns();
	json_auto_t *before = shared_get(&cache);
	const json_t *known = json_object_get(before, path);
	const uint64_t since = stamp && stamp == js_number(known, "stamp") ? js_number(known, "since") : now;
	const bool settled = now > since + SETTLED_NS;
	json_t *after, *entry;
	int r;

	*content = settled ? json_incref(json_object_get(known, "content")) : NULL;
	if (*content)
		return 0;
	if (missing)
		return err_sys(err, ENOENT, "%s", path);
	r = vm_json_read(path, CLUSTER_VERSION, content, err);
	if (r)
		return r;
	after = json_copy(before) ?: json_object();
	entry = js_obj(after, path);
	js_u64(entry, "stamp", stamp);
	js_u64(entry, "since", since);
	if (settled)
		json_object_set(entry, "content", *content);
	shared_set(&cache, after);
	return 0;
}

static char *document_path(char path[PATH_MAX], const json_t *member, const char *name)
{
	return path_format(path, "%s/%s.json", js_string(member, "dir") ?: cluster_state.env->state_dir, name);
}

static int read_document(const char *name, bool for_edit, json_t **document, struct err *err)
{
	json_auto_t *member = shared_get(&cluster_state.member), *cached = NULL;
	char path[PATH_MAX];
	int r = member ? check_datastore(member, err) : 0;

	document_path(path, member, name);
	if (!r && for_edit)
		r = vm_json_read(path, CLUSTER_VERSION, document, err);
	else if (!r)
		r = document_read_cached(path, &cached, err);
	if (!r && cached)
		*document = json_deep_copy(cached);
	if (r != -ENOENT)
		return r;
	*document = json_pack("{s:i}", "version", CLUSTER_VERSION);
	return 0;
}

int cluster_document_read(const char *name, json_t **document, struct err *err)
{
	return read_document(name, false, document, err);
}

int cluster_document_edit(const char *name, int (*edit)(json_t *document, void *ctx, struct err *err), void *ctx,
			  struct err *err)
{
	static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
	json_auto_t *member = shared_get(&cluster_state.member), *document = NULL;
	LOCK_AUTO struct hv_lock *lock = NULL;
	char path[PATH_MAX];
	int r = member ? cluster_lock(member, name, NULL, &lock, err) : 0;

	if (r)
		return r;
	pthread_mutex_lock(&mutex);
	r = read_document(name, true, &document, err);
	if (!r)
		r = edit(document, ctx, err);
	if (!r)
		r = vm_json_write(document_path(path, member, name), document, err);
	pthread_mutex_unlock(&mutex);
	return r;
}

int cluster_try_lock(const char *name, struct hv_lock **lock, struct err *err)
{
	json_auto_t *member = shared_get(&cluster_state.member);
	const int r = member ? check_datastore(member, err) : 0;
	char path[PATH_MAX];

	path_format(path, "%s/%s", js_string(member, "dir") ?: cluster_state.env->state_dir, name);
	return r ? r : hv_lock_take(path, lock, err);
}

json_t *cluster_update_current_host(const json_t *document)
{
	json_t *entry;
	size_t i;

	json_array_foreach(json_object_get(document, "run"), i, entry)
		if (js_string(entry, "name") && js_string(entry, "phase") && !js_is(entry, "phase", "done") &&
		    !js_is(entry, "phase", "cancelled"))
			return entry;
	return NULL;
}

/* ---- documents belong to the site, and move with its settings ---- */

static const struct {
	const char *name;
	const char *of_hosts[2]; /* members that are void with other hosts */
} documents[] = {
	{ .name = CLUSTER_BACKUP_DOCUMENT },
	{ .name = CLUSTER_SCHEDULE_DOCUMENT },
	{ .name = CLUSTER_POWER_DOCUMENT },
	{ .name = "rehearsed" },
	{ .name = CLUSTER_UPDATE_DOCUMENT, .of_hosts = { "hosts", "run" } },
};

int document_copy_all(struct vm_call *c, const json_t *from, const json_t *to)
{
	for (size_t i = 0; i < ARRAY_LEN(documents); i++) {
		json_auto_t *document = NULL;
		char path[PATH_MAX];
		int r = vm_json_read(document_path(path, from, documents[i].name), CLUSTER_VERSION, &document, c->err);

		document_path(path, to, documents[i].name);
		if (r && r != -ENOENT)
			vm_warn(c, "the %s results are not carried over: %s", documents[i].name, c->err->msg);
		if (r) {
			(void)unlink(path);
			continue;
		}
		for (size_t k = 0; k < ARRAY_LEN(documents[i].of_hosts); k++)
			json_object_del(document, documents[i].of_hosts[k]);
		r = vm_json_write(path, document, c->err);
		if (r)
			return r;
	}
	return 0;
}

void document_remove_local(void)
{
	char path[PATH_MAX];

	for (size_t i = 0; i < ARRAY_LEN(documents); i++)
		(void)unlink(document_path(path, NULL, documents[i].name));
}

json_t *cluster_configuration(void)
{
	json_auto_t *member = shared_get(&cluster_state.member);
	json_t *config = json_deep_copy(json_object_get(member, "config"));

	json_object_set(config, "directory", json_object_get(member, "dir"));
	json_object_set(config, "host", json_object_get(member, "host"));
	return config;
}

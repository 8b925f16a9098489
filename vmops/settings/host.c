/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Reads and writes host.json. */
#include <fcntl.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "vmops/settings/private.h"

#define STATE_VERSION 1

static const struct codec_field network_fields[] = {
	CODEC_FIELD(struct vm_network, bridge, 0),	CODEC_FIELD(struct vm_network, trunk, 0),
	CODEC_FIELD(struct vm_network, vlan, 0),	CODEC_FIELD(struct vm_network, user, 0),
	CODEC_FIELD(struct vm_network, host_access, 0), CODEC_FIELD(struct vm_network, mtu, 0),
	CODEC_FIELD(struct vm_network, live, 0),	CODEC_FIELD(struct vm_network, allow_macs, 0),
};
const struct codec vm_network_codec = CODEC(struct vm_network, network_fields);

const struct vm_section vm_network_section = {
	.name = "networks",
	.noun = "network",
	.listing = "network list",
	.scope = VM_SCOPE_HOST,
	.codec = &vm_network_codec,
};
VM_REGISTER_SECTION(vm_network_section)

/* The device and the options can hold a CHAP secret. */
static const struct codec_field datastore_fields[] = {
	CODEC_FIELD(struct vm_datastore, name, 0),
	CODEC_FIELD(struct vm_datastore, device, CODEC_SECRET),
	CODEC_FIELD(struct vm_datastore, options, CODEC_SECRET),
	CODEC_FIELD(struct vm_datastore, mountpoint, 0),
	CODEC_FIELD(struct vm_datastore, uuid, 0),
	CODEC_FIELD(struct vm_datastore, esxi_used, CODEC_ALWAYS),
	CODEC_FIELD(struct vm_datastore, kind, 0),
	CODEC_FIELD(struct vm_datastore, renamed, 0),
	CODEC_FIELD(struct vm_datastore, adding, 0),
};
const struct codec vm_datastore_codec = CODEC(struct vm_datastore, datastore_fields);

/* A cluster's entry has a "kind" too. */
static enum vm_capability datastore_needs(const void *record)
{
	return vm_datastore_kind_of(record) == &vm_nfs_kind ? VM_CAP_NFS : VM_CAP_NONE;
}

const struct vm_section vm_datastore_section = {
	.name = "datastores",
	.noun = "datastore",
	.listing = "datastore list",
	.scope = VM_SCOPE_HOST,
	.codec = &vm_datastore_codec,
	.needs = datastore_needs,
};
VM_REGISTER_SECTION(vm_datastore_section)

static const struct codec_field host_fields[] = {
	CODEC_FIELD(struct vm_host_settings, networks, 0),
	CODEC_FIELD(struct vm_host_settings, datastores, 0),
	CODEC_FIELD(struct vm_host_settings, autostart, 0),
	CODEC_FIELD(struct vm_host_settings, adopted, 0),
	CODEC_FIELD(struct vm_host_settings, adopted_on_disk, 0),
	CODEC_FIELD(struct vm_host_settings, network_options, 0),
	CODEC_FIELD(struct vm_host_settings, interfaces, 0),
	CODEC_FIELD(struct vm_host_settings, pending_interfaces, 0),
	CODEC_FIELD(struct vm_host_settings, cluster_networks, 0),
	CODEC_FIELD(struct vm_host_settings, cluster_datastores, 0),
	CODEC_FIELD(struct vm_host_settings, former_datastores, 0),
	CODEC_FIELD(struct vm_host_settings, cluster_volumes, 0),
	CODEC_FIELD(struct vm_host_settings, cpu_model, 0),
	CODEC_FIELD(struct vm_host_settings, maintenance, 0),
	CODEC_FIELD(struct vm_host_settings, site_id, 0),
};
const struct codec vm_host_settings_codec = CODEC(struct vm_host_settings, host_fields);

static void drop_mount_option(json_t *entry, const char *option)
{
	char given[PATH_MAX], kept[PATH_MAX] = "", *rest = given;
	bool dropped = false;
	size_t len = 0;

	path_format(given, "%s", js_string(entry, "options") ?: "");
	for (const char *word; (word = strsep(&rest, ",")) != NULL;) {
		if (str_equal(word, option))
			dropped = true;
		else
			len += (size_t)snprintf(kept + len, sizeof(kept) - len, "%s%s", len ? "," : "", word);
	}
	if (dropped && len)
		js_str(entry, "options", kept);
	else if (dropped)
		json_object_del(entry, "options");
}

/* Releases up to 0.4.0 accept and store no_write_log. */
void vm_settings_migrate_datastores(json_t *owner)
{
	const char *name;
	json_t *entry;

	json_object_foreach(json_object_get(owner, "datastores"), name, entry)
		drop_mount_option(json_object_get(entry, "arguments") ?: entry, "no_write_log");
}

static int read_file(const struct vm_env *env, json_t **out, struct err *err)
{
	static const char *const sections[] = { "vms", "networks", "datastores", "memory" };
	json_auto_t *state = NULL;
	const int r = env->state_dir ? vm_state_file_read(env, VM_HOST_FILE, STATE_VERSION, &state, err) : -ENOENT;

	if (r && r != -ENOENT)
		return r;
	if (r)
		state = json_pack("{s:i}", "version", STATE_VERSION);
	for (size_t i = 0; i < ARRAY_LEN(sections); i++)
		if (!json_is_object(json_object_get(state, sections[i]) ?: js_obj(state, sections[i])))
			return err_set(err, ERR_CORRUPT,
				       "cannot read %s/%s: \"%s\" is not an object; correct or restore the file",
				       env->state_dir, VM_HOST_FILE, sections[i]);
	vm_registry_tidy_host(state);
	vm_settings_migrate_datastores(state);
	*out = json_incref(state);
	return 0;
}

static bool is_same_version(const struct stat *a, const struct stat *b)
{
	return a->st_dev == b->st_dev && a->st_ino == b->st_ino && a->st_size == b->st_size &&
	       a->st_ctim.tv_sec == b->st_ctim.tv_sec && a->st_ctim.tv_nsec == b->st_ctim.tv_nsec;
}

/* The file that was parsed stays open, so that its replacement cannot get its inode number. */
static json_t *read_cached(const struct vm_env *env)
{
	static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
	static json_t *state;
	static struct stat parsed;
	static int kept = -1;
	FD_AUTO int fd = env->state_dir ? vm_state_file_open(env, VM_HOST_FILE) : -1;
	struct stat now;
	json_t *current;

	if (fd < 0 || fstat(fd, &now))
		return NULL;
	pthread_mutex_lock(&mutex);
	if (!state || !is_same_version(&now, &parsed)) {
		json_decref(state);
		state = NULL;
		(void)read_file(env, &state, NULL);
		parsed = now;
		fd_close(&kept);
		kept = fd;
		fd = -1;
	}
	current = json_incref(state);
	pthread_mutex_unlock(&mutex);
	return current;
}

int vm_host_settings_read(const struct vm_env *env, struct vm_host_settings *host, struct err *err)
{
	json_auto_t *state = read_cached(env);
	const int r = state ? 0 : read_file(env, &state, err);

	codec_decode(&vm_host_settings_codec, state, host);
	return r;
}

struct vm_host_settings vm_host_settings(const struct vm_env *env)
{
	struct vm_host_settings host = { 0 };

	(void)vm_host_settings_read(env, &host, NULL);
	return host;
}

json_t *vm_host_networks(const struct vm_env *env)
{
	CODEC_AUTO struct vm_host_settings host = vm_host_settings(env);

	return json_copy(host.networks);
}

json_t *vm_host_datastores(const struct vm_env *env)
{
	CODEC_AUTO struct vm_host_settings host = vm_host_settings(env);

	return json_copy(host.datastores);
}

int vm_host_file_edit(struct vm_call *c, vm_settings_editor *edit, void *ctx)
{
	json_auto_t *state = NULL;
	FD_AUTO int lock = -1;
	int r = vm_make_private_dir(c->env->state_dir, c->err);

	if (r)
		return r;
	lock = open(c->env->state_dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (lock < 0 || flock(lock, LOCK_EX))
		return err_sys(c->err, errno, "cannot lock %s", c->env->state_dir);
	r = read_file(c->env, &state, c->err);
	if (!r)
		r = edit(c, state, ctx);
	if (r == VM_SETTINGS_UNCHANGED)
		return 0;
	if (r)
		return r;
	vm_registry_tidy_host(state);
	r = vm_state_file_write(c->env, VM_HOST_FILE, state, c->err);
	if (!r && c->result && vm_state_file_is_unsaved(c->env, VM_HOST_FILE))
		vm_warn(c, "the host cannot save its settings; free space on its system disk before it reboots");
	return r;
}

struct host_edit {
	int (*edit)(struct vm_call *c, struct vm_host_settings *host);
};

static int edit_record(struct vm_call *c, json_t *state, void *ctx)
{
	const struct host_edit *e = ctx;
	CODEC_AUTO struct vm_host_settings host = { 0 };
	json_auto_t *changed = NULL;
	int r;

	codec_decode(&vm_host_settings_codec, state, &host);
	r = e->edit ? e->edit(c, &host) : 0;
	if (r)
		return r;
	changed = codec_encode(&vm_host_settings_codec, &host);
	json_object_clear(state);
	return json_object_update(state, changed) ? err_set(c->err, ERR_NOMEM, "the host's settings") : 0;
}

int vm_host_settings_edit(struct vm_call *c, int (*edit)(struct vm_call *c, struct vm_host_settings *host))
{
	return vm_host_file_edit(c, edit_record, &(struct host_edit){ edit });
}

json_t *vm_host_settings_object(struct vm_host_settings *host, json_t **member)
{
	json_auto_t *created = json_object();

	if (!*member) {
		*member = created;
		codec_keep(&vm_host_settings_codec, host);
	}
	return *member;
}

void vm_host_settings_flush(const struct vm_env *env)
{
	if (vm_state_file_is_unsaved(env, VM_HOST_FILE))
		(void)vm_host_settings_edit(&(struct vm_call){ .env = env }, NULL);
}

bool vm_is_clustered(const struct vm_env *env)
{
	char path[PATH_MAX];

	return !access(path_format(path, "%s/" VM_CLUSTER_FILE, env->state_dir), F_OK);
}

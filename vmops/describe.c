/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Describes VMs from their files.  Each datastore is read by jobs of its own, and the last description of each VM is
 * kept for when its datastore is slow or unavailable.
 */
#include <fnmatch.h>
#include <linux/magic.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "common/clock.h"
#include "vmops/private.h"

#define MAX_JOBS 4u /* for each datastore */
#define VMS_PER_JOB 16u
#define SLOW_NS (NS_PER_S / 2)
#define DEADLINE_S 20u /* without progress; longer than a dead host's lease */

/* The VMs of one datastore. */
struct batch {
	struct vm_env env;
	unsigned flags;
	json_t *datastores, *running, *paths;
	_Atomic size_t next;
	_Atomic unsigned references;
	_Atomic uint64_t progress_ns;
	json_t *results; /* by path; protected by the mutex */
	struct vm_job *job[MAX_JOBS];
	struct err trouble;
};

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static json_t *cache;	/* by path */
static json_t *current; /* the paths whose cached description no known change has outdated */
static uint64_t expiries;

bool vm_remote_owner(const struct vm_env *env, const char *vmx, char *host, size_t size)
{
	struct vmfs_holder holder;
	char path[PATH_MAX];

	if (access(path_format(path, "%s.lck", vmx), F_OK) || mnt_file_holder(path, env->control_dirs, &holder, NULL) ||
	    holder.local || !holder.alive)
		return false;
	snprintf(host, size, "%s", holder.host);
	return true;
}

/* Only the datastore's daemon knows whether another host runs a VM that was not shut down. */
static bool is_owner_unknown(const struct vm_env *env, const struct hv_machine *m)
{
	struct vmfs_holder holder;
	char path[PATH_MAX];
	struct statfs fs;

	return !m->clean_shutdown && !statfs(path_format(path, "%s.lck", m->vmx_path), &fs) &&
	       fs.f_type == FUSE_SUPER_MAGIC && mnt_file_holder(path, env->control_dirs, &holder, NULL) == 1;
}

static void put_devices(json_t *out, const struct hv_machine *m)
{
	json_t *drives = js_arr(out, "drives"), *nics = js_arr(out, "nics");

	for (size_t i = 0; i < m->n_drives; i++) {
		const struct hv_drive *d = &m->drives[i];

		json_array_append_new(drives,
				      json_pack("{s:s, s:s, s:o, s:s, s:I}", "node", d->node, "kind",
						d->kind == HV_DRIVE_DISK ? "disk" : "cdrom", "file",
						d->file ? js_utf8(d->file) : json_null(), "mode",
						hv_disk_mode_to_str(d->mode), "bytes", (json_int_t)d->capacity_bytes));
		if (d->path)
			js_str(json_array_get(drives, i), "path", d->path);
	}
	for (const struct hv_nic *n = m->nics; n < m->nics + m->n_nics; n++) {
		json_t *mac = json_sprintf("%02x:%02x:%02x:%02x:%02x:%02x", n->mac[0], n->mac[1], n->mac[2], n->mac[3],
					   n->mac[4], n->mac[5]);

		json_array_append_new(nics, json_pack("{s:o, s:s, s:o, s:o, s:b}", "node",
						      json_sprintf("ethernet%u", n->index), "model",
						      hv_nic_model_to_str(n->model), "network", js_utf8(n->network),
						      "mac", mac, "connected", n->connected));
	}
}

static void put_machine(json_t *out, const struct hv_machine *m)
{
	char uuid[48];

	json_object_set_new(out, "name", js_utf8(m->name));
	js_u64(out, "cpus", m->cpus);
	js_u64(out, "memory_bytes", m->memory_mb * MIB);
	js_bool(out, "clean_shutdown", m->clean_shutdown);
	js_bool(out, "template", m->is_template);
	json_object_set_new(out, "guest_os", js_utf8(m->guest_os));
	js_str(out, "firmware", m->firmware == HV_FIRMWARE_EFI ? "efi" : "bios");
	hv_format_bios_uuid(m->uuid, uuid);
	if (m->has_uuid)
		js_str(out, "uuid", uuid);
	put_devices(out, m);
}

static void put_config(json_t *out, const struct dict *config)
{
	const char *key;

	for (size_t i = 0; (key = dict_name(config, i)) != NULL; i++)
		if (*key && !strcasestr(key, "password") && !str_ends_nocase(key, ".key"))
			json_object_set_new(out, key, js_utf8(dict_get(config, key) ?: ""));
}

/* By node: the files that settings name, whether or not they are connected. */
static void put_other_files(json_t *out, struct snap_store *store, const char *vmx, const struct dict *config)
{
	char node[PATH_MAX];
	const char *key;

	for (size_t i = 0; (key = dict_name(config, i)) != NULL; i++) {
		const bool names_file = !fnmatch("*.fileName", key, FNM_CASEFOLD) && *(dict_get(config, key) ?: "");
		MEM_AUTO char *path = names_file ? snap_resolve(store, vmx, dict_get(config, key)) : NULL;

		if (path && !strcasestr(path, "emptyBackingString"))
			json_object_set_new(out, path_format(node, "%.*s", (int)strcspn(key, "."), key),
					    json_pack("{s:o}", "path", js_utf8(path)));
	}
}

static int read_state(const struct vm_env *env, const struct hv_machine *m, json_t *out, struct err *err)
{
	enum hv_power power = HV_POWER_ON;
	char host[256];
	int r = 0;

	if (vm_remote_owner(env, m->vmx_path, host, sizeof(host)))
		json_object_set_new(out, "host", js_utf8(host));
	else
		r = hv_power_state(m, &power, err);
	js_str(out, "state", power == HV_POWER_OFF && is_owner_unknown(env, m) ? "unknown" : hv_power_to_str(power));
	return r;
}

/* A disk that cannot be read is an error only with DESCRIBE_VERIFY. */
static int read_disks(const struct batch *b, struct hv_machine *m, bool running, json_t *out, struct err *err)
{
	int r = 0;

	for (size_t i = 0; i < m->n_drives && !r; i++)
		if (m->drives[i].kind == HV_DRIVE_DISK)
			r = vm_datastore_error(b->datastores, m->drives[i].path, err);
	if (r && js_is(out, "state", "off"))
		js_str(out, "state", "inaccessible");
	if (!r) {
		r = b->flags & DESCRIBE_VERIFY && !running && !js_is(out, "state", "on") ? hv_machine_open_disks(m, err)
											 : -EBUSY;
		if (r == -EBUSY) /* in use by the VM or a backup */
			r = hv_machine_measure_disks(m, err);
		if (r && b->flags & DESCRIBE_VERIFY && !running)
			return r;
	}
	if (r)
		json_object_set_new(out, "error", js_utf8(err->msg));
	return 0;
}

static int read_vm(const struct batch *b, struct snap_store *store, const char *vmx, json_t *out, struct err *err)
{
	const bool running = json_object_get(b->running, vmx);
	MACHINE_AUTO struct hv_machine *m = NULL;
	DICT_AUTO struct dict *config = NULL;
	char moved[PATH_MAX];
	struct stat st;
	int r = hv_dict_read(vmx, &config, err);

	if (r == -ENOENT && vm_moved_to(store, vmx, moved)) {
		js_str(out, "vmx", vmx = moved);
		r = vm_datastore_error(b->datastores, vmx, err) ?: hv_dict_read(vmx, &config, err);
	}
	r = r ?: hv_machine_from_dict(config, vmx, store, &m, err);
	if (r)
		return running ? 0 : r;
	r = (running ? 0 : read_state(&b->env, m, out, err)) ?: read_disks(b, m, running, out, err);
	if (r)
		return r;
	put_machine(out, m);
	json_object_set_new(out, "annotation", json_string(dict_get(config, "annotation")));
	json_object_set_new(out, "instance_uuid", json_string(dict_get(config, "vc.uuid")));
	if (b->flags & DESCRIBE_CONFIG) {
		put_config(js_obj(out, "config"), config);
		js_u64(out, "modified", stat(vmx, &st) ? 0 : (uint64_t)st.st_mtime);
		put_other_files(js_obj(out, "device_files"), store, vmx, config);
	}
	return 0;
}

void vm_cache_forget(const char *vmx)
{
	pthread_mutex_lock(&mutex);
	json_object_del(cache, vmx);
	pthread_mutex_unlock(&mutex);
	vm_cache_expire(vmx);
}

void vm_cache_expire(const char *vmx)
{
	pthread_mutex_lock(&mutex);
	expiries++;
	if (vmx)
		json_object_del(current, vmx);
	else
		json_object_clear(current);
	pthread_mutex_unlock(&mutex);
}

/* With DESCRIBE_CURRENT, takes the result from the cache if that is possible. */
static bool use_cache(struct batch *b, const char *vmx, uint64_t *version)
{
	json_t *known;

	pthread_mutex_lock(&mutex);
	*version = expiries;
	known = b->flags & DESCRIBE_CURRENT && json_object_get(current, vmx) ? json_object_get(cache, vmx) : NULL;
	if (known && !js_string(known, "state") == !json_object_get(b->running, vmx))
		known = NULL;
	json_object_set_nocheck(b->results, vmx, known);
	pthread_mutex_unlock(&mutex);
	return known;
}

static int read_batch(void *ctx, struct err *err)
{
	struct snap_store *store = NULL;
	struct batch *b = ctx;
	const int failed = mnt_store_host(b->env.control_dirs, &store, err);

	for (const char *vmx; (vmx = json_string_value(json_array_get(b->paths, b->next++))) != NULL;) {
		uint64_t version;
		json_t *out;
		int r;

		if (use_cache(b, vmx, &version))
			continue;
		out = json_object();
		r = failed ?: vm_datastore_enter(b->datastores, vmx, err) ?: read_vm(b, store, vmx, out, err);
		if (r) {
			json_decref(out);
			out = json_pack("{s:s, s:o, s:o}", "state", r == -ENODEV ? "inaccessible" : "invalid", "error",
					js_utf8(err->msg), "failure", ctl_error_reply(err));
		}
		pthread_mutex_lock(&mutex);
		if (!r && b->flags & DESCRIBE_CACHED) {
			json_object_set_new(cache = cache ?: json_object(), vmx, json_deep_copy(out));
			if (version == expiries && !js_string(out, "error"))
				json_object_set(current = current ?: json_object(), vmx, json_true());
			else
				json_object_del(current, vmx);
		}
		json_object_set_new_nocheck(b->results, vmx, out);
		pthread_mutex_unlock(&mutex);
		b->progress_ns = clock_boot_ns();
	}
	snap_store_close(store);
	return 0;
}

static void batch_put(void *ctx)
{
	struct batch *b = ctx;

	if (--b->references)
		return;
	json_decref(b->datastores);
	json_decref(b->running);
	json_decref(b->paths);
	json_decref(b->results);
	mem_free(b);
}

static const char *first_path(const struct batch *b)
{
	return json_string_value(json_array_get(b->paths, 0));
}

static void start_batch(struct batch *b)
{
	b->progress_ns = clock_boot_ns();
	if (vm_datastore_error(b->datastores, first_path(b), &b->trouble))
		return;
	for (size_t i = 0; i < MAX_JOBS && i * VMS_PER_JOB < json_array_size(b->paths); i++) {
		b->references++;
		(void)vm_job_start(&b->env, read_batch, batch_put, b, &b->job[i], &b->trouble);
	}
}

static bool is_rest_cached(const struct batch *b)
{
	bool all = b->flags & DESCRIBE_CACHED;
	json_t *path;
	size_t i;

	pthread_mutex_lock(&mutex);
	json_array_foreach(b->paths, i, path)
		all &= json_object_get(b->results, json_string_value(path)) ||
		       json_object_get(cache, json_string_value(path));
	pthread_mutex_unlock(&mutex);
	return all;
}

static bool has_stalled(struct batch *b)
{
	const uint64_t last = b->progress_ns, idle = clock_boot_ns() - last;

	if (idle < SLOW_NS)
		return false;
	if (idle > DEADLINE_S * NS_PER_S)
		return err_set(&b->trouble, ERR_GONE,
			       "the VM's files gave no answer in %u seconds; see 'hv datastore list'", DEADLINE_S);
	return vm_datastore_check(&b->env, first_path(b), &b->trouble) || is_rest_cached(b);
}

static void finish_batch(struct batch *b)
{
	bool stalled = false;

	for (size_t i = 0; i < MAX_JOBS && b->job[i]; i++) {
		while (!stalled && !vm_job_wait(b->job[i], 100))
			stalled = has_stalled(b);
		vm_job_give_up(b->job[i]);
		vm_job_put(b->job[i]);
	}
	b->next = json_array_size(b->paths);
}

/* For a VM that was not read.  It may have been started or stopped since the cached description. */
static json_t *substitute(const struct batch *b, const char *vmx)
{
	json_t *out = json_deep_copy(json_object_get(cache, vmx)) ?: json_object();

	json_object_del(out, "host");
	js_bool(out, "stale", true);
	if (b->trouble.cause) {
		js_str(out, "state", "inaccessible");
		js_str(out, "error", b->trouble.msg);
	} else if (!js_is(out, "state", "off") && !js_is(out, "state", "suspended")) {
		js_str(out, "state", "unknown");
	}
	return out;
}

static void merge(const struct batch *b, const char *vmx, json_t *status, json_t *machine)
{
	json_auto_t *files = NULL;

	pthread_mutex_lock(&mutex);
	files = json_deep_copy(json_object_get(b->results, vmx)) ?: substitute(b, vmx);
	pthread_mutex_unlock(&mutex);
	if (status)
		json_object_del(files, "state");
	json_object_update_missing(machine, status);
	json_object_update(machine, files);
}

void vm_describe(const struct vm_env *env, json_t *machines, const json_t *paths, const json_t *running, unsigned flags)
{
	const size_t n = json_array_size(paths);
	json_auto_t *datastores = vm_datastore_survey(env, NULL), *index = json_object();
	MEM_AUTO struct batch **batches = mem_calloc(n + 1, sizeof(*batches)),
			      **of_vm = mem_calloc(n + 1, sizeof(*of_vm));
	size_t n_batches = 0;

	for (size_t i = 0; batches && of_vm && i < n; i++) {
		const char *key = vm_datastore_of(datastores, json_string_value(json_array_get(paths, i))) ?: "";
		struct batch *b = json_object_get(index, key) ? batches[js_number(index, key)] : mem_alloc(sizeof(*b));

		if (b && !json_object_get(index, key)) {
			*b = (struct batch){ .env = *env,
					     .flags = flags,
					     .datastores = json_incref(datastores),
					     .running = json_copy((json_t *)running),
					     .paths = json_array(),
					     .references = 1,
					     .results = json_object() };
			json_object_set_new_nocheck(index, key, json_integer((json_int_t)n_batches));
			batches[n_batches++] = b;
		}
		of_vm[i] = b;
		if (b)
			json_array_append(b->paths, json_array_get(paths, i));
	}
	for (size_t i = 0; i < n_batches; i++)
		start_batch(batches[i]);
	for (size_t i = 0; i < n_batches; i++)
		finish_batch(batches[i]);
	for (size_t i = 0; i < n; i++) {
		const char *vmx = json_string_value(json_array_get(paths, i));

		if (of_vm && of_vm[i])
			merge(of_vm[i], vmx, json_object_get(running, vmx), json_array_get(machines, i));
		else
			js_str(json_array_get(machines, i), "state", "unknown");
	}
	while (n_batches)
		batch_put(batches[--n_batches]);
}

void vm_cache_refresh(const struct vm_env *env, bool all)
{
	json_auto_t *state = host_state_current(env), *machines = json_array(), *paths = json_array(), *running = NULL;
	const char *name;
	json_t *entry;

	pthread_mutex_lock(&mutex);
	json_object_foreach(json_object_get(state, "vms"), name, entry)
		if ((all || !json_object_get(cache, js_string(entry, "vmx"))) &&
		    !json_array_append(paths, json_object_get(entry, "vmx")))
			json_array_append_new(machines, json_object());
	pthread_mutex_unlock(&mutex);
	if (json_array_size(paths))
		vm_describe(env, machines, paths, running = vm_running(env), DESCRIBE_CACHED);
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Methods that power, create and move VMs. */
#include <pthread.h>
#include <stdlib.h>

#include "api/vim/trees.h"
#include "api/vim/vm/locator.h"

int vim_wrong_power_state(struct vim_call *v, const json_t *vm)
{
	return vim_fail(v, DATA("InvalidPowerState", STR("existingState", vim_power_state(vm))),
			"%s is not possible while the VM is %s", v->method->name, js_string(vm, "state"));
}

/* Runs an operation on the call's VM, or on the VM of its snapshot.  Steals @args. */
int vim_vm_operation(struct vim_call *v, const char *operation, json_t *args, json_t **result)
{
	const json_t *vm = json_object_get(v->self.data, "#vm") ?: v->self.data;
	json_auto_t *all = vim_vm_args(vm, args);

	if (v->method->power_states && !vim_has_word(v->method->power_states, js_string(vm, "state")))
		return vim_wrong_power_state(v, vm);
	return client_call(v->client, operation, json_incref(all), result);
}

int vim_do_vm_operation(struct vim_call *v)
{
	return vim_vm_operation(v, v->method->operation, json_loads(v->method->arguments ?: "{}", 0, NULL), NULL);
}

/* A request to a guest without Tools or an agent could be ignored, and the caller would never know. */
int vim_do_guest_power(struct vim_call *v)
{
	if (vm_state_of(v->self.data) == VM_STATE_ON && !vm_guest_service(v->self.data))
		return vim_fail(v, EMPTY("ToolsUnavailable"),
				"%s needs VMware Tools or the guest agent; install one in the guest", v->method->name);
	return vim_do_vm_operation(v);
}

static int optional(struct vim_call *v, const json_t *spec, const char *name, const char *type, struct object *o)
{
	*o = (struct object){ 0 };
	return vim_arg(spec, name) ? vim_object_need(v, vim_arg(spec, name), type, o) : 0;
}

int vim_read_place(struct vim_call *v, const json_t *spec, struct vim_place *p)
{
	struct object host, datastore;
	int r = vim_arg(spec, "pool") ? vim_tree_path(v, &vim_pool_tree, vim_arg(spec, "pool"), &p->pool) : 0;

	if (!r)
		r = optional(v, spec, "host", "HostSystem", &host);
	if (!r)
		r = optional(v, spec, "datastore", "Datastore", &datastore);
	if (r)
		return r;
	if (host.data && vim_is_clustered(v))
		p->host = js_string(host.data, "name");
	if (datastore.data)
		p->dir = vim_keep(v, json_sprintf("[%s]", vim_datastore_argument(datastore.data)));
	return vim_arg(spec, "folder") ? vim_tree_path(v, &vim_folder_tree, vim_arg(spec, "folder"), &p->folder) : 0;
}

int vim_do_power_on(struct vim_call *v)
{
	struct vim_place p = { 0 };
	int r;

	if (vm_state_of(v->self.data) == VM_STATE_PAUSED)
		return vim_vm_operation(v, "resume", NULL, NULL);
	r = vim_read_place(v, v->args, &p);
	if (r)
		return r;
	return vim_vm_operation(v, "start", DATA(NULL, STR("host", p.host)), NULL);
}

int vim_do_mark_as_vm(struct vim_call *v)
{
	struct vim_place p = { 0 };
	int r = vim_read_place(v, v->args, &p);

	if (!r && js_flag(v->self.data, "template"))
		r = vim_tree_put(v, &vim_pool_tree, v->self.data, p.pool);
	return r ? r : vim_do_vm_operation(v);
}

static int set_home(struct vim_call *v, const char *host)
{
	if (!host || js_is(v->self.data, "home", host))
		return 0;
	return vim_call(v, "cluster.home",
			json_pack("{s:s, s:[s]}", "name", host, "vms", js_string(v->self.data, "uid")));
}

/* Turns the refusal of a name into DuplicateName, and leaves out advice about options of hv. */
static int explain_conflict(struct vim_call *v, const char *name)
{
	struct err cause = v->client->err;
	char *advice = strchr(cause.msg, ';');
	int r = 0;

	vim_forget(v);
	if (name)
		r = vim_check_name_is_free(v, text_of(vim_keep(v, vim_escape(name))), NULL);
	if (r)
		return r;
	if (advice && strstr(advice, "--name")) {
		*advice = '\0';
		return err_set(&v->client->err, cause.cause, "%s; give the VM another name", cause.msg);
	}
	v->client->err = cause;
	return -cause.errnum;
}

int vim_add_vm(struct vim_call *v, const char *operation, json_t *args, const struct vim_place *p)
{
	json_auto_t *added = NULL;
	char id[PATH_MAX];
	int r;

	if (p->folder && *p->folder)
		js_str(args, "folder", p->folder);
	if (p->pool && *p->pool)
		js_str(args, "pool", p->pool);
	vim_keep(v, args);
	if (p->host && js_flag(v->client->identity, "owner"))
		return err_set(&v->client->err, ERR_NOT_PERMITTED, "an owner cannot choose a host; leave it out");
	r = client_call(v->client, operation, json_incref(args), &added);
	if (r == -EEXIST || r == -EINVAL)
		return explain_conflict(v, r == -EEXIST ? js_string(args, "name") : NULL);
	if (r)
		return r;
	v->self.data = vim_query(v, "status", DATA(NULL, STR("vm", js_string(added, "uid"))));
	if (!v->self.data)
		return -EIO;
	v->result = vim_ref("VirtualMachine", path_format(id, "%u", (unsigned)js_number(added, "id")));
	r = set_home(v, p->host);
	if (r)
		err_wrap(&v->client->err, "the VM was added, but not assigned to host %s", p->host);
	return r;
}

int vim_delete_on_failure(struct vim_call *v, int r)
{
	const struct err cause = v->client->err;

	if (r) {
		(void)vim_vm_operation(v, "delete", NULL, NULL);
		v->client->err = cause;
	}
	return r;
}

int vim_check_name_is_free(struct vim_call *v, const char *name, const json_t *own)
{
	char plain[PATH_MAX];
	const json_t *other =
		js_is(own, "name", vim_unescape(name, plain)) ? NULL : vim_find_named(vim_all_vms(v), plain);

	if (!other || js_number(other, "id") == js_number(own, "id"))
		return 0;
	return vim_fail(v, DATA("DuplicateName", STR("name", name), VAL("object", vim_ref_to("VirtualMachine", other))),
			"a VM named \"%s\" exists; choose another name", plain);
}

static bool is_absent(void *call, const char *dir)
{
	struct vim_call *v = call;

	return !vim_try_query(v, "file.list", DATA(NULL, STR("path", dir))) && v->client->err.errnum != ENOTDIR;
}

static bool has_no_vm(void *call, const char *dir)
{
	struct vim_call *v = call;
	const json_t *listing = vim_try_query(v, "file.list", DATA(NULL, STR("path", dir)));
	json_t *file;

	EACH(file, json_object_get(listing, "files"))
		if (vm_is_config(js_string(file, "name")))
			return false;
	return listing || v->client->err.errnum != ENOTDIR;
}

int vim_free_vmx_path(struct vim_call *v, const char *path, const char *name, bool reuse, char vmx[PATH_MAX])
{
	char stem[PATH_MAX], wanted[PATH_MAX], dir[PATH_MAX];
	int r;

	path_format(wanted, "%.*s %s", (int)strcspn(path, "]") + 1, path, vm_file_stem(name, stem));
	r = vm_directory_choose(wanted, reuse ? has_no_vm : is_absent, v, dir, &v->client->err);
	path_format(vmx, "%s/%s.vmx", dir, stem);
	return r;
}

/* The method is one of a folder or of a pool, and has the other as a parameter. */
static int read_new_place(struct vim_call *v, struct vim_place *p)
{
	const int r = vim_read_place(v, v->args, p);

	if (r)
		return r;
	if (vim_type_is(v->self.type->name, "ResourcePool"))
		return vim_tree_path(v, &vim_pool_tree, vim_arg(v->args, "_this"), &p->pool);
	return vim_tree_path(v, &vim_folder_tree, vim_arg(v->args, "_this"), &p->folder);
}

int vim_create_vm(struct vim_call *v, json_t *spec, json_t *files)
{
	const char *given = vim_arg_text(spec, "files.vmPathName") ?: "", *below = strchrnul(given, ']');
	char name[PATH_MAX], stem[PATH_MAX], vmx[PATH_MAX];
	json_t *rest = vim_keep(v, json_copy(spec)), *args;
	const int64_t memory_mb = vim_arg_number(spec, "memoryMB", 0);
	struct vim_place p = { 0 };
	int r = vim_only(v, vim_arg(spec, "files"), "vmPathName");

	if (!r)
		r = read_new_place(v, &p);
	if (r)
		return r;
	if (!*vim_unescape(vim_arg_text(spec, "name") ?: "", name) || !*below)
		return vim_invalid(v, *below ? "config.name" : "config.files.vmPathName");
	if (!below[strspn(below, "] ")])
		r = vim_free_vmx_path(v, given, name, false, vmx);
	else if (str_ends_nocase(given, ".vmx"))
		path_format(vmx, "%s", given);
	else
		path_format(vmx, "%s%s%s.vmx", given, str_ends_nocase(given, "/") ? "" : "/", vm_file_stem(name, stem));
	json_object_del(rest, "files");
	if (!r)
		r = vim_check_name_is_free(v, vim_arg_text(spec, "name"), NULL);
	if (r)
		return r;
	args = DATA(NULL, STR("name", strchr(name, '/') ? vm_file_stem(name, stem) : name),
		    VAL("dir", json_stringn(given, (size_t)(below - given) + 1)), STR("path", vmx),
		    BOOL("register", true), BOOL("incomplete", files));
	/* A quota may have less left than the default. */
	if (memory_mb > 0)
		js_u64(args, "memory", (uint64_t)memory_mb);
	r = vim_add_vm(v, "create", args, &p);
	if (r)
		return r;
	return vim_delete_on_failure(v, vim_reconfigure(v, rest, true, files));
}

int vim_do_create(struct vim_call *v)
{
	return vim_create_vm(v, vim_arg(v->args, "config"), NULL);
}

static int set_name(struct vim_call *v, const char *name)
{
	return vim_vm_operation(v, "set", json_pack("{s:{s:s}}", "settings", "displayName", name), NULL);
}

int vim_do_register(struct vim_call *v)
{
	char text[PATH_MAX];
	const char *name = *vim_unescape(vim_arg_text(v->args, "name") ?: "", text) ? text : NULL;
	struct vim_place p = { 0 };
	int r = read_new_place(v, &p);

	if (!r)
		r = vim_add_vm(v, "register", DATA(NULL, STR("vm", vim_arg_text(v->args, "path")), STR("name", name)),
			       &p);
	if (r)
		return r;
	r = !name || js_is(v->self.data, "name", name) ? 0 : set_name(v, name);
	if (!r && vim_arg_flag(v->args, "asTemplate") && !js_flag(v->self.data, "template"))
		r = vim_vm_operation(v, "template", NULL, NULL);
	return r;
}

/* Waits for the turn of the VM @id, or ends it. */
static void take_turn(const char *id, bool take)
{
	static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
	static pthread_cond_t ended = PTHREAD_COND_INITIALIZER;
	static json_t *busy;

	pthread_mutex_lock(&mutex);
	busy = busy ?: json_object();
	while (take && json_object_get(busy, id))
		pthread_cond_wait(&ended, &mutex);
	if (take)
		json_object_set(busy, id, json_true());
	else if (!json_object_del(busy, id))
		pthread_cond_broadcast(&ended);
	pthread_mutex_unlock(&mutex);
}

/* Each is planned from the result of the one before.  "set" refuses a plan that another host has overtaken. */
int vim_do_reconfigure(struct vim_call *v)
{
	int r;

	take_turn(vim_arg_text(v->args, "_this"), true);
	vim_forget(v);
	r = vim_object_need(v, vim_arg(v->args, "_this"), "VirtualMachine", &v->self);
	if (!r)
		r = vim_reconfigure(v, vim_arg(v->args, "spec"), false, NULL);
	take_turn(vim_arg_text(v->args, "_this"), false);
	return r;
}

int vim_do_rename(struct vim_call *v)
{
	char name[PATH_MAX];
	int r;

	if (!*vim_unescape(vim_arg_text(v->args, "newName") ?: "", name))
		return vim_invalid(v, "newName");
	r = vim_check_name_is_free(v, vim_arg_text(v->args, "newName"), v->self.data);
	if (r)
		return r;
	return set_name(v, name);
}

int vim_do_upgrade(struct vim_call *v)
{
	const char *given = vim_arg_text(v->args, "version") ?: "";
	const int now = vim_vm_hardware_version(v, v->self.data);
	const int64_t wanted = !*given				? DEFAULT_HARDWARE
			       : strncmp(given, "vmx-", 4) == 0 ? number_or(given + 4, 0)
								: 0;

	if (wanted < 3 || wanted > NEWEST_HARDWARE)
		return vim_invalid(v, "version");
	if (wanted <= now)
		return vim_fail(v, EMPTY("AlreadyUpgraded"), "the VM already has hardware version %d", now);
	return vim_vm_operation(
		v, "set", json_pack("{s:{s:o}}", "settings", "virtualHW.version", json_sprintf("%d", (int)wanted)),
		NULL);
}

static bool is_stored_on(struct vim_call *v, const char *path, const char *dir)
{
	const json_t *datastore = vim_datastore_of(v, dir);

	return datastore && js_is(vim_datastore_of(v, path), "moid", js_string(datastore, "moid"));
}

int vim_read_locator(struct vim_call *v, const json_t *devices, const json_t *locator, const json_t **disk,
		     struct object *datastore)
{
	const int r = vim_object_need(v, vim_arg(locator, "datastore"), "Datastore", datastore);

	*disk = vim_find_device(devices, vim_arg_number(locator, "diskId", 0));
	if (r)
		return r;
	return js_is(*disk, "#type", "VirtualDisk") ? 0 : vim_invalid(v, "diskId");
}

/* Adds the directory of each disk that has a locator to @dirs, by node. */
static int read_locators(struct vim_call *v, const json_t *spec, json_t *dirs)
{
	json_auto_t *devices = vim_arg(spec, "disk") ? vim_vm_devices(v, v->self.data) : NULL;
	json_t *locator;

	EACH(locator, vim_arg_list(spec, "disk")) {
		const json_t *disk;
		struct object datastore;
		int r = vim_only(v, locator, "diskId datastore");

		if (!r)
			r = vim_read_locator(v, devices, locator, &disk, &datastore);
		if (r)
			return r;
		json_object_set_new(dirs, js_string(disk, "#node"),
				    json_sprintf("[%s]", vim_datastore_argument(datastore.data)));
	}
	return 0;
}

/* One move for each datastore.  A disk without a locator goes to @home, which may be NULL. */
static int relocate_files(struct vim_call *v, const json_t *spec, const json_t *home)
{
	json_auto_t *dirs = json_object(), *moves = json_object();
	const json_t *vm = v->self.data;
	const bool moves_config = home && !is_stored_on(v, js_string(vm, "vmx"), text_of(home));
	int r = read_locators(v, spec, dirs);
	bool is_whole = true;
	const char *dir;
	json_t *drive, *nodes;

	EACH(drive, json_object_get(vm, "drives")) {
		if (!js_is(drive, "kind", "disk"))
			continue;
		dir = js_string(dirs, js_string(drive, "node")) ?: json_string_value(home);
		is_whole &= str_equal(dir, json_string_value(home));
		if (dir && !is_stored_on(v, js_string(drive, "path"), dir))
			json_array_append(json_object_get(moves, dir) ?: js_arr(moves, dir),
					  json_object_get(drive, "node"));
	}
	if (moves_config && !json_object_get(moves, text_of(home)))
		js_arr(moves, text_of(home));
	json_object_foreach(moves, dir, nodes) {
		json_auto_t *args = DATA(NULL, STR("dir", dir));
		const bool with_config = moves_config && str_equal(dir, text_of(home));

		if (!is_whole || !with_config) {
			json_object_set(args, "disks", nodes);
			js_bool(args, "with_config", with_config);
		}
		if (!r)
			r = vim_vm_operation(v, "move", json_incref(args), NULL);
	}
	return r;
}

static int relocate(struct vim_call *v, const json_t *spec)
{
	const json_t *vm = v->self.data;
	struct vim_place p = { 0 };
	int r = vim_read_place(v, spec, &p);

	if (!r)
		r = relocate_files(v, spec, p.dir);
	if (!r && p.host && !js_is(vm, "host", p.host) && strcmp(vim_power_state(vm), "poweredOn") == 0)
		r = vim_vm_operation(v, "migrate", DATA(NULL, STR("host", p.host)), NULL);
	if (!r)
		r = set_home(v, p.host);
	if (!r)
		r = vim_tree_put(v, &vim_folder_tree, vm, p.folder);
	if (!r)
		r = vim_tree_put(v, &vim_pool_tree, vm, p.pool);
	return r;
}

int vim_do_migrate(struct vim_call *v)
{
	if (vim_arg(v->args, "state") && !vim_arg_is(v->args, "state", vim_power_state(v->self.data)))
		return vim_wrong_power_state(v, v->self.data);
	return relocate(v, v->args);
}

int vim_do_relocate(struct vim_call *v)
{
	int r = vim_only(v, vim_arg(v->args, "spec"), "folder datastore pool host disk");

	if (r)
		return r;
	return relocate(v, vim_arg(v->args, "spec"));
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Methods that power, create, clone and move VMs. */
#include <pthread.h>

#include "api/vim/vim.h"

static int wrong_power_state(struct vim_call *v, const json_t *vm)
{
	return vim_fail(v, DATA("InvalidPowerState", STR("existingState", power_state(vm))),
			"%s is not possible while the VM is %s", v->method->name, js_string(vm, "state"));
}

/* Runs an operation on the call's VM, or on the VM of its snapshot.  Steals @args. */
int vm_operation(struct vim_call *v, const char *operation, json_t *args, json_t **result)
{
	const json_t *vm = json_object_get(v->self.data, "#vm") ?: v->self.data;
	json_auto_t *all = vm_args(vm, args);

	if (v->method->power_states && !has_word(v->method->power_states, js_string(vm, "state")))
		return wrong_power_state(v, vm);
	return client_call(v->client, operation, json_incref(all), result);
}

int do_vm_operation(struct vim_call *v)
{
	return vm_operation(v, v->method->operation, json_loads(v->method->arguments ?: "{}", 0, NULL), NULL);
}

struct place {
	const char *host; /* NULL: not given, or there is no cluster */
	json_t *dir;	  /* "[DATASTORE]" or NULL; borrowed */
};

static int optional(struct vim_call *v, const json_t *spec, const char *name, const char *type, struct object *o)
{
	*o = (struct object){ 0 };
	return arg(spec, name) ? object_need(v, arg(spec, name), type, o) : 0;
}

static int read_place(struct vim_call *v, const json_t *spec, struct place *p)
{
	struct object pool, host, datastore;
	int r = optional(v, spec, "pool", "ResourcePool", &pool) ?: optional(v, spec, "host", "HostSystem", &host);

	if (r || (r = optional(v, spec, "datastore", "Datastore", &datastore)))
		return r;
	p->host = host.data && is_clustered(v) ? js_string(host.data, "name") : NULL;
	p->dir = datastore.data ? keep(v, json_sprintf("[%s]", js_string(datastore.data, "name"))) : NULL;
	return !arg(spec, "folder") || arg_is(spec, "folder", ID_VM_FOLDER) ? 0 : vim_invalid(v, "folder");
}

int do_power_on(struct vim_call *v)
{
	struct place p = { 0 };

	if (js_is(v->self.data, "state", "paused"))
		return vm_operation(v, "resume", NULL, NULL);
	return read_place(v, v->args, &p) ?: vm_operation(v, "start", DATA(NULL, STR("host", p.host)), NULL);
}

/* Runs an operation that registers a VM, which becomes the subject and the result of the call. */
static int add_vm(struct vim_call *v, const char *operation, json_t *args)
{
	json_auto_t *added = NULL;
	int r = client_call(v->client, operation, args, &added);
	char id[PATH_MAX];

	if (r || !(v->self.data = query(v, "status", DATA(NULL, STR("vm", js_string(added, "name"))))))
		return r ?: -EIO;
	v->result = vim_ref("VirtualMachine", path_format(id, "%u", (unsigned)js_number(added, "id")));
	return 0;
}

static int configure_or_delete(struct vim_call *v, const json_t *spec, bool is_new)
{
	const int r = reconfigure(v, spec, is_new);
	const struct err cause = v->client->err;

	if (r) {
		(void)vm_operation(v, "delete", NULL, NULL);
		v->client->err = cause;
	}
	return r;
}

/* A VM is always in DIRECTORY/NAME/NAME.vmx.  Cuts @path, which may name any part of that, down to DIRECTORY. */
static bool parent_directory(char *path, const char *name)
{

	const size_t n = strlen(path);
	char tail[PATH_MAX];
	const size_t lengths[] = { strlen(path_format(tail, "%s/%s.vmx", name, name)), strlen(name) + 1, strlen(name) };

	for (size_t i = 0; i < ARRAY_LEN(lengths); i++) {
		const size_t k = lengths[i];

		if (n > k + 1 && strncmp(path + n - k, tail, k) == 0 &&
		    (strchr("]/", path[n - k - 1]) || strncmp(path + n - k - 2, "] ", 2) == 0)) {
			path[n - k] = '\0';
			return true;
		}
	}
	return str_ends_nocase(path, "]") || str_ends_nocase(path, "] ");
}

static int check_folder(struct vim_call *v)
{
	struct place p;

	return strcmp(v->self.id, ID_VM_FOLDER) ? vim_unsupported(v, "VMs in this folder") : read_place(v, v->args, &p);
}

int do_create(struct vim_call *v)
{
	json_t *spec = arg(v->args, "config");
	char name[PATH_MAX], dir[PATH_MAX];
	int r = check_folder(v) ?: vim_only(v, arg(spec, "files"), "vmPathName");

	if (r || !vim_unescape(arg_text(spec, "name"), name))
		return r ?: vim_invalid(v, "config.name");
	if (!parent_directory(path_format(dir, "%s", arg_text(spec, "files.vmPathName") ?: ""), name))
		return vim_unsupported(v, "a vmPathName other than [DATASTORE] or [DATASTORE] .../NAME/NAME.vmx");
	json_object_del(spec, "files");
	return add_vm(v, "create", DATA(NULL, STR("name", name), STR("dir", dir), BOOL("register", true)))
		       ?: configure_or_delete(v, spec, true);
}

static int set_name(struct vim_call *v, const char *name)
{
	return vm_operation(v, "set", json_pack("{s:{s:s}}", "settings", "displayName", name), NULL);
}

int do_register(struct vim_call *v)
{
	char text[PATH_MAX];
	const char *name = *vim_unescape(arg_text(v->args, "name") ?: "", text) ? text : NULL;
	const int r =
		check_folder(v)
			?: add_vm(v, "register", DATA(NULL, STR("vm", arg_text(v->args, "path")), STR("name", name)));

	return r || !name || js_is(v->self.data, "name", name) ? r : set_name(v, name);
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
int do_reconfigure(struct vim_call *v)
{
	json_t *before = v->cache;
	int r;

	take_turn(arg_text(v->args, "_this"), true);
	v->cache = json_object();
	keep(v, before);
	r = object_need(v, arg(v->args, "_this"), "VirtualMachine", &v->self)
		    ?: reconfigure(v, arg(v->args, "spec"), false);
	take_turn(arg_text(v->args, "_this"), false);
	return r;
}

int do_rename(struct vim_call *v)
{
	char name[PATH_MAX];

	return *vim_unescape(arg_text(v->args, "newName") ?: "", name) ? set_name(v, name) : vim_invalid(v, "newName");
}

int do_clone(struct vim_call *v)
{
	const json_t *spec = arg(v->args, "spec"), *location = arg(spec, "location");
	const bool linked =
		has_word("createNewChildDiskBacking moveChildMostDiskBacking", arg_text(location, "diskMoveType"));
	json_t *snapshot = NULL, *args;
	struct place p = { 0 };
	char name[PATH_MAX];
	int r = vim_only(v, spec, "location config powerOn snapshot")
			?: vim_only(v, location, "folder datastore pool host diskMoveType deviceChange");

	r = r ?: read_place(v, v->args, &p) ?: read_place(v, location, &p) ?: snapshot_of_vm(v, arg(spec, "snapshot"), &snapshot);
	if (r)
		return r;
	args = DATA(NULL, STR("name", vim_unescape(arg_text(v->args, "name"), name)), VAL("dir", json_incref(p.dir)),
		    BOOL("linked", linked), VAL("snapshot", json_incref(arg(snapshot, "id"))), BOOL("register", true));
	r = add_vm(v, "clone", vm_args(v->self.data, args));
	args = keep(v, json_deep_copy(arg(spec, "config")) ?: json_object());
	json_array_extend(arg_list(args, "deviceChange") ?: js_arr(args, "deviceChange"),
			  arg_list(location, "deviceChange"));
	r = r ?: configure_or_delete(v, args, false);
	return r || !arg_flag(spec, "powerOn") ? r : vm_operation(v, "start", DATA(NULL, STR("host", p.host)), NULL);
}

static bool is_stored_on(const json_t *vm, const char *dir)
{
	json_t *d;

	EACH(d, json_object_get(vm, "drives"))
		if (js_is(d, "kind", "disk") && strncmp(js_string(d, "path") ?: "", dir, strlen(dir)) != 0)
			return false;
	return strncmp(js_string(vm, "vmx"), dir, strlen(dir)) == 0;
}

static int relocate(struct vim_call *v, const json_t *spec)
{
	const json_t *vm = v->self.data;
	struct place p = { 0 };
	int r = read_place(v, spec, &p);
	const bool migrates = p.host && !js_is(vm, "host", p.host);

	/* A VM that is off belongs to no host. */
	if (migrates && strcmp(power_state(vm), "poweredOn") != 0)
		return wrong_power_state(v, vm);
	if (!r && p.dir && !is_stored_on(vm, text_of(p.dir)))
		r = vm_operation(v, "move", DATA(NULL, VAL("dir", json_incref(p.dir))), NULL);
	return r || !migrates ? r : vm_operation(v, "migrate", DATA(NULL, STR("host", p.host)), NULL);
}

int do_migrate(struct vim_call *v)
{
	if (arg(v->args, "state") && !arg_is(v->args, "state", power_state(v->self.data)))
		return wrong_power_state(v, v->self.data);
	return relocate(v, v->args);
}

int do_relocate(struct vim_call *v)
{
	return vim_only(v, arg(v->args, "spec"), "folder datastore pool host") ?: relocate(v, arg(v->args, "spec"));
}

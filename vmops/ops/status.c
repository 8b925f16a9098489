/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Describes VMs: list, status and top. */
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "vmops/private.h"

#define AGENT_TIMEOUT_MS 10000
#define LOG_BYTES (64u << 10)

static void put_registration(json_t *out, const json_t *state, const char *name)
{
	if (!name)
		return;
	js_str(out, "registered", name);
	json_object_update_missing(out, json_object_get(json_object_get(state, "vms"), name));
}

static json_t *ask_supervisor(struct vm_call *c)
{
	json_t *status = vm_supervisor_status(c->env, c->vmx), *fresh;
	json_auto_t *args = json_pack("{s:b}", "guest", true);
	CTL_AUTO struct ctl_client *sv = NULL;
	char path[PATH_MAX];

	if (!js_flag(c->args, "guest") || !js_is(status, "state", "on") ||
	    ctl_connect_within(run_path(path, c->env, c->vmx, "control"), AGENT_TIMEOUT_MS, &sv, NULL) ||
	    ctl_call(sv, "status", args, -1, NULL, &fresh, NULL))
		return status;
	json_decref(status);
	return fresh;
}

static int op_status(struct vm_call *c)
{
	json_auto_t *machines = json_pack("[O]", c->result), *paths = json_pack("[o]", json_string_nocheck(c->vmx));
	json_auto_t *running = json_object(), *state = NULL;
	char path[PATH_MAX];

	json_object_set_new_nocheck(running, c->vmx, ask_supervisor(c));
	json_object_set_new(c->result, "vmx", js_utf8(c->vmx));
	vm_describe(c->env, machines, paths, running, js_flag(c->args, "config") ? DESCRIBE_CONFIG : 0);
	if (js_is(c->result, "state", "invalid"))
		return ctl_take_error(json_object_get(json_object_get(c->result, "failure"), "error"), c->err);
	json_object_del(c->result, "failure");
	if (!host_state_read(c->env, &state, NULL))
		put_registration(c->result, state, inventory_name(state, c->vmx));
	if (js_is(c->result, "state", "off"))
		json_object_set_new(c->result, "last_exit", vm_last_exit(c->env, c->vmx));
	if (!access(run_path(path, c->env, c->vmx, "serial.log"), F_OK))
		js_str(c->result, "serial_log", path);
	if (!access(run_path(path, c->env, c->vmx, "supervisor.log"), F_OK))
		js_str(c->result, "log", path);
	return 0;
}

static int op_top(struct vm_call *c)
{
	json_t *list = js_arr(c->result, "machines"), *status;
	json_auto_t *running = vm_running(c->env);
	const char *vmx;

	json_object_foreach(running, vmx, status) {
		const uint64_t load = js_number(json_object_get(status, "usage"), "cpu_percent");
		size_t at = 0;

		while (js_number(json_object_get(json_array_get(list, at), "usage"), "cpu_percent") > load)
			at++;
		json_array_insert(list, at, status);
	}
	json_object_set_new(c->result, "host", vm_host_capacity());
	return 0;
}

/* ---- list ---- */

struct listing {
	struct vm_call *c;
	json_t *machines, *running;
	json_t *paths; /* the absolute path of each machine */
	json_t *datastores;
};

static json_t *add_machine(struct listing *l, const char *shown, const char *path)
{
	json_t *m = js_add(l->machines);

	json_object_set_new(m, "vmx", js_utf8(shown));
	json_array_append_new(l->paths, json_string_nocheck(path));
	return m;
}

/* Looks in @dir, and with @descend also in its subdirectories. */
static void scan(struct listing *l, const char *dir, bool descend)
{
	char path[PATH_MAX], real[PATH_MAX];
	json_auto_t *names = NULL;
	struct stat st;
	json_t *entry;
	size_t i;

	if (*dir != '/' && getcwd(real, sizeof(real)))
		path_format(path, "%s/%s", real, dir + (strncmp(dir, "./", 2) == 0 ? 2 : 0));
	else
		path_format(path, "%s", dir);
	if (vm_datastore_enter(l->datastores, path, l->c->err)) {
		vm_warn(l->c, "%s", l->c->err->msg);
		js_bool(l->c->result, "incomplete", true);
		return;
	}
	names = list_directory(dir);
	if (!names && (descend || (errno != ENOTDIR && errno != ENOENT && errno != ELOOP))) {
		vm_warn(l->c, "%s: %m", dir);
		js_bool(l->c->result, "incomplete", true);
	}
	json_array_foreach(names, i, entry) {
		const char *name = json_string_value(entry);

		if (*name == '.')
			continue;
		path_format(path, "%s/%s", dir, name);
		if (vm_is_config(name) && !stat(path, &st) && S_ISREG(st.st_mode) && realpath(path, real))
			add_machine(l, path, real);
		else if (descend)
			scan(l, path, false);
	}
}

static int add_known(struct listing *l)
{
	json_auto_t *state = NULL, *unregistered = json_copy(l->running);
	int r = host_state_read(l->c->env, &state, l->c->err);
	const char *name, *vmx;
	json_t *entry;

	json_object_foreach(json_object_get(state, "vms"), name, entry) {
		vmx = js_string(entry, "vmx") ?: "";
		put_registration(add_machine(l, vmx, vmx), state, name);
		json_object_del(unregistered, vmx);
	}
	json_object_foreach(unregistered, vmx, entry)
		add_machine(l, vmx, vmx);
	return r;
}

/* Lists the VMs in "dirs".  Without those, it lists the registered and the running ones. */
static int op_list(struct vm_call *c)
{
	json_t *dirs = json_object_get(c->args, "dirs"), *item;
	json_auto_t *running = vm_running(c->env), *paths = json_array();
	json_auto_t *datastores = dirs ? vm_datastore_survey(c->env, NULL) : NULL;
	struct listing l = { c, js_arr(c->result, "machines"), running, paths, datastores };
	const int r = dirs ? 0 : add_known(&l);
	size_t i;

	json_array_foreach(dirs, i, item)
		scan(&l, json_string_value(item), true);
	vm_describe(c->env, l.machines, paths, running,
		    dirs ? DESCRIBE_VERIFY : DESCRIBE_CACHED | (js_flag(c->args, "cached") ? DESCRIBE_CURRENT : 0));
	json_array_foreach(l.machines, i, item) {
		json_object_del(item, "failure");
		if (js_flag(item, "stale") && !js_string(item, "name"))
			json_object_set(item, "name", json_object_get(item, "registered"));
	}
	if (!r && c->env->cluster)
		c->env->cluster->complete_list(c);
	return r;
}

/* The end of the supervisor's log, or of the guest's serial output. */
static int op_log(struct vm_call *c)
{
	char path[PATH_MAX];

	json_object_set_new(
		c->result, "text",
		read_tail(run_path(path, c->env, c->vmx, js_flag(c->args, "serial") ? "serial.log" : "supervisor.log"),
			  LOG_BYTES));
	return 0;
}

static bool is_given_to_guest(const struct vm_file_entry *file)
{
	return file->kind != VM_FILE_CONFIG && file->kind != VM_FILE_STATE && file->kind != VM_FILE_OUTPUT;
}

/* Lists the disks, images and directories of a VM or a disk; with "settings", those that these would add. */
static int op_files(struct vm_call *c)
{
	const json_t *settings = json_object_get(c->args, "settings");
	VM_FILES_AUTO struct vm_files files = { 0 }, before = { 0 };
	json_t *list = js_arr(c->result, "files");
	const int r = c->vmx ? vm_files_read(c, c->vmx, settings, &files)
			     : vm_files_add_disk(c, js_string(c->args, "path") ?: "", &files);

	if (!r && settings && c->vmx)
		(void)vm_files_read(c, c->vmx, NULL, &before);
	for (size_t i = 0; i < files.n; i++)
		if (is_given_to_guest(&files.entry[i]) && !vm_files_find(&before, files.entry[i].path))
			json_array_append_new(list, json_string_nocheck(files.entry[i].path));
	/* A .vmx that is missing or damaged names no files, and its VM can still be deleted. */
	return r && !files.n && (r == -ENOENT || c->err->cause == ERR_CORRUPT || (r == -EINVAL && !settings)) ? 0 : r;
}

static const struct vm_op operations[] = {
	{ .name = "list",
	  .args = VM_ARGS({ "dirs", VM_ARG_PATHS, 0, NULL, NULL }, { "cached", VM_ARG_FLAG, 0, NULL, NULL }),
	  .flags = VM_OP_STANDALONE | VM_OP_API | VM_OP_OPERATOR | VM_OP_UNHURRIED,
	  .run = op_list },
	{ .name = "status",
	  .summary = "show the state, devices and addresses of a VM",
	  .args = VM_ARGS(VM_TARGET, { "guest", VM_ARG_FLAG, 0, NULL, NULL }, { "config", VM_ARG_FLAG, 0, NULL, NULL }),
	  .flags = VM_OP_STANDALONE | VM_OP_API | VM_OP_OPERATOR | VM_OP_RUNTIME | VM_OP_OFFLINE,
	  .run = op_status },
	{ .name = "log",
	  .summary = "print the end of a VM's log",
	  .args = VM_ARGS(VM_TARGET, { "serial", VM_ARG_FLAG, 0, NULL, "print its serial output instead" }),
	  .flags = VM_OP_STANDALONE | VM_OP_API | VM_OP_RUNTIME | VM_OP_OFFLINE | VM_OP_ADMIN | VM_OP_OPERATOR,
	  .run = op_log },
	{ .name = "top", .flags = VM_OP_STANDALONE | VM_OP_API, .run = op_top },
	{ .name = "files",
	  .args = VM_ARGS({ "vm", VM_ARG_VM, 0, NULL, NULL }, { "settings", VM_ARG_SETTINGS, 0, NULL, NULL },
			  { "path", VM_ARG_DISK, 0, NULL, NULL }),
	  .host = VM_HOST_CALLER,
	  .run = op_files },
};
VM_REGISTER(operations)

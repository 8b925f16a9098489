/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Applies what the descriptors of operations say about network clients.  Everything else is refused. */
#include <ctype.h>
#include <fnmatch.h>
#include <string.h>

#include "api/broker/rights.h"

/* .vmx keys that name host files or sockets, or that hold the supervisor's state. */
#define LOCAL_KEYS                                                                              \
	"@(*.fileName|workingDir|nvram|extendedConfigFile|checkpoint.*|lunette.*|sched.swap.*|" \
	"serial*.vspc|RemoteDisplay.*)"

static int translate(struct channel *c, json_t *value, const char *name)
{
	char path[PATH_MAX];
	int r = path_to_host(c, name, path, NULL);

	return r || !json_string_set(value, path) ? r : err_set(&c->err, ERR_INVALID, "expected a datastore path");
}

/* hv-core treats such a name as a file only inside the VM's directory. */
static bool is_serial_address(const char *key, const char *value)
{
	return tolower(*key) == 's' && value && !fnmatch("?(@(telnet|tcp)://)*([!/:]):+([0-9])", value, FNM_EXTMATCH);
}

static int check_device_file(struct channel *c, const char *vm, json_t *value, bool is_drive)
{
	MEM_AUTO char *portable = NULL, *vmx = NULL;
	struct snap_store *store;
	int r = translate(c, value, json_string_value(value));

	if (!r && is_drive)
		r = check_disk_files(c, json_string_value(value));
	if (!r)
		r = mnt_store_host(hostd_env(c->h)->control_dirs, &store, &c->err);
	if (r)
		return r;
	if (vm && !vm_resolve(hostd_env(c->h), vm, &vmx, NULL))
		portable = config_file_name(store, vmx, json_string_value(value));
	else
		portable = snap_full_name(store, json_string_value(value));
	json_string_set(value, portable);
	snap_store_close(store);
	return 0;
}

static int check_settings(struct channel *c, const char *vm, json_t *settings)
{
	const int flags = FNM_EXTMATCH | FNM_CASEFOLD;
	const char *key;
	json_t *value;
	int r = 0;

	json_object_foreach(settings, key, value) {
		if (strlen(key) > 128)
			r = err_set(&c->err, ERR_INVALID, "the name of a setting has at most 128 characters");
		else if (!fnmatch("*[0-9]:[0-9]*.fileName", key, flags))
			r = json_is_null(value) || js_is(settings, key, "emptyBackingString")
				    ? 0
				    : check_device_file(c, vm, value, true);
		else if (!fnmatch("@(serial|floppy)[0-9].fileName", key, flags))
			r = json_is_null(value) || is_serial_address(key, json_string_value(value))
				    ? 0
				    : check_device_file(c, vm, value, false);
		else if (!fnmatch(LOCAL_KEYS, key, flags))
			r = err_set(&c->err, ERR_REFUSED, "%s cannot be set over the network; use 'hv set' on the host",
				    key);
		if (r)
			break;
	}
	return r;
}

static bool is_plain_path(const char *path, const char *pattern)
{
	return !fnmatch(pattern, path, FNM_EXTMATCH) && !strstr(path, "/.");
}

static int check_device(struct channel *c, const char *device)
{
	if (is_plain_path(device, "@(iscsi://*|/dev/@(disk/by-*/*|mapper/*|@(sd|vd|xvd|nvme|loop|dm-|md)+([a-z0-9])))"))
		return 0;
	if (vm_datastore_kind_for(device) == &vm_nfs_kind && is_plain_path(device, "*"))
		return 0;
	return err_set(&c->err, ERR_REFUSED,
		       "the device must be a LUN of this host, an NFS share, or an image on a datastore");
}

static int check_mounted(struct channel *c, const char *dir)
{
	if (is_plain_path(dir, "/@(mnt|media|srv)?(/*)"))
		return 0;
	return err_set(
		&c->err, ERR_REFUSED,
		"%s cannot be used over the network; choose a datastore, or a directory below /mnt, /media or /srv",
		dir);
}

static int check_mount_options(struct channel *c, const char *options)
{
	char option[PATH_MAX];

	for (size_t n; *options; options += n + !!options[n]) {
		n = strcspn(options, ",");
		if (fnmatch("@(ro|rw|shared|exclusive|nodev|nosuid|noexec|force_time|force_mount|"
			    "allow_volatile_pr|no_caw|write_back|allow_late_writes|watchdog=none|"
			    "alias=+([a-f0-9-])|@(fence|unmap|beat_ms|lease_ms|lock_timeout|partition)=+([a-z0-9]))",
			    path_format(option, "%.*s", (int)min_u64(n, 64), options), FNM_EXTMATCH))
			return err_set(&c->err, ERR_REFUSED,
				       "the mount option \"%s\" cannot be set over the network; "
				       "use 'hv datastore add' on the host",
				       option);
	}
	return 0;
}

/* The record of a task would show it, even if the operation then refuses it. */
static int check_source(struct channel *c, const char *url)
{
	if (fnmatch("+([a-zA-Z])://*@*", url, FNM_EXTMATCH))
		return 0;
	return err_set(&c->err, ERR_INVALID,
		       "the address of the source cannot include an account; give the user and password separately");
}

static bool names_target_or_share(struct channel *c, const struct vm_arg *arg, const char *text)
{
	if (arg->flags & VM_ARG_SHARE)
		return !fnmatch("+([a-zA-Z])://*", text, FNM_EXTMATCH);
	return vm_arg_names_target(hostd_env(c->h), arg, text);
}

static int check_argument(struct channel *c, const struct vm_arg *arg, json_t *value)
{
	const char *text = json_string_value(value) ?: "";
	char name[PATH_MAX];
	json_t *item;
	size_t i;
	int r = 0;

	switch (arg->type) {
	case VM_ARG_VM:
		return strchr(text, '/') || vm_is_config(text) ? translate(c, value, text) : 0;
	case VM_ARG_PATHS:
		json_array_foreach(value, i, item) {
			if (!r)
				r = translate(c, item, json_string_value(item));
		}
		return r;
	case VM_ARG_DEVICE:
		return *text == '[' ? translate(c, value, text) : check_device(c, text);
	case VM_ARG_MOUNT_OPTIONS:
		return check_mount_options(c, text);
	case VM_ARG_DIRECTORY:
		if (names_target_or_share(c, arg, text))
			return 0;
		return arg->flags & VM_ARG_MOUNTED && *text == '/' ? check_mounted(c, text) : translate(c, value, text);
	case VM_ARG_PATH:
	case VM_ARG_PROGRAM:
		return translate(c, value, text);
	case VM_ARG_DISK:
		r = translate(c, value, text);
		if (r)
			return r;
		return check_disk_files(c, json_string_value(value));
	case VM_ARG_MEDIA:
		return strcmp(text, "none") == 0 ? 0 : translate(c, value, text);
	case VM_ARG_DATASTORE:
		return translate(c, value, path_format(name, "[%s]", text));
	case VM_ARG_TEXT:
		return strcmp(arg->name, "source") == 0 ? check_source(c, text) : 0;
	case VM_ARG_SET:
		return policy_apply(c, "set", value);
	default:
		return 0;
	}
}

int policy_apply(struct channel *c, const char *operation, json_t *args)
{
	const struct vm_op *op = vm_op_named(operation);
	const char *name, *vm;
	json_t *value;
	int r;

	if (!op || !(op->flags & VM_OP_API))
		return err_set(&c->err, ERR_UNSUPPORTED, "the API has no operation \"%s\"; see /api/operations",
			       operation);
	r = roles_check(c, op, args);
	json_object_foreach(args, name, value) {
		const struct vm_arg *arg = vm_arg_named(op, name);

		if (r)
			return r;
		if (!arg || arg->flags & VM_ARG_LOCAL)
			return err_set(&c->err, ERR_INVALID,
				       "%s has no argument \"%s\" in the API; see /api/operations", operation, name);
		r = check_argument(c, arg, value);
	}
	if (!r && vm_arg_named(op, "caller") && json_object_set_new(args, "caller", caller_of(c)))
		r = err_set(&c->err, ERR_NOMEM, "the caller of %s", operation);
	vm = js_string(args, "vm");
	value = json_object_get(args, "settings");
	if (!r)
		r = check_settings(c, vm, value);
	return r || !vm || !(value || op->flags & VM_OP_CONFINED) ? r : check_vm_files(c, vm, value);
}

/* For the vSphere API, which can send any operation to a host.  policy_apply() has checked the files of this one. */
int policy_check_remote(struct channel *c, const struct vm_op *op, json_t *args)
{
	const char *name;
	json_t *value;

	if (op->flags & VM_OP_CHANGES && !js_is(c->identity, "role", "admin"))
		return require_admin(c);
	if (js_is(c->identity, "role", "operator") && !js_flag(c->identity, "owner"))
		return require_admin(c);
	json_object_foreach(args, name, value) {
		const enum vm_arg_type type = vm_arg_named(op, name)->type;
		const bool names_vm = type == VM_ARG_VM && !strchr(json_string_value(value) ?: "", '/');

		if (type >= VM_ARG_SETTINGS && !names_vm)
			return err_set(&c->err, ERR_UNSUPPORTED, "for %s, connect to the host itself", op->name);
	}
	return 0;
}

void policy_filter_result(struct channel *c, const struct vm_op *op, const json_t *args)
{
	json_t *found = json_object_get(args, "dirs") ? json_object_get(c->result, "machines") : NULL;
	const json_t *config = json_object_get(c->result, "config");

	/* A search for VMs follows symbolic links. */
	for (size_t i = json_array_size(found); i-- > 0;)
		if (check_on_datastore(c, js_string(json_array_get(found, i), "vmx") ?: ""))
			json_array_remove(found, i);
	/* Added here, so that it does not depend on the release of the host that answers. */
	if (config && op == vm_op_named("status"))
		json_object_set_new(c->result, "settings", hv_settings_applied(config));
	roles_filter(c, op, args);
	paths_to_client(c, c->result);
}

/* The type of a required argument is in upper case. */
int cmd_operations(struct channel *c)
{
	json_t *list = js_obj(c->result, "operations");
	const struct vm_op *op;

	for (size_t i = 0; (op = vm_op_at(i)) != NULL; i++) {
		json_t *entry, *args;

		if (!(op->flags & VM_OP_API))
			continue;
		entry = js_obj(list, op->name);
		js_bool(entry, "changes", op->flags & VM_OP_CHANGES);
		js_str(entry, "role", op->flags & (VM_OP_CHANGES | VM_OP_ADMIN) ? "admin" : "read-only");
		js_bool(entry, "operator", roles_allow_operator(c, op));
		js_bool(entry, "owner", op->flags & VM_OP_OPERATOR || owner_has_operation(op));
		args = js_obj(entry, "arguments");
		for (const struct vm_arg *arg = op->args; arg && arg->name; arg++) {
			const int letter = (unsigned char)vm_arg_letter(arg);

			if (!(arg->flags & VM_ARG_LOCAL))
				js_str(args, arg->name,
				       (char[]){ (char)(arg->flags & VM_ARG_REQUIRED ? toupper(letter) : letter),
						 '\0' });
		}
	}
	return 0;
}

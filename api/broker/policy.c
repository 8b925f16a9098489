/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Applies what the descriptors of operations say about network clients.  Everything else is refused. */
#include <ctype.h>
#include <fnmatch.h>
#include <string.h>

#include "api/broker/broker.h"

/* .vmx keys that name host files or sockets, or that hold the supervisor's state. */
#define LOCAL_KEYS \
	"@(*.fileName|workingDir|nvram|extendedConfigFile|checkpoint.*|lunette.*|sched.swap.*|serial*|RemoteDisplay.*)"

static int translate(struct channel *c, json_t *value, const char *name)
{
	char path[PATH_MAX];
	int r = path_to_host(c, name, path, NULL);

	return r || !json_string_set(value, path) ? r : err_set(&c->err, ERR_INVALID, "expected a datastore path");
}

static int check_drive_file(struct channel *c, const char *vm, json_t *value)
{
	MEM_AUTO char *portable = NULL, *vmx = NULL;
	struct snap_store *store;
	int r = translate(c, value, json_string_value(value)) ?: check_disk_files(c, json_string_value(value));

	r = r ?: mnt_store_host(hostd_env(c->h)->control_dirs, &store, &c->err);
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
				    : check_drive_file(c, vm, value);
		else if (!fnmatch(LOCAL_KEYS, key, flags))
			r = err_set(&c->err, ERR_REFUSED, "%s cannot be set over the network; use 'hv set' on the host",
				    key);
		if (r)
			break;
	}
	return r;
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
		json_array_foreach(value, i, item)
			r = r ?: translate(c, item, json_string_value(item));
		return r;
	case VM_ARG_DIRECTORY:
	case VM_ARG_PATH:
	case VM_ARG_DEVICE:
	case VM_ARG_PROGRAM:
		return translate(c, value, text);
	case VM_ARG_DISK:
		return translate(c, value, text) ?: check_disk_files(c, json_string_value(value));
	case VM_ARG_MEDIA:
		return strcmp(text, "none") == 0 ? 0 : translate(c, value, text);
	case VM_ARG_DATASTORE:
		return translate(c, value, path_format(name, "[%s]", text));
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
	r = op->flags & VM_OP_CHANGES ? require_admin(c) : 0;
	json_object_foreach(args, name, value) {
		const struct vm_arg *arg = vm_arg_named(op, name);

		if (r)
			return r;
		if (!arg || arg->flags & VM_ARG_LOCAL)
			return err_set(&c->err, ERR_INVALID,
				       "%s has no argument \"%s\" in the API; see /api/operations", operation, name);
		r = check_argument(c, arg, value);
	}
	vm = js_string(args, "vm");
	value = json_object_get(args, "settings");
	r = r ?: check_settings(c, vm, value);
	return r || !vm || !(value || op->flags & VM_OP_CONFINED) ? r : check_vm_files(c, vm, value);
}

/* An object with the member "private" can quote a guest. */
static void hide_private(json_t *value)
{
	static const char hidden[] = "the details need the administrator role";
	const char *key;
	json_t *member;
	size_t i;

	if (js_flag(value, "private")) {
		member = json_object_get(value, "error");
		json_string_set(json_object_get(member, "desc") ?: member, hidden);
		json_object_clear(json_object_get(value, "result"));
	}
	json_array_foreach(value, i, member)
		hide_private(member);
	json_object_foreach(value, key, member)
		hide_private(member);
}

void policy_filter_result(struct channel *c, const json_t *args)
{
	json_t *found = json_object_get(args, "dirs") ? json_object_get(c->result, "machines") : NULL;

	/* A search for VMs follows symbolic links. */
	for (size_t i = json_array_size(found); i-- > 0;)
		if (check_on_datastore(c, js_string(json_array_get(found, i), "vmx") ?: ""))
			json_array_remove(found, i);
	if (!js_is(c->identity, "role", "admin"))
		hide_private(c->result);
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

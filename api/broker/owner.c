/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The operations of an owner.  One that is not in the table is refused, and so is an argument that its row lacks. */
#include <fnmatch.h>
#include <string.h>

#include "api/broker/rights.h"

/* The changes of the vSphere API.  Each operation that one of them calls is checked as well. */
#define METHODS                                                                                                     \
	"@(PowerOnVM_Task|PowerOffVM_Task|SuspendVM_Task|ResetVM_Task|ShutdownGuest|RebootGuest|CreateVM_Task|"     \
	"CloneVM_Task|ReconfigVM_Task|CustomizeVM_Task|UpgradeVM_Task|Rename_Task|Destroy_Task|MarkAsTemplate|"     \
	"MarkAsVirtualMachine|MoveIntoFolder_Task|MoveIntoResourcePool|RelocateVM_Task|PutUsbScanCodes|"            \
	"AcquireTicket|CreateSnapshot_Task|RevertToCurrentSnapshot_Task|RevertToSnapshot_Task|RemoveSnapshot_Task|" \
	"RenameSnapshot|RemoveAllSnapshots_Task|ConsolidateVMDisks_Task|DeleteVirtualDisk_Task|SetField|"           \
	"setCustomValue|CancelTask)"

#define GUEST_ARGS "hostname ssh_key ip gateway dns user_data property property_file add_property remove_property"

static int refuse(const struct owner_request *q, const char *what)
{
	return err_set(&q->c->err, ERR_NOT_PERMITTED, "an owner cannot %s; ask an administrator", what);
}

/* Runs a query with all rights.  Steals @args. */
static int query(const struct owner_request *q, const char *operation, json_t *args, json_t **result)
{
	json_auto_t *owned = args;

	return hostd_call(q->c->h, "api", operation, owned, NULL, result, &q->c->err);
}

/* ---- pools and folders ---- */

/* Also brings the path into its standard form.  The refusal does not tell whether the node exists. */
static int check_node(const struct owner_request *q, const struct vm_tree *tree, const char *argument)
{
	char path[PATH_MAX];
	const int r = vm_tree_parse(tree, js_string(q->args, argument) ?: "", path, &q->c->err);

	if (r)
		return r;
	if (!(rights_on_node(q->c->identity, tree, path) & RIGHT_OWN))
		return err_set(&q->c->err, ERR_NOT_PERMITTED, "you do not own the %s \"%s\"; choose one of your own",
			       tree->section->noun, *path ? path : "/");
	js_str(q->args, argument, path);
	return 0;
}

/* Returns how many pools or folders were granted, and one of them in *@path. */
static unsigned count_owned(const struct owner_request *q, const struct vm_tree *tree, const char **path)
{
	unsigned n = 0;
	json_t *grant;
	size_t i;

	json_array_foreach(json_object_get(q->c->identity, "grants"), i, grant) {
		if (!js_is(grant, "role", "owner") || !js_string(grant, tree->section->noun))
			continue;
		*path = js_string(grant, tree->section->noun);
		n++;
	}
	return n;
}

static bool is_top_level(const struct owner_request *q, const struct vm_tree *tree)
{
	const char *given = js_string(q->args, tree->section->noun) ?: "";

	return !given[strspn(given, "/")];
}

/* A new VM must be its creator's.  Whoever owns a pool must use one, so that its quota applies. */
static int check_new_place(const struct owner_request *q)
{
	const char *only = NULL;
	const struct vm_tree *needed = count_owned(q, &vm_pool_tree, &only) ? &vm_pool_tree : &vm_folder_tree;
	const char *argument = needed->section->noun;
	int r = 0;

	if (!json_object_get(q->args, argument)) {
		if (count_owned(q, needed, &only) != 1)
			return err_set(&q->c->err, ERR_INVALID, "you own several %s; choose the %s of the new VM",
				       needed->section->name, argument);
		js_str(q->args, argument, only);
	}
	for (size_t i = 0; !r && i < VM_TREES; i++)
		if (vm_trees[i] == needed || !is_top_level(q, vm_trees[i]))
			r = check_node(q, vm_trees[i], vm_trees[i]->section->noun);
	return r;
}

static int check_vms(const struct owner_request *q)
{
	json_t *name;
	size_t i;

	json_array_foreach(json_object_get(q->args, "vms"), i, name) {
		const int r = rights_admit_vm(q->c, q->registry, name, RIGHT_OWN);

		if (r)
			return r;
	}
	return 0;
}

static int check_folder_put(const struct owner_request *q)
{
	const int r = check_vms(q);

	return r ? r : check_node(q, &vm_folder_tree, "name");
}

/* A VM leaves only a pool of its owner, because that pool's limits and quota end there. */
static int check_pool_put(const struct owner_request *q)
{
	const int r = check_vms(q);
	json_t *uid;
	size_t i;

	json_array_foreach(r ? NULL : json_object_get(q->args, "vms"), i, uid) {
		const char *pool = vm_registry_by_uid(q->registry, json_string_value(uid))->place.pool;

		if (pool && !(rights_on_node(q->c->identity, &vm_pool_tree, pool) & RIGHT_OWN))
			return refuse(q, "take a VM out of a pool of others");
	}
	return r ? r : check_node(q, &vm_pool_tree, "name");
}

/* ---- new VMs ---- */

static int check_new_vm(const struct owner_request *q)
{
	const int r = owner_check_new_directory(q);

	if (r)
		return r;
	js_bool(q->args, "register", true);
	return check_new_place(q);
}

static int check_create(const struct owner_request *q)
{
	const int r = owner_check_new_vmx(q, js_string(q->args, "path"));

	return r ? r : check_new_vm(q);
}

static int check_clone(const struct owner_request *q)
{
	const bool owns_source = rights_on_vm(q->c->identity, q->registry, q->vm) & RIGHT_OWN;
	const bool names_snapshot = js_number(q->args, "snapshot") || js_string(q->args, "snapshot");
	const char *node, *pool = q->vm ? q->vm->place.pool : NULL;
	json_t *option;

	if (js_flag(q->args, "linked") && !names_snapshot && !owns_source)
		return refuse(q, "take a snapshot of this template, which a linked clone needs");
	json_object_foreach(json_object_get(q->args, "disks"), node, option)
		if (strchr(js_string(option, "datastore") ?: "", '/'))
			return refuse(q, "choose the directory of a disk");
	if (pool && !json_object_get(q->args, "pool") &&
	    rights_on_node(q->c->identity, &vm_pool_tree, pool) & RIGHT_OWN)
		js_str(q->args, "pool", pool);
	return check_new_vm(q);
}

/* ---- changes ---- */

/* "expect" would let its user guess the value of any key. */
static int check_set(const struct owner_request *q)
{
	const char *key, *image = js_string(q->args, "cdrom");
	json_t *unused;
	int r = 0;

	json_object_foreach(json_object_get(q->args, "expect"), key, unused)
		if (fnmatch("*.@(present|fileName|generatedAddress)", key, FNM_EXTMATCH | FNM_CASEFOLD))
			return refuse(q, "compare this setting");
	if (js_string(q->args, "attach_disk"))
		r = q->vm ? owner_check_disk(q, js_string(q->args, "attach_disk"))
			  : refuse(q, "attach a disk to a new VM");
	if (!r && !str_equal(image, "none"))
		r = owner_check_image(q, image);
	return r ? r : owner_check_settings(q, json_object_get(q->args, "settings"));
}

/* No quota counts a temporary snapshot. */
static int check_snapshot(const struct owner_request *q)
{
	if (vm_snapshot_is_temporary(SNAP_BACKUP_SNAPSHOT, js_string(q->args, "description")))
		return refuse(q, "give a snapshot the description of a temporary one");
	return 0;
}

static int check_disk(const struct owner_request *q)
{
	return owner_check_disk(q, js_string(q->args, "path") ?: "");
}

static int check_disk_query(const struct owner_request *q)
{
	return owner_check_readable_disk(q, js_string(q->args, "path") ?: "");
}

static int check_listing(const struct owner_request *q)
{
	return owner_check_listing(q, js_string(q->args, "path") ?: "");
}

static int check_task(const struct owner_request *q)
{
	const json_int_t id = json_integer_value(json_object_get(q->args, "id"));
	json_auto_t *found = NULL;
	const int r = id > 0 ? query(q, "task.list", json_pack("{s:I}", "id", id), &found) : 0;
	const json_t *task = json_array_get(json_object_get(found, "tasks"), 0);

	if (r || js_is(task, "user", js_string(q->c->identity, "user")))
		return r;
	return err_set(&q->c->err, ERR_NOT_FOUND, "you have no such task");
}

/* ---- backups ---- */

/* The backups of a VM that was deleted stay with the owners of its last place. */
static int check_backup(const struct owner_request *q)
{
	const char *given = js_string(q->args, "backup") ?: "";
	char job[PATH_MAX] = "", set[PATH_MAX] = "";
	json_auto_t *found = NULL;
	json_t *backup;
	size_t i;

	if (sscanf(given, "%255[^/]/%255[^/]", job, set) == 2)
		(void)query(q, "backup.list", json_pack("{s:s, s:s}", "job", job, "name", set), &found);
	json_array_foreach(json_object_get(found, "backups"), i, backup)
		if (js_is(backup, "backup", given) &&
		    rights_on_uid(q->c->identity, q->registry, js_string(backup, "uid")) & RIGHT_OWN)
			return 0;
	return err_set(&q->c->err, ERR_NOT_FOUND,
		       "your VMs have no such backup, or its target does not answer; list their backups");
}

static int check_restore(const struct owner_request *q)
{
	int r = check_backup(q);

	if (!r)
		r = owner_check_new_directory(q);
	if (r)
		return r;
	if (!js_flag(q->args, "replace"))
		return check_new_place(q);
	if (json_object_get(q->args, "pool") || json_object_get(q->args, "folder"))
		return refuse(q, "give a VM another place while it is restored");
	return 0;
}

/* ---- the table ---- */

static const struct rule {
	const char *operation, *arguments;
	unsigned rights; /* one of them is needed on the argument "vm" */
	int (*check)(const struct owner_request *q);
} rules[] = {
	{ "status", "vm guest config", RIGHTS_ANY, NULL },
	{ "snapshot.list", "vm partial", RIGHTS_ANY, NULL },
	{ "counters.list", "vm", RIGHT_READ, NULL },
	{ "properties", "vm as_declared", RIGHT_CLONE, NULL },
	{ "guestinfo", "vm", RIGHT_OWN, NULL },
	{ "screen", "vm", RIGHT_OWN, NULL },
	{ "sendkey", "vm keys", RIGHT_OWN, NULL },

	{ "create", "name dir disks memory cpus adapter guest_os network set register path folder pool", 0,
	  check_create },
	{ "clone", "vm name dir linked snapshot thin wait register folder pool disks set " GUEST_ARGS, RIGHT_CLONE,
	  check_clone },
	{ "set",
	  "vm settings memory cpus cores firmware secure_boot tpm disk_bus remove balloon cdrom device add_disk thick "
	  "attach_disk bus add_nic nic_model customization expect check " GUEST_ARGS,
	  RIGHT_OWN, check_set },
	{ "extend", "vm disk size expect", RIGHT_OWN, check_set },
	{ "rename", "vm name", RIGHT_OWN, NULL },
	{ "template", "vm undo", RIGHT_OWN, NULL },
	{ "delete", "vm all_disks only", RIGHT_OWN, NULL },
	{ "delete.plan", "vm vms", RIGHT_OWN, check_vms },

	{ "snapshot.create", "vm name description memory no_quiesce require_quiesce wait", RIGHT_OWN, check_snapshot },
	{ "snapshot.rename", "vm id name description wait", RIGHT_OWN, check_snapshot },
	{ "snapshot.revert", "vm id wait", RIGHT_OWN, NULL },
	{ "snapshot.delete", "vm id if_there wait", RIGHT_OWN, NULL },
	{ "snapshot.delete-all", "vm wait only", RIGHT_OWN, NULL },
	{ "snapshot.consolidate", "vm wait", RIGHT_OWN, NULL },

	{ "disk.info", "path format", 0, check_disk_query },
	{ "disk.create", "path bytes format adapter", 0, check_disk },
	{ "disk.delete", "path", 0, check_disk },
	{ "disk.track", "path on", 0, check_disk },
	{ "file.list", "path", 0, check_listing },

	{ "backup.list", "name latest", 0, NULL },
	{ "backup.status", "", 0, NULL },
	{ "backup.restore", "backup name replace dir folder pool thin", 0, check_restore },

	{ "pool.put", "name vms", 0, check_pool_put },
	{ "folder.put", "name vms", 0, check_folder_put },
	{ "tag.attach", "name vms", 0, check_vms },
	{ "tag.detach", "name vms", 0, check_vms },
	{ "attribute.set", "name value vms", 0, check_vms },
	{ "task.cancel", "id", 0, check_task },

	/* visible.c takes the VMs of others from these. */
	{ "events", "since wait cursors cached", 0, NULL },
	{ "pool.list", "", 0, NULL },
	{ "pool.usage", "", 0, NULL },
	{ "folder.list", "", 0, NULL },
	{ "tag.list", "name", 0, NULL },
	{ "tag.category.list", "name", 0, NULL },
	{ "attribute.list", "name", 0, NULL },
	{ "drs.rule.list", "", 0, NULL },
	/* These say nothing about any VM. */
	{ "cluster.status", "cached", 0, NULL },
	{ "host.status", "host", 0, NULL },
	{ "host.system.status", "host services", 0, NULL },
	{ "host.certificate", "host", 0, NULL },
	{ "host.autostart.status", "", 0, NULL },
	{ "datastore.list", "", 0, NULL },
	{ "network.list", "", 0, NULL },
	{ "network.options.list", "", 0, NULL },
};

static const struct rule *rule_of(const struct vm_op *op)
{
	for (const struct rule *rule = rules; rule < rules + ARRAY_LEN(rules); rule++)
		if (strcmp(rule->operation, op->name) == 0)
			return rule;
	return NULL;
}

bool owner_has_operation(const struct vm_op *op)
{
	return rule_of(op) != NULL;
}

bool owner_has_method(const char *method)
{
	return fnmatch(METHODS, method, FNM_EXTMATCH) == 0;
}

static bool has_argument(const struct rule *rule, const char *name)
{
	char all[PATH_MAX], word[PATH_MAX];

	return strstr(path_format(all, " %s ", rule->arguments), path_format(word, " %s ", name)) != NULL;
}

/* A flag that is off is as good as none. */
static int check_arguments(struct channel *c, const struct vm_op *op, const struct rule *rule, json_t *args)
{
	const char *name;
	json_t *value;
	void *next;

	json_object_foreach_safe(args, next, name, value) {
		const struct vm_arg *arg = vm_arg_named(op, name);

		if (!arg || has_argument(rule, name))
			continue;
		if (arg->type != VM_ARG_FLAG || !json_is_false(value))
			return err_set(&c->err, ERR_NOT_PERMITTED,
				       "an owner cannot give %s the argument \"%s\"; ask an administrator", op->name,
				       name);
		json_object_del(args, name);
	}
	return 0;
}

/* The checks rely on the types.  The "set" in a "create" or "clone" has no VM yet. */
static int check_types(struct channel *c, const struct vm_op *op, const json_t *args)
{
	json_auto_t *copy = json_deep_copy(args);

	if (op == vm_op_named("set") && !json_object_get(copy, "vm"))
		js_str(copy, "vm", "new");
	return vm_args_check(op, copy, &c->err);
}

int owner_check(struct channel *c, const struct vm_op *op, json_t *args)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = NULL;
	const struct rule *rule = rule_of(op);
	json_t *vm = json_object_get(args, "vm");
	int r = vm_registry_read(hostd_env(c->h), &registry, &c->err);

	if (!r)
		r = check_arguments(c, op, rule, args);
	if (!r)
		r = check_types(c, op, args);
	if (!r && vm)
		r = rights_admit_vm(c, registry, vm, rule->rights);
	if (r || !rule->check)
		return r;
	return rule->check(
		&(struct owner_request){ c, registry, vm_registry_by_uid(registry, json_string_value(vm)), args });
}

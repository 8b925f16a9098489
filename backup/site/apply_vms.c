/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Finds the VMs of a site file, connects their NICs, and registers them in one write. */
#include <ctype.h>
#include <stdlib.h>

#include "backup/site/apply.h"

#define MAX_NICS 10u

struct arrival {
	struct recovery *r;
	const json_t *file;
	json_t *uids;
	struct vm_registry *registry;
	struct vm_datastores *datastores;
	json_t *by_uuid;  /* the IDs of the VMs that an import may have brought; false where a UUID is ambiguous */
	json_t *networks; /* their names by key */
	json_t *present_networks;
	json_t *rows; /* for "register.many", each also with the "key" of its VM in the file, a "note" and "changes" */
};

struct wanted {
	struct recovery_item item;
	const json_t *entry;
	char uid[VM_UID_TEXT];
	char vmx[PATH_MAX]; /* "": this host lacks its datastore */
	const struct vm_datastore_state *datastore;
};

/* ---- finding a VM ---- */

/* A .vmx and the API write a UUID with different separators. */
static char *uuid_digits(const char *uuid, char digits[PATH_MAX])
{
	size_t n = 0;

	for (; uuid && *uuid && n < PATH_MAX - 1; uuid++)
		if (isxdigit((unsigned char)*uuid))
			digits[n++] = (char)tolower((unsigned char)*uuid);
	digits[n] = '\0';
	return digits;
}

static void note_uuid(json_t *by_uuid, const char *uuid, const char *value)
{
	char digits[PATH_MAX];

	if (*uuid_digits(uuid, digits))
		json_object_set_new(by_uuid, digits,
				    json_object_get(by_uuid, digits) ? json_false() : json_string(value));
}

/* Copies of a VM can have one UUID, at the source or here. */
static void index_uuids(struct arrival *a)
{
	json_auto_t *list = hostd_query(hostd_of(a->r->c), "list", NULL), *in_file = json_object();
	const char *key;
	json_t *vm;
	size_t i;

	json_array_foreach(json_object_get(list, "machines"), i, vm)
		if (js_string(vm, "uid"))
			note_uuid(a->by_uuid, js_string(vm, "uuid"), js_string(vm, "uid"));
	json_object_foreach(json_object_get(a->file, "vms"), key, vm)
		note_uuid(in_file, js_string(vm, "uuid"), key);
	json_object_foreach(in_file, key, vm)
		if (json_is_false(vm))
			json_object_del(a->by_uuid, key);
}

static const struct vm_registration *find_registered(const struct arrival *a, const struct wanted *vm)
{
	const struct vm_registration *found = vm_registry_by_uid(a->registry, vm->uid);
	char digits[PATH_MAX];

	if (!found)
		found = vm_registry_by_uid(a->registry,
					   js_string(a->by_uuid, uuid_digits(js_string(vm->entry, "uuid"), digits)));
	return found ?: vm_registry_at(a->registry, vm->vmx);
}

static void locate(const struct arrival *a, struct wanted *vm)
{
	const char *name = js_string(a->r->datastores, js_string(vm->entry, "datastore"));

	apply_uid_of(a->file, vm->entry, vm->uid);
	vm->datastore = name ? vm_datastores_find(a->datastores, name) : NULL;
	if (vm->datastore)
		path_format(vm->vmx, "%s/%s", vm->datastore->mountpoint, js_string(vm->entry, "path"));
}

/* ---- its files ---- */

static int read_config(struct vm_call *c, const struct wanted *vm, const char *vmx, struct dict **config)
{
	char expected[PATH_MAX], found[PATH_MAX];
	int status = vm_datastore_require(c->env, vmx, c->err);

	if (!status)
		status = hv_dict_read(vmx, config, c->err);
	if (status)
		return status;
	uuid_digits(js_string(vm->entry, "uuid"), expected);
	uuid_digits(dict_get(*config, "uuid.bios"), found);
	if (*expected && *found && strcmp(expected, found) != 0)
		return err_set(c->err, ERR_STALE,
			       "%s has another UUID; if it is this VM, remove \"uuid\" from the file", vmx);
	return 0;
}

static const char *nic_setting(const struct dict *config, unsigned nic, const char *name)
{
	char key[PATH_MAX];
	const char *value = dict_get(config, path_format(key, "ethernet%u.%s", nic, name));

	return value && *value ? value : NULL;
}

/* Returns NULL if the VM lacks the NIC, or its network is not known. */
static const char *network_of(const struct arrival *a, const struct wanted *vm, const struct dict *config, unsigned nic)
{
	char node[PATH_MAX];
	const char *listed = js_string(json_object_get(vm->entry, "nics"), path_format(node, "ethernet%u", nic));
	const char *by_key = js_string(a->networks, nic_setting(config, nic, "dvs.portgroupId"));

	if (dict_bool(nic_setting(config, nic, "present")) != 1)
		return NULL;
	return listed ?: nic_setting(config, nic, "networkName") ?: by_key;
}

/* A VM that is registered can be started, and would then be in the wrong VLAN. */
static int check_nics(const struct arrival *a, const struct wanted *vm, const struct dict *config)
{
	char node[PATH_MAX];

	for (unsigned nic = 0; nic < MAX_NICS; nic++) {
		const char *network = network_of(a, vm, config, nic);

		path_format(node, "ethernet%u", nic);
		if (!network && js_string(json_object_get(vm->entry, "nics"), node))
			return err_set(a->r->c->err, ERR_NOT_FOUND, "its .vmx has no %s; remove that NIC from the file",
				       node);
		if (network && recovery_network_conflicts(a->r, a->present_networks, network))
			return err_set(a->r->c->err, ERR_REFUSED,
				       "its network %s has other VLANs here; correct that, and repeat", network);
	}
	return 0;
}

/* Once a VM is registered, only a NIC that still names a distributed port group is changed. */
static json_t *nic_changes(const struct arrival *a, const struct wanted *vm, const struct dict *config, bool is_new)
{
	json_t *settings = json_object();
	char node[PATH_MAX];

	for (unsigned nic = 0; nic < MAX_NICS; nic++) {
		const char *key = nic_setting(config, nic, "dvs.portgroupId");
		const char *name = nic_setting(config, nic, "networkName"), *by_key = js_string(a->networks, key);
		const char *network = network_of(a, vm, config, nic);

		if (!network)
			continue;
		path_format(node, "ethernet%u", nic);
		if (is_new ? !key && str_equal(name, network) : !key || str_equal(name, network))
			continue;
		if (!name && by_key && strcmp(by_key, network) != 0)
			vm_warn(a->r->c, "%s: %s is connected to %s, as the file says, although its .vmx names %s",
				vm->item.name, node, network, by_key);
		settings_set(settings, node, ".networkName", network);
	}
	return settings;
}

/* *@changed: its NICs were, or would be. */
static int connect_nics(const struct arrival *a, const struct wanted *vm, const struct vm_registration *present,
			bool *changed)
{
	const char *vmx = present ? present->vmx : vm->vmx;
	DICT_AUTO struct dict *config = NULL;
	MACHINE_AUTO struct hv_machine *m = NULL;
	struct vm_call *c = a->r->c;
	json_auto_t *settings = NULL;
	json_t *args;
	int status = read_config(c, vm, vmx, &config);

	if (!status && !present)
		status = check_nics(a, vm, config);
	if (status)
		return status;
	settings = nic_changes(a, vm, config, !present);
	*changed = json_object_size(settings);
	if (a->r->options.dry_run)
		return hv_machine_from_dict(config, vmx, c->store, &m, c->err);
	if (!*changed)
		return 0;
	args = json_pack("{s:s, s:O}", "vm", present ? present->uid : vmx, "settings", settings);
	return present ? vm_run_anywhere(c, "set", args, NULL) : vm_run(c->env, "set", args, NULL, NULL, c->err);
}

/* ---- the plan ---- */

static json_t *create_row(const struct wanted *vm, const struct vm_registration *present)
{
	json_t *row = json_object(), *ha = js_string(vm->entry, "ha") ? vm_ha_default_policy() : json_false();

	js_str(row, "key", vm->item.name);
	js_str(row, "name", present ? present->name : vm->item.name);
	js_str(row, "uid", present ? present->uid : vm->uid);
	js_str(row, "vmx", present ? present->vmx : vm->vmx);
	js_bool(row, "entered", present);
	js_bool(row, "changes", apply_choose_place(present, vm->entry, row) || !present);
	json_object_set(ha, "priority", json_object_get(vm->entry, "ha"));
	json_object_set_new(row, "ha", ha);
	return row;
}

static void report_row(struct arrival *a, const json_t *row)
{
	const struct recovery_item item = { "VMs", js_string(row, "key") };
	json_t *warning;
	size_t i;

	json_array_foreach(json_object_get(row, "warnings"), i, warning)
		vm_warn(a->r->c, "%s: %s", item.name, json_string_value(warning));
	if (js_string(row, "error")) {
		recovery_report(a->r, item, RECOVERY_FAILED, js_string(row, "error"));
		return;
	}
	js_str(a->r->names, item.name, js_string(row, "name"));
	js_str(a->uids, item.name, js_string(row, "uid"));
	if (js_flag(row, "added") && json_object_get(row, "ha"))
		js_bool(a->r->protected, js_string(row, "uid"), true);
	recovery_report(a->r, item, js_flag(row, "changes") ? RECOVERY_RESTORED : RECOVERY_PRESENT,
			js_string(row, "note"));
}

/* A VM that this command has registered before is not read again. */
static void plan_present(struct arrival *a, const struct wanted *vm, const struct vm_registration *present)
{
	const bool is_read = !present->elsewhere && strcmp(present->uid, vm->uid) != 0;
	json_auto_t *row = create_row(vm, present);
	char note[PATH_MAX];
	bool changed = false;

	if (is_read && connect_nics(a, vm, present, &changed)) {
		recovery_report(a->r, vm->item, RECOVERY_FAILED, a->r->c->err->msg);
		return;
	}
	if (changed)
		js_bool(row, "changes", true);
	json_object_set_new(row, "note", json_string(apply_describe_vm(present, vm->item.name, vm->entry, note)));
	if (json_array_size(json_object_get(row, VM_PLACE_APPLIED)))
		json_array_append(a->rows, row);
	else
		report_row(a, row);
}

/* Returns why the VM has to wait, or NULL.  ESXi may still run the VMs of a datastore that is not adopted. */
static const char *why_later(const struct arrival *a, const struct wanted *vm, char note[PATH_MAX])
{
	const char *name = js_string(vm->entry, "datastore");
	const char *uuid = js_string(json_object_get(json_object_get(a->file, "datastores"), name), "uuid");
	const struct vm_datastore_state *d = vm->datastore;

	if (vm_registry_removed(a->registry, vm->uid).uid)
		return path_format(note, "it was removed here; to bring it back, register it with --uid %s", vm->uid);
	if (!d)
		return path_format(note, "repeat when this host has the datastore %s, or the VM is imported", name);
	if (d->needs_adoption)
		return path_format(note,
				   "when no ESXi host has %s mounted, adopt it with 'hv datastore adopt', and repeat",
				   d->name);
	if (vm_datastore_is_usable(d, VM_DATASTORE_READ) && !str_equal(d->uuid, uuid) && access(vm->vmx, F_OK) &&
	    errno == ENOENT)
		return path_format(note, "repeat when its files are on %s, or it is imported", d->name);
	return NULL;
}

static int check_new(const struct arrival *a, const struct wanted *vm)
{
	struct vm_call *c = a->r->c;
	const int status = vm_datastore_require(c->env, vm->vmx, c->err);

	if (status)
		return status;
	if (!vm_datastore_is_usable(vm->datastore, VM_DATASTORE_WRITE))
		return err_set(c->err, ERR_REFUSED, "the datastore %s is not writable; see 'hv datastore list'",
			       vm->datastore->name);
	if (vm_registry_find(a->registry, vm->item.name))
		return err_set(c->err, ERR_EXISTS,
			       "another VM has this name; rename that one, or this one in the file");
	return 0;
}

static void plan_vm(struct arrival *a, struct wanted *vm)
{
	const struct vm_registration *present;
	char note[PATH_MAX];
	bool changed;

	locate(a, vm);
	present = find_registered(a, vm);
	if (present)
		plan_present(a, vm, present);
	else if (why_later(a, vm, note))
		recovery_report(a->r, vm->item, RECOVERY_SKIPPED, note);
	else if (check_new(a, vm) || connect_nics(a, vm, NULL, &changed))
		recovery_report(a->r, vm->item, RECOVERY_FAILED, a->r->c->err->msg);
	else
		json_array_append_new(a->rows, create_row(vm, NULL));
}

/* ---- the registration ---- */

static int register_rows(struct arrival *a)
{
	struct vm_call *c = a->r->c;
	json_auto_t *result = NULL;
	json_t *row;
	size_t i;
	int status = 0;

	if (json_array_size(a->rows) && !a->r->options.dry_run)
		status = vm_run(c->env, "register.many", json_pack("{s:O}", "rows", a->rows), c->progress, &result,
				c->err);
	if (status)
		return status;
	json_array_foreach(json_object_get(result, "vms") ?: a->rows, i, row)
		report_row(a, row);
	json_object_del(result, "vms");
	if (result)
		vm_merge_result(c, result);
	return 0;
}

int apply_vms(struct recovery *r, const json_t *file, json_t *uids)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = NULL;
	VM_DATASTORES_AUTO struct vm_datastores *datastores = vm_datastores_survey(r->c->env, NULL);
	json_auto_t *by_uuid = json_object(), *networks = json_object(), *rows = json_array();
	json_auto_t *present_networks = vm_host_networks(r->c->env);
	const int status = vm_registry_read(r->c->env, &registry, r->c->err);
	struct arrival a = { r, file, uids, registry, datastores, by_uuid, networks, present_networks, rows };
	json_t *vms = json_object_get(file, "vms"), *entry;
	uint64_t done = 0;
	const char *name;

	if (status)
		return status;
	index_uuids(&a);
	json_object_foreach(json_object_get(file, "networks"), name, entry)
		json_object_set_new(networks, js_string(entry, "key"), json_string(name));
	json_object_foreach(vms, name, entry) {
		struct wanted vm = { .item = { "VMs", name }, .entry = entry };

		if (!progress_report(r->c->progress, "preparing", done++, json_object_size(vms), "VMs"))
			return err_set(r->c->err, ERR_INTERRUPTED, "cancelled at %s", name);
		plan_vm(&a, &vm);
	}
	return register_rows(&a);
}

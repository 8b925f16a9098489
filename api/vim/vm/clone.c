/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* CloneVM_Task.  Its spec describes the devices of the source, and is applied to those of the copy with the same keys.
 */
#include <strings.h>

#include "api/vim/vm/locator.h"

struct clone {
	const json_t *spec, *location;
	json_t *source_devices;
	json_t *args; /* of the operation "clone" */
	json_t *customization;
	struct vim_place place;
};

static const char *format_of(const json_t *backing)
{
	if (vim_arg_flag(backing, "thinProvisioned"))
		return "thin";
	return vim_arg_flag(backing, "eagerlyScrub") ? "eagerzeroedthick" : "zeroedthick";
}

/* Terraform sends the source's whole backing, with the datastore's root as its file. */
static int read_locator(struct vim_call *v, struct clone *k, const json_t *locator)
{
	const json_t *backing = vim_arg(locator, "diskBackingInfo"), *disk;
	const json_t *home = vim_datastore_of(v, text_of(k->place.dir) ?: js_string(v->self.data, "vmx"));
	json_auto_t *option = json_object();
	struct object datastore;
	int r = vim_only(v, locator, "diskId datastore diskBackingInfo");

	if (!r)
		r = vim_only(v, backing,
			     "fileName datastore diskMode thinProvisioned eagerlyScrub uuid changeId parent sharing");
	if (!r)
		r = vim_read_locator(v, k->source_devices, locator, &disk, &datastore);
	if (r)
		return r;
	if (!js_is(home, "moid", js_string(datastore.data, "moid")))
		js_str(option, "datastore", vim_datastore_id(datastore.data));
	if (backing && !js_flag(k->args, "linked") &&
	    strcmp(format_of(backing), format_of(vim_arg(disk, "backing"))) != 0)
		js_str(option, "format", format_of(backing));
	if (json_object_size(option))
		json_object_set(json_object_get(k->args, "disks") ?: js_obj(k->args, "disks"), js_string(disk, "#node"),
				option);
	return 0;
}

static int read_location(struct vim_call *v, struct clone *k)
{
	const char *move_type = vim_arg_text(k->location, "diskMoveType");
	int r = vim_only(v, k->location, "folder datastore pool host diskMoveType deviceChange disk");
	json_t *locator;

	js_bool(k->args, "linked", vim_has_word("createNewChildDiskBacking moveChildMostDiskBacking", move_type));
	if (!r)
		r = vim_read_place(v, k->location, &k->place);
	if (!r)
		r = vim_read_place(v, v->args, &k->place);
	/* An owner cannot use the pool of a template that is only offered to it. */
	if (!k->place.pool && !js_is(v->self.data, "access", "template"))
		k->place.pool = js_string(v->self.data, "pool");
	json_object_set(k->args, "dir", k->place.dir);
	EACH(locator, vim_arg_list(k->location, "disk"))
		if (!r)
			r = read_locator(v, k, locator);
	return r;
}

/* A NIC that @changes remove is on the network of another changed NIC until then. */
static void read_networks(struct vim_call *v, const struct clone *k, const json_t *changes, json_t *settings)
{
	char name[PATH_MAX], other_name[PATH_MAX], key[PATH_MAX];
	const char *other = NULL;
	json_t *change;

	EACH(change, changes)
		if (!other && vim_arg(change, "operation") && !vim_arg_is(change, "operation", "remove"))
			other = vim_network_of(v, vim_arg(change, "device"), other_name);
	EACH(change, changes) {
		const json_t *nic = vim_find_device(k->source_devices, vim_arg_number(change, "device.key", 0));
		const char *network = NULL;

		if (vim_arg_is(change, "operation", "edit"))
			network = vim_network_of(v, vim_arg(change, "device"), name);
		if (vim_arg_is(change, "operation", "remove"))
			network = other;
		if (network && js_string(nic, "macAddress"))
			js_str(settings, path_format(key, "%s.networkName", js_string(nic, "#node")), network);
	}
}

/* The copy gets these before it is registered, because a quota may not allow those of the source. */
static void read_charged_settings(struct vim_call *v, struct clone *k)
{
	static const char *const keys[][2] = { { "config.memoryMB", "memSize" },
					       { "config.numCPUs", "numvcpus" },
					       { "config.numCoresPerSocket", "cpuid.coresPerSocket" } };
	json_auto_t *set = json_object();
	json_t *settings = js_obj(set, "settings");

	for (size_t i = 0; i < ARRAY_LEN(keys); i++)
		if (vim_arg_number(k->spec, keys[i][0], 0) > 0)
			js_str(settings, keys[i][1], vim_arg_text(k->spec, keys[i][0]));
	read_networks(v, k, vim_arg_list(k->spec, "config.deviceChange"), settings);
	read_networks(v, k, vim_arg_list(k->location, "deviceChange"), settings);
	if (json_object_size(settings) && (*(k->place.pool ?: "") || js_flag(v->client->identity, "owner")))
		json_object_set(k->args, "set", set);
}

static int read_spec(struct vim_call *v, struct clone *k)
{
	const char *name = vim_arg_text(v->args, "name") ?: "";
	json_t *snapshot = NULL;
	char plain[PATH_MAX];
	int r = vim_only(v, k->spec, "location config customization powerOn snapshot template");

	if (!r)
		r = read_location(v, k);
	if (!r)
		r = vim_snapshot_of_vm(v, vim_arg(k->spec, "snapshot"), &snapshot);
	if (!r && vim_arg(k->spec, "customization"))
		r = vim_read_customization(v, vim_arg(k->spec, "customization"), name, &k->customization);
	js_str(k->args, "name", vim_unescape(name, plain));
	json_object_set(k->args, "snapshot", vim_arg(snapshot, "id"));
	js_bool(k->args, "register", true);
	if (!r)
		read_charged_settings(v, k);
	return r;
}

/* What the edit has left as in the source stays as it is in the copy. */
static void translate_edit(json_t *device, const json_t *source, const json_t *copy)
{
	const char *file = vim_arg_text(copy, "backing.fileName"), *mac = vim_arg_text(device, "macAddress");

	if (file && str_equal(vim_arg_text(device, "backing.fileName"), vim_arg_text(source, "backing.fileName")))
		js_str(vim_arg(device, "backing.fileName"), "#text", file);
	if (vim_arg_flag(device, "backing.thinProvisioned") == vim_arg_flag(source, "backing.thinProvisioned"))
		json_object_del(vim_arg(device, "backing"), "thinProvisioned");
	if (mac && strcasecmp(mac, js_string(source, "macAddress") ?: "") == 0 &&
	    strcasecmp(vim_arg_text(device, "addressType") ?: "", "manual") != 0) {
		json_object_del(device, "macAddress");
		json_object_del(device, "addressType");
	}
}

static int configure_copy(struct vim_call *v, const struct clone *k)
{
	json_auto_t *config = json_deep_copy(vim_arg(k->spec, "config")) ?: json_object();
	json_t *changes = vim_arg_list(config, "deviceChange") ?: js_arr(config, "deviceChange"), *change;
	json_auto_t *devices = vim_vm_devices(v, v->self.data);
	int r;

	json_array_extend(changes, vim_arg_list(k->location, "deviceChange"));
	EACH(change, changes) {
		const int64_t key = vim_arg_number(change, "device.key", 0);

		if (vim_arg_is(change, "operation", "edit"))
			translate_edit(vim_arg(change, "device"), vim_find_device(k->source_devices, key),
				       vim_find_device(devices, key));
	}
	r = vim_reconfigure(v, config, false, NULL);
	if (!r && k->customization)
		r = vim_vm_operation(v, "set", json_incref(k->customization), NULL);
	return r;
}

/* Deleting the VM leaves the disks outside its directory, which the spec may have attached.  The copied ones go too. */
static int discard_copy(struct vim_call *v, const struct clone *k, int r)
{
	const struct err cause = v->client->err;
	json_t *drive;

	vim_delete_on_failure(v, r);
	EACH(drive, json_object_get(v->self.data, "drives"))
		if (js_string(json_object_get(json_object_get(k->args, "disks"), js_string(drive, "node")),
			      "datastore"))
			(void)vim_call(v, "disk.delete", DATA(NULL, STR("path", js_string(drive, "path"))));
	v->client->err = cause;
	return r;
}

int vim_do_clone(struct vim_call *v)
{
	struct clone k = { .spec = vim_arg(v->args, "spec"),
			   .location = vim_arg(v->args, "spec.location"),
			   .source_devices = vim_keep(v, vim_vm_devices(v, v->self.data)),
			   .args = vim_keep(v, vim_vm_args(v->self.data, DATA(NULL, BOOL("wait", true)))) };
	int r = read_spec(v, &k);

	if (!r)
		r = vim_add_vm(v, "clone", json_incref(k.args), &k.place);
	if (r)
		return r;
	r = configure_copy(v, &k);
	if (r)
		return discard_copy(v, &k, r);
	if (vim_arg_flag(k.spec, "template"))
		return vim_vm_operation(v, "template", NULL, NULL);
	if (vim_arg_flag(k.spec, "powerOn"))
		return vim_vm_operation(v, "start", DATA(NULL, STR("host", k.place.host)), NULL);
	return 0;
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The OvfManager.  It converts between OVF descriptors and specs; lease.c transfers the files. */
#include <stdlib.h>

#include "api/vim/vim.h"
#include "common/log.h"

#define FIRST_CONTROLLER_KEY (-100)
#define FIRST_OTHER_KEY (-200)
#define FIRST_IDE_KEY 200
#define IDE_CONTROLLERS 2

static json_t *ovf_fault(const char *message)
{
	return DATA(NULL, VAL("fault", EMPTY("OvfUnsupportedPackage")), VAL("localizedMessage", js_utf8(message)));
}

static void add_warning(void *list, enum log_level level, const char *module, const char *line)
{
	(void)level, (void)module;
	vim_add(list, ovf_fault(line));
}

/* These methods return the problems of a descriptor in their results. */
struct package {
	struct dict *config;
	json_t *errors, *warnings;
	uint64_t file_bytes, disk_bytes;
};

static const char *drive_key(const struct dict *config, const char *node, const char *key)
{
	char name[PATH_MAX];

	return dict_get(config, path_format(name, "%s.%s", node, key));
}

static uint64_t drive_number(const struct dict *config, const char *node, const char *key)
{
	return (uint64_t)number_or(drive_key(config, node, key), 0);
}

static int read_package(struct vim_call *v, const json_t *params, struct package *p)
{
	const struct snap_ovf_choice choice = { .option = vim_arg_text(params, "deploymentOption") };
	struct snap_vmx_drive d;
	struct err err;
	int r;

	*p = (struct package){ .errors = vim_keep(v, vim_array("LocalizedMethodFault")),
			       .warnings = vim_keep(v, vim_array("LocalizedMethodFault")) };
	log_divert_warnings(add_warning, p->warnings);
	r = snap_ovf_read(vim_arg_text(v->args, "ovfDescriptor") ?: "", &choice, &p->config, &err);
	log_divert_warnings(NULL, NULL);
	if (r) {
		vim_add(p->errors, ovf_fault(err.msg));
		dict_free(p->config);
		p->config = dict_new();
	}
	for (size_t pos = 0; p->config && snap_vmx_next_drive(p->config, &pos, &d);) {
		p->file_bytes += drive_number(p->config, d.node, "ovf.fileBytes");
		p->disk_bytes += drive_number(p->config, d.node, "ovf.bytes");
	}
	return p->config ? 0 : err_set(&v->client->err, ERR_NOMEM, "OVF");
}

static const char *nic_key(const struct dict *config, unsigned n, const char *key)
{
	char node[PATH_MAX];

	return drive_key(config, path_format(node, "ethernet%u", n), key);
}

static json_t *list_options(const struct dict *config)
{
	json_t *list = vim_array("OvfDeploymentOption");
	struct snap_ovf_option option;

	for (size_t i = 0; snap_ovf_option_at(config, i, &option); i++)
		vim_add(list, DATA("OvfDeploymentOption", STR("key", option.id), STR("label", option.label),
				   STR("description", option.description)));
	return list;
}

static const char *default_option(const struct dict *config)
{
	struct snap_ovf_option option;

	for (size_t i = 0; snap_ovf_option_at(config, i, &option); i++)
		if (option.is_default)
			return option.id;
	return "";
}

int vim_do_parse_ovf(struct vim_call *v)
{
	json_auto_t *networks = vim_array("OvfNetworkInfo"), *seen = json_object();
	struct package p;
	const int r = read_package(v, vim_arg(v->args, "pdp"), &p);
	const char *name;

	if (r)
		return r;
	for (unsigned n = 0; (name = nic_key(p.config, n, "networkName")) != NULL; js_bool(seen, name, true), n++)
		if (!js_flag(seen, name))
			vim_add(networks, DATA("OvfNetworkInfo", STR("name", name), STR("description", "")));
	v->result =
		DATA("OvfParseDescriptorResult", VAL("network", json_incref(networks)),
		     VAL("property", vim_vapp_properties(p.config)),
		     STR("annotation", dict_get(p.config, "annotation") ?: ""),
		     LONG("approximateDownloadSize", p.file_bytes), LONG("approximateFlatDeploymentSize", p.disk_bytes),
		     STR("defaultEntityName", dict_get(p.config, "displayName") ?: ""), BOOL("virtualApp", false),
		     VAL("deploymentOption", list_options(p.config)),
		     STR("defaultDeploymentOption", default_option(p.config)), VAL("error", json_incref(p.errors)),
		     VAL("warning", json_incref(p.warnings)));
	dict_free(p.config);
	return 0;
}

int vim_do_validate_host(struct vim_call *v)
{
	struct package p;
	const int r = read_package(v, vim_arg(v->args, "vhp"), &p);

	v->result = DATA("OvfValidateHostResult", LONG("downloadSize", p.file_bytes),
			 LONG("flatDeploymentSize", p.disk_bytes), VAL("error", json_incref(p.errors)),
			 VAL("warning", json_incref(p.warnings)),
			 VAL("supportedDiskProvisioning",
			     vim_strings(vim_keep(v, json_pack("[s, s, s]", "thin", "thick", "eagerZeroedThick")))));
	dict_free(p.config);
	return r;
}

/* ---- import specs ---- */

struct importer {
	struct vim_call *v;
	struct package package;
	const char *provisioning;
	char vmx[PATH_MAX];
	json_t *changes, *files, *controllers; /* the last has their keys by node */
};

static int count(const json_t *list)
{
	return (int)json_array_size(items(list));
}

static void add_device(struct importer *x, json_t *device, bool create)
{
	vim_add(x->changes, DATA("VirtualDeviceConfigSpec", STR("operation", "add"),
				 STR("fileOperation", create ? "create" : NULL), VAL("device", device)));
}

static json_t *connection(const struct dict *config, const char *node)
{
	const bool on = dict_bool(drive_key(config, node, "startConnected")) != 0;

	return DATA("VirtualDeviceConnectInfo", BOOL("startConnected", on), BOOL("allowGuestControl", true),
		    BOOL("connected", false));
}

static json_t *controller_key(struct importer *x, const struct snap_vmx_drive *d)
{
	const bool scsi = strcmp(d->bus, "scsi") == 0;
	char node[PATH_MAX];

	if (strcmp(d->bus, "ide") == 0)
		return json_integer(FIRST_IDE_KEY + d->ctrl);
	if (!json_object_get(x->controllers, path_format(node, "%s%u", d->bus, d->ctrl))) {
		const int key = FIRST_CONTROLLER_KEY - (int)json_object_size(x->controllers);

		json_object_set_new(x->controllers, node, json_integer(key));
		add_device(x,
			   DATA(vim_type_of_model(d->bus, drive_key(x->package.config, node, "virtualDev")),
				INT("key", key), INT("busNumber", d->ctrl),
				STR("sharedBus", scsi ? "noSharing" : NULL)),
			   false);
	}
	return json_incref(json_object_get(x->controllers, node));
}

/* Every VM has these.  Terraform counts them in the spec, and accepts no VM without one. */
static void add_ide_controllers(struct importer *x)
{
	for (int bus = 0; bus < IDE_CONTROLLERS; bus++)
		add_device(x, DATA("VirtualIDEController", INT("key", FIRST_IDE_KEY + bus), INT("busNumber", bus)),
			   false);
}

static void add_drive(struct importer *x, const struct snap_vmx_drive *d)
{
	const char *file = drive_key(x->package.config, d->node, "ovf.file");
	const uint64_t bytes = drive_number(x->package.config, d->node, "ovf.bytes");
	json_t *controller = controller_key(x, d), *backing;
	const int key = file ? OVF_FILE_KEY - count(x->files) : FIRST_OTHER_KEY - count(x->changes);
	char path[PATH_MAX], suffix[PATH_MAX];

	if (file)
		vim_add(x->files,
			DATA("OvfFileItem", VAL("deviceId", json_sprintf(OVF_DEVICE_ID, key)), STR("path", file),
			     LONG("size", drive_number(x->package.config, d->node, "ovf.fileBytes")),
			     INT("cimType", d->disk ? 17 : 15), BOOL("create", !d->disk)));
	if (d->disk)
		backing = DATA("VirtualDiskFlatVer2BackingInfo", STR("fileName", ""), STR("diskMode", "persistent"),
			       BOOL("thinProvisioned", !vim_has_word("thick flat eagerZeroedThick", x->provisioning)),
			       BOOL("eagerlyScrub", strcmp(x->provisioning, "eagerZeroedThick") == 0));
	else if (file)
		backing = DATA(
			"VirtualCdromIsoBackingInfo",
			STR("fileName", vm_file(path, x->vmx, 0, path_format(suffix, "-cd%d.iso", count(x->files)))));
	else
		backing = DATA("VirtualCdromRemoteAtapiBackingInfo", STR("deviceName", ""));
	add_device(x,
		   DATA(d->disk ? "VirtualDisk" : "VirtualCdrom", INT("key", key), VAL("backing", backing),
			VAL("connectable", d->disk ? NULL : connection(x->package.config, d->node)),
			VAL("controllerKey", controller), INT("unitNumber", d->unit),
			VAL("capacityInKB", d->disk ? vim_number("xsd:long", (int64_t)div_up(bytes, 1024)) : NULL),
			VAL("capacityInBytes", d->disk ? vim_number("xsd:long", (int64_t)bytes) : NULL)),
		   d->disk);
}

/* A network that is not mapped keeps its name. */
static int add_nic(struct importer *x, unsigned n)
{
	const struct dict *config = x->package.config;
	const char *name = nic_key(config, n, "networkName"), *mac = nic_key(config, n, "address");
	char node[PATH_MAX];
	struct object network;
	json_t *mapping;

	EACH(mapping, vim_arg_list(x->v->args, "cisp.networkMapping")) {
		if (!vim_arg_is(mapping, "name", nic_key(config, n, "networkName")))
			continue;
		if (vim_object_need(x->v, vim_arg(mapping, "network"), "Network", &network))
			return -EINVAL;
		name = js_string(network.data, "name");
	}
	add_device(
		x,
		DATA(vim_type_of_model("ethernet", nic_key(config, n, "virtualDev")),
		     INT("key", FIRST_OTHER_KEY - count(x->changes)),
		     VAL("backing", DATA("VirtualEthernetCardNetworkBackingInfo", VAL("deviceName", vim_escape(name)))),
		     VAL("connectable", connection(config, path_format(node, "ethernet%u", n))),
		     STR("addressType", mac ? "manual" : "generated"), STR("macAddress", mac)),
		false);
	return 0;
}

static json_t *config_spec(struct importer *x, const char *name)
{
	const struct dict *config = x->package.config;
	const json_t *guest = vim_keep(x->v, vim_guest_id_from_vmx(dict_get(config, "guestOS")));
	json_t *options = vim_array("OptionValue");
	const char *key;

	for (size_t i = 0; (key = dict_name(config, i)) != NULL; i++)
		if (vim_has_word("bios.bootOrder bios.hddOrder uefi.secureBoot.enabled", key))
			vim_add(options, DATA("OptionValue", STR("key", key), STR("value", dict_get(config, key))));
	return DATA("VirtualMachineConfigSpec", STR("name", name),
		    STR("guestId",
			vim_keep(x->v, vim_guest_id_to_vmx(text_of(guest) ?: "")) ? text_of(guest) : "otherGuest64"),
		    STR("annotation", dict_get(config, "annotation")),
		    VAL("files", DATA("VirtualMachineFileInfo", STR("vmPathName", x->vmx))),
		    INT("numCPUs", number_or(dict_get(config, "numvcpus"), 1)),
		    INT("numCoresPerSocket", number_or(dict_get(config, "cpuid.coresPerSocket"), 1)),
		    LONG("memoryMB", number_or(dict_get(config, "memSize"), 0)),
		    VAL("deviceChange", json_incref(x->changes)), VAL("extraConfig", options),
		    VAL("vAppConfig", vim_vapp_spec(config)), STR("firmware", dict_get(config, "firmware") ?: "bios"));
}

static int map_properties(struct vim_call *v, const json_t *params, struct dict *config)
{
	json_t *property;

	EACH(property, vim_arg_list(params, "propertyMapping")) {
		const char *name = vim_arg_text(property, "key") ?: "", *value = vim_arg_text(property, "value") ?: "";
		const int r = *value ? snap_property_set(config, name, value, &v->client->err) : 0;

		if (r)
			return r;
	}
	return 0;
}

/* Terraform's manual has the policies' names from vCenter's REST API. */
static int check_import_params(struct vim_call *v, const json_t *params)
{
	const char *policy = vim_arg_text(params, "ipAllocationPolicy") ?: "";

	if (*(vim_arg_text(params, "diskProvisioning") ?: "") &&
	    !vim_has_word("thin sparse thick flat eagerZeroedThick", vim_arg_text(params, "diskProvisioning")))
		return vim_unsupported(v, "this diskProvisioning; use thin, thick or eagerZeroedThick");
	if (vim_has_word("transientPolicy fixedAllocatedPolicy TRANSIENT_IPPOOL STATIC_IPPOOL", policy))
		return vim_unsupported(v, "IP pools; use the ipAllocationPolicy dhcpPolicy or fixedPolicy");
	if (*policy && !vim_has_word("dhcpPolicy fixedPolicy DHCP STATIC_MANUAL", policy))
		return vim_invalid(v, "cisp.ipAllocationPolicy");
	return vim_only(v, params,
			"locale deploymentOption entityName hostSystem networkMapping ipAllocationPolicy ipProtocol "
			"propertyMapping diskProvisioning");
}

int vim_do_import_spec(struct vim_call *v)
{
	const json_t *params = vim_arg(v->args, "cisp");
	struct importer x = { v, .provisioning = vim_arg_text(params, "diskProvisioning") ?: "",
			      .changes = vim_keep(v, vim_array("VirtualDeviceConfigSpec")),
			      .files = vim_keep(v, vim_array("OvfFileItem")),
			      .controllers = vim_keep(v, json_object()) };
	const char *name = vim_arg_text(params, "entityName") ?: "";
	char root[PATH_MAX], plain[PATH_MAX];
	struct snap_vmx_drive d;
	struct object datastore;
	DICT_AUTO struct dict *config = NULL;
	int r = check_import_params(v, params);

	if (!r)
		r = vim_object_need(v, vim_arg(v->args, "datastore"), "Datastore", &datastore);
	if (!r)
		r = read_package(v, params, &x.package);
	config = x.package.config;
	if (!r && !count(x.package.errors))
		r = map_properties(v, params, config);
	if (r)
		return r;
	name = *name ? name : text_of(vim_keep(v, vim_escape(dict_get(config, "displayName"))));
	r = vim_free_vmx_path(v, path_format(root, "[%s]", js_string(datastore.data, "name")),
			      *vim_unescape(name, plain) ? plain : "vm", true, x.vmx);
	if (r)
		return r;
	add_ide_controllers(&x);
	for (size_t pos = 0; snap_vmx_next_drive(config, &pos, &d);)
		add_drive(&x, &d);
	for (unsigned n = 0; !r && nic_key(config, n, "present"); n++)
		r = add_nic(&x, n);
	v->result = DATA("OvfCreateImportSpecResult",
			 VAL("importSpec", count(x.package.errors) ? NULL
								   : DATA("VirtualMachineImportSpec",
									  VAL("configSpec", config_spec(&x, name)))),
			 VAL("fileItem", json_incref(x.files)), VAL("warning", json_incref(x.package.warnings)),
			 VAL("error", json_incref(x.package.errors)));
	return r;
}

/* ---- descriptors ---- */

static int set_key(struct vim_call *v, struct dict *config, const char *node, const char *key, const char *value)
{
	char name[PATH_MAX];

	return value && (*value || !*node)
		       ? dict_set(config, path_format(name, "%s%s", node, key), value, &v->client->err)
		       : 0;
}

/* The deviceId of a file is the key that a lease gave it, and ends with its node. */
static int describe_files(struct vim_call *v, const json_t *vm, struct dict *config)
{
	char bytes[PATH_MAX];
	json_t *item;
	int r = 0;

	EACH(item, json_object_get(vm, "drives")) {
		if (!r)
			r = set_key(v, config, js_string(item, "node"), ".ovf.bytes",
				    path_format(bytes, "%llu", (unsigned long long)js_number(item, "bytes")));
	}
	EACH(item, vim_arg_list(v->args, "cdp.ovfFiles")) {
		const char *node = path_basename(vim_arg_text(item, "deviceId") ?: "");

		if (!drive_key(config, node, "ovf.bytes")) {
			if (r)
				return r;
			return vim_invalid(v, "cdp.ovfFiles.deviceId");
		}
		if (!r)
			r = vim_only(v, item, "deviceId path size capacity populatedSize");
		if (!r)
			r = set_key(v, config, node, ".ovf.file", vim_arg_text(item, "path"));
		if (!r)
			r = set_key(v, config, node, ".ovf.fileBytes", vim_arg_text(item, "size"));
	}
	return r;
}

int vim_do_create_descriptor(struct vim_call *v)
{
	const json_t *params = vim_arg(v->args, "cdp");
	json_t *warnings = vim_keep(v, vim_array("LocalizedMethodFault")), *settings, *value;
	DICT_AUTO struct dict *config = dict_new();
	MEM_AUTO char *text = NULL;
	struct object vm;
	const char *key;
	int r = vim_only(v, params, "ovfFiles name description");

	if (!r)
		r = vim_object_need(v, vim_arg(v->args, "obj"), "VirtualMachine", &vm);
	if (r)
		return r;
	if (!config)
		return err_set(&v->client->err, ERR_NOMEM, "OVF");
	settings = vim_vm_settings(v, vm.data);
	json_object_foreach(settings, key, value) {
		if (!r)
			r = set_key(v, config, "", key, text_of(value));
	}
	if (!r)
		r = set_key(v, config, "display", "Name", vim_arg_text(params, "name"));
	if (!r)
		r = set_key(v, config, "annotation", "", vim_arg_text(params, "description"));
	if (!r)
		r = describe_files(v, vm.data, config);
	log_divert_warnings(add_warning, warnings);
	if (!r)
		r = snap_ovf_write(config, &text, &v->client->err);
	log_divert_warnings(NULL, NULL);
	v->result = DATA("OvfCreateDescriptorResult", STR("ovfDescriptor", text), VAL("warning", json_incref(warnings)),
			 BOOL("includeImageFiles", false));
	return r;
}

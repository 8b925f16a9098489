/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The export of a site: its datastores, folders, pools, attributes and VMs. */
#include "import/daemon/site.h"

#include <ctype.h>
#include <fnmatch.h>

#include "common/number.h"

#define SITE_FILE_VERSION 1
#define MAX_DEPTH 64u
#define FIRST_NIC_KEY 4000 /* that of ethernet0 */
#define MAX_NICS 10

json_t *site_section(const struct site_export *x, const char *name)
{
	return json_object_get(x->file, name);
}

const char *site_name_of(const struct site_export *x, xmlNode *node, const char *path)
{
	return js_string(x->names, esxi_text(node, path));
}

json_t *site_vm_of(const struct site_export *x, xmlNode *node, const char *path)
{
	const bool is_vm = esxi_is(esxi_follow(&x->all, node, path), "VirtualMachine");

	return is_vm ? json_object_get(site_section(x, "vms"), site_name_of(x, node, path)) : NULL;
}

char *site_plain_name(xmlNode *object, char name[PATH_MAX])
{
	for (char *p = esxi_name(object, name); *p; p++)
		if (*p == '/' || iscntrl((unsigned char)*p) || (*p == ' ' && (p == name || !p[1])))
			*p = '_';
	return name;
}

char *site_free_name(const json_t *entries, const char *wanted, char name[PATH_MAX])
{
	path_format(name, "%s", wanted);
	for (unsigned n = 2; json_object_get(entries, name); n++)
		path_format(name, "%s-%u", wanted, n);
	return name;
}

void site_differs(struct site_export *x, const char *kind, const char *name, const char *fmt, ...)
{
	json_t *row = js_add(site_section(x, "differences"));
	MEM_AUTO char *note = NULL;
	va_list ap;

	va_start(ap, fmt);
	note = str_vfmt(fmt, ap);
	va_end(ap);
	js_str(row, "kind", kind);
	js_str(row, "name", name);
	js_str(row, "note", note ?: fmt);
}

/* Adds the entry of @object to a section, under a name that is free. */
static json_t *add_entry(struct site_export *x, const char *section, xmlNode *object, const char *wanted)
{
	char name[PATH_MAX], original[PATH_MAX];

	site_free_name(site_section(x, section), wanted, name);
	if (strcmp(path_basename(name), esxi_name(object, original)) != 0)
		site_differs(x, section, original, "is called %s here", name);
	js_str(x->names, esxi_text(object, "obj"), name);
	return js_obj(site_section(x, section), name);
}

/* ---- datastores ---- */

static void add_datastore(struct site_export *x, xmlNode *datastore)
{
	xmlNode *vmfs = esxi_find(datastore, "info/vmfs"), *nas = esxi_find(datastore, "info/nas");
	char name[PATH_MAX], url[PATH_MAX];
	json_t *entry = add_entry(x, "datastores", datastore, site_plain_name(datastore, name));

	if (vmfs)
		js_str(entry, "uuid", esxi_text(vmfs, "uuid"));
	else if (nas)
		js_str(entry, "device",
		       path_format(url, "nfs://%s%s", esxi_text(nas, "remoteHost"), esxi_text(nas, "remotePath")));
	else
		site_differs(x, "datastores", name, "its type %s cannot be mounted; copy its VMs to VMFS or NFS",
			     esxi_text(datastore, "summary.type"));
}

/* ---- folders and pools ---- */

static bool is_pool(const xmlNode *object)
{
	return esxi_is(object, "ResourcePool") || esxi_is(object, "VirtualApp");
}

/* Sets @path to that below the top folder or pool, and returns the datacenter, cluster or host that has the tree. */
static xmlNode *locate(const struct site_export *x, xmlNode *node, char path[PATH_MAX], xmlNode **top)
{
	xmlNode *parent = esxi_follow(&x->all, node, "parent");
	char below[PATH_MAX], name[PATH_MAX];

	*path = '\0';
	for (unsigned depth = 0; depth < MAX_DEPTH && (is_pool(node) ? is_pool(parent) : esxi_is(parent, "Folder"));
	     depth++) {
		path_format(below, "%s", path);
		path_format(path, "%s%s%s", site_plain_name(node, name), *below ? "/" : "", below);
		node = parent;
		parent = esxi_follow(&x->all, node, "parent");
	}
	*top = node;
	return parent;
}

static void put_allocation(json_t *entry, const char *resource, xmlNode *allocation)
{
	const char *level = esxi_text(allocation, "shares/level");
	const int64_t reservation = number_or(esxi_text(allocation, "reservation"), 0);
	const int64_t limit = number_or(esxi_text(allocation, "limit"), -1);
	char key[PATH_MAX];

	if (*level && !str_equal(level, "normal"))
		js_str(entry, path_format(key, "%s_shares", resource),
		       str_equal(level, "custom") ? esxi_text(allocation, "shares/shares") : level);
	if (reservation > 0)
		js_u64(entry, path_format(key, "%s_reservation", resource), (uint64_t)reservation);
	if (limit > 0)
		js_u64(entry, path_format(key, "%s_limit", resource), (uint64_t)limit);
	if (allocation && !esxi_flag(allocation, "expandableReservation"))
		js_bool(entry, path_format(key, "%s_expandable", resource), false);
}

static void add_node(struct site_export *x, const char *section, xmlNode *node, const char *path)
{
	json_t *entry = add_entry(x, section, node, path);

	put_allocation(entry, "cpu", esxi_find(node, "config/cpuAllocation"));
	put_allocation(entry, "memory", esxi_find(node, "config/memoryAllocation"));
	if (esxi_is(node, "VirtualApp"))
		site_differs(x, "vApps", path, "becomes a pool, without its start order and properties");
}

/* Returns the owner of the tree if @node is a pool, or a folder of VMs, below the top level. */
static xmlNode *owner_of_node(const struct site_export *x, xmlNode *node, bool pools, char path[PATH_MAX],
			      xmlNode **top)
{
	xmlNode *owner = (pools ? is_pool(node) : esxi_is(node, "Folder")) ? locate(x, node, path, top) : NULL;

	if (!owner || (!pools && esxi_follow(&x->all, owner, "vmFolder") != *top))
		return NULL;
	return *path ? owner : NULL;
}

/* If several datacenters or clusters have such a tree, each gets a node of its own. */
static void add_tree(struct site_export *x, const char *section, bool pools)
{
	xmlNode *first = xmlFirstElementChild(esxi_objects_root(&x->all)), *top;
	char path[PATH_MAX], name[PATH_MAX], full[PATH_MAX];
	json_auto_t *owners = json_object();

	for (xmlNode *node = first; node; node = node->next) {
		xmlNode *owner = owner_of_node(x, node, pools, path, &top);

		if (owner)
			js_bool(owners, esxi_text(owner, "obj"), true);
	}
	for (xmlNode *node = first; node; node = node->next) {
		xmlNode *owner = owner_of_node(x, node, pools, path, &top);

		if (owner && json_object_size(owners) > 1 && !site_name_of(x, top, "obj")) {
			site_free_name(site_section(x, section), site_plain_name(owner, full), name);
			js_obj(site_section(x, section), name);
			js_str(x->names, esxi_text(top, "obj"), name);
		}
		if (owner && site_name_of(x, top, "obj"))
			add_node(x, section, node, path_format(full, "%s/%s", site_name_of(x, top, "obj"), path));
		else if (owner)
			add_node(x, section, node, path);
	}
}

/* ---- custom attributes ---- */

static int add_attributes(struct site_export *x)
{
	const char *manager = js_string(x->e->content, "customFieldsManager");
	xmlNode *fields = NULL;
	const int r = manager ? esxi_property(x->e, "CustomFieldsManager", manager, "field", &fields) : 0;

	ESXI_FOREACH(fields, "CustomFieldDef", field) {
		const char *name = esxi_text(field, "name"), *type = esxi_text(field, "managedObjectType");
		json_t *entry;

		if (*type && !str_equal(type, "VirtualMachine")) {
			site_differs(x, "attributes", name, "is for the type %s; only VMs have attributes", type);
			continue;
		}
		entry = js_obj(site_section(x, "attributes"), name);
		if (*type)
			js_str(entry, "type", type);
		js_str(x->fields, esxi_text(field, "key"), name);
	}
	return r;
}

/* ---- VMs ---- */

static void put_nics(struct site_export *x, xmlNode *vm, json_t *entry)
{
	json_auto_t *nics = json_object();
	char node[PATH_MAX], name[PATH_MAX];
	int64_t count = 0;

	ESXI_FOREACH(vm, "config.hardware.device/VirtualDevice", device) {
		const int64_t index = number_or(esxi_text(device, "key"), 0) - FIRST_NIC_KEY;
		const char *network;

		if (!esxi_find(device, "macAddress") && !esxi_find(device, "addressType"))
			continue;
		network = site_network_of(x, vm, device);
		path_format(node, "ethernet%d", (int)(index >= 0 && index < MAX_NICS ? index : count));
		count++;
		if (network)
			js_str(nics, node, network);
		else
			site_differs(x, "vms", esxi_name(vm, name), "the network of %s has no counterpart; choose one",
				     node);
	}
	if (json_object_size(nics))
		json_object_set(entry, "nics", nics);
}

static void put_attributes(const struct site_export *x, xmlNode *vm, json_t *entry)
{
	ESXI_FOREACH(vm, "customValue/CustomFieldValue", value) {
		const char *name = js_string(x->fields, esxi_text(value, "key"));

		if (name && *esxi_text(value, "value"))
			js_str(json_object_get(entry, "attributes") ?: js_obj(entry, "attributes"), name,
			       esxi_text(value, "value"));
	}
}

/* Two datacenters can have different datastores of one name. */
static const char *datastore_of(const struct site_export *x, xmlNode *vm, const char **path)
{
	const char *given = esxi_text(vm, "summary.config/vmPathName");
	char name[PATH_MAX], prefix[PATH_MAX];

	ESXI_FOREACH(vm, "datastore/ManagedObjectReference", ref) {
		const size_t n = strlen(path_format(prefix, "[%s] ", esxi_name(esxi_follow(&x->all, ref, ""), name)));

		if (strncmp(given, prefix, n) == 0 && vm_is_config(given)) {
			*path = given + n;
			return site_name_of(x, ref, "");
		}
	}
	return NULL;
}

/* All VMs that share a name get another, so that no script reaches the wrong one. */
static char *choose_vm_name(const struct site_export *x, xmlNode *vm, const json_t *counts, char name[PATH_MAX])
{
	const char *folder = site_name_of(x, vm, "parent");
	char plain[PATH_MAX], wanted[PATH_MAX];

	if (js_number(counts, site_plain_name(vm, plain)) == 1 && !vm_is_config(plain))
		return path_format(name, "%s", plain);
	return site_free_name(counts, path_format(wanted, "%s-%s", plain, folder ? path_basename(folder) : "vm"), name);
}

static void add_vm(struct site_export *x, xmlNode *vm, const json_t *counts, json_t *files)
{
	const char *path = NULL, *datastore = datastore_of(x, vm, &path);
	char name[PATH_MAX], file[PATH_MAX];
	json_t *entry;

	if (!fnmatch(IMPORT_VCLS_PATTERN, esxi_name(vm, name), FNM_EXTMATCH)) {
		site_differs(x, "vms", name, "is an agent of vSphere, and is left out");
		return;
	}
	if (!datastore || json_object_get(files, path_format(file, "%s/%s", datastore, path))) {
		site_differs(x, "vms", name, "has no .vmx of its own on a datastore, and is left out");
		return;
	}
	js_bool(files, file, true);
	entry = add_entry(x, "vms", vm, choose_vm_name(x, vm, counts, name));
	js_str(entry, "datastore", datastore);
	js_str(entry, "path", path);
	if (*esxi_text(vm, "summary.config/uuid"))
		js_str(entry, "uuid", esxi_text(vm, "summary.config/uuid"));
	json_object_set_new(entry, "folder", json_string(site_name_of(x, vm, "parent")));
	json_object_set_new(entry, "pool", json_string(site_name_of(x, vm, "resourcePool")));
	if (str_equal(esxi_text(vm, "runtime.powerState"), "poweredOn"))
		js_bool(entry, "running", true);
	if (str_equal(esxi_text(vm, "runtime.powerState"), "suspended"))
		site_differs(x, "vms", name, "is suspended, and its memory cannot be carried over; shut it down");
	if (esxi_find(vm, "summary.config/ftInfo"))
		site_differs(x, "vms", name, "Fault Tolerance has no counterpart; turn it off");
	put_nics(x, vm, entry);
	put_attributes(x, vm, entry);
}

static void add_vms(struct site_export *x)
{
	json_auto_t *counts = json_object(), *files = json_object();
	char name[PATH_MAX];

	ESXI_FOREACH(esxi_objects_root(&x->all), "VirtualMachine", vm) {
		site_plain_name(vm, name);
		js_u64(counts, name, js_number(counts, name) + 1);
	}
	ESXI_FOREACH(esxi_objects_root(&x->all), "VirtualMachine", vm)
		add_vm(x, vm, counts, files);
}

/* ---- the whole ---- */

static int read_objects(struct site_export *x)
{
	static const char *const wanted[][2] = {
		{ "Folder", "name parent" },
		{ "Datacenter", "name parent vmFolder" },
		{ "Datastore", "name info summary.type" },
		{ "ComputeResource", "name host" },
		{ "ClusterComputeResource", "configurationEx" },
		{ "HostSystem", "name parent config.network.portgroup config.autoStart" },
		{ "ResourcePool", "name parent config" },
		{ "Network", "name" },
		{ "DistributedVirtualSwitch", "name" },
		{ "DistributedVirtualPortgroup", "config tag" },
		{ "VirtualMachine", "name parent resourcePool datastore summary.config runtime.powerState runtime.host "
				    "customValue config.hardware.device" },
	};
	int r = 0;

	for (size_t i = 0; !r && i < ARRAY_LEN(wanted); i++)
		r = esxi_objects_read(x->e, &x->all, wanted[i][0], wanted[i][1]);
	return r;
}

static int translate(struct site_export *x)
{
	char name[PATH_MAX];
	int r = read_objects(x);

	if (!r)
		r = add_attributes(x);
	if (r)
		return r;
	ESXI_FOREACH(esxi_objects_root(&x->all), "Datastore", datastore)
		add_datastore(x, datastore);
	ESXI_FOREACH(esxi_objects_root(&x->all), "StoragePod", pod)
		site_differs(x, "datastore clusters", esxi_name(pod, name), "Storage DRS has no counterpart");
	site_add_networks(x);
	add_tree(x, "folders", false);
	add_tree(x, "pools", true);
	add_vms(x);
	site_add_policies(x);
	r = site_add_tags(x);
	if (!r)
		r = site_add_grants(x);
	site_differs(x, "not read", "*",
		     "alarms, scheduled tasks, storage policies, content libraries, customization specifications, "
		     "and the hosts' own settings, such as uplinks");
	return r;
}

int esxi_export_site(struct vm_call *c)
{
	static const char *const sections[] = { "cluster",    "datastores", "networks",	  "folders", "pools",
						"categories", "tags",	    "attributes", "vms",     "rules" };
	json_auto_t *file = json_pack("{s:i}", "version", SITE_FILE_VERSION);
	json_auto_t *names = json_object(), *fields = json_object();
	struct site_export x = { .file = file, .names = names, .fields = fields };
	struct import_source *source = NULL;
	int r = esxi_open_for_files(c, &source);

	for (size_t i = 0; i < ARRAY_LEN(sections); i++)
		js_obj(file, sections[i]);
	js_arr(file, "grants");
	js_arr(file, "differences");
	x.e = (struct esxi *)source;
	if (!r)
		r = translate(&x);
	if (source)
		source->ops->close(source);
	esxi_objects_free(&x.all);
	if (r)
		return r;
	for (size_t i = 1; i < ARRAY_LEN(sections); i++)
		js_u64(c->result, sections[i], json_object_size(site_section(&x, sections[i])));
	js_u64(c->result, "grants", json_array_size(site_section(&x, "grants")));
	json_object_set(c->result, "differences", site_section(&x, "differences"));
	js_str(c->result, "file", js_string(c->args, "file"));
	return site_write(file, js_string(c->args, "file"), c->err);
}

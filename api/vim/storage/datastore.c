/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Datastores and networks. */
#include "api/vim/vim.h"

bool vim_host_has_datastore(const json_t *host, const json_t *datastore)
{
	json_t *mountpoint;

	EACH(mountpoint, json_object_get(host, "datastores"))
		if (json_equal(mountpoint, json_object_get(datastore, "mountpoint")))
			return true;
	return js_flag(host, "local") && !js_flag(datastore, "foreign");
}

static bool is_nfs(const json_t *datastore)
{
	return js_is(datastore, "kind", "nfs");
}

/* As .vmx files name it. */
static GETTER(get_url)
{
	return json_sprintf("/vmfs/volumes/%s", js_string(o->data, "uuid") ?: js_string(o->data, "name"));
}

static GETTER(get_summary)
{
	const bool online = js_is(o->data, "state", "online");

	return DATA(
		"DatastoreSummary", REF("datastore", "Datastore", o->id), VAL("name", vim_get_name(v, o)),
		VAL("url", get_url(v, o)), LONG("capacity", js_number(o->data, "capacity_bytes")),
		LONG("freeSpace", js_number(o->data, "free_bytes")),
		VAL("uncommitted", online ? vim_number("xsd:long", (int64_t)vim_uncommitted_bytes(v, o->data)) : NULL),
		BOOL("accessible", online), STR("type", is_nfs(o->data) ? "NFS" : "VMFS"),
		STR("maintenanceMode", "normal"));
}

static GETTER(get_nas_volume)
{
	const char *server = js_string(o->data, "server") ?: "";

	return DATA("HostNasVolume", STR("type", "NFS"), VAL("name", vim_get_name(v, o)),
		    LONG("capacity", js_number(o->data, "capacity_bytes")), STR("remoteHost", server),
		    STR("remotePath", js_string(o->data, "export") ?: ""),
		    VAL("remoteHostNames", vim_add(vim_array("string"), json_string(server))),
		    STR("securityType", "AUTH_SYS"));
}

/* The device can contain a secret, so the extent has the datastore's name. */
static GETTER(get_vmfs_volume)
{
	const json_t *d = o->data;
	json_t *extent = DATA("HostScsiDiskPartition", VAL("diskName", vim_get_name(v, o)), INT("partition", 1));

	return DATA("HostVmfsVolume", STR("type", "VMFS"), VAL("name", vim_get_name(v, o)),
		    LONG("capacity", js_number(d, "capacity_bytes")),
		    INT("blockSizeMb", js_number(d, "block_bytes") / MIB),
		    INT("maxBlocks", js_number(d, "capacity_bytes") / (js_number(d, "block_bytes") ?: MIB)),
		    INT("majorVersion", js_number(d, "vmfs_version")),
		    VAL("version", json_sprintf("%u", (unsigned)js_number(d, "vmfs_version"))),
		    STR("uuid", js_string(d, "uuid") ?: ""),
		    VAL("extent", vim_add(vim_array("HostScsiDiskPartition"), extent)), BOOL("vmfsUpgradable", false));
}

static GETTER(get_volume)
{
	return is_nfs(o->data) ? get_nas_volume(v, o) : get_vmfs_volume(v, o);
}

static GETTER(get_info)
{
	const bool nfs = is_nfs(o->data);

	return DATA(nfs ? "NasDatastoreInfo" : "VmfsDatastoreInfo", VAL("name", vim_get_name(v, o)),
		    VAL("url", get_url(v, o)), LONG("freeSpace", js_number(o->data, "free_bytes")),
		    LONG("maxFileSize", js_number(o->data, "max_file_bytes")),
		    VAL(nfs ? "nas" : "vmfs", get_volume(v, o)));
}

static GETTER(get_mount)
{
	const bool read_only = js_flag(o->data, "read_only") || js_flag(o->data, "needs_adoption");

	return DATA("HostMountInfo", VAL("path", get_url(v, o)),
		    STR("accessMode", read_only ? "readOnly" : "readWrite"),
		    BOOL("mounted", !js_is(o->data, "state", "offline")),
		    BOOL("accessible", js_is(o->data, "state", "online")));
}

json_t *vim_datastore_mount(struct vim_call *v, json_t *datastore)
{
	const struct object *o = &(struct object){ .data = datastore };

	return DATA("HostFileSystemMountInfo", VAL("mountInfo", get_mount(v, o)), VAL("volume", get_volume(v, o)));
}

/* Another host reports only the datastores that it can use. */
static GETTER(get_mounts)
{
	json_auto_t *mount = get_mount(v, o);
	json_auto_t *usable = vim_extend(json_copy(mount), DATA(NULL, BOOL("mounted accessible", true)));
	json_t *list = vim_array("DatastoreHostMount"), *hosts = vim_all_hosts(v), *host;
	const char *id;

	json_object_foreach(hosts, id, host)
		if (vim_host_has_datastore(host, o->data))
			vim_add(list, DATA("DatastoreHostMount", REF("key", "HostSystem", id),
					   VAL("mountInfo", json_incref(js_flag(host, "local") ? mount : usable))));
	return list;
}

static GETTER(get_datastore_capability)
{
	return DATA("DatastoreCapability", BOOL("directoryHierarchySupported", true),
		    BOOL("rawDiskMappingsSupported", !is_nfs(o->data)), BOOL("perFileThinProvisioningSupported", true),
		    BOOL("storageIORMSupported nativeSnapshotSupported", false),
		    BOOL("topLevelDirectoryCreateSupported", true));
}

static GETTER(get_users)
{
	json_t *list = vim_array(MOREF), *vms = vim_keep(v, vim_get_vms(v, o)), *ref, *used, *item;
	struct object vm;

	EACH(ref, items(vms)) {
		if (!vim_object_find(v, ref, &vm) ||
		    !vim_object_get(v, &vm, vim_type_is(o->type->name, "Network") ? "network" : "datastore", &used))
			continue;
		EACH(item, items(used))
			if (js_is(item, "#text", js_string(o->data, "moid") ?: o->id))
				vim_add(list, json_incref(ref));
	}
	return list;
}

const struct property datastore_properties[] = {
	{ "parent", .ref = { "Folder", ID_DATASTORE_FOLDER } },
	{ "summary", .get = get_summary },
	{ "summary.name", .get = vim_get_name },
	{ "summary.url", .get = get_url },
	{ "info", .get = get_info },
	{ "host", .get = get_mounts },
	{ "vm", .get = get_users },
	{ "capability", .get = get_datastore_capability },
	{ "browser", .ref = { "HostDatastoreBrowser", "ha-browser" } },
	{ .names = "iormConfiguration" },
	{ 0 },
};

bool vim_host_has_network(const json_t *host, const json_t *network)
{
	return (js_flag(host, "local") && !js_flag(network, "foreign")) ||
	       string_index(json_object_get(host, "networks"), js_string(network, "name")) >= 0;
}

static GETTER(get_network_hosts)
{
	json_t *list = vim_array(MOREF), *hosts = vim_all_hosts(v), *host;
	const char *id;

	json_object_foreach(hosts, id, host)
		if (vim_host_has_network(host, o->data))
			vim_add(list, vim_ref("HostSystem", id));
	return list;
}

static bool is_up_on_any_host(struct vim_call *v, const json_t *network)
{
	json_t *host;

	if (!js_is(network, "state", "down"))
		return true;
	EACH(host, json_object_get(vim_cluster(v), "hosts")) {
		const json_t *state =
			json_object_get(json_object_get(host, "network_states"), js_string(network, "name"));

		if (state && !js_is(state, "state", "down"))
			return true;
	}
	return false;
}

static GETTER(get_network_summary)
{
	return DATA("NetworkSummary", REF("network", "Network", o->id), VAL("name", vim_get_name(v, o)),
		    BOOL("accessible", is_up_on_any_host(v, o->data)), STR("ipPoolName", ""));
}

const struct property network_properties[] = {
	{ "parent", .ref = { "Folder", ID_NETWORK_FOLDER } },
	{ "summary", .get = get_network_summary },
	{ "host", .get = get_network_hosts },
	{ "vm", .get = get_users },
	{ 0 },
};

static json_t *share_address(const json_t *spec)
{
	const char *server = vim_arg_text(spec, "remoteHost"), *path = vim_arg_text(spec, "remotePath");
	const bool is_ipv6 = strchr(server, ':') && *server != '[';

	return json_sprintf("%s%s%s:%s%s", is_ipv6 ? "[" : "", server, is_ipv6 ? "]" : "", *path == '/' ? "" : "/",
			    path);
}

static int check_nas_spec(struct vim_call *v, const json_t *spec)
{
	static const char *const required[] = { "remoteHost", "remotePath", "localPath" };

	for (size_t i = 0; i < ARRAY_LEN(required); i++)
		if (!*(vim_arg_text(spec, required[i]) ?: ""))
			return vim_invalid(v, required[i]);
	if (strchr(vim_arg_text(spec, "remoteHost"), '/'))
		return vim_invalid(v, "remoteHost");
	if (!vim_arg_is(spec, "accessMode", "readWrite") && !vim_arg_is(spec, "accessMode", "readOnly"))
		return vim_invalid(v, "accessMode");
	if (!vim_has_word("NFS nfs", vim_arg_text(spec, "type") ?: "NFS"))
		return vim_unsupported(v, "a NAS type other than NFS, which is version 3");
	if (!vim_has_word("AUTH_SYS", vim_arg_text(spec, "securityType") ?: "AUTH_SYS"))
		return vim_unsupported(v, "Kerberos");
	return 0;
}

/* A share that is not adopted yet is read-only, because the API has no way to confirm that ESXi has left it. */
int vim_do_create_nas_datastore(struct vim_call *v)
{
	const json_t *spec = vim_arg(v->args, "spec");
	json_auto_t *added = NULL;
	char text[PATH_MAX];
	int r = check_nas_spec(v, spec);

	if (r)
		return r;
	r = client_call(v->client, "datastore.add",
			DATA(NULL, STR("name", vim_arg_text(spec, "localPath")), VAL("device", share_address(spec)),
			     STR("options", vim_arg_is(spec, "accessMode", "readOnly") ? "ro,nodev" : NULL)),
			&added);
	if (r)
		return r;
	v->result = vim_ref("Datastore", path_format(text, "datastore-%s", vim_datastore_id(added)));
	return 0;
}

int vim_do_remove_datastore(struct vim_call *v)
{
	struct object o;
	int r = vim_object_need(v, vim_arg(v->args, "datastore"), "Datastore", &o);

	if (r)
		return r;
	return vim_call(v, "datastore.remove", DATA(NULL, STR("name", vim_datastore_argument(o.data))));
}

int vim_do_rename_datastore(struct vim_call *v)
{
	char name[PATH_MAX];

	if (!*vim_unescape(vim_arg_text(v->args, "newName") ?: "", name))
		return vim_invalid(v, "newName");
	return vim_call(v, vim_is_clustered(v) ? "cluster.datastore.rename" : "datastore.rename",
			DATA(NULL, STR("name", vim_datastore_id(v->self.data)), STR("to", name)));
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The properties and methods of a host. */
#include <gnutls/crypto.h>
#include <stdlib.h>
#include <time.h>

#include "api/vim/vim.h"

#define NO_BITS "----:----:----:----:----:----:----:----"
#define LONG_MODE "--1-:----:----:----:----:----:----:----"

static uint64_t number(const struct object *o, const char *key)
{
	return js_number(o->data, key);
}

/* Derived from the name, so that all hosts of a cluster agree. */
static GETTER(get_uuid)
{
	const char *name = js_string(o->data, "name") ?: "";
	uint8_t digest[32] = { 0 };
	char text[48];

	(void)gnutls_hash_fast(GNUTLS_DIG_SHA256, name, strlen(name), digest);
	hv_format_bios_uuid(digest, text);
	return vim_uuid(text);
}

json_t *vim_host_system(struct vim_call *v, const json_t *host)
{
	if (!host || js_flag(host, "local"))
		return vim_query(v, "host.system.status", NULL);
	return js_is(host, "state", "online") ? vim_try_query(v, "host.system.status", vim_host_args(host)) : NULL;
}

static json_t *cpu_packages(const json_t *system, uint64_t hz)
{
	const char *vendor = js_is(system, "cpu_vendor", "GenuineIntel")   ? "intel"
			     : js_is(system, "cpu_vendor", "AuthenticAMD") ? "amd"
									   : "unknown",
		   *id;
	json_t *list = vim_array("HostCpuPackage"), *threads;

	json_object_foreach(json_object_get(system, "packages"), id, threads)
		vim_add(list,
			DATA("HostCpuPackage", SHORT("index", number_or(id, 0)), STR("vendor", vendor), LONG("hz", hz),
			     LONG("busHz", 0), STR("description", js_string(system, "cpu_model") ?: ""),
			     VAL("threadId", DATA("short", VAL("#items", json_incref(threads))))));
	return list;
}

static json_t *bios_info(const json_t *system)
{
	struct tm tm = { 0 };
	const bool dated = strptime(js_string(system, "bios_date") ?: "", "%m/%d/%Y", &tm);

	return DATA("HostBIOSInfo", STR("biosVersion", js_string(system, "bios_version") ?: ""),
		    TIME("releaseDate", dated ? (uint64_t)timegm(&tm) : 0),
		    STR("vendor", js_string(system, "bios_vendor") ?: ""));
}

/* For members that cannot be left out. */
static const char *firmware_text(const json_t *system, const char *key)
{
	const char *text = js_string(system, key);

	return text && *text ? text : "Unknown";
}

#define PACKAGES(system) (json_object_size(json_object_get(system, "packages")) ?: 1)

static GETTER(get_hardware)
{
	const json_t *s = vim_host_system(v, o->data);
	const uint64_t hz = number(o, "cpu_mhz") * 1000000, nodes = js_number(s, "numa_nodes");
	json_t *system = DATA("HostSystemInfo", STR("vendor", firmware_text(s, "vendor")),
			      STR("model", firmware_text(s, "model")), VAL("uuid", get_uuid(v, o)));
	json_t *cpu = DATA("HostCpuInfo", SHORT("numCpuPackages", PACKAGES(s)),
			   SHORT("numCpuCores", js_number(s, "cores") ?: number(o, "cpus")),
			   SHORT("numCpuThreads", number(o, "cpus")), LONG("hz", hz));
	json_t *features =
		DATA("HostCpuIdInfo", INT("level", 0x80000001), STR("eax ebx ecx", NO_BITS), STR("edx", LONG_MODE));

	return DATA("HostHardwareInfo", VAL("systemInfo", system), VAL("cpuInfo", cpu),
		    VAL("cpuPkg", cpu_packages(s, hz)), LONG("memorySize", number(o, "memory_bytes")),
		    VAL("numaInfo",
			!nodes ? NULL
			       : DATA("HostNumaInfo", STR("type", nodes > 1 ? "NUMA" : "UMA"), INT("numNodes", nodes))),
		    BOOL("smcPresent", false), VAL("cpuFeature", vim_add(vim_array("HostCpuIdInfo"), features)),
		    VAL("biosInfo", bios_info(s)));
}

static GETTER(get_runtime)
{
	const bool online = js_is(o->data, "state", "online");

	return DATA("HostRuntimeInfo",
		    ENUM("connectionState", "HostSystemConnectionState", online ? "connected" : "notResponding"),
		    ENUM("powerState", "HostSystemPowerState", online ? "poweredOn" : "unknown"),
		    STR("standbyMode", "none"), BOOL("inMaintenanceMode", js_flag(o->data, "maintenance")),
		    TIME("bootTime", js_number(vim_host_system(v, o->data), "boot_time")));
}

static GETTER(get_stats)
{
	const json_t *system = vim_host_system(v, o->data);
	const int64_t mhz = vim_host_used_mhz(v, o->data);
	const uint64_t used = number(o, "memory_bytes") - number(o, "memory_available_bytes");

	return DATA("HostListSummaryQuickStats", INT_IF(mhz >= 0, "overallCpuUsage", mhz),
		    INT_IF(js_is(o->data, "state", "online"), "overallMemoryUsage", used / MIB),
		    INT_IF(system, "uptime", js_number(system, "uptime_s")));
}

/* Unset while that host does not answer. */
static json_t *get_there(struct vim_call *v, const struct object *o, vim_getter *get)
{
	struct vim_scope outer;
	json_t *value;

	if (!js_flag(o->data, "local") && !js_is(o->data, "state", "online"))
		return NULL;
	outer = vim_enter_host(v, o->data);
	value = get(v, o);
	vim_leave_host(v, outer);
	return value;
}

static GETTER(get_summary)
{
	const json_t *s = vim_host_system(v, o->data), *network = vim_keep(v, get_there(v, o, vim_get_network_info));
	json_t *hardware =
		DATA("HostHardwareSummary", STR("vendor", firmware_text(s, "vendor")),
		     STR("model", firmware_text(s, "model")), VAL("uuid", get_uuid(v, o)),
		     LONG("memorySize", number(o, "memory_bytes")),
		     STR("cpuModel", js_string(s, "cpu_model") ?: "x86-64"), INT("cpuMhz", number(o, "cpu_mhz")),
		     SHORT("numCpuPkgs", PACKAGES(s)), SHORT("numCpuCores", js_number(s, "cores") ?: number(o, "cpus")),
		     SHORT("numCpuThreads", number(o, "cpus")),
		     INT("numNics", json_array_size(items(vim_arg(network, "pnic")))), INT("numHBAs", 0));
	json_t *config = DATA("HostConfigSummary", VAL("name", vim_get_name(v, o)), INT("port", vim_server_port(v)),
			      VAL("sslThumbprint", get_there(v, o, vim_get_host_thumbprint)),
			      VAL("product", vim_get_product(v, o)), BOOL("vmotionEnabled", vim_is_clustered(v)),
			      BOOL("faultToleranceEnabled", false));

	return DATA("HostListSummary", REF("host", "HostSystem", o->id), VAL("hardware", hardware),
		    VAL("runtime", get_runtime(v, o)), VAL("config", config), VAL("quickStats", get_stats(v, o)),
		    VAL("overallStatus", vim_get_status(v, o)), BOOL("rebootRequired", false));
}

static GETTER(get_own_network)
{
	return get_there(v, o, vim_get_network_info);
}

static GETTER(get_own_autostart)
{
	return get_there(v, o, vim_get_autostart);
}

static GETTER(get_settings)
{
	return DATA(NULL, VAL("storageDevice", vim_get_storage_devices(v, o)),
		    VAL("fileSystemVolume", vim_get_volumes(v, o)), VAL("network", vim_get_network_info(v, o)),
		    VAL("virtualNicManagerInfo", vim_get_nic_manager_info(v, o)),
		    VAL("service", vim_get_services(v, o)), VAL("autoStart", vim_get_autostart(v, o)),
		    VAL("option", vim_get_options(v, o)), VAL("dateTimeInfo", vim_get_time_info(v, o)),
		    ENUM("lockdownMode", "HostLockdownMode", "lockdownDisabled"));
}

static GETTER(get_config)
{
	json_t *config =
		DATA("HostConfigInfo", REF("host", "HostSystem", o->id), VAL("product", vim_get_product(v, o)));

	return vim_extend(config, get_there(v, o, get_settings));
}

#define MANAGER(name, kind, id) VAL(name, vim_manager_ref(kind, id, o->data))

static GETTER(get_managers)
{
	return DATA("HostConfigManager", MANAGER("datastoreSystem", "HostDatastoreSystem", "ha-datastoresystem"),
		    MANAGER("storageSystem", "HostStorageSystem", "storageSystem"),
		    MANAGER("networkSystem", "HostNetworkSystem", "networkSystem"),
		    MANAGER("virtualNicManager", "HostVirtualNicManager", "ha-vnic-mgr"),
		    MANAGER("serviceSystem", "HostServiceSystem", "serviceSystem"),
		    MANAGER("advancedOption", "OptionManager", "HostAgentSettings"),
		    MANAGER("autoStartManager", "HostAutoStartManager", "ha-autostart-mgr"),
		    MANAGER("dateTimeSystem", "HostDateTimeSystem", "dateTimeSystem"),
		    REF("licenseManager", "LicenseManager", "ha-license-manager"),
		    REF("accountManager", "HostLocalAccountManager", "ha-localacctmgr"),
		    MANAGER("certificateManager", "HostCertificateManager", "ha-certificate-manager"));
}

/* libvirt sees only the VMs of one host, so it also gets those that are off.  So does the reference ID_HOST. */
static GETTER(get_host_vms)
{
	const bool is_libvirt = v->request && js_is(v->request->headers, "user-agent", "libvirt-esx");
	const bool with_resting = js_flag(o->data, "local") && (is_libvirt || strcmp(o->id, ID_HOST) == 0);
	json_t *list = vim_array(MOREF), *vms = vim_all_vms(v), *vm;
	const char *id;

	json_object_foreach(vms, id, vm)
		if (with_resting ? !js_flag(vm, "remote")
				 : js_is(vim_keep(v, vim_host_of(vm)), "#text", js_string(o->data, "moid")))
			vim_add(list, vim_ref("VirtualMachine", id));
	return list;
}

static GETTER(get_host_datastores)
{
	json_t *list = vim_array(MOREF), *datastores = vim_all_datastores(v), *d;
	const char *id;

	json_object_foreach(datastores, id, d)
		if (vim_host_has_datastore(o->data, d))
			vim_add(list, vim_ref("Datastore", id));
	return list;
}

static GETTER(get_host_networks)
{
	json_t *list = vim_array(MOREF), *networks = vim_all_networks(v), *n;
	const char *id;

	json_object_foreach(networks, id, n)
		if (vim_host_has_network(o->data, n))
			vim_add(list, vim_ref("Network", id));
	return list;
}

static GETTER(get_host_capability)
{
	return DATA("HostCapability", BOOL("rebootSupported shutdownSupported", true),
		    BOOL("vmotionSupported", vim_is_clustered(v)), INT("maxSupportedVcpus", number(o, "cpus")),
		    BOOL("sanSupported nfsSupported iscsiSupported maintenanceModeSupported screenshotSupported "
			 "storageVMotionSupported cloneFromSnapshotSupported deltaDiskBackingsSupported",
			 true));
}

const struct property host_properties[] = {
	{ "parent", .get = vim_get_compute_resource },
	{ "hardware", .get = get_hardware },
	{ "runtime", .get = get_runtime },
	{ "summary", .get = get_summary },
	{ "summary.quickStats", .get = get_stats },
	{ "config", .get = get_config },
	{ "config.product", .get = vim_get_product },
	{ "config.network", .get = get_own_network },
	{ "config.autoStart", .get = get_own_autostart },
	{ "configManager", .get = get_managers },
	{ "capability", .get = get_host_capability },
	{ "vm", .get = get_host_vms },
	{ "datastore", .get = get_host_datastores },
	{ "network", .get = get_host_networks },
	{ "datastoreBrowser", .ref = { "HostDatastoreBrowser", "ha-browser" } },
	{ .names = "licensableResource systemResources" },
	{ 0 },
};

int vim_do_maintenance(struct vim_call *v)
{
	return client_call(v->client, v->method->operation, json_pack("{s:s}", "host", js_string(v->self.data, "name")),
			   NULL);
}

int vim_do_host_power(struct vim_call *v)
{
	if (!js_flag(v->self.data, "maintenance") && !vim_arg_flag(v->args, "force"))
		return vim_fail(v, EMPTY("InvalidState"),
				"the host is not in maintenance mode; enter it first, or use force");
	return vim_call(v, v->method->operation,
			DATA(NULL, STR("host", js_flag(v->self.data, "local") ? NULL : js_string(v->self.data, "name")),
			     BOOL("force", vim_arg_flag(v->args, "force"))));
}

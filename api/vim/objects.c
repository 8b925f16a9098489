/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The table of managed objects, and the fixed part of the inventory. */
#include "api/vim/trees.h"
#include "api/vim/vcenter/custom_fields.h"
#include "api/vim/vim.h"
#include "common/clock.h"
#include "config.h"

#define ENTITY "ManagedEntity"
#define IN_DATACENTER                                            \
	{                                                        \
		"parent", .ref = { "Datacenter", ID_DATACENTER } \
	}

/* libvirt accepts only VMware's product lines.  Terraform sets Secure Boot only above 6.5.0 build 0. */
GETTER(vim_get_product)
{
	return DATA("AboutInfo", STR("name", "Lunette"), STR("fullName", "Lunette " PACKAGE_VERSION),
		    STR("vendor", "Lunette"), STR("version", "6.5.0"), STR("build", "1"), STR("osType", "linux-x64"),
		    STR("productLineId", "embeddedEsx"), STR("apiType", "HostAgent"), STR("apiVersion", "6.5"));
}

/* The last manager is not implemented: clients that find it report a fault instead of crashing. */
GETTER(vim_get_content)
{
	const bool vcenter = vim_is_vcenter(v);

	return DATA("ServiceContent", REF("rootFolder", "Folder", ID_ROOT),
		    REF("propertyCollector", "PropertyCollector", ID_COLLECTOR),
		    REF("viewManager", "ViewManager", "ViewManager"), VAL("about", vim_get_about(v, o)),
		    REF("setting", "OptionManager", "HostAgentSettings"),
		    REF("userDirectory", "UserDirectory", "ha-user-directory"),
		    REF("sessionManager", "SessionManager", "ha-sessionmgr"),
		    REF("authorizationManager", "AuthorizationManager", "ha-authmgr"),
		    REF("perfManager", "PerformanceManager", "ha-perfmgr"),
		    REF("eventManager", "EventManager", "ha-eventmgr"), REF("taskManager", "TaskManager", "ha-taskmgr"),
		    REF("customizationSpecManager", "CustomizationSpecManager",
			vcenter ? "CustomizationSpecManager" : NULL),
		    REF("customFieldsManager", "CustomFieldsManager", vcenter ? "CustomFieldsManager" : NULL),
		    REF("accountManager", "HostLocalAccountManager", "ha-localacctmgr"),
		    REF("diagnosticManager", "DiagnosticManager", "ha-diagnosticmgr"),
		    REF("licenseManager", "LicenseManager", "ha-license-manager"),
		    REF("searchIndex", "SearchIndex", "ha-searchindex"),
		    REF("fileManager", "FileManager", "ha-nfc-file-manager"),
		    REF("virtualDiskManager", "VirtualDiskManager", "ha-vdiskmanager"),
		    REF("ovfManager", "OvfManager", "ha-ovf-manager"),
		    REF("guestOperationsManager", "GuestOperationsManager", "ha-guest-operations-manager"),
		    REF("vStorageObjectManager", "HostVStorageObjectManager", "ha-vstorage-object-manager"));
}

static GETTER(get_clock)
{
	return vim_time(clock_wall_s());
}

GETTER(vim_get_compute_resource)
{
	return vim_ref(vim_is_clustered(v) ? "ClusterComputeResource" : "ComputeResource", ID_COMPUTE);
}

static GETTER(get_compute_resources)
{
	return vim_add(vim_array(MOREF), vim_get_compute_resource(v, o));
}

static GETTER(get_datacenters)
{
	return vim_add(vim_array(MOREF), vim_ref("Datacenter", ID_DATACENTER));
}

GETTER(vim_get_status)
{
	return vim_scalar("ManagedEntityStatus",
			  vim_has_word("invalid inaccessible unknown offline isolated fenced unavailable",
				       js_string(o->data, "state"))
				  ? "red"
				  : "green");
}

static json_t *find_network(struct vim_call *v, const char *id)
{
	return json_object_get(vim_all_networks(v), id);
}

static const struct property entity_properties[] = {
	{ "name", .get = vim_get_name },
	{ "overallStatus configStatus", .get = vim_get_status },
	{ "recentTask", .get = vim_get_recent_tasks },
	{ "value customValue", .empty = "CustomFieldValue" },
	{ "availableField", .get = vim_get_fields },
	{ "configIssue", .empty = "Event" },
	{ "permission", .get = vim_get_permissions },
	{ "disabledMethod", .empty = "string" },
	{ "declaredAlarmState triggeredAlarmState", .empty = "AlarmState" },
	{ "tag", .empty = "Tag" },
	{ .names = "parent effectiveRole alarmActionsEnabled" },
	{ 0 },
};

static const struct property datacenter_properties[] = {
	{ "name", .get = vim_get_datacenter_name },
	{ "parent", .ref = { "Folder", ID_ROOT } },
	{ "vmFolder", .ref = { "Folder", ID_VM_FOLDER } },
	{ "hostFolder", .ref = { "Folder", ID_HOST_FOLDER } },
	{ "datastoreFolder", .ref = { "Folder", ID_DATASTORE_FOLDER } },
	{ "networkFolder", .ref = { "Folder", ID_NETWORK_FOLDER } },
	{ "datastore", .get = vim_get_datastores },
	{ "network", .get = vim_get_networks },
	{ .names = "configuration" },
	{ 0 },
};

#define FOLDER(id, name, children, parent)                                             \
	{ "Folder", ENTITY, id, NULL,                                                  \
	  PROPERTIES({ "name", .text = (name) }, { "childEntity", .get = (children) }, \
		     { "childType", .get = vim_get_child_type }, parent) }

static const struct vim_type types[] = {
	{ "VirtualMachine", ENTITY, NULL, vim_find_vm, vm_properties },
	{ "VirtualMachineSnapshot", "", NULL, vim_find_snapshot, snapshot_properties },
	{ "HostSystem", ENTITY, NULL, vim_find_host, host_properties },
	{ "Datastore", ENTITY, NULL, vim_find_datastore, datastore_properties },
	{ "Network", ENTITY, NULL, find_network, network_properties },
	{ "Datacenter", ENTITY, ID_DATACENTER, NULL, datacenter_properties },
	{ "ComputeResource", ENTITY, ID_COMPUTE, NULL, compute_properties },
	{ "ClusterComputeResource", ENTITY " ComputeResource", ID_COMPUTE, NULL, compute_properties },
	{ "ResourcePool", ENTITY, ID_POOL, NULL, root_pool_properties },
	{ "ResourcePool", ENTITY, NULL, vim_find_pool, pool_properties },
	FOLDER(ID_ROOT, ID_ROOT, get_datacenters, { 0 }),
	FOLDER(ID_VM_FOLDER, "vm", vim_get_folder_children, IN_DATACENTER),
	FOLDER(ID_HOST_FOLDER, "host", get_compute_resources, IN_DATACENTER),
	FOLDER(ID_DATASTORE_FOLDER, "datastore", vim_get_datastores, IN_DATACENTER),
	FOLDER(ID_NETWORK_FOLDER, "network", vim_get_networks, IN_DATACENTER),
	{ "Folder", ENTITY, NULL, vim_find_folder, folder_properties },
	{ "Task", "", NULL, vim_find_task, PROPERTIES({ "info", .get = vim_get_task_info }) },
	{ "TaskManager", "", "ha-taskmgr", NULL,
	  PROPERTIES({ "recentTask", .get = vim_get_recent_tasks },
		     { "description", .get = vim_get_task_descriptions }) },
	{ "ServiceInstance", "", "ServiceInstance", NULL,
	  PROPERTIES({ "content", .get = vim_get_content }, { "serverClock", .get = get_clock }) },
	{ "SessionManager", "", "ha-sessionmgr", NULL,
	  PROPERTIES({ "currentSession", .get = vim_get_session }, { "sessionList", .get = vim_get_sessions },
		     { "defaultLocale", .text = "en" }) },
	{ "PropertyCollector", "", NULL, vim_find_collector, PROPERTIES({ "filter", .get = vim_get_filters }) },
	{ "PropertyFilter", "", NULL, vim_store_find, NULL },
	{ "ContainerView", "View ManagedObjectView", NULL, vim_store_find,
	  PROPERTIES({ "view", .get = vim_get_view }) },
	{ "ListView", "View ManagedObjectView", NULL, vim_store_find, PROPERTIES({ "view", .get = vim_get_view }) },
	{ "ViewManager", "", "ViewManager", NULL, NULL },
	{ "SearchIndex", "", "ha-searchindex", NULL, NULL },
	{ "FileManager", "", "ha-nfc-file-manager", NULL, NULL },
	{ "VirtualDiskManager", "", "ha-vdiskmanager", NULL, NULL },
	{ "HostDatastoreBrowser", "", "ha-browser", NULL, PROPERTIES({ "datastore", .get = vim_get_datastores }) },
	{ "HostAutoStartManager", OF_HOST, "ha-autostart-mgr", NULL,
	  PROPERTIES({ "config", .get = vim_get_autostart }) },
	{ "HostNetworkSystem", OF_HOST, "networkSystem", NULL,
	  PROPERTIES({ "networkInfo", .get = vim_get_network_info }, { "networkConfig", .get = vim_get_network_config },
		     { "dnsConfig", .get = vim_get_dns_config }) },
	{ "HostVirtualNicManager", OF_HOST, "ha-vnic-mgr", NULL,
	  PROPERTIES({ "info", .get = vim_get_nic_manager_info }) },
	{ "HostStorageSystem", OF_HOST, "storageSystem", NULL,
	  PROPERTIES({ "storageDeviceInfo", .get = vim_get_storage_devices },
		     { "fileSystemVolumeInfo", .get = vim_get_volumes }) },
	{ "HostDatastoreSystem", OF_HOST, "ha-datastoresystem", NULL,
	  PROPERTIES({ "datastore", .get = vim_get_own_datastores }) },
	{ "HostServiceSystem", OF_HOST, "serviceSystem", NULL, PROPERTIES({ "serviceInfo", .get = vim_get_services }) },
	{ "HostDateTimeSystem", OF_HOST, "dateTimeSystem", NULL,
	  PROPERTIES({ "dateTimeInfo", .get = vim_get_time_info }) },
	{ "HostCertificateManager", OF_HOST, "ha-certificate-manager", NULL,
	  PROPERTIES({ "certificateInfo", .get = vim_get_certificate_info }) },
	{ "OptionManager", OF_HOST, "HostAgentSettings", NULL,
	  PROPERTIES({ "setting", .get = vim_get_options }, { "supportedOption", .empty = "OptionDef" }) },
	{ "DiagnosticManager", "", "ha-diagnosticmgr", NULL, NULL },
	{ "LicenseManager", "", "ha-license-manager", NULL,
	  PROPERTIES({ "licenses", .get = vim_get_licenses }, { .names = "licenseAssignmentManager" }) },
	{ "AuthorizationManager", "", "ha-authmgr", NULL, PROPERTIES({ "roleList", .get = vim_get_roles }) },
	{ "UserDirectory", "", "ha-user-directory", NULL, PROPERTIES({ "domainList", .empty = "string" }) },
	{ "HostLocalAccountManager", "", "ha-localacctmgr", NULL, NULL },
	{ "EventManager", "", "ha-eventmgr", NULL, event_manager_properties },
	{ "EventHistoryCollector", "", NULL, vim_store_find, event_collector_properties },
	{ "PerformanceManager", "", "ha-perfmgr", NULL, performance_properties },
	{ "OvfManager", "", "ha-ovf-manager", NULL, NULL },
	{ "HttpNfcLease", "", NULL, vim_find_lease, lease_properties },
	{ "EnvironmentBrowser", "", NULL, vim_find_browser,
	  PROPERTIES({ "datastoreBrowser", .ref = { "HostDatastoreBrowser", "ha-browser" } }) },
	{ "GuestOperationsManager", "", "ha-guest-operations-manager", NULL,
	  PROPERTIES({ "fileManager", .ref = { "GuestFileManager", "ha-guest-operations-file-manager" } },
		     { "processManager", .ref = { "GuestProcessManager", "ha-guest-operations-process-manager" } },
		     { "authManager", .ref = { "GuestAuthManager", "ha-guest-operations-auth-manager" } }) },
	{ "GuestFileManager", "", "ha-guest-operations-file-manager", NULL, NULL },
	{ "GuestProcessManager", "", "ha-guest-operations-process-manager", NULL, NULL },
	{ "CustomFieldsManager", OF_VCENTER, "CustomFieldsManager", NULL,
	  PROPERTIES({ "field", .get = vim_get_fields }) },
	{ "CustomizationSpecManager", OF_VCENTER, "CustomizationSpecManager", NULL,
	  PROPERTIES({ "info", .empty = "CustomizationSpecInfo" }, { .names = "encryptionKey" }) },
	{ "PbmServiceInstance", OF_VCENTER, "ServiceInstance", NULL, NULL },
	{ "PbmProfileProfileManager", OF_VCENTER, "ProfileManager", NULL, NULL },
};

bool vim_type_is(const char *type, const char *base)
{
	for (const struct vim_type *t = types; type && base && t < types + ARRAY_LEN(types); t++)
		if (strcmp(t->name, type) == 0)
			return strcmp(type, base) == 0 || vim_has_word(t->bases, base);
	return false;
}

bool vim_object_find(struct vim_call *v, const json_t *ref, struct object *o)
{
	const char *id = text_of(ref);

	for (const struct vim_type *t = types; id && t < types + ARRAY_LEN(types); t++) {
		const json_t *host;

		if (!js_is(ref, "#kind", t->name) || !vim_may_see(v, t))
			continue;
		host = t->id ? vim_host_of_manager(v, t, id) : NULL;
		if ((t->id && !host && strcmp(t->id, id) != 0) ||
		    (vim_has_word(t->bases, OF_VCENTER) && !vim_is_vcenter(v)))
			continue;
		*o = (struct object){ t, id, t->find ? t->find(v, id) : NULL, host };
		return t->id || (o->data && strcmp(js_string(o->data, "#kind") ?: t->name, t->name) == 0);
	}
	return false;
}

int vim_object_need(struct vim_call *v, const json_t *ref, const char *type, struct object *o)
{
	const char *kind = js_string(ref, "#kind");

	if (!kind || !text_of(ref))
		return vim_invalid(v, type ?: "obj");
	if (!vim_object_find(v, ref, o))
		return vim_fail(v, DATA("ManagedObjectNotFound", REF("obj", kind, text_of(ref))),
				"%s %s does not exist, or Lunette does not implement it", kind, text_of(ref));
	return !type || vim_type_is(kind, type) ? 0 : vim_unsupported(v, "this type of object");
}

static const struct property *inherited(const struct object *o)
{
	return vim_has_word(o->type->bases, ENTITY) ? entity_properties : NULL;
}

static const struct property *find_property(const struct property *p, const char *name)
{
	for (; p && p->names; p++)
		if (vim_has_word(p->names, name))
			return p;
	return NULL;
}

static json_t *evaluate(struct vim_call *v, const struct object *o, const struct property *p)
{
	if (p->get) {
		const struct vim_scope outer = vim_enter_host(v, o->host);
		json_t *value = p->get(v, o);

		vim_leave_host(v, outer);
		return value;
	}
	if (p->empty)
		return vim_array(p->empty);
	return p->text ? json_string(p->text) : vim_ref(p->ref[0], p->ref[1]);
}

/* The longest prefix of @path that is in a table wins, so a table can offer a cheap part of a costly property. */
static const struct property *find_prefix(const struct object *o, const char *path, char name[PATH_MAX])
{
	const struct property *p;

	path_format(name, "%.*s", (int)min_u64(strcspn(path, "["), 256), path);
	while (!(p = find_property(o->type->properties, name) ?: find_property(inherited(o), name))) {
		if (!strchr(name, '.'))
			return NULL;
		*strrchr(name, '.') = '\0';
	}
	return p;
}

static json_t *element_with_key(const json_t *array, const char *key)
{
	json_t *element;

	EACH(element, items(array)) {
		const json_t *own = json_object_get(element, "key") ?: element;
		const char *text = text_of(own);
		char number[PATH_MAX];

		if (json_is_integer(own))
			text = path_format(number, "%lld", json_integer_value(own));
		if (text && strcmp(text, key) == 0)
			return element;
	}
	return NULL;
}

/* Follows steps such as .member, [4000] and ["key"] from *@value, which may be NULL.  Returns false for others. */
static bool descend(json_t **value, const char *steps)
{
	while (*steps) {
		char word[1024];
		int used = 0;

		if (sscanf(steps, ".%1023[^.[]%n", word, &used) == 1)
			*value = vim_arg(*value, word);
		else if (sscanf(steps, "[\"%1023[^\"]\"]%n", word, &used) == 1 ||
			 sscanf(steps, "[%20[-0-9]]%n", word, &used) == 1)
			*value = element_with_key(*value, word);
		if (!used)
			return false;
		steps += used;
	}
	return true;
}

bool vim_object_has(const struct object *o, const char *path)
{
	json_t *nothing = NULL;
	char name[PATH_MAX];

	return strlen(path) < PATH_MAX && find_prefix(o, path, name) && descend(&nothing, path + strlen(name));
}

bool vim_object_get(struct vim_call *v, const struct object *o, const char *path, json_t **value)
{
	char name[PATH_MAX], key[PATH_MAX];
	const struct property *p = find_prefix(o, path, name);

	*value = NULL;
	if (!p || strlen(path) >= PATH_MAX)
		return false;
	if (!json_object_get(v->cache, path_format(key, "%s %s %s", o->type->name, name, o->id)))
		json_object_set_new(v->cache, key, evaluate(v, o, p));
	*value = json_object_get(v->cache, key);
	return descend(value, path + strlen(name));
}

json_t *vim_object_property_names(const struct object *o)
{
	const struct property *const tables[] = { o->type->properties, inherited(o) };
	json_t *names = json_object();
	char name[64];
	int used;

	for (size_t i = 0; i < ARRAY_LEN(tables); i++)
		for (const struct property *p = tables[i]; p && p->names; p++)
			for (const char *rest = p->names; sscanf(rest, "%63s%n", name, &used) == 1; rest += used)
				if (!strchr(name, '.'))
					js_bool(names, name, true);
	return names;
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The table of methods.  doc/vsphere-api.md lists the same ones. */
#include "api/vim/host/cluster.h"
#include "api/vim/trees.h"
#include "api/vim/vcenter/custom_fields.h"
#include "api/vim/vim.h"
#include "common/clock.h"

#define VM "VirtualMachine"
#define COLLECTOR "PropertyCollector"
#define DISKS "VirtualDiskManager"
#define NETWORK "HostNetworkSystem"
#define OVF "OvfManager"
#define LEASE "HttpNfcLease"
#define EVENTS "EventHistoryCollector"
#define PERF "PerformanceManager"
#define PROCESSES "GuestProcessManager"
#define GUEST_FILES "GuestFileManager"
#define POLICIES "PbmProfileProfileManager"
#define FILE_COPY "sourceName sourceDatacenter destinationName destinationDatacenter force"
#define DISK_COPY "sourceName sourceDatacenter destName destDatacenter force"

static int do_content(struct vim_call *v)
{
	v->result = vim_get_content(v, NULL);
	return 0;
}

static int do_time(struct vim_call *v)
{
	v->result = vim_time(clock_wall_s());
	return 0;
}

/* Every request reads the current state, so there is nothing to refresh. */
static int do_refresh(struct vim_call *v)
{
	(void)v;
	return 0;
}

static const struct method methods[] = {
	{ "RetrieveServiceContent", "ServiceInstance", ANONYMOUS, "", .run = do_content },
	{ "CurrentTime", "ServiceInstance", QUERY, "", .run = do_time },
	{ "Login", "SessionManager", ANONYMOUS, "userName password locale", .run = vim_do_login },
	{ "Logout", "SessionManager", QUERY, "", .run = vim_do_logout },
	{ "SessionIsActive", "SessionManager", QUERY, "sessionID userName", .run = vim_do_session_is_active },
	{ "TerminateSession", "SessionManager", CHANGE, "sessionId", .run = vim_do_terminate },
	{ "AcquireCloneTicket", "SessionManager", QUERY, "", .run = vim_do_clone_ticket },
	{ "CloneSession", "SessionManager", ANONYMOUS, "cloneTicket", vim_do_login, .operation = "clone" },
	{ "RetrieveAllPermissions", "AuthorizationManager", QUERY, "", .run = vim_do_all_permissions },
	{ "RetrieveEntityPermissions", "AuthorizationManager", QUERY, "entity inherited", .run = vim_do_permissions },
	{ "SetEntityPermissions", "AuthorizationManager", CHANGE, "entity permission", .run = vim_do_set_permissions },
	{ "RemoveEntityPermission", "AuthorizationManager", CHANGE, "entity user isGroup",
	  .run = vim_do_remove_permission },
	{ "RetrieveUserGroups", "UserDirectory", QUERY, "searchStr exactMatch findUsers findGroups",
	  .run = vim_do_find_users },
	{ "CreateUser", "HostLocalAccountManager", CHANGE, "user", vim_do_user, .operation = "user.add" },
	{ "UpdateUser", "HostLocalAccountManager", CHANGE, "user", vim_do_user, .operation = "user.set" },
	{ "RemoveUser", "HostLocalAccountManager", CHANGE, "userName", vim_do_user, .operation = "user.remove" },

	{ "Fetch", NULL, QUERY, "prop", .run = vim_do_fetch },
	{ "RetrieveProperties", COLLECTOR, QUERY, "specSet", .run = vim_do_retrieve },
	{ "RetrievePropertiesEx", COLLECTOR, QUERY, "specSet options", .run = vim_do_retrieve_paged },
	{ "ContinueRetrievePropertiesEx", COLLECTOR, QUERY, "token", .run = vim_do_continue },
	{ "CancelRetrievePropertiesEx", COLLECTOR, QUERY, "token", .run = vim_do_cancel_retrieve },
	{ "CreatePropertyCollector", COLLECTOR, QUERY, "", .run = vim_do_create_collector },
	{ "DestroyPropertyCollector", COLLECTOR, QUERY, "", .run = vim_do_destroy },
	{ "CreateFilter", COLLECTOR, QUERY, "spec partialUpdates", .run = vim_do_create_filter },
	{ "DestroyPropertyFilter", "PropertyFilter", QUERY, "", .run = vim_do_destroy },
	{ "CheckForUpdates", COLLECTOR, QUERY, "version", vim_do_wait, .operation = "check" },
	{ "WaitForUpdates", COLLECTOR, QUERY, "version", .run = vim_do_wait },
	{ "WaitForUpdatesEx", COLLECTOR, QUERY, "version options", .run = vim_do_wait },
	{ "CancelWaitForUpdates", COLLECTOR, QUERY, "", .run = vim_do_cancel_wait },

	{ "CreateContainerView", "ViewManager", QUERY, "container type recursive", .run = vim_do_container_view },
	{ "CreateListView", "ViewManager", QUERY, "obj", .run = vim_do_list_view },
	{ "ModifyListView", "ListView", QUERY, "add remove", vim_do_list_view, .operation = "modify" },
	{ "ResetListView", "ListView", QUERY, "obj", .run = vim_do_list_view },
	{ "DestroyView", "View", QUERY, "", .run = vim_do_destroy },
	{ "FindByUuid", "SearchIndex", QUERY, "datacenter uuid vmSearch instanceUuid", .run = vim_do_find },
	{ "FindAllByUuid", "SearchIndex", QUERY, "datacenter uuid vmSearch instanceUuid", vim_do_find,
	  .operation = "all" },
	{ "FindByIp", "SearchIndex", QUERY, "datacenter ip vmSearch", .run = vim_do_find },
	{ "FindAllByIp", "SearchIndex", QUERY, "datacenter ip vmSearch", vim_do_find, .operation = "all" },
	{ "FindByDnsName", "SearchIndex", QUERY, "datacenter dnsName vmSearch", .run = vim_do_find },
	{ "FindByDatastorePath", "SearchIndex", QUERY, "datacenter path", .run = vim_do_find },
	{ "FindByInventoryPath", "SearchIndex", QUERY, "inventoryPath", .run = vim_do_find_path },
	{ "FindChild", "SearchIndex", QUERY, "entity name", .run = vim_do_find_child },
	{ "CancelTask", "Task", CHANGE, "", .run = vim_do_cancel_task },

	{ "PowerOnVM_Task", VM, CHANGE, "host", vim_do_power_on, .power_states = "off suspended paused" },
	{ "PowerOffVM_Task", VM, CHANGE, "", vim_do_vm_operation, "stop", "{\"hard\": true}",
	  "on paused suspended unknown" },
	{ "SuspendVM_Task", VM, CHANGE, "", vim_do_vm_operation, "suspend", NULL, "on paused" },
	{ "ResetVM_Task", VM, CHANGE, "", vim_do_vm_operation, "reset", NULL, "on paused" },
	{ "ShutdownGuest", VM, CHANGE, "", vim_do_guest_power, "stop", "{\"timeout\": 0}", "on" },
	{ "RebootGuest", VM, CHANGE, "", vim_do_guest_power, "reboot", NULL, "on" },
	{ "UnregisterVM", VM, CHANGE, "", vim_do_vm_operation, "unregister", NULL,
	  "off suspended invalid inaccessible" },
	{ "Destroy_Task", VM, CHANGE, "", vim_do_vm_operation, "delete", "{\"all_disks\": true}",
	  "off suspended invalid" },
	{ "CreateFolder", "Folder", CHANGE, "name", .run = vim_do_create_folder },
	{ "MoveIntoFolder_Task", "Folder", CHANGE, "list", .run = vim_do_move_into_folder },
	{ "Destroy_Task", "Folder", CHANGE, "", .run = vim_do_destroy_folder },
	{ "CreateResourcePool", "ResourcePool", CHANGE, "name spec", .run = vim_do_create_pool },
	{ "UpdateConfig", "ResourcePool", CHANGE, "name config", .run = vim_do_update_pool },
	{ "UpdateChildResourceConfiguration", "ResourcePool", CHANGE, "spec", .run = vim_do_update_pool_children },
	{ "MoveIntoResourcePool", "ResourcePool", CHANGE, "list", .run = vim_do_move_into_pool },
	{ "Rename_Task", "ResourcePool", CHANGE, "newName", .run = vim_do_rename_pool },
	{ "Destroy_Task", "ResourcePool", CHANGE, "", .run = vim_do_destroy_pool },
	{ "DestroyChildren", "ResourcePool", CHANGE, "", .run = vim_do_destroy_pool_children },
	{ "CreateVM_Task", "Folder", CHANGE, "config pool host", .run = vim_do_create },
	{ "RegisterVM_Task", "Folder", CHANGE, "path name asTemplate pool host", .run = vim_do_register },
	{ "ReconfigVM_Task", VM, CHANGE, "spec", .run = vim_do_reconfigure },
	{ "Rename_Task", VM, CHANGE, "newName", .run = vim_do_rename },
	{ "Rename_Task", "Folder", CHANGE, "newName", .run = vim_do_rename_folder },
	{ "Rename_Task", "Datacenter", CHANGE, "newName", .run = vim_do_rename_datacenter },
	{ "CloneVM_Task", VM, CHANGE, "folder name spec", .run = vim_do_clone },
	{ "MigrateVM_Task", VM, CHANGE, "pool host priority state", .run = vim_do_migrate },
	{ "RelocateVM_Task", VM, CHANGE, "spec priority", .run = vim_do_relocate },
	{ "CustomizeVM_Task", VM, CHANGE, "spec", vim_do_customize, .power_states = "off" },
	{ "UpgradeVM_Task", VM, CHANGE, "version", vim_do_upgrade, .power_states = "off" },
	{ "MarkAsTemplate", VM, CHANGE, "", vim_do_vm_operation, "template", NULL, "off" },
	{ "MarkAsVirtualMachine", VM, CHANGE, "pool host", vim_do_mark_as_vm, "template", "{\"undo\": true}", "off" },
	{ "PutUsbScanCodes", VM, CHANGE, "spec", vim_do_scan_codes, .power_states = "on" },
	{ "AcquireTicket", VM, CHANGE, "ticketType", .run = vim_do_acquire_ticket },
	{ "CreateScreenshot_Task", VM, CHANGE, "", vim_do_screenshot, .power_states = "on paused" },
	{ "QueryConfigOption", "EnvironmentBrowser", QUERY, "key host", .run = vim_do_config_option },
	{ "QueryConfigOptionEx", "EnvironmentBrowser", QUERY, "spec", .run = vim_do_config_option },
	{ "QueryConfigOptionDescriptor", "EnvironmentBrowser", QUERY, "", .run = vim_do_config_descriptors },
	{ "QueryConfigTarget", "EnvironmentBrowser", QUERY, "host", .run = vim_do_config_target },
	{ "Reload", "ManagedEntity", QUERY, "", .run = do_refresh },
	{ "RefreshStorageInfo", VM, QUERY, "", .run = do_refresh },

	{ "CreateSnapshot_Task", VM, CHANGE, "name description memory quiesce", .run = vim_do_create_snapshot },
	{ "RevertToCurrentSnapshot_Task", VM, CHANGE, "suppressPowerOn", .run = vim_do_revert },
	{ "RevertToSnapshot_Task", "VirtualMachineSnapshot", CHANGE, "suppressPowerOn", .run = vim_do_revert },
	{ "RemoveSnapshot_Task", "VirtualMachineSnapshot", CHANGE, "removeChildren consolidate",
	  .run = vim_do_remove_snapshot },
	{ "RenameSnapshot", "VirtualMachineSnapshot", CHANGE, "name description", .run = vim_do_rename_snapshot },
	{ "RemoveAllSnapshots_Task", VM, CHANGE, "consolidate", vim_do_vm_operation,
	  .operation = "snapshot.delete-all" },
	{ "ConsolidateVMDisks_Task", VM, CHANGE, "", vim_do_vm_operation, .operation = "snapshot.consolidate" },
	{ "QueryChangedDiskAreas", VM, QUERY, "snapshot deviceKey startOffset changeId", .run = vim_do_changed_areas },

	{ "ReconfigureComputeResource_Task", "ComputeResource", CHANGE, "spec modify",
	  .run = vim_do_reconfigure_cluster },
	{ "ReconfigureCluster_Task", "ComputeResource", CHANGE, "spec modify", .run = vim_do_reconfigure_cluster },
	{ "EnterMaintenanceMode_Task", "HostSystem", CHANGE, "timeout evacuatePoweredOffVms", vim_do_maintenance,
	  .operation = "host.maintenance.enter" },
	{ "ExitMaintenanceMode_Task", "HostSystem", CHANGE, "timeout", vim_do_maintenance,
	  .operation = "host.maintenance.exit" },
	{ "ReconfigureAutostart", "HostAutoStartManager", CHANGE, "spec", .run = vim_do_autostart },
	{ "RebootHost_Task", "HostSystem", CHANGE, "force", vim_do_host_power, .operation = "host.reboot" },
	{ "ShutdownHost_Task", "HostSystem", CHANGE, "force", vim_do_host_power, .operation = "host.shutdown" },
	{ "AddVirtualSwitch", NETWORK, CHANGE, "vswitchName spec", .run = vim_do_add_switch },
	{ "UpdateVirtualSwitch", NETWORK, CHANGE, "vswitchName spec", .run = vim_do_update_switch },
	{ "RemoveVirtualSwitch", NETWORK, CHANGE, "vswitchName", .run = vim_do_remove_switch },
	{ "AddPortGroup", NETWORK, CHANGE, "portgrp", vim_do_port_group, .operation = "network.add" },
	{ "UpdatePortGroup", NETWORK, CHANGE, "pgName portgrp", vim_do_port_group, .operation = "network.set" },
	{ "RemovePortGroup", NETWORK, CHANGE, "pgName", .run = vim_do_remove_port_group },
	{ "RefreshNetworkSystem", NETWORK, QUERY, "", .run = do_refresh },
	{ "RefreshStorageSystem", "HostStorageSystem", QUERY, "", .run = do_refresh },
	{ "RescanAllHba", "HostStorageSystem", CHANGE, "", .run = vim_do_rescan },
	{ "RefreshServices", "HostServiceSystem", QUERY, "", .run = do_refresh },
	{ "RefreshDateTimeSystem", "HostDateTimeSystem", QUERY, "", .run = do_refresh },
	{ "QueryDateTime", "HostDateTimeSystem", QUERY, "", .run = do_time },
	{ "QueryOptions", "OptionManager", QUERY, "name", .run = vim_do_query_options },
	{ "UpdateOptions", "OptionManager", CHANGE, "changedValue", .run = vim_do_update_options },
	{ "QueryDescriptions", "DiagnosticManager", QUERY, "host", .run = vim_do_list_logs },
	{ "BrowseDiagnosticLog", "DiagnosticManager", QUERY, "host key start lines", .run = vim_do_browse_log },

	{ "QueryEvents", "EventManager", QUERY, "filter", .run = vim_do_query_events },
	{ "CreateCollectorForEvents", "EventManager", QUERY, "filter", .run = vim_do_event_collector },
	{ "ReadNextEvents", EVENTS, QUERY, "maxCount", .run = vim_do_read_events },
	{ "ReadPreviousEvents", EVENTS, QUERY, "maxCount", vim_do_read_events, .operation = "back" },
	{ "SetCollectorPageSize", EVENTS, QUERY, "maxCount", vim_do_move_collector, .operation = "size" },
	{ "ResetCollector", EVENTS, QUERY, "", vim_do_move_collector, .operation = "reset" },
	{ "RewindCollector", EVENTS, QUERY, "", vim_do_move_collector, .operation = "rewind" },
	{ "DestroyCollector", EVENTS, QUERY, "", .run = vim_do_destroy },
	{ "QueryPerfProviderSummary", PERF, QUERY, "entity", .run = vim_do_provider_summary },
	{ "QueryAvailablePerfMetric", PERF, QUERY, "entity beginTime endTime intervalId",
	  .run = vim_do_available_metrics },
	{ "QueryPerfCounter", PERF, QUERY, "counterId", .run = vim_do_query_counters },
	{ "QueryPerfCounterByLevel", PERF, QUERY, "level", .run = vim_do_query_counters },
	{ "QueryPerf", PERF, QUERY, "querySpec", .run = vim_do_query_performance },

	{ "ParseDescriptor", OVF, QUERY, "ovfDescriptor pdp", .run = vim_do_parse_ovf },
	{ "ValidateHost", OVF, QUERY, "ovfDescriptor host vhp", .run = vim_do_validate_host },
	{ "CreateImportSpec", OVF, QUERY, "ovfDescriptor resourcePool datastore cisp", .run = vim_do_import_spec },
	{ "CreateDescriptor", OVF, QUERY, "obj cdp", .run = vim_do_create_descriptor },
	{ "ImportVApp", "ResourcePool", CHANGE, "spec folder host", .run = vim_do_import },
	{ "ExportVm", VM, CHANGE, "", .run = vim_do_export },
	{ "HttpNfcLeaseProgress", LEASE, QUERY, "percent", .run = vim_do_lease_progress },
	{ "HttpNfcLeaseGetManifest", LEASE, QUERY, "", .run = vim_do_lease_manifest },
	{ "HttpNfcLeaseComplete", LEASE, CHANGE, "", .run = vim_do_lease_complete },
	{ "HttpNfcLeaseAbort", LEASE, CHANGE, "fault", .run = vim_do_lease_abort },

	{ "StartProgramInGuest", PROCESSES, GUEST, "vm auth spec", .run = vim_do_start_program },
	{ "ListProcessesInGuest", PROCESSES, GUEST, "vm auth pids", .run = vim_do_list_processes },
	{ "TerminateProcessInGuest", PROCESSES, GUEST, "vm auth pid", .run = vim_do_kill_process },
	{ "ReadEnvironmentVariableInGuest", PROCESSES, GUEST, "vm auth names", .run = vim_do_read_environment },
	{ "MakeDirectoryInGuest", GUEST_FILES, GUEST, "vm auth directoryPath createParentDirectories",
	  vim_do_guest_file_change, .operation = "mkdir" },
	{ "DeleteFileInGuest", GUEST_FILES, GUEST, "vm auth filePath", vim_do_guest_file_change, .operation = "rm" },
	{ "DeleteDirectoryInGuest", GUEST_FILES, GUEST, "vm auth directoryPath recursive", vim_do_guest_file_change,
	  .operation = "rmdir" },
	{ "MoveFileInGuest", GUEST_FILES, GUEST, "vm auth srcFilePath dstFilePath overwrite", vim_do_guest_file_change,
	  .operation = "mv" },
	{ "MoveDirectoryInGuest", GUEST_FILES, GUEST, "vm auth srcDirectoryPath dstDirectoryPath",
	  vim_do_guest_file_change, .operation = "mvdir" },
	{ "CreateTemporaryFileInGuest", GUEST_FILES, GUEST, "vm auth prefix suffix directoryPath",
	  .run = vim_do_guest_temporary },
	{ "CreateTemporaryDirectoryInGuest", GUEST_FILES, GUEST, "vm auth prefix suffix directoryPath",
	  vim_do_guest_temporary, .operation = "-d" },
	{ "ListFilesInGuest", GUEST_FILES, GUEST, "vm auth filePath index maxResults matchPattern",
	  .run = vim_do_list_guest_files },
	{ "ChangeFileAttributesInGuest", GUEST_FILES, GUEST, "vm auth guestFilePath fileAttributes",
	  .run = vim_do_guest_attributes },
	{ "InitiateFileTransferFromGuest", GUEST_FILES, GUEST, "vm auth guestFilePath", .run = vim_do_guest_download },
	{ "InitiateFileTransferToGuest", GUEST_FILES, GUEST, "vm auth guestFilePath fileAttributes fileSize overwrite",
	  .run = vim_do_guest_upload },

	{ "CreateNasDatastore", "HostDatastoreSystem", CHANGE, "spec", .run = vim_do_create_nas_datastore },
	{ "RemoveDatastore", "HostDatastoreSystem", CHANGE, "datastore", .run = vim_do_remove_datastore },
	{ "Rename_Task", "Datastore", CHANGE, "newName", .run = vim_do_rename_datastore },
	{ "RenameDatastore", "Datastore", CHANGE, "newName", .run = vim_do_rename_datastore },
	{ "RefreshDatastore", "Datastore", QUERY, "", .run = do_refresh },
	{ "RefreshDatastoreStorageInfo", "Datastore", QUERY, "", .run = do_refresh },
	{ "SearchDatastore_Task", "HostDatastoreBrowser", QUERY, "datastorePath searchSpec", .run = vim_do_search },
	{ "SearchDatastoreSubFolders_Task", "HostDatastoreBrowser", QUERY, "datastorePath searchSpec", vim_do_search,
	  .operation = "recursive" },
	{ "MakeDirectory", "FileManager", CHANGE, "name datacenter createParentDirectories",
	  .run = vim_do_make_directory },
	{ "DeleteDatastoreFile_Task", "FileManager", CHANGE, "name datacenter", vim_do_file_operation,
	  .operation = "file.delete" },
	{ "CopyDatastoreFile_Task", "FileManager", CHANGE, FILE_COPY, vim_do_file_operation, .operation = "file.copy" },
	{ "MoveDatastoreFile_Task", "FileManager", CHANGE, FILE_COPY, vim_do_file_operation, .operation = "file.move" },
	{ "CreateVirtualDisk_Task", DISKS, CHANGE, "name datacenter spec", vim_do_disk_operation,
	  .operation = "disk.create" },
	{ "DeleteVirtualDisk_Task", DISKS, CHANGE, "name datacenter", vim_do_file_operation,
	  .operation = "disk.delete" },
	{ "CopyVirtualDisk_Task", DISKS, CHANGE, DISK_COPY " destSpec", vim_do_disk_operation,
	  .operation = "disk.copy" },
	{ "MoveVirtualDisk_Task", DISKS, CHANGE, DISK_COPY, vim_do_disk_operation, .operation = "disk.move" },
	{ "ExtendVirtualDisk_Task", DISKS, CHANGE, "name datacenter newCapacityKb eagerZero", vim_do_disk_operation,
	  .operation = "disk.extend" },
	{ "QueryVirtualDiskUuid", DISKS, QUERY, "name datacenter", .run = vim_do_disk_uuid },
	{ "QueryVirtualDiskGeometry", DISKS, QUERY, "name datacenter", .run = vim_do_disk_geometry },
	{ "QueryVirtualDiskInfo_Task", DISKS, QUERY, "name datacenter includeParents", .run = vim_do_disk_info },
	{ "CreateChildDisk_Task", DISKS, CHANGE, "childName childDatacenter parentName parentDatacenter isLinkedClone",
	  .run = vim_do_child_disk },
	{ "InflateVirtualDisk_Task", DISKS, CHANGE, "name datacenter", vim_do_fill_disk, .operation = "inflate" },
	{ "EagerZeroVirtualDisk_Task", DISKS, CHANGE, "name datacenter", vim_do_fill_disk, .operation = "zero" },
	{ "ShrinkVirtualDisk_Task", DISKS, CHANGE, "name datacenter copy", vim_do_fill_disk, .operation = "shrink" },

	{ "AddCustomFieldDef", "CustomFieldsManager", CHANGE, "name moType", .run = vim_do_add_field },
	{ "RenameCustomFieldDef", "CustomFieldsManager", CHANGE, "key name", .run = vim_do_rename_field },
	{ "RemoveCustomFieldDef", "CustomFieldsManager", CHANGE, "key", .run = vim_do_remove_field },
	{ "SetField", "CustomFieldsManager", CHANGE, "entity key value", .run = vim_do_set_field },
	{ "setCustomValue", "ManagedEntity", CHANGE, "key value", .run = vim_do_set_custom_value },

	{ "DoesCustomizationSpecExist", "CustomizationSpecManager", QUERY, "name", .run = vim_do_spec_exists },
	{ "GetCustomizationSpec", "CustomizationSpecManager", QUERY, "name", .run = vim_do_get_spec },
	{ "PbmRetrieveServiceContent", "PbmServiceInstance", ANONYMOUS, "", .run = vim_do_policy_content },
	{ "PbmQueryProfile", POLICIES, QUERY, "resourceType profileCategory", .run = vim_do_no_policies },
	{ "PbmQueryAssociatedProfile", POLICIES, QUERY, "entity", .run = vim_do_no_policies },
};

const struct method *vim_method_find(const char *name, const char *type)
{
	const struct method *found = NULL;

	for (const struct method *m = methods; m < methods + ARRAY_LEN(methods); m++)
		if (strcmp(m->name, name) == 0 && (!found || vim_type_is(type, m->type)))
			found = m;
	return found;
}

GETTER(vim_get_task_descriptions)
{
	json_t *list = vim_array("ElementDescription");
	char key[PATH_MAX];

	for (const struct method *m = methods; m < methods + ARRAY_LEN(methods); m++)
		if (str_ends_nocase(m->name, "_Task"))
			vim_add(list, vim_description(
					      path_format(key, "%s.%.*s", m->type, (int)strcspn(m->name, "_"), m->name),
					      m->name));
	return DATA("TaskDescription", VAL("methodInfo", list));
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The table of methods.  doc/vsphere-api.md lists the same ones. */
#include "api/vim/vim.h"
#include "common/clock.h"

#define VM "VirtualMachine"
#define COLLECTOR "PropertyCollector"
#define DISKS "VirtualDiskManager"
#define FILE_COPY "sourceName sourceDatacenter destinationName destinationDatacenter force"
#define DISK_COPY "sourceName sourceDatacenter destName destDatacenter"

static int do_content(struct vim_call *v)
{
	v->result = get_content(v, NULL);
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
	{ "Login", "SessionManager", ANONYMOUS, "userName password locale", .run = do_login },
	{ "Logout", "SessionManager", QUERY, "", .run = do_logout },
	{ "SessionIsActive", "SessionManager", QUERY, "sessionID userName", .run = do_session_is_active },

	{ "Fetch", NULL, QUERY, "prop", .run = do_fetch },
	{ "RetrieveProperties", COLLECTOR, QUERY, "specSet", .run = do_retrieve },
	{ "RetrievePropertiesEx", COLLECTOR, QUERY, "specSet options", .run = do_retrieve_paged },
	{ "ContinueRetrievePropertiesEx", COLLECTOR, QUERY, "token", .run = do_continue },
	{ "CancelRetrievePropertiesEx", COLLECTOR, QUERY, "token", .run = do_cancel_retrieve },
	{ "CreatePropertyCollector", COLLECTOR, QUERY, "", .run = do_create_collector },
	{ "DestroyPropertyCollector", COLLECTOR, QUERY, "", .run = do_destroy },
	{ "CreateFilter", COLLECTOR, QUERY, "spec partialUpdates", .run = do_create_filter },
	{ "DestroyPropertyFilter", "PropertyFilter", QUERY, "", .run = do_destroy },
	{ "CheckForUpdates", COLLECTOR, QUERY, "version", do_wait, .operation = "check" },
	{ "WaitForUpdates", COLLECTOR, QUERY, "version", .run = do_wait },
	{ "WaitForUpdatesEx", COLLECTOR, QUERY, "version options", .run = do_wait },
	{ "CancelWaitForUpdates", COLLECTOR, QUERY, "", .run = do_cancel_wait },

	{ "CreateContainerView", "ViewManager", QUERY, "container type recursive", .run = do_container_view },
	{ "CreateListView", "ViewManager", QUERY, "obj", .run = do_list_view },
	{ "ModifyListView", "ListView", QUERY, "add remove", do_list_view, .operation = "modify" },
	{ "ResetListView", "ListView", QUERY, "obj", .run = do_list_view },
	{ "DestroyView", "View", QUERY, "", .run = do_destroy },
	{ "FindByUuid", "SearchIndex", QUERY, "datacenter uuid vmSearch instanceUuid", .run = do_find },
	{ "FindAllByUuid", "SearchIndex", QUERY, "datacenter uuid vmSearch instanceUuid", do_find, .operation = "all" },
	{ "FindByIp", "SearchIndex", QUERY, "datacenter ip vmSearch", .run = do_find },
	{ "FindAllByIp", "SearchIndex", QUERY, "datacenter ip vmSearch", do_find, .operation = "all" },
	{ "FindByDnsName", "SearchIndex", QUERY, "datacenter dnsName", .run = do_find },
	{ "FindByDatastorePath", "SearchIndex", QUERY, "datacenter path", .run = do_find },
	{ "FindByInventoryPath", "SearchIndex", QUERY, "inventoryPath", .run = do_find_path },
	{ "FindChild", "SearchIndex", QUERY, "entity name", .run = do_find_child },
	{ "CancelTask", "Task", CHANGE, "", .run = do_cancel_task },

	{ "PowerOnVM_Task", VM, CHANGE, "host", do_power_on, .power_states = "off suspended paused" },
	{ "PowerOffVM_Task", VM, CHANGE, "", do_vm_operation, "stop", "{\"hard\": true}",
	  "on paused suspended unknown" },
	{ "SuspendVM_Task", VM, CHANGE, "", do_vm_operation, "suspend", NULL, "on paused" },
	{ "ResetVM_Task", VM, CHANGE, "", do_vm_operation, "reset", NULL, "on paused" },
	{ "ShutdownGuest", VM, CHANGE, "", do_vm_operation, "stop", "{\"timeout\": 0}", "on" },
	{ "RebootGuest", VM, CHANGE, "", do_vm_operation, "reboot", NULL, "on" },
	{ "UnregisterVM", VM, CHANGE, "", do_vm_operation, "unregister", NULL, "off suspended invalid inaccessible" },
	{ "Destroy_Task", VM, CHANGE, "", do_vm_operation, "delete", NULL, "off suspended invalid" },
	{ "CreateVM_Task", "Folder", CHANGE, "config pool host", .run = do_create },
	{ "RegisterVM_Task", "Folder", CHANGE, "path name pool host", .run = do_register },
	{ "ReconfigVM_Task", VM, CHANGE, "spec", .run = do_reconfigure },
	{ "Rename_Task", VM, CHANGE, "newName", .run = do_rename },
	{ "CloneVM_Task", VM, CHANGE, "folder name spec", .run = do_clone },
	{ "MigrateVM_Task", VM, CHANGE, "pool host priority state", .run = do_migrate },
	{ "RelocateVM_Task", VM, CHANGE, "spec priority", .run = do_relocate },
	{ "Reload", "ManagedEntity", QUERY, "", .run = do_refresh },
	{ "RefreshStorageInfo", VM, QUERY, "", .run = do_refresh },

	{ "CreateSnapshot_Task", VM, CHANGE, "name description memory quiesce", .run = do_create_snapshot },
	{ "RevertToCurrentSnapshot_Task", VM, CHANGE, "suppressPowerOn", .run = do_revert },
	{ "RevertToSnapshot_Task", "VirtualMachineSnapshot", CHANGE, "suppressPowerOn", .run = do_revert },
	{ "RemoveSnapshot_Task", "VirtualMachineSnapshot", CHANGE, "removeChildren consolidate",
	  .run = do_remove_snapshot },
	{ "RemoveAllSnapshots_Task", VM, CHANGE, "consolidate", do_vm_operation, .operation = "snapshot.delete-all" },
	{ "ConsolidateVMDisks_Task", VM, CHANGE, "", do_vm_operation, .operation = "snapshot.consolidate" },
	{ "QueryChangedDiskAreas", VM, QUERY, "snapshot deviceKey startOffset changeId", .run = do_changed_areas },

	{ "EnterMaintenanceMode_Task", "HostSystem", CHANGE, "timeout evacuatePoweredOffVms", do_maintenance,
	  .operation = "host.maintenance.enter" },
	{ "ExitMaintenanceMode_Task", "HostSystem", CHANGE, "timeout", do_maintenance,
	  .operation = "host.maintenance.exit" },
	{ "ReconfigureAutostart", "HostAutoStartManager", CHANGE, "spec", .run = do_autostart },

	{ "RefreshDatastore", "Datastore", QUERY, "", .run = do_refresh },
	{ "RefreshDatastoreStorageInfo", "Datastore", QUERY, "", .run = do_refresh },
	{ "SearchDatastore_Task", "HostDatastoreBrowser", QUERY, "datastorePath searchSpec", .run = do_search },
	{ "SearchDatastoreSubFolders_Task", "HostDatastoreBrowser", QUERY, "datastorePath searchSpec", do_search,
	  .operation = "recursive" },
	{ "MakeDirectory", "FileManager", CHANGE, "name datacenter createParentDirectories", .run = do_make_directory },
	{ "DeleteDatastoreFile_Task", "FileManager", CHANGE, "name datacenter", do_file_operation,
	  .operation = "file.delete" },
	{ "CopyDatastoreFile_Task", "FileManager", CHANGE, FILE_COPY, do_file_operation, .operation = "file.copy" },
	{ "MoveDatastoreFile_Task", "FileManager", CHANGE, FILE_COPY, do_file_operation, .operation = "file.move" },
	{ "CreateVirtualDisk_Task", DISKS, CHANGE, "name datacenter spec", do_disk_operation,
	  .operation = "disk.create" },
	{ "DeleteVirtualDisk_Task", DISKS, CHANGE, "name datacenter", do_file_operation, .operation = "disk.delete" },
	{ "CopyVirtualDisk_Task", DISKS, CHANGE, DISK_COPY " destSpec", do_disk_operation, .operation = "disk.copy" },
	{ "MoveVirtualDisk_Task", DISKS, CHANGE, DISK_COPY, do_disk_operation, .operation = "disk.move" },
	{ "ExtendVirtualDisk_Task", DISKS, CHANGE, "name datacenter newCapacityKb", do_disk_operation,
	  .operation = "disk.extend" },
	{ "QueryVirtualDiskUuid", DISKS, QUERY, "name datacenter", .run = do_disk_uuid },
};

const struct method *method_find(const char *name)
{
	for (size_t i = 0; i < ARRAY_LEN(methods); i++)
		if (strcmp(methods[i].name, name) == 0)
			return &methods[i];
	return NULL;
}

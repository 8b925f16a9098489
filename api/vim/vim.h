/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The vSphere API: tables of managed objects and methods over the broker's operations. */
#ifndef LUNETTE_API_VIM_H
#define LUNETTE_API_VIM_H

#include <string.h>

#include "api/vim/soap/value.h"

/* The IDs that ESXi uses. */
#define ID_ROOT "ha-folder-root"
#define ID_DATACENTER "ha-datacenter"
#define ID_VM_FOLDER "ha-folder-vm"
#define ID_DATASTORE_FOLDER "ha-folder-datastore"
#define ID_NETWORK_FOLDER "ha-folder-network"
#define ID_HOST_FOLDER "ha-folder-host"
#define ID_HOST "ha-host" /* in a cluster, another name for the host that answers */
#define ID_COMPUTE "ha-compute-res"
#define ID_POOL "ha-root-pool"
#define ID_COLLECTOR "ha-property-collector"
#define ID_BROWSER "ha-env-browser"

#define PCI_KEY 100
#define SIO_KEY 400
#define FIRST_NIC_KEY 4000
#define VIDEO_KB 16384
#define MAX_VIDEO_KB 131072
#define DEFAULT_HARDWARE 13
#define NEWEST_HARDWARE 22

struct vim_call;

/* Valid as long as the reference and the call's cache. */
struct object {
	const struct vim_type *type;
	const char *id;
	json_t *data;
	const json_t *host; /* of a manager that belongs to one host of a cluster */
};

/* Returns a new value, or NULL if the property is unset. */
typedef json_t *vim_getter(struct vim_call *v, const struct object *o);
/* For getters that do not need both parameters. */
#define GETTER(name) json_t *name([[maybe_unused]] struct vim_call *v, [[maybe_unused]] const struct object *o)

struct property {
	const char *names; /* separated by spaces */
	vim_getter *get;   /* or one of the following; with none, the property is unset */
	const char *text;
	const char *ref[2]; /* kind and ID */
	const char *empty;  /* an empty array of this type */
};

#define PROPERTIES(...) ((const struct property[]){ __VA_ARGS__, { 0 } })

/* Among the bases of a type: each host has such an object; it exists only in vCenter mode. */
#define OF_HOST "#host"
#define OF_VCENTER "#vcenter"

struct vim_type {
	const char *name, *bases;
	const char *id;					     /* of a singleton */
	json_t *(*find)(struct vim_call *v, const char *id); /* of other objects; returns borrowed data */
	const struct property *properties;		     /* end with a zeroed entry */
};

enum method_flags {
	QUERY = 0,
	ANONYMOUS = 1u << 0,
	CHANGE = 1u << 1,
	IN_GUEST = 1u << 2, /* its subject is the parameter "vm", whose agent must run */
	GUEST = CHANGE | IN_GUEST,
};

typedef int vim_handler(struct vim_call *v);

/* A method whose name ends with _Task runs in the background.  A name can have a row for each of several types. */
struct method {
	const char *name, *type;
	unsigned flags;
	const char *parameters; /* others are refused */
	vim_handler *run;
	const char *operation, *arguments; /* for handlers that serve several methods */
	const char *power_states;	   /* in which a VM accepts it; NULL: all */
};

struct vim_call {
	struct client *client;
	struct request *request; /* NULL in a task */
	const struct method *method;
	json_t *args;
	struct object self;
	json_t *result;
	json_t *fault; /* if NULL after a failure, it follows from client->err */
	json_t *cache;
	struct err failed; /* a query failed, so the result would be incomplete */
};

/* service.c */
/* Steals @fault.  Returns an error. */
int vim_fail(struct vim_call *v, json_t *fault, const char *fmt, ...) __attribute__((format(printf, 3, 4)));
int vim_invalid(struct vim_call *v, const char *parameter);
int vim_unsupported(struct vim_call *v, const char *what);
/* Refuses members of @value that are set and not among @names. */
int vim_only(struct vim_call *v, const json_t *value, const char *names);
/* Returns the LocalizedMethodFault of a call that returned @r, or NULL. */
json_t *vim_error(struct vim_call *v, int r);
/* Runs an operation whose result is not needed.  Steals @args. */
int vim_call(struct vim_call *v, const char *operation, json_t *args);
/* Later queries see the changes that the call has made. */
void vim_forget(struct vim_call *v);
void vim_release(struct vim_call *v);

/* methods.c */
const struct method *vim_method_find(const char *name, const char *type);
vim_getter vim_get_task_descriptions;

/* session.c */
/* Empty for an API token. */
const char *vim_session_key(const struct vim_call *v);
/* Gives the call the present identity of its request. */
int vim_session_resume(struct vim_call *v);
/* Objects of a session: views, collectors, filters and pages.  They are replaced, never modified. */
int vim_store_create(struct vim_call *v, const char *kind, json_t *data, json_t **ref);
void vim_store_replace(struct vim_call *v, const char *id, json_t *data);
json_t *vim_store_find(struct vim_call *v, const char *id);
json_t *vim_store_all(struct vim_call *v);
vim_getter vim_get_session, vim_get_sessions;
vim_handler vim_do_login, vim_do_logout, vim_do_session_is_active, vim_do_destroy, vim_do_terminate,
	vim_do_clone_ticket;

/* grants.c: the state behind a URL with a secret, which stands for the session that was given it. */
#define GRANT_IDLE_S 300u
/* Steals @data. */
int vim_grant_create(struct vim_call *v, json_t *data, char id[33]);
/* A copy, with "idle_s"; NULL if there is none. */
json_t *vim_grant_read(const char *id);
/* Merges @changes, which it steals, and counts as use.  With @state, only while the grant has that "state". */
bool vim_grant_change(const char *id, const char *state, json_t *changes);
/* Gives the request its session, and returns a copy in *@data.  Until vim_grant_leave(), the grant is not idle. */
int vim_grant_enter(struct request *q, const char *id, const char *kind, json_t **data);
void vim_grant_leave(const char *id);
/* The port at which the client has reached this server. */
unsigned vim_server_port(const struct vim_call *v);
/* "https://HOST:PORT", as the client names this server. */
json_t *vim_grant_origin(const struct vim_call *v);

/* inventory.c.  Results are borrowed from the cache, except references. */
json_t *vim_keep(struct vim_call *v, json_t *value);
/* These steal @args.  If vim_query() fails, so does the call. */
json_t *vim_query(struct vim_call *v, const char *operation, json_t *args);
json_t *vim_try_query(struct vim_call *v, const char *operation, json_t *args);
/* Objects by ID.  Each has its "moid". */
json_t *vim_all_vms(struct vim_call *v);
/* From here on, the call sees only the VMs that mention @text, as vm_record_mentions() says; NULL: all again. */
void vim_narrow_vms(struct vim_call *v, const char *text);
json_t *vim_all_hosts(struct vim_call *v);
json_t *vim_all_datastores(struct vim_call *v);
json_t *vim_all_networks(struct vim_call *v);
/* Without those that only other hosts have. */
json_t *vim_own_datastores(struct vim_call *v);
json_t *vim_own_networks(struct vim_call *v);
json_t *vim_find_host(struct vim_call *v, const char *id);
/* "cluster.status" from the last reports, which asks no other host. */
json_t *vim_cluster(struct vim_call *v);
json_t *vim_find_vm(struct vim_call *v, const char *id);
json_t *vim_find_named(json_t *objects, const char *name);
json_t *vim_find_datastore(struct vim_call *v, const char *id);
/* Its UUID, or its name until that is known.  The second is for a request that can go to another host. */
const char *vim_datastore_id(const json_t *datastore);
const char *vim_datastore_argument(const json_t *datastore);
json_t *vim_datastore_of(struct vim_call *v, const char *path);
json_t *vim_host_of(const json_t *vm);
/* The host that runs a VM, if that is another one. */
json_t *vim_remote_host(struct vim_call *v, const json_t *vm);
/* Of one CPU of its host; 0 if unknown. */
uint64_t vim_vm_cpu_mhz(struct vim_call *v, const json_t *vm);
/* Returns new arguments that name the host. */
json_t *vim_host_args(const json_t *host);
json_t *vim_ref_to(const char *kind, const json_t *object);
/* Returns the new arguments {"vm": ...}, with the members of @more, which it steals. */
json_t *vim_vm_args(const json_t *vm, json_t *more);
/* Such a call is woken when another host's records arrive, and need not ask for them. */
bool vim_is_waiting(const struct vim_call *v);
bool vim_is_clustered(struct vim_call *v);
vim_getter vim_get_vms, vim_get_hosts, vim_get_datastores, vim_get_own_datastores, vim_get_networks, vim_get_name;

/* objects.c */
bool vim_type_is(const char *type, const char *base);
bool vim_object_find(struct vim_call *v, const json_t *ref, struct object *o);
/* The same with a fault, also if the object is not of @type (may be NULL). */
int vim_object_need(struct vim_call *v, const json_t *ref, const char *type, struct object *o);
/* *@value is borrowed, and NULL if unset.  Returns false if the type has no such property. */
bool vim_object_get(struct vim_call *v, const struct object *o, const char *path, json_t **value);
bool vim_object_has(const struct object *o, const char *path);
json_t *vim_object_property_names(const struct object *o);
vim_getter vim_get_product, vim_get_content, vim_get_compute_resource, vim_get_status;

/* folders.c */
json_t *vim_find_folder(struct vim_call *v, const char *id);
extern const struct property folder_properties[];
vim_getter vim_get_folder_children, vim_get_vm_parent, vim_get_child_type;
vim_handler vim_do_create_folder, vim_do_rename_folder, vim_do_destroy_folder, vim_do_move_into_folder;

/* vcenter/services.c */
bool vim_is_vcenter(struct vim_call *v);
vim_getter vim_get_about, vim_get_datacenter_name;
vim_handler vim_do_rename_datacenter, vim_do_policy_content, vim_do_no_policies, vim_do_spec_exists, vim_do_get_spec;

/* host_scope.c.  Between these two calls, operations run on @host.  That may be NULL, or this host. */
struct vim_scope {
	json_t *cache;
	const char *host;
};
struct vim_scope vim_enter_host(struct vim_call *v, const json_t *host);
void vim_leave_host(struct vim_call *v, struct vim_scope outer);
/* In a cluster, the ID of a host's manager is ESXi's, a dot, and the host's ID. */
json_t *vim_manager_ref(const char *kind, const char *id, const json_t *host);
/* Returns NULL unless @id is such an ID of a manager of @type. */
const json_t *vim_host_of_manager(struct vim_call *v, const struct vim_type *type, const char *id);

/* host.c, compute.c, host_network.c, host_services.c, autostart.c, datastore.c, access.c */
extern const struct property host_properties[], compute_properties[], datastore_properties[], network_properties[];
vim_getter vim_get_autostart, vim_get_network_info, vim_get_network_config, vim_get_dns_config,
	vim_get_nic_manager_info, vim_get_services, vim_get_time_info, vim_get_certificate_info, vim_get_options,
	vim_get_storage_devices, vim_get_volumes, vim_get_licenses, vim_get_roles, vim_get_permissions,
	vim_get_host_thumbprint;
vim_handler vim_do_maintenance, vim_do_host_power, vim_do_autostart, vim_do_add_switch, vim_do_update_switch,
	vim_do_remove_switch, vim_do_port_group, vim_do_remove_port_group, vim_do_query_options, vim_do_update_options,
	vim_do_rescan, vim_do_list_logs, vim_do_browse_log, vim_do_permissions, vim_do_set_permissions, vim_do_user;
/* May the caller use this API? */
int vim_check_role(struct vim_call *v);
bool vim_is_power_only(const struct vim_call *v);
bool vim_may_see(const struct vim_call *v, const struct vim_type *type);
vim_handler vim_do_all_permissions, vim_do_find_users;
/* Its "mountInfo" and "volume". */
json_t *vim_datastore_mount(struct vim_call *v, json_t *datastore);
bool vim_host_has_network(const json_t *host, const json_t *network);
bool vim_host_has_datastore(const json_t *host, const json_t *datastore);
/* "host.system.status" of a host; NULL: of this one. */
json_t *vim_host_system(struct vim_call *v, const json_t *host);

/* network_policy.c.  A change is the arguments of "network.options.set".  Values are by their paths in a spec. */
#define POLICY_SWITCH "switch"
#define POLICY_GROUP "port group"
/* Returns a new change that removes all options. */
json_t *vim_policy_reset(const char *kind, const char *name);
/* Checks the spec of a switch or port group, and adds its options to @change. */
int vim_policy_read(struct vim_call *v, const json_t *spec, const json_t *uplinks, json_t *change);
/* Returns the texts at @path as an array. */
json_t *vim_policy_names(const json_t *spec, const char *path);
/* These two return borrowed values; the second includes the defaults. */
json_t *vim_policy_stored(struct vim_call *v, const char *kind, const char *name);
json_t *vim_policy_of_switch(struct vim_call *v, const char *name, json_t *uplinks);
/* The values in which the port group of @network differs from its switch.  They are borrowed. */
json_t *vim_policy_of_group(struct vim_call *v, const json_t *network, const json_t *of_switch);
bool vim_policy_allows_any_mac(const json_t *of_switch, const json_t *of_group);
json_t *vim_policy_describe(const json_t *values);
json_t *vim_policy_describe_bridge(const json_t *values, json_t *devices);

/* vm.c, layout.c, snapshots.c */
extern const struct property vm_properties[], snapshot_properties[];
vim_getter vim_get_snapshot_info, vim_get_root_snapshots, vim_get_vm_uuid, vim_get_instance_uuid, vim_get_vm_files,
	vim_get_layout, vim_get_storage, vim_get_storage_summary, vim_get_capability;
vim_handler vim_do_create_snapshot, vim_do_revert, vim_do_remove_snapshot, vim_do_rename_snapshot, vim_do_changed_areas;
json_t *vim_find_snapshot(struct vim_call *v, const char *id);
json_t *vim_snapshots_of(struct vim_call *v, const json_t *vm);
json_t *vim_snapshot_ref(const json_t *vm, const json_t *snapshot);
/* Returns the VM with the disks of a snapshot, borrowed. */
json_t *vim_vm_at(struct vim_call *v, const json_t *owner, const json_t *snapshot);
/* Resolves an optional reference to a snapshot of the call's VM. */
int vim_snapshot_of_vm(struct vim_call *v, const json_t *ref, json_t **snapshot);
/* Also if it is paused. */
bool vim_is_running(const json_t *vm);
const char *vim_power_state(const json_t *vm);
/* What the thin disks on a datastore can still take. */
uint64_t vim_uncommitted_bytes(struct vim_call *v, const json_t *datastore);

/* config.c: the members of a config spec that are .vmx settings, in tables that serve for reading and for changing. */
struct setting {
	const char *path;      /* below the spec or the device */
	char type;	       /* b, i, l or s */
	const char *key;       /* NULL: only the default is accepted */
	const char *otherwise; /* NULL: hv-core describes the key */
};
extern const struct setting vm_setting_table[], nic_setting_table[], connection_setting_table[];
json_t *vim_vm_settings(struct vim_call *v, const json_t *vm);
/* A .vmx setting, or NULL. */
const char *vim_vm_setting(struct vim_call *v, const json_t *vm, const char *prefix, const char *key);
/* For the functions of hv-core that give the values which apply. */
struct hv_config vim_vm_source(struct vim_call *v, const json_t *vm);
int vim_vm_hardware_version(struct vim_call *v, const json_t *vm);
bool vim_vm_flag(struct vim_call *v, const json_t *vm, const char *prefix, const char *key);
/* The file of a CD drive, floppy drive or serial port, or NULL. */
const char *vim_vm_device_file(struct vim_call *v, const json_t *vm, const char *node);
json_t *vim_setting_value(struct vim_call *v, const json_t *vm, const char *node, const struct setting *table,
			  const char *path);
json_t *vim_change_version(struct vim_call *v, const json_t *vm);
bool vim_vm_is_tracked(struct vim_call *v, const json_t *vm);
json_t *vim_vm_config(struct vim_call *v, json_t *vm);
/* @shares: a number, or one of enum hv_shares_level. */
json_t *vim_shares_info(int64_t shares, uint64_t normal_shares);
json_t *vim_allocation_info(int64_t reservation, int64_t limit, int64_t shares, uint64_t normal_shares);

/* guest_id.c */
json_t *vim_guest_id_from_vmx(const char *guest_os);
/* Returns NULL if it is not a known guestId. */
json_t *vim_guest_id_to_vmx(const char *guest_id);
/* Returns an array of the usual ones.  Other versions of those systems are accepted too. */
json_t *vim_guest_ids(void);
json_t *vim_guest_full_name(const char *guest_os);
const char *vim_guest_family(const char *guest_os);

/* devices.c */
/* Each device has its .vmx name, such as scsi0:1, in "#node".  @vm NULL: the devices that every VM has. */
json_t *vim_vm_devices(struct vim_call *v, const json_t *vm);
json_t *vim_find_device(const json_t *devices, int64_t key);
json_t *vim_disk_info(struct vim_call *v, const char *path);
struct device_model {
	const char *type, *prefix, *model;
};
const struct device_model *vim_model_of_type(const char *type);
const char *vim_type_of_model(const char *prefix, const char *model);

/* reconfigure.c, device_changes.c.  A spec is checked and turned into a plan before anything changes. */
struct plan {
	struct vim_call *v;
	const json_t *vm;
	json_t *devices;       /* including those that the spec has added so far */
	json_t *settings;      /* saved in one step */
	json_t *new_disks;     /* created before that: arguments by path */
	json_t *steps;	       /* run after it: [operation, arguments] */
	json_t *files;	       /* of the added drives, by their keys in the spec */
	const json_t *changes; /* the spec's deviceChange */
};
/* The network that the NIC @device names, or NULL.  The result may be in @name. */
const char *vim_network_of(struct vim_call *v, const json_t *device, char name[PATH_MAX]);
void vim_plan_set(struct plan *p, const char *prefix, const char *key, const char *value);
/* Plans the members of @value that are in @table. */
int vim_plan_table(struct plan *p, const char *node, const struct setting *table, const json_t *value);
void vim_plan_forget_device(struct plan *p, json_t *device);
int vim_plan_device(struct plan *p, const json_t *change, size_t index);
/* device_address.c.  Does the edit of the drive @old give it another address? */
bool vim_plan_changes_address(const struct plan *p, const json_t *device, const json_t *old);
/* Frees the address of a drive, which keeps it as "#from". */
int vim_plan_vacate(struct plan *p, json_t *drive);
/* Does so first for all drives that @changes move, so that two can trade places. */
int vim_plan_vacate_all(struct plan *p, const json_t *changes);
void vim_plan_move_drive(struct plan *p, json_t *drive, const char *node);
/* After all device changes: gives new devices VMware's PCI slots, and lets the boot order follow the drives. */
void vim_plan_addresses(struct plan *p);
char *vim_bus_of(const json_t *drive, char bus[PATH_MAX]);
/* After all device changes: does each drive have its controller? */
int vim_plan_check_controllers(struct plan *p);
/* Changes the call's VM.  @files may be NULL. */
int vim_reconfigure(struct vim_call *v, const json_t *spec, bool is_new, json_t *files);

/* vapp.c */
/* Returns NULL if the VM has none. */
json_t *vim_vapp_config(struct vim_call *v, const json_t *vm);
/* Without the values of passwords. */
json_t *vim_vapp_properties(const struct dict *config);
/* The spec that adds them, with the passwords that the client itself has given. */
json_t *vim_vapp_spec(const struct dict *config);
int vim_plan_vapp(struct plan *p, const json_t *config_spec);

/* lifecycle.c, clone.c */
/* Where a VM is to be.  Members that were not given are NULL. */
struct vim_place {
	const char *host;   /* NULL without a cluster */
	const char *folder; /* its path */
	const char *pool;   /* likewise */
	json_t *dir;	    /* "[DATASTORE]"; borrowed */
};
/* Takes the members pool, host, datastore and folder that @spec has. */
int vim_read_place(struct vim_call *v, const json_t *spec, struct vim_place *p);
/* Runs an operation that registers a VM, which becomes the subject and the result of the call.  Steals @args. */
int vim_add_vm(struct vim_call *v, const char *operation, json_t *args, const struct vim_place *p);
/* Deletes the call's new VM if @r is an error, and returns @r. */
int vim_delete_on_failure(struct vim_call *v, int r);
int vim_vm_operation(struct vim_call *v, const char *operation, json_t *args, json_t **result);
int vim_wrong_power_state(struct vim_call *v, const json_t *vm);
/* Refuses an escaped @name that a VM other than @own (may be NULL) has. */
int vim_check_name_is_free(struct vim_call *v, const char *name, const json_t *own);
/* The .vmx for a new VM on the datastore of @path.  With @reuse, its directory may exist if it has no VM. */
int vim_free_vmx_path(struct vim_call *v, const char *path, const char *name, bool reuse, char vmx[PATH_MAX]);
/* The new VM becomes the subject and the result of the call.  With @files, it cannot start until "create.complete". */
int vim_create_vm(struct vim_call *v, json_t *spec, json_t *files);
vim_handler vim_do_vm_operation, vim_do_guest_power, vim_do_power_on, vim_do_create, vim_do_register,
	vim_do_reconfigure, vim_do_rename, vim_do_upgrade, vim_do_clone, vim_do_migrate, vim_do_relocate;

/* files.c */
/* Returns -1 if it is out of range. */
int64_t vim_kb_to_bytes(int64_t kb);
vim_handler vim_do_create_nas_datastore;
vim_handler vim_do_rename_datastore, vim_do_remove_datastore, vim_do_search, vim_do_make_directory,
	vim_do_file_operation, vim_do_disk_operation, vim_do_disk_uuid, vim_do_disk_info, vim_do_fill_disk,
	vim_do_child_disk, vim_do_disk_geometry;

/* ovf.c, lease.c, lease_files.c */
/* In an import spec, the keys of the drives that have a file in the package are from here down. */
#define OVF_FILE_KEY (-1000)
#define OVF_DEVICE_ID "/vm/device%d"
vim_handler vim_do_parse_ovf, vim_do_validate_host, vim_do_import_spec, vim_do_create_descriptor, vim_do_import,
	vim_do_export, vim_do_lease_progress, vim_do_lease_manifest, vim_do_lease_complete, vim_do_lease_abort;
/* Ends a lease with the error in @c, and deletes the VM of an import.  Keeps that error. */
void vim_lease_fail(struct client *c, const char *id);
json_t *vim_find_lease(struct vim_call *v, const char *id);
extern const struct property lease_properties[];

/* events.c, performance.c */
/* These return -1 without a recent sample. */
int64_t vim_host_used_mhz(struct vim_call *v, const json_t *host);
int64_t vim_swapped_bytes(struct vim_call *v, const struct object *vm);
extern const struct property event_manager_properties[], event_collector_properties[], performance_properties[];
vim_handler vim_do_query_events, vim_do_event_collector, vim_do_read_events, vim_do_move_collector,
	vim_do_provider_summary, vim_do_available_metrics, vim_do_query_counters, vim_do_query_performance;

/* console.c, environment.c */
json_t *vim_find_browser(struct vim_call *v, const char *id);
vim_getter vim_get_browser;
vim_handler vim_do_scan_codes, vim_do_acquire_ticket, vim_do_screenshot, vim_do_config_option,
	vim_do_config_descriptors, vim_do_config_target;

/* guest_customize.c.  *@args, for the operation "set", lives as long as the call. */
int vim_read_customization(struct vim_call *v, const json_t *spec, const char *vm_name, json_t **args);
int vim_do_customize(struct vim_call *v);

/* guest.c, guest_files.c: through the agent. */
vim_getter vim_get_guest, vim_get_guest_summary;
/* Makes the parameter "vm" the subject of the call, and checks that its agent runs. */
int vim_guest_begin(struct vim_call *v);
/* Steals @args.  @reply may be NULL. */
int vim_guest_call(struct client *c, const json_t *vm, const char *command, json_t *args, json_t **reply);
/* Exit codes of a script that become ERR_NOT_FOUND and ERR_EXISTS. */
enum { GUEST_NOT_FOUND = 66, GUEST_EXISTS = 73 };
/* Runs a shell script with the arguments @words, which it steals.  *@output may hold any bytes; @output may be NULL. */
int vim_guest_shell(struct client *c, const json_t *vm, const char *script, json_t *words, json_t **output);
vim_handler vim_do_start_program, vim_do_list_processes, vim_do_kill_process, vim_do_read_environment,
	vim_do_guest_file_change, vim_do_guest_attributes, vim_do_guest_temporary, vim_do_list_guest_files,
	vim_do_guest_download, vim_do_guest_upload;

/* collector.c */
vim_handler vim_do_retrieve, vim_do_retrieve_paged, vim_do_continue, vim_do_cancel_retrieve, vim_do_fetch;

/* updates.c */
/* An object of the session with this key has changed. */
void vim_updates_notify(const char *session);
/* Cancels the waits on a collector, and frees it.  @id NULL: on all of the session. */
void vim_updates_end(const char *session, const char *id);
json_t *vim_find_collector(struct vim_call *v, const char *id);
vim_getter vim_get_filters;
vim_handler vim_do_create_collector, vim_do_create_filter, vim_do_wait, vim_do_cancel_wait;

/* search.c */
vim_getter vim_get_view;
vim_handler vim_do_container_view, vim_do_list_view, vim_do_find, vim_do_find_child, vim_do_find_path;

/* tasks.c */
/* Sets the result of the call to a task.  A change moves to a new thread. */
int vim_task_start(struct vim_call *v);
json_t *vim_find_task(struct vim_call *v, const char *id);
vim_getter vim_get_task_info, vim_get_recent_tasks;
vim_handler vim_do_cancel_task;

#endif

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Shared by the operations and the supervisor. */
#ifndef LUNETTE_VMOPS_PRIVATE_H
#define LUNETTE_VMOPS_PRIVATE_H

#include "vmops/vmops.h"

/* "on" from a start until the guest or an administrator powers the VM off.  It stays "on" after a crash. */
#define KEY_POWER "lunette.powerState"
/* Identifies the last start.  A migration keeps it. */
#define KEY_RUN "lunette.runId"
/* The last run whose end its supervisor has seen, and which left the VM wanted on. */
#define KEY_ENDED_RUN "lunette.endedRun"
/* The "net" option of the last start, which a restart by HA repeats. */
#define KEY_START_NET "lunette.startNet"
/* The name and addresses that VMware Tools have yet to give to the guest, as JSON. */
#define KEY_CUSTOMIZATION "lunette.customization"
#define KEY_METADATA "lunette.metadata"
#define VM_CUSTOMIZATION_VERSION 1
#define KEY_CHECKPOINT "checkpoint.vmState"
#define KEY_BALLOON "lunette.balloon"
#define KEY_TEMPLATE "lunette.template"
/* The VM does not start, because a client is still uploading its disks. */
#define KEY_INCOMPLETE "lunette.incomplete"
/* The ID of PREPARE_SNAPSHOT, until "hv prepare" has finished.  Without that snapshot, it means nothing. */
#define KEY_PREPARING "lunette.preparing"
#define PREPARE_SNAPSHOT "lunette-prepare"
#define VMSTATE_SUFFIX ".vmstate"
/* In a VM's runtime directory: the supervisor's status when it last changed. */
#define VM_STATUS_FILE "status.json"
/* A supervisor writes to its subscribers at least this often. */
#define VM_STATUS_INTERVAL_MS 2000u
/* For the host daemon, a datastore whose daemon is silent for this long is unavailable. */
#define VM_HEALTH_TIMEOUT_MS 5000u
/* The description of the snapshot from which a running VM is cloned. */
#define CLONE_SNAPSHOT "temporary, for 'hv clone'"
/* Added to the name of a .vmx whose VM a restore has replaced. */
#define REPLACED_SUFFIX ".replaced"
/* Added to the name of a .vmx by snap_vm_lock(). */
#define CHANGE_LOCK_SUFFIX ".snapshot.lck"
/* In the directory of a clone until it is complete. */
#define CLONE_MARKER ".lunette-clone"

/* ---- op_run.c ---- */

/* Queues for the change lock of c->vmx, unless this thread has it.  The runner releases it.
 * STALE: the VM c->uid is no longer at that path. */
int vm_lock_changes(struct vm_call *c);
void vm_unlock_changes(struct vm_call *c);

/* ---- host_state.c ---- */

/* Refuses a new VM in maintenance mode and during a shutdown. */
int vm_host_check_service(const struct vm_env *env, struct err *err);

/* ---- job.c: note what this thread's job needs ---- */

void vm_job_needs_supervisor(const char *vmx);

/* ---- power_state.c ---- */

bool vm_is_wanted_on(const struct dict *config);
/* Has nothing recorded the end of the VM's last run?  If the VM is off, it was then lost with its host. */
bool vm_run_is_open(const struct dict *config);
int vm_stop_defer(const struct vm_env *env, const char *vmx, const char *run, struct err *err);

/* ---- vm_files.c ---- */

/* As vm_files_read(), with the result of vm_datastores_survey(). */
int vm_files_collect(struct vm_call *c, const struct vm_datastores *datastores, const char *vmx, const json_t *settings,
		     struct vm_files *files);
/* The same, but only the files that the devices open: no state, and no other branches of the snapshot tree. */
int vm_files_read_devices(struct vm_call *c, const struct vm_datastores *datastores, const char *vmx,
			  struct vm_files *files);
/* Adds the setting by which a copy of c->vmx in another directory finds the file @f where it is now. */
void vm_files_pin(struct vm_call *c, const struct snap_vmx_file *f, json_t *settings);
/* Adds the settings that such a copy of @config needs for its images, connected or not, and its serial ports. */
void vm_files_relocate(struct vm_call *c, const struct dict *config, json_t *settings);
/* Adds those that keep a copy away from the VNC port and the serial connections of its original. */
void vm_files_isolate(const struct hv_machine *m, const struct dict *config, json_t *settings);

/* ---- prepare_mark.c ---- */

/* The snapshot to which an unfinished "hv prepare" reverts, or 0. */
uint32_t vm_prepare_pending(const struct snap_vm *vm, const struct dict *config);

/* ---- notes.c: what other processes leave for the host daemon ---- */

/* Notes that the files or the supervisor of @vmx have changed. */
void vm_note_change(const struct vm_env *env, const char *vmx);
/* Creates the directory of those notes. */
char *vm_change_notes_dir(const struct vm_env *env, char dir[PATH_MAX]);
json_t *vm_take_change_notes(const struct vm_env *env);
/* A supervisor notes the end of its VM, which the daemon would miss while it is stopped, or if the run is short. */
void vm_note_end(const struct vm_env *env, const char *vmx, bool unreported);
json_t *vm_unreported_ends(const struct vm_env *env);
bool vm_end_is_unreported(const struct vm_env *env, const char *vmx);

/* ---- run_dir.c ---- */

/* Stores what vm_last_exit() returns, also if the control directory is full. */
void vm_record_exit(const struct vm_env *env, const char *vmx, enum vm_reason reason, const char *detail);
/* For a VM that has been deleted.  If the host daemon has yet to report its end, that daemon removes it later. */
void vm_run_dir_remove(const struct vm_env *env, const char *vmx);

/* ---- client.c: the way to a supervisor ---- */

/* The path of @name in the VM's runtime directory. */
char *run_path(char path[PATH_MAX], const struct vm_env *env, const char *vmx, const char *name);
/* Returns NULL if no supervisor of this host has the VM. */
struct ctl_client *supervisor_find(const struct vm_env *env, const char *vmx);
/* The same, with an error that says where the VM runs, or that it is off. */
int supervisor_connect(struct vm_call *c, struct ctl_client **sv);
/* As vm_remote_owner(), but also finds a host that holds the lock for an operation. */
bool vm_lock_is_remote(const struct vm_env *env, const char *vmx, char *host, size_t size);
/* The error for a VM whose lock is held although it has no supervisor here. */
int vm_refuse_running(struct vm_call *c);
/* The paths at which supervisors may listen. */
json_t *vm_supervisor_sockets(const struct vm_env *env);
/* Describes a supervisor that does not answer by the status that it saved, or else by its command line. */
json_t *vm_silent_status(const char *socket, pid_t pid);
/* As in vm_running(); NULL if there is no supervisor. */
json_t *vm_supervisor_status(const struct vm_env *env, const char *vmx);
/* Fails if the VM has a supervisor that does not answer.  The second also notes that this thread's job needs it. */
int vm_supervisor_check(const struct vm_env *env, const char *vmx, struct err *err);
int vm_supervisor_require(const struct vm_env *env, const char *vmx, struct err *err);
/* Starts a supervisor, which waits for its "start" command. */
int supervisor_spawn(struct vm_call *c, struct ctl_client **sv);
/* Steals @args.  Adds the reply to the result of @c. */
int supervisor_call(struct vm_call *c, struct ctl_client *sv, const char *command, json_t *args);
/* Runs a command that ends the VM, and waits for the supervisor to exit.  -ETIMEDOUT. */
int supervisor_end(struct vm_call *c, struct ctl_client *sv, const char *command, json_t *args, uint64_t timeout_s);

/* ---- ops/ ---- */

/* Under the change lock: keeps a VM that is off from starting. */
struct vm_guard {
	struct hv_lock *off;
	struct ctl_client *sv; /* if it runs */
};
/* Fails if the VM runs without a supervisor on this host.  Release the guard in any case. */
int vm_guard_take(struct vm_call *c, struct vm_guard *g);
void vm_guard_release(struct vm_guard *g);
#define GUARD_AUTO __attribute__((cleanup(vm_guard_release)))

/* Returns what @m needs when it is started with the option @net (may be NULL): "networks", "paths", "media", "ports",
 * and "pinned", the reason why it cannot migrate. */
json_t *vm_needs(const struct hv_machine *m, const char *net);
/* Adds what only the list of its files shows: parents and extents in other directories, and floppy images.  Reads the
 * descriptors. */
void vm_needs_add_files(const struct vm_env *env, const struct hv_machine *m, json_t *needs);
/* Refuses if a running VM cannot have @mb more on this host now.  Unlike the sum, this sees other programs. */
int vm_check_memory(const struct vm_env *env, uint64_t mb, struct err *err);
/* Refuses a VM that is larger than this host's memory and swap. */
int vm_check_size(const struct hv_machine *m, struct err *err);
/* As vm_admit(), for a change of the running VM @m. */
int vm_admit_change(const struct vm_env *env, const struct hv_machine *m, const struct hv_machine *changed,
		    int *claim_fd, struct err *err);
/* Creates, or finds again, a VM in @dir whose disks are deltas on those of c->vmx. */
int vm_overlay(struct vm_call *c, const char *dir, char vmx[PATH_MAX]);
/* Adds the descriptors of snapshot @id (0: of all) as keys to @disks.  With @id, their values are current nodes. */
int vm_snapshot_disks(struct vm_call *c, uint64_t id, json_t *disks);
/* Adds the parents of the descriptors in @disks, except those of a linked clone.  Drops missing ones. */
void vm_add_parents(struct vm_call *c, json_t *disks);
/* Deletes the descriptors in @disks, children first.  Warns about those that must stay. */
void vm_delete_disks(struct vm_call *c, json_t *disks);
/* Empties the directory of a VM whose creation was interrupted, except for its lock and CLONE_MARKER. */
void vm_delete_unfinished(struct vm_call *c, const char *dir);
/* Adds the @settings that give a copy of @m the @name, and a UUID and MAC addresses of its own. */
int vm_new_identity(struct vm_call *c, const struct hv_machine *m, const struct dict *config, const char *name,
		    json_t *settings);
/* Deletes the VM's other files, and its directory if that is then empty. */
void vm_delete_files(struct vm_call *c);
/* Warns if the argument "memory" looks like a number of GB. */
void vm_warn_about_memory(struct vm_call *c);
/* Returns a disk that has a delta disk although the VM has no snapshot, or NULL. */
const char *vm_spare_delta(struct vm_call *c, const struct snap_vm *vm);
/* Finds the ID of the only snapshot of c->vmx that is called @name. */
int vm_snapshot_named(struct vm_call *c, const char *name, uint32_t *id);
/* Gives the registered VM c->vmx the path @vmx, or unregisters it if that is NULL. */
int inventory_update(struct vm_call *c, const char *vmx);
/* Is a VM other than c->vmx registered in @dir?  Its files may be lost, but its path is not free. */
bool vm_directory_is_registered(const struct vm_call *c, const char *dir);
int inventory_refuse_unregistered(struct vm_call *c);
/* Checks that @name can stand for a VM in commands. */
int inventory_check_name(const char *name, struct err *err);
/* Only for a name that is new: a VM that is registered, restored or imported may keep its own. */
int inventory_check_characters(const char *name, struct err *err);
/* Renames c->vmx if it is registered.  @old receives its former name, or "". */
int inventory_rename(struct vm_call *c, const char *name, char old[PATH_MAX]);
/* For an operation that creates a VM: checks its "register" and its place, and passes them on. */
int vm_check_registration(struct vm_call *c);
json_t *vm_registration_args(const struct vm_call *c, const char *vmx);
/* Reads where an interrupted move has taken @vmx.  Returns NULL if it has not moved. */
char *vm_moved_to(struct snap_store *store, const char *vmx, char target[PATH_MAX]);
/* Notes that c->vmx is about to be replaced by @target.  NULL takes that back. */
int vm_announce_move(struct vm_call *c, const char *target);
/* c->vmx has been replaced by @target: updates the inventory, and removes what is left at the old place. */
int vm_complete_move(struct vm_call *c, const char *target);
/* If the VM has moved, completes that move and updates @vmx, the buffer of c->vmx. */
int vm_follow_move(struct vm_call *c, char vmx[PATH_MAX]);
/* Begins a view (mount/client/view.h) of the available datastore of @path.  It ends with the operation or at its next
 * step.  The views of two datastores are independent, so a lock on one orders no read of the other. */
void vm_view_datastore(const struct vm_call *c, const char *path);

/* ---- ops/boot/prepare_guest.c ---- */

/* Takes the guard of c->vmx and loads it.  Refuses a VM that is not off, or has a disk that snapshots exclude. */
int vm_prepare_take(struct vm_call *c, struct vm_guard *guard, struct hv_machine **m);

/* ---- ops/boot/check_tools.c ---- */

/* Adds the findings about VMware Tools and the agent. */
/* Sets m->hardware to that of the VM's run on this host, if it has one. */
void vm_load_running_hardware(const struct vm_env *env, struct hv_machine *m);
/* @vm names it in remedies. */
void vm_check_tools(struct vm_call *c, const struct hv_machine *m, const char *vm);
/* @unbootable is the verdict for a guest that is known to lack the driver. */
void vm_check_boot_adapter(struct vm_call *c, const struct hv_machine *m, enum vm_verdict unbootable);
void vm_warn_about_datasource(struct vm_call *c, const struct hv_machine *m);

/* ---- cloud_init.c ---- */

/* Decodes the document of guestinfo.@name.  *@text is NULL if there is none. */
int cloud_init_document(const struct dict *config, const char *name, json_t **text, struct err *err);
/* Sets KEY_METADATA, which replaces the present guestinfo.metadata for NoCloud until that changes. */
void cloud_init_override_metadata(const struct dict *config, json_t *metadata, json_t *settings);
/* Parses guestinfo.metadata or its replacement.  Without those, the object is empty. */
int cloud_init_metadata(const struct dict *config, json_t **metadata, struct err *err);
/* Adds the contents of a NoCloud image to @files, by name. */
int cloud_init_files(const struct dict *config, const struct hv_machine *m, json_t *files, struct err *err);

/* ---- seed_image.c ---- */

/* Builds an ISO image of @files in memory. */
int vm_seed_image(json_t *files, int *fd, struct err *err);

/* ---- ovf_environment.c ---- */

/* Returns the text of guestinfo.ovfEnv for the OVF properties among @settings; NULL if there is none. */
json_t *vm_ovf_environment(json_t *settings, const json_t *adapters);
/* Returns those adapters. */
json_t *vm_ovf_adapters(const struct hv_machine *m);
/* The same for a configuration, whose own guestinfo.ovfEnv comes first. */
json_t *vm_ovf_environment_of(const struct dict *config, const struct hv_machine *m);

/* ---- ops/customize.c ---- */

#define VM_CLOUD_INIT_ARGS                                                                                    \
	{ "hostname", VM_ARG_TEXT, 0, "NAME", "the guest's host name" },                                      \
		{ "ssh_key", VM_ARG_CONTENT, 0, "FILE", "cloud-init: public SSH keys for the default user" }, \
		{ "ip", VM_ARG_TEXT, 0, "ADDRESS/PREFIX", "the address of the guest's first NIC, or dhcp" },  \
		{ "gateway", VM_ARG_TEXT, 0, "IP", "the guest's default gateway" },                           \
		{ "dns", VM_ARG_NAMES, 0, "IP,...", "the guest's name servers" },                             \
		{ "user_data", VM_ARG_CONTENT, 0, "FILE", "cloud-init: user data, such as a #cloud-config file" }
bool vm_wants_cloud_init(const json_t *args);
/* Keys of the .vmx with the values that they must still have; null: absent. */
#define VM_EXPECT_ARG VM_ARG("expect", VM_ARG_OBJECT, VM_ARG_SECRET)
int vm_check_expected(struct vm_call *c, const struct dict *config);
/* Gives each NIC without a MAC address one, in @m and in @settings. */
int vm_generate_macs(struct hv_machine *m, json_t *settings, struct err *err);
/* Adds the guestinfo keys for those arguments to @settings.  @clone, the name of a new copy, also replaces what
 * identified its source. */
int vm_customize(struct vm_call *c, const struct hv_machine *m, const struct dict *config, const char *clone,
		 json_t *settings);

/* One customization, on its way into the two forms that guests read. */
struct vm_customization {
	struct vm_call *c;
	const struct hv_machine *m;
	const json_t *wanted;	/* as the argument "customization" of the operation "set" */
	const json_t *settings; /* may have new MAC addresses */
	json_t *metadata;	/* for cloud-init */
	json_t *script;		/* the variables of lunette-customize-guest */
};
/* In customize_network.c. */
int vm_customize_network(const struct vm_customization *k);
/* With the option "ip": adds the first NIC's gateway and name servers to @wanted, unless others are given. */
int vm_customize_keep_network(const struct vm_customization *k, json_t *wanted);
bool vm_is_host_name(const char *name);

/* ---- tap.c ---- */

#define VM_TAP_NAME 16
/* Sets tap_fd, and @tap to the name of the device, which disappears with its last descriptor. */
int vm_tap_create(struct hv_nic *nic, unsigned queues, char tap[VM_TAP_NAME], struct err *err);
/* Closes this process's descriptors of @nic. */
void network_disconnect(struct hv_nic *nic);

#endif

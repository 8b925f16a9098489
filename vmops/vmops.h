/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * vmops: every operation on VMs, once.  hv, the host daemon and backup all call these.
 *
 * An operation takes a JSON object of arguments and returns one, reports progress and can be cancelled through it.
 * Messages for the user are in the result's "warnings" array.  Operations may run in several threads at once.
 */
#ifndef LUNETTE_VMOPS_H
#define LUNETTE_VMOPS_H

#include "hv-core/hv-core.h"
#include "mount/mount.h"
#include "snapshot/snapshot.h"
#include "vmops/audit.h"
#include "vmops/boot_test.h"
#include "vmops/datastore/datastore.h"
#include "vmops/evacuation.h"
#include "vmops/hv_disks.h"
#include "vmops/identity.h"
#include "vmops/inventory.h"
#include "vmops/memory.h"
#include "vmops/network/network.h"
#include "vmops/op.h"
#include "vmops/pools/pools.h"
#include "vmops/properties.h"
#include "vmops/restore.h"
#include "vmops/quota/quota.h"
#include "vmops/registry/pools.h"
#include "vmops/registry/hosts.h"
#include "vmops/registry/selection.h"
#include "vmops/settings/host.h"
#include "vmops/settings/state_file.h"
#include "vmops/users/users.h"
#include "vmops/util.h"

/* In the control directory: the host daemon's socket. */
#define VM_DAEMON_SOCKET "hostd"
/* In the state directory: the VMs whose power the last shutdown has cut. */
#define VM_POWER_CUT_FILE "power-cut.json"

/* The event "vm.alert" with this text raises an alarm. */
#define VM_THAW_SCRIPT_ALERT "a post-thaw script has failed in the guest; check that its applications run"

struct vm_env;
typedef int vm_op_runner(const struct vm_env *env, const struct vm_op *op, const json_t *args,
			 const struct progress *progress, json_t **result, struct err *err);

enum vm_quorum { VM_QUORUM_OPTIONAL, VM_QUORUM_REQUIRED };
typedef int vm_settings_editor(struct vm_call *c, json_t *owner, void *ctx);

#define VM_HOST_SLOTS 64u

/* What the cluster layer adds to operations.  Each also works on a host that is in no cluster. */
struct vm_cluster {
	vm_op_runner *route;   /* runs it on the host that its descriptor names */
	vm_op_runner *receive; /* runs it on this host, to which it was routed */
	void (*event)(const char *type, const char *subject, const char *message);
	void (*fetch_vms)(void);		  /* brings the records of other hosts up to date */
	void (*complete_list)(struct vm_call *c); /* names the hosts in the result of "list" */
	/* Runs any operation on that host.  Steals @args. */
	int (*call)(const char *host, const char *operation, json_t *args, const struct progress *progress,
		    json_t **result, struct err *err);
	json_t *(*ask_all)(const char *operation, json_t *args); /* see peer_ask_all() */
	/* Brings the copies of a host's tasks, events and audit log up to date; NULL: those of all. */
	void (*fetch_activity)(const char *host);
	/* Returns false outside a cluster.  No two hosts have the same @slot, which is below VM_HOST_SLOTS. */
	bool (*identify)(char name[HOST_NAME_MAX + 1], unsigned *slot);
	/* For the settings store.  The object of member.json and the live hosts' reports are NULL outside a cluster. */
	json_t *(*member)(void);
	json_t *(*reports)(void);
	int (*edit_config)(struct vm_call *c, enum vm_quorum quorum, vm_settings_editor *edit, void *ctx);
	bool (*leads)(void);	  /* does this host do the work that the cluster needs only once? */
	bool (*is_current)(void); /* has this host seen the current configuration? */
	/* Waits briefly for changes that an isolated host has made to it.  Returns false if it may still be old. */
	bool (*catch_up)(void);
};

/* Where this host keeps its sockets and its settings. */
struct vm_env {
	const char *const *control_dirs; /* NULL-terminated; new sockets go into the first */
	const char *state_dir;
	/* May refuse an operation once its VM is known.  May be NULL. */
	int (*check)(struct vm_call *c, const struct vm_op *op);
	/* The rest is NULL outside the host daemon. */
	const struct vm_cluster *cluster;
	struct vm_table *vms;
	/* Returns what the datastores' daemons have sent, as ctl_survey() would, and removes those from @sockets. */
	json_t *(*pushed_health)(const struct vm_env *env, json_t *sockets);
};

/* ---- operations ---- */

struct vm_call {
	const struct vm_env *env;
	const struct vm_op *op;
	const json_t *args;
	json_t *result;
	const struct progress *progress;
	struct err *err;
	struct snap_store *store;
	const char *vmx; /* the argument "vm" as an absolute path; NULL if the operation has none */
	const char *uid; /* the ID of that VM; NULL or "" if it was given by its path */
	struct snap_vm_lock *lock;
	struct vm_call *outer; /* the operation of which this one is a step */
	bool vanished;	       /* the .vmx was missing after the last attempt to take the change lock */
};

/* Checks the arguments, takes the lock and runs @op in this thread.  @result may be NULL. */
vm_op_runner vm_op_run;
/* The same by name; steals @args. */
int vm_run(const struct vm_env *env, const char *name, json_t *args, const struct progress *progress, json_t **result,
	   struct err *err);
/* Runs another operation as a step of @c, and merges its result.  Steals @args. */
int vm_run_step(struct vm_call *c, const char *name, json_t *args);
/* Runs it on the host that has its VM.  Steals @args.  @result may be NULL. */
int vm_run_anywhere(struct vm_call *c, const char *name, json_t *args, json_t **result);
/* For programs: runs it in the host daemon, or in this process if that is possible.  Steals @args. */
int vm_client_call(const struct vm_env *env, const char *name, json_t *args, const struct progress *progress,
		   json_t **result, struct err *err);
void vm_warn(struct vm_call *c, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
/* Turns the warnings that libraries log in this thread into warnings of @c; NULL ends that. */
void vm_collect_warnings(struct vm_call *c);
/* Adds @reply to the result of @c, and appends its warnings. */
void vm_merge_result(struct vm_call *c, json_t *reply);

/* ---- jobs: work that may block, in a thread that its caller can abandon ---- */

struct vm_job;
/* @release frees @ctx once the job has ended and was put, or if it cannot start.  With @job NULL, nothing waits. */
int vm_job_start(const struct vm_env *env, int (*run)(void *ctx, struct err *err), void (*release)(void *ctx),
		 void *ctx, struct vm_job **job, struct err *err);
/* Returns whether it has ended. */
bool vm_job_wait(struct vm_job *job, unsigned timeout_ms);
/* Returns the job's result.  Fails earlier if a datastore or supervisor that it needs is unavailable, or at the
 * deadline of a query.  Calls @tick (may be NULL) ten times a second. */
int vm_job_follow(struct vm_job *job, const struct vm_op *op, void (*tick)(void *ctx), void *ctx, struct err *err);
/* Notes that this thread's job uses the filesystem at @mountpoint.  Fails if too many jobs are stuck on that. */
int vm_job_needs_datastore(const char *mountpoint, struct err *err);
/* Counts the job as stuck.  A datastore with too many of those gets no more. */
void vm_job_give_up(struct vm_job *job);
void vm_job_put(struct vm_job *job);

/* ---- VMs ---- */

/* A hash that never changes, because it names files. */
unsigned long long vm_path_hash(const char *vmx);
/* Changes when the file is replaced, or is written in another second.  0: it cannot be examined. */
uint64_t vm_file_stamp(const char *path);
/* Resolves a registered name, an ID or a path to the absolute path of a .vmx; mem_free() it. */
int vm_resolve(const struct vm_env *env, const char *vm, char **vmx, struct err *err);
/* The same, and sets @uid to the VM's ID; for a path, to "".  With @in_view, a path that has to be followed on a
 * datastore is followed in a new view, which stays open; *@in_view says whether that is the view of *@vmx. */
int vm_identify(const struct vm_env *env, const char *vm, char **vmx, char uid[VM_UID_TEXT], bool *in_view,
		struct err *err);
#define VM_TARGET_SECTION "backup targets"
#define VM_PORTAL_SECTION "iSCSI portals"
/* Is @text, as the value of @arg, the name of a backup target? */
bool vm_arg_names_target(const struct vm_env *env, const struct vm_arg *arg, const char *text);
/* Or the name, label or UUID of a datastore?  Then it is not a path, whatever the current directory has. */
bool vm_arg_names_place(const struct vm_env *env, const struct vm_arg *arg, const char *text);
/* Resolves a datastore's name, label or UUID, or a directory, to an absolute path. */
int vm_resolve_dir(struct vm_call *c, const char *where, char dir[PATH_MAX]);
/* Asks every supervisor of this host for its status, and returns those by .vmx path.  One that does not answer within
 * seconds has the state "unknown".  This is for guards, and for commands without the daemon; views read env->vms. */
json_t *vm_running(const struct vm_env *env);
/* Sends a command to the supervisors of the .vmx files that are the keys of @vms, all at once, and waits briefly. */
void vm_tell_supervisors(const struct vm_env *env, json_t *vms, const char *command);
/* Returns the user as whom this process runs QEMU, which no other process uses.  0: it is not root, and cannot. */
uid_t vm_confined_uid(void);
bool vm_is_supervised(const struct vm_env *env, const char *vmx);
/* Ends c->vmx as a crash does, if its guest has failed by the arguments "restart_on_panic" and "agent_timeout". */
int vm_end_failed_guest(struct vm_call *c);
/* Extends the disk @path of a mounted datastore, and shows the new size to a guest on this host that has it. */
int vm_extend_disk(struct vm_call *c, const char *path, uint64_t bytes);
/* Finds the other host that holds the VM's lock. */
bool vm_remote_owner(const struct vm_env *env, const char *vmx, char *host, size_t size);
/* Records that c->vmx is wanted off.  -EBUSY: it runs.  With @run, does nothing if the VM was started again since. */
int vm_want_off(struct vm_call *c, const char *run);
/* Returns the stops that this host could not record yet: the run that each ended, by .vmx path. */
json_t *vm_deferred_stops(const struct vm_env *env);
void vm_stop_forget(const struct vm_env *env, const char *vmx);
/* Returns how the VM last ended on this host, {"reason", "detail"}; NULL if no supervisor recorded that. */
json_t *vm_last_exit(const struct vm_env *env, const char *vmx);
/* Removes the logs that are left of VMs which no longer exist.  Can block on a datastore. */
void vm_run_dirs_sweep(const struct vm_env *env);
/* Releases the disks of a VM whose supervisor was killed.  Does nothing if the VM runs. */
void vm_clean_up(const struct vm_env *env, const char *vmx);
typedef bool vm_directory_test(void *ctx, const char *dir);
/* Sets @dir to the first usable one of @wanted, @wanted_1 and so on.  -EEXIST: there is none. */
int vm_directory_choose(const char *wanted, vm_directory_test *is_usable, void *ctx, char dir[PATH_MAX],
			struct err *err);
/* The same for the VM @name in @parent.  @is_usable gets @c; NULL: the directory must not exist. */
int vm_directory_for_name(struct vm_call *c, const char *parent, const char *name, vm_directory_test *is_usable,
			  char dir[PATH_MAX]);
/* Creates the directory @staged with the files of a VM. */
typedef int vm_directory_filler(struct vm_call *c, const char *staged, void *ctx);
/* Creates @parent/@name, complete or not at all. */
int vm_create_directory(struct vm_call *c, const char *parent, const char *name, vm_directory_filler *fill, void *ctx);
/* Can a new VM be registered as @name?  vm_file_stem() gives any such name a folder. */
int vm_check_new_name(struct vm_call *c, const char *name);
/* The "recover" function of operations that create a VM: deletes the unfinished ones on all datastores. */
int vm_recover_creation(struct vm_call *c);
/* Fails, with the remedy, unless virt-v2v is installed. */
int vm_prepare_check_installed(struct err *err);
/* Converts the guest of c->vmx, which must be off, with virt-v2v, and moves its disks to virtio.  Takes no snapshot, so
 * a failure can leave the guest half converted.  Errors and warnings can quote the guest. */
int vm_prepare_guest(struct vm_call *c);
/* Refuses to run a VM whose "hv prepare" has not finished. */
int vm_prepare_check_start(struct snap_store *store, const char *vmx, const struct dict *config, struct err *err);
/* The same for a revert. */
int vm_revert_check_start(const struct dict *config, struct err *err);
char *vm_host_name(char name[HOST_NAME_MAX + 1]);
/* Returns "name", "cpus", "cpu_mhz" (of one CPU), "memory_bytes", "memory_available_bytes" and "swap_bytes". */
json_t *vm_host_capacity(void);

/* ---- the files of VMs ---- */

enum vm_file_kind {
	VM_FILE_CONFIG,
	VM_FILE_STATE,	   /* snapshot metadata, firmware and TPM state, saved memory, logs */
	VM_FILE_DISK,	   /* a descriptor */
	VM_FILE_DATA,	   /* an extent */
	VM_FILE_MEDIA,	   /* the image of a connected CD or floppy drive */
	VM_FILE_OUTPUT,	   /* of a serial port */
	VM_FILE_DIRECTORY, /* workingDir */
};

struct vm_files {
	struct vm_file_entry {
		char *path;		  /* without symbolic links as far as it exists */
		char *given;		  /* with them */
		char node[SNAP_VMX_NODE]; /* the first device whose key NODE.fileName leads to it, or "" */
		enum vm_file_kind kind;
		bool borrowed; /* part of a linked clone's parent */
	} *entry;
	size_t n;
};
/* Lists the files of @vmx as they are, or would be with @settings (may be NULL).  Reads only descriptors, so it also
 * works while the VM runs.  Free @files in any case. */
int vm_files_read(struct vm_call *c, const char *vmx, const json_t *settings, struct vm_files *files);
/* Adds the disk @path with its extents and parents. */
int vm_files_add_disk(struct vm_call *c, const char *path, struct vm_files *files);
const struct vm_file_entry *vm_files_find(const struct vm_files *files, const char *path);
void vm_files_free(struct vm_files *files);
#define VM_FILES_AUTO __attribute__((cleanup(vm_files_free)))

/* ---- building blocks for clusters ---- */

/* Applies the arguments of "network.set" to the object @settings, checks them, and describes them in c->result. */
int vm_network_change(struct vm_call *c, json_t *settings);
/* The arguments of "network.add". */
extern const struct vm_arg vm_network_args[], vm_network_removal_args[];
/* clang-format off */
#define VM_BRIDGE_ARGS \
	{ "bridge", VM_ARG_TEXT, 0, "BRIDGE", "connect NICs to this switch, a Linux bridge" }, \
	{ "vlan", VM_ARG_NUMBER, 0, "N", "put them in this VLAN, or with 0 in none; the bridge must filter VLANs" }, \
	{ "trunk", VM_ARG_TEXT, 0, "VLANS", "pass these VLANs with their tags, such as 10,20-30; or all, or none" }, \
	{ "mtu", VM_ARG_NUMBER, 0, "BYTES", "the MTU that the switch must have at least; 0: any" }, \
	{ "allow_macs", VM_ARG_TEXT, 0, "MAC,...", "guests may also send from these addresses; or any, or none" }
/* clang-format on */
/* Refuses the removal of the network "name" while a VM uses it, unless "force" is set. */
int vm_network_check_unused(struct vm_call *c);
/* In the control directory: the host daemon's socket for connections to other hosts. */
#define VM_CLUSTER_SOCKET "cluster"
/* In the state directory: exists while the host is in a cluster. */
#define VM_CLUSTER_FILE "cluster/member.json"
/* Connects to the socket @name ("control", "migration", "serial", "vnc") of a VM on @host; NULL: on this host.
 * Returns a descriptor or a negative errno. */
int vm_connect(const struct vm_env *env, const char *host, const char *vmx, const char *name, struct err *err);
/* The same for another host, and a socket that exists: the host daemon relays a copy of @fd. */
int vm_tunnel(const struct vm_env *env, const char *host, const char *vmx, const char *name, int fd, struct err *err);
/* Migrates c->vmx, whose change lock is held, to the argument "host".  @prepare runs vm_migrate_prepare() there.  Also
 * takes the arguments "check", "max_downtime" (ms) and "bandwidth" (bytes per second). */
int vm_migrate(struct vm_call *c, int (*prepare)(struct vm_call *c, json_t *args));
/* Starts the destination's QEMU for the argument "description".  With "check", ends it again. */
int vm_migrate_prepare(struct vm_call *c);
/* Returns what a host must provide for c->vmx.  "failed": the VM was not powered off, yet no host has its lock. */
int vm_requirements(struct vm_call *c);
/* Describes an entry of its "full_bases". */
#define VM_FULL_BASE_TEXT "its base disk %s is open on %u other hosts, which is the limit of VMFS"
/* -EPERM, with the reason: a host without the VM's locks could write to its storage.  -EBUSY: another host uses it. */
int vm_fencing_check(const char *const *control_dirs, const struct hv_machine *m, struct err *err);
/* The same before a start, or before the disk @only is added.  SNAP_KEY_SINGLE_HOST overrides -EPERM. */
int vm_fencing_require(const char *const *control_dirs, const struct hv_machine *m, const struct hv_drive *only,
		       struct err *err);

/* ---- this host ---- */

/* The autostart settings of the VM @name with the host's defaults, or NULL if it does not start with the host. */
json_t *vm_autostart_of(const struct vm_host_settings *host, const struct vm_registration *vm);
bool vm_is_clustered(const struct vm_env *env);
/* No VM starts on a host that is shutting down.  A reboot clears this. */
int vm_host_set_shutdown(const struct vm_env *env, bool on, struct err *err);
bool vm_host_is_shutting_down(const struct vm_env *env);

/* ---- the supervisor process ---- */

/* Serves one VM until it ends.  Detaches from the caller once its control socket accepts connections. */
int vm_supervise(const struct vm_env *env, const char *vmx, struct err *err);

#endif

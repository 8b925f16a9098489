/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The supervisor: one process for each running VM.  It owns QEMU, the VM's lock and its disk connections.
 *
 * Threads: the main thread waits for QEMU; control connections run commands; the monitor watches the datastores and
 * never touches their files; the housekeeper does periodic work that may block; the publisher tells the host
 * daemon; consoles copy serial and VNC traffic; the announcer watches the taps; two more serve VMware Tools.
 * Lock order: command_mutex, home_mutex, mutex.
 */
#ifndef LUNETTE_VMOPS_SUPERVISOR_H
#define LUNETTE_VMOPS_SUPERVISOR_H

#include <pthread.h>

#include "common/scope.h"
#include "vmops/pools/entitlement.h"
#include "vmops/private.h"
#include "vmops/supervisor/guest/guest.h"

/* The guest runs when none of these is set. */
enum pause_reason {
	PAUSE_STARTING = 1u << 0,
	PAUSE_DATASTORE = 1u << 1, /* a lease has lapsed, or a daemon is gone */
	PAUSE_NO_SPACE = 1u << 2,
	PAUSE_OPERATION = 1u << 3, /* a memory snapshot, suspend or move */
	PAUSE_USER = 1u << 4,
	PAUSE_MIGRATION = 1u << 5,
	PAUSE_RESIZE = 1u << 6,
	PAUSE_DAMAGE = 1u << 7, /* a disk is damaged; never cleared */
};

enum supervisor_phase { SV_WAITING, SV_STARTING, SV_STARTED, SV_ENDING };

struct cgroups {
	bool v2;
	char scope[SCOPE_NAME_MAX]; /* the supervisor's systemd unit; empty: it has none */
	char *dir[2];		    /* for CPU and memory; on v2 only the first is set */
	struct hv_allocation cpu;   /* the VM's own, with the default shares */
	bool is_entitled;
	struct vm_entitlement entitlement; /* its part for memory changes only with the command mutex held */
	_Atomic bool guest_has_begun;	   /* before that, the pools' CPU limit would only delay QEMU's start */
	bool removed;
};

/* Connections to the daemons of the VM's datastores, which hold its locks during a migration. */
struct handover {
	struct ctl_client *daemon[HV_MAX_DRIVES + 1];
	size_t n;
};

/* A save, load or migration of the VM's memory. */
struct transfer {
	bool begun;
	struct zero_pages *zero_pages; /* NULL: they cannot be freed */
	struct relay *relays;
};

/* Of all disks on datastores. */
struct sv_traffic {
	uint64_t requests, read_bytes, written_bytes, wait_ns;
};

struct supervisor {
	const struct vm_env *env;
	struct snap_store *store;
	bool has_firmware_state;
	int run_dir, signal_fd, vnc_listener;
	int owner_pidfd; /* of a transient VM */

	/* Held by commands that change the VM. */
	pthread_mutex_t command_mutex;
	struct hv_machine *m;
	json_t *options; /* of the start command */
	struct hv_run_opts run;
	struct hv_managed managed;
	struct hv_disks disks;
	struct cgroups cgroups;
	struct hv_instance *qemu;
	struct handover handover;
	struct transfer transfer;
	uint64_t quiet_requests; /* the count of hv_instance_fragile_io() when no request was pending */
	bool restarting;	 /* HA is starting the VM */
	json_t *incoming;	 /* the source's description, until a migration to this host is committed */

	/* Held while the lock is checked or replaced, and while other threads write to the VM's directory. */
	pthread_mutex_t home_mutex;
	struct hv_lock *lock;
	bool on_datastore;

	/* Never held while waiting. */
	pthread_mutex_t mutex;
	pthread_cond_t changed;
	bool has_news;	   /* for the subscribers */
	bool qemu_stopped; /* by a signal */
	struct sv_traffic traffic;
	char vmx[PATH_MAX]; /* changes only with all three mutexes held */
	enum supervisor_phase phase;
	unsigned paused;
	enum vm_reason end_reason;   /* why the supervisor ended QEMU */
	char migration[32];	     /* the status in QEMU's last MIGRATION event */
	json_t *status;		     /* members of the status reply */
	json_t *datastores;	     /* by control socket: the "pid" of each daemon, and its name for the "vmx" */
	_Atomic uint64_t stopped_ns; /* when QEMU last stopped the virtual CPUs */
	_Atomic uint64_t resumed_ns; /* and when it last resumed them */
	_Atomic bool saved;	     /* QEMU has saved the state, and not resumed the guest since */
	_Atomic bool clock_behind;   /* the guest's clock has stood still */
	_Atomic bool check_clock;    /* the .vmx may lack the offset of the guest's real-time clock */
	_Atomic bool syncs_clock;
	uint64_t synced_ns;
	_Atomic bool keeps_clock;  /* and must not be set */
	_Atomic unsigned remounts; /* daemon restarts that the housekeeper has not handled yet */
	_Atomic bool asleep;	   /* the guest has suspended itself (ACPI S3) */
	_Atomic bool check_state;  /* QEMU has stopped the guest, perhaps by itself */
	_Atomic bool keep_wanted;  /* the host is shutting down, so the VM stays wanted on */
	_Atomic bool panicked;	   /* since the last reset */
	_Atomic unsigned resets;
	_Atomic bool check_sizes; /* a disk may have grown */
	_Atomic bool on_share;	  /* the .vmx is on a file server, which can give its lock away */
	_Atomic bool file_full;	  /* QEMU paused the guest after ENOSPC */
};

/* observe.c */
int sv_observe(struct supervisor *s, struct rpc_request *req);

/* state.c */
void sv_set_phase(struct supervisor *s, enum supervisor_phase phase);
enum supervisor_phase sv_phase(struct supervisor *s);
/* Sets or clears a reason to pause.  Does not wait for QEMU. */
void sv_pause(struct supervisor *s, unsigned reason, bool on);
/* Waits until QEMU has carried out earlier commands.  Fails at once while a datastore is unavailable or full. */
int sv_sync(struct supervisor *s, struct err *err);
void sv_kill(struct supervisor *s, enum vm_reason reason);
/* Steals @value. */
void sv_publish(struct supervisor *s, const char *key, json_t *value);
void sv_publish_config(struct supervisor *s);
/* Records the hardware in the start options, and publishes those. */
void sv_publish_options(struct supervisor *s);
/* Saves the status in the runtime directory, for when this process does not answer. */
void sv_save_status(struct supervisor *s);
/* Ends a VM that QEMU has stopped and cannot continue. */
void sv_check_run_state(struct supervisor *s);
/* Updates qemu_stopped.  The caller holds the mutex. */
void sv_check_stopped(struct supervisor *s);
/* Is the guest running, as far as QEMU was told? */
bool sv_is_running(struct supervisor *s);
void sv_status(struct supervisor *s, json_t *out);
/* Logs an error, which the host daemon also turns into an event. */
void sv_alert(struct supervisor *s, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
/* Removes those keys of @expected from the .vmx that still have the same value. */
int sv_remove_settings(struct supervisor *s, const json_t *expected, struct err *err);
void sv_on_event(void *ctx, const char *name, const json_t *data);
/* Is the lock still held?  Takes it again after a remount, and ends the VM if it was lost. */
bool sv_check_lock(void *ctx);
/* Ends the VM, so that it does not continue without writes that it believes stored. */
void sv_writes_in_doubt(void *ctx);
/* Pauses the VM for good, and raises an alert with @why. */
void sv_disk_damaged(void *ctx, const char *why);
int sv_save_firmware(struct supervisor *s, struct err *err);
/* Stores the offset of the guest's real-time clock.  A failure is only logged.  Returns whether it has tried a write.
 */
bool sv_save_clock(struct supervisor *s);

/* subscribers.c */
/* Answers "status", and subscribes the caller if it asks for that. */
void sv_subscribe(struct supervisor *s, struct rpc_request *req);
/* These send at once. */
void sv_push(struct supervisor *s);
void sv_push_usage(struct supervisor *s);
void sv_end_subscriptions(void);
void *sv_publisher(void *arg);

/* launch.c */
int sv_start(struct supervisor *s, struct rpc_request *req);
/* With the option "lenient", takes from @m the CD images that cannot be read.  Returns whether there was one. */
bool sv_drop_missing_media(struct supervisor *s, struct hv_machine *m);
/* Releases all that sv_start() took.  @end is NULL if the VM never ran. */
void sv_finish(struct supervisor *s, const struct hv_exit *end);

/* ports.c */
/* Sets the descriptors of @nic.  Call network_disconnect() and sv_ports_update() in any case. */
int sv_connect_nic(struct supervisor *s, struct hv_nic *nic, struct err *err);
/* Moves @nic to the network that it names now. */
int sv_reconnect_nic(struct supervisor *s, const struct hv_nic *nic, struct err *err);
/* Closes the ports of the NICs that @m (may be NULL) does not have, and publishes the others. */
void sv_ports_update(struct supervisor *s, const struct hv_machine *m);
int sv_ports_repair(struct supervisor *s, struct rpc_request *req);
/* A bridge with STP drops the frames of a new port for some time. */
int sv_ports_await_forwarding(const struct progress *progress, struct err *err);
/* Starts to tell the switches where the guest's addresses are.  Takes no mutex. */
void sv_ports_announce(void);
/* The number of frames that this has sent. */
uint64_t sv_ports_announced(void);
/* The guest's addresses, for a migration. */
json_t *sv_ports_save(void);
void sv_ports_restore(const json_t *saved);
/* Allows the restored addresses.  Returns the settings of the .vmx that keep them allowed. */
json_t *sv_ports_adopt_addresses(void);

/* commands.c */
int sv_command(struct supervisor *s, struct rpc_request *req);
void sv_connection_closed(void *ctx, const json_t *session);

/* reconfigure.c */
int sv_reconfigure(struct supervisor *s, struct rpc_request *req);
int sv_relocate(struct supervisor *s, struct rpc_request *req);
int sv_set_page_size(struct supervisor *s, const struct hv_machine *m, struct err *err);
int sv_set_balloon(struct supervisor *s, const struct hv_machine *m, struct err *err);
/* Shows the guest the new sizes of the disks that have grown. */
int sv_resize_disks(struct supervisor *s, struct err *err);
/* Opens the CD images again, after a remount. */
void sv_reopen_media(struct supervisor *s);

/* monitor.c */
int sv_start_monitor(struct supervisor *s, struct err *err);
/* Finds the datastores of the VM's configuration and disks. */
void sv_find_datastores(struct supervisor *s);

/* vmstate.c: the guest is paused during both. */
int vmstate_save(struct supervisor *s, const char *path, const struct progress *progress, struct err *err);
/* Opens a saved state, and sets the start options that it needs. */
int vmstate_open(struct supervisor *s, const char *path, int *fd, struct err *err);
int vmstate_load(struct supervisor *s, int fd, const struct progress *progress, struct err *err);

/* quiesce.c: each fails with -EPERM while a disk on an lsilogic adapter is too busy for a save. */
/* Sets PAUSE_OPERATION, unless it fails. */
int sv_pause_for_save(struct supervisor *s, struct err *err);
int sv_prepare_migration(struct supervisor *s, struct err *err);
/* For a guest that is stopped. */
int sv_check_quiet(struct supervisor *s, struct err *err);

/* handover.c.  The results of a step, and the arguments of the next, are keyed by datastore UUID. */
int handover_connect(struct supervisor *s, struct err *err);
/* The steps "address" and "begin". */
int handover_query(struct supervisor *s, const char *step, json_t *results, struct err *err);
/* The steps "offer" and "accept". */
int handover_apply(struct supervisor *s, const char *step, json_t *arguments, struct err *err);
void handover_close(struct supervisor *s);
/* Takes the VM's lock from the holder with @token: see hv_lock_inherit(). */
int handover_inherit(struct supervisor *s, const char *token, struct err *err);

/* transfer.c */
/* Lifts the VM's memory limit.  Call transfer_end() even if it fails. */
int transfer_begin(struct supervisor *s, struct err *err);
enum transfer_use { TRANSFER_READ, TRANSFER_WRITE };
/* Returns a socket to read or write in place of the blocking socket @fd, or -errno.  The caller closes both. */
int transfer_pace(struct supervisor *s, int fd, enum transfer_use use, struct err *err);
/* Cuts the streams, frees the last zero pages and restores the limit.  Without a transfer, it does nothing. */
void transfer_end(struct supervisor *s);

/* migrate_qemu.c */
bool migration_vm_is_ending(struct supervisor *s);
int migration_cpu_features(struct supervisor *s, json_t **features, struct err *err);
int migration_check_devices(struct supervisor *s, struct err *err);
int migration_capability(struct supervisor *s, const char *name, bool on, struct err *err);
/* Runs "migrate" or "migrate-incoming" on the socket @fd. */
int migration_start(struct supervisor *s, const char *command, int fd, struct err *err);
int migration_start_uri(struct supervisor *s, const char *command, const char *uri, bool multifd, struct err *err);
/* Waits until QEMU has ended the transfer.  Cancels it if @progress says so.  @info may be NULL. */
int migration_wait(struct supervisor *s, const struct progress *progress, json_t **info, struct err *err);
/* Asks a guest with virtio NICs to announce its IP addresses and multicast groups. */
void migration_announce(struct supervisor *s);

/* migrate_multifd.c: the last two take the place of migration_start(). */
bool multifd_is_usable(struct supervisor *s);
int multifd_receive(struct supervisor *s, unsigned channels, struct err *err);
int multifd_send(struct supervisor *s, const char *host, unsigned channels, struct err *err);

/* migrate_out.c, migrate_in.c */
int sv_migrate_describe(struct supervisor *s, struct rpc_request *req);
int sv_migrate(struct supervisor *s, struct rpc_request *req);
/* Completes sv_start() on the destination. */
int sv_await_migration(struct supervisor *s, struct rpc_request *req);
int sv_migrate_receive(struct supervisor *s, struct rpc_request *req);
int sv_migrate_commit(struct supervisor *s, struct rpc_request *req);
/* Ends the transfer on the destination, and also its QEMU if the migration was not committed. */
void sv_migrate_abandon(struct supervisor *s);

/* console.c */
int sv_start_serial(struct supervisor *s, struct err *err);
int sv_start_vnc(struct supervisor *s, struct err *err);
/* Waits until the output of an ended VM is in its logs. */
void sv_flush_serial(void);

/* cgroup.c */
/* Under systemd, moves the supervisor into a scope of its own. */
void cgroups_enter_scope(struct cgroups *g, const char *vmx);
/* Creates the cgroups if need be, and applies the sched.* settings. */
int cgroups_apply(struct cgroups *g, const struct hv_machine *m, struct err *err);
/* Restores or lifts the memory limit, if there is one. */
int cgroups_limit_memory(const struct cgroups *g, const struct hv_machine *m, bool on, struct err *err);
/* Opens the files to which a process writes to enter them. */
int cgroups_open(const struct cgroups *g, int fd[2], struct err *err);
int cgroups_add(const struct cgroups *g, pid_t pid, struct err *err);
void cgroups_remove(struct cgroups *g);
enum cgroups_part { CGROUPS_CPU = 1u << 0, CGROUPS_MEMORY = 1u << 1 };
/* Notes these parts of a struct vm_entitlement.  @given NULL: the site has no pools. */
void cgroups_entitle(struct cgroups *g, const json_t *given, unsigned parts);
bool cgroups_memory_differs(const struct cgroups *g, const json_t *given);
/* Returns NULL if there is none. */
json_t *cgroups_entitlement(const struct cgroups *g);
/* These apply it to the running QEMU. */
int cgroups_update_cpu(struct cgroups *g, pid_t pid, struct err *err);
int cgroups_update_memory(struct cgroups *g, const struct hv_machine *m, pid_t pid, struct err *err);
int cgroups_begin_guest(struct cgroups *g, pid_t pid, struct err *err);
/* The memory that the limits leave to the guest.  0: all. */
uint64_t cgroups_balloon_mb(const struct cgroups *g, const struct hv_machine *m);

/* entitlement.c */
/* Takes it from the start options, or from the source of a migration. */
void sv_entitlement_take_first(struct supervisor *s);
/* When the guest first runs on this host: after a start, or with what the source of a migration has last had. */
void sv_entitlement_begin(struct supervisor *s);
void sv_entitlement_inherit(struct supervisor *s, const json_t *given);
void sv_entitlement_describe(struct supervisor *s, json_t *out);
int sv_entitle(struct supervisor *s, struct rpc_request *req);

#endif

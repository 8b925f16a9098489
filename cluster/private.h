/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Corosync carries each host's report and says which hosts are members.  Commands and migrations use TLS connections.
 * The configuration and the locks are on the datastore, and only the locks are needed for safety.
 */
#ifndef LUNETTE_CLUSTER_PRIVATE_H
#define LUNETTE_CLUSTER_PRIVATE_H

#include <pthread.h>
#include <string.h>
#include <unistd.h>

#include "cluster/cluster.h"
#include "cluster/placement/plan.h"
#include "common/clock.h"

#define CLUSTER_VERSION 1 /* of its files and messages */
#define CLUSTER_PORT "8182"
#define CLUSTER_DIRECTORY ".lunette-cluster"
/* Added to a generation that must exceed those of copies which cannot be read. */
#define CLUSTER_LOST_EDITS 1000u
#define DIGEST_TEXT 65 /* SHA-256 in hex */

/* The JSON members are replaced, never changed: use shared_get() and shared_set(). */
struct cluster_state {
	struct hostd *hostd;
	const struct vm_env *env;
	json_t *member;	 /* "host", "dir" and a copy of the "config"; NULL: not in a cluster */
	json_t *reports; /* the last one of each host, by name; see reports_live() */
	json_t *beating; /* the hosts that are alive on the datastore: the address in their heartbeat */
	_Atomic bool quorate;
	_Atomic bool has_lock;	 /* "coordinator" */
	_Atomic bool is_current; /* the configuration has been read since the daemon started */
};
extern struct cluster_state cluster_state;

/* The flags of an operation that only hosts call. */
#define PEER_CHANGE (VM_OP_CHANGES | VM_OP_UNRECORDED)

/* ---- cluster.c ---- */

/* Returns a new reference. */
json_t *shared_get(json_t *const *slot);
/* Steals @value. */
void shared_set(json_t **slot, json_t *value);

/* ---- adopt.c ---- */

/* Locks the configuration in the "dir" of @member, and reads it into its "config".  Fails if a host is alive. */
int adoption_open(struct vm_call *c, json_t *member, struct hv_lock **lock);

/* ---- capabilities.c ---- */

/* Records those of the host that asks to join.  Fails if the cluster uses one that it lacks. */
int cluster_capabilities_admit(json_t *config, const json_t *request, struct err *err);
/* Records those of the live hosts.  This costs no I/O unless they have changed. */
int cluster_capabilities_record(struct err *err);
/* Sets the error for a @host with a release before VM_OLDEST_RELEASE. */
int cluster_refuse_outdated(const char *host, struct err *err);

/* ---- config.c ---- */

/* A file in this host's state directory, and one in the cluster's directory on the datastore. */
char *local_path(char path[PATH_MAX], const char *name);
char *shared_path(char path[PATH_MAX], const json_t *member, const char *name);
/* The member @name of the configuration. */
json_t *config_part(const json_t *member, const char *name);
/* Fails if this host is not in a cluster, or with @quorum, if it has no quorum. */
int member_require(bool quorum, json_t **member, struct err *err);
/* Enters a cluster. */
int member_set(json_t *member, struct err *err);
/* At the daemon's start: enters the cluster that this host was in, if any. */
int member_resume(struct err *err);
/* Forgets the cluster.  @latest is as in struct vm_leaving. */
void member_clear(enum vm_departure departure, const json_t *latest);
/* Sleeps until this host is in a cluster, for a few seconds at most. */
void member_await(void);
int check_host(const json_t *member, const char *name, struct err *err);
/* Call this before an access to the cluster's directory. */
int check_datastore(const json_t *member, struct err *err);
/* Waits for a cluster-wide lock. */
int cluster_lock(const json_t *member, const char *name, const struct progress *progress, struct hv_lock **lock,
		 struct err *err);
/* Takes the lock "config" and reads the configuration, which it restores if it is lost. */
int config_open(const json_t *member, const struct progress *progress, struct hv_lock **lock, json_t **config,
		struct err *err);
/* Sends a saved, tidy configuration to the hosts that are online, and adopts it.  Do not change it afterwards. */
int config_distribute(const json_t *member, json_t *config, struct err *err);
/* Changes the configuration on the datastore, and distributes it. */
int config_edit(struct vm_call *c, bool quorum, int (*edit)(struct vm_call *c, json_t *config));
json_t *config_current(void);
/* For struct vm_cluster. */
int config_edit_settings(struct vm_call *c, enum vm_quorum quorum, vm_settings_editor *edit, void *ctx);
int config_reload(struct err *err);
/* Can a live host have changed the configuration without telling this one?  This costs no I/O. */
bool config_may_be_stale(void);
/* If so, waits briefly for the presence thread to reload it.  Returns false if this host's copy may still be old. */
bool config_reload_if_stale(void);
/* For that thread: returns the number of the latest unanswered request, or 0 if none arrives in time. */
uint64_t config_reload_next_request(uint64_t timeout_ns);
void config_reload_answer(uint64_t request, bool succeeded);
/* Adopts the configuration of a host that has a later one. */
void config_catch_up(void);

/* ---- rename.c.  @renames maps former names of hosts to their new ones. ---- */

/* After this host has taken the configuration @after. */
void cluster_follow_renames(const json_t *before, const json_t *after);
/* Returns a copy of @by_host with the new names. */
json_t *cluster_rename_keys(json_t *by_host, const json_t *renames);

/* ---- resources.c ---- */

/* Keeps this host's datastores and networks in step with those of the cluster. */
extern const struct hostd_reconciler cluster_resource_reconciler;

/* ---- document.c ---- */

/* As vm_json_read(), but an unchanged file costs only a stat().  *@content must not be changed. */
int document_read_cached(const char *path, json_t **content, struct err *err);
/* Replaces the documents of @to with those of @from.  Each is a member, or NULL for the state directory. */
int document_copy_all(struct vm_call *c, const json_t *from, const json_t *to);
void document_remove_local(void);

/* ---- gate.c ---- */

#define GATE_TIMEOUT_MS 10000
/* Returns the socket to relay to, 0 if there is none, or a negative errno. */
typedef int gate_answer(json_t *request, const char *fingerprint, json_t *reply, struct err *err);
int gate_start(struct err *err);
/* Lets lunette-peer take over the accepted @sock, and answers the request that arrives on it. */
void gate_serve(int sock, gate_answer *answer);

/* ---- tls.c ---- */

struct tls;
/* Loads this host's key and certificate, which it creates if need be. */
int tls_identity(char fingerprint[DIGEST_TEXT], struct err *err);
int tls_load(const char *path, char fingerprint[DIGEST_TEXT], struct err *err);
/* Takes over @sock.  @timeout_ms limits the handshake and each message.  The caller must check the @fingerprint. */
int tls_open(int sock, bool server, unsigned timeout_ms, struct tls **t, char fingerprint[DIGEST_TEXT],
	     struct err *err);
/* Small messages, before tls_relay().  tls_receive() returns NULL on failure. */
void tls_send(struct tls *t, const json_t *message);
json_t *tls_receive(struct tls *t);
/* Copies between the connection and the socket @fd in a new thread.  Takes over both. */
int tls_relay(struct tls *t, int fd, struct err *err);
void tls_close(struct tls *t);
void digest_text(const void *data, size_t len, char text[DIGEST_TEXT]);
int random_text(char text[DIGEST_TEXT], struct err *err);

/* ---- peer.c ---- */

int peer_start(struct err *err);
/* Listens for other hosts at the addresses of @host, an entry of the configuration; NULL: stops listening.  With
 * @absent, the addresses need not be configured yet. */
int peer_listen(const json_t *host, bool absent, struct err *err);
/* Connects to @host, an entry of the configuration, and exchanges the first messages.  @t may be NULL. */
int peer_open(const json_t *host, json_t *request, unsigned timeout_ms, json_t **reply, struct tls **t,
	      struct err *err);
/* As peer_call(), for a question that a healthy host answers at once.  A host that does not is no longer live. */
int peer_ask(const char *host, const char *operation, json_t *args, json_t **result, struct err *err);

/* As peer_ask_all(), without this host. */
json_t *peer_ask_others(const char *operation, json_t *args);

/* ---- corosync.c ---- */

int corosync_check(struct err *err);
/* How long Corosync can take to notice a failure and to form a new membership. */
unsigned corosync_recovery_ms(size_t hosts);
void *corosync_thread(void *unused);

/* ---- key.c ---- */

/* Saves a new key for Corosync on this host, and its digest in @config. */
int cluster_key_create(json_t *config, struct err *err);
int cluster_key_save(const char *key, struct err *err);
/* Sets the "authkey" of @reply. */
int cluster_key_put(json_t *reply, struct err *err);
/* At the daemon's start. */
void cluster_key_load(void);
/* Of this host's key.  A new reference, or NULL. */
json_t *cluster_key_digest(void);
bool cluster_key_is_wanted(const json_t *member, const json_t *digest);
extern const struct hostd_reconciler cluster_key_reconciler;

/* ---- report.c ---- */

/* The mount points of this host's datastores that can be written now. */
json_t *usable_datastores(void);
/* The entry of @mountpoints that is above @path, or NULL. */
const char *datastore_above(const json_t *mountpoints, const char *path);
/* Never waits for a datastore. */
json_t *report_create(void);
/* @report NULL: the host has left the membership. */
void report_store(const char *host, json_t *report);
void reports_rename(const json_t *renames);
/* Notes that @host has not answered.  Its next report makes it live again. */
void report_doubt(const char *host);
/* Has @host just reported with a release before VM_OLDEST_RELEASE?  No call goes to it or comes from it. */
bool report_is_outdated(const char *host);
bool report_is_live(const json_t *report);
/* Returns the reports of the hosts that are live, by name. */
json_t *reports_live(void);
/* Fetches the report of @host, or of all live hosts if that is NULL. */
void reports_refresh(const char *host);
/* Does this entry of a report stand for a VM that can run there? */
bool vm_is_active(const json_t *vm);
/* The host that has the VM, or NULL. */
const char *report_owner(json_t *reports, const char *vmx);
/* A host that can read the VM's files, if possible this one; or NULL. */
const char *report_reader(json_t *reports, const char *vmx);
void *report_thread(void *unused);

/* ---- activity.c ---- */

/* For struct vm_cluster. */
bool cluster_identify(char name[HOST_NAME_MAX + 1], unsigned *slot);
void cluster_activity_fetch(const char *host);
/* Takes the report of another host.  Does not wait. */
void cluster_activity_follow(const char *host, const json_t *report);
/* Lets the other hosts fetch this one's latest records, before it leaves. */
void cluster_activity_hand_over(const char *own_name);
void cluster_activity_rename(json_t *renames);
void cluster_activity_leave(enum vm_departure departure);

/* ---- options.c ---- */

#define CLUSTER_HA_DEFAULT_OPTION                    \
	{ "ha_default", VM_ARG_BOOLEAN, 0, "on|off", \
	  "protect each VM that is added from now on with HA (default: off)" }
int cluster_check_cpu_model(struct vm_call *c, const char *model);
/* If new VMs get HA, warns about the present ones that have none. */
void cluster_warn_of_unprotected(struct vm_call *c);

/* ---- remote_vms.c ---- */

/* Updates the inventory from the reports that this host has. */
void remote_vms_update(void);
/* Asks the live hosts first. */
void remote_vms_fetch(void);
/* Another host that has registered this name, ID or path, but could not tell the cluster yet.  A new string, or NULL.
 */
json_t *remote_vms_registrar(const char *vm);
void *remote_vms_thread(void *unused);

/* ---- pools.c ---- */

void *pools_thread(void *unused);

/* ---- setup.c ---- */

int cluster_check_host_name(const char *name, struct err *err);
/* Answers a request to join from the host with @fingerprint. */
int setup_admit(json_t *request, const char *fingerprint, json_t *reply, struct err *err);

/* ---- route.c, list.c: for struct vm_cluster ---- */

vm_op_runner route_operation, route_receive;
void list_complete(struct vm_call *c);
/* Replaces the address in the "host" of @vm with a name.  Without one, uses @fallback. */
void list_name_host(const json_t *member, const struct vm_registry *registry, json_t *vm, const char *fallback);

/* ---- model.c: the cluster as input for the planner ---- */

struct model_vm {
	const char *vmx, *name;
	const char *pinned; /* why it cannot migrate; NULL: it can */
	uint64_t preferred; /* the hosts that also have its CD images, pinned CPUs and free console ports */
	const json_t *networks;
	const char *source; /* the host that it runs on; may be NULL */
	bool arriving;	    /* stands for a reservation */
};

struct model {
	struct plan_input in;
	struct model_vm *vms; /* by the planner's index */
	struct plan_move *moves;
	size_t n_moves;
	json_t *hosts, *rules;			 /* names, by the planner's indexes */
	json_t *member, *reports, *reservations; /* own the strings */
	struct vm_registry *registry;
};

struct model_request {
	json_t *to_place;	/* maps the .vmx of the VMs that need a host to their requirements; they come first */
	const json_t *excluded; /* maps a .vmx to an object whose keys are hosts that it must not go to */
	json_t *granted;	/* reservations that no report may show yet */
};
/* Uses the reports as they are, and the reservations in them.  Members of @request may be NULL. */
int model_load(struct model *m, const struct model_request *request, struct err *err);
/* The same with fresh reports. */
int model_load_fresh(struct model *m, const json_t *excluded, struct err *err);
/* Returns the index of the running VM, or -1. */
int model_find(const struct model *m, const char *vmx);
int model_plan(struct model *m, struct err *err);
/* Returns "vm", "vmx", "from", "to" and "reason". */
json_t *model_describe(const struct model *m, const struct plan_move *move);
/* cluster_networks_working() for the VM with that index. */
uint64_t model_connected(const struct model *m, size_t vm, uint64_t hosts, struct err *why);
void model_free(struct model *m);
#define MODEL_AUTO __attribute__((cleanup(model_free)))
/* 1 to 3, or 0 if @name is not a restart priority. */
int priority_rank(const char *name);

/* ---- networks.c.  @names are those of a VM's networks. ---- */

void cluster_networks_report(json_t *report, json_t *networks);
/* Returns those of @hosts where each network means the same and works as well as on the host @source, or without one,
 * as in the rest of the cluster.  @why receives the reason for one of the others. */
uint64_t cluster_networks_working(const struct model *m, const json_t *names, const char *source, uint64_t hosts,
				  struct err *why);
/* Fails if a VM that starts on @host would not be reachable. */
int cluster_networks_check(const json_t *names, const char *host, struct err *err);
extern const struct hostd_reconciler cluster_conflict_reconciler;

/* ---- admission.c ---- */

/* Returns, by .vmx, why each protected VM of @m could not restart after the configured host failures. */
json_t *admission_risks(const struct model *m);
/* Fails if @m puts more VMs at risk than @known, an earlier result of admission_risks(). */
int admission_check(const struct model *m, const json_t *known, struct err *err);
/* Warns about the VMs that are at risk now. */
void admission_warn(struct vm_call *c);

/* ---- ledger.c ---- */

enum ledger_purpose {
	LEDGER_START,	/* with admission control */
	LEDGER_RESTART, /* by HA */
	LEDGER_MIGRATE,
	LEDGER_PLANNED, /* a migration of a plan: the VMs of an affinity group move one by one */
	LEDGER_FORCED,	/* is only recorded */
};

struct ledger_request {
	enum ledger_purpose purpose;
	const char *vmx;
	json_t *requirements; /* from "peer.requirements", or the VM's entry in a report */
	const char *host;     /* NULL: the ledger chooses */
	json_t *excluded;     /* an object whose keys are hosts; may be NULL */
};
/* Reserves a place.  *@reservation has the "host", and lasts until it is released or this daemon ends. */
int ledger_reserve(const struct ledger_request *request, json_t **reservation, struct err *err);
void ledger_release(json_t **reservation);
#define RESERVATION_AUTO __attribute__((cleanup(ledger_release)))
/* The reservations that this host holds, by ID. */
json_t *ledger_held(void);

/* ---- placement.c ---- */

/* Runs @op, which starts its VM, on a host that is reserved for it. */
vm_op_runner placement_start;
/* ledger_reserve() for a VM that runs on the host @from. */
int placement_reserve(enum ledger_purpose purpose, const char *vmx, const char *from, const char *to,
		      json_t **reservation, struct err *err);

/* ---- moves.c ---- */

struct placement_moves {
	json_t *moves;			 /* from model_describe(), in the order of the plan */
	const struct progress *progress; /* is called by several threads */
	bool stop_at_failure;		 /* no move begins after one has failed */
	/* For each move that was tried, unless the VM is leaving by other means; by one thread at a time.
	 * @failure NULL: the VM has moved. */
	void (*ended)(void *ctx, json_t *move, const struct err *failure);
	void *ctx;
};
void placement_move_all(const struct placement_moves *plan);

/* ---- rules.c ---- */

/* Warns about each rule that names a host which has left. */
void rules_warn_of_absent_hosts(struct vm_call *c);

/* ---- maintenance.c ---- */

/* Returns to service if the daemon ended during an evacuation. */
void maintenance_recover(void);

/* ---- coordinator.c ---- */

/* Does this host run HA and DRS now? */
bool coordinator_is_local(void);
/* Does a live host hold the lock? */
bool coordinator_is_seen(void);
/* The host that keeps the ledger, as a new string. */
json_t *coordinator_of_ledger(void);
void *coordinator_thread(void *unused);

/* ---- ha.c ---- */

void *ha_thread(void *unused);
/* Returns "restarts" and "problem" by .vmx. */
json_t *ha_history(void);

/* ---- drs.c ---- */

void *drs_thread(void *unused);

#endif

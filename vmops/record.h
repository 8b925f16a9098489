/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What is known about one VM.  record.c alone turns states and reasons into text and back.  Included by vmops.h. */
#ifndef LUNETTE_VMOPS_RECORD_H
#define LUNETTE_VMOPS_RECORD_H

#include <jansson.h>
#include <stdint.h>
#include <sys/types.h>

enum vm_state {
	VM_STATE_NONE, /* this source knows nothing about the VM */
	VM_STATE_OFF,
	VM_STATE_SUSPENDED,
	VM_STATE_ON,
	VM_STATE_PAUSED,
	VM_STATE_UNKNOWN,
	VM_STATE_INACCESSIBLE,
	VM_STATE_INVALID,
};

enum vm_reason {
	VM_REASON_NONE,
	VM_REASON_OTHER, /* of a later release */
	/* Why a VM with a supervisor does not run. */
	VM_REASON_STARTING,
	VM_REASON_DATASTORE,
	VM_REASON_FULL,
	VM_REASON_DAMAGED,
	VM_REASON_OPERATION,
	VM_REASON_REQUEST,
	VM_REASON_MIGRATION,
	VM_REASON_ASLEEP,
	VM_REASON_QEMU_STOPPED,
	VM_REASON_SILENT,
	/* Why it has ended. */
	VM_REASON_STOPPED,
	VM_REASON_SHUTDOWN,
	VM_REASON_SUSPENDED,
	VM_REASON_MIGRATED,
	VM_REASON_MIGRATION_FAILED,
	VM_REASON_FENCED,
	VM_REASON_LOCK_LOST,
	VM_REASON_WRITES_IN_DOUBT,
	VM_REASON_CRASHED,
	VM_REASON_PANIC,
	VM_REASON_AGENT_SILENT,
	VM_REASON_KILLED,
};

/* NULL for VM_REASON_NONE. */
const char *vm_reason_text(enum vm_reason reason);
/* Decode the members "state" and "reason" of a reply. */
enum vm_state vm_state_of(const json_t *reply);
enum vm_reason vm_reason_of(const json_t *reply);
/* Sets or removes those members. */
void vm_state_put(json_t *reply, enum vm_state state, enum vm_reason reason);
bool vm_reason_is_crash(enum vm_reason reason);
/* Does a fault keep the VM from running? */
bool vm_reason_is_fault(enum vm_reason reason);

struct vm_usage {
	uint64_t cpu_ns, cpu_percent, memory_bytes;
};

/*
 * The structs below have a member for everything that a decision needs.  What is only passed on to clients stays as it
 * arrived, in "details".  Those are never changed, and also own the strings, so a copy costs only references.
 */

/* What a supervisor says. */
struct vm_status {
	enum vm_state state;
	enum vm_reason reason;
	pid_t pid, supervisor_pid; /* QEMU has no pid while the VM starts */
	bool incoming, panicked;
	bool does_io; /* known only while the agent is silent */
	uint64_t cpus, started_s, agent_silent_s;
	const char *alert; /* the last one; may be NULL */
	uint64_t alert_s;
	struct vm_usage usage;
	uint64_t heard_ns; /* the table does not keep that of another host's VM */
	json_t *details, *usage_details;
};

/* Decodes the reply to "status", or a VM of a cluster report.  @reply may be NULL. */
struct vm_status vm_status_decode(const json_t *reply);
/* What answers in the guest: "agent", "tools" or NULL. */
const char *vm_guest_service(const json_t *status);
/* Takes a message with only "usage", "agent_silent_s" and "does_io". */
void vm_status_update_usage(struct vm_status *s, const json_t *message);
json_t *vm_status_encode(const struct vm_status *s);
/* Ignores the usage. */
bool vm_status_equal(const struct vm_status *a, const struct vm_status *b);
/* A host that has lost its storage keeps a paused copy, which is not active, until it learns that it was fenced. */
bool vm_status_is_active(const struct vm_status *s);
struct vm_status vm_status_copy(const struct vm_status *s);
void vm_status_free(struct vm_status *s);
#define VM_STATUS_AUTO __attribute__((cleanup(vm_status_free)))

struct vm_monitoring {
	bool restart_on_panic;
	uint64_t agent_timeout_s; /* 0: none */
};
struct vm_monitoring vm_monitoring_decode(const json_t *settings);
/* Why the guest has failed, or VM_REASON_NONE. */
enum vm_reason vm_guest_failure(const struct vm_status *s, const struct vm_monitoring *monitoring);

/* What the VM's files say. */
struct vm_summary {
	enum vm_state state; /* by its lock; VM_STATE_NONE if it had a supervisor here, or was never read */
	bool has_error;
	bool outdated; /* it should have been read again, but its datastore is slow or unavailable */
	size_t snapshots;
	uint64_t oldest_snapshot_us;
	char oldest_snapshot[128];
	uint64_t stamp; /* changes with the .vmx */
	uint64_t read_ns;
	json_t *details;
};

#define VM_HOST_NAME_BYTES 256
#define VM_HOST_DOWN_TEXT "only host %s has this VM, and it does not answer"

struct vm_record {
	const char *vmx;
	const char *name, *uid; /* NULL: not registered, or only another host has it */
	uint64_t number;	/* its object reference in the vSphere API */
	bool shared;		/* it is in the cluster's inventory */
	struct vm_summary files;
	struct vm_status local, remote;
	char remote_host[VM_HOST_NAME_BYTES];
	uint64_t ran_ns;     /* when a status last ended; 0: this table has seen none */
	uint64_t generation; /* of its last change, other than in usage */
	uint64_t serial;     /* unique in its table; two hosts can show VMs with the same path */
	json_t *key;	     /* owns @vmx */
	json_t *registration;
	json_t *foreign; /* another host's encoding of a VM whose files this host does not have */
};

/* The status that counts: during a migration or after a storage failure, two hosts have one. */
const struct vm_status *vm_record_status(const struct vm_record *vm);
enum vm_state vm_record_state(const struct vm_record *vm);
/* Is it off because its host has failed, or has lost the VM's lock? */
bool vm_record_is_lost(const struct vm_record *vm);
/* The registered name, or else that of the .vmx. */
const char *vm_record_name(const struct vm_record *vm);
/* Returns the VM as "list" and "status" show it. */
json_t *vm_record_encode(const struct vm_record *vm);
/* Is @text its name, the name of its .vmx, one of its UUIDs, or an address or the hostname of its guest? */
bool vm_record_mentions(const struct vm_record *vm, const char *text);
struct vm_record vm_record_copy(const struct vm_record *vm);
void vm_record_free(struct vm_record *vm);
#define VM_RECORD_AUTO __attribute__((cleanup(vm_record_free)))

struct vm_records {
	struct vm_record *vm;
	size_t n;
};
void vm_records_free(struct vm_records *list);
#define VM_RECORDS_AUTO __attribute__((cleanup(vm_records_free)))

#endif

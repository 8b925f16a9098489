/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The inventory: a table with one record for each VM.  The host daemon has one that its sources keep current
 * (env->vms).  A command without the daemon fills a temporary one.  Included by vmops.h.
 */
#ifndef LUNETTE_VMOPS_INVENTORY_H
#define LUNETTE_VMOPS_INVENTORY_H

#include "vmops/record.h"
#include "vmops/registry/registry.h"

struct err;
struct vm_env;
struct vm_table;

/* ---- inventory/table.c: no I/O ---- */

enum vm_table_flags {
	VM_TABLE_VERIFY = 1u << 0, /* open the disks */
	VM_TABLE_CONFIG = 1u << 1, /* add the settings of the .vmx */
	VM_TABLE_SNAPSHOTS = 1u << 2,
	VM_TABLE_USES = 1u << 3, /* remember what the registered VMs use */
};
int vm_table_create(unsigned flags, struct vm_table **t, struct err *err);
void vm_table_put(struct vm_table **t);
#define VM_TABLE_AUTO __attribute__((cleanup(vm_table_put)))

/* Returns a copy, whose vmx is NULL if there is no such record.  @t may be NULL. */
struct vm_record vm_table_get(struct vm_table *t, const char *vmx);
/* Returns copies: the registered VMs by name, then the others. */
struct vm_records vm_table_list(struct vm_table *t);
/* The same, for some of the VMs.  @is_wanted runs with the table locked. */
struct vm_records vm_table_select(struct vm_table *t, bool (*is_wanted)(const struct vm_record *vm));
/* The same, for the VMs that have a supervisor on this host. */
struct vm_records vm_table_list_local(struct vm_table *t);

struct vm_changes {
	struct vm_records records;
	json_t *removed; /* an array of the records' serial numbers */
	uint64_t generation;
	bool complete; /* the given generation was too old, so these are all records */
};
struct vm_changes vm_table_changes(struct vm_table *t, uint64_t since);
/* Waits for a generation other than @seen, and returns the current one. */
uint64_t vm_table_wait(struct vm_table *t, uint64_t seen, uint64_t deadline_ns);
/* Starts a new generation, for something that the same readers show beside the VMs. */
uint64_t vm_table_advance(struct vm_table *t);

/*
 * News says what to read again, to a reader that shows more than the records.  Unlike generations, it covers every
 * change of a VM's files and the progress of tasks, and there is none while the host is idle.
 */
enum vm_topic {
	VM_TOPIC_MEMBERS,  /* which VMs there are */
	VM_TOPIC_SETTINGS, /* datastores and networks */
	VM_TOPIC_ACTIVITY, /* tasks and events */
	VM_TOPIC_ANY_VM,
	VM_TOPICS
};
struct vm_news {
	uint64_t cursor;
	unsigned topics; /* a bit for each */
	json_t *numbers; /* of the VMs that may have changed; the caller owns the array */
};
void vm_news_post(struct vm_table *t, enum vm_topic topic);
/* The cursor of the latest news of @topic. */
uint64_t vm_news_latest(struct vm_table *t, enum vm_topic topic);
struct vm_news vm_news_since(struct vm_table *t, uint64_t cursor);
/* Returns the new cursor, or @cursor at the deadline. */
uint64_t vm_news_wait(struct vm_table *t, uint64_t cursor, uint64_t deadline_ns);

/* Adds a VM whether or not it is registered.  @known supplies what other hosts and earlier reads have said. */
void vm_table_add(struct vm_table *t, const char *vmx, const struct vm_record *known);
void vm_table_register(struct vm_table *t, struct vm_registry *registry);
/* The key of a VM that only another host has.  Two hosts can have different VMs at one path. */
char *vm_table_foreign_key(char key[PATH_MAX], const char *host, const char *vmx);
/* A @status without a state removes the supervisor. */
void vm_table_set_local(struct vm_table *t, const char *vmx, const struct vm_status *status);
/* Replaces what other hosts say about one VM with the members remote, remote_host and foreign of @from. */
void vm_table_set_remote(struct vm_table *t, const struct vm_record *from);
/* Another host has changed the files of @vmx.  NULL: it may have changed those of any VM. */
void vm_table_expire(struct vm_table *t, const char *vmx);
/* Makes those who follow the table fetch each record again, because what they add to it has changed. */
void vm_table_touch_all(struct vm_table *t);
/* The changes that began on this host, for its report: their "count", and that of the last ones by path in "vms". */
json_t *vm_table_own_changes(struct vm_table *t);
/* Expires the VMs that another host has changed between two such results. */
void vm_table_follow_changes(struct vm_table *t, const json_t *before, const json_t *now);

/* ---- inventory/refresh.c ---- */

enum vm_refresh_flags {
	VM_REFRESH_UNSURE = 1u << 0,  /* also the records whose changes no source would report */
	VM_REFRESH_BRIEF = 1u << 1,   /* wait for half a second, or three for a change that began here */
	VM_REFRESH_ROUTINE = 1u << 2, /* no command waits for it, so a VM with many disks may settle first */
};
/* Reads the files of the expired records.  Never blocks on a datastore: the records of one that stalls become
 * outdated. */
void vm_table_refresh(struct vm_table *t, const struct vm_env *env, unsigned flags);
/* The same for the VM with this @number; 0: for all. */
void vm_table_refresh_one(struct vm_table *t, const struct vm_env *env, unsigned flags, uint64_t number);

/* ---- inventory/sources.c: the host daemon's table ---- */

/* Sets env->vms, and subscribes to the supervisors. */
int vm_inventory_open(struct vm_env *env, struct err *err);
/* Starts the threads that follow the supervisors, the datastores and the files. */
int vm_inventory_start(struct vm_env *env, struct err *err);
/* Takes what the sources have sent, so that the table shows every command that has ended on this host.  With
 * @thorough, also looks for processes that a signal has stopped, before their silence tells. */
void vm_inventory_sync(const struct vm_env *env, bool thorough);
/* Has its thread do that, after a change of the cluster's configuration. */
void vm_inventory_wake(void);

/* A change of a VM on this host.  After its end, @now has no state, but the reason. */
struct vm_transition {
	struct vm_transition *next;
	struct vm_status before, now;
	json_t *exit; /* from vm_last_exit() */
	char vmx[];
};
/* Waits for the next one.  There is one reader. */
struct vm_transition *vm_transition_next(void);
void vm_transition_free(struct vm_transition *t);

#endif

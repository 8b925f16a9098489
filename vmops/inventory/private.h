/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Lock order: the mutex of sources.c, that of datastores.c, the table's. */
#ifndef LUNETTE_VMOPS_INVENTORY_PRIVATE_H
#define LUNETTE_VMOPS_INVENTORY_PRIVATE_H

#include <poll.h>
#include <pthread.h>
#include <string.h>

#include "common/deadline.h"
#include "vmops/private.h"

#define VM_MAX_WATCHES 8u
#define VM_MAX_SOCKETS 2048u /* more are read every second */
#define VM_KEPT_REMOVALS 256u

struct vm_entry {
	struct vm_record vm;
	bool added;		/* by vm_table_add() */
	bool mentioned;		/* during an update of all entries */
	uint64_t expired, read; /* generations; the files must be read while the first is later */
	uint64_t reading;	/* the generation at which a job began to read them; 0: none does */
	uint64_t expired_ns, probed_ns;
	uint64_t news; /* the cursor of its last news */
	uint64_t own_change, own_change_ns;
	bool changed_here, changed_elsewhere; /* since it was read, so its last description is known to be wrong */
	bool unwatched;			      /* inotify does not cover all its directories */
	size_t watches;
	struct vm_watch {
		int descriptor;
		ino_t inode;
	} watch[VM_MAX_WATCHES];
};

/* The jobs that read the VMs of one datastore. */
struct vm_readers {
	struct vm_readers *next;
	unsigned jobs;
	uint64_t progress_ns;
	char mountpoint[]; /* empty: the VMs that are on no datastore */
};

struct vm_table {
	_Atomic unsigned references;
	unsigned flags;
	int inotify; /* -1: the table is temporary */

	pthread_mutex_t mutex;
	pthread_cond_t changed, progress, posted;
	struct vm_entry **entry; /* sorted by path */
	size_t n, capacity;
	uint64_t generation, oldest, own_changes;
	uint64_t series;		      /* tells own_changes from those of an earlier daemon */
	uint64_t news, topic_news[VM_TOPICS]; /* cursors */
	struct vm_removal {
		uint64_t serial, generation;
	} removal[VM_KEPT_REMOVALS];
	size_t removals;
	struct vm_registry *registry;
	struct vm_readers *readers;
};

/* ---- table.c.  The caller holds the table's mutex. ---- */

struct vm_entry *vm_entry_find(struct vm_table *t, const char *vmx);
void vm_entry_expire(struct vm_table *t, struct vm_entry *e);
/* The same for a change that other hosts must learn of. */
void vm_entry_announce(struct vm_table *t, struct vm_entry *e);
/* The same without a sign of a change, so it is no news. */
void vm_entry_recheck(struct vm_table *t, struct vm_entry *e);
/* Takes over @files. */
void vm_entry_set_files(struct vm_table *t, struct vm_entry *e, const struct vm_summary *files);

/* ---- news.c.  The caller holds the table's mutex. ---- */

void vm_news_add(struct vm_table *t, enum vm_topic topic);
void vm_news_add_entry(struct vm_table *t, struct vm_entry *e);

/* ---- describe.c ---- */

struct vm_reading {
	const struct vm_env *env;
	struct snap_store *store;
	const struct vm_datastores *datastores;
	unsigned flags; /* of the table */
};
/* Blocks on the VM's datastores.  With @running, it has a supervisor on this host. */
struct vm_summary vm_summary_read(const struct vm_reading *from, const char *vmx, bool running);
/* For a VM that cannot be read. */
struct vm_summary vm_summary_of_error(int r, const struct err *err);

/* ---- refresh.c ---- */

/* Starts to read the records that have expired a while ago. */
void vm_table_catch_up(struct vm_table *t, const struct vm_env *env);

/* ---- file_watch.c ---- */

/* Follows the changes in the directory of @file, which belongs to @vmx.  Blocks on its datastore. */
void vm_watch_add(struct vm_table *t, const char *vmx, const char *file);
/* Ends the watches that no other entry has.  The caller holds the table's mutex. */
void vm_watch_drop(struct vm_table *t, struct vm_entry *e);
/* Expires the records whose files have changed.  Returns whether there was an event. */
bool vm_watch_collect(struct vm_table *t);
/* A command of a datastore's daemon has changed the directory @inode; 0: any. */
void vm_watch_changed(struct vm_table *t, const char *mountpoint, ino_t inode);
/* Starts to check one VM for a change by a host outside the cluster. */
void vm_watch_probe(struct vm_table *t, const struct vm_env *env);
/* Has the record that was read longest ago read again, if that was over an hour ago. */
void vm_watch_renew_oldest(struct vm_table *t);

/* ---- supervisors.c, under the mutex of sources.c ---- */

/* Subscribes to the supervisor of @vmx, or to all new ones if that is NULL. */
void vm_supervisors_find(const struct vm_env *env, const char *vmx, bool quietly);
/* Takes their messages.  Returns whether a first answer is still expected. */
bool vm_supervisors_collect(const struct vm_env *env, bool thorough);
/* Reports the VMs that have ended without a subscription. */
void vm_supervisors_collect_ends(const struct vm_env *env);
/* Returns the number of sockets, of which up to @max are put in @fds.  May lower *@timeout_ms. */
size_t vm_supervisors_sockets(struct pollfd *fds, size_t max, int *timeout_ms);

/* ---- datastores.c ---- */

/* For struct vm_env. */
json_t *vm_datastores_pushed(const struct vm_env *env, json_t *sockets);
/* Takes the daemons' messages, and expires the records of a datastore that has come or gone. */
void vm_datastores_collect(const struct vm_env *env);
size_t vm_datastores_sockets(struct pollfd *fds, size_t max);

#endif

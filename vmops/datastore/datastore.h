/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Datastores.  A datastore's ID is the UUID of its volume.  Its name can change; its mount point does not, because the
 * paths of VMs and backup targets depend on it.  Nothing here accesses a file on a datastore.  Included by vmops.h.
 */
#ifndef LUNETTE_VMOPS_DATASTORE_H
#define LUNETTE_VMOPS_DATASTORE_H

#include <sys/types.h>

#include "vmops/settings/host.h"

struct vm_op;

/* Has the default mount points. */
#define VM_VOLUMES_DIR "/vmfs/volumes"

enum vm_datastore_condition {
	VM_DATASTORE_OFFLINE,	/* not mounted */
	VM_DATASTORE_UNWATCHED, /* mounted, but its daemon has no socket in this host's control directories */
	VM_DATASTORE_ONLINE,
	VM_DATASTORE_STALLED, /* the storage does not answer */
	VM_DATASTORE_SILENT,  /* the daemon does not answer */
	VM_DATASTORE_FENCED,
};

/* A datastore at one moment.  It is valid as long as its survey. */
struct vm_datastore_state {
	const char *uuid; /* NULL until the volume has been read */
	const char *name; /* unique on this host */
	const char *label, *mountpoint;
	const char *source;		      /* in the kernel's table of mounts; NULL if it is not mounted */
	const struct vm_datastore_kind *kind; /* NULL: one of a later release */
	enum vm_datastore_condition condition;
	bool managed;		     /* it is in the host's settings, */
	struct vm_datastore setting; /* as this entry */
	bool displaced;		     /* it is offline, because another volume is at its mount point */
	bool read_only;
	bool exclusive; /* no other host can mount it for writing */
	bool esxi_used, needs_adoption;
	const char *refusal; /* why it is read-only although it is adopted, if its daemon knows */
	bool adopted;	     /* the volume itself says so */
	pid_t pid;	     /* of its daemon; 0: unknown */
	uint64_t exports;    /* disks in use */
	json_t *details;     /* what its kind has found out; may be NULL */
};

struct vm_datastores {
	struct vm_datastore_state *ds;
	size_t n;
	/* The rest is private. */
	_Atomic unsigned references;
	json_t *kept; /* owns the strings */
};

/* ---- survey.c.  A survey that is NULL is empty. ---- */

/* Returns the configured datastores, and then the other mounted ones.  With @path, only its own is examined. */
struct vm_datastores *vm_datastores_survey(const struct vm_env *env, const char *path);
struct vm_datastores *vm_datastores_hold(struct vm_datastores *all);
void vm_datastores_put(struct vm_datastores **all);
#define VM_DATASTORES_AUTO __attribute__((cleanup(vm_datastores_put)))
#define VM_DATASTORES_FOREACH(all, d)                                                           \
	for (const struct vm_datastore_state *(d) = vm_datastores_next(all, NULL); (d) != NULL; \
	     (d) = vm_datastores_next(all, d))
const struct vm_datastore_state *vm_datastores_next(const struct vm_datastores *all,
						    const struct vm_datastore_state *d);
/* The datastore that has @path, or NULL. */
const struct vm_datastore_state *vm_datastores_at(const struct vm_datastores *all, const char *path);
/* By ID, or else by name. */
const struct vm_datastore_state *vm_datastores_find(const struct vm_datastores *all, const char *given);

/* Has the user adopted the volume, while this host has not yet seen that on the volume? */
bool vm_datastore_awaits_adoption(const struct vm_host_settings *host, const struct vm_datastore *entry);

enum vm_datastore_use {
	VM_DATASTORE_ACCESS, /* nothing is known that would block an access */
	VM_DATASTORE_READ,   /* it is known to work */
	VM_DATASTORE_WRITE,
};
/* @d may be NULL. */
bool vm_datastore_is_usable(const struct vm_datastore_state *d, enum vm_datastore_use use);
/* Why a datastore that is mounted does not work, or NULL. */
const char *vm_datastore_outage(const struct vm_datastore_state *d);
/* Can each datastore be accessed? */
bool vm_datastores_are_accessible(const struct vm_datastores *all);
/* Fail with ERR_GONE if @path is on a datastore that cannot be accessed. */
int vm_datastores_error(const struct vm_datastores *all, const char *path, struct err *err);
int vm_datastore_check(const struct vm_env *env, const char *path, struct err *err);
/* The same before an access: they also note that this thread's job needs the datastore. */
int vm_datastores_enter(const struct vm_datastores *all, const char *path, struct err *err);
int vm_datastore_require(const struct vm_env *env, const char *path, struct err *err);
/* Is @path on a datastore that is usable in this way? */
bool vm_path_is_usable(const struct vm_env *env, const char *path, enum vm_datastore_use use);
bool vm_path_is_on_datastore(const struct vm_env *env, const char *path);
/* Fails if @path is on NFS.  The message is "@what: NFS datastore NAME @reason". */
int vm_datastore_require_vmfs(const struct vm_env *env, const char *path, const char *what, const char *reason,
			      struct err *err);
/* Checks the name of a disk format that the user has chosen for a new disk at @path. */
int vm_datastore_check_format(const struct vm_env *env, const char *path, const char *format, struct err *err);

/* ---- names.c: these read only the host's settings ---- */

/* Finds an entry by its ID, or else by its name.  @entry is as for codec_decode(), and may be NULL. */
bool vm_datastore_lookup(const struct vm_env *env, const char *given, struct vm_datastore *entry);
/* The same by its mount point. */
bool vm_datastore_lookup_at(const struct vm_env *env, const char *mountpoint, struct vm_datastore *entry);
/* Checks a name that the datastore @uuid, which may be NULL, is to get. */
int vm_datastore_check_name(const struct vm_env *env, const char *name, const char *uuid, struct err *err);
/* In an editor of the host's settings: gives the datastores their @names, an object by ID, all at once.  Those whose
 * name another one keeps are moved from @names to @refused. */
void vm_datastores_rename(struct vm_host_settings *host, json_t *names, json_t *refused);
/* The name or the ID of the datastore that @op manages, as "datastore.mount" does.  NULL for other operations. */
const char *vm_datastore_subject(const struct vm_op *op, const json_t *args);
/* Replaces the names of datastores among the arguments of @op with their IDs, or the IDs with the present names. */
void vm_datastores_identify_arguments(const struct vm_env *env, const struct vm_op *op, json_t *args);
void vm_datastores_name_arguments(const struct vm_env *env, const struct vm_op *op, json_t *args);

/* ---- kinds ---- */

enum vm_mount_mode {
	VM_MOUNT_AS_POSSIBLE, /* may fall back to read-only, as it does without an adoption */
	VM_MOUNT_READ_ONLY,
	VM_MOUNT_WRITABLE, /* fails with the cause if that is not possible */
	VM_MOUNT_ADOPTING, /* the same, and records the adoption on the volume */
};

struct vm_datastore_kind {
	const char *name;	   /* in the settings and in "datastore.list" */
	const char *esxi_use;	   /* "... the datastore": why it needs an adoption */
	const char *new_id_remedy; /* how a copy gets a UUID of its own */
	const char *lost_session;  /* describes that outage */
	bool is_probed;		   /* each mount tests the storage, which can refuse an adoption */
	/* Fills in the states of this kind, and adds its mounts that are in no settings.  With @path, it need only
	 * examine the one that has it.  Must not wait for the storage.  NULL: that of another kind does this. */
	void (*check)(const struct vm_env *env, struct vm_datastores *all, const char *path);
	/* @entry has the secrets of its device. */
	int (*mount)(const struct vm_env *env, const struct vm_datastore *entry, enum vm_mount_mode mode,
		     struct err *err);
	/* Unmounts what is at the mount point.  -EBUSY: it is in use, or unavailable. */
	int (*unmount)(const struct vm_env *env, const struct vm_datastore_state *d, struct err *err);
	/* Detaches a mount that no longer works, and drops what it has not written. */
	int (*abandon)(const struct vm_env *env, const struct vm_datastore_state *d, struct err *err);
	/* Adds the members that only this kind has to a row of "datastore.list". */
	void (*describe)(const struct vm_datastore_state *d, json_t *row);
};

extern const struct vm_datastore_kind vm_vmfs_kind, vm_nfs_kind;
/* The kind of what @device names. */
const struct vm_datastore_kind *vm_datastore_kind_for(const char *device);
/* Checks the syntax of an NFS address. */
int vm_datastore_check_device(const char *device, struct err *err);
/* An entry without a kind is VMFS.  NULL if the kind is unknown. */
const struct vm_datastore_kind *vm_datastore_kind_of(const struct vm_datastore *entry);
/* For check(): returns the state at @mountpoint, which is added if it is new, or NULL.  The pointer is valid until the
 * next call. */
struct vm_datastore_state *vm_datastores_add(struct vm_datastores *all, const char *mountpoint,
					     const struct vm_datastore_kind *kind);
/* The condition that a daemon's reply to "health" shows. */
enum vm_datastore_condition vm_datastore_condition_of(const json_t *health);

#endif

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The configuration and the snapshots of a VM.  Part of snapshot.h. */
#ifndef LUNETTE_SNAPSHOT_VMS_H
#define LUNETTE_SNAPSHOT_VMS_H

#include "snapshot/disks.h"

/* ---- .vmx files ---- */

/* Read a .vmx or another dictionary file; dict_free(*d). */
int snap_vmx_read(struct snap_store *s, const char *path, struct dict **d, struct err *err);
/* Create or atomically replace it, preserving its owner and mode.  Durable on return. */
int snap_vmx_write(struct snap_store *s, const char *path, const struct dict *d, struct err *err);
/* The same for one key, without the VM lock: retries if another process replaces the file meanwhile. */
int snap_vmx_set(struct snap_store *s, const char *path, const char *key, const char *value, struct err *err);

/* The same for any change.  @edit may be called several times. */
typedef int snap_vmx_editor(const void *ctx, struct dict *d, struct err *err);
int snap_vmx_edit(struct snap_store *s, const char *path, snap_vmx_editor *edit, const void *ctx, struct err *err);

/* The generation ID, by which a guest notices that it was rolled back or copied. */
#define SNAP_KEY_GENID "vm.genid"
#define SNAP_KEY_GENID_HIGH "vm.genidX"
#define SNAP_KEY_GEN_COUNTER "vmGenCounter.enable"
bool snap_vmx_has_genid(const struct dict *d);
/* Replaces the ID if there is one.  A VM without one may have saved memory, which rules out a new device. */
int snap_vmx_renew_genid(struct dict *d, struct err *err);

/* This file is in the destination of a move until that is complete, and names the source .vmx.  Disks whose names
 * collide there go to a directory that has the destination's name, MOVE_ANNEX and a hash. */
#define MOVE_MARKER ".lunette-move"
#define MOVE_ANNEX "-disks-"

#define SNAP_VMX_NODE 32u
struct snap_vmx_drive {
	char node[SNAP_VMX_NODE]; /* "scsi0:1", spelled as in the file */
	const char *bus;	  /* "scsi", "sata", "ide", "nvme" or "virtio" */
	unsigned ctrl, unit;	  /* not checked against the limits of the bus */
	const char *file;	  /* valid until its key changes */
	bool present;
	bool disk;	  /* a .vmdk, not a CD-ROM or pass-through device */
	bool independent; /* excluded from snapshots */
};
/* Does @key have the form "scsi0:1.FIELD"?  Sets node, bus, ctrl and unit. */
bool snap_vmx_parse_key(const char *key, const char *field, struct snap_vmx_drive *drive);
/* Iterate over the drives that have a fileName, in file order, present or not.  Start with *pos = 0. */
bool snap_vmx_next_drive(const struct dict *vmx, size_t *pos, struct snap_vmx_drive *drive);
enum snap_vmx_file_kind {
	SNAP_VMX_DISK,
	SNAP_VMX_MEDIUM, /* of a CD or floppy drive */
	SNAP_VMX_OUTPUT, /* the file of a serial port */
	SNAP_VMX_OTHER,	 /* a pass-through device, socket or log */
};
struct snap_vmx_file {
	char node[128];	  /* "floppy0" */
	const char *name; /* valid until its key changes; "" for an empty drive */
	enum snap_vmx_file_kind kind;
	bool present;
	bool used; /* a start of the VM opens it as a file */
};
/* If @key has the form "NODE.fileName" and is set, describes what it names.  No I/O. */
bool snap_vmx_file(const struct dict *vmx, const char *key, struct snap_vmx_file *file);
/* Reads the configuration in a snapshot's .vmsn.  -EOPNOTSUPP: VMware wrote it. */
int snap_vmsn_config(struct snap_store *s, const char *path, struct dict **config, struct err *err);
/* Changes it.  Skips one that VMware wrote, or that is damaged. */
int snap_vmsn_edit(struct snap_store *s, const char *path, snap_vmx_editor *edit, const void *ctx, struct err *err);
/* Fail if the iteration could miss disks: the file is encrypted or malformed.  @path is for messages. */
int snap_vmx_check(const struct dict *vmx, const char *path, struct err *err);

/* ---- firmware and TPM state ---- */

enum snap_firmware {
	SNAP_FIRMWARE_NVRAM, /* VMware's; only ESXi uses it */
	SNAP_FIRMWARE_EFI_VARS,
	SNAP_FIRMWARE_SECURE_VARS,
	SNAP_FIRMWARE_TPM,
	SNAP_FIRMWARE_KINDS
};
const char *snap_firmware_suffix(enum snap_firmware kind); /* ".tpm" */
struct snap_firmware_file {
	enum snap_firmware kind;
	const char *name, *path; /* relative to the .vmx, or as its "nvram" key has it; the same for the store */
	bool foreign;		 /* outside the VM's directory, behind a symbolic link, or a disk or .vmx:
				  * do not copy, move or delete it */
};
typedef int snap_firmware_found(void *ctx, const struct snap_firmware_file *f, struct err *err);
/* Calls @found for each existing state file of the VM at @vmx (@uid 0) or of its snapshot @uid, and returns the first
 * result that is not 0.  @config: the contents of @vmx; NULL: default names only. */
int snap_firmware_files(struct snap_store *s, const char *vmx, const struct dict *config, uint32_t uid,
			snap_firmware_found *found, void *ctx, struct err *err);

/* ---- machines: their snapshots (.vmx, .vmsd, .vmsn) ---- */

/*
 * A machine's configuration and the dictionary of its snapshots beside it.  A change goes in this order:
 * the .vmsd says what is going to happen ("lunette.pending."), new links are made, the .vmx is replaced, which
 * decides it, what isn't needed any more goes, the .vmsd says what there is.  Opening for changes ends what
 * was interrupted: forwards if the .vmx had been replaced, else back.  Source: format/vmdk.md 8.
 */
struct snap_vm;
#define SNAP_VM_LATER 0x100u /* with SNAP_OPEN_WRITE: what was interrupted is ended by the next change */
/* @flags: SNAP_OPEN_WRITE or 0; who changes a machine has snap_vm_lock(). */
int snap_vm_open(struct snap_store *s, const char *vmx, unsigned flags, struct snap_vm **vm, struct err *err);
void snap_vm_close(struct snap_vm *vm); /* NULL is allowed */
/* Nobody else changes the machine, its snapshots or its disks, here or on another host, until snap_vm_unlock() or the
 * end of this process; it may run, be started and stop meanwhile.  @who: for the others' messages, "hv snapshot
 * delete".  -EBUSY: somebody does; with @wait, which is told of the waiting and may end it, that is waited for.  Not
 * recursive. */
struct snap_vm_lock;
int snap_vm_lock(struct snap_store *s, const char *vmx, const char *who, const struct progress *wait,
		 struct snap_vm_lock **l, struct err *err);
/* The same for the machine that has the link @disk.  *l NULL: none is found, or its .vmx lies where nothing can be
 * written. */
int snap_vm_lock_of_disk(struct snap_store *s, const char *disk, const char *who, const struct progress *wait,
			 struct snap_vm_lock **l, struct err *err);
void snap_vm_unlock(struct snap_vm_lock *l); /* NULL is allowed */

struct snap_vm_disk {
	const char *node; /* "scsi0:0" */
	const char *file; /* a descriptor, as the .vmx or .vmsd names it */
	const char *path; /* the same for the store */
};
/* The disks that take part in snapshots, as the .vmx has them; live until the next change. */
size_t snap_vm_ndisks(const struct snap_vm *vm);
const struct snap_vm_disk *snap_vm_disk(const struct snap_vm *vm, size_t i);

/* The state of the guest when a snapshot or backup was taken. */
enum snap_consistency {
	SNAP_CONSISTENCY_UNKNOWN,
	SNAP_CONSISTENCY_CRASH, /* as after a power cut */
	SNAP_CONSISTENCY_QUIESCED,
	SNAP_CONSISTENCY_OFFLINE,
	SNAP_CONSISTENCY_MEMORY, /* a snapshot that includes the memory */
};
const char *snap_consistency_name(enum snap_consistency consistency);
/* NULL and any other text are SNAP_CONSISTENCY_UNKNOWN. */
enum snap_consistency snap_consistency_named(const char *name);
/* That of the disks of a VM which is off or suspended. */
enum snap_consistency snap_vm_consistency_at_rest(const struct snap_vm *vm);

struct snap_vm_info {
	uint32_t uid, parent;		/* parent 0: none */
	const char *name, *description; /* "": none */
	const char *state_file;
	uint64_t created_us; /* since 1970 UTC */
	size_t ndisks;
	bool current; /* what the machine has now began with it */
	enum snap_consistency consistency;
};
/* Snapshots in the order of the dictionary; @info's strings live until the next change. */
size_t snap_vm_count(const struct snap_vm *vm);
void snap_vm_info(const struct snap_vm *vm, size_t i, struct snap_vm_info *info);
/* Disk @k of snapshot @i: the link that held its content then; mem_free(*path).  -EUCLEAN: it isn't told. */
int snap_vm_info_disk(const struct snap_vm *vm, size_t i, size_t k, const char **node, char **path, struct err *err);
/* The node that this disk has now.  For a detached disk it is the recorded one, or NULL if another disk of the snapshot
 * has taken that. */
int snap_vm_current_node(const struct snap_vm *vm, size_t i, size_t k, const char **node, struct err *err);
/* Changes the name and the description of a snapshot; NULL keeps one. */
int snap_vm_rename(struct snap_vm *vm, uint32_t uid, const char *name, const char *description, struct err *err);
int snap_vm_set_consistency(struct snap_vm *vm, uint32_t uid, enum snap_consistency consistency, struct err *err);
bool snap_vm_needs_consolidation(const struct snap_vm *vm);
/* Why a deletion through @vm has left a delta disk unmerged; NULL if none has. */
const char *snap_vm_why_unmerged(const struct snap_vm *vm);
/* Whether a change of the snapshots is under way, or was interrupted. */
bool snap_vm_is_pending(const struct snap_vm *vm);
/* Whether that change is the deletion of snapshot @uid. */
bool snap_vm_is_deleting(const struct snap_vm *vm, uint32_t uid);
/* Is the parent of @link that machine's own, or can't that be told?  Else @link is a linked clone of somebody else's
 * disk. */
bool snap_vm_lies_on_own(struct snap_store *s, const char *vmx, const char *link);
/* Do its disks' links lie in several directories each, or will they (workingDir)? */
bool snap_vm_is_spread(const struct snap_vm *vm);

struct snap_vm_child {
	const char *node, *top, *child;
};
/* How disks are changed; each may be NULL: that of a disk that nobody uses. */
struct snap_vm_ops {
	/* Make @child, an empty child of @top. */
	int (*make)(void *ctx, const char *node, const char *top, const char *child, struct err *err);
	/* The .vmx names the children: from now on the machine writes to them.  A failure takes all
	 * of it back. */
	int (*switched)(void *ctx, struct err *err);
	/* In place of both, for a machine that runs: each @top gets @child, all at one moment, and the .vmx is
	 * replaced in it; all of that, or nothing. */
	int (*freeze)(void *ctx, const struct snap_vm_child *child, size_t n, struct err *err);
	/* As snap_fold().  With freeze: of links that the machine uses, and it replaces the .vmx, too.  @own: the link
	 * isn't a linked clone, whatever directory it lies in. */
	int (*fold)(void *ctx, const char *node, const char *link, const char *above, bool own,
		    const struct snap_fold_moved *moved, struct err *err);
	void *ctx;
	/* Fails if fold() would be refused now.  Changes nothing. */
	int (*check_fold)(void *ctx, const char *node, const char *link, struct err *err);
};
struct snap_vm_params {
	const char *name, *description; /* NULL: none */
	enum snap_format format;	/* of the children, as for snap_snapshot() */
	const struct snap_vm_ops *ops;	/* NULL: the machine is off */
	const struct progress *progress;
	bool may_be_gone;		   /* delete: 0, not -ENOENT, if there is no such snapshot */
	enum snap_consistency consistency; /* to record for a new snapshot */
	bool off;			   /* the VM is off, although @ops has freeze */
	/* snapshot: saves the caller's files of snapshot @uid, before it exists.  May be NULL. */
	int (*prepare)(const void *ctx, uint32_t uid, struct err *err);
	snap_vmx_editor *edit; /* revert: changes the configuration in the write that commits it; may be NULL */
	const void *ctx;       /* for both */
};
/* In the .vmsd: the change that is under way, or was interrupted: "create", "revert" or "delete". */
#define SNAP_KEY_PENDING "lunette.pending"
/* Completes or undoes it. */
int snap_vm_settle(struct snap_vm *vm, const struct snap_vm_params *p, struct err *err);
/* Freeze all disks: each gets a child, which the .vmx names.  *uid may be NULL.  Durable on return. */
int snap_vm_snapshot(struct snap_vm *vm, const struct snap_vm_params *p, uint32_t *uid, struct err *err);
/* Configuration and disks become what they were; what came after is gone unless another snapshot has it.
 * The machine is off. */
int snap_vm_revert(struct snap_vm *vm, uint32_t uid, const struct snap_vm_params *p, struct err *err);
/* The checks of a revert that are possible while the VM still runs.  Changes nothing. */
int snap_vm_check_revert(const struct snap_vm *vm, uint32_t uid, struct err *err);
/* Iterates over the disks that snapshots exclude: independent ones and physical-mode raw device mappings.
 * @config is one of the VM's configurations, or NULL for the current one.  Start with *pos = 0. */
bool snap_vm_next_excluded(const struct snap_vm *vm, const struct dict *config, size_t *pos,
			   struct snap_vmx_drive *drive);
/* The configuration that a revert restores; dict_free().  NULL: the current one stays. */
int snap_vm_saved_config(const struct snap_vm *vm, uint32_t uid, struct dict **config, struct err *err);
/* What the snapshot froze is read: until @keep is closed it isn't deleted, here or by a host that shares the volume.
 * *keep NULL: it has no state file, which is what is kept.  -EBUSY: it's being deleted; -ENOENT: there is none. */
int snap_vm_keep(const struct snap_vm *vm, uint32_t uid, struct snap_file **keep, struct err *err);
/* -EBUSY: somebody has the snapshot at index @at so. */
int snap_vm_is_read(const struct snap_vm *vm, size_t at, struct err *err);
/* That state file by itself, without a look at the .vmsd. */
int snap_keep_state(struct snap_store *s, const char *path, struct snap_file **keep, struct err *err);
/* Forget a snapshot; links that nothing needs are folded into their parents.  Where links branch nothing is
 * folded.  -EBUSY: somebody has it by snap_vm_keep(). */
int snap_vm_delete(struct snap_vm *vm, uint32_t uid, const struct snap_vm_params *p, struct err *err);
/* Checks all snapshots before it deletes the first. */
int snap_vm_delete_all(struct snap_vm *vm, const struct snap_vm_params *p, struct err *err);
/* Fold links that snapshots have left since others (linked clones, branches) read what was below them, and don't any
 * more.
 * @forgotten: also links that nothing says are spare, as ESX leaves them when a removal fails; only who is asked knows
 * that no linked clone out of sight reads what is below them.  *held: a link that others still read, so that it stays;
 * mem_free(); NULL: none. */
int snap_vm_consolidate(struct snap_vm *vm, const struct snap_vm_params *p, bool forgotten, char **held,
			struct err *err);
/* Adds to @err what has changed before the failure, which then no longer counts as a refusal. */
void snap_report_partial(struct err *err, const char *what);
/* Is a file of that name a machine's configuration (.vmx), or a template's (.vmtx)?  Where a .vmx is spoken of, both
 * are meant. */
bool vm_is_config(const char *name);
/* The .vmx that has the disk whose top is at @disk: beside it, or in a directory right below the root of a volume.
 * mem_free(); NULL: none was found. */
char *snap_vm_of_disk(struct snap_store *s, const char *disk);
/* Before @link, the @top of a machine's disk or below it, is folded into @parent by somebody else than the functions
 * above. -EPERM (REFUSED): a snapshot of the machine has frozen one of them, or its disk is @parent, or @link if that
 * isn't the top. */
int snap_vm_may_fold(struct snap_store *s, const char *vmx, const char *link, const char *parent, bool top,
		     struct err *err);
/* For a snapshot of disks that several processes have: the .vmx as it is going to be, with a child for each, beside it.
 * *path: where; mem_free().  From then on it is decided by who is first: */
int snap_vm_propose(struct snap_vm *vm, const struct snap_vm_child *child, size_t n, char **path, struct err *err);
/* it becomes the .vmx, */
int snap_vm_accept(struct snap_vm *vm, struct err *err);
/* or is removed.  -ENOENT: there is none (any more).  Durable both. */
int snap_vm_reject(struct snap_store *s, const char *vmx, struct err *err);
/* A disk that the .vmx names has moved with its links: the .vmsd names those of its snapshots there, too. */
int snap_vm_has_moved(struct snap_store *s, const char *vmx, struct err *err);

#endif

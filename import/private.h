/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* An import plans from the source's small files, copies what the plan lists, and writes the .vmx last. */
#ifndef LUNETTE_IMPORT_PRIVATE_H
#define LUNETTE_IMPORT_PRIVATE_H

#include <string.h>

#include "import/import.h"

/* The snapshot of a warm import. */
#define IMPORT_SNAPSHOT "lunette-import"
/* That of a trial has another name, so that neither deletes the other's. */
#define IMPORT_TRIAL_SNAPSHOT "lunette-trial"

#define IMPORT_VCENTER_SCHEME "vcenter://"
/* For FNM_EXTMATCH: the names of the VMs with which vSphere runs its clusters. */
#define IMPORT_VCLS_PATTERN "vCLS@(-*| \\(*)"

#define IMPORT_HOST_ARGS                                                                                   \
	{ "user", VM_ARG_TEXT, 0, "NAME", "the account (default: root, or administrator@vsphere.local)" }, \
		VM_ARG("password", VM_ARG_TEXT, VM_ARG_SECRET),                                            \
		{ "fingerprint", VM_ARG_TEXT, 0, "HEX",                                                    \
		  "trust the certificate with this SHA-256 or SHA-1 fingerprint" }

/* ---- sources.  Errors go to the call. ---- */

struct import_source;
/* Gets the data in order; what it does not get is zeroes.  With @len 0, it only checks whether to go on. */
typedef int import_sink(void *ctx, const void *data, size_t len, uint64_t offset);

/* A disk as it was at IMPORT_SNAPSHOT. */
struct import_export {
	const json_t *vm, *nodes; /* the keys are all disks of the snapshot */
	const char *node;
	uint64_t bytes;
	import_sink *sink; /* may get data out of order, and more than once */
	void *ctx;
};

struct import_source_ops {
	/* -ENOENT; -EBUSY: the file is locked. */
	int (*size)(struct import_source *s, const char *path, uint64_t *bytes);
	int (*read)(struct import_source *s, const char *path, uint64_t offset, uint64_t len, import_sink *sink,
		    void *ctx);
	/* What @name in the file @base means.  NULL: it is on no known datastore. */
	char *(*resolve)(struct import_source *s, const char *base, const char *name, char path[PATH_MAX]);
	char *(*datastore)(struct import_source *s, const char *path, char name[PATH_MAX]);
	/* Sets the "state" of @vm to "on", "off" or "suspended". */
	int (*refresh)(struct import_source *s, json_t *vm);
	/* Sets "used_bytes" of those @files of a plan whose allocated size it knows. */
	int (*measure)(struct import_source *s, const json_t *vm, json_t *files);
	/* These may be NULL.  The first creates or deletes the snapshot s->snapshot_name. */
	int (*snapshot)(struct import_source *s, const json_t *vm, bool create);
	int (*shut_down)(struct import_source *s, const json_t *vm);
	int (*power_on)(struct import_source *s, const json_t *vm);
	/* -EOPNOTSUPP: the source refuses. */
	int (*export_disk)(struct import_source *s, const struct import_export *x);
	void (*close)(struct import_source *s);
};

struct import_source {
	const struct import_source_ops *ops;
	struct vm_call *c;
	const char *origin; /* tells its paths from those of other sources */
	json_t *inventory;  /* "machines", each with "name", "vmx" and "state"; owned by the source */
	bool waits_for_locks;
	json_t *networks; /* the names of distributed and NSX networks by their IDs; may be NULL */
	const char *snapshot_name;
};

/* local.c: the VM c->vmx. */
int import_open_local(struct vm_call *c, struct import_source **s);
/* The host of the arguments.  It needs libcurl, so it is in daemon/, and hv does not load that. */
extern int (*import_open_remote)(struct vm_call *c, struct import_source **s);

/* The same for the operation "site.export". */
extern int (*import_export_site)(struct vm_call *c);
/* The length of "esxi://" or "vcenter://" if @source begins with one, or else 0. */
size_t import_scheme_length(const char *source);

/* operations.c: appends the VM of @machines with this name or .vmx to @chosen.  @lister is the command that lists them.
 */
int import_find_vm(struct vm_call *c, const json_t *machines, const char *name, const char *lister, json_t *chosen);

/* package.c: creates and registers the VM @name from the argument "file", on the datastore or in the directory @where.
 */
int import_package(struct vm_call *c, json_t *used, const char *name, const char *where, char vmx[PATH_MAX]);

/* ---- one VM ---- */

struct import_job {
	struct vm_call *c;
	struct import_source *source;
	json_t *vm;
	json_t *used;	     /* the mappings that have applied, as keys */
	char name[PATH_MAX]; /* of its directories */
	char home[PATH_MAX], vmx[PATH_MAX];
	json_t *state;	  /* kept in the home directory until the import is complete */
	json_t *complete; /* as keys: the targets that this attempt has copied or checked */
	struct hv_lock *lock;
	bool trial;	    /* nothing is written */
	bool keeps_devices; /* also NICs whose network this host lacks, and CD images in other directories */
	bool took_snapshot;
	bool stopping; /* the original ran, and was to be shut down for the import */
};

struct import_plan {
	struct dict *config, *snapshots;
	/* By target: "source"; "stamp", which changes with the content, if there is one; and the flags "frozen" (a
	 * running VM does not write it), "thick", "sesparse", "flat" and "independent".  An extent has its "capacity"
	 * in bytes, and a "node" if that disk of IMPORT_SNAPSHOT has the same bytes. */
	json_t *files;
	json_t *texts;		    /* the descriptors, by target */
	json_t *disks;		    /* likewise: the "cid", and the "raw" extent */
	json_t *nics;		    /* an array of "node", "source" and, unless the user has chosen none, "network" */
	json_t *nodes;		    /* the disks of the source's own snapshot, as keys */
	json_t *frozen;		    /* their descriptors, by node */
	json_t *warnings, *defects; /* arrays of texts; a defect keeps the copy from starting */
	bool has_own_snapshot;
};

/* mapping.c.  @kind is "network" or "datastore". */
int import_check_mappings(struct vm_call *c);
/* Returns NULL if @name is not mapped. */
const char *import_mapped(struct vm_call *c, json_t *used, const char *kind, const char *name);
void import_warn_of_unused(struct vm_call *c, const json_t *used);
/* The mount point of this host's datastore @name, or NULL. */
char *import_mountpoint(struct vm_call *c, const char *name, char path[PATH_MAX]);

/* state.c */
/* Chooses the home directory.  Creates it, or finds an interrupted import of the same VM in it. */
int import_claim(struct import_job *j);
/* Where the source's file @path goes. */
int import_target(struct import_job *j, const char *path, char target[PATH_MAX]);
int import_save_state(struct import_job *j);
void import_unlock(struct import_job *j);
/* Removes what only an unfinished import needs, and the directories if they are empty.  With data to resume from and
 * without @complete, only releases the lock. */
void import_release(struct import_job *j, bool complete);

/* plan.c.  Free the plan in any case. */
int import_plan(struct import_job *j, struct import_plan *p);
void import_plan_free(struct import_plan *p);
#define IMPORT_PLAN_AUTO __attribute__((cleanup(import_plan_free)))
/* Adds its warnings and defects to the findings of @report. */
void import_plan_report(const struct import_plan *p, struct vm_call *report);
int import_read_dict(struct import_job *j, const char *path, struct dict **d);
enum import_disk_use { IMPORT_DISK_CURRENT, IMPORT_DISK_INDEPENDENT, IMPORT_DISK_FROZEN };
/* Adds the disk that @key of @d names, and renames it there.  *@raw is its extent if that is an image of the whole
 * disk. */
int import_add_disk(struct import_job *j, struct import_plan *p, struct dict *d, const char *key,
		    enum import_disk_use use, json_t **raw);
/* Of snapshot @uid, or of the VM itself if that is 0. */
int import_add_firmware(struct import_job *j, struct import_plan *p, uint32_t uid);
/* Adds a file that is copied as it is.  Steals @details.  *@name is how the file @user names it; mem_free() it.  Both
 * may be NULL. */
int import_add_file(struct import_job *j, struct import_plan *p, const char *path, json_t *details, const char *user,
		    char **name);

/* snapshots.c */
int import_add_snapshots(struct import_job *j, struct import_plan *p);

/* space.c */
/* Sets the "bytes" to transfer and the "used_bytes" of each file, as far as they can be known. */
int import_measure(struct import_job *j, struct import_plan *p);
/* Adds the *@needed bytes to @claims, which has those of earlier VMs.  -ENOSPC, and *@certain unless zeroes in the
 * disks may still make them fit. */
int import_claim_space(struct import_job *j, const struct import_plan *p, json_t *claims, uint64_t *needed,
		       bool *certain);
/* Claims what the copy of @file still needs.  Only for a thick disk is that certain enough to fail. */
int import_hold_space(struct import_job *j, const char *target, const json_t *file, struct snap_space **space);

/* preflight.c */
int import_require_off(struct import_job *j);
/* Checks all that can be known without changing the source, and describes the import in @out.  @claims is shared by the
 * VMs of a command.  Returns the first obstacle. */
int import_preflight(struct import_job *j, json_t *claims, json_t *out);

/* warm.c */
/* Copies what it can of a running VM, and shuts it down.  *@warm: only its changes are left. */
int import_warm(struct import_job *j, bool *warm);
/* After a failure, while no copy can start: restores the original, and says in @outcome what state it is in. */
void import_restore_source(struct import_job *j, char outcome[PATH_MAX]);

/* settings.c */
/* Adapts p->config, whose disks are planned, to this host. */
int import_adapt_settings(struct import_job *j, struct import_plan *p);
int import_require_networks(struct import_job *j, const struct import_plan *p);
/* The value of "NODE.KEY", or NULL if it is absent or empty. */
const char *import_setting(const struct dict *d, const char *node, const char *key);
/* Removes the keys that match an extended shell pattern. */
void import_drop_keys(struct dict *d, const char *pattern);

/* copy.c */
int import_read(struct import_source *s, const char *path, void *buf, size_t len, uint64_t offset);
/* Copies what is missing of @files, and removes earlier copies that are not in @p.  A file with the flag "export" is
 * locked, and comes from IMPORT_SNAPSHOT. */
int import_copy(struct import_job *j, json_t *files, const struct import_plan *p);
/* The bytes of a file that an earlier copy has made durable. */
uint64_t import_copied(const struct import_job *j, const char *target, const json_t *file);

/* vm.c: imports j->vm, and sets j->vmx.  Adds "warm" and "downtime_ms" to @out. */
int import_vm(struct import_job *j, json_t *out);
/* Returns new arguments for the operation "register". */
json_t *import_registration_args(const struct vm_call *c, const char *vmx, const char *name);
/* Checks the registered VM @vmx, and starts it if that was asked for. */
int import_finish(struct vm_call *c, const char *vmx, json_t *out);

/* ---- writer.c.  A failure is a negative errno, which every later call repeats. ---- */

struct import_writer;
/* @fd stays the caller's.  Returns NULL without memory. */
struct import_writer *import_writer_open(int fd);
int import_writer_put(struct import_writer *w, const void *data, size_t len, uint64_t offset);
/* Makes all that was put durable. */
int import_writer_sync(struct import_writer *w);
void import_writer_close(struct import_writer *w);

/* ---- proof.c ---- */

#define IMPORT_SUM_SECTOR 512u
/* The copier_sum() of data that arrives in pieces of any length.  Zeroed at first. */
struct import_sum {
	uint64_t total, sector_offset;
	char sector[IMPORT_SUM_SECTOR]; /* the last one that has arrived in parts */
};
void import_sum_add(struct import_sum *s, const char *data, size_t len, uint64_t offset);
/* Adds the first @bytes of a file. */
int import_sum_file(struct vm_call *c, int fd, uint64_t bytes, struct import_sum *s);
char *import_sum_text(const struct import_sum *s, char text[PATH_MAX]);

#endif

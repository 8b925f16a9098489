/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* An import plans from the source's small files, copies what the plan lists, and writes the .vmx last. */
#ifndef LUNETTE_IMPORT_PRIVATE_H
#define LUNETTE_IMPORT_PRIVATE_H

#include <string.h>

#include "import/import.h"

/* The snapshot of a warm import. */
#define IMPORT_SNAPSHOT "lunette-import"

/* ---- sources.  Errors go to the call. ---- */

struct import_source;
/* Gets the data in order; what it does not get is zeroes.  With @len 0, it only checks whether to go on. */
typedef int import_sink(void *ctx, const void *data, size_t len, uint64_t offset);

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
	/* These may be NULL.  The first creates or deletes IMPORT_SNAPSHOT. */
	int (*snapshot)(struct import_source *s, const json_t *vm, bool create);
	int (*shut_down)(struct import_source *s, const json_t *vm);
	void (*close)(struct import_source *s);
};

struct import_source {
	const struct import_source_ops *ops;
	struct vm_call *c;
	const char *origin; /* tells its paths from those of other sources */
	json_t *inventory;  /* "machines", each with "name", "vmx" and "state"; owned by the source */
	bool waits_for_locks;
};

/* local.c: the VM c->vmx. */
int import_open_local(struct vm_call *c, struct import_source **s);
/* The host of the arguments.  It needs libcurl, so it is in daemon/, and hv does not load that. */
extern int (*import_open_remote)(struct vm_call *c, struct import_source **s);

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
	json_t *state; /* kept in the home directory until the import is complete */
	struct hv_lock *lock;
};

struct import_plan {
	struct dict *config, *snapshots;
	/* By target: "source"; "stamp", which changes with the content, if there is one; and the flags "frozen" (a
	 * running VM does not write it), "thick" and "sesparse". */
	json_t *files;
	json_t *texts; /* the descriptors, by target */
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
/* Creates the home directory, or finds an interrupted import of the same VM in it. */
int import_claim(struct import_job *j);
/* Where the source's file @path goes. */
int import_target(struct import_job *j, const char *path, char target[PATH_MAX]);
int import_save_state(struct import_job *j);
/* Removes what only an unfinished import needs, and the directories if they are empty.  With data to resume from and
 * without @complete, only releases the lock. */
void import_release(struct import_job *j, bool complete);

/* plan.c.  Free the plan in any case. */
int import_plan(struct import_job *j, struct import_plan *p);
void import_plan_free(struct import_plan *p);
/* Adds a file that is copied as it is.  Steals @details.  *@name is how the file @user names it; mem_free() it.  Both
 * may be NULL. */
int import_add_file(struct import_job *j, struct import_plan *p, const char *path, json_t *details, const char *user,
		    char **name);

/* settings.c */
/* Adapts p->config, whose disks are planned, to this host. */
int import_adapt_settings(struct import_job *j, struct import_plan *p);
/* Removes the keys that match an extended shell pattern. */
void import_drop_keys(struct dict *d, const char *pattern);

/* copy.c */
int import_read(struct import_source *s, const char *path, void *buf, size_t len, uint64_t offset);
/* Copies what is missing of @files, and removes earlier copies that are not among @all. */
int import_copy(struct import_job *j, json_t *files, const json_t *all);

/* vm.c: imports j->vm, and sets j->vmx.  Adds "warm" and "downtime_ms" to @out. */
int import_vm(struct import_job *j, json_t *out);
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

#endif

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Off-site copies in a restic repository; see doc/format/offsite.md.  A copy is one backup of one VM, or a job's saved
 * configuration.  The copies of one set are a series.  Each call of restic loads the repository's whole index, so the
 * copies of many series share a snapshot.  Everything that takes a struct offsite runs in a worker.
 */
#ifndef LUNETTE_BACKUP_OFFSITE_H
#define LUNETTE_BACKUP_OFFSITE_H

#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>

#include "backup/private.h"
#include "backup/worker.h"

#define OFFSITE_VERSION 1
#define OFFSITE_SHARED_VERSION 2	    /* of a copy that has a directory in its snapshot */
#define OFFSITE_MAX_COPIES 64u		    /* in a snapshot */
#define OFFSITE_CALL_BYTES (256 * GIB)	    /* a call of restic that transfers this much takes no further copy */
#define OFFSITE_VIEW "/run/lunette-offsite" /* the directory in every snapshot */
#define OFFSITE_CATALOG "catalog.json"
#define OFFSITE_EARLIER_SUMS "earlier_sums" /* of a catalog: the sums for the copies of its series that have none */
#define OFFSITE_SITE_SET ".site"
#define OFFSITE_DEFAULT_TIMEOUT_S 300u
#define OFFSITE_HASH_TEXT 65
#define OFFSITE_SHORT_ID 8
#define OFFSITE_DIR_DIGITS 16
#define OFFSITE_HOST_TEXT (2 * NAME_MAX + 64)
#define OFFSITE_NAME_ARG { "name", VM_ARG_TEXT, VM_ARG_MAIN, "NAME", NULL }

/* ---- repository.c, in the host daemon ---- */

int offsite_repository_find(struct vm_call *c, const char *name, struct offsite_repository *repository);
/* Sets repository->shares, also in the settings, if all hosts can read version 2.  Other hosts then cannot join. */
void offsite_repository_upgrade(struct vm_call *c, struct offsite_repository *repository);
/* Runs @operation in a worker, as a step of @c.  @job NULL: it needs no target.  Steals @args. */
int offsite_work(struct vm_call *c, const char *operation, const struct offsite_repository *repository,
		 const struct backup_job *job, json_t *args);

/* ---- address.c ---- */

enum offsite_kind { OFFSITE_REST, OFFSITE_S3, OFFSITE_SFTP };
struct offsite_address {
	enum offsite_kind kind;
	const char *scheme; /* up to the two slashes */
	bool tls;
	char host[256];
	char port[6];	  /* "": the default */
	const char *rest; /* the part of the URL after the scheme */
	const char *path;
};
/* Also checks that the repository has the credentials which its kind needs, and no others. */
int offsite_address_parse(const struct offsite_repository *repository, struct offsite_address *address,
			  struct err *err);

/* ---- session.c ---- */

struct offsite {
	struct vm_call *c;
	struct offsite_repository repository;
	const char *name;
	uint64_t timeout_s;
	struct snap_backup_keep keep;
	json_t *options;     /* for every call of restic */
	char *url_secret;    /* as it appears in the URL that restic gets; may be NULL */
	char work[PATH_MAX]; /* for caches; "": none */
	/* restic and ssh both append their messages here, because restic can exit before it has relayed ssh's. */
	char errors[PATH_MAX];
	struct hv_lock *lock;
	bool unusable;	 /* the last call of restic has failed as the next one would */
	json_t *listing; /* the last one that listing.c has loaded */
};
/* Gets the repository from the host daemon, and puts its credentials into this process's environment. */
int offsite_open(struct vm_call *c, struct offsite *o);
/* Creates and locks the work directory in @parent. */
int offsite_work_in(struct offsite *o, const char *parent);
void offsite_close(struct offsite *o);
#define OFFSITE_AUTO __attribute__((cleanup(offsite_close)))

/* ---- view.c: files that restic reads at OFFSITE_VIEW, where only this process and its children see them ---- */

struct offsite_file {
	struct snap_export_file export; /* its name is relative to the view */
	uint64_t time;
	size_t entry; /* for the caller */
};
struct offsite_view {
	struct offsite_file *file;
	size_t n;
	uint64_t new_bytes;
	_Atomic uint64_t read_bytes;
	_Atomic bool failed;
	struct err failure;
	size_t failed_entry;
	int released; /* an eventfd; a failed read is answered only when it is set */
	struct fuse *fuse;
	pthread_t thread;
};
/* Takes v->file, which it sorts, and v->n. */
int offsite_view_mount(struct offsite_view *v, struct err *err);
/* Call this once restic can no longer save a snapshot without the file that has failed. */
void offsite_view_release(struct offsite_view *v);
void offsite_view_unmount(struct offsite_view *v);

/* ---- restic.c ---- */

struct offsite_command {
	const char *phase;
	json_t *args;		   /* is stolen */
	struct offsite_view *view; /* may be NULL */
	char **output;		   /* may be NULL; mem_free() it in any case */
};
/* -EACCES: the password is wrong; -ETIMEDOUT: no progress; -EBUSY: the repository stays locked; -ENODEV: it cannot be
 * opened.  A failure of the view is returned as it is. */
int offsite_restic(struct offsite *o, struct offsite_command command);
/* Whether the last call printed @text as an error.  restic exits with 0 after some errors. */
bool offsite_restic_said(const struct offsite *o, const char *text);
/* The errors of the last call, or NULL; mem_free() them. */
char *offsite_restic_errors(const struct offsite *o);
/* Would that error also stop the work on other VMs? */
bool offsite_is_fatal(int r);

/* ---- copies.c ---- */

struct offsite_snapshot {
	char id[OFFSITE_HASH_TEXT];
	char host[OFFSITE_HOST_TEXT];
	uint64_t number; /* orders the snapshots of version 2 */
	size_t copies;
};
/* A copy in one snapshot.  Later snapshots can have it again. */
struct offsite_copy {
	char id[OFFSITE_HASH_TEXT];
	struct offsite_snapshot snapshot;
	char dir[OFFSITE_DIR_DIGITS + 1]; /* in the snapshot; "": version 1, which has the snapshot for itself */
	char job[NAME_MAX + 1], set[NAME_MAX + 1], owner[VM_UID_TEXT];
	char vm[NAME_MAX + 1];
	char catalog_sum[OFFSITE_HASH_TEXT];
	uint64_t sequence; /* in its series */
	uint64_t follows;  /* the sequence of the last complete copy before it */
	uint64_t backup, taken_us, files;
	uint64_t bytes; /* of its files; 0: unknown */
	int32_t utc_offset_s;
	char site[VM_SITE_ID_TEXT]; /* that wrote it; "": unknown */
	uint64_t claimed_us;
	uint64_t holds_us; /* the taken_us of an earlier copy; retention keeps both while that exists */
	bool summed;	   /* as SNAP_EXPORT_SUMMED */
	bool lacking;	   /* its backup lacks a disk or a state file */
	enum snap_consistency consistency;
	bool incomplete, selected;
	enum { OFFSITE_UNEXAMINED, OFFSITE_EXAMINED, OFFSITE_UNREADABLE } examined;
};
/* Sorted by series, sequence and snapshot.  The same type holds one series, as a part of such an array. */
struct offsite_copies {
	struct offsite_copy *copy;
	size_t n;
	bool unreadable; /* restic has left out damaged snapshots */
};
int offsite_copies_load(struct offsite *o, struct offsite_copies *all);
void offsite_copies_free(struct offsite_copies *all);
#define OFFSITE_COPIES_AUTO __attribute__((cleanup(offsite_copies_free)))
/* The copies with the job, set and owner of @key. */
struct offsite_copies offsite_series(const struct offsite_copies *all, const struct offsite_copy *key);
/* Selects those with these short or complete @ids. */
int offsite_copies_select(struct offsite *o, struct offsite_copies *all, const json_t *ids);
/* The last of @copies that is the same as @copy, one of them, and is not known to be incomplete; or NULL.  That one
 * stands for the copy. */
struct offsite_copy *offsite_copy_latest(struct offsite_copies copies, const struct offsite_copy *copy);
/* The option that describes @copy in a new snapshot with that @number. */
json_t *offsite_copy_tag(const struct offsite_copy *copy, uint64_t number);
/* The path in the snapshot of @name, a file of @copy.  "" gives the copy's directory. */
char *offsite_copy_path(const struct offsite_copy *copy, const char *name, char path[PATH_MAX]);

/* ---- listing.c ---- */

/* The sizes of the files of @copy by their names, or NULL if it has none.  *@files lasts until the next call. */
int offsite_listing_load(struct offsite *o, const struct offsite_copy *copy, json_t **files);
/* Keeps the listing of a new snapshot: @dirs has such an object for the directory of each copy. */
void offsite_listing_remember(struct offsite *o, const struct offsite_snapshot *snapshot, json_t *dirs);
/* Marks those of @all in the snapshot of @copy that are incomplete.  A snapshot is read only once. */
int offsite_examine(struct offsite *o, struct offsite_copies *all, struct offsite_copy *copy);
/* Finds the newest complete copy of @series, a part of @all, or NULL. */
int offsite_series_newest(struct offsite *o, struct offsite_copies *all, struct offsite_copies series,
			  struct offsite_copy **newest);

/* ---- catalog.c ---- */

/* Sets copy->catalog_sum.  free(*text). */
int offsite_catalog_format(const json_t *catalog, struct offsite_copy *copy, char **text, struct err *err);
/* Keeps the catalog of a complete copy in the work directory, if there is space. */
void offsite_catalog_remember(const struct offsite *o, const struct offsite_copy *copy, const char *text);
bool offsite_catalog_is_remembered(const struct offsite *o, const struct offsite_copy *copy);
/* Downloads the catalogs of these copies of one snapshot together, so that loading them needs no call of restic.
 * Returns only fatal errors. */
int offsite_catalogs_download(struct offsite *o, struct offsite_copy *const *copies, size_t n);
int offsite_catalog_load(struct offsite *o, const struct offsite_copy *copy, json_t **catalog);

/* ---- download.c ---- */

/* Where the files of @copy arrive, in the work directory. */
char *offsite_download_dir(const struct offsite *o, const struct offsite_copy *copy, char path[PATH_MAX]);
void offsite_download_remove(const struct offsite *o, const struct offsite_copy *copy);
/* Removes the downloads of all copies of version 2. */
void offsite_download_clear(const struct offsite *o);
/* Adds the files of @copy that match @pattern to the set @wanted; "": all. */
void offsite_download_add(json_t *wanted, const struct offsite_copy *copy, const char *pattern);
/* Downloads @wanted from the snapshot of @copy.  -EIO: some files may be missing or damaged. */
int offsite_download(struct offsite *o, const struct offsite_copy *copy, json_t *wanted, const char *phase);

/* ---- save.c ---- */

/* A copy in a snapshot that is being saved. */
struct offsite_entry {
	struct offsite_copy *copy;
	char *catalog; /* the text for a new copy; NULL: it is taken over from the parent, without a transfer */
	const struct snap_export_file *files;
	size_t n;
};
struct offsite_saving {
	const char *phase;
	struct offsite_snapshot snapshot;		/* with its host and number */
	const char *parent;				/* the ID of a snapshot; "": none */
	struct offsite_entry entry[OFFSITE_MAX_COPIES]; /* the new copies come first */
	size_t n;
	/* Results */
	uint64_t read_bytes, sent_bytes;
	const struct offsite_entry *culprit; /* of a failure; NULL: no single one */
};
/* Saves all the copies or none.  They then name the new snapshot.  -ESTALE: the parent lacks data of the culprit. */
int offsite_save(struct offsite *o, struct offsite_saving *s);

/* ---- local.c: the target's side ---- */

struct offsite_backups {
	struct offsite_backup {
		uint32_t id;
		uint64_t taken_us;
		bool broken; /* it is damaged, or needs one that is */
		int32_t utc_offset_s;
		bool held, lacking;
		enum snap_consistency consistency;
	} *backup;
	size_t n;
	struct err problem; /* with a manifest after the last good backup; errnum 0: none */
};
int offsite_backups_load(struct vm_call *c, const char *dir, struct offsite_backups *list);
void offsite_backups_free(struct offsite_backups *list);
#define OFFSITE_BACKUPS_AUTO __attribute__((cleanup(offsite_backups_free)))
/* The newest complete copy of @backup, or NULL. */
struct offsite_copy *offsite_copy_of(struct offsite_copies series, const struct offsite_backup *backup);
/* Between the saved configuration in @dir and a catalog.  Existing files stay. */
int offsite_site_pack(const char *dir, json_t **catalog, struct err *err);
int offsite_site_unpack(const char *dir, const json_t *catalog, struct err *err);

/* ---- verify.c ---- */

/* Reads the parts of the repository that are due.  Damage is not an error, but sets the result "damage". */
int offsite_verify_due(struct offsite *o);

/* ---- retention.c ---- */

bool offsite_has_rules(const struct snap_backup_keep *keep);
/* Selects the copies that no rule keeps.  Those dated after @trusted_us stay.  The last one must be complete. */
void offsite_select_expired(struct offsite_copies series, const struct snap_backup_keep *keep, uint64_t trusted_us);

/* ---- remove.c ---- */

/* Removes the selected copies, and sets the result "removed".  To free space, it moves up to @repack_bytes. */
int offsite_remove_selected(struct offsite *o, struct offsite_copies *all, uint64_t repack_bytes);

#endif

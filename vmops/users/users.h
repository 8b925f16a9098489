/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Who uses this?  Each operation that moves, replaces or removes a thing asks before its first change.  The layers
 * that store references register a finder.  Included by vmops.h.
 */
#ifndef LUNETTE_VMOPS_USERS_H
#define LUNETTE_VMOPS_USERS_H

#include <jansson.h>

struct err;
struct vm_call;
struct vm_datastores;
struct vm_env;
struct vm_registry;

enum vm_thing_kind {
	VM_THING_FILES,
	VM_THING_DATASTORE, /* a volume as it is mounted */
	VM_THING_VOLUME,    /* a volume on its LUN, which the datastores of any host can use */
	VM_THING_NETWORK,
	VM_THING_HOST,
};

struct vm_thing {
	enum vm_thing_kind kind;
	const char *id;		/* of a volume or a host */
	const char *name;	/* of a network or a host */
	const char *mountpoint; /* of a datastore */
	bool everywhere;	/* of a datastore: all hosts are to lose it, not only this one */
	json_t *paths;		/* of files: its keys are real paths.  A directory comes with all that is in it. */
};

/* One use.  A VM has an entry for each of its files among the thing's paths. */
struct vm_user {
	json_t *json;		 /* for the codec; NULL */
	const char *noun, *name; /* such as "backup target" and "nas" */
	const char *remedy;	 /* how the use is ended; may be NULL */
	const char *path;	 /* the file or directory that it uses; may be NULL */
	bool essential;		 /* no option overrides it */
	/* The rest is for VMs. */
	const char *vmx;
	const char *uid; /* NULL if it is not registered, or if a host of release 0.4 has reported it */
	bool running;
	bool registered;  /* and not waiting for the upload of its disks */
	bool borrowed;	  /* the file is part of the parent of this linked clone */
	bool medium;	  /* the file is a CD or floppy image */
	bool dispensable; /* the VM starts without the file, and loses no data */
};

struct vm_users {
	struct vm_user *user;
	size_t n;
	bool out_of_memory;
};
void vm_users_free(struct vm_users *users);
#define VM_USERS_AUTO __attribute__((cleanup(vm_users_free)))

/* Appends the users of @thing, other than the VM c->vmx, to @users.  Never waits for an unavailable datastore. */
int vm_users_find(struct vm_call *c, const struct vm_thing *thing, struct vm_users *users);
/* Fails unless @users is empty.  The message begins with @format, such as "cannot remove host %s", names the users and
 * ends with their remedies. */
int vm_users_refuse(struct vm_call *c, const struct vm_users *users, const char *format, ...)
	__attribute__((format(printf, 3, 4)));
/* Finds and refuses in one step.  With the argument "force", only essential users count.  @what is for the message. */
int vm_thing_check_unused(struct vm_call *c, const struct vm_thing *thing, const char *what);
#define VM_FORCE_REMOVAL \
	{ "force", VM_ARG_FLAG, 0, NULL, "remove it even if it has users, as after the loss of its LUN" }
/* Returns the users as text, such as "VM db (running), backup job nightly".  A long list ends with a count. */
char *vm_users_text(const struct vm_users *users, char *text, size_t size);
/* Drops the users for which @counts returns false. */
void vm_users_filter(struct vm_users *users, bool (*counts)(const struct vm_user *user, const void *ctx),
		     const void *ctx);

/* ---- files.c ---- */

/* Adds @path and all below it to @paths, the contents of a directory first.  Does not follow symbolic links. */
int vm_paths_collect(json_t *paths, const char *path, struct err *err);

enum vm_file_change {
	VM_FILES_REPLACE,
	VM_FILES_REMOVE,
	VM_FILES_MOVE,
};
/* Refuses a change to @paths, as in struct vm_thing, if they have a user or another program has one open.  A VM that is
 * off and not registered does not protect its images, its files against a replacement, or its whole directory. */
int vm_files_check_unused(struct vm_call *c, json_t *paths, enum vm_file_change change);
/* For files that c->vmx is about to take away: refuses if another VM has one attached.  The storage code keeps the
 * parents of linked clones by itself.  The message has @what before the file's path. */
int vm_files_check_unshared(struct vm_call *c, json_t *paths, const char *what);
/* For the disks of c->vmx that a snapshot is about to make read-only: refuses if another VM has one attached. */
int vm_disks_check_snapshot(struct vm_call *c, json_t *paths);
/* Fails if a program on any host has @path open in a way that keeps it from being deleted. */
int vm_file_check_closed(const char *path, struct err *err);

/* ---- remembered.c: what each registered VM was last known to use outside its directory ---- */

/* Returns the record of a VM: "files" has "borrowed" and "medium" for each path, and the keys of "networks" are
 * names.  An empty member is omitted. */
json_t *vm_uses_recall(const struct vm_env *env, const char *uid);
/* Replaces the record.  Returns whether it has changed, and writes only then. */
bool vm_uses_remember(const struct vm_env *env, const char *uid, const json_t *uses);
/* The same with what the files of @vmx say.  Keeps the record if they cannot be read.  @uid may be NULL. */
bool vm_uses_update(struct vm_call *c, const struct vm_datastores *datastores, const char *uid, const char *vmx);
/* Returns a record with the drives and NICs in a row of "list", or NULL if the row does not describe them. */
json_t *vm_uses_of_row(const json_t *row);
/* Does a record have one of @paths, other than as the parent of a linked clone?  Reads no datastore. */
bool vm_uses_have_attached(const struct vm_env *env, json_t *paths);
/* Removes the records of the VMs that are not in @now.  @before may be NULL. */
void vm_uses_forget_removed(const struct vm_env *env, const struct vm_registry *before, const struct vm_registry *now);

/* ---- for finders ---- */

/* Adds the users that one layer knows.  It ignores the kinds of things that it does not refer to. */
typedef int vm_user_finder(struct vm_call *c, const struct vm_thing *thing, struct vm_users *users);
/* In vms.c.  It is always asked, and first. */
vm_user_finder vm_find_using_vms;
void vm_users_register(vm_user_finder *finder);
#define VM_REGISTER_USERS(finder)                                        \
	static void __attribute__((constructor)) register_##finder(void) \
	{                                                                \
		vm_users_register(finder);                               \
	}

/* Copies the strings of @user. */
void vm_users_add(struct vm_users *users, const struct vm_user *user);
/* Is @path the directory @dir, or below it?  Either may be NULL. */
bool vm_path_is_within(const char *path, const char *dir);
/* Is @path one of the files of @thing, or on its datastore?  @path may be NULL. */
bool vm_thing_has(const struct vm_thing *thing, const char *path);
/* Returns a path of @thing that is the directory @dir or lies in it, or NULL.  @dir may be NULL. */
const char *vm_thing_within(const struct vm_thing *thing, const char *dir);

#endif

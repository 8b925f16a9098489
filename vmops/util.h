/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Helpers for code that implements operations.  Included by vmops.h. */
#ifndef LUNETTE_VMOPS_UTIL_H
#define LUNETTE_VMOPS_UTIL_H

#include <limits.h>

#include "common/checked.h"
#include "common/mem.h"
#include "common/process.h"
#include "common/str.h"
#include "hv-core/hv-core.h"
#include "mount/mount.h"

#define NS_PER_S 1000000000ull

static inline void machine_free_p(struct hv_machine **m)
{
	hv_machine_free(*m);
}

static inline void dict_free_p(struct dict **d)
{
	dict_free(*d);
}

static inline void ctl_close_p(struct ctl_client **c)
{
	ctl_close(*c);
}

static inline void lock_release_p(struct hv_lock **lock)
{
	hv_lock_release(*lock);
}

#define LOCK_AUTO __attribute__((cleanup(lock_release_p)))
#define MACHINE_AUTO __attribute__((cleanup(machine_free_p)))
#define DICT_AUTO __attribute__((cleanup(dict_free_p)))
#define CTL_AUTO __attribute__((cleanup(ctl_close_p)))

/* ---- config.c.  A settings object maps .vmx keys to strings, or to null to remove the key. ---- */

void settings_set(json_t *settings, const char *prefix, const char *key, const char *value);
void settings_number(json_t *settings, const char *key, uint64_t value);
/* Removes every key of @config that starts with @prefix. */
void settings_remove(json_t *settings, const struct dict *config, const char *prefix);
/* Gives the VM a new generation ID if it has one. */
void settings_new_genid(json_t *settings, const struct dict *config);
int settings_apply(const json_t *settings, struct dict *config, struct err *err);
/* Changes the file atomically. */
int settings_save(const json_t *settings, struct snap_store *store, const char *vmx, struct err *err);
/* Sets or, if @value is NULL, removes one key in the file. */
int config_set(struct snap_store *store, const char *vmx, const char *key, const char *value, struct err *err);
/* How @vmx names @path so that every host finds it; mem_free() it. */
char *config_file_name(struct snap_store *store, const char *vmx, const char *path);

/* ---- files.c ---- */

/* Formats a path.  One that is too long becomes empty, so that using it fails. */
char *path_format(char path[PATH_MAX], const char *fmt, ...) __attribute__((format(printf, 2, 3)));
/* The path of @name in the directory of @file. */
char *path_beside(char path[PATH_MAX], const char *file, const char *name);
/* The path of a VM's file with @suffix, or of the copy that belongs to snapshot @id if that is not 0. */
char *vm_file(char path[PATH_MAX], const char *vmx, uint32_t id, const char *suffix);
/* A VM's name, shortened and with underscores as needed to be the name of its directory and files. */
char *vm_file_stem(const char *name, char stem[PATH_MAX]);
bool same_directory(const char *a, const char *b);
/* The sorted names in @dir, without "." and "..".  NULL with errno set on failure. */
json_t *list_directory(const char *dir);
/* Copies a file with its holes, owner and mode.  @to is replaced atomically. */
int copy_file(const char *from, const char *to, const struct progress *progress, struct err *err);
/* Copies the UEFI variables and TPM state that exist.  The ids are as for vm_file(). */
int copy_firmware_state(const char *from, uint32_t from_id, const char *to, uint32_t to_id, struct err *err);
/* Is @name, in the directory of @vmx, one of the VM's files other than its configuration and disks? */
bool is_vm_file(const char *vmx, const char *name);
/* Removes the saved state @name unless it belongs to a snapshot or to VMware. */
void remove_suspend_file(const char *vmx, const char *name);
/* Reads the start of a small file such as those in /proc; empty on failure. */
char *read_text(const char *path, char *text, size_t size);
/* Returns the last @max_bytes of a text file as a string, with question marks for bytes that are not valid. */
json_t *read_tail(const char *path, size_t max_bytes);
/* Resolves the symbolic links in the part of @path that exists.  Returns NULL for a link that leads nowhere. */
char *path_resolve_existing(const char *path, char real[PATH_MAX]);

/* ---- json_file.c ---- */

/* Reads an object whose member "version" must be @version. */
int vm_json_read(const char *path, unsigned version, json_t **content, struct err *err);
/* Replaces the file atomically and durably. */
int vm_json_write(const char *path, const json_t *content, struct err *err);
/* Appends a line durably.  A log of more than @max_bytes becomes PATH.1.  The caller serializes calls. */
int vm_log_append(const char *path, const json_t *record, uint64_t max_bytes, struct err *err);
/* Returns the last @keep records of both files, without damaged lines. */
json_t *vm_log_read(const char *path, size_t keep);

/* ---- base64.c: both return a string, or NULL. ---- */

json_t *base64_encode(const void *data, size_t len);
/* The result may hold any bytes. */
json_t *base64_decode(const char *text);

/* ---- privileges.c ---- */

/* Makes the process unprivileged, with @empty_dir as its root directory. */
int vm_drop_privileges(const char *empty_dir, struct err *err);

/* ---- parallel.c ---- */

/* Calls @run for each element of @items, in up to @threads threads, and waits for them. */
void vm_for_each_parallel(json_t *items, size_t threads, void (*run)(json_t *item, void *ctx), void *ctx);

#endif

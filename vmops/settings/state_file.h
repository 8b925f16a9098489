/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Files in the state directory that a member of a cluster must be able to change while its system disk is full.  Such
 * a change waits in the control directory, which is in memory.  After a reboot the host catches up from the cluster.
 */
#ifndef LUNETTE_VMOPS_STATE_FILE_H
#define LUNETTE_VMOPS_STATE_FILE_H

#include <jansson.h>
#include <stdint.h>

#include "common/err.h"

struct vm_env;

/* Opens the current content for reading, as open(2) does. */
int vm_state_file_open(const struct vm_env *env, const char *name);
int vm_state_file_read(const struct vm_env *env, const char *name, unsigned version, json_t **content, struct err *err);
/* The caller serializes changes. */
int vm_state_file_write(const struct vm_env *env, const char *name, const json_t *content, struct err *err);
void vm_state_file_remove(const struct vm_env *env, const char *name);
bool vm_state_file_is_unsaved(const struct vm_env *env, const char *name);

#define VM_STATE_DISK_PERCENT 90u
struct vm_state_disk {
	uint64_t free_bytes;
	unsigned used_percent;
	bool low;     /* at least @percent of it is used, and less than 1 GiB is free */
	bool failing; /* settings cannot be saved */
};
/* Returns false if there is no state directory. */
bool vm_state_disk_examine(const struct vm_env *env, unsigned percent, struct vm_state_disk *disk);

#endif

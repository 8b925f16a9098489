/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The files of a mounted volume that are exported as disks over vhost-user. */
#ifndef LUNETTE_MOUNT_EXPORTS_H
#define LUNETTE_MOUNT_EXPORTS_H

#include "virtio/virtio.h"
#include "mount/private.h"

struct exports;
int exports_new(struct mnt *m, struct exports **e, struct err *err);
/* Ends them all.  NULL is allowed. */
void exports_end(struct exports *e);
/* Is it a machine's disk, which nobody else may open?  m->mtx is held. */
bool exports_has(const struct exports *e, uint32_t id);
struct export;
/* Where the .vmx is that names a disk: "" beside it; elsewhere: not on the volume, a path of this machine.  served: the machine
 * runs, so that a disk of it that isn't exported here is in use by somebody else, and isn't even opened. */
struct exports_vmx { char path[ARG_PATH_MAX]; bool elsewhere, served; };
int exports_vmx_of(const json_t *args, struct exports_vmx *vmx, struct err *err);
struct exports_use { struct export *x; struct vdisk *disk; const struct progress *progress; bool in_use; };
/*
 * The disk whose descriptor is @path, as it was exported or as it is now, to be changed.  One that isn't exported
 * is opened and can't be exported meanwhile.  It stays until exports_unuse();
 * *told tells @progress, and stops when the export is to end.  -EBUSY: it shares a file with an exported disk, or is
 * open through the mount.
 */
int exports_use(struct exports *e, const char *path, const struct exports_vmx *vmx, const struct progress *progress,
		struct exports_use *use, struct progress *told, struct err *err);
bool exports_is_ending(const struct exports_use *use);
void exports_unuse(struct exports *e, struct exports_use *use);
/* For verbs: -EBUSY if it is a machine's disk, with @path in the message. */
int exports_check(const struct verb_env *env, const struct vmfs_inode *inode, const char *path,
		  struct err *err);

#endif

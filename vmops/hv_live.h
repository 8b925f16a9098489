/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Disks of a machine that runs are changed by the process of the volume that they lie on. */
#ifndef LUNETTE_TOOLS_HV_LIVE_H
#define LUNETTE_TOOLS_HV_LIVE_H

#include "mount/mount.h"
#include "snapshot/snapshot.h"

struct hv_live {
	struct ctl_client *c;           /* of the volume that the .vmx lies on */
	const char *const *control_dirs;
	const struct progress *progress;
	char *vmx, *real;               /* on the volume; on this host */
	struct snap_store *store;       /* the caller's, as the next one, once it's open */
	struct snap_vm *vm;
	bool runs;                      /* likewise */
	struct snap_vm_ops ops;
	uint64_t paused_us;             /* requests waited; the longest of several times */
};
/* @vmx: real.  -ENOENT: it lies on no volume that is mounted here.  hv_live_close() in any case. */
int hv_live_open(struct hv_live *l, const char *const *control_dirs, const char *vmx, struct err *err);
/* Fails unless the disk at @path is on a mounted datastore, where it can be changed while the VM runs. */
int hv_live_check_disk(const struct hv_live *l, const char *path, struct err *err);
/* Moves the disk at @path into @dir, a directory of this host, while the VM runs. */
int hv_live_move(struct hv_live *l, const char *path, const char *dir, struct err *err);
/* True only if CBT shows that the disk at @path has not changed since the change ID @since. */
bool hv_live_is_unchanged(const struct hv_live *l, const char *path, const char *since);
/* Do all its disks lie on that volume? */
bool hv_live_has_all(const struct hv_live *l);
/* With l->vm: are disks of it in use?  That a lock isn't held says little: it is gone with the process of a volume. */
bool hv_live_runs(const struct hv_live *l);
void hv_live_close(struct hv_live *l);

/* Nobody runs the machine of @vmx, an absolute path: disks of it that are still served, to nobody, aren't any more. */
void hv_live_forget(const char *const *control_dirs, const char *vmx);

#endif

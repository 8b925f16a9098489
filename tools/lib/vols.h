/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Which volumes are in view: extents that were seen, put together. */
#ifndef LUNETTE_TOOLS_VOLS_H
#define LUNETTE_TOOLS_VOLS_H

#include "vmfs/lvm/discover.h"

enum vol_other {
	VOL_COPY,                       /* of one of the extents */
	VOL_PATH,                       /* another path to one of the extents' LUNs */
	VOL_STALE,                      /* an extent that missed a change of the volume */
};
struct vol {
	const struct vmfs_sighting *ext[LVM_MAX_DEVS];  /* by their units */
	int n;
	struct {
		const struct vmfs_sighting *s;
		enum vol_other kind;
	} other[64];
	int nother;
	const struct vmfs_desc *desc;   /* NULL: the head is missing, or not readable */
	bool copies;                    /* in view, or it is one itself */
	/* for opening it */
	const char *paths[LVM_MAX_DEVS];
	struct vmfs_place places[LVM_MAX_DEVS];
};
struct vols {
	struct vmfs_sightings s;
	struct vol *v;
	int n;
};
/* Look on @paths, files, devices or directories; none: on all block devices.  What can't be read is
 * told to @complain; returns 0, -ENOMEM, or the first error of a path. */
int vols_find(struct vols *v, char *const *paths, int n, const char *root,
	      void (*complain)(void *ctx, const char *msg), void *ctx, struct err *err);
/* The same, but @paths are read from end to end, whatever their partition tables say. */
int vols_scan(struct vols *v, char *const *paths, int n, const char *root, const struct progress *progress,
	      struct err *err);
void vols_fini(struct vols *v);
/* A source that opens @vol, without looking any further. */
struct vmfs_source vol_source(const struct vol *vol, unsigned flags, const char *root);
/* "VMFS-5.81"; "" without a descriptor. */
void vol_version(const struct vol *vol, char text[24]);

#endif

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Finding volumes: which of the devices and images in view hold extents of which volume, and opening
 * a volume given one of them.  Source: format/lvm.md 1, 2.2, 2.7.
 */
#ifndef LUNETTE_VMFS_DISCOVER_H
#define LUNETTE_VMFS_DISCOVER_H

#include <stdbool.h>
#include <stddef.h>

#include "blockio/blockio.h"
#include "common/err.h"
#include "common/progress.h"
#include "vmfs/ondisk/fmt_fs.h"
#include "vmfs/ondisk/disk_id.h"
#include "vmfs/lvm/volume.h"

/* ---- what there is ---- */

/* An extent that was seen.  Nothing is held open. */
struct vmfs_sighting {
	char *path;
	struct bio_identity id;
	struct vmfs_member m;           /* without its device */
	bool have_desc;                 /* the head extent of a volume that is readable so far */
	struct vmfs_desc desc;
	uint64_t disk_bytes;
	int error;                      /* negative errno: damaged; @cause and @why say how */
	enum err_cause cause;
	char *why;
};
struct vmfs_sightings {
	struct vmfs_sighting *v;
	size_t n, cap;
	bool lost_tables;               /* also add what vmfs_member_find_lost() finds */
};
/* Add what lies on @path, an image file or a block device; -EUCLEAN (BAD_MAGIC): nothing;
 * -EOPNOTSUPP: it is no raw disk.  The same place seen before is not added again.
 * @root: of dev/, proc/ and sys/, "" or that of a test. */
int vmfs_scan_path(struct vmfs_sightings *s, const char *path, const struct vmfs_place *place,
		   const char *root, struct err *err);
/* Search all of @path, add every extent that is not in a virtual disk, and set m.foreign of each. */
int vmfs_scan_headers(struct vmfs_sightings *s, const char *path, const char *root, const struct progress *progress,
		      struct err *err);
/* Add what lies on the files in @dir that are big enough. */
int vmfs_scan_dir(struct vmfs_sightings *s, const char *dir, const struct vmfs_place *place,
		  const char *root, struct err *err);
/* Add what lies on this machine's block devices: each disk through its uppermost multipath map. */
int vmfs_scan_devices(struct vmfs_sightings *s, const char *root, struct err *err);
/* Add what lies where @dev's other extents can be: on the block devices, or beside an image.  Not for a URL. */
int vmfs_scan_neighbors(struct vmfs_sightings *s, struct bio_dev *dev, const char *root, struct err *err);
void vmfs_sightings_fini(struct vmfs_sightings *s);

/* Do they say they are extents of one volume?  (Copies of an extent do, too.) */
bool vmfs_same_volume(const struct vmfs_sighting *a, const struct vmfs_sighting *b);
/* The same extent twice, on disks that are known to be different? */
bool vmfs_is_copy(const struct vmfs_sighting *a, const struct vmfs_sighting *b);
/* Was its LVM written for another LUN than that which it lies on?  @was and @is say which. */
bool vmfs_identity_differs(const struct vmfs_sighting *s, char was[128], char is[128]);

/* Is one of them known to be on the disk that it was written for, and the other one known to be a copy? */
bool vmfs_mixes_with_copy(const struct vmfs_sighting *a, const struct vmfs_sighting *b);
/* Would the two be opened together, as different extents of one volume? */
bool vmfs_is_other_extent(const struct vmfs_sighting *a, const struct vmfs_sighting *b);
/* Is @s an extent of @vol, and not known to be a copy of one? */
bool vmfs_has_extent(struct vmfs_volume *vol, const struct vmfs_sighting *s, const char *root);

/* The block device that is the LUN with this identity: the uppermost multipath map, or any path.
 * Fails if two disks have the identity. */
int vmfs_find_lun(const struct lvm_scsi_id *id, const char *root, char *path, size_t size,
		  struct err *err);

/* ---- a volume, given some of it ---- */

enum vmfs_source_flags {
	VMFS_SOURCE_WRITE = 1u << 0,    /* open the devices for writing */
	VMFS_SOURCE_PARTIAL = 1u << 1,  /* extents may be missing (VMFS_VOLUME_PARTIAL) */
	VMFS_SOURCE_FORCE = 1u << 2,    /* a copy of a LUN may be written */
	VMFS_SOURCE_PEEK = 1u << 3,     /* only to see which volume it is: don't look for copies */
	VMFS_SOURCE_VOLATILE_PR = 1u << 4,      /* BIO_OPEN_VOLATILE_PR */
	VMFS_SOURCE_NO_CAW = 1u << 5,   /* BIO_OPEN_NO_CAW */
	VMFS_SOURCE_LOST_TABLES = 1u << 6,      /* extents may have lost their partition tables */
	VMFS_SOURCE_WRITE_BACK = 1u << 7,       /* BIO_OPEN_WRITE_BACK */
	VMFS_SOURCE_LATE_WRITES = 1u << 8,      /* BIO_OPEN_LATE_WRITES */
	VMFS_SOURCE_SALVAGE = 1u << 9,  /* read through the rescue view (fsck/fsck.h) */
	VMFS_SOURCE_SCAN = 1u << 10,    /* which searches the whole volume for lost files */
	VMFS_SOURCE_NO_SEARCH = 1u << 11,       /* the caller searches the devices for overlapping volumes */
};
/* Of them, how devices are opened: enum bio_open_flags. */
unsigned vmfs_source_bio_flags(unsigned flags);
struct vmfs_source {
	const char *const *paths;       /* at least one */
	int npaths;
	struct vmfs_place place;        /* on each of them; tried first on files beside them, too */
	const struct vmfs_place *places;        /* NULL, or one for each path, instead */
	unsigned flags;                 /* enum vmfs_source_flags */
	const char *root;               /* NULL: "" */
	const char *mapfiles[LVM_MAX_DEVS];     /* for the rescue view: ddrescue's map of each path, or NULL */
	const struct progress *progress;        /* while that view is built; may be NULL */
};
/*
 * Open the volume that the paths are extents of.  Extents that are not among them are looked for:
 * beside image files, and on the block devices.  A volume with a copy of itself in view, or whose LVM
 * was written for another LUN, can't be written (REFUSED, by vmfs_volume_check_writable()) unless
 * forced; a warning is logged in any case.  Errors as those of vmfs_volume_open_members(), and
 * INVALID: several volumes on one disk; REFUSED: an extent that must be looked for was found twice.
 */
int vmfs_source_open(const struct vmfs_source *src, struct vmfs_volume **vol, struct err *err);

#endif

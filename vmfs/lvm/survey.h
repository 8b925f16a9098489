/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The survey of a device: its partitions, its VMFS extents, what was created over them, and whether their data is in
 * place.  VMFS has no checksums of file data, so this is the only evidence that such data is wrong.
 */
#ifndef LUNETTE_VMFS_SURVEY_H
#define LUNETTE_VMFS_SURVEY_H

#include "common/copy/ranges.h"
#include "common/progress.h"
#include "vmfs/lvm/volume.h"

/* How much of a device is searched without --scan. */
#define VMFS_SURVEY_NEAR_BYTES ((uint64_t)4 << 30)

struct vmfs_survey_extent {
	uint64_t off, end; /* bytes of the device */
	uint64_t time_us;  /* when it was created or last expanded */
};

struct vmfs_survey {
	struct bio_dev *dev;
	struct bio_partition parts[VMFS_MAX_PARTITIONS];
	int nparts;
	bool from_backup; /* the table is lost, and these partitions are from a surviving GPT */
	struct vmfs_survey_extent extents[VMFS_MAX_PARTITIONS];
	int nextents;
};

/* Reads the partition table.  @use_backup: or else a surviving GPT. */
void vmfs_survey_begin(struct vmfs_survey *s, struct bio_dev *dev, bool use_backup);
/* Whether @off is the start of the device or of a partition. */
bool vmfs_survey_lists(const struct vmfs_survey *s, uint64_t off);
/* Adds the extent that starts at @off, if its LVM header or its volume descriptor survives. */
void vmfs_survey_add(struct vmfs_survey *s, uint64_t off);
/*
 * Adds the volumes between two device offsets, except those in virtual disks.  Reads 4 KiB of each MiB, so @from must
 * have the same alignment as the volume that may hold such disks.
 */
int vmfs_survey_search(struct vmfs_survey *s, uint64_t from, uint64_t to, const struct progress *progress,
		       struct err *err);
/* Leaves out the partition that starts at @except_off. */
struct vmfs_suspects vmfs_survey_suspects(const struct vmfs_survey *s, uint64_t except_off);
void vmfs_survey_warn_of_suspects(const struct vmfs_survey *s, uint64_t except_off);
/*
 * Finds the newer volumes, the partitions, and the file systems written since Unix time @since_s that overlap @m.
 * @searched: neither the partition table nor the user has said where @m is.
 */
bool vmfs_survey_find_foreign(struct vmfs_survey *s, const struct vmfs_member *m, bool searched, uint64_t since_s,
			      struct vmfs_foreign *f);
/* Fills m->foreign for vmfs_volume_open_members().  @may_search: for other volumes, if @m has no partition. */
void vmfs_survey_member(struct vmfs_survey *s, struct vmfs_member *m, bool may_search);

/* ---- displaced data: heartbeat slots and locks record their own volume offsets ---- */

#define VMFS_DISPLACED_ADVICE "if it is a RAID set, check the member order and the chunk size"

/* Sectors that should hold such a structure.  Empty if zeroed. */
struct vmfs_placement {
	struct ranges missing; /* volume offsets of those that do not */
	struct ranges strays;  /* numbers of the 4 KiB blocks in which one holds a structure of another offset */
	uint64_t found_voff, own_voff; /* an example */
	bool header_lost;	       /* from the caller: the header of a resource file was invalid too */
	bool moved_by_chunks;	       /* a missing structure was found a whole number of RAID chunks away */
	bool nomem;
};

/* Whether @sector is a heartbeat slot or a lock.  *@voff is the offset that it records. */
bool vmfs_sector_records_offset(const uint8_t *sector, uint64_t *voff);
/* @sector was read from @voff, where a heartbeat slot or a lock belongs. */
void vmfs_placement_note(struct vmfs_placement *p, const uint8_t *sector, uint64_t voff);
/* Reads and notes the locks of the system files, for a caller that could not load those. */
void vmfs_placement_note_system_files(struct vmfs_placement *p, struct vmfs_volume *vol, const struct vmfs_geom *g);
/* -EUCLEAN: the data is displaced.  Reads only if several structures are missing, to look for them nearby. */
int vmfs_placement_check(struct vmfs_placement *p, struct vmfs_volume *vol, struct err *err);
/* Whether the volume descriptor is invalid at its own offset and valid nearby, which also proves displacement. */
bool vmfs_placement_descriptor_moved(struct vmfs_volume *vol);
void vmfs_placement_free(struct vmfs_placement *p);
#define VMFS_PLACEMENT_AUTO __attribute__((cleanup(vmfs_placement_free)))

#endif

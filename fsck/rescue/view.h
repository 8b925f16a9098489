/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The rescue view.  Private to fsck/.
 *
 * Headers and system files are repaired on an overlay as far as possible, and the journals are replayed there.  The
 * files that can then be found go into a catalog, which needs no bitmaps, locks or hash tables.  Errors are sticky, as
 * in a repair.
 */
#ifndef LUNETTE_FSCK_VIEW_H
#define LUNETTE_FSCK_VIEW_H

#include <pthread.h>

#include "fsck/repair/repair.h"
#include "vmfs/fs/rescue/catalog.h"

struct view_params {
	bool scan, counts_deleted;
	bool accepts_live_hosts; /* they make every file doubtful, instead of being an error */
	const struct progress *progress;
};

/* The heartbeats as they were when the view was built. */
struct view_watch {
	struct bio_dev *dev; /* the first device without repairs; bad sectors read as zeroes */
	uint8_t *slots;
	pthread_mutex_t mutex; /* protects the rest */
	uint64_t checked_ns;
	bool changed;
};

struct view {
	struct vmfs_catalog catalog; /* must be the first member */
	struct view_params params;
	struct repair rp;
	struct fsck_repair_params repair_params;
	struct fsck_result result;
	struct fsck_devices owned;   /* closed with the view */
	struct fsck_devices failing; /* bio_failing_open() of each device */
	int ndevices;		     /* those from failing.count on are not part of the volume */
	bool building;		     /* bad sectors read as zeroes */
	struct view_watch watch;

	/* Only used while it is built.  The ranges are volume offsets. */
	struct ranges doubtful;	      /* heartbeat slots and file descriptors whose journal is incomplete */
	struct ranges assumed;	      /* on an extent whose position is not recorded any more */
	struct ranges pointer_blocks; /* that a scan has found, and no file has claimed yet */
	struct bitmap claimed;	      /* after a scan: the file blocks of the files */
	uint32_t invented_ids;
};

static inline struct view *view_of(struct vmfs_catalog *catalog)
{
	return (struct view *)catalog;
}

/* view.c: @devs stay the caller's. */
int view_open(const struct fsck_devices *devs, const struct view_params *params, struct vmfs_fs **fs, struct err *err);
/* Shortens *@len to bytes that are alike.  Returns why they cannot be read, or NULL. */
const char *view_why_unreadable(struct view *v, uint64_t voff, uint64_t *len);
bool view_is_readable(struct view *v, uint64_t voff, uint64_t len);

/* view_extents.c: before and after repair_open_volume(). */
void view_set_aside_extents(struct view *v);
void view_restore_extents(struct view *v);

/* view_hosts.c */
void view_watch_hosts(struct view *v);
int view_check_hosts(struct vmfs_catalog *catalog, struct err *err);
void view_replay_esxi(struct view *v);
/* Whether a host whose journal is incomplete was writing to @f. */
bool view_was_being_written(struct view *v, const struct repair_file *f);

/* view_files.c: fills and sorts the catalog, without names. */
void view_find_files(struct view *v);
/* Adds a file without a descriptor.  NULL: no memory.  Earlier pointers into the catalog become invalid. */
struct vmfs_catalog_file *view_invent_file(struct view *v, enum vmfs_fd_type type);

/* view_map.c: fills the extents of @file, and lists what is lost of them. */
void view_map_file(struct view *v, struct vmfs_catalog_file *file, struct repair_file *f);
void view_map_pointer_block(struct view *v, uint64_t voff);
/* Whether the data could be a pointer block of a virtual disk. */
bool view_is_pointer_block(struct view *v, const uint8_t *entries, uint64_t voff);

/* view_tree.c: gives each file a path. */
void view_build_tree(struct view *v);
/* The reason of a loss that concerns only a name. */
extern const char view_lost_name[];
/* Invented IDs start here.  They have the form of a descriptor's address, with a resource number from 768 on. */
#define VIEW_LOST_FOUND_ID 0xc0000004u
#define VIEW_ID_STEP 64u

#endif

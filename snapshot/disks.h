/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Virtual disks, their chains and their changed blocks.  Part of snapshot.h. */
#ifndef LUNETTE_SNAPSHOT_DISKS_H
#define LUNETTE_SNAPSHOT_DISKS_H

#include "snapshot/stores.h"

/* ---- disks ---- */

enum snap_format {
	SNAP_F_THIN,
	SNAP_F_ZEROEDTHICK,
	SNAP_F_EAGERZEROEDTHICK, /* flat, as on ESX */
	SNAP_F_MONO_SPARSE,
	SNAP_F_MONO_FLAT,
	SNAP_F_2GB_SPARSE,
	SNAP_F_2GB_FLAT,
	SNAP_F_STREAM,
	SNAP_F_COWD,
	SNAP_F_SESPARSE, /* children */
};
const char *snap_format_to_str(enum snap_format f);	      /* "zeroedthick" */
int snap_format_parse(const char *text, enum snap_format *f); /* 0, -EINVAL */

/* The format of an image file, as qemu-img names it, by its extension or its header.  NULL: raw or unknown. */
const char *snap_image_format_by_name(const char *path);
const char *snap_image_format_by_content(const char *path);

struct snap_create_params {
	uint64_t bytes;
	enum snap_format format;
	const char *adapter; /* NULL: "lsilogic" */
	const char *uuid;    /* its name in SCSI, as another disk's descriptor has it; NULL: a new one */
	const struct progress *progress;
	const char *sector_size; /* the value of SNAP_KEY_SECTOR_SIZE; NULL: none */
	bool claimed;		 /* another process has claimed the space */
};
/* Make an empty disk.  Durable on return; on failure nothing is left.  STREAM can't be made empty. */
int snap_disk_create(struct snap_store *s, const char *path, const struct snap_create_params *p, struct err *err);

struct snap_rdm_params {
	const char *device;  /* a LUN of this machine */
	bool physical;	     /* its machine may send it any command; no snapshots */
	const char *adapter; /* NULL: "lsilogic" */
};
/* A disk that is a LUN.  On volumes only. */
int snap_disk_create_rdm(struct snap_store *s, const char *path, const struct snap_rdm_params *p, struct err *err);
/* Is the disk one?  *map: the file that stands for the LUN, mem_free(); NULL: it's none. */
int snap_disk_is_rdm(struct snap_store *s, const char *path, char **map, bool *physical, struct err *err);

struct snap_disk; /* an open disk: a link with all that is below it */
/* Reading a file fails with ESTALE if another host replaces it meanwhile.  Whole files are then read again. */
#define SNAP_STALE_TRIES 10u
#define SNAP_MAX_LINKS 256     /* a base disk and 255 delta disks */
#define SNAP_ESXI_MAX_LINKS 32 /* ESXi 7 and 8 refuse the 32nd snapshot */
#define SNAP_MAX_BYTES ((uint64_t)62 << 40)

enum snap_open_flags {
	SNAP_OPEN_WRITE = 1u << 0, /* contents of the top link may change */
	SNAP_OPEN_ALONE = 1u << 1, /* this link only, without its parents: reads as zeroes there */
	SNAP_OPEN_UNCLEAN =
		1u << 2, /* read seSparse files with a pending journal; their newest writes may be missing */
	SNAP_OPEN_SALVAGE = 1u << 3,	 /* read around damage; snap_disk_losses() lists what is affected */
	SNAP_OPEN_READ_ERRORS = 1u << 4, /* with SALVAGE: data that turns out to be unreadable is still an error */
	SNAP_OPEN_SEQUENTIAL = 1u << 5,	 /* access is in ascending order, so little metadata needs to stay in memory */
};
int snap_disk_open(struct snap_store *s, const char *path, unsigned flags, struct snap_disk **d, struct err *err);
/* Flushes.  Frees @d in any case. */
int snap_disk_close(struct snap_disk *d, struct err *err);
uint64_t snap_disk_bytes(const struct snap_disk *d);
/* As the descriptor at @path says, also of a disk in use, whose other files can't be opened. */
int snap_disk_read_bytes(struct snap_store *s, const char *path, uint64_t *bytes, struct err *err);
struct snap_descriptor_facts {
	uint32_t cid, parent_cid;
	bool is_raw; /* its only extent is an image of the whole disk */
	bool filtered, has_sidecars;
	char filters[256]; /* their names, as the descriptor lists them */
};
/* Parses the text of a descriptor.  Fails as opening the disk would, for example if it is encrypted. */
int snap_descriptor_examine(const char *text, size_t len, struct snap_descriptor_facts *facts, struct err *err);
/* Are those filters known to leave all data in the disk? */
bool snap_filters_are_passive(const char *names, bool has_sidecars);

struct snap_extent_info {
	const char *path;		     /* NULL: the extent has no file */
	const char *parent, *uuid, *adapter; /* of the disk; each may be NULL */
	uint64_t disk_bytes;
	uint32_t cid;
	bool thin, tracked;
	bool mapping;  /* @path is the file of a raw device mapping */
	bool filtered; /* has VMware I/O filters, so it cannot be written */
};
/* Calls @found for each extent.  Also reads only the descriptor. */
int snap_disk_read_extents(struct snap_store *s, const char *path,
			   void (*found)(void *ctx, const struct snap_extent_info *x), void *ctx, struct err *err);

/* A file without a descriptor as a disk.  It counts as thin if it has holes. */
int snap_disk_open_raw(struct vmfs_fs *fs, struct vmfs_inode *inode, bool write, struct snap_disk **d, struct err *err);
int snap_disk_resize_raw(struct snap_disk *d, uint64_t bytes, struct err *err);

/* The size of the sectors that a guest sees: 512, unless a descriptor of the chain says 4096. */
#define SNAP_KEY_SECTOR_SIZE "ddb.lunette.sectorSize"
int snap_disk_sector_size(struct snap_disk *d, uint32_t *bytes, struct err *err);
/* The same, for a disk that release 0.2.0 may have shown with the 4 KiB sectors of its LUN.  If its partition table
 * counts in such sectors, they are recorded in the descriptor.  Call it before the first request. */
int snap_disk_detect_sector_size(struct snap_disk *d, uint32_t *bytes, struct err *err);

/* Any thread.  What overlaps in time has no order. */
int snap_disk_read(struct snap_disk *d, void *buf, size_t len, uint64_t off, struct err *err);
int snap_disk_write(struct snap_disk *d, const void *buf, size_t len, uint64_t off, struct err *err);
/* Writes and commits several requests together.  Those that overlap another or do not fit in @buf, and all after an
 * error, are left for snap_disk_write().  @buf: @size bytes, aligned to 4096. */
#define SNAP_WRITES_MAX 64u
struct snap_write {
	uint64_t off;
	const struct iovec *iov; /* of `len` bytes */
	int iovcnt;
	size_t len;
	bool done; /* result */
};
void snap_disk_write_new(struct snap_disk *d, struct snap_write *w, unsigned n, void *buf, size_t size);
/* Whether a write to the range would wait for an allocation, and so gains from snap_disk_write_new(). */
bool snap_disk_is_first_write(struct snap_disk *d, uint64_t off, uint64_t len);
/* Allocates and commits the start of a range without changing its contents, so that writes to it are overwrites.  CBT
 * does not count it.  Returns the bytes that are now ready, or 0 if it allocated nothing. */
uint64_t snap_disk_allocate_ahead(struct snap_disk *d, uint64_t off, uint64_t len);
/* snap_disk_write() of ranges that do not overlap, with their commands in flight together. */
int snap_disk_write_many(struct snap_disk *d, const struct snap_piece *p, unsigned n, struct err *err);
/* Reads as zeroes afterwards.  A thin disk releases the space, and a thick one keeps it. */
int snap_disk_zero(struct snap_disk *d, uint64_t off, uint64_t len, struct err *err);
/* The same, but a thin disk keeps its blocks too. */
int snap_disk_zero_in_place(struct snap_disk *d, uint64_t off, uint64_t len, struct err *err);
/* Each sector then reads as before or as zeroes.  Takes no space, and releases none of a thick disk. */
int snap_disk_discard(struct snap_disk *d, uint64_t off, uint64_t len, struct err *err);
/* What was written before is durable. */
int snap_disk_flush(struct snap_disk *d, struct err *err);
/* The same, but it neither waits for allocations nor advances the allocation record, up to which
 * checks compare after a crash. */
int snap_disk_flush_data(struct snap_disk *d, struct err *err);
/* All earlier changes survive a crash of this host, on any storage.  It flushes only where that is needed. */
int snap_disk_commit(struct snap_disk *d, struct err *err);
/* Whether that has no allocation to record. */
bool snap_disk_is_committed(const struct snap_disk *d);

/*
 * For who does I/O by itself, on disks whose files lie where that can be (snap_store_vmfs()): reads from all
 * links, and writes to what the top has.
 */
struct snap_watch {
	/* On a thread that changes the chain: from the return of stop() until go(), no place is used and no I/O by
	 * one is under way; afterwards none from before stop() is right. */
	void (*stop)(void *ctx);
	void (*go)(void *ctx);
	/* What was said of [off, off+len) isn't right any more; on a thread that writes to it. */
	void (*changed)(void *ctx, uint64_t off, uint64_t len);
	void *ctx;
};
/* @w lives until the disk has been closed, or another one, or NULL, is set. */
void snap_disk_watch(struct snap_disk *d, const struct snap_watch *w);
struct snap_place {
	struct bio_dev *dev; /* NULL: zeroes */
	uint64_t off;	     /* on it */
	size_t len;	     /* so much is there in one piece */
	bool passing;	     /* right only for I/O that begins now */
};
/* Where what begins at @off is, at most @len bytes of it; until changed() or stop() says otherwise.  Never waits.  For
 * writing: the bytes are this disk's own, which it will still find there after a crash of this host if no write to
 * them is under way; nothing else has to be noted.  -EAGAIN: there is no such place, or it isn't known;
 * snap_disk_read() or snap_disk_write(). */
int snap_disk_place(struct snap_disk *d, uint64_t off, size_t len, bool write, struct snap_place *p);
/* Have as many places known as can be; may wait.  Cheap when there is nothing to do. */
void snap_disk_keep(struct snap_disk *d);
/* The same for the MiBs that follow @off, which is read or written in order. */
void snap_disk_keep_ahead(struct snap_disk *d, uint64_t off);

enum snap_kind {
	SNAP_K_HOLE, /* nothing anywhere: zeroes */
	SNAP_K_ZERO, /* a link says that it is zeroes */
	SNAP_K_DATA,
};
struct snap_run {
	enum snap_kind kind;
	unsigned link; /* whose; 0 is the base.  HOLE: of no meaning */
	uint64_t off, len;
	bool has_place;	   /* DATA that lies as it is in one file, */
	uint64_t file_off; /* there */
};
/* What @off begins with; run->len in 1..len. */
int snap_disk_map(struct snap_disk *d, uint64_t off, uint64_t len, struct snap_run *run, struct err *err);

struct snap_link_info {
	const char *path;	 /* of the descriptor; lives as long as the disk */
	const char *type;	 /* createType */
	const char *extent_file; /* of the first extent; NULL: none */
	size_t nextents;
	uint32_t cid, parent_cid;
	bool thin, tracked, read_only; /* read_only: an extent that is never written to */
	const char *uuid;	       /* ddb.uuid; NULL */
	const char *adapter;	       /* NULL */
	uint64_t file_bytes;	       /* lengths of the extents' files */
	uint32_t grain_bytes;	       /* 0: flat */
};
unsigned snap_disk_nlinks(const struct snap_disk *d);
/* Whether the top has a pending seSparse journal, and so cannot be written. */
bool snap_disk_is_unclean(const struct snap_disk *d);
/* The lowest link that is the disk's own: a linked clone's parent is another disk. */
unsigned snap_disk_own_base(const struct snap_disk *d);
int snap_disk_link(struct snap_disk *d, unsigned i, struct snap_link_info *info, struct err *err);
/* Another ddb.uuid, for a disk that is open for writing.  REFUSED: a snapshot's child has that of its parent.  Durable.
 */
int snap_disk_new_uuid(struct snap_disk *d, struct err *err);

/* Paths of all files that the disk lies in; @fixed: it is never replaced by another of its name.  @found
 * returning false ends it. */
int snap_disk_files(struct snap_disk *d, bool (*found)(void *ctx, unsigned link, const char *path, bool fixed),
		    void *ctx, struct err *err);
/* All of it lies as it is in one file, of just its length, and nobody has to know of changes: *file is its
 * path, which lives as long as the disk. */
bool snap_disk_is_plain(struct snap_disk *d, const char **file);

/* What a check found; each is told in words to @found. */
typedef void snap_found(void *ctx, const char *what);
struct snap_check_result {
	uint64_t problems;
	uint64_t data_bytes, zero_bytes; /* of the whole disk, as the chain shows it */
};
/* Go through all tables of all links.  0, even with problems. */
int snap_disk_check(struct snap_disk *d, const struct progress *progress, snap_found *found, void *ctx,
		    struct snap_check_result *res, struct err *err);
/* The same comparison, without decompressing data, for whoever reads or merges a whole disk.  The disk may be in use.
 * -EUCLEAN: it is damaged; the message names the file and the first range. */
int snap_disk_verify(struct snap_disk *d, const struct progress *progress, struct err *err);

/* The same without warnings about the source, for the disk of a running VM. */
int snap_disk_verify_links(struct snap_disk *d, const struct progress *progress, struct err *err);
/* REFUSED: @path, a descriptor or its flat file, lacks what was written to a delta disk above it.  Passes in a store
 * with accepts_earlier. */
int snap_disk_check_current(struct snap_store *s, const char *path, struct err *err);

enum snap_loss {
	SNAP_LOSS_ZEROED,     /* the data is lost and reads as zeroes */
	SNAP_LOSS_STALE,      /* newer data may be lost; reads as the parent, or as zeroes without one */
	SNAP_LOSS_UNVERIFIED, /* reads as the tables say, although other metadata contradicts them */
};
const char *snap_loss_to_str(enum snap_loss loss);
struct snap_lost_range {
	const char *file, *text; /* the damaged file; a message that names it, the range and the cause */
	uint64_t off, len;	 /* of the disk; len 0: the disk should be longer */
	enum snap_loss loss;
};
typedef void snap_loss_found(void *ctx, const struct snap_lost_range *range);
/* For a disk opened with SNAP_OPEN_SALVAGE, after it has been read: the ranges that may be wrong, in order. */
int snap_disk_losses(struct snap_disk *d, snap_loss_found *found, void *ctx, struct err *err);

/*
 * Have the links of a chain, given its top, fit by their ids: a parent that was opened for writing has another one, and
 * then the chain can't be opened.  Whether what the parent shows is still what its children were made on is for the
 * caller to know.  Each change is told to @found (NULL: nobody); *mended: how many.
 */
int snap_disk_repair(struct snap_store *s, const char *path, snap_found *found, void *ctx, uint64_t *mended,
		     struct err *err);
/* The same.  Both also find moved parents and recreate lost descriptors; @parent (may be NULL) is the parent of @path,
 * for when the files do not identify it.  REFUSED: the VM's .vmsd contradicts the parent. */
int snap_disk_repair_with_parent(struct snap_store *s, const char *path, const char *parent, snap_found *found,
				 void *ctx, uint64_t *mended, struct err *err);

/* @path is a copy of a delta disk whose parent has moved into the same directory: record the parent's new content ID.
 */
int snap_disk_follow_parent(struct snap_store *s, const char *path, struct err *err);

/* ---- what is done to disks that nobody else uses ---- */

/* Remove a link: descriptor, extents, change tracking.  REFUSED: something in its directory is its child. */
int snap_disk_delete(struct snap_store *s, const char *path, struct err *err);
/* Another name, also in another directory; only of disks without parent or children. */
int snap_disk_rename(struct snap_store *s, const char *from, const char *to, struct err *err);
/* Make a disk of a file of raw bytes that is called as a disk, as ESX 2 had them: the file keeps its content and gets
 * another name.  -EEXIST: it has a descriptor. */
int snap_disk_adopt(struct snap_store *s, const char *path, const char *adapter, struct err *err);
/* Make a disk longer, or the top link of a chain, whose parents stay as they are until it's folded into them
 * (QEMU understands that, ESX doesn't).  New space is as that of the disk, or zeroed; sparse links are copied.
 * What is new counts as changed.  Not disks of pieces, and packed ones. */
int snap_disk_extend(struct snap_store *s, const char *path, uint64_t bytes, bool eager,
		     const struct progress *progress, struct err *err);
enum snap_fill {
	SNAP_INFLATE,	   /* thin to eagerzeroedthick, contents stay */
	SNAP_EAGER_ZERO,   /* zeroedthick to eagerzeroedthick, contents stay */
	SNAP_WRITE_ZEROES, /* contents go */
	SNAP_PUNCH,	   /* blocks of zeroes are given back */
};
int snap_disk_fill(struct snap_store *s, const char *path, enum snap_fill how, const struct progress *progress,
		   struct err *err);

struct snap_clone_params {
	enum snap_format format;
	const char *adapter;		   /* NULL: as the source */
	bool verify;			   /* compare when it's done */
	bool resume;			   /* keep what there is of it on failure; go on with that if it's
					    * there.  -EPERM (REFUSED): it's of something else */
	bool unchecked;			   /* the caller has verified the source by other means */
	bool by_hand;			   /* read and write all of it */
	bool raw;			   /* the target has no descriptor: the disk's bytes only */
	const struct snap_rdm_params *rdm; /* not NULL: the target is this LUN, which is at least as long and whose
					    * content goes; in place of @format.  What follows becomes zeroes */
	const struct progress *progress;
	const char *image_format; /* not NULL: the target is a file of this host in this format of QEMU */
	/* Can reject the complete copy before it gets its name.  May be NULL. */
	int (*accept)(void *ctx, struct err *err);
	void *ctx;
	uint32_t device_stamp; /* for @resume: changes when a device of the source is written */
};
struct snap_clone_result {
	uint64_t copied_bytes, zero_bytes, shared_bytes;
	uint64_t offloaded_bytes; /* copied by the device: they haven't come by here */
};
/* All that @d shows, as a new disk at @path of store @to.  Holes and zeroes aren't copied, and nothing is where a
 * thin or raw copy can share blocks.  What the device can copy, it does.  Fails if snap_disk_check_current()
 * does, and if snap_disk_verify() does, unless @d was opened with SNAP_OPEN_SALVAGE. */
int snap_disk_clone(struct snap_disk *d, struct snap_store *to, const char *path, const struct snap_clone_params *p,
		    struct snap_clone_result *res, struct err *err);
struct snap_copy {
	struct snap_disk *from;
	enum snap_format format;
};

/* snap_space_claim() for @n copies.  Reads the sources only if a thin copy would not fit with their zeroes. */
int snap_space_claim_copies(struct snap_store *to, const char *path, const struct snap_copy *copies, size_t n,
			    const struct progress *progress, struct snap_space **claim, struct err *err);
/* A disk of a raw file's bytes. */
int snap_disk_import_raw(struct snap_store *from, const char *raw, struct snap_store *to, const char *path,
			 const struct snap_clone_params *p, struct err *err);
/* Opens an image for reading.  @format is a name of qemu-img, or NULL for raw bytes; other than VMDK, it needs a store
 * of this host, and the disk ends with the calling thread.  @any_size: complete the last sector with zeroes. */
int snap_image_open(struct snap_store *s, const char *path, const char *format, bool any_size, struct snap_disk **d,
		    struct err *err);
/* Copies @d into a new disk that is at least as large, and open for writing.  Durable on return. */
int snap_disk_copy_into(struct snap_disk *d, struct snap_disk *empty, const struct progress *progress, struct err *err);
struct snap_device_params {
	const char *path;	/* of a block device */
	bool overwrite;		/* otherwise -EPERM, unless its start and end are zeroes */
	const char *state_file; /* for snap_clone_params.resume */
};
/* Like snap_disk_clone(), as raw bytes or in p->image_format.  The rest of a larger device is not changed. */
int snap_disk_write_device(struct snap_disk *d, struct snap_store *host, const struct snap_device_params *device,
			   const struct snap_clone_params *p, struct err *err);

/* ---- chains ---- */

struct snap_snapshot_params {
	enum snap_format format; /* COWD or SESPARSE; anything else: that of the parent delta disk, or
				  * SESPARSE on VMFS-6 and from 2 TiB */
	const char *path;	 /* of the new link; NULL: the next free number */
	uint64_t bytes;		 /* of the new link, which may be longer than its parent: so a disk
				  * in use grows.  0: as long.  Only we understand that until the
				  * link is folded. */
	const char *clone_of;	 /* another disk, with ids of its own, which names its parent so; NULL: the
				  * same disk */
	const char *clone_as;	 /* how the parent finds a clone in another directory, so that it isn't changed
				  * without a word; NULL */
	bool unclean;		 /* a clone: the parent may have a pending journal, and is read so from now on */
};
/* Freeze the link at @path: a new, empty child of it, which may be a second one (revert).  *child: the
 * child's path, mem_free() it; may be NULL.  Durable on return; on failure nothing is left. */
int snap_snapshot(struct snap_store *s, const char *path, const struct snap_snapshot_params *p, char **child,
		  struct err *err);
struct snap_fold_moved {
	/* From now on @parent is to be named instead; the link still works.  A failure keeps it.  -EINPROGRESS, of a
	 * snapshot: it can't be known which is named; all stays as it is, and what is asked of the
	 * disk fails so until it's opened anew. */
	int (*run)(void *ctx, const char *parent, struct err *err);
	void *ctx;
};
/* Fold the link at @path into its parent, which then is as long as it takes to copy what the link has.
 * @above: the link on it, whose parent changes; NULL: there is none, and who names the link has to name
 * the parent from now on: @moved, which may be NULL, is called before the link is removed.  REFUSED: the parent has
 * other children in its directory, or the link has; or it lies in another directory: a linked clone's parent is
 * others', too. A power cut at any time leaves chains that show what they showed before. */
int snap_fold(struct snap_store *s, const char *path, const char *above, const struct snap_fold_moved *moved,
	      const struct progress *progress, struct err *err);
/* Fold all links of the chain of @path into its own base (snap_disk_own_base()), the lowest first; *base: its path,
 * mem_free(). */
int snap_consolidate(struct snap_store *s, const char *path, char **base, const struct progress *progress,
		     struct err *err);
/* A warning if the chain of @path is longer than ESXi accepts; mem_free().  NULL otherwise.  Reads only descriptors. */
char *snap_chain_warning(struct snap_store *s, const char *path);
/* The number of delta disks in the chain of @path, as far as it can be read. */
unsigned snap_chain_deltas(struct snap_store *s, const char *path);
/* Paths of those that have @path as their parent: in its directory, and linked clones elsewhere that are noted, also on
 * volumes that aren't mounted. */
int snap_children(struct snap_store *s, const char *path, bool (*found)(void *ctx, const char *child), void *ctx,
		  struct err *err);

/* ---- disks in use ---- */

/*
 * What follows is done to a disk that is open for writing, while other threads read and write it; one at a
 * time, -EBUSY otherwise.  Requests wait for moments only: *paused_ns, which may be NULL.  What names the disk
 * is told by @moved, which may be NULL, at the moment when the change counts; until it has returned 0, a power
 * cut leaves the old chain, from then on the new one.
 */

/* Make the link at @path ready to be a machine's disk: what interrupted changes have left goes.  REFUSED:
 * something in its directory is its child, so that the machine's disk is another link. */
int snap_disk_take(struct snap_store *s, const char *path, struct err *err);
/* The child that a snapshot of the link at @path was making, which has been interrupted or is under way; mem_free().
 * NULL: none. */
char *snap_disk_begun_child(struct snap_store *s, const char *path);
/* The disk will be written to, by somebody else who knows where: a new content id. */
int snap_disk_renew(struct snap_disk *d, struct err *err);
/* Nobody writes to it, though it's open for that: it keeps the content id that linked clones know it by. */
void snap_disk_keep_id(struct snap_disk *d);

/* A new, empty child becomes the top.  *child: its path, mem_free() it; may be NULL. */
int snap_live_snapshot(struct snap_disk *d, const struct snap_snapshot_params *p, const struct snap_fold_moved *moved,
		       char **child, uint64_t *paused_ns, struct err *err);
/* The same in two steps, between which nothing else is done to the disk: the child is made, mem_free() its path; it
 * becomes the top, or it goes.  Of several disks all are made first: then requests wait for less. */
int snap_live_prepare(struct snap_disk *d, const struct snap_snapshot_params *p, char **child, struct err *err);
int snap_live_switch(struct snap_disk *d, const char *child, const struct snap_fold_moved *moved, uint64_t *paused_ns,
		     struct err *err);
/* snap_live_switch() in two parts, for disks that switch within each other's pause.  After a successful push, call
 * snap_live_finish() once all disks run again: it makes the parent read-only. */
int snap_live_push(struct snap_disk *d, const char *child, const struct snap_fold_moved *moved, uint64_t *paused_ns,
		   struct err *err);
void snap_live_finish(struct snap_disk *d);
/* It isn't wanted any more. */
void snap_live_forget(struct snap_disk *d, const char *child);
/* Longer.  A flat top grows, and so does its change tracking; another one gets a child that is longer. */
int snap_live_extend(struct snap_disk *d, uint64_t bytes, const struct snap_fold_moved *moved, uint64_t *paused_ns,
		     struct err *err);
/* -EBUSY if link @i, which is below the top, has another reader, so that nothing can be merged into it. */
int snap_live_check_unused(struct snap_disk *d, unsigned i, struct err *err);
/* As snap_track(), for the top. */
int snap_live_track(struct snap_disk *d, bool on, struct err *err);

/*
 * Copying beside requests: a begin, steps by any number of threads at once until one says that nothing is left,
 * and an end when none is under way; or an abort, any time before the end.
 */
struct snap_job;
/* Fold link @i (1 or more) into the one below it.  Of the top: what is written meanwhile goes to both.  REFUSED:
 * the parent has other children in its directory, or lies in another one. */
int snap_fold_begin(struct snap_disk *d, unsigned i, struct snap_job **j, struct err *err);
/* The same of a link that a machine's files say is its snapshot's, and no linked clone, whatever directory it lies in.
 */
int snap_fold_begin_own(struct snap_disk *d, unsigned i, struct snap_job **j, struct err *err);
/* Move the disk with all its links, which lie in one directory, to @dir of @to, where its names must be free, or left
 * by an interrupted move.  What is written meanwhile goes to both.  All but the top is copied here, which @progress is
 * told of.  Change IDs stay valid.  A linked clone of a disk in another directory gets a copy of that disk's data.
 * @to becomes the disk's store, and has to live as long. */
int snap_move_begin(struct snap_disk *d, struct snap_store *to, const char *dir, const struct progress *progress,
		    struct snap_job **j, struct err *err);
/* Fails if the disk at @path cannot be moved anywhere now.  @served: its VM is running.  Changes nothing. */
int snap_move_check(struct snap_store *s, const char *path, bool served, struct err *err);
/* 1: there is more; 0: everything has been given to somebody. */
int snap_job_step(struct snap_job *j, struct err *err);
/* Takes all steps, on several threads, which report to @progress one at a time.  The caller then ends or aborts @j. */
int snap_job_run(struct snap_job *j, const char *what, const struct progress *progress, struct err *err);
struct snap_job_status {
	uint64_t total_bytes, done_bytes;      /* of the disk */
	uint64_t copied_bytes, mirrored_bytes; /* written: by steps; by requests, a second time */
};
void snap_job_get_status(const struct snap_job *j, struct snap_job_status *st);
/* Frees @j in any case; on failure it is aborted. */
int snap_job_end(struct snap_job *j, const struct snap_fold_moved *moved, uint64_t *paused_ns, struct err *err);
/* The disk stays as it was.  A move leaves nothing. */
void snap_job_abort(struct snap_job *j);
/* The files of links are opened anew, after -ENOTCONN: the process that served some of them, of another volume, has
 * ended, or a change of the disk couldn't open one again.  The top's only if that has happened to them, and what was
 * committed has survived it.  Not during a change of the disk.  -EUCLEAN (CORRUPT): a link isn't what it was; else they
 * can't be opened yet. */
int snap_disk_again(struct snap_disk *d, struct err *err);
/* Can nothing be written before that?  Not during a change either. */
bool snap_disk_is_cut_off(const struct snap_disk *d);
/* Another one whenever the top is opened anew: what was written before, and committed only after that, is lost. */
unsigned snap_disk_epoch(const struct snap_disk *d);
/* How often tables of links were looked into. */
uint64_t snap_disk_lookups(const struct snap_disk *d);

/* ---- provisioning ---- */

/* That of the base disk: SNAP_F_ZEROEDTHICK or SNAP_F_EAGERZEROEDTHICK for a thick VMFS disk, otherwise SNAP_F_THIN. */
enum snap_format snap_disk_provisioning(const struct snap_disk *d);
/* Is the base disk at @path eager-zeroed?  False if it cannot be read, as while a VM writes to it. */
bool snap_disk_is_eager(struct snap_store *s, const char *path);

/* ---- multi-writer disks ---- */

/* REFUSED, with the remedy: several VMs cannot write to the disk at @path.  Its blocks are examined only if the store
 * can look at them, which a mount cannot while the disk is in use.  *@flat, unless that is NULL: its file, mem_free().
 */
int snap_multi_writer_check(struct snap_store *s, const char *path, char **flat, struct err *err);
/* Checks that again, and opens the disk for a caller that writes to the places of @inode by itself.  @inode is its
 * file. Takes over one hold of it, also on failure.  No file of the disk is changed. */
int snap_multi_writer_open(struct snap_store *s, const char *path, struct vmfs_fs *fs, struct vmfs_inode *inode,
			   struct snap_disk **d, struct err *err);

/* ---- changed blocks ---- */

#define SNAP_CHANGE_ID 64
/* Track from now on: a new epoch, all that is allocated counts as changed in it.  Off: forget. */
int snap_track(struct snap_store *s, const char *path, bool on, struct err *err);
/* "52 ab f5 21 86 ad f2 ff-5b ef c0 f2 3b 53 eb 3b/78": what @d holds now. */
int snap_change_id(struct snap_disk *d, char id[SNAP_CHANGE_ID], struct err *err);
/* Has [off, ...) changed since @id, and how far holds that: *len, at most as given?  "*": does a link
 * have data there?  -ESTALE: the id is of another epoch, or a file of the chain was modified outside tracking. */
int snap_changed(struct snap_disk *d, const char *id, uint64_t off, uint64_t *len, bool *changed, struct err *err);

#endif

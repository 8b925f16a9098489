/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Access to the files of disks.  Part of snapshot.h. */
#ifndef LUNETTE_SNAPSHOT_STORES_H
#define LUNETTE_SNAPSHOT_STORES_H

#include <stddef.h>
#include <stdint.h>
#include <sys/ioctl.h>
#include <sys/types.h>

#include "common/err.h"
#include "common/progress.h"

struct bio_dev;
struct dict;
struct vmfs_fs;
struct vmfs_inode;

/* ---- stores: where the files of disks are ---- */

struct snap_store;
struct snap_file;

enum snap_range { SNAP_HOLE, SNAP_DATA, SNAP_TBZ /* allocated, reads as zeroes */ };
enum snap_alloc {
	SNAP_ALLOC_LAZY,  /* blocks, which read as zeroes */
	SNAP_ALLOC_ZERO,  /* blocks with zeroes in them; what was there is gone */
	SNAP_ALLOC_PUNCH, /* reads as zeroes, and needs no blocks where that can be */
};
enum snap_file_flags {
	SNAP_WRITE = 1u << 0,
	SNAP_CREATE = 1u << 1,	 /* must not exist */
	SNAP_LUN = 1u << 2,	 /* it is a raw device mapping: the content of its LUN */
	SNAP_LOOK = 1u << 3,	 /* nothing is read: so nobody is kept from writing */
	SNAP_CONTENT = 1u << 4,	 /* of a disk: hosts that share the volume count, too, as to who has it open */
	SNAP_NOFOLLOW = 1u << 5, /* -ELOOP if the last component is a symbolic link */
	SNAP_CLAIM = 1u << 6,	 /* a block device: -EBUSY if it is mounted or claimed */
};

struct snap_piece {
	const void *buf;
	size_t len;
	uint64_t off;
}; /* buf NULL: zeroes */
/* A range of a file, in bytes, that may not read as it was written. */
typedef void snap_damaged(void *ctx, uint64_t off, uint64_t len);
/* What changes when a file is written or replaced. */
struct snap_stamp {
	uint64_t id, size, mtime_ns, ctime_ns;
};
#define SNAP_SEAL_S 2u
struct snap_file_ops {
	/* All of [off, off+len), or an error; -EUCLEAN (TRUNCATED): the file ends before. */
	int (*read)(struct snap_file *f, void *buf, size_t len, uint64_t off, struct err *err);
	int (*write)(struct snap_file *f, const void *buf, size_t len, uint64_t off, struct err *err);
	/* Several that don't overlap, in any order.  NULL: one by one. */
	int (*write_many)(struct snap_file *f, const struct snap_piece *p, unsigned n, struct err *err);
	int (*flush)(struct snap_file *f, struct err *err);
	/* What was written there begins to go to the device, so that flush() has less to wait for.  NULL: it does
	 * anyway. */
	void (*write_back)(struct snap_file *f, uint64_t off, uint64_t len);
	/* What was written survives this process.  NULL: it does anyway. */
	int (*commit)(struct snap_file *f, struct err *err);
	int (*size)(struct snap_file *f, uint64_t *bytes, struct err *err);
	int (*truncate)(struct snap_file *f, uint64_t bytes, struct err *err);
	/* Of a range inside the file. */
	int (*allocate)(struct snap_file *f, enum snap_alloc how, uint64_t off, uint64_t len,
			const struct progress *progress, struct err *err);
	/* What is at @off, and how far: *run in 1..len. */
	int (*map)(struct snap_file *f, uint64_t off, uint64_t len, enum snap_range *kind, uint64_t *run,
		   struct err *err);
	/* [off, off+len) becomes what @from, of the same kind, has at @from_off, by having the same blocks.  NULL, or
	 * a negative errno: that can't be. */
	int (*share)(struct snap_file *f, uint64_t off, struct snap_file *from, uint64_t from_off, uint64_t len);
	/* The same by copying, which the device does: to blocks of @f's own.  Returns how many bytes from the beginning
	 * on; NULL, or a negative errno: that can't be, and what is there may be anything. */
	ssize_t (*copy)(struct snap_file *f, uint64_t off, struct snap_file *from, uint64_t from_off, uint64_t len);
	/* For who does I/O by itself.  NULL: there is nothing of the kind.  keep(): from now on, until it is closed,
	 * nobody moves what is in the file but we; may wait.  place(): on which device [off, off+*len) lies, *len made
	 * shorter to what is in one place; never waits.  1: it is zeroes; -EAGAIN: not kept, or not known without
	 * waiting. */
	int (*keep)(struct snap_file *f, struct err *err);
	int (*place)(struct snap_file *f, bool write, uint64_t off, size_t *len, struct bio_dev **dev,
		     uint64_t *dev_off);
	/* What is free where the file lies, and in which units it gets that: bytes.  NULL: nobody knows. */
	int (*room)(struct snap_file *f, uint64_t *free, uint64_t *unit, struct err *err);
	void (*close)(struct snap_file *f);
	/* As sf_verify().  NULL: the store has nothing to compare. */
	int (*verify)(struct snap_file *f, snap_damaged *found, void *ctx, struct err *err);
	/* @seal: first move times that are less than SNAP_SEAL_S old back by that much, if permitted, so that any later
	 * write changes them.  NULL: files have no times. */
	int (*stamp)(struct snap_file *f, bool seal, struct snap_stamp *st, struct err *err);
	/* A hint before large concurrent reads or writes of data that is not needed again.  May be NULL. */
	void (*uncache)(struct snap_file *f, bool write);
	/* Whether a completed write has left this host, so that it survives a crash without flush().  NULL: no. */
	bool (*writes_through)(struct snap_file *f);
	/* The next reads come from the storage, not from this host's cache.  NULL: they do anyway. */
	void (*drop_cache)(struct snap_file *f);
};
struct snap_file {
	const struct snap_file_ops *ops;
	struct snap_store *store;
	bool served; /* by a volume's process, whose end what is committed survives, too */
	/* A new file on VMFS.  What is appended to it, or written to a hole, becomes durable no later than any
	 * subsequent change of a name on that volume, and those changes become durable in order. */
	bool ordered;
	uint32_t block_bytes; /* the unit of allocation, if there is a place() */
	bool rereads;	      /* see snap_store.reread_dir */
	bool keeps_space;     /* on an NFS share: SNAP_ALLOC_PUNCH releases nothing, and holes show as data */
};

/* What an entry in the root directory of a volume refers to outside itself. */
enum snap_ref_kind {
	SNAP_REF_ENTRY,	  /* the name of the entry, which the following references belong to */
	SNAP_REF_DISK,	  /* a disk, parent or extent, as a .vmx, .vmsd or descriptor names it */
	SNAP_REF_MEDIA,	  /* likewise, the file of any other device */
	SNAP_REF_UNKNOWN, /* the name of a symbolic link or unreadable file, which may lead anywhere */
};
struct snap_ref_query {
	void (*found)(void *ctx, enum snap_ref_kind kind, const char *text);
	void *ctx;
	/* snap_refs_read(), for a store that has the volume open.  Stores do not parse files themselves. */
	int (*read)(struct vmfs_fs *fs, const struct snap_ref_query *q, struct err *err);
};

struct snap_store_ops {
	/* Open for writing: nobody else has it open (-EBUSY); for reading: nobody has it for writing. */
	int (*open)(struct snap_store *s, const char *path, unsigned flags, struct snap_file **f, struct err *err);
	int (*unlink)(struct snap_store *s, const char *path, struct err *err);
	int (*rename)(struct snap_store *s, const char *from, const char *to, struct err *err);
	int (*mkdir)(struct snap_store *s, const char *path, struct err *err);
	/* Removes an empty directory.  NULL: the store cannot. */
	int (*rmdir)(struct snap_store *s, const char *path, struct err *err);
	/* Names in a directory; @found returning false ends it. */
	int (*list)(struct snap_store *s, const char *dir, bool (*found)(void *ctx, const char *name), void *ctx,
		    struct err *err);
	/* Names in @dir so far are durable. */
	int (*sync)(struct snap_store *s, const char *dir, struct err *err);
	/* Make a file that stands for the LUN @device, whose content is the LUN's.  NULL: there are none here. */
	int (*map_lun)(struct snap_store *s, const char *path, const char *device, uint64_t *bytes, struct err *err);
	/* Do two paths lead to one file or directory?  NULL: only if they are equal. */
	bool (*same)(struct snap_store *s, const char *a, const char *b);
	/* The part of an absolute path ("/vmfs/volumes/...") that this store knows it by, or NULL. */
	const char *(*local)(struct snap_store *s, const char *path);
	/* Where the volume is here that the file at @base (NULL: none) calls @name, a label or UUID: mem_free(); NULL:
	 * not known. Of several with that label it's the one that @base lies on, else snap_many_volumes().  NULL: none
	 * but its own. */
	char *(*volume)(struct snap_store *s, const char *base, const char *name);
	/* Does @path lie on a volume whose name is known?  NULL: yes. */
	bool (*on_volume)(struct snap_store *s, const char *path);
	/* What it's called on every host then, as ESX does: "/vmfs/volumes/UUID/...", mem_free().  NULL: it lies on
	 * none; or nobody knows. */
	char *(*full_name)(struct snap_store *s, const char *path);
	/* The roots of volumes whose directories may be machines'; @found returning false ends it.  NULL: none is
	 * known. */
	void (*volumes)(struct snap_store *s, bool (*found)(void *ctx, const char *root), void *ctx);
	void (*close)(struct snap_store *s);
	/* Give @to, in the same directory, the owner and mode of @from as far as permitted.  NULL: files have neither.
	 */
	int (*copy_owner)(struct snap_store *s, const char *from, const char *to, struct err *err);
	/* Swap two files atomically.  NULL or -EOPNOTSUPP: not available. */
	int (*exchange)(struct snap_store *s, const char *a, const char *b, struct err *err);
	/* VMFS version of the datastore that holds @path, which need not exist.  NULL or 0: not on VMFS. */
	unsigned (*vmfs_version)(struct snap_store *s, const char *path);
	/* Reports the references on the volume at @root, or none if they are not available.  May be NULL. */
	void (*references)(struct snap_store *s, const char *root, const struct snap_ref_query *q);
	/* The file or directory is about to change: take its on-disk lock now, by updating its change time.  May be
	 * NULL. */
	void (*claim)(struct snap_store *s, const char *path);
	/* As list(), for a @found that only reads the small files there, as they are now.  May be NULL. */
	int (*scan)(struct snap_store *s, const char *dir, bool (*found)(void *ctx, const char *name), void *ctx,
		    struct err *err);
};
struct snap_store {
	const struct snap_store_ops *ops;
	bool accepts_unclean; /* SNAP_OPEN_UNCLEAN for all its disks; snap_disk_repair() discards their journals */
	bool accepts_earlier; /* the caller asks for the state of a snapshot; see snap_disk_check_current() */
	bool is_host;	      /* its paths are those of this machine */
	/* Descriptors and grain tables have no checksums, so a wrong read would be stored with their next change.  In
	 * this directory they are read twice.  May be NULL. */
	const char *reread_dir;
};

/* Files of this machine; paths are its own. */
int snap_store_host(struct snap_store **s, struct err *err);
/* Between these calls, such stores keep the directory of @file open for this thread, and may notice a second late that
 * it was renamed or mounted again.  Anchors nest, and their members are private. */
struct snap_anchor {
	struct snap_anchor *outer;
	char *dir;
	int fd;
	uint64_t opened_ns;
};
void snap_anchor_begin(struct snap_anchor *a, const char *file);
void snap_anchor_end(struct snap_anchor *a);
/* Who knows of raw device mappings on volumes that are mounted on this machine. */
struct snap_mounts {
	/* The device here that the file at @path stands for.  1: it lies on no such volume. */
	int (*find_lun)(void *ctx, const char *path, char *device, size_t size, struct err *err);
	/* As the one of stores; -EOPNOTSUPP: @path isn't on such a volume. */
	int (*map_lun)(void *ctx, const char *path, const char *device, uint64_t *bytes, struct err *err);
	/* Does @path lie on one?  Then copy_file_range(2) is by the device, or fails. */
	bool (*is_ours)(void *ctx, const char *path);
	/* Where the volume with that label or UUID is mounted, as volume() of stores. */
	char *(*find_volume)(void *ctx, const char *base, const char *name);
	/* What is mounted there as all hosts call it, "/vmfs/volumes/UUID/...", mem_free(); NULL: @path isn't on such a
	 * volume. */
	char *(*full_name)(void *ctx, const char *path);
	/* Their mountpoints, until @found returns false. */
	void (*volumes)(void *ctx, bool (*found)(void *found_ctx, const char *root), void *found_ctx);
	void *ctx;
	/* As vmfs_version() of stores; may be NULL. */
	unsigned (*vmfs_version)(void *ctx, const char *path);
	/* As references() of stores; may be NULL. */
	void (*references)(void *ctx, const char *root, const struct snap_ref_query *q);
};
/* ioctl(2) of a file on such a volume: until it's closed no host of the volume has it open for writing.  EBUSY: one
 * has. */
#define SNAP_IOC_KEEP _IO('L', 0xD1)
/* Likewise: what was written to it survives the volume's process.  ENOTTY: the kernel keeps writes back from that. */
#define SNAP_IOC_COMMIT _IO('L', 0xD2)
/* Likewise: copy_file_range(2) to this descriptor fails with EINVAL unless the device makes the copy. */
#define SNAP_IOC_OFFLOAD _IO('L', 0xD3)
/* Opens the file of @fd again, with @access_mode, O_DIRECT and SNAP_IOC_OFFLOAD.  Returns as open(2) does. */
int snap_reopen_direct(int fd, int access_mode);
/* Likewise: vmfs_verify().  The last range also covers those that do not fit. */
struct snap_ioc_verify {
	char message[768];
	uint64_t count; /* 0: the file is intact */
	struct {
		uint64_t off, end;
	} range[960];
};
#define SNAP_IOC_VERIFY _IOR('L', 0xD8, struct snap_ioc_verify)
/* Likewise: stamp() without and with sealing, past the kernel's cache. */
#define SNAP_IOC_STAMP _IOR('L', 0xD9, struct snap_stamp)
#define SNAP_IOC_SEAL _IOR('L', 0xDA, struct snap_stamp)
/* Likewise: succeeds if snap_file.ordered holds for new files of the mount. */
#define SNAP_IOC_ORDERED _IO('L', 0xDB)
/* Succeeds if snap_file.keeps_space holds for the file. */
#define SNAP_IOC_KEEPS_SPACE _IO('L', 0xDD)
/* Likewise: map(), which unlike lseek(2) tells lazy-zeroed blocks from data.  Sets kind and shortens len. */
struct snap_ioc_map {
	uint64_t off, len, kind;
};
#define SNAP_IOC_MAP _IOWR('L', 0xDC, struct snap_ioc_map)
int snap_vmfs_map(struct vmfs_inode *inode, uint64_t off, uint64_t len, enum snap_range *kind, uint64_t *run,
		  struct err *err);
int snap_vmfs_stamp(struct vmfs_inode *inode, bool seal, struct snap_stamp *st, struct err *err);
/* What fencing needs to know of a raw device mapping and its datastore. */
struct snap_mapping {
	uint32_t id;	  /* the same on all hosts */
	bool locks;	  /* this mount takes on-disk locks */
	bool volatile_pr; /* it has the option allow_volatile_pr */
};
void snap_vmfs_mapping(struct vmfs_fs *fs, struct vmfs_inode *inode, struct snap_mapping *mapping);
/* -EPERM, with the reason: a host that has lost its locks on @fs could still write to the mapped LUN @device. */
int snap_vmfs_check_fencing(struct vmfs_fs *fs, const char *device, struct err *err);
/* 0: the lease is valid.  -ESTALE: it is lost.  -EAGAIN: it has lapsed, and @wait is false. */
int snap_vmfs_lease(struct vmfs_fs *fs, bool wait, struct err *err);
/* The ioctls for these.  The first includes SNAP_IOC_KEEP for a reader; the argument of the second is @wait. */
#define SNAP_IOC_MAPPING _IOR('L', 0xE0, struct snap_mapping)
#define SNAP_IOC_LEASE _IO('L', 0xE1)

/* The .vmx key that names the only host to use storage which cannot keep a second writer out. */
#define SNAP_KEY_SINGLE_HOST "lunette.singleHost"
/* Whether that key, which may be NULL, names this host. */
bool snap_share_is_this_host(const char *name);
/* Whether @path is on a network or FUSE filesystem other than VMFS. */
bool snap_share_contains(const char *path);
/* -EPERM, with the reason: a lock on @path is not known to exclude other hosts. */
int snap_share_check_locks(const char *path, struct err *err);
/* -EPERM: @path, which need not exist, is a VM's file in a directory that has lock files of ESXi or of another host. */
int snap_share_check_users(const char *path, struct err *err);
/* The same for a reader, whom the user can exempt. */
int snap_share_check_source(const char *path, struct err *err);

/* Have @s, which is of snap_store_host(), ask it.  Without one a mapping reads as the mount has it read. */
void snap_store_host_mounts(struct snap_store *s, const struct snap_mounts *m);
/* Files of an open volume, which stays the caller's; paths begin with its root.  @root: where LUNs are looked for,
 * as in vmfs/lvm/discover.h; NULL: this machine. */
int snap_store_vmfs(struct vmfs_fs *fs, const char *root, struct snap_store **s, struct err *err);
/* The same of @n volumes at once, as a machine's disks may lie on several: paths are those of the first one; what is on
 * the others is called "/vmfs/volumes/NAME/...", by label or UUID, as .vmx files and descriptors do. */
int snap_store_volumes(struct vmfs_fs *const *fs, size_t n, const char *root, struct snap_store **s, struct err *err);
void snap_store_close(struct snap_store *s);
/* claim() of the store.  It only affects speed, so it cannot fail. */
void snap_store_claim(struct snap_store *s, const char *path);
/* What @name in the file at @base means: beside it, or absolute, and what ESX calls "/vmfs/volumes/NAME/..." where that
 * volume is.  mem_free(); NULL: out of memory. */
char *snap_resolve(struct snap_store *s, const char *base, const char *name);
/* Where the label @name leads if the volumes @a and @b both have it: to no directory, but its name says why.
 * mem_free(). */
char *snap_many_volumes(const char *name, const char *a, const char *b);
/* How a file on another volume, or of another host, names @path: "/vmfs/volumes/UUID/..." if it's on a volume that is
 * known, else as it is.  mem_free(); NULL: out of memory. */
char *snap_full_name(struct snap_store *s, const char *path);

/* ---- free space: an operation that will write a known amount claims it first ---- */

struct snap_space;

/* Claims @bytes for files whose paths begin with @path, without its ".vmdk".  -ENOSPC: they do not fit beside the other
 * claims of all hosts and the reserve for running VMs.  Within a claim of this thread on the same datastore, or where
 * free space cannot be judged, it succeeds with *@claim NULL. */
int snap_space_claim(struct snap_store *s, const char *path, uint64_t bytes, struct snap_space **claim,
		     struct err *err);
/* In the thread that has claimed it.  *@claim may be NULL. */
void snap_space_release(struct snap_space **claim);
#define SNAP_SPACE_AUTO __attribute__((cleanup(snap_space_release)))
/* The most that such a claim could get now, if that is less than @wanted; otherwise at least @wanted. */
uint64_t snap_space_available(struct snap_store *s, const char *path, uint64_t wanted);

/* ---- the index of references: which directories a search for the users of a file can skip ---- */

/* Reports the current references of a volume; none if it fails. */
int snap_refs_read(struct vmfs_fs *fs, const struct snap_ref_query *q, struct err *err);
struct snap_refs;
/* Loads the references of all volumes for one search; those of disks only, unless @media is set.  Returns NULL without
 * memory, which the other functions take as an index that excludes nothing. */
struct snap_refs *snap_refs_load(struct snap_store *s, bool media);
/* The search is for the users of files in @dir.  May be called for several directories. */
void snap_refs_add_target(struct snap_refs *refs, const char *dir);
/* True only if no VM or disk in @dir can use a file of a target, not even through other disks.  No I/O. */
bool snap_refs_exclude(const struct snap_refs *refs, const char *dir);
void snap_refs_free(struct snap_refs *refs);

#endif

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * vmfs: the filesystem.  Open a volume, look at it, change it.
 *
 * Threads: every function may be called from any thread.  Namespace and allocation changes are
 * transactions and run one at a time; reads, and writes to allocated blocks, run in parallel and
 * take no lock that a transaction holds.
 *
 * Durability: a change is atomic from the moment when the function returns; it is durable after
 * vmfs_fsync() on the object, vmfs_sync(), or vmfs_close(), and in any case a few seconds later.
 *
 * Errors: 0 (or a count) or a negative errno; words in @err, which may be NULL.
 *
 * An NFS share (nfs/nfs.h) is used through the same functions; see backend.h.
 */
#ifndef LUNETTE_VMFS_VMFS_H
#define LUNETTE_VMFS_VMFS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>
#include <sys/uio.h>

#include "blockio/blockio.h"
#include "common/err.h"
#include "common/progress.h"
#include "common/uuid.h"

struct vmfs_fs;
struct vmfs_inode;                      /* a referenced object; vmfs_iput() */
struct vmfs_volume;
struct vmfs_geom;
struct vmfs_catalog;

/* ---- open and close ---- */

enum vmfs_open_flags {
	VMFS_OPEN_RDWR = 1u << 0,       /* take a heartbeat slot, recover dead local hosts, journal */
	VMFS_OPEN_NO_RECOVER = 1u << 1, /* with RDWR: fail with -EUCLEAN instead of recovering */
	VMFS_OPEN_SHARED = 1u << 3,     /* with RDWR: beside other hosts that open it so */
	VMFS_OPEN_OR_ALONE = 1u << 4,   /* with SHARED: without them where dead ones can't be kept from writing;
					   vmfs_fs_info.shared says which it is */
	VMFS_OPEN_ADOPT = 1u << 5,      /* with RDWR: the user says that no ESXi host has the volume mounted.  Without
					   it, one that ESXi has used since its last adoption is refused (-EPERM) */
	VMFS_OPEN_UNADOPTED = 1u << 8,  /* with RDWR: clean up after dead hosts there, which adopts nothing */
	VMFS_OPEN_WAIT_FULL = 1u << 6,  /* with RDWR: once the volume is open, metadata writes wait for a full LUN
	                                   without a time limit; otherwise they fail after 30 seconds */
	VMFS_OPEN_UNMAP = 1u << 7,      /* with RDWR: unmap freed blocks in the background, and at close */
	VMFS_OPEN_NO_COMMIT_THREAD = 1u << 2,   /* tests: commits happen only when asked or full */
};
struct vmfs_open_params {
	unsigned flags;
	unsigned commit_interval_ms;    /* 0: 1000 */
	size_t cache_bytes;             /* metadata cache; 0: 128 MiB, and room for all block maps */
	uint64_t first_serial;          /* of lock writes; 0: 1 */
	unsigned beat_ms;               /* 0: default */
	unsigned lease_ms;              /* 0: default */
	/* RDWR: how dead hosts are kept from writing: "file", "time", "pr"; NULL: as the device can.
	 * The rest as in struct lkm_params (lockmgr/lockmgr.h). */
	const char *fence, *watchdog;
	unsigned watchdog_ms;
	bool force_time;
	unsigned unmap_rate;            /* UNMAP: MiB/s, whatever the volume's setting is; 0: follow that */
	unsigned poll_ms;               /* SHARED: how often to look who waits; 0: default */
	unsigned lock_timeout_ms;       /* SHARED: an operation that has waited so long for locks of other
					   hosts ends (ERR_LOCK_HELD); 0: it waits until they come */
	struct vmfs_catalog *catalog;   /* without RDWR: see vmfs/fs/rescue/catalog.h; NULL: none */
};

/* Open the volume on @devs.  Takes ownership of the devices on success only.  Read-only: without a
 * heartbeat, nothing is written; a volume whose journal needs replay is then still readable (what
 * is shown is the state without the unreplayed transactions; vmfs_fs_info.needs_recovery says so).
 * RDWR needs writable devices and refuses as lkm_join() does. */
int vmfs_open(struct bio_dev *const *devs, int ndevs, const struct vmfs_open_params *params,
	      struct vmfs_fs **fs, struct err *err);
/* The same on a volume that is open (vmfs/lvm/volume.h), taken over on success only. */
int vmfs_open_volume(struct vmfs_volume *vol, const struct vmfs_open_params *params,
		     struct vmfs_fs **fs, struct err *err);
/* Commit, release all locks, free journal and slot, close the devices.  Frees @fs in any case; an
 * error says that something could not be written.  No inode may be referenced any more. */
int vmfs_close(struct vmfs_fs *fs, struct err *err);
/* Another host may write to a volume that is open read-only: from now on nothing is answered from
 * memory.  vmfs_open() does it by itself if a host is there that is not known to be dead. */
void vmfs_set_shared(struct vmfs_fs *fs);
/* For a long read-only use, every few seconds: looks for new hosts.  False: results may be cached, because every heartbeat has
 * stood still since the volume was opened, and for a lease. */
bool vmfs_others_may_write(struct vmfs_fs *fs);
/* Has ESXi used the volume since its last adoption?  False if that cannot be read. */
bool vmfs_volume_needs_adoption(struct vmfs_volume *vol);
/* ERR_REFUSED, with the remedy. */
int vmfs_refuse_unadopted(struct err *err);
/* End without writing anything, as a crash would (tests). */
void vmfs_abandon(struct vmfs_fs *fs);
/* Everything so far durable. */
int vmfs_sync(struct vmfs_fs *fs, struct err *err);
/* The same, except for data that was overwritten in place. */
int vmfs_sync_metadata(struct vmfs_fs *fs, struct err *err);

/*
 * Sharing (VMFS_OPEN_SHARED).  Functions wait for locks that other hosts have.  What a function returned is
 * so when it returns; a host that is alone has the volume's turn: what it returned may be kept by the
 * caller until that ends: between vmfs_turn_begin() and vmfs_turn_end() it doesn't, and released()
 * below says that it will.  Without SHARED the turn is never lost.
 */
int vmfs_turn_begin(struct vmfs_fs *fs, struct err *err);
void vmfs_turn_end(struct vmfs_fs *fs);
bool vmfs_turn_is_quiet(const struct vmfs_fs *fs);      /* we have it, and nobody wanted it lately */
/* How long a kernel may be told to keep what it is told: longer, up to a few seconds, the longer we have been alone.
 * Whoever comes first waits that long, once.  0: others are there, or one comes. */
unsigned vmfs_turn_keep_ms(const struct vmfs_fs *fs);
struct vmfs_turn_ops {
	/* Until when (clock_boot_ns()) something is kept that was given such a time: the turn stays until then.  Doesn't
	 * wait. */
	uint64_t (*kept_until)(void *ctx);
	/* The turn will be given up; nobody is at an operation.  May vmfs_hold().  Failing keeps it. */
	int (*prepare)(void *ctx, struct err *err);
	/* On return nothing is kept any more but of files that are held. */
	void (*released)(void *ctx);
	/* This host is out: what a kernel keeps is worth nothing.  May be NULL. */
	void (*fenced)(void *ctx);
	/* Attributes that were lent to @who aren't kept any more when this returns, those neither that he is just being
	 * told.  It must not wait for an operation.  May be NULL. */
	void (*recall)(void *ctx, uint64_t who);
};
/*
 * Beside others attributes may be kept while this host has their lock.  Before they are read: vmfs_lend() to @who (not 0);
 * false: they may not.  After that: for how long they may, in ms, unless they are recalled; 0: not at all.
 */
bool vmfs_lend(struct vmfs_inode *inode, uint64_t who);
unsigned vmfs_lent_ms(struct vmfs_inode *inode, uint64_t who);
/* The same of a file that is held, which nobody else changes: until vmfs_unhold(). */
unsigned vmfs_held_ms(const struct vmfs_inode *inode);
void vmfs_set_turn_ops(struct vmfs_fs *fs, const struct vmfs_turn_ops *ops, void *ctx);
/* Who waits, for another host or for the lease, fails from now on, from any thread; vmfs_close() or
 * vmfs_abandon() comes later. */
void vmfs_give_up(struct vmfs_fs *fs);
/* The same (-EINTR) as long as @refuse. */
void vmfs_refuse_waits(struct vmfs_fs *fs, bool refuse);
/* As soon as *@flag is true all waits end, those of commits too: vmfs_close() then leaves the volume as a crash
 * would, to whoever recovers this host, instead of waiting for a device that can't be reached. */
void vmfs_quit_flag(struct vmfs_fs *fs, const _Atomic bool *flag);
/* This thread's waits end with -EINTR when *@flag gets true; NULL: they don't. */
void vmfs_cancel_flag(const _Atomic bool *flag);
bool vmfs_is_cancelled(void);
/* So many writes by the caller's own queue will be sent, or (negative) have come back or won't be sent after all.
 * Before vmfs_lease() is asked whether they may. */
void vmfs_note_writes(struct vmfs_fs *fs, int n);
/* What was read by the caller's own queue counts: the lease is valid, perhaps after a wait.  Else -errno. */
int vmfs_lease_check(struct vmfs_fs *fs, struct err *err);
/* Keep a file's lock: nobody else changes it, and its contents are read and written without the turn.
 * -EBUSY: another host has it.  Ended by vmfs_unhold(); counted.  Nothing on a volume that is open read-only. */
int vmfs_hold(struct vmfs_inode *inode, struct err *err);
void vmfs_unhold(struct vmfs_inode *inode);
bool vmfs_is_held(const struct vmfs_inode *inode);
/* Keep its lock for reading: other hosts may do the same, and none holds or changes it.  -EBUSY: another host
 * holds it, the message names it.  Ended by vmfs_unhold_shared(); counted.  Here it can be changed while nobody
 * else has it.  On a volume that is open read-only no lock is taken: reading fails (-ESTALE) when another host has changed it
 * since. */
int vmfs_hold_shared(struct vmfs_inode *inode, struct err *err);
void vmfs_unhold_shared(struct vmfs_inode *inode);
/*
 * Beside other hosts: if two calls return the same version, no host has changed the file in between.  0: it may have a
 * writer, or that is unknown.  A call reads the file's lock, unless this host has it.  @claim: try to get a read claim,
 * which saves that until another host asks for the lock or the calls stop.
 */
uint64_t vmfs_content_version(struct vmfs_inode *inode, bool claim);
struct vmfs_holder {
	char host[47];                  /* address from the host's heartbeat slot */
	struct vuuid uuid;              /* of that host's mount */
	bool local;                     /* it is this mount */
	bool alive;                     /* false: its lease has expired and it awaits recovery */
};
/* Which host holds the file at @path or has its lock exclusively?  The file's lock is read, never
 * taken or waited for.  @open_here (may be NULL) reports local writers that need no lock in
 * single-host mode.  1: *holder is filled; 0: no host; or -errno. */
int vmfs_file_holder(struct vmfs_fs *fs, const char *path, bool (*open_here)(void *ctx, uint32_t id),
		     void *ctx, struct vmfs_holder *holder, struct err *err);
/* Likewise, to explain an -EBUSY: another host that has the lock of @inode, in any mode. */
int vmfs_other_holder(struct vmfs_inode *inode, struct vmfs_holder *holder, struct err *err);
#define VMFS_MAX_READERS 8u             /* hosts under vmfs_hold_shared() for one file */
struct vmfs_readers {
	unsigned hosts;
	bool local;                     /* this one is among them */
};
/* Likewise, the hosts that share the lock of the file at @path. */
int vmfs_file_readers(struct vmfs_fs *fs, const char *path, struct vmfs_readers *readers, struct err *err);
/* After vmfs_hold() gave -EBUSY: ask the writing host to give the file up.  It may ignore the request. */
void vmfs_request_yield(struct vmfs_inode *inode);
/* Has another host requested that for this held file?  Reads the lock; false if that fails. */
bool vmfs_is_wanted(struct vmfs_inode *inode);

/* Passes the locks of files to another host, so that no third host can take them (doc/format/sharing.md).  Start with a
 * zeroed struct and @fs, and call vmfs_handover_end() in any case. */
struct vmfs_handover {
	struct vmfs_fs *fs;
	struct vmfs_handover_file *files;
};
/* Names this mount as a recipient. */
int vmfs_handover_address(struct vmfs_fs *fs, uint64_t *slot, uint64_t *generation, struct err *err);
/* Holds a file until it is offered or the handover ends.  This also accepts an offer, or takes one back.  Several
 * threads may call it at once. */
int vmfs_handover_hold(struct vmfs_handover *h, struct vmfs_inode *inode, struct err *err);
/* Holds a file for reading until the handover ends, in a mode that the recipient can share. */
int vmfs_handover_share(struct vmfs_handover *h, struct vmfs_inode *inode, struct err *err);
/* Commits and releases the locks that are only cached, which leaves less to do for vmfs_handover_offer(). */
int vmfs_handover_prepare(struct vmfs_handover *h, struct err *err);
/* Offers the files of vmfs_handover_hold().  -EBUSY: one is still open on this host. */
int vmfs_handover_offer(struct vmfs_handover *h, uint64_t slot, uint64_t generation, struct err *err);
/* Ends the holds, and withdraws the offers that were not accepted. */
void vmfs_handover_end(struct vmfs_handover *h);

/* Between these calls, this thread may miss what other hosts changed in the last 0.1 s, but nothing from before the first
 * call.  That saves most reads of repeated lookups.  A nested view continues the outer one.  The members are private. */
struct vmfs_view {
	struct vmfs_fs *fs;
	uint64_t barriers, begun_ns;
	struct vmfs_lock_seen { uint64_t voff, epoch, fetches; } lock[32];
	unsigned n;
	uint64_t recent[8];             /* the locks that were last asked for, the latest first; 0: none */
	bool expired;                   /* and not filled again since */
};
void vmfs_view_begin(struct vmfs_view *view, struct vmfs_fs *fs);
/* Continues, on any thread, a view that has ended.  A zeroed one is empty. */
void vmfs_view_resume(struct vmfs_view *view, struct vmfs_fs *fs);
void vmfs_view_end(void);
/* Reads the locks of many objects with few requests.  Until vmfs_sweep_end(), this thread reads those that are unchanged
 * from the cache: it may miss what other hosts change after this call, but nothing from before.  Only for reading.
 * A sweep inside another reads only the locks that it adds.  After a failure, each lock is read by itself as usual. */
void vmfs_sweep_begin(struct vmfs_fs *fs, const uint32_t *ids, size_t n);
void vmfs_sweep_end(void);

/* Users of this process among themselves, whatever other hosts do: one that writes, or any number that read.  -EBUSY;
 * ended by vmfs_unshare().  Who doesn't ask isn't kept from anything. */
int vmfs_share(struct vmfs_inode *inode, bool write, struct err *err);
void vmfs_unshare(struct vmfs_inode *inode, bool write);

/* A machine's disk: while it is pinned, changing or removing its name, or another object's taking it, fails with
 * -EBUSY.  Counted. */
void vmfs_pin(struct vmfs_inode *inode);
void vmfs_unpin(struct vmfs_inode *inode);

/* What this host may do to the volume now.  Read-only: always OK. */
enum vmfs_lease {
	VMFS_LEASE_OK,
	VMFS_LEASE_LAPSED,              /* nothing, until it is OK again */
	VMFS_LEASE_LOST,                /* nothing any more */
};
enum vmfs_lease vmfs_lease(const struct vmfs_fs *fs);

/* ---- what volume this is ---- */

enum vmfs_unmap_priority { VMFS_UNMAP_NONE, VMFS_UNMAP_LOW, VMFS_UNMAP_MEDIUM, VMFS_UNMAP_HIGH };
struct vmfs_unmap_info {
	bool supported;                 /* by a device; known only if it is open for writing */
	enum vmfs_unmap_priority priority;      /* the volume's setting, as last read */
	unsigned volume_rate, rate;     /* MiB/s by that setting, and in effect on this host; 0: off */
	uint64_t queued_bytes, unmapped_bytes;
};

struct vmfs_fs_info {
	unsigned version;               /* 3, 5, 6 */
	uint32_t major;                 /* raw: 14 */
	uint8_t minor;                  /* 81 */
	char label[129];
	struct vuuid fs_uuid, volume_uuid, host_uuid /* that formatted */;
	uint32_t creation_time;
	uint64_t volume_bytes, block_bytes, sub_block_bytes;
	uint64_t max_file_bytes;
	bool read_only;
	bool shared;                    /* other hosts may come */
	const char *why_read_only;      /* what is so about the format that it's only read; NULL */
	bool zeroes_at_once;            /* always false: every version has lazy-zeroed blocks */
	bool needs_recovery;            /* a dead host's journal waits */
	unsigned slot;                  /* ours; RDWR only */
	struct vuuid owner;             /* our host UUID; RDWR only */
	/* RDWR only: how this host is fenced; strings live as long as the filesystem is open */
	const char *fence;              /* "file", "time", "pr"; NULL: not a host */
	const char *watchdog;           /* NULL: none */
	const char *forced;             /* "time": the condition that doesn't hold; NULL: all do */
	unsigned beat_ms, submit_ms, watchdog_ms, io_ms, lease_ms;
	int ndevs;
	bool esxi_used;                 /* an ESXi host has had a heartbeat on the volume */
	bool needs_adoption;            /* and that since the volume's last adoption */
	struct vmfs_unmap_info unmap;
	bool spare_journal;             /* no block was available for this host's journal */
	bool lun_full;                  /* a device is refusing writes for lack of space... */
	uint64_t lun_full_ms;           /* ...and has been for so long */
	bool waits_for_space;           /* a metadata write is waiting for it, so other changes wait too */
	unsigned recovery_failures;     /* attempts, if the recovery of a dead host keeps failing */
	unsigned recovery_slot;         /* of that host */
	struct vmfs_share_info {        /* of an NFS share */
		const char *url;        /* NULL: this is VMFS */
		const char *alias;      /* another name of it below /vmfs/volumes, or NULL */
		bool connected;
		uint64_t losses, requests, read_bytes, written_bytes, wait_ns;
		struct bio_dev *device; /* that vmfs_read_begin() gives, which has only queues; or NULL */
	} share;
};
/* False: it is another kind of storage, without a volume, a geometry, holes or raw device mappings. */
bool vmfs_is_native(const struct vmfs_fs *fs);
void vmfs_get_info(const struct vmfs_fs *fs, struct vmfs_fs_info *info);
struct vmfs_volume *vmfs_get_volume(struct vmfs_fs *fs);        /* see vmfs/lvm/volume.h */
const struct vmfs_geom *vmfs_get_geom(const struct vmfs_fs *fs);        /* see vmfs/ondisk/geom.h */

struct vmfs_statfs {
	uint64_t block_bytes, blocks, blocks_free;
	uint64_t sub_blocks, sub_blocks_free;
	uint64_t files, files_free;     /* file descriptors */
	uint64_t pointer_blocks, pointer_blocks_free;
	uint32_t name_max;
};
/* The changes of other hosts show after a delay: see doc/format/sharing.md. */
int vmfs_statfs(struct vmfs_fs *fs, struct vmfs_statfs *st, struct err *err);
struct vmfs_statfs_details {
	uint64_t secondary_blocks, secondary_blocks_free;       /* of .pb2.sf */
	uint64_t large_blocks, large_blocks_used, large_blocks_split;
	uint64_t metadata_bytes;        /* the lengths of the system files */
};
/* After vmfs_statfs(), which counts the large blocks. */
int vmfs_statfs_details(struct vmfs_fs *fs, struct vmfs_statfs_details *d, struct err *err);
/* The free bytes as last counted, without reading anything.  UINT64_MAX: they have not been counted. */
uint64_t vmfs_free_bytes_hint(struct vmfs_fs *fs);

/* ---- a volume that changes ---- */

struct vmfs_grow_params {
	struct bio_dev *const *extents; /* devices that become extents; whoever uses them loses */
	int nextents;
	bool partition;                 /* make the partitions of the extents longer that are there; without
	                                   it, only a last one that filled its disk before that grew */
	bool bare;                      /* new extents get no GPT; a partition never does */
	const char *root;               /* as for bio_identity() */
	bool force;                     /* new extents may hold another VMFS volume */
	const struct progress *progress;
};
struct vmfs_grow_result {
	uint64_t old_bytes, new_bytes;
	uint64_t old_blocks, new_blocks;        /* file blocks: what can be used */
	int ndevs;
	bool taken;                     /* the extents are the volume's now, whatever is returned */
};
/*
 * Make the volume as long as its devices have become, and add @extents to it, while it is in use.
 * Only the last extent can become longer.  Also finishes what an earlier call could not.  An
 * interrupted one leaves the old size or the new one.  @extents are taken over if res->taken.
 */
int vmfs_grow(struct vmfs_fs *fs, const struct vmfs_grow_params *params,
	      struct vmfs_grow_result *res, struct err *err);

/* Tell the devices of all free file blocks, which then need no space there (UNMAP; holes of an image file): @unit
 * blocks at a time (0: 200), which nobody gets meanwhile.  *bytes: of how many.  -EOPNOTSUPP: no device wants to know. */
int vmfs_reclaim(struct vmfs_fs *fs, unsigned unit, const struct progress *progress, uint64_t *bytes,
		 struct err *err);
/* Change the volume's setting for VMFS_OPEN_UNMAP, for all hosts.  Durable on return.  -EOPNOTSUPP: it has none. */
int vmfs_set_unmap(struct vmfs_fs *fs, enum vmfs_unmap_priority priority, struct err *err);
/* Read that setting again, for vmfs_get_info(). */
int vmfs_reload_unmap(struct vmfs_fs *fs, struct err *err);
/* The LVM's metadata is locked while a volume grows.  Free what a host that is gone has left so, which the next growth
 * would do, too, but ESX doesn't.  -EBUSY: that host is there.  *broken: of how many extents. */
int vmfs_break_lvm_lock(struct vmfs_fs *fs, unsigned *broken, struct err *err);

/* UTF-8 of at most 127 bytes, without control characters and slashes; may be empty. */
int vmfs_label_check(const char *label, struct err *err);
/* Durable on return. */
int vmfs_set_label(struct vmfs_fs *fs, const char *label, struct err *err);

/* ---- objects ---- */

#define VMFS_ROOT_ID 4u                 /* object id of the root: its FD address */

enum vmfs_file_type { VMFS_T_DIR, VMFS_T_FILE, VMFS_T_SYMLINK, VMFS_T_SYSTEM, VMFS_T_RDM };

struct vmfs_attr {
	uint32_t id;                    /* FD address: unique among live objects */
	uint32_t generation;            /* with id: unique for ever (mod 2^32) */
	enum vmfs_file_type type;
	uint32_t mode;                  /* S_IFMT | permissions */
	uint32_t nlink, uid, gid;
	uint64_t size;                  /* bytes */
	uint64_t allocated_bytes;       /* blocks and sub-blocks, by their counter */
	uint32_t block_bytes;           /* of this object */
	uint32_t atime, mtime, ctime;   /* Unix seconds */
	uint32_t zla;                   /* enum vmfs_zla */
	uint64_t tbz_blocks;
	uint32_t mtime_ns;              /* 0 on VMFS */
};

/* The object with this id.  -ESTALE: free, or not the generation wanted (0: any). */
int vmfs_iget(struct vmfs_fs *fs, uint32_t id, uint32_t generation, struct vmfs_inode **inode,
	      struct err *err);
/* An ID is of use to another host only together with this text, which is empty on VMFS. */
#define VMFS_KEY_BYTES 96
void vmfs_inode_key(struct vmfs_inode *inode, char key[VMFS_KEY_BYTES]);
int vmfs_iget_key(struct vmfs_fs *fs, uint32_t id, uint32_t generation, const char *key, struct vmfs_inode **inode,
		  struct err *err);
struct vmfs_inode *vmfs_igrab(struct vmfs_inode *inode);        /* one more reference */
/* Drop @n references (n >= 1).  The last one of an unlinked object frees it. */
void vmfs_iput(struct vmfs_inode *inode, uint64_t n);
uint32_t vmfs_inode_id(const struct vmfs_inode *inode);
int vmfs_getattr(struct vmfs_inode *inode, struct vmfs_attr *attr, struct err *err);
/* As it was when it was made, or last looked at: also if another host has removed it since. */
void vmfs_attr_known(struct vmfs_inode *inode, struct vmfs_attr *attr);

enum vmfs_setattr_mask {
	VMFS_SET_MODE = 1u << 0,        /* attr->mode & 07777 */
	VMFS_SET_UID = 1u << 1,
	VMFS_SET_GID = 1u << 2,
	VMFS_SET_SIZE = 1u << 3,        /* shrink frees; growth is a hole */
	VMFS_SET_ATIME = 1u << 4,
	VMFS_SET_MTIME = 1u << 5,
	VMFS_SET_CTIME = 1u << 6,       /* otherwise ctime becomes now with any change */
};
/* Change attributes; *attr then holds the new ones.  System files: -EPERM. */
int vmfs_setattr(struct vmfs_inode *inode, unsigned mask, struct vmfs_attr *attr, struct err *err);

/* ---- names ---- */

struct vmfs_cred { uint32_t uid, gid; };        /* owner of what is created */

/* @name: one component, 1..127 bytes.  "." and ".." work in lookup. */
int vmfs_lookup(struct vmfs_inode *dir, const char *name, struct vmfs_inode **inode,
		struct err *err);
/* For who only has to know which object that is: if another host has it and doesn't give it within a tenth of a second,
 * *known is false: id, generation and type are right; the rest of vmfs_attr_known() is what its descriptor said at some
 * time.  Whatever else is done with @inode waits for that host. */
int vmfs_lookup_name(struct vmfs_inode *dir, const char *name, struct vmfs_inode **inode, bool *known,
		     struct err *err);
int vmfs_create(struct vmfs_inode *dir, const char *name, uint32_t mode,
		const struct vmfs_cred *cred, struct vmfs_inode **inode, struct err *err);
/* Held as by vmfs_hold() from the moment when it is there. */
int vmfs_create_held(struct vmfs_inode *dir, const char *name, uint32_t mode,
		     const struct vmfs_cred *cred, struct vmfs_inode **inode, struct err *err);
int vmfs_mkdir(struct vmfs_inode *dir, const char *name, uint32_t mode,
	       const struct vmfs_cred *cred, struct vmfs_inode **inode, struct err *err);
int vmfs_symlink(struct vmfs_inode *dir, const char *name, const char *target,
		 const struct vmfs_cred *cred, struct vmfs_inode **inode, struct err *err);
/* Returns the length; *target (NUL-terminated) is allocated, mem_free(). */
int vmfs_readlink(struct vmfs_inode *inode, char **target, struct err *err);
int vmfs_unlink(struct vmfs_inode *dir, const char *name, struct err *err);
int vmfs_rmdir(struct vmfs_inode *dir, const char *name, struct err *err);
enum vmfs_rename_flags { VMFS_RENAME_NOREPLACE = 1u << 0, VMFS_RENAME_EXCHANGE = 1u << 1 };
int vmfs_rename(struct vmfs_inode *from, const char *name, struct vmfs_inode *to,
		const char *newname, unsigned flags, struct err *err);
/* An absolute path ("/a/b"), symlinks followed inside the volume if @follow. */
int vmfs_path_lookup(struct vmfs_fs *fs, const char *path, bool follow, struct vmfs_inode **inode,
		     struct err *err);
/* The directory that holds @path's last component, which is copied to @name. */
int vmfs_path_parent(struct vmfs_fs *fs, const char *path, struct vmfs_inode **dir,
		     char name[256], struct err *err);

struct vmfs_dirlist;                    /* a snapshot of a directory's names */
struct vmfs_dirlist_entry {
	const char *name;               /* valid until vmfs_dirlist_free() */
	uint32_t id, generation;
	enum vmfs_file_type type;       /* a type-5 directory shows as VMFS_T_SYSTEM */
};
/* "." and ".." are entries 0 and 1.  Everything that exists all the time between this call and
 * vmfs_dirlist_free() is in it exactly once, whatever is added or removed meanwhile. */
int vmfs_readdir(struct vmfs_inode *dir, struct vmfs_dirlist **list, struct err *err);
size_t vmfs_dirlist_count(const struct vmfs_dirlist *list);
void vmfs_dirlist_get(const struct vmfs_dirlist *list, size_t i, struct vmfs_dirlist_entry *e);
void vmfs_dirlist_free(struct vmfs_dirlist *list);
/* -EUCLEAN: @dir, of which @list is a listing, has lost entries. */
int vmfs_dirlist_verify(struct vmfs_inode *dir, const struct vmfs_dirlist *list, struct err *err);

/* ---- contents ---- */

/* Read up to @len bytes at @off; returns the number (short only at end of file).  Aligned buffers
 * (4096) and offsets go without a copy. */
ssize_t vmfs_read(struct vmfs_inode *inode, void *buf, size_t len, uint64_t off, struct err *err);
/* Reading by the caller's own queue: where on which device [off, off+len) lies.  0: nothing moves these
 * bytes until vmfs_read_end(), which has to be called by the same thread.  -EAGAIN: it isn't all
 * of it allocated data in one piece and in whole sectors, or to find out takes a wait: vmfs_read().
 * 1: all of it is zeroes; nothing has begun. */
int vmfs_read_begin(struct vmfs_inode *inode, size_t len, uint64_t off, struct bio_dev **dev,
		    uint64_t *dev_off);
void vmfs_read_end(struct vmfs_inode *inode);
/* The same for writing in place, which vmfs_read_end() ends; the lease is valid now.  -EAGAIN: vmfs_write(),
 * which also says what is wrong.  The modification time stays as it is. */
int vmfs_write_begin(struct vmfs_inode *inode, size_t len, uint64_t off, struct bio_dev **dev,
		     uint64_t *dev_off);
/* After vmfs_write_begin(): update the modification time.  False: that takes a transaction, so use vmfs_write(). */
bool vmfs_write_touch(struct vmfs_inode *inode);
/* Writes all of @len, or as much as there is space for (-ENOSPC: none); grows the file. */
ssize_t vmfs_write(struct vmfs_inode *inode, const void *buf, size_t len, uint64_t off,
		   struct err *err);
/* vmfs_write() of what @from, on this volume or another one, has at @from_off, copied by the device (bio_copy()): it
 * doesn't pass through here.  In whole sectors, as far as there is data in one piece; returns the bytes.  -EOPNOTSUPP:
 * that can't be: read and write. */
ssize_t vmfs_copy(struct vmfs_inode *inode, uint64_t off, struct vmfs_inode *from, uint64_t from_off, size_t len,
		  struct err *err);
struct vmfs_piece { const void *buf; size_t len; uint64_t off; };
/* Writes ranges that do not overlap, with their commands in flight together, also where they need new blocks.  Sorts
 * @pieces.  A piece without a buffer is zeroes.  After an error, any part of them may have been written. */
int vmfs_write_many(struct vmfs_inode *inode, struct vmfs_piece *pieces, size_t n, struct err *err);

/* The sequential writer of a file.  Start it zeroed.  Only @result may be read. */
struct vmfs_stream {
	uint64_t end, streak;
	_Atomic int result;             /* not 0: accepted data was lost, and all further calls fail */
};
/*
 * As vmfs_write(), but a write that follows others in order may only be accepted, and written a moment later.  Reads,
 * attributes, changes of length and renames, on any host that takes locks, behave as if it were in the file.  Before
 * another kind of write, vmfs_fsync() or vmfs_commit(), call vmfs_await_stream().  Beside other hosts, the caller holds
 * the file.  vmfs_stream_drain() comes before the end of that hold, of @s, and of the reference to @inode.
 */
ssize_t vmfs_stream_write(struct vmfs_stream *s, struct vmfs_inode *inode, const void *buf, size_t len, uint64_t off,
			  struct err *err);
/* Wait until the accepted data of a file, or of all, is written or lost.  The second reports each loss once. */
int vmfs_await_stream(struct vmfs_inode *inode, struct err *err);
int vmfs_await_streams(struct vmfs_fs *fs, struct err *err);
/* The first of those, but it also reports a loss. */
int vmfs_stream_finish(struct vmfs_stream *s, struct vmfs_inode *inode, struct err *err);
/* As vmfs_await_stream(), but it cannot be cancelled. */
void vmfs_stream_drain(struct vmfs_inode *inode);
/* Forgets a loss.  Call it only after one. */
void vmfs_stream_reset(struct vmfs_stream *s);

/* Append atomically at the end; *off is where it went. */
ssize_t vmfs_append(struct vmfs_inode *inode, const void *buf, size_t len, uint64_t *off,
		    struct err *err);
int vmfs_fsync(struct vmfs_inode *inode, bool data_only, struct err *err);
/* What was written survives this process, though perhaps not a power cut.  Costs nothing if no block has come to the file
 * since the last commit. */
int vmfs_commit(struct vmfs_inode *inode, struct err *err);
/* Whether a device has a write cache that a crash of this host would lose.  That can change while the volume is open. */
bool vmfs_has_host_cache(const struct vmfs_fs *fs);

enum vmfs_fallocate_flags {
	VMFS_FALLOC_KEEP_SIZE = 1u << 0,
	VMFS_FALLOC_PUNCH_HOLE = 1u << 1,       /* needs KEEP_SIZE; whole blocks are freed, parts zeroed */
	VMFS_FALLOC_ZERO_RANGE = 1u << 2,
	VMFS_FALLOC_EAGER_ZERO = 1u << 3,       /* zeroes on disk; else to-be-zeroed blocks */
};
int vmfs_fallocate(struct vmfs_inode *inode, unsigned flags, uint64_t off, uint64_t len,
		   const struct progress *progress, struct err *err);
/* Next data (or hole) at or after @off; -ENXIO beyond the end, like lseek(2). */
int vmfs_seek_data(struct vmfs_inode *inode, uint64_t off, uint64_t *found, struct err *err);
int vmfs_seek_hole(struct vmfs_inode *inode, uint64_t off, uint64_t *found, struct err *err);

enum vmfs_extent_kind { VMFS_EXT_HOLE, VMFS_EXT_DATA, VMFS_EXT_TBZ, VMFS_EXT_RESIDENT };
struct vmfs_extent {
	enum vmfs_extent_kind kind;
	uint64_t file_off, len;         /* bytes */
	uint64_t volume_off;            /* DATA, TBZ */
};
/* Map [off, off+len) to at most @max extents, contiguous ones merged.  Returns how many. */
int vmfs_map(struct vmfs_inode *inode, uint64_t off, uint64_t len, struct vmfs_extent *ext, int max,
	     struct err *err);

/* A range of a file, in bytes, that may not read as it was written. */
struct vmfs_damage {
	uint64_t off, len;
	const char *reason;             /* static */
};
/* Compare a file's block map with its counters and the allocation bitmaps; no data is read.  Call this before copying a
 * whole file.  -EUCLEAN: it is damaged, and @err lists the first ranges.  *damage (@damage may be NULL; mem_free() in
 * any case) gets all *count of them, sorted and disjoint. */
int vmfs_verify(struct vmfs_inode *inode, struct vmfs_damage **damage, size_t *count, struct err *err);
/* For readers that cannot call vmfs_verify(): count the file's blocks when a read or seek first needs a hole.  If some
 * are missing, seeks find no holes, and reading one fails with -EUCLEAN.  Lasts while the inode is referenced. */
void vmfs_verify_holes(struct vmfs_inode *inode);
/* Whether another file system was created over the volume.  In a read-only open, reads of that area fail. */
bool vmfs_is_overlaid(const struct vmfs_fs *fs);

/* ---- raw device mappings ---- */

struct lvm_scsi_id;                     /* see vmfs/ondisk/fmt_lvm.h */
/* Whether the volume is on a device that only this host can lock. */
bool vmfs_is_local(struct vmfs_fs *fs);
/* Whether it was opened with allow_volatile_pr, which also applies to its mapped LUNs. */
bool vmfs_allows_volatile_pr(struct vmfs_fs *fs);
/* Which LUN an object of type VMFS_T_RDM stands for. */
int vmfs_rdm_identity(struct vmfs_inode *inode, struct lvm_scsi_id *id, struct err *err);
/* The block device that it is here.  @root: of dev/, proc/ and sys/; NULL: this machine's. */
int vmfs_rdm_device(struct vmfs_inode *inode, const char *root, char *path, size_t size, struct err *err);
/* Make one, of the LUN @device of @bytes.  -EPERM (REFUSED): it has no identity, or has a VMFS volume. */
int vmfs_create_rdm(struct vmfs_inode *dir, const char *name, const struct vmfs_cred *cred, const char *device,
		    const char *root, uint64_t bytes, struct err *err);

#endif

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Inside of vmfs/: the open filesystem, its objects, operations.
 *
 * Lock order (never take an earlier one while holding a later one):
 *   0. the turn           turn_enter(): once, before everything else
 *      locks that other hosts may have: waited for between runs of a scope (coh.h), with none of
 *      the following held
 *   1. inode->wmtx        allocating and extending writes, truncation, of one file
 *   2. inode->io          shared: data I/O in flight; exclusive: blocks are taken away or moved
 *      fs->grow_mtx      growth of resource files and of the volume
 *   3. the transaction    (md_txn_begin .. commit/abort), one at a time
 *   4. inode->names       a directory's index and its entries, two by ascending id
 *   5. fs->icache_mtx
 *   6. inode->mtx         the decoded descriptor
 *   7. res->count_mtx     headers are read for their free counts
 *   8. res->mtx           reservations
 * wmtx and io of two inodes are never held at once, but by data_copy(), which only tries for the second
 * io, and waits for nothing but the device while it has it.
 */
#ifndef LUNETTE_VMFS_FS_PRIV_H
#define LUNETTE_VMFS_FS_PRIV_H

#include <pthread.h>
#include <stdatomic.h>

#include "common/checked.h"
#include "common/clock.h"
#include "common/log.h"
#include "common/mem.h"
#include "lockmgr/lockmgr.h"
#include "vmfs/ondisk/fmt_addr.h"
#include "vmfs/ondisk/fmt_dir.h"
#include "vmfs/ondisk/fmt_fd.h"
#include "vmfs/ondisk/fmt_fs.h"
#include "vmfs/ondisk/fmt_res.h"
#include "vmfs/ondisk/geom.h"
#include "vmfs/journal/md_provision.h"
#include "vmfs/fs/cluster/coh.h"
#include "vmfs/fs/cluster/leftovers.h"
#include "vmfs/fs/cluster/turn.h"
#include "vmfs/fs/native.h"
#include "vmfs/fs/space/counts.h"
#include "vmfs/fs/space/region.h"
#include "vmfs/fs/space/space.h"
#include "vmfs/fs/space/zeroed.h"
#include "vmfs/vmfs.h"
#include "vmfs/lvm/volume.h"

/* ---- system files: file offset -> volume offset ---- */

/* It may grow while others look positions up without a lock: see sysfile_extend(). */
struct sysfile {
	uint32_t fd_addr;
	uint64_t fd_voff;               /* of its descriptor */
	uint64_t length;
	uint64_t nblocks;
	uint64_t *block_voff;           /* volume offset of each file block; room for @room */
	uint64_t room;
	uint64_t *retired[40];          /* tables that became too small, freed at the end */
	unsigned nretired;
};
/* Read system file @fd_addr's map from its FD at @fd_voff. */
int sysfile_load(struct vmfs_fs *fs, uint32_t fd_addr, uint64_t fd_voff, struct sysfile *sf,
		 struct err *err);
void sysfile_free(struct sysfile *sf);
/* Make room for the addresses of @nblocks blocks; the caller then fills those from sf->nblocks on,
 * and sysfile_extend() makes them part of the file.  One thread at a time. */
int sysfile_room(struct sysfile *sf, uint64_t nblocks, struct err *err);
void sysfile_extend(struct sysfile *sf, uint64_t nblocks, uint64_t length);
/* @len bytes at @off, in one piece on the volume.  -EUCLEAN: outside of the file, or not in one. */
int sysfile_voff(const struct vmfs_fs *fs, const struct sysfile *sf, uint64_t off, uint64_t len,
		 uint64_t *voff, struct err *err);

/* ---- resources ---- */

struct res_mask {                       /* resources of one cluster that look free but are not */
	struct res_mask *next;
	uint64_t cluster;
	uint64_t seq;                   /* freed in this batch: usable when it is in place;
	                                   UINT64_MAX: reserved by a write in progress */
	bool pinned;                    /* reserved: the cluster's lock is */
	uint8_t bits[VMFS_MAX_R_PER_C / 8];
};
#define RES_MASK_BUCKETS 256u

struct res {
	struct vmfs_fs *fs;
	enum vmfs_res_kind kind;
	bool present;
	struct vmfs_res_hdr h;          /* its counts only grow (sysgrow.c), with mtx held */
	struct sysfile *file;
	uint64_t hdr_off;               /* of the header in the file */
	pthread_mutex_t mtx;
	struct fair_mutex count_mtx;
	atomic_bool counted;            /* false: the next allocation first reads the doubted headers */
	/* protected by mtx: */
	struct res_count *count;        /* by cluster; NULL until they are needed */
	uint64_t count_room;
	_Atomic uint64_t doubted, unpublished;  /* how many of them are */
	uint64_t free_total;
	uint64_t cursor;                /* cluster where the search starts */
	atomic_bool ignore_keys;        /* only clusters with a full affinity list have free space */
	struct res_mask *masks[RES_MASK_BUCKETS];
	unsigned npending;              /* masks that wait for a batch */
	unsigned borrowed;              /* reservations that stay free: they are being unmapped or zeroed */
	unsigned borrow_waiters;        /* reservations that have found no other free resources */
	pthread_cond_t given_back;      /* one of those two has dropped */
};

struct op;
/* @hdr_off: of its header in the file. */
int res_open(struct vmfs_fs *fs, enum vmfs_res_kind kind, struct sysfile *file, uint64_t hdr_off,
	     struct err *err);
void res_close(struct res *r);
/* Beside other hosts each looks for free resources somewhere else. */
void res_start_apart(struct vmfs_fs *fs, struct res *r);
/* May anything be allocated?  The counts of all clusters of file blocks agree with their states on VMFS-6
 * (vmfs.md 5.6, rule 2); every sub-block is in one piece.  -EROFS with the reason. */
int res_check_writable(struct vmfs_fs *fs, struct err *err);
/* Volume offsets of a cluster's header and of a resource; both check ranges (-EUCLEAN). */
int res_cluster_voff(const struct vmfs_fs *fs, const struct res *r, uint64_t cluster,
		     uint64_t *voff, struct err *err);
int res_voff(const struct vmfs_fs *fs, const struct res *r, uint64_t cluster, uint32_t resource,
	     uint64_t *voff, struct err *err);
/* Where byte @skew of a resource is, and how many bytes from there on lie in one piece: a sub-block of
 * VMFS-3 may lie across two file blocks that aren't neighbours. */
int res_piece(const struct vmfs_fs *fs, const struct res *r, uint64_t cluster, uint32_t resource,
	      uint64_t skew, uint64_t *voff, uint64_t *len, struct err *err);

struct res_place {                      /* a resource */
	struct res *r;
	uint64_t cluster, voff;         /* voff: volume offset of its content */
	uint32_t resource;
};
/* What the address @a names: FB, SB, PB, PB2, JB.  -EUCLEAN: another type, or outside. */
int res_find(struct vmfs_fs *fs, const struct vmfs_addr *a, struct res_place *p, struct err *err);
/* The pointer block at address @raw: any type that holds one. */
int res_find_pb(struct vmfs_fs *fs, uint64_t raw, struct res_place *p, struct err *err);
/* Address of a resource. */
void res_address(const struct res *r, uint64_t cluster, uint32_t resource, struct vmfs_addr *a);

/*
 * @owner below: the descriptor of the object that the resource is for; of the directory, for a new
 * descriptor (placement keys, vmfs.md 5.5).  NULL: nobody's (a journal).
 */

/* Set aside up to @want free resources that lie in a row, near cluster @goal_cluster, resource
 * @goal_resource.  Nothing is written.  -ENOSPC.  Ended by res_take() or res_unreserve(). */
int res_reserve(struct vmfs_fs *fs, struct res *r, const struct vmfs_fd *owner,
		uint64_t goal_cluster, uint32_t goal_resource, uint32_t want, uint64_t *cluster,
		uint32_t *first, uint32_t *got, struct err *err);
/* Picks the resource of a cluster at which a reservation starts.  False: none suits. */
struct res_choice {
	bool (*choose)(void *ctx, const struct vmfs_cluster *cl, uint32_t *first);
	void *ctx;
};
/* As res_reserve(), but only in @cluster, and with mtx held.  1: reserved; 0: nothing suits, or another host has the
 * cluster; -errno. */
int res_reserve_chosen(struct res *r, const struct vmfs_fd *owner, uint64_t cluster, const struct res_choice *choice,
		       uint32_t want, uint32_t *first, uint32_t *got, struct err *err);
/* One that is about to be freed isn't given to anybody until res_unreserve(), which ends that. */
int res_set_aside(struct res *r, uint64_t cluster, uint32_t resource);
/* Set aside the first run of at most @want resources among @bits of @cluster that could be allocated now, and pin the
 * cluster's lock.  Clears the bits of resources in use.  *got 0: there is none; otherwise res_unmap_end() follows. */
int res_unmap_begin(struct res *r, uint64_t cluster, uint8_t *bits, uint32_t want, uint32_t *first, uint32_t *got,
		    struct err *err);
void res_unmap_end(struct res *r, uint64_t cluster, uint32_t first, uint32_t n);
/* Ends a reservation that counts in r->borrowed.  mtx held. */
void res_give_back_locked(struct res *r, uint64_t cluster, uint32_t first, uint32_t n);
void res_unreserve(struct res *r, uint64_t cluster, uint32_t first, uint32_t n);
/* In an operation: allocate reserved resources; the reservation ends with the operation. */
int res_take(struct op *op, struct res *r, const struct vmfs_fd *owner, uint64_t cluster,
	     uint32_t first, uint32_t n, struct err *err);
/* Reserve one and take it.  *fd_gen (FD kind, may be NULL): generation for the new FD. */
int res_alloc(struct op *op, struct res *r, const struct vmfs_fd *owner, uint64_t goal_cluster,
	      uint64_t *cluster, uint32_t *resource, uint32_t *fd_gen, struct err *err);
/* A block of @type that @inode's metadata goes into (pointer block, directory), zeroed: by the
 * transaction if it is small, else on the device at once (which is flushed before the operation is
 * durable). */
int res_alloc_block(struct op *op, enum vmfs_addr_type type, struct vmfs_inode *inode,
		    const struct vmfs_fd *owner, uint64_t *raw, uint64_t *voff, struct err *err);
/* In an operation: give back.  What was metadata there is revoked by the caller (md_revoke()). */
int res_free(struct op *op, struct res *r, const struct vmfs_fd *owner, uint64_t cluster,
	     uint32_t first, uint32_t n, struct err *err);
/* Within res*.c.  mtx held. */
void res_drop_masks(struct res *r);
/* For op.c: mask what batch @seq frees. */
int res_mask_freed(struct res *r, uint64_t seq, uint64_t cluster, uint32_t first, uint32_t n);
/* Are there freed resources that wait for a batch? */
bool res_has_pending(struct res *r);

struct sysgrow;

/* ---- operations: a transaction with what has to happen in memory when it ends ---- */

struct op_res {
	struct res *r;
	uint64_t cluster;
	uint32_t first, n;
	bool taken;                     /* else freed */
	uint32_t left;                  /* free resources of the cluster afterwards */
};
struct op_inode {
	struct vmfs_inode *inode;
	struct vmfs_fd fd;              /* becomes inode->fd on commit */
};
struct dir_change {                     /* for a directory's index in memory; see vmfs/fs/dir/dir.h */
	struct vmfs_inode *dir;
	int what;
	uint32_t hash;
	uint64_t at, from;
};
struct op {
	struct vmfs_fs *fs;
	struct md_txn *t;
	struct op_res *res;
	size_t nres, cres;
	struct op_inode ino[8];
	int nino;
	struct dir_change dirs[16];
	int ndirs;
	uint32_t now;                   /* Unix seconds */
	struct sysgrow *grown;          /* a resource file that grows with the commit, or NULL */
	bool prepares_free;             /* it is a step of a deletion, though it frees nothing */
};
int op_begin(struct vmfs_fs *fs, unsigned sectors, struct op *op, struct err *err);
/* @rc 0: commit; else abort.  Returns @rc, or the commit's error. */
int op_end(struct op *op, int rc, struct err *err);
/* Take the object's lock and give a copy of its descriptor to change (the same one when called
 * again), written by op_put_fd(). */
int op_get_fd(struct op *op, struct vmfs_inode *inode, struct vmfs_fd **fd, struct err *err);
/* Write the descriptor back into the transaction. */
int op_put_fd(struct op *op, struct vmfs_inode *inode, struct err *err);
/* Of @len bytes at @voff (whole sectors of 512) that were @old and shall be @new, write the sectors
 * that differ.  @old NULL: read them, as what @under guarded so far. */
int op_write_changed(struct op *op, uint64_t guard, uint64_t under, uint64_t voff, const void *old,
		     const void *new, size_t len, struct err *err);
/* Apply @c when the operation is committed. */
int op_dir_changed(struct op *op, const struct dir_change *c, struct err *err);
/* If an operation failed for lack of space: make freed resources that wait durable, or let the
 * resource file grow that had none left.  True: worth one more try. */
bool op_retry_space(struct vmfs_fs *fs, int rc, bool *tried);
/* What this thread's next op_retry_space() is told: there was none left of @kind; a
 * reservation failed that is worth another try. */
void op_no_room(enum vmfs_res_kind kind);
void op_lost_room(void);

/* ---- objects ---- */

enum inode_holes {
	HOLES_UNCHECKED,
	HOLES_DOUBTED,                  /* vmfs_verify_holes() was called */
	HOLES_VERIFIED,
	HOLES_LOST,                     /* blocks are missing from the map, so any hole may have been data */
};

struct vmfs_inode {
	struct vmfs_object object;
	struct vmfs_fs *fs;
	uint32_t id;
	uint64_t fd_voff;               /* of the FD = of its lock */
	enum vmfs_fd_type type;         /* never changes */
	struct vmfs_inode *hash_next;   /* protected by icache_mtx, as are: */
	uint64_t refs;
	bool unlinked;                  /* links reached 0; freed with the last reference */
	bool dying;                     /* is being freed */

	pthread_mutex_t wmtx;
	bool cutting;                   /* shortened, but blocks beyond the end are left; wmtx */
	uint64_t next_block;            /* of the volume, after the last one that it got; 0: unknown; wmtx */
	pthread_rwlock_t io;
	pthread_mutex_t drain;          /* held while inode_drain_and_lock_io() waits for io */
	atomic_bool draining;           /* the same; new reads wait meanwhile */
	pthread_mutex_t names;
	void *index;                    /* of fs->dir_ops; protected by names */
	pthread_mutex_t mtx;
	struct vmfs_fd fd;              /* protected by mtx */
	_Atomic uint64_t seq;           /* newest batch that changed this object */
	_Atomic uint64_t epoch;         /* of its lock, in which fd was read: see inode_refresh() */
	uint64_t index_epoch;           /* likewise, of the index; protected by names */
	struct vmfs_inode *defer_next;  /* coh_defer() */
	atomic_uint held;               /* vmfs_hold() */
	atomic_uint shared;             /* vmfs_hold_shared() */
	atomic_bool multi_writer;       /* all in `held` are those of multi_writer.h */
	_Atomic uint64_t claim_ns;      /* when a read claim was last tried */
	atomic_bool touched;            /* written without the turn: its mtime is not yet noted */
	_Atomic enum inode_holes holes;
	bool gone;                      /* out of the table: another host removed it; icache_mtx */
	struct inode_seen {             /* of a volume that is read-only: when it was held for reading; protected by mtx */
		uint64_t token, length;
		uint32_t generation, links, mtime, ctime;
	} seen;
	_Atomic uint64_t lock_stamp;    /* of a volume that is read-only: see onlook_read(); 0: unknown */
};
#define ICACHE_BUCKETS 4096u

/* Waiting for what another host, or the device, has to do: see wait.c. */
struct waits {
	pthread_mutex_t mtx;
	pthread_cond_t changed;
	bool over;                      /* this incarnation is; protected by mtx, as is: */
	struct err why;
	const _Atomic bool *quit;       /* vmfs_quit_flag(); likewise */
	atomic_bool refused;            /* vmfs_refuse_waits() */
	atomic_bool outlast_full;       /* VMFS_OPEN_WAIT_FULL is in effect */
	_Atomic uint64_t space_ns;      /* when a metadata write last waited for a full LUN */
	_Atomic uint64_t space_log_ns;  /* when that was last logged */
};
void waits_init(struct waits *w);
void waits_fini(struct waits *w);
/* A wait of up to @ms, or until waits_wake().  -errno: no more waiting: @err says why.  The second one isn't
 * given up by who asked for it. */
int waits_for(struct vmfs_fs *fs, unsigned ms, struct err *err);
int waits_until_out(struct vmfs_fs *fs, unsigned ms, struct err *err);
void waits_wake(struct vmfs_fs *fs);
/* Nobody waits any more, this host is out. */
void waits_end(struct vmfs_fs *fs, const struct err *why);

/* The other hosts of a volume that is open read-only. */
enum onlook_state {
	ONLOOK_UNWATCHED,               /* it is not open so */
	ONLOOK_ALONE,
	ONLOOK_WAITING,                 /* no heartbeat has changed since it was opened */
	ONLOOK_STILL,                   /* nor for a lease, so the cache is on */
	ONLOOK_ACTIVE,
};

struct vmfs_fs {
	struct vmfs_object object;
	struct waits waits;
	struct vmfs_volume *vol;
	struct vmfs_geom g;
	struct vmfs_desc desc;
	const struct dir_ops *dir_ops;
	struct md *md;
	struct md_provisioned provisioned;
	struct lkm *host;               /* NULL: read-only */
	struct turn turn;
	atomic_bool crowd;              /* other hosts are there: each lock by itself (coh.h) */
	struct coh_watch watch;
	bool count_writes;              /* a watchdog waits for them; set while nobody writes */
	atomic_int own_writes;          /* vmfs_note_writes() */
	struct stream_losses {          /* since vmfs_await_streams(); protected by the mutex of stream.c */
		unsigned n;
		uint32_t id;            /* the rest describes the first */
		uint64_t off;
		int result;
	} losses;
	bool journaling, needs_recovery;
	atomic_bool shared;             /* read-only, beside a host that may write */
	struct {                        /* read-only: who may write; see onlook.c */
		pthread_mutex_t mtx;
		struct onlook_host {
			struct lkm_host h;
			uint64_t since_ns;      /* its heartbeat has been as in h */
			bool beats;             /* it had been another one */
		} *host;                /* protected by mtx */
		size_t n;
		_Atomic enum onlook_state state;
		uint64_t polled_ns;     /* protected by mtx */
		uint64_t departures;    /* of lkm_census(); likewise */
		bool counted;           /* departures is set */
	} onlook;
	atomic_bool esxi_used, needs_adoption;
	atomic_bool all_named;          /* every file was found to have a directory entry */
	struct esxi_watch *esxi_watch;
	struct unmap *_Atomic unmap;    /* NULL: freed blocks are not unmapped */
	struct vmfs_catalog *catalog;   /* a rescue view; else NULL */
	struct esxi_replay *replay;     /* read-only, with ESXi hosts on the volume; else NULL */
	struct res_place journal;       /* ours; r is NULL for a spare */
	bool journal_named;             /* our slot may name it */
	uint8_t mac[6];                 /* of this host, for change stamps */
	_Atomic uint64_t lfbs[RES_LFB_STATES];  /* large file blocks in each state; known with FB's counts */
	struct space space;
	pthread_mutex_t recover_mtx;    /* one dead host is replayed at a time.  Protects: */
	atomic_bool leaving;            /* set with the mutex held */
	pthread_cond_t recover_cond;
	pthread_t finisher;
	bool finishing;                 /* there is that thread; only who opens and closes */
	struct dead_host *dead;         /* replayed, to be finished */
	int ndead;
	struct leftovers leftovers;     /* has its own mutex */
	bool can_settle;                /* resource files are known: recover_settle(); recover_mtx */
	struct sysfile fbb, fdc, pbc, sbc, pb2, jbc;
	struct res res[VMFS_RES_KINDS];
	struct regions regions;
	struct zeroed zeroed;
	pthread_mutex_t grow_mtx;
	/* protected by grow_mtx: see follow.c */
	uint64_t followed_ns;
	bool left_behind;               /* the volume is longer than what can be reached here... */
	uint64_t sought_ns;             /* ...when that was last looked at */
	pthread_mutex_t refresh_mtx;    /* one descriptor is read again at a time */
	pthread_mutex_t icache_mtx;
	struct vmfs_inode *icache[ICACHE_BUCKETS];
	uint64_t ninodes;
};

/* 0: the lease is valid, now or after a wait.  -errno: it won't be. */
int fs_wait_lease(struct vmfs_fs *fs, struct err *err);
/* For md: nobody who asks for something can give a commit up. */
int fs_commit_lease(void *fs, struct err *err);
/* Likewise, until a heartbeat sent after now has landed. */
int fs_commit_path(void *fs, bool commit, struct err *err);
/* A full LUN refused a metadata write, as @err says: wait before the next attempt.  -errno: give up.  A @commit
 * cannot be cancelled. */
int fs_wait_space(void *fs, bool commit, struct err *err);
/* Is a metadata write waiting so? */
bool fs_waits_for_space(const struct vmfs_fs *fs);
/* Write new metadata past the journal (@buf NULL: zeroes), as data_write() does.  It waits for a full LUN only if
 * that has no UNMAP: otherwise the wait would block the deletions that end it. */
int fs_write_metadata(struct vmfs_fs *fs, const void *buf, uint64_t len, uint64_t voff, struct err *err);
/* I/O on contents failed with *rc: is it worth another try?  Waits for a device that could not be reached; if that's in
 * vain, *rc says why. */
bool fs_again(struct vmfs_fs *fs, int *rc, struct err *err);
/* False if all that this host has written to the volume is known to be durable. */
bool fs_needs_flush(void *fs);
/* vmfs_volume_flush() if it is needed, and vmfs_volume_read(), that wait so. */
int fs_flush(struct vmfs_fs *fs, struct err *err);
int fs_read(struct vmfs_fs *fs, void *buf, size_t len, uint64_t voff, struct err *err);
/* vmfs_close(), but the volume stays open. */
int fs_close_keep(struct vmfs_fs *fs, struct err *err);
/* Before something is said of an object: beside a writer its descriptor is read again.  -ESTALE: it
 * is gone. */
int inode_refresh(struct vmfs_inode *inode, struct err *err);
/* Is fd what its descriptor says? */
bool inode_is_fresh(const struct vmfs_inode *inode);
/* Whether this host has unlinked the object and has not freed it yet. */
bool inode_is_unlinked_here(struct vmfs_fs *fs, uint32_t id, uint32_t generation);
/* A copy of the descriptor. */
void inode_fd(struct vmfs_inode *inode, struct vmfs_fd *fd);
/* For an FD that was just created by @op.  Other threads do not find one without links. */
int inode_new(struct vmfs_fs *fs, uint32_t id, const struct vmfs_fd *fd, uint64_t fd_voff,
	      struct vmfs_inode **inode, struct err *err);
/* What @de names, though another host has its lock: if its descriptor on the disk says that it is that object.  Nothing
 * else of that counts: it's read again when somebody enters it.  -EBUSY: that can't be said now. */
int inode_peek(struct vmfs_fs *fs, const struct vmfs_dirent *de, struct vmfs_inode **inode);
/* What its descriptor on the disk says now, past the cache. */
int inode_peek_fd(const struct vmfs_inode *inode, struct vmfs_fd *fd, struct err *err);

/* ---- onlook.c: a volume that is read-only ---- */
/* Who may write there now.  onlook.mtx is held, or nobody else knows the volume yet. */
int onlook_hosts(struct vmfs_fs *fs, struct err *err);
/* Once a second, reads the heartbeats that have stood still so far, and switches the cache on or off. */
void onlook_poll(struct vmfs_fs *fs);
/* vmfs_hold_shared() */
int onlook_hold(struct vmfs_inode *inode, struct err *err);
/* After something was read of it: -ESTALE, or -EBUSY: another host has changed a file that is held for reading. */
int onlook_check(struct vmfs_inode *inode, struct err *err);
/* vmfs_read() of a file that nothing keeps from changing. */
ssize_t onlook_read(struct vmfs_inode *inode, void *buf, size_t len, uint64_t off, struct err *err);
/* vmfs_content_version() */
uint64_t onlook_version(struct vmfs_inode *inode);
int fd_voff_of(const struct vmfs_fs *fs, uint32_t fd_addr, uint64_t *voff, struct err *err);
/* Reads the lock of the descriptor at @voff from the device. */
int fd_read_lock(struct vmfs_fs *fs, uint64_t voff, struct lock_rec *lock, struct err *err);
/* Volume offset of byte @off of the FD's data area. */
static inline uint64_t fd_data_voff(const struct vmfs_inode *inode, uint64_t off)
{
	return inode->fd_voff + inode->fs->g.fd_data_off + off;
}
/* Is this resource's bit taken?  1, 0, -errno.  As far as the cluster's lock is held it's true. */
int res_is_taken(struct vmfs_fs *fs, struct res *r, uint64_t cluster, uint32_t resource,
		 struct err *err);
/* Is this FD's bit taken?  1, 0, -errno. */
int fd_is_allocated(struct vmfs_fs *fs, uint32_t fd_addr, struct err *err);
/* -EROFS / -EPERM (system file) / -ESTALE */
int inode_check_writable(const struct vmfs_inode *inode, struct err *err);

/* ---- block map ---- */

/* How many levels of pointer blocks; -1: this ZLA has no block map. */
int bmap_levels(enum vmfs_zla zla);
/* Raw address of block @n (0: hole), in transaction @t's view (NULL: committed). */
int bmap_get(struct vmfs_inode *inode, struct md_txn *t, const struct vmfs_fd *fd, uint64_t n,
	     uint64_t *raw, struct err *err);
/* Decode and check a data address; gives its volume offset.  A sub-block is in one piece on volumes that
 * are written (res_check_writable()); bmap_piece() knows of the others. */
int bmap_resolve(struct vmfs_inode *inode, const struct vmfs_fd *fd, uint64_t n, uint64_t raw,
		 struct vmfs_addr *a, uint64_t *voff, struct err *err);
/* Where byte @skew of the sub-block @a is, and how many bytes follow it there. */
int bmap_piece(const struct vmfs_fs *fs, const struct vmfs_addr *a, uint64_t skew, uint64_t *voff,
	       uint64_t *len, struct err *err);
/* A to-be-zeroed block that becomes an ordinary one when it is zeroed: ESXi marks the whole MiB with
 * the lowest bit, in small and large file blocks alike. */
static inline bool bmap_tbz_whole(const struct vmfs_addr *a)
{
	return a->tbz_map <= 1 || a->tbz_map == 0xFF;
}
/* How many blocks from @n on are in the same state (hole, or data in a row on the volume), at most
 * @max.  *raw is the first one's address. */
int bmap_run(struct vmfs_inode *inode, const struct vmfs_fd *fd, uint64_t n, uint64_t max,
	     uint64_t *raw, uint64_t *voff, struct vmfs_addr *a, uint64_t *count, struct err *err);
/* Set block @n's address; pointer blocks are allocated where needed. */
int bmap_set(struct op *op, struct vmfs_inode *inode, struct vmfs_fd *fd, uint64_t n, uint64_t raw,
	     struct err *err);
/* Capacity in bytes of a ZLA for this object's block size. */
uint64_t bmap_capacity(const struct vmfs_geom *g, enum vmfs_zla zla, uint64_t block_size);
/* Add pointer levels until the map can hold @bytes (FB, PB -> PB, double), at least one if @indirect. */
int bmap_promote(struct op *op, struct vmfs_inode *inode, struct vmfs_fd *fd, uint64_t bytes,
		 struct err *err);
/* Take pointer levels away that @bytes do not need; all beyond must be holes already. */
int bmap_demote(struct op *op, struct vmfs_inode *inode, struct vmfs_fd *fd, uint64_t bytes,
		struct err *err);
/* Free the blocks from @from on, last ones first, as far as the transaction holds.  *more: not
 * finished.  @revoke: they are metadata (directories, symlinks). */
int bmap_free_tail(struct op *op, struct vmfs_inode *inode, struct vmfs_fd *fd, uint64_t from,
		   bool revoke, bool *more, struct err *err);
/* The smallest n >= @n whose block is (not) a hole, < @end; @end if there is none. */
int bmap_next(struct vmfs_inode *inode, const struct vmfs_fd *fd, uint64_t n, uint64_t end,
	      bool hole, uint64_t *found, struct err *err);
int bmap_free_pb(struct op *op, struct vmfs_fd *fd, const struct res_place *pb, struct err *err);
/* -EOPNOTSUPP: some block in [@from, @end) can't be given back: it is shared with another file, or in a large
 * file block that can't be split. */
int bmap_check_free(struct vmfs_inode *inode, const struct vmfs_fd *fd, uint64_t from, uint64_t end,
		    struct err *err);
int bmap_free_block(struct op *op, struct vmfs_inode *inode, struct vmfs_fd *fd, uint64_t raw,
		    bool revoke, struct err *err);

/* ---- files ---- */

/* vmfs_read() without onlook_read().  Adds the blocks that it reads to the hash *@places, which starts as 0. */
ssize_t file_read(struct vmfs_inode *inode, void *buf, size_t len, uint64_t off, uint64_t *places, struct err *err);
/* Sector-unaligned read of a volume range through a bounce buffer where needed. */
int data_read(struct vmfs_fs *fs, void *buf, size_t len, uint64_t voff, struct err *err);
int data_write(struct vmfs_fs *fs, const void *buf, size_t len, uint64_t voff, struct err *err);
int data_zero(struct vmfs_fs *fs, uint64_t voff, uint64_t len, struct err *err);
/* Have the device copy [at, at+len) of @from, in whole sectors, to @voff.  -EOPNOTSUPP: vmfs_copy(). */
int data_copy(struct vmfs_fs *fs, struct vmfs_inode *from, uint64_t at, uint64_t len, uint64_t voff,
	      struct err *err);
struct fresh {                          /* blocks n .. n+count-1 get reserved resources in a row */
	uint64_t n, count, cluster, block;
	uint32_t first;
	struct res *r;
	bool tbz, written;              /* to be zeroed; by a write, which sets mtime */
	bool zeroed;                    /* durably, so that the pointer need not wait for data */
};
/* Take them and make them reachable, in one operation; the reservation ends in any case.  What is not
 * to be zeroed has been filled before. */
int file_link(struct vmfs_inode *inode, const struct fresh *f, struct err *err);
/* Length becomes @size; wmtx held.  Finishes before it returns. */
int file_truncate(struct vmfs_inode *inode, uint64_t size, struct err *err);
/* Finish what an interrupted run left of that; wmtx held.  Before anything is put behind the end. */
int file_finish_cut(struct vmfs_inode *inode, struct err *err);
/* Free everything that belongs to an object with no links, and its descriptor. */
int inode_destroy(struct vmfs_inode *inode, struct err *err);
/* One transaction of that, or of freeing the blocks beyond a file's end.  The orphan table is left to the caller, who
 * has the object's lock. */
int inode_destroy_step(struct vmfs_inode *inode, struct free_window *w, bool *more, struct err *err);
int file_trim_step(struct vmfs_inode *inode, struct free_window *w, bool *more, struct err *err);
/* Make room for @bytes: from resident to sub-block to file blocks to pointer blocks.
 * wmtx held, io not held. */
int file_ensure_class(struct vmfs_inode *inode, uint64_t bytes, struct err *err);
/* Zero the written blocks between the end of the file and @to; wmtx held.  An interrupted write or truncation can
 * leave whole blocks of data there. */
int file_zero_beyond_end(struct vmfs_inode *inode, uint64_t to, struct err *err);

/* rdm.c: the error that says which LUN has the content. */
int rdm_no_content(struct vmfs_inode *inode, struct err *err);

#endif

/* SPDX-License-Identifier: LGPL-2.1-or-later */
#ifndef LUNETTE_MOUNT_PRIVATE_H
#define LUNETTE_MOUNT_PRIVATE_H

#define FUSE_USE_VERSION 312
#include <fuse3/fuse_lowlevel.h>

/* Older versions of libfuse send each reply by themselves, on the session's channel.  A mount then has no reader
 * thread, no stale_mmap, no parallel direct writes, and no error counts. */
#define MNT_SENDS_REPLIES (FUSE_MINOR_VERSION >= 13)
#include <pthread.h>
#include <stdatomic.h>
#include <sys/stat.h>

#include "common/huge.h"
#include "mount/mount.h"

#define MNT_MAX_IO (1u << 20)           /* largest read or write request */
#define MNT_PAGE 4096u

/* An object that the kernel knows.  Found by number: the FD address and the generation above it (the root: 1), so that
 * another object in the same place, made by another host, has another number.  A directory may have several:
 * place.c. */
struct node {
	struct node *next;              /* in its bucket; protected by the shard's mutex */
	uint32_t id, generation;
	uint8_t nth;                    /* number of this object */
	uint64_t place;                 /* a directory's, hashed; 0: unknown; protected by nodes->place_mtx, as are: */
	uint64_t moved;                 /* when, in nodes->moves */
	struct node *place_next;
	struct vmfs_inode *inode;       /* one reference for each of nlookup, and one per pin */
	uint64_t nlookup;               /* protected by the shard's mutex */
	unsigned pins;                  /* open handles; likewise */
	_Atomic bool paged;             /* the kernel may have pages of it */
	unsigned nheld;                 /* handles that hold it; protected by mnt->share_mtx */
	bool telling;                   /* the first of them is being opened, or the last closed; likewise */
	bool stale;                     /* the kernel has pages from a hold that has ended; likewise */
	_Atomic bool bypassed;          /* an uncached write may have left the kernel's pages out of date */
	int flock_mode;                 /* 0, LOCK_SH or LOCK_EX; protected by locks_busy */
	unsigned flock_owners;          /* likewise */
	struct mnt_range *ranges;       /* fcntl locks, with qemu_locks; likewise */
	bool locks_busy;                /* protected by mnt->share_mtx */
	struct vmfs_stream stream;
	_Atomic uint64_t wseq;          /* +1 before and after each change of the contents */
};

#define NODE_BUCKETS 16384u
#define NODE_SHARDS 64u
#define PLACE_BUCKETS 4096u
struct nodes {
	pthread_mutex_t mtx[NODE_SHARDS];
	struct node *bucket[NODE_BUCKETS];
	pthread_mutex_t place_mtx;      /* after a shard's */
	struct node *place[PLACE_BUCKETS];
	_Atomic uint64_t moves;         /* renames so far */
};

/* An open file. */
struct handle {
	struct handle *next, *prev;     /* all open ones; protected by mnt->mtx */
	struct node *node;              /* pinned */
	bool direct;                    /* nothing of it is kept */
	bool writable;
	bool streams;                   /* may write to node->stream */
	_Atomic int loss;               /* the error of a write to that, while this handle was open */
	atomic_bool flocked;            /* one of node->flock_owners */
	atomic_bool by_device;          /* SNAP_IOC_OFFLOAD: what is copied to it doesn't pass through memory */
	atomic_bool held;               /* vmfs_hold(); changed under mnt->mtx, or node->locks_busy if direct */
	bool forbids_writes;            /* vmfs_hold_shared() for QEMU; protected by node->locks_busy, as are: */
	uint64_t wait_until_ns;         /* writes wait for another host until then; 0: none has met one */
	bool refusal_logged;
	uint64_t seen_wseq;             /* by yield.c at its last look; protected by mnt->mtx */
	atomic_bool kept;               /* vmfs_hold_shared(): SNAP_IOC_KEEP */
	_Atomic uint64_t next_off;      /* where a sequential reader goes on */
	_Atomic unsigned streak;        /* reads in sequence so far */
	_Atomic int inflight;           /* reads being served */
	_Atomic uint64_t version;       /* vmfs_content_version() while it is read ahead without a hold; else 0 */
	uint64_t eof;                   /* seen by read-ahead; protected by ra->mtx */
	struct rdm *_Atomic rdm;        /* of an RDM that was read from; owned */
};

struct dirhandle {
	struct dirhandle *next, *prev;  /* protected by mnt->mtx */
	struct node *node;              /* pinned */
	pthread_mutex_t mtx;            /* protects what follows */
	struct vmfs_dirlist *list;      /* NULL until the first read and after a rewind */
};

struct ra;
struct rdm;
struct reader;
struct worker;
struct ctl_server;
struct stats;
struct metrics;

struct mnt {
	struct vmfs_fs *fs;
	struct mnt_params p;
	struct vmfs_fs_info info;
	struct fuse_session *se;
	struct nodes nodes;
	struct ra *ra;
	struct ctl_server *ctl;
	struct mnt_health *health;
	struct stats *stats;
	struct metrics *metrics;
	pthread_mutex_t serving_mtx;
	struct serving *serving;        /* requests under way: share.c; protected by serving_mtx */
	bool shared;                    /* several hosts write */
	pthread_mutex_t share_mtx;
	pthread_cond_t told;            /* a node is not telling any more */
	_Atomic uint64_t cached_until;  /* boot clock, ns: what the kernel was told lasts until then */
	_Atomic bool uncached;          /* others may change the volume: cache nothing */
	atomic_uint lock_waiters;
	pthread_t yielder;
	bool yielding;                  /* that thread exists */
	uint32_t name_max;

	pthread_mutex_t mtx;            /* protects what follows */
	struct handle *handles;
	struct dirhandle *dirhandles;
	/* loop.c */
	pthread_cond_t cond;            /* nworkers became 0 */
	pthread_t main;
	struct worker *workers, *parked;
	_Atomic unsigned nworkers;      /* changed under mtx */
	_Atomic unsigned max_workers;
	unsigned nparked;
	uint64_t served_before, served_at_trim, untrimmed_ticks;         /* at the last tick; only the main thread's */
	bool trimmed;                   /* nothing much was asked since then; likewise */
	_Atomic unsigned idle;          /* wait for requests: workers, and the reader at work */
	_Atomic unsigned transfers;     /* reads and writes that workers are at */
	_Atomic bool stop;
	_Atomic bool gone;              /* the kernel has no more requests */
	struct reader *reader;
	struct exports *exports;
	_Atomic uint64_t reader_served;
	_Atomic bool reading;           /* the reader takes all requests; changed under mtx */
	_Atomic bool destroyed;
};

/* ---- place.c ---- */
struct place {
	uint64_t hash;                  /* of a directory and a name in it; 0: unknown */
	uint64_t since;                 /* when it was asked for */
};
/* Before @name is looked up in @dir. */
void place_of(struct mnt *m, const struct node *dir, const char *name, struct place *at);
/* Is that where the kernel has it? */
bool place_is(struct nodes *t, const struct node *n, const struct place *at);
void place_enter(struct nodes *t, struct node *n, const struct place *at);
void place_leave(struct nodes *t, struct node *n);
/* Around a rename: PLACE_BEGIN, then how it ended. */
enum place_step { PLACE_BEGIN, PLACE_MOVED, PLACE_EXCHANGED, PLACE_FAILED };
void place_move(struct mnt *m, const struct place *from, const struct place *to, enum place_step step);

/* ---- node.c ---- */
void nodes_init(struct nodes *t);
fuse_ino_t node_ino(const struct node *n);
/* The kernel learns of @inode, a directory at @at, or (NULL) anything anywhere: takes over the caller's reference.
 * Returns NULL (and drops the reference) when out of memory. */
struct node *node_learn(struct mnt *m, struct vmfs_inode *inode, uint32_t id, uint32_t generation,
			const struct place *at);
struct node *node_find(struct mnt *m, fuse_ino_t ino);  /* NULL: unknown */
fuse_ino_t node_ino_of(struct mnt *m, uint32_t id);     /* the latest one there; 0: unknown */
void node_forget(struct mnt *m, fuse_ino_t ino, uint64_t n);
void node_pin(struct mnt *m, struct node *n);
void node_unpin(struct mnt *m, struct node *n);
void nodes_fini(struct mnt *m);
/* Call @fn for every number known. */
void nodes_each(struct mnt *m, void (*fn)(struct mnt *m, fuse_ino_t ino));
/* The numbers of those that are paged but not held; no longer paged then. */
void nodes_unpage(struct mnt *m, void (*fn)(struct mnt *m, fuse_ino_t ino));

/* ---- share.c: several hosts ---- */
void mnt_share_start(struct mnt *m);
/* Around serving a request, given as the kernel sent it: its waits end when it is interrupted; with the
 * volume's turn where what is answered is kept by the kernel.  True: mnt_share_end() afterwards. */
bool mnt_share_begin(struct mnt *m, const void *request, size_t size);
void mnt_share_end(struct mnt *m);
/* close(2) returns before the daemon releases the file, so a request that finds it busy is retried for this long. */
#define MNT_CLOSE_DELAY_NS 200000000ull
#define MNT_RETRY_US 10000u
/* Returns true, after a pause, if the current request failed with @r and should be retried for that reason. */
bool mnt_share_retry(struct mnt *m, int r);
/* Called periodically: ends long waits whose caller has received a signal. */
void mnt_share_tick(struct mnt *m);
/* How long the kernel may keep an answer.  Within those. */
double mnt_share_timeout(struct mnt *m);
/* Attributes of a file that was made just now and is held: until mnt_share_release(). */
double mnt_share_held_timeout(struct mnt *m, const struct vmfs_inode *inode);
/* Is what is opened like this held? */
bool mnt_share_holds(struct mnt *m, const struct fuse_file_info *fi);
/* How @h is opened. */
enum mnt_made { MNT_FOUND, MNT_MADE, MNT_MADE_HELD };
int mnt_share_open(struct mnt *m, struct handle *h, enum mnt_made made, struct fuse_file_info *fi);
/* Holds the file for @h, until mnt_share_release().  mnt_err() has the cause of a failure. */
int mnt_share_hold(struct mnt *m, struct handle *h);
void mnt_share_release(struct mnt *m, struct handle *h);
/* Has the caller of the current request given up? */
bool mnt_share_interrupted(void);
#define ROOT_GENERATION 1u

/* ---- lock_wait.c ---- */
/* m->stop is set: returns when all waiting requests are answered. */
void mnt_lock_waiters_stop(struct mnt *m);

/* ---- exports.c ---- */
/* Is it a machine's disk, with caches of its own, which nobody else may open? */
bool mnt_is_exported(struct mnt *m, const struct node *n);

/* ---- ops_*.c ---- */
/* Is this read of @h one that op_read() would do more about than read the device (read ahead)? */
bool mnt_read_is_streaming(struct mnt *m, struct handle *h, uint64_t off);
/* Note the beginning of a read; h->inflight counts it until its reply.  Returns how many in sequence it
 * makes; *alone: no other is under way. */
unsigned mnt_read_note(struct handle *h, uint64_t off, size_t size, bool *alone);
void mnt_ops_names(struct fuse_lowlevel_ops *ops);
void mnt_ops_dir(struct fuse_lowlevel_ops *ops);
void mnt_ops_file(struct fuse_lowlevel_ops *ops);
double mnt_timeout(struct mnt *m);
/* Fill @e for an object just looked up or made @at; takes over the reference. */
int mnt_entry(struct mnt *m, struct vmfs_inode *inode, const struct place *at, struct fuse_entry_param *e);
int mnt_file_open(struct mnt *m, struct node *n, struct fuse_file_info *fi);
/* Of what was just made, which nobody else can have changed if it is @held. */
int mnt_new_file_open(struct mnt *m, struct node *n, bool held, struct fuse_file_info *fi);
void mnt_file_release(struct mnt *m, struct handle *h);
void mnt_dir_release(struct mnt *m, struct dirhandle *d);
static inline struct handle *handle_of(const struct fuse_file_info *fi)
{
	return (struct handle *)(uintptr_t)fi->fh;
}
static inline struct mnt *req_mnt(fuse_req_t req)
{
	return fuse_req_userdata(req);
}

/* ---- loop.c ---- */
/* Serve until unmounted (returns 0) or mnt_loop_stop(). */
int mnt_loop_start(struct mnt *m, struct err *err);
/* Now and then: memory that an idle mount does not need goes back. */
void mnt_loop_tick(struct mnt *m);
void mnt_loop_stop(struct mnt *m);      /* returns when no worker is left */
void *mnt_worker_buf(size_t *size);     /* this worker's buffer, more than MNT_MAX_IO */

/* To answer the current request from another thread: its channel, which that thread then uses. */
int mnt_loop_channel(void);
void mnt_loop_use_channel(int channel);
/* Around a long wait of this worker: it does not count against the limit of threads. */
void mnt_loop_lend_worker(struct mnt *m, bool waits);

/* A request as read(2) gave it: at @map + MNT_REQ_AT, @size bytes, to be answered on @fd. */
struct mnt_req {
	char *map;                      /* of MNT_REQ_MAP bytes */
	size_t size;
	int fd;
};
#define MNT_REQ_MAP HUGE_BUFFER_BYTES   /* more than the largest request and a page */
#define MNT_REQ_AT (MNT_PAGE - 80u)     /* so that the payload of a write begins a page */
#define MNT_REQ_BYTES (80u + MNT_MAX_IO + MNT_PAGE)
/* Have a worker serve it; *rq then is another buffer.  -EAGAIN: they're all busy. */
int mnt_loop_give(struct mnt *m, struct mnt_req *rq);
/* Serve it on this thread. */
void mnt_loop_serve(struct mnt *m, struct mnt_req *rq);
/* Requests are no longer taken by the one who says so, and counts as idle: somebody else has to. */
void mnt_loop_attach(struct mnt *m);

/* ---- reader.c ---- */
int reader_start(struct mnt *m, struct err *err);
/* A worker got this.  True: the reader has it, *rq is another buffer, and the reader takes
 * what follows.  False: serve it. */
bool reader_wants(struct mnt *m, struct mnt_req *rq);
void reader_kick(struct mnt *m);        /* with the mutex held: interrupt its wait */
void reader_trim(struct mnt *m);        /* likewise: give memory back */
void reader_stop(struct mnt *m);        /* m->stop is set */


/* ---- readahead.c ---- */
struct ra_piece { void *buf; size_t len; void *chunk; };
int ra_open(struct ra **ra, struct err *err);
void ra_close(struct ra *ra);
/* A sequential reader wants [off, off+len): if all of it is or will be in memory, waits for it and
 * returns the bytes (fewer only at the end of the file) in at most two pieces, to be given back by
 * ra_put(), which may be after the reply.  -EAGAIN: read it yourself.  In any case what follows is on its way afterwards.
 * @version: the current vmfs_content_version(), or 0 if no other host can change the file. */
ssize_t ra_read(struct ra *ra, struct handle *h, uint64_t version, uint64_t off, size_t len, struct ra_piece piece[2],
		int *npieces);
void ra_put(struct ra *ra, struct ra_piece *piece, int n, uint64_t end);
void ra_drop(struct ra *ra, struct handle *h);  /* the handle goes away */

/* ---- target.c ---- */
/* What tells the volume's devices from those of a copy of it, for the greeting. */
void mnt_list_devices(const struct vmfs_volume *vol, json_t *list);
/* Copies of a volume have its UUID: is one of these devices one that the process serves? */
bool mnt_serves(const struct ctl_client *c, const json_t *devices);

/* ---- health.c.  Without memory, @h is NULL and clients poll. ---- */
struct mnt_health *mnt_health_create(struct mnt *m);
/* A command has changed a directory, which inotify does not report. */
void mnt_health_note_change(struct mnt_health *h, uint32_t dir_id);
/* Tells the host daemon now, so that it knows the effect of a command as soon as its caller does. */
void mnt_health_publish(struct mnt_health *h);
/* Ends the subscriptions.  Free @h with mem_free() when no export is left. */
void mnt_health_stop(struct mnt_health *h);

/* ---- ctl_server.c ---- */
/* Creates the socket; clients wait for their greeting until ctl_server_start().  *@s stays NULL for a read-only mount
 * of a volume that has a socket. */
int ctl_server_listen(struct mnt *m, struct ctl_server **s, struct err *err);
int ctl_server_start(struct ctl_server *s, struct err *err);
void ctl_server_stop(struct ctl_server *s);

/* ---- verbs_*.c ---- */
struct verb {
	const char *name;
	bool writes;
	int (*run)(struct verb_env *env, const json_t *args, int fd, json_t *result,
		   struct err *err);
};
bool verb_writes(const char *name);
int verb_disk(struct verb_env *, const json_t *, int, json_t *, struct err *);
int verb_freeze(struct verb_env *, const json_t *, int, json_t *, struct err *);
int verb_export(struct verb_env *, const json_t *, int, json_t *, struct err *);
int verb_exports(struct verb_env *, const json_t *, int, json_t *, struct err *);
int verb_health(struct verb_env *, const json_t *, int, json_t *, struct err *);
int verb_export_change(struct verb_env *, const json_t *, int, json_t *, struct err *);
int verb_export_verify(struct verb_env *, const json_t *, int, json_t *, struct err *);
int verb_unexport(struct verb_env *, const json_t *, int, json_t *, struct err *);
int verb_info(struct verb_env *, const json_t *, int, json_t *, struct err *);
int verb_df(struct verb_env *, const json_t *, int, json_t *, struct err *);
int verb_ls(struct verb_env *, const json_t *, int, json_t *, struct err *);
int verb_stat(struct verb_env *, const json_t *, int, json_t *, struct err *);
int verb_cat(struct verb_env *, const json_t *, int, json_t *, struct err *);
int verb_salvage(struct verb_env *, const json_t *, int, json_t *, struct err *);
int verb_losses(struct verb_env *, const json_t *, int, json_t *, struct err *);
/* Copies a file that has been verified into the empty regular file @fd. */
int verb_copy_out(struct verb_env *env, const char *path, struct vmfs_inode *inode, uint64_t size, int fd,
		  struct err *err);
/* Look up the file that a copy into @fd reads; @path gets its name. */
int verb_open_file(struct verb_env *env, const json_t *args, int fd, char *path, size_t size,
		   struct vmfs_inode **inode, struct vmfs_attr *a, struct err *err);
int verb_write_all(struct verb_env *env, const char *path, int fd, const char *buf, size_t len, struct err *err);
int verb_get(struct verb_env *, const json_t *, int, json_t *, struct err *);
int verb_put(struct verb_env *, const json_t *, int, json_t *, struct err *);
int verb_mkdir(struct verb_env *, const json_t *, int, json_t *, struct err *);
int verb_symlink(struct verb_env *, const json_t *, int, json_t *, struct err *);
int verb_rdm(struct verb_env *, const json_t *, int, json_t *, struct err *);
int verb_setattr(struct verb_env *, const json_t *, int, json_t *, struct err *);
int verb_rm(struct verb_env *, const json_t *, int, json_t *, struct err *);
int verb_grow(struct verb_env *, const json_t *, int, json_t *, struct err *);
int verb_unlock(struct verb_env *, const json_t *, int, json_t *, struct err *);
int verb_reclaim(struct verb_env *, const json_t *, int, json_t *, struct err *);
int verb_unmap(struct verb_env *, const json_t *, int, json_t *, struct err *);
int verb_set_unmap(struct verb_env *, const json_t *, int, json_t *, struct err *);
/* Describe automatic unmapping in @o; if @env is a mount that writes, also its state on this host. */
void verb_put_unmap(const struct verb_env *env, const struct vmfs_fs_info *info, json_t *o);
/* Adds "kind", and what only a share has. */
void verb_put_kind(const struct vmfs_fs_info *info, json_t *o);
int verb_relabel(struct verb_env *, const json_t *, int, json_t *, struct err *);
int verb_sync(struct verb_env *, const json_t *, int, json_t *, struct err *);
int verb_dump(struct verb_env *, const json_t *, int, json_t *, struct err *);
int verb_heartbeats(struct verb_env *, const json_t *, int, json_t *, struct err *);
int verb_hosts(struct verb_env *, const json_t *, int, json_t *, struct err *);
int verb_locks(struct verb_env *, const json_t *, int, json_t *, struct err *);
int verb_handover(struct verb_env *, const json_t *, int, json_t *, struct err *);
int verb_readers(struct verb_env *, const json_t *, int, json_t *, struct err *);
int verb_holder(struct verb_env *, const json_t *, int, json_t *, struct err *);
int verb_references(struct verb_env *, const json_t *, int, json_t *, struct err *);
int verb_stats(struct verb_env *, const json_t *, int, json_t *, struct err *);

/* Names that aren't UTF-8 travel as KEY_hex; KEY then holds something readable. */
#define ARG_PATH_MAX 4096u
/* Arguments.  Missing and optional: 0 and *value unchanged; otherwise ERR_INVALID. */
int arg_str(const json_t *args, const char *key, bool needed, char *value, size_t size,
	    struct err *err);
int arg_path(struct verb_env *env, const json_t *args, const char *key, bool follow,
	     struct vmfs_inode **inode, struct err *err);
int arg_u64(const json_t *args, const char *key, bool needed, uint64_t *value, struct err *err);
bool arg_bool(const json_t *args, const char *key);
bool arg_has(const json_t *args, const char *key);
/* Set a member. */
void js_hex(json_t *o, const char *key, uint64_t value);        /* "0x..." */
void js_uuid(json_t *o, const char *key, const struct vuuid *value);
void js_attr(json_t *o, const struct vmfs_attr *a);
const char *vmfs_type_name(enum vmfs_file_type type);

/* report.c: `r = mnt_said(vmfs_x(..., mnt_err()))` logs what an operator has to know of a failure and
 * returns @r.  One call at a time per thread. */
struct err *mnt_err(void);
int mnt_said(int r);
ssize_t mnt_said_n(ssize_t r);

#endif

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What the files of md share.  Numbers of invariants are those of md.h. */
#ifndef LUNETTE_VMFS_MD_PRIVATE_H
#define LUNETTE_VMFS_MD_PRIVATE_H

#include <pthread.h>
#include <stdatomic.h>
#include <sys/queue.h>

#include "common/fair_mutex.h"
#include "vmfs/ondisk/fmt_journal.h"
#include "vmfs/journal/md.h"
#include "vmfs/journal/md_bulk.h"

#define MODULE "md"

#define MD_PAGE 4096u
#define MD_READ_CHUNK (64u << 10)       /* a read of at most this much is one snapshot */
#define MD_FETCH_MAX (1u << 20)         /* longest single read into the cache */
#define MD_CACHE_MIN (256u << 10)
#define MD_MAX_LOCKS 16384u
#define MD_LOCK_IDLE_MS 2000u
#define MD_LOCK_PARK_MS 5000u           /* a kept lock without a transaction for this long is downgraded */
#define MD_LOCK_WORK_MS 30000u
#define MD_WANTED_NS 10000000000ull     /* so long others that wanted a lock may want more */
/* Another host may still take and give back the lock of a descriptor that it believes to be in use,
 * after it was freed: two tokens each time.  A new object there starts so far above that no number
 * of them, from the create to the replay of its batch, looks like a use of the new lock. */
#define MD_TOKEN_GAP ((uint64_t)1 << 32)
#define MD_TXN_MAX_REVOKES 256u

struct md_lock;

/* ---- map: volume offset -> index; open addressing, nothing is ever removed ---- */

struct md_map {
	struct md_map_slot { uint64_t voff; uint32_t index1; } *slot;   /* index + 1; 0: empty */
	uint32_t mask;
	uint32_t used;
};
/* Room for @n keys. */
int md_map_init(struct md_map *m, uint32_t n, struct err *err);
void md_map_fini(struct md_map *m);
void md_map_reset(struct md_map *m);
/* -1: not there */
int md_map_find(const struct md_map *m, uint64_t voff);
/* @voff must not be there. */
void md_map_add(struct md_map *m, uint64_t voff, uint32_t index);

static inline uint64_t md_hash(uint64_t voff)
{
	uint64_t h = (voff >> 9) * 0x9E3779B97F4A7C15u;

	return h >> 20;
}

/* ---- ranges: a small unordered list ---- */

struct md_ranges {
	struct jnl_range *r;
	size_t n, max;
};
/* False: full. */
bool md_ranges_add(struct md_ranges *l, uint64_t voff, uint64_t len);
/* Take [voff, voff+len) out; a range may split.  False: full (nothing changed). */
bool md_ranges_remove(struct md_ranges *l, uint64_t voff, uint64_t len);
bool md_ranges_hit(const struct md_ranges *l, uint64_t voff, uint64_t len);

/* ---- cache: clean sectors only; what is dirty lives in the batches ---- */

struct md_page {
	uint64_t voff;
	uint64_t seq;                   /* changes when a sector is updated or invalidated */
	unsigned refs;                  /* readers that use it; not evicted */
	uint8_t valid;                  /* bit per sector */
	uint64_t epoch[MD_PAGE / MD_SECTOR];    /* in which what is valid was */
	uint64_t guard[MD_PAGE / MD_SECTOR];    /* and of which lock */
	struct md_page *next;           /* hash chain */
	TAILQ_ENTRY(md_page) lru;
	uint8_t data[MD_PAGE];
};
TAILQ_HEAD(md_lru, md_page);

struct md_cache {
	struct md_page **bucket;
	uint32_t mask;
	size_t npages, max_pages;
	struct md_lru lru;              /* head: used last */
};
int md_cache_init(struct md_cache *c, size_t bytes, struct err *err);
void md_cache_fini(struct md_cache *c);
/* All of these: md->mtx held. */
struct md_page *md_cache_get(struct md_cache *c, uint64_t page_voff);   /* +1 ref; NULL: no memory */
void md_cache_put(struct md_page *pg);
struct md_page *md_cache_peek(struct md_cache *c, uint64_t page_voff);
void md_cache_update(struct md *md, uint64_t guard, uint64_t voff, const void *image);
void md_cache_invalidate(struct md *md, uint64_t voff, uint64_t len);

/* ---- guards: what of the cache counts; md_guard.c ---- */

struct md_guard {
	struct md_contents *contents;   /* md_contents.h; may be NULL */
	uint64_t voff, epoch;
	uint64_t token;                 /* of its lock, as we left or saw it; while it is held: not used */
	uint64_t fetches;
	uint64_t wanted_ns;             /* by another host, lately */
	uint64_t given_ns;              /* to another host */
	struct md_guard *next;
};
#define MD_GUARD_BUCKETS 4096u
#define MD_MAX_GUARDS 65536u
/* mtx held.  NULL: no memory. */
struct md_guard *md_guard_get(struct md *md, uint64_t voff);
/* The epoch to read under; never the same twice if there is none. */
uint64_t md_epoch(struct md *md, uint64_t guard);
void md_guard_taken(struct md *md, const struct md_lock *l);
void md_guard_left(struct md *md, const struct md_lock *l);
/* An object of its own from now on. */
void md_guard_new(struct md *md, uint64_t voff);
void md_contents_drop(struct md *md, struct md_guard *g);
void md_guards_free(struct md *md);
/* What we don't hold was changed on disk. */
void md_guards_drop(struct md *md);

/* ---- locks held by this host ---- */

enum md_lock_state {
	MD_LOCK_TAKING,                 /* compare-and-write under way */
	MD_LOCK_HELD,
	MD_LOCK_TO_RELEASE,             /* on a releaser's list; a transaction may take it back */
	MD_LOCK_RELEASING,              /* compare-and-write under way */
};
struct md_lock {
	uint64_t voff, token;
	uint32_t type;
	enum md_lock_state state;
	uint64_t used_ns;
	uint64_t txn_ns;                /* when it was taken, or last left a transaction */
	uint64_t last_seq;              /* newest batch that it guarded; 0 none */
	uint64_t number;                /* acquisitions are numbered; see struct md */
	bool is_new;                    /* its object's transaction has not committed yet */
	uint64_t new_seq;               /* batch that brings it to disk; 0: it was there */
	uint64_t txn_id;                /* last transaction that took it */
	bool dropped;                   /* its object is gone: release as soon as allowed */
	bool keep;                      /* md_lock_keep() */
	bool read_only;                 /* kept or claimed, but only so that nobody else changes it */
	bool shared;                    /* kept: then others may keep it, too */
	bool shared_disk;               /* kept: its downgrade is to LOCK_SHARED_DISK */
	bool parked;                    /* kept, and downgraded without a request */
	uint64_t downgraded_ns, grace_ns;       /* kept: other hosts get that long to read, and then this one to write */
	bool wanted;                    /* md_lock_wanted() */
	bool give;                      /* ... and nobody gets in any more */
	bool gone;                      /* md_lock_gone() */
	struct lkm_recipient offer_to;  /* md_lock_offer() */
	uint64_t lent;                  /* md_lock_lend(): to whom; 0: it isn't */
	unsigned pins;
	unsigned uses;                  /* md_lock_note_use() */
	uint64_t taken_ns, look_ns;     /* when; when to look who wants it */
	bool drop_in_txn;               /* ... if the transaction commits */
	uint64_t guard_seq;             /* batch in which it is guard number guard_index */
	uint32_t guard_index;
	struct md_lock *next;           /* hash chain */
	struct md_lock *txn_next;       /* locks of the running transaction */
	struct md_lock *rel_next;       /* releaser's list */
};
#define MD_LOCK_BUCKETS 8192u
#define MD_HOT 32u
/* An operation has pinned @l.  mtx held. */
void md_lock_note_use(struct md *md, struct md_lock *l);

/* ---- batches ---- */

struct md_batch {
	uint64_t seq;
	uint64_t first_ns;              /* of the first transaction; 0: empty */
	bool data_flush;
	uint64_t lock_number;           /* newest acquisition that it relies on */
	struct jnl_entry *entries;      /* max_entries */
	bool *gone;                     /* entry was revoked; its image does not count */
	size_t nentries, max_entries;
	size_t ngone;
	struct jnl_guard *guards;       /* max_guards */
	size_t nguards, max_guards;
	struct md_ranges revokes;
	struct md_map map;              /* voff -> entry */
	uint8_t *images;                /* aligned; max_entries units */
};

/* ---- the transaction: one at a time, so it is a part of struct md ---- */

struct md_shadow {
	uint64_t voff;
	struct md_lock *guard;          /* NULL: the journal block itself */
	bool gone;
	bool lock;                      /* lock sector of a new object */
	uint8_t *image;                 /* one unit, kept for the next transaction */
};
struct md_txn {
	struct md *md;
	struct lkm *host;
	uint64_t id;
	bool data_flush;
	unsigned max_sectors;
	unsigned nshadows, ngone;
	struct md_shadow shadow[MD_TXN_MAX_SECTORS];
	struct md_map map;
	struct jnl_range revoke_buf[MD_TXN_MAX_REVOKES];
	struct md_ranges revokes;
	struct md_lock *locks;
};

/* The commit record of the newest durable batch. */
struct md_commit_mark {
	uint64_t seq;                   /* 0: none */
	uint64_t voff;
	uint8_t record[sizeof(struct jnl_commit_disk)];
};

struct md {
	struct vmfs_volume *vol;
	struct vuuid volume_uuid;
	uint64_t volume_bytes;
	uint32_t unit;                  /* sector */
	unsigned interval_ms;
	bool use_thread;
	int (*wait_lease)(void *ctx, struct err *err);
	int (*wait_path)(void *ctx, bool commit, struct err *err);
	int (*wait_space)(void *ctx, bool commit, struct err *err);
	void (*died)(void *ctx, const struct err *why);
	bool (*needs_flush)(void *ctx);
	void *wait_ctx;
	void (*busy)(void *ctx, uint64_t voff, uint32_t type);
	void (*recall)(void *ctx, uint64_t who);
	atomic_bool uncached;           /* never with a journal */

	pthread_mutex_t mtx;            /* everything below; held briefly, never across I/O */
	pthread_cond_t changed;         /* transaction ended, batch sealed or durable, lock gone */
	pthread_cond_t work;            /* for the commit thread */
	struct md_cache cache;
	uint64_t poll_ns;
	pthread_cond_t stirred;         /* ends md_locks_rest() */
	uint64_t busy_ns;               /* when a lock was last in heavy use; protected by mtx */
	uint64_t wanted_ns;             /* any of our locks, lately */
	uint64_t changed_ns;            /* when the last transaction changed something */
	uint64_t hot[MD_HOT];           /* locks that were wanted last */
	unsigned next_hot;
	unsigned nwanted;               /* locks that are wanted */
	uint64_t look_all_ns;           /* when to look which locks are due */
	atomic_bool guarded;            /* md_set_guarded() */
	_Atomic uint64_t epoch;         /* of everything, if not guarded */
	uint64_t last_epoch;            /* newest one given out */
	_Atomic uint64_t barriers;      /* md_barriers() */
	struct md_guard *guard_bucket[MD_GUARD_BUCKETS];
	unsigned nguards;
	size_t contents_bytes;          /* of all guards */
	struct hist commits;            /* how long until a batch was durable */
	struct md_stats stats;

	/* transaction */
	bool txn_active;
	unsigned seal_wanted;           /* who wants to seal goes before who wants to begin */
	unsigned txn_next, txn_serving; /* tickets, so that a series of transactions starves no other thread */
	struct md_txn txn;              /* contents: the thread that began it */

	/* journal; set while no other thread is there */
	bool journal_on;
	struct lkm *host;
	unsigned txn_most;              /* sectors that a transaction can have */
	struct jnl_hdr hdr;
	struct md_batch *running, *committing, *spare;
	struct md_batch *last;          /* the newest durable one; perhaps not in place yet, or not flushed */
	uint64_t durable_seq;           /* newest batch whose journal write is flushed */
	uint64_t inplace_seq;           /* newest batch whose in-place writes are complete */
	uint64_t flushed_seq;           /* ... and flushed */
	struct md_commit_mark commit_mark;
	atomic_bool dead;
	struct err dead_err;

	struct fair_mutex commit_mtx;   /* one commit or release at a time; taken before mtx */
	uint8_t *desc_buf, *commit_buf; /* commit_mtx */
	uint32_t *order;                /* commit_mtx: entries by address */
	pthread_t thread;
	bool thread_running, stop;
	uint64_t urgent_seq;            /* a caller of md_sync() waits for the thread to commit this batch */
	uint64_t inplace_ns;            /* how long the last batch's in-place writes took */

	struct md_lock *lock_bucket[MD_LOCK_BUCKETS];
	unsigned nlocks;
	uint64_t lock_number;           /* of the newest acquisition */
	uint64_t hard_number;           /* acquisitions up to this one are durable */
	bool locks_dropped;             /* one waits for its release */
};

static inline uint64_t md_page_voff(uint64_t voff) { return voff - voff % MD_PAGE; }
/* Bit of the sector at @voff in its page. */
static inline uint8_t md_page_bit(const struct md *md, uint64_t voff)
{
	return (uint8_t)(1u << (voff % MD_PAGE / md->unit));
}

/* md.c */
/* Flush the volume; what was complete before is then known to be durable.  mtx not held. */
int md_flush(struct md *md, struct err *err);
uint64_t md_now_ns(void);
/* 0, or -ESTALE: the lease is not proved, and waiting for it was in vain. */
int md_gate(const struct md *md, const struct lkm *host, struct err *err);
/* Something failed with @err: is it to be tried again, since only the lease had lapsed, or the device could not be
 * reached or is full?  Waits; if that's in vain @err may say why. */
bool md_again(const struct md *md, const struct lkm *host, struct err *err);
bool md_path_lost(const struct err *err);
/* The same for a full device only. */
bool md_space_again(const struct md *md, bool commit, struct err *err);
/* The same for what somebody reads, who may give it up. */
bool md_read_again(const struct md *md, struct err *err);
int md_dead_error(struct md *md, struct err *err);      /* mtx held */

/* md_journal.c */
void md_journal_free(struct md *md);

/* md_batch.c; mtx held */
struct md_batch *md_batch_new(const struct md *md, struct err *err);
void md_batch_free(struct md_batch *b);
void md_batch_reset(struct md_batch *b, uint64_t seq);
bool md_batch_empty(const struct md_batch *b);
/* Would @sectors more sectors and all that may come with them fit? */
bool md_batch_room(const struct md *md, const struct md_batch *b, unsigned sectors);
const uint8_t *md_batch_find(const struct md *md, const struct md_batch *b, uint64_t voff);
/* The newest image among the batches that are not in place, or NULL. */
const uint8_t *md_find_unplaced(const struct md *md, uint64_t voff);
/* Merge the transaction; can't fail (room was reserved). */
void md_batch_merge(struct md *md, struct md_batch *b, struct md_txn *t);
/* Remove revoked entries, so that the images are contiguous. */
void md_batch_compact(const struct md *md, struct md_batch *b);

/* md_commit.c */
/* Flush what is in place; should the device have been away, what was written since the last flush is written
 * again first, since it may have been in a cache that is gone.  commit_mtx held. */
int md_flush_place(struct md *md, struct err *err);
/* Commit the running batch if it has anything.  No lock held. */
int md_commit_batch(struct md *md, struct err *err);
int md_thread_start(struct md *md, struct err *err);
void md_thread_stop(struct md *md);

/* md_lock.c */
struct md_lock *md_lock_find(struct md *md, uint64_t voff);     /* mtx held */
void md_locks_free(struct md *md);
/* The transaction is about to be merged: its new locks come with the running batch.  mtx held. */
void md_lock_number_new(struct md *md, struct md_txn *t);
void md_lock_end_txn(struct md *md, struct md_txn *t, bool committed);  /* mtx held */
/* It isn't held any more, as far as we know.  mtx held. */
void md_lock_remove(struct md *md, struct md_lock *l);
/* Tenths of a period (params.poll_ms). */
static inline uint64_t md_tenths(const struct md *md, unsigned n) { return md->poll_ns * n / 10; }
#define MD_GIVEN_10 10u         /* who was given a lock needs as long to notice */

/* md_lock_release.c */
enum md_release {
	MD_RELEASE_IDLE,                /* what nobody has used for @idle_ms (0: all) */
	MD_RELEASE_UNUSED,              /* what nobody has used for long */
	MD_RELEASE_DROPPED,
	MD_RELEASE_WANTED,
};
/* Release some of what may go.  How many went; -errno: the journal is dead.  No lock held. */
int md_locks_release_some(struct md *md, unsigned idle_ms, enum md_release which, struct err *err);

/* md_txn.c */
/* The sector of lock @l of a new object, as an image of the transaction. */
int md_txn_lock_image(struct md_txn *t, struct md_lock *l, const void *image, struct err *err);

#endif

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * md: metadata cache, transactions, journal.
 *
 * Everything in the volume that is not file data is read and written through here, by volume offset.
 * A transaction is one operation: it takes the on-disk locks that it needs, reads, writes into
 * private shadow sectors, and is then merged whole into the running *batch* (md_txn_commit) or
 * dropped whole (md_txn_abort).  A batch is what goes to the journal: after-images of all sectors
 * changed by its transactions in one contiguous write, a flush, then the same images in place.
 * Batches are committed in order, when asked (md_sync), when full, and by a timer.
 *
 * Invariants (numbered, quoted by the code):
 *  1. Sectors change on disk only by a committed batch, except: lock sectors of objects that exist
 *     (compare-and-write), the heartbeat slot, the journal block.
 *  2. An in-place write of batch n is submitted only after the journal write of n is flushed.
 *  3. The journal has two halves; batch n overwrites the half of n-2 only after n-2's in-place
 *     writes are flushed (by n-1's journal flush).
 *  4. A lock is released only after the in-place writes of every batch that it guarded are flushed.
 *  5. File data that a batch makes reachable (new blocks) is flushed before its journal write is
 *     submitted (md_txn_needs_data_flush).
 *  6. A resource freed in batch n is reused only after n is in place; what was metadata there has a
 *     revoke record in n (md_revoke), so that replay never writes on it again.
 *  7. A lock is durable before the journal write of a batch that it guards (one more flush, only
 *     for batches with newly taken locks and no data flush), or comes with the batch (that of a new
 *     object).  So for a dead incarnation's batch:
 *     all guards still held with the token of the record: replay applies it; one released since:
 *     it and what is before it is in place already; one older than its record: a device lost what
 *     it had flushed, the batch was never durable: it and what follows is dropped.
 *  8. A sector has one lock: whoever changes it, on any host, holds that lock, and it's the guard.
 *     (A new FD's sectors: the FD's own new lock, md_txn_lock_new(); not the cluster's, since that
 *     may be held on long after the FD's lock has gone to another host.)
 */
#ifndef LUNETTE_VMFS_MD_H
#define LUNETTE_VMFS_MD_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "common/err.h"
#include "common/hist.h"
#include "lockmgr/lockmgr.h"
#include "vmfs/lvm/volume.h"

struct md;
struct md_txn;

#define MD_SECTOR 512u

struct md_params {
	struct vmfs_volume *vol;
	size_t cache_bytes;
	struct vuuid volume_uuid;       /* written into the journal's header */
	unsigned commit_interval_ms;
	bool no_commit_thread;
	/* The lease has lapsed: wait until it holds again; -errno: it won't, or nobody waits any more.
	 * NULL: what needs the lease fails at once. */
	int (*wait_lease)(void *ctx, struct err *err);
	/* The device could not be reached (ERR_PATH_LOST, ERR_UNKNOWN_OUTCOME): wait until a heartbeat that was
	 * sent after now has landed, so that all that this host had is still its own; -errno: likewise.
	 * @commit: nobody who asks for something can give that up.  NULL: it's an error. */
	int (*wait_path)(void *ctx, bool commit, struct err *err);
	/* The device refused a write for lack of space: wait before the next attempt; -errno: give up.  @commit: as
	 * for wait_path.  NULL: it is an error. */
	int (*wait_space)(void *ctx, bool commit, struct err *err);
	/* The journal is dead, for another reason than that this host is out.  No lock is held. */
	void (*died)(void *ctx, const struct err *why);
	/* False if every completed write is durable already.  NULL: always true. */
	bool (*needs_flush)(void *ctx);
	void *wait_ctx;
	unsigned poll_ms;               /* how often locks are looked at that others wanted lately; 0: 10 */
	/* A transaction needs a lock that another live host has (it then fails with -EBUSY).  May be NULL. */
	void (*busy)(void *ctx, uint64_t voff, uint32_t type);
	/* A lock that was lent to @who is about to go: nothing is kept any more when this returns.  Not NULL where locks
	 * are lent; a lock of md's is held. */
	void (*recall)(void *ctx, uint64_t who);
};
/* Read-only until md_start_journal(). */
int md_open(const struct md_params *params, struct md **md, struct err *err);
/* Also without a journal.  Does not commit. */
void md_close(struct md *md);

/* Every ATS is durable on completion (enum bio_cache), so invariant 7 needs no flush. */
void md_set_durable_locks(struct md *md);
/* A vmfs_verify_fn.  Ends @host if @dev has lost one of its locks or its last batch. */
int md_verify(void *md, struct lkm *host, struct bio_dev *dev, struct err *err);

/* The volume became longer. */
void md_set_volume_bytes(struct md *md, uint64_t bytes);

/* All functions that take the size of a journal block use a spare's own size for a spare (jnl_bytes_at()). */

/* Start writing: @host has a slot; the journal block [journal_voff, +journal_bytes) is ours, is
 * formatted here (durable on return) and then entered into the slot by the caller. */
int md_start_journal(struct md *md, struct lkm *host, uint64_t journal_voff, uint64_t journal_bytes,
		     struct err *err);
/* Erase the batches and orphans of a dead host's journal after its replay, and keep the header.  Durable on return. */
int md_journal_retire(struct md *md, struct lkm *host, uint64_t voff, uint64_t bytes, struct err *err);
/* md_start_journal() in a retired journal that our slot names already.  One sector write changes its owner. */
int md_take_over_journal(struct md *md, struct lkm *host, uint64_t journal_voff, uint64_t journal_bytes,
			 struct err *err);
/* This lock was taken by lkm_lock() before the journal was there: from now on it is one of ours. */
int md_lock_adopt(struct md *md, uint64_t voff, uint32_t type, uint64_t token, struct err *err);
/* Commit everything, release all locks, wipe what a journal begins with. */
int md_stop_journal(struct md *md, struct err *err);
/* The same, but the lock at @keep, which is pinned, stays held: the caller releases it (lkm_unlock()) when
 * the slot doesn't name the block any more.  @whole: wipe all of the block. */
int md_stop_journal_holding(struct md *md, uint64_t keep, uint64_t *token, bool whole,
			    struct err *err);
/* How many entries the table of orphans has, and can have. */
int md_count_orphans(struct md *md, unsigned *used, unsigned *most, struct err *err);
/* Objects still being removed must not lose their entry in the table: -EBUSY. */
int md_no_orphans(struct md *md, struct err *err);
/* Wipe a journal's block, the header last; durable on return. */
int md_journal_wipe(struct md *md, struct lkm *host, uint64_t voff, uint64_t bytes, bool whole,
		    struct err *err);
/* Is the block that @hb names a journal of that very incarnation?  1, 0, -errno. */
int md_journal_is_of(struct md *md, const struct hb *hb, uint64_t bytes, struct err *err);

/* End as a crash would: nothing is written any more, no I/O is under way on return.  Before the host
 * is abandoned; md_close() comes later.  Also without a journal. */
void md_abandon(struct md *md);
/* Stops all writing because of @err, and leaves the locks to a recovery.  Returns the error that later calls get. */
int md_die(struct md *md, const struct err *err);

/* ---- reading: any offset and length; from @t's shadows (if not NULL), cache, or disk ----
 *
 * @guard: volume offset of the lock that guards what is read.  Beside other hosts (md_set_guarded()) what
 * is in the cache counts as long as the guard's epoch lasts: while this host holds the lock, and
 * before and after, as long as the lock's token shows that nobody else had it meanwhile. */
int md_read(struct md *md, struct md_txn *t, uint64_t guard, uint64_t voff, void *buf, size_t len,
	    struct err *err);
#define MD_UNGUARDED 0u         /* no lock is known to be held: beside other hosts from the disk, or our batches */
#define MD_OWN 1u               /* of our journal */
/* In place of @t: read what is in the cache, else -EAGAIN, without a wait and without words. */
#define MD_CACHED_ONLY ((struct md_txn *)-1)
/* Read-only beside a host that writes: from now on every read goes to the disk. */
void md_set_uncached(struct md *md);
/* Undo that, while no thread reads. */
void md_set_cached(struct md *md);
/* Read a range into the cache, in large pieces; errors are ignored. */
void md_prefetch(struct md *md, uint64_t guard, uint64_t voff, size_t len);
/* From now on each lock decides what of the cache counts (true), or all of it does (false).  Nothing that
 * is in the cache counts any more. */
void md_set_guarded(struct md *md, bool guarded);
/* The epoch of what @guard guards; another one than before: what was derived from it is out of date. */
uint64_t md_guard_epoch(struct md *md, uint64_t guard);
/* The lock sector of @guard, which this host doesn't hold, was read: not exclusive, with this token. */
uint64_t md_guard_seen(struct md *md, uint64_t guard, uint64_t token);
/* What was read of [voff, voff+len) under @from is @guard's from now on, whose object is being made there. */
void md_inherit(struct md *md, uint64_t guard, uint64_t from, uint64_t voff, uint64_t len);
/* How often something that @guard guards was read from the disk. */
uint64_t md_guard_fetches(struct md *md, uint64_t guard);
/* Counts the events after which no earlier reading of a lock may be used: this host has found that another may have
 * changed something, or it has tried to take the lock of a descriptor. */
uint64_t md_barriers(struct md *md);
/* Drop clean cached sectors of a range (blocks that become file data). */
void md_forget(struct md *md, uint64_t voff, uint64_t len);

/* ---- transactions ----
 * One at a time per volume: begin waits for the mutex, commit and abort release it. */

/* @max_sectors: most sectors that it will change (<= MD_TXN_MAX_SECTORS; no more than md_txn_most()
 * are possible): a full batch is committed first.  -ESTALE: lease lost; -EIO: the journal is dead after an error (sticky). */
#define MD_TXN_MAX_SECTORS 256u
int md_txn_begin(struct md *md, unsigned max_sectors, struct md_txn **t, struct err *err);
/* Hold the on-disk lock at @voff exclusively for this transaction.  Kept (cached) afterwards. */
int md_txn_lock(struct md_txn *t, uint64_t voff, uint32_t type, struct err *err);
/* The lock of an object that @t creates under a cluster's lock held by @t, @under: held exclusively by us
 * from now on.  Its sector is an image of the batch, as in ESX's journal (real-volumes.md 9.1), with
 * a token from @generation on (of the new FD), as ESX does, or far above that of an earlier object.
 * Beside other hosts the lock of an earlier object is taken by compare-and-write instead, unless it says that
 * the object was removed: one of them may take it just then, believing that it is still there. */
int md_txn_lock_new(struct md_txn *t, uint64_t voff, uint32_t type, uint32_t generation,
		    uint64_t under, struct err *err);
/* The object of this lock is freed by @t: its lock is released when @t's batch is durable. */
void md_txn_lock_drop(struct md_txn *t, uint64_t voff);
/* Keep this lock, held by @t, until md_lock_unkeep(): nothing releases it but the end of the journal. */
void md_lock_keep(struct md_txn *t, uint64_t voff);
void md_lock_unkeep(struct md *md, uint64_t voff);
/* Of one that is kept: others may have it like this, too (@shared), from the next time that it is given; or they
 * may not.  And: have it given now. */
void md_lock_share(struct md *md, uint64_t voff, bool shared);
void md_lock_share_now(struct md *md, uint64_t voff);
/* Makes a kept lock exclusive again if it was downgraded for being idle. */
int md_lock_unpark(struct md *md, uint64_t voff, struct err *err);
/* The lock's release will be an offer to @to (NULL: a normal release again).  False: it is not held. */
bool md_lock_offer(struct md *md, uint64_t voff, const struct lkm_recipient *to);
/* Take a descriptor's lock that others have in @mode, LOCK_READ_ONLY or LOCK_SHARED_DISK, as one of them; it is kept.
 * -EBUSY: somebody has it otherwise, or we have. */
int md_lock_join(struct md *md, uint64_t voff, enum lock_mode mode, struct err *err);
/* Downgrades a kept lock to LOCK_SHARED_DISK.  Not from inside a transaction. */
int md_lock_share_disk(struct md *md, uint64_t voff, struct err *err);
/* Tries once to get a read claim on a descriptor's lock, unless another host has asked for it lately.  It is released
 * like any lock that is not kept, and upgraded by a change.  True: *token is the lock's. */
bool md_lock_claim(struct md *md, uint64_t voff, uint64_t *token);
enum md_access {
	MD_ACCESS_NONE,
	MD_ACCESS_READ,                 /* downgraded, joined or claimed */
	MD_ACCESS_WRITE,                /* or about to be */
};
/* How this host has the lock, without waiting.  MD_ACCESS_READ counts as a use, and sets *token. */
enum md_access md_lock_access(struct md *md, uint64_t voff, uint64_t *token);
/* Makes md_give_locks() release a lock that only remains from an earlier change. */
void md_lock_shed(struct md *md, uint64_t voff);

/* ---- locks beside other hosts, without a transaction ----
 *
 * A pinned lock isn't given to others.  A lock that is wanted (md_lock_wanted()) goes when nobody has used it
 * for a moment; or it takes no new pins when it was ours for long enough, and goes with the last one.
 * It isn't taken back before somebody else had it, or for a moment.  One that is kept doesn't go: it becomes
 * read-only when everything that it guards is in place, so that others can read, and exclusive again
 * when a transaction needs it.
 */
/* Hold exclusively and pin.  -EBUSY (ERR_LOCK_HELD): another host has it, or is about to get it. */
int md_lock_pin(struct md *md, uint64_t voff, uint32_t type, struct err *err);
/* Is it held, or being taken or released?  Does not wait. */
bool md_lock_exists(struct md *md, uint64_t voff);
/* Pin it if it is held: @exclusively, or in whatever mode. */
bool md_lock_pin_held(struct md *md, uint64_t voff, bool exclusively);
void md_lock_unpin(struct md *md, uint64_t voff);
/*
 * Somebody outside of this process (@who, not 0) wants to keep what this lock guards.  True: it's ours exclusively, and
 * nobody wants it; `recall` comes before it goes.  What was read after that may be kept if the lock is still
 * lent then, and if a recall is heard of also by who is just being told.
 */
bool md_lock_lend(struct md *md, uint64_t voff, uint64_t who);
bool md_lock_is_lent(struct md *md, uint64_t voff, uint64_t who);
/* It was taken of an object that is gone: another host may make a new one there, lock and all, so that it
 * counts as held no longer, and goes as soon as it can. */
void md_lock_gone(struct md *md, uint64_t voff);
struct md_held {
	uint64_t voff, token;
	uint32_t type;
	bool keep;
};
/* Locks that others may want and that are due to be looked at; @max at most.  Returns how many. */
size_t md_locks_due(struct md *md, struct md_held *held, size_t max);
/* When to ask again. */
unsigned md_locks_look_ms(struct md *md);
/* While no lock is wanted or in heavy use, waits until all are due, md_locks_stir() or md_set_guarded(). */
void md_locks_rest(struct md *md);
void md_locks_stir(struct md *md);
/* Another host wants this one. */
void md_lock_wanted(struct md *md, uint64_t voff);
/* A lock that isn't ours was seen with this token: somebody else had it since? */
void md_lock_moved(struct md *md, uint64_t voff, uint64_t token);
/* Give what is to be given and can be; commits first where that takes it.  *again: something is left. */
int md_give_locks(struct md *md, bool *again, struct err *err);
/* Waits, for about a second at most, until a host that wants this kept lock has had time to read under it.  Writes that
 * follow each other without a gap would starve that host.  Call it without a pin or transaction. */
void md_lock_make_way(struct md *md, uint64_t voff);
/* Discard [voff, voff+len), which is free and was freed durably.  Beside other hosts @guard, the lock that its
 * allocation needs, must be pinned.  On return the command has ended, or the lock will never be released. */
int md_discard(struct md *md, uint64_t guard, uint64_t voff, uint64_t len, struct err *err);
/* Change bytes.  @guard: volume offset of a lock held by @t.  Sectors that are not written whole
 * are read first. */
int md_write(struct md_txn *t, uint64_t guard, uint64_t voff, const void *buf, size_t len,
	     struct err *err);
/* [voff, voff+len) (whole sectors) stops being metadata in this transaction. */
int md_revoke(struct md_txn *t, uint64_t voff, uint64_t len, struct err *err);
/* New data blocks become reachable by @t (invariant 5). */
void md_txn_needs_data_flush(struct md_txn *t);
/* Objects whose removal or truncation must be finished if this host dies, journals of others that are being
 * freed (kept in the journal block; recovery hands them to the recoverer).  add: -ENOSPC when the table is full. */
int md_orphan_add(struct md_txn *t, uint32_t fd_addr, uint32_t generation, struct err *err);
int md_orphan_del(struct md_txn *t, uint32_t fd_addr, uint32_t generation, struct err *err);
/* Merge into the running batch.  Returns 0 always but for a journal that died.  Frees @t. */
int md_txn_commit(struct md_txn *t, struct err *err);
/* Forget all changes; frees @t.  NULL is allowed. */
void md_txn_abort(struct md_txn *t);
unsigned md_txn_sectors(const struct md_txn *t);        /* changed so far */
unsigned md_txn_revokes_left(const struct md_txn *t);   /* ranges that are not neighbours */
/* Sectors of the largest transaction: fewer than MD_TXN_MAX_SECTORS in a small journal of large
 * sectors. */
unsigned md_txn_most(const struct md *md);

/* Sequence numbers of batches: the one that a transaction committed now would be part of, and the
 * newest durable one. */
uint64_t md_running_seq(struct md *md);
uint64_t md_durable_seq(struct md *md);
/* The newest batch whose changes a read of the device shows. */
uint64_t md_inplace_seq(struct md *md);
/* Make everything up to batch @seq durable (UINT64_MAX: all).  Not from inside a transaction. */
int md_sync(struct md *md, uint64_t seq, struct err *err);
/* Whether a commit takes round trips to a shared LUN, which are worth spending on something else meanwhile. */
bool md_commits_are_slow(struct md *md);
/* If so, begins the commit of the running batch now, for a caller that will soon call md_sync(). */
void md_sync_soon(struct md *md);
/* md_sync() of all batches, which are also in place on return. */
int md_sync_inplace(struct md *md, struct err *err);
/* Release cached locks that no transaction used for @idle_ms (0: commits first, then all that no
 * transaction holds right now).  Not from inside a transaction. */
int md_release_locks(struct md *md, unsigned idle_ms, struct err *err);
bool md_is_dead(const struct md *md);
/* Nothing is written any more; @err says why. */
int md_end(struct md *md, const struct err *err);

/* Counters since md_open(). */
struct md_stats {
	uint64_t transactions, batches, sectors, flushes;       /* committed; sectors: in batches */
	uint64_t hits, misses;                                  /* cache, in pages */
	uint64_t lock_acquires, lock_hits, lock_releases;       /* hits: was held already */
	struct hist_sum commit_ns;                              /* of a batch, until it was durable */
};
void md_get_stats(struct md *md, struct md_stats *st);

/* ---- recovery ---- */
struct md_orphan { uint32_t fd_addr, generation; };
struct md_recovery {
	unsigned batches, applied, skipped, revoked;
	bool foreign;                   /* the journal block is not ours: nothing was done */
	bool freed;                     /* it is no journal any more: an earlier recovery freed it */
	struct md_orphan *orphans;      /* allocated (mem_free()) */
	size_t norphans;
};
/* Replay the journal of dead incarnation (@dead) that @host has marked (lkm_recover_begin).
 * Idempotent.  In-place writes are flushed on return.  The caller then adopts the orphans and
 * the journal block, and ends with lkm_recover_end(). */
int md_replay(struct md *md, struct lkm *host, const struct hb *dead, uint64_t journal_bytes,
	      struct md_recovery *rec, struct err *err);
/* Look only: does this journal block hold our format (1), idle or foreign bytes (0)? -errno. */
int md_journal_probe(struct vmfs_volume *vol, uint64_t voff, uint64_t bytes, bool *has_content,
		     struct err *err);
/* What slot @of names as its journal becomes an empty one of that incarnation; durable.  @bytes: of a journal.  Only
 * while nobody uses the volume: nothing here asks for a lease. */
int md_journal_make_empty(struct vmfs_volume *vol, const struct vuuid *volume_uuid, const struct hb *of,
			  uint64_t bytes, struct err *err);

#endif

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * lockmgr: this host's presence on a volume (heartbeat slot) and on-disk locks.
 *
 * lockmgr knows sectors, not files: it sees the volume through `struct lkm_io`, addressed by volume
 * offset.  The protocol, its reasons and invariants: locking.md.
 */
#ifndef LUNETTE_LOCKMGR_H
#define LUNETTE_LOCKMGR_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "common/err.h"
#include "common/hist.h"
#include "common/le.h"
#include "common/uuid.h"

/* ---- on-disk heartbeat slot (format/vmfs.md 4.1; real volumes R5, R6) ---- */

#define HB_MAGIC_FREE 0xABCDEF01u
#define HB_MAGIC_IN_USE 0xABCDEF02u
#define HB_BYTES 512u                   /* the part of a slot that is used */

struct hb_disk {
	le32 state;                     /* 0x00  HB_MAGIC_* */
	le64 addr;                      /* 0x04  own volume offset */
	le64 gen;                       /* 0x0C  odd in use, even free, 0 never used */
	le64 stamp;                     /* 0x14  microseconds of host uptime at the last refresh */
	struct vuuid owner;             /* 0x1C  host UUID, zero when free */
	le32 journal_addr;              /* 0x2C  FB (VMFS-3/5) or JB (VMFS-6) address, 0 none */
	le32 fs_major;                  /* 0x30  4, 14, 24 */
	uint8_t fs_minor;               /* 0x34 */
	uint8_t lock_impl;              /* 0x35  3 [R5][R6], 0 [R3] */
	char ip[46];                    /* 0x36  text */
	le64 journal_voff;              /* 0x64  volume offset of the journal */
	struct vuuid replay_host;       /* 0x6C  who replays this slot's journal */
	uint8_t unknown_7c[24];         /* 0x7C */
	le64 replay_hb;                 /* 0x94  replaying host's slot (volume offset) */
	le64 replay_gen;                /* 0x9C */
	uint8_t unknown_a4[220];        /* 0xA4 */
	uint8_t ext[128];               /* 0x180 ours: struct hb_ext_disk; zero for ESX and when free */
};
_Static_assert(offsetof(struct hb_disk, gen) == 0x0C, "hb gen");
_Static_assert(offsetof(struct hb_disk, owner) == 0x1C, "hb owner");
_Static_assert(offsetof(struct hb_disk, journal_addr) == 0x2C, "hb journal");
_Static_assert(offsetof(struct hb_disk, ip) == 0x36, "hb ip");
_Static_assert(offsetof(struct hb_disk, journal_voff) == 0x64, "hb journal_voff");
_Static_assert(offsetof(struct hb_disk, replay_hb) == 0x94, "hb replay_hb");
_Static_assert(offsetof(struct hb_disk, ext) == 0x180, "hb ext");
_Static_assert(sizeof(struct hb_disk) == HB_BYTES, "hb size");

/* What a host is about to change by compare-and-write, where that needs help to be atomic (core_mutex.h). */
enum hb_register { HB_AT_SECTOR, HB_AT_SLOT, HB_REGISTERS };

struct hb {
	bool in_use;
	uint64_t addr, gen, stamp_us;
	struct vuuid owner;
	uint32_t journal_addr;
	uint32_t fs_major;
	uint8_t fs_minor, lock_impl;
	char ip[47];
	uint64_t journal_voff;
	struct vuuid replay_host;
	uint64_t replay_hb, replay_gen;
	/* extension (locking.md 2.1); has_ext false: a foreign host or a free slot */
	bool has_ext;
	struct hb_ext {
		uint32_t mode;                  /* enum lkm_fence_mode */
		uint32_t beat_ms, submit_ms, watchdog_ms, io_ms, lease_ms;  /* B F T D L */
		uint64_t pr_key;
		uint64_t features;
		/* FILE mode: the process behind the slot */
		uint32_t pid;
		uint64_t pid_start;             /* field 22 of /proc/PID/stat */
		uint64_t pid_ns;                /* inode of /proc/PID/ns/pid; 0 unknown */
		uint8_t boot_id[16];
		uint8_t machine_id[16];
		uint64_t says[HB_REGISTERS];    /* volume offset of a sector; index of a slot + 1; 0: none */
		uint32_t knows;                 /* whom it reckons with: lkm_mutex_sum() of them */
	} ext;
};

#define HB_FEATURE_EXCLUSIVE 1u         /* in features: no other host beside this one */
#define HB_FEATURE_MUTEX 2u             /* it orders its compare-and-writes with those of others (core_mutex.h) */

enum lkm_fence_mode { LKM_FENCE_FILE = 1, LKM_FENCE_TIME = 2, LKM_FENCE_PR = 3 };

const char *lkm_fence_mode_to_str(enum lkm_fence_mode mode);
/* Returns 0 or -EINVAL. */
int lkm_fence_mode_parse(const char *text, enum lkm_fence_mode *mode);

/* Pure codecs.  decode: @want_addr is the slot's own volume offset; wrong state, addr, a generation
 * of the wrong parity, a free slot with an owner or journal, or a bad extension CRC is
 * ERR_CORRUPT/BAD_MAGIC.  An extension left by an earlier incarnation does not count (has_ext false).
 * encode patches the known fields into @buf (HB_BYTES), keeping what it does not know; freeing
 * clears our extension. */
int hb_decode(const void *buf, size_t len, uint64_t want_addr, struct hb *hb, struct err *err);
void hb_encode(const struct hb *hb, void *buf);
/* Who has used a slot (format/heartbeat-extension.md, "history mark"). */
enum hb_history {
	HB_OWN,                 /* nobody, or only Lunette */
	HB_ADOPTED,             /* another implementation, but not since the volume was adopted */
	HB_FOREIGN,
};
enum hb_history hb_history(const void *buf);
/* Turns a free slot of HB_FOREIGN into one of HB_ADOPTED. */
void hb_mark_adopted(void *buf);
/* The key of an incarnation under persistent reservations (2.2). */
uint64_t lkm_pr_key(unsigned slot, uint64_t gen);
/* The slot that a reservation key names; UINT32_MAX: the key is not Lunette's. */
uint32_t lkm_pr_key_slot(uint64_t key);
/* The address that this host writes into its slot. */
void lkm_host_address(char text[47]);

/* ---- on-disk lock (format/vmfs.md 4.2) ---- */

#define LOCK_BYTES 512u
#define LOCK_TYPE_FD 0x10C00001u
#define LOCK_TYPE_FB_CLUSTER 0x10C00002u        /* SFB cluster on VMFS-6 */
#define LOCK_TYPE_SB_CLUSTER 0x10C00003u
#define LOCK_TYPE_PB_CLUSTER 0x10C00004u
#define LOCK_TYPE_FD_CLUSTER 0x10C00005u
#define LOCK_TYPE_PB2_CLUSTER 0x10C00006u
#define LOCK_TYPE_JB_CLUSTER 0x10C00007u
#define LOCK_TYPE_LFB_CLUSTER 0x10C00008u

enum lock_mode {
	LOCK_FREE = 0, LOCK_EXCLUSIVE = 1, LOCK_READ_ONLY = 2, LOCK_MULTI_WRITER = 3,
	LOCK_CLAIM = 0x100,             /* never on disk: asks lkm_lock() for a read claim, if the lock is free */
	LOCK_SHARED_DISK,               /* on disk, LOCK_MULTI_WRITER with a mark: see lock_is_shared_disk() */
};
#define LOCK_MAX_HOLDERS 8

struct lock_holder_disk {
	le64 hb_addr;
	le64 hb_gen;
	struct vuuid owner;
};
struct lock_disk {
	le32 type;                      /* 0x00  LOCK_TYPE_* */
	le64 addr;                      /* 0x04  own volume offset */
	le64 hb_addr;                   /* 0x0C  holder's slot; kept after release */
	le64 hb_gen;                    /* 0x14  kept after release */
	le64 token;                     /* 0x1C  +1 acquired, +1 released */
	le32 mode;                      /* 0x24  enum lock_mode */
	struct vuuid owner;             /* 0x28  zero when unlocked */
	le64 serial;                    /* 0x38  number of the lock write, ascending per host boot */
	le32 num_holders;               /* 0x40  modes 2 and 3 */
	struct lock_holder_disk holders[LOCK_MAX_HOLDERS];      /* 0x44 */
	uint8_t unknown_144[32];        /* 0x144 */
	le32 gbl_num_holders;           /* 0x164 */
	le64 gbl_gen;                   /* 0x168 */
	le32 gbl_brk;                   /* 0x170 */
	uint8_t unknown_174[140];       /* 0x174; 0x198: a record seen once on R6, kept */
};
_Static_assert(offsetof(struct lock_disk, token) == 0x1C, "lock token");
_Static_assert(offsetof(struct lock_disk, owner) == 0x28, "lock owner");
_Static_assert(offsetof(struct lock_disk, serial) == 0x38, "lock serial");
_Static_assert(offsetof(struct lock_disk, holders) == 0x44, "lock holders");
_Static_assert(offsetof(struct lock_disk, gbl_num_holders) == 0x164, "lock gbl");
_Static_assert(sizeof(struct lock_disk) == LOCK_BYTES, "lock size");

struct lock_rec {
	uint32_t type;
	uint64_t addr, hb_addr, hb_gen, token;
	enum lock_mode mode;
	struct vuuid owner;
	uint64_t serial;
	uint32_t num_holders;
	struct { uint64_t hb_addr, hb_gen; struct vuuid owner; } holders[LOCK_MAX_HOLDERS];
};
/* @want_type (0: any type that there is), @want_addr: what the sector must say; a difference is
 * ERR_CORRUPT, never "free".  So are: mode, holders or owner that contradict each other.  Global
 * holders (never seen, meaning unknown) are ERR_UNSUPPORTED. */
int lock_decode(const void *buf, size_t len, uint32_t want_type, uint64_t want_addr,
		struct lock_rec *lock, struct err *err);
/* Patches the known fields into @buf (LOCK_BYTES). */
void lock_encode(const struct lock_rec *lock, void *buf);
/* A free lock, with its token, says that its object was removed; its next change ends that.  In fields that ESX has, with
 * values that it leaves in no lock: no last holder, and the complement of the token as the serial. */
void lock_set_gone(struct lock_rec *lock);
bool lock_is_gone(const struct lock_rec *lock);
/* An offered lock is multi-writer with one holder, and hb_addr and hb_gen name the recipient: see lkm_offer(). */
#define LOCK_OFFER_SERIAL 0x315245464F4E554Cull /* "LUNOFER1"; the digit is the version */
bool lock_is_offered(const struct lock_rec *lock);
/* A read claim is an exclusive lock whose owner changes nothing before an lkm_upgrade(). */
#define LOCK_CLAIM_SERIAL 0x31444145524E554Cull /* "LUNREAD1"; the digit is the version */
bool lock_is_claim(const struct lock_rec *lock);
/* The mark of a multi-writer lock whose holders all write the file's data, and change none of its metadata.  Only a
 * downgrade sets it, and it lasts until the lock is free.  Such a lock is never upgraded. */
#define LOCK_SHARED_DISK_SERIAL 0x314B5349444E554Cull /* "LUNDISK1"; the digit is the version */
bool lock_is_shared_disk(const struct lock_rec *lock);
/* False: nothing that the lock guards can change before its token does. */
bool lock_has_writer(const struct lock_rec *lock);
const char *lock_type_to_str(uint32_t type);
const char *lock_mode_to_str(enum lock_mode mode);

/* ---- the volume as lockmgr sees it ---- */

struct lkm;

struct lkm_io {
	void *ctx;
	/* Volume offsets; all sector-aligned; return 0 or -errno.  compare_write as
	 * bio_compare_write(): -EILSEQ on miscompare with the sector found in @found. */
	int (*read)(void *ctx, uint64_t voff, void *buf, size_t len, struct err *err);
	int (*write)(void *ctx, uint64_t voff, const void *buf, size_t len, struct err *err);
	int (*compare_write)(void *ctx, uint64_t voff, const void *expect, const void *image,
			     void *found, bool fua, struct err *err);
	int (*flush)(void *ctx, struct err *err);
	/* @lkm has taken a slot; NULL: it is leaving.  True: the device restores what its cache loses, and calls
	 * lkm_heartbeat_durable().  Otherwise every heartbeat counts as durable.  May be NULL. */
	bool (*attach)(void *ctx, struct lkm *lkm);
	/* bio_presence_*() of the device that holds the heartbeat region */
	int (*presence_lock)(void *ctx, unsigned index, struct err *err);
	int (*presence_unlock)(void *ctx, unsigned index, struct err *err);
	int (*presence_test)(void *ctx, unsigned index, struct err *err);
	/* Fencing by persistent reservation, as bio_fence_*(); NULL: none here. */
	int (*fence_register)(void *ctx, uint64_t key, struct err *err);
	int (*fence_unregister)(void *ctx, struct err *err);
	int (*fence_kill)(void *ctx, uint64_t victim_key, struct err *err);
	int (*fence_keys)(void *ctx, uint64_t *keys, int max, struct err *err);
	int (*fence_mine)(void *ctx, uint64_t *key, struct err *err);   /* may be NULL */
	/* A command is executed or dead this long after its submission; 0: unbounded. */
	unsigned max_lifetime_ms;
	/* Two compare-writes of one sector may both succeed, when they are carried out at the same time: the hosts see
	 * to it that they aren't. */
	bool caw_fragile;
	struct lkm_counters *counters;  /* lockmgr's own; NULL elsewhere */
};

struct lkm_region {
	uint64_t off;                   /* volume offset of slot 0 */
	uint32_t stride;                /* bytes between slots: 512 or M */
	uint32_t slots;                 /* 2048 or 1024 */
	uint32_t fs_major;
	uint8_t fs_minor;
	uint32_t sector_bytes;          /* of the device, the unit of compare_write: 512 or 4096; 0: 512 */
};

/* ---- looking, without taking a slot ---- */

enum lkm_host_kind {
	LKM_HOST_SELF,                  /* our own slot */
	LKM_HOST_LOCAL_LIVE,            /* a process of this machine that is alive */
	LKM_HOST_LOCAL_DEAD,            /* a process of this machine, or of an earlier boot of it,
	                                   proved dead: presence byte free, pid gone */
	LKM_HOST_REMOTE,                /* another machine of ours; live or dead is told by its stamp */
	LKM_HOST_FOREIGN,               /* no extension: not ours (ESX) */
	LKM_HOST_CORRUPT,               /* slot that does not decode: unknown, never free */
	LKM_HOST_DEAD,                  /* stood still for its lease */
};
struct lkm_host {
	unsigned slot;
	enum lkm_host_kind kind;
	struct hb hb;                   /* LKM_HOST_CORRUPT: only addr */
	uint8_t image[HB_BYTES];        /* what was read */
};
/* Read the whole region and list the slots that are in use or corrupt.  *hosts is allocated
 * (mem_free()).  Returns the number, or -errno. */
int lkm_scan(const struct lkm_io *io, const struct lkm_region *rg, struct lkm_host **hosts,
	     struct err *err);
/* The same, and in *departures how often any slot has ever been freed. */
int lkm_census(const struct lkm_io *io, const struct lkm_region *rg, struct lkm_host **hosts, uint64_t *departures,
	       struct err *err);
const char *lkm_host_kind_to_str(enum lkm_host_kind kind);
/* Is incarnation (slot at @hb_addr, @hb_gen, @owner) finished (2.4): 1 yes, its locks are stale; 0 no;
 * -errno: can't be told (slot outside the region, undecodable, contradictory). */
int lkm_finished(const struct lkm_io *io, const struct lkm_region *rg, uint64_t hb_addr,
		 uint64_t hb_gen, const struct vuuid *owner, struct err *err);

/* Is this incarnation somewhere here: does a process hold its presence byte on this device?  1, 0, or
 * -EOPNOTSUPP: there are no such locks. */
int lkm_present(const struct lkm_io *io, unsigned slot);
/*
 * A copy of a LUN has the heartbeats of the original's hosts.  The caller has shown that this one's
 * slot stood still for its lease: it does not use the copy.  It becomes that of a dead host of this
 * process, which lkm_join() finds and the caller recovers.  (Of a slot that doesn't decode nothing is kept: the caller
 * has filled in @h->hb.)  Compare-and-write from @h's image;
 * -EILSEQ: it beats after all.  Durable.
 */
int lkm_adopt(const struct lkm_io *io, const struct lkm_region *rg, const struct lkm_host *h,
	      struct err *err);

/* ---- a host's presence ---- */

struct lkm_params {
	struct lkm_io io;
	struct lkm_region region;
	uint64_t first_serial;          /* of lock writes; 0: 1 */
	unsigned beat_ms;               /* 0: 2000 */
	unsigned lease_ms;              /* L, at least 3 beats; 0: 12000 or 6 beats; F is 2/3 of it.
	                                   TIME: 0: 32000 or what its conditions ask for; F is what T
	                                   and D leave of it */
	enum lkm_fence_mode mode;       /* 0: FILE */
	/* The mode is open: hosts of ours that are there have chosen it; else @mode, or TIME where there
	 * are no reservations, or FILE for an exclusive host where TIME's conditions don't hold: after
	 * its death only this machine recovers it. */
	bool fallback;
	/* No other host beside us: join refuses while one may live, and says so in our slot. */
	bool exclusive_host;
	/* TIME: the watchdog: a device, or a pipe that somebody reads who resets the machine unless he
	 * gets a byte every watchdog_ms (0: 5000), until the byte 'V'.  NULL: none, which join refuses
	 * unless the user takes the risk of a mode whose conditions don't hold. */
	const char *watchdog;
	unsigned watchdog_ms;
	bool force_time;
	const char *root;               /* of proc/, for tests; NULL: "" */
	/*
	 * Events, each on a thread of lockmgr that has nothing else to do; may be NULL, but then
	 * nothing is recovered while we run.  None comes after lkm_leave() or lkm_abandon() began.
	 * on_dead: @h (kind LKM_HOST_DEAD) is marked as ours to recover and fenced: replay its journal,
	 * lkm_recover_replayed(), lkm_recover_end(), from any thread; or lkm_recover_failed().
	 * on_over: this incarnation is; why: as lkm_over() says.  on_suspend, on_resume: the lease ended, holds again.
	 */
	void *event_ctx;
	/* With a watchdog, while the lease is over: has all that was under way come back?  Until the lease holds
	 * again the machine is not reset then.  Asked by the watchdog's thread, often: it must not wait. */
	bool (*is_quiet)(void *ctx);
	void (*on_dead)(void *ctx, const struct lkm_host *h);
	void (*on_over)(void *ctx, const struct err *why);
	void (*on_suspend)(void *ctx);
	void (*on_resume)(void *ctx);
};

/*
 * Take a free slot (locking.md 2.2), by compare-and-write, with the presence byte locked, and start
 * the beat thread.  Refuses with
 *   ERR_FOREIGN_HOST  a slot of another implementation is in use,
 *   ERR_BUSY          a host of ours that lives or may: if either wants to be alone
 *                     (exclusive_host), if it fences in another mode than we, or (FILE) if it is on
 *                     another machine,
 *   ERR_CORRUPT       a slot does not decode,
 *   ERR_REFUSED       the conditions of the fencing mode don't hold; or a host that lives comes to the
 *                     device as the same initiator as this one (cloned machines),
 *   ERR_UNSUPPORTED   fencing by reservations is asked for, by the caller or by the hosts that are
 *                     there, and the device isn't fit for it.
 * Dead local slots do not stop it: the caller recovers them (lkm_dead_hosts()).
 * A host on another machine that would be in the way, and that fences by reservations or by time, is
 * watched: it is dead after it has not changed for its own L, which the call then takes.
 * After taking its slot it reads the region again: of two that join at once and can't be there
 * together, each who then sees the other frees its slot again and gets ERR_BUSY; the one in the
 * lower slot first waits a moment for the other to do so.
 * A slot of an earlier boot of this machine counts as dead after it has not changed for its own L
 * (PR: for two of its beats, since its key is taken away before anything else): the call then takes
 * that long.
 */
int lkm_join(const struct lkm_params *params, struct lkm **lkm, struct err *err);
/* Stop beating and free the slot (state free, gen+1, owner and journal cleared, stamp, version and
 * ip kept, extension cleared).  All locks must be released.  Frees @lkm in any case. */
int lkm_leave(struct lkm *lkm, struct err *err);
/* End without touching the disk, as a crash would (tests; fenced hosts).  The caller sees to it that
 * nothing is written for this incarnation any more; its presence byte goes with the device. */
void lkm_abandon(struct lkm *lkm);

/* The write gate (locking.md 2.6): true while the lease was proven less than F ago. */
bool lkm_lease_ok(const struct lkm *lkm);
/* The clock_boot_ns() at which that becomes false, unless another heartbeat lands. */
uint64_t lkm_lease_end(const struct lkm *lkm);
enum lkm_state {
	LKM_OK,
	LKM_SUSPENDED,          /* no good beat for F; heals when a beat lands */
	LKM_FENCED,             /* marked or changed by somebody else: final */
	LKM_GONE,               /* the device is gone, for good by what blockio says: final */
};
/* End this incarnation: no heartbeat any more, the gate closes for good, on_over follows; nothing is released, so
 * that others find it dead and recover it.  @how: LKM_FENCED, LKM_GONE; @why: static text. */
void lkm_end(struct lkm *lkm, enum lkm_state how, const char *why);
/* Is this incarnation over?  0: no; or ERR_FENCED, ERR_GONE, and the reason. */
int lkm_over(struct lkm *lkm, struct err *err);
/* Reads the slot through @read.  -ESTALE: it is marked, another host's, or older than a durable heartbeat, and this
 * incarnation has been ended. */
int lkm_verify_slot(struct lkm *lkm, int (*read)(void *ctx, uint64_t voff, void *buf, size_t len, struct err *err),
		    void *ctx, struct err *err);
#define LKM_ROLLED_BACK "the LUN was rolled back, or has lost writes that it had reported as durable"
/* @image (HB_BYTES) was a heartbeat of this host, and the slot cannot go back before it. */
void lkm_heartbeat_durable(struct lkm *lkm, const void *image);
struct lkm_status {
	enum lkm_state state;
	const char *why;                /* LKM_FENCED, LKM_GONE: the reason; static text */
	uint64_t good_age_ms;           /* since the last beat known to be on disk was issued */
	uint64_t suspended_ms;          /* LKM_SUSPENDED: for so long */
	char trouble[192];              /* how the last beat failed; "": it landed */
	uint64_t beats, misses;         /* landed at once; miscompared or unknown */
	enum lkm_fence_mode mode;
	uint32_t beat_ms, submit_ms, lease_ms, watchdog_ms, io_ms;      /* B F L T D */
};
void lkm_status(struct lkm *lkm, struct lkm_status *st);
const char *lkm_state_to_str(enum lkm_state state);

/* What happened since lkm_join(). */
struct lkm_stats {
	uint64_t beats, beat_misses;            /* landed at once; miscompared or unknown */
	struct hist_sum beat_ns;                /* of those that landed at once */
	uint64_t caws, caw_miscompares, caw_errors;     /* all, beats too; errors: also unknown ones */
	struct hist_sum caw_ns;
	uint64_t locks_taken, locks_released;
	uint64_t locks_refused;                 /* a live host had it */
	uint64_t locks_broken;                  /* taken from a host that is finished */
	uint64_t suspends, suspended_ms;        /* times, and how long in all */
	uint64_t fences;                        /* 1: this incarnation is over */
	/* Dead hosts marked by us; their slots freed; attempts to mark or to replay that failed. */
	uint64_t takeovers, takeovers_done, takeovers_failed;
};
/* From any thread; waits for no I/O. */
void lkm_get_stats(struct lkm *lkm, struct lkm_stats *st);
/* How this host is fenced, and others by it. */
struct lkm_fencing {
	enum lkm_fence_mode mode;
	const char *watchdog;           /* NULL: none */
	const char *forced;             /* TIME: the condition that doesn't hold; NULL: all do */
	uint32_t beat_ms, submit_ms, watchdog_ms, io_ms, lease_ms;      /* B F T D L */
};
/* Strings live as long as @lkm. */
void lkm_fencing(const struct lkm *lkm, struct lkm_fencing *f);
uint64_t lkm_slot_voff(const struct lkm *lkm);
unsigned lkm_slot_index(const struct lkm *lkm);
uint64_t lkm_gen(const struct lkm *lkm);
void lkm_owner(const struct lkm *lkm, struct vuuid *owner);
/* Put the journal's address into the slot by compare-and-write, with the next beat, which is sent at
 * once.  Durable on return.  -ETIMEDOUT: the lease ended before it was known to be there. */
int lkm_set_journal(struct lkm *lkm, uint32_t addr, uint64_t voff, struct err *err);

/* Dead slots seen at join that may be recovered now (LKM_HOST_LOCAL_DEAD, LKM_HOST_DEAD). */
int lkm_dead_hosts(struct lkm *lkm, struct lkm_host **hosts, struct err *err);
/* Mark a dead slot with us as the replaying host (the death certificate), by compare-and-write from
 * @h's exact image; -ENOENT: it has left by itself; -EILSEQ if it changed: it is not dead; -EBUSY: somebody
 * holds its presence, or another host that may live replays it or was given it.  May be repeated.
 * Durable on return. */
int lkm_recover_begin(struct lkm *lkm, const struct lkm_host *h, struct err *err);
/* After replay, its in-place writes flushed: from here on lkm_lock() takes this incarnation's locks
 * as finished, though its slot is not free yet, so that the recoverer can finish what it began.
 * (Whoever replays the journal again meets tokens that have moved on, and skips.)  -EILSEQ: the slot
 * is not marked by us. */
int lkm_recover_replayed(struct lkm *lkm, const struct lkm_host *h, struct err *err);
/* After replay: free the slot, gen+1.  Its locks are stale from here on.  May be repeated.  Durable. */
int lkm_recover_end(struct lkm *lkm, const struct lkm_host *h, struct err *err);
/* The replay of what on_dead told did not succeed: on_dead comes again. */
void lkm_recover_failed(struct lkm *lkm, const struct lkm_host *h);
/* How often the recovery of one dead host has failed here, if it keeps failing; else 0.  *slot is that host's. */
unsigned lkm_recovery_failures(struct lkm *lkm, unsigned *slot);

/* ---- what the observer knows ---- */

enum lkm_view {
	LKM_VIEW_FREE,
	LKM_VIEW_SELF,
	LKM_VIEW_LIVE,
	LKM_VIEW_SUSPECT,               /* no change for half of its lease */
	LKM_VIEW_DEAD,                  /* no change for its lease, or its recoverer is over */
	LKM_VIEW_MARKED,                /* a live host recovers it */
	LKM_VIEW_FOREIGN,               /* another implementation's: never dead */
	LKM_VIEW_CORRUPT,
};
struct lkm_host_view {
	unsigned slot;
	enum lkm_view view;
	uint64_t age_ms;                /* by our clock: how long has its image not changed, at least */
	uint64_t sampled_ms;            /* how long ago was it looked at */
	struct hb hb;                   /* LKM_VIEW_CORRUPT: only addr */
};
const char *lkm_view_to_str(enum lkm_view view);
/* All slots that are not free, as of the last sample.  *views is allocated (mem_free()).  Number, or
 * -errno; 0 with an exclusive host, which does not look. */
int lkm_hosts(struct lkm *lkm, struct lkm_host_view **views, struct err *err);
/* Does this host change only one lock at a time, because the array's ATS is not atomic?  @lkm may be NULL. */
bool lkm_changes_take_turns(const struct lkm *lkm);

/* ---- locks ---- */

/*
 * Acquire the lock at @voff.  Free or stale (its incarnation is finished): taken by compare-and-
 * write, token+1.  Held by a live host: -EBUSY (LOCK_HELD), message names the holder.
 * Unknown outcomes are resolved by the rule of locking.md 2.4.  *token is the new token.
 * LOCK_READ_ONLY and LOCK_MULTI_WRITER are shared by up to LOCK_MAX_HOLDERS hosts in the same mode.
 * LOCK_SHARED_DISK likewise, but it only joins a lock that has the mark; any other gives -EBUSY.
 * Not durable before the next flush unless @fua.
 * Never waits for a holder.  Holders of a read-only lock that are finished are removed with it.
 * ERR_FENCED: the lease is lost.  Threads: any, but one at a time for one lock.
 */
int lkm_lock(struct lkm *lkm, uint64_t voff, uint32_t type, enum lock_mode mode, bool fua,
	     uint64_t *token, struct err *err);
/* The same exclusively for a new object, in the place of an earlier one (lkm_unlock_gone()).  @seen: its sector, all of
 * it, as it was a moment ago: if it was free it isn't read again. */
int lkm_lock_anew(struct lkm *lkm, uint64_t voff, uint32_t type, const void *seen, uint64_t *token,
		  struct err *err);
/* Release what lkm_lock() took: mode 0 (read-only: our entry removed), owner zero, token+1; hb_addr
 * and hb_gen stay.  All writes under the lock must be durable already.  ERR_STALE: it was not ours
 * with this token; ERR_UNKNOWN_OUTCOME: may still be ours, which is
 * settled by the next lkm_lock() of it, or (not with an exclusive host) within a few beats. */
int lkm_unlock(struct lkm *lkm, uint64_t voff, uint32_t type, uint64_t token, struct err *err);
/* The same, of an object that was removed: lock_is_gone().  Nobody can take this lock any more (-ESTALE, ERR_STALE) but
 * who makes a new object there: by lkm_lock_anew(), or by putting another sector in its place, whose token must be
 * greater. */
int lkm_unlock_gone(struct lkm *lkm, uint64_t voff, uint32_t type, uint64_t token, struct err *err);
/* One mount of another host: lkm_slot_voff() and lkm_gen() there. */
struct lkm_recipient {
	uint64_t hb_addr, hb_gen;
};
/* As lkm_unlock(), by the only holder, but the lock does not become free: while this host lives, only @to and this
 * host can take it, and the first of them wins.  The caller takes back an offer that @to does not accept. */
int lkm_offer(struct lkm *lkm, uint64_t voff, uint32_t type, uint64_t token, const struct lkm_recipient *to,
	      struct err *err);
/* From a shared mode to exclusive; -EBUSY: there are other holders, what was held stays held.  From
 * exclusive to a shared mode: writes under the lock must be durable already.  @token: as it was
 * taken.  -ETIMEDOUT: it is still held, in either mode; repeat the call. */
int lkm_upgrade(struct lkm *lkm, uint64_t voff, uint32_t type, uint64_t token, uint64_t *new_token,
		struct err *err);
int lkm_downgrade(struct lkm *lkm, uint64_t voff, uint32_t type, uint64_t token,
		  enum lock_mode mode, uint64_t *new_token, struct err *err);
/* Leave a hint for the owner that somebody waits for this lock; a free one takes none.  No promise:
 * the next change of the lock clears it. */
int lkm_want(struct lkm *lkm, uint64_t voff, uint32_t type, struct err *err);
/* The same for a multi-writer lock, which lkm_want() skips: there the hint asks the holder to stop writing. */
int lkm_request_yield(struct lkm *lkm, uint64_t voff, uint32_t type, struct err *err);
/* Is there such a hint in @sector, that of a lock which is held with @token? */
bool lock_is_wanted(const void *sector, uint64_t token);
/* Is there such a hint in this lock, which we hold?  1, 0, -errno.  One read. */
int lkm_wanted(struct lkm *lkm, uint64_t voff, uint32_t type, struct err *err);
/* The lock sector of an object that is being created under its cluster's lock, held exclusively by
 * us: @image (LOCK_BYTES) is filled, *token = @first_token + 1.  The caller writes it. */
void lkm_lock_init_held(struct lkm *lkm, uint64_t voff, uint32_t type, uint64_t first_token,
			void *image, uint64_t *token);
/* From now on, a change of a lock starts from the sector's last known contents instead of a read.  Call it once. */
void lkm_remember_locks(struct lkm *lkm);
/* Supplies such contents: a complete sector that the caller has read.  @lkm may be NULL. */
void lkm_lock_seen(struct lkm *lkm, uint64_t voff, const void *sector);
/* Next serial for a lock written elsewhere. */
uint64_t lkm_next_serial(struct lkm *lkm);

#endif

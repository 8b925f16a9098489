/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What the files of lockmgr/ share. */
#ifndef LUNETTE_LOCKMGR_PRIVATE_H
#define LUNETTE_LOCKMGR_PRIVATE_H

#include <pthread.h>
#include <stdatomic.h>

#include "common/fair_mutex.h"
#include "lockmgr/core/core_beat.h"
#include "lockmgr/core/core_contest.h"
#include "lockmgr/core/core_join.h"
#include "lockmgr/core/core_lock.h"
#include "lockmgr/core/core_observe.h"
#include "lockmgr/core/core_recover.h"
#include "lockmgr/core/fmt_ext.h"
#include "lockmgr/lockmgr.h"

#define MODULE "lockmgr"

/* ---- identity.c: who we are, who is alive ---- */

struct lkm_identity {
	uint32_t pid;
	uint64_t pid_start, pid_ns;
	uint8_t boot_id[16], machine_id[16];
};
/* Of this process, now. */
int lkm_identity_get(struct lkm_identity *id, struct err *err);
/* False only if no process of this pid and start time (clock ticks) does I/O any more. */
bool lkm_process_alive(uint32_t pid, uint64_t start);
/* Owners of the incarnations that live in this process. */
void lkm_registry_add(struct lkm *lkm);
void lkm_registry_del(struct lkm *lkm);
bool lkm_registry_has(const struct vuuid *owner);

/* ---- sector.c ---- */

static inline uint32_t region_sector(const struct lkm_region *rg)
{
	return rg->sector_bytes ? rg->sector_bytes : 512;
}
static inline uint64_t region_slot_voff(const struct lkm_region *rg, unsigned slot)
{
	return rg->off + (uint64_t)slot * rg->stride;
}
int lkm_region_check(const struct lkm_region *rg, struct err *err);
/* A sector buffer fit for any device; mem_free(). */
void *lkm_sector_alloc(const struct lkm_region *rg);
/*
 * Change the sector at @voff from exactly @expect to @image, resolving unknown outcomes: since the
 * same change is only ever sent again, a command that lands late finds @image or something newer.
 * 0: @image is (or was) there, durable with @fua; -EILSEQ (MISCOMPARE): it was neither, @found has
 * it; anything else: still unknown.
 */
int lkm_cas_settled(const struct lkm_io *io, const struct lkm_region *rg, uint64_t voff,
		    const void *expect, const void *image, void *found, bool fua, struct err *err);

/* ---- scan.c ---- */

/* Read and judge one slot.  1: in use or corrupt, *h filled; 0: free; -errno: could not be read. */
int lkm_scan_slot(const struct lkm_io *io, const struct lkm_region *rg, unsigned slot,
		  struct lkm_host *h, struct err *err);
#define LKM_SCAN_BYTES (1u << 20) /* of one read; those of a scan follow each other */
/* The same of an image of it. */
int lkm_scan_image(const struct lkm_io *io, const struct lkm_region *rg,
		   const struct lkm_identity *id, unsigned slot, const uint8_t *buf,
		   struct lkm_host *h);
/* Slot whose process belonged to an earlier boot of this machine, as far as its ids say. */
bool lkm_earlier_boot(const struct lkm_identity *id, const struct hb *hb);

/* ---- mutex.c: compare-and-writes of several hosts, one after the other where the array doesn't see to that ---- */

int lkm_mutex_init(struct lkm *lkm, struct err *err);
void lkm_mutex_fini(struct lkm *lkm);
/* A slot was taken: wait until all who are there know of us.  Beats and the observer run. */
int lkm_mutex_meet(struct lkm *lkm, struct err *err);
/* The observer has ended a round.  watch_mtx held, but perhaps not meanwhile. */
void lkm_mutex_round(struct lkm *lkm);
/* Of an operation that changes one sector. */
struct lkm_turn {
	bool doubt;                     /* an earlier change of it, whose outcome isn't known, may still land */
	bool inside;                    /* other hosts wait; the mutex is ours */
	enum hb_register which;
};
/* As lkm_io_do(), of a host that has a slot: a compare-and-write happens while no other host has one of the same
 * sector under way, and one of unknown outcome stays under way until a later one of @turn has settled it. */
int lkm_do(struct lkm *lkm, const struct core_out *out, struct lkm_turn *turn, struct err *err);
/* The operation has ended. */
void lkm_turn_end(struct lkm *lkm, struct lkm_turn *turn);

/* ---- drv_io.c, drv_fence.c ---- */

/* Do what a machine asks for (not CORE_WAIT, CORE_DONE); waits for it. */
int lkm_io_do(const struct lkm_io *io, const struct core_out *out, struct err *err);
/* 0: registered, or there are no reservations; -ESTALE: not. */
/* Does another host that lives come to the device as the same initiator?  -EPERM: yes. */
int lkm_check_nexus(struct lkm *lkm, struct err *err);
int lkm_fence_check(const struct lkm_io *io, uint64_t key, struct err *err);
/* Make sure that the host behind @image (of slot @slot) writes nothing more: in FILE its process is
 * killed, in PR its key preempted, in TIME time has done it. */
int lkm_fence_kill(const struct lkm_io *io, unsigned slot, const void *image, struct err *err);

/* ---- lock_images.c ---- */

/* Copies the last known contents of a lock to @sector, and forgets them.  False: there are none. */
bool lkm_image_take(struct lkm *lkm, uint64_t voff, void *sector);
void lkm_images_free(struct lkm *lkm);

/* ---- mode.c, watchdog.c ---- */

#define LKM_MAX_LEASE_MS 120000u
/* Fence by @mode from now on: sets the numbers, checks its conditions (2.1), opens the watchdog. */
int lkm_mode_set(struct lkm *lkm, const struct lkm_params *p, enum lkm_fence_mode mode,
		 struct err *err);
int lkm_watchdog_open(struct lkm *lkm, const char *path, struct err *err);
/* Its thread; nothing if there is none. */
int lkm_watchdog_start(struct lkm *lkm, struct err *err);
/* Ends its thread.  @clean: nothing is to be guarded any more. */
void lkm_watchdog_close(struct lkm *lkm, bool clean);

/* ---- meet.c: who else is there ---- */

/*
 * Look who is there, agree with them on the fencing mode if it is open (@p->fallback), wait for the
 * proof that those are dead who would be in the way.  Fills lkm->dead.
 */
int lkm_meet(struct lkm *lkm, const struct lkm_params *p, struct err *err);
/* Has somebody joined whom we can't be beside, between our look and our taking? (core_contest.h) */
int lkm_settle_contest(struct lkm *lkm, struct err *err);
bool lkm_known_dead(const struct lkm *lkm, const struct lkm_host *h);
void lkm_pause_ns(uint64_t ns);

/* ---- host.c, drv_beat.c, drv_watch.c ---- */

/* ---- stats.c ---- */

enum lkm_count {
	COUNT_CAWS, COUNT_MISCOMPARES, COUNT_CAW_ERRORS, COUNT_LOCKS_TAKEN, COUNT_LOCKS_RELEASED,
	COUNT_LOCKS_REFUSED, COUNT_LOCKS_BROKEN, COUNT_SUSPENDS, COUNT_SUSPENDED_MS, COUNT_FENCES,
	COUNT_TAKEOVERS, COUNT_TAKEOVERS_DONE, COUNT_TAKEOVERS_FAILED, COUNT_COUNT
};
struct lkm_counters {
	atomic_uint_least64_t n[COUNT_COUNT];
	struct hist beat, caw;
};
/* @c may be NULL. */
void lkm_count(struct lkm_counters *c, enum lkm_count what, uint64_t by);
/* A compare-and-write ended with @result. */
void lkm_count_caw(struct lkm_counters *c, uint64_t ns, int result);

#define LKM_MAX_ORPHANS 512
#define LKM_MAX_JOBS 64

/* A dead incarnation for which this host may have written. */
struct lkm_recovery { uint64_t hb_addr, hb_gen; bool replayed; };

/* A host to recover while we run. */
enum job_state { JOB_NONE, JOB_QUEUED, JOB_RUNNING, JOB_TOLD, JOB_CLAIMED, JOB_FAILED };
struct lkm_job {
	enum job_state state;
	unsigned slot;
	uint64_t gen, begun_ns;
	uint64_t age_ms;                        /* for so long its slot had not changed */
	uint8_t image[HB_BYTES];
	unsigned failures;                      /* of this generation */
	uint64_t retry_ns;                      /* JOB_FAILED */
};

/* mutex.c */
#define LKM_MUTEX_READERS 16u
struct lkm_mutex {
	bool needed;
	unsigned readers;                       /* threads for the other slots; 0 in the simulator, which has none */
	struct fair_mutex mtx[HB_REGISTERS];    /* one of this host at a time */
	uint8_t *mem[HB_REGISTERS];             /* a sector, then a list of slots; its mtx */
	uint64_t late_ns[HB_REGISTERS];         /* its mtx: until then a change may still land; 0: none */
	atomic_bool beside;                     /* others may be there */
	atomic_uint alone;                      /* compare-and-writes that began while nobody was */
	atomic_uint knows;                      /* sum of the hosts that all compare-and-writes reckon with */
	/* lkm->mtx */
	uint64_t says[HB_REGISTERS];            /* in the next beat */
	uint64_t asked, heard;                  /* how often that has changed; up to which it's on disk */
};

struct lkm {
	struct lkm_io io;
	struct lkm_region rg;
	struct lkm_identity id;
	struct vuuid owner;
	enum lkm_fence_mode mode;
	bool exclusive;
	unsigned slot;
	uint64_t slot_voff, gen;
	uint32_t beat_ms, submit_ms, lease_ms, watchdog_ms, io_ms;
	bool has_presence;
	bool open_mode;                         /* another mode will do, too */
	const char *forced;                     /* TIME: what its conditions lack */
	int watchdog_fd;                        /* -1: none */
	struct watchdog_group *watchdog_group;  /* owns watchdog_fd; NULL for a pipe */
	char *watchdog_path;

	atomic_uint_least64_t deadline_ns;      /* CLOCK_BOOTTIME; 0: fenced */
	atomic_uint_least64_t serial;           /* the next one */
	atomic_bool progress;                   /* a worker got something done since the last beat */
	atomic_bool quiesced;                   /* not there yet: nothing is under way */

	/* the beat thread */
	pthread_t thread, watchdog_thread;
	bool running, guarding;
	pthread_cond_t watchdog_cond;
	pthread_mutex_t mtx;
	pthread_cond_t cond;
	bool stop, unguarded;                   /* mtx: the threads end */
	struct beat_core core;                  /* mtx */
	uint32_t want_journal_addr, journal_addr;       /* mtx: in the next beat; known on disk */
	uint64_t want_journal_voff, journal_voff;
	uint64_t durable_journal_voff;          /* mtx: by lkm_heartbeat_durable() */
	uint64_t beats, misses;                 /* mtx */
	struct err trouble;                     /* mtx: how the last beat failed; no message: it landed */
	bool gone;                              /* mtx: with BEAT_FENCED: since the device is */
	struct lkm_counters counters;
	atomic_uint_least64_t suspended_ns;     /* since then; 0: not suspended */
	/* sector buffers: the thread's while it runs, the caller's of join and leave else */
	uint8_t *known, *image, *found;

	/* locks whose acquisition or release ended unknown (2.4) */
	struct lkm_orphan { uint64_t voff; bool busy, in_use; } orphans[LKM_MAX_ORPHANS];       /* mtx */
	unsigned n_orphans;

	struct lkm_host *dead;                  /* seen at join, not yet recovered */
	unsigned n_dead;
	struct lkm_recovery *recoveries;        /* mtx */
	unsigned n_recoveries;

	/* the observer and the thread that tells events and recovers; neither delays a beat */
	pthread_t watch_thread, event_thread;
	bool watching, telling;
	pthread_mutex_t watch_mtx;              /* order: before mtx */
	pthread_cond_t watch_cond, event_cond;
	bool watch_stop;                        /* watch_mtx */
	struct observe_core observe;            /* watch_mtx; its buffer: the thread's */
	struct lkm_job jobs[LKM_MAX_JOBS];      /* watch_mtx */
	uint8_t *job_mem;                       /* sectors, the event thread's */
	void *event_ctx;
	bool (*is_quiet)(void *ctx);
	void (*on_dead)(void *ctx, const struct lkm_host *h);
	void (*on_over)(void *ctx, const struct err *why);
	void (*on_suspend)(void *ctx);
	void (*on_resume)(void *ctx);

	struct lkm_mutex mutex;
	struct lkm_images *_Atomic images;      /* NULL before lkm_remember_locks() */
	struct lkm *next;                       /* registry */
};

/* Give back the locks of unknown outcome. */
void lkm_settle_orphans(struct lkm *lkm);
struct core_self lkm_self(const struct lkm *lkm);
/* The calling thread goes before others, where that is permitted. */
void lkm_first_in_line(void);
int lkm_thread_start(struct lkm *lkm, struct err *err);
void lkm_thread_stop(struct lkm *lkm);
int lkm_watch_alloc(struct lkm *lkm, struct err *err);
/* The observer; then who tells what it sees. */
int lkm_watch_start(struct lkm *lkm, struct err *err);
int lkm_events_start(struct lkm *lkm, struct err *err);
void lkm_watch_stop(struct lkm *lkm);
void lkm_watch_free(struct lkm *lkm);
/* Something happened that the event thread tells. */
void lkm_watch_poke(struct lkm *lkm);
/* The owner recovers this slot by itself.  False: the event thread already does. */
bool lkm_job_claim(struct lkm *lkm, unsigned slot, uint64_t gen);
/* The recovery of this slot has ended.  Returns for how long it was under way, in ms. */
uint64_t lkm_job_end(struct lkm *lkm, unsigned slot);
/* Wait on @cond for a time of CLOCK_BOOTTIME, about; mtx held. */
void lkm_wait_until(pthread_cond_t *cond, pthread_mutex_t *mtx, uint64_t at_ns);
/* 0, or as lkm_over(); ERR_FENCED too while the lease has lapsed. */
int lkm_gate(struct lkm *lkm, struct err *err);
/* A worker's command ended like this. */
void lkm_progress(struct lkm *lkm, int result);
/* After REC_BEGIN.  0: this host replays @h; -EBUSY: it was passed to another. */
int lkm_recover_elect(struct lkm *lkm, const struct lkm_host *h, struct err *err);
int lkm_recover_assign(struct lkm *lkm, const struct lkm_host *h, const struct core_self *recoverer, struct err *err);
/* NULL if there is none; mtx held. */
struct lkm_recovery *lkm_find_recovery(struct lkm *lkm, uint64_t hb_addr, uint64_t hb_gen);
/* Was this incarnation replayed by us (lkm_recover_replayed)? */
bool lkm_was_replayed(struct lkm *lkm, uint64_t hb_addr, uint64_t hb_gen);
/* Free our slot (thread stopped). */
int lkm_slot_free(struct lkm *lkm, struct err *err);
/* Run REC_*; @gone, @recoverer_gone as in core_recover.h.  @mem: three sectors, or NULL. */
int lkm_recover_run(struct lkm *lkm, enum rec_op op, unsigned slot, uint64_t gen, const uint8_t *image,
		    bool gone, bool recoverer_gone, uint8_t *mem, struct err *err);

#endif

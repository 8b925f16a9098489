/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The simulator of the cluster protocol: N hosts run the pure machines of lockmgr/ over one virtual
 * disk, on virtual clocks.  Everything that happens follows from a seed.
 *
 * disk.c: the disk and what goes wrong with it; host.c: hosts and the machines that they run; join.c: coming
 * and going; work.c: what a host does all day; replay.c: for a dead one; oracle.c: what must hold after every
 * step at the device; history.c: whether what the hosts say of their locks is linearizable; faults.c: what is
 * going to go wrong; main.c: seeds, mutations, shrinking; array.c: array faults; gate.c: the response to them.
 *
 * vmfs-sim-journal (SIM_JOURNAL) has journal.c in place of work.c and replay.c: there hosts run the
 * filesystem's own transactions, journal and replay (vmfs/md*.c) over lockmgr's blocking calls; blocking.c
 * lets such code run here.
 */
#ifndef LUNETTE_TESTS_SIM_H
#define LUNETTE_TESTS_SIM_H

#include "lockmgr/core/core_beat.h"
#include "lockmgr/core/core_contest.h"
#include "lockmgr/core/core_join.h"
#include "lockmgr/core/core_lock.h"
#include "lockmgr/core/core_observe.h"
#include "lockmgr/core/core_recover.h"

#define MS 1000000ull
#define SEC (1000 * MS)
#define NEVER UINT64_MAX

#ifdef SIM_JOURNAL
#define SECTOR 512u
#define MAX_HOSTS 8
#elif defined(SIM_4K)                           /* vmfs-sim-4k: a disk with sectors of 4096 bytes */
#define SECTOR 4096u
#define MAX_HOSTS 16
#else
#define SECTOR 512u
#define MAX_HOSTS 64
#endif
#define MAX_SLOTS (4 * MAX_HOSTS + 4)
#define N_SETS 2                        /* a lock, and the sectors A and B that it guards */
#define JRECORDS 4
#define RECORD_SECTORS 2u
#define MAX_CMDS 512
#define MAX_FAULTS 48
#define MAX_RETAINED 16

#ifdef SIM_JOURNAL                      /* where a volume has them */
#define REGION_OFF 0x300000u
#define LOCKS_OFF 0x400000u
#define JOURNAL_BYTES 0x29000u
#define CMD_BYTES JOURNAL_BYTES
#define JOURNAL_ONLY true
#else
#define REGION_OFF 0x1000u
#define LOCKS_OFF (REGION_OFF + MAX_SLOTS * SECTOR)
#define JOURNAL_BYTES (JRECORDS * RECORD_SECTORS * SECTOR)
#define CMD_BYTES (MAX_SLOTS * SECTOR)
#define JOURNAL_ONLY false
#endif
#define META_OFF (LOCKS_OFF + N_SETS * SECTOR)
#define JOURNALS_OFF (((META_OFF + 3 * N_SETS * SECTOR) + 4095u) / 4096u * 4096u)
#define DISK_BYTES (JOURNALS_OFF + MAX_SLOTS * JOURNAL_BYTES)

static inline uint64_t lock_off(int set) { return LOCKS_OFF + (unsigned)set * SECTOR; }
static inline uint64_t meta_off(int set) { return META_OFF + (unsigned)set * 2 * SECTOR; }
/* What the holders of a multi-writer lock write. */
static inline uint64_t common_off(int set) { return META_OFF + (2 * N_SETS + (unsigned)set) * SECTOR; }
static inline uint64_t journal_off(unsigned slot) { return JOURNALS_OFF + slot * JOURNAL_BYTES; }

/* ---- what is in the sectors ---- */

enum kind { KIND_NONE, KIND_META, KIND_DATA };
struct content {                        /* A, B; data describe themselves */
	uint32_t kind, b_kind;          /* b_kind (in A): what B is */
	uint64_t token, counter;
};
#define RECORD_MAGIC 0x4345524Au
struct entry {
	uint32_t set, b;                /* 0: A, 1: B */
	uint64_t token;
	struct content image;
};
struct record {
	uint32_t magic, slot, crc, n;
	uint64_t gen, seq;
	uint32_t revoke;                /* bit of the sets whose B is revoked */
	struct entry e[2 * N_SETS];
};
#define RECORD_SPLIT offsetof(struct record, e[1])      /* the rest is in the second sector */

/* ---- faults ---- */

enum fault_kind {
	F_CRASH,                        /* a host loses power */
	F_PAUSE,                        /* stops at any point */
	F_PAUSE_SUBMIT,                 /* stops between its check and the submission of a write */
	F_PAUSE_KILL,                   /* ... between marking and fencing */
	F_PAUSE_REPLAY,                 /* ... before a write of its replay */
	F_PATH,                         /* its path is gone */
	F_STALL,                        /* the array does nothing */
	F_RESET,                        /* the target forgets what is under way */
	F_POWER,                        /* of everything */
	F_LATE,                         /* its beats land, but it always learns of it too late */
	F_SQUEEZE,                      /* every bound is used up in turn */
	F_HOLD,                         /* stops, and its last write to the journal is stuck on its way */
	F_AHEAD,                        /* the power goes off while its journal is written, ahead of what that relies on */
	F_CUT_REPLAY,                   /* ... while it replays a journal */
	F_CACHE,                        /* the array restarts and loses its cache */
	F_KEYS,                         /* ... and all keys */
	F_FAILOVER,                     /* all paths are gone, and return within a lease of each other */
	F_ERRORS,                       /* some commands fail */
	F_CACHE_REPLAY,                 /* the cache is lost during this host's next recovery */
	F_REMAP,                        /* another LUN takes its place */
	F_SNAPSHOT,
	F_ROLLBACK,                     /* to that snapshot */
	F_KINDS
};
struct fault {
	enum fault_kind kind;
	int host;
	uint64_t at_ns, for_ns;
};
struct config {
	uint64_t seed;
	enum lkm_fence_mode mode;
	int hosts;
	uint64_t until_ns;              /* nothing goes wrong any more from here on */
	bool noise;                     /* commands lost, late, executed twice */
	bool alone;                     /* each host wants to be the only one */
	bool fragile;                   /* two compare-and-writes at the same time may both succeed */
	bool array;                     /* array faults, and hosts with a gate */
	bool fua, write_back;           /* the LUN supports FUA; hosts use it only for ATS */
	bool lio;                       /* a preemption does not abort accepted commands */
	bool healthy;                   /* only the array has faults */
	int n_faults;
	struct fault faults[MAX_FAULTS];
};

/* ---- the world ---- */

enum task_kind { T_BEAT, T_WATCH, T_RECOVER, T_WORK, T_JOIN, T_KINDS };
enum cmd_op { C_READ, C_WRITE, C_CAW, C_FLUSH, C_TAKE, C_DROP, C_REGISTER, C_CHECK, C_KILL };

struct cmd {
	bool used, landed, dead, twice;
	bool beside, beside_own;        /* it was carried out beside another one; of its host */
	enum cmd_op op;
	int host, life;
	enum task_kind task;
	uint64_t id, voff, len, key, submit_ns, issued_ns, hold_ns;
	unsigned slot;
	bool fua, lose_status;
	bool accepted;                  /* it has passed the reservation check, and waits in the array */
	unsigned epoch;                 /* of the gate, when it was executed */
	int result;
	void *buf;
	uint8_t a[CMD_BYTES], b[SECTOR], found[SECTOR];
	/* what the writer believes */
	uint64_t slot_addr, gen;
	int victim;                     /* slot whose journal this write replays, or -1 */
	uint64_t victim_gen;
	uint64_t tokens[N_SETS];        /* of the locks that it relies on; 0: none */
	int common;                     /* set whose multi-writer lock it relies on, or -1 */
};

enum work_state {
	W_IDLE, W_LOCK, W_LOCKING, W_HINTING, W_COMMON, W_READ, W_READING, W_REGRADE, W_REGRADING, W_JOURNAL,
	W_JOURNALING, W_FLUSHING, W_EARLY, W_DATA, W_PLACE, W_PLACING, W_FLUSHING2, W_RELEASE,
	W_RELEASING,
};
struct worker {
	enum work_state state;
	int sets[N_SETS], n, i;
	enum lock_mode mode;            /* asked for, or held */
	bool freeing, common;           /* common: written under the multi-writer lock */
	bool unmapping;                 /* with freeing: B stays free */
	bool offered;                   /* the last release was an offer to another host */
	int history;                    /* number of the operation on a lock */
	int more;                       /* transactions left in this hold */
	struct lock_core lock;
	uint8_t mem[LOCK_CORE_SECTORS * SECTOR];
	_Alignas(8) uint8_t io[JRECORDS * RECORD_SECTORS * SECTOR];
	uint64_t token[N_SETS];         /* by set; 0: not held */
	bool orphan[N_SETS];
	struct content a[N_SETS], b[N_SETS];
	uint64_t seq;
	unsigned got[N_SETS];           /* times that it had this lock, since `until` */
};

enum join_task_state { J_DRAIN, J_LOOK, J_TAKE, J_CONTEST, J_STAY, J_LEAVE };
enum rec_task_state { R_IDLE, R_BEGIN, R_READ, R_HARDEN, R_NEXT, R_GUARD, R_APPLY, R_FLUSH, R_END };
struct recoverer {
	enum rec_task_state state;
	unsigned slot;
	uint64_t gen;
	bool freed;                     /* a mutation */
	struct recover_core core;
	uint8_t image[SECTOR], mem[3 * SECTOR], io[JRECORDS * RECORD_SECTORS * SECTOR];
	struct record rec[JRECORDS];
	int n, r, e;
	int fails;
};

struct task {
	struct core_out out;            /* what it waits for */
	uint64_t gate;                  /* number of the event that wakes it */
	int cmd;                        /* -1: none */
	bool submitting;
};

enum gate_stage { GATE_IDENTITY, GATE_SLOT, GATE_REGISTER, GATE_SLOT_AGAIN, GATE_CACHE, GATE_OPEN };
struct retained {
	uint64_t voff, victim_gen;
	enum task_kind task;
	int victim;
	uint8_t data[SECTOR];
};
struct gate {
	enum gate_stage stage;
	unsigned epoch;                 /* counts discontinuities */
	uint64_t cached_us, durable_us; /* stamps of the last heartbeat in this epoch, and of the last durable one */
	unsigned n_retained, n_repeated;
	struct retained retained[MAX_RETAINED];
};

struct host {
	int id, life;                   /* life: grows with every crash and restart */
	bool up, joined;
	uint64_t paused_until;
	double rate;                    /* of its clock */
	uint64_t path_lost_until, late_until;
	uint64_t slot_addr, gen;
	unsigned slot;
	struct vuuid owner;
	struct beat_core beat;
	struct beat_in beat_in;
	uint64_t good_ns;               /* of the beat, the last one looked at */
	struct hb beat_hb;
	uint8_t known[SECTOR], image[SECTOR], found[SECTOR];
	uint64_t journal_voff;          /* in its beats from now on */
	struct join_core join;
	enum join_task_state join_state;
	struct contest_core contest;
	bool staying;                   /* alone: it thinks that it is */
	struct observe_core watch;
	struct obs_slot slots[MAX_SLOTS];
	uint8_t watch_buf[MAX_SLOTS * SECTOR];
	struct recoverer rec;
	struct worker work;
	struct gate gate;
	struct task task[T_KINDS];
	uint64_t wd_ns;                 /* the watchdog resets it */
	/* armed faults */
	uint64_t pause_submit_ns, pause_kill_ns, pause_replay_ns, squeeze_until, hold_ns;
	bool squeezed, ahead, cut_replay, cache_replay;
	int relies;                     /* 1: something is in place, not flushed; 2: and then a lock was taken */
};

struct ghost {                          /* what must be, by set */
	uint64_t acked, maybe;          /* counter: durable for sure; perhaps */
	uint64_t data;                  /* counter with which data in B are durable; 0 none */
	int host, life;                 /* who had it last */
};

struct event { uint64_t at, seq; int type, host, life, arg; uint64_t gate; };
#define CUT_NOW -2                      /* E_FAULT: the power goes off; -1: nothing goes wrong any more */
enum event_type { E_WAKE, E_SUBMIT, E_LAND, E_LAND_AGAIN, E_DONE, E_FAULT, E_RESTART, E_WATCHDOG, E_PET, E_GATE };

struct sim {
	struct config cfg;
	uint64_t now, rng, event_seq, cmd_seq, steps;
	struct event *heap;
	int n_heap, room;
	uint8_t disk[DISK_BYTES], stable[DISK_BYTES];
	uint32_t soft[DISK_BYTES / SECTOR];     /* sectors that may differ */
	uint32_t used[DISK_BYTES / SECTOR];     /* sectors that may not be zero */
	bool is_soft[DISK_BYTES / SECTOR], is_used[DISK_BYTES / SECTOR];
	unsigned n_soft, n_used;
	uint64_t stall_until, errors_until;
	bool unreserved;                /* the reservation was lost */
	bool replaced, remapped;        /* by a snapshot or another LUN; by the latter */
	bool dark;                      /* the power is off */
	struct lkm_region rg;
	struct host host[MAX_HOSTS];
	struct cmd cmd[MAX_CMDS];
	uint64_t keys[MAX_HOSTS];       /* registered, by nexus */
	int presence[MAX_SLOTS];        /* host + 1 */
	uint64_t changed_ns[MAX_SLOTS]; /* when the slot's image last changed */
	uint64_t replayed_gen[MAX_SLOTS];       /* generation whose replay has begun */
	uint64_t done_gen[MAX_SLOTS];           /* ... has ended (lkm_recover_replayed()) */
	struct core_self replayer[MAX_SLOTS];   /* that began the last replay */
	struct ghost ghost[N_SETS];
	uint32_t submit_ms, watchdog_ms, io_ms, lease_ms, beat_ms;
	char failure[400];
	bool trace;
	uint64_t acks, breaks, recoveries, stays, ways_given;
	/* beats on disk, the last ones of each host: I7 */
	struct { uint64_t hb_addr, gen, stamp_us, issued_ns; } landed[MAX_HOSTS][16];
	unsigned n_landed[MAX_HOSTS];
};
extern struct sim S;

/* main.c */
uint64_t rnd(uint64_t n);               /* 0 .. n-1 */
bool chance(unsigned per_mille);
void event_add(uint64_t at, int type, int host, int arg, uint64_t gate);
__attribute__((format(printf, 1, 2))) void fail(const char *fmt, ...);
__attribute__((format(printf, 1, 2))) void trace(const char *fmt, ...);

/* disk.c */
void disk_init(void);
int cmd_new(int host, enum task_kind task, enum cmd_op op);     /* -1: too many */
void cmd_submit(int c);
void cmd_land(int c, bool again);
void cmd_finish(int c);
void disk_reset(void);
void disk_power_cut(void);
bool disk_quiet(int host);              /* nothing of this host's is under way */
bool disk_accepts(int host);            /* the reservation lets it write */
void disk_register(int host, uint64_t key);
void disk_write(const struct cmd *c);
void disk_flush(void);

/* array.c */
void array_init(void);
void array_lose_cache(void);
void array_lose_keys(void);
void array_fail_over(uint64_t for_ns);
void array_remap(void);
void array_snapshot(void);
void array_roll_back(void);
void array_sector_written(const struct cmd *c, uint64_t voff);
void array_acknowledged(const struct cmd *c);
void array_sector_lost(uint64_t voff);
void array_check_repeat(const struct cmd *c);
void array_check_continues(const struct host *h);
void array_check_stop(const struct host *h, const char *why);

/* gate.c */
void gate_init(struct host *h);
void gate_close(struct host *h);
void gate_step(struct host *h);
bool gate_holds(const struct cmd *c);
bool gate_repeats(const struct cmd *c); /* @c has failed; true: it is sent again */
/* Around the execution of @c, and before its result is reported. */
void gate_before(struct cmd *c);
void gate_after(const struct cmd *c);
void gate_done(struct cmd *c);

/* host.c */
uint64_t local_ns(const struct host *h);
uint64_t real_at(const struct host *h, uint64_t local);
bool lease_ok(const struct host *h);
void host_start(struct host *h);
void host_crash(struct host *h, const char *why);
void host_event(struct host *h, const struct event *e);
void host_done(int host, int life, enum task_kind t, int c);
/* A task wants this next. */
void task_do(struct host *h, enum task_kind t, const struct core_out *out);
void task_wait(struct host *h, enum task_kind t, uint64_t ns);
void task_write(struct host *h, enum task_kind t, uint64_t voff, const void *data, size_t len);
void task_flush(struct host *h, enum task_kind t);
void host_reads(struct host *h, enum task_kind t, uint64_t voff, void *buf, size_t len);

/* join.c */
void join_start(struct host *h);
void join_run(struct host *h, const struct core_in *in);
void host_joined(struct host *h);
/* A slot whose host is dead, one of the first few; UINT32_MAX: none. */
uint32_t host_finds_dead(struct host *h);

/* work.c, or journal.c */
void work_step(struct host *h, const struct core_in *in);
void work_end(struct host *h);          /* the host is down */
/* What else the next beat says; it has landed. */
void work_says(struct host *h, struct hb_disk *image);
void work_heard(struct host *h);
/* replay.c, or journal.c */
uint32_t record_crc(const struct record *r);
void replay_step(struct host *h, const struct core_in *in);
/* Fails if the journal has something that is needed and not in its place. */
void journal_left(unsigned slot, uint64_t gen);

/* oracle.c */
void oracle_before_write(const struct cmd *c);
void oracle_changed(const struct cmd *c, uint64_t voff, const uint8_t *old, const uint8_t *new);
void oracle_read(const struct host *h, int set, const struct content *a, const struct content *b);
/* On the disk: it's known now which transaction was the last one. */
void oracle_found(const struct host *h, int set, uint64_t counter);
bool oracle_lock(int set, struct lock_rec *l);
bool oracle_owns(const struct host *h, int set);        /* by what is on the disk */
void oracle_replay(const struct host *h, unsigned slot, uint64_t gen);
void oracle_sole_recoverer(const struct host *h, unsigned slot);
void oracle_beat(struct host *h);
void oracle_stays(const struct host *h);
bool oracle_clean(void);                /* no dead host waits for its recovery */
void oracle_end(void);

/* history.c */
void history_start(void);
int history_begin(const struct host *h, int set, enum lock_op op, enum lock_mode mode);
void history_end(int op, bool ok, bool in_doubt, uint64_t token);
void history_finished(uint64_t hb_addr, uint64_t gen);
void history_check(void);

/* faults.c */
void faults_make(struct config *c, uint64_t seed);
void fault_power_cut(void);
void fault_strike(const struct fault *f);
const char *fault_name(enum fault_kind k);

#endif

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Operations beside other hosts (doc/format/sharing.md).
 *
 * A public function of vmfs/ is a *scope*: it runs once, or again when it met a lock that another host has,
 * or when what it read without a lock was changed meanwhile.  Inside of it nothing waits for another
 * host; between two runs, when no transaction is open and no mutex is held, the scope waits for the
 * locks that it met, in one order for all hosts (descriptors, then clusters; by address), and pins them until
 * its end.  Whoever waits has pinned only locks that come before the one that it waits for, and a
 * pinned lock goes to nobody: so no two hosts wait for each other.
 *
 * When this host has the volume alone (turn.h), or nobody else ever comes, all of this is nothing.
 */
#ifndef LUNETTE_VMFS_COH_H
#define LUNETTE_VMFS_COH_H

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "common/err.h"
#include "vmfs/fs/cluster/turn.h"
#include "vmfs/vmfs.h"

struct vmfs_fs;
struct vmfs_inode;

#define COH_LOCKS 64
#define COH_READS 16

struct coh {
	struct coh *outer;              /* of this thread */
	struct vmfs_fs *fs;
	bool active;                    /* else there are no others, or it is inside of another one */
	struct turn_use use;
	bool wrote;                     /* it has changed something: what it read was right */
	bool checked;                   /* what it read without locks is to be validated in any case */
	bool firmly;                    /* no reading without locks: that failed too often */
	bool keep_on;                   /* its waits aren't given up */
	bool recounted;
	unsigned followed;
	unsigned tries;
	unsigned reports;               /* for coh_report_due() */
	uint64_t waited_ns;
	/* met a lock that another host has */
	bool conflict, only_read;
	uint64_t at;
	uint32_t type;
	uint64_t refused;               /* one that a host holds for itself; 0: none */
	uint64_t spare;                 /* one that it can do without, and doesn't wait for for long; 0: none */
	bool spared;                    /* it has waited for that */
	struct coh_lock {
		uint64_t voff;
		uint32_t type;
		bool pinned;
		bool read;              /* pinned since it was held, for this run */
	} lock[COH_LOCKS];
	unsigned nlocks;
	struct vmfs_lock_seen read[COH_READS];
	unsigned nreads;
	struct vmfs_inode *deferred;    /* to be destroyed at the end */
};

int coh_begin(struct coh *c, struct vmfs_fs *fs, struct err *err);
/* After a run that returned *rc: is another one needed?  Waits. */
bool coh_again(struct coh *c, ssize_t *rc, struct err *err);
void coh_end(struct coh *c);
#define COH_RUN(fs_, err_, call_) ({                                                            \
	struct coh coh_;                                                                        \
	ssize_t coh_rc_ = coh_begin(&coh_, (fs_), (err_));                                      \
	if (!coh_rc_) {                                                                         \
		do                                                                              \
			coh_rc_ = (call_);                                                      \
		while (coh_again(&coh_, &coh_rc_, (err_)));                                     \
		coh_end(&coh_);                                                                 \
	}                                                                                       \
	coh_rc_; })

/* Inside a scope: what the lock at @voff guards may be read until the run ends.  -EBUSY: not now. */
int coh_read(struct vmfs_fs *fs, uint64_t voff, uint32_t type, struct err *err);
/* The lock is ours exclusively, and stays so until the scope ends.  -EBUSY: not now. */
int coh_write(struct vmfs_fs *fs, uint64_t voff, uint32_t type, struct err *err);
/* What was read is content: no copy in memory that would be known to be valid. */
void coh_read_content(struct vmfs_fs *fs);
/* What was read without a lock so far is right, and needs no more validation; else -EBUSY: another run. */
int coh_check(struct vmfs_fs *fs, struct err *err);
void coh_wrote(struct vmfs_fs *fs);
/* This scope's waits end only when this host is out. */
void coh_keep_on(struct vmfs_fs *fs);
/* Have hosts this descriptor's lock for reading? */
bool coh_is_shared(struct vmfs_fs *fs, uint64_t voff);
/* Whether a host holds the file open, and so will not release its lock on request. */
bool coh_is_held(struct vmfs_fs *fs, uint64_t voff, uint32_t type);
/* True for the first time in this run, and always if there are no others. */
bool coh_once(struct vmfs_fs *fs);
/* It met the lock at @voff, but could do without what that guards: has it waited for a moment?  Else it will. */
bool coh_may_spare(struct vmfs_fs *fs, uint64_t voff);
/* It met a lock that it needs. */
void coh_conflict(struct vmfs_fs *fs, uint64_t voff, uint32_t type);
/* True if this run met such a lock, and is repeated if it fails. */
bool coh_has_conflict(const struct vmfs_fs *fs);
/* @inode is to be destroyed when the scope is over; false: there is none. */
bool coh_defer(struct vmfs_inode *inode);
void inode_finish(struct vmfs_inode *inode);
/* Wait for the lock at @voff by itself, outside of any scope and before there is a journal. */
int coh_wait_lock_direct(struct vmfs_fs *fs, uint64_t voff, uint32_t type, bool fua, uint64_t *token,
			 struct err *err);

/* view.c: has this thread's view found the lock at @voff without a writer? */
bool coh_view_find(struct vmfs_fs *fs, uint64_t voff, struct vmfs_lock_seen *seen);
void coh_view_add(struct vmfs_fs *fs, const struct vmfs_lock_seen *seen);
void coh_view_clear(void);
/* Notes that @name in directory @dir was object @id. */
void coh_view_hint(uint32_t dir, const char *name, uint32_t id);
/* Reads the locks that a walk of @path from directory @dir is likely to need, all at once, into this thread's view. */
void coh_view_prepare(struct vmfs_fs *fs, uint32_t dir, const char *path);
/* Before each use of a descriptor's lock.  The first that an expired view lacks is read together with the recent ones. */
void coh_view_use(struct vmfs_fs *fs, uint64_t voff);
/* sweep.c: the same of this thread's sweep. */
bool coh_sweep_find(struct vmfs_fs *fs, uint64_t voff, struct vmfs_lock_seen *seen);

/* A thread that looks which of our locks others want. */
struct coh_watch {
	pthread_t thread;
	pthread_mutex_t mtx;
	pthread_cond_t cond;
	bool running, stop;             /* protected by mtx */
};
int coh_watch_start(struct vmfs_fs *fs, struct err *err);
void coh_watch_stop(struct vmfs_fs *fs);

/* Should a wait that began at @begun_ns be logged now?  After 3 s, then every 30 s.  *reports
 * starts at 0. */
bool coh_report_due(uint64_t begun_ns, unsigned *reports);

#endif

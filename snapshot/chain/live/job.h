/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Copying beside requests, one time through; what is written meanwhile goes to both sides. */
#ifndef LUNETTE_SNAPSHOT_JOB_H
#define LUNETTE_SNAPSHOT_JOB_H

#include "common/copy/copier.h"
#include "common/io_flow.h"
#include "snapshot/chain/live/live.h"

/* Sectors that somebody is at.  Who comes later and touches them waits. */
struct job_range {
	struct job_range *next;
	uint64_t seq, sector, end;
};

struct snap_job {
	struct snap_disk *d;
	struct snap_disk *from;         /* a view: what is copied */
	struct snap_disk *to;           /* FOLD: a view of what is below; MOVE: the new disk */
	bool fold, mirror;              /* mirror: requests write to both */
	bool fresh;                     /* what isn't written on the other side is zeroes */
	bool ended;                     /* the disk has changed: nothing to be undone */
	unsigned link;                  /* FOLD: which */
	bool spoiled;                   /* FOLD: it was whole before: fold_spoil() */
	bool marked;                    /* FOLD: there is a marker, which says nothing that counts yet */
	struct snap_store *to_store;    /* MOVE */
	unsigned first;                 /* MOVE: the link that becomes the new base, with all that is below it */
	char **made;                    /* MOVE: the new links' paths, nmade of them */
	unsigned nmade, nours;          /* of which the first nours are there, made by this job */
	struct snap_file *marker;       /* MOVE: held; NULL: there is none of ours */
	char uuid[64];                  /* MOVE: of the new disk */
	uint64_t sectors;
	_Atomic uint64_t window_bytes;  /* while a guest writes to the disk */
	struct copier_spares spares;    /* of the windows */
	pthread_mutex_t scout;          /* one finds out what is next; taken before mtx */
	pthread_mutex_t mtx;            /* protects what follows */
	pthread_cond_t cond;
	struct job_range *ranges;
	struct io_flow flow;            /* of the windows */
	unsigned waiting_writes;
	uint64_t seq, next;             /* next: sectors below have been given to somebody */
	int failed;
	char why[200];
	_Atomic uint64_t done, copied, mirrored;        /* bytes */
};

/* Whether writes to @d must go through job_write().  Under swap. */
static inline bool job_mirrors(const struct snap_disk *d)
{
	return d->job && d->job->mirror;
}

int job_new(struct snap_disk *d, struct snap_job **out, struct err *err);
void job_free(struct snap_job *j);
/* Requests see it from now on, or no more (swap is taken here). */
int job_attach(struct snap_job *j, struct err *err);
void job_detach(struct snap_job *j);
/* How many windows to copy at a time. */
unsigned job_threads(struct snap_job *j);
int job_failure(struct snap_job *j, struct err *err);

/* ---- fold_live.c ---- */
int fold_live_end(struct snap_job *j, const struct snap_fold_moved *moved, uint64_t *paused_ns,
		  struct err *err);
void fold_live_abort(struct snap_job *j);

/* ---- move.c ---- */
int move_end(struct snap_job *j, const struct snap_fold_moved *moved, uint64_t *paused_ns, struct err *err);
void move_abort(struct snap_job *j);

#endif

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Schedules: batches that the scheduler of backup jobs starts.  A schedule is an entry of the shared settings, and its
 * progress is in the cluster document "schedules".  See doc/format/vm-state.md.
 */
#ifndef LUNETTE_BACKUP_SCHEDULED_H
#define LUNETTE_BACKUP_SCHEDULED_H

#include "backup/runs.h"

#define SCHEDULE_VERSION 1

/* Most members are the options of "hv schedule add".  The entry is also a selection of hostd/batch/batch.h. */
struct schedule_entry {
	json_t *json;
	uint64_t version;
	const char *uid, *name, *schedule, *time_zone, *operation;
	json_t *arguments; /* with the IDs of datastores and hosts */
	json_t *members, *folders, *pools, *tags, *datastores;
	uint64_t parallel, window, keep, keep_hours;
	bool enabled;
	const char *author; /* for tasks and the audit log */
	json_t *caller;	    /* whose rights it has; NULL: it was added on a host */
	uint64_t since_us;  /* when it got its times, or was enabled */
};

struct schedule_run {
	json_t *json;
	const char *state, *error, *host;
	uint64_t due, started, ended;
};

struct schedule_state {
	json_t *json;
	uint64_t since_us;    /* of the entry */
	uint64_t cursor;      /* every time up to this one has had its run, or was reported as missed */
	json_t *recent;	      /* the times of the last runs, in case the clock is set back */
	uint64_t missed_time; /* the first time of the last ones that were missed */
	json_t *run;	      /* the last scheduled one */
	json_t *manual_run;   /* the last one by hand, if it is later */
};

/* ---- entries.c ---- */

extern const struct vm_section schedule_section;
struct schedule_entry schedule_view(const json_t *entry);
/* A caller that is no administrator finds only its own. */
int schedule_find(struct vm_call *c, struct schedule_entry *s);
bool schedule_exists(const struct vm_env *env, const char *uid);
bool schedule_takes_snapshots(const struct schedule_entry *s);

/* ---- due.c: no I/O ---- */

struct schedule_plan {
	uint64_t due;	/* the time of the run to start now; 0: none */
	bool continues; /* that run has begun before */
	bool abandons;	/* the last run was interrupted, and is not continued */
	bool abandons_manual;
	uint64_t missed; /* the first time that has passed without a run; 0: none */
	uint64_t cursor;
	bool changes; /* there is something to do or to record */
};

/* Returns a view.  A schedule that has none yet gets an empty one. */
struct schedule_state schedule_state_of(const json_t *document, const struct schedule_entry *s);
struct schedule_run schedule_run_view(const json_t *run);
/* Records that a run by hand begins on @host. */
void schedule_manual_store(json_t *document, const struct schedule_entry *s, const char *host);
/* Records the end of the last run.  @failure may be NULL. */
void schedule_end_store(json_t *document, const struct schedule_entry *s, const struct err *failure);
/* What to do at @now, if no run is in progress. */
struct schedule_plan schedule_plan(const struct schedule_entry *s, const struct schedule_state *state, uint64_t now);
/* Stores what follows from @plan.  Only with @host does its run count as begun. */
void schedule_plan_store(json_t *document, const struct schedule_entry *s, const struct schedule_plan *plan,
			 const char *host);
/* The next time of a run; 0: none. */
uint64_t schedule_next(const struct schedule_entry *s, const struct schedule_state *state);
char *schedule_format_time(uint64_t seconds, char text[32]);

/* ---- run.c ---- */

bool schedule_is_due(const json_t *entry, const json_t *document);
/* Drops the record of a schedule that was removed. */
int schedule_forget(struct schedule_entry *s, struct err *err);
/* Does what is due, unless another host is at it. */
int schedule_serve(struct hostd *h, const json_t *entry, struct err *err);

/* ---- snapshots.c ---- */

/* Takes the snapshot of the run at @due unless it exists, and deletes those that have expired. */
int schedule_take_snapshot(struct batch_step *step, const struct schedule_entry *s, uint64_t due);
/* Changes nothing.  Lists the snapshots that a run would delete now as "expiring" in the VM's row. */
int schedule_preview_snapshot(struct batch_step *step, const struct schedule_entry *s);

#endif

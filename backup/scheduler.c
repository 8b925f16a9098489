/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Starts the jobs that are due.  The coordinator does that for a cluster; a job's lock keeps a second run out. */
#include <pthread.h>

#include "backup/private.h"

#define INTERVAL_S 5u
#define REREAD_ROUNDS 4u /* while no job is due; another host may have left a run unfinished */
#define SETTLE_S 10u	 /* after a boot, for the datastores to be mounted */

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static json_t *busy; /* the names of the jobs that have a thread */
static struct hostd *hostd;

/* Returns whether that changed anything. */
static bool set_busy(const char *name, bool on)
{
	bool changed;

	pthread_mutex_lock(&mutex);
	changed = js_flag(busy, name) != on;
	js_bool(busy, name, on);
	pthread_mutex_unlock(&mutex);
	return changed;
}

/* While the target does not respond, a run that is recorded as running may still be waiting for it. */
static bool is_in_progress(const json_t *job, struct err *err)
{
	json_auto_t *document = NULL;
	const json_t *state;
	const int r = backup_run_probe(hostd_env(hostd), job, err);

	if (r != -ETIMEDOUT)
		return r == -EBUSY;
	(void)cluster_document_read(CLUSTER_BACKUP_DOCUMENT, &document, NULL);
	state = backup_job_state(document, job);
	return js_is(state, "state", "running") && backup_run_need(job, state) != BACKUP_NEW_RUN;
}

static int start_run(void *job, struct err *err)
{
	json_auto_t *args = json_pack("{s:s, s:b}", "name", js_string(job, "name"), "scheduled", true);

	if (is_in_progress(job, err))
		return 0;
	return hostd_call(hostd, "schedule", "backup.run", args, NULL, NULL, err);
}

static void end_run(void *job)
{
	set_busy(js_string(job, "name"), false);
	json_decref(job);
}

static bool any_is_due(json_t *jobs, const json_t *document)
{
	const char *name;
	json_t *job;

	json_object_foreach(jobs, name, job)
		if (backup_run_need(job, backup_job_state(document, job)))
			return true;
	return false;
}

static void *schedule(void *unused)
{
	const struct vm_env *env = hostd_env(hostd);
	json_t *document = NULL;

	sleep(SETTLE_S);
	for (unsigned round = 0;; round++, sleep(INTERVAL_S)) {
		json_auto_t *jobs = vm_shared_read(env, BACKUP_SECTION);
		const char *name;
		json_t *job;

		if (document && round % REREAD_ROUNDS && !any_is_due(jobs, document))
			continue;
		json_decrefp(&document);
		if (!json_object_size(jobs) || !env->cluster->leads() || vm_host_is_shutting_down(env) ||
		    cluster_document_read(CLUSTER_BACKUP_DOCUMENT, &document, NULL))
			continue;
		json_object_foreach(jobs, name, job)
			if (backup_run_need(job, backup_job_state(document, job)) && set_busy(name, true))
				(void)vm_job_start(env, start_run, end_run, json_incref(job), NULL, NULL);
	}
	return unused;
}

int backup_start(struct hostd *h, struct err *err)
{
	hostd = h;
	busy = json_object();
	return thread_start(schedule, NULL, err);
}

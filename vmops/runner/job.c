/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * A file access on a suspended datastore can block until that returns, and cannot be interrupted.  Such work therefore
 * runs in a thread of its own, a job, which notes what it depends on.  The caller stops waiting when one of those
 * fails.  The job keeps its locks until it really ends.
 */
#include <pthread.h>

#include "common/clock.h"
#include "vmops/private.h"

#define TICK_MS 100u
#define CHECK_INTERVAL_NS (NS_PER_S / 2)
#define QUERY_DEADLINE_S 30u
#define CHANGE_PATIENCE_S 20u /* a change waits this long for an outage to end */
#define MAX_STUCK_JOBS 64u    /* for each datastore */

struct vm_job {
	struct vm_env env;
	int (*run)(void *ctx, struct err *err);
	void (*release)(void *ctx);
	void *ctx;
	int result;
	struct err err;

	/* Protected by the mutex. */
	pthread_cond_t ended;
	unsigned references;
	bool done;
	json_t *datastores, *vms; /* sets of mount points and of .vmx paths */
	struct vm_job *next_stuck;
};

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static struct vm_job *stuck; /* still running, but given up by their callers */
static thread_local struct vm_job *current;

static void put(struct vm_job *job, bool by_caller)
{
	bool last;

	pthread_mutex_lock(&mutex);
	last = --job->references == 0;
	for (struct vm_job **link = &stuck; *link; link = &(*link)->next_stuck) {
		if (*link == job) {
			*link = job->next_stuck;
			break;
		}
	}
	if (by_caller && !job->done && job->result) {
		job->next_stuck = stuck;
		stuck = job;
	}
	pthread_mutex_unlock(&mutex);
	if (!last)
		return;
	job->release(job->ctx);
	json_decref(job->datastores);
	json_decref(job->vms);
	mem_free(job);
}

void vm_job_put(struct vm_job *job)
{
	if (job)
		put(job, true);
}

void vm_job_give_up(struct vm_job *job)
{
	pthread_mutex_lock(&mutex);
	if (!job->done)
		job->result = -ETIMEDOUT;
	pthread_mutex_unlock(&mutex);
}

static void *work(void *arg)
{
	struct vm_job *job = current = arg;
	const int r = job->run(job->ctx, &job->err);

	pthread_mutex_lock(&mutex);
	job->result = r;
	job->done = true;
	pthread_cond_broadcast(&job->ended);
	pthread_mutex_unlock(&mutex);
	put(job, false);
	return NULL;
}

int vm_job_start(const struct vm_env *env, int (*run)(void *ctx, struct err *err), void (*release)(void *ctx),
		 void *ctx, struct vm_job **out, struct err *err)
{
	struct vm_job *job = mem_alloc(sizeof(*job));
	int r;

	if (!job) {
		release(ctx);
		return err_set(err, ERR_NOMEM, "job");
	}
	*job = (struct vm_job){ .env = *env,
				.run = run,
				.release = release,
				.ctx = ctx,
				.ended = PTHREAD_COND_INITIALIZER,
				.references = 2,
				.datastores = json_object(),
				.vms = json_object() };
	r = thread_start(work, job, err);
	if (r)
		put(job, false);
	if (r || !out)
		put(job, true);
	else
		*out = job;
	return r;
}

bool vm_job_wait(struct vm_job *job, unsigned timeout_ms)
{
	struct timespec deadline;
	bool done;

	clock_gettime(CLOCK_MONOTONIC, &deadline);
	deadline.tv_nsec += (long)timeout_ms * 1000000;
	deadline.tv_sec += deadline.tv_nsec / 1000000000;
	deadline.tv_nsec %= 1000000000;
	pthread_mutex_lock(&mutex);
	while (!job->done && !pthread_cond_clockwait(&job->ended, &mutex, CLOCK_MONOTONIC, &deadline))
		;
	done = job->done;
	pthread_mutex_unlock(&mutex);
	return done;
}

int vm_job_needs_datastore(const char *mountpoint, struct err *err)
{
	unsigned n = 0;

	pthread_mutex_lock(&mutex);
	for (const struct vm_job *job = stuck; job; job = job->next_stuck)
		n += json_object_get(job->datastores, mountpoint) != NULL;
	if (current && n < MAX_STUCK_JOBS)
		json_object_set_nocheck(current->datastores, mountpoint, json_true());
	pthread_mutex_unlock(&mutex);
	return n < MAX_STUCK_JOBS
		       ? 0
		       : err_set(err, ERR_GONE, "the datastore at %s does not respond; see 'hv datastore list'",
				 mountpoint);
}

void vm_job_needs_supervisor(const char *vmx)
{
	pthread_mutex_lock(&mutex);
	if (current)
		json_object_set_nocheck(current->vms, vmx, json_true());
	pthread_mutex_unlock(&mutex);
}

static int check_needs(struct vm_job *job, struct err *err)
{
	json_auto_t *datastores = NULL, *vms = NULL;
	const char *path;
	json_t *unused;
	int r = 0;

	pthread_mutex_lock(&mutex);
	datastores = json_copy(job->datastores);
	vms = json_copy(job->vms);
	pthread_mutex_unlock(&mutex);
	json_object_foreach(datastores, path, unused) {
		if (!r)
			r = vm_datastore_check(&job->env, path, err);
	}
	json_object_foreach(vms, path, unused) {
		if (!r)
			r = vm_supervisor_check(&job->env, path, err);
	}
	return r;
}

int vm_job_follow(struct vm_job *job, const struct vm_op *op, void (*tick)(void *ctx), void *ctx, struct err *err)
{
	const bool changes = op->flags & VM_OP_CHANGES;
	const uint64_t begun = clock_boot_ns();
	uint64_t checked = begun, healthy = begun;
	int r = 0;

	while (!r && !vm_job_wait(job, TICK_MS)) {
		if (tick)
			tick(ctx);
		if (clock_boot_ns() - checked < CHECK_INTERVAL_NS || (changes && op->flags & VM_OP_UNHURRIED))
			continue;
		r = check_needs(job, err);
		checked = clock_boot_ns();
		if (!r)
			healthy = checked;
		if (changes && checked - healthy < CHANGE_PATIENCE_S * NS_PER_S)
			r = 0;
		if (!r && !changes && !(op->flags & VM_OP_UNHURRIED) && checked - begun > QUERY_DEADLINE_S * NS_PER_S)
			r = err_set(err, ERR_UNKNOWN_OUTCOME,
				    "%s gave no answer in %u seconds; see 'hv datastore list'", op->name,
				    QUERY_DEADLINE_S);
	}
	if (vm_job_wait(job, 0)) {
		if (job->result && err)
			*err = job->err;
		return job->result;
	}
	vm_job_give_up(job);
	if (changes && err) {
		const struct err cause = *err;

		err_set(err, ERR_UNKNOWN_OUTCOME, "the outcome of %s is unknown: %s", op->name, cause.msg);
	}
	return changes ? -ETIMEDOUT : r;
}

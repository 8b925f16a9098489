/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Runs the steps of a merge or move on several threads. */
#include "common/parallel.h"
#include "snapshot/chain/live/job.h"

struct runner {
	struct snap_job *job;
	const char *what;
	const struct progress *progress;

	pthread_mutex_t mutex; /* protects the rest, and the calls of progress */
	int result;	       /* the first failure, which causes the others */
	struct err failure;
};

/* Notes the result @r of a step.  Returns whether to take another. */
static bool end_step(struct runner *run, int r, const struct err *err)
{
	struct snap_job_status status;
	bool goes_on;

	pthread_mutex_lock(&run->mutex);
	if (r < 0 && !run->result) {
		run->result = r;
		run->failure = *err;
	}
	snap_job_get_status(run->job, &status);
	if (!run->result && !progress_report(run->progress, run->what, status.done_bytes, status.total_bytes, "bytes"))
		run->result = err_set(&run->failure, ERR_INTERRUPTED, "stopped");
	goes_on = r > 0 && !run->result;
	pthread_mutex_unlock(&run->mutex);
	return goes_on;
}

static int take_steps(void *runner, size_t index, struct err *err)
{
	struct runner *run = runner;
	int r = 1;

	(void)index;
	while (end_step(run, r, err))
		r = snap_job_step(run->job, err);
	return 0;
}

int snap_job_run(struct snap_job *j, const char *what, const struct progress *progress, struct err *err)
{
	struct runner run = { .job = j, .what = what, .progress = progress, .mutex = PTHREAD_MUTEX_INITIALIZER };
	const unsigned threads = job_threads(j);

	(void)parallel_for(threads, threads, take_steps, &run, NULL);
	if (run.result && err)
		*err = run.failure;
	return run.result;
}

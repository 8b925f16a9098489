/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include <pthread.h>
#include <sys/prctl.h>

#include "service/service.h"

struct start {
	struct thread_entry entry;
	void *arg;
};

/* A thread names itself, because naming another one needs /proc, which a process in a chroot lacks. */
static void *run_named(void *allocated)
{
	const struct start start = *(struct start *)allocated;

	mem_free(allocated);
	(void)prctl(PR_SET_NAME, start.entry.name, 0, 0, 0);
	return start.entry.run(start.arg);
}

int thread_start_entry(struct thread_entry entry, void *arg, struct err *err)
{
	struct start *start = mem_alloc(sizeof(*start));
	pthread_t thread;
	int r;

	if (!start)
		return err_set(err, ERR_NOMEM, "cannot start a thread");
	*start = (struct start){ entry, arg };
	r = pthread_create(&thread, NULL, run_named, start);
	if (r) {
		mem_free(start);
		return err_sys(err, r, "cannot start a thread");
	}
	return pthread_detach(thread);
}

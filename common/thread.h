/* SPDX-License-Identifier: LGPL-2.1-or-later */
#ifndef LUNETTE_THREAD_H
#define LUNETTE_THREAD_H

#include <pthread.h>
#include <signal.h>

/* Like pthread_create(), but the thread starts with all signals blocked. */
static inline int thread_create_masked(pthread_t *thread, void *(*fn)(void *), void *arg)
{
	sigset_t all, old;
	int r;

	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, &old);
	r = pthread_create(thread, NULL, fn, arg);
	pthread_sigmask(SIG_SETMASK, &old, NULL);
	return r;
}

#endif

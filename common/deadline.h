/* SPDX-License-Identifier: LGPL-2.1-or-later */
#ifndef LUNETTE_DEADLINE_H
#define LUNETTE_DEADLINE_H

#include <pthread.h>

#include "common/clock.h"

/* pthread_cond_wait() until at most @deadline_ns, a value of clock_boot_ns(). */
static inline void clock_cond_wait(pthread_cond_t *cond, pthread_mutex_t *mutex, uint64_t deadline_ns)
{
	const uint64_t now = clock_boot_ns();
	uint64_t ns = deadline_ns > now ? deadline_ns - now : 0;
	struct timespec until;

	clock_gettime(CLOCK_MONOTONIC, &until);
	ns += (uint64_t)until.tv_nsec;
	until.tv_sec += (time_t)(ns / 1000000000);
	until.tv_nsec = (long)(ns % 1000000000);
	pthread_cond_clockwait(cond, mutex, CLOCK_MONOTONIC, &until);
}

#endif

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * A mutex that threads get in the order of their arrival.  A loop that holds a pthread mutex across I/O takes it again
 * before a waiter has woken up, and so can starve that waiter.
 */
#ifndef LUNETTE_FAIR_MUTEX_H
#define LUNETTE_FAIR_MUTEX_H

#include <pthread.h>

struct fair_mutex {
	pthread_mutex_t mutex;
	pthread_cond_t advanced;
	unsigned next, serving; /* tickets */
};

/* It needs no destruction. */
static inline void fair_mutex_init(struct fair_mutex *m)
{
	*m = (struct fair_mutex){ .mutex = PTHREAD_MUTEX_INITIALIZER, .advanced = PTHREAD_COND_INITIALIZER };
}

static inline void fair_mutex_lock(struct fair_mutex *m)
{
	unsigned ticket;

	pthread_mutex_lock(&m->mutex);
	ticket = m->next++;
	while (m->serving != ticket)
		pthread_cond_wait(&m->advanced, &m->mutex);
	pthread_mutex_unlock(&m->mutex);
}

/* Returns whether the caller has got it. */
static inline bool fair_mutex_try(struct fair_mutex *m)
{
	bool is_free;

	pthread_mutex_lock(&m->mutex);
	is_free = m->serving == m->next;
	if (is_free)
		m->next++;
	pthread_mutex_unlock(&m->mutex);
	return is_free;
}

/* For its holder. */
static inline bool fair_mutex_has_waiters(struct fair_mutex *m)
{
	bool has_waiters;

	pthread_mutex_lock(&m->mutex);
	has_waiters = m->next - m->serving > 1;
	pthread_mutex_unlock(&m->mutex);
	return has_waiters;
}

static inline void fair_mutex_unlock(struct fair_mutex *m)
{
	pthread_mutex_lock(&m->mutex);
	m->serving++;
	pthread_cond_broadcast(&m->advanced);
	pthread_mutex_unlock(&m->mutex);
}

#endif

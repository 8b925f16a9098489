/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "common/parallel.h"

#include <pthread.h>

#include "common/checked.h"
#include "common/io_flow.h"

#define MAX_THREADS 1024u

struct batch {
	parallel_fn *run;
	void *ctx;
	const struct io_flow *flow;
	size_t n;
	_Atomic size_t next;
	pthread_mutex_t mutex; /* of what follows */
	size_t failed;
	int result;
	struct err *err;
};

static void *work(void *arg)
{
	struct batch *b = arg;

	io_flow_set(b->flow);
	for (size_t i; (i = b->next++) < b->n;) {
		struct err err = { 0 };
		const int r = b->run(b->ctx, i, &err);

		pthread_mutex_lock(&b->mutex);
		if (r && i < b->failed) {
			b->failed = i;
			b->result = r;
			if (b->err)
				*b->err = err;
		}
		pthread_mutex_unlock(&b->mutex);
	}
	return NULL;
}

int parallel_for(size_t n, size_t threads, parallel_fn *run, void *ctx, struct err *err)
{
	struct batch b = {
		.run = run, .ctx = ctx, .n = n, .mutex = PTHREAD_MUTEX_INITIALIZER, .failed = n, .err = err
	};
	const size_t wanted = min_u64(min_u64(threads, n), MAX_THREADS);
	pthread_t thread[MAX_THREADS];
	size_t started = 0;

	b.flow = io_flow_get();
	while (started + 1 < wanted && b.next < n && !pthread_create(&thread[started], NULL, work, &b))
		started++;
	work(&b);
	while (started)
		pthread_join(thread[--started], NULL);
	return b.result;
}

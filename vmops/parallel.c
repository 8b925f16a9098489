/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include <pthread.h>

#include "vmops/private.h"

struct batch {
	json_t *items;
	void (*run)(json_t *item, void *ctx);
	void *ctx;
	_Atomic size_t next;
};

static void *work(void *arg)
{
	struct batch *b = arg;

	for (json_t *item; (item = json_array_get(b->items, b->next++)) != NULL;)
		b->run(item, b->ctx);
	return NULL;
}

void vm_for_each_parallel(json_t *items, size_t threads, void (*run)(json_t *item, void *ctx), void *ctx)
{
	const size_t wanted = min_u64(threads, json_array_size(items));
	MEM_AUTO pthread_t *thread = mem_calloc(wanted + 1, sizeof(*thread));
	struct batch b = { .items = items, .run = run, .ctx = ctx };
	size_t n = 0;

	while (thread && n + 1 < wanted && !pthread_create(&thread[n], NULL, work, &b))
		n++;
	work(&b);
	while (n)
		pthread_join(thread[--n], NULL);
}

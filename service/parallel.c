/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "common/parallel.h"
#include "service/service.h"

struct batch {
	json_t *items;
	void (*run)(json_t *item, void *ctx);
	void *ctx;
};

static int run_item(void *batch, size_t i, struct err *err)
{
	const struct batch *b = batch;

	(void)err;
	b->run(json_array_get(b->items, i), b->ctx);
	return 0;
}

void vm_for_each_parallel(json_t *items, size_t threads, void (*run)(json_t *item, void *ctx), void *ctx)
{
	(void)parallel_for(json_array_size(items), threads, run_item, &(struct batch){ items, run, ctx }, NULL);
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Grain table entries that a salvage has found elsewhere.  They exist only in memory. */
#include <stdlib.h>

#include "common/checked.h"
#include "common/mem.h"
#include "snapshot/vmdk/sparse/sparse.h"

int sparse_restore_add(struct sparse *s, uint64_t grain, uint64_t place, struct err *err)
{
	if (!s->nrestored || is_pow2(s->nrestored)) {
		struct sparse_restored *v = mem_realloc(s->restored, (2 * s->nrestored + 1) * sizeof(*v));

		if (!v)
			return err_set(err, ERR_NOMEM, "list of lost grains");
		s->restored = v;
	}
	s->restored[s->nrestored++] = (struct sparse_restored){ grain, place };
	return 0;
}

void sparse_restore_table(struct sparse *s, struct sparse_table *table)
{
	const uint64_t i = table->index;
	size_t low = 0, high = s->napplied;

	while (low < high) {
		const size_t middle = low + (high - low) / 2;

		if (s->restored[middle].grain / s->per_table < i)
			low = middle + 1;
		else
			high = middle;
	}
	for (; low < s->napplied && s->restored[low].grain / s->per_table == i; low++) {
		const struct sparse_restored *entry = &s->restored[low];

		s->fmt->set(s, table->raw + entry->grain % s->per_table * s->fmt->entry_bytes, entry->place);
	}
}

/* Of two places for one grain, the later one wins. */
static int by_grain(const void *a, const void *b)
{
	const struct sparse_restored *x = a, *y = b;

	if (x->grain != y->grain)
		return x->grain < y->grain ? -1 : 1;
	return (x->place > y->place) - (x->place < y->place);
}

void sparse_restore_apply(struct sparse *s)
{
	if (!s->nrestored)
		return;
	qsort(s->restored, s->nrestored, sizeof(*s->restored), by_grain);
	s->napplied = s->nrestored;
	run_cache_drop_all(&s->compact);
	for (struct sparse_table *table = s->cache.oldest; table; table = table->next_in_queue)
		sparse_restore_table(s, table);
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "common/mem.h"

#include <stdatomic.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

#include "common/checked.h"

static atomic_bool armed;
static atomic_uint_least64_t asked, fail_at;

static bool inject(void)
{
	if (!atomic_load_explicit(&armed, memory_order_relaxed))
		return false;
	return atomic_fetch_add(&asked, 1) + 1 == atomic_load(&fail_at);
}

uint64_t mem_fail_nth(uint64_t nth)
{
	uint64_t n = atomic_exchange(&asked, 0);

	atomic_store(&fail_at, nth);
	atomic_store(&armed, nth != 0);
	return n;
}

void *mem_alloc(size_t size) { return inject() ? NULL : malloc(size ? size : 1); }
void *mem_zalloc(size_t size) { return mem_calloc(1, size); }
void *mem_calloc(size_t n, size_t size) { return inject() ? NULL : calloc(n ? n : 1, size ? size : 1); }
void *mem_realloc(void *p, size_t size) { return inject() ? NULL : realloc(p, size ? size : 1); }
void mem_free(void *p) { free(p); }

void *mem_buffer(size_t align, size_t size)
{
	void *p;

	return inject() || posix_memalign(&p, align, size ? round_up(size, align) : align) ? NULL : p;
}

void *mem_aligned(size_t align, size_t size)
{
	void *p = mem_buffer(align, size);

	return p ? memset(p, 0, size ? round_up(size, align) : align) : NULL;
}

bool mem_is_zero(const void *p, size_t len)
{
	const uint8_t *bytes = p;

	return !len || (!bytes[0] && !memcmp(bytes, bytes + 1, len - 1));
}

char *mem_strdup(const char *s)
{
	size_t n = strlen(s) + 1;
	char *p = mem_alloc(n);

	return p ? memcpy(p, s, n) : NULL;
}

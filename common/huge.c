/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "common/huge.h"

#include <stdint.h>
#include <sys/mman.h>

void *huge_map(size_t size)
{
	char *p = mmap(NULL, size + HUGE_PAGE_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	const size_t head = -(uintptr_t)p % HUGE_PAGE_BYTES;

	if (p == MAP_FAILED)
		return NULL;
	if (head)
		munmap(p, head);
	munmap(p + head + size, HUGE_PAGE_BYTES - head);
	(void)madvise(p + head, size, MADV_HUGEPAGE);
	return p + head;
}

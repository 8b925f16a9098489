/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Memory in transparent huge pages.  Direct I/O pins them faster, and makes fewer and larger device requests. */
#ifndef LUNETTE_HUGE_H
#define LUNETTE_HUGE_H

#include <stddef.h>

#define HUGE_PAGE_BYTES ((size_t)2 << 20)

/* Private memory, in huge pages if the kernel has any.  @size is a multiple of HUGE_PAGE_BYTES.  Returns NULL on
 * failure; free it with munmap(). */
void *huge_map(size_t size);

#endif

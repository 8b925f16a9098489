/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Memory in transparent huge pages.  Direct I/O pins them faster, and makes fewer and larger device requests. */
#ifndef LUNETTE_HUGE_H
#define LUNETTE_HUGE_H

#include <stddef.h>
#include <sys/types.h>

#define HUGE_PAGE_BYTES ((size_t)2 << 20)

/* Private memory, in huge pages if the kernel has any.  @size is a multiple of HUGE_PAGE_BYTES.  Returns NULL on
 * failure; free it with munmap(). */
void *huge_map(size_t size);
/* The same for a buffer of which often only the start is used.  That is in small pages, so that no huge page has to be
 * cleared for it.  The mapping has HUGE_BUFFER_BYTES. */
#define HUGE_HEAD_BYTES ((size_t)64 << 10)
#define HUGE_BUFFER_BYTES (HUGE_HEAD_BYTES + HUGE_PAGE_BYTES)
void *huge_map_buffer(void);

/* Creates a tmpfs that is not attached to any directory, belongs to @owner and follows no symbolic links.  Its files
 * get huge pages, except for an incomplete one at their end.  Returns a descriptor of its root, or -errno. */
int huge_tmpfs(uid_t owner);
/* Allows or forbids further huge pages on it.  Returns 0 or -errno. */
int huge_tmpfs_enable(int tmpfs, bool on);
/* An empty file for shared memory: on such a tmpfs if possible, or else a memfd.  Returns -1 with errno on failure. */
int huge_memfd(const char *name);
/* Why shared memory gets no huge pages, and the remedy; NULL if it does.  @tmpfs is a result of huge_tmpfs(). */
const char *huge_obstacle(int tmpfs, const char **remedy);

#endif

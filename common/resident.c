/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "common/resident.h"

#include <errno.h>
#include <link.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>

#include "common/str.h"

#ifndef MADV_DONTNEED_LOCKED
#define MADV_DONTNEED_LOCKED 24 /* Linux 5.18 */
#endif

/* The program itself has no name.  Other libraries serve the start and management commands, or are never called. */
static bool is_essential(const char *path)
{
	static const char *const prefixes[] = { "ld-",	    "libc.",	 "libaio.",	"libfuse3.", "libgcc_s.",
						"libisal.", "libiscsi.", "libjansson.", "liburing.", NULL };

	for (const char *const *prefix = prefixes; *prefix; prefix++)
		if (strncmp(path_basename(path), *prefix, strlen(*prefix)) == 0)
			return true;
	return !*path;
}

/* The code that handles a failure has not run yet, so it must be read ahead of its use. */
static int lock_object(struct dl_phdr_info *object, size_t size, void *ctx)
{
	(void)size;
	(void)ctx;
	if (!is_essential(object->dlpi_name))
		return 0;
	for (size_t i = 0; i < object->dlpi_phnum; i++) {
		const void *start = (const void *)(object->dlpi_addr + object->dlpi_phdr[i].p_vaddr);

		if (object->dlpi_phdr[i].p_type == PT_LOAD && mlock(start, object->dlpi_phdr[i].p_filesz))
			return errno;
	}
	return 0;
}

/* Only an attempt shows it, because CAP_IPC_LOCK has no effect in a user namespace. */
static bool is_unlimited(void)
{
	struct rlimit limit = { 0 };
	bool exceeded;
	size_t bytes;
	void *probe;

	(void)getrlimit(RLIMIT_MEMLOCK, &limit);
	if (limit.rlim_cur == RLIM_INFINITY)
		return true;
	bytes = (size_t)limit.rlim_cur + 1;
	probe = mmap(NULL, bytes, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
	if (probe == MAP_FAILED)
		return false;
	exceeded = !mlock2(probe, bytes, MLOCK_ONFAULT);
	munmap(probe, bytes);
	return exceeded;
}

int resident_lock(struct err *err)
{
	const int e = dl_iterate_phdr(lock_object, NULL);

	/* Under a limit, MCL_FUTURE would make later allocations fail. */
	if (!is_unlimited())
		return err_set(err, ERR_REFUSED,
			       "cannot lock the memory of this process, so paging can delay it; "
			       "give it CAP_IPC_LOCK, or set 'ulimit -l unlimited'");
	if (mlockall(MCL_CURRENT | MCL_FUTURE | MCL_ONFAULT))
		return err_sys(err, errno, "cannot lock the memory of this process");
	return e ? err_sys(err, e, "cannot lock the code of this process in memory") : 0;
}

void resident_discard(void *pages, size_t bytes)
{
	if (madvise(pages, bytes, MADV_DONTNEED_LOCKED))
		(void)madvise(pages, bytes, MADV_DONTNEED);
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Preloaded into a file server.  Each read that has the marker shortens the file $LUNETTE_TEST_COUNTDOWN by a byte, and
 * the one that empties it returns a wrong bit.
 */
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#define MARKER "guest data"

ssize_t pread64(int fd, void *buf, size_t nbytes, off64_t offset)
{
	const ssize_t n = syscall(SYS_pread64, fd, buf, nbytes, offset);
	const char *countdown = getenv("LUNETTE_TEST_COUNTDOWN");
	char *marker = n > 0 ? memmem(buf, (size_t)n, MARKER, strlen(MARKER)) : NULL;
	struct stat st;

	if (!marker || !countdown || stat(countdown, &st) || !st.st_size)
		return n;
	if (!truncate(countdown, st.st_size - 1) && st.st_size == 1)
		*marker ^= 1;
	return n;
}

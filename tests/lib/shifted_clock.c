/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* For LD_PRELOAD: adds the seconds in the file $LUNETTE_TEST_CLOCK to the wall clock of the host daemon. */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

static const volatile int64_t *offset;
static int shifts_uptime; /* with $LUNETTE_TEST_UPTIME */

static void __attribute__((constructor)) map_offset(void)
{
	const char *path = getenv("LUNETTE_TEST_CLOCK");
	int fd;

	if (!path || strcmp(program_invocation_short_name, "lunette-hostd") != 0)
		return;
	shifts_uptime = getenv("LUNETTE_TEST_UPTIME") != NULL;
	fd = open(path, O_RDONLY | O_CLOEXEC);
	offset = mmap(NULL, sizeof(*offset), PROT_READ, MAP_SHARED, fd, 0);
	if (offset == MAP_FAILED)
		abort();
	close(fd);
}

int clock_gettime(clockid_t id, struct timespec *now)
{
	static int (*real)(clockid_t id, struct timespec *now);
	int r;

	if (!real)
		*(void **)&real = dlsym(RTLD_NEXT, "clock_gettime");
	r = real(id, now);
	if (!r && offset && (id == CLOCK_REALTIME || (id == CLOCK_BOOTTIME && shifts_uptime)))
		now->tv_sec += *offset;
	return r;
}

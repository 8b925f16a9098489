/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * For LD_PRELOAD: kills the process before rename or removal number $KILL_AT of a file that exists.  A process that
 * ends by itself writes their count to the file $KILL_COUNT.
 */
#include <dlfcn.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define NEXT(function) ((typeof(&(function)))dlsym(RTLD_NEXT, #function))

static _Atomic unsigned count;
static pid_t victim;

static void __attribute__((constructor)) begin(void)
{
	victim = getpid();
	unsetenv("LD_PRELOAD");
}

static void __attribute__((destructor)) end(void)
{
	const char *path = getenv("KILL_COUNT");
	FILE *file = path && getpid() == victim ? fopen(path, "we") : NULL;

	if (!file)
		return;
	fprintf(file, "%u\n", count);
	fclose(file);
}

static void step(int dir, const char *path)
{
	const char *wanted = getenv("KILL_AT");
	char number[16];

	if (getpid() != victim || faccessat(dir, path, F_OK, AT_SYMLINK_NOFOLLOW))
		return;
	snprintf(number, sizeof(number), "%u", ++count);
	if (wanted && strcmp(number, wanted) == 0)
		kill(victim, SIGKILL);
}

int rename(const char *from, const char *to)
{
	step(AT_FDCWD, from);
	return NEXT(rename)(from, to);
}

int renameat(int from_dir, const char *from, int to_dir, const char *to)
{
	step(from_dir, from);
	return NEXT(renameat)(from_dir, from, to_dir, to);
}

int renameat2(int from_dir, const char *from, int to_dir, const char *to, unsigned flags)
{
	step(from_dir, from);
	return NEXT(renameat2)(from_dir, from, to_dir, to, flags);
}

int unlink(const char *path)
{
	step(AT_FDCWD, path);
	return NEXT(unlink)(path);
}

int unlinkat(int dir, const char *path, int flags)
{
	step(dir, path);
	return NEXT(unlinkat)(dir, path, flags);
}

int rmdir(const char *path)
{
	step(AT_FDCWD, path);
	return NEXT(rmdir)(path);
}

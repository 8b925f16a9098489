/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* On a shared VMFS volume, each component of a path costs reads of a lock.  An open directory saves most of them. */
#include "snapshot/store/anchor.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/clock.h"
#include "common/mem.h"
#include "common/tls.h"

#define LIFETIME_NS 1000000000u

static THREAD_LOCAL struct snap_anchor *current;

static void reopen(struct snap_anchor *a)
{
	if (a->fd >= 0)
		close(a->fd);
	a->fd = open(a->dir, O_PATH | O_DIRECTORY | O_CLOEXEC);
	a->opened_ns = clock_boot_ns();
}

void snap_anchor_begin(struct snap_anchor *a, const char *file)
{
	*a = (struct snap_anchor){ .outer = current, .dir = path_dirname(file), .fd = -1 };
	current = a;
}

void snap_anchor_end(struct snap_anchor *a)
{
	current = a->outer;
	if (a->fd >= 0)
		close(a->fd);
	mem_free(a->dir);
}

/* NULL if @path is neither @dir nor an entry of it. */
static const char *name_in(const char *dir, const char *path)
{
	const size_t n = strlen(dir);

	if (strncmp(path, dir, n) != 0)
		return NULL;
	if (!path[n])
		return ".";
	if (path[n] != '/' || !path[n + 1] || strchr(path + n + 1, '/'))
		return NULL;
	return path + n + 1;
}

static struct anchor_path resolve(const char *path, bool may_reopen)
{
	struct snap_anchor *a = current;
	const char *name = a && a->dir ? name_in(a->dir, path) : NULL;

	if (name && may_reopen && clock_boot_ns() - a->opened_ns > LIFETIME_NS)
		reopen(a);
	if (name && a->fd >= 0)
		return (struct anchor_path){ a->fd, name };
	return (struct anchor_path){ AT_FDCWD, path };
}

struct anchor_path anchor_resolve(const char *path)
{
	return resolve(path, true);
}

int anchor_open(const char *path, int flags)
{
	const struct anchor_path at = anchor_resolve(path);

	return openat(at.fd, at.name, flags | O_CLOEXEC, 0600);
}

int anchor_stat(const char *path, struct stat *st)
{
	const struct anchor_path at = anchor_resolve(path);

	return fstatat(at.fd, at.name, st, 0);
}

int anchor_rename(const char *from, const char *to)
{
	const struct anchor_path a = resolve(from, true);
	const struct anchor_path b = resolve(to, a.fd == AT_FDCWD);

	return renameat(a.fd, a.name, b.fd, b.name);
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Finds the control socket of a mount without asking every daemon of the host. */
#include <limits.h>
#include <string.h>
#include <unistd.h>

#include "common/crc.h"
#include "common/mem.h"
#include "common/mounts.h"
#include "common/str.h"
#include "mount/mount.h"

static char *link_path(const char *dir, const char *mountpoint)
{
	return dir && mountpoint ? str_fmt("%s/.mount-%08x", dir, crc32c(0, mountpoint, strlen(mountpoint))) : NULL;
}

void ctl_hint_create(const char *socket, const char *mountpoint)
{
	MEM_AUTO char *dir = path_dirname(socket), *link = link_path(dir, mountpoint);

	while (link && symlink(path_basename(socket), link) && errno == EEXIST && !unlink(link))
		;
}

void ctl_hint_remove(const char *socket, const char *mountpoint)
{
	MEM_AUTO char *dir = path_dirname(socket), *link = link_path(dir, mountpoint);

	if (link)
		(void)unlink(link);
}

struct lookup {
	const char *const *control_dirs;
	const char *path;
	json_t *sockets;
};

static bool add_sockets(const char *source, const char *mountpoint, const void *ctx)
{
	const struct lookup *l = ctx;

	(void)source;
	for (const char *const *dir = l->control_dirs; *dir && path_below(l->path, mountpoint); dir++) {
		MEM_AUTO char *link = link_path(*dir, mountpoint), *socket = NULL;
		char name[NAME_MAX + 1] = "";

		if (link && readlink(link, name, NAME_MAX) > 0)
			socket = str_fmt("%s/%s", *dir, name);
		json_array_append_new(l->sockets, json_string_nocheck(socket));
	}
	return false;
}

json_t *ctl_hinted_sockets(const char *const *control_dirs, const char *path)
{
	const struct lookup l = { control_dirs, path, json_array() };

	(void)mounts_any(add_sockets, &l);
	return l.sockets;
}

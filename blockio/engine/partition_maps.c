/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "blockio/engine/partition_maps.h"

#include <fcntl.h>
#include <glob.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "blockio/blockio.h"

/* kpartx gives its maps the UUID "partN-...". */
bool bio_is_partition_map(const char *root, const char *name)
{
	char path[PATH_MAX], uuid[sizeof("part")] = "";

	snprintf(path, sizeof(path), "%s/sys/class/block/%s/dm/uuid", root, name);
	const int fd = open(path, O_RDONLY | O_CLOEXEC);

	if (fd < 0)
		return false;
	const ssize_t bytes = read(fd, uuid, sizeof(uuid) - 1);

	close(fd);
	return bytes > 0 && strcmp(uuid, "part") == 0;
}

static bool claim(const char *name, struct partition_maps *maps)
{
	char path[PATH_MAX];

	if (maps->count == MAX_PARTITION_MAPS || !bio_is_partition_map("", name))
		return false;
	snprintf(path, sizeof(path), "/dev/%s", name);
	const int fd = open(path, O_RDONLY | O_EXCL | O_CLOEXEC);

	if (fd < 0)
		return false;
	maps->fd[maps->count++] = fd;
	return true;
}

bool partition_maps_claim(dev_t disk, struct partition_maps *maps)
{
	char pattern[PATH_MAX];
	glob_t holders = {};

	snprintf(pattern, sizeof(pattern), "/sys/dev/block/%u:%u/holders/*", major(disk), minor(disk));
	bool claimed = glob(pattern, 0, nullptr, &holders) == 0;

	for (size_t i = 0; claimed && i < holders.gl_pathc; i++)
		claimed = claim(strrchr(holders.gl_pathv[i], '/') + 1, maps);
	globfree(&holders);
	if (!claimed)
		partition_maps_release(maps);
	return claimed;
}

void partition_maps_release(struct partition_maps *maps)
{
	while (maps->count)
		close(maps->fd[--maps->count]);
}

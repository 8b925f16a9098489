/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "common/process_id.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/process.h"

#define BOOT_ID_PATH "/proc/sys/kernel/random/boot_id"
#define START_FIELD 22 /* of /proc/PID/stat, where the name is field 2 */

static int read_start_of(const char *path, char *text, size_t size)
{
	FD_AUTO int fd = open(path, O_RDONLY | O_CLOEXEC);

	return fd < 0 || read(fd, text, size) < 0 ? -errno : 0;
}

/* -ESRCH: the process has ended. */
static int read_start_time(pid_t pid, uint64_t *start)
{
	char path[40], text[1024] = "";
	const char *field;
	int r;

	snprintf(path, sizeof(path), "/proc/%d/stat", (int)pid);
	r = read_start_of(path, text, sizeof(text) - 1);
	if (r)
		return r == -ENOENT ? -ESRCH : r;
	field = strrchr(text, ')');
	if (field && strncmp(field, ") Z", 3) == 0)
		return -ESRCH;
	for (int i = 2; field && i < START_FIELD; i++)
		field = strchr(field + 1, ' ');
	if (!field)
		return -EIO;
	*start = strtoull(field, NULL, 10);
	return 0;
}

bool proc_id_is_of_this_boot(const struct proc_id *id)
{
	char boot[sizeof(id->boot)] = "";

	return read_start_of(BOOT_ID_PATH, boot, sizeof(boot)) || memcmp(boot, id->boot, sizeof(boot)) == 0;
}

bool proc_id_is_alive(const struct proc_id *id)
{
	uint64_t start = id->start;

	return read_start_time(id->pid, &start) != -ESRCH && start == id->start && proc_id_is_of_this_boot(id);
}

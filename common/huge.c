/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "common/huge.h"

#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <unistd.h>

#include "common/process.h"

#define SHMEM_SETTING "/sys/kernel/mm/transparent_hugepage/shmem_enabled"

/* A huge page begins @aligned_at bytes into the mapping. */
static void *map_aligned(size_t size, size_t aligned_at)
{
	char *p = mmap(NULL, size + HUGE_PAGE_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	const size_t head = -((uintptr_t)p + aligned_at) % HUGE_PAGE_BYTES;

	if (p == MAP_FAILED)
		return NULL;
	if (head)
		munmap(p, head);
	munmap(p + head + size, HUGE_PAGE_BYTES - head);
	(void)madvise(p + head + aligned_at, size - aligned_at, MADV_HUGEPAGE);
	return p + head;
}

void *huge_map(size_t size)
{
	return map_aligned(size, 0);
}

void *huge_map_buffer(void)
{
	return map_aligned(HUGE_BUFFER_BYTES, HUGE_HEAD_BYTES);
}

int huge_tmpfs(uid_t owner)
{
	FD_AUTO int context = fsopen("tmpfs", FSOPEN_CLOEXEC);
	char uid[16];
	int root;

	snprintf(uid, sizeof(uid), "%u", (unsigned)owner);
	/* The default size would limit a VM to half of the host's memory. */
	if (context < 0 || fsconfig(context, FSCONFIG_SET_STRING, "huge", "within_size", 0) ||
	    fsconfig(context, FSCONFIG_SET_STRING, "size", "0", 0) ||
	    fsconfig(context, FSCONFIG_SET_STRING, "mode", "700", 0) ||
	    fsconfig(context, FSCONFIG_SET_STRING, "uid", uid, 0) ||
	    fsconfig(context, FSCONFIG_CMD_CREATE, NULL, NULL, 0))
		return -errno;
	root = fsmount(context, FSMOUNT_CLOEXEC,
		       MOUNT_ATTR_NODEV | MOUNT_ATTR_NOEXEC | MOUNT_ATTR_NOSUID | MOUNT_ATTR_NOSYMFOLLOW);
	return root < 0 ? -errno : root;
}

int huge_tmpfs_enable(int tmpfs, bool on)
{
	FD_AUTO int context = fspick(tmpfs, "", FSPICK_CLOEXEC | FSPICK_EMPTY_PATH);

	if (context < 0 || fsconfig(context, FSCONFIG_SET_STRING, "huge", on ? "within_size" : "never", 0) ||
	    fsconfig(context, FSCONFIG_CMD_RECONFIGURE, NULL, NULL, 0))
		return -errno;
	return 0;
}

int huge_memfd(const char *name)
{
	FD_AUTO int root = huge_tmpfs(geteuid());
	const int fd = root < 0 ? -1 : openat(root, ".", O_TMPFILE | O_RDWR | O_CLOEXEC, 0600);

	return fd < 0 ? memfd_create(name, MFD_CLOEXEC) : fd;
}

const char *huge_obstacle(int tmpfs, const char **remedy)
{
	FD_AUTO int fd = open(SHMEM_SETTING, O_RDONLY | O_CLOEXEC);
	char setting[128] = "";

	*remedy = "use a kernel with CONFIG_TRANSPARENT_HUGEPAGE";
	if (fd < 0 || read(fd, setting, sizeof(setting) - 1) <= 0)
		return tmpfs < 0 ? "the kernel has none" : NULL;
	*remedy = "write advise to " SHMEM_SETTING;
	if (strstr(setting, "[deny]"))
		return "the host denies them to shared memory";
	return tmpfs < 0 && strstr(setting, "[never]") ? "this process cannot mount a tmpfs" : NULL;
}

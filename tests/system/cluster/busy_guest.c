/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * usage: busy_guest ext4|DISKS DEVICE
 * Runs in the test guest, and prints "steps" with a counter for each of its threads.  With "ext4", they write and
 * verify files on /dev/vda1.  Otherwise each writes numbered records to a disk whose sector 1 has "NUMBER MODE BUS".
 * A line on the console is a command: "pause" and "resume" for the disks on lsilogic, and "quit".
 */
#include <fcntl.h>
#include <glob.h>
#include <linux/nvme_ioctl.h>
#include <poll.h>
#include <sys/ioctl.h>
#include <sys/mount.h>

#include "bench/guest-io.h"

#define BLOCK 4096u
#define RECORD_STRIDE (256u << 10)
#define RECORD_BURST 4u
#define FILE_THREADS 3u
#define FILE_BLOCKS 8u
#define FILE_STRIDE (256u << 10)
#define FILES_PER_THREAD 4000u

static struct disk {
	int fd;
	bool pausable;
} disks[THREADS_MAX];
static _Atomic unsigned steps[THREADS_MAX];
static _Atomic bool paused, quit;
static unsigned threads;

static void put(int fd, uint64_t *block, uint64_t value, uint64_t at)
{
	for (size_t i = 0; i < BLOCK / sizeof(*block); i++)
		block[i] = value;
	io(fd, true, block, BLOCK, at);
}

static void expect(int fd, uint64_t *block, uint64_t value, uint64_t at)
{
	io(fd, false, block, BLOCK, at);
	for (size_t i = 0; i < BLOCK / sizeof(*block); i++)
		if (block[i] != value)
			fail("comparison", at);
}

/* The files are kept, so that each new one needs first writes. */
static void *write_files(void *number)
{
	const uintptr_t me = (uintptr_t)number;
	uint64_t *block = buffer(BLOCK), seed = me;
	char path[32];

	for (; !quit; steps[me]++) {
		const uint64_t first = rnd(&seed);
		int fd;

		snprintf(path, sizeof(path), "/data/%u-%u", (unsigned)me, steps[me] % FILES_PER_THREAD);
		fd = open(path, O_RDWR | O_CREAT | O_TRUNC, 0600);
		if (fallocate(fd, 0, 0, FILE_BLOCKS * FILE_STRIDE))
			fail("fallocate", me);
		for (unsigned i = 0; i < FILE_BLOCKS; i++)
			put(fd, block, first + i, i * FILE_STRIDE);
		if (fsync(fd) || fcntl(fd, F_SETFL, O_DIRECT))
			fail("fsync", me);
		for (unsigned i = 0; i < FILE_BLOCKS; i++)
			expect(fd, block, first + i, i * FILE_STRIDE);
		close(fd);
	}
	return NULL;
}

static void *write_records(void *number)
{
	const uintptr_t me = (uintptr_t)number;
	uint64_t *block = buffer(BLOCK), seed = me;

	for (uint64_t n = 1; !quit; n++) {
		const uint64_t older = 1 + rnd(&seed) % n;

		put(disks[me].fd, block, n, START + n * RECORD_STRIDE);
		steps[me]++;
		if (n % RECORD_BURST)
			continue;
		expect(disks[me].fd, block, older, START + older * RECORD_STRIDE);
		do
			usleep(rnd(&seed) % 500000);
		while (paused && disks[me].pausable);
	}
	return NULL;
}

/* Returns false if no file matches @pattern in the disk's directory, or the kernel refuses the value. */
static bool set_attribute(const char *dir, const char *pattern, const char *value)
{
	char path[256];
	glob_t found;
	bool done;
	int fd;

	snprintf(path, sizeof(path), "%s/%s", dir, pattern);
	if (glob(path, GLOB_BRACE, NULL, &found))
		return false;
	fd = open(found.gl_pathv[0], O_WRONLY);
	done = dprintf(fd, "%s\n", value) > 0;
	close(fd);
	globfree(&found);
	return done;
}

static bool turn_cache_off(const char *dir, const char *bus, int fd)
{
	struct nvme_admin_cmd set_volatile_cache = { .opcode = 9, .cdw10 = 6 };

	if (!strcmp(bus, "nvme"))
		return !ioctl(fd, NVME_IOCTL_ADMIN_CMD, &set_volatile_cache);
	/* A virtio disk may have no cache to turn off. */
	return set_attribute(dir, "{.,device/scsi_disk/*}/cache_type", "write through") || !strcmp(bus, "virtio");
}

static bool add_disk(const char *dir)
{
	char path[64], label[64] = "", mode[16], bus[16];
	unsigned n;
	bool found;
	int fd;

	snprintf(path, sizeof(path), "/dev%s", strrchr(dir, '/'));
	fd = open(path, O_RDONLY);
	found = pread(fd, label, sizeof(label) - 1, 512) > 0 && sscanf(label, "%u %15s %15s", &n, mode, bus) == 3;
	close(fd);
	if (!found || disks[n].fd)
		return false;
	disks[n].fd = open(path, O_RDWR | O_DIRECT | (strcmp(mode, "fua") ? 0 : O_DSYNC));
	disks[n].pausable = !strcmp(bus, "lsilogic");
	if (!strcmp(mode, "nocache") && !turn_cache_off(dir, bus, disks[n].fd))
		fail("turning the cache off", n);
	/* The driver must not hide a lost request by sending it again. */
	(void)set_attribute(dir, "queue/io_timeout", "36000000");
	return true;
}

static void await_disks(void)
{
	for (unsigned n = 0; n < threads; sleep(1)) {
		glob_t found;

		if (glob("/sys/block/*", 0, NULL, &found))
			fail("listing the disks", n);
		for (size_t i = 0; i < found.gl_pathc; i++)
			n += add_disk(found.gl_pathv[i]);
		globfree(&found);
	}
}

static void *serve_console(void *unused)
{
	while (!quit) {
		char line[16];

		if (poll(&(struct pollfd){ .events = POLLIN }, 1, 500) > 0 && read(0, line, sizeof(line)) > 0) {
			paused = *line == 'p';
			quit = *line == 'q';
		}
		printf("steps");
		for (unsigned i = 0; i < threads; i++)
			printf(" %u", steps[i]);
		printf(" .\n");
	}
	return unused;
}

int main(int argc, char **argv)
{
	const bool ext4 = !strcmp(argv[argc - 2], "ext4");
	pthread_t console;

	threads = ext4 ? FILE_THREADS : (unsigned)atoi(argv[argc - 2]);
	if (!ext4)
		await_disks();
	else if (mount("/dev/vda1", "/data", "ext4", 0, "noinit_itable,errors=panic"))
		fail("mount", 0);
	if (pthread_create(&console, NULL, serve_console, NULL))
		fail("thread", 0);
	run(threads, ext4 ? write_files : write_records);
	return ext4 && umount("/data");
}

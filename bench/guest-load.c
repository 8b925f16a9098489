/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * usage: guest-load SECONDS ROUNDS [PATTERN] DISK
 * Loads inside a guest, past its caches; statically linked, brought there by the disks themselves
 * (scripts/guest-init).  All disks that begin as DISK does take turns, so that they are compared within moments:
 * ROUNDS times each load on each of them, SECONDS long.  A line of JSON for each; a disk is called what it says
 * 512 bytes from its beginning.  PATTERN selects loads by name, as in the shell; the default is "*KiB*".
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <fnmatch.h>
#include <time.h>

#include "guest-io.h"

#define HEAD 512u
#define DISKS_MAX 26

static const struct load {
	const char *name;
	uint32_t block;
	bool write, seq;
	unsigned depth;
	uint64_t from_gib;              /* first writes: each load has its own area, and ends with a flush */
} loads[] = {
	{ "4 KiB random read, depth 1", 4096, false, false, 1, 0 },
	{ "4 KiB random read, depth 32", 4096, false, false, 32, 0 },
	{ "4 KiB random write, depth 1", 4096, true, false, 1, 0 },
	{ "4 KiB random write, depth 32", 4096, true, false, 32, 0 },
	{ "256 KiB sequential read, depth 4", 262144, false, true, 4, 0 },
	{ "256 KiB sequential write, depth 4", 262144, true, true, 4, 0 },
	{ "1 MiB sequential read, depth 4", 1048576, false, true, 4, 0 },
	{ "first: sequential, depth 1", 65536, true, true, 1, 1 },
	{ "first: sequential, depth 8", 65536, true, true, 8, 8 },
	{ "first: random, depth 16", 4096, true, false, 16, 16 },
};

static struct disk {
	char name[HEAD];
	char device[16];                /* as /proc/interrupts has it */
	int fd;
	uint64_t bytes;
} disks[DISKS_MAX];
static unsigned ndisks;

static const struct disk *disk;
static const struct load *load;
static volatile bool stop;
static _Atomic uint64_t next, done;

static void *load_main(void *arg)
{
	const uint64_t start = START + (load->from_gib << 30);
	uint64_t blocks = (disk->bytes - start) / load->block, seed = (uintptr_t)arg + 1;
	void *p = buffer(load->block);

	while (!stop) {
		uint64_t i = (load->seq ? next++ : rnd(&seed)) % blocks;

		io(disk->fd, load->write, p, load->block, start + i * load->block);
		done++;
	}
	free(p);
	return NULL;
}

static void *load_all(void *arg)
{
	(void)arg;
	run(load->depth, load_main);
	return NULL;
}

static double now(void)
{
	struct timespec ts;

	clock_gettime(CLOCK_MONOTONIC, &ts);
	return (double)ts.tv_sec + (double)ts.tv_nsec / 1e9;
}

/* Of the disk, on all CPUs since the guest was started. */
static uint64_t interrupts(void)
{
	FILE *f = fopen("/proc/interrupts", "r");
	char line[512];
	uint64_t n = 0;

	if (!f)
		fail("/proc/interrupts", 0);
	while (fgets(line, sizeof(line), f)) {
		char *p = strstr(line, disk->device), *end;

		if (!p || strncmp(p + strlen(disk->device), "-req", 4) != 0)
			continue;
		for (p = strchr(line, ':') + 1; ; p = end) {
			uint64_t more = strtoull(p, &end, 10);

			if (end == p || *end != ' ')
				break;
			n += more;
		}
	}
	fclose(f);
	return n;
}

static void measure(double seconds)
{
	uint64_t irq = interrupts();
	double t = now();
	pthread_t all;

	stop = false;
	next = done = 0;
	if (pthread_create(&all, NULL, load_all, NULL))
		fail("thread", 0);
	usleep((useconds_t)(seconds * 1e6));
	stop = true;
	pthread_join(all, NULL);
	if (load->from_gib && fdatasync(disk->fd))
		fail("flush", 0);
	printf("LUNETTE-GUEST: load {\"load\": \"%s\", \"disk\": \"%s\", \"seconds\": %.6f, \"requests\": %llu, "
	       "\"interrupts\": %llu}\n", load->name, disk->name, now() - t, (unsigned long long)done,
	       (unsigned long long)(interrupts() - irq));
	fflush(stdout);
}

/* If it begins as the others do. */
static void open_disk(const char *path, const char *head)
{
	struct disk *d = &disks[ndisks];
	char found[2 * HEAD], link[256] = "", sys[64];

	d->fd = open(path, O_RDWR | O_DIRECT);
	if (d->fd < 0)
		return;
	d->bytes = (uint64_t)lseek(d->fd, 0, SEEK_END);
	void *p = buffer(4096);
	io(d->fd, false, p, 4096, 0);
	memcpy(found, p, sizeof(found));
	free(p);
	if (memcmp(found, head, HEAD) != 0) {
		close(d->fd);
		return;
	}
	found[sizeof(found) - 1] = 0;
	strcpy(d->name, found + HEAD);
	snprintf(sys, sizeof(sys), "/sys/block/%s/device", strrchr(path, '/') + 1);
	if (readlink(sys, link, sizeof(link) - 1) < 0 || !strrchr(link, '/'))
		fail(sys, 0);
	snprintf(d->device, sizeof(d->device), "%s", strrchr(link, '/') + 1);
	ndisks++;
}

static void find_disks(const char *like)
{
	char path[] = "/dev/vda", head[4096];
	int fd = open(like, O_RDONLY);

	if (fd < 0)
		fail(like, 0);
	io(fd, false, head, sizeof(head), 0);
	close(fd);
	for (int i = 0; i < 2 * 26 && ndisks < DISKS_MAX; i++) {
		path[sizeof(path) - 4] = "vs"[i / 26];
		path[sizeof(path) - 2] = (char)('a' + i % 26);
		open_disk(path, head);
	}
}

int main(int argc, char **argv)
{
	if (argc != 4 && argc != 5)
		return 2;
	find_disks(argv[argc - 1]);
	printf("LUNETTE-GUEST: %u disks\n", ndisks);
	fflush(stdout);
	/* another one begins each time, and they go round the other way: a load may slow down the one after it */
	for (unsigned r = 0; r < (unsigned)atoi(argv[2]); r++)
		for (load = loads; load < loads + sizeof(loads) / sizeof(loads[0]); load++)
			for (unsigned i = 0; i < ndisks && !fnmatch(argc == 5 ? argv[3] : "*KiB*", load->name, 0); i++) {
				disk = &disks[(r / 2 + (r % 2 ? ndisks - 1 - i : i)) % ndisks];
				measure(atof(argv[1]));
			}
	return 0;
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The kernel does not notice by itself that a LUN, or a partition on it, has grown. */
#include "blockio/engine/sg_resize.h"

#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <linux/blkpg.h>
#include <linux/fs.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "blockio/engine/sg.h"
#include "common/mem.h"
#include "common/process.h"
#include "common/str.h"

#define ATTENTION_TRIES 8
#define HELPER_TIMEOUT_S 20u
#define MAX_PARTITIONS 128

struct disk {
	char sysfs[PATH_MAX];
	char node[NAME_MAX + sizeof("/dev/")];
};

/* With @parent, finds the disk of the partition @rdev. */
static int find_disk(dev_t rdev, bool parent, struct disk *disk, struct err *err)
{
	char link[64];

	snprintf(link, sizeof(link), "/sys/dev/block/%u:%u%s", major(rdev), minor(rdev), parent ? "/.." : "");
	if (!realpath(link, disk->sysfs))
		return err_sys(err, errno, "%s", link);
	snprintf(disk->node, sizeof(disk->node), "/dev/%s", path_basename(disk->sysfs));
	return 0;
}

/* 0: unknown. */
static uint64_t kernel_bytes(int fd)
{
	uint64_t bytes = 0;

	return ioctl(fd, BLKGETSIZE64, &bytes) ? 0 : bytes;
}

/* 0: unknown. */
static uint64_t lun_bytes(int fd)
{
	for (int i = 0; i < ATTENTION_TRIES; i++) {
		uint8_t data[32] = { 0 };
		struct iovec iov = { data, sizeof(data) };
		struct sc_capacity capacity;
		struct sc_cmd c;

		sc_read_capacity16(&c);
		c.iov = &iov;
		c.iovcnt = 1;
		if (sg_send(fd, &c, false))
			break;
		if (c.status == SC_GOOD && !sc_capacity_parse(data, c.moved, &capacity))
			return capacity.blocks * capacity.block_size;
		if (c.status != SC_CHECK_CONDITION || c.sense.key != SC_KEY_ATTENTION)
			break;
	}
	return 0;
}

/* A daemon that mount(8) has started has no PATH. */
static int run_helper(const char **argv, struct err *err)
{
	MEM_AUTO char *program = proc_find_helper(argv[0], "/sbin");

	if (program)
		argv[0] = program;
	return proc_capture(argv, &(struct proc_limits){ .timeout_s = HELPER_TIMEOUT_S }, NULL, err);
}

static int rescan_path(const struct disk *path, uint64_t bytes, struct err *err)
{
	FD_AUTO int fd = open(path->node, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
	FD_AUTO int dir = open(path->sysfs, O_PATH | O_CLOEXEC);
	FD_AUTO int rescan = -1;

	if (kernel_bytes(fd) >= bytes)
		return 0;
	/* The rescan of a dead path would set its size to 0. */
	if (lun_bytes(fd) < bytes)
		return err_set(err, ERR_IO, "the path %s does not report the new size; repair or remove it",
			       path->node);
	rescan = openat(dir, "device/rescan", O_WRONLY | O_CLOEXEC);
	if (rescan < 0 || write(rescan, "1", 1) != 1)
		return err_sys(err, errno, "cannot rescan %s", path->node);
	if (kernel_bytes(fd) < bytes)
		return err_set(err, ERR_IO, "%s has its old size after a rescan; see the kernel's log", path->node);
	return 0;
}

static int resize_map(const struct disk *map, const struct sg_place *place, uint64_t bytes, struct err *err)
{
	const char *argv[] = { "multipathd", "resize", "map", path_basename(map->node), NULL };

	for (unsigned i = 0; i < place->paths; i++) {
		struct disk path;
		int r = find_disk(place->path[i], false, &path, err);

		if (!r)
			r = rescan_path(&path, bytes, err);
		if (r)
			return r;
	}
	if (run_helper(argv, NULL))
		return err_set(err, ERR_IO, "'multipathd resize map %s' failed; check that multipathd is running",
			       argv[3]);
	return 0;
}

/* The length is 0 if no partition begins at @start. */
static struct bio_partition read_partition(const struct disk *disk, uint64_t start)
{
	struct bio_partition table[MAX_PARTITIONS];
	struct bio_dev *dev;
	int n = 0;

	if (!bio_open(disk->node, NULL, &dev, NULL))
		n = bio_partitions(dev, table, MAX_PARTITIONS, NULL);
	bio_close(dev);
	for (int i = 0; i < n && i < MAX_PARTITIONS; i++)
		if (table[i].off == start)
			return table[i];
	return (struct bio_partition){ 0 };
}

static int resize_mapped_partition(dev_t rdev, const struct disk *map, const struct bio_partition *part,
				   struct err *err)
{
	char table[sizeof(map->node) + 64];
	struct disk device;
	const char *load[] = { "dmsetup", "load", device.node, "--table", table, NULL };
	const char *resume[] = { "dmsetup", "resume", "--noudevsync", device.node, NULL };
	int r = find_disk(rdev, false, &device, err);

	snprintf(table, sizeof(table), "0 %" PRIu64 " linear %s %" PRIu64, part->len / 512, map->node, part->off / 512);
	if (!r)
		r = run_helper(load, err);
	if (!r)
		r = run_helper(resume, err);
	return r;
}

static int resize_plain_partition(const struct disk *disk, const struct bio_partition *part, struct err *err)
{
	struct blkpg_partition range = { .start = (long long)part->off,
					 .length = (long long)part->len,
					 .pno = (int)part->number };
	struct blkpg_ioctl_arg arg = { .op = BLKPG_RESIZE_PARTITION, .datalen = sizeof(range), .data = &range };
	FD_AUTO int fd = open(disk->node, O_RDONLY | O_CLOEXEC);

	if (fd < 0 || ioctl(fd, BLKPG, &arg))
		return err_sys(err, errno, "cannot resize partition %u of %s", part->number, disk->node);
	return 0;
}

int sg_resize(int fd, struct err *err)
{
	struct bio_partition part;
	struct sg_place place;
	struct disk disk;
	struct stat st;
	uint64_t bytes;
	int r;

	if (fstat(fd, &st) || !S_ISBLK(st.st_mode) || sg_place_find(st.st_rdev, &place))
		return 0;
	bytes = lun_bytes(fd);
	r = place.mapped ? find_disk(place.map, false, &disk, err) : find_disk(st.st_rdev, place.start, &disk, err);
	if (!r && bytes > place.disk_bytes)
		r = place.mapped ? resize_map(&disk, &place, bytes, err) : rescan_path(&disk, bytes, err);
	if (r || !place.start)
		return r;
	part = read_partition(&disk, place.start);
	if (part.len <= kernel_bytes(fd))
		return 0;
	if (place.mapped)
		return resize_mapped_partition(st.st_rdev, &disk, &part, err);
	return resize_plain_partition(&disk, &part, err);
}

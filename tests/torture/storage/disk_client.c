/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * usage: disk-client file|create|export PATH
 *
 * Opens a file with O_DIRECT, or a vhost-user socket, and runs one request per input line:
 *   w OFFSET VALUE   fill 4 KiB with a 64-bit value        r OFFSET   read them
 *   z OFFSET LENGTH  deallocate                            f          flush
 * Opening and each request are answered with an errno or 0.  A read adds the value of each sector, or -1 for a mixture.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "mount/mount.h"

#define WORDS 512
#define SECTOR_WORDS 64

static alignas(4096) int64_t block[WORDS];
static struct vhost_driver *driver;
static int fd;

static int open_export(const char *path)
{
	struct sockaddr_un address = { .sun_family = AF_UNIX };

	snprintf(address.sun_path, sizeof(address.sun_path), "%s", path);
	fd = socket(AF_UNIX, SOCK_STREAM, 0);
	if (fd < 0 || connect(fd, (struct sockaddr *)&address, sizeof(address)))
		return -errno;
	return vhost_driver_open(fd, &driver, NULL);
}

static int open_disk(const char *kind, const char *path)
{
	if (!strcmp(kind, "export"))
		return open_export(path);
	fd = open(path, O_RDWR | O_DIRECT | (strcmp(kind, "create") ? 0 : O_CREAT | O_EXCL), 0600);
	return fd < 0 ? -errno : 0;
}

static int transferred(ssize_t n)
{
	if (n < 0)
		return -errno;
	return n == sizeof(block) ? 0 : -ENODATA;
}

static int file_request(char op, off_t offset, off_t length)
{
	switch (op) {
	case 'r':
		return transferred(pread(fd, block, sizeof(block), offset));
	case 'w':
		return transferred(pwrite(fd, block, sizeof(block), offset));
	case 'z':
		return fallocate(fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, offset, length) ? -errno : 0;
	default:
		return fsync(fd) ? -errno : 0;
	}
}

static int export_request(char op, uint64_t offset, uint64_t length)
{
	switch (op) {
	case 'r':
		return vhost_driver_read(driver, block, sizeof(block), offset);
	case 'w':
		return vhost_driver_write(driver, block, sizeof(block), offset);
	case 'z':
		return vhost_driver_zero(driver, length, offset, true);
	default:
		return vhost_driver_flush(driver);
	}
}

static void print_sectors(void)
{
	for (const int64_t *sector = block; sector < block + WORDS; sector += SECTOR_WORDS) {
		const bool uniform = !memcmp(sector, sector + 1, (SECTOR_WORDS - 1) * sizeof(*sector));

		printf(" %lld", uniform ? (long long)*sector : -1);
	}
}

int main(int argc, char **argv)
{
	char line[80];
	int r;

	if (argc != 3)
		return 2;
	setlinebuf(stdout);
	r = open_disk(argv[1], argv[2]);
	printf("%d\n", -r);
	while (!r && fgets(line, sizeof(line), stdin)) {
		char *rest;
		const int64_t offset = strtoll(line + 1, &rest, 10);
		const int64_t value = strtoll(rest, NULL, 10);

		for (int i = 0; i < WORDS; i++)
			block[i] = value;
		r = driver ? export_request(line[0], offset, value) : file_request(line[0], offset, value);
		printf("%d", -r);
		if (line[0] == 'r')
			print_sectors();
		putchar('\n');
	}
	if (driver)
		vhost_driver_close(driver);
	return r != 0;
}

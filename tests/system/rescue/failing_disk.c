/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * usage: failing-disk MOUNTPOINT IMAGE PLAN LOG
 * MOUNTPOINT/disk is a read-only view of IMAGE.  Each open reads "ERRNO OFFSET LENGTH BUDGET" from the file PLAN: reads
 * that touch the range fail, and unless BUDGET is 0, so do all after that many bytes.  With ERRNO 0, they wait until
 * PLAN is removed instead.  LOG gets "OFFSET LENGTH FAILED" for each read.
 */
#define FUSE_USE_VERSION 31
#include <errno.h>
#include <fcntl.h>
#include <fuse.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static const char *image_path, *plan_path;
static int log_fd, error;
static long long bad_off, bad_len, budget, served;

static int disk_getattr(const char *path, struct stat *st, struct fuse_file_info *fi)
{
	(void)fi;
	if (path[1] && strcmp(path, "/disk") != 0)
		return -ENOENT;
	if (path[1] && stat(image_path, st))
		return -errno;
	st->st_mode = path[1] ? S_IFREG | 0444 : S_IFDIR | 0555;
	return 0;
}

static void read_plan(void)
{
	char text[128] = "", *at = text;
	const int fd = open(plan_path, O_RDONLY);

	if (fd >= 0 && (read(fd, text, sizeof(text) - 1) < 0 || close(fd)))
		abort();
	error = (int)strtol(at, &at, 10);
	bad_off = strtoll(at, &at, 10);
	bad_len = strtoll(at, &at, 10);
	budget = strtoll(at, &at, 10);
	served = 0;
}

static int disk_open(const char *path, struct fuse_file_info *fi)
{
	const int fd = open(image_path, O_RDONLY);

	(void)path;
	if (fd < 0)
		return -errno;
	read_plan();
	fi->fh = (uint64_t)fd;
	fi->direct_io = 1;
	return 0;
}

static int disk_release(const char *path, struct fuse_file_info *fi)
{
	(void)path;
	return close((int)fi->fh);
}

static int disk_read(const char *path, char *buf, size_t len, off_t off, struct fuse_file_info *fi)
{
	const bool fails = (off < bad_off + bad_len && off + (off_t)len > bad_off) || (budget && served > budget);

	(void)path;
	dprintf(log_fd, "%lld %zu %d\n", (long long)off, len, fails);
	if (fails && error)
		return -error;
	while (fails && !access(plan_path, F_OK))
		usleep(10000);
	served += (long long)len;
	return (int)pread((int)fi->fh, buf, len, off);
}

int main(int argc, char **argv)
{
	static const struct fuse_operations ops = {
		.getattr = disk_getattr, .open = disk_open, .release = disk_release, .read = disk_read
	};
	char single_thread[] = "-s", options[] = "-oro,attr_timeout=0";

	if (argc != 5)
		return 2;
	image_path = argv[2];
	plan_path = argv[3];
	log_fd = open(argv[4], O_WRONLY | O_CREAT | O_APPEND, 0644);
	return fuse_main(4, ((char *[]){ argv[0], single_thread, options, argv[1], NULL }), &ops, NULL);
}

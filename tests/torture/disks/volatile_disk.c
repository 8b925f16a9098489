/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * usage: volatile-disk MOUNTPOINT IMAGE
 * MOUNTPOINT/disk is IMAGE behind a volatile write cache.  A change reaches IMAGE with the next flush.  A synchronous
 * write does so at once and alone, as with FUA.  MOUNTPOINT/power takes these commands:
 *   off SEED  No further change reaches IMAGE.  Unless SEED is 0, a random half of the cached ones still do.
 *   on        The disk shows IMAGE again.
 */
#define FUSE_USE_VERSION 31
#include <errno.h>
#include <fcntl.h>
#include <fuse.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "tests/lib/rnd.h"

#define PUNCH (FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE)

struct range {
	off_t start, end;
};

static int image, view;
static struct range *cached;
static size_t ncached;
static bool is_off;

static void copy_range(int from, int to, struct range r)
{
	static char buffer[64 << 10];

	if (fallocate(to, PUNCH, r.start, r.end - r.start))
		abort();
	while ((r.start = lseek(from, r.start, SEEK_DATA)) >= 0 && r.start < r.end) {
		const size_t left = (size_t)(r.end - r.start);
		const ssize_t n = pread(from, buffer, left < sizeof(buffer) ? left : sizeof(buffer), r.start);

		if (n <= 0 || pwrite(to, buffer, (size_t)n, r.start) != n)
			abort();
		r.start += n;
	}
}

static void note_change(struct range r, bool fua)
{
	if (fua && !is_off) {
		copy_range(view, image, r);
		return;
	}
	cached = reallocarray(cached, ncached + 1, sizeof(*cached));
	if (!cached)
		abort();
	cached[ncached++] = r;
}

static void switch_power(const char *command, size_t len)
{
	char text[32] = "";
	uint64_t seed;

	memcpy(text, command, len < sizeof(text) ? len : sizeof(text) - 1);
	is_off = strncmp(text, "off ", 4) == 0;
	seed = strtoull(text + 4, NULL, 10);
	for (size_t i = 0; seed && i < ncached; i++)
		if (rnd(&seed) % 2)
			copy_range(view, image, cached[i]);
	while (!is_off && ncached)
		copy_range(image, view, cached[--ncached]);
}

static bool is_disk(const char *path)
{
	return strcmp(path, "/disk") == 0;
}

static int disk_getattr(const char *path, struct stat *st, struct fuse_file_info *fi)
{
	(void)fi;
	if (is_disk(path))
		return fstat(image, st) ? -errno : 0;
	st->st_mode = path[1] ? S_IFREG | 0200 : S_IFDIR | 0755;
	return path[1] && strcmp(path, "/power") != 0 ? -ENOENT : 0;
}

static int disk_open(const char *path, struct fuse_file_info *fi)
{
	(void)path;
	fi->direct_io = 1;
	return 0;
}

static int disk_read(const char *path, char *buf, size_t len, off_t off, struct fuse_file_info *fi)
{
	(void)fi;
	return is_disk(path) ? (int)pread(view, buf, len, off) : 0;
}

static int disk_write(const char *path, const char *buf, size_t len, off_t off, struct fuse_file_info *fi)
{
	if (!is_disk(path))
		switch_power(buf, len);
	else if (pwrite(view, buf, len, off) == (ssize_t)len)
		note_change((struct range){ off, off + (off_t)len }, fi->flags & O_DSYNC);
	else
		return -EIO;
	return (int)len;
}

static int disk_fallocate(const char *path, int mode, off_t off, off_t len, struct fuse_file_info *fi)
{
	(void)fi;
	if (!is_disk(path) || !(mode & (FALLOC_FL_PUNCH_HOLE | FALLOC_FL_ZERO_RANGE)))
		return -EOPNOTSUPP;
	if (fallocate(view, PUNCH, off, len))
		return -errno;
	note_change((struct range){ off, off + len }, false);
	return 0;
}

static int disk_fsync(const char *path, int data_only, struct fuse_file_info *fi)
{
	(void)data_only;
	(void)fi;
	while (is_disk(path) && !is_off && ncached)
		copy_range(view, image, cached[--ncached]);
	return 0;
}

int main(int argc, char **argv)
{
	static const struct fuse_operations ops = {
		.getattr = disk_getattr,
		.open = disk_open,
		.read = disk_read,
		.write = disk_write,
		.fallocate = disk_fallocate,
		.fsync = disk_fsync,
	};
	char single_thread[] = "-s";
	struct stat st;

	if (argc != 3)
		return 2;
	image = open(argv[2], O_RDWR);
	view = memfd_create("disk", 0);
	if (image < 0 || view < 0 || fstat(image, &st) || ftruncate(view, st.st_size))
		return 1;
	copy_range(image, view, (struct range){ 0, st.st_size });
	return fuse_main(3, ((char *[]){ argv[0], single_thread, argv[1], NULL }), &ops, NULL);
}

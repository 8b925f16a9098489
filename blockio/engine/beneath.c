/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What is beneath an image file, or a loop device: a filesystem of this machine, or one of several. */
#include <fcntl.h>
#include <linux/loop.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "blockio/engine/file.h"
#include "common/checked.h"

#define LOOPS_MAX 4             /* loop devices over loop devices */

/* By what statfs(2) tells.  FUSE: who serves it may be anywhere. */
static const char *other_machines(const struct statfs *sf)
{
	static const struct { uint32_t magic; const char *name; } fs[] = {
		{ 0x6969, "NFS" }, { 0x517B, "SMB" }, { 0xFE534D42, "SMB" }, { 0xFF534D42, "CIFS" },
		{ 0x01021997, "9p" }, { 0x65735546, "FUSE" }, { 0x00C36400, "Ceph" },
		{ 0x5346414F, "AFS" }, { 0x6B414653, "AFS" }, { 0x73757245, "Coda" },
		{ 0x01161970, "GFS2" }, { 0x7461636F, "OCFS2" }, { 0x0BD00BD0, "Lustre" },
		{ 0x47504653, "GPFS" }, { 0x19830326, "BeeGFS" }, { 0x786F4256, "vboxsf" },
		{ 0x7C7C6673, "prl_fs" }, { 0xBACBACBC, "vmhgfs" },
	};

	for (unsigned i = 0; i < ARRAY_LEN(fs); i++)
		if ((uint32_t)sf->f_type == fs[i].magic)
			return fs[i].name;
	return NULL;
}

/* One line of sysfs; false: it isn't there. */
static bool read_line(dev_t rdev, const char *up, const char *what, char *text, size_t size)
{
	char name[96];
	size_t n;
	FILE *s;

	snprintf(name, sizeof(name), "/sys/dev/block/%u:%u/%s%s", major(rdev), minor(rdev), up, what);
	s = fopen(name, "re");
	if (!s)
		return false;
	n = fread(text, 1, size - 1, s);
	fclose(s);
	if (n && text[n - 1] == '\n')
		n--;
	text[n] = '\0';
	return n > 0;
}

/* The file that loop device @rdev, or the disk of that partition, is over, and the number of that disk. */
static bool backing_file(dev_t rdev, char *path, size_t size, unsigned *number)
{
	static const char *const up[] = { "", "../" };
	unsigned maj;
	char dev[32];

	for (unsigned i = 0; i < ARRAY_LEN(up); i++)
		if (read_line(rdev, up[i], "loop/backing_file", path, size))
			return read_line(rdev, up[i], "dev", dev, sizeof(dev)) &&
			       sscanf(dev, "%u:%u", &maj, number) == 2;
	return false;
}

/* What loop device @rdev is over in the end, open; -1: it's none, or can't be said.  @way: 0, or which loop
 * device it is, from 1. */
static int open_beneath(dev_t rdev, unsigned *way)
{
	char path[4096];
	unsigned number;
	struct stat st;
	int fd = -1;

	*way = 0;
	for (unsigned i = 0; i < LOOPS_MAX && backing_file(rdev, path, sizeof(path), &number); i++) {
		if (!i)
			*way = number + 1;
		if (fd >= 0)
			close(fd);
		fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
		if (fd < 0 || fstat(fd, &st) || !S_ISBLK(st.st_mode))
			break;
		rdev = st.st_rdev;
	}
	return fd;
}

const char *file_far(int fd)
{
	int beneath = -1;
	struct statfs sf;
	const char *name;
	struct stat st;
	unsigned way;

	if (fstat(fd, &st))
		return NULL;
	if (S_ISBLK(st.st_mode)) {
		beneath = open_beneath(st.st_rdev, &way);
		if (!way)
			return NULL;
		if (beneath < 0)
			return "a file that isn't found";
		if (fstat(beneath, &st) || S_ISBLK(st.st_mode)) {
			close(beneath);
			return NULL;
		}
		fd = beneath;
	}
	name = fstatfs(fd, &sf) ? "an unknown filesystem" : other_machines(&sf);
	if (beneath >= 0)
		close(beneath);
	return name;
}

const char *bio_network_filesystem(int fd)
{
	return file_far(fd);
}

/* One byte for each way to a file, locked by all who take it: itself, or each of the loop devices over it. */
#define WAY_BASE (((off_t)1 << 62) + ((off_t)1 << 33))
#define WAY_BYTES ((off_t)1 << 21)

/* 1: somebody has a byte of [@from, @from + @n) */
static int is_taken(int fd, off_t from, off_t n)
{
	struct flock fl = { .l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = from, .l_len = n };

	if (!n)
		return 0;
	return fcntl(fd, F_OFD_GETLK, &fl) ? -errno : fl.l_type != F_UNLCK;
}

int file_claim_way(struct file_dev *f, struct err *err)
{
	struct flock fl = { .l_type = F_RDLCK, .l_whence = SEEK_SET, .l_start = WAY_BASE, .l_len = 1 };
	unsigned way = 0;
	struct stat st;
	int fd = f->fd, r;

	if (fstat(fd, &st))
		return err_sys(err, errno, "%s: stat", f->dev.name);
	if (S_ISBLK(st.st_mode)) {
		int beneath = open_beneath(st.st_rdev, &way);

		if (way && beneath < 0)         /* nothing that could be opened another way */
			return 0;
		if (f->way_fd >= 0)
			close(f->way_fd);
		f->way_fd = beneath;
		if (way)
			fd = beneath;
	}
	fl.l_start += (off_t)way;
	if (fcntl(fd, F_OFD_SETLK, &fl))
		return errno == EINVAL || errno == ENOLCK || errno == EOPNOTSUPP ? 0 :
			err_sys(err, errno, "%s: lock of the way to it", f->dev.name);
	r = is_taken(fd, WAY_BASE, fl.l_start - WAY_BASE);
	if (!r)
		r = is_taken(fd, fl.l_start + 1, WAY_BASE + WAY_BYTES - fl.l_start - 1);
	if (r < 0)
		return err_sys(err, -r, "%s: locks of ways to it", f->dev.name);
	if (!r)
		return 0;
	fl.l_type = F_UNLCK;
	fcntl(fd, F_OFD_SETLK, &fl);
	return err_set(err, ERR_INVALID, "%s: another process on this host has it in use %s, and its locks do not "
					 "apply here", f->dev.name,
		       fd == f->fd ? "through a loop device" : "by the file beneath it, or another loop device");
}

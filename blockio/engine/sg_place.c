/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Which disk is behind a block device, where on it, and by which paths: sysfs, and device mapper. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <limits.h>
#include <linux/dm-ioctl.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "blockio/engine/sg.h"
#include "common/checked.h"

/* A line of a file in a block device's directory; false: there is none. */
static bool read_line(dev_t rdev, const char *name, char *text, size_t size)
{
	char path[160];
	FILE *f;

	snprintf(path, sizeof(path), "/sys/dev/block/%u:%u/%s", major(rdev), minor(rdev), name);
	f = fopen(path, "re");
	text[0] = 0;
	if (!f)
		return false;
	if (!fgets(text, (int)size, f))
		text[0] = 0;
	fclose(f);
	text[strcspn(text, "\n")] = 0;
	return true;
}

static uint64_t read_sectors(dev_t rdev, const char *name)
{
	char text[64];
	unsigned long long n = 0;

	if (!read_line(rdev, name, text, sizeof(text)) || sscanf(text, "%llu", &n) != 1)
		return 0;
	return n <= UINT64_MAX / 512 ? n * 512 : 0;
}

static bool read_dev(dev_t rdev, const char *name, dev_t *dev)
{
	char text[64];
	unsigned ma, mi;

	if (!read_line(rdev, name, text, sizeof(text)) || sscanf(text, "%u:%u", &ma, &mi) != 2)
		return false;
	*dev = makedev(ma, mi);
	return true;
}

/* The kernel has read page 0x83 of it: units that hosts share have one, and with the others (a memory
 * stick ...) the kernel has its reasons not to ask. */
static bool speaks_scsi(dev_t disk)
{
	char text[8];

	return read_line(disk, "device/vpd_pg83", text, sizeof(text)) &&
	       read_line(disk, "device/scsi_level", text, sizeof(text));
}

void sg_place_paths(dev_t rdev, struct sg_place *p)
{
	char dir[80], file[PATH_MAX];
	const struct dirent *e;
	DIR *d;

	snprintf(dir, sizeof(dir), "/sys/dev/block/%u:%u/slaves", major(rdev), minor(rdev));
	p->paths = 0;
	d = opendir(dir);
	while (d && (e = readdir(d)) && p->paths < SG_PATHS_MAX) {
		snprintf(file, sizeof(file), "slaves/%s/dev", e->d_name);
		if (e->d_name[0] != '.' && read_dev(rdev, file, &p->path[p->paths]) &&
		    speaks_scsi(p->path[p->paths]))
			p->paths++;
	}
	if (d)
		closedir(d);
}

/* Where a partition of a map begins: its table is one line, "linear MAJOR:MINOR START". */
static bool linear_start(dev_t rdev, dev_t *below, uint64_t *start)
{
	struct {
		struct dm_ioctl h;
		char room[512];
	} a = { .h = { .version = { DM_VERSION_MAJOR, 0, 0 }, .data_size = sizeof(a),
		       .data_start = sizeof(a.h), .flags = DM_STATUS_TABLE_FLAG } };
	const struct dm_target_spec *t;
	unsigned long long sector;
	unsigned ma, mi;
	int fd, r;

	/* the kernel's long form of a device number: minor 19..8, major, minor 7..0 */
	a.h.dev = (uint64_t)(minor(rdev) & 0xff) | (uint64_t)major(rdev) << 8 |
		  (uint64_t)(minor(rdev) & ~0xffu) << 12;
	fd = open("/dev/mapper/control", O_RDWR | O_CLOEXEC);
	if (fd < 0)
		return false;
	r = ioctl(fd, DM_TABLE_STATUS, &a);
	close(fd);
	if (r || a.h.flags & DM_BUFFER_FULL_FLAG || a.h.target_count != 1 ||
	    a.h.data_start > sizeof(a) - sizeof(*t) - 1)
		return false;
	((char *)&a)[sizeof(a) - 1] = 0;
	t = (const void *)((const char *)&a + a.h.data_start);
	if (strncmp(t->target_type, "linear", sizeof(t->target_type)) ||
	    sscanf((const char *)(t + 1), "%u:%u %llu", &ma, &mi, &sector) != 3 ||
	    sector > UINT64_MAX / 512)
		return false;
	*below = makedev(ma, mi);
	*start = sector * 512;
	return true;
}

static int find_mapped(dev_t rdev, const char *uuid, struct sg_place *p)
{
	dev_t map = rdev;
	char text[160];

	if (strncmp(uuid, "mpath-", 6) && strncmp(uuid, "part", 4))
		return -EOPNOTSUPP;
	if (uuid[0] == 'p' &&
	    (!linear_start(rdev, &map, &p->start) ||
	     !read_line(map, "dm/uuid", text, sizeof(text)) || strncmp(text, "mpath-", 6)))
		return -EOPNOTSUPP;
	p->mapped = true;
	p->map = map;
	p->disk_bytes = read_sectors(map, "size");
	sg_place_paths(map, p);
	return p->paths && p->disk_bytes ? 0 : -EOPNOTSUPP;
}

int sg_place_find(dev_t rdev, struct sg_place *p)
{
	dev_t disk = rdev;
	char text[160];

	*p = (struct sg_place){ .mapped = false };
	if (read_line(rdev, "dm/uuid", text, sizeof(text)))
		return find_mapped(rdev, text, p);
	if (read_line(rdev, "partition", text, sizeof(text))) {
		p->start = read_sectors(rdev, "start");
		if (!p->start || !read_dev(rdev, "../dev", &disk))
			return -EOPNOTSUPP;
	}
	p->paths = 1;
	p->path[0] = disk;
	p->disk_bytes = read_sectors(disk, "size");
	return p->disk_bytes && speaks_scsi(disk) ? 0 : -EOPNOTSUPP;
}

int sg_attribute_open(dev_t rdev, const char *name)
{
	char pattern[160];
	glob_t found;
	int fd = -1;

	snprintf(pattern, sizeof(pattern), "/sys/dev/block/%u:%u/%s", major(rdev), minor(rdev), name);
	if (!glob(pattern, 0, NULL, &found))
		fd = open(found.gl_pathv[0], O_RDONLY | O_CLOEXEC);
	globfree(&found);
	return fd;
}

bool sg_attribute_read(dev_t rdev, const char *name, char *text, size_t size)
{
	const int fd = sg_attribute_open(rdev, name);
	const ssize_t n = fd < 0 ? -1 : read(fd, text, size - 1);

	if (fd >= 0)
		close(fd);
	text[n > 0 ? n : 0] = 0;
	text[strcspn(text, "\n")] = 0;
	return n >= 0;
}

void sg_place_name_path(const struct sg_place *p, char *name, size_t size)
{
	char address[64];

	snprintf(name, size, "host adapters");
	for (unsigned i = 0; i < p->paths; i++)
		if (sg_attribute_read(p->path[i], SG_ISCSI_CONNECTION "persistent_address", address, sizeof(address)) &&
		    (!i || strcmp(address, name) < 0))
			snprintf(name, size, "%s", address);
}

bool sg_path_is_running(dev_t path)
{
	char text[32];

	return read_line(path, "device/state", text, sizeof(text)) && !strcmp(text, "running");
}

int sg_path_lun(dev_t path)
{
	char link[64], to[PATH_MAX] = "";
	unsigned long long lun;

	snprintf(link, sizeof(link), "/sys/dev/block/%u:%u/device", major(path), minor(path));
	/* The link ends with HOST:CHANNEL:TARGET:LUN. */
	if (readlink(link, to, sizeof(to) - 1) < 0 || !strchr(to, ':') || sscanf(strrchr(to, ':'), ":%llu", &lun) != 1)
		return -1;
	return lun <= UINT16_MAX ? (int)lun : -1;
}

bool sg_place_is_writing(const struct sg_place *p)
{
	char text[32];
	unsigned writes;

	return read_line(p->mapped ? p->map : p->path[0], "inflight", text, sizeof(text)) &&
	       sscanf(text, "%*u %u", &writes) == 1 && writes;
}

/* By its name in sysfs, if /dev agrees; else it's not where it should be. */
int sg_path_open(dev_t rdev)
{
	char link[64], to[PATH_MAX], path[PATH_MAX];
	struct stat st;
	ssize_t n;
	int fd;

	snprintf(link, sizeof(link), "/sys/dev/block/%u:%u", major(rdev), minor(rdev));
	n = readlink(link, to, sizeof(to) - 1);
	if (n < 0)
		return -errno;
	to[n] = 0;
	if (!strrchr(to, '/') ||
	    snprintf(path, sizeof(path), "/dev/%s", strrchr(to, '/') + 1) >= (int)sizeof(path))
		return -ENOENT;
	for (char *c = path + 5; *c; c++)       /* "cciss!c0d0" */
		if (*c == '!')
			*c = '/';
	fd = open(path, O_RDWR | O_NONBLOCK | O_CLOEXEC);
	if (fd < 0)
		return -errno;
	if (fstat(fd, &st) || !S_ISBLK(st.st_mode) || st.st_rdev != rdev) {
		close(fd);
		return -ENOENT;
	}
	return fd;
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What `vmfs format` looks at before it writes. */
#include "tools/lib/format_checks.h"

#include <blkid/blkid.h>
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/mem.h"
#include "vmfs/lvm/volume.h"

/* What libblkid says of the descriptor. */
static int probe_content(struct cli *c, const char *device, int fd, enum content_rule rule)
{
	const char *value = NULL;
	blkid_probe pr = blkid_new_probe();
	int r = EXIT_OK;

	if (!pr || blkid_probe_set_device(pr, fd, 0, 0)) {
		cli_error(c, "%s: %s", device, strerror(errno));
		r = EXIT_FAILED;
		goto out;
	}
	blkid_probe_enable_superblocks(pr, 1);
	blkid_probe_set_superblocks_flags(pr, BLKID_SUBLKS_TYPE | BLKID_SUBLKS_MAGIC);
	blkid_probe_enable_partitions(pr, 1);
	blkid_probe_set_partitions_flags(pr, BLKID_PARTS_MAGIC | BLKID_PARTS_FORCE_GPT);
	while (blkid_do_probe(pr) == 0) {
		if (blkid_probe_lookup_value(pr, "TYPE", &value, NULL) &&
		    blkid_probe_lookup_value(pr, "PTTYPE", &value, NULL))
			value = "something";
		if (rule == CONTENT_NONE) {
			cli_error(c, "%s holds %s; use --force to overwrite it", device, value);
			r = EXIT_REFUSED;
			break;
		}
		if (rule != CONTENT_WIPE)
			break;
		if (blkid_do_wipe(pr, 0)) {
			cli_error(c, "%s: the signature of %s can't be removed", device, value);
			r = EXIT_FAILED;
			break;
		}
	}
out:
	blkid_free_probe(pr);
	return r;
}

/* libblkid wants a descriptor.  For a device that has none it gets a copy of both ends, where what it
 * knows has its signatures. */
#define END_BYTES (2u << 20)

static int copy_end(struct bio_dev *dev, int fd, uint8_t *buf, uint64_t off, uint64_t len,
		    struct err *err)
{
	int r = bio_pread(dev, buf, (size_t)len, off, err);

	if (!r && pwrite(fd, buf, (size_t)len, (off_t)off) != (ssize_t)len)
		r = err_sys(err, errno, "%s: a copy of its ends", bio_info(dev)->name);
	return r;
}

/* What libblkid has changed in the copy. */
static int return_end(struct bio_dev *dev, int fd, uint8_t *buf, uint64_t off, uint64_t len,
		      struct err *err)
{
	const uint32_t ss = bio_info(dev)->sector_size;
	uint8_t now[4096];
	int r = bio_pread(dev, buf, (size_t)len, off, err);

	for (uint64_t at = 0; at < len && !r; at += ss) {
		if (pread(fd, now, ss, (off_t)(off + at)) != (ssize_t)ss)
			r = err_sys(err, errno, "%s: a copy of its ends", bio_info(dev)->name);
		else if (memcmp(now, buf + at, ss))
			r = bio_pwrite(dev, now, ss, off + at, 0, err);
	}
	return r;
}

static int check_url(struct cli *c, const char *url, enum content_rule rule)
{
	const bool wipe = rule == CONTENT_WIPE;
	const struct bio_open_params p = { .flags = wipe ? BIO_OPEN_RDWR : 0 };
	MEM_AUTO uint8_t *buf = mem_aligned(4096, END_BYTES);
	struct err err = { .cause = ERR_NOMEM };
	int fd = -1, r = EXIT_FAILED, e;
	struct bio_dev *dev;
	uint64_t size, head;

	e = bio_open(url, &p, &dev, &err);
	if (e)
		return cli_fail(c, &err);
	size = bio_info(dev)->size_bytes;
	head = size / 2 < END_BYTES ? size / 2 - size / 2 % 4096 : END_BYTES;
	fd = memfd_create("ends", MFD_CLOEXEC);
	if (!buf || fd < 0 || ftruncate(fd, (off_t)size))
		e = err_sys(&err, errno, "%s: a copy of its ends", url);
	if (!e && head)
		e = copy_end(dev, fd, buf, 0, head, &err);
	if (!e && head)
		e = copy_end(dev, fd, buf, size - head, head, &err);
	if (!e)
		r = probe_content(c, url, fd, rule);
	if (!e && !r && wipe && head)
		e = return_end(dev, fd, buf, 0, head, &err);
	if (!e && !r && wipe && head)
		e = return_end(dev, fd, buf, size - head, head, &err);
	if (e)
		r = cli_fail(c, &err);
	if (fd >= 0)
		close(fd);
	bio_close(dev);
	return r;
}

/* libblkid does not look into partitions, or see a volume whose partition table or LVM header is damaged. */
static int check_lost_volume(struct cli *c, const char *device)
{
	struct err err = { 0 };
	struct vmfs_member m;
	struct bio_dev *dev;
	bool intact;
	int n = 0;

	if (bio_open(device, NULL, &dev, &err))
		return cli_fail(c, &err);
	intact = vmfs_member_find(dev, NULL, &m, 1, NULL) > 0 && !m.direct;
	if (!intact)
		n = vmfs_member_find_lost(dev, true, &m, &err);
	bio_close(dev);
	if (intact) {
		cli_error(c, "%s holds a VMFS volume; use --force to overwrite it", device);
		return EXIT_REFUSED;
	}
	if (n <= 0)
		return n ? cli_fail(c, &err) : EXIT_OK;
	cli_error(c, "%s holds a VMFS volume whose partition table or LVM header is missing or damaged; "
		  "check it with 'vmfs-fsck --offset %llu', or use --force to overwrite it", device,
		  (unsigned long long)m.off);
	return EXIT_REFUSED;
}

int format_check_content(struct cli *c, const char *device, enum content_rule rule)
{
	int fd, r = rule == CONTENT_NONE ? check_lost_volume(c, device) : EXIT_OK;

	if (r)
		return r;
	if (bio_is_url(device))
		return check_url(c, device, rule);
	fd = open(device, (rule == CONTENT_WIPE ? O_RDWR : O_RDONLY) | O_CLOEXEC);
	if (fd < 0) {
		cli_error(c, "%s: %s", device, strerror(errno));
		return EXIT_FAILED;
	}
	r = probe_content(c, device, fd, rule);
	close(fd);
	return r;
}

bool format_holds_only_extent(const char *device)
{
	struct bio_partition first;
	struct vmfs_member m;
	struct bio_dev *dev;
	bool holds;

	if (bio_open(device, NULL, &dev, NULL))
		return false;
	holds = vmfs_member_find(dev, NULL, &m, 1, NULL) == 1 && !m.direct && !vmfs_member_read(&m, NULL) &&
		bio_partitions(dev, &first, 1, NULL) == (m.partition ? 1 : 0);
	bio_close(dev);
	return holds;
}

static bool same_device(const char *a, const struct stat *sa, const char *b, const struct stat *sb)
{
	if (bio_is_url(a) || bio_is_url(b))
		return strcmp(a, b) == 0;
	if (S_ISBLK(sa->st_mode) && S_ISBLK(sb->st_mode))
		return sa->st_rdev == sb->st_rdev;
	return sa->st_dev == sb->st_dev && sa->st_ino == sb->st_ino;
}

int format_check_same(struct cli *c)
{
	struct stat st[CLI_MAX_DEVS];

	for (int i = 0; i < c->ndevs; i++) {
		if (!bio_is_url(c->devices[i]) && stat(c->devices[i], &st[i])) {
			cli_error(c, "%s: %s", c->devices[i], strerror(errno));
			return EXIT_FAILED;
		}
		for (int k = 0; k < i; k++) {
			if (!same_device(c->devices[i], &st[i], c->devices[k], &st[k]))
				continue;
			cli_error(c, "%s and %s are the same device", c->devices[k], c->devices[i]);
			return EXIT_USAGE;
		}
	}
	return EXIT_OK;
}

int format_make_image(struct cli *c, const char *device, const char *size, bool *created)
{
	uint64_t bytes;
	struct stat st;
	int fd;

	*created = false;
	if (bio_is_url(device) || stat(device, &st) == 0)
		return EXIT_OK;
	if (errno != ENOENT || !size) {
		cli_error(c, "%s: %s%s", device, strerror(errno),
			  errno == ENOENT ? " (--size creates an image file)" : "");
		return EXIT_FAILED;
	}
	if (cli_parse_size(size, &bytes) || bytes > INT64_MAX) {
		cli_error(c, "--size %s: not a size like 8G", size);
		return EXIT_USAGE;
	}
	fd = open(device, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	if (fd < 0 || ftruncate(fd, (off_t)bytes)) {
		cli_error(c, "%s: %s", device, strerror(errno));
		if (fd >= 0) {
			close(fd);
			unlink(device);
		}
		return EXIT_FAILED;
	}
	close(fd);
	*created = true;
	return EXIT_OK;
}

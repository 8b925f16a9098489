/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A volume through its mount. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tests/torture/fsops.h"

static int below(char out[300], const void *fs, const char *path)
{
	return snprintf(out, 300, "%s%s", (const char *)fs, path);
}

static int result(int r)
{
	return r < 0 ? -errno : 0;
}

static int px_make(void *fs, const char *path, enum w_type type, uint32_t id, int *fd)
{
	char p[300], text[16];
	int f;

	*fd = -1;
	below(p, fs, path);
	switch (type) {
	case W_LINK:
		snprintf(text, sizeof(text), "%08x", id);
		return result(symlink(text, p));
	case W_DIR:
		return result(mkdir(p, w_mode_of(id)));
	case W_FILE:
		break;
	}
	f = open(p, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, w_mode_of(id));
	if (f < 0)
		return -errno;
	*fd = f;
	return 0;
}

static int px_remove(void *fs, const char *path, enum w_type type)
{
	char p[300];

	below(p, fs, path);
	return result(type == W_DIR ? rmdir(p) : unlink(p));
}

static int px_look(void *fs, const char *path, enum w_type type, uint32_t *val)
{
	static const mode_t types[] = { S_IFREG, S_IFLNK, S_IFDIR };
	char p[300], text[64];
	struct stat st;
	ssize_t n;

	*val = 0;
	below(p, fs, path);
	if (type == W_LINK) {
		n = readlink(p, text, sizeof(text) - 1);
		if (n < 0)
			return -errno;
		text[n] = 0;
		*val = (uint32_t)strtoul(text, NULL, 16);
		return *val && n == 8 ? 0 : -EBADMSG;
	}
	if (lstat(p, &st))
		return -errno;
	*val = st.st_mode & 07777;
	return (st.st_mode & S_IFMT) == types[type] ? 0 : -EBADMSG;
}

static int px_move(void *fs, const char *from, const char *to, bool noreplace)
{
	char a[300], b[300];

	below(a, fs, from);
	below(b, fs, to);
	return result(renameat2(AT_FDCWD, a, AT_FDCWD, b, noreplace ? RENAME_NOREPLACE : 0));
}

static int px_list(void *fs, const char *dir, void (*name)(void *ctx, const char *name), void *ctx)
{
	struct dirent *d;
	char p[300];
	DIR *f;
	int e;

	below(p, fs, dir);
	f = opendir(p);
	if (!f)
		return -errno;
	errno = 0;
	while ((d = readdir(f)))
		if (strcmp(d->d_name, ".") && strcmp(d->d_name, ".."))
			name(ctx, d->d_name);
	e = errno;
	closedir(f);
	return -e;
}

static int px_sync_dir(void *fs, const char *dir)
{
	char p[300];
	int f, r;

	below(p, fs, dir);
	f = open(p, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (f < 0)
		return -errno;
	r = result(fsync(f));
	close(f);
	return r;
}

static int px_open(void *fs, const char *path, bool write, bool append)
{
	char p[300];
	int f;

	below(p, fs, path);
	f = open(p, (write ? O_RDWR : O_RDONLY) | (append ? O_APPEND : 0) | O_CLOEXEC);
	return f < 0 ? -errno : f;
}

static void px_close(void *fs, int fd)
{
	(void)fs;
	close(fd);
}

static int px_stat(void *fs, int fd, uint32_t *mode, uint64_t *size)
{
	struct stat st;

	(void)fs;
	if (fstat(fd, &st))
		return -errno;
	*mode = st.st_mode & 07777;
	*size = (uint64_t)st.st_size;
	return 0;
}

static ssize_t px_read(void *fs, int fd, void *buf, size_t len, uint64_t off)
{
	ssize_t n = pread(fd, buf, len, (off_t)off);

	(void)fs;
	return n < 0 ? -errno : n;
}

static ssize_t px_write(void *fs, int fd, const void *buf, size_t len, uint64_t off)
{
	ssize_t n = pwrite(fd, buf, len, (off_t)off);

	(void)fs;
	return n < 0 ? -errno : n;
}

static ssize_t px_append(void *fs, int fd, const void *buf, size_t len)
{
	ssize_t n = write(fd, buf, len);

	(void)fs;
	return n < 0 ? -errno : n;
}

static int px_truncate(void *fs, int fd, uint64_t size)
{
	(void)fs;
	return result(ftruncate(fd, (off_t)size));
}

static int px_punch(void *fs, int fd, uint64_t off, uint64_t len)
{
	(void)fs;
	return result(fallocate(fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, (off_t)off, (off_t)len));
}

static int px_sync(void *fs, int fd)
{
	(void)fs;
	return result(fsync(fd));
}

static void px_uncache(void *fs, int fd)
{
	(void)fs;
	(void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
}

int fs_posix_lock_image(void *fs, int fd, bool lock)
{
	struct flock range = { .l_type = lock ? F_RDLCK : F_UNLCK, .l_start = 101, .l_len = 1 };
	int r = result(fcntl(fd, F_OFD_SETLK, &range));

	(void)fs;
	range.l_start = 201;
	if (!r)
		r = result(fcntl(fd, F_OFD_SETLK, &range));
	return r == -EAGAIN ? -EBUSY : r;
}

const struct fsops fs_posix = {
	.make = px_make, .remove = px_remove, .look = px_look, .move = px_move, .list = px_list,
	.sync_dir = px_sync_dir, .open = px_open, .close = px_close, .stat = px_stat, .read = px_read,
	.write = px_write, .append = px_append, .truncate = px_truncate, .punch = px_punch,
	.sync = px_sync, .uncache = px_uncache,
};

/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "fsck/rescue/output.h"

#include <dirent.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/mem.h"
#include "common/mutation.h"
#include "common/process.h"
#include "common/str.h"

#define STATE ".lunette-recover"
#define NEW_STATE STATE ".new"
#define SUFFIX ".lunette-partial"

static int failed(const struct output *o, const char *path, struct err *err)
{
	return err_sys(err, errno, "cannot write %s in the output directory %s", path, o->name);
}

static const char *partial_name(const char *path, char name[PATH_MAX])
{
	snprintf(name, PATH_MAX, "%s%s", path, MUTATED(R4_FINAL_NAME_FIRST) ? "" : SUFFIX);
	return name;
}

static bool is_empty(const char *name)
{
	DIR *dir = opendir(name);
	bool empty = true;

	if (!dir)
		return false;
	for (const struct dirent *e = readdir(dir); e && empty; e = readdir(dir))
		empty = strcmp(e->d_name, ".") == 0 || strcmp(e->d_name, "..") == 0;
	closedir(dir);
	return empty;
}

static bool load_state(struct output *o)
{
	FD_AUTO int fd = openat(o->dir, STATE, O_RDONLY | O_CLOEXEC);
	const off_t size = fd < 0 ? 0 : lseek(fd, 0, SEEK_END);
	MEM_AUTO char *text = size > 0 ? mem_zalloc((size_t)size + 1) : NULL;

	return text && pread(fd, text, (size_t)size, 0) == size && ranges_decode(text, &o->remaining, &o->source);
}

int output_open(struct output *o, const char *name, struct err *err)
{
	*o = (struct output){ .name = name, .dir = -1, .fd = -1 };
	if (!mkdir(name, 0700) || errno == EEXIST)
		o->dir = open(name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (o->dir < 0)
		return err_sys(err, errno, "cannot create the output directory %s", name);
	if (flock(o->dir, LOCK_EX | LOCK_NB) && errno == EWOULDBLOCK)
		return err_set(err, ERR_BUSY, "cannot recover into %s: another recovery is writing to it", name);
	o->resumed = load_state(o);
	if (!o->resumed && !is_empty(name))
		return err_set(err, ERR_NOT_EMPTY, "cannot recover into %s: it is not empty; choose a new directory",
			       name);
	return 0;
}

void output_close(struct output *o)
{
	fd_close(&o->fd);
	fd_close(&o->dir);
	ranges_free(&o->remaining);
}

static bool is_taken(const struct output *o, const char *path)
{
	char name[PATH_MAX];
	struct stat st;

	return !fstatat(o->dir, path, &st, AT_SYMLINK_NOFOLLOW) ||
	       !fstatat(o->dir, partial_name(path, name), &st, AT_SYMLINK_NOFOLLOW);
}

/* Returns 0, or -1 with errno set. */
static int create(const struct output *o, const struct output_file *file, const char *link_target)
{
	const mode_t mode = (file->source->fd.mode & 0777) | 0600;
	char name[PATH_MAX];
	int fd;

	if (file->source->fd.type == VMFS_FD_DIR)
		return mkdirat(o->dir, file->path, 0755);
	/* Where there are no symbolic links, as on exFAT, a regular file has the target. */
	if (link_target && !symlinkat(link_target, o->dir, file->path))
		return 0;
	fd = openat(o->dir, partial_name(file->path, name), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode);
	if (fd < 0)
		return -1;
	(void)fchmod(fd, mode);
	if (link_target && fd_pwrite_all(fd, link_target, strlen(link_target), 0)) {
		fd_close(&fd);
		return -1;
	}
	return close(fd);
}

/* Names can collide if the output ignores case.  A resumed recovery finds the name that the first one chose. */
int output_create(struct output *o, struct output_file *file, const char *parent, const char *link_target,
		  struct err *err)
{
	const char *name = path_basename(file->source->path);
	const bool reserved = strncasecmp(name, STATE, strlen(STATE)) == 0 || str_ends_nocase(name, SUFFIX);
	MEM_AUTO char *plain = str_fmt("%s%s%s", parent, *parent ? "/" : "", name);
	MEM_AUTO char *tagged = plain ? str_fmt("%s~%x", plain, file->source->fd.addr) : NULL;

	if (tagged)
		file->path = mem_strdup(reserved || is_taken(o, o->resumed ? tagged : plain) ? tagged : plain);
	if (!file->path)
		return err_set(err, ERR_NOMEM, "cannot recover %s", name);
	if (!o->resumed && create(o, file, link_target))
		return failed(o, file->path, err);
	return 0;
}

/* syncfs(2) does not reach the server of a FUSE file system, so each file is flushed by itself. */
static int close_current(struct output *o, struct err *err)
{
	const int r = o->current && fdatasync(o->fd) ? failed(o, o->current->path, err) : 0;

	o->lost_writes |= r != 0;
	o->current = NULL;
	fd_close(&o->fd);
	return r;
}

int output_write(struct output *o, const struct output_file *file, const void *buf, size_t len, uint64_t off,
		 struct err *err)
{
	char name[PATH_MAX];

	if (o->current != file) {
		const int r = close_current(o, err);

		if (r)
			return r;
		o->fd = openat(o->dir, partial_name(file->path, name), O_WRONLY | O_NOFOLLOW | O_CLOEXEC);
		/* The last step of a recovery also renames the files that have unreadable ranges. */
		if (o->fd < 0 && errno == ENOENT)
			o->fd = openat(o->dir, file->path, O_WRONLY | O_NOFOLLOW | O_CLOEXEC);
		if (o->fd < 0)
			return failed(o, name, err);
		o->current = file;
	}
	if (fd_pwrite_all(o->fd, buf, len, off))
		return failed(o, file->path, err);
	(void)sync_file_range(o->fd, (off_t)off, (off_t)len, SYNC_FILE_RANGE_WRITE);
	return 0;
}

int output_save(struct output *o, const struct ranges *remaining, struct err *err)
{
	MEM_AUTO char *text = ranges_encode(remaining, o->source);
	FD_AUTO int fd = -1;
	const int r = close_current(o, err);

	if (r)
		return r;
	if (o->lost_writes)
		return err_set(err, ERR_IO, "cannot save the state of %s after a write error", o->name);
	if (!text)
		return err_set(err, ERR_NOMEM, "state of the recovery");
	fd = openat(o->dir, NEW_STATE, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0600);
	if (fd < 0 || fd_pwrite_all(fd, text, strlen(text), 0) || fsync(fd) ||
	    renameat(o->dir, NEW_STATE, o->dir, STATE))
		return failed(o, STATE, err);
	return 0;
}

int output_finish(struct output *o, const struct output_file *file, struct err *err)
{
	const struct vmfs_fd *attributes = &file->source->fd;
	const struct timespec times[2] = { { .tv_sec = attributes->atime }, { .tv_sec = attributes->mtime } };
	char name[PATH_MAX];
	FD_AUTO int fd = openat(o->dir, partial_name(file->path, name), O_WRONLY | O_NOFOLLOW | O_CLOEXEC);

	if (fd < 0 && (errno != ENOENT || !is_taken(o, file->path)))
		return failed(o, name, err);
	if (fd >= 0 && (ftruncate(fd, (off_t)attributes->length) || renameat(o->dir, name, o->dir, file->path)))
		return failed(o, file->path, err);
	(void)utimensat(o->dir, file->path, times, AT_SYMLINK_NOFOLLOW);
	return 0;
}

int output_complete(struct output *o, struct err *err)
{
	if (syncfs(o->dir))
		return failed(o, "the files", err);
	return unlinkat(o->dir, STATE, 0) ? failed(o, STATE, err) : 0;
}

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

#define SUFFIX ".lunette-partial"

int output_failed(const struct output *o, const char *path, struct err *err)
{
	return err_sys(err, errno, "cannot write %s in the output directory %s", path, o->name);
}

const char *output_partial_name(const char *path, char name[PATH_MAX])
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

int output_open(struct output *o, const char *name, struct err *err)
{
	*o = (struct output){ .name = name, .dir = -1, .fd = -1 };
	if (!mkdir(name, 0700) || errno == EEXIST)
		o->dir = open(name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (o->dir < 0)
		return err_sys(err, errno, "cannot create the output directory %s", name);
	if (flock(o->dir, LOCK_EX | LOCK_NB) && errno == EWOULDBLOCK)
		return err_set(err, ERR_BUSY, "cannot recover into %s: another recovery is writing to it", name);
	output_load(o);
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
	for (size_t i = 0; i < o->count; i++) {
		mem_free(o->files[i].path);
		mem_free(o->files[i].link);
	}
	mem_free(o->files);
	mem_free(o->resumed);
}

static bool is_taken(const struct output *o, const char *path)
{
	char name[PATH_MAX];
	struct stat st;

	return !fstatat(o->dir, path, &st, AT_SYMLINK_NOFOLLOW) ||
	       !fstatat(o->dir, output_partial_name(path, name), &st, AT_SYMLINK_NOFOLLOW);
}

/* Returns 0, or -1 with errno set. */
static int create(const struct output *o, const struct output_file *file)
{
	const mode_t mode = (file->source->fd.mode & 0777) | 0600;
	char name[PATH_MAX];
	int fd;

	if (file->source->fd.type == VMFS_FD_DIR)
		return mkdirat(o->dir, file->path, 0755);
	/* Where there are no symbolic links, as on exFAT, a regular file has the target. */
	if (file->link && !symlinkat(file->link, o->dir, file->path))
		return 0;
	fd = openat(o->dir, output_partial_name(file->path, name), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode);
	if (fd < 0)
		return -1;
	(void)fchmod(fd, mode);
	if (file->link && fd_pwrite_all(fd, file->link, strlen(file->link), 0)) {
		fd_close(&fd);
		return -1;
	}
	return close(fd);
}

int output_create(struct output *o, const struct output_file *file, struct err *err)
{
	return create(o, file) ? output_failed(o, file->path, err) : 0;
}

/* Names can collide if the output ignores case. */
int output_name(struct output *o, struct output_file *file, const char *parent, struct err *err)
{
	const char *name = path_basename(file->source->path);
	const bool reserved =
		strncasecmp(name, OUTPUT_STATE, strlen(OUTPUT_STATE)) == 0 || str_ends_nocase(name, SUFFIX);
	MEM_AUTO char *plain = str_fmt("%s%s%s", parent, *parent ? "/" : "", name);
	MEM_AUTO char *tagged = plain ? str_fmt("%s~%x", plain, file->source->fd.addr) : NULL;

	if (tagged && !o->has_sums)
		file->tagged = reserved || is_taken(o, o->resumed ? tagged : plain);
	if (tagged)
		file->path = mem_strdup(file->tagged ? tagged : plain);
	if (!file->path)
		return err_set(err, ERR_NOMEM, "cannot recover %s", name);
	return 0;
}

/* syncfs(2) does not reach the server of a FUSE file system, so each file is flushed by itself. */
int output_flush(struct output *o, struct err *err)
{
	const int r = o->current && fdatasync(o->fd) ? output_failed(o, o->current->path, err) : 0;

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
		const int r = output_flush(o, err);

		if (r)
			return r;
		o->fd = openat(o->dir, output_partial_name(file->path, name), O_WRONLY | O_NOFOLLOW | O_CLOEXEC);
		if (o->fd < 0)
			return output_failed(o, name, err);
		o->current = file;
	}
	if (fd_pwrite_all(o->fd, buf, len, off))
		return output_failed(o, file->path, err);
	(void)sync_file_range(o->fd, (off_t)off, (off_t)len, SYNC_FILE_RANGE_WRITE);
	return 0;
}

int output_finish(struct output *o, const struct output_file *file, struct err *err)
{
	const struct vmfs_fd *attributes = &file->source->fd;
	const struct timespec times[2] = { { .tv_sec = attributes->atime }, { .tv_sec = attributes->mtime } };
	char name[PATH_MAX];
	FD_AUTO int fd = openat(o->dir, output_partial_name(file->path, name), O_WRONLY | O_NOFOLLOW | O_CLOEXEC);

	if (fd < 0 && (errno != ENOENT || attributes->type == VMFS_FD_FILE))
		return output_failed(o, name, err);
	if (fd >= 0 && (ftruncate(fd, (off_t)attributes->length) || renameat(o->dir, name, o->dir, file->path)))
		return output_failed(o, file->path, err);
	(void)utimensat(o->dir, file->path, times, AT_SYMLINK_NOFOLLOW);
	return 0;
}

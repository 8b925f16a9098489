/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "mount/client/write_log.h"

#include <dirent.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/mem.h"
#include "common/process.h"
#include "common/str.h"

#define MAGIC "LntWLOG"
#define FORMAT_VERSION 1
#define SUFFIX ".wlog"
#define HEADER_BYTES 40960u
#define FILE_BYTES (HEADER_BYTES + WLOG_HALVES * WLOG_HALF_BYTES)

struct entry {
	uint64_t off;
	uint32_t at; /* in the data of the half */
	_Atomic uint32_t len;
};

struct half {
	_Atomic uint32_t count;
	uint32_t unused;
	struct entry entry[WLOG_HALF_WRITES];
};

struct header {
	char magic[8];
	uint32_t version;
	_Atomic uint32_t lost;
	struct wlog_subject subject;
	struct half half[WLOG_HALVES];
};
_Static_assert(offsetof(struct header, half) == 4344 && sizeof(struct header) <= HEADER_BYTES, "format version 1");

struct wlog {
	int fd;
	struct header *header; /* a mapping of the whole file */
	char path[PATH_MAX];   /* without symbolic links */
};

/* ---- contents ---- */

static size_t data_offset(unsigned half, uint32_t at)
{
	return HEADER_BYTES + (size_t)half * WLOG_HALF_BYTES + at;
}

struct wlog_subject *wlog_subject(struct wlog *log)
{
	return &log->header->subject;
}

static unsigned wlog_count(const struct wlog *log, unsigned half)
{
	return log->header->half[half].count;
}

bool wlog_is_empty(const struct wlog *log)
{
	return log->header->lost || (!wlog_count(log, 0) && !wlog_count(log, 1));
}

unsigned wlog_pieces(const struct wlog *log, unsigned half, struct snap_piece pieces[WLOG_HALF_WRITES])
{
	const unsigned n = wlog_count(log, half);

	for (unsigned i = 0; i < n; i++) {
		const struct entry *e = &log->header->half[half].entry[i];

		pieces[i] = (struct snap_piece){ (uint8_t *)log->header + data_offset(half, e->at), e->len, e->off };
	}
	return n;
}

void wlog_clear(struct wlog *log, unsigned half)
{
	log->header->half[half].count = 0;
}

void wlog_mark_lost(struct wlog *log)
{
	log->header->lost = 1;
	(void)fallocate(log->fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, HEADER_BYTES, FILE_BYTES - HEADER_BYTES);
}

/* ---- files ---- */

const char *wlog_link_path(char path[PATH_MAX], const char *socket)
{
	snprintf(path, PATH_MAX, "%.*s" SUFFIX "-link", NAME_MAX, socket);
	return path;
}

static void free_log(struct wlog *log)
{
	if (log->header)
		munmap(log->header, FILE_BYTES);
	fd_close(&log->fd);
	mem_free(log);
}

static int map_file(struct wlog *log, const char *path, struct err *err)
{
	void *map;

	if (!realpath(path, log->path))
		return err_sys(err, errno, "%s", path);
	map = mmap(NULL, FILE_BYTES, PROT_READ | PROT_WRITE, MAP_SHARED, log->fd, 0);
	if (map == MAP_FAILED)
		return err_sys(err, errno, "cannot map %s", path);
	log->header = map;
	return 0;
}

static bool is_valid(const struct header *header)
{
	const struct wlog_subject *s = &header->subject;

	if (memcmp(header->magic, MAGIC, sizeof(MAGIC)) != 0 || header->version != FORMAT_VERSION)
		return false;
	for (const struct half *h = header->half; h < header->half + WLOG_HALVES; h++) {
		if (h->count > WLOG_HALF_WRITES)
			return false;
		for (const struct entry *e = h->entry; e < h->entry + h->count; e++)
			if ((uint64_t)e->at + e->len > WLOG_HALF_BYTES)
				return false;
	}
	return !s->volume[sizeof(s->volume) - 1] && !s->socket[sizeof(s->socket) - 1] && !s->disk[sizeof(s->disk) - 1];
}

static int open_file(struct wlog *log, const char *path, struct err *err)
{
	struct stat st;
	int r;

	if (stat(path, &st))
		return err_sys(err, errno, "%s", path);
	/* A file that is still being set up is shorter. */
	if (!S_ISREG(st.st_mode) || st.st_size < FILE_BYTES)
		return err_set(err, ERR_NOT_FOUND, "%s is not a write log", path);
	log->fd = open(path, O_RDWR | O_CLOEXEC);
	if (log->fd < 0)
		return err_sys(err, errno, "%s", path);
	if (flock(log->fd, LOCK_EX | LOCK_NB))
		return err_set(err, ERR_BUSY, "%s is in use", path);
	if (fstat(log->fd, &st) || !st.st_nlink || st.st_size < FILE_BYTES)
		return err_set(err, ERR_NOT_FOUND, "%s has been removed", path);
	if (st.st_uid != geteuid())
		return err_set(err, ERR_ACCESS, "%s belongs to another user; mount the datastore as that user", path);
	r = map_file(log, path, err);
	if (!r && !is_valid(log->header))
		r = err_set(err, ERR_CORRUPT, "%s is damaged or of a later release; end its VM, then remove it", path);
	return r;
}

int wlog_open(const char *path, struct wlog **out, struct err *err)
{
	struct wlog *log = mem_zalloc(sizeof(*log));
	int r;

	if (!log)
		return err_set(err, ERR_NOMEM, "write log");
	r = open_file(log, path, err);
	if (r) {
		free_log(log);
		return r;
	}
	/* In a control directory on a disk, a reboot leaves any part of the file. */
	if (!proc_id_is_of_this_boot(&log->header->subject.client))
		wlog_mark_lost(log);
	*out = log;
	return 0;
}

static void remove_file(const struct wlog *log)
{
	char link[PATH_MAX], target[PATH_MAX];

	if (realpath(wlog_link_path(link, log->header->subject.socket), target) && strcmp(target, log->path) == 0)
		(void)unlink(link);
	(void)unlink(log->path);
}

void wlog_close(struct wlog *log)
{
	if (!log)
		return;
	if (log->header->lost ? !proc_id_is_alive(&log->header->subject.client) : wlog_is_empty(log))
		remove_file(log);
	free_log(log);
}

void wlog_each(const char *dir, const char *volume, void (*found)(void *ctx, const char *path), void *ctx)
{
	DIR *stream = opendir(dir);
	char path[PATH_MAX];

	if (!stream)
		return;
	for (const struct dirent *e = readdir(stream); e; e = readdir(stream)) {
		if (strncmp(e->d_name, volume, strlen(volume)) != 0 || !str_ends_nocase(e->d_name, SUFFIX))
			continue;
		snprintf(path, sizeof(path), "%s/%s", dir, e->d_name);
		found(ctx, path);
	}
	closedir(stream);
}

enum wlog_state wlog_state_at(const char *socket, pid_t *client)
{
	char link[PATH_MAX];
	FD_AUTO int fd = open(wlog_link_path(link, socket), O_RDONLY | O_NONBLOCK | O_CLOEXEC);
	struct header header;

	if (fd < 0)
		return access(link, F_OK) ? WLOG_NONE : WLOG_PRESENT;
	if (read(fd, &header, sizeof(header)) != sizeof(header) || !is_valid(&header) || !header.lost)
		return WLOG_PRESENT;
	if (client)
		*client = header.subject.client.pid;
	return WLOG_LOST;
}

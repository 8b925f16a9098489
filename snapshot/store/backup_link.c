/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "config.h"

#include "snapshot/store/backup_link.h"

#include <inttypes.h>
#include <pthread.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/checked.h"
#include "common/clock.h"
#include "common/mem.h"
#include "common/process.h"
#include "common/thread.h"
#include "vmfs/vmfs.h"

#define FIRST_LINE "Lunette backup link 1\n"
#define READER "lunette-backup-reader"
#define SALVAGE_REMEDY "to keep the VM's changes, power it off and run 'hv backup finish --salvage'"
#define CANCEL_MS 100
#define TIMEOUT_S 60u
#define TIMEOUT_S_PER_TIB 4u /* the reader verifies larger areas of a larger disk */
#define NS_PER_S 1000000000ull

struct channel {
	pthread_mutex_t mutex;
	int fd; /* -1: no reader runs */
	uint64_t retry_ns;
	struct err failure; /* the answer until then */
};

struct backup_link {
	struct snap_file f;
	struct snap_file *file;
	struct backup_link_greeting greeting;
	struct channel guest, bulk; /* so that a guest does not queue behind the copy of its disk */
	uint64_t hole, hole_end;    /* the last one that was mapped; under the mutex of bulk */
	pthread_t prefetcher;
	bool has_prefetcher;
	_Atomic bool closing;
};

static struct backup_link *link_of(struct snap_file *f)
{
	return (struct backup_link *)f;
}

/* ---- the reader; these need the channel's mutex ---- */

/* Not proc_spawn(): fork() is unsafe while other threads have direct I/O in flight. */
static int spawn(char *program, int fd, struct err *err)
{
	char *argv[] = { program, NULL };
	posix_spawn_file_actions_t actions;
	pid_t pid;
	int e = posix_spawn_file_actions_init(&actions);

	if (e)
		return err_sys(err, e, "cannot run %s", program);
	e = posix_spawn_file_actions_adddup2(&actions, fd, STDIN_FILENO);
	if (!e)
		e = posix_spawn_file_actions_addclosefrom_np(&actions, STDERR_FILENO + 1);
	if (!e)
		e = posix_spawn(&pid, program, &actions, NULL, argv, environ);
	posix_spawn_file_actions_destroy(&actions);
	if (e)
		return err_sys(err, e, "cannot run %s", program);
	(void)proc_wait(pid); /* it detaches at once, and ends with its socket */
	return 0;
}

static int transmit(const struct channel *c, const void *buf, size_t len, struct err *err)
{
	if (TEMP_FAILURE_RETRY(send(c->fd, buf, len, MSG_NOSIGNAL)) != (ssize_t)len)
		return err_set(err, ERR_CHILD, READER " has ended");
	return 0;
}

static int start_reader(const struct backup_link *l, struct channel *c, struct err *err)
{
	MEM_AUTO char *program = proc_find_helper(READER, LUNETTE_LIBEXECDIR);
	FD_AUTO int theirs = -1;
	int r;

	if (!program)
		return err_set(err, ERR_NOT_FOUND, READER " is not installed");
	r = fd_socketpair(&c->fd, &theirs, err);
	if (!r)
		r = spawn(program, theirs, err);
	if (!r)
		r = transmit(c, &l->greeting, sizeof(l->greeting), err);
	return r;
}

static int receive(const struct channel *c, void *buf, size_t len, uint64_t deadline_ns, struct err *err)
{
	for (size_t done = 0; done < len;) {
		ssize_t n;

		while (!fd_wait(c->fd, CANCEL_MS)) {
			if (vmfs_is_cancelled())
				return err_set(err, ERR_INTERRUPTED, "the request was cancelled");
			if (clock_boot_ns() > deadline_ns)
				return err_set(err, ERR_GONE, "its target does not answer");
		}
		n = TEMP_FAILURE_RETRY(recv(c->fd, (char *)buf + done, len - done, 0));
		if (n <= 0)
			return err_set(err, ERR_CHILD, READER " has ended");
		done += (size_t)n;
	}
	return 0;
}

static int exchange(const struct backup_link *l, struct channel *c, const struct backup_link_request *request,
		    struct backup_link_reply *reply, void *data, struct err *err)
{
	const uint64_t timeout_s = TIMEOUT_S + TIMEOUT_S_PER_TIB * (l->greeting.bytes >> 40);
	const uint64_t deadline_ns = clock_boot_ns() + timeout_s * NS_PER_S;
	int r = c->fd < 0 ? start_reader(l, c, err) : 0;

	if (!r)
		r = transmit(c, request, sizeof(*request), err);
	if (!r)
		r = receive(c, reply, sizeof(*reply), deadline_ns, err);
	if (r)
		return r;
	if (reply->errnum == EHOSTDOWN)
		return err_set(err, ERR_GONE, "%s", reply->message);
	if (reply->errnum || !data)
		return 0;
	return receive(c, data, request->len, deadline_ns, err);
}

/* After a failure, the requests that have queued fail too, and a later one starts a new reader. */
static int call(const struct backup_link *l, struct channel *c, const struct backup_link_request *request,
		struct backup_link_reply *reply, void *data, struct err *err)
{
	if (clock_boot_ns() >= c->retry_ns) {
		int r = exchange(l, c, request, reply, data, &c->failure);

		/* A reader that was killed must not fail a long move. */
		if (r && c->failure.cause == ERR_CHILD) {
			fd_close(&c->fd);
			r = exchange(l, c, request, reply, data, &c->failure);
		}
		if (!r)
			return reply->errnum ? err_set(err, ERR_IO, "%s; " SALVAGE_REMEDY, reply->message) : 0;
		fd_close(&c->fd);
		c->retry_ns = clock_boot_ns() + NS_PER_S;
	}
	return err_sys(err, EHOSTDOWN, "cannot read the backup %s (%s)", l->greeting.disk, c->failure.msg);
}

/* ---- the file ---- */

static int link_read(struct snap_file *f, void *buf, size_t len, uint64_t off, struct err *err)
{
	struct backup_link *l = link_of(f);
	struct channel *c = len >= BACKUP_LINK_MAX_READ ? &l->bulk : &l->guest;
	struct backup_link_reply reply = { 0 };
	int r = 0;

	pthread_mutex_lock(&c->mutex);
	for (size_t done = 0; done < len && !r; done += BACKUP_LINK_MAX_READ) {
		const struct backup_link_request request = { BACKUP_LINK_READ, off + done,
							     min_u64(len - done, BACKUP_LINK_MAX_READ) };

		r = call(l, c, &request, &reply, (char *)buf + done, err);
	}
	pthread_mutex_unlock(&c->mutex);
	return r;
}

static int link_map(struct snap_file *f, uint64_t off, uint64_t len, enum snap_range *kind, uint64_t *run,
		    struct err *err)
{
	struct backup_link *l = link_of(f);
	const struct backup_link_request request = { BACKUP_LINK_MAP, off, l->greeting.bytes - off };
	struct backup_link_reply reply = { 0 };
	int r = 0;

	pthread_mutex_lock(&l->bulk.mutex);
	if (off >= l->hole && off < l->hole_end)
		reply.len = l->hole_end - off;
	else
		r = call(l, &l->bulk, &request, &reply, NULL, err);
	if (!r && !reply.is_data) {
		l->hole = off;
		l->hole_end = off + reply.len;
	}
	pthread_mutex_unlock(&l->bulk.mutex);
	*kind = reply.is_data ? SNAP_DATA : SNAP_HOLE;
	*run = min_u64(len, reply.len);
	return r;
}

static int link_size(struct snap_file *f, uint64_t *bytes, struct err *err)
{
	(void)err;
	*bytes = link_of(f)->greeting.bytes;
	return 0;
}

static int link_flush(struct snap_file *f, struct err *err)
{
	return sf_flush(link_of(f)->file, err);
}

static void link_close(struct snap_file *f)
{
	struct backup_link *l = link_of(f);

	l->closing = true;
	if (l->has_prefetcher)
		pthread_join(l->prefetcher, NULL);
	fd_close(&l->guest.fd);
	fd_close(&l->bulk.fd);
	sf_close(l->file);
	mem_free(l);
}

/* It is never open for writing. */
static const struct snap_file_ops link_ops = {
	.read = link_read, .map = link_map, .size = link_size, .flush = link_flush, .close = link_close
};

static void *read_first_sector(void *link)
{
	struct backup_link *l = link;
	char sector[512];

	vmfs_cancel_flag(&l->closing);
	(void)link_read(&l->f, sector, sizeof(sector), 0, NULL);
	return NULL;
}

void backup_link_prefetch(struct snap_file *f)
{
	struct backup_link *l = link_of(f);

	if (f && f->ops == &link_ops && !l->has_prefetcher)
		l->has_prefetcher = !thread_create_masked(&l->prefetcher, read_first_sector, l);
}

int backup_link_load(struct snap_store *s, const char *path, struct backup_link_greeting *greeting, struct err *err)
{
	MEM_AUTO char *text = NULL, *name = snap_full_name(s, path);
	char *end = NULL;
	size_t len;
	const int r = ss_read_file(s, path, PATH_MAX, &text, &len, err);

	if (r)
		return r;
	if (!name)
		return err_set(err, ERR_NOMEM, "%s", path);
	if (strncmp(text, FIRST_LINE, strlen(FIRST_LINE)) == 0)
		greeting->created_us = strtoull(text + strlen(FIRST_LINE), &end, 10);
	if (!end || strncmp(end, "\n/", 2) != 0 || text[len - 1] != '\n')
		return err_set(err, ERR_CORRUPT, "%s is not a link to a backup, or is of a later release", path);
	text[len - 1] = '\0';
	snprintf(greeting->disk, sizeof(greeting->disk), "%s", end + 1);
	snprintf(greeting->link, sizeof(greeting->link), "%s", name);
	return 0;
}

int backup_link_open(struct snap_store *s, const char *path, unsigned flags, uint64_t bytes, struct snap_file **f,
		     struct err *err)
{
	const struct channel idle = { .mutex = PTHREAD_MUTEX_INITIALIZER, .fd = -1 };
	struct backup_link *l;
	int r;

	if (flags & SNAP_WRITE)
		return err_set(err, ERR_REFUSED,
			       "cannot change %s: its data is still in a backup; run 'hv backup finish' first", path);
	l = mem_alloc(sizeof(*l));
	if (!l)
		return err_set(err, ERR_NOMEM, "%s", path);
	*l = (struct backup_link){ .f = { .ops = &link_ops, .store = s },
				   .greeting = { .protocol = BACKUP_LINK_PROTOCOL, .bytes = bytes },
				   .guest = idle,
				   .bulk = idle };
	r = backup_link_load(s, path, &l->greeting, err);
	if (!r)
		r = sf_open(s, path, flags, &l->file, err);
	if (r) {
		mem_free(l);
		return r;
	}
	*f = &l->f;
	return 0;
}

int backup_link_create(struct snap_store *s, const char *path, const char *disk, uint64_t created_us, struct err *err)
{
	MEM_AUTO char *text = str_fmt(FIRST_LINE "%" PRIu64 "\n%s\n", created_us, disk);

	if (!text)
		return err_set(err, ERR_NOMEM, "%s", path);
	return ss_replace_ordered(s, path, text, strlen(text), err);
}

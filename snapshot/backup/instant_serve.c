/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The process behind a backup link.  It returns only data that matches the backup's checksums. */
#include <poll.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/checked.h"
#include "common/thread.h"
#include "snapshot/backup/instant.h"
#include "snapshot/store/backup_link.h"

struct server {
	struct backup_link_greeting greeting;
	struct snap_store *store;
	struct snap_backup_reader *reader;
	uint8_t *data;
};

static bool receive(void *buf, size_t len)
{
	return recv(STDIN_FILENO, buf, len, MSG_WAITALL) == (ssize_t)len;
}

static bool transmit(const void *buf, size_t len)
{
	return send(STDIN_FILENO, buf, len, MSG_NOSIGNAL) == (ssize_t)len;
}

/* The main thread may be waiting for the target. */
static void *exit_with_client(void *unused)
{
	struct pollfd client = { .fd = STDIN_FILENO };

	(void)unused;
	(void)TEMP_FAILURE_RETRY(poll(&client, 1, -1));
	_exit(0);
}

static int open_backup(struct server *s, struct err *err)
{
	const struct backup_link_greeting *wanted = &s->greeting;
	MEM_AUTO char *dir = path_dirname(wanted->disk);
	uint64_t bytes = 0;
	int r;

	if (wanted->protocol != BACKUP_LINK_PROTOCOL)
		return err_set(err, ERR_UNSUPPORTED, "the datastore's daemon is of another release; restart it");
	s->data = mem_buffer(4096, BACKUP_LINK_MAX_READ);
	if (!dir || !s->data)
		return err_set(err, ERR_NOMEM, "%s", wanted->disk);
	r = snap_store_host(&s->store, err);
	if (!r)
		r = snap_backup_reader_open(s->store, wanted->disk, &s->reader, &bytes, err);
	if (r)
		return r;
	if (bytes != wanted->bytes || s->reader->created_us != wanted->created_us)
		return err_set(err, ERR_STALE, "another backup has taken its place; mount the right target");
	return instant_pin(s->store, dir, wanted->link, wanted->link, err);
}

static int execute(struct server *s, const struct backup_link_request *request, struct backup_link_reply *reply,
		   struct err *err)
{
	const bool is_read = request->command == BACKUP_LINK_READ;
	bool is_data = false;
	int r;

	if (!range_ok(request->off, request->len, s->greeting.bytes) ||
	    (is_read && request->len > BACKUP_LINK_MAX_READ))
		return err_set(err, ERR_TRUNCATED, "the request is out of range");
	if (is_read)
		return snap_backup_reader_read(s->reader, s->data, request->len, request->off, err);
	reply->len = request->len;
	r = backup_reader_map(&s->reader->contents, request->off, &reply->len, &is_data, err);
	reply->is_data = is_data;
	return r;
}

/* Returns whether to continue. */
static bool answer(struct server *s, const struct backup_link_request *request)
{
	struct backup_link_reply reply = { 0 };
	struct err err = { 0 };

	if (!s->reader && open_backup(s, &err))
		reply.errnum = EHOSTDOWN;
	else if (execute(s, request, &reply, &err))
		reply.errnum = err.cause == ERR_IO || copier_is_bad_data(-err.errnum) ? EIO : EHOSTDOWN;
	snprintf(reply.message, sizeof(reply.message), "%s", err.msg);
	if (!transmit(&reply, sizeof(reply)) || reply.errnum == EHOSTDOWN)
		return false;
	if (reply.errnum || request->command != BACKUP_LINK_READ)
		return true;
	return transmit(s->data, request->len);
}

int snap_backup_serve(struct err *err)
{
	struct backup_link_request request;
	struct server s = { 0 };
	pthread_t watcher;
	const pid_t child = fork();

	if (child < 0)
		return err_sys(err, errno, "cannot detach");
	if (child)
		return 0;
	if (thread_create_masked(&watcher, exit_with_client, NULL) || !receive(&s.greeting, sizeof(s.greeting)))
		_exit(1);
	while (receive(&request, sizeof(request)) && answer(&s, &request))
		;
	_exit(0);
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The control protocol: lines of JSON, with file descriptors, over a Unix socket.  Included by mount/mount.h. */
#ifndef LUNETTE_MOUNT_CLIENT_H
#define LUNETTE_MOUNT_CLIENT_H

#include <jansson.h>
#include <stdint.h>
#include <sys/types.h>

#include "common/err.h"
#include "common/json.h"
#include "common/uuid.h"

#define CTL_MAX_REQUEST (64u << 10)
#define CTL_MAX_REPLY (512u << 20)
#define CTL_GREETING_MS 10000 /* a process that greets later is stopped or hangs */

struct ctl_conn {
	int sock;
	char *buf;
	size_t len, cap, max;
	size_t max_values; /* in a message; 0: no limit */
	int fd;		   /* received with the line that is being read; -1: none */
};
void ctl_conn_init(struct ctl_conn *c, int sock, size_t max);
/* Connects a non-blocking socket.  -ENOENT: no trusted process listens; -EAGAIN: its backlog is full. */
int ctl_conn_connect(struct ctl_conn *c, const char *path, pid_t *pid);
/* Also closes the socket. */
void ctl_conn_fini(struct ctl_conn *c);
/* Receives one message, and in *@fd its descriptor or -1.  -ENOTCONN at the end of the stream, -EMSGSIZE, -EPROTO
 * (not JSON), -EINTR if *@stop. */
int ctl_recv(struct ctl_conn *c, const _Atomic bool *stop, json_t **msg, int *fd);
int ctl_send(struct ctl_conn *c, const json_t *msg, int fd);
/* @nth is 0, or counts the mounted copies of the volume. */
int ctl_socket_path(const char *dir, const struct vuuid *uuid, unsigned nth, char *path, size_t size);
/* Is the peer root or this process's user?  @pid may be NULL. */
bool ctl_peer_ok(int sock, pid_t *pid);
json_t *ctl_error_reply(const struct err *err);
/* The reverse, from the member "error" of such a reply.  Returns the negative errno. */
int ctl_take_error(const json_t *error, struct err *err);
json_t *ctl_progress_event(const char *what, uint64_t done, uint64_t total, const char *unit);

struct ctl_client;
/* As ctl_connect_path(), but the greeting and each reply must arrive within @timeout_ms. */
int ctl_connect_within(const char *path, unsigned timeout_ms, struct ctl_client **c, struct err *err);
/* The same on a connected Unix socket, which it takes over, also on failure.  @path is for messages. */
int ctl_connect_fd(int sock, const char *path, unsigned timeout_ms, struct ctl_client **c, struct err *err);

/* While ctl_call() waits, calls @is_alive after each second of silence, and fails with -EAGAIN if it says no. */
void ctl_watch(struct ctl_client *c, bool (*is_alive)(void *ctx, struct ctl_client *c), void *ctx);

struct ctl_survey {
	const char *command; /* NULL: only the greeting is wanted */
	unsigned timeout_ms;
	bool routine; /* wait only briefly for a process that let the last routine survey time out */
	bool patient; /* also wait for a process that a signal has stopped */
	bool (*is_enough)(void *ctx, const json_t *answer); /* may be NULL */
	void *ctx;
};
/* Asks the sockets at @paths concurrently.  Returns an object for each one at which a process listens, with "path",
 * "pid" (0: not known), and either "greeting" and "reply", or "silent". */
json_t *ctl_survey(const struct ctl_survey *s, const json_t *paths);
/* The sockets of the vmfs-fuse daemons in @control_dirs, and a survey of them. */
json_t *ctl_volume_sockets(const char *const *control_dirs);
json_t *ctl_survey_volumes(const struct ctl_survey *s, const char *const *control_dirs);
typedef bool ctl_greeting_test(void *ctx, const json_t *greeting);
/* Connects to the first of those daemons whose greeting @is_it accepts.  -ENOENT. */
int ctl_search_all(const char *const *control_dirs, bool patient, ctl_greeting_test *is_it, void *ctx,
		   struct ctl_client **c);
int ctl_search_among(const json_t *sockets, bool patient, ctl_greeting_test *is_it, void *ctx, struct ctl_client **c);

/* A symbolic link beside @socket leads from @mountpoint to it.  It is only a hint, so errors are ignored. */
void ctl_hint_create(const char *socket, const char *mountpoint);
void ctl_hint_remove(const char *socket, const char *mountpoint);
/* The sockets that such links give for the mounts above @path. */
json_t *ctl_hinted_sockets(const char *const *control_dirs, const char *path);

#endif

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The client of qemu-guest-agent.  The guest is not trusted: replies are limited in size and time. */
#include <stdatomic.h>
#include <string.h>
#include <sys/socket.h>

#include "common/clock.h"
#include "common/log.h"
#include "vmops/supervisor/supervisor.h"

#define SYNC_TIMEOUT_S 20u
#define QUERY_TIMEOUT_S 5u
#define CLOCK_INTERVAL_S 60u
#define MAX_REPLY_BYTES (1u << 20)
#define MAX_DATA_BYTES (32u << 20) /* of the output and the files that an administrator asks for */
#define MAX_VALUES 50000u	   /* a parsed value takes up to 300 bytes */

void agent_open(struct guest_agent *a, int sock)
{
	ctl_conn_init(&a->conn, sock, MAX_REPLY_BYTES);
	a->conn.max_values = MAX_VALUES;
}

static void limit_reply(struct guest_agent *a, const char *command)
{
	const bool data = strcmp(command, "guest-exec-status") == 0 || strcmp(command, "guest-file-read") == 0;

	a->conn.max = data ? MAX_DATA_BYTES : MAX_REPLY_BYTES;
	if (a->conn.cap > a->conn.max) {
		mem_free(a->conn.buf);
		a->conn.buf = NULL;
		a->conn.len = a->conn.cap = 0;
	}
}

/* Returns the next JSON object, or NULL at the deadline. */
static json_t *receive(struct guest_agent *a, uint64_t deadline_ns)
{
	json_t *msg;
	int fd;

	while (clock_boot_ns() < deadline_ns) {
		const int r = ctl_recv(&a->conn, NULL, &msg, &fd);

		if (!r) {
			fd_close(&fd);
			return msg;
		}
		if (r == -EMSGSIZE)
			a->conn.len = 0;
		else if (r == -EAGAIN && a->connected)
			(void)fd_wait(a->conn.sock, 100);
		else if (r != -EPROTO)
			break;
	}
	return NULL;
}

/* Steals @args.  Sending may block until the deadline; receiving never blocks. */
static bool send_command(struct guest_agent *a, const char *command, json_t *args)
{
	json_auto_t *msg = json_pack("{s:s, s:o*}", "execute", command, "arguments", args);
	const struct timeval limit = { .tv_sec = SYNC_TIMEOUT_S };
	bool sent;

	setsockopt(a->conn.sock, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof(limit));
	ioctl(a->conn.sock, FIONBIO, &(int){ 0 });
	sent = !ctl_send(&a->conn, msg, -1);
	ioctl(a->conn.sock, FIONBIO, &(int){ 1 });
	return sent;
}

/* Skips the replies to earlier commands that timed out. */
static bool synchronize(struct guest_agent *a, uint64_t deadline_ns)
{
	const uint64_t id = clock_wall_us();

	if (!send_command(a, "guest-sync", json_pack("{s:I}", "id", (json_int_t)id)))
		return false;
	for (;;) {
		json_auto_t *reply = receive(a, deadline_ns);

		if (!reply) /* this byte resets the agent's parser */
			(void)send(a->conn.sock, "\xff", 1, MSG_NOSIGNAL);
		if (!reply || js_number(reply, "return") == id)
			return reply != NULL;
	}
}

int agent_call(struct guest_agent *a, const char *command, json_t *args, unsigned timeout_s, json_t **result,
	       struct err *err)
{
	const uint64_t deadline_ns = clock_boot_ns() + (timeout_s ?: QUERY_TIMEOUT_S) * NS_PER_S;
	const struct timespec limit = { .tv_sec = time(NULL) + (timeout_s ?: QUERY_TIMEOUT_S) };
	json_auto_t *reply = NULL;
	bool sent = false;

	if (a->connected && !pthread_mutex_timedlock(&a->mutex, &limit)) {
		limit_reply(a, command);
		sent = synchronize(a, deadline_ns);
		if (sent || !a->connected)
			a->silent_ns = 0;
		else if (!a->silent_ns)
			a->silent_ns = clock_boot_ns();
		sent = sent && send_command(a, command, json_incref(args));
		/* A command that has no reply still reports a refusal. */
		reply = sent ? receive(a, timeout_s ? deadline_ns : clock_boot_ns() + NS_PER_S / 2) : NULL;
		pthread_mutex_unlock(&a->mutex);
	}
	json_decref(args);
	if (!sent && !a->connected)
		return err_set(err, ERR_GONE,
			       "the guest agent is not running; install and start qemu-guest-agent in the guest");
	if (!sent || (timeout_s && !reply))
		return err_set(err, ERR_UNKNOWN_OUTCOME,
			       "the guest agent did not answer %s; check that the guest is responsive", command);
	if (json_object_get(reply, "error"))
		return err_set(err, ERR_CHILD, "guest agent command %s failed: %s", command,
			       js_string(json_object_get(reply, "error"), "desc") ?: "no reason given");
	if (result)
		*result = json_incref(json_object_get(reply, "return"));
	return 0;
}

int agent_thaw(struct guest_agent *a, struct err *err)
{
	const int r = a->thaw_pending ? agent_call(a, "guest-fsfreeze-thaw", NULL, SYNC_TIMEOUT_S, NULL, err) : 0;

	if (!r)
		a->thaw_pending = false;
	return r;
}

void sv_set_guest_clock(struct supervisor *s)
{
	struct err err;
	int r;

	if (s->syncs_clock && clock_boot_ns() - s->synced_ns > CLOCK_INTERVAL_S * NS_PER_S) {
		s->synced_ns = clock_boot_ns();
		s->clock_behind = true;
	}
	if ((s->keeps_clock && !s->syncs_clock) || !s->agent.connected || s->agent.thaw_pending ||
	    !atomic_exchange(&s->clock_behind, false))
		return;
	/* The time is read only once the agent answers. */
	r = agent_call(&s->agent, "guest-ping", NULL, QUERY_TIMEOUT_S, NULL, &err);
	if (r != -ETIMEDOUT)
		r = agent_call(&s->agent, "guest-set-time",
			       json_pack("{s:I}", "time", (json_int_t)clock_wall_us() * 1000), QUERY_TIMEOUT_S, NULL,
			       &err);
	/* The agent refuses that in a guest without hwclock. */
	if (r && err.cause == ERR_CHILD)
		r = agent_call(&s->agent, "guest-exec",
			       json_pack("{s:s, s:[s, s, o]}", "path", "/bin/date", "arg", "-u", "-s",
					 json_sprintf("@%llu", (unsigned long long)clock_wall_s())),
			       QUERY_TIMEOUT_S, NULL, &err);
	if (r == -ETIMEDOUT)
		s->clock_behind = true;
	else if (r)
		log_warn("hv", "the guest's clock may be behind: %s", err.msg);
}

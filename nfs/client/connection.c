/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * A connection has no thread.  Each caller sends its own requests, and one of those that wait, the leader, receives
 * for all.  The reconnect of libnfs stays off, because it repeats requests that the server may have executed.
 */
#include <fcntl.h>
#include <linux/tcp.h>
#include <netinet/in.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/queue.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/checked.h"
#include "common/clock.h"
#include "common/log.h"
#include "common/mem.h"
#include "nfs/client/procedures.h"

#define NFS_SERVICE 100003
#define MOUNT_SERVICE 100005
#define SERVICE_VERSION 3
#define MS 1000000ull
#define LOOK_MS 200
#define CONNECT_MS 5000
#define RECONNECT_MS 200
#define UNACKNOWLEDGED_MS 10000

struct nas_waiter {
	TAILQ_ENTRY(nas_waiter) link;
	pthread_cond_t woken;
	size_t pending;
	uint64_t sent_ns;
};

struct nas_connection {
	struct nas_endpoint to;
	struct nas_traffic traffic;
	int wake_fd;	       /* ends the leader's poll */
	pthread_mutex_t mutex; /* protects what follows */
	struct rpc_context *rpc;
	TAILQ_HEAD(, nas_waiter) waiters; /* the oldest first */
	bool has_leader, is_broken, is_connecting;
	pthread_cond_t connected;
	uint64_t retry_ns;
	char why[200]; /* the last failure */
};

static bool gives_up(const struct nas_connection *c)
{
	return c->to.gives_up && c->to.gives_up(c->to.ctx);
}

/* ---- connecting ---- */

struct attempt {
	bool is_over, succeeded;
	char why[160];
};

static void on_connect(struct rpc_context *rpc, int status, void *data, void *ctx)
{
	struct attempt *a = ctx;

	(void)rpc;
	if (a->is_over)
		return;
	a->is_over = true;
	a->succeeded = status == RPC_STATUS_SUCCESS;
	if (status == RPC_STATUS_ERROR && data)
		snprintf(a->why, sizeof(a->why), "%s", (const char *)data);
}

/* A closed connection discards what it has not sent, and frees its reserved port at once. */
static void set_options(int fd)
{
	(void)fcntl(fd, F_SETFD, FD_CLOEXEC);
	(void)setsockopt(fd, SOL_SOCKET, SO_LINGER, &(struct linger){ 1, 0 }, sizeof(struct linger));
	(void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){ 1 }, sizeof(int));
	(void)setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &(int){ UNACKNOWLEDGED_MS }, sizeof(int));
}

static int begin_attempt(const struct nas_endpoint *to, struct rpc_context *rpc, struct attempt *a)
{
	const int service = to->is_mount_service ? MOUNT_SERVICE : NFS_SERVICE;

	if (to->port)
		return rpc_connect_port_async(rpc, to->address, to->port, service, SERVICE_VERSION, on_connect, a);
	return rpc_connect_program_async(rpc, to->address, service, SERVICE_VERSION, on_connect, a);
}

static struct rpc_context *open_context(const struct nas_connection *c, struct attempt *a)
{
	const uint64_t deadline_ns = clock_boot_ns() + CONNECT_MS * MS;
	struct rpc_context *rpc = rpc_init_context();
	int r = rpc ? begin_attempt(&c->to, rpc, a) : -1;

	while (!r && !a->is_over && clock_boot_ns() < deadline_ns && !gives_up(c)) {
		struct pollfd p = { .fd = rpc_get_fd(rpc), .events = (short)rpc_which_events(rpc) };

		if (poll(&p, 1, LOOK_MS) > 0)
			r = rpc_service(rpc, p.revents);
	}
	if (!r && a->succeeded) {
		set_options(rpc_get_fd(rpc));
		return rpc;
	}
	if (!*a->why)
		snprintf(a->why, sizeof(a->why), "%s",
			 r && rpc && rpc_get_error(rpc) ? rpc_get_error(rpc) : "no answer");
	a->is_over = true;
	if (rpc)
		rpc_destroy_context(rpc);
	return NULL;
}

/* The mutex is held, except while this waits.  Those who come during an attempt share its result. */
static bool ensure_connected(struct nas_connection *c)
{
	struct attempt attempt = { 0 };
	struct rpc_context *rpc;

	while (c->is_connecting)
		pthread_cond_wait(&c->connected, &c->mutex);
	if (c->rpc || clock_boot_ns() < c->retry_ns)
		return c->rpc && !c->is_broken;
	c->is_connecting = true;
	pthread_mutex_unlock(&c->mutex);
	rpc = open_context(c, &attempt);
	pthread_mutex_lock(&c->mutex);
	c->rpc = rpc;
	c->traffic.connected = rpc;
	c->is_connecting = false;
	if (!rpc) {
		c->retry_ns = clock_boot_ns() + RECONNECT_MS * MS;
		snprintf(c->why, sizeof(c->why), "%s", attempt.why);
	}
	pthread_cond_broadcast(&c->connected);
	return rpc;
}

/* ---- requests; the mutex is held ---- */

void nas_traffic_add(struct nas_traffic *t, const struct nas_call *call)
{
	const uint64_t now = clock_boot_ns();

	if (call->result == NAS_LOST)
		return;
	t->answered_ns = now;
	if (call->procedure != NAS_READ && call->procedure != NAS_WRITE)
		return;
	t->requests++;
	t->wait_ns += now - call->sent_ns;
	*(call->procedure == NAS_READ ? &t->read_bytes : &t->written_bytes) += call->count;
}

static void finish(struct nas_call *call, int result)
{
	call->result = result;
	if (call->done) {
		call->done(call);
		return;
	}
	nas_traffic_add(&call->connection->traffic, call);
	if (!--call->waiter->pending)
		pthread_cond_signal(&call->waiter->woken);
}

static void on_answer(struct rpc_context *rpc, int status, void *data, void *ctx)
{
	struct nas_call *call = ctx;

	(void)rpc;
	if (status == RPC_STATUS_ERROR && data)
		snprintf(call->connection->why, sizeof(call->connection->why), "%s", (const char *)data);
	finish(call, status == RPC_STATUS_SUCCESS ? nas_decode(call, data) : NAS_LOST);
}

void nas_start(struct nas_connection *c, struct nas_call *call)
{
	call->connection = c;
	call->sent_ns = clock_boot_ns();
	if (nas_encode(c->rpc, call, on_answer))
		finish(call, -ENOMEM);
}

static void mark_broken(struct nas_connection *c, const char *why)
{
	c->is_broken = true;
	snprintf(c->why, sizeof(c->why), "%s", why);
}

static void service(struct nas_connection *c, int events)
{
	if (!c->is_broken && rpc_service(c->rpc, events) < 0)
		mark_broken(c, "the connection was closed");
}

/* This answers all pending calls.  Nobody may be polling the socket. */
static void disconnect(struct nas_connection *c)
{
	if (!c->traffic.losses++ || clock_boot_ns() - c->traffic.answered_ns < 2ull * c->to.timeout_ms * MS)
		log_warn("nfs", "lost a connection to %s: %s", c->to.address, c->why);
	rpc_destroy_context(c->rpc);
	c->rpc = NULL;
	c->is_broken = false;
	c->traffic.connected = false;
}

static void send_all(struct nas_connection *c, struct nas_waiter *w, struct nas_call *const *calls, size_t n)
{
	w->pending = n;
	for (size_t i = 0; i < n; i++) {
		calls[i]->waiter = w;
		nas_start(c, calls[i]);
	}
	service(c, POLLOUT);
	if (c->has_leader && (c->is_broken || rpc_which_events(c->rpc) & POLLOUT))
		(void)eventfd_write(c->wake_fd, 1);
	else if (c->is_broken)
		disconnect(c);
}

static bool is_overdue(const struct nas_connection *c)
{
	const struct nas_waiter *oldest = TAILQ_FIRST(&c->waiters);

	return oldest->pending && clock_boot_ns() - oldest->sent_ns > c->to.timeout_ms * MS;
}

/* One step of the leader. */
static void receive(struct nas_connection *c)
{
	struct pollfd p[] = { nas_pollfd(c), { .fd = c->wake_fd, .events = POLLIN } };
	eventfd_t ignored;
	bool abandons;

	c->has_leader = true;
	pthread_mutex_unlock(&c->mutex);
	abandons = !poll(p, 2, LOOK_MS) && gives_up(c);
	if (p[1].revents)
		(void)eventfd_read(c->wake_fd, &ignored);
	pthread_mutex_lock(&c->mutex);
	c->has_leader = false;
	if (p[0].revents)
		service(c, p[0].revents);
	if (!c->is_broken && (abandons || is_overdue(c)))
		mark_broken(c, "no answer");
	if (c->is_broken)
		disconnect(c);
}

static void call_next_leader(struct nas_connection *c)
{
	struct nas_waiter *w = TAILQ_FIRST(&c->waiters);

	while (w && !w->pending)
		w = TAILQ_NEXT(w, link);
	if (w && !c->has_leader)
		pthread_cond_signal(&w->woken);
}

void nas_call_many(struct nas_connection *c, struct nas_call *const *calls, size_t n)
{
	struct nas_waiter w = { .woken = PTHREAD_COND_INITIALIZER };

	for (size_t i = 0; i < n; i++) {
		calls[i]->result = NAS_UNSENT;
		calls[i]->found.len = calls[i]->attr.mode = calls[i]->count = 0;
	}
	pthread_mutex_lock(&c->mutex);
	if (ensure_connected(c)) {
		w.sent_ns = clock_boot_ns();
		TAILQ_INSERT_TAIL(&c->waiters, &w, link);
		send_all(c, &w, calls, n);
		while (w.pending) {
			if (c->has_leader)
				pthread_cond_wait(&w.woken, &c->mutex);
			else
				receive(c);
		}
		TAILQ_REMOVE(&c->waiters, &w, link);
		call_next_leader(c);
	}
	pthread_mutex_unlock(&c->mutex);
	pthread_cond_destroy(&w.woken);
}

int nas_call(struct nas_connection *c, struct nas_call *call)
{
	nas_call_many(c, &call, 1);
	return call->result;
}

int nas_explain(struct nas_connection *c, int result, const char *operation, struct err *err)
{
	static const enum err_cause causes[] = {
		[ENOENT] = ERR_NOT_FOUND,    [EEXIST] = ERR_EXISTS,   [ENOTDIR] = ERR_NOT_DIR, [EISDIR] = ERR_IS_DIR,
		[ENOTEMPTY] = ERR_NOT_EMPTY, [ENOSPC] = ERR_NO_SPACE, [ESTALE] = ERR_STALE,    [EROFS] = ERR_READ_ONLY,
	};
	const size_t errnum = (size_t)-result;

	if (errnum < ARRAY_LEN(causes) && causes[errnum])
		return err_set(err, causes[errnum], "%s: %s", operation, err_cause_text(causes[errnum]));
	if (result == -EPROTO)
		return err_set(err, ERR_IO, "%s: the server's answer breaks the rules of NFS 3", operation);
	if (!nas_is_transient(result))
		return err_sys(err, -result, "%s", operation);
	pthread_mutex_lock(&c->mutex);
	result = err_set(err, ERR_IO, "%s: the NFS server %s is not available (%s)", operation, c->to.address,
			 result == NAS_LATER ? "it is busy" : c->why);
	pthread_mutex_unlock(&c->mutex);
	return result;
}

/* ---- one thread alone ---- */

bool nas_connect(struct nas_connection *c)
{
	bool is_up;

	pthread_mutex_lock(&c->mutex);
	is_up = ensure_connected(c);
	pthread_mutex_unlock(&c->mutex);
	return is_up;
}

static void set_cork(struct nas_connection *c, int on)
{
	(void)setsockopt(rpc_get_fd(c->rpc), IPPROTO_TCP, TCP_CORK, &on, sizeof(on));
}

void nas_flush(struct nas_connection *c, bool many)
{
	if (many)
		set_cork(c, 1);
	service(c, POLLOUT);
	if (c->is_broken)
		disconnect(c);
	else if (many)
		set_cork(c, 0);
}

struct pollfd nas_pollfd(struct nas_connection *c)
{
	if (!c->rpc)
		return (struct pollfd){ .fd = -1 };
	return (struct pollfd){ .fd = rpc_get_fd(c->rpc), .events = (short)rpc_which_events(c->rpc) };
}

void nas_serve(struct nas_connection *c, int revents, const struct nas_call *oldest)
{
	if (oldest && (gives_up(c) || clock_boot_ns() - oldest->sent_ns > c->to.timeout_ms * MS))
		mark_broken(c, "no answer");
	if (revents)
		service(c, revents);
	if (c->is_broken)
		disconnect(c);
}

uint64_t nas_round_trip_ns(struct nas_connection *c)
{
	struct tcp_info info = { 0 };
	socklen_t len = sizeof(info);

	(void)getsockopt(rpc_get_fd(c->rpc), IPPROTO_TCP, TCP_INFO, &info, &len);
	return info.tcpi_min_rtt * 1000ull;
}

int nas_connection_wake_fd(const struct nas_connection *c)
{
	return c->wake_fd;
}

/* ---- its life ---- */

struct nas_connection *nas_connection_new(const struct nas_endpoint *to)
{
	struct nas_connection *c = mem_zalloc(sizeof(*c));

	if (!c)
		return NULL;
	c->to = *to;
	c->mutex = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
	c->connected = (pthread_cond_t)PTHREAD_COND_INITIALIZER;
	TAILQ_INIT(&c->waiters);
	c->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	if (c->wake_fd >= 0)
		return c;
	mem_free(c);
	return NULL;
}

void nas_connection_free(struct nas_connection *c)
{
	if (!c)
		return;
	if (c->rpc)
		rpc_destroy_context(c->rpc);
	close(c->wake_fd);
	mem_free(c);
}

struct nas_connection *nas_connection_like(const struct nas_connection *other)
{
	return nas_connection_new(&other->to);
}

struct nas_traffic *nas_connection_traffic(struct nas_connection *c)
{
	return &c->traffic;
}

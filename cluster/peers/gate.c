/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * lunette-peer, the unprivileged process that handles the TLS connections that arrive at the cluster's port.
 *
 * For each connection the daemon passes it the socket and a channel.  On the channel it sends the peer's fingerprint
 * and request.  It receives the reply, perhaps with a socket, and then relays between that and the peer.
 */
#include <signal.h>
#include <sys/resource.h>
#include <sys/socket.h>

#include "cluster/private.h"
#include "common/log.h"
#include "config.h"

#define MAX_FILES 8192u
#define MAX_MESSAGE_BYTES 65536u

/* ---- in the daemon ---- */

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static struct ctl_conn supply;
static pid_t gate_pid;

static int spawn_gate(struct err *err)
{
	MEM_AUTO char *program = proc_find_helper("lunette-peer", LUNETTE_LIBEXECDIR);
	char identity[PATH_MAX], empty[PATH_MAX];
	const char *const argv[] = { program ?: "lunette-peer", local_path(identity, "host.pem"),
				     path_format(empty, "%s/empty", cluster_state.env->state_dir), NULL };
	struct proc_params p = { .argv = argv, .own_group = true };
	int r = vm_make_private_dir(empty, err);

	if (r)
		return r;
	return vm_spawn_unprivileged(&p, STDIN_FILENO, "cannot accept other hosts", &supply, MAX_MESSAGE_BYTES,
				     &gate_pid, err);
}

/* The process sends nothing on this socket, so it is readable only at its end. */
static int keep_gate(struct err *err)
{
	if (gate_pid && fd_wait(supply.sock, 0))
		vm_end_unprivileged(&supply, &gate_pid);
	return gate_pid ? 0 : spawn_gate(err);
}

int gate_start(struct err *err)
{
	int r;

	pthread_mutex_lock(&mutex);
	r = keep_gate(err);
	pthread_mutex_unlock(&mutex);
	return r;
}

void gate_serve(int sock, gate_answer *answer)
{
	const struct timeval limit = { .tv_sec = 3 * GATE_TIMEOUT_MS / 1000 };
	json_auto_t *message = NULL, *reply = json_object();
	FD_AUTO int unwanted = -1, target = -1;
	struct ctl_conn channel;
	int ours = -1, theirs = -1, r;
	struct err err;

	pthread_mutex_lock(&mutex);
	r = keep_gate(&err);
	if (!r)
		r = fd_socketpair(&ours, &theirs, &err);
	if (!r && (ctl_send(&supply, reply, sock) || ctl_send(&supply, reply, theirs)))
		vm_end_unprivileged(&supply, &gate_pid);
	pthread_mutex_unlock(&mutex);
	fd_close(&theirs);
	close(sock);
	if (r) {
		log_warn("cluster", "%s", err.msg);
		return;
	}
	(void)setsockopt(ours, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof(limit));
	ctl_conn_init(&channel, ours, MAX_MESSAGE_BYTES);
	if (!ctl_recv(&channel, NULL, &message, &unwanted)) {
		r = answer(json_object_get(message, "request"), js_string(message, "fingerprint") ?: "", reply, &err);
		target = r > 0 ? r : -1;
		if (r < 0)
			js_str(reply, "error", err.msg);
		(void)ctl_send(&channel, reply, target);
	}
	ctl_conn_fini(&channel);
}

/* ---- in lunette-peer ---- */

struct visit {
	int sock;
	struct ctl_conn channel;
};

/* A request is a few strings and numbers.  Nothing else reaches the daemon. */
static json_t *plain_members(json_t *request)
{
	json_t *plain = json_object(), *value;
	const char *key;

	json_object_foreach(request, key, value)
		if (json_object_size(plain) < 16 && (json_is_string(value) || json_is_integer(value)))
			json_object_set(plain, key, value);
	return plain;
}

static void *serve_visit(void *visit)
{
	json_auto_t *request = NULL, *message = NULL, *reply = NULL;
	MEM_AUTO struct visit *v = visit;
	char fingerprint[DIGEST_TEXT];
	struct tls *t = NULL;
	int target = -1;

	if (!tls_open(v->sock, true, GATE_TIMEOUT_MS, &t, fingerprint, NULL)) {
		request = tls_receive(t);
		message = json_pack("{s:s, s:o}", "fingerprint", fingerprint, "request", plain_members(request));
		if (!ctl_send(&v->channel, message, -1) && !ctl_recv(&v->channel, NULL, &reply, &target))
			tls_send(t, reply);
	}
	ctl_conn_fini(&v->channel);
	if (target >= 0)
		(void)tls_relay(t, target, NULL);
	else
		tls_close(t);
	return NULL;
}

static bool accept_visit(struct ctl_conn *daemon)
{
	json_auto_t *first = NULL, *second = NULL;
	int sock = -1, channel = -1;
	struct visit *v;

	if (ctl_recv(daemon, NULL, &first, &sock) || ctl_recv(daemon, NULL, &second, &channel))
		return false;
	v = mem_alloc(sizeof(*v));
	if (v) {
		v->sock = sock;
		ctl_conn_init(&v->channel, channel, MAX_MESSAGE_BYTES);
	}
	if (!v || thread_start(serve_visit, v, NULL)) {
		fd_close(&sock);
		fd_close(&channel);
		mem_free(v);
	}
	return true;
}

int cluster_gate_main(int sock, const char *identity, const char *empty_dir, struct err *err)
{
	char fingerprint[DIGEST_TEXT];
	json_auto_t *ready = NULL;
	struct ctl_conn daemon;
	int r;

	signal(SIGPIPE, SIG_IGN);
	(void)setrlimit(RLIMIT_NOFILE, &(struct rlimit){ MAX_FILES, MAX_FILES });
	r = tls_load(identity, fingerprint, err);
	if (!r)
		r = vm_drop_privileges(empty_dir, err);
	ready = r ? ctl_error_reply(err) : json_object();
	ctl_conn_init(&daemon, sock, MAX_MESSAGE_BYTES);
	if (!ctl_send(&daemon, ready, -1))
		while (!r && accept_visit(&daemon))
			;
	ctl_conn_fini(&daemon);
	return r;
}

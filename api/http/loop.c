/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The libwebsockets event loop: TLS, HTTP headers and WebSocket frames.  It relays bytes between each connection and a
 * socket pair to the request's thread.
 *
 * A connection carries one request, because libwebsockets 4.1 cannot find the end of a chunked or pipelined one.
 */
#include <libwebsockets.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <string.h>
#include <sys/epoll.h>

#include "api/http/http.h"
#include "common/clock.h"
#include "common/number.h"

#define MAX_CONNECTIONS 256u
#define MAX_PER_ADDRESS 64u
#define MAX_HEADER_BYTES 8192u
#define HEADER_BUFFER (48u << 10) /* beyond this, the library closes the connection without a reply */
#define HEADER_TIMEOUT_S 20u
#define LINGER_S 2u

/* Sources of epoll events, after the indexes of connections.  CLIENT is added to an index. */
enum { LISTENER = MAX_CONNECTIONS, BROKER, CLIENT };

static struct connection {
	struct lws *wsi; /* NULL: the slot is free */
	char address[64];
	int fd;			 /* to the thread; 0 before it starts */
	struct request *upgrade; /* until the WebSocket is established */
	bool websocket, body_complete, body_relayed, chunked;
	uint64_t received;
	char *input; /* what the thread has not accepted yet */
	size_t input_size;
	uint64_t deadline_ns; /* 0 while waiting for the thread */
} connections[MAX_CONNECTIONS];

static struct lws_context *context;
static struct lws_vhost *vhost;
static int events, listener;
static bool stopping;
static _Atomic unsigned threads;

static int watch(int fd, uint32_t mask, uint32_t source)
{
	return epoll_ctl(events, EPOLL_CTL_ADD, fd, &(struct epoll_event){ mask, { .u32 = source } });
}

/* ---- requests ---- */

static void copy_headers(struct lws *wsi, struct request *q)
{
	static const struct {
		const char *name;
		enum lws_token_indexes token;
	} headers[] = {
		{ "authorization", WSI_TOKEN_HTTP_AUTHORIZATION },
		{ "content-length", WSI_TOKEN_HTTP_CONTENT_LENGTH },
		{ "content-range", WSI_TOKEN_HTTP_CONTENT_RANGE },
		{ "cookie", WSI_TOKEN_HTTP_COOKIE },
		{ "expect", WSI_TOKEN_HTTP_EXPECT },
		{ "host", WSI_TOKEN_HOST },
		{ "origin", WSI_TOKEN_ORIGIN },
		{ "range", WSI_TOKEN_HTTP_RANGE },
		{ "transfer-encoding", WSI_TOKEN_HTTP_TRANSFER_ENCODING },
		{ "user-agent", WSI_TOKEN_HTTP_USER_AGENT },
	};
	static const char *const custom[] = { "idempotency-key", "x-csrf-token", REST_SESSION };
	char text[HEADER_BUFFER], name[PATH_MAX];

	for (size_t i = 0; i < ARRAY_LEN(headers); i++)
		if (lws_hdr_copy(wsi, text, sizeof(text), headers[i].token) > 0)
			json_object_set_new(q->headers, headers[i].name, js_utf8(text));
	for (size_t i = 0; i < ARRAY_LEN(custom); i++) {
		path_format(name, "%s:", custom[i]);
		if (lws_hdr_custom_copy(wsi, text, sizeof(text), name, (int)strlen(name)) > 0)
			json_object_set_new(q->headers, custom[i], js_utf8(text));
	}
	for (int i = 0; lws_hdr_copy_fragment(wsi, text, sizeof(text), WSI_TOKEN_HTTP_URI_ARGS, i) > 0; i++) {
		char *value = text;

		(void)strsep(&value, "=");
		json_object_set_new(q->query, text, json_string(value));
	}
}

static struct request *new_request(struct connection *c)
{
	static const struct {
		const char *name;
		enum lws_token_indexes token;
	} methods[] = {
		{ "GET", WSI_TOKEN_GET_URI },	      { "HEAD", WSI_TOKEN_HEAD_URI },
		{ "POST", WSI_TOKEN_POST_URI },	      { "PUT", WSI_TOKEN_PUT_URI },
		{ "DELETE", WSI_TOKEN_DELETE_URI },   { "PATCH", WSI_TOKEN_PATCH_URI },
		{ "OPTIONS", WSI_TOKEN_OPTIONS_URI },
	};
	struct request *q = mem_zalloc(sizeof(*q));

	if (!q)
		return NULL;
	q->headers = json_object();
	q->query = json_object();
	q->client = client_open(c->address);
	for (size_t i = 0; i < ARRAY_LEN(methods) && !q->method; i++)
		/* An unescaped & or ; splits the path into fragments, which loses the character. */
		if (lws_hdr_copy(c->wsi, q->path, sizeof(q->path), methods[i].token) > 0 &&
		    !lws_hdr_fragment_length(c->wsi, methods[i].token, 1))
			q->method = methods[i].name;
	if (!q->method || !q->client || !q->headers) {
		request_free(q);
		return NULL;
	}
	copy_headers(c->wsi, q);
	return q;
}

static void *end_thread(struct request *q)
{
	request_free(q);
	threads--;
	return NULL;
}

static void *run_request(void *request)
{
	struct request *q = request;
	char rest[HTTP_BUFFER];

	route_request(q);
	/* Closing with unread input would reset the connection before the client has read the error. */
	for (const uint64_t until = clock_boot_ns() + LINGER_S * NS_PER_S;
	     (q->left || q->chunked) && clock_boot_ns() < until;)
		if (!fd_wait(q->fd, LINGER_S * 1000) || read(q->fd, rest, sizeof(rest)) <= 0)
			break;
	return end_thread(q);
}

static void *run_console(void *request)
{
	serve_console(request);
	return end_thread(request);
}

/* Takes over @q.  A thread can outlive its connection, so threads have their own limit. */
static int start_thread(struct connection *c, struct request *q, void *(*run)(void *request))
{
	const struct timeval idle = { .tv_sec = HTTP_IDLE_S };

	c->deadline_ns = 0;
	if (++threads <= MAX_CONNECTIONS && !c->fd && !fd_socketpair(&c->fd, &q->fd, NULL)) {
		setsockopt(q->fd, SOL_SOCKET, SO_RCVTIMEO, &idle, sizeof(idle));
		setsockopt(q->fd, SOL_SOCKET, SO_SNDTIMEO, &idle, sizeof(idle));
		q->in = fdopen(q->fd, "r");
		if (!q->in)
			close(q->fd);
		else if (!watch(c->fd, EPOLLIN | EPOLLOUT | EPOLLET, (uint32_t)(c - connections)) &&
			 !thread_start(run, q, NULL))
			return 0;
	}
	end_thread(q);
	return -1;
}

/* ---- relaying ---- */

static void set_receiving(struct connection *c, bool on)
{
	lws_rx_flow_control(c->wsi,
			    LWS_RXFLOW_REASON_USER_BOOL | LWS_RXFLOW_REASON_FLAG_PROCESS_NOW |
				    (on ? LWS_RXFLOW_REASON_APPLIES_ENABLE : LWS_RXFLOW_REASON_APPLIES_DISABLE));
}

static void flush_input(struct connection *c)
{
	if (c->input_size) {
		const ssize_t n = send(c->fd, c->input, c->input_size, MSG_DONTWAIT);
		const size_t taken = n >= 0 ? (size_t)n : errno == EAGAIN ? 0 : c->input_size;

		c->input_size -= taken;
		memmove(c->input, c->input + taken, c->input_size);
		set_receiving(c, !c->input_size);
	}
	/* Only once, because it causes another event. */
	if (!c->input_size && c->body_complete && !c->body_relayed)
		c->body_relayed = !shutdown(c->fd, SHUT_WR);
}

static int receive(struct connection *c, const void *data, size_t size)
{
	char *grown = c->input_size < HTTP_MAX_BODY ? mem_realloc(c->input, c->input_size + size) : NULL;

	if (!grown)
		return -1;
	c->input = grown;
	memcpy(c->input + c->input_size, data, size);
	c->input_size += size;
	flush_input(c);
	return 0;
}

static void want_to_send(struct connection *c)
{
	/* The library does not write HTTP while input is held back.  Another event follows. */
	if (c->input_size && !c->websocket)
		return;
	c->deadline_ns = c->deadline_ns ?: clock_boot_ns() + HTTP_IDLE_S * NS_PER_S;
	lws_callback_on_writable(c->wsi);
}

static int send_output(struct connection *c)
{
	static unsigned char buffer[LWS_PRE + HTTP_BUFFER];
	const ssize_t n = recv(c->fd, buffer + LWS_PRE, HTTP_BUFFER, MSG_DONTWAIT);

	if (n == 0 || (n < 0 && errno != EAGAIN)) {
		c->deadline_ns = clock_boot_ns() + LINGER_S * NS_PER_S;
		return -1;
	}
	c->deadline_ns = 0;
	if (n < 0)
		return 0;
	want_to_send(c);
	return lws_write(c->wsi, buffer + LWS_PRE, (size_t)n, c->websocket ? LWS_WRITE_BINARY : LWS_WRITE_HTTP) < 0 ? -1
														    : 0;
}

/* ---- connections ---- */

/* The library does not report the size of the headers, so the TLS records are counted. */
static void count_record(int sent, int version, int type, const void *data, size_t size, SSL *ssl, void *connection)
{
	const unsigned char *header = data;
	const unsigned overhead = 24; /* at most, with the ciphers in use */
	struct connection *c = connection;

	(void)version;
	if (!sent && type == SSL3_RT_HEADER && size == SSL3_RT_HEADER_LENGTH && SSL_is_init_finished(ssl))
		c->received += max_u64(header[3] * 256u + header[4], overhead) - overhead;
}

static void accept_connection(void)
{
	struct sockaddr_storage peer;
	socklen_t size = sizeof(peer);
	const int on = 1, fd = accept4(listener, (struct sockaddr *)&peer, &size, SOCK_NONBLOCK | SOCK_CLOEXEC);
	struct connection new = { .deadline_ns = clock_boot_ns() + HEADER_TIMEOUT_S * NS_PER_S }, *slot = NULL;
	unsigned same = 0;

	if (fd < 0)
		return;
	(void)getnameinfo((struct sockaddr *)&peer, size, new.address, sizeof(new.address), NULL, 0, NI_NUMERICHOST);
	for (struct connection *c = connections; c < connections + MAX_CONNECTIONS; c++) {
		same += c->wsi && strcmp(c->address, new.address) == 0;
		slot = c->wsi ? slot : c;
	}
	if (!slot || same >= MAX_PER_ADDRESS) {
		close(fd);
		return;
	}
	setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
	setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof(on));
	new.wsi = lws_adopt_socket_vhost(vhost, fd);
	*slot = new;
	if (!new.wsi)
		return;
	lws_set_opaque_user_data(new.wsi, slot);
	SSL_set_msg_callback(lws_get_ssl(new.wsi), count_record);
	SSL_set_msg_callback_arg(lws_get_ssl(new.wsi), slot);
}

static void disconnect(struct connection *c)
{
	c->deadline_ns = 1;
	lws_set_timeout(c->wsi, PENDING_TIMEOUT_USER_OK, LWS_TO_KILL_ASYNC);
}

static void handle_events(void)
{
	struct epoll_event ready[64];

	for (int i = epoll_wait(events, ready, ARRAY_LEN(ready), 0); i-- > 0;) {
		const uint32_t source = ready[i].data.u32;

		if (source == BROKER) {
			stopping = true;
		} else if (source == LISTENER) {
			accept_connection();
		} else if (source >= CLIENT) {
			disconnect(&connections[source - CLIENT]);
		} else if (connections[source].fd) {
			flush_input(&connections[source]);
			if (ready[i].events & EPOLLIN)
				want_to_send(&connections[source]);
		}
	}
}

/* Answers without a thread, and returns the value that closes the connection. */
static int refuse(struct connection *c, unsigned status, const char *reason)
{
	unsigned char text[LWS_PRE + 256];
	const int n = snprintf((char *)text + LWS_PRE, sizeof(text) - LWS_PRE,
			       "HTTP/1.1 %u %s\r\nContent-Length: 0\r\nConnection: close\r\n\r\n", status, reason);

	(void)lws_write(c->wsi, text + LWS_PRE, (size_t)n, LWS_WRITE_HTTP);
	return -1;
}

/* Closing at once would reset the connection before the client has read the reply. */
static int refuse_body(struct connection *c)
{
	fd_close(&c->fd);
	(void)refuse(c, 411, "Length Required");
	set_receiving(c, false);
	c->deadline_ns = clock_boot_ns() + LINGER_S * NS_PER_S;
	return 0;
}

static int begin_http(struct connection *c)
{
	struct request *q = new_request(c);
	uint64_t body;

	if (!q)
		return -1;
	c->chunked = js_string(q->headers, "transfer-encoding");
	body = c->chunked ? UINT64_MAX : (uint64_t)number_or(js_string(q->headers, "content-length"), 0);
	/* The last record can also hold the start of the body. */
	if (c->received > MAX_HEADER_BYTES + min_u64(body, SSL3_RT_MAX_PLAIN_LENGTH)) {
		request_free(q);
		return refuse(c, 431, "Request Header Fields Too Large");
	}
	/* After a request without a body, the library neither reads further input nor notices a disconnect. */
	if (!body && (js_string(q->headers, "content-length") || *q->method != 'P'))
		(void)watch(lws_get_socket_fd(c->wsi), EPOLLIN | EPOLLONESHOT, CLIENT + (uint32_t)(c - connections));
	return start_thread(c, q, run_request);
}

static int confirm_upgrade(struct connection *c, const char *protocol)
{
	unsigned status;

	if (c->upgrade || !(c->upgrade = new_request(c)))
		return -1;
	status = strcasecmp(protocol, "websocket") == 0 ? route_check_upgrade(c->upgrade) : 400;
	return status ? refuse(c, status, "Refused") : 0;
}

static int begin_websocket(struct connection *c)
{
	struct request *q = c->upgrade;

	c->upgrade = NULL;
	c->websocket = true;
	return start_thread(c, q, run_console);
}

static int callback(struct lws *wsi, enum lws_callback_reasons reason, void *user, void *in, size_t size)
{
	struct connection *c = wsi ? lws_get_opaque_user_data(wsi) : NULL;

	(void)user;
	if (reason == LWS_CALLBACK_RAW_RX_FILE)
		handle_events();
	if (!c)
		return 0;
	switch (reason) {
	case LWS_CALLBACK_HTTP:
		return begin_http(c);
	case LWS_CALLBACK_HTTP_CONFIRM_UPGRADE:
		return confirm_upgrade(c, in);
	case LWS_CALLBACK_ESTABLISHED:
		return begin_websocket(c);
	case LWS_CALLBACK_HTTP_BODY:
	case LWS_CALLBACK_RECEIVE:
		return size ? receive(c, in, size) : 0;
	case LWS_CALLBACK_HTTP_BODY_COMPLETION:
		if (c->body_complete) /* input beyond the body */
			return -1;
		if (c->chunked && c->received > HTTP_MAX_BODY) /* the library ends such a body after 100 MiB */
			return refuse_body(c);
		c->body_complete = true;
		flush_input(c);
		return 0;
	case LWS_CALLBACK_HTTP_WRITEABLE:
	case LWS_CALLBACK_SERVER_WRITEABLE:
		return c->fd ? send_output(c) : 0;
	case LWS_CALLBACK_RAW_ADOPT: /* CONNECT */
		return -1;
	case LWS_CALLBACK_WSI_DESTROY:
		fd_close(&c->fd);
		request_free(c->upgrade);
		mem_free(c->input);
		*c = (struct connection){ 0 };
		return 0;
	default:
		return 0;
	}
}

/* Replaces the library's timeouts, which would end long operations and transfers. */
static void check_deadlines(lws_sorted_usec_list_t *timer)
{
	for (struct connection *c = connections; c < connections + MAX_CONNECTIONS; c++) {
		if (c->wsi && c->deadline_ns && clock_boot_ns() > c->deadline_ns)
			disconnect(c);
		else if (c->fd)
			lws_set_timeout(c->wsi, PENDING_TIMEOUT_USER_OK, HTTP_IDLE_S);
	}
	lws_sul_schedule(context, 0, timer, check_deadlines, LWS_US_PER_SEC);
}

int loop_create(const struct api_server_params *p, struct err *err)
{
	static const struct lws_protocols protocols[] = {
		{ .name = "binary", .callback = callback, .rx_buffer_size = HTTP_BUFFER }, { 0 }
	};
	const struct lws_context_creation_info info = {
		.port = CONTEXT_PORT_NO_LISTEN_SERVER,
		.protocols = protocols,
		.options = LWS_SERVER_OPTION_DO_SSL_GLOBAL_INIT | LWS_SERVER_OPTION_EXPLICIT_VHOSTS |
			   LWS_SERVER_OPTION_DISABLE_OS_CA_CERTS,
		.ssl_cert_filepath = p->certificate,
		.ssl_private_key_filepath = p->key,
		.ssl_cipher_list = "ECDHE+AESGCM:ECDHE+CHACHA20", /* these need TLS 1.2 */
		.alpn = "http/1.1",
		.max_http_header_data = HEADER_BUFFER,
		.max_http_header_pool = MAX_CONNECTIONS,
		.pt_serv_buf_size = HTTP_BUFFER,
		.timeout_secs = HTTP_IDLE_S,
		.timeout_secs_ah_idle = 30 * 86400,
		.uid = (typeof(info.uid))-1, /* its type depends on the version */
		.gid = (typeof(info.gid))-1,
	};

	lws_set_log_level(0, NULL);
	context = lws_create_context(&info);
	vhost = context ? lws_create_vhost(context, &info) : NULL;
	if (!vhost)
		return err_set(err, ERR_INVALID, "%s and %s are not a matching PEM certificate and key", p->certificate,
			       p->key);
	listener = p->listener;
	events = epoll_create1(EPOLL_CLOEXEC);
	if (watch(listener, EPOLLIN, LISTENER) || watch(p->broker, EPOLLRDHUP, BROKER) ||
	    !lws_adopt_descriptor_vhost(vhost, LWS_ADOPT_RAW_FILE_DESC, (lws_sock_file_fd_type){ .filefd = events },
					protocols->name, NULL))
		return err_sys(err, errno, "cannot wait for connections");
	return 0;
}

void loop_run(void)
{
	static lws_sorted_usec_list_t timer;

	check_deadlines(&timer);
	while (!stopping && lws_service(context, 0) >= 0)
		;
}

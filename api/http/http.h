/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The unprivileged HTTPS server.  Each request has a thread that does blocking I/O on a socket to the TLS loop. */
#ifndef LUNETTE_API_HTTP_H
#define LUNETTE_API_HTTP_H

#include <stdio.h>

#include "api/api.h"

#define HTTP_MAX_BODY (1u << 20) /* except uploads */
#define HTTP_MAX_DEPTH 32u	 /* of JSON and XML */
#define HTTP_IDLE_S 60u
#define HTTP_BUFFER (64u << 10)
#define SOAP_COOKIE "vmware_soap_session"
#define REST_SESSION "vmware-api-session-id" /* a header, or a cookie */

/* ---- client.c: a channel to the broker ---- */

struct client {
	struct ctl_conn conn;
	char address[64];
	json_t *identity;		 /* "user", "role", and of a session "key" and "csrf"; NULL: anonymous */
	const struct progress *progress; /* may be NULL */
	const char *host;		 /* runs the operations; NULL: this one */
	int send_fd;			 /* goes with the next command; 0: none */
	struct err err;
};

void client_init(int broker);
struct client *client_open(const char *address);
void client_close(struct client *c);
/* These steal @args.  @result and @fd may be NULL. */
int client_command(struct client *c, const char *command, json_t *args, json_t **result, int *fd);
int client_call(struct client *c, const char *operation, json_t *args, json_t **result);
int client_login(struct client *c, const char *user, const char *password, bool once);
/* Opens a session.  @code may be NULL. */
int client_login_with_code(struct client *c, const char *user, const char *password, const char *code);
/* Returns the VM of a ticket for a @screen in the identity's "vm". */
int client_redeem(struct client *c, const char *ticket, bool screen);
int client_resume(struct client *c, const char *token);
bool client_session_exists(struct client *c, const char *key);

/* ---- request.c ---- */

struct request {
	const char *method;
	char path[PATH_MAX];
	json_t *headers, *query; /* header names are in lower case */
	struct client *client;
	int fd;
	FILE *in;
	uint64_t left; /* of the body, or of the current chunk */
	bool chunked, reading;
	char reply_headers[2048];
};

void request_free(struct request *q);
/* Checks how the body is framed.  Functions that fail set q->client->err. */
int request_begin(struct request *q);
/* Returns the length, 0 at the end of the body, or a negative errno. */
ssize_t request_read(struct request *q, void *buffer, size_t size);
/* Reads up to HTTP_MAX_BODY bytes; mem_free() them in any case. */
int request_body(struct request *q, char **body, size_t *size);
int request_json(struct request *q, json_t **object);
/* Returns @value, or NULL if there is no such cookie. */
char *request_cookie(const struct request *q, const char *name, char value[64]);
/* Returns the status of a download: 200, 206 or 416. */
int request_range(const struct request *q, uint64_t size, uint64_t *offset, uint64_t *length);
bool request_is_abandoned(const struct request *q);

void reply_header(struct request *q, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
/* @token NULL removes the cookie. */
void reply_cookie(struct request *q, const char *name, const char *token);
#define HTTP_CHUNKED UINT64_MAX
/* If @body is NULL, the caller writes it to q->fd; in chunks if @size is HTTP_CHUNKED.  These return 0. */
int reply(struct request *q, int status, const char *type, const void *body, uint64_t size);
int reply_json(struct request *q, int status, const json_t *value);
/* Sends q->client->err.  @status 0: as fits the error. */
int reply_error(struct request *q, int status);
bool write_all(int fd, const void *data, size_t size);

/* ---- routes.c.  A handler replies and returns 0, or returns an error for the router to send. ---- */

void route_request(struct request *q);
/* Checks the header "Authorization: Basic".  With @once, no session is opened. */
int route_basic_login(struct request *q, bool once);
/* Returns 0, or the status that refuses a WebSocket.  Does not wait for storage or PAM. */
unsigned route_check_upgrade(struct request *q);

/* assets.c */
void assets_load(void);
int serve_asset(struct request *q);

/* transfer.c */
int serve_download(struct request *q);
int serve_upload(struct request *q);
int serve_delete(struct request *q);
void serve_console(struct request *q);

/* loop.c */
int loop_create(const struct api_server_params *p, struct err *err);
void loop_run(void);

/* ../vim/service.c */
void vim_init(void);
int vim_serve_soap(struct request *q);
int vim_serve_versions(struct request *q);
/* ../vim/vcenter/rest.c: these exist only in vCenter mode. */
int vim_serve_rest(struct request *q);
int vim_serve_policies(struct request *q);
/* ../vim/wsdl.c */
int vim_serve_wsdl(struct request *q);
/* ../vim/: the URLs that methods hand out.  The last two have a secret that stands for the session. */
int vim_serve_screen(struct request *q);
int vim_serve_lease_file(struct request *q);
int vim_serve_guest_file(struct request *q);

#endif

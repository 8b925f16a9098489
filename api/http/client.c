/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The server's end of a channel to the broker. */
#include <pthread.h>
#include <string.h>

#include "api/http/http.h"

static struct ctl_conn supply;

void client_init(int broker)
{
	ctl_conn_init(&supply, broker, CTL_MAX_REQUEST);
}

struct client *client_open(const char *address)
{
	struct client *c = mem_zalloc(sizeof(*c));

	if (c)
		snprintf(c->address, sizeof(c->address), "%s", address);
	return c;
}

static bool connect_once(struct client *c)
{
	static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
	json_auto_t *message = NULL;
	int sock = -1;

	if (c->conn.max)
		return true;
	pthread_mutex_lock(&mutex);
	if (!ctl_recv(&supply, NULL, &message, &sock))
		(void)write_all(supply.sock, "", 1);
	pthread_mutex_unlock(&mutex);
	if (sock >= 0)
		ctl_conn_init(&c->conn, sock, CTL_MAX_REPLY);
	return sock >= 0;
}

void client_close(struct client *c)
{
	if (!c)
		return;
	if (c->conn.max)
		ctl_conn_fini(&c->conn);
	json_decref(c->identity);
	mem_free(c);
}

int client_command(struct client *c, const char *command, json_t *args, json_t **result, int *fd)
{
	json_auto_t *message =
		json_pack("{s:s, s:s, s:o*}", "execute", command, "address", c->address, "arguments", args);

	for (;;) {
		json_auto_t *answer = NULL;
		FD_AUTO int unwanted = -1;
		const json_t *data;
		const int send_fd = c->send_fd ?: -1;

		c->send_fd = 0;
		if (!connect_once(c) || ctl_send(&c->conn, message, send_fd) ||
		    ctl_recv(&c->conn, NULL, &answer, fd ?: &unwanted))
			return err_set(&c->err, ERR_PATH_LOST, "the host daemon is busy or stopping; try again");
		if (json_object_get(answer, "error"))
			return ctl_take_error(json_object_get(answer, "error"), &c->err);
		data = json_object_get(answer, "data");
		if (!data && result)
			*result = json_incref(json_object_get(answer, "return"));
		if (!data)
			return 0;
		json_object_clear(message);
		js_bool(message, "cancel",
			!progress_report(c->progress, "", js_number(data, "done"), js_number(data, "total"), ""));
	}
}

int client_call(struct client *c, const char *operation, json_t *args, json_t **result)
{
	return client_command(c, "call",
			      json_pack("{s:s, s:o*, s:b, s:s*}", "operation", operation, "arguments", args, "progress",
					!!c->progress, "host", c->host),
			      result, NULL);
}

static int identify(struct client *c, const char *command, json_t *args)
{
	json_decref(c->identity);
	c->identity = NULL;
	return client_command(c, command, args, &c->identity, NULL);
}

int client_login(struct client *c, const char *user, const char *password, bool once)
{
	return identify(c, "login", json_pack("{s:s, s:s, s:b}", "user", user, "password", password, "once", once));
}

int client_login_with_code(struct client *c, const char *user, const char *password, const char *code)
{
	return identify(c, "login", json_pack("{s:s, s:s, s:s*}", "user", user, "password", password, "code", code));
}

int client_redeem(struct client *c, const char *ticket, bool screen)
{
	return identify(c, "redeem", json_pack("{s:s*, s:b}", "ticket", ticket, "screen", screen));
}

int client_resume(struct client *c, const char *token)
{
	return identify(c, "resume", json_pack("{s:s}", "token", token));
}

bool client_session_exists(struct client *c, const char *key)
{
	json_auto_t *result = NULL;

	return !client_command(c, "session-exists", json_pack("{s:s*}", "key", key), &result, NULL) &&
	       js_flag(result, "exists");
}

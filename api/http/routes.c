/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The table of routes, authentication of requests, and the JSON API. */
#include <fnmatch.h>
#include <gnutls/gnutls.h>
#include <libwebsockets.h>
#include <string.h>

#include "api/http/http.h"
#include "api/vim/vcenter/automation.h"

#define CONSOLE_COOKIE "__Host-lunette"
#define VCENTER_REST "/@(rest|api/@(cis|content|vcenter|appliance))/*"

static int check_origin(struct request *q)
{
	char own[PATH_MAX];

	path_format(own, "https://%s", js_string(q->headers, "host") ?: "");
	if (strcasecmp(js_string(q->headers, "origin") ?: own, own) != 0)
		return err_set(&q->client->err, ERR_REFUSED, "requests from other web sites are refused");
	return 0;
}

static int resume_session(struct request *q)
{
	const char *authorization = js_string(q->headers, "authorization") ?: "",
		   *csrf = js_string(q->headers, "x-csrf-token") ?: "";
	char token[64];
	int r;

	if (strncasecmp(authorization, "Bearer ", 7) == 0)
		return client_resume(q->client, authorization + 7);
	if (!request_cookie(q, CONSOLE_COOKIE, token))
		return client_resume(q->client, request_cookie(q, SOAP_COOKIE, token));
	r = client_resume(q->client, token);
	if (r || strcmp(q->method, "GET") == 0 || strcmp(q->method, "HEAD") == 0)
		return r;
	if (strlen(csrf) != 32 || !js_string(q->client->identity, "csrf") ||
	    gnutls_memcmp(csrf, js_string(q->client->identity, "csrf"), 32))
		return err_set(&q->client->err, ERR_REFUSED,
			       "the X-CSRF-Token header is missing or wrong; reload the page");
	return 0;
}

int route_basic_login(struct request *q, bool once)
{
	const char *authorization = js_string(q->headers, "authorization") ?: "";
	char text[1024] = "", *password = text;

	if (strncasecmp(authorization, "Basic ", 6) != 0)
		return err_set(&q->client->err, ERR_ACCESS, "give a user name and a password");
	if (lws_b64_decode_string(authorization + 6, text, sizeof(text) - 1) < 0)
		*text = '\0';
	(void)strsep(&password, ":");
	return client_login(q->client, text, password, once);
}

static int authenticate(struct request *q)
{
	if (strncasecmp(js_string(q->headers, "authorization") ?: "", "Basic ", 6) == 0)
		return route_basic_login(q, true);
	return resume_session(q);
}

static int get_session(struct request *q)
{
	return reply_json(q, 200, q->client->identity);
}

static int log_in(struct request *q)
{
	json_auto_t *body = NULL;
	int r = request_json(q, &body);

	if (!r)
		r = client_login_with_code(q->client, js_string(body, "user"), js_string(body, "password"),
					   js_string(body, "code"));
	if (r)
		return r;
	reply_cookie(q, CONSOLE_COOKIE, js_string(q->client->identity, "token"));
	return get_session(q);
}

static int forward(struct request *q, int status, const char *command, json_t *args)
{
	json_auto_t *result = NULL;
	int r = client_command(q->client, command, args, &result, NULL);

	if (r)
		return r;
	return reply_json(q, status, result);
}

static int log_out(struct request *q)
{
	reply_cookie(q, CONSOLE_COOKIE, NULL);
	return forward(q, 200, "logout", NULL);
}

static int change_account(struct request *q)
{
	json_auto_t *args = NULL;
	const int r = request_json(q, &args);

	if (r)
		return r;
	js_str(args, "action", path_basename(q->path));
	return forward(q, 200, "account", json_incref(args));
}

static int list_operations(struct request *q)
{
	return forward(q, 200, "operations", NULL);
}

static int run_operation(struct request *q)
{
	const bool task = path_below(q->path, "/api/task");
	json_auto_t *args = NULL;
	int r = request_json(q, &args);

	if (r)
		return r;
	return forward(q, task ? 202 : 200, "call",
		       json_pack("{s:s, s:O, s:b, s:O*}", "operation", path_basename(q->path), "arguments", args,
				 "background", task, "key", json_object_get(q->headers, "idempotency-key")));
}

static int serve_metrics(struct request *q)
{
	json_auto_t *result = NULL;
	int r = client_call(q->client, "metrics", NULL, &result);
	const char *text = js_string(result, "text") ?: "";

	if (r)
		return r;
	return reply(q, 200, "text/plain; version=0.0.4; charset=utf-8", text, strlen(text));
}

/* The broker checks roles.  GET includes HEAD. */
static const struct route {
	const char *method, *pattern;
	enum { PUBLIC, PRIVATE, VCENTER_SESSION } access; /* the last is public, for vCenter's clients only */
	int (*serve)(struct request *q);
} routes[] = {
	{ "GET", "/", PUBLIC, serve_asset },
	{ "GET", "/ui*", PUBLIC, serve_asset },
	{ "POST", "/api/session", VCENTER_SESSION, vim_serve_rest },
	{ "GET", "/api/session", VCENTER_SESSION, vim_serve_rest },
	{ "DELETE", "/api/session", VCENTER_SESSION, vim_serve_rest },
	{ "POST", "/api/session", PUBLIC, log_in },
	{ "GET", "/api/session", PRIVATE, get_session },
	{ "DELETE", "/api/session", PRIVATE, log_out },
	{ "POST", "/api/account/*", PRIVATE, change_account },
	{ "GET", "/api/operations", PRIVATE, list_operations },
	{ "POST", "/api/call/*", PRIVATE, run_operation },
	{ "POST", "/api/task/*", PRIVATE, run_operation },
	{ "GET", "/api/download/*", PRIVATE, serve_download },
	{ "GET", "/metrics", PRIVATE, serve_metrics },
	{ "GET", "/folder/*", PRIVATE, serve_download },
	{ "PUT", "/folder/*", PRIVATE, serve_upload },
	{ "DELETE", "/folder/*", PRIVATE, serve_delete },
	{ "GET", "/screen", PRIVATE, vim_serve_screen },
	{ "GET", "/nfc/*", PUBLIC, vim_serve_lease_file },
	{ "POST", "/nfc/*", PUBLIC, vim_serve_lease_file },
	{ "PUT", "/nfc/*", PUBLIC, vim_serve_lease_file },
	{ "GET", "/guestFile", PUBLIC, vim_serve_guest_file },
	{ "PUT", "/guestFile", PUBLIC, vim_serve_guest_file },
	{ "GET", "/sdk/vimServiceVersions.xml", PUBLIC, vim_serve_versions },
	{ "GET", "/sdk/vimService.wsdl", PUBLIC, vim_serve_wsdl },
	{ "POST", "/sdk*", PUBLIC, vim_serve_soap }, /* checks the session for each method */
	{ "POST", "/pbm*", PUBLIC, vim_serve_policies },
	{ "GET", VCENTER_REST, PUBLIC, vim_serve_rest },
	{ "POST", VCENTER_REST, PUBLIC, vim_serve_rest },
	{ "DELETE", VCENTER_REST, PUBLIC, vim_serve_rest },
	{ "PATCH", VCENTER_REST, PUBLIC, vim_serve_rest },
	{ "POST", "/api", PUBLIC, vapi_serve_json_rpc },
};

static int dispatch(struct request *q)
{
	const char *method = strcmp(q->method, "HEAD") == 0 ? "GET" : q->method;
	char allowed[64] = "";
	int r;

	for (const struct route *route = routes; route < routes + ARRAY_LEN(routes); route++) {
		if (fnmatch(route->pattern, q->path, FNM_EXTMATCH) ||
		    (route->access == VCENTER_SESSION && !vapi_is_session_request(q)))
			continue;
		if (strcmp(route->method, method) == 0) {
			r = route->access == PRIVATE ? authenticate(q) : 0;
			if (r)
				return r;
			return route->serve(q);
		}
		strcat(strcat(allowed, ", "), route->method);
	}
	if (!*allowed)
		return err_set(&q->client->err, ERR_NOT_FOUND, "there is no such URL");
	err_set(&q->client->err, ERR_INVALID, "this URL does not take %s; use %s", q->method, allowed + 2);
	reply_header(q, "Allow: %s", allowed + 2);
	return reply_error(q, 405);
}

void route_request(struct request *q)
{
	int r = request_begin(q);

	if (!r)
		r = check_origin(q);
	if (!r)
		r = dispatch(q);
	/* No challenge for the console's requests: the browser would show its own login dialog. */
	if (r == -EACCES && !path_below(q->path, "/api") && !js_string(q->headers, "x-csrf-token"))
		reply_header(q, "WWW-Authenticate: Basic realm=\"Lunette\"");
	if (r)
		reply_error(q, 0);
}

/* Only the broker can tell which VM is meant. */
static bool may_open_console(struct client *c, const char *vm)
{
	if (js_flag(c->identity, "power_only"))
		return false;
	if (js_is(c->identity, "role", "operator") || json_object_get(c->identity, "grants"))
		return client_call(c, "status", json_pack("{s:s}", "vm", vm ?: ""), NULL) == 0;
	return js_is(c->identity, "role", "admin");
}

unsigned route_check_upgrade(struct request *q)
{
	/* A page of any site may use a ticket that it was given. */
	if (path_below(q->path, "/ticket"))
		return client_redeem(q->client, path_basename(q->path), true) ||
				       json_object_set(q->query, "vm", json_object_get(q->client->identity, "vm"))
			       ? 401
			       : 0;
	if (strcmp(q->path, "/api/screen") != 0 && strcmp(q->path, "/api/serial") != 0)
		return 404;
	if (check_origin(q))
		return 403;
	if (resume_session(q))
		return 401;
	return may_open_console(q->client, js_string(q->query, "vm")) ? 0 : 403;
}

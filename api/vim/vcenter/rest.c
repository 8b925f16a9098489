/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* vCenter's REST API: sessions, and the queries whose true answer is that there are no tags or content libraries. */
#include <fnmatch.h>
#include <string.h>

#include "api/vim/vim.h"
#include "common/clock.h"

#define PREFIX "/rest/com/vmware"
/* These match "METHOD PATH ACTION". */
#define COLLECTIONS "/@(cis/tagging/@(tag|category)|content/?(local-|subscribed-)library)"
#define EMPTY_LISTS          \
	"@(GET " COLLECTIONS \
	" |POST /content/library?(/item) find|POST /cis/tagging/tag-association list-attached-tags?(-on-objects))"
#define LOOKUPS "GET " COLLECTIONS "?(/item)?(/id:*) "

static int require_vcenter_mode(struct request *q)
{
	json_auto_t *settings = NULL;
	const int r = client_command(q->client, "api-settings", NULL, &settings, NULL);

	if (r || js_is(settings, "mode", "vcenter"))
		return r;
	return err_set(&q->client->err, ERR_NOT_FOUND, "there is no such URL without 'hv api set --mode vcenter'");
}

int vim_serve_policies(struct request *q)
{
	const int r = require_vcenter_mode(q);

	return r ? r : vim_serve_soap(q);
}

/* Steals @value. */
static int send_value(struct request *q, json_t *value)
{
	json_auto_t *body = json_pack("{s:o*}", "value", value);

	return reply_json(q, 200, body);
}

static int send_fault(struct request *q, int status, const char *type, const char *message)
{
	json_auto_t *body =
		json_pack("{s:s+, s:{s:[{s:s+, s:o, s:[]}]}}", "type", "com.vmware.vapi.std.errors.", type, "value",
			  "messages", "id", "lunette.", type, "default_message", js_utf8(message), "args");

	return reply_json(q, status, body);
}

static int log_in(struct request *q)
{
	const char *token;

	if (route_basic_login(q, false))
		return send_fault(q, 401, "unauthenticated", q->client->err.msg);
	token = js_string(q->client->identity, "token");
	reply_header(q, "Set-Cookie: " REST_SESSION "=%s; Path=/rest; HttpOnly; Secure; SameSite=Strict", token);
	return send_value(q, json_string(token));
}

static json_t *describe_session(const json_t *identity)
{
	json_auto_t *created = vim_time(js_number(identity, "login_time")), *now = vim_time(clock_wall_s());

	return json_pack("{s:s, s:s*, s:s}", "user", js_string(identity, "user"), "created_time", text_of(created),
			 "last_accessed_time", text_of(now));
}

static int answer(struct request *q, const char *call)
{
	int r;

	if (strcmp(call, "POST /cis/session get") == 0)
		return send_value(q, describe_session(q->client->identity));
	if (strcmp(call, "DELETE /cis/session ") == 0) {
		r = client_command(q->client, "logout", NULL, NULL, NULL);
		return r ? r : send_value(q, NULL);
	}
	if (!fnmatch(EMPTY_LISTS, call, FNM_EXTMATCH))
		return send_value(q, json_array());
	if (!fnmatch(LOOKUPS, call, FNM_EXTMATCH))
		return send_fault(q, 404, "not_found", "Lunette has no tags or content libraries");
	return send_fault(q, 400, "unsupported", "Lunette does not implement this part of the REST API");
}

int vim_serve_rest(struct request *q)
{
	MEM_AUTO char *body = NULL;
	char call[PATH_MAX], token[64];
	size_t size;
	int r = request_body(q, &body, &size);

	if (!r)
		r = require_vcenter_mode(q);
	if (r)
		return r;
	path_format(call, "%s %.256s %.64s", q->method, path_below(q->path, PREFIX) ?: "",
		    js_string(q->query, "~action") ?: "");
	if (strcmp(call, "POST /cis/session ") == 0)
		return log_in(q);
	if (client_resume(q->client, js_string(q->headers, REST_SESSION) ?: request_cookie(q, REST_SESSION, token)))
		return send_fault(q, 401, "unauthenticated", q->client->err.msg);
	return answer(q, call);
}

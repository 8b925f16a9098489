/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Serves the commands of one channel. */
#include <string.h>
#include <unistd.h>

#include "api/broker/broker.h"
#include "common/clock.h"

#define MAX_CHANNELS 384u
#define MAX_COMMAND_BYTES (2u << 20)
#define MAX_WAIT_S 60u
#define MAX_DETAIL_BYTES 8192u
#define PROGRESS_INTERVAL_NS 200000000u

static _Atomic unsigned channels;

/* The server answers each report.  An operation continues if the server has ended. */
static bool report(void *ctx, const char *what, uint64_t done, uint64_t total, const char *unit)
{
	json_auto_t *event = NULL, *answer = NULL;
	struct channel *c = ctx;
	FD_AUTO int fd = -1;

	if (clock_boot_ns() - c->reported_ns >= PROGRESS_INTERVAL_NS) {
		c->reported_ns = clock_boot_ns();
		event = ctl_progress_event(what, done, total, unit);
		if (!ctl_send(&c->conn, event, -1) && !ctl_recv(&c->conn, NULL, &answer, &fd))
			c->cancelled |= js_flag(answer, "cancel");
	}
	return !c->cancelled && (!c->task || hostd_task_report(c->task, what, done, total, unit));
}

struct vm_actor channel_actor(const struct channel *c)
{
	return vm_actor_named(js_string(c->identity, "user") ?: "", *c->address ? c->address : "unknown");
}

void audit(struct channel *c, const char *action, const json_t *args, const char *outcome)
{
	const struct vm_actor actor = channel_actor(c);
	json_auto_t *named = args ? vm_registry_name_arguments(hostd_env(c->h), args) : NULL;

	vm_audit(hostd_env(c->h), &actor, action, named, outcome);
}

/* Clients read these before they log in. */
static int cmd_api_settings(struct channel *c)
{
	api_settings_describe(hostd_env(c->h), c->result);
	return 0;
}

static int run_call(struct channel *c)
{
	const char *name = js_string(c->args, "operation") ?: "";
	const json_t *given = json_object_get(c->args, "arguments");
	json_auto_t *args = json_is_object(given) ? json_deep_copy(given) : json_object(), *result = NULL;
	const struct vm_op *op = vm_op_named(name);
	const bool changes = op && op->flags & VM_OP_CHANGES, background = js_flag(c->args, "background");
	const struct progress progress = { report, c };
	struct hostd_request request = { .actor = channel_actor(c),
					 .shown_args = given,
					 .host = js_string(c->args, "host") };
	int r;

	if (op && op->host == VM_HOST_NAMED)
		paths_use_host(c, js_string(given, "host"));
	r = policy_apply(c, name, args);
	if (!r && request.host)
		r = policy_check_remote(c, op, args);
	if (!r && op->flags & VM_OP_DOWNLOAD)
		r = err_set(&c->err, ERR_INVALID, "%s returns a file; use GET /api/download/%s", name, name);
	if (!r && background && op->secret && !(op->flags & VM_OP_LOCAL_SECRET))
		r = err_set(&c->err, ERR_INVALID,
			    "the result of %s is a secret, which a task does not keep; use /api/call", name);
	if (!r && background && !changes)
		r = err_set(&c->err, ERR_INVALID, "%s is a query and cannot be a task; use /api/call", name);
	if (r && changes)
		audit(c, name, given, c->err.msg);
	if (r)
		return r;
	if (background)
		args = json_pack("{s:s, s:o, s:O*}", "operation", name, "arguments", args, "shown", given);
	request.operation = background ? "task.start" : name;
	request.args = args;
	c->cancelled = false;
	r = hostd_run(c->h, &request, js_flag(c->args, "progress") ? &progress : NULL, &result, &c->err);
	json_object_update_new(c->result, json_incref(result));
	if (!r)
		policy_filter_result(c, op, args);
	return r;
}

/* A client that has had no answer repeats its request with the same key, and gets the task that has begun. */
static int cmd_call(struct channel *c)
{
	const char *key = js_flag(c->args, "background") ? js_string(c->args, "key") : NULL;
	int r;

	if (!key)
		return run_call(c);
	r = request_key_claim(c, key);
	if (r || json_object_size(c->result))
		return r;
	r = run_call(c);
	request_key_settle(c, key, r ? NULL : c->result);
	return r;
}

/* Waits until the inventory has news after the cursor "seen".  The server itself asks, for all its waiting clients. */
static int cmd_wait_change(struct channel *c)
{
	const uint64_t deadline_ns = clock_boot_ns() + MAX_WAIT_S * NS_PER_S;

	js_u64(c->result, "seen", vm_news_wait(hostd_env(c->h)->vms, js_number(c->args, "seen"), deadline_ns));
	return 0;
}

/* The news after "cursor", including that of every command that has ended. */
static int cmd_news(struct channel *c)
{
	const struct vm_env *env = hostd_env(c->h);
	struct vm_news news;

	vm_inventory_sync(env, false);
	news = vm_news_since(env->vms, js_number(c->args, "cursor"));
	js_u64(c->result, "cursor", news.cursor);
	js_u64(c->result, "topics", news.topics);
	json_object_set_new(c->result, "numbers", news.numbers);
	/* A waiting client keeps its channel for hours. */
	json_decref(c->datastores);
	c->datastores = NULL;
	return 0;
}

static json_t *details_of(const struct channel *c)
{
	json_t *details = json_object_get(c->args, "details");

	return json_dumpb(details, NULL, 0, JSON_COMPACT) <= MAX_DETAIL_BYTES ? details : NULL;
}

/* The record of a vSphere task, which outlasts a restart.  The operations of the channel are its steps. */
static int cmd_task_open(struct channel *c)
{
	int r = roles_check_method(c);

	if (!r && c->task)
		r = err_set(&c->err, ERR_BUSY, "the request already has a task");
	if (!r)
		r = hostd_task_open(c->h, js_string(c->identity, "user"), js_string(c->args, "method") ?: "",
				    js_string(c->args, "target"), js_string(c->args, "uid"), details_of(c), &c->task,
				    &c->err);
	if (!r)
		js_u64(c->result, "id", hostd_task_id(c->task));
	return r;
}

static int cmd_task_close(struct channel *c)
{
	const json_t *error = json_object_get(c->args, "error");
	struct err err;

	if (c->task)
		hostd_task_close(c->task, error && ctl_take_error(error, &err) ? &err : NULL, details_of(c));
	c->task = NULL;
	return 0;
}

static int run_command(struct channel *c, const char *name)
{
	static const struct {
		const char *name;
		enum { ANYONE, USER, AUDITED_USER, ADMIN } access;
		int (*run)(struct channel *c);
	} commands[] = {
		{ "login", ANYONE, cmd_login },
		{ "resume", ANYONE, cmd_resume },
		{ "redeem", ANYONE, cmd_redeem },
		{ "wait-change", ANYONE, cmd_wait_change },
		{ "api-settings", ANYONE, cmd_api_settings },
		{ "account", USER, cmd_account },
		{ "news", USER, cmd_news },
		{ "ticket", USER, cmd_ticket },
		{ "sessions", USER, cmd_sessions },
		{ "terminate", ADMIN, cmd_terminate },
		{ "logout", USER, cmd_logout },
		{ "session-exists", USER, cmd_session_exists },
		{ "operations", USER, cmd_operations },
		{ "call", USER, cmd_call },
		{ "task-open", USER, cmd_task_open },
		{ "task-close", USER, cmd_task_close },
		{ "authorize", AUDITED_USER, roles_check_method },
		{ "console", AUDITED_USER, cmd_console },
		{ "download-result", ADMIN, cmd_download_result },
		{ "download", ADMIN, cmd_download },
		{ "export-disk", ADMIN, cmd_export_disk },
		{ "upload", ADMIN, cmd_upload },
		{ "upload-commit", ADMIN, cmd_upload_commit },
	};
	size_t i = 0;
	int r;

	while (strcmp(commands[i].name, name) != 0)
		if (++i == ARRAY_LEN(commands))
			return err_set(&c->err, ERR_UNSUPPORTED, "unknown command");
	if (commands[i].access != ANYONE && !c->identity)
		return err_set(&c->err, ERR_ACCESS, "log in first");
	/* A waiting client keeps its channel for hours, while grants are removed and pools are renamed. */
	(void)users_apply_grants(hostd_env(c->h), c->identity);
	r = commands[i].access == ANYONE ? 0 : roles_check_command(c, name);
	if (r)
		return r;
	if (commands[i].access < AUDITED_USER)
		return commands[i].run(c);
	r = commands[i].access == ADMIN ? require_admin(c) : 0;
	if (!r)
		r = commands[i].run(c);
	audit(c, name, c->args, r ? c->err.msg : "ok");
	return r;
}

static int serve_command(struct channel *c)
{
	json_auto_t *message = NULL, *reply = NULL, *result = json_object();
	FD_AUTO int fd = -1;
	int r = ctl_recv(&c->conn, NULL, &message, &fd);

	if (r)
		return r;
	snprintf(c->address, sizeof(c->address), "%s", js_string(message, "address") ?: "");
	c->args = json_object_get(message, "arguments");
	c->result = result;
	c->request_fd = fd;
	c->reply_fd = -1;
	r = run_command(c, js_string(message, "execute") ?: "");
	paths_use_host(c, NULL);
	if (r)
		fd_close(&c->reply_fd);
	reply = r ? ctl_error_reply(&c->err) : json_pack("{s:O}", "return", result);
	r = ctl_send(&c->conn, reply, c->reply_fd);
	fd_close(&c->reply_fd);
	return r;
}

static void close_channel(struct channel *c)
{
	struct err err;

	err_set(&err, ERR_UNKNOWN_OUTCOME, "interrupted by a restart of the HTTPS server; check the result");
	if (c->task)
		hostd_task_close(c->task, &err, NULL);
	upload_discard(c);
	ctl_conn_fini(&c->conn);
	json_decref(c->identity);
	json_decref(c->datastores);
	json_decref(c->console);
	mem_free(c);
	channels--;
}

static void *serve(void *channel)
{
	while (!serve_command(channel))
		;
	close_channel(channel);
	return NULL;
}

void channel_start(struct hostd *h, int sock)
{
	struct channel *c = mem_zalloc(sizeof(*c));

	if (!c) {
		close(sock);
		return;
	}
	c->h = h;
	ctl_conn_init(&c->conn, sock, MAX_COMMAND_BYTES);
	if (++channels > MAX_CHANNELS || thread_start(serve, c, NULL))
		close_channel(c);
}

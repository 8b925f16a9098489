/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Runs each operation as a job, and recovers the tasks that the end of the daemon or the host has interrupted. */
#include <stdio.h>
#include <unistd.h>

#include "common/clock.h"
#include "hostd/private.h"

#define RECOVERY_BUSY_S 600u /* for a lock */
#define RECOVERY_PAUSE_S 2u

enum recording { RECORD_CHANGE, RECORD_ALWAYS, RECORD_NEVER };

struct follower {
	struct hostd_task *task;
	const struct progress *client;
};

static thread_local const struct hostd_task *current;

const char *hostd_user(void)
{
	return current ? current->actor.user : "local";
}

struct vm_actor hostd_actor(void)
{
	return current ? current->actor : vm_actor_named("local", NULL);
}

/* A step keeps the login name and the address of its task. */
static struct vm_actor actor_for(const char *user)
{
	return current && strcmp(user, current->actor.user) == 0 ? current->actor : vm_actor_named(user, NULL);
}

json_t *hostd_origin(const char *operation)
{
	json_t *origin;

	if (!current)
		return NULL;
	origin = json_pack("{s:s, s:s}", "user", current->actor.user, "login", current->actor.login);
	if (strcmp(current->op->name, operation) != 0)
		return origin;
	if (current->record)
		js_u64(origin, "task", hostd_task_id(current));
	json_object_set_new(origin, "vm_name", json_copy(current->vm_name));
	if (*current->host_uid)
		json_object_set_new(
			origin, "host",
			json_pack("{s:s, s:s}", "name", js_string(current->args, "host"), "uid", current->host_uid));
	return origin;
}

bool hostd_vm_was_named(void)
{
	return current && current->vm_name;
}

void hostd_take_origin(struct hostd_request *q, const json_t *origin)
{
	q->actor = vm_actor_named(js_string(origin, "user") ?: "cluster", NULL);
	if (js_string(origin, "login"))
		snprintf(q->actor.login, sizeof(q->actor.login), "%s", js_string(origin, "login"));
	q->parent = js_number(origin, "task");
	q->vm_name = js_string(origin, "vm_name");
	q->named_host = json_object_get(origin, "host");
}

/* The parts of a file transfer would push everything else out of the audit log. */
static bool is_continuation(const struct hostd_request *q)
{
	return strcmp(q->operation, "agent") == 0 &&
	       (js_is(q->args, "command", "guest-file-read") || js_is(q->args, "command", "guest-file-write") ||
		js_is(q->args, "command", "guest-exec-status"));
}

/* Of the daemon's own work, the internal steps are left out.  "task.start" is audited as the task that it starts. */
static bool is_audited(const struct hostd_request *q, const struct vm_op *op)
{
	if (!(op->flags & VM_OP_CHANGES) || q->routed || is_continuation(q) || strcmp(op->name, "task.start") == 0)
		return false;
	return *q->actor.address || op->summary || op->flags & VM_OP_API;
}

static bool is_check(const struct vm_op *op, const json_t *args)
{
	for (const struct vm_arg *arg = op->args; arg && arg->name; arg++)
		if (arg->flags & VM_ARG_CHECK && js_flag(args, arg->name))
			return true;
	return false;
}

static void audit_task(const struct hostd_task *t, const char *outcome)
{
	if (t->audited_args)
		vm_audit(&t->h->env, &t->actor, t->op->name, t->audited_args, outcome);
}

static void free_task(void *task)
{
	struct hostd_task *t = task;

	json_decref(t->args);
	json_decref(t->audited_args);
	json_decref(t->vm_name);
	json_decref(t->result);
	json_decref(t->record);
	mem_free(t);
}

static int dispatch(struct hostd_task *t, struct err *err)
{
	const struct progress progress = { hostd_task_report, t };
	const struct vm_env *env = &t->h->env;

	if (!env->cluster)
		return vm_op_run(env, t->op, t->args, &progress, &t->result, err);
	if (*t->host)
		return env->cluster->call(t->host, t->op->name, json_incref(t->args), &progress, &t->result, err);
	if (t->routed)
		return env->cluster->receive(env, t->op, t->args, &progress, &t->result, err);
	return env->cluster->route(env, t->op, t->args, &progress, &t->result, err);
}

/* The outcome of a task whose operation has returned a result. */
static int partial_failure(const struct hostd_task *t, struct err *err)
{
	json_t *failure = json_object_get(t->result, HOSTD_FAILURE);

	return failure ? ctl_take_error(failure, err) : 0;
}

static int run_task(void *task, struct err *err)
{
	struct hostd_task *t = task;
	int r, outcome;

	current = t;
	audit_task(t, "started");
	r = dispatch(t, err);
	outcome = r ? r : partial_failure(t, err);
	audit_task(t, outcome ? err->msg : "ok");
	if (t->record)
		task_log_end(t, outcome, err, NULL);
	current = NULL;
	return r;
}

static const char *target_of(const json_t *args)
{
	static const char *const names[] = { "vm", "name", "path", "host", "backup" };

	for (size_t i = 0; i < ARRAY_LEN(names); i++)
		if (js_string(args, names[i]))
			return js_string(args, names[i]);
	return NULL;
}

/* A record that is still running belongs to a task whose thread could not start. */
static void release_task(void *task)
{
	struct hostd_task *t = task;
	struct err err;

	if (js_is(t->record, "state", "running"))
		task_log_end(t, err_set(&err, ERR_BUSY, "cannot start a thread; try again"), &err, NULL);
	free_task(t);
}

/*
 * Replaces the name of the task's VM with its ID, so that each later step, other host and recovery means the same VM.
 * If another host has done that with a registry that was out of date, the user may have meant either VM.
 */
static int identify_vm(struct hostd_task *t, const char *sent_name, struct err *err)
{
	const struct vm_env *env = &t->h->env;
	const char *given = js_string(t->args, "vm");
	const bool is_path = given && strchr(given, '/');
	VM_REGISTRY_AUTO struct vm_registry *registry = NULL;
	const struct vm_registration *vm;

	if (!given || !vm_arg_named(t->op, "vm"))
		return 0;
	if (env->cluster && t->op->flags & VM_OP_CHANGES && !is_path)
		(void)env->cluster->catch_up();
	registry = vm_registry_get(env);
	vm = is_path ? vm_registry_at(registry, given) : vm_registry_find(registry, given);
	if (vm)
		snprintf(t->uid, sizeof(t->uid), "%s", vm->uid);
	if (!vm || is_path)
		return 0;
	if (sent_name && strcmp(vm->name, sent_name) != 0)
		return err_set(err, ERR_REFUSED, "the VM that was called %s is now %s; see 'hv list', and try again",
			       sent_name, vm->name);
	if (sent_name || strcmp(vm->uid, given) != 0)
		t->vm_name = json_string(vm->name);
	js_str(t->args, "vm", vm->uid);
	return 0;
}

/* Likewise for datastores.  The host that a request names resolves the names of its own ones. */
static void identify_datastores(struct hostd_task *t)
{
	const bool is_for_other_host = *t->host || (t->op->host == VM_HOST_NAMED && js_string(t->args, "host"));

	if (t->routed || !is_for_other_host)
		vm_datastores_identify_arguments(&t->h->env, t->op, t->args);
}

/* Operations get the present name of a host, whether the user or the sending host has given a name or an ID. */
static void identify_hosts(struct hostd_task *t, const struct hostd_request *q)
{
	json_auto_t *config = vm_hosts_config(&t->h->env);
	const char *given = js_string(t->args, "host");
	struct vm_host host;

	snprintf(t->host, sizeof(t->host), "%s", vm_host_find(config, q->host).name ?: q->host ?: "");
	if (str_equal(js_string(q->named_host, "name"), given))
		given = js_string(q->named_host, "uid");
	host = vm_host_find(config, given);
	if (!host.name)
		return;
	js_str(t->args, "host", host.name);
	strcpy(t->host_uid, host.uid);
}

/* Returns a copy of @args for a record, with the names of its VM and of its datastores. */
static json_t *name_subjects(const struct hostd_task *t, const json_t *args)
{
	json_t *named = vm_registry_name_arguments(&t->h->env, args);

	vm_datastores_name_arguments(&t->h->env, t->op, named);
	return named;
}

static int create_task(struct hostd *h, const struct hostd_request *q, enum recording recording,
		       struct hostd_task **out, struct err *err)
{
	const struct vm_op *op = vm_op_named(q->operation);
	struct hostd_task *t = op ? mem_alloc(sizeof(*t)) : NULL;
	int r;

	if (!t)
		return op ? err_set(err, ERR_NOMEM, "task")
			  : err_set(err, ERR_UNSUPPORTED, "the host daemon has no operation \"%s\"", q->operation);
	*t = (struct hostd_task){ .h = h,
				  .op = op,
				  .args = json_deep_copy(q->args),
				  .routed = q->routed,
				  .parent = q->parent,
				  .actor = q->actor };
	identify_hosts(t, q);
	r = identify_vm(t, q->vm_name, err);
	if (r) {
		free_task(t);
		return r;
	}
	identify_datastores(t);
	if (recording == RECORD_CHANGE && is_check(op, t->args))
		recording = RECORD_NEVER;
	if (recording != RECORD_NEVER && is_audited(q, op))
		t->audited_args = name_subjects(t, q->shown_args ?: q->args);
	if (recording == RECORD_ALWAYS ||
	    (recording == RECORD_CHANGE && (op->flags & (VM_OP_CHANGES | VM_OP_UNRECORDED)) == VM_OP_CHANGES)) {
		json_auto_t *named = name_subjects(t, t->args);

		if (!*t->uid && target_of(named) == js_string(named, "host"))
			strcpy(t->uid, t->host_uid);
		r = task_log_begin(t, op->name, target_of(named), named, NULL, err);
	}
	if (r)
		free_task(t);
	else
		*out = t;
	return r;
}

static void tick(void *ctx)
{
	const struct follower *f = ctx;

	task_log_forward(f->task, f->client);
}

static int run_request(struct hostd *h, const struct hostd_request *q, enum recording recording,
		       const struct progress *progress, json_t **result, struct err *err)
{
	struct follower f = { .client = progress };
	struct vm_job *job = NULL;
	int r = create_task(h, q, recording, &f.task, err);

	if (!r)
		r = vm_job_start(&h->env, run_task, release_task, f.task, &job, err);
	if (r)
		return r;
	r = vm_job_follow(job, f.task->op, tick, &f, err);
	if (!r && result)
		*result = json_incref(f.task->result);
	if (r && !vm_job_wait(job, 0)) {
		task_log_cancel(f.task);
		if (f.task->record)
			err_wrap(err, "task %llu is waiting", (unsigned long long)hostd_task_id(f.task));
	}
	vm_job_put(job);
	return r;
}

int hostd_run(struct hostd *h, const struct hostd_request *q, const struct progress *progress, json_t **result,
	      struct err *err)
{
	return run_request(h, q, RECORD_CHANGE, progress, result, err);
}

int hostd_retry(struct hostd *h, const struct hostd_request *q, struct err *err)
{
	const int r = run_request(h, q, RECORD_NEVER, NULL, NULL, err);
	struct hostd_task *t = NULL;

	if (!r)
		(void)create_task(h, q, RECORD_ALWAYS, &t, err);
	if (t) {
		audit_task(t, "ok");
		hostd_task_close(t, NULL, NULL);
	}
	return r;
}

int hostd_call(struct hostd *h, const char *user, const char *name, const json_t *args, const struct progress *progress,
	       json_t **result, struct err *err)
{
	const struct hostd_request request = { .actor = actor_for(user), .operation = name, .args = args };

	return hostd_run(h, &request, progress, result, err);
}

json_t *hostd_query(struct hostd *h, const char *name, json_t *args)
{
	json_auto_t *owned = args;
	json_t *result = NULL;

	(void)hostd_call(h, "host", name, owned, NULL, &result, NULL);
	return result;
}

static int op_start(struct vm_call *c)
{
	const struct hostd_request q = { .actor = actor_for(js_string(c->args, "user") ?: hostd_user()),
					 .operation = js_string(c->args, "operation"),
					 .args = json_object_get(c->args, "arguments"),
					 .shown_args = json_object_get(c->args, "shown") };
	struct hostd_task *t = NULL;
	const int r = create_task(hostd_of(c), &q, RECORD_ALWAYS, &t, c->err);

	if (r)
		return r;
	js_u64(c->result, "id", hostd_task_id(t));
	return vm_job_start(c->env, run_task, release_task, t, NULL, c->err);
}

/* ---- tasks of higher layers ---- */

int hostd_task_open(struct hostd *h, const char *user, const char *operation, const char *target, const char *uid,
		    json_t *details, struct hostd_task **task, struct err *err)
{
	struct hostd_task *t = mem_zalloc(sizeof(*t));
	int r;

	if (!t)
		return err_set(err, ERR_NOMEM, "task");
	t->h = h;
	t->actor = vm_actor_named(user, NULL);
	snprintf(t->uid, sizeof(t->uid), "%s", vm_uid_is_valid(uid) ? uid : "");
	r = task_log_begin(t, operation, target, NULL, details, err);
	if (r)
		free_task(t);
	else
		*task = t;
	return r;
}

void hostd_task_close(struct hostd_task *t, const struct err *err, json_t *details)
{
	task_log_end(t, err ? -err->errnum : 0, err, details);
	free_task(t);
}

/* ---- recovery ---- */

/* After a boot, datastores, other hosts and backup targets can take any time to appear. */
static bool is_missing(int r)
{
	return r == -ENODEV || r == -ENOLINK || r == -EHOSTDOWN;
}

static int try_recovery(struct hostd_task *t, struct err *err)
{
	uint64_t busy_s = 0;
	const struct progress progress = { hostd_task_report, t };
	const struct vm_env *env = &t->h->env;
	struct vm_call c = {
		.env = env, .op = t->op, .args = t->args, .result = t->result, .progress = &progress, .err = err
	};
	int r = err_set(err, ERR_GONE, "this host cannot read the cluster's configuration");

	for (; busy_s < RECOVERY_BUSY_S && progress_report(&progress, "recover", 0, 0, ""); sleep(RECOVERY_PAUSE_S)) {
		const uint64_t begun_ns = clock_boot_ns();

		if (env->cluster && !env->cluster->is_current())
			continue;
		r = t->op->recover(&c);
		if (r == -EBUSY || r == -ETIMEDOUT)
			busy_s += RECOVERY_PAUSE_S + (clock_boot_ns() - begun_ns) / NS_PER_S;
		else if (!is_missing(r))
			break;
	}
	return r;
}

static int recover_task(void *task, struct err *err)
{
	struct hostd_task *t = task;
	struct err cause = { 0 };
	int r = -EINTR;

	t->result = json_object();
	if (t->op && t->op->recover && t->args)
		r = try_recovery(t, &cause);
	if (r)
		r = err_set(err, ERR_UNKNOWN_OUTCOME, "interrupted by a restart of the host or its daemon; %s%s",
			    r == -EINTR ? "check the result, and repeat the command if necessary" : "",
			    r == -EINTR ? "" : cause.msg);
	else
		r = partial_failure(t, err);
	task_log_end(t, r, err, NULL);
	return r;
}

void tasks_recover(struct hostd_task *t)
{
	(void)vm_job_start(&t->h->env, recover_task, release_task, t, NULL, NULL);
}

static const struct vm_op operations[] = {
	{ .name = "task.start",
	  .args = VM_ARGS({ "operation", VM_ARG_TEXT, VM_ARG_REQUIRED, NULL, NULL },
			  { "arguments", VM_ARG_OBJECT, 0, NULL, NULL }, { "user", VM_ARG_TEXT, 0, NULL, NULL },
			  VM_ARG("shown", VM_ARG_OBJECT, 0)),
	  .flags = VM_OP_CHANGES | VM_OP_UNRECORDED,
	  .run = op_start },
};
VM_REGISTER(operations)

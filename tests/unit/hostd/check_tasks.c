/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Task records outlast the daemon, and interrupted tasks are recovered. */
#include "hostd/private.h"
#include "tests/unit/vmops/fixture.h"

static struct hostd *h;

static int op_succeed(struct vm_call *c)
{
	js_str(c->result, "token", "secret");
	js_str(c->result, "name", js_string(c->args, "name"));
	return 0;
}

static int op_die(struct vm_call *c)
{
	(void)c;
	_exit(0);
}

static int op_wait(struct vm_call *c)
{
	while (progress_report(c->progress, "wait", 0, 0, ""))
		usleep(1000);
	return err_set(c->err, ERR_INTERRUPTED, "cancelled");
}

#define NAME VM_ARGS(VM_ARG("name", VM_ARG_TEXT, 0))
static const struct vm_op operations[] = {
	{ .name = "test.succeed", .args = NAME, .flags = VM_OP_CHANGES, .secret = "token", .run = op_succeed },
	{ .name = "test.die", .args = NAME, .flags = VM_OP_CHANGES, .run = op_die },
	{ .name = "test.resume", .args = NAME, .flags = VM_OP_CHANGES, .run = op_die, .recover = op_succeed },
	{ .name = "test.wait", .args = NAME, .flags = VM_OP_CHANGES, .run = op_wait },
};
VM_REGISTER(operations)

static void start_daemon(void)
{
	static const char *const none[] = { NULL };

	assert_ok(hostd_create(&(struct hostd_params){ env, none }, &h, &err));
	task_log_recover(tasks_recover);
}

static int call(const char *operation, const char *text, json_t **result)
{
	json_auto_t *args = parse(text);

	return hostd_call(h, "tester", operation, args, NULL, result, &err);
}

/* Returns the record of the task 1 once it has ended. */
static json_t *first_task(void)
{
	json_auto_t *list = NULL;

	while (task_log_running())
		usleep(1000);
	assert_ok(call("task.list", "{'id': 1}", &list));
	return json_incref(json_array_get(json_object_get(list, "tasks"), 0));
}

static json_t *after_restart(const char *operation)
{
	const pid_t pid = fork();
	int status;

	if (!pid) {
		start_daemon();
		_exit(call(operation, "{'name': 'x'}", NULL) ? 1 : 0);
	}
	ck_assert(waitpid(pid, &status, 0) == pid && !status);
	start_daemon();
	return first_task();
}

START_TEST(a_record_is_kept_without_its_secret)
{
	json_auto_t *task = after_restart("test.succeed"), *next = NULL, *expected = parse("{'name': 'x'}");

	ck_assert(js_is(task, "state", "done") && js_is(task, "user", "tester") && js_is(task, "target", "x"));
	ck_assert(json_equal(json_object_get(task, "result"), expected));
	assert_ok(call("task.start", "{'operation': 'test.succeed', 'arguments': {'name': 'y'}}", &next));
	ck_assert_uint_eq(js_number(next, "id"), 2);
	json_decref(first_task());
}
END_TEST

START_TEST(an_interrupted_task_says_so)
{
	json_auto_t *task = after_restart("test.die");

	ck_assert(js_is(task, "state", "failed"));
	ck_assert(strstr(js_string(json_object_get(task, "error"), "desc"), "interrupted by a restart"));
}
END_TEST

START_TEST(an_interrupted_task_continues_with_its_arguments)
{
	json_auto_t *task = after_restart("test.resume");

	ck_assert(js_is(task, "state", "done") && js_is(json_object_get(task, "result"), "name", "x"));
}
END_TEST

START_TEST(a_task_can_be_cancelled)
{
	json_auto_t *task = NULL;

	start_daemon();
	assert_ok(call("task.start", "{'operation': 'test.wait'}", NULL));
	assert_ok(call("task.cancel", "{'id': 1}", NULL));
	ck_assert(js_is(task = first_task(), "state", "cancelled"));
	assert_error(call("task.cancel", "{'id': 1}", NULL), "no such task");
}
END_TEST

int main(void)
{
	Suite *s = suite_create("tasks");
	TCase *t = host_case(s, "tasks");

	tcase_add_test(t, a_record_is_kept_without_its_secret);
	tcase_add_test(t, an_interrupted_task_says_so);
	tcase_add_test(t, an_interrupted_task_continues_with_its_arguments);
	tcase_add_test(t, a_task_can_be_cancelled);
	return suite_run(s);
}

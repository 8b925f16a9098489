/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Lists and cancels the tasks of all hosts. */
#include "hostd/activity/activity.h"

static bool is_running(const json_t *task)
{
	return js_is(task, "state", "running");
}

/* Hosts can have used an ID twice before they formed a cluster.  The last one counts. */
static json_t *find_task(const json_t *tasks, uint64_t id)
{
	for (size_t i = json_array_size(tasks); id && i-- > 0;)
		if (js_number(json_array_get(tasks, i), "id") == id)
			return json_array_get(tasks, i);
	return NULL;
}

/* Replaces the running tasks of the hosts that do not answer. */
static void mark_orphans(const struct vm_call *c, json_t *tasks)
{
	json_auto_t *live = c->env->cluster ? c->env->cluster->reports() : NULL;
	char own[HOST_NAME_MAX + 1];
	struct err err;
	json_t *task;
	size_t i;

	if (!live || !c->env->cluster->identify(own, &(unsigned){ 0 }))
		vm_host_name(own);
	json_array_foreach(tasks, i, task) {
		const char *host = js_string(task, "host");

		if (!is_running(task) || !host || str_equal(host, own) || json_object_get(live, host))
			continue;
		err_set(&err, ERR_UNKNOWN_OUTCOME, "host %s does not answer, so the outcome is unknown", host);
		task = json_copy(task);
		json_object_update_new(task, ctl_error_reply(&err));
		js_str(task, "state", "unknown");
		json_array_set_new(tasks, i, task);
	}
}

static json_t *gather(const struct vm_call *c, uint64_t id, bool only_running)
{
	json_t *all = activity_merge(c, ACTIVITY_TASKS, task_log_select(id, only_running));

	mark_orphans(c, all);
	return all;
}

/* Returns a new reference, or NULL.  A task of this host comes first, and needs no other host. */
static json_t *look_up(const struct vm_call *c, uint64_t id)
{
	json_auto_t *local = json_pack("{s:b}", "local", true);
	json_auto_t *own = gather(&(struct vm_call){ .env = c->env, .args = local }, id, false);
	json_auto_t *known = NULL, *fresh = NULL;
	json_t *task = find_task(own, id);

	if (task && !activity_other_host(c))
		return json_incref(task);
	known = gather(c, id, false);
	task = find_task(known, id);
	if (task && !is_running(task))
		return json_incref(task);
	activity_refresh(c, js_string(task, "host"));
	fresh = gather(c, id, false);
	return json_incref(find_task(fresh, id));
}

/* An operation that was passed to another host is a task there too.  That one is shown only if it tells more. */
static bool repeats_parent(const json_t *tasks, const json_t *task)
{
	const json_t *parent = find_task(tasks, js_number(task, "parent"));

	return is_running(parent) || js_is(parent, "state", js_string(task, "state") ?: "");
}

static void prepend(json_t *list, const json_t *task)
{
	json_t *shown = json_deep_copy(task);

	if (!js_string(shown, "login"))
		json_object_set(shown, "login", json_object_get(shown, "user"));
	json_array_insert_new(list, 0, shown);
}

static int list_tasks(struct vm_call *c)
{
	const bool only_running = js_flag(c->args, "running");
	const uint64_t id = js_number(c->args, "id");
	json_t *list = js_arr(c->result, "tasks");
	json_auto_t *all = NULL;

	if (!id)
		activity_refresh(c, NULL);
	all = id ? json_pack("[o*]", look_up(c, id)) : gather(c, 0, only_running);
	for (size_t i = json_array_size(all); i-- > 0;) {
		const json_t *task = json_array_get(all, i);
		const bool has_room = !only_running && json_array_size(list) < ACTIVITY_KEPT_TASKS;

		if ((has_room || is_running(task)) && (id || !repeats_parent(all, task)))
			prepend(list, task);
	}
	return 0;
}

static int op_list(struct vm_call *c)
{
	return activity_list(c, list_tasks);
}

static int op_cancel(struct vm_call *c)
{
	const uint64_t id = js_number(c->args, "id");
	json_auto_t *task = NULL;

	if (task_log_cancel_id(id))
		return 0;
	task = activity_is_cluster_wide(c) ? look_up(c, id) : NULL;
	if (js_is(task, "state", "unknown"))
		return err_set(c->err, ERR_GONE, "cannot cancel the task: host %s does not answer",
			       js_string(task, "host"));
	if (!is_running(task))
		return err_set(c->err, ERR_NOT_FOUND, "no such task is running; see 'hv task list'");
	return vm_run_anywhere(c, c->op->name,
			       json_pack("{s:I, s:s}", "id", (json_int_t)id, "host", js_string(task, "host")), NULL);
}

static const struct vm_op operations[] = {
	{ .name = "task.list",
	  .summary = "list running and recent tasks",
	  .args = VM_ARGS({ "id", VM_ARG_NUMBER, VM_ARG_OPERAND, "ID", NULL },
			  { "running", VM_ARG_FLAG, 0, NULL, "only the running ones" }, ACTIVITY_ARGS),
	  .host = VM_HOST_CALLER,
	  .flags = VM_OP_API | VM_OP_OPERATOR,
	  .output = "tasks: ID=id STARTED (UTC)=started USER=login OPERATION=operation TARGET=target STATE=state "
		    "%=percent HOST=host ERROR=error.desc",
	  .run = op_list },
	{ .name = "task.cancel",
	  .summary = "cancel a task",
	  .args = VM_ARGS({ "id", VM_ARG_NUMBER, VM_ARG_MAIN, "ID", NULL },
			  { "host", VM_ARG_TEXT, 0, "HOST", "the task's host (default: found by the ID)" }),
	  .host = VM_HOST_NAMED,
	  .flags = VM_OP_CHANGES | VM_OP_UNRECORDED | VM_OP_API | VM_OP_OPERATOR,
	  .run = op_cancel },
};
VM_REGISTER(operations)

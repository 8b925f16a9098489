/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Runs the steps of a batch.  It adds no cost for a VM that grows with their number. */
#include <semaphore.h>

#include "common/clock.h"
#include "common/number.h"
#include "common/parallel.h"
#include "hostd/private.h"

#define MAX_STEPS 128u /* of all batches, so that they leave tasks for HA and for other commands */
#define HA_GROUP 256u  /* VMs whose protection is stored in one write */

static sem_t free_steps;

static void __attribute__((constructor)) create_steps(void)
{
	sem_init(&free_steps, 0, MAX_STEPS);
}

static bool goes_on(struct batch_task *b)
{
	if (!progress_report(b->c->progress, b->kind->operation, b->ended, json_array_size(b->rows), "VMs"))
		b->cancelled = true;
	return !b->cancelled;
}

static bool report_step(void *batch, const char *what, uint64_t done, uint64_t total, const char *unit)
{
	struct batch_task *b = batch;

	(void)what, (void)done, (void)total, (void)unit;
	return goes_on(b) || b->kind->flags & BATCH_FINISHES;
}

/* ---- one VM ---- */

static void set_state(json_t *row, const char *state, const char *note)
{
	js_str(row, "state", state);
	if (note)
		json_object_set_new(row, "note", js_utf8(note));
}

int batch_step_skip(struct batch_step *s, const char *why)
{
	set_state(s->row, "skipped", why);
	return 0;
}

bool batch_row_succeeded(const json_t *row)
{
	return js_is(row, "state", "done") || js_is(row, "state", "skipped") || js_is(row, "state", "requested");
}

static int admit(struct batch_step *s, const char *operation, json_t *args)
{
	const struct batch_task *b = s->batch;

	js_str(args, "vm", s->uid);
	return batch_admit(hostd_of(b->c), b->caller, &b->actor, operation, args, &s->err);
}

static int call(struct batch_step *s, const char *operation, const json_t *args, json_t **result)
{
	const struct hostd_request request = { .actor = s->batch->actor, .operation = operation, .args = args };
	const struct progress progress = { report_step, s->batch };

	return hostd_run(hostd_of(s->batch->c), &request, &progress, result, &s->err);
}

int batch_step_call(struct batch_step *s, const char *operation, json_t *args, json_t **result)
{
	json_auto_t *all = args ?: json_object();
	const int r = admit(s, operation, all);

	return r ? r : call(s, operation, all, result);
}

static bool is_at_destination(const struct batch_step *s, const json_t *args, const json_t *status)
{
	json_auto_t *config = vm_hosts_config(s->batch->c->env);

	return str_equal(s->batch->kind->operation, "migrate") &&
	       js_is(status, "host", vm_host_find(config, js_string(args, "host")).name ?: "");
}

/* If the VM's state cannot be read, the operation itself says why. */
static bool skips(struct batch_step *s, const json_t *args)
{
	const struct batch_kind *kind = s->batch->kind;
	json_auto_t *query = json_pack("{s:s}", "vm", s->uid), *status = NULL;
	char why[PATH_MAX] = "";

	if ((!kind->skipped_states && !(kind->flags & BATCH_NO_TEMPLATES)) || call(s, "status", query, &status))
		return false;
	if (kind->flags & BATCH_NO_TEMPLATES && js_flag(status, "template"))
		path_format(why, "it is a template");
	else if (kind->skipped_states & 1u << vm_state_of(status))
		path_format(why, "it is %s", js_string(status, "state"));
	else if (is_at_destination(s, args, status))
		path_format(why, "it is on that host");
	if (*why)
		batch_step_skip(s, why);
	return *why;
}

static int take_result(struct batch_step *s, json_t *result)
{
	const char *shown = s->batch->kind->shown;
	json_t *value = shown ? json_object_get(result, shown) : NULL, *finding;
	const char *warning = json_string_value(json_array_get(json_object_get(result, "warnings"), 0));
	size_t i;

	json_array_foreach(json_object_get(result, "checks"), i, finding)
		if (js_is(finding, "status", "error"))
			return err_set(&s->err, ERR_INVALID, "%s: %s", js_string(finding, "topic"),
				       js_string(finding, "detail"));
	if (value)
		json_object_set(s->row, shown, value);
	if (warning)
		js_bool(s->row, "warning", true);
	set_state(s->row, s->batch->kind->flags & BATCH_REQUEST ? "requested" : "done",
		  warning ?: json_string_value(value));
	return 0;
}

static void explain_snapshot_number(struct batch_step *s, const json_t *args)
{
	const char *name = js_string(args, "id");
	uint64_t number;

	if (name && number_parse(name, 1, UINT32_MAX, &number))
		err_wrap(&s->err, "each VM numbers its own snapshots, so %s is taken as a name, not as an ID", name);
}

int batch_step_run(struct batch_step *s, json_t *more)
{
	const char *operation = s->batch->kind->operation;
	json_auto_t *args = json_deep_copy(s->batch->arguments) ?: json_object(), *result = NULL;
	int r;

	r = admit(s, operation, args);
	json_object_update_new(args, more);
	if (r || skips(s, args))
		return r;
	r = call(s, operation, args, &result);
	if (r == -ENOENT)
		explain_snapshot_number(s, args);
	if (r == -EALREADY && str_equal(operation, "move"))
		return batch_step_skip(s, "it is on that datastore");
	return r ? r : take_result(s, result);
}

/* ---- all VMs ---- */

static const char *obstacle(struct batch_task *b)
{
	if (!goes_on(b))
		return "the task was cancelled";
	if (hostd_of(b->c)->stopping)
		return "the host daemon has stopped";
	if (b->deadline_ns && clock_boot_ns() > b->deadline_ns)
		return "the window has ended";
	return NULL;
}

/* Returns NULL once the step may begin. */
static const char *await_turn(struct batch_task *b)
{
	for (;;) {
		const char *why = obstacle(b);
		struct timespec deadline;

		clock_gettime(CLOCK_MONOTONIC, &deadline);
		deadline.tv_sec++;
		if (why || !sem_clockwait(&free_steps, CLOCK_MONOTONIC, &deadline))
			return why;
	}
}

static int run_row(void *batch, size_t i, struct err *unused)
{
	struct batch_task *b = batch;
	struct batch_step s = { .batch = b, .row = json_array_get(b->rows, i) };
	const char *why;
	int r;

	(void)unused;
	if (js_string(s.row, "state"))
		return 0;
	why = await_turn(b);
	if (why) {
		set_state(s.row, "not-begun", why);
		return 0;
	}
	s.uid = js_string(s.row, "uid");
	r = b->step ? b->step(&s) : batch_step_run(&s, NULL);
	sem_post(&free_steps);
	if (r)
		set_state(s.row, r == -EINTR ? "cancelled" : "failed", s.err.msg);
	if (vm_op_named(b->kind->operation)->flags & VM_OP_PRIVATE && js_is(s.row, "state", "failed"))
		js_bool(s.row, "private", true);
	b->ended++;
	return 0;
}

/* Each "ha.enable" rewrites the registry, so a group is tried in one write.  If it is refused, each VM has a step. */
static void protect_group(struct batch_task *b, size_t first)
{
	const bool enables = str_equal(b->kind->operation, "ha.enable");
	json_auto_t *spec = json_object(), *group = json_array();
	json_t *policies = js_obj(spec, "ha"), *row;
	struct batch_step s = { .batch = b };
	size_t i;

	for (i = first; i < min_u64(first + HA_GROUP, json_array_size(b->rows)); i++) {
		json_auto_t *args = json_deep_copy(b->arguments) ?: json_object();

		s.row = json_array_get(b->rows, i);
		s.uid = js_string(s.row, "uid");
		if (admit(&s, b->kind->operation, args)) {
			set_state(s.row, "failed", s.err.msg);
			continue;
		}
		json_object_set(policies, s.uid, enables ? args : json_null());
		json_array_append(group, s.row);
	}
	if (!json_array_size(group) || call(&s, "cluster.reconfigure", spec, NULL))
		return;
	json_array_foreach(group, i, row)
		set_state(row, "done", NULL);
	b->ended += json_array_size(group);
}

void batch_run(struct batch_task *b, json_t *rows)
{
	const size_t n = json_array_size(rows);

	b->actor = hostd_actor();
	b->rows = rows;
	b->ended = 0;
	for (size_t first = 0; b->kind->flags & BATCH_HA && first < n && !obstacle(b); first += HA_GROUP)
		protect_group(b, first);
	(void)parallel_for(n, b->parallel ?: b->kind->parallel, run_row, b, NULL);
}

void batch_conclude(struct vm_call *c, json_t *rows)
{
	const bool cancelled = !progress_report(c->progress, "end", 1, 1, "");
	json_t *row, *first = NULL;
	json_auto_t *reply = NULL;
	size_t i, errors = 0;
	struct err err;

	json_array_foreach(rows, i, row)
		if (!batch_row_succeeded(row) && !errors++)
			first = row;
	json_object_set(c->result, "vms", rows);
	js_u64(c->result, "errors", errors);
	if (!errors)
		return;
	err_set(&err, cancelled ? ERR_INTERRUPTED : ERR_CHILD, "not done for %zu of %zu VMs, such as %s%s%s", errors,
		json_array_size(rows), js_string(first, "name"), js_flag(first, "private") ? "" : ": ",
		js_flag(first, "private") ? "" : js_string(first, "note"));
	reply = ctl_error_reply(&err);
	json_object_set(c->result, HOSTD_FAILURE, json_object_get(reply, "error"));
}

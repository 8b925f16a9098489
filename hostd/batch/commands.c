/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The operations that run a batch, and that list its VMs. */
#include "common/clock.h"
#include "hostd/private.h"

#define MAX_WINDOW_MINUTES (7 * 24 * 60u)

static int op_list(struct vm_call *c)
{
	return batch_select_given(c, js_arr(c->result, "vms"));
}

/* A VM can be deleted only after its linked clones.  Returns whether another round may delete more. */
static bool reopen_refused(json_t *rows, size_t *done)
{
	const size_t before = *done;
	json_t *row;
	size_t i;

	*done = 0;
	json_array_foreach(rows, i, row)
		*done += js_is(row, "state", "done");
	if (*done == before)
		return false;
	json_array_foreach(rows, i, row) {
		if (!js_flag(row, "refused"))
			continue;
		json_object_del(row, "state");
		json_object_del(row, "note");
		json_object_del(row, "refused");
	}
	return true;
}

/* The batch's argument "victims" has the argument "only" of each VM, by its ID.  A VM that it lacks may lose nothing.
 */
static json_t *confirmation_of(const struct batch_step *s)
{
	const json_t *victims = json_object_get(s->batch->c->args, "victims");

	if (!victims)
		return NULL;
	return json_pack("{s:o}", "only", json_deep_copy(json_object_get(victims, s->uid)) ?: json_array());
}

static int delete_vm(struct batch_step *s)
{
	const int r = batch_step_run(s, confirmation_of(s));

	if (r && s->err.cause == ERR_REFUSED)
		js_bool(s->row, "refused", true);
	return r;
}

static void delete_all(struct batch_task *b, json_t *rows)
{
	size_t done = 0;

	b->step = delete_vm;
	do
		batch_run(b, rows);
	while (reopen_refused(rows, &done));
}

static int op_batch(struct vm_call *c)
{
	const uint64_t window = min_u64(js_number(c->args, "window"), MAX_WINDOW_MINUTES);
	const char *operation = js_string(c->args, "operation");
	struct batch_task b = { .c = c,
				.kind = batch_kind_named(operation),
				.arguments = json_object_get(c->args, "arguments"),
				.caller = json_object_get(c->args, "caller"),
				.parallel = (unsigned)js_number(c->args, "parallel"),
				.deadline_ns = window ? clock_boot_ns() + window * 60 * NS_PER_S : 0 };
	json_auto_t *rows = json_array();
	int r = batch_check(operation, b.arguments, js_number(c->args, "parallel"), c->err);

	if (r)
		return r;
	if (json_object_get(c->args, "victims") && !str_equal(operation, "delete"))
		return err_set(c->err, ERR_INVALID, "the argument \"victims\" applies only to the operation delete");
	if (batch_destroys(b.kind, b.arguments) && !batch_names_ids(c->args))
		return err_set(c->err, ERR_REFUSED,
			       "%s destroys data, so its VMs must be given by their IDs; list them with batch.list",
			       operation);
	r = batch_select_given(c, rows);
	if (r)
		return r;
	if (!json_array_size(rows))
		return err_set(c->err, ERR_NOT_FOUND, "the selection has no VM");
	js_str(c->result, "operation", operation);
	if (str_equal(operation, "delete"))
		delete_all(&b, rows);
	else
		batch_run(&b, rows);
	batch_conclude(c, rows);
	return 0;
}

static const struct vm_op operations[] = {
	{ .name = "batch",
	  .args = VM_ARGS(VM_ARG("operation", VM_ARG_TEXT, VM_ARG_REQUIRED), VM_ARG("arguments", VM_ARG_OBJECT, 0),
			  VM_ARG("victims", VM_ARG_OBJECT, 0), BATCH_SELECTION_ARGS, BATCH_PACE_ARGS, BATCH_CALLER_ARG),
	  .flags = VM_OP_CHANGES | VM_OP_API | VM_OP_OPERATOR | VM_OP_UNHURRIED,
	  .output = BATCH_OUTPUT,
	  .run = op_batch },
	{ .name = "batch.list",
	  .args = VM_ARGS(BATCH_SELECTION_ARGS, BATCH_CALLER_ARG),
	  .flags = VM_OP_API | VM_OP_OPERATOR,
	  .output = "vms: VM=name ID=uid",
	  .run = op_list },
};
VM_REGISTER(operations)

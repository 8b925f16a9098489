/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* DRS: plans and carries out migrations. */
#include "cluster/private.h"

#define MAX_MOVES 32u
#define MAX_FAILURES 8u /* in one run */
#define FAILURE_MEMORY_S 3600u

/* By .vmx: an object whose keys are the hosts that a migration to has failed lately. */
static json_t *failures;

static int op_plan(struct vm_call *c)
{
	json_auto_t *excluded = shared_get(&failures);
	json_t *moves = js_arr(c->result, "moves");
	MODEL_AUTO struct model m = { 0 };
	int r = model_load_fresh(&m, excluded, c->err);

	for (size_t i = 0; i < m.in.n_vms; i++)
		m.in.vms[i].compatible &= m.vms[i].preferred;
	m.in.max_moves = MAX_MOVES;
	if (!r)
		r = model_plan(&m, c->err);
	for (size_t i = 0; i < m.n_moves; i++) {
		json_auto_t *move = model_describe(&m, &m.moves[i]);

		if (js_string(move, "to"))
			json_array_append(moves, move);
		else if (json_object_get(excluded, js_string(move, "vmx")))
			vm_warn(c, "%s: %s; for up to an hour, DRS does not repeat a migration of it that has failed",
				js_string(move, "vm"), js_string(move, "reason"));
		else
			vm_warn(c, "%s: %s", js_string(move, "vm"), js_string(move, "reason"));
	}
	return r;
}

static void remember_failure(const json_t *move)
{
	json_auto_t *before = shared_get(&failures);
	json_t *after = json_deep_copy(before) ?: json_object();
	const char *vmx = js_string(move, "vmx");

	js_bool(json_object_get(after, vmx) ?: js_obj(after, vmx), js_string(move, "to"), true);
	shared_set(&failures, after);
}

struct outcome {
	struct vm_call *c;
	int r; /* of apply_plan() */
};

static void note_move(void *outcome, json_t *move, const struct err *failure)
{
	struct outcome *o = outcome;
	const bool cancelled = failure && failure->errnum == EINTR;

	if (failure && (cancelled || !o->r)) {
		*o->c->err = *failure;
		o->r = cancelled ? -EINTR : 1;
	}
	if (cancelled)
		return;
	hostd_event(cluster_state.hostd, failure ? "drs.failed" : "drs.moved", js_string(move, "vmx"), "%s to %s: %s",
		    failure ? "not moved" : "moved", js_string(move, "to"),
		    failure ? failure->msg : js_string(move, "reason"));
	if (failure)
		remember_failure(move);
	else
		json_array_append(json_object_get(o->c->result, "moves"), move);
}

/* Returns 1 if a move failed.  The plan ends there, because later moves may depend on it. */
static int apply_plan(struct vm_call *c)
{
	json_auto_t *plan = NULL;
	struct outcome outcome = { c, vm_run(c->env, "drs.plan", NULL, NULL, &plan, c->err) };
	json_t *moves = json_object_get(plan, "moves");

	json_object_set(c->result, "warnings", json_object_get(plan, "warnings"));
	placement_move_all(&(struct placement_moves){ moves, c->progress, true, note_move, &outcome });
	return outcome.r;
}

static int op_apply(struct vm_call *c)
{
	const json_t *done = js_arr(c->result, "moves");
	json_auto_t *member = NULL;
	struct err first = { 0 };
	int r = member_require(true, &member, c->err) ?: 1;

	for (unsigned n = 0; r > 0 && n < MAX_FAILURES && json_array_size(done) < MAX_MOVES; n++)
		if ((r = apply_plan(c)) > 0 && !n)
			first = *c->err;
	if (r >= 0 && first.cause) {
		*c->err = first;
		r = -first.errnum;
	}
	if (r && json_array_size(done))
		err_wrap(c->err, "%zu VMs were moved", json_array_size(done));
	return r;
}

void *drs_thread(void *unused)
{
	for (uint64_t tick = 1, waited = 0;; tick++, sleep(1)) {
		json_auto_t *member = shared_get(&cluster_state.member), *plan = NULL;
		const json_t *settings = config_part(member, "settings");

		if (tick % FAILURE_MEMORY_S == 0)
			shared_set(&failures, NULL);
		if (!coordinator_is_local() || !cluster_state.quorate || !js_is(settings, "drs", "automatic") ||
		    ++waited < js_number(settings, "drs_interval"))
			continue;
		waited = 0;
		if (!hostd_call(cluster_state.hostd, "drs", "drs.plan", NULL, NULL, &plan, NULL) &&
		    json_array_size(json_object_get(plan, "moves")))
			(void)hostd_call(cluster_state.hostd, "drs", "drs.apply", NULL, NULL, NULL, NULL);
	}
	return unused;
}

static const struct vm_op operations[] = {
	{ .name = "drs.plan",
	  .summary = "show the migrations that DRS recommends, and why",
	  .flags = VM_OP_API,
	  .run = op_plan },
	{ .name = "drs.apply",
	  .summary = "carry out the recommended migrations",
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_apply },
};
VM_REGISTER(operations)

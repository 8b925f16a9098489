/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Maintenance mode.  "maintenance" in the host's settings is "entering" or "on"; either keeps VMs from starting. */
#include <stdio.h>

#include "cluster/private.h"

#define SHUTDOWN_TIMEOUT_S 300u

struct host_evacuation {
	struct vm_call *c;
	bool for_shutdown;    /* only the protected VMs move */
	uint64_t deadline_ns; /* 0: none */
	json_t *tried;	      /* by .vmx: the hosts, each of which is tried once */
	json_t *reasons;      /* by .vmx: why it stays */
	_Atomic bool cancelled;
};

static pthread_mutex_t change_mutex = PTHREAD_MUTEX_INITIALIZER;

static int store_mode(struct vm_call *c, struct vm_host_settings *state)
{
	state->maintenance = js_string(c->args, "maintenance");
	return 0;
}

static int set_mode(const char *mode, struct err *err)
{
	json_auto_t *args = json_pack("{s:s*}", "maintenance", mode);

	return vm_host_settings_edit(&(struct vm_call){ .env = cluster_state.env, .args = args, .err = err },
				     store_mode);
}

void maintenance_recover(void)
{
	CODEC_AUTO struct vm_host_settings state = { 0 };

	if (!vm_host_settings_read(cluster_state.env, &state, NULL) && str_equal(state.maintenance, "entering") &&
	    !set_mode(NULL, NULL))
		hostd_event(cluster_state.hostd, "maintenance.interrupted", NULL,
			    "the daemon ended during an evacuation, so the host is back in service");
}

static bool report(void *ctx, const char *what, uint64_t done, uint64_t total, const char *unit)
{
	struct host_evacuation *e = ctx;

	e->cancelled |= !progress_report(e->c->progress, what, done, total, unit) ||
			(e->deadline_ns && clock_boot_ns() > e->deadline_ns);
	return !e->cancelled;
}

static void note_move(void *evacuation, json_t *move, const struct err *failure)
{
	const struct host_evacuation *e = evacuation;

	if (failure)
		json_object_set_new(e->reasons, js_string(move, "vmx"), js_utf8(failure->msg));
	else
		json_array_append(json_object_get(e->c->result, "moves"), move);
}

/* Returns 1 if a migration was tried. */
static int evacuation_round(struct host_evacuation *e)
{
	json_auto_t *moves = json_array();
	MODEL_AUTO struct model m = { 0 };
	const struct progress progress = { report, e };
	int r = model_load_fresh(&m, e->tried, e->c->err);

	if (r)
		return r;
	m.in.hosts[string_index(m.hosts, js_string(m.member, "host"))].evacuate = true;
	r = model_plan(&m, e->c->err);
	for (size_t i = 0; i < m.n_moves; i++) {
		json_auto_t *planned = model_describe(&m, &m.moves[i]);
		const char *vmx = js_string(planned, "vmx"), *to = js_string(planned, "to");

		if (!to && !json_object_get(e->reasons, vmx))
			json_object_set_new(e->reasons, vmx,
					    json_sprintf("%s cannot move: %s", js_string(planned, "vm"),
							 js_string(planned, "reason")));
		if (!to || (e->for_shutdown && !m.in.vms[m.moves[i].vm].is_protected))
			continue;
		js_bool(json_object_get(e->tried, vmx) ?: js_obj(e->tried, vmx), to, true);
		json_array_append(moves, planned);
	}
	placement_move_all(&(struct placement_moves){ moves, &progress, false, note_move, e });
	if (e->cancelled)
		return err_set(e->c->err, ERR_INTERRUPTED, "cancelled after %zu migrations",
			       json_array_size(json_object_get(e->c->result, "moves")));
	if (r)
		return r;
	return json_array_size(moves) > 0;
}

static int evacuate(struct host_evacuation *e)
{
	json_auto_t *member = shared_get(&cluster_state.member);
	int r = member != NULL;

	js_arr(e->c->result, "moves");
	while (r > 0)
		r = evacuation_round(e);
	return r;
}

static int check_empty(struct vm_call *c, const json_t *reasons)
{
	json_auto_t *running = vm_running(c->env);
	char text[ERR_MSG_MAX] = "", fallback[PATH_MAX];
	const char *vmx;
	json_t *status;

	json_object_foreach(running, vmx, status) {
		const char *reason = js_string(reasons, vmx)
					     ?: path_format(fallback, "%s cannot move to another host",
							    js_string(status, "name") ?: vmx);

		hostd_event(cluster_state.hostd, "maintenance.blocked", vmx, "%s", reason);
		snprintf(text + strlen(text), sizeof(text) - strlen(text), "%s%.500s", *text ? ". " : "", reason);
	}
	if (*text)
		return err_set(
			c->err, ERR_BUSY,
			"cannot enter maintenance mode until the remaining VMs (%zu) are stopped or can move: %s",
			json_object_size(running), text);
	return 0;
}

static int enter(struct vm_call *c)
{
	json_auto_t *tried = json_object(), *reasons = json_object();
	struct host_evacuation e = { .c = c, .tried = tried, .reasons = reasons };
	int r = set_mode("entering", c->err);

	if (!r)
		r = evacuate(&e);
	if (!r)
		r = check_empty(c, reasons);
	if (!r)
		r = set_mode("on", c->err);
	if (r)
		(void)set_mode(NULL, NULL);
	return r;
}

static int change_mode(struct vm_call *c, bool on)
{
	int r;

	if (pthread_mutex_trylock(&change_mutex))
		return err_set(c->err, ERR_BUSY,
			       "the host is entering maintenance mode; wait, or cancel that with 'hv task cancel'");
	if (on) {
		r = enter(c);
	} else {
		r = set_mode(NULL, c->err);
		if (!r)
			r = vm_host_set_shutdown(c->env, false, c->err);
	}
	pthread_mutex_unlock(&change_mutex);
	js_bool(c->result, "maintenance", on);
	return r;
}

static int op_enter(struct vm_call *c)
{
	return change_mode(c, true);
}

static int op_exit(struct vm_call *c)
{
	return change_mode(c, false);
}

static int op_prepare_shutdown(struct vm_call *c)
{
	const uint64_t timeout =
		json_object_get(c->args, "timeout") ? js_number(c->args, "timeout") : SHUTDOWN_TIMEOUT_S;
	json_auto_t *tried = json_object(), *reasons = json_object(), *running = NULL;
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	struct host_evacuation e = { c, true, clock_boot_ns() + timeout * NS_PER_S, tried, reasons, false };
	const int r = vm_host_set_shutdown(c->env, true, c->err) ?: evacuate(&e);

	running = vm_running(c->env);
	VM_REGISTRY_FOREACH(registry, vm)
		if (vm->ha && vm->shared && json_object_get(running, vm->vmx))
			vm_warn(c, "%s stays on this host: %s", vm->name,
				js_string(reasons, vm->vmx) ?: "the time is up");
	return r == -EINTR && clock_boot_ns() > e.deadline_ns ? 0 : r;
}

#define HOST VM_ARGS({ "host", VM_ARG_TEXT, VM_ARG_OPERAND, "HOST", NULL })

static const struct vm_op operations[] = {
	{ .name = "host.maintenance.enter",
	  .summary = "migrate all VMs away from a host and keep it empty",
	  .args = HOST,
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .host = VM_HOST_NAMED,
	  .run = op_enter },
	{ .name = "host.maintenance.exit",
	  .summary = "let a host run VMs again",
	  .args = HOST,
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .host = VM_HOST_NAMED,
	  .run = op_exit },
	{ .name = "host.prepare-shutdown",
	  .summary = "migrate the protected VMs away, and start no VM until the next boot",
	  .args = VM_ARGS({ "timeout", VM_ARG_NUMBER, 0, "SECONDS", "time for the migrations (default: 300)" }),
	  .flags = VM_OP_CHANGES,
	  .run = op_prepare_shutdown },
};
VM_REGISTER(operations)

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Shuts a site down, and starts what was running.  The document "site-power" has those VMs from before the first one
 * stops until each has started again, so both commands can be repeated.
 */
#include "cluster/private.h"

#define NO_AUTOSTART_ORDER UINT32_MAX
#define MAX_ROUNDS 3u /* for the VMs that start meanwhile */

/* A VM's entry has its "name", "host", "rank", the "autostart" settings, and once it is off, its last "run". */
struct site_power {
	struct vm_call *c;
	json_t *vms;  /* the entries by ID */
	json_t *rows; /* of the result */
	struct hv_lock *lock;
};

static void close_site(struct site_power *p)
{
	hv_lock_release(p->lock);
	json_decref(p->vms);
	json_decref(p->rows);
}
#define SITE_AUTO __attribute__((cleanup(close_site)))

/* A host that has lost the lock must not overwrite the list of a later command. */
static int store(json_t *document, void *site, struct err *err)
{
	const struct site_power *p = site;

	if (hv_lock_renew(p->lock, NULL))
		return err_set(err, ERR_GONE, "this host has lost the cluster's datastore; repeat the command");
	return json_object_set(document, "vms", p->vms) ? err_set(err, ERR_NOMEM, "the list of VMs") : 0;
}

static int save(struct site_power *p)
{
	return cluster_document_edit(CLUSTER_POWER_DOCUMENT, store, p, p->c->err);
}

static int load(struct site_power *p)
{
	json_auto_t *document = NULL;
	int r = cluster_try_lock("site-command", &p->lock, p->c->err);

	if (r == -EBUSY)
		return err_set(p->c->err, ERR_BUSY, "the site is being shut down or started; see 'hv task list'");
	if (!r)
		r = cluster_document_read(CLUSTER_POWER_DOCUMENT, &document, p->c->err);
	p->vms = json_incref(json_object_get(document, "vms")) ?: json_object();
	p->rows = json_array();
	return r;
}

/* The ID of the VM's last run, as a new string; NULL if it cannot be read. */
static json_t *last_run(struct batch_step *s)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(s->batch->c->env);
	const struct vm_registration *vm = vm_registry_by_uid(registry, s->uid);
	json_auto_t *args = json_pack("{s:s}", "vm", s->uid), *result = NULL;
	const struct hostd_request request = { .actor = s->batch->actor,
					       .operation = "peer.requirements",
					       .args = args,
					       .host = vm && vm->elsewhere ? vm->host : NULL };

	(void)hostd_run(cluster_state.hostd, &request, NULL, &result, &s->err);
	return json_incref(json_object_get(result, "run"));
}

/* ---- the order ---- */

/* Lower ranks start first: by the autostart order, and within that by the HA priority. */
static uint64_t rank_of(const json_t *autostart, const json_t *ha)
{
	const uint64_t order = autostart ? min_u64(js_number(autostart, "order"), UINT32_MAX) : NO_AUTOSTART_ORDER;
	unsigned priority = ha ? 1 : 3;

	if (js_is(ha, "priority", "high"))
		priority = 0;
	else if (js_is(ha, "priority", "low"))
		priority = 2;
	return order * 4 + priority;
}

/* Takes the VMs of the lowest or the highest rank out of @waiting, and returns their rows. */
static json_t *take_group(json_t *waiting, bool lowest)
{
	uint64_t rank = lowest ? UINT64_MAX : 0;
	json_t *rows = json_array(), *vm;
	const char *uid;
	void *next;

	json_object_foreach(waiting, uid, vm)
		rank = lowest ? min_u64(rank, js_number(vm, "rank")) : max_u64(rank, js_number(vm, "rank"));
	json_object_foreach_safe(waiting, next, uid, vm) {
		if (js_number(vm, "rank") != rank)
			continue;
		json_array_append_new(rows, json_pack("{s:s, s:s}", "uid", uid, "name", js_string(vm, "name") ?: uid));
		json_object_del(waiting, uid);
	}
	return rows;
}

/* Returns whether it has succeeded for all of @group. */
static bool run_group(struct site_power *p, const char *operation, int (*step)(struct batch_step *), json_t *group)
{
	struct batch_task b = { .c = p->c, .kind = batch_kind_named(operation), .step = step, .ctx = p };
	bool succeeded = true;

	batch_run(&b, group);
	json_array_extend(p->rows, group);
	for (size_t i = 0; i < json_array_size(group); i++)
		succeeded &= batch_row_succeeded(json_array_get(group, i));
	return succeeded;
}

/* ---- shutdown ---- */

static bool may_run(const json_t *row)
{
	const enum vm_state state = vm_state_of(row);

	return state == VM_STATE_ON || state == VM_STATE_PAUSED || state == VM_STATE_UNKNOWN;
}

/* Each host has its own autostart settings.  The keys of @found become the IDs of the VMs that have any. */
static int find_autostart(struct vm_call *c, json_t *found)
{
	json_auto_t *reports = cluster_member_reports();
	const char *host;
	json_t *report, *row;
	size_t i;

	json_object_foreach(reports, host, report) {
		json_auto_t *list = NULL;
		const int r = peer_call(host, "list", json_pack("{s:b}", "cached", true), NULL, &list, c->err);

		if (r)
			return r;
		json_array_foreach(json_object_get(list, "machines"), i, row)
			if (js_string(row, "uid") && !json_object_get(found, js_string(row, "uid")))
				json_object_set(found, js_string(row, "uid"), json_object_get(row, "autostart"));
	}
	return 0;
}

static int find_running(struct vm_call *c, json_t *running)
{
	json_auto_t *list = NULL, *elsewhere = json_object();
	int r = find_autostart(c, elsewhere);
	json_t *row;
	size_t i;

	if (!r)
		r = hostd_call(cluster_state.hostd, "host", "list", NULL, NULL, &list, c->err);
	json_array_foreach(json_object_get(list, "machines"), i, row) {
		const char *uid = js_string(row, "uid");
		json_t *autostart = json_object_get(row, "autostart") ?: json_object_get(elsewhere, uid), *vm;

		if (!may_run(row))
			continue;
		if (!uid)
			return err_set(c->err, ERR_REFUSED, "%s is running, but is not registered; stop or register it",
				       js_string(row, "vmx"));
		vm = js_obj(running, uid);
		json_object_set(vm, "name", json_object_get(row, "registered"));
		json_object_set(vm, "host", js_flag(list, "clustered") ? json_object_get(row, "host") : NULL);
		json_object_set(vm, "autostart", autostart);
		js_u64(vm, "rank", rank_of(autostart, json_object_get(row, "ha")));
	}
	return r;
}

static int stop_vm(struct batch_step *s)
{
	const struct site_power *p = s->batch->ctx;
	json_t *vm = json_object_get(p->vms, s->uid), *autostart = json_object_get(vm, "autostart");
	json_t *timeout = json_object_get(p->c->args, "timeout") ?: json_object_get(autostart, "stop_timeout");
	int r = batch_step_run(
		s, json_pack("{s:b, s:O*}", "hard", js_is(autostart, "stop", "poweroff"), "timeout", timeout));

	if (r && r != -EINTR && js_flag(p->c->args, "force")) {
		r = batch_step_run(s, json_pack("{s:b}", "hard", true));
		js_str(s->row, "note", "the power was cut, because the guest did not shut down");
	}
	if (!r)
		json_object_set_new(vm, "run", last_run(s));
	return r;
}

/* A group stays up while one that may need it is running. */
static bool stop_in_order(struct site_power *p, json_t *waiting)
{
	bool succeeded = true;

	while (json_object_size(waiting)) {
		json_auto_t *group = take_group(waiting, false);
		json_t *row;
		size_t i;

		if (succeeded) {
			succeeded = run_group(p, "stop", stop_vm, group);
			continue;
		}
		json_array_foreach(group, i, row) {
			js_str(row, "state", "not-begun");
			js_str(row, "note", "a VM that stops before it is still running");
			json_array_append(p->rows, row);
		}
	}
	return succeeded;
}

static int stop_vms(struct site_power *p)
{
	for (unsigned round = 0;; round++) {
		json_auto_t *running = json_object();
		int r = find_running(p->c, running);
		bool succeeded;

		if (r || !json_object_size(running))
			return r;
		if (round == MAX_ROUNDS)
			return err_set(p->c->err, ERR_BUSY, "VMs keep starting; see 'hv task list', and try again");
		json_object_update(p->vms, running);
		r = save(p);
		if (r)
			return r;
		succeeded = stop_in_order(p, running);
		r = save(p);
		if (r || !succeeded)
			return r;
	}
}

static int check_idle(struct vm_call *c)
{
	json_auto_t *list = hostd_query(cluster_state.hostd, "task.list", json_pack("{s:b}", "running", true));
	json_t *task;
	size_t i;

	json_array_foreach(json_object_get(list, "tasks"), i, task)
		if (!js_is(task, "operation", c->op->name))
			return err_set(c->err, ERR_BUSY,
				       "task %llu (%s) is running; wait for it, cancel it, or give --force",
				       (unsigned long long)js_number(task, "id"), js_string(task, "operation"));
	return 0;
}

/* This host goes last.  It stays on if another one does, so that the command can be repeated. */
static int power_off_hosts(struct vm_call *c)
{
	json_auto_t *reports = cluster_member_reports();
	const char *host;
	json_t *report;

	json_object_foreach(reports, host, report) {
		json_auto_t *args = json_pack("{s:s}", "host", host);
		const int r = is_local_host(host) ? 0
						  : hostd_call(cluster_state.hostd, hostd_user(), "host.shutdown", args,
							       NULL, NULL, c->err);

		if (r) {
			err_wrap(c->err, "the VMs are off, but host %s is not", host);
			return r;
		}
	}
	return hostd_call(cluster_state.hostd, hostd_user(), "host.shutdown", NULL, NULL, NULL, c->err);
}

/* The lock also keeps a start of the site from emptying the list while the hosts are told to power off. */
static int op_shutdown(struct vm_call *c)
{
	SITE_AUTO struct site_power p = { .c = c };
	int r = load(&p);

	if (!r && json_object_get(c->args, "timeout") && !js_number(c->args, "timeout"))
		r = err_set(c->err, ERR_RANGE, "the timeout must be at least 1 second");
	if (!r && !js_flag(c->args, "force"))
		r = check_idle(c);
	if (!r)
		r = stop_vms(&p);
	if (r)
		return r;
	batch_conclude(c, p.rows);
	if (js_number(c->result, "errors") || js_flag(c->args, "vms_only"))
		return 0;
	if (!progress_report(c->progress, "power off the hosts", 0, 0, ""))
		return err_set(c->err, ERR_INTERRUPTED, "cancelled: the VMs are off, and the hosts stay on");
	return power_off_hosts(c);
}

/* ---- start ---- */

static int skip_if_started(struct batch_step *s)
{
	const struct site_power *p = s->batch->ctx;
	const json_t *vm = json_object_get(p->vms, s->uid);
	json_auto_t *run = js_string(vm, "run") ? last_run(s) : NULL;

	if (run && !json_equal(run, json_object_get(vm, "run")))
		return batch_step_skip(s, "it has been started since the shutdown");
	return 0;
}

/* A start that fails or is interrupted can also give a VM a new run, which must not pass for a start by hand. */
static void prepare_group(struct site_power *p, json_t *group)
{
	struct batch_task b = { .c = p->c, .kind = batch_kind_named("start"), .step = skip_if_started, .ctx = p };
	json_t *row;
	size_t i;

	batch_run(&b, group);
	json_array_foreach(group, i, row)
		if (!js_string(row, "state"))
			json_object_del(json_object_get(p->vms, js_string(row, "uid")), "run");
	(void)save(p); /* the VMs start in any case, and the last write warns */
}

static int start_vm(struct batch_step *s)
{
	const struct site_power *p = s->batch->ctx;
	const json_t *vm = json_object_get(p->vms, s->uid);
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(p->c->env);
	int r;

	if (registry && !vm_registry_by_uid(registry, s->uid))
		return batch_step_skip(s, "it is no longer registered");
	r = batch_step_run(s, json_pack("{s:s*}", "host", js_string(vm, "host")));
	/* Its former host may be down or full. */
	return r && r != -EINTR && js_string(vm, "host") ? batch_step_run(s, NULL) : r;
}

/* Forgets the VMs of @group that need no further start, and returns the longest delay of those that it has started. */
static uint64_t settle_group(struct site_power *p, const json_t *group)
{
	uint64_t delay_s = 0;
	json_t *row;
	size_t i;

	json_array_foreach(group, i, row) {
		const json_t *vm = json_object_get(p->vms, js_string(row, "uid"));

		if (js_is(row, "state", "done"))
			delay_s = max_u64(delay_s, js_number(json_object_get(vm, "autostart"), "delay"));
		if (batch_row_succeeded(row))
			json_object_del(p->vms, js_string(row, "uid"));
	}
	return delay_s;
}

/* As with autostart, a VM that fails does not keep the later ones from starting. */
static int op_start(struct vm_call *c)
{
	SITE_AUTO struct site_power p = { .c = c };
	json_auto_t *waiting = NULL;
	const int r = load(&p);

	if (r)
		return r;
	if (!json_object_size(p.vms))
		vm_warn(c, "no VM is left to start from a shutdown of the site");
	waiting = json_copy(p.vms);
	while (json_object_size(waiting)) {
		json_auto_t *group = take_group(waiting, true);
		uint64_t delay_s;

		prepare_group(&p, group);
		(void)run_group(&p, "start", start_vm, group);
		delay_s = settle_group(&p, group);
		for (uint64_t waited = 0; json_object_size(waiting) && waited < delay_s; waited++)
			if (progress_report(c->progress, "wait for the guests", waited, delay_s, "s"))
				sleep(1);
	}
	if (save(&p))
		vm_warn(c, "the starts were not recorded: %s", c->err->msg);
	batch_conclude(c, p.rows);
	return 0;
}

static const struct vm_op operations[] = {
	{ .name = "site.shutdown",
	  .summary = "shut down all VMs in order, and then all hosts",
	  .args = VM_ARGS({ "vms_only", VM_ARG_FLAG, 0, NULL, "leave the hosts on" },
			  { "timeout", VM_ARG_NUMBER, 0, "SECONDS",
			    "time for each guest (default: that of its autostart, or 180)" },
			  { "force", VM_ARG_FLAG, 0, NULL,
			    "power off a guest that does not shut down, and ignore running tasks" }),
	  .flags = VM_OP_CHANGES | VM_OP_API | VM_OP_UNHURRIED,
	  .output = BATCH_OUTPUT,
	  .run = op_shutdown },
	{ .name = "site.start",
	  .summary = "start the VMs that the shutdown of the site has stopped, in order",
	  .flags = VM_OP_CHANGES | VM_OP_API | VM_OP_UNHURRIED,
	  .output = BATCH_OUTPUT,
	  .run = op_start },
};
VM_REGISTER(operations)

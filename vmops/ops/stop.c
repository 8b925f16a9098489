/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Stopping VMs.  A stop has succeeded only when the VM's lock shows that it has not just moved to another host. */
#include <pthread.h>
#include <signal.h>
#include <string.h>
#include <sys/pidfd.h>
#include <unistd.h>

#include "common/clock.h"
#include "common/mutation.h"
#include "vmops/files/multi_writer.h"
#include "vmops/private.h"

#define STOP_TIMEOUT_S 180u
#define POLL_MS 200
#define DEFER_AFTER_S 1u /* well before the lease ends, so that HA learns of the stop in time */
#define FORCE_AFTER_S 2u
#define KILL_TIMEOUT_MS 3000u
#define SETTLE_TRIES 25u

struct stop {
	struct vm_call *c;
	const json_t *status;
	int supervisor, qemu; /* pidfds */
	bool deferred;
};

static uint64_t stop_timeout(const struct vm_call *c)
{
	return json_object_get(c->args, "timeout") ? js_number(c->args, "timeout") : STOP_TIMEOUT_S;
}

static bool keeps_wanted_state(const struct vm_call *c)
{
	return js_flag(c->args, "host_shutdown");
}

/* For a VM that is suspended or has crashed.  VMware's .vmss files and those of snapshots stay. */
static int mark_off(struct vm_call *c)
{
	json_auto_t *settings = json_pack("{s:s, s:n}", KEY_POWER, "off", KEY_CHECKPOINT);
	GUARD_AUTO struct vm_guard guard = { 0 };
	DICT_AUTO struct dict *config = NULL;
	int r = hv_dict_read(c->vmx, &config, c->err);
	const char *state;

	if (r)
		return r;
	state = dict_get(config, KEY_CHECKPOINT) ?: "";
	if (keeps_wanted_state(c) || (!*state && !vm_is_wanted_on(config))) {
		vm_warn(c, "the VM is already off");
		return 0;
	}
	if (*state && !js_flag(c->args, "hard"))
		return err_set(
			c->err, ERR_REFUSED,
			"the VM is suspended; resume it with 'hv start', or discard its memory with 'hv stop --hard'");
	r = vm_lock_changes(c);
	if (!r)
		r = vm_guard_take(c, &guard);
	if (!r && guard.sv)
		r = err_set(c->err, ERR_BUSY, "the VM has just been started; try again");
	if (!r)
		r = settings_save(settings, c->store, c->vmx, c->err);
	if (!r)
		remove_suspend_file(c->vmx, state);
	return r;
}

static int stop_unsupervised(struct vm_call *c)
{
	CTL_AUTO struct ctl_client *sv = NULL;
	int r = vm_datastore_require(c->env, c->vmx, c->err);

	if (!r && (r = supervisor_connect(c, &sv)) == 0)
		return err_set(c->err, ERR_BUSY, "the VM has just been started; try again");
	return r == -ENODEV && !vm_datastore_check(c->env, c->vmx, NULL) ? mark_off(c) : r;
}

static int defer(struct stop *s)
{
	const int r = s->deferred || keeps_wanted_state(s->c)
			      ? 0
			      : vm_stop_defer(s->c->env, s->c->vmx, js_string(s->status, "run"), s->c->err);

	s->deferred |= !r;
	return r;
}

static bool has_storage(const struct stop *s)
{
	json_t *path;
	size_t i;

	json_array_foreach(json_object_get(json_object_get(s->status, "needs"), "paths"), i, path)
		if (vm_datastore_check(s->c->env, json_string_value(path) ?: "", NULL))
			return false;
	return !vm_datastore_check(s->c->env, s->c->vmx, NULL);
}

/* A process that waits for a datastore outlives SIGKILL, so the supervisor's traces are removed here. */
static void force(struct stop *s)
{
	char path[PATH_MAX];

	vm_record_exit(s->c->env, s->c->vmx, VM_REASON_STOPPED, "");
	(void)unlink(run_path(path, s->c->env, s->c->vmx, "control"));
	(void)pidfd_send_signal(s->qemu, SIGKILL, NULL, 0);
	(void)pidfd_send_signal(s->supervisor, SIGKILL, NULL, 0);
	if (has_storage(s) && fd_wait(s->supervisor, KILL_TIMEOUT_MS))
		vm_clean_up(s->c->env, s->c->vmx);
}

static json_t *stop_arguments(const struct vm_call *c)
{
	return json_pack("{s:b}", "keep_wanted", keeps_wanted_state(c));
}

/* Fails while the VM is starting, or the supervisor is silent. */
static int send_kill(struct stop *s)
{
	json_auto_t *args = stop_arguments(s->c), *reply = NULL;
	CTL_AUTO struct ctl_client *sv = NULL;
	char path[PATH_MAX];
	int r;

	if (proc_is_stopped((pid_t)js_number(s->status, "supervisor_pid")))
		return err_set(s->c->err, ERR_BUSY, "%s: %s", s->c->vmx, vm_reason_text(VM_REASON_SILENT));
	r = ctl_connect_within(run_path(path, s->c->env, s->c->vmx, "control"), KILL_TIMEOUT_MS, &sv, s->c->err);
	if (r)
		return r;
	return ctl_call(sv, "kill", args, -1, NULL, &reply, s->c->err);
}

/* The supervisor stays, and keeps the VM's lock until the writes have ended or this host is fenced. */
static int report_pending_writes(struct stop *s)
{
	(void)pidfd_send_signal(s->qemu, SIGKILL, NULL, 0);
	return err_set(s->c->err, ERR_UNKNOWN_OUTCOME,
		       "the guest has stopped, but its writes to a multi-writer disk may still be pending, because a "
		       "datastore is unavailable; try again until the VM is off");
}

static int power_off(struct stop *s)
{
	const uint64_t begun = clock_boot_ns();
	struct vm_call *c = s->c;
	int unsent = send_kill(s);

	if (!stop_timeout(c))
		return unsent;
	while (!fd_wait(s->supervisor, POLL_MS)) {
		const uint64_t waited = (clock_boot_ns() - begun) / NS_PER_S;

		if (waited >= DEFER_AFTER_S)
			(void)defer(s);
		if (waited >= FORCE_AFTER_S && js_flag(s->status, VM_MEMBER_MULTI_WRITER) && !has_storage(s))
			return report_pending_writes(s);
		if (waited >= FORCE_AFTER_S && (!has_storage(s) || vm_supervisor_check(c->env, c->vmx, NULL) ||
						(unsent && waited >= stop_timeout(c)))) {
			force(s);
			break;
		}
		if (!unsent && waited >= stop_timeout(c))
			return err_set(c->err, ERR_UNKNOWN_OUTCOME,
				       "the VM was powered off, but its supervisor is still ending; see 'hv status'");
		unsent = unsent ? send_kill(s) : 0;
	}
	return 0;
}

static int shut_down(struct stop *s)
{
	CTL_AUTO struct ctl_client *sv = NULL;
	struct vm_call *c = s->c;
	int r = vm_supervisor_require(c->env, c->vmx, c->err);

	if (!r)
		r = supervisor_connect(c, &sv);
	if (r)
		return r == -ENODEV ? 0 : r;
	return stop_timeout(c) ? supervisor_end(c, sv, "shutdown", stop_arguments(c), stop_timeout(c))
			       : supervisor_call(c, sv, "shutdown", stop_arguments(c));
}

/* Another process can hold the VM's lock for a moment, and HA can have restarted a VM that was fenced. */
static int record(struct stop *s)
{
	struct vm_call *c = s->c;
	char host[256];
	int r;

	for (unsigned tries = 0; (r = vm_want_off(c, NULL)) == -EBUSY && tries < SETTLE_TRIES; tries++)
		usleep(POLL_MS * 1000 / 2);
	if (r == -EBUSY && vm_remote_owner(c->env, c->vmx, host, sizeof(host)))
		return err_set(c->err, ERR_BUSY, "the VM now runs on host %s; try again", host);
	if (r == -EBUSY && vm_is_supervised(c->env, c->vmx) && !MUTATED(M2_TIMEOUT_IS_SUCCESS))
		return err_set(c->err, ERR_BUSY, "the VM has just been started; try again");
	return r ? 1 : 0;
}

static int settle(struct stop *s)
{
	struct vm_call *c = s->c;
	int r;

	if (keeps_wanted_state(c))
		return 0;
	/* The array can execute the writes of a daemon that has died, until its incarnation is fenced. */
	if (js_flag(s->status, VM_MEMBER_MULTI_WRITER) && vm_datastore_require(c->env, c->vmx, NULL)) {
		(void)defer(s);
		return report_pending_writes(s);
	}
	r = vm_datastore_require(c->env, c->vmx, c->err) ? 1 : record(s);
	if (r <= 0) {
		vm_stop_forget(c->env, c->vmx);
		return r;
	}
	vm_warn(c, "the VM is off on this host, but that is not recorded on its datastore yet: %s", c->err->msg);
	if (defer(s))
		vm_warn(c, "HA may restart the VM: %s", c->err->msg);
	return 0;
}

static int stop_supervised(struct vm_call *c, const json_t *status)
{
	FD_AUTO int supervisor = pidfd_open((pid_t)js_number(status, "supervisor_pid"), 0),
		    qemu = js_number(status, "pid") ? pidfd_open((pid_t)js_number(status, "pid"), 0) : -1;
	struct stop s = { c, status, supervisor, qemu, false };
	const int r = supervisor < 0 ? 0 : js_flag(c->args, "hard") ? power_off(&s) : shut_down(&s);

	return r || !stop_timeout(c) ? r : settle(&s);
}

static int op_stop(struct vm_call *c)
{
	json_auto_t *status = vm_supervisor_status(c->env, c->vmx);

	js_str(c->result, "vmx", c->vmx);
	js_str(c->result, "state", !status || stop_timeout(c) ? "off" : "on");
	return status ? stop_supervised(c, status) : stop_unsupervised(c);
}

/* ---- all VMs ---- */

struct crowd {
	struct vm_call *c;
	_Atomic size_t ended;
	size_t total;
	pthread_mutex_t mutex;
};

static bool report_crowd(void *ctx, const char *what, uint64_t done, uint64_t total, const char *unit)
{
	struct crowd *all = ctx;
	bool go_on;

	(void)what, (void)done, (void)total, (void)unit;
	pthread_mutex_lock(&all->mutex);
	go_on = progress_report(all->c->progress, "shut down", all->ended, all->total, "VMs");
	pthread_mutex_unlock(&all->mutex);
	return go_on;
}

/* At a shutdown of the host, a VM that starts with it can have its own way to stop. */
static void apply_autostart(struct vm_call *c, const char *vmx, json_t *args)
{
	CODEC_AUTO struct vm_host_settings state = vm_host_settings(c->env);
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	json_auto_t *own = keeps_wanted_state(c) ? vm_autostart_of(&state, vm_registry_at(registry, vmx)) : NULL;

	if (js_is(own, "stop", "poweroff"))
		js_bool(args, "hard", true);
	else if (!js_flag(args, "hard"))
		json_object_set(args, "timeout", json_object_get(own, "stop_timeout"));
}

static void stop_one(json_t *status, void *ctx)
{
	struct crowd *all = ctx;
	json_t *args = json_deep_copy(all->c->args);
	char vmx[PATH_MAX];
	struct err err;

	json_object_set_new(args, "vm", json_string_nocheck(js_get(status, "vmx", vmx, sizeof(vmx))));
	apply_autostart(all->c, vmx, args);
	if (vm_run(all->c->env, "stop", args, &(struct progress){ report_crowd, all }, NULL, &err))
		json_object_set_new(status, "problem", js_utf8(err.msg));
	all->ended++;
}

/* The host daemon has stopped by now, so it makes events of this at its next start. */
static void note_power_cut(struct vm_call *c, json_t *running)
{
	json_auto_t *record = json_pack("{s:i, s:[]}", "version", 1, "vms");
	char path[PATH_MAX];
	const char *vmx;
	json_t *status;

	json_object_foreach(running, vmx, status) {
		vm_warn(c, "%s: the power is cut, because the guest has not shut down", vmx);
		json_array_append_new(json_object_get(record, "vms"), js_utf8(vmx));
	}
	if (json_object_size(running) &&
	    vm_json_write(path_format(path, "%s/" VM_POWER_CUT_FILE, c->env->state_dir), record, c->err))
		vm_warn(c, "%s", c->err->msg);
}

static int op_stop_all(struct vm_call *c)
{
	const int r = keeps_wanted_state(c) ? vm_host_set_shutdown(c->env, true, c->err) : 0;
	json_auto_t *running = vm_running(c->env), *list = json_array(), *left = NULL;
	struct crowd all = { .c = c, .total = json_object_size(running), .mutex = PTHREAD_MUTEX_INITIALIZER };
	const char *vmx, *problem = NULL;
	json_t *status;

	if (r)
		vm_warn(c, "%s", c->err->msg);
	if (keeps_wanted_state(c) && js_flag(c->args, "hard"))
		note_power_cut(c, running);
	json_object_foreach(running, vmx, status)
		json_array_append(list, status);
	vm_for_each_parallel(list, all.total, stop_one, &all);
	left = stop_timeout(c) ? vm_running(c->env) : NULL;
	json_object_foreach(running, vmx, status) {
		if (js_string(status, "problem"))
			vm_warn(c, "%s: %s", vmx, js_string(status, "problem"));
		if (!problem && json_object_get(left, vmx))
			problem = js_string(status, "problem");
	}
	if (json_object_size(left))
		return err_set(c->err, ERR_UNKNOWN_OUTCOME, "%zu VMs are still running, such as %s: %s",
			       json_object_size(left), json_object_iter_key(json_object_iter(left)),
			       problem ?: "wait, or use --hard");
	js_u64(c->result, "stopped", all.total);
	return 0;
}

/* ---- deferred stops ---- */

/* A VM that runs, here or elsewhere, was started or migrated after the stop. */
static int op_record_stop(struct vm_call *c)
{
	char host[256];
	int r;

	if (vm_is_supervised(c->env, c->vmx))
		return err_set(c->err, ERR_BUSY, "%s: the VM has not ended yet", c->vmx);
	vm_clean_up(c->env, c->vmx);
	r = vm_want_off(c, js_string(c->args, "run"));
	js_bool(c->result, "running", r == -EBUSY && vm_remote_owner(c->env, c->vmx, host, sizeof(host)));
	return js_flag(c->result, "running") || r == -ENOENT ? 0 : r;
}

#define STOP_OPTIONS                                                                                  \
	{ "hard", VM_ARG_FLAG, 0, NULL, "power off at once; discards the memory of a suspended VM" }, \
		{ "timeout", VM_ARG_NUMBER, 0, "SECONDS",                                             \
		  "how long to wait for power-off; 0: do not wait (default: 180)" }

static const struct vm_op operations[] = {
	{ .name = "stop",
	  .summary = "shut down the guest, through its Tools or agent, or by ACPI",
	  .args = VM_ARGS(VM_TARGET, STOP_OPTIONS, { "host_shutdown", VM_ARG_FLAG, VM_ARG_LOCAL, NULL, NULL }),
	  .flags = VM_OP_CHANGES | VM_OP_WRITES | VM_OP_RUNTIME | VM_OP_OFFLINE | VM_OP_STANDALONE | VM_OP_API |
		   VM_OP_OPERATOR,
	  .run = op_stop },
	{ .name = "stop-all",
	  .summary = "shut down all VMs of this host",
	  .args = VM_ARGS(STOP_OPTIONS, { "host_shutdown", VM_ARG_FLAG, 0, NULL,
					  "start no more VMs here, and let HA restart the protected ones" }),
	  .flags = VM_OP_CHANGES | VM_OP_STANDALONE,
	  .run = op_stop_all },
	{ .name = "stop.record",
	  .args = VM_ARGS(VM_TARGET, VM_ARG("run", VM_ARG_TEXT, 0)),
	  .flags = VM_OP_CHANGES | VM_OP_UNRECORDED,
	  .host = VM_HOST_CALLER,
	  .run = op_record_stop },
};
VM_REGISTER(operations)

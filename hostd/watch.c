/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Watches the datastores and the VMs, and records what happens to the VMs as events. */
#include <string.h>
#include <unistd.h>

#include "hostd/private.h"

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static json_t *latest;

json_t *hostd_running(void)
{
	json_t *running;

	pthread_mutex_lock(&mutex);
	running = json_incref(latest);
	pthread_mutex_unlock(&mutex);
	return running;
}

void *watch_datastores(void *arg)
{
	for (struct hostd *h = arg; !h->stopping; sleep(1))
		datastores_check(h);
	return NULL;
}

/* A VM that moves to another datastore keeps its supervisor. */
static const json_t *find_supervisor(json_t *running, const json_t *status)
{
	const json_t *other = json_object_get(running, js_string(status, "vmx"));
	const char *vmx;

	if (js_number(other, "supervisor_pid") == js_number(status, "supervisor_pid"))
		return other;
	json_object_foreach(running, vmx, other)
		if (js_number(other, "supervisor_pid") == js_number(status, "supervisor_pid"))
			return other;
	return NULL;
}

struct orphan {
	const struct vm_env *env;
	char vmx[];
};

static int clean_up(void *ctx, struct err *err)
{
	const struct orphan *o = ctx;

	(void)err;
	vm_clean_up(o->env, o->vmx);
	return 0;
}

static void start_clean_up(struct hostd *h, const char *vmx)
{
	struct orphan *o = mem_alloc(sizeof(*o) + strlen(vmx) + 1);

	if (!o)
		return;
	o->env = &h->env;
	strcpy(o->vmx, vmx);
	(void)vm_job_start(&h->env, clean_up, mem_free, o, NULL, NULL);
}

static void report_end(struct hostd *h, const char *vmx)
{
	json_auto_t *exit = vm_last_exit(&h->env, vmx);
	const char *detail = js_string(exit, "detail") ?: "";

	if (!exit && vm_is_supervised(&h->env, vmx))
		return;
	vm_note_end(&h->env, vmx, false);
	hostd_event(h, "vm.off", vmx, "%s%s%s", js_string(exit, "reason") ?: "the supervisor was killed",
		    *detail ? ": " : "", detail);
	if (!exit || js_is(exit, "reason", "crashed") || js_is(exit, "reason", "guest panic") ||
	    js_is(exit, "reason", "the guest agent was silent"))
		hostd_event(h, "vm.crashed", vmx, "%s%s%s", js_string(exit, "reason") ?: "the supervisor was killed",
			    *detail ? ": " : "", detail);
	if (!exit)
		start_clean_up(h, vmx);
}

static void report_changes(struct hostd *h, json_t *before, json_t *now)
{
	const char *vmx;
	json_t *status;

	json_object_foreach(before, vmx, status)
		if (js_number(status, "pid") && !find_supervisor(now, status)) {
			vm_note_change(&h->env, vmx);
			report_end(h, vmx);
		}
	json_object_foreach(now, vmx, status) {
		const json_t *was = find_supervisor(before, status), *alert = json_object_get(status, "alert");
		const char *reason = js_string(status, "reason");

		if (!was || !js_is(was, "state", js_string(status, "state")) ||
		    js_flag(was, "agent") != js_flag(status, "agent") ||
		    js_number(was, "pid") != js_number(status, "pid") ||
		    strcmp(js_string(was, "reason") ?: "", reason ?: "") != 0 ||
		    !json_equal(json_object_get(was, "ip_addresses") ?: json_null(),
				json_object_get(status, "ip_addresses") ?: json_null()))
			vm_note_change(&h->env, vmx);
		if (js_number(status, "pid") && (!was || strcmp(js_string(was, "reason") ?: "", reason ?: "") != 0))
			hostd_event(h,
				    js_is(status, "state", "unknown") ? "vm.unknown"
				    : reason			      ? "vm.paused"
								      : "vm.on",
				    vmx, "%s", reason ?: "running");
		if (js_string(alert, "message") && !json_equal(alert, json_object_get(was, "alert")))
			hostd_event(h, "vm.alert", vmx, "%s", js_string(alert, "message"));
	}
}

static void report_missed_ends(struct hostd *h, const json_t *running)
{
	json_auto_t *ended = vm_unreported_ends(&h->env);
	json_t *item;
	size_t i;

	json_array_foreach(ended, i, item) {
		const char *vmx = json_string_value(item);
		json_auto_t *exit = vm_last_exit(&h->env, vmx);

		if (json_object_get(running, vmx) || vm_is_supervised(&h->env, vmx))
			continue;
		vm_note_change(&h->env, vmx);
		if (exit)
			report_end(h, vmx);
		vm_note_end(&h->env, vmx, false);
	}
}

static void report_power_cut(struct hostd *h)
{
	json_auto_t *record = NULL;
	char path[PATH_MAX];
	json_t *vmx;
	size_t i;

	(void)vm_json_read(path_format(path, "%s/" VM_POWER_CUT_FILE, h->env.state_dir), 1, &record, NULL);
	json_array_foreach(json_object_get(record, "vms"), i, vmx)
		hostd_event(h, "vm.off", json_string_value(vmx), "the power was cut at the last shutdown of the host");
	(void)unlink(path);
}

void *watch_vms(void *arg)
{
	struct hostd *h = arg;
	json_auto_t *before = vm_running(&h->env);

	report_power_cut(h);
	for (; !h->stopping; usleep(500000)) {
		json_t *now = vm_running(&h->env);

		report_changes(h, before, now);
		report_missed_ends(h, now);
		json_decref(before);
		before = now;
		pthread_mutex_lock(&mutex);
		json_decref(latest);
		latest = json_incref(now);
		pthread_mutex_unlock(&mutex);
	}
	return NULL;
}

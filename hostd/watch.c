/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Watches the VMs, and records what happens to them as events. */
#include <string.h>
#include <unistd.h>

#include "hostd/private.h"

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

static void report_end(struct hostd *h, const struct vm_transition *t)
{
	const char *reason = vm_reason_text(t->now.reason), *detail = js_string(t->exit, "detail") ?: "";
	const char *separator = *detail ? ": " : "";

	hostd_event(h, "vm.off", t->vmx, "%s%s%s", reason, separator, detail);
	if (vm_reason_is_crash(t->now.reason))
		hostd_event(h, "vm.crashed", t->vmx, "%s%s%s", reason, separator, detail);
	if (t->now.reason == VM_REASON_KILLED)
		start_clean_up(h, t->vmx);
}

static void report_change(struct hostd *h, const struct vm_transition *t)
{
	const struct vm_status *before = &t->before, *now = &t->now;
	const bool has_started = now->pid && now->reason != VM_REASON_STARTING;

	if (has_started && (!before->state || before->reason != now->reason)) {
		if (now->state == VM_STATE_ON)
			hostd_event(h, "vm.on", t->vmx, "running");
		else
			hostd_event(h, now->state == VM_STATE_UNKNOWN ? "vm.unknown" : "vm.paused", t->vmx, "%s",
				    vm_reason_text(now->reason));
	}
	if (js_string(now->details, "customization") &&
	    !js_is(before->details, "customization", js_string(now->details, "customization")))
		hostd_event(h, "vm.customization", t->vmx, "%s", js_string(now->details, "customization"));
	if (now->alert && (now->alert_s != before->alert_s || strcmp(now->alert, before->alert ?: "") != 0))
		hostd_event(h, "vm.alert", t->vmx, "%s", now->alert);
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

/* The destination of a migration, or of its check, has a supervisor although the VM runs elsewhere. */
static bool is_only_prepared(const struct vm_transition *t)
{
	if (t->now.state)
		return t->now.incoming;
	return t->before.incoming &&
	       (t->now.reason == VM_REASON_STOPPED || t->now.reason == VM_REASON_MIGRATION_FAILED);
}

static void report_transition(struct hostd *h, const struct vm_transition *t)
{
	if (is_only_prepared(t))
		return;
	if (t->now.state)
		report_change(h, t);
	else
		report_end(h, t);
}

void *watch_vms(void *arg)
{
	struct hostd *h = arg;

	report_power_cut(h);
	for (;;) {
		struct vm_transition *t = vm_transition_next();

		report_transition(h, t);
		vm_transition_free(t);
	}
	return NULL;
}

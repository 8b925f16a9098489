/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The checks before an import changes anything, and its estimates. */
#include "import/private.h"

/* Assumptions, in bytes per second. */
#define COPY_RATE 100000000u
#define GUEST_WRITE_RATE 2000000u

struct preflight {
	struct import_job *j;
	struct import_plan plan;
	struct vm_call report; /* collects the findings */
	struct err obstacle;   /* the first */
	bool running;
};

int import_require_off(struct import_job *j)
{
	const int r = j->source->ops->refresh(j->source, j->vm);
	const bool suggest_warm = j->source->ops->snapshot && !js_flag(j->c->args, "warm");

	if (r || vm_state_of(j->vm) == VM_STATE_OFF)
		return r;
	if (vm_state_of(j->vm) != VM_STATE_ON)
		return err_set(j->c->err, ERR_BUSY, "it is suspended; resume it and shut it down");
	return err_set(j->c->err, ERR_BUSY, "it is running; shut it down%s", suggest_warm ? ", or use --warm" : "");
}

/* The call's error is an obstacle. */
static void refuse(struct preflight *f, const char *topic)
{
	vm_finding(&f->report, VM_VERDICT_ERROR, topic, NULL, "%s", f->j->c->err->msg);
	if (!f->obstacle.errnum)
		f->obstacle = *f->j->c->err;
}

/* Each VM of a guest cluster would get a copy of its own. */
static int check_no_shared_disk(const struct hv_machine *m, struct err *err)
{
	const struct hv_drive *d = hv_machine_multi_writer(m);

	if (!d)
		return 0;
	return err_set(err, ERR_UNSUPPORTED,
		       "%s is a multi-writer disk; remove it from the VM on ESXi, copy it once while all of its VMs "
		       "are off, and attach the copy to each",
		       d->node);
}

static void check_settings(struct preflight *f)
{
	MACHINE_AUTO struct hv_machine *m = NULL;
	struct vm_call *c = f->j->c;

	import_plan_report(&f->plan, &f->report);
	json_object_set(f->report.result, "nics", f->plan.nics);
	if (import_require_networks(f->j, &f->plan))
		refuse(f, "networks");
	if (hv_machine_from_dict(f->plan.config, f->j->vmx, c->store, &m, c->err) || check_no_shared_disk(m, c->err) ||
	    vm_check_config(&f->report, f->plan.config, false))
		refuse(f, "settings");
}

static void check_space(struct preflight *f, json_t *claims)
{
	uint64_t needed;
	bool certain;
	const int r = import_claim_space(f->j, &f->plan, claims, &needed, &certain);

	js_u64(f->report.result, "space_bytes", needed);
	if (r && (certain || f->running))
		refuse(f, "space");
	else if (r)
		vm_finding(&f->report, VM_VERDICT_WARNING, "space", NULL, "%s", f->j->c->err->msg);
}

static void check_independent(struct preflight *f)
{
	const char *target;
	json_t *file;

	json_object_foreach(f->plan.files, target, file) {
		if (!js_flag(file, "independent"))
			continue;
		err_set(f->j->c->err, ERR_REFUSED,
			"the independent disk %s can be copied only while the VM is off; "
			"allow the outage with --allow-outage",
			js_string(file, "source"));
		refuse(f, "downtime");
	}
}

static void estimate(struct preflight *f)
{
	uint64_t total = 0, offline = 0;
	json_t *out = f->report.result, *file;
	const char *target;

	json_object_foreach(f->plan.files, target, file) {
		const uint64_t bytes = js_number(file, "bytes") - import_copied(f->j, target, file);

		total += bytes;
		if (js_flag(file, "independent") || (f->plan.has_own_snapshot && !js_flag(file, "frozen")))
			offline += bytes;
	}
	offline += (total - offline) / (COPY_RATE / GUEST_WRITE_RATE);
	js_u64(out, "copy_bytes", total);
	js_u64(out, "copy_s", div_up(total, COPY_RATE));
	js_u64(out, "downtime_s", div_up(f->running ? offline : total, COPY_RATE));
}

/* A VM that is off can be corrected after its import.  One that runs is not stopped for a copy that cannot start. */
static void require_startable(struct preflight *f)
{
	json_t *check;
	size_t i;

	json_array_foreach(json_object_get(f->report.result, "checks"), i, check)
		if (!f->obstacle.errnum && js_is(check, "status", "error"))
			err_set(&f->obstacle, ERR_REFUSED,
				"it would not start here: %s: %s; correct that, or import it while it is off",
				js_string(check, "topic"), js_string(check, "detail"));
}

static int read_source(struct preflight *f)
{
	struct import_job *j = f->j;
	int r = j->source->ops->refresh(j->source, j->vm);

	if (r)
		return r;
	f->running = js_flag(j->c->args, "warm") && vm_state_of(j->vm) == VM_STATE_ON;
	if (!f->running && import_require_off(j))
		refuse(f, "state");
	j->source->waits_for_locks = vm_state_of(j->vm) != VM_STATE_ON;
	r = import_plan(j, &f->plan);
	return r ? r : import_measure(j, &f->plan);
}

static void check_all(struct preflight *f, json_t *claims)
{
	struct import_job *j = f->j;
	int r = j->state ? 0 : import_claim(j);

	if (!r && json_object_get(claims, j->name))
		r = err_set(j->c->err, ERR_EXISTS,
			    "two of the VMs would be called \"%s\"; import one under another name", j->name);
	js_bool(claims, j->name, true);
	if (r || read_source(f)) {
		refuse(f, r ? "target" : "source");
		return;
	}
	check_settings(f);
	check_space(f, claims);
	estimate(f);
	if (f->running && !js_flag(j->c->args, "allow_outage"))
		check_independent(f);
	if (f->running)
		require_startable(f);
}

int import_preflight(struct import_job *j, json_t *claims, json_t *out)
{
	struct preflight f = { .j = j, .report = *j->c };

	f.report.result = out;
	f.report.vmx = j->vmx;
	js_arr(out, "checks");
	check_all(&f, claims);
	js_str(out, "name", j->name);
	js_bool(out, "warm", f.running);
	js_bool(out, "ready", !f.obstacle.errnum);
	import_plan_free(&f.plan);
	*j->c->err = f.obstacle;
	return -f.obstacle.errnum;
}

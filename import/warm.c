/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What an import does to a VM that runs: the snapshot, the first copy, the shutdown, and their reversal. */
#include <unistd.h>

#include "common/clock.h"
#include "import/private.h"

#define DEFAULT_SHUTDOWN_S 600u
#define POLL_US 250000u

/* Hours may have passed since the last check. */
static int check_again(struct import_job *j)
{
	json_auto_t *claims = json_object(), *report = json_object();

	return import_preflight(j, claims, report);
}

/* Adds @file to @files if it can be copied now.  -EOPNOTSUPP: it cannot, and is too large to wait. */
static int choose_file(struct import_job *j, const char *target, json_t *file, json_t *files)
{
	const char *source = js_string(file, "source");
	char byte;
	int r;

	if (!js_flag(file, "frozen") && js_flag(file, "flat"))
		return err_set(j->c->err, ERR_UNSUPPORTED, "the snapshot does not include %s", source);
	if (!js_flag(file, "frozen"))
		return 0;
	r = import_read(j->source, source, &byte, 1, 0);
	if (r == -EBUSY && !js_number(file, "capacity"))
		return 0; /* a CD image */
	if (r == -EBUSY && !js_string(file, "node"))
		return err_set(j->c->err, ERR_UNSUPPORTED,
			       "%s is locked, and only a disk without other snapshots or parents can be exported",
			       source);
	if (r && r != -EBUSY)
		return r;
	js_bool(file, "export", r == -EBUSY);
	json_object_set(files, target, file);
	return 0;
}

static int copy_frozen(struct import_job *j, const struct import_plan *p)
{
	json_auto_t *files = json_object();
	struct err left_out = { 0 };
	const char *target;
	json_t *file;
	int r;

	json_object_foreach(p->files, target, file) {
		r = choose_file(j, target, file, files);
		if (r == -EOPNOTSUPP && js_flag(j->c->args, "allow_outage"))
			left_out = *j->c->err;
		else if (r)
			return r;
	}
	r = import_copy(j, files, p);
	if (r)
		return r;
	*j->c->err = left_out;
	return -left_out.errnum;
}

/* -EOPNOTSUPP: more than the guest's changes is left to copy. */
static int copy_while_running(struct import_job *j)
{
	IMPORT_PLAN_AUTO struct import_plan p = { 0 };
	int r = import_plan(j, &p);

	if (!r && !p.has_own_snapshot) {
		j->took_snapshot = true; /* also if the answer is lost */
		r = j->source->ops->snapshot(j->source, j->vm, true);
		if (r == -EOPNOTSUPP)
			err_wrap(j->c->err, "the source has refused a snapshot");
		import_plan_free(&p);
		if (!r)
			r = import_plan(j, &p);
	}
	return r ? r : copy_frozen(j, &p);
}

static int accept_outage(struct import_job *j)
{
	const struct err cause = *j->c->err;

	if (!js_flag(j->c->args, "allow_outage"))
		return err_set(j->c->err, ERR_REFUSED,
			       "a warm copy is not possible: %s; "
			       "to copy it after its shutdown, allow the outage with --allow-outage",
			       cause.msg);
	vm_warn(j->c, "%s was copied while it was off, because %s", j->name, cause.msg);
	hostd_event(hostd_of(j->c), "import.cold", j->name, "the VM is copied after its shutdown, because %s",
		    cause.msg);
	return 0;
}

/* A guest that has begun to shut down is also awaited after a cancellation, so that it can be started again. */
static int await_off(struct import_job *j, const struct err *refusal)
{
	const uint64_t timeout_s = js_number(j->c->args, "timeout") ?: DEFAULT_SHUTDOWN_S, begun = clock_boot_ns();
	const char *phase =
		refusal->errnum ? "shut the VM down at the source now" : "waiting for the guest to shut down";

	for (;; usleep(POLL_US)) {
		const uint64_t waited_s = (clock_boot_ns() - begun) / NS_PER_S;
		const int r = j->source->ops->refresh(j->source, j->vm);
		const bool cancelled = !progress_report(j->c->progress, phase, waited_s, timeout_s, "seconds");
		const bool runs = vm_state_of(j->vm) == VM_STATE_ON;

		if (cancelled && (!runs || refusal->errnum))
			return err_set(j->c->err, ERR_INTERRUPTED, "the import was cancelled");
		if (r || !runs)
			return r;
		if (waited_s < timeout_s)
			continue;
		if (refusal->errnum)
			return err_set(j->c->err, ERR_BUSY,
				       "it still runs after %u seconds, and the source says: %s; shut it down",
				       (unsigned)timeout_s, refusal->msg);
		return err_set(j->c->err, ERR_BUSY,
			       "it still runs after %u seconds; if it shuts down later, it stays off",
			       (unsigned)timeout_s);
	}
}

/* The power is never cut.  Without VMware Tools, or with a free licence, the administrator shuts the guest down. */
static int shut_down(struct import_job *j)
{
	struct err refusal = { 0 };
	int r;

	if (!progress_report(j->c->progress, "shutting the guest down", 0, 0, ""))
		return err_set(j->c->err, ERR_INTERRUPTED, "the import was cancelled");
	j->stopping = true;
	r = j->source->ops->shut_down(j->source, j->vm);
	if (r && r != -EOPNOTSUPP)
		return r;
	if (r) {
		refusal = *j->c->err;
		hostd_event(hostd_of(j->c), "import.waiting", j->name,
			    "shut the VM down at the source, which has refused to do so: %s", refusal.msg);
	}
	return await_off(j, &refusal);
}

int import_warm(struct import_job *j, bool *warm)
{
	int r = check_again(j);

	if (r)
		return r;
	r = copy_while_running(j);
	*warm = !r;
	if (r == -EOPNOTSUPP)
		r = accept_outage(j);
	if (!r)
		r = check_again(j);
	if (!r && vm_state_of(j->vm) == VM_STATE_ON)
		r = shut_down(j);
	return r;
}

static void start_again(struct import_job *j, char outcome[PATH_MAX])
{
	int r = j->source->ops->refresh(j->source, j->vm);

	if (!r && vm_state_of(j->vm) != VM_STATE_OFF)
		return;
	if (!r)
		r = j->source->ops->power_on(j->source, j->vm);
	if (r)
		path_format(outcome, "the original could not be started again (%.150s), so start it at the source",
			    j->c->err->msg);
	else
		path_format(outcome, "the original was started again");
	hostd_event(hostd_of(j->c), "import.reverted", j->name, "the import has failed; %s", outcome);
}

/* The snapshot is kept only for the sake of a disk that was copied. */
static bool has_disk_data(const struct import_job *j)
{
	const char *target;
	json_t *record;

	json_object_foreach(json_object_get(j->state, "files"), target, record)
		if (js_number(record, "done") && str_ends_nocase(target, ".vmdk"))
			return true;
	return false;
}

void import_restore_source(struct import_job *j, char outcome[PATH_MAX])
{
	const struct progress *progress = j->c->progress;
	char so_far[PATH_MAX] = "";

	j->c->progress = NULL; /* this cannot be cancelled */
	if (j->stopping)
		start_again(j, so_far);
	else if (js_flag(j->c->args, "warm") && vm_state_of(j->vm) == VM_STATE_ON)
		path_format(so_far, "the original was not shut down");
	if (j->took_snapshot && (has_disk_data(j) || j->source->ops->snapshot(j->source, j->vm, false)))
		path_format(outcome, "%s%sthe source keeps the snapshot " IMPORT_SNAPSHOT, so_far,
			    *so_far ? ", and " : "");
	else
		path_format(outcome, "%s", so_far);
	j->c->progress = progress;
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The course of one VM's import.  The copy is registered only while the source is known to be off. */
#include <unistd.h>

#include "common/clock.h"
#include "import/private.h"

static const char *name_of(const struct import_job *j)
{
	return js_string(j->vm, "name");
}

/* The VM may have been started and stopped, or its snapshots changed, during the copy. */
static int check_unchanged(struct import_job *j, const struct import_plan *copied)
{
	IMPORT_PLAN_AUTO struct import_plan now = { 0 };
	int r = import_plan(j, &now);

	if (!r)
		r = import_require_off(j);
	return r || json_equal(now.texts, copied->texts)
		       ? r
		       : err_set(j->c->err, ERR_STALE, "its disks have changed during the copy; keep it off");
}

static int write_metadata(struct import_job *j, const struct import_plan *p)
{
	char path[PATH_MAX];
	const char *target;
	json_t *text;
	int r = 0;

	json_object_foreach(p->texts, target, text)
		js_obj(json_object_get(j->state, "files"), target);
	r = import_save_state(j);
	json_object_foreach(p->texts, target, text) {
		if (!r)
			r = hv_replace_file(target, json_string_value(text), json_string_length(text), 0600, j->home,
					    j->c->err);
	}
	if (!r && p->snapshots)
		r = snap_vmx_write(j->c->store, vm_file(path, j->vmx, 0, ".vmsd"), p->snapshots, j->c->err);
	if (r)
		return r;
	r = snap_vmx_write(j->c->store, j->vmx, p->config, j->c->err);
	if (r)
		(void)unlink(j->vmx);
	return r;
}

static int copy_while_off(struct import_job *j, struct import_plan *p)
{
	int r;

	j->source->waits_for_locks = true;
	r = import_require_off(j);
	if (!r)
		r = import_plan(j, p);
	if (!r)
		r = import_require_networks(j, p);
	if (!r)
		r = import_copy(j, p->files, p);
	if (!r)
		r = check_unchanged(j, p);
	if (!r)
		r = write_metadata(j, p);
	return r;
}

int import_finish(struct vm_call *c, const char *vmx, json_t *out)
{
	json_auto_t *checked = NULL, *args = json_pack("{s:s}", "vm", vmx);
	int r = vm_run(c->env, "check", json_incref(args), c->progress, &checked, c->err);

	json_object_update(out, checked);
	js_u64(c->result, "errors", js_number(c->result, "errors") + js_number(checked, "errors"));
	if (!r && js_flag(c->args, "start") && !js_number(checked, "errors"))
		r = hostd_call(hostd_of(c), hostd_user(), "start", args, NULL, NULL, c->err);
	else if (!r && js_flag(c->args, "start"))
		vm_warn(c, "%s was not started, because its check has found errors", vmx);
	if (r)
		err_wrap(c->err, "the copy %s does not run", vmx);
	return r;
}

static void delete_snapshots(struct import_job *j)
{
	json_auto_t *args = json_pack("{s:s, s:s}", "vm", j->vmx, "id", IMPORT_SNAPSHOT);

	if (hostd_call(hostd_of(j->c), hostd_user(), "snapshot.delete", args, j->c->progress, NULL, j->c->err))
		vm_warn(j->c, "delete the snapshot " IMPORT_SNAPSHOT " of %s: %s", j->name, j->c->err->msg);
	if (j->source->ops->snapshot(j->source, j->vm, false))
		vm_warn(j->c, "delete the snapshot " IMPORT_SNAPSHOT " of %s at the source: %s", name_of(j),
			j->c->err->msg);
}

static void warn_of_omissions(struct import_job *j, const struct import_plan *p)
{
	const char *node;
	json_t *text;
	size_t i;

	json_object_foreach(json_object_get(j->vm, "ejected"), node, text)
		vm_warn(j->c, "%s of %s is empty: the image %s is not on this host", node, j->name,
			json_string_value(text));
	json_array_foreach(p->warnings, i, text)
		vm_warn(j->c, "%s: %s", j->name, json_string_value(text));
	json_array_foreach(p->defects, i, text)
		vm_warn(j->c, "%s: %s", j->name, json_string_value(text));
}

json_t *import_registration_args(const struct vm_call *c, const char *vmx, const char *name)
{
	return vm_place_pass(c, json_pack("{s:s, s:s}", "vm", vmx, "name", name));
}

static int put_in_service(struct import_job *j, json_t *out)
{
	int r = vm_run(j->c->env, "register", import_registration_args(j->c, j->vmx, j->name), NULL, NULL, j->c->err);
	json_t *check;
	size_t i;

	if (r)
		err_wrap(j->c->err, "the copy %s is not registered", j->vmx);
	else
		r = import_finish(j->c, j->vmx, out);
	json_array_foreach(json_object_get(out, "checks"), i, check)
		if (!r && j->stopping && js_is(check, "status", "error"))
			r = err_set(j->c->err, ERR_REFUSED, "the copy cannot start: %s", js_string(check, "detail"));
	return r;
}

/* The first write to a disk changes its descriptor.  So does a start that has merely opened a raw disk. */
static bool is_unwritten(const struct import_plan *p, bool outcome_known)
{
	const char *target;
	json_t *text;

	json_object_foreach(p->texts, target, text) {
		const size_t size = json_string_length(text) + 2;
		MEM_AUTO char *now = mem_alloc(size);

		if (outcome_known && json_object_get(json_object_get(p->disks, target), "raw"))
			continue;
		if (!now || strcmp(read_text(target, now, size), json_string_value(text)) != 0)
			return false;
	}
	return true;
}

/* Turns a copy that has never run into an unfinished import again, which cannot start. */
static bool withdraw(struct import_job *j, const struct import_plan *p)
{
	const bool outcome_known = j->c->err->cause != ERR_UNKNOWN_OUTCOME;

	if (hv_lock_take(j->vmx, &j->lock, NULL) || !is_unwritten(p, outcome_known) || unlink(j->vmx))
		return false;
	(void)hv_sync_parent(j->vmx, NULL);
	import_unlock(j);
	(void)vm_run(j->c->env, "unregister", json_pack("{s:s}", "vm", j->vmx), NULL, NULL, NULL);
	return true;
}

static void give_up(struct import_job *j)
{
	const bool resumable = json_object_size(json_object_get(j->state, "files"));
	const struct err cause = *j->c->err;
	char outcome[PATH_MAX];

	import_restore_source(j, outcome);
	err_set(j->c->err, cause.cause, "cannot import %s: %.450s%s%s%s", name_of(j), cause.msg, *outcome ? "; " : "",
		outcome, resumable ? "; repeat the command to resume" : "");
	j->c->err->errnum = cause.errnum;
}

int import_vm(struct import_job *j, json_t *out)
{
	IMPORT_PLAN_AUTO struct import_plan p = { 0 };
	bool warm = false, complete;
	uint64_t off_ns;
	int r = import_claim(j);

	if (!r)
		r = j->source->ops->refresh(j->source, j->vm);
	if (!r && js_flag(j->c->args, "warm") && vm_state_of(j->vm) == VM_STATE_ON)
		r = import_warm(j, &warm);
	off_ns = clock_boot_ns();
	if (!r)
		r = copy_while_off(j, &p);
	complete = !r;
	if (complete) {
		import_unlock(j);
		warn_of_omissions(j, &p);
		r = put_in_service(j, out);
	}
	if (r && complete && j->stopping)
		complete = !withdraw(j, &p);
	if (!complete)
		give_up(j);
	else if (r && j->stopping)
		err_wrap(j->c->err, "the original stays off, because the copy may have run");
	import_release(j, complete);
	if (r)
		return r;
	js_str(out, "name", j->name);
	js_bool(out, "warm", warm);
	if (warm || j->stopping)
		js_u64(out, "downtime_ms", (clock_boot_ns() - off_ns) / 1000000);
	if (p.has_own_snapshot && js_flag(j->c->args, "warm"))
		delete_snapshots(j);
	return 0;
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The course of one VM's import.  The copy is registered only while the source is known to be off. */
#include <unistd.h>

#include "common/clock.h"
#include "import/private.h"

#define DEFAULT_SHUTDOWN_S 600u
#define POLL_US 250000u

#define PLAN_AUTO __attribute__((cleanup(import_plan_free)))

static const char *name_of(const struct import_job *j)
{
	return js_string(j->vm, "name");
}

static int choose_place(struct import_job *j)
{
	json_auto_t *registered = host_state_member(j->c->env, "vms");
	const char *given = js_string(j->c->args, "name");
	int r = hv_check_name(given ? path_format(j->name, "%s", given) : vm_file_stem(name_of(j), j->name), j->c->err);

	if (!r && json_object_get(registered, j->name))
		return err_set(j->c->err, ERR_EXISTS,
			       "a VM is already registered as \"%s\"; choose another name with --name", j->name);
	if (!r)
		r = import_target(j, js_string(j->vm, "vmx"), j->vmx);
	if (!r)
		path_format(j->home, "%.*s", (int)(path_basename(j->vmx) - j->vmx - 1), j->vmx);
	return r;
}

static void explain_cold(struct import_job *j, const char *cause)
{
	vm_warn(j->c, "%s was copied while it was off, because %s: %s", name_of(j), cause, j->c->err->msg);
	hostd_event(hostd_of(j->c), "import.cold", j->name, "the VM is copied after its shutdown, because %s: %s",
		    cause, j->c->err->msg);
}

/* Adds the frozen files that the source serves to @files.  -EBUSY: there are others. */
static int probe(struct import_job *j, const struct import_plan *p, json_t *files)
{
	struct err locked = { 0 };
	const char *target;
	json_t *file;
	char byte;

	json_object_foreach(p->files, target, file) {
		const int r =
			js_flag(file, "frozen") ? import_read(j->source, js_string(file, "source"), &byte, 1, 0) : 1;

		if (r < 0 && r != -EBUSY)
			return r;
		if (r == -EBUSY)
			locked = *j->c->err;
		else if (!r)
			json_object_set(files, target, file);
	}
	*j->c->err = locked;
	return -locked.errnum;
}

/* Copies what a snapshot has frozen.  Whatever is not possible now is copied later. */
static int copy_while_running(struct import_job *j, json_t *out)
{
	PLAN_AUTO struct import_plan p = { 0 };
	json_auto_t *files = json_object();
	int r;

	j->source->waits_for_locks = false;
	r = import_plan(j, &p); /* finds what is wrong before the source is changed */
	if (!r && !p.has_own_snapshot) {
		r = j->source->ops->snapshot(j->source, j->vm, true);
		if (r == -EOPNOTSUPP)
			explain_cold(j, "the source has refused a snapshot");
		if (r)
			return r == -EOPNOTSUPP ? 0 : r;
		import_plan_free(&p);
		r = import_plan(j, &p);
	}
	if (!r)
		r = probe(j, &p, files);
	if (r == -EBUSY)
		explain_cold(j, "the source does not serve all of its files while it runs");
	js_bool(out, "warm", !r);
	return r && r != -EBUSY ? r : json_object_size(files) ? import_copy(j, files, p.files) : 0;
}

/* The power is never cut.  Without VMware Tools, or with a free licence, the administrator shuts the guest down. */
static int await_shutdown(struct import_job *j)
{
	const uint64_t timeout_s = js_number(j->c->args, "timeout") ?: DEFAULT_SHUTDOWN_S, begun = clock_boot_ns();
	int r = j->source->ops->refresh(j->source, j->vm);
	struct err refusal = { 0 };

	if (!r && vm_state_of(j->vm) == VM_STATE_ON &&
	    (r = j->source->ops->shut_down(j->source, j->vm)) == -EOPNOTSUPP) {
		refusal = *j->c->err;
		hostd_event(hostd_of(j->c), "import.waiting", j->name,
			    "shut the VM down at the source, which has refused to do so: %s", refusal.msg);
		r = 0;
	}
	while (!r && !(r = j->source->ops->refresh(j->source, j->vm)) && vm_state_of(j->vm) == VM_STATE_ON) {
		const uint64_t waited_s = (clock_boot_ns() - begun) / NS_PER_S;

		if (waited_s >= timeout_s)
			return err_set(j->c->err, ERR_BUSY, "it still runs after %u seconds%s%s; shut it down",
				       (unsigned)timeout_s, refusal.errnum ? ", and the source says: " : "",
				       refusal.msg);
		if (!progress_report(j->c->progress,
				     refusal.errnum ? "shut the VM down at the source now"
						    : "waiting for the guest to shut down",
				     waited_s, timeout_s, "seconds"))
			return err_set(j->c->err, ERR_INTERRUPTED, "the import was cancelled");
		usleep(POLL_US);
	}
	return r;
}

static int require_off(struct import_job *j)
{
	const int r = j->source->ops->refresh(j->source, j->vm);
	const bool suggest_warm = j->source->ops->snapshot && !js_flag(j->c->args, "warm");

	if (r || vm_state_of(j->vm) == VM_STATE_OFF)
		return r;
	if (vm_state_of(j->vm) != VM_STATE_ON)
		return err_set(j->c->err, ERR_BUSY, "it is suspended; resume it and shut it down");
	return err_set(j->c->err, ERR_BUSY, "it is running; shut it down%s", suggest_warm ? ", or use --warm" : "");
}

/* The VM may have been started and stopped, or its snapshots changed, during the copy. */
static int check_unchanged(struct import_job *j, const struct import_plan *copied)
{
	PLAN_AUTO struct import_plan now = { 0 };
	int r = import_plan(j, &now);

	if (!r)
		r = require_off(j);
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
	return snap_vmx_write(j->c->store, j->vmx, p->config, j->c->err);
}

static int copy_while_off(struct import_job *j, bool *has_own_snapshot)
{
	PLAN_AUTO struct import_plan p = { 0 };
	int r;

	j->source->waits_for_locks = true;
	r = require_off(j);
	if (!r)
		r = import_plan(j, &p);
	if (!r)
		r = import_copy(j, p.files, p.files);
	if (!r)
		r = check_unchanged(j, &p);
	if (!r)
		r = write_metadata(j, &p);
	*has_own_snapshot = p.has_own_snapshot;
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
		err_wrap(c->err, "%s was imported, but does not run", vmx);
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

static int copy(struct import_job *j, json_t *out, uint64_t *off_ns, bool *has_own_snapshot)
{
	int r = choose_place(j) ?: j->source->ops->refresh(j->source, j->vm);
	const bool running = js_flag(j->c->args, "warm") && vm_state_of(j->vm) == VM_STATE_ON;

	if (!r && !running)
		r = require_off(j);
	if (!r)
		r = import_claim(j);
	if (!r && running) {
		r = copy_while_running(j, out);
		if (!r)
			r = await_shutdown(j);
	}
	*off_ns = running && !r ? clock_boot_ns() : 0;
	if (!r)
		r = copy_while_off(j, has_own_snapshot);
	if (r) {
		const struct err cause = *j->c->err;

		err_set(j->c->err, cause.cause, "cannot import %s: %s%s%s", name_of(j), cause.msg,
			*off_ns ? "; the VM is off at the source" : "",
			json_object_size(json_object_get(j->state, "files")) ? "; repeat the command to resume" : "");
		j->c->err->errnum = cause.errnum;
	}
	import_release(j, !r);
	return r;
}

int import_vm(struct import_job *j, json_t *out)
{
	bool has_own_snapshot = false;
	const char *node;
	json_t *image;
	uint64_t off_ns;
	int r;

	js_bool(out, "warm", false);
	r = copy(j, out, &off_ns, &has_own_snapshot);
	if (r)
		return r;
	js_str(out, "name", j->name);
	json_object_foreach(json_object_get(j->vm, "ejected"), node, image)
		vm_warn(j->c, "%s of %s is empty: the image %s is not on this host", node, j->name,
			json_string_value(image));
	r = vm_run(j->c->env, "register", json_pack("{s:s, s:s}", "vm", j->vmx, "name", j->name), NULL, NULL,
		   j->c->err);
	if (r)
		err_wrap(j->c->err, "%s was imported, but not registered", j->vmx);
	if (!r)
		r = import_finish(j->c, j->vmx, out);
	if (off_ns)
		js_u64(out, "downtime_ms", (clock_boot_ns() - off_ns) / 1000000);
	if (!r && has_own_snapshot && js_flag(j->c->args, "warm"))
		delete_snapshots(j);
	return r;
}

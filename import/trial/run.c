/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The operation "trial": its arguments and work directory, and the turns of its VMs. */
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/clock.h"
#include "common/parallel.h"
#include "import/trial/trial.h"

#define TRIALS_DIR "trials"
#define MAX_JOBS 64u
#define MAX_TIMEOUT_S 86400u

/* ---- turns ---- */

bool trial_report_progress(struct trial *t)
{
	bool goes_on;

	pthread_mutex_lock(&t->mutex);
	if (!progress_report(t->c->progress, "trying", t->done, json_array_size(t->machines), "VMs"))
		t->cancelled = true;
	goes_on = !t->cancelled;
	pthread_mutex_unlock(&t->mutex);
	return goes_on;
}

/* Returns whether a VM has ended since @booted was read. */
static bool await_freed_memory(struct trial *t, size_t booted)
{
	bool freed;

	pthread_mutex_lock(&t->mutex);
	while (t->booted == booted && t->booting)
		pthread_cond_wait(&t->memory_freed, &t->mutex);
	freed = t->booted != booted;
	pthread_mutex_unlock(&t->mutex);
	return freed;
}

int trial_claim_memory(struct trial_vm *vm, const char *vmx, int *claim_fd)
{
	struct trial *t = vm->t;
	size_t booted;
	int r;

	pthread_mutex_lock(&t->turn);
	do {
		pthread_mutex_lock(&t->mutex);
		booted = t->booted;
		pthread_mutex_unlock(&t->mutex);
		r = vm_admit_size(vm->c.env, vmx, vm->memory_mb, claim_fd, vm->c.err);
	} while (r && vm->c.err->cause == ERR_REFUSED && await_freed_memory(t, booted));
	pthread_mutex_lock(&t->mutex);
	t->booting += !r;
	pthread_mutex_unlock(&t->mutex);
	pthread_mutex_unlock(&t->turn);
	return r;
}

void trial_release_memory(struct trial *t, int *claim_fd)
{
	fd_close(claim_fd);
	pthread_mutex_lock(&t->mutex);
	t->booting--;
	t->booted++;
	pthread_cond_broadcast(&t->memory_freed);
	pthread_mutex_unlock(&t->mutex);
}

static int try_one(void *trial, size_t i, struct err *err)
{
	struct trial *t = trial;
	json_t *result = trial_report_progress(t) ? trial_try(t, json_array_get(t->machines, i)) : NULL;

	if (!result)
		return err_set(err, ERR_INTERRUPTED, "the trial was cancelled; repeat the command to continue it");
	pthread_mutex_lock(&t->mutex);
	json_array_set_new(t->results, i, result);
	t->done++;
	pthread_mutex_unlock(&t->mutex);
	return 0;
}

/* A guest that lacks a CPU would miss its time limit. */
static int try_all(struct trial *t)
{
	const uint64_t usual = max_u64((uint64_t)sysconf(_SC_NPROCESSORS_ONLN) / 2, 2);
	const uint64_t jobs = js_number(t->c->args, "jobs") ?: min_u64(usual, MAX_JOBS);

	for (size_t i = 0; i < json_array_size(t->machines); i++)
		json_array_append_new(t->results, json_null());
	mnt_view_end();
	return parallel_for(json_array_size(t->machines), jobs, try_one, t, t->c->err);
}

/* ---- the work directory ---- */

static bool is_host(const char *source)
{
	return import_scheme_length(source) > 0;
}

/* The lock is in the same place for any work directory, because two trials would share a VM's snapshot. */
static int open_work_directory(struct trial *t, struct hv_lock **lock)
{
	struct vm_call *c = t->c;
	const char *given = js_string(c->args, "work");
	char trials[PATH_MAX], path[PATH_MAX], real[PATH_MAX];
	const unsigned long long key = vm_path_hash(t->name);
	int r = vm_make_private_dir(path_format(trials, "%s/" TRIALS_DIR, c->env->state_dir), c->err);

	if (!r)
		r = hv_lock_take(path_format(path, "%s/%016llx", trials, key), lock, c->err);
	if (r == -EBUSY)
		return err_set(c->err, ERR_BUSY, "another trial of %s is running; wait for it, or cancel it", t->name);
	if (!r)
		r = vm_resolve_dir(c, given ?: trials, real);
	if (!r && c->store->ops->on_volume(c->store, real))
		return err_set(c->err, ERR_INVALID, "the work directory %s is on VMFS; choose a local one with --work",
			       real);
	if (!r)
		path_format(t->work, "%s/lunette-trial-%016llx", real, key);
	return r;
}

static int remove_leftovers(struct trial *t)
{
	json_auto_t *names = list_directory(t->work);
	char path[PATH_MAX];
	json_t *name;
	size_t i;
	int r = 0;

	json_array_foreach(names, i, name) {
		const char *text = json_string_value(name);

		if (!r && !text[strspn(text, "0123456789abcdef")])
			r = trial_clean_directory(t->c, path_format(path, "%s/%s", t->work, text), t->c->err);
	}
	if (r)
		return r;
	return trial_unmount_volume(t, t->c->err);
}

/* The results of VMs that this command has not named stay for the trial that they belong to. */
static void forget_results(const struct trial *t)
{
	char path[PATH_MAX];
	json_t *listed;
	size_t i;

	json_array_foreach(t->machines, i, listed) {
		(void)unlink(trial_path(path, t, listed, ".json"));
		(void)unlink(trial_path(path, t, listed, ".png"));
	}
}

/* ---- arguments ---- */

static void name_source(struct trial *t)
{
	const char *given = js_string(t->c->args, "source");

	mem_free(bio_url_take_secret(path_format(t->name, "%s", given)));
	t->source = is_host(given) ? &trial_remote_source : &trial_local_source;
	for (size_t n = strlen(t->name); n > 1 && t->name[n - 1] == '/'; n--)
		t->name[n - 1] = '\0';
}

static int check_arguments(struct vm_call *c)
{
	static const char *const of_hosts[] = { "user", "password", "fingerprint", "snapshot" };
	const json_t *jobs = json_object_get(c->args, "jobs"), *timeout = json_object_get(c->args, "timeout");
	const char *report = js_string(c->args, "report");
	const int r = report ? trial_check_report(report, c->err) : 0;

	if (r)
		return r;
	for (size_t i = 0; !is_host(js_string(c->args, "source")) && i < ARRAY_LEN(of_hosts); i++)
		if (json_object_get(c->args, of_hosts[i]))
			return err_set(c->err, ERR_INVALID, "\"%s\" is only for a source esxi://HOST", of_hosts[i]);
	if (jobs && (json_integer_value(jobs) < 1 || json_integer_value(jobs) > MAX_JOBS))
		return err_set(c->err, ERR_RANGE, "--jobs must be 1 to %u", MAX_JOBS);
	if (timeout && (json_integer_value(timeout) < 1 || json_integer_value(timeout) > MAX_TIMEOUT_S))
		return err_set(c->err, ERR_RANGE, "--timeout must be 1 to %u seconds", MAX_TIMEOUT_S);
	return js_flag(c->args, "prepare") ? vm_prepare_check_installed(c->err) : 0;
}

static int choose_machines(struct trial *t)
{
	const json_t *names = json_object_get(t->c->args, "vms");
	const char *lister = t->source == &trial_remote_source ? "hv import esxi://HOST" : "hv list DIR";
	json_auto_t *all = t->machines;
	json_t *name;
	size_t i;
	int r = 0;

	t->machines = json_array_size(names) ? json_array() : json_incref(all);
	json_array_foreach(names, i, name)
		if (!r)
			r = import_find_vm(t->c, all, json_string_value(name), lister, t->machines);
	if (!r && !json_array_size(t->machines))
		return err_set(t->c->err, ERR_NOT_FOUND,
			       "%s has no VMs; name a datastore, or a directory that has the folders of VMs", t->name);
	return r;
}

/* ---- the result ---- */

static int save_screenshots(const struct trial *t, const char *dir)
{
	char from[PATH_MAX], to[PATH_MAX], stem[PATH_MAX];
	json_t *listed;
	size_t i;

	json_array_foreach(t->machines, i, listed) {
		json_t *result = json_array_get(t->results, i);
		int r;

		if (access(trial_path(from, t, listed, ".png"), F_OK))
			continue;
		path_format(to, "%s/%s-%.8s.png", dir, vm_file_stem(js_string(result, "name"), stem),
			    path_basename(from));
		r = copy_file(from, to, NULL, t->c->err);
		if (r)
			return r;
		js_str(result, "screenshot", to);
	}
	return 0;
}

static int conclude(struct trial *t)
{
	const char *report = js_string(t->c->args, "report"), *screenshots = js_string(t->c->args, "screenshots");
	json_t *out = t->c->result, *totals = js_obj(out, "totals"), *result;
	uint64_t count[TRIAL_VERDICTS] = { 0 }, unready = 0;
	size_t i;
	int r = screenshots ? save_screenshots(t, screenshots) : 0;

	json_array_foreach(t->results, i, result) {
		count[trial_result_verdict(result)]++;
		if (trial_result_verdict(result) > TRIAL_NOT_TRIED &&
		    json_array_size(json_object_get(result, "obstacles")))
			unready++;
	}
	for (i = 0; i < TRIAL_VERDICTS; i++)
		js_u64(totals, trial_verdict_names[i], count[i]);
	js_u64(out, "unready", unready);
	js_u64(out, "failures", count[TRIAL_FAILS] + count[TRIAL_NOT_TRIED] + unready);
	js_str(out, "source", t->name);
	js_u64(out, "time", clock_wall_s());
	json_object_set(out, "machines", t->results);
	if (!r && report) {
		r = trial_write_report(t, report);
		js_str(out, "report", report);
	}
	if (!r)
		forget_results(t);
	return r;
}

static int try_source(struct trial *t)
{
	const char *screenshots = js_string(t->c->args, "screenshots");
	int r = t->source->open(t);

	if (!r)
		r = choose_machines(t);
	if (!r && screenshots)
		r = vm_make_private_dir(screenshots, t->c->err);
	if (!r)
		r = vm_make_private_dir(t->work, t->c->err);
	if (!r)
		r = try_all(t);
	if (!r)
		r = conclude(t);
	t->source->close(t);
	json_decref(t->machines);
	(void)rmdir(t->work);
	return r;
}

int trial_run(struct vm_call *c, const json_t *confinement)
{
	json_auto_t *results = json_array();
	struct trial t = { .c = c,
			   .confinement = confinement,
			   .results = results,
			   .host_mutex = PTHREAD_MUTEX_INITIALIZER,
			   .turn = PTHREAD_MUTEX_INITIALIZER,
			   .mutex = PTHREAD_MUTEX_INITIALIZER,
			   .memory_freed = PTHREAD_COND_INITIALIZER };
	LOCK_AUTO struct hv_lock *lock = NULL;
	int r = check_arguments(c);

	name_source(&t);
	if (!r)
		r = open_work_directory(&t, &lock);
	if (!r)
		r = remove_leftovers(&t);
	if (!r)
		r = try_source(&t);
	return r;
}

static int op_trial(struct vm_call *c)
{
	return trial_run(c, NULL);
}

static int clean_up(struct vm_call *c)
{
	LOCK_AUTO struct hv_lock *lock = NULL;
	struct trial t = { .c = c };
	int r;

	name_source(&t);
	r = open_work_directory(&t, &lock);
	if (r)
		return r == -EBUSY ? 0 : r; /* the command has been repeated */
	return remove_leftovers(&t);
}

int trial_recover(struct vm_call *c)
{
	struct vm_call own = *c;
	int r = mnt_store_host(c->env->control_dirs, &own.store, c->err);

	if (r)
		return r;
	r = clean_up(&own);
	snap_store_close(own.store);
	if (!r && js_flag(c->args, "snapshot")) /* the password is not stored */
		return err_set(c->err, ERR_INVALID,
			       "a VM may have kept the snapshot " IMPORT_TRIAL_SNAPSHOT " at the source; "
			       "repeat the command, or delete it there");
	return r ?: -EINTR;
}

static const struct vm_op operations[] = {
	{ .name = "trial",
	  .summary = "boot the VMs of a datastore or an ESXi host from overlays, and report which work",
	  .args = VM_ARGS(
		  { "source", VM_ARG_DEVICE, VM_ARG_MAIN, "DEVICE|DATASTORE|DIR|esxi://HOST", NULL },
		  { "vms", VM_ARG_NAMES, VM_ARG_OPERAND, "VM...", NULL },
		  { "report", VM_ARG_PATH, 0, "FILE", "the HTML report (default: lunette-trial.html)" },
		  { "screenshots", VM_ARG_PATH, 0, "DIR", "also save each screenshot as a file" },
		  { "prepare", VM_ARG_FLAG, 0, NULL, "try a guest that does not boot again after 'hv prepare'" },
		  { "timeout", VM_ARG_NUMBER, 0, "SECONDS", "time for each boot (default: 300)" },
		  { "jobs", VM_ARG_NUMBER, 0, "N",
		    "VMs at once, if memory allows (default: half the CPUs, at least 2)" },
		  { "work", VM_ARG_PATH, 0, "DIR", "where the overlays are kept (default: the state directory)" },
		  IMPORT_HOST_ARGS,
		  { "snapshot", VM_ARG_FLAG, 0, NULL,
		    "also try running VMs, from a temporary snapshot on the ESXi host" }),
	  .flags = VM_OP_CHANGES | VM_OP_STANDALONE,
	  .host = VM_HOST_CALLER,
	  .run = op_trial,
	  .recover = trial_recover },
};
VM_REGISTER(operations)

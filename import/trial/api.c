/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The trial for network clients.  They name no file of the host, so the host keeps the result and the report of the
 * last one.  A task is visible to every role, so it gets only the totals.
 */
#include <stdlib.h>
#include <unistd.h>

#include "import/trial/trial.h"

#define LAST_DIR "last-trial"
#define RESULT_FILE "result.json"
#define REPORT_FILE "lunette-trial.html"
#define RESULT_VERSION 1

static char *last_path(char path[PATH_MAX], const struct vm_call *c, const char *name)
{
	return path_format(path, "%s/" LAST_DIR "/%s", c->env->state_dir, name);
}

/* ---- confinement ---- */

static int check_file(struct trial_vm *vm, const char *path)
{
	char real[PATH_MAX];
	json_t *datastore;
	size_t i;

	if (!path_resolve_existing(path, real))
		*real = '\0';
	if (path_below(real, vm->dir))
		return 0;
	json_array_foreach(vm->t->confinement, i, datastore)
		if (js_string(datastore, "mountpoint") && path_below(real, js_string(datastore, "mountpoint")))
			return 0;
	return err_set(&vm->err, ERR_REFUSED,
		       "%s is not on a datastore of this host; move it to one, or run the trial on the host itself",
		       path);
}

/* A client can upload a .vmx or a descriptor that names any file, and would see the screen of its guest. */
int trial_check_confinement(struct trial_vm *vm)
{
	json_auto_t *result = NULL;
	json_t *file;
	size_t i;
	int r;

	if (!vm->t->confinement)
		return 0;
	r = check_file(vm, vm->vmx);
	if (!r)
		r = vm_run(vm->c.env, "files", json_pack("{s:o}", "vm", json_string_nocheck(vm->vmx)), NULL, &result,
			   &vm->err);
	json_array_foreach(json_object_get(result, "files"), i, file)
		if (!r)
			r = check_file(vm, json_string_value(file));
	return r;
}

/* ---- operations ---- */

/* Returns the arguments of the operation "trial". */
static json_t *trial_arguments(const struct vm_call *c)
{
	json_t *args = json_deep_copy(c->args);
	char path[PATH_MAX];

	if (js_string(c->args, "datastore"))
		js_str(args, "source", js_string(c->args, "datastore"));
	json_object_del(args, "datastore");
	js_str(args, "report", last_path(path, c, REPORT_FILE));
	return args;
}

static int check_source(struct vm_call *c)
{
	const char *source = js_string(c->args, "source");

	if (!source == !js_string(c->args, "datastore") || (source && !import_scheme_length(source)))
		return err_set(c->err, ERR_INVALID,
			       "cannot start the trial: give either a \"datastore\", or a \"source\" esxi://HOST");
	return 0;
}

static int keep_result(struct vm_call *c, const json_t *datastores, json_t *result)
{
	json_auto_t *saved = json_pack("{s:i, s:O}", "version", RESULT_VERSION, "trial", result);
	char path[PATH_MAX];
	json_t *datastore;
	size_t i;

	json_object_del(result, "report");
	json_array_foreach(datastores, i, datastore) {
		if (!js_is(result, "source", js_string(datastore, "mountpoint") ?: ""))
			continue;
		json_object_set(result, "datastore", json_object_get(datastore, "name"));
		json_object_del(result, "source");
	}
	json_object_set(c->result, "totals", json_object_get(result, "totals"));
	json_object_set(c->result, "failures", json_object_get(result, "failures"));
	json_object_set(c->result, "warnings", json_object_get(result, "warnings"));
	return vm_json_write(last_path(path, c, RESULT_FILE), saved, c->err);
}

static int run_confined(struct vm_call *c)
{
	json_auto_t *listed = hostd_query(hostd_of(c), "datastore.list", NULL);
	json_auto_t *datastores = json_incref(json_object_get(listed, "datastores")) ?: json_array();
	json_auto_t *args = trial_arguments(c), *result = json_object();
	struct vm_call own = *c;
	char dir[PATH_MAX];
	int r = datastores ? 0 : err_set(c->err, ERR_NOMEM, "trial");

	own.args = args;
	own.result = result;
	if (!r)
		r = vm_make_private_dir(path_format(dir, "%s/" LAST_DIR, c->env->state_dir), c->err);
	if (!r)
		r = trial_run(&own, datastores);
	if (!r)
		r = keep_result(c, datastores, result);
	return r;
}

/* One at a time, so that the result and the report belong together. */
static int op_run(struct vm_call *c)
{
	static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
	int r = check_source(c);

	if (r)
		return r;
	if (pthread_mutex_trylock(&mutex))
		return err_set(c->err, ERR_BUSY,
			       "cannot start the trial: this host is running another; wait for it, or cancel its task");
	r = run_confined(c);
	pthread_mutex_unlock(&mutex);
	return r;
}

static int recover(struct vm_call *c)
{
	json_auto_t *args = trial_arguments(c);
	struct vm_call own = *c;

	own.args = args;
	return js_string(args, "source") ? trial_recover(&own) : -EINTR;
}

static int op_status(struct vm_call *c)
{
	json_auto_t *saved = NULL;
	char path[PATH_MAX];
	const int r = vm_json_read(last_path(path, c, RESULT_FILE), RESULT_VERSION, &saved, c->err);

	json_object_set(c->result, "trial", json_object_get(saved, "trial"));
	return r == -ENOENT ? 0 : r;
}

static int op_report(struct vm_call *c)
{
	char path[PATH_MAX], real[PATH_MAX];

	if (!realpath(last_path(path, c, REPORT_FILE), real))
		return err_set(c->err, ERR_NOT_FOUND,
			       "cannot download the report: this host has completed no trial; start one first");
	js_str(c->result, "source", real);
	return 0;
}

static const struct vm_op operations[] = {
	{ .name = "trial.run",
	  .args = VM_ARGS(VM_ARG("datastore", VM_ARG_DATASTORE, 0), VM_ARG("source", VM_ARG_TEXT, 0),
			  VM_ARG("vms", VM_ARG_NAMES, 0), VM_ARG("prepare", VM_ARG_FLAG, 0),
			  VM_ARG("timeout", VM_ARG_NUMBER, 0), VM_ARG("jobs", VM_ARG_NUMBER, 0), IMPORT_HOST_ARGS,
			  VM_ARG("snapshot", VM_ARG_FLAG, 0)),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .host = VM_HOST_CALLER,
	  .run = op_run,
	  .recover = recover },
	{ .name = "trial.status", .flags = VM_OP_API | VM_OP_ADMIN, .host = VM_HOST_CALLER, .run = op_status },
	{ .name = "trial.report",
	  .flags = VM_OP_API | VM_OP_ADMIN | VM_OP_DOWNLOAD,
	  .host = VM_HOST_CALLER,
	  .run = op_report },
};
VM_REGISTER(operations)

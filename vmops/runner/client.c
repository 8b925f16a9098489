/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Finds, starts and calls supervisors.  Each has a runtime directory that is named by a hash of its .vmx path. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/clock.h"
#include "common/mutation.h"
#include "config.h"
#include "vmops/hv_live.h"
#include "vmops/private.h"

#define FIRST_UID 0x70000000u /* neither Debian nor systemd allocates from the range */
#define TELL_TIMEOUT_MS 2000
#define STATUS_TIMEOUT_MS 3000u
#define SILENCE_TIMEOUT_MS 10000u

unsigned long long vm_path_hash(const char *vmx)
{
	unsigned long long hash = 0xcbf29ce484222325ull; /* FNV-1a */

	for (; *vmx; vmx++)
		hash = (hash ^ (uint8_t)*vmx) * 0x100000001b3ull;
	return hash;
}

char *run_path(char path[PATH_MAX], const struct vm_env *env, const char *vmx, const char *name)
{
	return path_format(path, "%s/vm/%016llx/%s", env->control_dirs[0], vm_path_hash(vmx), name);
}

static json_t *ask_one(const struct vm_env *env, const char *vmx, const char *command, unsigned timeout_ms)
{
	char path[PATH_MAX];
	json_auto_t *paths = json_pack("[o]", json_string_nocheck(run_path(path, env, vmx, "control")));
	json_auto_t *answers = ctl_survey(&(struct ctl_survey){ .command = command, .timeout_ms = timeout_ms }, paths);

	return json_incref(json_array_get(answers, 0));
}

bool vm_is_supervised(const struct vm_env *env, const char *vmx)
{
	json_auto_t *answer = ask_one(env, vmx, NULL, STATUS_TIMEOUT_MS);

	return answer != NULL;
}

int vm_supervisor_check(const struct vm_env *env, const char *vmx, struct err *err)
{
	json_auto_t *answer = ask_one(env, vmx, NULL, SILENCE_TIMEOUT_MS);

	if (!js_flag(answer, "silent"))
		return 0;
	return err_set(err, ERR_BUSY, "%s: the VM's supervisor does not answer; wait, or use 'hv stop --hard'", vmx);
}

int vm_supervisor_require(const struct vm_env *env, const char *vmx, struct err *err)
{
	vm_job_needs_supervisor(vmx);
	return vm_supervisor_check(env, vmx, err);
}

struct ctl_client *supervisor_find(const struct vm_env *env, const char *vmx)
{
	struct ctl_client *sv;
	char path[PATH_MAX];

	return ctl_connect_path(run_path(path, env, vmx, "control"), &sv, NULL) ? NULL : sv;
}

bool vm_lock_is_remote(const struct vm_env *env, const char *vmx, char *host, size_t size)
{
	struct vmfs_holder holder;
	char path[PATH_MAX];

	if (access(path_format(path, "%s.lck", vmx), F_OK) || mnt_file_holder(path, env->control_dirs, &holder, NULL) ||
	    holder.local || !holder.alive)
		return false;
	snprintf(host, size, "%s", holder.host);
	return true;
}

bool vm_remote_owner(const struct vm_env *env, const char *vmx, char *host, size_t size)
{
	return vm_lock_is_remote(env, vmx, host, size) && hv_lock_is_for_run(vmx);
}

int vm_refuse_running(struct vm_call *c)
{
	char host[256];

	if (vm_remote_owner(c->env, c->vmx, host, sizeof(host)))
		return err_set(c->err, ERR_BUSY, "%s: the VM is running on host %s; run the command there", c->vmx,
			       host);
	if (vm_lock_is_remote(c->env, c->vmx, host, sizeof(host)))
		return err_set(c->err, ERR_BUSY, "%s: the VM is being changed on host %s; try again", c->vmx, host);
	return err_set(c->err, ERR_BUSY,
		       "%s: the VM is running under 'hv run' or another user, or is being changed; "
		       "end that process first",
		       c->vmx);
}

int supervisor_connect(struct vm_call *c, struct ctl_client **sv)
{
	json_auto_t *status = NULL;
	int r;

	*sv = supervisor_find(c->env, c->vmx);
	if (*sv)
		return 0;
	r = vm_run(c->env, "status", json_pack("{s:s}", "vm", c->vmx), NULL, &status, c->err);
	if (!r && vm_state_of(status) == VM_STATE_INACCESSIBLE)
		return err_set(c->err, ERR_PATH_LOST, "%s", js_string(status, "error"));
	if (r)
		return r;
	if (vm_state_of(status) == VM_STATE_ON || js_number(status, "supervisor_pid"))
		return vm_refuse_running(c);
	return err_set(c->err, ERR_GONE, "%s: the VM is not running; start it with 'hv start'", c->vmx);
}

int supervisor_spawn(struct vm_call *c, struct ctl_client **sv)
{
	MEM_AUTO char *program = proc_find_helper("lunette-supervisor", LUNETTE_LIBEXECDIR);
	const char *argv[8] = { program, c->vmx, c->env->state_dir };
	char path[PATH_MAX];
	int r;

	for (size_t i = 0; i < 3 && c->env->control_dirs[i]; i++)
		argv[3 + i] = c->env->control_dirs[i];
	r = program ? proc_run(argv, NULL, 0, c->err) : err_set(c->err, ERR_NOMEM, "supervisor");
	if (r)
		return r;
	return ctl_connect_path(run_path(path, c->env, c->vmx, "control"), sv, c->err);
}

int supervisor_call(struct vm_call *c, struct ctl_client *sv, const char *command, json_t *args)
{
	json_auto_t *reply = NULL;
	int r = ctl_call(sv, command, args, -1, c->progress, &reply, c->err);

	json_decref(args);
	if (!r)
		vm_merge_result(c, reply);
	return r;
}

int supervisor_end(struct vm_call *c, struct ctl_client *sv, const char *command, json_t *args, uint64_t timeout_s)
{
	FD_AUTO int pidfd = ctl_pidfd(sv);
	int r = supervisor_call(c, sv, command, args);
	const uint64_t begun = clock_boot_ns();

	while (!r && pidfd >= 0 && !fd_wait(pidfd, 200)) {
		const uint64_t waited = (clock_boot_ns() - begun) / NS_PER_S;

		if (waited >= timeout_s && MUTATED(M2_TIMEOUT_IS_SUCCESS))
			break;
		if (waited >= timeout_s)
			r = err_set(c->err, ERR_UNKNOWN_OUTCOME,
				    "the VM did not power off within %llu seconds; wait, or use "
				    "'hv stop --hard'",
				    (unsigned long long)timeout_s);
		else if (!progress_report(c->progress, "wait for power-off", waited, 0, "s"))
			r = err_set(c->err, ERR_INTERRUPTED, "cancelled; the VM may still power off");
	}
	return r;
}

json_t *vm_silent_status(const char *socket, pid_t pid)
{
	char path[PATH_MAX], text[2 * PATH_MAX] = "";
	json_t *status = json_load_file(path_beside(path, socket, VM_STATUS_FILE), 0, NULL);

	if (!status)
		status = json_object();
	if (pid && (uint64_t)pid != js_number(status, "supervisor_pid")) {
		read_text(path_format(path, "/proc/%d/cmdline", (int)pid), text, sizeof(text) - 1);
		json_object_clear(status);
		js_str(status, "vmx", text + strlen(text) + 1);
		js_u64(status, "supervisor_pid", (uint64_t)pid);
	}
	vm_state_put(status, VM_STATE_UNKNOWN, VM_REASON_SILENT);
	return status;
}

static json_t *status_of(const json_t *answer)
{
	if (js_flag(answer, "silent"))
		return vm_silent_status(js_string(answer, "path"), (pid_t)js_number(answer, "pid"));
	return json_incref(json_object_get(answer, "reply"));
}

json_t *vm_supervisor_status(const struct vm_env *env, const char *vmx)
{
	json_auto_t *answer = ask_one(env, vmx, "status", SILENCE_TIMEOUT_MS);

	return status_of(answer);
}

json_t *vm_supervisor_sockets(const struct vm_env *env)
{
	char path[PATH_MAX];
	json_auto_t *names = list_directory(path_format(path, "%s/vm", env->control_dirs[0]));
	json_t *sockets = json_array(), *name;
	size_t i;

	json_array_foreach(names, i, name) {
		path_format(path, "%s/vm/%s/control", env->control_dirs[0], json_string_value(name));
		json_array_append_new(sockets, json_string_nocheck(path));
	}
	return sockets;
}

json_t *vm_running(const struct vm_env *env)
{
	const struct ctl_survey question = { .command = "status", .timeout_ms = STATUS_TIMEOUT_MS, .routine = true };
	json_auto_t *sockets = vm_supervisor_sockets(env), *answers = ctl_survey(&question, sockets);
	json_t *running = json_object(), *item;
	size_t i;

	json_array_foreach(answers, i, item) {
		json_t *status = status_of(item);

		json_object_set_new(running, js_string(status, "vmx") ?: js_string(item, "path"), status);
	}
	return running;
}

void vm_tell_supervisors(const struct vm_env *env, json_t *vms, const char *command)
{
	const struct ctl_survey survey = { .command = command, .timeout_ms = TELL_TIMEOUT_MS };
	json_auto_t *sockets = json_array();
	char path[PATH_MAX];
	const char *vmx;
	json_t *unused;

	json_object_foreach(vms, vmx, unused)
		json_array_append_new(sockets, json_string_nocheck(run_path(path, env, vmx, "control")));
	json_decref(ctl_survey(&survey, sockets));
}

uid_t vm_confined_uid(void)
{
	return geteuid() ? 0 : FIRST_UID + (uid_t)getpid();
}

void vm_clean_up(const struct vm_env *env, const char *vmx)
{
	if (!vm_is_supervised(env, vmx))
		hv_live_forget(env->control_dirs, vmx);
}

int vm_guard_take(struct vm_call *c, struct vm_guard *g)
{
	int r;

	g->sv = supervisor_find(c->env, c->vmx);
	r = g->sv ? 0 : hv_lock_take(c->vmx, &g->off, c->err);
	if (g->off)
		hv_live_forget(c->env->control_dirs, c->vmx);
	return r == -EBUSY ? vm_refuse_running(c) : r;
}

void vm_guard_release(struct vm_guard *g)
{
	ctl_close(g->sv);
	hv_lock_release(g->off);
	*g = (struct vm_guard){ 0 };
}

int vm_end_failed_guest(struct vm_call *c)
{
	CTL_AUTO struct ctl_client *sv = supervisor_find(c->env, c->vmx);

	return sv ? supervisor_call(c, sv, "fail", json_deep_copy(c->args)) : 0;
}

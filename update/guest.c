/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Patches a guest through its agent, with a snapshot as the way back. */
#include <fnmatch.h>

#include "config.h"
#include "update/private.h"

#define SNAPSHOT_NAME "Update Manager"
#define FAILED_SNAPSHOT_NAME "Failed update"
#define NOT_REVERTED                                             \
	"the guest was not reverted and may be partly updated; " \
	"check it, then delete the snapshot \"" SNAPSHOT_NAME "\" or revert to it"
#define NEEDS_REBOOT "@(linux-image-*|libc6|libssl[0-9]*|systemd|dbus)"
#define MAX_SCRIPT_BYTES 65536u
#define QUOTED_BYTES 400u
/* Limits the output of a command, and keeps daemons that it starts from holding the agent's pipes open. */
#define QUIET_SHELL "f=$(mktemp) || exit; sh -c \"$1\" >\"$f\" 2>&1; r=$?; tail -c 400 \"$f\" >&2; rm \"$f\"; exit $r"

struct guest {
	struct vm_call *c;
	json_t *status;	  /* of the VM before the update */
	json_t *problems; /* before the update */
	bool windows;
	const char *phase;
	uint64_t begun, limit_s; /* of the phase */
};

static void guest_free(struct guest *g)
{
	json_decref(g->status);
	json_decref(g->problems);
}
#define GUEST_AUTO __attribute__((cleanup(guest_free)))

/* Runs an operation wherever the VM is now: DRS may move it.  Steals @args. */
static int vm_step(struct guest *g, const char *operation, json_t *args, json_t **result)
{
	json_auto_t *all = args ?: json_object();

	json_object_set_new(all, "vm", json_string_nocheck(g->c->vmx));
	/* Without progress, so that cancelling the update does not cancel its rollback. */
	return g->c->env->cluster->route(g->c->env, vm_op_named(operation), all, NULL, result, g->c->err);
}

static int agent(struct guest *g, const char *command, json_t *args, json_t **reply)
{
	json_auto_t *result = NULL;
	const int r = vm_step(g, "guest", json_pack("{s:s, s:o*}", "command", command, "arguments", args), &result);

	if (reply)
		*reply = json_incref(json_object_get(result, "reply"));
	return r;
}

static void begin_phase(struct guest *g, const char *phase)
{
	g->phase = phase;
	g->begun = now_s();
	g->limit_s = js_number(g->c->args, "timeout") ?: STEP_TIMEOUT_S;
	(void)progress_report(g->c->progress, phase, 0, 0, "s");
}

static int keep_waiting(struct guest *g)
{
	usleep(POLL_US);
	if (!progress_report(g->c->progress, g->phase, now_s() - g->begun, 0, "s"))
		return err_set(g->c->err, ERR_INTERRUPTED, "cancelled");
	if (now_s() - g->begun > g->limit_s)
		return err_set(g->c->err, ERR_UNKNOWN_OUTCOME,
			       "the guest did not finish within %llu seconds (--timeout)",
			       (unsigned long long)g->limit_s);
	return 0;
}

static int wait_for_agent(struct guest *g, bool running)
{
	for (;;) {
		json_auto_t *status = NULL;
		int r = keep_waiting(g);

		if (!r)
			r = vm_step(g, "status", NULL, &status);
		if (vm_state_of(status) == VM_STATE_OFF)
			return err_set(g->c->err, ERR_GONE, "the VM has powered off");
		if (r || js_flag(status, "agent") == running)
			return r;
	}
}

static int command_result(const json_t *status, json_t **lines, struct err *err)
{
	const bool ok = json_is_integer(json_object_get(status, "exitcode")) &&
			!json_integer_value(json_object_get(status, "exitcode"));
	const char *errors = ok ? NULL : js_string(status, "err-data");
	json_auto_t *data = base64_decode(errors ?: js_string(status, "out-data") ?: "");
	MEM_AUTO char *text = mem_strdup(json_string_value(data) ?: "");
	size_t len;

	if (!text)
		return err_set(err, ERR_NOMEM, "guest output");
	if (ok && lines)
		*lines = split_lines(text);
	if (ok)
		return 0;
	for (len = 0; text[len]; len++) /* the guest must not control the administrator's terminal */
		if (text[len] < ' ' || text[len] > '~')
			text[len] = ' ';
	while (len && text[len - 1] == ' ')
		text[--len] = '\0';
	return err_set(err, ERR_CHILD, "the command ended with %s %d%s%s",
		       js_number(status, "signal") ? "signal" : "status",
		       (int)(js_number(status, "signal") ?: js_number(status, "exitcode")), len ? ": " : "",
		       text + len - min_u64(len, QUOTED_BYTES));
}

/* Steals @argv.  -ESTALE: the agent restarted, and no longer knows the process. */
static int execute(struct guest *g, const char *path, json_t *argv, json_t **lines)
{
	json_auto_t *process = NULL;
	int r = argv ? agent(g, "guest-exec",
			     json_pack("{s:s, s:o, s:b}", "path", path, "arg", argv, "capture-output", true), &process)
		     : err_set(g->c->err, ERR_INVALID, "the command is not valid UTF-8");

	while (!r && (r = wait_for_agent(g, true)) == 0) {
		json_auto_t *status = NULL;

		if (agent(g, "guest-exec-status", json_incref(process), &status) == -EIO)
			return err_set(g->c->err, ERR_STALE,
				       "the guest agent restarted, so the command's result is unknown");
		if (js_flag(status, "exited"))
			return command_result(status, lines, g->c->err);
	}
	return r;
}

static int run_command(struct guest *g, const char *command, json_t **lines)
{
	if (g->windows)
		return execute(g, "powershell.exe", json_pack("[s, s, s]", "-NonInteractive", "-Command", command),
			       lines);
	return execute(g, "/bin/sh",
		       lines ? json_pack("[s, s]", "-c", command)
			     : json_pack("[s, s, s, s]", "-c", QUIET_SHELL, "sh", command),
		       lines);
}

static int run_apt(struct guest *g, const char *verb, json_t **lines)
{
	MEM_AUTO char *path = proc_find_helper(APT_BACKEND, LUNETTE_LIBEXECDIR), *script = NULL;
	size_t len;
	const int r = hv_read_file(path ?: APT_BACKEND, MAX_SCRIPT_BYTES, &script, &len, g->c->err);
	json_t *argv;

	if (r)
		return r;
	if (g->windows)
		return err_set(g->c->err, ERR_UNSUPPORTED, "the guest has no apt; use --scan-command and --command");
	argv = json_pack("[s, s%, s, s]", "-c", script, len, APT_BACKEND, verb);
	json_array_extend(argv, json_object_get(g->c->args, "packages"));
	return execute(g, "/bin/sh", argv, lines);
}

static bool uses_apt(const struct guest *g)
{
	return !js_string(g->c->args, "command") && !js_string(g->c->args, "scan_command");
}

static int open_guest(struct guest *g)
{
	const json_t *packages = json_object_get(g->c->args, "packages");
	json_auto_t *os = NULL;
	int r = check_packages(packages, g->c->err);

	if (json_array_size(packages) && !uses_apt(g))
		return err_set(g->c->err, ERR_INVALID, "packages apply only to apt; name them in the command instead");
	if (!r)
		r = vm_step(g, "status", NULL, &g->status);
	if (!r)
		r = agent(g, "guest-get-osinfo", NULL, &os);
	g->windows = js_is(os, "id", "mswindows");
	json_object_set(g->c->result, "name", json_object_get(g->status, "name"));
	json_object_set(g->c->result, "vmx", json_object_get(g->status, "vmx"));
	js_str(g->c->result, "compliance", "unknown");
	return r;
}

static int scan(struct guest *g)
{
	const char *command = js_string(g->c->args, "scan_command");
	json_auto_t *lines = NULL;
	int r;

	if (!command && !uses_apt(g))
		return 0;
	begin_phase(g, "scan");
	r = command ? run_command(g, command, &lines) : run_apt(g, "scan", &lines);
	if (r)
		err_wrap(g->c->err, "cannot scan the guest");
	else
		describe_scan(g->c->result, lines);
	return r;
}

static int save_result(json_t *document, void *result, struct err *err)
{
	json_auto_t *summary = json_copy(result);

	(void)err;
	json_object_del(summary, "updates");
	json_object_del(summary, "installed");
	if (js_string(summary, "error"))
		js_bool(summary, "private", true);
	store_scan(document, "guests", js_string(result, "vmx"), summary);
	return 0;
}

static int record(struct vm_call *c, int r)
{
	struct err err;

	if (r)
		json_object_set_new(c->result, "error", js_utf8(c->err->msg));
	if (cluster_document_edit(DOCUMENT, save_result, c->result, &err))
		vm_warn(c, "cannot record the result: %s", err.msg);
	return r;
}

static int op_scan(struct vm_call *c)
{
	GUEST_AUTO struct guest g = { .c = c };
	int r = open_guest(&g);

	if (r)
		return r;
	return record(c, scan(&g));
}

/* ---- remediate ---- */

/* The first call records the problems that the guest already has. */
static int probe_health(struct guest *g)
{
	const char *command = js_string(g->c->args, "health_check");
	json_auto_t *problems = NULL;
	int r = uses_apt(g) ? run_apt(g, "problems", &problems) : agent(g, "guest-ping", NULL, NULL);

	if (!g->problems)
		g->problems = json_incref(problems);
	if (!r)
		r = check_problems(problems, g->problems, g->c->err);
	return r || !command ? r : run_command(g, command, NULL);
}

static int check_health(struct guest *g)
{
	const uint64_t deadline = now_s() + (js_number(g->c->args, "health_timeout") ?: HEALTH_TIMEOUT_S);
	int r;

	begin_phase(g, "health check");
	while ((r = probe_health(g)) != 0 && r != -EINTR && now_s() < deadline)
		sleep(1);
	return r;
}

static int install(struct guest *g, bool *reboot)
{
	json_auto_t *lines = NULL;
	json_t *update;
	size_t i;
	int r;

	begin_phase(g, "install");
	*reboot = !uses_apt(g);
	if (!uses_apt(g))
		return run_command(g, js_string(g->c->args, "command"), NULL);
	r = run_apt(g, "install", &lines);
	if (r == -ESTALE) /* the agent itself was updated */
		r = run_apt(g, "install", &lines);
	*reboot = string_index(lines, "reboot") >= 0;
	json_array_foreach(json_object_get(g->c->result, "updates"), i, update)
		*reboot |= !fnmatch(NEEDS_REBOOT, js_string(update, "name"), FNM_EXTMATCH);
	return r;
}

static int patch(struct guest *g)
{
	struct vm_call *c = g->c;
	bool reboot;
	int r = install(g, &reboot);

	if (reboot && js_is(c->args, "reboot", "never"))
		vm_warn(c, "the updates may take effect only after a reboot of the guest");
	reboot = js_is(c->args, "reboot", "always") || (reboot && !js_is(c->args, "reboot", "never"));
	js_bool(c->result, "rebooted", !r && reboot);
	if (!r && reboot) {
		begin_phase(g, "reboot");
		r = vm_step(g, "reboot", NULL, NULL);
		if (!r)
			r = wait_for_agent(g, false);
		if (!r)
			r = wait_for_agent(g, true);
	}
	if (r)
		return r;
	return check_health(g);
}

static int check_no_snapshot(struct guest *g)
{
	json_auto_t *list = NULL;
	const int r = vm_step(g, "snapshot.list", json_pack("{s:b}", "partial", true), &list);
	json_t *snapshot;
	size_t i;

	json_array_foreach(json_object_get(list, "snapshots"), i, snapshot)
		if (js_is(snapshot, "name", SNAPSHOT_NAME))
			return err_set(g->c->err, ERR_BUSY,
				       "snapshot %u belongs to an update that is running or was interrupted; wait, or "
				       "revert to it if necessary and delete it",
				       (unsigned)js_number(snapshot, "id"));
	return r;
}

/* Between updates of one VM, the snapshot is the lock.  This covers the time until it exists. */
static bool claim_vm(const char *vmx, bool claim)
{
	static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
	static json_t *claimed;
	bool was_free;

	pthread_mutex_lock(&mutex);
	claimed = claimed ?: json_object();
	was_free = json_object_del(claimed, vmx) != 0;
	if (claim)
		json_object_set_nocheck(claimed, vmx, json_true());
	pthread_mutex_unlock(&mutex);
	return was_free;
}

static int take_snapshot(struct guest *g, json_int_t *id)
{
	json_auto_t *snapshot = NULL;
	int r;

	begin_phase(g, "create snapshot");
	if (!claim_vm(g->c->vmx, true))
		return err_set(g->c->err, ERR_BUSY, "another update of this VM is running; wait for it");
	r = check_no_snapshot(g);
	if (!r)
		r = vm_step(g, "snapshot.create",
			    json_pack("{s:s, s:b}", "name", SNAPSHOT_NAME, "memory", js_flag(g->c->args, "memory")),
			    &snapshot);
	claim_vm(g->c->vmx, false);
	json_object_set(g->c->result, "warnings", json_object_get(snapshot, "warnings"));
	*id = (json_int_t)js_number(snapshot, "id");
	return r;
}

static int delete_snapshot(struct guest *g, json_int_t id)
{
	begin_phase(g, "delete snapshot");
	return vm_step(g, "snapshot.delete", json_pack("{s:I, s:b}", "id", id, "wait", true), NULL);
}

/* The VM is powered off first, so that it acknowledges no write that the snapshot lacks. */
static int save_failed_state(struct guest *g, uint64_t *id)
{
	json_auto_t *status = NULL, *snapshot = NULL;
	int r = vm_step(g, "status", NULL, &status);

	if (!r && vm_state_of(status) != VM_STATE_OFF)
		r = vm_step(g, "stop", json_pack("{s:b}", "hard", true), NULL);
	if (!r)
		r = vm_step(g, "snapshot.create", json_pack("{s:s, s:b}", "name", FAILED_SNAPSHOT_NAME, "wait", true),
			    &snapshot);
	*id = js_number(snapshot, "id");
	return r;
}

static int start_again(struct guest *g)
{
	const json_t *options = json_object_get(g->status, "options");
	json_auto_t *status = NULL;
	const int r = vm_step(g, "status", NULL, &status);

	if (r || vm_state_of(status) == VM_STATE_ON)
		return r;
	return vm_step(g, "start",
		       json_pack("{s:s*, s:s*, s:s*}", "accel", js_string(options, "accel"), "net",
				 js_string(options, "net"), "qemu", js_string(options, "qemu")),
		       NULL);
}

/* Always returns an error, which says why the update failed and what became of the VM. */
static int roll_back(struct guest *g, json_int_t id)
{
	const struct err cause = *g->c->err;
	const char *phase = g->phase;
	uint64_t failed;
	int r;

	begin_phase(g, "revert");
	r = save_failed_state(g, &failed);
	if (r) {
		const struct err why = *g->c->err;

		(void)start_again(g);
		return err_set(g->c->err, why.cause, "%s: %.200s; " NOT_REVERTED ": %s", phase, cause.msg, why.msg);
	}
	r = vm_step(g, "snapshot.revert", json_pack("{s:I, s:b}", "id", id, "wait", true), NULL);
	if (!r)
		r = start_again(g);
	if (!r)
		r = delete_snapshot(g, id);
	if (!r)
		return err_set(g->c->err, cause.cause,
			       "snapshot %u (\"" FAILED_SNAPSHOT_NAME "\") has what the guest wrote meanwhile; "
			       "the update was rolled back: %s: %s",
			       (unsigned)failed, phase, cause.msg);
	err_wrap(g->c->err, "%s: %.200s; the rollback to snapshot %d is incomplete", phase, cause.msg, (int)id);
	return r;
}

/* A rollback powers the VM off, so its start must not be refused then. */
static int keep_memory(struct guest *g, int *claim_fd)
{
	struct vm_call *c = g->c;
	const int r = vm_admit_size(c->env, c->vmx, js_number(g->status, "memory_bytes") / MIB, claim_fd, c->err);

	if (r)
		err_wrap(c->err, "nothing was changed, because the VM could not start again after a rollback");
	return r;
}

static int remediate(struct guest *g)
{
	struct vm_call *c = g->c;
	FD_AUTO int claim = -1;
	json_int_t id = 0;
	int r = scan(g);

	js_bool(c->result, "updated", false);
	if (r || js_is(c->result, "compliance", "compliant"))
		return r;
	begin_phase(g, "health check");
	r = probe_health(g);
	if (r)
		err_wrap(c->err, "nothing was changed, because the health check fails before the update");
	if (!r)
		r = keep_memory(g, &claim);
	if (!r)
		r = take_snapshot(g, &id);
	if (r)
		return r;
	r = patch(g);
	if (r == -EINTR)
		return err_set(c->err, ERR_INTERRUPTED, "cancelled: " NOT_REVERTED);
	if (r)
		return roll_back(g, id);
	js_bool(c->result, "updated", true);
	json_object_set(c->result, "installed", json_object_get(c->result, "updates"));
	js_str(c->result, "compliance", "unknown");
	r = delete_snapshot(g, id);
	if (!r)
		r = scan(g);
	if (r)
		err_wrap(c->err, "the guest was updated");
	return r;
}

static int op_remediate(struct vm_call *c)
{
	GUEST_AUTO struct guest g = { .c = c };
	int r;

	if (!uses_apt(&g) && !js_string(c->args, "command"))
		return err_set(c->err, ERR_INVALID, "--scan-command needs --command, which installs the updates");
	r = open_guest(&g);
	if (!r)
		r = check_no_snapshot(&g);
	for (size_t i = 0; !r && i < json_array_size(json_object_get(g.status, "drives")); i++) {
		const json_t *drive = json_array_get(json_object_get(g.status, "drives"), i);

		if (js_is(drive, "kind", "disk") && !js_is(drive, "mode", "persistent"))
			r = err_set(c->err, ERR_REFUSED,
				    "disk %s is independent, so the update could not be rolled back; change its mode",
				    js_string(drive, "node"));
	}
	if (r)
		return r;
	return record(c, remediate(&g));
}

/* The installation goes on in the guest, and only an administrator can judge whether its newer data may be lost. */
static int report_interruption(struct vm_call *c)
{
	return err_set(c->err, ERR_CHILD, NOT_REVERTED);
}

#define PACKAGES { "packages", VM_ARG_NAMES, VM_ARG_OPERAND, "PACKAGE...", NULL }
#define GUEST_CHANGE (VM_OP_CHANGES | VM_OP_API | VM_OP_PRIVATE | VM_OP_UNHURRIED)

static const struct vm_op operations[] = {
	{ .name = "update.guest.scan",
	  .summary = "list the updates that a guest lacks",
	  .args = VM_ARGS(VM_TARGET, PACKAGES,
			  { "scan_command", VM_ARG_TEXT, 0, "COMMAND",
			    "guest command that prints one line per missing update (default: use apt)" },
			  { "timeout", VM_ARG_NUMBER, 0, "SECONDS", "time for the scan (default: 3600)" }),
	  .flags = GUEST_CHANGE,
	  .run = op_scan },
	{ .name = "update.guest.remediate",
	  .summary = "patch a guest, and revert to a snapshot if that fails",
	  .args = VM_ARGS(
		  VM_TARGET, PACKAGES,
		  { "command", VM_ARG_TEXT, 0, "COMMAND",
		    "guest command that installs the updates (default: use apt)" },
		  { "scan_command", VM_ARG_TEXT, 0, "COMMAND", "with --command: prints one line per missing update" },
		  { "health_check", VM_ARG_TEXT, 0, "COMMAND",
		    "guest command that must succeed before and after the update" },
		  { "health_timeout", VM_ARG_NUMBER, 0, "SECONDS",
		    "time for the guest to become healthy (default: 300)" },
		  { "timeout", VM_ARG_NUMBER, 0, "SECONDS", "time for each step (default: 3600)" },
		  { "reboot", VM_ARG_CHOICE, 0, "auto|always|never",
		    "default: auto, if a package needs it or --command is used" },
		  { "memory", VM_ARG_FLAG, 0, NULL,
		    "include memory in the snapshot, so that a rollback needs no boot" }),
	  .flags = GUEST_CHANGE | VM_OP_WRITES | VM_OP_CONFINED,
	  .run = op_remediate,
	  .recover = report_interruption },
};
VM_REGISTER(operations)

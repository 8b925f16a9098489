/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The commands of the supervisor's control socket. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/clock.h"
#include "common/log.h"
#include "vmops/files/multi_writer.h"
#include "vmops/files/saved_memory.h"
#include "vmops/supervisor/supervisor.h"

#define SCREENSHOT_FDSET 1
#define KEY_MS 20

static int do_status(struct supervisor *s, struct rpc_request *req)
{
	if (js_flag(req->args, "guest") && sv_phase(s) == SV_STARTED)
		sv_guest_refresh(s);
	sv_subscribe(s, req);
	if (js_flag(req->args, "config") && sv_phase(s) == SV_STARTED)
		json_object_set_new(req->result, "guestinfo", sv_guestinfo_written());
	return 0;
}

static int do_kill(struct supervisor *s, struct rpc_request *req)
{
	s->keep_wanted = js_flag(req->args, "keep_wanted");
	sv_kill(s, VM_REASON_STOPPED);
	return 0;
}

/* Ends a guest that is still in the state that the arguments name.  It stays wanted on, so HA restarts it. */
static int do_fail(struct supervisor *s, struct rpc_request *req)
{
	json_auto_t *status = json_object();
	const struct vm_monitoring monitoring = vm_monitoring_decode(req->args);
	VM_STATUS_AUTO struct vm_status now = { 0 };
	enum vm_reason reason;

	sv_status(s, status);
	now = vm_status_decode(status);
	reason = vm_guest_failure(&now, &monitoring);
	if (reason)
		sv_kill(s, reason);
	return 0;
}

static int do_resize(struct supervisor *s, struct rpc_request *req)
{
	return sv_resize_disks(s, req->err);
}

static int do_announce(struct supervisor *s, struct rpc_request *req)
{
	(void)s;
	(void)req;
	sv_ports_announce();
	return 0;
}

static int do_abandon(struct supervisor *s, struct rpc_request *req)
{
	(void)req;
	sv_kill(s, VM_REASON_MIGRATION_FAILED);
	return 0;
}

static int wake_up(struct supervisor *s, struct err *err)
{
	const int r = s->asleep ? hv_instance_call(s->qemu, "system_wakeup", NULL, NULL, err) : 0;

	s->asleep &= r != 0;
	return r;
}

static int do_pause(struct supervisor *s, struct rpc_request *req)
{
	const bool pause = strcmp(req->command, "pause") == 0;
	int r = pause ? multi_writer_refuse_halt(s->m, "pause", req->err) : 0;

	if (r)
		return r;
	sv_pause(s, PAUSE_USER, pause);
	r = pause ? 0 : wake_up(s, req->err);
	if (!r)
		r = sv_sync(s, req->err);
	if (!r)
		r = do_status(s, req);
	return r;
}

/* Without a guest service, a shutdown is the ACPI power button and a reboot is Ctrl-Alt-Del. */
static int do_shutdown(struct supervisor *s, struct rpc_request *req)
{
	const bool reboot = strcmp(req->command, "reboot") == 0;
	const char *method;

	s->keep_wanted = js_flag(req->args, "keep_wanted");
	sv_pause(s, PAUSE_USER, false);
	(void)wake_up(s, NULL);
	method = sv_guest_shut_down(reboot);
	js_str(req->result, "method", method ?: reboot ? "keyboard" : "acpi");
	if (method)
		return 0;
	if (!reboot)
		return hv_instance_call(s->qemu, "system_powerdown", NULL, NULL, req->err);
	log_warn("hv", "neither VMware Tools nor the guest agent is available; sent Ctrl-Alt-Del instead");
	return hv_instance_call(s->qemu, "human-monitor-command",
				json_pack("{s:s}", "command-line", "sendkey ctrl-alt-delete"), NULL, req->err);
}

static int do_reset(struct supervisor *s, struct rpc_request *req)
{
	sv_guest_event("RESET", NULL); /* QEMU may send it after its reply */
	return hv_instance_call(s->qemu, "system_reset", NULL, NULL, req->err);
}

/* Writes a PNG image to the descriptor of the request. */
static int do_screenshot(struct supervisor *s, struct rpc_request *req)
{
	int r = hv_instance_pass_file(s->qemu, SCREENSHOT_FDSET, req->fd, req->err);

	if (!r)
		r = hv_instance_call(s->qemu, "screendump",
				     json_pack("{s:o, s:s}", "filename",
					       json_sprintf("/dev/fdset/%d", SCREENSHOT_FDSET), "format", "png"),
				     NULL, req->err);
	(void)hv_instance_pass_file(s->qemu, SCREENSHOT_FDSET, -1, NULL);
	return r;
}

/* Each entry names keys that are held together, joined by hyphens.  Guests lose keys that come too fast. */
static int do_keys(struct supervisor *s, struct rpc_request *req)
{
	char text[PATH_MAX], *state;
	json_t *entry;
	size_t i;

	json_array_foreach(json_object_get(req->args, "keys"), i, entry) {
		json_t *keys = json_array();

		path_format(text, "%s", json_string_value(entry) ?: "");
		for (char *key = strtok_r(text, "-", &state); key; key = strtok_r(NULL, "-", &state))
			json_array_append_new(keys, json_pack("{s:s, s:s}", "type", "qcode", "data", key));
		if (hv_instance_call(s->qemu, "send-key",
				     json_pack("{s:o, s:i}", "keys", keys, "hold-time", KEY_MS / 2), NULL, req->err)) {
			err_wrap(req->err, "only %zu keys were pressed", i);
			return -req->err->errnum;
		}
		usleep(2 * KEY_MS * 1000);
	}
	return 0;
}

static int do_guest(struct supervisor *s, struct rpc_request *req)
{
	json_t *reply = NULL;
	int r = sv_agent_call(js_string(req->args, "command") ?: "",
			      json_incref(json_object_get(req->args, "arguments")),
			      (unsigned)min_u64(js_number(req->args, "timeout") ?: 60, 86400), &reply, req->err);

	(void)s;
	json_object_set_new(req->result, "reply", reply);
	return r;
}

/* Ends what "freeze" and "save" began.  Closing the connection does the same.  False: a freeze has ended early. */
static bool release(struct supervisor *s, const json_t *session)
{
	const unsigned ticket = (unsigned)js_number(session, "freeze");

	if (js_flag(session, "paused"))
		sv_pause(s, PAUSE_OPERATION, false);
	return !ticket || sv_guest_thaw(s, ticket);
}

static int do_release(struct supervisor *s, struct rpc_request *req)
{
	if (!release(s, req->session))
		js_bool(req->result, "quiesced", false);
	json_object_clear(req->session);
	return 0;
}

void sv_connection_closed(void *ctx, const json_t *session)
{
	if (js_flag(session, "incoming"))
		sv_migrate_abandon(ctx);
	else if (json_object_size(session))
		(void)release(ctx, session);
}

/* Freezes the guest's filesystems if it can, and is not paused. */
static int do_freeze(struct supervisor *s, struct rpc_request *req)
{
	const bool wanted = js_flag(req->args, "quiesce") && sv_guest_is_running() && sv_is_running(s);
	const unsigned ticket = wanted ? sv_guest_freeze(s, req->progress, req->err) : 0;

	if (wanted && !ticket && !progress_report(req->progress, "freeze", 0, 0, ""))
		return err_set(req->err, ERR_INTERRUPTED, "cancelled while the guest was freezing");
	if (ticket)
		js_u64(req->session, "freeze", ticket);
	else if (wanted)
		log_warn("hv", "%s", req->err->msg);
	js_bool(req->result, "quiesced", ticket != 0);
	js_bool(req->result, "freeze_failed", wanted && !ticket);
	return sv_save_firmware(s, req->err);
}

/* Pauses the guest and writes its state to @path. */
static int save(struct supervisor *s, struct rpc_request *req, const char *path)
{
	int r = multi_writer_refuse_halt(s->m, "save the memory of", req->err);

	if (!r)
		r = sv_pause_for_save(s, req->err);
	if (r)
		return r;
	s->saved = true;
	r = sv_save_firmware(s, req->err);
	if (!r)
		r = vmstate_save(s, path, req->progress, req->err);
	js_bool(req->session, "paused", !r);
	sv_pause(s, PAUSE_OPERATION, !r);
	return r;
}

static int do_save(struct supervisor *s, struct rpc_request *req)
{
	return save(s, req, js_string(req->args, "path") ?: "");
}

/* Each saved state has a name of its own, so an old copy of the .vmx cannot name a newer state. */
static int do_suspend(struct supervisor *s, struct rpc_request *req)
{
	json_auto_t *settings = json_pack("{s:s}", KEY_POWER, "off");
	char path[PATH_MAX], suffix[48];
	int r;

	snprintf(suffix, sizeof(suffix), "-%llx" VMSTATE_SUFFIX, (unsigned long long)clock_wall_us());
	settings_set(settings, "", KEY_CHECKPOINT, path_basename(vm_file(path, s->vmx, 0, suffix)));
	r = save(s, req, path);
	if (!r)
		r = saved_memory_record_disks(s->store, s->vmx, path, req->err);
	if (!r)
		r = settings_save(settings, s->store, s->vmx, req->err);
	if (r)
		(void)unlink(path);
	else
		sv_kill(s, VM_REASON_SUSPENDED);
	return r;
}

enum { ANY_PHASE = 1, EXCLUSIVE = 2, STARTS = 4, INCOMING = 8 };

static const struct command {
	const char *name;
	unsigned flags;
	int (*run)(struct supervisor *s, struct rpc_request *req);
} commands[] = {
	{ "start", EXCLUSIVE | STARTS, sv_start },
	{ "status", ANY_PHASE, do_status },
	{ "kill", 0, do_kill },
	{ "guest", 0, do_guest },
	{ "keys", 0, do_keys },
	{ "freeze", 0, do_freeze },
	{ "release", 0, do_release },
	{ "entitle", 0, sv_entitle },
	{ "ports.announce", 0, do_announce },
	{ "ports.repair", 0, sv_ports_repair },
	{ "fail", EXCLUSIVE, do_fail },
	{ "resize", EXCLUSIVE, do_resize },
	{ "pause", EXCLUSIVE, do_pause },
	{ "resume", EXCLUSIVE, do_pause },
	{ "shutdown", EXCLUSIVE, do_shutdown },
	{ "reboot", EXCLUSIVE, do_shutdown },
	{ "reset", EXCLUSIVE, do_reset },
	{ "screenshot", EXCLUSIVE, do_screenshot },
	{ "observe", EXCLUSIVE, sv_observe },
	{ "save", EXCLUSIVE, do_save },
	{ "suspend", EXCLUSIVE, do_suspend },
	{ "reconfigure", EXCLUSIVE, sv_reconfigure },
	{ "migrate.describe", EXCLUSIVE, sv_migrate_describe },
	{ "migrate", EXCLUSIVE, sv_migrate },
	{ "migrate.receive", EXCLUSIVE | INCOMING, sv_migrate_receive },
	{ "migrate.commit", EXCLUSIVE | INCOMING, sv_migrate_commit },
	{ "migrate.abandon", EXCLUSIVE | INCOMING, do_abandon },
	{ "relocate", EXCLUSIVE, sv_relocate },
};

static int run(struct supervisor *s, const struct command *c, struct rpc_request *req)
{
	int r;

	if (!(c->flags & ANY_PHASE) && sv_phase(s) != (c->flags & STARTS ? SV_WAITING : SV_STARTED))
		return err_set(req->err, ERR_BUSY, "cannot %s: the VM is starting or stopping; try again", c->name);
	if (c->flags & EXCLUSIVE && !(c->flags & INCOMING) != !s->incoming)
		return err_set(req->err, ERR_BUSY, "cannot %s: the VM is %smigrating to this host", c->name,
			       s->incoming ? "" : "not ");
	r = c->flags == EXCLUSIVE ? sv_sync(s, req->err) : 0;
	if (r)
		return r;
	r = c->run(s, req);
	mnt_view_end(); /* if the command has begun one */
	return r;
}

int sv_command(struct supervisor *s, struct rpc_request *req)
{
	for (const struct command *c = commands; c < commands + ARRAY_LEN(commands); c++) {
		int r;

		if (strcmp(c->name, req->command) != 0)
			continue;
		if (!(c->flags & EXCLUSIVE))
			return run(s, c, req);
		pthread_mutex_lock(&s->command_mutex);
		r = run(s, c, req);
		pthread_mutex_unlock(&s->command_mutex);
		return r;
	}
	return err_set(req->err, ERR_UNSUPPORTED,
		       "this VM's supervisor has no command \"%s\"; restart the VM after an upgrade", req->command);
}

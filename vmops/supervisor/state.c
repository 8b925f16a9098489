/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The run state of the VM, which all threads of the supervisor share. */
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/clock.h"
#include "common/log.h"
#include "vmops/files/multi_writer.h"
#include "vmops/supervisor/supervisor.h"

#define CLOCK_TOLERANCE_S 2u

/* The reason for the lowest bit of enum pause_reason. */
static enum vm_reason reason_of(unsigned paused)
{
	static const enum vm_reason reasons[] = { VM_REASON_STARTING,  VM_REASON_DATASTORE, VM_REASON_FULL,
						  VM_REASON_OPERATION, VM_REASON_REQUEST,   VM_REASON_MIGRATION,
						  VM_REASON_OPERATION };

	if (paused & PAUSE_DAMAGE)
		return VM_REASON_DAMAGED;
	return reasons[__builtin_ctz(paused)];
}

static const char *pause_text(unsigned paused)
{
	return vm_reason_text(reason_of(paused));
}

/* The caller holds the mutex. */
static void announce(struct supervisor *s)
{
	s->has_news = true;
	pthread_cond_broadcast(&s->changed);
}

void sv_set_phase(struct supervisor *s, enum supervisor_phase phase)
{
	pthread_mutex_lock(&s->mutex);
	s->phase = phase;
	pthread_cond_broadcast(&s->changed);
	pthread_mutex_unlock(&s->mutex);
}

enum supervisor_phase sv_phase(struct supervisor *s)
{
	enum supervisor_phase phase;

	pthread_mutex_lock(&s->mutex);
	phase = s->phase;
	pthread_mutex_unlock(&s->mutex);
	return phase;
}

void sv_pause(struct supervisor *s, unsigned reason, bool on)
{
	unsigned before;

	pthread_mutex_lock(&s->mutex);
	before = s->paused;
	s->paused = on ? before | reason : before & ~reason;
	if (before && !s->paused) {
		/* QEMU's event comes later, and the guest must not seem silent until then. */
		s->resumed_ns = clock_boot_ns();
		sv_ports_announce();
	}
	if (before != s->paused)
		announce(s);
	if (!before != !s->paused && !s->end_reason) {
		hv_instance_send(s->qemu, on ? "stop" : "cont");
		log_info("hv", "%s (%s)", on ? "paused" : "pause ended", pause_text(reason));
	}
	pthread_mutex_unlock(&s->mutex);
}

int sv_sync(struct supervisor *s, struct err *err)
{
	unsigned stalled;

	pthread_mutex_lock(&s->mutex);
	stalled = s->paused & (PAUSE_DATASTORE | PAUSE_NO_SPACE | PAUSE_DAMAGE);
	pthread_mutex_unlock(&s->mutex);
	if (stalled & PAUSE_DAMAGE)
		return err_set(err, ERR_REFUSED,
			       "the VM is paused, because a disk is damaged; use 'hv stop --hard', then 'vdisk check'");
	if (stalled)
		return err_set(err, ERR_BUSY,
			       "the VM is paused: %s; it resumes when that is resolved, or use 'hv stop --hard'",
			       pause_text(stalled));
	if (proc_is_stopped(hv_instance_pid(s->qemu)))
		return err_set(err, ERR_BUSY, "%s; continue it, or use 'hv stop --hard'",
			       vm_reason_text(VM_REASON_QEMU_STOPPED));
	return hv_instance_call(s->qemu, "query-status", NULL, NULL, err);
}

void sv_check_run_state(struct supervisor *s)
{
	json_auto_t *state = NULL;

	if (!atomic_exchange(&s->check_state, false) || hv_instance_call(s->qemu, "query-status", NULL, &state, NULL))
		return;
	if (js_is(state, "status", "internal-error") || js_is(state, "status", "guest-panicked")) {
		log_error("hv", "QEMU has stopped the guest: %s", js_string(state, "status"));
		sv_kill(s, js_is(state, "status", "guest-panicked") ? VM_REASON_PANIC : VM_REASON_CRASHED);
	}
}

void sv_kill(struct supervisor *s, enum vm_reason reason)
{
	pthread_mutex_lock(&s->mutex);
	if (!s->end_reason)
		s->end_reason = reason;
	if (s->qemu)
		hv_instance_kill(s->qemu);
	pthread_mutex_unlock(&s->mutex);
}

void sv_publish(struct supervisor *s, const char *key, json_t *value)
{
	pthread_mutex_lock(&s->mutex);
	if (!json_equal(value, json_object_get(s->status, key)))
		announce(s);
	json_object_set_new(s->status, key, value);
	pthread_mutex_unlock(&s->mutex);
}

void sv_publish_config(struct supervisor *s)
{
	json_t *needs = vm_needs(s->m, js_string(s->options, "net"));
	const struct vm_entitlement own = { .cpu_shares = s->m->cpu.shares,
					    .cpu_limit_mhz = s->m->cpu.limit,
					    .memory_shares = s->m->memory.shares,
					    .memory_limit_mb = s->m->memory.limit };

	sv_ports_update(s, s->m);
	s->keeps_clock = s->m->keeps_clock;
	s->syncs_clock = s->m->syncs_clock;
	sv_publish(s, "name", js_utf8(s->m->name));
	vm_needs_add_files(s->env, s->m, needs);
	sv_publish(s, "needs", needs);
	sv_publish(s, VM_MEMBER_OWN_ALLOCATION, codec_encode(&vm_entitlement_codec, &own));
	sv_publish(s, VM_MEMBER_MULTI_WRITER, json_boolean(hv_machine_multi_writer(s->m)));
	sv_publish(s, "cpus", json_integer(s->m->cpus));
	sv_publish(s, "memory_bytes", json_integer((json_int_t)s->m->memory_mb << 20));
	sv_publish(s, "cpu_reservation_mhz", json_integer((json_int_t)s->m->cpu.reservation));
	sv_publish(s, "memory_reservation_mb", json_integer((json_int_t)s->m->memory.reservation));
}

void sv_publish_options(struct supervisor *s)
{
	json_object_del(s->options, "hardware");
	json_object_set_new(s->options, "hardware", hv_hardware_to_json(&s->m->hardware));
	sv_publish(s, "options", json_deep_copy(s->options));
}

void sv_check_stopped(struct supervisor *s)
{
	const bool stopped = proc_is_stopped((pid_t)js_number(s->status, "pid"));

	if (s->qemu_stopped && !stopped)
		s->resumed_ns = clock_boot_ns();
	if (stopped != s->qemu_stopped)
		announce(s);
	s->qemu_stopped = stopped;
}

bool sv_is_running(struct supervisor *s)
{
	bool running;

	pthread_mutex_lock(&s->mutex);
	running = s->phase == SV_STARTED && !s->paused && !s->asleep && !s->qemu_stopped;
	pthread_mutex_unlock(&s->mutex);
	return running;
}

void sv_status(struct supervisor *s, json_t *out)
{
	enum vm_reason reason = VM_REASON_NONE;
	char path[PATH_MAX];

	pthread_mutex_lock(&s->mutex);
	json_object_update_new(out, json_deep_copy(s->status));
	js_str(out, "vmx", s->vmx);
	sv_check_stopped(s);
	if (s->paused)
		reason = reason_of(s->paused);
	else if (s->asleep)
		reason = VM_REASON_ASLEEP;
	else if (s->qemu_stopped)
		reason = VM_REASON_QEMU_STOPPED;
	vm_state_put(out, reason ? VM_STATE_PAUSED : VM_STATE_ON, reason);
	js_u64(out, "supervisor_pid", (uint64_t)getpid());
	sv_guest_status(out);
	if (s->panicked)
		js_bool(out, "panicked", true);
	if (!reason)
		sv_guest_put_silence(s, out);
	js_str(out, "vnc_socket", run_path(path, s->env, s->vmx, "vnc"));
	if (!faccessat(s->run_dir, "serial", F_OK, 0))
		js_str(out, "serial_socket", run_path(path, s->env, s->vmx, "serial"));
	pthread_mutex_unlock(&s->mutex);
}

void sv_save_status(struct supervisor *s)
{
	json_auto_t *status = json_object();
	char path[PATH_MAX];

	sv_status(s, status);
	json_object_del(status, "usage");
	(void)json_dump_file(status, run_path(path, s->env, s->vmx, VM_STATUS_FILE), 0);
}

/* The host daemon turns each alert into an event. */
static void publish_alert(struct supervisor *s, const char *message)
{
	sv_publish(s, "alert",
		   json_pack("{s:o, s:I}", "message", js_utf8(message), "time", (json_int_t)clock_wall_s()));
}

void sv_alert(struct supervisor *s, const char *fmt, ...)
{
	char message[ERR_MSG_MAX];
	va_list args;

	va_start(args, fmt);
	vsnprintf(message, sizeof(message), fmt, args);
	va_end(args);
	message[strcspn(message, "\r\n")] = '\0'; /* a part may come from the guest */
	log_error("hv", "%s", message);
	publish_alert(s, message);
}

static void note_health(struct supervisor *s, const char *name)
{
	static const char *const alerts[][2] = {
		{ "GUEST_PANICKED", "the guest has panicked" },
		{ "GUEST_CRASHLOADED", "the guest has panicked, and is writing a dump" },
		{ "WATCHDOG", "the guest's watchdog has reset it" },
		{ HV_EVENT_TPM_ENDED, "swtpm has ended, so the guest has lost its TPM; power the VM off and on" },
	};

	for (size_t i = 0; i < ARRAY_LEN(alerts); i++) {
		if (strcmp(name, alerts[i][0]) != 0)
			continue;
		if (strcmp(name, HV_EVENT_TPM_ENDED) != 0)
			log_error("hv", "%s", alerts[i][1]);
		publish_alert(s, alerts[i][1]);
	}
	if (strcmp(name, "GUEST_PANICKED") == 0 || strcmp(name, "RESET") == 0)
		s->panicked = strcmp(name, "RESET") != 0;
}

void sv_on_event(void *ctx, const char *name, const json_t *data)
{
	struct supervisor *s = ctx;

	if (strcmp(name, HV_EVENT_FIRMWARE_CHANGED) == 0) {
		if (s->qemu)
			(void)sv_save_firmware(s, NULL); /* the housekeeper reports a failure, and tries again */
		return;
	}
	note_health(s, name);
	sv_guest_event(name, data);
	if (strcmp(name, "SUSPEND") == 0 || strcmp(name, "WAKEUP") == 0 || strcmp(name, "RESET") == 0)
		s->asleep = strcmp(name, "SUSPEND") == 0;
	if (strcmp(name, "RESET") == 0) {
		s->clock_behind = false;
		s->resets++;
	} else if (strcmp(name, "WAKEUP") == 0) {
		s->resumed_ns = clock_boot_ns();
	} else if (strcmp(name, "RTC_CHANGE") == 0) {
		s->check_clock = true;
	} else if (strcmp(name, "BALLOON_CHANGE") == 0) {
		sv_publish(s, "balloon_bytes", json_copy(json_object_get(data, "actual")));
	} else if (strcmp(name, "MIGRATION") == 0) {
		pthread_mutex_lock(&s->mutex);
		snprintf(s->migration, sizeof(s->migration), "%s", js_string(data, "status") ?: "");
		pthread_cond_broadcast(&s->changed);
		pthread_mutex_unlock(&s->mutex);
	} else if (strcmp(name, "STOP") == 0) {
		s->stopped_ns = clock_boot_ns();
		s->check_state = true;
	} else if (strcmp(name, "RESUME") == 0) {
		s->resumed_ns = clock_boot_ns();
		s->saved = false;
		if (s->stopped_ns && s->resumed_ns - s->stopped_ns > CLOCK_TOLERANCE_S * NS_PER_S)
			s->clock_behind = true;
	} else if (js_flag(data, "nospace")) {
		s->file_full = true;
	} else if (strcmp(name, "SUSPEND") != 0 && strcmp(name, "VSERPORT_CHANGE") != 0 && !s->panicked) {
		return;
	}
	pthread_mutex_lock(&s->mutex);
	announce(s);
	pthread_mutex_unlock(&s->mutex);
}

static bool holds_lock(struct supervisor *s, struct err *err)
{
	CTL_AUTO struct ctl_client *daemon = NULL;
	char path[PATH_MAX];

	if (s->on_datastore && mnt_find(s->vmx, s->env->control_dirs, &daemon))
		return false;
	/* A local directory may have been renamed, and a share detached.  Neither gives the lock away. */
	if (!s->on_datastore && access(path_format(path, s->on_share ? "%s" : "%s.lck", s->vmx), F_OK))
		return true;
	return !hv_lock_renew(s->lock, err);
}

bool sv_check_lock(void *ctx)
{
	struct supervisor *s = ctx;
	struct err err = { 0 };
	bool held;

	pthread_mutex_lock(&s->home_mutex);
	held = s->lock && holds_lock(s, &err);
	pthread_mutex_unlock(&s->home_mutex);
	if (!held && err.cause == ERR_STALE) {
		log_error("hv", "%s", err.msg);
		sv_kill(s, VM_REASON_LOCK_LOST);
	}
	return held;
}

static int remove_unchanged(const void *expected, struct dict *config, struct err *err)
{
	const char *key;
	json_t *value;

	(void)err;
	json_object_foreach((json_t *)expected, key, value)
		if (strcmp(json_string_value(value), dict_get(config, key) ?: "") == 0)
			dict_unset(config, key);
	return 0;
}

int sv_remove_settings(struct supervisor *s, const json_t *expected, struct err *err)
{
	int r;

	pthread_mutex_lock(&s->home_mutex);
	if (sv_check_lock(s))
		r = snap_vmx_edit(s->store, s->vmx, remove_unchanged, expected, err);
	else
		r = err_set(err, ERR_BUSY, "cannot change %s: this host does not hold the VM's lock", s->vmx);
	if (!r)
		vm_note_change(s->env, s->vmx);
	pthread_mutex_unlock(&s->home_mutex);
	return r;
}

void sv_writes_in_doubt(void *ctx)
{
	sv_kill(ctx, VM_REASON_WRITES_IN_DOUBT);
}

void sv_disk_damaged(void *ctx, const char *why)
{
	sv_pause(ctx, PAUSE_DAMAGE, true);
	sv_alert(ctx, "the VM is paused: %s", why);
}

int sv_save_firmware(struct supervisor *s, struct err *err)
{
	int r;

	pthread_mutex_lock(&s->home_mutex);
	r = s->lock ? hv_instance_save_firmware(s->qemu, s->vmx, err) : 0;
	pthread_mutex_unlock(&s->home_mutex);
	return r;
}

/* A snapshot operation may replace the .vmx with what it has read before, so a write is checked again. */
bool sv_save_clock(struct supervisor *s)
{
	bool written = false;
	struct err err;
	int r = 0;

	s->check_clock = false;
	pthread_mutex_lock(&s->home_mutex);
	if (s->lock)
		r = hv_clock_save(s->vmx, hv_instance_clock(s->qemu), &written, &err);
	if (written)
		vm_note_change(s->env, s->vmx);
	pthread_mutex_unlock(&s->home_mutex);
	if (r)
		log_warn("hv", "%s", err.msg);
	if (written)
		s->check_clock = true;
	return written || r;
}

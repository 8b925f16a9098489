/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Pauses the VM while a datastore cannot be written, and ends it when this host is fenced.  The locks protect the
 * disks by themselves; this keeps a second copy of the VM off the network.
 */
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/clock.h"
#include "common/log.h"
#include "vmops/supervisor/supervisor.h"

#define INTERVAL_US 250000
#define ANSWER_TIMEOUT_MS 3000
#define SAMPLE_TICKS 4u
#define GUEST_TICKS 60u

static const char *const traffic_keys[] = { "disk_read_bytes", "disk_written_bytes", "disk_wait_ns" };

struct health {
	bool unavailable, full, fenced;
	uint64_t requests, bytes, traffic[ARRAY_LEN(traffic_keys)];
};

struct sample {
	uint64_t at_ns, cpu_ns, requests;
};

static bool add_datastore(struct supervisor *s, json_t *datastores, const char *path)
{
	CTL_AUTO struct ctl_client *daemon = NULL;
	char real[PATH_MAX];

	if (!realpath(path, real) || mnt_find(real, s->env->control_dirs, &daemon))
		return false;
	js_u64(datastores, ctl_path(daemon), js_number(ctl_greeting(daemon), "pid"));
	return true;
}

void sv_find_datastores(struct supervisor *s)
{
	json_t *datastores = json_object();

	pthread_mutex_lock(&s->home_mutex);
	s->on_datastore = add_datastore(s, datastores, s->vmx);
	pthread_mutex_unlock(&s->home_mutex);
	for (size_t i = 0; i < s->m->n_drives; i++)
		if (s->m->drives[i].kind == HV_DRIVE_DISK)
			add_datastore(s, datastores, s->m->drives[i].path);
	pthread_mutex_lock(&s->mutex);
	json_decref(s->datastores);
	s->datastores = datastores;
	pthread_mutex_unlock(&s->mutex);
}

static void check_datastore(struct supervisor *s, const char *socket, const char *vmx, struct health *h)
{
	json_auto_t *args = json_object(), *reply = NULL;
	CTL_AUTO struct ctl_client *daemon = NULL;
	json_t *known_pid, *pid;

	if (!ctl_connect_within(socket, ANSWER_TIMEOUT_MS, &daemon, NULL)) {
		js_str(args, "vmx", mnt_below(daemon, vmx) ?: vmx);
		(void)ctl_call(daemon, "health", args, -1, NULL, &reply, NULL);
	}
	h->unavailable |= !js_is(reply, "lease", "ok");
	h->fenced |= js_is(reply, "lease", "lost");
	h->full |= js_flag(reply, "no_space");
	h->requests += js_number(reply, "requests");
	h->bytes += js_number(reply, "bytes");
	for (size_t i = 0; i < ARRAY_LEN(traffic_keys); i++)
		h->traffic[i] += js_number(reply, traffic_keys[i]);
	if (!reply)
		return;
	pid = json_object_get(ctl_greeting(daemon), "pid");
	pthread_mutex_lock(&s->mutex);
	known_pid = json_object_get(s->datastores, socket);
	if (known_pid && !json_equal(known_pid, pid)) {
		json_integer_set(known_pid, json_integer_value(pid));
		s->remounts++;
	}
	pthread_mutex_unlock(&s->mutex);
}

static struct health check_datastores(struct supervisor *s)
{
	json_auto_t *datastores = NULL;
	struct health h = { 0 };
	char vmx[PATH_MAX];
	const char *socket;
	json_t *pid;

	pthread_mutex_lock(&s->mutex);
	datastores = json_deep_copy(s->datastores);
	strcpy(vmx, s->vmx);
	pthread_mutex_unlock(&s->mutex);
	json_object_foreach(datastores, socket, pid) {
		check_datastore(s, socket, vmx, &h);
		if (h.unavailable) /* without waiting for the other daemons */
			sv_pause(s, PAUSE_DATASTORE, true);
	}
	return h;
}

static void publish_usage(struct supervisor *s, const struct health *h, struct sample *last)
{
	struct sample now = { .at_ns = clock_boot_ns(), .requests = h->requests ?: last->requests };
	const pid_t pid = hv_instance_pid(s->qemu);
	const uint64_t elapsed = now.at_ns - last->at_ns + 1;
	char path[PATH_MAX], text[128];
	unsigned long pages;
	struct timespec cpu;
	clockid_t clock;
	json_t *usage;

	if (clock_getcpuclockid(pid, &clock) || clock_gettime(clock, &cpu) ||
	    sscanf(read_text(path_format(path, "/proc/%d/statm", (int)pid), text, sizeof(text)), "%*u %lu", &pages) !=
		    1)
		return;
	now.cpu_ns = (uint64_t)cpu.tv_sec * NS_PER_S + (uint64_t)cpu.tv_nsec;
	usage = json_object();
	js_u64(usage, "at_ns", now.at_ns);
	js_u64(usage, "cpu_ns", now.cpu_ns);
	js_u64(usage, "cpu_percent", (now.cpu_ns - last->cpu_ns) * 100 / elapsed);
	js_u64(usage, "memory_bytes", pages * (uint64_t)getpagesize());
	js_u64(usage, "disk_requests", now.requests);
	js_u64(usage, "disk_iops", (now.requests - min_u64(last->requests, now.requests)) * NS_PER_S / elapsed);
	for (size_t i = 0; h->requests && !h->unavailable && i < ARRAY_LEN(traffic_keys); i++)
		js_u64(usage, traffic_keys[i], h->traffic[i]);
	sv_publish(s, "usage", usage);
	*last = now;
}

static void *monitor(void *arg)
{
	struct supervisor *s = arg;
	struct sample last = { 0 };
	uint64_t bytes = 0;

	for (unsigned tick = 0; sv_phase(s) != SV_ENDING; tick++) {
		const struct health h = check_datastores(s);

		if (h.bytes != bytes)
			s->check_sizes = true;
		bytes = h.bytes;
		if (h.fenced)
			sv_kill(s, "fenced");
		sv_pause(s, PAUSE_DATASTORE, h.unavailable || s->remounts);
		/* For a disk that QEMU opened itself, only a retry shows whether there is space again. */
		if (tick % (4 * SAMPLE_TICKS) == 0 && atomic_exchange(&s->file_full, false))
			sv_pause(s, PAUSE_NO_SPACE, true);
		sv_pause(s, PAUSE_NO_SPACE, h.full || s->file_full);
		if (tick % SAMPLE_TICKS == 0)
			publish_usage(s, &h, &last);
		usleep(INTERVAL_US);
	}
	return NULL;
}

static void *housekeeper(void *arg)
{
	struct supervisor *s = arg;
	bool save_failed = false, resize_failed = false, stale_media = false;
	struct err err;

	for (unsigned tick = 1;; tick++) {
		json_auto_t *status = json_object();
		unsigned remounts;

		usleep(INTERVAL_US);
		remounts = s->remounts;
		if (remounts && sv_check_lock(s)) {
			s->remounts -= remounts;
			stale_media = true;
		}
		sv_status(s, status);
		if (sv_phase(s) != SV_STARTED || !js_is(status, "state", "on"))
			continue;
		sv_check_run_state(s);
		if (!sv_save_firmware(s, &err)) {
			save_failed = false;
		} else if (!save_failed) {
			log_error("hv", "%s", err.msg);
			save_failed = true;
		}
		if (stale_media && !pthread_mutex_trylock(&s->command_mutex)) {
			sv_reopen_media(s);
			pthread_mutex_unlock(&s->command_mutex);
			stale_media = false;
		}
		if (s->check_sizes && (!resize_failed || tick % GUEST_TICKS == 0) &&
		    !pthread_mutex_trylock(&s->command_mutex)) {
			if (sv_resize_disks(s, &err) && !resize_failed)
				log_warn("hv", "the guest may not know the size of a disk: %s", err.msg);
			resize_failed = s->check_sizes;
			pthread_mutex_unlock(&s->command_mutex);
		}
		sv_set_guest_clock(s);
		if (tick % GUEST_TICKS == 0 && !agent_thaw(&s->agent, NULL))
			sv_refresh_guest(s);
	}
	return NULL;
}

int sv_start_monitor(struct supervisor *s, struct err *err)
{
	return thread_start(monitor, s, err) ?: thread_start(housekeeper, s, err);
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Sends the status to the host daemon when it changes, and the usage at intervals. */
#include <stdio.h>
#include <unistd.h>

#include "common/deadline.h"
#include "vmops/supervisor/supervisor.h"

#define MAX_SUBSCRIBERS 8u
#define INTERVAL_NS (VM_STATUS_INTERVAL_MS * 1000000ull)

/* Taken before the supervisor's own mutex. */
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static int subscriber[MAX_SUBSCRIBERS];
static size_t subscribers;
static bool ended;

struct sample {
	uint64_t at_ns, cpu_ns, requests;
};

static void send_to_all(const json_t *message)
{
	for (size_t i = subscribers; i-- > 0;) {
		if (!ctl_link_push(subscriber[i], message))
			continue;
		close(subscriber[i]);
		subscriber[i] = subscriber[--subscribers];
	}
}

void sv_subscribe(struct supervisor *s, struct rpc_request *req)
{
	int fd = -1;

	pthread_mutex_lock(&mutex);
	sv_status(s, req->result);
	if (subscribers < MAX_SUBSCRIBERS && !ended)
		fd = ctl_link_accept(req->args, req->fd, req->result);
	if (fd >= 0)
		subscriber[subscribers++] = fd;
	pthread_mutex_unlock(&mutex);
}

void sv_push(struct supervisor *s)
{
	json_auto_t *status = json_object();

	pthread_mutex_lock(&mutex);
	if (subscribers)
		sv_status(s, status);
	send_to_all(status);
	pthread_mutex_unlock(&mutex);
}

void sv_end_subscriptions(void)
{
	pthread_mutex_lock(&mutex);
	ended = true;
	while (subscribers)
		close(subscriber[--subscribers]);
	pthread_mutex_unlock(&mutex);
}

/* Returns NULL if QEMU does not run. */
static json_t *measure(pid_t pid, const struct sv_traffic *disks, struct sample *last)
{
	struct sample now = { .at_ns = clock_boot_ns(), .requests = disks->requests ?: last->requests };
	const uint64_t elapsed = now.at_ns - last->at_ns + 1;
	char path[PATH_MAX], text[128];
	unsigned long pages;
	struct timespec cpu;
	clockid_t clock;
	json_t *usage;

	read_text(path_format(path, "/proc/%d/statm", (int)pid), text, sizeof(text));
	if (sscanf(text, "%*u %lu", &pages) != 1 || clock_getcpuclockid(pid, &clock) || clock_gettime(clock, &cpu))
		return NULL;
	now.cpu_ns = (uint64_t)cpu.tv_sec * NS_PER_S + (uint64_t)cpu.tv_nsec;
	usage = json_object();
	js_u64(usage, "at_ns", now.at_ns);
	js_u64(usage, "cpu_ns", now.cpu_ns);
	js_u64(usage, "cpu_percent", (now.cpu_ns - last->cpu_ns) * 100 / elapsed);
	js_u64(usage, "memory_bytes", pages * (uint64_t)getpagesize());
	js_u64(usage, "disk_requests", now.requests);
	js_u64(usage, "disk_iops", (now.requests - min_u64(last->requests, now.requests)) * NS_PER_S / elapsed);
	if (disks->requests) {
		js_u64(usage, "disk_read_bytes", disks->read_bytes);
		js_u64(usage, "disk_written_bytes", disks->written_bytes);
		js_u64(usage, "disk_wait_ns", disks->wait_ns);
	}
	*last = now;
	return usage;
}

/* A VM that has not been measured yet counts as busy. */
static void measure_demand(pid_t pid, uint64_t cpus, json_t *usage)
{
	static uint64_t last_at_ns, last_ns;
	const uint64_t at_ns = js_number(usage, "at_ns"), ns = vm_runnable_ns(pid);
	const uint64_t percent = (ns - min_u64(ns, last_ns)) * 100 / (at_ns - last_at_ns + 1);

	js_u64(usage, VM_MEMBER_DEMAND, last_at_ns ? max_u64(percent, js_number(usage, "cpu_percent")) : 100 * cpus);
	last_at_ns = at_ns;
	last_ns = ns;
}

void sv_push_usage(struct supervisor *s)
{
	static struct sample last;
	json_auto_t *message = json_object(), *usage = NULL, *taps = NULL;
	json_auto_t *entitlement = cgroups_entitlement(&s->cgroups);
	struct sv_traffic disks;
	uint64_t cpus;
	pid_t pid;

	pthread_mutex_lock(&mutex);
	pthread_mutex_lock(&s->mutex);
	pid = (pid_t)js_number(s->status, "pid");
	cpus = js_number(s->status, "cpus");
	disks = s->traffic;
	taps = json_incref(json_object_get(s->status, "taps"));
	pthread_mutex_unlock(&s->mutex);
	usage = measure(pid, &disks, &last);
	if (usage && entitlement)
		measure_demand(pid, cpus, usage);
	sv_guest_note_io(s, last.requests, taps);
	pthread_mutex_lock(&s->mutex);
	sv_entitlement_describe(s, usage);
	json_object_set(s->status, "usage", usage);
	sv_check_stopped(s);
	pthread_mutex_unlock(&s->mutex);
	json_object_set(message, "usage", usage);
	if (sv_is_running(s))
		sv_guest_put_silence(s, message);
	send_to_all(message);
	pthread_mutex_unlock(&mutex);
}

/* All supervisors measure at the same moments, so that the host daemon wakes once for them. */
void *sv_publisher(void *arg)
{
	struct supervisor *s = arg;

	for (uint64_t due_ns = 0;;) {
		bool has_news;

		pthread_mutex_lock(&s->mutex);
		if (!s->has_news)
			clock_cond_wait(&s->changed, &s->mutex, due_ns);
		has_news = s->has_news;
		s->has_news = false;
		pthread_mutex_unlock(&s->mutex);
		if (has_news)
			sv_push(s);
		if (clock_boot_ns() >= due_ns) {
			sv_push_usage(s);
			due_ns = (clock_boot_ns() / INTERVAL_NS + 1) * INTERVAL_NS;
		}
	}
	return NULL;
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The host daemon's subscription to the status of each supervisor.  Silence means unknown, never off. */
#include <unistd.h>

#include "vmops/inventory/private.h"

#define ANSWER_MS 3000u
#define LATE_MS (VM_STATUS_INTERVAL_MS + 200u)

struct supervisor {
	struct supervisor *next;
	struct ctl_link link;
	struct vm_status said, shown; /* they differ while it is silent */
	bool quiet;		      /* it is older than this daemon, so its first status is no event */
	char socket[PATH_MAX];
};

static struct supervisor *supervisors;

/* ---- transitions ---- */

static pthread_mutex_t queue_mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t queued = PTHREAD_COND_INITIALIZER;
static struct vm_transition *first, **tail = &first;

static void enqueue(const char *vmx, const struct vm_status *before, const struct vm_status *now, json_t *exit)
{
	struct vm_transition *t = mem_zalloc(sizeof(*t) + strlen(vmx) + 1);

	if (!t)
		return;
	strcpy(t->vmx, vmx);
	t->before = vm_status_copy(before);
	t->now = vm_status_copy(now);
	t->exit = json_incref(exit);
	pthread_mutex_lock(&queue_mutex);
	*tail = t;
	tail = &t->next;
	pthread_cond_signal(&queued);
	pthread_mutex_unlock(&queue_mutex);
}

struct vm_transition *vm_transition_next(void)
{
	struct vm_transition *t;

	pthread_mutex_lock(&queue_mutex);
	while (!first)
		pthread_cond_wait(&queued, &queue_mutex);
	t = first;
	first = t->next;
	if (!first)
		tail = &first;
	pthread_mutex_unlock(&queue_mutex);
	return t;
}

void vm_transition_free(struct vm_transition *t)
{
	vm_status_free(&t->before);
	vm_status_free(&t->now);
	json_decref(t->exit);
	mem_free(t);
}

/* ---- one supervisor ---- */

static const char *vmx_of(const struct vm_status *status)
{
	return js_string(status->details, "vmx");
}

static void show(const struct vm_env *env, struct supervisor *s, const struct vm_status *status)
{
	const char *vmx = vmx_of(status), *before = vmx_of(&s->shown);

	if (!vmx)
		return;
	vm_table_set_local(env->vms, vmx, status);
	if (before && strcmp(before, vmx) != 0) { /* it has moved to another datastore */
		vm_table_set_local(env->vms, before, &(struct vm_status){ 0 });
		run_path(s->socket, env, vmx, "control");
	}
	if (!s->quiet && !vm_status_equal(&s->shown, status))
		enqueue(vmx, &s->shown, status, NULL);
	s->quiet = false;
	vm_status_free(&s->shown);
	s->shown = vm_status_copy(status);
}

static void show_silence(const struct vm_env *env, struct supervisor *s)
{
	struct vm_status silent;

	if (!s->said.state) {
		json_auto_t *saved = vm_silent_status(s->socket, s->link.pid);

		s->said = vm_status_decode(saved);
	}
	silent = s->said;
	silent.state = VM_STATE_UNKNOWN;
	silent.reason = VM_REASON_SILENT;
	show(env, s, &silent);
}

static void report_end(const struct vm_env *env, const char *vmx, const struct vm_status *before)
{
	json_auto_t *exit = vm_last_exit(env, vmx);
	const struct vm_status end = { .reason = exit ? vm_reason_of(exit) : VM_REASON_KILLED };

	vm_note_end(env, vmx, false);
	if (exit || before->pid)
		enqueue(vmx, before, &end, exit);
}

static void show_end(const struct vm_env *env, struct supervisor *s)
{
	const char *vmx = vmx_of(&s->shown);

	if (vmx)
		vm_table_set_local(env->vms, vmx, &(struct vm_status){ 0 });
	if (vmx && s->shown.pid)
		report_end(env, vmx, &s->shown);
	vm_status_free(&s->shown);
	vm_status_free(&s->said);
}

static void receive(const struct vm_env *env, struct supervisor *s)
{
	for (json_t *message; (message = ctl_link_read(&s->link)) != NULL; json_decref(message)) {
		if (vm_state_of(message)) {
			vm_status_free(&s->said);
			s->said = vm_status_decode(message);
		} else {
			vm_status_update_usage(&s->said, message);
		}
		show(env, s, &s->said);
	}
}

/* A supervisor also drops a subscriber that does not read.  Returns false if none listens any more. */
static bool reconnect(const struct vm_env *env, struct supervisor *s)
{
	const int r = ctl_link_open(&s->link, s->socket, "status", json_object());

	if (r == -ENOENT || (!r && s->link.pid != s->shown.supervisor_pid))
		show_end(env, s);
	else if (r)
		show_silence(env, s);
	return r != -ENOENT;
}

static bool is_silent(const struct supervisor *s, bool thorough)
{
	const uint64_t ms = ctl_link_silence_ms(&s->link);

	if (s->link.state == CTL_LINK_OPENING)
		return ms > ANSWER_MS || proc_is_stopped(s->link.pid);
	if (ms > VM_STATUS_INTERVAL_MS + ANSWER_MS)
		return true;
	return (thorough || ms > LATE_MS || s->shown.state == VM_STATE_UNKNOWN) && proc_is_stopped(s->link.pid);
}

/* ---- all of them ---- */

bool vm_supervisors_collect(const struct vm_env *env, bool thorough)
{
	static struct pollfd fds[VM_MAX_SOCKETS];
	int unused = 0;
	const size_t n = vm_supervisors_sockets(fds, ARRAY_LEN(fds), &unused);
	bool expected = false;
	size_t i = 0;

	(void)poll(fds, n, 0);
	for (struct supervisor **link = &supervisors; *link; i++) {
		struct supervisor *s = *link;

		if (i >= n || fds[i].revents || s->link.state != CTL_LINK_PUSHED)
			receive(env, s);
		if (s->link.state == CTL_LINK_CLOSED && !reconnect(env, s)) {
			*link = s->next;
			mem_free(s);
			continue;
		}
		if (is_silent(s, thorough))
			show_silence(env, s);
		else if (s->link.state == CTL_LINK_OPENING)
			expected = true;
		else if (s->link.state != CTL_LINK_CLOSED && s->shown.state != s->said.state)
			show(env, s, &s->said); /* it was stopped only briefly */
		link = &s->next;
	}
	return expected;
}

static bool is_followed(const char *socket)
{
	for (const struct supervisor *s = supervisors; s; s = s->next)
		if (strcmp(s->socket, socket) == 0)
			return true;
	return false;
}

/* A supervisor that moves its VM has a new socket before it says so. */
static bool has_process(pid_t pid)
{
	for (const struct supervisor *s = supervisors; s; s = s->next)
		if (pid && s->link.pid == pid)
			return true;
	return false;
}

static void follow(const char *socket, bool quietly)
{
	struct supervisor *s;

	if (is_followed(socket) || access(socket, F_OK))
		return;
	s = mem_zalloc(sizeof(*s));
	if (!s)
		return;
	if (ctl_link_open(&s->link, socket, "status", json_object()) == -ENOENT || has_process(s->link.pid)) {
		ctl_link_close(&s->link);
		mem_free(s);
		return;
	}
	path_format(s->socket, "%s", socket);
	s->quiet = quietly;
	s->next = supervisors;
	supervisors = s;
}

void vm_supervisors_find(const struct vm_env *env, const char *vmx, bool quietly)
{
	json_auto_t *sockets = NULL;
	char path[PATH_MAX];
	json_t *socket;
	size_t i;

	if (vmx) {
		follow(run_path(path, env, vmx, "control"), quietly);
		return;
	}
	sockets = vm_supervisor_sockets(env);
	json_array_foreach(sockets, i, socket)
		follow(json_string_value(socket), quietly);
}

void vm_supervisors_collect_ends(const struct vm_env *env)
{
	json_auto_t *ended = vm_unreported_ends(env);
	char socket[PATH_MAX];
	json_t *item;
	size_t i;

	json_array_foreach(ended, i, item) {
		const char *vmx = json_string_value(item);

		vm_supervisors_find(env, vmx, false);
		if (!is_followed(run_path(socket, env, vmx, "control")))
			report_end(env, vmx, &(struct vm_status){ 0 });
	}
}

size_t vm_supervisors_sockets(struct pollfd *fds, size_t max, int *timeout_ms)
{
	size_t n = 0;

	for (const struct supervisor *s = supervisors; s && n < max; s = s->next) {
		fds[n++] = (struct pollfd){ .fd = s->link.conn.sock, .events = POLLIN };
		if (s->link.state != CTL_LINK_PUSHED)
			*timeout_ms = CTL_LINK_POLL_MS;
	}
	return n;
}

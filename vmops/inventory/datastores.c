/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The host daemon's subscription to the health of each vmfs-fuse. */
#include <sys/stat.h>

#include "vmops/inventory/private.h"

#define FRESH_MS 1500u /* a daemon writes every second */

struct daemon {
	struct daemon *next;
	struct ctl_link link;
	json_t *health;
	bool usable;
	ino_t inode; /* of the socket */
	char mountpoint[PATH_MAX];
	char socket[];
};

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static struct daemon *daemons;

static bool is_fresh(const struct daemon *d)
{
	return d->health && d->link.state != CTL_LINK_CLOSED && ctl_link_silence_ms(&d->link) < FRESH_MS;
}

static void set_usable(struct vm_table *t, struct daemon *d, bool usable)
{
	if (usable == d->usable)
		return;
	d->usable = usable;
	vm_watch_changed(t, d->mountpoint, 0);
	vm_table_advance(t);
	vm_news_post(t, VM_TOPIC_SETTINGS);
}

static void receive(struct vm_table *t, struct daemon *d)
{
	json_t *health, *inode;
	size_t i;

	while ((health = ctl_link_read(&d->link)) != NULL) {
		js_get(d->link.greeting, "mountpoint", d->mountpoint, sizeof(d->mountpoint));
		json_array_foreach(json_object_get(health, "changed_dirs"), i, inode)
			vm_watch_changed(t, d->mountpoint, (ino_t)json_integer_value(inode));
		json_decref(d->health);
		d->health = health;
		set_usable(t, d, vm_datastore_condition_of(health) == VM_DATASTORE_ONLINE);
	}
	if (d->link.state == CTL_LINK_CLOSED || ctl_link_silence_ms(&d->link) > VM_HEALTH_TIMEOUT_MS)
		set_usable(t, d, false);
}

static void receive_all(struct vm_table *t)
{
	for (struct daemon **link = &daemons; *link;) {
		struct daemon *d = *link;

		receive(t, d);
		if (d->link.state != CTL_LINK_CLOSED) {
			link = &d->next;
			continue;
		}
		*link = d->next;
		json_decref(d->health);
		mem_free(d);
	}
}

void vm_datastores_collect(const struct vm_env *env)
{
	pthread_mutex_lock(&mutex);
	receive_all(env->vms);
	pthread_mutex_unlock(&mutex);
}

/* One daemon's part in a survey. */
struct probe {
	const char *socket;
	ino_t inode; /* 0: the socket is gone */
	pid_t pid;
	json_t *answer;
};

/* A new daemon can replace the socket of one that is still ending. */
static struct daemon *find(const struct probe *p)
{
	struct daemon *d = daemons;

	while (d && (strcmp(d->socket, p->socket) != 0 || d->inode != p->inode))
		d = d->next;
	return d;
}

static struct daemon *subscribe(const struct probe *p)
{
	struct daemon *d = mem_zalloc(sizeof(*d) + strlen(p->socket) + 1);

	if (!d)
		return NULL;
	strcpy(d->socket, p->socket);
	d->inode = p->inode;
	(void)ctl_link_open(&d->link, p->socket, "health", json_object());
	d->next = daemons;
	daemons = d;
	return d;
}

static void take_answers(struct vm_table *t, struct probe *probes, size_t n)
{
	pthread_mutex_lock(&mutex);
	receive_all(t);
	for (struct probe *p = probes; p < probes + n; p++) {
		const struct daemon *d = p->inode ? find(p) ?: subscribe(p) : NULL;

		if (!d)
			continue;
		p->pid = d->link.pid;
		if (is_fresh(d) && d->link.state == CTL_LINK_PUSHED)
			p->answer = json_pack("{s:O, s:O}", "greeting", d->link.greeting, "reply", d->health);
	}
	pthread_mutex_unlock(&mutex);
}

static void note_stopped(struct vm_table *t, const struct probe *p)
{
	struct daemon *d;

	pthread_mutex_lock(&mutex);
	d = find(p);
	if (d)
		set_usable(t, d, false);
	pthread_mutex_unlock(&mutex);
}

/*
 * Every operation calls this several times, and so does the host's report.  The file system and /proc are read without
 * the mutex.  Otherwise a busy host's report waits so long for it that the other hosts take the host for disconnected.
 */
json_t *vm_datastores_pushed(const struct vm_env *env, json_t *sockets)
{
	const size_t n = json_array_size(sockets);
	MEM_AUTO struct probe *probes = mem_calloc(n, sizeof(*probes));
	json_t *answers = json_array();
	struct stat st;

	if (!probes)
		return answers;
	for (size_t i = 0; i < n; i++) {
		probes[i].socket = json_string_value(json_array_get(sockets, i));
		probes[i].inode = stat(probes[i].socket, &st) ? 0 : st.st_ino;
	}
	take_answers(env->vms, probes, n);
	for (size_t i = n; i-- > 0;) {
		json_auto_t *answer = probes[i].answer;

		if (probes[i].pid && proc_is_stopped(probes[i].pid)) {
			note_stopped(env->vms, &probes[i]);
		} else if (answer) {
			json_array_append(answers, answer);
			json_array_remove(sockets, i);
		}
	}
	return answers;
}

size_t vm_datastores_sockets(struct pollfd *fds, size_t max)
{
	size_t n = 0;

	pthread_mutex_lock(&mutex);
	for (const struct daemon *d = daemons; d && n < max; d = d->next)
		fds[n++] = (struct pollfd){ .fd = d->link.conn.sock, .events = POLLIN };
	pthread_mutex_unlock(&mutex);
	return n;
}

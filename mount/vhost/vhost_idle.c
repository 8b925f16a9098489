/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* One thread watches the descriptors of all idle exports, and gives an export its thread back when it has work. */
#include <sys/epoll.h>
#include <unistd.h>

#include "common/process.h"
#include "common/thread.h"
#include "mount/vhost/vhost_priv.h"

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static int all_idle = -1; /* an epoll set of the exports' own sets */

static void *watch(void *unused)
{
	struct epoll_event event;

	for (;;) {
		struct vhost *v;

		if (epoll_wait(all_idle, &event, 1, -1) != 1)
			continue;
		v = event.data.ptr;
		pthread_mutex_lock(&mutex); /* until vhost_sleep() has returned */
		fd_close(&v->idle_fds);
		pthread_mutex_unlock(&mutex);
		while (vhost_wake(v))
			usleep(10000);
	}
	return unused;
}

static bool start_watching(void)
{
	pthread_t thread;

	if (all_idle >= 0)
		return true;
	all_idle = epoll_create1(EPOLL_CLOEXEC);
	if (all_idle >= 0 && !thread_create_masked(&thread, watch, NULL))
		return !pthread_detach(thread);
	fd_close(&all_idle);
	return false;
}

bool vhost_sleep(struct vhost *v, const struct pollfd *fds, size_t n)
{
	struct epoll_event readable = { .events = EPOLLIN }, once = { .events = EPOLLIN | EPOLLONESHOT, .data.ptr = v };
	bool ok;

	v->idle_fds = epoll_create1(EPOLL_CLOEXEC);
	ok = v->idle_fds >= 0;
	for (size_t i = 0; i < n && ok; i++)
		ok = fds[i].fd < 0 || !epoll_ctl(v->idle_fds, EPOLL_CTL_ADD, fds[i].fd, &readable);
	pthread_mutex_lock(&mutex);
	ok = ok && start_watching() && !epoll_ctl(all_idle, EPOLL_CTL_ADD, v->idle_fds, &once);
	pthread_mutex_unlock(&mutex);
	if (!ok)
		fd_close(&v->idle_fds);
	return ok;
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "mount/state/views.h"

#include <fcntl.h>
#include <linux/fuse.h>
#include <poll.h>
#include <string.h>
#include <unistd.h>

#include "common/deadline.h"
#include "common/mem.h"

#define MAX_VIEWS 256u
#define WAIT_NS 20000000u
#define MAX_READ_BYTES (32u << 10)

struct mnt_view {
	struct mnt_view *next;
	const struct mnt *m;
	uint32_t thread;
	int socket;
	bool in_use; /* by a request */
	struct vmfs_view view;
};

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER; /* protects the list and in_use */
static struct mnt_view *views;				  /* the newest first */
static pthread_cond_t left = PTHREAD_COND_INITIALIZER;
static atomic_uint count;

static bool has_ended(const struct mnt_view *v)
{
	struct pollfd p = { .fd = v->socket, .events = POLLIN };

	return poll(&p, 1, 0) != 0;
}

void mnt_views_collect(const struct mnt *m, bool all)
{
	pthread_mutex_lock(&mutex);
	for (struct mnt_view **link = &views, *v; (v = *link) != NULL;) {
		if (v->m != m || v->in_use || !(all || has_ended(v))) {
			link = &v->next;
			continue;
		}
		*link = v->next;
		count--;
		close(v->socket);
		mem_free(v);
	}
	pthread_mutex_unlock(&mutex);
}

static int add_view(const struct mnt *m, uint32_t thread, int socket, struct err *err)
{
	struct mnt_view *v = mem_zalloc(sizeof(*v));

	if (!v)
		return err_set(err, ERR_NOMEM, "cannot begin a view");
	v->socket = fcntl(socket, F_DUPFD_CLOEXEC, 0);
	if (v->socket < 0) {
		const int r = err_sys(err, errno, "cannot begin a view");

		mem_free(v);
		return r;
	}
	v->m = m;
	v->thread = thread;
	pthread_mutex_lock(&mutex);
	v->next = views;
	views = v;
	count++;
	pthread_mutex_unlock(&mutex);
	return 0;
}

int verb_view(struct verb_env *env, const json_t *args, int fd, json_t *res, struct err *err)
{
	const uint64_t thread = js_number(args, "thread");
	pid_t pid;

	(void)res;
	if (!env->mnt || !env->mnt->shared)
		return err_set(err, ERR_UNSUPPORTED, "cannot begin a view: the datastore is not mounted as shared");
	if (!thread || thread > INT32_MAX || !ctl_peer_ok(fd, &pid))
		return err_set(err, ERR_INVALID, "cannot begin a view: pass a thread ID and one end of a socket pair");
	if ((uint64_t)pid != js_number(args, "pid"))
		return err_set(err, ERR_UNSUPPORTED, "cannot begin a view: the caller is in another PID namespace");
	mnt_views_collect(env->mnt, false);
	if (count >= MAX_VIEWS)
		return err_set(err, ERR_BUSY, "cannot begin a view: the limit of %u is reached", MAX_VIEWS);
	return add_view(env->mnt, (uint32_t)thread, fd, err);
}

/* A view serves one request at a time, so bulk transfers and waits for locks stay outside. */
static bool uses_view(uint32_t opcode, const void *arg, size_t size)
{
	struct fuse_read_in read;

	switch (opcode) {
	case FUSE_READ:
		if (size < sizeof(read))
			return false;
		memcpy(&read, arg, sizeof(read));
		return read.size <= MAX_READ_BYTES;
	case FUSE_LOOKUP:
	case FUSE_GETATTR:
	case FUSE_READLINK:
	case FUSE_OPEN:
	case FUSE_CREATE:
	case FUSE_LSEEK:
	case FUSE_READDIR:
	case FUSE_READDIRPLUS:
		return true;
	default:
		return false;
	}
}

static struct mnt_view *find_view(const struct mnt *m, uint32_t thread)
{
	struct mnt_view *v = views;

	while (v && (v->m != m || v->thread != thread))
		v = v->next;
	return v;
}

/* The previous request leaves the view just after its reply.  The wait is limited, because the kernel's read-ahead can
 * have locked a page that the other request needs. */
static struct mnt_view *acquire_view(const struct mnt *m, uint32_t thread)
{
	const uint64_t deadline_ns = clock_boot_ns() + WAIT_NS;
	struct mnt_view *v;

	pthread_mutex_lock(&mutex);
	while ((v = find_view(m, thread)) != NULL && v->in_use && clock_boot_ns() < deadline_ns)
		clock_cond_wait(&left, &mutex, deadline_ns);
	if (v && !v->in_use && !has_ended(v))
		v->in_use = true;
	else
		v = NULL;
	pthread_mutex_unlock(&mutex);
	return v;
}

struct mnt_view *mnt_views_enter(const struct mnt *m, const void *request, size_t size)
{
	struct fuse_in_header header;
	struct mnt_view *v;

	if (!count || size < sizeof(header))
		return NULL;
	memcpy(&header, request, sizeof(header));
	if (!uses_view(header.opcode, (const char *)request + sizeof(header), size - sizeof(header)))
		return NULL;
	v = acquire_view(m, header.pid);
	if (v)
		vmfs_view_resume(&v->view, m->fs);
	return v;
}

void mnt_views_leave(struct mnt_view *v)
{
	if (!v)
		return;
	vmfs_view_end();
	pthread_mutex_lock(&mutex);
	v->in_use = false;
	pthread_cond_broadcast(&left);
	pthread_mutex_unlock(&mutex);
}

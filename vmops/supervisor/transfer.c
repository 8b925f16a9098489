/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Keeps unused guest memory free while QEMU sends or receives the VM's state.  Each stream passes through a thread that
 * frees the zero pages before it moves more bytes, so QEMU can be ahead by no more than the buffers between them.
 */
#include <fcntl.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/log.h"
#include "common/thread.h"
#include "vmops/supervisor/supervisor.h"
#include "vmops/supervisor/zero_pages.h"

/* A zero page takes 9 bytes of the stream, so this many stand for 14 MiB.  A socket buffers twice as much. */
#define STEP_BYTES 32768

struct relay {
	struct relay *next;
	struct zero_pages *zero_pages;
	pthread_t thread;
	int from, to, pipe[2];
};

static bool forward(const struct relay *y)
{
	ssize_t left = splice(y->from, NULL, y->pipe[1], NULL, STEP_BYTES, 0);

	if (left <= 0)
		return left < 0 && errno == EINTR;
	while (left) {
		const ssize_t n = splice(y->pipe[0], NULL, y->to, NULL, (size_t)left, 0);

		if (n > 0)
			left -= n;
		else if (!n || errno != EINTR)
			return false;
	}
	return true;
}

static void disconnect(const struct relay *y)
{
	(void)shutdown(y->from, SHUT_RDWR);
	(void)shutdown(y->to, SHUT_RDWR);
}

static void *run_relay(void *arg)
{
	const struct relay *y = arg;

	while (forward(y))
		zero_pages_trim(y->zero_pages);
	disconnect(y);
	return NULL;
}

static void free_relay(struct relay *y)
{
	fd_close(&y->from);
	fd_close(&y->to);
	fd_close(&y->pipe[0]);
	fd_close(&y->pipe[1]);
	mem_free(y);
}

static int start_relay(struct transfer *t, int from, int to, struct err *err)
{
	struct relay *y = mem_alloc(sizeof(*y));
	int error;

	if (!y)
		return err_set(err, ERR_NOMEM, "memory transfer");
	*y = (struct relay){ .next = t->relays, .zero_pages = t->zero_pages, .pipe = { -1, -1 } };
	y->from = fcntl(from, F_DUPFD_CLOEXEC, 0);
	y->to = fcntl(to, F_DUPFD_CLOEXEC, 0);
	if (y->from < 0 || y->to < 0 || pipe2(y->pipe, O_CLOEXEC))
		error = errno;
	else
		error = thread_create_masked(&y->thread, run_relay, y);
	if (error) {
		free_relay(y);
		return err_sys(err, error, "cannot start the memory transfer");
	}
	t->relays = y;
	return 0;
}

int transfer_pace(struct supervisor *s, int fd, enum transfer_use use, struct err *err)
{
	FD_AUTO int ours = -1;
	int theirs = -1, r;

	if (!s->transfer.zero_pages) {
		theirs = fcntl(fd, F_DUPFD_CLOEXEC, 0);
		return theirs < 0 ? err_sys(err, errno, "cannot start the memory transfer") : theirs;
	}
	r = fd_socketpair(&ours, &theirs, err);
	if (r)
		return r;
	(void)setsockopt(use == TRANSFER_READ ? ours : theirs, SOL_SOCKET, SO_SNDBUF, &(int){ STEP_BYTES },
			 sizeof(int));
	if (use == TRANSFER_READ)
		r = start_relay(&s->transfer, fd, ours, err);
	else
		r = start_relay(&s->transfer, ours, fd, err);
	if (r)
		fd_close(&theirs);
	return r ?: theirs;
}

int transfer_begin(struct supervisor *s, struct err *err)
{
	struct err why;
	int r;

	transfer_end(s);
	s->transfer.begun = true;
	r = sv_set_page_size(s, s->m, err);
	if (!r)
		r = cgroups_limit_memory(&s->cgroups, s->m, false, err);
	if (!r && zero_pages_open(hv_instance_pid(s->qemu), &s->transfer.zero_pages, &why))
		log_warn("hv", "all of the VM's memory becomes resident: %s; start the VM as root", why.msg);
	return r;
}

void transfer_end(struct supervisor *s)
{
	struct transfer *t = &s->transfer;
	const bool continues = t->begun && !migration_vm_is_ending(s);
	struct err err;

	while (t->relays) {
		struct relay *y = t->relays;

		t->relays = y->next;
		disconnect(y);
		pthread_join(y->thread, NULL);
		free_relay(y);
	}
	if (continues && t->zero_pages)
		zero_pages_finish(t->zero_pages);
	zero_pages_close(t->zero_pages);
	*t = (struct transfer){ 0 };
	if (continues && cgroups_limit_memory(&s->cgroups, s->m, true, &err))
		log_warn("hv", "the VM runs without its memory limit: %s; set sched.mem.max again", err.msg);
}

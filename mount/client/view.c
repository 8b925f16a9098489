/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "mount/client/view.h"

#include <limits.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "common/mem.h"
#include "common/str.h"
#include "common/tls.h"
#include "mount/mount.h"

#define TIMEOUT_MS 1000u

/* The daemons get one end of a socket pair.  The views last until the other is closed, also by a crash. */
enum { OWN_END, DAEMON_END };
static THREAD_LOCAL int ends[2];
static THREAD_LOCAL bool has_ends;

static void request_view(const char *socket)
{
	json_auto_t *args = json_pack("{s:i, s:i}", "pid", (int)getpid(), "thread", (int)syscall(SYS_gettid));
	json_auto_t *reply = NULL;
	struct ctl_client *daemon;

	if (!has_ends)
		has_ends = !socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends);
	if (!has_ends || ctl_connect_within(socket, TIMEOUT_MS, &daemon, NULL))
		return;
	(void)ctl_call(daemon, "view", args, ends[DAEMON_END], NULL, &reply, NULL);
	ctl_close(daemon);
}

void mnt_view_begin(const char *const *control_dirs, const char *path)
{
	char cwd[PATH_MAX];
	const char *base = *path == '/' ? NULL : getcwd(cwd, sizeof(cwd));
	/* @path may be the mount point. */
	MEM_AUTO char *inside = base ? str_fmt("%s/%s/.", base[1] ? base : "", path) : str_fmt("%s/.", path);
	json_auto_t *sockets = inside && control_dirs ? ctl_hinted_sockets(control_dirs, inside) : NULL;

	for (size_t i = 0; i < json_array_size(sockets); i++)
		request_view(json_string_value(json_array_get(sockets, i)));
}

void mnt_view_end(void)
{
	if (!has_ends)
		return;
	shutdown(ends[OWN_END], SHUT_RDWR); /* a child process has a copy until its exec() */
	close(ends[OWN_END]);
	close(ends[DAEMON_END]);
	has_ends = false;
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Has the guest's messages parsed by a process without privileges, which starts with the first one. */
#include <stdio.h>
#include <unistd.h>

#include "common/log.h"
#include "config.h"
#include "vmops/supervisor/guest/private.h"

#define PROGRAM "lunette-tools-parser"
#define TIMEOUT_MS 10000
#define UID_OFFSET (1u << 22) /* from QEMU's user ID; above the largest pid */

static int sock = -1;
static pid_t pid;

static int start_parser(const struct supervisor *s, struct err *err)
{
	MEM_AUTO char *program = proc_find_helper(PROGRAM, LUNETTE_LIBEXECDIR);
	char uid[16], root[32];
	const char *const argv[] = { program, uid, root, NULL };
	struct proc_params p = { .argv = argv };
	int ends[2], r;

	if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends))
		return err_sys(err, errno, "cannot start " PROGRAM);
	snprintf(uid, sizeof(uid), "%u", s->managed.uid + UID_OFFSET);
	/* Only root can enter the runtime directory. */
	snprintf(root, sizeof(root), "/proc/%d/fd/%d", (int)getpid(), s->run_dir);
	sock = ends[0];
	p.stdio[STDIN_FILENO] = ends[1];
	r = proc_spawn(&p, &pid, err);
	close(ends[1]);
	return r;
}

static void stop_parser(void)
{
	fd_close(&sock);
	proc_kill(pid);
	pid = 0;
}

static json_t *exchange(const struct vmtools_packet *packet, size_t len)
{
	static char text[VMTOOLS_MAX_PARSED];
	ssize_t n;

	if (vmtools_send(sock, packet->frame, packet->payload, len, MSG_DONTWAIT) || !fd_wait(sock, TIMEOUT_MS))
		return NULL;
	n = recv(sock, text, sizeof(text), MSG_DONTWAIT);
	return n > 0 ? json_loadb(text, (size_t)n, 0, NULL) : NULL;
}

json_t *sv_tools_parse(struct supervisor *s, const struct vmtools_packet *packet, size_t len)
{
	static bool reported;
	json_t *parsed = sock < 0 ? NULL : exchange(packet, len);
	struct err err;

	if (parsed)
		return parsed;
	stop_parser();
	if (!start_parser(s, &err)) {
		parsed = exchange(packet, len);
		if (parsed)
			return parsed;
		err_set(&err, ERR_CHILD, PROGRAM " gave no answer");
	}
	stop_parser();
	if (!reported)
		log_error("hv", "cannot read a message of VMware Tools: %s", err.msg);
	reported = true;
	return NULL;
}

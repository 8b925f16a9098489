/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "tools/lib/program.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <sys/pidfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/process.h"

/* Who interrupts us doesn't wait for it, nor may it go on behind our back.  @was: we were interrupted before it began, and it isn't
 * to be.  Signals come only while this waits for them: none is missed. */
static int wait_for(pid_t pid, bool was)
{
	struct pollfd p = { .fd = pidfd_open(pid, 0), .events = POLLIN };
	sigset_t ours, before;
	int status = -1;
	bool ended = p.fd < 0;

	sigemptyset(&ours);
	sigaddset(&ours, SIGINT);
	sigaddset(&ours, SIGTERM);
	sigaddset(&ours, SIGHUP);
	sigprocmask(SIG_BLOCK, &ours, &before);
	if (!was && cli_is_interrupted())
		kill(pid, SIGTERM);
	while (!ended) {
		const int n = ppoll(&p, 1, NULL, &before);

		ended = n > 0;
		if (n < 0 && errno == EINTR)
			kill(pid, SIGTERM);
	}
	sigprocmask(SIG_SETMASK, &before, NULL);
	while (waitpid(pid, &status, 0) < 0 && errno == EINTR)
		kill(pid, SIGTERM);
	if (p.fd >= 0)
		close(p.fd);
	return status;
}

/* *begun: there is such a program. */
static int run(struct cli *c, const char *const *argv, bool *begun)
{
	const bool was = cli_is_interrupted();
	struct err err;
	int status;
	pid_t pid;

	*begun = !proc_spawn(&(struct proc_params){ .argv = argv }, &pid, &err);
	if (!*begun)
		return cli_fail(c, &err);
	status = wait_for(pid, was);
	if (!WIFEXITED(status) || WEXITSTATUS(status)) {
		cli_error(c, "%s failed", argv[0]);
		return WIFEXITED(status) && WEXITSTATUS(status) == EXIT_REFUSED ? EXIT_REFUSED : EXIT_FAILED;
	}
	return EXIT_OK;
}

int program_freeze(struct cli *c, const char *prog, const char *vmx)
{
	const char *argv[] = { prog, "freeze", vmx, NULL };
	bool begun = false;
	int r = prog ? run(c, argv, &begun) : EXIT_OK;

	if (r && begun)
		(void)program_thaw(c, prog, vmx);
	return r;
}

int program_thaw(struct cli *c, const char *prog, const char *vmx)
{
	const char *argv[] = { prog, "thaw", vmx, NULL };
	bool begun;

	return prog ? run(c, argv, &begun) : EXIT_OK;
}

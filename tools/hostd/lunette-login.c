/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* lunette-login: checks one login with PAM for lunette-hostd, which starts it. */
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "api/api.h"

int main(int argc, char **argv)
{
	struct err err;
	int out;

	(void)argv;
	if (argc != 1 || isatty(STDIN_FILENO)) {
		fputs("lunette-login is an internal program; lunette-hostd starts it\n", stderr);
		return 2;
	}
	alarm(2 * API_LOGIN_S); /* in case the daemon has ended */
	out = fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, 0);
	dup2(STDERR_FILENO, STDOUT_FILENO); /* what a module prints is not part of the answer */
	if (api_answer_login(STDIN_FILENO, out, &err)) {
		fprintf(stderr, "%s\n", err.msg);
		return 1;
	}
	_exit(0); /* without the exit handlers of the modules */
}

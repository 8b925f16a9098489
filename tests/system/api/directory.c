/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Stands in for the PAM module of a directory client.  Some user names make it misbehave. */
#include <fcntl.h>
#include <security/pam_modules.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>

/* For the user "remote", it creates the file argv[0], and waits for a lock on argv[1]. */
int pam_sm_authenticate(pam_handle_t *pam, int flags, int argc, const char **argv)
{
	const char *user;

	(void)flags;
	if (argc != 2 || pam_get_user(pam, &user, NULL))
		return PAM_SERVICE_ERR;
	dprintf(STDOUT_FILENO, "a message of the module\n");
	if (strcmp(user, "crashes") == 0)
		raise(SIGKILL);
	if (strcmp(user, "exits") == 0)
		_exit(0);
	if (strcmp(user, "remote") == 0) {
		close(creat(argv[0], 0600));
		flock(open(argv[1], O_RDONLY), LOCK_SH);
	}
	return PAM_SUCCESS;
}

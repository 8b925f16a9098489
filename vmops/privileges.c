/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* For the processes that parse what strangers send. */
#include <fcntl.h>
#include <grp.h>
#include <pwd.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "vmops/private.h"

int vm_drop_privileges(const char *empty_dir, struct err *err)
{
	const struct passwd *user = getpwnam("lunette-api") ?: getpwnam("nobody");
	FD_AUTO int null = open("/dev/null", O_WRONLY);

	if (geteuid() == 0 && !user)
		return err_set(err, ERR_NOT_FOUND, "there is no unprivileged account; create the user lunette-api");
	if (geteuid() == 0 &&
	    (chdir(empty_dir) || chroot(".") || setgroups(0, NULL) || setgid(user->pw_gid) || setuid(user->pw_uid)))
		return err_sys(err, errno, "cannot become user %s in %s", user->pw_name, empty_dir);
	if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) || prctl(PR_SET_DUMPABLE, 0, 0, 0, 0) ||
	    dup2(null, STDERR_FILENO) < 0)
		return err_sys(err, errno, "cannot drop privileges");
	return 0;
}

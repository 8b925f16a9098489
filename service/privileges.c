/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* For the processes that parse what strangers send. */
#include <fcntl.h>
#include <grp.h>
#include <pwd.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "service/service.h"

int vm_become_user(uid_t uid, gid_t gid, const char *empty_dir, struct err *err)
{
	FD_AUTO int null = open("/dev/null", O_WRONLY);

	if (geteuid() == 0 && (chdir(empty_dir) || chroot(".") || setgroups(0, NULL) || setgid(gid) || setuid(uid)))
		return err_sys(err, errno, "cannot become user %u in %s", uid, empty_dir);
	if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) || prctl(PR_SET_DUMPABLE, 0, 0, 0, 0) ||
	    dup2(null, STDERR_FILENO) < 0)
		return err_sys(err, errno, "cannot drop privileges");
	return 0;
}

int vm_drop_privileges(const char *empty_dir, struct err *err)
{
	const struct passwd *user = getpwnam("lunette-api") ?: getpwnam("nobody");

	if (user)
		return vm_become_user(user->pw_uid, user->pw_gid, empty_dir, err);
	if (geteuid() == 0)
		return err_set(err, ERR_NOT_FOUND, "there is no unprivileged account; create the user lunette-api");
	return vm_become_user(geteuid(), getegid(), empty_dir, err);
}

int vm_spawn_unprivileged(struct proc_params *p, int stdio, const char *failure, struct ctl_conn *conn,
			  size_t max_bytes, pid_t *pid, struct err *err)
{
	json_auto_t *ready = NULL;
	FD_AUTO int unwanted = -1;
	int sock = -1, r = fd_socketpair(&sock, &p->stdio[stdio], err);

	*pid = 0;
	if (r)
		return r;
	ctl_conn_init(conn, sock, max_bytes);
	r = proc_spawn(p, pid, err);
	close(p->stdio[stdio]);
	if (!r && (ctl_recv(conn, NULL, &ready, &unwanted) || json_object_get(ready, "error"))) {
		const char *cause = js_string(json_object_get(ready, "error"), "desc");

		r = err_set(err, ERR_CHILD, "%s: %s%s", failure, cause ?: path_basename(p->argv[0]),
			    cause ? "" : " has ended");
	}
	if (r)
		vm_end_unprivileged(conn, pid);
	return r;
}

void vm_end_unprivileged(struct ctl_conn *conn, pid_t *pid)
{
	ctl_conn_fini(conn);
	proc_kill(*pid);
	*pid = 0;
}

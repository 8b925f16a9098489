/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Whether this host may start VMs. */
#include <errno.h>
#include <unistd.h>

#include "vmops/private.h"

static char *shutdown_marker(char path[PATH_MAX], const struct vm_env *env)
{
	return path_format(path, "%s/shutdown", env->control_dirs[0]);
}

int vm_host_set_shutdown(const struct vm_env *env, bool on, struct err *err)
{
	char path[PATH_MAX];
	int r;

	if (on) {
		r = vm_make_private_dir(env->control_dirs[0], err);
		if (r)
			return r;
		return hv_replace_file(shutdown_marker(path, env), "", 0, 0644, path, err);
	}
	return unlink(shutdown_marker(path, env)) && errno != ENOENT ? err_sys(err, errno, "cannot remove %s", path)
								     : 0;
}

bool vm_host_is_shutting_down(const struct vm_env *env)
{
	char path[PATH_MAX];

	return !access(shutdown_marker(path, env), F_OK);
}

int vm_host_check_service(const struct vm_env *env, struct err *err)
{
	CODEC_AUTO struct vm_host_settings host = vm_host_settings(env);

	if (vm_host_is_shutting_down(env))
		return err_set(err, ERR_REFUSED,
			       "the host is shutting down; if it is not, use 'hv host maintenance exit'");
	if (host.maintenance)
		return err_set(err, ERR_REFUSED,
			       "the host is in maintenance mode; end it with 'hv host maintenance exit'");
	return 0;
}

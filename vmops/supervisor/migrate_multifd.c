/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Migration over several connections (QEMU's multifd).  QEMU opens those itself, so they are Unix sockets in its
 * private tmpfs, which the host daemons connect through TLS.
 */
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "vmops/supervisor/supervisor.h"

/* Earlier versions have races in the setup and end of channels, which can crash either QEMU. */
#define FIRST_QEMU 10u
#define CONNECT_TIMEOUT_MS 30000

bool multifd_is_usable(struct supervisor *s)
{
	json_auto_t *version = NULL;

	return hv_instance_tmpfs(s->qemu) > 0 && !hv_instance_call(s->qemu, "query-version", NULL, &version, NULL) &&
	       js_number(json_object_get(version, "qemu"), "major") >= FIRST_QEMU;
}

static char *socket_path(struct supervisor *s, const char *name, char path[PATH_MAX])
{
	return path_format(path, "/proc/self/fd/%d/%s", hv_instance_tmpfs(s->qemu), name);
}

static int start(struct supervisor *s, const char *command, const char *name, unsigned channels, struct err *err)
{
	char path[PATH_MAX], uri[PATH_MAX];
	/* The destination does not touch the zero pages that a channel reports.  Older machine types turn that off. */
	json_t *parameters =
		json_pack("{s:i, s:s}", "multifd-channels", (int)channels, "zero-page-detection", "multifd");
	int r = hv_instance_call(s->qemu, "migrate-set-parameters", parameters, NULL, err);

	if (r)
		return r;
	return migration_start_uri(s, command, path_format(uri, "unix:%s", socket_path(s, name, path)), true, err);
}

int multifd_receive(struct supervisor *s, unsigned channels, struct err *err)
{
	char path[PATH_MAX];

	path_format(path, "/proc/%d/fd/%d/incoming", (int)getpid(), hv_instance_tmpfs(s->qemu));
	if (symlinkat(path, s->run_dir, "migration"))
		return err_sys(err, errno, "cannot create the socket of the migration");
	return start(s, "migrate-incoming", "incoming", channels, err);
}

static int connect_channel(struct supervisor *s, int listener, const char *host, struct err *err)
{
	FD_AUTO int channel = fd_wait(listener, CONNECT_TIMEOUT_MS) ? accept4(listener, NULL, NULL, SOCK_CLOEXEC) : -1;
	FD_AUTO int paced = -1;

	if (channel < 0)
		return err_set(err, ERR_CHILD, "QEMU did not open all channels of the migration; try --channels 1");
	paced = transfer_pace(s, channel, TRANSFER_READ, err);
	if (paced < 0)
		return paced;
	return vm_tunnel(s->env, host, s->vmx, "migration", paced, err);
}

int multifd_send(struct supervisor *s, const char *host, unsigned channels, struct err *err)
{
	char path[PATH_MAX];
	FD_AUTO int listener = unix_listen(socket_path(s, "outgoing", path), err);
	int r;

	if (listener < 0)
		return listener;
	r = chmod(path, 0666) ? err_sys(err, errno, "cannot create the socket of the migration")
			      : start(s, "migrate", "outgoing", channels, err);
	if (r)
		return r;
	/* The main stream comes first. */
	for (unsigned i = 0; i <= channels && !r; i++)
		r = connect_channel(s, listener, host, err);
	fd_close(&listener);
	if (r) {
		hv_instance_send(s->qemu, "migrate_cancel");
		(void)migration_wait(s, NULL, NULL, NULL);
	}
	return r;
}

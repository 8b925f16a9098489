/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* lunette-hostd: the host daemon. */
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <syslog.h>
#include <unistd.h>

#include "api/api.h"
#include "backup/backup.h"
#include "cluster/cluster.h"
#include "common/log.h"
#include "common/number.h"
#include "config.h"
#include "hostd/hostd.h"
#include "import/import.h"
#include "monitor/monitor.h"
#include "tools/lib/cli.h"
#include "tools/lib/version.h"
#include "update/update.h"

#ifdef HAVE_SYSTEMD
#include <systemd/sd-daemon.h>
#endif

enum { DATASTORE = 260, LISTEN, CERTIFICATE, KEY, USERS, SESSION_TIMEOUT, PRINT_VERSION };

static const struct cli_opt opts[] = {
	{ 'f', "foreground", NULL, "do not detach, and log to the standard error" },
	{ DATASTORE, "datastore", "MOUNTPOINT", "also use this mounted datastore; may be repeated" },
	{ LISTEN, "listen", "ADDRESS:PORT",
	  "HTTPS port of the console and APIs, or off (default: " API_DEFAULT_LISTEN ")" },
	{ CERTIFICATE, "certificate", "FILE", "PEM certificate chain (default: self-signed)" },
	{ KEY, "key", "FILE", "PEM private key (default: in the certificate file)" },
	{ USERS, "users", "FILE", "accounts as NAME:ROLE:HASH lines (default: PAM)" },
	{ SESSION_TIMEOUT, "session-timeout", "SECONDS", "end idle sessions after this time (default: 1800)" },
	{ PRINT_VERSION, "version", NULL, "print the version" },
	{ 0 },
};

static void write_log(void *ctx, enum log_level level, const char *module, const char *line)
{
	static const int priorities[] = { LOG_ERR, LOG_WARNING, LOG_INFO, LOG_DEBUG };
	const struct cli *c = ctx;

	hostd_keep_log_line(log_level_to_str(level), line);
	if (!cli_has(c, 'f')) {
		syslog(LOG_DAEMON | priorities[level], "%s", line);
	} else if (c->json) {
		json_auto_t *o = json_pack("{s:s, s:s, s:o}", "level", log_level_to_str(level), "module", module,
					   "message", js_utf8(line));

		flockfile(stderr);
		json_dumpf(o, stderr, JSON_COMPACT);
		fputc('\n', stderr);
		funlockfile(stderr);
	} else {
		fprintf(stderr, "lunette-hostd: %s: %s\n", log_level_to_str(level), line);
	}
}

static void report_ready(int ready_fd)
{
#ifdef HAVE_SYSTEMD
	sd_notify(0, "READY=1");
#endif
	if (ready_fd >= 0)
		proc_detached(ready_fd, -1);
}

static int start_api(const struct cli *c, struct hostd *h, struct err *err)
{
	struct api_params p = { .listen = c->value[LISTEN],
				.certificate = c->value[CERTIFICATE],
				.key = c->value[KEY],
				.users = c->value[USERS] };
	uint64_t timeout = API_DEFAULT_SESSION_S;

	if (cli_has(c, SESSION_TIMEOUT) && !number_parse(c->value[SESSION_TIMEOUT], 1, 43200, &timeout))
		return err_set(err, ERR_INVALID, "--session-timeout must be from 1 to 43200 seconds");
	p.session_timeout_s = (unsigned)timeout;
	return api_start(h, &p, err);
}

static int run(struct cli *c)
{
	const char *mountpoints[CLI_MAX_GIVEN + 1] = { NULL };
	const struct hostd_params params = { { .control_dirs = c->control_dirs, .state_dir = c->state_dir },
					     mountpoints };
	char control_dir[PATH_MAX];
	int ready_fd = -1, sig;
	struct hostd *h;
	struct err err;
	sigset_t stop;

	if (cli_has(c, PRINT_VERSION)) {
		char text[PATH_MAX];

		return cli_say(c, "version", path_format(text, "lunette-hostd (lunette) %s", lunette_version));
	}
	cli_values(c, DATASTORE, mountpoints, CLI_MAX_GIVEN);
	(void)mkdir(c->control_dirs[0], 0755);
	c->control_dirs[0] = realpath(c->control_dirs[0], control_dir) ?: c->control_dirs[0];
	sigemptyset(&stop);
	sigaddset(&stop, SIGTERM);
	sigaddset(&stop, SIGINT);
	sigaddset(&stop, SIGHUP);
	sigprocmask(SIG_BLOCK, &stop, NULL);
	log_init(write_log, c, LOG_LVL_INFO);
	import_start();
	batch_set_broker(&api_batch_broker);
	if (hostd_create(&params, &h, &err) || (!cli_has(c, 'f') && proc_detach(&ready_fd, &err)) ||
	    cluster_start(h, &err) || update_start(h, &err) || backup_start(h, &err) || monitor_start(h, &err) ||
	    backup_mounts_start(hostd_env(h), &err) || start_api(c, h, &err) || hostd_start(h, &err))
		_exit(cli_fail(c, &err));
	report_ready(ready_fd);
	while (!sigwait(&stop, &sig) && sig == SIGHUP)
		api_reload();
	monitor_stop();
	hostd_stop(h);
	_exit(EXIT_OK); /* other threads still run */
}

int main(int argc, char **argv)
{
	static const struct cli_verb verb = {
		"lunette-hostd",
		"",
		"The host daemon: mounts datastores, starts VMs at boot, and runs the operations of hv as tasks.\n"
		"VMs and mounts keep running when it ends.",
		opts,
		0,
		0,
		run
	};

	return cli_main(&verb, CLI_NO_VOLUME | CLI_NO_DEVICE | CLI_HOST, verb.name, argc, argv);
}

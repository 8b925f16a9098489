/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Start of lunette-api. */
#include <signal.h>
#include <sys/resource.h>

#include "api/http/http.h"

#define MAX_FILES 4096u

int api_serve(const struct api_server_params *p, struct err *err)
{
	json_auto_t *ready = json_object();
	struct ctl_conn broker;
	int r;

	signal(SIGPIPE, SIG_IGN);
	(void)setrlimit(RLIMIT_NOFILE, &(struct rlimit){ MAX_FILES, MAX_FILES });
	client_init(p->broker);
	assets_load();
	vim_init();
	r = loop_create(p, err);
	if (!r)
		r = vm_drop_privileges(p->empty_dir, err);
	if (r)
		json_object_update_new(ready, ctl_error_reply(err));
	ctl_conn_init(&broker, p->broker, 0);
	if (!ctl_send(&broker, ready, -1) && !r)
		loop_run();
	return r;
}

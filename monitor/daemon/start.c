/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include <curl/curl.h>

#include "monitor/daemon/daemon.h"

int monitor_start(struct hostd *h, struct err *err)
{
	void *(*const threads[])(void *) = { monitor_alarms_thread, monitor_notify_thread, monitor_samples_thread,
					     monitor_feed_thread };
	int r;

	if (curl_global_init(CURL_GLOBAL_DEFAULT))
		return err_set(err, ERR_SYSTEM, "cannot initialize libcurl");
	monitor = (struct monitor_state){
		h, hostd_env(h), clock_boot_ns(), monitor_rrd_store, monitor_rrd_fetch, monitor_send
	};
	monitor_alarms_load();
	r = monitor_conditions_start(err);
	for (size_t i = 0; i < ARRAY_LEN(threads) && !r; i++)
		r = thread_start(threads[i], NULL, err);
	return r;
}

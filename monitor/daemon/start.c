/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include <curl/curl.h>

#include "monitor/daemon/daemon.h"

int monitor_start(struct hostd *h, struct err *err)
{
	const struct thread_entry threads[] = {
		THREAD_ENTRY(monitor_alarms_thread),
		THREAD_ENTRY(monitor_notify_thread),
		THREAD_ENTRY(monitor_samples_thread),
		THREAD_ENTRY(monitor_feed_thread),
	};
	int r;

	if (curl_global_init(CURL_GLOBAL_DEFAULT))
		return err_set(err, ERR_SYSTEM, "cannot initialize libcurl");
	monitor = (struct monitor_state){
		h, hostd_env(h), clock_boot_ns(), monitor_rrd_store, monitor_rrd_fetch, monitor_send
	};
	monitor_alarms_load();
	r = monitor_conditions_start(err);
	for (size_t i = 0; i < ARRAY_LEN(threads) && !r; i++)
		r = thread_start_entry(threads[i], NULL, err);
	return r;
}

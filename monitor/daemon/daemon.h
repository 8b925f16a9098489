/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The members of struct monitor_state that need librrd and libcurl. */
#ifndef LUNETTE_MONITOR_DAEMON_H
#define LUNETTE_MONITOR_DAEMON_H

#include "monitor/private.h"

/* rrd.c */
int monitor_rrd_store(const char *path, uint64_t time, const double *values, struct err *err);
int monitor_rrd_fetch(const char *path, const struct monitor_range *range, uint64_t end, double *values,
		      struct err *err);

/* send.c */
int monitor_send(const struct monitor_target *target, const json_t *notices, struct err *err);

#endif

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* monitor: alarms, the history of load, and the changes that the console follows, as operations of the host daemon. */
#ifndef LUNETTE_MONITOR_H
#define LUNETTE_MONITOR_H

#include "cluster/cluster.h"

/* Call this after cluster_start().  It starts threads. */
int monitor_start(struct hostd *h, struct err *err);

/* Waits for the notifications that are on their way, which the next start would send again. */
void monitor_stop(void);

#endif

/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* update: Update Manager, as operations of the host daemon. */
#ifndef LUNETTE_UPDATE_H
#define LUNETTE_UPDATE_H

#include "cluster/cluster.h"

/* Call this after cluster_start() and before hostd_start().  It continues a remediation that a reboot interrupted. */
int update_start(struct hostd *h, struct err *err);

#endif

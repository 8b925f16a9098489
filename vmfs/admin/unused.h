/* SPDX-License-Identifier: LGPL-2.1-or-later */
#ifndef LUNETTE_VMFS_UNUSED_H
#define LUNETTE_VMFS_UNUSED_H

#include "common/err.h"
#include "common/progress.h"

/*
 * Checks that no host uses a volume on @device, which is about to be overwritten.  ERR_BUSY: this host has mounted it,
 * or a heartbeat is not known to be dead.  With @watch, a heartbeat counts as dead once it has stood still for its
 * lease.  A read-only mount on another host has no heartbeat, and neither has any extent but the first.
 */
int vmfs_check_unused(const char *device, bool watch, const struct progress *progress, struct err *err);

#endif

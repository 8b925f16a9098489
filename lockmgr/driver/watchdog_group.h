/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * One watchdog device for all datastores of a host.  The device can be opened only once, so the
 * daemons share that open file, and a table in which each says until when it is safe.  A member
 * sends a keepalive only while all are safe: one that hangs or crashes resets the host.
 */
#ifndef LUNETTE_LOCKMGR_WATCHDOG_GROUP_H
#define LUNETTE_LOCKMGR_WATCHDOG_GROUP_H

#include <stdint.h>
#include <sys/types.h>

#include "common/err.h"

struct watchdog_group;

/* Open the device, or get it from a member.  Returns a descriptor that the group owns, or -errno. */
int watchdog_group_join(const char *path, dev_t rdev, uint32_t timeout_ms, struct watchdog_group **group,
			struct err *err);
/* This member needs no reset before @until_ns (boot clock).  True: no member needs one now. */
bool watchdog_group_renew(struct watchdog_group *group, uint64_t until_ns);
/* Frees @group.  The last member stops the device.  Unless @clean, the host will be reset. */
void watchdog_group_leave(struct watchdog_group *group, bool clean);

#endif

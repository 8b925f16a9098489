/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "vmfs/lvm/watch.h"

#include <string.h>
#include <time.h>

#include "common/checked.h"
#include "common/clock.h"
#include "common/mem.h"

#define FOREIGN_STILL_MS 20000u
#define UNKNOWN_STILL_MS 32000u /* the longest lease that is usual */
#define POLL_MS 500u

bool vmfs_host_is_unrecoverable(const struct lkm_host *host)
{
	return host->kind == LKM_HOST_FOREIGN || host->kind == LKM_HOST_CORRUPT ||
	       (host->kind == LKM_HOST_REMOTE && host->hb.ext.mode == LKM_FENCE_FILE);
}

static int check_absent(const struct vmfs_watch *watch, const struct lkm_host *host, struct err *err)
{
	if (host->kind == LKM_HOST_SELF || (host->kind == LKM_HOST_LOCAL_LIVE && !watch->all_hosts) ||
	    lkm_present(&watch->io, host->slot) > 0)
		return err_set(err, ERR_BUSY, "heartbeat slot %u: the volume is mounted", host->slot);
	return 0;
}

static uint64_t still_ms(const struct vmfs_watch *watch, const struct lkm_host *host)
{
	if (host->kind == LKM_HOST_LOCAL_DEAD)
		return 0;
	if (watch->still_ms)
		return watch->still_ms;
	if (host->kind == LKM_HOST_CORRUPT)
		return UNKNOWN_STILL_MS;
	return host->hb.has_ext ? max_u64(host->hb.ext.lease_ms, POLL_MS) : FOREIGN_STILL_MS;
}

static int nap(const struct vmfs_watch *watch, uint64_t done_ms, uint64_t all_ms, struct err *err)
{
	const struct timespec pause = { .tv_nsec = (long)min_u64(POLL_MS, all_ms - done_ms) * 1000000 };

	if (!progress_report(watch->progress, "waiting for hosts", done_ms, all_ms, "ms"))
		return err_set(err, ERR_INTERRUPTED, "interrupted");
	nanosleep(&pause, nullptr);
	return 0;
}

/* A slot that does not decode could be any host's. */
static int scan(const struct vmfs_watch *watch, struct lkm_host **hosts, struct err *err)
{
	const int found = lkm_scan(&watch->io, &watch->region, hosts, err);
	bool all = watch->all_hosts;
	int count = 0;

	if (found < 0)
		return found;
	for (int i = 0; i < found; i++)
		all |= (*hosts)[i].kind == LKM_HOST_CORRUPT;
	for (int i = 0; i < found; i++)
		if (all || vmfs_host_is_unrecoverable(&(*hosts)[i]))
			(*hosts)[count++] = (*hosts)[i];
	return count;
}

static int check_unchanged(const struct vmfs_watch *watch, const struct lkm_host *before, int nbefore, struct err *err)
{
	MEM_AUTO struct lkm_host *now = nullptr;
	const int nnow = scan(watch, &now, err);

	if (nnow < 0)
		return nnow;
	for (int i = 0; i < nbefore || i < nnow; i++)
		if (i >= nbefore || i >= nnow || before[i].slot != now[i].slot ||
		    memcmp(before[i].image, now[i].image, HB_BYTES) != 0)
			return err_set(err, ERR_BUSY, "heartbeat slot %u is in use: a host uses this volume",
				       i < nnow ? now[i].slot : before[i].slot);
	return 0;
}

int vmfs_watch_hosts(const struct vmfs_watch *watch, struct lkm_host **hosts, struct err *err)
{
	const int count = scan(watch, hosts, err);
	const uint64_t start_ms = clock_boot_ns() / 1000000;
	uint64_t needed_ms = 0, waited_ms = 0;
	int rc = 0;

	for (int i = 0; !rc && i < count; i++) {
		rc = check_absent(watch, &(*hosts)[i], err);
		needed_ms = max_u64(needed_ms, still_ms(watch, &(*hosts)[i]));
	}
	while (!rc && waited_ms < needed_ms) {
		rc = nap(watch, waited_ms, needed_ms, err);
		waited_ms = clock_boot_ns() / 1000000 - start_ms;
		if (!rc)
			rc = check_unchanged(watch, *hosts, count, err);
	}
	return rc ?: count;
}

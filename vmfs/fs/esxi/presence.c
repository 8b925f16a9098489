/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "vmfs/fs/esxi/presence.h"

#include <semaphore.h>
#include <time.h>

#include "common/thread.h"
#include "vmfs/lvm/survey.h"

#define SCAN_BYTES (1u << 20)
#define VIEW_SECONDS 1
#define SCAN_SECONDS 3 /* ESXi's heartbeat interval */

struct esxi_watch {
	pthread_t thread;
	sem_t stop;
};

static int foreign_host(const struct hb *hb, unsigned slot, struct err *err)
{
	char owner[VUUID_TEXT_LEN + 1];

	vuuid_format(&hb->owner, owner);
	return err_set(err, ERR_FOREIGN_HOST,
		       "heartbeat slot %u at %#llx is in use by a host of another implementation (%s, %s)", slot,
		       (unsigned long long)hb->addr, hb->ip, owner);
}

int esxi_scan(struct vmfs_fs *fs, bool for_writing, bool *idle, struct err *err)
{
	MEM_AUTO uint8_t *buf = mem_aligned(4096, SCAN_BYTES);
	VMFS_PLACEMENT_AUTO struct vmfs_placement placement = { 0 };
	struct hb hb;
	char own_ip[sizeof(hb.ip)];

	if (!buf)
		return err_set(err, ERR_NOMEM, "heartbeat region");
	lkm_host_address(own_ip);
	*idle = true;
	for (unsigned slot = 0; slot < fs->g.hb_slots; slot++) {
		const uint64_t off = (uint64_t)slot * fs->g.hb_stride;
		const uint8_t *image = buf + off % SCAN_BYTES;
		int rc = image == buf ? vmfs_volume_read(fs->vol, buf, SCAN_BYTES, VMFS_HB_VOFF + off, err) : 0;

		if (rc) {
			err_wrap(err, "heartbeat region");
			return rc;
		}
		vmfs_placement_note(&placement, image, VMFS_HB_VOFF + off);
		if (hb_ever_foreign(image, own_ip))
			atomic_store(&fs->esxi_used, true);
		rc = hb_decode(image, HB_BYTES, VMFS_HB_VOFF + off, &hb, NULL);
		if (rc || hb.in_use)
			*idle = false;
		if (for_writing && !rc && hb.in_use && !hb.has_ext)
			return foreign_host(&hb, slot, err);
	}
	return fs->host ? 0 : vmfs_placement_check(&placement, fs->vol, err);
}

/* In shared mode the lock manager samples the slots already. */
static bool foreign_present(struct vmfs_fs *fs, struct err *why)
{
	struct lkm_host_view *views = NULL;
	bool idle;
	int n;

	err_clear(why);
	if (!fs->turn.shared)
		return lkm_lease_ok(fs->host) && esxi_scan(fs, true, &idle, why) && why->cause == ERR_FOREIGN_HOST;
	n = lkm_hosts(fs->host, &views, NULL);
	for (int i = 0; i < n; i++)
		if (views[i].view == LKM_VIEW_FOREIGN)
			(void)foreign_host(&views[i].hb, views[i].slot, why);
	mem_free(views);
	return why->cause == ERR_FOREIGN_HOST;
}

/* No foreign slot was in use when this host joined, so any that appears belongs to a live host. */
static void *watch_main(void *arg)
{
	struct vmfs_fs *fs = arg;
	struct err why;

	do {
		struct timespec until;

		clock_gettime(CLOCK_MONOTONIC, &until);
		until.tv_sec += fs->turn.shared ? VIEW_SECONDS : SCAN_SECONDS;
		if (sem_clockwait(&fs->esxi_watch->stop, CLOCK_MONOTONIC, &until) == 0)
			return NULL;
	} while (!foreign_present(fs, &why));
	atomic_store(&fs->esxi_used, true);
	lkm_end(fs->host, LKM_FENCED,
		"an ESXi host started to use the datastore; unmount it there, then mount it here again");
	log_error("volume", "writing has stopped: %s", why.msg);
	return NULL;
}

static void free_watch(struct vmfs_fs *fs)
{
	sem_destroy(&fs->esxi_watch->stop);
	mem_free(fs->esxi_watch);
	fs->esxi_watch = NULL;
}

int esxi_watch_start(struct vmfs_fs *fs, struct err *err)
{
	int rc;

	fs->esxi_watch = mem_zalloc(sizeof(*fs->esxi_watch));
	if (!fs->esxi_watch)
		return err_set(err, ERR_NOMEM, "heartbeat monitor");
	sem_init(&fs->esxi_watch->stop, 0, 0);
	rc = thread_create_masked(&fs->esxi_watch->thread, watch_main, fs);
	if (rc)
		free_watch(fs);
	return rc ? err_sys(err, rc, "starting the heartbeat monitor") : 0;
}

void esxi_watch_stop(struct vmfs_fs *fs)
{
	if (!fs->esxi_watch)
		return;
	sem_post(&fs->esxi_watch->stop);
	pthread_join(fs->esxi_watch->thread, NULL);
	free_watch(fs);
}

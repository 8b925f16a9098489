/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "vmfs/fs/esxi/presence.h"

#include <semaphore.h>
#include <string.h>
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
	return err_set(
		err, ERR_FOREIGN_HOST,
		"heartbeat slot %u at %#llx is in use by a host of another implementation, such as ESXi (%s, %s); "
		"unmount the datastore there, or run 'vmfs-fsck --release-hosts' if that host is gone",
		slot, (unsigned long long)hb->addr, hb->ip, owner);
}

int esxi_scan(struct vmfs_fs *fs, bool for_writing, bool *idle, struct err *err)
{
	MEM_AUTO uint8_t *buf = mem_aligned(4096, SCAN_BYTES);
	VMFS_PLACEMENT_AUTO struct vmfs_placement placement = { 0 };
	struct hb hb;

	if (!buf)
		return err_set(err, ERR_NOMEM, "heartbeat region");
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
		if (hb_history(image) != HB_OWN)
			atomic_store(&fs->esxi_used, true);
		if (hb_history(image) == HB_FOREIGN)
			atomic_store(&fs->needs_adoption, true);
		rc = hb_decode(image, HB_BYTES, VMFS_HB_VOFF + off, &hb, NULL);
		if (rc || hb.in_use)
			*idle = false;
		if (for_writing && !rc && hb.in_use && !hb.has_ext)
			return foreign_host(&hb, slot, err);
	}
	return fs->host ? 0 : vmfs_placement_check(&placement, fs->vol, err);
}

int vmfs_refuse_unadopted(struct err *err)
{
	return err_set(err, ERR_REFUSED,
		       "ESXi has used this datastore, and an idle ESXi host is invisible; to write to it, unmount it "
		       "on all ESXi hosts and run 'vmfs adopt DEVICE'");
}

/* Returns all slots, which the caller frees, or NULL. */
static uint8_t *read_slots(struct vmfs_volume *vol, const struct vmfs_geom *g, struct err *err)
{
	const size_t bytes = (size_t)g->hb_slots * g->hb_stride;
	uint8_t *slots = mem_aligned(4096, bytes);

	if (!slots) {
		err_set(err, ERR_NOMEM, "heartbeat region");
	} else if (vmfs_volume_read(vol, slots, bytes, VMFS_HB_VOFF, err)) {
		mem_free(slots);
		slots = NULL;
	}
	return slots;
}

bool vmfs_volume_needs_adoption(struct vmfs_volume *vol)
{
	struct vmfs_desc desc;
	struct vmfs_geom g;
	MEM_AUTO uint8_t *slots = vmfs_volume_read_desc(vol, &desc, &g, NULL) ? NULL : read_slots(vol, &g, NULL);

	for (unsigned slot = 0; slots && slot < g.hb_slots; slot++)
		if (hb_history(slots + (size_t)slot * g.hb_stride) == HB_FOREIGN)
			return true;
	return false;
}

/* A slot that has changed meanwhile was marked or taken by another host, and taking it marks it too. */
static int mark_slot(struct vmfs_fs *fs, const uint8_t *image, uint64_t voff, struct err *err)
{
	alignas(4096) uint8_t was[4096], marked[4096];
	const uint32_t sector = vmfs_volume_sector(fs->vol);
	struct hb hb;
	int rc = hb_decode(image, HB_BYTES, voff, &hb, err);

	if (!rc && hb.in_use)
		rc = foreign_host(&hb, (unsigned)((voff - VMFS_HB_VOFF) / fs->g.hb_stride), err);
	if (!rc && !lkm_lease_ok(fs->host))
		rc = err_set(err, ERR_FENCED, "the lease has lapsed");
	if (rc)
		return rc;
	memcpy(was, image, sector);
	memcpy(marked, image, sector);
	hb_mark_adopted(marked);
	rc = vmfs_volume_compare_write(fs->vol, voff, was, marked, NULL, 0, err);
	return rc == -EILSEQ ? 0 : rc;
}

int esxi_adopt(struct vmfs_fs *fs, struct err *err)
{
	struct err why = { 0 };
	MEM_AUTO uint8_t *slots = read_slots(fs->vol, &fs->g, &why);
	int rc = slots ? 0 : -why.errnum;

	for (size_t at = 0; slots && !rc && at < (size_t)fs->g.hb_slots * fs->g.hb_stride; at += fs->g.hb_stride)
		if (hb_history(slots + at) == HB_FOREIGN)
			rc = mark_slot(fs, slots + at, VMFS_HB_VOFF + at, &why);
	if (!rc)
		rc = vmfs_volume_flush(fs->vol, &why);
	if (rc) {
		err_set(err, why.cause, "cannot adopt the datastore: %s", why.msg);
		return rc;
	}
	atomic_store(&fs->needs_adoption, false);
	log_info("volume", "the datastore is adopted");
	return 0;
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
		"an ESXi host started to use the datastore; unmount it there, then adopt it here again");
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

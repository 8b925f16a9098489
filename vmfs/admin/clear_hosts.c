/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What hosts left that are gone: heartbeats, journals, locks. */
#include "vmfs/admin/clear_hosts.h"

#include <string.h>
#include <time.h>

#include "vmfs/admin/clear_slots.h"
#include "vmfs/fs/esxi/presence.h"
#include "vmfs/fs/fs_priv.h"

#define FOREIGN_STILL_MS 20000u
#define UNKNOWN_STILL_MS 32000u         /* the longest lease that is usual */
#define POLL_MS 500u

struct hosts {
	struct vmfs_volume *vol;
	struct vmfs_desc desc;
	struct vmfs_geom g;
	const struct vmfs_clear_params *p;
	struct lkm_region rg;
	struct lkm_io io;
	struct lkm_host *v;             /* to be cleared */
	int n;
};

/* ---- are they gone ---- */

static int check_absent(struct hosts *h, const struct lkm_host *x, struct err *err)
{
	if (x->kind == LKM_HOST_SELF || (x->kind == LKM_HOST_LOCAL_LIVE && !h->p->copy) ||
	    lkm_present(&h->io, x->slot) > 0)
		return err_set(err, ERR_BUSY, "heartbeat slot %u: the volume is mounted", x->slot);
	return 0;
}

static uint64_t still_ms(const struct hosts *h, const struct lkm_host *x)
{
	if (x->kind == LKM_HOST_LOCAL_DEAD)
		return 0;
	if (h->p->still_ms)
		return h->p->still_ms;
	if (x->kind == LKM_HOST_CORRUPT)
		return UNKNOWN_STILL_MS;
	return x->hb.has_ext ? max_u64(x->hb.ext.lease_ms, POLL_MS) : FOREIGN_STILL_MS;
}

static int nap(struct hosts *h, uint64_t done_ms, uint64_t all_ms, struct err *err)
{
	const uint64_t ms = min_u64(POLL_MS, all_ms - done_ms);
	const struct timespec t = { .tv_sec = (time_t)(ms / 1000),
				    .tv_nsec = (long)(ms % 1000) * 1000000 };

	if (!progress_report(h->p->progress, "waiting for hosts", done_ms, all_ms, "ms"))
		return err_set(err, ERR_INTERRUPTED, "interrupted");
	nanosleep(&t, NULL);
	return 0;
}

/* Whom we are to clear away. */
static bool is_ours_to_clear(const struct hosts *h, const struct lkm_host *x)
{
	return h->p->copy || x->kind == LKM_HOST_FOREIGN || x->kind == LKM_HOST_CORRUPT ||
	       (x->kind == LKM_HOST_REMOTE && x->hb.ext.mode == LKM_FENCE_FILE);
}

/* Those, and all others if a slot doesn't decode: whose it is can't be told, so nobody may use the volume. */
static int scan(struct hosts *h, struct lkm_host **v, struct err *err)
{
	const int all = lkm_scan(&h->io, &h->rg, v, err);
	int n = all < 0 ? all : 0;
	bool destroyed = false;

	for (int i = 0; i < all; i++)
		destroyed |= (*v)[i].kind == LKM_HOST_CORRUPT;
	for (int i = 0; i < all; i++)
		if (destroyed || is_ours_to_clear(h, &(*v)[i]))
			(*v)[n++] = (*v)[i];
	return n;
}

static int same_hosts(const struct lkm_host *a, int na, const struct lkm_host *b, int nb,
		      struct err *err)
{
	for (int i = 0; i < na || i < nb; i++)
		if (i >= na || i >= nb || a[i].slot != b[i].slot ||
		    memcmp(a[i].image, b[i].image, HB_BYTES))
			return err_set(err, ERR_BUSY, "heartbeat slot %u is in use: a host uses this "
				       "volume", i < nb ? b[i].slot : a[i].slot);
	return 0;
}

/* Every slot in use keeps its image for as long as its lease. */
static int wait_still(struct hosts *h, struct err *err)
{
	uint64_t need = 0, start = clock_boot_ns() / 1000000, now = start;
	int rc = 0;

	for (int i = 0; !rc && i < h->n; i++) {
		rc = check_absent(h, &h->v[i], err);
		need = max_u64(need, still_ms(h, &h->v[i]));
	}
	while (!rc && now - start < need) {
		struct lkm_host *again = NULL;
		int n;

		rc = nap(h, now - start, need, err);
		if (rc)
			break;
		now = clock_boot_ns() / 1000000;
		n = scan(h, &again, err);
		rc = n < 0 ? n : same_hosts(h->v, h->n, again, n, err);
		mem_free(again);
	}
	return rc;
}

/* ---- journals ---- */

/* 1: not ours, but idle; 0: ours or none */
static int look_at_journal(struct hosts *h, const struct lkm_host *x, struct err *err)
{
	const uint64_t bytes = h->g.journal_bytes, voff = x->hb.journal_voff;
	bool content;
	int rc;

	if (x->kind == LKM_HOST_FOREIGN && (!(x->hb.gen & 1) || vuuid_is_zero(&x->hb.owner)))
		return err_set(err, ERR_FOREIGN_HOST, "cannot release heartbeat slot %u: ESXi has not finished "
			       "recovering it; mount the datastore on ESXi first", x->slot);
	if (!voff)
		return 0;
	rc = md_journal_probe(h->vol, voff, bytes, &content, err);
	if (rc)
		return rc < 0 ? rc : 0;
	if (!content)
		return 1;
	return err_set(err, ERR_FOREIGN_HOST, "heartbeat slot %u: its ESX journal at volume offset %#llx is not "
					      "idle: let ESX mount the %s", x->slot,
		       (unsigned long long)voff, h->p->copy ? "original, and make the copy again" : "volume first");
}

static int adopt(struct hosts *h, const struct lkm_host *x, struct err *err)
{
	int rc = look_at_journal(h, x, err);

	/* An idle journal of others becomes an empty one that recovery knows for its owner's, and frees. */
	if (rc > 0)
		rc = md_journal_make_empty(h->vol, &h->desc.volume_uuid, &x->hb, h->g.journal_bytes, err);
	return rc < 0 ? rc : lkm_adopt(&h->io, &h->rg, x, err);
}

static int adopt_all(struct hosts *h, unsigned *count, struct err *err)
{
	int rc = 0;

	/* all of them are looked at before the first is changed */
	for (int i = 0; rc >= 0 && i < h->n; i++)
		rc = is_ours_to_clear(h, &h->v[i]) ? look_at_journal(h, &h->v[i], err) : 0;
	for (int i = 0; rc >= 0 && i < h->n; i++)
		if (is_ours_to_clear(h, &h->v[i])) {
			rc = adopt(h, &h->v[i], err);
			*count += rc >= 0;
		}
	return rc < 0 ? rc : 0;
}

/* ---- locks ---- */

struct breaking {
	struct vmfs_fs *fs;
	unsigned *count;
};

static int break_lock(void *ctx, const uint8_t *buf, uint64_t voff, uint32_t type, struct err *err)
{
	const struct breaking *b = ctx;
	struct lkm *host = b->fs->host;
	struct vuuid owner;
	struct lock_rec lock;
	uint64_t token;
	int rc;

	if (lock_decode(buf, LOCK_BYTES, type, voff, &lock, NULL) || lock.mode == LOCK_FREE)
		return 0;
	lkm_owner(host, &owner);
	if (vuuid_equal(&lock.owner, &owner))
		return 0;
	/* until its owner's slot was freed it could not be taken; now it can, like any stale one */
	rc = lkm_lock(host, voff, type, LOCK_EXCLUSIVE, false, &token, err);
	if (!rc)
		rc = lkm_unlock(host, voff, type, token, err);
	*b->count += rc == 0;
	return rc;
}

/* As a host of the volume: opening recovers the dead; then their locks. */
static int as_host(struct hosts *h, struct vmfs_cleared *res, struct err *err)
{
	const struct vmfs_open_params op = { .flags = VMFS_OPEN_RDWR | VMFS_OPEN_UNADOPTED };
	struct breaking b = { .count = &res->locks };
	struct vmfs_fs *fs;
	int rc = vmfs_open_volume(h->vol, &op, &fs, err), rc2;

	if (rc)
		return rc;
	b.fs = fs;
	rc = leftovers_finish(fs, err);         /* its thread would use the same locks */
	if (!rc)
		rc = md_release_locks(fs->md, 0, err);
	if (!rc)
		rc = clear_each_lock(fs, break_lock, &b, err);
	if (!rc && h->p->adopts && vmfs_volume_needs_adoption(h->vol))
		rc = esxi_adopt(fs, err);
	rc2 = fs_close_keep(fs, rc ? NULL : err);
	return rc ? rc : rc2;
}

/* Fills @h with the hosts that are to be cleared, and checks that they are gone.  Free h->v in any case. */
static int find_still_hosts(struct hosts *h, struct err *err)
{
	const int rc = vmfs_volume_read_desc(h->vol, &h->desc, &h->g, err);

	if (rc)
		return rc;
	vmfs_volume_lkm_region(h->vol, &h->g, &h->rg);
	vmfs_volume_lkm_io(h->vol, &h->io);
	h->n = scan(h, &h->v, err);
	return h->n < 0 ? h->n : wait_still(h, err);
}

int vmfs_watch_hosts(struct vmfs_volume *vol, const struct progress *progress, struct err *err)
{
	const struct vmfs_clear_params all_hosts = { .copy = true, .progress = progress };
	struct hosts h = { .vol = vol, .p = &all_hosts };
	const int rc = find_still_hosts(&h, err);

	mem_free(h.v);
	return rc;
}

int vmfs_clear_hosts(struct vmfs_volume *vol, const struct vmfs_clear_params *params,
		     struct vmfs_cleared *res, struct err *err)
{
	struct hosts h = { .vol = vol, .p = params };
	int rc = find_still_hosts(&h, err);

	*res = (struct vmfs_cleared){ .hosts = 0 };
	if (!rc)
		rc = clear_rebuild_slots(vol, params, &h.rg, h.v, h.n, err);
	if (!rc)
		rc = adopt_all(&h, &res->hosts, err);
	mem_free(h.v);
	if (rc)
		return rc;
	return h.n || params->copy ? as_host(&h, res, err) : 0;
}

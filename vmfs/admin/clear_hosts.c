/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What hosts left that are gone: heartbeats, journals, locks. */
#include "vmfs/admin/clear_hosts.h"

#include "vmfs/admin/clear_slots.h"
#include "vmfs/fs/esxi/presence.h"
#include "vmfs/fs/fs_priv.h"
#include "vmfs/lvm/watch.h"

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

/* Whom we are to clear away. */
static bool is_ours_to_clear(const struct hosts *h, const struct lkm_host *x)
{
	return h->p->copy || vmfs_host_is_unrecoverable(x);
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
	const struct vmfs_watch watch = {
		.io = h->io, .region = h->rg, .all_hosts = h->p->copy, .still_ms = h->p->still_ms,
		.progress = h->p->progress,
	};

	h->n = vmfs_watch_hosts(&watch, &h->v, err);
	return h->n < 0 ? h->n : 0;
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

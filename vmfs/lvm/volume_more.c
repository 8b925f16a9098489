/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Devices that become extents of a volume that is in use.
 *
 * Every device of a fenced volume is reserved, and its hosts are registered on all of them.  Who fences
 * another goes by the list of devices that he knows, the head first; so of two rules:
 *  - a host registers on a new device, and only then looks whether it still is on the head: if so, whoever
 *    fences it later finds it on the new device, too;
 *  - who is registered on a new device, but not on the head, was fenced (or is just leaving), by somebody
 *    who didn't know of that device: he is thrown out there, by whoever gets to know of it.
 */
#include "common/log.h"
#include "common/mem.h"
#include "vmfs/lvm/discover.h"
#include "vmfs/lvm/volume_more.h"
#include "vmfs/lvm/volume_priv.h"

#define MAX_KEYS 2048

/* ---- letting in ---- */

static bool has_key(const uint64_t *keys, int n, uint64_t key)
{
	for (int i = 0; i < n; i++)
		if (keys[i] == key)
			return true;
	return false;
}

static int read_keys(struct bio_dev *dev, uint64_t *keys, struct err *err)
{
	int n = bio_fence_keys(dev, keys, MAX_KEYS, err);

	return n > MAX_KEYS ? err_set(err, ERR_CORRUPT, "%s: %d reservation keys", bio_info(dev)->name, n) :
	       n;
}

/* Ours is still on the head; who isn't there is nowhere else. */
static int agree(struct vmfs_volume *vol, struct bio_dev *dev, uint64_t key, struct err *err)
{
	MEM_AUTO uint64_t *head = mem_calloc(MAX_KEYS, sizeof(*head));
	MEM_AUTO uint64_t *here = mem_calloc(MAX_KEYS, sizeof(*here));
	int nhead, nhere;

	if (!head || !here)
		return err_set(err, ERR_NOMEM, "reservation keys");
	nhere = read_keys(dev, here, err);      /* first: who joins is on the head before he is here */
	nhead = nhere < 0 ? nhere : read_keys(vol->devs[0].dev, head, err);
	if (nhead < 0)
		return nhead;
	if (!has_key(head, nhead, key))
		return err_set(err, ERR_RESERVATION, "%s: this host's reservation key %#llx was removed",
			       bio_info(vol->devs[0].dev)->name, (unsigned long long)key);
	for (int i = 0; i < nhere; i++) {
		int rc = 0;

		if (here[i] != key && !has_key(head, nhead, here[i])) {
			log_warn("volume", "%s: key %#llx is not registered on the volume's first device; removing it", bio_info(dev)->name,
				 (unsigned long long)here[i]);
			rc = bio_fence_kill(dev, here[i], err);
		}
		if (rc)
			return rc;
	}
	return 0;
}

/* No less than what the hosts of the volume rely on. */
static int check(const struct vmfs_volume *vol, const struct bio_info *in, enum lkm_fence_mode mode,
		 struct err *err)
{
	const unsigned life = bio_info(vol->devs[0].dev)->max_lifetime_ms;

	if (mode != LKM_FENCE_FILE && in->atomic == BIO_ATOMIC_FILE_LOCK)
		return err_set(err, ERR_UNSUPPORTED, "%s: its locks apply to this host only, but the volume's hosts fence by mode %s", in->name, lkm_fence_mode_to_str(mode));
	if (mode == LKM_FENCE_PR && !in->can_fence)
		return err_set(err, ERR_UNSUPPORTED, "%s: has no persistent reservations, by which "
			       "the volume's hosts fence", in->name);
	if (mode == LKM_FENCE_TIME && life && (!in->max_lifetime_ms || in->max_lifetime_ms > life))
		return err_set(err, ERR_UNSUPPORTED, "%s: a command may live for %u ms (0: no bound), "
			       "the volume's hosts count on %u", in->name, in->max_lifetime_ms, life);
	return 0;
}

int volume_admit(struct vmfs_volume *vol, const struct vmfs_member *m, enum lkm_fence_mode mode,
		 struct err *err)
{
	const uint64_t key = __atomic_load_n(&vol->fence_key, __ATOMIC_ACQUIRE);
	int rc;

	if (bio_info(m->dev)->size_bytes < m->off || m->len < LVM_DATA_OFF)
		return err_set(err, ERR_INVALID, "%s: too small for an extent", bio_info(m->dev)->name);
	/* registered first: other hosts of the volume may have it reserved already */
	if (mode == LKM_FENCE_PR) {
		rc = check(vol, bio_info(m->dev), mode, err);
		if (!rc)
			rc = bio_fence_register(m->dev, key, err);
		if (rc)
			return rc;
	}
	rc = volume_probe_member(m, err);
	if (!rc)
		rc = check(vol, bio_info(m->dev), mode, err);
	if (!rc && mode == LKM_FENCE_PR)
		rc = agree(vol, m->dev, key, err);
	if (rc)
		volume_dismiss(m->dev);
	else
		volume_own_device(vol, m->dev);
	return rc;
}

void volume_lock_members(struct vmfs_volume *vol)
{
	pthread_mutex_lock(&vol->members_mtx);
}

void volume_unlock_members(struct vmfs_volume *vol)
{
	pthread_mutex_unlock(&vol->members_mtx);
}

int volume_agree(struct vmfs_volume *vol, struct bio_dev *const *more, int n, struct err *err)
{
	const uint64_t key = __atomic_load_n(&vol->fence_key, __ATOMIC_ACQUIRE);
	int rc = 0;

	for (int i = 0; key && i < n && !rc; i++)
		rc = agree(vol, more[i], key, err);
	return rc;
}

void volume_dismiss(struct bio_dev *dev)
{
	bio_set_owner(dev, NULL);
	bio_fence_unregister(dev, NULL);
}

/* ---- finding ---- */

struct finding {
	const struct vmfs_volume *vol;
	struct vmfs_member head;        /* as it is on disk now */
	struct bio_dev **more;
	int n, wanted;
};

/* An extent that the head counts and we don't have, as it is found on @dev? */
static bool is_wanted(const struct finding *f, const struct vmfs_member *m)
{
	const struct lvm_vol *v = &m->vol, *head = &f->head.vol;

	if (m->direct || !vuuid_equal(&v->uuid, &head->uuid) || v->snap_id != head->snap_id ||
	    v->generation != head->generation || v->num_devs != head->num_devs)
		return false;
	for (int i = 0; i < f->vol->ndevs; i++)
		if (lvm_vol_conflict(&f->vol->devs[i].vol, v))
			return false;
	return true;
}

static bool holds_one(const struct finding *f, struct bio_dev *dev)
{
	struct vmfs_member m;

	return vmfs_member_find(dev, NULL, &m, 1, NULL) == 1 && !vmfs_member_read(&m, NULL) &&
	       is_wanted(f, &m);
}

static bool take(void *user, struct bio_dev *dev)
{
	struct finding *f = user;

	if (f->n == f->wanted || !holds_one(f, dev))
		return false;
	f->more[f->n++] = dev;
	return true;
}

static void take_sightings(struct finding *f, const struct vmfs_sightings *s)
{
	for (size_t i = 0; i < s->n && f->n < f->wanted; i++) {
		struct bio_dev *dev;

		if (s->v[i].error || !is_wanted(f, &s->v[i].m) ||
		    bio_open_like(f->vol->devs[0].dev, s->v[i].path, &dev, NULL))
			continue;
		if (!take(f, dev))
			bio_close(dev);
	}
}

static void look(struct finding *f)
{
	struct bio_dev *head = f->vol->devs[0].dev;
	struct vmfs_sightings s = { 0 };

	if (bio_is_url(bio_info(head)->name))
		bio_each_sibling(head, take, f, NULL);
	else
		vmfs_scan_neighbors(&s, head, "", NULL);
	take_sightings(f, &s);
	vmfs_sightings_fini(&s);
}

int volume_find_more(const struct vmfs_volume *vol, struct bio_dev **more, int max, struct err *err)
{
	struct finding f = { .vol = vol, .head = vol->devs[0], .more = more };
	int rc = vmfs_member_read(&f.head, err);

	if (rc)
		return rc;
	if (f.head.vol.num_devs <= (uint32_t)vol->ndevs)
		return 0;
	f.wanted = (int)f.head.vol.num_devs - vol->ndevs;
	if (f.wanted > max)
		return err_set(err, ERR_CORRUPT, "the volume has %u extents", f.head.vol.num_devs);
	look(&f);
	if (f.n == f.wanted)
		return f.n;
	while (f.n > 0)
		bio_close(more[--f.n]);
	return err_set(err, ERR_NOT_FOUND, "the volume now has %u extents, and not all of the %d new ones are "
					   "visible: attach them to this host", f.head.vol.num_devs, f.wanted);
}

/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "tests/lib/fake/md_fake.h"

#include <stdlib.h>

#include "common/mem.h"

/* ---- volume ---- */

uint64_t vmfs_volume_bytes(const struct vmfs_volume *vol)
{
	return bio_info(vol->dev)->size_bytes;
}

uint32_t vmfs_volume_sector(const struct vmfs_volume *vol)
{
	return bio_info(vol->dev)->sector_size;
}

int vmfs_volume_read(struct vmfs_volume *vol, void *buf, size_t len, uint64_t voff,
		     struct err *err)
{
	return bio_pread(vol->dev, buf, len, voff, err);
}

int vmfs_volume_write(struct vmfs_volume *vol, const void *buf, size_t len, uint64_t voff,
		      unsigned bio_flags, struct err *err)
{
	return bio_pwrite(vol->dev, buf, len, voff, bio_flags, err);
}

int vmfs_volume_writev(struct vmfs_volume *vol, const struct iovec *iov, int iovcnt, uint64_t voff,
		       unsigned bio_flags, struct err *err)
{
	return bio_pwritev(vol->dev, iov, iovcnt, voff, bio_flags, err);
}

int vmfs_volume_flush(struct vmfs_volume *vol, struct err *err)
{
	return bio_flush(vol->dev, err);
}

/* ---- hosts ---- */

void fake_host(struct lkm *host, struct vmfs_volume *vol, unsigned slot, uint64_t gen)
{
	memset(host, 0, sizeof(*host));
	host->vol = vol;
	host->slot_voff = 0x300000 + 512 * (uint64_t)slot;
	host->gen = gen;
	memset(host->owner.b, (int)(slot * 16 + gen + 1), sizeof(host->owner.b));
	host->serial = 1;
	host->lease = true;
}

void fake_slot(const struct lkm *host, uint64_t journal_voff, struct hb *hb)
{
	memset(hb, 0, sizeof(*hb));
	hb->in_use = true;
	hb->addr = host->slot_voff;
	hb->gen = host->gen;
	hb->owner = host->owner;
	hb->fs_major = 14;
	hb->journal_voff = journal_voff;
}

bool lkm_lease_ok(const struct lkm *lkm) { return lkm->lease; }
uint64_t lkm_slot_voff(const struct lkm *lkm) { return lkm->slot_voff; }
uint64_t lkm_gen(const struct lkm *lkm) { return lkm->gen; }
bool lkm_changes_take_turns(const struct lkm *lkm) { (void)lkm; return false; }
void lkm_owner(const struct lkm *lkm, struct vuuid *owner) { *owner = lkm->owner; }

static bool holds(const struct lkm *lkm, const struct lock_rec *rec)
{
	return rec->mode == LOCK_EXCLUSIVE && rec->hb_addr == lkm->slot_voff &&
	       rec->hb_gen == lkm->gen;
}

static int change(struct lkm *lkm, const void *old, const struct lock_rec *rec, struct err *err)
{
	const uint32_t sector = vmfs_volume_sector(lkm->vol);
	MEM_AUTO uint8_t *new = mem_aligned(4096, sector);

	if (!new)
		return err_set(err, ERR_NOMEM, "lock");
	memcpy(new, old, sector);
	lock_encode(rec, new);
	return bio_compare_write(lkm->vol->dev, rec->addr, old, new, NULL, 0, err);
}

static int take(struct lkm *lkm, uint64_t voff, uint32_t type, enum lock_mode mode, bool anew, uint64_t *token,
		struct err *err)
{
	MEM_AUTO uint8_t *old = mem_aligned(4096, vmfs_volume_sector(lkm->vol));
	struct lock_rec rec;
	int r;

	if (!old)
		return err_set(err, ERR_NOMEM, "lock");
	r = bio_pread(lkm->vol->dev, old, vmfs_volume_sector(lkm->vol), voff, err);
	if (!r)
		r = lock_decode(old, LOCK_BYTES, type, voff, &rec, err);
	if (r)
		return r;
	if (rec.mode != LOCK_FREE && (rec.hb_addr != lkm->finished_voff ||
				      rec.hb_gen != lkm->finished_gen))
		return err_set(err, ERR_LOCK_HELD, "lock at %#llx", (unsigned long long)voff);
	if (lock_is_gone(&rec) && !anew)
		return err_set(err, ERR_STALE, "lock at %#llx: its object was removed", (unsigned long long)voff);
	rec.mode = mode;
	rec.hb_addr = lkm->slot_voff;
	rec.hb_gen = lkm->gen;
	rec.owner = lkm->owner;
	rec.serial = lkm->serial++;
	*token = ++rec.token;
	return change(lkm, old, &rec, err);
}

int lkm_lock(struct lkm *lkm, uint64_t voff, uint32_t type, enum lock_mode mode, bool fua,
	     uint64_t *token, struct err *err)
{
	(void)fua;
	return take(lkm, voff, type, mode, false, token, err);
}

int lkm_lock_anew(struct lkm *lkm, uint64_t voff, uint32_t type, const void *seen, uint64_t *token,
		  struct err *err)
{
	(void)seen;
	return take(lkm, voff, type, LOCK_EXCLUSIVE, true, token, err);
}

static int give(struct lkm *lkm, uint64_t voff, uint32_t type, uint64_t token, bool gone, struct err *err)
{
	MEM_AUTO uint8_t *old = mem_aligned(4096, vmfs_volume_sector(lkm->vol));
	struct lock_rec rec;
	int r;

	if (!old)
		return err_set(err, ERR_NOMEM, "lock");
	r = bio_pread(lkm->vol->dev, old, vmfs_volume_sector(lkm->vol), voff, err);
	if (!r)
		r = lock_decode(old, LOCK_BYTES, type, voff, &rec, err);
	if (r)
		return r;
	if (!holds(lkm, &rec) || rec.token != token)
		return err_set(err, ERR_FENCED, "lock at %#llx: not ours", (unsigned long long)voff);
	rec.mode = LOCK_FREE;
	memset(&rec.owner, 0, sizeof(rec.owner));
	rec.token++;
	if (gone)
		lock_set_gone(&rec);
	return change(lkm, old, &rec, err);
}

int lkm_unlock(struct lkm *lkm, uint64_t voff, uint32_t type, uint64_t token, struct err *err)
{
	return give(lkm, voff, type, token, false, err);
}

int lkm_unlock_gone(struct lkm *lkm, uint64_t voff, uint32_t type, uint64_t token, struct err *err)
{
	return give(lkm, voff, type, token, true, err);
}

/* The journal tests hand over no locks; the simulator does that with the real lock manager. */
int lkm_offer(struct lkm *lkm, uint64_t voff, uint32_t type, uint64_t token, const struct lkm_recipient *to,
	      struct err *err)
{
	(void)lkm, (void)type, (void)token, (void)to;
	return err_set(err, ERR_UNSUPPORTED, "lock at %#llx: the fake cannot offer it", (unsigned long long)voff);
}

/* A lock that is ours alone gets another mode. */
static int regrade(struct lkm *lkm, uint64_t voff, uint32_t type, enum lock_mode to, uint64_t token,
		   uint64_t *new_token, struct err *err)
{
	MEM_AUTO uint8_t *old = mem_aligned(4096, vmfs_volume_sector(lkm->vol));
	struct lock_rec rec;
	int r;

	if (!old)
		return err_set(err, ERR_NOMEM, "lock");
	r = bio_pread(lkm->vol->dev, old, vmfs_volume_sector(lkm->vol), voff, err);
	if (!r)
		r = lock_decode(old, LOCK_BYTES, type, voff, &rec, err);
	if (r)
		return r;
	if (rec.token != token)
		return err_set(err, ERR_STALE, "lock at %#llx: not ours", (unsigned long long)voff);
	rec.mode = to;
	rec.num_holders = to != LOCK_EXCLUSIVE;
	rec.holders[0].hb_addr = to == LOCK_EXCLUSIVE ? 0 : lkm->slot_voff;
	rec.holders[0].hb_gen = to == LOCK_EXCLUSIVE ? 0 : lkm->gen;
	rec.holders[0].owner = to == LOCK_EXCLUSIVE ? (struct vuuid){ 0 } : lkm->owner;
	rec.owner = to == LOCK_EXCLUSIVE ? lkm->owner : (struct vuuid){ 0 };
	*new_token = ++rec.token;
	return change(lkm, old, &rec, err);
}

int lkm_upgrade(struct lkm *lkm, uint64_t voff, uint32_t type, uint64_t token, uint64_t *new_token,
		struct err *err)
{
	return regrade(lkm, voff, type, LOCK_EXCLUSIVE, token, new_token, err);
}

int lkm_downgrade(struct lkm *lkm, uint64_t voff, uint32_t type, uint64_t token,
		  enum lock_mode mode, uint64_t *new_token, struct err *err)
{
	return regrade(lkm, voff, type, mode, token, new_token, err);
}

void lkm_lock_init_held(struct lkm *lkm, uint64_t voff, uint32_t type, uint64_t first_token,
			void *image, uint64_t *token)
{
	struct lock_rec rec = { .type = type, .addr = voff, .hb_addr = lkm->slot_voff,
				.hb_gen = lkm->gen, .token = first_token + 1,
				.mode = LOCK_EXCLUSIVE, .owner = lkm->owner,
				.serial = lkm->serial++ };

	memset(image, 0, LOCK_BYTES);
	lock_encode(&rec, image);
	*token = rec.token;
}

void fake_lock_init(struct vmfs_volume *vol, uint64_t voff, uint32_t type, uint64_t token)
{
	MEM_AUTO uint8_t *buf = mem_aligned(4096, vmfs_volume_sector(vol));
	struct lock_rec rec = { .type = type, .addr = voff, .token = token };

	lock_encode(&rec, buf);
	if (bio_pwrite(vol->dev, buf, vmfs_volume_sector(vol), voff, 0, NULL))
		abort();
}

void fake_lock_read(struct vmfs_volume *vol, uint64_t voff, struct lock_rec *rec)
{
	MEM_AUTO uint8_t *buf = mem_aligned(4096, vmfs_volume_sector(vol));

	if (bio_pread(vol->dev, buf, vmfs_volume_sector(vol), voff, NULL) ||
	    lock_decode(buf, LOCK_BYTES, 0, voff, rec, NULL))
		abort();
}

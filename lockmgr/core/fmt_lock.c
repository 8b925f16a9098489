/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* On-disk locks: decode and encode.  No I/O, no allocation. */
#include "lockmgr/lockmgr.h"

const char *lock_type_to_str(uint32_t type)
{
	switch (type) {
	case LOCK_TYPE_FD: return "file descriptor";
	case LOCK_TYPE_FB_CLUSTER: return "file block cluster";
	case LOCK_TYPE_SB_CLUSTER: return "sub-block cluster";
	case LOCK_TYPE_PB_CLUSTER: return "pointer block cluster";
	case LOCK_TYPE_FD_CLUSTER: return "file descriptor cluster";
	case LOCK_TYPE_PB2_CLUSTER: return "pointer block 2 cluster";
	case LOCK_TYPE_JB_CLUSTER: return "journal block cluster";
	case LOCK_TYPE_LFB_CLUSTER: return "large file block cluster";
	}
	return "unknown";
}

const char *lock_mode_to_str(enum lock_mode mode)
{
	switch (mode) {
	case LOCK_FREE: return "free";
	case LOCK_EXCLUSIVE: return "exclusive";
	case LOCK_READ_ONLY: return "read-only";
	case LOCK_MULTI_WRITER: return "multi-writer";
	case LOCK_SHARED_DISK: return "shared disk";
	case LOCK_CLAIM: break;
	}
	return "unknown";
}

/* Does (slot address, generation, owner) name an incarnation? */
static bool names_host(uint64_t hb_addr, uint64_t hb_gen, const struct vuuid *owner)
{
	return hb_addr && (hb_gen & 1) && !vuuid_is_zero(owner);
}

static int check_holders(const struct lock_rec *l, struct err *err)
{
	if (l->num_holders < 1 || l->num_holders > LOCK_MAX_HOLDERS)
		return err_set(err, ERR_CORRUPT, "lock at %#llx: %s with %u holders, expected 1 to %d",
			       (unsigned long long)l->addr, lock_mode_to_str(l->mode),
			       l->num_holders, LOCK_MAX_HOLDERS);
	for (unsigned i = 0; i < l->num_holders; i++)
		if (!names_host(l->holders[i].hb_addr, l->holders[i].hb_gen, &l->holders[i].owner))
			return err_set(err, ERR_CORRUPT,
				       "lock at %#llx: holder %u names no host (slot %#llx, "
				       "generation %llu)",
				       (unsigned long long)l->addr, i,
				       (unsigned long long)l->holders[i].hb_addr,
				       (unsigned long long)l->holders[i].hb_gen);
	return 0;
}

static int check_mode(const struct lock_rec *l, struct err *err)
{
	switch (l->mode) {
	case LOCK_FREE:
		if (!vuuid_is_zero(&l->owner) || l->num_holders)
			return err_set(err, ERR_CORRUPT,
				       "lock at %#llx: free, but with an owner or %u holders",
				       (unsigned long long)l->addr, l->num_holders);
		return 0;
	case LOCK_EXCLUSIVE:
		if (!names_host(l->hb_addr, l->hb_gen, &l->owner))
			return err_set(err, ERR_CORRUPT,
				       "lock at %#llx: exclusive, but names no host (slot %#llx, "
				       "generation %llu)",
				       (unsigned long long)l->addr, (unsigned long long)l->hb_addr,
				       (unsigned long long)l->hb_gen);
		if (l->num_holders)
			return err_set(err, ERR_CORRUPT, "lock at %#llx: exclusive with %u holders",
				       (unsigned long long)l->addr, l->num_holders);
		return 0;
	case LOCK_READ_ONLY:
	case LOCK_MULTI_WRITER:
		return check_holders(l, err);
	case LOCK_CLAIM:
	case LOCK_SHARED_DISK:
		break;
	}
	return err_set(err, ERR_CORRUPT, "lock at %#llx: mode %u, expected 0 to 3",
		       (unsigned long long)l->addr, (unsigned)l->mode);
}

static int check_identity(const struct lock_disk *d, uint32_t want_type, uint64_t want_addr,
			  struct err *err)
{
	uint32_t type = le32_get(d->type);
	uint64_t addr = le64_get(d->addr);

	if (want_type && type != want_type)
		return err_set(err, ERR_CORRUPT, "lock at %#llx: type %#x, expected %#x (%s)",
			       (unsigned long long)want_addr, type, want_type,
			       lock_type_to_str(want_type));
	if (type < LOCK_TYPE_FD || type > LOCK_TYPE_LFB_CLUSTER)
		return err_set(err, ERR_BAD_MAGIC, "lock at %#llx: type %#x, expected %#x to %#x",
			       (unsigned long long)want_addr, type, LOCK_TYPE_FD,
			       LOCK_TYPE_LFB_CLUSTER);
	if (addr != want_addr)
		return err_set(err, ERR_CORRUPT, "lock at %#llx: says that it is at %#llx",
			       (unsigned long long)want_addr, (unsigned long long)addr);
	if (le32_get(d->gbl_num_holders) || le32_get(d->gbl_brk))
		return err_set(err, ERR_UNSUPPORTED,
			       "lock at %#llx: %u global holders (break %u), expected none",
			       (unsigned long long)want_addr, le32_get(d->gbl_num_holders),
			       le32_get(d->gbl_brk));
	return 0;
}

int lock_decode(const void *buf, size_t len, uint32_t want_type, uint64_t want_addr,
		struct lock_rec *lock, struct err *err)
{
	struct lock_disk d;
	unsigned n;
	int r;

	memset(lock, 0, sizeof(*lock));
	if (len < sizeof(d))
		return err_set(err, ERR_TRUNCATED, "lock at %#llx: %zu bytes, expected %zu",
			       (unsigned long long)want_addr, len, sizeof(d));
	memcpy(&d, buf, sizeof(d));
	r = check_identity(&d, want_type, want_addr, err);
	if (r)
		return r;
	lock->type = le32_get(d.type);
	lock->addr = want_addr;
	lock->hb_addr = le64_get(d.hb_addr);
	lock->hb_gen = le64_get(d.hb_gen);
	lock->token = le64_get(d.token);
	lock->mode = (enum lock_mode)le32_get(d.mode);
	lock->owner = d.owner;
	lock->serial = le64_get(d.serial);
	lock->num_holders = le32_get(d.num_holders);
	n = lock->num_holders < LOCK_MAX_HOLDERS ? lock->num_holders : LOCK_MAX_HOLDERS;
	for (unsigned i = 0; i < n; i++) {
		lock->holders[i].hb_addr = le64_get(d.holders[i].hb_addr);
		lock->holders[i].hb_gen = le64_get(d.holders[i].hb_gen);
		lock->holders[i].owner = d.holders[i].owner;
	}
	return check_mode(lock, err);
}

void lock_encode(const struct lock_rec *lock, void *buf)
{
	struct lock_disk d;
	uint32_t old;

	memcpy(&d, buf, sizeof(d));
	old = le32_get(d.num_holders);
	d.type = le32_of(lock->type);
	d.addr = le64_of(lock->addr);
	d.hb_addr = le64_of(lock->hb_addr);
	d.hb_gen = le64_of(lock->hb_gen);
	d.token = le64_of(lock->token);
	d.mode = le32_of((uint32_t)lock->mode);
	d.owner = lock->owner;
	d.serial = le64_of(lock->serial);
	d.num_holders = le32_of(lock->num_holders);
	for (unsigned i = 0; i < LOCK_MAX_HOLDERS; i++) {
		if (i < lock->num_holders) {
			d.holders[i].hb_addr = le64_of(lock->holders[i].hb_addr);
			d.holders[i].hb_gen = le64_of(lock->holders[i].hb_gen);
			d.holders[i].owner = lock->holders[i].owner;
		} else if (i < old) {
			memset(&d.holders[i], 0, sizeof(d.holders[i]));
		}
	}
	memcpy(buf, &d, sizeof(d));
}

void lock_set_gone(struct lock_rec *lock)
{
	lock->hb_addr = lock->hb_gen = 0;
	lock->serial = ~lock->token;
}

bool lock_is_gone(const struct lock_rec *lock)
{
	return lock->mode == LOCK_FREE && !lock->hb_addr && !lock->hb_gen && lock->serial == ~lock->token;
}

bool lock_is_offered(const struct lock_rec *lock)
{
	return lock->mode == LOCK_MULTI_WRITER && lock->num_holders == 1 && lock->serial == LOCK_OFFER_SERIAL;
}

bool lock_is_claim(const struct lock_rec *lock)
{
	return lock->mode == LOCK_EXCLUSIVE && lock->serial == LOCK_CLAIM_SERIAL;
}

bool lock_is_shared_disk(const struct lock_rec *lock)
{
	return lock->mode == LOCK_MULTI_WRITER && lock->serial == LOCK_SHARED_DISK_SERIAL;
}

bool lock_has_writer(const struct lock_rec *lock)
{
	return lock->mode != LOCK_FREE && lock->mode != LOCK_READ_ONLY && !lock_is_claim(lock);
}

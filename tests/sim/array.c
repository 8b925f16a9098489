/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What an array does to hosts that stay up (locking.md 2.9), and the invariants I14 to I16. */
#include <string.h>

#include "tests/sim/sim.h"

#define SECTORS ((DISK_BYTES - LOCKS_OFF) / SECTOR)

static struct {
	struct writer {
		int host, life; /* to which the sector's last change was acknowledged; life 0: none */
		bool lost;
	} writer[SECTORS];
	uint8_t snapshot[MAX_SLOTS * SECTOR]; /* of the heartbeat slots */
	bool has_snapshot;
} array;

static struct writer *writer_at(uint64_t voff)
{
	return &array.writer[(voff - LOCKS_OFF) / SECTOR];
}

void array_init(void)
{
	S.unreserved = S.replaced = S.remapped = false;
	S.errors_until = 0;
	if (S.cfg.array)
		memset(&array, 0, sizeof(array));
}

/* ---- faults ---- */

static void end_sessions(void)
{
	for (int i = 0; i < S.cfg.hosts; i++) {
		if (!S.host[i].joined)
			host_crash(&S.host[i], "its mount failed");
		gate_close(&S.host[i]);
	}
}

void array_lose_cache(void)
{
	disk_power_cut();
	end_sessions();
}

void array_lose_keys(void)
{
	array_lose_cache();
	memset(S.keys, 0, sizeof(S.keys));
	S.unreserved = true;
}

void array_fail_over(uint64_t for_ns)
{
	disk_reset();
	for (int i = 0; i < S.cfg.hosts; i++)
		S.host[i].path_lost_until = S.now + for_ns + rnd(S.lease_ms * MS);
	end_sessions();
}

/* The other LUN is an exact copy, so only its identifier differs. */
void array_remap(void)
{
	disk_reset();
	S.replaced = S.remapped = true;
	end_sessions();
}

void array_snapshot(void)
{
	memcpy(array.snapshot, S.stable + REGION_OFF, sizeof(array.snapshot));
	array.has_snapshot = true;
}

void array_roll_back(void)
{
	if (!array.has_snapshot)
		return;
	disk_reset();
	memcpy(S.disk + REGION_OFF, array.snapshot, sizeof(array.snapshot));
	S.replaced = true;
	for (int i = 0; i < S.cfg.hosts; i++) {
		struct host *h = &S.host[i];
		const struct hb_disk *slot = (const struct hb_disk *)(S.disk + h->slot_addr);

		if (h->joined && le64_get(slot->stamp) >= h->gate.durable_us)
			host_crash(h, "no durable heartbeat since the snapshot, so I15 does not apply");
	}
	end_sessions();
}

/* ---- invariants ---- */

void array_sector_written(const struct cmd *c, uint64_t voff)
{
	if (S.replaced)
		fail("I15: host %d wrote to a LUN that was replaced or rolled back", c->host);
	if (S.cfg.array && voff >= LOCKS_OFF)
		*writer_at(voff) = (struct writer){ .host = c->host };
}

void array_acknowledged(const struct cmd *c)
{
	for (uint64_t at = c->voff; at >= LOCKS_OFF && at < c->voff + c->len; at += SECTOR)
		if (writer_at(at)->host == c->host)
			writer_at(at)->life = c->life;
}

void array_sector_lost(uint64_t voff)
{
	if (!S.cfg.array || !memcmp(S.disk + voff, S.stable + voff, SECTOR))
		return;
	if (voff >= LOCKS_OFF)
		writer_at(voff)->lost = true;
	else /* I8 does not count a heartbeat that was lost */
		S.changed_ns[(voff - REGION_OFF) / SECTOR] = 0;
}

void array_check_repeat(const struct cmd *c)
{
	if (writer_at(c->voff)->host != c->host)
		fail("I14: host %d repeats a write over a later one of host %d", c->host, writer_at(c->voff)->host);
}

void array_check_continues(const struct host *h)
{
	for (uint64_t at = LOCKS_OFF; at < journal_off(S.rg.slots); at += SECTOR) {
		const struct writer *w = writer_at(at);

		if (w->lost && w->host == h->id && w->life == h->life)
			fail("I14: host %d continues without its write at %#llx", h->id, (unsigned long long)at);
	}
}

void array_check_stop(const struct host *h, const char *why)
{
	if (S.cfg.healthy && h->joined && !S.replaced)
		fail("I16: healthy host %d stops: %s", h->id, why);
}
